//! Carries out the planned changes: a handover of the leadership, and the draining of a voter.

use alloc::vec::Vec;

use zebu_node::{Host, NodeRole, Stopped};
use zebu_proto::quorum::Signal;
use zebu_proto::{Millis, Sid};
use zebu_zab::{Leader, Peer};

use super::Member;
use crate::fault::Fault;
use crate::outside::{MemberRole, Outside};
use crate::rules::drains::{self, DrainAnswer, DrainWish, FollowerDrain, Outlook};
use crate::rules::handover::{Action, Candidate, MoveRefusal, Pause, Succession, Successor};

impl<O: Outside> Member<O> {
    /// Begins to hand over the leadership to `wanted`, or to the best follower. Returns the successor. If that server
    /// fails meanwhile, another one takes its place. Nothing happens if `wanted` is this leader.
    ///
    /// # Errors
    /// If this server does not lead, or the successor could not.
    pub fn move_leader(&mut self, wanted: Option<Sid>, now: Millis) -> Result<Sid, MoveRefusal> {
        let leader = self.peer.as_leader().filter(|_| self.node.role() == NodeRole::Leading);
        let leader = leader.ok_or(MoveRefusal::NotLeader)?;
        if self.is_handing_over()
            || leader.is_retired()
            || self.peer.members().is_changing()
            || self.node.is_restoring()
        {
            return Err(MoveRefusal::Busy);
        }
        if wanted == Some(self.config.sid) {
            return Ok(self.config.sid);
        }
        let followers = self.heard_followers();
        let (sid, to) = self
            .succession(&followers, |sid, _| followers.contains(&sid))
            .plan(wanted)?;
        self.begin_handover(to, now);
        Ok(sid)
    }

    /// Returns whether this server leads, and is about to step down.
    pub fn is_handing_over(&self) -> bool {
        self.handover.successor().is_some() || self.peer.as_leader().is_some_and(Leader::is_handing_over)
    }

    pub(super) fn begin_handover(&mut self, to: Successor, now: Millis) {
        if !self.is_handing_over() {
            self.handover.begin(to, self.ending.is_some(), now);
            self.park_requests(now);
        }
    }

    /// Takes the next step of a handover, if it is due.
    pub(super) fn watch_handover(&mut self, out: &mut O) -> Result<(), Stopped> {
        if !self.handover.is_in_progress() {
            return Ok(());
        }
        let awaits_quorum = self.role == MemberRole::Leader && (self.pending_syncs() > 0 || self.has_handshakes());
        let is_quiet = self.pause_learners(out) && !awaits_quorum;
        match self
            .handover
            .advance(is_quiet, self.ending.is_some(), out.host().mono())
        {
            Some(Action::ConfirmPause) => {
                self.forward(out);
                out.send_to_leader(&Signal::Pause.into());
                Ok(())
            }
            Some(Action::FinishProposals) => self.ask_peer(out, Peer::hand_over),
            Some(Action::StopWaiting) => self.ask_peer(out, |peer, _, effects| peer.hurry_handover(effects)),
            None => Ok(()),
        }
    }

    /// Asks the learners that serve clients to pause. Returns whether all of them have.
    fn pause_learners(&mut self, out: &mut O) -> bool {
        for (id, learner) in self.duty.learners_mut() {
            if learner.pause == Some(Pause::NotAsked) && self.peer.is_synced(*id) {
                learner.pause = Some(Pause::Asked);
                out.send_to_learner(*id, &Signal::Pause.into());
            }
        }
        !self.duty.any_learner(|learner| learner.pause == Some(Pause::Asked))
    }

    /// Stops forwarding, because the leader is about to hand over.
    pub(super) fn pause(&mut self, now: Millis) {
        self.handover.relay();
        if !self.has(Fault::ForwardsAfterPause) {
            self.park_requests(now);
        }
    }

    /// Names the successor if the role has ended with a planned handover. Returns whether it has ended so.
    pub(super) fn end_handover(&mut self, out: &mut O) -> bool {
        let Some(to) = core::mem::take(&mut self.handover).successor() else {
            return false;
        };
        // Without writes, even a frozen follower is up to date. The confirmation shows that it runs.
        if let Some(sid) = self
            .succession(self.peer.heirs(), |_, pause| pause == Pause::Confirmed)
            .name(to)
        {
            self.announce_successor(out, sid);
            self.follow_up(out, |peer, _, effects| peer.turn_to(sid, effects));
        }
        true
    }

    pub(super) fn announce_successor(&self, out: &mut O, successor: Sid) {
        for (id, learner) in self.duty.learners() {
            if matches!(learner.pause, Some(Pause::Asked | Pause::Confirmed)) {
                out.send_to_learner(*id, &Signal::Successor(successor).into());
            }
        }
    }

    fn succession(&self, followers: &[Sid], listens: impl Fn(Sid, Pause) -> bool) -> Succession<'_> {
        let candidate = |&sid| Candidate {
            sid,
            lacks_room: self.is_full(sid),
            has_suspect_tree: self.comparison.is_suspect(sid),
            may_drain: self.outlook(sid) == Outlook::MayLeave,
        };
        let learners = self
            .duty
            .learners()
            .map(|(_, learner)| learner)
            .filter(|learner| learner.pause.is_some_and(|pause| listens(learner.info.sid, pause)));
        let own = self.ending.is_none().then_some(self.config.sid);
        Succession {
            members: self.peer.members(),
            candidates: followers.iter().map(candidate).collect(),
            listeners: learners.map(|learner| learner.info.sid).chain(own).collect(),
        }
    }

    fn heard_followers(&self) -> Vec<Sid> {
        let mut followers = self
            .peer
            .as_leader()
            .map(Leader::followers_by_progress)
            .unwrap_or_default();
        followers.retain(|sid| !self.is_unheard(*sid));
        followers
    }

    // Drains.

    /// Exchanges what there is to say about drains with the other servers. Call this before each [`Member::turn`].
    ///
    /// Returns the answer once there is one, if `wish` asks for it. There is none while this voter has no leader.
    pub fn watch_drains(&mut self, out: &mut O, wish: DrainWish) -> Option<DrainAnswer> {
        match self.role {
            _ if self.peer.is_observer() => wish.asks.then_some(DrainAnswer::Granted),
            MemberRole::Leader => self.decide_drains(out, wish),
            MemberRole::Follower => {
                let send = |signal| out.send_to_leader(&Signal::Drain(signal).into());
                self.duty.leader_mut()?.drain.follow(wish, send)
            }
            MemberRole::Observer | MemberRole::Looking | MemberRole::ReadOnly => None,
        }
    }

    fn decide_drains(&mut self, out: &mut O, wish: DrainWish) -> Option<DrainAnswer> {
        let own = wish.asks.then(|| self.judge_drain(self.config.sid, false));
        let stays = !wish.is_draining && own.is_none_or(|own| own == DrainAnswer::Refused) && self.ending.is_none();
        let mut askers = Vec::new();
        for (id, learner) in self.duty.learners_mut() {
            if let Some(drain) = learner
                .drain
                .as_mut()
                .filter(|drain| !drain.is_invited() && self.peer.is_synced(*id))
            {
                out.send_to_learner(*id, &Signal::Drain(drain.invite()).into());
            }
            if learner.drain.as_ref().is_some_and(FollowerDrain::asks) {
                askers.push((*id, learner.info.sid));
            }
        }
        for (id, sid) in askers {
            let answer = self.judge_drain(sid, stays);
            if let Some(drain) = self.duty.learner_mut(id).and_then(|learner| learner.drain.as_mut()) {
                out.send_to_learner(id, &Signal::Drain(drain.answer(answer)).into());
            }
        }
        own
    }

    fn judge_drain(&self, spared: Sid, leader_stays: bool) -> DrainAnswer {
        let mut running = self.heard_followers();
        running.extend(leader_stays.then_some(self.config.sid));
        drains::judge(self.peer.members(), |sid| {
            match sid != spared && running.contains(&sid) {
                true => self.outlook(sid),
                false => Outlook::MayLeave,
            }
        })
    }

    fn outlook(&self, sid: Sid) -> Outlook {
        self.learner_of(sid).map_or(Outlook::Stays, |learner| {
            Outlook::of(learner.drain.as_ref(), learner.pause.is_some())
        })
    }
}
