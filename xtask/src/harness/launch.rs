//! Everything around a suite: the build of zebu, the installation of what it needs, namespaces, folders and results.

use std::path::{self, Path, PathBuf};
use std::process::{self, Command};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use zebu_testkit::ensemble::isolation;
use zebu_testkit::workspace::Workspace;

use super::cargo;
use super::context::{Context, Tally};
use super::install::{self, Need};
use super::report::{Heartbeat, Progress, StepReport};

/// The options of a suite that has a command of its own.
pub trait Suite: Args {
    /// Name of the command and of its log.
    const NAME: &str;

    /// Returns what has to be installed.
    fn needs(&self) -> Vec<Need> {
        Vec::new()
    }

    /// Returns whether the release build of zebu is used, unless `--zebu` names another program.
    fn uses_build(&self) -> bool {
        true
    }

    /// Returns whether the suite runs in namespaces of its own: see [`isolation`].
    fn is_isolated(&self) -> bool {
        false
    }

    /// Builds what the suite needs, before it enters any namespaces.
    fn prepare(&self, _context: &Context) -> Result<()> {
        Ok(())
    }

    /// Runs the checks. An error counts as one failed check.
    fn run(&self, context: &Context) -> Result<Tally>;
}

/// The command line of a suite.
#[derive(Args)]
pub struct Launch<S: Suite> {
    #[command(flatten)]
    suite: S,
    /// Run this program instead of building zebu
    #[arg(long, value_name = "FILE")]
    zebu: Option<PathBuf>,
}

impl<S: Suite> Launch<S> {
    /// Prepares and runs the suite. Returns whether all checks have passed.
    ///
    /// # Errors
    /// When the suite cannot be prepared.
    pub fn run(self, workspace: &Workspace) -> Result<bool> {
        let Self { suite, zebu } = self;
        if zebu.is_none() && suite.uses_build() && !isolation::is_inside() {
            build(workspace)?;
        }
        let workspace = workspace.with_zebu_binary(path::absolute(zebu.unwrap_or(workspace.zebu_binary()))?);
        if isolation::is_inside() {
            end_at_signals()?;
            let context = Context::new(workspace, &format!("{}-inside", S::NAME), None)?;
            context.run(Command::new("ip").args(["link", "set", "lo", "up"]))?;
            return Ok(suite.run(&context)?.failed == 0);
        }
        let mut needs = suite.needs();
        if suite.is_isolated() {
            needs.extend([Need::Iproute2, Need::Namespaces]);
        }
        let install = |context: &Context| {
            install::install(context, &needs)?;
            suite.prepare(context).map(|()| Tally::default())
        };
        if !needs.is_empty() && !alone(&workspace, "install", "what the suite needs from outside", install) {
            return Ok(false);
        }
        if suite.is_isolated() {
            return Ok(isolation::command(env::args_os().skip(1))?.status()?.success());
        }
        Ok(alone(&workspace, S::NAME, "the suite", |context| suite.run(context)))
    }
}

/// Runs the short form of an isolated suite. Each line of arguments gets new namespaces, and counts as one check.
pub(crate) fn isolated<'a, L>(context: &Context, lines: impl IntoIterator<Item = L>) -> Result<Tally>
where
    L: IntoIterator<Item = &'a str>,
{
    let run = |arguments| {
        let mut command = isolation::command(arguments)?;
        command.arg("--zebu").arg(context.workspace().zebu_binary());
        let (has_passed, output) = context.run_for_result(&mut command)?;
        context.announce(&output);
        Ok(Tally::of(has_passed))
    };
    lines.into_iter().map(run).sum()
}

/// Runs one check in a temporary folder, and announces what it returns. After a failure, the folder is kept.
pub(crate) fn case(context: &Context, name: &str, run: impl FnOnce(&Path) -> Result<String>) -> Tally {
    let outcome = tempfile::tempdir().context("no temporary folder").and_then(|folder| {
        run(folder.path()).with_context(|| format!("its files are kept in {}", folder.keep().display()))
    });
    match &outcome {
        Ok(result) => context.announce(&format!("{name}: {result}")),
        Err(error) => context.announce(&format!("{name} FAILED: {error:#}")),
    }
    Tally::of(outcome.is_ok())
}

/// Builds the release version of zebu.
pub(crate) fn build(workspace: &Workspace) -> Result<()> {
    let status = Command::new(cargo::program())
        .args(["build", "--release", "--locked", "--package", "zebu-cli"])
        .current_dir(workspace.root())
        .status()
        .context("cannot start cargo")?;
    ensure!(status.success(), "the build of zebu fails");
    Ok(())
}

/// Installs signal handlers that exit this process. As PID 1 of its namespace, the process would otherwise ignore these
/// signals. When it exits, the kernel kills all other processes in the namespace.
fn end_at_signals() -> Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP]).context("cannot listen to signals")?;
    thread::spawn(move || {
        if signals.forever().next().is_some() {
            eprintln!("ended by a signal");
            process::exit(130);
        }
    });
    Ok(())
}

/// Runs a command as if it were a single step of `cargo xtask test`. Returns whether it passed.
pub fn alone(
    workspace: &Workspace,
    name: &'static str,
    what: &str,
    run: impl FnOnce(&Context) -> Result<Tally>,
) -> bool {
    step(workspace, name, &Progress::start(1, 1, name, what), run).passed()
}

/// Runs one step with a log of its own, which is shown if the step fails.
pub(crate) fn step(
    workspace: &Workspace,
    name: &'static str,
    progress: &Progress,
    run: impl FnOnce(&Context) -> Result<Tally>,
) -> StepReport {
    let heartbeat = Heartbeat::start(name, progress);
    let start = Instant::now();
    let mut said = Vec::new();
    let outcome = Context::new(workspace.clone(), name, Some(progress.clone())).and_then(|context| {
        let outcome = run(&context);
        if !matches!(&outcome, Ok(tally) if tally.failed == 0) {
            let log = show_log(progress, &context);
            // Often only the end of the output is kept, so that must say something about each failure.
            said = Some(context.announced())
                .filter(|lines| !lines.is_empty())
                .unwrap_or(log);
        }
        outcome
    });
    if let Err(error) = &outcome {
        said.extend(format!("{error:#}").lines().map(str::to_owned));
    }
    drop(heartbeat);
    let took = start.elapsed();
    let tally = judge(progress, name, outcome, took);
    StepReport {
        name,
        tally,
        took,
        recorded_seconds: None,
        said,
        lacks: None,
    }
}

/// Prints the result of a step. An error counts as one failed check.
fn judge(progress: &Progress, name: &str, outcome: Result<Tally>, took: Duration) -> Tally {
    let seconds = took.as_secs_f64();
    match outcome {
        Ok(tally) if tally.failed == 0 => {
            progress.finish(&format!("    {name} passed ({} checks, {seconds:.1} s)", tally.passed));
            tally
        }
        Ok(tally) => {
            progress.finish(&format!(
                "    {name} FAILED ({} of its checks, {seconds:.1} s)",
                tally.failed
            ));
            tally
        }
        Err(error) => {
            progress.finish(&format!("    {name} FAILED ({seconds:.1} s): {error:#}"));
            Tally::of(false)
        }
    }
}

/// Prints and returns the complete log of a failed step.
fn show_log(progress: &Progress, context: &Context) -> Vec<String> {
    let bytes = fs::read(context.log_path()).unwrap_or_default();
    let lines = Vec::from_iter(String::from_utf8_lossy(&bytes).lines().map(str::to_owned));
    lines.iter().for_each(|line| progress.line(&format!("    | {line}")));
    lines
}
