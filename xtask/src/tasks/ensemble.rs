//! `cargo xtask ensemble`: builds zebu, and runs `zebu serve --ensemble` with its data in the target folder.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result};
use clap::Args;

use crate::harness::launch;
use zebu_testkit::workspace::Workspace;

/// Options of `cargo xtask ensemble`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of servers
    #[arg(long, default_value_t = 3)]
    servers: u16,
    /// Client port of the first server
    #[arg(long, default_value_t = 2181)]
    port: u16,
    /// Keep the data of the previous run
    #[arg(long)]
    keep_data: bool,
}

/// Replaces this process with the ensemble.
///
/// # Errors
/// When zebu cannot be built or started.
pub fn run(workspace: &Workspace, options: &Options) -> Result<bool> {
    launch::build(workspace)?;
    let folder = workspace.target().join("ensemble");
    if !options.keep_data && folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
    }
    let mut serve = Command::new(workspace.zebu_binary());
    serve.args(["serve", "--ensemble", &options.servers.to_string()]);
    serve.args(["-D", &format!("clientPort={}", options.port)]);
    serve.args(["-D", &format!("dataDir={}", folder.display())]);
    Err(serve.exec()).context("cannot start zebu")
}
