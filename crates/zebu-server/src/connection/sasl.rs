//! Reads the JAAS file, which contains the users who can authenticate with SASL, and follows the login of a
//! caller without a session.

use zebu_config::{Config, Sasl, jaas};
use zebu_sasl::{NameRules, SaslError, ServerExchange, ServerLogin, Service, SessionPasswords, Step};

use crate::base::start_error::StartError;

const LOG_TARGET: &str = "zebu_server::sasl";

/// Maximum length of a token. Kerberos tickets with many groups have up to 48,000 bytes.
const TOKEN_BYTES_MAX: usize = 64 << 10;
/// Maximum number of pieces in all tokens of one login.
const PIECES_MAX: u32 = 64;

/// A login before a control request. Its tokens arrive in pieces.
pub(crate) struct ControlLogin {
    exchange: ServerExchange,
    token: Vec<u8>,
    pieces: u32,
    user: Option<String>,
}

impl ControlLogin {
    pub(crate) fn new(users: &ServerLogin) -> Self {
        Self {
            exchange: users.exchange(),
            token: Vec::new(),
            pieces: 0,
            user: None,
        }
    }

    /// Appends a piece to the caller's next token.
    pub(crate) fn add(&mut self, piece: &[u8]) -> Result<(), SaslError> {
        self.pieces += 1;
        if self.pieces > PIECES_MAX || self.token.len() + piece.len() > TOKEN_BYTES_MAX {
            return Err(SaslError::Invalid("the tokens are too long"));
        }
        self.token.extend_from_slice(piece);
        Ok(())
    }

    /// Checks the token, which is complete, and returns the token for the caller.
    pub(crate) fn step(&mut self) -> Result<Vec<u8>, SaslError> {
        match self.exchange.step(&std::mem::take(&mut self.token))? {
            Step::Challenge(token) => Ok(token),
            Step::Done { reply, id } => {
                self.user = Some(id);
                Ok(reply.unwrap_or_default())
            }
        }
    }

    /// Returns the caller's name, once it is proved.
    pub(crate) fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }
}

/// Returns the users who may authenticate as clients, and the passwords of their sessions. Returns `None` if there is
/// no JAAS file or it has no section for clients.
///
/// Source: `ServerCnxnFactory.configureSaslLogin`.
pub(crate) fn login_of_clients(config: &Config) -> Result<Option<(ServerLogin, SessionPasswords)>, StartError> {
    let Sasl {
        jaas_file: Some(path),
        section: name,
        super_password,
        kerberos,
        ..
    } = &config.sasl
    else {
        return Ok(None);
    };
    let file = jaas::read(&config.sasl, path).map_err(failed)?;
    let Some(section) = file.section(name) else {
        // A JAAS file that is meant only for connections between servers needs no section for clients.
        if config.ensemble.sasl.enabled {
            return Ok(None);
        }
        tracing::warn!(target: LOG_TARGET, file = %path.display(), section = %name, "clients cannot use SASL: the JAAS file has no such section (sasl.serverconfig)");
        return Ok(None);
    };
    let settings = jaas::kerberos_settings(kerberos);
    let login = ServerLogin::from_section(Service::Clients, section, super_password.clone(), &settings);
    let login = login.map_err(failed)?;
    let login = if config.sasl.digest_md5 {
        login
    } else {
        login.without_digest_md5()
    };
    let default_realm = match zebu_sasl::default_realm(&settings) {
        Err(error) if kerberos.requires_config_file => return Err(failed(error)),
        // If no Kerberos configuration file is required, continue without a default realm on error. Password
        // authentication does not need one.
        realm => realm.ok().flatten(),
    };
    let names = NameRules::parse(&kerberos.auth_to_local, &default_realm.unwrap_or_default())
        .map_err(|error| StartError::Config(format!("security.auth_to_local: {error}")))?
        .removing(kerberos.removes_host, kerberos.removes_realm);
    Ok(Some((
        login.with_names(names),
        SessionPasswords::of(section).map_err(failed)?,
    )))
}

pub(super) fn failed(error: impl std::fmt::Display) -> StartError {
    StartError::Sasl(error.to_string())
}
