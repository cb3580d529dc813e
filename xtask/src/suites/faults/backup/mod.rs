//! Tests of backups under faults (`run`), and of their speed (`speed`).

mod run;
mod speed;
mod store;
mod writer;

use anyhow::Result;
use clap::ValueEnum as _;

use self::run::{Kind, Plan};
use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::Suite;

/// What [`step`] needs.
pub const NEEDS: &[Need] = &[Need::Java, Need::MavenZooKeeper, Need::Minio];

/// Options of `cargo xtask backup`.
#[derive(clap::Args)]
pub struct Options {
    /// Run only this setup
    #[arg(long)]
    only: Option<Kind>,
    #[command(flatten)]
    plan: Plan,
}

impl Suite for Options {
    const NAME: &str = "backup";

    fn needs(&self) -> Vec<Need> {
        NEEDS.into()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let kinds = self.only.map_or(Kind::value_variants().into(), |only| vec![only]);
        let play = |kind| run::play(context, kind, self.plan).map(|()| Tally::ONE_PASSED);
        kinds.into_iter().map(play).sum()
    }
}

/// Options of `cargo xtask backup-speed`.
#[derive(clap::Args)]
pub struct Speed {
    /// Nodes of 100 bytes
    #[arg(long, default_value_t = 1_000_000)]
    nodes: usize,
}

impl Suite for Speed {
    const NAME: &str = "backup-speed";

    fn run(&self, context: &Context) -> Result<Tally> {
        speed::measure(context, self.nodes).map(|()| Tally::ONE_PASSED)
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
