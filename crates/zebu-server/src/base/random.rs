//! Seeds that clients cannot guess. `fastrand` would derive its own from the clock.

/// Returns a random seed, taken from the random keys of the standard library's hash maps.
pub(crate) fn random_seed() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(std::process::id())
}
