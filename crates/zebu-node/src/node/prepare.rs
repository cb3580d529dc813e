//! Turns writes into transactions, on a leader or a standalone server.

use zebu_proto::client::Request;
use zebu_proto::quorum::CloseUnlessMoved;
use zebu_proto::txn::TxnRecord;
use zebu_proto::{Epoch, ErrorCode, Id, OpCode, SessionId, Xid, Zxid};
use zebu_tree::{DecodedWrite, RequestContext};

use super::deciding::Deciding;
use super::history::History;
use super::hold::HoldFault;
use super::local::makes_ephemeral;
use super::reconfig::Change;
use super::refusal::Refusal;
use super::reply::RequestedOps;
use super::requests::{PendingKind, Requester, SessionRequest};
use super::restore::disturbs_restore;
use super::{Common, LearnerKey, Now, Owner};
use crate::connection::Connection;
use crate::read::Replica;

/// A write to decide on.
pub(super) struct Asked<'a> {
    pub(super) request: &'a SessionRequest<'a>,
    pub(super) op: OpCode,
    /// The request, if another thread has decoded it.
    pub(super) write: Option<DecodedWrite>,
}

impl Deciding {
    /// Turns a write from one of this server's own clients into a transaction.
    pub(super) fn write<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        replica: &Replica,
        requester: Requester,
        asked: Asked<'_>,
        now: Now,
    ) -> PendingKind {
        if self.endings.contains(asked.request.session) {
            // An error transaction would overtake the closeSession transaction, which is not prepared yet.
            return PendingKind::Refused(ErrorCode::SessionExpired);
        }
        // Only a server that records moves holds its clients.
        let may_repeat = common.records_moves && !common.has(HoldFault::ForgetsOwnWrites);
        let leading = self.leading.as_mut().filter(|_| may_repeat);
        let copy = leading.map(|leading| leading.copier.copy(asked.request.ids, asked.request.body));
        match self.decide(common, replica, Some(requester), asked, now) {
            Ok(requested) => PendingKind::Write(requested, copy),
            Err(error) => PendingKind::Refused(error),
        }
    }

    /// Creates the transaction for a request. Returns an error code if the request is rejected without creating one.
    ///
    /// Returns what the reply to a multi needs besides the transaction.
    pub(super) fn decide<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        replica: &Replica,
        requester: Option<Requester>,
        Asked { request, op, write }: Asked<'_>,
        now: Now,
    ) -> Result<RequestedOps, ErrorCode> {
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
            return Ok(RequestedOps::default());
        }
        let write = write.or_else(|| DecodedWrite::decode(op, body));
        let requested = write.as_ref().map(RequestedOps::of_write).unwrap_or_default();
        let write = write.filter(|_| replica.has_keeper_writes() || !requested.has_keeper_write());
        let owns_nothing = || Request::decode(op, body).is_ok_and(|request| !makes_ephemeral(&request));
        let may_write = is_live || self.may_be_local(common, session) && owns_nothing();
        let context = self.context(&common.history, session, xid, ids, may_write, now);
        let record = match write {
            Some(write) => self.pending.prepare_write(replica.tree(), &context, write),
            None => self.decide_other(common, replica, &context, op, body)?,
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
        Ok(requested)
    }

    /// Creates the transaction for a request that is no [`DecodedWrite`].
    fn decide_other<C: Connection>(
        &mut self,
        common: &Common<C>,
        replica: &Replica,
        context: &RequestContext<'_>,
        op: OpCode,
        body: &[u8],
    ) -> Result<TxnRecord, ErrorCode> {
        match Request::decode(op, body) {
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
                Ok(self.reconfig(&common.config, replica, context, &change))
            }
            Ok(Request::CloseSession) => Ok(self.pending.refuse(context, ErrorCode::SessionExpired)),
            // As in Java ZooKeeper, an undecodable multi produces an error transaction, whereas other undecodable
            // requests are rejected without a transaction. So does a multi with Keeper's writes, while they are off.
            _ if op == OpCode::Multi => Ok(self.pending.refuse(context, ErrorCode::MarshallingError)),
            Ok(_) => unreachable!("only writes are decided"),
            Err(_) => Err(ErrorCode::MarshallingError),
        }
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

    pub(super) fn learner_request<C: Connection>(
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
        let asked_by = Owner::Learner(learner);
        match op {
            OpCode::CreateSession if self.endings.contains(session) => return Err(ErrorCode::SessionExpired),
            OpCode::CreateSession => {
                let timeout = request.body.first_chunk().ok_or(ErrorCode::MarshallingError)?;
                let timeout_ms = i32::from_be_bytes(*timeout);
                leading.owners.insert(session, asked_by);
                if is_live {
                    // The learner is asking to create a session that already exists. Leave the session unchanged, but
                    // still create a transaction, because the learner is waiting for one with this request's xid.
                    self.record_session(common, session, request.xid, timeout_ms, None, now);
                } else {
                    self.create_session(common, session, timeout_ms, None, now);
                }
                let timeout_ms = u64::try_from(timeout_ms).unwrap_or(0);
                common
                    .clients
                    .sessions
                    .reported(session, asked_by, timeout_ms, now.mono);
                return Ok(());
            }
            // As in Java, a client may close its session through any server. But a connection that Java would have closed
            // in an election must not end a session that continues elsewhere.
            OpCode::CloseSession => {
                let moved_at = leading.moved_at.get(&session);
                if CloseUnlessMoved::decode(request.body).is_some_and(|close| moved_at > Some(&close.since)) {
                    return Err(ErrorCode::SessionMoved);
                }
            }
            _ if !op.is_client_request() || !op.is_write() => return Err(ErrorCode::Unimplemented),
            // This comes before all other refusals. The session's new connection may have sent the same xid, and would take
            // another error for the result of its own request.
            _ if is_live && *leading.owners.entry(session).or_insert(asked_by) != asked_by => {
                return Err(ErrorCode::SessionMoved);
            }
            // An observer master sends this in place of a late write. It must get its own error, for the same reason.
            OpCode::Multi if request.body.is_empty() => {}
            _ if op.is_keeper_write() && !replica.has_keeper_writes() => return Err(ErrorCode::Unimplemented),
            // The leader cannot disconnect a learner's client, so it carries out the deletes that reach it.
            _ if common.claim_room(replica.tree(), op, request) == Some(Refusal::Error) => {
                return Err(ErrorCode::NotReadOnly);
            }
            _ if is_partly_restored && disturbs_restore(op, request.body) => {
                return Err(ErrorCode::NotReadOnly);
            }
            _ => {}
        }
        let write = None;
        self.decide(common, replica, None, Asked { request, op, write }, now)
            .map(|_| ())
    }

    pub(super) fn refuse<C: Connection>(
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
