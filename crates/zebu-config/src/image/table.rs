//! The variables of the images, with their meaning in zebu. Each variable has one row.
//!
//! Source: `docker-entrypoint.sh` of the official image and Debezium's, `libzookeeper.sh` of Bitnami's, and
//! `zookeeper.properties.template` of Confluent's.

use self::Effect::{Detail, Enable, Id, Key, Nothing, Special, Switch};
use super::Dialect;

/// A variable's name, and what becomes of its value.
pub(super) type Row = (&'static str, Effect);

#[derive(Clone, Copy)]
pub(super) enum Effect {
    /// The value of this key.
    Key(&'static str),
    /// `yes`, `no` and their synonyms become `true` or `false` for this key.
    Switch(&'static str),
    /// `yes` sets the keys of the first list, and needs the variables of the second.
    Enable(&'static [(&'static str, &'static str)], &'static [&'static str]),
    /// The value of the key in the second field, if the variable in the first says `yes`.
    Detail(&'static str, &'static str),
    /// The server's id.
    Id,
    /// Code asks for the variable by name. The text describes the result.
    Special(#[cfg_attr(not(test), expect(dead_code, reason = "only the manual shows it"))] &'static str),
    /// No effect, for this reason.
    Nothing(&'static str),
}

pub(super) const AUTH: &str = "ZOO_ENABLE_AUTH";
pub(super) const QUORUM_AUTH: &str = "ZOO_ENABLE_QUORUM_AUTH";
pub(super) const METRICS: &str = "ZOO_ENABLE_PROMETHEUS_METRICS";
const CLIENT_TLS: &str = "ZOO_TLS_CLIENT_ENABLE";
const QUORUM_TLS: &str = "ZOO_TLS_QUORUM_ENABLE";

const OF_SCRIPTS: Effect = Special("no setting; only the scripts in `bin/`, such as `zkServer.sh`, read this variable");
const OF_JVM: Effect = Nothing("there is no JVM");
const OF_LOG4J: Effect = Nothing("zebu does not use Java's logging library Log4j");
const OF_CLIENTS: Effect = Nothing("only clients use this variable");
const IN_LIST: Effect = Nothing("zebu takes the ports from the list of servers");
const LEVEL: Effect = Special("`log.level`");

/// The groups of rows, each with the dialect that its variables reveal.
pub(super) static GROUPS: [(Option<Dialect>, &[Row]); 5] = [
    (None, COMMON),
    (Some(Dialect::Bitnami), BITNAMI),
    (Some(Dialect::Confluent), CONFLUENT),
    (Some(Dialect::Official), OFFICIAL),
    (Some(Dialect::Debezium), DEBEZIUM),
];

pub(super) fn rows() -> impl Iterator<Item = &'static Row> {
    GROUPS.iter().flat_map(|(_, rows)| *rows)
}

pub(super) fn row(name: &str) -> Option<&'static Row> {
    rows().find(|row| row.0 == name)
}

const COMMON: &[Row] = &[
    (
        "ZOO_SERVERS",
        Special(
            "the `server.N` lines, which list the servers of the ensemble. You can write whole lines, separated by \
             spaces: `server.1=zk1:2888:3888;2181 …`. Or you can write only the addresses, separated by commas: \
             `zk1:2888:3888,…`. To choose the server ids, append `::ID` to each address: `zk1:2888:3888::1,…`",
        ),
    ),
    ("ZOO_DATA_DIR", Key("dataDir")),
    ("ZOO_DATA_LOG_DIR", Key("dataLogDir")),
    ("ZOO_TICK_TIME", Key("tickTime")),
    ("ZOO_INIT_LIMIT", Key("initLimit")),
    ("ZOO_SYNC_LIMIT", Key("syncLimit")),
    ("ZOO_MAX_CLIENT_CNXNS", Key("maxClientCnxns")),
    ("ZOO_4LW_COMMANDS_WHITELIST", Key("4lw.commands.whitelist")),
    ("ZOO_CONF_DIR", Special("the folder that holds `zoo.cfg`")),
    (
        "JVMFLAGS",
        Special("one setting for each `-Dkey=value` option that the variable contains"),
    ),
    // Bitnami's name, but its images of other programs have it too, and may share a file of variables.
    (
        "ALLOW_EMPTY_PASSWORD",
        Special(
            "a check at startup. The value `no` requires you to turn on logins with `ZOO_ENABLE_AUTH=yes`. If logins \
             are off, the container refuses to start",
        ),
    ),
    ("ZOO_ID", Id),
    ("ZOOKEEPER_ID", Id),
    ("ZOOKEEPER_MY_ID", Id),
    ("ZOO_LOG_DIR", OF_SCRIPTS),
    ("ZOO_NOEXEC", OF_SCRIPTS),
    ("ZOO_DATADIR_AUTOCREATE_DISABLE", OF_SCRIPTS),
    ("ZOO_LOG_FILE", OF_LOG4J),
    ("ZOO_LOG4J_PROP", OF_LOG4J),
    ("ZOO_USER", Nothing("you choose the user when you start the container")),
];

const OFFICIAL: &[Row] = &[
    ("ZOO_MY_ID", Id),
    ("ZOO_PORT", Key("clientPort")),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", Key("autopurge.purgeInterval")),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", Key("autopurge.snapRetainCount")),
    ("ZOO_STANDALONE_ENABLED", Switch("standaloneEnabled")),
    ("ZOO_ADMINSERVER_ENABLED", Switch("admin.enableServer")),
    (
        "ZOO_CFG_EXTRA",
        Special(
            "extra lines of `zoo.cfg`. Write `key=value` pairs, separated by spaces. If another variable sets the \
             same key, the pair in this variable wins",
        ),
    ),
];

#[rustfmt::skip]
const BITNAMI: &[Row] = &[
    ("ZOO_SERVER_ID", Id),
    ("ZOO_PORT_NUMBER", Key("clientPort")),
    ("ZOO_PEER_TYPE", Key("peerType")),
    ("ZOO_MAX_CNXNS", Key("maxCnxns")),
    ("ZOO_MAX_SESSION_TIMEOUT", Key("maxSessionTimeout")),
    ("ZOO_PRE_ALLOC_SIZE", Key("preAllocSize")),
    ("ZOO_SNAPCOUNT", Key("snapCount")),
    ("ZOO_AUTOPURGE_INTERVAL", Key("autopurge.purgeInterval")),
    ("ZOO_AUTOPURGE_RETAIN_COUNT", Key("autopurge.snapRetainCount")),
    ("ZOO_RECONFIG_ENABLED", Switch("reconfigEnabled")),
    ("ZOO_LISTEN_ALLIPS_ENABLED", Switch("quorumListenOnAllIPs")),
    ("ZOO_ENABLE_ADMIN_SERVER", Switch("admin.enableServer")),
    ("ZOO_ADMIN_SERVER_ADDRESS", Key("admin.serverAddress")),
    ("ZOO_ADMIN_SERVER_PORT_NUMBER", Key("admin.serverPort")),
    ("ZOO_FIPS_MODE", Switch("fips-mode")),
    (METRICS, Enable(
        &[("metricsProvider.className", "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider")],
        &[],
    )),
    ("ZOO_PROMETHEUS_METRICS_PORT_NUMBER", Detail(METRICS, "metricsProvider.httpPort")),
    ("ALLOW_ANONYMOUS_LOGIN", Special(
        "a check at startup. The value `no` requires you to turn on logins with `ZOO_ENABLE_AUTH=yes`. If logins are \
         off, the container refuses to start",
    )),
    (AUTH, Enable(
        &[("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"), ("sasl.protectRoot", "true")],
        &["ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS"],
    )),
    ("ZOO_SERVER_USERS", Special("the users that clients can log in as (section `Server` of the JAAS file)")),
    ("ZOO_SERVER_PASSWORDS", Special("the passwords of `ZOO_SERVER_USERS`, in the same order")),
    ("ZOO_CLIENT_USER", Special("the user name with which the command-line client `zkCli.sh` logs in (section \
                                 `Client` of the JAAS file)")),
    ("ZOO_CLIENT_PASSWORD", Special("the password of `ZOO_CLIENT_USER`")),
    (QUORUM_AUTH, Enable(
        &[
            ("quorum.auth.enableSasl", "true"),
            ("quorum.auth.learnerRequireSasl", "true"),
            ("quorum.auth.serverRequireSasl", "true"),
        ],
        &["ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS", "ZOO_QUORUM_LEARNER_USER", "ZOO_QUORUM_LEARNER_PASSWORD"],
    )),
    ("ZOO_QUORUM_SERVER_USERS", Special(
        "the users that other members can log in as (section `QuorumServer` of the JAAS file)",
    )),
    ("ZOO_QUORUM_SERVER_PASSWORDS", Special("the passwords of `ZOO_QUORUM_SERVER_USERS`, in the same order")),
    ("ZOO_QUORUM_LEARNER_USER", Special(
        "the user that this server logs in as when it connects to other members (section `QuorumLearner` of the JAAS \
         file)",
    )),
    ("ZOO_QUORUM_LEARNER_PASSWORD", Special("the password of `ZOO_QUORUM_LEARNER_USER`")),
    (CLIENT_TLS, Enable(&[("secureClientPort", "3181")], &["ZOO_TLS_CLIENT_KEYSTORE_FILE"])),
    ("ZOO_TLS_PORT_NUMBER", Detail(CLIENT_TLS, "secureClientPort")),
    ("ZOO_TLS_CLIENT_AUTH", Detail(CLIENT_TLS, "ssl.clientAuth")),
    ("ZOO_TLS_CLIENT_KEYSTORE_FILE", Detail(CLIENT_TLS, "ssl.keyStore.location")),
    ("ZOO_TLS_CLIENT_KEYSTORE_PASSWORD", Detail(CLIENT_TLS, "ssl.keyStore.password")),
    ("ZOO_TLS_CLIENT_KEYSTORE_TYPE", Detail(CLIENT_TLS, "ssl.keyStore.type")),
    ("ZOO_TLS_CLIENT_TRUSTSTORE_FILE", Detail(CLIENT_TLS, "ssl.trustStore.location")),
    ("ZOO_TLS_CLIENT_TRUSTSTORE_PASSWORD", Detail(CLIENT_TLS, "ssl.trustStore.password")),
    ("ZOO_TLS_CLIENT_TRUSTSTORE_TYPE", Detail(CLIENT_TLS, "ssl.trustStore.type")),
    (QUORUM_TLS, Enable(&[("sslQuorum", "true")], &["ZOO_TLS_QUORUM_KEYSTORE_FILE", "ZOO_TLS_QUORUM_TRUSTSTORE_FILE"])),
    ("ZOO_TLS_QUORUM_CLIENT_AUTH", Detail(QUORUM_TLS, "ssl.quorum.clientAuth")),
    ("ZOO_TLS_QUORUM_KEYSTORE_FILE", Detail(QUORUM_TLS, "ssl.quorum.keyStore.location")),
    ("ZOO_TLS_QUORUM_KEYSTORE_PASSWORD", Detail(QUORUM_TLS, "ssl.quorum.keyStore.password")),
    ("ZOO_TLS_QUORUM_KEYSTORE_TYPE", Detail(QUORUM_TLS, "ssl.quorum.keyStore.type")),
    ("ZOO_TLS_QUORUM_TRUSTSTORE_FILE", Detail(QUORUM_TLS, "ssl.quorum.trustStore.location")),
    ("ZOO_TLS_QUORUM_TRUSTSTORE_PASSWORD", Detail(QUORUM_TLS, "ssl.quorum.trustStore.password")),
    ("ZOO_TLS_QUORUM_TRUSTSTORE_TYPE", Detail(QUORUM_TLS, "ssl.quorum.trustStore.type")),
    ("ZOO_LOG_LEVEL", LEVEL),
    ("ZOO_HC_TIMEOUT", Special("the timeout of the image's script `healthcheck.sh`, in seconds")),
    ("ZOO_HEAP_SIZE", OF_JVM),
];

#[rustfmt::skip]
const CONFLUENT: &[Row] = &[
    ("ZOOKEEPER_SERVER_ID", Id),
    ("ZOOKEEPER_SERVERS", Special("the `server.N` lines; list the members as `a:2888:3888;b:2888:3888;…`")),
    ("ZOOKEEPER_GROUPS", Special("the `group.N` lines, which divide the servers into groups for voting. Separate the \
                                  groups with semicolons")),
    ("ZOOKEEPER_WEIGHTS", Special("the `weight.N` lines, which give each server a number of votes. Separate the \
                                   numbers with semicolons")),
    ("ZOOKEEPER_CLIENT_PORT", Key("clientPort")),
    ("ZOOKEEPER_CLIENT_PORT_ADDRESS", Key("clientPortAddress")),
    ("ZOOKEEPER_CLIENT_PORT_UNIFICATION", Key("client.portUnification")),
    ("ZOOKEEPER_SECURE_CLIENT_PORT", Key("secureClientPort")),
    ("ZOOKEEPER_TICK_TIME", Key("tickTime")),
    ("ZOOKEEPER_INIT_LIMIT", Key("initLimit")),
    ("ZOOKEEPER_SYNC_LIMIT", Key("syncLimit")),
    ("ZOOKEEPER_GLOBAL_OUTSTANDING_LIMIT", Key("globalOutstandingLimit")),
    ("ZOOKEEPER_PRE_ALLOC_SIZE", Key("preAllocSize")),
    ("ZOOKEEPER_SNAP_COUNT", Key("snapCount")),
    ("ZOOKEEPER_MAX_CLIENT_CNXNS", Key("maxClientCnxns")),
    ("ZOOKEEPER_MIN_SESSION_TIMEOUT", Key("minSessionTimeout")),
    ("ZOOKEEPER_MAX_SESSION_TIMEOUT", Key("maxSessionTimeout")),
    ("ZOOKEEPER_FSYNC_WARNING_THRESHOLDMS", Key("fsync.warningthresholdms")),
    ("ZOOKEEPER_AUTOPURGE_SNAP_RETAIN_COUNT", Key("autopurge.snapRetainCount")),
    ("ZOOKEEPER_AUTOPURGE_PURGE_INTERVAL", Key("autopurge.purgeInterval")),
    ("ZOOKEEPER_SYNC_ENABLED", Key("syncEnabled")),
    ("ZOOKEEPER_ELECTION_ALG", Key("electionAlg")),
    ("ZOOKEEPER_LEADER_SERVES", Key("leaderServes")),
    ("ZOOKEEPER_CNX_TIMEOUT", Key("cnxTimeout")),
    ("ZOOKEEPER_FORCE_SYNC", Key("forceSync")),
    ("ZOOKEEPER_JUTE_MAX_BUFFER", Key("jute.maxbuffer")),
    ("ZOOKEEPER_SKIP_ACL", Key("skipACL")),
    ("ZOOKEEPER_QUORUM_LISTEN_ON_ALL_IPS", Key("quorumListenOnAllIPs")),
    ("ZOOKEEPER_ADMIN_ENABLE_SERVER", Key("admin.enableServer")),
    ("ZOOKEEPER_ADMIN_SERVER_ADDRESS", Key("admin.serverAddress")),
    ("ZOOKEEPER_ADMIN_SERVER_PORT", Key("admin.serverPort")),
    ("ZOOKEEPER_ADMIN_IDLE_TIMEOUT", Key("admin.idleTimeout")),
    ("ZOOKEEPER_ADMIN_COMMAND_URL", Key("admin.commandURL")),
    ("ZOOKEEPER_AUTH_PROVIDER_SASL", Key("authProvider.sasl")),
    ("ZOOKEEPER_AUTH_PROVIDER_X509", Key("authProvider.x509")),
    ("ZOOKEEPER_X509_AUTHENTICATION_PROVIDER_SUPER_USER", Key("X509AuthenticationProvider.superUser")),
    ("ZOOKEEPER_SASL_ENABLED", Special(
        "a check at startup. The value `true` requires you to name a JAAS file in `KAFKA_OPTS`. Without that file, \
         the container refuses to start",
    )),
    ("ZOOKEEPER_SSL_AUTH_PROVIDER", Key("ssl.authProvider")),
    ("ZOOKEEPER_SSL_CLIENT_AUTH", Key("ssl.clientAuth")),
    ("ZOOKEEPER_SSL_KEYSTORE_LOCATION", Key("ssl.keyStore.location")),
    ("ZOOKEEPER_SSL_KEYSTORE_PASSWORD", Key("ssl.keyStore.password")),
    ("ZOOKEEPER_SSL_KEYSTORE_TYPE", Key("ssl.keyStore.type")),
    ("ZOOKEEPER_SSL_TRUSTSTORE_LOCATION", Key("ssl.trustStore.location")),
    ("ZOOKEEPER_SSL_TRUSTSTORE_PASSWORD", Key("ssl.trustStore.password")),
    ("ZOOKEEPER_SSL_TRUSTSTORE_TYPE", Key("ssl.trustStore.type")),
    ("ZOOKEEPER_SSL_ENABLED_PROTOCOLS", Key("ssl.enabledProtocols")),
    ("ZOOKEEPER_SSL_CIPHER_SUITES", Key("ssl.ciphersuites")),
    ("ZOOKEEPER_SSL_CONTEXT_SUPPLIER_CLASS", Key("ssl.context.supplier.class")),
    ("ZOOKEEPER_SSL_HOSTNAME_VERIFICATION", Key("ssl.hostnameVerification")),
    ("ZOOKEEPER_SSL_CRL", Key("ssl.crl")),
    ("ZOOKEEPER_SSL_OCPS", Key("ssl.ocsp")),
    ("ZOOKEEPER_SSL_HANDSHAKE_DETECTION_TIMEOUT_MILLIS", Key("ssl.handshakeDetectionTimeoutMillis")),
    ("ZOOKEEPER_SSL_QUORUM", Key("sslQuorum")),
    ("ZOOKEEPER_SSL_QUORUM_CLIENT_AUTH", Key("ssl.quorum.clientAuth")),
    ("ZOOKEEPER_SSL_QUORUM_KEYSTORE_LOCATION", Key("ssl.quorum.keyStore.location")),
    ("ZOOKEEPER_SSL_QUORUM_KEYSTORE_PASSWORD", Key("ssl.quorum.keyStore.password")),
    ("ZOOKEEPER_SSL_QUORUM_KEYSTORE_TYPE", Key("ssl.quorum.keyStore.type")),
    ("ZOOKEEPER_SSL_QUORUM_TRUSTSTORE_LOCATION", Key("ssl.quorum.trustStore.location")),
    ("ZOOKEEPER_SSL_QUORUM_TRUSTSTORE_PASSWORD", Key("ssl.quorum.trustStore.password")),
    ("ZOOKEEPER_SSL_QUORUM_TRUSTSTORE_TYPE", Key("ssl.quorum.trustStore.type")),
    ("ZOOKEEPER_SSL_QUORUM_ENABLED_PROTOCOLS", Key("ssl.quorum.enabledProtocols")),
    ("ZOOKEEPER_SSL_QUORUM_CIPHER_SUITES", Key("ssl.quorum.ciphersuites")),
    ("ZOOKEEPER_SSL_QUORUM_CONTEXT_SUPPLIER_CLASS", Key("ssl.quorum.context.supplier.class")),
    ("ZOOKEEPER_SSL_QUORUM_HOSTNAME_VERIFICATION", Key("ssl.quorum.hostnameVerification")),
    ("ZOOKEEPER_SSL_QUORUM_CRL", Key("ssl.quorum.crl")),
    ("ZOOKEEPER_SSL_QUORUM_OCPS", Key("ssl.quorum.ocsp")),
    ("ZOOKEEPER_SSL_QUORUM_HANDSHAKE_DETECTION_TIMEOUT_MILLIS", Key("ssl.quorum.handshakeDetectionTimeoutMillis")),
    ("ZOOKEEPER_LOG4J_ROOT_LOGLEVEL", LEVEL),
    ("ZOOKEEPER_LOG4J_LOGGERS", OF_LOG4J),
    ("ZOOKEEPER_TOOLS_LOG4J_LOGLEVEL", OF_LOG4J),
    ("ZOOKEEPER_TRACE_FILE", OF_LOG4J),
    ("ZOOKEEPER_SERVER_CNXN_FACTORY", OF_JVM),
    ("ZOOKEEPER_SERVER_CNXN_SOCKET", OF_JVM),
    ("ZOOKEEPER_CLIENT_CNXN_SOCKET", OF_CLIENTS),
    ("ZOOKEEPER_SASL_CLIENT", OF_CLIENTS),
    ("ZOOKEEPER_PEER_PORT", IN_LIST),
    ("ZOOKEEPER_LEADER_PORT", IN_LIST),
    ("ZOOKEEPER_ELECTION_PORT", IN_LIST),
];

pub(super) const DEBEZIUM: &[Row] = &[
    (
        "SERVER_COUNT",
        Special(
            "the `server.N` lines for this many servers. Their host names are `zookeeper-1`, `zookeeper-2` and so \
             on",
        ),
    ),
    ("SERVER_ID", Id),
];

/// The settings that an image has unless a variable says otherwise.
pub(super) const fn defaults(dialect: Dialect) -> &'static [(&'static str, &'static str)] {
    match dialect {
        Dialect::Official => &[("tickTime", "2000"), ("initLimit", "5"), ("syncLimit", "2")],
        Dialect::Bitnami => &[
            ("tickTime", "2000"),
            ("initLimit", "10"),
            ("syncLimit", "5"),
            ("maxSessionTimeout", "40000"),
            ("electionPortBindRetry", "0"),
        ],
        Dialect::Debezium | Dialect::Wurstmeister(_) => {
            &[("tickTime", "2000"), ("initLimit", "10"), ("syncLimit", "5")]
        }
        Dialect::Confluent => &[("tickTime", "3000"), ("initLimit", "10"), ("syncLimit", "5")],
    }
}

/// The defaults of all dialects.
pub(super) const DEFAULTS: &[(&str, &str)] = &[
    ("autopurge.snapRetainCount", "3"),
    ("autopurge.purgeInterval", "1"),
    ("maxClientCnxns", "60"),
    ("standaloneEnabled", "true"),
    ("admin.enableServer", "true"),
];
