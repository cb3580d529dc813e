//! Writes as fast as the servers allow, and checks that the leader stays.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, anyhow, ensure};
use zebu_testkit::client::{Op, Session, code};
use zebu_testkit::workspace::Workspace;

use super::servers::{COUNT, SESSION_MS, Servers};

/// Each writer keeps up to 64 requests in flight.
const WRITERS: usize = 16;
/// With these, a snapshot has about 30 MB.
const NODES_PER_WRITER: usize = 10_000;
const DATA: [u8; 100] = [b'x'; 100];
/// Number of writes between two looks at the clock.
const BATCH: usize = 500;

pub(super) fn run(mut servers: Servers, workspace: &Workspace, seconds: u64) -> Result<String> {
    let leader = servers.settle()?;
    let (epoch, time) = (servers.epoch()?, Duration::from_secs(seconds));
    let start = |number| {
        let address = servers.clients[number % COUNT];
        thread::spawn(move || write(address, number, time).with_context(|| format!("a writer on {address}")))
    };
    let writers: Vec<_> = (0..WRITERS).map(start).collect();
    let mut snapshots = BTreeSet::new();
    while !writers.iter().all(thread::JoinHandle::is_finished) {
        thread::sleep(Duration::from_secs(2));
        for file in fs::read_dir(servers.ensemble.member(leader).data().join("version-2"))? {
            let name = file?.file_name().to_string_lossy().into_owned();
            let zxid = name
                .strip_prefix("snapshot.")
                .and_then(|zxid| i64::from_str_radix(zxid, 16).ok());
            snapshots.extend(zxid.filter(|zxid| *zxid > epoch << 32));
        }
        // The servers purge at most once an hour, and would fill the disk.
        for member in servers.ensemble.members() {
            let purge = Command::new(workspace.zebu_binary())
                .args(["purge", "-n", "3"])
                .arg(member.data())
                .output()?;
            ensure!(
                purge.status.success(),
                "zebu purge: {}",
                String::from_utf8_lossy(&purge.stderr)
            );
        }
    }
    let elections = servers.epoch()? - epoch;
    ensure!(elections == 0, "the load caused {elections} elections");
    let counts = writers
        .into_iter()
        .map(|writer| writer.join().map_err(|_| anyhow!("a writer panicked"))?);
    let writes = counts.sum::<Result<usize>>()?;
    ensure!(
        !snapshots.is_empty(),
        "{writes} writes caused no snapshot; raise --seconds"
    );
    Ok(format!(
        "no election in {seconds} s, with {writes} writes and at least {} snapshots of the leader",
        snapshots.len()
    ))
}

/// Creates the nodes of one writer, and changes them until the time is over. Returns the number of writes.
fn write(address: SocketAddr, writer: usize, time: Duration) -> Result<usize> {
    let mut session = Session::open(address, SESSION_MS)?;
    let (begun, mut writes) = (Instant::now(), 0);
    let op = |number| match format!("/{writer}-{}", number % NODES_PER_WRITER) {
        path if number < NODES_PER_WRITER => Op::create(path, DATA),
        path => Op::set(path, DATA, -1),
    };
    while begun.elapsed() < time {
        for (reply, _) in session.call_all(&(writes..writes + BATCH).map(op).collect::<Vec<_>>())? {
            ensure!(reply.err == code::OK, "a write failed with the code {}", reply.err);
        }
        writes += BATCH;
    }
    Ok(writes)
}
