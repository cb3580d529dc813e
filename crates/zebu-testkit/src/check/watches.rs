//! Checks watches: each change to a watched node is reported once, before any reply that reflects the change.

use std::collections::{BTreeMap, BTreeSet};

use super::folders::parent;
use super::keys::is_of_servers;
use super::{History, Property, describe};
use crate::client::Event;
use crate::history::{Answer, Outcome, Record, Request};

/// What a watch observes: a node's data or its child list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Data,
    Children,
}

/// For each path, the zxids at which the node changed. Changes to its data and to its child list are stored separately.
type Changes<'a> = BTreeMap<(Kind, &'a str), Vec<i64>>;

/// A session's watches, each with the zxid at which it was set.
type Watches<'a> = BTreeMap<(Kind, &'a str), i64>;

/// Checks that every session received exactly the expected watch events. Returns the number of events.
pub(super) fn check(history: &mut History<'_>) -> u64 {
    let changes = changes(history);
    let mut sessions: BTreeMap<i64, (Watches<'_>, Watches<'_>)> = BTreeMap::new();
    let mut count = 0;
    let mut found = Vec::new();
    for record in history.records {
        let (watches, reported) = sessions.entry(record.session).or_default();
        // If a node was deleted while a client was disconnected, the server reports the deletion separately for the
        // client's data watch and its child watch.
        let mut may_repeat = BTreeSet::new();
        for event in &record.events {
            count += 1;
            let mut removed = 0;
            for kind in kinds(event) {
                if let Some(((kind, path), since)) = watches.remove_entry(&(*kind, event.path.as_str())) {
                    reported.insert((kind, path), since);
                    removed += 1;
                }
            }
            if removed > 1 {
                may_repeat.insert(event.path.as_str());
            }
            if removed == 0 && !may_repeat.remove(event.path.as_str()) {
                found.push(format!("{event:?} was not asked for, before {}", describe(record)));
            }
        }
        let Some(zxid) = record.outcome.zxid() else { continue };
        watches.retain(|watch, since| {
            let next = changes.get(watch).and_then(|zxids| {
                let place = zxids.partition_point(|zxid| *zxid <= *since);
                zxids.get(place).copied()
            });
            let missed = next.filter(|next| *next <= zxid);
            if let Some(missed) = missed {
                let text = format!(
                    "{watch:?} changed at {missed:#x}, and no event came before {}",
                    describe(record)
                );
                found.push(text);
            }
            missed.is_none()
        });
        let Some((watch, changed)) = shown(record) else {
            continue;
        };
        // Skip this check for nodes that the servers create themselves. The zxids of such nodes can differ between
        // servers, because each server counts only the changes since it started.
        if let Some(since) = reported.remove(&watch)
            && changed <= since
            && !is_of_servers(watch.1)
        {
            found.push(format!(
                "an event reported a change after {since:#x}: {}",
                describe(record)
            ));
        }
        if record.watch {
            watches.insert(watch, zxid);
        }
    }
    for text in found {
        history.violation(Property::Watches, text);
    }
    count
}

/// Returns the kinds of watches that an event triggers and thereby clears.
fn kinds(event: &Event) -> &'static [Kind] {
    match event.kind {
        Event::DATA => &[Kind::Data],
        Event::CHILDREN => &[Kind::Children],
        Event::DELETED => &[Kind::Data, Kind::Children],
        _ => &[],
    }
}

/// For a successful read, returns the kind of read, the path, and the zxid of the last change: `mzxid` for a data read,
/// or `pzxid` for a child list.
fn shown(record: &Record) -> Option<((Kind, &str), i64)> {
    let Outcome::Done { answer, .. } = &record.outcome else {
        return None;
    };
    match (&record.request, answer) {
        (Request::Get(path), Answer::Data { stat, .. }) => Some(((Kind::Data, path), stat.mzxid)),
        (Request::Children(path), Answer::Children { stat, .. }) => Some(((Kind::Children, path), stat.pzxid)),
        _ => None,
    }
}

fn changes<'a>(history: &History<'a>) -> Changes<'a> {
    let mut changes = Changes::new();
    for (index, record) in history.records.iter().enumerate() {
        if let Some((watch, zxid)) = shown(record) {
            changes.entry(watch).or_default().push(zxid);
        }
        let Some(zxid) = history.zxid_of(index) else { continue };
        for part in record.request.parts() {
            match part {
                Request::Set { path, .. } => changes.entry((Kind::Data, path)).or_default().push(zxid),
                Request::Create { path, .. } => {
                    changes.entry((Kind::Children, parent(path))).or_default().push(zxid);
                }
                Request::Delete { path, .. } => {
                    for watch in [
                        (Kind::Data, path.as_str()),
                        (Kind::Children, path),
                        (Kind::Children, parent(path)),
                    ] {
                        changes.entry(watch).or_default().push(zxid);
                    }
                }
                _ => {}
            }
        }
    }
    for zxids in changes.values_mut() {
        zxids.sort_unstable();
        zxids.dedup();
    }
    changes
}
