//! Keeps a server that lost its data from voting until a leader has sent it a full copy.
//!
//! At first, the empty data directory shows that the server must not vote. Once the leader's snapshot is installed, the
//! directory looks normal. But the server still lacks the transactions after the snapshot, and the leader's epoch. If
//! it crashed at this point and then voted, it could help elect a leader with an outdated history.
//!
//! The marker file `zebu.refilling` exists until the copy is complete. It holds the epoch of the leader that is sending
//! the data. A Java server may finish the copy, but never removes the marker. Zebu therefore ignores a marker whose
//! epoch is lower than `currentEpoch`.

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
    /// Deletes the marker and returns `false` if the server has since joined a later epoch, or if `is_vouched_for` is
    /// set. That flag means that the operator allows a new database, through `db.autocreate` or the `initialize` file.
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
