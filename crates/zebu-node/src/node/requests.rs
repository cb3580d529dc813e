//! Handles client requests: decides how to answer each one, and queues it.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use zebu_proto::client::keeper::is_announcement;
use zebu_proto::client::{Request, RequestBatch, RequestFrame};
use zebu_proto::quorum::CloseUnlessMoved;
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{ErrorCode, Id, Millis, OpCode, SessionId, Xid, Zxid};
use zebu_tree::DecodedWrite;

use super::clients::{Key, Syncer};
use super::copies::RequestCopy;
use super::prepare::Asked;
use super::refusal::Refusal;
use super::reply::RequestedOps;
use super::restore::disturbs_restore;
use super::{Duty, LearnerKey, Node, Now};
use crate::connection::{ConnId, Connection};
use crate::read::Replica;

/// A longer multi is decoded only once it is known to have room, because it can then take several times its length.
const EARLY_MULTI_BYTES_MAX: usize = 256 << 10;

/// Consecutive requests from one connection, as they were read from its socket.
#[derive(Clone, Debug)]
pub struct ClientRequests {
    /// The connection.
    pub conn: ConnId,
    /// The connection's session.
    pub session: SessionId,
    /// The identities that the client was authenticated as when the requests arrived.
    pub ids: Arc<[Id]>,
    /// The requests.
    pub frames: RequestBatch,
    /// Empty, or the result of [`ClientRequests::decode_writes`]: one entry for each write in `frames`.
    pub writes: Vec<Option<DecodedWrite>>,
    /// When the requests were read from the socket.
    pub received: Millis,
    /// The same moment in nanoseconds.
    pub received_ns: u64,
    /// Whether reads follow these requests, and wait at the connection's [`ReadGate`](crate::ReadGate). The connection passes
    /// nothing more until [`Outputs::caught_up`](crate::Outputs::caught_up) is called for them. Only in an ensemble.
    pub confirms_reads: bool,
}

impl ClientRequests {
    /// Collects the complete requests in `bytes`, which have just arrived on `conn`.
    pub fn new(conn: &impl Connection, bytes: &[u8], received: Millis) -> Self {
        Self {
            conn: conn.id(),
            session: conn.session(),
            ids: conn.ids(),
            frames: RequestFrame::all(bytes).collect(),
            writes: Vec::new(),
            received,
            received_ns: received.0.saturating_mul(1_000_000),
            confirms_reads: false,
        }
    }

    /// Does the work on the writes that need not happen in order, so that a leader or a standalone server finds it done.
    /// This is optional, and of no use to a learner.
    pub fn decode_writes(&mut self) {
        let writes = || self.frames.iter().filter(|frame| OpCode::is_client_write(frame.op));
        let mut decoded = Vec::with_capacity(writes().count());
        decoded.extend(writes().map(|frame| {
            let is_large_multi = frame.op == OpCode::Multi.code() && frame.body.len() > EARLY_MULTI_BYTES_MAX;
            DecodedWrite::decode(frame.client_op().filter(|_| !is_large_multi)?, frame.body)
        }));
        self.writes = decoded;
    }
}

/// Returns whether requests with opcode `op` must always go through the `Node`. This is true of all writes and, in an
/// ensemble, of syncs. Other requests need the `Node` only while their connection has earlier requests in flight.
#[inline]
#[must_use]
pub fn needs_node(op: i32, is_in_ensemble: bool) -> bool {
    OpCode::is_client_write(op) || op == OpCode::Sync.code() && is_in_ensemble
}

/// The number and total size of requests that will get no reply because their connection has closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abandoned {
    /// Number of requests.
    pub requests: usize,
    /// Total length of their frames.
    pub bytes: usize,
}

impl Abandoned {
    pub(super) const fn add(&mut self, bytes: usize) {
        self.requests += 1;
        self.bytes += bytes;
    }
}

/// A client request together with its session. The client may be connected to this server or to a learner.
#[derive(Clone, Copy, Debug)]
pub struct SessionRequest<'a> {
    /// The session.
    pub session: SessionId,
    /// The client's authenticated identities.
    pub ids: &'a [Id],
    /// The client-assigned request id.
    pub xid: Xid,
    /// Opcode.
    pub op: i32,
    /// The serialized request, without its header.
    pub body: &'a [u8],
}

/// A request that was passed to the node.
pub(super) struct Queued {
    pub(super) xid: Xid,
    pub(super) op: i32,
    pub(super) received: Millis,
    pub(super) received_ns: u64,
    /// When the node received the request.
    pub(super) taken: Millis,
    /// Frame length in bytes.
    pub(super) bytes: usize,
    pub(super) kind: PendingKind,
}

impl Queued {
    /// Creates an entry that stands for no request of the client.
    pub(super) const fn own(xid: Xid, op: OpCode, kind: PendingKind, now: Millis) -> Self {
        Self {
            xid,
            op: op.code(),
            received: now,
            received_ns: 0,
            taken: now,
            bytes: 0,
            kind,
        }
    }
}

/// A write as it was sent to the leader. It is kept in case it has to be sent to the next one.
pub(super) struct Forwarded {
    pub(super) copy: RequestCopy,
    pub(super) requested: RequestedOps,
}

/// The kind of a queued request. This determines when the request can be answered, and with which reply.
pub(super) enum PendingKind {
    /// This server has made a transaction of the request, which waits until that transaction is applied. A leader that
    /// would hold its clients keeps a copy, because the transaction may be lost with the leadership.
    Write(RequestedOps, Option<RequestCopy>),
    /// The request waits until the leader's transaction for it is applied.
    Forwarded(Forwarded),
    /// A read request. It runs once the earlier writes on its connection have been applied.
    Read { ids: Arc<[Id]>, body: Box<[u8]> },
    /// A sync request. The reply is sent once the leader has confirmed that it still leads, and all transactions
    /// committed up to that point have been applied.
    Sync {
        body: Box<[u8]>,
        /// The last transaction that must be applied before replying. `None` until the sync has been confirmed.
        due: Option<Zxid>,
    },
    /// A rejected request. The error reply is sent once the connection's earlier writes have been applied.
    Refused(ErrorCode),
    /// A request that can be neither carried out nor refused. The connection is closed once its earlier requests have
    /// been answered, so that the client tries again.
    CutOff,
    /// A closeSession request for a local session. It waits for earlier writes, and then closes the session.
    CloseLocal,
    /// A request that arrived after its session had ended or moved to another connection. It is dropped without a reply
    /// once the connection's earlier writes have been applied.
    Dropped,
    /// A barrier that holds back a reconnected client's requests until the writes from its previous connections have
    /// been applied.
    ///
    /// The barrier is lifted once transaction `due` is applied. On a learner, `due` is `None` until a sync with the
    /// leader has completed.
    EarlierWrites { due: Option<Zxid> },
    /// A barrier for linearizable reads, always the last entry of its queue. A confirmation turns it into `EarlierWrites`,
    /// for the writes of all clients.
    Unconfirmed,
    /// A connect request for a new session. It is answered once the createSession transaction is applied.
    Connect {
        session: SessionId,
        read_only: Option<bool>,
    },
}

impl PendingKind {
    /// Returns whether the request can be answered once it reaches the front of the queue. `applied` is the last
    /// applied transaction.
    pub(super) fn is_ready(&self, applied: Zxid) -> bool {
        match self {
            Self::Read { .. } | Self::Refused(_) | Self::CutOff | Self::CloseLocal | Self::Dropped => true,
            Self::Sync { due, .. } | Self::EarlierWrites { due } => due.is_some_and(|due| due <= applied),
            Self::Write(..) | Self::Forwarded(_) | Self::Connect { .. } | Self::Unconfirmed => false,
        }
    }

    /// Returns whether the entry stands for a request of the client, and not for a part of its handshake or a barrier.
    pub(super) const fn is_request(&self) -> bool {
        !matches!(
            self,
            Self::Connect { .. } | Self::EarlierWrites { .. } | Self::Unconfirmed
        )
    }

    /// Returns whether the request produces a transaction and must wait for it.
    pub(super) const fn needs_transaction(&self) -> bool {
        matches!(self, Self::Write(..) | Self::Forwarded(_) | Self::Connect { .. })
    }

    /// Returns whether the request waits for a transaction, or for the confirmation of a sync.
    pub(super) const fn waits_for_leader(&self) -> bool {
        self.needs_transaction() || matches!(self, Self::Sync { due: None, .. })
    }
}

/// Returns whether a transaction of a session can be the result of its write with this xid and opcode.
pub(super) fn answers(record: &TxnRecord, xid: Xid, op: i32) -> bool {
    let has_type = || OpCode::from_i32(op).is_some_and(|op| op.logged_as() == record.header.op);
    xid == record.header.cxid
        && (op == record.header.op.code() || matches!(record.txn, Txn::Error { .. }) || has_type())
}

/// Returns whether a write would store one of the nodes that announce Keeper's extensions.
fn creates_announcement(op: OpCode, body: &[u8], write: Option<&DecodedWrite>) -> bool {
    if let Some(write) = write {
        return write.created_paths().any(is_announcement);
    }
    match (op.is_create() || op == OpCode::Multi).then(|| Request::decode(op, body)) {
        Some(Ok(Request::Create(create))) => is_announcement(&create.path),
        Some(Ok(Request::Multi(multi))) => multi
            .ops
            .iter()
            .any(|op| op.op().is_create() && is_announcement(op.path())),
        _ => false,
    }
}

/// Identifies the client request that caused a transaction. The client's connection may have closed since it sent the
/// request.
#[derive(Clone, Copy)]
pub(super) struct Requester {
    pub(super) key: Key,
    pub(super) conn: ConnId,
    /// Request frame length; `None` for a handshake.
    pub(super) bytes: Option<usize>,
}

impl<C: Connection> Node<C> {
    /// Handles requests from a client with a session.
    ///
    /// The requests are dropped if the session has ended or moved to another connection. Their connection is about to
    /// close anyway, and they must not take effect after requests sent on a newer connection. (Java ZooKeeper replies
    /// with an error if the session has moved to another server, but does not notice a new connection to the same
    /// server.)
    ///
    /// If the connection has already closed, only a closeSession takes effect, and all requests are returned as abandoned.
    pub fn requests(&mut self, replica: &Replica, requests: &mut ClientRequests, now: Now) -> Abandoned {
        let mut writes = core::mem::take(&mut requests.writes).into_iter();
        let ClientRequests {
            conn,
            session,
            ids,
            frames,
            received,
            received_ns,
            ..
        } = &*requests;
        let Some(key) = self.common.clients.key(*conn) else {
            if self.note_close(requests) {
                self.pass_close_on(replica, *session, now);
            }
            return Abandoned {
                requests: frames.len(),
                bytes: frames.bytes(),
            };
        };
        let mut is_served = self.common.clients.is_bound(*session, *conn);
        if let Some(client) = self.common.clients.get_mut(key) {
            client.queue.reserve(frames.len());
            is_served &= !client.is_cut_off;
        }
        let len_before = self.common.history.log.len();
        for frame in frames.iter() {
            let kind = if is_served {
                let requester = Requester {
                    key,
                    conn: *conn,
                    bytes: Some(frame.bytes()),
                };
                let request = SessionRequest {
                    session: *session,
                    ids,
                    xid: frame.xid,
                    op: frame.op,
                    body: frame.body,
                };
                let write = OpCode::is_client_write(frame.op).then(|| writes.next());
                self.admit_request(replica, requester, ids, &request, write.flatten().flatten(), now)
            } else {
                PendingKind::Dropped
            };
            if matches!(kind, PendingKind::CutOff)
                && let Some(client) = self.common.clients.get_mut(key)
            {
                client.is_cut_off = true;
                is_served = false;
            }
            let queued = Queued {
                xid: frame.xid,
                op: frame.op,
                received: *received,
                received_ns: *received_ns,
                taken: now.mono,
                bytes: frame.bytes(),
                kind,
            };
            self.common.clients.enqueue(key, queued);
        }
        self.note_writes(*session, len_before, *received_ns);
        if requests.confirms_reads {
            self.common.clients.await_confirmation(key, now.mono);
        }
        self.common.clients.note_ready(key, self.common.history.applied);
        Abandoned::default()
    }

    /// Starts handling a request according to this server's role. Returns the kind of entry to add to the connection's
    /// queue, which determines when and how the server replies.
    pub(super) fn admit_request(
        &mut self,
        replica: &Replica,
        requester: Requester,
        ids: &Arc<[Id]>,
        request: &SessionRequest<'_>,
        write: Option<DecodedWrite>,
        now: Now,
    ) -> PendingKind {
        let op = OpCode::from_i32(request.op).filter(|_| needs_node(request.op, !self.duty.is_alone()));
        // Without a leader that carries it out, one of Keeper's writes is answered like any unknown operation.
        let is_read_only = || replica.has_keeper() && matches!(self.duty, Duty::ReadOnly);
        let op = op.filter(|op| !op.is_keeper_write() || replica.has_keeper_writes() || is_read_only());
        let Some(op) = op else {
            return PendingKind::Read {
                ids: ids.clone(),
                body: request.body.into(),
            };
        };

        match self.common.claim_room(replica.tree(), op, request) {
            Some(Refusal::Error) => return PendingKind::Refused(ErrorCode::NotReadOnly),
            Some(Refusal::Disconnect) => return PendingKind::CutOff,
            None => {}
        }
        if self.waits_for_restore(replica.tree()) && disturbs_restore(op, request.body) {
            return PendingKind::Refused(ErrorCode::NotReadOnly);
        }
        if replica.has_keeper() && creates_announcement(op, request.body, write.as_ref()) {
            return PendingKind::Refused(ErrorCode::BadArguments);
        }
        let is_local = self.common.clients.local.handle(request.session).is_some();
        if is_local && let Some(judged) = self.judge_locally(op, request, now) {
            return judged;
        }
        let common = &mut self.common;
        if op == OpCode::CloseSession {
            common.owe_close(requester.conn, request.session, request.xid);
            if let Some(client) = common.clients.get(requester.key).filter(|client| client.was_held)
                && let Some(learning) = self.duty.learning()
            {
                let body = CloseUnlessMoved { since: client.since }.encode();
                return PendingKind::Forwarded(learning.forward(request, &body));
            }
        }
        match &mut self.duty {
            Duty::Looking | Duty::ReadOnly => PendingKind::Refused(ErrorCode::NotReadOnly),
            Duty::Deciding(_) | Duty::Learning(_) if op == OpCode::Sync => self.sync(requester, request),
            Duty::Deciding(deciding) => {
                let asked = Asked { request, op, write };
                deciding.write(common, replica, requester, asked, now)
            }

            Duty::Learning(learning) => learning.write(replica, op, request),
        }
    }

    /// Starts handling a sync request.
    ///
    /// Before replying, this server must be sure that it has every write that was acknowledged to any client. A learner
    /// therefore forwards the sync to the leader, and a leader checks that it still has a quorum.
    fn sync(&mut self, requester: Requester, request: &SessionRequest<'_>) -> PendingKind {
        if Request::decode(OpCode::Sync, request.body).is_err() {
            return PendingKind::Refused(ErrorCode::MarshallingError);
        }

        self.common.clients.sync(Syncer::Client(requester.conn));
        if let Some(learning) = self.duty.learning() {
            learning.forward(request, request.body);
        } else if let Some(leading) = self.duty.leading() {
            leading.new_syncs += 1;
        }
        PendingKind::Sync {
            body: request.body.into(),
            due: None,
        }
    }

    /// Handles a request from a learner: a client write, or a request to create or close a session.
    ///
    /// Every request produces a transaction, because the learner waits for one with the request's session and xid. This
    /// includes operations that clients should never send, but that Java learners forward anyway: `createSession`,
    /// `deleteContainer` and (before releases 3.8.5 and 3.9.3) `check`.
    ///
    /// A forwarded `deleteContainer` produces an error transaction, because only the leader may issue that operation.
    /// (A Java leader executes it without checking ACLs.)
    ///
    /// Source: `PrepRequestProcessor.pRequest`, `SessionTrackerImpl.checkSession`.
    pub fn learner_request(&mut self, replica: &Replica, learner: LearnerKey, request: &SessionRequest<'_>, now: Now) {
        let Duty::Deciding(deciding) = &mut self.duty else {
            return;
        };
        let common = &mut self.common;
        let len_before = common.history.log.len();
        if let Err(error) = deciding.learner_request(common, replica, learner, request, now) {
            deciding.refuse(common, request, error, now);
        }
        let received_ns = deciding.leading.as_ref().map_or(0, |leading| leading.learner_heard_ns);
        self.note_writes(request.session, len_before, received_ns);
    }

    /// Handles a closed connection. Drops the connection's queued requests, and returns their count and total length.
    /// Writes that this server has already turned into transactions still take effect, and `Outputs::abandoned` is
    /// called as each one is applied. The caller must remove the connection's watches.
    pub fn disconnected(&mut self, conn: ConnId) -> Abandoned {
        let mut abandoned = Abandoned::default();
        if let Some(key) = self.common.clients.key(conn) {
            self.common.remember_connection(key);
        }
        let Some((client, was_bound)) = self.common.clients.remove(conn) else {
            self.common.clients.handshakes.disconnected(conn);
            return abandoned;
        };
        let mut queued = client.queue.iter();
        if queued.any(|queued| matches!(queued.kind, PendingKind::CloseLocal)) {
            self.common.clients.local.remove(client.conn.session());
        }
        let is_deciding = matches!(self.duty, Duty::Deciding(_));
        if let Some(learning) = self.duty.learning().filter(|_| was_bound) {
            learning.note_left_behind(&client);
            learning.activity.note_departed(&self.common.clients.sessions, &client);
        }
        let counts = |kind: &PendingKind| match kind {
            // A learner counts pending writes as abandoned right away, because it will be unable to match their
            // transactions to the closed connection later. A leader or standalone server counts them when it applies
            // them.
            PendingKind::Write(..) => !is_deciding,
            kind => kind.is_request(),
        };
        let unanswered = client.queue.iter().filter(|queued| counts(&queued.kind));
        unanswered.for_each(|queued| abandoned.add(queued.bytes));
        abandoned
    }
}
