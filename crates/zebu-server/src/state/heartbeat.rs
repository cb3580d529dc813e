//! Measures how long the client-serving threads were stalled by a pause of the process or the machine.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use zebu_proto::Millis;

/// How often a client-serving thread checks all client connections. The thread also updates the `Heartbeat` each time,
/// to show that it is still running.
pub(crate) const INTERVAL: Duration = Duration::from_millis(500);

/// Detects stalls of the threads that serve clients. One of these threads records a heartbeat at regular intervals, so
/// a late heartbeat indicates a stall.
#[derive(Default)]
pub(crate) struct Heartbeat {
    /// Time of the last heartbeat.
    last: AtomicU64,
    /// How late the last heartbeat was, in milliseconds.
    late_ms: AtomicU64,
    /// Total stall time in milliseconds. Each late heartbeat adds its delay. [`Heartbeat::served_ms`] reads the total
    /// and resets it.
    missed_ms: AtomicU64,
}

impl Heartbeat {
    /// Records a heartbeat at time `now`, and how late it was.
    pub(crate) fn beat(&self, now: Millis) {
        let last = Millis(self.last.load(Ordering::Relaxed));
        let late_ms = now.since(last.plus(interval_ms()));
        self.late_ms.store(late_ms, Ordering::Relaxed);
        self.missed_ms.fetch_add(late_ms, Ordering::Relaxed);
        // Store the delay first and the timestamp second. Readers load the timestamp first, so a reader that sees this
        // heartbeat also sees how late it was.
        self.last.store(now.0, Ordering::Release);
    }

    /// Returns whether the last heartbeat was at least `late_ms` milliseconds late, or the next one is already that
    /// late.
    pub(crate) fn has_missed(&self, now: Millis, late_ms: u64) -> bool {
        let last = Millis(self.last.load(Ordering::Acquire));
        self.late_ms
            .load(Ordering::Relaxed)
            .max(now.since(last.plus(interval_ms())))
            >= late_ms
    }

    /// Subtracts the time for which the connection threads were stalled from `waited_ms`, the duration of a wait that
    /// has just ended. The result is how long clients were being served during that wait. Call this only once per wait,
    /// because each call resets the recorded stall time.
    pub(crate) fn served_ms(&self, now: Millis, waited_ms: u64) -> u64 {
        let last = Millis(self.last.load(Ordering::Acquire));
        let missed_ms = self.missed_ms.swap(0, Ordering::Relaxed);
        let is_late = now.since(last) > 2 * interval_ms();
        // An overdue heartbeat means that the process was paused for an unknown time and has just resumed.
        if is_late {
            0
        } else {
            waited_ms.saturating_sub(missed_ms)
        }
    }
}

fn interval_ms() -> u64 {
    u64::try_from(INTERVAL.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_without_heartbeats_does_not_count_as_serving_time() {
        let heartbeat = Heartbeat::default();
        for at in [500, 1000, 1500, 2000, 2500] {
            heartbeat.beat(Millis(at));
        }
        assert_eq!(heartbeat.served_ms(Millis(2600), 2000), 2000);
        assert_eq!(heartbeat.served_ms(Millis(60_000), 57_000), 0, "no thread has run yet");
        heartbeat.beat(Millis(60_001));
        assert!(heartbeat.has_missed(Millis(60_100), 2000));
        assert_eq!(heartbeat.served_ms(Millis(60_100), 58_000), 58_000 - 57_001);
        heartbeat.beat(Millis(60_501));
        assert!(!heartbeat.has_missed(Millis(60_600), 2000));
        assert!(heartbeat.has_missed(Millis(63_001), 2000));
    }
}
