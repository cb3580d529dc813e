//! Lets a leader form the batches of all disks. A follower begins a sync at the first proposal, so the leader keeps its
//! proposals back while the open batch waits for clients (`gathering` of `zebu-node`), and then sends them together.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use zebu_node::{Host as _, NodeRole, Shortest, Stopped};
use zebu_proto::Millis;
use zebu_proto::quorum::Capability;
use zebu_zab::{Effect, LearnerId, Peer};

use crate::member::{Duty, Member};
use crate::outside::Outside;

/// How long the learners take to answer pings. The rest of the time from a proposal to its commit is a sync.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips {
    learners: BTreeMap<LearnerId, RoundTrip>,
    /// No batch waits without this. A Java follower may begin a sync before it has read all proposals that were sent
    /// together, and the clients of the first part would then be kept waiting for those of the second.
    has_zebu_quorum: bool,
}

impl RoundTrips {
    /// Returns the round trip to a learner, or with `None` to the leader itself, if batches may wait.
    fn to(&self, learner: Option<LearnerId>) -> Option<u64> {
        let time_ns = learner.map_or(Some(0), |id| self.learners.get(&id)?.time_ns.get());
        time_ns.filter(|_| self.has_zebu_quorum)
    }
}

#[derive(Debug, Default)]
struct RoundTrip {
    /// When the oldest unanswered ping was sent, if it is timed.
    sent_ns: Option<u64>,
    /// Pings are rare, and until a longer round trip is noticed, it counts as a slow disk. So few samples are kept.
    time_ns: Shortest<3>,
}

impl<O: Outside> Member<O> {
    /// Proposes the open batch, unless it waits for more writes.
    pub(crate) fn propose_when_gathered(&mut self, out: &mut O) -> Result<(), Stopped> {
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
    pub(crate) fn report_durable(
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
            self.node.set_quorum_round_trip(leading.round_trips.to(learner));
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
    pub(crate) fn ping_sent(&mut self, out: &mut O, id: LearnerId) {
        let (Duty::Leading(leading), Some(leader)) = (&mut self.duty, self.peer.as_leader()) else {
            return;
        };
        if leader.unanswered_pings(id) == 1 {
            leading.round_trips.learners.entry(id).or_default().sent_ns = Some(out.host().mono_ns());
        }
    }

    /// Notes the answer to a ping, and whether zebu servers alone are a quorum.
    pub(crate) fn ping_answered(&mut self, out: &mut O, id: LearnerId) {
        let (Duty::Leading(leading), Some(leader)) = (&mut self.duty, self.peer.as_leader()) else {
            return;
        };
        let trips = &mut leading.round_trips;
        if let Some(trip) = trips.learners.get_mut(&id)
            && let Some(sent_ns) = trip.sent_ns.take()
        {
            trip.time_ns.add(out.host().mono_ns().saturating_sub(sent_ns));
        }
        trips.learners.retain(|id, _| self.peer.has_learner(*id));
        // An observer's answer cannot change the quorum, and there may be many observers.
        if leader.sid_of(id).is_some_and(|sid| leader.members().is_voter(sid)) {
            let is_zebu = |id: &LearnerId| {
                self.peer.is_synced(*id)
                    && self
                        .learners
                        .get(id)
                        .is_some_and(|learner| learner.info.has(Capability::ExchangesBeats))
            };
            let ids = trips.learners.keys().copied().filter(is_zebu);
            let sids = Vec::from_iter(ids.filter_map(|id| leader.sid_of(id)).chain([self.config.sid]));
            trips.has_zebu_quorum = leader.members().all_quorums(|sid| sids.contains(&sid));
        }
    }
}
