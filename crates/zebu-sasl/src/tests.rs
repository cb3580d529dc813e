//! Tests exchanges between this crate's client and server.

use std::path::Path;
use std::sync::LazyLock;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::{ClientLogin, ClientStep, JaasFile, Mechanism, SaslError, ServerExchange, ServerLogin, Service, Step};

const FILE: &str = r#"
Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret" user_super="x" user_zoë="pä\"ss" user_日="€"; };
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="secret"; };
"#;

fn file() -> JaasFile {
    JaasFile::parse(Path::new("jaas.conf"), FILE.as_bytes(), &|_| None).unwrap()
}

fn server(service: Service) -> ServerLogin {
    ServerLogin::new(
        service,
        file().needed_section("Server").unwrap(),
        Some("new".into()),
        None,
    )
    .unwrap()
}

fn client(service: Service, user: &str, password: &str) -> ClientLogin {
    ClientLogin::with_password(service, user, password.into())
}

/// Passes tokens between both sides until the exchange ends. Returns the client's id.
fn run(client: &ClientLogin, mut server: ServerExchange) -> Result<String, SaslError> {
    let mut client = client.exchange("").unwrap();
    let mut token = Vec::new();
    let mut known = None;
    loop {
        let ClientStep::Send(sent) = client.step(&token)? else {
            return Ok(known.expect("the server is done first"));
        };
        token = match server.step(&sent)? {
            Step::Challenge(token) => token,
            Step::Done { reply, id } => {
                known = Some(id);
                reply.unwrap_or_default()
            }
        };
    }
}

#[test]
fn previous_password_works_only_beside_a_current_one() {
    let text = r#"Server { a.B required user_bob="new" previous_bob="old" previous_gone="old" user_ann="a" previous_ann=""; };"#;
    let file = JaasFile::parse(Path::new("jaas.conf"), text.as_bytes(), &|_| None).unwrap();
    let server = ServerLogin::new(Service::Clients, file.needed_section("Server").unwrap(), None, None).unwrap();
    assert_eq!(Vec::from_iter(server.strays()), ["gone"]);
    let logins = [
        ("bob", "new"),
        ("bob", "old"),
        ("bob", ""),
        ("gone", "old"),
        ("ann", ""),
        ("ann", "old"),
    ];
    for mechanism in [Mechanism::DigestMd5, Mechanism::ScramSha256] {
        let admitted = logins.map(|(user, password)| {
            let client = client(Service::Clients, user, password).with_mechanism(mechanism);
            run(&client, server.exchange()).is_ok()
        });
        assert_eq!(admitted, [true, true, false, false, false, false]);
    }
}

#[test]
fn user_with_the_right_password_is_authenticated() {
    for service in [Service::Clients, Service::Servers] {
        for (user, password) in [("bob", "secret"), ("zoë", "pä\"ss"), ("日", "€"), ("super", "new")] {
            let known = run(&client(service, user, password), server(service).exchange());
            assert_eq!(known.as_deref(), Ok(user));
        }
    }
    let file = file();
    let login = ClientLogin::new(Service::Clients, file.needed_section("Client").unwrap(), None).unwrap();
    assert_eq!(run(&login, server(Service::Clients).exchange()).unwrap(), "bob");
}

#[test]
fn users_of_any_login_module_are_accepted() {
    let text = r#"
        Both { a.Other optional; org.apache.kafka.common.security.plain.PlainLoginModule required
            username="ann" password="secret" user_ann="secret"; };
        Nobody { a.Other required; };"#;
    let file = JaasFile::parse(Path::new("jaas.conf"), text.as_bytes(), &|_| None).unwrap();
    let [both, nobody] = ["Both", "Nobody"].map(|name| file.section(name).unwrap());
    for service in [Service::Clients, Service::Servers] {
        let server = ServerLogin::new(service, both, None, None).unwrap();
        let login = ClientLogin::new(service, both, None).unwrap();
        assert_eq!(run(&login, server.exchange()).as_deref(), Ok("ann"));
        assert!(run(&client(service, "ann", "other"), server.exchange()).is_err());
        let error = ServerLogin::new(service, nobody, None, None).unwrap_err();
        assert!(error.to_string().contains("a.Other is not supported"), "{error}");
    }
}

#[test]
fn wrong_users_and_passwords_are_refused() {
    let server = server(Service::Clients);
    for mechanism in [Mechanism::DigestMd5, Mechanism::ScramSha256] {
        let refused = |user, password| {
            let client = client(Service::Clients, user, password).with_mechanism(mechanism);
            run(&client, server.exchange()).unwrap_err()
        };
        assert_eq!(refused("bob", "Secret"), SaslError::WrongPassword("bob".to_owned()));
        assert_eq!(refused("super", "x"), SaslError::WrongPassword("super".to_owned()));
        assert_eq!(refused("eve", ""), SaslError::UnknownUser("eve".to_owned()));
    }
    let nobody = client(Service::Clients, "", "");
    assert_eq!(
        run(&nobody, server.exchange()),
        Err(SaslError::UnknownUser(String::new()))
    );
}

#[test]
fn clients_can_use_scram_even_if_digest_md5_is_disabled() {
    let server = server(Service::Clients).without_digest_md5();
    // The password for `zoë` tests Unicode normalization. The JAAS file has a precomposed `ä`, whereas the client uses
    // `a` plus a combining character, as some keyboards do.
    for (user, password) in [
        ("bob", "secret"),
        ("zoë", "pa\u{308}\"ss"),
        ("日", "€"),
        ("super", "new"),
    ] {
        let client = client(Service::Clients, user, password);
        let scram = client.clone().with_mechanism(Mechanism::ScramSha256);
        assert_eq!(run(&scram, server.exchange()).as_deref(), Ok(user));
        let error = run(&client, server.exchange()).unwrap_err();
        assert_eq!(error, SaslError::Fips);
    }
}

#[test]
fn option_of_the_file_selects_the_mechanism() {
    let login = |service, mechanism| {
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
        let text = format!("Client {{ {module} required username=bob password=secret mechanism=\"{mechanism}\"; }};");
        let file = JaasFile::parse(Path::new("jaas.conf"), text.as_bytes(), &|_| None).unwrap();
        ClientLogin::new(service, file.needed_section("Client").unwrap(), None)
    };
    let server = server(Service::Clients).without_digest_md5();
    let client = login(Service::Clients, "scram-sha-256").unwrap();
    assert_eq!(run(&client, server.exchange()).as_deref(), Ok("bob"));
    for (service, mechanism) in [(Service::Clients, "PLAIN"), (Service::Servers, "SCRAM-SHA-256")] {
        let error = login(service, mechanism).unwrap_err().to_string();
        assert!(
            error.starts_with("jaas.conf, line 1: the option mechanism must be DIGEST-MD5"),
            "{error}"
        );
    }
}

#[test]
fn tokens_for_clients_are_invalid_between_servers() {
    let login = client(Service::Clients, "bob", "secret");
    let error = run(&login, server(Service::Servers).exchange()).unwrap_err();
    assert_eq!(error, SaslError::Invalid("another digest-uri"));
}

#[test]
fn scram_is_not_available_between_servers() {
    let login = client(Service::Servers, "bob", "secret").with_mechanism(Mechanism::ScramSha256);
    let error = run(&login, server(Service::Servers).exchange()).unwrap_err();
    assert_eq!(error, SaslError::NotConfigured("SCRAM-SHA-256"));
}

#[test]
fn exchange_succeeds_once() {
    let mut exchange = server(Service::Clients).exchange();
    exchange.step(b"").unwrap();
    assert_eq!(exchange.step(b""), Err(SaslError::Invalid("a directive is missing")));
    assert_eq!(exchange.step(b""), Err(SaslError::Over));
}

#[test]
fn server_that_does_not_know_the_password_is_refused() {
    let mut client = client(Service::Clients, "bob", "secret").exchange("").unwrap();
    client.step(b"").unwrap();
    client
        .step(b"realm=\"zk-sasl-md5\",nonce=\"x\",algorithm=md5-sess")
        .unwrap();
    let reply = b"rspauth=00000000000000000000000000000000";
    assert_eq!(client.step(reply), Err(SaslError::WrongServer));
}

/// Generates inputs for property tests: either a copy of `valid` with a few bytes changed, or arbitrary bytes.
fn damaged(valid: &'static [u8]) -> impl Strategy<Value = Vec<u8>> {
    let changes = vec((any::<Index>(), any::<u8>()), 0..4);
    let changed = changes.prop_map(move |changes| {
        let mut bytes = valid.to_vec();
        for (at, byte) in changes {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        bytes
    });
    prop_oneof![changed, vec(any::<u8>(), 0..200)]
}

const RESPONSE: &[u8] = br#"charset=utf-8,username="bob",realm="zk-sasl-md5",nonce="x",nc=00000001,cnonce="y",digest-uri="zookeeper/zk-sasl-md5",response=0,qop=auth"#;
const CHALLENGE: &[u8] = br#"realm="zk-sasl-md5",nonce="x",charset=utf-8,algorithm=md5-sess"#;

static SERVER: LazyLock<ServerLogin> = LazyLock::new(|| server(Service::Clients));

/// Runs a SCRAM exchange with the right password. `damage` receives the number and bytes of each message in transit.
/// Returns the number of the message that its receiver refused, or `None` if the exchange succeeded.
fn refused_scram_message(mut damage: impl FnMut(usize, &mut [u8])) -> Option<usize> {
    let client = client(Service::Clients, "bob", "secret").with_mechanism(Mechanism::ScramSha256);
    let (mut client, mut server) = (client.exchange("").unwrap(), SERVER.exchange());
    let mut token = Vec::new();
    for number in [0, 2] {
        let Ok(ClientStep::Send(mut sent)) = client.step(&token) else {
            return Some(number - 1);
        };
        damage(number, &mut sent);
        token = match server.step(&sent) {
            Ok(Step::Challenge(token)) => token,
            Ok(Step::Done { reply, .. }) => reply.unwrap(),
            Err(_) => return Some(number),
        };
        damage(number + 1, &mut token);
    }
    client.step(&token).is_err().then_some(3)
}

/// Each change leaves the message well-formed, so only the check that the row names can refuse the message.
#[test]
fn damaged_scram_messages_are_refused() {
    assert_eq!(refused_scram_message(|_, _| {}), None);
    for (check, damaged, after, refused) in [
        ("the server compares the header with its signed copy", 0, "", 2),
        ("the client compares its nonce", 0, ",r=", 1),
        ("the client compares its nonce", 1, "r=", 1),
        ("the server verifies the proof", 1, ",s=", 2),
        ("the server verifies the proof", 2, ",p=", 2),
        ("the client verifies the signature", 3, "v=", 3),
    ] {
        let outcome = refused_scram_message(|number, bytes| {
            if number == damaged {
                let at = str::from_utf8(bytes).unwrap().find(after).unwrap() + after.len();
                bytes[at] = if bytes[at] == b'y' { b'n' } else { b'y' };
            }
        });
        assert_eq!(outcome, Some(refused), "{check}");
    }
}

proptest! {
    #![proptest_config(zebu_seeds::cases(1000))]

    #[test]
    fn malformed_scram_messages_never_cause_a_panic(first in damaged(b"n,,n=bob,r=x"), last in damaged(b"c=biws,r=xy,p=AAAA")) {
        let mut exchange = SERVER.exchange();
        prop_assert!(exchange.step(&first).and_then(|_| exchange.step(&last)).is_err());
    }

    #[test]
    fn damaged_response_is_refused(response in damaged(RESPONSE)) {
        let mut exchange = SERVER.exchange();
        exchange.step(b"").unwrap();
        prop_assert!(exchange.step(&response).is_err());
    }

    #[test]
    fn damaged_challenge_and_proof_are_refused(challenge in damaged(CHALLENGE), proof in damaged(b"rspauth=0")) {
        let mut exchange = client(Service::Clients, "bob", "secret").exchange("").unwrap();
        exchange.step(b"").unwrap();
        if exchange.step(&challenge).is_ok() {
            prop_assert!(exchange.step(&proof).is_err());
        }
    }

    #[test]
    fn damaged_file_is_read_or_refused(text in damaged(FILE.as_bytes())) {
        let _ = JaasFile::parse(Path::new("jaas.conf"), &text, &|_| None);
    }
}
