//! Passes work between the node and the threads that serve connections, with one wake-up for many connections.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::connection::conn::ConnHandle;
use crate::connection::limits::Limits;
use crate::state::events::{NodeEvent, NodeQueue};

/// Maximum number of connection threads. More would not help, because the node thread would be the bottleneck.
const WORKERS_MAX: usize = 8;
/// Number of sockets that a courier writes to before its thread reads again. This takes less than a millisecond, even
/// if one change triggers the watches of 100,000 clients.
const WRITTEN_AT_ONCE_MAX: usize = 64;

/// One courier for each thread that serves connections.
pub(crate) struct Couriers(Box<[Courier]>);

/// A task on a connection thread. It writes the node's output to the thread's sockets, and wakes the node thread for the
/// thread's requests. Tasks run in the order in which they were woken, so the courier runs when all sockets that were
/// readable together have been read.
#[derive(Default)]
struct Courier {
    /// Connections that have output to write.
    noted: Mutex<VecDeque<ConnHandle>>,
    /// Whether an event was queued without waking the node thread.
    must_ring: AtomicBool,
    has_work: Notify,
}

impl Couriers {
    /// Creates one courier for each core.
    pub(crate) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self((0..cores.min(WORKERS_MAX)).map(|_| Courier::default()).collect())
    }

    /// Returns the number of threads that serve connections.
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Queues an event of one of `worker`'s connections for the node.
    pub(crate) fn submit(&self, queue: &NodeQueue, worker: usize, event: NodeEvent) {
        if queue.push_quietly(event) {
            let courier = &self.0[worker];
            courier.must_ring.store(true, Ordering::Release);
            courier.has_work.notify_one();
        }
    }

    /// Empties `noted`, and lets the threads of these connections write their output.
    pub(crate) fn hand_over(&self, noted: &mut Vec<ConnHandle>) {
        for (worker, courier) in self.0.iter().enumerate() {
            let mut own = noted.extract_if(.., |conn| conn.worker == worker).peekable();
            if own.peek().is_some() {
                courier.noted.lock().extend(own);
                courier.has_work.notify_one();
            }
        }
    }

    /// Does the work of `worker`'s courier, forever.
    pub(crate) async fn run(&self, worker: usize, queue: &NodeQueue, limits: &Limits) {
        let courier = &self.0[worker];
        let mut portion = Vec::with_capacity(WRITTEN_AT_ONCE_MAX);
        loop {
            if courier.must_ring.swap(false, Ordering::AcqRel) {
                queue.ring();
            }
            let has_more = courier.take_portion(&mut portion);
            for conn in portion.drain(..) {
                conn.send_noted(|outbox| outbox.flush(limits));
            }
            match has_more {
                true => tokio::task::yield_now().await,
                false => courier.has_work.notified().await,
            }
        }
    }
}

impl Courier {
    /// Moves the next connections into `portion`, and returns whether more are waiting. Behind a long backlog, half of
    /// the portion comes from the back: new replies are sent promptly, and the backlog still shrinks.
    fn take_portion(&self, portion: &mut Vec<ConnHandle>) -> bool {
        let mut noted = self.noted.lock();
        let len = noted.len();
        if len <= WRITTEN_AT_ONCE_MAX {
            portion.extend(noted.drain(..));
            noted.shrink_to(16 * WRITTEN_AT_ONCE_MAX);
            return false;
        }
        portion.extend(noted.drain(len - WRITTEN_AT_ONCE_MAX / 2..));
        portion.extend(noted.drain(..WRITTEN_AT_ONCE_MAX / 2));
        true
    }
}
