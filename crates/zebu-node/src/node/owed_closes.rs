//! Carries out a closeSession request under the next leader if its connection has not lasted that long.
//!
//! A client that closes its session does not try again. Without this, its ephemeral nodes would stay for a whole timeout.

use alloc::collections::BTreeMap;

use zebu_proto::quorum::CloseUnlessMoved;
use zebu_proto::txn::TxnHeader;
use zebu_proto::{OpCode, SessionId, Xid, Zxid};

use super::clients::Key;
use super::requests::{ClientRequests, SessionRequest};
use super::{Common, Duty, Node, Now};
use crate::connection::Connection;
use crate::read::Replica;

/// The closeSession requests that this server has received and not applied, each with its xid and the place in the history
/// at which its connection began.
#[derive(Default)]
pub(super) struct OwedCloses(BTreeMap<SessionId, (Xid, Zxid)>);

impl OwedCloses {
    /// Drops the request of a session that has ended or has a newer connection.
    pub(super) fn forget(&mut self, session: SessionId) {
        self.0.remove(&session);
    }

    /// Notes that the record of a move was applied.
    pub(super) fn note_move(&mut self, record: &TxnHeader) {
        if self
            .0
            .get(&record.session)
            .is_some_and(|(_, since)| *since < record.zxid)
        {
            self.forget(record.session);
        }
    }
}

impl<C: Connection> Common<C> {
    /// Remembers a closeSession request from the newest connection of a global session.
    pub(super) fn owe_close(&mut self, key: Key, session: SessionId, xid: Xid) {
        if let Some((bound, client)) = self.clients.of_session(session)
            && bound == key
            && !client.has_moved
            && self.clients.sessions.is_live(session)
        {
            self.closes.0.insert(session, (xid, client.since));
        }
    }
}

impl<C: Connection> Node<C> {
    /// Remembers a closeSession among requests that have to wait for the next leader.
    pub fn note_parked(&mut self, requests: &ClientRequests) {
        if let Some(close) = requests
            .frames
            .iter()
            .find(|frame| frame.op == OpCode::CloseSession.code())
            && let Some(key) = self.common.clients.key(requests.conn)
        {
            self.common.owe_close(key, requests.session, close.xid);
        }
    }

    /// Returns whether anything is lost if the tree is replaced: a connection, or a closeSession request.
    #[must_use]
    pub fn has_clients(&self) -> bool {
        self.has_connections() || !self.common.closes.0.is_empty()
    }

    /// Drops the closeSession requests, because this server may have missed a move of their sessions.
    pub fn forget_closes(&mut self) {
        self.common.closes.0.clear();
    }

    /// Gives the new leader the closeSession requests whose connections are gone. The other connections repeat their own.
    pub fn repeat_closes(&mut self, replica: &Replica, now: Now) {
        let common = &mut self.common;
        common
            .closes
            .0
            .retain(|session, _| common.clients.sessions.is_live(*session));
        for (session, (xid, since)) in common.closes.0.clone() {
            match &mut self.duty {
                _ if common.clients.of_session(session).is_some() => {}
                Duty::Deciding(deciding) => deciding.close_session(common, replica, session, xid, None, now),
                Duty::Learning(learning) => {
                    let request = SessionRequest {
                        session,
                        ids: &[],
                        xid,
                        op: OpCode::CloseSession.code(),
                        body: &CloseUnlessMoved { since }.encode(),
                    };
                    learning.forward(&request, request.body);
                }
                Duty::Looking | Duty::ReadOnly => {}
            }
        }
    }
}
