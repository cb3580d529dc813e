//! Writers that create a few nodes each second, and the check that no acknowledged one is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use zebu_testkit::client::{Op, code};

use super::servers::{Servers, session};

const PARENT: &str = "/ledger";
const PAUSE: Duration = Duration::from_millis(100);
/// The oldest nodes beyond this number are deleted after a check, so that a run of any length fits on the volumes.
const NODES_MAX: usize = 20_000;

/// One writer for each server. The writers stop when this value is dropped.
pub(super) struct Ledger(Arc<Mutex<Book>>);

#[derive(Default)]
struct Book {
    /// The names of the nodes that must exist, by the zxid of their creation.
    owed: BTreeMap<i64, String>,
    /// The transactions that restores have undone. A reply may be recorded after its restore.
    undone: Vec<RangeInclusive<i64>>,
    acknowledged: u64,
    refused: u64,
    excused: u64,
}

impl Book {
    fn record(&mut self, zxid: i64, name: String) {
        self.acknowledged += 1;
        if self.undone.iter().any(|undone| undone.contains(&zxid)) {
            self.excused += 1;
        } else {
            // If a zxid is given out twice, the earlier write is the one that was lost.
            self.owed.entry(zxid).or_insert(name);
        }
    }

    fn undo(&mut self, zxids: RangeInclusive<i64>) {
        let before = self.owed.len();
        self.owed.retain(|zxid, _| !zxids.contains(zxid));
        self.excused += (before - self.owed.len()) as u64;
        self.undone.push(zxids);
    }
}

impl Ledger {
    pub(super) fn start(servers: &mut Servers) -> Result<Self> {
        servers.create(&[PARENT.to_owned()])?;
        let book = Arc::default();
        for address in servers.ensemble.clients() {
            let book = Arc::downgrade(&book);
            thread::spawn(move || write(address, &book));
        }
        Ok(Self(book))
    }

    pub(super) fn acknowledged(&self) -> u64 {
        open(&self.0).acknowledged
    }

    /// Records that a restore may have undone these transactions.
    pub(super) fn undo(&self, zxids: RangeInclusive<i64>) {
        open(&self.0).undo(zxids);
    }

    /// Fails if a server lacks a node whose creation was acknowledged before this call.
    pub(super) fn check(&self, servers: &mut Servers) -> Result<()> {
        let owed = open(&self.0).owed.clone();
        for index in 0..servers.ensemble.members().len() {
            let lost = lost(&owed, &servers.children(index, PARENT)?);
            ensure!(
                lost.is_empty(),
                "server {} lacks {} acknowledged writes, from zxid {:#x} on",
                index + 1,
                lost.len(),
                lost[0]
            );
        }
        let mut old = Vec::new();
        for (zxid, name) in owed.iter().rev().skip(NODES_MAX) {
            open(&self.0).owed.remove(zxid);
            old.push(format!("{PARENT}/{name}"));
        }
        servers.delete(&old)
    }

    pub(super) fn figures(&self) -> [(&'static str, u64); 3] {
        let book = open(&self.0);
        [
            ("writes acknowledged", book.acknowledged),
            ("of them between a snapshot and its restore", book.excused),
            ("writes refused", book.refused),
        ]
    }
}

fn open(book: &Mutex<Book>) -> MutexGuard<'_, Book> {
    book.lock().unwrap_or_else(PoisonError::into_inner)
}

fn lost(owed: &BTreeMap<i64, String>, found: &BTreeSet<String>) -> Vec<i64> {
    let lost = owed.iter().filter(|(_, name)| !found.contains(*name));
    lost.map(|(zxid, _)| *zxid).collect()
}

fn write(address: SocketAddr, book: &Weak<Mutex<Book>>) {
    let mut connected = None;
    for number in 0..u64::MAX {
        thread::sleep(PAUSE);
        let Some(book) = book.upgrade() else { return };
        let Some(mut session) = connected.take().or_else(|| session(address).ok()) else {
            continue;
        };
        let name = format!("{}-{number}", address.port());
        // A write without a reply may or may not have taken effect.
        let Ok((reply, _)) = session.call(&Op::create(format!("{PARENT}/{name}"), "")) else {
            continue;
        };
        match reply.err {
            code::OK => open(&book).record(reply.zxid, name),
            _ => open(&book).refused += 1,
        }
        connected = Some(session);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_excuses_only_the_writes_between_its_snapshot_and_its_end() {
        let mut book = Book::default();
        for zxid in [1, 2, 3] {
            book.record(zxid, zxid.to_string());
        }
        book.undo(3..=4);
        for zxid in [4, 5] {
            book.record(zxid, zxid.to_string());
        }
        assert_eq!(lost(&book.owed, &["1".to_owned()].into()), [2, 5]);
        assert_eq!((book.acknowledged, book.excused), (5, 2));
    }
}
