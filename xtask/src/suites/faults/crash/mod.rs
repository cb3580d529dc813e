//! `kill -9` under write load: every acknowledged write must survive, and no write may be partially applied.
//!
//! Several sessions write continuously. The server is killed or stopped at a random moment and restarted with its
//! files. Then all data is read back, and the checker ([`zebu_testkit::check`]) verifies the histories of all clients.
//! Besides passing the checker, the standalone server must meet these requirements:
//!
//! - it accepts every returning client with an unexpired session, because it has all the data that the client has seen;
//! - it replies to every request while it is running;
//! - if it is stopped rather than killed, it replies to every request that it carries out.
//!
//! Each run also tests that data loss would be noticed. It removes acknowledged writes from one log, and flips a bit in
//! another; both must be detected. If a round fails, its directory is kept and its seed is reported.

pub mod damage;
pub mod faults;
mod life;

use anyhow::Result;
use clap::Args;

use crate::harness::context::{Context, Tally};
use crate::harness::launch::Suite;
use crate::harness::parallel::side_by_side;
use life::{End, Figures, Life, Setup};
use zebu_testkit::random::Random;

/// Number of rounds in the test run.
const ROUNDS: u64 = 50;
/// Number of crashes per data directory. Five are enough to accumulate several logs and snapshots.
const ROUNDS_PER_LIFE: u64 = 5;
/// Number of servers to test in parallel. Each test spends most of its time waiting.
const LANES: usize = 2;

/// The server configurations to cycle through. Each new data directory uses the next one.
const SETUPS: &[Setup] = &[
    Setup {
        name: "defaults",
        lines: &[],
        value_bytes_max: 200,
        separate_log: false,
    },
    Setup {
        name: "many snapshots",
        lines: &["snapCount=100", "preAllocSize=64"],
        value_bytes_max: 200,
        separate_log: false,
    },
    Setup {
        name: "gz snapshots, purge",
        lines: &[
            "snapCount=300",
            "preAllocSize=64",
            "snapshot.compression.method=gz",
            "autopurge.purgeInterval=1",
            "autopurge.snapRetainCount=3",
        ],
        value_bytes_max: 1000,
        separate_log: false,
    },
    Setup {
        name: "snappy snapshots, log elsewhere",
        lines: &["snapCount=300", "snapshot.compression.method=snappy"],
        value_bytes_max: 1000,
        separate_log: true,
    },
    Setup {
        name: "small log files",
        lines: &["txnLogSizeLimitInKb=32", "preAllocSize=16"],
        value_bytes_max: 400,
        separate_log: false,
    },
    Setup {
        name: "large values, no preallocation",
        lines: &["preAllocSize=0", "snapSizeLimitInKb=4096"],
        value_bytes_max: 40_000,
        separate_log: false,
    },
    Setup {
        name: "no digest, no fsync",
        lines: &["digest.enabled=false", "forceSync=no", "snapCount=2000"],
        value_bytes_max: 200,
        separate_log: false,
    },
];

/// The seed of the steps in CI.
const SEED: u64 = 1;

/// Options of `cargo xtask crash`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of times to kill or stop a server under load
    #[arg(long, default_value_t = ROUNDS)]
    rounds: u64,
    /// Random seed (the exact timing of kills still varies between runs)
    #[arg(long, default_value_t = SEED)]
    seed: u64,
    /// Number of servers to run in parallel
    #[arg(long, default_value_t = LANES)]
    lanes: usize,
    /// Use only configurations whose names contain this string, such as `large` or `gz`
    #[arg(long, default_value = "")]
    setup: String,
    /// How to kill or stop the server in each round (default: chosen at random)
    #[arg(long)]
    end: Option<End>,
}

/// Runs 50 crash rounds as a step of `cargo xtask test`, and verifies that the checker detects lost writes.
///
/// # Errors
/// Never. A server that cannot be started counts as a failed check.
pub fn run(context: &Context) -> Result<Tally> {
    let options = Options {
        rounds: ROUNDS,
        seed: SEED,
        lanes: LANES,
        setup: String::new(),
        end: None,
    };
    run_with(context, &options)
}

impl Suite for Options {
    const NAME: &str = "crash";

    fn run(&self, context: &Context) -> Result<Tally> {
        run_with(context, self)
    }
}

fn run_with(context: &Context, options: &Options) -> Result<Tally> {
    let seed = options.seed;
    context.say(&format!("seed {seed}"));
    let mut tally = planted_faults(context, seed);
    let firsts: Vec<u64> = (0..options.rounds).step_by(ROUNDS_PER_LIFE.try_into()?).collect();
    let lives = side_by_side(options.lanes.max(1), &firsts, |number, first| {
        one_life(
            context,
            number,
            ROUNDS_PER_LIFE.min(options.rounds - first),
            seed,
            options,
        )
    });
    let mut figures = Figures::default();
    for life in lives {
        (tally, figures) = (tally.plus(life.0), figures.plus(life.1));
    }
    context.announce(&format!(
        "{} servers ended under load: {} writes acknowledged, {} requests unanswered of which {} had been carried out; \
         {} snapshots and {} log files at the ends",
        figures.rounds,
        figures.acknowledged,
        figures.unanswered,
        figures.unanswered_done,
        figures.snapshots,
        figures.logs
    ));
    Ok(tally)
}

/// Repeatedly crashes and restarts a server on one data directory. Each restart counts as one check.
fn one_life(context: &Context, number: usize, rounds: u64, seed: u64, options: &Options) -> (Tally, Figures) {
    let setups: Vec<&Setup> = SETUPS
        .iter()
        .filter(|setup| setup.name.contains(&options.setup))
        .collect();
    let Some(setup) = setups.get(number % setups.len().max(1)) else {
        context.announce(&format!("no configuration has {:?} in its name", options.setup));
        return (Tally::of(false), Figures::default());
    };
    let mut tally = Tally::default();
    let failed = |tally: &mut Tally, what: &str| {
        context.announce(&format!("{} (seed {seed}, directory {number}): {what}", setup.name));
        tally.failed += 1;
    };
    let begun = Life::begin(context.workspace(), setup, random(seed, number));
    let mut life = match begun {
        Ok(life) => life,
        Err(error) => {
            failed(&mut tally, &format!("{error:#}"));
            return (tally, Figures::default());
        }
    };
    for _ in 0..rounds {
        if let Err(error) = life.round(options.end) {
            failed(&mut tally, &format!("{error:#}\n{}", life.server_log()));
            let figures = life.figures;
            context.announce(&format!("kept: {}", life.keep().display()));
            return (tally, figures);
        }
        tally.passed += 1;
    }
    context.say(&format!("{}: {:?}", setup.name, life.figures));
    let figures = life.figures;
    match life.end() {
        Ok(figures) => (tally, figures),
        Err(error) => {
            failed(&mut tally, &format!("{error:#}"));
            (tally, figures)
        }
    }
}

/// A self-test function. It damages a transaction log, restarts the server and returns the resulting error message.
type Plant = fn(Life) -> Result<String>;

/// Verifies that the test would notice lost data: damages zebu's transaction log and expects an error.
fn planted_faults(context: &Context, seed: u64) -> Tally {
    let setup = &SETUPS[0];
    let faults: [(&str, Plant); 2] = [
        ("writes cut from the log", Life::lose_writes),
        ("a flipped bit", Life::flip_bit),
    ];
    let mut tally = Tally::default();
    for (index, (name, plant)) in faults.into_iter().enumerate() {
        match Life::begin(context.workspace(), setup, random(seed, usize::MAX - index)).and_then(plant) {
            Ok(found) => {
                context.say(&format!("{name}: found, as it must be: {found}"));
                tally.passed += 1;
            }
            Err(error) => {
                context.announce(&format!("{name}: {error:#}"));
                tally.failed += 1;
            }
        }
    }
    tally
}

fn random(seed: u64, number: usize) -> Random {
    Random::new(seed).fork(number as u64)
}
