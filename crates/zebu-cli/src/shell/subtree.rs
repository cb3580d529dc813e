//! Commands that operate on a node and all its descendants.

use std::collections::VecDeque;

use zebu_client::{Client, ClientError, Ticket, child_path};
use zebu_proto::ErrorCode;
use zebu_proto::client::Request;

use super::error::{On as _, ShellError, Target};

/// How many getChildren requests to pipeline during a tree walk. Without pipelining, the walk would wait a full round
/// trip at each node.
const AHEAD: usize = 64;
/// Maximum size of a delete transaction in bytes. Servers reject frames larger than `jute.maxbuffer`, 1 MiB by default.
const TXN_BYTES_MAX: usize = 512 * 1024;
/// Size allowance, in bytes, for one delete in a transaction. Covers the headers and version, but not the path.
const DELETE_BYTES: usize = 32;

/// Whether a walk continues after a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visit {
    Go,
    Stop,
}

/// Nodes whose children could not be read because the user lacks permission.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Denied {
    first: Option<String>,
    count: usize,
}

impl Denied {
    /// Returns an error if there are any unreadable nodes. `shown` converts a full path to the form used in error
    /// messages.
    pub(crate) fn check(self, shown: impl Fn(&str) -> String) -> Result<(), ShellError> {
        self.first.map_or(Ok(()), |first| {
            Err(ShellError::Denied {
                first: shown(&first),
                count: self.count,
            })
        })
    }
}

/// A node whose children have not been visited yet. Once the node's getChildren request has been sent, `children` holds
/// the ticket for collecting the reply.
struct Unvisited {
    path: String,
    children: Option<Ticket>,
}

/// Visits a node and all nodes below it. Each node is visited before its children, and children are visited in sorted
/// order. Nodes deleted during the walk are skipped. The result is not a snapshot, because other clients may change the
/// tree during the walk.
///
/// # Errors
/// If the root does not exist, the connection fails, or `visit` returns an error.
pub(crate) fn walk(
    client: &Client,
    root: &str,
    watch: bool,
    visit: &mut dyn FnMut(&str) -> Result<Visit, ShellError>,
) -> Result<Denied, ShellError> {
    let mut denied = Denied::default();
    // Nodes whose children have not been visited yet, grouped by depth. The walk is iterative, because recursion could
    // overflow the stack on a deep tree.
    let mut levels: Vec<VecDeque<Unvisited>> = Vec::new();
    let mut children = client.children(root, watch).reading(root)?.0;
    if visit(root)? == Visit::Stop {
        return Ok(denied);
    }
    let mut parent = root.to_owned();
    let mut asked = 0;
    loop {
        children.sort_unstable();
        let mut level = VecDeque::with_capacity(children.len());
        for name in &children {
            let path = child_path(&parent, name);
            if visit(&path)? == Visit::Stop {
                return Ok(denied);
            }
            level.push_back(Unvisited { path, children: None });
        }
        levels.push(level);
        while levels.last().is_some_and(VecDeque::is_empty) {
            levels.pop();
        }
        let Some(level) = levels.last_mut() else {
            return Ok(denied);
        };
        ask_ahead(client, level, watch, &mut asked);
        let Some(next) = level.pop_front() else {
            return Ok(denied);
        };
        asked -= usize::from(next.children.is_some());
        parent = next.path;
        children = match answer(client, &parent, next.children, watch) {
            Ok(children) => children,
            Err(ClientError::Refused(ErrorCode::NoNode)) => Vec::new(),
            Err(ClientError::Refused(ErrorCode::NoAuth)) => {
                denied.count += 1;
                denied.first.get_or_insert_with(|| parent.clone());
                Vec::new()
            }
            Err(error) => return Err(error).reading(parent),
        };
    }
}

/// Prefetches the children of the next nodes to visit, by pipelining `getChildren` requests. If a request cannot be
/// sent, prefetching stops, and the walk sends the request when it reaches that node.
fn ask_ahead(client: &Client, level: &mut VecDeque<Unvisited>, watch: bool, asked: &mut usize) {
    for node in level.iter_mut().take(AHEAD) {
        if *asked >= 2 * AHEAD {
            return;
        }
        if node.children.is_some() {
            continue;
        }
        let path = node.path.as_str().into();
        match client.submit(&Request::GetChildren2 { path, watch }) {
            Ok(ticket) => {
                node.children = Some(ticket);
                *asked += 1;
            }
            Err(_) => return,
        }
    }
}

fn answer(client: &Client, path: &str, ticket: Option<Ticket>, watch: bool) -> Result<Vec<String>, ClientError> {
    match ticket.map(|ticket| client.wait_children(ticket)) {
        Some(Ok(children)) => Ok(children),
        // The connection was lost before the reply arrived. Send the request again on the next connection.
        None | Some(Err(ClientError::ConnectionLost(_))) => Ok(client.children(path, watch)?.0),
        Some(Err(error)) => Err(error),
    }
}

/// Deletes a node and all nodes below it, with at most `batch` nodes per transaction. Returns the number of deleted
/// nodes.
///
/// # Errors
/// If some nodes cannot be read, in which case nothing is deleted. An error during deletion reports how many nodes were
/// already deleted.
pub(crate) fn delete(
    client: &Client,
    root: &str,
    batch: usize,
    shown: impl Fn(&str) -> String,
) -> Result<usize, ShellError> {
    let mut paths = Vec::new();
    let denied = walk(client, root, false, &mut |path| {
        paths.push(path.to_owned());
        Ok(Visit::Go)
    })?;
    denied.check(&shown)?;
    // The walk visits parents before their children, but children must be deleted first, so reverse the order.
    paths.reverse();
    let mut deleted = 0;
    while deleted < paths.len() {
        let txn = &paths[deleted..deleted + txn_len(&paths[deleted..], batch)];
        if let Err((index, error)) = client.delete_all(txn) {
            let path = shown(index.and_then(|index| txn.get(index)).map_or(root, String::as_str));
            let error = ShellError::on(error, Target::Write(path));
            return Err(if deleted == 0 {
                error
            } else {
                ShellError::PartlyDeleted {
                    deleted,
                    total: paths.len(),
                    error: Box::new(error),
                }
            });
        }
        deleted += txn.len();
    }
    Ok(deleted)
}

/// Returns how many of the paths fit in the next transaction; always at least 1.
fn txn_len(paths: &[String], batch: usize) -> usize {
    let mut bytes = 0;
    let fit = paths
        .iter()
        .take(batch)
        .take_while(|path| {
            bytes += path.len() + DELETE_BYTES;
            bytes <= TXN_BYTES_MAX
        })
        .count();
    fit.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_are_bounded_in_nodes_and_bytes() {
        let short = vec!["/a".to_owned(); 2500];
        assert_eq!(txn_len(&short, 1000), 1000);
        assert_eq!(txn_len(&short[..7], 1000), 7);
        let long = vec!["x".repeat(100_000); 20];
        assert_eq!(txn_len(&long, 1000), 5);
        assert_eq!(txn_len(&["x".repeat(1_000_000)], 1000), 1);
    }
}
