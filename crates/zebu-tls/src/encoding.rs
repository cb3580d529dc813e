//! Takes ASN.1 elements apart, and encodes them in DER, the only encoding that the libraries read.

use x509_parser::asn1_rs::{Any, FromBer as _, Length, ToDer as _};

/// ASN.1 tag for an octet string.
pub(crate) const OCTETS: u8 = 0x04;
/// Tag of the context-specific element `[0]`.
pub(crate) const FIELD_0: u8 = 0xa0;
/// The bit of a tag that marks an element which consists of other elements.
pub(crate) const CONSTRUCTED: u8 = 0x20;
/// Maximum nesting of elements. A PKCS12 file has ten levels.
const DEPTH_MAX: usize = 16;

pub(crate) fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    element(0x30, &parts.concat())
}

pub(crate) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = Length::Definite(content.len())
        .to_der_vec()
        .expect("a length has an encoding");
    [&[tag], &*length, content].concat()
}

/// Returns the first element of `bytes` without its tag and length.
pub(crate) fn content(bytes: &[u8]) -> Option<&[u8]> {
    Some(Any::from_ber(bytes).ok()?.1.data)
}

/// Returns the elements inside the first element of `bytes`, each with its tag and length.
pub(crate) fn parts(bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut rest, mut parts) = (content(bytes)?, Vec::new());
    while !rest.is_empty() {
        let (after, _) = Any::from_ber(rest).ok()?;
        parts.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Some(parts)
}

/// Encodes the first element of `bytes` again, with definite lengths and with each octet string in one piece.
pub(crate) fn definite(bytes: &[u8]) -> Option<Vec<u8>> {
    definite_within(bytes, DEPTH_MAX)
}

fn definite_within(bytes: &[u8], depth: usize) -> Option<Vec<u8>> {
    let tag = *bytes.first()?;
    if tag & CONSTRUCTED == 0 {
        return Some(element(tag, content(bytes)?));
    }
    let mut inside = Vec::new();
    for part in parts(bytes)? {
        inside.extend(definite_within(part, depth.checked_sub(1)?)?);
    }
    let whole = element(tag, &inside);
    match tag == OCTETS | CONSTRUCTED {
        true => Some(element(OCTETS, &octets(&whole)?)),
        false => Some(whole),
    }
}

/// Returns the value of an octet string, which may consist of pieces.
pub(crate) fn octets(bytes: &[u8]) -> Option<Vec<u8>> {
    if bytes.first()? & CONSTRUCTED == 0 {
        return Some(content(bytes)?.to_vec());
    }
    let pieces: Option<Vec<_>> = parts(bytes)?.into_iter().map(content).collect();
    Some(pieces?.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_become_definite_and_pieces_are_joined() {
        let streamed = [0x30, 0x80, 0x24, 0x80, 4, 1, 7, 4, 0x82, 0, 1, 8, 0, 0, 0, 0, b'\n'];
        assert_eq!(definite(&streamed).unwrap(), [0x30, 4, 4, 2, 7, 8]);
    }

    #[test]
    fn deep_nesting_is_refused() {
        assert_eq!(definite(&[0x30, 0x80].repeat(100_000)), None);
        assert_eq!(
            definite(&(0..1000).fold(Vec::new(), |inner, _| sequence(&[&inner]))),
            None
        );
    }
}
