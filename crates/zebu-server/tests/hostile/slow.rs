//! An attack by slow clients. They send one byte at a time, or send the length prefix of a large frame and never finish
//! the frame.

use std::time::Duration;

use libtest_mimic::Failed;
use tokio::io::AsyncWriteExt;
use zebu_testkit::client::Handshake;

use crate::attack::{self, Attack};

/// How much the server's memory may grow. Each connection needs a socket, a task, and room for a partly received frame.
const MEMORY_MAX: u64 = 250 << 20;
/// Delay between bytes. At this rate, 10,000 connections send about 50,000 packets per second.
const PAUSE: Duration = Duration::from_millis(200);
/// Number of bytes that are sent slowly.
const BYTES: usize = 30;

pub(crate) fn run() -> Result<(), Failed> {
    attack::run(MEMORY_MAX, attack)
}

pub(crate) async fn attack(attack: Attack, number: usize) {
    // Ignore errors, because the server may close a slow connection at any time.
    if trickle(&attack, number).await.is_err() {
        attack.wait_for_all().await;
    }
}

async fn trickle(attack: &Attack, number: usize) -> std::io::Result<()> {
    match number % 3 {
        // A handshake that never completes.
        0 => {
            let mut stream = attack.connect().await?;
            send_slowly(&mut stream, &Handshake::new(10_000).frame()).await?;
            attack.wait_for_all_with(&stream).await;
        }
        // A maximum-length first frame.
        1 => {
            let mut stream = attack.connect().await?;
            send_slowly(&mut stream, &[0, 0, 0x1f, 0xff]).await?;
            send_slowly(&mut stream, &[0; BYTES]).await?;
            attack.wait_for_all_with(&stream).await;
        }
        // Create a session, then announce a one-megabyte request but send only a small part of it.
        _ => {
            let mut stream = attack.connect_with_session().await?;
            stream.write_all(&[0, 0x0f, 0xff, 0xff]).await?;
            stream.write_all(&[0; 4000]).await?;
            send_slowly(&mut stream, &[0; BYTES]).await?;
            attack.wait_for_all_with(&stream).await;
        }
    }
    Ok(())
}

async fn send_slowly(stream: &mut tokio::net::TcpStream, bytes: &[u8]) -> std::io::Result<()> {
    for byte in bytes.iter().take(BYTES) {
        stream.write_all(&[*byte]).await?;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
