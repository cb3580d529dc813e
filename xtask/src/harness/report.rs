//! Test run output: progress while a step is running, and the results table at the end.

use std::io::{IsTerminal as _, stderr};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use crate::harness::context::Tally;

/// Interval between "still running" messages when the output is not a terminal.
const STILL_RUNNING: Duration = Duration::from_secs(30);

/// The standard error stream, shared by all steps in a test run.
#[derive(Clone, Debug)]
pub struct Screen {
    bars: MultiProgress,
    terminal: bool,
}

impl Screen {
    /// Returns the standard error stream.
    pub fn new() -> Self {
        Self {
            bars: MultiProgress::new(),
            terminal: stderr().is_terminal(),
        }
    }

    /// Prints text above the progress displays. Output from different threads is never interleaved.
    fn print(&self, text: &str) {
        self.bars.suspend(|| eprintln!("{text}"));
    }
}

impl Default for Screen {
    fn default() -> Self {
        Self::new()
    }
}

/// When to print a step's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Printing {
    /// Print each line immediately, because no other step is running.
    AtOnce,
    /// Print all lines together when the step has finished, so that they are not mixed with the output of other steps.
    AtTheEnd,
}

/// Progress display for a running step: a spinner on a terminal, plain lines elsewhere.
#[derive(Clone, Debug)]
pub struct Progress {
    screen: Screen,
    bar: ProgressBar,
    /// Lines to print when the step ends. `None` if lines are printed immediately.
    held: Option<Arc<Mutex<Vec<String>>>>,
}

impl Progress {
    /// Prints the title of a step that runs alone, and starts its progress display.
    pub fn start(position: usize, total: usize, name: &str, what: &str) -> Self {
        Self::start_on(&Screen::new(), Printing::AtOnce, position, total, name, what)
    }

    /// Like [`Progress::start`], but for steps that run in parallel and print to the same terminal.
    pub fn start_on(
        screen: &Screen,
        printing: Printing,
        position: usize,
        total: usize,
        name: &str,
        what: &str,
    ) -> Self {
        let title = format!("[{position}/{total}] {name}: {what}");
        let bar = match screen.terminal {
            true => screen.bars.add(ProgressBar::new_spinner()),
            false => ProgressBar::hidden(),
        };
        let mut progress = Self {
            screen: screen.clone(),
            bar,
            held: None,
        };
        if printing == Printing::AtTheEnd {
            progress.held = Some(Arc::new(Mutex::new(vec![title.clone()])));
        }
        if screen.terminal {
            let style = ProgressStyle::with_template("{spinner} {prefix} ({elapsed}) {wide_msg:.dim}")
                .unwrap_or_else(|_| ProgressStyle::default_spinner());
            progress.bar.set_style(style);
            progress.bar.set_prefix(title);
            progress.bar.enable_steady_tick(Duration::from_millis(120));
        } else if progress.held.is_some() {
            screen.print(&format!("    {name} started"));
        } else {
            screen.print(&title);
        }
        progress
    }

    /// Shows the step's current activity. Does nothing if the output is not a terminal.
    pub fn detail(&self, line: &str) {
        if self.screen.terminal {
            self.bar.set_message(line.to_owned());
        }
    }

    /// Prints a line that stays on the screen.
    pub fn line(&self, line: &str) {
        match &self.held {
            Some(held) => held
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(line.to_owned()),
            None => self.screen.print(line),
        }
    }

    /// Removes the spinner, then prints any buffered output, followed by `line`.
    pub fn finish(&self, line: &str) {
        self.bar.finish_and_clear();
        self.line(line);
        if let Some(held) = &self.held {
            let lines = std::mem::take(&mut *held.lock().unwrap_or_else(PoisonError::into_inner));
            self.screen.print(&lines.join("\n"));
        }
    }
}

/// Reports every 30 seconds that the step is still running. Does nothing on a terminal.
#[derive(Debug)]
pub struct Heartbeat {
    done: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Heartbeat {
    /// Starts printing periodic "still running" messages for the named step.
    pub fn start(name: &str, progress: &Progress) -> Self {
        if progress.screen.terminal {
            return Self {
                done: None,
                thread: None,
            };
        }
        let (done, ended) = mpsc::channel();
        let name = name.to_owned();
        let start = Instant::now();
        let thread = thread::spawn(move || {
            while ended.recv_timeout(STILL_RUNNING) == Err(RecvTimeoutError::Timeout) {
                eprintln!("    {name} still running after {:.0} s", start.elapsed().as_secs_f64());
            }
        });
        Self {
            done: Some(done),
            thread: Some(thread),
        }
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        drop(self.done.take());
        if let Some(thread) = self.thread.take() {
            // Ignore a panic in the thread, because the thread only prints progress.
            let _ = thread.join();
        }
    }
}

/// Result of one step.
#[derive(Clone, Debug, Default)]
pub struct StepReport {
    /// The step's name.
    pub name: &'static str,
    /// Number of passed and failed checks.
    pub tally: Tally,
    /// How long the step took.
    pub took: Duration,
    /// The time that the list of steps has for this step.
    pub recorded_seconds: Option<u32>,
    /// The result lines that a failed step printed, followed by its error message. Empty if the step passed.
    pub said: Vec<String>,
    /// What is missing, if the step was skipped.
    pub lacks: Option<String>,
}

impl StepReport {
    /// Returns the report of a step that did not run, because `missing` is missing.
    pub fn skipped(name: &'static str, missing: String) -> Self {
        Self {
            name,
            lacks: Some(missing),
            ..Self::default()
        }
    }

    /// Returns whether no check failed.
    pub fn passed(&self) -> bool {
        self.tally.failed == 0
    }
}

/// Returns the last few output lines of every failed step, or nothing if all passed. This text is printed at the very
/// end, so that the reasons for the failures are easy to find even after a long run.
pub fn failures(reports: &[StepReport]) -> String {
    const LINES_MAX: usize = 40;
    let mut text = String::new();
    for report in reports.iter().filter(|report| !report.passed()) {
        text.push_str(&format!("{} FAILED:\n", report.name));
        for line in report.said.iter().skip(report.said.len().saturating_sub(LINES_MAX)) {
            text.push_str(&format!("    {line}\n"));
        }
        text.push('\n');
    }
    text
}

/// Returns the table of steps and what the skipped ones need, followed by the line `N passed, N failed`, which counts individual checks.
pub fn table(reports: &[StepReport]) -> String {
    let width = reports
        .iter()
        .map(|report| report.name.len())
        .max()
        .unwrap_or(0)
        .max("step".len());
    let mut text = format!(
        "{:width$}  result   seconds  recorded  change  passed  failed\n",
        "step"
    );
    let mut total = Tally::default();
    for report in reports {
        let result = match (&report.lacks, report.passed()) {
            (Some(_), _) => "skipped",
            (None, true) => "passed",
            (None, false) => "FAILED",
        };
        let seconds = report.took.as_secs_f64();
        let compare = |recorded| format!("{recorded:8}  {:+6.0}", seconds.round() - f64::from(recorded));
        text.push_str(&format!(
            "{:width$}  {result:7}  {seconds:7.1}  {:16}  {:6}  {:6}\n",
            report.name,
            report.recorded_seconds.map(compare).unwrap_or_default(),
            report.tally.passed,
            report.tally.failed
        ));
        total = total.plus(report.tally);
    }
    let need = |report: &StepReport| Some(format!("    {} needs {}\n", report.name, report.lacks.as_ref()?));
    let needs: Vec<String> = reports.iter().filter_map(need).collect();
    let mut last = format!("\n{} passed, {} failed", total.passed, total.failed);
    if !needs.is_empty() {
        text.push_str(&format!("\nSkipped:\n{}", needs.concat()));
        last.push_str(&format!("; steps skipped: {}", needs.len()));
    }
    text.push_str(&(last + "\n"));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_ends_with_the_totals_on_their_own_line() {
        let reports = [
            StepReport {
                name: "a",
                tally: Tally::ONE_PASSED,
                took: Duration::from_millis(1500),
                recorded_seconds: None,
                said: vec!["all is well".to_owned()],
                lacks: None,
            },
            StepReport {
                name: "longer",
                tally: Tally { passed: 3, failed: 2 },
                took: Duration::from_secs(61),
                recorded_seconds: Some(50),
                said: (0..50).map(|number| format!("line {number}")).collect(),
                lacks: None,
            },
        ];
        let expected = "\
step    result   seconds  recorded  change  passed  failed
a       passed       1.5                         1       0
longer  FAILED      61.0        50     +11       3       2

4 passed, 2 failed
";
        assert_eq!(table(&reports), expected);
        let failures = failures(&reports);
        assert!(failures.starts_with("longer FAILED:\n    line 10\n"), "{failures}");
        assert!(failures.ends_with("    line 49\n\n"), "{failures}");
    }

    #[test]
    fn skipped_step_is_listed_with_its_needs_and_not_counted_as_passed() {
        let text = table(&[StepReport::skipped("kazoo", "a JDK".to_owned())]);
        assert!(text.contains("kazoo  skipped"), "{text}");
        assert!(
            text.ends_with("    kazoo needs a JDK\n\n0 passed, 0 failed; steps skipped: 1\n"),
            "{text}"
        );
    }
}
