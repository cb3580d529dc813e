//! ClickHouse Keeper's extensions: the nodes that announce them, and the records of its writes.
//!
//! Its reads are [`ReadRequest`](super::ReadRequest)s, and opcode 502 has the record of a
//! [`CreateRequest`](super::CreateRequest). `docs/keeper-protocol.md` has the meaning of each operation.

use alloc::borrow::Cow;
use alloc::boxed::Box;

use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};
use crate::{OpCode, Stat};

/// The node that holds the [`Features`].
pub const FEATURE_FLAGS: &str = "/keeper/feature_flags";
/// The node that clients from before the flags read.
pub const API_VERSION: &str = "/keeper/api_version";
/// The node that holds the length of the longest request, in decimal.
pub const MAX_REQUEST_SIZE: &str = "/keeper/max_request_size";
/// The node by which a client prefers a server nearby.
pub const AVAILABILITY_ZONE: &str = "/keeper/availability_zone";

/// The content of [`API_VERSION`], which promises the first two features.
pub const API_VERSION_TEXT: &str = "2";

/// Returns whether a server with the extensions answers for `path` itself.
#[must_use]
pub fn is_announcement(path: &str) -> bool {
    matches!(path, FEATURE_FLAGS | API_VERSION | MAX_REQUEST_SIZE | AVAILABILITY_ZONE)
}

/// A feature that a server can announce. The value is the number of its flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are the protocol's own")]
pub enum Feature {
    FilteredList,
    MultiRead,
    CheckNotExists,
    CreateIfNotExists,
    RemoveRecursive,
    MultiWatches,
    CheckStat,
    PersistentWatches,
    CreateWithStats,
    TryRemove,
    ListWithStatAndData,
    GetChildrenRecursive,
    CreateTtl,
    CreateContainer,
    MaxRequestSize,
    ListWithOptions,
}

impl Feature {
    /// All features in the order of their flags, with their names in the answer to `ftfl`.
    pub const ALL: [(Self, &'static str); 16] = [
        (Self::FilteredList, "filtered_list"),
        (Self::MultiRead, "multi_read"),
        (Self::CheckNotExists, "check_not_exists"),
        (Self::CreateIfNotExists, "create_if_not_exists"),
        (Self::RemoveRecursive, "remove_recursive"),
        (Self::MultiWatches, "multi_watches"),
        (Self::CheckStat, "check_stat"),
        (Self::PersistentWatches, "persistent_watches"),
        (Self::CreateWithStats, "create_with_stats"),
        (Self::TryRemove, "try_remove"),
        (Self::ListWithStatAndData, "list_with_stat_and_data"),
        (Self::GetChildrenRecursive, "get_children_recursive"),
        (Self::CreateTtl, "create_ttl"),
        (Self::CreateContainer, "create_container"),
        (Self::MaxRequestSize, "max_request_size"),
        (Self::ListWithOptions, "list_with_options"),
    ];

    const fn bit(self) -> u16 {
        0x8000 >> self as u16
    }
}

/// A set of features. Flag 0 is the highest bit of the first byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Features(u16);

impl Features {
    /// Returns this set, and `features` besides.
    #[must_use]
    pub fn with(self, features: &[Feature]) -> Self {
        Self(features.iter().fold(self.0, |bits, feature| bits | feature.bit()))
    }

    /// Returns whether the set contains `feature`.
    #[must_use]
    pub const fn has(self, feature: Feature) -> bool {
        self.0 & feature.bit() != 0
    }

    /// Reads the content of [`FEATURE_FLAGS`], which may have any length.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let byte = |at| bytes.get(at).copied().unwrap_or(0);
        Self(u16::from_be_bytes([byte(0), byte(1)]))
    }

    /// Returns the content of [`FEATURE_FLAGS`].
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 2] {
        self.0.to_be_bytes()
    }
}

/// One of Keeper's checks or deletes, alone or in a multi.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeeperWrite<'a> {
    /// The node.
    pub path: Cow<'a, str>,
    /// What to do.
    pub kind: KeeperWriteKind,
}

/// The operation of a [`KeeperWrite`], and its other fields. A version of −1 matches any.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum KeeperWriteKind {
    /// Fails if the node exists with this version.
    CheckNotExists { version: i32 },
    /// Deletes the subtree if it has at most `nodes_max` nodes, its top included.
    RemoveRecursive { nodes_max: u32 },
    /// Fails unless the node has this version, and each field of `stat` that is not −1.
    CheckStat { version: i32, stat: Box<Stat> },
    /// Deletes the node if it exists with this version and has no children.
    TryRemove { version: i32 },
}

impl<'a> KeeperWrite<'a> {
    /// Reads the record of operation `op`.
    ///
    /// # Errors
    /// If the record ends early, the path is null, or `op` is another operation.
    pub fn decode(op: OpCode, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let path = reader.required_string("path")?;
        let number = reader.int("version or limit")?;
        let kind = match op {
            OpCode::CheckNotExists => KeeperWriteKind::CheckNotExists { version: number },
            OpCode::RemoveRecursive => KeeperWriteKind::RemoveRecursive {
                nodes_max: number.cast_unsigned(),
            },
            OpCode::CheckStat => KeeperWriteKind::CheckStat {
                version: number,
                stat: Stat::decode(reader)?.into(),
            },
            OpCode::TryRemove => KeeperWriteKind::TryRemove { version: number },
            _ => return Err(reader.error("type", DecodeErrorKind::Unknown(op.code()))),
        };
        Ok(Self { path, kind })
    }

    /// Appends the record.
    pub fn encode(&self, out: &mut impl Write) {
        out.string(&self.path);
        match &self.kind {
            KeeperWriteKind::CheckNotExists { version } | KeeperWriteKind::TryRemove { version } => out.int(*version),
            KeeperWriteKind::RemoveRecursive { nodes_max } => out.int(nodes_max.cast_signed()),
            KeeperWriteKind::CheckStat { version, stat } => {
                out.int(*version);
                stat.encode(out);
            }
        }
    }
}

impl KeeperWriteKind {
    /// Returns the opcode.
    #[must_use]
    pub const fn op(&self) -> OpCode {
        match self {
            Self::CheckNotExists { .. } => OpCode::CheckNotExists,
            Self::RemoveRecursive { .. } => OpCode::RemoveRecursive,
            Self::CheckStat { .. } => OpCode::CheckStat,
            Self::TryRemove { .. } => OpCode::TryRemove,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_count_from_the_highest_bit_of_the_first_byte() {
        for (number, (feature, _)) in Feature::ALL.into_iter().enumerate() {
            let mut bytes = [0; 2];
            bytes[number / 8] = 0x80 >> (number % 8);
            assert_eq!(Features::default().with(&[feature]).to_bytes(), bytes);
            assert!(Features::from_bytes(&[bytes[0], bytes[1], 0xff]).has(feature));
            assert_eq!(Features::from_bytes(&[0xff]).has(feature), number < 8);
        }
    }
}
