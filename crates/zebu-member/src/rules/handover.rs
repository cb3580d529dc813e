//! A planned change of leader, which loses no request.
//!
//! 1. The leader asks its learners to pause. Each forwards what it has, makes further requests wait, and confirms.
//! 2. The leader commits what is in flight, and waits until its followers have logged it (`Peer::hand_over`).
//! 3. It names a successor that has the whole history. The servers turn to the successor without an election.
//!
//! The messages are `Signal::Pause` and `Signal::Successor`, and go only to learners that have offered
//! to take part. If those are no quorum, an election follows. Safety does not depend on the name: the successor compares
//! epochs and histories like any winner.

use alloc::vec::Vec;
use core::fmt;

use zebu_proto::quorum::Signal;
use zebu_proto::{Millis, Sid};
use zebu_zab::Members;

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
    /// The configuration has no such server.
    NoMember(Sid),
    /// The server has no vote.
    Observer(Sid),
    /// The server's vote has the weight 0.
    NoWeight(Sid),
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
            Self::NoMember(sid) => write!(f, "server {sid} is not a member of the ensemble"),
            Self::Observer(sid) => write!(f, "server {sid} cannot lead: it is an observer"),
            Self::NoWeight(sid) => write!(f, "server {sid} cannot lead: it has the weight 0"),
            Self::NotInSync(sid) => write!(f, "server {sid} is down, or not in sync with the leader"),
            Self::LacksRoom(sid) => write!(f, "the disk of server {sid} is nearly full"),
            Self::CannotBeNamed(sid) => write!(
                f,
                "server {sid} cannot be chosen, because it or too many voters run Java ZooKeeper; name no server"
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

/// How far a learner that takes part in handovers has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pause {
    NotAsked,
    Asked,
    Confirmed,
}

/// What a server has to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    ConfirmPause,
    FinishProposals,
    StopWaiting,
}

/// A server's part in a handover.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    step: Step,
}

impl Handover {
    pub(crate) const fn deadline(&self) -> Option<Millis> {
        match self.step {
            Step::None | Step::Relaying => None,
            Step::Pausing { until, .. } => Some(until),
            Step::Finishing { until, .. } => until,
        }
    }

    pub(crate) const fn successor(&self) -> Option<Successor> {
        match self.step {
            Step::None | Step::Relaying => None,
            Step::Pausing { to, .. } | Step::Finishing { to, .. } => Some(to),
        }
    }

    pub(crate) fn is_in_progress(&self) -> bool {
        self.step != Step::None
    }

    pub(crate) const fn begin(&mut self, to: Successor, is_stopping: bool, now: Millis) {
        self.step = Step::Pausing {
            to,
            until: end_of_step(is_stopping, now),
        };
    }

    /// Notes that this learner's leader has asked for a pause.
    pub(crate) const fn relay(&mut self) {
        self.step = Step::Relaying;
    }

    /// Takes the next step if it is due. `is_quiet` says that this server's learners have paused, and on a leader also that
    /// no sync and no handshake waits.
    pub(crate) fn advance(&mut self, is_quiet: bool, is_stopping: bool, now: Millis) -> Option<Action> {
        let (step, action) = match self.step {
            // A server that is shutting down does not confirm, so that the leader does not count on it.
            Step::Relaying if is_quiet && !is_stopping => (Step::None, Action::ConfirmPause),
            Step::Pausing { to, until } if is_quiet || now >= until => {
                let until = Some(end_of_step(is_stopping, now));
                (Step::Finishing { to, until }, Action::FinishProposals)
            }
            Step::Finishing { to, until } if until.is_none_or(|until| now >= until) => {
                (Step::Finishing { to, until: None }, Action::StopWaiting)
            }
            Step::None | Step::Relaying | Step::Pausing { .. } | Step::Finishing { .. } => return None,
        };
        self.step = step;
        Some(action)
    }
}

const fn end_of_step(is_stopping: bool, now: Millis) -> Millis {
    now.plus(if is_stopping { LAST_STEP_MS_MAX } else { STEP_MS_MAX })
}

/// A follower that may lead next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) sid: Sid,
    pub(crate) lacks_room: bool,
    pub(crate) has_suspect_tree: bool,
    pub(crate) may_drain: bool,
}

/// The facts from which a leader chooses its successor.
pub(crate) struct Succession<'a> {
    pub(crate) members: &'a Members,
    /// Among equals, the last one is preferred.
    pub(crate) candidates: Vec<Candidate>,
    /// The servers that would act on the name of a successor.
    pub(crate) listeners: Vec<Sid>,
}

impl Succession<'_> {
    /// Checks an operator's choice, or makes one.
    pub(crate) fn plan(&self, wanted: Option<Sid>) -> Result<(Sid, Successor), MoveRefusal> {
        // Among equal histories, the highest id wins an election.
        let winner = self.able().map(|candidate| candidate.sid).max();
        let best = self
            .nameable()
            .max_by_key(|candidate| (!candidate.has_suspect_tree, !candidate.may_drain));
        let sid = wanted
            .or(best.map(|best| best.sid))
            .or(winner)
            .ok_or(MoveRefusal::NoSuccessor)?;
        match self.candidates.iter().find(|candidate| candidate.sid == sid) {
            _ if !self.is_eligible(sid) => Err(self.why_not_eligible(sid)),
            None => Err(MoveRefusal::NotInSync(sid)),
            Some(candidate) if candidate.lacks_room => Err(MoveRefusal::LacksRoom(sid)),
            Some(_) if self.may_name(sid) => Ok((sid, Successor::Preferred(sid))),
            Some(_) if winner == Some(sid) => Ok((sid, Successor::Elected)),
            Some(_) => Err(MoveRefusal::CannotBeNamed(sid)),
        }
    }

    /// Returns the server to name at the end of a handover, or `None` if an election must choose.
    pub(crate) fn name(&self, to: Successor) -> Option<Sid> {
        let is_wanted = |candidate: &Candidate| to == Successor::Preferred(candidate.sid);
        let fit = self
            .nameable()
            .filter(|candidate| to != Successor::Elected && (is_wanted(candidate) || !candidate.has_suspect_tree));
        Some(
            fit.max_by_key(|candidate| (is_wanted(candidate), !candidate.may_drain, candidate.sid))?
                .sid,
        )
    }

    fn is_eligible(&self, sid: Sid) -> bool {
        self.members.is_voter(sid) && self.members.may_lead(sid)
    }

    fn why_not_eligible(&self, sid: Sid) -> MoveRefusal {
        let config = self.members.committed();
        if config.is_participant(sid) {
            MoveRefusal::NoWeight(sid)
        } else if config.observers().any(|(observer, _)| observer == sid) {
            MoveRefusal::Observer(sid)
        } else {
            MoveRefusal::NoMember(sid)
        }
    }

    fn able(&self) -> impl Iterator<Item = &Candidate> {
        self.candidates
            .iter()
            .filter(|candidate| self.is_eligible(candidate.sid) && !candidate.lacks_room)
    }

    fn nameable(&self) -> impl Iterator<Item = &Candidate> {
        self.able().filter(|candidate| self.may_name(candidate.sid))
    }

    /// Returns whether `successor` and a quorum would act on its name.
    fn may_name(&self, successor: Sid) -> bool {
        let listens = |sid| self.listeners.contains(&sid);
        Signal::Successor(successor).fits() && listens(successor) && self.members.all_quorums(listens)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::three_voters;

    #[test]
    fn each_step_waits_a_second_for_slow_learners() {
        let mut handover = Handover::default();
        handover.begin(Successor::Any, false, Millis(0));
        let actions = [999, 1000, 1999, 2000].map(|now| handover.advance(false, false, Millis(now)));
        assert_eq!(
            actions,
            [None, Some(Action::FinishProposals), None, Some(Action::StopWaiting)]
        );
    }

    #[test]
    fn a_successor_is_named_if_a_quorum_listens_and_must_otherwise_win_the_election() {
        let candidate = |sid| Candidate {
            sid: Sid(sid),
            lacks_room: false,
            has_suspect_tree: false,
            may_drain: sid == 3,
        };
        for (listeners, wanted, expected) in [
            (3, None, Ok((Sid(2), Successor::Preferred(Sid(2))))),
            (1, None, Ok((Sid(3), Successor::Elected))),
            (1, Some(2), Err(MoveRefusal::CannotBeNamed(Sid(2)))),
            (3, Some(4), Err(MoveRefusal::NoMember(Sid(4)))),
        ] {
            let succession = Succession {
                members: &three_voters(),
                candidates: [2, 3].map(candidate).into(),
                listeners: (1..=listeners).map(Sid).collect(),
            };
            assert_eq!(succession.plan(wanted.map(Sid)), expected);
        }
    }
}
