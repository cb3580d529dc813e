//! Holds the clients while the leader changes, for a bounded time. The README explains the rules.

use alloc::vec::Vec;

use zebu_node::{ClientRequests, Host, Shortage};
use zebu_proto::{Epoch, Millis};

use crate::fault::Fault;
use crate::member::Member;
use crate::outside::{MemberRole, Outside};

/// Most output that is kept for held clients. A server with little memory keeps only as much as may wait for its log.
const WITHHELD_BYTES_MAX: usize = 64 << 20;

/// The clients that wait for the next leader.
#[derive(Debug, Default)]
pub(crate) struct Holding {
    /// When the held clients are disconnected. `None` if no clients are held.
    pub(crate) until: Option<Millis>,
    /// The epoch in which this server last served.
    epoch: Option<Epoch>,
    /// Whether the sessions belong to the link that has ended, as on Java leaders and on followers that serve observers.
    owned_by_link: bool,
    /// Until when other servers may hold their clients, whom they would lose if they were sent the whole tree.
    others_until: Option<Millis>,
    /// The requests that wait, in order; `None` while requests are carried out. They count as in flight, so the host's
    /// limits bound them.
    pub(crate) parked: Option<Vec<ClientRequests>>,
}

impl<O: Outside> Member<O> {
    /// Makes further requests and handshakes wait for the next leader, if this server will hold its clients.
    pub(crate) fn park_requests(&mut self, now: Millis) {
        if self.config.hold_clients_ms > 0 && self.ending.is_none() {
            self.holding.parked.get_or_insert_default();
            self.early_clients.leader_lost(now);
        }
    }

    /// Carries out the requests that have waited. Those of closed connections are dropped.
    pub(crate) fn unpark_requests(&mut self, out: &mut O) {
        let mut parked = self.holding.parked.take().unwrap_or_default();
        if self.has(Fault::ReordersParked) {
            parked.reverse();
        } else if self.has(Fault::RepeatsParked) {
            parked.extend_from_within(..);
        }
        let now = out.host().now();
        for mut requests in parked {
            self.requests(out, &mut requests, now);
        }
    }

    /// Holds or disconnects the clients of the role that has just ended.
    pub(crate) fn hold_clients(&mut self, out: &mut O, ended: MemberRole) {
        if self.holding.until.is_some() {
            // An attempt to take a role has failed. That does not prolong the hold.
            return;
        }
        let had_leader = !matches!(ended, MemberRole::Looking | MemberRole::ReadOnly);
        if !had_leader || self.config.hold_clients_ms == 0 || self.ending.is_some() {
            return self.disconnect_clients(out);
        }
        let now = out.host().mono();
        self.park_requests(now);
        let hold_ms = self.config.hold_clients_ms;
        self.holding.until = Some(now.plus(if self.has(Fault::HoldsTooLong) {
            2 * hold_ms
        } else {
            hold_ms
        }));
        self.holding.others_until = self.holding.until;
        self.peer.keep_history(true);
        let has_master = ended == MemberRole::Observer && self.config.observer_master_port.is_some();
        self.holding.owned_by_link = has_master || !self.room_reports.has_zebu_leader();
        let bytes_max = WITHHELD_BYTES_MAX.min(self.config.unlogged_bytes_max);
        let abandoned = out.host().read(|_, outputs| self.node.hold_clients(bytes_max, outputs));
        out.host().abandoned(abandoned);
        if self.has(Fault::ForgetsHeldWatches) {
            out.host().forget_all_watches();
        }
    }

    /// Disconnects the held clients if their time is over, or if waiting cannot help them.
    pub(crate) fn watch_hold(&mut self, out: &mut O) {
        if self
            .holding
            .others_until
            .take_if(|until| *until <= out.host().mono())
            .is_some()
        {
            self.peer.keep_history(false);
        }
        let Some(until) = self.holding.until else { return };
        let is_full = out.host().room().disk == Shortage::Exhausted;
        if out.host().mono() >= until || is_full || !self.node.may_resume_clients() {
            self.end_hold(out);
        }
    }

    /// Disconnects the held clients before the tree is replaced: their watches would miss changes, and their output may
    /// show changes that are taken back.
    pub(crate) fn end_hold_for_new_tree(&mut self, out: &mut O) {
        if !self.has(Fault::HoldsAcrossTrees) {
            self.end_hold(out);
        }
    }

    /// Disconnects the held clients if this server returns to an epoch in which their writes would now be refused.
    pub(crate) fn end_hold_if_disowned(&mut self, out: &mut O, epoch: Epoch) {
        if self.holding.epoch.replace(epoch) == Some(epoch) && self.holding.owned_by_link {
            self.end_hold(out);
        }
    }

    /// Disconnects the held clients, if there are any.
    pub(crate) fn end_hold(&mut self, out: &mut O) {
        if self.holding.until.take().is_some() {
            self.disconnect_clients(out);
        }
    }

    fn disconnect_clients(&mut self, out: &mut O) {
        let abandoned = out.host().read(|_, outputs| self.node.end_role(outputs));
        out.host().abandoned(abandoned);
        // Before the next election, this server may apply uncommitted transactions, which must not trigger watches.
        out.host().forget_all_watches();
        self.unpark_requests(out);
    }
}
