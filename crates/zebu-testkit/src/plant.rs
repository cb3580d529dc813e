//! Inserts violations into a correct history, to test that the checker finds them.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use clap::ValueEnum;

use crate::check::{Property, Report};
use crate::client::Stat;
use crate::history::{Answer, Outcome, Record, Request};
use crate::load::worker::{EPHEMERALS, LOCK, number};

/// A kind of violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Plant {
    /// A write is lost: no read returns the last acknowledged write to a node.
    LostWrite,
    /// A read after a `sync` returns an outdated state.
    StaleSync,
    /// The zxids of two writes are in the wrong order.
    Reorder,
    /// A read shows a write that was refused.
    DirtyRead,
    /// A read returns data that had already been overwritten at the read's zxid.
    StaleRead,
    /// A session reads an older state than it has seen before.
    SessionBack,
    /// Two writes have the same zxid.
    SameZxid,
    /// An ephemeral node is missing although its session is still alive.
    LostEphemeral,
    /// An ephemeral node outlives its session.
    LeftEphemeral,
    /// Two clients hold the lock at the same time.
    TwoHolders,
    /// A sequential node never appears in its parent's child list, although its creation was acknowledged.
    LostNode,
    /// An acknowledged ACL change is lost.
    LostAcl,
    /// No event reports a change to a watched node.
    LostEvent,
}

impl Plant {
    /// Returns all kinds of violations.
    pub fn all() -> Vec<Self> {
        Self::value_variants().to_vec()
    }

    /// Returns the name that selects this kind of violation on the command line.
    pub fn name(self) -> String {
        self.to_possible_value()
            .map(|value| value.get_name().to_owned())
            .unwrap_or_default()
    }

    /// Inserts the violation into a history, and returns a description of the change.
    ///
    /// # Errors
    /// If the history has no suitable records for this violation.
    pub fn put(self, records: &mut [Record]) -> Result<String> {
        let put = match self {
            Self::LostWrite => lost_write(records),
            Self::StaleSync => stale_sync(records),
            Self::Reorder => reorder(records),
            Self::DirtyRead => dirty_read(records),
            Self::StaleRead => stale_read(records),
            Self::SessionBack => session_back(records),
            Self::SameZxid => same_zxid(records),
            Self::LostEphemeral => lost_ephemeral(records),
            Self::LeftEphemeral => left_ephemeral(records),
            Self::TwoHolders => two_holders(records),
            Self::LostNode => lost_node(records),
            Self::LostAcl => lost_acl(records),
            Self::LostEvent => lost_event(records),
        };
        put.context("the history offers no place")
    }

    /// Returns whether the checker's report contains the inserted violation.
    pub fn is_found(self, report: &Report) -> bool {
        let property = match self {
            Self::StaleSync => return !report.stale.is_empty(),
            Self::LostWrite | Self::DirtyRead | Self::StaleRead | Self::LostNode => Property::State,
            Self::Reorder => Property::RealTime,
            Self::SessionBack => Property::SessionOrder,
            Self::SameZxid => Property::Zxids,
            Self::LostEphemeral | Self::LeftEphemeral => Property::Ephemerals,
            Self::TwoHolders => Property::Locks,
            Self::LostAcl => Property::Acls,
            Self::LostEvent => Property::Watches,
        };
        report.violations.iter().any(|found| found.property == property)
    }
}

/// Returns the zxid, record index and path of each successful `setData` outside a multi, sorted by zxid.
fn sets(records: &[Record]) -> Vec<(i64, usize, String)> {
    let mut sets = Vec::new();
    for (index, record) in records.iter().enumerate() {
        if let (Request::Set { path, .. }, Outcome::Done { zxid, .. }) = (&record.request, &record.outcome) {
            sets.push((*zxid, index, path.clone()));
        }
    }
    sets.sort_unstable();
    sets
}

/// Returns the reply's zxid, the node's `mzxid` and the record index for each successful read of the node at `path`.
fn reads(records: &[Record], path: &str) -> Vec<(i64, i64, usize)> {
    let mut reads = Vec::new();
    for (index, record) in records.iter().enumerate() {
        if let (
            Request::Get(read),
            Outcome::Done {
                zxid,
                answer: Answer::Data { stat, .. },
            },
        ) = (&record.request, &record.outcome)
            && read == path
        {
            reads.push((*zxid, stat.mzxid, index));
        }
    }
    reads.sort_unstable();
    reads
}

fn set_answer(record: &mut Record, other: Answer) {
    if let Outcome::Done { answer, .. } = &mut record.outcome {
        *answer = other;
    }
}

fn answer(record: &Record) -> Option<Answer> {
    match &record.outcome {
        Outcome::Done { answer, .. } => Some(answer.clone()),
        _ => None,
    }
}

fn set_zxid(record: &mut Record, new: i64) {
    if let Outcome::Done { zxid, .. } = &mut record.outcome {
        *zxid = new;
    }
}

fn lost_write(records: &mut [Record]) -> Option<String> {
    for (zxid, _, path) in sets(records).iter().rev() {
        let reads = reads(records, path);
        let of_it: Vec<usize> = reads
            .iter()
            .filter(|(_, mzxid, _)| mzxid == zxid)
            .map(|(_, _, index)| *index)
            .collect();
        let is_last = reads.iter().all(|(_, mzxid, _)| mzxid <= zxid);
        let before = reads
            .iter()
            .filter(|(_, mzxid, _)| mzxid < zxid)
            .max_by_key(|(_, mzxid, _)| *mzxid);
        let Some((_, _, before)) = before.filter(|_| is_last && !of_it.is_empty()) else {
            continue;
        };
        let old = answer(&records[*before])?;
        for index in of_it {
            set_answer(&mut records[index], old.clone());
        }
        return Some(format!("the write to {path} at {zxid:#x} is not in any read"));
    }
    None
}

fn stale_sync(records: &mut [Record]) -> Option<String> {
    let written: Vec<(u64, i64)> = sets(records)
        .iter()
        .map(|(zxid, index, _)| (records[*index].returned_ns, *zxid))
        .collect();
    for index in 1..records.len() {
        let (before, after) = (&records[index - 1], &records[index]);
        let is_read = matches!(after.request, Request::Get(_)) && after.outcome.is_done();
        let is_pair = before.connection == after.connection && before.client == after.client;
        if before.request != Request::Sync || !before.outcome.is_done() || !is_read || !is_pair {
            continue;
        }
        let bound = written
            .iter()
            .filter(|(returned, _)| *returned < before.sent_ns)
            .map(|(_, zxid)| *zxid)
            .max();
        if let Some(bound) = bound {
            set_zxid(&mut records[index], bound - 1);
            return Some(format!("a read after a sync at {:#x}", bound - 1));
        }
    }
    None
}

fn reorder(records: &mut [Record]) -> Option<String> {
    let sets = sets(records);
    for (place, (first, one, path)) in sets.iter().enumerate() {
        let later = sets[place + 1..].iter().find(|(_, two, other)| {
            other != path
                && records[*one].returned_ns < records[*two].sent_ns
                && records[*one].client != records[*two].client
        });
        let Some((second, two, _)) = later else { continue };
        for (index, new) in [(*one, *second), (*two, *first)] {
            set_zxid(&mut records[index], new);
            if let Outcome::Done {
                answer: Answer::Stat(stat),
                ..
            } = &mut records[index].outcome
            {
                stat.mzxid = new;
            }
        }
        return Some(format!("{first:#x} and {second:#x} are exchanged"));
    }
    None
}

fn dirty_read(records: &mut [Record]) -> Option<String> {
    let refused: Vec<(u64, String, String)> = records
        .iter()
        .filter_map(|record| match (&record.request, &record.outcome) {
            (Request::Set { path, value, .. }, Outcome::Refused { .. }) => {
                Some((record.sent_ns, path.clone(), value.clone()))
            }
            _ => None,
        })
        .collect();
    for (sent_ns, path, dirty) in refused {
        for (_, _, index) in reads(records, &path) {
            if records[index].returned_ns <= sent_ns {
                continue;
            }
            if let Outcome::Done {
                answer: Answer::Data { value, .. },
                ..
            } = &mut records[index].outcome
            {
                value.clone_from(&dirty);
                return Some(format!("{dirty:?} is read from {path}"));
            }
        }
    }
    None
}

fn stale_read(records: &mut [Record]) -> Option<String> {
    let sets = sets(records);
    // Use only acknowledged writes. An unanswered write may never have been executed, so a read that misses it is not
    // necessarily stale.
    let is_acknowledged = |mzxid: i64| sets.binary_search_by_key(&mzxid, |(zxid, _, _)| *zxid).is_ok();
    for (_, _, path) in &sets {
        let reads = reads(records, path);
        for pair in reads.windows(2) {
            if pair[0].1 < pair[1].1 && is_acknowledged(pair[1].1) {
                let old = answer(&records[pair[0].2])?;
                set_answer(&mut records[pair[1].2], old);
                return Some(format!(
                    "{path} is read at {:#x} as it was at {:#x}",
                    pair[1].0, pair[0].0
                ));
            }
        }
    }
    None
}

fn session_back(records: &mut [Record]) -> Option<String> {
    let mut newest: BTreeMap<i64, i64> = BTreeMap::new();
    for record in records {
        let Some(zxid) = record.outcome.zxid() else { continue };
        let before = newest.insert(record.session, zxid);
        if let (Some(before), Request::Get(path), true) = (before, &record.request, record.outcome.is_done()) {
            let text = format!("{path} is read at {:#x}", before - 1);
            set_zxid(record, before - 1);
            return Some(text);
        }
    }
    None
}

fn same_zxid(records: &mut [Record]) -> Option<String> {
    let sets = sets(records);
    let [.., (first, _, _), (_, two, _)] = sets.as_slice() else {
        return None;
    };
    set_zxid(&mut records[*two], *first);
    Some(format!("{first:#x} is given twice"))
}

/// Returns the zxid and the record index of each successful read of this node's child list.
fn lists(records: &[Record], folder: &str) -> Vec<(i64, usize)> {
    let mut lists = Vec::new();
    for (index, record) in records.iter().enumerate() {
        if let (Request::Children(listed), Outcome::Done { zxid, .. }) = (&record.request, &record.outcome)
            && listed == folder
        {
            lists.push((*zxid, index));
        }
    }
    lists.sort_unstable();
    lists
}

/// Returns the child names and Stat from a child list reply.
fn list(record: &mut Record) -> Option<(&mut Vec<String>, &mut Stat)> {
    match &mut record.outcome {
        Outcome::Done {
            answer: Answer::Children { names, stat },
            ..
        } => Some((names, stat)),
        _ => None,
    }
}

/// Removes a child from a child list, and changes the Stat as a deletion would. Returns `false` if the list does not
/// contain the child.
fn take_out(record: &mut Record, name: &str) -> bool {
    let Some((names, stat)) = list(record) else {
        return false;
    };
    let Some(place) = names.iter().position(|listed| listed == name) else {
        return false;
    };
    names.remove(place);
    stat.num_children -= 1;
    stat.cversion += 1;
    true
}

/// Edits a child list reply as if the child `name` had not been deleted: adds the name, and adjusts the Stat to match.
fn put_back(record: &mut Record, name: &str) -> Option<()> {
    let (names, stat) = list(record)?;
    names.push(name.to_owned());
    stat.num_children += 1;
    stat.cversion -= 1;
    Some(())
}

/// Returns the name, the session id and the creation zxid of each ephemeral node created below [`EPHEMERALS`].
fn mayflies(records: &[Record]) -> Vec<(String, i64, i64)> {
    let prefix = format!("{EPHEMERALS}/");
    let made = |record: &Record| match (&record.request, &record.outcome) {
        (Request::Create { path, .. }, Outcome::Done { zxid, .. }) => path
            .strip_prefix(&prefix)
            .map(|name| (name.to_owned(), record.session, *zxid)),
        _ => None,
    };
    records.iter().filter_map(made).collect()
}

fn lost_ephemeral(records: &mut [Record]) -> Option<String> {
    let mut alive: BTreeMap<i64, i64> = BTreeMap::new();
    for record in records.iter() {
        if let (Some(zxid), true) = (record.outcome.zxid(), record.request != Request::Close) {
            let until = alive.entry(record.session).or_insert(0);
            *until = zxid.max(*until);
        }
    }
    let lists = lists(records, EPHEMERALS);
    for (name, session, made) in mayflies(records) {
        for (zxid, index) in &lists {
            if *zxid <= made || *zxid > alive.get(&session).copied().unwrap_or(0) {
                continue;
            }
            if !take_out(&mut records[*index], &name) {
                continue;
            }
            // Skip nodes with an unanswered delete, because the delete may have been executed.
            let path = format!("{EPHEMERALS}/{name}");
            let doubtful = records.iter().any(|record| {
                matches!(&record.request, Request::Delete { path: deleted, .. } if *deleted == path)
                    && record.outcome == Outcome::Unknown
            });
            if doubtful {
                put_back(&mut records[*index], &name)?;
                break;
            }
            return Some(format!("{path} is missing at {zxid:#x}"));
        }
    }
    None
}

fn left_ephemeral(records: &mut [Record]) -> Option<String> {
    let closed: BTreeMap<i64, i64> = records
        .iter()
        .filter(|record| record.request == Request::Close)
        .filter_map(|record| Some((record.session, record.outcome.zxid()?)))
        .collect();
    let (_, last) = lists(records, EPHEMERALS).pop()?;
    let (name, session, _) = mayflies(records)
        .into_iter()
        .rfind(|(_, session, _)| closed.contains_key(session))?;
    put_back(&mut records[last], &name)?;
    Some(format!("{name} of session {session:#x} is there at the end"))
}

fn two_holders(records: &mut [Record]) -> Option<String> {
    let own: BTreeMap<String, i64> = records
        .iter()
        .filter_map(|record| match &record.outcome {
            Outcome::Done {
                answer: Answer::Created { path, .. },
                ..
            } => Some((path.strip_prefix(LOCK)?.strip_prefix('/')?.to_owned(), record.session)),
            _ => None,
        })
        .collect();
    let deleted: BTreeMap<String, i64> = records
        .iter()
        .filter_map(|record| match (&record.request, &record.outcome) {
            (Request::Delete { path, .. }, Outcome::Done { zxid, .. }) => {
                Some((path.strip_prefix(LOCK)?.strip_prefix('/')?.to_owned(), *zxid))
            }
            _ => None,
        })
        .collect();
    let lists = lists(records, LOCK);
    // For each node that has held the lock so far, the zxid at which its client first saw that it had the lock. Keyed
    // by node name.
    let mut holders: BTreeMap<String, i64> = BTreeMap::new();
    for (zxid, index) in lists {
        let session = records[index].session;
        let (names, _) = list(&mut records[index])?;
        let mut order = names.clone();
        order.sort_by_key(|name| number(name));
        let Some(first) = order.first() else { continue };
        if own.get(first) == Some(&session) {
            holders.entry(first.clone()).or_insert(zxid);
            continue;
        }
        let second_is_own = order.get(1).is_some_and(|second| own.get(second) == Some(&session));
        let is_held =
            holders.get(first).is_some_and(|from| *from < zxid) && deleted.get(first).is_some_and(|gone| *gone > zxid);
        if second_is_own && is_held {
            let text = format!("{first} is not in a list at {zxid:#x}");
            take_out(&mut records[index], first);
            return Some(text);
        }
    }
    None
}

fn lost_node(records: &mut [Record]) -> Option<String> {
    let lists = lists(records, "/q");
    let (last, _) = *lists.last()?;
    let made = |record: &Record| match &record.outcome {
        Outcome::Done {
            zxid,
            answer: Answer::Created { path, .. },
        } if *zxid <= last => path.strip_prefix("/q/").map(str::to_owned),
        _ => None,
    };
    let name = records.iter().find_map(made)?;
    for (_, index) in lists {
        take_out(&mut records[index], &name);
    }
    Some(format!("/q/{name} is in no list"))
}

fn lost_acl(records: &mut [Record]) -> Option<String> {
    let set: BTreeMap<String, i64> = records
        .iter()
        .filter_map(|record| match (&record.request, &record.outcome) {
            (Request::SetAcl { path, .. }, Outcome::Done { zxid, .. }) => Some((path.clone(), *zxid)),
            _ => None,
        })
        .collect();
    for record in records {
        let path = record.request.path().unwrap_or_default().to_owned();
        if let Outcome::Done {
            zxid,
            answer: Answer::Acl { user, stat },
        } = &mut record.outcome
            && set.get(&path).is_some_and(|set| *set > stat.czxid && set < zxid)
        {
            user.clear();
            stat.aversion = 0;
            return Some(format!("the ACL of {path} is open at {zxid:#x}"));
        }
    }
    None
}

fn lost_event(records: &mut [Record]) -> Option<String> {
    let is_followed = |record: &&mut Record| record.outcome.is_done();
    let event = records
        .iter_mut()
        .filter(is_followed)
        // The end of a session deletes nodes at a zxid that no client learns, so only other events must come.
        .find_map(|record| {
            record
                .events
                .pop_if(|event| event.kind != crate::client::Event::DELETED)
        })?;
    Some(format!("{event:?} does not come"))
}
