//! Handshakes: creating sessions and resuming them on new connections.

use alloc::sync::Arc;

use zebu_proto::client::ConnectResponse;
use zebu_proto::quorum::Resumption;
use zebu_proto::session::password;
use zebu_proto::{Millis, OpCode, SessionId, Xid};

use super::clients::{Key, Syncer};
use super::learn::Learning;
use super::requests::{PendingKind, Queued, Requester};
use super::resuming::Revalidation;
use super::{Common, Duty, Node, Now, Owner, PendingConnect};
use crate::connection::{Close, Connection, Outputs};
use crate::read::Replica;
use crate::room::Shortage;
use crate::session::SessionHandle;

impl<C: Connection> Node<C> {
    /// Handles a client's request to create or resume a session.
    pub fn connect(
        &mut self,
        replica: &Replica,
        conn: &C,
        request: &PendingConnect,
        now: Now,
        outputs: &mut impl Outputs<C>,
    ) {
        let common = &mut self.common;
        if request.last_zxid_seen > replica.tree().last_zxid().max(common.history.begun) {
            // The client has seen transactions that this server has not applied yet. Close the connection without
            // replying, because the client would take an error reply to mean that its session has expired.
            outputs.close(conn, Close::Now);
            return;
        }
        let timeout_ms = request
            .timeout_ms
            .max(common.config.session_timeout_ms_min)
            .min(common.config.session_timeout_ms_max);
        let is_new = request.session == SessionId::NONE;
        let is_local = common.clients.local.is_live(request.session);
        let makes_local = common.config.local_sessions && !self.duty.is_alone();
        let is_global = if is_new { !makes_local } else { !is_local };
        if is_global
            && replica
                .leases()
                .have_lapsed_for(timeout_ms.unsigned_abs().into(), now.mono)
        {
            // This server is cut off or far behind, so the client should try another one. The attempt still counts as
            // activity: if all links are congested, every server refuses the client, and its session would expire.
            if let Some(handle) = common.clients.sessions.handle(request.session)
                && request.password == password(request.session)
                && handle.touch(now.mono)
                && let Some(learning) = self.duty.learning()
            {
                learning.activity.note_turned_away(handle);
            }
            return outputs.close(conn, Close::Now);
        }
        match &mut self.duty {
            // Close the connection, because sessions cannot be created or resumed without a leader.
            Duty::Looking => outputs.close(conn, Close::Now),
            Duty::ReadOnly => self.connect_to_read(conn, request, timeout_ms, now, outputs),
            Duty::Deciding(_) | Duty::Learning(_) if is_new && makes_local => {
                self.create_local_session(conn, request, timeout_ms, now, outputs);
            }
            Duty::Deciding(_) | Duty::Learning(_) if is_new && common.shortage() == Shortage::Exhausted => {
                outputs.close(conn, Close::Now);
            }
            Duty::Deciding(deciding) if is_new => {
                let (session, requester) = common.begin_session(conn, request, now);
                deciding.owned_here(session);
                deciding.create_session(common, session, timeout_ms, Some(requester), now);
            }
            Duty::Learning(learning) if is_new => {
                learning.seen_at = now.mono;
                let (session, _) = common.begin_session(conn, request, now);
                learning.create_session(session, timeout_ms);
            }
            Duty::Deciding(_) | Duty::Learning(_) if request.password != password(request.session) => {
                refuse(conn, request.read_only, false, outputs);
            }
            Duty::Deciding(_) | Duty::Learning(_) if is_local => {
                self.renew_local_session(conn, request, timeout_ms, now, outputs);
            }
            Duty::Deciding(deciding) => {
                let resumption = deciding.renew_session(common, request.session, Owner::Here, timeout_ms, now, outputs);
                let reply = resumption.map_or(Revalidation::Expired, Revalidation::Resumed);
                common
                    .clients
                    .handshakes
                    .insert(conn, request, timeout_ms, now.mono, Some(reply));
                if !common.handshakes_await_quorum {
                    self.revalidated(replica, request.session, reply, now, outputs);
                }
            }
            Duty::Learning(learning) => {
                learning.seen_at = now.mono;
                common.closes.forget(request.session);
                learning.revalidate(&mut common.clients, conn, request, timeout_ms, outputs);
            }
        }
    }
}

impl<C: Connection> Common<C> {
    /// Admits a client with a new global session. The client gets its response once the transaction that creates the
    /// session is applied.
    fn begin_session(&mut self, conn: &C, request: &PendingConnect, now: Now) -> (SessionId, Requester) {
        let session = self.take_session_id();
        let key = self.admit(conn, session);
        let kind = PendingKind::Connect {
            session,
            read_only: request.read_only,
        };
        let queued = Queued::own(Xid(0), OpCode::CreateSession, kind, now.mono);
        self.clients.enqueue(key, queued);
        let requester = Requester {
            key,
            conn: conn.id(),
            bytes: None,
        };
        (session, requester)
    }

    /// Resumes a session on `conn`, and closes the session's previous connection.
    ///
    /// `read_only` is copied into the connect response. `resumption` is `None` for a local session, and under a leader that
    /// does not send it. On a follower or observer, `learning` tracks the requests that were forwarded to the leader. In
    /// other roles, it is `None`.
    pub(super) fn resume(
        &mut self,
        conn: &C,
        handle: &Arc<SessionHandle>,
        read_only: Option<bool>,
        resumption: Option<Resumption>,
        learning: Option<&mut Learning>,
        outputs: &mut impl Outputs<C>,
    ) {
        let session = handle.id();
        self.clients.close(session, outputs);
        let key = self.admit(conn, session);
        if let Some(client) = self.clients.get_mut(key) {
            client.is_resumed = true;
        }
        if let (Some(resumption), Some(client)) = (resumption, self.clients.get_mut(key)) {
            client.since = resumption.since;
            // Without a record of the move, the next leader cannot know that this is the session's newest connection.
            client.has_moved = !resumption.is_recorded;
        }
        if self.queue_catch_up(conn, key, session, resumption, learning) {
            outputs.begin_catch_up(conn);
        }
        outputs.established(conn, handle, &response(handle, read_only));
    }

    /// Delays a reconnected client's requests until the writes from its earlier connections have completed. Returns
    /// whether there are any such writes.
    ///
    /// This lets the client find out reliably whether its last write succeeded. For example, a client that was creating
    /// a lock node looks for that node after reconnecting. If the read overtook the create, the client would create a
    /// second lock node and never delete the first.
    fn queue_catch_up(
        &mut self,
        conn: &C,
        key: Key,
        session: SessionId,
        resumption: Option<Resumption>,
        learning: Option<&mut Learning>,
    ) -> bool {
        let due = match learning.filter(|learning| resumption.is_none() && learning.has_left_behind(session)) {
            // The session's earlier writes may still be in transit to the leader. Wait for them by sending a `sync`,
            // which the leader replies to only after it has handled them.
            Some(learning) => {
                learning.sync(session);
                self.clients.sync(Syncer::Client(conn.id()));
                None
            }
            None => {
                let at_leader = resumption.map(|resumption| resumption.last_write);
                let last = self.history.last_write_in_flight(session).max(at_leader);
                let Some(last) = last.filter(|last| *last > self.history.applied) else {
                    return false;
                };
                self.clients.await_transaction(key, last);
                Some(last)
            }
        };
        let queued = Queued::own(Xid(0), OpCode::Sync, PendingKind::EarlierWrites { due }, Millis(0));
        self.clients.enqueue(key, queued);
        true
    }
}

/// Builds the connect response for a valid session.
pub(super) fn response(handle: &SessionHandle, read_only: Option<bool>) -> ConnectResponse {
    ConnectResponse {
        timeout_ms: i32::try_from(handle.timeout_ms()).unwrap_or(i32::MAX),
        session: handle.id(),
        password: password(handle.id()),
        read_only,
    }
}

/// Tells a client that its session does not exist. If the connect request included the optional read-only flag, the
/// response says whether this server is read-only.
pub(super) fn refuse<C: Connection>(
    conn: &C,
    read_only: Option<bool>,
    is_read_only: bool,
    outputs: &mut impl Outputs<C>,
) {
    let response = ConnectResponse::invalid(read_only.map(|_| is_read_only));
    outputs.send(conn, |rope| rope.frame(|out| response.encode(out)));
    outputs.close(conn, Close::AfterOutput);
}
