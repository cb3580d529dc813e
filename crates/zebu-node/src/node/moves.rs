//! Records in the history that a session has a new connection.
//!
//! Only the leader knows which server owns a session, and the next leader starts without owners. Without the record, a
//! server that still has the old connection could forward a late write to the next leader. The README of `zebu-member`
//! has the rules.

use alloc::vec::Vec;

use zebu_proto::client::MultiRequest;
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

    /// Records a move for which there was no room, because the session's client now asks a learner for a sync.
    pub fn learner_syncs(&mut self, session: SessionId, now: Now) {
        if let Duty::Deciding(deciding) = &mut self.duty {
            deciding.record_postponed_move(&mut self.common, session, now);
        }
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

    /// Records a session's move if that was postponed, and returns the transaction. Call this before each write and each
    /// sync.
    #[inline]
    pub(super) fn record_postponed_move<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        session: SessionId,
        now: Now,
    ) -> Option<Zxid> {
        let is_due = self.leading.as_mut()?.postponed_moves.remove(&session);
        is_due.then(|| self.record_move(common, session, now))
    }

    fn record_move<C: Connection>(&mut self, common: &mut Common<C>, session: SessionId, now: Now) -> Zxid {
        let context = self.context(&common.history, session, MOVE_XID, &[], true, now);
        let record = self.pending.refuse(&context, ErrorCode::SessionMoved);
        self.propose(&mut common.history, record, None);
        context.zxid
    }
}

/// Returns the body of a *claim*: the empty multi by which a connection records its move again, after the first record was
/// lost with its leader. Like any write, a claim fails if another server owns the session.
pub(super) fn claim_body() -> Vec<u8> {
    let mut body = Vec::new();
    MultiRequest { ops: Vec::new() }.encode(&mut body);
    body
}

/// Returns the xid of the claim for the `lost` move. It differs between moves, so that no connection takes the claim of
/// another one for its own.
pub(super) const fn claim_xid(lost: Zxid) -> Xid {
    let number = (lost.epoch().0 & 0x3f) << 24 | lost.counter() & 0xff_ffff;
    Xid(MOVE_XID.0 + 1 + number.cast_signed())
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
