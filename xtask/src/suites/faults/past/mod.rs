//! Tests of restores with running clients.

mod ensemble;
mod holders;
mod speed;

use std::path::Path;
use std::process;

use anyhow::Result;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;

use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::Suite;

/// What [`step`] needs.
pub const NEEDS: &[Need] = &[
    Need::Java,
    Need::MavenZooKeeper,
    Need::JavaClientTests,
    Need::Python,
    Need::Kazoo,
];

/// Options of `cargo xtask restore`.
#[derive(clap::Args)]
pub struct Options {
    /// Instead, compare the time of a restore of this many nodes with the time of a server's start
    #[arg(long, value_name = "COUNT")]
    nodes: Option<usize>,
}

impl Suite for Options {
    const NAME: &str = "restore";

    fn needs(&self) -> Vec<Need> {
        self.nodes.map_or(NEEDS, |_| &[]).into()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        match self.nodes {
            Some(nodes) => speed::measure(context, nodes).map(|()| Tally::ONE_PASSED),
            None => step(context),
        }
    }
}

/// Runs all cases on an ensemble of zebu servers, and on one of Java servers.
///
/// # Errors
/// If a case fails.
pub fn step(context: &Context) -> Result<Tally> {
    let zebu = ensemble::run(context, Product::Zebu)?;
    Ok(zebu.plus(ensemble::run(context, Product::Java(JavaVersion::Maven39))?))
}

/// Runs `zebu` in `dir` with the words of `line`, and returns its output.
fn zebu(context: &Context, dir: &Path, line: &str) -> Result<String> {
    let mut command = process::Command::new(context.workspace().zebu_binary());
    context.run(command.current_dir(dir).args(line.split_whitespace()))
}
