//! A point-in-time view of a server's state, from which the metrics table reads its values.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use zebu_node::{Fired, WatchesFired};
use zebu_proto::Zxid;

use super::quotas::{self, Quota};
use crate::state::links::leader_stats::{LeaderStats, Sizes};
use crate::state::shared::{ServerRole, Shared};
use crate::telemetry::stats::{Distribution, Reading, ServerStats, fine};

/// The quantiles that are computed for a summary metric, from the median to the 99.9th percentile.
pub(crate) const SHARES: [f64; 5] = [0.5, 0.9, 0.95, 0.99, 0.999];

/// A point-in-time view of a server's state. Locks are held only while the view is being built.
pub(crate) struct View<'a> {
    pub(super) shared: &'a Shared,
    pub(super) stats: &'a ServerStats,
    pub(super) leader: &'a LeaderStats,
    pub(super) role: ServerRole,
    /// Milliseconds since the server started.
    pub(super) now_ms: u64,
    /// Latency of all requests, in the unit of [`fine`].
    pub(super) latency: Reading,
    pub(super) nodes: usize,
    pub(super) zxid: Zxid,
    /// The last applied transaction and the digest of the tree after it. `None` if digests are turned off.
    pub(super) digest: Option<(Zxid, u64)>,
    pub(super) data_bytes: u64,
    pub(super) ephemerals: usize,
    pub(super) watches: usize,
    pub(super) fired: WatchesFired,
    pub(super) connections: usize,
    pub(super) proposals: Sizes,
    quotas: OnceCell<BTreeMap<String, Quota>>,
}

impl<'a> View<'a> {
    pub(crate) fn new(shared: &'a Shared) -> Self {
        let (nodes, data_bytes, ephemerals, digest, zxid) = {
            let replica = shared.replica.read();
            let tree = replica.tree();
            let digest = tree.settings().digest.then(|| (tree.last_zxid(), tree.digest()));
            // Add one node and one byte to match Java ZooKeeper, which counts the root twice: as the empty string and
            // as `/`.
            (
                tree.node_count() + 1,
                tree.data_bytes() + 1,
                tree.ephemeral_count(),
                digest,
                replica.reported_zxid(),
            )
        };
        let (watches, fired) = {
            let watches = shared.watches.0.lock();
            (watches.len(), *watches.fired())
        };
        Self {
            shared,
            stats: &shared.stats,
            leader: &shared.ensemble.leader_stats,
            role: shared.role(),
            now_ms: shared.clock.mono().0,
            latency: shared.stats.latency(),
            nodes,
            zxid,
            digest,
            data_bytes,
            ephemerals,
            watches,
            fired,
            connections: shared.clients.conns.lock().len(),
            proposals: shared.ensemble.leader_stats.proposals(),
            quotas: OnceCell::new(),
        }
    }

    pub(super) fn quotas(&self) -> &BTreeMap<String, Quota> {
        self.quotas.get_or_init(|| quotas::read(self.shared))
    }

    /// Returns the value of a leader gauge.
    pub(super) fn load(&self, gauge: fn(&LeaderStats) -> &AtomicU64) -> u64 {
        gauge(self.leader).load(Ordering::Relaxed)
    }
}

/// A point-in-time summary of measured values.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Figures {
    pub(super) reading: Reading,
    /// One value for each quantile in the [`SHARES`] array, computed from all measurements since the last reset. `None`
    /// if only the count, sum, minimum and maximum are tracked.
    pub(super) quantiles: Option<[u64; SHARES.len()]>,
    /// Like `quantiles`, but covering only the last few minutes. `None` if quantiles are not tracked, or if nothing was
    /// measured in that time.
    pub(super) recent_quantiles: Option<[u64; SHARES.len()]>,
    /// Whether the values are in the unit of [`fine`], and must be reported in milliseconds.
    pub(super) is_fine: bool,
}

impl Figures {
    /// All-zero statistics, reported for a Java ZooKeeper processing stage that zebu does not have.
    pub(super) const NONE: Self = Self {
        reading: Reading {
            min: 0,
            max: 0,
            total: 0,
            count: 0,
        },
        quantiles: Some([0; SHARES.len()]),
        recent_quantiles: None,
        is_fine: false,
    };

    pub(super) fn of_fine(distribution: &Distribution) -> Self {
        Self {
            is_fine: true,
            ..distribution.into()
        }
    }

    /// Converts microseconds to milliseconds. Minimum, maximum and quantiles are rounded down, as in Java ZooKeeper.
    pub(super) fn to_ms(self) -> Self {
        let Reading { min, max, total, count } = self.reading;
        let to_ms = |values: [u64; SHARES.len()]| values.map(|value| value / 1000);
        Self {
            reading: Reading {
                min: min / 1000,
                max: max / 1000,
                total: total / 1000,
                count,
            },
            quantiles: self.quantiles.map(to_ms),
            recent_quantiles: self.recent_quantiles.map(to_ms),
            is_fine: false,
        }
    }
}

impl From<&Distribution> for Figures {
    fn from(distribution: &Distribution) -> Self {
        Self {
            reading: distribution.read(),
            quantiles: Some(distribution.quantiles(SHARES)),
            recent_quantiles: distribution.recent_quantiles(SHARES),
            is_fine: false,
        }
    }
}

impl From<Reading> for Figures {
    fn from(reading: Reading) -> Self {
        Self {
            reading,
            quantiles: None,
            recent_quantiles: None,
            is_fine: false,
        }
    }
}

/// A histogram in seconds, as Prometheus expects it.
pub(crate) struct Histogram {
    /// Each bucket's upper bound, with the number of values below it.
    pub(super) below: Vec<(f64, u64)>,
    pub(super) count: u64,
    pub(super) sum_seconds: f64,
}

#[allow(clippy::cast_precision_loss, reason = "times for people")]
impl Histogram {
    /// Creates a histogram from values in milliseconds. Bucket bounds range from 1 ms to 16 s.
    pub(super) fn of_ms(distribution: &Distribution) -> Self {
        Self::new(distribution, 0, 14, 1e3)
    }

    /// Creates a histogram from values in the unit of [`fine`]. Bucket bounds range from 2 µs to 16 s, and include
    /// those of [`Histogram::of_ms`].
    pub(super) fn of_fine(distribution: &Distribution) -> Self {
        Self::new(distribution, 1, 24, fine::from_ms(1000) as f64)
    }

    /// Creates a histogram from values in microseconds. Bucket bounds range from 16 µs to 16 s.
    pub(super) fn of_us(distribution: &Distribution) -> Self {
        Self::new(distribution, 4, 24, 1e6)
    }

    /// Creates a histogram whose bucket bounds are the powers of two from 2^`first` to 2^`last`. The bounds are given
    /// in the same time unit as `distribution`, and `per_second` is the number of those units in a second (1000 for
    /// milliseconds).
    fn new(distribution: &Distribution, first: u32, last: u32, per_second: f64) -> Self {
        let counts = distribution.below_powers(first, last);
        let reading = distribution.read();
        // Use the larger count: a value being recorded concurrently may already be in the histogram but not yet in the
        // total.
        let count = counts.last().copied().unwrap_or(0).max(reading.count);
        let limits = (first..=last).map(|power| (1u64 << power) as f64 / per_second);
        Self {
            below: limits.zip(counts).collect(),
            count,
            sum_seconds: reading.total as f64 / per_second,
        }
    }
}

impl From<Fired> for Figures {
    fn from(fired: Fired) -> Self {
        Self::from(Reading {
            min: fired.min,
            max: fired.max,
            total: fired.watches,
            count: fired.events,
        })
    }
}
