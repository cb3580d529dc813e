//! Measures the memory used by idle sessions.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use libtest_mimic::Failed;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::task::LocalSet;
use zebu_testkit::client::Op;

use crate::attack::{self, Attack};
use crate::server::Target;

/// Maximum server memory per idle session, in bytes. A session takes about 2.5 KiB. The rest is a margin for the
/// measurement: resident memory differs between runs by some 60 bytes per session.
const SESSION_BYTES_MAX: u64 = 2560 + 128;
/// Number of sessions opened before the measurement, so that one-time allocations do not count.
const WARM_UP: usize = 500;
/// Number of sessions that send requests at the same time. Kept small so that the memory for handling requests peaks
/// during the warm-up, and is not mistaken for the cost of idle sessions.
const AT_ONCE: usize = 20;
/// Number of requests that each session sends before it becomes idle.
const REQUESTS: i32 = 100;

/// Opens all sessions, waits for all replies, and then measures the server's memory.
pub(crate) fn run() -> Result<(), Failed> {
    let count = attack::connections() - WARM_UP;
    // Disable huge pages, which can inflate the result by 50%. With huge pages, memory grows in 2 MiB steps for every
    // allocator size class on every thread.
    let target = Target::start_with(&[("MIMALLOC_ALLOW_THP", "0")]);
    let (_, no_rounds) = watch::channel(0);
    let attack = Attack::new(target.address(), no_rounds, count);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let resident = || target.memory().resident_kib << 10;
    let _first = LocalSet::new().block_on(&runtime, open(&attack, WARM_UP));
    let before = resident();
    let _sessions = LocalSet::new().block_on(&runtime, open(&attack, count));
    // Every 10 s, the scrub of the files takes up to 2 MB for about 3 s. The lowest reading is one without it.
    let seconds = (0..7).inspect(|_| thread::sleep(Duration::from_secs(1)));
    let after = seconds.map(|_| resident()).min().expect("a reading");
    let bytes = after.saturating_sub(before) / count as u64;
    eprintln!("    {bytes} bytes for each of {count} idle sessions");
    if bytes > SESSION_BYTES_MAX {
        return Err(format!("an idle session takes {bytes} bytes, the limit is {SESSION_BYTES_MAX}").into());
    }
    target.stop();
    Ok(())
}

/// Opens a session and sends requests: a write, followed by pipelined reads.
async fn work(attack: &Attack) -> io::Result<TcpStream> {
    let mut stream = attack.connect_with_session().await?;
    let mut requests = Op::set("/", b"", -1).frame(1);
    for xid in 2..=REQUESTS {
        requests.extend(Op::Get("/".into()).frame(xid));
    }
    stream.write_all(&requests).await?;
    for _ in 1..=REQUESTS {
        let len = stream.read_u32().await?;
        stream.read_exact(&mut vec![0; len as usize]).await?;
    }
    Ok(stream)
}

/// Opens sessions, and lets each work.
async fn open(attack: &Attack, count: usize) -> Vec<TcpStream> {
    let turns = Arc::new(Semaphore::new(AT_ONCE));
    let tasks: Vec<_> = (0..count)
        .map(|_| {
            let (attack, turns) = (attack.clone(), turns.clone());
            tokio::task::spawn_local(async move {
                let _turn = turns.acquire().await.expect("the semaphore is never closed");
                work(&attack).await
            })
        })
        .collect();
    let mut sessions = Vec::new();
    for task in tasks {
        let session = task.await.expect("a client panicked");
        sessions.push(session.expect("a session"));
    }
    sessions
}
