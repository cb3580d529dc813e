//! The applied state, which is used to serve reads.

use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use zebu_node::Replica;
use zebu_tree::Tree;

/// The applied state and its lock, with a generation number for its tree.
pub(crate) struct Applied {
    replica: RwLock<Replica>,
    tree_generation: AtomicU64,
}

impl Applied {
    pub(crate) const fn new(replica: Replica) -> Self {
        Self {
            replica: RwLock::new(replica),
            tree_generation: AtomicU64::new(0),
        }
    }

    /// Returns the tree's generation number, which changes whenever the tree is replaced. Call this with the replica
    /// locked. Work started on one generation cannot continue on a later one.
    pub(crate) fn tree_generation(&self) -> u64 {
        self.tree_generation.load(Ordering::Acquire)
    }

    /// Replaces the tree, and returns the previous one.
    pub(crate) fn replace_tree(&self, tree: Tree) -> Tree {
        let mut replica = self.replica.write();
        self.tree_generation.fetch_add(1, Ordering::AcqRel);
        replica.replace(tree)
    }
}

impl Deref for Applied {
    type Target = RwLock<Replica>;

    fn deref(&self) -> &RwLock<Replica> {
        &self.replica
    }
}
