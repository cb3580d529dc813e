//! The steps that run the crates' own tests with `cargo test`. CONTRIBUTING.md explains the short and the long form.

use std::collections::BTreeSet;
use std::process::Command;
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::harness::cargo;
use crate::harness::context::{Context, Tally};

/// With `--workspace`, each library has the same features in all steps, so nothing is compiled twice.
const TEST: [&str; 4] = ["test", "--workspace", "--locked", "--no-fail-fast"];

/// As in `.cargo/config.toml`, which gives the reason.
const TESTS_AT_ONCE_MAX: usize = 4;

/// The test programs with the longest randomized tests. They use neither a clock nor sockets.
const SIMULATIONS: [&str; 3] = ["campaign", "scenarios", "replay"];
/// Lists the tests that take seeds. `zebu-seeds` fails every such test that is missing there.
const SEEDED_TESTS: &str = "crates/zebu-seeds/randomized.txt";
/// Part of the name of each test that only searches for fault switches. Scenarios search for theirs if the variable is set.
const FAULT_SEARCHES: &str = "injected_bugs_are_found";
const FAULTS_VARIABLE: &str = "ZEBU_TEST_FAULTS";
const ADVICE: &str = "advice";
const HOSTILE: &str = "hostile";

/// Runs the README's command.
pub(super) fn short_form(context: &Context) -> Result<Tally> {
    let (tally, _left_to_the_long_form) = run(context, Command::new(cargo::program()).args(TEST))?;
    Ok(tally)
}

/// Runs what the short form leaves to do in the test programs that have no step of their own: see [`Program::is_left`].
/// Every other test of those programs runs in the short form, so the forms together cover all tests.
pub(super) fn long_form(context: &Context) -> Result<Tally> {
    let metadata = cargo_quietly(context, &["metadata", "--format-version=1", "--no-deps", "--locked"])?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let mut targets = vec!["--lib", "--bins"];
    targets.extend(without_a_step(&metadata).into_iter().flat_map(|name| ["--test", name]));
    let seeded = fs::read_to_string(context.workspace().root().join(SEEDED_TESTS))?;
    let programs = build(context, &targets)?;
    let all = Vec::from_iter(
        programs
            .iter()
            .flat_map(|it| it.tests.iter().map(move |test| (it, test))),
    );
    let left = all.iter().filter(|(program, test)| program.is_left(test, &seeded));
    let names = BTreeSet::from_iter(left.map(|(_, test)| test.as_str()));
    // Cargo gives the same names to all programs, so a namesake in another program runs too.
    let expected = all.iter().filter(|(_, test)| names.contains(test.as_str())).count();
    let others = all.len() - expected;
    context.announce(&format!(
        "{expected} tests run here, and the other {others} in the short form"
    ));
    let mut command = Command::new(cargo::program());
    command.args(TEST).args(targets).args(["--", "--exact"]).args(names);
    // Some of these tests depend on the machine's load, so no more run at a time than there are cores.
    let cores = thread::available_parallelism().map_or(1, usize::from);
    command.env("RUST_TEST_THREADS", cores.min(TESTS_AT_ONCE_MAX).to_string());
    let tally = run_in_full(context, &mut command)?;
    let count = tally.passed + tally.failed;
    ensure!(count == expected as u64, "{count} of {expected} tests have run");
    Ok(tally)
}

/// A compiled test program.
struct Program {
    /// The name of the target, with underscores.
    name: String,
    /// Is false for a target with `test = false`.
    is_in_short_form: bool,
    tests: BTreeSet<String>,
    ignored: BTreeSet<String>,
}

impl Program {
    /// Returns whether the short form leaves the test out, or gives it only some of its seeds. `seeded` is the text of
    /// [`SEEDED_TESTS`].
    fn is_left(&self, test: &str, seeded: &str) -> bool {
        let name = format!("{}::{test}", self.name);
        let takes_seeds = seeded.lines().any(|line| !line.is_empty() && name.starts_with(line));
        !self.is_in_short_form || self.ignored.contains(test) || takes_seeds
    }
}

/// Compiles the test programs of these targets, and asks each for its tests.
fn build(context: &Context, targets: &[&str]) -> Result<Vec<Program>> {
    let arguments = [&TEST, targets, &["--no-run"]].concat();
    // The first call writes the compiler's messages to the log.
    context.run(Command::new(cargo::program()).args(&arguments))?;
    let mut programs = Vec::new();
    for line in cargo_quietly(context, &[&arguments[..], &["--message-format=json"]].concat())?.lines() {
        let message: Value = serde_json::from_str(line)?;
        let Some(file) = message["executable"]
            .as_str()
            .filter(|_| message["profile"]["test"] == true)
        else {
            continue;
        };
        let list = |arguments: &[&str]| -> Result<BTreeSet<String>> {
            let text = output_of(Command::new(file).arg("--list").args(arguments))?;
            let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
            Ok(names.map(str::to_owned).collect())
        };
        let target = &message["target"];
        programs.push(Program {
            name: target["name"].as_str().unwrap_or_default().replace('-', "_"),
            is_in_short_form: target["test"] == true,
            tests: list(&[])?,
            ignored: list(&["--ignored"])?,
        });
    }
    Ok(programs)
}

fn cargo_quietly(context: &Context, arguments: &[&str]) -> Result<String> {
    let root = context.workspace().root();
    output_of(Command::new(cargo::program()).args(arguments).current_dir(root))
}

/// Returns the output of a command, which is too long for the log.
fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} has failed: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs the long form of [`SIMULATIONS`] at the lowest priority, without what [`fault_switches`] does.
pub(super) fn simulations(context: &Context) -> Result<Tally> {
    let mut cargo = cargo::in_spare_time();
    run_in_full(
        context,
        whole(&mut cargo, &SIMULATIONS).args(["--skip", FAULT_SEARCHES]),
    )
}

/// Lets the simulator search for each fault switch, always with the same seeds.
pub(super) fn fault_switches(context: &Context) -> Result<Tally> {
    let cargo = || Command::new(cargo::program());
    let random = run_in_full(context, whole(&mut cargo(), &["campaign"]).arg(FAULT_SEARCHES))?;
    ensure!(random != Tally::default(), "no test has {FAULT_SEARCHES} in its name");
    let scripted = run_in_full(context, whole(&mut cargo(), &["scenarios"]).env(FAULTS_VARIABLE, "1"))?;
    Ok(random.plus(scripted))
}

/// Runs the tests that follow the advice in messages.
pub(super) fn advice(context: &Context) -> Result<Tally> {
    run_in_full(context, whole(&mut Command::new(cargo::program()), &[ADVICE]))
}

/// Runs the attacks with many connections.
pub(super) fn hostile(context: &Context) -> Result<Tally> {
    run_in_full(context, whole(&mut Command::new(cargo::program()), &[HOSTILE]))
}

/// Returns the names of the workspace's integration tests that no other step runs in full.
fn without_a_step(metadata: &Value) -> BTreeSet<&str> {
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let targets = packages.flat_map(|package| package["targets"].as_array().into_iter().flatten());
    let tests = targets.filter(|target| target["kind"][0] == "test");
    let names = tests.filter_map(|target| target["name"].as_str());
    names
        .filter(|name| !SIMULATIONS.contains(name) && ![ADVICE, HOSTILE].contains(name))
        .collect()
}

/// Lets `cargo` select all tests of these programs.
fn whole<'a>(cargo: &'a mut Command, programs: &[&str]) -> &'a mut Command {
    let targets = programs.iter().flat_map(|name| ["--test", name]);
    cargo.args(TEST).args(targets).arg("--")
}

/// Runs the selected tests with the full count of seeds, even ignored ones. `cargo_test` must have its `--` already.
fn run_in_full(context: &Context, cargo_test: &mut Command) -> Result<Tally> {
    cargo_test.arg("--include-ignored");
    cargo_test.env("ZEBU_TEST_EFFORT", "10").env_remove("ZEBU_TEST_SEEDS");
    let (tally, ignored) = run(context, cargo_test)?;
    ensure!(ignored == 0, "{ignored} tests have not run");
    Ok(tally)
}

/// Runs `cargo_test`, and returns what [`count_tests`] finds in its output. A failed test is no error.
fn run(context: &Context, cargo_test: &mut Command) -> Result<(Tally, u64)> {
    let (success, output) = context.run_for_result(cargo_test)?;
    let (tally, ignored) = count_tests(&output);
    ensure!(
        success || tally.failed > 0,
        "cargo test failed without a failing test: see its output"
    );
    Ok((tally, ignored))
}

/// Adds up the counts in the `test result:` lines of `cargo test`. Returns the numbers of passed and failed tests, and
/// the number of ignored tests.
fn count_tests(output: &str) -> (Tally, u64) {
    let mut tally = Tally::default();
    let mut ignored = 0;
    for line in output.lines().filter(|line| line.starts_with("test result:")) {
        let number = |what| count_before(line, what);
        tally = tally.plus(Tally {
            passed: number(" passed"),
            failed: number(" failed"),
        });
        ignored += number(" ignored");
    }
    (tally, ignored)
}

/// Returns the number directly before `word` in `line`, or 0 if there is none.
fn count_before(line: &str, word: &str) -> u64 {
    let Some(end) = line.find(word) else { return 0 };
    let digits = line[..end].rsplit(|c: char| !c.is_ascii_digit()).next().unwrap_or("");
    digits.parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn results_of_several_test_programs_are_added() {
        let output = "\
running 2 tests
test result: ok. 12 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.02s
test result: FAILED. 3 passed; 1 failed; 2 ignored; 0 measured; 0 filtered out; finished in 0.02s
";
        assert_eq!(count_tests(output), (Tally { passed: 15, failed: 1 }, 2));
    }

    #[test]
    fn long_form_takes_each_test_that_the_short_form_leaves_out_or_shortens() {
        let mut program = Program {
            name: "it".to_owned(),
            is_in_short_form: true,
            tests: ["plain", "search::one", "slow"].map(str::to_owned).into(),
            ignored: ["slow".to_owned()].into(),
        };
        let left = |program: &Program| {
            let is_left = |test: &&String| program.is_left(test, "it::search::\n\nother::plain\n");
            Vec::from_iter(program.tests.iter().filter(is_left).cloned())
        };
        assert_eq!(left(&program), ["search::one", "slow"]);
        program.is_in_short_form = false;
        assert_eq!(left(&program), ["plain", "search::one", "slow"]);
    }

    #[test]
    fn long_form_takes_every_test_program_without_a_step_of_its_own() {
        let target = |kind, name| json!({"kind": [kind], "name": name});
        let metadata = json!({"packages": [
            {"targets": [target("lib", "a"), target("test", "it"), target("test", ADVICE)]},
            {"targets": [target("test", "it"), target("test", "new"), target("test", SIMULATIONS[0])]},
        ]});
        assert_eq!(without_a_step(&metadata), BTreeSet::from(["it", "new"]));
    }
}
