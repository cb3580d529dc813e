//! Exchanges heartbeats, renews leases, and gives up on silent servers. The rules are in the crate's README.

use alloc::vec::Vec;

use zebu_node::{Confirmation, Host, Stopped};
use zebu_proto::quorum::{Beat, Doubt, Notification, Signal};
use zebu_proto::{Epoch, Millis, Sid};
use zebu_zab::{Leader, LearnerId, Outgoing};

use super::sessions::key_of;
use super::{Duty, Member};
use crate::fault::Fault;
use crate::links::Links;
use crate::links::learners::Learner;
use crate::outside::{Event, MemberRole, Outside};
use crate::rules::early_election::{Cooldown, Patience};
use crate::rules::failure_detector::FailureDetector;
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
    pub(super) patience: Patience,
    /// Whether the last role has ended while early elections were off, perhaps in a cooldown that the next leader must continue.
    was_cooling_down: bool,
    role_began_at: Millis,
}

impl Contact {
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
            patience: Patience::default(),
            was_cooling_down: false,
            role_began_at: Millis(0),
        });
    }

    /// Reports that the write of [`Outside::probe_disk`] is over.
    pub fn disk_probed(&mut self, now: Millis) {
        if let Some(contact) = &mut self.contact {
            contact.detector.disk().probed(now);
        }
    }

    /// Returns how long the others would wait for this server if it froze, while that is longer than `silenceLimitMs`.
    #[must_use]
    pub fn slow_failover_ms(&self) -> Option<u64> {
        self.contact.as_ref()?.detector.raised_limit_ms()
    }

    /// Renews the leases of a leader, and gives up on silent servers.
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
        self.watch_silence(out, now)?;
        self.plan_check(now);
        Ok(())
    }

    fn plan_check(&mut self, now: Millis) {
        let Some(contact) = &mut self.contact else { return };
        let has_beats = self.peer.established().is_some() && contact.confirmations.latest() != Confirmation::Unused;
        match self.duty.leader().filter(|_| has_beats) {
            Some(leader) => contact.detector.plan_check(&leader.pulse, now),
            None => contact.detector.check_at(None),
        }
    }

    // Leases.

    /// Begins the leases of a role. Held connections keep theirs until the new leader confirms more.
    pub(super) fn begin_leases(&mut self, out: &mut O, role: MemberRole) {
        let now = out.host().mono();
        self.close_overdue(out);
        let Some(contact) = &mut self.contact else { return };
        contact.role_began_at = now;
        let held = contact.confirmations.at().filter(|_| self.node.has_connections());
        contact.confirmations.begin_role(match role {
            MemberRole::Leader => {
                let sent_at = self.peer.as_leader().and_then(Leader::history_sent_at);
                Confirmation::OfLeader(held.map_or(Millis(0), |held| held.max(sent_at.unwrap_or(held))))
            }
            MemberRole::Follower | MemberRole::Observer if self.duty.has_zebu_leader() => {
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

    /// Starts the timeouts of this new leader's sessions. After an early election they start when Java's would, and a
    /// cooldown begins. It also begins if the last one may have been cut short.
    pub(super) fn inherit_sessions(&mut self, out: &mut O) {
        let Some(contact) = &self.contact else { return };
        let now = out.host().mono();
        // Java would have elected once the last of these servers had lost its patience.
        let voters = self.duty.learners().filter(|_| !self.has(Fault::IgnoresVotersPatience));
        let patience = voters.fold(contact.patience, |latest, (_, learner)| latest.max(learner.patience));
        let start = patience.start_of_timeouts(now);
        let delayed = start.filter(|_| !self.has(Fault::ExpiresBeforeSyncLimit));
        self.node.start_timeouts(delayed.unwrap_or(now), now);
        let sessions = self.node.sessions().page(None, usize::MAX);
        let is_continued = contact.was_cooling_down && !self.has(Fault::ForgetsCooldown);
        if let Some(start) = start
            .or(is_continued.then_some(now))
            .filter(|_| !self.has(Fault::SkipsCooldown))
            && let Some(longest_ms) = sessions.map(|session| session.timeout_ms()).max()
            && let Duty::Leading(leading) = &mut self.duty
        {
            let cooldown = leading
                .cooldown
                .insert(Cooldown::begin(longest_ms, self.config.tick_ms, start, now));
            let ms = cooldown.until().since(now);
            out.note(Event::Cooldown { ms });
            self.adapt_limit(now);
        }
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
            self.advance_cooldown(outage.is_some(), at, now);
            self.answer_own_handshakes(out);
        }
    }

    fn advance_cooldown(&mut self, follows_outage: bool, confirmed_at: Millis, now: Millis) {
        let Duty::Leading(leading) = &mut self.duty else { return };
        if let Some(cooldown) = &mut leading.cooldown
            && follows_outage
            && !self.faults.has(Fault::EndsCooldownOnTime)
        {
            cooldown.after_outage(now);
        }
        leading.cooldown.take_if(|cooldown| cooldown.is_over(confirmed_at));
    }

    // Silence.

    /// Sets the limit for silence. A learner's objection to an early failover travels to the leader, and from there to all.
    pub(super) fn adapt_limit(&mut self, now: Millis) {
        let has_objection =
            self.objects_to_early_election() || self.duty.any_learner(|learner| learner.pulse.objects());
        let Some(contact) = &mut self.contact else { return };
        if self.duty.any_learner(Learner::lacks_leases) {
            contact.detector.learner_lacks_leases(now);
        }
        // Learners get the leader's limit, and with it the length of the links.
        let round_trip_ms = if self.role == MemberRole::Leader {
            contact.confirmations.lag_ms()
        } else {
            0
        };
        contact.detector.adapt(round_trip_ms, has_objection, now, self.faults);
    }

    fn objects_to_early_election(&self) -> bool {
        // An earlier leader does not say whether it has Java learners.
        let may_lack_leases = !self.duty.has_zebu_leader();
        // Either would make an election close connections that Java keeps.
        let cannot_hold = !self.duty.records_moves() && self.config.hold_clients_ms > 0;
        let winner_disconnects = !self.config.leader_serves && !self.has(Fault::FailsOverWithoutServing);
        may_lack_leases || cannot_hold || winner_disconnects || self.duty.is_cooling_down()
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

    /// Notes that this leader closes a link. If that is silent, Java might have kept its quorum with it.
    pub(super) fn end_contact_with(&mut self, id: LearnerId, now: Millis) {
        if let (Some(contact), Some(learner)) = (&mut self.contact, self.duty.learner(id)) {
            let end = contact.detector.patience_with(&learner.pulse, now);
            contact.patience.note_link(end);
        }
    }

    /// Notes that a role ends, and returns until when a Java server would have stayed in it.
    pub(super) fn end_contact(&mut self, now: Millis) -> Millis {
        let Some(contact) = &mut self.contact else { return now };
        // The other end of a silent link may have given up first. The last contact is then the usual arrival of the last
        // confirmation: its real arrival may have waited out a pause of this server.
        let last_contact = |at: Millis| at.plus(contact.confirmations.lag_ms()).max(contact.role_began_at);
        let silent_since = contact.unconfirmed_since(now).map(last_contact);
        let patience = silent_since.and_then(|since| contact.detector.end_of_patience(since, now));
        let leader = self.duty.leader();
        let with_leader = leader.and_then(|leader| contact.detector.patience_with(&leader.pulse, now));
        contact.patience.note(patience.max(with_leader), now);
        contact.was_cooling_down = contact.times.silence_ms > 0
            && (self.duty.is_cooling_down() || leader.is_some_and(|leader| leader.pulse.objects()));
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
        let sid = learner.info.sid;
        if core::mem::take(&mut learner.is_report_partial) {
            return self.grace.reported_in_part(sid, contact.times, due);
        }
        // The master may only have given up on its observer, which can keep connections until their leases end.
        if let Some(since) = self
            .grace
            .partial_since(sid)
            .filter(|_| !self.faults.has(Fault::EndsGraceWithSearch))
        {
            self.node.keep_grace(key_of(sid), since);
        }
        self.grace.reported(sid, contact.times, due);
    }

    /// An observer master can confirm nothing under a Java leader.
    fn gets_beats(&self, id: LearnerId) -> bool {
        self.duty.has_zebu_leader() && self.duty.learner(id).is_some_and(Learner::is_zebu)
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
