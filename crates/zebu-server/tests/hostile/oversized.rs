//! An attack with clients that send requests above `jute.maxbuffer` without a break, under a memory limit.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use libtest_mimic::Failed;
use zebu_testkit::client::{Op, Session};

use crate::server::{MEMORY_VARIABLE, Target};
use crate::witness::Witness;

const CLIENTS: usize = 200;
/// The requests of all clients together are more than the limit.
const REQUEST_BYTES: usize = 2 << 20;
const LIMIT_BYTES: u64 = 256 << 20;
/// How much the server's memory may grow. Skipped requests take none.
const GROWTH_BYTES_MAX: u64 = 64 << 20;
/// Rounds of requests that the well-behaved client must complete after every client has had an error.
const ROUNDS: u64 = 20;
const BAD_ARGUMENTS: i32 = -8;

pub(crate) fn run() -> Result<(), Failed> {
    let target = Target::start_with(&[(MEMORY_VARIABLE, &LIMIT_BYTES.to_string())]);
    let witness = Witness::start(&target);
    let before = target.memory();
    let request = Op::set("/", vec![7; REQUEST_BYTES], -1).frame(1);
    let (is_over, refused_clients, refusals) = (AtomicBool::new(false), AtomicUsize::new(0), AtomicUsize::new(0));
    let flood = |mut client: Session| {
        for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            client.socket().write_all(&request).expect("an open connection");
            assert_eq!(client.reply().expect("a reply").err, BAD_ARGUMENTS);
            refused_clients.fetch_add(usize::from(number == 0), Ordering::Relaxed);
            refusals.fetch_add(1, Ordering::Relaxed);
        }
    };
    let clients = Vec::from_iter((0..CLIENTS).map(|_| Session::new(target.address(), 60_000)));
    thread::scope(|scope| {
        let threads = Vec::from_iter(clients.into_iter().map(|client| scope.spawn(|| flood(client))));
        let (mut rounds, mut counted) = (witness.rounds(), 0);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .expect("a runtime");
        // A client or the witness ends early only if it has failed, which the end of the test reports.
        while counted < ROUNDS
            && !threads.iter().any(thread::ScopedJoinHandle::is_finished)
            && runtime.block_on(rounds.changed()).is_ok()
        {
            counted += u64::from(refused_clients.load(Ordering::Relaxed) == CLIENTS);
        }
        is_over.store(true, Ordering::Relaxed);
    });
    let (memory, report) = (target.memory(), witness.finish());
    eprintln!(
        "    {refusals:?} refusals; witness: {} requests, slowest {:?}; server: {} MiB before, {} MiB at most",
        report.requests,
        report.slowest,
        before.resident_kib >> 10,
        memory.peak_kib >> 10
    );
    assert!(!report.is_disturbed(), "the witness waited {:?}", report.slowest);
    assert!(memory.peak_kib << 10 < LIMIT_BYTES.min((before.resident_kib << 10) + GROWTH_BYTES_MAX));
    target.stop();
    Ok(())
}
