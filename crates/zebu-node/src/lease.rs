//! How long a server may answer a session without word from a leader.
//!
//! A session can expire in two ways, and each has one lease:
//!
//! - A later leader starts the timeout when it takes office. That is after the last [`Confirmation`].
//! - The present leader counts the timeout from the last activity of which it has heard.

use core::sync::atomic::{AtomicU64, Ordering};

use zebu_proto::Millis;

use crate::session::SessionHandle;

/// The shortest lease of a connection. On a long link, it must last until the next confirmation arrives.
pub(crate) const LEASE_MS_MIN: u64 = 1500;

/// The time up to which a leader with a quorum has seen the activity of this server's sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Confirmation {
    /// There are no leases: this server is standalone or read-only, or its leader confirms nothing.
    Unused,
    /// This server has led, and has seen the activity of its sessions itself.
    OfLeader(Millis),
    /// This server has reported the activity to a leader.
    OfLearner(Millis),
}

/// What the leases of one session depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SessionLease {
    /// The timeout of the session's connection.
    pub timeout_ms: u64,
    /// The timeout with which the session was created. A later leader knows only this one.
    pub recorded_timeout_ms: u64,
    /// The last activity of the client that a leader with a quorum has heard of in time.
    pub confirmed_activity: Millis,
}

impl Confirmation {
    /// Returns the confirmed time, which is 0 before the first confirmation.
    #[must_use]
    pub const fn at(self) -> Option<Millis> {
        match self {
            Self::Unused => None,
            Self::OfLeader(at) | Self::OfLearner(at) => Some(at),
        }
    }

    /// Returns the first time at which the lease against a later leader is over.
    #[inline]
    pub(crate) fn lapse(self, session: SessionLease) -> Option<Millis> {
        let lease_ms = less_margin(session.timeout_ms.min(session.recorded_timeout_ms)).max(LEASE_MS_MIN);
        self.at()
            .map(|at| at.max(session.confirmed_activity).plus(lease_ms + 1))
    }

    /// Returns whether no later leader can have expired the session, so that its connection may stay open.
    #[must_use]
    #[inline]
    pub fn keeps_connection(self, session: SessionLease, now: Millis) -> bool {
        self.lapse(session).is_none_or(|at| now < at)
    }

    /// Returns whether no leader can have expired the session. Otherwise a read must wait for a sync.
    #[must_use]
    #[inline]
    pub fn accepts_read(self, session: SessionLease, now: Millis) -> bool {
        let is_renewed = now <= session.confirmed_activity.plus(less_margin(session.timeout_ms));
        (is_renewed || !matches!(self, Self::OfLearner(_))) && self.keeps_connection(session, now)
    }
}

/// Takes off a tenth, for clocks of different speed.
const fn less_margin(ms: u64) -> u64 {
    ms - ms / 10
}

/// The latest [`Confirmation`], shared with the threads that answer reads.
pub struct Leases {
    /// The time, shifted left by one bit that is set on a learner. `u64::MAX` stands for [`Confirmation::Unused`].
    bits: AtomicU64,
}

impl Leases {
    pub(crate) const fn new() -> Self {
        Self {
            bits: AtomicU64::new(u64::MAX),
        }
    }

    /// Renews the leases.
    pub fn confirm(&self, confirmation: Confirmation) {
        let bits = match confirmation {
            Confirmation::Unused => u64::MAX,
            Confirmation::OfLeader(at) => at.0 << 1,
            Confirmation::OfLearner(at) => at.0 << 1 | 1,
        };
        self.bits.store(bits, Ordering::Release);
    }

    /// Returns the latest confirmation.
    #[must_use]
    #[inline]
    pub fn confirmation(&self) -> Confirmation {
        match self.bits.load(Ordering::Acquire) {
            u64::MAX => Confirmation::Unused,
            bits if bits & 1 == 0 => Confirmation::OfLeader(Millis(bits >> 1)),
            bits => Confirmation::OfLearner(Millis(bits >> 1)),
        }
    }

    /// Returns whether the last confirmation is so old that a client with this timeout should try another server.
    pub(crate) fn have_lapsed_for(&self, timeout_ms: u64, now: Millis) -> bool {
        let confirmation = self.confirmation();
        let session = SessionLease {
            timeout_ms,
            recorded_timeout_ms: timeout_ms,
            confirmed_activity: Millis(0),
        };
        confirmation.at() != Some(Millis(0)) && !confirmation.keeps_connection(session, now)
    }

    /// See [`Confirmation::keeps_connection`]. A local session cannot expire elsewhere.
    #[must_use]
    #[inline]
    pub fn cover(&self, session: &SessionHandle, now: Millis) -> bool {
        self.confirmation().keeps_connection(session.lease(), now) || session.is_local()
    }

    /// See [`Confirmation::accepts_read`]. `now` must not be earlier than the arrival of the read.
    #[must_use]
    #[inline]
    pub fn cover_reads(&self, session: &SessionHandle, now: Millis) -> bool {
        self.confirmation().accepts_read(session.lease(), now) || session.is_local()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lease_ends_before_its_leader_can_expire_the_session() {
        let (leader, learner) = (
            Confirmation::OfLeader(Millis(5000)),
            Confirmation::OfLearner(Millis(5000)),
        );
        for (confirmation, timeout_ms, recorded_timeout_ms, active, last_read, last_connected) in [
            (learner, 10_000, 10_000, 2000, 11_000, 14_000),
            (leader, 10_000, 10_000, 2000, 14_000, 14_000),
            (learner, 30_000, 4000, 2000, 8600, 8600),
            (learner, 4000, 30_000, 4000, 7600, 8600),
            (learner, 1000, 1000, 5000, 5900, 6500),
            (learner, 10_000, 10_000, 6000, 15_000, 15_000),
        ] {
            let session = SessionLease {
                timeout_ms,
                recorded_timeout_ms,
                confirmed_activity: Millis(active),
            };
            let leases = Leases::new();
            leases.confirm(confirmation);
            let reads = [0, 1].map(|ms| leases.confirmation().accepts_read(session, Millis(last_read + ms)));
            let stays = [0, 1].map(|ms| confirmation.keeps_connection(session, Millis(last_connected + ms)));
            assert_eq!([reads, stays], [[true, false]; 2], "{confirmation:?}, {session:?}");
        }
    }
}
