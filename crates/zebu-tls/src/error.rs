//! This crate's error types, with messages written for operators.

use std::io;
use std::path::PathBuf;

use rustls::{AlertDescription, CertificateError, Error};

use crate::{InvalidCertificate, StoreError};

/// An error in the TLS settings or files, or in a handshake.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The port needs a private key, but no key store is configured.
    #[error("no key store: set keyStore.location to the file with the server's key and certificates")]
    NoKeyStore,
    /// The port needs trusted certificates, but no trust store is configured.
    #[error("no trust store: set trustStore.location to the file with the certificates of trusted authorities")]
    NoTrustStore,
    /// A key store or trust store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A trust store contains an unusable certificate, or a revocation list file is unreadable or invalid.
    #[error("{}: {why}", path.display())]
    Invalid {
        /// Path to the trust store or revocation list file.
        path: PathBuf,
        /// What is wrong and how to fix it.
        why: String,
    },
    /// The settings cannot be used, for example because they leave no supported protocol version or cipher suite.
    #[error("{0}")]
    Unusable(String),
    /// The handshake failed: the peer does not speak TLS, has incompatible TLS settings, or is not trusted.
    #[error("{}", describe(.0))]
    Handshake(#[source] io::Error),
    /// The peer's certificate cannot be read.
    #[error(transparent)]
    Certificate(#[from] InvalidCertificate),
    /// The peer's certificate was issued for a different name.
    #[error("the certificate is not valid for {expected}")]
    OtherName {
        /// The expected names, joined by `or`. A certificate for any one of them would be accepted.
        expected: String,
    },
}

impl TlsError {
    /// Returns whether the peer's certificate is trusted, but was issued for a different name.
    #[must_use]
    pub fn is_other_name(&self) -> bool {
        let Self::Handshake(error) = self else {
            return matches!(self, Self::OtherName { .. });
        };
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(Error::InvalidCertificate(CertificateError::Other(cause))) => {
                cause.0.downcast_ref().is_some_and(Self::is_other_name)
            }
            _ => false,
        }
    }
}

/// Describes why a handshake failed. Low-level protocol errors keep the library's message.
fn describe(error: &io::Error) -> String {
    let Some(cause) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof => "the connection ended during the TLS handshake".to_owned(),
            _ => error.to_string(),
        };
    };
    match cause {
        Error::NoCertificatesPresented => "a certificate is required, and none was sent".to_owned(),
        Error::InvalidMessage(_) => "the bytes received are not TLS".to_owned(),
        Error::InvalidCertificate(CertificateError::Other(cause)) => cause.to_string(),
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            "the other side does not have the key of its certificate, or has one that is too short: RSA keys need 2048 bits (`openssl req -new -newkey rsa:2048`)".to_owned()
        }
        Error::InvalidCertificate(_) => format!("the certificate is not accepted: {cause}"),
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::CertificateUnknown) => {
            "the other side does not trust this side's certificate".to_owned()
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the other side requires a certificate, and none was sent".to_owned()
        }
        // This alert is ambiguous. From a Java peer, it means that a required certificate was not sent. From a Go peer,
        // it means that our certificate is not trusted.
        Error::AlertReceived(AlertDescription::BadCertificate) => {
            "the other side received no certificate from this side, or one that it does not accept".to_owned()
        }
        Error::AlertReceived(alert) => format!("the other side ended the TLS handshake: {alert:?}"),
        Error::PeerIncompatible(_) => format!("no common protocol version or cipher suite: {cause}"),
        _ => cause.to_string(),
    }
}
