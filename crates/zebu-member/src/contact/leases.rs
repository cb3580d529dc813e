//! Renews the leases of sessions, and closes the connections whose leases have ended.

use zebu_node::{Confirmation, Host as _, LearnerKey, REPORT_GAP_MS_MAX};
use zebu_proto::Millis;
use zebu_zab::{Leader, LearnerId};

use super::Contact;
use crate::fault::Fault;
use crate::member::{Duty, Member};
use crate::outside::{Event, MemberRole, Outside};

/// A learner's last report of its active sessions.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastReport {
    at: Millis,
    /// Whether the next report is overdue, and all the sessions have got their grace.
    has_stopped: bool,
}

impl<O: Outside> Member<O> {
    /// Begins the leases of a server that has just synchronized with a quorum. Read-only sessions need none.
    pub(crate) fn begin_leases(&mut self, out: &mut O, role: MemberRole) {
        let now = out.host().mono();
        self.close_lapsed(out, now);
        match role {
            MemberRole::ReadOnly | MemberRole::Looking => self.confirm(out, None),
            MemberRole::Leader => {
                let sent_at = self.peer.as_leader().and_then(Leader::history_sent_at);
                self.confirm(out, Some(sent_at.unwrap_or(now)));
            }
            // The leader may have counted the timeouts of held clients for a while, and has no report of them yet.
            MemberRole::Follower | MemberRole::Observer if self.node.has_connections() => {}
            MemberRole::Follower | MemberRole::Observer => self.confirm_without_beats(out, now),
        }
        if let Some(contact) = &mut self.contact {
            contact.plan_check(now);
        }
    }

    /// Renews the leases although no leader has said that it hears this server.
    pub(super) fn confirm_without_beats(&mut self, out: &mut O, now: Millis) {
        // Leaders without beats ping twice in a tick, so no lease may end within one tick. This adds nothing unless
        // `minSessionTimeout` is below its default.
        let lease_ms_min = self.contact.as_ref().map_or(0, |contact| contact.times.lease_ms_min);
        self.confirm(out, Some(now.plus(self.config.tick_ms.saturating_sub(lease_ms_min))));
    }

    /// Renews the leases up to a time that a round of pings has confirmed, and notes how long that has taken.
    pub(super) fn take_confirmation(&mut self, out: &mut O, at: Millis) {
        if let Some(contact) = self
            .contact
            .as_mut()
            .filter(|contact| contact.confirmed_at() != Some(at))
        {
            let now = out.host().mono();
            contact.lag.add(now.since(at), now);
            self.confirm(out, Some(at));
        }
    }

    fn confirm(&mut self, out: &mut O, at: Option<Millis>) {
        let has_grace = self.agreements.has_terms();
        let Some(contact) = &mut self.contact else { return };
        contact.confirmation = at.map(|at| Confirmation {
            at,
            has_grace,
            usual_age_ms: contact.usual_age_ms(),
        });
        self.publish_leases(out);
    }

    pub(super) fn publish_leases(&self, out: &mut O) {
        if let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::IgnoresLeases)) {
            out.host()
                .read(|replica, _| replica.leases().confirm(contact.basis_of_leases()));
        }
    }

    pub(super) fn close_lapsed(&mut self, out: &mut O, now: Millis) {
        let Some(contact) = &self.contact else { return };
        if contact.first_lapse().is_none_or(|at| now < at) {
            return;
        }
        let unconfirmed_ms = contact.confirmed_at().map_or(0, |at| now.since(at));
        let node = &mut self.node;
        let lapsed = out
            .host()
            .read(|replica, outputs| node.close_lapsed(replica, now, outputs));
        if !lapsed.is_empty() {
            let connections = lapsed.len();
            out.note(Event::LeasesLapsed {
                connections,
                unconfirmed_ms,
            });
        }
        for conn in lapsed {
            self.disconnected(out, conn);
        }
    }

    /// Notes that a learner reports its active sessions. Call this before they are touched.
    pub(crate) fn learner_reports(&mut self, id: LearnerId, key: LearnerKey, now: Millis) {
        self.give_grace(now);
        if let Some(contact) = &mut self.contact
            && contact.learners.contains_key(&id)
        {
            let has_stopped = false;
            if contact
                .last_reports
                .insert(key, LastReport { at: now, has_stopped })
                .is_none()
            {
                let kept_ms = 2 * contact.times.sync_ms;
                contact.last_reports.retain(|_, last| now.since(last.at) < kept_ms);
            }
        }
    }

    /// Extends the sessions of the learners whose reports have just stopped. An observer master reports them to its leader.
    pub(super) fn give_grace(&mut self, now: Millis) {
        let is_denied = self.has(Fault::DeniesGrace);
        let Some(contact) = self.contact.as_mut().filter(|_| !is_denied) else {
            return;
        };
        let times = contact.times;
        for (key, last) in &mut contact.last_reports {
            if now.since(last.at) > times.pause_ms() && !last.has_stopped {
                last.has_stopped = now.since(last.at) > REPORT_GAP_MS_MAX;
                let extended = self.node.give_grace(*key, last.at, last.at, now);
                if let Duty::Learning(learning) = &mut self.duty {
                    let touch = |(session, ms)| (session, i32::try_from(ms).unwrap_or(i32::MAX));
                    learning.active_on_observers.extend(extended.into_iter().map(touch));
                }
            }
        }
    }

    /// Extends the sessions of an absent learner again, or of all, because doubts may have renewed their leases until now.
    pub(super) fn renew_grace(&self, learner: Option<LearnerKey>, now: Millis) {
        let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::ExpiresWithoutQuorum)) else {
            return;
        };
        for (key, last) in &contact.last_reports {
            // After `syncLimit`, the learner has left.
            if learner.is_none_or(|learner| learner == *key) && now.since(last.at) < 2 * contact.times.sync_ms {
                self.node.give_grace(*key, last.at, now, now);
            }
        }
    }

    /// Returns when a leader that has not heard from a quorum as usual should next try to let sessions expire.
    pub(crate) fn postponed_expiry(&self, now: Millis) -> Option<Millis> {
        let contact = self.contact.as_ref().filter(|contact| contact.is_late(now))?;
        (self.role == MemberRole::Leader && !self.has(Fault::ExpiresWithoutQuorum))
            .then(|| now.plus(contact.times.beat_ms))
    }

    /// Returns whether this server leads, but has not heard from a quorum lately, for example after a pause.
    pub(crate) fn doubts_own_leadership(&self, now: Millis) -> bool {
        let is_overdue = self.contact.as_ref().is_some_and(|contact| contact.is_overdue(now));
        let is_unsure = is_overdue || self.awaits_first_pings(now);
        self.role == MemberRole::Leader && is_unsure && !self.has(Fault::TrustsOwnLeadership)
    }

    /// Returns whether this is a new leader that has sent `NEWLEADER` too long ago for the lease of a short session.
    pub(super) fn awaits_first_pings(&self, now: Millis) -> bool {
        let is_new = self
            .peer
            .as_leader()
            .is_some_and(|leader| leader.confirmed_at().is_none());
        let first_lapse = self.contact.as_ref().and_then(Contact::first_lapse);
        is_new && first_lapse.is_some_and(|at| at <= now)
    }
}
