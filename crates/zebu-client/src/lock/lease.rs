//! Works out until when a session cannot expire.
//!
//! The leader ends a session one timeout after it has last learned of a request. An answer does not prove that the
//! leader knows of the request: a server that is cut off still answers pings and reads, and even a committed write
//! does not renew the session on a Java leader. A follower reports its active sessions only when the leader pings it,
//! twice a tick. So a request counts once a write was committed that was sent at least half a tick after the request's
//! answer. A change of the server or the leader in between renews the session anyway.
//!
//! Source: `Learner.ping`, `LearnerHandler.run`, `SessionTrackerImpl`.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

pub(super) struct Lease {
    /// The shortest session timeout that any server has granted.
    timeout: Duration,
    /// The leader's timer started no earlier than this.
    renewed: Instant,
    /// When requests that do not count yet were sent and answered, oldest first.
    unconfirmed: VecDeque<(Instant, Instant)>,
}

impl Lease {
    /// Starts the lease of a session that was requested at `opened`.
    pub(super) const fn new(opened: Instant, timeout: Duration) -> Self {
        Self {
            timeout,
            renewed: opened,
            unconfirmed: VecDeque::new(),
        }
    }

    /// Returns the earliest moment at which the session can expire.
    pub(super) fn end(&self) -> Instant {
        self.renewed + self.timeout
    }

    /// Records the timeout that the present server has granted. Returns whether that shortens the lease.
    pub(super) fn granted(&mut self, timeout: Duration) -> bool {
        let is_shorter = timeout < self.timeout;
        self.timeout = self.timeout.min(timeout);
        is_shorter
    }

    /// Returns the timeout on which the lease rests.
    pub(super) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Records a request that the server has answered by itself.
    pub(super) fn answered(&mut self, sent: Instant, now: Instant) {
        while self
            .unconfirmed
            .pop_front_if(|(sent, _)| *sent + self.timeout < now)
            .is_some()
        {}
        self.unconfirmed.push_back((sent, now));
    }

    /// Records a write that the quorum has committed.
    pub(super) fn committed(&mut self, sent: Instant, now: Instant) {
        // Clients do not know the tick, but a timeout is at least two ticks unless `minSessionTimeout` is lowered.
        let half_tick = self.timeout / 4;
        while let Some((earlier, _)) = self
            .unconfirmed
            .pop_front_if(|(_, answered)| *answered + half_tick <= sent)
        {
            self.renewed = earlier;
        }
        self.answered(sent, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_commit_extends_the_lease_and_from_the_time_of_sending() {
        let opened = Instant::now();
        let at = |seconds| opened + Duration::from_secs(seconds);
        let mut lease = Lease::new(opened, Duration::from_secs(40));
        lease.committed(at(1), at(5));
        lease.committed(at(14), at(16));
        lease.answered(at(17), at(17));
        assert_eq!(lease.end(), at(40));
        lease.committed(at(18), at(39));
        assert_eq!(lease.end(), at(41));
        lease.committed(at(39), at(39));
        assert_eq!(lease.end(), at(57));
        assert!(lease.granted(Duration::from_secs(10)) && !lease.granted(Duration::from_secs(40)));
        assert_eq!(lease.end(), at(27));
    }
}
