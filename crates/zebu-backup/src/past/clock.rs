//! Finds the place of a time in the log.
//!
//! The leader's clock gives a transaction its time. That clock can be set back, and the next leader has another one, so
//! times are only roughly in order. A time means the moment before the first transaction with a later time: a restore
//! then never contains a change that `history` shows as later.

use std::ops::{ControlFlow, RangeInclusive};
use std::slice;

use zebu_proto::{WallMillis, Zxid};
use zebu_store::LogFile;

use super::Warning;
use super::files::{Files, Report, Scanned, Txns, before};

/// How far from a time the log is searched. A bound keeps the search short in a log of months.
pub(super) const CLOCK_ERROR_MS_MAX: i64 = 2 * 60 * 60 * 1000;

impl Files {
    /// Returns the zxid at `time`, or `None` if no transaction is later.
    pub(super) fn zxid_at(&self, time: WallMillis, report: Report<'_>) -> (Option<Zxid>, Option<Warning>) {
        let (mut first_later, mut again) = (None, None);
        let _ = self.scan(self.logs_around(&(time..=time)), report, |found| {
            // Loading reports a break if it lies between the snapshot and the moment.
            if let Scanned::Txn(record) = found {
                if record.header.time > time {
                    first_later.get_or_insert(record.header.zxid);
                } else if first_later.is_some() {
                    again = Some(record.header.zxid);
                }
            }
            ControlFlow::<()>::Continue(())
        });
        (first_later.map(before), again.map(Warning::ClockWentBack))
    }

    /// Returns the log files that can have transactions of these times, and the file after them, which has the next
    /// transaction if the server was idle for long.
    pub(super) fn logs_around(&self, times: &RangeInclusive<WallMillis>) -> &[LogFile] {
        let earliest = times.start().0.saturating_sub(CLOCK_ERROR_MS_MAX);
        let latest = times.end().0.saturating_add(CLOCK_ERROR_MS_MAX);
        let starts: Vec<Option<i64>> = self.logs.iter().map(start_ms).collect();
        let last_until = |limit| starts.iter().rposition(|start| start.is_some_and(|ms| ms <= limit));
        // Stop at the first file that is not too old: a clock that was once years behind must not hide the files before.
        let old = starts
            .iter()
            .take_while(|start| start.is_some_and(|ms| ms <= earliest))
            .count();
        let end = last_until(latest).map_or(1, |last| last + 2);
        &self.logs[old.saturating_sub(1)..end.max(old).min(self.logs.len())]
    }
}

/// Returns the time of a file's first transaction, if it can be read.
fn start_ms(file: &LogFile) -> Option<i64> {
    let mut log = Txns::after(slice::from_ref(file), before(file.first), &|_| ()).ok()?;
    Some(log.next().ok()??.header.time.0)
}
