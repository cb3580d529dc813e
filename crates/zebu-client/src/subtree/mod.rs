//! Reads and writes whole subtrees, on every ZooKeeper server.
//!
//! A [`Walk`] visits nodes, and a [`Reading`] turns them into [`Node`]s. A [`Plan`] compares nodes with those on a server
//! and writes the difference. [`relocate`] also deletes the originals, and [`remove`] and [`prune`] only delete.
//! All continue after a lost connection.

mod access;
mod apply;
pub mod cautions;
mod chain;
mod delete;
pub mod export;
mod fit;
mod guard;
pub mod import;
mod plan;
mod protect;
mod reading;
mod relocate;
mod rise;
mod scope;
mod sequence;
pub mod steady;
mod walk;

use thiserror::Error;
use zebu_proto::{Acl, AclList, ErrorCode, Owner, SessionId, Stat};

use crate::inherit::InheritError;
use crate::{ClientError, child_path, txn};
pub use delete::{Extent, prune, remove, remove_at_once};
pub use fit::SIZE_PROBE_PATH;
pub use guard::{Fate, PIN_ADVICE, PROOF};
pub use plan::{Action, Change, Existing, Plan, Summary};
pub use protect::{AclFate, AclWrites};
pub use reading::{Changes, Reading};
pub use relocate::{Moved, relocate};
pub use rise::{Number, Numbers, Rise, Way};
pub use scope::{Scope, remove_original};
pub use sequence::{is_sequential, sequence_number};
pub use walk::{Entry, Reads, Walk};

/// The subtree in which servers keep their configuration and quotas.
pub const RESERVED: &str = "/zookeeper";

/// What a copy keeps of a node. Times, zxids and the ACL version cannot be set by a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The full path.
    pub path: String,
    /// The data. `None` means null.
    pub data: Option<Vec<u8>>,
    /// The ACL.
    pub acl: Vec<Acl>,
    /// The kind of the node. Java servers show containers and TTL nodes as persistent nodes.
    pub owner: Owner,
    /// The sequence counter and the data version.
    pub numbers: Numbers,
    /// Whether a parent without a known counter must pass the number in the name. See [`is_sequential`].
    pub is_sequential: bool,
}

impl Node {
    /// Returns an empty persistent node that everybody may use.
    pub fn open(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            data: Some(Vec::new()),
            acl: AclList::OPEN.to_vec(),
            owner: Owner::None,
            numbers: Numbers::default(),
            is_sequential: false,
        }
    }

    /// Returns what a copy keeps of a node on a server. `kind` counts unless the Stat names a session.
    pub fn of(
        path: String,
        data: Option<Vec<u8>>,
        acl: Vec<Acl>,
        stat: &Stat,
        kind: Owner,
        is_sequential: bool,
    ) -> Self {
        Self {
            is_sequential,
            numbers: Numbers::of(stat),
            path,
            data,
            acl,
            owner: match stat.ephemeral_owner {
                0 => kind,
                session => Owner::Session(SessionId(session)),
            },
        }
    }

    /// Returns whether the node is a container or a TTL node, which the server removes by itself.
    pub const fn expires(&self) -> bool {
        matches!(self.owner, Owner::Container | Owner::Ttl(_))
    }

    /// Returns whether the node belongs to a session.
    pub const fn is_ephemeral(&self) -> bool {
        matches!(self.owner, Owner::Session(_))
    }

    /// Gives a node of the subtree `from` its path in the subtree `to`.
    #[must_use]
    pub fn rebased(mut self, from: &str, to: &str) -> Self {
        let path = match relative(&self.path, from) {
            Some("") => to.to_owned(),
            Some(rest) => child_path(to, rest),
            None => return self,
        };
        self.is_sequential &= sequence::number(&path) == sequence::number(&self.path);
        Self { path, ..self }
    }
}

/// Nodes to write.
#[derive(Clone, Debug)]
pub struct Subtree {
    /// The nodes between `/` and the subtree's root, top down. They are created if missing, and never changed.
    /// Open ones [inherit](crate::inherit) their ACL instead.
    pub ancestors: Vec<Node>,
    /// The root and the nodes below it, parents before their children.
    pub nodes: Vec<Node>,
    /// The ACL for missing ancestors that cannot inherit one.
    pub fallback_acl: Option<Vec<Acl>>,
}

impl Subtree {
    /// Returns a subtree with [open](Node::open) ancestors.
    pub fn new(nodes: Vec<Node>) -> Self {
        let root = nodes.first().map_or("/", |root| &root.path);
        Self {
            ancestors: ancestors(root).map(Node::open).collect(),
            nodes,
            fallback_acl: None,
        }
    }
}

/// Why a subtree cannot be read or written.
#[derive(Debug, Error)]
pub enum SubtreeError {
    /// The session has failed.
    #[error(transparent)]
    Session(#[from] ClientError),
    /// A node cannot be read.
    #[error("cannot read {0}: {1}{advice}", advice = advice_for_read(.1))]
    Read(String, ClientError),
    /// A node cannot be created, changed or deleted.
    #[error("cannot write {0}: {1}{advice}", advice = advice(.1))]
    Write(String, ClientError),
    /// The server has replaced the password hashes of an ACL. A copy with that ACL would lock its owner out.
    #[error("the server hides the ACL of {0} from clients without the admin permission")]
    Masked(String),
    /// This missing ancestor cannot inherit an ACL.
    #[error("{0} is missing, and {1}")]
    Inherit(String, InheritError),
    /// The path is `/zookeeper` or below it.
    #[error("{0} belongs to the servers, and cannot be written or moved")]
    Reserved(String),
    /// The nodes do not form a tree.
    #[error("{0} is listed twice, or not after its parent")]
    Misplaced(String),
    /// A move would take a node from its session, or would have to write to such a node.
    #[error("{0} is ephemeral, and belongs to its session")]
    Ephemeral(String),
    /// The server would delete an existing node of the target some day, and the value with it.
    #[error(
        "{0} is a container or a TTL znode, unlike its source, so the value would expire there; choose another target, or rename that znode first"
    )]
    Expires(String),
    /// One of source and target contains the other.
    #[error("{0} and {1} overlap")]
    Overlap(String, String),
    /// A move would take two sequential nodes for one. The first is in the source.
    #[error("{0} was created after {1}, so they may be two znodes with the same number")]
    Twins(String, String),
    /// The nodes that were read may never have existed together.
    #[error("another client has changed {0} or its children while the subtree was read")]
    Unsteady(String),
    /// Another client has interfered with a move.
    #[error("another client has changed {0}, so it was not moved")]
    Changed(String),
    /// A delete has met a znode that is outside of its [`Scope`].
    #[error("another client has created {0} meanwhile")]
    New(String),
    /// The caller has stopped the work.
    #[error("the command was stopped")]
    Stopped,
    /// A number of the node is lower than planned.
    #[error("the sequence counter or the version of {0} is too low, because another client has replaced the znode")]
    Behind(String),
    /// Under a leader without conditions, a node may have been replaced in the last round trip before its version rose.
    #[error("another client has replaced {0} meanwhile, and its new data may have been overwritten with the source's")]
    Replaced(String),
    /// A node whose ACL was to change is no longer as it was compared.
    #[error("another client has changed {0} meanwhile, so it keeps its ACL")]
    Rewritten(String),
    /// The plan relies on floors, and the leader no longer accepts them.
    #[error("the new leader cannot raise sequence counters and versions at once")]
    OtherLeader,
    /// Writing has failed after some changes, which the text describes.
    #[error("{0}; {1}")]
    PartlyWritten(Box<Self>, String),
    /// A move has failed after some changes, which the text describes.
    #[error("{0}; {1}")]
    PartlyMoved(Box<Self>, String),
    /// A move has failed after its last delete. The text names the nodes that may lack their final ACLs.
    #[error("{0}; {1}")]
    Moved(Box<Self>, String),
}

fn advice_for_read(error: &ClientError) -> &'static str {
    match error {
        ClientError::Refused(ErrorCode::NotReadOnly) => {
            " (the server lacks the memory to list its children; raise the memory limit for a moment, and try again)"
        }
        _ => "",
    }
}

fn advice(error: &ClientError) -> &'static str {
    match error {
        ClientError::Refused(ErrorCode::NoAuth) => " (the ACL of the znode or its parent does not allow it)",
        ClientError::Refused(ErrorCode::InvalidAcl) => {
            " (the server does not know a scheme or an id of the ACL; on older servers, protected znodes may need a login)"
        }
        ClientError::Refused(ErrorCode::BadVersion) => " (another client has changed the znode or its ACL)",
        ClientError::Refused(ErrorCode::QuotaExceeded) => {
            " (a hard quota is used up; listquota in zebu shell shows it)"
        }
        ClientError::Refused(ErrorCode::Unimplemented) => " (TTL znodes need extendedTypesEnabled=true)",
        ClientError::Refused(ErrorCode::NotReadOnly) => " (the server lacks a quorum, disk space or memory)",
        ClientError::ConnectionLost(_) | ClientError::Refused(ErrorCode::BadArguments) => {
            " (the znode may be larger than the server's jute.maxbuffer)"
        }
        _ => "",
    }
}

/// Returns the part of `path` below `root`, without a leading slash, or `None` if `path` is outside of that subtree.
pub fn relative<'a>(path: &'a str, root: &str) -> Option<&'a str> {
    match path.strip_prefix(root)? {
        rest if rest.is_empty() || root == "/" => Some(rest),
        rest => rest.strip_prefix('/'),
    }
}

/// Returns the paths between `/` and `path`, top down.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).map(|(end, _)| &path[..end])
}

/// Returns whether a path is `/zookeeper` or below it.
pub fn is_reserved(path: &str) -> bool {
    relative(path, RESERVED).is_some()
}
