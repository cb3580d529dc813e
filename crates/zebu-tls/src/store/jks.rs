//! JKS files, the older format of Java's `keytool`.
//!
//! Source: `sun.security.provider.JavaKeyStore` and `sun.security.provider.KeyProtector` of the JDK.

use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use sha1::{Digest as _, Sha1};
use x509_parser::asn1_rs::{FromDer as _, Sequence};
use x509_parser::x509::AlgorithmIdentifier;
use zebu_proto::Secret;

use super::{Certificate, Contents, KeyForm, Problem, SealedKey};

/// A fixed string that the JKS format hashes together with the password when computing the file's checksum.
const WHITENER: &[u8] = b"Mighty Aphrodite";
/// Length of a SHA-1 hash. Also the length of the file checksum, and of each key's checksum and salt.
const HASH_BYTES: usize = 20;

pub(super) fn parse(bytes: &[u8], password: &Secret) -> Result<Contents, Problem> {
    let mut reader = Reader(bytes);
    let mut contents = Contents::default();
    reader.take(4)?;
    let version = reader.u32()?;
    if !matches!(version, 1 | 2) {
        return Err(Problem::Damaged("its JKS version is unknown"));
    }
    for _ in 0..reader.u32()? {
        reader.entry(version, &mut contents)?;
    }
    let body = &bytes[..bytes.len() - reader.0.len()];
    // As in Java, anything after the checksum is ignored, such as a line end that a template has added.
    let checksum = reader.take(HASH_BYTES)?;
    if password.is_empty() {
        return Err(Problem::PasswordMissing);
    }
    match hash(&[&utf16(password), WHITENER, body]) == checksum {
        true => Ok(contents),
        false => Err(Problem::WrongPassword),
    }
}

/// Decrypts the private key in an entry. The key's password is usually the same as the store's password.
///
/// The key is XORed with a sequence of hashes. The first hash covers the password and the salt, and each further hash
/// covers the password and the previous hash. The checksum is a hash of the password and the key.
pub(super) fn open_key(sealed: &[u8], password: &Secret) -> Result<PrivateKeyDer<'static>, Problem> {
    let damaged = || Problem::Damaged("a private key in it is incomplete");
    let (_, info) = Sequence::from_der(sealed).map_err(|_| damaged())?;
    let (rest, _) = AlgorithmIdentifier::from_der(&info.content).map_err(|_| damaged())?;
    let (_, data) = <&[u8]>::from_der(rest).map_err(|_| damaged())?;
    let (salt, data) = data.split_first_chunk().ok_or_else(damaged)?;
    let (data, check_sum) = data.split_last_chunk().ok_or_else(damaged)?;

    let password = utf16(password);
    let mut last: [u8; HASH_BYTES] = *salt;
    let mut key = Vec::with_capacity(data.len());
    for block in data.chunks(HASH_BYTES) {
        last = hash(&[&password, &last]);
        key.extend(block.iter().zip(last).map(|(byte, mask)| byte ^ mask));
    }
    match hash(&[&password, &key]) == *check_sum {
        true => Ok(PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key))),
        false => Err(Problem::WrongPassword),
    }
}

/// Returns the SHA-1 hash of the concatenated parts.
fn hash(parts: &[&[u8]]) -> [u8; HASH_BYTES] {
    let mut hash = Sha1::new();
    for part in parts {
        hash.update(part);
    }
    hash.finalize().into()
}

fn utf16(password: &Secret) -> Vec<u8> {
    password.reveal().encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The remaining unread bytes.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], Problem> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(Problem::Truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    fn u32(&mut self) -> Result<u32, Problem> {
        let bytes = self.0.first_chunk().ok_or(Problem::Truncated)?;
        self.take(bytes.len())?;
        Ok(u32::from_be_bytes(*bytes))
    }

    fn text(&mut self) -> Result<String, Problem> {
        let length = self.0.first_chunk().ok_or(Problem::Truncated)?;
        self.take(length.len())?;
        let text = self.take(u16::from_be_bytes(*length).into())?;
        Ok(String::from_utf8_lossy(text).into_owned())
    }

    fn bytes(&mut self) -> Result<&'a [u8], Problem> {
        let length = self.u32()?;
        self.take(usize::try_from(length).map_err(|_| Problem::Truncated)?)
    }

    fn entry(&mut self, version: u32, contents: &mut Contents) -> Result<(), Problem> {
        const CREATION_TIME_BYTES: usize = 8;

        let tag = self.u32()?;
        let name = self.text()?;
        self.take(CREATION_TIME_BYTES)?;
        match tag {
            1 => {
                let form = KeyForm::Jks(self.bytes()?.to_vec());
                contents.keys.push(SealedKey { name, form });
                for _ in 0..self.u32()? {
                    contents.certificates.push(self.certificate(version, false)?);
                }
            }
            2 => contents.certificates.push(self.certificate(version, true)?),
            _ => {
                return Err(Problem::Damaged(
                    "it has an entry that is neither a key nor a certificate",
                ));
            }
        }
        Ok(())
    }

    fn certificate(&mut self, version: u32, trusted: bool) -> Result<Certificate, Problem> {
        if version == 2 {
            let kind = self.text()?;
            if kind != "X.509" {
                return Err(Problem::Damaged("it has a certificate that is not of type X.509"));
            }
        }
        let der = self.bytes()?.to_vec().into();
        Ok(Certificate { der, trusted })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_key_is_an_error_and_never_a_panic() {
        let password = Secret::from("changeit");
        let contents = parse(include_bytes!("../../testdata/keytool.jks"), &password).unwrap();
        let KeyForm::Jks(sealed) = &contents.keys[0].form else {
            panic!("another kind of key");
        };
        assert!(open_key(sealed, &password).is_ok());
        for at in 0..sealed.len() {
            assert!(open_key(&sealed[..at], &password).is_err());
            for change in [0x01, 0x80, 0xff] {
                let mut damaged = sealed.clone();
                damaged[at] ^= change;
                // Check only that a damaged key causes no panic. An error is not guaranteed, because decryption can
                // succeed despite damage to the algorithm identifier.
                let _ = open_key(&damaged, &password);
            }
        }
    }
}
