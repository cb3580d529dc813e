//! The queue of future events.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Event;

/// Future events, ordered by time. Events in the same millisecond are ordered by serial number.
///
/// The heap holds only each event's time, serial number and index. Moving whole events around in the heap would cost
/// more than the comparisons.
#[derive(Default)]
pub(super) struct Queue {
    order: BinaryHeap<Reverse<(u64, u64, usize)>>,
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
        self.order.push(Reverse((time, serial, slot)));
    }

    /// Removes the first event. Returns its time, its serial number and the event.
    pub(super) fn pop(&mut self) -> Option<(u64, u64, Event)> {
        let Reverse((time, serial, slot)) = self.order.pop()?;
        self.free.push(slot);
        Some((time, serial, self.slots[slot].take()?))
    }

    /// Returns the first event and its time.
    pub(super) fn first(&self) -> Option<(u64, &Event)> {
        let Reverse((time, _, slot)) = self.order.peek()?;
        Some((*time, self.slots[*slot].as_ref()?))
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}
