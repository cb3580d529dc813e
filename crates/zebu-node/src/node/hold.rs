//! Decides which connections outlive a change of leader. The README of `zebu-member` explains the rules.
//!
//! Held connections keep their queues and watches. Transactions are applied as usual, and matched to the writes in
//! flight as on a learner, but all output is [`Withheld`]. What is left in the queues goes to the next leader (`repeat`).

use alloc::collections::BTreeMap;

use zebu_proto::Epoch;

use super::clients::{Client, Key};
use super::hold_report::{HoldReport, Loss};
use super::moves::shows_move;
use super::requests::{Abandoned, PendingKind, answers};
use super::withheld::Withheld;
use super::{Common, Duty, Node, Now};
use crate::connection::{Close, Connection, KeeperOffer, Outputs};
use crate::read::Replica;
use crate::session::SessionTracker;

/// A rule for held connections that the simulator can break, with the `faults` cargo feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldFault {
    /// Replies and events are sent before a leader has confirmed their transactions.
    SendsEarly,
    /// A connection continues, but its writes that are not in the history are not forwarded again.
    KeepsUncertain,
    /// A connection continues although its session has ended.
    KeepsEnded,
    /// After a return to the same leader, the writes that it has already proposed are forwarded again.
    RepeatsProposed,
    /// A connection that was offered Keeper's writes continues under a leader that lacks them.
    KeepsKeeperOffer,
    /// A leader forgets on which server a session was last resumed.
    ForgetsHandshake,
    /// A leader keeps no copy of its own clients' writes, and so cannot repeat them.
    ForgetsOwnWrites,
}

/// What a server knows about the leader under which its held clients continue. That leader's history must show every move
/// since the clients were last served.
#[derive(Clone, Copy, Debug)]
pub struct NextLeader {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// Whether this server has received all that the leader has proposed. Observers receive only what is committed.
    pub has_proposals: bool,
}

/// The state of the current hold.
#[derive(Default)]
pub(super) struct Hold {
    /// The epoch in which the clients were last served.
    pub(super) epoch: Epoch,
    pub(super) report: HoldReport,
}

impl<C: Connection> Node<C> {
    /// Injects a fault.
    #[cfg(feature = "faults")]
    pub const fn put_in(&mut self, fault: HoldFault) {
        self.common.fault = Some(fault);
    }

    /// Like [`Node::end_role`], but keeps the connections that may continue under the next leader, and at most
    /// `bytes_max` bytes of output for them.
    ///
    /// Pass no requests until the hold ends: with [`Node::resume_clients`], or with [`Node::end_hold`], which must be
    /// called before the tree is replaced.
    pub fn hold_clients(&mut self, bytes_max: usize, outputs: &mut impl Outputs<C>) -> Abandoned {
        let mut abandoned = self.leave_duty(outputs);
        let history = &self.common.history;
        self.common.hold = Hold {
            epoch: history.begun.epoch(),

            report: HoldReport::default(),
        };
        let is_arriving = |kind: &PendingKind| {
            matches!(
                kind,
                PendingKind::Connect { .. } | PendingKind::EarlierWrites { due: None }
            )
        };
        let loss = |_: &Common<C>, _, client: &Client<C>| {
            let mut queue = client.queue.iter();
            queue.any(|queued| is_arriving(&queued.kind)).then_some(Loss::Handshake)
        };
        self.dismiss(loss, Close::Now, &mut abandoned, outputs);
        // The next role takes the sessions from connections with a changed timeout or an unfinished upgrade, before they
        // are dismissed.
        for key in self.common.clients.keys() {
            let clients = &self.common.clients;
            let handle = clients
                .get(key)
                .and_then(|client| clients.handle(client.conn.session()));
            let is_unrecorded = handle.is_some_and(|handle| {
                let lease = handle.lease();
                handle.is_local() || lease.timeout_ms != lease.recorded_timeout_ms
            });
            if is_unrecorded {
                self.common.remember_connection(key);
            }
        }
        self.withheld = Some(Withheld::new(bytes_max));
        abandoned
    }

    /// Returns whether clients are held, and none of their output had to be dropped.
    #[must_use]
    pub fn may_resume_clients(&self) -> bool {
        self.withheld.as_ref().is_some_and(Withheld::is_complete)
    }

    /// Like [`Node::end_role`], and counts the connections as lost.
    pub fn end_hold(&mut self, why: Loss, outputs: &mut impl Outputs<C>) -> Abandoned {
        self.common.hold.report.lose(why, self.common.clients.all().count());
        self.end_role(outputs)
    }

    /// Returns what has become of the connections in the hold that has just ended.
    pub fn take_hold_report(&mut self) -> HoldReport {
        core::mem::take(&mut self.common.hold.report)
    }

    /// Sends the held clients their output, closes the connections that cannot continue, and repeats the unanswered
    /// requests of the others. Call this right after the next role has begun, before any read is answered.
    ///
    /// # Panics
    /// If clients are held, but [`Node::may_resume_clients`] is false.
    pub fn resume_clients(
        &mut self,
        replica: &Replica,
        leader: NextLeader,
        now: Now,
        outputs: &mut impl Outputs<C>,
    ) -> Abandoned {
        let mut abandoned = Abandoned::default();
        let Some(withheld) = self.withheld.take() else {
            return abandoned;
        };
        assert!(withheld.is_complete(), "no client continues after a lost event");
        let proposed = self.common.count_proposed();
        let has_moved = |_: &Common<C>, _, client: &Client<C>| client.has_moved.then_some(Loss::Moved);
        self.dismiss(has_moved, Close::Now, &mut abandoned, outputs);
        withheld.deliver(outputs);

        let proposed_of = |key| proposed.get(&key).copied().unwrap_or(0);
        let has_keeper_writes = replica.has_keeper_writes() || self.common.has(HoldFault::KeepsKeeperOffer);
        let loss = |common: &Common<C>, key, client: &Client<C>| {
            let is_misled = client.conn.keeper_offer() == KeeperOffer::Writes && !has_keeper_writes;
            common
                .loss_of(client, proposed_of(key), leader)
                .or(is_misled.then_some(Loss::KeeperWrites))
        };
        self.dismiss(loss, Close::AfterOutput, &mut abandoned, outputs);
        self.take_over_sessions(leader, now);
        for key in self.common.clients.keys() {
            self.repeat_requests(replica, key, proposed_of(key), leader, now);
        }
        let Common { clients, hold, .. } = &mut self.common;
        hold.report.kept = clients.all().count();

        abandoned
    }

    /// Closes and forgets the held connections for which `loss` returns a reason.
    fn dismiss(
        &mut self,
        loss: impl Fn(&Common<C>, Key, &Client<C>) -> Option<Loss>,
        close: Close,
        abandoned: &mut Abandoned,
        outputs: &mut impl Outputs<C>,
    ) {
        let common = &mut self.common;
        for key in common.clients.keys() {
            let client = common.clients.get(key);
            let lost = client.and_then(|client| Some((client.conn.id(), loss(common, key, client)?)));
            let Some((conn, why)) = lost else { continue };
            common.remember_connection(key);
            if let Some((client, _)) = common.clients.remove(conn) {
                outputs.close(&client.conn, close);
                client.abandon(abandoned);
                common.hold.report.lose(why, 1);
            }
        }
    }

    /// Enters the sessions of the connections that continue into the state of the new role.
    fn take_over_sessions(&mut self, leader: NextLeader, now: Now) {
        let Common {
            clients, hold, config, ..
        } = &mut self.common;
        let mut local = SessionTracker::new(config.tick_ms);
        // Under the same leader, the last writes of a closed connection could still take effect, and could no longer be
        // awaited. So a local session then ends unless its connection continues.
        let continues = |session| leader.epoch != hold.epoch || clients.of_session(session).is_some();
        for handle in clients.local.page(None, usize::MAX) {
            if !handle.is_closing() && continues(handle.id()) {
                handle.touch(now.mono);
                local.adopt(handle.clone());
            }
        }
        if let Duty::Deciding(deciding) = &mut self.duty {
            let sessions = clients.all().map(|client| client.conn.session());
            let global = sessions.filter(|session| local.handle(*session).is_none());
            global.for_each(|session| deciding.owned_here(session));
        }
        clients.local = local;
    }
}

impl<C: Connection> Common<C> {
    /// Returns how many of the first writes of each connection the leader has proposed, but not committed yet. That happens
    /// only after a return to the same leader: it ends the old link before it sends its history on the new one.
    fn count_proposed(&mut self) -> BTreeMap<Key, usize> {
        let mut proposed = BTreeMap::new();
        if self.has(HoldFault::RepeatsProposed) {
            return proposed;
        }
        // The position in each connection's queue after its last proposed write.
        let mut positions = BTreeMap::new();
        for record in self.history.in_flight.iter().map(|in_flight| &in_flight.record) {
            let Some((key, client)) = self.clients.of_session_since(&record.header) else {
                continue;
            };
            let position: &mut usize = positions.entry(key).or_default();
            let rest = client.queue.range(*position..).enumerate();
            let mut waiting = rest.filter(|(_, queued)| queued.kind.waits_for_leader());
            match waiting.next() {
                Some((skipped, queued))
                    if queued.kind.needs_transaction()
                        && record.header.zxid.epoch() <= self.hold.epoch
                        && answers(record, queued.xid, queued.op) =>
                {
                    *position += skipped + 1;
                    *proposed.entry(key).or_default() += 1;
                }
                _ => client.has_moved |= shows_move(record),
            }
        }
        proposed
    }

    /// Returns why a connection cannot continue, if it cannot. The leader has `proposed` of its writes.
    fn loss_of(&self, client: &Client<C>, proposed: usize, leader: NextLeader) -> Option<Loss> {
        let (clients, session) = (&self.clients, client.conn.session());
        let is_same_leader = leader.epoch == self.hold.epoch;
        let is_live = clients.handle(session).is_some_and(|handle| !handle.is_closing());
        let is_served = is_live && clients.is_bound(session, client.conn.id()) && !client.is_cut_off;
        if !is_served && !self.has(HoldFault::KeepsEnded) {
            return Some(Loss::Ended);
        }

        let may_repeat = leader.has_proposals || !is_same_leader;
        let writes = client.queue.iter().filter(|queued| queued.kind.needs_transaction());
        let is_stuck = |kind: &PendingKind| match kind {
            PendingKind::Forwarded(_) => !may_repeat,
            PendingKind::Write(_, copy) => copy.is_none(),
            _ => true,
        };
        let mut lost = writes.skip(proposed);
        lost.any(|queued| is_stuck(&queued.kind))
            .then_some(Loss::UnknownOutcome)
    }
}

impl<C> Common<C> {
    pub(super) fn has(&self, fault: HoldFault) -> bool {
        cfg!(feature = "faults") && self.fault == Some(fault)
    }
}
