//! Publishes when connections must be closed, and forgets those that have been. The host's watchdog does the closing, so that
//! a client is told in time even while this thread waits for a disk.

use alloc::vec::Vec;

use zebu_node::{ConnId, HoldLimits, Host as _, Loss};
use zebu_proto::Millis;

use super::Member;
use crate::fault::Fault;
use crate::outside::{Event, Outside};

impl<O: Outside> Member<O> {
    pub(super) fn publish_leases(&self, out: &mut O) {
        if let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::IgnoresLeases)) {
            let latest = contact.confirmations.latest();
            out.host().read(|replica, _| replica.leases().confirm(latest));
        }
    }

    pub(super) fn hold_limits(&self) -> Option<HoldLimits> {
        self.holding.hold.limits(self.duty.links().is_some(), self.faults)
    }

    /// Publishes the limits of the hold. Call this when the hold ends, and when the duty changes.
    pub(super) fn publish_hold(&mut self, out: &mut O) {
        let limits = self.hold_limits();
        out.host().read(|replica, _| replica.deadlines().limit_hold(limits));
        if limits.is_some() {
            // A failed attempt to join a leader brings back the narrower limits, which may have passed.
            self.close_overdue(out);
        }
    }

    /// Publishes until when handshakes may wait for a leader. `None` if this server has a role.
    pub(super) fn publish_wait(out: &mut O, until: Option<Millis>) {
        out.host()
            .read(|replica, _| replica.deadlines().limit_handshakes(until));
    }

    /// Closes the connections whose deadlines have passed, without waiting for the watchdog.
    pub(super) fn close_overdue(&mut self, out: &mut O) {
        let now = out.host().mono();
        let overdue: Vec<_> = out.host().read(|replica, _| {
            let deadline_of = |(conn, session)| Some((conn, replica.deadlines().of_session(session)?));
            let deadlines = self.node.connections().filter_map(deadline_of);
            let passed = deadlines.filter(|(_, (at, _))| *at <= now);
            passed.map(|(conn, (_, why))| (conn, why)).collect()
        });
        self.lose_connections(out, &overdue);
    }

    /// Closes and forgets connections, each for its reason. The watchdog reports here the ones that it closes.
    pub fn lose_connections(&mut self, out: &mut O, lost: &[(ConnId, Loss)]) {
        let mut connections = 0;
        for &(conn, why) in lost {
            if out.host().read(|_, outputs| self.node.close_for(why, conn, outputs)) {
                self.disconnected(out, conn);
                connections += usize::from(why == Loss::Lease);
            }
        }
        if connections > 0 {
            let confirmed_at = self.contact.as_ref().and_then(|contact| contact.confirmations.at());
            let unconfirmed_ms = confirmed_at.map_or(0, |at| out.host().mono().since(at));
            out.note(Event::LeasesLapsed {
                connections,
                unconfirmed_ms,
            });
        }
    }
}
