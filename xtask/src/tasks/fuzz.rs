//! `cargo xtask fuzz`: runs the fuzz targets one after the other under libFuzzer.
//!
//! Fuzzing uses the stable toolchain, with `RUSTC_BOOTSTRAP` set to allow the nightly-only compiler flags. Interesting
//! inputs are saved in the target folder and seed the next run.
//!
//! The fuzz targets look for panics, oversized allocations and data that is not recovered correctly. The address
//! sanitizer is off by default, because it makes fuzzing ten times slower and zebu's own code is safe Rust.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use clap::Args;

use crate::harness::cargo;
use crate::harness::context::Context;
use crate::harness::report::{Heartbeat, Progress};
use zebu_testkit::workspace::Workspace;

/// Time limit for one input, in seconds. A slower input is reported as a finding; most inputs take less than a
/// millisecond.
const INPUT_SECONDS_MAX: u32 = 20;
/// Maximum size of a single allocation, in MiB. A larger allocation is reported as a finding: it means that the code
/// trusted a length from the input.
const ALLOCATION_MIB_MAX: u32 = 128;
/// Memory limit of a fuzzer process, in MiB. Generous, because the address sanitizer delays reusing freed memory.
const MEMORY_MIB_MAX: u32 = 2048;

/// Options of `cargo xtask fuzz`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Targets to run; all targets if none is named
    #[arg(value_name = "TARGET")]
    pub targets: Vec<String>,
    /// Duration of each target's run, in seconds
    #[arg(long, default_value_t = 60, value_name = "N")]
    pub seconds: u32,
    /// Seed of the fuzzer; with 0, the fuzzer chooses one
    #[arg(long, default_value_t = 0)]
    pub seed: u32,
    /// Also detect memory errors in the libraries that zebu uses; ten times slower
    #[arg(long)]
    pub address_sanitizer: bool,
}

/// Builds and runs the fuzz targets. Returns `true` if they all ran without finding a bug.
///
/// # Errors
/// When a target is unknown, or the fuzzer cannot be installed or built.
pub fn run(workspace: &Workspace, options: &Options) -> Result<bool> {
    let targets = choose(workspace, &options.targets)?;
    let total = targets.len() + 1;
    let tool = prepare(workspace, total, options.address_sanitizer)?;
    let mut lines = Vec::new();
    let mut findings = 0;
    for (number, target) in targets.iter().enumerate() {
        let what = format!("{} seconds of random inputs", options.seconds);
        let progress = Progress::start(number + 2, total, target, &what);
        let heartbeat = Heartbeat::start(target, &progress);
        let context = Context::new(workspace.clone(), &format!("fuzz-{target}"), Some(progress.clone()))?;
        let outcome = run_one(&context, &tool, target, options);
        drop(heartbeat);
        let line = match outcome {
            Ok(Outcome { inputs, failed: false }) => format!("{target}: {inputs} inputs, no finding"),
            Ok(Outcome { failed: true, .. }) => {
                findings += 1;
                format!("{target}: FINDING, see {}", context.log_path().display())
            }
            Err(error) => {
                findings += 1;
                format!("{target}: FAILED: {error:#}")
            }
        };
        progress.finish(&format!("    {line}"));
        lines.push(line);
    }
    println!(
        "\n{}\n\n{} targets, {findings} findings",
        lines.join("\n"),
        targets.len()
    );
    Ok(findings == 0)
}

/// Result of one target.
struct Outcome {
    inputs: u64,
    failed: bool,
}

fn run_one(context: &Context, tool: &Tool, target: &str, options: &Options) -> Result<Outcome> {
    let folder = context.workspace().target().join("fuzz");
    let found = folder.join("corpus").join(target);
    let artifacts = folder.join("artifacts").join(target);
    for folder in [&found, &artifacts] {
        fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
    }
    let mut command = tool.cargo_fuzz("run");
    command
        .arg(target)
        .arg(&found)
        .arg(tool.fuzz.join("corpus").join(target));
    command.arg("--");
    command.args([
        format!("-max_total_time={}", options.seconds),
        format!("-seed={}", options.seed),
        format!("-timeout={INPUT_SECONDS_MAX}"),
        format!("-malloc_limit_mb={ALLOCATION_MIB_MAX}"),
        format!("-rss_limit_mb={MEMORY_MIB_MAX}"),
        format!("-artifact_prefix={}/", artifacts.display()),
        "-print_final_stats=1".to_owned(),
    ]);
    // Read the fuzzer's statistics from the log, because the fuzzer prints everything to standard error.
    let (success, _) = context.run_for_result(&mut command)?;
    let path = context.log_path();
    let log = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let inputs = inputs_in(&String::from_utf8_lossy(&log));
    if success && inputs.is_none() {
        bail!(
            "the fuzzer says nothing of what it ran: see {}",
            context.log_path().display()
        );
    }
    Ok(Outcome {
        inputs: inputs.unwrap_or(0),
        failed: !success,
    })
}

/// Returns the number of executed inputs from the fuzzer's final statistics.
fn inputs_in(log: &str) -> Option<u64> {
    let line = log
        .lines()
        .rev()
        .find_map(|line| line.strip_prefix("stat::number_of_executed_units:"))?;
    line.trim().parse().ok()
}

/// The `cargo-fuzz` program and the folders it uses.
struct Tool {
    program: PathBuf,
    fuzz: PathBuf,
    build: PathBuf,
    sanitizer: &'static str,
}

impl Tool {
    /// Returns the command `cargo fuzz <subcommand>` with the options common to all subcommands.
    fn cargo_fuzz(&self, subcommand: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(["fuzz", subcommand, "--fuzz-dir"]).arg(&self.fuzz);
        command.args(["--sanitizer", self.sanitizer]);
        command.arg("--target-dir").arg(&self.build);
        // Unset `CARGO_TARGET_DIR`, so that a value inherited from `cargo xtask` does not affect `cargo fuzz`.
        command.env_remove("CARGO_TARGET_DIR").env("RUSTC_BOOTSTRAP", "1");
        command.current_dir(&self.fuzz);
        command
    }
}

/// Installs cargo-fuzz if it is missing, and builds all targets.
fn prepare(workspace: &Workspace, total: usize, address_sanitizer: bool) -> Result<Tool> {
    let progress = Progress::start(1, total, "build", "cargo-fuzz and all targets");
    let heartbeat = Heartbeat::start("build", &progress);
    let context = Context::new(workspace.clone(), "fuzz-build", Some(progress.clone()))?;
    let tool = Tool {
        program: installed(&context)?,
        fuzz: workspace.root().join("fuzz"),
        build: workspace.target().join("fuzz/build"),
        sanitizer: if address_sanitizer { "address" } else { "none" },
    };
    let built = context.run(&mut tool.cargo_fuzz("build"));
    drop(heartbeat);
    progress.finish("    built");
    built.with_context(|| {
        format!(
            "the targets cannot be built (libFuzzer needs a C++ compiler): see {}",
            context.log_path().display()
        )
    })?;
    Ok(tool)
}

/// Returns the path of `cargo-fuzz`. Searches the `PATH`, then the target folder. If the tool is missing, installs it
/// in the target folder.
fn installed(context: &Context) -> Result<PathBuf> {
    let answers = |program: &Path| {
        let version = Command::new(program).args(["fuzz", "--version"]).output();
        version.is_ok_and(|output| output.status.success())
    };
    let on_path = PathBuf::from("cargo-fuzz");
    if answers(&on_path) {
        return Ok(on_path);
    }
    let root = context.workspace().target().join("tools");
    let own = root.join("bin/cargo-fuzz");
    if !answers(&own) {
        context.say("installing cargo-fuzz into the target folder");
        let mut install = Command::new(cargo::program());
        install.args(["install", "cargo-fuzz", "--locked", "--root"]).arg(&root);
        context.run(&mut install).context("cannot install cargo-fuzz")?;
    }
    Ok(own)
}

/// Returns the named targets, or all targets in alphabetical order if none is named.
fn choose(workspace: &Workspace, named: &[String]) -> Result<Vec<String>> {
    let folder = workspace.root().join("fuzz/fuzz_targets");
    let mut known = Vec::new();
    for entry in fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))? {
        let path = entry?.path();
        if let Some(name) = path.file_stem().and_then(|name| name.to_str()) {
            known.push(name.to_owned());
        }
    }
    known.sort();
    if let Some(unknown) = named.iter().find(|name| !known.contains(name)) {
        bail!("no target is named {unknown}; the targets are {}", known.join(", "));
    }
    Ok(if named.is_empty() { known } else { named.to_vec() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_inputs_is_read_from_the_statistics() {
        let log = "#12 DONE cov: 1\nstat::number_of_executed_units: 1234\nstat::average_exec_per_sec:     61\n";
        assert_eq!(inputs_in(log), Some(1234));
        assert_eq!(inputs_in("no statistics"), None);
    }

    #[test]
    fn an_unknown_target_is_refused_with_the_known_ones() {
        let workspace = Workspace::locate();
        let error = choose(&workspace, &["nothing".to_owned()]).unwrap_err().to_string();
        assert!(error.contains("log_file"), "{error}");
        assert!(choose(&workspace, &[]).unwrap().len() > 10);
    }
}
