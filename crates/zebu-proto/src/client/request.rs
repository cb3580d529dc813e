//! Client requests: their framing and their records.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::lost_watches::{LostWatch, LostWatches, LostWatchesPosition};
use super::multi::MultiRequest;
use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};
use crate::{OpCode, RequestedAcl, Xid, Zxid};

/// The 8-byte header of every request.
///
/// Source: `org.apache.zookeeper.proto.RequestHeader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The client-assigned request id.
    pub xid: Xid,
    /// The opcode. Not validated: [`OpCode::from_i32`] returns `None` if it is unknown.
    pub op: i32,
}

impl RequestHeader {
    /// Size on the wire, in bytes.
    pub const BYTES: usize = 8;

    /// Reads the record.
    ///
    /// # Errors
    /// If the record ends early.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            xid: Xid(reader.int("xid")?),
            op: reader.int("type")?,
        })
    }

    /// Appends the record.
    pub fn encode(&self, out: &mut impl Write) {
        out.int(self.xid.0);
        out.int(self.op);
    }
}

/// A complete client request, borrowed from the read buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestFrame<'a> {
    /// The client-assigned request id.
    pub xid: Xid,
    /// The opcode. Not validated: [`OpCode::from_i32`] returns `None` if it is unknown.
    pub op: i32,
    /// The serialized request record.
    pub body: &'a [u8],
    /// The whole frame, including its length field.
    pub whole: &'a [u8],
}

impl<'a> RequestFrame<'a> {
    /// Returns the first frame in `bytes`, or `None` if the frame is incomplete.
    ///
    /// # Errors
    /// If the frame is too short for a header or longer than `bytes_max`. The error value is the frame's length.
    pub fn first(bytes: &'a [u8], bytes_max: usize) -> Result<Option<Self>, i32> {
        let Some((len, rest)) = bytes.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let len = i32::from_be_bytes(*len);
        let allowed = RequestHeader::BYTES..=bytes_max;
        let Some(size) = usize::try_from(len).ok().filter(|size| allowed.contains(size)) else {
            return Err(len);
        };
        let Some(frame) = rest.get(..size) else { return Ok(None) };
        let Some((xid, after)) = frame.split_first_chunk::<4>() else {
            return Err(len);
        };
        let Some((op, body)) = after.split_first_chunk::<4>() else {
            return Err(len);
        };
        Ok(Some(Self {
            xid: Xid(i32::from_be_bytes(*xid)),
            op: i32::from_be_bytes(*op),
            body,
            whole: &bytes[..4 + size],
        }))
    }

    /// Iterates over the complete frames in `bytes`.
    pub fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        core::iter::from_fn(move || {
            let frame = Self::first(bytes, usize::MAX).ok().flatten()?;
            bytes = &bytes[frame.whole.len()..];
            Some(frame)
        })
    }

    /// Frame length in bytes, excluding the length prefix. Size limits apply to this value.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.whole.len() - 4
    }

    /// The operation, or `None` if clients may not send it.
    #[must_use]
    pub fn client_op(&self) -> Option<OpCode> {
        OpCode::from_i32(self.op).filter(|op| op.is_client_request())
    }
}

/// Consecutive requests, copied out of a read buffer so that they can be passed to another thread. The batch remembers
/// each request's header and position, so the receiver does not have to parse the bytes again.
#[derive(Clone, Debug, Default)]
pub struct RequestBatch {
    /// The frames, including their length prefixes.
    wire: Vec<u8>,
    /// The header of each frame, and the offset in `wire` at which the frame ends.
    frames: Vec<(RequestHeader, usize)>,
}

impl RequestBatch {
    /// Reserves memory for `count` more requests of the same size as `frame`.
    #[inline]
    pub fn reserve(&mut self, frame: &RequestFrame<'_>, count: usize) {
        self.wire.reserve(count * frame.whole.len());
        self.frames.reserve(count);
    }

    /// Appends a copy of `frame`.
    #[inline]
    pub fn push(&mut self, frame: &RequestFrame<'_>) {
        let RequestFrame { xid, op, whole, .. } = *frame;
        self.wire.extend_from_slice(whole);
        self.frames.push((RequestHeader { xid, op }, self.wire.len()));
    }

    /// Returns the number of requests.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.frames.len()
    }

    /// Returns whether the batch contains no requests.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Returns the total length of the requests in bytes, excluding their length prefixes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.wire.len() - 4 * self.len()
    }

    /// Returns how many bytes of heap memory the batch occupies.
    #[must_use]
    pub const fn heap_bytes(&self) -> usize {
        self.wire.capacity() + self.frames.capacity() * size_of::<(RequestHeader, usize)>()
    }

    /// Iterates over the requests in the order in which they were added.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = RequestFrame<'_>> {
        let mut start = 0;
        self.frames.iter().map(move |&(RequestHeader { xid, op }, end)| {
            let whole = &self.wire[start..end];
            start = end;
            let body = &whole[4 + RequestHeader::BYTES..];
            RequestFrame { xid, op, body, whole }
        })
    }
}

impl<'a> FromIterator<RequestFrame<'a>> for RequestBatch {
    fn from_iter<I: IntoIterator<Item = RequestFrame<'a>>>(frames: I) -> Self {
        let mut batch = Self::default();
        frames.into_iter().for_each(|frame| batch.push(&frame));
        batch
    }
}

/// The request record for create, create2, createContainer and createTTL.
///
/// Source: `org.apache.zookeeper.proto.CreateRequest`, `CreateTTLRequest`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateRequest<'a> {
    /// One of the four create operations.
    pub op: OpCode,
    /// The requested path. The server appends a suffix if the create is sequential.
    pub path: Cow<'a, str>,
    /// Data; `None` for null.
    pub data: Option<&'a [u8]>,
    /// Access control list.
    pub acl: RequestedAcl,
    /// Flags that encode the create mode. Not validated: any number is possible.
    pub flags: i32,
    /// Time to live in milliseconds; −1 for operations without one.
    pub ttl_ms: i64,
}

impl<'a> CreateRequest<'a> {
    /// Reads the request record for operation `op`.
    ///
    /// # Errors
    /// If the record ends early, a length is out of range, or the path is null.
    pub fn decode(op: OpCode, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self {
            op,
            path: reader.required_string("path")?,
            data: reader.buffer("data")?,
            acl: RequestedAcl::decode(reader)?,
            flags: reader.int("flags")?,
            ttl_ms: if op == OpCode::CreateTtl {
                reader.long("ttl")?
            } else {
                -1
            },
        })
    }

    /// Appends the record.
    pub fn encode(&self, out: &mut impl Write) {
        out.string(&self.path);
        out.buffer(self.data);
        match &self.acl {
            RequestedAcl::List(list) => list.encode(out),
            RequestedAcl::Invalid => out.int(-1),
        }
        out.int(self.flags);
        if self.op == OpCode::CreateTtl {
            out.long(self.ttl_ms);
        }
    }
}

/// The watches that a client re-registers after reconnecting.
///
/// Source: `org.apache.zookeeper.proto.SetWatches`, `SetWatches2`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetWatches<'a> {
    /// Last zxid that the client saw before it lost its connection.
    pub relative_zxid: Zxid,
    /// Paths with a data watch, set by a `getData` request or by an `exists` request for an existing node.
    pub data: Vec<Cow<'a, str>>,
    /// Paths of nonexistent nodes watched by an `exists` request.
    pub exist: Vec<Cow<'a, str>>,
    /// Paths with a child watch, set by a `getChildren` request.
    pub child: Vec<Cow<'a, str>>,
    /// Paths with a persistent watch. Always empty in a `SetWatches` record.
    pub persistent: Vec<Cow<'a, str>>,
    /// Paths with a persistent recursive watch. Always empty in a `SetWatches` record.
    pub persistent_recursive: Vec<Cow<'a, str>>,
}

impl<'a> SetWatches<'a> {
    fn decode(op: OpCode, body: &'a [u8]) -> Result<Self, DecodeError> {
        let mut lost = LostWatches::from(op, body, LostWatchesPosition::default())?;
        let mut set = Self {
            relative_zxid: lost.relative_zxid,
            ..Self::default()
        };
        while let Some((kind, path)) = lost.next_path()? {
            let list = match kind {
                LostWatch::Data => &mut set.data,
                LostWatch::Exist => &mut set.exist,
                LostWatch::Child => &mut set.child,
                LostWatch::Persistent => &mut set.persistent,
                LostWatch::PersistentRecursive => &mut set.persistent_recursive,
            };
            list.push(path);
        }
        Ok(set)
    }
}

/// Mode of an addWatch request.
///
/// Source: `org.apache.zookeeper.AddWatchMode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddWatchMode {
    /// Reports events for the node and changes to its list of children, until the watch is removed.
    Persistent,
    /// Reports events for the node and all nodes below it, until the watch is removed.
    PersistentRecursive,
}

/// The watch type that a checkWatches or removeWatches request applies to.
///
/// Source: `org.apache.zookeeper.Watcher.WatcherType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are the protocol's own")]
pub enum WatcherType {
    Children = 1,
    Data = 2,
    Any = 3,
    Persistent = 4,
    PersistentRecursive = 5,
}

impl WatcherType {
    /// Returns the watch type with this numeric code.
    #[must_use]
    pub const fn from_i32(kind: i32) -> Option<Self> {
        Some(match kind {
            1 => Self::Children,
            2 => Self::Data,
            3 => Self::Any,
            4 => Self::Persistent,
            5 => Self::PersistentRecursive,
            _ => return None,
        })
    }
}

/// A client's request, borrowed from its frame.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "fields are those of the jute records of the same name")]
pub enum Request<'a> {
    Create(CreateRequest<'a>),
    Delete {
        path: Cow<'a, str>,
        version: i32,
    },
    Exists {
        path: Cow<'a, str>,
        watch: bool,
    },
    GetData {
        path: Cow<'a, str>,
        watch: bool,
    },
    SetData {
        path: Cow<'a, str>,
        data: Option<&'a [u8]>,
        version: i32,
    },
    GetAcl {
        path: Cow<'a, str>,
    },
    SetAcl {
        path: Cow<'a, str>,
        acl: RequestedAcl,
        version: i32,
    },
    GetChildren {
        path: Cow<'a, str>,
        watch: bool,
    },
    GetChildren2 {
        path: Cow<'a, str>,
        watch: bool,
    },
    GetAllChildrenNumber {
        path: Cow<'a, str>,
    },
    /// The path is only echoed in the reply and has no other effect.
    Sync {
        path: Option<Cow<'a, str>>,
    },
    Ping,
    CloseSession,
    Multi(MultiRequest<'a>),
    MultiRead(MultiRequest<'a>),
    Reconfig {
        joining: Option<Cow<'a, str>>,
        leaving: Option<Cow<'a, str>>,
        new_members: Option<Cow<'a, str>>,
        config_id: i64,
    },
    CheckWatches {
        path: Cow<'a, str>,
        kind: Option<WatcherType>,
    },
    RemoveWatches {
        path: Cow<'a, str>,
        kind: Option<WatcherType>,
    },
    Auth {
        scheme: Cow<'a, str>,
        auth: Option<&'a [u8]>,
    },
    Sasl {
        token: &'a [u8],
    },
    SetWatches(SetWatches<'a>),
    AddWatch {
        path: Cow<'a, str>,
        mode: Option<AddWatchMode>,
    },
    GetEphemerals {
        prefix: Option<Cow<'a, str>>,
    },
    WhoAmI,
}

impl<'a> Request<'a> {
    /// Reads the request record for `op`, which must be an operation that clients may send. Bytes after the record are
    /// ignored.
    ///
    /// # Errors
    /// If the record ends early, a length is out of range, or a path is null.
    pub fn decode(op: OpCode, body: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        let reader = &mut reader;
        Ok(match op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                Self::Create(CreateRequest::decode(op, reader)?)
            }
            OpCode::Delete => Self::Delete {
                path: reader.required_string("path")?,
                version: reader.int("version")?,
            },
            OpCode::Exists => Self::Exists {
                path: reader.required_string("path")?,
                watch: reader.bool("watch")?,
            },
            OpCode::GetData => Self::GetData {
                path: reader.required_string("path")?,
                watch: reader.bool("watch")?,
            },
            OpCode::SetData => Self::SetData {
                path: reader.required_string("path")?,
                data: reader.buffer("data")?,
                version: reader.int("version")?,
            },
            OpCode::GetAcl => Self::GetAcl {
                path: reader.required_string("path")?,
            },
            OpCode::SetAcl => Self::SetAcl {
                path: reader.required_string("path")?,
                acl: RequestedAcl::decode(reader)?,
                version: reader.int("version")?,
            },
            OpCode::GetChildren => Self::GetChildren {
                path: reader.required_string("path")?,
                watch: reader.bool("watch")?,
            },
            OpCode::GetChildren2 => Self::GetChildren2 {
                path: reader.required_string("path")?,
                watch: reader.bool("watch")?,
            },
            OpCode::GetAllChildrenNumber => Self::GetAllChildrenNumber {
                path: reader.required_string("path")?,
            },
            OpCode::Sync => Self::Sync {
                path: reader.string("path")?,
            },
            OpCode::Ping => Self::Ping,
            OpCode::CloseSession => Self::CloseSession,
            OpCode::Multi => Self::Multi(MultiRequest::decode(op, reader)?),
            OpCode::MultiRead => Self::MultiRead(MultiRequest::decode(op, reader)?),
            OpCode::Reconfig => Self::Reconfig {
                joining: reader.string("joiningServers")?,
                leaving: reader.string("leavingServers")?,
                new_members: reader.string("newMembers")?,
                config_id: reader.long("curConfigId")?,
            },
            OpCode::CheckWatches => Self::CheckWatches {
                path: reader.required_string("path")?,
                kind: WatcherType::from_i32(reader.int("type")?),
            },
            OpCode::RemoveWatches => Self::RemoveWatches {
                path: reader.required_string("path")?,
                kind: WatcherType::from_i32(reader.int("type")?),
            },
            OpCode::Auth => {
                reader.int("type")?;
                Self::Auth {
                    scheme: reader.required_string("scheme")?,
                    auth: reader.buffer("auth")?,
                }
            }
            OpCode::Sasl => Self::Sasl {
                token: reader
                    .buffer("token")?
                    .ok_or(reader.error("token", DecodeErrorKind::Null))?,
            },
            OpCode::SetWatches | OpCode::SetWatches2 => Self::SetWatches(SetWatches::decode(op, body)?),
            OpCode::AddWatch => Self::AddWatch {
                path: reader.required_string("path")?,
                mode: match reader.int("mode")? {
                    0 => Some(AddWatchMode::Persistent),
                    1 => Some(AddWatchMode::PersistentRecursive),
                    _ => None,
                },
            },
            OpCode::GetEphemerals => Self::GetEphemerals {
                prefix: reader.string("prefixPath")?,
            },
            OpCode::WhoAmI => Self::WhoAmI,
            OpCode::Notification | OpCode::Check | OpCode::DeleteContainer | OpCode::CreateSession | OpCode::Error => {
                return Err(reader.error("type", DecodeErrorKind::Unknown(op.code())));
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn frame(xid: i32, op: OpCode, body: &[u8]) -> Vec<u8> {
        let len = i32::try_from(8 + body.len()).unwrap();
        [&len.to_be_bytes(), &xid.to_be_bytes(), &op.code().to_be_bytes(), body].concat()
    }

    #[test]
    fn frames_are_cut_at_their_lengths() {
        let bytes = [frame(1, OpCode::GetData, b"one"), frame(2, OpCode::Ping, b"")].concat();
        let batch: RequestBatch = RequestFrame::all(&bytes).collect();
        assert!(batch.iter().eq(RequestFrame::all(&bytes)));
        assert_eq!(batch.bytes(), batch.iter().map(|frame| frame.bytes()).sum());
        let found: Vec<_> = RequestFrame::all(&bytes)
            .map(|frame| (frame.xid.0, frame.client_op(), frame.body, frame.bytes()))
            .collect();
        let expected = [
            (1, Some(OpCode::GetData), &b"one"[..], 11),
            (2, Some(OpCode::Ping), &b""[..], 8),
        ];
        assert_eq!(found, expected);
        for end in 0..bytes.len() {
            let complete = [15, 27].iter().filter(|len| **len <= end).count();
            assert_eq!(RequestFrame::all(&bytes[..end]).count(), complete, "{end} bytes");
        }
    }

    #[test]
    fn lengths_that_no_frame_may_have_are_errors() {
        let first = |len: i32| RequestFrame::first(&len.to_be_bytes(), 100).map(|_| ());
        assert_eq!([first(8), first(100)], [Ok(()), Ok(())]);
        assert_eq!([first(7), first(101), first(-1)], [Err(7), Err(101), Err(-1)]);
    }
}
