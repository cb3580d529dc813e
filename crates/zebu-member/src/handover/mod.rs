//! A planned change of leader, which loses no request.
//!
//! 1. The leader asks its learners to pause. Each forwards what it has, makes further requests wait, and confirms.
//! 2. The leader commits what is in flight, and waits until its followers have logged it ([`Peer::hand_over`]).
//! 3. It names a successor that has the whole history. The servers turn to the successor without an election.
//!
//! The messages are [`Signal::Pause`] and [`Signal::Successor`], and go only to learners that have offered
//! to take part. If those are no quorum, an election follows. Safety does not depend on the name: the successor compares
//! epochs and histories like any winner.
//!
//! `drains` has the other planned change: a voter that gives up its clients because it is about to be stopped.

mod drains;

use alloc::collections::BTreeMap;
use core::fmt;

use bytes::Bytes;
use zebu_node::{Host, NodeRole, Stopped};
use zebu_proto::quorum::{Capability, LearnerMessage, Signal};
use zebu_proto::{Millis, Sid, Zxid};
use zebu_zab::{Leader, LearnerId, Peer};

use self::drains::Drains;
pub use self::drains::{DrainAnswer, DrainWish};
use crate::fault::Fault;
use crate::member::Member;
use crate::outside::Outside;

/// How long each of the first two steps waits for a slow learner.
const STEP_MS_MAX: u64 = 1000;
/// The same for a leader that is shutting down, which has one second in all.
const LAST_STEP_MS_MAX: u64 = 400;

/// Why a leader does not hand over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveRefusal {
    /// This server does not lead.
    NotLeader,
    /// A handover, a reconfiguration or a restore is in progress.
    Busy,
    /// No follower could lead.
    NoSuccessor,
    /// The server is unknown, an observer, or without weight.
    NotEligible(Sid),
    /// The server does not follow this leader.
    NotInSync(Sid),
    /// The server's disk is nearly full.
    LacksRoom(Sid),
    /// Too few servers accept a named successor, and this one would not win an election.
    CannotBeNamed(Sid),
}

impl fmt::Display for MoveRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader => f.write_str("this server is not the leader"),
            Self::Busy => {
                f.write_str("a handover, a reconfiguration or a restore is in progress; try again afterwards")
            }
            Self::NoSuccessor => f.write_str("no other voter is in sync with the leader and has disk space"),
            Self::NotEligible(sid) => write!(f, "server {sid} cannot lead: it is not a voter, or has the weight 0"),
            Self::NotInSync(sid) => write!(f, "server {sid} is down, or not in sync with the leader"),
            Self::LacksRoom(sid) => write!(f, "the disk of server {sid} is nearly full"),
            Self::CannotBeNamed(sid) => write!(
                f,
                "server {sid} cannot be chosen, because it or too many voters run Java ZooKeeper or an earlier zebu; name no server"
            ),
        }
    }
}

impl core::error::Error for MoveRefusal {}

/// Which server is to lead next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Successor {
    /// This server, if it is up to date in time.
    Preferred(Sid),
    /// Any follower that is up to date.
    Any,
    /// The winner of an election.
    Elected,
}

/// A server's part in a handover. Forgotten when the role ends.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    /// The learners that take part.
    learners: BTreeMap<LearnerId, (Sid, Pause)>,
    step: Step,
    drains: Drains,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pause {
    NotAsked,
    Asked,
    Confirmed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    #[default]
    None,
    /// This learner confirms the pause once its own observers have.
    Relaying,
    /// This leader waits for the last requests of its learners.
    Pausing { to: Successor, until: Millis },
    /// This leader waits for acknowledgements: from all followers for some time, and then only from a quorum.
    Finishing { to: Successor, until: Option<Millis> },
}

impl Handover {
    pub(crate) const fn deadline(&self) -> Option<Millis> {
        match self.step {
            Step::None | Step::Relaying => None,
            Step::Pausing { until, .. } => Some(until),
            Step::Finishing { until, .. } => until,
        }
    }

    const fn successor(&self) -> Option<Successor> {
        match self.step {
            Step::None | Step::Relaying => None,
            Step::Pausing { to, .. } | Step::Finishing { to, .. } => Some(to),
        }
    }

    /// Notes what a learner's message says about handovers. Returns whether the message has no other purpose.
    pub(crate) fn take_message(&mut self, id: LearnerId, message: &LearnerMessage<Bytes>) -> bool {
        if self.drains.take_message(id, message) {
            return true;
        }
        match message {
            LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. }
                if info.has(Capability::JoinsHandovers) =>
            {
                self.learners.insert(id, (info.sid, Pause::NotAsked));
                false
            }
            LearnerMessage::Ping { zxid, .. } if Signal::decode(*zxid) == Some(Signal::Pause) => {
                let Some((_, pause @ Pause::Asked)) = self.learners.get_mut(&id) else {
                    return false;
                };
                *pause = Pause::Confirmed;
                true
            }
            _ => false,
        }
    }

    /// Forgets a learner whose connection has ended.
    pub(crate) fn forget(&mut self, id: LearnerId) {
        self.learners.remove(&id);
        self.drains.forget(id);
    }

    fn pause_of(&self, sid: Sid) -> Option<Pause> {
        let learner = self.learners.values().rfind(|(known, _)| *known == sid);
        learner.map(|(_, pause)| *pause)
    }

    fn announce(&self, out: &mut impl Outside, successor: Sid) {
        for (id, _) in self.learners.iter().filter(|(_, (_, pause))| *pause != Pause::NotAsked) {
            out.send_to_learner(*id, &Signal::Successor(successor).into());
        }
    }
}

impl<O: Outside> Member<O> {
    /// Begins to hand over the leadership to `wanted`, or to the best follower. Returns the successor. If that server
    /// fails meanwhile, another one takes its place. Nothing happens if `wanted` is this leader.
    ///
    /// # Errors
    /// If this server does not lead, or the successor could not.
    pub fn move_leader(&mut self, wanted: Option<Sid>, now: Millis) -> Result<Sid, MoveRefusal> {
        let leader = self.peer.as_leader().filter(|_| self.node.role() == NodeRole::Leading);
        let leader = leader.ok_or(MoveRefusal::NotLeader)?;
        let members = self.peer.members();
        if self.is_handing_over() || leader.is_retired() || members.is_changing() || self.node.is_restoring() {
            return Err(MoveRefusal::Busy);
        }
        let mut followers = leader.followers_by_progress();
        followers.retain(|sid| !self.is_unheard(*sid));
        let takes_part = |sid| followers.contains(&sid) && self.handover.pause_of(sid).is_some();
        let able = || followers.iter().copied().filter(|sid| self.may_succeed(*sid));
        // Among equal histories, the highest id wins an election.
        let winner = able().max();
        let nameable = able().filter(|sid| self.may_name(*sid, takes_part));
        let best = nameable
            .max_by_key(|sid| (!self.trees.is_suspect(*sid), !self.handover.drains.may_drain(*sid)))
            .or(winner);
        let sid = wanted.or(best).ok_or(MoveRefusal::NoSuccessor)?;
        let to = match sid {
            _ if sid == self.config.sid => return Ok(sid),
            _ if !members.is_voter(sid) || !members.may_lead(sid) => return Err(MoveRefusal::NotEligible(sid)),
            _ if !followers.contains(&sid) => return Err(MoveRefusal::NotInSync(sid)),
            _ if self.room_reports.is_full(sid) => return Err(MoveRefusal::LacksRoom(sid)),
            _ if self.may_name(sid, takes_part) => Successor::Preferred(sid),
            _ if winner == Some(sid) => Successor::Elected,
            _ => return Err(MoveRefusal::CannotBeNamed(sid)),
        };
        self.begin_handover(to, now);
        Ok(sid)
    }

    /// Returns whether this server leads, and is about to step down.
    pub fn is_handing_over(&self) -> bool {
        self.handover.successor().is_some() || self.peer.as_leader().is_some_and(Leader::is_handing_over)
    }

    pub(crate) fn begin_handover(&mut self, to: Successor, now: Millis) {
        if !self.is_handing_over() {
            let until = self.end_of_step(now);
            self.handover.step = Step::Pausing { to, until };
            self.park_requests(now);
        }
    }

    fn end_of_step(&self, now: Millis) -> Millis {
        now.plus(self.ending.map_or(STEP_MS_MAX, |_| LAST_STEP_MS_MAX))
    }

    /// Takes the next step of a handover, if it is due.
    pub(crate) fn watch_handover(&mut self, out: &mut O) -> Result<(), Stopped> {
        if self.handover.step == Step::None {
            return Ok(());
        }
        let (have_paused, now) = (self.pause_learners(out), out.host().mono());
        match self.handover.step {
            // A server that is shutting down does not confirm, so that the leader does not count on it.
            Step::Relaying if have_paused && self.ending.is_none() => {
                self.handover.step = Step::None;
                self.forward(out);
                out.send_to_leader(&Signal::Pause.into());
            }
            Step::Pausing { to, until }
                if have_paused && self.pending_syncs() == 0 && !self.has_handshakes() || now >= until =>
            {
                let until = Some(self.end_of_step(now));
                self.handover.step = Step::Finishing { to, until };
                return self.ask_peer(out, Peer::hand_over);
            }
            Step::Finishing { to, until } if until.is_none_or(|until| now >= until) => {
                self.handover.step = Step::Finishing { to, until: None };
                return self.ask_peer(out, |peer, _, effects| peer.hurry_handover(effects));
            }
            Step::None | Step::Relaying | Step::Pausing { .. } | Step::Finishing { .. } => {}
        }
        Ok(())
    }

    /// Asks the learners that serve clients to pause. Returns whether all of them have.
    fn pause_learners(&mut self, out: &mut O) -> bool {
        let learners = &mut self.handover.learners;
        for (id, (_, pause)) in learners.iter_mut() {
            if *pause == Pause::NotAsked && self.peer.is_synced(*id) {
                *pause = Pause::Asked;
                out.send_to_learner(*id, &Signal::Pause.into());
            }
        }
        learners.values().all(|(_, pause)| *pause != Pause::Asked)
    }

    /// Handles a ping of the leader if it belongs to a handover, and returns whether it does.
    pub(crate) fn take_handover_ping(&mut self, out: &mut O, zxid: Zxid) -> Result<bool, Stopped> {
        let is_learning = self.node.role() == NodeRole::Learning;
        match Signal::decode(zxid) {
            Some(Signal::Drain(signal)) => return Ok(self.handover.drains.take_signal(signal)),
            Some(Signal::Pause) if is_learning => {
                self.handover.step = Step::Relaying;
                if !self.has(Fault::ForwardsAfterPause) {
                    self.park_requests(out.host().mono());
                }
            }
            Some(Signal::Successor(successor)) if is_learning => {
                self.handover.announce(out, successor);
                self.ask_peer(out, |peer, _, effects| peer.turn_to(successor, effects))?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Names the successor if the role has ended with a planned handover. Returns whether it has ended so.
    pub(crate) fn end_handover(&mut self, out: &mut O) -> bool {
        let handover = core::mem::take(&mut self.handover);
        let Some(to) = handover.successor() else { return false };
        // Without writes, even a frozen follower is up to date. The confirmation shows that it runs.
        let has_paused = |sid| handover.pause_of(sid) == Some(Pause::Confirmed);
        let heirs = self.peer.heirs().iter().copied();
        let successor = heirs
            .filter(|sid| to != Successor::Elected && self.may_succeed(*sid) && self.may_name(*sid, has_paused))
            .filter(|sid| to == Successor::Preferred(*sid) || !self.trees.is_suspect(*sid))
            .max_by_key(|sid| (to == Successor::Preferred(*sid), !handover.drains.may_drain(*sid), *sid));
        if let Some(sid) = successor {
            handover.announce(out, sid);
            self.follow_up(out, |peer, _, effects| peer.turn_to(sid, effects));
        }
        true
    }

    fn may_succeed(&self, sid: Sid) -> bool {
        let members = self.peer.members();
        members.is_voter(sid) && members.may_lead(sid) && !self.room_reports.is_full(sid)
    }

    /// Returns whether `successor` and a quorum would act on its name.
    fn may_name(&self, successor: Sid, takes_part: impl Fn(Sid) -> bool) -> bool {
        let would_follow = |sid| takes_part(sid) || sid == self.config.sid && self.ending.is_none();
        Signal::Successor(successor).fits() && takes_part(successor) && self.peer.members().all_quorums(would_follow)
    }
}
