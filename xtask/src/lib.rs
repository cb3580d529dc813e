//! Automation for the zebu workspace: the complete test run and the interop suites, which run real servers.
//!
//! Start reading at [`steps`], the list of everything that `cargo xtask test` runs. To add an interop suite, add one
//! file to [`interop`] and one entry to that list. The servers, the client and the checker come from [`zebu_testkit`],
//! which starts zebu and Java ZooKeeper in the same way. A suite can therefore run against both and compare the
//! replies.

pub mod backup;
pub mod bench;
pub(crate) mod certificates;
pub mod chaos;
pub mod containers;
pub mod context;
pub mod dist;
pub mod ensemble;
pub mod fuzz;
pub mod handover;
pub mod install;
pub mod interop;
mod javac;
pub mod leaders;
pub mod limits;
pub mod lock;
pub mod migration;
pub mod past;
pub mod report;
pub mod room;
pub mod runner;
pub mod steps;

use zebu_testkit::{java, ports, process, random, server, workspace, zebu};
