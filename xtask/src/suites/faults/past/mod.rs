//! Tests of restores with running clients.

mod ensemble;
mod holders;
mod speed;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process;

use anyhow::{Context as _, Result};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::report::Progress;

/// What [`step`] needs.
pub const NEEDS: &[Need] = &[
    Need::Java,
    Need::Maven,
    Need::MavenZooKeeper,
    Need::JavaClientTests,
    Need::Python,
    Need::Kazoo,
];

/// Tests of restores with running clients.
#[derive(clap::Subcommand)]
pub enum Command {
    /// Restore ensembles of zebu and of Java servers while kazoo and Curator clients run.
    Restore {
        /// Test this program instead of building one.
        #[arg(long, value_name = "FILE")]
        zebu: Option<PathBuf>,
        /// Instead, compare the time of a restore of this many nodes with the time of a server's start.
        #[arg(long, value_name = "COUNT")]
        nodes: Option<usize>,
    },
}

impl Command {
    /// Runs the command.
    pub fn run(self, workspace: &Workspace) -> Result<bool> {
        let Self::Restore { zebu, nodes } = self;
        let workspace = match zebu {
            Some(zebu) => workspace.with_zebu_binary(std::path::absolute(zebu)?),
            None => crate::suites::faults::chaos::build(workspace).map(|()| workspace.clone())?,
        };
        let progress = Progress::start(1, 1, "restore", "go back in time");
        let context = Context::new(workspace, "restore", progress.clone())?;
        let result = match nodes {
            Some(nodes) => speed::measure(&context, nodes),
            None => install::install(&context, &BTreeSet::from_iter(NEEDS.iter().copied()))
                .and_then(|_| step(&context))
                .map(drop),
        };
        result.with_context(|| format!("see {}", context.log_path().display()))?;
        progress.finish("done");
        Ok(true)
    }
}

/// Runs all cases on an ensemble of zebu servers, and on one of Java servers.
///
/// # Errors
/// If a case fails.
pub fn step(context: &Context) -> Result<Tally> {
    holders::compile(context)?;
    let zebu = ensemble::run(context, Product::Zebu)?;
    Ok(zebu.plus(ensemble::run(context, Product::Java(JavaVersion::Maven39))?))
}

/// Runs `zebu` in `dir` with the words of `line`, and returns its output.
fn zebu(context: &Context, dir: &Path, line: &str) -> Result<String> {
    let mut command = process::Command::new(context.workspace().zebu_binary());
    context.run(command.current_dir(dir).args(line.split_whitespace()))
}
