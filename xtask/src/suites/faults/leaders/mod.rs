//! `cargo xtask leaders`: tests of what clients notice of a change of leader.
//!
//! Each [`Part`] gets new servers: most get three voters and an observer, with the times of ZooKeeper's sample
//! configuration. The whole run is isolated in its own namespaces ([`zebu_testkit::ensemble::isolation`]).

mod busy;
mod comparison;
mod kills;
mod load;
mod members;
mod moves;
mod servers;
mod silence;

use std::num::NonZeroUsize;
use std::path::Path;

use anyhow::Result;
use clap::{Args, ValueEnum};
use zebu_testkit::ensemble::Setup;
use zebu_testkit::ensemble::network::Network;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;
use zebu_testkit::superuser;
use zebu_testkit::workspace::Workspace;

use self::servers::{Servers, VOTERS};
use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::{self, Suite};

/// The name of the folders with the sources of the helper programs, and with what is compiled from them.
const SUITE: &str = "leaders";

/// Options of `cargo xtask leaders`.
#[derive(Args)]
pub struct Options {
    /// Run only these parts, separated by commas
    #[arg(
        long,
        value_name = "PART",
        value_delimiter = ',',
        default_value = "moves,kills,locks,members,silence,busy,pauses,comparison,load"
    )]
    only: Vec<Part>,
    /// Number of rounds of the parts `moves` and `kills`
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Number of kills in the part `busy`
    #[arg(long, default_value_t = 50)]
    kills: u32,
    /// Number of freezes in the parts `busy` and `pauses`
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
    /// Run only this many of the cases of each condition, chosen at random [default: all]
    #[arg(long, value_name = "COUNT")]
    sample: Option<NonZeroUsize>,
    /// Seed for the choice of --sample
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of runs of each case of the part `comparison`
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Duration of the load, in seconds
    #[arg(long, default_value_t = 1200, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// A further line for zoo.cfg (can be repeated)
    #[arg(long, value_name = "KEY=VALUE")]
    setting: Vec<String>,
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
    /// No such client of any server notices a pause of the leader, and a million znodes are not read again
    Pauses,
    /// Under the same faults as Java: a lock has one holder, dead sessions end, and live ones stay
    Comparison,
    /// Full load with snapshots causes no election
    Load,
}

impl Suite for Options {
    const NAME: &str = SUITE;

    fn needs(&self) -> Vec<Need> {
        let of = |part: &Part| match part {
            Part::Kills | Part::Locks | Part::Load => vec![],
            Part::Moves | Part::Busy | Part::Pauses => vec![Need::Java, Need::JavaClientTests],
            Part::Silence | Part::Members => vec![Need::Java, Need::MavenZooKeeper],
            Part::Comparison => vec![Need::Java, Need::MavenZooKeeper, Need::CClient, Need::Tunnels],
        };
        self.only.iter().flat_map(of).collect()
    }

    fn is_isolated(&self) -> bool {
        true
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let has_comparison = self.only.contains(&Part::Comparison);
        if has_comparison {
            comparison::compile(context)?;
        }
        let mut network = Network::build(if has_comparison {
            comparison::hosts(self)?
        } else {
            servers::COUNT
        })?;
        let run = |&part: &Part| {
            let play = |folder: &Path| play(part, context.workspace(), self, &mut network, folder);
            let tally = launch::case(context, &format!("{part:?}"), play);
            network.heal().map(|()| tally)
        };
        self.only.iter().map(run).sum()
    }
}

/// Runs the short form, as a step of `cargo xtask test`.
///
/// # Errors
/// When the run cannot be prepared.
pub fn step(context: &Context) -> Result<Tally> {
    let parts = ["moves", "kills", "locks", "members"];
    launch::isolated(context, parts.map(|part| [SUITE, "--only", part, "--rounds", "10"]))
}

/// Like [`step`], for the part `busy`.
pub fn busy_step(context: &Context) -> Result<Tally> {
    launch::isolated(context, [[SUITE, "--only", "busy", "--kills", "5", "--freezes", "2"]])
}

/// Like [`step`], for the part `comparison`.
pub fn comparison_step(context: &Context) -> Result<Tally> {
    launch::isolated(
        context,
        [[
            SUITE,
            "--only",
            "comparison",
            "--runs",
            "1",
            "--cases",
            comparison::SHORT_FORM,
        ]],
    )
}

/// Runs one part, and returns its figures.
fn play(part: Part, workspace: &Workspace, options: &Options, network: &mut Network, folder: &Path) -> Result<String> {
    let places = network.places()?;
    let start = |product: Product, lines: &[String]| {
        Servers::start(workspace, &folder.join(product.name()), product, &places, lines)
    };
    let zebu = || start(Product::Zebu, &options.setting);
    let java = |lines: &[String]| start(Product::Java(JavaVersion::Maven39), lines);
    let voters = || {
        let setup = Setup {
            lines: [&[superuser::SETTING.to_owned()], &options.setting[..]].concat(),
            ..Setup::default()
        };
        Servers::start_with(workspace, folder, &[Product::Zebu; VOTERS], &places[..VOTERS], &setup)
    };
    match part {
        Part::Moves => moves::run(zebu()?, workspace, folder, options.rounds),
        Part::Kills => kills::run(zebu()?, options.rounds),
        Part::Locks => silence::locks(zebu()?, network),
        Part::Members => members::run(java(&members::SETTINGS.map(str::to_owned))?, workspace),
        Part::Load => load::run(zebu()?, workspace, options.seconds),
        Part::Busy => busy::run(voters()?, workspace, folder, options.kills, options.freezes),
        Part::Pauses => busy::pauses(voters()?, workspace, folder, options.freezes),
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
