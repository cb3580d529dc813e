//! PKCS12 files, as written by `keytool` and OpenSSL, and encrypted keys in PEM files.

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_parser::asn1_rs::{FromDer as _, Header};
use zebu_proto::Secret;

use super::{Certificate, Contents, KeyForm, Problem, SealedKey, der};

pub(super) fn parse(bytes: &[u8], password: &Secret) -> Result<Contents, Problem> {
    if is_cut_off(bytes) {
        return Err(Problem::Truncated);
    }
    let archive = Pkcs12Archive::from_pkcs12(bytes, password.reveal()).map_err(|error| problem(&error, password))?;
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

/// Decrypts a private key in `EncryptedPrivateKeyInfo` format. The PKCS12 library works on whole files, so the key is
/// first wrapped in a minimal in-memory PKCS12 file.
pub(super) fn open_key(sealed: &[u8], password: &Secret) -> Result<PrivateKeyDer<'static>, Problem> {
    const VERSION: &[u8] = &[0x02, 1, 3];
    /// 1.2.840.113549.1.7.1
    const DATA: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
    /// 1.2.840.113549.1.12.10.1.2
    const SHROUDED_KEY: &[u8] = &[0x06, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 2];
    let data =
        |content: &[u8]| der::sequence(&[DATA, &der::element(der::FIELD_0, &der::element(der::OCTETS, content))]);

    let bag = der::sequence(&[SHROUDED_KEY, &der::element(der::FIELD_0, sealed)]);
    let inner = data(&der::sequence(&[&bag]));
    let file = der::sequence(&[VERSION, &data(&der::sequence(&[&inner]))]);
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

/// Returns whether the file is shorter than its leading length field claims.
fn is_cut_off(bytes: &[u8]) -> bool {
    Header::from_der(bytes)
        .is_ok_and(|(rest, header)| header.length().definite().is_ok_and(|length| rest.len() < length))
}

const UNSUPPORTED: Problem = Problem::Unsupported {
    what: "the encryption of this store or key",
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
        _ => Problem::Damaged("its content is not valid PKCS12, or the password is wrong"),
    }
}
