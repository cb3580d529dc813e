//! Tests that each key changes exactly one configuration field.

use super::{Loaded, MINIMUM, load_lines, load_with};
use crate::model::sections::{limit32, limit64};
use crate::table::{self, Meaning, keys};
use crate::*;

/// A change to the default configuration.
type Change = fn(&mut Config);

/// Configuration file lines, each paired with the change it should make to the default configuration.
const CHANGES: &[(&str, Change)] = &[
    ("clientPort=2182", |c| {
        c.client = Some(Listen { host: None, port: 2182 })
    }),
    ("clientPortAddress=127.0.0.1", |c| {
        c.client = Some(Listen {
            host: Some([127, 0, 0, 1].into()),
            port: 2181,
        });
    }),
    ("clientPortAddress=[::1]", |c| {
        c.client = Some(Listen {
            host: Some(std::net::Ipv6Addr::LOCALHOST.into()),
            port: 2181,
        });
    }),
    ("clientPortListenBacklog=17", |c| {
        c.client_port_listen_backlog = Some(17)
    }),
    ("clientPortListenBacklog=-1", |_| {}),
    ("dataDir=/other", |c| {
        c.data_dir = "/other".into();
        c.data_log_dir = "/other".into();
    }),
    ("dataLogDir=/log", |c| c.data_log_dir = "/log".into()),
    ("tickTime=1000", |c| {
        c.tick_time_ms = 1000;
        c.sessions.min_timeout_ms = 2000;
        c.sessions.max_timeout_ms = 20_000;
    }),
    ("minSessionTimeout=1", |c| c.sessions.min_timeout_ms = 1),
    ("minSessionTimeout=-1", |_| {}),
    ("maxSessionTimeout=600000", |c| c.sessions.max_timeout_ms = 600_000),
    ("log.format=JSON", |c| c.log.format = LogFormat::Json),
    ("log.level=warn", |c| {
        c.log.level = Some(tracing::level_filters::LevelFilter::WARN);
    }),
    ("request.warningthresholdms=50", |c| c.slow_request_ms = limit64(50)),
    ("request.warningthresholdms=0", |c| c.slow_request_ms = None),
    ("otlp.endpoint=http://collector:4318/", |c| {
        c.spans.endpoint = Some("http://collector:4318/v1/traces".into());
    }),
    ("otlp.sampleRate=1", |c| c.spans.sample_rate = 1),
    ("memoryLimitInKb=2048", |c| c.memory_limit_bytes = Some(2 << 20)),
    ("holdClientsMs=0", |c| c.hold_clients_ms = Some(0)),
    ("linearizableReads=true", |c| c.linearizable_reads = true),
    ("trustLocalOperators=true", |c| c.auth.trusts_local_operators = true),
    ("setAsideData=1-35-0A", |c| c.set_aside_data = Some("1-35-a".into())),
    ("silenceLimitMs=1500", |c| c.silence_limit_ms = Some(1500)),
    ("diskReserveInKb=0", |c| c.disk_reserve_bytes = Some(0)),
    ("diskReserveInKb=2048", |c| c.disk_reserve_bytes = Some(2 << 20)),
    ("audit.enable=true", |c| c.audit.enabled = true),
    ("IPAuthenticationProvider.usexforwardedfor=true", |c| {
        c.auth.trusts_forwarded_for = true;
    }),
    ("auditlog.file=audit.log", |c| c.audit.file = Some("./audit.log".into())),
    ("auditlog.file=audit.log\nlog.dir=/logs", |c| {
        c.audit.file = Some("/logs/audit.log".into())
    }),
    ("maxClientCnxns=7", |c| c.limits.max_client_cnxns = limit32(7)),
    ("maxClientCnxns=0", |c| c.limits.max_client_cnxns = None),
    ("maxClientCnxns=-1", |c| c.limits.max_client_cnxns = None),
    ("localSessionsEnabled=TRUE", |c| c.sessions.local = true),
    ("localSessionsUpgradingEnabled=true", |c| {
        c.sessions.local_upgrading = true
    }),
    ("globalOutstandingLimit=5", |c| c.limits.global_outstanding_limit = 5),
    ("maxCnxns=5", |c| c.limits.max_cnxns = limit32(5)),
    ("jute.maxbuffer=0x400000", |c| {
        c.limits.jute_max_buffer_bytes = 0x40_0000;
        c.limits.jute_extra_bytes = 0x40_0000;
    }),
    ("jute.maxbuffer.extrasize=2000", |c| c.limits.jute_extra_bytes = 2000),
    ("jute.maxbuffer.extrasize=10", |c| c.limits.jute_extra_bytes = 1024),
    ("largeRequestMaxBytes=5", |c| c.limits.large_requests.max_bytes = 5),
    ("largeRequestThreshold=5", |c| {
        c.limits.large_requests.threshold_bytes = limit32(5)
    }),
    ("largeRequestThreshold=-7", |_| {}),
    ("multiRead.maxOps=5", |c| c.limits.multi_read_max_ops = limit32(5)),
    ("multiRead.maxOps=-1", |_| {}),
    ("multiRead.maxResponseBytes=5000000000", |c| {
        c.limits.multi_read_max_response_bytes = std::num::NonZeroU64::new(5_000_000_000)
    }),
    ("multiRead.maxResponseBytes=0", |_| {}),
    ("enforceQuota=true", |c| c.znodes.enforce_quota = true),
    ("request_throttle_max_requests=5", |c| {
        c.request_throttle.max_requests = limit32(5)
    }),
    ("request_throttle_stall_time=5", |c| {
        c.request_throttle.stall_time_ms = 5
    }),
    ("request_throttle_drop_stale=false", |c| {
        c.request_throttle.drop_stale = false
    }),
    ("request_stale_latency_check=true", |c| {
        c.request_throttle.stale_latency_check = true
    }),
    ("throttled_op_wait_time=5", |c| {
        c.request_throttle.throttled_op_wait_time_ms = limit32(5);
    }),
    ("connection_throttle_tokens=5", |c| {
        c.connection_throttle.tokens = limit32(5)
    }),
    ("connection_throttle_fill_time=5", |c| {
        c.connection_throttle.fill_time_ms = 5
    }),
    ("connection_throttle_fill_count=5", |c| {
        c.connection_throttle.fill_count = 5
    }),
    ("connection_throttle_freeze_time=0", |c| {
        c.connection_throttle.freeze_time_ms = Some(0)
    }),
    ("connection_throttle_drop_increase=0.5", |c| {
        c.connection_throttle.drop_increase = 0.5
    }),
    ("connection_throttle_drop_decrease=1", |c| {
        c.connection_throttle.drop_decrease = 1.0
    }),
    ("connection_throttle_decrease_ratio=.25", |c| {
        c.connection_throttle.decrease_ratio = 0.25
    }),
    ("connection_throttle_weight_enabled=true", |c| {
        c.connection_throttle.weight_enabled = true
    }),
    ("connection_throttle_global_session_weight=5", |c| {
        c.connection_throttle.global_session_weight = 5;
    }),
    ("connection_throttle_local_session_weight=2", |c| {
        c.connection_throttle.local_session_weight = 2;
    }),
    ("connection_throttle_renew_session_weight=5", |c| {
        c.connection_throttle.renew_session_weight = 5;
    }),
    ("clientTcpKeepAlive=true", |c| c.client_tcp_keep_alive = true),
    ("nio.sessionlessCnxnTimeout=5", |c| {
        c.limits.sessionless_cnxn_timeout_ms = 5
    }),
    ("extendedTypesEnabled=true", |c| c.znodes.extended_types = true),
    ("emulate353TTLNodes=true", |c| c.znodes.emulate_353_ttl_nodes = true),
    ("znode.container.checkIntervalMs=5", |c| {
        c.znodes.container.check_interval_ms = 5
    }),
    ("znode.container.maxPerMinute=5", |c| {
        c.znodes.container.max_per_minute = 5
    }),
    ("znode.container.maxNeverUsedIntervalMs=5", |c| {
        c.znodes.container.max_never_used_ms = limit64(5);
    }),
    ("4lw.commands.whitelist=cons , ruok,", |c| {
        c.four_letter_words = FourLetterWords::from_list("cons,ruok").0;
    }),
    ("4lw.commands.whitelist=*", |c| {
        c.four_letter_words = FourLetterWords::all()
    }),
    ("readonlymode.enabled=true", |c| c.read_only_mode = true),
    ("keeper.enable=true", |c| c.keeper_enabled = true),
    ("keeper.availabilityZone=a", |c| {
        c.keeper_availability_zone = Some("a".into())
    }),
    ("preAllocSize=4", |c| c.storage.pre_alloc_bytes = limit64(4096)),
    ("preAllocSize=0", |c| c.storage.pre_alloc_bytes = None),
    ("snapCount=5", |c| c.storage.snap_count = 5),
    ("snapSizeLimitInKb=4", |c| {
        c.storage.snap_size_limit_bytes = limit64(4096)
    }),
    ("snapSizeLimitInKb=-1", |c| c.storage.snap_size_limit_bytes = None),
    ("txnLogSizeLimitInKb=4", |c| {
        c.storage.txn_log_size_limit_bytes = limit64(4096)
    }),
    ("forceSync=no", |c| c.storage.force_sync = false),
    ("forceSync=yes", |_| {}),
    ("fsync.warningthresholdms=5", |c| {
        c.storage.fsync_warning_threshold_ms = 5
    }),
    ("flushDelay=30", |c| {
        c.storage.flush_delay_ms = limit64(30);
        c.storage.max_write_queue_poll_time_ms = 10;
    }),
    ("maxWriteQueuePollTime=5", |c| {
        c.storage.max_write_queue_poll_time_ms = 5
    }),
    ("maxBatchSize=5", |c| c.storage.max_batch_size = limit32(5)),
    ("maxBatchSize=0", |c| c.storage.max_batch_size = None),
    ("snapshot.compression.method=gz", |c| {
        c.storage.snapshot_compression = SnapshotCompression::Gz;
    }),
    ("snapshot.compression.method=Snappy", |c| {
        c.storage.snapshot_compression = SnapshotCompression::Snappy;
    }),
    ("snapshot.compression.method=", |_| {}),
    ("snapshot.trust.empty=true", |c| c.storage.snapshot_trust_empty = true),
    ("serializeLastProcessedZxid.enabled=false", |c| {
        c.storage.serialize_last_processed_zxid = false;
    }),
    ("digest.enabled=False", |c| c.storage.digest = false),
    ("closeSessionTxn.enabled=false", |c| c.storage.close_session_txn = false),
    ("multi.create2Txns=true", |c| c.storage.create2_txns_in_multi = true),
    ("datadir.autocreate=false", |c| c.storage.datadir_autocreate = false),
    ("db.autocreate=false", |c| c.storage.db_autocreate = false),
    (
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        |c| c.metrics.is_enabled = true,
    ),
    ("metricsProvider.httpHost=0.0.0.0", |_| {}),
    ("metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort=0", |c| {
        c.metrics.http = Some(Listen {
            host: Some([127, 0, 0, 1].into()),
            port: 0,
        });
    }),
    ("metricsProvider.exportJvmInfo=false", |c| c.metrics.process = false),
    ("metricsProvider.names=3.10", |c| {
        c.metrics.names = MetricNames::Release310
    }),
    ("metricsProvider.httpsPort=7443", |c| {
        c.metrics.http = None;
        c.metrics.https = Some(Listen { host: None, port: 7443 });
    }),
    (
        "metricsProvider.httpsPort=7000\nmetricsProvider.httpPort=7000\nmetricsProvider.ssl.keyStore.location=/k\n\
         metricsProvider.ssl.keyStore.password=p\nmetricsProvider.ssl.keyStore.type=PKCS12\n\
         metricsProvider.ssl.trustStore.location=/t\nmetricsProvider.ssl.trustStore.password=q\n\
         metricsProvider.ssl.trustStore.type=PEM\nmetricsProvider.ssl.need.client.auth=false\n\
         metricsProvider.ssl.want.client.auth=false\nmetricsProvider.ssl.enabledProtocols=TLSv1.3\n\
         metricsProvider.ssl.ciphersuites=TLS_AES_128_GCM_SHA256",
        |c| {
            let store = |path: &str, format, password: &str| {
                Some(zebu_tls::StoreFile {
                    path: path.into(),
                    format: Some(format),
                    password: zebu_tls::Password::Given(password.into()),
                })
            };
            c.metrics.https = c.metrics.http;
            c.metrics.tls.key_store = store("/k", zebu_tls::StoreFormat::Pkcs12, "p");
            c.metrics.tls.trust_store = store("/t", zebu_tls::StoreFormat::Pem, "q");
            c.metrics.tls.client_auth = zebu_tls::ClientAuth::None;
            c.metrics.tls.versions.tls12 = false;
            c.metrics.tls.cipher_suites = Some(vec!["TLS_AES_128_GCM_SHA256".into()]);
        },
    ),
    ("autopurge.snapRetainCount=5", |c| c.purge.snap_retain_count = 5),
    ("autopurge.purgeInterval=2", |c| {
        c.purge.interval_ms = limit64(7_200_000)
    }),
    ("autopurge.purgeInterval=90s", |c| c.purge.interval_ms = limit64(90_000)),
    ("autopurge.purgeInterval=0", |_| {}),
    ("autopurge.purgeInterval=-1", |_| {}),
    ("DigestAuthenticationProvider.enabled=false", |c| {
        c.auth.digest_enabled = false
    }),
    (
        "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=",
        |c| {
            c.auth.super_digest = Some(SuperDigest::from("super:lK75jTNcA+U9vtVEw5vB51mj/w4="));
        },
    ),
    ("DigestAuthenticationProvider.digestAlg=sha-256", |c| {
        c.auth.digest_algorithm = DigestAlgorithm::Sha256;
    }),
    ("skipACL=yes", |c| c.auth.skip_acl = true),
    ("skipACL=no", |_| {}),
    ("standaloneEnabled=true", |_| {}),
    ("reconfigEnabled=true", |c| c.ensemble.reconfig_enabled = true),
    ("initLimit=5", |c| c.ensemble.init_limit_ticks = limit32(5)),
    ("syncLimit=5", |c| c.ensemble.sync_limit_ticks = limit32(5)),
    ("connectToLearnerMasterLimit=5", |c| {
        c.ensemble.connect_to_learner_master_limit_ticks = limit32(5);
    }),
    ("electionAlg=3", |_| {}),
    ("peerType=Participant", |_| {}),
    ("syncEnabled=false", |c| c.ensemble.sync_enabled = false),
    ("observer.syncEnabled=false", |c| c.ensemble.sync_enabled = false),
    ("quorumListenOnAllIPs=true", |c| {
        c.ensemble.quorum_listen_on_all_ips = true
    }),
    ("oraclePath=/o", |c| c.ensemble.oracle_path = Some("/o".into())),
    ("observerMasterPort=2191", |c| {
        c.ensemble.observer_master_port = Some(2191)
    }),
    ("observerMasterPort=0", |_| {}),
    ("multiAddress.enabled=true", |c| c.ensemble.multi_address = true),
    ("leaderServes=no", |c| c.ensemble.leader_serves = false),
    ("leaderServes=yes", |_| {}),
    ("cnxTimeout=700", |c| c.ensemble.connections.connect_timeout_ms = 700),
    ("quorumCnxnTimeoutMs=900", |c| {
        c.ensemble.connections.initial_message_timeout_ms = limit32(900);
    }),
    ("quorumCnxnTimeoutMs=-1", |_| {}),
    ("electionPortBindRetry=0", |c| {
        c.ensemble.connections.election_port_bind_retry = None;
    }),
    ("tcpKeepAlive=true", |c| c.ensemble.connections.tcp_keep_alive = true),
    ("fastleader.minNotificationInterval=50", |c| {
        c.ensemble.notifications.interval_ms_min = 50;
    }),
    ("fastleader.maxNotificationInterval=60000", |c| {
        c.ensemble.notifications.interval_ms_max = 60_000;
    }),
    ("leader.maxTimeToWaitForEpoch=300", |c| {
        c.ensemble.epoch_wait_ms_max = Some(300);
    }),
    ("leader.maxTimeToWaitForEpoch=-1", |_| {}),
    ("testingonly.initialZxid=4294967280", |c| {
        c.ensemble.initial_zxid = 0xffff_fff0
    }),
    ("leader.maxConcurrentSnapSyncs=2", |c| c.ensemble.snapshot_syncs_max = 2),
    ("leader.maxConcurrentDiffSyncs=3", |c| c.ensemble.diff_syncs_max = 3),
    ("snapshotSizeFactor=-1", |c| c.ensemble.snapshot_size_factor = -1.0),
    ("snapshotSizeFactor=0.5", |c| c.ensemble.snapshot_size_factor = 0.5),
    ("snapshotSizeFactor=2", |_| {}),
    ("commitLogCount=2000", |c| c.ensemble.commit_log_count = 2000),
    ("observer.reconnectDelayMs=80", |c| {
        c.ensemble.observer_reconnect_delay_ms = 80;
    }),
    ("observer.election.DelayMs=0", |c| {
        c.ensemble.observer_election_delay_ms = 0;
    }),
    ("follower.nodelay=false", |c| {
        c.ensemble.connections.follower_nodelay = false;
    }),
    ("leader.nodelay=false", |c| {
        c.ensemble.connections.leader_nodelay = false
    }),
    ("admin.enableServer=false", |c| c.admin.enabled = false),
    ("admin.enableServer=true", |_| {}),
    ("admin.serverAddress=localhost", |c| {
        c.admin.address = "localhost".into()
    }),
    ("admin.serverPort=0", |c| c.admin.port = 0),
    ("admin.commandURL=/zk/", |c| c.admin.command_url = "/zk".into()),
    ("admin.idleTimeout=5", |c| c.admin.idle_timeout_ms = 5),
    ("admin.portUnification=true", |c| c.admin.port_unification = true),
    ("admin.forceHttps=true", |c| c.admin.force_https = true),
    ("admin.needClientAuth=true", |c| c.admin.need_client_auth = true),
    ("admin.rateLimiterIntervalInMS=7", |c| c.admin.rate_limit_interval = 7),
    ("admin.snapshot.enabled=false", |c| c.admin.snapshot_enabled = false),
    ("admin.restore.enabled=false", |c| c.admin.restore_enabled = false),
    ("console.hostNames=ZK.example.org., *.lab", |c| {
        c.admin.console_host_names = vec!["zk.example.org".to_owned(), "*.lab".to_owned()];
    }),
    ("console.history=readers", |c| {
        c.admin.console_history = Some(ConsoleHistory::Readers)
    }),
    ("console.nodes=local", |c| {
        c.admin.console_nodes = Some(ConsoleNodes::Local)
    }),
];

/// These keys are valid only in combination with other settings or files, so they have tests of their own.
const ELSEWHERE: [&str; 4] = [
    "dynamicConfigFile",
    "ownId",
    "secureClientPort",
    "secureClientPortAddress",
];

fn key_of(line: &str) -> &str {
    line.split('=').next().unwrap_or_default()
}

#[test]
fn every_line_changes_only_its_own_field() {
    let defaults = load_lines("").config;
    for (line, change) in CHANGES {
        let loaded = load_lines(line);
        let mut expected = defaults.clone();
        expected.file.clone_from(&loaded.config.file);
        change(&mut expected);
        assert_eq!(loaded.config, expected, "{line}");
        // Expect no notices, except that one is allowed if the key:
        // - is `clientPort` or `dataDir`, which the base configuration already sets;
        // - has no effect in zebu, or none without another key; or
        // - is read by Java only as a system property.
        let key = key_of(line);
        let is_used = table::by_key(key)
            .is_some_and(|row| matches!(row.meaning, Meaning::Used(_)) && row.property != table::PropertyName::Bare);
        let is_named =
            ["clientPort", "dataDir"].contains(&key) || !is_used || table::needs::unmet(key, &expected).is_some();
        assert!(
            loaded.notices.len() <= usize::from(is_named) * line.lines().count(),
            "{line}: {:?}",
            loaded.notices
        );
    }
}

#[test]
fn every_key_of_the_configuration_is_tested() {
    let security = super::security::tested_keys();
    for row in keys().filter(|row| row.meaning.set().is_some()) {
        let name = row.name.replace(".N", ".1");
        let tried = CHANGES
            .iter()
            .any(|(line, _)| line.lines().any(|line| key_of(line) == name))
            || security.contains(&name);
        assert!(tried || ELSEWHERE.contains(&row.name), "{name}");
    }
}

#[test]
fn digest_algorithms_have_javas_names() {
    for (name, expected) in [
        ("MD5", DigestAlgorithm::Md5),
        ("SHA", DigestAlgorithm::Sha1),
        ("sha1", DigestAlgorithm::Sha1),
        ("SHA-1", DigestAlgorithm::Sha1),
        ("SHA-224", DigestAlgorithm::Sha224),
        ("SHA-384", DigestAlgorithm::Sha384),
        ("SHA512", DigestAlgorithm::Sha512),
        ("SHA3-256", DigestAlgorithm::Sha3_256),
    ] {
        let loaded = load_lines(&format!("DigestAuthenticationProvider.digestAlg={name}"));
        assert_eq!(loaded.config.auth.digest_algorithm, expected, "{name}");
    }
}

#[test]
fn super_users_are_collected_in_file_order() {
    let config = load_lines("superUser.2=b\nsuperUser=a\nsuperUser.1=c").config;
    assert_eq!(config.auth.super_users, ["b", "a", "c"]);
}

#[test]
fn linearizable_reads_switch_read_only_mode_off_with_a_notice() {
    let loaded = load_lines("linearizableReads=true\nreadonlymode.enabled=true");
    assert!(loaded.config.linearizable_reads && !loaded.config.read_only_mode);
    let notices: Vec<_> = loaded.notices.iter().map(ToString::to_string).collect();
    let is_named = |notice: &String| notice.contains("using false instead: with linearizableReads");
    assert!(notices.iter().any(is_named), "{notices:?}");
}

#[test]
fn read_only_mode_always_allows_isro() {
    let config = load_lines("4lw.commands.whitelist=ruok\nreadonlymode.enabled=true").config;
    assert_eq!(
        config.four_letter_words.iter().collect::<Vec<_>>(),
        ["isro", "ruok", "srvr"]
    );
}

#[test]
fn values_that_java_corrects_are_corrected_with_a_notice() {
    for (line, notice) in [
        (
            "snapCount=1",
            "\"snapCount\" is \"1\"; using 2 instead: it must be 2 or more",
        ),
        (
            "autopurge.snapRetainCount=-4",
            "\"autopurge.snapRetainCount\" is \"-4\"; using 3 instead: at least three snapshots are kept",
        ),
        (
            "largeRequestMaxBytes=0",
            "\"largeRequestMaxBytes\" is \"0\"; using 104857600 instead: it must be more than 0",
        ),
        (
            "connection_throttle_global_session_weight=-1",
            "\"connection_throttle_global_session_weight\" is \"-1\"; using 3 instead: it must be more than 0",
        ),
        (
            "forceSync=false",
            "\"forceSync\" is \"false\", which means \"yes\", as in Java ZooKeeper; only \"no\" changes it",
        ),
        (
            "skipACL=true",
            "\"skipACL\" is \"true\", which means \"no\", as in Java ZooKeeper; only \"yes\" changes it",
        ),
        (
            "4lw.commands.whitelist=ruok,rouk",
            "\"rouk\" is not a four-letter word and was ignored",
        ),
        (
            "4lw.commands.whitelist=stat ruok",
            "\"stat ruok\" is not a four-letter word and was ignored; write commas between the words, and no quotes",
        ),
    ] {
        let mut notices = load_lines(line).notices;
        notices.retain(|notice| !notice.contains("has no effect"));
        assert_eq!(notices, [format!("zoo.cfg:3: {notice}")], "{line}");
    }
    assert_eq!(load_lines("snapCount=1").config.storage.snap_count, 2);
    assert!(load_lines("forceSync=false").config.storage.force_sync);
    assert!(!load_lines("skipACL=true").config.auth.skip_acl);
}

#[test]
fn local_session_never_costs_more_than_a_global_one() {
    let loaded = load_lines(
        "connection_throttle_local_session_weight=5\nconnection_throttle_tokens=100\nconnection_throttle_weight_enabled=true",
    );
    let throttle = loaded.config.connection_throttle;
    assert_eq!((throttle.global_session_weight, throttle.renew_session_weight), (5, 5));
    assert_eq!(
        loaded.notices,
        [
            "default: \"connection_throttle_global_session_weight\" is \"3\"; using 5 instead: a local session must not cost more",
            "default: \"connection_throttle_renew_session_weight\" is \"2\"; using 5 instead: a local session must not cost more",
        ]
    );
}

#[test]
fn the_super_digest_is_kept_out_of_logs() {
    let config = load_lines("DigestAuthenticationProvider.superDigest=super:secret").config;
    assert!(!format!("{config:?}").contains("secret"));
    let digest = config.auth.super_digest.expect("the digest is set");
    assert_eq!(digest.as_str(), "super:secret");
}

#[test]
fn collector_of_spans_may_come_from_the_environment() {
    let load = |collector: &str, line: &str| {
        let variable = |name: &str| (name == "OTEL_EXPORTER_OTLP_ENDPOINT").then(|| collector.to_owned());
        load_with(
            &format!("{MINIMUM}{line}"),
            &SystemProperties::from_environment(variable),
        )
    };
    let endpoint = |loaded: Loaded| loaded.config.spans.endpoint;
    assert_eq!(
        endpoint(load("http://c:4318", "")).as_deref(),
        Some("http://c:4318/v1/traces")
    );
    let line = "otlp.endpoint=http://[::1]:1/x";
    assert_eq!(
        endpoint(load("http://c:4318", line)).as_deref(),
        Some("http://[::1]:1/x/v1/traces")
    );
    // A password in the OTLP collector's URL must never reach the log. The server logs the URL whether it is valid or
    // not, so check both cases.
    assert_eq!(
        endpoint(load("http://ann:secret@c", "")).as_deref(),
        Some("http://c/v1/traces")
    );
    let notices = load("https://ann:secret@c", "").notices;
    assert!(!notices[0].contains("secret"), "{notices:?}");
    assert_eq!(endpoint(load("", "")), None);
    let unusable = load("https://c", "");
    assert!(
        unusable.notices[0].starts_with("OTEL_EXPORTER_OTLP_ENDPOINT: "),
        "{:?}",
        unusable.notices
    );
    assert_eq!(endpoint(unusable), None);
}
