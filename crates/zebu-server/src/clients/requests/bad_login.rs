//! Says why the server has refused a login that a client sent with `addauth`. The client gets only `AuthFailed`.

use std::net::SocketAddr;
use std::time::Instant;

use zebu_link::known_faults::KnownFaults;
use zebu_tree::access::{DIGEST, SASL, X509};

const LOG_TARGET: &str = "zebu_server::requests::authentication";

/// Maximum length of a scheme that is shown in the log.
const SCHEME_BYTES_MAX: usize = 32;

/// What is wrong with a login, apart from a wrong password.
#[derive(Debug)]
pub(super) enum BadLogin {
    Malformed,
    DigestIsOff,
    DigestWithoutPassword,
    NoCertificate,
    SaslAsScheme,
    EnsembleIsOff,
    UnknownScheme(String),
    /// The scheme is not a word. It stays out of the log, because it may be a password in the wrong field.
    NoScheme,
    TooManyIdentities,
}

impl BadLogin {
    /// Returns the cause for a login that no provider has taken.
    pub(super) fn with_scheme(scheme: &str) -> Self {
        let is_word = scheme
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        match scheme {
            DIGEST => Self::DigestWithoutPassword,
            SASL => Self::SaslAsScheme,
            "ensemble" => Self::EnsembleIsOff,
            _ if is_word && (1..=SCHEME_BYTES_MAX).contains(&scheme.len()) => Self::UnknownScheme(scheme.to_owned()),
            _ => Self::NoScheme,
        }
    }

    /// Logs a warning, unless this address has recently failed for the same cause. All unknown schemes are one cause, so
    /// that a client cannot fill the log by inventing them.
    pub(super) fn log(&self, faults: &KnownFaults, peer: SocketAddr) {
        let (scheme, cause) = self.scheme_and_cause();
        if faults.remember(peer.ip(), cause, Instant::now()) {
            tracing::warn!(target: LOG_TARGET, %peer, scheme, cause, "login refused; repetitions are logged at level debug");
        } else {
            tracing::debug!(target: LOG_TARGET, %peer, scheme, cause, "login refused");
        }
    }

    fn scheme_and_cause(&self) -> (Option<&str>, &'static str) {
        match self {
            Self::Malformed => (None, "the client sent a malformed auth packet"),
            Self::DigestIsOff => (
                Some(DIGEST),
                "DigestAuthenticationProvider.enabled=false turns this scheme off",
            ),
            Self::DigestWithoutPassword => (
                Some(DIGEST),
                "the client sent no credentials; this scheme takes USER:PASSWORD",
            ),
            Self::NoCertificate => (Some(X509), "the client has presented no certificate on this connection"),
            Self::SaslAsScheme => (
                Some(SASL),
                "no server takes sasl as the scheme of addauth, because SASL is an exchange of its own; let the client use SASL, or the scheme digest",
            ),
            Self::EnsembleIsOff => (
                Some("ensemble"),
                "this scheme needs a line authProvider.ensemble=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
            ),
            Self::UnknownScheme(scheme) => (
                Some(scheme),
                "there is no login with this scheme; a password needs the scheme digest",
            ),
            Self::NoScheme => (
                None,
                "the scheme is not a word; addauth takes a scheme such as digest, and then the credentials",
            ),
            Self::TooManyIdentities => (
                None,
                "the identities of this connection would take too much memory; let the client log in as fewer users",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use zebu_testkit::captured_log::CapturedLog;

    use super::*;

    #[test]
    fn log_names_the_scheme_once_for_each_cause_and_no_password() {
        let (log, faults) = (CapturedLog::default(), KnownFaults::default());
        let _guard = tracing::subscriber::set_default(log.clone());
        let logged = |scheme| {
            BadLogin::with_scheme(scheme).log(&faults, SocketAddr::from(([10, 0, 0, 1], 1)));
            log.take()
        };
        for scheme in ["sasl", "ensemble", "digest", "kerberos"] {
            let line = logged(scheme);
            assert!(
                line.starts_with("WARN") && line.contains(&format!("scheme={scheme:?}")),
                "{line}"
            );
        }
        assert_eq!(logged("another"), "");
        let line = logged("bob:secret");
        assert!(line.contains("not a word") && !line.contains("secret"), "{line}");
    }
}
