//! The client side of a SASL exchange, for clients and for ensemble members that connect to other members.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use zebu_proto::Secret;

use crate::kerberos::{Initiator, InitiatorExchange, Principal};
use crate::{KerberosSettings, LoginError, SaslError, Section, Service, digest_md5, random, scram};

/// A client's identity, read from a section of the JAAS file.
#[derive(Clone, Debug)]
pub struct ClientLogin(Identity);

#[derive(Clone, Debug)]
enum Identity {
    Password(User),
    Kerberos(Initiator),
}

/// A user with a password.
#[derive(Clone, Debug)]
struct User {
    service: Service,
    user: Arc<str>,
    password: Secret,
    mechanism: Mechanism,
}

/// The SASL mechanism used for password authentication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mechanism {
    /// DIGEST-MD5, which all servers support.
    #[default]
    DigestMd5,
    /// SCRAM-SHA-256. Only zebu servers support it, and only for client connections.
    ScramSha256,
}

impl Mechanism {
    /// Returns the mechanism with this name, ignoring case.
    #[must_use]
    pub fn by_name(name: &str) -> Option<Self> {
        let named = [("DIGEST-MD5", Self::DigestMd5), ("SCRAM-SHA-256", Self::ScramSha256)];
        let found = named.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map(|(_, mechanism)| mechanism)
    }
}

/// The result of one step of the exchange.
#[derive(Debug, PartialEq, Eq)]
pub enum ClientStep {
    /// Send this token, and pass the server's reply to the next step. If the reply is a null buffer, pass an empty
    /// token.
    Send(Vec<u8>),
    /// Both sides have proved their identity.
    Done,
}

impl ClientLogin {
    /// Reads the client's identity from a JAAS section; see [`ClientLogin::from_section`] for details. `krb5_conf` is
    /// the Kerberos configuration file; `None` selects the system default.
    ///
    /// # Errors
    ///
    /// If the entry names no user or has an unsupported login module, or if the login fails.
    pub fn new(service: Service, section: &Section, krb5_conf: Option<&Path>) -> Result<Self, LoginError> {
        Self::from_section(service, section, &krb5_conf.into())
    }

    /// Reads the client's identity from the first usable entry in a JAAS section. For password authentication, the `mechanism`
    /// option selects the [`Mechanism`]; Java ZooKeeper ignores this option.
    ///
    /// With Kerberos, this logs in to the KDC, and blocks until the KDC replies or the login times out.
    ///
    /// # Errors
    ///
    /// If the entry names no user or has an unsupported login module, or if the login fails.
    pub fn from_section(service: Service, section: &Section, kerberos: &KerberosSettings) -> Result<Self, LoginError> {
        let entry = section.first_usable()?;
        if entry.is_kerberos() {
            return Ok(Self(Identity::Kerberos(Initiator::from_entry(entry, kerberos)?)));
        }
        let user = entry.needed("username")?.reveal();
        let login = Self::with_password(service, user, entry.needed("password")?.clone());
        let Some(name) = entry.option("mechanism") else {
            return Ok(login);
        };
        let allowed = match service {
            Service::Clients => "DIGEST-MD5 or SCRAM-SHA-256",
            Service::Servers => "DIGEST-MD5 between servers",
        };
        match Mechanism::by_name(name.reveal()) {
            Some(mechanism) if service == Service::Clients || mechanism == Mechanism::DigestMd5 => {
                Ok(login.with_mechanism(mechanism))
            }
            _ => Err(LoginError::InvalidOption {
                place: entry.place(),
                option: "mechanism",
                allowed,
            }),
        }
    }

    /// Creates an identity from a user name and password.
    #[must_use]
    pub fn with_password(service: Service, user: &str, password: Secret) -> Self {
        Self(Identity::Password(User {
            service,
            user: user.into(),
            password,
            mechanism: Mechanism::default(),
        }))
    }

    /// Selects the mechanism for password authentication. Has no effect on Kerberos.
    #[must_use]
    pub fn with_mechanism(mut self, mechanism: Mechanism) -> Self {
        if let Identity::Password(user) = &mut self.0 {
            user.mechanism = mechanism;
        }
        self
    }

    /// Begins an exchange for one connection. `principal` is the server's Kerberos principal, such as `zookeeper/HOST`.
    /// It is ignored for password authentication.
    ///
    /// With Kerberos, the first exchange with a server requests a ticket from the KDC, and blocks until the KDC replies
    /// or the request times out. Later exchanges reuse the ticket, which a background thread renews.
    ///
    /// # Errors
    ///
    /// If Kerberos is in use and no ticket can be obtained for the server.
    pub fn exchange(&self, principal: &str) -> Result<ClientExchange, SaslError> {
        Ok(ClientExchange(match &self.0 {
            Identity::Password(user) => Exchange::Password(user.clone(), State::Start),
            Identity::Kerberos(initiator) => Exchange::Kerberos(initiator.exchange(principal)?),
        }))
    }

    /// Returns the client's Kerberos principal, or `None` if the client uses a password.
    pub(crate) fn principal(&self) -> Option<Principal> {
        match &self.0 {
            Identity::Password(_) => None,
            Identity::Kerberos(initiator) => Some(initiator.principal()),
        }
    }

    /// Discards the cached Kerberos service tickets. Call this when a server rejects this client's authentication. The
    /// server's key may have changed, in which case tickets issued for the old key no longer work.
    pub fn forget_tickets(&self) {
        if let Identity::Kerberos(initiator) = &self.0 {
            initiator.forget_tickets();
        }
    }
}

/// The client side of one SASL exchange.
#[derive(Debug)]
pub struct ClientExchange(Exchange);

#[derive(Debug)]
enum Exchange {
    Password(User, State),
    Kerberos(InitiatorExchange),
}

enum State {
    Start,
    /// Waiting for the server's challenge.
    DigestMd5,
    /// Waiting for the server's proof that it knows the password.
    DigestMd5Sent(digest_md5::Expected),
    /// Waiting for the server's salt and nonce.
    Scram(scram::Request),
    /// Waiting for the server's proof that it knows the password.
    ScramSent(scram::Expected),
    Over,
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Start => "Start",
            Self::DigestMd5 => "DigestMd5",
            Self::DigestMd5Sent(_) => "DigestMd5Sent",
            Self::Scram(_) => "Scram",
            Self::ScramSent(_) => "ScramSent",
            Self::Over => "Over",
        })
    }
}

impl ClientExchange {
    /// Processes the server's latest token. Pass an empty token in the first step.
    ///
    /// # Errors
    ///
    /// If the token is invalid, or the server did not prove that it knows the password.
    pub fn step(&mut self, token: &[u8]) -> Result<ClientStep, SaslError> {
        let (login, state) = match &mut self.0 {
            Exchange::Password(login, state) => (login, state),
            Exchange::Kerberos(exchange) => return Ok(exchange.step(token)?),
        };
        let User {
            service,
            user,
            password,
            mechanism,
        } = login;
        match std::mem::replace(state, State::Over) {
            State::Start if *mechanism == Mechanism::ScramSha256 => {
                let (message, request) = scram::request(user, random::nonce()?);
                *state = State::Scram(request);
                Ok(ClientStep::Send(message))
            }
            State::Scram(request) => {
                let (response, expected) = scram::respond(&request, password.reveal(), token)?;
                *state = State::ScramSent(expected);
                Ok(ClientStep::Send(response))
            }
            State::ScramSent(expected) => {
                scram::verify(&expected, token)?;
                Ok(ClientStep::Done)
            }
            State::Start => {
                *state = State::DigestMd5;
                Ok(ClientStep::Send(Vec::new()))
            }
            State::DigestMd5 => {
                let cnonce = random::nonce()?;
                let (response, expected) = digest_md5::respond(*service, &cnonce, user, password.reveal(), token)?;
                *state = State::DigestMd5Sent(expected);
                Ok(ClientStep::Send(response))
            }
            State::DigestMd5Sent(expected) => {
                digest_md5::verify(&expected, token)?;
                Ok(ClientStep::Done)
            }
            State::Over => Err(SaslError::Over),
        }
    }
}
