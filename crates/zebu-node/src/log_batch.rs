//! Transactions waiting to be logged.

use alloc::vec::Vec;

use zebu_proto::Zxid;
use zebu_proto::txn::TxnRecord;

/// Maximum buffer capacity, in bytes, that a batch keeps when it is cleared for reuse. Extra memory from a burst of
/// requests is freed.
pub(crate) const KEPT_BYTES_MAX: usize = 1 << 20;

/// An ordered batch of transactions to write to the log. They must be durable on a quorum (or locally, on a standalone
/// server) before they are reported to [`Node::committed`](crate::Node::committed).
#[derive(Default)]
pub struct LogBatch {
    bytes: Vec<u8>,
    ends: Vec<(Zxid, usize)>,
    /// Number of transactions at the start of the batch that have already been proposed.
    proposed: usize,
    proposed_bytes: usize,
}

impl LogBatch {
    /// Returns whether there are no transactions to log.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the number of transactions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns the total length of the serialized transactions.
    #[must_use]
    pub const fn byte_len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the size of the records in a log file, where each has a checksum, a length and an end mark.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        (self.byte_len() + (8 + 4 + 1) * self.len()) as u64
    }

    /// Returns the transactions in serialized form, each with its zxid.
    pub fn records(&self) -> impl Iterator<Item = (Zxid, &[u8])> + '_ {
        self.records_from(0, 0)
    }

    /// Like `records`, but skips the first `count` transactions. `start` must be their total length in bytes.
    fn records_from(&self, count: usize, mut start: usize) -> impl Iterator<Item = (Zxid, &[u8])> + '_ {
        self.ends[count..].iter().map(move |(zxid, end)| {
            let bytes = &self.bytes[start..*end];
            start = *end;
            (*zxid, bytes)
        })
    }

    /// Returns the zxid of the last transaction.
    #[must_use]
    pub fn last_zxid(&self) -> Option<Zxid> {
        self.ends.last().map(|(zxid, _)| *zxid)
    }

    /// Removes all transactions. Keeps the memory for reuse, up to a limit.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.proposed = 0;
        self.proposed_bytes = 0;
        self.bytes.shrink_to(KEPT_BYTES_MAX);
        self.ends.shrink_to(KEPT_BYTES_MAX / size_of::<(Zxid, usize)>());
    }

    /// Appends a transaction. Returns its length in bytes.
    pub(crate) fn push(&mut self, record: &TxnRecord) -> usize {
        let start = self.bytes.len();
        record.encode(&mut self.bytes);
        self.ends.push((record.header.zxid, self.bytes.len()));
        self.bytes.len() - start
    }

    /// Appends a serialized transaction received from another server.
    pub(crate) fn push_raw(&mut self, zxid: Zxid, txn: &[u8]) {
        self.bytes.extend_from_slice(txn);
        self.ends.push((zxid, self.bytes.len()));
    }

    /// Returns the transactions that have not been proposed yet, and marks them as proposed. They need not be durable
    /// yet.
    pub fn propose(&mut self) -> impl Iterator<Item = (Zxid, &[u8])> + '_ {
        let count = core::mem::replace(&mut self.proposed, self.ends.len());
        let start = core::mem::replace(&mut self.proposed_bytes, self.bytes.len());
        self.records_from(count, start)
    }

    /// Returns the number of transactions that have not been proposed yet.
    pub(crate) const fn unproposed(&self) -> usize {
        self.ends.len() - self.proposed
    }

    /// Moves the transactions that have not been proposed yet to the end of `next`.
    pub(crate) fn move_unproposed_to(&mut self, next: &mut Self) {
        for (zxid, txn) in self.records_from(self.proposed, self.proposed_bytes) {
            next.push_raw(zxid, txn);
        }
        self.ends.truncate(self.proposed);
        self.bytes.truncate(self.proposed_bytes);
    }

    /// Removes the last transaction.
    pub(crate) fn pop(&mut self) {
        self.ends.pop();
        self.bytes.truncate(self.ends.last().map_or(0, |(_, end)| *end));
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::txn::{Txn, TxnHeader};
    use zebu_proto::{OpCode, SessionId, WallMillis, Xid};

    use super::*;

    fn record(zxid: i64) -> TxnRecord {
        TxnRecord {
            header: TxnHeader {
                session: SessionId(1),
                cxid: Xid(2),
                zxid: Zxid(zxid),
                time: WallMillis(3),
                op: OpCode::Error,
            },
            txn: Txn::Error { err: -1 },
            digest: None,
        }
    }

    #[test]
    fn a_removed_transaction_is_replaced_by_the_next() {
        let mut batch = LogBatch::default();
        let len = batch.push(&record(1));
        batch.push(&record(2));
        batch.pop();
        batch.push(&record(3));
        let all: Vec<(Zxid, usize)> = batch.records().map(|(zxid, bytes)| (zxid, bytes.len())).collect();
        assert_eq!(all, [(Zxid(1), len), (Zxid(3), len)]);
        assert_eq!((batch.len(), batch.byte_len()), (2, 2 * len));
        assert_eq!(batch.last_zxid(), Some(Zxid(3)));
    }

    #[test]
    fn each_transaction_is_proposed_once() {
        let mut batch = LogBatch::default();
        let proposed = |batch: &mut LogBatch| -> Vec<(Zxid, Vec<u8>)> {
            batch.propose().map(|(zxid, txn)| (zxid, txn.to_vec())).collect()
        };
        let mut all = Vec::new();
        for zxid in 1..4 {
            batch.push(&record(2 * zxid));
            batch.push(&record(2 * zxid + 1));
            all.extend(proposed(&mut batch));
            assert_eq!(proposed(&mut batch), []);
        }
        let records: Vec<(Zxid, Vec<u8>)> = batch.records().map(|(zxid, txn)| (zxid, txn.to_vec())).collect();
        assert_eq!(all, records);
        batch.clear();
        batch.push(&record(9));
        assert_eq!(proposed(&mut batch).len(), 1, "a cleared batch can be reused");
    }

    #[test]
    fn unproposed_transactions_move_to_the_next_batch_and_are_proposed_there() {
        let (mut batch, mut next) = (LogBatch::default(), LogBatch::default());
        let len = batch.push(&record(1));
        assert_eq!(batch.propose().count(), 1);
        batch.push(&record(2));
        batch.push(&record(3));
        batch.move_unproposed_to(&mut next);
        assert_eq!((batch.last_zxid(), batch.byte_len()), (Some(Zxid(1)), len));
        assert_eq!((batch.unproposed(), next.unproposed()), (0, 2));
        let moved = next
            .propose()
            .map(|(_, txn)| TxnRecord::decode(txn).unwrap().header.zxid);
        assert_eq!(Vec::from_iter(moved), [Zxid(2), Zxid(3)]);
    }

    #[test]
    fn clearing_a_large_batch_releases_memory() {
        let mut batch = LogBatch::default();
        while batch.byte_len() < 3 * KEPT_BYTES_MAX {
            batch.push(&record(1));
        }
        batch.clear();
        assert!(batch.is_empty());
        assert!(batch.bytes.capacity() <= KEPT_BYTES_MAX);
        assert!(batch.ends.capacity() * size_of::<(Zxid, usize)>() <= KEPT_BYTES_MAX);
        assert!(batch.bytes.capacity() > 0, "a small buffer is kept for reuse");
    }
}
