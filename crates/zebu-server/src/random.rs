//! A small random number generator for jitter and random choices. Do not use it for secrets.

/// The SplitMix64 generator.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next random number.
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a random number in `0..bound`, or 0 if `bound` is 0.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound.max(1)
    }

    /// Returns a random number in the range [0, 1).
    pub(crate) fn share(&mut self) -> f64 {
        const STEPS: u64 = 1 << 53;
        #[allow(clippy::cast_precision_loss, reason = "exact up to 2^53")]
        {
            self.below(STEPS) as f64 / STEPS as f64
        }
    }
}

/// Returns a random seed, taken from the random keys of the standard library's hash maps.
pub(crate) fn random_seed() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(std::process::id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_within_bounds_and_evenly_spread() {
        let mut random = Random::new(1);
        let mut sum = 0.0;
        for _ in 0..1000 {
            let share = random.share();
            assert!((0.0..1.0).contains(&share));
            assert!(random.below(7) < 7);
            sum += share;
        }
        assert!((400.0..600.0).contains(&sum), "expected about half of 1000: {sum}");
        assert_eq!(random.below(0), 0);
    }
}
