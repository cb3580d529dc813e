//! The initial message: the first bytes sent on each connection to an election port.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use thiserror::Error;

use super::HostPort;
use crate::Sid;
use crate::jute::{Reader, Write};

/// Maximum length of an initial message's address list, in bytes.
///
/// Source: `QuorumCnxManager.maxBuffer`.
pub const INITIAL_ADDRESS_BYTES_MAX: usize = 2048;

/// Identifies the server that opened a connection to an election port, and lists its election addresses.
///
/// | field | bytes |
/// |---|---|
/// | version | long, [`ConnectionVersion`], always negative |
/// | sid | long |
/// | length | int, 1 to [`INITIAL_ADDRESS_BYTES_MAX`] |
/// | addresses | `host:port`, separated by vertical bars |
///
/// Servers older than ZooKeeper 3.5 send only their server id (sid). A first value that is not negative is therefore a
/// server id, and no other fields follow.
///
/// The receiver does not reply. The message must be sent in a single write, because Java ZooKeeper reads the addresses
/// with one call and fails on a short read.
///
/// Source: `QuorumCnxManager.startConnection`, `InitialMessage.parse`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMessage {
    /// The message format.
    pub version: ConnectionVersion,
    /// The sender.
    pub sid: Sid,
    /// The sender's election addresses. These may include wildcard addresses, which cannot be connected to.
    pub addresses: Vec<HostPort>,
}

/// The format of an [`InitialMessage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionVersion {
    /// The message contains only the sender's server id. Used by ZooKeeper releases before 3.5.
    SidOnly,
    /// The message contains one address. This is the default in every release since 3.5.
    V1,
    /// The format in which the sender can list several election addresses. Used only with `multiAddress.enabled`.
    /// ZooKeeper 3.5 does not support it.
    V2,
}

impl ConnectionVersion {
    /// The on-the-wire version number for [`ConnectionVersion::V1`].
    pub const V1_NUMBER: i64 = -65_536;
    /// The on-the-wire version number for [`ConnectionVersion::V2`].
    pub const V2_NUMBER: i64 = -65_535;
}

/// Why an initial message is invalid. The connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InitialMessageError {
    /// An unknown version: the peer is a newer server, or not a ZooKeeper server.
    #[error("unknown protocol version {0} in the initial message of an election connection")]
    Version(i64),
    /// The address list's length is out of range.
    #[error(
        "length {0} of the addresses in the initial message of an election connection, allowed: 1 to {INITIAL_ADDRESS_BYTES_MAX}"
    )]
    Length(i32),
    /// An address is malformed.
    #[error("{0:?} is not a valid host:port in the initial message of an election connection")]
    Address(String),
}

impl InitialMessage {
    /// Reads a message from the start of the received bytes. Returns the message and its length, or `None` if more
    /// bytes are needed.
    ///
    /// # Errors
    /// If the message is malformed.
    pub fn decode(bytes: &[u8]) -> Result<Option<(Self, usize)>, InitialMessageError> {
        let mut reader = Reader::new(bytes);
        let Ok(version) = reader.long("protocolVersion") else {
            return Ok(None);
        };
        let version = match version {
            0.. => {
                let message = Self {
                    version: ConnectionVersion::SidOnly,
                    sid: Sid(version),
                    addresses: Vec::new(),
                };
                return Ok(Some((message, reader.offset())));
            }
            ConnectionVersion::V1_NUMBER => ConnectionVersion::V1,
            ConnectionVersion::V2_NUMBER => ConnectionVersion::V2,
            other => return Err(InitialMessageError::Version(other)),
        };
        let (Ok(sid), Ok(length)) = (reader.long("sid"), reader.int("length")) else {
            return Ok(None);
        };
        let bytes = match usize::try_from(length) {
            Ok(length @ 1..=INITIAL_ADDRESS_BYTES_MAX) => reader.rest().get(..length),
            Ok(_) | Err(_) => return Err(InitialMessageError::Length(length)),
        };
        let Some(bytes) = bytes else {
            return Ok(None);
        };
        let message = Self {
            version,
            sid: Sid(sid),
            addresses: addresses(&String::from_utf8_lossy(bytes))?,
        };
        Ok(Some((message, reader.offset() + bytes.len())))
    }

    /// Encodes the message into `out`.
    ///
    /// The receiver rejects an address list that is empty or longer than [`INITIAL_ADDRESS_BYTES_MAX`] bytes. In the
    /// [`ConnectionVersion::V1`] format, only the first address is written.
    pub fn encode(&self, out: &mut impl Write) {
        let addresses: Vec<_> = match self.version {
            ConnectionVersion::SidOnly => return out.long(self.sid.0),
            ConnectionVersion::V1 => {
                out.long(ConnectionVersion::V1_NUMBER);
                self.addresses.iter().take(1).map(HostPort::to_string).collect()
            }
            ConnectionVersion::V2 => {
                out.long(ConnectionVersion::V2_NUMBER);
                self.addresses.iter().map(HostPort::to_string).collect()
            }
        };
        out.long(self.sid.0);
        out.string(&addresses.join("|"));
    }
}

/// Parses a `|`-separated address list. Trailing empty parts are ignored, as in Java.
fn addresses(text: &str) -> Result<Vec<HostPort>, InitialMessageError> {
    let text = text.trim_end_matches('|');
    if text.is_empty() {
        return Ok(Vec::new());
    }
    text.split('|')
        .map(|address| HostPort::parse(address).ok_or_else(|| InitialMessageError::Address(address.to_string())))
        .collect()
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn encoded(message: &InitialMessage) -> Vec<u8> {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        bytes
    }

    fn message(version: i64, addresses: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.long(version);
        bytes.long(3);
        bytes.string(addresses);
        bytes
    }

    #[test]
    fn one_address_or_several_are_read_in_both_versions() {
        for (number, version) in [
            (ConnectionVersion::V1_NUMBER, ConnectionVersion::V1),
            (ConnectionVersion::V2_NUMBER, ConnectionVersion::V2),
        ] {
            let bytes = message(number, "zk3:3888|[::1]:4888|0.0.0.0:1||");
            let (read, taken) = InitialMessage::decode(&bytes).unwrap().unwrap();
            assert_eq!((read.version, read.sid, taken), (version, Sid(3), bytes.len()));
            assert_eq!(
                read.addresses,
                [
                    HostPort::new("zk3", 3888),
                    HostPort::new("::1", 4888),
                    HostPort::new("0.0.0.0", 1)
                ]
            );
        }
        let nobody = message(ConnectionVersion::V1_NUMBER, "|");
        assert_eq!(InitialMessage::decode(&nobody).unwrap().unwrap().0.addresses, []);
    }

    #[test]
    fn an_old_server_sends_its_sid() {
        let (message, taken) = InitialMessage::decode(&[0, 0, 0, 0, 0, 0, 0, 7, 1, 2])
            .unwrap()
            .unwrap();
        assert_eq!(
            (message.sid, message.version, taken),
            (Sid(7), ConnectionVersion::SidOnly, 8)
        );
        assert_eq!(encoded(&message), [0, 0, 0, 0, 0, 0, 0, 7]);
    }

    #[test]
    fn the_first_version_is_written_with_only_one_address() {
        let mut message = InitialMessage {
            version: ConnectionVersion::V1,
            sid: Sid(3),
            addresses: vec![HostPort::new("a", 1), HostPort::new("b", 2)],
        };
        assert!(encoded(&message).ends_with(b"\0\0\0\x03a:1"));
        message.version = ConnectionVersion::V2;
        assert!(encoded(&message).ends_with(b"\0\0\0\x07a:1|b:2"));
    }

    #[test]
    fn errors_identify_the_invalid_part() {
        let check = |bytes: &[u8], expected| assert_eq!(InitialMessage::decode(bytes), Err(expected));
        check(&[0xff; 8], InitialMessageError::Version(-1));
        for length in [0, -1, i32::MIN, 2049, i32::MAX] {
            let mut bytes = message(ConnectionVersion::V1_NUMBER, "");
            bytes.truncate(16);
            bytes.int(length);
            check(&bytes, InitialMessageError::Length(length));
        }
        for (text, bad) in [
            ("a:1:2", "a:1:2"),
            ("a", "a"),
            ("a:1||b:2", ""),
            ("a:1|b:x", "b:x"),
            ("a:65536", "a:65536"),
        ] {
            let bytes = message(ConnectionVersion::V2_NUMBER, text);
            check(&bytes, InitialMessageError::Address(bad.to_string()));
        }
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(1000))]

        #[test]
        fn encoding_round_trips_and_truncated_input_is_incomplete(
            sid: i64,
            hosts in prop::collection::vec(("[a-z][a-z0-9.]{0,8}|::1|10\\.0\\.0\\.1", any::<u16>()), 1..4),
            cut: prop::sample::Index,
        ) {
            let message = InitialMessage {
                version: ConnectionVersion::V2,
                sid: Sid(sid),
                addresses: hosts.iter().map(|(host, port)| HostPort::new(host, *port)).collect(),
            };
            let bytes = encoded(&message);
            let part = &bytes[..cut.index(bytes.len())];
            prop_assert_eq!(InitialMessage::decode(part), Ok(None));
            prop_assert_eq!(InitialMessage::decode(&bytes), Ok(Some((message, bytes.len()))));
        }
    }
}
