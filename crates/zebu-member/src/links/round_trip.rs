//! How long a learner takes to answer pings. The rest of the time from a proposal to its commit is an fsync.

use zebu_node::Shortest;

#[derive(Debug, Default)]
pub(crate) struct RoundTrip {
    /// When the oldest unanswered ping was sent, if it is timed.
    sent_ns: Option<u64>,
    /// Pings are rare, and until a longer round trip is noticed, it counts as a slow disk. So few samples are kept.
    time_ns: Shortest<3>,
}

impl RoundTrip {
    pub(crate) const fn sent(&mut self, now_ns: u64) {
        self.sent_ns = Some(now_ns);
    }

    pub(crate) fn answered(&mut self, now_ns: u64) {
        if let Some(sent_ns) = self.sent_ns.take() {
            self.time_ns.add(now_ns.saturating_sub(sent_ns));
        }
    }

    pub(crate) fn time_ns(&self) -> Option<u64> {
        self.time_ns.get()
    }
}
