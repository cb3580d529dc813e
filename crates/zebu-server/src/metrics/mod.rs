//! All metrics that a server reports about itself.
//!
//! [`table`] has one row for each metric, with its name, its description, and a function that reads its value. The
//! four-letter word `mntr`, the admin command `monitor`, the page for Prometheus and `docs/metrics.md` are generated
//! from this table, so they always agree. The functions read from a [`view::View`], which contains the state of a
//! server at one moment.
//!
//! To add a metric, measure it in `stats`, and add a row to the table.

mod beans;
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

pub(crate) use self::monitor::{Value, mntr, values};
pub(crate) use self::port::{MetricsPorts, check_files};
