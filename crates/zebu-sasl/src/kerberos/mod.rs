//! Kerberos: the GSSAPI SASL mechanism, for services and their clients.

mod acceptor;
mod bytes;
mod config;
mod credential;
mod error;
mod initiator;
mod kdc;
mod key;
mod keytab;
mod login;
mod members;
mod message;
mod principal;
#[cfg(test)]
mod recorded_tests;
mod srv;
#[cfg(test)]
mod test_kdc;
#[cfg(test)]
mod tests;
mod ticket_cache;
mod token;
mod transit;

pub(crate) use acceptor::{Acceptor, AcceptorExchange};
pub use config::KerberosSettings;
pub(crate) use config::Krb5Conf;
pub(crate) use error::KerberosError;
pub(crate) use initiator::{Initiator, InitiatorExchange};
pub use members::MemberServices;
pub(crate) use principal::Principal;
