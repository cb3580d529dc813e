//! Kerberos errors. Each one names its cause, and none contains a key or a ticket.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::key::encryption_name;
use super::keytab::Entry;
use super::principal::Principal;

/// Advice for principals that have only keys of broken ciphers, such as RC4 and DES.
pub(super) const USE_AES: &str = "create AES keys with `kadmin ktadd -e aes256-cts:normal -k KEYTAB PRINCIPAL`, or in Active \
                                  Directory with `ktpass /crypto AES256-SHA1` and msDS-SupportedEncryptionTypes";

/// A Kerberos error: a file or message is invalid, or the KDC, service or client rejected the authentication.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KerberosError {
    /// A file cannot be read.
    #[error("{}: {error}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// A file has invalid contents.
    #[error("{}: {problem}", path.display())]
    InvalidFile {
        /// The file.
        path: PathBuf,
        /// What is wrong, and where in the file.
        problem: String,
    },
    /// A string is not a valid principal.
    #[error("\"{0}\" is not a Kerberos principal: write NAME@REALM or SERVICE/HOST@REALM")]
    InvalidPrincipal(String),
    /// A keytab contains no usable key for the principal.
    #[error("{}: has no usable key of {principal}, but of {present}", keytab.display())]
    NoKey {
        /// The principal whose key is missing.
        principal: Principal,
        /// The file.
        keytab: PathBuf,
        /// The principals in the keytab.
        present: String,
    },
    /// A keytab has keys for the principal, but not the key that encrypted the ticket.
    #[error(
        "the ticket for {principal} needs {needed}; {} has {present}: export the keytab again, or let the client get a new ticket",
        keytab.display()
    )]
    NoFittingKey {
        /// The service principal.
        principal: Principal,
        /// Version and encryption type of the required key.
        needed: String,
        /// The file.
        keytab: PathBuf,
        /// Versions and encryption types of the keys in the keytab.
        present: String,
    },
    /// The client's ticket names a different service principal. The client may have meant another service, or may know
    /// this service by a different name.
    #[error("the client's ticket is for {ticket}, and this service is {service}")]
    OtherService {
        /// The service name from the client's ticket, truncated.
        ticket: String,
        /// This service's principal.
        service: Principal,
    },
    /// An encryption type that zebu does not support.
    #[error("{} is not supported: only AES is; {USE_AES}", encryption_name(*.0))]
    UnsupportedEncryption(i32),
    /// The client and server clocks are too far apart.
    #[error("clock skew: the clock of {client} is {}", ahead(*difference))]
    ClientClock {
        /// The client.
        client: Principal,
        /// How far the client's clock is ahead of this server's, in seconds.
        difference: i64,
    },
    /// The client's ticket has expired.
    #[error("the ticket of {client} expired {ago} s ago")]
    TicketExpired {
        /// The client.
        client: Principal,
        /// Seconds since the ticket expired.
        ago: i64,
    },
    /// The client's ticket is postdated and not yet valid.
    #[error("the ticket of {0} is not valid yet")]
    TicketNotValid(Principal),
    /// The client's first message is identical to one received earlier, so this may be a replay attack.
    #[error("replay detected: the authenticator of {0} was already used")]
    Replay(Principal),
    /// The client name in the authenticator differs from the one in the ticket.
    #[error("the ticket of {0} was sent under another name")]
    StolenTicket(Principal),
    /// The client's ticket passed through a realm that is not on the trust path from the client's realm to the
    /// server's.
    #[error("the ticket of a client of {client} came through the realm {realm}, which is not trusted for it")]
    UntrustedRealm {
        /// The untrusted realm.
        realm: String,
        /// The client's realm.
        client: String,
    },
    /// A signature or encrypted data failed verification: the message was altered, or was created with a different key.
    #[error("a message was modified in transit, or uses a different key")]
    WrongSignature,
    /// A token is not valid at this point in the exchange.
    #[error("invalid token: {0}")]
    InvalidToken(&'static str),
    /// A message has invalid contents.
    #[error("invalid Kerberos message: {0}")]
    InvalidMessage(#[from] der::Error),
    /// Neither `krb5.conf` nor DNS lists a KDC for a realm.
    #[error(
        "{}: names no KDC of the realm {realm}, and {dns}: add kdc = HOST to its block in [realms]",
        config.display()
    )]
    UnknownRealm {
        /// The realm.
        realm: String,
        /// The file.
        config: PathBuf,
        /// Why the DNS lookup found no KDC.
        dns: String,
    },
    /// None of a realm's KDCs replied.
    #[error("no KDC of {realm} can be reached; tried {tried}")]
    NoKdc {
        /// The realm.
        realm: String,
        /// The KDC addresses that were tried, each with the protocol and the error.
        tried: String,
    },
    /// The KDC refused a request.
    #[error("the KDC of {realm} refused the request: {cause}{text}")]
    Refused {
        /// The KDC's realm.
        realm: String,
        /// The cause.
        cause: String,
        /// The KDC's own error text, in parentheses.
        text: String,
    },
    /// The clock skew between this server and the KDC is too large.
    #[error("clock skew: this server's clock is {} of that of the KDC of {realm}", ahead(*difference))]
    KdcClock {
        /// The KDC's realm.
        realm: String,
        /// How far this server's clock is ahead of the KDC's, in seconds.
        difference: i64,
    },
    /// There is no cross-realm trust between the client's realm and the service's.
    #[error("the KDCs give clients of {from} no ticket for the realm {to}")]
    NoRealmPath {
        /// The client's realm.
        from: String,
        /// The service's realm.
        to: String,
    },
    /// The KDC's reply does not match the request.
    #[error("the KDC replied to another request")]
    OtherReply,
    /// The ticket renewal thread could not be started.
    #[error("the thread that renews tickets cannot be started: {0}")]
    Thread(io::Error),
    /// The operating system failed to provide random bytes.
    #[error("no random numbers: {0}")]
    Random(#[from] getrandom::Error),
}

impl KerberosError {
    pub(super) fn file(path: &Path, error: io::Error) -> Self {
        Self::File {
            path: path.to_owned(),
            error,
        }
    }

    pub(super) fn no_key(principal: &Principal, keytab: &Path, entries: &[Entry]) -> Self {
        let own = || entries.iter().filter(|entry| entry.is_of(principal));
        let present = match own().next() {
            Some(_) => {
                let types = list(own().map(|entry| encryption_name(entry.encryption)));
                format!("{principal} with {types}; only AES is supported: {USE_AES}")
            }
            None => list(entries.iter().map(|entry| entry.principal.to_string())),
        };
        Self::NoKey {
            principal: principal.clone(),
            keytab: keytab.to_owned(),
            present,
        }
    }

    pub(super) fn no_fitting_key(
        principal: &Principal,
        version: Option<u32>,
        encryption: i32,
        keytab: &Path,
        entries: &[Entry],
    ) -> Self {
        let describe = |version, encryption| format!("key version {version} with {}", encryption_name(encryption));
        let own = entries.iter().filter(|entry| entry.is_of(principal));
        Self::NoFittingKey {
            principal: principal.clone(),
            needed: describe(
                version.map_or("?".to_owned(), |version| version.to_string()),
                encryption,
            ),
            keytab: keytab.to_owned(),
            present: list(own.map(|entry| describe(entry.version.to_string(), entry.encryption))),
        }
    }
}

/// Lists the first few distinct items. The rest are omitted to keep the log line readable.
fn list(items: impl Iterator<Item = String>) -> String {
    const SHOWN: usize = 8;
    let items: BTreeSet<String> = items.collect();
    let mut text = items.iter().take(SHOWN).cloned().collect::<Vec<_>>().join(", ");
    match items.len() {
        0 => text.push_str("nobody"),
        count if count > SHOWN => text.push_str(&format!(" and {} more", count - SHOWN)),
        _ => {}
    }
    text
}

/// Sanitizes text from the network for logging: truncates it and escapes control characters.
pub(super) fn printable(text: &str) -> String {
    const SHOWN: usize = 200;
    text.chars().take(SHOWN).flat_map(char::escape_debug).collect()
}

/// Formats a time difference, for example `5 s ahead` or `5 s behind`.
pub(super) fn ahead(seconds: i64) -> String {
    let direction = if seconds < 0 { "behind" } else { "ahead" };
    format!("{} s {direction}", seconds.unsigned_abs())
}

/// Returns the seconds from `earlier` to `later`. The result is negative if `later` is before `earlier`.
pub(super) fn seconds_between(later: SystemTime, earlier: SystemTime) -> i64 {
    let seconds = |duration: std::time::Duration| i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
    match later.duration_since(earlier) {
        Ok(duration) => seconds(duration),
        Err(error) => -seconds(error.duration()),
    }
}
