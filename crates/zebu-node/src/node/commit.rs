//! Applies transactions once they are committed, and sends the replies.

use core::cell::{RefCell, RefMut};
use core::ops::DerefMut;

use zebu_proto::client::ReplyHeader;
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{ErrorCode, Millis, OpCode, SessionId, Xid, Zxid};
use zebu_tree::{Change, Changes, Outcome, Rights, Settings, Verdict};

use super::clients::Key;
use super::closing::ENDING_TIMEOUT_MS;
use super::connect::response;
use super::deciding::Deciding;
use super::history::InFlight;
use super::hold::HoldFault;
use super::moves::is_move;
use super::reply::{RequestedOps, encode_reply};
use super::requests::{PendingKind, Requester};
use super::{Common, Duty, Node};
use crate::connection::{Answered, Close, ConnId, Connection, Outputs};
use crate::host::{Host, Progress, Stopped};
use crate::read::{After, Reader, Replica, WatchAccess, encode_refusal};
use crate::watch::WatchTable;

impl<C: Connection> Node<C> {
    /// Completes pending requests on a standalone server: logs the prepared transactions, applies the durable ones, and
    /// sends the replies. No confirmation from other servers is needed.
    ///
    /// # Errors
    /// If a fatal error, such as a disk failure, forces the server to stop.
    pub fn commit_alone<H: Host<Conn = C>>(&mut self, host: &mut H) -> Result<(), Stopped> {
        let room = host.room();
        self.limit_writes(room.shortage(), room.log_bytes);
        self.common.refuses_deletes = room.refuses_deletes;
        self.limit_multis(room.spare_memory_bytes);
        self.allow_cleanup(room.cleanup_bytes);
        if room.wants_txn {
            self.advance_zxid(host.now());
        }
        self.gather(host.mono_ns());
        if self.may_log() {
            if host.waits_for_log(&self.common.history.log) {
                // Replies to earlier writes must not wait for this batch.
                self.commit_all(host, true)?;
            }
            self.close_batch(host.mono_ns());
        }
        if let Some(last) = self.write_log(host)? {
            self.committed(last);
            self.gather(host.mono_ns());
        }
        self.commit_all(host, true)
    }

    /// Applies all committed transactions and sends the replies. `may_snapshot` says whether a snapshot may be started
    /// now, and is passed to the `Host` as [`Progress::may_snapshot`].
    ///
    /// # Errors
    /// If the host hits a fatal error while handling the progress report, and the server must stop.
    pub fn commit_all<H: Host<Conn = C>>(&mut self, host: &mut H, may_snapshot: bool) -> Result<(), Stopped> {
        while self.can_commit() {
            let before = self.applied();
            host.change(|replica, watches, outputs| {
                self.commit(replica, watches, outputs, H::APPLIED_AT_ONCE_MAX);
            });
            let applied = self.applied();
            host.applied(Progress {
                before,
                applied,
                count: self.applied_count(),
                may_snapshot,
                divergences: self.divergences(),
            })?;
            host.send_replies();
        }
        host.send_replies();
        Ok(())
    }

    /// Applies committed transactions until about `limit` nodes have changed, and answers the waiting clients. Call
    /// again while [`Node::can_commit`] returns `true`.
    ///
    /// Requests queued after a write are answered right after that write, before any later transaction is applied. Each
    /// client's requests therefore take effect in the order they were sent.
    pub fn commit(
        &mut self,
        replica: &mut Replica,
        watches: &mut WatchTable<C>,
        outputs: &mut impl Outputs<C>,
        limit: usize,
    ) {
        match self.withheld.take_if(|_| !self.common.has(HoldFault::SendsEarly)) {
            Some(mut withheld) => {
                self.commit_to(replica, watches, &mut withheld, limit);
                self.withheld = Some(withheld);
            }
            None => self.commit_to(replica, watches, outputs, limit),
        }
    }

    fn commit_to(
        &mut self,
        replica: &mut Replica,
        watches: &mut WatchTable<C>,
        outputs: &mut impl Outputs<C>,
        limit: usize,
    ) {
        while let Some(key) = self.common.clients.next_ready() {
            self.common.answer_reads(key, replica, watches, outputs);
        }
        self.common.answer_syncs(replica, watches, outputs);
        let mut left = limit;
        while left > 0
            && let Some(in_flight) = self.common.history.next_committed()
        {
            left = left.saturating_sub(changed_nodes(&in_flight.record, replica));
            self.apply(&in_flight, replica, watches, outputs);
            // Reply to `sync` requests after each transaction, so that a client's later write cannot overtake its
            // `sync`.
            self.common.answer_syncs(replica, watches, outputs);
        }
        self.common.unfinished_restore = replica.tree().unfinished_restore();
    }

    fn apply(
        &mut self,
        in_flight: &InFlight,
        replica: &mut Replica,
        watches: &mut WatchTable<C>,
        outputs: &mut impl Outputs<C>,
    ) {
        let InFlight { record, requester } = in_flight;
        let zxid = record.header.zxid;
        let common = &mut self.common;
        replica.held_reads_until = Millis(0);
        if matches!(self.duty, Duty::Looking)
            && zxid.epoch() <= common.hold.epoch
            && let Some(key) = common.clients.confirm_syncs_before(record, common.hold.epoch)
        {
            common.answer_reads(key, replica, watches, outputs);
        }
        if is_move(&record.header) {
            common.clients.handshakes.note_move(&record.header);
            common.closes.note_move(&record.header);
        }
        // In another role, nothing says that a quorum has acknowledged the transaction to the leader that made it.
        if common.clients.confirmations.is_answered_by(&record.header) && matches!(self.duty, Duty::Learning(_)) {
            common.clients.confirmed(zxid);
        }
        let requester = match &mut self.duty {
            Duty::Learning(learning) => learning.requester_of(&mut common.clients, record),
            Duty::Looking => common.clients.requester_of(record, common.hold.epoch),
            Duty::Deciding(_) | Duty::ReadOnly => *requester,
        };
        let mut notifier = WatchNotifier {
            watches: &mut *watches,
            outputs: &mut *outputs,
            zxid,
            settings: &common.settings,
            ended: common.ended_session(&self.duty, in_flight),
        };
        let marks_session = matches!(record.txn, Txn::CreateSession { timeout_ms } if timeout_ms == ENDING_TIMEOUT_MS)
            && replica.tree.session_timeout(record.header.session).is_some();
        let outcome = match &mut self.duty {
            Duty::Deciding(deciding) => deciding.pending.apply(&mut replica.tree, record, &mut notifier),
            Duty::Learning(_) | Duty::ReadOnly | Duty::Looking => replica.tree.apply(record, &mut notifier),
        };
        if !matches!(self.duty, Duty::Looking) || requester.is_some() {
            outputs.applied(record, &outcome);
        }
        common.history.applied = zxid;
        common.history.applied_count += 1;
        let digests = &mut common.history.digests;
        let verdict = match digests.counts(zxid) {
            true => replica.tree.verify(record),
            false => Verdict::Incomparable,
        };
        let is_own = matches!(self.duty, Duty::Deciding(_));
        if !is_own {
            replica.tree.note_verdict(verdict);
            digests.note_verdict(zxid, verdict);
        }
        if let Verdict::Different(divergence) = verdict {
            // The tree's digest (checksum) differs from the one recorded in the transaction. If this server created the
            // transaction, only a bug can explain that, so panic. Otherwise, record that this server's tree has
            // diverged from the leader's.
            assert!(!is_own, "the tree is not what was prepared at {}", divergence.zxid);
            digests.diverged(divergence);
        }
        if let (Duty::Learning(learning), Txn::CreateSession { timeout_ms }) = (&self.duty, &record.txn) {
            common.learn_of_session(record.header.session, *timeout_ms, learning.seen_at);
        }
        if let Txn::CreateSession { timeout_ms } = record.txn
            && let Some(handle) = common.clients.sessions.handle(record.header.session)
        {
            if !marks_session {
                handle.set_recorded_timeout(u64::try_from(timeout_ms).unwrap_or(0));
            }
            handle.set_local(false);
        }
        if marks_session {
            self.session_marked(&record.header, outputs);
        }
        if let Txn::CloseSession { .. } = record.txn {
            let asked_by = requester.map(|requester| requester.conn);
            self.session_closed(record.header.session, asked_by, outputs);
        }
        if let Some(requester) = requester {
            self.common.answer_write(requester, record, &outcome, outputs);
            self.common.answer_reads(requester.key, replica, watches, outputs);
        }
    }

    /// Removes a closed session and closes its connection. If the client requested the close on this connection, the
    /// connection stays open until the client has received the reply.
    pub(super) fn session_closed(
        &mut self,
        session: SessionId,
        asked_by: Option<ConnId>,
        outputs: &mut impl Outputs<C>,
    ) {
        let common = &mut self.common;
        match &mut self.duty {
            Duty::Deciding(Deciding {
                leading: Some(leading), ..
            }) => {
                let was_global = common.clients.sessions.handle(session).is_some();
                if was_global && common.config.local_sessions {
                    leading.recently_ended.add(session);
                }
                leading.owners.remove(&session);
                leading.moved_at.remove(&session);
                leading.postponed_moves.remove(&session);
            }
            Duty::Learning(learning) => learning.session_closed(session),
            Duty::Looking if common.has(HoldFault::KeepsEnded) => return,
            Duty::Deciding(_) | Duty::ReadOnly | Duty::Looking => {}
        }
        common.closes.forget(session);
        common.clients.session_closed(session, asked_by, outputs);
    }
}

impl<C: Connection> Common<C> {
    /// If this transaction is part of closing a session, returns that session, so that the deletion of its ephemeral
    /// nodes can be audited. Only leaders and standalone servers audit these deletions, so other roles get `None`.
    fn ended_session(&self, duty: &Duty, in_flight: &InFlight) -> Option<SessionId> {
        let InFlight { record, requester } = in_flight;
        let session = record.header.session;
        let is_closing = || {
            let handle = self.clients.sessions.handle(session);
            handle.is_some_and(|handle| handle.is_closing())
        };
        let ends = match record.txn {
            Txn::CloseSession { .. } => true,
            // A delete can also be part of closing a session. If a session has too many ephemeral nodes for one
            // closeSession transaction, they are deleted first in separate transactions with xid 0.
            Txn::Delete { .. } | Txn::Multi(_) => requester.is_none() && record.header.cxid == Xid(0) && is_closing(),
            _ => false,
        };
        (ends && matches!(duty, Duty::Deciding(_))).then_some(session)
    }

    /// Adds a session that another server created. Only the leader decides when the session expires.
    fn learn_of_session(&mut self, session: SessionId, timeout_ms: i32, now: Millis) {
        let sessions = &mut self.clients.sessions;
        if sessions.handle(session).is_none() {
            sessions.add(session, u64::try_from(timeout_ms).unwrap_or(0), now);
        }
    }

    /// Answers the `sync` requests that were waiting for transactions that have now been applied.
    fn answer_syncs(&mut self, replica: &Replica, watches: &mut WatchTable<C>, outputs: &mut impl Outputs<C>) {
        while let Some(key) = self.clients.next_synced(self.history.applied) {
            self.answer_reads(key, replica, watches, outputs);
        }
    }

    fn answer_write(
        &mut self,
        requester: Requester,
        record: &TxnRecord,
        outcome: &Outcome,
        outputs: &mut impl Outputs<C>,
    ) {
        let client = self.clients.get_mut(requester.key);
        let Some(client) = client.filter(|client| client.conn.id() == requester.conn) else {
            if let Some(bytes) = requester.bytes {
                outputs.abandoned(bytes);
            }
            return;
        };
        let Some(queued) = client.next() else { return };
        let zxid = record.header.zxid;
        let mut reply = |conn: &C, requested: &RequestedOps| {
            outputs.send(conn, |rope| {
                encode_reply(
                    conn,
                    (queued.xid, queued.op),
                    zxid,
                    &record.txn,
                    requested,
                    outcome,
                    rope,
                )
            });
            if queued.op == OpCode::CloseSession.code() {
                outputs.close(conn, Close::AfterOutput);
            }
        };
        match queued.kind {
            PendingKind::Connect { session, read_only } => {
                let conn = client.conn.clone();
                // Check that the session is still open. It may have expired while its creation was being committed.
                let handle = self.clients.sessions.handle(session);
                match handle.filter(|handle| !handle.is_closing()) {
                    Some(handle) => {
                        handle.confirm_activity(queued.received);
                        outputs.established(&conn, handle, &response(handle, read_only.map(|_| false)));
                    }
                    None => outputs.close(&conn, Close::Now),
                }
                return;
            }

            // The client has moved to another server. Close this connection so that its remaining requests cannot take
            // effect after those sent to the other server. Source: `FinalRequestProcessor`, ZOOKEEPER-710.
            PendingKind::Write(..) | PendingKind::Forwarded(_) if is_moved(&record.txn) => {
                client.has_moved = true;
                outputs.close(&client.conn, Close::Now);
            }
            PendingKind::Forwarded(write)
                if client.is_resumed && is_for_late_write(&record.txn, queued.op, &write.copy.body) =>
            {
                client.has_moved = true;
                outputs.close(&client.conn, Close::Now);
            }
            PendingKind::Write(requested, _) => reply(&client.conn, &requested),
            PendingKind::Forwarded(write) => reply(&client.conn, &write.requested),
            PendingKind::Read { .. }
            | PendingKind::Sync { .. }
            | PendingKind::Refused(_)
            | PendingKind::CutOff
            | PendingKind::CloseLocal
            | PendingKind::EarlierWrites { .. }
            | PendingKind::Unconfirmed
            | PendingKind::Dropped => {
                unreachable!("reads leave the queue before the next write")
            }
        }
        let answered = Answered {
            op: queued.op,
            is_refused: matches!(record.txn, Txn::Error { .. }),
            xid: queued.xid,
            zxid,
            received: queued.received,
            received_ns: queued.received_ns,
            taken: queued.taken,
            bytes: queued.bytes,
        };
        outputs.answered_write(&client.conn, answered, &record.txn);
    }

    /// Answers a connection's queued requests in order, and stops at the first one that must wait for a transaction.
    fn answer_reads(
        &mut self,
        key: Key,
        replica: &Replica,
        watches: &mut WatchTable<C>,
        outputs: &mut impl Outputs<C>,
    ) {
        let watches = LockedWatches(RefCell::new(watches));
        while let Some((conn, queued)) = self.clients.next_answerable(key, self.history.applied) {
            let zxid = replica.tree().last_zxid();
            let mut after = After::Open;
            match &queued.kind {
                PendingKind::Read { ids, body } => {
                    let reader = Reader {
                        conn,
                        session: conn.session(),
                        ids,
                    };
                    outputs.send(conn, |rope| {
                        after = replica.read(&watches, &reader, queued.xid, queued.op, body, rope);
                    });
                    outputs.sent_read(conn, queued.op, body);
                }
                PendingKind::Sync { body, .. } => {
                    let reader = Reader {
                        conn,
                        session: conn.session(),
                        ids: &[],
                    };
                    outputs.send(conn, |rope| {
                        after = replica.read(&watches, &reader, queued.xid, queued.op, body, rope);
                    });
                }
                PendingKind::Refused(error) => outputs.send(conn, |rope| {
                    encode_refusal(conn, queued.op, ReplyHeader::error(queued.xid, zxid, *error), rope);
                }),
                PendingKind::CutOff => after = After::Close,
                PendingKind::CloseLocal => {
                    outputs.send(conn, |rope| rope.reply(ReplyHeader::ok(queued.xid, zxid), |_| {}));
                    after = After::Close;
                }
                PendingKind::EarlierWrites { .. } => {
                    outputs.caught_up(conn);
                    continue;
                }
                PendingKind::Dropped
                | PendingKind::Write(..)
                | PendingKind::Forwarded(_)
                | PendingKind::Unconfirmed
                | PendingKind::Connect { .. } => {}
            }
            outputs.answered(
                conn,
                Answered {
                    op: queued.op,
                    is_refused: matches!(
                        queued.kind,
                        PendingKind::Refused(_) | PendingKind::CutOff | PendingKind::Dropped
                    ),
                    xid: queued.xid,
                    zxid,
                    received: queued.received,
                    received_ns: queued.received_ns,
                    taken: queued.taken,
                    bytes: queued.bytes,
                },
            );
            if after == After::Close {
                outputs.close(conn, Close::AfterOutput);
            }
            if matches!(queued.kind, PendingKind::CloseLocal) {
                let session = conn.session();
                self.clients.local.remove(session);
                self.clients.unbind(session);
            }
        }
    }
}

/// Approximate number of nodes that a transaction changes; at least 1.
fn changed_nodes(record: &TxnRecord, replica: &Replica) -> usize {
    match &record.txn {
        Txn::Multi(elements) => elements.len().max(1),
        Txn::CloseSession { .. } => 1 + replica.tree().ephemerals_of(record.header.session),
        _ => 1,
    }
}

/// Returns whether a request was refused because its session has moved to another server. For a multi request, Java
/// leaders report this error in the result of one of its operations.
pub(super) fn is_moved(txn: &Txn) -> bool {
    let is_refused = |txn: &Txn| matches!(txn, Txn::Error { err } if *err == ErrorCode::SessionMoved.code());
    match txn {
        Txn::Multi(elements) => elements.iter().any(is_refused),
        txn => is_refused(txn),
    }
}

/// Returns whether `txn` is the error that an observer master causes for a late write, and not one that the forwarded
/// request has earned. The late write may be that of an earlier connection with the same xid, so the request's own result
/// is unknown.
fn is_for_late_write(txn: &Txn, op: i32, body: &[u8]) -> bool {
    matches!(txn, Txn::Error { err } if *err == ErrorCode::MarshallingError.code())
        && !body.is_empty()
        && op != OpCode::Reconfig.code()
}

/// Notifies the clients whose watches are triggered by a transaction.
struct WatchNotifier<'a, C, O> {
    watches: &'a mut WatchTable<C>,
    outputs: &'a mut O,
    zxid: Zxid,
    settings: &'a Settings,
    /// The session that this transaction closes, if any. Each ephemeral node deleted with the session is reported to
    /// `Outputs::ephemeral_deleted` for the audit log.
    ended: Option<SessionId>,
}

impl<C: Connection, O: Outputs<C>> Changes for WatchNotifier<'_, C, O> {
    fn change(&mut self, change: Change, path: &str, acl: &Rights, parent_acl: Option<&Rights>) {
        if let Some(session) = self.ended
            && change == Change::Deleted
        {
            self.outputs.ephemeral_deleted(session, path);
        }
        self.watches
            .trigger(change, path, acl, parent_acl, self.zxid, self.settings, self.outputs);
    }
}

/// The watch table, borrowed by the node.
struct LockedWatches<'a, C>(RefCell<&'a mut WatchTable<C>>);

impl<C> WatchAccess<C> for LockedWatches<'_, C> {
    fn lock(&self) -> impl DerefMut<Target = WatchTable<C>> {
        RefMut::map(self.0.borrow_mut(), |watches| &mut **watches)
    }
}
