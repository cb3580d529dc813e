//! Kerberos messages (RFC 4120, section 5), limited to the parts that zebu reads or writes.
//!
//! A client treats tickets as opaque bytes, because only the service that a ticket was issued for can decrypt it.

use std::time::{Duration, SystemTime};

use der::asn1::{Any, Application, BitString, GeneralizedTime, OctetString};
use der::{
    Decode, DecodeValue, Encode, EncodeValue, FixedTag, Header, Length, Reader, Sequence, SliceReader, Tag, TagNumber,
    Writer,
};

use super::error::KerberosError;
use super::key::Key;
use super::principal::Principal;

/// The Kerberos protocol version, which is the first field of most messages.
pub(crate) const VERSION: i32 = 5;

/// Message types. Each is used as the `APPLICATION` tag, and as the `msg-type` field where a message has one.
pub(crate) mod kind {
    pub(crate) const TICKET: u32 = 1;
    pub(crate) const AUTHENTICATOR: u32 = 2;
    pub(crate) const TICKET_PART: u32 = 3;
    pub(crate) const AS_REQ: u32 = 10;
    pub(crate) const AS_REP: u32 = 11;
    pub(crate) const TGS_REQ: u32 = 12;
    pub(crate) const TGS_REP: u32 = 13;
    pub(crate) const AP_REQ: u32 = 14;
    pub(crate) const AP_REP: u32 = 15;
    pub(crate) const AS_REP_PART: u32 = 25;
    pub(crate) const TGS_REP_PART: u32 = 26;
    pub(crate) const AP_REP_PART: u32 = 27;
    pub(crate) const ERROR: u32 = 30;
}

/// `KerberosString`. RFC 4120 allows only ASCII, but all implementations send UTF-8.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Text(pub(crate) String);

impl FixedTag for Text {
    const TAG: Tag = Tag::GeneralString;
}

impl<'a> DecodeValue<'a> for Text {
    type Error = der::Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> der::Result<Self> {
        let bytes = reader.read_vec(header.length())?;
        String::from_utf8(bytes)
            .map(Self)
            .map_err(|_| reader.error(Tag::GeneralString.value_error()))
    }
}

impl EncodeValue for Text {
    fn value_len(&self) -> der::Result<Length> {
        Length::try_from(self.0.len())
    }

    fn encode_value(&self, writer: &mut impl Writer) -> der::Result<()> {
        writer.write(self.0.as_bytes())
    }
}

/// Defines a struct for one of the ASN.1 `SEQUENCE` types in RFC 4120. The number before each field is the field's
/// context-specific ASN.1 tag. `Option` fields may be absent from the encoded message.
macro_rules! sequence {
    ($(#[$meta:meta])* $name:ident { $($fields:tt)* }) => {
        sequence!(@next [$(#[$meta])* pub(crate) struct $name] {} $($fields)*);
    };
    (@next [$($head:tt)*] $fields:tt) => {
        $($head)* $fields
    };
    (@next $head:tt {$($done:tt)*} $(#[$doc:meta])* $tag:literal => $field:ident: Option<$type:ty>, $($rest:tt)*) => {
        sequence!(@next $head {
            $($done)* $(#[$doc])* #[asn1(context_specific = $tag, optional = "true")] pub(crate) $field: Option<$type>,
        } $($rest)*);
    };
    (@next $head:tt {$($done:tt)*} $(#[$doc:meta])* $tag:literal => $field:ident: $type:ty, $($rest:tt)*) => {
        sequence!(@next $head {
            $($done)* $(#[$doc])* #[asn1(context_specific = $tag)] pub(crate) $field: $type,
        } $($rest)*);
    };
}

sequence! {
    /// A principal name without its realm.
    #[derive(Clone, Debug, Sequence)]
    Name {
        "0" => kind: i32,
        "1" => parts: Vec<Text>,
    }
}

impl Name {
    /// Returns the principal with this name in `realm`.
    pub(crate) fn in_realm(self, realm: Text) -> Principal {
        Principal {
            parts: self.parts.into_iter().map(|part| part.0).collect(),
            realm: realm.0,
        }
    }
}

impl From<&Principal> for Name {
    fn from(principal: &Principal) -> Self {
        const PRINCIPAL: i32 = 1;
        const SERVICE_INSTANCE: i32 = 2;
        Self {
            kind: if principal.parts.len() == 1 {
                PRINCIPAL
            } else {
                SERVICE_INSTANCE
            },
            parts: principal.parts.iter().cloned().map(Text).collect(),
        }
    }
}

sequence! {
    #[derive(Clone, Debug, Sequence)]
    EncryptedData {
        "0" => encryption: i32,
        /// Key version. Windows domain controllers send values above 2^31.
        "1" => key_version: Option<i64>,
        "2" => bytes: OctetString,
    }
}

impl EncryptedData {
    /// Encrypts `message`.
    pub(crate) fn new(key: &Key, usage: u32, message: &[u8]) -> Result<Self, KerberosError> {
        Ok(Self {
            encryption: key.kind().number(),
            key_version: None,
            bytes: OctetString::new(key.encrypt(usage, message)?)?,
        })
    }
}

sequence! {
    /// `EncryptionKey`. Does not implement `Debug`, because the bytes are secret.
    #[derive(Clone, Sequence)]
    KeyValue {
        "0" => encryption: i32,
        "1" => bytes: OctetString,
    }
}

impl KeyValue {
    /// Converts this value to a usable key. If zebu does not support the encryption type, the error names that type.
    pub(crate) fn key(&self) -> Result<Key, KerberosError> {
        Key::new(self.encryption, self.bytes.as_bytes()).ok_or(KerberosError::UnsupportedEncryption(self.encryption))
    }
}

impl TryFrom<&Key> for KeyValue {
    type Error = KerberosError;

    fn try_from(key: &Key) -> Result<Self, KerberosError> {
        Ok(Self {
            encryption: key.kind().number(),
            bytes: OctetString::new(key.bytes())?,
        })
    }
}

sequence! {
    #[derive(Clone, Debug, Sequence)]
    Checksum {
        "0" => kind: i32,
        "1" => bytes: OctetString,
    }
}

sequence! {
    /// `TransitedEncoding`: the intermediate realms that took part in authenticating a client from another realm.
    #[derive(Clone, Debug, Sequence)]
    Transited {
        "0" => kind: i32,
        "1" => realms: OctetString,
    }
}

sequence! {
    /// `PA-DATA`: pre-authentication data.
    #[derive(Clone, Debug, Sequence)]
    PreAuthentication {
        "1" => kind: i32,
        "2" => value: OctetString,
    }
}

sequence! {
    #[derive(Clone, Debug, Sequence)]
    Ticket {
        "0" => version: i32,
        "1" => realm: Text,
        "2" => server: Name,
        "3" => encrypted: EncryptedData,
    }
}

sequence! {
    /// `EncTicketPart`: the part of a ticket that only the server can read, because it is encrypted with the server's key.
    #[derive(Clone, Sequence)]
    TicketPart {
        "0" => flags: BitString,
        "1" => key: KeyValue,
        "2" => client_realm: Text,
        "3" => client: Name,
        "4" => transited: Transited,
        "5" => authenticated: GeneralizedTime,
        "6" => start: Option<GeneralizedTime>,
        "7" => end: GeneralizedTime,
        "8" => renew_until: Option<GeneralizedTime>,
        "9" => addresses: Option<Any>,
        "10" => authorization: Option<Any>,
    }
}

/// The `TicketFlags` bits.
pub(crate) mod ticket_flag {
    pub(crate) const INVALID: usize = 7;
    pub(crate) const RENEWABLE: usize = 8;
    pub(crate) const TRANSIT_POLICY_CHECKED: usize = 12;
}

sequence! {
    /// `Authenticator`: proves that its sender knows the ticket's session key, and contains the sender's current time.
    #[derive(Clone, Sequence)]
    Authenticator {
        "0" => version: i32,
        "1" => client_realm: Text,
        "2" => client: Name,
        "3" => checksum: Option<Checksum>,
        "4" => microseconds: i32,
        "5" => time: GeneralizedTime,
        "6" => subkey: Option<KeyValue>,
        /// The 32-bit sequence number. Stored as `i64` because some clients encode large values as negative numbers.
        "7" => sequence: Option<i64>,
        "8" => authorization: Option<Any>,
    }
}

sequence! {
    #[derive(Clone, Debug, Sequence)]
    ApReq {
        "0" => version: i32,
        "1" => kind: i32,
        "2" => options: BitString,
        "3" => ticket: Any,
        "4" => authenticator: EncryptedData,
    }
}

sequence! {
    #[derive(Clone, Debug, Sequence)]
    ApRep {
        "0" => version: i32,
        "1" => kind: i32,
        "2" => encrypted: EncryptedData,
    }
}

sequence! {
    /// `EncAPRepPart`: the encrypted part of the reply in which a server proves its identity. The optional `subkey`
    /// field is omitted.
    #[derive(Clone, Debug, Sequence)]
    ApRepPart {
        "0" => time: GeneralizedTime,
        "1" => microseconds: i32,
        "3" => sequence: Option<i64>,
    }
}

sequence! {
    /// `PA-ENC-TS-ENC`: a timestamp encrypted with the client's key.
    #[derive(Clone, Debug, Sequence)]
    Timestamp {
        "0" => time: GeneralizedTime,
        "1" => microseconds: Option<i32>,
    }
}

sequence! {
    #[derive(Clone, Debug, Sequence)]
    KdcReq {
        "1" => version: i32,
        "2" => kind: i32,
        "3" => pre_authentication: Option<Vec<PreAuthentication>>,
        "4" => body: KdcReqBody,
    }
}

sequence! {
    #[derive(Clone, Debug, Sequence)]
    KdcReqBody {
        "0" => options: BitString,
        "1" => client: Option<Name>,
        "2" => realm: Text,
        "3" => server: Option<Name>,
        "5" => until: GeneralizedTime,
        "6" => renew_until: Option<GeneralizedTime>,
        "7" => nonce: u32,
        "8" => encryptions: Vec<i32>,
    }
}

sequence! {
    #[derive(Clone, Debug, Sequence)]
    KdcRep {
        "0" => version: i32,
        "1" => kind: i32,
        "2" => pre_authentication: Option<Vec<PreAuthentication>>,
        "3" => client_realm: Text,
        "4" => client: Name,
        "5" => ticket: Any,
        "6" => encrypted: EncryptedData,
    }
}

sequence! {
    /// `EncKDCRepPart`: the encrypted part of a KDC's reply, which describes the new ticket to the client.
    #[derive(Clone, Sequence)]
    KdcRepPart {
        "0" => key: KeyValue,
        "1" => last_requests: Any,
        "2" => nonce: i64,
        "3" => key_expiry: Option<GeneralizedTime>,
        "4" => flags: BitString,
        "5" => authenticated: GeneralizedTime,
        "6" => start: Option<GeneralizedTime>,
        "7" => end: GeneralizedTime,
        "8" => renew_until: Option<GeneralizedTime>,
        "9" => server_realm: Text,
        "10" => server: Name,
        "11" => addresses: Option<Any>,
        "12" => pre_authentication: Option<Any>,
    }
}

sequence! {
    /// `KRB-ERROR`.
    #[derive(Clone, Debug, Sequence)]
    KrbError {
        "0" => version: i32,
        "1" => kind: i32,
        "2" => client_time: Option<GeneralizedTime>,
        "3" => client_microseconds: Option<i32>,
        "4" => server_time: GeneralizedTime,
        "5" => server_microseconds: i32,
        "6" => code: i32,
        "7" => client_realm: Option<Text>,
        "8" => client: Option<Name>,
        "9" => realm: Text,
        "10" => server: Name,
        "11" => text: Option<Text>,
        "12" => data: Option<OctetString>,
    }
}

sequence! {
    /// `ETYPE-INFO2-ENTRY`: the encryption type of one of the client's keys, as reported by the KDC. The salt and
    /// parameters are needed only to derive the key from a password.
    #[derive(Clone, Debug, Sequence)]
    EncryptionInfo {
        "0" => encryption: i32,
        "1" => salt: Option<Text>,
        "2" => parameters: Option<OctetString>,
    }
}

/// Decodes `bytes`, which must consist of one message with the given `APPLICATION` tag.
pub(crate) fn decode<'a, T: Decode<'a, Error = der::Error>>(number: u32, bytes: &'a [u8]) -> der::Result<T> {
    let mut reader = SliceReader::new(bytes)?;
    let message = Application::decode_explicit(&mut reader, TagNumber(number))?
        .ok_or_else(|| reader.error(der::ErrorKind::TagNumberInvalid))?;
    reader.finish()?;
    Ok(message.value)
}

/// Encodes a message with the given `APPLICATION` tag.
pub(crate) fn encode<T: EncodeValue + der::Tagged>(number: u32, value: T) -> der::Result<Vec<u8>> {
    Application {
        tag_number: TagNumber(number),
        tag_mode: der::TagMode::Explicit,
        value,
    }
    .to_der()
}

/// Returns the DER encoding of a message without interpreting its contents, so that it can be forwarded unchanged.
pub(crate) fn raw(message: &Any) -> der::Result<Vec<u8>> {
    message.to_der()
}

/// Encodes flags as a 32-bit `BitString`, because not all implementations accept a shorter one.
pub(crate) fn flags(set: &[usize]) -> der::Result<BitString> {
    let bits = set.iter().fold(0_u32, |bits, flag| bits | 1 << (31 - flag));
    BitString::from_bytes(&bits.to_be_bytes())
}

/// Returns whether a flag is set.
pub(crate) fn has_flag(flags: &BitString, flag: usize) -> bool {
    flags.get(flag) == Some(true)
}

/// Converts a time to Kerberos format, which stores the microseconds in a separate field.
pub(crate) fn time_of(time: SystemTime) -> der::Result<(GeneralizedTime, i32)> {
    let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let seconds = GeneralizedTime::from_unix_duration(Duration::from_secs(since_epoch.as_secs()))?;
    Ok((seconds, i32::try_from(since_epoch.subsec_micros()).unwrap_or_default()))
}
