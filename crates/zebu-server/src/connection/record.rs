//! What the rooms know about a connection between its transfers.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use zebu_node::Pace;
use zebu_proto::Millis;

/// Stands for a pace that has not been shown.
const UNKNOWN: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Request,
    Reply,
}

pub(crate) struct Record {
    paces: [AtomicU32; 2],
    /// One more than the time since which the next request has been held up, or 0.
    waiting_since: AtomicU64,
}

impl Default for Record {
    fn default() -> Self {
        Self {
            paces: [UNKNOWN; 2].map(AtomicU32::new),
            waiting_since: AtomicU64::new(0),
        }
    }
}

impl Record {
    /// Returns the pace in this direction, or else in the other.
    pub(crate) fn pace(&self, direction: Direction) -> Option<Pace> {
        let paces = [direction as usize, 1 - direction as usize].map(|index| self.paces[index].load(Ordering::Relaxed));
        paces.into_iter().find(|pace| *pace != UNKNOWN).map(Pace)
    }

    pub(crate) fn note_pace(&self, direction: Direction, pace: Pace) {
        self.paces[direction as usize].store(pace.0.min(UNKNOWN - 1), Ordering::Relaxed);
    }

    pub(crate) fn waiting_since(&self) -> Option<Millis> {
        self.waiting_since.load(Ordering::Relaxed).checked_sub(1).map(Millis)
    }

    pub(crate) fn begin_wait(&self, now: Millis) {
        self.waiting_since.store(now.0 + 1, Ordering::Relaxed);
    }

    pub(crate) fn end_wait(&self) {
        self.waiting_since.store(0, Ordering::Relaxed);
    }
}
