//! Changes to the on-disk history other than log appends: truncation, installing a leader's tree, and snapshots.

use zebu_node::{Host, Stopped};
use zebu_proto::Zxid;
use zebu_zab::RecentHistory;

use crate::member::Member;
use crate::outside::Outside;

impl<O: Outside> Member<O> {
    /// Returns whether the disk will hold the tree's complete state once all logged transactions are durable. If not,
    /// unfinished snapshots must be abandoned.
    pub const fn has_complete_log(&self) -> bool {
        self.node.is_from_disk() && !self.is_disk_behind
    }

    /// Returns whether a snapshot may begin. A server that may have lost data must not take snapshots: after a restart,
    /// its data would look complete and it would vote.
    pub const fn may_snapshot(&self) -> bool {
        self.has_complete_log() && self.peer.is_trusted()
    }

    /// Reloads the history from disk and resumes logging where it ends. If `truncate_after` is given, first removes all
    /// later transactions from the log. Returns the most recent part of the history.
    pub(crate) fn reload(&mut self, out: &mut O, truncate_after: Option<Zxid>) -> Result<RecentHistory, Stopped> {
        out.release_files();
        if let Some(last) = truncate_after {
            out.truncate_log(last)?;
        }
        let recent = out.reload()?;
        let last = recent.last();
        if self.is_disk_behind {
            // Transactions that were only in memory are lost. Read the epoch of the remaining history from disk.
            let epoch = out.load_current_epoch(last)?;
            self.peer.history_is_of(epoch);
        }
        let node = &mut self.node;
        out.host().read(|replica, _| node.replaced(replica, false));
        self.continue_log(out, last);
        Ok(recent)
    }

    /// Replaces all data on disk with a tree that the leader has sent. `last` is the last transaction in the tree.
    pub(crate) fn replace_files(&mut self, out: &mut O, received: O::ReceivedTree, last: Zxid) -> Result<(), Stopped> {
        if !self.peer.is_trusted() {
            // This server may have lost data. Record that on disk first, because the data directory will look complete
            // once the tree is installed.
            out.save_refilling(Some(self.peer.own().accepted_epoch))?;
        }
        out.release_files();
        out.install_tree(received)?;
        self.continue_log(out, last);
        Ok(())
    }

    /// Records that the in-memory tree and the files on disk agree again, with `last` as the final transaction.
    fn continue_log(&mut self, out: &mut O, last: Zxid) {
        out.resume_files(last);
        self.node.log_ends_with(last);
        self.is_disk_behind = false;
    }
}
