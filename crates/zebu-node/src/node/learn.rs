//! Request handling on followers and observers. These servers forward client writes to the leader, then match the
//! leader's proposals to the waiting clients.
//!
//! Source: `FollowerRequestProcessor`, `ObserverRequestProcessor`, `CommitProcessor`, `LearnerSessionTracker`.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_proto::client::Request;
use zebu_proto::jute::{DecodeError, Write as _};
use zebu_proto::quorum::LearnerMessage;
use zebu_proto::txn::TxnRecord;
use zebu_proto::{Millis, OpCode, SessionId, Xid, Zxid};

use super::activity::Activity;
use super::clients::{Client, Clients};
use super::copies::Copier;
use super::forwarded::safe_body;
use super::reply::RequestedOps;
use super::requests::{Forwarded, PendingKind, Requester, SessionRequest, answers};
use super::{Duty, LearnerKey, Node, Owner, PendingConnect};
use crate::connection::{Close, Connection, Outputs};
use crate::read::Replica;

/// State specific to learners.
pub(super) struct Learning {
    /// Messages to send to the leader, in order.
    forwards: Vec<LearnerMessage<Bytes>>,
    copier: Copier,
    /// For each session, the xid and opcode of every forwarded write that is still in flight from a closed connection.
    /// The leader preserves request order, so these writes complete before any that this server forwards for the
    /// session later.
    pub(super) left_behind: BTreeMap<SessionId, VecDeque<(Xid, i32)>>,
    /// Tracks which server each client last connected to: this server or one of its observers. Only sessions that were
    /// resumed here, or that an observer has asked about, are tracked.
    owners: BTreeMap<SessionId, Owner>,
    /// The timeout of each session that the leader was asked to create, until its transaction is applied.
    pub(super) creating: BTreeMap<SessionId, i32>,
    pub(super) activity: Activity,
    /// Time of the last connect request.
    pub(super) seen_at: Millis,
}

impl Learning {
    pub(super) fn new(now: Millis) -> Self {
        Self {
            forwards: Vec::new(),
            copier: Copier::default(),
            left_behind: BTreeMap::new(),

            owners: BTreeMap::new(),
            activity: Activity::default(),
            creating: BTreeMap::new(),
            seen_at: now,
        }
    }

    /// Asks the leader to create a session.
    pub(super) fn create_session(&mut self, session: SessionId, timeout_ms: i32) {
        self.creating.insert(session, timeout_ms);
        self.forwards.push(LearnerMessage::Request {
            session,
            cxid: Xid(0),
            op: OpCode::CreateSession.code(),
            body: Bytes::copy_from_slice(&timeout_ms.to_be_bytes()),
            authinfo: Some(Arc::default()),
        });
    }

    /// Forwards a write to the leader.
    pub(super) fn write(&mut self, replica: &Replica, op: OpCode, request: &SessionRequest<'_>) -> PendingKind {
        let decoded = Request::decode(op, request.body).ok();
        let requested = decoded.as_ref().map(RequestedOps::of).unwrap_or_default();
        match safe_body(op, request.body, decoded, replica.has_keeper_writes()) {
            Ok(body) => PendingKind::Forwarded(Forwarded {
                requested,
                ..self.forward(request, &body)
            }),
            Err(error) => PendingKind::Refused(error),
        }
    }

    /// Forwards a client's request to the leader.
    pub(super) fn forward(&mut self, request: &SessionRequest<'_>, body: &[u8]) -> Forwarded {
        let copy = self.copier.copy(request.ids, body);
        self.forwards.push(LearnerMessage::Request {
            session: request.session,
            cxid: request.xid,
            op: request.op,
            body: copy.body.clone(),
            authinfo: Some(copy.ids.clone()),
        });
        Forwarded {
            copy,
            requested: RequestedOps::default(),
        }
    }

    /// Asks the leader whether a reconnecting client's session exists. The client's handshake is on hold until the
    /// leader replies.
    pub(super) fn revalidate<C: Connection>(
        &mut self,
        clients: &mut Clients<C>,
        conn: &C,
        request: &PendingConnect,
        timeout_ms: i32,
        outputs: &mut impl Outputs<C>,
    ) {
        let session = request.session;
        // Close the client's previous connection, so that none of its requests are forwarded after the REVALIDATE
        // message below. This server could mistake the result of such a request for the result of a request on the new
        // connection.
        self.leave(clients, session, outputs);
        clients.handshakes.insert(conn, request, timeout_ms, self.seen_at, None);
        // An observer may have held the previous connection, without this server's knowledge.
        if self.owners.contains_key(&session) || clients.sessions.handle(session).is_some() {
            self.owners.insert(session, Owner::Here);
        }
        self.forwards.push(LearnerMessage::Revalidate { session, timeout_ms });
    }

    /// Closes a session's existing connection to this server, because the client has reconnected here or to another
    /// server. Remembers the writes that were still in flight on that connection.
    pub(super) fn leave<C: Connection>(
        &mut self,
        clients: &mut Clients<C>,
        session: SessionId,
        outputs: &mut impl Outputs<C>,
    ) {
        if let Some(client) = clients.unbind(session) {
            outputs.close(&client.conn, Close::Now);
            self.note_left_behind(client);
        }
        clients.handshakes.cancel(session, outputs);
    }

    /// Remembers the writes that a disconnecting client has in flight.
    pub(super) fn note_left_behind<C: Connection>(&mut self, client: &Client<C>) {
        let writes = client.queue.iter();
        let mut writes = writes
            .filter(|queued| matches!(queued.kind, PendingKind::Forwarded(_)))
            .map(|queued| (queued.xid, queued.op))
            .peekable();
        if writes.peek().is_some() {
            let left_behind = self.left_behind.entry(client.conn.session()).or_default();
            left_behind.extend(writes);
        }
    }

    /// Returns whether a session has unapplied writes from earlier connections.
    pub(super) fn has_left_behind(&self, session: SessionId) -> bool {
        self.left_behind.contains_key(&session)
    }

    /// Sends the leader a sync request for `session`. The leader's reply confirms that all of the session's earlier
    /// requests have been committed.
    pub(super) fn sync(&mut self, session: SessionId) {
        let mut path = Vec::new();
        path.string("/");
        let request = SessionRequest {
            session,
            ids: &[],
            xid: Xid(0),
            op: OpCode::Sync.code(),
            body: &path,
        };
        self.forward(&request, &path);
    }

    pub(super) fn session_closed(&mut self, session: SessionId) {
        self.owners.remove(&session);
        self.left_behind.remove(&session);
        self.activity.session_closed(session);
    }

    /// Returns the client of this server that is waiting for `record`, a transaction from the leader.
    ///
    /// Transactions are matched to requests by session and xid. But some clients restart their xids on each connection,
    /// so a write from an old connection can have the same xid as a new request. Such writes are filtered out as
    /// follows:
    ///
    /// - If the old connection was to this server, its writes are listed in `left_behind` and are skipped.
    /// - If it was to another server, its writes arrive before the leader's reply to REVALIDATE. Only transactions that
    ///   arrive after that reply are matched.
    ///
    /// If the old server forwards a write after the leader has replied to REVALIDATE, the write is rejected with an error
    /// transaction. A new request with the same xid is matched with that, so its connection is closed without a reply.
    pub(super) fn requester_of<C: Connection>(
        &mut self,
        clients: &mut Clients<C>,
        record: &TxnRecord,
    ) -> Option<Requester> {
        self.creating.remove(&record.header.session);
        if let Some(left_behind) = self.left_behind.get_mut(&record.header.session)
            && left_behind.front().is_some_and(|(xid, op)| answers(record, *xid, *op))
        {
            left_behind.pop_front();
            if left_behind.is_empty() {
                self.left_behind.remove(&record.header.session);
            }
            return None;
        }
        clients.requester_of(record, record.header.zxid.epoch())
    }
}

impl<C: Connection> Node<C> {
    /// Takes the messages that are waiting to be sent to the leader, in order.
    ///
    /// Each is either a forwarded client request or a REVALIDATE, which asks whether a session exists. When the leader
    /// replies to a REVALIDATE, call [`Node::revalidated`].
    pub fn take_forwards(&mut self) -> Vec<LearnerMessage<Bytes>> {
        let learning = self.duty.learning();
        learning.map_or_else(Vec::new, |learning| core::mem::take(&mut learning.forwards))
    }

    /// Completes the oldest pending `sync` request. The client gets its reply once all transactions committed so far
    /// are applied. Returns `false` if no `sync` is pending.
    ///
    /// On the leader, call this once a quorum has confirmed its leadership. On a learner, call this when the leader
    /// replies to the `sync`: by then, the learner has received every write that was acknowledged to any client.
    pub fn synced(&mut self) -> bool {
        let wanted = self.common.history.last_committed();
        self.common.clients.synced(wanted)
    }

    /// Records that a session's client has connected to `observer`. Call this when the observer asks whether the
    /// session is still valid.
    ///
    /// Also closes the client's old connection to this server, if there is one. If that connection stayed open, a
    /// delayed write on it could reach the leader, and the observer could mistake the write's result for that of a
    /// newer request.
    pub fn observer_serves(&mut self, observer: LearnerKey, session: SessionId, outputs: &mut impl Outputs<C>) {
        if let Some(learning) = self.duty.learning() {
            learning.leave(&mut self.common.clients, session, outputs);
            learning.owners.insert(session, Owner::Learner(observer));
            self.common.closes.forget(session);
        }
    }

    /// Forgets which server owns `session`. Call this when the leader reports that the session does not exist.
    ///
    /// This prevents a memory leak. An owner is recorded whenever an observer asks to revalidate a session, and is
    /// normally forgotten when the session closes. For a session that has already closed, that would never happen.
    pub fn session_is_unknown(&mut self, session: SessionId) {
        if let Some(learning) = self.duty.learning() {
            learning.owners.remove(&session);
        }
    }

    /// Returns whether a session exists, or is being created or resumed through this server.
    #[must_use]
    pub fn knows_session(&self, session: SessionId) -> bool {
        self.sessions().handle(session).is_some()
            || matches!(&self.duty, Duty::Learning(learning) if learning.owners.contains_key(&session))
    }

    /// Returns whether `observer` may forward a write for `session` through this server. Returns `false` if the client
    /// is known to have moved to this server or to another of this server's observers. The leader cannot make this
    /// check, because it sees this server and its observers as a single learner.
    pub fn may_write(&self, observer: LearnerKey, session: SessionId) -> bool {
        let Duty::Learning(learning) = &self.duty else {
            return true;
        };
        let owner = learning.owners.get(&session);
        owner.is_none_or(|owner| *owner == Owner::Learner(observer))
    }

    /// Appends a transaction from the leader. The transaction is logged unchanged, and applied once it is committed.
    ///
    /// # Errors
    /// If the transaction cannot be decoded, or its zxid does not match the zxid in the leader's packet.
    pub fn append(&mut self, zxid: Zxid, txn: &[u8]) -> Result<(), AppendError> {
        self.common.history.append(zxid, txn)
    }
}

/// Why a transaction received from the leader was rejected instead of being logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppendError {
    /// The transaction cannot be decoded.
    Unreadable(DecodeError),
    /// The transaction's zxid differs from the zxid in the enclosing packet.
    Other(Zxid),
}

impl core::fmt::Display for AppendError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Unreadable(error) => write!(f, "the transaction cannot be decoded: {error}"),
            Self::Other(zxid) => write!(f, "the transaction's header has the zxid {zxid}"),
        }
    }
}

impl core::error::Error for AppendError {}
