//! Damaged files and wrong trees. A server whose disk nobody has damaged must never be repaired.
//!
//! Some losses leave no trace, such as the last records of the newest log. The simulator takes such damage back, and it
//! decides that from the files with rules of its own: a server that overlooks damage breaks an invariant.

use std::path::{Path, PathBuf};

use zebu_member::TreeFinding;
use zebu_recovery::TreeSink;
use zebu_store::{Disk as _, Store, StoreOptions};
use zebu_tree::Settings;

use super::*;
use crate::java;
use crate::server::{copy_of, dump, spoiled};

/// The length of a log's header.
const HEADER_BYTES: usize = 16;

/// The contents of the files in a data directory, by name.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// What happens to a file.
#[derive(Clone, Debug)]
pub enum Harm {
    /// It is deleted.
    Delete,
    /// It is cut to this many thousandths of its length.
    Cut(usize),
    /// From this many thousandths of its length on, this many bytes become zeros.
    Zero(usize, usize),
    /// At this many thousandths of its length, this bit is flipped.
    Flip(usize, u8),
    /// It gets these contents.
    Replace(Vec<u8>),
}

impl Harm {
    fn apply(self, disk: &SimDisk, name: &str) {
        if matches!(self, Self::Delete) {
            let removed = disk.remove(&path(name));
            return removed.and_then(|()| disk.sync_dir(Path::new(java::DIR))).unwrap_or(());
        }
        disk.damage(&path(name), |bytes| {
            let len = bytes.len();
            match self {
                Self::Cut(part) => bytes.truncate(len * part / 1000),
                Self::Zero(part, count) => bytes
                    .iter_mut()
                    .skip(len * part / 1000)
                    .take(count)
                    .for_each(|byte| *byte = 0),
                Self::Flip(part, bit) => bytes
                    .iter_mut()
                    .skip(len * part / 1000)
                    .take(1)
                    .for_each(|byte| *byte ^= 1 << bit),
                Self::Replace(contents) => *bytes = contents,
                Self::Delete => {}
            }
        });
    }
}

pub(super) fn path(name: &str) -> PathBuf {
    Path::new(java::DIR).join(name)
}

pub(super) fn files_of(disk: &SimDisk) -> Files {
    let entries = disk.entries(Path::new(java::DIR)).unwrap_or_default().into_iter();
    let files = entries.filter_map(|entry| Some((entry.name.clone(), disk.contents(&path(&entry.name))?)));
    files.collect()
}

/// Returns the end of the history that can be read.
pub(super) fn readable(disk: &SimDisk) -> Zxid {
    let mut sink = TreeSink::new(Settings::default(), 0);
    let store = Store::open(Arc::new(copy_of(disk, 0)), StoreOptions::new("/data"));
    store.and_then(|store| store.salvage(&mut sink)).unwrap_or(());
    sink.finish().0.last_zxid()
}

/// What a small file says.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Number {
    Missing,
    Garbage,
    Is(Epoch),
}

fn text<'f>(files: &'f Files, name: &str) -> Option<std::borrow::Cow<'f, str>> {
    files.get(name).map(|bytes| String::from_utf8_lossy(bytes))
}

fn number(files: &Files, name: &str) -> Number {
    let first_line = |text: &str| text.lines().next()?.trim().parse().ok().map(Epoch);
    text(files, name).map_or(Number::Missing, |text| {
        first_line(&text).map_or(Number::Garbage, Number::Is)
    })
}

/// Returns the highest zxid that the files prove to have been durable. `intact` has the files before the damage.
fn proven(files: &Files, intact: &Files) -> Zxid {
    let hex = |digits: &str| i64::from_str_radix(digits, 16).ok().map(Zxid);
    let marker = |name| text(files, name).filter(|_| files.get(name) == intact.get(name));
    let accepted = format!("\nacceptedEpoch={}\n", text(files, "acceptedEpoch").unwrap_or_default());
    let note = marker("zebu.expected").filter(|note| note.contains(&accepted));
    let identity =
        marker("zebu.ensemble").filter(|_| files.get("currentEpoch").is_some_and(|text| text.ends_with(b"\n")));
    let lines = note.iter().chain(&identity).flat_map(|text| text.lines());
    let noted = lines.filter_map(|line| {
        hex(["log.", "reaches=", "synced="]
            .iter()
            .find_map(|key| line.strip_prefix(key))?)
    });
    let has_record = |bytes: &[u8]| java::end_of_log(bytes) > HEADER_BYTES;
    let logs = files
        .iter()
        .filter(|(name, bytes)| intact.get(*name) == Some(bytes) && has_record(bytes));
    let named = logs.filter_map(|(name, _)| hex(name.strip_prefix("log.")?));
    noted.chain(named).max().unwrap_or_default()
}

/// Returns whether a server loses nothing on `damaged`, or can see that it does.
fn is_harmless_or_visible(intact: &SimDisk, damaged: &SimDisk) -> bool {
    let (before, files, last) = (files_of(intact), files_of(damaged), readable(damaged));
    let [accepted, current] = ["acceptedEpoch", "currentEpoch"].map(|name| number(&files, name));
    let current_epoch = match current {
        Number::Is(epoch) => epoch.max(last.epoch()),
        Number::Missing | Number::Garbage => last.epoch(),
    };
    let accepted_epoch = match accepted {
        Number::Is(epoch) => epoch,
        Number::Missing | Number::Garbage => current_epoch,
    };
    let is_contradiction = accepted_epoch < current_epoch;
    let is_visible =
        is_contradiction || [accepted, current].contains(&Number::Garbage) || last < proven(&files, &before);
    // A plausible number cannot show that it is wrong.
    let is_same = |name, epoch| number(&before, name) == Number::Is(epoch);
    let has_promise = matches!(number(&before, "acceptedEpoch"), Number::Is(was) if was <= accepted_epoch);
    // Nor can an older identity show that a Java leader has made it tentative since.
    let says = |files, words| text(files, "zebu.ensemble").is_some_and(|text| text.contains(words));
    let is_firm_again = says(&before, "=tentative") && (says(&files, "=founded") || says(&files, "=agreed"));
    match is_visible {
        _ if is_firm_again => false,
        true => has_promise || is_contradiction || !matches!(accepted, Number::Is(_)),
        // An older copy of a log can also bring back what was truncated.
        false => has_promise && is_same("currentEpoch", current_epoch) && last == readable(intact),
    }
}

impl World {
    /// Stops a server and damages some of its files, if the others remain a quorum without damage.
    pub(super) fn damage_files(&mut self, index: usize) {
        let config = self.newest_config();
        // With `db.autocreate=false`, a voter that was never filled helps no leader.
        let may_vote = |server: &Server| server.was_trusted && (server.has_served || self.plan.autocreates);
        let is_whole = |server: &Server| server.is_refilled && may_vote(server);
        let is_healthy = |sid| {
            let mut others = self.servers.iter().enumerate().filter(|(other, _)| *other != index);
            others.any(|(_, server)| server.sid == sid && is_whole(server) && !server.private.has_damage)
        };
        let server = &self.servers[index];
        if !is_whole(server) || server.private.is_java || !config.contains_quorum_where(is_healthy) {
            return;
        }
        self.down(index, true);
        let delay = self.random.between(10, 3000);
        self.at(delay, Event::Start(index));
        let intact = self.servers[index].disk.clone();
        let files = files_of(&intact);
        for _ in 0..4 {
            let damaged = copy_of(&intact, self.random.next());
            let count = if self.random.once_in(4) {
                self.random.between(2, 6)
            } else {
                1
            };
            let harms: Vec<_> = (0..count).filter_map(|_| self.choose_harm(index, &files)).collect();
            for (name, harm) in harms.iter().cloned() {
                harm.apply(&damaged, &name);
            }
            // As with Java, an observer with a raised `acceptedEpoch` stays out until the ensemble reaches that epoch.
            let epochs = [&files, &files_of(&damaged)].map(|files| number(files, "acceptedEpoch"));
            let is_kept_out =
                index >= self.plan.voters && matches!(epochs, [Number::Is(was), Number::Is(now)] if was < now);
            if is_harmless_or_visible(&intact, &damaged) && !is_kept_out {
                self.trace(index, || format!("is damaged: {:.300}", format!("{harms:?}")));
                self.servers[index].disk = damaged;
                return self.note_damage(index);
            }
        }
    }

    /// Follows `docs/damage.md` if the longest history is on a damaged voter, and the others need an empty one for a
    /// quorum. No server can tell a voter that was never filled from one that has lost its disk. The checker still
    /// demands every acknowledged write.
    pub(super) fn accept_loss_beside_empty_voter(&mut self) -> Outcome<()> {
        let ends = Vec::from_iter(
            self.servers[..self.plan.voters]
                .iter()
                .map(|server| readable(&server.disk)),
        );
        let is_intact = |index: usize| !self.servers[index].private.has_damage;
        let is_refilling = |index: usize| files_of(&self.servers[index].disk).contains_key("zebu.refilling");
        let has_data = |index: usize| ends[index] > Zxid::ZERO && !is_refilling(index);
        let has_intact_data =
            |sid| (0..ends.len()).any(|index| self.servers[index].sid == sid && is_intact(index) && has_data(index));
        let longest = (0..ends.len()).max_by_key(|index| (ends[*index], is_intact(*index)));
        match longest {
            Some(index) if !is_intact(index) && !self.newest_config().contains_quorum_where(has_intact_data) => {
                self.down(index, false);
                self.accept_loss(index);
                self.start(index)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn accept_loss(&mut self, index: usize) {
        let server = &mut self.servers[index];
        server.disk.damage(&path("zebu.accept-loss"), |_| {});
        server.durable = Durable::default();
    }

    pub(super) fn note_damage(&mut self, index: usize) {
        let server = &mut self.servers[index];
        (server.private.has_damage, server.private.is_half_repaired) = (true, false);
        server.is_refilled = false;
        self.report.damages += 1;
    }

    fn choose_harm(&mut self, index: usize, files: &Files) -> Option<(String, Harm)> {
        let mut below = |end: usize| usize::try_from(self.random.below(end as u64)).unwrap_or(0);
        let in_use = |name: &&String| !name.contains('-') || name.starts_with("zebu.");
        let names: Vec<&String> = files.keys().filter(in_use).collect();
        let name = (*names.get(below(names.len()))?).clone();
        let harm = match (below(6), self.servers[index].private.older.get(&name)) {
            (0, _) => Harm::Delete,
            (1, _) => Harm::Cut(below(1000) * below(2)),
            (2, _) => Harm::Zero(below(1000), 1 << below(16)),
            (3, Some(older)) => Harm::Replace(older.clone()),
            (3 | 4, _) => Harm::Flip(below(1000), u8::try_from(below(8)).unwrap_or(0)),
            _ => Harm::Cut(below(1000)),
        };
        Some((name, harm))
    }

    /// Prepares the files of a server that is about to start: keeps copies for later, and injects the faults of the plan.
    pub(super) fn review_files(&mut self, index: usize) {
        let keeps_copies = self.plan.has_damage && self.random.once_in(2);
        let server = &mut self.servers[index];
        if keeps_copies {
            server.private.older = files_of(&server.disk);
        }
        let forget = |name: &str| Harm::Delete.apply(&server.disk, name);
        match self.plan.bug.filter(|_| server.private.has_damage) {
            Some(Bug::LostLogUnnoticed) => ["zebu.expected", "zebu.ensemble"].into_iter().for_each(forget),
            Some(Bug::DamageForgotten) => ["zebu.damaged", "zebu.refilling"].into_iter().for_each(forget),
            Some(Bug::DamagedMemberVotes) => server.disk.damage(&path("zebu.accept-loss"), |_| {}),
            Some(Bug::LogHeadersIgnored) => {
                for (_, log) in java::files(&server.disk, "log") {
                    let without_zxid =
                        |bytes: &mut Vec<u8>| bytes.iter_mut().take(HEADER_BYTES).skip(8).for_each(|byte| *byte = 0);
                    server.disk.damage(&log, without_zxid);
                }
            }
            _ => {}
        }
    }

    /// Checks a server that has found its files damaged. It no longer answers for its history, but for a promise that it
    /// believes to know.
    pub(super) fn check_damage_found(&mut self, index: usize, has_lost_promise: bool) -> Outcome<()> {
        let server = &mut self.servers[index];
        server.durable.damaged(has_lost_promise);
        server.is_refilled = false;
        self.report.repairs += 1;
        let what = format!("server {} takes its healthy files for damaged (I18)", server.sid);
        server
            .private
            .has_damage
            .then_some(())
            .ok_or_else(|| self.violation(what))
    }

    pub(super) fn check_tree_finding(&self, index: usize, finding: TreeFinding) -> Outcome<()> {
        let what = || {
            format!(
                "server {} doubts a right tree: {finding:?} (I18)",
                self.servers[index].sid
            )
        };
        self.checker
            .allows_wrong_trees
            .then_some(())
            .ok_or_else(|| self.violation(what()))
    }
}

impl Ensemble {
    /// Returns the names of a server's files that begin with `prefix`.
    #[must_use]
    pub fn file_names(&self, index: usize, prefix: &str) -> Vec<String> {
        let names = files_of(&self.world.servers[index].disk).into_keys();
        names.filter(|name| name.starts_with(prefix)).collect()
    }

    /// Damages a file of a server, which may be running.
    pub fn damage(&mut self, index: usize, name: &str, harm: Harm) {
        harm.apply(&self.world.servers[index].disk, name);
        self.world.note_damage(index);
    }

    /// Empties a server's disk, and lets it vote like a new server.
    pub fn give_empty_disk(&mut self, index: usize) {
        self.world.wipe(index);
        self.world.servers[index].was_trusted = false;
    }

    /// Lets a quorum of empty voters found an ensemble, as long as that gets no transaction.
    pub const fn allow_empty_leaders(&mut self) {
        self.world.checker.allows_empty_leaders = true;
    }

    /// Accepts the loss of a stopped server's damaged data, as an operator would.
    pub fn accept_loss(&mut self, index: usize) {
        self.world.accept_loss(index);
    }

    /// Returns whether a running server waits for a repair.
    #[must_use]
    pub fn is_damaged(&self, index: usize) -> bool {
        let process = self.world.servers[index].process.as_ref();
        process.is_some_and(|process| process.driver.member().peer().is_damaged())
    }

    /// Returns whether a server has opened a connection to the leader that it has chosen.
    #[must_use]
    pub fn has_reached_leader(&self, index: usize) -> bool {
        let server = &self.world.servers[index];
        let is_learner = |process: &Process| process.driver.member().peer().as_learner().is_some();
        server.process.as_ref().is_some_and(is_learner) && server.leader_link.is_some()
    }

    /// Adds a node to the tree of an idle server behind its back, as bad memory might. From now on, the scenario itself
    /// must check the trees, with [`Ensemble::has_right_tree`].
    pub fn spoil_tree(&mut self, index: usize) {
        self.world.checker.allows_wrong_trees = true;
        if let Some(process) = &mut self.world.servers[index].process {
            let tree = process.machine.replica.tree_mut();
            *tree = spoiled(&dump(tree));
        }
    }

    /// Returns whether a running server has the whole history, and the tree that it makes.
    #[must_use]
    pub fn has_right_tree(&self, index: usize) -> bool {
        let process = self.world.servers[index].process.as_ref();
        process.is_some_and(|process| {
            (process.tree().last_zxid(), fingerprint(process.tree())) == self.world.checker.state()
        })
    }
}
