//! The monotonic clock and the wall clock.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use zebu_node::Now;
use zebu_proto::{Millis, WallMillis};

/// Reads the monotonic clock and the wall clock. Monotonic time starts at 0 when this value is created.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
}

impl Clock {
    pub(crate) fn new() -> Self {
        Self { start: Instant::now() }
    }

    pub(crate) fn mono(&self) -> Millis {
        self.mono_at(Instant::now())
    }

    /// Converts `instant` to milliseconds since this clock was created, without reading the time again.
    pub(crate) fn mono_at(&self, instant: Instant) -> Millis {
        Millis(u64::try_from(instant.duration_since(self.start).as_millis()).unwrap_or(u64::MAX))
    }

    /// Converts `instant` to nanoseconds since this clock was created.
    pub(crate) fn ns_at(&self, instant: Instant) -> u64 {
        u64::try_from(instant.duration_since(self.start).as_nanos()).unwrap_or(u64::MAX)
    }

    pub(crate) fn ns(&self) -> u64 {
        self.ns_at(Instant::now())
    }

    pub(crate) fn now(&self) -> Now {
        self.now_at(Instant::now())
    }

    /// Like [`Clock::now`], for a caller that has just read the monotonic clock.
    pub(crate) fn now_at(&self, instant: Instant) -> Now {
        Now {
            mono: self.mono_at(instant),
            wall: wall(),
        }
    }
}

/// Sleeps for `duration`. Returns immediately if the duration is zero, whereas Tokio's timer would wait until the next
/// millisecond.
pub(crate) async fn pause(duration: Duration) {
    if !duration.is_zero() {
        tokio::time::sleep(duration).await;
    }
}

/// Milliseconds since 1970.
pub(crate) fn wall() -> WallMillis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallMillis(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}
