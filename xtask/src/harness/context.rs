//! The environment of a running test step: the workspace, a log, and a way to run commands.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::iter::Sum;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::{env, thread};

use anyhow::{Context as _, Result, bail};

use zebu_testkit::process;

use crate::harness::report::Progress;
use zebu_testkit::workspace::Workspace;

/// A step's counts of passed and failed checks. A step that is not divided into checks counts as one check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Number of checks that passed.
    pub passed: u64,
    /// Number of checks that failed. The step fails if there are any.
    pub failed: u64,
}

impl Tally {
    /// A tally with one passed check.
    pub const ONE_PASSED: Self = Self { passed: 1, failed: 0 };

    /// Returns the tally of one check.
    pub fn of(has_passed: bool) -> Self {
        Self {
            passed: has_passed.into(),
            failed: (!has_passed).into(),
        }
    }

    /// Returns the sum of the two tallies.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            passed: self.passed + other.passed,
            failed: self.failed + other.failed,
        }
    }
}

impl Sum for Tally {
    fn sum<I: Iterator<Item = Self>>(tallies: I) -> Self {
        tallies.fold(Self::default(), Self::plus)
    }
}

/// Names the step that has started this program. Steps that run side by side may start the same suite, so the name of
/// the suite alone would not keep their logs apart.
pub(crate) const STEP_VARIABLE: &str = "ZEBU_TEST_STEP";

/// Gives a running step access to the workspace and to its log, and runs commands for it.
///
/// The step's messages and the output of its commands go to the step's log. The log is shown if the step fails.
#[derive(Debug)]
pub struct Context {
    workspace: Workspace,
    log: Arc<Mutex<File>>,
    log_path: PathBuf,
    /// Without a display, results go to standard output.
    progress: Option<Progress>,
    announced: Arc<Mutex<Vec<String>>>,
}

impl Context {
    /// Creates a context with an empty log for the step `name`.
    ///
    /// # Errors
    /// When the log cannot be created.
    pub fn new(workspace: Workspace, name: &str, progress: Option<Progress>) -> Result<Self> {
        let folder = workspace.logs();
        fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
        let step = env::var(STEP_VARIABLE).map_or_else(|_| String::new(), |step| step + "-");
        let log_path = folder.join(format!("{step}{name}.log"));
        let log = File::create(&log_path).with_context(|| format!("cannot make {}", log_path.display()))?;
        Ok(Self {
            workspace,
            log: Arc::new(Mutex::new(log)),
            log_path,
            progress,
            announced: Arc::default(),
        })
    }

    /// Paths to the folders in the checkout.
    pub fn workspace(&self) -> &Workspace {
        &self.workspace
    }

    /// Path to the step's log.
    pub fn log_path(&self) -> &Path {
        &self.log_path
    }

    /// Writes a line to the log and shows it as the step's current activity.
    pub fn say(&self, line: &str) {
        self.progress.iter().for_each(|progress| progress.detail(line));
        write_line(&self.log, line);
    }

    /// Prints lines and also writes them to the log. Use this for results that should always be visible.
    pub fn announce(&self, text: &str) {
        for line in text.lines() {
            match &self.progress {
                Some(progress) => progress.line(&format!("    {line}")),
                None => println!("{line}"),
            }
            write_line(&self.log, line);
            let mut announced = self.announced.lock().unwrap_or_else(PoisonError::into_inner);
            announced.push(line.to_owned());
        }
    }

    /// Returns all lines given to [`Context::announce`] so far.
    pub fn announced(&self) -> Vec<String> {
        self.announced.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Runs a command and returns its standard output.
    ///
    /// The command runs in the workspace root unless it sets its own directory. Its standard input is closed, and its
    /// output goes to the log.
    ///
    /// # Errors
    /// When the command cannot be started or does not exit successfully.
    pub fn run(&self, command: &mut Command) -> Result<String> {
        let (success, output) = self.run_for_result(command)?;
        if !success {
            bail!("failed: {}", process::describe(command));
        }
        Ok(output)
    }

    /// Like [`Context::run`], but does not treat a failed command as an error. Returns whether the command succeeded,
    /// along with its output.
    ///
    /// # Errors
    /// When the command cannot be started or waited for.
    pub fn run_for_result(&self, command: &mut Command) -> Result<(bool, String)> {
        write_line(&self.log, &format!("$ {}", process::describe(command)));
        if command.get_current_dir().is_none() {
            command.current_dir(self.workspace.root());
        }
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {}", process::describe(command)))?;
        let stdout = child.stdout.take().context("no pipe for standard output")?;
        let stderr = child.stderr.take().context("no pipe for standard error")?;
        let output = thread::scope(|scope| {
            let errors = scope.spawn(|| self.follow(stderr));
            let output = self.follow(stdout);
            // Ignore the result of the join. The thread cannot panic, and it only copies standard error to the log, so
            // it has no bearing on whether the command succeeded.
            let _ = errors.join();
            output
        });
        let status = child
            .wait()
            .with_context(|| format!("cannot wait for {}", process::describe(command)))?;
        write_line(&self.log, &format!("({status})"));
        Ok((status.success(), output))
    }

    /// Copies a pipe to the log line by line until the pipe closes. Returns everything that was read.
    fn follow(&self, pipe: impl Read) -> String {
        let mut all = String::new();
        let mut reader = BufReader::new(pipe);
        let mut bytes = Vec::new();
        // Treat a read error as the end of the output. The exit status decides whether the command succeeded.
        while reader.read_until(b'\n', &mut bytes).is_ok_and(|count| count > 0) {
            let line = String::from_utf8_lossy(&bytes).trim_end().to_owned();
            self.say(&line);
            all.push_str(&line);
            all.push('\n');
            bytes.clear();
        }
        all
    }
}

/// Writes a line to the log. Ignores errors, because the results are also printed and a broken log must not stop the
/// run.
fn write_line(log: &Mutex<File>, line: &str) {
    let mut file = log.lock().unwrap_or_else(PoisonError::into_inner);
    let _ = writeln!(file, "{line}");
}
