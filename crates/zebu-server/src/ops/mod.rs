//! What operators see of a server: the admin port, the console, metrics, four-letter words and the `kill -3` report.

pub(crate) mod admin;
pub(crate) mod console;
pub(crate) mod culprits;
pub(crate) mod foreign;
pub(crate) mod host_names;
pub(crate) mod late_ports;
pub(crate) mod metrics;
pub(crate) mod report;
mod sessions;
mod sharing;
pub(crate) mod strangers;
pub(crate) mod words;
