//! Lets a leader form the batches of all disks. A follower begins a sync at the first proposal, so the leader keeps its
//! proposals back while the open batch waits for clients (`gathering` of `zebu-node`), and then sends them together.

use alloc::vec::Vec;

use zebu_node::{Host as _, NodeRole, Stopped};
use zebu_proto::Millis;
use zebu_proto::quorum::Capability;
use zebu_zab::{Effect, LearnerId, Peer};

use super::{Duty, Member};
use crate::outside::Outside;

impl<O: Outside> Member<O> {
    /// Proposes the open batch, unless it waits for more writes.
    pub(super) fn propose_when_gathered(&mut self, out: &mut O) -> Result<(), Stopped> {
        if self.node.role() != NodeRole::Leading {
            return Ok(());
        }
        self.node.gather(out.host().mono_ns());
        match self.node.batch_deadline_ns().is_some() && self.may_keep_batch_open() {
            true => Ok(()),
            false => self.propose(out),
        }
    }

    /// Like [`Member::ask_peer`], for the news that transactions are durable on `learner`, or with `None` on this server.
    /// The clients for which the open batch waits come back only after this news, so it must not close the batch.
    pub(super) fn report_durable(
        &mut self,
        out: &mut O,
        learner: Option<LearnerId>,
        act: impl FnOnce(&mut Peer, Millis, &mut Vec<Effect>),
    ) -> Result<(), Stopped> {
        let committed = self.node.committed_until();
        match self.may_keep_batch_open() {
            true => self.notify_peer(out, act)?,
            false => self.ask_peer(out, act)?,
        }
        // This need not be one of the nearest servers: a far one decides while the disk of a near one is slow.
        if let Duty::Leading(leading) = &self.duty
            && self.node.committed_until() > committed
        {
            let time_ns = learner.map_or(Some(0), |id| self.duty.learner(id)?.round_trip.as_ref()?.time_ns());
            self.node
                .set_quorum_round_trip(time_ns.filter(|_| leading.has_zebu_quorum));
        }
        Ok(())
    }

    /// Returns whether this server leads, and will still lead after any commit. A leadership must not end with
    /// transactions that were never proposed, and a commit ends it only in a handover or a reconfiguration.
    fn may_keep_batch_open(&self) -> bool {
        self.node.role() == NodeRole::Leading
            && self.peer.as_leader().is_some_and(|leader| !leader.is_retired())
            && !self.peer.members().is_changing()
            && !self.node.has_urgent_work()
            && !self.is_handing_over()
            && self.ending.is_none()
    }

    /// Starts to time a ping.
    pub(super) fn ping_sent(&mut self, out: &mut O, id: LearnerId) {
        if self
            .peer
            .as_leader()
            .is_some_and(|leader| leader.unanswered_pings(id) == 1)
            && let Some(learner) = self.duty.learner_mut(id)
        {
            learner.round_trip.get_or_insert_default().sent(out.host().mono_ns());
        }
    }

    /// Notes the answer to a ping, and whether zebu servers alone are a quorum.
    pub(super) fn ping_answered(&mut self, out: &mut O, id: LearnerId) {
        let (Duty::Leading(leading), Some(leader)) = (&mut self.duty, self.peer.as_leader()) else {
            return;
        };
        let learners = &mut leading.links.learners;
        if let Some(trip) = learners.get_mut(&id).and_then(|learner| learner.round_trip.as_mut()) {
            trip.answered(out.host().mono_ns());
        }
        // An observer's answer cannot change the quorum, and there may be many observers.
        if leader.sid_of(id).is_some_and(|sid| leader.members().is_voter(sid)) {
            let pinged = || learners.values().filter(|learner| learner.round_trip.is_some());
            let is_zebu =
                |sid| pinged().any(|learner| learner.info.sid == sid && learner.info.has(Capability::ExchangesBeats));
            leading.has_zebu_quorum = leader
                .members()
                .all_quorums(|sid| sid == self.config.sid || is_zebu(sid));
        }
    }
}
