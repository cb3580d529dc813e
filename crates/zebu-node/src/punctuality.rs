//! Prevents spurious timeouts after this process has been paused. After a pause, clients and other servers appear to
//! have gone silent, even though their messages are waiting in the sockets.

use zebu_proto::Millis;

/// Time allowed for reading the messages that arrived while this process was paused.
const CATCH_UP_MS: u64 = 100;

/// Decides when timeouts may be checked.
#[derive(Debug, Default)]
pub struct Punctuality {
    /// Time until which timeout checks are suspended because this process was paused. `None` if they are not suspended.
    catches_up_until: Option<Millis>,
}

impl Punctuality {
    /// Returns whether a timeout check scheduled for `due` may run now. If the check is late by `late_ms` or more, the
    /// process was probably paused. In that case, this returns `false` and postpones the check briefly, so that waiting
    /// messages can be read first.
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

    /// Returns the time at which to run work that was scheduled for `due`. This is `due` itself, unless the process was
    /// just paused and needs time to read its backlog of messages first.
    #[must_use]
    pub fn postpone(&self, due: Millis) -> Millis {
        self.catches_up_until.map_or(due, |until| until.max(due))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_checks_are_deferred_briefly_after_a_pause() {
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
