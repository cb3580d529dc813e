//! Decides for which waiter room is made, and which holders are closed for it.

use alloc::vec::Vec;
use core::cmp::Reverse;

use zebu_proto::Millis;

use super::holder::Holder;
use super::{BRIEF_MS, OVERTAKING_FACTOR, Pace, Pool, Standing, TicketId};

/// How to make room for a waiter.
struct Plan {
    waiter: TicketId,
    /// Empty if enough holders are about to end.
    victims: Vec<TicketId>,
}

impl Pool {
    /// Chooses the favoured waiter, and returns the holders whose time has come.
    pub(super) fn make_room(&mut self, others: usize, now: Millis) -> Vec<TicketId> {
        if self.favoured.is_some() && self.holders.values().any(|holder| holder.is_closed) {
            return Vec::new();
        }
        let [known, newcomer] = self.rivals(now).map(|id| self.plan_for(id?, others, now));
        // A known client does not wait for a newcomer's closure too, after which that newcomer may hold the room again.
        let plan = match known {
            Some(known) if !known.victims.is_empty() || !self.is_newcomers_turn => Some(known),
            known => newcomer.or(known),
        };
        let plan = plan.or_else(|| self.plan_for_standstill(others, now));
        self.favoured = plan.as_ref().map(|plan| plan.waiter);
        let Some(Plan { waiter, victims }) = plan.filter(|plan| self.is_due(plan, now)) else {
            return Vec::new();
        };
        self.waiters
            .entry(waiter)
            .and_modify(|waiter| waiter.has_displaced |= !victims.is_empty());
        for id in &victims {
            self.change_holder(*id, |holder| holder.is_closed = true);
            self.passed = 0;
        }
        victims
    }

    /// The wait lets the rest of a crowd arrive, and the latest holders show what they are like.
    fn is_due(&self, plan: &Plan, now: Millis) -> bool {
        let grants = self.holders.values().filter(|holder| holder.asked.is_some());
        let last_change = grants
            .map(|holder| holder.granted)
            .fold(self.waiters[&plan.waiter].since, Millis::max);
        now.since(last_change) >= BRIEF_MS && plan.victims.iter().all(|id| self.holders[id].is_ripe(now))
    }

    /// Returns `None` if the overtaker needs no room to be made, or may not have it.
    fn plan_for(&self, id: TicketId, others: usize, now: Millis) -> Option<Plan> {
        let waiter = &self.waiters[&id];
        let is_far_ahead_of = |other: Pace| waiter.wish.pace > Some(other.times(2 * OVERTAKING_FACTOR));
        let paces = self.holders.values().map(|holder| holder.pace(now));
        // On a full link, the holders together are as fast as any client has been, and closing them helps nobody.
        let together = Pace(
            paces
                .filter(|pace| is_far_ahead_of(*pace))
                .fold(0, |sum, pace| pace.0.saturating_add(sum)),
        );
        let oldest = self.holders.values().map(|holder| holder.granted).min();
        // Someone must be safe from newcomers, or slow clients that retry would displace each other for ever.
        let is_safe = |holder: &Holder| {
            Some(holder.granted) == oldest && holder.has_displaced() && holder.pace(now) > Pace::STILL
        };
        let is_slower = |holder: &Holder| match waiter.standing {
            Standing::Known(pace) => is_far_ahead_of(holder.pace(now)) && pace > together.times(OVERTAKING_FACTOR),
            Standing::Newcomer(crowd) => self.crowds.is_promising(crowd) && !is_safe(holder) && !self.is_patient,
            Standing::Unprobed => false,
        };
        // It is worth waiting for the end of a young holder's grace, because that spares an older holder.
        let ripens_soon = |holder: &Holder| holder.is_ripe(now) || holder.since <= waiter.since.plus(BRIEF_MS);
        let missing = Some(self.lacks(waiter.wish.bytes, self.capacity, others)).filter(|bytes| *bytes > 0)?;
        let victims = self.choose(missing, |holder| is_slower(holder) && ripens_soon(holder), now)?;
        Some(Plan { waiter: id, victims })
    }

    /// If no holder moves, every waiter may be faster. The first waiter is tried, and so is the latest newcomer. For each
    /// waiter that has passed since the last try, one more is tried, or a crowd that is partly frozen would go in single file.
    fn plan_for_standstill(&self, others: usize, now: Millis) -> Option<Plan> {
        let stands_still = |holder: &Holder| holder.is_ripe(now) && holder.pace(now) == Pace::STILL;
        let is_moving = |holder: &Holder| !stands_still(holder) && !holder.is_held_up && !holder.ends_soon(now);
        if self.holders.values().any(is_moving) {
            return None;
        }
        let first = *self.waiters.keys().next()?;
        let waiter = self.crowds.latest().unwrap_or(first);
        let more = (self.passed + usize::from(waiter != first)).min(self.waiting() - 1);
        let missing = self.lacks(self.waiters[&waiter].wish.bytes, self.share(), others);
        let mut victims = self
            .choose(missing, stands_still, now)
            .filter(|victims| !victims.is_empty())?;
        let is_further = |id, holder: &Holder| holder.bytes > 0 && stands_still(holder) && !victims.contains(id);
        let further = self.holders.iter().rev().filter(|(id, holder)| is_further(*id, holder));
        let further = Vec::from_iter(further.map(|(id, _)| *id).take(more));
        victims.extend(further);
        Some(Plan { waiter, victims })
    }

    /// Returns the youngest holders that free the `missing` bytes, together with the holders that are about to end.
    fn choose(&self, missing: usize, may_close: impl Fn(&Holder) -> bool, now: Millis) -> Option<Vec<TicketId>> {
        let (ending, mut staying): (Vec<_>, Vec<_>) =
            (self.holders.iter()).partition(|(_, holder)| holder.is_closed || holder.ends_soon(now));
        let mut missing = missing.saturating_sub(ending.iter().map(|(_, holder)| holder.bytes).sum());
        staying.retain(|(_, holder)| holder.bytes > 0 && !holder.is_held_up && may_close(holder));
        staying.sort_unstable_by_key(|(id, holder)| Reverse((holder.granted, **id)));
        let victims = Vec::from_iter(staying.into_iter().map_while(|(id, holder)| {
            let is_needed = missing > 0;
            missing = missing.saturating_sub(holder.bytes);
            is_needed.then_some(*id)
        }));
        (missing == 0).then_some(victims)
    }
}
