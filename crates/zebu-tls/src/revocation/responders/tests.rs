//! Tests against an OCSP responder on the loopback interface.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use der::Decode;
use der::asn1::{Any, BitString, GeneralizedTime, OctetString};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, PKCS_ECDSA_P256_SHA256, SigningKey,
};
use tempfile::TempDir;
use tokio::io::duplex;

use super::super::status::{Answer, Answers, Outcome, Response, ResponseBytes, Signed};
use super::*;
use crate::{Password, StoreFile, TlsContext, TlsError, TlsSettings, Use};

type Authority = CertifiedIssuer<'static, KeyPair>;

const GOOD: &[u8] = &[0x80, 0];
const REVOKED: &[u8] = b"\xa1\x11\x18\x0f20200101000000Z";
const UNKNOWN: &[u8] = &[0x82, 0];
const HOUR: i64 = 3600;
const ECDSA_SHA_256: &[u8] = &[0x30, 0x0a, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];

/// Returns a key that signs with [`ECDSA_SHA_256`].
fn key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap()
}

fn authority(name: &str) -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    CertifiedIssuer::self_signed(params, key()).unwrap()
}

/// Returns an `AuthorityInfoAccess` extension that contains the URL of an OCSP responder.
fn names_responder(url: &str) -> CustomExtension {
    let length = |bytes: usize| u8::try_from(bytes).unwrap();
    let mut service = vec![
        0x30,
        length(url.len() + 12),
        6,
        8,
        0x2b,
        6,
        1,
        5,
        5,
        7,
        0x30,
        1,
        0x86,
        length(url.len()),
    ];
    service.extend(url.as_bytes());
    let mut content = vec![0x30, length(service.len())];
    content.extend(service);
    CustomExtension::from_oid_content(&[1, 3, 6, 1, 5, 5, 7, 1, 1], content)
}

/// The contents of an OCSP response, before it is signed.
struct Content {
    status: &'static [u8],
    /// `thisUpdate` and `nextUpdate` in the response, in seconds from now. Negative numbers are in the past.
    this_update: i64,
    next_update: Option<i64>,
    /// Whether the response covers a different certificate from the one requested.
    is_for_another: bool,
}

const VALID: Content = Content {
    status: GOOD,
    this_update: -HOUR,
    next_update: Some(HOUR),
    is_for_another: false,
};

impl Content {
    /// Builds and signs the OCSP response to `request`. If `certificate` is given, the response includes it as the
    /// signer's certificate.
    fn sign(&self, request: &[u8], key: &KeyPair, certificate: Option<&[u8]>) -> Vec<u8> {
        let mut id = Request::from_der(request).unwrap().content.questions.remove(0).id;
        if self.is_for_another {
            let certificate = authority("another");
            id = CertificateId::new(certificate.der(), certificate.der()).unwrap();
        }
        let time = |seconds: i64| {
            let now = i64::try_from(UnixTime::now().as_secs()).unwrap();
            GeneralizedTime::from_unix_duration(Duration::from_secs(u64::try_from(now + seconds).unwrap())).unwrap()
        };
        let answers = Answers {
            version: None,
            responder: Any::from_der(&[0xa2, 2, 4, 0]).unwrap(),
            produced: time(0),
            list: vec![Answer {
                id,
                status: Any::from_der(self.status).unwrap(),
                this_update: time(self.this_update),
                next_update: self.next_update.map(time),
                extensions: None,
            }],
            extensions: None,
        };
        let answers = answers.to_der().unwrap();
        let signed = Signed {
            algorithm: Any::from_der(ECDSA_SHA_256).unwrap(),
            signature: BitString::from_bytes(&key.sign(&answers).unwrap()).unwrap(),
            answers: Any::from_der(&answers).unwrap(),
            certificates: certificate.map(|der| vec![Any::from_der(der).unwrap()]),
        };
        let response = Response {
            outcome: Outcome::Successful,
            bytes: Some(ResponseBytes {
                kind: ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1.1"),
                response: OctetString::new(signed.to_der().unwrap()).unwrap(),
            }),
        };
        response.to_der().unwrap()
    }
}

type Respond = Box<dyn FnMut(&[u8], &mut TcpStream) + Send>;

/// An OCSP responder for tests. `respond` receives a request and writes the response.
struct Responder {
    address: SocketAddr,
    respond: Arc<Mutex<Respond>>,
    requests: Arc<AtomicUsize>,
}

impl Responder {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let responder = Self {
            address: listener.local_addr().unwrap(),
            respond: Arc::new(Mutex::new(Box::new(|_, _| {}))),
            requests: Arc::default(),
        };
        let (respond, requests) = (responder.respond.clone(), responder.requests.clone());
        thread::spawn(move || {
            while let Ok((mut socket, _)) = listener.accept() {
                let mut reader = BufReader::new(socket.try_clone().unwrap());
                let head = reader.by_ref().lines().map_while(Result::ok);
                let head: Vec<_> = head.take_while(|line| !line.is_empty()).collect();
                let length = head.iter().find_map(|line| {
                    let line = line.to_lowercase();
                    line.strip_prefix("content-length: ")?.parse().ok()
                });
                let mut request = vec![0; length.unwrap_or(0)];
                if reader.read_exact(&mut request).is_ok() {
                    requests.fetch_add(1, Ordering::SeqCst);
                    respond.lock()(&request, &mut socket);
                }
            }
        });
        responder
    }

    fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    fn respond(&self, respond: impl FnMut(&[u8], &mut TcpStream) + Send + 'static) {
        *self.respond.lock() = Box::new(respond);
    }

    fn answer(&self, answer: impl Fn(&[u8]) -> Vec<u8> + Send + 'static) {
        self.respond(move |request, socket| {
            let answer = answer(request);
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", answer.len());
            let _ = socket.write_all(&[head.as_bytes(), &answer].concat());
        });
    }
}

/// A server that checks client certificates with an OCSP responder, and a client whose certificate names this
/// responder.
struct Setup {
    dir: TempDir,
    authority: Arc<Authority>,
    responder: Responder,
    server: TlsSettings,
    client: TlsSettings,
}

impl Setup {
    fn new() -> Self {
        let (dir, authority, responder) = (tempfile::tempdir().unwrap(), authority("authority"), Responder::start());
        std::fs::write(dir.path().join("trusted"), authority.pem()).unwrap();
        let mut setup = Self {
            dir,
            authority: Arc::new(authority),
            responder,
            server: TlsSettings::default(),
            client: TlsSettings::default(),
        };
        let url = setup.responder.url();
        setup.server = setup.settings("server", Some(&url));
        setup.client = setup.settings("client", Some(&url));
        setup.server.ocsp = true;
        setup
    }

    fn settings(&self, name: &str, responder: Option<&str>) -> TlsSettings {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.custom_extensions = responder.map(names_responder).into_iter().collect();
        let key = key();
        let certificate = params.signed_by(&key, &*self.authority).unwrap();
        let path = self.dir.path().join(name);
        std::fs::write(&path, key.serialize_pem() + &certificate.pem()).unwrap();
        TlsSettings {
            key_store: store(path),
            trust_store: store(self.dir.path().join("trusted")),
            ..TlsSettings::default()
        }
    }

    fn answer(&self, content: Content) {
        let authority = self.authority.clone();
        self.responder
            .answer(move |request| content.sign(request, authority.key(), None));
    }

    fn server(&self) -> TlsContext {
        TlsContext::new(self.server.clone(), Use::Accept).unwrap()
    }

    /// Connects the client and returns the server's error message, with the responder's URL replaced by `URL`. Returns
    /// an empty string if the client is accepted.
    async fn connect(&self, server: &TlsContext) -> String {
        let client = TlsContext::new(self.client.clone(), Use::Connect).unwrap();
        let (near, far) = duplex(1 << 16);
        let names = ["server".to_owned()];
        let (accepted, _) = tokio::join!(server.accept(near), client.connect(far, &names));
        self.cause(accepted)
    }

    fn cause<T>(&self, result: Result<T, TlsError>) -> String {
        let cause = result.err().map(|error| error.to_string()).unwrap_or_default();
        cause.replace(&self.responder.url(), "URL")
    }
}

fn store(path: PathBuf) -> Option<StoreFile> {
    Some(StoreFile {
        path,
        format: None,
        password: Password::None,
    })
}

fn undecided(reason: &str) -> String {
    format!(
        "nothing confirms that the certificate was not revoked (ocsp): {reason}; revocation lists are not used (crl)"
    )
}

#[tokio::test]
async fn connections_with_the_same_certificate_cause_one_request() {
    let setup = Setup::new();
    setup.answer(VALID);
    let server = setup.server();
    let both = tokio::join!(setup.connect(&server), setup.connect(&server));
    assert_eq!(both, (String::new(), String::new()));
    assert_eq!(setup.connect(&server).await, "");
    assert_eq!(setup.responder.requests.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn certificate_is_refused_unless_a_valid_answer_says_that_it_is_good() {
    const REVOKED_TEXT: &str = "the certificate was revoked by its authority, according to URL (ocsp)";
    let setup = Setup::new();
    for (content, expected) in [
        (
            Content {
                status: REVOKED,
                ..VALID
            },
            REVOKED_TEXT.to_owned(),
        ),
        (
            Content {
                status: UNKNOWN,
                ..VALID
            },
            undecided("URL: the responder does not know the certificate"),
        ),
        (
            Content {
                next_update: Some(-HOUR / 2),
                ..VALID
            },
            undecided("URL: the answer has expired"),
        ),
        (
            Content {
                next_update: None,
                ..VALID
            },
            undecided("URL: the answer has expired"),
        ),
        (
            Content {
                this_update: HOUR / 2,
                ..VALID
            },
            undecided("URL: the answer is not valid yet; check the clocks"),
        ),
        (
            Content {
                is_for_another: true,
                ..VALID
            },
            undecided("URL: the answer is about another certificate"),
        ),
        // A few minutes of clock skew between the two machines is tolerated.
        (
            Content {
                this_update: 60,
                next_update: None,
                ..VALID
            },
            String::new(),
        ),
        (
            Content {
                next_update: Some(-60),
                ..VALID
            },
            String::new(),
        ),
    ] {
        setup.answer(content);
        assert_eq!(setup.connect(&setup.server()).await, expected);
    }
}

#[tokio::test]
async fn only_the_authority_and_its_delegates_may_sign_answers() {
    let setup = Setup::new();
    let another = Arc::new(authority("authority"));
    let refused = undecided("URL: the answer is not signed by the certificate's authority or on its behalf");
    let ocsp = vec![ExtendedKeyUsagePurpose::OcspSigning];
    for (issuer, usages, expected) in [
        (&setup.authority, ocsp.clone(), ""),
        (&setup.authority, Vec::new(), &refused),
        (&setup.authority, vec![ExtendedKeyUsagePurpose::ClientAuth], &refused),
        (&another, ocsp, &refused),
    ] {
        let mut params = CertificateParams::default();
        params.extended_key_usages = usages;
        let key = key();
        let certificate = params.signed_by(&key, &**issuer).unwrap();
        setup
            .responder
            .answer(move |request| VALID.sign(request, &key, Some(certificate.der())));
        assert_eq!(setup.connect(&setup.server()).await, expected);
    }
    setup
        .responder
        .answer(move |request| VALID.sign(request, another.key(), Some(another.der())));
    assert_eq!(setup.connect(&setup.server()).await, refused);
}

#[tokio::test]
async fn invalid_answers_leave_certificates_refused() {
    let setup = Setup::new();
    for (answer, expected) in [
        (&b""[..], "the answer is not an OCSP response"),
        (b"<html>", "the answer is not an OCSP response"),
        (&[0x30, 3, 0x0a, 1, 0], "the answer is not a basic OCSP response"),
        (&[0x30, 3, 0x0a, 1, 3], "the responder refused the request (TryLater)"),
    ] {
        setup.responder.answer(|_| answer.to_vec());
        let expected = undecided(&format!("URL: {expected}"));
        assert_eq!(setup.connect(&setup.server()).await, expected);
    }
    setup.responder.respond(|_, socket| {
        let _ = socket.write_all(b"HTTP/1.1 404 Not Found\r\n\r\n");
    });
    let expected = undecided("URL: the server answered 404 Not Found");
    assert_eq!(setup.connect(&setup.server()).await, expected);
    setup.responder.respond(|_, socket| {
        let _ = socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n");
        while socket.write_all(&[0; 4096]).is_ok() {}
    });
    let cause = setup.connect(&setup.server()).await;
    assert!(cause.contains("URL: the answer is too long or incomplete"), "{cause}");
}

#[tokio::test(start_paused = true)]
async fn silent_responder_delays_a_connection_for_seconds() {
    let setup = Setup::new();
    let sockets = Mutex::new(Vec::new());
    setup
        .responder
        .respond(move |_, socket| sockets.lock().push(socket.try_clone()));
    let before = Instant::now();
    let cause = setup.connect(&setup.server()).await;
    assert_eq!(cause, undecided("URL: no complete answer within 5 s"));
    assert!(before.elapsed() < Duration::from_secs(6));
}

#[tokio::test]
async fn last_answer_is_used_while_the_responder_fails() {
    let setup = Setup::new();
    let server = setup.server();
    setup.answer(VALID);
    assert_eq!(setup.connect(&server).await, "");
    let later = async |time| {
        tokio::time::pause();
        tokio::time::advance(time).await;
        tokio::time::resume();
    };
    setup.responder.respond(|_, _| {});
    later(REFRESH).await;
    assert_eq!(setup.connect(&server).await, "");
    assert_eq!(setup.responder.requests.load(Ordering::SeqCst), 2);
    // An older response does not replace a newer one.
    setup.answer(Content {
        status: REVOKED,
        this_update: -2 * HOUR,
        ..VALID
    });
    later(REFRESH).await;
    assert_eq!(setup.connect(&server).await, "");
    setup.answer(Content {
        status: REVOKED,
        this_update: 0,
        ..VALID
    });
    later(REFRESH).await;
    assert!(setup.connect(&server).await.contains("was revoked"));
    assert_eq!(setup.responder.requests.load(Ordering::SeqCst), 4);
}

#[tokio::test]
async fn revocation_lists_are_the_fallback_for_responders() {
    let mut setup = Setup::new();
    setup.client = setup.settings("client", None);
    let refused = undecided("the certificate names no HTTP responder");
    assert_eq!(setup.connect(&setup.server()).await, refused);
    let list = |name: &str| {
        let path = setup.dir.path().join(name);
        let list = rcgen::CertificateRevocationListParams {
            this_update: rcgen::date_time_ymd(2020, 1, 1),
            next_update: rcgen::date_time_ymd(2120, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: Vec::new(),
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        let issuer = authority(name);
        let list = match name {
            "authority" => list.signed_by(&*setup.authority),
            _ => list.signed_by(&issuer),
        };
        std::fs::write(&path, list.unwrap().pem().unwrap()).unwrap();
        Some(path)
    };
    for (name, expected) in [
        ("authority", ""),
        (
            "another",
            "nothing confirms that the certificate was not revoked (ocsp): the certificate names no HTTP responder; \
             there is no revocation list of the certificate's authority, or none yet (crl)",
        ),
    ] {
        let settings = TlsSettings {
            crl: true,
            crl_file: list(name),
            ..setup.server.clone()
        };
        let server = TlsContext::new(settings, Use::Accept).unwrap();
        assert_eq!(setup.connect(&server).await, expected);
    }
}

#[tokio::test]
async fn client_checks_the_revocation_status_of_the_server() {
    let mut setup = Setup::new();
    setup.server.ocsp = false;
    setup.client.ocsp = true;
    let server = setup.server();
    for (status, is_refused) in [(GOOD, false), (REVOKED, true)] {
        setup.answer(Content { status, ..VALID });
        let client = TlsContext::new(setup.client.clone(), Use::Connect).unwrap();
        let (near, far) = duplex(1 << 16);
        let names = ["server".to_owned()];
        let (_, connected) = tokio::join!(server.accept(near), client.connect(far, &names));
        assert_eq!(setup.cause(connected).contains("was revoked"), is_refused);

        // Repeat the check with a blocking socket.
        let client = TlsContext::new(setup.client.clone(), Use::Connect).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connecting = tokio::task::spawn_blocking(move || {
            let mut socket = TcpStream::connect(address).unwrap();
            client.connect_blocking(&mut socket, &names)
        });
        let (socket, _) = listener.accept().await.unwrap();
        let _accepted = server.accept(socket).await;
        assert_eq!(
            setup.cause(connecting.await.unwrap()).contains("was revoked"),
            is_refused
        );
    }
}
