//! Reply sizes, and request counts per operation.

use std::sync::atomic::{AtomicU64, Ordering};

use zebu_proto::OpCode;

use super::ServerStats;
use super::values::Counter;

/// Last, minimum and maximum reply size, in bytes. As in Java ZooKeeper, each is reported as −1 until the first reply.
pub(crate) struct Sizes {
    /// Before the first reply, `last` and `min` are `u64::MAX` and `max_plus_one` is 0.
    last: AtomicU64,
    min: AtomicU64,
    max_plus_one: AtomicU64,
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            last: AtomicU64::new(u64::MAX),
            min: AtomicU64::new(u64::MAX),
            max_plus_one: AtomicU64::new(0),
        }
    }
}

impl Sizes {
    fn add(&self, replies: &Replies) {
        self.last.store(replies.last, Ordering::Relaxed);
        if replies.min < self.min.load(Ordering::Relaxed) {
            self.min.fetch_min(replies.min, Ordering::Relaxed);
        }
        if replies.max >= self.max_plus_one.load(Ordering::Relaxed) {
            self.max_plus_one.fetch_max(replies.max + 1, Ordering::Relaxed);
        }
    }

    /// Returns the last, minimum and maximum reply size.
    pub(crate) fn read(&self) -> [i64; 3] {
        [
            self.last.load(Ordering::Relaxed),
            self.min.load(Ordering::Relaxed),
            self.max_plus_one.load(Ordering::Relaxed).wrapping_sub(1),
        ]
        .map(|size| i64::try_from(size).unwrap_or(-1))
    }

    pub(super) fn reset(&self) {
        self.last.store(u64::MAX, Ordering::Relaxed);
        self.min.store(u64::MAX, Ordering::Relaxed);
        self.max_plus_one.store(0, Ordering::Relaxed);
    }
}

/// Accumulates statistics for several replies so that they can be added to [`ServerStats`] in one step.
pub(crate) struct Replies {
    bytes: u64,
    last: u64,
    min: u64,
    max: u64,
    count: u64,
    op: i32,
    op_count: u64,
}

impl Replies {
    pub(crate) const fn new() -> Self {
        Self {
            bytes: 0,
            last: 0,
            min: u64::MAX,
            max: 0,
            count: 0,
            op: 0,
            op_count: 0,
        }
    }

    /// Counts a reply to a request with opcode `op`. `frame_bytes` includes the 4-byte length prefix.
    pub(crate) fn add(&mut self, stats: &ServerStats, op: i32, frame_bytes: usize) {
        let size = (frame_bytes as u64).saturating_sub(4);
        self.bytes += size;
        self.last = size;
        self.min = self.min.min(size);
        self.max = self.max.max(size);
        self.count += 1;
        if op != self.op {
            // Consecutive replies are usually for the same operation, so update the shared count only when the
            // operation changes.
            stats.ops.add(self.op, self.op_count);
            self.op = op;
            self.op_count = 0;
        }
        self.op_count += 1;
    }

    /// Adds the accumulated reply statistics to `stats`, then clears this accumulator.
    pub(crate) fn report(&mut self, stats: &ServerStats) {
        if self.count == 0 {
            return;
        }
        stats.ops.add(self.op, self.op_count);
        stats.reply_bytes.add(self.bytes);
        stats.reply_sizes.add(self);
        *self = Self::new();
    }
}

/// Number of answered requests for each operation.
#[derive(Default)]
pub(crate) struct OpCounts([Counter; OPS]);

/// Number of slots in [`OpCounts`].
const OPS: usize = 23;

impl OpCounts {
    fn add(&self, op: i32, count: u64) {
        if count > 0
            && let Some(place) = OpCode::from_i32(op).and_then(op_place)
        {
            self.0[place].add(count);
        }
    }

    /// Counts a new session.
    pub(crate) fn add_session(&self) {
        self.add(OpCode::CreateSession.code(), 1);
    }

    /// Returns the number of answered requests for this operation. Variants of an operation, such as `create` and
    /// `create2`, are counted together.
    pub(crate) fn get(&self, op: OpCode) -> u64 {
        op_place(op).map_or(0, |place| self.0[place].get())
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.iter().map(Counter::get).sum()
    }

    pub(super) fn reset(&self) {
        self.0.iter().for_each(Counter::reset);
    }
}

/// Returns an operation's index in [`OpCounts`]. Source: Java ZooKeeper 3.10's `op_count_*` metrics.
const fn op_place(op: OpCode) -> Option<usize> {
    Some(match op {
        OpCode::AddWatch => 0,
        OpCode::Check | OpCode::CheckNotExists | OpCode::CheckStat => 1,
        OpCode::CheckWatches => 2,
        OpCode::CloseSession => 3,
        OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl | OpCode::CreateIfNotExists => 4,
        OpCode::CreateSession => 5,
        OpCode::Delete | OpCode::DeleteContainer | OpCode::RemoveRecursive | OpCode::TryRemove => 6,
        OpCode::Exists => 7,
        OpCode::GetAcl => 8,
        OpCode::GetAllChildrenNumber => 9,
        OpCode::GetChildren
        | OpCode::GetChildren2
        | OpCode::FilteredList
        | OpCode::ListWithStatAndData
        | OpCode::ListRecursive => 10,
        OpCode::GetData => 11,
        OpCode::GetEphemerals => 12,
        OpCode::Multi => 13,
        OpCode::MultiRead => 14,
        OpCode::Ping => 15,
        OpCode::Reconfig => 16,
        OpCode::RemoveWatches => 17,
        OpCode::SetAcl => 18,
        OpCode::SetData => 19,
        OpCode::SetWatches | OpCode::SetWatches2 => 20,
        OpCode::Sync => 21,
        OpCode::WhoAmI => 22,
        OpCode::Auth | OpCode::Sasl | OpCode::Notification | OpCode::Error => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_counted_by_operation() {
        let stats = ServerStats::default();
        assert_eq!(stats.reply_sizes.read(), [-1, -1, -1]);
        let mut replies = Replies::new();
        for (op, bytes) in [
            (OpCode::GetData, 104),
            (OpCode::GetData, 204),
            (OpCode::Create2, 20),
            (OpCode::Create, 24),
        ] {
            replies.add(&stats, op.code(), bytes);
        }
        replies.add(&stats, 4711, 20);
        replies.report(&stats);
        let counts = [OpCode::Create, OpCode::GetData].map(|op| stats.ops.get(op));
        assert_eq!((counts, stats.ops.total()), ([2, 2], 4));
        assert_eq!(stats.reply_sizes.read(), [16, 16, 200]);
        assert_eq!(stats.reply_bytes.get(), 100 + 200 + 16 + 20 + 16);
    }
}
