//! Groups of settings in a [`Config`](crate::Config). The defaults are Java ZooKeeper's unless noted otherwise. Each
//! field's comment names its key in `zoo.cfg`.
//!
//! A limit of `None` means no limit.

use std::fmt;
use std::net::IpAddr;
use std::num::{NonZeroU32, NonZeroU64};
use std::path::PathBuf;

use zebu_proto::DigestAlgorithm;
use zebu_proto::quorum::{QuorumConfig, Role};

use crate::model::security::{QuorumSasl, QuorumTls};

/// An address to listen on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listen {
    /// Interface address; `None` for all interfaces, both IPv4 and IPv6.
    pub host: Option<IpAddr>,
    /// Port; 0 selects a free port.
    pub port: u16,
}

impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host {
            Some(host) => std::net::SocketAddr::new(host, self.port).fmt(f),
            None => write!(f, "*:{}", self.port),
        }
    }
}

/// Session timeouts and local sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sessions {
    /// Minimum session timeout, in milliseconds (`minSessionTimeout`, by default 2 ticks).
    pub min_timeout_ms: u32,
    /// Maximum session timeout, in milliseconds (`maxSessionTimeout`, by default 20 ticks).
    pub max_timeout_ms: u32,
    /// Whether new sessions are local (`localSessionsEnabled`). A local session is known only to the server that the
    /// client is connected to.
    pub local: bool,
    /// Whether a local session becomes global when it creates its first ephemeral node
    /// (`localSessionsUpgradingEnabled`).
    pub local_upgrading: bool,
}

impl Default for Sessions {
    fn default() -> Self {
        Self {
            min_timeout_ms: 6000,
            max_timeout_ms: 60_000,
            local: false,
            local_upgrading: false,
        }
    }
}

/// Limits for connections and requests, per client and in total.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of connections from one address to one client port (`maxClientCnxns`).
    pub max_client_cnxns: Option<NonZeroU32>,
    /// Maximum number of connections to one client port (`maxCnxns`).
    pub max_cnxns: Option<NonZeroU32>,
    /// Maximum number of requests in flight (`globalOutstandingLimit`). When the limit is reached, the server stops
    /// reading from every connection that already has a request in flight.
    pub global_outstanding_limit: u32,
    /// Maximum length of a frame from a client, in bytes (`jute.maxbuffer`).
    pub jute_max_buffer_bytes: u32,
    /// The value of `jute.maxbuffer.extrasize`, which has no effect in zebu. In Java ZooKeeper, it is the number of
    /// bytes by which a string or buffer may exceed `jute.maxbuffer`. It is at least 1024, and defaults to
    /// `jute_max_buffer_bytes`.
    pub jute_extra_bytes: u32,
    /// Time limit for the connect request on a new connection, in milliseconds (`nio.sessionlessCnxnTimeout`).
    pub sessionless_cnxn_timeout_ms: u32,
    /// Limits for large requests.
    pub large_requests: LargeRequests,
    /// Maximum number of reads in one multiRead (`multiRead.maxOps`).
    pub multi_read_max_ops: Option<NonZeroU32>,
    /// Maximum size of the values and child names in the reply to one multiRead, in bytes (`multiRead.maxResponseBytes`).
    pub multi_read_max_response_bytes: Option<NonZeroU64>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_client_cnxns: limit32(60),
            max_cnxns: None,
            global_outstanding_limit: 1000,
            jute_max_buffer_bytes: 0xf_ffff,
            jute_extra_bytes: 0xf_ffff,
            sessionless_cnxn_timeout_ms: 10_000,
            large_requests: LargeRequests::default(),
            multi_read_max_ops: None,
            multi_read_max_response_bytes: None,
        }
    }
}

/// Limits on large requests in flight, to keep their memory use bounded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LargeRequests {
    /// Size above which a request counts as large, in bytes (`largeRequestThreshold`); `None` if no request counts as
    /// large.
    pub threshold_bytes: Option<NonZeroU32>,
    /// Maximum total size of large requests in flight, in bytes (`largeRequestMaxBytes`).
    pub max_bytes: u32,
}

impl Default for LargeRequests {
    fn default() -> Self {
        Self {
            threshold_bytes: None,
            max_bytes: Self::MAX_BYTES_DEFAULT,
        }
    }
}

impl LargeRequests {
    /// 100 MiB.
    pub(crate) const MAX_BYTES_DEFAULT: u32 = 100 * 1024 * 1024;
}

/// Limits on the number of requests in flight, and rules for queued requests (Java's `RequestThrottler`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestThrottle {
    /// Maximum number of requests in flight; further requests wait (`request_throttle_max_requests`).
    pub max_requests: Option<NonZeroU32>,
    /// Maximum time that a throttled request waits before the server checks the limits again, in milliseconds
    /// (`request_throttle_stall_time`).
    pub stall_time_ms: u32,
    /// Whether a waiting request is dropped, and its connection closed, when the request becomes stale
    /// (`request_throttle_drop_stale`).
    pub drop_stale: bool,
    /// Whether a request becomes stale once it has waited longer than its session timeout
    /// (`request_stale_latency_check`).
    pub stale_latency_check: bool,
    /// How long a request may wait before it is refused with error −127, in milliseconds (`throttled_op_wait_time`).
    pub throttled_op_wait_time_ms: Option<NonZeroU32>,
}

impl Default for RequestThrottle {
    fn default() -> Self {
        Self {
            max_requests: None,
            stall_time_ms: 100,
            drop_stale: true,
            stale_latency_check: false,
            throttled_op_wait_time_ms: None,
        }
    }
}

/// Rate limit for new connections, like Java's `BlueThrottle`. Each connection takes tokens from a bucket, and is
/// refused if too few are left. Connections may also be refused at random, with a probability that rises while the
/// bucket is empty.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionThrottle {
    /// Maximum number of tokens in the token bucket (`connection_throttle_tokens`); `None` if connections are not
    /// limited.
    pub tokens: Option<NonZeroU32>,
    /// Interval at which tokens are added to the token bucket, in milliseconds (`connection_throttle_fill_time`).
    pub fill_time_ms: u32,
    /// Number of tokens added to the token bucket in each interval (`connection_throttle_fill_count`).
    pub fill_count: u32,
    /// Interval between adjustments of the drop probability, in milliseconds (`connection_throttle_freeze_time`);
    /// `None` if connections are never refused at random.
    pub freeze_time_ms: Option<u32>,
    /// How much the probability of refusing a connection rises while the token bucket is empty, from 0 to 1
    /// (`connection_throttle_drop_increase`).
    pub drop_increase: f64,
    /// Step size for lowering the probability of refusing a connection (`connection_throttle_drop_decrease`). The value
    /// is between 0 and 1. The probability is lowered only while the token bucket is nearly full.
    pub drop_decrease: f64,
    /// Threshold for easing the throttle, from 0 to 1 (`connection_throttle_decrease_ratio`). For example, with 0.1,
    /// the probability of refusing a connection falls only while the token bucket is at least 90% full.
    pub decrease_ratio: f64,
    /// Whether different kinds of session cost different numbers of tokens (`connection_throttle_weight_enabled`). If
    /// so, the bucket size and refill count are multiplied by `global_session_weight`.
    pub weight_enabled: bool,
    /// Token cost of a new global session (`connection_throttle_global_session_weight`).
    pub global_session_weight: u32,
    /// Token cost of a new local session (`connection_throttle_local_session_weight`).
    pub local_session_weight: u32,
    /// Token cost of renewing a session (`connection_throttle_renew_session_weight`).
    pub renew_session_weight: u32,
}

impl Default for ConnectionThrottle {
    fn default() -> Self {
        Self {
            tokens: None,
            fill_time_ms: 1,
            fill_count: 1,
            freeze_time_ms: None,
            drop_increase: 0.02,
            drop_decrease: 0.002,
            decrease_ratio: 0.0,
            weight_enabled: false,
            global_session_weight: 3,
            local_session_weight: 1,
            renew_session_weight: 2,
        }
    }
}

/// Transaction log and snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Storage {
    /// Number of transactions that triggers a snapshot (`snapCount`, at least 2).
    ///
    /// The actual threshold is a random value between 50% and 100% of this number, so that the servers do not all take
    /// snapshots at once. If the tree is large, the snapshot is postponed until the log has grown by about the size of
    /// the tree.
    pub snap_count: u32,
    /// Number of bytes written to the transaction log that triggers a snapshot (`snapSizeLimitInKb`). The actual
    /// threshold is a random value between 50% and 100% of this limit. As with `snap_count`, snapshots may be less
    /// frequent if the tree is large.
    pub snap_size_limit_bytes: Option<NonZeroU64>,
    /// Approximate size at which the server starts a new log file, in bytes (`txnLogSizeLimitInKb`).
    pub txn_log_size_limit_bytes: Option<NonZeroU64>,
    /// How much space to preallocate at a time for a log file, in bytes (`preAllocSize`, given in KiB); `None` if the
    /// file grows with each write.
    pub pre_alloc_bytes: Option<NonZeroU64>,
    /// Whether a write is flushed to disk before it is acknowledged (`forceSync`).
    pub force_sync: bool,
    /// Duration above which an fsync is logged as slow, in milliseconds (`fsync.warningthresholdms`).
    pub fsync_warning_threshold_ms: u64,
    /// The value of `flushDelay` in milliseconds, or `None` for no delay. Java ZooKeeper delays an fsync by up to this
    /// time to batch more writes. The setting has no effect in zebu.
    pub flush_delay_ms: Option<NonZeroU64>,
    /// The value of `maxWriteQueuePollTime` in milliseconds, which has no effect in zebu. Java ZooKeeper waits this
    /// long for another write to batch into a delayed fsync. Defaults to a third of `flush_delay_ms`.
    pub max_write_queue_poll_time_ms: u64,
    /// The value of `maxBatchSize`. In Java ZooKeeper, at most this many writes share one fsync. The setting has no
    /// effect in zebu.
    pub max_batch_size: Option<NonZeroU32>,
    /// Snapshot compression method (`snapshot.compression.method`).
    pub snapshot_compression: SnapshotCompression,
    /// Whether the server may start from transaction logs alone, without any snapshot (`snapshot.trust.empty`).
    pub snapshot_trust_empty: bool,
    /// Whether a snapshot ends with the zxid of its last transaction (`serializeLastProcessedZxid.enabled`).
    pub serialize_last_processed_zxid: bool,
    /// Whether the tree digest is computed, logged and compared (`digest.enabled`).
    pub digest: bool,
    /// Whether the transaction that closes a session also lists the nodes to delete (`closeSessionTxn.enabled`).
    pub close_session_txn: bool,
    /// Whether a `create2` operation inside a multi request may be logged as a `create2` transaction
    /// (`multi.create2Txns`, a zebu-only setting).
    ///
    /// Java ZooKeeper does not support such transactions before 3.7.2 and 3.8.2. Leave this off if an older Java
    /// server is in the ensemble or may read the data later.
    pub create2_txns_in_multi: bool,
    /// Whether missing data directories are created (`datadir.autocreate`).
    pub datadir_autocreate: bool,
    /// Whether the server starts with an empty database if its data directory is empty (`db.autocreate`).
    pub db_autocreate: bool,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            snap_count: 100_000,
            snap_size_limit_bytes: limit64(4 << 30),
            txn_log_size_limit_bytes: None,
            pre_alloc_bytes: limit64(64 << 20),
            force_sync: true,
            fsync_warning_threshold_ms: 1000,
            flush_delay_ms: None,
            max_write_queue_poll_time_ms: 0,
            max_batch_size: limit32(1000),
            snapshot_compression: SnapshotCompression::None,
            snapshot_trust_empty: false,
            serialize_last_processed_zxid: true,
            digest: true,
            close_session_txn: true,
            create2_txns_in_multi: false,
            datadir_autocreate: true,
            db_autocreate: true,
        }
    }
}

/// Compression method for new snapshots. An existing snapshot's format is determined from its file name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotCompression {
    /// `snapshot.ZXID`
    None,
    /// `snapshot.ZXID.gz`
    Gz,
    /// `snapshot.ZXID.snappy`
    Snappy,
}

/// Settings for deleting old snapshots and the logs that are no longer needed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Purge {
    /// Number of snapshots to keep (`autopurge.snapRetainCount`, at least 3).
    pub snap_retain_count: u32,
    /// Interval between purges, in milliseconds (`autopurge.purgeInterval`, given in hours unless it has a unit). The
    /// first purge runs at startup. `None` turns purging off.
    pub interval_ms: Option<NonZeroU64>,
}

impl Default for Purge {
    fn default() -> Self {
        Self {
            snap_retain_count: 3,
            interval_ms: None,
        }
    }
}

/// Quotas, TTL nodes, container nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Znodes {
    /// Whether the server refuses writes that exceed a hard quota (`enforceQuota`).
    pub enforce_quota: bool,
    /// Whether clients can create TTL nodes (`extendedTypesEnabled`).
    pub extended_types: bool,
    /// Whether the server recognizes TTL nodes in ZooKeeper 3.5.3's format (`emulate353TTLNodes`).
    pub emulate_353_ttl_nodes: bool,
    /// Settings for deleting empty container nodes and expired TTL nodes.
    pub container: ContainerSweep,
}

/// Settings for deleting empty container nodes and expired TTL nodes (Java's `ContainerManager`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerSweep {
    /// Interval between scans for nodes to delete, in milliseconds (`znode.container.checkIntervalMs`).
    pub check_interval_ms: u32,
    /// Maximum number of nodes deleted per minute (`znode.container.maxPerMinute`).
    pub max_per_minute: u32,
    /// Age at which a container node that never had a child is deleted, in milliseconds
    /// (`znode.container.maxNeverUsedIntervalMs`). `None` if it is never deleted, as in Java ZooKeeper up to 3.9.
    pub max_never_used_ms: Option<NonZeroU64>,
}

impl Default for ContainerSweep {
    fn default() -> Self {
        Self {
            check_interval_ms: 60_000,
            max_per_minute: 10_000,
            max_never_used_ms: None,
        }
    }
}

/// Authentication and access control.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Auth {
    /// Whether clients can authenticate with the `digest` scheme (`DigestAuthenticationProvider.enabled`).
    pub digest_enabled: bool,
    /// Password hash function for the `digest` scheme (`DigestAuthenticationProvider.digestAlg`).
    pub digest_algorithm: DigestAlgorithm,
    /// Digest of the superuser's password (`DigestAuthenticationProvider.superDigest`). ACLs do not apply to the
    /// superuser.
    pub super_digest: Option<SuperDigest>,
    /// SASL users who are exempt from ACLs (`superUser`, `superUser.N`).
    pub super_users: Vec<String>,
    /// Whether ACLs may use the `x509` scheme even if this server has no TLS client port. This is useful in an
    /// ensemble, where another server may accept TLS clients and forward their requests here. To enable it, name Java's
    /// `X509AuthenticationProvider` in an `authProvider.N` line.
    pub x509_scheme: bool,
    /// Subject of the superuser's certificate (`X509AuthenticationProvider.superUser`).
    pub x509_super_user: Option<String>,
    /// Whether ACLs are ignored (`skipACL`).
    pub skip_acl: bool,
    /// Clients must authenticate with one of these schemes before sending requests (`enforce.auth.enabled`,
    /// `enforce.auth.schemes`); `None` if authentication is optional.
    pub enforced_schemes: Option<Vec<String>>,
    /// Names that a client may send with the `ensemble` authentication scheme (`ensembleAuthName`). An empty list
    /// allows any name. `None` if the scheme is disabled, meaning that no `authProvider.N` line names Java's
    /// `EnsembleAuthenticationProvider`.
    pub ensemble_names: Option<Vec<String>>,
    /// Whether a client may continue without authentication after a failed SASL login (`allowSaslFailedClients`).
    pub allow_sasl_failed_clients: bool,
    /// Whether the admin server takes the caller's address from the `X-Forwarded-For` header added by a proxy
    /// (`IPAuthenticationProvider.usexforwardedfor`).
    pub trusts_forwarded_for: bool,
    /// Whether zebu's commands for operators need no login from a loopback address (`trustLocalOperators`, which exists only in
    /// zebu).
    pub trusts_local_operators: bool,
    /// Whether `digest` logins are checked against the clients' users in the JAAS file (`digest.checkPasswords`, which exists
    /// only in zebu).
    pub checks_passwords: bool,
    /// Whether a znode that is created with the open ACL gets its parent's instead (`acl.inherit`, which exists only in zebu).
    pub inherits_acls: bool,
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            digest_enabled: true,
            digest_algorithm: DigestAlgorithm::Sha1,
            super_digest: None,
            super_users: Vec::new(),
            x509_scheme: false,
            x509_super_user: None,
            skip_acl: false,
            enforced_schemes: None,
            ensemble_names: None,
            allow_sasl_failed_clients: false,
            trusts_forwarded_for: false,
            trusts_local_operators: false,
            checks_passwords: false,
            inherits_acls: false,
        }
    }
}

/// The superuser's digest: `super:` followed by the password hash. `Debug` hides the value to keep it out of logs.
#[derive(Clone, PartialEq, Eq)]
pub struct SuperDigest(String);

impl SuperDigest {
    /// Returns the digest as configured. It is compared with the digest of a client's `user:password`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether this has the form of a digest: a name, a colon, and a hash of `algorithm` in padded Base64.
    pub(crate) fn is_well_formed(&self, algorithm: DigestAlgorithm) -> bool {
        let hash = self.0.split_once(':').map_or("", |(_, hash)| hash);
        let (digits, bytes) = (hash.trim_end_matches('='), algorithm.hash_bytes());
        let is_digit = |digit: u8| digit.is_ascii_alphanumeric() || b"+/".contains(&digit);
        hash.len() == bytes.div_ceil(3) * 4 && digits.len() == (bytes * 4).div_ceil(3) && digits.bytes().all(is_digit)
    }
}

impl From<&str> for SuperDigest {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for SuperDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SuperDigest(..)")
    }
}

/// Ensemble members and the settings for communication between them.
#[derive(Debug, Clone, PartialEq)]
pub struct Ensemble {
    /// Ensemble members, with their groups and weights (`server.N`, `group.N`, `weight.N`).
    pub membership: QuorumConfig,
    /// The member list as written in `zoo.cfg` or its dynamic configuration file. It is older than `membership` if the
    /// server could not update those files after a membership change.
    pub listed: QuorumConfig,
    /// A proposed membership change that was not known to be committed when the server stopped. It is read from the
    /// file whose name ends with `.dynamic.next`.
    pub last_seen: Option<QuorumConfig>,
    /// Path of the member list file, if the list is not in `zoo.cfg` (`dynamicConfigFile`).
    pub dynamic_config_file: Option<PathBuf>,
    /// Whether a server runs standalone when it is the only one in the member list (`standaloneEnabled`). Otherwise, it
    /// runs as a one-member ensemble.
    pub standalone_enabled: bool,
    /// Whether members can be added and removed while the ensemble runs (`reconfigEnabled`).
    pub reconfig_enabled: bool,
    /// Time limit for a learner to synchronize with its leader, in ticks (`initLimit`).
    pub init_limit_ticks: Option<NonZeroU32>,
    /// Maximum time that a learner may lag behind its leader, in ticks (`syncLimit`).
    pub sync_limit_ticks: Option<NonZeroU32>,
    /// Time limit for a leader to accept a learner's connection, in ticks (`connectToLearnerMasterLimit`); `None` means
    /// 1.5 s.
    pub connect_to_learner_master_limit_ticks: Option<NonZeroU32>,
    /// This server's role, as given in the member list. The `peerType` setting cannot override the member list, just as
    /// in Java ZooKeeper.
    pub role: Role,
    /// Whether an observer writes a transaction log and snapshots (`syncEnabled`).
    pub sync_enabled: bool,
    /// Whether the quorum and election ports are open on all interfaces (`quorumListenOnAllIPs`).
    pub quorum_listen_on_all_ips: bool,
    /// File that allows this server to continue alone in a two-voter ensemble (`oraclePath`). Permission is granted if
    /// the file begins with `1`. An external failure detector writes the file, and each server needs its own.
    ///
    /// With this setting, acknowledged writes can be lost in ways that are impossible in a three-server ensemble:
    ///
    /// * If the network separates two running servers and both files begin with `1`, both servers become leader. When
    ///   they reconnect, one server's writes are lost.
    /// * While one server is down, it misses the writes that the other server accepts. If the outdated server is later
    ///   permitted to run on its own, those writes are lost.
    pub oracle_path: Option<PathBuf>,
    /// Port on which observers can follow this server instead of the leader (`observerMasterPort`).
    pub observer_master_port: Option<u16>,
    /// Whether a server may have several addresses (`multiAddress.enabled`).
    pub multi_address: bool,
    /// Whether the leader serves clients (`leaderServes`).
    pub leader_serves: bool,
    /// How long a newly elected leader waits for a quorum of voters to report their accepted epochs, in milliseconds
    /// (`leader.maxTimeToWaitForEpoch`). After this time, the leader steps down if any server that voted for it starts
    /// a new election. If `None`, the leader waits as long as a quorum is still possible.
    pub epoch_wait_ms_max: Option<u32>,
    /// For tests of the zxid's rollover: an epoch ends as if its counter had begun here (`testingonly.initialZxid`).
    pub initial_zxid: u32,
    /// Maximum number of learners receiving the whole tree from the leader at once (`leader.maxConcurrentSnapSyncs`).
    /// At this limit, further observers are disconnected and must retry; followers are always accepted.
    pub snapshot_syncs_max: u32,
    /// Maximum number of learners receiving missing transactions from the leader at once
    /// (`leader.maxConcurrentDiffSyncs`). At this limit, further observers are disconnected and must retry; followers
    /// are always accepted.
    pub diff_syncs_max: u32,
    /// Number of transactions kept in memory to synchronize learners (`commitLogCount`, at least 500).
    pub commit_log_count: u32,
    /// Maximum amount of transaction log that a leader reads from disk to bring a learner up to date, as a fraction of
    /// the newest snapshot's size (`snapshotSizeFactor`, at most 1).
    ///
    /// A learner that is further behind receives a snapshot instead. 0 means no limit. If the value is negative, the
    /// leader never sends transactions from disk.
    pub snapshot_size_factor: f64,
    /// Maximum random delay before an observer connects to the leader, in milliseconds (`observer.reconnectDelayMs`).
    /// For an observer that connects to followers instead, the delay applies before each new pass through the list of
    /// followers.
    pub observer_reconnect_delay_ms: u64,
    /// Maximum random delay before an observer that has lost its leader looks for a new one, in milliseconds
    /// (`observer.election.DelayMs`).
    pub observer_election_delay_ms: u64,
    /// Connections between servers.
    pub connections: PeerConnections,
    /// TLS between servers.
    pub tls: QuorumTls,
    /// SASL between servers.
    pub sasl: QuorumSasl,
    /// Resend intervals for election messages.
    pub notifications: Notifications,
}

/// Connections between servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerConnections {
    /// Time limit for connecting to one address of an election port, in milliseconds (`cnxTimeout`).
    pub connect_timeout_ms: u32,
    /// How long to wait for a peer's first message after it connects to the election port, in milliseconds
    /// (`quorumCnxnTimeoutMs`). If `None`, the limit is `syncLimit` ticks.
    pub initial_message_timeout_ms: Option<NonZeroU32>,
    /// Maximum number of attempts, one second apart, to open the election port while it is in use
    /// (`electionPortBindRetry`); `None` for no limit.
    pub election_port_bind_retry: Option<NonZeroU32>,
    /// Whether election connections use TCP keepalive (`tcpKeepAlive`).
    pub tcp_keep_alive: bool,
    /// Whether a learner sends packets immediately, without Nagle's algorithm (`follower.nodelay`).
    pub follower_nodelay: bool,
    /// Whether a leader sends packets immediately, without Nagle's algorithm (`leader.nodelay`).
    pub leader_nodelay: bool,
}

impl Default for PeerConnections {
    fn default() -> Self {
        Self {
            connect_timeout_ms: Self::CONNECT_TIMEOUT_MS_DEFAULT,
            initial_message_timeout_ms: None,
            election_port_bind_retry: limit32(3),
            tcp_keep_alive: false,
            follower_nodelay: true,
            leader_nodelay: true,
        }
    }
}

impl PeerConnections {
    pub(crate) const CONNECT_TIMEOUT_MS_DEFAULT: u32 = 5000;
}

/// Intervals at which a server resends its vote during an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notifications {
    /// How long a server waits before first resending its vote, in milliseconds (`fastleader.minNotificationInterval`).
    pub interval_ms_min: u32,
    /// Maximum interval between resends of a vote, in milliseconds (`fastleader.maxNotificationInterval`). zebu's
    /// default is 2 s. With Java's default of one minute, a server that was isolated for a long time may take a minute
    /// to rejoin its ensemble.
    pub interval_ms_max: u32,
}

impl Default for Notifications {
    fn default() -> Self {
        Self {
            interval_ms_min: 200,
            interval_ms_max: 2000,
        }
    }
}

impl Ensemble {
    /// Default for `snapshotSizeFactor`.
    pub(crate) const SNAPSHOT_SIZE_FACTOR_DEFAULT: f64 = 0.33;
    /// Minimum value for `commitLogCount`.
    pub(crate) const COMMIT_LOG_COUNT_MIN: u32 = 500;
}

impl Default for Ensemble {
    fn default() -> Self {
        Self {
            membership: QuorumConfig::default(),
            listed: QuorumConfig::default(),
            last_seen: None,
            dynamic_config_file: None,
            standalone_enabled: true,
            reconfig_enabled: false,
            init_limit_ticks: None,
            sync_limit_ticks: None,
            connect_to_learner_master_limit_ticks: None,
            role: Role::Participant,
            sync_enabled: true,
            quorum_listen_on_all_ips: false,
            oracle_path: None,
            observer_master_port: None,
            multi_address: false,
            leader_serves: true,
            epoch_wait_ms_max: None,
            initial_zxid: 0,
            snapshot_syncs_max: 10,
            diff_syncs_max: 100,
            commit_log_count: Self::COMMIT_LOG_COUNT_MIN,
            snapshot_size_factor: Self::SNAPSHOT_SIZE_FACTOR_DEFAULT,
            observer_reconnect_delay_ms: 0,
            observer_election_delay_ms: 200,
            connections: PeerConnections::default(),
            tls: QuorumTls::default(),
            sasl: QuorumSasl::default(),
            notifications: Notifications::default(),
        }
    }
}

/// Converts a limit from a configuration file, where 0 means no limit.
pub(crate) const fn limit32(value: u32) -> Option<NonZeroU32> {
    NonZeroU32::new(value)
}

/// Like [`limit32`], for 64-bit limits.
pub(crate) const fn limit64(value: u64) -> Option<NonZeroU64> {
    NonZeroU64::new(value)
}
