//! The sections of a snapshot. The `zebu-store` crate adds checksums and compression.
//!
//! | part | content |
//! |---|---|
//! | header | [`HEADER`] |
//! | sessions | int count; (long id, int timeout in ms)* |
//! | ACL table | int count; (long key, vector of ACL)* |
//! | nodes | ([`NodeRecord`])*, parents before children, root first with path `""`; then the string `/` |
//! | seal (checksum) | long Adler-32 of all preceding bytes, then the string `/` |
//! | digest, seal | since 3.6: long zxid, int version, long digest |
//! | last zxid, seal | since 3.9: long |

use alloc::borrow::Cow;

use crate::jute::{DecodeError, Reader, Write};
use crate::{StatPersisted, ValueRef};

/// Magic number `ZKSN`, version 2, database id −1.
pub const HEADER: [u8; 16] = *b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff";

/// The path that marks the end of the nodes. The same string follows each checksum.
pub const END_MARK: &str = "/";

/// Key for the ACL that grants all permissions to `world:anyone`. It has no entry in the ACL table.
pub const ACL_KEY_OPEN: i64 = -1;

/// A node as stored in a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRecord<'a> {
    /// Absolute path; empty for the root.
    pub path: Cow<'a, str>,
    /// Data, `None` for null.
    pub data: Option<&'a [u8]>,
    /// The node's key into the ACL table, or [`ACL_KEY_OPEN`].
    pub acl_key: i64,
    /// Metadata.
    pub stat: StatPersisted,
}

impl<'a> NodeRecord<'a> {
    /// Reads the next node, or returns `None` if the end marker follows.
    ///
    /// # Errors
    /// If the record ends early, a length is out of range, or the path is null.
    pub fn decode(reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        let path = reader.required_string("path")?;
        if path == END_MARK {
            return Ok(None);
        }
        let data = reader.buffer("data")?;
        let acl_key = reader.long("acl")?;
        Ok(Some(Self {
            path,
            data,
            acl_key,
            stat: StatPersisted::decode(reader)?,
        }))
    }
}

/// Appends a node.
pub fn encode_node<'a>(
    out: &mut impl Write,
    path: &str,
    data: impl Into<ValueRef<'a>>,
    acl_key: i64,
    stat: &StatPersisted,
) {
    out.string(path);
    out.value(data);
    out.long(acl_key);
    stat.encode(out);
}
