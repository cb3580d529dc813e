//! Finds the learners whose sessions get grace, because nobody can know whether their clients are silent.

use alloc::collections::BTreeMap;

use zebu_node::RECONNECT_MS;
use zebu_proto::{Millis, Sid};

use super::times::ContactTimes;

/// When each learner has reported its sessions. An entry outlasts the learner's link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Grace(BTreeMap<Sid, Reporter>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Reporter {
    last: Millis,
    /// The start and the end of the last gap between two reports.
    gap: Option<(Millis, Millis)>,
    /// Whether the reports since `last` were incomplete.
    is_partial: bool,
}

impl Reporter {
    const fn new(last: Millis) -> Self {
        Self {
            last,
            gap: None,
            is_partial: false,
        }
    }
}

impl Grace {
    /// Notes a complete report.
    pub(crate) fn reported(&mut self, learner: Sid, times: ContactTimes, now: Millis) {
        let reporter = self.0.entry(learner).or_insert(Reporter::new(now));
        if now.since(reporter.last) > times.pause_ms() {
            reporter.gap = Some((reporter.last, now));
        }
        (reporter.last, reporter.is_partial) = (now, false);
    }

    /// Notes a report of an observer master that misses an observer. Its reports have been incomplete for as long as it
    /// needs to notice that.
    pub(crate) fn reported_in_part(&mut self, learner: Sid, times: ContactTimes, now: Millis) {
        let last = Millis(now.0.saturating_sub(times.pause_ms() + 1));
        let reporter = self.0.entry(learner).or_insert(Reporter::new(last));
        (reporter.last, reporter.is_partial) = (reporter.last.min(last), true);
    }

    /// Returns the last complete report of an observer master that misses an observer.
    pub(crate) fn partial_since(&self, learner: Sid) -> Option<Millis> {
        let reporter = self.0.get(&learner)?;
        reporter.is_partial.then_some(reporter.last)
    }

    pub(crate) fn last_report(&self, learner: Sid) -> Option<Millis> {
        self.0.get(&learner).map(|reporter| reporter.last)
    }

    /// Returns the learners that are out of contact, each with its last report before that. A learner that has just come
    /// back still counts: its first reports may be old, or lack what waits in its sockets.
    pub(crate) fn unheard(&self, times: ContactTimes, now: Millis) -> impl Iterator<Item = (Sid, Millis)> {
        self.0
            .iter()
            .filter_map(move |(sid, Reporter { last, gap, .. })| match gap {
                _ if now.since(*last) > times.pause_ms() => Some((*sid, *last)),
                Some((start, end)) if now.since(*end) < RECONNECT_MS => Some((*sid, *start)),
                _ => None,
            })
    }

    /// Returns whether a learner is out of contact, and may still be back. It gives up its link after `syncLimit`.
    pub(crate) fn misses_clients(&self, times: ContactTimes, now: Millis) -> bool {
        self.unheard(times, now)
            .any(|(_, since)| now.since(since) < 2 * times.sync_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_that_misses_an_observer_is_unheard_at_once() {
        let (mut grace, times) = (Grace::default(), ContactTimes::new(2000, 10_000, 4000, None));
        grace.reported(Sid(2), times, Millis(1750));
        grace.reported_in_part(Sid(2), times, Millis(2000));
        assert_eq!(grace.unheard(times, Millis(2000)).next(), Some((Sid(2), Millis(1249))));
    }

    #[test]
    fn a_learner_is_unheard_from_three_missed_reports_until_soon_after_its_return() {
        let (mut grace, times) = (Grace::default(), ContactTimes::new(2000, 10_000, 4000, None));
        for (now, reports, since) in [
            (100, true, None),
            (850, false, None),
            (851, false, Some(100)),
            (3000, true, Some(100)),
            (3700, true, Some(100)),
            (4400, true, Some(100)),
            (4500, false, None),
        ] {
            if reports {
                grace.reported(Sid(2), times, Millis(now));
            }
            let unheard = grace.unheard(times, Millis(now)).next();
            assert_eq!(unheard, since.map(|since| (Sid(2), Millis(since))), "{now}");
        }
        assert_eq!(
            [24_399, 24_400].map(|now| grace.misses_clients(times, Millis(now))),
            [true, false]
        );
    }
}
