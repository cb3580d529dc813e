//! Sets up Kerberos clients and services from entries in a JAAS file (Java's login configuration). The entries take the
//! same options as the JDK's `Krb5LoginModule`.

use std::env;
use std::path::PathBuf;

use super::acceptor::Acceptor;
use super::config::{KerberosSettings, Krb5Conf};
use super::error::KerberosError;
use super::initiator::{Initiator, Source};
use super::principal::Principal;
use crate::location::path_of;
use crate::{Entry, LoginError};

impl Acceptor {
    /// Creates the server side of Kerberos authentication from a JAAS entry that sets `keyTab` and `principal`.
    pub(crate) fn from_entry(entry: &Entry, settings: &KerberosSettings) -> Result<Self, LoginError> {
        let config = Krb5Conf::for_login(settings).map_err(|error| failed(entry, &error))?;
        let keytab = keytab_of(entry, &config)?;
        let principal = entry.needed("principal")?.reveal();
        let open = || {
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
    /// Creates a Kerberos client from a JAAS entry with `keyTab` and `principal`, with `useTicketCache`, or both.
    pub(crate) fn from_entry(entry: &Entry, settings: &KerberosSettings) -> Result<Self, LoginError> {
        let config = Krb5Conf::for_login(settings).map_err(|error| failed(entry, &error))?;
        let log_in = |source| Self::log_in(config.clone(), source).map_err(|error| failed(entry, &error));
        let principal =
            || principal_of(entry.needed("principal")?.reveal(), &config).map_err(|error| failed(entry, &error));
        let with_keytab = || {
            let (path, principal) = (keytab_of(entry, &config)?, principal()?);
            log_in(Source::Keytab { path, principal })
        };
        let with_cache = || {
            let cache = entry.option("ticketCache");
            log_in(Source::TicketCache(
                cache.map_or_else(default_cache, |cache| path_of(cache.reveal())),
            ))
        };
        match (is_set(entry, "useTicketCache"), is_set(entry, "useKeyTab")) {
            (false, _) => with_keytab(),
            (true, false) => with_cache(),
            // Unlike Java, try the keytab first, because it also provides tickets after those of the cache have expired.
            (true, true) => with_keytab().or_else(|error| {
                let is_meant = |login: &Self| {
                    entry.option("principal").is_none() || principal().is_ok_and(|meant| meant == login.principal())
                };
                with_cache().ok().filter(is_meant).ok_or(error)
            }),
        }
    }
}

fn is_set(entry: &Entry, option: &str) -> bool {
    entry
        .option(option)
        .is_some_and(|value| value.reveal().eq_ignore_ascii_case("true"))
}

/// Returns the entry's keytab. With `useKeyTab=true` and no `keyTab`, looks for the default keytab where Java does, and
/// then where MIT's library does.
///
/// Source: `KeyTab.getDefaultTabName`.
fn keytab_of(entry: &Entry, config: &Krb5Conf) -> Result<PathBuf, LoginError> {
    if entry.option("keyTab").is_some() || !is_set(entry, "useKeyTab") {
        return Ok(path_of(entry.needed("keyTab")?.reveal()));
    }
    let in_home = || Some(env::home_dir()?.join("krb5.keytab")).filter(|path| path.exists());
    let of_mit = || path_of(env::var("KRB5_KTNAME").as_deref().unwrap_or("/etc/krb5.keytab"));
    Ok(config
        .default_keytab()
        .map(path_of)
        .or_else(in_home)
        .unwrap_or_else(of_mit))
}

pub(super) fn failed(entry: &Entry, error: &KerberosError) -> LoginError {
    LoginError::Kerberos {
        place: entry.place(),
        reason: error.to_string(),
    }
}

/// Parses a principal. If the text contains no realm, the default realm applies.
pub(super) fn principal_of(text: &str, config: &Krb5Conf) -> Result<Principal, KerberosError> {
    let mut principal = Principal::parse(text)?;
    if principal.realm.is_empty() {
        let realm = config
            .default_realm()
            .ok_or_else(|| KerberosError::InvalidPrincipal(text.to_owned()))?;
        realm.clone_into(&mut principal.realm);
    }
    Ok(principal)
}

/// Returns the path of the ticket cache that `kinit` uses by default.
fn default_cache() -> PathBuf {
    match env::var("KRB5CCNAME") {
        Ok(cache) if !cache.is_empty() => path_of(&cache),
        _ => format!("/tmp/krb5cc_{}", rustix::process::getuid().as_raw()).into(),
    }
}
