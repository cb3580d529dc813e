//! Suites with real clients and real Java servers, one file per suite.
//!
//! A suite is a function `run(&Context) -> Result<Tally>`. It starts its own servers on free ports in temporary
//! folders, leaves no process running, and counts individual checks. Its fixtures (drivers, expected results) are in
//! the workspace's `interop/<suite>` folder.

pub mod activity;
pub mod admin;
pub mod console;
pub mod crash;
pub mod datadir;
pub mod differential;
pub mod examples;
pub mod java_clients;
pub mod kazoo;
pub(crate) mod kdc;
pub mod kerberos;
pub(crate) mod log_file;
pub mod metrics;
pub mod scripts;
pub mod secure_clients;
pub mod servers;
mod suite;
