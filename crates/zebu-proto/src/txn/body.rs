//! Transaction bodies.

use alloc::string::String;
use alloc::vec::Vec;

use super::TxnDigest;
use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};
use crate::{AclList, OpCode, Value};

/// The kind of create transaction. Each kind has its own type number and record format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateTxnKind {
    /// A persistent or ephemeral node created by a `create` request (transaction type 1).
    Create {
        /// Whether the node is ephemeral. It then belongs to the session in the transaction's header.
        ephemeral: bool,
    },
    /// A persistent or ephemeral node created by a `create2` request (transaction type 15).
    Create2 {
        /// Whether the node is ephemeral. It then belongs to the session in the transaction's header.
        ephemeral: bool,
    },
    /// A container, type 19.
    Container,
    /// A TTL node, type 21.
    Ttl {
        /// Time to live in milliseconds.
        ttl_ms: i64,
    },
}

impl CreateTxnKind {
    /// Returns the opcode for this kind of create transaction.
    #[must_use]
    pub const fn op(self) -> OpCode {
        match self {
            Self::Create { .. } => OpCode::Create,
            Self::Create2 { .. } => OpCode::Create2,
            Self::Container => OpCode::CreateContainer,
            Self::Ttl { .. } => OpCode::CreateTtl,
        }
    }
}

/// A transaction that creates a node of any kind.
///
/// Source: `org.apache.zookeeper.txn.CreateTxn`, `CreateTxnV0`, `CreateContainerTxn`, `CreateTTLTxn`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateTxn {
    /// The kind of create.
    pub kind: CreateTxnKind,
    /// Final path, including any sequence number suffix.
    pub path: String,
    /// Data.
    pub data: Value,
    /// Access control list, with `auth` entries expanded to the client's identities.
    pub acl: AclList,
    /// The parent's stored `cversion` after this create. −1 if the record lacks this field, as in releases before 3.4.
    pub parent_cversion: i32,
}

/// The change that a transaction makes.
///
/// Source: the records of the package `org.apache.zookeeper.txn`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "fields are those of the jute records of the same name")]
pub enum Txn {
    Create(CreateTxn),
    /// `DeleteTxn`, type 2.
    Delete {
        path: String,
    },
    /// `DeleteTxn`, type 20: removes a container, or a node whose TTL has expired.
    DeleteContainer {
        path: String,
    },
    /// `SetDataTxn`, type 5; `version` is the node's version after the change.
    SetData {
        path: String,
        data: Value,
        version: i32,
    },
    /// `SetDataTxn`, type 16: the ensemble's new configuration.
    Reconfig {
        path: String,
        data: Value,
        version: i32,
    },
    /// `SetACLTxn`; `version` is the ACL version after the change.
    SetAcl {
        path: String,
        acl: AclList,
        version: i32,
    },
    /// `CheckVersionTxn`, only inside a multi.
    Check {
        path: String,
        version: i32,
    },
    /// `MultiTxn`. The elements are never multis, and never create or close sessions.
    Multi(Vec<Self>),
    /// `CreateSessionTxn`; timeout in milliseconds.
    CreateSession {
        timeout_ms: i32,
    },
    /// `CloseSessionTxn` with the ephemeral nodes to delete. `paths` is `None` if the transaction has no body, as in
    /// releases before 3.6.
    CloseSession {
        paths: Option<Vec<String>>,
    },
    /// `ErrorTxn`: the request was refused with this code.
    Error {
        err: i32,
    },
}

/// Minimum length of an element in a multi, in bytes.
const ELEMENT_BYTES_MIN: usize = 8;

impl Txn {
    /// Returns the transaction's type, as an operation code.
    #[must_use]
    pub const fn op(&self) -> OpCode {
        match self {
            Self::Create(create) => create.kind.op(),
            Self::Delete { .. } => OpCode::Delete,
            Self::DeleteContainer { .. } => OpCode::DeleteContainer,
            Self::SetData { .. } => OpCode::SetData,
            Self::Reconfig { .. } => OpCode::Reconfig,
            Self::SetAcl { .. } => OpCode::SetAcl,
            Self::Check { .. } => OpCode::Check,
            Self::Multi(_) => OpCode::Multi,
            Self::CreateSession { .. } => OpCode::CreateSession,
            Self::CloseSession { .. } => OpCode::CloseSession,
            Self::Error { .. } => OpCode::Error,
        }
    }

    /// Appends the transaction body.
    pub fn encode(&self, out: &mut impl Write) {
        match self {
            Self::Create(create) => {
                out.string(&create.path);
                out.value(&create.data);
                create.acl.encode(out);
                match create.kind {
                    CreateTxnKind::Create { ephemeral } | CreateTxnKind::Create2 { ephemeral } => {
                        out.bool(ephemeral);
                        out.int(create.parent_cversion);
                    }
                    CreateTxnKind::Container => out.int(create.parent_cversion),
                    CreateTxnKind::Ttl { ttl_ms } => {
                        out.int(create.parent_cversion);
                        out.long(ttl_ms);
                    }
                }
            }
            Self::Delete { path } | Self::DeleteContainer { path } => out.string(path),
            Self::SetData { path, data, version } | Self::Reconfig { path, data, version } => {
                out.string(path);
                out.value(data);
                out.int(*version);
            }
            Self::SetAcl { path, acl, version } => {
                out.string(path);
                acl.encode(out);
                out.int(*version);
            }
            Self::Check { path, version } => {
                out.string(path);
                out.int(*version);
            }
            Self::Multi(elements) => encode_multi(elements, out),
            Self::CreateSession { timeout_ms } => out.int(*timeout_ms),
            Self::CloseSession { paths: None } => {}
            Self::CloseSession { paths: Some(paths) } => {
                out.length(paths.len());
                for path in paths {
                    out.string(path);
                }
            }
            Self::Error { err } => out.int(*err),
        }
    }

    /// Reads the body of a transaction of type `op`. A digest may follow the body.
    ///
    /// # Errors
    /// If the record ends early, a length is out of range, or no transaction has this type.
    pub fn decode(op: OpCode, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::read::<true>(op, reader)
    }

    /// Like [`Txn::decode`]. Without `COPIES`, it fails in the same cases, but leaves paths, data and multis empty.
    pub(super) fn read<const COPIES: bool>(op: OpCode, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                Self::Create(decode_create::<COPIES>(op, reader)?)
            }
            OpCode::Delete => Self::Delete {
                path: path::<COPIES>(reader)?,
            },
            OpCode::DeleteContainer => Self::DeleteContainer {
                path: path::<COPIES>(reader)?,
            },
            OpCode::SetData => Self::SetData {
                path: path::<COPIES>(reader)?,
                data: data::<COPIES>(reader)?,
                version: reader.int("version")?,
            },
            OpCode::Reconfig => Self::Reconfig {
                path: path::<COPIES>(reader)?,
                data: data::<COPIES>(reader)?,
                version: reader.int("version")?,
            },
            OpCode::SetAcl => Self::SetAcl {
                path: path::<COPIES>(reader)?,
                acl: acl(reader)?,
                version: reader.int("version")?,
            },
            OpCode::Check => Self::Check {
                path: path::<COPIES>(reader)?,
                version: reader.int("version")?,
            },
            OpCode::Multi => Self::Multi(decode_multi::<COPIES>(reader)?),
            OpCode::CreateSession => Self::CreateSession {
                timeout_ms: reader.int("timeOut")?,
            },
            OpCode::CloseSession => Self::CloseSession {
                paths: decode_closed_paths(reader)?,
            },
            OpCode::Error => Self::Error {
                err: reader.int("err")?,
            },
            OpCode::Notification
            | OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::GetChildren
            | OpCode::Sync
            | OpCode::Ping
            | OpCode::GetChildren2
            | OpCode::CheckWatches
            | OpCode::RemoveWatches
            | OpCode::MultiRead
            | OpCode::Auth
            | OpCode::SetWatches
            | OpCode::Sasl
            | OpCode::GetEphemerals
            | OpCode::GetAllChildrenNumber
            | OpCode::SetWatches2
            | OpCode::AddWatch
            | OpCode::WhoAmI
            | OpCode::FilteredList
            | OpCode::CheckNotExists
            | OpCode::CreateIfNotExists
            | OpCode::RemoveRecursive
            | OpCode::CheckStat
            | OpCode::TryRemove
            | OpCode::ListWithStatAndData
            | OpCode::ListRecursive => {
                return Err(reader.error("type", DecodeErrorKind::Unknown(op.code())));
            }
        })
    }
}

fn path<const COPIES: bool>(reader: &mut Reader<'_>) -> Result<String, DecodeError> {
    match COPIES {
        true => Ok(reader.required_string("path")?.into_owned()),
        false => reader.required_buffer("path").map(|_| String::new()),
    }
}

fn data<const COPIES: bool>(reader: &mut Reader<'_>) -> Result<Value, DecodeError> {
    Ok(Value::from_option(reader.buffer("data")?.filter(|_| COPIES)))
}

fn acl(reader: &mut Reader<'_>) -> Result<AclList, DecodeError> {
    let null = reader.error("acl", DecodeErrorKind::Null);
    AclList::decode(reader)?.ok_or(null)
}

fn decode_create<const COPIES: bool>(op: OpCode, reader: &mut Reader<'_>) -> Result<CreateTxn, DecodeError> {
    let path = path::<COPIES>(reader)?;
    let data = data::<COPIES>(reader)?;
    let acl = acl(reader)?;
    let (kind, parent_cversion) = match op {
        OpCode::CreateContainer => (CreateTxnKind::Container, reader.int("parentCVersion")?),
        OpCode::CreateTtl => {
            let parent_cversion = reader.int("parentCVersion")?;
            (
                CreateTxnKind::Ttl {
                    ttl_ms: reader.long("ttl")?,
                },
                parent_cversion,
            )
        }
        _ => {
            let ephemeral = reader.bool("ephemeral")?;
            // Records from releases before 3.4 do not contain the parent's `cversion` (`CreateTxnV0`).
            let parent_cversion = if reader.is_at_end() {
                -1
            } else {
                reader.int("parentCVersion")?
            };
            let kind = if op == OpCode::Create2 {
                CreateTxnKind::Create2 { ephemeral }
            } else {
                CreateTxnKind::Create { ephemeral }
            };
            (kind, parent_cversion)
        }
    };
    Ok(CreateTxn {
        kind,
        path,
        data,
        acl,
        parent_cversion,
    })
}

fn encode_multi(elements: &[Txn], out: &mut impl Write) {
    out.length(elements.len());
    for element in elements {
        let mut len = Length(0);
        element.encode(&mut len);
        out.int(element.op().code());
        out.length(len.0);
        element.encode(out);
    }
}

/// Counts the bytes that are written to it.
struct Length(usize);

impl Write for Length {
    fn put(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }
}

fn decode_multi<const COPIES: bool>(reader: &mut Reader<'_>) -> Result<Vec<Txn>, DecodeError> {
    let count = reader.count("txns")?.unwrap_or(0);
    let mut elements = Vec::with_capacity(if COPIES {
        reader.capacity(count, ELEMENT_BYTES_MIN)
    } else {
        0
    });
    for _ in 0..count {
        let start = reader.clone();
        let kind = reader.int("type")?;
        let unknown = start.error("type", DecodeErrorKind::Unknown(kind));
        let op = OpCode::from_i32(kind).ok_or(unknown)?;
        if matches!(op, OpCode::Multi | OpCode::CreateSession | OpCode::CloseSession) {
            return Err(unknown);
        }
        let body = reader.buffer("data")?.unwrap_or_default();
        let element = Txn::read::<COPIES>(op, &mut Reader::new(body))?;
        if COPIES {
            elements.push(element);
        }
    }
    Ok(elements)
}

/// Reads the optional list of paths in a closeSession transaction.
///
/// The 12-byte digest that follows the list is also optional, so the last 12 bytes of a record could be either a list
/// or a digest. They are read as a digest if they start with 2, the digest version.
///
/// The only 12-byte list that also starts with 2 is a list of two empty paths. To remove this ambiguity, empty paths
/// are rejected. No ephemeral node can have an empty path anyway.
fn decode_closed_paths(reader: &mut Reader<'_>) -> Result<Option<Vec<String>>, DecodeError> {
    let rest = reader.rest();
    let digest_only = rest.len() == TxnDigest::BYTES && rest.first_chunk() == Some(&TxnDigest::VERSION.to_be_bytes());
    if rest.is_empty() || digest_only {
        return Ok(None);
    }
    let count = reader.count("paths")?.unwrap_or(0);
    let mut paths = Vec::with_capacity(reader.capacity(count, 4));
    for _ in 0..count {
        let empty = reader.error("path", DecodeErrorKind::Inconsistent);
        let path = path::<true>(reader)?;
        if path.is_empty() {
            return Err(empty);
        }
        paths.push(path);
    }
    Ok(Some(paths))
}

#[cfg(test)]
mod tests {
    use super::super::{TxnHeader, TxnRecord};
    use super::*;
    use crate::{Acl, Perms, SessionId, WallMillis, Xid, Zxid};

    fn record(txn: Txn, digest: bool) -> TxnRecord {
        let header = TxnHeader {
            session: SessionId(1),
            cxid: Xid(2),
            zxid: Zxid(3),
            time: WallMillis(4),
            op: txn.op(),
        };
        TxnRecord {
            header,
            txn,
            digest: digest.then_some(TxnDigest {
                version: 2,
                tree: u64::MAX - 1,
            }),
        }
    }

    fn check_round_trip(txn: &Txn) {
        for digest in [false, true] {
            let record = record(txn.clone(), digest);
            assert_eq!(TxnRecord::decode(&record.to_vec()).unwrap(), record);
            check_agrees_with_decode_after_damage(&record.to_vec());
        }
    }

    fn check_agrees_with_decode_after_damage(bytes: &[u8]) {
        for at in 0..=bytes.len() {
            let with_null = [&bytes[..at], &[0xff; 4], bytes.get(at + 4..).unwrap_or_default()].concat();
            for damaged in [&bytes[..at], &with_null] {
                assert_eq!(
                    TxnRecord::check(damaged),
                    TxnRecord::decode(damaged).map(|record| record.header)
                );
            }
        }
    }

    fn create(kind: CreateTxnKind) -> Txn {
        let acl = AclList::new(alloc::vec![Acl::new(Perms::READ, "ip", "10.0.0.0/8")]);
        Txn::Create(CreateTxn {
            kind,
            path: "/a".into(),
            data: Value::from(&b"x"[..]),
            acl,
            parent_cversion: 3,
        })
    }

    #[test]
    fn every_kind_survives_a_round_trip() {
        let closed = |paths: &[&str]| Txn::CloseSession {
            paths: Some(paths.iter().map(|path| String::from(*path)).collect()),
        };
        for txn in [
            create(CreateTxnKind::Create { ephemeral: true }),
            create(CreateTxnKind::Create2 { ephemeral: false }),
            create(CreateTxnKind::Container),
            create(CreateTxnKind::Ttl { ttl_ms: 5 }),
            Txn::Delete { path: "/a".into() },
            Txn::DeleteContainer { path: "/a".into() },
            Txn::SetData {
                path: "/a".into(),
                data: Value::NULL,
                version: 2,
            },
            Txn::Reconfig {
                path: "/zookeeper/config".into(),
                data: Value::NULL,
                version: -1,
            },
            Txn::SetAcl {
                path: "/a".into(),
                acl: AclList::OPEN,
                version: 1,
            },
            Txn::Multi(alloc::vec![
                Txn::Check {
                    path: "/a".into(),
                    version: 1
                },
                Txn::Error { err: -2 }
            ]),
            Txn::CreateSession { timeout_ms: 6000 },
            Txn::CloseSession { paths: None },
            closed(&[]),
            closed(&["/abc"]),
            closed(&["/", "/"]),
            Txn::Error { err: -101 },
        ] {
            check_round_trip(&txn);
        }
    }

    #[test]
    fn a_create_of_an_old_release_has_no_parent_cversion() {
        let mut bytes = record(create(CreateTxnKind::Create { ephemeral: false }), false).to_vec();
        bytes.truncate(bytes.len() - 4);
        let Txn::Create(txn) = TxnRecord::decode(&bytes).unwrap().txn else {
            panic!("a create")
        };
        assert_eq!(txn.parent_cversion, -1);
    }

    #[test]
    fn a_multi_inside_a_multi_is_refused() {
        let bytes = record(Txn::Multi(alloc::vec![Txn::Multi(Vec::new())]), false).to_vec();
        assert!(TxnRecord::decode(&bytes).is_err());
    }

    /// Decoding must reject empty paths in a closeSession record. The path list and the digest after it are both
    /// optional, and a list of two empty paths is indistinguishable from a digest. Fuzzing found this ambiguity.
    #[test]
    fn an_empty_path_in_a_close_session_is_refused() {
        let closed = Txn::CloseSession {
            paths: Some(alloc::vec![String::new(), String::new()]),
        };
        assert!(TxnRecord::decode(&record(closed, true).to_vec()).is_err());
    }

    /// A record from a Java 3.8.0 ensemble's log.
    #[test]
    fn a_create_session_matches_captured_bytes() {
        let hex = "010000113d570000000000000000000100000001000001a2086bd43afffffff600001770000000020000000051c6d660";
        let bytes = hex::decode(hex).unwrap();
        let record = TxnRecord::decode(&bytes).unwrap();
        assert_eq!(record.txn, Txn::CreateSession { timeout_ms: 6000 });
        assert_eq!(record.header.zxid, Zxid(0x1_0000_0001));
        assert_eq!(record.digest.unwrap().tree, 0x51c6_d660);
        assert_eq!(record.to_vec(), bytes);
    }
}
