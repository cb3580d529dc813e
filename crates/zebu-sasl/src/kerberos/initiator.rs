//! The client side of Kerberos, for clients and for ensemble members that connect to other members.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, SystemTime};

use der::asn1::OctetString;

use super::acceptor::{GSS_FLAGS, NO_LAYER};
use super::config::Krb5Conf;
use super::credential::Credential;
use super::error::KerberosError;
use super::key::{Key, usage};
use super::keytab::Keytab;
use super::message::Checksum;
use super::principal::Principal;
use super::ticket_cache;
use super::token::{self, Content, Side};
use crate::ClientStep;

/// Minimum remaining lifetime that a ticket needs at the start of an authentication exchange. A ticket with less time
/// left is replaced first, so that it cannot expire during the exchange.
const MIN_LIFE: Duration = Duration::from_secs(30);

/// Minimum time between ticket renewal attempts.
const RETRY: Duration = Duration::from_secs(10);

/// Maximum time the renewal thread sleeps before rechecking the system clock, which may have been changed.
const MAX_SLEEP: Duration = Duration::from_secs(600);

/// The GSS-API flags that the client requests: replay detection, out-of-order detection and message signing.
///
/// Like the Java client, zebu does not request mutual authentication. The server proves its identity anyway, by signing
/// its first message with a key that only the genuine service can obtain.
const FLAGS: u32 = 4 | 8 | 32;

/// The source of a client's identity.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// A principal's keys in a keytab.
    Keytab {
        /// The file.
        path: PathBuf,
        /// The principal to log in as.
        principal: Principal,
    },
    /// A user's ticket cache, which `kinit` maintains.
    TicketCache(PathBuf),
}

/// A logged-in client. A background thread renews its tickets until the last clone of this value is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Initiator {
    login: Arc<Login>,
    /// Dropping this sender stops the renewal thread.
    _alive: Sender<()>,
}

#[derive(Debug)]
struct Login {
    config: Krb5Conf,
    source: Source,
    keytab: Option<Keytab>,
    tickets: Mutex<Tickets>,
}

#[derive(Debug)]
struct Tickets {
    granting: Credential,
    /// Tickets for the services that the client has connected to.
    services: HashMap<Principal, Credential>,
}

impl Initiator {
    /// Logs in to the KDC. Blocks until the KDC replies or the request times out.
    ///
    /// # Errors
    /// If a file cannot be read, no KDC replies, or the KDC refuses the client.
    pub(crate) fn log_in(config: Krb5Conf, source: Source) -> Result<Self, KerberosError> {
        let keytab = match &source {
            Source::Keytab { path, .. } => Some(Keytab::open(path)?),
            Source::TicketCache(_) => None,
        };
        let granting = first_ticket(&config, &source, keytab.as_ref())?;
        let login = Arc::new(Login {
            config,
            source,
            keytab,
            tickets: Mutex::new(Tickets {
                granting,
                services: HashMap::new(),
            }),
        });
        let (alive, ended) = mpsc::channel();
        let renewed = Arc::clone(&login);
        thread::Builder::new()
            .name("kerberos-login".to_owned())
            .spawn(move || {
                let mut failed = false;
                while ended.recv_timeout(renewed.pause(failed)) == Err(RecvTimeoutError::Timeout) {
                    failed = renewed.is_due() && !renewed.renew();
                }
            })
            .map_err(KerberosError::Thread)?;
        Ok(Self { login, _alive: alive })
    }

    /// Returns the client's principal.
    #[must_use]
    pub(crate) fn principal(&self) -> Principal {
        self.login.tickets().granting.client.clone()
    }

    /// Begins an exchange with a service, given as `SERVICE/HOST` or `SERVICE/HOST@REALM`. The first exchange with a
    /// service requests a ticket and blocks until the KDC replies or the request times out. Later exchanges reuse the
    /// ticket.
    ///
    /// # Errors
    /// If no ticket for the service can be obtained.
    pub(crate) fn exchange(&self, service: &str) -> Result<InitiatorExchange, KerberosError> {
        let mut service = Principal::parse(service)?;
        if service.realm.is_empty() {
            let realm = service.host().and_then(|host| self.login.config.realm_of_host(host));
            service.realm = realm.map_or_else(|| self.principal().realm, ToOwned::to_owned);
        }
        Ok(InitiatorExchange::new(self.login.ticket_for(&service)?))
    }

    /// Discards the cached service tickets. The next exchange with each service requests a new ticket.
    pub(crate) fn forget_tickets(&self) {
        self.login.tickets().services.clear();
    }
}

/// Gets a ticket-granting ticket, either with the client's keytab or from the user's ticket cache.
fn first_ticket(config: &Krb5Conf, source: &Source, keytab: Option<&Keytab>) -> Result<Credential, KerberosError> {
    match (source, keytab) {
        (Source::Keytab { path, principal }, Some(keytab)) => {
            let mut principal = principal.clone();
            if principal.realm.is_empty() {
                config
                    .default_realm()
                    .unwrap_or_default()
                    .clone_into(&mut principal.realm);
            }
            let entries = keytab.entries();
            if !entries
                .iter()
                .any(|entry| entry.is_of(&principal) && entry.key.is_some())
            {
                return Err(KerberosError::no_key(&principal, path, &entries));
            }
            Credential::log_in(config, &principal, &entries)
        }
        (Source::Keytab { path, .. } | Source::TicketCache(path), _) => {
            let ticket = ticket_cache::ticket_granting_ticket(path)?;
            if ticket.end <= SystemTime::now() {
                return Err(KerberosError::InvalidFile {
                    path: path.clone(),
                    problem: format!("the ticket of {} has expired: run kinit", ticket.client),
                });
            }
            Ok(ticket)
        }
    }
}

impl Login {
    fn tickets(&self) -> MutexGuard<'_, Tickets> {
        self.tickets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached ticket for a service if it is still valid. Otherwise, requests a new ticket.
    fn ticket_for(&self, service: &Principal) -> Result<Credential, KerberosError> {
        let tickets = self.tickets();
        if let Some(ticket) = tickets.services.get(service)
            && ticket.end > SystemTime::now() + MIN_LIFE
        {
            return Ok(ticket.clone());
        }
        let granting = tickets.granting.clone();
        // Release the lock before contacting the KDC, so that tickets for other services can still be looked up.
        drop(tickets);
        let ticket = granting.ticket_for(&self.config, service)?;
        self.tickets().services.insert(service.clone(), ticket.clone());
        Ok(ticket)
    }

    /// Returns the time at which to renew the ticket: after 80 % of its lifetime, as in Java ZooKeeper.
    fn renewal(&self) -> SystemTime {
        let granting = &self.tickets().granting;
        granting.start
            + granting
                .end
                .duration_since(granting.start)
                .unwrap_or_default()
                .mul_f64(0.8)
    }

    fn is_due(&self) -> bool {
        self.renewal() <= SystemTime::now()
    }

    /// Returns how long the renewal thread should sleep. After a failure, the wait is short enough to allow several
    /// retries before the ticket expires.
    fn pause(&self, failed: bool) -> Duration {
        let until = |time: SystemTime| time.duration_since(SystemTime::now()).unwrap_or_default();
        if failed {
            (until(self.tickets().granting.end) / 8).clamp(RETRY, MAX_SLEEP)
        } else {
            until(self.renewal()).clamp(Duration::from_secs(1), MAX_SLEEP)
        }
    }

    /// Gets a new ticket-granting ticket, and new tickets for all services in use, so that no connection has to wait
    /// for the KDC. Returns `false` if the ticket-granting ticket could not be renewed.
    fn renew(&self) -> bool {
        let old = self.tickets().granting.clone();
        let new = match first_ticket(&self.config, &self.source, self.keytab.as_ref()) {
            Ok(ticket) if ticket.end > old.end => Ok(ticket),
            // No newer ticket is available, typically because the user has not rerun `kinit`. Ask the KDC to renew the
            // old ticket.
            _ if self.keytab.is_none() && old.renew_until.is_some() => old.renew(&self.config),
            other => other,
        };
        let granting = match new {
            Ok(ticket) if ticket.end > old.end => ticket,
            Ok(_) => {
                tracing::warn!(principal = %old.client, "the Kerberos ticket cannot be renewed any longer: run kinit, or use a keytab");
                return false;
            }
            Err(error) => {
                tracing::warn!(principal = %old.client, %error, "the Kerberos ticket was not renewed");
                return false;
            }
        };
        tracing::debug!(principal = %granting.client, "renewed the Kerberos ticket");
        let services: Vec<Principal> = self.tickets().services.keys().cloned().collect();
        let renewed = services.into_iter().filter_map(|service| {
            // Drop the service from the cache if its ticket cannot be replaced, for example because the service no
            // longer exists. The next connection to the service will request a ticket.
            let ticket = granting.ticket_for(&self.config, &service).ok()?;
            Some((service, ticket))
        });
        let services = renewed.collect();
        *self.tickets() = Tickets { granting, services };
        true
    }
}

#[derive(Debug)]
enum State {
    Start,
    /// Waiting for the server's security layer offer.
    Identified {
        key: Key,
        sequence: u32,
    },
    /// The client has sent its choice of security layer. The only valid reply from the server is an empty message.
    Chosen,
    Over,
}

/// An exchange with one server, using the GSSAPI SASL mechanism (RFC 4752) without a security layer.
#[derive(Debug)]
pub(crate) struct InitiatorExchange {
    credential: Credential,
    state: State,
}

impl InitiatorExchange {
    /// Begins an exchange with the service named in the ticket.
    pub(super) const fn new(credential: Credential) -> Self {
        Self {
            credential,
            state: State::Start,
        }
    }

    /// Processes the server's latest token. Pass an empty token in the first step.
    ///
    /// # Errors
    /// If the server did not prove that it is the service named in the ticket.
    pub(crate) fn step(&mut self, token: &[u8]) -> Result<ClientStep, KerberosError> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Start => {
                let key = Key::random(self.credential.key.kind())?;
                let mut sequence = [0; 4];
                getrandom::fill(&mut sequence)?;
                // Old servers read the sequence number as a signed integer, so clear the top bit to keep it from
                // looking negative.
                let sequence = u32::from_be_bytes(sequence) >> 1;
                // Checksum field contents (RFC 4121, section 4.1.1): the channel bindings length, empty bindings, and
                // the flags.
                let mut flags = vec![0; 24];
                flags[0] = 16;
                flags[20..].copy_from_slice(&FLAGS.to_le_bytes());
                let checksum = Checksum {
                    kind: GSS_FLAGS,
                    bytes: OctetString::new(flags)?,
                };
                let request =
                    self.credential
                        .prove(usage::AP_REQ_AUTHENTICATOR, Some(checksum), Some(&key), Some(sequence))?;
                self.state = State::Identified { key, sequence };
                Ok(ClientStep::Send(token::frame(Content::ApReq, &request)?))
            }
            State::Identified { key, sequence } => {
                match *token::unwrap(&key, Side::Acceptor, token)? {
                    [layers, _, _, _] if layers & NO_LAYER != 0 => {}
                    _ => return Err(KerberosError::InvalidToken("the server insists on a security layer")),
                }
                let name = self.credential.client.to_string();
                let choice = [&[NO_LAYER, 0, 0, 0], name.as_bytes()].concat();
                self.state = State::Chosen;
                Ok(ClientStep::Send(token::wrap(
                    &key,
                    Side::Initiator,
                    sequence.into(),
                    &choice,
                )))
            }
            State::Chosen if token.is_empty() => Ok(ClientStep::Done),
            State::Chosen | State::Over => Err(KerberosError::InvalidToken("nothing was expected from the server")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kerberos::key::EncryptionType;
    use crate::kerberos::test_kdc::{TestKdc, principal};

    /// Creates a client with a ticket for the service. The KDC issues tickets with a lifetime of 1000 s.
    fn client() -> Initiator {
        let mut kdc = TestKdc::new(EncryptionType::Aes256Sha1);
        kdc.life = Duration::from_secs(1000);
        let keytab = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(keytab.path(), kdc.keytab("bob")).unwrap();
        let source = Source::Keytab {
            path: keytab.path().to_owned(),
            principal: principal("bob"),
        };
        let client = Initiator::log_in(kdc.start(), source).unwrap();
        client.exchange("zookeeper/localhost").unwrap();
        client
    }

    /// Backdates the client's tickets by `seconds`.
    fn age(login: &Login, seconds: u64) {
        let mut tickets = login.tickets();
        let Tickets { granting, services } = &mut *tickets;
        for ticket in services.values_mut().chain([granting]) {
            ticket.start -= Duration::from_secs(seconds);
            ticket.end -= Duration::from_secs(seconds);
        }
    }

    fn ends(login: &Login) -> Vec<SystemTime> {
        let tickets = login.tickets();
        tickets
            .services
            .values()
            .chain([&tickets.granting])
            .map(|ticket| ticket.end)
            .collect()
    }

    #[test]
    fn tickets_are_renewed_after_four_fifths_of_their_life() {
        let login = client().login;
        age(&login, 700);
        assert!(!login.is_due());
        age(&login, 101);
        assert!(login.is_due());
        let old = ends(&login);
        assert!(login.renew());
        assert!(!login.is_due());
        assert_eq!(ends(&login).len(), 2);
        assert!(ends(&login).iter().all(|end| old.iter().all(|old| end > old)));
    }

    #[test]
    fn ticket_of_a_cache_that_is_gone_is_renewed() {
        let login = client().login;
        age(&login, 900);
        let login = Login {
            config: login.config.clone(),
            source: Source::TicketCache("/no/such/cache".into()),
            keytab: None,
            tickets: Mutex::new(Tickets {
                granting: login.tickets().granting.clone(),
                services: HashMap::new(),
            }),
        };
        assert!(login.is_due() && login.renew() && !login.is_due());
    }
}
