//! Tests that no acknowledged write is lost when a server stops while clients are writing.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use zebu_server::{Config, Server};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::wait::until;

use crate::{Running, start};

const CLIENTS: usize = 8;
/// Number of requests that each client keeps in flight.
const WINDOW: u64 = 50;
/// Time limit for the server to stop. Kept short so that the test fails if the server waits for clients to read their
/// last replies.
const ENDS_WITHIN: Duration = Duration::from_secs(4);

/// Writes increasing numbers to a node until the server stops. Returns the last acknowledged number and the last number
/// sent.
fn write(running: &Running, client: usize, writing: &AtomicUsize) -> (u64, u64) {
    let path = format!("/{client}");
    let mut session = Session::new(running.address, 30_000);
    session.create(&path, b"0");
    for number in 1..=WINDOW {
        session.send(&Op::set(&path, number.to_string(), -1));
    }
    let mut acknowledged = 0;
    while let Some(reply) = session.reply() {
        assert_eq!(reply.err, 0);
        acknowledged += 1;
        if acknowledged == WINDOW {
            writing.fetch_add(1, Ordering::Relaxed);
        }
        let next = (acknowledged + WINDOW).to_string();
        if session.try_send(&Op::set(&path, next.as_bytes(), -1)).is_err() {
            // The server has stopped. Count the replies that it had already sent.
            while session.reply().is_some() {
                acknowledged += 1;
            }
            break;
        }
    }
    (acknowledged, acknowledged + WINDOW)
}

#[test]
fn a_stopped_server_keeps_acknowledged_writes() {
    stop_under_writes();
}

#[test]
#[ignore = "long form: depends on the machine's load"]
fn a_stopped_server_ends_quickly() {
    let took = stop_under_writes();
    assert!(took < ENDS_WITHIN, "{took:?}");
}

/// Stops a server while clients write, and checks its data after a restart. Returns how long the stop took.
fn stop_under_writes() -> Duration {
    let running = start(|_| {});
    let writing = AtomicUsize::new(0);
    let (took, last): (_, Vec<(u64, u64)>) = thread::scope(|threads| {
        let (running, writing) = (&running, &writing);
        let writers: Vec<_> = (0..CLIENTS)
            .map(|client| threads.spawn(move || write(running, client, writing)))
            .collect();
        until("all clients write", || writing.load(Ordering::Relaxed) == CLIENTS);
        let asked = Instant::now();
        running.server.request_stop();
        running.server.wait().unwrap();
        let took = asked.elapsed();
        (took, writers.into_iter().map(|writer| writer.join().unwrap()).collect())
    });
    let Running { server, dir, .. } = running;
    drop(server);
    let server = Server::start(Config::for_test(dir.path())).unwrap();
    let mut session = Session::new(server.client_address(), 30_000);
    for (client, (acknowledged, sent)) in last.into_iter().enumerate() {
        let data = session.ask(&Op::GetAndWatch(format!("/{client}"))).body;
        let len = u32::from_be_bytes(data[..4].try_into().unwrap()) as usize;
        let found: u64 = std::str::from_utf8(&data[4..4 + len]).unwrap().parse().unwrap();
        assert!(
            (acknowledged..=sent).contains(&found),
            "{acknowledged}, {found}, {sent}"
        );
    }
    took
}
