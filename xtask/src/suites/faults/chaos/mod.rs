//! `cargo xtask chaos`: randomly kills, pauses and partitions the servers of an ensemble under load, and fills their
//! disks. Then checks the clients' histories.
//!
//! The seed determines the order of the faults ([`faults`]) and the clients' requests. Timing depends on the machine,
//! so the same seed reproduces the kind of failure but not its exact moment. [`zebu_testkit::check`] checks the
//! histories. [`zebu_testkit::plant`] inserts deliberate violations to prove that the checker catches them.
//!
//! The whole run is isolated in its own namespaces ([`zebu_testkit::ensemble::isolation`]).

mod faults;
mod run;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;

use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::{self, Suite};
use crate::harness::programs;
use faults::Fault;
use zebu_testkit::plant::Plant;
use zebu_testkit::workspace::Workspace;

/// Options of `cargo xtask chaos`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=9))]
    servers: u8,
    /// Duration of the faults, in seconds; the run takes about half a minute longer
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Implementation to run: zebu, java-3.9.7, java-3.8.6, java-3.8.0, java-3.9.5, or mixed (the first three); a
    /// comma-separated list is distributed round-robin across the servers
    #[arg(long, default_value = "zebu")]
    program: String,
    /// Number of clients
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=100))]
    clients: u32,
    /// Maximum pause between two operations of a client, in milliseconds
    #[arg(long, default_value_t = 15)]
    think_ms: u64,
    /// Speed-up factor: 2 halves the pauses between faults; Java servers start more slowly than zebu, so they need a
    /// lower value
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=20))]
    haste: u32,
    /// Fault to exclude (can be repeated)
    #[arg(long, value_name = "FAULT")]
    without: Vec<Fault>,
    /// Set linearizableReads=true on the zebu servers, and fail at any stale read on them; otherwise stale reads are only
    /// counted
    #[arg(long)]
    linearizable_reads: bool,
    /// Insert a violation into the recorded history before the check; the run passes if the check finds it
    #[arg(long)]
    plant: Option<Plant>,
    /// Keep histories and logs even if the run passes
    #[arg(long)]
    keep: bool,
    /// Instead of running servers, check the histories that an earlier run left in this folder
    #[arg(long, value_name = "FOLDER")]
    judge: Option<PathBuf>,
}

impl Suite for Options {
    const NAME: &str = "chaos";

    fn needs(&self) -> Vec<Need> {
        programs::needs(&self.program)
    }

    fn uses_build(&self) -> bool {
        self.is_isolated() && (self.program.contains("zebu") || self.program == "mixed")
    }

    fn is_isolated(&self) -> bool {
        self.judge.is_none()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        if let Some(folder) = &self.judge {
            return run::judge_folder(folder, self).map(Tally::of);
        }
        let programs = programs::servers(&self.program, usize::from(self.servers))?;
        let seed = self.seed;
        println!("{} servers of {}, seed {seed}", self.servers, self.program);
        run::run(context.workspace(), self, &programs, seed).map(Tally::of)
    }
}

/// Runs the chaos tests as a step of `cargo xtask test`: three runs of a minute each.
///
/// # Errors
/// When the test harness itself fails.
pub fn step(context: &Context) -> Result<Tally> {
    let lines = [
        "chaos --haste 3 --servers 3 --seed 1",
        "chaos --haste 3 --servers 5 --seed 2",
        "chaos --haste 3 --servers 3 --seed 3",
    ];
    launch::isolated(context, lines.map(str::split_whitespace))
}

/// Returns the folder for the files of a run.
fn folder(workspace: &Workspace, program: &str, servers: usize, seed: u64) -> PathBuf {
    let program = program.replace(',', "+");
    Path::new(workspace.target())
        .join("chaos")
        .join(format!("{program}-{servers}-{seed}"))
}
