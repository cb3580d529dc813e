//! Records in the history that a session has a new connection.
//!
//! Only the leader knows which server owns a session, and the next leader starts without owners. Without the record, a
//! server that still has the old connection could forward a late write to the next leader. The README of `zebu-member`
//! has the rules.

use zebu_proto::quorum::Resumption;
use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
use zebu_proto::{ErrorCode, SessionId, Xid, Zxid};

use super::commit::is_moved;
use super::deciding::Deciding;
use super::{Common, Duty, Node, Now, Owner};
use crate::connection::Connection;
use crate::room::Shortage;

/// The xid of the transaction that records a move. No client uses this xid.
const MOVE_XID: Xid = Xid(i32::MIN);

impl<C: Connection> Node<C> {
    /// Makes this server, whenever it leads, record in the history that a session has a new connection.
    pub const fn record_moves(&mut self, records_moves: bool) {
        self.common.records_moves = records_moves;
    }

    /// Records the moves for which there was no room, once there is. Returns whether this leader has then made a record of
    /// every move.
    pub fn record_postponed_moves(&mut self, now: impl FnOnce() -> Now) -> bool {
        let Duty::Deciding(deciding) = &mut self.duty else {
            return true;
        };
        let Some(leading) = deciding
            .leading
            .as_mut()
            .filter(|leading| !leading.postponed_moves.is_empty())
        else {
            return true;
        };
        if self.common.shortage() == Shortage::Exhausted {
            return false;
        }
        let now = now();
        for session in core::mem::take(&mut leading.postponed_moves) {
            deciding.record_move(&mut self.common, session, now);
        }
        true
    }
}

impl Deciding {
    /// Gives a session to a new connection on `owner`, and records that with a transaction that changes nothing.
    pub(super) fn move_session<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        session: SessionId,
        owner: Owner,
        now: Now,
    ) -> Resumption {
        let last_write = common.history.last_write_in_flight(session).unwrap_or(Zxid::ZERO);
        let mut is_recorded = common.records_moves;
        if let Some(leading) = &mut self.leading {
            leading.owners.insert(session, owner);
            leading.moved_at.insert(session, common.history.last_prepared.next());
            if is_recorded && common.shortage() == Shortage::Exhausted {
                // Clients must be able to keep their sessions while nothing can be logged.
                leading.postponed_moves.insert(session);
                is_recorded = false;
            } else if is_recorded {
                leading.postponed_moves.remove(&session);
                self.record_move(common, session, now);
            }
        }
        Resumption {
            since: common.history.last_prepared,
            last_write,
            is_recorded,
        }
    }

    fn record_move<C: Connection>(&mut self, common: &mut Common<C>, session: SessionId, now: Now) {
        let context = self.context(&common.history, session, MOVE_XID, &[], true, now);
        let record = self.pending.refuse(&context, ErrorCode::SessionMoved);
        self.propose(&mut common.history, record, None);
    }
}

/// Returns whether a transaction only records a move.
pub(super) fn is_move(header: &TxnHeader) -> bool {
    header.cxid == MOVE_XID
}

/// Returns whether a transaction that a connection has not asked for shows that its session has a newer connection.
pub(super) fn shows_move(record: &TxnRecord) -> bool {
    match &record.txn {
        Txn::CreateSession { .. } | Txn::CloseSession { .. } => false,
        // Any other refusal of this kind is for a late write from an older connection.
        txn => is_move(&record.header) || !is_moved(txn),
    }
}
