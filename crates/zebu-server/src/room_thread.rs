//! The thread that measures free space on the server's disks.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;

use crate::shared::Shared;
use crate::thread::guarded;

/// Handle to the thread that measures free disk space. Dropping it stops the thread.
pub(crate) struct RoomThread {
    stop: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl RoomThread {
    /// Measures free space once, then starts the thread. Returns `None` if there is no disk space reserve.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn start(shared: &Arc<Shared>) -> std::io::Result<Option<Self>> {
        if !shared.disk_room.is_measured() {
            return Ok(None);
        }
        let mut pause = shared.disk_room.measure_disks();
        let (stop, stopped) = sync_channel(0);
        let of_thread = shared.clone();
        let thread = guarded(shared, "zebu-room", move || {
            let shared = of_thread;
            while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                let was_low = shared.disk_room.is_low();
                pause = shared.disk_room.measure_disks();
                if shared.disk_room.is_low() != was_low {
                    // Free disk space has become low, or has recovered. Wake the node thread so that it notices: it
                    // checks for low disk space after each batch of events.
                    shared.queue.wake();
                }
            }
        })?;
        Ok(Some(Self {
            stop: Some(stop),
            thread: Some(thread),
        }))
    }
}

impl Drop for RoomThread {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // Ignore a panic in the thread, because `guarded` has already reported it.
            let _ = thread.join();
        }
    }
}
