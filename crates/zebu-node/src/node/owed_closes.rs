//! Carries out a closeSession request whose connection has ended first, also under the next leader.
//!
//! A client that closes its session does not try again. Without this, its ephemeral nodes would stay for a whole timeout.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use zebu_proto::quorum::CloseUnlessMoved;
use zebu_proto::txn::TxnHeader;
use zebu_proto::{OpCode, SessionId, Xid, Zxid};

use super::clients::Key;
use super::requests::{ClientRequests, SessionRequest};
use super::{Common, Duty, Node, Now};
use crate::connection::{ConnId, Connection};
use crate::read::Replica;

/// The global sessions whose newest connection was to this server, and has ended or has sent a closeSession.
#[derive(Default)]
pub(super) struct OwedCloses(BTreeMap<SessionId, LastConnection>);

struct LastConnection {
    conn: ConnId,
    /// The place in the history at which the connection began.
    since: Zxid,
    /// The xid of its closeSession. That request can reach the node after the end of the connection.
    close: Option<Xid>,
    /// Whether a leader has been given the request since the connection ended.
    is_passed_on: bool,
}

impl OwedCloses {
    /// Drops a session that has ended or has a newer connection.
    pub(super) fn forget(&mut self, session: SessionId) {
        self.0.remove(&session);
    }

    /// Notes that the record of a move was applied.
    pub(super) fn note_move(&mut self, record: &TxnHeader) {
        if self.0.get(&record.session).is_some_and(|last| last.since < record.zxid) {
            self.forget(record.session);
        }
    }

    fn owe(&mut self, session: SessionId, conn: ConnId, xid: Xid) -> Option<&LastConnection> {
        let last = self.0.get_mut(&session).filter(|last| last.conn == conn)?;
        last.close = Some(xid);
        Some(last)
    }
}

impl<C: Connection> Common<C> {
    /// Lets a connection close its session even after it has been removed, if it is the newest one of a global session.
    pub(super) fn remember_connection(&mut self, key: Key) {
        let Some(client) = self.clients.get(key) else { return };
        let (conn, session) = (client.conn.id(), client.conn.session());
        if self.clients.is_bound(session, conn) && !client.has_moved && self.clients.sessions.is_live(session) {
            self.closes.0.entry(session).or_insert(LastConnection {
                conn,
                since: client.since,
                close: None,
                is_passed_on: false,
            });
        }
    }

    /// Prepares a connection for its eviction, or the end of its lease. Unless it has outlived a role, its closeSession would
    /// have been carried out whatever the history says about moves, and so is an unread one.
    pub(super) fn keep_right_to_close(&mut self, conn: ConnId) {
        let client = self.clients.key(conn).and_then(|key| self.clients.get_mut(key));
        if let Some(client) = client.filter(|client| client.has_moved && !client.was_held) {
            (client.has_moved, client.since) = (false, Zxid(i64::MAX));
        }
    }

    /// Remembers a closeSession request. Returns whether it is valid, and no leader has been given it.
    pub(super) fn owe_close(&mut self, conn: ConnId, session: SessionId, xid: Xid) -> bool {
        if let Some(key) = self.clients.key(conn) {
            self.remember_connection(key);
        }
        self.closes
            .owe(session, conn, xid)
            .is_some_and(|last| !last.is_passed_on)
    }
}

impl<C: Connection> Node<C> {
    /// Remembers a closeSession among requests that are not carried out now. Returns whether a leader needs to hear of one.
    pub fn note_close(&mut self, requests: &ClientRequests) -> bool {
        let mut frames = requests.frames.iter();
        let close = frames.find(|frame| frame.op == OpCode::CloseSession.code());
        close.is_some_and(|close| self.common.owe_close(requests.conn, requests.session, close.xid))
    }

    /// Returns whether anything is lost if the tree is replaced: a connection, or a closeSession request.
    #[must_use]
    pub fn has_clients(&self) -> bool {
        self.has_connections() || self.common.closes.0.values().any(|last| last.close.is_some())
    }

    /// Drops the closeSession requests, because this server may have missed a move of their sessions.
    pub fn forget_closes(&mut self) {
        self.common.closes.0.clear();
    }

    /// Gives the new leader the closeSession requests whose connections are gone. The other connections repeat their own.
    pub fn repeat_closes(&mut self, replica: &Replica, now: Now) {
        let has_returned = self.common.hold.epoch == self.common.history.begun.epoch();
        let Common { closes, clients, .. } = &mut self.common;
        // A learner that returns to its leader may not have applied the upgrade of a local session yet. The closeSession
        // of a connection that was held may still be unread.
        let is_learner = matches!(self.duty, Duty::Learning(_));
        closes.0.retain(|session, last| {
            clients.sessions.is_live(*session) || is_learner && (last.close.is_some() || has_returned)
        });
        for session in closes.0.keys().copied().collect::<Vec<_>>() {
            self.pass_close_on(replica, session, now);
        }
    }

    /// Gives the leader the closeSession request of a session without a connection, if there is one.
    pub(super) fn pass_close_on(&mut self, replica: &Replica, session: SessionId, now: Now) {
        let common = &mut self.common;
        let is_ending = common
            .clients
            .sessions
            .handle(session)
            .is_some_and(|handle| handle.is_closing());
        let is_due = common.clients.of_session(session).is_none() && !is_ending;
        let Some(last) = common.closes.0.get_mut(&session).filter(|_| is_due) else {
            return;
        };
        let Some(xid) = last.close else { return };
        last.is_passed_on = true;
        match &mut self.duty {
            Duty::Deciding(deciding) => deciding.close_session(common, replica, session, xid, None, now),
            Duty::Learning(learning) => {
                let request = SessionRequest {
                    session,
                    ids: &[],
                    xid,
                    op: OpCode::CloseSession.code(),
                    body: &CloseUnlessMoved { since: last.since }.encode(),
                };
                learning.forward(&request, request.body);
            }
            Duty::Looking | Duty::ReadOnly => {}
        }
    }
}
