//! A client's connection security: TLS and SASL authentication.

use std::sync::Arc;

use zebu_sasl::ClientLogin;
use zebu_tls::TlsContext;

/// Default service name in a server's Kerberos principal, which has the form `service/host`.
const SERVICE: &str = "zookeeper";

/// TLS and SASL settings for the connections to all servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Protection {
    /// Keys and trusted certificates; `None` for plaintext connections.
    pub(crate) tls: Option<Arc<TlsContext>>,
    /// Credentials for SASL.
    pub(crate) login: Option<Login>,
}

/// SASL credentials and the servers' Kerberos principals.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) user: ClientLogin,
    pub(crate) servers: ServerPrincipals,
}

/// The servers' Kerberos principals.
///
/// Source: `SaslServerPrincipal.getServerPrincipal`.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerPrincipals {
    /// Principal that all servers share. `None` if each server has its own principal, which contains its host name.
    pub(crate) common: Option<String>,
    /// Service name; [`SERVICE`] by default.
    pub(crate) service: Option<String>,
    /// The servers' Kerberos realm. Defaults to the realm that `krb5.conf` assigns to the server's host or, failing
    /// that, the user's realm.
    pub(crate) realm: Option<String>,
}

impl ServerPrincipals {
    pub(super) fn of(&self, host: &str) -> String {
        if let Some(principal) = &self.common {
            return principal.clone();
        }
        let service = self.service.as_deref().unwrap_or(SERVICE);
        match &self.realm {
            Some(realm) => format!("{service}/{host}@{realm}"),
            None => format!("{service}/{host}"),
        }
    }
}
