//! Whether an operator has told this server to give up its clients, and how fast.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use zebu_proto::Millis;

/// The drain in progress, if any. A restart ends it.
#[derive(Default)]
pub(crate) struct Drain(Mutex<Option<Arc<Schedule>>>);

impl Drain {
    /// Begins a drain, or changes its pace. The result lives as long as this schedule is in force.
    pub(crate) fn begin(&self, schedule: Schedule) -> Weak<Schedule> {
        Arc::downgrade(self.0.lock().insert(Arc::new(schedule)))
    }

    pub(crate) fn undo(&self) {
        *self.0.lock() = None;
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.lock().is_some()
    }
}

/// Spreads the disconnections of `clients` evenly over a time.
pub(crate) struct Schedule {
    pub(crate) begun: Millis,
    pub(crate) over_ms: u64,
    pub(crate) clients: usize,
}

impl Schedule {
    /// Returns how many clients may still be connected at `now`. The first one leaves at once.
    pub(crate) fn clients_max(&self, now: Millis) -> usize {
        let left_ms = self.over_ms.saturating_sub(now.since(self.begun) + 1);
        let share = self.clients as u128 * u128::from(left_ms) / u128::from(self.over_ms.max(1));
        usize::try_from(share).unwrap_or(self.clients)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_evenly() {
        let at = |over_ms, now| {
            Schedule {
                begun: Millis(50),
                over_ms,
                clients: 4,
            }
            .clients_max(Millis(now))
        };
        assert_eq!(
            [50, 299, 300, 550, 800, 9000].map(|now| at(1000, now)),
            [3, 3, 2, 1, 0, 0]
        );
        assert_eq!((at(0, 50), at(u64::MAX, 50)), (0, 3));
    }
}
