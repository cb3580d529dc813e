//! Tests TLS handshakes between a client and a server, with key stores and trust stores on disk.

#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, KeyPair, KeyUsagePurpose, NameConstraints, date_time_ymd,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use zebu_tls::{
    ClientAuth, HostNames, Mismatch, Password, PeerCertificate, StoreFile, TlsContext, TlsError, TlsSettings,
    TlsStream, Use, Versions,
};

type Authority = CertifiedIssuer<'static, KeyPair>;
type Accepted = Result<(TlsStream<DuplexStream>, Option<PeerCertificate>), TlsError>;
type Connected = Result<(TlsStream<DuplexStream>, PeerCertificate), TlsError>;

fn authority(name: &str) -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Creates a key store with a certificate for `name`.
fn key_store(path: &Path, issuer: &Authority, name: &str) -> PathBuf {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, issuer).unwrap();
    std::fs::write(path, key.serialize_pem() + &certificate.pem()).unwrap();
    path.to_owned()
}

fn store(path: PathBuf) -> Option<StoreFile> {
    Some(StoreFile {
        path,
        format: None,
        password: Password::None,
    })
}

/// Settings for a client and a server named `zoo1`. Each trusts the other's certificate.
struct Pair {
    dir: TempDir,
    issuer: Authority,
    server: TlsSettings,
    client: TlsSettings,
}

impl Pair {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let issuer = authority("the authority");
        let trusted = dir.path().join("trusted.pem");
        std::fs::write(&trusted, issuer.pem()).unwrap();
        let settings = |name: &str| TlsSettings {
            key_store: store(key_store(&dir.path().join(name), &issuer, name)),
            trust_store: store(trusted.clone()),
            ..TlsSettings::default()
        };
        Self {
            server: settings("zoo1"),
            client: settings("client"),
            issuer,
            dir,
        }
    }

    async fn handshake(&self) -> (Accepted, Connected) {
        let server = TlsContext::new(self.server.clone(), Use::Accept).unwrap();
        let client = TlsContext::new(self.client.clone(), Use::Connect).unwrap();
        handshake(&server, &client, "zoo1").await
    }
}

async fn handshake(server: &TlsContext, client: &TlsContext, name: &str) -> (Accepted, Connected) {
    let (near, far) = duplex(1 << 16);
    let names = [name.to_owned()];
    tokio::join!(server.accept(near), client.connect(far, &names))
}

fn cause<T>(result: Result<T, TlsError>) -> String {
    match result {
        Ok(_) => panic!("no error"),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn both_sides_receive_the_certificate_of_the_other() {
    let both = TlsSettings::default().versions;
    let only_12 = Versions {
        tls12: true,
        tls13: false,
    };
    let only_13 = Versions {
        tls12: false,
        tls13: true,
    };
    for versions in [both, only_12, only_13] {
        let mut pair = Pair::new();
        pair.client.versions = versions;
        let (accepted, connected) = pair.handshake().await;
        let ((mut near, of_client), (mut far, of_server)) = (accepted.unwrap(), connected.unwrap());
        assert_ne!(of_client.unwrap(), of_server);
        near.write_all(b"imok").await.unwrap();
        near.flush().await.unwrap();
        let mut received = [0; 4];
        far.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"imok");
    }
}

#[tokio::test]
async fn client_without_certificate_is_refused_only_if_one_is_needed() {
    let mut pair = Pair::new();
    pair.client.key_store = None;
    let (accepted, _) = pair.handshake().await;
    assert_eq!(cause(accepted), "a certificate is required, and none was sent");
    for auth in [ClientAuth::Want, ClientAuth::None] {
        pair.server.client_auth = auth;
        let (accepted, connected) = pair.handshake().await;
        assert_eq!(accepted.unwrap().1, None);
        connected.unwrap();
    }
}

#[tokio::test]
async fn certificate_of_an_unknown_authority_is_refused_with_the_alert_of_java() {
    let mut pair = Pair::new();
    let stranger = key_store(&pair.dir.path().join("stranger"), &authority("another"), "client");
    pair.client.key_store = store(stranger);
    for auth in [ClientAuth::Need, ClientAuth::Want] {
        pair.server.client_auth = auth;
        let (accepted, connected) = pair.handshake().await;
        assert_eq!(
            cause(accepted),
            "the certificate was not issued by an authority in the trust store"
        );
        let (mut stream, _) = connected.unwrap();
        let error = stream.read_u8().await.unwrap_err();
        assert!(error.to_string().contains("CertificateUnknown"), "{error}");
    }
}

#[tokio::test]
async fn certificate_in_the_trust_store_needs_no_authority() {
    let pair = Pair::new();
    let stranger = key_store(&pair.dir.path().join("stranger"), &authority("another"), "client");
    let mut settings = pair.client.clone();
    settings.key_store = store(stranger.clone());
    let mut server = pair.server.clone();
    server.trust_store = store(stranger);
    let server = TlsContext::new(server, Use::Accept).unwrap();
    let client = TlsContext::new(settings, Use::Connect).unwrap();
    let (accepted, _) = handshake(&server, &client, "zoo1").await;
    assert!(accepted.unwrap().1.is_some());
}

/// Performs a TLS handshake in which the client uses `key_store` and the server uses the trust store at `trusted`.
/// Returns the server's result.
async fn accepted(pair: &Pair, key_store: PathBuf, trusted: PathBuf, versions: Versions) -> Accepted {
    let mut server = pair.server.clone();
    server.trust_store = store(trusted);
    let client = TlsSettings {
        key_store: store(key_store),
        versions,
        ..pair.client.clone()
    };
    let server = TlsContext::new(server, Use::Accept).unwrap();
    let client = TlsContext::new(client, Use::Connect).unwrap();
    handshake(&server, &client, "zoo1").await.0
}

/// X.509 version 1 certificates must be accepted. `version-1.pem` contains such a certificate, its private key, and the
/// issuing CA's certificate.
#[tokio::test]
async fn certificate_without_extensions_is_accepted() {
    let old = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/version-1.pem");
    let text = std::fs::read_to_string(&old).unwrap();
    let pair = Pair::new();
    let trusted = pair.dir.path().join("authority-of-old");
    std::fs::write(&trusted, &text[text.rfind("-----BEGIN").unwrap()..]).unwrap();
    for tls13 in [false, true] {
        let versions = Versions { tls12: !tls13, tls13 };
        let certificate = accepted(&pair, old.clone(), trusted.clone(), versions).await.unwrap().1;
        assert_eq!(certificate.unwrap().subject().unwrap(), "CN=version-1");
        let other = pair.dir.path().join("trusted.pem");
        assert!(accepted(&pair, old.clone(), other, versions).await.is_err());
    }
}

#[tokio::test]
async fn client_may_have_the_certificate_of_an_authority() {
    let pair = Pair::new();
    let trusted = pair.dir.path().join("trusted.pem");
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &pair.issuer).unwrap();
    let marked = pair.dir.path().join("marked");
    std::fs::write(&marked, key.serialize_pem() + &certificate.pem()).unwrap();
    let versions = pair.client.versions;
    assert!(accepted(&pair, marked, trusted, versions).await.is_ok());
}

/// The client certificates in this test have the CA flag set, like those that `openssl req -x509` creates. The TLS
/// library rejects such certificates even if their issuer is trusted, so zebu's fallback check has to validate them.
#[tokio::test]
async fn unusual_certificate_is_accepted_through_valid_intermediate_authorities_only() {
    let pair = Pair::new();
    let trusted = pair.dir.path().join("trusted.pem");
    let marked = |name: &str| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let issue = |params: CertificateParams, issuer: &Authority| {
        CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), issuer).unwrap()
    };
    let sound = issue(marked("sound"), &pair.issuer);
    let mut expired = marked("expired");
    (expired.not_before, expired.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
    let mut narrow = marked("narrow");
    narrow.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let mut client = marked("client");
    client.is_ca = IsCa::ExplicitNoCa;
    let (narrow, client) = (issue(narrow, &pair.issuer), issue(client, &pair.issuer));
    let below_narrow = issue(marked("below"), &narrow);
    let unknown = "the certificate was not issued by an authority in the trust store";
    for (issuers, refusal) in [
        (vec![&sound], None),
        (vec![&issue(marked("second"), &sound), &sound], None),
        (vec![&narrow], None),
        (vec![&below_narrow, &narrow], Some(unknown)),
        (vec![&issue(expired.clone(), &pair.issuer)], Some(unknown)),
        (vec![&client], Some(unknown)),
        (vec![&authority("another")], Some(unknown)),
    ] {
        let key = KeyPair::generate().unwrap();
        let certificate = marked("peer").signed_by(&key, issuers[0]).unwrap();
        let above: String = issuers.iter().map(|issuer| issuer.pem()).collect();
        let path = pair.dir.path().join("peer");
        std::fs::write(&path, key.serialize_pem() + &certificate.pem() + &above).unwrap();
        let accepted = accepted(&pair, path, trusted.clone(), pair.client.versions).await;
        assert_eq!(accepted.err().map(|error| error.to_string()).as_deref(), refusal);
    }
    let key = KeyPair::generate().unwrap();
    let path = pair.dir.path().join("peer");
    let certificate = expired.signed_by(&key, &pair.issuer).unwrap();
    std::fs::write(&path, key.serialize_pem() + &certificate.pem()).unwrap();
    let refused = accepted(&pair, path, trusted, pair.client.versions).await;
    assert_eq!(cause(refused), "the certificate has expired");
}

#[tokio::test]
async fn trusted_client_cannot_issue_certificates() {
    let pair = Pair::new();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "a client");
    let client = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let trusted = pair.dir.path().join("client.pem");
    std::fs::write(&trusted, client.pem()).unwrap();
    let issued = key_store(&pair.dir.path().join("issued"), &client, "another");
    let versions = pair.client.versions;
    let refused = accepted(&pair, issued, trusted, versions).await;
    assert!(cause(refused).contains("not issued by an authority"));
}

#[tokio::test]
async fn server_with_another_name_is_refused_unless_names_are_ignored() {
    let mut pair = Pair::new();
    for (of_servers, is_refused) in [
        (Mismatch::Refused, true),
        (Mismatch::Logged, false),
        (Mismatch::Ignored, false),
    ] {
        pair.client.host_names = HostNames {
            of_servers,
            of_clients: Mismatch::Ignored,
        };
        let server = TlsContext::new(pair.server.clone(), Use::Accept).unwrap();
        let client = TlsContext::new(pair.client.clone(), Use::Connect).unwrap();
        let (_, connected) = handshake(&server, &client, "zoo2").await;
        assert_eq!(connected.is_err(), is_refused, "{of_servers:?}");
    }
}

#[tokio::test]
async fn changed_files_are_used_by_the_next_handshake() {
    let pair = Pair::new();
    let server = TlsContext::new(pair.server.clone(), Use::Accept).unwrap();
    let client = TlsContext::new(pair.client.clone(), Use::Connect).unwrap();
    let before = handshake(&server, &client, "zoo1").await.1.unwrap().1;
    let path = pair.dir.path().join("zoo1");
    let renewed = key_store(&pair.dir.path().join("renewed"), &pair.issuer, "zoo1");
    std::fs::rename(renewed, &path).unwrap();
    let after = handshake(&server, &client, "zoo1").await.1.unwrap().1;
    assert_ne!(before, after);
    // If the file is damaged, the old certificate stays in use.
    std::fs::write(&path, "-----BEGIN").unwrap();
    assert_eq!(handshake(&server, &client, "zoo1").await.1.unwrap().1, after);
}

#[tokio::test]
async fn plain_text_is_reported_as_such() {
    let pair = Pair::new();
    let server = TlsContext::new(pair.server.clone(), Use::Accept).unwrap();
    let (near, mut far) = duplex(1 << 16);
    far.write_all(&[0, 0, 0, 45, 0, 0, 0, 0]).await.unwrap();
    assert_eq!(cause(server.accept(near).await), "the bytes received are not TLS");
}

#[test]
fn unusable_files_are_errors_at_the_start() {
    let pair = Pair::new();
    let refused = |change: &dyn Fn(&mut TlsSettings)| {
        let mut settings = pair.server.clone();
        change(&mut settings);
        cause(TlsContext::new(settings, Use::Accept))
    };
    let path = pair.dir.path().join("nothing");
    assert!(refused(&|settings| settings.key_store = None).contains("keyStore.location"));
    assert!(refused(&|settings| settings.trust_store = None).contains("trustStore.location"));
    assert!(refused(&|settings| settings.key_store = store(path.clone())).contains("cannot be read"));
}

#[test]
fn key_with_the_certificate_of_another_is_refused() {
    let pair = Pair::new();
    let path = pair.dir.path().join("mixed");
    std::fs::write(&path, KeyPair::generate().unwrap().serialize_pem() + &pair.issuer.pem()).unwrap();
    let settings = TlsSettings {
        key_store: store(path),
        ..pair.server.clone()
    };
    assert!(
        cause(TlsContext::new(settings, Use::Accept)).contains("no certificate in the store belongs to private key")
    );
}

/// Tests the critical policy and name extensions that are common in corporate CA certificates. The TLS library rejects
/// them, so zebu's fallback check has to evaluate them.
#[tokio::test]
async fn certificate_is_accepted_within_the_policies_and_names_of_its_authority() {
    let pair = Pair::new();
    let trusted = pair.dir.path().join("trusted.pem");
    let critical = |number: u64, value: &[u8]| {
        let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, number], value.to_vec());
        extension.set_criticality(true);
        extension
    };
    let policy = || critical(32, &[0x30, 7, 0x30, 5, 6, 3, 0x2a, 3, 4]);
    let inhibit_any_policy = critical(54, &[2, 1, 0]);
    // Builds a policy constraints extension for a CA. It makes a certificate policy mandatory if the chain has `count`
    // or more certificates below that CA.
    let require_policy_after = |count: u8| critical(36, &[0x30, 3, 0x80, 1, count]);
    let unknown = || critical(99, &[5, 0]);
    let below = |organization: &str| {
        let mut name = DistinguishedName::new();
        name.push(DnType::OrganizationName, organization);
        let permitted_subtrees = vec![GeneralSubtree::DirectoryName(name)];
        Some(NameConstraints {
            permitted_subtrees,
            excluded_subtrees: Vec::new(),
        })
    };
    for (number, (of_issuer, constraints, of_client, is_accepted)) in [
        (vec![policy(), inhibit_any_policy], None, vec![], true),
        (vec![require_policy_after(3)], None, vec![policy()], true),
        (vec![require_policy_after(1)], None, vec![policy()], false),
        (vec![], None, vec![policy()], true),
        (vec![], below("Acme"), vec![], true),
        (vec![], below("Other"), vec![], false),
        (vec![unknown()], None, vec![], false),
        (vec![], None, vec![unknown()], false),
    ]
    .into_iter()
    .enumerate()
    {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.custom_extensions = of_issuer;
        params.name_constraints = constraints;
        params.distinguished_name.push(DnType::CommonName, "the issuer");
        let issuer = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &pair.issuer).unwrap();
        let mut params = CertificateParams::default();
        params.custom_extensions = of_client;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Acme");
        params.distinguished_name.push(DnType::CommonName, "client");
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        let path = pair.dir.path().join("client");
        std::fs::write(&path, key.serialize_pem() + &certificate.pem() + &issuer.pem()).unwrap();
        for tls13 in [false, true] {
            let versions = Versions { tls12: !tls13, tls13 };
            let accepted = accepted(&pair, path.clone(), trusted.clone(), versions).await;
            assert_eq!(accepted.is_ok(), is_accepted, "case {number}: {:?}", accepted.err());
        }
    }
}

#[tokio::test]
async fn purposes_of_the_certificate_count_and_those_of_its_authority_do_not() {
    use ExtendedKeyUsagePurpose::{Any, ClientAuth, ServerAuth};
    let pair = Pair::new();
    let trusted = pair.dir.path().join("trusted.pem");
    let unsuitable = "the certificate may not be used for this purpose (extended key usage): a client needs clientAuth";
    let unknown = "the certificate was not issued by an authority in the trust store";
    let stranger = authority("another");
    for (above, of_authority, of_client, refusal) in [
        (&pair.issuer, Any, None, None),
        (&pair.issuer, Any, Some(ClientAuth), None),
        (&pair.issuer, ServerAuth, Some(ClientAuth), None),
        (&pair.issuer, ClientAuth, Some(ServerAuth), Some(unsuitable)),
        (&pair.issuer, Any, Some(ServerAuth), Some(unsuitable)),
        (&stranger, Any, Some(ClientAuth), Some(unknown)),
    ] {
        let case = format!("{of_authority:?} {of_client:?}");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.extended_key_usages = vec![of_authority];
        params.distinguished_name.push(DnType::CommonName, "the issuer");
        let issuer = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), above).unwrap();
        let mut params = CertificateParams::default();
        params.extended_key_usages = of_client.into_iter().collect();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        let path = pair.dir.path().join("client");
        std::fs::write(&path, key.serialize_pem() + &certificate.pem() + &issuer.pem()).unwrap();
        let accepted = accepted(&pair, path, trusted.clone(), pair.client.versions).await;
        let cause = accepted.err().map(|error| error.to_string());
        assert_eq!(cause.as_deref(), refusal, "{case}");
    }
}

/// Name constraints must be ignored on a CA in the trust store, but enforced on an intermediate CA. The test also uses
/// client certificates with the CA flag set, which the TLS library rejects and zebu's fallback check handles.
#[tokio::test]
async fn name_constraints_of_a_trusted_authority_do_not_count() {
    let pair = Pair::new();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![GeneralSubtree::DnsName("example.com".to_owned())],
        excluded_subtrees: Vec::new(),
    });
    let root = CertifiedIssuer::self_signed(params.clone(), KeyPair::generate().unwrap()).unwrap();
    let trusted = pair.dir.path().join("root.pem");
    std::fs::write(&trusted, root.pem()).unwrap();
    params.distinguished_name.push(DnType::CommonName, "between");
    let between = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &root).unwrap();
    for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
        for (issuer, is_accepted) in [(&root, true), (&between, false)] {
            let mut params = CertificateParams::new(["zk1".to_owned()]).unwrap();
            params.is_ca = is_ca;
            let key = KeyPair::generate().unwrap();
            let certificate = params.signed_by(&key, issuer).unwrap();
            let path = pair.dir.path().join("client");
            std::fs::write(&path, key.serialize_pem() + &certificate.pem() + &between.pem()).unwrap();
            let accepted = accepted(&pair, path, trusted.clone(), pair.client.versions).await;
            assert_eq!(accepted.is_ok(), is_accepted, "{is_ca:?}: {:?}", accepted.err());
        }
    }
}

#[tokio::test]
async fn client_needs_a_key_for_signatures() {
    let pair = Pair::new();
    for (usage, is_accepted) in [
        (KeyUsagePurpose::DigitalSignature, true),
        (KeyUsagePurpose::KeyEncipherment, false),
    ] {
        let mut params = CertificateParams::default();
        params.key_usages = vec![usage];
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &pair.issuer).unwrap();
        let path = pair.dir.path().join("limited");
        std::fs::write(&path, key.serialize_pem() + &certificate.pem()).unwrap();
        let trusted = pair.dir.path().join("trusted.pem");
        let accepted = accepted(&pair, path, trusted, pair.client.versions).await;
        assert_eq!(accepted.is_ok(), is_accepted, "{:?}", accepted.err());
    }
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Returns a new key and its certificate in PEM format.
fn entry(params: &CertificateParams, issuer: &Authority) -> String {
    let key = KeyPair::generate().unwrap();
    key.serialize_pem() + &params.signed_by(&key, issuer).unwrap().pem()
}

impl Pair {
    fn write(&self, name: &str, text: &str) -> Option<StoreFile> {
        std::fs::write(self.dir.path().join(name), text).unwrap();
        store(self.dir.path().join(name))
    }
}

#[tokio::test]
async fn name_constraints_bind_a_common_name_that_can_be_a_host_name() {
    let pair = Pair::new();
    let mut params = named("team");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let network = GeneralSubtree::IpAddress(rcgen::CidrSubnet::from_v4_prefix([10, 0, 0, 0], 8));
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![GeneralSubtree::DnsName("corp.test".to_owned()), network],
        excluded_subtrees: vec![GeneralSubtree::DnsName("zk1.corp.test".to_owned())],
    });
    let team = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &pair.issuer).unwrap();
    let admitted = ["a.corp.test", "a.corp.test.", "10.0.0.1", "Alice Smith"];
    let refused = [
        "a.other.test",
        "*.other.test",
        "zk1.corp.test.",
        "zk*.corp.test",
        "192.0.2.1",
    ];
    // The second kind goes through the fallback validator.
    for is_ca in [IsCa::ExplicitNoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
        for name in admitted.iter().chain(&refused) {
            let mut params = named(name);
            params.is_ca = is_ca;
            pair.write("client", &(entry(&params, &team) + &team.pem()));
            assert_eq!(
                pair.handshake().await.0.is_ok(),
                admitted.contains(name),
                "{name} {is_ca:?}"
            );
            params.subject_alt_names = CertificateParams::new(["b.corp.test", "10.0.0.2"].map(str::to_owned))
                .unwrap()
                .subject_alt_names;
            pair.write("client", &(entry(&params, &team) + &team.pem()));
            assert!(pair.handshake().await.0.is_ok(), "alternative names replace {name}");
        }
    }
}

#[tokio::test]
async fn certificates_from_recipes_are_accepted_or_refused_with_a_command() {
    let recipe = |name| Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("testdata/recipes/{name}.pem"));
    let pair = Pair::new();
    let present = |name| accepted(&pair, recipe(name), recipe("authorities"), pair.client.versions);
    for name in [
        "version-1-below-p521",
        "version-1-with-sha-512",
        "pss-key",
        "string-type",
    ] {
        assert_eq!(present(name).await.err().map(|error| error.to_string()), None, "{name}");
    }
    for (name, expected) in [
        ("long-salt", "rsa_pss_saltlen:digest"),
        ("short-key", "fewer than 2048 bits"),
        ("ed448", "Ed448"),
        ("version-1-string-type", "another string type"),
    ] {
        let text = cause(present(name).await);
        assert!(text.contains(expected) && text.contains("`openssl x509 -req"), "{text}");
    }
}

#[tokio::test]
async fn key_is_chosen_by_its_purpose_and_by_what_the_peer_trusts() {
    let mut pair = Pair::new();
    let stranger = authority("another");
    let mut keys = entry(&named("zoo1"), &stranger);
    for purpose in [ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth] {
        let mut params = named("zoo1");
        params.extended_key_usages = vec![purpose];
        keys += &entry(&params, &pair.issuer);
    }
    pair.client.key_store = pair.write("keys", &keys);
    // With TLS 1.2 the connecting side cannot say what it trusts, so the member's own trust store decides.
    for (tls13, trusted) in [(false, pair.issuer.pem()), (true, stranger.pem() + &pair.issuer.pem())] {
        pair.client.versions = Versions { tls12: !tls13, tls13 };
        pair.client.trust_store = pair.write("own trust", &trusted);
        let [one, several] =
            [&pair.server, &pair.client].map(|settings| TlsContext::new(settings.clone(), Use::Both).unwrap());
        for (server, client) in [(&one, &several), (&several, &one)] {
            let (accepted, connected) = handshake(server, client, "zoo1").await;
            assert!(
                accepted.is_ok() && connected.is_ok(),
                "{tls13} {accepted:?} {connected:?}"
            );
        }
    }
}

#[tokio::test]
async fn certificate_in_the_trust_store_may_play_any_role() {
    let mut pair = Pair::new();
    let mut params = named("zoo1");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let own = entry(&params, &pair.issuer);
    pair.server.key_store = pair.write("own", &own);
    let member = TlsContext::new(pair.server.clone(), Use::Both).unwrap();
    assert!(member.unfit_keys()[0].is_refused_as_client());
    assert!(cause(handshake(&member, &member, "zoo1").await.0).contains("clientAuth"));
    pair.write("trusted.pem", &own);
    assert!(member.unfit_keys().is_empty());
    handshake(&member, &member, "zoo1").await.0.unwrap();
}

#[tokio::test]
async fn stores_of_one_role_are_reloaded_too() {
    let (mut pair, private) = (Pair::new(), authority("private"));
    pair.server.client_key_store = pair.write("connecting", &entry(&named("zoo1"), &private));
    pair.server.server_trust_store = pair.write("callers", &pair.issuer.pem());
    let member = TlsContext::new(pair.server.clone(), Use::Both).unwrap();
    assert!(handshake(&member, &member, "zoo1").await.0.is_err());
    pair.write("callers", &(private.pem() + &pair.issuer.pem()));
    let before = handshake(&member, &member, "zoo1").await.0.unwrap().1;
    pair.write("connecting", &entry(&named("zoo1 renewed"), &private));
    assert_ne!(handshake(&member, &member, "zoo1").await.0.unwrap().1, before);
}

#[tokio::test]
async fn renewed_intermediate_is_sent_instead_of_the_expired_one() {
    let pair = Pair::new();
    let (mut params, key) = (named("middle"), KeyPair::generate().unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let renewed = params.signed_by(&key, &pair.issuer).unwrap();
    params.not_after = date_time_ymd(2021, 1, 1);
    let expired = CertifiedIssuer::signed_by(params, key, &pair.issuer).unwrap();
    for above in [expired.pem() + &renewed.pem(), renewed.pem() + &expired.pem()] {
        pair.write("zoo1", &(entry(&named("zoo1"), &expired) + &above));
        pair.handshake().await.1.unwrap();
    }
}

#[tokio::test]
async fn trust_store_may_have_more_names_than_a_handshake_has_room_for() {
    let pair = Pair::new();
    let others: String = (0..600)
        .map(|number| authority(&format!("{number:0120}")).pem())
        .collect();
    pair.write("trusted.pem", &(others + &pair.issuer.pem()));
    assert!(pair.handshake().await.0.unwrap().1.is_some());
}

#[tokio::test]
async fn members_with_tls_12_agree_on_a_suite_without_a_record_limit() {
    let mut pair = Pair::new();
    let suites = ["AES_128_GCM", "CHACHA20_POLY1305"].map(|cipher| format!("TLS_ECDHE_ECDSA_WITH_{cipher}_SHA256"));
    pair.client.cipher_suites = Some(suites.to_vec());
    let [server, client] = [pair.server, pair.client].map(|settings| TlsContext::new(settings, Use::Both).unwrap());
    let (stream, _) = handshake(&server, &client, "zoo1").await.0.unwrap();
    let suite = stream.get_ref().1.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(format!("{suite:?}"), suites[1]);
}

#[tokio::test]
async fn certificate_from_another_port_is_judged_by_the_rules_of_this_one() {
    let (pair, other) = (Pair::new(), Pair::new());
    let certificate = pair.handshake().await.0.unwrap().1;
    let [own, other] = [pair.server, other.server].map(|settings| TlsContext::new(settings, Use::Accept).unwrap());
    assert_eq!(
        own.check_client(certificate.as_ref()).await.unwrap(),
        certificate.as_ref()
    );
    assert!(own.check_client(None).await.is_err());
    assert!(other.check_client(certificate.as_ref()).await.is_err());
}
