//! PKCS12 files, as written by `keytool` and OpenSSL, and encrypted keys in PEM files.

use der::Decode as _;
use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use pkcs5::EncryptionScheme;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_parser::asn1_rs::{Any, FromBer as _};
use zebu_proto::Secret;

use super::{Certificate, Contents, KeyForm, Problem, SealedKey};
use crate::encoding::{CONSTRUCTED, FIELD_0, OCTETS, content, definite, element, octets, parts, sequence};

/// Type of a section that is not encrypted: 1.2.840.113549.1.7.1
const DATA: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
/// Type of an encrypted section: 1.2.840.113549.1.7.6
const ENCRYPTED: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 6];
/// Maximum number of rounds in the derivation of a key from the password, the same as in the PKCS12 library.
const ROUNDS_MAX: u32 = 1_000_000;

pub(super) fn parse(bytes: &[u8], password: &Secret) -> Result<Contents, Problem> {
    if is_cut_off(bytes) {
        return Err(Problem::Truncated);
    }
    let bytes = definite(bytes).ok_or(INVALID)?;
    let archive = match Pkcs12Archive::from_pkcs12(&bytes, password.reveal()) {
        Err(error) if matches!(error, Error::DerError(_)) || password.is_empty() => {
            open_streamed(&bytes, password).unwrap_or(Err(error))
        }
        archive => archive,
    };
    let archive = archive.map_err(|error| problem(&error, password))?;
    // Java marks trusted certificates in a PKCS12 file, but OpenSSL does not. So if nothing is marked and the file has
    // no private key, trust all its certificates. If the file has a key, the unmarked certificates are that key's
    // chain, and must not be trusted. The chain may include a public CA, and trusting it would admit every certificate
    // that this CA has issued.
    let all_are_trusted = archive.keys.is_empty() && archive.certs.iter().all(|bag| !bag.trusted);
    let keys = archive.keys.into_iter().enumerate().map(|(index, bag)| SealedKey {
        name: bag.friendly_name.unwrap_or_else(|| format!("key {}", index + 1)),
        form: KeyForm::Plain(pkcs8(bag.key.as_der())),
    });
    let certificates = archive.certs.into_iter().map(|bag| Certificate {
        der: bag.cert.as_der().to_vec().into(),
        trusted: bag.trusted || all_are_trusted,
    });
    Ok(Contents {
        keys: keys.collect(),
        certificates: certificates.collect(),
    })
}

/// Opens a file that has indefinite lengths inside the part that its checksum covers, as Bouncy Castle and NSS write
/// it. Returns `None` if the file is not of this kind.
fn open_streamed(bytes: &[u8], password: &Secret) -> Option<Result<Pkcs12Archive, Error>> {
    let fields = parts(bytes)?;
    let [version, body, checksum @ ..] = &fields[..] else {
        return None;
    };
    let [DATA, covered] = parts(body)?[..] else { return None };
    let original = octets(covered)?;
    let sections = definite(&original)?;
    // The checksum is valid only for the original bytes. The library has no function for the checksum alone, but it
    // verifies the checksum before it objects to the type of the body.
    let probe = sequence(&[version, &sequence(&[ENCRYPTED, covered]), &checksum.concat()]);
    match Pkcs12Archive::from_pkcs12(&probe, password.reveal()) {
        Err(Error::UnsupportedContentType) => {}
        // The library reports the result for only one of the two encodings of an empty password, and Bouncy Castle uses
        // the other. Such a checksum proves nothing, since anybody can compute it.
        Err(Error::MacError(_)) if password.is_empty() && sections != original => {}
        refused => return Some(refused),
    }
    let mut converted = Vec::new();
    for section in parts(&sections)? {
        converted.extend(convert_section(section, password)?);
    }
    Some(Pkcs12Archive::from_pkcs12(&file_of(&converted), password.reveal()))
}

/// Converts the entries in a section to DER. Entries under an encryption older than PBES2 are left as they are.
fn convert_section(section: &[u8], password: &Secret) -> Option<Vec<u8>> {
    let encrypted = match parts(section)?[..] {
        [DATA, entries] => return Some(data(&definite(&octets(entries)?)?)),
        [ENCRYPTED, encrypted] => content(encrypted)?,
        _ => return None,
    };
    let [version, info] = parts(encrypted)?[..] else {
        return None;
    };
    let [kind, algorithm, sealed] = parts(info)?[..] else {
        return None;
    };
    let sealed = octets(sealed)?;
    if let Ok(EncryptionScheme::Pbes2(scheme)) = EncryptionScheme::from_der(algorithm)
        && scheme.kdf.pbkdf2().is_some_and(|kdf| kdf.iteration_count <= ROUNDS_MAX)
    {
        return Some(data(&definite(&scheme.decrypt(password.reveal(), &sealed).ok()?)?));
    }
    let info = sequence(&[kind, algorithm, &element(FIELD_0 & !CONSTRUCTED, &sealed)]);
    Some(sequence(&[ENCRYPTED, &element(FIELD_0, &sequence(&[version, &info]))]))
}

/// Returns a section that is not encrypted.
fn data(content: &[u8]) -> Vec<u8> {
    sequence(&[DATA, &element(FIELD_0, &element(OCTETS, content))])
}

/// Returns a PKCS12 file without a checksum.
fn file_of(sections: &[u8]) -> Vec<u8> {
    const VERSION: &[u8] = &[0x02, 1, 3];
    sequence(&[VERSION, &data(&sequence(&[sections]))])
}

/// Decrypts a private key in `EncryptedPrivateKeyInfo` format. The PKCS12 library works on whole files, so the key is
/// first wrapped in a minimal in-memory PKCS12 file.
pub(super) fn open_key(sealed: &[u8], password: &Secret) -> Result<PrivateKeyDer<'static>, Problem> {
    /// 1.2.840.113549.1.12.10.1.2
    const SHROUDED_KEY: &[u8] = &[0x06, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 2];
    let bag = sequence(&[SHROUDED_KEY, &element(FIELD_0, sealed)]);
    let file = file_of(&data(&sequence(&[&bag])));
    let archive = Pkcs12Archive::from_pkcs12(&file, password.reveal()).map_err(|error| problem(&error, password))?;
    let key = archive
        .keys
        .first()
        .ok_or(Problem::Damaged("an encrypted key is empty"))?;
    Ok(pkcs8(key.key.as_der()))
}

fn pkcs8(der: &[u8]) -> PrivateKeyDer<'static> {
    PrivateKeyDer::from(PrivatePkcs8KeyDer::from(der.to_vec()))
}

/// Returns whether the file ends before its outermost element does.
fn is_cut_off(bytes: &[u8]) -> bool {
    Any::from_ber(bytes).is_err_and(|error| error.is_incomplete())
}

const INVALID: Problem = Problem::Damaged(
    "its content is not valid PKCS12, or the password is wrong. If Java reads the file, convert it: `keytool \
     -importkeystore -srckeystore FILE -destkeystore FILE.p12 -deststoretype PKCS12`",
);

const UNSUPPORTED: Problem = Problem::Unsupported {
    what: "the encryption of this store (RC4, single DES, or another outdated or rare algorithm)",
    remedy: super::TO_PKCS12,
};

fn problem(error: &Error, password: &Secret) -> Problem {
    match error {
        // The library reports some unsupported algorithms as a generic `Pkcs5Error`, so recognize them by the message
        // text.
        Error::Pkcs5Error(text) if text.contains("unsupported") => UNSUPPORTED,
        // If the file has no checksum, the only sign of a wrong password is that the decrypted content is invalid.
        Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) | Error::InvalidPrivateKey => {
            if password.is_empty() {
                Problem::PasswordMissing
            } else {
                Problem::WrongPassword
            }
        }
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => UNSUPPORTED,
        Error::InvalidParameters => Problem::Damaged("its encryption has parameters that are not accepted"),
        Error::DerError(error) if matches!(error.kind(), der::ErrorKind::OidUnknown { .. }) => UNSUPPORTED,
        _ => INVALID,
    }
}
