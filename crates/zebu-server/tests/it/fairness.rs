//! Tests that a client flooding the server with requests does not block other clients.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use zebu_testkit::client::{Op, Session, code};
use zebu_testkit::wait::until;

use crate::start;

/// Number of requests that the flooding client sends in one write.
const PIECE: usize = 10_000;
/// Length of a NoNode error reply: the length prefix plus the header.
const REPLY_BYTES: u64 = 20;
/// Number of requests that each of the other clients sends, one at a time.
const ROUNDS: usize = 31;
/// Maximum number of replies that the flooding client may receive while another client waits for one reply. The limit
/// applies to the median over all rounds.
///
/// An unfair server would send about 900,000 replies or more before turning to another client: at least 128 socket
/// reads, with about 7,000 requests each.
const ANSWERS_MAX: u64 = 100_000;

/// Stops the flooding client when dropped. Otherwise, a failing test would wait for this client's threads forever.
struct End<'a>(&'a AtomicBool, TcpStream);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
        let _ = self.1.shutdown(Shutdown::Both);
    }
}

#[test]
#[ignore = "long form: depends on the machine's load"]
fn a_flooding_client_does_not_delay_others() {
    let running = start(|_| {});
    let flooding = Session::new(running.address, 30_000);
    // Connect at least one client per server thread, so that some client shares a thread with the flooding client.
    let others: Vec<Session> = (0..8).map(|_| Session::new(running.address, 30_000)).collect();
    let piece = Op::Exists("/x".into()).frame(12).repeat(PIECE);
    let (end, answered) = (AtomicBool::new(false), AtomicU64::new(0));
    let mut worst = 0;
    thread::scope(|threads| {
        let mut reading = flooding.socket().try_clone().unwrap();
        let ending = End(&end, flooding.socket().try_clone().unwrap());
        threads.spawn(|| {
            while !end.load(Ordering::Relaxed) {
                if flooding.socket().write_all(&piece).is_err() {
                    break;
                }
            }
        });
        let answered = &answered;
        threads.spawn(move || {
            let mut buffer = vec![0; 1 << 20];
            while let Ok(len @ 1..) = reading.read(&mut buffer) {
                answered.fetch_add(len as u64 / REPLY_BYTES, Ordering::Relaxed);
            }
        });
        until("the flood has started", || {
            answered.load(Ordering::Relaxed) > 100 * PIECE as u64
        });
        for mut other in others {
            let mut during: Vec<u64> = (0..ROUNDS)
                .map(|_| {
                    let before = answered.load(Ordering::Relaxed);
                    other.ask(&Op::Exists("/".into()));
                    answered.load(Ordering::Relaxed) - before
                })
                .collect();
            during.sort_unstable();
            worst = worst.max(during[ROUNDS / 2]);
        }
        drop(ending);
    });
    assert!(worst < ANSWERS_MAX, "{worst}");
}

#[test]
fn watcher_that_is_far_behind_can_release_its_lock() {
    let running = start(|_| {});
    let [mut watcher, mut writer] = [(); 2].map(|()| Session::new(running.address, 30_000));
    let path = format!("/{}", "x".repeat(100_000));
    writer.create(&path, b"");
    watcher.create("/lock", b"");
    watcher.ask(&Op::AddWatch {
        path: path.clone(),
        is_recursive: false,
    });
    // Far more events than the sockets hold. The watcher reads none.
    for _ in 0..200 {
        writer.must(&Op::set(&path, "", -1)).unwrap();
    }
    watcher.send(&Op::delete("/lock", -1));
    until("the lock is free", || {
        writer.ask(&Op::Exists("/lock".into())).err == code::NO_NODE
    });
}
