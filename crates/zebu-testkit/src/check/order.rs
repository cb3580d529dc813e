//! Checks zxids: they are unique, consistent with real-time order, and never decrease within a session.

use std::collections::BTreeMap;

use super::{History, Property, describe};
use crate::history::{Answer, Outcome, Record, Request};

/// Runs the checks that need only zxids and timestamps.
pub(super) fn check(history: &mut History<'_>) {
    unique(history);
    stats_agree(history);
    real_time(history);
    sessions(history);
}

/// The highest zxid seen in any reply, as a function of time.
#[derive(Debug)]
pub(super) struct Answered {
    /// `(time, zxid)` pairs in ascending order, where `zxid` is the highest zxid in any reply received up to `time`.
    steps: Vec<(u64, i64)>,
}

impl Answered {
    /// Collects the zxid and arrival time of each reply, for the records that match the predicate `chosen`.
    pub(super) fn new(records: &[Record], chosen: impl Fn(&Record) -> bool) -> Self {
        let mut steps: Vec<(u64, i64)> = records
            .iter()
            .filter(|record| chosen(record))
            .filter_map(|record| Some((record.returned_ns, record.outcome.zxid()?)))
            .collect();
        steps.sort_unstable();
        let mut highest = 0;
        for (_, zxid) in &mut steps {
            highest = highest.max(*zxid);
            *zxid = highest;
        }
        Self { steps }
    }

    /// Returns the highest zxid in any reply that arrived before `time_ns`.
    pub(super) fn before(&self, time_ns: u64) -> i64 {
        let count = self.steps.partition_point(|(returned, _)| *returned < time_ns);
        count.checked_sub(1).map_or(0, |last| self.steps[last].1)
    }
}

fn unique(history: &mut History<'_>) {
    let records = history.records;
    let mut owners: BTreeMap<i64, usize> = BTreeMap::new();
    for (index, record) in records.iter().enumerate() {
        if !record.request.is_write() {
            continue;
        }
        let Some(zxid) = history.zxid_of(index) else { continue };
        if let Some(other) = owners.insert(zxid, index) {
            let text = format!("one zxid for {} and {}", describe(&records[other]), describe(record));
            history.violation(Property::Zxids, text);
        }
    }
}

/// Checks that the zxid in a write's reply header matches the one in its Stat.
fn stats_agree(history: &mut History<'_>) {
    for record in history.records {
        let Outcome::Done { zxid, answer } = &record.outcome else {
            continue;
        };
        for (request, answer) in record.request.parts().iter().zip(answer.parts()) {
            let (answered, owner) = match (request, answer) {
                (Request::Set { .. }, Answer::Stat(stat)) => (stat.mzxid, 0),
                (Request::Create { path, mode, .. }, Answer::Created { path: made, .. })
                    if !made.starts_with(path) || mode.is_sequential() == (made == path) =>
                {
                    history.violations.push(super::Violation {
                        property: Property::State,
                        text: format!("another node was made: {}", describe(record)),
                    });
                    continue;
                }
                (Request::Create { mode, .. }, Answer::Created { stat: Some(stat), .. }) => {
                    let owner = if mode.is_ephemeral() { record.session } else { 0 };
                    (stat.czxid, stat.ephemeral_owner - owner)
                }
                _ => continue,
            };
            if answered != *zxid {
                let text = format!("the Stat says {answered:#x}: {}", describe(record));
                history.violations.push(super::Violation {
                    property: Property::Zxids,
                    text,
                });
            }
            if owner != 0 {
                let text = format!("another owner: {}", describe(record));
                history.violations.push(super::Violation {
                    property: Property::Ephemerals,
                    text,
                });
            }
        }
    }
}

/// Checks that each write's zxid is higher than every zxid that clients had received before the write was sent. For a
/// failed write, an equal zxid is allowed too.
fn real_time(history: &mut History<'_>) {
    let records = history.records;
    let answered = Answered::new(records, |_| true);
    for (index, record) in records.iter().enumerate() {
        if !record.request.is_write() {
            continue;
        }
        let before = answered.before(record.sent_ns);
        let late = match &record.outcome {
            Outcome::Refused { zxid, .. } => *zxid < before,
            _ => history.zxid_of(index).is_some_and(|zxid| zxid <= before),
        };
        if late {
            let text = format!("{before:#x} was in an answer before {} was sent", describe(record));
            history.violation(Property::RealTime, text);
        }
    }
}

fn sessions(history: &mut History<'_>) {
    let records = history.records;
    let mut newest: BTreeMap<i64, (i64, usize)> = BTreeMap::new();
    let mut newest_write: BTreeMap<i64, (i64, usize)> = BTreeMap::new();
    let mut found = Vec::new();
    for (index, record) in records.iter().enumerate() {
        if let Some(zxid) = record.outcome.zxid() {
            let (before, other) = *newest.entry(record.session).or_insert((zxid, index));
            if zxid < before {
                found.push((other, index));
            }
            newest.insert(record.session, (zxid.max(before), index));
        }
        if !record.request.is_write() {
            continue;
        }
        let Some(zxid) = history.zxid_of(index) else { continue };
        if let Some((before, other)) = newest_write.insert(record.session, (zxid, index))
            && before >= zxid
        {
            found.push((other, index));
        }
    }
    for (first, second) in found {
        let text = format!(
            "the order of a session: {} (zxid {:?}) and then {} (zxid {:?})",
            describe(&records[first]),
            history.zxid_of(first),
            describe(&records[second]),
            history.zxid_of(second)
        );
        history.violation(Property::SessionOrder, text);
    }
}
