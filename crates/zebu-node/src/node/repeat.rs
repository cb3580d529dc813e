//! Gives the unanswered requests of a held connection to the next leader, in their order.

use alloc::collections::VecDeque;
use alloc::sync::Arc;

use zebu_proto::{OpCode, Zxid};

use super::clients::Key;
use super::hold::{HoldFault, NextLeader};
use super::moves::{claim_body, claim_xid};
use super::prepare::Asked;
use super::requests::{Forwarded, PendingKind, Queued, Requester, SessionRequest};
use super::{Duty, Node, Now};
use crate::connection::{Connection, Outputs};
use crate::read::Replica;

impl<C: Connection> Node<C> {
    /// Repeats a connection's unconfirmed syncs, and its writes except for the first `proposed`, which the leader has.
    ///
    /// The history of an established epoch contains every earlier write that will ever take effect, and the same leader has
    /// ended the old link. So no write takes effect twice.
    pub(super) fn repeat_requests(
        &mut self,
        replica: &Replica,
        key: Key,
        mut proposed: usize,
        leader: NextLeader,
        now: Now,
        outputs: &mut impl Outputs<C>,
    ) {
        let mut queue = self.take_queue(key, leader, now, outputs);
        let Some(conn) = self.common.clients.get(key).map(|client| client.conn.clone()) else {
            return;
        };
        let is_same_leader = leader.epoch == self.common.hold.epoch;
        let mut is_cut_off = false;
        for queued in &mut queue {
            if queued.kind.needs_transaction() && proposed > 0 {
                proposed -= 1;
                continue;
            }
            let requester = Requester {
                key,
                conn: conn.id(),
                bytes: queued.kind.is_request().then_some(queued.bytes),
            };
            let request = SessionRequest {
                session: conn.session(),
                ids: &[],
                xid: queued.xid,
                op: queued.op,
                body: &[],
            };
            queued.kind = match core::mem::replace(&mut queued.kind, PendingKind::Dropped) {
                kind if is_cut_off && kind.is_request() => PendingKind::Dropped,
                PendingKind::Forwarded(write) if !self.common.has(HoldFault::KeepsUncertain) => {
                    self.common.hold.report.repeated_writes += 1;
                    let Forwarded { ids, body } = &write;
                    let request = SessionRequest { ids, body, ..request };
                    self.admit_request(replica, requester, ids, &request, None, now)
                }
                PendingKind::Sync { body, due: None } => {
                    let request = SessionRequest { body: &body, ..request };
                    self.admit_request(replica, requester, &Arc::default(), &request, None, now)
                }
                PendingKind::Claim => self.claim(replica, requester, request, now),
                // The earlier writes are in the history by now, or lost for good.
                PendingKind::EarlierWrites { .. } if !is_same_leader => {
                    PendingKind::EarlierWrites { due: Some(Zxid::ZERO) }
                }
                kind => kind,
            };
            is_cut_off |= matches!(queued.kind, PendingKind::CutOff);
        }
        let clients = &mut self.common.clients;
        if let Some(client) = clients.get_mut(key) {
            client.queue = queue;
            client.is_cut_off |= is_cut_off;
        }
        clients.note_ready(key, self.common.history.applied);
    }

    /// Takes a connection's queue. If its move was lost, a claim comes first, and reads wait for it.
    fn take_queue(
        &mut self,
        key: Key,
        leader: NextLeader,
        now: Now,
        outputs: &mut impl Outputs<C>,
    ) -> VecDeque<Queued> {
        let common = &mut self.common;
        let has_lost_move = common
            .clients
            .get(key)
            .is_some_and(|client| common.has_lost_move(client, leader));
        let Some(client) = common.clients.get_mut(key) else {
            return VecDeque::new();
        };
        let mut queue = core::mem::take(&mut client.queue);
        let conn = client.conn.clone();
        let moves = &mut common.clients.moves;
        if let Some(moved_at) = moves.get(&conn.id()).filter(|_| has_lost_move) {
            let xid = claim_xid(*moved_at);
            queue.push_front(Queued::own(xid, OpCode::Multi, PendingKind::Claim, now.mono));
            outputs.begin_catch_up(&conn);
        }
        if leader.epoch != common.hold.epoch {
            moves.remove(&conn.id());
        }
        queue
    }

    fn claim(&mut self, replica: &Replica, requester: Requester, request: SessionRequest<'_>, now: Now) -> PendingKind {
        let body = claim_body();
        let request = &SessionRequest { body: &body, ..request };
        match &mut self.duty {
            Duty::Learning(learning) => drop(learning.forward(request, request.body)),
            Duty::Deciding(deciding) => {
                let (op, write) = (OpCode::Multi, None);
                deciding.write(&mut self.common, replica, requester, Asked { request, op, write }, now);
            }
            Duty::Looking | Duty::ReadOnly => {}
        }
        PendingKind::Claim
    }
}
