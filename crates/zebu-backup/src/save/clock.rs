//! The backup's time.
//!
//! Everything is measured by a clock that cannot be set, and gets its date only for the manifest. So a moment at which
//! the machine's clock is wrong neither hides a lag, nor makes the backup claim a time that it has not seen, nor ends
//! the retention of old parts.

use std::sync::LazyLock;
use std::time::Instant;

use crate::archive::SKEW_MS_MAX;

/// A step of the machine's clock that lasts this long is a correction.
const STEP_LASTS_MS: i64 = 60_000;
/// Smaller differences come from reading two clocks one after the other.
const JITTER_MS: u64 = 2;

/// Returns the milliseconds since the first call, by a clock that cannot be set.
pub(super) fn steady_ms() -> i64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    i64::try_from(START.elapsed().as_millis()).unwrap_or(i64::MAX)
}

/// Gives a date to the times of [`steady_ms`]. All offsets are a date minus the steady time.
pub(super) struct Clock {
    /// The offset in use, and the one before the last step.
    offset_ms: i64,
    former_ms: i64,
    /// The offset of the machine's clock, and since when it differs from the one in use.
    shown_ms: i64,
    differs_since_ms: Option<i64>,
}

impl Clock {
    pub(super) fn new() -> Self {
        Self::with_offset(machine_offset_ms())
    }

    const fn with_offset(offset_ms: i64) -> Self {
        Self {
            offset_ms,
            former_ms: offset_ms,
            shown_ms: offset_ms,
            differs_since_ms: None,
        }
    }

    pub(super) const fn date_ms(&self, steady_ms: i64) -> i64 {
        steady_ms.saturating_add(self.offset_ms)
    }

    pub(super) const fn steady_of(&self, date_ms: i64) -> i64 {
        date_ms.saturating_sub(self.offset_ms)
    }

    /// Returns the earliest date that a steady time can have. Unlike a wrong label, a removal cannot be taken back.
    pub(super) fn earliest_date_ms(&self, steady_ms: i64) -> i64 {
        steady_ms.saturating_add(self.offset_ms.min(self.shown_ms))
    }

    /// Looks at the machine's clock.
    pub(super) fn read(&mut self) {
        self.observe(machine_offset_ms(), steady_ms());
    }

    fn observe(&mut self, shown_ms: i64, now_ms: i64) {
        self.shown_ms = shown_ms;
        let since_ms = *self.differs_since_ms.get_or_insert(now_ms);
        if agree(shown_ms, self.offset_ms) || agree(shown_ms, self.former_ms) || now_ms - since_ms >= STEP_LASTS_MS {
            self.follow_machine();
        }
    }

    /// Compares the clocks by a transaction that was made just before it was received. Returns by how much the leader's
    /// clock is ahead, if that is noticeable.
    pub(super) fn compare(&mut self, txn_date_ms: i64, received_ms: i64) -> Option<i64> {
        let leaders_ms = txn_date_ms.saturating_sub(received_ms);
        if agree(leaders_ms, self.offset_ms) {
            return None;
        }
        if agree(leaders_ms, self.shown_ms) {
            self.follow_machine();
            return None;
        }
        Some(leaders_ms.saturating_sub(self.offset_ms))
    }

    fn follow_machine(&mut self) {
        if !agree(self.shown_ms, self.offset_ms) {
            self.former_ms = self.offset_ms;
        }
        if self.shown_ms.abs_diff(self.offset_ms) > JITTER_MS {
            self.offset_ms = self.shown_ms;
        }
        self.differs_since_ms = None;
    }
}

fn machine_offset_ms() -> i64 {
    let steady_ms = steady_ms();
    jiff::Timestamp::now().as_millisecond() - steady_ms
}

const fn agree(a_ms: i64, b_ms: i64) -> bool {
    a_ms.abs_diff(b_ms) <= SKEW_MS_MAX.cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn correction_of_a_clock_that_began_in_the_future_counts_at_once_for_removals() {
        let mut clock = Clock::with_offset(HOUR);
        clock.observe(0, 1000);
        assert_eq!((clock.date_ms(1000), clock.earliest_date_ms(1000)), (HOUR + 1000, 1000));
    }

    #[test]
    fn step_of_the_machines_clock_counts_once_it_lasts_or_the_leader_agrees() {
        let mut clock = Clock::with_offset(0);
        for (shown, now, expected) in [
            (HOUR, 1000, 0),
            (0, 2000, 0),
            (HOUR, 3000, 0),
            (HOUR, 63_000, HOUR),
            (0, 64_000, 0),
        ] {
            clock.observe(shown, now);
            assert_eq!(clock.date_ms(0), expected, "at {now}");
        }
        clock.observe(-HOUR, 65_000);
        assert_eq!(clock.compare(65_000, 65_000), None);
        assert_eq!(clock.compare(65_000 + 2 * HOUR, 65_000), Some(2 * HOUR));
        assert_eq!((clock.compare(65_000 - HOUR, 65_000), clock.date_ms(0)), (None, -HOUR));
    }
}
