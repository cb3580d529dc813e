//! Selects protocol versions and cipher suites by their Java names.

use std::sync::{Arc, LazyLock};

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion, version};

use crate::{TlsError, TlsSettings, Versions, signatures};

/// All of the TLS library's cipher suites, in order of preference.
///
/// An AES-GCM key is safe for 2^24 records. TLS 1.2 cannot switch keys, so the library then closes the connection, which
/// can happen within an hour between busy servers. ChaCha20 has no such limit, so it comes first for TLS 1.2.
static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
    let mut suites = aws_lc_rs::default_provider().cipher_suites;
    suites.sort_by_key(
        |suite| matches!(suite, SupportedCipherSuite::Tls12(suite) if suite.common.confidentiality_limit < u64::MAX),
    );
    suites
});

/// Protocol versions and cipher suites to offer to the peer.
pub(crate) struct Offer {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
}

impl Offer {
    /// Selects protocol versions and cipher suites. Leaves out suites that the library does not support, and logs a
    /// warning. Never adds suites that the settings do not name.
    ///
    /// # Errors
    /// If no protocol version or no cipher suite remains.
    pub(crate) fn new(settings: &TlsSettings) -> Result<Self, TlsError> {
        let mut provider = aws_lc_rs::default_provider();
        provider.cipher_suites.clone_from(&SUITES);
        provider.signature_verification_algorithms.all = &signatures::ALGORITHMS;
        if let Some(names) = &settings.cipher_suites {
            let (known, unknown): (Vec<_>, Vec<_>) = names
                .iter()
                .map(|name| (name, suite(name)))
                .partition(|(_, suite)| suite.is_some());
            if !unknown.is_empty() {
                let names: Vec<_> = unknown.iter().map(|(name, _)| name.as_str()).collect();
                tracing::warn!(
                    suites = names.join(","),
                    "these cipher suites are not supported and will not be offered"
                );
            }
            provider.cipher_suites = known.into_iter().filter_map(|(_, suite)| suite).collect();
        }
        let versions: Vec<_> = versions(settings.versions)
            .into_iter()
            .filter(|version| provider.cipher_suites.iter().any(|suite| suite.version() == *version))
            .collect();
        if versions.is_empty() {
            let names: Vec<_> = SUITES.iter().map(java_name).collect();
            return Err(TlsError::Unusable(format!(
                "no cipher suite is left for the enabled protocol versions (protocol, enabledProtocols, ciphersuites); supported are {}",
                names.join(", ")
            )));
        }
        Ok(Self {
            provider: Arc::new(provider),
            versions,
        })
    }
}

fn versions(enabled: Versions) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(enabled.tls13, &version::TLS13), (enabled.tls12, &version::TLS12)];
    all.into_iter()
        .filter(|(is_on, _)| *is_on)
        .map(|(_, version)| version)
        .collect()
}

fn suite(name: &str) -> Option<SupportedCipherSuite> {
    SUITES.iter().find(|suite| java_name(suite) == name).copied()
}

/// Returns the Java (IANA) name of a cipher suite. The library uses a different prefix for TLS 1.3 suites.
fn java_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offer(names: &[&str], versions: Versions) -> Result<Vec<String>, TlsError> {
        let settings = TlsSettings {
            cipher_suites: Some(names.iter().map(|&name| name.to_owned()).collect()),
            versions,
            ..TlsSettings::default()
        };
        Offer::new(&settings).map(|offer| offer.provider.cipher_suites.iter().map(java_name).collect())
    }

    const BOTH: Versions = Versions {
        tls12: true,
        tls13: true,
    };

    #[test]
    fn suites_are_offered_by_their_java_names_in_order() {
        let wanted = ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384"];
        assert_eq!(offer(&wanted, BOTH).unwrap(), wanted);
    }

    #[test]
    fn unknown_suite_is_left_out_and_not_replaced() {
        let wanted = ["TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_AES_128_GCM_SHA256"];
        assert_eq!(offer(&wanted, BOTH).unwrap(), wanted[1..]);
    }

    #[test]
    fn settings_that_leave_nothing_are_refused() {
        assert!(offer(&["TLS_RSA_WITH_AES_128_CBC_SHA"], BOTH).is_err());
        let only_12 = Versions {
            tls12: true,
            tls13: false,
        };
        assert!(offer(&["TLS_AES_128_GCM_SHA256"], only_12).is_err());
    }

    #[test]
    fn tls_12_limits_the_records_for_one_aes_gcm_key() {
        let offer = Offer::new(&TlsSettings::default()).unwrap();
        let limits = offer.provider.cipher_suites.iter().filter_map(|suite| match suite {
            SupportedCipherSuite::Tls12(old) if java_name(suite).contains("GCM") => {
                Some(old.common.confidentiality_limit)
            }
            _ => None,
        });
        assert_eq!(limits.collect::<Vec<_>>(), [1 << 24; 4]);
    }
}
