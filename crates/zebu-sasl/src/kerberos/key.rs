//! Kerberos keys and the supported encryption types: AES with SHA-1 (RFC 3962) and AES with SHA-2 (RFC 8009).
//!
//! External libraries provide the primitives: AES with ciphertext stealing, HMAC and the hash functions. This module
//! implements key derivation and the layout of encrypted messages (confounder, ciphertext and checksum).
//!
//! DES and RC4 are not supported because they are insecure. Java 17 and MIT Kerberos also reject them by default.

use std::fmt;

use aes::cipher::{Array, BlockCipherEncrypt};
use aes::{Aes128, Aes256};
use cts::{CbcCs3, Decrypt as _, Encrypt as _, KeyIvInit as _};
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;
use sha2::{Sha256, Sha384};

use super::error::KerberosError;

/// AES block size in bytes. This is also the size of the initialization vector and of the random confounder that
/// precedes each message.
const BLOCK_BYTES: usize = 16;

/// Key usage numbers: RFC 4120, section 7.5.1, and RFC 4121, section 2.
pub(crate) mod usage {
    pub(crate) const AS_REQ_TIMESTAMP: u32 = 1;
    pub(crate) const TICKET: u32 = 2;
    pub(crate) const AS_REP: u32 = 3;
    pub(crate) const TGS_REQ_BODY: u32 = 6;
    pub(crate) const TGS_REQ_AUTHENTICATOR: u32 = 7;
    pub(crate) const TGS_REP: u32 = 8;
    pub(crate) const AP_REQ_AUTHENTICATOR: u32 = 11;
    pub(crate) const AP_REP: u32 = 12;
    pub(crate) const ACCEPTOR_SEAL: u32 = 22;
    pub(crate) const INITIATOR_SEAL: u32 = 24;
}

/// An encryption type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EncryptionType {
    Aes128Sha1,
    Aes256Sha1,
    Aes128Sha256,
    Aes256Sha384,
}

impl EncryptionType {
    /// All supported encryption types in order of preference, as in MIT's library.
    pub(crate) const ALL: [Self; 4] = [
        Self::Aes256Sha1,
        Self::Aes128Sha1,
        Self::Aes256Sha384,
        Self::Aes128Sha256,
    ];

    pub(crate) fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.number() == number)
    }

    pub(crate) const fn number(self) -> i32 {
        match self {
            Self::Aes128Sha1 => 17,
            Self::Aes256Sha1 => 18,
            Self::Aes128Sha256 => 19,
            Self::Aes256Sha384 => 20,
        }
    }

    /// Returns the id of the checksum type used with this encryption type.
    pub(crate) const fn checksum_number(self) -> i32 {
        match self {
            Self::Aes128Sha1 => 15,
            Self::Aes256Sha1 => 16,
            Self::Aes128Sha256 => 19,
            Self::Aes256Sha384 => 20,
        }
    }

    const fn key_bytes(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes128Sha256 => 16,
            Self::Aes256Sha1 | Self::Aes256Sha384 => 32,
        }
    }

    /// Returns the checksum size in bytes. Each ciphertext also ends with a checksum of this size.
    pub(crate) const fn checksum_bytes(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => 12,
            Self::Aes128Sha256 => 16,
            Self::Aes256Sha384 => 24,
        }
    }
}

/// Returns the name of an encryption type for error messages, as printed by `klist -e`. Includes types that zebu does
/// not support.
pub(crate) fn encryption_name(number: i32) -> String {
    let name = match number {
        1 => "des-cbc-crc",
        3 => "des-cbc-md5",
        16 => "des3-cbc-sha1",
        17 => "aes128-cts-hmac-sha1-96",
        18 => "aes256-cts-hmac-sha1-96",
        19 => "aes128-cts-hmac-sha256-128",
        20 => "aes256-cts-hmac-sha384-192",
        23 => "arcfour-hmac",
        _ => return format!("encryption type {number}"),
    };
    name.to_owned()
}

/// What a derived key is used for. Each variant's value is the last byte of the five-byte label from which the key is
/// derived.
#[derive(Clone, Copy)]
enum Purpose {
    Checksum = 0x99,
    Encryption = 0xaa,
    Integrity = 0x55,
}

/// A key belonging to a principal, a ticket or a connection. `Debug` hides the bytes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Key {
    kind: EncryptionType,
    bytes: Vec<u8>,
}

impl Key {
    /// Creates a key from the bytes in a file or message. Returns `None` if zebu does not support the encryption type,
    /// or if the key has the wrong length.
    pub(crate) fn new(number: i32, bytes: &[u8]) -> Option<Self> {
        let kind = EncryptionType::from_number(number)?;
        (bytes.len() == kind.key_bytes()).then(|| Self {
            kind,
            bytes: bytes.to_vec(),
        })
    }

    /// Returns whether zebu supports the encryption type with this id.
    pub(crate) fn is_supported(number: i32) -> bool {
        EncryptionType::from_number(number).is_some()
    }

    /// Creates a random key.
    pub(crate) fn random(kind: EncryptionType) -> Result<Self, KerberosError> {
        let mut bytes = vec![0; kind.key_bytes()];
        getrandom::fill(&mut bytes)?;
        Ok(Self { kind, bytes })
    }

    pub(crate) const fn kind(&self) -> EncryptionType {
        self.kind
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Encrypts a random confounder followed by `message`, and appends the checksum.
    pub(crate) fn encrypt(&self, usage: u32, message: &[u8]) -> Result<Vec<u8>, KerberosError> {
        let mut data = vec![0; BLOCK_BYTES];
        getrandom::fill(&mut data)?;
        data.extend_from_slice(message);
        let integrity = self.derive(usage, Purpose::Integrity);
        // RFC 3962 computes the checksum over the plaintext. RFC 8009 computes it over the all-zero initialization
        // vector and the ciphertext.
        let tag = match self.kind {
            EncryptionType::Aes128Sha1 | EncryptionType::Aes256Sha1 => {
                let tag = self.sign(&integrity, &[&data]);
                self.transform(usage, &mut data, true);
                tag
            }
            EncryptionType::Aes128Sha256 | EncryptionType::Aes256Sha384 => {
                self.transform(usage, &mut data, true);
                self.sign(&integrity, &[&[0; BLOCK_BYTES], &data])
            }
        };
        data.extend_from_slice(&tag);
        Ok(data)
    }

    /// Decrypts a message. Returns `None` if the message was tampered with, or was encrypted with a different key or
    /// usage number.
    pub(crate) fn decrypt(&self, usage: u32, encrypted: &[u8]) -> Option<Vec<u8>> {
        let (data, tag) = encrypted.split_at_checked(encrypted.len().checked_sub(self.kind.checksum_bytes())?)?;
        // A valid ciphertext is longer than one block: it holds a random block (the confounder) followed by a non-empty
        // message.
        if data.len() <= BLOCK_BYTES {
            return None;
        }
        let integrity = self.derive(usage, Purpose::Integrity);
        let mut plain = data.to_vec();
        let is_intact = match self.kind {
            EncryptionType::Aes128Sha1 | EncryptionType::Aes256Sha1 => {
                self.transform(usage, &mut plain, false);
                self.is_signed(&integrity, &[&plain], tag)
            }
            EncryptionType::Aes128Sha256 | EncryptionType::Aes256Sha384 => {
                let is_intact = self.is_signed(&integrity, &[&[0; BLOCK_BYTES], data], tag);
                if is_intact {
                    self.transform(usage, &mut plain, false);
                }
                is_intact
            }
        };
        is_intact.then(|| plain.split_off(BLOCK_BYTES))
    }

    /// Returns the checksum of the concatenated `parts`.
    pub(crate) fn checksum(&self, usage: u32, parts: &[&[u8]]) -> Vec<u8> {
        self.sign(&self.derive(usage, Purpose::Checksum), parts)
    }

    /// Returns whether `tag` is the correct checksum of the concatenated `parts`.
    pub(crate) fn is_checksum(&self, usage: u32, parts: &[&[u8]], tag: &[u8]) -> bool {
        self.is_signed(&self.derive(usage, Purpose::Checksum), parts, tag)
    }

    /// Encrypts or decrypts `data` in place. `data` must be longer than a block.
    fn transform(&self, usage: u32, data: &mut [u8], encrypts: bool) {
        let key = self.derive(usage, Purpose::Encryption);
        let vector = [0; BLOCK_BYTES];
        let done = match (self.kind.key_bytes(), encrypts) {
            (16, true) => CbcCs3::<Aes128>::new_from_slices(&key, &vector).map(|mode| mode.encrypt(data)),
            (16, false) => CbcCs3::<Aes128>::new_from_slices(&key, &vector).map(|mode| mode.decrypt(data)),
            (_, true) => CbcCs3::<Aes256>::new_from_slices(&key, &vector).map(|mode| mode.encrypt(data)),
            (_, false) => CbcCs3::<Aes256>::new_from_slices(&key, &vector).map(|mode| mode.decrypt(data)),
        };
        assert!(
            matches!(done, Ok(Ok(()))),
            "the key has the type's length, and the data more than a block"
        );
    }

    fn sign(&self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        let mut tag = match self.kind {
            EncryptionType::Aes128Sha1 | EncryptionType::Aes256Sha1 => {
                signer::<Hmac<Sha1>>(key, parts).finalize().as_bytes().to_vec()
            }
            EncryptionType::Aes128Sha256 => signer::<Hmac<Sha256>>(key, parts).finalize().as_bytes().to_vec(),
            EncryptionType::Aes256Sha384 => signer::<Hmac<Sha384>>(key, parts).finalize().as_bytes().to_vec(),
        };
        tag.truncate(self.kind.checksum_bytes());
        tag
    }

    /// Checks in constant time whether `tag` is the correct checksum.
    fn is_signed(&self, key: &[u8], parts: &[&[u8]], tag: &[u8]) -> bool {
        tag.len() == self.kind.checksum_bytes()
            && match self.kind {
                EncryptionType::Aes128Sha1 | EncryptionType::Aes256Sha1 => {
                    signer::<Hmac<Sha1>>(key, parts).verify_truncated_left(tag)
                }
                EncryptionType::Aes128Sha256 => signer::<Hmac<Sha256>>(key, parts).verify_truncated_left(tag),
                EncryptionType::Aes256Sha384 => signer::<Hmac<Sha384>>(key, parts).verify_truncated_left(tag),
            }
            .is_ok()
    }

    /// Derives a checksum, encryption or integrity key from this key, depending on `purpose`. Source: RFC 3961, section
    /// 5.1, and RFC 8009, sections 3 and 5.
    fn derive(&self, usage: u32, purpose: Purpose) -> Vec<u8> {
        let mut label = [0; 5];
        label[..4].copy_from_slice(&usage.to_be_bytes());
        label[4] = purpose as u8;
        match self.kind {
            EncryptionType::Aes128Sha1 => chain(&Aes128::new_from_slice(&self.bytes), &label, 1),
            EncryptionType::Aes256Sha1 => chain(&Aes256::new_from_slice(&self.bytes), &label, 2),
            EncryptionType::Aes128Sha256 => {
                let parts: [&[u8]; 3] = [&1_u32.to_be_bytes(), &label, &[0, 0, 0, 0, 128]];
                signer::<Hmac<Sha256>>(&self.bytes, &parts).finalize().as_bytes()[..16].to_vec()
            }
            EncryptionType::Aes256Sha384 => {
                let bytes: u8 = if matches!(purpose, Purpose::Encryption) { 32 } else { 24 };
                let bits = (u32::from(bytes) * 8).to_be_bytes();
                let parts: [&[u8]; 4] = [&1_u32.to_be_bytes(), &label, &[0], &bits];
                signer::<Hmac<Sha384>>(&self.bytes, &parts).finalize().as_bytes()[..usize::from(bytes)].to_vec()
            }
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({:?}, ..)", self.kind)
    }
}

/// Returns an HMAC that has processed `parts`.
fn signer<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]]) -> M {
    let mut mac = <M as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length");
    for part in parts {
        mac.update(part);
    }
    mac
}

/// Expands `label` to one AES block and encrypts it `blocks` times, using each result as the next input. Returns the
/// concatenated results.
fn chain<C: BlockCipherEncrypt, E: fmt::Debug>(cipher: &Result<C, E>, label: &[u8; 5], blocks: usize) -> Vec<u8> {
    let cipher = cipher.as_ref().expect("the key has the type's length");
    let mut block = Array::try_from(stretch(label).as_slice()).expect("AES has blocks of 16 bytes");
    let mut key = Vec::with_capacity(blocks * BLOCK_BYTES);
    for _ in 0..blocks {
        cipher.encrypt_block(&mut block);
        key.extend_from_slice(&block);
    }
    key
}

/// Expands a five-byte label to one block, using the `n-fold` operation from RFC 3961, section 5.1. Makes sixteen
/// copies of the label, each rotated right by 13 more bits than the previous one, then splits them into blocks and sums
/// the blocks using ones' complement addition.
fn stretch(label: &[u8; 5]) -> [u8; BLOCK_BYTES] {
    const BITS: usize = 40;
    let mut copies = [0; 5 * BLOCK_BYTES];
    for (index, copy) in copies.as_chunks_mut::<5>().0.iter_mut().enumerate() {
        let turn = index * 13 % BITS;
        for (place, byte) in copy.iter_mut().enumerate() {
            for bit in 0..8 {
                let from = (place * 8 + bit + BITS - turn) % BITS;
                *byte = *byte << 1 | label[from / 8] >> (7 - from % 8) & 1;
            }
        }
    }
    let mut sum = 0_u128;
    for block in copies.as_chunks::<BLOCK_BYTES>().0 {
        let (total, carry) = sum.overflowing_add(u128::from_be_bytes(*block));
        sum = total + u128::from(carry);
    }
    sum.to_be_bytes()
}
