//! All metrics that a server reports about itself.
//!
//! [`table`] has one row per metric, with its name, its description, and a function that reads its value. The `mntr`
//! four-letter word, the `monitor` admin command, the Prometheus page and `docs/metrics.md` are all generated from this
//! table, so they always agree. The functions read from a [`view::View`], a point-in-time view of the server's state.
//!
//! To add a metric, measure it in `stats`, and add a row to the table.

mod beans;
pub(crate) mod conditions;
mod monitor;
mod page;
mod port;
mod process;
mod prometheus;
mod quotas;
#[cfg(test)]
mod reference;
mod table;
mod view;

pub(crate) use self::monitor::{Value, mntr, mntr_without_names, names_znode, values};
pub(crate) use self::port::{MetricsPorts, check_files};
