//! A learner's reports of its active sessions, and the leases that their confirmations renew.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use zebu_proto::{Millis, SessionId};

use super::clients::Client;
use super::{Duty, Node};
use crate::connection::Connection;
use crate::session::{SessionHandle, SessionTracker};

/// Most reports that a learner makes within the shortest session timeout, or within two ticks.
const REPORTS_MAX: u64 = 32;
/// Most reports that wait for a confirmation. Forgetting one only makes reads wait for a sync.
const UNCONFIRMED_MAX: usize = 32;

/// An entry of a learner's report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveSession {
    /// The session.
    pub session: SessionId,
    /// The timeout of its connection.
    pub timeout_ms: u64,
    /// The last activity of its client. A client that waits for a reply counts as active.
    pub active_at: Millis,
}

/// Sessions, each with the last activity of its client.
type Report = Vec<(Arc<SessionHandle>, Millis)>;

/// What a learner has reported on its present link. The first report names all connected sessions.
#[derive(Default)]
pub(super) struct Activity {
    reported_until: Millis,
    /// The unreported activity of clients that have disconnected.
    departed: BTreeMap<SessionId, (Arc<SessionHandle>, Millis)>,
    /// The reports that the leader has not confirmed yet, each with its time, oldest first.
    unconfirmed: VecDeque<(Millis, Report)>,
    /// The sessions that the leader is ending. No confirmation renews their leases.
    ending: BTreeSet<SessionId>,
}

impl Activity {
    /// Remembers a disconnecting client's recent activity until it can be reported. Otherwise the leader would count the
    /// session's timeout from an earlier report, and expire the session too soon.
    pub(super) fn note_departed<C: Connection>(&mut self, sessions: &SessionTracker, client: &Client<C>) {
        let news = self.news_of(sessions, client, self.reported_until);
        self.departed.extend(news.map(|news| (client.conn.session(), news)));
    }

    /// Remembers that a client has tried to resume its session here.
    pub(super) fn note_turned_away(&mut self, handle: &Arc<SessionHandle>) {
        self.departed.insert(handle.id(), (handle.clone(), handle.touched()));
    }

    pub(super) fn session_closed(&mut self, session: SessionId) {
        self.ending.remove(&session);
    }

    fn news_of<C: Connection>(
        &self,
        sessions: &SessionTracker,
        client: &Client<C>,
        now: Millis,
    ) -> Option<(Arc<SessionHandle>, Millis)> {
        let handle = sessions.handle(client.conn.session())?;
        let active_at = if client.queue.is_empty() {
            handle.touched()
        } else {
            handle.touched().max(now)
        };
        // Comparing with the time of the last report would miss a touch that a paused thread has stored late.
        (client.reported_activity.replace(active_at) < active_at || self.reported_until == Millis(0))
            .then(|| (handle.clone(), active_at))
    }
}

impl<C: Connection> Node<C> {
    /// Returns the sessions to report in the reply to a leader's ping: those whose clients have been active since the last
    /// report, or wait for a reply or a handshake.
    ///
    /// Returns none if the last report is very recent. This avoids scanning all clients on every ping: besides its regular
    /// pings, the leader also pings for each sync request.
    pub fn active_sessions(&mut self, now: Millis) -> Vec<ActiveSession> {
        let (config, clients) = (&self.common.config, &self.common.clients);
        let period_ms = (2 * config.tick_ms).min(config.session_timeout_ms_min.unsigned_abs().into());
        let Some(learning) = self.duty.learning() else {
            return Vec::new();
        };
        let activity = &mut learning.activity;
        if now.since(activity.reported_until) < (period_ms / REPORTS_MAX).max(1) {
            return Vec::new();
        }
        let mut report = Vec::from_iter(core::mem::take(&mut activity.departed).into_values());
        report.retain(|(handle, _)| !handle.is_closing());
        report.extend(
            clients
                .all()
                .filter_map(|client| activity.news_of(&clients.sessions, client, now)),
        );
        activity.reported_until = now;

        let known = report
            .iter()
            .map(|(handle, at)| (handle.id(), handle.timeout_ms(), now.min(*at)));
        // The leader already counts the timeouts of the sessions whose handshakes wait for it.
        let creating = learning.creating.iter().map(|(session, ms)| (*session, *ms));
        let arriving = clients.handshakes.timeouts().chain(creating);
        let arriving = arriving.map(|(session, ms)| (session, u64::try_from(ms).unwrap_or(0), now));
        let entry = |(session, timeout_ms, active_at)| ActiveSession {
            session,
            timeout_ms,
            active_at,
        };
        let entries = known.chain(arriving).map(entry).collect();
        if activity.unconfirmed.len() == UNCONFIRMED_MAX {
            activity.unconfirmed.pop_front();
        }
        activity.unconfirmed.push_back((now, report));
        entries
    }

    /// Returns the time up to which [`Node::active_sessions`] has reported the activity of sessions.
    #[must_use]
    pub const fn activity_reported_until(&self) -> Millis {
        match &self.duty {
            Duty::Learning(learning) => learning.activity.reported_until,
            _ => Millis(0),
        }
    }

    /// Notes that the leader is ending a session which this server has reported.
    pub fn session_is_ending(&mut self, session: SessionId) {
        if let Some(learning) = self.duty.learning()
            && self.common.clients.sessions.is_live(session)
        {
            learning.activity.ending.insert(session);
        }
    }

    /// Renews the leases of the sessions in the reports up to `until`, which the leader has received. All committed
    /// transactions must be applied first, because the leader says nothing about a session that has already ended.
    pub fn activity_confirmed(&mut self, until: Millis) {
        let Some(learning) = self.duty.learning() else { return };
        let Activity {
            unconfirmed, ending, ..
        } = &mut learning.activity;
        while let Some((time, report)) = unconfirmed.pop_front_if(|(time, _)| *time <= until) {
            let renewed = report.iter().filter(|(handle, _)| !ending.contains(&handle.id()));
            renewed.for_each(|(handle, at)| handle.confirm_activity(time.min(*at)));
        }
    }
}
