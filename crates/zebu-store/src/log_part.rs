//! Reads a range of transactions from the log on disk, for a learner that needs transactions no longer held in memory.
//!
//! A range is returned only if it is certain to have no gap. Within an epoch, it is enough that the zxids are
//! consecutive. Across an epoch change, the check needs a log header field that only zebu writes. If a Java server
//! wrote that part of the log, the learner gets a snapshot instead, even if the log is in fact complete.
//!
//! Source: `ZKDatabase.getProposalsFromTxnLog`. Java ZooKeeper makes no such check. If it once caught up from a
//! snapshot, its log has a gap, and the learner silently misses those transactions (ZOOKEEPER-2846).

use zebu_proto::Zxid;

use crate::{LogIterator, LogProblem, Store, StoreError};

/// Consecutive transactions from the log, without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPart {
    /// Zxid of the transaction that immediately precedes `records` in the log.
    pub before: Zxid,
    /// The bytes of that transaction, in the first part of a checked range that begins exactly after it.
    pub before_txn: Option<Vec<u8>>,
    /// The transactions, as pairs of zxid and encoded bytes. The bytes hold the transaction's header, record and digest
    /// in wire format.
    pub records: Vec<(Zxid, Vec<u8>)>,
}

/// Reads a range of transactions from the log incrementally. Stops early at any point where a transaction may be
/// missing.
#[derive(Debug)]
pub struct LogPartReader {
    log: LogIterator,
    /// The last transaction read so far. Initially, the transaction just before the range being read.
    last: Zxid,
    before_txn: Option<Vec<u8>>,
    /// The next transaction, if it has already been taken from `log`.
    next: Option<(Zxid, Vec<u8>)>,
    is_over: bool,
}

impl LogPartReader {
    /// The last transaction read so far. Initially, the transaction just before the range being read.
    #[must_use]
    pub const fn last(&self) -> Zxid {
        self.last
    }

    /// Reads transactions until their total size reaches `bytes`, and always reads at least one. Returns an empty list
    /// when none are left.
    ///
    /// # Errors
    /// If the log is damaged, or the disk fails.
    pub fn read(&mut self, bytes: usize) -> Result<LogPart, StoreError> {
        let (before, mut records, mut len) = (self.last, Vec::new(), 0);
        while (records.is_empty() || len < bytes)
            && let Some((zxid, body)) = self.next()?
        {
            len += body.len();
            records.push((zxid, body));
            self.last = zxid;
        }
        let before_txn = self.before_txn.take();
        Ok(LogPart {
            before,
            before_txn,
            records,
        })
    }

    fn next(&mut self) -> Result<Option<(Zxid, Vec<u8>)>, StoreError> {
        if self.next.is_some() {
            return Ok(self.next.take());
        }
        if self.is_over {
            return Ok(None);
        }
        let next = unless_gap(self.log.next())?.map(|record| (record.zxid, record.body.to_vec()));
        let next = next.filter(|(zxid, _)| self.log.is_gapless(self.last, *zxid));
        self.is_over = next.is_none();
        Ok(next)
    }
}

/// Treats a gap in the zxid sequence as the end of the log instead of as an error. Gaps can be legitimate: a server
/// that catches up from a leader's snapshot never logs the transactions in that snapshot.
fn unless_gap<T>(next: Result<Option<T>, StoreError>) -> Result<Option<T>, StoreError> {
    match next {
        Err(StoreError::Log(damage)) if matches!(damage.problem, LogProblem::Gap(_)) => Ok(None),
        next => next,
    }
}

impl Store {
    /// Like [`Store::log_part_reader`], but reads the whole range of transactions in one call.
    ///
    /// # Errors
    /// If the log is damaged, or the disk fails.
    pub fn log_part(&self, after: Zxid, until: Zxid, bytes_max: u64) -> Result<Option<LogPart>, StoreError> {
        let reader = self.log_part_reader(after, until, bytes_max)?;
        reader.map(|mut reader| reader.read(usize::MAX)).transpose()
    }

    /// Creates a reader for the transactions from `after` (exclusive) to `until`, which must already be flushed. Safe
    /// to call while a [`crate::LogWriter`] is in use.
    ///
    /// This method first reads the whole range to check it, without keeping it in memory. Returns `None` if the log
    /// does not reach back to `after`, if a transaction may be missing in the range, or if the range has more than
    /// `bytes_max` bytes.
    ///
    /// # Errors
    /// If the log is damaged, or the disk fails.
    pub fn log_part_reader(
        &self,
        after: Zxid,
        until: Zxid,
        bytes_max: u64,
    ) -> Result<Option<LogPartReader>, StoreError> {
        let files = self.logs()?;
        let Some(start) = files.iter().rposition(|file| file.first <= after) else {
            return Ok(None);
        };
        let open = |base| {
            let (disk, files) = (self.shared().disk.clone(), files[start..].to_vec());
            LogIterator::until(disk, files, base, until, self.read_rules()?)
        };
        // Scan from the start of the file, to find the last transaction before the requested range. The scan stops at
        // any gap, so this method returns `None` even if the gap lies before the range.
        let mut log = open(Zxid(files[start].first.0 - 1))?;
        let (mut before, mut last, mut bytes) = (None, None, 0);
        let mut before_txn = None;
        while let Some(record) = unless_gap(log.next())? {
            let (zxid, len) = (record.zxid, record.body.len());
            if zxid == after {
                before_txn = Some(record.body.to_vec());
            }
            let previous = last.replace(zxid);
            if zxid <= after {
                before = last;
                continue;
            }
            bytes += len as u64;
            if bytes > bytes_max || !previous.is_some_and(|previous| log.is_gapless(previous, zxid)) {
                return Ok(None);
            }
        }
        let Some(before) = before.filter(|_| last == Some(until)) else {
            return Ok(None);
        };
        Ok(Some(LogPartReader {
            log: open(before)?,
            last: before,
            before_txn,
            next: None,
            is_over: false,
        }))
    }

    /// Returns a part without records that names the last transaction up to `zxid`, or `None` unless the log shows
    /// that nothing is missing between that transaction and the next one. The log is flushed up to `until`.
    ///
    /// # Errors
    /// If the log is damaged, or the disk fails.
    pub fn log_part_at(&self, zxid: Zxid, until: Zxid) -> Result<Option<LogPart>, StoreError> {
        let Some(mut next) = self.log_rest_reader(zxid, until)? else {
            return Ok(None);
        };
        let Some((next, _)) = next.next()? else { return Ok(None) };
        let part = self.log_part(zxid, next, u64::MAX)?;
        Ok(part.map(|part| LogPart {
            records: Vec::new(),
            ..part
        }))
    }

    /// Like [`Store::log_part_reader`], but for a learner whose history is known to match this log.
    ///
    /// The reader returns the transactions in the zxid range `(after, until]`, where `after` is the learner's last
    /// zxid. The log must either contain that zxid or begin with the next one. The range is not checked for gaps in
    /// advance, so the reader may stop early.
    ///
    /// # Errors
    /// If the log is damaged, or the disk fails.
    pub fn log_rest_reader(&self, after: Zxid, until: Zxid) -> Result<Option<LogPartReader>, StoreError> {
        let mut files = self.logs()?;
        let start = files.iter().rposition(|file| file.first <= after).unwrap_or(0);
        files.drain(..start);
        let Some(first) = files.first().map(|file| file.first) else {
            return Ok(None);
        };
        let disk = self.shared().disk.clone();
        let mut log = LogIterator::until(disk, files, Zxid(first.0 - 1), until, self.read_rules()?)?;
        let mut last = after;
        let next = loop {
            match unless_gap(log.next())? {
                Some(record) if record.zxid <= after => last = record.zxid,
                Some(record) => break (record.zxid, record.body.to_vec()),
                None => return Ok(None),
            }
        };
        Ok(log.is_gapless(last, next.0).then_some(LogPartReader {
            log,
            last,
            before_txn: None,
            next: Some(next),
            is_over: false,
        }))
    }

    /// Returns the maximum number of log bytes to send to a learner. A learner that needs more gets a snapshot instead.
    /// The limit is `factor` (`zookeeper.snapshotSizeFactor`) times the size of the newest snapshot. A factor of 0
    /// means no limit. Returns 0 if the factor is negative or there is no snapshot.
    ///
    /// # Errors
    /// If the disk fails.
    ///
    /// Source: `ZKDatabase.calculateTxnLogSizeLimit`.
    pub fn log_part_bytes_max(&self, factor: f64) -> Result<u64, StoreError> {
        if factor < 0.0 {
            return Ok(0);
        }
        let Some(newest) = self.snapshots()?.into_iter().next() else {
            return Ok(0);
        };
        if factor == 0.0 {
            return Ok(u64::MAX);
        }
        let len = self.shared().disk.open(&newest.path).and_then(|file| file.len());
        let len = len.map_err(|error| StoreError::io("open", &newest.path, error))?;
        #[allow(
            clippy::cast_precision_loss,
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the limit is approximate, and not negative"
        )]
        let limit = (len as f64 * factor) as u64;
        Ok(limit)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
    use zebu_proto::{SessionId, WallMillis, Xid};

    use super::*;
    use crate::StoreOptions;
    use crate::sim_disk::SimDisk;

    const EPOCH: i64 = 1 << 32;

    fn txn(zxid: i64) -> Vec<u8> {
        let txn = Txn::CloseSession { paths: None };
        TxnRecord {
            header: TxnHeader {
                session: SessionId(1),
                cxid: Xid(0),
                zxid: Zxid(zxid),
                time: WallMillis(0),
                op: txn.op(),
            },
            txn,
            digest: None,
        }
        .to_vec()
    }

    /// Creates a store with one log file per entry. Each entry gives the zxid that precedes the file and the range of
    /// zxids in it.
    fn store(files: &[(i64, std::ops::RangeInclusive<i64>)]) -> Store {
        let store = Store::open(Arc::new(SimDisk::new(1)), StoreOptions::new("/data")).unwrap();
        for (before, zxids) in files {
            let mut log = store.log_writer(Zxid(*before));
            for zxid in zxids.clone() {
                log.append(Zxid(zxid), &txn(zxid)).unwrap();
            }
            log.flush().unwrap();
        }
        store
    }

    /// Reads the transactions in the zxid range `(after, until]`, one at a time. Returns the zxid that precedes the
    /// first transaction read, and the zxids of all transactions read.
    fn rest(store: &Store, after: i64, until: i64) -> Option<(i64, Vec<i64>)> {
        let mut reader = store.log_rest_reader(Zxid(after), Zxid(until)).unwrap()?;
        let before = reader.last().0;
        let mut zxids = Vec::new();
        loop {
            let part = reader.read(1).unwrap();
            match &part.records[..] {
                [] => return Some((before, zxids)),
                records => zxids.extend(records.iter().map(|(zxid, _)| zxid.0)),
            }
        }
    }

    #[test]
    fn the_rest_of_the_log_ends_before_a_gap() {
        let store = store(&[
            (4, 5..=7),
            (7, EPOCH + 1..=EPOCH + 3),
            (2 * EPOCH, 2 * EPOCH + 1..=2 * EPOCH + 2),
        ]);
        let wanted = vec![7, EPOCH + 1, EPOCH + 2, EPOCH + 3];
        assert_eq!(rest(&store, 6, EPOCH + 3), Some((6, wanted.clone())));
        assert_eq!(rest(&store, 6, 2 * EPOCH + 2), Some((6, wanted)), "a gap");
        assert_eq!(
            rest(&store, EPOCH, EPOCH + 1),
            Some((7, vec![EPOCH + 1])),
            "the start of an epoch"
        );
        assert_eq!(rest(&store, EPOCH + 3, 2 * EPOCH + 2), None, "a gap");
        assert_eq!(rest(&store, 2 * EPOCH + 2, 2 * EPOCH + 2), None, "there is no rest");
    }

    /// The leader started from a snapshot, and sent its tree to the learner before logging any transaction. Every
    /// transaction in the leader's log is therefore new to the learner.
    #[test]
    fn the_rest_may_be_the_whole_log() {
        let store = store(&[(4, 5..=7)]);
        assert_eq!(rest(&store, 4, 7), Some((4, vec![5, 6, 7])));
        assert_eq!(rest(&store, 3, 7), None, "transaction 4 is missing");
    }
}
