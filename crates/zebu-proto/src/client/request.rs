//! The records of client requests.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::frame::RequestHeader;
use super::keeper::KeeperWrite;
use super::lost_watches::{LostWatch, LostWatches, LostWatchesPosition};
use super::multi::MultiRequest;
use super::read::ReadRequest;
use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write, begin_frame, end_frame};
use crate::{OpCode, RequestedAcl, Xid, Zxid};

/// The request record for create, create2, createContainer, createTTL and Keeper's createIfNotExists.
///
/// Source: `org.apache.zookeeper.proto.CreateRequest`, `CreateTTLRequest`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateRequest<'a> {
    /// One of the create operations.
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
        self.acl.encode(out);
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

    /// Appends the record for operation `op`. Only [`OpCode::SetWatches2`] includes the persistent watches.
    pub fn encode(&self, op: OpCode, out: &mut impl Write) {
        out.long(self.relative_zxid.0);
        let mut list = |paths: &[Cow<'_, str>]| {
            out.length(paths.len());
            paths.iter().for_each(|path| out.string(path));
        };
        list(&self.data);
        list(&self.exist);
        list(&self.child);
        if op == OpCode::SetWatches2 {
            list(&self.persistent);
            list(&self.persistent_recursive);
        }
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
    KeeperRead(ReadRequest<'a>),
    KeeperWrite(KeeperWrite<'a>),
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
            OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::CreateIfNotExists => Self::Create(CreateRequest::decode(op, reader)?),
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
            OpCode::FilteredList | OpCode::ListWithStatAndData | OpCode::ListRecursive => {
                Self::KeeperRead(ReadRequest::decode(op, reader)?)
            }
            OpCode::CheckNotExists | OpCode::RemoveRecursive | OpCode::CheckStat | OpCode::TryRemove => {
                Self::KeeperWrite(KeeperWrite::decode(op, reader)?)
            }
            OpCode::Notification | OpCode::Check | OpCode::DeleteContainer | OpCode::CreateSession | OpCode::Error => {
                return Err(reader.error("type", DecodeErrorKind::Unknown(op.code())));
            }
        })
    }

    /// Returns the opcode for the request's header.
    #[must_use]
    pub const fn op(&self) -> OpCode {
        match self {
            Self::Create(create) => create.op,
            Self::Delete { .. } => OpCode::Delete,
            Self::Exists { .. } => OpCode::Exists,
            Self::GetData { .. } => OpCode::GetData,
            Self::SetData { .. } => OpCode::SetData,
            Self::GetAcl { .. } => OpCode::GetAcl,
            Self::SetAcl { .. } => OpCode::SetAcl,
            Self::GetChildren { .. } => OpCode::GetChildren,
            Self::GetChildren2 { .. } => OpCode::GetChildren2,
            Self::GetAllChildrenNumber { .. } => OpCode::GetAllChildrenNumber,
            Self::Sync { .. } => OpCode::Sync,
            Self::Ping => OpCode::Ping,
            Self::CloseSession => OpCode::CloseSession,
            Self::Multi(_) => OpCode::Multi,
            Self::MultiRead(_) => OpCode::MultiRead,
            Self::Reconfig { .. } => OpCode::Reconfig,
            Self::CheckWatches { .. } => OpCode::CheckWatches,
            Self::RemoveWatches { .. } => OpCode::RemoveWatches,
            Self::Auth { .. } => OpCode::Auth,
            Self::Sasl { .. } => OpCode::Sasl,
            // Servers before 3.6 support only `SetWatches`, so use it unless there are persistent watches.
            Self::SetWatches(watches) if watches.persistent.is_empty() && watches.persistent_recursive.is_empty() => {
                OpCode::SetWatches
            }
            Self::SetWatches(_) => OpCode::SetWatches2,
            Self::AddWatch { .. } => OpCode::AddWatch,
            Self::GetEphemerals { .. } => OpCode::GetEphemerals,
            Self::WhoAmI => OpCode::WhoAmI,
            Self::KeeperRead(read) => read.kind.op(),
            Self::KeeperWrite(write) => write.kind.op(),
        }
    }

    /// Returns whether the request is one of ClickHouse Keeper's writes, or a multi that contains one.
    #[must_use]
    pub fn has_keeper_write(&self) -> bool {
        match self {
            Self::Multi(multi) => multi.ops.iter().any(|op| op.op().is_keeper_write()),
            request => request.op().is_keeper_write(),
        }
    }

    /// Appends a whole frame: length, header and record.
    pub fn encode_frame(&self, xid: Xid, out: &mut Vec<u8>) {
        let start = begin_frame(out);
        let op = self.op().code();
        RequestHeader { xid, op }.encode(out);
        self.encode(out);
        end_frame(out, start);
    }

    /// Returns the request's record, without a header.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Appends the request's record. An unknown watch type or mode is written as a number that has no meaning.
    ///
    /// Source: `zookeeper.jute`, package `org.apache.zookeeper.proto`.
    pub fn encode(&self, out: &mut impl Write) {
        match self {
            Self::Create(create) => create.encode(out),
            Self::Delete { path, version } => {
                out.string(path);
                out.int(*version);
            }
            Self::Exists { path, watch }
            | Self::GetData { path, watch }
            | Self::GetChildren { path, watch }
            | Self::GetChildren2 { path, watch } => {
                out.string(path);
                out.bool(*watch);
            }
            Self::SetData { path, data, version } => {
                out.string(path);
                out.buffer(*data);
                out.int(*version);
            }
            Self::GetAcl { path } | Self::GetAllChildrenNumber { path } => out.string(path),
            Self::SetAcl { path, acl, version } => {
                out.string(path);
                acl.encode(out);
                out.int(*version);
            }
            Self::Sync { path } => out.optional_string(path.as_deref()),
            Self::GetEphemerals { prefix } => out.optional_string(prefix.as_deref()),
            Self::Ping | Self::CloseSession | Self::WhoAmI => {}
            Self::Multi(multi) | Self::MultiRead(multi) => multi.encode(out),
            Self::Reconfig {
                joining,
                leaving,
                new_members,
                config_id,
            } => {
                out.optional_string(joining.as_deref());
                out.optional_string(leaving.as_deref());
                out.optional_string(new_members.as_deref());
                out.long(*config_id);
            }
            Self::CheckWatches { path, kind } | Self::RemoveWatches { path, kind } => {
                out.string(path);
                out.int(kind.map_or(9, |kind| kind as i32));
            }
            Self::Auth { scheme, auth } => {
                out.int(0);
                out.string(scheme);
                out.buffer(*auth);
            }
            Self::KeeperRead(read) => read.encode(out),
            Self::KeeperWrite(write) => write.encode(out),
            Self::Sasl { token } => out.buffer(Some(token)),
            Self::SetWatches(watches) => watches.encode(self.op(), out),
            Self::AddWatch { path, mode } => {
                out.string(path);
                out.int(match mode {
                    Some(AddWatchMode::Persistent) => 0,
                    Some(AddWatchMode::PersistentRecursive) => 1,
                    None => 2,
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::AclList;
    use crate::client::{MultiOp, ReadKind};

    fn check(request: &Request<'_>) {
        let mut bytes = Vec::new();
        request.encode_frame(Xid(7), &mut bytes);
        assert_eq!(
            bytes.len() - 4,
            usize::try_from(Reader::new(&bytes).int("len").unwrap()).unwrap()
        );
        let mut reader = Reader::new(&bytes[4..]);
        let header = RequestHeader::decode(&mut reader).unwrap();
        assert_eq!(header.xid, Xid(7));
        let op = OpCode::from_i32(header.op).unwrap();
        assert_eq!(&Request::decode(op, reader.rest()).unwrap(), request);
    }

    #[test]
    fn every_request_can_be_decoded_again() {
        let path = || "/a b".into();
        for op in [
            OpCode::Create,
            OpCode::Create2,
            OpCode::CreateContainer,
            OpCode::CreateTtl,
        ] {
            check(&Request::Create(CreateRequest {
                op,
                path: path(),
                data: Some(b"x"),
                acl: RequestedAcl::List(AclList::OPEN),
                flags: 5,
                ttl_ms: if op == OpCode::CreateTtl { 77 } else { -1 },
            }));
        }
        check(&Request::Delete {
            path: path(),
            version: -1,
        });
        for watch in [false, true] {
            check(&Request::Exists { path: path(), watch });
            check(&Request::GetData { path: path(), watch });
            check(&Request::GetChildren { path: path(), watch });
            check(&Request::GetChildren2 { path: path(), watch });
        }
        for data in [None, Some(&b""[..]), Some(&b"abc"[..])] {
            check(&Request::SetData {
                path: path(),
                data,
                version: 3,
            });
        }
        check(&Request::GetAcl { path: path() });
        check(&Request::GetAllChildrenNumber { path: path() });
        for acl in [RequestedAcl::List(AclList::OPEN), RequestedAcl::Invalid] {
            check(&Request::SetAcl {
                path: path(),
                acl,
                version: 3,
            });
        }
        check(&Request::Sync { path: Some(path()) });
        check(&Request::GetEphemerals { prefix: None });
        check(&Request::Ping);
        check(&Request::CloseSession);
        check(&Request::WhoAmI);
        check(&Request::Multi(MultiRequest {
            ops: vec![MultiOp::Delete {
                path: path(),
                version: 2,
            }],
        }));
        check(&Request::MultiRead(MultiRequest {
            ops: vec![MultiOp::Read(ReadRequest {
                path: path(),
                watch: true,
                kind: ReadKind::GetData,
            })],
        }));
        check(&Request::Reconfig {
            joining: Some("server.1".into()),
            leaving: None,
            new_members: None,
            config_id: -1,
        });
        for kind in [
            WatcherType::Children,
            WatcherType::Data,
            WatcherType::Any,
            WatcherType::Persistent,
            WatcherType::PersistentRecursive,
        ] {
            check(&Request::CheckWatches {
                path: path(),
                kind: Some(kind),
            });
            check(&Request::RemoveWatches {
                path: path(),
                kind: Some(kind),
            });
        }
        check(&Request::Auth {
            scheme: "digest".into(),
            auth: Some(b"bob:pw"),
        });
        check(&Request::Sasl { token: b"t" });
        for mode in [AddWatchMode::Persistent, AddWatchMode::PersistentRecursive] {
            check(&Request::AddWatch {
                path: path(),
                mode: Some(mode),
            });
        }
        let watches = SetWatches {
            relative_zxid: Zxid(9),
            data: vec![path()],
            exist: vec![],
            child: vec![path(), "/c".into()],
            ..SetWatches::default()
        };
        check(&Request::SetWatches(watches.clone()));
        check(&Request::SetWatches(SetWatches {
            persistent_recursive: vec![path()],
            ..watches
        }));
    }
}
