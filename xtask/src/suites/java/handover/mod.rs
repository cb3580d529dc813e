//! `cargo xtask handover`: checks that zebu and every Java release can start on a data directory that another server
//! left behind in a crash.
//!
//! The test ensemble has one real member and two simulated ones ([`leader`], [`follower`], [`voters`]). The real member
//! runs under `strace` during a scripted test ([`scenarios::Scenario`]). The trace shows which files a crash at each
//! system call would leave ([`record`], [`files`]). Zebu and the Java releases then start on those files, in every
//! order. After each start, the simulated members check that no acknowledged data is lost. They also synchronize the
//! real member and compare digests to verify its tree ([`course`]). The possible failures are:
//!
//! - `LOST`, `BROKEN PROMISE`: the member has lost acknowledged data;
//! - `FALSE CLAIM`: the member claims to have the history of an epoch but does not, so it could win an election against
//!   members that do;
//! - `OTHER TREE`: the member has the right transactions, but its tree is wrong;
//! - `refused`: the member does not start; any other fault that prevents the member from following its leader is also a
//!   failure.
//!
//! Zebu is not blamed for damage caused by a Java ZooKeeper crash. If a Java release fails on a directory left by Java,
//! zebu may fail in the same way. Such cases are counted and reported.

mod alarm;
mod course;
mod files;
mod follower;
mod history;
mod lane;
mod leader;
mod member;
mod record;
mod scenarios;
mod trace;
mod voters;
mod walk;
mod wire;

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result, bail};
use clap::Args;

use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::Suite;
use crate::harness::parallel::all_at_once;
use lane::Lane;
use record::Crash;
use scenarios::{SCENARIOS, Scenario};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;

/// Number of tests (fixed scenarios or random crash sequences) that run in parallel.
const LANES: usize = 2;

const PRODUCTS: [Product; 4] = [
    Product::Zebu,
    Product::Java(JavaVersion::Debian38),
    Product::Java(JavaVersion::Maven38),
    Product::Java(JavaVersion::Maven39),
];

/// The options of `cargo xtask handover`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Run only this scenario (can be repeated)
    #[arg(long, value_name = "SCENARIO")]
    only: Vec<String>,
    /// Only crash this implementation, such as zebu or java-3.8.0 (can be repeated)
    #[arg(long, value_name = "SERVER")]
    by: Vec<String>,
    /// Only simulate a crash at this system call number; a failed check prints the number
    #[arg(long)]
    call: Option<usize>,
    /// Start these servers after the crash, in this order (default: try all orders)
    #[arg(long, value_name = "SERVER")]
    then: Vec<String>,
    /// Number of servers to start after each crash, one after the other
    #[arg(long, default_value_t = 2)]
    depth: usize,
    /// Number of crashes to check per recorded run, chosen at random (default: all)
    #[arg(long)]
    sample: Option<usize>,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Instead of the scenarios, run this many random walks; each walk takes one directory through several crashes and
    /// has its own seed
    #[arg(long, value_name = "COUNT")]
    walks: Option<u64>,
    /// Run only the checks that `cargo xtask test` includes
    #[arg(long)]
    quick: bool,
    /// Use the existing release binary of zebu
    #[arg(long)]
    skip_build: bool,
}

/// The parsed options, with all names resolved.
#[derive(Clone, Debug)]
struct Plan {
    scenarios: Vec<&'static Scenario>,
    crashed: Vec<Product>,
    call: Option<usize>,
    then: Then,
    sample: Option<usize>,
    seed: u64,
}

/// Selects the implementations (zebu or a Java release) to start in turn on the data directory after a crash.
#[derive(Clone, Debug)]
enum Then {
    /// Start this many servers in turn on the data directory, trying every possible sequence of implementations.
    Every(usize),
    /// Start two servers in turn. If Java crashed, start zebu and then a random implementation. If zebu crashed, start
    /// a random Java release and then zebu.
    Random,
    /// These servers, in this order.
    These(Vec<Product>),
}

impl Then {
    /// Returns the sequences of servers to try after a crash, such as zebu followed by Java 3.9. If the server that
    /// crashed was Java, every generated sequence includes zebu.
    fn orders(&self, crashed: Product, random: &mut Random) -> Vec<Vec<Product>> {
        match self {
            Self::These(products) => vec![products.clone()],
            Self::Random if crashed == Product::Zebu => vec![vec![*random.pick(&PRODUCTS[1..]), Product::Zebu]],
            Self::Random => vec![vec![Product::Zebu, *random.pick(&PRODUCTS)]],
            Self::Every(count) => {
                let mut orders = vec![Vec::new()];
                for _ in 0..*count {
                    let longer = |order: &Vec<Product>| PRODUCTS.map(|product| [&order[..], &[product]].concat());
                    orders = orders.iter().flat_map(longer).collect();
                }
                orders.retain(|order| crashed == Product::Zebu || order.contains(&Product::Zebu));
                orders
            }
        }
    }
}

impl Plan {
    /// Filters the simulated crash points according to the command-line options. Preserves their order.
    fn choose(&self, crashes: &[Crash], random: &mut Random) -> Vec<Crash> {
        let wanted = |crash: &&Crash| self.call.is_none_or(|call| crash.call == call);
        let mut chosen: Vec<Crash> = crashes.iter().filter(wanted).cloned().collect();
        random.thin_out(&mut chosen, self.sample.unwrap_or(usize::MAX));
        chosen
    }
}

/// Software that this command needs in addition to the Rust toolchain.
pub const NEEDS: &[Need] = &[
    Need::Java,
    Need::DebianZooKeeper,
    Need::MavenZooKeeper,
    Need::MavenZooKeeper38,
    Need::Strace,
];

impl Suite for Options {
    const NAME: &str = "handover";

    fn needs(&self) -> Vec<Need> {
        NEEDS.into()
    }

    fn uses_build(&self) -> bool {
        !self.skip_build
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        run(context, self)
    }
}

/// Runs the checks that the options select.
fn run(context: &Context, options: &Options) -> Result<Tally> {
    if options.quick {
        return step(context);
    }
    if let Some(walks) = options.walks {
        return in_lanes(context, walks, |lane, number| {
            walk::walk(context, lane, options.seed + number)
        });
    }
    let known =
        |scenario: &&'static Scenario| options.only.is_empty() || options.only.iter().any(|name| name == scenario.name);
    let scenarios: Vec<&Scenario> = SCENARIOS.iter().filter(known).collect();
    if scenarios.len() < options.only.len() {
        let names: Vec<&str> = SCENARIOS.iter().map(|scenario| scenario.name).collect();
        bail!("the scenarios are {}", names.join(", "));
    }
    let crashed = products(&options.by)?;
    let then = products(&options.then)?;
    let plan = Plan {
        scenarios,
        crashed: if crashed.is_empty() { PRODUCTS.to_vec() } else { crashed },
        call: options.call,
        then: if then.is_empty() {
            Then::Every(options.depth)
        } else {
            Then::These(then)
        },
        sample: options.sample,
        seed: options.seed,
    };
    carry_out(context, &plan)
}

/// Runs the handover tests as a step of `cargo xtask test`. Samples a few crash points in every scenario, and starts
/// two servers in turn on the files left by each crash.
///
/// # Errors
/// If the harness itself fails.
pub fn step(context: &Context) -> Result<Tally> {
    let plan = Plan {
        scenarios: SCENARIOS.iter().collect(),
        crashed: PRODUCTS.to_vec(),
        call: None,
        then: Then::Random,
        sample: Some(8),
        seed: 1,
    };
    carry_out(context, &plan)
}

fn products(names: &[String]) -> Result<Vec<Product>> {
    let find = |name: &String| PRODUCTS.into_iter().find(|product| product.name() == *name);
    let found = names.iter().map(|name| {
        let known = PRODUCTS.map(Product::name).join(", ");
        find(name).with_context(|| format!("{name} is not known; there are {known}"))
    });
    found.collect()
}

fn carry_out(context: &Context, plan: &Plan) -> Result<Tally> {
    let mut lives = Vec::new();
    for scenario in &plan.scenarios {
        lives.extend(plan.crashed.iter().map(|product| (*scenario, *product)));
    }
    in_lanes(context, lives.len() as u64, |lane, number| {
        let life = usize::try_from(number).ok().and_then(|number| lives.get(number));
        life.map_or_else(Tally::default, |(scenario, product)| {
            lane.judge(plan, scenario, *product)
        })
    })
}

/// Calls `work` with each number below `count`, on several threads.
fn in_lanes(context: &Context, count: u64, work: impl Fn(&mut Lane<'_>, u64) -> Tally + Sync) -> Result<Tally> {
    let classes = member::compile(context)?;
    let next = AtomicU64::new(0);
    let lane = || -> Result<Tally> {
        let folder = tempfile::tempdir()?;
        let mut lane = Lane::new(context, &classes, folder.path());
        let mut tally = Tally::default();
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= count {
                return Ok(tally);
            }
            tally = tally.plus(work(&mut lane, number));
        }
    };
    Ok(all_at_once(0..LANES, |_| lane())?.into_iter().sum())
}
