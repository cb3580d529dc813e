//! The identity of the ensemble. No member may refuse the others, unless a scenario has given it another history.

use std::path::Path;

use zebu_proto::quorum::{EnsembleId, EnsembleIdentity};
use zebu_store::Disk as _;
use zebu_zab::Mismatch;

use super::*;
use crate::java;
use crate::server::copy_of;

/// How long a write in the background waits, in virtual milliseconds. A crash in this time loses it.
const SAVE_DELAY_MS: u64 = 40;

impl World {
    /// Returns an id for a process that starts now, or `None` for Java, which has no identities.
    pub(super) fn fresh_id(&self, index: usize) -> Option<EnsembleId> {
        self.servers[index]
            .is_zebu()
            .then(|| EnsembleId(self.random.clone().next()))
    }

    pub(super) fn save_identity_later(&mut self, side: Side, ms: u64) {
        self.at(ms + SAVE_DELAY_MS, Event::SaveIdentity(side));
    }

    pub(super) fn save_identity(&mut self, side: Side) -> Outcome<()> {
        let saved = self
            .process_of(side)
            .map(|process| process.machine.store.save_identity());
        saved.unwrap_or(Ok(())).or_else(|error| self.died(side, &error))
    }

    pub(super) fn purge(&mut self, index: usize) -> Outcome<()> {
        let side = self.side(index);
        let purged = self.process_of(side).map(|process| process.machine.store.purge(1));
        purged.transpose().map(drop).or_else(|error| self.died(side, &error))
    }

    pub(super) fn check_refusal(&mut self, index: usize, mismatch: Mismatch) -> Outcome<()> {
        let Server { sid, private, .. } = &self.servers[index];
        let is_given_up = |zxid| private.has_damage && self.checker.may_insist_after.is_some_and(|end| zxid > end);
        let is_lacking =
            matches!(mismatch, Mismatch::Lacks(zxid) if self.checker.has_had_empty_leader || is_given_up(zxid));
        // A Java leader does not show its proposals. While it cannot commit them, a learner that has them can only wait.
        let is_waiting = matches!(mismatch, Mismatch::Ahead(zxid) if zxid > self.checker.state().0);
        let has_run_java = self.servers.iter().any(|server| server.private.has_run_java);
        // These are the two limits that `docs/identity.md` names for Java members.
        let is_due_to_java = has_run_java
            && match mismatch {
                // After that wait, nothing may be left that shows whose proposals the leader has committed.
                Mismatch::Unproven(zxid) => private.has_waited_for == Some(zxid),
                // Java passes no id on, so the voters can agree on another one than a server without a vote has.
                Mismatch::OtherEnsemble => !self.is_voter(index),
                _ => false,
            };
        if !(private.has_other_history || is_lacking || is_waiting || is_due_to_java) {
            return Err(self.violation(format!("server {sid} refuses its own ensemble: {mismatch:?}")));
        }
        let is_member = self.newest_config().members.contains_key(sid);
        let private = &mut self.servers[index].private;
        private.needs_operator = is_due_to_java && is_member && !private.has_other_history;
        if is_waiting {
            private.has_waited_for = mismatch.lacked();
        }
        Ok(())
    }

    /// Returns a member that stays out because of Java, until an operator sets its data aside.
    pub(super) fn member_that_needs_operator(&self) -> Option<usize> {
        self.servers.iter().position(|server| server.private.needs_operator)
    }
}

impl Ensemble {
    /// Stops a server, and gives it a copy of the files that its namesake has in another ensemble.
    pub fn give_files_from(&mut self, index: usize, other: &Self) {
        self.world.wipe(index);
        let server = &mut self.world.servers[index];
        server.disk = copy_of(&other.world.servers[index].disk, 0);
        server.private.has_other_history = true;
    }

    /// Deletes the identity of a stopped server, as if only Java had ever run there.
    pub fn delete_identity(&mut self, index: usize) {
        let file = Path::new(java::DIR).join("zebu.ensemble");
        self.world.servers[index].disk.damage(&file, Vec::clear);
    }

    /// Deletes the old logs and snapshots of a running server.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn purge(&mut self, index: usize) -> Result<(), Violation> {
        self.world.purge(index)
    }

    /// Returns the identity that a running server shows to the others.
    #[must_use]
    pub fn identity(&self, index: usize) -> Option<EnsembleIdentity> {
        let process = self.world.servers[index].process.as_ref()?;
        process.driver.member().peer().identity()
    }

    /// Returns why a running server does not join the others.
    #[must_use]
    pub fn refusal(&self, index: usize) -> Option<Mismatch> {
        let process = self.world.servers[index].process.as_ref()?;
        process.driver.member().peer().refusal()
    }

    /// Returns the contents of a server's logs and snapshots, including those that are out of use.
    #[must_use]
    pub fn data_files(&self, index: usize) -> BTreeSet<Vec<u8>> {
        let (disk, dir) = (&self.world.servers[index].disk, Path::new(java::DIR));
        let entries = disk.entries(dir).unwrap_or_default().into_iter();
        let data = entries.filter(|entry| {
            ["log.", "snapshot.", "txns.", "tree."]
                .iter()
                .any(|kind| entry.name.contains(kind))
        });
        data.filter_map(|entry| disk.contents(&dir.join(entry.name))).collect()
    }
}
