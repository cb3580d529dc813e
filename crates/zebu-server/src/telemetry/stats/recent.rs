//! Provides a sliding window over a histogram, covering the last few minutes.
//!
//! A histogram counts all values since the last reset, and its counts are copied every two minutes. Subtracting the
//! oldest copy from the current counts gives the recent values. Trailing empty buckets are not copied.
//!
//! Source: the class `TimeWindowQuantiles` of the Prometheus client library for Java, whose defaults Java ZooKeeper
//! uses: `maxAgeSeconds` is 10 minutes, `ageBuckets` is 5.

use std::collections::VecDeque;
use std::time::Duration;

use super::Distribution;

/// How often the server saves a copy of each histogram's counts.
pub(crate) const INTERVAL: Duration = Duration::from_secs(120);
/// How many earlier copies of each histogram are kept. The oldest copy is 8 to 10 minutes old.
const COPIES: usize = 5;

/// A histogram's earlier counts, oldest first.
#[derive(Default)]
pub(super) struct Copies(VecDeque<Box<[u64]>>);

impl Copies {
    /// Saves a copy of the current counts, dropping the oldest copy if there are too many.
    pub(super) fn add(&mut self, counts: &[u64]) {
        let length = counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
        if self.0.len() == COPIES {
            self.0.pop_front();
        }
        self.0.push_back(counts[..length].into());
    }

    /// Subtracts the oldest saved copy of the histogram from `counts`, leaving only recent values. Does nothing while
    /// fewer than `COPIES` copies exist: in the first minutes after startup or a reset, all values are recent.
    pub(super) fn subtract_oldest(&self, counts: &mut [u64]) {
        let Some(oldest) = self.0.front().filter(|_| self.0.len() == COPIES) else {
            return;
        };
        for (count, before) in counts.iter_mut().zip(oldest) {
            *count = count.saturating_sub(*before);
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

impl super::ServerStats {
    /// Saves a copy of every histogram's counts. Call this once per [`INTERVAL`], even if nobody reads the statistics.
    pub(crate) fn keep_copies(&self) {
        self.distributions().into_iter().for_each(Distribution::keep_copy);
        self.ensemble.acks.lock().values().for_each(Distribution::keep_copy);
        self.ensemble.learner_queues.keep_copies();
    }
}

#[cfg(test)]
mod tests {
    use super::super::ServerStats;
    use super::*;

    #[test]
    fn recent_quantiles_forget_values_after_ten_minutes() {
        let distribution = Distribution::default();
        assert_eq!(distribution.recent_quantiles([0.5]), None);
        distribution.add(1000, 100);
        for _ in 0..COPIES - 1 {
            distribution.keep_copy();
            assert!(distribution.recent_quantiles([0.5]) >= Some([1000]));
        }
        distribution.add(3, 1);
        distribution.keep_copy();
        assert_eq!(distribution.recent_quantiles([0.5, 1.0]), Some([3, 3]));
        assert!(distribution.quantiles([0.5]) >= [1000], "these cover all values");
        for _ in 0..COPIES {
            distribution.keep_copy();
        }
        assert_eq!(distribution.recent_quantiles([0.5]), None);
        distribution.reset();
        distribution.add(7, 1);
        assert_eq!(distribution.recent_quantiles([0.5]), Some([7]));
    }

    #[test]
    fn measurements_of_learners_are_forgotten_too() {
        let stats = ServerStats::default();
        stats.read_latency.add(5, 1);
        stats.ensemble.acks.lock().entry(2).or_default().add(5, 1);
        stats.ensemble.learner_queues.of(2).unwrap().wait_ms.add(5, 1);
        for _ in 0..COPIES {
            stats.keep_copies();
        }
        let queues = stats
            .ensemble
            .learner_queues
            .read(|queue| queue.wait_ms.recent_quantiles([0.5]));
        assert_eq!(queues, [("2".to_owned(), None)]);
        assert_eq!(stats.ensemble.acks.lock()[&2].recent_quantiles([0.5]), None);
        assert_eq!(stats.read_latency.recent_quantiles([0.5]), None);
    }
}
