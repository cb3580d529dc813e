//! The public API of release 0.1.0 (commit 5e57e973), as a program that uses all of it.
//!
//! The compiler makes most checks: this file stops compiling if an item is removed or changes its type. Add the items of
//! each new release, and remove nothing.

#![allow(clippy::type_complexity, reason = "signatures are written out")]

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU32, NonZeroU64};
use std::path::{Path, PathBuf};

use zebu_server::config::*;
use zebu_server::{Config, ExitCode, Fatal, Server, StartError, StoreError};

/// The struct has at least these fields.
macro_rules! fields {
    ($name:ident: $($field:ident: $type:ty),+) => {
        $(let _: fn($name) -> $type = |value| value.$field;)+
    };
}

/// The struct can also be built from another value, so it has no private field and is not `non_exhaustive`.
macro_rules! open_struct {
    ($name:ident: $($field:ident: $type:ty),+) => {
        fields! { $name: $($field: $type),+ }
        let _ = |base: $name| $name { ..base };
    };
}

/// The enum has at least these variants, with exactly these fields.
macro_rules! variants {
    ($name:ident: $($variant:ident $({ $($field:tt: $type:ty),+ })?),+) => {
        $(let _ = || $name::$variant $({ $($field: any::<$type>()),+ })?;)+
    };
}

/// The enum has no other variants, which would break a user's `match`.
macro_rules! all_variants {
    ($name:ident: $($variant:ident $({ $($fields:tt)+ })?),+) => {
        variants! { $name: $($variant $({ $($fields)+ })?),+ }
        let _ = |value: $name| match value {
            $($name::$variant { .. })|+ => {}
        };
    };
}

macro_rules! implements {
    ($trait:path: $($name:ty),+) => {{
        fn check<T: $trait>() {}
        $(check::<$name>();)+
    }};
}

fn any<T>() -> T {
    unreachable!("the callers are only compiled")
}

#[test]
#[allow(clippy::unnecessary_struct_initialization, reason = "the syntax is what is checked")]
fn structs_keep_their_fields() {
    open_struct! { Fatal:
        code: ExitCode, message: String
    }
    open_struct! { Admin:
        enabled: bool, address: String, port: u16, command_url: String, idle_timeout_ms: u32, port_unification: bool,
        force_https: bool, need_client_auth: bool, rate_limit_interval: u32, snapshot_enabled: bool,
        restore_enabled: bool, console_nodes: Option<ConsoleNodes>, console_history: Option<ConsoleHistory>,
        console_host_names: Vec<String>
    }
    open_struct! { Explanation:
        settings: Vec<ExplainedSetting>, notices: Vec<Notice>, defaults_of_java: Vec<String>, errors: Vec<ConfigError>,
        config: Option<Config>
    }
    fields! { ExplainedSetting:
        place: Place, key: String, value: Option<String>, state: SettingState, in_force: Option<String>,
        unit: &'static str, meaning: Option<String>, notes: Vec<(Level, String)>
    }
    open_struct! { Metrics:
        is_enabled: bool, http: Option<Listen>, https: Option<Listen>, tls: TlsSettings, process: bool,
        names: MetricNames
    }
    open_struct! { Notice:
        place: Place, kind: NoticeKind
    }
    open_struct! { Log:
        format: LogFormat, level: Option<LevelFilter>
    }
    open_struct! { Spans:
        endpoint: Option<String>, sample_rate: u32, is_disabled: bool, resource: BTreeMap<String, String>,
        headers: Vec<(String, Secret)>, uses_gzip: bool, timeout_ms: u32, delay_ms: u32, queue_max: usize,
        batch_max: usize
    }
    open_struct! { Audit:
        enabled: bool, file: Option<PathBuf>
    }
    open_struct! { Listen:
        host: Option<IpAddr>, port: u16
    }
    open_struct! { Sessions:
        min_timeout_ms: u32, max_timeout_ms: u32, local: bool, local_upgrading: bool
    }
    open_struct! { Limits:
        max_client_cnxns: Option<NonZeroU32>, max_cnxns: Option<NonZeroU32>, global_outstanding_limit: u32,
        jute_max_buffer_bytes: u32, jute_extra_bytes: u32, sessionless_cnxn_timeout_ms: u32,
        large_requests: LargeRequests
    }
    open_struct! { LargeRequests:
        threshold_bytes: Option<NonZeroU32>, max_bytes: u32
    }
    open_struct! { RequestThrottle:
        max_requests: Option<NonZeroU32>, stall_time_ms: u32, drop_stale: bool, stale_latency_check: bool,
        throttled_op_wait_time_ms: Option<NonZeroU32>
    }
    open_struct! { ConnectionThrottle:
        tokens: Option<NonZeroU32>, fill_time_ms: u32, fill_count: u32, freeze_time_ms: Option<u32>, drop_increase: f64,
        drop_decrease: f64, decrease_ratio: f64, weight_enabled: bool, global_session_weight: u32,
        local_session_weight: u32, renew_session_weight: u32
    }
    open_struct! { Storage:
        snap_count: u32, snap_size_limit_bytes: Option<NonZeroU64>, txn_log_size_limit_bytes: Option<NonZeroU64>,
        pre_alloc_bytes: Option<NonZeroU64>, force_sync: bool, fsync_warning_threshold_ms: u64,
        flush_delay_ms: Option<NonZeroU64>, max_write_queue_poll_time_ms: u64, max_batch_size: Option<NonZeroU32>,
        snapshot_compression: SnapshotCompression, snapshot_trust_empty: bool, serialize_last_processed_zxid: bool,
        digest: bool, close_session_txn: bool, create2_txns_in_multi: bool, datadir_autocreate: bool,
        db_autocreate: bool
    }
    open_struct! { Purge:
        snap_retain_count: u32, interval_ms: Option<NonZeroU64>
    }
    open_struct! { Znodes:
        enforce_quota: bool, extended_types: bool, emulate_353_ttl_nodes: bool, container: ContainerSweep
    }
    open_struct! { ContainerSweep:
        check_interval_ms: u32, max_per_minute: u32, max_never_used_ms: Option<NonZeroU64>
    }
    open_struct! { Auth:
        digest_enabled: bool, digest_algorithm: DigestAlgorithm, super_digest: Option<SuperDigest>,
        super_users: Vec<String>, x509_scheme: bool, x509_super_user: Option<String>, skip_acl: bool,
        enforced_schemes: Option<Vec<String>>, ensemble_names: Option<Vec<String>>, allow_sasl_failed_clients: bool,
        trusts_forwarded_for: bool, trusts_local_operators: bool, checks_passwords: bool
    }
    open_struct! { Ensemble:
        membership: QuorumConfig, listed: QuorumConfig, last_seen: Option<QuorumConfig>,
        dynamic_config_file: Option<PathBuf>, standalone_enabled: bool, reconfig_enabled: bool,
        init_limit_ticks: Option<NonZeroU32>, sync_limit_ticks: Option<NonZeroU32>,
        connect_to_learner_master_limit_ticks: Option<NonZeroU32>, role: Role, sync_enabled: bool,
        quorum_listen_on_all_ips: bool, oracle_path: Option<PathBuf>, observer_master_port: Option<u16>,
        multi_address: bool, leader_serves: bool, epoch_wait_ms_max: Option<u32>, snapshot_syncs_max: u32,
        diff_syncs_max: u32, commit_log_count: u32, snapshot_size_factor: f64, observer_reconnect_delay_ms: u64,
        observer_election_delay_ms: u64, connections: PeerConnections, tls: QuorumTls, sasl: QuorumSasl,
        notifications: Notifications, initial_zxid: u32
    }
    open_struct! { PeerConnections:
        connect_timeout_ms: u32, initial_message_timeout_ms: Option<NonZeroU32>,
        election_port_bind_retry: Option<NonZeroU32>, tcp_keep_alive: bool, follower_nodelay: bool, leader_nodelay: bool
    }
    open_struct! { Notifications:
        interval_ms_min: u32, interval_ms_max: u32
    }
    open_struct! { ClientTls:
        port_unification: bool, settings: TlsSettings, handshakes_max: Option<NonZeroU32>
    }
    open_struct! { QuorumTls:
        enabled: bool, port_unification: bool, settings: TlsSettings, detection_timeout_ms: u32,
        allows_reverse_lookup: bool
    }
    open_struct! { Sasl:
        jaas_file: Option<PathBuf>, properties: BTreeMap<String, Secret>, section: String, acl_scheme: bool,
        super_password: Option<Secret>, any_user_id: Option<String>, digest_md5: bool, kerberos: Kerberos,
        protects_root: bool
    }
    open_struct! { Kerberos:
        config_file: Option<PathBuf>, default_realm: Option<String>, kdcs: Vec<String>, requires_config_file: bool,
        removes_host: bool, removes_realm: bool, canonicalizes_hosts: bool, auth_to_local: String
    }
    open_struct! { QuorumSasl:
        enabled: bool, learner_requires: bool, server_requires: bool, learner_section: String, server_section: String,
        service_principal: String
    }
    open_struct! { Config:
        file: Option<PathBuf>, client: Option<Listen>, secure_client: Option<Listen>, client_tls: ClientTls,
        client_port_listen_backlog: Option<u32>, client_tcp_keep_alive: bool, data_dir: PathBuf, data_log_dir: PathBuf,
        tick_time_ms: u32, server_id: Option<Sid>, sessions: Sessions, limits: Limits,
        request_throttle: RequestThrottle, connection_throttle: ConnectionThrottle, storage: Storage, purge: Purge,
        znodes: Znodes, auth: Auth, sasl: Sasl, four_letter_words: FourLetterWords, metrics: Metrics,
        read_only_mode: bool, log: Log, slow_request_ms: Option<NonZeroU64>, spans: Spans, audit: Audit,
        disk_reserve_bytes: Option<u64>, ensemble: Ensemble, admin: Admin, lacks_my_id: bool, keeper_enabled: bool,
        keeper_availability_zone: Option<String>, memory_limit_bytes: Option<u64>, hold_clients_ms: Option<u64>,
        linearizable_reads: bool, silence_limit_ms: Option<u64>, set_aside_data: Option<String>
    }
}

#[test]
#[allow(clippy::init_numbered_fields, reason = "one syntax for all variants")]
fn enums_keep_their_variants() {
    all_variants! { ExitCode:
        Finished, UnexpectedError, InvalidInvocation, DataDirectory, Snapshot, TxnLog
    }
    variants! { StartError:
        Store { 0: StoreError }, Bind { address: SocketAddr, source: io::Error }, Sasl { 0: String },
        Config { 0: String }, Io { 0: io::Error }
    }
    variants! { ConfigError:
        Read { path: PathBuf, source: io::Error }, TooLong { path: PathBuf, max_bytes: u64 }, Escape { place: Place },
        Value { place: Place, key: String, value: String, allowed: String },
        Missing { path: PathBuf, key: &'static str, why: &'static str },
        Misspelt { place: Place, written: String, key: &'static str, why: &'static str },
        TwoDirectories { place: Place, key: &'static str, path: PathBuf, java: PathBuf },
        Address { place: Place, key: String, host: String, source: io::Error },
        Membership { path: PathBuf, why: String },
        NotInList { my_id: PathBuf, sid: Sid, list: PathBuf, members: String }, MyId { path: PathBuf, content: String },
        Incomplete { place: Place, key: &'static str, needed: &'static str },
        NotSupported { place: Place, key: String, why: &'static str }
    }
    all_variants! { SettingState:
        InForce, Ignored, Overridden, Refused
    }
    all_variants! { MetricNames:
        Release39, Release310
    }
    all_variants! { Place:
        File { path: PathBuf, line: u32 }, Argument, Variable { 0: &'static str }, Default
    }
    all_variants! { Level:
        Info, Warning
    }
    variants! { NoticeKind:
        Unknown { key: String, nearest: Option<String> }, NotSupported { key: String, what: &'static str },
        WithoutMeaning { key: String, why: &'static str }, JvmOptions { options: Vec<String> },
        UnknownOption { option: String }, NeedsShell { why: &'static str }, ShellFileUnread { why: String }, OpenQuote,
        DeadSpelling { key: String, working: &'static str }, Repeated { key: String, winner: u32 },
        Overridden { key: String, by: Place }, FileOnly { property: String, key: &'static str },
        PropertyOnly { key: String }, Corrected { key: &'static str, value: String, used: String, why: &'static str },
        DefaultUsed { key: &'static str, value: String, allowed: String },
        ReadAs { key: &'static str, value: String, used: &'static str, word: &'static str },
        RelativePath { key: &'static str }, StrangeDirectory { key: &'static str, value: String, why: &'static str },
        DirectoryOfJava { key: &'static str, path: PathBuf }, OtherNameOnJava { key: &'static str },
        NoSuchWord { word: String }, Latin1, ByteOrderMark, Utf16, NoKey, RoleDiffers { used: &'static str },
        KeptList { is_in_force: bool }, ClientPortMoved { key: &'static str, used: String }, NoClientPort,
        Voters { count: usize, why: &'static str }, Misplaced { key: String, working: String },
        UnreadVariable { name: String }, SharedWildcard, Unmet { key: String, why: &'static str }, OddSpace,
        PortTaken { port: u16, by: String }
    }
    all_variants! { ConsoleNodes:
        All, Known, Local, Off
    }
    all_variants! { ConsoleHistory:
        Superuser, Local, Readers
    }
    all_variants! { LogFormat:
        Text, Json
    }
    all_variants! { SnapshotCompression:
        None, Gz, Snappy
    }
    all_variants! { DigestAlgorithm:
        Md5, Sha1, Sha224, Sha256, Sha384, Sha512, Sha3_224, Sha3_256, Sha3_384, Sha3_512
    }
}

#[test]
fn types_keep_their_traits() {
    implements! { Clone:
        Admin, Audit, Auth, ClientTls, Config, ConnectionThrottle, ContainerSweep, DigestAlgorithm, Ensemble, ExitCode,
        ExplainedSetting, Fatal, FourLetterWords, Kerberos, LargeRequests, Level, Limits, Listen, Log, LogFormat,
        MetricNames, Metrics, Notice, NoticeKind, Notifications, PeerConnections, Place, Purge, QuorumSasl, QuorumTls,
        RequestThrottle, Sasl, Sessions, SettingState, SnapshotCompression, Spans, Storage, SuperDigest,
        SystemProperties, Znodes
    }
    implements! { Copy:
        DigestAlgorithm, ExitCode, Level, Listen, LogFormat, MetricNames, SettingState, SnapshotCompression
    }
    implements! { Debug:
        Admin, Audit, Auth, ClientTls, Config, ConfigError, ConnectionThrottle, ContainerSweep, DigestAlgorithm,
        Ensemble, ExitCode, ExplainedSetting, Explanation, Fatal, FourLetterWords, Kerberos, LargeRequests, Level,
        Limits, Listen, Log, LogFormat, MetricNames, Metrics, Notice, NoticeKind, Notifications, PeerConnections, Place,
        Purge, QuorumSasl, QuorumTls, RequestThrottle, Sasl, Sessions, SettingState, SnapshotCompression, Spans,
        StartError, Storage, SuperDigest, SystemProperties, Znodes
    }
    implements! { Default:
        Admin, Audit, Auth, ClientTls, Config, ConnectionThrottle, ContainerSweep, Ensemble, Kerberos, LargeRequests,
        Limits, Log, LogFormat, MetricNames, Metrics, Notifications, PeerConnections, Purge, QuorumSasl, QuorumTls,
        RequestThrottle, Sasl, Sessions, Spans, Storage, SystemProperties, Znodes
    }
    implements! { Display:
        Fatal, Listen, Notice, NoticeKind, Place
    }
    implements! { Eq:
        Admin, Audit, Auth, ClientTls, ContainerSweep, DigestAlgorithm, ExitCode, ExplainedSetting, FourLetterWords,
        Kerberos, LargeRequests, Level, Limits, Listen, Log, LogFormat, MetricNames, Metrics, Notice, NoticeKind,
        Notifications, PeerConnections, Place, Purge, QuorumSasl, QuorumTls, RequestThrottle, Sasl, Sessions,
        SettingState, SnapshotCompression, Spans, Storage, SuperDigest, Znodes
    }
    implements! { Error:
        ConfigError, StartError
    }
    implements! { Ord:
        Level
    }
    implements! { PartialEq:
        Admin, Audit, Auth, ClientTls, Config, ConnectionThrottle, ContainerSweep, DigestAlgorithm, Ensemble, ExitCode,
        ExplainedSetting, FourLetterWords, Kerberos, LargeRequests, Level, Limits, Listen, Log, LogFormat, MetricNames,
        Metrics, Notice, NoticeKind, Notifications, PeerConnections, Place, Purge, QuorumSasl, QuorumTls,
        RequestThrottle, Sasl, Sessions, SettingState, SnapshotCompression, Spans, Storage, SuperDigest, Znodes
    }
    implements! { PartialOrd:
        Level
    }
    implements! { Send:
        Admin, Audit, Auth, ClientTls, Config, ConfigError, ConnectionThrottle, ContainerSweep, DigestAlgorithm,
        Ensemble, ExitCode, ExplainedSetting, Explanation, Fatal, FourLetterWords, Kerberos, LargeRequests, Level,
        Limits, Listen, Log, LogFormat, MetricNames, Metrics, Notice, NoticeKind, Notifications, PeerConnections, Place,
        Purge, QuorumSasl, QuorumTls, RequestThrottle, Sasl, Server, Sessions, SettingState, SnapshotCompression, Spans,
        StartError, Storage, SuperDigest, SystemProperties, Znodes
    }
    implements! { Sync:
        Admin, Audit, Auth, ClientTls, Config, ConfigError, ConnectionThrottle, ContainerSweep, DigestAlgorithm,
        Ensemble, ExitCode, ExplainedSetting, Explanation, Fatal, FourLetterWords, Kerberos, LargeRequests, Level,
        Limits, Listen, Log, LogFormat, MetricNames, Metrics, Notice, NoticeKind, Notifications, PeerConnections, Place,
        Purge, QuorumSasl, QuorumTls, RequestThrottle, Sasl, Server, Sessions, SettingState, SnapshotCompression, Spans,
        StartError, Storage, SuperDigest, SystemProperties, Znodes
    }
    implements! { From<StoreError>: StartError }
    implements! { From<io::Error>: StartError }
    let _: fn(&str) -> SuperDigest = |text| text.into();
}

#[test]
fn functions_keep_their_signatures() {
    let _: fn() -> String = zebu_server::version;
    let _: fn() = zebu_server::log_threads;
    let _: fn(&Config) -> Result<(), StartError> = zebu_server::check_files;
    let _: fn(&Config, u64) -> u64 = zebu_server::disk_reserve_bytes;
    let _: fn(Config) -> Result<Server, StartError> = Server::start;
    let _: fn(&Server) -> SocketAddr = Server::client_address;
    let _: fn(&Server) -> Option<SocketAddr> = Server::secure_client_address;
    let _: fn(&Server) -> String = Server::status;
    let _: fn(&Server) = Server::request_stop;
    let _: fn(&Server) = Server::log_report;
    let _: fn(&Server) -> Result<(), Fatal> = Server::wait;
    let _: fn(Server) = Server::stop;
    let _: fn(Option<&Path>, &SystemProperties) -> Result<(Config, Vec<Notice>), ConfigError> = Config::load;
    let _: fn(&Path, &SystemProperties) -> Result<Config, ConfigError> = Config::load_for_backup;
    let _: fn(&Config) -> io::Result<()> = Config::write_my_id;
    let _: fn(&ConfigError) -> bool = ConfigError::may_pass;
    let _: fn(&str) -> Option<String> = Kerberos::canonical_host;
    let _: fn(&str) -> Option<String> = SystemProperties::of_every_jvm;
    let _: fn() -> Config = Config::java_defaults;
    let _: fn(&Path) -> Config = Config::for_test;
    let _: fn(&Config) -> bool = Config::is_distributed;
    let _: fn(Option<&Path>, &SystemProperties) -> Explanation = explain;
    let _: fn(&str, &Place) -> Result<TlsSettings, ConfigError> = |text, place| tls_of_client([(text, text, place)]);
    let _: fn(&Notice) -> Level = Notice::level;
    let _: fn() -> FourLetterWords = FourLetterWords::all;
    let _: fn() -> FourLetterWords = FourLetterWords::harmless;
    let _: fn(&FourLetterWords, &str) -> bool = FourLetterWords::allows;
    let _: fn(&FourLetterWords) -> Option<&'static str> = |words| words.iter().next();
    let _: fn() -> SystemProperties = SystemProperties::from_process_environment;
    let _: fn(Box<dyn Fn(&str) -> Option<String>>) -> SystemProperties = SystemProperties::from_environment;
    let _: fn(&mut SystemProperties, &str) = SystemProperties::add_argument;
    let _: fn(&str, &str) -> Vec<(String, String)> = SystemProperties::defined_in;
    let _: fn(&SuperDigest) -> &str = SuperDigest::as_str;
}

#[test]
fn const_functions_stay_const() {
    macro_rules! constant {
        ($function:path: $argument:ty => $result:ty) => {{
            const fn _call(argument: $argument) -> $result {
                $function(argument)
            }
        }};
    }
    constant! { Server::admin_address: &Server => Option<SocketAddr> }
    constant! { Server::metrics_address: &Server => Option<SocketAddr> }
    constant! { StartError::exit_code: &StartError => ExitCode }
    constant! { ExitCode::code: ExitCode => u8 }
    constant! { ExitCode::meaning: ExitCode => &'static str }
    constant! { ExitCode::remedy: ExitCode => &'static str }
    constant! { SettingState::name: SettingState => &'static str }
    constant! { Admin::accepts_tls: &Admin => bool }
    constant! { QuorumTls::accepts_tls: &QuorumTls => bool }
    constant! { QuorumTls::accepts_plain_text: &QuorumTls => bool }
}

/// Programs have taken these types from the crates that define them.
#[test]
#[allow(unused_qualifications, reason = "both paths are compared")]
fn types_of_other_crates_are_the_same_types() {
    let _: fn(tracing::level_filters::LevelFilter) -> LevelFilter = |same| same;
    let _: fn(zebu_server::config::Config) -> Config = |same| same;
    let _: fn(zebu_proto::Secret) -> Secret = |same| same;
    let _: fn(zebu_proto::Sid) -> Sid = |same| same;
    let _: fn(zebu_proto::quorum::QuorumConfig) -> QuorumConfig = |same| same;
    let _: fn(zebu_proto::quorum::Role) -> Role = |same| same;
    let _: fn(zebu_store::StoreError) -> StoreError = |same| same;
    let _: fn(zebu_tls::TlsSettings) -> TlsSettings = |same| same;
}

#[test]
fn exit_codes_keep_their_numbers() {
    assert_eq!(ExitCode::ALL.map(ExitCode::code), [0, 1, 2, 3, 10, 11]);
}
