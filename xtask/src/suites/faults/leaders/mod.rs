//! `cargo xtask leaders`: tests of what clients notice of a change of leader.
//!
//! Each [`Part`] gets new servers: most get three voters and an observer, with the times of ZooKeeper's sample
//! configuration. The whole run is isolated in its own namespaces ([`zebu_testkit::ensemble::isolation`]).

mod busy;
mod comparison;
mod curator;
mod kills;
mod load;
mod members;
mod moves;
mod servers;
mod silence;

use std::collections::BTreeSet;
use std::env;
use std::path::{self, Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use zebu_testkit::ensemble::network::Network;
use zebu_testkit::ensemble::{Setup, isolation};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

use self::servers::Servers;
use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::report::Progress;
use crate::suites::faults::chaos;

/// The name of the folders with the sources of the helper programs, and with what is compiled from them.
const SUITE: &str = "leaders";

/// Tests of what clients notice of a change of leader.
#[derive(clap::Subcommand)]
pub enum Command {
    /// Move, kill, freeze and cut off leaders, and check what their clients notice
    Leaders(Options),
}

/// Options of `cargo xtask leaders`.
#[derive(Args)]
pub struct Options {
    /// Run only these parts, separated by commas
    #[arg(
        long,
        value_name = "PART",
        value_delimiter = ',',
        default_value = "moves,kills,locks,members,silence,busy,comparison,load"
    )]
    only: Vec<Part>,
    /// Number of rounds of the parts `moves` and `kills`
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Number of kills in the part `busy`
    #[arg(long, default_value_t = 50)]
    kills: u32,
    /// Number of freezes in the part `busy`
    #[arg(long, default_value_t = 20)]
    freezes: u32,
    /// Cases of the part `comparison`, separated by commas; `any` matches every value, and the end may be left out
    #[arg(
        long,
        value_name = "CONDITION/FAULT/ROLE/SECONDS",
        value_delimiter = ',',
        default_value = "any"
    )]
    cases: Vec<String>,
    /// Number of runs in which zebu must be worse than Java before a case of the part `comparison` fails
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Duration of the load, in seconds
    #[arg(long, default_value_t = 1200, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// A further line for zoo.cfg (can be repeated)
    #[arg(long, value_name = "KEY=VALUE")]
    setting: Vec<String>,
    /// Run this program instead of building zebu
    #[arg(long, value_name = "FILE")]
    zebu: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Curator clients that write and wait at a latch notice nothing of `zebu move-leader`
    Moves,
    /// Clients of the other servers keep connections, locks and watches when the leader is killed
    Kills,
    /// A server that is cut off does not answer the holder of a lock that has expired elsewhere
    Locks,
    /// `zebu member` changes an ensemble of Java servers
    Members,
    /// Measure the time without writes after a leader is frozen or cut off, beside Java
    Silence,
    /// Curator clients of followers that write without a break notice no kill or freeze of the leader
    Busy,
    /// No session expires and no connection is lost that Java keeps under the same fault
    Comparison,
    /// Full load with snapshots causes no election
    Load,
}

impl Command {
    /// Runs the command. Returns `true` if all checks pass.
    ///
    /// # Errors
    /// When the run cannot be prepared.
    pub fn run(self, workspace: &Workspace) -> Result<bool> {
        let Self::Leaders(options) = self;
        if isolation::is_inside() {
            return run_inside(workspace, &options);
        }
        if options.zebu.is_none() {
            chaos::build(workspace)?;
        }
        let progress = Progress::start(1, 1, "leaders", "prepare clients and servers");
        let context = Context::new(workspace.clone(), "leaders", progress.clone())?;
        prepare(&context, &options.only).with_context(|| format!("see {}", context.log_path().display()))?;
        progress.finish("clients and servers are ready");
        let status = isolation::command(env::args_os().skip(1))?.status();
        Ok(status
            .context("cannot start unshare: it comes with util-linux")?
            .success())
    }
}

/// Runs the short form, as a step of `cargo xtask test`.
///
/// # Errors
/// When the run cannot be prepared.
pub fn step(context: &Context) -> Result<Tally> {
    // On a busy machine, a server may be silent for long, and an election may be slow.
    const PATIENT: &str = "--rounds 10 --setting holdClientsMs=15000 --setting silenceLimitMs=10000";
    curator::compile(context)?;
    run_parts(
        context,
        &[("moves", PATIENT), ("kills", PATIENT), ("locks", ""), ("members", "")],
    )
}

/// Runs the short form of the part `busy`, as a step of `cargo xtask test`.
///
/// # Errors
/// When the run cannot be prepared.
pub fn busy_step(context: &Context) -> Result<Tally> {
    // On a busy machine, an election may be slow, and a leader without a fault may be silent for seconds. The silence
    // limit stays below `syncLimit`, so that it is still what replaces a frozen leader.
    const PATIENT: &str = "--kills 5 --freezes 2 --setting holdClientsMs=15000 --setting silenceLimitMs=5000";
    curator::compile(context)?;
    run_parts(context, &[("busy", PATIENT)])
}

/// Runs the short form of the part `comparison`, as a step of `cargo xtask test`.
///
/// # Errors
/// When the run cannot be prepared.
pub fn comparison_step(context: &Context) -> Result<Tally> {
    comparison::compile(context)?;
    run_parts(
        context,
        &[("comparison", &format!("--cases {}", comparison::SHORT_FORM))],
    )
}

/// Runs each part with its further arguments.
fn run_parts(context: &Context, parts: &[(&str, &str)]) -> Result<Tally> {
    let mut tally = Tally::default();
    for &(part, more) in parts {
        let arguments = ["leaders", "--only", part].into_iter().chain(more.split_whitespace());
        let (passed, output) = context.run_for_result(&mut isolation::command(arguments)?)?;
        context.announce(&output);
        tally.passed += u64::from(passed);
        tally.failed += u64::from(!passed);
    }
    Ok(tally)
}

fn prepare(context: &Context, parts: &[Part]) -> Result<()> {
    install::install(context, &BTreeSet::from([Need::Iproute2]))?;
    let has_any = |wanted: &[Part]| wanted.iter().any(|part| parts.contains(part));
    if has_any(&[Part::Silence, Part::Members, Part::Comparison]) {
        install::install(
            context,
            &BTreeSet::from([Need::Java, Need::Maven, Need::MavenZooKeeper]),
        )?;
    }
    if has_any(&[Part::Moves, Part::Busy]) {
        install::install(
            context,
            &BTreeSet::from([Need::Java, Need::Maven, Need::JavaClientTests]),
        )?;
        curator::compile(context)?;
    }
    if has_any(&[Part::Comparison]) {
        install::install(context, &BTreeSet::from([Need::CClient]))?;
        comparison::compile(context)?;
    }
    Ok(())
}

fn run_inside(workspace: &Workspace, options: &Options) -> Result<bool> {
    chaos::run::end_at_signals()?;
    let zebu = options.zebu.clone().unwrap_or_else(|| workspace.zebu_binary());
    let workspace = workspace.with_zebu_binary(path::absolute(zebu)?);
    let has_comparison = options.only.contains(&Part::Comparison);
    let mut network = Network::build(if has_comparison {
        comparison::HOSTS
    } else {
        servers::COUNT
    })?;
    let mut has_passed = true;
    for &part in &options.only {
        let folder = tempfile::Builder::new()
            .prefix("leaders-")
            .tempdir_in(workspace.logs())?;
        match play(part, &workspace, options, &mut network, folder.path()) {
            Ok(result) => println!("{part:?}: {result}"),
            Err(error) => {
                println!(
                    "{part:?} FAILED: {error:#}\nthe logs are in {}",
                    folder.keep().display()
                );
                has_passed = false;
            }
        }
        network.heal()?;
    }
    Ok(has_passed)
}

/// Runs one part, and returns its figures.
fn play(part: Part, workspace: &Workspace, options: &Options, network: &mut Network, folder: &Path) -> Result<String> {
    let places = network.places()?;
    let start = |product: Product, lines: &[String]| {
        Servers::start(workspace, &folder.join(product.name()), product, &places, lines)
    };
    let zebu = || start(Product::Zebu, &options.setting);
    let java = |lines: &[String]| start(Product::Java(JavaVersion::Maven39), lines);
    match part {
        Part::Moves => moves::run(zebu()?, workspace, folder, options.rounds),
        Part::Kills => kills::run(zebu()?, options.rounds),
        Part::Locks => silence::locks(zebu()?, network),
        Part::Members => members::run(java(&members::SETTINGS.map(str::to_owned))?, workspace),
        Part::Load => load::run(zebu()?, workspace, options.seconds),
        Part::Busy => {
            let setup = Setup {
                lines: options.setting.clone(),
                ..Setup::default()
            };
            let servers = Servers::start_with(workspace, folder, Product::Zebu, &places[..servers::VOTERS], &setup)?;
            busy::run(servers, workspace, folder, options.kills, options.freezes)
        }
        Part::Comparison => comparison::run(workspace, options, network, folder),
        Part::Silence => {
            let own = silence::pauses(zebu()?, network)?;
            Ok(silence::compare(
                &own,
                &silence::pauses(java(&options.setting)?, network)?,
            ))
        }
    }
}
