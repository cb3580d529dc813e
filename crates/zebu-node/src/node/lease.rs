//! Ends connections before their sessions can expire on other servers, and keeps the sessions of a learner that is cut off.

use alloc::vec::Vec;

use zebu_proto::{Millis, SessionId};

use super::hold_report::Loss;
use super::{LearnerKey, Node, Now};
use crate::connection::{Close, ConnId, Connection, Outputs};
use crate::lease::GRACE_MS;
use crate::read::Replica;
use crate::session::SessionHandle;

impl<C: Connection> Node<C> {
    /// Closes the connections whose lease has ended, and returns them.
    pub fn close_lapsed(&mut self, replica: &Replica, now: Millis, outputs: &mut impl Outputs<C>) -> Vec<ConnId> {
        self.close_sessions(Loss::Lease, |session| !replica.leases().cover(session, now), outputs)
    }

    /// Closes the connections of the sessions that `is_closed` chooses, and returns them.
    pub fn close_sessions(
        &mut self,
        why: Loss,
        mut is_closed: impl FnMut(&SessionHandle) -> bool,
        outputs: &mut impl Outputs<C>,
    ) -> Vec<ConnId> {
        let clients = &self.common.clients;
        let mut closed = Vec::new();
        for conn in clients.all().map(|client| &client.conn) {
            if clients.handle(conn.session()).is_some_and(|handle| is_closed(handle)) {
                outputs.close(conn, Close::Now);
                closed.push(conn.id());
            }
        }
        if self.withheld.is_some() {
            self.common.hold.report.lose(why, closed.len());
        }
        closed
    }

    /// Returns whether any client is connected.
    #[must_use]
    pub fn has_connections(&self) -> bool {
        self.common.clients.all().next().is_some()
    }

    /// Records a learner's report that a session's client was active.
    pub fn active_on_learner(&mut self, learner: LearnerKey, session: SessionId, now: Now) {
        self.common.clients.sessions.reported(session, learner, now.mono);
    }

    /// Gives grace to the sessions of a learner whose reports have stopped: nobody can know whether their clients are
    /// silent. Their timeouts start again at `restart`, plus the time to reconnect. Returns the sessions with their timeouts.
    pub fn give_grace(
        &self,
        learner: LearnerKey,
        last_report: Millis,
        restart: Millis,
        now: Millis,
    ) -> Vec<(SessionId, u64)> {
        let extend = |session: &SessionHandle| {
            session.touch(restart.plus(GRACE_MS));
            (session.id(), session.timeout_ms())
        };
        self.sessions()
            .unreported(learner, last_report, now)
            .map(extend)
            .collect()
    }
}
