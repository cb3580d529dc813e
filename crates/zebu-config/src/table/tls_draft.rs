//! Converts the `ssl.X` and `ssl.quorum.X` settings to [`TlsSettings`].

use std::path::PathBuf;

use zebu_proto::Secret;
use zebu_tls::{ClientAuth, HostNames, Mismatch, Password, StoreFile, StoreFormat, TlsSettings, Versions};

/// The TLS settings read so far, for either `ssl.X` or `ssl.quorum.X`. A setting is `None` if it was not found.
#[derive(Default)]
pub(crate) struct TlsDraft {
    pub(crate) key_store: StoreDraft,
    pub(crate) trust_store: StoreDraft,
    pub(crate) client_key_store: StoreDraft,
    pub(crate) server_trust_store: StoreDraft,
    /// `protocol`
    pub(crate) protocol: Option<Versions>,
    /// Value of `enabledProtocols`. It overrides `protocol`.
    pub(crate) enabled_protocols: Option<Versions>,
    pub(crate) cipher_suites: Option<Vec<String>>,
    pub(crate) client_auth: Option<ClientAuth>,
    /// `hostnameVerification`
    pub(crate) verifies_servers: Option<bool>,
    /// `clientHostnameVerification`
    pub(crate) verifies_clients: Option<bool>,
    pub(crate) crl: Option<bool>,
    /// `crl.location`
    pub(crate) crl_file: Option<PathBuf>,
    pub(crate) ocsp: bool,
}

/// Settings for a key store (`keyStore.X`) or a trust store (`trustStore.X`).
#[derive(Default)]
pub(crate) struct StoreDraft {
    pub(crate) path: Option<PathBuf>,
    pub(crate) format: Option<StoreFormat>,
    pub(crate) password: Option<Secret>,
    pub(crate) password_path: Option<PathBuf>,
}

impl StoreDraft {
    /// Returns the complete key store or trust store settings, or `None` if no path is configured.
    ///
    /// Source: `X509Util.getPasswordFromConfigPropertyOrFile`.
    fn finish(self) -> Option<StoreFile> {
        Some(StoreFile {
            path: self.path?,
            format: self.format,
            password: match (self.password_path, self.password) {
                (Some(path), _) => Password::File(path),
                (None, Some(password)) => Password::Given(password),
                (None, None) => Password::None,
            },
        })
    }
}

impl TlsDraft {
    /// Creates the final TLS settings. Missing values are taken from `defaults`. `host_names` determines how host names
    /// in certificates are checked.
    pub(crate) fn finish(self, defaults: &TlsSettings, host_names: HostNames) -> TlsSettings {
        let crl = self.crl.unwrap_or(self.crl_file.is_some());
        TlsSettings {
            key_store: self.key_store.finish(),
            trust_store: self.trust_store.finish(),
            client_key_store: self.client_key_store.finish(),
            server_trust_store: self.server_trust_store.finish(),
            versions: self.enabled_protocols.or(self.protocol).unwrap_or(defaults.versions),
            cipher_suites: self.cipher_suites,
            client_auth: self.client_auth.unwrap_or(defaults.client_auth),
            host_names,
            crl,
            crl_file: self.crl_file.filter(|_| crl),
            ocsp: self.ocsp,
        }
    }

    /// Returns how a client port treats a certificate that does not match the client's host name.
    ///
    /// Source: `X509Util.isClientHostnameVerificationEnabled`.
    pub(crate) fn names_of_clients(&self) -> HostNames {
        let of_servers = self.verifies_servers.unwrap_or(true);
        HostNames {
            of_servers: refused_if(of_servers),
            of_clients: refused_if(of_servers && self.verifies_clients == Some(true)),
        }
    }

    /// Returns how a server treats a peer certificate that does not match the peer's host name.
    ///
    /// Without `hostnameVerification` or `fips-mode=false`, the server's own certificate decides: see
    /// [`zebu_tls::TlsContext::host_names`]. Java ZooKeeper 3.8, 3.9.6 and later verify host names by default, but 3.9.5
    /// does not, so there are ensembles whose certificates do not match.
    pub(crate) fn names_of_members(&self, fips_mode: Option<bool>) -> HostNames {
        let is_enforced = self
            .verifies_servers
            .or_else(|| fips_mode.and_then(|on| (!on).then_some(true)));
        let of_servers = is_enforced.map_or(Mismatch::Logged, refused_if);
        HostNames {
            of_servers,
            of_clients: match (is_enforced, self.verifies_clients) {
                (Some(false), _) => Mismatch::Ignored,
                (_, Some(on)) => refused_if(on),
                (_, None) => of_servers,
            },
        }
    }
}

fn refused_if(is_enforced: bool) -> Mismatch {
    if is_enforced {
        Mismatch::Refused
    } else {
        Mismatch::Ignored
    }
}

/// Parses a list of protocol versions. The list must contain TLS 1.2 or TLS 1.3, because older versions are never
/// offered.
pub(crate) fn versions(list: &str) -> Option<Versions> {
    let mut versions = Versions {
        tls12: false,
        tls13: false,
    };
    for name in items(list) {
        match name.to_ascii_uppercase().as_str() {
            "TLSV1.2" => versions.tls12 = true,
            "TLSV1.3" => versions.tls13 = true,
            "SSLV2HELLO" | "SSLV3" | "TLSV1" | "TLSV1.1" => {}
            _ => return None,
        }
    }
    (versions.tls12 || versions.tls13).then_some(versions)
}

/// Returns the protocol versions enabled by the JDK `SSLContext` with this name. A TLS 1.3 context also enables TLS
/// 1.2.
///
/// Source: `SSLContextAndOptions.getEnabledProtocols`.
pub(crate) fn versions_of_context(name: &str) -> Option<Versions> {
    match name.to_ascii_uppercase().as_str() {
        "TLSV1.2" => versions(name),
        "TLS" | "TLSV1.3" | "DEFAULT" => Some(TlsSettings::default().versions),
        _ => None,
    }
}

/// Parses a key store or trust store type. Unlike Java ZooKeeper, zebu does not support `BCFKS`, the format of the
/// Bouncy Castle library.
///
/// Source: `KeyStoreFileType.fromPropertyValue`.
pub(crate) fn store_format(name: &str) -> Option<StoreFormat> {
    Some(match name.to_ascii_uppercase().as_str() {
        "PEM" => StoreFormat::Pem,
        "PKCS12" | "P12" | "PFX" => StoreFormat::Pkcs12,
        "JKS" => StoreFormat::Jks,
        _ => return None,
    })
}

/// Parses the setting that determines whether clients must present a certificate: `none`, `want` or `need`.
///
/// Source: `X509Util.ClientAuth.fromPropertyValue`.
pub(crate) fn client_auth(name: &str) -> Option<ClientAuth> {
    Some(match name.to_ascii_lowercase().as_str() {
        "none" => ClientAuth::None,
        "want" => ClientAuth::Want,
        "need" | "" => ClientAuth::Need,
        _ => return None,
    })
}

/// Splits a comma-separated list and trims each item. Java ZooKeeper does not trim, so it rejects `TLSv1.2, TLSv1.3`.
pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}
