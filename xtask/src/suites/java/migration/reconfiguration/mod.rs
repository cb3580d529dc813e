//! `cargo xtask reconfig`: changes the membership of zebu-only and mixed zebu/Java ensembles under load.
//!
//! Two servers join an ensemble of three. One server becomes an observer and then a voter again. The leader and another
//! server leave. Finally, a single change replaces the remaining three servers by three new ones. Clients may lose
//! connections but must not notice anything else.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`course`] | the changes to an ensemble, and the checks after each change |
//! | [`list`] | the list of servers, both as clients read it and in the files of each server |

mod course;
mod list;

use std::path::Path;

use anyhow::Result;
use clap::{Args, ValueEnum};

use super::{run_case, versions};
use crate::harness::context::{Context, Tally};
use crate::harness::dump::Loader;
use crate::harness::install::Need;
use crate::harness::launch::Suite;
use course::Course;
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;
use zebu_testkit::superuser;

/// Number of members at the start. The last of them is the first leader.
const FOUNDERS: usize = 3;
/// Total number of servers used in a test: the initial three, two that join later, and three that replace the whole
/// ensemble in the last step.
const MEMBERS: usize = 8;

/// Options of `cargo xtask reconfig`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Test groups to run (default: zebu, mixed and crashes)
    #[arg(value_enum)]
    what: Vec<What>,
    /// Java release to test (can be repeated; default: all)
    #[arg(long, value_name = "RELEASE")]
    java: Vec<String>,
    /// Random seed; determines which servers receive the requests, which ones leave, and which ones are killed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of runs, each with the next seed
    #[arg(long, default_value_t = 1)]
    rounds: usize,
}

/// A part of `cargo xtask reconfig`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum What {
    /// Use only zebu servers
    Zebu,
    /// Use a mix of zebu and Java servers, starting once with a zebu leader and once with a Java leader
    Mixed,
    /// Use only zebu servers, and kill one during each reconfiguration
    Crashes,
    /// Use a mix of zebu and Java servers, and kill one during each reconfiguration. Not run by default, because Java
    /// servers do not always recover
    MixedCrashes,
    /// Use only Java servers, for comparison (not run by default)
    Control,
    /// Use only Java servers, and kill one during each reconfiguration (not run by default)
    ControlCrashes,
}

/// A test case. It specifies the implementation (zebu or Java) of each server, and whether to inject crashes.
#[derive(Clone, Debug)]
struct Case {
    /// Programs of the members.
    programs: [Product; MEMBERS],
    /// Whether to kill and restart a random server during each reconfiguration.
    crashes: bool,
}

impl Suite for Options {
    const NAME: &str = "reconfig";

    fn needs(&self) -> Vec<Need> {
        super::NEEDS.into()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        run(context, self)
    }
}

fn run(context: &Context, options: &Options) -> Result<Tally> {
    let is_wanted = |what| options.what.is_empty() || options.what.contains(&what);
    let zebu = Product::Zebu;
    let alone = |program| vec![[program; MEMBERS]];
    let mixed = |java| {
        vec![
            [java, java, zebu, java, zebu, zebu, java, zebu],
            [zebu, zebu, java, zebu, java, java, zebu, java],
        ]
    };
    let mut wanted = Vec::new();
    wanted.extend(is_wanted(What::Zebu).then(|| (alone(zebu), false)));
    wanted.extend(is_wanted(What::Crashes).then(|| (alone(zebu), true)));
    for version in versions(&options.java)? {
        let java = Product::Java(version);
        wanted.extend(is_wanted(What::Mixed).then(|| (mixed(java), false)));
        for (what, programs, crashes) in [
            (What::MixedCrashes, mixed(java), true),
            (What::Control, alone(java), false),
            (What::ControlCrashes, alone(java), true),
        ] {
            wanted.extend(options.what.contains(&what).then_some((programs, crashes)));
        }
    }
    let loader = Loader::build(context)?;
    let mut tally = Tally::default();
    for seed in (options.seed..).take(options.rounds) {
        for (programs, crashes) in &wanted {
            for programs in programs {
                let case = Case {
                    programs: *programs,
                    crashes: *crashes,
                };
                let name = format!("{}, seed {seed}", case.name());
                tally = tally.plus(run_case(context, &name, |dir| case.run(context, &loader, seed, dir)));
            }
        }
    }
    Ok(tally)
}

/// The `reconfiguration` step: tests a zebu-only ensemble, and zebu together with two Java releases.
///
/// # Errors
/// When `Dump.java`, which reads the data directories, cannot be compiled.
pub fn step(context: &Context) -> Result<Tally> {
    let zebu = Product::Zebu;
    let old = Product::Java(JavaVersion::Debian38);
    let new = Product::Java(JavaVersion::Maven39);
    let loader = Loader::build(context)?;
    let mut tally = Tally::default();
    for programs in [[zebu; MEMBERS], [zebu, old, new, old, zebu, zebu, new, zebu]] {
        let case = Case {
            programs,
            crashes: false,
        };
        tally = tally.plus(run_case(context, &case.name(), |dir| {
            case.run(context, &loader, 1, dir)
        }));
    }
    Ok(tally)
}

impl Case {
    /// Describes the case in words.
    fn name(&self) -> String {
        let (leader, others) = (self.programs[FOUNDERS - 1], &self.programs);
        let crashes = if self.crashes { ", with crashes" } else { "" };
        if others.iter().all(|program| *program == leader) {
            return format!("{} alone{crashes}", leader.name());
        }
        let names = |programs: &[Product]| {
            let names: Vec<String> = programs.iter().map(|program| program.name()).collect();
            names.join(", ")
        };
        format!(
            "{}, led by {}; {} join; {} come in their place{crashes}",
            names(&others[..FOUNDERS - 1]),
            leader.name(),
            names(&others[FOUNDERS..FOUNDERS + 2]),
            names(&others[FOUNDERS + 2..])
        )
    }

    /// Runs this test case. Returns a description of each problem found.
    ///
    /// # Errors
    /// When the ensemble does not start serving clients, a change is not carried out, or clients make no progress.
    fn run(&self, context: &Context, loader: &Loader, seed: u64, dir: &Path) -> Result<Vec<String>> {
        let setup = setup();
        let places = Place::loopback_free(u16::try_from(MEMBERS)?)?;
        let ensemble = Ensemble::prepare(context.workspace(), dir, &setup, &self.programs, &places)?;
        let mut course = Course::new(context, self, ensemble, seed);
        let outcome = course.run(loader, &setup.java.properties, seed, dir);
        outcome.map_err(|error| course.explain(error))
    }
}

/// Returns the server settings: those of [`super::matrix`], plus a superuser that may reconfigure the ensemble.
fn setup() -> Setup {
    let mut setup = super::matrix::setup(false);
    setup.founders = Some(FOUNDERS);
    // Use a high `syncLimit`. These tests do not need to detect unresponsive servers, and a server must not be
    // disconnected just because its disk stalls for a while.
    setup.sync_limit_ticks = 40;
    let digest = (
        "zookeeper.DigestAuthenticationProvider.superDigest".to_owned(),
        superuser::DIGEST.to_owned(),
    );
    setup.java.properties.push(digest);
    setup
}
