//! Errors from SASL exchanges and logins. They never contain a password or a token.

use std::path::PathBuf;

use crate::JaasError;
use crate::kerberos::KerberosError;

/// Why a SASL exchange failed. The error messages are only logged; the peer learns nothing except that the exchange
/// failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// The server's JAAS section does not contain this user.
    #[error("unknown user {0:?}")]
    UnknownUser(String),
    /// The user exists, but the response does not match the password.
    #[error("wrong password for user {0:?}")]
    WrongPassword(String),
    /// The client wants to act as another user.
    #[error("user {0:?} may not act as another user")]
    OtherUser(String),
    /// The server did not prove that it knows the password, so it may be an impostor.
    #[error("the server did not prove that it knows the password")]
    WrongServer,
    /// The token is not in the format that the mechanism requires.
    #[error("invalid token: {0}")]
    Invalid(&'static str),
    /// The token is longer than its mechanism allows.
    #[error("the token has {bytes} bytes; at most {max} are allowed")]
    TooLong {
        /// Token length in bytes.
        bytes: usize,
        /// Maximum length.
        max: usize,
    },
    /// The exchange has already succeeded or failed. A connection authenticates only once.
    #[error("the exchange is over")]
    Over,
    /// The peer asked for a mechanism that the JAAS section does not configure.
    #[error("{0} is not configured in the JAAS section")]
    NotConfigured(&'static str),
    /// The peer asked for DIGEST-MD5, which FIPS 140 does not allow.
    #[error("fips-mode=true forbids DIGEST-MD5; let the client use SCRAM-SHA-256, or set fips-mode=false")]
    Fips,
    /// The operating system failed to provide random bytes.
    #[error("no random numbers from the operating system")]
    NoRandom,
    /// Kerberos authentication failed. The string contains the reason.
    #[error("Kerberos: {0}")]
    Kerberos(String),
}

impl From<KerberosError> for SaslError {
    fn from(error: KerberosError) -> Self {
        Self::Kerberos(error.to_string())
    }
}

/// Truncates a client-supplied user name for logging.
pub(crate) fn shortened(user: &str) -> String {
    const CHARS_MAX: usize = 100;
    match user.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", &user[..end]),
        None => user.to_owned(),
    }
}

/// Why a section of the JAAS file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The JAAS file cannot be read or parsed.
    #[error(transparent)]
    File(#[from] JaasError),
    /// The JAAS file has no section with this name.
    #[error("{}: no section `{section}`", path.display())]
    NoSection {
        /// The JAAS file.
        path: PathBuf,
        /// The section name.
        section: String,
    },
    /// An entry uses a login module that zebu does not support.
    #[error(
        "{place}: the login module {module} is not supported; use org.apache.zookeeper.server.auth.DigestLoginModule or com.sun.security.auth.module.Krb5LoginModule"
    )]
    Module {
        /// The JAAS entry's file and line number.
        place: String,
        /// The login module's class name.
        module: String,
    },
    /// A required option is missing.
    #[error("{place}: the option {option} is missing")]
    MissingOption {
        /// The JAAS entry's file and line number.
        place: String,
        /// The option name.
        option: &'static str,
    },
    /// An option has an invalid value.
    #[error("{place}: the option {option} must be {allowed}")]
    InvalidOption {
        /// The JAAS entry's file and line number.
        place: String,
        /// The option name.
        option: &'static str,
        /// The allowed values.
        allowed: &'static str,
    },
    /// The operating system failed to provide random bytes.
    #[error(transparent)]
    NoRandom(#[from] SaslError),
    /// Kerberos login failed for an entry.
    #[error("{place}: {reason}")]
    Kerberos {
        /// The JAAS entry's file and line number.
        place: String,
        /// The reason.
        reason: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_shortened_for_the_log() {
        assert_eq!(shortened("bob"), "bob");
        assert_eq!(shortened(&"ü".repeat(4000)).chars().count(), 101);
    }
}
