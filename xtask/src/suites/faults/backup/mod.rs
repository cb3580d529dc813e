//! Tests of backups under faults (`run`), and of their speed (`speed`).

mod run;
mod speed;
mod store;
mod writer;

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::ValueEnum as _;
use zebu_testkit::workspace::Workspace;

use self::run::{Kind, Plan};
use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::report::Progress;

/// Tests of backups under faults.
#[derive(clap::Subcommand)]
pub enum Command {
    /// Kill members, the store and a backup under load, and compare restores with what the clients were told
    Backup {
        /// Run this program instead of building zebu
        #[arg(long, value_name = "FILE")]
        zebu: Option<PathBuf>,
        /// Run only this setup
        #[arg(long)]
        only: Option<Kind>,
        /// Size of the run
        #[command(flatten)]
        plan: Plan,
    },
    /// Compare the time of a backup with the time in which a server starts
    BackupSpeed {
        /// Run this program instead of building zebu
        #[arg(long, value_name = "FILE")]
        zebu: Option<PathBuf>,
        /// Nodes of 100 bytes
        #[arg(long, default_value_t = 1_000_000)]
        nodes: usize,
    },
}

impl Command {
    /// Runs the command.
    pub fn run(self, workspace: &Workspace) -> Result<bool> {
        let (Self::Backup { zebu, .. } | Self::BackupSpeed { zebu, .. }) = &self;
        let workspace = match zebu {
            Some(zebu) => workspace.with_zebu_binary(std::path::absolute(zebu)?),
            None => crate::suites::faults::chaos::build(workspace).map(|_| workspace.clone())?,
        };
        let progress = Progress::start(1, 1, "backup", "backups of running servers");
        let context = Context::new(workspace, "backup", progress.clone())?;
        let outcome = match self {
            Self::Backup { only, plan, .. } => {
                install::install(
                    &context,
                    &BTreeSet::from([Need::Java, Need::Maven, Need::MavenZooKeeper]),
                )?;
                let mut kinds = Kind::value_variants()
                    .iter()
                    .filter(|kind| only.is_none_or(|only| only == **kind));
                kinds.try_for_each(|kind| run::play(&context, *kind, plan))
            }
            Self::BackupSpeed { nodes, .. } => speed::measure(&context, nodes),
        };
        outcome.with_context(|| format!("see {}", context.log_path().display()))?;
        progress.finish("passed");
        Ok(true)
    }
}

/// Runs both setups side by side, with each fault once and a light load.
///
/// # Errors
/// When a check fails.
pub fn step(context: &Context) -> Result<Tally> {
    let plan = Plan {
        rate: 500,
        rounds: 1,
        restores: 4,
        seed: 1,
    };
    std::thread::scope(|scope| {
        let java = scope.spawn(|| run::play(context, Kind::JavaFolder, plan));
        run::play(context, Kind::ZebuS3, plan)?;
        java.join().expect("a run does not panic")?;
        Ok(Tally { passed: 2, failed: 0 })
    })
}
