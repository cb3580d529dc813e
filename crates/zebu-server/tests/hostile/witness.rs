//! A well-behaved client that runs during the attacks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::sync::watch;
use zebu_testkit::client::{Answer, Op, Session};

use crate::server::Target;
use crate::stopwatch::Stopwatch;

/// Session timeout in milliseconds. It runs by the clock, however busy the machine is.
const SESSION_TIMEOUT_MS: i32 = 30_000;
/// Time limit for a reply, by the [`Stopwatch`]. The limit is generous because the server shares the machine with
/// thousands of attacker tasks, and because a debug build answers ten times more slowly than an optimized one.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);
/// Pause between rounds of requests, so that this client adds little load of its own.
const PAUSE: Duration = Duration::from_millis(2);

/// Length of the name of the node that this client writes to. Every watch event contains the name, so a long name makes
/// unread events fill the socket buffers quickly.
const HOT_BYTES: usize = 2000;
/// Path of a node with the maximum amount of data.
pub(crate) const LARGE: &str = "/large";
pub(crate) const LARGE_BYTES: usize = 1_000_000;
/// Path of a node with 1 KB of data.
pub(crate) const SMALL: &str = "/s";

/// Returns the path of the node that this client writes to.
pub(crate) fn hot() -> String {
    format!("/{}", "h".repeat(HOT_BYTES))
}

/// The well-behaved client, which runs on its own thread.
pub(crate) struct Witness {
    thread: JoinHandle<Report>,
    stop: Arc<AtomicBool>,
    rounds: watch::Receiver<u64>,
}

/// The well-behaved client's results.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Report {
    pub(crate) requests: u64,
    pub(crate) slowest: Duration,
}

impl Witness {
    /// Connects, creates the nodes and starts sending requests.
    pub(crate) fn start(target: &Target) -> Self {
        let mut client = TimedSession::open(target);
        client.call(&Op::create(hot(), b"0"));
        client.call(&Op::create(LARGE, vec![7; LARGE_BYTES]));
        client.call(&Op::create(SMALL, [7; 1024]));
        let stop = Arc::new(AtomicBool::new(false));
        let (sender, rounds) = watch::channel(0);
        let stopped = stop.clone();
        let thread = thread::spawn(move || {
            let mut round = 0_u64;
            while !stopped.load(Ordering::Relaxed) {
                round += 1;
                client.round(round);
                sender.send_replace(round);
                thread::sleep(PAUSE);
            }
            client.call(&Op::Close);
            client.report
        });
        Self { thread, stop, rounds }
    }

    /// Returns a channel that reports how many rounds of requests this client has completed.
    pub(crate) fn rounds(&self) -> watch::Receiver<u64> {
        self.rounds.clone()
    }

    /// Closes the client's session and returns its measurements. Panics if any request failed.
    pub(crate) fn finish(self) -> Report {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("a request of the witness failed")
    }
}

impl Report {
    /// Returns whether any reply exceeded the time limit.
    pub(crate) fn is_disturbed(&self) -> bool {
        self.slowest > ANSWER_WITHIN
    }
}

/// A session that measures how long its requests take.
struct TimedSession {
    session: Session,
    server: u32,
    report: Report,
}

impl TimedSession {
    fn open(target: &Target) -> Self {
        Self {
            session: Session::open(target.address(), SESSION_TIMEOUT_MS).expect("a session"),
            server: target.pid(),
            report: Report {
                requests: 0,
                slowest: Duration::ZERO,
            },
        }
    }

    /// Sends one request, and checks that it succeeded.
    fn call(&mut self, op: &Op) -> Answer {
        let stopwatch = Stopwatch::start(self.server);
        let reply = self.session.ask(op);
        self.report.slowest = self.report.slowest.max(stopwatch.elapsed());
        self.report.requests += 1;
        assert_eq!(reply.err, 0);
        op.answer(&reply).expect("a valid reply")
    }

    fn read(&mut self, path: String) -> Vec<u8> {
        match self.call(&Op::Get(path)) {
            Answer::Data(Some(data), _) => data,
            other => panic!("no data: {other:?}"),
        }
    }

    /// Runs one round of requests: writes a value and reads it back. Some rounds also read a large value.
    fn round(&mut self, round: u64) {
        let text = round.to_string();
        self.call(&Op::set(hot(), text.as_bytes(), -1));
        assert_eq!(self.read(hot()), text.as_bytes());
        if round.is_multiple_of(32) {
            assert_eq!(self.read(LARGE.into()).len(), LARGE_BYTES);
        }
    }
}
