//! How long a server may answer a session without word from a leader.

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use zebu_proto::Millis;

use crate::session::SessionHandle;

/// What a server knows of the leader's view of its sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The time up to which a leader with a quorum has seen the activity of this server's sessions.
    pub at: Millis,
    /// Whether that leader extends the sessions of a server that stops reporting.
    pub has_grace: bool,
    /// How old a confirmation gets on a healthy link. No lease is shorter, or a long link could not serve short sessions.
    pub usual_age_ms: u64,
    /// The latest time at which the leader is known to have had no quorum, and so could let no session expire.
    pub leaderless_at: Millis,
}

impl Confirmation {
    /// Returns until when a session with this timeout cannot have expired elsewhere.
    #[must_use]
    pub fn end_of_lease(self, timeout_ms: u64) -> Millis {
        // With grace, and under any later leader, the session lives for its whole timeout. A tenth is a margin for delays.
        let plain_ms = plain_lease_ms(timeout_ms);
        let lease_ms = if self.has_grace {
            timeout_ms - timeout_ms / 10
        } else {
            plain_ms
        };
        let confirmed = self.at.plus(lease_ms.max(self.usual_age_ms));
        confirmed.max(self.leaderless_at.plus(plain_ms))
    }
}

/// Returns the length of a lease under a leader that gives no grace.
///
/// Clients send something in each third of their timeout, so the activity that the leader has seen keeps the session alive
/// for two more thirds. The rest is a margin for delays.
#[must_use]
pub const fn plain_lease_ms(timeout_ms: u64) -> u64 {
    timeout_ms.saturating_mul(3) / 5
}

/// The latest [`Confirmation`], shared with the threads that answer reads.
pub struct Leases {
    /// `u64::MAX` if no other server can let this server's sessions expire.
    at: AtomicU64,
    has_grace: AtomicBool,
    usual_age_ms: AtomicU64,
    leaderless_at: AtomicU64,
    pings_until: AtomicU64,
}

impl Leases {
    pub(crate) const fn new() -> Self {
        Self {
            at: AtomicU64::new(u64::MAX),
            has_grace: AtomicBool::new(false),
            usual_age_ms: AtomicU64::new(0),
            leaderless_at: AtomicU64::new(0),
            pings_until: AtomicU64::new(0),
        }
    }

    /// Renews the leases. `None` if no other server can let this server's sessions expire.
    pub fn confirm(&self, confirmation: Option<Confirmation>) {
        let Some(confirmation) = confirmation else {
            return self.at.store(u64::MAX, Ordering::Relaxed);
        };
        self.has_grace.store(confirmation.has_grace, Ordering::Relaxed);
        self.usual_age_ms.store(confirmation.usual_age_ms, Ordering::Relaxed);
        self.leaderless_at
            .store(confirmation.leaderless_at.0, Ordering::Relaxed);
        self.at.store(confirmation.at.0, Ordering::Relaxed);
    }

    /// Returns whether a global session with this timeout cannot have expired elsewhere.
    #[must_use]
    pub fn cover_timeout(&self, timeout_ms: u64, now: Millis) -> bool {
        let confirmation = Confirmation {
            at: Millis(self.at.load(Ordering::Relaxed)),
            has_grace: self.has_grace.load(Ordering::Relaxed),
            usual_age_ms: self.usual_age_ms.load(Ordering::Relaxed),
            leaderless_at: Millis(self.leaderless_at.load(Ordering::Relaxed)),
        };
        now <= confirmation.end_of_lease(timeout_ms)
    }

    /// Returns whether a session may be answered. A local session cannot expire elsewhere.
    #[must_use]
    pub fn cover(&self, session: &SessionHandle, now: Millis) -> bool {
        self.cover_timeout(session.timeout_ms(), now) || session.is_local()
    }

    /// Sets until when the pings of held clients are answered.
    pub fn answer_pings_until(&self, until: Millis) {
        self.pings_until.store(until.0, Ordering::Relaxed);
    }

    /// Returns whether a server without a leader answers a ping of this session, with `Replica::answer_held_ping`.
    #[must_use]
    pub fn cover_held_ping(&self, session: &SessionHandle, now: Millis) -> bool {
        now.0 < self.pings_until.load(Ordering::Relaxed) && self.cover(session, now)
    }
}
