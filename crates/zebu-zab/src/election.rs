//! Fast leader election. A server that is looking for a leader sends its proposal to all voters and adopts better
//! proposals. It decides once a quorum proposes the same leader.
//!
//! Source: `org.apache.zookeeper.server.quorum.FastLeaderElection`. Unlike Java ZooKeeper, a server decides immediately
//! when all reachable voters agree, because no better proposal can arrive.

mod avoidance;
mod reluctance;
mod sending;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Ordering;

use zebu_proto::quorum::{ASKING_ROUND, NO_PROPOSAL, Notification, PeerState, Vote};
use zebu_proto::{Epoch, Millis, Sid, Zxid};

use self::avoidance::{Avoidance, Failures};
use self::reluctance::Reluctance;
use crate::history::NO_HISTORY;
use crate::members::Members;
use crate::remedy::Remedy;
use crate::roll_call::Bar;
use crate::vote::Ballot;

/// Maximum interval at which observers, and voters that may have lost data, poll for the result of an election.
const BYSTANDER_REPEAT_MS_MAX: u64 = 1000;

/// How long a voter in a two-voter ensemble waits for a reachable but silent peer before leading alone. The delay gives
/// a peer that is still starting up enough time to vote.
const SURVIVOR_WAIT_MS: u64 = 4000;

/// How long a server looks for a leader before it also asks the observers for the current configuration. The observers
/// may be the only servers left to ask, if all the voters that this server knows have left the ensemble.
const ASK_OBSERVERS_MS: u64 = 2000;

/// How long a server that prefers not to lead waits for another candidate before proposing itself. Meanwhile, it only
/// asks the other voters for their proposals. A nearly full disk is one reason to prefer not to lead.
const YIELD_MS: u64 = 1000;

/// A notification and its recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// The receiver.
    pub to: Sid,
    /// The notification.
    pub notification: Notification,
}

/// Delays used during an election, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct ElectionTimes {
    /// Delay before a proposal is first resent (`zookeeper.fastleader.minNotificationInterval`).
    pub repeat_ms_min: u64,
    /// Maximum interval between resends of a proposal (`zookeeper.fastleader.maxNotificationInterval`). The interval
    /// doubles with each resend up to this limit. Java ZooKeeper defaults to a minute, so a Java server is slow to
    /// rejoin after a long network partition.
    ///
    /// Regardless of this limit, servers that cannot vote resend at least once a second, because they are not notified
    /// when an election ends.
    pub repeat_ms_max: u64,
    /// Time to wait for better proposals after a quorum has agreed (`finalizeWait`).
    pub finalize_ms: u64,
}

impl Default for ElectionTimes {
    fn default() -> Self {
        Self {
            repeat_ms_min: 200,
            repeat_ms_max: 2000,
            finalize_ms: 200,
        }
    }
}

/// A server's state on entering an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    /// Last transaction in the server's durable log, or -1 if the log is empty and the server may have lost its data.
    pub(crate) last_zxid: Zxid,
    /// The server's `currentEpoch`.
    pub(crate) current_epoch: Epoch,
    /// Whether the server is an observer. An observer looks for the leader but cannot become one.
    pub(crate) is_observer: bool,
    /// Whether the server prefers not to lead. It then votes for any other candidate whose history is at least as
    /// recent as its own.
    pub(crate) yields: bool,
    /// Whether the server's tree differs from the digests in its history. See `reluctance.rs`.
    pub(crate) doubts_tree: bool,
    /// False for a damaged server that votes for another one's history.
    pub(crate) may_lead: bool,
}

/// The result of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// This server becomes the leader.
    Lead,
    /// This server follows or observes a leader.
    Learn {
        /// The elected leader.
        leader: Sid,
    },
}

/// How a server came to its role, and whether it has served clients in the role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The server took part in the vote.
    Voted,
    /// Other servers had chosen the leader.
    Joined,
    Established,
    /// The server won, but its voters found a better candidate.
    Outranked,
}

/// One server's election state, during and between elections.
#[derive(Debug)]
pub(crate) struct Election {
    me: Sid,
    members: Members,
    times: ElectionTimes,
    round: i64,
    state: PeerState,
    /// The result of the last election.
    decided: Ballot,
    standing: Standing,
    bar: Bar,
    /// Servers that voted for the same leader as this server in the last election.
    supporters: BTreeSet<Sid>,
    /// Voters that are currently known to be unreachable.
    unreachable: BTreeSet<Sid>,
    /// Until then, an unreachable voter may just be starting. Set once.
    pub(crate) awaits_all_until: Option<Millis>,
    /// The unreachable voters, except those that have only failed to lead. The latter can probably still vote.
    absent: BTreeSet<Sid>,
    /// The leader that this server last tried to join, if that leader closed the connection without sending its epoch.
    refused_by: Option<Sid>,
    /// Whether this server may lead without the other voter in a two-voter ensemble, as decided by the external
    /// tie-breaker (the oracle, `oraclePath`). `None` if no oracle is configured.
    oracle: Option<bool>,
    /// Whether this server won the last election without the other voter's vote, in a two-voter ensemble.
    is_alone: bool,
    looking: Option<Looking>,
    outcome: Outcome,
    failures: Failures,
    /// `initLimit` in milliseconds.
    init_ms: u64,
    /// Empty, except in simulated servers.
    switched_off: &'static [Remedy],
    #[cfg(feature = "faults")]
    joins_any_epoch: bool,
}

/// An election in progress.
#[derive(Debug)]
struct Looking {
    proposal: Vote,
    avoidance: Avoidance,
    reluctance: Reluctance,
    /// Votes in the current round, by sender.
    received: BTreeMap<Sid, Ballot>,
    /// Votes from servers that are already leading or following, whichever election round the votes belong to.
    outside: BTreeMap<Sid, Ballot>,
    /// For each sender, the last vote that this server replied to. A repeat of that vote gets no reply. The map is
    /// cleared whenever this server's resend timer fires.
    answered: BTreeMap<Sid, Ballot>,
    repeat_ms: u64,
    repeat_at: Millis,
    /// Deadline for a server that prefers not to lead. If no other candidate has appeared by this time, the server
    /// proposes itself anyway.
    yields_until: Millis,
    /// In a two-voter ensemble, the time at which this server stops waiting for its peer to vote and treats the peer as
    /// unreachable.
    alone_at: Millis,
    /// If no leader is found by this time, this server also asks the observers for the current configuration, in case
    /// its own list of voters is out of date.
    asks_observers_from: Millis,
    /// Set to a leader's epoch when this server refuses to join that leader, because this server has already logged a
    /// transaction from a later epoch.
    older: Option<Epoch>,
    /// Time at which this server's proposal wins if no better one arrives. `None` until a quorum agrees with the
    /// proposal.
    finalize_at: Option<Millis>,
}

impl Election {
    /// Creates the election state for a server that has not looked for a leader yet.
    #[must_use]
    pub(crate) fn new(me: Sid, members: Members, times: ElectionTimes, standing: Standing) -> Self {
        Self {
            me,
            members,
            times,
            round: 0,
            state: PeerState::Looking,
            decided: Ballot {
                vote: Vote {
                    leader: me,
                    zxid: standing.last_zxid,
                    peer_epoch: i64::from(standing.current_epoch.0),
                },
                round: 0,
                is_looking: true,
                is_leading: false,
                is_versioned: true,
            },
            standing,
            bar: Bar::None,
            supporters: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            awaits_all_until: None,
            absent: BTreeSet::new(),
            refused_by: None,
            oracle: None,
            is_alone: false,
            looking: None,
            outcome: Outcome::Joined,
            failures: Failures::default(),
            init_ms: 0,
            switched_off: &[],
            #[cfg(feature = "faults")]
            joins_any_epoch: false,
        }
    }

    /// Injects a fault: this server joins a leader despite having logged transactions from a later epoch.
    #[cfg(feature = "faults")]
    pub(crate) const fn join_any_epoch(&mut self) {
        self.joins_any_epoch = true;
    }

    /// This server's role.
    #[must_use]
    pub(crate) const fn state(&self) -> PeerState {
        self.state
    }

    /// The round of the current election, or of the last one if none is in progress.
    #[must_use]
    pub(crate) const fn round(&self) -> i64 {
        self.round
    }

    /// The result of the last election.
    #[must_use]
    pub(crate) const fn decided_vote(&self) -> Vote {
        self.decided.vote
    }

    /// Returns the leader's epoch if this server has refused to join the leader. It refuses if it has already logged a
    /// transaction from a later epoch.
    #[must_use]
    pub(crate) fn older_leader(&self) -> Option<Epoch> {
        self.looking.as_ref()?.older
    }

    /// Returns whether `sid` voted for the same leader as this server, and in the same round, in the last election.
    #[must_use]
    pub(crate) fn is_supporter(&self, sid: Sid) -> bool {
        self.supporters.contains(&sid)
    }

    /// When [`Election::tick`] should next be called, unless a message arrives first.
    #[must_use]
    pub(crate) fn deadline(&self) -> Option<Millis> {
        let looking = self.looking.as_ref()?;
        let others = [
            looking.finalize_at,
            self.next_admission(&looking.avoidance),
            looking.reluctance.end(),
        ];
        Some(others.into_iter().flatten().fold(looking.repeat_at, Millis::min))
    }

    /// Starts an election.
    pub(crate) fn look(&mut self, standing: Standing, now: Millis, out: &mut Vec<Outgoing>) -> Option<Decision> {
        self.state = PeerState::Looking;
        // A server that prefers not to lead normally starts with an empty vote, which names no candidate. With
        // hierarchical quorums, it votes for itself instead, because an empty vote would make Java servers throw an
        // exception.
        let may_yield = !standing.is_observer && !self.members.committed().is_hierarchical();
        self.standing = Standing {
            yields: standing.yields && may_yield,
            ..standing
        };
        // If this server has no candidate, start at round 0 and adopt the other servers' round later. Proposals from
        // earlier rounds are ignored, so starting too high could keep this server from ever voting. Non-voters do the
        // same, because a configuration that they have not seen yet may need their vote.
        let first = if self.standing.yields {
            Vote::NONE
        } else {
            self.own_vote()
        };
        let reluctance = self.begin_reluctance();
        // Java answers a looking server only if that is in an earlier round. A server without data needs those answers.
        let lacks_data =
            standing.last_zxid == NO_HISTORY || standing.last_zxid == Zxid::ZERO && self.bar.excludes(&first);
        let has_candidate = first != Vote::NONE && reluctance == Reluctance::None && !lacks_data;
        self.round = if has_candidate { self.round + 1 } else { 0 };
        self.looking = Some(Looking {
            proposal: first,
            avoidance: self.begin_avoidance(now),
            reluctance,
            received: BTreeMap::new(),
            outside: BTreeMap::new(),
            answered: BTreeMap::new(),
            repeat_ms: self.times.repeat_ms_min,
            repeat_at: now.plus(self.times.repeat_ms_min),
            yields_until: now.plus(YIELD_MS),
            alone_at: now.plus(SURVIVOR_WAIT_MS),
            asks_observers_from: now.plus(ASK_OBSERVERS_MS),
            older: None,
            finalize_at: None,
        });
        self.propose(out);
        if let Some(leader) = self.refused_by.take()
            && self.standing.yields
        {
            // Send a real vote, instead of an empty one, to the leader that last rejected this server. If the cause was
            // that this server had accepted a later epoch, the leader will keep rejecting it until a vote reveals this
            // server's epoch and last zxid.
            let own = self.own_vote();
            let to_leader = out.iter_mut().filter(|outgoing| outgoing.to == leader);
            to_leader.for_each(|outgoing| outgoing.notification.vote = own);
        }
        self.count(now)
    }

    /// Replaces the configurations after a change.
    pub(crate) fn set_members(&mut self, members: Members) {
        self.members = members;
    }

    /// Sets which candidates get no vote of this server, itself included.
    pub(crate) fn set_bar(&mut self, bar: Bar) {
        self.bar = bar;
        if let Some(looking) = self.looking.as_mut().filter(|looking| bar.excludes(&looking.proposal)) {
            looking.finalize_at = None;
        }
    }

    /// Follows the leader named in a new configuration, without an election. If that server turns out not to be
    /// leading, a normal election is held.
    ///
    /// Source: `QuorumPeer.updateVote`.
    pub(crate) fn follow_named(&mut self, leader: Sid, standing: Standing) -> Decision {
        self.standing = standing;
        self.looking = None;
        self.decided.vote = Vote {
            leader,
            zxid: standing.last_zxid,
            peer_epoch: i64::from(standing.current_epoch.0),
        };
        self.decide(Outcome::Joined)
    }

    /// Updates this server's vote with the epoch that the leader has established, so that all members report matching
    /// votes to servers that join later.
    ///
    /// Source: `QuorumPeer.updateElectionVote`.
    pub(crate) fn epoch_established(&mut self, epoch: Epoch) {
        self.decided.vote.peer_epoch = i64::from(epoch.0);
        self.outcome = Outcome::Established;
        self.failures = Failures::default();
    }

    /// Records that a voter is unreachable, so no better proposal can arrive from it.
    pub(crate) fn unreachable(&mut self, sid: Sid, now: Millis) -> Option<Decision> {
        self.unreachable.insert(sid);
        self.absent.insert(sid);
        self.count(now)
    }

    /// Marks the previous leader as unreachable after it went silent or closed the connection. The next election does
    /// not wait for that server until it sends a notification or is reported reachable again. The election port alone
    /// would not reveal the failure, because a frozen process may still accept connections.
    pub(crate) fn given_up(&mut self, leader: Sid) {
        self.unreachable.insert(leader);
        if self.outcome == Outcome::Established {
            self.absent.insert(leader);
        }
    }

    /// Records that the leader closed the connection after this server had reported its accepted epoch.
    pub(crate) const fn refused_by(&mut self, leader: Sid) {
        self.refused_by = Some(leader);
    }

    /// Records that a voter is reachable.
    pub(crate) fn reachable(&mut self, sid: Sid) {
        self.unreachable.remove(&sid);
        self.absent.remove(&sid);
    }

    /// Decides the election once the wait for better proposals is over. Resends this server's proposal when due.
    pub(crate) fn tick(&mut self, now: Millis, out: &mut Vec<Outgoing>) -> Option<Decision> {
        if self.looking.as_ref()?.finalize_at.is_some_and(|at| at <= now) {
            return Some(self.decide(Outcome::Voted));
        }
        if let Some(decision) = self
            .admit_candidates(now, out)
            .or_else(|| self.watch_reluctance(now, out))
        {
            return Some(decision);
        }
        let looking = self.looking.as_mut()?;
        if looking.repeat_at <= now {
            // Voters that have all votes decide at once. If their winner has missed one, it must learn of the result before
            // they give up on it.
            let longest = if self.awaits_all_until.is_some_and(|until| until > now) {
                self.times.repeat_ms_min
            } else if self.standing.is_observer || self.standing.last_zxid == NO_HISTORY {
                self.times.repeat_ms_max.min(BYSTANDER_REPEAT_MS_MAX)
            } else {
                self.times.repeat_ms_max
            };
            looking.repeat_ms = looking.repeat_ms.saturating_mul(2).min(longest);
            looking.repeat_at = now.plus(looking.repeat_ms);
            looking.answered.clear();
            if self.standing.yields && looking.proposal == Vote::NONE && looking.yields_until <= now {
                self.round = self.round.max(self.decided.round + 1);
                let own = self.own_vote();
                self.looking.as_mut()?.proposal = own;
                self.propose(out);
                return self.count(now);
            }
            let asks_observers = looking.asks_observers_from <= now;
            self.broadcast(out);
            if asks_observers {
                self.ask_observers(out);
            }
            if self.oracle == Some(true) {
                return self.count(now);
            }
        }
        None
    }

    /// Records the oracle's decision in a two-server ensemble: whether this server may lead without the other one.
    pub(crate) fn oracle_answered(&mut self, may_lead_alone: bool, now: Millis) -> Option<Decision> {
        self.oracle = Some(may_lead_alone);
        self.count(now)
    }

    /// Returns whether this server won the last election without the other voter in a two-voter ensemble. This requires
    /// permission from the external tie-breaker (the oracle).
    pub(crate) const fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// Sends the result of the last election to the server `to`, without waiting for that server to ask.
    pub(crate) fn call(&self, to: Sid, out: &mut Vec<Outgoing>) {
        self.answer(to, self.decided, out);
    }

    /// Handles a notification from another server.
    pub(crate) fn receive(
        &mut self,
        from: Sid,
        notification: &Notification,
        now: Millis,
        out: &mut Vec<Outgoing>,
    ) -> Option<Decision> {
        self.reachable(from);
        if from == self.me {
            return None;
        }
        if !self.members.is_known_voter(from) {
            // Reply to a non-voter only if it is looking for a leader. If this server is looking too, do not reply to
            // repeats of the same vote. Without these limits, two servers that do not recognize each other as voters
            // could exchange replies endlessly at full network speed, as Java servers can.
            if notification.state == PeerState::Looking {
                match self.looking {
                    Some(_) => self.answer_once(from, notification, out),
                    None => self.answer(from, self.decided, out),
                }
            }
            return None;
        }
        if self.looking.is_none() {
            if notification.state == PeerState::Looking {
                self.answer(from, self.decided, out);
            }
            return None;
        }
        if notification.state == PeerState::Looking && notification.round < self.round {
            self.answer_once(from, notification, out);
        }
        self.weigh(from, notification, now, out)
            .or_else(|| self.admit_candidates(now, out))
            .or_else(|| self.watch_reluctance(now, out))
    }

    /// Takes a voter's notification into account during an election.
    fn weigh(
        &mut self,
        from: Sid,
        notification: &Notification,
        now: Millis,
        out: &mut Vec<Outgoing>,
    ) -> Option<Decision> {
        if self.hold_back(from, notification, now) {
            return None;
        }
        match notification.state {
            PeerState::Looking => self.on_voter_notification(from, notification, now, out),
            PeerState::Following | PeerState::Leading => self.on_member_notification(from, notification, now),
            PeerState::Observing => None,
        }
    }

    /// Handles a notification from a voter that is also looking for a leader.
    fn on_voter_notification(
        &mut self,
        from: Sid,
        notification: &Notification,
        now: Millis,
        out: &mut Vec<Outgoing>,
    ) -> Option<Decision> {
        if notification.vote.zxid == NO_HISTORY || self.standing.last_zxid == NO_HISTORY {
            return None;
        }
        if !self.members.is_known_voter(notification.vote.leader) {
            return None;
        }
        if notification.vote.leader == self.me && self.may_lack_history_of(&notification.vote) {
            self.disown_vote(notification.round, out);
            return None;
        }
        let own = self.own_vote();
        let is_better_than = |vote: &Vote| self.is_better(&notification.vote, vote);
        let looking = self.looking.as_ref()?;
        let gives_way = self.gives_way_to(looking, &notification.vote);
        let is_better = is_better_than(&looking.proposal) || (gives_way && looking.proposal == own);
        // If this server prefers not to lead, a candidate with the same history wins the tie, even if its server id is
        // lower.
        let history = |vote: &Vote| (vote.peer_epoch, vote.zxid);
        let wins_tie = self.standing.yields
            && self.members.may_lead(notification.vote.leader)
            && history(&notification.vote) == history(&own);
        let is_better_than_own = wins_tie || gives_way || is_better_than(&own);
        let looking = self.looking.as_mut()?;
        match notification.round.cmp(&self.round) {
            Ordering::Less => {
                // The sender is still in an earlier round, but has a better proposal. Wait a little longer, so that the
                // sender can join this round and vote in it.
                if is_better && looking.finalize_at.is_some() {
                    looking.finalize_at = Some(now.plus(self.times.finalize_ms));
                }
                return None;
            }
            Ordering::Greater => {
                self.round = notification.round;
                looking.received.clear();
                looking.finalize_at = None;
                looking.proposal = if is_better_than_own { notification.vote } else { own };
                self.propose(out);
            }
            Ordering::Equal if is_better => {
                looking.finalize_at = None;
                looking.proposal = notification.vote;
                self.propose(out);
            }
            // Reply with this server's better proposal. The sender may have joined the election too late to receive the
            // last broadcast.
            Ordering::Equal if looking.proposal.order(&notification.vote) == Ordering::Greater => {
                self.answer_once(from, notification, out);
            }
            Ordering::Equal => {}
        }
        self.keep(from, notification);
        self.count(now)
    }

    /// Handles a notification from a server that has a leader.
    fn on_member_notification(&mut self, from: Sid, notification: &Notification, now: Millis) -> Option<Decision> {
        let leader = notification.vote.leader;
        if !self.members.is_known_voter(leader) {
            return None;
        }
        // Ignore a vote for this server if this server may have lost data since the vote was cast, for example in a
        // restart. If it became leader with followers that also lack that data, committed transactions would be lost.
        // Java ZooKeeper accepts such votes.
        if leader == self.me && (self.may_lack_history_of(&notification.vote) || self.bar.excludes(&notification.vote))
        {
            return None;
        }
        let ballot = ballot(notification);
        let is_of_this_round = notification.round == self.round;
        let looking = self.looking.as_mut()?;
        looking.outside.insert(from, ballot);
        if is_of_this_round {
            looking.received.insert(from, ballot);
        }
        // Do not join a leader if this server has logged a transaction from a later epoch, because the leader would
        // either truncate the log or keep rejecting this server. This happens when the leader is about to be replaced,
        // or when the other servers were restored from a backup.
        //
        // Comparing with `currentEpoch` would be too strict. A leader can raise it and then fail before the epoch is
        // established. The next leader may announce a lower epoch at first, yet need this server for a quorum.
        let own_epoch = match self.standing.last_zxid {
            NO_HISTORY => 0,
            last => i64::from(last.epoch().0),
        };
        let is_older = ballot.is_versioned && leader != self.me && ballot.vote.peer_epoch < own_epoch;
        #[cfg(feature = "faults")]
        let is_older = is_older && !self.joins_any_epoch;
        if is_older {
            looking.older = u32::try_from(ballot.vote.peer_epoch).ok().map(Epoch);
            return None;
        }
        if is_of_this_round && self.is_elected(&self.looking.as_ref()?.received, &ballot) {
            return Some(self.join(ballot));
        }
        let looking = self.looking.as_ref()?;
        if self.is_elected(&looking.outside, &ballot) || self.completes_quorum(looking, &ballot, now) {
            self.round = notification.round;
            return Some(self.join(ballot));
        }
        None
    }

    /// Returns whether this server may have lost transactions since `vote` named it as leader: either its data is gone,
    /// or its epoch and last zxid are now behind those in `vote`.
    fn may_lack_history_of(&self, vote: &Vote) -> bool {
        let own = (i64::from(self.standing.current_epoch.0), self.standing.last_zxid);
        self.standing.last_zxid == NO_HISTORY || !self.standing.may_lead || own < (vote.peer_epoch, vote.zxid)
    }

    /// Returns whether a quorum has voted for the leader named in `ballot`, and that leader has confirmed that it is
    /// leading. Without the confirmation, this server might join a leader that has failed.
    ///
    /// Votes are counted only in the committed configuration. A proposed configuration may have been abandoned when its
    /// leader failed, so waiting for its quorum could take forever. This is safe, because the leader itself still needs
    /// a quorum in every configuration.
    ///
    /// Source: `FastLeaderElection.checkLeader`.
    fn is_elected(&self, votes: &BTreeMap<Sid, Ballot>, ballot: &Ballot) -> bool {
        let leader = ballot.vote.leader;
        let is_confirmed = if leader == self.me {
            self.round == ballot.round
        } else {
            votes.get(&leader).is_some_and(|vote| vote.is_leading)
        };
        // With an oracle, one of two voters can lead without the other's vote. When the other voter comes back, it must
        // follow that leader even though no quorum voted for it.
        //
        // Source: `FastLeaderElection.receivedLeadingNotification`.
        let may_be_survivor = leader != self.me && self.oracle.is_some() && self.members.has_two_voters();
        let agrees = |sid: Sid| votes.get(&sid).is_some_and(|vote| vote.agrees(ballot));
        is_confirmed && (may_be_survivor || self.members.committed().contains_quorum_where(agrees))
    }

    fn join(&mut self, ballot: Ballot) -> Decision {
        if let Some(looking) = &mut self.looking {
            looking.proposal = ballot.vote;
        }
        self.decide(Outcome::Joined)
    }

    fn keep(&mut self, from: Sid, notification: &Notification) {
        if let Some(looking) = &mut self.looking {
            looking.received.insert(from, ballot(notification));
        }
    }

    /// Counts the votes in this round. Returns the election result, if there is one yet.
    fn count(&mut self, now: Millis) -> Option<Decision> {
        // Do not count votes if this server may have lost its data. In a configuration where its own vote is a quorum,
        // it would otherwise become leader without that data.
        if self.standing.last_zxid == NO_HISTORY {
            return None;
        }
        let round = self.round;
        let looking = self.looking.as_ref()?;
        let running = Ballot {
            vote: looking.proposal,
            round,
            is_looking: true,
            is_leading: false,
            is_versioned: true,
        };
        let agrees = |sid: Sid| looking.received.get(&sid).is_some_and(|vote| vote.agrees(&running));
        if looking.proposal.leader.0 == NO_PROPOSAL
            || self.withholds_candidacy(looking)
            || self.bar.excludes(&looking.proposal)
        {
            return None;
        }
        if !self.members.all_quorums(agrees) {
            let is_survivor =
                self.is_survivor(looking, now) && self.members.all_quorums_for_survivor(self.me, |_| true, agrees);
            return is_survivor.then(|| {
                let decision = self.decide(Outcome::Voted);
                self.is_alone = true;
                decision
            });
        }
        let awaits_all_until = self.awaits_all_until.unwrap_or(now);
        // The voters of a reported change are in no quorum of this server, but one of them may be the better candidate.
        let is_unanimous = self
            .members
            .known_voters()
            .into_iter()
            .all(|sid| sid == self.me || agrees(sid) || self.unreachable.contains(&sid) && awaits_all_until <= now);
        if is_unanimous {
            return Some(self.decide(Outcome::Voted));
        }
        let finalize_at = now.plus(self.times.finalize_ms).max(awaits_all_until);
        self.looking.as_mut()?.finalize_at.get_or_insert(finalize_at);
        None
    }

    /// Returns whether the external tie-breaker (the oracle) permits this server to lead alone, and all other voters
    /// are unreachable or silent.
    fn is_survivor(&self, looking: &Looking, now: Millis) -> bool {
        let is_gone = |sid: &Sid| {
            let is_silent = now >= looking.alone_at && !looking.received.contains_key(sid);
            *sid == self.me || is_silent || self.unreachable.contains(sid)
        };
        self.oracle == Some(true) && looking.proposal.leader == self.me && self.members.voters().iter().all(is_gone)
    }

    fn decide(&mut self, outcome: Outcome) -> Decision {
        self.outcome = outcome;
        self.is_alone = false;
        self.supporters.clear();
        let vote = match self.looking.take() {
            Some(looking) => {
                let same = looking
                    .received
                    .iter()
                    .filter(|(_, ballot)| ballot.vote == looking.proposal);
                self.supporters.extend(same.map(|(sid, _)| *sid));
                looking.proposal
            }
            None => self.decided.vote,
        };
        let is_leading = vote.leader == self.me;
        self.decided = Ballot {
            vote,
            round: self.round,
            is_looking: false,
            is_leading,
            is_versioned: true,
        };
        if is_leading {
            self.state = PeerState::Leading;
            return Decision::Lead;
        }
        self.state = if self.standing.is_observer {
            PeerState::Observing
        } else {
            PeerState::Following
        };
        Decision::Learn { leader: vote.leader }
    }

    fn own_vote(&self) -> Vote {
        if self.standing.is_observer || !self.standing.may_lead || !self.members.is_voter(self.me) {
            return Vote::NONE;
        }
        Vote {
            leader: self.me,
            zxid: self.standing.last_zxid,
            peer_epoch: i64::from(self.standing.current_epoch.0),
        }
    }

    fn is_better(&self, new: &Vote, than: &Vote) -> bool {
        self.members.may_lead(new.leader) && !self.bar.excludes(new) && new.order(than) == Ordering::Greater
    }
}

fn ballot(notification: &Notification) -> Ballot {
    Ballot {
        vote: notification.vote,
        round: notification.round,
        is_looking: notification.state == PeerState::Looking,
        is_leading: notification.state == PeerState::Leading,
        is_versioned: notification.version > 0,
    }
}

#[cfg(test)]
mod tests;
