//! `cargo xtask lock`: `zebu lock` and Curator compete for one lock through kills and partitions.
//!
//! Every holder keeps appending its fencing token to one file. The kernel orders the appends, so the check needs
//! neither clocks nor servers: a token after a larger one means two holders at once. The whole run is isolated in its
//! own namespaces ([`zebu_testkit::ensemble::isolation`]).

mod rounds;

use std::env;
use std::path::{self, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};
use zebu_testkit::ensemble::isolation;
use zebu_testkit::workspace::Workspace;

use crate::harness::contenders;
use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::suites::faults::chaos;

/// Tests of `zebu lock` beside Curator.
#[derive(Subcommand)]
pub enum Command {
    /// Let zebu lock and Curator compete for one lock through kills and partitions
    Lock(Options),
}

/// Options of `cargo xtask lock`.
#[derive(Args)]
pub struct Options {
    /// Number of faults; there are eight kinds, which take turns
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The three servers, as for `cargo xtask chaos`
    #[arg(long, default_value = "zebu")]
    program: String,
    /// Run this program instead of building zebu
    #[arg(long, value_name = "FILE")]
    zebu: Option<PathBuf>,
}

impl Command {
    /// Runs the command. Returns `true` if all checks pass.
    ///
    /// # Errors
    /// When the run cannot be prepared.
    pub fn run(self, workspace: &Workspace) -> Result<bool> {
        let Self::Lock(options) = self;
        let programs = chaos::programs(&options.program, 3)?;
        if !isolation::is_inside() {
            if options.zebu.is_none() {
                chaos::build(workspace)?;
            }
            let java = (options.program != "zebu").then_some(Need::MavenZooKeeper);
            contenders::prepare(workspace, "lock", java.as_slice())?;
            let status = isolation::command(env::args_os().skip(1))?.status();
            return Ok(status.context("cannot start unshare")?.success());
        }
        chaos::run::end_at_signals()?;
        let zebu = path::absolute(options.zebu.unwrap_or_else(|| workspace.zebu_binary()))?;
        let folder = tempfile::tempdir_in(workspace.logs())?;
        let played = rounds::play(
            &workspace.with_zebu_binary(zebu),
            folder.path(),
            &programs,
            options.rounds.into(),
        );
        let outcome = played.and_then(|turns| judge(&turns));
        match &outcome {
            Ok((zebu, curator)) => {
                println!("passed: {zebu} turns of zebu lock, {curator} of Curator, never two holders")
            }
            Err(error) => println!("FAILED: {error:#}\nthe logs are in {}", folder.keep().display()),
        }
        Ok(outcome.is_ok())
    }
}

/// Runs each kind of fault once, as a step of `cargo xtask test`.
///
/// # Errors
/// When the run cannot be prepared.
pub fn step(context: &Context) -> Result<Tally> {
    contenders::compile(context)?;
    let (passed, output) = context.run_for_result(&mut isolation::command(["lock", "--rounds", "8"])?)?;
    context.announce(&output);
    Ok(Tally {
        passed: passed.into(),
        failed: (!passed).into(),
    })
}

/// Checks lines of the form `TOKEN HOLDER`. Returns how many turns `zebu lock` and Curator have had.
fn judge(turns: &str) -> Result<(usize, usize)> {
    let mut lines: Vec<&str> = turns.lines().collect();
    lines.dedup();
    let token = |line: &str| line.split(' ').next().unwrap_or_default().parse::<i64>();
    for pair in lines.windows(2) {
        ensure!(token(pair[0])? < token(pair[1])?, "two holders: {pair:?}");
    }
    let curator = lines.iter().filter(|line| line.ends_with("curator")).count();
    ensure!(0 < curator && curator < lines.len(), "one side has never held the lock");
    Ok((lines.len() - curator, curator))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holder_that_writes_after_its_successor_is_found() {
        assert_eq!(judge("9 a\n9 a\n10 curator\n12 b\n").unwrap(), (2, 1));
        assert!(judge("9 a\n10 curator\n9 a\n").is_err());
        assert!(judge("9 a\n9 curator\n").is_err());
        assert!(judge("9 curator\n").is_err());
    }
}
