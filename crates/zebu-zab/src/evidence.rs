//! Compares the history of a learner with that of its leader, before the learner accepts anything.
//!
//! Zxids alone cannot show that two histories differ: an ensemble that begins anew uses the same ones again. The leader
//! therefore sends a [`Testimony`]. A learner refuses only on proof, because it then stays out until an operator acts.
//! The leader must prove that it has the writes of a standalone server, and those for which it was refused before.

use zebu_proto::quorum::{CommitMark, EnsembleId, EnsembleIdentity, Firmness, Testimony};
use zebu_proto::{Epoch, Zxid};

use crate::history::{Proposal, RecentHistory};
use crate::past::Past;

/// Length of the session, cxid, zxid and time with which each transaction begins. Servers of different releases may
/// encode the rest differently.
const HEADER_BYTES: usize = 28;

/// Why a server does not join the leader that the others follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// The firm identities differ, or a Java leader stays in an epoch that this server has left behind.
    OtherEnsemble,
    /// The leader has another transaction with the same zxid.
    OtherTransaction(Zxid),
    /// The leader lacks this transaction, which cannot be an uncommitted one of its own history.
    Lacks(Zxid),
    /// The leader must prove that it has this transaction, and its log does not reach back to it.
    Unproven(Zxid),
    /// A leader without a testimony stays behind this transaction, which it must have. That ends if it gets there.
    Ahead(Zxid),
}

impl Mismatch {
    /// Returns the transaction that the leader has failed to show. Every later leader must prove that it has it.
    #[must_use]
    pub const fn lacked(self) -> Option<Zxid> {
        match self {
            Self::OtherEnsemble => None,
            Self::OtherTransaction(zxid) | Self::Lacks(zxid) | Self::Unproven(zxid) | Self::Ahead(zxid) => Some(zxid),
        }
    }
}

/// What a learner concludes from a [`Testimony`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The leader has all of the learner's history, so the learner's files may be deleted.
    Contained,
    /// The learner does as the leader says, but keeps the files that a tree replaces.
    #[default]
    Unknown,
    /// Like `Unknown`, and the learner needs the whole tree, because transactions might continue another history.
    Doubtful,
    /// The winner of an election lacks a committed transaction. The learner reports its history, which normally makes the
    /// winner give up, and takes nothing from it.
    Outdated,
    /// The learner must not join.
    Foreign(Mismatch),
}

/// Rule 6: returns whether a server with the identity `own` knows that `other` belongs to another history.
///
/// Two firm identities of one history exist only if the voters have forgotten the first while its holder was away, and
/// have agreed on a second. That needs all voters, so the holder is an observer. The second is never `Founded`.
pub(crate) fn is_foreign(own: Option<EnsembleIdentity>, is_observer: bool, other: Option<EnsembleIdentity>) -> bool {
    let (Some(own), Some(other)) = (own, other) else {
        return false;
    };
    own.id != other.id && own.is_firm() && other.is_firm() && (!is_observer || other.firmness == Firmness::Founded)
}

/// Returns whether an ensemble got its id from a restore into `epoch`. The lower half of such an id is the epoch.
#[must_use]
pub fn is_restored_into(id: EnsembleId, epoch: Epoch) -> bool {
    epoch_of_restore(id) == epoch
}

fn epoch_of_restore(id: EnsembleId) -> Epoch {
    Epoch(u32::try_from(id.0 & u64::from(u32::MAX)).unwrap_or(0))
}

/// Returns the transaction in `entries` with the highest zxid that is not after `zxid`.
pub(crate) fn nearest<'a>(entries: impl Iterator<Item = &'a Proposal>, zxid: Zxid) -> Option<&'a Proposal> {
    entries.take_while(|entry| entry.zxid <= zxid).last()
}

/// Returns the FNV-1a hash of a transaction's header.
pub(crate) fn checksum(txn: &[u8]) -> u32 {
    let header = txn.iter().take(HEADER_BYTES);
    header.fold(0x811c_9dc5, |sum, byte| {
        (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}

/// What a learner knows about its own history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnSide<'a> {
    pub(crate) identity: Option<EnsembleIdentity>,
    pub(crate) is_observer: bool,
    pub(crate) committed: Option<CommitMark>,
    pub(crate) past: Past,
    /// Whether it vouches for its history, and knows some of it to be committed.
    pub(crate) has_commit: bool,
    pub(crate) is_voter: bool,
    /// Whether `history` is what is left of damaged logs, so that a transaction may be missing from its middle.
    pub(crate) may_have_gaps: bool,
    pub(crate) history: &'a RecentHistory,
}

impl OwnSide<'_> {
    /// Rule 9: judges the testimony of the leader of `epoch`, which must not be below the learner's accepted epoch.
    pub(crate) fn judge(&self, epoch: Epoch, testimony: &Testimony) -> Verdict {
        let last = self.history.last();
        if last == Zxid::ZERO {
            return Verdict::Contained;
        }
        // An observer master may be behind its observer, and a winner without a quorum behind its voters.
        let has_all = Epoch(u32::MAX);
        let is_final = testimony.is_established && !self.is_observer;
        let complete_before = if is_final { has_all } else { testimony.complete_before };
        let is_same_tree = testimony.digest.is_some() && testimony.digest == self.history.digest_at(last);
        if let Some(mismatch) = self.mismatch(epoch, testimony, complete_before) {
            return Verdict::Foreign(mismatch);
        }
        if !testimony.is_established && self.mismatch(epoch, testimony, has_all).is_some() {
            return Verdict::Outdated;
        }
        let (own, leaders) = (self.identity.filter(|own| own.is_firm()), testimony.identity);
        let is_same = own.is_some_and(|own| own.id == leaders.id);
        match testimony.nearest {
            // A zxid with the counter 0 stands for the transaction before it, whichever that is.
            Some(nearest) if nearest < last && (last.counter() != 0 || is_same_tree) => Verdict::Unknown,
            Some(_) if self.is_same_transaction(testimony) == Some(true) => Verdict::Contained,
            // Standalone servers use the same zxids for different changes of sessions and quotas, which no digest shows.
            Some(_) if is_same_tree && self.is_private(leaders) => Verdict::Doubtful,
            Some(_) if is_same_tree => Verdict::Contained,
            // The identity alone proves nothing, because the others may have been set back to older copies. But the
            // leader sends a tree, or a second testimony before its log.
            None if is_same => Verdict::Unknown,
            _ if own.is_some() || leaders.is_firm() => Verdict::Doubtful,
            // Without any firm identity, servers are just leaving Java. They trust zxids, as Java does.
            _ => Verdict::Unknown,
        }
    }

    /// Rule 10: returns whether `testimony` leaves open what became of this server's writes outside the leader's ensemble.
    pub(crate) fn needs_proof(&self, current_epoch: Epoch, testimony: &Testimony) -> bool {
        let has_joined = current_epoch > Epoch(0) && self.past.standalone_after.is_none();
        let is_private = self.is_private(testimony.identity) && !has_joined;
        (is_private || self.has_parted_from(testimony))
            && testimony.nearest.is_none()
            && self.history.last() != Zxid::ZERO
    }

    /// Returns whether this history has left the leader's for good, so that no part of it is the leader's uncommitted tail.
    /// All voters have held a firm id. If this one has since written under another, it was restored without its markers. One
    /// without markers can tell that it was left out of a restore.
    pub(crate) fn has_parted_from(&self, testimony: &Testimony) -> bool {
        let (leaders, restored) = (testimony.identity, epoch_of_restore(testimony.identity.id));
        let is_left_out = self.history.last().epoch() < restored && restored <= testimony.complete_before;
        let is_other = self
            .identity
            .map_or(is_left_out, |own| self.is_voter && own.id != leaders.id);
        self.has_commit && leaders.is_firm() && is_other
    }

    /// Returns whether a standalone server wrote the end of this history, and it has not been in the leader's ensemble since.
    fn is_private(&self, leaders: EnsembleIdentity) -> bool {
        let has_joined = self.identity.is_some_and(|own| own.id == leaders.id);
        self.past.standalone_after.is_some() || self.past.ends_standalone(self.history.last()) && !has_joined
    }

    /// Returns whether the leader has this server's history at least up to `zxid`.
    pub(crate) fn is_shown(&self, zxid: Zxid, testimony: &Testimony) -> bool {
        testimony.nearest >= Some(zxid) && self.is_same_transaction(testimony) == Some(true)
    }

    /// Rule 9: holds the leader to all that was committed in the epochs before `complete_before`.
    fn mismatch(&self, epoch: Epoch, testimony: &Testimony, complete_before: Epoch) -> Option<Mismatch> {
        if is_foreign(self.identity, self.is_observer, Some(testimony.identity)) {
            return Some(Mismatch::OtherEnsemble);
        }
        let last = self.history.last();
        if last.epoch() == Epoch(0) && testimony.identity.firmness == Firmness::Founded {
            return Some(Mismatch::Lacks(last));
        }
        if self.is_ahead_of_other(epoch, testimony) {
            return Some(Mismatch::Lacks(last));
        }
        let nearest = testimony.nearest?;
        // Between members, different digests may only mean a wrong tree, which must stay repairable.
        let digests = testimony.digest.zip(self.history.digest_at(nearest));
        let digests = digests.filter(|_| self.past.ends_standalone(last));
        let is_same_tree = digests.map(|(leaders, own)| leaders == own);
        // The leader of `last` had all that was committed before its epoch, and nothing else from that time survives.
        let is_skipped =
            self.history.base() < nearest && self.history.last_until(nearest) < nearest && nearest.counter() != 0;
        let is_superseded = is_skipped && !self.may_have_gaps && last.counter() != 0 && last.epoch() < complete_before;
        if is_superseded || self.is_same_transaction(testimony).or(is_same_tree) == Some(false) {
            return Some(Mismatch::OtherTransaction(nearest));
        }
        self.lacking(epoch, testimony, complete_before).map(Mismatch::Lacks)
    }

    /// Returns whether this server has a transaction from after the epoch of a leader with another id. An election sends only
    /// damaged servers to such a leader. One with the same id may just be deposed.
    fn is_ahead_of_other(&self, epoch: Epoch, testimony: &Testimony) -> bool {
        let (last, leaders) = (self.history.last(), testimony.identity);
        let is_other = self.identity.is_some_and(|own| own.is_firm() && own.id != leaders.id);
        is_other && testimony.is_established && epoch < last.epoch() && last.counter() != 0
    }

    /// Rule 9: returns a committed transaction that comes after all that the leader has in common with this server.
    fn lacking(&self, epoch: Epoch, testimony: &Testimony, complete_before: Epoch) -> Option<Zxid> {
        let (last, nearest) = (self.history.last(), testimony.nearest?);
        // A firm identity has a committed transaction, even if this server has not noted which one.
        let is_firm = self.identity.is_some_and(EnsembleIdentity::is_firm);
        if (is_firm || self.past.has_commit) && nearest == Zxid::ZERO && epoch < complete_before {
            return Some(last);
        }
        // A zxid with the counter 0 names no transaction.
        let is_lacking = |mark: &CommitMark| {
            (nearest < mark.zxid && mark.zxid <= last && mark.zxid.counter() != 0) && mark.epoch < complete_before
        };
        // A standalone server commits all that it logs, and a leader has every proposal of its own epoch.
        let is_all_owed = self.past.ends_standalone(last) || self.has_parted_from(testimony) || last.epoch() == epoch;
        let whole = is_all_owed.then_some(CommitMark {
            zxid: last,
            epoch: last.epoch(),
        });
        // No leader proposes before the history of all earlier epochs is committed.
        let earlier = (last.counter() != 0).then(|| CommitMark {
            zxid: self.history.last_until(Zxid::epoch_start(last.epoch())),
            epoch: last.epoch(),
        });
        let earlier = earlier.filter(|mark| mark.zxid.epoch() < mark.epoch);
        let lacking = [self.committed, whole, earlier].into_iter().flatten().find(is_lacking);
        lacking.map(|mark| mark.zxid)
    }

    /// Returns `None` unless both sides have the transaction `testimony.nearest` in memory.
    fn is_same_transaction(&self, testimony: &Testimony) -> Option<bool> {
        let (zxid, leaders) = (testimony.nearest?, testimony.checksum?);
        let own = nearest(self.history.after(Zxid::ZERO), zxid).filter(|own| own.zxid == zxid)?;
        Some(checksum(&own.txn) == leaders)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use Firmness::{Agreed, Founded, Tentative};

    const fn zxid(epoch: i64, counter: i64) -> Zxid {
        Zxid(epoch << 32 | counter)
    }

    const fn identity(id: u64, firmness: Firmness) -> EnsembleIdentity {
        let id = EnsembleId(id);
        EnsembleIdentity { id, firmness }
    }

    fn txn(zxid: Zxid) -> Proposal {
        let txn = Bytes::from_static(b"own");
        Proposal { zxid, txn }
    }

    /// The testimony of the established leader of epoch 3.
    const fn leader(identity: EnsembleIdentity, nearest: Option<Zxid>) -> Testimony {
        Testimony {
            identity,
            is_established: true,
            complete_before: Epoch(4),
            nearest,
            checksum: None,
            digest: None,
        }
    }

    /// Judges as a voter with ten transactions of `epoch`, of which the leader of epoch 2 has committed five.
    fn judge(identity: Option<EnsembleIdentity>, epoch: i64, testimony: Testimony) -> Verdict {
        let mut history = RecentHistory::new(zxid(epoch, 0), 500);
        (1..=10).for_each(|counter| history.push(txn(zxid(epoch, counter))));
        let mark = CommitMark {
            zxid: zxid(epoch, 5),
            epoch: Epoch(2),
        };
        let own = OwnSide {
            identity,
            is_observer: false,
            past: Past::default(),
            has_commit: false,
            is_voter: true,
            may_have_gaps: false,
            committed: identity.filter(|own| own.is_firm()).map(|_| mark),
            history: &history,
        };
        own.judge(Epoch(3), &testimony)
    }

    #[test]
    fn only_two_firm_identities_are_foreign_to_each_other() {
        let check = |own, is_observer, other| is_foreign(Some(identity(1, own)), is_observer, Some(identity(2, other)));
        assert!(check(Agreed, false, Agreed) && check(Founded, false, Agreed) && check(Agreed, true, Founded));
        assert!(!check(Tentative, false, Founded) && !check(Founded, false, Tentative));
        assert!(!check(Founded, true, Agreed), "the voters may have agreed without it");
        assert!(!is_foreign(
            Some(identity(1, Agreed)),
            false,
            Some(identity(1, Founded))
        ));
        assert!(!is_foreign(Some(identity(1, Agreed)), false, None));
    }

    #[test]
    fn a_tail_may_be_cut_but_no_committed_transaction() {
        let own = identity(1, Founded);
        let with = |counter| leader(own, Some(zxid(1, counter)));
        let same = Testimony {
            checksum: Some(checksum(&txn(zxid(1, 10)).txn)),
            ..with(10)
        };
        assert_eq!(judge(Some(own), 1, same), Verdict::Contained);
        assert_eq!(judge(Some(own), 1, with(10)), Verdict::Doubtful);
        assert_eq!(judge(Some(own), 1, with(5)), Verdict::Unknown);
        assert_eq!(judge(Some(own), 1, leader(own, None)), Verdict::Unknown);
        let lacks = Verdict::Foreign(Mismatch::Lacks(zxid(1, 5)));
        assert_eq!(judge(Some(own), 1, with(4)), lacks);
        let outdated = Testimony {
            complete_before: Epoch(2),
            is_established: false,
            ..with(4)
        };
        assert_eq!(judge(Some(own), 1, outdated), Verdict::Outdated);
    }

    #[test]
    fn a_history_without_identity_is_compared_by_its_transactions() {
        let founded = identity(2, Founded);
        let with = |checksum| Testimony {
            checksum: Some(checksum),
            ..leader(founded, Some(zxid(1, 10)))
        };
        let own = checksum(&txn(zxid(1, 10)).txn);
        assert_eq!(judge(None, 1, with(own)), Verdict::Contained);
        let other = Verdict::Foreign(Mismatch::OtherTransaction(zxid(1, 10)));
        assert_eq!(judge(None, 1, with(own ^ 1)), other);
        assert_eq!(judge(None, 1, leader(founded, None)), Verdict::Doubtful);
        assert_eq!(judge(None, 1, leader(identity(2, Tentative), None)), Verdict::Unknown);
    }

    #[test]
    fn a_transaction_that_is_only_in_a_snapshot_is_compared_by_the_digest() {
        let founded = identity(1, Founded);
        let judge = |last, own_digest, digest| {
            let mut history = RecentHistory::new(Zxid::ZERO, 500);
            history.restart_at_tree(last, own_digest);
            let own = OwnSide {
                identity: Some(founded),
                is_observer: false,
                past: Past::default(),
                has_commit: false,
                is_voter: true,
                may_have_gaps: false,
                committed: None,
                history: &history,
            };
            let testimony = Testimony {
                digest,
                ..leader(founded, Some(zxid(1, 10)))
            };
            own.judge(Epoch(3), &testimony)
        };
        assert_eq!(judge(zxid(1, 10), 7, Some(7)), Verdict::Contained);
        assert_eq!(judge(zxid(1, 10), 7, Some(8)), Verdict::Doubtful);
        assert_eq!(judge(zxid(1, 10), 0, None), Verdict::Doubtful);
        assert_eq!(judge(zxid(2, 0), 7, Some(7)), Verdict::Unknown);
        assert_eq!(judge(zxid(2, 0), 7, Some(8)), Verdict::Doubtful);
    }

    #[test]
    fn a_leader_must_have_all_of_its_own_epoch_and_all_that_a_standalone_server_wrote() {
        let lacks = |epoch| Verdict::Foreign(Mismatch::Lacks(zxid(epoch, 10)));
        let empty = leader(identity(2, Tentative), Some(Zxid::ZERO));
        assert_eq!(judge(None, 3, empty), lacks(3));
        assert_eq!(judge(None, 0, empty), lacks(0));
        assert_eq!(judge(None, 0, leader(identity(2, Founded), None)), lacks(0));
        assert_eq!(judge(None, 2, empty), Verdict::Unknown);
        assert_eq!(judge(Some(identity(1, Agreed)), 2, empty), lacks(2));
    }

    #[test]
    fn a_transaction_of_a_later_epoch_shows_that_those_before_it_are_committed() {
        let mut history = RecentHistory::new(zxid(1, 7), 500);
        history.push(txn(zxid(2, 1)));
        let own = OwnSide {
            identity: None,
            is_observer: false,
            past: Past::default(),
            has_commit: false,
            is_voter: true,
            may_have_gaps: false,
            committed: None,
            history: &history,
        };
        let judge = |counter| own.judge(Epoch(3), &leader(identity(2, Tentative), Some(zxid(1, counter))));
        assert_eq!(judge(6), Verdict::Foreign(Mismatch::Lacks(zxid(1, 7))));
        assert_eq!(judge(7), Verdict::Unknown);
    }
}
