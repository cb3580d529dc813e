//! Packets on the quorum port.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};
use crate::{Id, OpCode, Zxid};

/// Maximum total length of the client identities (`authinfo`) in a packet, in bytes. Java ZooKeeper has no such limit.
///
/// The limit is far above the maximum request size, because a client can accumulate identities by authenticating
/// repeatedly.
pub const AUTHINFO_BYTES_MAX: usize = 16 << 20;

/// Length of the type and zxid fields, in bytes.
const HEAD_BYTES: usize = 12;

/// Minimum encoded size of one client identity in `authinfo`, in bytes. An identity is two strings (scheme and id),
/// each with a 4-byte length prefix.
const ID_BYTES_MIN: usize = 8;

/// A quorum packet type.
///
/// Source: the constants of `org.apache.zookeeper.server.quorum.Leader`, with the same names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "each is described at LearnerMessage or LeaderMessage")]
pub enum PacketType {
    Request = 1,
    Proposal = 2,
    Ack = 3,
    Commit = 4,
    Ping = 5,
    Revalidate = 6,
    Sync = 7,
    Inform = 8,
    CommitAndActivate = 9,
    NewLeader = 10,
    FollowerInfo = 11,
    UpToDate = 12,
    Diff = 13,
    Trunc = 14,
    Snap = 15,
    ObserverInfo = 16,
    LeaderInfo = 17,
    AckEpoch = 18,
    InformAndActivate = 19,
}

impl PacketType {
    /// All packet types, in numeric order.
    pub const ALL: [Self; 19] = [
        Self::Request,
        Self::Proposal,
        Self::Ack,
        Self::Commit,
        Self::Ping,
        Self::Revalidate,
        Self::Sync,
        Self::Inform,
        Self::CommitAndActivate,
        Self::NewLeader,
        Self::FollowerInfo,
        Self::UpToDate,
        Self::Diff,
        Self::Trunc,
        Self::Snap,
        Self::ObserverInfo,
        Self::LeaderInfo,
        Self::AckEpoch,
        Self::InformAndActivate,
    ];

    /// Returns the packet type with this numeric code.
    #[must_use]
    pub fn from_i32(code: i32) -> Option<Self> {
        let index = usize::try_from(code).ok()?.checked_sub(1)?;
        Self::ALL.get(index).copied()
    }

    /// The packet type's numeric code.
    #[must_use]
    pub const fn code(self) -> i32 {
        self as i32
    }

    /// The type's name in Java ZooKeeper and in logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Request => "REQUEST",
            Self::Proposal => "PROPOSAL",
            Self::Ack => "ACK",
            Self::Commit => "COMMIT",
            Self::Ping => "PING",
            Self::Revalidate => "REVALIDATE",
            Self::Sync => "SYNC",
            Self::Inform => "INFORM",
            Self::CommitAndActivate => "COMMITANDACTIVATE",
            Self::NewLeader => "NEWLEADER",
            Self::FollowerInfo => "FOLLOWERINFO",
            Self::UpToDate => "UPTODATE",
            Self::Diff => "DIFF",
            Self::Trunc => "TRUNC",
            Self::Snap => "SNAP",
            Self::ObserverInfo => "OBSERVERINFO",
            Self::LeaderInfo => "LEADERINFO",
            Self::AckEpoch => "ACKEPOCH",
            Self::InformAndActivate => "INFORMANDACTIVATE",
        }
    }
}

/// A packet on the quorum port. It is at least 20 bytes long and has no length prefix.
///
/// Source: `org.apache.zookeeper.server.quorum.QuorumPacket`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumPacket<'a> {
    /// The packet type code. Not validated: [`PacketType::from_i32`] returns `None` if it is unknown.
    pub kind: i32,
    /// Depending on the packet type, a transaction's zxid or the zxid that starts an epoch. Some types do not use this
    /// field.
    pub zxid: Zxid,
    /// The packet's data, in a format that depends on the type; `None` for null.
    pub data: Option<&'a [u8]>,
    /// The identities of the client that sent the request; `None` for null.
    pub authinfo: Option<Arc<[Id]>>,
}

impl<'a> QuorumPacket<'a> {
    /// The length of a transaction or a node that every zebu server accepts, whatever its settings are.
    pub const RECORD_BYTES_COMMON: usize = 64 << 20;

    /// Returns the length of the longest transaction or node that a server with this `jute.maxbuffer` accepts. The
    /// limit is the same for links and files: a server must be able to receive what the others have stored, and to read
    /// back what it has received.
    #[must_use]
    pub fn record_bytes_max(frame_bytes_max: usize) -> usize {
        Self::RECORD_BYTES_COMMON.max(frame_bytes_max.saturating_mul(4))
    }

    /// If `bytes` begin with a REQUEST whose data is longer than `data_bytes_max`, turns the start of the packet into a
    /// multi without a body, which a leader answers with an error. Returns the range of the bytes that the caller must
    /// then drop. The range may end beyond the bytes that have arrived.
    ///
    /// Returns `None` for all other packets, and while the head of the request is incomplete.
    pub fn cut_long_request(bytes: &mut [u8], data_bytes_max: usize) -> Option<Range<usize>> {
        const DATA_AT: usize = HEAD_BYTES + 4;
        /// Session, xid and opcode.
        const KEPT: u8 = 16;
        const BODY_AT: usize = DATA_AT + KEPT as usize;
        let len = Self::request_bytes(bytes).filter(|len| *len > data_bytes_max.max(KEPT.into()))?;
        let head = bytes.first_chunk_mut::<BODY_AT>()?;
        head[HEAD_BYTES..DATA_AT].copy_from_slice(&i32::from(KEPT).to_be_bytes());
        head[BODY_AT - 4..].copy_from_slice(&OpCode::Multi.code().to_be_bytes());
        Some(BODY_AT..DATA_AT + len)
    }

    /// Returns the length of the data if `bytes` begin with a REQUEST.
    #[must_use]
    pub fn request_bytes(bytes: &[u8]) -> Option<usize> {
        let mut reader = Reader::new(bytes);
        let is_request = reader.int("type").ok()? == PacketType::Request.code();
        reader.long("zxid").ok().filter(|_| is_request)?;
        usize::try_from(reader.int("data").ok()?).ok()
    }

    /// Reads the packet at the start of the received bytes. Returns the packet and its length, or `None` if more bytes
    /// are needed.
    ///
    /// `data_bytes_max` caps the length of the packet data and of each string. Java ZooKeeper uses the sum of
    /// `jute.maxbuffer` and `zookeeper.jute.maxbuffer.extrasize`.
    ///
    /// # Errors
    /// If a length is out of range, the identities are longer than [`AUTHINFO_BYTES_MAX`], or a part of an identity is
    /// null. The connection must be closed.
    pub fn decode(bytes: &'a [u8], data_bytes_max: usize) -> Result<Option<(Self, usize)>, DecodeError> {
        Self::decode_next(bytes, data_bytes_max, &mut None)
    }

    /// Like [`QuorumPacket::decode`], but caches the packet's client identities in `last_ids`. If the next packet has
    /// the same identities, the cached list is reused to save an allocation.
    ///
    /// # Errors
    /// See [`QuorumPacket::decode`].
    pub fn decode_next(
        bytes: &'a [u8],
        data_bytes_max: usize,
        last_ids: &mut Option<Arc<[Id]>>,
    ) -> Result<Option<(Self, usize)>, DecodeError> {
        let mut reader = Reader::new(bytes);
        match Self::read(&mut reader, data_bytes_max, last_ids) {
            Ok(packet) => Ok(Some((packet, reader.offset()))),
            Err(error) if error.kind == DecodeErrorKind::Short => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read(
        reader: &mut Reader<'a>,
        data_bytes_max: usize,
        last_ids: &mut Option<Arc<[Id]>>,
    ) -> Result<Self, DecodeError> {
        Ok(Self {
            kind: reader.int("type")?,
            zxid: Zxid(reader.long("zxid")?),
            data: reader.bounded_buffer("data", data_bytes_max)?,
            authinfo: read_authinfo(reader, data_bytes_max, last_ids)?,
        })
    }

    /// Appends the packet.
    pub fn encode(&self, out: &mut impl Write) {
        encode_head(out, self.kind, self.zxid);
        out.buffer(self.data);
        encode_authinfo(out, self.authinfo.as_deref());
    }

    /// Creates an error for a problem with the packet's data or type.
    pub(super) fn error(&self, field: &'static str, kind: DecodeErrorKind) -> DecodeError {
        let offset = match kind {
            DecodeErrorKind::Unknown(_) => 0,
            DecodeErrorKind::Short
            | DecodeErrorKind::Length(_)
            | DecodeErrorKind::Null
            | DecodeErrorKind::Inconsistent => HEAD_BYTES,
        };
        DecodeError { kind, field, offset }
    }

    /// Returns a reader for the packet's data. If the data is null, returns an error that names `field`.
    pub(super) fn data_reader(&self, field: &'static str) -> Result<Reader<'a>, DecodeError> {
        let data = self.data.ok_or_else(|| self.error(field, DecodeErrorKind::Null))?;
        Ok(Reader::new(data))
    }
}

/// Appends the type and the zxid.
pub(super) fn encode_head(out: &mut impl Write, kind: i32, zxid: Zxid) {
    out.int(kind);
    out.long(zxid.0);
}

/// Appends a packet that carries no client identities (`authinfo`). The packet's data is the concatenation of the
/// slices in `data`.
pub(super) fn encode_packet(out: &mut impl Write, kind: PacketType, zxid: Zxid, data: Option<&[&[u8]]>) {
    encode_head(out, kind.code(), zxid);
    encode_pieces(out, data);
    encode_authinfo(out, None);
}

/// Appends the slices as a single length-prefixed byte string (a Jute `buffer`). `None` is written as length -1.
pub(super) fn encode_pieces(out: &mut impl Write, pieces: Option<&[&[u8]]>) {
    let Some(pieces) = pieces else {
        return out.int(-1);
    };
    out.length(pieces.iter().map(|piece| piece.len()).sum());
    for piece in pieces {
        out.put(piece);
    }
}

/// Appends the identities.
pub(super) fn encode_authinfo(out: &mut impl Write, authinfo: Option<&[Id]>) {
    let Some(authinfo) = authinfo else {
        return out.int(-1);
    };
    out.length(authinfo.len());
    for id in authinfo {
        out.string(&id.scheme);
        out.string(&id.id);
    }
}

/// Reads a packet's client identities. Nothing is allocated until all of them have arrived.
fn read_authinfo(
    reader: &mut Reader<'_>,
    string_bytes_max: usize,
    last_ids: &mut Option<Arc<[Id]>>,
) -> Result<Option<Arc<[Id]>>, DecodeError> {
    let Some(count) = reader.count("authinfo")? else {
        return Ok(None);
    };
    let mut end = reader.clone();
    skip_authinfo(&mut end, count, string_bytes_max)?;
    if last_ids
        .as_ref()
        .is_some_and(|ids| ids.len() == count && starts_with_ids(reader.clone(), ids))
    {
        *reader = end;
        return Ok(last_ids.clone());
    }
    let mut ids = Vec::with_capacity(reader.capacity(count, ID_BYTES_MIN));
    for _ in 0..count {
        ids.push(Id {
            scheme: reader.required_string("scheme")?.into_owned(),
            id: reader.required_string("id")?.into_owned(),
        });
    }
    *last_ids = Some(ids.into());
    Ok(last_ids.clone())
}

/// Returns whether the next bytes in `reader` are the encoding of `ids`.
fn starts_with_ids(mut reader: Reader<'_>, ids: &[Id]) -> bool {
    let mut is_next = |text: &str| reader.buffer("authinfo") == Ok(Some(text.as_bytes()));
    ids.iter().all(|id| is_next(&id.scheme) && is_next(&id.id))
}

/// Skips over the client identities. Does not allocate, because an incomplete packet is decoded again each time more
/// bytes arrive.
fn skip_authinfo(reader: &mut Reader<'_>, count: usize, string_bytes_max: usize) -> Result<(), DecodeError> {
    let start = reader.clone();
    for _ in 0..count {
        reader.bounded_buffer("scheme", string_bytes_max)?;
        reader.bounded_buffer("id", string_bytes_max)?;
        if reader.offset() - start.offset() > AUTHINFO_BYTES_MAX {
            let claimed = i32::try_from(count).unwrap_or(i32::MAX);
            return Err(start.error("authinfo", DecodeErrorKind::Length(claimed)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encoded(packet: &QuorumPacket<'_>) -> Vec<u8> {
        let mut bytes = Vec::new();
        packet.encode(&mut bytes);
        bytes
    }

    #[test]
    fn every_type_has_a_number_and_a_name() {
        for (code, kind) in (1..).zip(PacketType::ALL) {
            assert_eq!(PacketType::from_i32(code), Some(kind));
            assert_eq!(kind.code(), code);
            let debug = alloc::format!("{kind:?}").to_uppercase();
            assert_eq!(kind.name(), debug);
        }
        for code in [0, 20, -1, i32::MIN, i32::MAX] {
            assert_eq!(PacketType::from_i32(code), None);
        }
    }

    #[test]
    fn an_invalid_length_is_refused_before_the_payload_arrives() {
        let check = |bytes: &[u8], field, offset, length| {
            let expected = DecodeError {
                kind: DecodeErrorKind::Length(length),
                field,
                offset,
            };
            assert_eq!(QuorumPacket::decode(bytes, 100), Err(expected));
        };
        let mut head = Vec::new();
        encode_head(&mut head, 2, Zxid(7));
        for length in [101, -2, i32::MAX, i32::MIN] {
            let mut bytes = head.clone();
            bytes.int(length);
            check(&bytes, "data", 12, length);
            let mut bytes = head.clone();
            bytes.int(-1);
            bytes.int(1);
            bytes.string("ip");
            bytes.int(length);
            check(&bytes, "id", 26, length);
        }
        let mut bytes = head;
        bytes.int(100);
        assert_eq!(QuorumPacket::decode(&bytes, 100), Ok(None));
    }

    #[test]
    fn request_above_the_limit_is_cut_down_to_an_empty_multi() {
        let request = |op: OpCode, body: &[u8]| {
            let data = [&[1; 12], &op.code().to_be_bytes()[..], body].concat();
            encoded(&QuorumPacket {
                kind: PacketType::Request.code(),
                zxid: Zxid(-1),
                data: Some(&data),
                authinfo: Some([Id::new("ip", "a")].into()),
            })
        };
        let mut bytes = request(OpCode::SetData, &[7; 100]);
        assert_eq!(QuorumPacket::cut_long_request(&mut bytes, 116), None);
        assert_eq!(QuorumPacket::cut_long_request(&mut bytes[..31], 115), None);
        let dropped = QuorumPacket::cut_long_request(&mut bytes[..32], 115).unwrap();
        bytes.drain(dropped);
        assert_eq!(bytes, request(OpCode::Multi, &[]));
    }

    #[test]
    fn an_identity_with_a_null_field_is_refused() {
        let mut bytes = Vec::new();
        encode_head(&mut bytes, 1, Zxid(-1));
        bytes.int(-1);
        bytes.int(1);
        bytes.int(-1);
        bytes.string("x");
        assert_eq!(
            QuorumPacket::decode(&bytes, 100).unwrap_err().kind,
            DecodeErrorKind::Null
        );
    }

    #[test]
    fn oversized_identity_lists_are_refused() {
        let mut bytes = Vec::new();
        encode_head(&mut bytes, 1, Zxid(-1));
        bytes.int(-1);
        bytes.int(i32::MAX);
        bytes.resize(bytes.len() + AUTHINFO_BYTES_MAX, 0);
        assert_eq!(QuorumPacket::decode(&bytes, 100), Ok(None));
        bytes.resize(bytes.len() + ID_BYTES_MIN, 0);
        let error = QuorumPacket::decode(&bytes, 100).unwrap_err();
        assert_eq!(
            (error.field, error.kind),
            ("authinfo", DecodeErrorKind::Length(i32::MAX))
        );
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(1000))]

        #[test]
        fn encoding_round_trips_and_truncated_input_is_incomplete(
            kind: i32,
            zxid: i64,
            data in prop::option::of(prop::collection::vec(any::<u8>(), 0..40)),
            ids in prop::option::of(prop::collection::vec((".{0,5}", ".{0,5}"), 0..4)),
            cut: prop::sample::Index,
        ) {
            let packet = QuorumPacket {
                kind,
                zxid: Zxid(zxid),
                data: data.as_deref(),
                authinfo: ids.map(|ids| ids.iter().map(|(scheme, id)| Id::new(scheme, id)).collect()),
            };
            let mut bytes = encoded(&packet);
            let len = bytes.len();
            prop_assert_eq!(QuorumPacket::decode(&bytes[..cut.index(len)], 40), Ok(None));
            bytes.push(9);
            prop_assert_eq!(QuorumPacket::decode(&bytes, 40), Ok(Some((packet, len))));
        }
    }

    #[test]
    fn identities_are_shared_only_if_they_are_equal() {
        let ids = [("ip", "a"), ("ip", "b"), ("ip", "ab"), ("ipa", ""), ("sasl", "a")];
        let ids = ids.map(|(scheme, id)| Id::new(scheme, id));
        let lists: Vec<&[Id]> = ids.windows(1).chain(ids.windows(2)).chain([&ids[..0]]).collect();
        for &before in &lists {
            for authinfo in lists.iter().map(|&list| Some(Arc::from(list))).chain([None]) {
                let packet = QuorumPacket {
                    kind: 1,
                    zxid: Zxid(0),
                    data: None,
                    authinfo,
                };
                let (bytes, before) = (encoded(&packet), Arc::<[Id]>::from(before));
                let (decoded, len) = QuorumPacket::decode_next(&bytes, 40, &mut Some(before.clone()))
                    .unwrap()
                    .unwrap();
                assert_eq!((&decoded, len), (&packet, bytes.len()));
                let is_shared = decoded.authinfo.is_some_and(|ids| Arc::ptr_eq(&ids, &before));
                assert_eq!(is_shared, packet.authinfo == Some(before));
            }
        }
    }
}
