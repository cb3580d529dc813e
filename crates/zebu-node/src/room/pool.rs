//! Decides who gets room in a buffer that slow clients can hold for long.
//!
//! Room goes to the waiters in their order of arrival, but only up to two thirds of the pool, the *share*. So nobody
//! starves, and slow clients leave the last third free, the *lane*. Two kinds of waiters *overtake*, and use the lane:
//!
//! - a client that has shown that it is faster than the holders;
//! - a *newcomer*, whose pace is unknown. Newcomers that arrive together are judged together: see [`crowds`].
//!
//! If an overtaker does not fit, the pool names much slower holders to be closed, the youngest first: see [`closing`].

mod closing;
mod crowds;
mod holder;
#[cfg(test)]
mod tests;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;

use zebu_proto::Millis;

use self::crowds::{CrowdId, Crowds, Start, Verdict};
pub use self::holder::{Advance, Pace};
use self::holder::{GRACE_MS, Holder, TELLING_BYTES_MIN};

/// A transfer that takes no longer than this keeps nobody waiting.
const BRIEF_MS: u64 = 500;
/// A client overtakes if it is this many times as fast as the holders. It must be twice as fast again to have one closed.
const OVERTAKING_FACTOR: u32 = 2;
/// The pace to beat is never higher, because holders that have waited start with full sockets, and seem faster than they are.
const USUAL_PACE_MAX: Pace = Pace(2 << 20);
/// An overtaker that has waited this long gives way to later ones. Otherwise a crowd that was fast, and has frozen, would
/// have to be closed one by one before a healthy client is served.
const STALE_MS: u64 = 2000;
/// A healthy client has sent this much of its request by this time. No socket buffer is smaller.
const PROBE_BYTES: usize = 48 << 10;
const PROBE_MS: u64 = 250;
/// A sender that passes the probe at a lower pace is either far away, or only a little faster than the slow ones.
const BRISK_PACE_MIN: Pace = Pace(600_000);

/// Names one demand from [`Pool::ask`] until [`Pool::leave`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TicketId(u64);

/// What a client asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wish {
    /// The room that the client needs.
    pub bytes: usize,
    /// What the client has shown so far.
    pub pace: Option<Pace>,
    /// When the server first had the request. That may be long ago, if the request has waited for another pool.
    pub arrived: Millis,
    /// [`Advance::moved`] before this transfer.
    pub moved: u64,
    /// Whether [`Pool::probe`] can tell a slow sender before it gets room.
    pub can_be_probed: bool,
}

impl Wish {
    /// Returns the wish of somebody about whom nothing is known.
    #[must_use]
    pub const fn new(bytes: usize, arrived: Millis) -> Self {
        Self {
            bytes,
            pace: None,
            arrived,
            moved: 0,
            can_be_probed: false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Unprobed,
    Newcomer(CrowdId),
    Known(Pace),
}

#[derive(Clone, Copy, Debug)]
struct Waiter {
    wish: Wish,
    since: Millis,
    standing: Standing,
    /// Whether a holder was closed for this waiter.
    has_displaced: bool,
}

/// The order of the known overtakers: short transfers first, then those that are not stale, then by arrival.
type Rank = (u32, Option<Reverse<TicketId>>, TicketId);

/// The waiters and holders of one buffer.
///
/// Several methods take `others`, the bytes in the buffer that the caller counts itself. See [`Pool::fill`].
#[derive(Debug)]
pub struct Pool {
    capacity: usize,
    is_patient: bool,
    next_ticket: u64,
    waiters: BTreeMap<TicketId, Waiter>,
    holders: BTreeMap<TicketId, Holder>,
    /// May still name tickets that no longer wait.
    overtakers: BTreeSet<Rank>,
    crowds: Crowds,
    /// The sum of [`Holder::reserved`].
    reserved: usize,
    /// The bytes of the holders in the share and in the lane.
    held: [usize; 2],
    /// The pace of the holders in the share at the last review.
    usual: Pace,
    /// The waiter for which room is being made. Nobody else gets any meanwhile.
    favoured: Option<TicketId>,
    /// Known overtakers and newcomers take turns.
    is_newcomers_turn: bool,
    /// How many transfers in the share have ended by themselves since a holder was last closed.
    passed: usize,
}

impl Pool {
    /// Returns an empty pool of this many bytes.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity,
            is_patient: false,
            next_ticket: 0,
            waiters: BTreeMap::new(),
            holders: BTreeMap::new(),
            overtakers: BTreeSet::new(),
            crowds: Crowds::default(),
            reserved: 0,
            held: [0; 2],
            usual: USUAL_PACE_MAX,
            favoured: None,
            is_newcomers_turn: false,
            passed: 0,
        }
    }

    /// Returns a pool for the requests with which whole crowds come back after an election, and wait for many seconds.
    /// It closes nobody for a newcomer. It also lets a holder be silent for as long as that has waited, because a TCP that
    /// cannot send tries ever more rarely.
    #[must_use]
    pub fn patient(capacity: usize) -> Self {
        Self {
            is_patient: true,
            ..Self::new(capacity)
        }
    }

    /// Changes the size of the pool. The holders keep what they have.
    pub const fn resize(&mut self, capacity: usize) {
        self.capacity = capacity;
    }

    /// Returns the number of waiters.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiters.len()
    }

    /// Returns the tickets that hold room.
    pub fn holders(&self) -> impl Iterator<Item = TicketId> {
        self.holders.keys().copied()
    }

    /// Returns the waiters that need a call of [`Pool::probe`].
    pub fn unprobed(&self) -> impl Iterator<Item = TicketId> {
        let waiters = self.waiters.iter();
        waiters.filter_map(|(id, waiter)| (waiter.standing == Standing::Unprobed).then_some(*id))
    }

    /// Adds a waiter. After this and every other change, call [`Pool::grant`] until it returns `None`.
    pub fn ask(&mut self, wish: Wish, now: Millis) -> TicketId {
        let id = self.new_ticket();
        let standing = match wish.pace {
            Some(pace) => Standing::Known(pace),
            None if wish.can_be_probed => Standing::Unprobed,
            None => Standing::Newcomer(self.crowds.join(&wish, Start::Brisk, id)),
        };
        let waiter = Waiter {
            wish,
            since: now,
            standing,
            has_displaced: false,
        };
        self.enqueue(id, waiter, now);
        id
    }

    /// Adds a holder of bytes that are among `others`, and that were never asked for.
    pub fn adopt(&mut self, moved: u64, now: Millis) -> TicketId {
        let id = self.new_ticket();
        self.holders.insert(id, Holder::new(0, moved, now));
        id
    }

    /// Notes how many bytes of a waiter's request have arrived, read or not.
    pub fn probe(&mut self, id: TicketId, arrived_bytes: usize, now: Millis) {
        let is_unprobed = |waiter: &&mut Waiter| waiter.standing == Standing::Unprobed;
        let Some(waiter) = self.waiters.get_mut(&id).filter(is_unprobed) else {
            return;
        };
        let probe_ms = now.since(waiter.since);
        if arrived_bytes >= waiter.wish.bytes.min(PROBE_BYTES) {
            let start = match Pace::of(arrived_bytes as u64, probe_ms) >= BRISK_PACE_MIN {
                true => Start::Brisk,
                false => Start::Sluggish,
            };
            waiter.standing = Standing::Newcomer(self.crowds.join(&waiter.wish, start, id));
        } else if probe_ms >= PROBE_MS {
            waiter.standing = Standing::Known(Pace::STILL);
        }
    }

    /// Gives room to the next waiter, if there is any for it.
    pub fn grant(&mut self, others: usize, now: Millis) -> Option<TicketId> {
        let (id, overtakes) = self.next_to_serve(others, now)?;
        let mut waiter = self.waiters.remove(&id)?;
        if waiter.standing == Standing::Unprobed {
            waiter.standing = Standing::Newcomer(self.crowds.join(&waiter.wish, Start::Brisk, id));
        }
        let mut holder = Holder::new(waiter.wish.bytes, waiter.wish.moved, now);
        if let Standing::Newcomer(crowd) = waiter.standing {
            self.crowds.begin_trial(crowd, id, overtakes);
            holder.on_trial = Some(crowd);
        }
        if self.is_patient {
            holder.excuse(now.since(waiter.since));
        }
        if overtakes {
            self.is_newcomers_turn = holder.on_trial.is_none();
        }
        self.favoured = None;
        (holder.is_in_lane, holder.asked) = (overtakes, Some(waiter));
        self.reserved += holder.reserved;
        self.held[usize::from(overtakes)] += holder.bytes;
        self.holders.insert(id, holder);
        Some(id)
    }

    /// Notes that a holder has put `bytes` into its room, which the caller counts among `others` from now on. They may be
    /// more than it has asked for. If those do not fit, this returns `false`, and the ticket waits again in its old place.
    pub fn fill(&mut self, id: TicketId, bytes: usize, is_complete: bool, others: usize, now: Millis) -> bool {
        let Some(holder) = self.holders.get_mut(&id) else {
            return false;
        };
        self.reserved -= core::mem::take(&mut holder.reserved);
        let (asked, had) = (holder.asked, holder.bytes);
        if let Some(mut waiter) = asked.filter(|_| bytes > had && self.lacks(bytes, self.capacity, others) > 0) {
            self.end_hold(id, Verdict::None);
            waiter.wish.bytes = bytes;
            if let Standing::Newcomer(_) = waiter.standing {
                waiter.standing = Standing::Newcomer(self.crowds.join(&waiter.wish, Start::Brisk, id));
            }
            self.enqueue(id, waiter, now);
            return false;
        }
        self.change_holder(id, |holder| {
            holder.bytes = if is_complete { bytes } else { bytes.max(had) };
            (holder.reserved, holder.left) = (holder.bytes - bytes, holder.bytes);
        });
        true
    }

    /// Removes a waiter or a holder. Returns the pace that a holder has shown, if its transfer was long enough to tell.
    pub fn leave(&mut self, id: TicketId, moved: u64, now: Millis) -> Option<Pace> {
        self.favoured = self.favoured.filter(|favoured| *favoured != id);
        if let Some(Standing::Newcomer(crowd)) = self.waiters.remove(&id).map(|waiter| waiter.standing) {
            self.crowds.leave(crowd, id);
        }
        let holder = self.holders.get_mut(&id)?;
        holder.catch_up(now);
        let shown = holder.shown_pace(moved, now);
        let verdict = if holder.lingers(now) {
            Verdict::Slow
        } else {
            Verdict::Quick
        };
        self.passed += usize::from(!holder.is_closed && !holder.is_in_lane);
        self.end_hold(id, verdict);
        shown
    }

    /// Notes how far a holder has come. Call this for all holders before each [`Pool::review`].
    pub fn observe(&mut self, id: TicketId, advance: Advance, now: Millis) {
        let mut failed = None;
        self.change_holder(id, |holder| {
            holder.observe(advance, now);
            if holder.lingers(now) {
                (holder.is_in_lane, failed) = (false, holder.on_trial.take());
            }
        });
        if let Some(crowd) = failed {
            self.crowds.end_trial(crowd, Verdict::Slow);
        }
    }

    /// Ranks the waiters again, and returns the holders to close. Call this ten times a second while anybody waits.
    pub fn review(&mut self, others: usize, now: Millis) -> Vec<TicketId> {
        let in_share = self.holders.values().filter(|holder| !holder.is_in_lane);
        self.usual = Holder::mean_pace(in_share, now).map_or(USUAL_PACE_MAX, |pace| pace.min(USUAL_PACE_MAX));
        let ranks = self
            .waiters
            .iter()
            .filter_map(|(id, waiter)| self.rank(*id, waiter, now));
        self.overtakers = ranks.collect();
        self.crowds.forget_past(now);
        self.make_room(others, now)
    }

    const fn new_ticket(&mut self) -> TicketId {
        self.next_ticket += 1;
        TicketId(self.next_ticket)
    }

    fn enqueue(&mut self, id: TicketId, waiter: Waiter, now: Millis) {
        if self.waiters.is_empty() {
            self.overtakers.clear();
            self.passed = 0;
        }
        self.overtakers.extend(self.rank(id, &waiter, now));
        self.waiters.insert(id, waiter);
    }

    fn end_hold(&mut self, id: TicketId, verdict: Verdict) {
        self.change_holder(id, |holder| (holder.bytes, holder.reserved) = (0, 0));
        if let Some(crowd) = self.holders.remove(&id).and_then(|holder| holder.on_trial) {
            self.crowds.end_trial(crowd, verdict);
        }
        let is_empty = self.holders.is_empty();
        assert!(
            !is_empty || (self.reserved, self.held) == (0, [0; 2]),
            "sums follow the holders"
        );
    }

    /// Keeps the sums right while a holder is changed.
    fn change_holder(&mut self, id: TicketId, change: impl FnOnce(&mut Holder)) {
        if let Some(holder) = self.holders.get_mut(&id) {
            self.reserved -= holder.reserved;
            self.held[usize::from(holder.is_in_lane)] -= holder.bytes;
            change(holder);
            self.reserved += holder.reserved;
            self.held[usize::from(holder.is_in_lane)] += holder.bytes;
        }
    }

    const fn share(&self) -> usize {
        self.capacity / 3 * 2
    }

    /// Returns how many bytes must be freed before `bytes` more stay within `bound`. Any demand fits into a pool that is
    /// almost empty, or a huge one could never be served.
    fn lacks(&self, bytes: usize, bound: usize, others: usize) -> usize {
        // The last bytes stay free for small wishes, unless that would cost a large part of the pool.
        let last = self.capacity / 32;
        let is_medium = (last..self.capacity / 4).contains(&bytes);
        let bound = if is_medium {
            bound.min(self.capacity - last)
        } else {
            bound
        };
        let used = self.reserved + others;
        let until_empty = self.reserved.max(used.saturating_sub(self.capacity / 6));
        used.saturating_add(bytes).saturating_sub(bound).min(until_empty)
    }

    /// Returns a waiter's place among the overtakers, if it is known to be faster than the holders.
    fn rank(&self, id: TicketId, waiter: &Waiter, now: Millis) -> Option<Rank> {
        let Standing::Known(pace) = waiter.standing else {
            return None;
        };
        let length = (pace.ms_for(waiter.wish.bytes) / BRIEF_MS).saturating_add(1).ilog2();
        let stale = (now.since(waiter.since) >= STALE_MS).then_some(Reverse(id));
        (pace > self.usual.times(OVERTAKING_FACTOR)).then_some((length, stale, id))
    }

    /// Returns the next known overtaker, and the next newcomer to try.
    fn rivals(&mut self, now: Millis) -> [Option<TicketId>; 2] {
        while self
            .overtakers
            .first()
            .is_some_and(|(.., id)| !self.waiters.contains_key(id))
        {
            self.overtakers.pop_first();
        }
        [
            self.overtakers.first().map(|(.., id)| *id),
            self.crowds.next_to_try(now),
        ]
    }

    /// Returns the waiter that may have room now, and whether it overtakes.
    fn next_to_serve(&mut self, others: usize, now: Millis) -> Option<(TicketId, bool)> {
        let (&first, &head) = self.waiters.first_key_value()?;
        let mut rivals = self.rivals(now);
        let fits = |id, bound| self.lacks(self.waiters[&id].wish.bytes, bound, others) == 0;
        if let Some(id) = self.favoured {
            return fits(id, self.capacity).then_some((id, true));
        }
        let is_brief = match head.standing {
            Standing::Known(pace) => pace.ms_for(head.wish.bytes) <= BRIEF_MS,
            Standing::Newcomer(crowd) => self.crowds.is_quick(crowd),
            Standing::Unprobed => false,
        };
        let is_unrivalled = rivals.iter().flatten().all(|id| *id == first);
        // The share has room for many small transfers, and their time is mostly spent waiting for the server.
        let is_large = head.wish.bytes as u64 >= TELLING_BYTES_MIN;
        let bound = if is_brief && is_large && is_unrivalled {
            self.capacity
        } else {
            self.share()
        };
        if fits(first, bound) {
            return Some((first, false));
        }
        if self.is_newcomers_turn {
            rivals.reverse();
        }
        let [in_share, in_lane] = self.held;
        // If only overtakers are in the way of the first waiter, the lane must run empty, or that waiter could starve.
        let is_in_the_way = in_share == 0 || in_share + head.wish.bytes <= self.share();
        let lane_bytes = if is_in_the_way { 0 } else { self.capacity - self.share() };
        let fits_lane = |id: &TicketId| in_lane == 0 || in_lane + self.waiters[id].wish.bytes <= lane_bytes;
        // A rival keeps its turn until the lane has room, or smaller transfers would always come first.
        let mut fitting = rivals.into_iter().flatten().take_while(fits_lane);
        fitting.find(|id| fits(*id, self.capacity)).map(|id| (id, true))
    }
}

const _: () = assert!(
    STALE_MS < GRACE_MS,
    "a frozen crowd is stale before its first holder is closed"
);
