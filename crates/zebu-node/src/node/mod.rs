//! State of sessions, prepared transactions and waiting requests.
//!
//! A [`Node`] consists of state shared by all roles and state specific to the current role (the `duty` field). The main
//! submodules are:
//!
//! - `requests` receives client requests.
//! - `prepare`, on a leader or standalone server, turns writes into transactions.
//! - `learn` forwards a learner's writes to the leader, and receives the resulting proposals.
//! - `batches` lets new transactions wait for the writes that will soon follow.
//! - `history` keeps and logs the transactions in flight.
//! - `commit` applies committed transactions, in the same way for all roles. `reply` encodes their replies.
//!
//! When the server leaves a role, it drops that role's state, but keeps the transactions that are in flight. It closes
//! the client connections, or keeps them for the next role (`hold`).

use alloc::vec::Vec;

use zebu_proto::session::{first_session_id, server_byte};
use zebu_proto::{Epoch, Millis, SessionId, Sid, WallMillis, Zxid};
use zebu_tree::{Divergence, Settings, UnfinishedRestore};

use self::clients::{Clients, Key};
use self::closing::ending_sessions;
use self::deciding::{Deciding, Leading};
use self::history::History;
use self::hold::{Hold, HoldFault};
use self::learn::Learning;
use self::owed_closes::OwedCloses;
use self::reconfig::Membership;
use self::requests::Abandoned;
use self::withheld::Withheld;
use crate::connection::{Close, Connection, Outputs};
use crate::container::ContainerConfig;
use crate::host::Host;

use crate::log_batch::LogBatch;
use crate::read::Replica;
use crate::room::Shortage;
use crate::session::SessionTracker;

pub(crate) mod activity;
mod batches;
mod clients;
mod closing;
mod commit;
pub(crate) mod confirming;
mod connect;
mod copies;
mod deciding;
pub(crate) mod digests;
pub(crate) mod eviction;
pub(crate) mod forwarded;
mod history;
pub(crate) mod hold;
pub(crate) mod hold_report;
pub(crate) mod learn;
mod lease;
mod local;
mod moves;
mod owed_closes;
mod prepare;
pub(crate) mod reconfig;
mod record_limit;
mod refusal;
mod repeat;
mod reply;
pub(crate) mod requests;
pub(crate) mod restore;
pub(crate) mod resuming;
mod sessions_in_flight;
mod withheld;

/// Settings for sessions and requests.
#[derive(Clone, Copy, Debug)]
pub struct NodeConfig {
    /// Server id. A standalone server always uses 1 in its session ids.
    pub sid: Sid,
    /// A random per-process value mixed into session ids. See [`first_session_id`].
    pub session_salt: u16,
    /// `tickTime` in milliseconds. Session expiry times are rounded up to a multiple of this interval.
    pub tick_ms: u64,
    /// `minSessionTimeout` in milliseconds.
    pub session_timeout_ms_min: i32,
    /// `maxSessionTimeout` in milliseconds.
    pub session_timeout_ms_max: i32,
    /// `localSessionsEnabled`: in an ensemble, a new session is known only to the server that created it.
    pub local_sessions: bool,
    /// `localSessionsUpgradingEnabled`: a local session becomes global when it creates its first ephemeral node.
    /// Otherwise local sessions cannot create ephemeral nodes.
    pub local_session_upgrading: bool,
    /// `reconfigEnabled`: clients may change the ensemble's configuration.
    pub reconfig_enabled: bool,
    /// `standaloneEnabled`: whether a server runs standalone if the configuration lists no other server. If set, a
    /// reconfiguration must leave at least two voters, because a running ensemble cannot switch to standalone mode.
    pub standalone_enabled: bool,
    /// `multiAddress.enabled`: a server may have several addresses. All servers must have the same setting.
    pub several_addresses: bool,
    /// Settings for removing containers.
    pub containers: ContainerConfig,
}

/// The current time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time.
    pub mono: Millis,
    /// Wall-clock time.
    pub wall: WallMillis,
}

/// A client's connect request that has not been answered yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingConnect {
    /// Highest zxid that the client has seen.
    pub last_zxid_seen: Zxid,
    /// Session timeout requested by the client. The server clamps it to the configured limits.
    pub timeout_ms: i32,
    /// Session to resume, or [`SessionId::NONE`].
    pub session: SessionId,
    /// Password of the session to resume.
    pub password: Vec<u8>,
    /// Whether the client accepts a read-only server; `None` if the request omits this flag. The response includes its
    /// own read-only flag only if the request has one.
    pub read_only: Option<bool>,
}

/// A server's role, as seen by its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRole {
    /// The server is standalone and processes writes itself.
    Alone,
    /// The server leads an ensemble, and turns all writes into transactions.
    Leading,
    /// The server follows or observes a leader. Writes go to the leader and come back as proposals.
    Learning,
    /// The server has no leader and serves only read-only clients.
    ReadOnly,
    /// The server is looking for a leader and is not serving clients.
    Looking,
}

/// Identifies a learner of this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LearnerKey(pub u64);

/// A session's owner: the server that the session's client last connected to.
///
/// Owners are tracked by the leader, and by followers that serve observers. The owner is remembered even after the
/// client disconnects, so that delayed requests from the client's previous servers can still be rejected.
///
/// Source: `SessionTrackerImpl.checkSession`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// This server.
    Here,
    Learner(LearnerKey),
}

/// The part of a server that handles sessions and turns writes into transactions. See the crate documentation.
pub struct Node<C> {
    common: Common<C>,
    duty: Duty,
    /// The output for the clients, while they are held.
    withheld: Option<Withheld<C>>,
}

/// State common to all server roles.
struct Common<C> {
    config: NodeConfig,
    settings: Settings,
    record_limits: record_limit::RecordLimits,
    next_session: SessionId,
    /// A copy of [`zebu_tree::Tree::unfinished_restore`], which saves a lookup for each write.
    unfinished_restore: Option<UnfinishedRestore>,
    /// See [`Node::end_sessions_in_portions_of`].
    session_portion: Option<usize>,
    history: History,
    clients: Clients<C>,
    /// Determines which writes are refused.
    shortage: Shortage,
    /// How many bytes may wait in `history.log` before writes are refused.
    log_room_bytes: u64,
    /// See [`Node::limit_multis`].
    elements_max: usize,
    /// See [`Node::limit_writes_until_handover`].
    hands_over_when_full: bool,
    /// See [`Room::refuses_deletes`](crate::Room::refuses_deletes).
    refuses_deletes: bool,
    /// See [`Node::allow_cleanup`].
    cleanup_bytes: u64,
    allowance: crate::room::Allowance,
    /// See [`Node::record_moves`].
    records_moves: bool,
    /// See [`Node::await_quorum_for_handshakes`].
    handshakes_await_quorum: bool,
    closes: OwedCloses,
    hold: Hold,
    /// `None`, except in simulated servers.
    fault: Option<HoldFault>,
}

/// State that is specific to a server's current role.
#[allow(clippy::large_enum_variant, reason = "a server has one of these")]
enum Duty {
    /// The server is looking for a leader and is not serving clients.
    Looking,
    /// The server has no leader and serves only read-only clients.
    ReadOnly,
    /// The server is standalone or leads an ensemble.
    Deciding(Deciding),
    /// The server follows or observes a leader.
    Learning(Learning),
}

impl Duty {
    const fn is_alone(&self) -> bool {
        matches!(self, Self::Deciding(Deciding { leading: None, .. }))
    }

    const fn leading(&mut self) -> Option<&mut Leading> {
        match self {
            Self::Deciding(deciding) => deciding.leading.as_mut(),
            Self::Looking | Self::ReadOnly | Self::Learning(_) => None,
        }
    }

    const fn learning(&mut self) -> Option<&mut Learning> {
        match self {
            Self::Learning(learning) => Some(learning),
            Self::Looking | Self::ReadOnly | Self::Deciding(_) => None,
        }
    }
}

impl<C: Connection> Common<C> {
    /// Adds a connection and makes it the session's active connection.
    fn admit(&mut self, conn: &C, session: SessionId) -> Key {
        self.clients.admit(conn, session, self.history.last_prepared)
    }

    fn take_session_id(&mut self) -> SessionId {
        let session = self.next_session;
        self.next_session = session.next();
        session
    }

    /// Returns whether this server issued the given session id.
    const fn has_made(&self, session: SessionId) -> bool {
        let made_by = session.0.cast_unsigned() >> 56;
        made_by == server_byte(self.config.sid, self.settings.owner_rules) as u64
    }

    /// Resets the client state when the server takes a new role. The server then tracks every session in the tree, and
    /// has only the clients that it has held.
    fn begin_role(&mut self, replica: &Replica, epoch: Option<Epoch>, now: Now) {
        replica.lead_from(Zxid::ZERO);
        if epoch.is_some_and(|epoch| epoch != self.hold.epoch) {
            self.clients.undo_lost_closes();
            self.clients.undo_lost_upgrades();
        }
        self.clients.begin_role(replica.tree(), self.config.tick_ms, now.mono);
        ending_sessions(replica.tree()).for_each(|session| self.clients.sessions.set_closing(session));
        self.unfinished_restore = replica.tree().unfinished_restore();
        // Session ids are derived from the wall clock, which may have been set back. Never decrease `next_session`, or
        // ids could repeat.
        let first = first_session_id(
            self.config.sid,
            self.settings.owner_rules,
            now.wall,
            self.config.session_salt,
        );
        self.next_session = self.next_session.max(first);
    }
}

impl<C: Connection> Node<C> {
    /// Creates the `Node` for a standalone server from the state in `replica`. Every session's timeout starts afresh.
    ///
    /// As in Java ZooKeeper, a standalone server ignores any `myid` file and always uses server id 1 in its session
    /// ids.
    ///
    /// Source: `ZooKeeperServer.createSessionTracker`.
    #[must_use]
    pub fn new(config: NodeConfig, replica: &Replica, now: Now) -> Self {
        let config = NodeConfig { sid: Sid(1), ..config };
        let mut node = Self::in_ensemble(config, replica, now);
        let digests = &mut node.common.history.digests;
        if digests.trust() {
            // The tree may be inconsistent: its snapshot was taken during writes, and some of those writes are missing
            // from the log. A standalone server has no leader that could resend them, so make the problem visible by
            // counting it as a digest mismatch.
            digests.divergences += 1;
        }
        node.common.begin_role(replica, None, now);
        node.duty = Duty::Deciding(Deciding::new(&node.common, replica, None, now));
        node
    }

    /// Creates a `Node` for a server in an ensemble. The server does not serve clients until it takes a role, such as
    /// leader or follower.
    #[must_use]
    pub fn in_ensemble(config: NodeConfig, replica: &Replica, now: Now) -> Self {
        let settings = replica.tree().settings().clone();
        Self {
            common: Common {
                next_session: first_session_id(config.sid, settings.owner_rules, now.wall, config.session_salt),
                config,
                record_limits: record_limit::RecordLimits::new(settings.txn_bytes_max),
                settings,
                unfinished_restore: None,
                session_portion: None,
                history: History::new(replica.tree()),
                clients: Clients::new(config.tick_ms),
                shortage: Shortage::None,
                log_room_bytes: u64::MAX,
                hands_over_when_full: false,
                refuses_deletes: false,
                cleanup_bytes: 0,
                elements_max: usize::MAX,
                allowance: crate::room::Allowance::default(),
                records_moves: false,
                handshakes_await_quorum: false,
                closes: OwedCloses::default(),
                hold: Hold::default(),
                fault: None,
            },
            duty: Duty::Looking,
            withheld: None,
        }
    }

    // Roles.

    /// Returns this server's role, as seen by its clients.
    #[must_use]
    pub const fn role(&self) -> NodeRole {
        match &self.duty {
            Duty::Looking => NodeRole::Looking,
            Duty::ReadOnly => NodeRole::ReadOnly,
            Duty::Deciding(Deciding { leading: None, .. }) => NodeRole::Alone,
            Duty::Deciding(Deciding { leading: Some(_), .. }) => NodeRole::Leading,
            Duty::Learning(_) => NodeRole::Learning,
        }
    }

    /// Enters the leader role. Call this once `epoch` is established (a quorum has synchronized with this leader) and
    /// this server has applied every transaction that it has.
    ///
    /// # Panics
    /// If any transaction has not been applied yet.
    pub fn begin_leading(&mut self, replica: &Replica, epoch: Epoch, membership: Membership, now: Now) {
        let common = &mut self.common;
        assert!(
            common.history.in_flight.is_empty(),
            "a leader must have applied its whole history"
        );
        common.begin_role(replica, Some(epoch), now);
        // Held sessions start their timeouts again, like all others.
        for session in common.clients.sessions.page(None, usize::MAX) {
            session.touch(now.mono);
        }
        common.history.digests.trust();
        replica.lead_from(Zxid::epoch_start(epoch));
        common.history.begun = Zxid::epoch_start(epoch);
        common.history.last_prepared = Zxid::epoch_start(epoch);
        let leading = Leading::new(&common.config, membership);
        let mut deciding = Deciding::new(common, replica, Some(leading), now);
        deciding.close_orphans(common, replica, now);
        deciding.note_interruption(common, replica, now);
        self.duty = Duty::Deciding(deciding);
    }

    /// Enters the learner (follower or observer) role.
    ///
    /// Call this once the leader of `epoch` has synchronized with this server and with a quorum. There is no need to
    /// apply all committed transactions first.
    pub fn begin_learning(&mut self, replica: &Replica, epoch: Epoch, now: Now) {
        let common = &mut self.common;
        common.begin_role(replica, Some(epoch), now);
        common.history.begun = Zxid::epoch_start(epoch);
        // Skip digest checks until the last committed transaction is applied. The leader may have applied writes while
        // it was sending its snapshot, so this server's tree may be inconsistent until those writes are replayed here.
        // By now, the leader has sent and committed all of them. Source: `LearnerHandler.run`, before UPTODATE.
        common.history.digests.trust_from(common.history.committed);
        let mut learning = Learning::new(now.mono);
        ending_sessions(replica.tree()).for_each(|session| learning.ask_to_close(session));
        self.duty = Duty::Learning(learning);
    }

    /// Starts serving read-only clients, after the server has been without a leader for some time.
    ///
    /// # Panics
    /// If the server already has a role.
    pub fn begin_reading(&mut self, replica: &Replica, now: Now) {
        assert!(
            matches!(self.duty, Duty::Looking),
            "a server with a leader serves all clients"
        );
        self.common.begin_role(replica, None, now);
        self.duty = Duty::ReadOnly;
    }

    /// Ends the current role, for example because this server has lost its leader or has stepped down. Closes all
    /// client connections without answering their requests. Transactions that are in flight are not discarded.
    pub fn end_role(&mut self, outputs: &mut impl Outputs<C>) -> Abandoned {
        let mut abandoned = self.leave_duty(outputs);
        let common = &mut self.common;
        for key in common.clients.keys() {
            common.remember_connection(key);
        }
        for client in core::mem::replace(&mut common.clients, Clients::new(common.config.tick_ms)).all() {
            outputs.close(&client.conn, Close::Now);
            client.abandon(&mut abandoned);
        }
        if let Some(withheld) = self.withheld.take() {
            withheld.abandon(&mut abandoned);
        }
        abandoned
    }

    /// Drops the state of the role, and detaches the transactions in flight from their clients. Returns the writes among
    /// them whose connections are gone. The others are still in the queues of their connections.
    fn leave_duty(&mut self, outputs: &mut impl Outputs<C>) -> Abandoned {
        let Common { clients, history, .. } = &mut self.common;
        let duty = core::mem::replace(&mut self.duty, Duty::Looking);
        let mut requesters: Vec<_> = history.take_requesters().collect();
        if let Duty::Deciding(deciding) = &duty {
            requesters.extend(deciding.endings.requesters());
        }
        let mut abandoned = Abandoned::default();
        let gone = requesters
            .iter()
            .filter(|requester| clients.key(requester.conn).is_none());
        gone.filter_map(|requester| requester.bytes)
            .for_each(|bytes| abandoned.add(bytes));
        clients.handshakes.cancel_all(outputs);
        abandoned
    }

    /// Switches to a new tree, read from disk or received from the leader.
    ///
    /// Set `is_fuzzy` if the tree comes from a snapshot that was taken during writes. Such a tree may be inconsistent
    /// until the leader has sent those writes and this server has applied them.
    ///
    /// # Panics
    /// If this server is serving clients.
    pub fn replaced(&mut self, replica: &Replica, is_fuzzy: bool) {
        assert!(
            matches!(self.duty, Duty::Looking),
            "the tree must not be replaced while clients are served"
        );
        self.common.history.replace(replica.tree(), is_fuzzy);
    }

    /// Returns the global sessions, which exist on all servers. See [`Node::local_sessions`] for the sessions that
    /// exist only on this server.
    #[must_use]
    pub const fn sessions(&self) -> &SessionTracker {
        &self.common.clients.sessions
    }

    /// Returns the number of transactions in flight: prepared or received, but not yet applied.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.common.history.in_flight.len()
    }

    /// Returns whether any client is waiting for a reply.
    #[must_use]
    pub fn has_waiting(&self) -> bool {
        self.common.clients.all().any(|client| !client.queue.is_empty())
    }

    /// Returns the last applied transaction.
    #[must_use]
    pub const fn applied(&self) -> Zxid {
        self.common.history.applied
    }

    /// Returns the zxid up to which all transactions are committed.
    #[must_use]
    pub const fn committed_until(&self) -> Zxid {
        self.common.history.committed
    }

    /// Returns the number of transactions applied since this `Node` was created.
    #[must_use]
    pub const fn applied_count(&self) -> u64 {
        self.common.history.applied_count
    }

    /// Returns the zxid of the last transaction that this server prepared or received from a leader.
    #[must_use]
    pub const fn last_prepared(&self) -> Zxid {
        self.common.history.last_prepared
    }

    /// Returns the number of digest mismatches with the leader's tree, and the most recent mismatch.
    #[must_use]
    pub const fn divergences(&self) -> (u64, Option<Divergence>) {
        let digests = &self.common.history.digests;
        (digests.divergences, digests.last_divergence)
    }

    /// Lets the driver ask for the verdict of the next digest, and read it.
    pub const fn first_digest(&mut self) -> &mut digests::FirstDigest {
        &mut self.common.history.digests.first
    }

    /// Takes the batch of transactions that are waiting to be logged. The caller supplies an empty batch in exchange,
    /// so that its memory can be reused. See also [`Node::write_log`].
    pub fn take_log(&mut self, empty: LogBatch) -> LogBatch {
        core::mem::replace(&mut self.common.history.log, empty)
    }

    /// Returns the transactions that are waiting to be logged. The reference is mutable so that the caller can mark
    /// them as proposed to the followers.
    pub const fn log_mut(&mut self) -> &mut LogBatch {
        &mut self.common.history.log
    }

    /// Returns whether there are transactions to be logged.
    #[must_use]
    pub fn has_log(&self) -> bool {
        !self.common.history.log.is_empty()
    }

    /// Records that all transactions up to `zxid` are committed: they are durable on a quorum of servers or, if this
    /// server is standalone, in its own log. These transactions may now be applied.
    ///
    /// # Panics
    /// If this server does not have transaction `zxid`.
    pub fn committed(&mut self, zxid: Zxid) {
        let history = &mut self.common.history;
        assert!(
            zxid <= history.last_prepared,
            "a committed transaction must be known here"
        );
        history.committed = history.committed.max(zxid);
    }

    /// Returns whether [`Node::commit`] has work to do.
    #[must_use]
    pub fn can_commit(&self) -> bool {
        let Common { clients, history, .. } = &self.common;
        clients.has_ready(history.applied) || history.has_committed()
    }

    /// Records that the thread running this `Node` was blocked for `ms` milliseconds, typically by slow disk I/O, while
    /// other threads kept serving clients.
    ///
    /// Without this call, the `Node` would assume that the whole process had been paused, and would postpone the expiry
    /// of every session. `ms` must not include any time before the last call to [`Node::expire`].
    pub fn clients_were_served(&mut self, ms: u64) {
        self.common.clients.were_served(ms);
    }

    /// Expires sessions and removes containers. Returns the time at which this function must next be called.
    pub fn expire<H: Host<Conn = C>>(&mut self, host: &mut H) -> Millis {
        let now = host.now();
        self.common.clients.were_paused(host.take_paused_ms());
        let (expired, expired_local) =
            host.read(|replica, outputs| (self.tick(replica, now), self.expire_local(now, outputs)));
        for session in expired.into_iter().chain(expired_local) {
            host.expired(session);
        }
        // Compute the next deadline after calling `tick`, because that call may have left work that is due immediately.
        self.deadline(now)
    }

    /// Returns the time at which [`Node::expire`] must be called next.
    #[must_use]
    pub fn deadline(&self, now: Now) -> Millis {
        let Common { clients, config, .. } = &self.common;
        let tick = Millis((now.mono.0 / config.tick_ms + 1) * config.tick_ms);
        match &self.duty {
            _ if clients.local.is_due(now.mono) => now.mono,
            Duty::Deciding(_) if clients.sessions.is_due(now.mono) || self.is_portion_due() => now.mono,
            Duty::Deciding(deciding) if deciding.is_partly_restored(&self.common) => tick,
            Duty::Deciding(deciding) => tick.min(deciding.sweep.deadline()).max(now.mono),
            // Only the leader expires global sessions and removes containers.
            Duty::Learning(_) | Duty::ReadOnly | Duty::Looking => tick,
        }
    }
}
