//! What a [`Pool`](super::Pool) knows about a client that has room.

use zebu_proto::Millis;

use super::Waiter;
use super::crowds::CrowdId;

/// No holder is closed sooner. A client may pause for two seconds, and an overtaker must be served within four.
pub(super) const GRACE_MS: u64 = 3000;
/// The most by which a wait for room lengthens the grace.
const EXCUSED_MS_MAX: u64 = 30_000;
/// A holder that keeps its room for this time counts as slow.
const LINGER_MS: u64 = 1000;
/// If a holder has not been looked at for this long, the server itself has stood still.
const UNSEEN_MS_MAX: u64 = 1500;
/// A quick transfer of fewer bytes shows nothing, because the sockets' buffers can take it whole.
pub(super) const TELLING_BYTES_MIN: u64 = 192 << 10;

/// The speed of a client, in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pace(pub u32);

impl Pace {
    /// The pace of a client that stands still.
    pub const STILL: Self = Self(0);

    /// Returns the pace of so many bytes in this time.
    #[must_use]
    pub fn of(bytes: u64, ms: u64) -> Self {
        Self(u32::try_from(bytes.saturating_mul(1000) / ms.max(1)).unwrap_or(u32::MAX))
    }

    pub(super) const fn times(self, factor: u32) -> Self {
        Self(self.0.saturating_mul(factor))
    }

    /// Returns how long a transfer of so many bytes takes.
    #[must_use]
    pub fn ms_for(self, bytes: usize) -> u64 {
        let ms = (bytes as u64).saturating_mul(1000).checked_div(self.0.into());
        ms.unwrap_or(u64::MAX)
    }
}

/// How far a holder has come.
#[derive(Clone, Copy, Debug, Default)]
pub struct Advance {
    /// The bytes that it has put into its room, and that closing it would free.
    pub filled: usize,
    /// The bytes that it has yet to send or to read.
    pub left: usize,
    /// All bytes that it has ever sent or read.
    pub moved: u64,
    /// Whether it waits for the server. That time does not count against the client, which is not closed meanwhile.
    pub is_held_up: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Holder {
    /// What closing the holder would free.
    pub(super) bytes: usize,
    /// The part of `bytes` that only the pool counts.
    pub(super) reserved: usize,
    pub(super) left: usize,
    pub(super) granted: Millis,
    /// The start of the measurement, and [`Advance::moved`] at that time.
    pub(super) since: Millis,
    moved_before: u64,
    /// The last value of [`Advance::moved`], and when it was first seen.
    moved: u64,
    moved_at: Millis,
    seen_at: Millis,
    excused_ms: u64,
    /// The pace before the server held the holder up.
    shown: Option<Pace>,
    /// `None` if the holder was adopted.
    pub(super) asked: Option<Waiter>,
    /// The crowd that has yet to learn whether this newcomer is quick.
    pub(super) on_trial: Option<CrowdId>,
    /// Whether the holder has overtaken, and does not linger yet.
    pub(super) is_in_lane: bool,
    pub(super) is_held_up: bool,
    pub(super) is_closed: bool,
}

impl Holder {
    pub(super) const fn new(bytes: usize, moved: u64, now: Millis) -> Self {
        Self {
            bytes,
            reserved: bytes,
            left: bytes,
            granted: now,
            since: now,
            moved_before: moved,
            moved,
            moved_at: now,
            seen_at: now,
            excused_ms: 0,
            shown: None,
            asked: None,
            on_trial: None,
            is_in_lane: false,
            is_held_up: false,
            is_closed: false,
        }
    }

    pub(super) fn excuse(&mut self, ms: u64) {
        self.excused_ms = ms.min(EXCUSED_MS_MAX);
    }

    /// Takes a pause of the server out of the measurement.
    pub(super) fn catch_up(&mut self, now: Millis) {
        let unseen_ms = now.since(core::mem::replace(&mut self.seen_at, now));
        if unseen_ms > UNSEEN_MS_MAX {
            (self.since, self.moved_at) = (self.since.plus(unseen_ms), self.moved_at.plus(unseen_ms));
        }
    }

    pub(super) fn observe(&mut self, advance: Advance, now: Millis) {
        self.catch_up(now);
        self.bytes = self.reserved + advance.filled;
        (self.left, self.is_held_up) = (advance.left, advance.is_held_up);
        if advance.moved > self.moved || self.is_held_up {
            (self.moved, self.moved_at) = (self.moved.max(advance.moved), now);
        }
        if self.is_held_up {
            self.shown = self.shown_pace(self.moved, now);
            (self.since, self.moved_before) = (now, self.moved);
        }
    }

    pub(super) fn has_displaced(&self) -> bool {
        self.asked.is_some_and(|waiter| waiter.has_displaced)
    }

    pub(super) const fn lingers(&self, now: Millis) -> bool {
        now.since(self.granted) >= LINGER_MS
    }

    /// Returns whether the holder has had its grace.
    pub(super) const fn is_ripe(&self, now: Millis) -> bool {
        now.since(self.since) >= GRACE_MS + self.excused_ms
    }

    pub(super) fn pace(&self, now: Millis) -> Pace {
        match now.since(self.moved_at) >= GRACE_MS {
            true => Pace::STILL,
            false => Pace::of(self.moved - self.moved_before, now.since(self.since)),
        }
    }

    pub(super) fn ends_soon(&self, now: Millis) -> bool {
        !self.is_held_up && self.pace(now).ms_for(self.left) <= LINGER_MS
    }

    /// Returns the pace of the whole transfer, if that shows anything.
    pub(super) fn shown_pace(&self, moved: u64, now: Millis) -> Option<Pace> {
        let (bytes, ms) = (moved.saturating_sub(self.moved_before), now.since(self.since));
        let earlier = self.asked.and_then(|waiter| waiter.wish.pace).unwrap_or(Pace::STILL);
        let mut pace = Pace::of(bytes, ms);
        if self
            .asked
            .is_some_and(|waiter| self.granted.since(waiter.since) >= LINGER_MS)
        {
            // During a long wait, even a slow client fills or empties its socket, which then hides its pace.
            pace = pace.min(earlier.max(Pace::of(bytes, LINGER_MS)));
        }
        if ms < GRACE_MS {
            // One pause does not make a client slow.
            pace = pace.max(Pace(earlier.0 / 2));
        }
        (bytes >= TELLING_BYTES_MIN || ms >= GRACE_MS)
            .then_some(pace)
            .or(self.shown)
    }

    /// Returns the mean pace of these holders, in which the slow ones weigh most, because they stay longest.
    pub(super) fn mean_pace<'a>(holders: impl Iterator<Item = &'a Self>, now: Millis) -> Option<Pace> {
        let transfers = holders.map(|holder| (holder.moved - holder.moved_before, now.since(holder.since)));
        let (bytes, ms) = transfers.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        (ms > 0).then(|| Pace::of(bytes, ms))
    }
}
