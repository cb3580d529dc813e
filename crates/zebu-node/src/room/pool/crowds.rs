//! Judges newcomers by the company in which they arrive.
//!
//! Only a transfer shows how fast a client is, and room that is given can be taken back only by closing the client. So a
//! thousand newcomers cannot all be tried. Those that arrive together, with wishes of a similar size and the same
//! [`Start`], are taken to be alike, and are tried a few at a time for as long as most prove quick. The others wait in the
//! order of arrival.

use alloc::collections::{BTreeMap, BTreeSet};
use core::cmp::Reverse;

use zebu_proto::Millis;

use super::{TicketId, Wish};

/// A newcomer that arrives this long after the last one begins a new crowd.
const GAP_MS: u64 = 500;
/// A request may wait this long in one pool before it reaches the next, and must find its crowd there.
const KEPT_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CrowdId {
    /// The power of four that the wishes have.
    size: u32,
    start: Start,
    first_arrival: Millis,
}

/// How the first bytes of a newcomer's request have arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Start {
    Sluggish,
    /// Also if that was not measured.
    Brisk,
}

/// What a newcomer has shown with its room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Quick,
    Slow,
    None,
}

#[derive(Debug, Default)]
pub(super) struct Crowds(BTreeMap<CrowdId, Crowd>);

#[derive(Debug)]
struct Crowd {
    last_arrival: Millis,
    /// When the crowd last had a member at a review.
    seen: Option<Millis>,
    waiting: BTreeSet<TicketId>,
    /// The members that have room, and have not shown yet what they are like.
    on_trial: i64,
    /// The number of quick members, less that of slow ones.
    balance: i64,
    /// Whether the last arrival has been tried in spite of the balance.
    has_had_last_chance: bool,
}

impl Crowd {
    fn next_to_try(&self, now: Millis) -> Option<TicketId> {
        // A healthy client may have come right behind slow ones.
        let has_last_chance = !self.has_had_last_chance && now.since(self.last_arrival) >= GAP_MS;
        match (self.on_trial, self.balance) {
            (on_trial, balance) if on_trial <= balance => self.waiting.first().copied(),
            (0, _) if has_last_chance => self.waiting.last().copied(),
            _ => None,
        }
    }
}

impl Crowds {
    /// Adds a waiter to the crowd with which its request has arrived.
    pub(super) fn join(&mut self, wish: &Wish, start: Start, ticket: TicketId) -> CrowdId {
        let (size, arrived) = (wish.bytes.max(1).ilog(4), wish.arrived);
        let at = |first_arrival| CrowdId {
            size,
            start,
            first_arrival,
        };
        let nearest = self.0.range(at(Millis(0))..=at(arrived.plus(GAP_MS))).next_back();
        let found = nearest.filter(|(_, crowd)| arrived.since(crowd.last_arrival) < GAP_MS);
        let id = found.map_or(at(arrived), |(id, _)| *id);
        let crowd = self.0.entry(id).or_insert_with(|| Crowd {
            last_arrival: arrived,
            seen: None,
            waiting: BTreeSet::new(),
            on_trial: 0,
            balance: 0,
            has_had_last_chance: false,
        });
        (crowd.last_arrival, crowd.seen) = (crowd.last_arrival.max(arrived), None);
        crowd.waiting.insert(ticket);
        id
    }

    /// Removes a waiter.
    pub(super) fn leave(&mut self, id: CrowdId, ticket: TicketId) {
        self.get(id).waiting.remove(&ticket);
    }

    /// Notes that a waiter has got room.
    pub(super) fn begin_trial(&mut self, id: CrowdId, ticket: TicketId, overtakes: bool) {
        let crowd = self.get(id);
        crowd.waiting.remove(&ticket);
        crowd.on_trial += 1;
        crowd.has_had_last_chance |= overtakes && crowd.balance < 0;
    }

    pub(super) fn end_trial(&mut self, id: CrowdId, verdict: Verdict) {
        /// So few slow members outweigh any number of earlier quick ones.
        const BALANCE_MAX: i64 = 4;
        let crowd = self.get(id);
        crowd.on_trial -= 1;
        crowd.has_had_last_chance &= verdict != Verdict::Quick;
        crowd.balance = match verdict {
            Verdict::Quick => (crowd.balance + 1).clamp(0, BALANCE_MAX),
            Verdict::Slow => crowd.balance - 1,
            Verdict::None => crowd.balance,
        };
    }

    /// Returns the newcomer to try next: of a promising crowd if there is one, and then the briskest, smallest and latest.
    pub(super) fn next_to_try(&self, now: Millis) -> Option<TicketId> {
        let rank = |(id, crowd): (&CrowdId, &Crowd)| {
            Some((crowd.balance >= 0, id.start, Reverse(id.size), crowd.next_to_try(now)?))
        };
        self.0.iter().filter_map(rank).max().map(|(.., ticket)| ticket)
    }

    /// Returns the newcomer that has arrived last.
    pub(super) fn latest(&self) -> Option<TicketId> {
        self.0.values().filter_map(|crowd| crowd.waiting.last().copied()).max()
    }

    pub(super) fn is_quick(&self, id: CrowdId) -> bool {
        self.0[&id].balance > 0
    }

    /// Returns whether nothing speaks against the members of a crowd.
    pub(super) fn is_promising(&self, id: CrowdId) -> bool {
        self.0[&id].balance >= 0
    }

    /// Forgets the crowds that have had no members for long.
    pub(super) fn forget_past(&mut self, now: Millis) {
        self.0.retain(|_, crowd| {
            let has_members = crowd.on_trial > 0 || !crowd.waiting.is_empty();
            let seen = crowd.seen.filter(|_| !has_members).unwrap_or(now);
            crowd.seen = Some(seen);
            now.since(seen) < KEPT_MS
        });
    }

    fn get(&mut self, id: CrowdId) -> &mut Crowd {
        self.0.get_mut(&id).expect("a crowd stays while it has members")
    }
}
