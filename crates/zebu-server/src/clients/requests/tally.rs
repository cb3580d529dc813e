//! Counts the reads that a connection answers under one lock, and adds them to the statistics in one step.

use zebu_node::{Answered, WatchesResumed};
use zebu_proto::client::RequestFrame;
use zebu_proto::{Millis, Xid, Zxid};

use crate::connection::outbox::Queue;
use crate::telemetry::stats::{Collected, Reading, Replies, ServerStats, fine};

/// The replies and events that were queued under one lock.
pub(super) struct Tally<'a> {
    stats: &'a ServerStats,
    answers: usize,
    events: WatchesResumed,
    replies: Replies,
    sizes: Collected<'a>,
    /// Opcode and xid of the last request that was answered.
    last: Option<(i32, Xid)>,
}

impl<'a> Tally<'a> {
    #[inline]
    pub(super) fn new(stats: &'a ServerStats) -> Self {
        Self {
            stats,
            answers: 0,
            events: WatchesResumed::default(),
            replies: Replies::new(),
            sizes: Collected::default(),
            last: None,
        }
    }

    pub(super) const fn answers(&self) -> usize {
        self.answers
    }

    /// Counts the events that a `setWatches` request has caused.
    #[inline]
    pub(super) fn add_events(&mut self, resumed: WatchesResumed) {
        self.events.add(resumed);
    }

    #[inline]
    pub(super) fn add_reply(&mut self, request: &RequestFrame<'a>, reply_bytes: usize) {
        self.answers += 1;
        self.replies.add(self.stats, request.op, reply_bytes);
        self.sizes
            .add_read(&self.stats.reads, request.op, request.body, reply_bytes);
        self.last = Some((request.op, request.xid));
    }

    /// Updates the statistics of the connection, which its queue holds.
    #[inline]
    pub(super) fn report_to_connection(&self, queue: &mut Queue, zxid: Zxid, now: Millis) {
        queue.stats.sent += self.packets();
        let Some((op, xid)) = self.last else { return };
        let answered = Answered {
            op,
            is_refused: false,
            xid,
            zxid,
            received: now,
            received_ns: 0,
            taken: now,
            bytes: 0,
        };
        let answers = self.answers as u64;
        queue.stats.received += answers;
        queue.stats.answered(&answered, &Reading::of(0, answers), 0, now);
    }

    /// Updates the statistics of the server. Call this once, after the locks are released.
    #[inline]
    pub(super) fn report_to_server(&mut self, latency_ns: u64) {
        let stats = self.stats;
        if self.packets() > 0 {
            stats.sent.add(self.packets());
        }
        if self.events.events > 0 {
            let length_prefixes = 4 * self.events.events;
            stats
                .event_bytes
                .add((self.events.event_bytes - length_prefixes) as u64);
        }
        if self.answers > 0 {
            stats.read_latency.add(fine::from_ns(latency_ns), self.answers as u64);
            self.replies.report(stats);
            self.sizes.report(&stats.reads);
        }
    }

    const fn packets(&self) -> u64 {
        (self.answers + self.events.events) as u64
    }
}
