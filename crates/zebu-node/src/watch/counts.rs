//! Counts the watches of each connection by kind.

use super::{List, Modes, PERSISTENT, WatchTable};
use crate::connection::{ConnId, Connection};

/// The watches of a connection. A persistent watch counts once, and includes one-time watches on the same path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchCounts {
    /// One-time watches on the data or the existence of a node.
    pub data: usize,
    /// One-time watches on children.
    pub children: usize,
    /// Persistent watches that are not recursive.
    pub persistent: usize,
    /// Persistent recursive watches.
    pub recursive: usize,
}

impl WatchCounts {
    /// Returns the sum of all kinds.
    #[must_use]
    pub const fn total(&self) -> usize {
        self.data + self.children + self.persistent + self.recursive
    }
}

/// What is counted for a connection.
#[derive(Default)]
pub(super) struct Kinds {
    /// By [`List`]. A persistent watch has a record for data and one for children.
    pub(super) records: [usize; 3],
    persistent: usize,
}

impl<C: Connection> WatchTable<C> {
    /// Returns the watches of a connection.
    #[must_use]
    pub fn counts_of(&self, conn: ConnId) -> WatchCounts {
        let watching = self.find_conn(conn).and_then(|conn| self.connections.get(conn));
        watching.map_or_else(WatchCounts::default, |watching| {
            let Kinds { records, persistent } = watching.kinds;
            WatchCounts {
                data: records[List::Data as usize].saturating_sub(persistent),
                children: records[List::Child as usize].saturating_sub(persistent),
                persistent,
                recursive: records[List::Recursive as usize],
            }
        })
    }

    /// Notes that a client has changed the modes of a record. Events never remove the persistent mode.
    #[inline]
    pub(super) fn count_persistent(&mut self, conn: u32, list: List, [before, after]: [Modes; 2]) {
        if (before ^ after) & PERSISTENT != 0
            && list == List::Data
            && let Some(watching) = self.connections.get_mut(conn)
        {
            match after & PERSISTENT {
                0 => watching.kinds.persistent -= 1,
                _ => watching.kinds.persistent += 1,
            }
        }
    }
}
