//! An attack with connections that send invalid data.

use libtest_mimic::Failed;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use zebu_testkit::client::Handshake;

use crate::attack::{self, Attack};

/// How much the server's memory may grow. A connection without a session needs only a socket, a task and a small
/// buffer.
const MEMORY_MAX: u64 = 200 << 20;
/// Number of connections that each attacker opens, one after another.
const CONNECTIONS_EACH: usize = 3;

pub(crate) fn run() -> Result<(), Failed> {
    attack::run(MEMORY_MAX, attack)
}

/// Repeatedly opens a connection and sends invalid data until the server closes it.
pub(crate) async fn attack(attack: Attack, number: usize) {
    for round in 0..CONNECTIONS_EACH {
        let kind = number + round;
        let Ok(mut stream) = attack.connect().await else {
            continue;
        };
        let garbage = garbage(kind);
        // Write errors are expected, because the server may close the connection before it has read everything.
        if stream.write_all(&garbage).await.is_err() {
            continue;
        }
        if closes(kind) {
            let _ = stream.read_to_end(&mut Vec::new()).await;
        }
    }
    attack.wait_for_all().await;
}

/// Returns whether the server must close the connection after receiving this kind of data. If not, the attacker closes
/// the connection.
const fn closes(kind: usize) -> bool {
    kind % 8 < 5
}

fn garbage(kind: usize) -> Vec<u8> {
    match kind % 8 {
        // A frame with an impossible length.
        0 => vec![0xff; 100],
        1 => b"GET / HTTP/1.1\r\nHost: zookeeper\r\n\r\n".to_vec(),
        // A TLS handshake.
        2 => b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec(),
        // A connect request that is too short.
        3 => b"\0\0\0\x08rubbish!".to_vec(),
        // A session, followed by an invalid frame.
        4 => {
            let mut bytes = Handshake::new(10_000).frame();
            bytes.extend_from_slice(b"\x7f\xff\xff\xffand so on");
            bytes
        }
        // Clients that disconnect too early: during the handshake, before the handshake response, or in the middle of a
        // four-letter word.
        5 => Handshake::new(10_000).frame()[..20].to_vec(),
        6 => Handshake::new(10_000).frame(),
        _ => b"rui".to_vec(),
    }
}
