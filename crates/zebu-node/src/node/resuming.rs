//! Handshakes that resume a global session. In an ensemble, they wait until the leader has heard a quorum.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use zebu_proto::quorum::Resumption;
use zebu_proto::txn::TxnHeader;
use zebu_proto::{Millis, SessionId, Zxid};

use super::connect::refuse;
use super::{Node, Now, PendingConnect};
use crate::connection::{Close, ConnId, Connection, Outputs};
use crate::read::Replica;
use crate::session::SessionHandle;

/// The leader's reply to a learner that asks whether a session exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Revalidation {
    /// The session does not exist.
    Expired,
    /// The session exists, and the transactions of its earlier connections have arrived before this reply.
    Valid,
    /// The session exists, and its new connection begins at this place in the history.
    Resumed(Resumption),
}

struct Handshake<C> {
    conn: C,
    timeout_ms: i32,
    read_only: Option<bool>,
    asked_at: Millis,
    /// On a leader, the answer that waits for a quorum.
    reply: Option<Revalidation>,
    /// The last record of a move of this session that was applied meanwhile.
    last_move: Zxid,
    /// Whether the session is ending. Its client hears that only when its nodes are gone, because it may create them again.
    awaits_end: bool,
}

/// The waiting handshakes, indexed by session and by connection.
pub(super) struct Handshakes<C> {
    waiting: BTreeMap<SessionId, Handshake<C>>,
    sessions: BTreeMap<ConnId, SessionId>,
}

impl<C: Connection> Handshakes<C> {
    pub(super) const fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            sessions: BTreeMap::new(),
        }
    }

    /// Adds a handshake. An earlier one of the same session must have been cancelled.
    pub(super) fn insert(
        &mut self,
        conn: &C,
        request: &PendingConnect,
        timeout_ms: i32,
        asked_at: Millis,
        reply: Option<Revalidation>,
    ) {
        let handshake = Handshake {
            conn: conn.clone(),
            timeout_ms,
            read_only: request.read_only,
            asked_at,
            reply,
            last_move: Zxid::ZERO,
            awaits_end: false,
        };
        self.put(request.session, handshake);
    }

    fn put(&mut self, session: SessionId, handshake: Handshake<C>) {
        self.sessions.insert(handshake.conn.id(), session);
        self.waiting.insert(session, handshake);
    }

    /// Answers the handshake that waits for the end of a session.
    pub(super) fn session_closed(&mut self, session: SessionId, outputs: &mut impl Outputs<C>) {
        let is_waiting = self.waiting.get(&session).is_some_and(|handshake| handshake.awaits_end);
        if let Some(handshake) = is_waiting.then(|| self.remove(session)).flatten() {
            refuse(&handshake.conn, handshake.read_only, false, outputs);
        }
    }

    /// Closes the connection that waits for a session, because the client has opened a newer one.
    pub(super) fn cancel(&mut self, session: SessionId, outputs: &mut impl Outputs<C>) {
        if let Some(handshake) = self.remove(session) {
            outputs.close(&handshake.conn, Close::Now);
        }
    }

    pub(super) fn cancel_all(&mut self, outputs: &mut impl Outputs<C>) {
        for handshake in core::mem::replace(self, Self::new()).waiting.values() {
            outputs.close(&handshake.conn, Close::Now);
        }
    }

    pub(super) fn disconnected(&mut self, conn: ConnId) {
        if let Some(session) = self.sessions.remove(&conn) {
            self.waiting.remove(&session);
        }
    }

    /// Notes that the record of a move was applied.
    pub(super) fn note_move(&mut self, record: &TxnHeader) {
        if let Some(handshake) = self.waiting.get_mut(&record.session) {
            handshake.last_move = record.zxid;
        }
    }

    pub(super) fn timeouts(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.waiting
            .iter()
            .map(|(session, handshake)| (*session, handshake.timeout_ms))
    }

    fn remove(&mut self, session: SessionId) -> Option<Handshake<C>> {
        let handshake = self.waiting.remove(&session)?;
        self.sessions.remove(&handshake.conn.id());
        Some(handshake)
    }
}

impl<C: Connection> Node<C> {
    /// Makes this server, whenever it leads, answer the handshakes that resume a session only in
    /// [`Node::leadership_confirmed`].
    pub const fn await_quorum_for_handshakes(&mut self) {
        self.common.handshakes_await_quorum = true;
    }

    /// Returns whether a handshake waits for the leader or for its quorum.
    #[must_use]
    pub fn has_handshakes(&self) -> bool {
        let mut waiting = self.common.clients.handshakes.waiting.values();
        waiting.any(|handshake| !handshake.awaits_end)
    }

    /// Answers this leader's handshakes from before `at`. A quorum has received all that it had proposed by then.
    pub fn leadership_confirmed(&mut self, replica: &Replica, at: Millis, now: Now, outputs: &mut impl Outputs<C>) {
        let waiting = self.common.clients.handshakes.waiting.iter();
        let due = waiting.filter(|(_, handshake)| handshake.asked_at < at && !handshake.awaits_end);
        let due: Vec<_> = due
            .filter_map(|(session, handshake)| Some((*session, handshake.reply?)))
            .collect();
        for (session, reply) in due {
            let reply = if self.sessions().is_live(session) {
                reply
            } else {
                Revalidation::Expired
            };
            self.revalidated(replica, session, reply, now, outputs);
        }
    }

    /// Answers a handshake with the leader's reply.
    pub fn revalidated(
        &mut self,
        replica: &Replica,
        session: SessionId,
        reply: Revalidation,
        now: Now,
        outputs: &mut impl Outputs<C>,
    ) {
        let clients = &mut self.common.clients;
        // Ignore the reply if the client has since disconnected or moved to an observer.
        let Some(waiting) = clients.handshakes.remove(session) else {
            return;
        };
        let sessions = &mut clients.sessions;
        if reply != Revalidation::Expired && sessions.handle(session).is_none() {
            // The createSession transaction has not been applied here yet, so its timeout is unknown.
            sessions.add(session, 0, now.mono);
        }
        // A Java leader confirms a session that an earlier leader had begun to end. Such a session is not renewed.
        let timeout_ms = u64::try_from(waiting.timeout_ms).unwrap_or(0);
        let renewed = (reply != Revalidation::Expired).then(|| sessions.renew(session, timeout_ms, now.mono));
        let Some(handle) = renewed.flatten() else {
            // A learner may not have applied the beginning of the end yet.
            let is_ending = |handle: &Arc<SessionHandle>| handle.is_closing() || self.common.history.is_ending(session);
            let awaits_end = sessions.handle(session).is_some_and(is_ending);
            return match awaits_end {
                true => clients.handshakes.put(session, Handshake { awaits_end, ..waiting }),
                false => refuse(&waiting.conn, waiting.read_only, false, outputs),
            };
        };
        handle.confirm_activity(waiting.asked_at);
        // The lease can lapse while a handshake waits, as on a leader that was frozen and has been replaced.
        if !replica.leases().cover(&handle, now.mono) {
            return outputs.close(&waiting.conn, Close::Now);
        }
        let resumption = match reply {
            Revalidation::Resumed(resumption) => Some(Resumption {
                // The session may have moved again while the reply has waited for a quorum.
                is_recorded: resumption.is_recorded && waiting.last_move <= resumption.since,
                ..resumption
            }),
            Revalidation::Expired | Revalidation::Valid => None,
        };
        if let Some(learning) = self.duty.learning().filter(|_| resumption.is_some()) {
            // The zxid in the resumption already separates the writes of earlier connections from this one's.
            learning.left_behind.remove(&session);
        }
        let read_only = waiting.read_only.map(|_| false);
        self.common.resume(
            &waiting.conn,
            &handle,
            read_only,
            resumption,
            self.duty.learning(),
            outputs,
        );
    }
}
