//! Suites with real servers and real clients. No suite imports another.
//!
//! A suite starts its own servers in temporary folders, leaves no process running, and counts its checks. Its drivers and
//! expected results are in the workspace's folder `interop`. The testkit starts zebu and Java ZooKeeper in the same way,
//! so a suite can run against both and compare the replies.

pub mod clients;
pub mod faults;
pub mod java;
pub mod product;
