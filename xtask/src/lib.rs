//! Automation for the zebu workspace.
//!
//! Start reading at [`steps`], the list of everything that CI and the nightly run check. Each module imports only those
//! after it: [`runner`], [`steps`], [`suites`], [`tasks`], [`harness`].

pub mod harness;
pub mod runner;
pub mod steps;
pub mod suites;
pub mod tasks;
