//! Counts the packets sent on a connection, and measures how long they wait in its queue.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use zebu_proto::Zxid;

use crate::telemetry::stats::LearnerQueue;

/// One in this many packets is timed, to measure how long packets wait in the send queue. Source:
/// `LearnerHandler.markerPacketInterval`.
const MARK_INTERVAL: u64 = 1000;
/// When [`Outgoing::writing`] becomes empty, its capacity is shrunk to this many elements.
const PORTIONS_KEPT: usize = 64;
/// Value of [`Traffic::last_zxid`] before the first packet with a zxid.
const NO_ZXID: i64 = -1;

/// A summary of consecutive packets in a queue: how many there are, and the last zxid among them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Packets {
    count: u32,
    /// The last positive zxid in these packets, or 0 if none of them has one.
    last: i64,
}

impl Packets {
    pub(crate) const fn one(zxid: Zxid) -> Self {
        Self { count: 1, last: zxid.0 }
    }

    /// Returns the summary of a single encoded packet. The zxid is read from the packet's header, where it follows the
    /// four-byte type.
    pub(crate) fn encoded(packet: &[u8]) -> Self {
        let zxid = packet.get(4..).and_then(<[u8]>::first_chunk);
        Self::one(Zxid(zxid.map_or(0, |zxid| i64::from_be_bytes(*zxid))))
    }

    /// Merges `next` into this summary. The packets in `next` must come later in the queue.
    pub(crate) const fn extend(&mut self, next: Self) {
        self.count = self.count.saturating_add(next.count);
        if next.last > 0 {
            self.last = next.last;
        }
    }
}

/// Packet statistics for a learner's connection since it was opened or last reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Traffic {
    /// Number of packets that are currently waiting to be sent.
    pub(crate) waiting: u64,
    pub(crate) sent: u64,
    pub(crate) received: u64,
    /// How many of the received packets were forwarded client requests.
    pub(crate) requests: u64,
    /// Zxid of the last packet that was sent, or −1.
    pub(crate) last_zxid: i64,
}

/// Counts the packets in a connection's queue, and the packets that have been sent.
pub(crate) struct Outgoing {
    waiting: u64,
    sent: u64,
    last_zxid: i64,
    /// The batches of packets that are being written to the socket, each with the number of bytes still to be written.
    writing: VecDeque<(usize, Packets)>,
    /// Collects the metrics for this learner's send queue.
    measured: Option<Arc<LearnerQueue>>,
    /// The packet whose wait time is being measured: its position in the queue, counting from 1, and when it was
    /// queued.
    marked: Option<(u64, Instant)>,
    /// Number of packets queued since the last sample. Time spent in the queue is measured for only one packet in every
    /// `MARK_INTERVAL`.
    unmarked: u64,
}

impl Default for Outgoing {
    fn default() -> Self {
        Self {
            waiting: 0,
            sent: 0,
            last_zxid: NO_ZXID,
            writing: VecDeque::new(),
            measured: None,
            marked: None,
            // The first packet is marked.
            unmarked: MARK_INTERVAL,
        }
    }
}

impl Outgoing {
    /// Starts measuring a learner's queue.
    pub(crate) fn measure(&mut self, queue: Option<Arc<LearnerQueue>>) {
        self.measured = queue;
    }

    /// Records that packets were added to the queue.
    pub(crate) fn queued(&mut self, packets: Packets) {
        let count = u64::from(packets.count);
        self.waiting += count;
        self.unmarked += count;
        if self.unmarked >= MARK_INTERVAL && self.marked.is_none() && self.measured.is_some() {
            self.unmarked = 0;
            self.marked = Some((self.waiting, Instant::now()));
        }
    }

    /// Records that the next packets in the queue, with a total size of `bytes`, are about to be written.
    pub(crate) fn begin(&mut self, bytes: usize, packets: Packets) {
        self.writing.push_back((bytes, packets));
    }

    /// Records that this many bytes have been written.
    pub(crate) fn wrote(&mut self, mut bytes: usize) {
        let before = self.waiting;
        while let Some((unsent, packets)) = self.writing.front_mut() {
            if *unsent > bytes {
                *unsent -= bytes;
                break;
            }
            bytes -= *unsent;
            let packets = *packets;
            self.writing.pop_front();
            self.leave(packets);
        }
        if self.writing.is_empty() {
            self.writing.shrink_to(PORTIONS_KEPT);
        }
        if self.waiting < before
            && let Some(queue) = &self.measured
        {
            queue.waiting.add(self.waiting, 1);
        }
    }

    fn leave(&mut self, packets: Packets) {
        let count = u64::from(packets.count);
        self.waiting = self.waiting.saturating_sub(count);
        self.sent += count;
        if packets.last > 0 {
            self.last_zxid = packets.last;
        }
        let Some((ahead, since)) = &mut self.marked else { return };
        *ahead = ahead.saturating_sub(count);
        if *ahead == 0 {
            if let Some(queue) = &self.measured {
                let waited_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
                queue.wait_ms.add(waited_ms, 1);
            }
            self.marked = None;
        }
    }

    /// Records that the queue was emptied without sending the packets.
    pub(crate) fn clear(&mut self) {
        self.waiting = 0;
        self.writing = VecDeque::new();
        self.marked = None;
    }

    /// Resets the sent-packet counters. Source: `LearnerHandler.resetObserverConnectionStats`.
    pub(crate) const fn reset(&mut self) {
        self.sent = 0;
        self.last_zxid = NO_ZXID;
    }

    /// Returns the connection's packet statistics. The caller supplies the number of packets received, and how many of
    /// those were client requests.
    pub(crate) const fn traffic(&self, received: u64, requests: u64) -> Traffic {
        Traffic {
            waiting: self.waiting,
            sent: self.sent,
            received,
            requests,
            last_zxid: self.last_zxid,
        }
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::quorum::LeaderMessage;

    use super::*;

    fn packets(zxids: &[i64]) -> Packets {
        let mut packets = Packets::default();
        for zxid in zxids {
            let message = LeaderMessage::<&[u8]>::Ping { zxid: Zxid(*zxid) };
            packets.extend(Packets::encoded(&message.to_vec()));
        }
        packets
    }

    #[test]
    fn packets_count_as_sent_when_all_their_bytes_are_written() {
        let mut outgoing = Outgoing::default();
        for (bytes, packets) in [(30, packets(&[7, -1])), (10, packets(&[9])), (5, packets(&[0]))] {
            outgoing.queued(packets);
            outgoing.begin(bytes, packets);
        }
        for (bytes, expected) in [
            (0, (4, 0, NO_ZXID)),
            (29, (4, 0, NO_ZXID)),
            (2, (2, 2, 7)),
            (14, (0, 4, 9)),
        ] {
            outgoing.wrote(bytes);
            let traffic = outgoing.traffic(0, 0);
            assert_eq!((traffic.waiting, traffic.sent, traffic.last_zxid), expected, "{bytes}");
        }
        outgoing.reset();
        assert_eq!(outgoing.traffic(0, 0).sent, 0);
    }

    #[test]
    fn one_packet_in_a_thousand_is_timed() {
        let queue = Arc::<LearnerQueue>::default();
        let mut outgoing = Outgoing::default();
        outgoing.measure(Some(queue.clone()));
        for _ in 0..2500 {
            outgoing.queued(packets(&[1]));
            outgoing.begin(1, packets(&[1]));
            outgoing.wrote(1);
        }
        assert_eq!(queue.wait_ms.read().count, 3);
        assert_eq!((queue.waiting.read().count, queue.waiting.read().max), (2500, 0));
    }
}
