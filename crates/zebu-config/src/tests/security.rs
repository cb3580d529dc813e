//! Tests how TLS and SASL settings are parsed. The checks for missing key stores and similar mistakes are tested in
//! `load/protection.rs`.

use zebu_tls::{ClientAuth, HostNames, Mismatch, Password, StoreFile, StoreFormat, TlsSettings, Versions};

use super::{MINIMUM, in_file, strip};
use crate::load::reading;
use crate::model::sections::limit32;
use crate::*;

/// Reads a configuration file that consists of the lines in `MINIMUM` followed by `text`. Skips the final security
/// checks, such as whether the required key stores are configured.
pub(super) fn read(text: &str) -> Result<(Config, Vec<String>), String> {
    let text = format!("{MINIMUM}{text}");
    let (read, dir) = in_file(&text, |path| reading::read(Some(path), &SystemProperties::default()));
    let (draft, _) = read.map_err(|error| strip(&error.to_string(), &dir))?;
    let notices = draft.notices.iter().map(|notice| strip(&notice.to_string(), &dir));
    Ok((draft.config, notices.collect()))
}

/// Configuration file lines, paired with the change they should make to the default configuration.
type Change = (&'static str, fn(&mut Config));
type TlsChange = (&'static str, fn(&mut TlsSettings));

fn store(path: &str) -> StoreFile {
    StoreFile {
        path: path.into(),
        format: None,
        password: Password::None,
    }
}

fn pem_with_password_file(path: &str) -> StoreFile {
    StoreFile {
        format: Some(StoreFormat::Pem),
        password: Password::File("/p".into()),
        ..store(path)
    }
}

/// Test cases for TLS settings that exist in two versions: `ssl.*` for clients and `ssl.quorum.*` for connections
/// between servers. Each case is run with both prefixes.
const BOTH: &[TlsChange] = &[
    ("keyStore.location=/k", |tls| tls.key_store = Some(store("/k"))),
    ("keyStore.location=", |_| {}),
    ("keyStore.password=secret", |_| {}),
    ("keyStore.location=/k\nPREFIXkeyStore.password=a\\\\b c", |tls| {
        tls.key_store = Some(StoreFile {
            password: Password::Given("a\\b c".into()),
            ..store("/k")
        });
    }),
    (
        "keyStore.passwordPath=/p\nPREFIXkeyStore.location=/k\nPREFIXkeyStore.password=x",
        |tls| {
            tls.key_store = Some(StoreFile {
                password: Password::File("/p".into()),
                ..store("/k")
            });
        },
    ),
    ("keyStore.type=pkcs12\nPREFIXkeyStore.location=/k.jks", |tls| {
        tls.key_store = Some(StoreFile {
            format: Some(StoreFormat::Pkcs12),
            ..store("/k.jks")
        });
    }),
    ("trustStore.location=/t", |tls| tls.trust_store = Some(store("/t"))),
    ("trustStore.password=secret", |_| {}),
    ("trustStore.passwordPath=/p\nPREFIXtrustStore.location=/t", |tls| {
        tls.trust_store = Some(StoreFile {
            password: Password::File("/p".into()),
            ..store("/t")
        });
    }),
    ("trustStore.type=PEM\nPREFIXtrustStore.location=/t", |tls| {
        tls.trust_store = Some(StoreFile {
            format: Some(StoreFormat::Pem),
            ..store("/t")
        });
    }),
    ("client.keyStore.location=/k", |tls| {
        tls.client_key_store = Some(store("/k"))
    }),
    ("server.trustStore.location=/t", |tls| {
        tls.server_trust_store = Some(store("/t"))
    }),
    ("client.keyStore.password=secret", |_| {}),
    ("server.trustStore.password=secret", |_| {}),
    (
        "client.keyStore.passwordPath=/p\nPREFIXclient.keyStore.type=PEM\nPREFIXclient.keyStore.location=/k",
        |tls| tls.client_key_store = Some(pem_with_password_file("/k")),
    ),
    (
        "server.trustStore.passwordPath=/p\nPREFIXserver.trustStore.type=PEM\nPREFIXserver.trustStore.location=/t",
        |tls| tls.server_trust_store = Some(pem_with_password_file("/t")),
    ),
    ("enabledProtocols=TLSv1.2, TLSv1.3", |_| {}),
    ("enabledProtocols=TLSv1.1,TLSv1.2", |tls| tls.versions.tls13 = false),
    ("enabledProtocols=TLSv1.3\nPREFIXprotocol=TLSv1.2", |tls| {
        tls.versions.tls12 = false;
    }),
    ("protocol=TLSv1.2", |tls| tls.versions.tls13 = false),
    ("protocol=TLS", |_| {}),
    ("ciphersuites=TLS_AES_256_GCM_SHA384 , TLS_AES_128_GCM_SHA256,", |tls| {
        let names = ["TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256"];
        tls.cipher_suites = Some(names.map(str::to_owned).to_vec());
    }),
    ("clientAuth=None", |tls| tls.client_auth = ClientAuth::None),
    ("clientAuth=want", |tls| tls.client_auth = ClientAuth::Want),
    ("clientAuth=NEED", |_| {}),
    ("crl=TRUE", |tls| tls.crl = true),
    ("crl.location=/c", |tls| {
        tls.crl = true;
        tls.crl_file = Some("/c".into());
    }),
    ("crl=false\nPREFIXcrl.location=/c", |_| {}),
    ("ocsp=true", |tls| tls.ocsp = true),
];

const CHANGES: &[Change] = &[
    ("client.portUnification=true", |c| c.client_tls.port_unification = true),
    ("ssl.protocol=TLSv1.3", |c| c.client_tls.settings.versions.tls12 = false),
    ("ssl.authProvider=x509", |_| {}),
    ("ssl.hostnameVerification=false", |c| {
        c.client_tls.settings.host_names.of_servers = Mismatch::Ignored;
    }),
    ("ssl.clientHostnameVerification=true", |c| {
        c.client_tls.settings.host_names.of_clients = Mismatch::Refused;
    }),
    ("X509AuthenticationProvider.superUser=CN=a\\\\,b,O=c", |c| {
        c.auth.x509_super_user = Some("CN=a\\,b,O=c".to_owned());
    }),
    ("netty.server.outstandingHandshake.limit=5", |c| {
        c.client_tls.handshakes_max = limit32(5);
    }),
    ("netty.server.outstandingHandshake.limit=-1", |_| {}),
    ("sslQuorum=True", |c| c.ensemble.tls.enabled = true),
    ("sslQuorum=false", |_| {}),
    ("portUnification=true", |c| c.ensemble.tls.port_unification = true),
    ("ssl.quorum.protocol=TLSv1.3", |_| {}),
    ("ssl.quorum.hostnameVerification=false", |c| {
        c.ensemble.tls.settings.host_names = HostNames {
            of_servers: Mismatch::Ignored,
            of_clients: Mismatch::Ignored,
        };
    }),
    ("ssl.quorum.clientHostnameVerification=true", |c| {
        c.ensemble.tls.settings.host_names.of_clients = Mismatch::Refused;
    }),
    ("ssl.quorum.allowReverseDnsLookup=False", |c| {
        c.ensemble.tls.allows_reverse_lookup = false;
    }),
    ("ssl.quorum.handshakeDetectionTimeoutMillis=70", |c| {
        c.ensemble.tls.detection_timeout_ms = 70;
    }),
    ("ssl.quorum.context.supplier.class=", |_| {}),
    ("fips-mode=true", |c| c.sasl.digest_md5 = false),
    (
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        |c| {
            c.sasl.acl_scheme = true;
        },
    ),
    (
        "authProvider.x=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
        |c| c.auth.x509_scheme = true,
    ),
    (
        "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider\n\
         enforce.auth.enabled=true\nenforce.auth.schemes=x509",
        |c| {
            c.auth.x509_scheme = true;
            c.auth.enforced_schemes = Some(vec!["x509".to_owned()]);
        },
    ),
    (
        "authProvider.e=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\nensembleAuthName=a, b",
        |c| c.auth.ensemble_names = Some(vec!["a".to_owned(), "b".to_owned()]),
    ),
    ("ensembleAuthName=a", |_| {}),
    ("java.security.auth.login.config=/j", |c| {
        c.sasl.jaas_file = Some("/j".into())
    }),
    ("java.security.auth.login.config==file:/j", |c| {
        c.sasl.jaas_file = Some("/j".into());
    }),
    ("java.security.auth.login.config=file:///j", |c| {
        c.sasl.jaas_file = Some("/j".into());
    }),
    ("sasl.serverconfig=S", |c| c.sasl.section = "S".to_owned()),
    ("sasl.serverconfig=", |_| {}),
    ("superUser=CN=admin", |c| {
        c.auth.super_users = vec!["CN=admin".to_owned()]
    }),
    ("superUser.1=one", |c| c.auth.super_users = vec!["one".to_owned()]),
    ("SASLAuthenticationProvider.superPassword=p", |c| {
        c.sasl.super_password = Some("p".into());
    }),
    ("digest.checkPasswords=true", |c| c.auth.checks_passwords = true),
    ("acl.inherit=true", |c| c.auth.inherits_acls = true),
    ("sasl.protectRoot=true", |c| c.sasl.protects_root = true),
    ("letAnySaslUserDoX=x", |c| c.sasl.any_user_id = Some("x".to_owned())),
    ("allowSaslFailedClients=true", |c| {
        c.auth.allow_sasl_failed_clients = true
    }),
    ("enforce.auth.enabled=false", |_| {}),
    ("enforce.auth.enabled=true\nenforce.auth.schemes=digest, ip", |c| {
        c.auth.enforced_schemes = Some(vec!["digest".to_owned(), "ip".to_owned()]);
    }),
    (
        "sessionRequireClientSASLAuth=true\nenforce.auth.enabled=false\nenforce.auth.schemes=digest\n\
         authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        |c| {
            c.auth.enforced_schemes = Some(vec!["sasl".to_owned()]);
            c.sasl.acl_scheme = true;
        },
    ),
    ("java.security.krb5.conf=/k", |c| {
        c.sasl.kerberos.config_file = Some("/k".into());
    }),
    ("java.security.krb5.realm=HOME", |c| {
        c.sasl.kerberos.default_realm = Some("HOME".to_owned());
    }),
    ("java.security.krb5.kdc=kdc1:kdc2", |c| {
        c.sasl.kerberos.kdcs = vec!["kdc1".to_owned(), "kdc2".to_owned()];
    }),
    ("requireKerberosConfig=true", |c| {
        c.sasl.kerberos.requires_config_file = true;
    }),
    ("kerberos.removeHostFromPrincipal=true", |c| {
        c.sasl.kerberos.removes_host = true;
    }),
    ("kerberos.removeRealmFromPrincipal=true", |c| {
        c.sasl.kerberos.removes_realm = true;
    }),
    ("kerberos.removeRealmFromPrincipal=True", |_| {}),
    ("kerberos.canonicalizeHostNames=true", |c| {
        c.sasl.kerberos.canonicalizes_hosts = true;
    }),
    ("security.auth_to_local=RULE:[1:$1] DEFAULT", |c| {
        c.sasl.kerberos.auth_to_local = "RULE:[1:$1] DEFAULT".to_owned();
    }),
    (
        "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\nquorum.auth.serverRequireSasl=true",
        |c| {
            let sasl = &mut c.ensemble.sasl;
            (sasl.enabled, sasl.learner_requires, sasl.server_requires) = (true, true, true);
        },
    ),
    ("quorum.auth.server.saslLoginContext=S", |c| {
        c.ensemble.sasl.server_section = "S".to_owned();
    }),
    ("quorum.auth.learner.saslLoginContext=L", |c| {
        c.ensemble.sasl.learner_section = "L".to_owned();
    }),
    ("quorum.auth.kerberos.servicePrincipal=zk/_HOST", |c| {
        c.ensemble.sasl.service_principal = "zk/_HOST".to_owned();
    }),
];

/// Returns the keys that this module tests.
pub(super) fn tested_keys() -> Vec<String> {
    let both = BOTH.iter().flat_map(|(lines, _)| {
        ["ssl.", "ssl.quorum."].map(|prefix| format!("{prefix}{}", lines.replace("PREFIX", prefix)))
    });
    let lines = CHANGES.iter().map(|(lines, _)| (*lines).to_owned()).chain(both);
    let keys = lines.flat_map(|lines| {
        let keys = lines
            .lines()
            .filter_map(|line| line.split('=').next())
            .map(str::to_owned);
        keys.collect::<Vec<_>>()
    });
    keys.collect()
}

#[track_caller]
fn check(lines: &str, change: impl FnOnce(&mut Config)) {
    let (config, _) = read(lines).unwrap();
    let mut expected = read("").unwrap().0;
    expected.file.clone_from(&config.file);
    change(&mut expected);
    assert_eq!(config, expected, "{lines}");
}

#[test]
fn lines_for_tls_and_sasl_change_only_their_own_field() {
    for (lines, change) in CHANGES {
        check(lines, change);
    }
    for (lines, change) in BOTH {
        let lines = |prefix: &str| format!("{prefix}{}", lines.replace("PREFIX", prefix));
        check(&lines("ssl."), |config| change(&mut config.client_tls.settings));
        check(&lines("ssl.quorum."), |config| {
            change(&mut config.ensemble.tls.settings)
        });
    }
}

#[test]
fn names_in_certificates_of_servers_are_enforced_only_if_the_file_asks_for_it() {
    use Mismatch::{Ignored, Logged, Refused};
    for (lines, of_servers, of_clients) in [
        ("", Logged, Logged),
        ("fips-mode=true", Logged, Logged),
        ("fips-mode=false", Refused, Refused),
        ("ssl.quorum.hostnameVerification=true", Refused, Refused),
        ("ssl.quorum.hostnameVerification=false", Ignored, Ignored),
        (
            "ssl.quorum.hostnameVerification=false\nfips-mode=false",
            Ignored,
            Ignored,
        ),
        ("ssl.quorum.clientHostnameVerification=true", Logged, Refused),
        ("ssl.quorum.clientHostnameVerification=false", Logged, Ignored),
        (
            "ssl.quorum.hostnameVerification=true\nssl.quorum.clientHostnameVerification=false",
            Refused,
            Ignored,
        ),
        (
            "ssl.quorum.hostnameVerification=false\nssl.quorum.clientHostnameVerification=true",
            Ignored,
            Ignored,
        ),
    ] {
        let names = read(lines).unwrap().0.ensemble.tls.settings.host_names;
        assert_eq!(names, HostNames { of_servers, of_clients }, "{lines}");
    }
}

#[test]
fn switch_for_a_protection_must_be_true_or_false() {
    for key in [
        "ssl.hostnameVerification",
        "ssl.quorum.hostnameVerification",
        "ssl.quorum.clientHostnameVerification",
        "ssl.crl",
        "ssl.quorum.ocsp",
        "client.portUnification",
        "fips-mode",
        "enforce.auth.enabled",
        "sessionRequireClientSASLAuth",
        "sslQuorum",
        "quorum.auth.enableSasl",
        "linearizableReads",
    ] {
        for value in ["yes", "1", "", "true # on"] {
            let refused = read(&format!("{key}={value}")).unwrap_err();
            assert!(
                refused.starts_with(&format!("zoo.cfg:3: {key}={value}: allowed: true or false")),
                "{refused}"
            );
        }
    }
}

#[test]
fn invalid_values_for_tls_and_sasl_are_refused_with_the_allowed_ones() {
    let formats = "PKCS12, JKS or PEM; convert a BCFKS store to PKCS12 with keytool -importkeystore";
    let versions = "TLSv1.2, TLSv1.3, or both with a comma between them";
    let providers = "org.apache.zookeeper.server.auth.NAMEAuthenticationProvider, where NAME is SASL, X509, Digest, \
                     IP or Ensemble; zebu cannot load other Java classes";
    for (line, allowed) in [
        ("ssl.keyStore.type=BCFKS", formats),
        ("ssl.quorum.trustStore.type=x", formats),
        ("ssl.enabledProtocols=TLSv1.1", versions),
        ("ssl.enabledProtocols=TLS1.3", versions),
        ("ssl.quorum.protocol=TLSv1", versions),
        ("ssl.clientAuth=required", "none, want or need"),
        ("ssl.crl.location=", "a file"),
        ("ssl.authProvider=other", "x509, because zebu cannot load Java classes"),
        ("authProvider.1=com.example.Provider", providers),
        (
            "authProvider.1=org.apache.zookeeper.server.auth.KeyAuthenticationProvider",
            providers,
        ),
        (
            "ssl.quorum.context.supplier.class=com.example.Supplier",
            "nothing, because zebu cannot load Java classes; name key and trust store instead",
        ),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=digest,kerberos",
            "digest, ip, sasl, x509",
        ),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=x509",
            "x509 only with a secureClientPort",
        ),
        (
            "sessionRequireClientSASLAuth=true",
            "false, or true with a line authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        ),
    ] {
        let (count, last) = (2 + line.lines().count(), line.lines().last().unwrap());
        assert_eq!(
            read(line).unwrap_err(),
            format!("zoo.cfg:{count}: {last}: allowed: {allowed}")
        );
    }
}

#[test]
fn passwords_are_kept_out_of_logs_and_errors() {
    let lines = "ssl.keyStore.location=/k\nssl.keyStore.password=hunter2\nssl.quorum.trustStore.location=/t\n\
                 ssl.quorum.trustStore.password=hunter2\nSASLAuthenticationProvider.superPassword=hunter2\n\
                 ssl.trustStore.pasword=hunter2\nssl.keyStore.password=hunter2\nzookeeper.ssl.trustStore.password=hunter2\n";
    let (config, notices) = read(lines).unwrap();
    assert!(!format!("{config:?}").contains("hunter2"));
    assert!(!notices.concat().contains("hunter2"), "{notices:?}");
    let mut properties = SystemProperties::from_environment(|name| {
        (name == "JVMFLAGS")
            .then(|| "-Dzookeeper.ssl.keyStore.password=hunter2 -Dssl.trustStore.password=hunter2".to_owned())
    });
    properties.add_argument("ssl.keyStore.password=hunter2x");
    let loaded = super::load_with(MINIMUM, &properties);
    assert!(!loaded.notices.concat().contains("hunter2"), "{:?}", loaded.notices);
}

#[test]
fn password_in_a_shell_file_reaches_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("zoo.cfg");
    std::fs::write(&file, format!("{MINIMUM}ssl.quorum.keyStore.location=/k\n")).unwrap();
    std::fs::write(
        dir.path().join("java.env"),
        r#"STORE_PASSWORD='hunter\2'
JVMFLAGS="-Dzookeeper.ssl.quorum.keyStore.password=\"it's\\$STORE_PASSWORD"
"#,
    )
    .unwrap();
    let (draft, _) = reading::read(Some(&file), &SystemProperties::default()).unwrap();
    let store = draft.config.ensemble.tls.settings.key_store.unwrap();
    assert_eq!(store.password, Password::Given(r#""it's\hunter\2"#.into()));
}

#[test]
fn defaults_offer_both_versions_and_need_certificates() {
    let config = read("").unwrap().0;
    for tls in [&config.client_tls.settings, &config.ensemble.tls.settings] {
        assert_eq!(
            tls.versions,
            Versions {
                tls12: true,
                tls13: true
            }
        );
        assert_eq!(tls.client_auth, ClientAuth::Need);
        assert_eq!((tls.crl, tls.ocsp), (false, false));
    }
    assert!(config.sasl.digest_md5);
}

#[test]
fn system_properties_are_kept_for_the_jaas_file() {
    let mut properties = SystemProperties::default();
    properties.add_argument("zk.host=h1");
    assert!(Config::load(None, &properties).unwrap().0.sasl.properties.is_empty());
    properties.add_argument("java.security.auth.login.config=/jaas.conf");
    let (config, _) = Config::load(None, &properties).unwrap();
    assert_eq!(config.sasl.properties["zk.host"].reveal(), "h1");
}
