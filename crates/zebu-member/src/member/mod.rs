//! Defines `Member`, the state of one ensemble server. Contains the handlers for client, disk and election events, the
//! main loop step `Member::turn`, and shutdown.

mod batches;
mod contact;
mod deadlines;
mod duty;
mod evictions;
mod files;
mod handover;
mod holding;
mod identity;
mod leading;
mod learning;
mod membership;
mod observers;
mod room;
mod sessions;
mod settings;
mod settling;
mod trees;

use alloc::collections::VecDeque;
use alloc::string::ToString as _;
use alloc::sync::Arc;
use alloc::vec::Vec;

use zebu_node::{
    ClientRequests, Close, ConnId, Host, LogBatch, Loss, Node, NodeRole, Now, Outputs as _, PendingConnect,
    Punctuality, RestoreStep, Stopped,
};
use zebu_proto::quorum::{Capability, ElectionMessage, QuorumConfig};
use zebu_proto::{Millis, Sid, Zxid};
use zebu_zab::{Effect, Leader, LearnerId, LogPart, Outgoing, Peer};

use self::contact::Contact;
use self::duty::Duty;
use self::holding::Holding;
use self::leading::Leading;
use self::settling::Settling;
use crate::fault::{Fault, Faults};
use crate::outside::{Event, LearnerPort, LogLimit, MemberRole, Outside};
use crate::rules::digests::{Comparison, OwnTree};
use crate::rules::early_clients::EarlyClients;
use crate::rules::evictions::Evictions;
use crate::rules::grace::Grace;
use crate::rules::handover::{Handover, Successor};
use crate::rules::hold::Hold;
use crate::rules::moves::Moves;
use crate::rules::room::FullDisk;
use crate::rules::routes::Master;

type Conn<O> = <<O as Outside>::Host as Host>::Conn;

/// How long a learner waits at shutdown for the leader to answer its clients' requests, in milliseconds.
const LAST_ANSWERS_MS_MAX: u64 = 1000;

/// Member settings.
#[derive(Clone, Copy, Debug)]
pub struct MemberConfig {
    /// This server's id.
    pub sid: Sid,
    /// `tickTime` in milliseconds.
    pub tick_ms: u64,
    /// `syncEnabled`: observers write a log and snapshots. Voters always do.
    pub observer_writes_log: bool,
    /// `leaderServes`: a leader serves clients.
    pub leader_serves: bool,
    /// `readonlymode.enabled`: a server without a leader serves read-only clients.
    pub read_only_mode: bool,
    /// `holdClientsMs`: how long a server without a leader keeps its connections. With 0, it closes them at once.
    pub hold_clients_ms: u64,
    /// `observerMasterPort`: if set, observers replicate from followers instead of the leader. Followers listen for
    /// observers on this port.
    pub observer_master_port: Option<u16>,
    /// How long an observer tries to connect to followers before falling back to the leader, in milliseconds.
    pub master_timeout_ms: u64,
    /// `observer.electionDelayMs`.
    pub observer_election_delay_ms: u64,
    /// `observer.reconnectDelayMs`.
    pub observer_reconnect_delay_ms: u64,
    /// Maximum total size, in bytes, of the transactions waiting to be written to this server's log. This backlog grows
    /// when the disk is slow and the other servers form a quorum without this one.
    pub unlogged_bytes_max: usize,
    /// Whether this server has ever been a member of a committed ensemble configuration. Until it is, it must not
    /// overwrite its original configuration files, because only they tell it which addresses to listen on and which
    /// servers to contact.
    pub was_member: bool,
}

/// One server of an ensemble. It coordinates client handling (`Node`) with elections and replication (`Peer`).
pub struct Member<O: Outside> {
    config: MemberConfig,
    node: Node<Conn<O>>,
    /// Time of the next check for expired sessions.
    next_tick: Millis,
    peer: Peer,
    /// What the server is currently doing, and the associated state. It may be between roles, electing a leader,
    /// leading, or replicating from a leader.
    duty: Duty<O>,
    /// Actions that the replication state machine (`Peer`) has requested and that have not been performed yet.
    effects: VecDeque<Effect>,
    /// An empty list, kept to reuse its memory.
    spare: Vec<Effect>,
    /// The last ensemble configuration received from another server, in both serialized and decoded form.
    last_read: Option<(Vec<u8>, Arc<QuorumConfig>)>,
    /// The committed ensemble configuration, in the serialized form that is sent to other servers.
    config_text: Vec<u8>,
    was_member: bool,
    /// Whether some applied transactions are missing from the on-disk log, as happens on an observer with
    /// `syncEnabled=false`.
    is_disk_behind: bool,
    /// Whether a leader has counted on this observer's log since it last served. Reloading forgets that leader's list,
    /// which the next attempt brings only after the transactions.
    was_asked_to_vote: bool,
    role: MemberRole,
    early_clients: EarlyClients<Conn<O>>,
    holding: Holding,
    grace: Grace,
    evictions: Evictions,
    moves: Moves,
    handover: Handover,
    comparison: Comparison,
    own_tree: OwnTree,
    /// Whether this server has handed over, and lets another one win the next election.
    has_handed_over: bool,
    /// The server that this observer syncs from.
    master: Master,
    /// Id of the most recent connection to a leader.
    connections: u64,
    /// Set while the server is shutting down. The server takes no part in elections during shutdown.
    ending: Option<Ending>,
    /// Whether any client has connected, disconnected or sent a request since the last call to `Member::turn`.
    had_client_input: bool,
    full_disk: FullDisk,
    punctuality: Punctuality,
    contact: Option<Contact>,
    faults: Faults,
}

/// State of a member that is shutting down.
#[derive(Clone, Copy, Debug)]
struct Ending {
    /// Deadline for a follower or observer to complete its clients' pending requests. After this time, it stops
    /// processing the leader's messages, even if some clients are still waiting.
    leaves_by: Millis,
    /// Whether this follower or observer has started to ignore the leader's messages. It does so to keep new
    /// transactions from delaying the shutdown.
    has_left: bool,
}

impl<O: Outside> Member<O> {
    /// Creates a member. It does nothing until [`Member::begin`] is called.
    pub fn new(config: MemberConfig, mut node: Node<Conn<O>>, peer: Peer, out: &mut O) -> Self {
        node.record_moves(config.hold_clients_ms > 0);
        let now = out.host().now();
        Self {
            next_tick: node.deadline(now),
            node,
            config_text: peer.members().committed().to_string().into_bytes(),
            peer,
            duty: Duty::Settling(Settling::default()),
            effects: VecDeque::new(),
            spare: Vec::new(),
            last_read: None,
            was_member: config.was_member,
            is_disk_behind: false,
            was_asked_to_vote: false,
            role: MemberRole::Looking,
            early_clients: EarlyClients::new(now.mono),
            holding: Holding::default(),
            grace: Grace::default(),
            evictions: Evictions::default(),
            moves: Moves::default(),
            handover: Handover::default(),
            comparison: Comparison::default(),
            own_tree: OwnTree::default(),
            has_handed_over: false,
            master: Master::default(),
            connections: 0,
            ending: None,
            had_client_input: false,
            full_disk: FullDisk::default(),
            punctuality: Punctuality::default(),
            contact: None,
            config,
            faults: Faults::default(),
        }
    }

    /// Injects a fault into this member.
    #[cfg(feature = "faults")]
    pub const fn put_in(&mut self, fault: Fault) {
        self.faults = Faults(Some(fault));
        match fault {
            Fault::InHold(fault) => self.node.put_in(fault),
            Fault::ForgetsMoves => self.node.record_moves(false),
            _ => {}
        }
    }

    /// Gives mutable access to the `Peer`, so that the simulator can inject faults into it.
    #[cfg(feature = "faults")]
    pub const fn peer_mut(&mut self) -> &mut Peer {
        &mut self.peer
    }

    /// Gives mutable access to the `Node`, so that the simulator can inject requests without a client connection.
    #[cfg(feature = "faults")]
    pub const fn node_mut(&mut self) -> &mut Node<Conn<O>> {
        &mut self.node
    }

    /// Makes this server give up its current role, even if nothing is wrong with it. `why` is the reason to log.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    #[cfg(feature = "faults")]
    pub fn give_up(&mut self, out: &mut O, why: &'static str) -> Result<(), Stopped> {
        self.ask_peer(out, |peer, _, effects| peer.step_down(why, effects))
    }

    fn has(&self, fault: Fault) -> bool {
        self.faults.has(fault)
    }

    /// Starts looking for a leader.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn begin(&mut self, out: &mut O) -> Result<(), Stopped> {
        out.note(Event::Role(MemberRole::Looking));
        Self::publish_wait(out, Some(self.early_clients.until()));
        let last = self.node.applied();
        self.look(out, last, None)
    }

    // State.

    /// Returns the `Node`, the part of this server that manages clients, sessions and in-flight transactions.
    pub const fn node(&self) -> &Node<Conn<O>> {
        &self.node
    }

    /// Returns this server's own state machine for elections and replication.
    pub const fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns this server's role as seen by its clients.
    pub const fn role(&self) -> MemberRole {
        self.role
    }

    /// Returns the number of `sync` requests that are waiting for a quorum to confirm that this server is still the
    /// leader.
    pub fn pending_syncs(&self) -> usize {
        match &self.duty {
            Duty::Leading(leading) => leading.pending_syncs(),
            Duty::Settling(_) | Duty::Looking(_) | Duty::Learning(_) => 0,
        }
    }

    /// Returns the last durable transaction in this server's log.
    pub const fn logged(&self) -> Zxid {
        self.node.last_logged()
    }

    /// Returns the time at which [`Member::turn`] must be called next, if no event arrives earlier. See also
    /// [`Node::batch_deadline_ns`].
    pub fn deadline(&self) -> Millis {
        if self.has(Fault::WakesForNothing) && self.role == MemberRole::Follower {
            return Millis(0);
        }
        let own = self.ensemble_deadline();
        let due = own.map_or(self.next_tick, |own| own.min(self.next_tick));
        let due = self.punctuality.postpone(due);
        let contact = self.contact.as_ref().and_then(|contact| contact.detector.deadline());
        contact.map_or(due, |contact| contact.min(due))
    }

    fn ensemble_deadline(&self) -> Option<Millis> {
        let duty = match &self.duty {
            Duty::Settling(settling) => settling.not_before,
            Duty::Looking(looking) => looking.read_only_at,
            Duty::Leading(_) => self.handover.deadline(),
            Duty::Learning(_) => None,
        };
        // Keep this function cheap, because it runs several times for each call to `Member::turn`.
        let first = |one: Option<Millis>, other: Option<Millis>| match (one, other) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
        let duty = first(duty, self.hold_limits().map(|limits| limits.until));
        first(self.peer.deadline(), first(self.early_clients.deadline(), duty))
    }

    // Clients.

    /// Handles a client's request for a session.
    pub fn connect(&mut self, out: &mut O, conn: &Conn<O>, request: &PendingConnect, now: Now) {
        self.had_client_input = true;
        let is_served = self.try_handshake(out, conn, request);
        // If this server is shutting down, do not keep the client waiting: it will never be served here.
        if !is_served && (self.ending.is_some() || !self.early_clients.add(conn, request, now.mono)) {
            out.host().read(|_, outputs| outputs.close(conn, Close::Now));
        }
    }

    /// Begins to answer a handshake. Returns `false` if this server serves nobody now.
    fn try_handshake(&mut self, out: &mut O, conn: &Conn<O>, request: &PendingConnect) -> bool {
        // Only pings after this time count for the handshake, so it must not be the time at which the turn began.
        let now = out.host().now();
        let is_served = self.holding.hold == Hold::None
            && out.host().read(|replica, outputs| {
                if replica.is_serving() {
                    self.node.connect(replica, conn, request, now, outputs);
                }
                replica.is_serving()
            });
        if self.node.has_handshakes() {
            self.ask_quorum(now.mono);
        }
        if self.has(Fault::TrustsOwnLeadership) {
            self.answer_own_handshakes(out);
        }
        is_served
    }

    /// Passes requests from a client with an established session to [`Node::requests`]. While the leader changes, they
    /// wait.
    pub fn requests(&mut self, out: &mut O, requests: &mut ClientRequests, now: Now) {
        self.had_client_input = true;
        if self.holding.hold != Hold::None {
            self.node.note_close(requests);
            return self.holding.parked.push(requests.clone());
        }
        let node = &mut self.node;
        let abandoned = out.host().read(|replica, _| node.requests(replica, requests, now));
        out.host().abandoned(abandoned);
    }

    /// Handles a closed client connection.
    pub fn disconnected(&mut self, out: &mut O, conn: ConnId) {
        self.had_client_input = true;
        self.early_clients.remove(conn);
        let abandoned = self.node.disconnected(conn);
        out.host().abandoned(abandoned);
        out.host().forget_watches(conn);
    }

    /// Performs one step of restoring the tree from a snapshot; see [`Node::restore`]. During a leadership handover,
    /// rejects every step except `RestoreStep::End`, because the leader might resign before the step completes.
    pub fn restore(&mut self, out: &mut O, step: RestoreStep, now: Now) -> Option<Zxid> {
        if self.is_handing_over() && !matches!(step, RestoreStep::End) {
            return None;
        }
        let node = &mut self.node;
        out.host().read(|replica, _| node.restore(replica, step, now))
    }

    // The disk.

    /// Records that a batch of transactions has been made durable.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn logged_batch(&mut self, out: &mut O, batch: LogBatch) -> Result<(), Stopped> {
        let last = self.node.logged(batch);
        self.flushed(out, last)
    }

    fn flushed(&mut self, out: &mut O, last: Option<Zxid>) -> Result<(), Stopped> {
        let Some(last) = last else { return Ok(()) };
        if let Some(contact) = &mut self.contact {
            contact.detector.disk().logged(out.host().mono());
        }
        self.report_durable(out, None, |peer, _, effects| peer.flushed(last, effects))
    }

    /// Handles the result of reading this server's log in the background to bring a learner up to date. `part` holds
    /// the transactions that were read, or is `None` if the log does not contain the requested transactions.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn log_read(&mut self, out: &mut O, id: LearnerId, part: Option<LogPart>) -> Result<(), Stopped> {
        self.ask_peer(out, |peer, now, effects| peer.log_read(id, part, now, effects))
    }

    /// Reports a beat without a time from a learner, or with `None` from the leader. See [`Peer::other_works`].
    pub fn other_works(&mut self, learner: Option<LearnerId>, now: Millis) {
        self.peer.other_works(learner, now);
    }

    // Election port events.

    /// Handles an election notification from another server.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn notified(
        &mut self,
        out: &mut O,
        from: Sid,
        message: &ElectionMessage<impl AsRef<[u8]>>,
    ) -> Result<(), Stopped> {
        if !self.admits(out, from, message)? {
            return Ok(());
        }
        let are_trusted = self.peer.trusts_lists(message.notification.state, message.identity);
        let [config, change] = [&message.config, &message.change].map(|list| list.as_ref().filter(|_| are_trusted));
        if let Some(config) = self.newer_config(out, from, config.map(AsRef::as_ref)) {
            self.ask_peer(out, |peer, now, effects| peer.config_reported(config, now, effects))?;
        }
        if let Some(change) = self.config_from(out, from, change.map(AsRef::as_ref)) {
            self.ask_peer(out, |peer, now, effects| peer.change_reported(&change, now, effects))?;
        }
        self.note_opinion(from, &message.notification, out.host().mono());
        // Ignore election notifications if this voter has left its old role but not yet started the next election. A
        // reply would still report the old role, which could lead other servers to vote for the old leader again.
        if matches!(self.duty, Duty::Settling(_)) && !self.peer.is_observer() {
            return Ok(());
        }
        self.ask_peer(out, |peer, now, effects| {
            peer.notified(from, &message.notification, now, effects);
        })
    }

    /// Records whether another server can be reached on the election port.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn reachable(&mut self, out: &mut O, sid: Sid, is_reachable: bool) -> Result<(), Stopped> {
        self.ask_peer(out, |peer, now, effects| {
            if is_reachable {
                peer.reachable(sid);
            } else {
                peer.unreachable(sid, now, effects);
            }
        })
    }

    /// Handles a decision from the oracle (`oraclePath`) by passing it to [`Peer::oracle_answered`]. The oracle is an
    /// external tie-breaker that lets one server of a two-server ensemble lead alone.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn oracle_answered(&mut self, out: &mut O, may_lead_alone: bool) -> Result<(), Stopped> {
        self.ask_peer(out, |peer, now, effects| {
            peer.oracle_answered(may_lead_alone, now, effects)
        })
    }

    fn notify(&self, out: &mut O, outgoing: &Outgoing) {
        let Outgoing { to, notification } = outgoing;
        let members = self.peer.members();
        let change = members.is_changing().then(|| members.last_seen().to_string());
        out.notify(
            *to,
            &ElectionMessage {
                notification: self.peer.notification_for(*to, *notification),
                config: Some(&self.config_text),
                change: change.as_deref().map(str::as_bytes),
                identity: self.peer.identity_for(*to),
                inventory: Some(self.peer.inventory()),
            },
        );
    }

    // Turns.

    /// Does all work that is due: handles timeouts, proposes and logs transactions, applies committed ones, and sends
    /// replies.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn turn(&mut self, out: &mut O) -> Result<(), Stopped> {
        self.watch_contact(out)?;
        self.watch_terms(out)?;
        self.tick(out)?;
        self.watch_room(out)?;
        self.watch_log(out)?;
        self.watch_evictions(out);
        self.leave_leader(out.host().mono());
        self.confirm_reads(out);
        self.propose_when_gathered(out)?;
        self.forward(out);
        self.watch_handover(out)?;
        // Send the proposals now, so that the learners log them while this server does.
        out.flush_links();
        self.make_durable(out)?;
        self.look_when_settled(out)?;
        self.watch_hold(out);
        self.send_revalidations(out);
        // Send acknowledgements and commits now, so that other servers do not wait while this one applies transactions.
        out.flush_links();
        self.commit(out)?;
        // No event would continue what this turn has left: the next confirmation after one that has ended, or the first
        // transactions of a leadership that has begun.
        let has_new_batch = |node: &Node<_>| node.role() == NodeRole::Leading && node.may_log();
        if self.confirm_reads(out) || has_new_batch(&self.node) {
            self.propose(out)?;
            self.forward(out);
            out.flush_links();
            // Proposing has closed the open batch, whose deadline would have caused the next turn.
            if self.node.may_log() {
                self.make_durable(out)?;
                out.flush_links();
            }
            self.commit(out)?;
        }
        self.watch_trees(out);
        if self.rejects_diff(out) {
            self.ask_peer(out, |_, _, _| {})?;
            self.make_durable(out)?;
            self.look_when_settled(out)?;
        }
        debug_assert!(
            self.duty.learners().all(|(id, _)| self.peer.has_learner(*id)),
            "the record of a learner ends with its link"
        );
        Ok(())
    }

    fn tick(&mut self, out: &mut O) -> Result<(), Stopped> {
        let now = out.host().mono();
        let due = self.ensemble_deadline();
        let first = due.map_or(self.next_tick, |due| due.min(self.next_tick));
        if first > now {
            return Ok(());
        }
        if !self.has(Fault::JudgesAfterPause) && !self.punctuality.try_begin_check(first, now, self.config.tick_ms) {
            return Ok(());
        }
        if due.is_some_and(|due| due <= now) {
            self.note_transfers(out, now);
            self.turn_early_clients_away(out, now);
            self.read_only_if_due(out, now)?;
            // Check the replication timeouts before expiring sessions, so that a leader that has lost its quorum during
            // a long stall steps down instead of expiring them.
            self.ask_peer(out, Peer::tick)?;
            // A leader that is a quorum by itself has just been confirmed.
            self.watch_contact(out)?;
        }
        #[cfg(feature = "faults")]
        if self.has(Fault::JudgesAfterPause) {
            self.tick_each(out.host());
        }
        if out.host().mono() >= self.next_tick {
            self.next_tick = self.expire_sessions(out);
        }
        Ok(())
    }

    /// Simulates a bug by replaying every timer tick that was missed while the process was paused. This can expire the
    /// sessions of clients that were still active.
    #[cfg(feature = "faults")]
    fn tick_each(&mut self, host: &mut O::Host) {
        let now = host.now();
        let node = &mut self.node;
        while self.next_tick < now.mono {
            let mono = self.next_tick;
            host.read(|replica, _| node.tick(replica, Now { mono, ..now }));
            self.next_tick = mono.plus(self.config.tick_ms);
        }
    }

    /// Keeps a connection between servers from timing out while a tree or a long message is being sent over it. A tree
    /// may take longer than `initLimit`, as long as it makes progress.
    fn note_transfers(&mut self, out: &mut O, now: Millis) {
        let learners = out.take_receiving_learners();
        if self.has(Fault::IgnoresTransfers) {
            return;
        }
        for id in learners {
            self.peer.learner_receives(id, now);
            self.learner_heard(id, now);
        }
        if out.take_leader_progress() {
            self.peer.leader_sends(now);
            self.leader_heard(now);
            // A long message delays the leader's pings, so send a sign of life without waiting for one.
            self.greet_leader(out);
        }
    }

    /// Makes prepared transactions durable.
    fn make_durable(&mut self, out: &mut O) -> Result<(), Stopped> {
        if !self.node.may_log() {
            return Ok(());
        }
        if let Some(contact) = &mut self.contact {
            contact.detector.disk().logs(out.host().mono());
        }
        let last = if self.writes_log() {
            self.node.write_log(out.host())?
        } else {
            self.is_disk_behind = true;
            self.node.skip_log()
        };
        self.flushed(out, last)
    }

    /// Applies committed transactions and sends the replies.
    fn commit(&mut self, out: &mut O) -> Result<(), Stopped> {
        let may_snapshot = self.may_snapshot();
        self.node.commit_all(out.host(), may_snapshot)?;
        if self.node.is_portion_due() && self.wait_for_quorum_ms(out.host().mono()).is_none() {
            self.next_tick = self.next_tick.min(out.host().mono());
        }
        Ok(())
    }

    /// Passes an event to the replication state machine (`Peer`), and performs the actions that it requests. Proposes
    /// all pending transactions first, because the event may end this server's leadership.
    fn ask_peer(&mut self, out: &mut O, act: impl FnOnce(&mut Peer, Millis, &mut Vec<Effect>)) -> Result<(), Stopped> {
        if !self.has(Fault::ProposesLate) {
            self.propose(out)?;
        }
        self.notify_peer(out, act)
    }

    /// Like [`Member::ask_peer`], but does not propose pending transactions first.
    fn notify_peer(
        &mut self,
        out: &mut O,
        act: impl FnOnce(&mut Peer, Millis, &mut Vec<Effect>),
    ) -> Result<(), Stopped> {
        self.follow_up(out, act);
        while let Some(effect) = self.effects.pop_front() {
            self.carry_out(out, effect)?;
        }
        Ok(())
    }

    /// Passes an event to the replication state machine (`Peer`), and queues the resulting actions for `notify_peer` to
    /// perform in order. Use this from inside an action handler, for example to report that an epoch has been saved.
    fn follow_up(&mut self, out: &mut O, act: impl FnOnce(&mut Peer, Millis, &mut Vec<Effect>)) {
        let now = out.host().mono();
        act(&mut self.peer, now, &mut self.spare);
        if self.effects.is_empty() {
            // The queue is empty, so swap the two buffers instead of copying what may be thousands of actions.
            let effects = VecDeque::from(core::mem::take(&mut self.spare));
            self.spare = core::mem::replace(&mut self.effects, effects).into();
        } else {
            self.effects.extend(self.spare.drain(..));
        }
        self.inform_node();
        while let Some(read) = self.peer.next_log_read() {
            let holds_clients = self.has_offered(read.learner, Capability::HoldsClients);
            out.read_log(
                read,
                if holds_clients {
                    LogLimit::ForHeldClients
                } else {
                    LogLimit::SizeOfSnapshot
                },
            );
        }
    }

    /// Returns whether a newly committed ensemble configuration has yet to be saved to disk. If so, do not delete the
    /// file that holds the proposed configuration. After a crash, the server would need that file to know that its log
    /// contains a reconfiguration.
    fn is_activation_due(&self) -> bool {
        let is_activation = |effect: &Effect| matches!(effect, Effect::ConfigCommitted(_));
        self.effects.iter().any(is_activation)
    }

    fn carry_out(&mut self, out: &mut O, effect: Effect) -> Result<(), Stopped> {
        match effect {
            Effect::Notify(outgoing) => self.notify(out, &outgoing),
            Effect::ForgetPast => return out.forget_past(),
            Effect::SaveRefilling(epoch) => return out.save_refilling(epoch),
            Effect::Lead(effect) => return self.lead(out, effect),
            Effect::Learn(effect) => return self.learn(out, effect),
            Effect::Identity(effect) => return self.keep_identity(out, effect),
            Effect::AcceptLoss => return self.accept_loss(out),
            Effect::OpenQuorumPort => {
                self.end_search(out);
                self.apply_log(out, None)?;
                self.take_up(out, Duty::Leading(Leading::default()));
                out.note(Event::Elected);
                out.open_port(LearnerPort::Quorum);
            }
            Effect::MembersKnown => out.meet(self.peer.members()),
            Effect::ConfigProposed(config) => return self.config_seen(out, &config),
            Effect::ConfigCommitted(config) => return self.config_activated(out, &config),
            Effect::Settle { why, must_reload } => return self.settle(out, why, must_reload),
        }
        Ok(())
    }

    /// Stops leading, following or observing if this server's disk cannot keep up with the ensemble's write rate.
    /// Otherwise the backlog of unlogged transactions would eventually exhaust memory. The server rejoins the ensemble
    /// once it has written the backlog to disk.
    fn watch_log(&mut self, out: &mut O) -> Result<(), Stopped> {
        let is_full = self.node.log_mut().byte_len() > self.config.unlogged_bytes_max;
        if !is_full || self.node.applied() <= self.node.last_logged() {
            return Ok(());
        }
        match self.role {
            MemberRole::Leader if self.peer.as_leader().is_some_and(Leader::is_handing_over) => Ok(()),
            MemberRole::Leader => self.ask_peer(out, Peer::hand_over),
            MemberRole::Follower | MemberRole::Observer => self.notify_peer(out, |peer, _, effects| {
                peer.step_down("this server's disk is too slow for the ensemble's write rate", effects);
            }),
            MemberRole::Looking | MemberRole::ReadOnly => Ok(()),
        }
    }

    // Shutdown.

    /// Starts shutting down. A leader hands over its leadership. Afterwards, call [`Member::turn`] until
    /// [`Member::is_finished`] returns `true`.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn begin_to_end(&mut self, out: &mut O) -> Result<(), Stopped> {
        // Do nothing if shutdown has already begun. Resetting the shutdown state could make a learner resume processing
        // the leader's messages after it has already skipped some.
        if self.ending.is_some() {
            return Ok(());
        }
        self.ending = Some(Ending {
            leaves_by: out.host().mono().plus(LAST_ANSWERS_MS_MAX),
            has_left: false,
        });
        self.end_hold(out, Loss::Stopping);
        self.unpark_requests(out);
        self.release_early_clients(out);
        if self.node.role() == NodeRole::Leading {
            self.begin_handover(Successor::Any, out.host().mono());
            self.watch_handover(out)?;
            out.flush_links();
        }
        Ok(())
    }

    /// During shutdown, makes a learner start ignoring the leader once all its clients have received their replies, or
    /// once the deadline has passed.
    ///
    /// Without this, a steady stream of writes from other servers could delay shutdown forever, because the learner
    /// must log every transaction that it receives before it exits.
    fn leave_leader(&mut self, now: Millis) {
        // Keep listening to the leader if there has been client activity since the last `Member::turn`, because more
        // requests that need the leader may still be queued.
        let had_client_input = core::mem::take(&mut self.had_client_input);
        let Some(ending) = self.ending.filter(|ending| !ending.has_left) else {
            return;
        };
        let is_done = !had_client_input && !self.needs_others();
        let has_left = matches!(self.duty, Duty::Learning(_)) && (is_done || now >= ending.leaves_by);
        self.ending = Some(Ending { has_left, ..ending });
    }

    /// Returns whether shutdown can complete: all transactions are logged, all committed ones are applied, and this
    /// server is not waiting for any other server. If `is_late` is `true`, the shutdown has timed out and no longer
    /// waits for other servers.
    pub fn is_finished(&self, is_late: bool) -> bool {
        !self.node.is_logging() && !self.node.can_commit() && (is_late || !self.needs_others())
    }

    /// Returns whether this server is still waiting on other servers. A leader waits for its final proposals to be
    /// acknowledged, and a learner waits for replies to the requests that it has forwarded.
    fn needs_others(&self) -> bool {
        self.node.role() == NodeRole::Leading || self.node.has_waiting()
    }
}
