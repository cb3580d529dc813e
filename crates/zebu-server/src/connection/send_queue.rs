//! Bounds the bytes that all sockets hold for their clients, which the kernel charges to the memory limit.
//!
//! A socket keeps each byte until the client has acknowledged it. On a full link, that is over 100 KiB for each connection.
//! `TCP_NOTSENT_LOWAT` does not cover bytes on their way, and `SO_SNDBUF` would slow a socket down for good. So a write first
//! pays for its bytes from a common pool, and the kernel is asked how many of them have left.
//!
//! The second half of the pool is only for bytes that will leave soon, so slow clients cannot use it up.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use socket2::Socket;
use zebu_node::MemoryShares;

use super::kernel;

/// Each socket may hold this much without the pool, so that no connection depends on the others to make progress.
const OWN_BYTES: usize = 8 << 10;
/// A shorter piece of a long write is not worth a segment.
const PIECE_BYTES_MIN: usize = OWN_BYTES / 2;
/// A write pays before it knows how much the socket takes, so it asks for no more than this.
const PIECE_BYTES_MAX: usize = 1 << 20;
/// The kernel does not report acknowledgments. A held write is tried again after 1 ms, and then ever later, up to this time.
const RETRY_MAX: Duration = Duration::from_millis(32);

/// What the kernel knows about a socket.
pub(crate) trait Gauge {
    /// Returns the bytes that the socket has taken, and that its peer has not acknowledged.
    fn unacknowledged(&self) -> usize;

    /// Returns how many bytes the peer has room for and the link delivers in a tenth of a second, if that is known.
    fn reach(&self) -> Option<usize>;
}

/// What all send queues share.
#[derive(Default)]
pub(crate) struct SendPool {
    /// 0 without a memory limit.
    max: AtomicUsize,
    drawn: AtomicUsize,
}

/// The send queue of one socket.
#[derive(Default)]
pub(crate) struct SendQueue {
    /// The most that the socket can hold now: its content at the last look, and what was written since.
    bytes: usize,
    /// The queue's part of the pool.
    drawn: usize,
    /// The time until the next attempt, if the last write was held.
    retry: Option<Duration>,
    is_released: bool,
}

impl SendPool {
    pub(crate) fn resize(&self, memory: MemoryShares) {
        let max = if memory.is_limited() { memory.sent_bytes() } else { 0 };
        self.max.store(max.try_into().unwrap_or(usize::MAX), Ordering::Relaxed);
    }

    pub(crate) fn is_bounded(&self) -> bool {
        self.max.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn drawn(&self) -> usize {
        self.drawn.load(Ordering::Relaxed)
    }

    pub(crate) fn is_scarce(&self) -> bool {
        self.drawn() > self.max.load(Ordering::Relaxed) / 4
    }
}

impl SendQueue {
    /// Returns how many of `wanted` bytes may be written now. Call [`SendQueue::note_written`] after the write.
    pub(crate) fn allow(&mut self, wanted: usize, pool: &SendPool, socket: &impl Gauge) -> usize {
        let waited = self.retry.take();
        if self.is_released || self.bytes + wanted <= OWN_BYTES + self.drawn {
            return wanted;
        }
        self.bytes = socket.unacknowledged();
        let needed = (self.bytes + wanted.min(PIECE_BYTES_MAX)).saturating_sub(OWN_BYTES);
        // A queue grows to half of what the others leave. Busy queues thus approach equal parts, and leave one for a newcomer.
        let part_of = |max: usize| (max + self.drawn).saturating_sub(pool.drawn()) / 2;
        let max = pool.max.load(Ordering::Relaxed);
        let most = match part_of(max / 2) {
            modest if needed <= modest => modest,
            modest => socket
                .reach()
                .unwrap_or(usize::MAX)
                .clamp(modest, part_of(max).max(modest)),
        };
        let held = self.drawn.min(self.bytes.saturating_sub(OWN_BYTES));
        self.draw(needed.min(most).max(held), pool);
        let allowed = (OWN_BYTES + self.drawn).saturating_sub(self.bytes).min(wanted);
        if allowed >= wanted.min(PIECE_BYTES_MIN) {
            return allowed;
        }
        self.retry = Some(waited.map_or(Duration::from_millis(1), |waited| RETRY_MAX.min(2 * waited)));
        0
    }

    /// Counts what the socket has taken, and returns the rest of the allowance.
    pub(crate) fn note_written(&mut self, bytes: usize, pool: &SendPool) {
        self.bytes += bytes;
        self.draw(self.drawn.min(self.bytes.saturating_sub(OWN_BYTES)), pool);
    }

    /// Returns to the pool what the client has acknowledged since the last write.
    pub(crate) fn settle(&mut self, pool: &SendPool, socket: &impl Gauge) {
        if self.has_drawn() {
            self.bytes = socket.unacknowledged();
            self.note_written(0, pool);
        }
    }

    /// Returns the queue's part of the pool, because the connection has ended.
    pub(crate) fn release(&mut self, pool: &SendPool) {
        self.is_released = true;
        self.draw(0, pool);
    }

    pub(crate) const fn has_drawn(&self) -> bool {
        self.drawn > 0
    }

    /// Returns how long to wait before the next write, if the last one was held.
    pub(crate) const fn retry(&self) -> Option<Duration> {
        self.retry
    }

    fn draw(&mut self, bytes: usize, pool: &SendPool) {
        let before = std::mem::replace(&mut self.drawn, bytes);
        if bytes > before {
            pool.drawn.fetch_add(bytes - before, Ordering::Relaxed);
        } else if bytes < before {
            let total = pool.drawn.fetch_sub(before - bytes, Ordering::Relaxed);
            assert!(total >= before, "the pool holds the part of each queue");
        }
    }
}

impl Gauge for Socket {
    fn unacknowledged(&self) -> usize {
        kernel::unacknowledged(self)
    }

    fn reach(&self) -> Option<usize> {
        kernel::reach(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMORY: MemoryShares = MemoryShares::of(64 << 20);

    /// A socket that holds these bytes, and whose reach is not known.
    impl Gauge for usize {
        fn unacknowledged(&self) -> usize {
            *self
        }

        fn reach(&self) -> Option<usize> {
            None
        }
    }

    /// A socket that holds these bytes, and has this reach.
    impl Gauge for [usize; 2] {
        fn unacknowledged(&self) -> usize {
            self[0]
        }

        fn reach(&self) -> Option<usize> {
            Some(self[1])
        }
    }

    fn pool() -> SendPool {
        let pool = SendPool::default();
        pool.resize(MEMORY);
        pool
    }

    /// Writes as much as is allowed to a socket that holds `held` bytes, and that sends nothing.
    fn fill(queue: &mut SendQueue, pool: &SendPool, mut held: usize) -> usize {
        while let allowed @ 1.. = queue.allow(100_000, pool, &held) {
            queue.note_written(allowed, pool);
            held += allowed;
        }
        queue.note_written(0, pool);
        held
    }

    #[test]
    fn sockets_that_send_nothing_hold_the_pool_and_their_own_bytes() {
        let pool = pool();
        let mut queues = Vec::from_iter((0..1000).map(|_| SendQueue::default()));
        let held = Vec::from_iter(queues.iter_mut().map(|queue| fill(queue, &pool, 0)));
        assert!(held[0] > 2 << 20 && held.iter().all(|bytes| *bytes >= OWN_BYTES));
        assert!(held.iter().sum::<usize>() as u64 <= MEMORY.sent_bytes() + 1000 * OWN_BYTES as u64);
        queues[0].settle(&pool, &0);
        assert!(fill(&mut queues[999], &pool, held[999]) > 1 << 20);
        queues.iter_mut().for_each(|queue| queue.release(&pool));
        assert_eq!(pool.drawn(), 0);
    }

    #[test]
    fn clients_that_stand_still_leave_half_of_the_pool() {
        let (pool, mut healthy) = (pool(), SendQueue::default());
        for mut queue in (0..1000).map(|_| SendQueue::default()) {
            let allowed = queue.allow(500_000, &pool, &[0, 0]);
            queue.note_written(allowed, &pool);
        }
        assert!(pool.drawn() as u64 <= MEMORY.sent_bytes() / 2);
        assert_eq!(healthy.allow(500_000, &pool, &[0, 500_000]), 500_000);
    }

    #[test]
    fn busy_sockets_approach_equal_parts() {
        let (pool, mut queues) = (pool(), [(); 10].map(|()| SendQueue::default()));
        let mut held = [0; 10];
        for _ in 0..20 {
            held = queues.each_mut().map(|queue| {
                queue.settle(&pool, &0);
                fill(queue, &pool, 0)
            });
        }
        assert!(
            held.iter().all(|bytes| bytes.abs_diff(held[0]) < held[0] / 4),
            "{held:?}"
        );
    }

    #[test]
    fn held_write_is_tried_ever_later_until_it_passes() {
        let (pool, mut queue) = (pool(), SendQueue::default());
        let held = fill(&mut queue, &pool, 0);
        let mut attempt = |held| {
            let allowed = queue.allow(10_000, &pool, &held);
            (allowed, queue.retry().map(|wait| wait.as_millis()))
        };
        assert_eq!(
            [held; 6].map(&mut attempt),
            [2, 4, 8, 16, 32, 32].map(|ms| (0, Some(ms)))
        );
        assert_eq!(attempt(0), (10_000, None));
    }
}
