//! A client's connection security: TLS and SASL authentication.

use std::net::IpAddr;
use std::sync::Arc;

use zebu_sasl::{ClientExchange, ClientLogin, SaslError};
use zebu_tls::TlsContext;

/// Default service name in a server's Kerberos principal, which has the form `service/host`.
const SERVICE: &str = "zookeeper";

/// TLS and SASL settings for the connections to all servers.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// Keys and trusted certificates; `None` for plaintext connections.
    pub tls: Option<Arc<TlsContext>>,
    /// Credentials for SASL.
    pub login: Option<Login>,
}

/// SASL credentials and the servers' Kerberos principals.
#[derive(Clone, Debug)]
pub struct Login {
    /// The credentials.
    pub user: ClientLogin,
    /// How to name a server to the KDC.
    pub servers: ServerPrincipals,
    /// Looks up a host's canonical name. Called only if the KDC has no ticket for the name that the user wrote.
    pub canonical_host: fn(&str) -> Option<String>,
}

impl Login {
    /// Begins an exchange with the server on `host`. If the KDC has no ticket for this name, tries the host's other
    /// names. Java's client asks DNS first, although DNS deserves less trust than the name that the user wrote.
    ///
    /// # Errors
    /// If there is no ticket for any of the names.
    pub fn exchange(&self, host: &str) -> Result<ClientExchange, SaslError> {
        let exchange = |host: &str| self.user.exchange(&self.servers.of(host));
        exchange(host).or_else(|error| {
            let others = self.servers.other_names(host, self.canonical_host);
            others.iter().find_map(|name| exchange(name).ok()).ok_or(error)
        })
    }
}

/// The servers' Kerberos principals.
///
/// Source: `SaslServerPrincipal.getServerPrincipal`.
#[derive(Clone, Debug, Default)]
pub struct ServerPrincipals {
    /// Principal that all servers share. `None` if each server has its own principal, which contains its host name.
    pub common: Option<String>,
    /// Service name; `zookeeper` by default.
    pub service: Option<String>,
    /// The servers' Kerberos realm. Defaults to the realm that `krb5.conf` assigns to the server's host or, failing
    /// that, the user's realm.
    pub realm: Option<String>,
    /// Whether DNS must not replace an alias (`zookeeper.sasl.client.canonicalize.hostname=false`). As in Java,
    /// addresses and short names are completed anyway.
    pub keeps_aliases: bool,
}

impl ServerPrincipals {
    /// Returns further names that the principal of the server on `host` may contain.
    fn other_names(&self, host: &str, canonical: impl Fn(&str) -> Option<String>) -> Vec<String> {
        if self.common.is_some() {
            return Vec::new();
        }
        let plain = host.trim_end_matches('.').to_lowercase();
        let canonical = canonical(host).map(|name| name.to_lowercase()).filter(|name| {
            !self.keeps_aliases || host.parse::<IpAddr>().is_ok() || name.starts_with(&format!("{plain}."))
        });
        let mut names: Vec<_> = [plain]
            .into_iter()
            .chain(canonical)
            .filter(|name| name != host)
            .collect();
        names.dedup();
        names
    }

    fn of(&self, host: &str) -> String {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_may_be_called_by_address_short_name_or_alias() {
        let canonical = |_: &str| Some("zk1.example.com".to_owned());
        let mut servers = ServerPrincipals::default();
        assert_eq!(servers.other_names("alias", canonical), ["zk1.example.com"]);
        servers.keeps_aliases = true;
        assert!(servers.other_names("alias", canonical).is_empty());
        for host in ["10.0.0.1", "zk1", "ZK1.example.com."] {
            assert_eq!(servers.other_names(host, canonical), ["zk1.example.com"]);
        }
    }
}
