//! How long a server without a leader keeps the connections of its clients.

use zebu_proto::Millis;

use crate::fault::{Fault, Faults};

/// The Java client sleeps for up to this time before it tries another server.
const CLIENT_SLEEP_MS: u64 = 1000;

/// What becomes of the requests of a server's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Hold {
    /// They are carried out, if there are any.
    #[default]
    None,
    /// They wait, because the leader is about to hand over.
    Announced,
    /// They wait, because the server's role has ended.
    Held(Limits),
}

impl Hold {
    pub(crate) const fn announce(&mut self) {
        if matches!(self, Self::None) {
            *self = Self::Announced;
        }
    }

    /// Begins the hold. A Java server would have served until `since`. `hold_ms` is `holdClientsMs`.
    pub(crate) fn begin(&mut self, since: Millis, hold_ms: u64, sync_ms: u64) {
        *self = Self::Held(Limits {
            since,
            hold_ms,
            sync_ms,
            is_planned: *self == Self::Announced,
            has_leader: false,
            check_at: Millis(0),
        });
    }

    /// Returns when a Java server would have closed the connections, if clients are held.
    pub(crate) const fn since(&self) -> Option<Millis> {
        match self {
            Self::Held(limits) => Some(limits.since),
            Self::None | Self::Announced => None,
        }
    }

    pub(crate) fn deadline(&self) -> Option<Millis> {
        match self {
            Self::Held(limits) => Some(limits.check_at.max(limits.since)),
            Self::None | Self::Announced => None,
        }
    }
}

/// The limits of one hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Limits {
    /// All limits count from this time.
    since: Millis,
    hold_ms: u64,
    sync_ms: u64,
    /// Whether the leader has asked for the change. Nobody then counts the sessions' timeouts.
    is_planned: bool,
    /// Whether the next leader was known at the last check.
    has_leader: bool,
    /// When the next limit is reached.
    check_at: Millis,
}

/// The result of [`Limits::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    Wait,
    /// Ask [`Limits::lets_go`] for each global session.
    EachSession,
    TimeOver,
}

impl Limits {
    pub(crate) fn check(&mut self, has_leader: bool, now: Millis, faults: Faults) -> Check {
        if core::mem::replace(&mut self.has_leader, has_leader) == has_leader && now < self.check_at {
            return Check::Wait;
        }
        // Once the leader is known, only disks and links remain, which may be slow.
        let hold_ms = self.hold_ms + if has_leader { self.sync_ms } else { 0 };
        let factor = if faults.has(Fault::HoldsTooLong) { 10 } else { 1 };
        self.check_at = self.since.plus(factor * hold_ms);
        match now >= self.check_at {
            true => Check::TimeOver,
            false if has_leader && self.is_planned || faults.has(Fault::HoldsShortSessions) => Check::Wait,
            false => Check::EachSession,
        }
    }

    /// Returns whether a client must try another server now, because its session may be running out under a leader that
    /// this server does not reach. Until a leader is known, the client keeps a third of its timeout for that.
    pub(crate) fn lets_go(&mut self, timeout_ms: u64, now: Millis) -> bool {
        let end = self.since.plus(match self.has_leader {
            true => timeout_ms / 2,
            false => (timeout_ms / 3).saturating_sub(CLIENT_SLEEP_MS).max(timeout_ms / 10),
        });
        if end > now {
            self.check_at = self.check_at.min(end);
        }
        end <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Follows the deadlines of a hold that begins at 0, and returns when it closes a connection.
    fn closed_at(mut hold: Hold, has_leader: bool, timeout_ms: u64) -> u64 {
        hold.begin(Millis(0), 3000, 10_000);
        loop {
            let now = hold.deadline().unwrap();
            let Hold::Held(limits) = &mut hold else {
                panic!("{hold:?}")
            };
            let check = limits.check(has_leader, now, Faults::default());
            if check == Check::TimeOver || check == Check::EachSession && limits.lets_go(timeout_ms, now) {
                return now.0;
            }
        }
    }

    #[test]
    fn short_sessions_leave_early_unless_a_planned_change_has_its_leader() {
        for (hold, has_leader, ends) in [
            (Hold::None, false, [400, 2000, 3000]),
            (Hold::None, true, [2000, 4500, 13_000]),
            (Hold::Announced, true, [13_000; 3]),
        ] {
            assert_eq!(
                [4000, 9000, 40_000].map(|timeout_ms| closed_at(hold, has_leader, timeout_ms)),
                ends
            );
        }
    }
}
