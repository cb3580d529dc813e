//! Counters and distributions that any server thread can update.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::recent::Copies;

/// A counter that only grows until it is reset.
#[derive(Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Minimum, maximum, sum and count of measured values.
pub(super) struct Summary {
    /// `u64::MAX` before the first measurement.
    min: AtomicU64,
    max: AtomicU64,
    total: AtomicU64,
    count: AtomicU64,
}

impl Default for Summary {
    fn default() -> Self {
        Self {
            min: AtomicU64::new(u64::MAX),
            max: AtomicU64::new(0),
            total: AtomicU64::new(0),
            count: AtomicU64::new(0),
        }
    }
}

impl Summary {
    fn add(&self, value: u64, count: u64) {
        self.count.fetch_add(count, Ordering::Relaxed);
        if value > 0 {
            self.total.fetch_add(value.saturating_mul(count), Ordering::Relaxed);
        }
        // Check before writing: the minimum and maximum rarely change, and a needless write would invalidate the cache
        // line on all other cores.
        if value < self.min.load(Ordering::Relaxed) {
            self.min.fetch_min(value, Ordering::Relaxed);
        }
        if value > self.max.load(Ordering::Relaxed) {
            self.max.fetch_max(value, Ordering::Relaxed);
        }
    }

    /// Adds all measurements from a [`Reading`] to this summary.
    pub(super) fn add_reading(&self, sizes: &Reading) {
        self.count.fetch_add(sizes.count, Ordering::Relaxed);
        self.total.fetch_add(sizes.total, Ordering::Relaxed);
        if sizes.min < self.min.load(Ordering::Relaxed) {
            self.min.fetch_min(sizes.min, Ordering::Relaxed);
        }
        if sizes.max > self.max.load(Ordering::Relaxed) {
            self.max.fetch_max(sizes.max, Ordering::Relaxed);
        }
    }

    pub(super) fn read(&self) -> Reading {
        let count = self.count.load(Ordering::Relaxed);
        if count == 0 {
            return Reading::default();
        }
        Reading {
            min: self.min.load(Ordering::Relaxed),
            max: self.max.load(Ordering::Relaxed),
            total: self.total.load(Ordering::Relaxed),
            count,
        }
    }

    pub(super) fn reset(&self) {
        self.min.store(u64::MAX, Ordering::Relaxed);
        for part in [&self.max, &self.total, &self.count] {
            part.store(0, Ordering::Relaxed);
        }
    }
}

/// The minimum, maximum, sum and count of a set of measurements, such as those of a [`Distribution`] or of one
/// connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) min: u64,
    pub(crate) max: u64,
    pub(crate) total: u64,
    pub(crate) count: u64,
}

impl Reading {
    /// Returns the average of all values, or 0 if there are none.
    #[allow(clippy::cast_precision_loss, reason = "an average for people")]
    pub(crate) fn average(&self) -> f64 {
        if self.count == 0 {
            0.0
        } else {
            self.total as f64 / self.count as f64
        }
    }

    /// Returns a reading that represents `count` identical measurements.
    pub(crate) const fn of(value: u64, count: u64) -> Self {
        Self {
            min: value,
            max: value,
            total: value.saturating_mul(count),
            count,
        }
    }

    /// Adds `count` measurements of `value`.
    pub(crate) fn add(&mut self, value: u64, count: u64) {
        self.merge(&Self::of(value, count));
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        if other.count == 0 {
            return;
        }
        self.min = if self.count == 0 {
            other.min
        } else {
            self.min.min(other.min)
        };
        self.max = self.max.max(other.max);
        self.total = self.total.saturating_add(other.total);
        self.count += other.count;
    }
}

/// Each value below this limit has its own histogram bucket.
const EXACT: u64 = 16;
/// Number of histogram buckets between consecutive powers of two.
const STEPS: usize = 8;
/// Number of histogram buckets: one for each value below 16, then eight for each power of two from 2^4 to 2^31. The
/// last bucket also counts all larger values.
const BUCKETS: usize = 16 + 28 * STEPS;

/// Minimum, maximum, sum and count of measured values, with a histogram. Quantiles from the histogram have a relative
/// error of at most 12.5%.
#[derive(Default)]
pub(crate) struct Distribution {
    summary: Summary,
    /// The histogram buckets. They are allocated on first use to save memory: a server has dozens of distributions,
    /// most of which are unused in any given role.
    buckets: OnceLock<Box<[AtomicU64; BUCKETS]>>,
    /// Earlier values of `buckets`.
    copies: Mutex<Copies>,
}

impl Distribution {
    /// Adds `count` measurements of `value`.
    pub(crate) fn add(&self, value: u64, count: u64) {
        self.summary.add(value, count);
        let buckets = self
            .buckets
            .get_or_init(|| Box::new([const { AtomicU64::new(0) }; BUCKETS]));
        buckets[bucket(value)].fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> Reading {
        self.summary.read()
    }

    /// Returns the requested quantiles. Each element of `shares` is a fraction from 0 to 1, such as 0.5 for the median.
    /// Returns zeros if nothing has been measured yet.
    pub(crate) fn quantiles<const N: usize>(&self, shares: [f64; N]) -> [u64; N] {
        self.quantiles_of(&self.counts(), shares)
    }

    /// Returns quantiles over the last 8 to 10 minutes, or `None` if there were no measurements in that time.
    pub(crate) fn recent_quantiles<const N: usize>(&self, shares: [f64; N]) -> Option<[u64; N]> {
        let copies = self.copies.lock();
        let mut counts = self.counts();
        copies.subtract_oldest(&mut counts);
        drop(copies);
        let has_any = counts.iter().any(|count| *count > 0);
        has_any.then(|| self.quantiles_of(&counts, shares))
    }

    /// Saves a copy of the current histogram, which [`Distribution::recent_quantiles`] later uses to exclude old
    /// values.
    pub(super) fn keep_copy(&self) {
        let mut copies = self.copies.lock();
        copies.add(&self.counts());
    }

    fn counts(&self) -> [u64; BUCKETS] {
        std::array::from_fn(|bucket| self.count_in(bucket))
    }

    fn count_in(&self, bucket: usize) -> u64 {
        self.buckets
            .get()
            .map_or(0, |buckets| buckets[bucket].load(Ordering::Relaxed))
    }

    /// Computes quantiles from the histogram bucket counts in `counts`. The caller passes either the all-time counts or
    /// only the recent ones.
    fn quantiles_of<const N: usize>(&self, counts: &[u64], shares: [f64; N]) -> [u64; N] {
        let all: u64 = counts.iter().sum();
        let reading = self.read();
        shares.map(|share| {
            #[allow(
                clippy::cast_precision_loss,
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "a rank between 1 and the number of measurements"
            )]
            let rank = ((all as f64 * share).ceil() as u64).max(1);
            let mut below = 0;
            let found = counts.iter().position(|count| {
                below += count;
                below >= rank
            });
            // The upper limit of a histogram bucket may exceed all measured values, so cap the result at the maximum.
            // Do not use `clamp`: it panics if the minimum exceeds the maximum, which can happen during a reset.
            #[allow(clippy::manual_clamp, reason = "see above")]
            found.map_or(0, |bucket| bucket_max(bucket).max(reading.min).min(reading.max))
        })
    }

    /// For each power of two from 2^`first` to 2^`last`, returns how many values are below it.
    pub(crate) fn below_powers(&self, first: u32, last: u32) -> Vec<u64> {
        let powers = (first..=last).map(|power| 1u64 << power);
        powers
            .scan((0, 0), |(next, below), limit| {
                while *next < BUCKETS && bucket_max(*next) < limit {
                    *below += self.count_in(*next);
                    *next += 1;
                }
                Some(*below)
            })
            .collect()
    }

    pub(super) fn reset(&self) {
        let mut copies = self.copies.lock();
        copies.clear();
        self.summary.reset();
        for bucket in self.buckets.get().into_iter().flat_map(|buckets| buckets.iter()) {
            bucket.store(0, Ordering::Relaxed);
        }
    }
}

fn bucket(value: u64) -> usize {
    if value < EXACT {
        return usize::try_from(value).unwrap_or(0);
    }
    let power = value.ilog2() as usize;
    let step = usize::try_from((value >> (power - 3)) & 7).unwrap_or(0);
    (16 + (power - 4) * STEPS + step).min(BUCKETS - 1)
}

fn bucket_max(bucket: usize) -> u64 {
    let Some(above) = bucket.checked_sub(16) else {
        return bucket as u64;
    };
    let (power, step) = (above / STEPS + 4, above % STEPS);
    (((STEPS + step + 1) as u64) << (power - 3)) - 1
}

/// Batches one thread's updates to a `Distribution` by merging consecutive equal values. For example, the measurements
/// 3, 3, 3 become a single update with the value 3 and a count of three.
#[derive(Default)]
pub(crate) struct Run {
    value: u64,
    count: u64,
}

impl Run {
    pub(crate) fn add(&mut self, to: &Distribution, value: u64) {
        self.add_several(to, value, 1);
    }

    /// Adds `count` measurements of `value`.
    pub(crate) fn add_several(&mut self, to: &Distribution, value: u64, count: u64) {
        if value != self.value {
            self.report(to);
            self.value = value;
        }
        self.count += count;
    }

    /// Adds the pending measurements to the distribution `to`, and clears them.
    pub(crate) fn report(&mut self, to: &Distribution) {
        let count = std::mem::take(&mut self.count);
        if count > 0 {
            to.add(self.value, count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_has_exact_values() {
        let summary = Summary::default();
        assert_eq!(summary.read(), Reading::default());
        summary.add(5, 3);
        summary.add(2, 1);
        let reading = summary.read();
        assert_eq!((reading.min, reading.max, reading.total, reading.count), (2, 5, 17, 4));
        assert!((reading.average() - 4.25).abs() < f64::EPSILON);
        summary.reset();
        assert_eq!(summary.read(), Reading::default());
    }

    #[test]
    fn buckets_are_contiguous_and_exact_to_one_eighth() {
        for bucket_number in 0..BUCKETS {
            let max = bucket_max(bucket_number);
            assert_eq!(bucket(max), bucket_number);
            if bucket_number + 1 < BUCKETS {
                assert_eq!(bucket(max + 1), bucket_number + 1);
            }
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn quantiles_are_at_most_an_eighth_too_large() {
        let distribution = Distribution::default();
        assert_eq!(distribution.quantiles([0.5, 0.999]), [0, 0]);
        for value in 1..=1000 {
            distribution.add(value, 1);
        }
        for (share, exact) in [(0.0, 1), (0.5, 500), (0.95, 950), (0.99, 990), (1.0, 1000)] {
            let [found] = distribution.quantiles([share]);
            assert!(found >= exact, "{share}: {found}");
            assert!(found <= exact + exact / 8, "{share}: {found}");
        }
    }

    #[test]
    fn values_below_powers_of_two_are_counted_exactly() {
        let distribution = Distribution::default();
        for value in 0..1000 {
            distribution.add(value, 1);
        }
        assert_eq!(
            distribution.below_powers(0, 10),
            [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1000]
        );
        distribution.add(u64::MAX, 1);
        assert_eq!(distribution.below_powers(31, 31), [1000]);
    }

    #[test]
    fn run_adds_equal_consecutive_values_together() {
        let distribution = Distribution::default();
        let mut run = Run::default();
        for value in [3, 3, 3, 0, 0, 3] {
            run.add(&distribution, value);
        }
        assert_eq!(distribution.read().count, 5, "the last is not reported yet");
        run.report(&distribution);
        run.report(&distribution);
        let reading = distribution.read();
        assert_eq!((reading.count, reading.total), (6, 12));
    }
}
