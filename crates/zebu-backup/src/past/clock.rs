//! Finds the place of a time in the log.
//!
//! The leader's clock gives a transaction its time. That clock can be set back, and the next leader has another one, so
//! times are only roughly in order. `time_search.rs` decides what a time means.

use std::ops::{ControlFlow, RangeInclusive};
use std::slice;

use zebu_proto::{WallMillis, Zxid};
use zebu_store::LogFile;

use super::files::{Files, Report, Scanned, Txns, before};
use super::time_search::{Found, TimeSearch};
use super::{PastError, Warning};

/// How far from a time the log is searched. A bound keeps the search short in a log of months.
pub(super) const CLOCK_ERROR_MS_MAX: i64 = 2 * 60 * 60 * 1000;

impl Files {
    /// Returns the zxid at `time`, or `None` if no transaction is later.
    pub(super) fn zxid_at(
        &self,
        time: WallMillis,
        report: Report<'_>,
    ) -> Result<(Option<Zxid>, Option<Warning>), PastError> {
        let (mut search, mut last) = (TimeSearch::new(time.0), Zxid::ZERO);
        let _ = self.scan(self.logs_around(&(time..=time)), report, |found| {
            // Loading reports a break if it lies between the snapshot and the moment.
            if let Scanned::Txn(record) = found {
                last = record.header.zxid;
                search.add(record.header.time.0, Some(before(last)));
            }
            ControlFlow::<()>::Continue(())
        });
        // The last transaction was made before now, whatever its time says.
        let now_ms = jiff::Timestamp::now().as_millisecond();
        search.add(now_ms.max(time.0.saturating_add(1)), None);
        let named = |place: Option<Zxid>| place.unwrap_or(last);
        match search.finish(None) {
            Found::One(place, again) => Ok((place, again.map(named).map(Warning::ClockWentBack))),
            Found::Several(places) => Err(PastError::WrongClock(places.into_iter().map(named).collect())),
        }
    }

    /// Returns the log files that can have transactions of these times, and the file after them, which has the next
    /// transaction if the server was idle for long.
    pub(super) fn logs_around(&self, times: &RangeInclusive<WallMillis>) -> &[LogFile] {
        let earliest = times.start().0.saturating_sub(CLOCK_ERROR_MS_MAX);
        let latest = times.end().0.saturating_add(CLOCK_ERROR_MS_MAX);
        let starts: Vec<Option<i64>> = self.logs.iter().map(|file| self.start_ms(file)).collect();
        let last_until = |limit| starts.iter().rposition(|start| start.is_some_and(|ms| ms <= limit));
        // Stop at the first file that is not too old: a clock that was once years behind must not hide the files before.
        let old = starts
            .iter()
            .take_while(|start| start.is_some_and(|ms| ms <= earliest))
            .count();
        let end = last_until(latest).map_or(1, |last| last + 2);
        // Begin a file early, because the first time in a file may be the wrong one.
        &self.logs[old.saturating_sub(2)..end.max(old).min(self.logs.len())]
    }

    /// Returns the time of a file's first transaction, if it can be read.
    fn start_ms(&self, file: &LogFile) -> Option<i64> {
        let mut log = Txns::after(&self.disk, slice::from_ref(file), before(file.first), &|_| ()).ok()?;
        Some(log.next().ok()??.header.time.0)
    }
}
