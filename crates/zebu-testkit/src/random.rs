//! Seeded random numbers. A test that reports its seed can be rerun with the same random choices.

use fastrand::Rng;

/// The random choices of a test. The same seed gives the same choices, as long as `fastrand` keeps its algorithm.
#[derive(Clone, Debug)]
pub struct Random(Rng);

impl Random {
    /// Creates a generator with this seed.
    pub fn new(seed: u64) -> Self {
        Self(Rng::with_seed(seed))
    }

    /// Derives a separate generator from this one, for use by one component of a test. `part` is mixed into the new
    /// seed.
    pub fn fork(&mut self, part: u64) -> Self {
        Self::new(self.next_u64().wrapping_add(Self::new(part).next_u64()))
    }

    /// Returns the next 64-bit number.
    pub fn next_u64(&mut self) -> u64 {
        self.0.u64(..)
    }

    /// Returns a number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0.u64(..bound)
    }

    /// Returns `true` with a probability of one in `times`.
    pub fn once_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// Returns a random element of `items`, which must not be empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.0.usize(..items.len())]
    }

    /// Removes random elements until at most `count` are left. These keep their order.
    pub fn thin_out<T>(&mut self, items: &mut Vec<T>, count: usize) {
        while items.len() > count {
            items.remove(usize::try_from(self.below(items.len() as u64)).unwrap_or(0));
        }
    }
}
