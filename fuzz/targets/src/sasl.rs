//! Fuzz target for password authentication: the messages of DIGEST-MD5 and SCRAM-SHA-256, for servers and clients.

use std::path::Path;
use std::sync::LazyLock;

use zebu_sasl::{ClientLogin, ClientStep, JaasFile, Mechanism, SaslError, ServerLogin, Service, Step};

const JAAS: &str = r#"
Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="kept to itself"; };
"#;
const PASSWORD: &str = "kept to itself";
/// Placeholder for the other side's nonce, which is random. A message with a wrong nonce would be rejected before the
/// rest of it is checked.
const NONCE: &[u8] = b"NONCE";

static SERVER: LazyLock<ServerLogin> = LazyLock::new(|| {
    let file = JaasFile::parse(Path::new("jaas.conf"), JAAS.as_bytes(), &|_| None).expect("a valid file");
    let section = file.needed_section("Server").expect("a section of the text above");
    ServerLogin::new(Service::Clients, section, None, None).expect("a valid section")
});

/// The first byte of the input selects the side that is tested: `s` for a server, `d` for a client with DIGEST-MD5, `c`
/// for a client with SCRAM-SHA-256. The remaining bytes are the messages of the other side, separated by zero bytes.
///
/// No exchange can succeed, because the input does not contain the password.
pub fn run(bytes: &[u8]) {
    let Some((side, input)) = bytes.split_first() else {
        return;
    };
    let messages = input.split(|byte| *byte == 0);
    let refused = match side {
        b's' => as_client(messages),
        b'd' => as_server(Mechanism::DigestMd5, messages),
        b'c' => as_server(Mechanism::ScramSha256, messages),
        _ => return,
    };
    if let Some(error) = refused {
        let error = error.to_string();
        assert!(!error.contains(['\n', '\r']), "{error:?}");
        // The fuzzer learns the password from this comparison, and may send it as a user's name, which errors quote.
        let sent = String::from_utf8_lossy(input).replace('\\', "");
        assert!(!error.contains(PASSWORD) || sent.contains(PASSWORD), "{error:?}");
    }
}

/// Sends the messages to a server. Returns the error if the server refuses one of them.
fn as_client<'a>(messages: impl Iterator<Item = &'a [u8]>) -> Option<SaslError> {
    let mut exchange = SERVER.exchange();
    let mut reply = Vec::new();
    for message in messages {
        match exchange.step(&with_nonce(message, &reply)) {
            Ok(Step::Challenge(challenge)) => reply = challenge,
            Ok(Step::Done { id, .. }) => panic!("{id} has logged in without a password"),
            Err(error) => return Some(error),
        }
    }
    None
}

/// Acts as a server that sends these messages to a client. Returns the error if the client rejects one of them.
fn as_server<'a>(mechanism: Mechanism, messages: impl Iterator<Item = &'a [u8]>) -> Option<SaslError> {
    let login = ClientLogin::with_password(Service::Clients, "bob", PASSWORD.into()).with_mechanism(mechanism);
    let mut exchange = login.exchange("").expect("a password needs no ticket");
    let Ok(ClientStep::Send(mut sent)) = exchange.step(b"") else {
        panic!("the client has to begin");
    };
    for message in messages {
        match exchange.step(&with_nonce(message, &sent)) {
            Ok(ClientStep::Send(next)) => sent = next,
            Ok(ClientStep::Done) => panic!("the client trusts a server without the password"),
            Err(error) => return Some(error),
        }
    }
    None
}

/// Replaces [`NONCE`] in a message with the nonce from the other side's last message.
fn with_nonce(message: &[u8], last: &[u8]) -> Vec<u8> {
    let place = message.windows(NONCE.len()).position(|window| window == NONCE);
    match (place, nonce(last)) {
        (Some(place), Some(nonce)) => [&message[..place], nonce, &message[place + NONCE.len()..]].concat(),
        _ => message.to_vec(),
    }
}

/// Returns the nonce from a DIGEST-MD5 or SCRAM message.
fn nonce(message: &[u8]) -> Option<&[u8]> {
    [&b"nonce=\""[..], b"r="].into_iter().find_map(|prefix| {
        let begin = message.windows(prefix.len()).position(|window| window == prefix)? + prefix.len();
        message[begin..].split(|byte| matches!(byte, b'"' | b',')).next()
    })
}
