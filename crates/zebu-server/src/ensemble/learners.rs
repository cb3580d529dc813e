//! The learners connected to this server, and the packets sent to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use zebu_proto::quorum::LeaderMessage;
use zebu_zab::LearnerId;

use crate::applied::Applied;
use crate::links::broadcast::{Broadcast, CHUNK_BYTES, Section};
use crate::links::link::{Link, TreeSource};

/// Maximum backlog of transactions not yet sent to all observers, in bytes. At this limit, the slowest observer is
/// disconnected. It then reconnects and catches up from the log, which needs little memory. At 20,000 100-byte writes
/// per second, a stalled observer takes 17 seconds to reach the limit. By then, `syncLimit` has usually disconnected it
/// anyway.
const OBSERVER_BYTES_MAX: usize = 64 << 20;
/// Maximum backlog of proposals not yet sent to all followers, in bytes. A stalled follower may be needed for a quorum,
/// so its connection must stay open even if none of the in-flight requests has been sent to it. This limit is therefore
/// higher than the in-flight request limit (256 MiB, see `limits.rs`).
const FOLLOWER_BYTES_MAX: usize = 320 << 20;
/// Maximum number of observers that the node thread writes to directly. Direct writes have the lowest latency, but cost
/// about ten microseconds each. Any other observers are served by their own tasks, which can batch several packets into
/// one write.
const OBSERVERS_SENT_AT_ONCE: usize = 3;
/// Interval between turns when passive observers take turns receiving data, which they do if there are more than
/// [`OBSERVERS_SENT_AT_ONCE`] observers. Together they then cost at most 2,000 writes per second, and never hold up the
/// peers thread for long. An observer is passive if none of its clients is writing, so taking turns never delays a
/// reply.
const TURN_INTERVAL: Duration = Duration::from_micros(500);
/// An observer counts as passive once it has forwarded no requests for this long.
const PASSIVE_AFTER: Duration = Duration::from_secs(1);

/// The connections to all learners, and the packets that these connections share.
#[derive(Default)]
pub(super) struct Learners {
    links: BTreeMap<LearnerId, Learner>,
    broadcasts: Broadcasts,
    /// The learner that forwarded the most recent client request.
    last_requester: Option<LearnerId>,
    /// Time of the latest turn assigned to a passive observer.
    last_turn: Option<Instant>,
}

/// Packet streams shared between learners: one for followers and one for observers. A learner usually receives every
/// packet in its stream, so one queue entry can refer to many packets.
#[derive(Default)]
struct Broadcasts {
    /// PROPOSAL and COMMIT packets.
    proposals: Broadcast,
    /// INFORM packets.
    informs: Broadcast,
}

struct Learner {
    link: Arc<Link>,
    /// Shared packets that have not been passed to the learner's link yet.
    section: Option<Section>,
    /// Whether the last transaction was sent to the learner as an INFORM packet, which means that the learner is an
    /// observer.
    is_observer: bool,
    news: News,
    /// When the learner last forwarded a client request.
    forwarded_at: Option<Instant>,
    /// When this passive observer is due to receive its transactions, or when it last received them.
    turn: Option<Instant>,
    /// The synchronization method in use; `None` unless the learner is being synchronized.
    sync: Option<SyncKind>,
}

/// How a learner is synchronized.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncKind {
    /// By sending the missing transactions.
    Diff,
    /// By sending the whole tree.
    Snapshot,
}

/// The most urgent kind of packet that has been queued for a learner since the last flush.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum News {
    Nothing,
    /// Only transactions for an observer. These are not urgent, because observers are never part of a quorum.
    Informs,
    Other,
}

impl Broadcasts {
    /// Seals the shared streams so that all their packets are readable, then queues `section` on the link.
    fn hand_over(&mut self, link: &Link, section: Option<Section>) {
        if let Some(section) = section {
            self.proposals.seal();
            self.informs.seal();
            link.send_shared(section);
        }
    }
}

impl Learners {
    pub(super) fn insert(&mut self, id: LearnerId, link: Arc<Link>) {
        let learner = Learner {
            link,
            section: None,
            is_observer: false,
            news: News::Nothing,
            forwarded_at: None,
            turn: None,
            sync: None,
        };
        self.links.insert(id, learner);
    }

    /// Removes a learner. Packets that are already queued are still sent.
    pub(super) fn remove(&mut self, id: LearnerId) -> Option<Arc<Link>> {
        let learner = self.links.remove(&id)?;
        self.broadcasts.hand_over(&learner.link, learner.section);
        Some(learner.link)
    }

    pub(super) fn get(&self, id: LearnerId) -> Option<&Arc<Link>> {
        self.links.get(&id).map(|learner| &learner.link)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LearnerId, &Arc<Link>)> {
        self.links.iter().map(|(id, learner)| (*id, &learner.link))
    }

    /// Records that a learner has started synchronizing. Returns how many learners are synchronizing by the same
    /// method.
    pub(super) fn begin_sync(&mut self, id: LearnerId, sync: SyncKind) -> usize {
        if let Some(learner) = self.links.get_mut(&id) {
            learner.sync = Some(sync);
        }
        self.count_syncs(sync)
    }

    /// Records that a learner has finished synchronizing. Returns the method used, and how many learners are still
    /// synchronizing by that method.
    pub(super) fn end_sync(&mut self, id: LearnerId) -> Option<(SyncKind, usize)> {
        let sync = self.links.get_mut(&id)?.sync.take()?;
        Some((sync, self.count_syncs(sync)))
    }

    fn count_syncs(&self, sync: SyncKind) -> usize {
        self.links.values().filter(|learner| learner.sync == Some(sync)).count()
    }

    /// Records that a learner has forwarded a client request, so that it receives the result without delay.
    pub(super) fn note_request(&mut self, id: LearnerId) {
        if let Some(learner) = self.links.get_mut(&id) {
            learner.forwarded_at = Some(Instant::now());
            self.last_requester = Some(id);
        }
    }

    /// Queues a packet until the next flush.
    pub(super) fn send(&mut self, id: LearnerId, message: &LeaderMessage<Bytes>) {
        let Some(learner) = self.links.get_mut(&id) else { return };
        let broadcasts = &mut self.broadcasts;
        let (broadcast, zxid, news) = match message {
            LeaderMessage::Proposal { zxid, .. }
            | LeaderMessage::Commit { zxid }
            | LeaderMessage::CommitAndActivate { zxid, .. } => (&mut broadcasts.proposals, zxid, News::Other),
            LeaderMessage::Inform { zxid, .. } | LeaderMessage::InformAndActivate { zxid, .. } => {
                (&mut broadcasts.informs, zxid, News::Informs)
            }
            LeaderMessage::LeaderInfo { .. }
            | LeaderMessage::Diff { .. }
            | LeaderMessage::Trunc { .. }
            | LeaderMessage::Snap { .. }
            | LeaderMessage::NewLeader { .. }
            | LeaderMessage::UpToDate
            | LeaderMessage::Ping { .. }
            | LeaderMessage::Revalidate { .. }
            | LeaderMessage::Sync => {
                broadcasts.hand_over(&learner.link, learner.section.take());
                learner.news = News::Other;
                if !learner.link.send(|out| message.encode(out)) {
                    learner.abandon();
                }
                return;
            }
        };
        learner.is_observer = news == News::Informs;
        learner.news = learner.news.max(news);
        let before = broadcast.append(message, *zxid, &mut learner.section);
        broadcasts.hand_over(&learner.link, before);
    }

    /// Queues a tree until the next flush. Packets that are queued afterwards are sent after the tree.
    pub(super) fn send_tree(&mut self, id: LearnerId, source: TreeSource, applied: &Applied) {
        if let Some(learner) = self.links.get_mut(&id) {
            self.broadcasts.hand_over(&learner.link, learner.section.take());
            learner.news = News::Other;
            learner.link.send_tree(source, applied);
        }
    }

    /// Returns the link of a learner that is about to be sent transactions from the log. Before reading the log, the
    /// caller must wait for the link to drain, including the packets of the next flush: see [`Link::drained`].
    pub(super) fn read_log(&mut self, id: LearnerId) -> Option<Arc<Link>> {
        let learner = self.links.get_mut(&id)?;
        learner.news = News::Other;
        learner.link.expect_flush();
        Some(learner.link.clone())
    }

    /// Returns whether the next flush will send committed transactions to observers.
    pub(super) fn has_informs(&self) -> bool {
        self.links.values().any(|learner| learner.news == News::Informs)
    }

    /// Sends the queued packets to the learners, but writes no more than each socket accepts without blocking.
    pub(super) fn flush(&mut self) {
        // Serve the last requester first. Its client is probably waiting, and each write delays the next one.
        if let Some(learner) = self.last_requester.and_then(|id| self.links.get_mut(&id))
            && learner.news == News::Other
        {
            learner.take_news(&mut self.broadcasts);
            learner.link.flush();
        }
        let observers = self.links.values().filter(|learner| learner.is_observer).count();
        let crowded_at = (observers > OBSERVERS_SENT_AT_ONCE).then(Instant::now);
        let mut informed = 0;
        for learner in self.links.values_mut() {
            match (learner.take_news(&mut self.broadcasts), crowded_at) {
                (News::Nothing, _) => {}
                (News::Other, _) => learner.link.flush(),
                (News::Informs, Some(now)) if learner.is_passive(now) => {
                    learner.flush_in_turn(&mut self.last_turn, now)
                }
                (News::Informs, _) if informed >= OBSERVERS_SENT_AT_ONCE => learner.link.flush_later(),
                (News::Informs, _) => {
                    informed += 1;
                    learner.link.flush();
                }
            }
        }
        self.close_slowest(false, FOLLOWER_BYTES_MAX);
        self.close_slowest(true, OBSERVER_BYTES_MAX);
    }

    /// Closes connections, largest backlog first, until the shared packets use at most `bytes_max` bytes of memory.
    fn close_slowest(&mut self, is_observer: bool, bytes_max: usize) {
        let Broadcasts { proposals, informs } = &self.broadcasts;
        let broadcast = if is_observer { informs } else { proposals };
        while broadcast.held() > bytes_max {
            let learners = self.links.values().filter(|learner| learner.is_observer == is_observer);
            let slowest = learners.max_by_key(|learner| learner.link.waiting_bytes());
            match slowest.filter(|learner| learner.link.waiting_bytes() > CHUNK_BYTES) {
                Some(slowest) => slowest.abandon(),
                None => return,
            }
        }
    }

    /// Sends the remaining packets to each learner and closes its connection, within a time limit: see [`Link::close`].
    pub(super) fn close(&mut self) {
        self.flush();
        for learner in std::mem::take(&mut self.links).into_values() {
            learner.link.close();
        }
    }
}

impl Learner {
    /// Passes the shared packets to the link. Returns what has been queued since the last call.
    fn take_news(&mut self, broadcasts: &mut Broadcasts) -> News {
        broadcasts.hand_over(&self.link, self.section.take());
        std::mem::replace(&mut self.news, News::Nothing)
    }

    /// Schedules the queued packets for this observer's next turn. If it has no upcoming turn, it is assigned the one
    /// after `last_turn`.
    fn flush_in_turn(&mut self, last_turn: &mut Option<Instant>, now: Instant) {
        let turn = self.turn.filter(|turn| *turn > now).unwrap_or_else(|| {
            let next = last_turn.map_or(now, |last| now.max(last + TURN_INTERVAL));
            *last_turn.insert(next)
        });
        self.turn = Some(turn);
        self.link.flush_at(turn);
    }

    /// Returns whether the learner has not forwarded any request recently.
    fn is_passive(&self, now: Instant) -> bool {
        self.forwarded_at.is_none_or(|at| now - at >= PASSIVE_AFTER)
    }

    /// Closes the connection of a learner that has stopped reading. If the learner reconnects, it is synchronized
    /// again.
    fn abandon(&self) {
        let link = &self.link;
        tracing::warn!(sid = link.sid(), peer = %link.peer, unsent_bytes = link.waiting_bytes(), "closed the connection of a learner: it does not read what is sent to it");
        link.abandon();
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpStream;
    use zebu_proto::quorum::QuorumPacket;
    use zebu_proto::{SessionId, Zxid};

    use super::*;
    use crate::links::link::tests::link;
    use crate::links::transport::Transport;

    const TXN: Bytes = Bytes::from_static(&[7; 150]);

    /// Returns connected learners, and both ends of each connection. No task sends the queued data in the background.
    async fn learners(count: u64) -> (Learners, Vec<(Transport, TcpStream)>) {
        let mut learners = Learners::default();
        let mut sockets = Vec::new();
        for id in 0..count {
            let (link, socket, other) = link().await;
            learners.insert(LearnerId(id), link);
            sockets.push((socket, other));
        }
        (learners, sockets)
    }

    fn inform(learners: &mut Learners, zxids: std::ops::Range<i64>) {
        let ids: Vec<LearnerId> = learners.links.keys().copied().collect();
        for zxid in zxids.map(Zxid) {
            for id in &ids {
                learners.send(*id, &LeaderMessage::Inform { zxid, txn: TXN });
            }
            learners.flush();
        }
    }

    #[tokio::test]
    async fn queues_of_links_that_stand_still_own_next_to_nothing_of_a_broadcast() {
        let (mut learners, _sockets) = learners(3).await;
        inform(&mut learners, 0..40_000);
        for (_, link) in learners.iter() {
            let (waiting, owned) = (link.waiting_bytes(), link.owned_bytes());
            assert!(waiting > 1 << 20, "a socket takes a few megabytes: {waiting}");
            assert!(owned <= 8 << 10, "{owned} for {waiting}");
        }
    }

    #[tokio::test]
    async fn among_many_observers_only_those_with_writing_clients_are_sent_to_at_once() {
        let waiting =
            |learners: &Learners| -> Vec<bool> { learners.iter().map(|(_, link)| link.waiting_bytes() > 0).collect() };
        let (mut few, _sockets) = learners(3).await;
        inform(&mut few, 0..1);
        assert_eq!(waiting(&few), [false; 3]);

        let (mut many, _sockets) = learners(5).await;
        // A time in the future keeps the observer active, however slowly this test runs.
        many.links.get_mut(&LearnerId(4)).unwrap().forwarded_at = Some(Instant::now() + Duration::from_secs(3600));
        inform(&mut many, 0..1);
        assert_eq!(waiting(&many), [true, true, true, true, false]);
        let turns: Vec<Instant> = many.links.values().filter_map(|learner| learner.turn).collect();
        assert!(turns.len() == 4 && turns.windows(2).all(|pair| pair[1] - pair[0] == TURN_INTERVAL));
        many.send(LearnerId(1), &LeaderMessage::Sync);
        many.flush();
        assert_eq!(
            waiting(&many),
            [true, false, true, true, false],
            "a client awaits the sync"
        );
    }

    #[tokio::test]
    async fn learners_get_their_own_packets_and_those_for_all_in_order() {
        let (mut learners, mut sockets) = learners(2).await;
        let [one, two] = [0, 1].map(LearnerId);
        let mut expected = [Vec::new(), Vec::new()];
        for zxid in (1..2000).map(Zxid) {
            let proposal = LeaderMessage::Proposal { zxid, txn: TXN };
            let commit = LeaderMessage::Commit { zxid };
            let valid = LeaderMessage::Revalidate {
                session: SessionId(zxid.0),
                valid: true,
            };
            // The second learner receives no COMMIT packets, so its packets are not consecutive in the shared stream.
            let mut sent = vec![(one, proposal.clone()), (two, proposal), (one, commit)];
            if zxid.0 % 7 == 0 {
                sent.extend([(one, valid), (two, LeaderMessage::Ping { zxid })]);
            }
            for (id, message) in sent {
                learners.send(id, &message);
                message.encode(&mut expected[usize::try_from(id.0).unwrap()]);
            }
            if zxid.0 % 3 == 0 {
                learners.flush();
            }
        }
        learners.flush();
        for (id, (expected, (_, other))) in (0..).map(LearnerId).zip(expected.iter().zip(&mut sockets)) {
            let mut received = Vec::new();
            while received.len() < expected.len() {
                learners.get(id).unwrap().flush();
                other.read_buf(&mut received).await.unwrap();
            }
            assert!(received == *expected);
            assert!(QuorumPacket::decode(&received, 1000).unwrap().is_some());
        }
    }

    #[tokio::test]
    async fn the_learner_that_is_furthest_behind_is_closed_at_the_bound() {
        let (mut learners, mut sockets) = learners(2).await;
        let [slow, late] = [0, 1].map(LearnerId);
        for zxid in (0..100_000).map(Zxid) {
            learners.send(slow, &LeaderMessage::Inform { zxid, txn: TXN });
            if zxid.0 >= 50_000 {
                learners.send(late, &LeaderMessage::Inform { zxid, txn: TXN });
            }
        }
        learners.flush();
        let bytes_max = learners.get(late).unwrap().waiting_bytes() + CHUNK_BYTES * 2;
        learners.close_slowest(false, 0);
        assert!(learners.get(slow).unwrap().waiting_bytes() > 0, "it is an observer");
        learners.close_slowest(true, bytes_max);
        assert_eq!(learners.get(slow).unwrap().waiting_bytes(), 0);
        assert!(learners.get(late).unwrap().waiting_bytes() > 0);
        assert!(learners.broadcasts.informs.held() <= bytes_max);
        let mut rest = Vec::new();
        let _ = sockets[0].1.read_to_end(&mut rest).await;
        assert!(rest.len() < 100_000 * TXN.len());
    }
}
