//! Visits a subtree of this server's tree, and bounds the work on whole subtrees.

use std::sync::Arc;

use serde::Serialize;
use zebu_client::subtree::Changes;
use zebu_client::subtree::steady::{Count, FirstLook, Listing, LiveTree};
use zebu_client::{ClientError, child_path, subtree};
use zebu_http::Request;
use zebu_node::Buffer;
use zebu_proto::{ErrorCode, Stat};
use zebu_tree::{NodeView, Tree};

use super::caller::Caller;
use super::{Console, Refusal, children, nodes};
use crate::state::shared::Shared;

/// The memory for the work on one subtree, if there is no memory limit.
const ROOM_BYTES_MAX: usize = 128 << 20;

/// How large a subtree may be.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Limits {
    /// The size of a file, and of all paths of a delete. An upload holds its file, its nodes, and those that it replaces.
    pub(super) bytes: usize,
    /// The nodes of a download, so few that they fit into an upload.
    pub(super) nodes: usize,
    /// The nodes of a delete, each of which takes 256 bytes and four copies of its path.
    pub(super) deleted_nodes: usize,
    #[serde(skip)]
    pub(super) room_bytes: usize,
}

impl Limits {
    pub(super) fn of(shared: &Shared) -> Self {
        let room_bytes = shared.memory.shares.get().within(Buffer::LongFrames, ROOM_BYTES_MAX);
        Self {
            bytes: room_bytes / 8,
            nodes: room_bytes / 4096,
            deleted_nodes: room_bytes / 512,
            room_bytes,
        }
    }

    /// Waits until no other subtree is worked on and there is room, which stays reserved until the result is dropped.
    pub(super) async fn reserve(self, shared: &Arc<Shared>, console: &Console) -> impl Send + 'static {
        // Only one visitor at a time queues with the long requests of clients.
        let turn = console.subtree_turn.clone().acquire_owned().await;
        (
            turn,
            shared.clients.limits.rooms.long_frames.reserve(self.room_bytes).await,
        )
    }
}

/// Yields a node, and then the subtree of each child in the order of their names. The tree is locked for one node at a time,
/// so the result is not a snapshot, unless [`Walk::confirm`] says so. `/zookeeper` is left out of `/`.
pub(super) struct Walk<'a> {
    shared: &'a Shared,
    caller: &'a Caller,
    root: &'a str,
    /// The known paths that have not been visited, the next one last.
    stack: Vec<String>,
    /// How many more nodes, and bytes of their paths, may be found. `None` once there are too many.
    left: Option<(usize, usize)>,
    /// The visited nodes, if the walk is to be confirmed.
    first: Option<FirstLook>,
}

impl<'a> Walk<'a> {
    pub(super) fn new(shared: &'a Shared, caller: &'a Caller, root: &'a str, nodes_max: usize, limits: Limits) -> Self {
        Self {
            shared,
            caller,
            root,
            stack: vec![root.to_owned()],
            left: nodes_max.checked_sub(1).map(|nodes| (nodes, limits.bytes)),
            first: None,
        }
    }

    /// Makes the walk remember what [`Walk::confirm`] needs, unless the visitor accepts a mix of several states.
    pub(super) fn steady(self, changes: Changes) -> Self {
        let first = (changes == Changes::Refused).then(FirstLook::default);
        Self { first, ..self }
    }

    /// Checks that the visited nodes were all as visited at one moment.
    pub(super) fn confirm(self) -> Result<(), Refusal> {
        Ok(self
            .first
            .map_or(Ok(()), |first| first.confirm(&OwnTree(self.shared)))?)
    }

    /// Returns whether the walk has ended early, because the subtree is too large.
    pub(super) const fn is_cut(&self) -> bool {
        self.left.is_none()
    }

    /// Returns what `visit` makes of the next node. The caller must be permitted to read all nodes.
    pub(super) fn next<T>(
        &mut self,
        visit: impl FnOnce(&Tree, &str, &NodeView<'_>) -> Result<T, Refusal>,
    ) -> Result<Option<T>, Refusal> {
        while let Some(path) = self.stack.pop().filter(|_| !self.is_cut()) {
            let replica = nodes::serving(self.shared)?;
            let node = match replica.tree().node(&path) {
                None if path == self.root => return Err(ErrorCode::NoNode.into()),
                Some(node) if !(self.root == "/" && subtree::is_reserved(&path)) => node,
                _ => continue,
            };
            if !self.caller.may_read(&node) {
                return Err(Refusal::forbidden(format!(
                    "The ACL of {path} does not allow you to read it."
                )));
            }
            let (made, has_children) = (visit(replica.tree(), &path, &node)?, node.children_count() > 0);
            if let Some(first) = &mut self.first {
                first.push(path.clone(), node.stat());
            }
            drop(replica);
            if has_children {
                self.push_children(&path)?;
            }
            return Ok(Some(made));
        }
        Ok(None)
    }

    fn push_children(&mut self, path: &str) -> Result<(), Refusal> {
        let known = self.stack.len();
        let listed = children::for_each(self.shared, self.caller, path, |name| {
            let cost = path.len() + 1 + name.len();
            let take = |(nodes, bytes): (usize, usize)| nodes.checked_sub(1).zip(bytes.checked_sub(cost));
            self.left = self.left.and_then(take);
            self.stack.extend(self.left.map(|_| child_path(path, name)));
        });
        self.stack[known..].sort_unstable_by(|one, other| other.cmp(one));
        match listed {
            // The node has been deleted since its visit.
            Err(refusal) if refusal.is(ErrorCode::NoNode) => Ok(()),
            listed => listed,
        }
    }
}

/// Returns whether the parameter `mixed` accepts changes of a subtree while it is read.
pub(super) fn changes_of(request: &Request) -> Result<Changes, Refusal> {
    Ok(match nodes::switch(request, "mixed")? {
        true => Changes::Accepted,
        false => Changes::Refused,
    })
}

/// This server's tree, which is locked for one node at a time.
struct OwnTree<'a>(&'a Shared);

impl OwnTree<'_> {
    fn look<T>(&self, paths: &[&str], read: fn(NodeView<'_>) -> T) -> Vec<Option<T>> {
        Vec::from_iter(
            paths
                .iter()
                .map(|path| self.0.replica.read().tree().node(path).map(read)),
        )
    }
}

impl LiveTree for OwnTree<'_> {
    fn stats(&self, paths: &[&str]) -> Result<Vec<Option<Stat>>, ClientError> {
        Ok(self.look(paths, |node| node.stat()))
    }

    fn census(&self, parents: &[&str], root: &str) -> Result<(Vec<Listing>, Option<Count>), ClientError> {
        let lists = self.look(parents, |node| {
            (node.children().map(String::from).collect(), node.stat())
        });
        let replica = self.0.replica.read();
        let below = |path| replica.tree().lasting_descendants(path);
        let reserved = (root == "/").then(|| below(subtree::RESERVED)).flatten();
        let count = below(root).map(|count| count - reserved.map_or(0, |below| below + 1));
        Ok((lists, count.map(Count::Lasting)))
    }
}
