//! Prevents a server that has lost its data from voting until a leader has sent it a full copy.
//!
//! While the data directory is empty, the server knows that it must not vote. Once the leader's snapshot is installed,
//! however, the directory looks normal, even though the later transactions and the leader's epoch are still missing. A
//! server that restarted at this point and voted could help elect a leader with an outdated history.
//!
//! To prevent this, the server keeps a marker file, `zebu.refilling`, until the copy is complete. The marker holds the
//! epoch of the leader that is sending the data, and is ignored once `currentEpoch` is higher. The marker needs to
//! expire in this way because a Java server that takes over the directory would finish the copy without removing it.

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

    /// Returns whether this server is still waiting for a leader to restore its lost data, according to the marker file
    /// `zebu.refilling`.
    ///
    /// Deletes the marker and returns `false` in two cases:
    /// - The server has joined a later epoch than the one in the marker.
    /// - The operator allows a new database, through `db.autocreate` or the `initialize` file. The caller indicates
    ///   this by setting `is_vouched_for`.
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
