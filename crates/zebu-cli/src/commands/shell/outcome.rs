//! Command results, independent of the output format.

use serde_json::Value;
use zebu_proto::{Acl, SessionId, Stat};

use super::command::DataForm;
use super::quota::Numbers;

/// A command result. Most commands produce one, but recursive listings produce one per node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    /// The command succeeded and returns no value.
    Done,
    /// The sorted names of a node's children.
    Children {
        path: String,
        children: Vec<String>,
        stat: Stat,
        show_stat: bool,
    },
    /// One path in a recursive listing.
    Path(String),
    /// One node of `tree`, in both formats.
    Node { text: String, json: Value },
    /// Figures about a subtree, in both formats.
    Report { text: String, json: Value },
    /// A node's data. `None` means null.
    Data {
        path: String,
        data: Option<Vec<u8>>,
        form: DataForm,
        stat: Stat,
        show_stat: bool,
    },
    /// A node's Stat.
    Stat { path: String, stat: Stat, show_stat: bool },
    /// The path of a new node.
    Created(String),
    /// A node's ACL.
    Acl {
        path: String,
        acl: Vec<Acl>,
        stat: Stat,
        show_stat: bool,
    },
    /// A node count.
    Count(usize),
    /// The server has caught up with the leader.
    Synced,
    /// A complete list of paths.
    Paths(Vec<String>),
    /// The identities that the server has accepted for the connection, as (scheme, user) pairs.
    Identities(Vec<(String, String)>),
    /// A node's quota limits and usage.
    Quota {
        path: String,
        limits: Numbers,
        usage: Numbers,
    },
    /// A warning from a command that succeeded.
    Warning(String),
    /// Human-readable text, such as help.
    Text(String),
    /// A text result. In JSON output, `name` is the field name and `text` is its value.
    Named { name: &'static str, text: String },
    /// A session was opened.
    Connected { servers: String, session: SessionId },
    /// The most recent history lines and their numbers.
    History(Vec<(usize, String)>),
}
