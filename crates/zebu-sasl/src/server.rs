//! The server side of a SASL exchange, for connections from clients and from other ensemble members.

use std::path::Path;
use std::sync::Arc;

use zebu_proto::Secret;

use crate::kerberos::{Acceptor, AcceptorExchange};
use crate::users::{UserPassword, Users};
use crate::{KerberosSettings, LoginError, NameRules, SaslError, Section, Service, digest_md5, random, scram};

/// The administrator's user name. `SASLAuthenticationProvider.superPassword` can override this user's password. Source:
/// `SaslServerCallbackHandler`.
const SUPER: &str = "super";

/// The users that a server accepts, from a section of the JAAS file.
#[derive(Clone, Debug)]
pub struct ServerLogin {
    inner: Arc<Inner>,
    /// Rules that convert a client's authenticated name into its ACL id. If `None`, the name is used unchanged.
    names: Option<Arc<NameRules>>,
    has_digest_md5: bool,
}

#[derive(Debug)]
struct Inner {
    service: Service,
    /// Users and their passwords. `None` if no entry in the JAAS section defines users.
    users: Option<Users>,
    /// SCRAM-SHA-256 keys for the users in `users`. `None` if `users` is `None`. Also `None` for server-to-server
    /// connections, because Java servers do not support SCRAM.
    keys: Option<Arc<scram::Keys>>,
    /// The Kerberos service that clients authenticate to. `None` if the section has no Kerberos entry.
    acceptor: Option<Arc<Acceptor>>,
}

impl Inner {
    fn new(
        service: Service,
        section: &Section,
        super_password: Option<Secret>,
        acceptor: Option<Arc<Acceptor>>,
    ) -> Result<Arc<Self>, LoginError> {
        let mut users = None;
        // In Java, other modules only log the server itself in. They never check a client.
        for entry in section
            .entries()
            .filter(|entry| !entry.is_kerberos() && entry.is_digest())
        {
            let users = users.get_or_insert_with(Users::default);
            for (option, value) in entry.options() {
                users.add_option(option, value);
            }
        }
        if let (Some(users), Some(password)) = (&mut users, super_password) {
            users.replace_password(SUPER, password);
        }
        let keys = match &users {
            Some(users) if service == Service::Clients => Some(scram::Keys::new(users)?),
            _ => None,
        };
        Ok(Arc::new(Self {
            service,
            users,
            keys,
            acceptor,
        }))
    }
}

/// The result of one step of the exchange.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this token, and wait for the client's next token.
    Challenge(Vec<u8>),
    /// The client has proved its identity.
    Done {
        /// The last token for the client. `None` must be sent as a null buffer, not as an empty one.
        reply: Option<Vec<u8>>,
        /// The client's id in ACLs.
        id: String,
    },
}

impl ServerLogin {
    /// Sets up server-side authentication from a JAAS section; see [`ServerLogin::from_section`] for details.
    /// `krb5_conf` is the Kerberos configuration file; `None` selects the system default.
    ///
    /// # Errors
    ///
    /// If the section has neither users nor an entry for Kerberos, or if its keytab lacks the service's key.
    pub fn new(
        service: Service,
        section: &Section,
        super_password: Option<Secret>,
        krb5_conf: Option<&Path>,
    ) -> Result<Self, LoginError> {
        Self::from_section(service, section, super_password, &krb5_conf.into())
    }

    /// Sets up server-side authentication from a JAAS section, which supplies user passwords, a Kerberos keytab, or
    /// both.
    ///
    /// If the section defines a user named `super`, `super_password` overrides that user's password
    /// (`SASLAuthenticationProvider.superPassword`).
    ///
    /// # Errors
    ///
    /// If the section has neither users nor an entry for Kerberos, or if its keytab lacks the service's key.
    pub fn from_section(
        service: Service,
        section: &Section,
        super_password: Option<Secret>,
        kerberos: &KerberosSettings,
    ) -> Result<Self, LoginError> {
        section.first_usable()?;
        let mut acceptor = None;
        for entry in section.entries().filter(|entry| entry.is_kerberos()) {
            acceptor = Some(Arc::new(Acceptor::from_entry(entry, kerberos)?));
        }
        Ok(Self {
            inner: Inner::new(service, section, super_password, acceptor)?,
            names: None,
            has_digest_md5: true,
        })
    }

    /// Returns this login with the users and passwords of `section`. Everything about Kerberos stays as it is.
    ///
    /// # Errors
    ///
    /// If the operating system cannot supply random numbers.
    pub fn with_passwords_of(&self, section: &Section, super_password: Option<Secret>) -> Result<Self, LoginError> {
        Ok(Self {
            inner: Inner::new(self.inner.service, section, super_password, self.inner.acceptor.clone())?,
            ..self.clone()
        })
    }

    /// Returns the passwords of all users, in the order of their names. A user's current password comes first.
    pub fn passwords(&self) -> impl Iterator<Item = &UserPassword> {
        let users = self.inner.users.iter();
        users.flat_map(|users| users.names().flat_map(|name| users.passwords(name)).flatten())
    }

    /// Returns the names that have a previous password but are no users, and so cannot log in.
    pub fn strays(&self) -> impl Iterator<Item = &str> {
        self.inner.users.iter().flat_map(Users::strays)
    }

    /// Returns the id in ACLs of a client that has logged in under this name.
    ///
    /// # Errors
    ///
    /// If the rules for names refuse the name.
    pub fn id_of(&self, name: &str) -> Result<String, SaslError> {
        (self.names.as_ref()).map_or_else(|| Ok(name.to_owned()), |names| names.id(name))
    }

    /// Sets the rules that convert client names into ids.
    #[must_use]
    pub fn with_names(self, names: NameRules) -> Self {
        let names = Some(names.into());
        Self { names, ..self }
    }

    /// Disables DIGEST-MD5, which FIPS 140 does not allow (`fips-mode=true`).
    #[must_use]
    pub const fn without_digest_md5(mut self) -> Self {
        self.has_digest_md5 = false;
        self
    }

    /// Begins an exchange for one connection.
    #[must_use]
    pub fn exchange(&self) -> ServerExchange {
        ServerExchange {
            login: self.clone(),
            state: State::Start,
            password: None,
        }
    }
}

/// The accepting side of one exchange.
#[derive(Debug)]
pub struct ServerExchange {
    login: ServerLogin,
    state: State,
    password: Option<UserPassword>,
}

#[derive(Debug)]
enum State {
    Start,
    /// The server has sent a DIGEST-MD5 challenge with this nonce.
    DigestMd5 {
        nonce: String,
    },
    /// The server has sent its salt and nonce for SCRAM-SHA-256.
    Scram(scram::Offer),
    Kerberos(AcceptorExchange),
    Over,
}

impl ServerExchange {
    /// Processes the client's next token. The first token selects the mechanism:
    ///
    /// | First token | Mechanism |
    /// |---|---|
    /// | begins with the byte 0x60 | GSSAPI (Kerberos) |
    /// | begins with `n,`, `y,` or `p=` | SCRAM-SHA-256 |
    /// | others; clients send an empty token | DIGEST-MD5 |
    ///
    /// # Errors
    ///
    /// If the client did not prove its identity. This ends the exchange, and all further steps fail too.
    pub fn step(&mut self, token: &[u8]) -> Result<Step, SaslError> {
        match self.mechanism_step(token)? {
            Step::Done { reply, id } => Ok(Step::Done {
                reply,
                id: self.login.id_of(&id)?,
            }),
            challenge @ Step::Challenge(_) => Ok(challenge),
        }
    }

    /// Returns the password that the client has proved to know. A login by Kerberos has none.
    #[must_use]
    pub const fn password(&self) -> Option<&UserPassword> {
        self.password.as_ref()
    }

    fn finish(&mut self, (password, reply): (UserPassword, Vec<u8>)) -> Step {
        let (reply, id) = (Some(reply), self.password.insert(password).user.clone());
        Step::Done { reply, id }
    }

    fn mechanism_step(&mut self, token: &[u8]) -> Result<Step, SaslError> {
        let Inner {
            service,
            users,
            keys,
            acceptor,
        } = &*self.login.inner;
        match std::mem::replace(&mut self.state, State::Over) {
            State::Start if token.first() == Some(&0x60) => {
                let acceptor = acceptor.clone().ok_or(SaslError::NotConfigured("GSSAPI (Kerberos)"))?;
                self.state = State::Kerberos(acceptor.exchange());
                self.mechanism_step(token)
            }
            State::Start if scram::is_first_message(token) => {
                let keys = keys.as_ref().ok_or(SaslError::NotConfigured("SCRAM-SHA-256"))?;
                let (challenge, offer) = scram::challenge(keys, token)?;
                self.state = State::Scram(offer);
                Ok(Step::Challenge(challenge))
            }
            State::Start => {
                if users.is_none() {
                    return Err(SaslError::NotConfigured("DIGEST-MD5"));
                }
                if !self.login.has_digest_md5 {
                    return Err(SaslError::Fips);
                }
                let nonce = random::nonce()?;
                let challenge = digest_md5::challenge(*service, &nonce);
                self.state = State::DigestMd5 { nonce };
                Ok(Step::Challenge(challenge))
            }
            State::DigestMd5 { nonce } => {
                let users = users.as_ref().ok_or(SaslError::Over)?;
                let proved = digest_md5::check(*service, &nonce, users, token)?;
                Ok(self.finish(proved))
            }
            State::Scram(offer) => {
                let keys = keys.as_ref().ok_or(SaslError::Over)?;
                let proved = scram::check(keys, &offer, token)?;
                Ok(self.finish(proved))
            }
            State::Kerberos(mut exchange) => {
                let step = exchange.step(token)?;
                if let Step::Challenge(_) = step {
                    self.state = State::Kerberos(exchange);
                }
                Ok(step)
            }
            State::Over => Err(SaslError::Over),
        }
    }
}
