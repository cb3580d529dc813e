//! What the other voters have said about their data, and what follows from it when a quorum has lost some.
//!
//! The README of this crate has the rules.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use zebu_proto::quorum::{EnsembleId, EnsembleIdentity, Inventory, Notification, PeerState, Vote};
use zebu_proto::{Epoch, Millis, Sid, Zxid};

/// A server that connects first repeats its last notification, however old that is. What it sends this much later is
/// its present state.
pub(crate) const STALE_MS: u64 = 500;
/// How long a voter counts as heard. By default, it sends or answers a notification at least every two seconds.
const HEARD_MS: u64 = 10_000;

/// The place of a history in an election: its `currentEpoch` and its last zxid.
pub(crate) type Rank = (Epoch, Zxid);

pub(crate) const fn rank(inventory: &Inventory) -> Rank {
    (inventory.current_epoch, inventory.last_zxid)
}

/// The candidates that a server does not elect, because it knows of better data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Bar {
    #[default]
    None,
    /// Those without any transaction.
    Empty,
    /// Those that rank lower.
    Below(Rank),
}

impl Bar {
    pub(crate) fn excludes(self, vote: &Vote) -> bool {
        match self {
            Self::None => false,
            Self::Empty => vote.zxid == Zxid::ZERO,
            Self::Below((epoch, zxid)) => (vote.peer_epoch, vote.zxid) < (i64::from(epoch.0), zxid),
        }
    }
}

/// The voters that may have committed data which the winner of an election lacks.
#[derive(Debug, Default)]
pub(crate) struct Rivals {
    pub(crate) all: BTreeSet<Sid>,
    /// One of them that would have won if it had a vote.
    pub(crate) ahead: Option<Sid>,
}

/// A voter and its data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holder {
    pub(crate) sid: Sid,
    pub(crate) identity: EnsembleIdentity,
    pub(crate) data: Inventory,
}

impl Holder {
    /// Returns whether nothing shows that this server belongs to another ensemble than `other`.
    fn fits(&self, other: &Self) -> bool {
        !self.identity.is_firm() || self.identity.id == other.identity.id
    }

    /// An accepted loss covers what the damaged voters of that ensemble have, but no intact or other history.
    fn is_given_up_by(&self, winner: &Self) -> bool {
        let is_same_history = self.fits(winner) && (winner.data.has_run_standalone || !self.data.has_run_standalone);
        winner.data.has_accepted_loss && !self.data.can_vote && is_same_history
    }

    /// Returns whether `winner` may lack committed data of this server. Only the zxids of one leader rule that out.
    fn may_exceed(&self, winner: &Self) -> bool {
        let (own, winners) = (self.data.last_zxid, winner.data.last_zxid);
        let has_run_apart = self.data.has_run_standalone || winner.data.has_run_standalone;
        let has_same_leader = self.fits(winner) && winner.fits(self) && own.epoch() == winners.epoch();
        has_run_apart || !has_same_leader || own > winners
    }
}

#[derive(Clone, Copy, Debug)]
struct Answer {
    first_at: Millis,
    at: Millis,
    /// Whether the answer cannot be older than this server's present election.
    is_current: bool,
    /// Whether this server has served since the answer.
    is_superseded: bool,
    /// `None` for Java and earlier releases.
    holder: Option<Holder>,
    leader: Option<Sid>,
    /// The epoch in the vote.
    peer_epoch: i64,
    is_firm: bool,
    last_zxid: Zxid,
}

impl Answer {
    /// Returns whether this can be an earlier state of the same voter. Before it had data, it may have had another id.
    fn may_precede(&self, other: &Self) -> bool {
        self.holder.zip(other.holder).is_some_and(|(own, others)| {
            let has_older_epoch =
                own.identity.id == others.identity.id && own.data.accepted_epoch < others.data.accepted_epoch;
            has_older_epoch || self.bar() == Bar::None && other.bar() != Bar::None
        })
    }

    /// Returns what this voter's data says against empty candidates.
    fn bar(&self) -> Bar {
        let has_data = self.last_zxid > Zxid::ZERO && self.last_zxid.counter() != 0;
        // A firm identity has a committed transaction, and a standalone server commits all that it logs.
        let has_commit = self.holder.is_some_and(|holder| holder.data.has_commit);
        if has_commit || self.is_firm || has_data && self.last_zxid.epoch() == Epoch(0) {
            Bar::Empty
        } else if has_data {
            // The transactions may be uncommitted, but a quorum has entered their epoch.
            Bar::Below((self.last_zxid.epoch(), Zxid::ZERO))
        } else {
            Bar::None
        }
    }
}

/// The last notification of each other voter.
#[derive(Debug, Default)]
pub(crate) struct RollCall {
    answers: BTreeMap<Sid, Answer>,
}

impl RollCall {
    pub(crate) fn note(
        &mut self,
        sid: Sid,
        notification: &Notification,
        identity: Option<EnsembleIdentity>,
        data: Option<Inventory>,
        now: Millis,
    ) {
        let (before, vote) = (self.answers.get(&sid), notification.vote);
        let holder = identity
            .zip(data)
            .map(|(identity, data)| Holder { sid, identity, data });
        let first_at = before.map_or(now, |before| before.first_at);
        let last_zxid = match data {
            Some(data) => data.last_zxid,
            None if vote.leader == sid || vote.zxid == Zxid::ZERO => vote.zxid,
            None => before.map_or(Zxid::ZERO, |before| before.last_zxid),
        };
        let answer = Answer {
            first_at,
            at: now,
            is_current: now.since(first_at) >= STALE_MS,
            is_superseded: false,
            holder,
            leader: (notification.state != PeerState::Looking).then_some(vote.leader),
            peer_epoch: vote.peer_epoch,
            is_firm: identity.is_some_and(EnsembleIdentity::is_firm),
            last_zxid,
        };
        // What was sent on an earlier connection can arrive just after a newer notification.
        if !before.is_some_and(|before| now.since(before.at) < STALE_MS && answer.may_precede(before)) {
            self.answers.insert(sid, answer);
        }
    }

    /// Makes the next decision wait for new answers of these voters.
    pub(crate) fn outdate(&mut self, is_meant: impl Fn(Sid) -> bool) {
        for (sid, answer) in &mut self.answers {
            answer.is_current &= !is_meant(*sid);
        }
    }

    /// Notes that this server serves. Voters that join the same leader send no new inventory.
    pub(crate) fn supersede(&mut self) {
        self.answers.values_mut().for_each(|answer| answer.is_superseded = true);
    }

    /// Returns the voters with committed data that `winner` may lack. Their silence since then changes nothing.
    pub(crate) fn rivals(&self, winner: &Holder, voters: &BTreeSet<Sid>) -> Rivals {
        let with_data = self
            .answers
            .values()
            .filter(|answer| !answer.is_superseded && answer.bar() == Bar::Empty);
        let holders = with_data.filter_map(|answer| answer.holder);
        let holders = holders.filter(|other| !other.is_given_up_by(winner));
        let mut rivals = holders.filter(|other| voters.contains(&other.sid) && other.may_exceed(winner));
        let is_ahead = |other: &Holder| !other.data.can_vote && rank(&other.data) > rank(&winner.data);
        Rivals {
            all: rivals.clone().map(|other| other.sid).collect(),
            ahead: rivals.find(is_ahead).map(|other| other.sid),
        }
    }

    /// Returns the voter whose data says most against empty candidates. Its silence since then changes nothing.
    pub(crate) fn best_data(&self, voters: &BTreeSet<Sid>) -> Option<(Sid, Bar)> {
        let answers = voters.iter().filter_map(|sid| Some((*sid, self.answers.get(sid)?)));
        let with_data = answers.filter(|(_, answer)| answer.bar() != Bar::None);
        let (sid, best) = with_data.max_by_key(|(_, answer)| (answer.bar() == Bar::Empty, answer.last_zxid))?;
        Some((sid, best.bar()))
    }

    /// Returns whether `sid` has said that it has no transaction.
    pub(crate) fn is_empty(&self, sid: Sid) -> bool {
        let answer = self.answers.get(&sid);
        answer.is_some_and(|answer| answer.holder.is_some() && !answer.is_firm && answer.last_zxid == Zxid::ZERO)
    }

    /// Returns whether `sid` has said that it is damaged and can read no transaction.
    pub(crate) fn has_lost_all(&self, sid: Sid) -> bool {
        let holder = self.answers.get(&sid).and_then(|answer| answer.holder);
        holder.is_some_and(|holder| !holder.data.can_vote && holder.data.last_zxid == Zxid::ZERO)
    }

    /// Returns whether `sid` has been heard at all.
    pub(crate) fn knows(&self, sid: Sid) -> bool {
        self.answers.contains_key(&sid)
    }

    /// Returns whether `sid` has been heard since this server last served.
    pub(crate) fn is_heard_in_outage(&self, sid: Sid) -> bool {
        self.answers.get(&sid).is_some_and(|answer| !answer.is_superseded)
    }

    /// Returns the leader that `sid` has named last.
    pub(crate) fn leader_of(&self, sid: Sid) -> Option<Sid> {
        self.answers.get(&sid)?.leader
    }

    pub(crate) fn last_zxid_of(&self, sid: Sid) -> Zxid {
        self.answers.get(&sid).map_or(Zxid::ZERO, |answer| answer.last_zxid)
    }

    /// Returns whether `sid` has said that it has a leader and has not reached `epoch`: not before `from`, and since this
    /// server last began to serve. A server that shows its data must belong to ensemble `id`.
    pub(crate) fn has_older_leader(&self, sid: Sid, id: Option<EnsembleId>, epoch: Epoch, from: Millis) -> bool {
        let answer = self.answers.get(&sid);
        let answer = answer.filter(|answer| answer.at >= from && !answer.is_superseded && answer.leader.is_some());
        answer.is_some_and(|answer| match answer.holder {
            Some(Holder { identity, data, .. }) => {
                answer.is_firm && Some(identity.id) == id && data.can_vote && data.accepted_epoch < epoch
            }
            None => !answer.is_firm && (1..i64::from(epoch.0)).contains(&answer.peer_epoch),
        })
    }

    fn recent(&self, now: Millis) -> impl Iterator<Item = (&Answer, Holder)> {
        let recent = self
            .answers
            .values()
            .filter(move |answer| now.since(answer.at) < HEARD_MS);
        recent.filter_map(|answer| Some((answer, answer.holder?)))
    }

    /// Returns all voters, if `own` is one and has heard the others.
    pub(crate) fn all(&self, own: Holder, voters: &BTreeSet<Sid>, now: Millis) -> Option<AllVoters> {
        let others = || self.recent(now).filter(|(_, other)| voters.contains(&other.sid));
        let holders: Vec<Holder> = others().map(|(_, other)| other).chain([own]).collect();
        (voters.contains(&own.sid) && holders.len() == voters.len()).then(|| AllVoters {
            are_waiting: others().all(|(answer, other)| answer.is_current && other.data.is_looking),
            holders,
        })
    }

    /// Returns whether `leader` comes from an election that gave up what the damaged server `own` cannot read.
    pub(crate) fn excuses(&self, leader: Sid, own: Holder, now: Millis) -> bool {
        self.recent(now).any(|(answer, other)| {
            let has_decided =
                other.data.has_accepted_loss || other.sid == leader && other.data.is_copy && own.data.is_copy;
            has_decided
                && answer.leader.is_none_or(|chosen| chosen == leader)
                && own.fits(&other)
                && own.data.last_zxid <= other.data.last_zxid
        })
    }
}

/// Every voter of the list, with its data.
pub(crate) struct AllVoters {
    holders: Vec<Holder>,
    /// Whether the others are known to be without a leader now.
    pub(crate) are_waiting: bool,
}

impl AllVoters {
    fn fit(&self, one: &Holder) -> bool {
        self.holders.iter().all(|other| other.fits(one))
    }

    /// The highest epoch that a voter of the ensemble of `own` has accepted.
    pub(crate) fn accepted_epoch(&self, own: &Holder) -> Epoch {
        let epochs = self.holders.iter().filter(|other| other.fits(own) || own.fits(other));
        epochs.map(|other| other.data.accepted_epoch).max().unwrap_or_default()
    }

    /// Returns the longest copy that may lead, if all voters are copies from one ensemble and some end before their markers.
    pub(crate) fn longest_copy(&self, may_lead: impl Fn(Sid) -> bool) -> Option<Holder> {
        let holders = || self.holders.iter().copied();
        let order = |one: &Holder| (one.data.last_zxid, one.data.can_vote, one.sid);
        let is_stuck = holders().all(|one| one.data.is_copy) && holders().any(|one| !one.data.can_vote);
        holders()
            .filter(|one| may_lead(one.sid))
            .max_by_key(order)
            .filter(|longest| is_stuck && self.fit(longest))
    }

    /// Returns the best history that has a vote and may lead, if a loss is accepted.
    pub(crate) fn accepted_history(&self, may_lead: impl Fn(Sid) -> bool) -> Option<Rank> {
        self.holders
            .iter()
            .find(|one| one.data.has_accepted_loss && self.fit(one))?;
        let voting = self.holders.iter().filter(|one| one.data.can_vote && may_lead(one.sid));
        voting.map(|one| rank(&one.data)).max()
    }

    /// Returns whether no damaged voter that `counts` can read more than this history.
    pub(crate) fn are_covered_by(&self, (_, last): Rank, counts: impl Fn(Sid) -> bool) -> bool {
        self.holders
            .iter()
            .all(|one| one.data.can_vote || one.data.last_zxid <= last || !counts(one.sid))
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::quorum::Firmness;

    use super::*;

    /// Returns three short copies that end with 10, 20 and 30, after `change`.
    fn copies(change: impl FnOnce(&mut [Holder])) -> AllVoters {
        let copy = |sid| Holder {
            sid: Sid(sid),
            identity: EnsembleIdentity {
                id: EnsembleId(1),
                firmness: Firmness::Founded,
            },
            data: Inventory {
                last_zxid: Zxid(10 * sid),
                current_epoch: Epoch(0),
                accepted_epoch: Epoch(1),
                is_looking: true,
                can_vote: false,
                is_copy: true,
                has_accepted_loss: false,
                has_commit: true,
                has_run_standalone: false,
            },
        };
        let mut holders: Vec<_> = (1..=3).map(copy).collect();
        change(&mut holders);
        AllVoters {
            holders,
            are_waiting: true,
        }
    }

    #[test]
    fn the_longest_copy_starts_only_among_copies_of_one_ensemble() {
        let longest = |all: AllVoters| all.longest_copy(|_| true).map(|longest| longest.sid);
        assert_eq!(longest(copies(|_| {})), Some(Sid(3)));
        let with_weight = copies(|_| {}).longest_copy(|sid| sid != Sid(3));
        assert_eq!(with_weight.map(|longest| longest.sid), Some(Sid(2)));
        assert_eq!(longest(copies(|all| all[0].data.is_copy = false)), None);
        assert_eq!(longest(copies(|all| all[0].identity.id = EnsembleId(2))), None);
    }

    #[test]
    fn only_a_shorter_history_from_the_same_leader_is_no_rival() {
        let may_exceed = |change: fn(&mut Holder, &mut Holder)| {
            let all = copies(|all| all.iter_mut().for_each(|one| one.data.can_vote = true)).holders;
            let (mut other, mut winner) = (all[0], all[1]);
            change(&mut other, &mut winner);
            other.may_exceed(&winner)
        };
        assert!(!may_exceed(|_, _| {}));
        assert!(may_exceed(|other, _| other.data.last_zxid = Zxid(21)));
        assert!(may_exceed(|other, _| other.identity.id = EnsembleId(2)));
        assert!(may_exceed(|other, _| other.data.has_run_standalone = true));
        assert!(may_exceed(|_, winner| winner.data.has_run_standalone = true));
        assert!(may_exceed(
            |_, winner| winner.data.last_zxid = Zxid::epoch_start(Epoch(1))
        ));
    }

    #[test]
    fn an_accepted_loss_leaves_other_histories_as_rivals() {
        let is_given_up = |change: fn(&mut Holder)| {
            let mut all = copies(|all| all[1].data.has_accepted_loss = true).holders;
            change(&mut all[0]);
            all[0].is_given_up_by(&all[1])
        };
        assert!(is_given_up(|_| {}));
        assert!(!is_given_up(|other| other.data.can_vote = true));
        assert!(!is_given_up(|other| other.identity.id = EnsembleId(2)));
        assert!(!is_given_up(|other| other.data.has_run_standalone = true));
    }

    #[test]
    fn an_accepted_loss_covers_one_ensemble_and_nothing_that_can_be_read() {
        let accepted = |on: usize, first_id| {
            let all = copies(|all| {
                (all[on].data.has_accepted_loss, all[on].data.can_vote) = (true, true);
                all[0].identity.id = EnsembleId(first_id);
            });
            all.accepted_history(|_| true)
                .filter(|best| all.are_covered_by(*best, |_| true))
        };
        assert_eq!(accepted(2, 1), Some((Epoch(0), Zxid(30))));
        assert_eq!((accepted(1, 1), accepted(2, 2)), (None, None));
    }
}
