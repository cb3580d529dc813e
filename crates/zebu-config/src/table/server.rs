//! Configuration keys for client ports, sessions, limits, throttles, node types, four-letter commands, and Java's
//! network threads.

use std::num::NonZeroU64;

use super::PropertyName::{Bare, FileOnly, Prefixed};
use super::{Key, flag, nothing, nothing_checked, used};
use crate::model::sections::LargeRequests;
use crate::table::value::{INT_MAX, LONG_MAX, Set};

const MS: &str = "milliseconds";
const THREADS: &str = "zebu decides by itself how many threads to run, and how to divide the work among them";
const SHUTDOWN: &str = "zebu does not wait for its threads when it shuts down";
const NETTY: &str = "zebu does not use Netty, a Java networking library";
const CACHE: &str = "zebu caches only the lists of a znode's children, and sizes that cache automatically";
const WATCH_TABLE: &str =
    "Java lets you choose and tune the implementation of watches, but zebu has only one, which needs no tuning";
const STALE: &str =
    "when a connection closes, zebu always drops the requests from that connection that are still waiting";
const BUFFERS: &str = "zebu's buffers grow and shrink automatically";

pub(super) static KEYS: &[Key] = &[
    // Ports, sessions, data
    used("clientPort", FileOnly, Set::Port(|d, port| d.client_port = Some(port))).about("port for clients"),
    used(
        "clientPortAddress",
        FileOnly,
        Set::Text {
            allowed: "a host name or an address",
            set: |d, host| {
                d.client_host = Some(host.to_owned());
                Some(())
            },
        },
    )
    .about("address on which clientPort listens; if it is not set, all addresses, or loopback without a zoo.cfg"),
    used(
        "secureClientPort",
        FileOnly,
        Set::Port(|d, port| d.secure_port = Some(port)),
    )
    .about("port for clients that connect with TLS"),
    used(
        "secureClientPortAddress",
        FileOnly,
        Set::Text {
            allowed: "a host name or an address",
            set: |d, host| {
                d.secure_host = Some(host.to_owned());
                Some(())
            },
        },
    )
    .about("address on which secureClientPort listens; all addresses if it is not set"),
    used(
        "clientPortListenBacklog",
        FileOnly,
        Set::OrNone {
            unit: "connections",
            set: |d, count| d.config.client_port_listen_backlog = count,
        },
    )
    .about("maximum number of connections waiting to be accepted"),
    used(
        "dataDir",
        FileOnly,
        Set::Text {
            allowed: "a directory",
            set: |_, path| (!path.is_empty()).then_some(()),
        },
    )
    .about("directory for the snapshots and the file myid; it also holds the transaction log unless dataLogDir is set"),
    used(
        "dataLogDir",
        FileOnly,
        Set::Text {
            allowed: "a directory",
            set: |_, path| (!path.is_empty()).then_some(()),
        },
    )
    .about("directory of the transaction log"),
    used(
        "ownId",
        Prefixed,
        Set::Text {
            allowed: "a number, hostname, or hostname+NUMBER",
            set: |_, id| (!id.is_empty()).then_some(()),
        },
    )
    .about(
        "id of this server, which otherwise comes from the file `myid` in the data directory; with the value \
         `hostname`, the id is the number at the end of the host name; for example, on the host zk-2, `hostname` \
         gives 2 and `hostname+1` gives 3; exists only in zebu",
    ),
    used(
        "tickTime",
        FileOnly,
        Set::Count {
            // Limit the tick length so that 20 ticks, the default maximum session timeout, fit in a Java `int`.
            range: [1, INT_MAX / 20],
            unit: MS,
            set: |d, ms| d.config.tick_time_ms = ms,
        },
    )
    .about("length of a tick, the unit of initLimit and syncLimit"),
    used(
        "minSessionTimeout",
        FileOnly,
        Set::OrNone {
            unit: MS,
            set: |d, ms| d.min_session_timeout_ms = ms,
        },
    )
    .about("shortest session timeout that the server grants; 2 ticks if it is not set"),
    used(
        "maxSessionTimeout",
        FileOnly,
        Set::OrNone {
            unit: MS,
            set: |d, ms| d.max_session_timeout_ms = ms,
        },
    )
    .about("longest session timeout that the server grants; 20 ticks if it is not set"),
    used(
        "maxClientCnxns",
        FileOnly,
        Set::Limit {
            high: INT_MAX,
            unit: "connections",
            set: |d, limit| d.config.limits.max_client_cnxns = limit,
        },
    )
    .about("maximum number of connections from one IP address; each client port counts its connections separately"),
    flag("localSessionsEnabled", FileOnly, |d, on| d.config.sessions.local = on).about(
        "true: new sessions are local, which means that only the client's own server knows them; otherwise sessions \
         are global, which means that all members know them",
    ),
    flag("localSessionsUpgradingEnabled", FileOnly, |d, on| {
        d.config.sessions.local_upgrading = on;
    })
    .about(
        "true: when a client with a local session creates an ephemeral znode, the server makes the session global \
         (known to all members)",
    ),
    // Limits
    used(
        "globalOutstandingLimit",
        Prefixed,
        Set::Count {
            range: [0, INT_MAX],
            unit: "requests",
            set: |d, count| d.config.limits.global_outstanding_limit = count,
        },
    )
    .about(
        "number of requests in flight above which the server slows its clients down; above this limit, the server \
         takes at most 128 requests from a connection, and answers them before it takes more",
    ),
    used(
        "maxCnxns",
        Prefixed,
        Set::Limit {
            high: INT_MAX,
            unit: "connections",
            set: |d, limit| d.config.limits.max_cnxns = limit,
        },
    )
    .about(
        "maximum number of connections from all clients together; each client port counts its connections separately",
    ),
    used(
        "jute.maxbuffer",
        Bare,
        Set::Count {
            range: [1, INT_MAX],
            unit: "bytes",
            set: |d, bytes| d.config.limits.jute_max_buffer_bytes = bytes,
        },
    )
    .about("maximum size of a request, and therefore also of the data in one znode"),
    nothing_checked(
        "jute.maxbuffer.extrasize",
        Prefixed,
        "zebu sets its own size limit for a record on disk: 64 MiB or four times jute.maxbuffer, whichever is larger",
        Set::Count {
            range: [0, INT_MAX],
            unit: "bytes",
            set: |d, bytes| d.jute_extra_bytes = Some(bytes),
        },
    ),
    used(
        "largeRequestMaxBytes",
        Prefixed,
        Set::OrDefault {
            default: LargeRequests::MAX_BYTES_DEFAULT,
            set: |d, bytes| d.config.limits.large_requests.max_bytes = bytes,
        },
    )
    .about(
        "maximum total size of all large requests that are in flight at one time; a request is large if its size \
         exceeds largeRequestThreshold",
    )
    .counted_in("bytes"),
    used(
        "largeRequestThreshold",
        Prefixed,
        Set::Limit {
            high: INT_MAX,
            unit: "bytes",
            set: |d, limit| d.config.limits.large_requests.threshold_bytes = limit,
        },
    )
    .about(
        "size above which a request counts as large; the key largeRequestMaxBytes limits the total size of the large \
         requests in flight; without a threshold, no request counts as large",
    ),
    used(
        "multiRead.maxOps",
        Prefixed,
        Set::Limit {
            high: INT_MAX,
            unit: "reads",
            set: |d, limit| d.config.limits.multi_read_max_ops = limit,
        },
    )
    .about("maximum number of reads in one multiRead; the default of Java ZooKeeper is 1000"),
    used(
        "multiRead.maxResponseBytes",
        Prefixed,
        Set::LongLimit {
            high: i64::MAX.unsigned_abs(),
            unit: "bytes",
            set: |d, limit| d.config.limits.multi_read_max_response_bytes = limit,
        },
    )
    .about(
        "maximum size of the values and child names in the reply to one multiRead; the default of Java ZooKeeper is \
         64 MiB",
    ),
    flag("enforceQuota", Prefixed, |d, on| d.config.znodes.enforce_quota = on).about(
        "true: the server refuses a write that would exceed a hard quota; a quota limits the number of znodes or \
         bytes in a subtree",
    ),
    nothing("intBufferStartingSizeBytes", Prefixed, BUFFERS),
    nothing("maxResponseCacheSize", Prefixed, CACHE),
    nothing("maxGetChildrenResponseCacheSize", Prefixed, CACHE),
    // Throttles
    used(
        "request_throttle_max_requests",
        Prefixed,
        Set::Limit {
            high: INT_MAX,
            unit: "requests",
            set: |d, limit| d.config.request_throttle.max_requests = limit,
        },
    )
    .about("maximum number of requests in flight; further requests have to wait"),
    used(
        "request_throttle_stall_time",
        Prefixed,
        Set::Count {
            range: [1, INT_MAX],
            unit: MS,
            set: |d, ms| d.config.request_throttle.stall_time_ms = ms,
        },
    )
    .about(
        "when the limit request_throttle_max_requests is reached, further requests have to wait; this key sets how \
         often the server checks whether they can proceed",
    ),
    flag("request_throttle_drop_stale", Prefixed, |d, on| {
        d.config.request_throttle.drop_stale = on
    })
    .about(
        "true: the server drops a stale request and closes the client's connection; a request is stale once it has \
         waited for longer than the client's session timeout; this key applies only if request_stale_latency_check is \
         true",
    ),
    flag("request_stale_latency_check", Prefixed, |d, on| {
        d.config.request_throttle.stale_latency_check = on;
    })
    .about(
        "true: a request counts as stale once it has waited for longer than the client's session timeout; the server \
         drops stale requests unless you turn off request_throttle_drop_stale",
    ),
    nothing("request_stale_connection_check", Prefixed, STALE),
    nothing("request_throttler.shutdownTimeout", Prefixed, SHUTDOWN),
    used(
        "throttled_op_wait_time",
        Prefixed,
        Set::Limit {
            high: INT_MAX,
            unit: MS,
            set: |d, limit| d.config.request_throttle.throttled_op_wait_time_ms = limit,
        },
    )
    .about(
        "when too many requests are in flight, new requests have to wait; the server refuses a request that has \
         waited for longer than this time",
    ),
    used(
        "connection_throttle_tokens",
        Prefixed,
        Set::Limit {
            high: INT_MAX,
            unit: "tokens",
            set: |d, limit| d.config.connection_throttle.tokens = limit,
        },
    )
    .about(
        "turns on the connection throttle, which limits how fast the server accepts new connections; the value is the \
         number of tokens in the throttle's full bucket",
    ),
    used(
        "connection_throttle_fill_time",
        Prefixed,
        Set::Count {
            range: [1, INT_MAX],
            unit: MS,
            set: |d, ms| d.config.connection_throttle.fill_time_ms = ms,
        },
    )
    .about("interval at which the bucket of the connection throttle is refilled"),
    used(
        "connection_throttle_fill_count",
        Prefixed,
        Set::Count {
            range: [0, INT_MAX],
            unit: "tokens",
            set: |d, count| d.config.connection_throttle.fill_count = count,
        },
    )
    .about("number of tokens that each refill adds to the bucket of the connection throttle"),
    used(
        "connection_throttle_freeze_time",
        Prefixed,
        Set::OrNone {
            unit: MS,
            set: |d, ms| d.config.connection_throttle.freeze_time_ms = ms,
        },
    )
    .about(
        "how often the connection throttle adjusts its drop probability, which is the chance that it refuses a \
         connection at random; without this key, the throttle never refuses connections at random",
    ),
    used(
        "connection_throttle_drop_increase",
        Prefixed,
        Set::Ratio(|d, ratio| d.config.connection_throttle.drop_increase = ratio),
    )
    .about("while its bucket is empty, the connection throttle raises its drop probability in steps of this size"),
    used(
        "connection_throttle_drop_decrease",
        Prefixed,
        Set::Ratio(|d, ratio| d.config.connection_throttle.drop_decrease = ratio),
    )
    .about(
        "while its bucket is nearly full, the connection throttle lowers its drop probability in steps of this size",
    ),
    used(
        "connection_throttle_decrease_ratio",
        Prefixed,
        Set::Ratio(|d, ratio| d.config.connection_throttle.decrease_ratio = ratio),
    )
    .about(
        "the connection throttle lowers its drop probability only while its bucket is nearly full; this key defines \
         nearly full; for example, 0.1 means that the bucket is at least 90 % full",
    ),
    flag("connection_throttle_weight_enabled", Prefixed, |d, on| {
        d.config.connection_throttle.weight_enabled = on;
    })
    .about(
        "true: the connection throttle charges different numbers of tokens for opening a global session, opening a \
         local session, and reconnecting",
    ),
    used(
        "connection_throttle_global_session_weight",
        Prefixed,
        Set::OrDefault {
            default: 3,
            set: |d, weight| d.config.connection_throttle.global_session_weight = weight,
        },
    )
    .about(
        "number of tokens that the connection throttle charges a client for opening an ordinary (global) session; \
         this cost applies only if connection_throttle_weight_enabled is true",
    )
    .counted_in("tokens"),
    used(
        "connection_throttle_local_session_weight",
        Prefixed,
        Set::OrDefault {
            default: 1,
            set: |d, weight| d.config.connection_throttle.local_session_weight = weight,
        },
    )
    .about(
        "number of tokens that the connection throttle charges a client for opening a local session, which only one \
         server knows; this cost applies only if connection_throttle_weight_enabled is true",
    )
    .counted_in("tokens"),
    used(
        "connection_throttle_renew_session_weight",
        Prefixed,
        Set::OrDefault {
            default: 2,
            set: |d, weight| d.config.connection_throttle.renew_session_weight = weight,
        },
    )
    .about(
        "number of tokens that the connection throttle charges a client for reconnecting to its existing session; \
         this cost applies only if connection_throttle_weight_enabled is true",
    )
    .counted_in("tokens"),
    // Network and threads
    flag("clientTcpKeepAlive", Prefixed, |d, on| {
        d.config.client_tcp_keep_alive = on
    })
    .about("true: client connections use TCP keepalive"),
    used(
        "nio.sessionlessCnxnTimeout",
        Prefixed,
        Set::Count {
            range: [1, INT_MAX],
            unit: MS,
            set: |d, ms| d.config.limits.sessionless_cnxn_timeout_ms = ms,
        },
    )
    .about("the server closes a new connection that has not asked for a session within this time"),
    nothing("serverCnxnFactory", Prefixed, "zebu cannot load Java classes"),
    nothing("nio.numSelectorThreads", Prefixed, THREADS),
    nothing("nio.numWorkerThreads", Prefixed, THREADS),
    nothing("nio.directBufferBytes", Prefixed, BUFFERS),
    nothing("nio.shutdownTimeout", Prefixed, SHUTDOWN),
    nothing("netty.advancedFlowControl.enabled", Prefixed, NETTY),
    nothing("netty.server.earlyDropSecureConnectionHandshakes", Prefixed, NETTY),
    nothing("commitProcessor.numWorkerThreads", Prefixed, THREADS),
    nothing("commitProcessor.maxReadBatchSize", Prefixed, THREADS),
    nothing("commitProcessor.maxCommitBatchSize", Prefixed, THREADS),
    nothing("commitProcessor.shutdownTimeout", Prefixed, SHUTDOWN),
    // Watches and node types
    nothing("watchManagerName", Prefixed, WATCH_TABLE),
    nothing("watcherCleanThreadsNum", Prefixed, WATCH_TABLE),
    nothing("watcherCleanThreshold", Prefixed, WATCH_TABLE),
    nothing("watcherCleanIntervalInSeconds", Prefixed, WATCH_TABLE),
    nothing("maxInProcessingDeadWatchers", Prefixed, WATCH_TABLE),
    nothing("bitHashCacheSize", Prefixed, WATCH_TABLE),
    flag("extendedTypesEnabled", Prefixed, |d, on| {
        d.config.znodes.extended_types = on
    })
    .about(
        "true: clients can create TTL znodes, which expire when they have no children and stay unchanged for a given \
         time",
    ),
    flag("emulate353TTLNodes", Prefixed, |d, on| {
        d.config.znodes.emulate_353_ttl_nodes = on
    })
    .about(
        "true: the server recognizes TTL znodes that were created by ZooKeeper 3.5.3; that release stored TTL znodes \
         in a different format",
    ),
    used(
        "znode.container.checkIntervalMs",
        Bare,
        Set::Count {
            range: [1, INT_MAX],
            unit: MS,
            set: |d, ms| d.config.znodes.container.check_interval_ms = ms,
        },
    )
    .about("interval at which the server deletes empty container znodes and expired TTL znodes"),
    used(
        "znode.container.maxPerMinute",
        Bare,
        Set::Count {
            range: [1, INT_MAX],
            unit: "znodes",
            set: |d, count| d.config.znodes.container.max_per_minute = count,
        },
    )
    .about("maximum number of empty container znodes and expired TTL znodes that are deleted per minute"),
    used(
        "znode.container.maxNeverUsedIntervalMs",
        Bare,
        Set::LongLimit {
            high: LONG_MAX,
            unit: MS,
            set: |d, limit: Option<NonZeroU64>| d.config.znodes.container.max_never_used_ms = limit,
        },
    )
    .about(
        "age at which a container znode that has never had a child is deleted; if it is not set, such a znode stays",
    ),
    // Four-letter commands and read-only mode
    used(
        "4lw.commands.whitelist",
        Prefixed,
        Set::Text {
            allowed: "comma-separated four-letter words, or *",
            set: |d, list| {
                d.set_four_letter_words(list);
                Some(())
            },
        },
    )
    .about(
        "list of the four-letter words that the server answers; a four-letter word is a short text command, such as \
         `ruok`, that you send to the client port; the words `apiv`, `ftfl` and `lgif` work only if keeper.enable is \
         true",
    ),
    flag("readonlymode.enabled", Bare, |d, on| d.config.read_only_mode = on)
        .about("true: a server that cannot reach a majority of the voting members continues to answer reads"),
    flag("keeper.enable", Prefixed, |d, on| d.config.keeper_enabled = on).about(
        "true: the server also accepts the additional requests of ClickHouse Keeper, which is ClickHouse's own \
         replacement for ZooKeeper; exists only in zebu",
    ),
    used(
        "keeper.availabilityZone",
        Prefixed,
        Set::Text {
            allowed: "a name",
            set: |d, zone| {
                d.config.keeper_availability_zone = (!zone.is_empty()).then(|| zone.to_owned());
                Some(())
            },
        },
    )
    .about(
        "name of this server's availability zone; the database ClickHouse reads this name so that it can prefer a \
         nearby server; exists only in zebu",
    ),
];
