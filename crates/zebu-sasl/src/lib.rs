//! SASL authentication as used by ZooKeeper's clients and servers.
//!
//! A [`JaasFile`] contains users and passwords. One of its sections becomes a [`ServerLogin`] or a [`ClientLogin`],
//! which creates an exchange for each connection. An exchange does no I/O: its `step` takes a token from the peer and
//! returns the next token to send. The caller transmits the tokens: clients use requests of type 102, and servers use
//! packets sent before the server-to-server protocol starts.
//!
//! ```text
//! client                                    server
//! step(b"")   -> Send(token)      ------->  step(token) -> Challenge(token)
//! step(token) -> Send(token)      <-------
//!                                 ------->  step(token) -> Done { reply, id }
//! step(reply) -> Done             <-------
//! ```

mod client;
mod digest_md5;
mod error;
mod jaas;
mod kerberos;
mod location;
mod names;
mod random;
mod scram;
mod server;
mod session_passwords;
#[cfg(test)]
mod tests;
mod users;

pub use client::{ClientExchange, ClientLogin, ClientStep, Mechanism};
pub use error::{LoginError, SaslError};
pub use jaas::{Entry, Flag, JaasError, JaasFile, Properties, Section};
pub use kerberos::{KerberosSettings, MemberServices};
pub use names::{NameRules, RuleError};
pub use server::{ServerExchange, ServerLogin, Step};
pub use session_passwords::SessionPasswords;
pub use users::UserPassword;

/// Returns the default realm, which applies to principals that do not specify a realm.
///
/// # Errors
///
/// If the Kerberos configuration file cannot be read or parsed. A missing system-wide file just means that there is no
/// default realm.
pub fn default_realm(settings: &KerberosSettings) -> Result<Option<String>, SaslError> {
    let config = kerberos::Krb5Conf::with(settings)?;
    Ok(config.default_realm().map(str::to_owned))
}

/// The kind of connection to authenticate. A SASL token created for one kind of connection is not valid for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// A connection between a client and a server.
    Clients,
    /// A connection between two servers of an ensemble (`quorum.auth.*`).
    Servers,
}

impl Service {
    /// Returns the DIGEST-MD5 realm, which is also the host name in the `digest-uri`.
    const fn realm(self) -> &'static str {
        match self {
            Self::Clients => "zk-sasl-md5",
            Self::Servers => "zk-quorum-sasl-md5",
        }
    }

    /// Returns the DIGEST-MD5 `digest-uri`.
    const fn uri(self) -> &'static str {
        match self {
            Self::Clients => "zookeeper/zk-sasl-md5",
            Self::Servers => "zookeeper-quorum/zk-quorum-sasl-md5",
        }
    }
}
