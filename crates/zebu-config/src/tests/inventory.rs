//! Checks the key table against independent lists of all keys, system properties and defaults that ZooKeeper documents
//! or reads.

use std::collections::BTreeSet;
use std::num::{NonZeroU32, NonZeroU64};
use std::path::Path;

use super::{MINIMUM, load, load_lines, try_load};
use crate::table::{Found, Meaning, PropertyName, by_key, by_property, keys};
use crate::*;

/// `zoo.cfg` keys that can also be set as `zookeeper.`-prefixed system properties.
const PREFIXED: &str = "\
    multiAddress.enabled multiAddress.reachabilityCheckEnabled \
    multiAddress.reachabilityCheckTimeoutMs leaderServes cnxTimeout quorumCnxnTimeoutMs electionPortBindRetry \
    tcpKeepAlive fastleader.minNotificationInterval fastleader.maxNotificationInterval \
    leader.maxTimeToWaitForEpoch leader.maxConcurrentSnapSyncs leader.maxConcurrentDiffSyncs \
    testingonly.initialZxid leader.ackLoggingFrequency leader.closeSocketAsync learner.closeSocketAsync learner.asyncSending \
    leaderConnectDelayDuringRetryMs forward_learner_requests_to_commit_processor_disabled \
    follower.skipLearnerRequestToNextProcessor forceSnapshotSync snapshotSizeFactor commitLogCount \
    observer.reconnectDelayMs observer.election.DelayMs observerMaster.sizeLimit preAllocSize snapCount \
    snapSizeLimitInKb txnLogSizeLimitInKb forceSync fsync.warningthresholdms flushDelay maxWriteQueuePollTime \
    maxBatchSize snapshot.compression.method snapshot.trust.empty serializeLastProcessedZxid.enabled \
    digest.enabled closeSessionTxn.enabled datadir.autocreate db.autocreate globalOutstandingLimit maxCnxns \
    request_throttle_max_requests request_throttle_stall_time request_throttle_drop_stale \
    request_stale_latency_check request_stale_connection_check request_throttler.shutdownTimeout \
    throttled_op_wait_time largeRequestMaxBytes largeRequestThreshold connection_throttle_tokens \
    connection_throttle_fill_time connection_throttle_fill_count connection_throttle_freeze_time \
    connection_throttle_drop_increase connection_throttle_drop_decrease connection_throttle_decrease_ratio \
    connection_throttle_weight_enabled connection_throttle_global_session_weight \
    connection_throttle_local_session_weight connection_throttle_renew_session_weight \
    jute.maxbuffer.extrasize intBufferStartingSizeBytes enforceQuota maxResponseCacheSize \
    maxGetChildrenResponseCacheSize serverCnxnFactory nio.numSelectorThreads nio.numWorkerThreads \
    nio.directBufferBytes nio.sessionlessCnxnTimeout nio.shutdownTimeout clientTcpKeepAlive \
    netty.advancedFlowControl.enabled netty.server.outstandingHandshake.limit \
    netty.server.earlyDropSecureConnectionHandshakes commitProcessor.numWorkerThreads \
    commitProcessor.maxReadBatchSize commitProcessor.maxCommitBatchSize commitProcessor.shutdownTimeout \
    watchManagerName watcherCleanThreadsNum watcherCleanThreshold watcherCleanIntervalInSeconds \
    maxInProcessingDeadWatchers bitHashCacheSize extendedTypesEnabled emulate353TTLNodes 4lw.commands.whitelist \
    admin.enableServer admin.serverAddress admin.serverPort admin.idleTimeout admin.commandURL admin.httpVersion \
    admin.portUnification admin.forceHttps admin.needClientAuth admin.rateLimiterIntervalInMS \
    admin.snapshot.enabled admin.restore.enabled audit.enable audit.impl.class messageTracker.Enabled \
    messageTracker.BufferSize pathStats.enabled pathStats.slotCapacity pathStats.slotDuration pathStats.maxDepth \
    pathStats.sampleRate pathStats.initialDelay pathStats.delay pathStats.topPathMax jmx.log4j.disable \
    jmx.log4j.mbean authProvider.N DigestAuthenticationProvider.enabled DigestAuthenticationProvider.superDigest \
    DigestAuthenticationProvider.digestAlg X509AuthenticationProvider.superUser superUser \
    SASLAuthenticationProvider.superPassword IPAuthenticationProvider.usexforwardedfor ensembleAuthName \
    sessionRequireClientSASLAuth enforce.auth.enabled enforce.auth.schemes allowSaslFailedClients \
    letAnySaslUserDoX skipACL enableEagerACLCheck sasl.serverconfig kerberos.removeHostFromPrincipal \
    kerberos.removeRealmFromPrincipal kerberos.canonicalizeHostNames kerberos.minReLoginTimeMs \
    requireKerberosConfig security.auth_to_local kinit fips-mode client.portUnification client.certReload \
    ssl.authProvider ssl.sslProvider multiRead.maxOps multiRead.maxResponseBytes kerberos.shutdownTimeoutMs";

/// `zoo.cfg` keys that are not system properties.
const FILE_ONLY: &str = "\
    connectToLearnerMasterLimit clientPort secureClientPort clientPortAddress secureClientPortAddress clientPortListenBacklog \
    observerMasterPort dataDir dataLogDir tickTime minSessionTimeout maxSessionTimeout maxClientCnxns \
    localSessionsEnabled localSessionsUpgradingEnabled server.N group.N weight.N version dynamicConfigFile \
    standaloneEnabled reconfigEnabled initLimit syncLimit electionAlg peerType quorumListenOnAllIPs \
    quorum.cnxn.threads.size oraclePath autopurge.snapRetainCount autopurge.purgeInterval \
    metricsProvider.className metricsProvider.httpHost metricsProvider.httpPort metricsProvider.httpsPort \
    metricsProvider.exportJvmInfo metricsProvider.numWorkerThreads metricsProvider.maxQueueSize \
    metricsProvider.workerShutdownTimeoutMs metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds \
    metricsProvider.httpVersion metricsProvider.ssl.keyStore.location metricsProvider.ssl.keyStore.password \
    metricsProvider.ssl.keyStore.type metricsProvider.ssl.trustStore.location \
    metricsProvider.ssl.trustStore.password metricsProvider.ssl.trustStore.type \
    metricsProvider.ssl.need.client.auth metricsProvider.ssl.want.client.auth \
    metricsProvider.ssl.enabledProtocols metricsProvider.ssl.ciphersuites jvm.pause.monitor \
    jvm.pause.sleep.time.ms jvm.pause.warn-threshold.ms jvm.pause.info-threshold.ms quorum.auth.enableSasl \
    quorum.auth.serverRequireSasl quorum.auth.learnerRequireSasl quorum.auth.server.saslLoginContext \
    quorum.auth.learner.saslLoginContext quorum.auth.kerberos.servicePrincipal sslQuorum portUnification \
    sslQuorumReloadCertFiles";

/// System properties without the `zookeeper.` prefix.
const BARE: &str = "\
    jute.maxbuffer follower.nodelay leader.nodelay znode.container.checkIntervalMs znode.container.maxPerMinute \
    znode.container.maxNeverUsedIntervalMs readonlymode.enabled java.security.auth.login.config \
    java.security.krb5.conf java.security.krb5.realm java.security.krb5.kdc jdk.tls.rejectClientInitiatedRenegotiation";

/// TLS settings that exist for both client (`ssl.X`) and server-to-server (`ssl.quorum.X`) connections.
const TLS: &str = "\
    protocol enabledProtocols ciphersuites keyStore.location keyStore.password keyStore.passwordPath \
    keyStore.type trustStore.location trustStore.password trustStore.passwordPath trustStore.type \
    context.supplier.class hostnameVerification clientHostnameVerification allowReverseDnsLookup crl ocsp \
    clientAuth handshakeDetectionTimeoutMillis client.keyStore.location client.keyStore.password \
    client.keyStore.passwordPath client.keyStore.type server.trustStore.location server.trustStore.password \
    server.trustStore.passwordPath server.trustStore.type";

/// Java client system properties.
const CLIENT: &str = "\
    zookeeper.request.timeout zookeeper.clientCnxnSocket zookeeper.client.secure zookeeper.disableAutoWatchReset \
    zookeeper.sasl.client zookeeper.sasl.clientconfig zookeeper.sasl.client.username \
    zookeeper.sasl.client.canonicalize.hostname zookeeper.sasl.client.allowReverseDnsLookup \
    zookeeper.server.principal zookeeper.server.realm zookeeper.shuffleDnsResponse \
    zookeeper.hostProvider.dnsSrvRefreshIntervalSeconds";

/// Misspelled keys that appear in ZooKeeper's documentation, but that no ZooKeeper server reads.
const DEAD: &str = "\
    connectionMaxTokens connectionTokenFillTime connectionTokenFillCount connectionFreezeTime \
    connectionDropIncrease connectionDropDecrease connectionDecreaseRatio requestThrottleLimit \
    requestThrottleStallTime requestThrottleDropStale requestStaleLatencyCheck requestStaleConnectionCheck \
    throttledOpWaitTime maxConcurrentSnapSyncs maxConcurrentDiffSyncs maxTimeToWaitForEpoch \
    advancedFlowControlEnabled outstandingHandshake.limit";

fn names(list: &'static str) -> Vec<&'static str> {
    list.split_whitespace().collect()
}

#[test]
fn lists_in_this_file_cover_the_whole_table() {
    let documented = names(PREFIXED).len() + names(FILE_ONLY).len() + names(BARE).len() + 1;
    assert_eq!(documented, 228);
    assert_eq!(names(TLS).len(), 27);
    assert_eq!(names(CLIENT).len(), 13);
    assert_eq!(names(DEAD).len(), 18);
}

#[test]
fn every_documented_key_is_in_the_table_as_line_and_as_property() {
    for key in names(PREFIXED) {
        assert_eq!(by_key(key).map(|row| row.name), Some(key));
        let property = format!("zookeeper.{key}");
        let found = by_property(&property).map(|(found, key)| (matches!(found, Found::Exact(_)), key));
        assert_eq!(found, Some((true, key)), "{property}");
    }
    for key in names(FILE_ONLY) {
        let row = by_key(key).unwrap_or_else(|| panic!("{key}"));
        assert_eq!((row.name, row.property), (key, PropertyName::FileOnly));
    }
    for key in names(BARE) {
        assert_eq!(by_key(key).map(|row| row.name), Some(key));
        assert!(matches!(by_property(key), Some((Found::Exact(_), _))), "{key}");
    }
    for name in names(TLS) {
        for key in [format!("ssl.{name}"), format!("ssl.quorum.{name}")] {
            assert_eq!(by_key(&key).map(|row| row.name), Some(key.as_str()));
        }
    }
    for property in names(CLIENT) {
        assert!(
            matches!(by_property(property), Some((Found::Exact(_), _))),
            "{property}"
        );
    }
    for old in [
        "leader.closeSocketAsync",
        "learner.closeSocketAsync",
        "learner.asyncSending",
        "fsync.warningthresholdms",
    ] {
        assert!(matches!(by_property(old), Some((Found::Exact(_), _))), "{old}");
    }
    let (_, key) = by_property("zookeeper.observer.syncEnabled").expect("the table has this property");
    assert_eq!(key, "syncEnabled");
    assert_eq!(by_key("superUser.7").map(|row| row.name), Some("superUser.N"));
    assert_eq!(by_key("authProvider.sasl").map(|row| row.name), Some("authProvider.N"));
    assert_eq!(by_key("server.12").map(|row| row.name), Some("server.N"));
}

/// No documented key may be silently ignored: setting it must change the configuration, produce a notice that names the
/// key, or cause an error.
#[test]
fn every_documented_name_has_an_effect() {
    let tls = names(TLS).into_iter();
    let tls = tls.flat_map(|name| [format!("ssl.{name}"), format!("ssl.quorum.{name}")]);
    let listed = [PREFIXED, FILE_ONLY, BARE, DEAD].into_iter().flat_map(names);
    let client = names(CLIENT)
        .into_iter()
        .filter_map(|name| name.strip_prefix("zookeeper."));
    let defaults = load_lines("").config;
    for name in listed.chain(client).map(str::to_owned).chain(tls) {
        let key = name.replace(".N", ".1");
        let is_answered = |line: &str| match try_load(&format!("{MINIMUM}{line}"), &SystemProperties::default()) {
            Ok(loaded) => {
                let mut config = loaded.config;
                config.file.clone_from(&defaults.file);
                config != defaults || loaded.notices.iter().any(|notice| notice.contains(&key))
            }
            Err(error) => error.contains("zoo.cfg") || error.contains(&key),
        };
        let values = ["true", "false", "7", "x"];
        let answered = values.iter().find(|value| is_answered(&format!("{key}={value}")));
        assert!(answered.is_some(), "{key}");
    }
}

#[test]
fn every_wrong_spelling_leads_to_a_known_key() {
    for key in names(DEAD) {
        let row = by_key(key).unwrap_or_else(|| panic!("{key}"));
        let Meaning::DeadSpelling(working) = row.meaning else {
            panic!("{key}")
        };
        let working = by_key(working).unwrap_or_else(|| panic!("{key}: {working}"));
        assert!(!matches!(working.meaning, Meaning::DeadSpelling(_)), "{key}");
    }
}

#[test]
fn keys_are_unique_in_the_table() {
    let mut seen = BTreeSet::new();
    for key in keys() {
        assert!(seen.insert(key.name), "{}", key.name);
    }
}

/// A key, its default in `Debug` format, and a function that formats the corresponding configuration field.
pub(super) type Shown = (&'static str, &'static str, fn(&Config) -> String);

macro_rules! defaults {
    ($($key:literal = $text:literal at $($field:ident).+;)*) => {
        &[$(($key, $text, |config| format!("{:?}", config.$($field).+))),*]
    };
}

/// The expected defaults of all keys that are stored in a configuration field. Most come from Java ZooKeeper 3.9.5. The
/// exceptions are zebu-only keys and deliberate differences, such as `fastleader.maxNotificationInterval`.
pub(super) const DEFAULTS: &[Shown] = defaults! {
    "request.warningthresholdms" = "Some(1000)" at slow_request_ms;
    "otlp.endpoint" = "None" at spans.endpoint;
    "otlp.sampleRate" = "1000" at spans.sample_rate;
    "diskReserveInKb" = "None" at disk_reserve_bytes;
    "memoryLimitInKb" = "None" at memory_limit_bytes;
    "holdClientsMs" = "None" at hold_clients_ms;
    "linearizableReads" = "false" at linearizable_reads;
    "trustLocalOperators" = "false" at auth.trusts_local_operators;
    "digest.checkPasswords" = "false" at auth.checks_passwords;
    "acl.inherit" = "false" at auth.inherits_acls;
    "setAsideData" = "None" at set_aside_data;
    "silenceLimitMs" = "None" at silence_limit_ms;
    "log.format" = "Text" at log.format;
    "log.level" = "None" at log.level;
    "audit.enable" = "false" at audit.enabled;
    "auditlog.file" = "None" at audit.file;
    "clientPortListenBacklog" = "None" at client_port_listen_backlog;
    "tickTime" = "3000" at tick_time_ms;
    "minSessionTimeout" = "6000" at sessions.min_timeout_ms;
    "maxSessionTimeout" = "60000" at sessions.max_timeout_ms;
    "maxClientCnxns" = "Some(60)" at limits.max_client_cnxns;
    "localSessionsEnabled" = "false" at sessions.local;
    "localSessionsUpgradingEnabled" = "false" at sessions.local_upgrading;
    "secureClientPort" = "None" at secure_client;
    "secureClientPortAddress" = "None" at secure_client;
    "globalOutstandingLimit" = "1000" at limits.global_outstanding_limit;
    "maxCnxns" = "None" at limits.max_cnxns;
    "jute.maxbuffer" = "1048575" at limits.jute_max_buffer_bytes;
    "jute.maxbuffer.extrasize" = "1048575" at limits.jute_extra_bytes;
    "largeRequestMaxBytes" = "104857600" at limits.large_requests.max_bytes;
    "largeRequestThreshold" = "None" at limits.large_requests.threshold_bytes;
    "multiRead.maxOps" = "None" at limits.multi_read_max_ops;
    "multiRead.maxResponseBytes" = "None" at limits.multi_read_max_response_bytes;
    "enforceQuota" = "false" at znodes.enforce_quota;
    "request_throttle_max_requests" = "None" at request_throttle.max_requests;
    "request_throttle_stall_time" = "100" at request_throttle.stall_time_ms;
    "request_throttle_drop_stale" = "true" at request_throttle.drop_stale;
    "request_stale_latency_check" = "false" at request_throttle.stale_latency_check;
    "throttled_op_wait_time" = "None" at request_throttle.throttled_op_wait_time_ms;
    "connection_throttle_tokens" = "None" at connection_throttle.tokens;
    "connection_throttle_fill_time" = "1" at connection_throttle.fill_time_ms;
    "connection_throttle_fill_count" = "1" at connection_throttle.fill_count;
    "connection_throttle_freeze_time" = "None" at connection_throttle.freeze_time_ms;
    "connection_throttle_drop_increase" = "0.02" at connection_throttle.drop_increase;
    "connection_throttle_drop_decrease" = "0.002" at connection_throttle.drop_decrease;
    "connection_throttle_decrease_ratio" = "0.0" at connection_throttle.decrease_ratio;
    "connection_throttle_weight_enabled" = "false" at connection_throttle.weight_enabled;
    "connection_throttle_global_session_weight" = "3" at connection_throttle.global_session_weight;
    "connection_throttle_local_session_weight" = "1" at connection_throttle.local_session_weight;
    "connection_throttle_renew_session_weight" = "2" at connection_throttle.renew_session_weight;
    "clientTcpKeepAlive" = "false" at client_tcp_keep_alive;
    "nio.sessionlessCnxnTimeout" = "10000" at limits.sessionless_cnxn_timeout_ms;
    "extendedTypesEnabled" = "false" at znodes.extended_types;
    "emulate353TTLNodes" = "false" at znodes.emulate_353_ttl_nodes;
    "znode.container.checkIntervalMs" = "60000" at znodes.container.check_interval_ms;
    "znode.container.maxPerMinute" = "10000" at znodes.container.max_per_minute;
    "znode.container.maxNeverUsedIntervalMs" = "None" at znodes.container.max_never_used_ms;
    "readonlymode.enabled" = "false" at read_only_mode;
    "keeper.enable" = "false" at keeper_enabled;
    "keeper.availabilityZone" = "None" at keeper_availability_zone;
    "preAllocSize" = "Some(67108864)" at storage.pre_alloc_bytes;
    "snapCount" = "100000" at storage.snap_count;
    "snapSizeLimitInKb" = "Some(4294967296)" at storage.snap_size_limit_bytes;
    "txnLogSizeLimitInKb" = "None" at storage.txn_log_size_limit_bytes;
    "forceSync" = "true" at storage.force_sync;
    "fsync.warningthresholdms" = "1000" at storage.fsync_warning_threshold_ms;
    "flushDelay" = "None" at storage.flush_delay_ms;
    "maxWriteQueuePollTime" = "0" at storage.max_write_queue_poll_time_ms;
    "maxBatchSize" = "Some(1000)" at storage.max_batch_size;
    "snapshot.compression.method" = "None" at storage.snapshot_compression;
    "snapshot.trust.empty" = "false" at storage.snapshot_trust_empty;
    "serializeLastProcessedZxid.enabled" = "true" at storage.serialize_last_processed_zxid;
    "digest.enabled" = "true" at storage.digest;
    "closeSessionTxn.enabled" = "true" at storage.close_session_txn;
    "multi.create2Txns" = "false" at storage.create2_txns_in_multi;
    "datadir.autocreate" = "true" at storage.datadir_autocreate;
    "db.autocreate" = "true" at storage.db_autocreate;
    "metricsProvider.className" = "false" at metrics.is_enabled;
    "metricsProvider.httpHost" = "Some(Listen { host: None, port: 7000 })" at metrics.http;
    "metricsProvider.httpPort" = "Some(Listen { host: None, port: 7000 })" at metrics.http;
    "metricsProvider.httpsPort" = "None" at metrics.https;
    "metricsProvider.exportJvmInfo" = "true" at metrics.process;
    "metricsProvider.names" = "Release39" at metrics.names;
    "metricsProvider.ssl.keyStore.location" = "None" at metrics.tls.key_store;
    "metricsProvider.ssl.keyStore.password" = "None" at metrics.tls.key_store;
    "metricsProvider.ssl.keyStore.type" = "None" at metrics.tls.key_store;
    "metricsProvider.ssl.trustStore.location" = "None" at metrics.tls.trust_store;
    "metricsProvider.ssl.trustStore.password" = "None" at metrics.tls.trust_store;
    "metricsProvider.ssl.trustStore.type" = "None" at metrics.tls.trust_store;
    "metricsProvider.ssl.need.client.auth" = "Need" at metrics.tls.client_auth;
    "metricsProvider.ssl.want.client.auth" = "Need" at metrics.tls.client_auth;
    "metricsProvider.ssl.enabledProtocols" = "Versions { tls12: true, tls13: true }" at metrics.tls.versions;
    "metricsProvider.ssl.ciphersuites" = "None" at metrics.tls.cipher_suites;
    "autopurge.snapRetainCount" = "3" at purge.snap_retain_count;
    "autopurge.purgeInterval" = "None" at purge.interval_ms;
    "DigestAuthenticationProvider.enabled" = "true" at auth.digest_enabled;
    "DigestAuthenticationProvider.superDigest" = "None" at auth.super_digest;
    "DigestAuthenticationProvider.digestAlg" = "Sha1" at auth.digest_algorithm;
    "superUser" = "[]" at auth.super_users;
    "superUser.N" = "[]" at auth.super_users;
    "enforce.auth.enabled" = "None" at auth.enforced_schemes;
    "enforce.auth.schemes" = "None" at auth.enforced_schemes;
    "allowSaslFailedClients" = "false" at auth.allow_sasl_failed_clients;
    "skipACL" = "false" at auth.skip_acl;
    "dynamicConfigFile" = "None" at ensemble.dynamic_config_file;
    "standaloneEnabled" = "true" at ensemble.standalone_enabled;
    "reconfigEnabled" = "false" at ensemble.reconfig_enabled;
    "initLimit" = "None" at ensemble.init_limit_ticks;
    "syncLimit" = "None" at ensemble.sync_limit_ticks;
    "connectToLearnerMasterLimit" = "None" at ensemble.connect_to_learner_master_limit_ticks;
    "peerType" = "Participant" at ensemble.role;
    "syncEnabled" = "true" at ensemble.sync_enabled;
    "quorumListenOnAllIPs" = "false" at ensemble.quorum_listen_on_all_ips;
    "oraclePath" = "None" at ensemble.oracle_path;
    "observerMasterPort" = "None" at ensemble.observer_master_port;
    "multiAddress.enabled" = "false" at ensemble.multi_address;
    "leaderServes" = "true" at ensemble.leader_serves;
    "cnxTimeout" = "5000" at ensemble.connections.connect_timeout_ms;
    "quorumCnxnTimeoutMs" = "None" at ensemble.connections.initial_message_timeout_ms;
    "electionPortBindRetry" = "Some(3)" at ensemble.connections.election_port_bind_retry;
    "tcpKeepAlive" = "false" at ensemble.connections.tcp_keep_alive;
    "fastleader.minNotificationInterval" = "200" at ensemble.notifications.interval_ms_min;
    "fastleader.maxNotificationInterval" = "2000" at ensemble.notifications.interval_ms_max;
    "leader.maxTimeToWaitForEpoch" = "None" at ensemble.epoch_wait_ms_max;
    "testingonly.initialZxid" = "0" at ensemble.initial_zxid;
    "leader.maxConcurrentSnapSyncs" = "10" at ensemble.snapshot_syncs_max;
    "leader.maxConcurrentDiffSyncs" = "100" at ensemble.diff_syncs_max;
    "snapshotSizeFactor" = "0.33" at ensemble.snapshot_size_factor;
    "commitLogCount" = "500" at ensemble.commit_log_count;
    "observer.reconnectDelayMs" = "0" at ensemble.observer_reconnect_delay_ms;
    "observer.election.DelayMs" = "200" at ensemble.observer_election_delay_ms;
    "follower.nodelay" = "true" at ensemble.connections.follower_nodelay;
    "leader.nodelay" = "true" at ensemble.connections.leader_nodelay;
    "admin.enableServer" = "true" at admin.enabled;
    "admin.serverAddress" = "\"0.0.0.0\"" at admin.address;
    "admin.serverPort" = "8080" at admin.port;
    "admin.commandURL" = "\"/commands\"" at admin.command_url;
    "admin.idleTimeout" = "30000" at admin.idle_timeout_ms;
    "admin.portUnification" = "false" at admin.port_unification;
    "admin.forceHttps" = "false" at admin.force_https;
    "admin.needClientAuth" = "false" at admin.need_client_auth;
    "admin.rateLimiterIntervalInMS" = "300000" at admin.rate_limit_interval;
    "admin.snapshot.enabled" = "true" at admin.snapshot_enabled;
    "admin.restore.enabled" = "true" at admin.restore_enabled;
    "console.history" = "None" at admin.console_history;
    "console.hostNames" = "[]" at admin.console_host_names;
    "console.nodes" = "None" at admin.console_nodes;
    "ssl.keyStore.location" = "None" at client_tls.settings.key_store;
    "ssl.keyStore.password" = "None" at client_tls.settings.key_store;
    "ssl.keyStore.passwordPath" = "None" at client_tls.settings.key_store;
    "ssl.keyStore.type" = "None" at client_tls.settings.key_store;
    "ssl.trustStore.location" = "None" at client_tls.settings.trust_store;
    "ssl.trustStore.password" = "None" at client_tls.settings.trust_store;
    "ssl.trustStore.passwordPath" = "None" at client_tls.settings.trust_store;
    "ssl.trustStore.type" = "None" at client_tls.settings.trust_store;
    "ssl.client.keyStore.location" = "None" at client_tls.settings.client_key_store;
    "ssl.client.keyStore.password" = "None" at client_tls.settings.client_key_store;
    "ssl.client.keyStore.passwordPath" = "None" at client_tls.settings.client_key_store;
    "ssl.client.keyStore.type" = "None" at client_tls.settings.client_key_store;
    "ssl.server.trustStore.location" = "None" at client_tls.settings.server_trust_store;
    "ssl.server.trustStore.password" = "None" at client_tls.settings.server_trust_store;
    "ssl.server.trustStore.passwordPath" = "None" at client_tls.settings.server_trust_store;
    "ssl.server.trustStore.type" = "None" at client_tls.settings.server_trust_store;
    "ssl.protocol" = "Versions { tls12: true, tls13: true }" at client_tls.settings.versions;
    "ssl.enabledProtocols" = "Versions { tls12: true, tls13: true }" at client_tls.settings.versions;
    "ssl.ciphersuites" = "None" at client_tls.settings.cipher_suites;
    "ssl.clientAuth" = "Need" at client_tls.settings.client_auth;
    "ssl.crl" = "false" at client_tls.settings.crl;
    "ssl.crl.location" = "None" at client_tls.settings.crl_file;
    "ssl.ocsp" = "false" at client_tls.settings.ocsp;
    "ssl.quorum.keyStore.location" = "None" at ensemble.tls.settings.key_store;
    "ssl.quorum.keyStore.password" = "None" at ensemble.tls.settings.key_store;
    "ssl.quorum.keyStore.passwordPath" = "None" at ensemble.tls.settings.key_store;
    "ssl.quorum.keyStore.type" = "None" at ensemble.tls.settings.key_store;
    "ssl.quorum.trustStore.location" = "None" at ensemble.tls.settings.trust_store;
    "ssl.quorum.trustStore.password" = "None" at ensemble.tls.settings.trust_store;
    "ssl.quorum.trustStore.passwordPath" = "None" at ensemble.tls.settings.trust_store;
    "ssl.quorum.trustStore.type" = "None" at ensemble.tls.settings.trust_store;
    "ssl.quorum.client.keyStore.location" = "None" at ensemble.tls.settings.client_key_store;
    "ssl.quorum.client.keyStore.password" = "None" at ensemble.tls.settings.client_key_store;
    "ssl.quorum.client.keyStore.passwordPath" = "None" at ensemble.tls.settings.client_key_store;
    "ssl.quorum.client.keyStore.type" = "None" at ensemble.tls.settings.client_key_store;
    "ssl.quorum.server.trustStore.location" = "None" at ensemble.tls.settings.server_trust_store;
    "ssl.quorum.server.trustStore.password" = "None" at ensemble.tls.settings.server_trust_store;
    "ssl.quorum.server.trustStore.passwordPath" = "None" at ensemble.tls.settings.server_trust_store;
    "ssl.quorum.server.trustStore.type" = "None" at ensemble.tls.settings.server_trust_store;
    "ssl.quorum.protocol" = "Versions { tls12: true, tls13: true }" at ensemble.tls.settings.versions;
    "ssl.quorum.enabledProtocols" = "Versions { tls12: true, tls13: true }" at ensemble.tls.settings.versions;
    "ssl.quorum.ciphersuites" = "None" at ensemble.tls.settings.cipher_suites;
    "ssl.quorum.clientAuth" = "Need" at ensemble.tls.settings.client_auth;
    "ssl.quorum.crl" = "false" at ensemble.tls.settings.crl;
    "ssl.quorum.crl.location" = "None" at ensemble.tls.settings.crl_file;
    "ssl.quorum.ocsp" = "false" at ensemble.tls.settings.ocsp;
    "ssl.hostnameVerification" = "Refused" at client_tls.settings.host_names.of_servers;
    "ssl.clientHostnameVerification" = "Ignored" at client_tls.settings.host_names.of_clients;
    "ssl.quorum.hostnameVerification" = "Logged" at ensemble.tls.settings.host_names.of_servers;
    "ssl.quorum.clientHostnameVerification" = "Logged" at ensemble.tls.settings.host_names.of_clients;
    "ssl.quorum.handshakeDetectionTimeoutMillis" = "5000" at ensemble.tls.detection_timeout_ms;
    "ssl.quorum.allowReverseDnsLookup" = "true" at ensemble.tls.allows_reverse_lookup;
    "client.portUnification" = "false" at client_tls.port_unification;
    "netty.server.outstandingHandshake.limit" = "None" at client_tls.handshakes_max;
    "IPAuthenticationProvider.usexforwardedfor" = "false" at auth.trusts_forwarded_for;
    "X509AuthenticationProvider.superUser" = "None" at auth.x509_super_user;
    "sslQuorum" = "false" at ensemble.tls.enabled;
    "portUnification" = "false" at ensemble.tls.port_unification;
    "fips-mode" = "true" at sasl.digest_md5;
    "authProvider.N" = "false" at sasl.acl_scheme;
    "ensembleAuthName" = "None" at auth.ensemble_names;
    "java.security.auth.login.config" = "None" at sasl.jaas_file;
    "sasl.serverconfig" = "\"Server\"" at sasl.section;
    "SASLAuthenticationProvider.superPassword" = "None" at sasl.super_password;
    "sasl.protectRoot" = "false" at sasl.protects_root;
    "letAnySaslUserDoX" = "None" at sasl.any_user_id;
    "sessionRequireClientSASLAuth" = "None" at auth.enforced_schemes;
    "java.security.krb5.conf" = "None" at sasl.kerberos.config_file;
    "java.security.krb5.realm" = "None" at sasl.kerberos.default_realm;
    "java.security.krb5.kdc" = "[]" at sasl.kerberos.kdcs;
    "requireKerberosConfig" = "false" at sasl.kerberos.requires_config_file;
    "kerberos.removeHostFromPrincipal" = "false" at sasl.kerberos.removes_host;
    "kerberos.removeRealmFromPrincipal" = "false" at sasl.kerberos.removes_realm;
    "kerberos.canonicalizeHostNames" = "false" at sasl.kerberos.canonicalizes_hosts;
    "security.auth_to_local" = "\"DEFAULT\"" at sasl.kerberos.auth_to_local;
    "quorum.auth.enableSasl" = "false" at ensemble.sasl.enabled;
    "quorum.auth.learnerRequireSasl" = "false" at ensemble.sasl.learner_requires;
    "quorum.auth.serverRequireSasl" = "false" at ensemble.sasl.server_requires;
    "quorum.auth.learner.saslLoginContext" = "\"QuorumLearner\"" at ensemble.sasl.learner_section;
    "quorum.auth.server.saslLoginContext" = "\"QuorumServer\"" at ensemble.sasl.server_section;
    "quorum.auth.kerberos.servicePrincipal" = "\"zkquorum/localhost\"" at ensemble.sasl.service_principal;
};

/// Keys that are omitted from the `DEFAULTS` table. A key is listed here if it has no default, if its default is not
/// stored in a `Config` field, or if its value is validated but never used.
const WITHOUT_DEFAULT: &str = "clientPort clientPortAddress dataDir dataLogDir 4lw.commands.whitelist electionAlg log.dir \
    ssl.authProvider ssl.quorum.context.supplier.class ownId";

#[test]
fn defaults_for_a_file_are_those_of_java() {
    let loaded = load("clientPort=2181\ndataDir=/d");
    for (key, expected, shown) in DEFAULTS {
        assert_eq!(shown(&loaded.config), *expected, "{key}");
    }
    let config = loaded.config;
    assert_eq!(config.client, Some(Listen { host: None, port: 2181 }));
    assert_eq!(config.data_dir, Path::new("/d"));
    assert_eq!(config.data_log_dir, config.data_dir);
    assert_eq!(config.server_id, None);
    assert!(!config.is_distributed());
    assert_eq!(loaded.notices, Vec::<String>::new());
}

#[test]
fn default_of_every_key_is_checked() {
    let checked: BTreeSet<_> = DEFAULTS
        .iter()
        .map(|(key, ..)| *key)
        .chain(names(WITHOUT_DEFAULT))
        .collect();
    let used = keys().filter(|row| row.meaning.set().is_some()).map(|row| row.name);
    assert_eq!(used.collect::<BTreeSet<_>>(), checked);
}

#[test]
fn only_harmless_words_are_allowed_by_default() {
    let config = load("clientPort=2181\ndataDir=/d").config;
    let on: Vec<_> = config.four_letter_words.iter().collect();
    assert_eq!(on, names("conf dirs envi hash isro mntr ruok srvr stat wchs"));
    let off = names("cons crst dump gtmk srst stmk wchc wchp");
    assert!(off.iter().all(|word| !config.four_letter_words.allows(word)));
    assert!(off.iter().all(|word| FourLetterWords::all().allows(word)));
    assert_eq!(FourLetterWords::all().iter().count(), 18);
}

#[test]
fn configuration_without_a_file_has_port_directory_and_purge() {
    let (config, notices) = Config::load(None, &SystemProperties::default()).expect("no setting is required");
    let mut expected = Config::default();
    expected.admin.enabled = true;
    assert_eq!(config, expected);
    assert_eq!(notices, []);
    assert_eq!(config.client.unwrap().to_string(), "127.0.0.1:2181");
    assert_eq!(config.data_dir, Path::new("./zebu-data"));
    assert_eq!(config.data_log_dir, Path::new("./zebu-data"));
    assert_eq!(config.tick_time_ms, 2000);
    assert_eq!(
        (config.sessions.min_timeout_ms, config.sessions.max_timeout_ms),
        (4000, 40_000)
    );
    assert_eq!(
        config.purge,
        Purge {
            snap_retain_count: 3,
            interval_ms: NonZeroU64::new(3_600_000)
        }
    );
    assert_eq!(config.limits.max_client_cnxns, NonZeroU32::new(60));
}

#[test]
fn configuration_for_tests_is_durable_and_uses_a_free_loopback_port() {
    let config = Config::for_test(Path::new("/somewhere"));
    let listen = config.client.expect("the default has a port");
    assert!(listen.host.is_some_and(|host| host.is_loopback()));
    assert_eq!(listen.port, 0);
    assert!(config.storage.force_sync);
    assert_eq!(
        (config.sessions.min_timeout_ms, config.sessions.max_timeout_ms),
        (200, 60_000)
    );
    assert_eq!(config.data_log_dir, config.data_dir);
    assert_eq!(config.purge.interval_ms, None);
}
