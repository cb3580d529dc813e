//! The queue of future events.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

/// Number of lanes. A lane is a FIFO queue for the events that are due in one particular millisecond.
/// [`Queue::occupied`] has one bit per lane.
const LANES: u64 = u64::BITS as u64;

/// An event's sort key, packed into one integer. From the most significant bits down, it holds the time, the serial
/// number, and the index at which the event is stored. Comparing integers needs no branches, so it is faster than
/// comparing tuples.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key(u128);

impl Key {
    const SLOT_BITS: u32 = 24;

    fn new(time: u64, serial: u64, slot: usize) -> Self {
        assert!(
            serial.leading_zeros() >= Self::SLOT_BITS && slot < 1 << Self::SLOT_BITS,
            "too many events"
        );
        Self(u128::from(time) << u64::BITS | u128::from(serial) << Self::SLOT_BITS | slot as u128)
    }

    /// Returns the event's time, its serial number, and the index at which it is stored.
    #[expect(clippy::cast_possible_truncation, reason = "takes the key apart")]
    const fn parts(self) -> (u64, u64, usize) {
        let (time, rest) = ((self.0 >> u64::BITS) as u64, self.0 as u64);
        (time, rest >> Self::SLOT_BITS, rest as usize % (1 << Self::SLOT_BITS))
    }
}

/// Future events, ordered by time and then by serial number.
///
/// Most events are due within a few milliseconds and are added in serial number order, so they need no sorting. They go
/// into FIFO queues called lanes, one for each of the next [`LANES`] milliseconds. All other events go into a heap.
/// Events are large, so they are stored separately, and the lanes and the heap hold only sort keys.
pub(super) struct Queue<E> {
    /// One FIFO queue of event keys for each millisecond in `earliest..earliest + LANES`. The queue for `time` is at
    /// index `time % LANES`.
    lanes: [VecDeque<Key>; u64::BITS as usize],
    /// Bit `n` is set if lane `n` is not empty.
    occupied: u64,
    /// Start of the time window that `lanes` covers, in milliseconds. Advances to each event's due time as the event is
    /// popped, and never decreases.
    earliest: u64,
    heap: BinaryHeap<Reverse<Key>>,
    slots: Vec<Option<E>>,
    free: Vec<usize>,
}

impl<E> Queue<E> {
    pub(super) fn new() -> Self {
        Self {
            lanes: std::array::from_fn(|_| VecDeque::new()),
            occupied: 0,
            earliest: 0,
            heap: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
        }
    }

    /// Adds an event. Each serial number must be unique.
    #[inline]
    pub(super) fn insert(&mut self, time: u64, serial: u64, event: E) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(event);
        let (key, lane) = (Key::new(time, serial, slot), (time % LANES) as usize);
        let is_soon = time.wrapping_sub(self.earliest) < LANES;
        if is_soon && self.lanes[lane].back().is_none_or(|last| *last < key) {
            self.lanes[lane].push_back(key);
            self.occupied |= 1 << lane;
        } else {
            self.heap.push(Reverse(key));
        }
    }

    /// Removes the first event. Returns its time, its serial number and the event.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<(u64, u64, E)> {
        let (key, lane) = self.first_key()?;
        if let Some(lane) = lane {
            self.lanes[lane].pop_front();
            self.occupied &= !(u64::from(self.lanes[lane].is_empty()) << lane);
        } else {
            self.heap.pop();
        }
        let (time, serial, slot) = key.parts();
        self.earliest = self.earliest.max(time);
        self.free.push(slot);
        Some((time, serial, self.slots[slot].take()?))
    }

    /// Returns the first event and its time.
    pub(super) fn first(&self) -> Option<(u64, &E)> {
        let (time, _, slot) = self.first_key()?.0.parts();
        Some((time, self.slots[slot].as_ref()?))
    }

    /// Returns the sort key of the earliest event, and the index of the lane that holds it. The index is `None` if the
    /// key is in the heap.
    #[inline]
    fn first_key(&self) -> Option<(Key, Option<usize>)> {
        let start = (self.earliest % LANES) as u32;
        let lane = ((start + self.occupied.rotate_right(start).trailing_zeros()) % u64::BITS) as usize;
        match (self.lanes[lane].front(), self.heap.peek()) {
            (Some(soon), Some(Reverse(other))) if other < soon => Some((*other, None)),
            (Some(soon), _) => Some((*soon, Some(lane))),
            (None, other) => other.map(|Reverse(key)| (*key, None)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::Random;

    #[test]
    fn events_leave_in_the_order_of_time_and_serial_number() {
        for seed in 0..20 {
            let mut random = Random::new(seed);
            let (mut queue, mut model) = (Queue::new(), BTreeSet::new());
            let mut now = 1000;
            for serial in 0..2000 {
                let delay_max = [4, 2 * LANES, 1000][usize::from(random.once_in(4)) + usize::from(random.once_in(4))];
                let time = now + random.below(delay_max) - u64::from(random.once_in(20));
                queue.insert(time, serial, serial);
                model.insert((time, serial));
                while random.once_in(2) {
                    let first = model.pop_first();
                    assert_eq!(queue.first().map(|(time, event)| (time, *event)), first);
                    assert_eq!(queue.pop(), first.map(|(time, serial)| (time, serial, serial)));
                    let Some((time, serial)) = first else { break };
                    now = now.max(time);
                    // Add the event again with its old serial number, as the simulator does when a server is paused.
                    if random.once_in(5) {
                        let later = now + random.below(2 * LANES);
                        queue.insert(later, serial, serial);
                        model.insert((later, serial));
                    }
                }
            }
        }
    }
}
