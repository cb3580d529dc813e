//! Limits the total memory used by all connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use zebu_node::{Buffer, MemoryShares, Pool, SHARED_BYTES_MIN};

use crate::base::clock::Clock;
use crate::connection::backlog::EventStore;
use crate::connection::room::Room;
use crate::connection::send_queue::SendPool;
use crate::connection::shared_lists::SharedLists;
use crate::connection::window::WindowPool;

/// Number of requests that an idle connection may submit together above `globalOutstandingLimit`. Larger batches save
/// no further work.
const BATCH_REQUESTS: usize = 128;
/// Memory overhead counted for each pending request, in bytes. It covers the request's queue entry, transaction and log
/// record. A request frame can be as small as 8 bytes, so frame sizes alone would badly underestimate memory use.
pub(crate) const REQUEST_BYTES: usize = 512;
/// Maximum size of a connection's unsent replies. When it is exceeded, the server stops reading from the connection.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// A stricter version of [`UNSENT_BYTES_MAX`]. It applies while the unsent replies of all connections together take more
/// than two thirds of [`Buffer::Replies`].
const UNSENT_BYTES_MAX_UNDER_PRESSURE: usize = 4 << 10;
/// A connection's unsent bytes count toward the server-wide total only if they exceed this threshold, which is rare. A
/// reply up to this size never waits for memory.
pub(crate) const UNSENT_BYTES_COUNTED_MIN: usize = 16 << 10;
/// A connection that takes fewer bytes than this between two periodic checks counts as not reading. It is closed for that
/// only if its replies [endanger the process](Limits::endangers).
pub(crate) const PROGRESS_BYTES_MIN: u64 = 16 << 10;
/// The server closes a connection that has more than this many bytes of unsent replies from the node thread, which
/// cannot wait for a client. Node data shared with the tree does not count.
const UNSENT_BYTES_HARD_MAX: usize = 64 << 20;
/// A stricter version of [`UNSENT_BYTES_HARD_MAX`]. It applies while the unsent replies of all connections together
/// exceed [`Buffer::Replies`], and [endanger the process](Limits::endangers).
const UNSENT_BYTES_HARD_MAX_UNDER_PRESSURE: usize = 64 << 10;
/// A connection may read up to this many bytes of a request frame without reserving memory. Small requests therefore
/// get through even when the memory budget for large frames is used up.
pub(crate) const PARTIAL_BYTES_MIN: usize = 16 << 10;

/// Tracks the memory held by all connections, and decides whether they may use more.
pub(crate) struct Limits {
    requests_max: usize,
    /// Above a quarter of it, a connection can have only one batch in flight, and above three quarters one request. At the
    /// limit, the server reads from no connection.
    in_flight_bytes_max: Bound,
    unsent_bytes_max: Bound,
    /// The size of [`Rooms::replies`].
    unsent_bytes_hard_max: Bound,
    partial_bytes_max: Bound,
    event_bytes_max: Bound,
    /// Server-wide maximum number of requests in flight (`request_throttle_max_requests`). Once it is reached, every
    /// connection has to wait, even those with no request in flight.
    throttle_max: Option<usize>,
    /// Maximum time before a throttled connection checks the limits again (`request_throttle_stall_time`).
    stall: Duration,
    pub(crate) large: LargeRequests,
    requests: AtomicUsize,
    request_bytes: AtomicUsize,
    /// Total size of the unsent replies, excluding node data that they reference in the tree instead of copying.
    unsent_bytes: Arc<AtomicUsize>,
    /// The lists among `unsent_bytes`.
    pub(super) lists: SharedLists,
    pub(crate) windows: WindowPool,
    pub(crate) sent: SendPool,
    /// Total size of the node data that unsent replies reference in the tree instead of copying. This data costs extra
    /// memory only if the node changes before the reply is sent.
    shared_bytes: AtomicUsize,
    /// Size of the overwritten or deleted node data that unsent replies still keep in memory. Measured periodically.
    replaced_bytes: Arc<AtomicUsize>,
    partial_bytes: AtomicUsize,
    /// Memory of the unsent watch events.
    event_bytes: Arc<AtomicUsize>,
    pub(crate) rooms: Rooms,
    waiters: AtomicUsize,
    below: Notify,
}

/// The buffers in which a large transfer reserves all its memory before it begins, so that it can always finish.
pub(crate) struct Rooms {
    pub(crate) frames: Arc<Room>,
    /// For `setWatches` and multiRead requests above `jute.maxbuffer`. One of them could take all the room of the other requests.
    pub(crate) long_frames: Arc<Room>,
    /// For the large frames of clients that have yet to give a required login.
    pub(crate) logins: Arc<Room>,
    /// For compressed blocks and their content. A connection reserves here before it reserves for a frame, and never
    /// the other way round, so no two connections wait for each other.
    pub(crate) blocks: Arc<Room>,
    pub(crate) replies: Arc<Room>,
    /// For the console's requests.
    pub(crate) bodies: Arc<Room>,
    /// Is told when a room gets its first waiter.
    pub(crate) referee: Arc<Notify>,
}

impl Rooms {
    fn new(reply_bytes: Vec<Arc<AtomicUsize>>, clock: Clock) -> Self {
        let referee = Arc::default();
        let room = |pool| Room::new(pool, Vec::new(), clock, &referee);
        Self {
            frames: room(Pool::new(0)),
            long_frames: room(Pool::patient(0)),
            logins: room(Pool::new(0)),
            blocks: room(Pool::new(0)),
            replies: Room::new(Pool::new(0), reply_bytes, clock, &referee),
            bodies: room(Pool::new(0)),
            referee,
        }
    }

    pub(crate) const fn all(&self) -> [&Arc<Room>; 6] {
        [
            &self.frames,
            &self.long_frames,
            &self.logins,
            &self.blocks,
            &self.replies,
            &self.bodies,
        ]
    }

    fn resize(&self, memory: MemoryShares) {
        self.frames.resize(memory.bytes_of(Buffer::Frames));
        self.long_frames.resize(memory.bytes_of(Buffer::LongFrames));
        self.logins.resize(memory.bytes_of(Buffer::Frames) / 8);
        self.blocks.resize(memory.bytes_of(Buffer::Blocks));
        self.replies.resize(memory.bytes_of(Buffer::Replies));
        self.bodies.resize(memory.bytes_of(Buffer::Bodies));
    }
}

/// A number of bytes that follows the memory limit.
struct Bound(AtomicUsize);

impl Bound {
    fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn set(&self, bytes: usize) {
        self.0.store(bytes, Ordering::Relaxed);
    }
}

/// See [`Limits::count_unfinished`].
pub(crate) struct Unfinished {
    total: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// A snapshot of the memory used by all connections.
pub(crate) struct Held {
    /// Number of requests in flight.
    pub(crate) requests: usize,
    /// Total size of the requests in flight, including a fixed overhead per request.
    pub(crate) request_bytes: usize,
    /// Memory of the replies and events not yet sent.
    pub(crate) unsent_bytes: usize,
    /// Bytes held by partially received requests.
    pub(crate) partial_bytes: usize,
    /// Number of connections paused until other connections free up memory.
    pub(crate) waiters: usize,
}

impl Limits {
    pub(crate) fn new(limits: &zebu_config::Limits, throttle: &zebu_config::RequestThrottle, clock: Clock) -> Self {
        let unset = || Bound(0.into());
        let [unsent_bytes, replaced_bytes] = <[Arc<AtomicUsize>; 2]>::default();
        let without_bounds = Self {
            requests_max: (limits.global_outstanding_limit as usize).max(1),
            in_flight_bytes_max: unset(),
            unsent_bytes_max: unset(),
            unsent_bytes_hard_max: unset(),
            partial_bytes_max: unset(),
            event_bytes_max: unset(),
            throttle_max: throttle.max_requests.map(|max| max.get() as usize),
            stall: Duration::from_millis(u64::from(throttle.stall_time_ms).max(1)),
            large: LargeRequests::new(&limits.large_requests),
            requests: AtomicUsize::new(0),
            request_bytes: AtomicUsize::new(0),
            rooms: Rooms::new(vec![unsent_bytes.clone(), replaced_bytes.clone()], clock),
            lists: SharedLists::new(unsent_bytes.clone()),
            unsent_bytes,
            windows: WindowPool::default(),
            sent: SendPool::default(),
            shared_bytes: AtomicUsize::new(0),
            replaced_bytes,
            partial_bytes: AtomicUsize::new(0),
            event_bytes: Arc::default(),
            waiters: AtomicUsize::new(0),
            below: Notify::new(),
        };
        without_bounds.within(MemoryShares::UNLIMITED)
    }

    /// Sets the bounds to parts of a memory limit.
    pub(crate) fn within(self, memory: MemoryShares) -> Self {
        self.resize(memory);
        self
    }

    /// Adapts the bounds to another memory limit.
    pub(crate) fn resize(&self, memory: MemoryShares) {
        let replies = memory.bytes_of(Buffer::Replies);
        self.in_flight_bytes_max.set(memory.bytes_of(Buffer::Requests));
        self.unsent_bytes_max
            .set((replies / 3 * 2).max(MemoryShares::BUFFER_BYTES_MIN));
        self.unsent_bytes_hard_max.set(replies);
        self.partial_bytes_max.set(memory.bytes_of(Buffer::Frames));
        self.rooms.resize(memory);
        self.sent.resize(memory);
        self.event_bytes_max.set(memory.bytes_of(Buffer::Events));
    }

    /// Returns the number of requests in flight.
    pub(crate) fn outstanding(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }

    /// Returns the cost of the requests in flight.
    pub(crate) fn outstanding_cost(&self) -> usize {
        let (requests, bytes) = (self.outstanding(), self.request_bytes.load(Ordering::Relaxed));
        zebu_node::cost_of(requests, bytes.saturating_sub(requests * REQUEST_BYTES))
    }

    /// Returns all counters for reporting.
    pub(crate) fn held(&self) -> Held {
        Held {
            requests: self.outstanding(),
            request_bytes: self.request_bytes.load(Ordering::Relaxed),
            unsent_bytes: self.unsent_total() + self.event_bytes(),
            partial_bytes: self.partial_bytes.load(Ordering::Relaxed),
            waiters: self.waiters.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn submit(&self, requests: usize, bytes: usize) {
        self.requests.fetch_add(requests, Ordering::Relaxed);
        self.request_bytes
            .fetch_add(bytes + requests * REQUEST_BYTES, Ordering::Relaxed);
    }

    pub(crate) fn finish(&self, requests: usize, bytes: usize) {
        self.requests.fetch_sub(requests, Ordering::Relaxed);
        self.request_bytes
            .fetch_sub(bytes + requests * REQUEST_BYTES, Ordering::Relaxed);
        if self.waiters.load(Ordering::Relaxed) > 0 && self.may_submit(0) {
            self.below.notify_waiters();
        }
    }

    /// Returns whether a connection that already has `outstanding` requests in flight may submit another one.
    pub(crate) fn may_submit(&self, outstanding: usize) -> bool {
        let bytes = self.request_bytes.load(Ordering::Relaxed);
        if self.room(0) == 0 {
            return false;
        }
        if outstanding == 0 {
            return bytes < self.in_flight_bytes_max.get();
        }
        self.requests.load(Ordering::Relaxed) < self.requests_max && bytes < self.in_flight_bytes_max.get() / 4
    }

    /// Returns how many requests a connection that [may submit](Self::may_submit) may submit together.
    pub(crate) fn batch_max(&self) -> usize {
        let by_count = self
            .requests_max
            .saturating_sub(self.outstanding())
            .max(BATCH_REQUESTS.min(self.requests_max));
        let bytes_left =
            (self.in_flight_bytes_max.get() / 4 * 3).saturating_sub(self.request_bytes.load(Ordering::Relaxed));
        by_count.min(bytes_left / REQUEST_BYTES).max(1)
    }

    /// Returns how many more requests fit under the server-wide limit on requests in flight. `gathered` is the number
    /// of requests that the caller has batched but not yet submitted, which count toward the limit too.
    pub(crate) fn room(&self, gathered: usize) -> usize {
        match self.throttle_max {
            None => usize::MAX,
            Some(max) => max.saturating_sub(self.requests.load(Ordering::Relaxed) + gathered),
        }
    }

    /// Waits for requests to complete if the server is at a hard limit on the number or size of requests in flight.
    /// Times out after `request_throttle_stall_time`.
    pub(crate) async fn below_hard_bound(&self) {
        let _waiter = Waiter::new(&self.waiters);
        let notified = self.below.notified();
        if !self.may_submit(0) {
            // The timeout guards against a missed wake-up: another thread may release memory just after the check
            // above, without yet seeing that this connection is waiting.
            let _ = tokio::time::timeout(self.stall, notified).await;
        }
    }

    /// Updates one connection's contribution to the server-wide total of unsent bytes. `counted` is its previous
    /// contribution, and `unsent` is the current size of its queue. Returns the new contribution.
    pub(crate) fn unsent(&self, counted: usize, unsent: usize) -> usize {
        let after = if unsent > UNSENT_BYTES_COUNTED_MIN { unsent } else { 0 };
        adjust(&self.unsent_bytes, counted, after);
        after
    }

    /// Counts a reply that is still being built as unsent, until the result is dropped.
    pub(crate) fn count_unfinished(&self, bytes: usize) -> Unfinished {
        self.unsent_bytes.fetch_add(bytes, Ordering::Relaxed);
        Unfinished {
            total: self.unsent_bytes.clone(),
            bytes,
        }
    }

    /// Like [`Limits::unsent`], but for node data that replies reference instead of copying. This data is counted
    /// separately, because it takes no extra memory while it is still in the tree.
    pub(crate) fn unsent_shared(&self, counted: usize, unsent: usize) -> usize {
        adjust(&self.shared_bytes, counted, unsent);
        unsent
    }

    /// Returns whether unsent replies reference a large amount of node data in the tree. Such references can become
    /// costly: if a node is overwritten, they keep its old data in memory.
    pub(crate) fn shares_much(&self) -> bool {
        self.shared_bytes.load(Ordering::Relaxed) > self.unsent_bytes_max.get() / 2
    }

    /// Records the size of the old node data that is kept in memory only because unsent replies still reference it.
    pub(crate) fn set_replaced(&self, bytes: usize) {
        self.replaced_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns the size of [`Buffer::Replies`].
    pub(crate) fn reply_bytes_max(&self) -> usize {
        self.unsent_bytes_hard_max.get()
    }

    /// Returns the memory used by all unsent replies, in bytes.
    fn unsent_total(&self) -> usize {
        self.unsent_bytes.load(Ordering::Relaxed) + self.replaced_bytes.load(Ordering::Relaxed)
    }

    /// Returns the amount by which the total size of unsent replies exceeds two thirds of [`Buffer::Replies`], or 0 if
    /// it does not.
    fn unsent_excess(&self) -> usize {
        self.unsent_total().saturating_sub(self.unsent_bytes_max.get())
    }

    /// Returns whether unsent replies use so much memory that no connection gets many replies ahead.
    pub(crate) fn is_tight(&self) -> bool {
        self.unsent_excess() > 0
    }

    /// Returns how many bytes to free by closing clients that do not read, even if nobody waits.
    pub(crate) fn dangerous_excess(&self, headroom: impl FnOnce() -> u64) -> usize {
        match self.is_tight() && self.endangers(headroom()) {
            true => self.unsent_excess(),
            false => 0,
        }
    }

    /// Returns whether the unsent replies take more than the process has left, or more than any server allows them.
    fn endangers(&self, headroom: u64) -> bool {
        let total = self.unsent_total();
        total as u64 > headroom || total > MemoryShares::UNLIMITED.bytes_of(Buffer::Replies)
    }

    /// Returns whether the server may handle more requests from a connection that has this many bytes of unsent replies.
    pub(crate) fn may_answer(&self, unsent: usize) -> bool {
        unsent
            <= if self.is_tight() {
                UNSENT_BYTES_MAX_UNDER_PRESSURE
            } else {
                UNSENT_BYTES_MAX
            }
    }

    /// Returns whether the server may handle more requests of a client that reads no replies until it has sent all. Such
    /// clients never make memory [tight](Self::is_tight), even if all data that their replies refer to is overwritten.
    pub(crate) fn has_spare_room(&self) -> bool {
        let (unsent, max) = (self.unsent_total(), self.unsent_bytes_max.get());
        unsent < max / 4 && unsent + self.shared_bytes.load(Ordering::Relaxed) < max / 8 * 7
    }

    /// Returns how many more reads the node thread may get without a look at the length of their replies. It cannot wait
    /// for room, so all requests in flight count as reads of the longest data that is copied. Their replies must still fit
    /// if other threads have made memory [tight](Self::is_tight) in the meantime.
    pub(crate) fn room_for_reads(&self) -> usize {
        let max = self.unsent_bytes_hard_max.get();
        let above_tight = max.saturating_sub(self.unsent_bytes_max.get());
        let bytes = (max.saturating_sub(self.unsent_total()) / 2).min(above_tight / 4 * 3);
        (bytes / SHARED_BYTES_MIN).saturating_sub(self.outstanding())
    }

    /// Returns whether a connection whose socket is full has so much unsent output that it must be closed. `copied` is the
    /// size of that output, not counting node data shared with the tree.
    pub(crate) fn is_hopeless(&self, copied: usize, headroom: impl FnOnce() -> u64) -> bool {
        copied > UNSENT_BYTES_HARD_MAX
            || copied > UNSENT_BYTES_HARD_MAX_UNDER_PRESSURE
                && self.unsent_total() > self.reply_bytes_max()
                && self.endangers(headroom())
    }

    /// Returns a store whose events count toward [`Limits::event_bytes`].
    pub(crate) fn event_store(&self) -> EventStore {
        EventStore::new(self.event_bytes.clone())
    }

    /// Returns the memory that unsent watch events take.
    pub(crate) fn event_bytes(&self) -> usize {
        self.event_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn event_bytes_max(&self) -> usize {
        self.event_bytes_max.get()
    }

    /// Returns whether buffered requests are using too much memory. If so, the server must read as little as possible
    /// from its sockets.
    pub(crate) fn is_crowded(&self) -> bool {
        self.partial_bytes.load(Ordering::Relaxed) > self.partial_bytes_max.get() / 2
    }

    /// Returns whether there is enough memory to read ahead, that is, to buffer requests that cannot be handled yet.
    pub(crate) fn may_gather(&self) -> bool {
        self.partial_bytes.load(Ordering::Relaxed) <= self.partial_bytes_max.get() / 4
    }

    /// Updates the recorded size of a connection's unhandled requests from `before` to `after` bytes.
    pub(crate) fn partial(&self, before: usize, after: usize) {
        adjust(&self.partial_bytes, before, after);
    }
}

#[cfg(test)]
impl Default for Limits {
    fn default() -> Self {
        Self::new(&Default::default(), &Default::default(), Clock::new())
    }
}

/// Guard that increments the number of waiting connections, and decrements it on drop. This keeps the number correct
/// even if the wait is cancelled.
struct Waiter<'a>(&'a AtomicUsize);

impl<'a> Waiter<'a> {
    fn new(waiters: &'a AtomicUsize) -> Self {
        waiters.fetch_add(1, Ordering::Relaxed);
        Self(waiters)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Limits the total size of the large requests in flight.
pub(crate) struct LargeRequests {
    threshold: usize,
    bytes_max: usize,
    bytes: Arc<AtomicUsize>,
}

impl LargeRequests {
    fn new(config: &zebu_config::LargeRequests) -> Self {
        Self {
            threshold: config.threshold_bytes.map_or(usize::MAX, |bytes| bytes.get() as usize),
            bytes_max: config.max_bytes as usize,
            bytes: Arc::default(),
        }
    }

    /// Returns whether there is enough memory for a request of this size.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        bytes <= self.threshold || self.bytes.load(Ordering::Relaxed).saturating_add(bytes) <= self.bytes_max
    }

    /// Creates a tracker that counts one connection's large requests toward the server-wide limit.
    pub(crate) fn share(&self) -> LargeShare {
        LargeShare {
            threshold: self.threshold,
            bytes_max: self.bytes_max,
            total: self.bytes.clone(),
            own: AtomicUsize::new(0),
        }
    }
}

/// Tracks one connection's in-flight large requests. Dropping it removes them from the total.
pub(crate) struct LargeShare {
    threshold: usize,
    bytes_max: usize,
    total: Arc<AtomicUsize>,
    own: AtomicUsize,
}

impl LargeShare {
    /// Reserves `bytes` of the budget for large requests. Returns `false` if too little of the budget is left. A small
    /// request needs no reservation and always succeeds.
    pub(crate) fn begin(&self, bytes: usize) -> bool {
        if bytes <= self.threshold {
            return true;
        }
        let before = self.total.fetch_add(bytes, Ordering::Relaxed);
        if before.saturating_add(bytes) > self.bytes_max {
            self.total.fetch_sub(bytes, Ordering::Relaxed);
            return false;
        }
        self.own.fetch_add(bytes, Ordering::Relaxed);
        true
    }

    /// Stops counting a request of this size. Call this when the request has been answered.
    pub(crate) fn end(&self, bytes: usize) {
        if bytes > self.threshold {
            self.total.fetch_sub(bytes, Ordering::Relaxed);
            self.own.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

impl Drop for LargeShare {
    fn drop(&mut self) {
        self.total
            .fetch_sub(self.own.load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

fn adjust(total: &AtomicUsize, before: usize, after: usize) {
    if after > before {
        total.fetch_add(after - before, Ordering::Relaxed);
    } else if before > after {
        total.fetch_sub(before - after, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;

    #[test]
    fn large_requests_share_one_limit() {
        let large = LargeRequests::new(&zebu_config::LargeRequests {
            threshold_bytes: NonZeroU32::new(100),
            max_bytes: 1000,
        });
        let (one, other) = (large.share(), large.share());
        assert!(one.begin(100), "not larger than the threshold");
        assert!(one.begin(600));
        assert!(!large.fits(401) && !other.begin(401));
        assert!(large.fits(400) && other.begin(400));
        assert!(large.fits(100), "small requests are not limited");
        one.end(100);
        one.end(600);
        assert!(!large.fits(601) && large.fits(600));
        drop(other);
        assert!(large.fits(1000), "the share of a lost connection is released");
        assert!(!large.fits(1001));
    }

    #[test]
    fn unsent_replies_have_a_common_limit() {
        const MIB: usize = 1 << 20;
        let limits = Limits::default();
        assert_eq!(limits.unsent(0, 1000), 0, "a little is not counted");
        assert!(limits.may_answer(MIB) && !limits.may_answer(MIB + 1));
        let first = limits.unsent(0, 300 * MIB);
        assert!(limits.is_tight());
        assert!(!limits.may_answer(5 << 10) && limits.may_answer(4 << 10));
        let is_hopeless = |copied| limits.is_hopeless(copied, || u64::MAX);
        assert!(!is_hopeless(MIB));
        let second = limits.unsent(0, 300 * MIB);
        assert!(is_hopeless(MIB) && !is_hopeless(64 << 10));
        assert_eq!((limits.unsent(first, 0), limits.unsent(second, 10)), (0, 0));
        assert!(!limits.is_tight());
    }

    #[test]
    fn stalled_clients_stay_until_they_endanger_the_process() {
        const MIB: usize = 1 << 20;
        let limits = Limits::default().within(MemoryShares::of(288 << 20));
        // The buffer of 24 MiB is overfull, and the process has 100 MiB left.
        limits.unsent(0, 30 * MIB);
        assert_eq!(
            [100, 29].map(|left: u64| limits.dangerous_excess(|| left << 20) / MIB),
            [0, 14]
        );
        assert!(!limits.is_hopeless(MIB, || 100 << 20) && limits.is_hopeless(MIB, || 29 << 20));
    }

    #[test]
    fn reads_in_flight_fit_after_other_threads_have_answered_all_they_may() {
        for limit_mib in [32, 64, 256, 8192] {
            let limits = Limits::default().within(MemoryShares::of(limit_mib << 20));
            let in_flight = limits.room_for_reads() * SHARED_BYTES_MIN;
            while !limits.is_tight() {
                limits.unsent(0, 32 << 10);
            }
            limits.unsent(0, in_flight);
            assert!(in_flight == 0 || !limits.is_hopeless(1 << 20, || 0), "{limit_mib} MiB");
        }
    }

    #[test]
    fn data_shared_with_the_tree_does_not_count_as_reply_memory() {
        let limits = Limits::default();
        let shared = limits.unsent_shared(0, 1 << 30);
        assert!(limits.shares_much() && !limits.is_tight());
        limits.set_replaced(1 << 30);
        assert!(limits.is_tight(), "the tree has replaced the data");
        limits.set_replaced(0);
        limits.unsent_shared(shared, 0);
        assert!(!limits.shares_much() && !limits.is_tight());
    }

    #[test]
    fn small_requests_count_with_their_overhead() {
        let config = zebu_config::Limits {
            global_outstanding_limit: u32::MAX,
            ..Default::default()
        };
        let limits = Limits::new(&config, &zebu_config::RequestThrottle::default(), Clock::new());
        limits.submit(100_000, 800_000);
        assert!(limits.may_submit(1));
        limits.submit(100_000, 800_000);
        assert!(!limits.may_submit(1) && limits.may_submit(0));
        limits.submit(400_000, 3_200_000);
        assert!(!limits.may_submit(0), "no connection may submit");
        limits.finish(600_000, 4_800_000);
        assert!(limits.may_submit(1));
    }

    #[test]
    fn above_the_outstanding_limit_each_connection_has_one_small_batch() {
        let in_flight = |memory| {
            let limits = Limits::default().within(memory);
            for _ in 0..100 {
                let mut own = 0;
                while limits.may_submit(own) {
                    let batch = limits.batch_max();
                    limits.submit(batch, 100 * batch);
                    own += batch;
                }
                assert!(own > 0, "every connection is served");
            }
            limits.held()
        };
        assert_eq!(in_flight(MemoryShares::UNLIMITED).requests, 1000 + 99 * BATCH_REQUESTS);
        assert!(in_flight(MemoryShares::of(256 << 20)).request_bytes < 4 << 20);
    }

    #[test]
    fn without_a_threshold_no_request_is_large() {
        let large = LargeRequests::new(&zebu_config::LargeRequests::default());
        assert!(large.fits(usize::MAX) && large.share().begin(usize::MAX));
    }

    #[test]
    fn abandoned_wait_no_longer_counts() {
        let throttle = zebu_config::RequestThrottle {
            max_requests: NonZeroU32::new(1),
            ..Default::default()
        };
        let limits = Limits::new(&zebu_config::Limits::default(), &throttle, Clock::new());
        limits.submit(1, 10);
        let mut waiting = Box::pin(limits.below_hard_bound());
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = &mut waiting => panic!("the bound is exceeded"),
                () = std::future::ready(()) => {}
            }
        });
        assert_eq!(limits.waiters.load(Ordering::Relaxed), 1);
        drop(waiting);
        assert_eq!(limits.waiters.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn throttle_counts_requests_about_to_be_submitted() {
        let throttle = zebu_config::RequestThrottle {
            max_requests: NonZeroU32::new(3),
            ..Default::default()
        };
        let limits = Limits::new(&zebu_config::Limits::default(), &throttle, Clock::new());
        assert_eq!((limits.room(0), limits.room(2), limits.room(5)), (3, 1, 0));
        limits.submit(3, 30);
        assert!(
            !limits.may_submit(0),
            "not even a connection without requests in flight"
        );
        limits.finish(1, 10);
        assert!(limits.may_submit(0) && limits.room(0) == 1);
    }
}
