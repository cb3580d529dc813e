//! A client that writes at a given rate, and the comparison of a tree with what that client was told.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::tree::Tree;

pub(super) const BATCH: u32 = 250;
/// Number of nodes that exist at a time.
const WINDOW: u32 = 2000;

/// A request. Each node is created, later set, and later deleted.
pub(super) struct Write {
    path: String,
    /// `None` for a deletion.
    value: Option<Vec<u8>>,
    outcome: Outcome,
}

enum Outcome {
    Done(i64),
    Refused,
    /// No answer came. The write may have happened after this zxid.
    Unknown(i64),
}

impl Write {
    fn new(number: u32, seen: i64) -> (Self, Op) {
        let path = format!("/n{}", number / 3 + WINDOW - number % 3 * WINDOW / 2);
        let value = format!("{number:0100}").into_bytes();
        let (op, value) = match number % 3 {
            0 => (Op::create(&path, &*value), Some(value)),
            1 => (Op::set(&path, &*value, -1), Some(value)),
            _ => (Op::delete(&path, -1), None),
        };
        (
            Self {
                path,
                value,
                outcome: Outcome::Unknown(seen),
            },
            op,
        )
    }

    pub(super) fn zxid(&self) -> Option<i64> {
        match self.outcome {
            Outcome::Done(zxid) => Some(zxid),
            Outcome::Refused | Outcome::Unknown(_) => None,
        }
    }
}

#[derive(Default)]
pub(super) struct Writer {
    pub(super) stop: AtomicBool,
    /// The last acknowledged zxid.
    pub(super) seen: AtomicI64,
}

impl Writer {
    /// Writes until it is stopped, and makes up for the time without a leader.
    pub(super) fn run(&self, servers: &[SocketAddr], rate: u32) -> Vec<Write> {
        let (began, mut writes) = (Instant::now(), Vec::new());
        for server in servers.iter().cycle().take_while(|_| !self.stop.load(Relaxed)) {
            if self
                .write_to(
                    *server,
                    |number| began + Duration::from_secs(number.into()) / rate,
                    &mut writes,
                )
                .is_err()
            {
                std::thread::sleep(Duration::from_millis(50));
            }
        }
        writes
    }

    fn write_to(&self, server: SocketAddr, due: impl Fn(u32) -> Instant, writes: &mut Vec<Write>) -> io::Result<()> {
        let mut session = Session::open(server, 10_000)?;
        while !self.stop.load(Relaxed) {
            let first = u32::try_from(writes.len()).map_err(io::Error::other)?;
            std::thread::sleep(due(first).saturating_duration_since(Instant::now()));
            for (write, op) in (first..first + BATCH).map(|number| Write::new(number, self.seen.load(Relaxed))) {
                session.queue(&op);
                writes.push(write);
            }
            session.flush()?;
            for write in &mut writes[first as usize..] {
                let reply = session.receive()?;
                write.outcome = if reply.err == 0 {
                    Outcome::Done(reply.zxid)
                } else {
                    Outcome::Refused
                };
                self.seen.fetch_max(reply.zxid, Relaxed);
            }
        }
        session.close()
    }
}

/// Checks that each node has the value and the zxid of its last write up to `zxid`, and that there are no other nodes.
pub(super) fn compare(writes: &[Write], zxid: i64, tree: &Tree) -> Result<()> {
    let mut by_path: BTreeMap<&str, Vec<&Write>> = tree
        .keys()
        .filter(|path| path.starts_with("/n"))
        .map(|path| (path.as_str(), Vec::new()))
        .collect();
    for write in writes {
        by_path.entry(&write.path).or_default().push(write);
    }
    for (path, writes) in by_path {
        let found = tree
            .get(path)
            .map(|node| (node.data.as_deref().unwrap_or_default(), node.stat.mzxid));
        let done = writes
            .iter()
            .filter_map(|write| Some((write.zxid()?, write.value.as_deref())));
        let (at, value) = done.filter(|(at, _)| *at <= zxid).max().unwrap_or_default();
        let explains = |write: &&Write| {
            matches!(write.outcome, Outcome::Unknown(after) if after < zxid)
                && write.value.as_deref() == found.map(|(value, _)| value)
                && found.is_none_or(|(_, changed)| at < changed && changed <= zxid)
        };
        ensure!(
            found == value.map(|value| (value, at)) || writes.iter().any(explains),
            "restored to {zxid:#x}, {path} has the mzxid {:x?}, which does not fit its write at {at:#x}",
            found.map(|(_, changed)| changed)
        );
    }
    Ok(())
}
