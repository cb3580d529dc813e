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
    /// How old a confirmation gets on a healthy link.
    pub usual_age_ms: u64,
}

/// Under a leader that gives grace, no session expires sooner than this after a confirmation, however short its timeout.
/// It is also the time for a client to reach another server: the Java client first sleeps for up to a second.
pub(crate) const GRACE_MS: u64 = 1500;

impl Confirmation {
    /// Returns until when a session with this timeout cannot have expired elsewhere.
    #[must_use]
    pub fn end_of_lease(self, timeout_ms: u64) -> Millis {
        self.at.plus(match self.has_grace {
            // On a long link, the lease of a short session must last until the next confirmation.
            true => full_lease_ms(timeout_ms).max(self.usual_age_ms.min(GRACE_MS)),
            false => plain_lease_ms(timeout_ms),
        })
    }
}

/// With grace, and under any later leader, a session lives for its whole timeout. A tenth is a margin for delays.
pub(crate) const fn full_lease_ms(timeout_ms: u64) -> u64 {
    timeout_ms - timeout_ms / 10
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
}

impl Leases {
    pub(crate) const fn new() -> Self {
        Self {
            at: AtomicU64::new(u64::MAX),
            has_grace: AtomicBool::new(false),
            usual_age_ms: AtomicU64::new(0),
        }
    }

    /// Renews the leases. `None` if no other server can let this server's sessions expire.
    pub fn confirm(&self, confirmation: Option<Confirmation>) {
        let Some(confirmation) = confirmation else {
            return self.at.store(u64::MAX, Ordering::Relaxed);
        };
        self.has_grace.store(confirmation.has_grace, Ordering::Relaxed);
        self.usual_age_ms.store(confirmation.usual_age_ms, Ordering::Relaxed);
        self.at.store(confirmation.at.0, Ordering::Relaxed);
    }

    /// Returns whether a global session with this timeout cannot have expired elsewhere.
    #[must_use]
    pub fn cover_timeout(&self, timeout_ms: u64, now: Millis) -> bool {
        let confirmation = Confirmation {
            at: Millis(self.at.load(Ordering::Relaxed)),
            has_grace: self.has_grace.load(Ordering::Relaxed),
            usual_age_ms: self.usual_age_ms.load(Ordering::Relaxed),
        };
        now <= confirmation.end_of_lease(timeout_ms)
    }

    /// Returns whether a session may be answered. A local session cannot expire elsewhere.
    #[must_use]
    pub fn cover(&self, session: &SessionHandle, now: Millis) -> bool {
        self.cover_timeout(session.timeout_ms(), now) || session.is_local()
    }
}
