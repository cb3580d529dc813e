//! Lets a leader form the batches of all disks. A follower begins a sync at the first proposal, so the leader keeps its
//! proposals back while the open batch waits for clients (`gathering` of `zebu-node`), and then sends them together.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use zebu_node::{Host as _, NodeRole, Shortest, Stopped};
use zebu_proto::Millis;
use zebu_zab::{Effect, LearnerId, Peer};

use crate::member::{Duty, Member};
use crate::outside::Outside;
use crate::terms::LearnerKind;

/// How long the learners take to answer pings. The rest of the time from a proposal to its commit is a sync.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(BTreeMap<LearnerId, RoundTrip>);

#[derive(Debug, Default)]
struct RoundTrip {
    /// When the oldest unanswered ping was sent, if it is timed.
    sent_ns: Option<u64>,
    time_ns: Shortest,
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

    /// Like [`Member::ask_peer`], for the news that transactions are durable on some server. The clients for which the
    /// open batch waits come back only after this news, so it must not close the batch.
    pub(crate) fn report_durable(
        &mut self,
        out: &mut O,
        act: impl FnOnce(&mut Peer, Millis, &mut Vec<Effect>),
    ) -> Result<(), Stopped> {
        match self.may_keep_batch_open() {
            true => self.notify_peer(out, act),
            false => self.ask_peer(out, act),
        }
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

    /// Starts to time a ping. A Java follower is left out: it may begin a sync before it has read all proposals that
    /// were sent together, and the clients of the first part would then be kept waiting for those of the second.
    pub(crate) fn ping_sent(&mut self, out: &mut O, id: LearnerId) {
        let (Duty::Leading(leading), Some(leader)) = (&mut self.duty, self.peer.as_leader()) else {
            return;
        };
        if leader.unanswered_pings(id) == 1 && self.agreements.kind_of(id) != LearnerKind::Plain {
            leading.round_trips.0.entry(id).or_default().sent_ns = Some(out.host().mono_ns());
        }
    }

    /// Notes the answer to a ping, and tells the node the round trip to the nearest quorum of zebu servers.
    pub(crate) fn ping_answered(&mut self, out: &mut O, id: LearnerId) {
        let (Duty::Leading(leading), Some(leader)) = (&mut self.duty, self.peer.as_leader()) else {
            return;
        };
        let trips = &mut leading.round_trips.0;
        if let Some(trip) = trips.get_mut(&id)
            && let Some(sent_ns) = trip.sent_ns.take()
        {
            trip.time_ns.add(out.host().mono_ns().saturating_sub(sent_ns));
        }
        trips.retain(|id, _| self.peer.has_learner(*id));
        let timed = trips.iter().filter(|(id, _)| self.peer.is_synced(**id));
        let timed = timed.filter_map(|(id, trip)| Some((trip.time_ns.get()?, leader.sid_of(*id)?)));
        let voters = timed.filter(|(_, sid)| leader.members().is_voter(*sid));
        let mut voters: Vec<_> = voters.chain([(0, self.config.sid)]).collect();
        voters.sort_unstable();
        let are_quorum = |count: &usize| {
            let nearest = &voters[..*count];
            leader
                .members()
                .all_quorums(|sid| nearest.iter().any(|(_, near)| *near == sid))
        };
        let farthest = (1..=voters.len()).find(are_quorum).map(|count| voters[count - 1].0);
        self.node.set_quorum_round_trip(farthest);
    }
}
