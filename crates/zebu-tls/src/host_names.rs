//! Checks whether a certificate was issued for a host.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

/// Returns whether a certificate was issued for `host`, which is a name or an address.
///
/// Ignores the common name if the certificate has alternative names.
///
/// Source: `ZKHostnameVerifier.verify`.
#[must_use]
pub fn is_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(certificate) else {
        return false;
    };
    let Some(names) = alternative_names(&certificate) else {
        return false;
    };
    let address: Option<IpAddr> = host.parse().ok();
    if names.is_empty() {
        let common = certificate.subject().iter_common_name().last();
        return common.is_some_and(|name| name.as_str().is_ok_and(|name| fits(name, host)));
    }
    names.iter().any(|name| match (name, address) {
        (GeneralName::DNSName(name), None) => fits(name, host),
        (GeneralName::IPAddress(bytes), Some(address)) => match address {
            IpAddr::V4(address) => *bytes == address.octets(),
            IpAddr::V6(address) => *bytes == address.octets(),
        },
        _ => false,
    })
}

/// Returns the host names and IP addresses among the certificate's subject alternative names, or `None` if that
/// extension cannot be parsed.
fn alternative_names<'a>(certificate: &'a X509Certificate<'_>) -> Option<Vec<&'a GeneralName<'a>>> {
    let is_host = |name: &&GeneralName<'_>| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_));
    let extension = certificate.subject_alternative_name().ok()?;
    let names = extension.map(|names| names.value.general_names.iter().filter(is_host).collect());
    Some(names.unwrap_or_default())
}

/// Returns whether a certificate name matches a host. The name may contain one `*` wildcard, which matches any text
/// without dots.
fn fits(name: &str, host: &str) -> bool {
    let (name, host) = (name.to_lowercase(), host.to_lowercase());
    match name.split_once('*') {
        None => name == host,
        Some((beginning, end)) => {
            let rest = host.strip_prefix(beginning).and_then(|rest| rest.strip_suffix(end));
            rest.is_some_and(|rest| !rest.contains('.'))
        }
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    fn certificate(common: &str, alternative: &[&str]) -> CertificateDer<'static> {
        let names: Vec<String> = alternative.iter().map(|&name| name.to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, common);
        let key = KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().der().clone()
    }

    #[test]
    fn alternative_names_replace_the_common_name() {
        let with = certificate("old", &["zk1.example", "10.0.0.1", "2001:db8::1"]);
        for host in ["zk1.example", "ZK1.Example", "10.0.0.1", "2001:db8:0::1"] {
            assert!(is_for(&with, host), "{host}");
        }
        for host in ["old", "zk2.example", "10.0.0.2", "example"] {
            assert!(!is_for(&with, host), "{host}");
        }
        assert!(is_for(&certificate("old", &[]), "old"));
    }

    #[test]
    fn star_stands_for_a_part_without_dots() {
        for (name, host, expected) in [
            ("*.example", "zk1.example", true),
            ("zk*.example", "zk1.example", true),
            ("*.example", "a.b.example", false),
            ("*.example", "example", false),
            ("zk1*zk1", "zk1", false),
        ] {
            assert_eq!(fits(name, host), expected, "{name} {host}");
        }
    }
}
