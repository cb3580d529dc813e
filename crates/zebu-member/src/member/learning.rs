//! Learner (follower or observer) logic: receives transactions from the leader, and forwards client requests to it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_node::{ActiveSession, Host, NodeRole, Revalidation, Stopped};
use zebu_proto::quorum::{Capability, LeaderMessage, LearnerMessage, Signal};
use zebu_proto::{OpCode, SessionId, Sid, Zxid};
use zebu_tree::Tree;
use zebu_zab::LearnerEffect;

use super::{Duty, Member};
use crate::fault::Fault;
use crate::links::Links;
use crate::links::asked::{Asked, AskedBy};
use crate::messages::config_text;
use crate::outside::{Event, LearnerPort, MemberRole, Outside};
use crate::rules::ancestry::Sample;
use crate::rules::routes::leader_route;

/// What a member offers and accepts even without [`Member::keep_contact`].
pub(super) const OFFERS: [Capability; 3] = [
    Capability::ReportsRoom,
    Capability::JoinsHandovers,
    Capability::AsksToDrain,
];

/// The state of a follower or observer. The type parameter `R` is `Outside::ReceivedTree`.
#[derive(Debug)]
pub(super) struct Learning<R> {
    /// Id of the connection to the leader.
    connection: u64,
    pub(super) links: Links,
    /// Requests that the leader has not answered yet.
    pub(super) asked: Asked,
    /// The sessions that this follower's observers have reported as active, until they are reported to the leader.
    pub(super) active_on_observers: BTreeMap<SessionId, ActiveSession>,
    /// A tree that has been received from the leader but not yet saved to disk.
    received: Option<R>,
    /// What is left of this server's tree while the leader's arrives.
    pub(super) former_tree: Sample,
}

impl<R> Learning<R> {
    fn new(connection: u64) -> Self {
        Self {
            connection,
            links: Links::default(),
            asked: Asked::new(),
            active_on_observers: BTreeMap::new(),
            received: None,
            former_tree: Sample::default(),
        }
    }
}

impl<O: Outside> Member<O> {
    /// Forwards client requests to the leader.
    pub(super) fn forward(&mut self, out: &mut O) {
        let Duty::Learning(learning) = &mut self.duty else {
            return;
        };
        for message in self.node.take_forwards() {
            match &message {
                LearnerMessage::Request { op, .. } if *op == OpCode::Sync.code() => learning.asked.sync(AskedBy::Here),
                LearnerMessage::Revalidate { session, .. } => learning.asked.revalidate(*session, AskedBy::Here),
                _ => {}
            }
            out.send_to_leader(&message);
        }
    }

    /// Returns whether `connection` is the current connection to the leader. Always returns `false` once this server
    /// has begun to ignore its leader during shutdown.
    pub fn is_connection(&self, connection: u64) -> bool {
        let has_left = self.ending.is_some_and(|ending| ending.has_left);
        matches!(&self.duty, Duty::Learning(learning) if learning.connection == connection) && !has_left
    }

    /// Handles a successful connection to the leader. An observer may have connected to a follower instead.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn leader_connected(&mut self, out: &mut O, connection: u64, sid: Sid) -> Result<(), Stopped> {
        if !self.is_connection(connection) {
            return Ok(());
        }
        self.master.connected(sid);
        self.ask_peer(out, zebu_zab::Peer::leader_connected)
    }

    /// Handles a failed or closed connection to the leader.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn leader_lost(&mut self, out: &mut O, connection: u64) -> Result<(), Stopped> {
        if !self.is_connection(connection) {
            return Ok(());
        }
        self.ask_peer(out, |peer, _, effects| peer.leader_lost(effects))
    }

    /// Handles one or more messages from the leader that arrived together.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn receive_from_leader(
        &mut self,
        out: &mut O,
        connection: u64,
        messages: Vec<LeaderMessage<Bytes>>,
    ) -> Result<(), Stopped> {
        if self.is_connection(connection) {
            let now = out.host().mono();
            self.leader_heard(now);
        }
        // Pass consecutive proposals and commits to the replication state machine (`Peer`) in one batch.
        let mut run = Vec::with_capacity(messages.len());
        for message in messages {
            let config = config_text(&message);
            match message {
                LeaderMessage::Proposal { .. } | LeaderMessage::Commit { .. } | LeaderMessage::Inform { .. }
                    if config.is_none() =>
                {
                    run.push(message);
                }
                message => {
                    self.leader_broadcast(out, connection, &mut run)?;
                    if self.is_connection(connection) {
                        self.leader_answered(out, message, config)?;
                    }
                }
            }
        }
        self.leader_broadcast(out, connection, &mut run)
    }

    fn leader_broadcast(
        &mut self,
        out: &mut O,
        connection: u64,
        run: &mut Vec<LeaderMessage<Bytes>>,
    ) -> Result<(), Stopped> {
        let run = core::mem::take(run);
        if run.is_empty() || !self.is_connection(connection) {
            return Ok(());
        }
        self.ask_peer(out, |peer, now, effects| {
            for message in run {
                peer.receive_from_leader(message, None, now, effects);
            }
        })
    }

    /// Handles the leader's control messages and reconfiguration transactions. `config` is the serialized ensemble
    /// configuration, if the message contains one.
    fn leader_answered(
        &mut self,
        out: &mut O,
        message: LeaderMessage<Bytes>,
        config: Option<Bytes>,
    ) -> Result<(), Stopped> {
        match message {
            LeaderMessage::NewLeader { epoch, .. } => self.moves.join(epoch, self.duty.promise()),
            LeaderMessage::Diff { .. } => self.await_first_digest(self.peer.own().last_zxid),
            LeaderMessage::Trunc { zxid } => self.await_first_digest(zxid),
            LeaderMessage::Ending { session } => {
                self.node.session_is_ending(session);
                self.send_to_zebu_learners(out, &message);
                return Ok(());
            }
            LeaderMessage::Eviction(eviction) => {
                self.take_leaders_eviction(out, eviction);
                return Ok(());
            }
            LeaderMessage::Revalidate { session, valid } => {
                let reply = if valid {
                    Revalidation::Valid
                } else {
                    Revalidation::Expired
                };
                self.revalidated(out, session, reply);
                return Ok(());
            }
            LeaderMessage::Resumed { session, resumption } => {
                self.revalidated(out, session, Revalidation::Resumed(resumption));
                return Ok(());
            }
            LeaderMessage::Ping { zxid } => {
                if let Some(signal) = Signal::decode(zxid)
                    && self.take_leaders_signal(out, signal)?
                {
                    return Ok(());
                }
            }
            LeaderMessage::Sync => {
                self.sync_answered(out);
                return Ok(());
            }
            _ => {}
        }
        // Without dynamic reconfiguration, use only this server's own configuration and ignore the leader's
        // (ZOOKEEPER-3829).
        let config = config.filter(|_| self.peer.members().is_dynamic());
        match config.map(|text| self.read_config(&text)).transpose() {
            Ok(config) => self.ask_peer(out, |peer, now, effects| {
                peer.receive_from_leader(message, config, now, effects);
            }),
            Err(error) => {
                out.note(Event::UnreadableConfig {
                    from: None,
                    error: &error,
                });
                self.ask_peer(out, |peer, _, effects| {
                    peer.step_down("the leader's configuration cannot be read", effects);
                })
            }
        }
    }

    /// Handles a full tree received from the leader, reflecting the state as of `zxid`.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn tree_received(
        &mut self,
        out: &mut O,
        connection: u64,
        zxid: Zxid,
        tree: Tree,
        received: O::ReceivedTree,
    ) -> Result<(), Stopped> {
        if !self.is_connection(connection) || !self.admits_tree(out, &tree, zxid)? {
            return Ok(());
        }
        if let Duty::Learning(learning) = &mut self.duty {
            learning.received = Some(received);
        }
        let digest = tree.digest();
        // A Java leader serializes its tree while writes continue, so the tree may already contain changes from
        // transactions after `zxid`.
        self.replace_tree(out, tree, true);
        self.ask_peer(out, |peer, now, effects| {
            peer.snapshot_loaded(zxid, digest, now, effects)
        })
    }

    fn replace_tree(&mut self, out: &mut O, tree: Tree, is_fuzzy: bool) {
        self.end_hold_for_new_tree(out);
        self.holding.unapplied_until = None;
        self.moves.log_replaced();
        out.replace_tree(tree);
        let node = &mut self.node;
        out.host().read(|replica, _| node.replaced(replica, is_fuzzy));
        self.clear_tree(out);
    }

    // Performs an action that the replication state machine (`Peer`) has requested while this server is a follower or
    // observer.

    pub(super) fn learn(&mut self, out: &mut O, effect: LearnerEffect) -> Result<(), Stopped> {
        match effect {
            LearnerEffect::Connect(leader) => self.connect_to(out, leader),
            LearnerEffect::Send(message) => self.send_to_leader(out, message),
            LearnerEffect::SaveAcceptedEpoch(_) if self.gives_up_for_room(out) => {}
            LearnerEffect::SaveAcceptedEpoch(epoch) => {
                out.save_accepted_epoch(epoch)?;
                self.follow_up(out, |peer, now, effects| peer.accepted_epoch_saved(epoch, now, effects));
            }
            // Disconnect instead of acknowledging the new leader. This observer is being promoted to a voter, so the
            // leader would count on it to have every transaction on disk, but some of them are only in memory.
            LearnerEffect::SaveCurrentEpoch(_) if self.vouches_for_memory() => {
                self.was_asked_to_vote = true;
                self.follow_up(out, |peer, _, effects| {
                    peer.step_down(
                        "this server is becoming a voter, but part of its history is not on disk",
                        effects,
                    );
                });
            }
            LearnerEffect::SaveCurrentEpoch(epoch) => {
                // Skip saving the epoch if some transactions are only in memory. After a restart, the saved epoch would
                // wrongly imply that everything received from the leader so far is on disk.
                if !self.is_disk_behind {
                    out.save_current_epoch(epoch)?;
                }
                let was_trusted = self.peer.is_trusted();
                self.follow_up(out, |peer, now, effects| peer.current_epoch_saved(epoch, now, effects));
                if !was_trusted && self.peer.is_trusted() {
                    out.save_refilling(None)?;
                }
            }
            LearnerEffect::Truncate(wanted) => {
                out.note(Event::Truncating(wanted));
                out.flush_links();
                let last = self.truncate(out, wanted)?;
                if let Some(config) = self.logged_config(out, last) {
                    self.follow_up(out, |peer, _, effects| peer.config_logged(config, effects));
                }
                self.follow_up(out, |peer, now, effects| peer.truncated(wanted, last, now, effects));
            }
            // The leader is sending a full tree, which the host program downloads and passes to `tree_received`. Drop
            // the old tree now to save memory. If the download fails, the old tree is reloaded from disk.
            LearnerEffect::LoadSnapshot => {
                if let (Duty::Learning(learning), Some(owed)) = (&mut self.duty, self.peer.owed_by_leader()) {
                    let after = self.peer.standalone_after();
                    learning.former_tree = out.host().read(|replica, _| Sample::of(replica.tree(), owed, after));
                }
                let settings = out.host().read(|replica, _| replica.tree().settings().clone());
                self.replace_tree(out, Tree::new(settings), false);
            }
            LearnerEffect::InstallSnapshot(zxid) => self.install(out, zxid)?,
            LearnerEffect::Append(proposal) => {
                out.note(Event::ProposalReceived(proposal.zxid));
                // This cannot fail, because the transaction was already decoded when it arrived.
                if let Err(error) = self.node.append(proposal.zxid, &proposal.txn) {
                    panic!("cannot accept a transaction from the leader: {error}");
                }
                if self.has(Fault::AcknowledgesEarly) && self.role == MemberRole::Looking {
                    self.follow_up(out, |peer, _, effects| peer.flushed(proposal.zxid, effects));
                }
            }
            LearnerEffect::Commit(zxid) => {
                out.note(Event::CommitReceived(zxid));
                self.node.committed(zxid);
            }
            LearnerEffect::Serve(epoch) => {
                self.apply_log(out, None)?;
                if self.rejects_diff(out) {
                    return Ok(());
                }
                let role = match self.peer.is_observer() {
                    true => MemberRole::Observer,
                    false => MemberRole::Follower,
                };
                self.serve_epoch(out, role, epoch);
                self.master.synchronized();
                if role == MemberRole::Follower && self.config.observer_master_port.is_some() {
                    out.open_port(LearnerPort::Observers);
                }
            }
        }
        Ok(())
    }

    fn connect_to(&mut self, out: &mut O, leader: Sid) {
        self.end_search(out);
        self.connections += 1;
        self.take_up(out, Duty::Learning(Learning::new(self.connections)));
        let delay_ms = self.reconnect_delay_ms(out);
        let (members, timeout_ms, now) = (self.peer.members(), self.config.master_timeout_ms, out.host().mono());
        let routes = match self.config.observer_master_port.filter(|_| self.peer.is_observer()) {
            Some(port) => self
                .master
                .routes(members, leader, port, timeout_ms, now, |end| out.random_below(end)),
            None => Vec::from_iter(leader_route(members, leader)),
        };
        out.note(Event::Connecting {
            leader,
            routes: &routes,
        });
        out.connect(self.connections, routes, delay_ms);
    }

    /// Returns how long to wait before connecting, in milliseconds. The delay is random, so that a large number of
    /// observers do not connect at the same moment. The first attempt to connect to a follower is not delayed.
    ///
    /// Source: `Observer.waitForReconnectDelay`.
    fn reconnect_delay_ms(&self, out: &mut O) -> u64 {
        let has_masters = self.config.observer_master_port.is_some();
        if !self.peer.is_observer() || has_masters && self.master.is_first_attempt() {
            return 0;
        }
        out.random_below(self.config.observer_reconnect_delay_ms)
    }

    fn send_to_leader(&mut self, out: &mut O, mut message: LearnerMessage<Bytes>) {
        match &mut message {
            LearnerMessage::Ping { zxid, sessions } => {
                *sessions = self.report_sessions(out);
                let beat = self.beat_for_leader(Some(self.node.activity_reported_until()));
                *zxid = beat.map_or(*zxid, Signal::encode);
            }
            LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. } => {
                OFFERS.into_iter().for_each(|offer| info.offer(offer));
                if let Some(contact) = &self.contact {
                    info.offer(Capability::ExchangesBeats);
                    info.offer(Capability::ComparesTrees);
                    info.offer(Capability::TakesTerms);
                    info.offer(Capability::FollowsCurrentRules);
                    if self.moves.is_complete() {
                        info.offer(Capability::HasAllMoves);
                    }
                    if let Some(left_ms) = contact.patience.left_ms(out.host().mono()) {
                        info.state_patience(left_ms);
                    }
                    if self.wants_to_keep_tree() {
                        info.offer(Capability::HoldsClients);
                    }
                }
                if out.host().read(|replica, _| replica.has_keeper()) {
                    info.offer(Capability::ForwardsKeeperWrites);
                }
                self.node.state_record_limit(info);
            }
            _ => {}
        }

        out.send_to_leader(&message);
    }

    /// Handles a signal of the leader. Returns `false` if its ping must also be handled as one of ZooKeeper's.
    fn take_leaders_signal(&mut self, out: &mut O, signal: Signal) -> Result<bool, Stopped> {
        let is_serving = self.node.role() == NodeRole::Learning;
        let Some(leader) = self.duty.leader_mut() else {
            return Ok(false);
        };
        match signal {
            Signal::Beat(beat) => return self.take_leaders_beat(out, beat).map(|()| beat.time.is_none()),
            Signal::CurrentRules => leader.is_zebu = true,
            Signal::Terms(terms) => self.take_terms(out, terms),
            Signal::KeeperWrites => leader.has_keeper_writes = true,
            Signal::Room(report) => self.take_announcement(out, report.shortage),
            Signal::Tree(signal) => self.take_tree_signal(out, signal)?,
            Signal::Drain(signal) => return Ok(leader.drain.take_signal(signal)),
            Signal::Pause if is_serving => self.pause(out.host().mono()),
            Signal::Successor(successor) if is_serving => {
                if self.role == MemberRole::Follower {
                    self.moves.leader_has_finished();
                }
                self.announce_successor(out, successor);
                self.ask_peer(out, |peer, _, effects| peer.turn_to(successor, effects))?;
            }
            Signal::Pause | Signal::Successor(_) | Signal::PartialReport => return Ok(false),
        }
        Ok(true)
    }

    /// Replaces all data on disk with the tree received from the leader.
    fn install(&mut self, out: &mut O, zxid: Zxid) -> Result<(), Stopped> {
        let Duty::Learning(learning) = &mut self.duty else {
            return Ok(());
        };
        let Some(received) = learning.received.take() else {
            return Ok(());
        };
        out.flush_links();
        self.replace_files(out, received, zxid)?;
        self.follow_up(out, |peer, _, effects| peer.snapshot_installed(effects));
        Ok(())
    }

    // Answers from the leader.

    /// Handles the leader's reply to a REVALIDATE request, which asks whether a session exists.
    fn revalidated(&mut self, out: &mut O, session: SessionId, reply: Revalidation) {
        let Duty::Learning(learning) = &mut self.duty else {
            return;
        };
        let (node, now) = (&mut self.node, out.host().now());
        match learning.asked.revalidated(session) {
            // Ignore this reply, because the client has reconnected since and a newer REVALIDATE request is pending.
            //
            // Resuming the session now could reorder writes. Suppose the client sends a write here and then moves to
            // another server. When the pending REVALIDATE reaches the leader, it moves the session back to this server.
            // The leader then accepts the old write, after newer writes that the client sent through the other server.
            Some(AskedBy::Here) if learning.asked.has_asked_again(session) => {}
            Some(AskedBy::Here) => out
                .host()
                .read(|replica, outputs| node.revalidated(replica, session, reply, now, outputs)),
            Some(AskedBy::Observer(id)) => {
                if reply == Revalidation::Expired {
                    node.session_is_unknown(session);
                }
                self.answer_revalidation(out, id, session, reply);
            }
            None => out.note(Event::UnexpectedAnswer),
        }
    }

    /// Handles the leader's reply to the oldest pending `sync` request.
    fn sync_answered(&mut self, out: &mut O) {
        let Duty::Learning(learning) = &mut self.duty else {
            return;
        };
        match learning.asked.synced() {
            Some(AskedBy::Here) => {
                self.node.synced();
            }
            // Reply to the observer right away. This server has already sent it every transaction that was committed
            // before the sync.
            Some(AskedBy::Observer(id)) => out.send_to_learner(id, &LeaderMessage::Sync),
            None => out.note(Event::UnexpectedAnswer),
        }
    }
}
