//! State shared by all threads of a server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::{DerefMut, Range};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use zebu_config::{Config, Listen};
use zebu_link::known_faults::KnownFaults;
use zebu_link::names::Names;
use zebu_node::{Buffer, auth::AuthConfig};
use zebu_node::{ConnId, Replica, WatchAccess, WatchTable};
use zebu_proto::quorum::{QuorumConfig, Role};
use zebu_proto::{Id, Millis, SessionId, Sid};
use zebu_store::{Guard, Store};
use zebu_tls::TlsContext;

use crate::base::activity::{self, Activity};
use crate::base::clock::Clock;
use crate::base::exit::Fatal;
use crate::connection::conn::{Conn, ConnHandle};
use crate::connection::connection_throttle::ConnectionThrottle;
use crate::connection::limits::Limits;
use crate::connection::turns::Turns;
use crate::connection::users::Users;
use crate::state::applied::Applied;
use crate::state::census::Census;
use crate::state::couriers::Couriers;
use crate::state::disk_room::DiskRoom;
use crate::state::drain::Drain;
use crate::state::events::{NodeEvent, NodeQueue};
use crate::state::file_health::FileHealth;
use crate::state::heartbeat::Heartbeat;
use crate::state::links::busy::Busy;
use crate::state::links::leader_stats::LeaderStats;
use crate::state::links::setbacks::Setbacks;
use crate::state::memory_limit::MemoryLimit;
use crate::state::own_reads::OwnReads;
use crate::state::pauses::Pauses;
use crate::state::snapshot_requests::SnapshotRequests;
use crate::state::word_turns::WordTurns;
use crate::telemetry::audit::{AuditLog, CommandStage, Operation};
use crate::telemetry::oversized::Oversized;
use crate::telemetry::remarks::RemarkLog;
use crate::telemetry::stats::ServerStats;

const LOG_TARGET: &str = "zebu_server::shared";

/// Java ZooKeeper's default trace mask. It has no effect in zebu; the four-letter words `gtmk` and `stmk` just get and
/// set it.
const TRACE_MASK: i64 = 306;

/// Limit for `setWatches`, in which the C client sends all its watches: room for half a million long paths.
const WATCHES_BYTES_MAX: usize = 64 << 20;
/// Suffices for the 65,409 rows that ClickHouse reads at a time, with the longest values that are copied.
const SPLIT_BYTES_MAX: usize = 576 << 20;
/// Limit for a request that is skipped. Four printable characters are a greater length, so text still ends a connection.
const SKIPPED_BYTES_MAX: usize = 256 << 20;

/// A server's role, as shown to clients and operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum ServerRole {
    Standalone,
    Looking,
    Leader,
    Follower,
    Observer,
    ReadOnly,
}

impl ServerRole {
    const ALL: [Self; 6] = [
        Self::Standalone,
        Self::Looking,
        Self::Leader,
        Self::Follower,
        Self::Observer,
        Self::ReadOnly,
    ];

    /// Returns whether a server in this role serves clients.
    pub(crate) const fn is_serving(self) -> bool {
        !matches!(self, Self::Looking)
    }

    /// Returns the role's name in `srvr` and `mntr`, as in Java ZooKeeper.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Looking => "looking",
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::ReadOnly => "read-only",
        }
    }
}

impl std::fmt::Display for ServerRole {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// State shared by all threads.
pub(crate) struct Shared {
    /// The settings at the start. For those that can change, use [`Shared::current_config`].
    pub(crate) config: Config,
    pub(super) reloaded: RwLock<Arc<Config>>,
    /// TLS keys and certificates for all ports. Used only for metrics.
    pub(crate) certificates: Mutex<Vec<Arc<TlsContext>>>,
    pub(crate) clock: Clock,
    pub(crate) pauses: Pauses,
    pub(crate) replica: Applied,
    pub(crate) watches: Watches,
    pub(crate) queue: NodeQueue,
    pub(crate) stats: ServerStats,
    /// Log lines that the tree has asked for, through the callback in its settings.
    pub(crate) remark_log: Arc<RemarkLog>,
    pub(crate) memory: MemoryLimit,
    pub(crate) census: Census,
    /// The audit log's event queue; `None` if audit logging is disabled.
    pub(crate) audit: Option<Arc<AuditLog>>,
    pub(crate) clients: ClientState,
    pub(crate) ensemble: EnsembleState,
    pub(crate) storage: StorageState,
    lifecycle: Lifecycle,
}

/// What belongs to the client ports, and to the connections and sessions of clients.
pub(crate) struct ClientState {
    pub(crate) auth: AuthConfig,
    /// The users of the JAAS file. A change of the file replaces this value.
    pub(crate) users: RwLock<Arc<Users>>,
    /// Whether the last reading of that file has failed, so that `users` is older than the file.
    pub(crate) has_refused_users: AtomicBool,
    pub(crate) couriers: Couriers,
    pub(crate) drain: Drain,
    /// The sessions whose end an operator has asked this server for.
    pub(crate) ending: Mutex<BTreeSet<SessionId>>,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) own_reads: OwnReads,
    pub(crate) limits: Limits,
    pub(crate) turns: Turns,
    pub(crate) connection_throttle: ConnectionThrottle,
    /// Recently logged client errors. Repeats are suppressed for a while.
    pub(crate) faults: Arc<KnownFaults>,
    pub(crate) conns: Mutex<BTreeMap<ConnId, Arc<Conn>>>,
    pub(crate) next_conn: AtomicU64,
    /// Number of global sessions, as reported by the four-letter commands. `local_sessions` is the number of local
    /// sessions.
    pub(crate) sessions: AtomicU64,
    pub(crate) local_sessions: AtomicU64,
    /// Maximum size of a frame from a client.
    pub(crate) frame_bytes_max: usize,
    /// Maximum size of a `setWatches` request, and of another request that is skipped without closing its connection.
    pub(crate) watches_bytes_max: usize,
    pub(crate) skipped_bytes_max: usize,
    /// Maximum number of bytes that a multiRead in portions copies. Its request has the limit of `setWatches`.
    pub(crate) split_bytes_max: usize,
    pub(crate) oversized: Oversized,
    pub(crate) trace_mask: AtomicI64,
    pub(crate) words: WordTurns,
    /// Addresses of the plain and secure client ports; set once the sockets are bound.
    pub(crate) addresses: OnceLock<[Option<SocketAddr>; 2]>,
    /// Addresses on which the two client ports listen now. A reconfiguration can move the plain port.
    pub(crate) open_ports: Mutex<[Option<SocketAddr>; 2]>,
    /// Key and trusted certificates of the client ports, if one of them accepts TLS.
    pub(crate) tls: Option<Arc<TlsContext>>,
    /// Hands a new client port to the accept loop after a reconfiguration.
    pub(crate) new_port: NewClientPort,
}

/// What this server knows about the other members.
pub(crate) struct EnsembleState {
    pub(crate) leader_stats: LeaderStats,
    /// The committed ensemble configuration, and this server's role in it.
    pub(crate) membership: RwLock<CurrentMembership>,
    /// Addresses of the other servers.
    pub(crate) names: Arc<Names>,
    /// Ids of the servers that are connected to the election port.
    pub(crate) reachable: Mutex<BTreeSet<Sid>>,
    pub(crate) setbacks: Setbacks,
    pub(crate) busy: Busy,
    /// Number of connections with a session that this server has closed while it had no leader.
    pub(crate) clients_lost: AtomicU64,
}

/// The data directory, and the progress of the log and of snapshots.
pub(crate) struct StorageState {
    pub(crate) store: Store,
    pub(crate) files: FileHealth,
    pub(crate) disk_room: DiskRoom,
    /// Total size of the transactions written durably to the log since the server started, in bytes.
    pub(crate) log_bytes: AtomicU64,
    /// The current log file, and how much of it is safely on disk, in bytes.
    pub(crate) log_position: Mutex<Option<(PathBuf, u64)>>,
    pub(crate) snapshot_requests: SnapshotRequests,
}

/// The server's role, and whether and why it ends.
struct Lifecycle {
    role: AtomicU8,
    /// When the server entered its current role, in milliseconds on the monotonic clock.
    role_since_ms: AtomicU64,
    is_stopping: AtomicBool,
    node_ended: AtomicBool,
    end: watch::Sender<Option<Result<(), Fatal>>>,
}

/// This server's current view of the ensemble's configuration.
#[derive(Clone, Debug)]
pub(crate) struct CurrentMembership {
    /// The committed configuration.
    pub(crate) config: Arc<QuorumConfig>,
    /// Whether this server is an observer.
    pub(crate) is_observer: bool,
}

/// Passes the client port requested by a reconfiguration to the code that accepts client connections.
#[derive(Default)]
pub(crate) struct NewClientPort {
    wanted: Mutex<Option<Listen>>,
    is_there: tokio::sync::Notify,
}

impl NewClientPort {
    pub(crate) fn put(&self, wanted: Listen) {
        *self.wanted.lock() = Some(wanted);
        self.is_there.notify_one();
    }

    pub(crate) async fn wait(&self) -> Listen {
        loop {
            if let Some(wanted) = self.wanted.lock().take() {
                return wanted;
            }
            self.is_there.notified().await;
        }
    }
}

/// The watch table and its lock.
pub(crate) struct Watches(pub(crate) Mutex<WatchTable<ConnHandle>>);

impl WatchAccess<ConnHandle> for Watches {
    fn lock(&self) -> impl DerefMut<Target = WatchTable<ConnHandle>> {
        self.0.lock()
    }
}

impl Shared {
    /// Queues an event of a connection for the node. Call this on the connection's thread.
    pub(crate) fn submit(&self, conn: &Conn, event: NodeEvent) {
        self.clients.couriers.submit(&self.queue, conn.worker, event);
    }

    #[allow(clippy::too_many_arguments, reason = "one call site")]
    pub(crate) fn new(
        config: Config,
        auth: AuthConfig,
        users: Users,
        clock: Clock,
        guard: Guard,
        memory: MemoryLimit,
        mut replica: Replica,
    ) -> Self {
        let hash_seed = replica.tree().settings().hash_seed;
        let membership = CurrentMembership {
            config: Arc::new(config.ensemble.membership.clone()),
            is_observer: config.ensemble.role == Role::Observer,
        };
        memory.update(|used| used.tree = replica.tree().memory_bytes());
        replica.limit_memory(memory.shares.get());
        let size = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
        replica.limit_multi_reads(zebu_node::MultiReadLimits {
            reads_max: config.limits.multi_read_max_ops.map(|limit| size(limit.get().into())),
            bytes_max: config
                .limits
                .multi_read_max_response_bytes
                .map(|limit| size(limit.get())),
        });
        let limits = Limits::new(&config.limits, &config.request_throttle, clock).within(memory.shares.get());
        let connection_throttle = ConnectionThrottle::new(&config.connection_throttle, hash_seed);
        let frame_bytes_max = config.limits.jute_max_buffer_bytes as usize;
        let beyond_frames = |bytes: usize| bytes.max(frame_bytes_max.saturating_mul(4));
        let watches_bytes_max = memory
            .shares
            .get()
            .within(Buffer::LongFrames, beyond_frames(WATCHES_BYTES_MAX));
        let watches_bytes_max = watches_bytes_max.max(frame_bytes_max);
        replica.announce_request_limit(watches_bytes_max);
        let split_bytes_max = memory.shares.get().within(Buffer::Replies, SPLIT_BYTES_MAX);
        let words = WordTurns::new(memory.shares.get());
        // An ensemble member starts out looking for a leader, and the four-letter words must show that state right
        // away.
        let role = match config.is_distributed() {
            true => ServerRole::Looking,
            false => ServerRole::Standalone,
        };
        Self {
            memory,
            reloaded: RwLock::new(Arc::new(config.clone())),
            census: Census::default(),
            audit: AuditLog::new(&config.audit),
            certificates: Mutex::default(),
            clock,
            pauses: Pauses::default(),
            replica: Applied::new(replica),
            watches: Watches(Mutex::new(WatchTable::new(hash_seed))),
            queue: NodeQueue::new(),
            stats: ServerStats::default(),
            remark_log: Arc::default(),
            clients: ClientState {
                auth,
                users: RwLock::new(Arc::new(users)),
                has_refused_users: AtomicBool::new(false),
                couriers: Couriers::new(),
                drain: Drain::default(),
                ending: Mutex::default(),
                heartbeat: Heartbeat::default(),
                own_reads: OwnReads::default(),
                limits,
                turns: Turns::default(),
                connection_throttle,
                faults: Arc::default(),
                conns: Mutex::new(BTreeMap::new()),
                next_conn: AtomicU64::new(1),
                sessions: AtomicU64::new(0),
                local_sessions: AtomicU64::new(0),
                frame_bytes_max,
                watches_bytes_max,
                split_bytes_max,
                skipped_bytes_max: beyond_frames(SKIPPED_BYTES_MAX),
                oversized: Oversized::default(),
                trace_mask: AtomicI64::new(TRACE_MASK),
                words,
                addresses: OnceLock::new(),
                open_ports: Mutex::default(),
                tls: None,
                new_port: NewClientPort::default(),
            },
            ensemble: EnsembleState {
                leader_stats: LeaderStats::new(),
                membership: RwLock::new(membership),
                names: Arc::new(Names::default().on_thread_start(|| activity::begin(Activity::LookUpName))),
                reachable: Mutex::default(),
                setbacks: Setbacks::default(),
                busy: Busy::new(&config),
                clients_lost: AtomicU64::new(0),
            },
            storage: StorageState {
                store: guard.store().clone(),
                files: FileHealth::new(guard, &config),
                disk_room: DiskRoom::new(&config),
                log_bytes: AtomicU64::new(0),
                log_position: Mutex::new(None),
                snapshot_requests: SnapshotRequests::default(),
            },
            lifecycle: Lifecycle {
                role: AtomicU8::new(role as u8),
                role_since_ms: AtomicU64::new(0),
                is_stopping: AtomicBool::new(false),
                node_ended: AtomicBool::new(false),
                end: watch::Sender::new(None),
            },
            config,
        }
    }

    /// Records a command of an operator in the audit log, if there is one.
    pub(crate) fn audit_command(&self, ids: &[Id], operation: Operation, stage: CommandStage) {
        if let Some(log) = &self.audit {
            log.command(ids, operation, stage);
        }
    }

    /// Returns the settings with the changes of all reloads.
    pub(crate) fn current_config(&self) -> Arc<Config> {
        self.reloaded.read().clone()
    }

    /// Like [`loopback_only`](crate::loopback_only), by the addresses that are known. It does not block.
    pub(crate) fn loopback_only(&self) -> Option<(String, &'static str)> {
        let list = self.ensemble.membership.read().config.clone();
        crate::base::own_address::loopback_among(&self.config, &list, |place| {
            let found = self.ensemble.names.found(std::slice::from_ref(place)).into_iter();
            found.flat_map(|(_, found)| found).flatten().map(|at| at.ip()).collect()
        })
    }

    /// Returns whether this is a known address of another member. It does not block.
    pub(crate) fn is_other_member(&self, address: IpAddr) -> bool {
        let list = self.ensemble.membership.read().config.clone();
        let others = list
            .members
            .iter()
            .filter(|(sid, _)| Some(**sid) != self.config.server_id);
        let places = Vec::from_iter(others.flat_map(|(_, member)| member.addresses.iter().map(|at| at.election())));
        let mut found = self
            .ensemble
            .names
            .found(&places)
            .into_iter()
            .flat_map(|(_, found)| found)
            .flatten();
        found.any(|at| at.ip().to_canonical() == address.to_canonical())
    }

    /// Returns whether new sessions are local to this server.
    pub(crate) fn has_local_sessions(&self) -> bool {
        self.config.is_distributed() && self.config.sessions.local || self.role() == ServerRole::ReadOnly
    }

    /// Returns whether a connection was accepted on the TLS-only port (`secureClientPort`). `local` is the connection's
    /// local address, or `None` if the client has disconnected.
    pub(crate) fn is_secure_port(&self, local: Option<SocketAddr>) -> bool {
        let [_, secure] = self.clients.addresses.get().copied().unwrap_or_default();
        let (Some(secure), Some(local)) = (secure, local) else {
            return false;
        };
        // Compare the addresses too: the plain and secure ports can share a port number if they are bound to different
        // addresses.
        let is_same_host = secure.ip().is_unspecified() || secure.ip().to_canonical() == local.ip().to_canonical();
        secure.port() == local.port() && is_same_host
    }

    /// Records the log file and the offset up to which it is durable.
    pub(crate) fn note_log_position(&self, position: Option<(&Path, u64)>) {
        let Some((file, offset)) = position else { return };
        match &mut *self.storage.log_position.lock() {
            Some((known, end)) if known == file => *end = offset,
            other => *other = Some((file.to_owned(), offset)),
        }
    }

    /// Returns this server's current role.
    pub(crate) fn role(&self) -> ServerRole {
        let role = self.lifecycle.role.load(Ordering::Acquire);
        let known = ServerRole::ALL.into_iter().find(|known| *known as u8 == role);
        known.unwrap_or(ServerRole::Looking)
    }

    /// Returns whether this server serves clients. A leader with `leaderServes` off does not.
    pub(crate) fn serves_clients(&self) -> bool {
        match self.role() {
            ServerRole::Leader => self.config.ensemble.leader_serves,
            role => role.is_serving(),
        }
    }

    pub(crate) fn set_role(&self, role: ServerRole) {
        if self.lifecycle.role.swap(role as u8, Ordering::AcqRel) != role as u8 {
            self.lifecycle
                .role_since_ms
                .store(self.clock.mono().0, Ordering::Relaxed);
        }
    }

    /// Returns how long this server has been in its current role, in milliseconds.
    pub(crate) fn role_for_ms(&self) -> u64 {
        let since = Millis(self.lifecycle.role_since_ms.load(Ordering::Relaxed));
        self.clock.mono().since(since)
    }

    /// Returns the maximum data size of a packet from another server: that of a record in the files.
    pub(crate) fn packet_bytes_max(&self) -> usize {
        self.storage.store.options().record_bytes_max
    }

    /// Logs and counts a pause of the process if one has just ended. Returns the last pause of a second or more.
    pub(crate) fn notice_pause(&self, now: Millis) -> Option<Range<Millis>> {
        self.pauses.notice(now, &self.stats.node.pause_ms)
    }

    /// Returns whether the server is stopping.
    pub(crate) fn is_stopping(&self) -> bool {
        self.lifecycle.is_stopping.load(Ordering::Acquire)
    }

    /// Stops the server on request.
    pub(crate) fn stop(&self) {
        self.finish(Ok(()));
    }

    /// Stops the server after a fatal error. No request is acknowledged afterwards.
    pub(crate) fn fail(&self, fatal: Fatal) {
        tracing::error!(target: LOG_TARGET, "{fatal}");
        self.stats.fatal_errors.add(1);
        self.finish(Err(fatal));
    }

    /// Records why the server is stopping. An error overrides an earlier stop request, because the shutdown was not
    /// clean.
    fn finish(&self, result: Result<(), Fatal>) {
        self.lifecycle.end.send_if_modified(|end| {
            let is_more_important = match end {
                None => true,
                Some(Ok(())) => result.is_err(),
                Some(Err(_)) => false,
            };
            if is_more_important {
                *end = Some(result);
            }
            is_more_important
        });
        self.lifecycle.is_stopping.store(true, Ordering::Release);
        self.queue.push(NodeEvent::Stop);
        for conn in self.clients.conns.lock().values() {
            conn.wake.notify_one();
        }
    }

    /// Records that the node thread has stopped, and will send no more replies.
    pub(crate) fn node_has_ended(&self) {
        self.lifecycle.node_ended.store(true, Ordering::Release);
    }

    /// Returns whether the node thread has stopped, and will send no more replies.
    pub(crate) fn has_node_ended(&self) -> bool {
        self.lifecycle.node_ended.load(Ordering::Acquire)
    }

    /// Returns whether the server is stopping because of a fatal error.
    pub(crate) fn has_failed(&self) -> bool {
        self.lifecycle.end.borrow().as_ref().is_some_and(Result::is_err)
    }

    /// Returns a channel that reports when and why the server stops.
    pub(crate) fn end(&self) -> watch::Receiver<Option<Result<(), Fatal>>> {
        self.lifecycle.end.subscribe()
    }
}
