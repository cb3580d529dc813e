//! Checks the workspace itself. The checks need only the Rust toolchain, and no network.
//!
//! - [`crates`]: allowed dependencies between crates, lint settings, and the map in `ARCHITECTURE.md`;
//! - [`purity`]: the pure crates do not access files, sockets or clocks;
//! - [`modules`]: every source file belongs to a program or library;
//! - [`imports`]: the server's modules have no import cycles;
//! - [`text`]: text that must not appear in any file of the project.
//!
//! A check returns a list of findings, each of which names the file at fault. The check passes if the list is empty.

#![allow(clippy::unwrap_used, reason = "a check that cannot read the workspace has failed")]

mod crates;
mod imports;
mod modules;
mod purity;
mod text;
mod tree;

/// Fails with a list of all findings, so that one run shows all of them.
#[track_caller]
fn expect_none(findings: &[String]) {
    assert!(findings.is_empty(), "\n{}\n", findings.join("\n"));
}
