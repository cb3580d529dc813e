//! Kerberos tokens, as defined for the GSS-API in RFC 4121, section 4.

use der::asn1::ObjectIdentifier;
use der::{Decode as _, Encode as _, Header, Length, Reader as _, SliceReader, Tag, TagNumber};

use super::error::KerberosError;
use super::key::{Key, usage};

/// The Kerberos mechanism's object identifier.
const MECHANISM: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113554.1.2.2");

/// The tag of an initial token.
const INITIAL: Tag = Tag::Application {
    constructed: true,
    number: TagNumber(0),
};

/// The type of Kerberos message in a GSS-API handshake token. It is sent as two bytes before the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    ApReq = 0x0100,
    ApRep = 0x0200,
}

/// Creates a GSS-API handshake token that contains the Kerberos mechanism identifier, the message type, and `message`.
pub(crate) fn frame(content: Content, message: &[u8]) -> Result<Vec<u8>, KerberosError> {
    let mut inner = MECHANISM.to_der()?;
    inner.extend_from_slice(&(content as u16).to_be_bytes());
    inner.extend_from_slice(message);
    let mut token = Header::new(INITIAL, Length::try_from(inner.len())?).to_der()?;
    token.extend_from_slice(&inner);
    Ok(token)
}

/// Returns the message in an initial token.
pub(crate) fn unframe(content: Content, token: &[u8]) -> Result<&[u8], KerberosError> {
    const INVALID: KerberosError = KerberosError::InvalidToken("it is not an initial Kerberos token");
    let mut reader = SliceReader::new(token).map_err(|_| INVALID)?;
    let header = Header::decode(&mut reader).map_err(|_| INVALID)?;
    if header.tag() != INITIAL || header.length() != reader.remaining_len() {
        return Err(INVALID);
    }
    if ObjectIdentifier::decode(&mut reader).ok() != Some(MECHANISM) {
        return Err(KerberosError::InvalidToken("it names a mechanism other than Kerberos"));
    }
    let rest = reader.read_slice(reader.remaining_len()).map_err(|_| INVALID)?;
    rest.strip_prefix(&(content as u16).to_be_bytes())
        .ok_or(KerberosError::InvalidToken("it has an unexpected message type"))
}

/// One of the two sides of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Initiator,
    Acceptor,
}

impl Side {
    /// Returns the Kerberos key usage number for the wrap tokens (protected messages) that this side sends. The number
    /// is the same for encrypted tokens and for tokens that are only signed.
    const fn usage(self) -> u32 {
        match self {
            Self::Initiator => usage::INITIATOR_SEAL,
            Self::Acceptor => usage::ACCEPTOR_SEAL,
        }
    }

    /// Returns the `SentByAcceptor` flag for the acceptor (the server), or 0 for the initiator (the client).
    const fn flag(self) -> u8 {
        match self {
            Self::Initiator => 0,
            Self::Acceptor => FROM_ACCEPTOR,
        }
    }
}

const FROM_ACCEPTOR: u8 = 1;
const SEALED: u8 = 2;
const ACCEPTOR_KEY: u8 = 4;
const HEADER_BYTES: usize = 16;

/// Builds the header of a wrap token (a protected message). Its fields are the token type, flags, a filler byte, the
/// checksum length, the number of bytes by which the body is rotated, and the sequence number.
fn header(flags: u8, checksum_bytes: u16, sequence: u64) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..4].copy_from_slice(&[5, 4, flags, 0xff]);
    header[4..6].copy_from_slice(&checksum_bytes.to_be_bytes());
    header[8..].copy_from_slice(&sequence.to_be_bytes());
    header
}

/// Signs `message` for the peer, without encrypting it.
pub(crate) fn wrap(key: &Key, from: Side, sequence: u64, message: &[u8]) -> Vec<u8> {
    // The checksum covers the message and a copy of the header in which the checksum length and rotation count are
    // zero.
    let tag = key.checksum(from.usage(), &[message, &header(from.flag(), 0, sequence)]);
    let length = u16::try_from(tag.len()).unwrap_or_default();
    [&header(from.flag(), length, sequence), message, &tag].concat()
}

/// Checks a token signed by `from`, and returns its message.
pub(crate) fn unwrap(key: &Key, from: Side, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
    const SHORT: KerberosError = KerberosError::InvalidToken("it is too short for a signed message");
    let (head, body) = token.split_at_checked(HEADER_BYTES).ok_or(SHORT)?;
    let &[5, 4, flags, 0xff, long, short, turn_long, turn_short, ref sequence @ ..] = head else {
        return Err(KerberosError::InvalidToken("it is not a signed message"));
    };
    if flags & SEALED != 0 {
        return Err(KerberosError::InvalidToken(
            "it is encrypted, and no security layer was offered",
        ));
    }
    if flags & ACCEPTOR_KEY != 0 {
        return Err(KerberosError::InvalidToken(
            "it is signed with a key that the server did not send",
        ));
    }
    if flags & FROM_ACCEPTOR != from.flag() {
        return Err(KerberosError::InvalidToken("it was sent in the other direction"));
    }
    // Undo any rotation of the token's body (message and checksum). Windows, for example, rotates the body to put the
    // checksum first.
    let mut body = body.to_vec();
    if !body.is_empty() {
        let turn = usize::from(u16::from_be_bytes([turn_long, turn_short])) % body.len();
        body.rotate_left(turn);
    }
    let length = usize::from(u16::from_be_bytes([long, short]));
    let tag = body.split_off(body.len().checked_sub(length).ok_or(SHORT)?);
    let sequence = sequence.try_into().map_or(0, u64::from_be_bytes);
    if !key.is_checksum(from.usage(), &[&body, &header(flags, 0, sequence)], &tag) {
        return Err(KerberosError::WrongSignature);
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kerberos::key::EncryptionType;

    #[test]
    fn signed_message_is_read_by_the_other_side_only() {
        for kind in EncryptionType::ALL {
            let key = Key::random(kind).unwrap();
            let token = wrap(&key, Side::Acceptor, 7, b"\x01\x01\x00\x00");
            assert_eq!(unwrap(&key, Side::Acceptor, &token).unwrap(), b"\x01\x01\x00\x00");
            assert!(unwrap(&key, Side::Initiator, &token).is_err(), "a reflected token");
            assert!(unwrap(&Key::random(kind).unwrap(), Side::Acceptor, &token).is_err());
        }
    }

    #[test]
    fn changed_signed_message_is_refused() {
        let key = Key::random(EncryptionType::Aes256Sha1).unwrap();
        let token = wrap(&key, Side::Initiator, 1, b"\x01\x00\x00\x00bob@HOME");
        for index in 0..token.len() {
            let mut changed = token.clone();
            changed[index] ^= 1;
            assert!(unwrap(&key, Side::Initiator, &changed).is_err(), "byte {index}");
            assert!(unwrap(&key, Side::Initiator, &token[..index]).is_err(), "{index} bytes");
        }
    }

    #[test]
    fn rotated_message_is_read() {
        let key = Key::random(EncryptionType::Aes256Sha1).unwrap();
        let mut token = wrap(&key, Side::Initiator, 1, b"\x01\x00\x00\x00bob");
        token[HEADER_BYTES..].rotate_right(12);
        token[7] = 12;
        assert_eq!(unwrap(&key, Side::Initiator, &token).unwrap(), b"\x01\x00\x00\x00bob");
    }

    #[test]
    fn framed_message_survives_a_round_trip() {
        let token = frame(Content::ApReq, &[7; 300]).unwrap();
        assert_eq!(token[0], 0x60);
        assert_eq!(unframe(Content::ApReq, &token).unwrap(), [7; 300]);
        assert!(unframe(Content::ApRep, &token).is_err());
        assert!(unframe(Content::ApReq, &token[..299]).is_err());
    }
}
