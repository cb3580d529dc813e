//! zebu can take the place of a Java server, and hand it back.

pub mod admin;
pub mod copies;
pub mod datadir;
pub mod handover;
pub mod metrics;
pub mod migration;
pub mod scripts;
