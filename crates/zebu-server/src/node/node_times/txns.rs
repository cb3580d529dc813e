//! Tracks the transactions in flight, to measure how long they take from one processing stage to another.

use std::collections::VecDeque;

use zebu_proto::{WallMillis, Zxid};

/// Maximum number of transaction batches (`Portion`s) being timed at once. Usually, one batch is added per millisecond.
/// Beyond this limit, the oldest batches are dropped without being measured.
const PORTIONS_MAX: usize = 4096;
/// Only one in this many transactions has its timestamp decoded, because decoding all of them has a measurable cost.
/// The transactions in between are assumed to have the same timestamp.
const TXNS_PER_TIME: usize = 32;
/// Byte offset of the timestamp in a serialized transaction. It follows the session, the cxid and the zxid.
const TIME_AT: usize = 20;

/// A processing stage that transactions pass through.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage {
    /// The flush to disk has started.
    Flushing,
    /// The transactions are durable on this server.
    Logged,
    /// A quorum has logged the transactions.
    Committed,
    /// The transactions have been applied to the tree.
    Applied,
}

/// A group of consecutive transactions that are timed as one unit. The transactions were prepared at about the same
/// time, and reached this server together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Portion {
    last: Zxid,
    pub(super) count: u64,
    /// When the transactions were prepared, according to the preparing server's clock.
    pub(super) prepared: WallMillis,
    /// The time at which this server prepared or received the transactions, according to its own clock.
    pub(super) arrived: WallMillis,
}

/// The transactions in flight, in order.
#[derive(Default)]
pub(super) struct TxnsInFlight {
    portions: VecDeque<Portion>,
    /// Total number of transaction batches removed from the front of the queue so far.
    removed: usize,
    /// For each `Stage`, the total number of transaction batches that have reached it. Batches that have since been
    /// removed from the queue still count.
    reached: [usize; 4],
}

impl TxnsInFlight {
    /// Starts timing `txns`, which must be newer than all transactions added so far. `arrived` is when they were
    /// received from the leader, or `None` if this server created them.
    ///
    /// Transactions with about the same timestamp are grouped into a batch and timed together. `measure` is called for
    /// each new batch, so that the caller can record the batch's latency.
    pub(super) fn add<'t>(
        &mut self,
        txns: impl Iterator<Item = (Zxid, &'t [u8])>,
        arrived: Option<WallMillis>,
        mut measure: impl FnMut(&Portion),
    ) {
        // Never add transactions to a batch from an earlier call. That batch may already have been logged or committed,
        // while the new transactions have not.
        let mut newest: Option<Portion> = None;
        for (at, (zxid, txn)) in txns.enumerate() {
            if let Some(portion) = &mut newest
                && (!at.is_multiple_of(TXNS_PER_TIME) || time_of(txn) == Some(portion.prepared))
            {
                portion.last = zxid;
                portion.count += 1;
            } else if let Some(prepared) = time_of(txn) {
                let next = Portion {
                    last: zxid,
                    count: 1,
                    prepared,
                    arrived: arrived.unwrap_or(prepared),
                };
                let complete = newest.replace(next);
                self.portions.extend(complete.inspect(&mut measure));
            }
        }
        self.portions.extend(newest.inspect(measure));
        while self.portions.len() > PORTIONS_MAX {
            self.portions.pop_front();
            self.removed += 1;
        }
    }

    /// Records that all transactions up to `last` have reached `stage`. Calls `measure` for each batch of transactions
    /// that had not reached the stage before.
    pub(super) fn reach(&mut self, stage: Stage, last: Zxid, mut measure: impl FnMut(&Portion)) {
        let mut at = self.reached[stage as usize].max(self.removed);
        while let Some(portion) = self.portions.get(at - self.removed)
            && portion.last <= last
        {
            measure(portion);
            at += 1;
        }
        self.reached[stage as usize] = at;
        if matches!(stage, Stage::Applied) {
            // A standalone server does not report commits, so applied transactions count as committed.
            let committed = &mut self.reached[Stage::Committed as usize];
            *committed = at.max(*committed);
        }
        let is_over = self.reached.into_iter().min().unwrap_or(0);
        while self.removed < is_over && self.portions.pop_front().is_some() {
            self.removed += 1;
        }
    }

    /// Discards all remembered transactions, because the server's role has changed.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Returns a serialized transaction's prepare timestamp.
pub(super) fn time_of(txn: &[u8]) -> Option<WallMillis> {
    let time = txn.get(TIME_AT..)?.first_chunk()?;
    Some(WallMillis(i64::from_be_bytes(*time)))
}

#[cfg(test)]
mod tests {
    use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
    use zebu_proto::{OpCode, SessionId, Xid};

    use super::*;

    fn txn(zxid: i64, time: i64) -> (Zxid, Vec<u8>) {
        let record = TxnRecord {
            header: TxnHeader {
                session: SessionId(1),
                cxid: Xid(2),
                zxid: Zxid(zxid),
                time: WallMillis(time),
                op: OpCode::Error,
            },
            txn: Txn::Error { err: -1 },
            digest: None,
        };
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        (Zxid(zxid), bytes)
    }

    fn add(txns: &mut TxnsInFlight, times: &[(i64, i64)]) {
        let added: Vec<_> = times.iter().map(|(zxid, time)| txn(*zxid, *time)).collect();
        txns.add(added.iter().map(|(zxid, txn)| (*zxid, &txn[..])), None, |_| {});
    }

    fn reach(txns: &mut TxnsInFlight, stage: Stage, last: i64) -> Vec<(i64, u64)> {
        let mut reached = Vec::new();
        txns.reach(stage, Zxid(last), |portion| {
            reached.push((portion.prepared.0, portion.count));
        });
        reached
    }

    #[test]
    fn each_transaction_reaches_each_stage_once() {
        let mut txns = TxnsInFlight::default();
        add(&mut txns, &[(1, 100), (2, 100)]);
        add(&mut txns, &[(3, 101)]);
        assert_eq!(reach(&mut txns, Stage::Committed, 2), [(100, 2)]);
        add(&mut txns, &[(4, 101)]);
        assert_eq!(reach(&mut txns, Stage::Committed, 3), [(101, 1)]);
        assert_eq!(reach(&mut txns, Stage::Applied, 3), [(100, 2), (101, 1)]);
        assert_eq!(reach(&mut txns, Stage::Flushing, 4).len(), 3);
        assert_eq!(reach(&mut txns, Stage::Logged, 3).len(), 2);
        assert_eq!(
            txns.portions.len(),
            1,
            "portions that have reached all stages are removed"
        );
        assert_eq!(reach(&mut txns, Stage::Applied, 4), [(101, 1)]);
        assert_eq!(reach(&mut txns, Stage::Logged, 4), [(101, 1)]);
        assert!(txns.portions.is_empty());
    }

    #[test]
    fn times_of_a_long_batch_are_read_at_intervals() {
        let mut txns = TxnsInFlight::default();
        let batch: Vec<(i64, i64)> = (0..100).map(|at| (at, 100 + at / 50)).collect();
        add(&mut txns, &batch);
        assert_eq!(reach(&mut txns, Stage::Applied, 99), [(100, 64), (101, 36)]);
    }

    #[test]
    fn transactions_that_are_never_logged_take_bounded_memory() {
        let mut txns = TxnsInFlight::default();
        for zxid in (0..).take(3 * PORTIONS_MAX) {
            add(&mut txns, &[(zxid, zxid)]);
            assert_eq!(reach(&mut txns, Stage::Applied, zxid), [(zxid, 1)]);
        }
        assert_eq!(txns.portions.len(), PORTIONS_MAX);
    }
}
