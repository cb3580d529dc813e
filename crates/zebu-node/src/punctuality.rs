//! Prevents spurious timeouts after this process has been paused. After a pause, clients and other servers appear to
//! have gone silent, even though their messages are waiting in the sockets.

use zebu_proto::Millis;

/// Time allowed for reading the messages that arrived during a pause.
const CATCH_UP_MS: u64 = 100;

/// Decides when timeouts may be checked.
#[derive(Debug, Default)]
pub struct Punctuality {
    /// After a pause, no timeouts are checked before this time.
    catches_up_until: Option<Millis>,
}

impl Punctuality {
    /// Returns whether the timeouts that were due at `due` may be checked now. If the check is late by `late_ms` or
    /// more, the process was probably paused, so this postpones the check briefly and returns `false`.
    pub fn try_begin_check(&mut self, due: Millis, now: Millis, late_ms: u64) -> bool {
        match self.catches_up_until {
            Some(until) if now < until => false,
            Some(_) => {
                self.catches_up_until = None;
                true
            }
            None if now.since(due) >= late_ms => {
                self.catches_up_until = Some(now.plus(CATCH_UP_MS));
                false
            }
            None => true,
        }
    }

    /// Returns when to run work scheduled for `due`. After a pause, this may be later than `due`.
    #[must_use]
    pub fn postpone(&self, due: Millis) -> Millis {
        self.catches_up_until.map_or(due, |until| until.max(due))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_judged_a_moment_after_a_pause() {
        let mut punctuality = Punctuality::default();
        let due = Millis(1000);
        assert!(punctuality.try_begin_check(due, Millis(1100), 500));
        assert!(!punctuality.try_begin_check(due, Millis(1500), 500));
        assert_eq!(punctuality.postpone(due), Millis(1600));
        assert!(!punctuality.try_begin_check(due, Millis(1599), 500));
        assert!(punctuality.try_begin_check(due, Millis(1600), 500));
        assert_eq!(punctuality.postpone(due), due);
    }
}
