//! Remembers that a server has lost its data and has not yet received all of it again.
//!
//! An empty directory shows by itself that the server must not vote. Once a leader's tree is installed, it no longer
//! does. But the tree alone does not replace what the server acknowledged before the loss: the transactions after the
//! tree, and the epoch of the leader, are still missing. If the server crashed now and then voted, it could help to
//! elect a leader with an outdated history.
//!
//! The file `zebu.refilling` covers this time. It contains the epoch of the leader that sends the data. Java ZooKeeper
//! does not remove the file, so it is void once `currentEpoch` is higher.

use zebu_proto::Epoch;

use crate::layout::REFILLING_FILE;
use crate::{EpochFile, Store, StoreError};

impl Store {
    /// Durably records that this server is receiving its lost data from the leader of `epoch`, or with `None` that the
    /// data is complete. In between, [`Store::recover`] reports the data as not trustworthy.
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

    /// Removes the record of an interrupted refill if it is void, or if the operator vouches for the data
    /// (`is_vouched_for`). Returns whether a record is left.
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
