//! Notices soon that a server has fallen silent, and that this server is cut off.
//!
//! A learner offers to exchange [`Beat`]s by a bit in its protocol version, and sends none before it has received one.
//! On all other links, only `syncLimit` applies. The rules and their reasons are in the crate's README.

mod disk;
mod leases;
mod least;
mod silence;
mod times;

use alloc::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use zebu_node::{Confirmation, Host, LearnerKey, REPORT_GAP_MS_MAX, Stopped};
use zebu_proto::quorum::{Beat, Capability, LeaderMessage, LearnerMessage, Signal};
use zebu_proto::{Millis, Sid, Zxid};
use zebu_zab::{Leader, LearnerId};

use self::disk::DiskTime;
use self::leases::LastReport;
use self::least::Least;
use self::silence::Opinions;
pub use self::times::ContactTimes;
use crate::fault::Fault;
use crate::member::Member;
use crate::outside::{MemberRole, Outside};

/// The delay of the first beats on a link. Learners that join together share them.
const FIRST_BEATS_MS: u64 = 5;
/// An election takes about this many syncs of a disk, one after the other, and as many round trips.
const STEPS_OF_ELECTION: u64 = 8;
/// Most reports of a learner that are remembered until they are confirmed. Forgetting one only delays a confirmation.
const REPORTS_MAX: usize = 64;

/// What a member knows of its contact with the other servers.
#[derive(Debug)]
pub(crate) struct Contact {
    pub(crate) times: ContactTimes,
    /// This server's limit for silence at present; 0 if only `syncLimit` applies.
    limit_ms: u64,
    /// The link to the leader, once a beat has arrived on it.
    leader: Option<Link>,
    /// The links of the learners that have offered to exchange beats.
    learners: BTreeMap<LearnerId, Link>,
    /// When each learner last reported its sessions. An entry outlasts the link.
    last_reports: BTreeMap<LearnerKey, LastReport>,
    opinions: Opinions,
    /// It outlasts a role, because connections do.
    confirmation: Option<Confirmation>,
    /// The latest time at which the doubts of the voters left the leader no quorum.
    leaderless_at: Millis,
    /// How old confirmations are when they arrive.
    lag: Least,
    pub(crate) disk: DiskTime,
    checked_at: Millis,
    /// When to next check links and leases. `None` if there are neither.
    due: Option<Millis>,
}

#[derive(Debug, Default)]
struct Link {
    /// The other server's limit for silence.
    limit_ms: u64,
    heard_at: Millis,
    /// The times in the learner's latest beats, each with its arrival.
    reports: VecDeque<(Millis, Millis)>,
}

impl Link {
    /// Translates a leader's confirmation to the learner's clock. A delay on the way only makes the result earlier.
    fn confirmation(&self, own: Millis) -> Option<Millis> {
        let (time, arrived) = self.reports.back()?;
        Some(Millis(time.0.saturating_sub(arrived.since(own))))
    }

    fn last_report_before(&self, end: Millis) -> Option<(Millis, Millis)> {
        self.reports.iter().rfind(|(_, arrived)| *arrived < end).copied()
    }
}

impl Contact {
    pub(crate) const fn deadline(&self) -> Option<Millis> {
        self.due
    }

    /// Forgets the links of a role that has ended.
    pub(crate) fn end_links(&mut self) {
        self.leader = None;
        self.learners.clear();
        self.last_reports.clear();
        self.opinions = Opinions::default();
    }

    fn confirmed_at(&self) -> Option<Millis> {
        self.confirmation.map(|confirmation| confirmation.at)
    }

    /// Returns what this observer master, confirmed up to `own`, can confirm to an observer.
    fn confirmation_for_observer(&self, link: &Link, own: Millis) -> Option<Millis> {
        let (time, arrived) = link.last_report_before(own)?;
        // The leader will extend the observer's sessions only if it knew them as active when the master's reports stopped.
        let is_renewed = self.leaderless_at > own && own.since(arrived) <= self.times.pause_ms();
        let renewed = link.last_report_before(self.leaderless_at).filter(|_| is_renewed);
        Some(renewed.map_or(time, |(time, _)| time))
    }

    /// Returns the confirmation, or what doubts have made of it.
    fn basis_of_leases(&self) -> Option<Confirmation> {
        self.confirmation.map(|confirmation| Confirmation {
            at: confirmation.at.max(self.leaderless_at),
            ..confirmation
        })
    }

    fn usual_age_ms(&self) -> u64 {
        // The delays of long links vary more.
        self.lag.value() * 5 / 4 + self.times.pause_ms()
    }

    /// Returns whether the next confirmation is later than usual.
    fn is_late(&self, now: Millis) -> bool {
        self.confirmed_at()
            .is_some_and(|at| now.since(at) > self.usual_age_ms())
    }

    /// Returns whether the next confirmation is so late that the other servers may soon elect a new leader.
    fn is_overdue(&self, now: Millis) -> bool {
        let limit_ms = if self.limit_ms == 0 {
            self.times.sync_ms
        } else {
            self.limit_ms
        };
        self.is_late(now) && self.confirmed_at().is_some_and(|at| now.since(at) > limit_ms / 2)
    }

    /// Returns when the lease of the shortest session ends.
    fn first_lapse(&self) -> Option<Millis> {
        Some(self.basis_of_leases()?.end_of_lease(self.times.session_ms_min))
    }

    /// Raises the limit for silence to twice the time of an election. With slow disks or long links, replacing the leader
    /// early would keep clients waiting for longer than the silence.
    fn adapt_limit(&mut self, role: MemberRole, now: Millis) {
        // A leader's confirmations take one round trip. Its learners get its limit.
        let round_trip_ms = if role == MemberRole::Leader {
            self.lag.value()
        } else {
            0
        };
        let election_ms = STEPS_OF_ELECTION.saturating_mul(self.disk.sync_ms(now) + round_trip_ms);
        if self.times.silence_ms > 0 {
            self.limit_ms = election_ms
                .saturating_mul(2)
                .min(self.times.sync_ms)
                .max(self.times.silence_ms);
        }
    }

    /// Returns when the silence on a link becomes too long: after the greater of the two limits, if both servers have one.
    fn end_of_silence(&self, link: &Link) -> Option<Millis> {
        (link.limit_ms.min(self.limit_ms) > 0).then(|| link.heard_at.plus(link.limit_ms.max(self.limit_ms)))
    }

    fn is_silent(&self, link: &Link, now: Millis) -> bool {
        self.end_of_silence(link).is_some_and(|at| at <= now)
    }

    /// Returns whether several beats in a row are missing on a link.
    const fn is_quiet(&self, link: &Link, now: Millis) -> bool {
        now.since(link.heard_at) >= self.times.pause_ms()
    }

    /// Returns since when this server has not heard its leader or its quorum, if that may end in an election.
    fn unheard_since(&self, role: MemberRole, now: Millis) -> Option<Millis> {
        let since = match &self.leader {
            Some(link) => self.is_quiet(link, now).then_some(link.heard_at),
            None => self
                .confirmed_at()
                .filter(|_| role == MemberRole::Leader && self.is_late(now)),
        };
        since.filter(|since| self.limit_ms > 0 && now.since(*since) >= self.times.silence_ms / 4)
    }

    fn beat(&self, time: Option<Millis>) -> Signal {
        let limit_ms = self.limit_ms;
        Signal::Beat(Beat { limit_ms, time })
    }

    /// Does not hold against the others the time in which this server could not listen.
    fn excuse(&mut self, pause_ms: u64, now: Millis) {
        for link in self.learners.values_mut().chain(&mut self.leader) {
            link.heard_at = link.heard_at.plus(pause_ms).min(now);
        }
    }

    fn plan_check(&mut self, now: Millis) {
        let beat_ms = self.times.beat_ms;
        let again = now.plus(beat_ms.div_ceil(2));
        let lapse = self.first_lapse().map(|at| at.max(again));
        let silence = self.leader.as_ref().map(|link| {
            let end = self.end_of_silence(link).filter(|end| *end > now);
            let next_doubt = link.heard_at.plus(self.times.pause_ms()).max(again);
            end.map_or(next_doubt, |end| end.min(next_doubt))
        });
        // Normally the next ping comes first, so this costs no wake-up.
        let routine = self.confirmation.map(|_| now.plus(2 * beat_ms));
        self.checked_at = now;
        self.due = [lapse, silence, routine].into_iter().flatten().min();
    }
}

impl<O: Outside> Member<O> {
    /// Turns on the limit for silence, the leases of sessions and the leader's terms. Without them, a member behaves like
    /// a Java server. Call this before [`Member::begin`].
    pub fn keep_contact(&mut self, times: ContactTimes) {
        self.peer.ping_every(times.beat_ms);
        self.contact = Some(Contact {
            times,
            limit_ms: times.silence_ms,
            leader: None,
            learners: BTreeMap::new(),
            last_reports: BTreeMap::new(),
            opinions: Opinions::default(),
            confirmation: None,
            leaderless_at: Millis(0),
            lag: Least::new(times.beat_ms / 2),
            disk: DiskTime::default(),
            checked_at: Millis(0),
            due: None,
        });
    }

    /// Reports that the write of [`Outside::probe_disk`] is over.
    pub fn disk_probed(&mut self, now: Millis) {
        if let Some(contact) = &mut self.contact {
            contact.disk.probed(now);
        }
    }

    /// Returns whether a follower has missed so many beats that nobody should count on it.
    pub(crate) fn is_unheard(&self, sid: Sid) -> bool {
        let (Some(contact), Some(leader)) = (&self.contact, self.peer.as_leader()) else {
            return false;
        };
        let limit_ms = contact.times.pause_ms().max(REPORT_GAP_MS_MAX);
        let is_unheard = |link: &Link| !link.reports.is_empty() && contact.checked_at.since(link.heard_at) > limit_ms;
        let mut links = contact.learners.iter();
        links.any(|(id, link)| leader.sid_of(*id) == Some(sid) && is_unheard(link))
    }

    /// Closes the connections whose leases have ended, and gives up on silent servers.
    pub(crate) fn watch_contact(&mut self, out: &mut O) -> Result<(), Stopped> {
        if let Some(at) = self.peer.as_leader().and_then(Leader::confirmed_at) {
            self.take_confirmation(out, at);
        }
        let (now, judges_pause) = (out.host().mono(), self.has(Fault::JudgesAfterPause));
        let adapts_limit = !self.has(Fault::IgnoresSlowElections);
        let Some(contact) = &mut self.contact else {
            return Ok(());
        };
        let times = contact.times;
        let may_check = |due: &Millis| *due <= now || now.since(contact.checked_at) >= times.beat_ms.div_ceil(2);
        let Some(due) = contact.due.filter(may_check) else {
            return Ok(());
        };
        if now.since(due) >= times.beat_ms && !judges_pause {
            contact.excuse(now.since(contact.checked_at), now);
        }
        if let Some(since) = contact
            .unheard_since(self.role, now)
            .filter(|_| !self.peer.is_observer())
            && contact.disk.begin_probe(since, now)
        {
            out.probe_disk();
        }
        if adapts_limit {
            contact.adapt_limit(self.role, now);
        }
        self.note_transfers(out, now);
        self.give_grace(now);
        self.close_lapsed(out, now);
        self.watch_silence(out, now)?;
        if let Some(contact) = &mut self.contact {
            if self.role == MemberRole::Looking && !self.node.has_connections() {
                contact.confirmation = None;
            }
            contact.plan_check(now);
        }
        Ok(())
    }

    /// Runs `write`, which keeps this server from sending until the disk is done. Meanwhile only `syncLimit` applies.
    pub(crate) fn while_silent<R>(&self, out: &mut O, write: impl FnOnce(&mut O) -> R) -> R {
        let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::WritesUnannounced)) else {
            return write(out);
        };
        let announce = |out: &mut O, limit_ms| {
            let beat = Signal::Beat(Beat { limit_ms, time: None });
            if contact.leader.is_some() {
                out.send_to_leader(&beat.into());
            }
            for id in contact.learners.keys().filter(|id| self.peer.is_synced(**id)) {
                out.send_to_learner(*id, &beat.into());
            }
            out.flush_links();
        };
        announce(out, 0);
        let result = write(out);
        announce(out, contact.limit_ms);
        result
    }

    // The link to the leader.

    /// Notes that messages of the leader have arrived.
    pub(crate) fn leader_heard(&mut self, out: &mut O, now: Millis) {
        if let Some(link) = self.contact.as_mut().and_then(|contact| contact.leader.as_mut()) {
            link.heard_at = now;
            self.end_doubts(out);
        }
    }

    /// Notes that a part of a long message has arrived. The leader's pings wait behind it, so show a sign of life.
    pub(crate) fn leader_partly_heard(&mut self, out: &mut O, now: Millis) {
        self.leader_heard(out, now);
        if let Some(contact) = self.contact.as_ref().filter(|contact| contact.leader.is_some()) {
            out.send_to_leader(&contact.beat(None).into());
        }
    }

    /// Notes what a ping of the leader says about contact. Returns whether the ping has no other purpose.
    pub(crate) fn take_leaders_beat(&mut self, out: &mut O, zxid: Zxid) -> bool {
        let (now, is_serving) = (out.host().mono(), self.peer.established().is_some());
        let signal = Signal::decode(zxid);
        let is_announcement = matches!(signal, Some(Signal::Beat(Beat { time: None, .. })));
        let trusts_pings = self.has(Fault::TrustsPings);
        let Some(contact) = self.contact.as_mut().filter(|_| is_serving) else {
            return is_announcement;
        };
        let Some(Signal::Beat(Beat { limit_ms, time })) = signal else {
            if contact.leader.is_none() {
                // Such a leader says neither whether it hears this server, nor whether it has a quorum. Its ping may
                // have waited through a pause of this server, so it must not revive a lease that has ended.
                self.close_lapsed(out, now);
                self.confirm_without_beats(out, now);
            }
            return false;
        };
        let link = Link {
            limit_ms,
            heard_at: now,
            reports: VecDeque::new(),
        };
        if contact.leader.replace(link).is_none() {
            out.send_to_leader(&contact.beat(None).into());
        }
        if let Some(time) = time.filter(|time| time.0 > 0) {
            self.take_confirmation(out, if trusts_pings { now } else { time.min(now) });
        }
        is_announcement
    }

    /// Adds the beat to a ping for the leader.
    pub(crate) fn add_beat(&self, message: &mut LearnerMessage<Bytes>) {
        let contact = self.contact.as_ref().filter(|contact| contact.leader.is_some());
        if let (Some(contact), LearnerMessage::Ping { zxid, .. }) = (contact, message) {
            *zxid = contact.beat(Some(self.node.activity_reported_until())).encode();
        }
    }

    // The links to learners.

    /// Notes that bytes of a learner have arrived.
    pub(crate) fn learner_heard(&mut self, id: LearnerId, now: Millis) {
        if let Some(link) = self.contact.as_mut().and_then(|contact| contact.learners.get_mut(&id)) {
            link.heard_at = now;
        }
    }

    /// Notes what a learner's message says about contact. Returns whether the message has no other purpose.
    pub(crate) fn take_learners_beat(&mut self, out: &mut O, id: LearnerId, message: &LearnerMessage<Bytes>) -> bool {
        let now = out.host().mono();
        match message {
            LearnerMessage::Ping { zxid, .. } if self.take_name(*zxid, now) => return true,
            // A voter that has left meanwhile no longer knows whose doubts it has answered.
            LearnerMessage::FollowerInfo { .. } if self.postponed_expiry(now).is_some() => self.renew_grace(None, now),
            _ => {}
        }
        let Some(contact) = &mut self.contact else { return false };
        match message {
            LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. }
                if info.has(Capability::ExchangesBeats) =>
            {
                contact.learners.insert(id, Link::default());
                false
            }
            LearnerMessage::Ping { zxid, .. } => {
                let (Some(link), Some(Signal::Beat(beat))) = (contact.learners.get_mut(&id), Signal::decode(*zxid))
                else {
                    return false;
                };
                if link.reports.is_empty() {
                    // The leases of the clients that the learner has held need a first report, and its confirmation.
                    self.peer.ping_by(out.host().mono().plus(FIRST_BEATS_MS));
                }
                link.limit_ms = beat.limit_ms;
                link.reports.extend(beat.time.map(|time| (time, out.host().mono())));
                if link.reports.len() > REPORTS_MAX {
                    link.reports.pop_front();
                }
                beat.time.is_none()
            }
            _ => false,
        }
    }

    /// Returns whether this leader and one learner are a quorum.
    fn is_quorum_with(&self, id: LearnerId) -> bool {
        let sid = self.peer.as_leader().and_then(|leader| leader.sid_of(id));
        let members = self.peer.members();
        sid.is_some() && members.all_quorums(|voter| voter == self.config.sid || Some(voter) == sid)
    }

    /// Sends a message to a learner, with a beat if the message is a ping or lets the learner serve, and with the terms
    /// if it ends the history.
    pub(crate) fn send_with_beat(&self, out: &mut O, id: LearnerId, message: &LeaderMessage<Bytes>) {
        if matches!(message, LeaderMessage::NewLeader { .. }) {
            self.agreements.send(out, id);
        }
        let has_beat = matches!(message, LeaderMessage::Ping { .. } | LeaderMessage::UpToDate);
        let contact = self.contact.as_ref().filter(|_| has_beat);
        let Some((contact, link)) = contact.and_then(|contact| Some((contact, contact.learners.get(&id)?))) else {
            return out.send_to_learner(id, message);
        };
        let time = if matches!(message, LeaderMessage::UpToDate) {
            out.send_to_learner(id, message);
            None
        } else {
            let is_relayed = self.role != MemberRole::Leader && !self.has(Fault::ConfirmsUnrelayed);
            let confirmation = contact.confirmed_at().and_then(|own| match is_relayed {
                true => contact.confirmation_for_observer(link, own),
                // No other leader can be elected without one of the two.
                false if self.is_quorum_with(id) => link.reports.back().map(|(time, _)| *time),
                // The learner has just begun its leases, and would end them again.
                false if self.awaits_first_pings(out.host().mono()) => None,
                false => link.confirmation(own),
            });
            Some(confirmation.unwrap_or(Millis(0)))
        };
        out.send_to_learner(id, &contact.beat(time).into());
    }
}
