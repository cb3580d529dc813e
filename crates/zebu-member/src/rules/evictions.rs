//! Decides when no learner can serve a session any longer that an operator is ending.
//!
//! A learner gets a lease only through a handshake or a report. So a leader or an observer master knows which of its links may
//! hold a session, abandoned connections included. A link that has ended can confirm nothing, and its leases must run out.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use zebu_node::Expiry;
use zebu_proto::{Millis, SessionId};
use zebu_zab::LearnerId;

use super::times::ContactTimes;

/// How long a learner remembers the leader's refusal, for the operator's next request.
const REFUSAL_MS: u64 = 2000;

/// Who may have the client of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holder {
    /// A Java server, which takes no orders.
    OutOfReach,
    /// A zebu learner, or one of its observers.
    Link(LearnerId),
}

/// The holders of sessions, and the evictions that wait for them. Both end with the role.
#[derive(Debug, Default)]
pub(crate) struct Evictions {
    /// When each holder will have closed the connection by itself.
    holders: BTreeMap<(SessionId, Holder), Millis>,
    /// The number of holders above which the lapsed ones are forgotten.
    holders_max: usize,
    /// For each session, the end of the leases of earlier leaders.
    waiting: BTreeMap<SessionId, Millis>,
    refused_until: BTreeMap<SessionId, Millis>,
}

impl Evictions {
    /// Notes a handshake or a report. Once the eviction has begun, neither leads to a lease.
    pub(crate) fn held(&mut self, session: SessionId, by: Holder, timeout_ms: u64, times: ContactTimes, now: Millis) {
        if self.waiting.contains_key(&session) {
            return;
        }
        if self.holders.len() > self.holders_max {
            self.holders.retain(|_, until| *until >= now);
            self.holders_max = 2 * self.holders.len();
        }
        let expiry = Expiry {
            timeout_ms,
            active_at: now,
            kept_until: now,
        };
        // The link may stall just before the client's next ping. Without leases, a server then serves until `syncLimit`.
        let next_ping = now.plus(timeout_ms / 3);
        let unleased_ms = if by == Holder::OutOfReach { times.sync_ms } else { 0 };
        let until = self.holders.entry((session, by)).or_insert(now);
        *until = expiry.end_of_grace().max(next_ping.plus(unleased_ms)).max(*until);
    }

    pub(crate) fn is_out_of_reach(&self, session: SessionId, now: Millis) -> bool {
        self.holders.get(&(session, Holder::OutOfReach)) >= Some(&now)
    }

    pub(crate) fn begin(&mut self, session: SessionId, inherited_until: Millis) {
        self.waiting.insert(session, inherited_until);
    }

    /// Notes that a learner has carried out the order.
    pub(crate) fn done(&mut self, session: SessionId, link: LearnerId) {
        self.holders.remove(&(session, Holder::Link(link)));
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Takes the evicted sessions that nobody holds.
    pub(crate) fn take_free(&mut self, now: Millis) -> Vec<SessionId> {
        let is_free = |session: &SessionId, inherited_until: &mut Millis| {
            let all = (*session, Holder::OutOfReach)..=(*session, Holder::Link(LearnerId(u64::MAX)));
            *inherited_until < now && self.holders.range(all).all(|(_, until)| *until < now)
        };
        let free = self.waiting.extract_if(.., is_free);
        free.map(|(session, _)| session).collect()
    }

    pub(crate) fn refused(&mut self, session: SessionId, now: Millis) {
        self.refused_until.retain(|_, until| *until >= now);
        self.refused_until.insert(session, now.plus(REFUSAL_MS));
    }

    pub(crate) fn is_refused(&self, session: SessionId, now: Millis) -> bool {
        self.refused_until.get(&session) >= Some(&now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: SessionId = SessionId(7);

    fn hold(evictions: &mut Evictions, session: SessionId, by: Holder, now: u64) {
        let times = ContactTimes::new(2000, 10_000, 4000, None);
        evictions.held(session, by, 6000, times, Millis(now));
    }

    #[test]
    fn a_session_is_free_once_each_lease_is_given_back_or_over() {
        for (done, inherited_until, last_held) in [(&[1, 2][..], 3000, 3000), (&[2], 0, 10_500), (&[1, 3], 0, 11_500)] {
            let mut evictions = Evictions::default();
            hold(&mut evictions, SESSION, Holder::Link(LearnerId(1)), 1000);
            hold(&mut evictions, SESSION, Holder::Link(LearnerId(2)), 2000);
            evictions.begin(SESSION, Millis(inherited_until));
            hold(&mut evictions, SESSION, Holder::OutOfReach, 2500);
            done.iter().for_each(|link| evictions.done(SESSION, LearnerId(*link)));
            assert_eq!(evictions.take_free(Millis(last_held)), []);
            assert_eq!(evictions.take_free(Millis(last_held + 1)), [SESSION]);
        }
    }

    #[test]
    fn a_server_without_leases_holds_until_sync_limit() {
        let mut evictions = Evictions::default();
        hold(&mut evictions, SESSION, Holder::OutOfReach, 0);
        let found = [12_000, 12_001].map(|now| evictions.is_out_of_reach(SESSION, Millis(now)));
        assert_eq!(found, [true, false]);
    }

    #[test]
    fn lapsed_holders_are_forgotten() {
        let mut evictions = Evictions::default();
        for second in 0..1000_u32 {
            let now = u64::from(second) * 1000;
            hold(&mut evictions, SessionId(second.into()), Holder::OutOfReach, now);
        }
        assert!(evictions.holders.len() < 30);
    }
}
