//! Carries confirmations from the leader's quorum to each server. `zebu-node` derives the leases of sessions from them.
//!
//! A leader is confirmed up to the time at which it sent the last pings that a quorum has answered. A learner puts its own
//! time into each report of its sessions, and gets that time back. So no two clocks are compared.

use alloc::collections::VecDeque;

use zebu_node::Confirmation;
use zebu_proto::Millis;

use super::least::Least;
use super::times::ContactTimes;

/// Most reports of a learner that are remembered until they are confirmed. Forgetting one only delays a confirmation.
const REPORTS_MAX: usize = 64;
/// The number of reports from which the usual delay of a link is taken.
const TIMED_REPORTS: usize = 4;
/// Reports that arrive within this time were held up together, so the one before them counts too.
const BURST_MS: u64 = 20;

/// This server's latest confirmation. It outlasts a role, because connections do.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Confirmations {
    latest: Confirmation,
    /// How old confirmations are when they arrive.
    lag: Least,
    pause_ms: u64,
}

impl Confirmations {
    pub(crate) const fn new(times: ContactTimes) -> Self {
        Self {
            latest: Confirmation::Unused,
            lag: Least::new(times.beat_ms / 2),
            pause_ms: times.pause_ms(),
        }
    }

    pub(crate) const fn latest(&self) -> Confirmation {
        self.latest
    }

    /// Returns the confirmed time, once there is one.
    pub(crate) fn at(&self) -> Option<Millis> {
        self.latest.at().filter(|at| at.0 > 0)
    }

    pub(crate) const fn begin_role(&mut self, first: Confirmation) {
        self.latest = first;
    }

    /// Takes a confirmation, and returns whether it is newer than the last one.
    pub(crate) fn confirm(&mut self, at: Millis, now: Millis) -> bool {
        let (Confirmation::OfLeader(latest) | Confirmation::OfLearner(latest)) = &mut self.latest else {
            return false;
        };
        let is_newer = at > *latest;
        if is_newer {
            *latest = at;
            self.lag.add(now.since(at), now);
        }
        is_newer
    }

    /// Returns how old confirmations usually are when they arrive. On a leader, this is the round trip to its quorum.
    pub(crate) fn lag_ms(&self) -> u64 {
        self.lag.value()
    }

    /// Returns the confirmed time if the next confirmation is later than usual.
    pub(crate) fn late_since(&self, now: Millis) -> Option<Millis> {
        // The delays of long links vary more.
        self.at()
            .filter(|at| now.since(*at) > self.lag_ms() * 5 / 4 + self.pause_ms)
    }
}

/// What a server is to the learner whose reports it confirms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Confirmer {
    /// The leader, which is a quorum together with the learner. No other leader can be elected without one of the two.
    QuorumOfTwo,
    /// The leader, confirmed up to this time.
    Leader(Millis),
    /// An observer master, confirmed up to this time. Its own report of that time has passed on all earlier ones.
    Master(Millis),
}

/// The latest reports of one learner: the time on the learner's clock, and the arrival on this server's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reports(VecDeque<(Millis, Millis)>);

impl Reports {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, time: Millis, now: Millis) {
        // A learner repeats the time while its next report is not due.
        if self.0.back().is_some_and(|(last, _)| *last == time) {
            return;
        }
        if self.0.len() == REPORTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((time, now));
    }

    /// Returns when the last report would have arrived if it had been as fast as the fastest. A report that was held up says
    /// nothing about the time since. Only the last few count, so that a lasting change of the delay is soon taken as usual.
    pub(crate) fn last_due(&self) -> Option<Millis> {
        let (last, last_arrived) = self.0.back()?;
        let together = self
            .0
            .iter()
            .rev()
            .take_while(|(_, arrived)| last_arrived.since(*arrived) <= BURST_MS);
        self.0
            .iter()
            .rev()
            .take(TIMED_REPORTS.max(together.count() + 1))
            .map(|(time, arrived)| arrived.plus(last.since(*time)))
            .min()
    }

    /// Returns the time on the learner's clock up to which its reports are confirmed.
    pub(crate) fn confirmed_by(&self, confirmer: Confirmer) -> Option<Millis> {
        let (time, arrived) = *self.0.back()?;
        match confirmer {
            Confirmer::QuorumOfTwo => Some(time),
            // A delay of the report only makes the result earlier.
            Confirmer::Leader(own) => Some(Millis(time.0.saturating_sub(arrived.since(own)))),
            Confirmer::Master(own) => self
                .0
                .iter()
                .rfind(|(_, arrived)| *arrived < own)
                .map(|(time, _)| *time),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_confirms_no_more_than_it_knows() {
        let mut reports = Reports::default();
        reports.add(Millis(7000), Millis(1000));
        reports.add(Millis(7250), Millis(1250));
        for (confirmer, time) in [
            (Confirmer::QuorumOfTwo, Some(7250)),
            (Confirmer::Leader(Millis(2000)), Some(7250)),
            (Confirmer::Leader(Millis(500)), Some(6500)),
            (Confirmer::Master(Millis(1250)), Some(7000)),
            (Confirmer::Master(Millis(1000)), None),
        ] {
            assert_eq!(reports.confirmed_by(confirmer), time.map(Millis), "{confirmer:?}");
        }
    }

    #[test]
    fn a_report_that_was_held_up_counts_from_when_it_was_due() {
        let mut reports = Reports::default();
        reports.add(Millis(7000), Millis(1000));
        reports.add(Millis(7250), Millis(4000));
        assert_eq!(reports.last_due(), Some(Millis(1250)));
    }

    #[test]
    fn confirmations_only_advance_and_are_late_after_three_heartbeats() {
        let mut confirmations = Confirmations::new(ContactTimes::new(2000, 10_000, 4000, None));
        assert!(!confirmations.confirm(Millis(100), Millis(100)));
        confirmations.begin_role(Confirmation::OfLearner(Millis(0)));
        assert_eq!(
            [200, 100].map(|at| confirmations.confirm(Millis(at), Millis(200))),
            [true, false]
        );
        assert_eq!(
            [950, 951].map(|now| confirmations.late_since(Millis(now))),
            [None, Some(Millis(200))]
        );
    }
}
