//! Request handling on followers and observers. These servers forward client writes to the leader, then match the
//! leader's proposals to the waiting clients.
//!
//! Source: `FollowerRequestProcessor`, `ObserverRequestProcessor`, `CommitProcessor`, `LearnerSessionTracker`.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_proto::jute::{DecodeError, Write as _};
use zebu_proto::quorum::{LearnerMessage, Resumption};
use zebu_proto::txn::TxnRecord;
use zebu_proto::{Id, Millis, OpCode, SessionId, Xid, Zxid};

use super::clients::{Client, Clients};
use super::connect::refuse;
use super::forwarded::for_any_leader;
use super::requests::{Forwarded, PendingKind, Requester, SessionRequest, answers};
use super::{Duty, LearnerKey, Node, Now, Owner, PendingConnect};
use crate::arena::Arena;
use crate::connection::{Close, ConnId, Connection, Outputs};
use crate::read::Replica;
use crate::session::SessionTracker;

/// The leader's reply to a learner that asks whether a session exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Revalidation {
    /// The session does not exist.
    Expired,
    /// The session exists, and the transactions of its earlier connections have arrived before this reply.
    Valid,
    /// The session exists, and its new connection begins at this place in the history.
    Resumed(Resumption),
}

/// A reconnected client waiting for the leader to confirm its session.
struct Revalidating<C> {
    conn: C,
    timeout_ms: i32,
    read_only: Option<bool>,
}

/// Clients waiting for the leader to confirm their sessions, indexed by session and by connection.
struct Revalidations<C> {
    waiting: BTreeMap<SessionId, Revalidating<C>>,
    sessions: BTreeMap<ConnId, SessionId>,
}

impl<C: Connection> Revalidations<C> {
    const fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            sessions: BTreeMap::new(),
        }
    }

    fn insert(&mut self, session: SessionId, client: Revalidating<C>) {
        self.sessions.insert(client.conn.id(), session);
        self.waiting.insert(session, client);
    }

    fn remove(&mut self, session: SessionId) -> Option<Revalidating<C>> {
        let client = self.waiting.remove(&session)?;
        self.sessions.remove(&client.conn.id());
        Some(client)
    }

    fn disconnected(&mut self, conn: ConnId) {
        if let Some(session) = self.sessions.remove(&conn) {
            self.waiting.remove(&session);
        }
    }

    /// Returns all waiting connections.
    fn connections(&self) -> impl Iterator<Item = &C> {
        self.waiting.values().map(|client| &client.conn)
    }
}

/// State specific to learners.
pub(super) struct Learning<C> {
    /// Messages to send to the leader, in order.
    forwards: Vec<LearnerMessage<Bytes>>,
    /// Memory for the bodies of forwarded requests.
    bodies: Arena,
    /// The client identities sent with the last forwarded request. Cached to save an allocation, because the next
    /// request usually has the same identities.
    last_ids: Arc<[Id]>,
    /// For each session, the xid and opcode of every forwarded write that is still in flight from a closed connection.
    /// The leader preserves request order, so these writes complete before any that this server forwards for the
    /// session later.
    left_behind: BTreeMap<SessionId, VecDeque<(Xid, i32)>>,
    /// Reconnected clients waiting for the leader to confirm their sessions.
    revalidating: Revalidations<C>,
    /// Tracks which server each client last connected to: this server or one of its observers. Only sessions that were
    /// resumed here, or that an observer has asked about, are tracked.
    owners: BTreeMap<SessionId, Owner>,
    /// Time up to which client activity has been reported to the leader.
    reported_until: Millis,
    /// Sessions whose clients have disconnected, but whose latest activity has not been reported to the leader yet.
    /// Each entry includes the session timeout in milliseconds.
    departed: Vec<(SessionId, u64)>,
    /// The timeout of each session that the leader was asked to create, until its transaction is applied.
    creating: BTreeMap<SessionId, i32>,
    /// Time of the last connect request.
    pub(super) seen_at: Millis,
}

/// Most reports of active sessions that a learner makes within the shortest session timeout, or within two ticks.
const ACTIVITY_REPORTS_MAX: u64 = 32;

impl<C: Connection> Learning<C> {
    pub(super) fn new(now: Millis) -> Self {
        Self {
            forwards: Vec::new(),
            bodies: Arena::default(),
            last_ids: Arc::default(),
            left_behind: BTreeMap::new(),
            revalidating: Revalidations::new(),
            owners: BTreeMap::new(),
            reported_until: Millis(0),
            departed: Vec::new(),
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
        match for_any_leader(op, request.body, replica.has_keeper_writes()) {
            Ok(body) => PendingKind::Forwarded(self.forward(request, &body)),
            Err(error) => PendingKind::Refused(error),
        }
    }

    /// Forwards a client's request to the leader.
    pub(super) fn forward(&mut self, request: &SessionRequest<'_>, body: &[u8]) -> Forwarded {
        if *self.last_ids != *request.ids {
            self.last_ids = request.ids.into();
        }
        let (ids, body) = (self.last_ids.clone(), self.bodies.copy(body));
        self.forwards.push(LearnerMessage::Request {
            session: request.session,
            cxid: request.xid,
            op: request.op,
            body: body.clone(),
            authinfo: Some(ids.clone()),
        });
        Forwarded { ids, body }
    }

    /// Asks the leader whether a reconnecting client's session exists. The client's handshake is on hold until the
    /// leader replies.
    pub(super) fn revalidate(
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
        let waiting = Revalidating {
            conn: conn.clone(),
            timeout_ms,
            read_only: request.read_only,
        };
        self.revalidating.insert(session, waiting);
        // An observer may have held the previous connection, without this server's knowledge.
        if self.owners.contains_key(&session) || clients.sessions.handle(session).is_some() {
            self.owners.insert(session, Owner::Here);
        }
        self.forwards.push(LearnerMessage::Revalidate { session, timeout_ms });
    }

    /// Closes a session's existing connection to this server, because the client has reconnected here or to another
    /// server. Remembers the writes that were still in flight on that connection.
    pub(super) fn leave(&mut self, clients: &mut Clients<C>, session: SessionId, outputs: &mut impl Outputs<C>) {
        if let Some(client) = clients.unbind(session) {
            outputs.close(&client.conn, Close::Now);
            self.note_left_behind(client);
        }
        if let Some(before) = self.revalidating.remove(session) {
            outputs.close(&before.conn, Close::Now);
        }
    }

    /// Remembers the writes that a disconnecting client has in flight.
    pub(super) fn note_left_behind(&mut self, client: &Client<C>) {
        let writes = client.queue.iter();
        let mut writes = writes
            .filter(|queued| matches!(queued.kind, PendingKind::Forwarded(_) | PendingKind::Claim))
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

    /// Remembers a disconnecting client's recent activity until it can be reported to the leader. Otherwise the leader
    /// would count the session's timeout from an earlier report, and expire the session too soon.
    pub(super) fn note_departed(&mut self, sessions: &SessionTracker, client: &Client<C>) {
        let Some(handle) = sessions.handle(client.conn.session()) else {
            return;
        };
        if handle.touched() >= self.reported_until || !client.queue.is_empty() {
            self.departed.push((handle.id(), handle.timeout_ms()));
        }
    }

    /// Removes a closed connection from the set of connections that are waiting for session revalidation, if it is
    /// there.
    pub(super) fn disconnected(&mut self, conn: ConnId) {
        self.revalidating.disconnected(conn);
    }

    /// Returns all connections that are waiting for the leader to confirm their sessions.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &C> {
        self.revalidating.connections()
    }

    pub(super) fn session_closed(&mut self, session: SessionId) {
        self.owners.remove(&session);
        self.left_behind.remove(&session);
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
    pub(super) fn requester_of(&mut self, clients: &mut Clients<C>, record: &TxnRecord) -> Option<Requester> {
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

    /// Returns the sessions whose handshakes wait for the leader, which already counts their timeouts.
    fn arriving(&self) -> impl Iterator<Item = (SessionId, u64)> {
        let resuming = self.revalidating.waiting.iter();
        let all = resuming
            .map(|(session, client)| (session, &client.timeout_ms))
            .chain(&self.creating);
        all.map(|(session, timeout_ms)| (*session, u64::try_from(*timeout_ms).unwrap_or(0)))
    }

    /// Begins a report of active sessions for the leader, or returns `None` if the previous report is too recent.
    ///
    /// Returns the time of the previous report, and the session id and timeout of each client that was active after
    /// that time but has since disconnected. The caller adds the clients that are still connected.
    fn next_report(&mut self, now: Millis, interval_ms: u64) -> Option<(Millis, Vec<(SessionId, u64)>)> {
        let is_due = now.since(self.reported_until) >= interval_ms;
        is_due.then(|| {
            let since = core::mem::replace(&mut self.reported_until, now);
            (since, core::mem::take(&mut self.departed))
        })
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

    /// Handles the leader's reply to REVALIDATE.
    pub fn revalidated(&mut self, session: SessionId, reply: Revalidation, now: Now, outputs: &mut impl Outputs<C>) {
        let Some(learning) = self.duty.learning() else { return };
        // Ignore the leader's reply if the client has since disconnected or moved to an observer.
        let Some(waiting) = learning.revalidating.remove(session) else {
            return;
        };
        // A Java leader confirms a session that an earlier leader had begun to end.
        let known = self.common.clients.sessions.handle(session);
        if reply == Revalidation::Expired || known.is_some_and(|handle| handle.is_closing()) {
            return refuse(&waiting.conn, waiting.read_only, false, outputs);
        }
        let timeout_ms = u64::try_from(waiting.timeout_ms).unwrap_or(0);
        // Renew the session. If its createSession transaction has not been applied here yet, add the session instead.
        let sessions = &mut self.common.clients.sessions;
        let renewed = sessions.renew(session, timeout_ms, now.mono);
        let handle = renewed.unwrap_or_else(|| sessions.add(session, timeout_ms, now.mono));
        let read_only = waiting.read_only.map(|_| false);
        let resumption = match reply {
            Revalidation::Resumed(resumption) => Some(resumption),
            Revalidation::Expired | Revalidation::Valid => None,
        };
        if resumption.is_some() {
            // The zxid in the resumption already separates the writes of earlier connections from this one's.
            learning.left_behind.remove(&session);
        }
        self.common
            .resume(&waiting.conn, &handle, read_only, resumption, Some(learning), outputs);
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

    /// Returns the sessions to report in the reply to a leader's ping, with their timeouts in milliseconds.
    ///
    /// A session is included if its client has been active since the last report, or is waiting for a reply. If
    /// the last report is more than `pause_ms` ago, the sessions that were active then are included too: after a pause of
    /// this process, what their clients have sent may still be unread.
    ///
    /// Returns no sessions if the last report was less than an eighth of a tick ago. This avoids scanning all clients
    /// on every ping: besides pinging every half tick, the leader also pings for each sync request.
    pub fn active_sessions(&mut self, now: Millis, pause_ms: u64) -> impl Iterator<Item = (SessionId, u64)> + '_ {
        let config = &self.common.config;
        let period_ms = (2 * config.tick_ms).min(config.session_timeout_ms_min.unsigned_abs().into());
        let report = self
            .duty
            .learning()
            .and_then(|learning| learning.next_report(now, period_ms / ACTIVITY_REPORTS_MAX));
        let learning = self.duty.learning().filter(|_| report.is_some());
        let arriving = learning.into_iter().flat_map(|learning| learning.arriving());
        let clients = &self.common.clients;
        let known = report.into_iter().flat_map(move |(since, departed)| {
            let connected = clients.all().filter_map(move |client| {
                let handle = clients.sessions.handle(client.conn.session())?;
                let may_be_unread = now.since(since) > pause_ms && handle.is_in_doubt(handle.touched(), since, now);
                let is_active = handle.touched() >= since || may_be_unread || !client.queue.is_empty();
                is_active.then(|| (handle.id(), handle.timeout_ms()))
            });
            let is_open = |(session, _): &(SessionId, u64)| clients.sessions.handle(*session).is_some();
            connected.chain(departed.into_iter().filter(is_open))
        });
        known.chain(arriving)
    }

    /// Returns the time up to which [`Node::active_sessions`] has reported the activity of sessions.
    #[must_use]
    pub const fn activity_reported_until(&self) -> Millis {
        match &self.duty {
            Duty::Learning(learning) => learning.reported_until,
            _ => Millis(0),
        }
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
