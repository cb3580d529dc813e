//! Keeps a server that cannot lead from winning one election after another.
//!
//! Votes compare only histories and ids, so they cannot show that a candidate accepts no connections, receives nothing,
//! or has a hanging disk. After a winner has failed, both sides therefore avoid it for a while: the voters hold back
//! the notifications that name it, and the winner does not propose itself. Either half is enough, so the other side may
//! be a Java server.
//!
//! Both halves only delay votes, as a slow network could. No server votes for a shorter history than its own, and a
//! leader still needs a quorum, so the winner still has every committed transaction. The delay ends early if the other
//! voters are no quorum.

use core::cmp::Reverse;

use super::*;
use crate::leader::Times;

/// Bounds of the time that a winner gets at its first attempt. Between them, the time is an eighth of `initLimit`: 2.5
/// seconds with the usual settings. A healthy winner needs two syncs.
const PATIENCE_MS_MIN: u64 = 1000;
const PATIENCE_MS_MAX: u64 = 5000;

/// An ordinary election is over after this time. Only then does a voter join a leader that has no quorum yet, or that it
/// has just failed to join.
const ELECTION_MS: u64 = 500;

/// What has gone wrong since this server last served clients.
#[derive(Debug, Default)]
pub(super) struct Failures {
    winners: BTreeMap<Sid, FailedWinner>,
    /// Whether this server lost its quorum as leader, and has not received notifications from a quorum since.
    may_be_deaf: bool,
    /// When this server took its last role.
    tried_at: Millis,
}

#[derive(Debug)]
struct FailedWinner {
    /// Number of failed attempts, at least 1.
    attempts: u32,
    /// The vote that named the winner at the last attempt.
    vote: Vote,
    /// The epoch in the vote with which this server elected the winner. Members that report a later epoch show that the
    /// winner leads after all. `None` if this server only tried to join a leader that others had elected.
    epoch: Option<i64>,
}

/// The candidates that one election avoids.
#[derive(Debug)]
pub(super) struct Avoidance {
    /// Start of the election.
    since: Millis,
    /// When this server may again join a leader that it has failed to join. It waits for as long as the attempt took.
    /// Otherwise two voters could take turns for good, each joining because the other one, in its own attempt, names the
    /// leader.
    rejoins_at: Millis,
    /// May include this server. Only shrinks during an election.
    avoided: BTreeSet<Sid>,
    /// The state that each server with data has last reported in this election.
    heard: BTreeMap<Sid, PeerState>,
    /// The last vote of each server, if it names an avoided candidate. Java servers may not repeat it for a minute.
    held: BTreeMap<Sid, Notification>,
}

impl Avoidance {
    pub(super) fn has_heard(&self, sid: Sid) -> bool {
        self.heard.contains_key(&sid)
    }
}

impl Election {
    /// Derives the time that a winner gets from the ensemble's timeouts.
    pub(crate) fn with_limits(self, times: Times) -> Self {
        let init_ms = times.init_ms();
        Self { init_ms, ..self }
    }

    /// Injects a fault: this server does not apply these rules.
    #[cfg(feature = "faults")]
    pub(crate) const fn switch_off(&mut self, remedies: &'static [Remedy]) {
        self.switched_off = remedies;
    }

    pub(crate) fn applies(&self, remedy: Remedy) -> bool {
        !self.switched_off.contains(&remedy)
    }

    pub(crate) const fn role_taken(&mut self, now: Millis) {
        self.failures.tried_at = now;
    }

    /// Records that the role from the last election has ended. The winner has failed unless this server has served
    /// clients in that role.
    pub(crate) fn role_failed(&mut self) {
        if matches!(self.outcome, Outcome::Established | Outcome::Outranked) || !self.may_judge_winner() {
            return;
        }
        let vote = self.decided.vote;
        let had_choice = self.has_quorum_without(vote.leader, |_| true);
        let winner = self.failures.winners.entry(vote.leader).or_insert(FailedWinner {
            attempts: 0,
            vote,
            epoch: None,
        });
        winner.vote = vote;
        // Attempts without an alternative can follow each other quickly, and must not add up to a long delay.
        winner.attempts = winner.attempts.saturating_add(u32::from(had_choice)).max(1);
        if self.outcome == Outcome::Voted {
            winner.epoch = Some(vote.peer_epoch);
        }
    }

    /// Records that this server gives way to a better candidate, which is no failure.
    pub(crate) const fn outranked(&mut self) {
        self.outcome = Outcome::Outranked;
    }

    /// The servers that have failed to lead since this server last served clients.
    pub(crate) fn failed_winners(&self) -> BTreeSet<Sid> {
        let winners = self.failures.winners.keys().copied();
        winners.filter(|_| self.applies(Remedy::AvoidFailedWinner)).collect()
    }

    /// Records that this server has lost its followers, perhaps because it receives nothing.
    pub(crate) fn quorum_lost(&mut self, has_timed_out: bool) {
        // With an oracle, a server can win without any notification.
        self.failures.may_be_deaf = self.oracle.is_none() && self.applies(Remedy::ListenBeforeStanding);
        // Followers that close their connections have stopped. If they time out, the fault may be with the quorum port
        // of this server, even if its election port works.
        if has_timed_out && self.applies(Remedy::ListenBeforeStanding) {
            let (vote, epoch) = (self.decided.vote, None);
            self.failures.winners.insert(
                self.me,
                FailedWinner {
                    attempts: 1,
                    vote,
                    epoch,
                },
            );
        }
    }

    /// Returns how long to wait for the winner's epoch, or `None` if another election could not help.
    pub(crate) fn patience_with_winner_ms(&self) -> Option<u64> {
        let winner = self.decided.vote.leader;
        let may_leave = self.applies(Remedy::LeaveSilentWinner)
            && self.may_judge_winner()
            && self.has_quorum_without(winner, |_| true);
        may_leave.then(|| self.patience_ms(self.attempts_of(winner)))
    }

    /// Returns whether this server, as the winner, has waited for its voters for as long as they would wait for it.
    pub(crate) fn is_overdue(&self, since: Option<Millis>, now: Millis) -> bool {
        let patience_ms = self.patience_ms(self.attempts_of(self.me));
        self.applies(Remedy::CompleteQuorum) && since.is_some_and(|since| now.since(since) >= patience_ms)
    }

    /// Repeats the winning vote to all voters. Those that have a leader reply with its name.
    pub(crate) fn repeat_vote(&self) -> impl Iterator<Item = Outgoing> {
        let notification = Notification {
            state: PeerState::Looking,
            vote: self.decided.vote,
            round: self.round,
            version: Notification::VERSION,
        };
        let others = self.members.voters().into_iter().filter(|sid| *sid != self.me);
        others.map(move |to| Outgoing { to, notification })
    }

    /// A server that has never had a leader does not turn away from a winner with more data. Its disk may have been
    /// replaced, and the winner may have the only copy.
    fn may_judge_winner(&self) -> bool {
        let vote = self.decided.vote;
        let is_new = self.standing.current_epoch == Epoch(0) && self.may_lack_history_of(&vote);
        self.can_vote() && !is_new
    }

    pub(super) fn can_vote(&self) -> bool {
        self.own_vote() != Vote::NONE && self.standing.last_zxid != NO_HISTORY
    }

    fn attempts_of(&self, sid: Sid) -> u32 {
        self.failures.winners.get(&sid).map_or(0, |winner| winner.attempts)
    }

    /// Doubles with each failure, so that a slow winner succeeds in the end.
    fn patience_ms(&self, failures: u32) -> u64 {
        let first = (self.init_ms / 8)
            .clamp(PATIENCE_MS_MIN, PATIENCE_MS_MAX)
            .min(self.init_ms);
        first.saturating_mul(2_u64.saturating_pow(failures))
    }

    fn has_quorum_without(&self, candidate: Sid, counts: impl Fn(Sid) -> bool) -> bool {
        self.members
            .all_quorums(|sid| sid != candidate && !self.absent.contains(&sid) && counts(sid))
    }

    /// Chooses the candidates to avoid. A healthy server can fail too, for example because a half-broken one takes its
    /// voters away. So the worst are chosen first, and only as long as the others are a quorum.
    pub(super) fn begin_avoidance(&self, now: Millis) -> Avoidance {
        let mut winners: Vec<_> = self.failures.winners.iter().collect();
        winners.sort_by_key(|(sid, winner)| {
            // The vote for a leader that others follow has the zxid of its election, and would rank too low.
            let rank = (winner.vote.peer_epoch, winner.epoch.is_none(), winner.vote.zxid, **sid);
            Reverse((winner.attempts, rank))
        });
        let mut avoided = BTreeSet::new();
        for (sid, _) in winners {
            if self.applies(Remedy::AvoidFailedWinner)
                && self.has_quorum_without(*sid, |other| !avoided.contains(&other))
            {
                avoided.insert(*sid);
            }
        }
        Avoidance {
            since: now,
            rejoins_at: now
                .plus(ELECTION_MS)
                .plus(now.since(self.failures.tried_at).min(self.patience_ms(1))),
            avoided,
            heard: BTreeMap::new(),
            held: BTreeMap::new(),
        }
    }

    /// Returns whether this server is its own best candidate, but does not ask for votes.
    pub(super) fn withholds_candidacy(&self, looking: &Looking) -> bool {
        looking.proposal.leader == self.me && (self.failures.may_be_deaf || self.stands_back(looking))
    }

    fn stands_back(&self, looking: &Looking) -> bool {
        looking.avoidance.avoided.contains(&self.me) || looking.reluctance != Reluctance::None
    }

    /// Returns whether this server should not lead, and `vote` names another candidate with the same history.
    pub(super) fn gives_way_to(&self, looking: &Looking, vote: &Vote) -> bool {
        let own = self.own_vote();
        self.stands_back(looking)
            && self.members.may_lead(vote.leader)
            && (vote.peer_epoch, vote.zxid) == (own.peer_epoch, own.zxid)
    }

    /// Records a voter's notification. Returns whether it must not be counted now.
    pub(super) fn hold_back(&mut self, from: Sid, notification: &Notification, now: Millis) -> bool {
        let Some(looking) = &mut self.looking else { return false };
        let (avoidance, vote) = (&mut looking.avoidance, notification.vote);
        if vote.zxid != NO_HISTORY {
            avoidance.heard.insert(from, notification.state);
        }
        avoidance.held.remove(&from);
        if notification.state == PeerState::Looking {
            looking.outside.remove(&from);
        }
        if notification.round == ASKING_ROUND {
            looking.received.remove(&from);
        }
        // One failure says little about a winner that supports a better candidate or follows another server, and so has
        // probably not tried to lead, or about a leader that was stepping down when this server came to join it.
        let gave_way = |winner: &FailedWinner| {
            winner.attempts == 1
                && match winner.epoch {
                    Some(_) => {
                        vote.leader != from
                            && (vote.order(&winner.vote).is_gt() || notification.state == PeerState::Following)
                    }
                    None => notification.state == PeerState::Looking,
                }
        };
        if self.failures.winners.get(&from).is_some_and(gave_way) {
            self.failures.winners.remove(&from);
        }
        let has_waited = now.since(avoidance.since) >= ELECTION_MS;
        if !avoidance.avoided.contains(&vote.leader) {
            // Let the other winner establish its epoch first. Until then, it would give way to this server's history.
            let own = (i64::from(self.standing.current_epoch.0), self.standing.last_zxid);
            let would_disturb = notification.state != PeerState::Looking && own > (vote.peer_epoch, vote.zxid);
            return would_disturb && avoidance.avoided.contains(&self.me) && !has_waited;
        }
        if notification.state == PeerState::Looking {
            avoidance.held.insert(from, *notification);
        } else {
            let failed_in = self.failures.winners.get(&vote.leader).and_then(|winner| winner.epoch);
            if failed_in.map_or(now >= avoidance.rejoins_at, |epoch| epoch < vote.peer_epoch) {
                return false;
            }
        }
        looking.received.remove(&from);
        if from == looking.proposal.leader {
            looking.finalize_at = None;
        }
        looking.outside.remove(&from);
        true
    }

    /// When the next avoided candidate is admitted again.
    pub(super) fn next_admission(&self, avoidance: &Avoidance) -> Option<Millis> {
        avoidance
            .avoided
            .iter()
            .map(|sid| self.avoided_until(avoidance, *sid))
            .min()
    }

    fn avoided_until(&self, avoidance: &Avoidance, candidate: Sid) -> Millis {
        let ms = if self.attempts_of(candidate) == 0 || self.is_tried_again(avoidance, candidate) {
            0
        } else if self.has_quorum_without(candidate, |sid| sid == self.me || avoidance.heard.contains_key(&sid)) {
            // Grow faster than the patience with the winner, and beyond `initLimit`, so that voters that give up at
            // different times meet in one election.
            let doublings = self.attempts_of(candidate).saturating_sub(1).saturating_mul(2);
            self.patience_ms(doublings).min(self.init_ms.saturating_mul(2))
        } else if self.has_quorum_without(candidate, |_| true) {
            self.patience_ms(0)
        } else {
            0
        };
        // Stand again before the voters run out of patience with another candidate. If the fault is not with this server,
        // they could otherwise be busy with the other one each time.
        let ms = if candidate == self.me { ms / 2 } else { ms };
        // Do not break up a quorum that has agreed on another candidate.
        let finalize_at = self.looking.as_ref().and_then(|looking| looking.finalize_at);
        avoidance
            .since
            .plus(ms)
            .max(finalize_at.map_or(avoidance.since, |at| at.plus(1)))
    }

    /// Returns whether a quorum of other voters is about to try a candidate again that has failed repeatedly. No quorum
    /// is left for anybody else then. And the candidate may be healthy: it may not receive all of their votes, and fail
    /// for as long as its voters come at different times.
    fn is_tried_again(&self, avoidance: &Avoidance, candidate: Sid) -> bool {
        let votes_for_it = |sid| {
            let held = avoidance.held.get(&sid);
            held.is_some_and(|held| held.vote.leader == candidate && held.round >= self.round)
        };
        self.attempts_of(candidate) > 1 && self.members.all_quorums(votes_for_it)
    }

    /// Admits the candidates that are no longer avoided, and counts the votes for them.
    pub(super) fn admit_candidates(&mut self, now: Millis, out: &mut Vec<Outgoing>) -> Option<Decision> {
        let avoidance = &self.looking.as_ref()?.avoidance;
        let is_heard = |sid: Sid| sid == self.me || avoidance.heard.contains_key(&sid);
        let hears_again = self.failures.may_be_deaf && self.members.committed().contains_quorum_where(is_heard);
        let mut avoided = avoidance.avoided.clone();
        avoided.retain(|sid| now < self.avoided_until(avoidance, *sid));
        if !hears_again && avoided == avoidance.avoided {
            return None;
        }
        self.failures.may_be_deaf &= !hears_again;
        let avoidance = &mut self.looking.as_mut()?.avoidance;
        avoidance.avoided = avoided;
        let mut held = core::mem::take(&mut avoidance.held);
        held.retain(|from, _| !self.unreachable.contains(from));
        let decision = held
            .iter()
            .find_map(|(from, notification)| self.weigh(*from, notification, now, out));
        self.broadcast(out);
        decision.or_else(|| self.count(now))
    }

    /// Returns whether the sender of `ballot` leads, and would have a quorum if the looking voters joined it.
    ///
    /// The voters that elected the leader may have failed since, or may be unable to reach this server. The leader would
    /// then wait for followers until `initLimit`, while this server waits for a quorum to name the leader. Joining is
    /// safe, because the leader compares epochs and histories itself.
    pub(super) fn completes_quorum(&self, looking: &Looking, ballot: &Ballot, now: Millis) -> bool {
        let avoidance = &looking.avoidance;
        let would_follow = |sid: Sid| {
            sid == self.me
                || avoidance.heard.get(&sid) == Some(&PeerState::Looking)
                || looking.outside.get(&sid).is_some_and(|vote| vote.agrees(ballot))
        };
        self.applies(Remedy::CompleteQuorum)
            && self.can_vote()
            && ballot.is_leading
            // A server that has lost its data trusts a leader that a quorum names. This server must not be part of that
            // quorum if it knows that the leader has been replaced.
            && ballot.vote.peer_epoch >= i64::from(self.standing.current_epoch.0)
            && ballot.vote.leader != self.me
            && !avoidance.avoided.contains(&ballot.vote.leader)
            && looking.finalize_at.is_none()
            && now.since(avoidance.since) >= ELECTION_MS
            && self.members.committed().contains_quorum_where(would_follow)
    }
}
