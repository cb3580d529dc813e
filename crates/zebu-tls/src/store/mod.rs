//! Key stores and trust stores: files in PKCS12, JKS or PEM format.
//!
//! As in Java, the format is detected from the content, so a PKCS12 file called `server.jks` can be read. Java's
//! restrictions on PEM keys (`PemReader`) do not apply: all of OpenSSL's encryption schemes are accepted, as are the
//! older RSA and elliptic-curve key formats. A key store may also be a folder with `tls.key` and `tls.crt`, which is how
//! Kubernetes mounts a TLS secret.

mod chain;
mod error;
mod jks;
mod pem;
mod pkcs12;

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zebu_proto::{Secret, text};

pub(crate) use self::chain::names_itself;
pub use self::error::{Problem, StoreError};
use crate::settings::{Password, StoreFile, StoreFormat};
use crate::validity::Validity;

/// Maximum size of a key store or trust store, in bytes. All public CA certificates together take up only 250 KiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// A private key with its certificates. `Debug` hides the key.
#[derive(Debug)]
pub struct KeyMaterial {
    /// The private key.
    pub key: PrivateKeyDer<'static>,
    /// The key's certificate, followed by as much of its issuer chain as the store contains.
    pub chain: Vec<CertificateDer<'static>>,
    /// Validity period of the key's certificate.
    pub validity: Validity,
    /// The key's name in the store.
    pub name: String,
    /// Whether a password is configured even though the key is in an unencrypted PEM file.
    pub has_unused_password: bool,
}

/// The private keys of a store.
#[derive(Debug)]
pub struct PrivateKeys {
    /// At least one. Those with a certificate that is valid now come first.
    pub usable: Vec<KeyMaterial>,
    /// Why each of the others cannot be used.
    pub unused: Vec<Problem>,
}

impl StoreFile {
    /// Reads the private key with its certificates. If the store has several keys, uses the first one whose certificate
    /// is valid now.
    ///
    /// # Errors
    /// If the file or its password cannot be read, or the file has no usable key with a certificate.
    pub fn load_key(&self) -> Result<KeyMaterial, StoreError> {
        Ok(self.load_keys()?.usable.swap_remove(0))
    }

    /// Reads all private keys.
    ///
    /// # Errors
    /// See [`Self::load_key`].
    pub fn load_keys(&self) -> Result<PrivateKeys, StoreError> {
        let password = self.password.read()?;
        self.contents(&password)
            .and_then(|contents| chain::keys(&contents, &password, SystemTime::now()))
            .map_err(StoreError::at(&self.path))
    }

    /// Reads the trusted certificates. A trust store may also contain self-signed certificates of clients and servers,
    /// so a returned certificate may belong to a peer instead of an authority.
    ///
    /// # Errors
    /// If the file or its password cannot be read, or the file has no trusted certificate or a damaged one.
    pub fn load_authorities(&self) -> Result<Vec<CertificateDer<'static>>, StoreError> {
        let password = self.password.read()?;
        self.contents(&password)
            .and_then(authorities)
            .map_err(StoreError::at(&self.path))
    }

    /// Returns the files that make up the store.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let of_secret = ["tls.key", "tls.crt"].map(|name| self.path.join(name));
        match of_secret.iter().all(|path| path.exists()) {
            true => of_secret.into(),
            false => vec![self.path.clone()],
        }
    }

    fn contents(&self, password: &Secret) -> Result<Contents, Problem> {
        let parts: Result<Vec<_>, _> = self.files().iter().map(|path| read(path)).collect();
        let bytes = parts?.join(&b'\n');
        match Kind::of(&bytes) {
            Some(Kind::Jks) => jks::parse(&bytes, password),
            Some(Kind::Pkcs12) => pkcs12::parse(&bytes, password),
            Some(Kind::Pem) => pem::parse(&bytes),
            Some(Kind::Jceks) => Err(Problem::Unsupported {
                what: "the format JCEKS",
                remedy: TO_PKCS12,
            }),
            Some(Kind::Bcfks) => Err(Problem::Unsupported {
                what: "the format BCFKS",
                remedy: TO_PKCS12,
            }),
            Some(Kind::Certificate) => Err(Problem::Unsupported {
                what: "a certificate in DER format",
                remedy: "openssl x509 -inform DER -in FILE -out FILE.pem",
            }),
            None if bytes.is_empty() => Err(Problem::Empty),
            None => Err(Problem::NotAStore(self.expected_format())),
        }
    }

    /// Returns the store format that the user probably intended, judging by the settings or else by the file name.
    fn expected_format(&self) -> &'static str {
        let extension = self.path.extension().unwrap_or_default().to_ascii_lowercase();
        match (self.format, extension.to_str()) {
            (Some(StoreFormat::Pem), _) | (None, Some("pem" | "crt" | "cer" | "key")) => "PEM",
            (Some(StoreFormat::Pkcs12), _) | (None, Some("p12" | "pfx" | "pkcs12")) => "PKCS12",
            (Some(StoreFormat::Jks), _) | (None, Some("jks")) => "JKS",
            (None, _) => "any known",
        }
    }
}

const TO_PKCS12: &str = "keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12 -deststoretype PKCS12";

impl Password {
    /// Returns the password. If it comes from a file, removes a byte-order mark and the trailing line breaks that
    /// editors add.
    fn read(&self) -> Result<Secret, StoreError> {
        match self {
            Self::None => Ok(Secret::default()),
            Self::Given(password) => Ok(password.clone()),
            Self::File(path) => {
                let bytes = read(path).map_err(StoreError::at(path))?;
                let password = text::value(&bytes).map_err(|_| StoreError::at(path)(Problem::PasswordNotText))?;
                Ok(password.as_str().into())
            }
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Problem> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(Problem::TooLarge);
    }
    Ok(bytes)
}

/// All entries of a store, in file order.
#[derive(Default)]
struct Contents {
    keys: Vec<SealedKey>,
    certificates: Vec<Certificate>,
}

/// A private key that may need a password.
struct SealedKey {
    name: String,
    form: KeyForm,
}

enum KeyForm {
    /// A key from a PKCS12 file. It needs no further decryption, because parsing the file already decrypted it.
    Plain(PrivateKeyDer<'static>),
    /// An unencrypted PEM key.
    PlainPem(PrivateKeyDer<'static>),
    /// `EncryptedPrivateKeyInfo` (RFC 5958), encrypted with a PKCS #5 or PKCS #12 algorithm.
    Pkcs8(Vec<u8>),
    /// `EncryptedPrivateKeyInfo`, encrypted with the proprietary JKS algorithm.
    Jks(Vec<u8>),
    /// An encrypted PEM key in OpenSSL's traditional format, which predates PKCS #8.
    OldPem,
    /// A PEM key of a kind that TLS cannot use.
    OtherPem,
}

struct Certificate {
    der: CertificateDer<'static>,
    /// Whether the store marks this certificate as trusted.
    trusted: bool,
}

impl SealedKey {
    fn open(&self, password: &Secret) -> Result<PrivateKeyDer<'static>, Problem> {
        let opened = match &self.form {
            KeyForm::Plain(key) | KeyForm::PlainPem(key) => return Ok(key.clone_key()),
            KeyForm::OldPem => return Err(OLD_ENCRYPTION),
            KeyForm::OtherPem => return Err(Problem::UnusableKey(self.name.clone())),
            KeyForm::Pkcs8(sealed) => pkcs12::open_key(sealed, password),
            KeyForm::Jks(sealed) => jks::open_key(sealed, password),
        };
        opened.map_err(|problem| match problem {
            // The password was correct for the store itself, so the key inside must have a different password.
            Problem::WrongPassword if matches!(self.form, KeyForm::Jks(_)) => Problem::KeyPassword(self.name.clone()),
            // The key is encrypted with an outdated algorithm, such as DES with MD5.
            Problem::Unsupported { .. } => OLD_ENCRYPTION,
            other => other,
        })
    }
}

const OLD_ENCRYPTION: Problem = Problem::Unsupported {
    what: "the encryption of the PEM key (RC4, single DES, OpenSSL's traditional format, or a rare algorithm)",
    remedy: "openssl pkcs8 -topk8 -provider legacy -provider default -in FILE -out KEY.pem",
};

fn authorities(contents: Contents) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let trusted = contents
        .certificates
        .into_iter()
        .filter(|certificate| certificate.trusted);
    let authorities: Vec<_> = trusted.map(|certificate| certificate.der).collect();
    if authorities.is_empty() {
        return Err(Problem::NoAuthority);
    }
    for (index, certificate) in authorities.iter().enumerate() {
        x509_parser::parse_x509_certificate(certificate).map_err(|_| Problem::Certificate(index + 1))?;
    }
    Ok(authorities)
}

/// File type, detected from the first few bytes.
enum Kind {
    Jks,
    Jceks,
    Pkcs12,
    Pem,
    Bcfks,
    Certificate,
}

impl Kind {
    fn of(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => Some(Self::Jks),
            [0xce, 0xce, 0xce, 0xce, ..] => Some(Self::Jceks),
            _ if pem::is_pem(bytes) => Some(Self::Pem),
            [0x30, length, rest @ ..] => {
                // PKCS12 files, certificates and BCFKS key stores all start with a DER sequence. Tell them apart by the
                // first element inside it: a version number in PKCS12, and another sequence in the other two.
                let length_bytes = if *length < 0x80 { 0 } else { usize::from(length & 0x7f) };
                match rest.get(length_bytes) {
                    Some(0x02) => Some(Self::Pkcs12),
                    Some(0x30) if x509_parser::parse_x509_certificate(bytes).is_ok() => Some(Self::Certificate),
                    Some(0x30) => Some(Self::Bcfks),
                    _ => None,
                }
            }
            _ => None,
        }
    }
}
