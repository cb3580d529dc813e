//! The users who may log in as clients: by SASL, and with `digest.checkPasswords` also with the scheme `digest`.

use std::collections::BTreeMap;

use zebu_config::{Config, jaas};
use zebu_node::auth;
use zebu_proto::Secret;
use zebu_sasl::{ServerLogin, SessionPasswords, UserPassword};

use crate::base::start_error::StartError;
use crate::connection::sasl;

const LOG_TARGET: &str = "zebu_server::logins";

/// The users in the clients' section of the JAAS file, as of one reading of that file.
pub(crate) struct Users {
    sasl: Option<ServerLogin>,
    /// The current password of each user, and perhaps the previous one, by name.
    accounts: BTreeMap<String, Vec<Password>>,
    pub(crate) sessions: SessionPasswords,
}

/// A password that is accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Password {
    /// `USER:HASH`, the id of a `digest` login. It also stands for the password in a login by SASL.
    digest: String,
    is_previous: bool,
    /// Whether the scheme `digest` checks this password.
    is_checked: bool,
}

/// A login by SASL with a password.
pub(crate) struct SaslLogin {
    pub(crate) user: String,
    /// See [`Password::digest`].
    pub(crate) digest: String,
}

impl SaslLogin {
    pub(crate) fn new(config: &Config, password: &UserPassword) -> Self {
        Self {
            user: password.user.clone(),
            digest: auth::digest(config.auth.digest_algorithm, login_of(password).reveal()),
        }
    }
}

/// What has happened to a user between two readings of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Added,
    Removed,
    Passwords,
}

/// What the list says about the id of a `digest` login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Known,
    WrongPassword,
    UnknownName,
}

impl Users {
    /// Reads the users at the start.
    pub(crate) fn read(config: &Config) -> Result<Self, StartError> {
        let (login, sessions) = sasl::login_of_clients(config)?.unzip();
        Self::new(config, login, sessions.unwrap_or_default())
    }

    /// Reads the key for sessions again, and with `digest.checkPasswords` the names and passwords.
    pub(crate) fn read_again(&self, config: &Config) -> Result<Self, StartError> {
        let (Some(login), Some(path)) = (&self.sasl, &config.sasl.jaas_file) else {
            return Self::new(config, None, SessionPasswords::default());
        };
        let file = jaas::read(&config.sasl, path).map_err(sasl::failed)?;
        let section = file.needed_section(&config.sasl.section).map_err(sasl::failed)?;
        let sessions = SessionPasswords::of(section).map_err(sasl::failed)?;
        if !sessions.accepts_those_of(&self.sessions) {
            return Err(StartError::Config(format!(
                "{}: this change of sessionKey or sessionPasswords would end the sessions of all clients; keep the key, and \
                 go through sessionPasswords=accept, issue and require in turn, or in the reverse order",
                path.display()
            )));
        }
        let login = match config.auth.checks_passwords {
            true => login.with_passwords_of(section, config.sasl.super_password.clone()),
            false => Ok(login.clone()),
        };
        Self::new(config, Some(login.map_err(sasl::failed)?), sessions)
    }

    fn new(config: &Config, sasl: Option<ServerLogin>, sessions: SessionPasswords) -> Result<Self, StartError> {
        let passwords = || sasl.iter().flat_map(ServerLogin::passwords);
        let checked = || passwords().filter(|password| is_checked(config, password));
        let needs = |what: &str| {
            let file = config.sasl.jaas_file.as_ref();
            StartError::Config(format!(
                "digest.checkPasswords needs {what} in the section {} of {}",
                config.sasl.section,
                file.map_or_else(|| "a JAAS file".to_owned(), |file| file.display().to_string()),
            ))
        };
        if config.auth.checks_passwords && checked().next().is_none() {
            return Err(needs("a user with a password, such as user_shop=\"secret\","));
        }
        // Java's syntax makes typographic quotation marks a part of the password, so no client would know that password.
        let is_curly = |known: &&UserPassword| known.password.reveal().starts_with(['“', '”', '„', '‘', '’']);
        if let Some(UserPassword { user, .. }) = checked().find(is_curly) {
            return Err(needs(&format!(
                "straight quotation marks instead of the curly ones around the password of {user:?}"
            )));
        }
        for user in sasl.iter().flat_map(ServerLogin::strays) {
            tracing::warn!(target: LOG_TARGET, user, "a previous password admits nobody, because the JAAS file has no such user");
        }
        let mut accounts = BTreeMap::<_, Vec<_>>::new();
        for password in passwords() {
            let SaslLogin { user, digest } = SaslLogin::new(config, password);
            accounts.entry(user).or_default().push(Password {
                digest,
                is_previous: password.is_previous,
                is_checked: is_checked(config, password),
            });
        }
        Ok(Self {
            sasl,
            accounts,
            sessions,
        })
    }

    /// Returns what checks logins by SASL, if the file has a section for clients.
    pub(crate) const fn sasl(&self) -> Option<&ServerLogin> {
        self.sasl.as_ref()
    }

    /// Returns the name of each user, and whether the user has a previous password.
    pub(crate) fn names(&self) -> impl ExactSizeIterator<Item = (&str, bool)> {
        let accounts = self.accounts.iter();
        accounts.map(|(name, passwords)| (&**name, passwords.iter().any(|password| password.is_previous)))
    }

    /// Judges `digest`, which is `USER:HASH`. The superuser's name counts as known, and may have a second password in the file.
    pub(crate) fn judge(&self, digest: &str, superuser: Option<&str>) -> Verdict {
        let name = name_in(digest);
        let superuser = superuser.filter(|known| name_in(known) == name);
        let mut expected = self.checked_digests(name).chain(superuser).peekable();
        if expected.peek().is_none() {
            return Verdict::UnknownName;
        }
        match expected.any(|known| auth::is_same_digest(known, digest)) {
            true => Verdict::Known,
            false => Verdict::WrongPassword,
        }
    }

    /// Returns the name under which ACLs know the user of this `digest` login, if the file has the user and the password.
    pub(crate) fn name_in_acls(&self, digest: &str) -> Option<String> {
        let name = name_in(digest);
        let is_listed = self
            .checked_digests(name)
            .any(|known| auth::is_same_digest(known, digest));
        self.sasl.as_ref().filter(|_| is_listed)?.id_of(name).ok()
    }

    fn checked_digests(&self, user: &str) -> impl Iterator<Item = &str> + use<'_> {
        let passwords = self.accounts.get(user).into_iter().flatten();
        passwords
            .filter(|password| password.is_checked)
            .map(|password| &*password.digest)
    }

    /// Returns whether `digest` stands for a previous password of `user`, or `None` if it is none of that user's passwords.
    pub(crate) fn is_previous(&self, user: &str, digest: &str) -> Option<bool> {
        let mut passwords = self.accounts.get(user)?.iter();
        Some(
            passwords
                .find(|password| auth::is_same_digest(&password.digest, digest))?
                .is_previous,
        )
    }

    /// Returns the users whom `newer` adds, removes, or gives other passwords.
    pub(crate) fn changes<'a>(&'a self, newer: &'a Self) -> impl Iterator<Item = (&'a str, Change)> {
        let removed = self.accounts.keys().filter(|name| !newer.accounts.contains_key(*name));
        let others = newer
            .accounts
            .iter()
            .filter_map(|(name, new)| match self.accounts.get(name) {
                None => Some((&**name, Change::Added)),
                Some(old) => (old != new).then_some((&**name, Change::Passwords)),
            });
        removed.map(|name| (&**name, Change::Removed)).chain(others)
    }
}

/// Returns the user's name in the id of a `digest` login.
pub(crate) fn name_in(digest: &str) -> &str {
    digest.split(':').next().unwrap_or_default()
}

/// Returns `USER:PASSWORD` for each user who can log in with the scheme `digest`. Empty without `digest.checkPasswords`.
///
/// # Errors
/// If the JAAS file cannot be used.
pub fn known_logins(config: &Config) -> Result<Vec<Secret>, StartError> {
    let users = Users::read(config)?;
    let passwords = users.sasl.iter().flat_map(ServerLogin::passwords);
    let current = passwords.filter(|password| !password.is_previous && is_checked(config, password));
    Ok(current.map(login_of).collect())
}

/// A name ends at the first colon of a login, so it cannot contain one. An empty password would admit whoever knows the name.
fn is_checked(config: &Config, known: &UserPassword) -> bool {
    config.auth.checks_passwords && !known.user.contains(':') && !known.password.is_empty()
}

fn login_of(known: &UserPassword) -> Secret {
    format!("{}:{}", known.user, known.password.reveal()).into()
}
