//! When a member of an ensemble closes its clients' connections.
//!
//! The node thread can wait for a disk for any time. So it only publishes these deadlines, without a lock, and another thread
//! enforces them.

use core::sync::atomic::{AtomicU64, Ordering};

use zebu_proto::Millis;

use crate::lease::{LEASE_MS_MIN, Leases};
use crate::node::hold_report::Loss;
use crate::session::SessionHandle;

/// The Java client sleeps for up to this time before it tries another server.
const CLIENT_SLEEP_MS: u64 = 1000;

/// How long a server without a leader keeps the connections that it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HoldLimits {
    /// When a Java server would have closed the connections. All limits count from this time.
    pub since: Millis,
    /// When all connections are closed.
    pub until: Millis,
    /// How far the change of leader has come.
    pub stage: HoldStage,
}

/// How far a change of leader has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HoldStage {
    /// No leader is known.
    Electing,
    /// The next leader is known, but this server does not serve yet.
    Joining,
    /// The same in a planned change. No leader counts the timeouts of the sessions meanwhile.
    HandingOver,
}

impl HoldLimits {
    /// Returns when the client of a global session must try another server, because its session may be running out under a
    /// leader that this server does not reach. Until a leader is known, the client keeps a third of its timeout for that.
    #[must_use]
    pub fn for_timeout(self, timeout_ms: u64) -> Millis {
        let share_ms = match self.stage {
            HoldStage::Electing => (timeout_ms / 3).saturating_sub(CLIENT_SLEEP_MS).max(timeout_ms / 10),
            HoldStage::Joining => timeout_ms / 2,
            HoldStage::HandingOver => return self.until,
        };
        self.since.plus(share_ms).min(self.until)
    }
}

/// A time that may be absent.
struct AtomicTime(AtomicU64);

impl AtomicTime {
    const fn none() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }

    fn set(&self, time: Option<Millis>) {
        self.0.store(time.map_or(u64::MAX, |time| time.0), Ordering::Release);
    }

    fn get(&self) -> Option<Millis> {
        Some(Millis(self.0.load(Ordering::Acquire))).filter(|time| time.0 != u64::MAX)
    }
}

/// The deadlines of a server's connections. A standalone server has none.
pub struct Deadlines {
    leases: Leases,
    /// [`HoldLimits::since`], shifted left by two bits that hold the stage. `u64::MAX` while no clients are held.
    hold: AtomicU64,
    /// [`HoldLimits::until`]. A reader may combine it with an older or newer `hold`. Each is a true deadline by itself.
    hold_until: AtomicTime,
    handshakes_until: AtomicTime,
}

impl Deadlines {
    pub(crate) const fn new() -> Self {
        Self {
            leases: Leases::new(),
            hold: AtomicU64::new(u64::MAX),
            hold_until: AtomicTime::none(),
            handshakes_until: AtomicTime::none(),
        }
    }

    /// Returns what decides whether a session may still be answered.
    #[must_use]
    pub const fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Sets the limits of the hold, or ends it. End it before a new connection gets a session.
    pub fn limit_hold(&self, limits: Option<HoldLimits>) {
        let bits = limits.map_or(u64::MAX, |limits| limits.since.0 << 2 | limits.stage as u64);
        self.hold_until.set(limits.map(|limits| limits.until));
        self.hold.store(bits, Ordering::Release);
    }

    fn hold(&self) -> Option<HoldLimits> {
        let bits = self.hold.load(Ordering::Acquire);
        let stages = [HoldStage::Electing, HoldStage::Joining, HoldStage::HandingOver];
        Some(HoldLimits {
            since: Millis(bits >> 2),
            stage: stages.into_iter().find(|stage| *stage as u64 == bits % 4)?,
            until: self.hold_until.get()?,
        })
    }

    /// Sets until when handshakes may wait for a leader. `None` while this server has one.
    pub fn limit_handshakes(&self, until: Option<Millis>) {
        self.handshakes_until.set(until);
    }

    /// Returns when a connection is closed that still waits for the answer to its handshake.
    #[must_use]
    pub fn of_handshake(&self) -> Option<Millis> {
        self.handshakes_until.get()
    }

    /// Returns when and why the connection of a session is closed, unless there is word from a leader by then.
    ///
    /// A local session stays for the whole hold: it cannot expire elsewhere, and no other server can serve it.
    #[must_use]
    pub fn of_session(&self, session: &SessionHandle) -> Option<(Millis, Loss)> {
        let hold = self.hold();
        let for_all = hold.map(|hold| (hold.until, Loss::TimeOver));
        if session.is_local() {
            return for_all;
        }
        let for_timeout = hold.map(|hold| (hold.for_timeout(session.timeout_ms()), Loss::ShortSession));
        let lease = self.leases.confirmation().lapse(session.lease());
        let deadlines = [for_all, for_timeout, lease.map(|at| (at, Loss::Lease))];
        deadlines.into_iter().flatten().min_by_key(|(at, _)| *at)
    }

    /// Returns a time before which no connection has a deadline. While a leader confirms this server, that time stays ahead.
    #[must_use]
    pub fn earliest(&self) -> Option<Millis> {
        let lease = self.leases.confirmation().at().map(|at| at.plus(LEASE_MS_MIN));
        let deadlines = [lease, self.hold().map(|hold| hold.since), self.of_handshake()];
        deadlines.into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::SessionId;

    use super::*;
    use crate::{Confirmation, SessionTracker};

    #[test]
    fn connection_ends_with_its_lease_or_at_the_first_limit_of_the_hold() {
        use HoldStage::{Electing, HandingOver, Joining};
        use Loss::{Lease, ShortSession, TimeOver};

        let hold = |stage, until| {
            let (since, until) = (Millis(2000), Millis(until));
            Some(HoldLimits { since, until, stage })
        };
        let deadlines = Deadlines::new();
        assert_eq!(deadlines.earliest(), None);
        deadlines.leases().confirm(Confirmation::OfLearner(Millis(1000)));
        for (hold, timeout_ms, is_local, deadline) in [
            (hold(Electing, 5000), 4000, false, Some((2400, ShortSession))),
            (hold(Electing, 5000), 9000, false, Some((4000, ShortSession))),
            (hold(Electing, 5000), 40_000, false, Some((5000, TimeOver))),
            (hold(Electing, 5000), 4000, true, Some((5000, TimeOver))),
            (hold(Joining, 15_000), 9000, false, Some((6500, ShortSession))),
            (hold(HandingOver, 15_000), 9000, false, Some((9101, Lease))),
            (hold(HandingOver, 15_000), 40_000, false, Some((15_000, TimeOver))),
            (None, 400, false, Some((2501, Lease))),
            (None, 400, true, None),
        ] {
            let session = SessionTracker::new(2000).add(SessionId(1), timeout_ms, Millis(0));
            session.set_local(is_local);
            deadlines.limit_hold(hold);
            let deadline = deadline.map(|(at, why)| (Millis(at), why));
            assert_eq!(deadlines.of_session(&session), deadline, "{hold:?}, {timeout_ms}");
            assert!(deadline.is_none_or(|(at, _)| deadlines.earliest().is_some_and(|earliest| earliest <= at)));
        }
    }
}
