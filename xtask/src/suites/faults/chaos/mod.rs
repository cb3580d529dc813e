//! `cargo xtask chaos`: randomly kills, pauses and partitions the servers of an ensemble under load, and fills their
//! disks. Then checks the clients' histories.
//!
//! The seed determines the order of the faults ([`faults`]) and the clients' requests. Timing depends on the machine,
//! so the same seed reproduces the kind of failure but not its exact moment. [`zebu_testkit::check`] checks the
//! histories. [`zebu_testkit::plant`] inserts deliberate violations to prove that the checker catches them.
//!
//! The whole run is isolated in its own namespaces ([`zebu_testkit::ensemble::isolation`]).

pub mod faults;
pub(crate) mod run;

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;

use crate::harness::context::{Context, Tally};
use faults::Fault;
use zebu_testkit::ensemble::isolation;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::plant::Plant;
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;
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
    /// Random seed (default: taken from the clock)
    #[arg(long)]
    seed: Option<u64>,
    /// Implementation to run: zebu, java-3.9.5, java-3.8.6, java-3.8.0, java-3.9.6, or mixed (the first three); a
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
    /// Insert a violation into the recorded history before the check; the run passes if the check finds it
    #[arg(long)]
    plant: Option<Plant>,
    /// Run this program instead of building zebu
    #[arg(long, value_name = "FILE")]
    zebu: Option<PathBuf>,
    /// Keep histories and logs even if the run passes
    #[arg(long)]
    keep: bool,
    /// Instead of running servers, check the histories that an earlier run left in this folder
    #[arg(long, value_name = "FOLDER")]
    judge: Option<PathBuf>,
}

/// Runs `cargo xtask chaos`. Returns `true` if all checks pass.
///
/// # Errors
/// When the test harness itself fails.
pub fn run(workspace: &Workspace, options: &Options) -> Result<bool> {
    if let Some(folder) = &options.judge {
        return run::judge_folder(folder, options.plant);
    }
    let programs = programs(&options.program, usize::from(options.servers))?;
    let seed = options.seed.unwrap_or_else(new_seed);
    if isolation::is_inside() {
        let zebu = std::path::absolute(options.zebu.clone().unwrap_or_else(|| workspace.zebu_binary()))?;
        return run::run(&workspace.with_zebu_binary(zebu), options, &programs, seed);
    }
    if programs.contains(&Product::Zebu) && options.zebu.is_none() {
        build(workspace)?;
    }
    println!("chaos: {} servers of {}, seed {seed}", options.servers, options.program);
    let mut arguments: Vec<OsString> = env::args_os().skip(1).collect();
    if options.seed.is_none() {
        arguments.extend(["--seed".into(), seed.to_string().into()]);
    }
    let status = isolation::command(arguments)?
        .status()
        .context("cannot start unshare: it comes with util-linux")?;
    Ok(status.success())
}

/// Runs the chaos tests as a step of `cargo xtask test`: two runs with fixed seeds and one with a new seed, three
/// minutes in total.
///
/// # Errors
/// When the test harness itself fails.
pub fn step(context: &Context) -> Result<Tally> {
    const RUNS: [(u8, Option<u64>); 3] = [(3, Some(1)), (5, Some(2)), (3, None)];
    let mut tally = Tally::default();
    for (servers, seed) in RUNS {
        let seed = seed.unwrap_or_else(new_seed);
        context.announce(&format!("{servers} servers, seed {seed}"));
        let servers = servers.to_string();
        let seed = seed.to_string();
        let arguments = [
            "chaos",
            "--haste",
            "3",
            "--servers",
            &servers,
            "--seconds",
            "60",
            "--seed",
            &seed,
            "--program",
            "zebu",
        ];
        let (passed, output) = context.run_for_result(&mut isolation::command(arguments)?)?;
        context.announce(&output);
        // A run also fails if the checker misses a violation that was inserted on purpose.
        tally = tally.plus(Tally {
            passed: u64::from(passed),
            failed: u64::from(!passed),
        });
    }
    Ok(tally)
}

/// Builds the release version of zebu.
pub(crate) fn build(workspace: &Workspace) -> Result<()> {
    let status = Command::new(env!("CARGO"))
        .args(["build", "--release", "--locked", "--package", "zebu-cli"])
        .current_dir(workspace.root())
        .status()
        .context("cannot start cargo")?;
    ensure!(status.success(), "the build of zebu fails");
    Ok(())
}

/// Returns the program of each server.
pub(crate) fn programs(text: &str, servers: usize) -> Result<Vec<Product>> {
    let named = [
        Product::Zebu,
        Product::Java(JavaVersion::Maven39),
        Product::Java(JavaVersion::Maven38),
        Product::Java(JavaVersion::Debian38),
        Product::Java(JavaVersion::Maven396),
    ];
    if text == "mixed" {
        // Leave out Java 3.8.0, which loses acknowledged writes if the leader exits while another server joins
        // (ZOOKEEPER-4643, 4646).
        return Ok(named[..3].iter().copied().cycle().take(servers).collect());
    }
    let mut listed = Vec::new();
    for name in text.split(',') {
        match named.into_iter().find(|product| product.name() == name) {
            Some(product) => listed.push(product),
            None => {
                let names = named.map(Product::name).join(", ");
                bail!("{name} is no program; there are {names} and mixed")
            }
        }
    }
    Ok(listed.into_iter().cycle().take(servers).collect())
}

/// Returns a clock-based seed that is short enough to type.
fn new_seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let nanos = u64::try_from(now.as_nanos()).unwrap_or(0);
    Random::new(nanos).below(1_000_000)
}

/// Returns the folder for the files of a run.
fn folder(workspace: &Workspace, program: &str, servers: usize, seed: u64) -> PathBuf {
    let program = program.replace(',', "+");
    Path::new(workspace.target())
        .join("chaos")
        .join(format!("{program}-{servers}-{seed}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_take_the_listed_programs_in_turn() {
        let java = Product::Java(JavaVersion::Debian38);
        let listed = programs("zebu,java-3.8.0", 3).unwrap();
        assert_eq!(listed, [Product::Zebu, java, Product::Zebu]);
        assert_eq!(programs("mixed", 5).unwrap().len(), 5);
        assert!(programs("etcd", 3).is_err());
    }
}
