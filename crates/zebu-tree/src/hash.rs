//! Seeded hashing. The caller provides the seed, so the crate stays deterministic.

use foldhash::quality::FixedState;
use hashbrown::HashMap;

/// A hash map with a caller-supplied seed. Results must never depend on its iteration order.
pub(crate) type SeededMap<K, V> = HashMap<K, V, FixedState>;
