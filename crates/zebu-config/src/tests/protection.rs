//! Tests that the server refuses to start if an enabled security feature lacks a file that it needs. Settings for
//! disabled features produce notices.

use std::fs;
use std::path::Path;

use crate::load::reading;
use crate::*;

/// Loads a configuration that contains `lines`, for a member of a three-server ensemble. Returns the notices or the
/// error.
fn member(lines: &str) -> Result<Vec<String>, String> {
    load_with(lines, |file| {
        let (_, notices) = Config::load(Some(file), &SystemProperties::default())?;
        Ok(notices.iter().map(ToString::to_string).collect())
    })
}

/// Runs the startup check for missing security files, such as key stores, on a configuration that contains `lines`.
fn check_files(lines: &str) -> Result<Vec<String>, String> {
    load_with(lines, |file| {
        let (draft, settings) = reading::read(Some(file), &SystemProperties::default())?;
        draft.check_files(&settings).map(|()| Vec::new())
    })
}

/// Calls `load` with a configuration that begins with `lines` and describes one member of a three-server ensemble.
fn load_with(lines: &str, load: impl FnOnce(&Path) -> Result<Vec<String>, ConfigError>) -> Result<Vec<String>, String> {
    let dir = tempfile::tempdir().unwrap();
    let here = dir.path().display().to_string();
    fs::write(dir.path().join("myid"), "1").unwrap();
    let file = dir.path().join("zoo.cfg");
    let servers = "server.1=zk1:8:9\nserver.2=zk2:8:9\nserver.3=zk3:8:9\n";
    fs::write(
        &file,
        format!("{lines}\n{servers}initLimit=5\nsyncLimit=2\nclientPort=1\ndataDir={here}\n"),
    )
    .unwrap();
    let strip = |text: String| text.replace(&format!("{here}/"), "");
    match load(&file) {
        Ok(notices) => Ok(notices.into_iter().map(strip).collect()),
        Err(error) => Err(strip(error.to_string())),
    }
}

#[test]
fn settings_of_a_protection_that_is_off_cause_notices() {
    let client_tls = "no port for clients uses TLS, which secureClientPort turns on";
    let quorum_tls = "no connection between servers uses TLS, which sslQuorum=true turns on";
    let sasl = "there is no SASL without a JAAS file, which java.security.auth.login.config names";
    for (line, why) in [
        ("ssl.keyStore.location=/k", client_tls),
        ("X509AuthenticationProvider.superUser=CN=a", client_tls),
        ("ssl.quorum.keyStore.location=/k", quorum_tls),
        (
            "quorum.auth.server.saslLoginContext=Q",
            "no connection between servers uses SASL, which quorum.auth.enableSasl=true turns on",
        ),
        ("superUser=a", sasl),
        ("superUser.1=a", sasl),
        ("kerberos.removeHostFromPrincipal=true", sasl),
        (
            "ensembleAuthName=a",
            "it needs a line authProvider.ensemble=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
        ),
    ] {
        let key = line.split('=').next().unwrap();
        assert_eq!(
            member(line),
            Ok(vec![format!("zoo.cfg:1: {key:?} has no effect: {why}")])
        );
    }
    for line in [
        "sslQuorum=false",
        "portUnification=false",
        "quorum.auth.enableSasl=false",
        "superUser=",
        "allowSaslFailedClients=false",
        "ssl.crl=false",
        "fips-mode=true",
    ] {
        assert_eq!(member(line), Ok(vec![]), "{line}");
    }
}

#[test]
fn protection_without_its_files_is_refused() {
    let key = "ssl.keyStore.location=/k\n";
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let users = "java.security.auth.login.config, the JAAS file with users and passwords";
    for (lines, needed) in [
        (
            "secureClientPort=2281".to_owned(),
            "ssl.keyStore.location, the file with the key of this server",
        ),
        (
            format!("client.portUnification=true\n{key}"),
            "ssl.trustStore.location, the file with the authorities of the clients' certificates, or ssl.clientAuth=none",
        ),
        (
            "sslQuorum=true".to_owned(),
            "ssl.quorum.keyStore.location, the file with the key of this server",
        ),
        (
            "sslQuorum=true\nssl.quorum.keyStore.location=/k".to_owned(),
            "ssl.quorum.trustStore.location, the file with the authorities of the other servers' certificates",
        ),
        ("quorum.auth.enableSasl=true".to_owned(), users),
        ("digest.checkPasswords=true".to_owned(), users),
        (format!("sessionRequireClientSASLAuth=true\n{provider}"), users),
        (
            format!("enforce.auth.schemes=sasl\nenforce.auth.enabled=true\n{provider}"),
            users,
        ),
    ] {
        let switch = lines.split('=').next().unwrap();
        assert_eq!(
            check_files(&lines),
            Err(format!("zoo.cfg:1: {switch} needs {needed}")),
            "{lines}"
        );
    }
    let without_certificates = format!("secureClientPort=2281\n{key}ssl.clientAuth=none");
    assert_eq!(check_files(&without_certificates), Ok(vec![]));
}

#[test]
fn secure_port_without_a_key_store_stays_closed_beside_a_plain_port() {
    let notices = load_with("secureClientPort=2281", |file| {
        let (config, notices) = Config::load(Some(file), &SystemProperties::default())?;
        assert!(config.client.is_some() && config.secure_client.is_none());
        let warnings = notices.iter().filter(|notice| notice.level() == Level::Warning);
        Ok(warnings.map(ToString::to_string).collect())
    });
    assert!(notices.unwrap().concat().contains("stays closed without a key store"));
    let only_certificates = "secureClientPort=2281\nenforce.auth.enabled=true\nenforce.auth.schemes=x509";
    assert!(
        member(only_certificates)
            .unwrap_err()
            .contains("needs ssl.keyStore.location")
    );
}

#[test]
fn ports_for_clients_must_differ() {
    let key = "ssl.keyStore.location=/k\nssl.clientAuth=none";
    let refusal = "zoo.cfg:1: secureClientPort needs a port other than clientPort, which accepts both with client.portUnification=true";
    assert_eq!(member(&format!("secureClientPort=1\n{key}")), Err(refusal.to_owned()));
    assert_eq!(member(&format!("secureClientPort=2\n{key}")), Ok(vec![]));
    let addresses = "secureClientPortAddress=127.0.0.2\nclientPortAddress=127.0.0.1";
    assert_eq!(member(&format!("secureClientPort=1\n{key}\n{addresses}")), Ok(vec![]));
}

#[test]
fn server_without_a_file_listens_on_loopback_unless_it_is_asked_or_in_an_image() {
    let hosts = |in_image: bool, more: &[&str]| {
        let is_set = |name: &str| in_image && name == image::IN_IMAGE;
        let mut properties = SystemProperties::from_environment(|name| is_set(name).then(|| "1".to_owned()));
        for argument in [
            "secureClientPort=2281",
            "ssl.keyStore.location=/k",
            "ssl.clientAuth=none",
        ]
        .iter()
        .chain(more)
        {
            properties.add_argument(argument);
        }
        let (config, _) = Config::load(None, &properties).unwrap();
        [config.client, config.secure_client, config.metrics.http].map(|listen| listen.unwrap().host)
    };
    let loopback = Some(std::net::Ipv4Addr::LOCALHOST.into());
    assert_eq!(hosts(false, &[]), [loopback; 3]);
    assert_eq!(hosts(false, &["clientPortAddress=0.0.0.0"]), [None, loopback, loopback]);
    assert_eq!(hosts(true, &[]), [None; 3]);
    assert_eq!(super::load_lines("").config.client.unwrap().host, None);
}
