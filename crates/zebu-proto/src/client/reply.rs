//! Reply headers.

use crate::jute::{DecodeError, Reader, Write};
use crate::{ErrorCode, Xid, Zxid};

/// The 16-byte header of every reply and notification.
///
/// Source: `org.apache.zookeeper.proto.ReplyHeader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyHeader {
    /// The request's xid, or one of the special [`Xid`] values.
    pub xid: Xid,
    /// Zxid of the last transaction that the server had applied when it built the reply.
    pub zxid: Zxid,
    /// 0 for success, or an [`ErrorCode`].
    pub err: i32,
}

impl ReplyHeader {
    /// Size on the wire, in bytes.
    pub const BYTES: usize = 16;

    /// Creates a header for a successful reply.
    #[must_use]
    pub const fn ok(xid: Xid, zxid: Zxid) -> Self {
        Self { xid, zxid, err: 0 }
    }

    /// Creates a header for an error reply.
    #[must_use]
    pub const fn error(xid: Xid, zxid: Zxid, error: ErrorCode) -> Self {
        Self {
            xid,
            zxid,
            err: error.code(),
        }
    }

    /// Appends the record.
    pub fn encode(&self, out: &mut impl Write) {
        let mut bytes = [0; Self::BYTES];
        bytes[..4].copy_from_slice(&self.xid.0.to_be_bytes());
        bytes[4..12].copy_from_slice(&self.zxid.0.to_be_bytes());
        bytes[12..].copy_from_slice(&self.err.to_be_bytes());
        out.put(&bytes);
    }

    /// Reads the record.
    ///
    /// # Errors
    /// If the record ends early.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            xid: Xid(reader.int("xid")?),
            zxid: Zxid(reader.long("zxid")?),
            err: reader.int("err")?,
        })
    }
}
