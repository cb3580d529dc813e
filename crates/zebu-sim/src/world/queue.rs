//! The queue of future events.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Event;

/// An event's time, serial number and slot, from the most to the least significant bits. One integer is compared without
/// branches, which is faster than comparing a tuple.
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

    /// Returns the time, the serial number and the slot.
    #[expect(clippy::cast_possible_truncation, reason = "takes the key apart")]
    const fn parts(self) -> (u64, u64, usize) {
        let (time, rest) = ((self.0 >> u64::BITS) as u64, self.0 as u64);
        (time, rest >> Self::SLOT_BITS, rest as usize % (1 << Self::SLOT_BITS))
    }
}

/// Future events, ordered by time. Events in the same millisecond are ordered by serial number.
///
/// The heap holds only each event's [`Key`]. Moving whole events around in the heap would cost more than the
/// comparisons.
#[derive(Default)]
pub(super) struct Queue {
    order: BinaryHeap<Reverse<Key>>,
    slots: Vec<Option<Event>>,
    free: Vec<usize>,
}

impl Queue {
    /// Adds an event. Each serial number must be unique.
    pub(super) fn insert(&mut self, time: u64, serial: u64, event: Event) {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot] = Some(event);
                slot
            }
            None => {
                self.slots.push(Some(event));
                self.slots.len() - 1
            }
        };
        self.order.push(Reverse(Key::new(time, serial, slot)));
    }

    /// Removes the first event. Returns its time, its serial number and the event.
    pub(super) fn pop(&mut self) -> Option<(u64, u64, Event)> {
        let (time, serial, slot) = self.order.pop()?.0.parts();
        self.free.push(slot);
        Some((time, serial, self.slots[slot].take()?))
    }

    /// Returns the first event and its time.
    pub(super) fn first(&self) -> Option<(u64, &Event)> {
        let (time, _, slot) = self.order.peek()?.0.parts();
        Some((time, self.slots[slot].as_ref()?))
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}
