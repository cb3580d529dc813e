//! Allows only one slow four-letter command of each kind to run at a time.

use std::sync::Arc;

use tokio::sync::Semaphore;

/// Locks for slow four-letter commands, one for each kind.
pub(crate) struct WordTurns {
    /// Held while a four-letter command reads the file system, so that only one such command runs at a time.
    pub(crate) files: Arc<Semaphore>,
    /// Lock for four-letter commands that list connections, sessions or watches.
    pub(crate) listings: Arc<Semaphore>,
}

impl WordTurns {
    /// Allows only one slow four-letter command of each kind (file system reads, or long lists) to run at a time. Each
    /// kind then uses at most one core, and `mntr` never waits for a slow command such as `dump`.
    pub(crate) fn new() -> Self {
        Self {
            files: Arc::new(Semaphore::new(1)),
            listings: Arc::new(Semaphore::new(1)),
        }
    }
}
