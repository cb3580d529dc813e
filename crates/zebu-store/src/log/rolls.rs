//! Decides when the log rolls over to a new file.

use zebu_proto::Zxid;

/// Tracks when the log must roll over to a new file. The log rolls over after each snapshot, so that old files can be
/// deleted.
///
/// The new file starts after the snapshot's zxid, so that the snapshot replaces all earlier files, and a restart reads
/// nothing twice. On a slow disk the log can lag behind the snapshot, so the rollover may have to wait. For example,
/// after a snapshot at zxid 100, the log does not roll over until transaction 101 is about to be appended.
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

    /// Returns whether the caller must call [`LogWriter::roll`](crate::LogWriter::roll) before appending transaction
    /// `next`. Rollovers that are due are removed from the schedule, so each is reported only once.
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
