//! What a member does when it or others lack disk space or memory.
//!
//! Learners report their own [`Shortage`] to the leader. The leader derives the shortage of the ensemble and announces
//! it, and each server then refuses the writes of its own clients. The leader could refuse them only with a transaction,
//! which would take room on every disk.
//!
//! Both messages are a [`Signal::Room`]. A learner offers to exchange them, and sends none before it has received one.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use zebu_node::{Host, NodeRole, Room, Shortage, Stopped};
use zebu_proto::quorum::{Capability, LearnerMessage, RoomReport, Signal};
use zebu_proto::{Millis, OpCode, Sid, Zxid};
use zebu_zab::{Leader, LearnerId, Peer};

use crate::handover::Successor;
use crate::member::{Duty, Member};
use crate::outside::{MemberRole, Outside};

/// Least time between two handovers for lack of disk space, if the followers are known to have room.
const HANDOVER_MS_MIN: u64 = 5000;
/// The same if some followers do not report. They may be full too, and each handover disconnects their clients.
const BLIND_HANDOVER_MS_MIN: u64 = 60_000;
/// Time after which a server forgets that it has made way for absent voters.
const MADE_WAY_MS_MAX: u64 = 60 * 60 * 1000;
/// A learner with a full disk leaves its leader once this many bytes wait for its log.
const WAITING_BYTES_MAX: usize = 256 << 10;
/// Number of refusals that are logged during one shortage of disk space for learners that do not refuse writes
/// themselves. They take about 1 MiB. Each further refusal ends the learner's connection instead.
const LOGGED_REFUSALS_MAX: u32 = 16 << 10;

/// What the servers have said about their room. Forgotten when the role ends.
#[derive(Debug, Default)]
pub(crate) struct RoomReports {
    /// The learners that have offered to exchange shortages.
    learners: BTreeMap<LearnerId, Reporter>,
    /// Whether a learner has ever reported a shortage. Until then, a turn need not look at the learners.
    has_any: bool,
    /// Whether a learner has asked for a transaction since the last turn.
    wants_txn: bool,
    /// The shortage that all of `learners` have received, if they have.
    announced: Option<Shortage>,
    /// Since when this leader refuses writes for lack of disk space.
    refusing_since: Option<Millis>,
    /// The shortage of the ensemble, as this learner last received it.
    received: Option<Shortage>,
    /// The room that this learner last reported.
    reported: RoomReport,
    /// The last applied transaction at that time.
    reported_at: Zxid,
}

/// The history of the current shortage of disk space. It outlasts changes of role.
#[derive(Debug, Default)]
pub(crate) struct FullDisk {
    handed_over_at: Option<Millis>,
    logged_refusals: u32,
    /// When this server last made way for voters that do not reach it, and how often it has.
    made_way: Option<(Millis, u32)>,
}

impl FullDisk {
    /// Returns whether this server has just made way, and so should let another one win the election.
    pub(crate) fn makes_way(&self, now: Millis) -> bool {
        self.made_way.is_some_and(|(at, _)| now.since(at) < HANDOVER_MS_MIN)
    }
}

#[derive(Debug)]
struct Reporter {
    sid: Sid,
    report: RoomReport,
    announced: Option<Shortage>,
    /// Whether the learner has answered the first announcement.
    has_reported: bool,
}

impl RoomReports {
    /// Returns the last report of a server, or `None` if the server does not report.
    fn of(&self, sid: Sid) -> Option<&Reporter> {
        self.learners.values().rfind(|learner| learner.sid == sid)
    }

    /// Returns whether a server has reported that its disk is nearly full.
    pub(crate) fn is_full(&self, sid: Sid) -> bool {
        self.of(sid)
            .is_some_and(|learner| learner.report.shortage >= Shortage::Disk)
    }

    /// Forgets a learner whose connection has ended.
    pub(crate) fn forget(&mut self, id: LearnerId) {
        self.learners.remove(&id);
    }
}

impl<O: Outside> Member<O> {
    /// Decides which writes are refused, and informs the other servers of any change.
    pub(crate) fn watch_room(&mut self, out: &mut O) -> Result<(), Stopped> {
        let room = out.host().room();
        if room.disk == Shortage::None && !self.node.is_handover_due() {
            self.full_disk.handed_over_at = None;
        }
        match self.node.role() {
            NodeRole::Leading => self.lead_with(out, &room),
            NodeRole::Learning => self.learn_with(out, &room),
            NodeRole::Alone | NodeRole::ReadOnly | NodeRole::Looking => self.node.refuse_writes(false),
        }
        // What the leader sends would pile up in memory, and become a batch for which no purge can make room.
        let piles_up = self.role == MemberRole::Looking || self.node.log_mut().byte_len() > WAITING_BYTES_MAX;
        if matches!(self.duty, Duty::Learning(_)) && piles_up {
            self.gives_up_for_room(out);
            return self.notify_peer(out, |_, _, _| {});
        }
        Ok(())
    }

    /// Ends the attempt to take a role if the disk is full, and returns whether it did. The server then waits for room.
    pub(crate) fn gives_up_for_room(&mut self, out: &mut O) -> bool {
        let is_full = out.host().room().disk == Shortage::Exhausted;
        if is_full {
            self.follow_up(out, |peer, _, effects| {
                peer.step_down("the disk is full; this server waits until it has room", effects);
            });
        }
        is_full
    }

    fn lead_with(&mut self, out: &mut O, room: &Room) {
        let Some(leader) = self.peer.as_leader() else {
            return;
        };
        let is_handing_over = self.is_handing_over();
        // One turn cannot make more transactions than may wait for the log.
        let may_fill_up = room.disk > Shortage::None || room.log_bytes < self.config.unlogged_bytes_max as u64;
        let now = out.host().mono();
        let may_hand_over = may_fill_up && !is_handing_over && self.may_hand_over(leader, now);
        // The next leader has room for the writes that this one accepts until it has handed over.
        let has_successor = may_hand_over || is_handing_over && self.full_disk.handed_over_at.is_some();
        let own = match has_successor {
            true => Room {
                lacks_memory: room.lacks_memory,
                ..Room::PLENTY
            },
            false => *room,
        };
        let shortage = own.shortage().max(self.shortage_of_followers(leader));
        if shortage.max(room.disk) < Shortage::Disk {
            self.full_disk.logged_refusals = 0;
            self.room_reports.refusing_since = None;
        }
        let absent_may_help = shortage >= Shortage::Disk && !is_handing_over && self.absent_may_help(leader);
        match has_successor {
            true => self.node.limit_writes_until_handover(shortage, room.log_bytes),
            false => self.node.limit_writes(shortage, room.log_bytes),
        }
        self.announce(out, shortage);
        if may_hand_over && room.disk > Shortage::None {
            self.full_disk.handed_over_at = Some(now);
            self.begin_handover(Successor::Elected, now);
            return;
        }
        if absent_may_help && self.is_time_to_make_way(now) {
            self.begin_handover(Successor::Elected, now);
            return;
        }
        if (core::mem::take(&mut self.room_reports.wants_txn) || own.wants_txn) && !is_handing_over {
            self.node.advance_zxid(out.host().now());
        }
    }

    /// Hands over without waiting for the last requests of the learners, for which there is no room.
    pub(crate) fn hand_over_for_room(&mut self, out: &mut O) -> Result<(), Stopped> {
        self.full_disk.handed_over_at = Some(out.host().mono());
        self.ask_peer(out, Peer::hand_over)
    }

    /// Returns whether the followers with room are a quorum without this server, and the last handover is long ago.
    fn may_hand_over(&self, leader: &Leader, now: Millis) -> bool {
        let since_ms = self.full_disk.handed_over_at.map_or(u64::MAX, |at| now.since(at));
        let has_room = |sid| match self.room_reports.of(sid) {
            Some(learner) => learner.has_reported && learner.report.shortage < Shortage::Disk,
            None => since_ms >= BLIND_HANDOVER_MS_MIN,
        };
        let members = self.peer.members();
        since_ms >= HANDOVER_MS_MIN && members.all_quorums(|sid| follows(leader, sid) && has_room(sid))
    }

    /// Returns whether the voters that are not connected could complete a quorum with room under another leader. They
    /// may be running, and only unable to reach this server.
    fn absent_may_help(&self, leader: &Leader) -> bool {
        let may_have_room = |sid| sid != self.config.sid && !self.room_reports.is_full(sid);
        let members = self.peer.members();
        members.all_quorums(may_have_room) && !members.all_quorums(|sid| may_have_room(sid) && follows(leader, sid))
    }

    /// Gives absent voters a tick to connect. They may just as well be down, so each attempt doubles the wait.
    fn is_time_to_make_way(&mut self, now: Millis) -> bool {
        let recent = self
            .full_disk
            .made_way
            .filter(|(at, _)| now.since(*at) < MADE_WAY_MS_MAX);
        let attempts = recent.map_or(0, |(_, attempts)| attempts);
        let wait_ms = self.config.tick_ms.saturating_mul(2_u64.saturating_pow(attempts));
        let is_time = now.since(*self.room_reports.refusing_since.get_or_insert(now)) >= wait_ms;
        if is_time {
            self.full_disk.made_way = Some((now, attempts + 1));
        }
        is_time
    }

    /// Returns what the followers lack.
    ///
    /// Disk space is needed only on a quorum, because a follower without it waits, and catches up later. Memory is
    /// needed on every voter: a tree that has outgrown a server would keep that server out for good.
    fn shortage_of_followers(&self, leader: &Leader) -> Shortage {
        let reports = &self.room_reports;
        if !reports.has_any {
            return Shortage::None;
        }
        let report = |sid| reports.of(sid).map(|learner| learner.report).unwrap_or_default();
        let members = self.peer.members();
        let has_quorum = |level: &Shortage| {
            members.all_quorums(|sid| sid == self.config.sid || follows(leader, sid) && report(sid).shortage <= *level)
        };
        let of_quorum = Shortage::ALL.into_iter().find(has_quorum).unwrap_or_default();
        let mut voters = reports
            .learners
            .values()
            .filter(|learner| members.is_voter(learner.sid));
        match voters.any(|learner| learner.report.lacks_memory) {
            true => of_quorum.max(Shortage::Memory),
            false => of_quorum,
        }
    }

    fn learn_with(&mut self, out: &mut O, room: &Room) {
        let report = report_of(room);
        let reports = &self.room_reports;
        let wants_another = report.wants_txn && reports.reported_at != self.node.applied();
        if reports.received.is_some() && (reports.reported != report || wants_another) {
            self.report_room(out, report);
        }
        let mut shortage = self.room_reports.received.unwrap_or_default();
        if room.lacks_memory {
            // A Java leader does not know of the shortage, and no leader heeds that of an observer.
            shortage = shortage.max(Shortage::Memory);
        }
        self.node.limit_writes(shortage, u64::MAX);
        self.announce(out, shortage);
    }

    fn report_room(&mut self, out: &mut O, report: RoomReport) {
        self.room_reports.reported = report;
        self.room_reports.reported_at = self.node.applied();
        out.send_to_leader(&Signal::Room(report).into());
    }

    /// Sends the shortage to the synchronized learners that do not have it yet.
    fn announce(&mut self, out: &mut O, shortage: Shortage) {
        let reports = &mut self.room_reports;
        if reports.announced.replace(shortage) == Some(shortage) {
            return;
        }
        let report = RoomReport {
            shortage,
            ..RoomReport::default()
        };
        reports.learners.retain(|id, _| self.peer.has_learner(*id));
        for (id, learner) in &mut reports.learners {
            if !self.peer.is_synced(*id) {
                reports.announced = None;
            } else if learner.announced.replace(shortage) != Some(shortage) {
                out.send_to_learner(*id, &Signal::Room(report).into());
            }
        }
    }

    /// Handles a ping of the leader if it announces a shortage, and returns whether it does.
    pub(crate) fn take_announcement(&mut self, out: &mut O, zxid: Zxid) -> bool {
        let Some(Signal::Room(RoomReport { shortage, .. })) = Signal::decode(zxid) else {
            return false;
        };
        if self.room_reports.received.replace(shortage).is_none() {
            let report = report_of(&out.host().room());
            self.report_room(out, report);
        }
        true
    }

    /// Notes what a learner's message says about room. Returns whether the message has no other purpose.
    pub(crate) fn take_report(&mut self, id: LearnerId, message: &LearnerMessage<Bytes>) -> bool {
        let reports = &mut self.room_reports;
        match message {
            LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. }
                if info.has(Capability::ReportsRoom) =>
            {
                let learner = Reporter {
                    sid: info.sid,
                    report: RoomReport::default(),
                    announced: None,
                    has_reported: false,
                };
                reports.learners.insert(id, learner);
                reports.announced = None;
                false
            }
            LearnerMessage::Ping { zxid, .. } => {
                let learner = reports
                    .learners
                    .get_mut(&id)
                    .filter(|learner| learner.announced.is_some());
                let (Some(learner), Some(Signal::Room(report))) = (learner, Signal::decode(*zxid)) else {
                    return false;
                };
                (learner.report, learner.has_reported) = (report, true);
                reports.wants_txn |= report.wants_txn;
                reports.has_any |= report.shortage > Shortage::None;
                true
            }
            _ => false,
        }
    }

    /// Counts a learner's request if there is no disk space for it. Returns whether to disconnect the learner instead of
    /// answering with a transaction.
    pub(crate) fn is_refusal_too_many(&mut self, out: &mut O, id: LearnerId, op: i32, body: &[u8]) -> bool {
        let node = &self.node;
        if node.shortage() < Shortage::Disk || self.room_reports.learners.contains_key(&id) {
            return false;
        }
        let is_refused = |op| {
            out.host()
                .read(|replica, _| node.lacks_room_for(replica.tree(), op, body))
        };
        if !OpCode::from_i32(op).is_some_and(is_refused) {
            return false;
        }
        let count = &mut self.full_disk.logged_refusals;
        *count = count.saturating_add(1);
        *count > LOGGED_REFUSALS_MAX || node.shortage() == Shortage::Exhausted
    }
}

fn report_of(room: &Room) -> RoomReport {
    RoomReport {
        shortage: room.shortage(),
        wants_txn: room.wants_txn,
        lacks_memory: room.lacks_memory,
    }
}

fn follows(leader: &Leader, sid: Sid) -> bool {
    leader.synced().any(|synced| synced == (sid, false))
}
