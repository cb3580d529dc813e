//! Client requests and their outcomes, in memory and in a file with one JSON document per line.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use crate::client::{self, Acl, Event, Mode, Op, Reply, Stat, code};

/// The placeholder that stands for null node data in a recorded request or reply. Null data is different from empty
/// data.
pub const NULL: &str = "null";

/// Name of the history file in a test run's folder. The file holds all clients' records.
const FILE: &str = "history.jsonl";

/// A client request and its outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// Id of the client that sent the request.
    pub client: u32,
    /// Sequence number of the client's connection, starting at 1.
    pub connection: u32,
    /// Id of the session that the request was sent on.
    pub session: i64,
    /// If this request got a reply, the session must stay alive for at least this many milliseconds after the request
    /// was sent. 0 means that no minimum is known.
    #[serde(default)]
    pub lives_ms: u64,
    /// Id of the server that the request was sent to.
    pub server: u8,
    /// Time just before the client sent the request, in nanoseconds since the test run started.
    pub sent_ns: u64,
    /// Time when the reply arrived or the client stopped waiting for it, in nanoseconds since the test run started.
    pub returned_ns: u64,
    /// The request.
    pub request: Request,
    /// Whether the read also set a watch on the data or child list that it returned.
    #[serde(default)]
    pub watch: bool,
    /// Watch events that arrived on the connection between the previous reply and this one.
    #[serde(default)]
    pub events: Vec<Event>,
    /// The outcome.
    pub outcome: Outcome,
}

/// A recorded request, with all the details that the history checker needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Request {
    /// Creates a node with unique data, so that reads show which request wrote it.
    Create {
        /// Path of the node. For a sequential node, this excludes the sequence number.
        path: String,
        /// Data.
        value: String,
        /// Kind of node.
        mode: Mode,
    },
    /// Sets a node's data to a unique value, so that reads show which request wrote it.
    Set {
        /// Path.
        path: String,
        /// Data.
        value: String,
        /// Required data version; −1 for any.
        version: i32,
    },
    /// Deletes a node.
    Delete {
        /// Path.
        path: String,
        /// Required data version; −1 for any.
        version: i32,
    },
    /// Sets an ACL with two entries: one lets `user` read, and the other grants everyone all permissions.
    SetAcl {
        /// Path.
        path: String,
        /// The user, in the format of the `digest` ACL scheme.
        user: String,
        /// Required ACL version; −1 for any.
        version: i32,
    },
    /// Checks that a node exists and has the given data version. Allowed only in a multi.
    Check {
        /// Path.
        path: String,
        /// Required data version; −1 for any.
        version: i32,
    },
    /// Executes the requests atomically: either all of them or none.
    Multi(Vec<Self>),
    /// Reads a node's data and Stat.
    Get(String),
    /// Reads the names of a node's children.
    Children(String),
    /// Reads a node's ACL.
    GetAcl(String),
    /// Waits until the server has caught up with the leader.
    Sync,
    /// Closes the session.
    Close,
}

impl Request {
    /// Returns the protocol request that the client sends for this recorded request.
    pub fn op(&self) -> Op {
        match self.clone() {
            Self::Create { path, value, mode } => Op::Create {
                path,
                data: data_of(&value),
                acl: Acl::open(),
                mode,
            },
            Self::Set { path, value, version } => Op::Set {
                path,
                data: data_of(&value),
                version,
            },
            Self::SetAcl { path, user, version } => Op::SetAcl {
                path,
                acl: acl_of(&user),
                version,
            },
            Self::Delete { path, version } => Op::delete(path, version),
            Self::Check { path, version } => Op::Check { path, version },
            Self::Multi(parts) => Op::Multi(parts.iter().map(Self::op).collect()),
            Self::Get(path) => Op::Get(path),
            Self::Children(path) => Op::Children(path),
            Self::GetAcl(path) => Op::GetAcl(path),
            Self::Sync => Op::Sync("/".to_owned()),
            Self::Close => Op::Close,
        }
    }

    /// Returns whether the request is a write. Each successful write has a position in the total order of writes.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Create { .. }
            | Self::Set { .. }
            | Self::Delete { .. }
            | Self::SetAcl { .. }
            | Self::Multi(_)
            | Self::Close => true,
            Self::Check { .. } | Self::Get(_) | Self::Children(_) | Self::GetAcl(_) | Self::Sync => false,
        }
    }

    /// Returns the path that the request targets. `None` for a multi and for requests without a path.
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Create { path, .. }
            | Self::Set { path, .. }
            | Self::Delete { path, .. }
            | Self::SetAcl { path, .. }
            | Self::Check { path, .. }
            | Self::Get(path)
            | Self::Children(path)
            | Self::GetAcl(path) => Some(path),
            Self::Multi(_) | Self::Sync | Self::Close => None,
        }
    }

    /// Returns the requests in a multi, or the request itself if it is not a multi.
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Multi(parts) => parts,
            _ => std::slice::from_ref(self),
        }
    }
}

/// Converts a recorded value to the node data that it represents. A suffix such as `+12` means that the value is padded
/// with 12 dots. This notation keeps large payloads out of the recorded history.
fn data_of(value: &str) -> Option<Vec<u8>> {
    if value == NULL {
        return None;
    }
    let filling = value.rsplit_once('+').and_then(|(_, count)| count.parse().ok());
    let mut data = value.as_bytes().to_vec();
    data.resize(data.len() + filling.unwrap_or(0), b'.');
    Some(data)
}

/// Strips the padding (trailing dots) from node data, to get the short value that is recorded in the history. If the
/// padding has the wrong length, the data is returned in full, so that the checker reports it as a value that nobody
/// wrote.
fn value_of(data: Option<Vec<u8>>) -> String {
    let Some(data) = data else { return NULL.to_owned() };
    let text = String::from_utf8_lossy(&data).into_owned();
    let value = text.trim_end_matches('.').to_owned();
    if data_of(&value).as_deref() == Some(&data) {
        value
    } else {
        text
    }
}

fn acl_of(user: &str) -> Vec<Acl> {
    let mut acl = Acl::open();
    acl.insert(0, Acl::new(1, "digest", user));
    acl
}

/// Extracts the user name from an ACL that a test client set. Returns an empty string for the default ACL. For an
/// unexpected ACL, returns its `Debug` output, which the checker cannot mistake for a valid user.
fn user_of(acl: &[Acl]) -> String {
    match acl {
        [user, _] if acl_of(&user.id) == acl => user.id.clone(),
        _ if acl == Acl::open() => String::new(),
        _ => format!("{acl:?}"),
    }
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The server executed the request.
    Done {
        /// The zxid in the reply's header: the write's own zxid or, for a read, the zxid of the state that was read.
        zxid: i64,
        /// The decoded reply body.
        answer: Answer,
    },
    /// The request failed because of the state of the tree, such as a missing node or a version mismatch. Nothing was
    /// changed.
    Refused {
        /// The zxid in the reply's header.
        zxid: i64,
        /// The error code.
        code: i32,
        /// Index of the request that made a multi fail, or `None` if the reply does not reveal it. Always 0 for a
        /// request outside a multi.
        #[serde(default)]
        part: Option<usize>,
    },
    /// The server did not execute the request, for a reason unrelated to the state of the tree.
    Rejected {
        /// The error code.
        code: i32,
    },
    /// The request may or may not have been executed, because no reply arrived or the reply does not say. It was not
    /// executed more than once.
    Unknown,
}

impl Outcome {
    /// Returns the zxid in the reply header. Returns `None` if the outcome is unknown, or if the request was rejected
    /// for a reason unrelated to the state of the tree.
    pub fn zxid(&self) -> Option<i64> {
        match self {
            Self::Done { zxid, .. } | Self::Refused { zxid, .. } => Some(*zxid),
            Self::Rejected { .. } | Self::Unknown => None,
        }
    }

    /// Returns whether the request is known to have been executed.
    pub fn is_done(&self) -> bool {
        matches!(self, Self::Done { .. })
    }

    /// Determines the outcome of `op` from its reply.
    ///
    /// # Errors
    /// If the reply cannot be decoded, or contains an error code that a server must never return.
    pub fn of(op: &Op, reply: &Reply) -> io::Result<Self> {
        /// Error codes that leave the outcome unknown: the connection is about to close, or the server is overloaded.
        const LEFT_OPEN: [i32; 3] = [-4, -7, -127];
        let answer = op.answer(reply)?;
        let zxid = reply.zxid;
        let part = match (op, &answer) {
            (Op::Multi(_), client::Answer::Multi(results)) => failed_part(results)?,
            (Op::Multi(_), _) => None,
            _ => Some(0),
        };
        // When a multi fails, a Java server may report the error in the reply header, or only in the individual
        // results.
        Ok(match answer.multi_failure().unwrap_or(reply.err) {
            code::OK => Self::Done {
                zxid,
                answer: Answer::of(answer),
            },
            code @ (code::NO_NODE
            | code::BAD_VERSION
            | code::NODE_EXISTS
            | code::NOT_EMPTY
            | code::NO_CHILDREN_FOR_EPHEMERALS) => Self::Refused { zxid, code, part },
            code @ (code::SESSION_EXPIRED | code::SESSION_MOVED) => Self::Rejected { code },
            code if LEFT_OPEN.contains(&code) => Self::Unknown,
            code => {
                let text = format!("the error {code}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
        })
    }
}

/// Returns the index of the request that made a multi fail. Requests before it report success, and requests after it
/// report that they were not executed.
fn failed_part(results: &[Result<client::Answer, i32>]) -> io::Result<Option<usize>> {
    let codes: Vec<i32> = results
        .iter()
        .filter_map(|result| result.as_ref().err().copied())
        .collect();
    let Some(part) = codes.iter().position(|code| *code != code::OK) else {
        return Ok(None);
    };
    let is_untried = |code: &i32| *code == code::RUNTIME_INCONSISTENCY;
    if codes.len() == results.len() && codes[part + 1..].iter().all(is_untried) {
        return Ok(Some(part));
    }
    let text = format!("a multi that failed with {results:?}");
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}

/// The body of a reply, reduced to the fields that the history checker needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The reply has no body.
    Nothing,
    /// A node was created.
    Created {
        /// Path of the node. For a sequential node, this includes the sequence number.
        path: String,
        /// The new node's Stat. Absent in a multi.
        stat: Option<Stat>,
    },
    /// The modified node's Stat.
    Stat(Stat),
    /// A node's data and Stat.
    Data {
        /// Data.
        value: String,
        /// Stat.
        stat: Stat,
    },
    /// Names of a node's children.
    Children {
        /// The names, sorted.
        names: Vec<String>,
        /// The parent's Stat.
        stat: Stat,
    },
    /// A node's ACL.
    Acl {
        /// The user in the ACL, as in [`Request::SetAcl`]. Empty if the ACL contains no user.
        user: String,
        /// The node's Stat.
        stat: Stat,
    },
    /// The result of each request in a multi.
    Multi(Vec<Self>),
}

impl Answer {
    fn of(answer: client::Answer) -> Self {
        match answer {
            client::Answer::Nothing | client::Answer::Identities(_) => Self::Nothing,
            client::Answer::Acl(acl, stat) => Self::Acl {
                user: user_of(&acl),
                stat,
            },
            client::Answer::Created { path, stat } => Self::Created { path, stat },
            client::Answer::Stat(stat) => Self::Stat(stat),
            client::Answer::Data(data, stat) => Self::Data {
                value: value_of(data),
                stat,
            },
            client::Answer::Children(names, stat) => Self::Children { names, stat },
            client::Answer::Multi(results) => Self::Multi(
                results
                    .into_iter()
                    .map(|result| result.map_or(Self::Nothing, Self::of))
                    .collect(),
            ),
        }
    }

    /// Returns the per-request results of a multi. For any other reply, returns a slice containing just this result.
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Multi(parts) => parts,
            _ => std::slice::from_ref(self),
        }
    }
}

/// Writes all clients' records to the history file in `folder`.
///
/// # Errors
/// If the file cannot be written.
pub fn write(folder: &Path, records: &[Record]) -> Result<()> {
    let file = folder.join(FILE);
    let mut out = BufWriter::new(File::create(&file).with_context(|| format!("cannot make {}", file.display()))?);
    for record in records {
        serde_json::to_writer(&mut out, record)?;
        out.write_all(b"\n")?;
    }
    out.flush().with_context(|| format!("cannot write {}", file.display()))
}

/// Reads the records that [`write()`] stored in `folder`.
///
/// # Errors
/// If the file cannot be read, or a line is not a valid record.
pub fn read(folder: &Path) -> Result<Vec<Record>> {
    let file = folder.join(FILE);
    let reader = BufReader::new(File::open(&file).with_context(|| format!("cannot open {}", file.display()))?);
    let mut records = Vec::new();
    for (number, line) in reader.lines().enumerate() {
        let record =
            serde_json::from_str(&line?).with_context(|| format!("{}: line {}", file.display(), number + 1))?;
        records.push(record);
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_survive_a_round_trip() {
        for value in ["1-2", "1-2+30", NULL, ""] {
            assert_eq!(value_of(data_of(value)), value);
        }
        assert_eq!(data_of("1+3").unwrap(), b"1+3...");
    }

    #[test]
    fn data_with_wrong_padding_is_not_a_value() {
        assert_eq!(value_of(Some(b"1+3..".to_vec())), "1+3..");
    }

    #[test]
    fn the_user_of_an_acl_is_found_in_it() {
        assert_eq!(user_of(&acl_of("a:b")), "a:b");
        assert_eq!(user_of(&Acl::open()), "");
        assert_ne!(user_of(&acl_of("a:b")[..1]), "a:b");
    }
}
