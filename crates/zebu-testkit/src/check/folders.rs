//! Checks child lists and sequential node names.

use std::collections::{BTreeMap, BTreeSet};

use super::keys::{Event, Lives};
use super::{History, Property, describe};
use crate::client::code;
use crate::history::{Answer, Outcome, Request};
use crate::load::worker::number;

/// Maps each write request to the path of the node that it affects. The server chooses the name of a sequential node,
/// so the checker takes that name from the server's reply. If the reply was lost, the checker takes the name from a
/// later child list.
#[derive(Debug, Default)]
pub(super) struct Paths {
    /// Maps each request that created a sequential node to the node's full path. A request is identified by its index
    /// in the history and its position within a multi.
    sequential: BTreeMap<(usize, usize), String>,
}

impl Paths {
    /// Returns the path that a request writes, if it is known. `part` is the index of the request in its multi.
    pub(super) fn of<'a>(&'a self, record: usize, part: usize, request: &'a Request) -> Option<&'a str> {
        match request {
            Request::Create { mode, .. } if mode.is_sequential() => {
                self.sequential.get(&(record, part)).map(String::as_str)
            }
            Request::Create { path, .. }
            | Request::Set { path, .. }
            | Request::Delete { path, .. }
            | Request::SetAcl { path, .. }
            | Request::Check { path, .. } => Some(path),
            Request::Multi(_)
            | Request::Get(_)
            | Request::Children(_)
            | Request::GetAcl(_)
            | Request::Sync
            | Request::Close => None,
        }
    }
}

/// Returns the path of a node's parent. Returns an empty string for nodes directly below the root.
pub(crate) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

/// Returns a sequential node's name without its sequence number.
fn stem(name: &str) -> &str {
    name.trim_end_matches(|digit: char| digit.is_ascii_digit())
}

/// Collects the names of all sequential nodes from create replies and child lists.
pub(super) fn paths(history: &mut History<'_>) -> Paths {
    let records = history.records;
    let mut paths = Paths::default();
    let mut asked: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (index, record) in records.iter().enumerate() {
        for (part, request) in record.request.parts().iter().enumerate() {
            let Request::Create { path, mode, .. } = request else {
                continue;
            };
            if !mode.is_sequential() {
                continue;
            }
            asked.insert(path, (index, part));
            if let Outcome::Done { answer, .. } = &record.outcome
                && let Some(Answer::Created { path, .. }) = answer.parts().get(part)
            {
                paths.sequential.insert((index, part), path.clone());
            }
        }
    }
    let mut found = Vec::new();
    for record in records {
        let (
            Request::Children(folder),
            Outcome::Done {
                answer: Answer::Children { names, .. },
                ..
            },
        ) = (&record.request, &record.outcome)
        else {
            continue;
        };
        for name in names.iter().filter(|name| number(name).is_some()) {
            let path = format!("{folder}/{name}");
            let Some(place) = asked.get(stem(&path)) else { continue };
            let known = paths.sequential.entry(*place).or_insert_with(|| path.clone());
            if *known != path {
                found.push(format!(
                    "{known} and {path} come from one request: {}",
                    describe(record)
                ));
            }
        }
    }
    for text in found {
        history.violation(Property::Lists, text);
    }
    paths
}

/// An event that concerns the children of one parent node, called a "folder" here. It is either a write, such as
/// creating a child, or an observation, such as listing the children.
enum Change<'a> {
    Made(&'a str),
    Gone(&'a str),
    /// A session ended, so all its ephemeral nodes were deleted.
    Ended(i64),
    /// The folder itself was deleted.
    Removed(usize),
    /// Deleting the parent node failed because it still had children.
    Kept(usize),
    Listed(usize),
}

impl Change<'_> {
    /// Returns a sort key for events that have the same zxid. The deletion of the parent node comes first, then changes
    /// to its children, and finally requests that change nothing (child listings and failed deletes).
    fn rank(&self) -> u8 {
        match self {
            Self::Removed(_) => 0,
            Self::Made(_) | Self::Gone(_) | Self::Ended(_) => 1,
            Self::Kept(_) | Self::Listed(_) => 2,
        }
    }
}

/// Everything that the history reveals about one parent node and its children.
#[derive(Default)]
struct Folder<'a> {
    changes: Vec<(i64, Change<'a>)>,
    /// Number of unanswered requests to create a child. Each may have been executed at any time, or not at all.
    open_creates: i64,
}

/// Compares each child list that a client read with the children known to exist at that time.
///
/// An extra or missing child is not reported here, because a request that got no reply may have created or deleted it.
/// Instead, the observation is added to `lives`, the per-node event lists, where a later check looks for such a
/// request.
pub(super) fn check(history: &mut History<'_>, paths: &Paths, lives: &mut Lives) {
    let records = history.records;
    let mut folders: BTreeMap<&str, Folder<'_>> = BTreeMap::new();
    let mut owners: BTreeMap<&str, i64> = BTreeMap::new();
    for (index, record) in records.iter().enumerate() {
        match (&record.request, &record.outcome) {
            (Request::Children(path), Outcome::Done { zxid, .. }) => {
                let changes = &mut folders.entry(path).or_default().changes;
                changes.push((*zxid, Change::Listed(index)));
            }
            (Request::Delete { path, .. }, Outcome::Refused { zxid, code, .. }) if *code == code::NOT_EMPTY => {
                let changes = &mut folders.entry(path).or_default().changes;
                changes.push((*zxid, Change::Kept(index)));
            }
            _ => {}
        }
        let Some(zxid) = history.zxid_of(index) else {
            if record.outcome == Outcome::Unknown {
                for part in record.request.parts() {
                    if let Request::Create { path, .. } = part {
                        folders.entry(parent(path)).or_default().open_creates += 1;
                    }
                }
            }
            continue;
        };
        for (part, request) in record.request.parts().iter().enumerate() {
            let Some(path) = paths.of(index, part, request) else {
                continue;
            };
            let change = match request {
                Request::Create { mode, .. } => {
                    if mode.is_ephemeral() {
                        owners.insert(path, record.session);
                    }
                    Change::Made(path)
                }
                Request::Delete { .. } => {
                    let changes = &mut folders.entry(path).or_default().changes;
                    changes.push((zxid, Change::Removed(index)));
                    Change::Gone(path)
                }
                _ => continue,
            };
            folders.entry(parent(path)).or_default().changes.push((zxid, change));
        }
    }
    let owning: BTreeSet<&str> = owners.keys().map(|path| parent(path)).collect();
    for folder in owning {
        let closed = history
            .closed
            .iter()
            .map(|(session, zxid)| (*zxid, Change::Ended(*session)));
        folders.entry(folder).or_default().changes.extend(closed);
    }
    let mut found = Vec::new();
    for (name, folder) in &mut folders {
        folder.changes.sort_by_key(|(zxid, change)| (*zxid, change.rank()));
        let mut walk = Walk {
            history,
            name,
            owners: &owners,
            there: BTreeSet::new(),
            changed: 0,
            created: 0,
            open_creates: folder.open_creates,
            found: &mut found,
        };
        for (zxid, change) in &folder.changes {
            walk.take(*zxid, change, lives);
        }
    }
    for text in found {
        history.violation(Property::Lists, text);
    }
}

/// The state of a parent node while the changes to its children are replayed in order.
struct Walk<'a, 'b> {
    history: &'a History<'b>,
    name: &'a str,
    owners: &'a BTreeMap<&'a str, i64>,
    there: BTreeSet<String>,
    /// Zxid of the last known change to the child list.
    changed: i64,
    /// Number of children known to have been created so far. This is also the sequence number of the next sequential
    /// child.
    created: i64,
    /// Number of create requests that got no reply, and so may or may not have added a child. Once such a child is
    /// known to have been created, it is counted in `created` instead.
    open_creates: i64,
    found: &'a mut Vec<String>,
}

impl Walk<'_, '_> {
    fn take(&mut self, zxid: i64, change: &Change<'_>, lives: &mut Lives) {
        match change {
            Change::Made(path) => {
                if let Some(number) = number(path).filter(|_| is_numbered(path)) {
                    self.count(number, path);
                }
                self.created += 1;
                self.there.insert((*path).to_owned());
                self.changed = zxid;
            }
            Change::Gone(path) => {
                self.there.remove(*path);
                self.changed = zxid;
            }
            Change::Ended(session) => self
                .there
                .retain(|path| self.owners.get(path.as_str()) != Some(session)),
            Change::Removed(index) => {
                for path in std::mem::take(&mut self.there) {
                    lives.add(&path, Event::absent(zxid, *index));
                }
                (self.created, self.changed) = (0, 0);
            }
            Change::Kept(index) => {
                if self.there.is_empty() && self.open_creates == 0 {
                    let text = describe(&self.history.records[*index]);
                    self.found.push(format!("{} has no children: {text}", self.name));
                }
            }
            Change::Listed(index) => self.list(zxid, *index, lives),
        }
    }

    fn list(&mut self, zxid: i64, index: usize, lives: &mut Lives) {
        let record = &self.history.records[index];
        let Outcome::Done {
            answer: Answer::Children { names, stat },
            ..
        } = &record.outcome
        else {
            return;
        };
        let listed: BTreeSet<String> = names.iter().map(|name| format!("{}/{name}", self.name)).collect();
        if usize::try_from(stat.num_children) != Ok(names.len()) {
            let text = format!("{} children in the Stat of {}", stat.num_children, describe(record));
            self.found.push(text);
        }
        if stat.pzxid > zxid || stat.pzxid < self.changed {
            self.found.push(format!(
                "changed at {:#x} or later, at {:#x} says the Stat of {}",
                self.changed,
                stat.pzxid,
                describe(record)
            ));
        }
        // Derive the number of children ever created. `cversion` is creations plus deletions, and `num_children` is
        // creations minus deletions, so their sum is twice the number of creations.
        let doubled = i64::from(stat.cversion) + i64::from(stat.num_children);
        if doubled % 2 != 0 {
            self.found
                .push(format!("an impossible cversion in {}", describe(record)));
        }
        self.count(doubled / 2, &describe(record));
        for path in listed.difference(&self.there) {
            lives.add(path, Event::present(zxid, index));
        }
        for path in self.there.difference(&listed) {
            lives.add(path, Event::absent(zxid, index));
        }
        self.there = listed;
    }

    /// Checks `created`, the total number of children ever created according to a reply. The total must include every
    /// known creation. It may be higher, but by at most one for each create request that got no reply.
    fn count(&mut self, created: i64, by: &str) {
        let more = created - self.created;
        if !(0..=self.open_creates).contains(&more) {
            self.found.push(format!(
                "{} children of {} were created, and {} or at most {} more are known: {by}",
                created, self.name, self.created, self.open_creates
            ));
        }
        self.created = created;
        self.open_creates = (self.open_creates - more).max(0);
    }
}

/// Returns whether a path ends with the kind of sequence number that the server appends to sequential nodes.
fn is_numbered(path: &str) -> bool {
    path.rsplit('-').next().is_some_and(|number| number.len() == 10)
}
