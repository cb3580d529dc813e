//! Holds the clients while the leader changes, for a bounded time. The README explains the rules.

use alloc::vec::Vec;

use zebu_node::{ClientRequests, Host, Loss, SessionHandle, Shortage, Stopped};
use zebu_proto::{Epoch, Millis, Zxid};

use crate::fault::Fault;
use crate::member::{Duty, Member};
use crate::outside::{Event, MemberRole, Outside};

/// Most output that is kept for held clients. A server with little memory keeps only as much as may wait for its log.
const WITHHELD_BYTES_MAX: usize = 64 << 20;
/// The Java client sleeps for up to this time before it tries another server.
const CLIENT_SLEEP_MS: u64 = 1000;

/// The clients that wait for the next leader.
#[derive(Debug, Default)]
pub(crate) struct Holding {
    /// `None` if no clients are held.
    hold: Option<Hold>,
    /// The end of the log, while its uncommitted part is not applied yet. Until then, the tree can be read, and clients
    /// outlive the loss of that part.
    pub(crate) unapplied_until: Option<Zxid>,
    /// Whether the sessions belong to the link that has ended, as on Java leaders and on followers that serve observers.
    owned_by_link: bool,
    /// Until when other servers may hold their clients, whom they would lose if they were sent the whole tree.
    others_until: Option<Millis>,
    /// The requests that wait, in order; `None` while requests are carried out. They count as in flight, so the host's
    /// limits bound them.
    pub(crate) parked: Option<Vec<ClientRequests>>,
}

#[derive(Clone, Copy, Debug)]
struct Hold {
    /// When a Java server would have closed the connections. All limits count from this time.
    since: Millis,
    /// Whether the leader has asked for the change. Nobody then counts the sessions' timeouts.
    is_planned: bool,
    /// Whether the previous leader had terms, and so gives grace.
    has_grace: bool,
    /// Whether the next leader was known at the last check.
    has_leader: bool,
    /// When the next limit is reached.
    check_at: Millis,
}

impl Hold {
    /// Returns when a client must try another server, because its session may be running out under a leader that this
    /// server does not reach. Until a leader is known, the client keeps a third of its timeout for that.
    fn end_for(self, session: &SessionHandle) -> Option<Millis> {
        let timeout_ms = session.timeout_ms();
        let least_ms = if self.has_grace { timeout_ms / 10 } else { 0 };
        let wait_ms = match self.has_leader {
            _ if session.is_local() => return None,
            true if self.is_planned => return None,
            true => timeout_ms / 2,
            false => (timeout_ms / 3).saturating_sub(CLIENT_SLEEP_MS).max(least_ms),
        };
        Some(self.since.plus(wait_ms))
    }
}

impl Holding {
    pub(crate) fn deadline(&self) -> Option<Millis> {
        self.hold.map(|hold| hold.check_at)
    }

    /// Returns when a Java server would have closed the connections, if clients are held.
    pub(crate) fn since(&self) -> Option<Millis> {
        self.hold.map(|hold| hold.since)
    }
}

impl<O: Outside> Member<O> {
    /// Makes further requests and handshakes wait for the next leader, if this server will hold its clients.
    pub(crate) fn park_requests(&mut self, now: Millis) {
        if self.config.hold_clients_ms > 0 && self.ending.is_none() {
            self.holding.parked.get_or_insert_default();
            self.early_clients.leader_lost(now);
        }
    }

    /// Carries out the requests that have waited, and reports what has become of the connections. Requests of closed
    /// connections are dropped.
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
        let report = self.node.take_hold_report();
        if report.kept > 0 || !report.lost.is_empty() {
            out.note(Event::HoldEnded(&report));
        }
    }

    /// Holds or disconnects the clients of the role that has just ended. A Java server would have served until `since`.
    pub(crate) fn hold_clients(&mut self, out: &mut O, ended: MemberRole, since: Millis) {
        if self.holding.hold.is_some() {
            // An attempt to take a role has failed. That does not prolong the hold.
            return;
        }
        match ended {
            _ if self.ending.is_some() => return self.disconnect_clients(out, Loss::Stopping),
            MemberRole::Looking | MemberRole::ReadOnly => return self.disconnect_clients(out, Loss::NotServing),
            _ if self.config.hold_clients_ms == 0 => return self.disconnect_clients(out, Loss::NotHeld),
            MemberRole::Leader | MemberRole::Follower | MemberRole::Observer => {}
        }
        let now = out.host().mono();
        let is_planned = self.holding.parked.is_some();
        self.park_requests(now);
        self.holding.hold = Some(Hold {
            since,
            is_planned,
            has_grace: self.agreements.has_terms(),
            has_leader: false,
            check_at: now,
        });
        self.holding.others_until = Some(now.plus(self.config.hold_clients_ms));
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
        let Some(hold) = self.holding.hold else { return };
        let (now, has_leader) = (
            out.host().mono(),
            matches!(self.duty, Duty::Leading(_) | Duty::Learning(_)),
        );
        if out.host().room().disk == Shortage::Exhausted {
            self.end_hold(out, Loss::DiskFull);
        } else if !self.node.may_resume_clients() {
            self.end_hold(out, Loss::TooMuchOutput);
        } else if now >= hold.check_at || has_leader != hold.has_leader {
            self.apply_limits(out, Hold { has_leader, ..hold }, now);
        }
    }

    fn apply_limits(&mut self, out: &mut O, hold: Hold, now: Millis) {
        // Once the leader is known, only disks and links remain, which may be slow.
        let contact = self.contact.as_ref().filter(|_| hold.has_leader);
        let hold_ms = self.config.hold_clients_ms + contact.map_or(0, |contact| contact.times.sync_ms);
        let factor = if self.has(Fault::HoldsTooLong) { 10 } else { 1 };
        let mut check_at = hold.since.plus(factor * hold_ms);
        if now >= check_at {
            return self.end_hold(out, Loss::TimeOver);
        }
        let ignores_sessions = self.has(Fault::HoldsShortSessions);
        let is_due = |session: &SessionHandle| {
            let end = hold.end_for(session).filter(|_| !ignores_sessions);
            check_at = end.filter(|end| *end > now).map_or(check_at, |end| end.min(check_at));
            end.is_some_and(|end| end <= now)
        };
        let node = &mut self.node;
        let closed = out
            .host()
            .read(|_, outputs| node.close_sessions(Loss::ShortSession, is_due, outputs));
        self.holding.hold = Some(Hold { check_at, ..hold });
        for conn in closed {
            self.disconnected(out, conn);
        }
    }

    /// Applies the part of the log that was left unapplied for the held clients, but nothing after `end`.
    pub(crate) fn apply_log(&mut self, out: &mut O, end: Option<Zxid>) -> Result<(), Stopped> {
        if let Some(last) = self.holding.unapplied_until.take() {
            self.node.committed(end.map_or(last, |end| end.min(last)));
        }
        self.commit(out)
    }

    /// Disconnects the held clients before the tree is replaced: their watches would miss changes, and their output may
    /// show changes that are taken back.
    pub(crate) fn end_hold_for_new_tree(&mut self, out: &mut O) {
        if !self.has(Fault::HoldsAcrossTrees) {
            self.end_hold(out, Loss::NewTree);
        }
    }

    /// Disconnects the held clients if this server returns to an epoch in which their writes would now be refused.
    pub(crate) fn end_hold_if_disowned(&mut self, out: &mut O, epoch: Epoch) {
        if self.agreements.served_epoch() == Some(epoch) && self.holding.owned_by_link {
            self.end_hold(out, Loss::LinkOwnedSessions);
        }
    }

    /// Disconnects the held clients, if there are any.
    pub(crate) fn end_hold(&mut self, out: &mut O, why: Loss) {
        if self.holding.hold.is_some() {
            self.disconnect_clients(out, why);
        }
    }

    /// Notes that the held connections continue or are closed.
    pub(crate) const fn finish_hold(&mut self) {
        self.holding.hold = None;
    }

    fn disconnect_clients(&mut self, out: &mut O, why: Loss) {
        let abandoned = out.host().read(|_, outputs| self.node.end_hold(why, outputs));
        out.host().abandoned(abandoned);
        self.finish_hold();
        // Before the next election, this server may apply uncommitted transactions, which must not trigger watches.
        out.host().forget_all_watches();
        self.unpark_requests(out);
    }
}
