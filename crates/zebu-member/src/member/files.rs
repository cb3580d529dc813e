//! Changes to a server's files other than appending to the log: truncating the log, saving a tree received from the
//! leader, and taking snapshots.
//!
//! Observers may keep new transactions only in memory, with no log or snapshots (`syncEnabled=false`).
//!
//! Their data on disk changes only when a leader sends a full tree. After a restart, the observer loads that data and
//! fetches the missing transactions from the leader.
//!
//! The `currentEpoch` file is not advanced past the data on disk. If it were, an observer that later became a voter
//! would appear more up to date in elections than it really is.
//!
//! Source: `ObserverZooKeeperServer.syncRequestProcessorEnabled`.

use zebu_node::{Host, Stopped};
use zebu_proto::Zxid;
use zebu_zab::RecentHistory;

use super::Member;
use crate::fault::Fault;
use crate::outside::Outside;

impl<O: Outside> Member<O> {
    /// Returns whether the files on disk, together with the pending log writes, are enough to rebuild the in-memory
    /// tree. If this returns `false`, the caller must abandon any snapshot that it is writing.
    pub const fn has_complete_log(&self) -> bool {
        self.node.is_from_disk() && !self.is_disk_behind
    }

    /// Returns whether this server may start a snapshot.
    ///
    /// Snapshots are forbidden while the server is recovering from possible data loss. After a restart, a snapshot
    /// would make the incomplete data look complete, and the server would wrongly be allowed to vote.
    pub const fn may_snapshot(&self) -> bool {
        self.has_complete_log() && self.peer.is_trusted()
    }

    /// Removes the transactions after `wanted` from the log and the tree. Returns the transaction with which both end then,
    /// which is another one if the files cannot be cut there.
    ///
    /// In two cases, the server must also reload its tree from disk. One is that the server has already applied one of
    /// the removed proposals. The other is that the truncated files would not hold a complete history that ends with
    /// the last remaining transaction, for example because a snapshot is newer than that transaction.
    pub(super) fn truncate(&mut self, out: &mut O, wanted: Zxid) -> Result<Zxid, Stopped> {
        self.apply_log(out, Some(wanted))?;
        self.moves.log_replaced();
        // Held clients continue only with the tree that they know.
        if self.node.applied() != wanted {
            self.end_hold_for_new_tree(out);
        }
        out.release_files();
        let is_tree_right = self.node.tree_ends_with(wanted) || self.has(Fault::KeepsAppliedTail);
        let may_keep_tree = is_tree_right && self.may_snapshot() && !self.has(Fault::ReloadsAfterEachCut);
        if may_keep_tree && (out.cut_tail(wanted)? || self.has(Fault::TrustsAnyCut)) {
            self.node.drop_unapplied();
            self.continue_log(out, wanted);
            return Ok(wanted);
        }
        out.truncate_log(wanted, self.old_files())?;
        Ok(self.read_files(out)?.last())
    }

    /// Replaces the tree with the one on disk. Returns the most recent transactions.
    pub(super) fn reload(&mut self, out: &mut O) -> Result<RecentHistory, Stopped> {
        self.holding.unapplied_until = None;
        self.moves.log_replaced();
        self.end_hold_for_new_tree(out);
        out.release_files();
        self.read_files(out)
    }

    /// Reads the released files, and resumes logging after their last transaction.
    fn read_files(&mut self, out: &mut O) -> Result<RecentHistory, Stopped> {
        let (recent, remains) = out.reload()?;
        if let Some(remains) = remains {
            self.follow_up(out, |peer, _, effects| peer.found_damage(remains, effects));
        }
        let last = recent.last();
        if last != self.node.applied() {
            self.end_hold_for_new_tree(out);
        }
        if self.is_disk_behind {
            // Reloading has discarded the transactions that were only in memory, so the data may now be from an older
            // epoch. Reload the current epoch to match.
            let epoch = out.load_current_epoch(last)?;
            self.peer.history_is_of(epoch);
        }
        let node = &mut self.node;
        out.host().read(|replica, _| node.replaced(replica, false));
        self.continue_log(out, last);
        Ok(recent)
    }

    /// Makes what can be read of a copy this server's data. The reload that follows resumes the log.
    pub(super) fn accept_loss(&mut self, out: &mut O) -> Result<(), Stopped> {
        self.end_search(out);
        out.release_files();
        let own = out.accept_loss(self.peer.inventory().last_zxid)?;
        self.follow_up(out, |peer, _, effects| peer.loss_accepted(own, effects));
        Ok(())
    }

    /// Replaces all data on disk with a tree that the leader has sent. `last` is the last transaction in the tree.
    pub(super) fn replace_files(&mut self, out: &mut O, received: O::ReceivedTree, last: Zxid) -> Result<(), Stopped> {
        if !self.peer.is_trusted() {
            // This server may have lost data, so it must not vote until it has caught up. Write a marker to disk before
            // installing the snapshot. Without the marker, a restart would make the server think its data is complete.
            out.save_refilling(Some(self.peer.own().accepted_epoch))?;
        }
        out.release_files();
        out.install_tree(received, self.old_files())?;
        if self.peer.wants_tree() {
            self.own_tree.repaired();
        }
        self.continue_log(out, last);
        Ok(())
    }

    /// Resumes logging after `last`, and clears the `is_disk_behind` flag. The in-memory tree and the files on disk
    /// must both end with transaction `last`.
    fn continue_log(&mut self, out: &mut O, last: Zxid) {
        out.resume_files(last);
        self.node.log_ends_with(last);
        self.is_disk_behind = false;
    }

    /// Returns whether this server is a voter, or will become one through a pending reconfiguration. If so, other
    /// servers may rely on it to have stored its transactions durably.
    fn is_to_vote(&self) -> bool {
        !self.peer.is_observer() || self.peer.members().is_voter(self.config.sid) || self.was_asked_to_vote
    }

    /// Returns whether to log transactions.
    pub(super) fn writes_log(&self) -> bool {
        // An observer that becomes a voter must start logging, but not while it has unlogged transactions, because that
        // would leave a gap in the log. It first discards them by reloading its data from disk.
        let begins_to_vote = self.is_to_vote() && (!self.is_disk_behind || self.has(Fault::LogsAfterGap));
        self.config.observer_writes_log || begins_to_vote
    }

    /// Returns whether this server has transactions only in memory even though it is, or is about to become, a voter.
    /// If so, it must not vote, because other servers assume that a voter's transactions are durable.
    pub(super) fn vouches_for_memory(&self) -> bool {
        self.is_disk_behind && self.is_to_vote() && !self.has(Fault::VouchesForMemory)
    }
}
