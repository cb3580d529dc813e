//! Writes metrics in the Prometheus text format or in OpenMetrics.

use std::collections::BTreeSet;
use std::fmt::{Display, Write};

use zebu_config::MetricNames;
use zebu_proto::Id;

use super::table::{Metric, Number, Source, Unit};
use super::view::{Figures, Histogram, SHARES, View};
use crate::telemetry::stats::fine;

/// Format and contents of the metrics page that a collector requested.
#[derive(Debug, Default)]
pub(crate) struct Wanted {
    pub(crate) names: MetricNames,
    /// Whether to use OpenMetrics instead of the Prometheus text format. OpenMetrics requires the metric names of
    /// ZooKeeper 3.10.
    pub(crate) is_open: bool,
    /// The samples to include. An empty set means all samples.
    pub(crate) only: BTreeSet<String>,
    /// Whether to include process metrics. Some of them use the conventional JVM metric names.
    pub(crate) with_process: bool,
    /// The collector's identities, if it may see paths.
    pub(crate) reader: Option<Vec<Id>>,
}

/// A sample label, as a name and a value.
pub(super) type Label<'a> = (&'static str, &'a str);

/// Name of the Prometheus label for metrics that are broken down by top-level znode or by server. The label's value is
/// the znode's name or the server id.
const KEY: &str = "key";

/// Metric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Gauge,
    Counter,
    Summary,
    Histogram,
}

/// A metrics page under construction.
pub(super) struct Page<'a> {
    pub(super) text: String,
    pub(super) wanted: &'a Wanted,
}

impl Page<'_> {
    pub(super) fn row(&mut self, row: &Metric, view: &View<'_>) {
        let help = help(row);
        match row.source {
            Source::Gauge(read) => {
                if let Some(number) = read(view) {
                    self.add(row.name, Kind::Gauge, &help, |samples| samples.put("", &[], number));
                }
            }
            Source::Info(read) => {
                let texts = read(view);
                let labels: Vec<Label<'_>> = texts.iter().map(|(name, text)| (*name, text.as_str())).collect();
                self.add(row.name, Kind::Gauge, &help, |samples| samples.put("", &labels, 1));
            }
            Source::GaugeBy(read) => self.numbers_by(row.name, Kind::Gauge, &help, &read(view)),
            Source::GaugeByPath(read) => {
                let numbers = read(view, self.wanted.reader.as_deref());
                self.add(row.name, Kind::Gauge, &help, |samples| {
                    for ([kind, path], number) in &numbers {
                        samples.put("", &[("kind", kind), ("path", path)], number);
                    }
                });
            }
            Source::Counter(read) => self.add(row.name, Kind::Counter, &help, |samples| {
                samples.put("", &[], Number::from(read(view)));
            }),
            Source::CounterBy(read) => self.numbers_by(row.name, Kind::Counter, &help, &read(view)),
            Source::Summary(read) => self.add(row.name, Kind::Summary, &help, |samples| {
                samples.figures(&read(view), &[0], None);
            }),
            Source::Detailed(read) => {
                let shares = self.shares();
                self.add(row.name, Kind::Summary, &help, |samples| {
                    samples.figures(&read(view), &shares, None);
                });
            }
            Source::DetailedBy(read) => {
                let shares = self.shares();
                self.add(row.name, Kind::Summary, &help, |samples| {
                    for (label, figures) in read(view) {
                        samples.figures(&figures, &shares, Some(&label));
                    }
                });
            }
            Source::SummaryBy(read) => self.add(row.name, Kind::Summary, &help, |samples| {
                for (label, figures) in read(view) {
                    samples.figures(&figures, &[0], Some(&label));
                }
            }),
            Source::Histogram(read) => self.add(row.name, Kind::Histogram, &help, |samples| {
                samples.histogram(&read(view));
            }),
        }
    }

    /// Adds a metric with one sample for each label.
    fn numbers_by(&mut self, name: &str, kind: Kind, help: &str, numbers: &[(String, Number)]) {
        self.add(name, kind, help, |samples| {
            for (label, number) in numbers {
                samples.put("", &[(KEY, label)], number);
            }
        });
    }

    /// Returns the three quantiles to report for a detailed summary, as indexes into the [`SHARES`] array. The choice
    /// follows the configured ZooKeeper release: p50, p90 and p99 for 3.9, or p50, p95 and p99 for 3.10.
    const fn shares(&self) -> [usize; 3] {
        match self.wanted.names {
            MetricNames::Release39 => [0, 1, 3],
            MetricNames::Release310 => [0, 2, 3],
        }
    }

    /// Adds a metric with its description and samples. A scrape request can ask for specific samples by name. If that
    /// filter excludes all of this metric's samples, the metric is omitted.
    pub(super) fn add(&mut self, name: &str, kind: Kind, help: &str, add: impl FnOnce(&mut Samples<'_>)) {
        let has_total = kind == Kind::Counter && self.wanted.names == MetricNames::Release310;
        let base = if has_total {
            name.strip_suffix("_total").unwrap_or(name)
        } else {
            name
        };
        let mut samples = Samples {
            text: String::new(),
            base,
            ending: if has_total { "_total" } else { "" },
            only: &self.wanted.only,
        };
        add(&mut samples);
        let samples = samples.text;
        if samples.is_empty() && !self.wanted.only.is_empty() {
            return;
        }
        // The Prometheus text format includes a counter's `_total` suffix in the `# HELP` and `# TYPE` lines.
        // OpenMetrics uses the suffix only in the sample lines.
        let ending = if has_total && !self.wanted.is_open {
            "_total"
        } else {
            ""
        };
        let kind = match kind {
            Kind::Gauge => "gauge",
            Kind::Counter => "counter",
            Kind::Summary => "summary",
            Kind::Histogram => "histogram",
        };
        let help = escaped(help, self.wanted.is_open);
        let _ = write!(
            self.text,
            "# HELP {base}{ending} {help}\n# TYPE {base}{ending} {kind}\n{samples}"
        );
    }
}

/// The samples of one metric.
pub(super) struct Samples<'a> {
    text: String,
    base: &'a str,
    ending: &'static str,
    only: &'a BTreeSet<String>,
}

impl Samples<'_> {
    /// Adds a sample. `part` is the suffix of its name, such as `_sum`.
    pub(super) fn put(&mut self, part: &str, labels: &[Label<'_>], value: impl Display) {
        let name = format!("{}{part}{}", self.base, self.ending);
        if !self.only.is_empty() && !self.only.contains(&name) {
            return;
        }
        self.text.push_str(&name);
        for (at, (label, text)) in labels.iter().enumerate() {
            let before = if at == 0 { '{' } else { ',' };
            let _ = write!(self.text, "{before}{label}=\"{}\"", escaped(text, true));
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.text, "{end} {value}");
    }

    /// Adds a summary's quantiles, sum and count. The quantiles to report are given as indexes into the [`SHARES`]
    /// array.
    ///
    /// As in Java ZooKeeper, the sum and count are cumulative, but the quantiles cover only the last few minutes. A
    /// quantile is `NaN` if nothing was measured in that time.
    fn figures(&mut self, figures: &Figures, shares: &[usize], label: Option<&str>) {
        let reading = &figures.reading;
        let exact = |value: u64| match figures.is_fine {
            true => Number::Decimal(fine::to_ms(value)),
            false => value.into(),
        };
        let labels: Vec<Label<'_>> = label.map(|label| (KEY, label)).into_iter().collect();
        for place in shares {
            let share = SHARES[*place].to_string();
            let labels = [&labels[..], &[("quantile", &share)]].concat();
            match figures.recent_quantiles {
                Some(quantiles) => self.put("", &labels, exact(quantiles[*place])),
                None => self.put("", &labels, "NaN"),
            }
        }
        self.put("_count", &labels, reading.count);
        self.put("_sum", &labels, exact(reading.total));
    }

    fn histogram(&mut self, histogram: &Histogram) {
        for (limit, count) in &histogram.below {
            self.put("_bucket", &[("le", &limit.to_string())], count);
        }
        self.put("_bucket", &[("le", "+Inf")], histogram.count);
        self.put("_sum", &[], histogram.sum_seconds);
        self.put("_count", &[], histogram.count);
    }
}

impl Display for Number {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Whole(number) => number.fmt(f),
            Self::Decimal(number) => number.fmt(f),
        }
    }
}

fn help(row: &Metric) -> String {
    let unit = match row.unit {
        Unit::Count | Unit::Share => "",
        Unit::Ms => ", in milliseconds",
        Unit::Us => ", in microseconds",
        Unit::Seconds => ", in seconds",
        Unit::Bytes => ", in bytes",
    };
    match row.is_unused {
        true => format!("Always 0. {}", row.meaning),
        false => format!("{}{unit}", row.meaning),
    }
}

/// Escapes newlines and backslashes. If `has_quotes` is set, also escapes double quotes. Other control characters
/// become U+FFFD, because the Prometheus format has no escape sequences for them.
fn escaped(text: &str, has_quotes: bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\\' => escaped.push_str("\\\\"),
            '\n' => escaped.push_str("\\n"),
            '"' if has_quotes => escaped.push_str("\\\""),
            c if c.is_control() => escaped.push(char::REPLACEMENT_CHARACTER),
            c => escaped.push(c),
        }
    }
    escaped
}
