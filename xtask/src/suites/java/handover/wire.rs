//! Encodes and decodes the packets between leader and learners, and the primitive types used in all records.
//!
//! Format: the `jute` record `QuorumPacket`, big endian, without a length prefix.

use std::io::{self, Read};

/// Maximum size of a packet's payload. No client writes in these tests, so real packets stay below this limit.
const DATA_BYTES_MAX: usize = 1 << 20;

pub(super) const PROPOSAL: i32 = 2;
pub(super) const ACK: i32 = 3;
pub(super) const COMMIT: i32 = 4;
pub(super) const PING: i32 = 5;
pub(super) const NEWLEADER: i32 = 10;
pub(super) const FOLLOWERINFO: i32 = 11;
pub(super) const UPTODATE: i32 = 12;
pub(super) const DIFF: i32 = 13;
pub(super) const TRUNC: i32 = 14;
pub(super) const SNAP: i32 = 15;
pub(super) const LEADERINFO: i32 = 17;
pub(super) const ACKEPOCH: i32 = 18;

pub(super) fn int(bytes: &mut Vec<u8>, value: i32) {
    bytes.extend_from_slice(&value.to_be_bytes());
}

pub(super) fn long(bytes: &mut Vec<u8>, value: i64) {
    bytes.extend_from_slice(&value.to_be_bytes());
}

/// Appends a length-prefixed buffer or string.
pub(super) fn buffer(bytes: &mut Vec<u8>, value: &[u8]) {
    int(bytes, i32::try_from(value.len()).unwrap_or(i32::MAX));
    bytes.extend_from_slice(value);
}

pub(super) fn read_int(from: &mut impl Read) -> io::Result<i32> {
    let mut bytes = [0; 4];
    from.read_exact(&mut bytes)?;
    Ok(i32::from_be_bytes(bytes))
}

pub(super) fn read_long(from: &mut impl Read) -> io::Result<i64> {
    let mut bytes = [0; 8];
    from.read_exact(&mut bytes)?;
    Ok(i64::from_be_bytes(bytes))
}

/// Reads a buffer. A null buffer is returned as empty.
pub(super) fn read_buffer(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let length = usize::try_from(read_int(from)?).unwrap_or(0);
    if length > DATA_BYTES_MAX {
        return Err(io::Error::other(format!("a buffer of {length} bytes")));
    }
    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// A packet between a leader and a learner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Packet {
    pub(super) kind: i32,
    pub(super) zxid: i64,
    pub(super) data: Vec<u8>,
}

impl Packet {
    pub(super) fn read(from: &mut impl Read) -> io::Result<Self> {
        let (kind, zxid) = (read_int(from)?, read_long(from)?);
        let data = read_buffer(from)?;
        for _ in 0..read_int(from)? {
            // Skip the packet's `authinfo` entries, which are (scheme, id) pairs. Only client requests have any.
            read_buffer(from)?;
            read_buffer(from)?;
        }
        Ok(Self { kind, zxid, data })
    }

    /// Encodes a packet. Empty data is sent as null.
    pub(super) fn bytes(kind: i32, zxid: i64, data: &[u8]) -> Vec<u8> {
        const ABSENT: i32 = -1;
        let mut bytes = Vec::new();
        int(&mut bytes, kind);
        long(&mut bytes, zxid);
        if data.is_empty() {
            int(&mut bytes, ABSENT);
        } else {
            buffer(&mut bytes, data);
        }
        int(&mut bytes, ABSENT);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_survive_a_round_trip() {
        for data in [&b""[..], b"data"] {
            let bytes = Packet::bytes(PROPOSAL, 7, data);
            let packet = Packet::read(&mut &bytes[..]).unwrap();
            assert_eq!(
                packet,
                Packet {
                    kind: PROPOSAL,
                    zxid: 7,
                    data: data.to_vec()
                }
            );
            assert!(Packet::read(&mut &bytes[..bytes.len() - 1]).is_err());
        }
    }
}
