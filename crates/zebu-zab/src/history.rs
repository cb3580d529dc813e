//! Keeps recent transactions in memory, and decides how to synchronize a learner whose history differs.
//!
//! Source: `ZKDatabase` (committed log), `LearnerHandler.syncFollower`.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_proto::Zxid;
use zebu_proto::txn::TxnDigest;

/// The last zxid that a server reports if its history cannot be trusted.
///
/// Such a server receives no votes, is always sent a snapshot, and does not count towards the quorum for a new epoch.
/// Reporting 0 would not force a snapshot, because a leader whose in-memory history starts at 0 would send a DIFF.
///
/// Source: `ZKDatabase.loadDataBase` with `zookeeper.db.autocreate=false`.
pub(crate) const NO_HISTORY: Zxid = Zxid(-1);

/// A serialized transaction. Proposals, the log and relayed packets share these bytes, so a transaction is serialized
/// only once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The transaction's zxid.
    pub zxid: Zxid,
    /// Serialized header, body and digest.
    pub txn: Bytes,
}

/// Returns the digest of the tree with which a serialized transaction ends, unless digests are disabled.
pub(crate) fn digest_of(txn: &[u8]) -> Option<u64> {
    let (rest, digest) = txn.split_last_chunk()?;
    rest.ends_with(&TxnDigest::VERSION.to_be_bytes())
        .then(|| u64::from_be_bytes(*digest))
}

/// Returns whether `next` can directly follow `last` in a history. It must be the next transaction of the same epoch,
/// or the first transaction of a later epoch.
#[must_use]
pub fn follows(last: Zxid, next: Zxid) -> bool {
    if next.epoch() == last.epoch() {
        next.0 == last.0.wrapping_add(1)
    } else {
        next > last && next.counter() == 1
    }
}

/// Maximum total size of the in-memory transactions.
pub(crate) const BYTES_MAX: usize = 32 << 20;

/// The most recent transactions, kept in memory without gaps.
#[derive(Clone, Debug)]
pub struct RecentHistory {
    entries: VecDeque<Proposal>,
    /// The zxid just before the oldest transaction in `entries`.
    base: Zxid,
    /// The digest of the tree at `base`. It is all that can be compared of a transaction that is only in a snapshot.
    base_digest: Option<u64>,
    bytes: usize,
    bytes_max: usize,
    /// Maximum number of transactions to keep (`zookeeper.commitLogCount`).
    count_max: usize,
    /// Transactions after this zxid are kept for a learner that is catching up, even if there are more than
    /// `count_max`.
    needed_after: Option<Zxid>,
    /// Whether only `bytes_max` applies. See [`crate::Peer::keep_history`].
    pub(crate) keeps_all: bool,
    #[cfg(feature = "faults")]
    truncates_anywhere: bool,
}

/// Maximum number of old transactions to evict each time a new one is appended. Transactions kept for a slow learner
/// can pile up, and this limit spreads out the work of freeing them.
const FORGOTTEN_AT_ONCE: usize = 8;

impl RecentHistory {
    /// Creates an empty history that continues after `base`.
    #[must_use]
    pub const fn new(base: Zxid, count_max: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            base,
            base_digest: None,
            bytes: 0,
            bytes_max: BYTES_MAX,
            count_max,
            needed_after: None,
            keeps_all: false,
            #[cfg(feature = "faults")]
            truncates_anywhere: false,
        }
    }

    /// Lowers the limit on the total size of the transactions, from the next one on.
    #[must_use]
    pub fn within(mut self, bytes_max: usize) -> Self {
        self.bytes_max = self.bytes_max.min(bytes_max);
        self
    }

    pub(crate) const fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Injects a fault for testing. The server then asks a learner to truncate its log without checking that the log
    /// contains the target transaction.
    #[cfg(feature = "faults")]
    pub(crate) const fn truncate_anywhere(&mut self) {
        self.truncates_anywhere = true;
    }

    /// Keeps the transactions after `zxid` in memory, up to a total size of [`BYTES_MAX`].
    pub(crate) const fn keep_after(&mut self, zxid: Option<Zxid>) {
        self.needed_after = zxid;
    }

    /// Returns the zxid of the last transaction.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.entries.back().map_or(self.base, |entry| entry.zxid)
    }

    /// Returns the zxid immediately before the first in-memory transaction.
    #[must_use]
    pub const fn base(&self) -> Zxid {
        self.base
    }

    /// Returns the last in-memory transaction at or before `zxid`, or [`RecentHistory::base`] if there is none.
    pub(crate) fn last_until(&self, zxid: Zxid) -> Zxid {
        let end = self.entries.partition_point(|entry| entry.zxid <= zxid);
        end.checked_sub(1).map_or(self.base, |last| self.entries[last].zxid)
    }

    /// Adds the next transaction.
    ///
    /// # Panics
    /// If `proposal` does not follow the last transaction, because learners would then receive a history with a gap.
    pub fn push(&mut self, proposal: Proposal) {
        assert!(
            follows(self.last(), proposal.zxid),
            "{} does not follow {}",
            proposal.zxid,
            self.last()
        );
        self.bytes += proposal.txn.len();
        self.entries.push_back(proposal);
        let mut forgotten = 0;
        while let Some(Proposal { zxid, txn }) = self.entries.front() {
            let is_needed = self.keeps_all || self.needed_after.is_some_and(|after| *zxid > after);
            let is_surplus = self.entries.len() > self.count_max && !is_needed && forgotten < FORGOTTEN_AT_ONCE;
            if self.bytes <= self.bytes_max && !is_surplus {
                break;
            }
            self.bytes -= txn.len();
            (self.base, self.base_digest) = (*zxid, digest_of(txn));
            self.entries.pop_front();
            forgotten += 1;
        }
        if self.entries.capacity() / 4 > self.entries.len().max(self.count_max) {
            self.entries.shrink_to(self.entries.len() * 2);
        }
    }

    /// Removes the transactions after `zxid`.
    pub fn truncate(&mut self, zxid: Zxid) {
        while self.entries.back().is_some_and(|entry| entry.zxid > zxid) {
            if let Some(entry) = self.entries.pop_back() {
                self.bytes -= entry.txn.len();
            }
        }
        if self.base > zxid {
            self.restart(zxid);
        }
    }

    /// Removes all transactions, and makes `zxid` the new starting point of the history.
    pub fn restart(&mut self, zxid: Zxid) {
        self.restart_at_tree(zxid, 0);
    }

    /// Like [`RecentHistory::restart`], for a tree with this digest. A digest of 0 means that digests are disabled.
    pub fn restart_at_tree(&mut self, zxid: Zxid, digest: u64) {
        self.entries.clear();
        self.bytes = 0;
        (self.base, self.base_digest) = (zxid, Some(digest).filter(|digest| *digest != 0));
    }

    /// Returns the digest of the tree at `zxid`, if it is known.
    pub(crate) fn digest_at(&self, zxid: Zxid) -> Option<u64> {
        match self.entries.binary_search_by_key(&zxid, |entry| entry.zxid) {
            Ok(index) => digest_of(&self.entries[index].txn),
            Err(_) => self.base_digest.filter(|_| zxid == self.base),
        }
    }

    /// Returns the in-memory transactions after `zxid`.
    pub fn after(&self, zxid: Zxid) -> impl Iterator<Item = &Proposal> {
        let start = self.entries.partition_point(|entry| entry.zxid <= zxid);
        self.entries.range(start..)
    }

    /// Chooses how to synchronize a learner whose last zxid is `peer`. Returns [`SyncPlan::Older`] if the learner needs
    /// transactions that are no longer in memory. TRUNC is chosen only if its target comes after `logged_after`,
    /// because older transactions may be missing from the learner's log.
    #[must_use]
    pub(crate) fn plan(&self, peer: Zxid, logged_after: Option<Zxid>) -> SyncPlan {
        let last = self.last();
        // A learner whose last zxid has counter 0 has entered that epoch but logged nothing in it, so there is nothing
        // to truncate.
        let names_no_txn = peer.counter() == 0;
        if peer == last {
            return SyncPlan::Diff { after: peer };
        }
        if peer > last {
            return if !names_no_txn && self.can_truncate(peer, logged_after) {
                SyncPlan::Truncate { to: last }
            } else {
                SyncPlan::Snapshot
            };
        }
        if peer < self.base {
            return SyncPlan::Older;
        }
        let next = self.entries.partition_point(|entry| entry.zxid < peer);
        match self.entries.get(next) {
            Some(entry) if entry.zxid == peer => SyncPlan::Diff { after: peer },
            Some(_) if names_no_txn || peer == self.base => SyncPlan::Diff { after: peer },
            // The learner's last transaction belongs to an earlier epoch and is not in this history, so replace the
            // learner's state with a snapshot.
            _ => SyncPlan::Snapshot,
        }
    }

    /// Returns whether it is safe to send TRUNC to a learner whose last zxid is `peer`. It is safe only if the
    /// learner's log contains the zxid to truncate to, which is the last zxid of this history.
    ///
    /// The log lacks that zxid if it marks the start of an epoch, or if the transaction arrived in a snapshot. A Java
    /// learner then truncates one record too late, and keeps an uncommitted transaction forever. Java leaders do not
    /// make this check.
    fn can_truncate(&self, peer: Zxid, logged_after: Option<Zxid>) -> bool {
        #[cfg(feature = "faults")]
        if self.truncates_anywhere {
            return true;
        }
        let last = self.last();
        logged_after.is_some_and(|after| last > after) && last.epoch() == peer.epoch()
    }
}

/// A batch of transactions read from the on-disk log for a learner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPart {
    /// Zxid of the transaction that precedes `entries` in the log. This is the read request's `after` zxid if the log
    /// contains it, and otherwise the closest earlier transaction.
    pub before: Zxid,
    /// The bytes of that transaction, if they were read. They let the learner check that it has the same one.
    pub before_txn: Option<Bytes>,
    /// The transactions after `before`. Without any, the learner gets the tree.
    pub entries: Vec<Proposal>,
}

impl LogPart {
    /// Returns whether the transactions form a gapless sequence starting right after `before`.
    fn is_whole(&self) -> bool {
        let mut last = self.before;
        self.entries
            .iter()
            .all(|entry| follows(core::mem::replace(&mut last, entry.zxid), entry.zxid))
    }

    /// Returns whether this batch starts right after the zxid `last` and has no gaps.
    ///
    /// Normally, the log record before the batch must have that zxid. An epoch's starting zxid (counter 0) is never
    /// logged, however, so it may lie anywhere between that record and the batch.
    pub(crate) fn continues(&self, last: Zxid) -> bool {
        let is_next = self.entries.first().is_some_and(|first| first.zxid > last);
        is_next && self.is_whole() && (self.before == last || self.before < last && last.counter() == 0)
    }

    /// Chooses how to synchronize a learner whose last zxid is `peer`, given the first batch read from the log for that
    /// learner. Chooses DIFF if the batch continues the learner's history, and a snapshot otherwise.
    pub(crate) fn plan(&self, peer: Zxid) -> SyncPlan {
        let first_in_batch = self.entries.first().map(|entry| entry.zxid);
        if !self.is_whole() || self.before > peer || first_in_batch.is_none_or(|first| first <= peer) {
            return SyncPlan::Snapshot;
        }
        if self.before == peer || peer.counter() == 0 {
            return SyncPlan::Diff { after: peer };
        }
        // The learner's last transaction is from an earlier epoch and is not in this server's log. Send a snapshot, as
        // `RecentHistory::plan` does.
        SyncPlan::Snapshot
    }
}

/// How to synchronize a learner with the leader's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncPlan {
    /// Send the transactions after `after`.
    Diff {
        /// The learner's last transaction.
        after: Zxid,
    },
    /// Have the learner discard the transactions after `to`, then send it the ones it is missing.
    Truncate {
        /// Last transaction that the learner keeps.
        to: Zxid,
    },
    /// Send a snapshot.
    Snapshot,
    /// Some of the transactions the learner needs are no longer in memory. Read them from the on-disk log or, failing
    /// that, send a snapshot.
    Older,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The `logged_after` value for a learner whose log goes back to the very first transaction.
    const LOGGED_ALL: Option<Zxid> = Some(Zxid::ZERO);

    const fn zxid(epoch: i64, counter: i64) -> Zxid {
        Zxid(epoch << 32 | counter)
    }

    fn history(base: Zxid, entries: &[Zxid]) -> RecentHistory {
        let mut history = RecentHistory::new(base, 500);
        for zxid in entries {
            history.push(Proposal {
                zxid: *zxid,
                txn: Bytes::from_static(b"txn"),
            });
        }
        history
    }

    /// Checks that zebu chooses the same synchronization method as Java ZooKeeper, with one exception: where Java would
    /// truncate across an epoch boundary, zebu sends a snapshot.
    ///
    /// In this test, the leader is in epoch 3 and has transactions 0x200000001 to 0x200000011 in memory.
    #[test]
    fn sync_plans_match_java_zookeeper() {
        let entries: Vec<Zxid> = (1..=0x11).map(|counter| zxid(2, counter)).collect();
        let mut history = history(zxid(1, 0x200), &entries);
        let cases = [
            (zxid(0, 0), SyncPlan::Older),
            (zxid(1, 0xff), SyncPlan::Older),
            (zxid(2, 0xe), SyncPlan::Diff { after: zxid(2, 0xe) }),
            (zxid(2, 0x11), SyncPlan::Diff { after: zxid(2, 0x11) }),
            (zxid(2, 0x1f), SyncPlan::Truncate { to: zxid(2, 0x11) }),
            (zxid(3, 5), SyncPlan::Snapshot),
            (zxid(9, 1), SyncPlan::Snapshot),
            (zxid(9, 0), SyncPlan::Snapshot),
            (zxid(2, 0), SyncPlan::Diff { after: zxid(2, 0) }),
        ];
        for (peer, expected) in cases {
            assert_eq!(history.plan(peer, LOGGED_ALL), expected, "{peer}");
        }
        for counter in 1..=2 {
            history.push(Proposal {
                zxid: zxid(3, counter),
                txn: Bytes::new(),
            });
        }
        let cases = [
            (zxid(2, 0x1f), SyncPlan::Snapshot),
            (zxid(3, 9), SyncPlan::Truncate { to: zxid(3, 2) }),
            (zxid(3, 0), SyncPlan::Diff { after: zxid(3, 0) }),
        ];
        for (peer, expected) in cases {
            assert_eq!(history.plan(peer, LOGGED_ALL), expected, "{peer}");
        }
    }

    /// A learner's last zxid may mark the start of an epoch, such as 0x300000000. No transaction has such a zxid, so
    /// the leader will not find it in its log. The leader must not mistake this for a diverged history and send TRUNC.
    #[test]
    fn sync_plans_handle_a_last_zxid_at_the_start_of_an_epoch() {
        let older = SyncPlan::Older;
        let diff = |after| SyncPlan::Diff { after };
        let check = |history: &RecentHistory, cases: &[(Zxid, SyncPlan)]| {
            for (peer, expected) in cases {
                assert_eq!(history.plan(*peer, LOGGED_ALL), *expected, "{peer} of {history:?}");
            }
        };
        // A history with no in-memory transactions, for example after starting from a snapshot.
        check(
            &history(zxid(2, 5), &[]),
            &[
                (zxid(0, 0), older),
                (zxid(2, 0), older),
                (zxid(2, 5), diff(zxid(2, 5))),
                (zxid(3, 0), SyncPlan::Snapshot),
                (zxid(7, 0), SyncPlan::Snapshot),
            ],
        );
        // A new ensemble.
        check(&history(zxid(0, 0), &[]), &[(zxid(0, 0), diff(zxid(0, 0)))]);
        // Only the first transaction of epoch 4 is in memory. The transaction before it was in epoch 2.
        check(
            &history(zxid(2, 5), &[zxid(4, 1)]),
            &[
                (zxid(2, 0), older),
                (zxid(3, 0), diff(zxid(3, 0))),
                (zxid(4, 0), diff(zxid(4, 0))),
                (zxid(4, 1), diff(zxid(4, 1))),
                (zxid(5, 0), SyncPlan::Snapshot),
            ],
        );
        // Epoch 3 has 600 transactions, but only the last 500 are in memory. A learner that needs any of the first 100
        // must be served from the log. That includes a learner whose last zxid is the start of epoch 3.
        let entries: Vec<Zxid> = (1..=600).map(|counter| zxid(3, counter)).collect();
        check(
            &history(zxid(2, 5), &entries),
            &[
                (zxid(3, 0), older),
                (zxid(3, 99), older),
                (zxid(3, 100), diff(zxid(3, 100))),
                (zxid(4, 0), SyncPlan::Snapshot),
            ],
        );
    }

    /// The leader must send a snapshot instead of TRUNC if the learner's log may lack the zxid to truncate to. When a
    /// Java learner cannot find that zxid, it truncates one record too late and keeps an uncommitted transaction.
    #[test]
    fn no_log_is_truncated_to_a_zxid_that_it_may_lack() {
        for last in [zxid(0, 0), zxid(1, 0), zxid(1, 7)] {
            let history = history(last, &[]);
            assert_eq!(history.plan(zxid(2, 1), Some(last)), SyncPlan::Snapshot, "{last}");
        }
        let to = zxid(2, 3);
        let history = history(to, &[]);
        for logged_after in [None, Some(to)] {
            assert_eq!(history.plan(zxid(2, 4), logged_after), SyncPlan::Snapshot);
        }
        let plan = history.plan(zxid(2, 4), Some(zxid(2, 2)));
        assert_eq!(plan, SyncPlan::Truncate { to });
    }

    #[test]
    fn a_tail_of_an_earlier_epoch_is_replaced_by_a_snapshot() {
        let history = history(zxid(1, 3), &[zxid(1, 4), zxid(3, 1)]);
        assert_eq!(
            history.plan(zxid(1, 9), LOGGED_ALL),
            SyncPlan::Snapshot,
            "the next is of another epoch"
        );
        assert_eq!(
            history.plan(zxid(1, 3), LOGGED_ALL),
            SyncPlan::Diff { after: zxid(1, 3) }
        );
        assert_eq!(history.plan(zxid(1, 2), LOGGED_ALL), SyncPlan::Older);
    }

    #[test]
    fn old_transactions_are_evicted() {
        let mut history = RecentHistory::new(Zxid::ZERO, 2);
        for counter in 1..=5 {
            history.push(Proposal {
                zxid: zxid(0, counter),
                txn: Bytes::from(vec![0; 10]),
            });
        }
        assert_eq!((history.base(), history.last()), (zxid(0, 3), zxid(0, 5)));
        assert_eq!(history.after(zxid(0, 4)).count(), 1);
        history.push(Proposal {
            zxid: zxid(0, 6),
            txn: Bytes::from(vec![0; BYTES_MAX]),
        });
        assert_eq!((history.base(), history.last()), (zxid(0, 5), zxid(0, 6)));
        history.truncate(zxid(0, 5));
        assert_eq!((history.last(), history.bytes), (zxid(0, 5), 0));
        history.truncate(zxid(0, 1));
        assert_eq!((history.base(), history.last()), (zxid(0, 1), zxid(0, 1)));
    }

    #[test]
    fn transactions_that_a_learner_needs_are_kept_within_the_limit_of_memory() {
        let mut history = RecentHistory::new(Zxid::ZERO, 2);
        let push = |history: &mut RecentHistory, count, len| {
            for _ in 0..count {
                let (zxid, txn) = (history.last().next(), Bytes::from(vec![0; len]));
                history.push(Proposal { zxid, txn });
            }
        };
        push(&mut history, 5, 10);
        history.keep_after(Some(zxid(0, 4)));
        push(&mut history, 995, 10);
        assert_eq!((history.base(), history.entries.len()), (zxid(0, 4), 996));
        // Once no learner needs the old transactions, they are evicted a few at a time and their memory is released.
        history.keep_after(None);
        push(&mut history, 1, 10);
        assert_eq!(history.entries.len(), 997 - FORGOTTEN_AT_ONCE);
        push(&mut history, 200, 10);
        assert_eq!(history.entries.len(), 2);
        assert!(history.entries.capacity() < 100);
        history.keep_after(Some(history.last()));
        push(&mut history, 5, BYTES_MAX / 2);
        assert_eq!(history.entries.len(), 2);
    }

    #[test]
    fn a_log_part_is_used_only_if_it_reaches_the_in_memory_history() {
        let part = |before, entries: &[Zxid]| LogPart {
            before,
            before_txn: None,
            entries: entries
                .iter()
                .map(|zxid| Proposal {
                    zxid: *zxid,
                    txn: Bytes::new(),
                })
                .collect(),
        };
        let whole = part(zxid(1, 3), &[zxid(1, 4), zxid(1, 5), zxid(3, 1)]);
        let at = |counter| zxid(1, counter);
        assert_eq!(whole.plan(at(3)), SyncPlan::Diff { after: at(3) });
        assert_eq!(whole.plan(at(2)), SyncPlan::Snapshot, "it begins too late");
        assert_eq!(whole.plan(at(4)), SyncPlan::Snapshot, "it begins too early");
        let hole = part(zxid(1, 3), &[zxid(1, 4), zxid(1, 6)]);
        assert_eq!(hole.plan(at(3)), SyncPlan::Snapshot);
        assert_eq!(
            part(at(3), &[]).plan(at(3)),
            SyncPlan::Snapshot,
            "nothing to lead on with"
        );
        // The learner's last transaction, `zxid(2, 7)`, is not in the leader's log. The histories have diverged, so the
        // learner gets a snapshot.
        let other = part(zxid(1, 3), &[zxid(3, 1), zxid(3, 2)]);
        assert_eq!(other.plan(zxid(2, 7)), SyncPlan::Snapshot);
        assert_eq!(other.plan(zxid(2, 0)), SyncPlan::Diff { after: zxid(2, 0) });
        let parted = part(zxid(1, 3), &[zxid(3, 2)]);
        assert_eq!(parted.plan(zxid(3, 1)), SyncPlan::Snapshot, "a hole");
        let next = part(at(4), &[at(5)]);
        assert!(next.continues(at(4)));
        assert!(!next.continues(at(3)) && !next.continues(at(5)));
        assert!(!part(at(4), &[]).continues(at(4)), "nothing comes next");
        assert!(part(at(5), &[zxid(3, 1)]).continues(zxid(3, 0)), "an epoch begins");
    }

    #[test]
    #[should_panic(expected = "does not follow")]
    fn a_hole_is_never_kept() {
        history(Zxid::ZERO, &[zxid(0, 1), zxid(0, 3)]);
    }

    use alloc::vec;
}
