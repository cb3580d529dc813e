//! What a step is. [`STEPS`] lists them: every check of the project, with its tier and its time.

mod crates;
mod list;

use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;
use std::{env, fmt, io};

use anyhow::Result;
use clap::ValueEnum;

pub use self::list::{STEPS, WITHOUT_RELEASE_BUILD};
use crate::harness::context::{Context, STEP_VARIABLE, Tally};
use crate::harness::install::{Need, earlier};

/// One step of the test run.
#[derive(Debug)]
pub struct Step {
    /// Name used on the command line and in the results table.
    pub name: &'static str,
    /// One-line description of the step's purpose.
    pub what: &'static str,
    /// Which run includes the step.
    pub tier: Tier,
    /// How long the step took on two cores, in the run of its tier. Runs print the difference, and never fail on it.
    /// It is 0 if the step takes no time, or has not been measured.
    pub seconds: u32,
    /// Required programs and libraries besides the Rust toolchain.
    pub needs: &'static [Need],
    /// Whether other steps can run at the same time.
    pub machine: Machine,
    /// What the step does.
    pub run: Run,
}

/// The run that includes a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// A gate in `.ci/run`, which every change must pass.
    Ci,
    /// A gate in a part of `cargo xtask nightly`.
    Nightly(Part),
    /// A search in a part of `cargo xtask nightly`.
    Search(Part),
}

/// What the failure of a step means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Has fixed seeds and judges only zebu, so a failure is a defect
    Gate,
    /// Draws new seeds or judges Java too, so a failure has to be examined
    Search,
}

impl Kind {
    /// Returns the tier of the steps of this kind in a part.
    pub const fn of(self, part: Part) -> Tier {
        match self {
            Self::Gate => Tier::Nightly(part),
            Self::Search => Tier::Search(part),
        }
    }
}

/// A part of the nightly run. Parts are independent, so each can have a machine of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Simulated ensembles, the model of sessions, and the fault switches
    Simulator,
    /// Fuzzing, and the crates' randomized tests with new seeds
    Inputs,
    /// Crashes, data directories, runbooks and backups
    Storage,
    /// Faults in ensembles, changes of leader, and locks
    Leaders,
    /// Ensembles with Java or the last release, and changes of members
    Migration,
    /// Full disks and the memory limit
    Limits,
    /// Resources under changing load, for an hour
    Soak,
    /// The memory limit and power cuts on Debian's kernel, in QEMU
    Kernel,
    /// kazoo on an ensemble, and ClickHouse
    Clients,
    /// The clients' suites with TLS only, and over a long link
    Surroundings,
    /// Archive, packages, wheel, and advisories for the dependencies
    Packages,
    /// The images in containers, and the chart in pods
    Containers,
    /// macOS, arm64, an old glibc, and the published crates
    Platforms,
}

impl fmt::Display for Tier {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&match self {
            Self::Ci => "gate of CI".to_owned(),
            Self::Nightly(part) => format!("gate of {part}"),
            Self::Search(part) => format!("search of {part}"),
        })
    }
}

impl fmt::Display for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&format!("{self:?}").to_lowercase())
    }
}

/// What a step does. In a command line, `$SEED` stands for the seed of the run, and `$EARLIER` for the program of the
/// earlier release. Each line counts as one check.
#[derive(Debug)]
pub enum Run {
    /// The step fails if the function returns an error, or a `Tally` with any failures.
    Function(fn(&Context) -> Result<Tally>),
    /// Arguments for `cargo xtask`, to which the program under test is added with `--zebu`. Variables may come first.
    Suites(&'static [&'static str]),
    /// Command lines, which may begin with variables. Words are separated by spaces, and no shell is involved.
    Commands(&'static [&'static str]),
}

impl Run {
    pub(crate) fn call(&self, context: &Context, seed: u32) -> Result<Tally> {
        let run_suite = |line: &&str| {
            let words = expand(context, line, seed);
            let (variables, arguments) = words.split_at(words.iter().take_while(|word| word.contains('=')).count());
            let mut xtask = Command::new(own_program()?);
            xtask.envs(variables.iter().filter_map(|word| word.split_once('=')));
            xtask
                .args(arguments)
                .arg("--zebu")
                .arg(context.workspace().zebu_binary());
            let line = [variables, &["cargo xtask".to_owned()], arguments].concat();
            run_line(context, &line.join(" "), &mut xtask)
        };
        let run_command = |line: &&str| {
            let words = expand(context, line, seed);
            run_line(context, &words.join(" "), Command::new("env").args(&words))
        };
        match self {
            Self::Function(function) => function(context),
            Self::Suites(lines) => lines.iter().map(run_suite).sum(),
            Self::Commands(lines) => lines.iter().map(run_command).sum(),
        }
    }
}

/// A build may replace the file during a long run. On Linux, the running program can be started all the same.
fn own_program() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") {
        Ok("/proc/self/exe".into())
    } else {
        env::current_exe()
    }
}

fn expand(context: &Context, line: &str, seed: u32) -> Vec<String> {
    let (earlier, seed) = (earlier::program(context.workspace()), seed.to_string());
    let expand = |word: &str| {
        word.replace("$SEED", &seed)
            .replace("$EARLIER", &earlier.to_string_lossy())
    };
    line.split_whitespace().map(expand).collect()
}

/// Runs a command, and prints its result with the `line` that repeats it.
fn run_line(context: &Context, line: &str, command: &mut Command) -> Result<Tally> {
    let start = Instant::now();
    command.env(STEP_VARIABLE, context.log_path().file_stem().unwrap_or_default());
    let (has_passed, _) = context.run_for_result(command)?;
    let result = if has_passed { "passed" } else { "FAILED" };
    context.announce(&format!("{result} in {} s: {line}", start.elapsed().as_secs()));
    Ok(Tally::of(has_passed))
}

/// Whether a step can run in parallel with others. The string explains why, and is shown by `cargo xtask steps`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    /// The step runs alone, because it keeps all cores busy or its result depends on timing.
    Alone(&'static str),
    /// The step mostly waits and is not sensitive to timing, so it can run alongside other `Shared` steps.
    Shared(&'static str),
    /// The step only computes, so its speed does not matter. It runs alongside the next step, at the lowest priority.
    Spare(&'static str),
}

#[cfg(test)]
mod tests {
    use zebu_testkit::workspace::Workspace;

    use super::*;

    #[test]
    fn step_names_are_unique_and_not_taken_by_the_runner() {
        let mut names: Vec<&str> = STEPS.iter().map(|step| step.name).collect();
        names.push("install");
        names.sort_unstable();
        let count = names.len();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn only_searches_take_the_new_seed() {
        for step in STEPS.iter().filter(|step| !matches!(step.tier, Tier::Search(_))) {
            if let Run::Suites(lines) | Run::Commands(lines) = step.run {
                assert!(!lines.concat().contains("$SEED"), "{}", step.name);
            }
        }
    }

    #[test]
    fn workflow_and_readme_have_each_part_of_the_nightly_run() {
        let read = |file| std::fs::read_to_string(Workspace::locate().root().join(file)).unwrap();
        let names = Vec::from_iter(Part::value_variants().iter().map(Part::to_string));
        assert!(read(".github/workflows/nightly.yml").contains(&format!("part: [{}]\n", names.join(", "))));
        for part in Part::value_variants() {
            let tiers = [Tier::Nightly(*part), Tier::Search(*part)];
            assert!(STEPS.iter().any(|step| tiers.contains(&step.tier)), "{part}");
            assert!(read("xtask/README.md").contains(&format!("\n| `{part}` |")), "{part}");
        }
    }
}
