//! Two marker files that name the newest log file created by zebu.
//!
//! | file | directory | content |
//! |---|---|---|
//! | `zebu.newest-log` | `dataLogDir` | name of the log file |
//! | `zebu.expected-log` | `dataDir` | name of the log file; second line: `acceptedEpoch=` and the contents of the file `acceptedEpoch`, or nothing if that file did not exist |
//!
//! `zebu.newest-log` indicates that the log file has flush marks (`mark.rs`). It holds only the file name, because
//! early versions of zebu (format 1) also read it and accept nothing else.
//!
//! `zebu.expected-log` shows that the log file must exist, because it contained acknowledged transactions. If the log
//! file were deleted, nothing else on disk would show that these transactions are missing. `zebu.expected-log` is
//! stored with the snapshots, because the whole log directory may be missing, for example if its disk is not mounted.
//! It does not contain the path of the log directory, so `dataLogDir` can be moved together with the logs. Zebu removes
//! `zebu.expected-log` before it removes the log file itself.
//!
//! A Java server may remove the log file when its leader asks it to truncate, without updating `zebu.expected-log`.
//! However, it accepts the leader's epoch first, so `acceptedEpoch` no longer matches the marker's second line and
//! recovery ignores the marker. Early versions of zebu (format 1) remove log files that have no complete record, so
//! `zebu.expected-log` is not written until the log file has one.

use std::path::Path;

use zebu_proto::{Epoch, Zxid};

use crate::disk::is_out_of_space;
use crate::store::Shared;
use crate::{Disk, EpochFile, LogFile, StoreError, layout};

/// Maximum number of bytes to read from either marker file. Valid contents are always shorter.
const NOTE_BYTES_MAX: usize = 128;
const ACCEPTED: &str = "acceptedEpoch=";

/// Reads `zebu.newest-log` in `dir`, and returns the first transaction of the log file named there. Returns `None` if
/// `zebu.newest-log` is missing or invalid.
///
/// # Errors
/// If the disk fails.
pub(super) fn newest_marked(disk: &dyn Disk, dir: &Path) -> Result<Option<Zxid>, StoreError> {
    let text = read(disk, &dir.join(layout::NEWEST_LOG_FILE))?;
    Ok(text.lines().next().and_then(layout::parse_log_name))
}

/// Reads a small text file. Returns an empty string if the file is missing or not UTF-8.
fn read(disk: &dyn Disk, path: &Path) -> Result<String, StoreError> {
    let read = |error| StoreError::io("read", path, error);
    if !disk.exists(path).map_err(read)? {
        return Ok(String::new());
    }
    let mut bytes = [0; NOTE_BYTES_MAX];
    let file = disk.open(path).map_err(read)?;
    let len = file.read_at(&mut bytes, 0).map_err(read)?;
    Ok(std::str::from_utf8(&bytes[..len]).unwrap_or_default().to_owned())
}

/// Contents of `zebu.expected-log`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ExpectedLog {
    /// First zxid in the required log file.
    first: Zxid,
    /// The epoch that the `acceptedEpoch` file held when `zebu.expected-log` was written. If `acceptedEpoch` changes,
    /// recovery no longer requires the log file to exist.
    accepted: Option<Epoch>,
}

impl ExpectedLog {
    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let first = layout::parse_log_name(lines.next()?)?;
        let accepted = match lines.next()?.strip_prefix(ACCEPTED)? {
            "" => None,
            epoch => Some(Epoch(epoch.parse().ok()?)),
        };
        Some(Self { first, accepted })
    }

    fn to_text(self) -> String {
        let epoch = self.accepted.map_or_else(String::new, |epoch| epoch.to_string());
        format!("{}\n{ACCEPTED}{epoch}\n", layout::log_name(self.first))
    }
}

impl Shared {
    /// Writes the name of the log file that starts at zxid `first` to `zebu.newest-log`. This tells recovery that the
    /// log file has flush marks, the batch trailers described in `mark.rs`. The log file must already be durable.
    pub(super) fn note_newest_log(&self, first: Zxid) -> Result<(), StoreError> {
        self.write_whole(
            &self.log_dir,
            layout::NEWEST_LOG_FILE,
            layout::log_name(first).as_bytes(),
        )
    }

    /// Records in `zebu.expected-log` that the log file starting at `first` must exist from now on. The log file's
    /// first transactions must already be durable.
    pub(super) fn expect_log(&self, first: Zxid) -> Result<(), StoreError> {
        self.write_expected(&mut self.expected_log(), first, Self::write_whole)
    }

    /// Removes `zebu.expected-log` if it names a log file whose first transaction is `first` or later. Call this before
    /// removing such log files.
    pub(crate) fn expect_no_log(&self, first: Zxid) -> Result<(), StoreError> {
        let mut expected = self.expected_log();
        if expected.take_if(|newest| *newest >= first).is_none() {
            return Ok(());
        }
        self.remove_in_order(&self.snapshot_dir, [self.snapshot_dir.join(layout::EXPECTED_LOG_FILE)])
    }

    /// Copies the epoch in `acceptedEpoch` to the second line of `zebu.expected-log`. Call this once the server has
    /// synchronized with that epoch's leader, because neither zebu nor a Java server will truncate the log for that
    /// leader afterwards. The caller must sync the directory.
    pub(crate) fn renew_expected_log(&self) -> Result<(), StoreError> {
        let mut expected = self.expected_log();
        match *expected {
            Some(newest) => self.write_expected(&mut expected, newest, Self::replace_unsynced),
            None => Ok(()),
        }
    }

    fn write_expected(
        &self,
        expected: &mut Option<Zxid>,
        first: Zxid,
        write: fn(&Self, &Path, &str, &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let Some(accepted) = self.accepted_epoch()? else {
            return Ok(());
        };
        let text = ExpectedLog { first, accepted }.to_text();
        match write(self, &self.snapshot_dir, layout::EXPECTED_LOG_FILE, text.as_bytes()) {
            Ok(()) => *expected = Some(first),
            // The disk that holds the snapshots is full, so `zebu.expected-log` cannot be updated. Its old contents
            // remain valid. Keep logging, because the log may be on a different disk.
            Err(StoreError::Io { source, .. }) if is_out_of_space(&source) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns the first zxid of the log file that must exist according to `zebu.expected-log`. Returns `None` if
    /// `zebu.expected-log` is missing or invalid, or if `acceptedEpoch` has changed since it was written.
    pub(crate) fn noted_log(&self) -> Result<Option<Zxid>, StoreError> {
        let text = read(&*self.disk, &self.snapshot_dir.join(layout::EXPECTED_LOG_FILE))?;
        let Some(note) = ExpectedLog::parse(&text) else {
            return Ok(None);
        };
        let is_true = self.accepted_epoch()? == Some(note.accepted);
        Ok(is_true.then_some(note.first))
    }

    /// Reads the epoch in `acceptedEpoch`. Returns `Some(None)` if the file does not exist, and `None` if it does not
    /// contain a number. The latter is not an error, because a standalone server tolerates an invalid file.
    fn accepted_epoch(&self) -> Result<Option<Option<Epoch>>, StoreError> {
        match self.read_epoch(EpochFile::Accepted) {
            Ok(accepted) => Ok(Some(accepted)),
            Err(StoreError::NotANumber { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns an error if the newest log file is missing and no snapshot contains its transactions, because
    /// acknowledged transactions are then lost. `base` is the zxid of the newest snapshot.
    pub(crate) fn check_newest_log(&self, base: Zxid, files: &[LogFile]) -> Result<(), StoreError> {
        // Once a snapshot has begun, the log switches to a new file at the first write whose transactions are all newer
        // than the snapshot. A snapshot therefore includes the transactions of every log file started before it. The
        // only possible exceptions are the last few, which were being written when the snapshot began.
        let is_replaced = |first: &Zxid| base >= *first || files.iter().any(|file| file.first >= *first);
        match self.noted_log()?.filter(|first| !is_replaced(first)) {
            None => Ok(()),
            Some(first) => Err(StoreError::MissingLog {
                path: self.log_dir.join(layout::log_name(first)),
                note: self.snapshot_dir.join(layout::EXPECTED_LOG_FILE),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_survive_a_round_trip() {
        for accepted in [None, Some(Epoch(7))] {
            let note = ExpectedLog {
                first: Zxid(0x1_0000_00a3),
                accepted,
            };
            assert_eq!(ExpectedLog::parse(&note.to_text()), Some(note));
        }
        for text in [
            "",
            "log.a3",
            "log.a3\nacceptedEpoch=x\n",
            "snapshot.a3\nacceptedEpoch=\n",
        ] {
            assert_eq!(ExpectedLog::parse(text), None, "{text:?}");
        }
    }
}
