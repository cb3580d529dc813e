//! Sets up Kerberos clients and services from entries in a JAAS file (Java's login configuration). The entries take the
//! same options as the JDK's `Krb5LoginModule`.

use std::env;
use std::path::PathBuf;

use super::acceptor::Acceptor;
use super::config::{KerberosSettings, Krb5Conf};
use super::error::KerberosError;
use super::initiator::{Initiator, Source};
use super::principal::Principal;
use crate::{Entry, LoginError};

impl Acceptor {
    /// Creates the server side of Kerberos authentication from a JAAS entry that sets `keyTab` and `principal`.
    pub(crate) fn from_entry(entry: &Entry, settings: &KerberosSettings) -> Result<Self, LoginError> {
        let keytab = path_of(entry.needed("keyTab")?.reveal());
        let principal = entry.needed("principal")?.reveal();
        let open = || {
            let config = Krb5Conf::with(settings)?;
            let service = principal_of(principal, &config)?;
            if service.host().is_none() {
                return Err(KerberosError::InvalidPrincipal(principal.to_owned()));
            }
            Self::new(service, &keytab, config.clock_skew())
        };
        open().map_err(|error| failed(entry, &error))
    }
}

impl Initiator {
    /// Creates a Kerberos client from a JAAS entry with `keyTab` and `principal`, or with `useTicketCache`.
    pub(crate) fn from_entry(entry: &Entry, settings: &KerberosSettings) -> Result<Self, LoginError> {
        let is_set = |option| {
            entry
                .option(option)
                .is_some_and(|value| value.reveal().eq_ignore_ascii_case("true"))
        };
        let log_in = |source| Self::log_in(Krb5Conf::with(settings)?, source);
        if is_set("useTicketCache") && !is_set("useKeyTab") {
            let cache = entry
                .option("ticketCache")
                .map_or_else(default_cache, |cache| path_of(cache.reveal()));
            return log_in(Source::TicketCache(cache)).map_err(|error| failed(entry, &error));
        }
        let path = path_of(entry.needed("keyTab")?.reveal());
        let principal = entry.needed("principal")?.reveal();
        let log_in = || {
            let config = Krb5Conf::with(settings)?;
            let principal = principal_of(principal, &config)?;
            Self::log_in(config, Source::Keytab { path, principal })
        };
        log_in().map_err(|error| failed(entry, &error))
    }
}

fn failed(entry: &Entry, error: &KerberosError) -> LoginError {
    LoginError::Kerberos {
        place: entry.place(),
        reason: error.to_string(),
    }
}

/// Parses a principal. If the text contains no realm, the default realm applies.
fn principal_of(text: &str, config: &Krb5Conf) -> Result<Principal, KerberosError> {
    let mut principal = Principal::parse(text)?;
    if principal.realm.is_empty() {
        let realm = config
            .default_realm()
            .ok_or_else(|| KerberosError::InvalidPrincipal(text.to_owned()))?;
        realm.clone_into(&mut principal.realm);
    }
    Ok(principal)
}

/// Strips the `FILE:` prefix that Kerberos tools put in front of a path.
fn path_of(text: &str) -> PathBuf {
    text.strip_prefix("FILE:").unwrap_or(text).into()
}

/// Returns the path of the ticket cache that `kinit` uses by default.
fn default_cache() -> PathBuf {
    match env::var("KRB5CCNAME") {
        Ok(cache) if !cache.is_empty() => path_of(&cache),
        _ => format!("/tmp/krb5cc_{}", rustix::process::getuid().as_raw()).into(),
    }
}
