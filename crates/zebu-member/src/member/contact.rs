//! Exchanges heartbeats, renews and ends leases, and gives up on silent servers. The rules are in the crate's README.

use alloc::vec::Vec;

use zebu_node::{Confirmation, Host, RECONNECT_MS, Stopped};
use zebu_proto::quorum::{Beat, Capability, Doubt, Notification, Signal};
use zebu_proto::{Epoch, Millis, Sid};
use zebu_zab::{Leader, LearnerId, Outgoing};

use super::Member;
use crate::fault::Fault;
use crate::links::Links;
use crate::links::learners::Learner;
use crate::outside::{Event, MemberRole, Outside};
use crate::rules::failure_detector::{FailureDetector, Pulse};
use crate::rules::leases::{Confirmations, Confirmer};
use crate::rules::pre_vote::PreVote;
use crate::rules::times::ContactTimes;

/// The delay of the first heartbeats on a link. Learners that join together share them.
const FIRST_BEATS_MS: u64 = 5;
/// A follower that was heard within this time can be counted on, however frequent the heartbeats are.
const UNHEARD_MS_MIN: u64 = 1000;

/// The part of a member's contact with the others that outlasts a role.
#[derive(Debug)]
pub(super) struct Contact {
    pub(super) times: ContactTimes,
    pub(super) detector: FailureDetector,
    pub(super) confirmations: Confirmations,
    /// Until when a Java server would have stayed in the last role, if a silence has ended that role sooner.
    patience: Option<Millis>,
    role_began_at: Millis,
}

impl Contact {
    /// Returns whether a Java server would still be in a role that a silence has ended here.
    pub(super) fn has_left_early(&self, now: Millis) -> bool {
        self.patience > Some(now)
    }

    /// Returns since when this server waits for a confirmation, if that is longer than usual.
    pub(super) fn unconfirmed_since(&self, now: Millis) -> Option<Millis> {
        let awaits_first = self.confirmations.latest().at() == Some(Millis(0));
        match awaits_first {
            true => Some(self.role_began_at).filter(|at| now.since(*at) > self.times.pause_ms()),
            false => self.confirmations.late_since(now),
        }
    }
}

impl<O: Outside> Member<O> {
    /// Turns on the limit for silence, the leases of sessions and the leader's terms. Without them, a member behaves like
    /// a Java server. Call this before [`Member::begin`].
    pub fn keep_contact(&mut self, times: ContactTimes) {
        self.peer.ping_every(times.beat_ms);
        self.node.await_quorum_for_handshakes();
        self.contact = Some(Contact {
            times,
            detector: FailureDetector::new(times),
            confirmations: Confirmations::new(times),
            patience: None,
            role_began_at: Millis(0),
        });
    }

    /// Reports that the write of [`Outside::probe_disk`] is over.
    pub fn disk_probed(&mut self, now: Millis) {
        if let Some(contact) = &mut self.contact {
            contact.detector.disk().probed(now);
        }
    }

    /// Closes the connections whose leases have ended, and gives up on silent servers.
    pub(super) fn watch_contact(&mut self, out: &mut O) -> Result<(), Stopped> {
        let now = out.host().mono();
        if let Some(at) = self.peer.as_leader().and_then(Leader::confirmed_at) {
            self.confirm(out, at, now);
        }
        let Some(contact) = self
            .contact
            .as_mut()
            .filter(|contact| contact.detector.is_check_due(now))
        else {
            return Ok(());
        };
        if let Some(Links { leader, learners }) = self.duty.links_mut()
            && !self.faults.has(Fault::JudgesAfterPause)
        {
            let learners = learners.values_mut().map(|learner| &mut learner.pulse);
            contact
                .detector
                .excuse_own_pause(learners.chain([&mut leader.pulse]), now);
        }
        let silent_since = match self.role {
            MemberRole::Leader => contact.unconfirmed_since(now),
            MemberRole::Follower => {
                (self.duty.leader()).and_then(|leader| leader.pulse.quiet_since(contact.times.pause_ms(), now))
            }
            MemberRole::Observer | MemberRole::Looking | MemberRole::ReadOnly => None,
        };
        if silent_since.is_some_and(|since| contact.detector.begin_probe(since, now)) {
            out.probe_disk();
        }
        self.adapt_limit(now);
        self.note_transfers(out, now);
        self.close_lapsed(out, now);
        self.watch_silence(out, now)?;
        self.plan_check(now);
        Ok(())
    }

    fn plan_check(&mut self, now: Millis) {
        let Some(Contact {
            detector,
            confirmations,
            ..
        }) = &mut self.contact
        else {
            return;
        };
        let is_idle = self.peer.established().is_none() && !self.node.has_connections();
        let pulse = self.duty.leader().map_or_else(Pulse::default, |leader| leader.pulse);
        match confirmations.first_lapse().filter(|_| !is_idle) {
            None => detector.check_at(None),
            lapse => detector.plan_check(&pulse, lapse, now),
        }
    }

    // Leases.

    /// Begins the leases of a role. Held connections keep theirs until the new leader confirms more.
    pub(super) fn begin_leases(&mut self, out: &mut O, role: MemberRole) {
        let now = out.host().mono();
        self.close_lapsed(out, now);
        let Some(contact) = &mut self.contact else { return };
        contact.role_began_at = now;
        let held = contact.confirmations.at().filter(|_| self.node.has_connections());
        contact.confirmations.begin_role(match role {
            MemberRole::Leader => {
                let sent_at = self.peer.as_leader().and_then(Leader::history_sent_at);
                Confirmation::OfLeader(held.map_or(Millis(0), |held| held.max(sent_at.unwrap_or(held))))
            }
            MemberRole::Follower | MemberRole::Observer
                if self.duty.has_current_leader() || self.duty.hears_beats() =>
            {
                Confirmation::OfLearner(held.unwrap_or(Millis(0)))
            }
            MemberRole::Follower | MemberRole::Observer | MemberRole::Looking | MemberRole::ReadOnly => {
                Confirmation::Unused
            }
        });
        self.publish_leases(out);
        self.adapt_limit(now);
        self.plan_check(now);
    }

    /// Keeps all sessions of this new leader for as long as a server of its predecessor may still have their clients.
    pub(super) fn outlast_old_leases(&mut self, now: Millis) {
        let Some(contact) = &self.contact else { return };
        // This server may have lost the predecessor for another reason, while its voters were the ones to give up early.
        let patience = match !contact.has_left_early(now)
            && self.duty.any_learner(|learner| learner.info.has(Capability::LeftEarly))
        {
            true => Some(now.plus(contact.times.sync_ms)),
            false => contact.patience,
        };
        let patience = patience.filter(|_| !self.has(Fault::ExpiresBeforeSyncLimit));
        let until = patience.map_or(now, |end| end.plus(RECONNECT_MS));
        self.node.outlast_old_leases(until, now);
    }

    fn confirm(&mut self, out: &mut O, at: Millis, now: Millis) {
        let Some(contact) = self
            .contact
            .as_mut()
            .filter(|contact| contact.confirmations.at() < Some(at))
        else {
            return;
        };
        let outage = contact.unconfirmed_since(now);
        if !contact.confirmations.confirm(at, now) {
            return;
        }
        self.publish_leases(out);
        if self.role == MemberRole::Leader {
            if let Some(began_at) = outage.filter(|_| !self.has(Fault::ExpiresWithoutQuorum)) {
                self.node.prolong_sessions(|expiry| expiry.after_outage(began_at, now));
            }
            self.answer_own_handshakes(out);
        }
    }

    fn publish_leases(&self, out: &mut O) {
        if let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::IgnoresLeases)) {
            let (latest, backlog_ms) = (contact.confirmations.latest(), contact.confirmations.backlog_ms());
            out.host()
                .read(|replica, _| replica.leases().confirm(latest, backlog_ms));
        }
    }

    fn close_lapsed(&mut self, out: &mut O, now: Millis) {
        let Some(Contact { confirmations, .. }) = &self.contact else {
            return;
        };
        if confirmations.first_lapse().is_none_or(|at| now < at) {
            return;
        }
        let unconfirmed_ms = confirmations.at().map_or(0, |at| now.since(at));
        let lapsed = out
            .host()
            .read(|replica, outputs| self.node.close_lapsed(replica, now, outputs));
        if !lapsed.is_empty() {
            out.note(Event::LeasesLapsed {
                connections: lapsed.len(),
                unconfirmed_ms,
            });
        }
        for conn in lapsed {
            self.disconnected(out, conn);
        }
    }

    // Silence.

    /// Sets the limit for silence. A learner's objection to an early failover travels to the leader, and from there to all.
    pub(super) fn adapt_limit(&mut self, now: Millis) {
        let Some(contact) = &mut self.contact else { return };
        if self.duty.any_learner(Learner::lacks_leases) {
            contact.detector.learner_lacks_leases(now);
        }
        // An earlier leader does not say whether it has Java learners. Without records of moves, a failover would close
        // connections that Java keeps.
        let objects = !self.duty.has_current_leader() || !self.duty.records_moves() && self.config.hold_clients_ms > 0;
        let has_objection = objects || self.duty.any_learner(|learner| learner.pulse.objects());
        // Learners get the leader's limit, and with it the length of the links.
        let round_trip_ms = if self.role == MemberRole::Leader {
            contact.confirmations.lag_ms()
        } else {
            0
        };
        contact.detector.adapt(round_trip_ms, has_objection, now, self.faults);
    }

    /// Gives up on the learners and the leader that have been silent for too long, where that can help.
    fn watch_silence(&mut self, out: &mut O, now: Millis) -> Result<(), Stopped> {
        let Some(Contact { detector, times, .. }) = &self.contact else {
            return Ok(());
        };
        let silent = self
            .duty
            .learners()
            .filter(|(_, learner)| detector.is_silent(&learner.pulse, now));
        self.peer
            .learners_are_silent(&silent.map(|(id, _)| *id).collect::<Vec<_>>());
        let (Some((leader, epoch)), Some(link)) = (self.leadership(), self.duty.leader_mut()) else {
            return Ok(());
        };
        if !detector.is_silent(&link.pulse, now) {
            return Ok(());
        }
        let me = self.config.sid;
        if self.peer.could_elect(|sid| sid == me || link.pre_vote.is_against(sid))
            || self.faults.has(Fault::LeavesAlone)
        {
            return self.ask_peer(out, |peer, _, effects| peer.leader_is_silent(effects));
        }
        if link.pre_vote.ask(times.beat_ms.div_ceil(2), now) {
            let notification = Doubt::new(leader, epoch).encode();
            for to in self.peer.members().voters().into_iter().filter(|to| *to != me) {
                self.notify(out, &Outgoing { to, notification });
            }
        }
        Ok(())
    }

    fn leadership(&self) -> Option<(Sid, Epoch)> {
        Some((self.peer.as_learner()?.leader(), self.peer.established()?))
    }

    /// Notes what a notification says about this learner's leader.
    pub(super) fn note_opinion(&mut self, from: Sid, notification: &Notification, now: Millis) {
        if let Some((leader, epoch)) = self.leadership()
            && let Some(contact) = &mut self.contact
            && self.peer.members().is_voter(from)
            && let Some(link) = self.duty.leader_mut()
            && link.pre_vote.note(from, notification, leader, epoch)
            && contact.detector.deadline() > Some(now)
        {
            contact.detector.check_at(Some(now));
        }
    }

    /// Notes that a role ends, and returns until when a Java server would have stayed in it.
    pub(super) fn end_contact(&mut self, now: Millis) -> Millis {
        let Some(contact) = &mut self.contact else { return now };
        let silent_since = contact.unconfirmed_since(now);
        let patience = silent_since.and_then(|since| contact.detector.end_of_patience(since, now));
        contact.patience = contact.patience.max(patience);
        patience.filter(|_| !self.has(Fault::HoldsLessThanJava)).unwrap_or(now)
    }

    /// Returns whether a follower has missed so many heartbeats that nobody should count on it.
    pub(super) fn is_unheard(&self, sid: Sid) -> bool {
        let Some(Contact { detector, times, .. }) = &self.contact else {
            return false;
        };
        let limit_ms = times.pause_ms().max(UNHEARD_MS_MIN);
        self.duty.any_learner(|learner| {
            learner.info.sid == sid && learner.pulse.quiet_since(limit_ms, detector.checked_at()).is_some()
        })
    }

    /// Runs `write`, which keeps this server from sending until the disk is done. Meanwhile only `syncLimit` applies.
    pub(super) fn while_silent<R>(&self, out: &mut O, write: impl FnOnce(&mut O) -> R) -> R {
        let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::WritesUnannounced)) else {
            return write(out);
        };
        let announce = |out: &mut O, beat: Signal| {
            if self.duty.hears_beats() {
                out.send_to_leader(&beat.into());
            }
            for id in self
                .duty
                .learners()
                .map(|(id, _)| id)
                .filter(|id| self.gets_beats(**id) && self.peer.is_synced(**id))
            {
                out.send_to_learner(*id, &beat.into());
            }
            out.flush_links();
        };
        announce(
            out,
            Signal::Beat(Beat {
                limit_ms: 0,
                time: None,
            }),
        );
        let result = write(out);
        announce(out, contact.detector.beat(None));
        result
    }

    // The link to the leader.

    /// Notes that bytes of the leader have arrived.
    pub(super) fn leader_heard(&mut self, now: Millis) {
        if let Some(leader) = self.duty.leader_mut() {
            leader.pulse.heard(now);
            leader.pre_vote = PreVote::default();
        }
    }

    /// Returns a heartbeat for the leader, once the leader has sent one.
    pub(super) fn beat_for_leader(&self, time: Option<Millis>) -> Option<Signal> {
        let contact = self.contact.as_ref().filter(|_| self.duty.hears_beats())?;
        Some(contact.detector.beat(time))
    }

    /// Shows the leader a sign of life without a ping.
    pub(super) fn greet_leader(&self, out: &mut O) {
        if let Some(beat) = self.beat_for_leader(None) {
            out.send_to_leader(&beat.into());
        }
    }

    pub(super) fn take_leaders_beat(&mut self, out: &mut O, beat: Beat) -> Result<(), Stopped> {
        if self.peer.established().is_none() {
            return Ok(());
        }
        if self.duty.leader_mut().is_some_and(|leader| leader.pulse.beat(beat)) {
            if !self.duty.has_current_leader() {
                // An earlier zebu leader can be replaced before `syncLimit`, so its learners need leases too.
                self.begin_leases(out, self.role);
            }
            self.greet_leader(out);
        }
        let now = out.host().mono();
        if let Some(time) = beat.time.filter(|time| time.0 > 0) {
            let at = if self.has(Fault::TrustsPings) {
                now
            } else {
                time.min(now)
            };
            if self.node.can_commit() {
                self.commit(out)?;
            }
            self.node.activity_confirmed(at);
            self.confirm(out, at, now);
        }
        Ok(())
    }

    // The links to learners.

    /// Notes that bytes of a learner have arrived.
    pub(super) fn learner_heard(&mut self, id: LearnerId, now: Millis) {
        if let Some(learner) = self.duty.learner_mut(id) {
            learner.pulse.heard(now);
        }
    }

    pub(super) fn take_learners_beat(&mut self, id: LearnerId, beat: Beat, now: Millis) {
        let (Some(learner), Some(contact)) = (self.duty.learner_mut(id), &self.contact) else {
            return;
        };
        if learner.reports.is_empty() {
            // The leases of the clients that the learner has held need a first report, and its confirmation.
            self.peer.ping_by(now.plus(FIRST_BEATS_MS));
        }
        learner.pulse.beat(beat);
        let Some(time) = beat.time else { return };
        learner.reports.add(time, now);
        let due = learner.reports.last_due().unwrap_or(now);
        match core::mem::take(&mut learner.is_report_partial) {
            true => self.grace.reported_in_part(learner.info.sid, contact.times, due),
            false => self.grace.reported(learner.info.sid, contact.times, due),
        }
    }

    /// An observer master can confirm nothing under a Java leader.
    fn gets_beats(&self, id: LearnerId) -> bool {
        (self.duty.has_current_leader() || self.duty.hears_beats())
            && self.duty.learner(id).is_some_and(Learner::is_current)
    }

    /// Returns the heartbeat that only announces the limit, if the learner gets heartbeats.
    pub(super) fn greeting_for(&self, id: LearnerId) -> Option<Signal> {
        Some(
            self.contact
                .as_ref()
                .filter(|_| self.gets_beats(id))?
                .detector
                .beat(None),
        )
    }

    /// Returns the heartbeat that takes the place of a ping, if the learner gets heartbeats.
    pub(super) fn beat_for(&self, id: LearnerId) -> Option<Signal> {
        let contact = self.contact.as_ref().filter(|_| self.gets_beats(id))?;
        let (learner, own) = (self.duty.learner(id)?, contact.confirmations.at());
        let is_of_pair = |sid| sid == self.config.sid || sid == learner.info.sid;
        let confirmer = match self.role {
            MemberRole::Leader if self.peer.members().all_quorums(is_of_pair) => Some(Confirmer::QuorumOfTwo),
            MemberRole::Leader => own.map(Confirmer::Leader),
            _ if self.has(Fault::ConfirmsUnrelayed) => Some(Confirmer::QuorumOfTwo),
            _ => own.map(Confirmer::Master),
        };
        let time = confirmer.and_then(|confirmer| learner.reports.confirmed_by(confirmer));
        Some(contact.detector.beat(Some(time.unwrap_or(Millis(0)))))
    }
}
