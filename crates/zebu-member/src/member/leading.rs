//! Leader logic: proposes transactions, and handles requests from learners (followers and observers).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_node::{Arena, Host, NodeRole, Revalidation, SessionRequest, Stopped, has_keeper_write};
use zebu_proto::quorum::{Capability, LeaderMessage, LearnerInfo, LearnerMessage, PROTOCOL_VERSION, Signal};
use zebu_proto::{Millis, OpCode, Sid};
use zebu_zab::{Leader, LeaderEffect, LearnerId, Proposal, RoleEnd, SyncId};

use super::learning::OFFERS;
use super::sessions::key_of;
use super::{Duty, Member};
use crate::fault::Fault;
use crate::links::Links;
use crate::links::learners::Learner;
use crate::outside::{Event, MemberRole, Outside};
use crate::rules::early_election::{Cooldown, Patience};
use crate::rules::handover::Pause;

/// Leader state.
#[derive(Debug, Default)]
pub(super) struct Leading {
    pub(super) links: Links,
    /// `None` while this leader may be replaced early.
    pub(super) cooldown: Option<Cooldown>,
    /// Pending `sync` requests, oldest first. Each is waiting for a quorum to confirm that this server is still the
    /// leader.
    syncs: VecDeque<(SyncId, SyncFor)>,
    next_sync: u64,
    /// Arena that holds the serialized transactions in this server's proposals.
    arena: Arena,
    /// The value of the change counter `Leader::membership_number` when the membership was last passed to the `Node`.
    /// Used to detect that the `Node`'s copy may be out of date.
    pub(super) known_membership: Option<u64>,
    /// No batch waits without this. A Java follower may begin a sync before it has read all proposals that were sent
    /// together, and the clients of the first part would then be kept waiting for those of the second.
    pub(super) has_zebu_quorum: bool,
}

impl Leading {
    pub(super) fn pending_syncs(&self) -> usize {
        self.syncs.len()
    }
}

/// The origin of a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncFor {
    /// A client of this server.
    Client,
    /// A client of a learner.
    Learner(LearnerId),
}

impl<O: Outside> Member<O> {
    /// Sends the learners all transactions that this leader has created but not proposed yet.
    pub(super) fn propose(&mut self, out: &mut O) -> Result<(), Stopped> {
        let (Duty::Leading(leading), NodeRole::Leading) = (&mut self.duty, self.node.role()) else {
            return Ok(());
        };
        if let Some(refusal) = self.node.take_refusal() {
            out.note(Event::ReconfigRefused(&refusal));
        }
        let prepared = self.node.log_mut().propose();
        let proposals: Vec<Proposal> = prepared
            .map(|(zxid, txn)| Proposal {
                zxid,
                txn: leading.arena.copy(txn),
            })
            .collect();
        if !proposals.is_empty() {
            self.node.close_batch(out.host().mono_ns());
        }
        // Handle `sync` requests before sending the new proposals, so that a client's later write cannot overtake its
        // `sync`. A `sync` does not have to cover these proposals, because no client has seen their results yet.
        for _ in 0..self.node.take_new_syncs() {
            self.sync(out, SyncFor::Client)?;
        }
        if proposals.is_empty() {
            return Ok(());
        }
        out.note(Event::Proposed(&proposals));
        let reconfig = self.node.take_reconfig();
        self.notify_peer(out, |peer, now, effects| {
            for proposal in proposals {
                match reconfig.clone().filter(|config| config.version.0 == proposal.zxid.0) {
                    Some(config) => peer.propose_reconfig(proposal, config, now, effects),
                    None => peer.propose(proposal, now, effects),
                }
            }
        })
    }

    fn sync(&mut self, out: &mut O, asker: SyncFor) -> Result<(), Stopped> {
        if self.has(Fault::AnswersSyncUnconfirmed) && self.node.outstanding() == 0 {
            self.answer_sync(out, asker);
            return Ok(());
        }
        let Duty::Leading(leading) = &mut self.duty else {
            return Ok(());
        };
        let id = SyncId(leading.next_sync);
        leading.next_sync += 1;
        leading.syncs.push_back((id, asker));
        self.notify_peer(out, |peer, _, effects| peer.sync(id, effects))
    }

    fn synced(&mut self, out: &mut O, id: SyncId) {
        let Duty::Leading(leading) = &mut self.duty else { return };
        let Some((oldest, asker)) = leading.syncs.pop_front() else {
            return;
        };
        assert!(oldest == id, "syncs are answered in the order in which they were asked");
        self.answer_sync(out, asker);
    }

    fn answer_sync(&mut self, out: &mut O, asker: SyncFor) {
        match asker {
            SyncFor::Client => {
                self.node.synced();
            }
            SyncFor::Learner(learner) => out.send_to_learner(learner, &LeaderMessage::Sync),
        }
    }

    // Learners.

    /// Handles a learner's new connection to the quorum port.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn learner_connected(&mut self, out: &mut O, id: LearnerId) -> Result<(), Stopped> {
        self.ask_peer(out, |peer, now, effects| peer.learner_connected(id, now, effects))
    }

    /// Handles a closed connection to a learner.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn learner_lost(&mut self, out: &mut O, id: LearnerId) -> Result<(), Stopped> {
        self.duty.forget_learner(id);
        self.ask_peer(out, |peer, _, effects| peer.learner_lost(id, effects))
    }

    /// Returns the newest link of a server.
    pub(super) fn learner_of(&self, sid: Sid) -> Option<&Learner> {
        let mut learners = self.duty.learners().map(|(_, learner)| learner);
        learners.rfind(|learner| learner.info.sid == sid)
    }

    /// Notes the offers in a learner's first message.
    fn meet_learner(&mut self, id: LearnerId, mut info: LearnerInfo, is_follower: bool, now: Millis) {
        if self.contact.is_none() {
            info.protocol_version &= OFFERS
                .into_iter()
                .fold(PROTOCOL_VERSION, |bits, offer| bits | offer as i32);
        }
        let sync_ms = self.contact.as_ref().map_or(0, |contact| contact.times.sync_ms);
        let patience = Patience::stated(info.patience_ms(), sync_ms, now);
        if let Some(links) = self.duty.links_mut() {
            links
                .learners
                .entry(id)
                .or_insert_with(|| Learner::new(info, is_follower, patience));
        }
        if info.has(Capability::HoldsClients) {
            self.peer.prefer_truncation(id);
        }
        // An observer master comes back without its observers, which may not have noticed that yet.
        if self.role == MemberRole::Leader
            && self.config.observer_master_port.is_some()
            && let Some(since) = self.grace.last_report(info.sid)
        {
            self.node.keep_grace(key_of(info.sid), since);
        }
        self.adapt_limit(now);
    }

    /// Handles a learner's signal. Returns `false` if its ping must also be handled as one of ZooKeeper's.
    fn take_learners_signal(&mut self, id: LearnerId, signal: Signal, now: Millis) -> bool {
        let Some(learner) = self.duty.learner_mut(id) else {
            return false;
        };
        match signal {
            Signal::Beat(beat) if learner.is_zebu() => {
                self.take_learners_beat(id, beat, now);
                beat.time.is_none()
            }
            Signal::PartialReport if learner.is_zebu() => {
                learner.is_report_partial = true;
                true
            }
            Signal::Pause if learner.pause == Some(Pause::Asked) => {
                learner.pause = Some(Pause::Confirmed);
                true
            }
            Signal::Room(report) => learner.room.as_mut().is_some_and(|room| room.reported(report)),
            Signal::Drain(signal) => learner.drain.as_mut().is_some_and(|drain| drain.take_signal(signal)),
            Signal::Beat(_)
            | Signal::PartialReport
            | Signal::Pause
            | Signal::Tree(_)
            | Signal::Terms(_)
            | Signal::CurrentRules
            | Signal::KeeperWrites
            | Signal::Successor(_) => false,
        }
    }

    /// Handles a failure to open the port on which this server accepts learners.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn port_failed(&mut self, out: &mut O) -> Result<(), Stopped> {
        // A follower can continue without observers.
        if self.peer.as_leader().is_none() {
            return Ok(());
        }
        self.ask_peer(out, |peer, _, effects| {
            peer.step_down("the quorum port cannot be opened", effects);
        })
    }

    /// Handles one or more messages from a learner that arrived together.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn receive_from_learner(
        &mut self,
        out: &mut O,
        id: LearnerId,
        messages: &[LearnerMessage<Bytes>],
    ) -> Result<(), Stopped> {
        let now = out.host().mono();
        self.learner_heard(id, now);
        self.node.learner_heard_at(out.host().mono_ns());
        let is_ack = |message: &LearnerMessage<Bytes>| matches!(message, LearnerMessage::Ack { .. });
        for run in messages.chunk_by(|one, next| is_ack(one) && is_ack(next)) {
            // Stop if handling an earlier message closed the connection to this learner.
            if !self.peer.has_learner(id) {
                return Ok(());
            }
            if let LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. } = &run[0] {
                self.meet_learner(id, *info, matches!(run[0], LearnerMessage::FollowerInfo { .. }), now);
            }
            if let [LearnerMessage::Ping { zxid, .. }] = run
                && let Some(signal) = Signal::decode(*zxid)
                && self.take_learners_signal(id, signal, now)
            {
                continue;
            }
            self.note_holders(out, id, &run[0], now);
            match run {
                [LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. }]
                    if self.peer.members().is_dynamic()
                        && info.config_version > Some(self.peer.members().committed().version) =>
                {
                    // Source: `LearnerHandler.run`.
                    self.refuse_learner(out, id, "the learner has a newer configuration in force")?;
                }
                [message] if self.peer.as_observer_master().is_some() => {
                    self.receive_from_observer(out, id, message)?
                }
                [message] if !is_ack(message) => self.learner_asked(out, id, message)?,
                run => self.report_durable(out, Some(id), |peer, now, effects| {
                    for message in run {
                        peer.receive_from_learner(id, message, now, effects);
                    }
                })?,
            }
        }
        Ok(())
    }

    fn learner_asked(&mut self, out: &mut O, id: LearnerId, message: &LearnerMessage<Bytes>) -> Result<(), Stopped> {
        if let LearnerMessage::FollowerInfo { info, .. } = message {
            let members = self.peer.members();
            self.node.note_record_limit(info, |sid| members.is_voter(sid));
        }
        let has_history = self.peer.is_synced(id);
        let is_leading = has_history && self.node.role() == NodeRole::Leading;
        // A leader that is handing over its leadership ignores new requests, because it may step down before they
        // complete.
        let is_ending =
            self.peer.as_leader().is_some_and(Leader::is_handing_over) && !self.has(Fault::TakesRequestsAtTheEnd);
        let now = out.host().now();

        let sid = self.peer.as_leader().and_then(|leader| leader.sid_of(id));
        let key = key_of(sid.unwrap_or_default());
        match message {
            LearnerMessage::FollowerInfo { .. }
            | LearnerMessage::ObserverInfo { .. }
            | LearnerMessage::AckEpoch { .. }
            | LearnerMessage::Ack { .. } => self.ask_peer(out, |peer, now, effects| {
                peer.receive_from_learner(id, message, now, effects)
            }),
            LearnerMessage::Ping { sessions, .. } => {
                self.ping_answered(out, id);
                self.take_sessions(out, id, sessions);
                self.ask_peer(out, |peer, now, effects| {
                    peer.receive_from_learner(id, message, now, effects)
                })
            }
            LearnerMessage::Eviction(eviction) => {
                self.take_learners_eviction(out, id, *eviction);
                Ok(())
            }
            LearnerMessage::Tree(report) => {
                self.tree_reported(out, id, *report);
                Ok(())
            }
            // Client requests may be forwarded only once the learner has caught up, and only while this server is the
            // active leader. Otherwise, disconnect the learner.
            LearnerMessage::Revalidate { .. } | LearnerMessage::Request { .. } if !is_leading => {
                // If a reconfiguration has replaced this server as leader, log that as the reason for disconnecting
                // instead of blaming the learner.
                let is_retired = has_history && self.peer.as_leader().is_some_and(Leader::is_retired);
                let why = if is_retired {
                    RoleEnd::Retired.text()
                } else {
                    "the learner sent a request out of turn"
                };
                self.refuse_learner(out, id, why)
            }
            LearnerMessage::Revalidate { .. } | LearnerMessage::Request { .. } if is_ending => Ok(()),
            // The followers' volumes may be just as full as this one. The request is ignored, like all later ones.
            LearnerMessage::Request { .. } if self.node.is_handover_due() => self.hand_over_for_room(out),
            LearnerMessage::Revalidate { session, timeout_ms } => {
                let node = &mut self.node;
                let resumption = out
                    .host()
                    .read(|_, outputs| node.learner_revalidates(key, *session, *timeout_ms, now, outputs));
                // The followers get the record of the move before the client gets its answer.
                self.propose(out)?;
                let reply = resumption.map_or(Revalidation::Expired, Revalidation::Resumed);
                self.answer_revalidation(out, id, *session, reply);
                Ok(())
            }
            LearnerMessage::Request { op, .. } if *op == OpCode::Sync.code() => {
                // Propose pending transactions first, so that the `sync` covers the writes that this learner forwarded
                // before it.
                self.propose(out)?;
                self.sync(out, SyncFor::Learner(id))
            }
            LearnerMessage::Request { op, body, .. } if self.is_refusal_too_many(out, id, *op, body) => self
                .refuse_learner(
                    out,
                    id,
                    "no disk space is left to refuse the writes of the learner's clients",
                ),
            LearnerMessage::Request {
                session,
                cxid,
                op,
                body,
                authinfo,
            } => {
                // A Java learner forwards any multi. An empty one is refused as undecodable.
                let is_unexpected =
                    self.duty.has_keeper_writes() && !self.takes_keeper_writes_of(id) && has_keeper_write(*op, body);
                let request = SessionRequest {
                    session: *session,
                    ids: authinfo.as_deref().unwrap_or_default(),
                    xid: *cxid,
                    op: *op,
                    body: if is_unexpected { &[] } else { body },
                };
                let node = &mut self.node;
                out.host()
                    .read(|replica, _| node.learner_request(replica, key, &request, now));
                Ok(())
            }
        }
    }

    /// Sends one of ZooKeeper's messages, with what zebu adds to it.
    #[inline]
    fn send_to_learner(&mut self, out: &mut O, id: LearnerId, message: &LeaderMessage<Bytes>) {
        match message {
            LeaderMessage::NewLeader { .. } => {
                self.send_terms(out, id);
                out.send_to_learner(id, message);
            }
            LeaderMessage::UpToDate => {
                self.compare_with(id);
                out.send_to_learner(id, message);
                if let Some(beat) = self.greeting_for(id) {
                    out.send_to_learner(id, &beat.into());
                }
            }
            LeaderMessage::Ping { .. } => {
                self.ping_sent(out, id);
                let beat = self.beat_for(id).map(LeaderMessage::from);
                out.send_to_learner(id, beat.as_ref().unwrap_or(message));
            }
            _ => out.send_to_learner(id, message),
        }
    }

    pub(super) fn refuse_learner(&mut self, out: &mut O, id: LearnerId, why: &'static str) -> Result<(), Stopped> {
        out.close_learner(id, why);
        self.learner_lost(out, id)
    }

    // Performs an action that the replication state machine (`Peer`) has requested while this server is the leader.

    pub(super) fn lead(&mut self, out: &mut O, effect: LeaderEffect) -> Result<(), Stopped> {
        match effect {
            // Step down, because some of this server's transactions are not on disk. This can happen if it ran as an
            // observer without a transaction log, and only found out during the election that it is now a voter.
            LeaderEffect::SaveAcceptedEpoch(_) if self.vouches_for_memory() => {
                self.follow_up(out, |peer, _, effects| {
                    peer.step_down(
                        "this server was elected, but part of its history is not on disk",
                        effects,
                    );
                });
            }
            LeaderEffect::SaveAcceptedEpoch(_) if self.gives_up_for_room(out) => {}
            LeaderEffect::SaveAcceptedEpoch(epoch) => {
                out.save_accepted_epoch(epoch)?;
                self.follow_up(out, |peer, now, effects| peer.accepted_epoch_saved(epoch, now, effects));
            }
            LeaderEffect::SaveCurrentEpoch(epoch) => {
                self.set_own_terms(out, epoch);
                out.save_current_epoch(epoch)?;
                self.follow_up(out, |peer, now, effects| peer.current_epoch_saved(epoch, now, effects));
            }
            LeaderEffect::Send(id, message) => self.send_to_learner(out, id, &message),
            LeaderEffect::SendToEach(ids, message) => out.broadcast(&ids, &message),
            LeaderEffect::SendSnapshot(id, _) if self.withholds_tree(out, id) => {
                self.lead(
                    out,
                    LeaderEffect::Close(id, "this server's tree may be wrong, and is being compared"),
                )?;
                self.follow_up(out, |peer, _, effects| peer.learner_lost(id, effects));
            }
            LeaderEffect::SendSnapshot(id, zxid) => {
                // Apply all committed transactions first, so that the tree that is sent to the learner contains them.
                self.commit(out)?;
                out.send_tree(id, zxid);
            }
            LeaderEffect::Close(id, why) => {
                self.end_contact_with(id, out.host().mono());
                self.duty.forget_learner(id);
                out.close_learner(id, why);
            }
            LeaderEffect::Established(epoch) => self.serve_epoch(out, MemberRole::Leader, epoch),
            LeaderEffect::Commit(zxid) => {
                self.node.committed(zxid);
                out.note(Event::Committed(zxid));
            }
            LeaderEffect::Synced(id) => self.synced(out, id),
        }
        Ok(())
    }
}
