//! Handles client requests: decides how to answer each one, turns writes into transactions, and encodes write replies.

use alloc::boxed::Box;
use alloc::sync::Arc;

use zebu_proto::client::{MultiHeader, MultiOp, ReplyHeader, Request, RequestBatch, RequestFrame};
use zebu_proto::jute::Write;
use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn, TxnRecord};
use zebu_proto::{Epoch, ErrorCode, Id, Millis, OpCode, SessionId, Stat, ValueRef, Xid, Zxid};
use zebu_tree::{Outcome, RequestContext};

use super::clients::Key;
use super::commit::History;
use super::deciding::Deciding;
use super::local::makes_ephemeral;
use super::reconfig::Change;
use super::refusal::Refusal;
use super::restore::disturbs_restore;
use super::{Common, Duty, LearnerKey, Node, Now, Owner};
use crate::connection::{ConnId, Connection};
use crate::output::Rope;
use crate::read::{Replica, encode_multi_error};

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
    /// When the requests were read from the socket.
    pub received: Millis,
}

impl ClientRequests {
    /// Collects the complete requests in `bytes`, which have just arrived on `conn`.
    pub fn new(conn: &impl Connection, bytes: &[u8], received: Millis) -> Self {
        Self {
            conn: conn.id(),
            session: conn.session(),
            ids: conn.ids(),
            frames: RequestFrame::all(bytes).collect(),
            received,
        }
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
    /// When the node received the request.
    pub(super) taken: Millis,
    /// Frame length in bytes.
    pub(super) bytes: usize,
    pub(super) kind: PendingKind,
}

/// The kind of a queued request. This determines when the request can be answered, and with which reply.
pub(super) enum PendingKind {
    /// The request waits until its transaction is applied.
    Write(Create2Elements),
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
            Self::Write(_) | Self::Connect { .. } => false,
        }
    }

    /// Returns whether the request produces a transaction and must wait for it.
    pub(super) const fn needs_transaction(&self) -> bool {
        matches!(self, Self::Write(_) | Self::Connect { .. })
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
    /// If the connection has already closed, returns the number and total size of the discarded requests.
    pub fn requests(&mut self, replica: &Replica, requests: &ClientRequests, now: Now) -> Abandoned {
        let ClientRequests {
            conn,
            session,
            ids,
            frames,
            received,
        } = requests;
        let Some(key) = self.common.clients.key(*conn) else {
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
                self.admit_request(replica, requester, ids, &request, now)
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
                taken: now.mono,
                bytes: frame.bytes(),
                kind,
            };
            self.common.clients.enqueue(key, queued);
        }
        self.common.clients.note_ready(key, self.common.history.applied);
        Abandoned::default()
    }

    /// Starts handling a request according to this server's role. Returns the kind of entry to add to the connection's
    /// queue, which determines when and how the server replies.
    fn admit_request(
        &mut self,
        replica: &Replica,
        requester: Requester,
        ids: &Arc<[Id]>,
        request: &SessionRequest<'_>,
        now: Now,
    ) -> PendingKind {
        let op = OpCode::from_i32(request.op).filter(|_| needs_node(request.op, !self.duty.is_alone()));
        let Some(op) = op else {
            return PendingKind::Read {
                ids: ids.clone(),
                body: request.body.into(),
            };
        };
        match self.common.refusal(replica.tree(), op, request.body) {
            Some(Refusal::Error) => return PendingKind::Refused(ErrorCode::NotReadOnly),
            Some(Refusal::Disconnect) => return PendingKind::CutOff,
            None => {}
        }
        if self.waits_for_restore(replica.tree()) && disturbs_restore(op, request.body) {
            return PendingKind::Refused(ErrorCode::NotReadOnly);
        }
        let is_local = self.common.clients.local.handle(request.session).is_some();
        if is_local && let Some(judged) = self.judge_locally(op, request, now) {
            return judged;
        }
        let common = &mut self.common;
        match &mut self.duty {
            Duty::Looking | Duty::ReadOnly => PendingKind::Refused(ErrorCode::NotReadOnly),
            Duty::Deciding(_) | Duty::Learning(_) if op == OpCode::Sync => self.sync(requester.conn, request),
            Duty::Deciding(deciding) => deciding.write(common, replica, requester, op, request, now),
            Duty::Learning(learning) => learning.write(op, request),
        }
    }

    /// Starts handling a sync request.
    ///
    /// Before replying, this server must be sure that it has every write that was acknowledged to any client. A learner
    /// therefore forwards the sync to the leader, and a leader checks that it still has a quorum.
    fn sync(&mut self, conn: ConnId, request: &SessionRequest<'_>) -> PendingKind {
        if Request::decode(OpCode::Sync, request.body).is_err() {
            return PendingKind::Refused(ErrorCode::MarshallingError);
        }
        self.common.clients.sync(conn);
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
        if let Err(error) = deciding.learner_request(common, replica, learner, request, now) {
            deciding.refuse(common, request, error, now);
        }
    }

    /// Handles a closed connection. Drops the connection's queued requests, and returns their count and total length.
    /// Writes that this server has already turned into transactions still take effect, and [`Outputs::abandoned`] is
    /// called as each one is applied. The caller must remove the connection's watches.
    pub fn disconnected(&mut self, conn: ConnId) -> Abandoned {
        let mut abandoned = Abandoned::default();
        let Some((client, was_bound)) = self.common.clients.remove(conn) else {
            if let Some(learning) = self.duty.learning() {
                learning.disconnected(conn);
            }
            return abandoned;
        };
        let mut queued = client.queue.iter();
        if queued.any(|queued| matches!(queued.kind, PendingKind::CloseLocal)) {
            self.common.clients.local.remove(client.conn.session());
        }
        let learning = self.duty.learning();
        let is_learning = learning.is_some();
        if let Some(learning) = learning.filter(|_| was_bound) {
            learning.note_left_behind(&client);
            learning.note_departed(&self.common.clients.sessions, &client);
        }
        let counts = |kind: &PendingKind| match kind {
            PendingKind::Connect { .. } | PendingKind::EarlierWrites { .. } => false,
            // A learner counts pending writes as abandoned right away, because it will be unable to match their
            // transactions to the closed connection later. A leader or standalone server counts them when it applies
            // them.
            PendingKind::Write(_) => is_learning,
            _ => true,
        };
        let unanswered = client.queue.iter().filter(|queued| counts(&queued.kind));
        unanswered.for_each(|queued| abandoned.add(queued.bytes));
        abandoned
    }
}

impl Deciding {
    /// Turns a write from one of this server's own clients into a transaction.
    pub(super) fn write<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        replica: &Replica,
        requester: Requester,
        op: OpCode,
        request: &SessionRequest<'_>,
        now: Now,
    ) -> PendingKind {
        if self.endings.contains(request.session) {
            // An error transaction would overtake the closeSession transaction, which is not prepared yet.
            return PendingKind::Refused(ErrorCode::SessionExpired);
        }
        match self.decide(common, replica, Some(requester), op, request, now) {
            Ok(create2) => PendingKind::Write(create2),
            Err(error) => PendingKind::Refused(error),
        }
    }

    /// Creates the transaction for a request. Returns an error code if the request is rejected without creating one.
    ///
    /// For a multi, returns the positions of the create2 operations, so that the caller can include a `Stat` in their
    /// results. The transaction itself does not identify them, because a create2 in a multi is usually logged as a
    /// plain create.
    pub(super) fn decide<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        replica: &Replica,
        requester: Option<Requester>,
        op: OpCode,
        request: &SessionRequest<'_>,
        now: Now,
    ) -> Result<Create2Elements, ErrorCode> {
        let SessionRequest {
            session,
            ids,
            xid,
            body,
            ..
        } = *request;
        let is_live = common.clients.sessions.is_live(session);
        if op == OpCode::CloseSession && is_live {
            self.close_session(common, replica, session, xid, requester, now);
            return Ok(Create2Elements::default());
        }
        let request = Request::decode(op, body);
        let create2 = request.as_ref().map(Create2Elements::of).unwrap_or_default();
        let owns_nothing = |request: &Request<'_>| !makes_ephemeral(request);
        let may_write = is_live || request.as_ref().is_ok_and(owns_nothing) && self.may_be_local(common, session);
        let context = self.context(&common.history, session, xid, ids, may_write, now);
        let record = match request {
            Ok(Request::Reconfig {
                joining,
                leaving,
                new_members,
                config_id,
            }) => {
                let change = Change {
                    joining: joining.as_deref(),
                    leaving: leaving.as_deref(),
                    new_members: new_members.as_deref(),
                    config_id,
                };
                self.reconfig(&common.config, replica, &context, &change)
            }
            Ok(Request::CloseSession) => self.pending.refuse(&context, ErrorCode::SessionExpired),
            Ok(request) => self.pending.prepare(replica.tree(), &context, &request),
            // As in Java ZooKeeper, an undecodable multi produces an error transaction, whereas other undecodable
            // requests are rejected without a transaction.
            Err(_) if op == OpCode::Multi => self.pending.refuse(&context, ErrorCode::MarshallingError),
            Err(_) => return Err(ErrorCode::MarshallingError),
        };
        let history = &mut common.history;
        let len = self.propose(history, record, requester);
        if len > common.settings.record_bytes_max() {
            // Refuse the request, because its log record would be too long for any server to read back.
            history.withdraw();
            let context = RequestContext {
                session_is_live: is_live,
                ..context
            };
            let record = self.pending.refuse_last(&context, ErrorCode::BadArguments);
            history.enter(record, requester);
        }
        Ok(create2)
    }

    /// Returns whether `session` could be a live local session on some server, in which case its writes are accepted.
    ///
    /// This server can verify only its own local sessions. For a session created by another server, it trusts that
    /// server to have verified the session before forwarding the write.
    ///
    /// Returns `false` for a global session that ended recently, because a lagging learner may still forward writes for
    /// it. Those writes must be rejected, although Java ZooKeeper executes them.
    fn may_be_local<C: Connection>(&self, common: &Common<C>, session: SessionId) -> bool {
        let leading = self.leading.as_ref();
        let was_global = leading.is_some_and(|leading| leading.recently_ended.contains(session));
        let clients = &common.clients;
        if !common.config.local_sessions || was_global || clients.sessions.handle(session).is_some() {
            return false;
        }
        !common.has_made(session) || clients.local.is_live(session)
    }

    fn learner_request<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        replica: &Replica,
        learner: LearnerKey,
        request: &SessionRequest<'_>,
        now: Now,
    ) -> Result<(), ErrorCode> {
        let is_partly_restored = self.is_partly_restored(common);
        let Some(leading) = &mut self.leading else {
            return Err(ErrorCode::Unimplemented);
        };
        let SessionRequest { session, .. } = *request;
        let op = OpCode::from_i32(request.op).ok_or(ErrorCode::Unimplemented)?;
        let is_live = common.clients.sessions.is_live(session);
        match op {
            OpCode::CreateSession if self.endings.contains(session) => return Err(ErrorCode::SessionExpired),
            OpCode::CreateSession => {
                let timeout = request.body.first_chunk().ok_or(ErrorCode::MarshallingError)?;
                let timeout_ms = i32::from_be_bytes(*timeout);
                leading.owners.insert(session, Owner::Learner(learner));
                if is_live {
                    // The learner is asking to create a session that already exists. Leave the session unchanged, but
                    // still create a transaction, because the learner is waiting for one with this request's xid.
                    self.record_session(common, session, request.xid, timeout_ms, None, now);
                } else {
                    self.create_session(common, session, timeout_ms, None, now);
                }
                return Ok(());
            }
            // Accept closeSession from any learner, not just the session's recorded owner, because the client may have
            // moved to this learner since the owner was recorded.
            OpCode::CloseSession => {}
            _ if !op.is_client_request() || !op.is_write() => return Err(ErrorCode::Unimplemented),
            // The leader cannot disconnect a learner's client, so it carries out the deletes that reach it.
            _ if common.refusal(replica.tree(), op, request.body) == Some(Refusal::Error) => {
                return Err(ErrorCode::NotReadOnly);
            }
            _ if is_partly_restored && disturbs_restore(op, request.body) => {
                return Err(ErrorCode::NotReadOnly);
            }
            _ => {
                let asked_by = Owner::Learner(learner);
                if is_live && *leading.owners.entry(session).or_insert(asked_by) != asked_by {
                    return Err(ErrorCode::SessionMoved);
                }
            }
        }
        self.decide(common, replica, None, op, request, now).map(|_| ())
    }

    fn refuse<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        request: &SessionRequest<'_>,
        error: ErrorCode,
        now: Now,
    ) {
        let history = &mut common.history;
        let context = self.context(history, request.session, request.xid, request.ids, true, now);
        let record = self.pending.refuse(&context, error);
        self.propose(history, record, None);
    }

    /// Returns the zxid for the next transaction. The counter in the low 32 bits never overflows. A standalone server
    /// starts a new epoch just before the counter runs out. In an ensemble, the leader is asked to step down well
    /// before then.
    fn next_zxid(&self, history: &History) -> Zxid {
        let last = history.last_prepared;
        if last.counter() >= u32::MAX - 1 && self.leading.is_none() {
            Zxid::epoch_start(Epoch(last.epoch().0 + 1)).next()
        } else {
            last.next()
        }
    }

    pub(super) fn context<'a>(
        &self,
        history: &History,
        session: SessionId,
        cxid: Xid,
        ids: &'a [Id],
        session_is_live: bool,
        now: Now,
    ) -> RequestContext<'a> {
        RequestContext {
            session,
            cxid,
            zxid: self.next_zxid(history),
            time: now.wall,
            ids,
            session_is_live,
        }
    }

    /// Appends a new transaction to the log and marks it as in flight. Returns its length in bytes.
    pub(super) fn propose(&self, history: &mut History, record: TxnRecord, requester: Option<Requester>) -> usize {
        let next = self.next_zxid(history);
        assert_eq!(record.header.zxid, next, "transactions must be consecutive");
        history.enter(record, requester)
    }
}

// Replies to writes.

/// The positions of the create2 operations in a multi, in order.
///
/// The reply must include a `Stat` for each of these operations. The transaction does not identify them, because they
/// are usually logged as plain creates (see [`create2_txns_in_multi`](zebu_tree::Settings::create2_txns_in_multi)).
#[derive(Default)]
pub(super) struct Create2Elements(Box<[usize]>);

impl Create2Elements {
    pub(super) fn of(request: &Request<'_>) -> Self {
        let Request::Multi(multi) = request else {
            return Self::default();
        };
        let is_create2 = |op: &MultiOp<'_>| matches!(op, MultiOp::Create(create) if create.op == OpCode::Create2);
        let ops = multi.ops.iter().enumerate();
        Self(ops.filter(|(_, op)| is_create2(op)).map(|(at, _)| at).collect())
    }

    fn contains(&self, at: usize) -> bool {
        self.0.binary_search(&at).is_ok()
    }
}

/// Appends the reply to a write, built from the write's transaction and outcome.
pub(super) fn encode_reply(
    xid: Xid,
    zxid: Zxid,
    txn: &Txn,
    create2: &Create2Elements,
    outcome: &Outcome,
    out: &mut Rope,
) {
    let err = match outcome {
        Outcome::Error(code) => *code,
        // A refused multi reports its errors in the per-operation results, not in the header.
        Outcome::Done | Outcome::Stat(_) | Outcome::Multi(_) => 0,
    };
    out.reply(ReplyHeader { xid, zxid, err }, |out| {
        if err == 0 {
            encode_body(txn, create2, outcome, out);
        }
    });
}

fn encode_body(txn: &Txn, create2: &Create2Elements, outcome: &Outcome, out: &mut Rope) {
    match (txn, outcome) {
        (Txn::Multi(elements), Outcome::Multi(outcomes)) => {
            for (at, (element, outcome)) in elements.iter().zip(outcomes).enumerate() {
                encode_element(element, create2.contains(at), outcome, out);
            }
            MultiHeader::END.encode(out);
        }
        // A reconfig reply has the same format as a getData reply.
        (Txn::Reconfig { data, .. }, Outcome::Stat(stat)) => {
            out.value(ValueRef::Shared(data));
            stat.encode(out);
        }
        (Txn::Create(create), Outcome::Stat(stat)) => encode_created(create, has_stat(create), stat, out),
        (_, Outcome::Stat(stat)) => stat.encode(out),
        _ => {}
    }
}

/// Returns whether the reply to a create contains a `Stat` after the path. The reply to a plain `create` contains only
/// the path.
const fn has_stat(create: &CreateTxn) -> bool {
    !matches!(create.kind, CreateTxnKind::Create { .. })
}

fn encode_created(create: &CreateTxn, has_stat: bool, stat: &Stat, out: &mut Rope) {
    out.string(&create.path);
    if has_stat {
        stat.encode(out);
    }
}

fn encode_element(element: &Txn, is_create2: bool, outcome: &Outcome, out: &mut Rope) {
    if let Outcome::Error(code) = outcome {
        encode_multi_error(*code, out);
        return;
    }
    let header = |op: OpCode| MultiHeader {
        kind: op.code(),
        done: false,
        err: 0,
    };
    match (element, outcome) {
        // For containers and TTL nodes, clients expect the create2 result format.
        (Txn::Create(create), Outcome::Stat(stat)) if is_create2 || has_stat(create) => {
            header(OpCode::Create2).encode(out);
            encode_created(create, true, stat, out);
        }
        (element, outcome) => {
            header(element.op()).encode(out);
            encode_body(element, &Create2Elements::default(), outcome, out);
        }
    }
}
