//! Checks that a server executes a session's requests in order even when the connection breaks: it must not skip one
//! request and then execute a later one.
//!
//! A skipped write shows up as a counter that is too low. Each `setData` increments the node's version, and each create
//! increments the parent's count of children ever created. Deleting a node would reset both counters, so only nodes
//! that are never deleted are checked.

use std::collections::{BTreeMap, BTreeSet};

use super::folders::parent;
use super::{History, Property};
use crate::client::{Mode, Stat};
use crate::history::{Answer, Outcome, Record, Request};

/// Tracks the writes that increment one of a node's two counters: its data version, or the total number of children
/// ever created under it.
#[derive(Default)]
struct Count {
    /// Zxids of the writes that were executed.
    done: Vec<i64>,
    /// Writes that got no reply but must have been executed, because a later write on the same connection was executed.
    /// Their own zxids are unknown, so each entry holds the zxid of that later write.
    due: Vec<i64>,
}

impl Count {
    /// Returns the lowest value that the node's counter can have at `zxid`: the number of writes known to have been
    /// executed by then.
    fn until(&self, zxid: i64) -> i64 {
        let is_past = |other: &&i64| **other <= zxid;
        let count = self.done.iter().filter(is_past).count() + self.due.iter().filter(is_past).count();
        i64::try_from(count).unwrap_or(i64::MAX)
    }
}

/// Checks that the servers did not skip any write, by comparing each node's counters with the number of executed
/// writes.
///
/// Every `setData` must have incremented the node's version, and every create must have incremented the parent's count
/// of created children. This includes a write that got no reply, if a later write on the same connection was executed.
pub(super) fn check(history: &mut History<'_>) {
    let records = history.records;
    let lasting = Lasting::new(history);
    let mut sets: BTreeMap<&str, Count> = BTreeMap::new();
    let mut creates: BTreeMap<&str, Count> = BTreeMap::new();
    // Walk the history backwards. For each connection, `next` holds the zxid of the first executed write that was sent
    // after the current request.
    let mut next: BTreeMap<(u32, u32), i64> = BTreeMap::new();
    for (index, record) in records.iter().enumerate().rev() {
        let connection = (record.client, record.connection);
        let zxid = history.zxid_of(index).filter(|_| record.request.is_write());
        let next_zxid = next.get(&connection).copied();
        let is_due = record.outcome == Outcome::Unknown && zxid.is_none();
        for part in record.request.parts() {
            let (node, counts) = match part {
                Request::Set { path, .. } => (path.as_str(), &mut sets),
                Request::Create { path, .. } => (parent(path), &mut creates),
                _ => continue,
            };
            let Some(created) = lasting.nodes.get(node) else {
                continue;
            };
            let count = counts.entry(node).or_default();
            match (zxid, next_zxid) {
                (Some(zxid), _) => count.done.push(zxid),
                (None, Some(next))
                    if is_due && lasting.accepts(&record.request) && created.is_before(index, records) =>
                {
                    count.due.push(next);
                }
                _ => {}
            }
        }
        if let Some(zxid) = zxid {
            next.insert(connection, zxid);
        }
    }
    let mut last: BTreeMap<&str, (i64, Stat)> = BTreeMap::new();
    for record in records {
        if let Outcome::Done {
            zxid,
            answer: Answer::Data { stat, .. } | Answer::Children { stat, .. },
        } = &record.outcome
            && let Some(path) = record.request.path().filter(|path| lasting.nodes.contains_key(path))
        {
            let last = last.entry(path).or_insert((*zxid, *stat));
            if *zxid >= last.0 {
                *last = (*zxid, *stat);
            }
        }
    }
    let mut found = Vec::new();
    for (path, (zxid, stat)) in last {
        let created = (i64::from(stat.cversion) + i64::from(stat.num_children)) / 2;
        for (what, counts, counted) in [("sets", &sets, i64::from(stat.version)), ("creates", &creates, created)] {
            let expected = counts.get(path).map_or(0, |count| count.until(zxid));
            if counted < expected {
                found.push(format!(
                    "{path} counts {counted} {what} at {zxid:#x}, and {expected} were due"
                ));
            }
        }
    }
    for text in found {
        history.violation(Property::Skipped, text);
    }
}

/// Index of the request that created a node.
struct Creation(usize);

impl Creation {
    /// Returns whether the node is known to have existed when the server received the request at `index`.
    fn is_before(&self, index: usize, records: &[Record]) -> bool {
        let (creation, request) = (&records[self.0], &records[index]);
        let is_same_connection = (creation.client, creation.connection) == (request.client, request.connection);
        let is_answered = matches!(creation.outcome, Outcome::Done { .. }) && creation.returned_ns <= request.sent_ns;
        is_answered || is_same_connection && self.0 < index
    }
}

/// Nodes that are never deleted.
struct Lasting<'a> {
    /// Maps each node's path to the request that created it. Includes a node only if it is persistent and the history
    /// contains no request to delete it.
    nodes: BTreeMap<&'a str, Creation>,
    /// Paths that more than one request tries to create.
    contested: BTreeSet<&'a str>,
}

impl<'a> Lasting<'a> {
    fn new(history: &History<'a>) -> Self {
        let mut nodes = BTreeMap::new();
        let mut deleted = BTreeSet::new();
        let (mut asked, mut contested) = (BTreeSet::new(), BTreeSet::new());
        for (index, record) in history.records.iter().enumerate() {
            for part in record.request.parts() {
                match part {
                    Request::Create { path, mode, .. } => {
                        if !asked.insert(path.as_str()) {
                            contested.insert(path.as_str());
                        }
                        if *mode == Mode::Persistent && history.zxid_of(index).is_some() {
                            nodes.entry(path.as_str()).or_insert(Creation(index));
                        }
                    }
                    Request::Delete { path, .. } => {
                        deleted.insert(path.as_str());
                    }
                    _ => {}
                }
            }
        }
        nodes.retain(|path, _| !deleted.contains(path));
        Self { nodes, contested }
    }

    /// Returns whether this write is certain to succeed, assuming that the node to update, or the parent of the node to
    /// create, exists.
    fn accepts(&self, request: &Request) -> bool {
        match request {
            Request::Set { version, .. } => *version == -1,
            Request::Create { path, .. } => !self.contested.contains(path.as_str()),
            _ => false,
        }
    }
}
