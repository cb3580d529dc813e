//! Requests and their reply bodies.

use std::io;

use serde::{Deserialize, Serialize};

use super::wire::{Reader, Writer};
use super::{EVENT_XID, Reply, bad, code};

/// An access control list entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// Sum of the permission bits: read 1, write 2, create 4, delete 8, admin 16.
    pub perms: i32,
    /// Authentication scheme: `world`, `digest`, `ip` or `auth`.
    pub scheme: String,
    /// Identity within the scheme.
    pub id: String,
}

impl Acl {
    /// Creates an entry.
    pub fn new(perms: i32, scheme: &str, id: &str) -> Self {
        Self {
            perms,
            scheme: scheme.to_owned(),
            id: id.to_owned(),
        }
    }

    /// Returns the ACL that grants everyone all permissions.
    pub fn open() -> Vec<Self> {
        vec![Self::new(31, "world", "anyone")]
    }
}

/// Node metadata, as sent to clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stat {
    /// Zxid of the transaction that created the node.
    pub czxid: i64,
    /// Zxid of the transaction that last set the data.
    pub mzxid: i64,
    /// Creation time, in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// Time of the last data change, in milliseconds since the Unix epoch.
    pub mtime: i64,
    /// Number of changes to the data.
    pub version: i32,
    /// Number of changes to the child list. Each creation and each deletion of a child adds one.
    pub cversion: i32,
    /// Number of changes to the ACL.
    pub aversion: i32,
    /// Id of the session that owns an ephemeral node; 0 for other nodes.
    pub ephemeral_owner: i64,
    /// Data length in bytes.
    pub data_length: i32,
    /// Number of children.
    pub num_children: i32,
    /// Zxid of the transaction that last created or deleted a child.
    pub pzxid: i64,
}

/// The kind of node to create.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mode {
    /// Exists until a client deletes it.
    Persistent,
    /// Like [`Mode::Persistent`], but the server appends a sequence number to the name.
    Sequential,
    /// Deleted when its session ends.
    Ephemeral,
    /// Like [`Mode::Ephemeral`], but the server appends a sequence number to the name.
    EphemeralSequential,
    /// A container: the server deletes the node after its last child has been deleted.
    Container,
    /// A TTL node: the server deletes it once it has been childless and unchanged for this many milliseconds.
    Ttl(i64),
    /// Like [`Mode::Ttl`], but the server appends a sequence number to the name.
    TtlSequential(i64),
}

impl Mode {
    fn flags(self) -> i32 {
        match self {
            Self::Persistent => 0,
            Self::Ephemeral => 1,
            Self::Sequential => 2,
            Self::EphemeralSequential => 3,
            Self::Container => 4,
            Self::Ttl(_) => 5,
            Self::TtlSequential(_) => 6,
        }
    }

    /// Returns whether the server appends a sequence number to the name.
    pub fn is_sequential(self) -> bool {
        matches!(
            self,
            Self::Sequential | Self::EphemeralSequential | Self::TtlSequential(_)
        )
    }

    /// Returns whether the node is deleted when its session ends.
    pub fn is_ephemeral(self) -> bool {
        matches!(self, Self::Ephemeral | Self::EphemeralSequential)
    }
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Creates a node. The reply contains its path and, outside a multi, its Stat.
    Create {
        /// Path of the node. For a sequential node, this excludes the sequence number.
        path: String,
        /// The node's data. Null is distinct from empty data.
        data: Option<Vec<u8>>,
        /// The ACL.
        acl: Vec<Acl>,
        /// Kind of node.
        mode: Mode,
    },
    /// Deletes a node.
    Delete {
        /// Path.
        path: String,
        /// Required data version; −1 for any.
        version: i32,
    },
    /// Sets a node's data.
    Set {
        /// Path.
        path: String,
        /// Data.
        data: Option<Vec<u8>>,
        /// Required data version; −1 for any.
        version: i32,
    },
    /// Checks a node's data version. Allowed only in a multi.
    Check {
        /// Path.
        path: String,
        /// Required data version; −1 for any.
        version: i32,
    },
    /// Sets a node's ACL.
    SetAcl {
        /// Path.
        path: String,
        /// The ACL.
        acl: Vec<Acl>,
        /// Required ACL version; −1 for any.
        version: i32,
    },
    /// Executes the requests atomically: either all of them or none.
    Multi(Vec<Self>),
    /// Executes several [`Op::Get`] and [`Op::Children`] requests. The reply is not decoded.
    MultiRead(Vec<Self>),
    /// Reads a node's Stat.
    Exists(String),
    /// Like [`Op::Exists`], but also sets a watch, even if the node does not exist.
    ExistsAndWatch(String),
    /// Reads a node's data and Stat.
    Get(String),
    /// Reads a node's Stat and the names of its children.
    Children(String),
    /// Like [`Op::Get`], but also sets a watch on the node's data.
    GetAndWatch(String),
    /// Like [`Op::Children`], but also sets a watch on the child list.
    ChildrenAndWatch(String),
    /// Sets a watch that remains after it has been triggered.
    AddWatch {
        /// Path.
        path: String,
        /// Whether the watch also covers all nodes below the path.
        is_recursive: bool,
    },
    /// Counts all nodes below a path. The reply is not decoded.
    CountDescendants(String),
    /// Lists the session's ephemeral nodes whose paths have this prefix. The reply is not decoded.
    Ephemerals(String),
    /// Re-registers a previous connection's watches on a new connection.
    SetWatches {
        /// Last zxid that the client has seen. If a watched node has changed since then, the server sends the event
        /// immediately.
        zxid: i64,
        /// Paths with a data watch.
        data: Vec<String>,
        /// Paths with a child watch.
        children: Vec<String>,
    },
    /// Reads a node's ACL and Stat.
    GetAcl(String),
    /// Changes the server list. The reply contains the new list and the Stat of `/zookeeper/config`, the node that
    /// stores the list.
    Reconfig {
        /// Comma-separated configuration lines for the servers to add or change.
        joining: Option<String>,
        /// Comma-separated ids of the servers to remove.
        leaving: Option<String>,
        /// Comma-separated configuration lines for all servers. Used instead of `joining` and `leaving`.
        members: Option<String>,
        /// Required server list version; −1 for any.
        version: i64,
    },
    /// Authenticates the client.
    Auth {
        /// Authentication scheme, for example `digest`.
        scheme: String,
        /// Credentials, for example `user:password`.
        credentials: String,
    },
    /// Sends a token of a SASL login. The reply is not decoded.
    Sasl(Option<Vec<u8>>),
    /// Reads the client's identities.
    WhoAmI,
    /// Waits until this server has caught up with the leader.
    Sync(String),
    /// A ping, which keeps the session alive and has no other effect.
    Ping,
    /// Closes the session.
    Close,
    /// A request given as bytes, such as one that no client library sends. The reply is not decoded.
    Odd {
        /// The request's opcode.
        number: i32,
        /// The request body, without the header.
        body: Vec<u8>,
    },
}

/// A decoded reply body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A reply without a body: either a plain success or an error. Also a reply that is not decoded.
    Nothing,
    /// A node was created.
    Created {
        /// Path of the node. For a sequential node, this includes the sequence number.
        path: String,
        /// The new node's Stat. Absent in a multi.
        stat: Option<Stat>,
    },
    /// A node's Stat.
    Stat(Stat),
    /// A node's data and Stat.
    Data(Option<Vec<u8>>, Stat),
    /// A node's child names and Stat.
    Children(Vec<String>, Stat),
    /// A node's ACL and Stat.
    Acl(Vec<Acl>, Stat),
    /// The scheme and name of each of the client's identities.
    Identities(Vec<(String, String)>),
    /// The result or error code for each request in a multi.
    Multi(Vec<Result<Self, i32>>),
}

/// A change reported by a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Event type: [`Event::DELETED`], [`Event::DATA`], [`Event::CHILDREN`], or 1 for node creation.
    pub kind: i32,
    /// Path of the node.
    pub path: String,
}

impl Event {
    /// A node was deleted. This event triggers both data watches and child watches on the node.
    pub const DELETED: i32 = 2;
    /// A node's data changed.
    pub const DATA: i32 = 3;
    /// A node's child list changed.
    pub const CHILDREN: i32 = 4;

    /// Decodes an event. Returns `None` if the message is a reply.
    ///
    /// # Errors
    /// If the event cannot be decoded.
    pub fn of(reply: &Reply) -> io::Result<Option<Self>> {
        if reply.xid != EVENT_XID {
            return Ok(None);
        }
        let mut reader = Reader::new(&reply.body);
        let kind = reader.int()?;
        let _state = reader.int()?;
        Ok(Some(Self {
            kind,
            path: reader.string()?,
        }))
    }
}

impl Answer {
    /// Returns the error code of the request that made a multi fail, or `None` if the multi succeeded.
    pub fn multi_failure(&self) -> Option<i32> {
        let Self::Multi(results) = self else { return None };
        let failed = |result: &Result<Self, i32>| result.as_ref().err().copied().filter(|err| *err != code::OK);
        results.iter().find_map(failed)
    }
}

const CREATE: i32 = 1;
const MULTI: i32 = 14;
/// Opcode of the create variant whose reply includes the Stat.
const CREATE2: i32 = 15;
const GET_CHILDREN: i32 = 8;
/// Opcode of the getChildren variant whose reply includes the Stat.
const GET_CHILDREN2: i32 = 12;

impl Op {
    /// Creates a persistent node. Its ACL grants everyone all permissions.
    pub fn create(path: impl Into<String>, data: impl Into<Vec<u8>>) -> Self {
        Self::create_as(path, data, Mode::Persistent)
    }

    /// Creates a node with the given mode. Its ACL grants everyone all permissions.
    pub fn create_as(path: impl Into<String>, data: impl Into<Vec<u8>>, mode: Mode) -> Self {
        Self::Create {
            path: path.into(),
            data: Some(data.into()),
            acl: Acl::open(),
            mode,
        }
    }

    /// Sets a node's data.
    pub fn set(path: impl Into<String>, data: impl Into<Vec<u8>>, version: i32) -> Self {
        Self::Set {
            path: path.into(),
            data: Some(data.into()),
            version,
        }
    }

    /// Deletes a node.
    pub fn delete(path: impl Into<String>, version: i32) -> Self {
        Self::Delete {
            path: path.into(),
            version,
        }
    }

    /// Sets a node's ACL, whatever its version.
    pub fn set_acl(path: impl Into<String>, acl: impl Into<Vec<Acl>>) -> Self {
        Self::SetAcl {
            path: path.into(),
            acl: acl.into(),
            version: -1,
        }
    }

    /// Authenticates the client.
    pub fn auth(scheme: &str, credentials: &str) -> Self {
        Self::Auth {
            scheme: scheme.to_owned(),
            credentials: credentials.to_owned(),
        }
    }

    /// Converts a create or a request for children to its older form, whose reply has no Stat and is not decoded.
    pub fn without_stat(&self) -> Self {
        Self::Odd {
            number: self.number_without_stat(),
            body: self.body(),
        }
    }

    /// Returns the request's opcode.
    pub fn number(&self) -> i32 {
        match self {
            Self::Create { mode, .. } => match mode {
                Mode::Container => 19,
                Mode::Ttl(_) | Mode::TtlSequential(_) => 21,
                Mode::Persistent | Mode::Sequential | Mode::Ephemeral | Mode::EphemeralSequential => CREATE2,
            },
            Self::Delete { .. } => 2,
            Self::Get(_) | Self::GetAndWatch(_) => 4,
            Self::Set { .. } => 5,
            Self::GetAcl(_) => 6,
            Self::SetAcl { .. } => 7,
            Self::Sync(_) => 9,
            Self::Reconfig { .. } => 16,
            Self::Ping => 11,
            Self::Children(_) | Self::ChildrenAndWatch(_) => GET_CHILDREN2,
            Self::Exists(_) | Self::ExistsAndWatch(_) => 3,
            Self::MultiRead(_) => 22,
            Self::Sasl(_) => 102,
            Self::Ephemerals(_) => 103,
            Self::CountDescendants(_) => 104,
            Self::AddWatch { .. } => 106,
            Self::WhoAmI => 107,
            Self::SetWatches { .. } => 101,
            Self::Check { .. } => 13,
            Self::Multi(_) => MULTI,
            Self::Auth { .. } => 100,
            Self::Close => -11,
            Self::Odd { number, .. } => *number,
        }
    }

    /// Returns the request as it is sent, including its length prefix.
    pub fn frame(&self, xid: i32) -> Vec<u8> {
        let mut out = Writer::default();
        out.int(xid);
        out.int(self.number());
        self.encode_body(&mut out);
        out.finish()
    }

    /// Returns the request without its length prefix, xid and opcode.
    pub fn body(&self) -> Vec<u8> {
        self.frame(0).split_off(3 * size_of::<i32>())
    }

    fn number_without_stat(&self) -> i32 {
        match self.number() {
            CREATE2 => CREATE,
            GET_CHILDREN2 => GET_CHILDREN,
            other => other,
        }
    }

    fn encode_body(&self, out: &mut Writer) {
        match self {
            Self::Create { path, data, acl, mode } => {
                out.string(path);
                out.buffer(data.as_deref());
                encode_acl(acl, out);
                out.int(mode.flags());
                if let Mode::Ttl(ttl_ms) | Mode::TtlSequential(ttl_ms) = mode {
                    out.long(*ttl_ms);
                }
            }
            Self::Delete { path, version } | Self::Check { path, version } => {
                out.string(path);
                out.int(*version);
            }
            Self::Set { path, data, version } => {
                out.string(path);
                out.buffer(data.as_deref());
                out.int(*version);
            }
            Self::SetAcl { path, acl, version } => {
                out.string(path);
                encode_acl(acl, out);
                out.int(*version);
            }
            Self::Multi(ops) | Self::MultiRead(ops) => {
                for op in ops {
                    // Inside a multi, use the `create` opcode instead of `create2`, as all client libraries do. Java
                    // servers before 3.8.2 lose part of a logged multi if it contains `create2`.
                    encode_multi_header(op.number_without_stat(), false, out);
                    op.encode_body(out);
                }
                encode_multi_header(-1, true, out);
            }
            Self::Exists(path) | Self::Get(path) | Self::Children(path) => {
                out.string(path);
                out.boolean(false);
            }
            Self::ExistsAndWatch(path) | Self::GetAndWatch(path) | Self::ChildrenAndWatch(path) => {
                out.string(path);
                out.boolean(true);
            }
            Self::SetWatches { zxid, data, children } => {
                out.long(*zxid);
                for paths in [data, &Vec::new(), children] {
                    out.count(paths.len());
                    paths.iter().for_each(|path| out.string(path));
                }
            }
            Self::AddWatch { path, is_recursive } => {
                out.string(path);
                out.int(i32::from(*is_recursive));
            }
            Self::CountDescendants(path) | Self::Ephemerals(path) | Self::GetAcl(path) | Self::Sync(path) => {
                out.string(path)
            }
            Self::Reconfig {
                joining,
                leaving,
                members,
                version,
            } => {
                for text in [joining, leaving, members] {
                    // Encode `None` as null (length -1), because the server treats null differently from an empty
                    // string.
                    out.buffer(text.as_deref().map(str::as_bytes));
                }
                out.long(*version);
            }
            Self::Auth { scheme, credentials } => {
                out.int(0);
                out.string(scheme);
                out.string(credentials);
            }
            Self::Sasl(token) => out.buffer(token.as_deref()),
            Self::WhoAmI | Self::Ping | Self::Close => {}
            Self::Odd { body, .. } => out.bytes(body),
        }
    }

    /// Decodes the body of a reply to this request.
    ///
    /// # Errors
    /// If the body is not a valid reply to this request.
    pub fn answer(&self, reply: &Reply) -> io::Result<Answer> {
        if reply.err != code::OK {
            return Ok(Answer::Nothing);
        }
        let mut reader = Reader::new(&reply.body);
        let answer = match self {
            Self::Multi(_) => Answer::Multi(multi_results(&mut reader)?),
            Self::Create { .. } => result(self.number(), &mut reader)?,
            Self::Set { .. } | Self::SetAcl { .. } | Self::Exists(_) | Self::ExistsAndWatch(_) => {
                Answer::Stat(stat(&mut reader)?)
            }
            Self::Get(_) | Self::GetAndWatch(_) | Self::Reconfig { .. } => {
                Answer::Data(reader.buffer()?.map(<[u8]>::to_vec), stat(&mut reader)?)
            }
            Self::Children(_) | Self::ChildrenAndWatch(_) => {
                let count = reader.count()?;
                let mut names = Vec::new();
                for _ in 0..count {
                    names.push(reader.string()?);
                }
                names.sort();
                Answer::Children(names, stat(&mut reader)?)
            }
            Self::GetAcl(_) => Answer::Acl(acl(&mut reader)?, stat(&mut reader)?),
            Self::WhoAmI => {
                let identities = (0..reader.count()?).map(|_| Ok((reader.string()?, reader.string()?)));
                Answer::Identities(identities.collect::<io::Result<_>>()?)
            }
            Self::Sync(_) => {
                reader.string()?;
                Answer::Nothing
            }
            Self::Delete { .. }
            | Self::Check { .. }
            | Self::AddWatch { .. }
            | Self::SetWatches { .. }
            | Self::Auth { .. }
            | Self::Ping
            | Self::Close => Answer::Nothing,
            Self::MultiRead(_) | Self::CountDescendants(_) | Self::Ephemerals(_) | Self::Sasl(_) | Self::Odd { .. } => {
                return Ok(Answer::Nothing);
            }
        };
        if !reader.rest().is_empty() {
            return Err(bad("a reply with more than the answer"));
        }
        Ok(answer)
    }
}

fn encode_acl(acl: &[Acl], out: &mut Writer) {
    out.count(acl.len());
    for entry in acl {
        out.int(entry.perms);
        out.string(&entry.scheme);
        out.string(&entry.id);
    }
}

fn encode_multi_header(number: i32, done: bool, out: &mut Writer) {
    out.int(number);
    out.boolean(done);
    out.int(-1);
}

fn multi_results(reader: &mut Reader<'_>) -> io::Result<Vec<Result<Answer, i32>>> {
    let mut results = Vec::new();
    loop {
        let number = reader.int()?;
        let done = reader.boolean()?;
        let _code = reader.int()?;
        if done {
            return Ok(results);
        }
        results.push(match number {
            -1 => Err(reader.int()?),
            number => Ok(result(number, reader)?),
        });
    }
}

/// Decodes the result of a create, or of one operation in a multi. `number` is the opcode.
fn result(number: i32, reader: &mut Reader<'_>) -> io::Result<Answer> {
    Ok(match number {
        CREATE => Answer::Created {
            path: reader.string()?,
            stat: None,
        },
        CREATE2 | 19 | 21 => Answer::Created {
            path: reader.string()?,
            stat: Some(stat(reader)?),
        },
        5 | 7 => Answer::Stat(stat(reader)?),
        2 | 13 => Answer::Nothing,
        other => return Err(bad(&format!("a result of type {other}"))),
    })
}

fn acl(reader: &mut Reader<'_>) -> io::Result<Vec<Acl>> {
    let count = reader.count()?;
    let mut entries = Vec::new();
    for _ in 0..count {
        entries.push(Acl {
            perms: reader.int()?,
            scheme: reader.string()?,
            id: reader.string()?,
        });
    }
    Ok(entries)
}

pub(super) fn stat(reader: &mut Reader<'_>) -> io::Result<Stat> {
    Ok(Stat {
        czxid: reader.long()?,
        mzxid: reader.long()?,
        ctime: reader.long()?,
        mtime: reader.long()?,
        version: reader.int()?,
        cversion: reader.int()?,
        aversion: reader.int()?,
        ephemeral_owner: reader.long()?,
        data_length: reader.int()?,
        num_children: reader.int()?,
        pzxid: reader.long()?,
    })
}
