//! Decides what a server does when disk space or memory runs short.
//!
//! The host measures, and the functions here decide: [`DiskState`] about snapshots, purges and refusals, and
//! [`MemoryShares`] about the use of a limited amount of memory. The result for the `Node` is a [`Room`].

mod allowance;
mod buffers;
mod disk;
mod memory;
mod pool;
mod sockets;

pub use zebu_proto::quorum::Shortage;

pub(crate) use self::allowance::Allowance;
pub use self::buffers::Buffer;
pub use self::disk::{DiskState, SinceSnapshot, Volume};
pub use self::memory::{MemoryShares, MemoryUse};
pub use self::pool::{Advance, Pace, Pool, TicketId, Wish};

/// The room that a server has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// What the disks lack. Never [`Shortage::Memory`].
    pub disk: Shortage,
    /// Whether the tree must not grow.
    pub lacks_memory: bool,
    /// Bytes by which the process can grow before it lacks memory.
    pub spare_memory_bytes: u64,
    /// Bytes that can be logged before only the reserve is left. All batches that were passed to
    /// [`Host::log`](crate::Host::log) have been subtracted.
    pub log_bytes: u64,
    /// Bytes of disk space and of memory that small writes can take in spite of a shortage.
    pub cleanup_bytes: u64,
    /// Whether the next snapshot waits for a transaction. See [`DiskState::wants_renewal`].
    pub wants_txn: bool,
    /// Whether the leader's tree did not fit, and another attempt would be too early.
    pub lacks_room_for_tree: bool,
    /// Whether a standalone server refuses deletes too during a shortage, because they would not last.
    pub refuses_deletes: bool,
}

impl Room {
    /// No shortage of any kind, and nothing set aside for one.
    pub const PLENTY: Self = Self {
        disk: Shortage::None,
        lacks_memory: false,
        spare_memory_bytes: u64::MAX,
        log_bytes: u64::MAX,
        cleanup_bytes: 0,
        wants_txn: false,
        lacks_room_for_tree: false,
        refuses_deletes: false,
    };

    /// Returns the worse of the shortages of disk space and memory.
    #[must_use]
    pub fn shortage(&self) -> Shortage {
        match self.lacks_memory {
            true => self.disk.max(Shortage::Memory),
            false => self.disk,
        }
    }

    /// Returns whether a server without a role may take one. Doing so writes epochs and history to the disk.
    #[must_use]
    pub fn may_join(&self) -> bool {
        self.disk < Shortage::Exhausted && !self.lacks_room_for_tree
    }
}
