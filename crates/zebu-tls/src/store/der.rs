//! Encodes parts of a key store in DER, as the key decryption libraries expect.

use x509_parser::asn1_rs::{Length, ToDer as _};

/// ASN.1 tag for an octet string.
pub(super) const OCTETS: u8 = 0x04;
/// Tag of the context-specific element `[0]`.
pub(super) const FIELD_0: u8 = 0xa0;

pub(super) fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    element(0x30, &parts.concat())
}

pub(super) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = Length::Definite(content.len())
        .to_der_vec()
        .expect("a length has an encoding");
    [&[tag], &*length, content].concat()
}
