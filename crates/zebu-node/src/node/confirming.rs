//! Confirms that this server has every write that was acknowledged before a read arrived (`linearizableReads`).
//!
//! A connection that [asks](crate::ReadGate) gets a [`PendingKind::Unconfirmed`] at the end of its queue, and passes no
//! further request until that entry is gone. The README of `zebu-member` explains why a confirmation is proof.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use zebu_proto::client::MultiRequest;
use zebu_proto::txn::TxnHeader;
use zebu_proto::{Millis, OpCode, SessionId, Xid, Zxid};

use super::clients::{Clients, Key, Syncer};

use super::requests::{PendingKind, Queued, SessionRequest};
use super::{Duty, Node};
use crate::connection::Connection;

/// How a server finds out that it is up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfirmBy {
    /// A sync. The leader must be one that asks a quorum before it answers.
    Sync,
    /// An empty multi, which any leader commits through a quorum. Only for learners.
    Transaction,
}

/// The connections whose reads wait for a confirmation. Each connection is in at most one set.
#[derive(Default)]
pub(super) struct Confirmations {
    /// The connections that have asked since the confirmation in flight began. They need the next one.
    waiting: BTreeSet<Key>,
    /// The connections that the confirmation in flight is for; `None` if none is in flight.
    covered: Option<BTreeSet<Key>>,
    /// The session and the xid of the last empty multi in this role.
    last_txn: Option<(SessionId, Xid)>,
}

impl Confirmations {
    /// Forgets a connection that has ended.
    pub(super) fn remove(&mut self, key: Key) {
        self.waiting.remove(&key);
        if let Some(covered) = &mut self.covered {
            covered.remove(&key);
        }
    }

    /// Gives up the confirmation that the previous role has begun. Its connections need a new one.
    pub(super) fn begin_role(&mut self) {
        self.waiting.extend(self.covered.take().into_iter().flatten());
        self.last_txn = None;
    }

    /// Returns whether a transaction is the confirmation in flight.
    #[inline]
    pub(super) fn is_answered_by(&self, header: &TxnHeader) -> bool {
        self.last_txn == Some((header.session, header.cxid))
    }
}

impl<C: Connection> Clients<C> {
    /// Makes a connection wait for a confirmation that has not begun yet.
    pub(super) fn await_confirmation(&mut self, key: Key, now: Millis) {
        self.enqueue(key, Queued::own(Xid(0), OpCode::Sync, PendingKind::Unconfirmed, now));
        self.confirmations.waiting.insert(key);
    }

    /// Ends the confirmation in flight. Its connections continue once `due` is applied.
    pub(super) fn confirmed(&mut self, due: Zxid) {
        for key in self.confirmations.covered.take().into_iter().flatten() {
            let last = self.get_mut(key).and_then(|client| client.queue.back_mut());
            let last = last.filter(|last| matches!(last.kind, PendingKind::Unconfirmed));
            let last = last.expect("a connection passes no request while it waits for a confirmation");
            last.kind = PendingKind::EarlierWrites { due: Some(due) };
            self.await_transaction(key, due);
        }
    }
}

impl<C: Connection> Node<C> {
    /// Returns whether [`Node::confirm_reads`] has work to do: reads wait, and no confirmation is in flight.
    #[inline]
    #[must_use]
    pub fn is_confirmation_due(&self) -> bool {
        let Confirmations { waiting, covered, .. } = &self.common.clients.confirmations;
        !waiting.is_empty() && covered.is_none() && matches!(self.duty, Duty::Deciding(_) | Duty::Learning(_))
    }

    /// Begins one confirmation for all waiting reads. It leaves with the other syncs or forwarded requests.
    ///
    /// # Panics
    /// If none [is due](Node::is_confirmation_due), or a leader is to confirm by a transaction.
    pub fn confirm_reads(&mut self, by: ConfirmBy) {
        assert!(self.is_confirmation_due(), "one confirmation is in flight at a time");
        let common = &mut self.common;
        let confirmations = &mut common.clients.confirmations;
        confirmations.covered = Some(core::mem::take(&mut confirmations.waiting));
        if by == ConfirmBy::Sync {
            common.clients.sync(Syncer::Reads);
            if let Some(learning) = self.duty.learning() {
                learning.sync(SessionId::NONE);
            } else if let Some(leading) = self.duty.leading() {
                leading.new_syncs += 1;
            }
            return;
        }
        // The session is never created. Its id only keeps this transaction apart from those of other servers and roles.
        let (session, xid) = match confirmations.last_txn {
            Some((session, last)) if last.0 < i32::MAX => (session, Xid(last.0 + 1)),
            _ => (common.take_session_id(), Xid(1)),
        };
        common.clients.confirmations.last_txn = Some((session, xid));
        let mut body = Vec::new();
        MultiRequest { ops: Vec::new() }.encode(&mut body);
        let request = SessionRequest {
            session,
            ids: &[],
            xid,
            op: OpCode::Multi.code(),
            body: &body,
        };
        let learning = self.duty.learning().expect("a leader confirms by a sync");
        learning.forward(&request, request.body);
    }

    /// Injects a fault: the confirmation in flight also counts for the reads that have arrived after it began.
    #[cfg(feature = "faults")]
    pub fn share_earlier_confirmation(&mut self) {
        let Confirmations { waiting, covered, .. } = &mut self.common.clients.confirmations;
        if let Some(covered) = covered {
            covered.append(waiting);
        }
    }
}
