//! Finds the moments that undo the last deletion of a subtree.
//!
//! The log has only single deletes. Those of one session that follow each other form a *run*, and the last deletion
//! ends with the run that deleted the top node. An earlier run can be an *attempt* at the same deletion: one that was
//! interrupted, or after which an application created empty nodes again. The best moment is the beginning of the
//! attempt at which most of the deleted nodes had their last data.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use zebu_backup::past::{Change, ChangeKind};
use zebu_client::subtree::PROOF;
use zebu_proto::txn::TxnHeader;
use zebu_proto::{Owner, SessionId, WallMillis, Zxid};

/// A session's deletes form one run while they follow each other within this time.
const PAUSE_MS_MAX: u64 = 10_000;
/// A run that lasts longer than this may begin with the work of a consumer.
const QUICK_MS_MAX: u64 = 2_000;
/// How long before the last run an earlier one can have ended.
const ATTEMPT_MS_MAX: u64 = 3_600_000;
/// How many complete deletions before the last one can be attempts.
const REPEATS_MAX: usize = 10;
/// How many moments are advised besides the best one.
const FURTHER_MAX: usize = 3;

/// A moment to restore, and how many deleted nodes it adds to those of the moments before it in the advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Undo {
    pub(super) zxid: Zxid,
    pub(super) nodes: usize,
}

/// The first and the last moment at which a deleted node had its last data and ACL.
#[derive(Clone, Copy)]
struct Life {
    since: Zxid,
    until: Zxid,
    path_hash: u64,
    has_data: bool,
}

impl Life {
    fn includes(self, zxid: Zxid) -> bool {
        (self.since..=self.until).contains(&zxid)
    }
}

struct Run {
    session: SessionId,
    before: Zxid,
    /// The times of the first and the last delete.
    began: WallMillis,
    ended: WallMillis,
    /// The deleted nodes, without ephemeral ones.
    lives: Vec<Life>,
    has_top: bool,
    /// Whether the session did what a command does: it only deleted, or it stopped right after the run.
    is_of_command: bool,
}

impl Run {
    /// Returns whether most of the nodes are younger than the run, as when an application works off a queue.
    fn is_consuming(&self) -> bool {
        2 * self.lives.iter().filter(|life| life.since > self.before).count() > self.lives.len()
    }
}

/// The deletes in a subtree.
#[derive(Default)]
pub(super) struct Deletions {
    /// The last change of each node that exists, and whether the node has data. `None` for an ephemeral node.
    changed: HashMap<String, Option<(Zxid, bool)>>,
    /// The sessions that have created or changed nodes.
    writers: HashSet<SessionId>,
    open: HashMap<SessionId, Run>,
    closed: Vec<Run>,
    /// The length of `closed` at which old runs are dropped.
    closed_max: usize,
    /// The last run that deleted the top node.
    last: Option<Run>,
    /// Whether lasting nodes were deleted or have expired after that run.
    has_later_deletes: bool,
}

impl Deletions {
    /// Notes a change at or below `top`.
    pub(super) fn add(&mut self, change: &Change<'_>, top: &str) {
        // The temporary children of `mv` and `find -delete` are a part of their deletes.
        if change
            .path
            .rsplit_once('/')
            .is_some_and(|(_, name)| name.starts_with(PROOF))
        {
            return;
        }
        let TxnHeader { session, zxid, .. } = *change.header;
        match change.kind {
            ChangeKind::Deleted => return self.add_delete(change, top),
            ChangeKind::SessionEnded | ChangeKind::Expired => {
                self.has_later_deletes |= matches!(change.kind, ChangeKind::Expired);
                self.changed.remove(change.path);
                return;
            }
            ChangeKind::Created(data, _, owner) => {
                let state = (!matches!(owner, Owner::Session(_))).then_some((zxid, !data.is_empty()));
                self.changed.insert(change.path.to_owned(), state);
            }
            ChangeKind::Data(..) | ChangeKind::Acl(..) => {
                let state = self.changed.entry(change.path.to_owned()).or_insert(Some((zxid, true)));
                *state = state.and(Some((zxid, true)));
            }
        }
        self.writers.insert(session);
        self.close(session);
    }

    /// Notes that a session has ended, or has failed to delete a node with children.
    pub(super) fn add_stop(&mut self, header: &TxnHeader) {
        if let Some(run) = self.open.get_mut(&header.session) {
            run.is_of_command |= run.ended.0.abs_diff(header.time.0) <= PAUSE_MS_MAX;
        }
    }

    fn add_delete(&mut self, change: &Change<'_>, top: &str) {
        let TxnHeader { session, time, .. } = *change.header;
        let has_paused = |run: &Run| run.ended.0.abs_diff(time.0) > PAUSE_MS_MAX;
        if self.open.get(&session).is_some_and(has_paused) {
            self.close(session);
        }
        let until = change.before();
        let run = self.open.entry(session).or_insert_with(|| Run {
            session,
            before: until,
            began: time,
            ended: time,
            lives: Vec::new(),
            has_top: false,
            is_of_command: !self.writers.contains(&session),
        });
        run.ended = time;
        // A node that one multi creates and deletes exists at no moment.
        let state = self.changed.remove(change.path).unwrap_or(Some((Zxid::ZERO, true)));
        run.lives.extend(
            state
                .filter(|(since, _)| *since <= until)
                .map(|(since, has_data)| Life {
                    since,
                    until,
                    path_hash: BuildHasherDefault::<DefaultHasher>::new().hash_one(change.path),
                    has_data,
                }),
        );
        self.has_later_deletes |= state.is_some();
        if change.path == top {
            self.has_later_deletes = false;
            run.has_top = true;
            let earlier = std::mem::replace(&mut self.last, self.open.remove(&session));
            self.closed.extend(earlier);
        }
    }

    fn close(&mut self, session: SessionId) {
        let Some(run) = self.open.remove(&session).filter(|run| !run.lives.is_empty()) else {
            return;
        };
        if self.closed.len() >= self.closed_max {
            let times = [Some(run.ended), self.last.as_ref().map(|last| last.ended)];
            let is_near = |old: &Run| times.iter().flatten().any(|time| is_recent(old, *time));
            self.closed.retain(is_near);
            self.closed_max = 2 * self.closed.len() + 1024;
        }
        self.closed.push(run);
    }

    /// Returns when the top node was last deleted, if it was created again and has lost nodes since.
    pub(super) fn time_if_outdated(&self) -> Option<WallMillis> {
        self.has_later_deletes.then_some(self.last.as_ref()?.ended)
    }

    /// Returns the moment just before the run that deleted the top node.
    pub(super) fn before_last_run(&self) -> Option<Zxid> {
        self.last.as_ref().map(|last| last.before)
    }

    /// Returns the moment just before the transaction that deleted the top node, if the deletes of its run took long.
    pub(super) fn before_end_of_slow_run(&self) -> Option<Zxid> {
        let last = self
            .last
            .as_ref()
            .filter(|last| last.ended.0.abs_diff(last.began.0) > QUICK_MS_MAX)?;
        Some(last.lives.last()?.until).filter(|end| *end > last.before)
    }

    /// Returns the best moment, and then those with deleted nodes that it lacks. Empty unless the top node was deleted.
    pub(super) fn advice(&self) -> Vec<Undo> {
        let Some(last) = &self.last else { return Vec::new() };
        let end = last.lives.last().map_or(last.before, |life| life.until);
        let earlier = self.closed.iter().chain(self.open.values());
        let (mut attempts, mut others): (Vec<&Run>, Vec<&Run>) = earlier
            .filter(|run| run.before < end && is_recent(run, last.ended) && !run.is_consuming())
            .partition(|run| run.has_top || run.is_of_command || run.session == last.session);
        attempts.sort_unstable_by_key(|run| run.before);
        attempts.push(last);
        others.extend(attempts.drain(..first_attempt(&attempts)));
        let best = best_moment(&attempts, attempts.iter().map(|run| run.before)).unwrap_or(Undo {
            zxid: last.before,
            nodes: 0,
        });
        // Applications delete nodes for their own reasons, but more than the best moment has are worth a mention.
        attempts.extend(others.into_iter().filter(|run| run.lives.len() > best.nodes));
        let lives = attempts.iter().flat_map(|run| &run.lives);
        let restored = lives.clone().filter(|life| life.includes(best.zxid));
        let restored: HashSet<u64> = restored.map(|life| life.path_hash).collect();
        let lacking = lives
            .filter(|life| !restored.contains(&life.path_hash))
            .copied()
            .collect();
        std::iter::once(best).chain(further_moments(lacking)).collect()
    }
}

const fn is_recent(run: &Run, time: WallMillis) -> bool {
    run.ended.0.abs_diff(time.0) <= ATTEMPT_MS_MAX
}

/// Returns the position of the first run that belongs to the same deletion as the last one. After a complete deletion,
/// a new subtree begins, unless only empty nodes with old names were created, as applications do for their parents.
fn first_attempt(runs: &[&Run]) -> usize {
    let starts = (1..runs.len()).rev().filter(|start| runs[start - 1].has_top);
    let is_new = |(repeats, start): &(usize, usize)| {
        let (old, new) = runs.split_at(*start);
        let names: HashSet<u64> = old
            .iter()
            .flat_map(|run| &run.lives)
            .map(|life| life.path_hash)
            .collect();
        let mut lives = new.iter().flat_map(|run| &run.lives);
        *repeats == REPEATS_MAX || lives.any(|life| life.has_data || !names.contains(&life.path_hash))
    };
    starts.enumerate().find(is_new).map_or(0, |(_, start)| start)
}

/// Returns the candidate at which most nodes of the runs lived, and of several the latest.
fn best_moment(runs: &[&Run], candidates: impl Iterator<Item = Zxid>) -> Option<Undo> {
    let lives = runs.iter().flat_map(|run| &run.lives);
    let (mut since, mut until): (Vec<Zxid>, Vec<Zxid>) = lives.map(|life| (life.since, life.until)).unzip();
    since.sort_unstable();
    until.sort_unstable();
    let undo = |zxid| Undo {
        zxid,
        nodes: since.partition_point(|since| *since <= zxid) - until.partition_point(|until| *until < zxid),
    };
    candidates.map(undo).max_by_key(|undo| (undo.nodes, undo.zxid))
}

/// Returns few moments that together have most of these nodes, the latest first.
fn further_moments(mut lives: Vec<Life>) -> Vec<Undo> {
    lives.sort_unstable_by_key(|life| life.until);
    let mut moments: Vec<Undo> = Vec::new();
    for life in lives {
        match moments.last_mut().filter(|undo| life.includes(undo.zxid)) {
            Some(undo) => undo.nodes += 1,
            None => moments.push(Undo {
                zxid: life.until,
                nodes: 1,
            }),
        }
    }
    moments.sort_unstable_by_key(|undo| std::cmp::Reverse((undo.nodes, undo.zxid)));
    moments.truncate(FURTHER_MAX);
    moments.sort_unstable_by_key(|undo| std::cmp::Reverse(undo.zxid));
    moments
}

#[cfg(test)]
mod tests {
    use zebu_proto::{AclList, OpCode, Value, Xid};

    use super::*;

    /// Plays a script of `SESSION:WHAT`, whose n-th transaction has zxid n. `+x` creates `/app/x`, `*x` creates it as an
    /// ephemeral node, `=x` sets it, `-x` deletes it, and `!` is a stop; without a name, they mean `/app`. A bare number
    /// waits for that many seconds. Returns the advice as pairs of zxid and nodes.
    fn advice(script: &str) -> Vec<(i64, usize)> {
        let (mut deletions, mut zxid, mut time_ms) = (Deletions::default(), Zxid::ZERO, 0);
        for word in script.split_whitespace() {
            let Some((session, what)) = word.split_once(':') else {
                time_ms += word.parse::<i64>().unwrap() * 1000;
                continue;
            };
            zxid = zxid.next();
            let header = &TxnHeader {
                session: SessionId(session.parse().unwrap()),
                cxid: Xid(0),
                zxid,
                time: WallMillis(time_ms),
                op: OpCode::Multi,
            };
            let (value, acl) = (Value::NULL, AclList::OPEN);
            let kind = match &what[..1] {
                "+" => ChangeKind::Created(&value, &acl, Owner::None),
                "*" => ChangeKind::Created(&value, &acl, Owner::Session(header.session)),
                "=" => ChangeKind::Data(&value, 1),
                "-" => ChangeKind::Deleted,
                _ => {
                    deletions.add_stop(header);
                    continue;
                }
            };
            let path = format!("/app/{}", &what[1..]);
            let path = path.trim_end_matches('/');
            deletions.add(&Change { header, path, kind }, "/app");
        }
        deletions
            .advice()
            .iter()
            .map(|undo| (undo.zxid.0, undo.nodes))
            .collect()
    }

    #[track_caller]
    fn check(after_planting: &str, expected: &[(i64, usize)]) {
        assert_eq!(advice(&format!("1:+ 1:+a 1:+b 1:+c {after_planting}")), expected);
    }

    #[test]
    fn repeated_deletion_is_undone_from_its_first_attempt() {
        check("2:-a 2:-b 2:-c 2:-", &[(4, 4)]);
        check("2:-a 2:-b 2:-c 600 3:-", &[(4, 4)]);
        check("2:-a 3:-b 4:-c 5:-", &[(4, 4)]);
        check("2:-a 2:+.zebu-mv-3 2:-.zebu-mv-3 2:-b 2:! 3:-c 3:-", &[(4, 4)]);
        check("1:-a 1:-b 60 1:-c 1:-", &[(4, 4)]);
        check("1:-a 1:-b 1:! 2:-c 2:-", &[(4, 4)]);
        check("2:-a 3:-b 2:-c 3:-", &[(4, 4)]);
        // The application has created the top node again.
        check("2:-a 2:-b 2:-c 2:- 1:+ 300 3:-", &[(4, 4)]);
        check("2:-a 2:-b 2:-c 2:- 1:+ 1:+a 3:-a 3:- 1:+ 4:-", &[(4, 4)]);
    }

    #[test]
    fn nodes_that_no_single_moment_has_get_further_ones() {
        check("2:-a 2:-b 2:-c 1:+late 3:-late 3:-", &[(4, 4), (8, 1)]);
        check("2:-a 2:-b 2:-c 1:+late 2:-late 2:-", &[(4, 4), (8, 1)]);
        check("2:-a 1:=b 1:=c 3:-b 3:-c 3:-", &[(7, 3), (4, 1)]);
        check("2:-a 2:-b 2:-c 1:*lock 3:-lock 3:-", &[(4, 4)]);
    }

    #[test]
    fn other_deletes_do_not_move_the_moment() {
        check("2:-a 2:-b", &[]);
        check("1:-a 2:-b 2:-c 2:-", &[(5, 3)]);
        check("1:-a 1:-b 1:-c 2:-", &[(7, 1), (4, 3)]);
        check("2:-a 2:-b 7200 3:-c 3:-", &[(6, 2)]);
        check("2:-a 1:+d 2:-d 1:+e 2:-e 3:-b 3:-c 3:-", &[(9, 3)]);
        check("2:-a 2:-b 2:-c 2:- 1:+ 1:+d 3:-d 3:-", &[(10, 2), (4, 3)]);
        check("2:-a 2:-b 2:-c 2:- 1:+ 1:= 3:-", &[(10, 1), (4, 3)]);
        // Deleted, restored and deleted again; and then what comes later.
        check("2:-a 2:-b 2:-c 2:- 3:+ 3:+a 3:+b 3:+c 4:-a 4:-b 4:-c 4:-", &[(12, 4)]);
        check("2:-a 2:-b 2:-c 2:- 1:+ 1:+d 1:+e 3:-d 3:-e", &[(4, 4)]);
    }
}
