//! Decides which connections outlive a change of leader. The README of `zebu-member` explains the rules.
//!
//! Held connections keep their queues and watches. Transactions are applied as usual, and matched to the writes in
//! flight as on a learner, but all output is [`Withheld`].

use alloc::vec::Vec;

use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{ErrorCode, SessionId, Xid};

use super::clients::{Client, Clients};
use super::commit::is_moved;
use super::deciding::Deciding;
use super::requests::{Abandoned, PendingKind};
use super::withheld::Withheld;
use super::{Common, Duty, Node, Now, Owner};
use crate::connection::{Close, Connection, Outputs};
use crate::room::Shortage;
use crate::session::SessionTracker;

/// The xid of the transaction that records a session's move to a new connection. No client uses this xid.
const MOVE_XID: Xid = Xid(i32::MIN);

/// A rule for held connections that the simulator can break, with the `faults` cargo feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldFault {
    /// Replies and events are sent before a leader has confirmed their transactions.
    SendsEarly,
    /// A connection continues although one of its writes is not in the history.
    KeepsUncertain,
    /// A connection continues although its session has ended.
    KeepsEnded,
}

impl<C: Connection> Node<C> {
    /// Makes this server, whenever it leads, record in the history that a session has a new connection.
    pub const fn record_moves(&mut self, records_moves: bool) {
        self.common.records_moves = records_moves;
    }

    /// Injects a fault.
    #[cfg(feature = "faults")]
    pub const fn put_in(&mut self, fault: HoldFault) {
        self.common.fault = Some(fault);
    }

    /// Like [`Node::end_role`], but keeps the connections that may continue under the next leader, and at most
    /// `bytes_max` bytes of output for them.
    ///
    /// Pass no requests until the hold ends: with [`Node::resume_clients`], or with [`Node::end_role`], which must be
    /// called before the tree is replaced.
    pub fn hold_clients(&mut self, bytes_max: usize, outputs: &mut impl Outputs<C>) -> Abandoned {
        let mut abandoned = self.leave_duty(outputs);
        let is_arriving =
            |_: &Clients<C>, client: &Client<C>| client.queue.iter().any(|queued| !queued.kind.is_request());
        self.dismiss(is_arriving, Close::Now, &mut abandoned, outputs);
        self.withheld = Some(Withheld::new(bytes_max));
        abandoned
    }

    /// Returns whether clients are held, and none of their output had to be dropped.
    #[must_use]
    pub fn may_resume_clients(&self) -> bool {
        self.withheld.as_ref().is_some_and(Withheld::is_complete)
    }

    /// Sends the held clients their output, and closes the connections that cannot continue. Call this right after the
    /// next role has begun, before any read is answered.
    ///
    /// # Panics
    /// If clients are held, but [`Node::may_resume_clients`] is false.
    pub fn resume_clients(&mut self, now: Now, outputs: &mut impl Outputs<C>) -> Abandoned {
        let mut abandoned = Abandoned::default();
        let Some(withheld) = self.withheld.take() else {
            return abandoned;
        };
        assert!(withheld.is_complete(), "no client continues after a lost event");
        let keeps_ended = self.common.has(HoldFault::KeepsEnded);
        let keeps_uncertain = self.common.has(HoldFault::KeepsUncertain);
        self.dismiss(|_, client| client.has_moved, Close::Now, &mut abandoned, outputs);
        withheld.deliver(outputs);
        let must_close = |clients: &Clients<C>, client: &Client<C>| {
            let session = client.conn.session();
            let is_live = clients.sessions.is_live(session) || clients.local.is_live(session);
            let is_served = is_live && clients.is_bound(session, client.conn.id()) && !client.is_cut_off;
            let is_uncertain = client.queue.iter().any(|queued| queued.kind.needs_transaction());
            !is_served && !keeps_ended || is_uncertain && !keeps_uncertain
        };
        self.dismiss(must_close, Close::AfterOutput, &mut abandoned, outputs);
        self.take_over_clients(now);
        abandoned
    }

    /// Closes and forgets some of the held connections.
    fn dismiss(
        &mut self,
        is_dismissed: impl Fn(&Clients<C>, &Client<C>) -> bool,
        close: Close,
        abandoned: &mut Abandoned,
        outputs: &mut impl Outputs<C>,
    ) {
        let clients = &mut self.common.clients;
        let dismissed = clients.all().filter(|client| is_dismissed(clients, client));
        for conn in dismissed.map(|client| client.conn.id()).collect::<Vec<_>>() {
            if let Some((client, _)) = clients.remove(conn) {
                outputs.close(&client.conn, close);
                client.abandon(abandoned);
            }
        }
    }

    /// Enters the connections that continue into the state of the new role, and repeats their unconfirmed syncs.
    fn take_over_clients(&mut self, now: Now) {
        let clients = &mut self.common.clients;
        let mut local = SessionTracker::new(self.common.config.tick_ms);
        let mut syncs = Vec::new();
        for client in clients.all() {
            let session = client.conn.session();
            // A local session ends unless its connection continues: its last writes could no longer be awaited.
            if let Some(handle) = clients.local.handle(session) {
                handle.touch(now.mono);
                local.adopt(handle.clone());
            } else if let Duty::Deciding(deciding) = &mut self.duty {
                deciding.owned_here(session);
            }
            let queue = client.queue.iter();
            let unconfirmed = queue.filter(|queued| matches!(queued.kind, PendingKind::Sync { due: None, .. }));
            syncs.extend(unconfirmed.map(|_| (client.conn.id(), session)));
        }
        clients.local = local;
        for (conn, session) in syncs {
            clients.sync(conn);
            if let Some(learning) = self.duty.learning() {
                learning.sync(session);
            } else if let Some(leading) = self.duty.leading() {
                leading.new_syncs += 1;
            }
        }
    }
}

impl<C> Common<C> {
    pub(super) fn has(&self, fault: HoldFault) -> bool {
        cfg!(feature = "faults") && self.fault == Some(fault)
    }
}

impl Deciding {
    /// Records that a session is being resumed, with a transaction that changes nothing. The client is not answered
    /// before the transaction is committed, as with any other of its session.
    ///
    /// Only this leader knows the session's owner. Without the record, a server that still has the old connection could
    /// forward a late write to the next leader.
    pub(super) fn record_move<C: Connection>(&mut self, common: &mut Common<C>, session: SessionId, now: Now) {
        let Some(leading) = &self.leading else { return };
        let closes_old_connection = leading.owners.get(&session) == Some(&Owner::Here);
        // Clients must be able to keep their sessions while nothing can be logged.
        if common.records_moves && !closes_old_connection && common.shortage() < Shortage::Exhausted {
            let context = self.context(&common.history, session, MOVE_XID, &[], true, now);
            let record = self.pending.refuse(&context, ErrorCode::SessionMoved);
            self.propose(&mut common.history, record, None);
        }
    }
}

/// Returns whether a transaction that a connection has not asked for shows that its session has a newer connection.
pub(super) fn shows_move(record: &TxnRecord) -> bool {
    match &record.txn {
        Txn::CreateSession { .. } | Txn::CloseSession { .. } => false,
        // Any other refusal of this kind is for a late write from an older connection.
        txn => record.header.cxid == MOVE_XID || !is_moved(txn),
    }
}
