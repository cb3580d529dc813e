//! Two marker files that name the newest log file created by zebu.
//!
//! | file | directory | content |
//! |---|---|---|
//! | `zebu.newest` | `dataLogDir` | name of the log file |
//! | `zebu.expected` | `dataDir` | name of the log file; second line: `acceptedEpoch=` and the contents of the file `acceptedEpoch`, or nothing if that file did not exist; optional third line: `reaches=` and a flushed zxid, in hexadecimal; with `forceSync=no`, a last line `unsynced` |
//!
//! `zebu.newest` tells recovery that zebu wrote the log file, and therefore ended each batch with a trailer (see
//! `mark.rs`).
//!
//! `zebu.expected` lets recovery notice that the log file is missing. Nothing else on disk would reveal the loss of
//! its acknowledged transactions. This marker is stored with the snapshots, so that it works even if the log disk is
//! not mounted. It omits the log directory's path, so that an operator can move `dataLogDir`.
//!
//! A missing file does no harm if the newest snapshot has all its transactions. The log rolls over after a snapshot, but
//! the batch that is being written at that moment can go beyond the snapshot. The third line then records this.
//!
//! A log that ends before the marker's zxid is damaged too, unless flushes did not sync it.
//!
//! Earlier releases have other names for both markers (see `layout.rs`), and so leave these alone, as Java does.
//!
//! A log file can also be deleted legitimately. Each such case avoids a false alarm in a different way:
//! - Zebu removes `zebu.expected` before it deletes the log file.
//! - A Java server may delete the file when a leader tells it to truncate. By then it has accepted that leader's epoch,
//!   and recovery ignores a marker whose second line does not match `acceptedEpoch`.
//! - Early versions of zebu delete log files that have no complete record, so the marker is not written until the file
//!   has one.

use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::atomic::Ordering;

use zebu_proto::{Epoch, Zxid};

use crate::disk::is_out_of_space;
use crate::store::{Shared, read_text};
use crate::{Disk, DiskFile, EpochFile, LogFile, StoreError, layout};

const ACCEPTED: &str = "acceptedEpoch=";
const REACHES: &str = "reaches=";
const UNSYNCED: &str = "unsynced";

/// Reads `zebu.newest` in `dir`, and returns the first transaction of the log file named there. Returns `None` if
/// `zebu.newest` is missing or invalid.
///
/// # Errors
/// If the disk fails.
pub(super) fn newest_marked(disk: &dyn Disk, dir: &Path) -> Result<Option<Zxid>, StoreError> {
    let text = read(disk, dir, layout::NEWEST_LOG_FILE)?;
    Ok(text.lines().next().and_then(layout::parse_log_name))
}

/// Reads a marker. A missing one counts as empty.
fn read(disk: &dyn Disk, dir: &Path, name: &str) -> Result<String, StoreError> {
    Ok(read_text(disk, &layout::marker_in_force(disk, dir, name)?)?.unwrap_or_default())
}

/// Contents of `zebu.expected`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ExpectedLog {
    /// First zxid in the required log file.
    first: Zxid,
    /// The log was flushed at least up to this zxid. Never less than `first`.
    reaches: Zxid,
    /// Value of `acceptedEpoch` when this marker was written. Recovery ignores the marker if the epoch has changed
    /// since, because a new leader may have told the server to truncate its log, which can delete the log file.
    accepted: Option<Epoch>,
    /// Whether the flushes have synced the log.
    is_synced: bool,
}

impl ExpectedLog {
    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let first = layout::parse_log_name(lines.next()?)?;
        let accepted = match lines.next()?.strip_prefix(ACCEPTED)? {
            "" => None,
            epoch => Some(Epoch(epoch.parse().ok()?)),
        };
        let reaches = lines
            .next()
            .and_then(|line| i64::from_str_radix(line.strip_prefix(REACHES)?, 16).ok());
        let reaches = reaches.map_or(first, |zxid| Zxid(zxid).max(first));
        Some(Self {
            first,
            reaches,
            accepted,
            is_synced: !text.contains(UNSYNCED),
        })
    }

    fn to_text(self) -> String {
        let epoch = self.accepted.map_or_else(String::new, |epoch| epoch.to_string());
        let mut lines = vec![layout::log_name(self.first), format!("{ACCEPTED}{epoch}")];
        lines.extend((self.reaches > self.first).then(|| format!("{REACHES}{:x}", self.reaches.0)));
        lines.extend((!self.is_synced).then(|| UNSYNCED.to_owned()));
        lines.join("\n") + "\n"
    }
}

/// Replaces a small file, with or without a sync of its directory.
type WriteFile = fn(&Shared, &Path, &str, &[u8]) -> Result<(), StoreError>;

impl Shared {
    /// Creates an empty file, in place of any file of that name.
    pub(crate) fn create_anew(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        if self.disk.exists(path)? {
            self.disk.remove(path)?;
        }
        self.disk.create(path)
    }

    /// Makes the name of a new log file durable, and writes the name to both markers. The transactions `first..=last`
    /// must be synced. Returns `zebu.newest`, for a call of [`Shared::sync_markers`] before the next batch.
    pub(super) fn note_new_log(&self, first: Zxid, last: Zxid) -> Result<Box<dyn DiskFile>, StoreError> {
        // No log file has a write in progress, so a crash may leave `zebu.newest` empty or missing.
        let path = self.log_dir.join(layout::NEWEST_LOG_FILE);
        let failed = |error| StoreError::io("write", &path, error);
        let newest = self.create_anew(&path).map_err(failed)?;
        self.sync_dir(&self.log_dir)?;
        newest.write_at(layout::log_name(first).as_bytes(), 0).map_err(failed)?;
        let mut expected = self.expected_log();
        self.log_ends_with(last);
        self.write_expected(&mut expected, first, Self::replace_unsynced)?;
        Ok(newest)
    }

    /// Makes both markers durable.
    pub(super) fn sync_markers(&self, newest: &dyn DiskFile) -> Result<(), StoreError> {
        let synced = newest.sync_all();
        synced.map_err(|error| StoreError::io("sync", &self.log_dir.join(layout::NEWEST_LOG_FILE), error))?;
        match self.sync_dir(&self.snapshot_dir) {
            // As in `write_expected`, a full snapshot disk does not stop the log.
            Err(StoreError::Io { source, .. }) if is_out_of_space(&source) && self.snapshot_dir != self.log_dir => {
                Ok(())
            }
            synced => synced,
        }
    }

    pub(super) fn log_ends_with(&self, last: Zxid) {
        self.last_flushed.store(last.0, Ordering::SeqCst);
    }

    /// Records that the newest log file was flushed up to `last`.
    pub(super) fn note_flush(&self, last: Zxid) -> Result<(), StoreError> {
        self.log_ends_with(last);
        self.note_passed_snapshot(Self::write_whole)
    }

    /// Records that a snapshot at `zxid` is about to get its name. The caller must sync the directory.
    pub(crate) fn note_snapshot(&self, zxid: Zxid) -> Result<(), StoreError> {
        self.unpassed_snapshot.store(zxid.0, Ordering::SeqCst);
        self.note_passed_snapshot(Self::replace_unsynced)
    }

    /// Updates `zebu.expected` once if its log file begins before the newest snapshot and continues after it. Log and
    /// snapshot are written by different threads, and either may finish first.
    fn note_passed_snapshot(&self, write: WriteFile) -> Result<(), StoreError> {
        let take_passed =
            |snapshot| (snapshot != 0 && snapshot < self.last_flushed.load(Ordering::SeqCst)).then_some(0);
        let Ok(snapshot) = self
            .unpassed_snapshot
            .try_update(Ordering::SeqCst, Ordering::SeqCst, take_passed)
        else {
            return Ok(());
        };
        let mut expected = self.expected_log();
        match *expected {
            Some(first) if first <= Zxid(snapshot) => self.write_expected(&mut expected, first, write),
            _ => Ok(()),
        }
    }

    /// Prepares for deleting the log files that start at or after zxid `first`. Removes `zebu.expected` if it names
    /// one of them.
    pub(crate) fn expect_no_log(&self, first: Zxid) -> Result<(), StoreError> {
        let mut expected = self.expected_log();
        let is_named = expected.take_if(|newest| *newest >= first).is_some();
        // Tools take even an outdated marker as a sign that there is a log. And if the epoch was set back, the marker would
        // hold again when that epoch returns.
        if is_named || first == Zxid::ZERO && self.is_note_outdated()? {
            self.remove_in_order(&self.snapshot_dir, [self.snapshot_dir.join(layout::EXPECTED_LOG_FILE)])?;
        }
        Ok(())
    }

    /// Returns whether the accepted epoch has changed since `zebu.expected` was written.
    fn is_note_outdated(&self) -> Result<bool, StoreError> {
        let text = read(&*self.disk, &self.snapshot_dir, layout::EXPECTED_LOG_FILE)?;
        match ExpectedLog::parse(&text) {
            Some(note) => Ok(self
                .accepted_epoch()?
                .flatten()
                .is_some_and(|epoch| note.accepted != Some(epoch))),
            None => Ok(false),
        }
    }

    /// Prepares for a history that ends with `last`: no marker may claim more afterwards.
    pub(crate) fn expect_no_more(&self, last: Zxid) -> Result<(), StoreError> {
        self.last_flushed.fetch_min(last.0, Ordering::SeqCst);
        self.shorten_identity(last)?;
        self.expect_no_log(Zxid(last.0.saturating_add(1)))?;
        let mut expected = self.expected_log();
        let Some(note) = self.valid_note()?.filter(|note| note.reaches > last) else {
            return Ok(());
        };
        // Unlike elsewhere, a full disk must not leave the old contents.
        *expected = None;
        self.remove_in_order(&self.snapshot_dir, [self.snapshot_dir.join(layout::EXPECTED_LOG_FILE)])?;
        match note.first <= last {
            true => self.write_expected(&mut expected, note.first, Self::write_whole),
            false => Ok(()),
        }
    }

    /// Returns the zxid that the history must reach according to `zebu.expected`. Earlier releases do not note
    /// whether they have synced, so the present setting counts too.
    pub(crate) fn synced_by_note(&self) -> Result<Option<Zxid>, StoreError> {
        let note = self
            .valid_note()?
            .filter(|note| note.is_synced && self.options.force_sync);
        Ok(note.map(|note| note.reaches))
    }

    /// Returns what `acceptedEpoch` said when `zebu.expected` was written.
    pub(crate) fn accepted_by_note(&self) -> Result<Option<Epoch>, StoreError> {
        let text = read(&*self.disk, &self.snapshot_dir, layout::EXPECTED_LOG_FILE)?;
        Ok(ExpectedLog::parse(&text).and_then(|note| note.accepted))
    }

    /// Updates the epoch in `zebu.expected`, so that recovery can again detect a missing log file.
    ///
    /// Accepting a new epoch invalidates this marker, because synchronizing with the new leader may truncate the log
    /// and legitimately delete the file. Call this method once synchronization is complete, since neither zebu nor a
    /// Java server truncates the log again in the same epoch. The caller must sync the directory.
    pub(crate) fn renew_expected_log(&self) -> Result<(), StoreError> {
        let mut expected = self.expected_log();
        match *expected {
            Some(newest) => self.write_expected(&mut expected, newest, Self::replace_unsynced),
            None => Ok(()),
        }
    }

    fn write_expected(&self, expected: &mut Option<Zxid>, first: Zxid, write: WriteFile) -> Result<(), StoreError> {
        let Some(accepted) = self.accepted_epoch()? else {
            return Ok(());
        };
        let reaches = Zxid(self.last_flushed.load(Ordering::SeqCst)).max(first);
        let text = ExpectedLog {
            first,
            reaches,
            accepted,
            is_synced: self.options.force_sync,
        }
        .to_text();
        match write(self, &self.snapshot_dir, layout::EXPECTED_LOG_FILE, text.as_bytes()) {
            Ok(()) => *expected = Some(first),
            // The snapshot disk is too full to update `zebu.expected`. Ignore the error: the file's old contents
            // remain valid, and the log may be on a different disk that still has space.
            Err(StoreError::Io { source, .. }) if is_out_of_space(&source) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns the first zxid of the log file named in `zebu.expected`, or `None` if that marker file is missing or
    /// invalid. Also returns `None` if `acceptedEpoch` has changed since the marker was written, because a new leader
    /// may have told this server to truncate its log, which can delete the log file.
    pub(crate) fn noted_log(&self) -> Result<Option<Zxid>, StoreError> {
        Ok(self.valid_note()?.map(|note| note.first))
    }

    /// Like [`Shared::noted_log`], with the zxid that the file has reached.
    pub(crate) fn noted_range(&self) -> Result<Option<RangeInclusive<Zxid>>, StoreError> {
        Ok(self.valid_note()?.map(|note| note.first..=note.reaches))
    }

    fn valid_note(&self) -> Result<Option<ExpectedLog>, StoreError> {
        let text = read(&*self.disk, &self.snapshot_dir, layout::EXPECTED_LOG_FILE)?;
        let Some(note) = ExpectedLog::parse(&text) else {
            return Ok(None);
        };
        // No server deletes the file, so its loss is no sign of another leader.
        let is_true = self
            .accepted_epoch()?
            .is_some_and(|accepted| accepted.is_none() || accepted == note.accepted);
        Ok(is_true.then_some(note))
    }

    /// Reads the `acceptedEpoch` file. Returns `Some(None)` if the file does not exist, and `None` if its contents are
    /// not a number. Invalid contents are not an error, because they must not prevent a standalone server from
    /// starting.
    fn accepted_epoch(&self) -> Result<Option<Option<Epoch>>, StoreError> {
        match self.read_epoch(EpochFile::Accepted) {
            Ok(accepted) => Ok(Some(accepted)),
            Err(StoreError::NotANumber { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Checks that the newest log file has not gone missing, since it may hold acknowledged transactions. A missing
    /// file is accepted if the newest snapshot, at zxid `base`, covers it.
    pub(crate) fn check_newest_log(&self, base: Zxid, files: &[LogFile]) -> Result<(), StoreError> {
        let is_replaced =
            |note: &ExpectedLog| base >= note.reaches || files.iter().any(|file| file.first >= note.first);
        match self.valid_note()?.filter(|note| !is_replaced(note)) {
            None => Ok(()),
            Some(ExpectedLog { first, .. }) => Err(StoreError::MissingLog {
                path: self.log_dir.join(layout::log_name(first)),
                note: layout::marker_in_force(&*self.disk, &self.snapshot_dir, layout::EXPECTED_LOG_FILE)?,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_survive_a_round_trip() {
        for (accepted, more) in [(None, 0), (Some(Epoch(7)), 20)] {
            let note = ExpectedLog {
                first: Zxid(0x1_0000_00a3),
                reaches: Zxid(0x1_0000_00a3 + more),
                accepted,
                is_synced: more == 0,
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
