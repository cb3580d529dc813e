//! Tests that revoked certificates are rejected. The revocation lists are read from a file or downloaded from a local
//! web server.

#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, CrlDistributionPoint,
    DnType, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use tempfile::TempDir;
use tokio::io::duplex;
use zebu_tls::{Password, StoreFile, TlsContext, TlsError, TlsSettings, Use};

const NO_LIST: &str = "there is no revocation list of the certificate's authority, or none yet (crl)";
const REVOKED: &str = "the certificate was revoked by its authority";
/// A year far enough in the future that a revocation list expiring then is still valid.
const LATER: i32 = 2120;

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Creates a key store whose certificate has the serial number `serial`. `point` is the revocation list URL to put
    /// in the certificate.
    fn issue(&self, path: &Path, serial: u64, point: Option<&str>) -> PathBuf {
        let mut params = CertificateParams::new(["zoo1".to_owned()]).unwrap();
        params.serial_number = Some(SerialNumber::from(serial));
        params.crl_distribution_points = point
            .iter()
            .map(|url| CrlDistributionPoint {
                uris: vec![(*url).to_owned()],
            })
            .collect();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        std::fs::write(path, key.serialize_pem() + &certificate.pem()).unwrap();
        path.to_owned()
    }

    /// Returns a PEM revocation list containing the given serial numbers. It expires at the start of the year
    /// `expires`.
    fn list(&self, revoked: &[u64], expires: i32) -> String {
        let expires = date_time_ymd(expires, 1, 1).unix_timestamp().unsigned_abs();
        self.list_until(revoked, Duration::from_secs(expires))
    }

    /// `expires` is the time since the Unix epoch.
    fn list_until(&self, revoked: &[u64], expires: Duration) -> String {
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(1970, 1, 1) + expires,
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked
                .iter()
                .map(|serial| RevokedCertParams {
                    serial_number: SerialNumber::from(*serial),
                    revocation_time: date_time_ymd(2020, 1, 1),
                    reason_code: None,
                    invalidity_date: None,
                })
                .collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.0).unwrap().pem().unwrap()
    }
}

fn store(path: PathBuf) -> Option<StoreFile> {
    Some(StoreFile {
        path,
        format: None,
        password: Password::None,
    })
}

/// A server that trusts one CA, and clients with certificates issued by that CA.
struct Setup {
    dir: TempDir,
    authority: Authority,
    settings: TlsSettings,
}

impl Setup {
    /// `point` is the revocation list URL to put in the server's certificate.
    fn new(point: Option<&str>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new("authority");
        let trusted = dir.path().join("trusted.pem");
        std::fs::write(&trusted, authority.0.pem()).unwrap();
        let settings = TlsSettings {
            key_store: store(authority.issue(&dir.path().join("server.pem"), 1, point)),
            trust_store: store(trusted),
            crl: true,
            ..TlsSettings::default()
        };
        Self {
            dir,
            authority,
            settings,
        }
    }

    fn lists(&mut self, text: &str) -> PathBuf {
        let path = self.dir.path().join("lists.pem");
        std::fs::write(&path, text).unwrap();
        self.settings.crl_file = Some(path.clone());
        path
    }

    fn server(&self) -> TlsContext {
        let server = TlsContext::new(self.settings.clone(), Use::Accept).unwrap();
        server.fetch_lists();
        server
    }

    /// Connects a client with a new certificate. Returns the server's error, or an empty string if the client is
    /// accepted.
    async fn connect(&self, server: &TlsContext, serial: u64, point: Option<&str>) -> String {
        let path = self.dir.path().join("client.pem");
        self.connect_with(server, self.authority.issue(&path, serial, point))
            .await
    }

    /// Like [`Setup::connect`], but the client uses the certificate from the given key store instead of a new one.
    async fn connect_with(&self, server: &TlsContext, key_store: PathBuf) -> String {
        let settings = TlsSettings {
            key_store: store(key_store),
            trust_store: self.settings.trust_store.clone(),
            ..TlsSettings::default()
        };
        let client = TlsContext::new(settings, Use::Connect).unwrap();
        let (near, far) = duplex(1 << 16);
        let names = ["zoo1".to_owned()];
        let (accepted, _) = tokio::join!(server.accept(near), client.connect(far, &names));
        accepted
            .err()
            .map(|error: TlsError| error.to_string())
            .unwrap_or_default()
    }
}

#[tokio::test]
async fn revoked_certificate_is_refused_by_a_list_in_a_file() {
    let mut setup = Setup::new(None);
    let path = setup.lists(&setup.authority.list(&[7], LATER));
    let server = setup.server();
    assert_eq!(setup.connect(&server, 7, None).await, REVOKED);
    assert_eq!(setup.connect(&server, 8, None).await, "");
    // Replace the revocation list while the server is running.
    let next = path.with_extension("next");
    std::fs::write(&next, setup.authority.list(&[7, 8], LATER)).unwrap();
    std::fs::rename(next, path).unwrap();
    assert_eq!(setup.connect(&server, 8, None).await, REVOKED);
}

#[tokio::test]
async fn server_with_a_revoked_certificate_is_refused_by_clients() {
    let mut setup = Setup::new(None);
    let server = TlsSettings {
        crl: false,
        ..setup.settings.clone()
    };
    let server = TlsContext::new(server, Use::Accept).unwrap();
    for (revoked, is_refused) in [(1, true), (2, false)] {
        setup.lists(&setup.authority.list(&[revoked], LATER));
        let client = TlsContext::new(setup.settings.clone(), Use::Connect).unwrap();
        let (near, far) = duplex(1 << 16);
        let names = ["zoo1".to_owned()];
        let (_, connected) = tokio::join!(server.accept(near), client.connect(far, &names));
        assert_eq!(connected.is_err(), is_refused);
    }
}

#[tokio::test]
async fn certificate_is_refused_without_a_valid_list_of_its_authority() {
    let mut setup = Setup::new(None);
    setup.lists(&Authority::new("another").list(&[], LATER));
    assert_eq!(setup.connect(&setup.server(), 7, None).await, NO_LIST);
    setup.lists(&setup.authority.list(&[], 2021));
    let expired = "the revocation list of the certificate's authority has expired (crl)";
    assert_eq!(setup.connect(&setup.server(), 7, None).await, expired);
    // A list must not be trusted if its signer has the CA's name but a different key.
    setup.lists(&Authority::new("authority").list(&[], LATER));
    assert_ne!(setup.connect(&setup.server(), 7, None).await, "");
}

/// The certificate authority in `testdata/sha-1` signs its revocation list with SHA-1.
#[tokio::test]
async fn list_may_be_signed_with_sha_1_but_not_a_certificate() {
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/sha-1");
    let setup = Setup::new(None);
    let settings = TlsSettings {
        trust_store: store(files.join("authority.pem")),
        crl_file: Some(files.join("list.pem")),
        ..setup.settings.clone()
    };
    let server = TlsContext::new(settings, Use::Accept).unwrap();
    assert_eq!(setup.connect_with(&server, files.join("good.pem")).await, "");
    assert_eq!(setup.connect_with(&server, files.join("revoked.pem")).await, REVOKED);
    let cause = setup.connect_with(&server, files.join("weak.pem")).await;
    assert!(
        cause.contains("an algorithm that is not secure, such as SHA-1"),
        "{cause}"
    );
}

#[test]
fn invalid_file_with_lists_prevents_the_start() {
    let mut setup = Setup::new(None);
    let version_1 = include_str!("../testdata/crl-version-1.pem");
    for (text, expected) in [
        ("", "it contains no revocation list"),
        (&*setup.authority.0.pem(), "it contains no revocation list"),
        ("0123", "it is not a revocation list"),
        (version_1, "revocation lists of version 1 are not supported"),
    ] {
        let path = setup.lists(text);
        let error = TlsContext::new(setup.settings.clone(), Use::Accept)
            .unwrap_err()
            .to_string();
        assert!(error.starts_with(&format!("{}: {expected}", path.display())), "{error}");
    }
    setup.settings.crl_file = Some("/no/such".into());
    let error = TlsContext::new(setup.settings, Use::Accept).unwrap_err().to_string();
    assert!(error.starts_with("/no/such: the file cannot be read"), "{error}");
}

/// A web server that responds to every request with the content of `answer`, and records the requests.
struct Web {
    address: SocketAddr,
    answer: Arc<Mutex<String>>,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Web {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let web = Self {
            address: listener.local_addr().unwrap(),
            answer: Arc::default(),
            requests: Arc::default(),
        };
        let (answer, requests) = (web.answer.clone(), web.requests.clone());
        thread::spawn(move || {
            while let Ok((mut socket, _)) = listener.accept() {
                let head = BufReader::new(&socket).lines().map_while(Result::ok);
                let head: Vec<_> = head.take_while(|line| !line.is_empty()).collect();
                requests.lock().unwrap().push(head.join("\n"));
                let _ = socket.write_all(answer.lock().unwrap().as_bytes());
            }
        });
        web
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }

    fn publish(&self, list: &str) {
        let bytes = list.len();
        *self.answer.lock().unwrap() = format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {bytes}\r\nLast-Modified: Wed, 01 Jan 2020 00:00:00 GMT\r\n\r\n{list}"
        );
    }
}

#[tokio::test]
async fn list_named_in_the_server_certificate_is_available_at_startup() {
    let web = Web::start();
    let setup = Setup::new(Some(&web.url("ca.crl")));
    web.publish(&setup.authority.list(&[7], LATER));
    let server = setup.server();
    assert_eq!(setup.connect(&server, 7, None).await, REVOKED);
    assert_eq!(setup.connect(&server, 8, None).await, "");
    let requests = web.requests.lock().unwrap();
    let host = format!("host: {}", web.address);
    assert!(
        requests.len() == 1 && requests[0].starts_with("GET /ca.crl HTTP/1.1"),
        "{requests:?}"
    );
    assert!(requests[0].to_lowercase().contains(&host), "{requests:?}");
}

#[tokio::test]
async fn list_that_only_a_client_names_is_downloaded_after_its_first_attempt() {
    let web = Web::start();
    let setup = Setup::new(None);
    web.publish(&setup.authority.list(&[7], LATER));
    let server = setup.server();
    let url = web.url("ca.crl");
    assert_eq!(setup.connect(&server, 8, Some(&url)).await, NO_LIST);
    let served = async {
        let deadline = Instant::now() + Duration::from_secs(60);
        while setup.connect(&server, 8, Some(&url)).await == NO_LIST {
            assert!(Instant::now() < deadline);
        }
        assert_eq!(setup.connect(&server, 8, Some(&url)).await, "");
        assert_eq!(setup.connect(&server, 7, Some(&url)).await, REVOKED);
    };
    tokio::select! {
        () = server.maintain() => {}
        () = served => {}
    }
}

#[tokio::test]
async fn urls_in_untrusted_certificates_are_not_used() {
    let web = Web::start();
    let setup = Setup::new(None);
    let server = setup.server();
    let stranger = Setup::new(None);
    let url = web.url("ca.crl");
    assert_ne!(stranger.connect(&server, 8, Some(&url)).await, "");
    // This client is trusted, but the distribution point in its certificate is not an HTTP URL, so nothing is
    // downloaded.
    assert_eq!(setup.connect(&server, 8, Some("ldap://127.0.0.1/ca")).await, NO_LIST);
    tokio::select! {
        () = server.maintain() => {}
        () = tokio::task::yield_now() => {}
    }
    assert!(web.requests.lock().unwrap().is_empty());
}

#[tokio::test]
async fn invalid_answers_leave_certificates_refused() {
    let web = Web::start();
    let setup = Setup::new(Some(&web.url("ca.crl")));
    for answer in [
        "",
        "HTTP/1.1 404 Not Found\r\n\r\n",
        "HTTP/1.1 200 OK\r\n\r\nnothing",
        "\0\0\0",
    ] {
        web.answer.lock().unwrap().clone_from(&answer.to_owned());
        assert_eq!(setup.connect(&setup.server(), 8, None).await, NO_LIST, "{answer:?}");
    }
    assert_eq!(web.requests.lock().unwrap().len(), 4);
}

#[tokio::test]
#[ignore = "long form: depends on the machine's load"]
async fn list_that_ends_soon_is_replaced_without_waiting_for_the_usual_interval() {
    let web = Web::start();
    let setup = Setup::new(Some(&web.url("ca.crl")));
    let soon = std::time::UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(3);
    web.publish(&setup.authority.list_until(&[], soon));
    let server = setup.server();
    web.publish(&setup.authority.list(&[7], LATER));
    let replaced = async {
        let deadline = Instant::now() + Duration::from_secs(50);
        while setup.connect(&server, 7, None).await != REVOKED {
            assert!(Instant::now() < deadline);
        }
    };
    tokio::select! {
        () = server.maintain() => {}
        () = replaced => {}
    }
    assert_eq!(setup.connect(&server, 8, None).await, "");
}
