//! What the other voters have said about their data, and what follows from it for an election.
//!
//! The README of this crate explains the rules. Their numbers are those of `HISTORIES.md` in `zebu-store`.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use zebu_proto::quorum::{EnsembleId, EnsembleIdentity, Firmness, Inventory, Notification, PeerState, Vote};
use zebu_proto::{Epoch, Millis, Sid, Zxid};

use crate::evidence::is_foreign;
use crate::history::NO_HISTORY;

/// A server that connects first repeats its last notification, however old that is. What it sends this much later is
/// its present state.
pub(crate) const STALE_MS: u64 = 500;
/// How long a voter counts as heard. By default, it sends or answers a notification at least every two seconds.
const HEARD_MS: u64 = 10_000;
/// A voter that was looking for a leader this shortly before an election counts as heard in it.
const JUST_HEARD_MS: u64 = 3000;

/// Returns the id that a server shows instead of `id` to voters that must not elect it.
pub(crate) const fn disguise_of(id: EnsembleId) -> EnsembleId {
    EnsembleId(!id.0)
}

/// The place of a history in an election: its `currentEpoch` and its last zxid.
pub(crate) type Rank = (Epoch, Zxid);

pub(crate) const fn rank(inventory: &Inventory) -> Rank {
    (inventory.current_epoch, inventory.last_zxid)
}

/// Rule 11: returns whether a candidate has transactions, or has been in an epoch of which a server knows nothing. A voter
/// that has stopped before the first transaction shows only its epoch.
pub(crate) fn shows_history(vote: &Vote, accepted: Epoch) -> bool {
    vote.zxid > Zxid::ZERO || vote.peer_epoch > i64::from(accepted.0)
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

    pub(crate) fn excludes_rank(self, (epoch, zxid): Rank) -> bool {
        let (leader, peer_epoch) = (Sid(0), i64::from(epoch.0));
        self.excludes(&Vote {
            leader,
            zxid,
            peer_epoch,
        })
    }
}

/// The voters that may have committed data which the winner of an election lacks.
#[derive(Debug, Default)]
pub(crate) struct Rivals {
    /// Empty voters wait for these.
    pub(crate) all: BTreeSet<Sid>,
    /// Those of them for which all voters wait.
    pub(crate) needed: BTreeSet<Sid>,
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

    fn is_foreign_to(&self, other: &Self) -> bool {
        is_foreign(Some(self.identity), false, Some(other.identity))
    }

    /// Rule 2: an accepted loss covers what the damaged voters of that ensemble have, but no intact or other history.
    fn is_given_up_by(&self, winner: &Self) -> bool {
        let is_same_history = self.fits(winner) && (winner.data.has_run_standalone || !self.data.has_run_standalone);
        winner.data.has_accepted_loss && !self.data.can_vote && is_same_history
    }

    /// Returns whether this server shows the id of `other`, or its disguise.
    fn shows_id_of(&self, other: &Self) -> bool {
        [other.identity.id, disguise_of(other.identity.id)].contains(&self.identity.id)
    }

    /// Rule 4: returns whether this server is known to have a committed transaction that `blank` lacks.
    fn differs_from(&self, blank: &Self) -> bool {
        // The first transaction of a founded history has an epoch, unlike that of a standalone server.
        let began_apart = self.data.last_zxid.epoch() == Epoch(0) && blank.identity.firmness == Firmness::Founded;
        let is_later = self.data.last_zxid.epoch() > blank.data.accepted_epoch;
        let is_refused = blank.data.refused == Some(self.identity.id);
        let has_proof = self.is_foreign_to(blank) || began_apart || is_later || is_refused;
        self.data.refused == Some(blank.identity.id) || has_proof && !self.shows_id_of(blank)
    }

    /// Rule 7: returns whether `winner` may lack committed data of this server. Only the zxids of one leader rule that out.
    /// A server that is probably just behind, or blank, counts only while it runs and can show which it is.
    fn may_exceed(&self, winner: &Self, runs: bool) -> bool {
        let (own, winners) = (self.data.last_zxid, winner.data.last_zxid);
        let has_run_apart = self.data.has_run_standalone || winner.data.has_run_standalone;
        let is_other = has_run_apart || self.data.has_refused || !self.fits(winner) || !winner.fits(self);
        if self.data.is_blank && !self.shows_id_of(winner) {
            return runs;
        }
        is_other || own > winners || runs && own.epoch() != winners.epoch()
    }

    /// Rule 5: returns whether `winner` may be an older copy of this server, which both made while standalone.
    fn may_be_original_of(&self, winner: &Self) -> bool {
        let have_run_standalone = self.data.has_run_standalone && winner.data.has_run_standalone;
        let has_more = self.data.can_vote && !self.data.is_blank && self.data.last_zxid > winner.data.last_zxid;
        let is_same_epoch = self.data.last_zxid.epoch() == winner.data.last_zxid.epoch();
        have_run_standalone && has_more && is_same_epoch && !self.is_foreign_to(winner)
    }

    /// Rules 4 and 5: returns whether no quorum may form without this server. `last_write` is that of the winner's clients.
    fn is_needed_by(&self, winner: &Self, last_write: Zxid, runs: bool) -> bool {
        let may_share_id = self.shows_id_of(winner) || !self.is_foreign_to(winner);
        let may_be_related = winner.data.last_zxid.epoch() > Epoch(0) && may_share_id;
        // Only by joining does a voter without a firm identity find out whether a blank winner must give way to it.
        let may_replace = winner.data.is_blank && !self.data.is_blank && !self.shows_id_of(winner);
        may_be_related && self.data.survivor_after >= Some(last_write) || may_replace && runs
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
    /// Whether the voter could not be reached since.
    is_gone: bool,
    /// `None` for Java.
    holder: Option<Holder>,
    leader: Option<Sid>,
    vote: Vote,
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

    /// Rule 8: returns whether this is the vote of an ensemble's first election, which makes its Java voter look empty. The
    /// voter repeats that vote for some milliseconds after it has lost the leader that it named in `before`.
    fn is_first_vote_again(&self, before: &Self) -> bool {
        let has_just_left = before.leader.is_some() && !before.is_gone && self.at.since(before.at) < HEARD_MS;
        let is_empty_vote = (self.leader, self.vote.zxid) == (None, Zxid::ZERO);
        self.holder.is_none() && has_just_left && is_empty_vote && self.vote.peer_epoch < before.vote.peer_epoch
    }

    /// Returns whether the voter was heard in this election, or was waiting outside when it began.
    fn is_of_this_election(&self, now: Millis) -> bool {
        !self.is_superseded || self.leader.is_none() && now.since(self.at) < JUST_HEARD_MS
    }

    /// Returns whether the voter is known to have no leader now.
    fn is_waiting(&self, now: Millis) -> bool {
        let is_looking = match self.holder {
            Some(holder) => holder.data.is_looking,
            // Only its vote shows what Java has.
            None => self.vote != Vote::NONE,
        };
        is_looking && self.leader.is_none() && self.is_current && now.since(self.at) < HEARD_MS
    }

    /// Returns the history for which the voter vouches. Java names the best that it has heard of.
    fn vouched_rank(&self) -> Option<Rank> {
        match self.holder {
            Some(Holder { data, .. }) => data.can_vote.then(|| rank(&data)),
            None => Some((Epoch(self.vote.peer_epoch.try_into().ok()?), self.vote.zxid)),
        }
    }

    /// Rules 3 and 4: returns what this voter's data says against empty candidates.
    fn bar(&self) -> Bar {
        let has_data = self.last_zxid > Zxid::ZERO && self.last_zxid.counter() != 0;
        // A firm identity has a committed transaction, and a standalone server commits all that it logs.
        let has_commit = self.holder.is_some_and(|holder| holder.data.has_commit);
        match self.last_zxid.epoch() {
            _ if has_commit || self.is_firm => Bar::Empty,
            _ if !has_data => Bar::None,
            Epoch(0) => Bar::Empty,
            // The transactions may be uncommitted, but a quorum has entered their epoch.
            epoch => Bar::Below((epoch, Zxid::ZERO)),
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
        let holder = Option::zip(identity, data).map(|(identity, data)| Holder { sid, identity, data });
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
            is_gone: false,
            holder,
            leader: (notification.state != PeerState::Looking).then_some(vote.leader),
            vote,
            is_firm: identity.is_some_and(EnsembleIdentity::is_firm),
            last_zxid,
        };
        // What was sent on an earlier connection can arrive just after a newer notification.
        let is_late = |before: &Answer| now.since(before.at) < STALE_MS && answer.may_precede(before);
        if !before.is_some_and(|before| is_late(before) || answer.is_first_vote_again(before)) {
            self.answers.insert(sid, answer);
        }
    }

    /// Makes the next decision wait for new answers.
    pub(crate) fn outdate(&mut self) {
        self.answers.values_mut().for_each(|answer| answer.is_current = false);
    }

    pub(crate) fn note_unreachable(&mut self, sid: Sid) {
        if let Some(answer) = self.answers.get_mut(&sid) {
            (answer.is_current, answer.is_gone) = (false, true);
        }
    }

    /// Notes that this server serves. Voters that join the same leader send no new inventory.
    pub(crate) fn supersede(&mut self) {
        self.answers.values_mut().for_each(|answer| answer.is_superseded = true);
    }

    /// Returns the answers since this server last served.
    fn unsuperseded(&self) -> impl Iterator<Item = &Answer> {
        self.answers.values().filter(|answer| !answer.is_superseded)
    }

    /// Returns the zebu voters that were heard since this server last served, and whether each has a leader.
    pub(crate) fn heard<'a>(&'a self, voters: &'a BTreeSet<Sid>) -> impl Iterator<Item = (Holder, bool)> + 'a {
        let heard = self
            .unsuperseded()
            .filter_map(|it| Some((it.holder?, it.leader.is_some())));
        heard.filter(|(holder, _)| voters.contains(&holder.sid))
    }

    /// Returns the zebu voters of this election that have committed data.
    fn with_commits(&self, voters: &BTreeSet<Sid>, now: Millis) -> impl Iterator<Item = (Holder, &Answer)> + Clone {
        let answers = self.answers_of(voters);
        let counted = answers.filter(move |answer| answer.is_of_this_election(now) && answer.bar() == Bar::Empty);
        counted.filter_map(|answer| Some((answer.holder?, answer)))
    }

    /// Returns the voters whose data may count instead of that of `winner`, whose clients have last written at `last_write`.
    pub(crate) fn rivals(&self, winner: &Holder, last_write: Zxid, voters: &BTreeSet<Sid>, now: Millis) -> Rivals {
        let mut rivals = Rivals::default();
        let others = self.with_commits(voters, now);
        for (other, answer) in others.filter(|(other, _)| !other.is_given_up_by(winner)) {
            let runs = !answer.is_gone && now.since(answer.at) < HEARD_MS;
            // A copy cannot prove its origin once the log of that time is purged. So only a proof of the opposite counts.
            let mut judges = self.heard(voters).map(|(judge, _)| judge).chain([*winner]);
            let is_disproved = judges.any(|judge| judge.data.refused == Some(other.identity.id));
            let is_needed =
                other.is_needed_by(winner, last_write, runs) || other.may_be_original_of(winner) && !is_disproved;
            if is_needed || !answer.is_superseded && other.may_exceed(winner, runs) {
                let is_ahead = !other.data.can_vote && rank(&other.data) > rank(&winner.data);
                rivals.all.insert(other.sid);
                rivals.needed.extend(is_needed.then_some(other.sid));
                rivals.ahead = rivals.ahead.or(is_ahead.then_some(other.sid));
            }
        }
        rivals
    }

    /// Rule 4: returns the voter to which the blank history of `own` gives way. `before` is the last result, which lasts
    /// while that voter shows data: it may not repeat its proof.
    pub(crate) fn better_than_blank(
        &self,
        own: &Holder,
        is_leading: bool,
        before: Option<Sid>,
        voters: &BTreeSet<Sid>,
        now: Millis,
    ) -> Option<Sid> {
        let others = self.with_commits(voters, now);
        // Of two blank histories, the one that has a leader stays, or else the one with the higher id.
        let wins_among_blanks = |other: &Holder, answer: &Answer| {
            !is_leading && (answer.leader.is_some() || other.identity.id.0 > own.identity.id.0)
        };
        let is_better = |(other, answer): &(Holder, &Answer)| {
            Some(other.sid) == before
                || other.differs_from(own) && (!other.data.is_blank || wins_among_blanks(other, answer))
        };
        let (better, _) = others
            .clone()
            .filter(is_better)
            .min_by_key(|(it, _)| it.data.is_blank)?;
        // Within one history Zab decides. Java does not say to which one it belongs.
        let has_own_znodes = others.filter(|other| !is_better(other)).any(|(other, _)| {
            !other.data.is_blank && other.shows_id_of(own) && other.identity.id != better.identity.id
        });
        let mut java = self.unsuperseded().filter(|answer| answer.holder.is_none());
        let may_be_with_java = java.any(|answer| answer.leader.is_none() && answer.bar() != Bar::None);
        (!has_own_znodes && !may_be_with_java).then_some(better.sid)
    }

    /// Returns whether a voter has said that it leads with a blank history, which must give way to that of `own`.
    pub(crate) fn has_blank_leader(&self, own: &Holder) -> bool {
        let leading = |answer: &Answer| answer.holder.filter(|holder| answer.leader == Some(holder.sid));
        let mut leaders = self.unsuperseded().filter_map(leading);
        leaders.any(|leader| leader.data.is_blank && own.differs_from(&leader))
    }

    /// Returns a voter that has said since this server last served that it has refused a leader.
    pub(crate) fn refuser(&self) -> Option<Sid> {
        let mut holders = self.unsuperseded().filter_map(|answer| answer.holder);
        holders.find(|holder| holder.data.has_refused).map(|holder| holder.sid)
    }

    /// Rule 4: returns the voter whose data says most against empty candidates. Its silence since then changes nothing.
    pub(crate) fn best_data(&self, voters: &BTreeSet<Sid>) -> Option<(Sid, Bar)> {
        let answers = voters.iter().filter_map(|sid| Some((*sid, self.answers.get(sid)?)));
        let with_data = answers.filter(|(_, answer)| answer.bar() != Bar::None);
        let (sid, best) = with_data.max_by_key(|(_, answer)| (answer.bar() == Bar::Empty, answer.last_zxid))?;
        Some((sid, best.bar()))
    }

    fn answers_of(&self, voters: &BTreeSet<Sid>) -> impl Iterator<Item = &Answer> + Clone {
        voters.iter().filter_map(|sid| self.answers.get(sid))
    }

    /// Rule 11: returns whether one of `voters` has shown that an ensemble exists. See [`shows_history`].
    pub(crate) fn shows_history(&self, voters: &BTreeSet<Sid>, accepted: Epoch) -> bool {
        self.answers_of(voters).any(|answer| {
            let has_later_epoch = answer.holder.is_some_and(|holder| holder.data.current_epoch > accepted);
            answer.bar() != Bar::None || has_later_epoch || shows_history(&answer.vote, accepted)
        })
    }

    /// Returns whether one of `voters` has a firm identity other than `id`.
    pub(crate) fn has_other_ensemble(&self, voters: &BTreeSet<Sid>, id: Option<EnsembleId>) -> bool {
        let mut holders = self.answers_of(voters).filter_map(|answer| answer.holder);
        holders.any(|holder| holder.identity.is_firm() && Some(holder.identity.id) != id)
    }

    pub(crate) fn is_waiting(&self, sid: Sid, now: Millis) -> bool {
        self.answers.get(&sid).is_some_and(|answer| answer.is_waiting(now))
    }

    /// Rule 11: returns the best history among `voters`, if all of them wait for a leader. Once an operator has accepted a
    /// loss on one of them, those that do not answer are given up.
    pub(crate) fn best_of_waiting(&self, voters: &BTreeSet<Sid>, now: Millis) -> Option<Rank> {
        let waiting = self.answers_of(voters).filter(|answer| answer.is_waiting(now));
        let has_accepted_loss = |answer: &Answer| answer.holder.is_some_and(|holder| holder.data.has_accepted_loss);
        let are_enough = waiting.clone().count() == voters.len() || waiting.clone().any(has_accepted_loss);
        are_enough.then(|| waiting.filter_map(Answer::vouched_rank).max().unwrap_or_default())
    }

    /// Returns whether a voter has just said that it leads with a history that ranks below `least`.
    pub(crate) fn has_leader_below(&self, least: Rank, now: Millis) -> bool {
        self.answers.iter().any(|(sid, answer)| {
            answer.leader == Some(*sid) && now.since(answer.at) < HEARD_MS && Bar::Below(least).excludes(&answer.vote)
        })
    }

    /// Returns whether a voter has just said that it is empty, and does not vote.
    pub(crate) fn has_unfilled_voter(&self, now: Millis) -> bool {
        self.recent(now).any(|(_, holder)| self.is_unfilled(holder.sid))
    }

    /// Returns whether `sid` has last said that it is empty, and does not vote.
    pub(crate) fn is_unfilled(&self, sid: Sid) -> bool {
        self.answers.get(&sid).is_some_and(|answer| {
            let would_vote = answer.holder.is_some_and(|holder| holder.data.can_vote);
            answer.vote.zxid == NO_HISTORY && would_vote && !answer.is_gone
        })
    }

    /// Returns whether `sid` has said that it has no transaction.
    pub(crate) fn is_empty(&self, sid: Sid) -> bool {
        let answer = self.answers.get(&sid);
        answer.is_some_and(|answer| answer.holder.is_some() && !answer.is_firm && answer.last_zxid == Zxid::ZERO)
    }

    /// Returns what `sid` has said about its data. Java says nothing.
    pub(crate) fn data_of(&self, sid: Sid) -> Option<Inventory> {
        Some(self.answers.get(&sid)?.holder?.data)
    }

    /// Returns whether `sid` has been heard at all.
    pub(crate) fn knows(&self, sid: Sid) -> bool {
        self.answers.contains_key(&sid)
    }

    /// Returns the leader that `sid` has named last.
    pub(crate) fn leader_of(&self, sid: Sid) -> Option<Sid> {
        self.answers.get(&sid)?.leader
    }

    /// Returns whether `sid` may have a firm identity, and a history that ends before `zxid`.
    pub(crate) fn may_be_firm_before(&self, sid: Sid, zxid: Zxid) -> bool {
        let answer = self.answers.get(&sid);
        answer.map_or(zxid > Zxid::ZERO, |answer| answer.is_firm && answer.last_zxid < zxid)
    }

    /// Rule 8: returns whether `sid` may elect server `own`, which ends with `last` and has refused a history. Java voters
    /// follow any quorum, so all that run must be empty. They show that only by their first vote.
    pub(crate) fn may_elect_refuser(&self, sid: Sid, own: Sid, last: Zxid) -> bool {
        let is_empty = |it: &Answer| it.vote.leader == own || (it.leader, it.vote.zxid) == (None, Zxid::ZERO);
        let java = self.answers.iter().filter(|(sid, _)| self.runs_java(**sid));
        self.answers.get(&sid).is_some_and(|answer| match answer.holder {
            Some(Holder { data, .. }) => data.is_blank || !(Zxid(1)..last).contains(&data.last_zxid),
            None => java.map(|(_, it)| it).chain([answer]).all(is_empty),
        })
    }

    /// Returns whether `sid` was heard, has said nothing about its data, and has not been unreachable since.
    pub(crate) fn runs_java(&self, sid: Sid) -> bool {
        let answer = self.answers.get(&sid);
        answer.is_some_and(|answer| answer.holder.is_none() && !answer.is_gone)
    }

    /// Returns the leader of `sid`, if that voter runs Java and so has no identity of its own.
    pub(crate) fn leader_of_java(&self, sid: Sid) -> Option<Sid> {
        self.answers.get(&sid).filter(|answer| answer.holder.is_none())?.leader
    }

    /// Rule 9: returns whether `sid` has said that it has a leader and has not reached `epoch`: not before `from`, and since
    /// this server last began to serve. A server with a firm identity must belong to ensemble `id`.
    pub(crate) fn has_older_leader(&self, sid: Sid, id: Option<EnsembleId>, epoch: Epoch, from: Millis) -> bool {
        let answer = self.answers.get(&sid);
        let answer = answer.filter(|answer| answer.at >= from && !answer.is_superseded && answer.leader.is_some());
        answer.is_some_and(|answer| match answer.holder {
            Some(Holder { identity, data, .. }) => {
                // An emptied server names the winner of its election even if that one never answers.
                let counts = match answer.is_firm {
                    true => Some(identity.id) == id,
                    false => data.accepted_epoch > Epoch(0),
                };
                counts && data.can_vote && data.accepted_epoch < epoch
            }
            None => !answer.is_firm && (1..i64::from(epoch.0)).contains(&answer.vote.peer_epoch),
        })
    }

    fn recent(&self, now: Millis) -> impl Iterator<Item = (&Answer, Holder)> {
        let recent = self.answers.values().filter(move |it| now.since(it.at) < HEARD_MS);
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

    /// Rule 2: returns whether `leader` comes from an election that gave up what the damaged server `own` cannot read.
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
        let epochs = self.holders.iter().filter(|other| !other.is_foreign_to(own));
        epochs.map(|other| other.data.accepted_epoch).max().unwrap_or_default()
    }

    /// Rule 2: returns the longest copy that may lead, if all voters are copies from one ensemble and some end too early.
    pub(crate) fn longest_copy(&self, may_lead: impl Fn(Sid) -> bool) -> Option<Holder> {
        let holders = || self.holders.iter().copied();
        let order = |one: &Holder| (one.data.last_zxid, one.data.can_vote, one.sid);
        let is_stuck = holders().all(|one| one.data.is_copy) && holders().any(|one| !one.data.can_vote);
        let longest = holders().filter(|one| may_lead(one.sid)).max_by_key(order);
        longest.filter(|longest| is_stuck && self.fit(longest))
    }

    /// Rule 2: returns the best history that has a vote and may lead, if a loss is accepted.
    pub(crate) fn accepted_history(&self, may_lead: impl Fn(Sid) -> bool) -> Option<Rank> {
        let has_accepted = |one: &&Holder| one.data.has_accepted_loss && self.fit(one);
        self.holders.iter().find(has_accepted)?;
        let voting = self.holders.iter().filter(|one| one.data.can_vote && may_lead(one.sid));
        voting.map(|one| rank(&one.data)).max()
    }

    /// Returns whether no damaged voter that `counts` can read more than this history.
    pub(crate) fn are_covered_by(&self, (_, last): Rank, counts: impl Fn(Sid) -> bool) -> bool {
        let mut damaged = self.holders.iter().filter(|one| !one.data.can_vote);
        damaged.all(|one| one.data.last_zxid <= last || !counts(one.sid))
    }
}

#[cfg(test)]
mod tests;
