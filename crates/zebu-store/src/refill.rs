//! Tracks whether a server that lost its data is still waiting to receive all of it from a leader.
//!
//! An empty directory is enough to show that the server must not vote, but that evidence disappears once a leader's
//! tree is installed. The tree alone does not restore everything the server acknowledged before the loss: the
//! transactions after the tree and the leader's epoch are still missing. If the server crashed at this point and then
//! voted, it could help elect a leader with an outdated history.
//!
//! The marker file `zebu.refilling` covers this window. It holds the epoch of the leader that is sending the data. Java
//! ZooKeeper does not remove the marker, so it is ignored once `currentEpoch` is higher than that epoch.

use zebu_proto::Epoch;

use crate::layout::REFILLING_FILE;
use crate::{EpochFile, Store, StoreError};

impl Store {
    /// Durably records that this server has lost its data, and that the leader of `epoch` is now sending a full copy.
    /// Pass `None` once the copy is complete. Until then, [`Store::recover`] reports the data as untrustworthy, unless
    /// `db.autocreate` or the `initialize` file allows a new database.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn set_refilling(&self, epoch: Option<Epoch>) -> Result<(), StoreError> {
        let shared = self.shared();
        let dir = &shared.snapshot_dir;
        match epoch {
            Some(epoch) => shared.write_whole(dir, REFILLING_FILE, epoch.to_string().as_bytes()),
            None => shared.remove_in_order(dir, [dir.join(REFILLING_FILE)]),
        }
    }

    /// Returns whether this server lost its data, and then stopped before it had received a full copy from a leader.
    /// The marker file `zebu.refilling` records this state. The marker is deleted and the result is `false` if the
    /// server has since joined a later epoch, or if `is_vouched_for` is set. The caller sets that flag if
    /// `db.autocreate` or the `initialize` file allows a new database.
    pub(crate) fn review_refill(&self, is_vouched_for: bool) -> Result<bool, StoreError> {
        let Some(epoch) = self.shared().read_epoch_in(REFILLING_FILE)? else {
            return Ok(false);
        };
        if is_vouched_for || self.read_epoch(EpochFile::Current)? > Some(epoch) {
            self.set_refilling(None)?;
            return Ok(false);
        }
        Ok(true)
    }
}
