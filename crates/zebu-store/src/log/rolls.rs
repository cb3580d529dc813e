//! Decides when the log rolls over to a new file.

use zebu_proto::Zxid;

/// Tracks when the log must roll over to a new file. The log rolls over after each snapshot, so that old files can be
/// deleted.
///
/// On a slow disk, the log can lag behind a snapshot, and the rollover must wait until the log has caught up. The
/// reason is that recovery tolerates a missing log file if the snapshot contains that file's first transaction. For
/// example, with a snapshot at zxid 100, recovery would notice the loss of a file that starts at 101, but not of one
/// that starts at 99.
#[derive(Debug, Default)]
pub struct LogRolls {
    /// Pending rollovers. Each entry is the last zxid of a snapshot, and the new log file must start after that zxid.
    after: Vec<Zxid>,
}

impl LogRolls {
    /// Schedules a log rollover for a new snapshot. `last` is the last transaction in the snapshot.
    pub fn add_snapshot(&mut self, last: Zxid) {
        self.after.push(last);
    }

    /// Returns whether a scheduled rollover is due before transaction `next`. If so, the caller must call
    /// [`LogWriter::roll`](crate::LogWriter::roll). Clears all rollovers that are due, so each snapshot causes at most
    /// one.
    pub fn take_due(&mut self, next: Zxid) -> bool {
        let count = self.after.len();
        self.after.retain(|last| *last >= next);
        self.after.len() < count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_rolls_once_after_the_end_of_each_snapshot() {
        let mut rolls = LogRolls::default();
        rolls.add_snapshot(Zxid(3));
        rolls.add_snapshot(Zxid(5));
        let due: Vec<i64> = (1..9).filter(|next| rolls.take_due(Zxid(*next))).collect();
        assert_eq!(due, [4, 6]);
    }
}
