//! Builds the release from which the nightly run tests upgrades.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};
use zebu_testkit::workspace::Workspace;

use crate::harness::cargo;
use crate::harness::context::Context;

const COMMIT: &str = "5e57e973";

fn folder(workspace: &Workspace) -> PathBuf {
    workspace.target().join(format!("zebu-{COMMIT}"))
}

/// Returns where [`build`] leaves the program.
pub(crate) fn program(workspace: &Workspace) -> PathBuf {
    folder(workspace).join("target/release/zebu")
}

pub(super) fn build(context: &Context) -> Result<()> {
    let folder = folder(context.workspace());
    context.announce(&format!("zebu {COMMIT}, into {}", folder.display()));
    fs::create_dir_all(&folder)?;
    let sources = folder.join("sources.tar");
    context
        .run(Command::new("git").args(["archive", COMMIT, "--output"]).arg(&sources))
        .context("this clone may lack the history, which `git fetch --unshallow` brings")?;
    context.run(Command::new("tar").arg("-xf").arg(&sources).current_dir(&folder))?;
    let mut build = Command::new(cargo::program());
    build.args([
        "build",
        "--release",
        "--locked",
        "--package=zebu-cli",
        "--target-dir=target",
    ]);
    context
        .run(build.env("ZEBU_COMMIT", COMMIT).current_dir(&folder))
        .map(drop)
}
