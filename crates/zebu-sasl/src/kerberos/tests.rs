//! Tests complete exchanges between client, KDC and service.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::acceptor::Acceptor;
use super::config::Krb5Conf;
use super::credential::Credential;
use super::error::KerberosError;
use super::initiator::{Initiator, InitiatorExchange, Source};
use super::key::{EncryptionType, Key};
use super::message::ticket_flag;
use super::principal::Principal;
use super::test_kdc::{TestKdc, entry, keytab_file, principal};
use crate::{ClientLogin, ClientStep, JaasFile, ServerLogin, Service, Step};

const SKEW: Duration = Duration::from_secs(300);

/// Temporary files for a client and a service.
struct Files {
    folder: tempfile::TempDir,
}

impl Files {
    fn of(kdc: &TestKdc) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (file, name) in [("bob", "bob"), ("server", "zookeeper/localhost")] {
            fs::write(folder.path().join(file), kdc.keytab(name)).unwrap();
        }
        Self { folder }
    }

    fn log_in(&self, config: &Krb5Conf, name: &str) -> Result<Initiator, KerberosError> {
        let path = self.folder.path().join("bob");
        Initiator::log_in(
            config.clone(),
            Source::Keytab {
                path,
                principal: Principal::parse(name).unwrap(),
            },
        )
    }

    fn acceptor(&self) -> Result<Arc<Acceptor>, KerberosError> {
        Acceptor::new(
            principal("zookeeper/localhost"),
            &self.folder.path().join("server"),
            SKEW,
        )
        .map(Arc::new)
    }
}

/// Passes tokens between client and server until one fails or both are done.
fn exchange(client: &Initiator, server: &Arc<Acceptor>) -> Result<String, KerberosError> {
    let mut client = client.exchange("zookeeper/localhost")?;
    let mut server = Arc::clone(server).exchange();
    let mut reply = Vec::new();
    loop {
        let ClientStep::Send(token) = client.step(&reply)? else {
            panic!("the client is done before the server");
        };
        match server.step(&token)? {
            Step::Challenge(challenge) => reply = challenge,
            Step::Done { reply, id } => {
                assert_eq!(reply, None);
                assert_eq!(client.step(b"").unwrap(), ClientStep::Done);
                return Ok(id);
            }
        }
    }
}

#[test]
fn client_logs_in_and_is_recognized_with_each_encryption_type() {
    for kind in EncryptionType::ALL {
        let kdc = TestKdc::new(kind);
        let files = Files::of(&kdc);
        let client = files.log_in(&kdc.start(), "bob").unwrap();
        let server = files.acceptor().unwrap();
        // The second exchange reuses the ticket.
        for _ in 0..2 {
            assert_eq!(exchange(&client, &server).unwrap(), "bob@HOME");
        }
    }
}

#[test]
fn long_reply_is_fetched_over_tcp() {
    let mut kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    kdc.needs_tcp = true;
    let files = Files::of(&kdc);
    let client = files.log_in(&kdc.start(), "bob@HOME").unwrap();
    assert_eq!(exchange(&client, &files.acceptor().unwrap()).unwrap(), "bob@HOME");
}

#[test]
fn refusals_of_the_kdc_name_their_cause() {
    let kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let files = Files::of(&kdc);
    let error_of = |kdc: TestKdc| files.log_in(&kdc.start(), "bob").unwrap_err().to_string();

    let late = TestKdc {
        ahead: 1000,
        ..kdc.clone()
    };
    let error = error_of(late);
    assert!(error.contains("clock skew") && error.contains(" s behind "), "{error}");

    let other = TestKdc::new(EncryptionType::Aes256Sha1);
    let error = error_of(other);
    assert!(
        error.contains("the key of bob@HOME does not match the KDC's"),
        "{error}"
    );

    let mut without_bob = kdc.clone();
    without_bob.entries.remove(1);
    let error = error_of(without_bob);
    assert!(error.contains("bob@HOME is unknown (TEST)"), "{error}");

    let client = files.log_in(&kdc.start(), "bob").unwrap();
    let error = client.exchange("zookeeper/elsewhere").unwrap_err().to_string();
    assert!(error.contains("zookeeper/elsewhere@HOME is unknown"), "{error}");
}

#[test]
fn client_without_a_key_is_told_what_the_keytab_has() {
    let kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let files = Files::of(&kdc);
    let error = files.log_in(&kdc.start(), "alice").unwrap_err().to_string();
    assert!(
        error.contains("no usable key of alice@HOME, but of bob@HOME"),
        "{error}"
    );
}

/// Returns the error with which the service rejects a ticket that `kdc` issued to `bob`.
fn refusal_of(kdc: &TestKdc) -> String {
    let (bob, service) = (principal("bob"), principal("zookeeper/localhost"));
    let key = Key::random(EncryptionType::Aes256Sha1).unwrap();
    let ticket = Credential {
        ticket: kdc.ticket(&bob, &service, &key),
        client: bob,
        server: service,
        key,
        start: SystemTime::now(),
        end: SystemTime::now(),
        renew_until: None,
    };
    let ClientStep::Send(token) = InitiatorExchange::new(ticket).step(b"").unwrap() else {
        panic!("nothing to send");
    };
    let server = Files::of(kdc).acceptor().unwrap();
    server.exchange().step(&token).unwrap_err().to_string()
}

#[test]
fn service_refuses_tickets_that_are_not_valid_now() {
    let kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let expired = TestKdc {
        ahead: -5000,
        ..kdc.clone()
    };
    let error = refusal_of(&expired);
    assert!(error.contains("the ticket of bob@HOME expired 14"), "{error}");
    let postdated = TestKdc {
        ahead: 1000,
        ..kdc.clone()
    };
    assert_eq!(refusal_of(&postdated), "the ticket of bob@HOME is not valid yet");
    let invalid = TestKdc {
        flags: vec![ticket_flag::INVALID],
        ..kdc
    };
    assert_eq!(refusal_of(&invalid), "the ticket of bob@HOME is not valid yet");
}

#[test]
fn service_refuses_tickets_through_foreign_realms() {
    let mut kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    kdc.transited = "ELSEWHERE";
    let error = refusal_of(&kdc);
    assert!(error.contains("came through the realm ELSEWHERE"), "{error}");
}

#[test]
fn service_names_the_other_service_that_a_ticket_is_for() {
    let kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let files = Files::of(&kdc);
    let mut other = kdc;
    other
        .entries
        .push(entry("zookeeper/elsewhere", 2, EncryptionType::Aes256Sha1));
    let client = files.log_in(&other.start(), "bob").unwrap();
    let mut exchange = client.exchange("zookeeper/elsewhere").unwrap();
    let ClientStep::Send(token) = exchange.step(b"").unwrap() else {
        panic!("nothing to send");
    };
    let error = files
        .acceptor()
        .unwrap()
        .exchange()
        .step(&token)
        .unwrap_err()
        .to_string();
    assert_eq!(
        error,
        "the client's ticket is for zookeeper/elsewhere@HOME, and this service is zookeeper/localhost@HOME"
    );
}

#[test]
fn replaced_keytab_is_used_and_an_invalid_one_is_not() {
    let mut kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let files = Files::of(&kdc);
    let server = files.acceptor().unwrap();
    let path = files.folder.path().join("server");

    let old = files.log_in(&kdc.clone().start(), "bob").unwrap();
    fs::write(&path, b"not a keytab").unwrap();
    assert_eq!(exchange(&old, &server).unwrap(), "bob@HOME");

    kdc.entries[2] = entry("zookeeper/localhost", 3, EncryptionType::Aes256Sha1);
    let new = files.log_in(&kdc.clone().start(), "bob").unwrap();
    let error = exchange(&new, &server).unwrap_err().to_string();
    assert!(
        error.contains("needs key version 3 with aes256-cts-hmac-sha1-96"),
        "{error}"
    );
    assert!(
        error.contains("has key version 2 with aes256-cts-hmac-sha1-96"),
        "{error}"
    );

    fs::write(&path, keytab_file(&kdc.entries)).unwrap();
    assert_eq!(exchange(&new, &server).unwrap(), "bob@HOME");
}

#[test]
fn replayed_first_message_is_refused() {
    let kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let files = Files::of(&kdc);
    let client = files.log_in(&kdc.start(), "bob").unwrap();
    let server = files.acceptor().unwrap();
    let mut exchange = client.exchange("zookeeper/localhost").unwrap();
    let ClientStep::Send(token) = exchange.step(b"").unwrap() else {
        panic!()
    };
    assert!(Arc::clone(&server).exchange().step(&token).is_ok());
    let error = server.exchange().step(&token).unwrap_err().to_string();
    assert!(
        error.contains("bob@HOME") && error.contains("was already used"),
        "{error}"
    );
}

#[test]
fn sections_of_the_jaas_file_log_in_and_accept() {
    let kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let files = Files::of(&kdc);
    let folder = files.folder.path();
    let text = format!(
        r#"
        Client {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="{0}/bob" principal="bob"; }};
        Other {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="{0}/bob" principal="eve"; }};
        Server {{ com.sun.security.auth.module.Krb5LoginModule required keyTab="FILE:{0}/server" principal="zookeeper/localhost"; }};
        "#,
        folder.display()
    );
    let jaas = JaasFile::parse(Path::new("jaas.conf"), text.as_bytes(), &|_| None).unwrap();
    let config = folder.join("krb5.conf");
    fs::write(&config, kdc.start_for_files()).unwrap();
    let client = |section| ClientLogin::new(Service::Clients, jaas.needed_section(section).unwrap(), Some(&config));
    let server = ServerLogin::new(
        Service::Clients,
        jaas.needed_section("Server").unwrap(),
        None,
        Some(&config),
    )
    .unwrap();

    let mut client_side = client("Client").unwrap().exchange("zookeeper/localhost").unwrap();
    let mut server_side = server.exchange();
    let mut token = Vec::new();
    let mut ids = Vec::new();
    while let ClientStep::Send(sent) = client_side.step(&token).unwrap() {
        token = match server_side.step(&sent).unwrap() {
            Step::Challenge(token) => token,
            Step::Done { reply, id } => {
                ids.push(id);
                reply.unwrap_or_default()
            }
        };
    }
    assert_eq!(ids, ["bob@HOME"]);

    let error = client("Other").unwrap_err().to_string();
    assert!(
        error.starts_with("jaas.conf, line 3: ") && error.contains("no usable key of eve@HOME"),
        "{error}"
    );
}

#[test]
fn next_kdc_is_asked_if_one_is_unavailable_or_replies_with_garbage() {
    let kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let files = Files::of(&kdc);
    let working = kdc.clone().start_for_files();
    for reply in [kdc.error(29, &[]), b"no Kerberos".to_vec()] {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let text = format!(
            "[realms]\nHOME = {{ kdc = {} }}\n{working}",
            socket.local_addr().unwrap()
        );
        let broken = std::thread::spawn(move || {
            let (_, client) = socket.recv_from(&mut [0; 2048]).unwrap();
            socket.send_to(&reply, client).unwrap();
        });
        let client = files.log_in(&Krb5Conf::parse("krb5.conf".as_ref(), &text).unwrap(), "bob");
        assert_eq!(client.unwrap().principal(), principal("bob"));
        broken.join().unwrap();
    }
}

#[test]
fn keytab_that_could_not_be_read_is_read_again() {
    let kdc = TestKdc::new(EncryptionType::Aes256Sha1);
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, kdc.keytab("bob")).unwrap();
    let keytab = super::keytab::Keytab::open(file.path()).unwrap();
    // Permissions do not bind root. Like `chmod`, the second write leaves time, size and inode as they are.
    let all = keytab_file(&kdc.entries);
    for (bytes, entries) in [(vec![0; all.len()], 1), (all, 3)] {
        fs::write(&file, bytes).unwrap();
        file.as_file().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(keytab.entries().len(), entries);
    }
}

#[test]
fn service_finds_its_keys_wherever_java_does() {
    let files = Files::of(&TestKdc::new(EncryptionType::Aes256Sha1));
    let folder = files.folder.path();
    let keytab = folder.join("server").display().to_string();
    fs::write(
        folder.join("krb5.conf"),
        format!("[libdefaults]\ndefault_keytab_name = FILE:{keytab}"),
    )
    .unwrap();
    for (option, host, config) in [
        ("useKeyTab=true", "localhost", "krb5.conf"),
        ("useKeyTab=true", "LOCALHOST", "krb5.conf"),
        (&format!("keyTab='file://{keytab}'"), "localhost", "missing.conf"),
    ] {
        let module = "com.sun.security.auth.module.Krb5LoginModule required";
        let text = format!("S {{ {module} {option} principal='zookeeper/{host}@HOME'; }};");
        let jaas = JaasFile::parse(Path::new("jaas.conf"), text.as_bytes(), &|_| None).unwrap();
        let login = ServerLogin::new(
            Service::Clients,
            jaas.section("S").unwrap(),
            None,
            Some(&folder.join(config)),
        );
        assert!(login.is_ok(), "{text}: {login:?}");
    }
}

#[test]
fn keytab_with_only_a_broken_cipher_is_refused_with_the_remedy() {
    let mut kdc = TestKdc::new(EncryptionType::Aes128Sha1);
    kdc.entries[2].encryption = 23;
    let error = Files::of(&kdc).acceptor().unwrap_err().to_string();
    assert!(
        error.contains("only AES") && error.contains("ktadd -e aes256"),
        "{error}"
    );
}
