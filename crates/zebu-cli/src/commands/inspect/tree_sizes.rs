//! Computes the descendant count and total subtree size of each node in a snapshot.

use zebu_store::SnapshotFile;

use super::InspectError;
use super::snapshot::{is_below, names};
use crate::common::snapshot::{Part, read};

/// A node and everything below it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Subtree {
    /// Path of the node. Empty for the root.
    pub(super) path: String,
    /// Number of nodes above this node.
    pub(super) depth: usize,
    /// Number of nodes below this node.
    pub(super) descendants: i64,
    /// Total data length of this node and all its descendants.
    pub(super) bytes: i64,
}

/// Returns the subtree totals for every node in a snapshot, ordered so that each node is directly followed by its
/// descendants.
///
/// # Errors
/// If the snapshot is damaged.
pub(super) fn subtrees(file: &SnapshotFile) -> Result<Vec<Subtree>, InspectError> {
    let mut nodes = Vec::new();
    read::<InspectError>(file, &mut |part| {
        if let Part::Node(node) = part {
            nodes.push(Subtree {
                path: node.path.as_ref().to_owned(),
                depth: 0,
                descendants: 0,
                bytes: node
                    .data
                    .map_or(0, |data| i64::try_from(data.len()).unwrap_or(i64::MAX)),
            });
        }
        Ok(())
    })?;
    nodes.sort_by(|a, b| names(&a.path).cmp(names(&b.path)));
    // Indexes of the current node's ancestors, starting with the root.
    let mut above: Vec<usize> = Vec::new();
    for index in 0..nodes.len() {
        while above
            .pop_if(|parent| !is_below(&nodes[index].path, &nodes[*parent].path))
            .is_some()
        {}
        nodes[index].depth = above.len();
        let bytes = nodes[index].bytes;
        for parent in &above {
            nodes[*parent].descendants += 1;
            nodes[*parent].bytes += bytes;
        }
        above.push(index);
    }
    Ok(nodes)
}
