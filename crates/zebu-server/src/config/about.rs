//! One-line descriptions of all keys that have an effect, for `zebu check-config` and the reference page.
//!
//! The descriptions are kept out of the key table, so that `zebu serve` does not depend on them.

use super::table::Key;
use super::value::Set;

/// An operator-facing description of a key.
struct About {
    name: &'static str,
    meaning: &'static str,
    /// Unit of the key's value, such as milliseconds. Needed only if the value's type in the key table does not imply a
    /// unit.
    unit: &'static str,
}

const fn about(name: &'static str, meaning: &'static str) -> About {
    counted(name, "", meaning)
}

const fn counted(name: &'static str, unit: &'static str, meaning: &'static str) -> About {
    About { name, meaning, unit }
}

/// A key whose default in zebu differs from its default in Java ZooKeeper 3.9.
pub(super) struct DefaultOfJava {
    pub(super) key: &'static str,
    pub(super) zebu: &'static str,
    pub(super) java: &'static str,
    /// Whether the key affects only ensemble members.
    pub(super) is_of_ensemble: bool,
}

pub(super) static DEFAULTS_OF_JAVA: &[DefaultOfJava] = &[
    DefaultOfJava {
        key: "4lw.commands.whitelist",
        zebu: "conf,dirs,envi,hash,isro,mntr,ruok,srvr,stat,wchs",
        java: "srvr",
        is_of_ensemble: false,
    },
    DefaultOfJava {
        key: "fastleader.maxNotificationInterval",
        zebu: "2000",
        java: "60000",
        is_of_ensemble: true,
    },
];

impl Key {
    /// Returns a description of what the key does, or `None` if there is no description.
    pub(super) fn meaning_for_people(&self) -> Option<&'static str> {
        self.about().map(|about| about.meaning)
    }

    /// Returns the unit of the key's values, or an empty string if they have no unit.
    pub(super) fn unit(&self) -> &'static str {
        match self.meaning.set().map_or("", Set::unit) {
            "" => self.about().map_or("", |about| about.unit),
            "ms" => "milliseconds",
            unit => unit,
        }
    }

    fn about(&self) -> Option<&'static About> {
        let find = |table: &'static [About], name: &str| table.iter().find(|about| about.name == name);
        find(ABOUT, self.name).or_else(|| {
            // Strip the prefix, because `ssl.X`, `ssl.quorum.X` and `metricsProvider.ssl.X` share one description.
            let (_, name) = self.name.split_once("ssl.")?;
            find(ABOUT_TLS, name.strip_prefix("quorum.").unwrap_or(name))
        })
    }
}

static ABOUT: &[About] = &[
    // Ports and sessions
    about("clientPort", "port for clients"),
    about(
        "clientPortAddress",
        "interface on which clientPort is open; all interfaces if it is not set",
    ),
    about("secureClientPort", "port for clients that accepts only TLS"),
    about(
        "secureClientPortAddress",
        "interface on which secureClientPort is open; all interfaces if it is not set",
    ),
    about(
        "clientPortListenBacklog",
        "maximum number of connections waiting to be accepted",
    ),
    about("clientTcpKeepAlive", "true: TCP keepalive on client connections"),
    about(
        "nio.sessionlessCnxnTimeout",
        "time in which a new connection must open a session",
    ),
    about("tickTime", "length of a tick, in which other limits are counted"),
    about(
        "minSessionTimeout",
        "shortest session timeout; 2 ticks if it is not set",
    ),
    about(
        "maxSessionTimeout",
        "longest session timeout; 20 ticks if it is not set",
    ),
    about(
        "localSessionsEnabled",
        "true: a new session is local, which means that only its server knows it",
    ),
    about(
        "localSessionsUpgradingEnabled",
        "true: a local session becomes global when it creates an ephemeral node",
    ),
    about("readonlymode.enabled", "true: a server without a quorum serves reads"),
    about("4lw.commands.whitelist", "four-letter words that the server answers"),
    // Limits
    about(
        "maxClientCnxns",
        "maximum connections from one address, per client port",
    ),
    about("maxCnxns", "maximum connections in total, per client port"),
    about(
        "globalOutstandingLimit",
        "requests in flight above which the server takes only one batch of at most 128 at a time from each connection",
    ),
    about(
        "jute.maxbuffer",
        "maximum request size, which also limits a node's data",
    ),
    counted(
        "largeRequestMaxBytes",
        "bytes",
        "memory limit for large requests in flight",
    ),
    about("largeRequestThreshold", "size above which a request is large"),
    about("enforceQuota", "true: writes above a hard quota are refused"),
    about(
        "request_throttle_max_requests",
        "maximum requests in flight; further requests wait",
    ),
    about(
        "request_throttle_stall_time",
        "interval at which waiting requests are tried again",
    ),
    about(
        "request_throttle_drop_stale",
        "true: a waiting request that is stale is dropped, and its connection closed",
    ),
    about(
        "request_stale_latency_check",
        "true: a request is stale when it has waited for the timeout of its session",
    ),
    about(
        "throttled_op_wait_time",
        "waiting time after which a request is refused",
    ),
    about(
        "connection_throttle_tokens",
        "tokens for new connections; a connection without a token is refused",
    ),
    about("connection_throttle_fill_time", "interval at which tokens are added"),
    about("connection_throttle_fill_count", "tokens added at each interval"),
    about(
        "connection_throttle_freeze_time",
        "interval at which the probability of refusing a connection at random changes",
    ),
    about(
        "connection_throttle_drop_increase",
        "increase of the probability of random refusals while there are no tokens",
    ),
    about(
        "connection_throttle_drop_decrease",
        "decrease of the probability of random refusals while there are enough tokens",
    ),
    about(
        "connection_throttle_decrease_ratio",
        "random refusals decrease while less than this fraction of the tokens is used up",
    ),
    about(
        "connection_throttle_weight_enabled",
        "true: the token cost depends on the kind of session",
    ),
    counted(
        "connection_throttle_global_session_weight",
        "tokens",
        "tokens that a new global session takes",
    ),
    counted(
        "connection_throttle_local_session_weight",
        "tokens",
        "tokens that a new local session takes",
    ),
    counted(
        "connection_throttle_renew_session_weight",
        "tokens",
        "tokens that a session takes when its client reconnects",
    ),
    // Node types
    about(
        "extendedTypesEnabled",
        "true: clients can create nodes with a time to live",
    ),
    about(
        "emulate353TTLNodes",
        "true: nodes with a time to live are recognized in the format of ZooKeeper 3.5.3",
    ),
    about(
        "znode.container.checkIntervalMs",
        "interval at which empty containers and expired nodes are deleted",
    ),
    about(
        "znode.container.maxPerMinute",
        "maximum deletions of empty containers and expired nodes per minute",
    ),
    about(
        "znode.container.maxNeverUsedIntervalMs",
        "age at which a container that never had a child is deleted",
    ),
    // Data
    about(
        "dataDir",
        "directory of the snapshots and of myid, and of the log if dataLogDir is not set",
    ),
    about("dataLogDir", "directory of the transaction log"),
    about("datadir.autocreate", "true: missing data directories are created"),
    about(
        "db.autocreate",
        "true: a server with an empty directory may begin an empty database",
    ),
    about("preAllocSize", "size by which a log file is extended in advance"),
    counted(
        "snapCount",
        "transactions",
        "maximum transactions between two snapshots of a small tree",
    ),
    about(
        "snapSizeLimitInKb",
        "maximum log growth between two snapshots of a small tree",
    ),
    about("txnLogSizeLimitInKb", "size at which the server begins a new log file"),
    about(
        "forceSync",
        "no: writes are acknowledged before they are on disk, so a power failure can lose them",
    ),
    about(
        "fsync.warningthresholdms",
        "time above which the log reports an fsync as slow",
    ),
    about("snapshot.compression.method", "compression of new snapshots"),
    about(
        "snapshot.trust.empty",
        "true: a log is loaded even if there is no snapshot",
    ),
    about(
        "serializeLastProcessedZxid.enabled",
        "true: a snapshot ends with the zxid of its last transaction",
    ),
    about("digest.enabled", "true: digests of the tree are logged and compared"),
    about(
        "closeSessionTxn.enabled",
        "true: the end of a session is logged with the nodes that it deletes",
    ),
    about(
        "multi.create2Txns",
        "true: a create2 in a multi is logged as such, which Java releases before 3.7.2 cannot read; exists only in zebu",
    ),
    counted("autopurge.snapRetainCount", "snapshots", "snapshots that a purge keeps"),
    counted(
        "autopurge.purgeInterval",
        "hours",
        "interval at which old snapshots and logs are deleted; 0: never",
    ),
    // Ensemble members
    about(
        "server.N",
        "member N of the ensemble: host:quorumPort:electionPort:role;clientPort",
    ),
    about("group.N", "members whose votes are counted as one group"),
    about("weight.N", "weight of the vote of member N in its group"),
    about("version", "version of the list of servers"),
    about("dynamicConfigFile", "file with the list of servers"),
    about(
        "standaloneEnabled",
        "true: a server that is alone in its list runs without an ensemble",
    ),
    about(
        "reconfigEnabled",
        "true: members can be added and removed while the ensemble runs",
    ),
    about(
        "peerType",
        "has no effect: a server is an observer if its server.N line says so (:observer)",
    ),
    about(
        "initLimit",
        "time in which a learner must receive the state of its leader",
    ),
    about("syncLimit", "time by which a learner may lag behind its leader"),
    about(
        "connectToLearnerMasterLimit",
        "time in which a leader must accept the connection of a learner; 1.5 s if it is not set",
    ),
    about("electionAlg", "election algorithm; there is only one"),
    about(
        "quorumListenOnAllIPs",
        "true: the ports for other servers are open on all interfaces",
    ),
    about("multiAddress.enabled", "true: a server may have several addresses"),
    about(
        "observerMasterPort",
        "port at which observers can follow this server instead of the leader",
    ),
    about("syncEnabled", "true: an observer keeps a log and snapshots"),
    about(
        "oraclePath",
        "file that lets one of two servers continue alone, which can lose acknowledged writes",
    ),
    about("leaderServes", "no: the leader accepts no clients"),
    // Communication between servers
    counted(
        "cnxTimeout",
        "milliseconds",
        "time in which the election port of another server must accept a connection",
    ),
    about(
        "quorumCnxnTimeoutMs",
        "time in which a server that connects must identify itself; syncLimit if it is not set",
    ),
    about(
        "electionPortBindRetry",
        "attempts to open the election port while it is in use; 0: no limit",
    ),
    about("tcpKeepAlive", "true: TCP keepalive on election connections"),
    about(
        "follower.nodelay",
        "true: a learner sends packets without a delay (TCP_NODELAY)",
    ),
    about(
        "leader.nodelay",
        "true: a leader sends packets without a delay (TCP_NODELAY)",
    ),
    about(
        "fastleader.minNotificationInterval",
        "pause before a server repeats its vote for the first time",
    ),
    about(
        "fastleader.maxNotificationInterval",
        "longest pause between two repetitions of a vote",
    ),
    about(
        "leader.maxTimeToWaitForEpoch",
        "time that a new leader waits for a quorum before it may give up",
    ),
    about(
        "leader.maxConcurrentSnapSyncs",
        "maximum number of learners receiving the whole tree at once",
    ),
    about(
        "leader.maxConcurrentDiffSyncs",
        "maximum number of learners receiving missed transactions at once",
    ),
    about(
        "snapshotSizeFactor",
        "maximum amount of log sent to a learner from disk, as a fraction of the snapshot size",
    ),
    counted(
        "commitLogCount",
        "transactions",
        "transactions kept in memory for learners that connect again",
    ),
    about(
        "observer.reconnectDelayMs",
        "longest random delay before an observer connects again",
    ),
    about(
        "observer.election.DelayMs",
        "longest random delay before an observer looks for a new leader",
    ),
    // Access
    about(
        "authProvider.N",
        "a provider of Java ZooKeeper; SASLAuthenticationProvider allows the scheme sasl in ACLs",
    ),
    about(
        "DigestAuthenticationProvider.enabled",
        "true: clients can authenticate with the scheme digest",
    ),
    about(
        "DigestAuthenticationProvider.superDigest",
        "digest of the superuser, who bypasses all ACLs",
    ),
    about(
        "DigestAuthenticationProvider.digestAlg",
        "password hash for the digest scheme; must be the same on all servers",
    ),
    about(
        "X509AuthenticationProvider.superUser",
        "certificate subject of the superuser, who bypasses all ACLs",
    ),
    about("skipACL", "yes: ACLs are ignored"),
    about(
        "enforce.auth.enabled",
        "true: a client must authenticate before its first request",
    ),
    about(
        "enforce.auth.schemes",
        "a client must authenticate with one of these schemes",
    ),
    about(
        "ensembleAuthName",
        "names of this ensemble; a client that names another one is disconnected",
    ),
    // SASL
    about(
        "java.security.auth.login.config",
        "JAAS file with users, passwords and keytabs",
    ),
    about("sasl.serverconfig", "section of the JAAS file for clients"),
    about("superUser", "SASL user whom no ACL limits"),
    about("superUser.N", "SASL user whom no ACL limits"),
    about(
        "SASLAuthenticationProvider.superPassword",
        "replaces the password of user_super in the JAAS file; without user_super it has no effect",
    ),
    about("letAnySaslUserDoX", "id that stands for every SASL user in ACLs"),
    about(
        "allowSaslFailedClients",
        "true: a client continues without an id after a failed login",
    ),
    about(
        "sessionRequireClientSASLAuth",
        "true: a client must log in with SASL before its first request",
    ),
    about(
        "java.security.krb5.conf",
        "Kerberos configuration; /etc/krb5.conf if it is not set",
    ),
    about(
        "java.security.krb5.realm",
        "default realm, instead of the one in the Kerberos configuration",
    ),
    about(
        "java.security.krb5.kdc",
        "KDCs of the default realm, instead of those in the Kerberos configuration",
    ),
    about(
        "requireKerberosConfig",
        "true: a missing Kerberos configuration is an error",
    ),
    about(
        "kerberos.removeHostFromPrincipal",
        "true: the principal's host is omitted from ids in ACLs",
    ),
    about(
        "kerberos.removeRealmFromPrincipal",
        "true: the principal's realm is omitted from ids in ACLs",
    ),
    about(
        "kerberos.canonicalizeHostNames",
        "true: other servers' principals use their canonical DNS names",
    ),
    about("security.auth_to_local", "rules that turn principals into short names"),
    about("quorum.auth.enableSasl", "true: other servers can log in to this one"),
    about("quorum.auth.learnerRequireSasl", "true: this server logs in to others"),
    about(
        "quorum.auth.serverRequireSasl",
        "true: other servers must log in to this one",
    ),
    about(
        "quorum.auth.learner.saslLoginContext",
        "section of the JAAS file with which this server logs in to others",
    ),
    about(
        "quorum.auth.server.saslLoginContext",
        "section of the JAAS file with the users of other servers",
    ),
    about(
        "quorum.auth.kerberos.servicePrincipal",
        "Kerberos principal of the other servers; _HOST stands for their host",
    ),
    about(
        "IPAuthenticationProvider.usexforwardedfor",
        "true: the admin server takes the last address in the header field X-Forwarded-For for that of the caller",
    ),
    // Admin server, metrics and audit log
    about("admin.enableServer", "false: there is no admin server"),
    about("admin.serverAddress", "interface on which the admin port is open"),
    about("admin.serverPort", "port of the admin server"),
    about("admin.commandURL", "path of the commands on the admin port"),
    counted(
        "admin.idleTimeout",
        "milliseconds",
        "time after which an idle connection to the admin port is closed",
    ),
    about(
        "admin.portUnification",
        "true: the admin port accepts TLS and plain text",
    ),
    about("admin.forceHttps", "true: the admin port accepts only TLS"),
    about(
        "admin.needClientAuth",
        "true: clients of the admin port with TLS must present a certificate",
    ),
    about(
        "admin.rateLimiterIntervalInMS",
        "minimum time between two snapshots that clients of the admin port request, in microseconds as in Java, and between two restores, in milliseconds",
    ),
    about(
        "admin.snapshot.enabled",
        "true: clients of the admin port can request snapshots",
    ),
    about(
        "admin.restore.enabled",
        "true: clients of the admin port can replace all data with a snapshot, see admin.md",
    ),
    about(
        "console.nodes",
        "who can reach nodes in the console: all visitors (the default), those on this machine, or none",
    ),
    about(
        "metricsProvider.className",
        "exporter of metrics; PrometheusMetricsProvider opens a port for Prometheus",
    ),
    about(
        "metricsProvider.httpHost",
        "interface on which the port for Prometheus is open",
    ),
    about("metricsProvider.httpPort", "port for Prometheus"),
    about(
        "metricsProvider.httpsPort",
        "port for Prometheus with TLS; the same as httpPort: one port accepts both",
    ),
    about(
        "metricsProvider.exportJvmInfo",
        "true: the process's memory, threads and open files are exported to Prometheus",
    ),
    about(
        "metricsProvider.names",
        "ZooKeeper release whose Prometheus metric names are used; exists only in zebu",
    ),
    about("audit.enable", "true: changes by clients are written to the audit log"),
    about(
        "auditlog.file",
        "file for the audit log, in log.dir; the server's log if it is not set",
    ),
    about("log.dir", "directory of auditlog.file"),
    about("log.format", "format of the server's log; exists only in zebu"),
    about(
        "log.level",
        "minimum log level; RUST_LOG decides if it is not set; exists only in zebu",
    ),
    about(
        "request.warningthresholdms",
        "threshold for logging a write as slow; exists only in zebu",
    ),
    about(
        "otlp.endpoint",
        "collector that receives OpenTelemetry spans; OTEL_EXPORTER_OTLP_ENDPOINT if it is not set; exists only in zebu",
    ),
    about(
        "otlp.sampleRate",
        "one in this many writes is traced, as is every slow write; exists only in zebu",
    ),
    about(
        "diskReserveInKb",
        "free disk space below which writes are refused; 2 % of the disk if it is not set; exists only in zebu",
    ),
    about(
        "memoryLimitInKb",
        "memory within which the server stays by refusing growth; the limit of its control group or process if it is not set; exists only in zebu",
    ),
    // TLS
    about("client.portUnification", "true: clientPort accepts TLS and plain text"),
    about("sslQuorum", "true: connections between servers use TLS"),
    about(
        "portUnification",
        "true: other servers may connect with TLS or in plain text",
    ),
    about(
        "netty.server.outstandingHandshake.limit",
        "maximum concurrent TLS handshakes per client port",
    ),
    about(
        "fips-mode",
        "true: no DIGEST-MD5; false: names in the certificates of servers are compared; not set: neither; the default of Java ZooKeeper is true",
    ),
];

/// Descriptions of the TLS settings. The names omit the `ssl.`, `ssl.quorum.` or `metricsProvider.ssl.` prefix.
static ABOUT_TLS: &[About] = &[
    about("need.client.auth", "true: clients must present a certificate"),
    about("want.client.auth", "true: clients are asked for a certificate"),
    about(
        "keyStore.location",
        "file with the key of this server and its certificates",
    ),
    about("keyStore.password", "password of the key store"),
    about("keyStore.passwordPath", "file with the password of the key store"),
    about("keyStore.type", "format of the key store; detected automatically"),
    about(
        "trustStore.location",
        "file with the certificates of trusted authorities",
    ),
    about("trustStore.password", "password of the trust store"),
    about("trustStore.passwordPath", "file with the password of the trust store"),
    about("trustStore.type", "format of the trust store; detected automatically"),
    about("protocol", "version of TLS, if enabledProtocols is not set"),
    about("enabledProtocols", "versions of TLS"),
    about("ciphersuites", "cipher suites by their Java names"),
    about(
        "clientAuth",
        "whether the side that connects must present a certificate",
    ),
    about(
        "hostnameVerification",
        "true: a server whose certificate is for another name is refused",
    ),
    about(
        "clientHostnameVerification",
        "true: a client or server that connects is refused if its certificate is for another name",
    ),
    about("crl", "true: certificates that their authority has revoked are refused"),
    about(
        "crl.location",
        "file with revocation lists; without it, they are downloaded from the addresses in certificates",
    ),
    about("ocsp", "true: certificates are checked for revocation with OCSP"),
    about("authProvider", "authentication of clients by certificate"),
    about("context.supplier.class", "Java class that makes TLS connections"),
    counted(
        "handshakeDetectionTimeoutMillis",
        "milliseconds",
        "time in which another server must send its first bytes",
    ),
];
