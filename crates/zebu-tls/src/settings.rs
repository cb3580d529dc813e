//! TLS settings: `ssl.X` for client ports, and `ssl.quorum.X` for the ports between servers.

use std::path::PathBuf;

use zebu_proto::Secret;

/// TLS settings for one kind of port. [`TlsSettings::default`] returns Java ZooKeeper's defaults for `ssl.X`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// The local private key and its certificate chain (`keyStore.*`). Required for accepting connections.
    pub key_store: Option<StoreFile>,
    /// Certificates of the CAs trusted to issue peer certificates (`trustStore.*`).
    pub trust_store: Option<StoreFile>,
    /// Replaces `key_store` on outgoing connections (`client.keyStore.*`).
    pub client_key_store: Option<StoreFile>,
    /// Replaces `trust_store` on incoming connections (`server.trustStore.*`).
    pub server_trust_store: Option<StoreFile>,
    /// Protocol versions to offer (`protocol`, `enabledProtocols`).
    pub versions: Versions,
    /// Cipher suites by their Java names, in order of preference (`ciphersuites`); `None` for the default list.
    pub cipher_suites: Option<Vec<String>>,
    /// Whether a client has to present a certificate (`clientAuth`).
    pub client_auth: ClientAuth,
    /// How to treat a peer whose certificate does not match its host name.
    pub host_names: HostNames,
    /// Whether to reject certificates that appear on their CA's revocation list (`crl`).
    pub crl: bool,
    /// File containing the revocation lists of all authorities (`crl.location`, specific to zebu). If unset, lists are
    /// downloaded from the distribution points named in certificates.
    pub crl_file: Option<PathBuf>,
    /// Whether to check for revoked certificates with OCSP responders (`ocsp`).
    pub ocsp: bool,
}

/// A file containing keys or certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFile {
    /// File path (`location`).
    pub path: PathBuf,
    /// The store format named in the `type` setting. It affects only error messages, because the actual format is
    /// detected from the file's contents.
    pub format: Option<StoreFormat>,
    /// Where to get the store's password.
    pub password: Password,
}

/// Key store format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFormat {
    /// PEM blocks.
    Pem,
    /// PKCS #12, the format that Java's `keytool` writes.
    Pkcs12,
    /// Java's older, proprietary format.
    Jks,
}

/// A key store password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Password {
    /// The store has no password, or an empty one.
    None,
    /// The password itself (`password`).
    Given(Secret),
    /// Path to a file containing the password (`passwordPath`). The file is reread every time the store is loaded.
    File(PathBuf),
}

/// Protocol versions to offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// TLS 1.2.
    pub tls12: bool,
    /// TLS 1.3.
    pub tls13: bool,
}

/// Whether a client has to present a certificate (`ssl.clientAuth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// The server does not request a certificate.
    None,
    /// The server requests a certificate, and checks it if the client sends one.
    Want,
    /// The server rejects clients that do not present a valid certificate.
    Need,
}

/// How to treat a peer whose certificate does not match its host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostNames {
    /// How to treat a host name mismatch in the server's certificate, on outgoing connections (`hostnameVerification`).
    pub of_servers: Mismatch,
    /// How to treat a host name mismatch in the certificate of a connecting client or server
    /// (`clientHostnameVerification`).
    pub of_clients: Mismatch,
}

/// How to treat a certificate that does not match the peer's host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// Do not compare names.
    Ignored,
    /// Accept the certificate, but log a warning. A member whose own certificate names it refuses instead: see
    /// [`TlsContext::host_names`](crate::TlsContext::host_names).
    Logged,
    /// Refuse the connection.
    Refused,
}

impl TlsSettings {
    /// Returns the trust store that judges the certificates on incoming connections.
    #[must_use]
    pub fn trust_store_for_accepting(&self) -> Option<&StoreFile> {
        self.server_trust_store.as_ref().or(self.trust_store.as_ref())
    }
}

impl Default for TlsSettings {
    fn default() -> Self {
        Self {
            key_store: None,
            trust_store: None,
            client_key_store: None,
            server_trust_store: None,
            versions: Versions {
                tls12: true,
                tls13: true,
            },
            cipher_suites: None,
            client_auth: ClientAuth::Need,
            host_names: HostNames {
                of_servers: Mismatch::Refused,
                of_clients: Mismatch::Ignored,
            },
            crl: false,
            crl_file: None,
            ocsp: false,
        }
    }
}
