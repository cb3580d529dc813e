//! What each key depends on. A key that is not listed here has its effect by itself.

use crate::model::server::Config;

/// Keys that have no effect unless a feature is on.
pub(crate) struct Need {
    /// `*` at the end stands for any rest.
    keys: &'static [&'static str],
    /// The key that turns the feature on. Whoever has set it to off knows about the feature, and gets no warning. `None` if
    /// there is never a warning.
    pub(crate) switch: Option<&'static str>,
    is_met: fn(&Config) -> bool,
    pub(crate) why: &'static str,
}

const STANDALONE: &str = "a standalone server has no connections to other servers";

/// The first need of a key that is not met is reported.
pub(crate) static NEEDS: &[Need] = &[
    // ZooKeeper's sample file has some of these for a standalone server.
    Need {
        keys: &[
            "cnxTimeout",
            "connectToLearnerMasterLimit",
            "electionPortBindRetry",
            "fastleader.*",
            "follower.nodelay",
            "holdClientsMs",
            "initLimit",
            "leader.*",
            "leaderServes",
            "localSessions*",
            "multiAddress.enabled",
            "observer*",
            "oraclePath",
            "portUnification",
            "quorum*",
            "reconfigEnabled",
            "setAsideData",
            "silenceLimitMs",
            "snapshotSizeFactor",
            "sslQuorum",
            "syncEnabled",
            "syncLimit",
            "tcpKeepAlive",
        ],
        switch: None,
        is_met: Config::is_distributed,
        why: STANDALONE,
    },
    Need {
        keys: &["ssl.quorum.*"],
        switch: None,
        is_met: |config| config.is_distributed() || config.admin.accepts_tls(),
        why: STANDALONE,
    },
    Need {
        keys: &["ssl.quorum.*"],
        switch: Some("sslQuorum"),
        is_met: |config| config.ensemble.tls.accepts_tls() || config.admin.accepts_tls(),
        why: "no connection between servers uses TLS, which sslQuorum=true turns on",
    },
    Need {
        keys: &["quorum.auth.*"],
        switch: Some("quorum.auth.enableSasl"),
        is_met: |config| config.ensemble.sasl.enabled,
        why: "no connection between servers uses SASL, which quorum.auth.enableSasl=true turns on",
    },
    Need {
        keys: &[
            "ssl.authProvider",
            "ssl.c*",
            "ssl.enabledProtocols",
            "ssl.h*",
            "ssl.keyStore.*",
            "ssl.ocsp",
            "ssl.protocol",
            "ssl.server.*",
            "ssl.trustStore.*",
            "X509AuthenticationProvider.superUser",
            "netty.server.outstandingHandshake.limit",
        ],
        switch: Some("secureClientPort"),
        is_met: uses_client_tls,
        why: "no port for clients uses TLS, which secureClientPort turns on",
    },
    Need {
        keys: &[
            "allowSaslFailedClients",
            "java.security.krb5.*",
            "kerberos.*",
            "letAnySaslUserDoX",
            "requireKerberosConfig",
            "sasl.serverconfig",
            "SASLAuthenticationProvider.*",
            "security.*",
            "superUser*",
        ],
        switch: Some("java.security.auth.login.config"),
        is_met: |config| config.sasl.jaas_file.is_some(),
        why: "there is no SASL without a JAAS file, which java.security.auth.login.config names",
    },
    Need {
        keys: &["ensembleAuthName"],
        switch: Some("authProvider.ensemble"),
        is_met: |config| config.auth.ensemble_names.is_some(),
        why: "it needs a line authProvider.ensemble=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
    },
    Need {
        keys: &["enforce.auth.schemes"],
        switch: Some("enforce.auth.enabled"),
        is_met: |config| config.auth.enforced_schemes.is_some(),
        why: "no scheme is enforced without enforce.auth.enabled=true",
    },
    Need {
        keys: &["DigestAuthenticationProvider.*"],
        switch: Some("DigestAuthenticationProvider.enabled"),
        is_met: |config| config.auth.digest_enabled,
        why: "DigestAuthenticationProvider.enabled=false turns the scheme digest off",
    },
    Need {
        keys: &["metricsProvider.*"],
        switch: Some("metricsProvider.className"),
        is_met: |config| config.metrics.is_enabled,
        why: "there is no port for Prometheus without \
              metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
    },
    Need {
        keys: &["metricsProvider.ssl.*"],
        switch: Some("metricsProvider.httpsPort"),
        is_met: |config| config.metrics.https.is_some(),
        why: "there is no port with TLS without metricsProvider.httpsPort",
    },
    Need {
        keys: &["admin.*", "IPAuthenticationProvider.usexforwardedfor"],
        switch: Some("admin.enableServer"),
        is_met: |config| config.admin.enabled,
        why: "admin.enableServer=false turns the admin port off",
    },
    Need {
        keys: &["auditlog.file"],
        switch: Some("audit.enable"),
        is_met: |config| config.audit.enabled,
        why: "there is no audit log without audit.enable=true",
    },
    Need {
        keys: &["otlp.sampleRate"],
        switch: Some("otlp.endpoint"),
        is_met: |config| config.spans.endpoint.is_some(),
        why: "no write is traced without otlp.endpoint",
    },
    Need {
        keys: &["autopurge.snapRetainCount"],
        switch: Some("autopurge.purgeInterval"),
        is_met: |config| config.purge.interval_ms.is_some(),
        why: "the server deletes no old files unless autopurge.purgeInterval is more than 0",
    },
    Need {
        keys: &["connection_throttle_*"],
        switch: Some("connection_throttle_tokens"),
        is_met: |config| config.connection_throttle.tokens.is_some(),
        why: "new connections are not throttled without connection_throttle_tokens",
    },
    Need {
        keys: &[
            "connection_throttle_global_session_weight",
            "connection_throttle_local_session_weight",
            "connection_throttle_renew_session_weight",
        ],
        switch: Some("connection_throttle_weight_enabled"),
        is_met: |config| config.connection_throttle.weight_enabled,
        why: "each connection takes one token without connection_throttle_weight_enabled=true",
    },
    Need {
        keys: &["connection_throttle_drop_*", "connection_throttle_decrease_ratio"],
        switch: Some("connection_throttle_freeze_time"),
        is_met: |config| config.connection_throttle.freeze_time_ms.is_some(),
        why: "no connection is refused at random without connection_throttle_freeze_time",
    },
    Need {
        keys: &[
            "request_stale_latency_check",
            "request_throttle_drop_stale",
            "throttled_op_wait_time",
        ],
        switch: Some("request_throttle_max_requests"),
        is_met: |config| config.request_throttle.max_requests.is_some(),
        why: "no request is throttled without request_throttle_max_requests",
    },
    Need {
        keys: &["largeRequestMaxBytes"],
        switch: Some("largeRequestThreshold"),
        is_met: |config| config.limits.large_requests.threshold_bytes.is_some(),
        why: "no request counts as large without largeRequestThreshold",
    },
    Need {
        keys: &["localSessionsUpgradingEnabled"],
        switch: Some("localSessionsEnabled"),
        is_met: |config| config.sessions.local,
        why: "there are no local sessions without localSessionsEnabled=true",
    },
    Need {
        keys: &["emulate353TTLNodes"],
        switch: Some("extendedTypesEnabled"),
        is_met: |config| config.znodes.extended_types,
        why: "there are no TTL znodes without extendedTypesEnabled=true",
    },
    Need {
        keys: &["keeper.availabilityZone"],
        switch: Some("keeper.enable"),
        is_met: |config| config.keeper_enabled,
        why: "no client learns the zone without keeper.enable=true",
    },
];

pub(crate) fn uses_client_tls(config: &Config) -> bool {
    config.secure_client.is_some() || config.client_tls.port_unification
}

/// Returns why `key` has no effect in `config`.
pub(crate) fn unmet(key: &str, config: &Config) -> Option<&'static Need> {
    NEEDS.iter().find(|need| need.covers(key) && !(need.is_met)(config))
}

impl Need {
    fn covers(&self, key: &str) -> bool {
        self.switch != Some(key) && self.keys.iter().any(|pattern| matches(pattern, key))
    }
}

fn matches(pattern: &str, key: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == key, |start| key.starts_with(start))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::table::{Meaning, by_key, keys};
    use crate::{Level, SystemProperties};

    /// Turns every feature on. Each line is the switch of a need, or needed by such a line.
    const ALL_ON: &str = "\
        sslQuorum=true\nssl.quorum.keyStore.location=k\nssl.quorum.trustStore.location=t\nquorum.auth.enableSasl=true\n\
        secureClientPort=2281\nssl.keyStore.location=k\nssl.trustStore.location=t\njava.security.auth.login.config=j\n\
        authProvider.ensemble=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\n\
        enforce.auth.enabled=true\nenforce.auth.schemes=ip\nmetricsProvider.httpsPort=7001\n\
        metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
        audit.enable=true\notlp.endpoint=http://collector:4318\nautopurge.purgeInterval=1\nconnection_throttle_tokens=9\n\
        connection_throttle_weight_enabled=true\nconnection_throttle_freeze_time=9\nrequest_throttle_max_requests=9\n\
        largeRequestThreshold=9\nlocalSessionsEnabled=true\nextendedTypesEnabled=true\nkeeper.enable=true\n";
    const ENSEMBLE: &str = "initLimit=5\nsyncLimit=5\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";

    /// Returns the configuration, and the level of each notice about a key without effect.
    fn load(lines: &str) -> (Config, Vec<Level>) {
        let dir = tempfile::tempdir().unwrap();
        let (file, data) = (dir.path().join("zoo.cfg"), dir.path().display());
        fs::write(dir.path().join("myid"), "1").unwrap();
        fs::write(&file, format!("clientPort=2181\ndataDir={data}\n{lines}")).unwrap();
        let (config, notices) = Config::load(Some(&file), &SystemProperties::default()).unwrap();
        let idle = notices.iter().filter(|it| it.to_string().contains("has no effect"));
        (config, idle.map(crate::Notice::level).collect())
    }

    #[test]
    fn every_need_has_keys_and_is_met_only_with_its_feature() {
        let (on, reported) = load(&format!("{ENSEMBLE}{ALL_ON}"));
        assert_eq!(reported, []);
        let (off, _) = load("admin.enableServer=false\nDigestAuthenticationProvider.enabled=false");
        for need in NEEDS {
            assert!((need.is_met)(&on) && !(need.is_met)(&off), "{}", need.why);
            assert!(
                need.switch
                    .is_none_or(|key| by_key(key).is_some() && need.why.contains(key))
            );
            for pattern in need.keys {
                let mut used = keys().filter(|row| matches!(row.meaning, Meaning::Used(_)));
                assert!(used.any(|row| matches(pattern, row.name)), "{pattern}");
            }
        }
    }

    #[test]
    fn every_key_for_tls_depends_on_a_port_with_tls() {
        let (plain, _) = load(ENSEMBLE);
        for row in keys().filter(|row| row.name.contains("ssl.") && matches!(row.meaning, Meaning::Used(_))) {
            assert!(unmet(row.name, &plain).is_some(), "{}", row.name);
        }
    }

    #[test]
    fn key_without_effect_is_a_warning_unless_its_feature_was_turned_off_on_purpose() {
        for (lines, expected) in [
            ("metricsProvider.httpPort=7000", Level::Warning),
            ("autopurge.snapRetainCount=5", Level::Warning),
            ("autopurge.snapRetainCount=5\nautopurge.purgeInterval=0", Level::Info),
            ("admin.enableServer=false\nadmin.serverPort=8081", Level::Info),
            ("initLimit=10", Level::Info),
        ] {
            assert_eq!(load(lines).1, [expected], "{lines}");
        }
    }
}
