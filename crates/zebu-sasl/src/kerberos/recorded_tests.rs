//! Replays recorded exchanges between Java's client and MIT's KDC, and compares the messages byte for byte. The keys
//! were generated solely for these recordings.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proptest::prelude::*;

use super::acceptor::{Acceptor, AcceptorExchange};
use super::config::Krb5Conf;
use super::principal::Principal;
use super::{KerberosError, keytab, ticket_cache};
use crate::Step;

const NAMES: [&str; 4] = ["aes256-sha1", "aes128-sha1-mutual", "aes256-sha384", "aes128-sha256"];

fn file_of(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("testdata/kerberos")
        .join(name)
}

/// A recorded exchange between `bob@EXAMPLE.COM` and `zookeeper/localhost@EXAMPLE.COM`.
struct Recording {
    time: SystemTime,
    keytab: tempfile::NamedTempFile,
    client: Vec<Vec<u8>>,
    server: Vec<Vec<u8>>,
}

impl Recording {
    fn read(name: &str) -> Self {
        let text = fs::read_to_string(file_of(&format!("{name}.txt"))).unwrap();
        let values = |name: &str| -> Vec<String> {
            let lines = text.lines().filter_map(|line| line.strip_prefix(name));
            lines.map(|value| value.trim().to_owned()).collect()
        };
        let keytab = tempfile::NamedTempFile::new().unwrap();
        fs::write(keytab.path(), bytes(&values("keytab")[0])).unwrap();
        Self {
            time: SystemTime::UNIX_EPOCH + Duration::from_secs(values("time")[0].parse().unwrap()),
            keytab,
            client: values("client").iter().map(|token| bytes(token)).collect(),
            server: values("server").iter().map(|token| bytes(token)).collect(),
        }
    }

    /// Starts the server side of an exchange, using a new `Acceptor` that has not seen any tokens.
    fn exchange(&self) -> AcceptorExchange {
        let service = Principal::parse("zookeeper/localhost@EXAMPLE.COM").unwrap();
        Arc::new(Acceptor::new(service, self.keytab.path(), Duration::from_secs(300)).unwrap()).exchange()
    }

    /// Replays the client's first token with the server's clock shifted by `seconds` from the time of the recording.
    /// Returns the server's error.
    fn error_after(&self, seconds: i64) -> KerberosError {
        let shift = Duration::from_secs(seconds.unsigned_abs());
        let now = if seconds < 0 {
            self.time - shift
        } else {
            self.time + shift
        };
        self.exchange().step_at(&self.client[0], now).unwrap_err()
    }
}

fn done() -> Step {
    Step::Done {
        reply: None,
        id: "bob@EXAMPLE.COM".to_owned(),
    }
}

fn bytes(hex: &str) -> Vec<u8> {
    hex::decode(hex).unwrap()
}

#[test]
fn recorded_clients_are_recognized() {
    for name in NAMES {
        let recording = Recording::read(name);
        let mut exchange = recording.exchange();
        for (index, token) in recording.client.iter().enumerate() {
            let expected = match recording.server.get(index) {
                Some(token) => Step::Challenge(token.clone()),
                None => done(),
            };
            let step = exchange.step_at(token, recording.time).unwrap();
            // For the server's mutual authentication token, compare only the length, because the token contains random
            // bytes.
            if let (Step::Challenge(sent), 0x60) = (&step, recording.server.get(index).map_or(0, |token| token[0])) {
                assert_eq!(sent.len(), recording.server[index].len(), "{name}");
            } else {
                assert_eq!(step, expected, "{name}");
            }
        }
    }
}

#[test]
fn clock_skew_is_refused_with_the_difference() {
    let recording = Recording::read(NAMES[0]);
    let error = recording.error_after(1000).to_string();
    assert!(
        error.contains("the clock of bob@EXAMPLE.COM is 1000 s behind") || error.contains("999 s behind"),
        "{error}"
    );
    let error = recording.error_after(-1000).to_string();
    assert!(
        error.contains("the clock of bob@EXAMPLE.COM is 1000 s ahead") || error.contains("1001 s ahead"),
        "{error}"
    );
}

/// Flipping a bit in a token must never change the client's authenticated name. If the bit is in a signed field, the
/// exchange must fail.
#[test]
fn changed_token_never_gives_another_name() {
    let recording = Recording::read(NAMES[0]);
    let mut passed = 0;
    for (number, token) in recording.client.iter().enumerate() {
        for bit in 0..token.len() * 8 {
            let mut tokens = recording.client.clone();
            tokens[number][bit / 8] ^= 1 << (bit % 8);
            let mut exchange = recording.exchange();
            let steps: Result<Vec<_>, _> = tokens
                .iter()
                .map(|token| exchange.step_at(token, recording.time))
                .collect();
            if let Ok(steps) = steps {
                assert_eq!(steps.last(), Some(&done()), "token {number}, bit {bit}");
                passed += 1;
            }
        }
    }
    // A few fields are not covered by any checksum, so a flipped bit there may go undetected. These are the version
    // numbers, the options, and the names outside the ticket's encrypted part.
    assert!(passed < 60 * 8, "{passed} changes passed");
}

#[test]
fn ticket_cache_of_kinit_is_read() {
    let ticket = ticket_cache::ticket_granting_ticket(&file_of("ticket-cache")).unwrap();
    assert_eq!(ticket.client.to_string(), "bob@EXAMPLE.COM");
    assert_eq!(ticket.server.to_string(), "krbtgt/EXAMPLE.COM@EXAMPLE.COM");
    assert_eq!(
        ticket.end.duration_since(ticket.start).unwrap(),
        Duration::from_secs(24 * 3600)
    );
    assert_eq!(
        ticket.renew_until.unwrap().duration_since(ticket.start).unwrap(),
        Duration::from_secs(7 * 24 * 3600)
    );

    let cache = fs::read(file_of("ticket-cache")).unwrap();
    for length in 0..cache.len() {
        let _ = ticket_cache::parse(&cache[..length]);
    }
    assert_eq!(ticket_cache::parse(&cache).unwrap().1.len(), 2);
}

proptest! {
    #![proptest_config(zebu_seeds::cases(256))]

    #[test]
    fn any_bytes_are_read_without_a_panic(bytes: Vec<u8>, place in 0_usize..4000, value: u8) {
        for start in [&[5, 2][..], &[5, 4, 0, 0], &[5, 3], &[]] {
            let bytes = [start, &bytes].concat();
            let _ = keytab::parse(&bytes);
            let _ = ticket_cache::parse(&bytes);
        }
        let _ = Krb5Conf::parse("krb5.conf".as_ref(), &String::from_utf8_lossy(&bytes));
        let _ = Principal::parse(&String::from_utf8_lossy(&bytes));
        for file in ["ticket-cache", "aes256-sha1.txt"] {
            let mut bytes = fs::read(file_of(file)).unwrap();
            let place = place % bytes.len();
            bytes[place] = value;
            let _ = ticket_cache::parse(&bytes);
        }
    }
}
