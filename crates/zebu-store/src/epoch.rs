//! Files that contain a single number: the epoch files and `myid`.
//!
//! Source: `org.apache.zookeeper.server.quorum.QuorumPeer.loadDataBase`, `readEpochFromFile`.

use std::path::Path;

use zebu_proto::{Epoch, Sid, Zxid};

use crate::store::Shared;
use crate::{Disk, Store, StoreError};

/// One of the two files that contain an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochFile {
    /// The highest epoch that this server has accepted from a leader. The server never follows a leader with a lower
    /// epoch.
    Accepted,
    /// The epoch of the last leader whose history this server has adopted.
    Current,
}

impl EpochFile {
    /// Reads this file in `dir`, a `version-2` directory, without opening a store. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// If the file cannot be read or does not contain a number.
    pub fn read(self, disk: &dyn Disk, dir: &Path) -> Result<Option<Epoch>, StoreError> {
        read_epoch_at(disk, &dir.join(self.name()))
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Accepted => "acceptedEpoch",
            Self::Current => "currentEpoch",
        }
    }
}

/// A server's epochs. `current` is never higher than `accepted`, and never lower than the last transaction's epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epochs {
    /// [`EpochFile::Accepted`]
    pub accepted: Epoch,
    /// [`EpochFile::Current`]
    pub current: Epoch,
}

/// Temporary file that Java ZooKeeper writes and then renames to `currentEpoch`. At startup, a Java server falls back
/// on this file if its last transaction is from a later epoch than `currentEpoch`.
const ANNOUNCEMENT: &str = "currentEpoch.tmp";

impl Store {
    /// Reads the epoch in `file`. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// If the file cannot be read or does not contain a number.
    pub fn read_epoch(&self, file: EpochFile) -> Result<Option<Epoch>, StoreError> {
        self.shared().read_epoch(file)
    }

    /// Writes `epoch` to `file`. The file's contents and name are durable when this method returns.
    ///
    /// # Errors
    /// If the disk fails. The server must then neither act on the new epoch nor send it to another server.
    pub fn write_epoch(&self, file: EpochFile, epoch: Epoch) -> Result<(), StoreError> {
        self.shared().write_epoch(file, epoch)
    }

    /// Reads `acceptedEpoch` and `currentEpoch` at startup, and recreates either file if it is missing. `last` is the
    /// zxid of the last transaction on disk.
    ///
    /// If `last` is from a later epoch than `currentEpoch`, this method raises `currentEpoch` to match. A crash during
    /// synchronization can cause this, because Java ZooKeeper saves the leader's transactions or tree before it updates
    /// `currentEpoch`.
    ///
    /// Adopting the new leader's epoch instead would be unsafe. The server may have only part of that leader's history,
    /// yet it could then win an election against servers that have all of it (ZOOKEEPER-4643).
    ///
    /// # Errors
    /// If the files contradict the data or each other, cannot be read, or cannot be written.
    pub fn load_epochs(&self, last: Zxid) -> Result<Epochs, StoreError> {
        let found = self.read_epoch(EpochFile::Current)?;
        let current = found.unwrap_or_default().max(last.epoch());
        let accepted = match self.read_epoch(EpochFile::Accepted)? {
            Some(accepted) => accepted,
            // If `acceptedEpoch` is missing, set it to the current epoch, which the server must have accepted.
            None => {
                self.write_epoch(EpochFile::Accepted, current)?;
                current
            }
        };
        // A server accepts a leader's epoch before it receives any data from that leader, so the accepted epoch must
        // not be lower than the current epoch.
        if accepted < current {
            return Err(StoreError::EpochContradiction {
                path: self.shared().snapshot_dir.join(EpochFile::Accepted.name()),
                found: accepted,
                reason: if found == Some(current) {
                    "currentEpoch"
                } else {
                    "the log"
                },
                wanted: current,
            });
        }
        if found != Some(current) {
            self.write_epoch(EpochFile::Current, current)?;
        }
        // Remove any leftover `currentEpoch.tmp`. A Java server could otherwise adopt the epoch in that file later,
        // without having that epoch's history on disk.
        self.shared().remove_announcement()?;
        Ok(Epochs { accepted, current })
    }

    /// Reads the server id in `<dataDir>/myid`. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// If the file cannot be read or does not contain a number.
    pub fn read_myid(&self) -> Result<Option<Sid>, StoreError> {
        let path = self.shared().options.data_dir.join("myid");
        Ok(read_number(&*self.shared().disk, &path)?.map(Sid))
    }
}

impl Shared {
    pub(crate) fn read_epoch(&self, file: EpochFile) -> Result<Option<Epoch>, StoreError> {
        file.read(&*self.disk, &self.snapshot_dir)
    }

    pub(crate) fn write_epoch(&self, file: EpochFile, epoch: Epoch) -> Result<(), StoreError> {
        let dir = &self.snapshot_dir;
        if file == EpochFile::Accepted {
            return self.write_whole(dir, file.name(), epoch.to_string().as_bytes());
        }
        // Use one directory sync for both `currentEpoch` and `zebu.expected-log`, because clients are waiting for the
        // new leader.
        //
        // A power failure before the sync may lose either update. This is safe, because the leader's transactions are
        // already durable. Recovery ignores a stale `zebu.expected-log`, and raises a stale `currentEpoch` to the epoch
        // of the last transaction.
        self.replace_unsynced(dir, file.name(), self.current_epoch_text(epoch)?.as_bytes())?;
        self.renew_expected_log()?;
        self.sync_dir(dir)?;
        self.remove_announcement()
    }

    /// Durably writes `epoch` to `currentEpoch.tmp`. Call this before installing a snapshot whose epoch is later than
    /// `currentEpoch`. Without `currentEpoch.tmp`, a Java server would refuse to start from that snapshot.
    pub(crate) fn announce_epoch(&self, epoch: Epoch) -> Result<(), StoreError> {
        self.write_whole(&self.snapshot_dir, ANNOUNCEMENT, epoch.to_string().as_bytes())
    }

    fn remove_announcement(&self) -> Result<(), StoreError> {
        let path = self.snapshot_dir.join(ANNOUNCEMENT);
        let exists = self.disk.exists(&path);
        if exists.map_err(|error| StoreError::io("access", &path, error))? {
            self.remove_in_order(&self.snapshot_dir, [path])?;
        }
        Ok(())
    }
}

/// Reads the epoch in a file. Returns `None` if the file does not exist.
pub(crate) fn read_epoch_at(disk: &dyn Disk, path: &Path) -> Result<Option<Epoch>, StoreError> {
    let Some(number) = read_number(disk, path)? else {
        return Ok(None);
    };
    // With `db.autocreate=false`, a Java server with no data uses zxid -1, so it writes -1 to its epoch files.
    let number = if number == -1 { 0 } else { number };
    match u32::try_from(number) {
        Ok(epoch) => Ok(Some(Epoch(epoch))),
        Err(_) => Err(StoreError::NotANumber { path: path.into() }),
    }
}

/// Reads the decimal number on the first line of a file. Returns `None` if the file does not exist.
fn read_number(disk: &dyn Disk, path: &Path) -> Result<Option<i64>, StoreError> {
    let number = first_line(disk, path)?.map(|line| line.parse()).transpose();
    number.map_err(|_| StoreError::NotANumber { path: path.into() })
}

/// Reads the short first line of a file, without the spaces around it. Returns `None` if the file does not exist.
pub(crate) fn first_line(disk: &dyn Disk, path: &Path) -> Result<Option<String>, StoreError> {
    let read = |error| StoreError::io("read", path, error);
    if !disk.exists(path).map_err(read)? {
        return Ok(None);
    }
    // This buffer is large enough for any valid number, which has at most 20 characters.
    let mut bytes = [0; 64];
    let count = disk
        .open(path)
        .and_then(|file| file.read_at(&mut bytes, 0))
        .map_err(read)?;
    let line = bytes[..count].split(|byte| *byte == b'\n').next().unwrap_or_default();
    Ok(Some(String::from_utf8_lossy(line).trim().to_owned()))
}
