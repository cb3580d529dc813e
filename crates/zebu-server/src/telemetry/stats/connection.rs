//! Per-connection statistics.

use zebu_node::Answered;
use zebu_proto::Millis;

use super::values::Reading;

/// Counters for a single connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnStats {
    pub(crate) received: u64,
    pub(crate) sent: u64,
    /// Request latency, in milliseconds.
    pub(crate) latency: Reading,
    pub(crate) last_latency_ms: u64,
    /// Opcode of the last answered request, as sent by the client; `None` if the request was refused.
    pub(crate) last_op: Option<i32>,
    /// The last non-negative request id (cxid) received. 0 before the first request, and −1 after a reset.
    pub(crate) last_cxid: i64,
    /// The zxid of the last reply. 0 before the first reply, and −1 after a reset.
    pub(crate) last_zxid: i64,
    /// Time of the last reply, in milliseconds on the monotonic clock.
    pub(crate) last_response_ms: u64,
}

impl ConnStats {
    /// Returns the initial counters for a new connection.
    pub(crate) const fn new() -> Self {
        Self {
            received: 0,
            sent: 0,
            latency: Reading {
                min: 0,
                max: 0,
                total: 0,
                count: 0,
            },
            last_latency_ms: 0,
            last_op: None,
            last_cxid: 0,
            last_zxid: 0,
            last_response_ms: 0,
        }
    }

    /// Returns a connection's counters as they are after a reset. Source: `ServerCnxn.resetStats`.
    pub(crate) const fn reset() -> Self {
        Self {
            last_cxid: -1,
            last_zxid: -1,
            ..Self::new()
        }
    }

    /// Records that a batch of requests was answered. `latency` summarizes the whole batch. `last` and
    /// `last_latency_ms` describe the last request in it.
    pub(crate) fn answered(&mut self, last: &Answered, latency: &Reading, last_latency_ms: u64, now: Millis) {
        self.latency.merge(latency);
        self.last_latency_ms = last_latency_ms;
        self.last_op = (!last.is_refused).then_some(last.op);
        if last.xid.0 >= 0 {
            self.last_cxid = i64::from(last.xid.0);
        }
        self.last_zxid = last.zxid.0;
        self.last_response_ms = now.0;
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::{OpCode, Xid, Zxid};

    use super::*;

    #[test]
    fn refused_request_has_no_last_operation() {
        let mut stats = ConnStats::new();
        let mut last = Answered {
            op: OpCode::SetData.code(),
            is_refused: false,
            xid: Xid(3),
            zxid: Zxid(4),
            received: Millis(5),
            received_ns: 0,
            taken: Millis(0),
            bytes: 6,
        };
        stats.answered(&last, &Reading::of(2, 1), 2, Millis(7));
        assert_eq!(stats.last_op, Some(OpCode::SetData.code()));
        last.is_refused = true;
        stats.answered(&last, &Reading::of(2, 1), 2, Millis(8));
        assert_eq!((stats.last_op, stats.last_cxid, stats.latency.count), (None, 3, 2));
    }
}
