//! Finds the most frequent keys of a stream in fixed memory.
//!
//! Source: the Space-Saving algorithm of Metwally, Agrawal and El Abbadi, here once for each small set of slots. A key
//! with more than an eighth of the requests of its set is always in the table.

use std::borrow::Borrow as _;
use std::hash::{BuildHasher as _, Hash};
use std::ops::AddAssign;

use foldhash::fast::RandomState;

const SETS: usize = 32;
const SLOTS_PER_SET: usize = 8;

/// Numbers of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) reads: u64,
    pub(crate) writes: u64,
}

impl Load {
    /// Subtracts a part of this load. Both are estimates, so the part may be larger.
    pub(crate) const fn take_away(&mut self, part: Self) {
        self.reads = self.reads.saturating_sub(part.reads);
        self.writes = self.writes.saturating_sub(part.writes);
    }

    pub(crate) const fn total(self) -> u64 {
        self.reads + self.writes
    }
}

impl AddAssign for Load {
    fn add_assign(&mut self, other: Self) {
        self.reads += other.reads;
        self.writes += other.writes;
    }
}

/// Up to 256 keys with their loads.
pub(super) struct Heaviest<K: ToOwned + ?Sized> {
    hasher: RandomState,
    sets: [Vec<Slot<K::Owned>>; SETS],
}

struct Slot<K> {
    key: K,
    /// Requests since the key has taken the slot. Never more than the key has had.
    load: Load,
    /// Requests of all keys that have had the slot. A new key takes the slot with the lowest rank.
    rank: u64,
}

impl<K: ToOwned + ?Sized> Default for Heaviest<K> {
    fn default() -> Self {
        Self {
            hasher: RandomState::default(),
            sets: [const { Vec::new() }; SETS],
        }
    }
}

impl<K: ToOwned + Hash + Eq + ?Sized> Heaviest<K> {
    /// Adds to the load of a key. A new key reuses the memory of the key that it replaces.
    pub(super) fn add(&mut self, key: &K, load: Load) {
        let set = &mut self.sets[usize::try_from(self.hasher.hash_one(key) % SETS as u64).unwrap_or(0)];
        if let Some(slot) = set.iter_mut().find(|slot| slot.key.borrow() == key) {
            slot.load += load;
            slot.rank += load.total();
        } else if set.len() < SLOTS_PER_SET {
            set.push(Slot {
                key: key.to_owned(),
                load,
                rank: load.total(),
            });
        } else if let Some(slot) = set.iter_mut().min_by_key(|slot| slot.rank) {
            key.clone_into(&mut slot.key);
            slot.load = load;
            slot.rank += load.total();
        }
    }

    /// Forgets all loads, and keeps the memory.
    pub(super) fn clear(&mut self) {
        for slot in self.sets.iter_mut().flatten() {
            (slot.load, slot.rank) = (Load::default(), 0);
        }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (K::Owned, Load)> {
        let used = self.sets.iter().flatten().filter(|slot| slot.rank > 0);
        used.map(|slot| (K::to_owned(slot.key.borrow()), slot.load))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_key_is_found_among_many_rare_ones() {
        let mut table = Heaviest::<str>::default();
        let read = Load { reads: 1, writes: 0 };
        for number in 1..=50_000 {
            table.add(&number.to_string(), read);
            if number > 10_000 && number % 20 == 0 {
                table.add("frequent", read);
            }
        }
        assert_eq!(table.entries().count(), SETS * SLOTS_PER_SET);
        let (key, load) = table.entries().max_by_key(|(_, load)| load.total()).unwrap();
        assert_eq!(key, "frequent");
        assert!((1950..=2000).contains(&load.reads), "{load:?}");
    }
}
