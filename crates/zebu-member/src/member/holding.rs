//! Holds the clients while the leader changes, for a bounded time. The README explains the rules.

use alloc::vec::Vec;

use zebu_node::{ClientRequests, Host, Loss, Shortage, Stopped};
use zebu_proto::{Epoch, Millis, Zxid};

use super::Member;
use crate::fault::Fault;
use crate::outside::{Event, MemberRole, Outside};
use crate::rules::hold::Hold;

/// Most output that is kept for held clients. A server with little memory keeps only as much as may wait for its log.
const WITHHELD_BYTES_MAX: usize = 64 << 20;

/// The clients that wait for the next leader.
#[derive(Debug, Default)]
pub(super) struct Holding {
    pub(super) hold: Hold,
    /// The end of the log, while its uncommitted part is not applied yet. Until then, the tree can be read, and clients
    /// outlive the loss of that part.
    pub(super) unapplied_until: Option<Zxid>,
    /// Whether the sessions belong to the link that has ended, as on followers that serve observers.
    owned_by_link: bool,
    /// Until when other servers may hold their clients, whom they would lose if they were sent the whole tree.
    others_until: Option<Millis>,
    /// The requests that wait, in order. They count as in flight, so the host's limits bound them.
    pub(super) parked: Vec<ClientRequests>,
}

impl<O: Outside> Member<O> {
    /// Makes further requests and handshakes wait for the next leader, if this server will hold its clients.
    pub(super) fn park_requests(&mut self, now: Millis) {
        if self.config.hold_clients_ms > 0 && self.ending.is_none() {
            self.holding.hold.announce();
            self.early_clients.leader_lost(now);
        }
    }

    /// Carries out the requests that have waited, and reports what has become of the connections. Requests of closed
    /// connections are dropped.
    pub(super) fn unpark_requests(&mut self, out: &mut O) {
        self.holding.hold = Hold::None;
        self.publish_hold(out);
        let mut parked = core::mem::take(&mut self.holding.parked);
        if self.has(Fault::ReordersParked) {
            parked.reverse();
        } else if self.has(Fault::RepeatsParked) {
            parked.extend_from_within(..);
        }
        let now = out.host().now();
        for mut requests in parked {
            self.requests(out, &mut requests, now);
        }
        let report = self.node.take_hold_report();
        if report.kept > 0 || !report.lost.is_empty() {
            out.note(Event::HoldEnded(&report));
        }
    }

    /// Holds or disconnects the clients of the role that has just ended. A Java server would have served until `since`.
    pub(super) fn hold_clients(&mut self, out: &mut O, ended: MemberRole, since: Millis) {
        if self.holding.hold.since().is_some() {
            // An attempt to take a role has failed. That does not prolong the hold.
            return;
        }
        match ended {
            _ if self.ending.is_some() => return self.disconnect_clients(out, Loss::Stopping),
            MemberRole::Looking | MemberRole::ReadOnly => return self.disconnect_clients(out, Loss::NotServing),

            MemberRole::Leader | MemberRole::Follower | MemberRole::Observer => {}
        }
        if let Some(why) = self.obstacle_to_hold() {
            return self.disconnect_clients(out, why);
        }
        let now = out.host().mono();
        let sync_ms = self.contact.as_ref().map_or(0, |contact| contact.times.sync_ms);
        self.holding.hold.begin(since, self.config.hold_clients_ms, sync_ms);
        self.holding.others_until = Some(now.plus(self.config.hold_clients_ms));
        self.peer.keep_history(true);
        self.holding.owned_by_link = ended == MemberRole::Observer && self.config.observer_master_port.is_some();

        let bytes_max = WITHHELD_BYTES_MAX.min(self.config.unlogged_bytes_max);
        let abandoned = out.host().read(|_, outputs| self.node.hold_clients(bytes_max, outputs));
        out.host().abandoned(abandoned);
        if self.has(Fault::ForgetsHeldWatches) {
            out.host().forget_all_watches();
        }
    }

    /// Disconnects the held clients if their time is over, or if waiting cannot help them.
    pub(super) fn watch_hold(&mut self, out: &mut O) {
        if self
            .holding
            .others_until
            .take_if(|until| *until <= out.host().mono())
            .is_some()
        {
            self.peer.keep_history(false);
        }
        let Some(limits) = self.hold_limits() else { return };
        if out.host().room().disk == Shortage::Exhausted {
            return self.end_hold(out, Loss::DiskFull);
        }
        if !self.node.may_resume_clients() {
            return self.end_hold(out, Loss::TooMuchOutput);
        }
        if out.host().mono() >= limits.until {
            self.end_hold(out, Loss::TimeOver);
        }
    }

    /// Closes all connections but those of local sessions, which no other server can serve.
    fn close_global_sessions(&mut self, out: &mut O, why: Loss) {
        let global = self.node.connections().filter(|(_, session)| !session.is_local());
        let lost: Vec<_> = global.map(|(conn, _)| (conn, why)).collect();
        self.lose_connections(out, &lost);
    }

    /// Returns whether a new tree would cost this server clients, or a tree that a mere cut of its log would preserve.
    pub(super) fn wants_to_keep_tree(&self) -> bool {
        self.node.has_clients() || self.holding.unapplied_until > Some(self.node.applied())
    }

    /// Applies the part of the log that was left unapplied for the held clients, but nothing after `end`.
    pub(super) fn apply_log(&mut self, out: &mut O, end: Option<Zxid>) -> Result<(), Stopped> {
        if let Some(last) = self.holding.unapplied_until.take() {
            self.node.committed(end.map_or(last, |end| end.min(last)));
        }
        self.commit(out)
    }

    /// Disconnects the held clients before the tree is replaced: their watches would miss changes, and their output may
    /// show changes that are taken back.
    pub(super) fn end_hold_for_new_tree(&mut self, out: &mut O) {
        if !self.has(Fault::HoldsAcrossTrees) {
            self.end_hold(out, Loss::NewTree);
        }
        self.node.forget_closes();
    }

    /// Decides whether the held clients may continue in `epoch`, and disconnects them if not.
    pub(super) fn meet_leader(&mut self, out: &mut O, epoch: Epoch) {
        let is_same_leader = self.moves.served() == Some(epoch);
        let has_all_moves = self.moves.serve(epoch, self.duty.promise()) || self.has(Fault::TrustsAnyLeader);
        let has_master = self.peer.is_observer() && self.config.observer_master_port.is_some();
        if !has_all_moves && !self.duty.has_zebu_leader()
            || is_same_leader && (self.holding.owned_by_link || has_master)
        {
            self.end_hold(out, self.obstacle_to_hold().unwrap_or(Loss::Moved));
        }
        if !has_all_moves {
            self.close_global_sessions(out, self.obstacle_to_hold().unwrap_or(Loss::Moved));
            // A Java server that still waits for the old leader would let it end the sessions, whether they have moved or not.
            let now = out.host().mono();
            if !self.contact.as_ref().is_some_and(|contact| contact.patience.lasts(now)) {
                self.node.forget_closes();
            }
        }
        if let Some(at) = self
            .contact
            .as_ref()
            .and_then(|contact| contact.confirmations.at())
            .filter(|_| !is_same_leader)
        {
            self.node.confirm_all_activity(at);
        }
    }

    /// Returns why no connection can be held from or for the present leader, if none can.
    pub(super) fn obstacle_to_hold(&self) -> Option<Loss> {
        let is_trusted = self.duty.records_moves() || self.has(Fault::TrustsAnyLeader);
        let why = if self.duty.has_zebu_leader() {
            Loss::NotHeld
        } else {
            Loss::JavaLeader
        };
        (self.config.hold_clients_ms == 0 || !is_trusted).then_some(why)
    }

    /// Disconnects the held clients, if there are any.
    pub(super) fn end_hold(&mut self, out: &mut O, why: Loss) {
        if self.holding.hold.since().is_some() {
            self.disconnect_clients(out, why);
        }
    }

    fn disconnect_clients(&mut self, out: &mut O, why: Loss) {
        let abandoned = out.host().read(|_, outputs| self.node.end_hold(why, outputs));
        out.host().abandoned(abandoned);

        // Before the next election, this server may apply uncommitted transactions, which must not trigger watches.
        out.host().forget_all_watches();
        self.unpark_requests(out);
    }
}
