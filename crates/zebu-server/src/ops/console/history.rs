//! Keeps the last few minutes of counter values, so that the charts have data from before the console was opened.

use std::collections::VecDeque;

use parking_lot::Mutex;
use serde_json::{Value, json};
use zebu_proto::Millis;

use crate::state::shared::Shared;
use crate::telemetry::stats::fine;

/// Minimum time between recorded points, in milliseconds.
const INTERVAL_MS: u64 = 1000;
/// Number of data points to keep: five minutes' worth.
const POINTS_MAX: usize = 300;

/// A chart data point: monotonic time, read count, total read latency, write count and total write latency. Times are
/// in milliseconds. The counters are cumulative since startup or the last reset.
type Point = (u64, u64, f64, u64, f64);

/// The latest points, oldest first.
#[derive(Default)]
pub(super) struct History(Mutex<VecDeque<Point>>);

impl History {
    /// Adds a point if the last one is old enough.
    pub(super) fn record(&self, shared: &Shared) {
        let now = shared.clock.mono();
        let mut points = self.0.lock();
        if points
            .back()
            .is_some_and(|last| now.since(Millis(last.0)) < INTERVAL_MS)
        {
            return;
        }
        if points.len() == POINTS_MAX {
            points.pop_front();
        }
        let (reads, writes) = (shared.stats.read_latency.read(), shared.stats.update_latency.read());
        points.push_back((
            now.0,
            reads.count,
            fine::to_ms(reads.total),
            writes.count,
            fine::to_ms(writes.total),
        ));
    }

    pub(super) fn read(&self, shared: &Shared) -> Value {
        let points: Vec<Point> = self.0.lock().iter().copied().collect();
        json!({ "uptimeMs": shared.clock.mono().0, "points": points })
    }
}
