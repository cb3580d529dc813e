//! The reply to `mntr`, in the format of Java ZooKeeper's default metrics provider: one value per line. If a metric has
//! a label, the label is part of the key. The admin command `monitor` uses the same keys without the `zk_` prefix.
//!
//! Source: `MonitorCommand`, `DefaultMetricsProvider.dump`, `AvgMinMaxCounter`, `AvgMinMaxPercentileCounter`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::{self, Display, Formatter, Write};
use std::sync::atomic::Ordering;

use super::table::{Number, Source, rows};
use super::view::{Figures, View};
use crate::base::java_text::{Decimal, version};
use crate::state::shared::{ServerRole, Shared};
use crate::telemetry::stats::fine;

/// A value in the `mntr` reply.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Text(String),
    Whole(i64),
    /// Rounded to four decimal places for display.
    Decimal(f64),
}

impl Display for Value {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Whole(number) => number.fmt(f),
            Self::Decimal(number) => Decimal(*number).fmt(f),
        }
    }
}

impl From<Number> for Value {
    fn from(number: Number) -> Self {
        match number {
            Number::Whole(number) => Self::Whole(number),
            Number::Decimal(number) => Self::Decimal(number),
        }
    }
}

/// Returns the reply to `mntr`.
pub(crate) fn mntr(shared: &Shared) -> String {
    lines(shared, values(shared).into_iter())
}

/// Returns the reply to `mntr` for a stranger.
pub(crate) fn mntr_without_names(shared: &Shared) -> String {
    lines(shared, values(shared).into_iter().filter(|(key, _)| !names_znode(key)))
}

/// Returns whether a key contains the name of a top-level znode.
pub(crate) fn names_znode(key: &str) -> bool {
    key.ends_with("_per_namespace")
}

fn lines(shared: &Shared, values: impl Iterator<Item = (String, Value)>) -> String {
    let mut reply = String::new();
    for (key, value) in values {
        let _ = match value {
            // ClickHouse's `system.zookeeper_info` fails on a fraction.
            Value::Decimal(ms) if shared.config.keeper_enabled && key == "avg_latency" => {
                writeln!(reply, "zk_{key}\t{ms:.0}")
            }
            value => writeln!(reply, "zk_{key}\t{value}"),
        };
    }
    reply
}

/// Returns all of this server's metric values with their keys, without the `zk_` prefix.
pub(crate) fn values(shared: &Shared) -> Vec<(String, Value)> {
    let view = View::new(shared);
    let mut values = Values(Vec::new());
    values.about_server(&view);
    for row in rows().filter(|row| row.servers.include(&view)) {
        match row.source {
            Source::Gauge(read) => {
                if let Some(number) = read(&view) {
                    values.put(row.name, number.into());
                }
            }
            Source::GaugeBy(read) | Source::CounterBy(read) => {
                for (key, number) in united(row.name, read(&view)) {
                    values.put(&key, number.into());
                }
            }
            Source::Counter(read) => values.put(row.name, Number::from(read(&view)).into()),
            Source::Summary(read) => values.summary(row.name, &read(&view)),
            Source::Detailed(read) => values.detailed(row.name, &read(&view)),
            Source::Histogram(_) | Source::Info(_) | Source::GaugeByPath(_) => {}
            Source::DetailedBy(read) => {
                for (label, figures) in read(&view) {
                    values.detailed(&by(&label, row.name), &figures);
                }
            }
            Source::SummaryBy(read) => {
                for (key, figures) in united(row.name, read(&view)) {
                    values.summary(&key, &figures);
                }
            }
        }
    }
    values.0
}

/// Collects values in the order they appear in the `mntr` reply.
struct Values(Vec<(String, Value)>);

impl Values {
    fn put(&mut self, key: &str, value: Value) {
        self.0.push((key.to_owned(), value));
    }

    /// Adds the string values, which come first in the `mntr` reply.
    fn about_server(&mut self, view: &View<'_>) {
        self.put("version", Value::Text(version()));
        self.put("server_state", Value::Text(view.role.to_string()));
        if !view.shared.config.is_distributed() {
            return;
        }
        let state = match view.role {
            ServerRole::Leader => "leading - broadcast",
            ServerRole::Follower => "following - broadcast",
            ServerRole::Observer => "observing - broadcast",
            ServerRole::Standalone | ServerRole::Looking | ServerRole::ReadOnly => "looking",
        };
        self.put("peer_state", Value::Text(state.into()));
        if view.role == ServerRole::Observer {
            let master = view.leader.master.load(Ordering::Relaxed);
            self.put("observer_master_id", Value::Whole(master));
        }
    }

    fn summary(&mut self, name: &str, figures: &Figures) {
        let (reading, average) = match figures.is_fine {
            true => (fine::whole_ms(&figures.reading), fine::average_ms(&figures.reading)),
            false => (figures.reading, figures.reading.average()),
        };
        self.put(&format!("avg_{name}"), Value::Decimal(average));
        let numbers = [
            ("min", reading.min),
            ("max", reading.max),
            ("cnt", reading.count),
            ("sum", reading.total),
        ];
        for (part, number) in numbers {
            self.put(&format!("{part}_{name}"), Number::from(number).into());
        }
    }

    fn detailed(&mut self, name: &str, figures: &Figures) {
        self.summary(name, figures);
        let unit = if figures.is_fine { fine::PER_MS } else { 1 };
        let [half, _, p95, p99, p999] = figures.quantiles.unwrap_or_default().map(|value| value / unit);
        for (part, number) in [("p50", half), ("p95", p95), ("p99", p99), ("p999", p999)] {
            self.put(&format!("{part}_{name}"), Number::from(number).into());
        }
    }
}

/// Returns the key for a labelled metric. Characters other than letters, digits and underscores become underscores,
/// because collectors such as Telegraf would otherwise reject the whole reply.
fn by(label: &str, name: &str) -> String {
    let label = label.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' });
    let mut key: String = label.collect();
    key.push('_');
    key + name
}

/// Converts each label to a metric key, and sums the values that end up with the same key. For example, the labels
/// `my-app` and `my_app` collide, because `-` becomes `_` in a key.
fn united<V: Unite>(name: &str, values: Vec<(String, V)>) -> BTreeMap<String, V> {
    let mut united = BTreeMap::new();
    for (label, value) in values {
        match united.entry(by(&label, name)) {
            Entry::Vacant(entry) => {
                entry.insert(value);
            }
            Entry::Occupied(mut entry) => entry.get_mut().unite(&value),
        }
    }
    united
}

/// A value that can be added to another one.
trait Unite {
    fn unite(&mut self, other: &Self);
}

impl Unite for Number {
    fn unite(&mut self, other: &Self) {
        *self = match (&self, other) {
            (Self::Whole(one), Self::Whole(other)) => Self::Whole(one.saturating_add(*other)),
            _ => *other,
        };
    }
}

impl Unite for Figures {
    fn unite(&mut self, other: &Self) {
        self.reading.merge(&other.reading);
        (self.quantiles, self.recent_quantiles) = (None, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::stats::Reading;

    #[test]
    fn labels_leave_a_key_of_letters_digits_and_underscores() {
        let figures = |value: u64| {
            let mut reading = Reading::default();
            reading.add(value, 1);
            Figures::from(reading)
        };
        let values = vec![
            ("my-app".to_owned(), figures(1)),
            ("a\"b\n\t zk_x 1".to_owned(), figures(5)),
            ("my_app".to_owned(), figures(3)),
        ];
        let united = united("read_per_namespace", values);
        let keys: Vec<_> = united
            .iter()
            .map(|(key, figures)| (&key[..], figures.reading.total))
            .collect();
        assert_eq!(
            keys,
            [("a_b___zk_x_1_read_per_namespace", 5), ("my_app_read_per_namespace", 4)]
        );
    }
}
