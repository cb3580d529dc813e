//! Node metadata in two forms: as sent to clients, and as stored in snapshots. Also interprets the `ephemeralOwner`
//! field.

use crate::jute::{DecodeError, Reader, Write};
use crate::{SessionId, Zxid};

/// A znode's metadata in the form that clients receive: 68 bytes, with the fields in this order.
///
/// Source: `org.apache.zookeeper.data.Stat`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// Transaction that created the node.
    pub czxid: Zxid,
    /// Transaction that last changed the data.
    pub mzxid: Zxid,
    /// Creation time on the leader's wall clock, in milliseconds.
    pub ctime: i64,
    /// Time the data was last modified, in wall-clock milliseconds.
    pub mtime: i64,
    /// Number of changes to the data.
    pub version: i32,
    /// Number of child creations and deletions.
    pub cversion: i32,
    /// Number of changes to the ACL.
    pub aversion: i32,
    /// Session that owns the node, if the node is ephemeral; otherwise 0.
    pub ephemeral_owner: i64,
    /// Length of the data in bytes.
    pub data_length: i32,
    /// Number of direct children.
    pub num_children: i32,
    /// The zxid of the last transaction that created or deleted a child. Initially, this is the zxid that created the
    /// node.
    pub pzxid: Zxid,
}

impl Stat {
    /// Size on the wire, in bytes.
    pub const BYTES: usize = 68;

    /// Appends the record.
    pub fn encode(&self, out: &mut impl Write) {
        let mut bytes = [0; Self::BYTES];
        let mut at = 0;
        let mut put = |field: &[u8]| {
            bytes[at..at + field.len()].copy_from_slice(field);
            at += field.len();
        };
        put(&self.czxid.0.to_be_bytes());
        put(&self.mzxid.0.to_be_bytes());
        put(&self.ctime.to_be_bytes());
        put(&self.mtime.to_be_bytes());
        put(&self.version.to_be_bytes());
        put(&self.cversion.to_be_bytes());
        put(&self.aversion.to_be_bytes());
        put(&self.ephemeral_owner.to_be_bytes());
        put(&self.data_length.to_be_bytes());
        put(&self.num_children.to_be_bytes());
        put(&self.pzxid.0.to_be_bytes());
        out.put(&bytes);
    }

    /// Reads the record.
    ///
    /// # Errors
    /// If the record ends early.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            czxid: Zxid(reader.long("czxid")?),
            mzxid: Zxid(reader.long("mzxid")?),
            ctime: reader.long("ctime")?,
            mtime: reader.long("mtime")?,
            version: reader.int("version")?,
            cversion: reader.int("cversion")?,
            aversion: reader.int("aversion")?,
            ephemeral_owner: reader.long("ephemeralOwner")?,
            data_length: reader.int("dataLength")?,
            num_children: reader.int("numChildren")?,
            pzxid: Zxid(reader.long("pzxid")?),
        })
    }
}

/// A znode's metadata in the form that is stored and replicated.
///
/// Source: `org.apache.zookeeper.data.StatPersisted`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatPersisted {
    /// Transaction that created the node.
    pub czxid: Zxid,
    /// Transaction that last changed the data.
    pub mzxid: Zxid,
    /// Creation time on the leader's wall clock, in milliseconds.
    pub ctime: i64,
    /// Time the data was last modified, in wall-clock milliseconds.
    pub mtime: i64,
    /// Number of changes to the data.
    pub version: i32,
    /// Number of children ever created under this node. The `Stat::cversion` that clients see also counts deletions,
    /// and is computed from this field as `2 * cversion - num_children`.
    pub cversion: i32,
    /// Number of changes to the ACL.
    pub aversion: i32,
    /// Raw owner field; see [`Owner`].
    pub ephemeral_owner: i64,
    /// Transaction that last created or deleted a child.
    pub pzxid: Zxid,
}

impl StatPersisted {
    /// Size of the metadata in bytes, both in a snapshot and in the input for the tree digest.
    pub const BYTES: usize = 60;

    /// Appends the record in snapshot field order.
    pub fn encode(&self, out: &mut impl Write) {
        out.long(self.czxid.0);
        out.long(self.mzxid.0);
        out.long(self.ctime);
        out.long(self.mtime);
        out.int(self.version);
        out.int(self.cversion);
        out.int(self.aversion);
        out.long(self.ephemeral_owner);
        out.long(self.pzxid.0);
    }

    /// Reads the record in snapshot field order.
    ///
    /// # Errors
    /// If the record ends early.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            czxid: Zxid(reader.long("czxid")?),
            mzxid: Zxid(reader.long("mzxid")?),
            ctime: reader.long("ctime")?,
            mtime: reader.long("mtime")?,
            version: reader.int("version")?,
            cversion: reader.int("cversion")?,
            aversion: reader.int("aversion")?,
            ephemeral_owner: reader.long("ephemeralOwner")?,
            pzxid: Zxid(reader.long("pzxid")?),
        })
    }

    /// Serializes the metadata for hashing into the node's digest. The fields are the same as in a snapshot, but their
    /// order differs.
    ///
    /// Source: `org.apache.zookeeper.server.DigestCalculator`.
    #[must_use]
    #[inline]
    pub fn digest_block(&self) -> [u8; Self::BYTES] {
        let mut block = [0; Self::BYTES];
        let longs = [self.czxid.0, self.mzxid.0, self.pzxid.0, self.ctime, self.mtime];
        for (slot, long) in block.as_chunks_mut().0.iter_mut().zip(longs) {
            *slot = long.to_be_bytes();
        }
        block[40..44].copy_from_slice(&self.version.to_be_bytes());
        block[44..48].copy_from_slice(&self.cversion.to_be_bytes());
        block[48..52].copy_from_slice(&self.aversion.to_be_bytes());
        block[52..60].copy_from_slice(&self.ephemeral_owner.to_be_bytes());
        block
    }

    /// Converts the metadata to the form that clients receive, for a node with `data_length` bytes and `num_children`
    /// children.
    #[must_use]
    pub fn to_stat(&self, data_length: usize, num_children: u32, rules: OwnerRules) -> Stat {
        let num_children = i32::try_from(num_children).unwrap_or(i32::MAX);
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            cversion: self.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion: self.aversion,
            ephemeral_owner: match rules.owner(self.ephemeral_owner) {
                Owner::Session(session) => session.0,
                Owner::None | Owner::Container | Owner::Ttl(_) => 0,
            },
            data_length: i32::try_from(data_length).unwrap_or(i32::MAX),
            num_children,
            pzxid: self.pzxid,
        }
    }
}

/// The kind of a node, encoded in its `ephemeralOwner` field.
///
/// Source: `org.apache.zookeeper.server.EphemeralType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A persistent node.
    None,
    /// An ephemeral node owned by this session.
    Session(SessionId),
    /// A container.
    Container,
    /// A TTL node. The TTL is in milliseconds, from 0 to [`Owner::TTL_MS_MAX`].
    Ttl(i64),
}

impl Owner {
    /// Maximum TTL in milliseconds. TTLs are stored in 40 bits.
    pub const TTL_MS_MAX: i64 = 0xff_ffff_ffff;
    /// Owner field value that marks a container.
    pub const CONTAINER: i64 = i64::MIN;
    /// If `extendedTypesEnabled` is set, an `ephemeralOwner` value with this top byte marks a special kind of node,
    /// such as a TTL node, instead of holding a session id.
    const EXTENDED: i64 = 0xff_i64 << 56;
    const EXTENDED_FEATURE: i64 = 0xffff << 40;

    /// Returns the `ephemeralOwner` value for this kind of node. TTLs are always written in the current format, even if
    /// the server also reads the 3.5.3 format.
    ///
    /// Source: `org.apache.zookeeper.server.EphemeralType.TTL.toEphemeralOwner`.
    #[must_use]
    pub const fn raw(self, _rules: OwnerRules) -> i64 {
        match self {
            Self::None => 0,
            Self::Session(session) => session.0,
            Self::Container => Self::CONTAINER,
            Self::Ttl(ms) => Self::EXTENDED | ms,
        }
    }
}

/// Settings that determine how a server interprets a node's `ephemeralOwner` field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnerRules {
    /// `zookeeper.extendedTypesEnabled`: whether TTL nodes are allowed.
    pub extended_types: bool,
    /// `zookeeper.emulate353TTLNodes`: whether to read TTLs in the 3.5.3 format.
    pub emulate_353: bool,
}

impl OwnerRules {
    /// Interprets a node's `ephemeralOwner` field. Reserved values are treated as ids of nonexistent sessions.
    #[must_use]
    pub const fn owner(self, raw: i64) -> Owner {
        if raw == 0 {
            return Owner::None;
        }
        if raw == Owner::CONTAINER {
            return Owner::Container;
        }
        if self.extended_types {
            if self.emulate_353 && raw < 0 {
                return Owner::Ttl(raw & Owner::TTL_MS_MAX);
            }
            if raw & Owner::EXTENDED == Owner::EXTENDED && raw & Owner::EXTENDED_FEATURE == 0 {
                return Owner::Ttl(raw & Owner::TTL_MS_MAX);
            }
        }
        Owner::Session(SessionId(raw))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn owner_fields_survive_a_round_trip() {
        let on = OwnerRules {
            extended_types: true,
            emulate_353: false,
        };
        for owner in [
            Owner::None,
            Owner::Container,
            Owner::Ttl(1),
            Owner::Ttl(Owner::TTL_MS_MAX),
            Owner::Session(SessionId(0x0100_0000_0000_0001)),
        ] {
            assert_eq!(on.owner(owner.raw(on)), owner);
        }
        assert_eq!(Owner::Ttl(5000).raw(on).cast_unsigned(), 0xff00_0000_0000_1388);
    }

    #[test]
    fn without_extended_types_a_ttl_field_is_a_session_id() {
        let raw = 0xff00_0000_0000_1388_u64.cast_signed();
        assert_eq!(OwnerRules::default().owner(raw), Owner::Session(SessionId(raw)));
    }

    #[test]
    fn clients_see_creates_plus_deletes_as_cversion() {
        let stored = StatPersisted {
            cversion: 5,
            ephemeral_owner: i64::MIN,
            ..StatPersisted::default()
        };
        let seen = stored.to_stat(3, 4, OwnerRules::default());
        assert_eq!(
            (seen.cversion, seen.num_children, seen.data_length, seen.ephemeral_owner),
            (6, 4, 3, 0)
        );
    }

    #[test]
    fn stats_survive_a_round_trip() {
        let stat = Stat {
            czxid: Zxid(1),
            mzxid: Zxid(2),
            ctime: 3,
            mtime: 4,
            version: 5,
            cversion: 6,
            aversion: 7,
            ephemeral_owner: 8,
            data_length: 9,
            num_children: 10,
            pzxid: Zxid(11),
        };
        let mut bytes = Vec::new();
        stat.encode(&mut bytes);
        assert_eq!(bytes.len(), Stat::BYTES);
        assert_eq!(Stat::decode(&mut Reader::new(&bytes)).unwrap(), stat);
    }
}
