//! `cargo xtask migrate`: tests ensembles that mix zebu and Java servers, and migrations from one to the other.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`matrix`] | mixed ensembles, with or without observers, whose members are killed in turn |
//! | [`ways`] | DIFF, SNAP and TRUNC synchronization between zebu and Java, in both directions |
//! | [`live`] | migration from Java or an older zebu and back, one server at a time under load |
//! | [`reconfiguration`] | servers that join, leave and change their role under load: `cargo xtask reconfig` |
//! | [`switching`] | enabling mandatory SASL on a running ensemble |
//! | [`mod@upgrade`] | protected ensembles that go from an older zebu to this one |
//! | [`strangers`] | requests that no client library sends |
//! | [`figures`] | the effect of each step on clients |
//! | [`agreement`], [`logs`] | the state that all members must share at the end, and the errors allowed in their logs |

mod agreement;
mod figures;
mod live;
mod logs;
mod matrix;
pub mod reconfiguration;
mod strangers;
mod switching;
mod upgrade;
mod ways;

use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, ValueEnum};

use self::live::Release;
use crate::harness::context::{Context, Tally};
use crate::harness::dump::Loader;
use crate::harness::install::Need;
use crate::harness::launch::{self, Suite};
use crate::harness::parallel::side_by_side;
use crate::harness::protection::{Protection, Sasl};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;

/// Options of `cargo xtask migrate`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Parts to run (default: all except control)
    #[arg(value_enum)]
    what: Vec<What>,
    /// Java release to test (can be repeated; default: all)
    #[arg(long, value_name = "RELEASE")]
    java: Vec<String>,
    /// Number of times that each server is killed
    #[arg(long, default_value_t = 2)]
    rounds: u32,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Upgrade ensembles with TLS and SASL from this older zebu, one server at a time; with the part live, upgrade a plain
    /// ensemble and go back
    #[arg(long, value_name = "BINARY")]
    upgrade_from: Option<PathBuf>,
    /// The zebu to upgrade to (default: a release build of this workspace)
    #[arg(long, value_name = "BINARY", requires = "upgrade_from")]
    upgrade_to: Option<PathBuf>,
}

/// A part of `cargo xtask migrate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum What {
    /// Ensembles of three servers, some zebu and some Java, with a zebu or a Java leader; each server is killed in turn
    Matrix,
    /// zebu and Java observers, connected to zebu and Java leaders and followers
    Observers,
    /// Migrate three Java servers to zebu and back under load, one server at a time, keeping the data directories
    Live,
    /// zebu leaders that synchronize Java learners, and the reverse, with every synchronization method
    Ways,
    /// Like matrix, but with Java servers only, for comparison (not run by default)
    Control,
}

/// Every Java release.
pub const NEEDS: &[Need] = &[
    Need::Java,
    Need::DebianZooKeeper,
    Need::MavenZooKeeper,
    Need::MavenZooKeeper38,
];

impl Suite for Options {
    const NAME: &str = "migrate";

    fn needs(&self) -> Vec<Need> {
        let is_java_unused = self.upgrade_from.is_some() && self.what.is_empty();
        if is_java_unused { vec![Need::Kdc] } else { NEEDS.into() }
    }

    fn uses_build(&self) -> bool {
        self.upgrade_to.is_none()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let new = self.upgrade_to.clone().unwrap_or(context.workspace().zebu_binary());
        match &self.upgrade_from {
            Some(old) => upgrade(context, self, old, &new),
            None => run(context, self),
        }
    }
}

fn run(context: &Context, options: &Options) -> Result<Tally> {
    let versions = versions(&options.java)?;
    let is_wanted = |what| options.what.is_empty() || options.what.contains(&what);
    let loader = Loader::build(context)?;
    let mut tally = Tally::default();
    let mut cases = Vec::new();
    if options.what.contains(&What::Control) {
        cases.extend(matrix::control(&versions, options.rounds));
    }
    if is_wanted(What::Matrix) {
        cases.extend(matrix::all(&versions, options.rounds));
    }
    if is_wanted(What::Observers) {
        cases.extend(matrix::observers(&versions, options.rounds));
    }
    if is_wanted(What::Ways) {
        cases.extend(matrix::wiped(&versions, options.rounds));
    }
    for case in cases {
        tally = tally.plus(run_case(context, &case.name(), |dir| {
            case.run(context, &loader, options.seed, dir)
        }));
    }
    if is_wanted(What::Ways) {
        for case in ways::all(&versions) {
            tally = tally.plus(run_case(context, &case.name(), |dir| case.run(context, &loader, dir)));
        }
    }
    if is_wanted(What::Live) {
        let zebu = context.workspace().zebu_binary();
        for version in &versions {
            let name = format!("Java {} to zebu and back", version.number());
            let releases = [Release::Java(*version), Release::Zebu("zebu", &zebu)];
            let run = |dir: &Path| live::run(context, &loader, releases, options.seed, dir);
            tally = tally.plus(run_case(context, &name, run));
        }
    }
    Ok(tally)
}

/// Runs `cargo xtask migrate --upgrade-from`.
fn upgrade(context: &Context, options: &Options, old: &Path, new: &Path) -> Result<Tally> {
    let find = |path: &Path| {
        path.canonicalize()
            .with_context(|| format!("cannot find {}", path.display()))
    };
    let binaries = [find(old)?, find(new)?];
    if options.what == [What::Live] {
        let loader = Loader::build(context)?;
        let releases = [
            Release::Zebu("older zebu", &binaries[0]),
            Release::Zebu("zebu", &binaries[1]),
        ];
        let run = |dir: &Path| live::run(context, &loader, releases, options.seed, dir);
        return Ok(run_case(context, "an older zebu to this one and back", run));
    }
    ensure!(options.what.is_empty(), "--upgrade-from takes no other part than live");
    let run = |case: &upgrade::Case| run_case(context, &case.name(), |dir| case.run(context, &binaries, dir));
    Ok(upgrade::CASES.iter().map(run).sum())
}

/// The `migration` step: tests two mixed zebu/Java ensembles, killing each server once.
///
/// # Errors
/// When `Dump.java`, which reads the data directories, cannot be compiled.
pub fn step(context: &Context) -> Result<Tally> {
    let [old, new] = [JavaVersion::Debian38, JavaVersion::Maven39].map(Product::Java);
    let case = |programs: [Product; 3], local_sessions| matrix::Case {
        programs: programs.into(),
        masters: false,
        wiped: false,
        strangers: false,
        local_sessions,
        protection: Protection::default(),
        rounds: 1,
        requests: 150,
    };
    let cases = [
        case([old, new, Product::Zebu], false),
        case(
            [Product::Zebu, Product::Zebu, Product::Java(JavaVersion::Maven395)],
            true,
        ),
    ];
    run_cases(context, &cases)
}

/// The `mixed` step: tests how ensembles led by zebu or Java handle malformed and unusual requests. Also tests zebu
/// observers connected to Java followers, and vice versa.
///
/// # Errors
/// See [`step`].
pub fn step_with_strangers(context: &Context) -> Result<Tally> {
    let [old, new] = [JavaVersion::Debian38, JavaVersion::Maven39].map(Product::Java);
    let zebu = Product::Zebu;
    let case = |programs: &[Product], wiped, rounds| matrix::Case {
        programs: programs.into(),
        masters: programs.len() > 3,
        wiped,
        strangers: programs.len() == 3,
        local_sessions: false,
        protection: Protection::default(),
        rounds,
        requests: 150,
    };
    let cases = [
        // Zero rounds of kills, because the `migration` step already tests crashes with this combination of servers.
        case(&[old, new, zebu], false, 0),
        case(&[zebu, zebu, old], true, 1),
        case(&[zebu, old, new], false, 1),
        case(&[zebu, zebu, zebu, old, new], false, 1),
        case(&[old, new, zebu, zebu], false, 1),
    ];
    run_cases(context, &cases)
}

/// The `secure-ensembles` step: tests TLS and SASL between zebu and Java members of an ensemble. The test cases cover
/// both zebu and Java leaders, and they kill and restart each member once. A separate test case moves an ensemble from
/// no authentication to mandatory SASL while it serves clients.
///
/// # Errors
/// See [`step`].
pub fn step_with_protection(context: &Context) -> Result<Tally> {
    let [old, new] = [JavaVersion::Maven38, JavaVersion::Maven39].map(Product::Java);
    let zebu = Product::Zebu;
    let case = |programs: [Product; 3], tls, sasl| matrix::Case {
        programs: programs.into(),
        masters: false,
        wiped: false,
        strangers: false,
        local_sessions: false,
        protection: Protection { tls, sasl },
        rounds: 1,
        requests: 100,
    };
    let cases = [
        case([new, Product::Java(JavaVersion::Maven395), zebu], true, Sasl::No),
        case([zebu, zebu, new], false, Sasl::Password),
        case([old, zebu, zebu], true, Sasl::Password),
        case([old, new, zebu], false, Sasl::Kerberos),
        case([zebu, new, old], false, Sasl::Kerberos),
    ];
    let loader = Loader::build(context)?;
    let mut parts = parts(context, &loader, &cases);
    let switch = |dir: &Path| switching::run(context, &loader, [old, new, zebu], dir);
    parts.push(("from no authentication to required SASL".to_owned(), Box::new(switch)));
    Ok(run_parts(context, &parts))
}

fn run_cases(context: &Context, cases: &[matrix::Case]) -> Result<Tally> {
    let loader = Loader::build(context)?;
    Ok(run_parts(context, &parts(context, &loader, cases)))
}

/// A test case: its name, and a function that runs the test in a given folder and returns the problems found.
type Part<'a> = (String, Box<dyn Fn(&Path) -> Result<Vec<String>> + Sync + 'a>);

fn parts<'a>(context: &'a Context, loader: &'a Loader, cases: &'a [matrix::Case]) -> Vec<Part<'a>> {
    let part =
        |case: &'a matrix::Case| -> Part<'a> { (case.name(), Box::new(|dir| case.run(context, loader, 1, dir))) };
    cases.iter().map(part).collect()
}

/// Runs a step's test cases, several at a time if the machine has enough processors.
fn run_parts(context: &Context, parts: &[Part<'_>]) -> Tally {
    /// Number of processors kept busy by one ensemble and its clients.
    const PROCESSORS: usize = 2;
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let tallies = side_by_side((processors / PROCESSORS).max(1), parts, |_, (name, run)| {
        run_case(context, name, run)
    });
    tallies.into_iter().sum()
}

/// Runs one test case, which passes if `run` returns an empty list of problems.
fn run_case(context: &Context, name: &str, run: impl FnOnce(&Path) -> Result<Vec<String>>) -> Tally {
    launch::case(context, name, |dir| {
        let faults = run(dir)?;
        ensure!(faults.is_empty(), "{}", faults.join("\n"));
        Ok("as it must be".to_owned())
    })
}

fn versions(names: &[String]) -> Result<Vec<JavaVersion>> {
    let known = [
        JavaVersion::Debian38,
        JavaVersion::Maven38,
        JavaVersion::Maven39,
        JavaVersion::Maven395,
    ];
    let mut versions = Vec::new();
    for name in names {
        match known.into_iter().find(|version| version.number() == name) {
            Some(version) => versions.push(version),
            None => bail!(
                "{name} is no release that is at hand; there are {:?}",
                known.map(JavaVersion::number)
            ),
        }
    }
    if versions.is_empty() {
        versions.extend(known);
    }
    Ok(versions)
}
