//! Passes snapshot requests from the admin port to the node thread.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use zebu_store::SnapshotFile;

/// Receives the snapshot file, or the reason the snapshot failed.
pub(crate) type Asker = oneshot::Sender<Result<SnapshotFile, String>>;

/// A request for a snapshot.
pub(crate) struct Request {
    pub(crate) asker: Asker,
    /// Signals that the snapshot has begun.
    pub(crate) begun: oneshot::Sender<()>,
}

/// Snapshot requests that the node thread has not handled yet.
#[derive(Default)]
pub(crate) struct SnapshotRequests {
    waiting: Mutex<Vec<Request>>,
    /// Whether `waiting` may contain requests. Lets the node thread check for requests without taking the lock.
    is_any: AtomicBool,
}

impl SnapshotRequests {
    pub(crate) fn add(&self, request: Request) {
        self.waiting.lock().push(request);
        self.is_any.store(true, Ordering::Release);
    }

    /// Returns whether requests may be waiting.
    fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Acquire)
    }

    /// Removes and returns one snapshot request. Discards requests whose sender is no longer waiting.
    pub(crate) fn take(&self) -> Option<Request> {
        if !self.is_any() {
            return None;
        }
        let mut waiting = self.waiting.lock();
        waiting.retain(|request| !request.begun.is_closed());
        let request = waiting.pop();
        self.is_any.store(!waiting.is_empty(), Ordering::Release);
        request
    }
}
