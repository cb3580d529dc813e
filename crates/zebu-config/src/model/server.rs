//! A server's complete configuration and its defaults.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use zebu_proto::Sid;

use crate::model::admin::Admin;
use crate::model::metrics::Metrics;
use crate::model::observing::{Audit, Log, Spans};
use crate::model::sections::{
    Auth, ConnectionThrottle, Ensemble, Limits, Listen, Purge, RequestThrottle, Sessions, Storage, Znodes, limit64,
};
use crate::model::security::{ClientTls, Sasl};
use crate::model::words::FourLetterWords;

/// A server's configuration. A process can run several servers, each with its own `Config`.
///
/// [`Config::default`] is what `zebu serve` uses without a configuration file; [`Config::load`] reads one.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// Path of `zoo.cfg`, as given by the user.
    pub file: Option<PathBuf>,
    /// Address for non-TLS clients (`clientPort`, `clientPortAddress`, or this server's own `server.N` line). An
    /// ensemble member with no configured client port uses a free port on the loopback address.
    pub client: Option<Listen>,
    /// Address for TLS clients (`secureClientPort`).
    pub secure_client: Option<Listen>,
    /// TLS on the client ports.
    pub client_tls: ClientTls,
    /// Maximum number of connections the kernel queues for the server to accept (`clientPortListenBacklog`); `None` for
    /// the server's default.
    pub client_port_listen_backlog: Option<u32>,
    /// TCP keepalive on client connections (`clientTcpKeepAlive`).
    pub client_tcp_keep_alive: bool,
    /// Directory for snapshots, `myid` and the epoch files (`dataDir`). The server uses its `version-2` subdirectory.
    pub data_dir: PathBuf,
    /// Transaction log directory (`dataLogDir`). Defaults to `data_dir`.
    pub data_log_dir: PathBuf,
    /// Tick length in milliseconds (`tickTime`). Several time limits are given in ticks.
    pub tick_time_ms: u32,
    /// This server's id in the ensemble, from `ownId` or the `myid` file in `data_dir`. A standalone server does not
    /// need one.
    pub server_id: Option<Sid>,
    /// Whether the id comes from `ownId` alone, so that the server writes `myid` when it starts.
    pub lacks_my_id: bool,
    /// Session timeouts and local sessions.
    pub sessions: Sessions,
    /// Limits for connections and requests, per client and in total.
    pub limits: Limits,
    /// Limits for requests in flight.
    pub request_throttle: RequestThrottle,
    /// Limits for new connections.
    pub connection_throttle: ConnectionThrottle,
    /// Transaction log and snapshots.
    pub storage: Storage,
    /// Purging of old snapshots and logs.
    pub purge: Purge,
    /// Quotas, TTL nodes, container nodes.
    pub znodes: Znodes,
    /// Authentication and access control.
    pub auth: Auth,
    /// SASL settings for clients, some of which also apply to connections between servers.
    pub sasl: Sasl,
    /// The four-letter commands, such as `ruok`, that the server answers.
    pub four_letter_words: FourLetterWords,
    /// Prometheus ports.
    pub metrics: Metrics,
    /// Whether a server that cannot reach a quorum still serves reads (`readonlymode.enabled`).
    pub read_only_mode: bool,
    /// Whether the server offers the extensions of ClickHouse Keeper's protocol (`keeper.enable`).
    pub keeper_enabled: bool,
    /// The zone that the server names to clients of that protocol (`keeper.availabilityZone`).
    pub keeper_availability_zone: Option<String>,
    /// The server's log.
    pub log: Log,
    /// Time after which a write or a sync is logged as slow, in milliseconds (`request.warningthresholdms`); `None` if
    /// slow requests are not logged.
    pub slow_request_ms: Option<NonZeroU64>,
    /// Settings for exporting OpenTelemetry spans.
    pub spans: Spans,
    /// The audit log.
    pub audit: Audit,
    /// Minimum free disk space in bytes (`diskReserveInKb`). Below this, the server rejects client writes. `None` for
    /// the default, which depends on the size of the file system; 0 for no minimum.
    pub disk_reserve_bytes: Option<u64>,
    /// Memory that the server may use, in bytes (`memoryLimitInKb`). `None` for the limit of the control group or the
    /// process; 0 for no limit.
    pub memory_limit_bytes: Option<u64>,
    /// How long a member without a leader keeps the connections of its clients, in milliseconds (`holdClientsMs`).
    /// `None` for the default; 0 closes them at once.
    pub hold_clients_ms: Option<u64>,
    /// Whether each read sees every write that was acknowledged before it began (`linearizableReads`). Overrides
    /// `read_only_mode`.
    pub linearizable_reads: bool,
    /// How long a zebu leader may be silent before it is replaced, in milliseconds (`silenceLimitMs`). `None` for the
    /// default, which depends on `syncLimit`; 0 leaves it to `syncLimit`.
    pub silence_limit_ms: Option<u64>,
    /// Names data that a member puts aside when it starts, in order to take that of the others (`setAsideData`).
    pub set_aside_data: Option<String>,
    /// Ensemble members and the settings for connections between them. A standalone server has no members.
    pub ensemble: Ensemble,
    /// Settings for the admin server, which offers administration and monitoring over HTTP.
    pub admin: Admin,
}

impl Default for Config {
    /// Returns the configuration that `zebu serve` uses when there is no configuration file.
    ///
    /// It differs from [`Config::java_defaults`] as follows:
    ///
    /// - The client port is 2181. It listens on the loopback address, and so does the port for metrics.
    /// - Data is stored in `./zebu-data`.
    /// - A tick is 2000 ms, as in ZooKeeper's sample configuration.
    /// - An hourly purge keeps only three snapshots, so that the disk does not fill up. Java never purges by default.
    /// - The admin server, which [`Config::load`] enables, accepts only local connections.
    fn default() -> Self {
        let on_loopback = |port| {
            Some(Listen {
                host: Some(std::net::Ipv4Addr::LOCALHOST.into()),
                port,
            })
        };
        Self {
            client: on_loopback(2181),
            metrics: Metrics {
                http: on_loopback(Metrics::HTTP_PORT),
                ..Self::java_defaults().metrics
            },
            data_dir: PathBuf::from("./zebu-data"),
            data_log_dir: PathBuf::from("./zebu-data"),
            purge: Purge {
                snap_retain_count: 3,
                interval_ms: NonZeroU64::new(60 * 60 * 1000),
            },
            admin: Admin {
                address: "127.0.0.1".to_owned(),
                ..Self::java_defaults().admin
            },
            ..Self::java_defaults().with_tick_time(2000)
        }
    }
}

impl Config {
    /// Defaults for values that a `zoo.cfg` does not set, as in Java ZooKeeper 3.9. There is no default data directory
    /// or port.
    ///
    /// Three defaults differ from Java:
    ///
    /// * More four-letter commands are allowed. The extra commands are read-only, and nearly all have short replies.
    ///   See [`FourLetterWords::harmless`].
    /// * The admin server is disabled, because a program that embeds zebu may need its port. [`Config::load`] enables
    ///   the admin server.
    /// * `fastleader.maxNotificationInterval` is 2 s instead of one minute, so that an isolated server rejoins sooner.
    ///
    /// Source: `QuorumPeerConfig`, `ZooKeeperServer` and the classes that read the system properties, release 3.9.5.
    #[must_use]
    pub fn java_defaults() -> Self {
        Self {
            file: None,
            client: None,
            secure_client: None,
            client_tls: ClientTls::default(),
            client_port_listen_backlog: None,
            client_tcp_keep_alive: false,
            data_dir: PathBuf::new(),
            data_log_dir: PathBuf::new(),
            tick_time_ms: 3000,
            server_id: None,
            lacks_my_id: false,
            sessions: Sessions::default(),
            limits: Limits::default(),
            request_throttle: RequestThrottle::default(),
            connection_throttle: ConnectionThrottle::default(),
            storage: Storage::default(),
            purge: Purge::default(),
            znodes: Znodes::default(),
            auth: Auth::default(),
            sasl: Sasl::default(),
            four_letter_words: FourLetterWords::harmless(),
            metrics: Metrics::default(),
            read_only_mode: false,
            keeper_enabled: false,
            keeper_availability_zone: None,
            log: Log::default(),
            slow_request_ms: limit64(1000),
            spans: Spans::default(),
            audit: Audit::default(),
            disk_reserve_bytes: None,
            memory_limit_bytes: None,
            hold_clients_ms: None,
            linearizable_reads: false,
            silence_limit_ms: None,
            set_aside_data: None,
            ensemble: Ensemble::default(),
            admin: Admin {
                enabled: false,
                ..Admin::default()
            },
        }
    }

    /// Configuration for tests: a free port on the loopback interface, short ticks, all four-letter commands, no admin
    /// server, and no purging of old files. There is no per-address connection limit, because all test clients share
    /// one address. Writes are as durable as in production.
    ///
    /// Session timeouts can be between 200 ms and 60 s.
    #[must_use]
    pub fn for_test(dir: &Path) -> Self {
        let mut config = Self {
            client: Some(Listen {
                host: Some(std::net::Ipv4Addr::LOCALHOST.into()),
                port: 0,
            }),
            data_dir: dir.to_owned(),
            data_log_dir: dir.to_owned(),
            four_letter_words: FourLetterWords::all(),
            ..Self::java_defaults().with_tick_time(100)
        };
        config.sessions.max_timeout_ms = 60_000;
        config.limits.max_client_cnxns = None;
        // Disable the check for free disk space, so that tests also pass on a nearly full disk.
        config.disk_reserve_bytes = Some(0);
        config.memory_limit_bytes = Some(0);
        config
    }

    /// Returns whether this server is a member of an ensemble rather than a standalone server. An ensemble needs at
    /// least two voters, or one if `standaloneEnabled` is false.
    #[must_use]
    pub fn is_distributed(&self) -> bool {
        !self.ensemble.standalone_enabled || self.ensemble.membership.participants().count() > 1
    }

    /// Sets the tick length and the session timeouts that depend on it: a minimum of 2 ticks and a maximum of 20.
    #[must_use]
    pub(crate) fn with_tick_time(mut self, tick_time_ms: u32) -> Self {
        self.tick_time_ms = tick_time_ms;
        self.sessions.min_timeout_ms = tick_time_ms.saturating_mul(2);
        self.sessions.max_timeout_ms = tick_time_ms.saturating_mul(20);
        self
    }
}
