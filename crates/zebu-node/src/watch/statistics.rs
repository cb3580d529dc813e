//! How many watches a server has, and how many have fired.

/// Data watch statistics, as reported by the `wchs` four-letter command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchTotals {
    /// Number of connections with data watches.
    pub connections: usize,
    /// Number of paths with data watches. Paths watched only by closed connections are included until
    /// `WatchTable::sweep` removes them.
    pub paths: usize,
    /// Number of data watches. If a connection has several on the same path, they count as one.
    pub watches: usize,
}

/// Number of watches fired since the table was created or `WatchTable::reset_fired` was called. This includes watches
/// whose clients were not permitted to receive the event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchesFired {
    /// A node was created.
    pub created: Fired,
    /// A node was deleted.
    pub deleted: Fired,
    /// A node's data changed.
    pub changed: Fired,
    /// A node's list of children changed.
    pub children: Fired,
}

/// Statistics about the watches fired by one kind of event. Events that fired no watch are not included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fired {
    /// Number of events.
    pub events: u64,
    /// Total number of watches fired by all events of this kind.
    pub watches: u64,
    /// Smallest number of watches fired by a single event.
    pub min: u64,
    /// Largest number of watches fired by a single event.
    pub max: u64,
}

impl Fired {
    pub(super) fn add(&mut self, watches: u64) {
        self.min = if self.events == 0 {
            watches
        } else {
            self.min.min(watches)
        };
        self.max = self.max.max(watches);
        self.events += 1;
        self.watches += watches;
    }
}
