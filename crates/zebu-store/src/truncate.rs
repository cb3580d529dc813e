//! Removes transactions that are not in the leader's history.
//!
//! This module avoids two bugs in Java ZooKeeper's truncation. First, if the target zxid is not in the log, Java
//! ZooKeeper keeps one transaction too many, whereas zebu removes everything after the target. Second, Java ZooKeeper
//! keeps snapshots that contain removed transactions (ZOOKEEPER-4837), whereas zebu deletes them before it truncates
//! the log.

use zebu_proto::Zxid;

use crate::log::{self, LogFileReader};
use crate::snapshot;
use crate::{LogFile, LogProblem, Replaced, SnapshotFile, Store, StoreError};

impl Store {
    /// Removes all transactions after `to` from the log. Also deletes every snapshot that contains such a transaction.
    /// Returns the last remaining transaction: `to`, or an earlier one if `to` is not in this history.
    ///
    /// Must not be called while a [`crate::LogWriter`] is in use. Invalidates any state loaded earlier by
    /// [`Store::recover`]. A crash during this call may leave some transactions after `to`, but never a gap.
    ///
    /// # Errors
    /// [`StoreError::TruncateImpossible`] if there is no intact snapshot at or before `to`, or if some transactions up
    /// to `to` exist only in a later snapshot and not in the log. Nothing is changed in either case. A damaged log or a
    /// disk failure causes the same errors as in [`Store::recover`].
    pub fn truncate_log(&self, to: Zxid) -> Result<Zxid, StoreError> {
        self.truncate_log_with(to, Replaced::Deleted)
    }

    /// Like [`Store::truncate_log`], but `replaced` says what becomes of the snapshots, which Java ZooKeeper keeps.
    ///
    /// # Errors
    /// Same as [`Store::truncate_log`].
    pub fn truncate_log_with(&self, to: Zxid, replaced: Replaced) -> Result<Zxid, StoreError> {
        let snapshots = self.snapshots()?;
        let (base, tainted) = self.base_for(to, &snapshots)?;
        let (last, next) = self.around(to, base)?;
        // Refuse to truncate if that would delete a snapshot holding the only copy of transactions at or before `to`.
        // The server may have acknowledged them, so it must keep its data until the leader sends a full snapshot. This
        // situation arises when a crash interrupts the installation of a leader's snapshot, and leaves that snapshot
        // next to a much older log.
        let is_only_source =
            |snapshot: &SnapshotFile| snapshot.zxid > to && next.is_none_or(|next| next > snapshot.zxid);
        if last < to && snapshots.iter().any(is_only_source) {
            return Err(StoreError::TruncateImpossible {
                to,
                reason: "the log lacks transactions that are in a later snapshot",
            });
        }
        let shared = self.shared();
        shared.expect_no_more(last)?;
        // Remove the snapshots first. Otherwise, after a crash, a leftover snapshot would restore transactions that are
        // no longer in the log.
        shared.discard_snapshots(&shared.disposal(replaced)?, tainted)?;
        self.cut_logs(to)?;
        Ok(last)
    }

    /// Removes the transactions after `last` from the log, without reading a snapshot. Only for a server that has never
    /// applied such a transaction: the name of a fuzzy snapshot does not show all that is in it.
    ///
    /// Returns whether the files now hold a complete history that ends exactly with `last`. If not, nothing has changed: a
    /// snapshot has a later zxid, or the log does not lead from the newest snapshot to `last`.
    ///
    /// # Errors
    /// If the log is damaged or the disk fails, as in [`Store::truncate_log`].
    pub fn cut_tail(&self, last: Zxid) -> Result<bool, StoreError> {
        let newest = self.snapshots()?.iter().map(|snapshot| snapshot.zxid).max();
        let Some(base) = newest.filter(|newest| *newest <= last) else {
            return Ok(false);
        };
        if self.around(last, base)?.0 != last {
            return Ok(false);
        }
        self.shared().expect_no_more(last)?;
        self.cut_logs(last)?;
        Ok(true)
    }

    /// Removes the records after `to`, newest first, so that a crash leaves no gap.
    fn cut_logs(&self, to: Zxid) -> Result<(), StoreError> {
        let (kept, later): (Vec<LogFile>, Vec<LogFile>) = self.logs()?.into_iter().partition(|log| log.first <= to);
        let later = later.into_iter().rev().map(|log| log.path);
        self.shared().remove_in_order(&self.shared().log_dir, later)?;
        kept.last().map_or(Ok(()), |file| self.cut_after(file, to))
    }

    /// Chooses the snapshot to keep when the log is truncated to zxid `to`: the newest undamaged snapshot that contains
    /// no later transaction. Returns that snapshot's zxid, and the snapshots to discard, newest first.
    ///
    /// The zxid in the file name is not enough to decide, because a Java server keeps applying transactions while it
    /// writes a snapshot. This method therefore also checks the zxid of the last applied transaction, which ZooKeeper
    /// 3.9 and later store at the end of the file.
    fn base_for(&self, to: Zxid, snapshots: &[SnapshotFile]) -> Result<(Zxid, Vec<SnapshotFile>), StoreError> {
        let limit = self.options().record_bytes_max;
        let mut tainted = Vec::new();
        for candidate in snapshots {
            if candidate.zxid > to {
                tainted.push(candidate.clone());
                continue;
            }
            match snapshot::verify(&*self.shared().disk, candidate, limit) {
                Ok(loaded) if loaded.sections.last_zxid.is_none_or(|last| last <= to) => {
                    // Sync this snapshot before the newer snapshots are removed. It may have been written by Java
                    // ZooKeeper, which does not sync its snapshots.
                    self.shared().sync_file(&candidate.path)?;
                    return Ok((candidate.zxid, tainted));
                }
                Ok(_) => tainted.push(candidate.clone()),
                // A damaged snapshot need not be deleted: it cannot be loaded, so it cannot bring back truncated
                // transactions.
                Err(_) => {}
            }
        }
        Err(StoreError::TruncateImpossible {
            to,
            reason: "there is no undamaged snapshot from before that transaction",
        })
    }

    /// Returns the last zxid to keep and the first zxid to remove, if any, when the log is truncated to zxid `to`.
    /// `base` is the zxid of the snapshot being kept, and counts as the last zxid if no later transaction remains.
    fn around(&self, to: Zxid, base: Zxid) -> Result<(Zxid, Option<Zxid>), StoreError> {
        let mut log = self.log_after(base)?;
        let mut last = base;
        loop {
            let next = match log.next() {
                Ok(Some(record)) => record.zxid,
                Ok(None) => return Ok((last, None)),
                Err(StoreError::Log(damage)) => match damage.problem {
                    // Ignore a gap if the log resumes after the truncation point, because everything after the gap will
                    // be removed anyway. Gaps arise when a leader sends a snapshot instead of individual transactions.
                    LogProblem::Gap(next) if next > to => next,
                    _ => return Err(StoreError::Log(damage)),
                },
                Err(error) => return Err(error),
            };
            if next > to {
                return Ok((last, Some(next)));
            }
            last = next;
        }
    }

    /// Truncates `file` before its first record after `to`.
    fn cut_after(&self, file: &LogFile, to: Zxid) -> Result<(), StoreError> {
        let shared = self.shared();
        let mut reader = LogFileReader::open(&*shared.disk, file.clone(), self.read_rules()?)?;
        let offset = loop {
            match reader.next()? {
                Some(record) if record.zxid > to => break record.offset,
                Some(_) => {}
                None => return Ok(()),
            }
        };
        log::make_writable(&*shared.disk, &reader)?;
        log::cut_at(&*shared.disk, &file.path, offset)
    }
}
