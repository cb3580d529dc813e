//! Multi and multiRead requests.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::keeper::KeeperWrite;
use super::read::ReadRequest;
use super::request::CreateRequest;
use crate::OpCode;
use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};

/// The 9-byte header before each element of a multi request or response. A final header with `done` set marks the end.
///
/// Source: `org.apache.zookeeper.MultiHeader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MultiHeader {
    /// Operation type of this element; −1 for an error result or the end marker.
    pub kind: i32,
    /// Whether this header is the end marker.
    pub done: bool,
    /// Error code of this element in a response; −1 in requests and in the end marker.
    pub err: i32,
}

impl MultiHeader {
    /// The end marker of a multi request or response.
    pub const END: Self = Self {
        kind: -1,
        done: true,
        err: -1,
    };

    /// Appends the record.
    pub fn encode(&self, out: &mut impl Write) {
        out.int(self.kind);
        out.bool(self.done);
        out.int(self.err);
    }

    /// Reads the record.
    ///
    /// # Errors
    /// If the record ends early.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            kind: reader.int("type")?,
            done: reader.bool("done")?,
            err: reader.int("err")?,
        })
    }
}

/// One element of a multi.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "fields as in the requests of the same name")]
pub enum MultiOp<'a> {
    Create(CreateRequest<'a>),
    Delete {
        path: Cow<'a, str>,
        version: i32,
    },
    SetData {
        path: Cow<'a, str>,
        data: Option<&'a [u8]>,
        version: i32,
    },
    Check {
        path: Cow<'a, str>,
        version: i32,
    },
    Keeper(KeeperWrite<'a>),
    Read(ReadRequest<'a>),
}

impl MultiOp<'_> {
    const fn is_read(&self) -> bool {
        matches!(self, Self::Read(_))
    }

    /// The element's path.
    #[must_use]
    pub fn path(&self) -> &str {
        match self {
            Self::Create(CreateRequest { path, .. })
            | Self::Delete { path, .. }
            | Self::SetData { path, .. }
            | Self::Check { path, .. }
            | Self::Keeper(KeeperWrite { path, .. })
            | Self::Read(ReadRequest { path, .. }) => path,
        }
    }

    /// The element's opcode.
    #[must_use]
    pub const fn op(&self) -> OpCode {
        match self {
            Self::Create(create) => create.op,
            Self::Delete { .. } => OpCode::Delete,
            Self::SetData { .. } => OpCode::SetData,
            Self::Check { .. } => OpCode::Check,
            Self::Keeper(write) => write.kind.op(),
            Self::Read(read) => read.kind.op(),
        }
    }

    /// Appends the element's record, which is encoded the same way as outside a multi.
    pub fn encode_body(&self, out: &mut impl Write) {
        match self {
            Self::Create(create) => create.encode(out),
            Self::Delete { path, version } | Self::Check { path, version } => {
                out.string(path);
                out.int(*version);
            }
            Self::SetData { path, data, version } => {
                out.string(path);
                out.buffer(*data);
                out.int(*version);
            }
            Self::Keeper(write) => write.encode(out),
            Self::Read(read) => read.encode(out),
        }
    }
}

/// The elements in a multi (all writes) or in a multiRead (all reads).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MultiRequest<'a> {
    /// The elements, in request order.
    pub ops: Vec<MultiOp<'a>>,
}

/// Minimum length of an element in bytes: a header, an empty path and a watch flag.
const ELEMENT_BYTES_MIN: usize = 14;

impl<'a> MultiRequest<'a> {
    /// Reads the elements up to the end marker. `op` is [`OpCode::Multi`] or [`OpCode::MultiRead`].
    ///
    /// # Errors
    /// If the record ends early, or an element is of an unknown or wrong type (a read in a multi, a write in a
    /// multiRead).
    pub fn decode(op: OpCode, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut ops = Vec::with_capacity(reader.capacity(16, ELEMENT_BYTES_MIN));
        loop {
            let header = MultiHeader::decode(reader)?;
            if header.done {
                return Ok(Self { ops });
            }
            let element = Self::decode_element(header.kind, reader)?;
            if element.is_read() != (op == OpCode::MultiRead) {
                return Err(reader.error("type", DecodeErrorKind::Inconsistent));
            }
            ops.push(element);
        }
    }

    fn decode_element(kind: i32, reader: &mut Reader<'a>) -> Result<MultiOp<'a>, DecodeError> {
        let unknown = reader.error("type", DecodeErrorKind::Unknown(kind));
        Ok(match OpCode::from_i32(kind).ok_or(unknown)? {
            op if op.is_create() => MultiOp::Create(CreateRequest::decode(op, reader)?),
            OpCode::Delete => MultiOp::Delete {
                path: reader.required_string("path")?,
                version: reader.int("version")?,
            },
            OpCode::SetData => MultiOp::SetData {
                path: reader.required_string("path")?,
                data: reader.buffer("data")?,
                version: reader.int("version")?,
            },
            OpCode::Check => MultiOp::Check {
                path: reader.required_string("path")?,
                version: reader.int("version")?,
            },
            op if op.is_keeper_write() => MultiOp::Keeper(KeeperWrite::decode(op, reader)?),
            op => MultiOp::Read(ReadRequest::decode(op, reader)?),
        })
    }

    /// Appends the elements and the end marker.
    pub fn encode(&self, out: &mut impl Write) {
        for op in &self.ops {
            MultiHeader {
                kind: op.op().code(),
                done: false,
                err: -1,
            }
            .encode(out);
            op.encode_body(out);
        }
        MultiHeader::END.encode(out);
    }
}
