//! Key store and trust store errors.

use std::io;
use std::path::{Path, PathBuf};

/// Error for an unusable key store. The message names the file, describes the problem, and says how to fix it. It never
/// contains keys or passwords.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct StoreError {
    /// Path of the affected file: the key store or its password file.
    pub path: PathBuf,
    /// The problem.
    pub problem: Problem,
}

impl StoreError {
    /// Returns a function for `map_err` that adds the file's path to an error.
    pub(super) fn at(path: &Path) -> impl Fn(Problem) -> Self {
        move |problem| Self {
            path: path.to_owned(),
            problem,
        }
    }
}

/// A problem with a key store. The message says how to fix the problem.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The file cannot be read.
    #[error("the file cannot be read: {0}")]
    Io(#[from] io::Error),
    /// The file is empty.
    #[error("the file is empty")]
    Empty,
    /// The file is larger than `FILE_BYTES_MAX`.
    #[error("the file is larger than 16 MiB, so it is not a key store")]
    TooLarge,
    /// The password file is not text.
    #[error("the file is not text in UTF-8, so it is not a password file")]
    PasswordNotText,
    /// The store requires a password, but none is configured.
    #[error("the store has a password, and none is set. Set `password` or `passwordPath` of this store")]
    PasswordMissing,
    /// The password does not open the store.
    #[error("wrong password, or damaged file. Check `password` or `passwordPath` of this store")]
    WrongPassword,
    /// The password opens the store, but does not decrypt a key in it.
    #[error(
        "key `{0}` and the store have different passwords. Give both the same one: `keytool -keypasswd -alias {0} \
         -keystore FILE`"
    )]
    KeyPassword(String),
    /// The file is truncated.
    #[error("the file is incomplete: its end is missing. Copy it again")]
    Truncated,
    /// The file's contents are malformed.
    #[error("damaged file: {0}")]
    Damaged(&'static str),
    /// The file is not in any known key store format.
    #[error("the file is not a key store in {0} format. Supported formats are PKCS12, JKS and PEM")]
    NotAStore(&'static str),
    /// The file's format, or a feature that the file uses, is known but not supported.
    #[error("{what} is not supported. Convert the file: `{remedy}`")]
    Unsupported {
        /// The format or algorithm.
        what: &'static str,
        /// A command that converts the file to a supported format.
        remedy: &'static str,
    },
    /// The key store contains no private key.
    #[error("the store has no private key. Put the server's key and its certificates into this file")]
    NoKey,
    /// The key store contains a private key, but no certificate.
    #[error("the store has a private key, but no certificate. Put the server's certificate into this file too")]
    NoCertificate,
    /// No certificate in the store matches the private key.
    #[error("no certificate in the store belongs to private key `{0}`. Use a key and a certificate that match")]
    NotTogether(String),
    /// TLS does not support the private key's algorithm or size.
    #[error(
        "private key `{0}` is damaged, or of a kind that TLS cannot use. Use RSA with 2048 to 8192 bits, an elliptic curve (P-256, P-384, P-521), or Ed25519"
    )]
    UnusableKey(String),
    /// The trust store contains no trusted certificate.
    #[error(
        "the store has no trusted certificate. Add the authority's: `keytool -importcert -alias ca -file CA.pem -keystore FILE`"
    )]
    NoAuthority,
    /// A certificate cannot be read.
    #[error("certificate {0} in the store is damaged, or not an X.509 certificate")]
    Certificate(usize),
}
