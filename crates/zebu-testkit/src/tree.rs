//! Reads a server's entire tree through a client session, and compares trees.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use crate::client::{Acl, Answer, Op, Session, Stat};

/// Timeout of the session that reads the tree. The read may take longer, because each request keeps the session alive.
const SESSION_TIMEOUT_MS: i32 = 10_000;
/// How long to wait for a reply. This is far longer than an idle server needs.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);

/// The node that holds the ensemble configuration. Its Stat is left out of comparisons because it can differ between
/// servers: until the first reconfiguration, the Stat contains each server's own start time.
const CONFIG: &str = "/zookeeper/config";

/// A node as seen by a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Data.
    pub data: Option<Vec<u8>>,
    /// Metadata.
    pub stat: Stat,
    /// The ACL.
    pub acl: Vec<Acl>,
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let data = self.data.as_deref().map(String::from_utf8_lossy);
        write!(f, "{data:?} {:?} {:?}", self.stat, self.acl)
    }
}

/// Nodes by path.
pub type Tree = BTreeMap<String, Node>;

/// Reads all nodes from a server. Sends a `sync` first, so that the server catches up with the leader.
///
/// # Errors
/// If the server does not reply, or a node is deleted while the tree is being read.
pub fn read(address: SocketAddr) -> io::Result<Tree> {
    let mut session = Session::open_within(address, SESSION_TIMEOUT_MS, REPLY_TIMEOUT)?;
    session.must(&Op::Sync("/".to_owned()))?;
    let mut tree = Tree::new();
    let mut level = vec!["/".to_owned()];
    while !level.is_empty() {
        let lists: Vec<Op> = level.iter().cloned().map(Op::Children).collect();
        let gets: Vec<Op> = level.iter().cloned().map(Op::Get).collect();
        let acls: Vec<Op> = level.iter().cloned().map(Op::GetAcl).collect();
        let mut next = Vec::new();
        for (path, (_, answer)) in level.iter().zip(session.call_all(&lists)?) {
            let Answer::Children(names, _) = answer else {
                return Err(io::Error::other(format!("{path} went away")));
            };
            let parent = path.trim_end_matches('/');
            next.extend(names.iter().map(|name| format!("{parent}/{name}")));
        }
        let data = session.call_all(&gets)?;
        let acls = session.call_all(&acls)?;
        for ((path, (_, data)), (_, acl)) in level.into_iter().zip(data).zip(acls) {
            let (Answer::Data(data, stat), Answer::Acl(acl, _)) = (data, acl) else {
                return Err(io::Error::other(format!("{path} went away")));
            };
            let stat = if path == CONFIG { Stat::default() } else { stat };
            tree.insert(path, Node { data, stat, acl });
        }
        level = next;
    }
    session.close()?;
    Ok(tree)
}

/// Compares several servers' trees. Returns the first few differences, one per line, or an empty list if all trees are
/// equal.
///
/// # Errors
/// If a server does not reply.
pub fn of_all(addresses: &[SocketAddr]) -> io::Result<Vec<String>> {
    let Some((first, others)) = addresses.split_first() else {
        return Ok(Vec::new());
    };
    let tree = read(*first)?;
    let mut lines = Vec::new();
    for other in others {
        let found = differences(&tree, &read(*other)?);
        lines.extend(found.into_iter().map(|line| format!("{first} and {other}: {line}")));
    }
    Ok(lines)
}

/// Compares two trees. Returns the first few differences, one per line, or an empty list if the trees are equal.
pub fn differences(one: &Tree, other: &Tree) -> Vec<String> {
    const SHOWN: usize = 5;
    let mut lines = Vec::new();
    for (path, node) in one {
        match other.get(path) {
            None => lines.push(format!("{path} is missing in the second")),
            Some(twin) if twin != node => lines.push(format!("{path} is {node} and {twin}")),
            Some(_) => {}
        }
    }
    for path in other.keys().filter(|path| !one.contains_key(*path)) {
        lines.push(format!("{path} is missing in the first"));
    }
    lines.truncate(SHOWN);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(version: i32) -> Node {
        Node {
            data: Some(Vec::new()),
            stat: Stat {
                version,
                ..Stat::default()
            },
            acl: Acl::open(),
        }
    }

    #[test]
    fn equal_trees_do_not_differ() {
        let tree = Tree::from([("/a".to_owned(), node(1))]);
        assert!(differences(&tree, &tree).is_empty());
    }

    #[test]
    fn a_missing_node_and_another_stat_are_differences() {
        let one = Tree::from([("/a".to_owned(), node(1)), ("/b".to_owned(), node(1))]);
        let other = Tree::from([("/a".to_owned(), node(2)), ("/c".to_owned(), node(1))]);
        let lines = differences(&one, &other);
        assert_eq!(lines.len(), 3, "{lines:?}");
    }
}
