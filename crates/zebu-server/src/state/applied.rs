//! The state that results from all transactions applied so far. Reads are served from this state.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use zebu_node::{Deadlines, Replica};
use zebu_tree::Tree;

/// This server's copy of the data, protected by a lock. It reflects every transaction applied so far. A generation
/// counter increases whenever the whole tree is replaced.
pub(crate) struct Applied {
    replica: RwLock<Replica>,
    tree_generation: AtomicU64,
    /// The replica's deadlines and leases, for use without its lock.
    pub(crate) deadlines: Arc<Deadlines>,
}

impl Applied {
    pub(crate) fn new(replica: Replica) -> Self {
        Self {
            deadlines: replica.deadlines().clone(),
            replica: RwLock::new(replica),
            tree_generation: AtomicU64::new(0),
        }
    }

    /// Returns the tree's generation number, which changes whenever the whole tree is replaced. The caller must hold
    /// the replica lock. A task that releases the lock between steps must check the generation after relocking, and
    /// stop if the tree has been replaced.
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
