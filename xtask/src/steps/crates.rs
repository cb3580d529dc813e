//! The steps that run the crates' own tests with `cargo test`. CONTRIBUTING.md explains the short and the long form.

use std::collections::BTreeSet;
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::harness::cargo;
use crate::harness::context::{Context, Tally};

/// With `--workspace`, each library has the same features in all steps, so nothing is compiled twice.
const TEST: [&str; 4] = ["test", "--workspace", "--locked", "--no-fail-fast"];

/// As in `.cargo/config.toml`, which gives the reason.
const TESTS_AT_ONCE_MAX: usize = 4;

/// The test programs with the longest searches. They use neither a clock nor sockets.
const SEARCHES: [&str; 3] = ["campaign", "scenarios", "replay"];
const ADVICE: &str = "advice";
const HOSTILE: &str = "hostile";

/// Runs the README's command.
pub(super) fn short_form(context: &Context) -> Result<Tally> {
    let (tally, _left_to_the_long_form) = run(context, Command::new(cargo::program()).args(TEST))?;
    Ok(tally)
}

/// Runs the long form of every test program that has no step of its own. That includes the programs with `test = false`,
/// which the README's command leaves out.
pub(super) fn long_form(context: &Context) -> Result<Tally> {
    let mut metadata = Command::new(cargo::program());
    metadata.args(["metadata", "--format-version=1", "--no-deps", "--locked"]);
    let metadata = metadata.current_dir(context.workspace().root()).output()?;
    let metadata: Value = serde_json::from_slice(&metadata.stdout).context("`cargo metadata` has failed")?;
    let mut command = Command::new(cargo::program());
    command.args(TEST).args(["--lib", "--bins"]);
    // Some of these tests depend on the machine's load, so no more run at a time than there are cores.
    let cores = thread::available_parallelism().map_or(1, usize::from);
    command.env("RUST_TEST_THREADS", cores.min(TESTS_AT_ONCE_MAX).to_string());
    run_in_full(context, &mut command, without_a_step(&metadata))
}

/// Runs the long form of [`SEARCHES`], at the lowest priority.
pub(super) fn searches(context: &Context) -> Result<Tally> {
    run_in_full(context, cargo::in_spare_time().args(TEST), SEARCHES)
}

/// Runs the tests that follow the advice in messages.
pub(super) fn advice(context: &Context) -> Result<Tally> {
    run_in_full(context, Command::new(cargo::program()).args(TEST), [ADVICE])
}

/// Runs the attacks with many connections.
pub(super) fn hostile(context: &Context) -> Result<Tally> {
    run_in_full(context, Command::new(cargo::program()).args(TEST), [HOSTILE])
}

/// Returns the names of the workspace's integration tests that no other step runs in full.
fn without_a_step(metadata: &Value) -> BTreeSet<&str> {
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let targets = packages.flat_map(|package| package["targets"].as_array().into_iter().flatten());
    let tests = targets.filter(|target| target["kind"][0] == "test");
    let names = tests.filter_map(|target| target["name"].as_str());
    names
        .filter(|name| !SEARCHES.contains(name) && ![ADVICE, HOSTILE].contains(name))
        .collect()
}

/// Lets `cargo_test` run all tests of these programs, with the full count of seeds.
fn run_in_full<'a>(
    context: &Context,
    cargo_test: &mut Command,
    programs: impl IntoIterator<Item = &'a str>,
) -> Result<Tally> {
    cargo_test.args(programs.into_iter().flat_map(|name| ["--test", name]));
    cargo_test.args(["--", "--include-ignored"]);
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
    fn long_form_takes_every_test_program_without_a_step_of_its_own() {
        let target = |kind, name| json!({"kind": [kind], "name": name});
        let metadata = json!({"packages": [
            {"targets": [target("lib", "a"), target("test", "it"), target("test", ADVICE)]},
            {"targets": [target("test", "it"), target("test", "new"), target("test", SEARCHES[0])]},
        ]});
        assert_eq!(without_a_step(&metadata), BTreeSet::from(["it", "new"]));
    }
}
