//! The table of all metrics. Names, and the order within each group, match Java ZooKeeper 3.9.5.
//!
//! Java ZooKeeper has more processing stages than zebu, because each request passes through several threads and queues.
//! Where zebu has an equivalent stage, the row reports that stage's timings. Otherwise, the row exists only for
//! dashboards that expect it: its value is always 0, and its description explains why.
//!
//! Source: `ServerMetrics`, `ZooKeeperServer.registerMetrics`, `LeaderZooKeeperServer.registerMetrics`,
//! `QuotaMetricsUtils`.

use zebu_proto::Id;

use super::view::{Figures, Histogram, View};
use crate::state::shared::ServerRole;

mod counters;
mod gauges;
mod own;
mod summaries;

/// All Java ZooKeeper 3.9.5 metrics, in their original order.
pub(super) static JAVA: [&[Metric]; 5] = [
    gauges::ROWS,
    counters::ROWS,
    summaries::SIMPLE,
    summaries::DETAILED,
    summaries::BY_LABEL,
];

/// Metrics not in Java ZooKeeper 3.9.5: those from other releases, and zebu's own.
pub(super) static OTHERS: [&[Metric]; 2] = [own::OTHER_RELEASES, own::ZEBU];

/// Returns all rows.
pub(super) fn rows() -> impl Iterator<Item = &'static Metric> {
    JAVA.iter().chain(&OTHERS).copied().flatten()
}

/// A row in the metrics table.
pub(super) struct Metric {
    /// The metric's name on the Prometheus page.
    pub(super) name: &'static str,
    pub(super) unit: Unit,
    /// Which servers report this metric.
    pub(super) servers: Servers,
    /// One-line description of what the metric means in zebu.
    pub(super) meaning: &'static str,
    pub(super) source: Source,
    /// Whether the metric is a placeholder that is always 0, because it does not apply to zebu. If so, the description
    /// explains why.
    pub(super) is_unused: bool,
}

/// A metric's unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// A plain count.
    Count,
    Ms,
    Us,
    Seconds,
    Bytes,
    /// A fraction between 0 and 1.
    Share,
}

/// Which servers report a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Servers {
    All,
    /// Ensemble members.
    Members,
    Leader,
    /// The metric is reported by the leader, and by followers that accept observer connections (`observerMasterPort`).
    Masters,
}

/// A number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Number {
    Whole(i64),
    Decimal(f64),
}

/// The labels `kind` and `path`, and the value.
type PathSample = ([String; 2], Number);

/// A metric's type, with the function that reads its value. The variants ending in `By` return one value per label. A
/// label is the name of a top-level node, or a server id.
pub(super) enum Source {
    /// The current state; `None` if it is unknown.
    Gauge(fn(&View<'_>) -> Option<Number>),
    GaugeBy(fn(&View<'_>) -> Vec<(String, Number)>),
    /// Texts, as the labels of a gauge that is always 1. They appear only on the Prometheus page.
    Info(fn(&View<'_>) -> Vec<(&'static str, String)>),
    /// A gauge with the labels `kind` and `path`. It appears only on the Prometheus page, whose reader decides about paths.
    GaugeByPath(fn(&View<'_>, Option<&[Id]>) -> Vec<PathSample>),
    /// A number that only increases until `srst` resets it.
    Counter(fn(&View<'_>) -> u64),
    CounterBy(fn(&View<'_>) -> Vec<(String, Number)>),
    /// Count, sum and average of the measured values.
    Summary(fn(&View<'_>) -> Figures),
    /// A summary that also has quantiles.
    Detailed(fn(&View<'_>) -> Figures),
    /// A histogram: the number of values below each of several bounds. Histograms appear only on the Prometheus page.
    Histogram(fn(&View<'_>) -> Histogram),
    SummaryBy(fn(&View<'_>) -> Vec<(String, Figures)>),
    DetailedBy(fn(&View<'_>) -> Vec<(String, Figures)>),
}

impl Servers {
    /// Returns whether this server currently reports the metric.
    pub(super) fn include(self, view: &View<'_>) -> bool {
        let config = &view.shared.config;
        match self {
            Self::All => true,
            Self::Members => config.is_distributed(),
            Self::Leader => view.role == ServerRole::Leader,
            Self::Masters => {
                let is_master = view.role == ServerRole::Follower && config.ensemble.observer_master_port.is_some();
                view.role == ServerRole::Leader || is_master
            }
        }
    }
}

impl From<i64> for Number {
    fn from(number: i64) -> Self {
        Self::Whole(number)
    }
}

impl From<u64> for Number {
    fn from(number: u64) -> Self {
        Self::Whole(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Number {
    fn from(number: usize) -> Self {
        Self::from(number as u64)
    }
}

// Functions that create rows.

const fn row(name: &'static str, unit: Unit, meaning: &'static str, source: Source) -> Metric {
    Metric {
        name,
        unit,
        servers: Servers::All,
        meaning,
        source,
        is_unused: false,
    }
}

const fn gauge(
    name: &'static str,
    unit: Unit,
    servers: Servers,
    meaning: &'static str,
    read: fn(&View<'_>) -> Option<Number>,
) -> Metric {
    Metric {
        servers,
        ..row(name, unit, meaning, Source::Gauge(read))
    }
}

const fn counter(name: &'static str, unit: Unit, meaning: &'static str, read: fn(&View<'_>) -> u64) -> Metric {
    row(name, unit, meaning, Source::Counter(read))
}

const fn summary(name: &'static str, unit: Unit, meaning: &'static str, read: fn(&View<'_>) -> Figures) -> Metric {
    row(name, unit, meaning, Source::Summary(read))
}

const fn detailed(name: &'static str, unit: Unit, meaning: &'static str, read: fn(&View<'_>) -> Figures) -> Metric {
    row(name, unit, meaning, Source::Detailed(read))
}

/// Creates a placeholder, always zero, for a counter that Java ZooKeeper has but zebu does not use. `why` gives the
/// reason.
const fn no_counter(name: &'static str, why: &'static str) -> Metric {
    Metric {
        is_unused: true,
        ..counter(name, Unit::Count, why, |_| 0)
    }
}

/// Creates a placeholder summary metric, always zero, for a processing stage that Java ZooKeeper has but zebu does not.
const fn no_summary(name: &'static str, why: &'static str) -> Metric {
    Metric {
        is_unused: true,
        ..summary(name, Unit::Count, why, |_| Figures::NONE)
    }
}

/// Like [`no_summary`], with quantiles.
const fn no_detailed(name: &'static str, why: &'static str) -> Metric {
    Metric {
        is_unused: true,
        ..detailed(name, Unit::Ms, why, |_| Figures::NONE)
    }
}
