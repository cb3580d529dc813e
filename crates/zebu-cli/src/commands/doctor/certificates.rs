//! Checks the certificates in key stores and trust stores: whether they are currently valid, and whether they contain
//! the required host names.

use std::net::{IpAddr, ToSocketAddrs as _, UdpSocket};
use std::time::SystemTime;

use zebu_server::Config;
use zebu_tls::{Lifetime, Mismatch, StoreFile, TlsSettings, Validity, hosts_of, is_issued_for};

use super::finding::{Findings, Severity};

const AREA: &str = "certificate";

/// Number of seconds in a day.
const DAY: u64 = 24 * 3600;

/// Text for the diagnostic messages about one key store and its trust store.
#[derive(Clone, Copy)]
struct Purpose {
    /// Names the TLS peers in diagnostic messages, for example "clients" or "other servers".
    name: &'static str,
    /// Consequence of a missing or invalid store.
    without: &'static str,
}

impl Purpose {
    /// Creates the `Purpose` for stores that are required for the server to start.
    const fn needed(name: &'static str) -> Self {
        let without = "the server does not start without this file";
        Self { name, without }
    }
}

/// Examines the certificates for all ports that accept TLS.
pub(super) fn examine(config: &Config, findings: &mut Findings) {
    let now = SystemTime::now();
    if config.secure_client.is_some() || config.client_tls.port_unification {
        store(
            &config.client_tls.settings,
            Purpose::needed("clients"),
            config,
            now,
            findings,
        );
    }
    if config.metrics.is_enabled && config.metrics.https.is_some() {
        store(
            &config.metrics.tls,
            Purpose::needed("the collector of metrics"),
            config,
            now,
            findings,
        );
    }
    if config.is_distributed() && config.ensemble.tls.accepts_tls() {
        let purpose = Purpose::needed("other servers");
        let tls = &config.ensemble.tls.settings;
        store(tls, purpose, config, now, findings);
        if let Some(store) = &tls.client_key_store {
            let purpose = Purpose::needed("connecting to other servers");
            own(store, tls.host_names.of_clients, purpose, config, now, findings);
        }
    } else if config.admin.enabled && config.admin.accepts_tls() {
        let purpose = Purpose {
            name: "the admin port",
            without: "the admin port stays closed without this file",
        };
        store(&config.ensemble.tls.settings, purpose, config, now, findings);
    }
}

/// Returns a host that passes the check of this server's certificate for clients, and that leads to its port. The port
/// listens on `address`, or on all addresses. Returns `None` if there is no such host, or if `usual` is one.
pub(super) fn certified_host(config: &Config, address: Option<IpAddr>, usual: &str) -> Option<String> {
    let material = config.client_tls.settings.key_store.as_ref()?.load_key().ok()?;
    let certificate = material.chain.first()?;
    if is_issued_for(certificate, usual) {
        return None;
    }
    let is_own = |found: IpAddr| match address.filter(|address| !address.is_unspecified()) {
        Some(address) => found == address,
        // Only an address of this machine can be bound.
        None => UdpSocket::bind((found, 0)).is_ok(),
    };
    let leads_here = |host: &str| {
        let mut found = (host, 0).to_socket_addrs().into_iter().flatten();
        found.any(|found| is_own(found.ip()))
    };
    // The name in the server list comes first, because the certificate may have only a wildcard for it.
    let hosts = own_hosts(config).into_iter().map(str::to_owned);
    let mut hosts = hosts.chain(hosts_of(certificate));
    hosts.find(|host| !host.contains('*') && is_issued_for(certificate, host) && leads_here(host))
}

/// Returns the hosts in this server's line of the server list.
fn own_hosts(config: &Config) -> Vec<&str> {
    let own = config
        .server_id
        .and_then(|sid| config.ensemble.membership.members.get(&sid));
    let addresses = own.into_iter().flat_map(|own| &own.addresses);
    addresses.map(|address| address.host.as_str()).collect()
}

fn store(tls: &TlsSettings, purpose: Purpose, config: &Config, now: SystemTime, findings: &mut Findings) {
    if let Some(store) = &tls.key_store {
        own(store, tls.host_names.of_servers, purpose, config, now, findings);
    }
    for store in tls.trust_store.iter().chain(&tls.server_trust_store) {
        trusted(store, purpose, now, findings);
    }
}

fn trusted(store: &StoreFile, purpose: Purpose, now: SystemTime, findings: &mut Findings) {
    let file = store.path.display();
    match store.load_authorities() {
        Err(error) => findings.problem(AREA, error.to_string(), purpose.without),
        Ok(authorities) => {
            let lifetimes = authorities.iter().filter_map(|authority| Validity::of(authority).ok());
            let expired = lifetimes
                .filter(|validity| validity.at(now) == Lifetime::Expired)
                .count();
            if expired > 0 {
                findings.warning(
                    AREA,
                    format!(
                        "{file}: {expired} of {} trusted certificates have expired",
                        authorities.len()
                    ),
                    "peers with certificates issued by these CAs are rejected; add the renewed CA certificates",
                );
            }
        }
    }
}

/// Checks the certificate that this server presents during TLS handshakes.
fn own(
    store: &StoreFile,
    mismatch: Mismatch,
    purpose: Purpose,
    config: &Config,
    now: SystemTime,
    findings: &mut Findings,
) {
    let file = store.path.display();
    let material = match store.load_key() {
        Ok(material) => material,
        Err(error) => {
            return findings.problem(AREA, error.to_string(), purpose.without);
        }
    };
    // Peers reject the whole chain if any certificate in it has expired, so check the one that expires first.
    let validities = material
        .chain
        .iter()
        .filter_map(|certificate| Validity::of(certificate).ok());
    let first_to_expire = validities.min_by_key(|validity| validity.not_after);
    let validity = first_to_expire.unwrap_or(material.validity);
    lifetime(&validity, &format!("{file}, for {},", purpose.name), now, findings);

    let hosts = own_hosts(config);
    let is_named = |host: &&str| {
        material
            .chain
            .first()
            .is_some_and(|certificate| is_issued_for(certificate, host))
    };
    if hosts.is_empty() || hosts.iter().any(is_named) {
        return;
    }
    let severity = match mismatch {
        Mismatch::Refused => Severity::Warning,
        Mismatch::Logged | Mismatch::Ignored => Severity::Note,
    };
    findings.add(
        severity,
        AREA,
        format!(
            "{file}: the certificate is not for {}, this server's name in the server list",
            hosts.join(" or ")
        ),
        "peers that verify host names reject it; reissue it with this subject alternative name",
    );
}

fn lifetime(validity: &Validity, subject: &str, now: SystemTime, findings: &mut Findings) {
    let renew = "issue a new certificate and replace the file; a running server reads it without a restart";
    match validity.at(now) {
        Lifetime::Valid => {
            let left = validity
                .not_after
                .duration_since(now)
                .map_or(0, |left| left.as_secs() / DAY);
            findings.good(AREA, format!("{subject} is valid for {left} days"));
        }
        Lifetime::EndsSoon { days } => findings.warning(AREA, format!("{subject} expires in {days} days"), renew),
        Lifetime::Expired => findings.problem(AREA, format!("{subject} has expired; peers refuse it"), renew),
        Lifetime::NotYetValid => findings.problem(
            AREA,
            format!("{subject} is not valid yet; peers refuse it"),
            "check the clock of this machine and of the one that issued the certificate",
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{CertificateParams, KeyPair};
    use zebu_proto::quorum::QuorumConfig;
    use zebu_tls::Password;

    use super::*;

    #[test]
    fn certificate_is_reported_before_it_expires() {
        let now = SystemTime::now();
        let days = |days: u64| Duration::from_secs(days * DAY + 60);
        for (begin, end, severity, text) in [
            (
                now - days(1),
                now + days(100),
                Severity::Good,
                "x is valid for 100 days",
            ),
            (now - days(1), now + days(7), Severity::Warning, "x expires in 7 days"),
            (
                now - days(9),
                now - days(1),
                Severity::Problem,
                "x has expired; peers refuse it",
            ),
            (
                now + days(1),
                now + days(9),
                Severity::Problem,
                "x is not valid yet; peers refuse it",
            ),
        ] {
            let validity = Validity {
                not_before: begin,
                not_after: end,
            };
            let mut findings = Findings::default();
            lifetime(&validity, "x", now, &mut findings);
            let found = &findings.0[0];
            assert_eq!((found.severity, found.fact.as_str()), (severity, text));
        }
    }
    #[test]
    fn certificate_for_another_host_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key.pem");
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(["zk1".to_owned()]).unwrap();
        let certificate = params.self_signed(&key).unwrap();
        std::fs::write(&path, key.serialize_pem() + &certificate.pem()).unwrap();
        let found = |host: &str, store: &std::path::Path| {
            let mut config = Config::java_defaults();
            config.server_id = Some(zebu_proto::Sid(1));
            let list = format!("server.1={host}:1:2\nserver.2=zk2:1:2");
            config.ensemble.membership = QuorumConfig::parse(&list).unwrap();
            config.ensemble.tls.enabled = true;
            config.ensemble.tls.settings.key_store = Some(StoreFile {
                path: store.to_owned(),
                format: None,
                password: Password::None,
            });
            let mut findings = Findings::default();
            examine(&config, &mut findings);
            findings
                .0
                .into_iter()
                .map(|finding| finding.severity)
                .collect::<Vec<_>>()
        };
        assert_eq!(found("zk1", &path), [Severity::Good]);
        assert_eq!(found("zk3", &path), [Severity::Good, Severity::Note]);
        assert_eq!(found("zk1", &dir.path().join("missing")), [Severity::Problem]);
    }

    #[test]
    fn certificate_of_the_admin_port_is_examined_on_a_single_server() {
        let mut config = Config::java_defaults();
        config.ensemble.tls.settings.key_store = Some(StoreFile {
            path: "missing".into(),
            format: None,
            password: Password::None,
        });
        config.admin.enabled = true;
        for (force_https, expected) in [
            (false, &[][..]),
            (true, &["the admin port stays closed without this file"][..]),
        ] {
            config.admin.force_https = force_https;
            let mut findings = Findings::default();
            examine(&config, &mut findings);
            let advice: Vec<_> = findings.0.iter().map(|finding| finding.advice.as_str()).collect();
            assert_eq!(advice, expected);
        }
    }
}
