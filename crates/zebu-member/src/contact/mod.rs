//! Notices soon that a server has fallen silent, and that this server is cut off.
//!
//! A learner offers to exchange [`Beat`]s by a bit in its protocol version, and sends none before it has received one.
//! On all other links, only `syncLimit` applies. The rules and their reasons are in the crate's README.

mod beat;
mod times;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_node::{Host, Stopped};
use zebu_proto::quorum::{LeaderMessage, LearnerMessage};
use zebu_proto::{Millis, Zxid};
use zebu_zab::{Leader, LearnerId};

use self::beat::Beat;
pub use self::times::ContactTimes;
use crate::fault::Fault;
use crate::member::Member;
use crate::outside::{Event, MemberRole, Outside};

/// The bit in a learner's protocol version by which it offers to exchange beats.
const EXCHANGES_BEATS: i32 = 0x2000;
/// The delay of the first beats on a link. Learners that join together share them.
const FIRST_BEATS_MS: u64 = 5;

/// What a member knows of its contact with the other servers.
#[derive(Debug)]
pub(crate) struct Contact {
    times: ContactTimes,
    /// The link to the leader, once a beat has arrived on it.
    leader: Option<Link>,
    /// The links of the learners that have offered to exchange beats.
    learners: BTreeMap<LearnerId, Link>,
    /// See [`zebu_node::Replica::confirm`]. It outlasts a role, because connections do.
    confirmed_at: Option<Millis>,
    checked_at: Millis,
    /// When to next check links and leases. `None` if there are neither.
    due: Option<Millis>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    /// The other server's limit for silence.
    limit_ms: u64,
    heard_at: Millis,
    /// The time in the learner's last beat, and when that beat arrived.
    reported: Option<(Millis, Millis)>,
}

impl Link {
    /// Returns when the silence becomes too long: after the greater of the two servers' limits, if both have one.
    fn deadline(&self, times: ContactTimes) -> Option<Millis> {
        (self.limit_ms.min(times.silence_ms) > 0).then(|| self.heard_at.plus(self.limit_ms.max(times.silence_ms)))
    }

    /// Translates this server's confirmation to the learner's clock. A delay on the way only makes the result earlier.
    fn confirmation(&self, own: Option<Millis>) -> Millis {
        match (self.reported, own) {
            (Some((time, arrived)), Some(own)) => Millis(time.0.saturating_sub(arrived.since(own))),
            _ => Millis(0),
        }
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
    }

    fn beat(&self, time: Option<Millis>) -> Zxid {
        let limit_ms = self.times.silence_ms;
        Beat { limit_ms, time }.encode()
    }

    /// Does not hold against the others the time in which this server could not listen.
    fn excuse(&mut self, pause_ms: u64, now: Millis) {
        for link in self.learners.values_mut().chain(&mut self.leader) {
            link.heard_at = link.heard_at.plus(pause_ms).min(now);
        }
    }

    fn plan_check(&mut self, now: Millis) {
        let ContactTimes {
            beat_ms, lease_ms_min, ..
        } = self.times;
        let lapse = self
            .confirmed_at
            .map(|at| at.plus(lease_ms_min).max(now.plus(beat_ms.div_ceil(2))));
        let silence = self.leader.and_then(|link| link.deadline(self.times));
        // Normally the next ping comes first, so this costs no wake-up.
        let routine = self.confirmed_at.map(|_| now.plus(2 * beat_ms));
        self.checked_at = now;
        self.due = [lapse, silence, routine].into_iter().flatten().min();
    }
}

impl<O: Outside> Member<O> {
    /// Turns on the limit for silence and the leases of sessions. Without them, a member behaves like a Java server.
    /// Call this before [`Member::begin`].
    pub fn keep_contact(&mut self, times: ContactTimes) {
        self.peer.ping_every(times.beat_ms);
        self.contact = Some(Contact {
            times,
            leader: None,
            learners: BTreeMap::new(),
            confirmed_at: None,
            checked_at: Millis(0),
            due: None,
        });
    }

    /// Begins the leases of a server that has just synchronized with a quorum. Read-only sessions need none.
    pub(crate) fn begin_leases(&mut self, out: &mut O, role: MemberRole) {
        let now = out.host().mono();
        self.close_lapsed(out, now);
        let at = match role {
            MemberRole::ReadOnly | MemberRole::Looking => None,
            MemberRole::Leader => Some(now),
            // The leader may have counted the timeouts of held clients for a while, and has no report of them yet.
            MemberRole::Follower | MemberRole::Observer if self.node.has_connections() => {
                self.contact.as_ref().and_then(|contact| contact.confirmed_at)
            }
            MemberRole::Follower | MemberRole::Observer => Some(now.plus(self.slack_ms())),
        };
        self.confirm(out, at);
        if let Some(contact) = &mut self.contact {
            contact.plan_check(now);
        }
    }

    /// Leaders without beats ping twice in a tick. This much is added so that no lease ends within one tick. It is 0
    /// unless `minSessionTimeout` is below its default.
    fn slack_ms(&self) -> u64 {
        let slack = |contact: &Contact| self.config.tick_ms.saturating_sub(contact.times.lease_ms_min);
        self.contact.as_ref().map_or(0, slack)
    }

    fn confirm(&mut self, out: &mut O, at: Option<Millis>) {
        let is_ignored = self.has(Fault::IgnoresLeases);
        let Some(contact) = &mut self.contact else { return };
        if core::mem::replace(&mut contact.confirmed_at, at) != at && !is_ignored {
            out.host().read(|replica, _| replica.confirm(at));
        }
    }

    fn close_lapsed(&mut self, out: &mut O, now: Millis) {
        let Some(contact) = &self.contact else { return };
        let unconfirmed_ms = contact.confirmed_at.map_or(0, |at| now.since(at));
        if unconfirmed_ms < contact.times.lease_ms_min {
            return;
        }
        let node = &self.node;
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

    /// Closes the connections whose leases have ended, and gives up on silent servers.
    pub(crate) fn watch_contact(&mut self, out: &mut O) -> Result<(), Stopped> {
        if let Some(at) = self.peer.as_leader().and_then(Leader::confirmed_at) {
            self.confirm(out, Some(at));
        }
        let (now, judges_pause) = (out.host().mono(), self.has(Fault::JudgesAfterPause));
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
        self.note_transfers(out, now);
        self.close_lapsed(out, now);
        let Some(contact) = &mut self.contact else {
            return Ok(());
        };
        let is_silent = |link: &Link| link.deadline(times).is_some_and(|at| at <= now);
        contact.learners.retain(|id, _| self.peer.has_learner(*id));
        let silent = contact.learners.iter().filter(|(_, link)| is_silent(link));
        self.peer
            .learners_are_silent(&silent.map(|(id, _)| *id).collect::<Vec<_>>());
        let has_lost_leader = contact.leader.take_if(|link| is_silent(link)).is_some();
        if self.role == MemberRole::Looking && !self.node.has_connections() {
            contact.confirmed_at = None;
        }
        contact.plan_check(now);
        match has_lost_leader {
            true => self.ask_peer(out, |peer, _, effects| peer.leader_is_silent(effects)),
            false => Ok(()),
        }
    }

    /// Runs `write`, which keeps this server from sending until the disk is done. Meanwhile only `syncLimit` applies.
    pub(crate) fn while_silent<R>(&self, out: &mut O, write: impl FnOnce(&mut O) -> R) -> R {
        let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::WritesUnannounced)) else {
            return write(out);
        };
        let announce = |out: &mut O, limit_ms| {
            let zxid = Beat { limit_ms, time: None }.encode();
            if contact.leader.is_some() {
                send_up(out, zxid);
            }
            for id in contact.learners.keys().filter(|id| self.peer.is_synced(**id)) {
                out.send_to_learner(*id, &LeaderMessage::Ping { zxid });
            }
            out.flush_links();
        };
        announce(out, 0);
        let result = write(out);
        announce(out, contact.times.silence_ms);
        result
    }

    // The link to the leader.

    /// Notes that messages of the leader have arrived.
    pub(crate) fn leader_heard(&mut self, now: Millis) {
        if let Some(link) = self.contact.as_mut().and_then(|contact| contact.leader.as_mut()) {
            link.heard_at = now;
        }
    }

    /// Notes that a part of a long message has arrived. The leader's pings wait behind it, so show a sign of life.
    pub(crate) fn leader_partly_heard(&mut self, out: &mut O, now: Millis) {
        self.leader_heard(now);
        if let Some(contact) = self.contact.as_ref().filter(|contact| contact.leader.is_some()) {
            send_up(out, contact.beat(None));
        }
    }

    /// Notes what a ping of the leader says about contact. Returns whether the ping has no other purpose.
    pub(crate) fn take_leaders_beat(&mut self, out: &mut O, zxid: Zxid) -> bool {
        let (now, is_serving) = (out.host().mono(), self.peer.established().is_some());
        let beat = Beat::decode(zxid);
        let is_announcement = beat.is_some_and(|beat| beat.time.is_none());
        let trusts_pings = self.has(Fault::TrustsPings);
        let Some(contact) = self.contact.as_mut().filter(|_| is_serving) else {
            return is_announcement;
        };
        let Some(Beat { limit_ms, time }) = beat else {
            if contact.leader.is_none() {
                // Such a leader says neither whether it hears this server, nor whether it has a quorum.
                self.confirm(out, Some(now.plus(self.slack_ms())));
            }
            return false;
        };
        let link = Link {
            limit_ms,
            heard_at: now,
            reported: None,
        };
        if contact.leader.replace(link).is_none() {
            send_up(out, contact.beat(None));
        }
        if let Some(time) = time.filter(|time| time.0 > 0) {
            self.confirm(out, Some(if trusts_pings { now } else { time.min(now) }));
        }
        is_announcement
    }

    /// Adds the offer or the beat to a message for the leader.
    pub(crate) fn add_beat(&self, message: &mut LearnerMessage<Bytes>) {
        let Some(contact) = &self.contact else { return };
        match message {
            LearnerMessage::Ping { zxid, .. } if contact.leader.is_some() => {
                *zxid = contact.beat(Some(self.node.activity_reported_until()));
            }
            LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. } => {
                info.protocol_version |= EXCHANGES_BEATS;
            }
            _ => {}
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
        let Some(contact) = &mut self.contact else { return false };
        match message {
            LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. }
                if info.protocol_version & EXCHANGES_BEATS != 0 =>
            {
                contact.learners.insert(id, Link::default());
                false
            }
            LearnerMessage::Ping { zxid, .. } => {
                let (Some(link), Some(beat)) = (contact.learners.get_mut(&id), Beat::decode(*zxid)) else {
                    return false;
                };
                if link.reported.is_none() {
                    // The leases of the clients that the learner has held need a first report, and its confirmation.
                    self.peer.ping_by(out.host().mono().plus(FIRST_BEATS_MS));
                }
                link.limit_ms = beat.limit_ms;
                link.reported = beat.time.map(|time| (time, out.host().mono())).or(link.reported);
                beat.time.is_none()
            }
            _ => false,
        }
    }

    /// Sends a message to a learner, with a beat if the message is a ping or lets the learner serve.
    pub(crate) fn send_with_beat(&self, out: &mut O, id: LearnerId, message: &LeaderMessage<Bytes>) {
        let has_beat = matches!(message, LeaderMessage::Ping { .. } | LeaderMessage::UpToDate);
        let contact = self.contact.as_ref().filter(|_| has_beat);
        let Some((contact, link)) = contact.and_then(|contact| Some((contact, contact.learners.get(&id)?))) else {
            return out.send_to_learner(id, message);
        };
        let time = if matches!(message, LeaderMessage::UpToDate) {
            out.send_to_learner(id, message);
            None
        } else {
            Some(link.confirmation(contact.confirmed_at))
        };
        let zxid = contact.beat(time);
        out.send_to_learner(id, &LeaderMessage::Ping { zxid });
    }
}

fn send_up(out: &mut impl Outside, zxid: Zxid) {
    let sessions = Vec::new();
    out.send_to_leader(&LearnerMessage::Ping { zxid, sessions });
}
