//! The unit of request latencies: 1/1024 of a millisecond.
//!
//! The buckets of a `Distribution` end at powers of two. In this unit they end at whole milliseconds, so one
//! measurement serves both Java ZooKeeper's values in milliseconds and the histograms that show microseconds.

use super::Reading;

/// Number of units in a millisecond.
pub(crate) const PER_MS: u64 = 1024;

/// Rounds up, so that no request seems to take no time.
pub(crate) const fn from_ns(ns: u64) -> u64 {
    ns.saturating_mul(PER_MS).div_ceil(1_000_000)
}

pub(crate) const fn from_ms(ms: u64) -> u64 {
    ms.saturating_mul(PER_MS)
}

#[allow(clippy::cast_precision_loss, reason = "times for people")]
pub(crate) fn to_ms(units: u64) -> f64 {
    units as f64 / PER_MS as f64
}

/// Returns the average of the latencies, in milliseconds.
pub(crate) fn average_ms(latencies: &Reading) -> f64 {
    latencies.average() * to_ms(1)
}

/// Converts latencies to whole milliseconds. Rounds outwards, so that [`average_ms`] lies between minimum and maximum.
pub(crate) const fn whole_ms(latencies: &Reading) -> Reading {
    Reading {
        min: latencies.min / PER_MS,
        max: latencies.max.div_ceil(PER_MS),
        total: latencies.total.div_ceil(PER_MS),
        count: latencies.count,
    }
}
