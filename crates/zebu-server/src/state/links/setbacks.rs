//! Keeps a learner that cannot follow its leader from trying and logging without a break.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use zebu_proto::{Millis, Sid};

/// Number of attempts that are neither delayed nor kept out of the log. An ordinary election can take several.
const FREE_ATTEMPTS: u32 = 3;
/// The first delay. It doubles with each further attempt.
const DELAY_MIN: Duration = Duration::from_millis(100);
/// Least time between two warnings of one kind, once the free attempts are used up.
const QUIET_MS: u64 = 60_000;

/// This server's connections to a leader since it was last up to date.
#[derive(Default)]
pub(crate) struct Setbacks(Mutex<State>);

#[derive(Default)]
struct State {
    /// The server that was connected last, and the number of consecutive connections to it.
    attempts: Option<(Sid, u32)>,
    /// When each kind of warning was last logged.
    logged: BTreeMap<&'static str, Millis>,
}

impl Setbacks {
    /// Records that a connection to `leader` is open.
    pub(crate) fn connected(&self, leader: Sid) {
        let mut state = self.0.lock();
        state.attempts = Some((leader, state.attempts_with(leader).saturating_add(1)));
    }

    /// Records that this server serves again.
    pub(crate) fn clear(&self) {
        *self.0.lock() = State::default();
    }

    /// Returns how long to wait before connecting to `leader`. Another leader gets its chance at once.
    pub(crate) fn delay(&self, leader: Sid, longest: Duration) -> Duration {
        let doublings = self.0.lock().attempts_with(leader).checked_sub(FREE_ATTEMPTS);
        doublings.map_or(Duration::ZERO, |count| longest.min(DELAY_MIN * (1 << count.min(8))))
    }

    /// Returns whether to log a warning of this kind about a failed attempt.
    pub(crate) fn may_warn(&self, kind: &'static str, now: Millis) -> bool {
        let mut state = self.0.lock();
        let is_repeated = state.attempts.is_some_and(|(_, count)| count > FREE_ATTEMPTS);
        let is_due = !is_repeated || state.logged.get(kind).is_none_or(|at| now.since(*at) >= QUIET_MS);
        if is_due {
            state.logged.insert(kind, now);
        }
        is_due
    }
}

impl State {
    fn attempts_with(&self, leader: Sid) -> u32 {
        let attempts = self.attempts.filter(|(sid, _)| *sid == leader);
        attempts.map_or(0, |(_, count)| count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONGEST: Duration = Duration::from_millis(500);

    #[test]
    fn attempts_to_follow_one_leader_slow_down_until_one_succeeds() {
        let setbacks = Setbacks::default();
        let delays = [(); 8].map(|()| {
            let delay = setbacks.delay(Sid(1), LONGEST);
            setbacks.connected(Sid(1));
            delay.as_millis()
        });
        assert_eq!(delays, [0, 0, 0, 100, 200, 400, 500, 500]);
        assert_eq!(setbacks.delay(Sid(2), LONGEST), Duration::ZERO);
        setbacks.clear();
        assert_eq!(setbacks.delay(Sid(1), LONGEST), Duration::ZERO);
    }

    #[test]
    fn repeated_failure_is_logged_once_a_minute() {
        let setbacks = Setbacks::default();
        let warned = (0..130).filter(|second| {
            setbacks.connected(Sid(1));
            setbacks.may_warn("invalid", Millis(second * 1000))
        });
        assert_eq!(warned.collect::<Vec<_>>(), [0, 1, 2, 62, 122]);
        assert!(setbacks.may_warn("another cause", Millis(130_000)));
    }
}
