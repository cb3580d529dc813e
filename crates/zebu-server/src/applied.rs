//! The state that results from all transactions applied so far. Reads are served from this state.

use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use zebu_node::Replica;
use zebu_tree::Tree;

/// The replica (the result of all transactions applied so far) behind a lock, plus a generation number for its tree.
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
    /// locked. Work that releases the lock between steps must not continue if the number has changed.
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
