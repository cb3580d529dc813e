//! Sessions and their expiry.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::ops::Bound;
use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use zebu_proto::{Millis, SessionId};

use crate::expiry::Expiry;
use crate::lease::SessionLease;
use crate::node::{LearnerKey, Owner};

/// A session's timeout, last activity and closing flag. Shared between the `Node` and the code that reads from the
/// session's connection.
pub struct SessionHandle {
    id: SessionId,
    timeout_ms: AtomicU64,
    touched_ms: AtomicU64,
    /// See [`SessionLease`].
    recorded_timeout_ms: AtomicU64,
    confirmed_activity_ms: AtomicU64,
    is_closing: AtomicBool,
    is_local: AtomicBool,
    was_slow: AtomicBool,
}

impl SessionHandle {
    fn new(id: SessionId, timeout_ms: u64, now: Millis) -> Self {
        Self {
            id,
            timeout_ms: AtomicU64::new(timeout_ms),
            touched_ms: AtomicU64::new(now.0),
            recorded_timeout_ms: AtomicU64::new(timeout_ms),
            confirmed_activity_ms: AtomicU64::new(0),
            is_closing: AtomicBool::new(false),
            is_local: AtomicBool::new(false),
            was_slow: AtomicBool::new(false),
        }
    }

    /// Returns the session's id.
    #[must_use]
    pub const fn id(&self) -> SessionId {
        self.id
    }

    /// Negotiated timeout in milliseconds.
    #[must_use]
    pub fn timeout_ms(&self) -> u64 {
        self.timeout_ms.load(Ordering::Relaxed)
    }

    /// Records that the client was active. Returns whether the session still accepts requests.
    pub fn touch(&self, now: Millis) -> bool {
        self.touched_ms.fetch_max(now.0, Ordering::Relaxed);
        !self.is_closing.load(Ordering::Relaxed)
    }

    /// Returns the time of the client's last activity.
    #[must_use]
    pub fn touched(&self) -> Millis {
        Millis(self.touched_ms.load(Ordering::Relaxed))
    }

    /// Returns whether the session is being closed.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    /// Notes that the client's connection was closed to make room for a faster one.
    pub fn mark_as_slow(&self) {
        self.was_slow.store(true, Ordering::Relaxed);
    }

    /// Returns whether [`SessionHandle::mark_as_slow`] was called since the last call of this method.
    pub fn take_slow_mark(&self) -> bool {
        self.was_slow.swap(false, Ordering::Relaxed)
    }

    /// Lets the session accept requests again, because its end was lost with a leadership.
    pub(crate) fn reopen(&self) {
        self.is_closing.store(false, Ordering::Relaxed);
    }

    /// Returns whether only this server knows the session. A session that is being upgraded is local until its
    /// transaction is applied.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.is_local.load(Ordering::Relaxed)
    }

    pub(crate) fn set_local(&self, is_local: bool) {
        self.is_local.store(is_local, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn lease(&self) -> SessionLease {
        SessionLease {
            timeout_ms: self.timeout_ms(),
            recorded_timeout_ms: self.recorded_timeout_ms.load(Ordering::Relaxed),
            confirmed_activity: Millis(self.confirmed_activity_ms.load(Ordering::Relaxed)),
        }
    }

    /// Notes the timeout in the transaction that has created the session.
    pub(crate) fn set_recorded_timeout(&self, timeout_ms: u64) {
        self.recorded_timeout_ms.store(timeout_ms, Ordering::Relaxed);
    }

    /// Notes that no leader counts the session's timeout from a time before `at`.
    pub(crate) fn confirm_activity(&self, at: Millis) {
        self.confirmed_activity_ms.fetch_max(at.0, Ordering::Relaxed);
    }

    /// Ends the lease, also for a thread that has not noticed yet that the connection is closed.
    pub(crate) fn revoke_lease(&self) {
        self.confirmed_activity_ms.store(0, Ordering::SeqCst);
    }

    /// Returns the time at which the session will expire if the client stays idle. Expiry is checked at tick
    /// boundaries, so the session is actually closed at the end of the tick that contains this time.
    #[must_use]
    pub fn deadline(&self) -> Millis {
        Millis(self.touched_ms.load(Ordering::Relaxed)).plus(self.timeout_ms())
    }
}

/// A session whose client was inactive for the whole timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expired {
    /// The session.
    pub session: SessionId,
    /// The session's timeout.
    pub timeout_ms: u64,
}

/// Sessions, grouped into buckets by expiry time. A tracker holds either a server's global sessions or its local
/// sessions.
///
/// Source: `org.apache.zookeeper.server.SessionTrackerImpl`, `ExpiryQueue`.
pub struct SessionTracker {
    tick_ms: u64,
    sessions: BTreeMap<SessionId, Tracked>,
    buckets: BTreeMap<u64, BTreeSet<SessionId>>,
    /// Apart from `sessions`, because only a leader needs an entry for each session.
    reports: BTreeMap<SessionId, Reported>,
    /// The learners that are out of contact, with the last report before each of their recent stalls.
    unheard: BTreeSet<(LearnerKey, Millis)>,
    /// Time of the last call to [`SessionTracker::next_expired`].
    checked_at: Option<Millis>,
    /// See [`SessionTracker::were_paused`].
    paused_ms: u64,
}

struct Tracked {
    handle: Arc<SessionHandle>,
    bucket: u64,
}

/// What a leader knows about a session from the other servers.
#[derive(Clone, Copy, Default)]
struct Reported {
    /// See [`Expiry::kept_until`].
    kept_until: Millis,
    /// The server on which the client was last active. A new leader does not know it.
    server: Option<Owner>,
    /// The server of the last handshake. It differs if a packet or a handshake on an abandoned connection has arrived late.
    resumed_on: Option<Owner>,
    /// Until when the leases of earlier leaders may last, on servers that this one knows nothing of.
    inherited_until: Millis,
    /// Whether an operator is ending the session. It is then neither renewed nor resumed.
    is_evicted: bool,
}

impl Reported {
    /// Returns the learners that may have the client's connection.
    fn learners(self) -> impl Iterator<Item = LearnerKey> {
        [self.server, self.resumed_on]
            .into_iter()
            .filter_map(|server| match server? {
                Owner::Learner(learner) => Some(learner),
                Owner::Here => None,
            })
    }

    fn expiry(self, handle: &SessionHandle) -> Expiry {
        Expiry {
            timeout_ms: handle.timeout_ms(),
            active_at: handle.touched(),
            kept_until: self.kept_until,
        }
    }

    fn prolong(&mut self, handle: &SessionHandle, rule: impl Fn(Expiry) -> Expiry) {
        let expiry = rule(self.expiry(handle));
        handle.touch(expiry.active_at);
        self.kept_until = expiry.kept_until;
    }
}

impl SessionTracker {
    /// Creates an empty tracker. Each expiry bucket covers `tick_ms` milliseconds.
    #[must_use]
    pub fn new(tick_ms: u64) -> Self {
        Self {
            tick_ms: tick_ms.max(1),
            sessions: BTreeMap::new(),
            buckets: BTreeMap::new(),
            reports: BTreeMap::new(),
            unheard: BTreeSet::new(),
            checked_at: None,
            paused_ms: 0,
        }
    }

    /// Returns the number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns whether there are no sessions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the session's handle, if the session is tracked.
    #[must_use]
    pub fn handle(&self, session: SessionId) -> Option<&Arc<SessionHandle>> {
        self.sessions.get(&session).map(|tracked| &tracked.handle)
    }

    /// Returns whether the session is tracked and not being closed.
    #[must_use]
    pub fn is_live(&self, session: SessionId) -> bool {
        self.handle(session).is_some_and(|handle| !handle.is_closing())
    }

    /// Starts tracking a session.
    pub fn add(&mut self, session: SessionId, timeout_ms: u64, now: Millis) -> Arc<SessionHandle> {
        let handle = Arc::new(SessionHandle::new(session, timeout_ms, now));
        self.adopt(handle.clone());
        handle
    }

    /// Starts tracking a session that has been removed from another tracker.
    pub(crate) fn adopt(&mut self, handle: Arc<SessionHandle>) {
        let bucket = self.bucket(handle.deadline());
        let session = handle.id();
        self.buckets.entry(bucket).or_default().insert(session);
        self.sessions.insert(session, Tracked { handle, bucket });
    }

    /// Stops tracking a session, so that another tracker can adopt it. Returns the session's handle.
    pub(crate) fn release(&mut self, session: SessionId) -> Option<Arc<SessionHandle>> {
        let tracked = self.sessions.remove(&session)?;
        self.reports.remove(&session);

        self.leave_bucket(session, tracked.bucket);
        Some(tracked.handle)
    }

    /// Renews a live session with a newly negotiated timeout.
    pub fn renew(&mut self, session: SessionId, timeout_ms: u64, now: Millis) -> Option<Arc<SessionHandle>> {
        let handle = self.handle(session).filter(|handle| !handle.is_closing())?.clone();
        let reported = self.reports.entry(session).or_default();
        if reported.is_evicted {
            return None;
        }
        (reported.server, reported.resumed_on) = (Some(Owner::Here), None);
        handle.timeout_ms.store(timeout_ms, Ordering::Relaxed);
        handle.touch(now);
        // Move the session to its new expiry bucket right away. Otherwise, a session whose timeout was shortened could
        // expire late.
        self.move_to(session, self.bucket(handle.deadline()));
        Some(handle)
    }

    /// Records that the session was just renewed for a handshake on a learner.
    pub(crate) fn resumed_on(&mut self, session: SessionId, server: Owner) {
        self.reports.entry(session).or_default().resumed_on = Some(server);
    }

    /// Records a learner's report that `remaining_ms` of a session's timeout are left. Its client is on `server`.
    pub(crate) fn reported(&mut self, session: SessionId, server: Owner, remaining_ms: u64, now: Millis) {
        let Some(tracked) = self.sessions.get(&session) else {
            return;
        };
        let reported = self.reports.entry(session).or_default();
        if reported.is_evicted {
            return;
        }
        // A server that still has an abandoned connection reports older activity, or its last answers at about the same time.
        let margin_ms = match (reported.server, server) {
            (Some(Owner::Learner(_)), Owner::Learner(_)) => tracked.handle.timeout_ms() / 16,
            _ => 0,
        };
        if reported.server.is_none() || now.plus(remaining_ms) >= tracked.handle.deadline().plus(margin_ms) {
            reported.server = Some(server);
        }
        reported.prolong(&tracked.handle, |expiry| expiry.reported(remaining_ms, now));
    }

    /// Prolongs each session as `rule` says.
    pub(crate) fn prolong_all(&mut self, rule: impl Fn(Expiry) -> Expiry) {
        for (session, tracked) in &self.sessions {
            self.reports
                .entry(*session)
                .or_default()
                .prolong(&tracked.handle, &rule);
        }
    }

    /// Notes that the sessions are kept for as long as they are because of the leases of earlier leaders.
    pub(crate) fn inherit_leases(&mut self) {
        for reported in self.reports.values_mut() {
            reported.inherited_until = reported.kept_until;
        }
    }

    /// Stops renewing and resuming a tracked session. Returns the end of the leases of earlier leaders.
    pub(crate) fn evict(&mut self, session: SessionId) -> Millis {
        let reported = self.reports.entry(session).or_default();
        reported.is_evicted = true;
        reported.inherited_until
    }

    /// Returns whether this leader is ending the session for an operator.
    #[must_use]
    pub fn is_evicted(&self, session: SessionId) -> bool {
        self.reports.get(&session).is_some_and(|reported| reported.is_evicted)
    }

    /// See [`Node::keep_grace`](crate::Node::keep_grace).
    pub(crate) fn keep_grace(&mut self, learner: LearnerKey, unheard_since: Millis) {
        for (session, reported) in &mut self.reports {
            if reported.learners().any(|own| own == learner)
                && let Some(tracked) = self.sessions.get(session)
            {
                reported.prolong(&tracked.handle, |expiry| {
                    expiry.kept_until(expiry.deadline(Some(unheard_since)))
                });
            }
        }
    }

    pub(crate) fn set_unheard(&mut self, learners: BTreeSet<(LearnerKey, Millis)>) {
        self.unheard = learners;
    }

    /// Marks a session as closing. From then on, it accepts no requests, and client activity does not extend it.
    pub fn set_closing(&self, session: SessionId) {
        if let Some(handle) = self.handle(session) {
            handle.is_closing.store(true, Ordering::Relaxed);
        }
    }

    /// Stops tracking a session and marks it as closed.
    pub fn remove(&mut self, session: SessionId) {
        if let Some(handle) = self.release(session) {
            handle.is_closing.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the next session that has expired by `now`. On every tick, call this until it returns `None`.
    ///
    /// The returned session is marked as closing, but stays in the tracker. A session never expires while its client is
    /// waiting for a reply from this server.
    ///
    /// Each session examined costs one unit of `budget`. This function also returns `None` when the budget runs out, so
    /// use [`SessionTracker::is_due`] to find out whether any work remains.
    pub(crate) fn next_expired(
        &mut self,
        now: Millis,
        budget: &mut usize,
        is_waiting: impl Fn(SessionId) -> bool,
    ) -> Option<Expired> {
        self.extend_after_stall(now);
        while *budget > 0
            && let Some(mut first) = self.buckets.first_entry()
            && *first.key() <= now.0
        {
            let session = first.get_mut().pop_first();
            if first.get().is_empty() {
                first.remove();
            }
            let Some(session) = session else { continue };
            *budget -= 1;
            let Some(tracked) = self.sessions.get_mut(&session) else {
                continue;
            };
            if tracked.handle.is_closing() {
                continue;
            }
            if is_waiting(session) {
                tracked.handle.touch(now);
            }
            // The client may have been active since the session was put in this expiry bucket, because activity does
            // not move sessions between buckets. If the deadline has been extended, move the session to its new bucket
            // now.
            let reported = self.reports.get(&session).copied().unwrap_or_default();
            let expiry = reported.expiry(&tracked.handle);
            let stalls_of = |learner| self.unheard.range((learner, Millis(0))..=(learner, Millis(u64::MAX)));
            let with_grace = (reported.learners().flat_map(stalls_of)).map(|(_, since)| expiry.deadline(Some(*since)));
            if bucket_end(with_grace.fold(expiry.deadline(None), Millis::max), self.tick_ms) > now {
                // A session that lives only by grace is examined at each tick, because its server may be heard again.
                let bucket = bucket_end(expiry.deadline(None).max(now), self.tick_ms).0;
                tracked.bucket = bucket;
                self.buckets.entry(bucket).or_default().insert(session);
                continue;
            }
            tracked.handle.is_closing.store(true, Ordering::Relaxed);
            return Some(Expired {
                session,
                timeout_ms: tracked.handle.timeout_ms(),
            });
        }
        None
    }

    /// Returns whether any session may have expired by `now`.
    pub(crate) fn is_due(&self, now: Millis) -> bool {
        self.buckets.first_key_value().is_some_and(|(first, _)| *first <= now.0)
    }

    /// Records that the expiry check was delayed by `ms` milliseconds, but that clients were still being served.
    ///
    /// Without this call, [`SessionTracker::next_expired`] would conclude from the delay that the whole process had
    /// been paused, and would extend every session.
    pub(crate) fn were_served(&mut self, ms: u64) {
        self.checked_at = self.checked_at.map(|at| at.plus(ms));
    }

    /// Records for how long the process has stood still since the last call to [`SessionTracker::next_expired`].
    pub(crate) const fn were_paused(&mut self, ms: u64) {
        self.paused_ms = ms;
    }

    /// Postpones the expiry of all sessions if this server has stalled, because it could not see client activity during
    /// the stall. (Java ZooKeeper instead closes the overdue sessions as soon as it resumes.)
    fn extend_after_stall(&mut self, now: Millis) {
        let before = self.checked_at.replace(now).unwrap_or(now);
        let stalled_ms = match (core::mem::take(&mut self.paused_ms), now.since(before)) {
            (0, since_ms) if since_ms < self.tick_ms + self.tick_ms / 2 => return,
            // Only this thread was held up, and nobody knows since when.
            (0, since_ms) => since_ms,
            (paused_ms, _) => paused_ms,
        };
        for Tracked { handle, .. } in self.sessions.values() {
            handle.touch(handle.touched().plus(stalled_ms).min(now));
        }
    }

    /// Returns up to `count` sessions with ids greater than `after`, in id order. Use this to list all sessions in
    /// batches, so that other work is not blocked for long.
    pub fn page(&self, after: Option<SessionId>, count: usize) -> impl Iterator<Item = &Arc<SessionHandle>> + '_ {
        self.sessions
            .range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
            .take(count)
            .map(|(_, tracked)| &tracked.handle)
    }

    fn bucket(&self, deadline: Millis) -> u64 {
        bucket_end(deadline, self.tick_ms).0
    }

    fn move_to(&mut self, session: SessionId, bucket: u64) {
        let Some(tracked) = self.sessions.get_mut(&session) else {
            return;
        };
        let old = core::mem::replace(&mut tracked.bucket, bucket);
        self.leave_bucket(session, old);
        self.buckets.entry(bucket).or_default().insert(session);
    }

    fn leave_bucket(&mut self, session: SessionId, bucket: u64) {
        if let Some(sessions) = self.buckets.get_mut(&bucket) {
            sessions.remove(&session);
            if sessions.is_empty() {
                self.buckets.remove(&bucket);
            }
        }
    }
}

/// Returns the first multiple of `interval_ms` that is strictly later than `deadline`. Deadlines that map to the same
/// time form an expiry bucket, and are all checked at that time.
#[must_use]
pub const fn bucket_end(deadline: Millis, interval_ms: u64) -> Millis {
    Millis((deadline.0 / interval_ms + 1).saturating_mul(interval_ms))
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const A: SessionId = SessionId(1);
    const B: SessionId = SessionId(2);

    fn expire(tracker: &mut SessionTracker, now: Millis) -> Vec<SessionId> {
        let next = || tracker.next_expired(now, &mut 1_000_000, |_| false);
        core::iter::from_fn(next).map(|expired| expired.session).collect()
    }

    #[test]
    fn silent_session_expires_within_a_tick_after_its_timeout() {
        let mut tracker = SessionTracker::new(2000);
        tracker.add(A, 4000, Millis(1000));
        assert_eq!(expire(&mut tracker, Millis(5000)), []);
        assert_eq!(expire(&mut tracker, Millis(5999)), []);
        assert_eq!(expire(&mut tracker, Millis(6000)), [A]);
        assert_eq!(expire(&mut tracker, Millis(60_000)), [], "a session expires once");
        assert!(!tracker.is_live(A));
    }

    /// Regression test: after stalling for a few seconds, a leader closed sessions whose clients had been active on
    /// other servers.
    #[test]
    fn time_in_which_the_server_was_held_up_does_not_count() {
        let mut tracker = SessionTracker::new(2000);
        tracker.add(A, 4000, Millis(0));
        assert_eq!(expire(&mut tracker, Millis(2000)), []);
        assert_eq!(expire(&mut tracker, Millis(60_000)), []);
        assert_eq!(expire(&mut tracker, Millis(62_000)), [], "half of its timeout was left");
        assert_eq!(expire(&mut tracker, Millis(64_000)), [A]);
    }

    #[test]
    fn a_pause_prolongs_a_session_only_by_its_own_length() {
        let mut tracker = SessionTracker::new(2000);
        tracker.add(A, 6000, Millis(0));
        assert_eq!(expire(&mut tracker, Millis(0)), []);
        for (now, expired) in [(5000, &[][..]), (10_000, &[]), (15_000, &[]), (20_000, &[A])] {
            tracker.were_paused(3000);
            assert_eq!(expire(&mut tracker, Millis(now)), expired, "{now}");
        }
    }

    /// Regression test: a server with a slow disk never expired any sessions, even idle ones, as long as some clients
    /// kept writing.
    #[test]
    fn time_in_which_only_the_check_was_held_up_counts() {
        let mut tracker = SessionTracker::new(2000);
        tracker.add(A, 4000, Millis(0));
        assert_eq!(expire(&mut tracker, Millis(100)), []);
        tracker.were_served(3000);
        assert_eq!(expire(&mut tracker, Millis(3200)), []);
        tracker.were_served(3000);
        assert_eq!(expire(&mut tracker, Millis(6300)), [A]);
    }

    #[test]
    fn activity_postpones_expiry() {
        let mut tracker = SessionTracker::new(2000);
        let handle = tracker.add(A, 4000, Millis(0));
        tracker.add(B, 4000, Millis(0));
        assert!(handle.touch(Millis(3000)));
        assert_eq!(expire(&mut tracker, Millis(6000)), [B]);
        assert_eq!(expire(&mut tracker, Millis(8000)), [A]);
        assert!(!handle.touch(Millis(8001)));
    }

    #[test]
    fn renewal_can_shorten_the_timeout() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(A, 40_000, Millis(0));
        assert!(tracker.renew(A, 2000, Millis(0)).is_some());
        assert_eq!(expire(&mut tracker, Millis(3000)), [A]);
        assert!(tracker.renew(A, 2000, Millis(3000)).is_none(), "it is being closed");
        assert!(tracker.renew(B, 2000, Millis(3000)).is_none(), "it is unknown");
    }

    #[test]
    fn removed_session_leaves_its_bucket() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(A, 4000, Millis(0));
        tracker.remove(A);
        assert!(tracker.is_empty());
        assert_eq!(expire(&mut tracker, Millis(100_000)), []);
        assert!(tracker.buckets.is_empty());
    }

    #[test]
    fn expiry_looks_at_no_more_sessions_than_its_budget_allows() {
        let mut tracker = SessionTracker::new(1000);
        for session in 0..1000 {
            let handle = tracker.add(SessionId(session), 4000, Millis(0));
            if session % 2 == 0 {
                handle.touch(Millis(4500));
            }
        }
        let now = Millis(5000);
        assert_eq!(expire(&mut tracker, Millis(4000)), []);
        let (mut expired, mut steps) = (0, 0);
        while tracker.is_due(now) {
            let mut budget = 10;
            while tracker.next_expired(now, &mut budget, |_| false).is_some() {
                expired += 1;
            }
            steps += 1;
        }
        assert_eq!((expired, steps), (500, 100));
        let later = (6000..=9000).step_by(1000);
        let later: Vec<usize> = later.map(|at| expire(&mut tracker, Millis(at)).len()).collect();
        assert_eq!(later, [0, 0, 0, 500]);
    }

    #[test]
    fn session_does_not_expire_while_its_client_waits() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(A, 4000, Millis(0));
        let now = Millis(5000);
        assert_eq!(tracker.next_expired(now, &mut 10, |session| session == A), None);
        let later = (6000..=10_000).step_by(1000);
        let later: Vec<usize> = later.map(|at| expire(&mut tracker, Millis(at)).len()).collect();
        assert_eq!(later, [0, 0, 0, 0, 1]);
    }

    #[test]
    fn pages_hold_all_sessions_in_order() {
        let mut tracker = SessionTracker::new(1000);
        let all: Vec<SessionId> = (-2..3).map(SessionId).collect();
        for session in &all {
            tracker.add(*session, 4000, Millis(0));
        }
        let page = |after, count| -> Vec<SessionId> { tracker.page(after, count).map(|handle| handle.id()).collect() };
        assert_eq!(page(None, 2), all[..2]);
        assert_eq!(page(Some(all[1]), 2), all[2..4]);
        assert_eq!(page(Some(all[3]), 2), all[4..]);
        assert_eq!(page(Some(all[4]), 2), []);
    }
}
