//! `cargo xtask runbooks`: invents what operators do with ZooKeeper's files, and does it to real servers.
//!
//! After each action, these rules must hold:
//!
//! 1. No server serves less than the actions have left on a quorum, or on that server itself, unless the operator has
//!    restored an older copy or accepted the loss. An empty voter does not serve without the data of another one,
//!    unless a quorum of empty voters is alone.
//! 2. Where Java servers serve all acknowledged data, zebu does so too: at once, or after one command that it names.
//!
//! Java servers cost far more processor time, so they play only the runbooks in which zebu falls short. A seed fixes the
//! actions, but not the races between real servers.

mod advice;
mod files;
mod invent;
mod ledger;
mod machine;
mod run;
mod runbook;
mod site;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use clap::Args;
use zebu_testkit::workspace::Workspace;

use self::run::{End, Outcome, Side};
use self::runbook::Runbook;
use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::{self, Suite};
use crate::harness::parallel::side_by_side;

/// Runbooks after which Java is known to serve everything.
const FIXED: &[&str] = &[
    "One OneFolder Sessions Write RestartAll(Term) Write RestartAll(Kill) Write RestartAll(Term) Write Purge(KeepThree) RestartAll(Term)",
    "Three OneFolder Quiet Write Backup(Leader,FreshSnapshot) Restore(NewMachines)",
    "Three TwoFolders Sessions Write Backup(First,Live) Restore(NewMachines)",
    "Three OneFolder Sessions Write Backup(First,ByHand) RestartAll(Term) Write Restore(IntoPlace)",
    "ThreeTried OneFolder Sessions Write Replace(First,Tried)",
    "Three TwoFolders Sessions Write WipeBeside(First) WipeBeside(Leader) LoseLog(Second)",
    "Three Image Sessions Write LoseLog(First) LoseLog(Second) LoseLog(Third)",
    "One TwoFolders Quiet WriteMany ToJava(First) Write ToZebu ToThree(Cloned) Purge(Tool) RestartAll(Kill)",
    "Three TwoFolders Sessions ToOne(Third) Write Backup(Leader,Stopped) RestartAll(Term) Write RestartAll(Term) Purge(KeepOne) ToThree(Restored)",
    "Three OneFolder Sessions Write ToOne(First) Write ToThree(ClonedTried)",
    "One OneFolder Sessions Write ToJava(First) Write ToThree(ClonedTried)",
    "One OneFolder Sessions Write ToThreeWith(OwnEnsemble)",
    "One OneFolder Sessions Write ToThreeWith(BusyClone)",
];

/// Files that were put back beside newer markers look like a loss, and only the operator can choose between two histories.
/// No other fixed runbook may need a command.
const EXPECTED_COMMANDS: [&str; 3] = [
    "zebu repair --accept-loss after Restore(IntoPlace)",
    "zebu repair --set-aside after ToThree(ClonedTried)",
    "zebu repair --set-aside after ToThreeWith(BusyClone)",
];

/// How many runbooks Java plays at once. More JVMs starve each other, and a late server would excuse zebu.
const JAVA_AT_ONCE: usize = 4;

/// Options of `cargo xtask runbooks`.
#[derive(Args)]
pub struct Options {
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u32,
    /// Number of runbooks to invent
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    seeds: u32,
    /// Play this runbook instead, as a failure prints it; can be repeated
    #[arg(long, value_name = "RUNBOOK", conflicts_with_all = ["from", "seeds"])]
    play: Vec<Runbook>,
    /// Number of runbooks that zebu plays at the same time
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u8).range(1..))]
    at_once: u8,
    /// Number of failures to shrink, each with another symptom
    #[arg(long, default_value_t = 3)]
    shrink: usize,
    /// Fail wherever zebu falls short, without asking Java, and allow a command only where the fixed runbooks need one
    #[arg(long)]
    strict: bool,
}

impl Suite for Options {
    const NAME: &str = "runbooks";

    fn needs(&self) -> Vec<Need> {
        vec![Need::Java, Need::MavenZooKeeper]
    }

    fn is_isolated(&self) -> bool {
        true
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let (start, folder) = (Instant::now(), tempfile::Builder::new().prefix("runbooks-").tempdir()?);
        let runbooks = self.runbooks();
        let outcomes = side_by_side(self.at_once.into(), &runbooks, |index, (name, runbook)| {
            if index % 100 == 99 {
                context.announce(&format!(
                    "{} runbooks begun after {} s",
                    index + 1,
                    start.elapsed().as_secs()
                ));
            }
            play_on_zebu(context.workspace(), &folder.path().join(name), runbook)
        });
        let passed = side_by_side(JAVA_AT_ONCE, &runbooks, |index, (name, runbook)| {
            let failure = match &outcomes[index] {
                Ok(Outcome { end: None, commands }) => {
                    match commands
                        .iter()
                        .find(|it| self.strict && !EXPECTED_COMMANDS.contains(&it.as_str()))
                    {
                        Some(command) => format!("it needs {command}\n  --play '{runbook}'"),
                        None => return true,
                    }
                }
                Ok(Outcome { end: Some(end), .. }) => match self.excuse(context.workspace(), end, &end.played) {
                    Ok(Some(java)) => {
                        context.announce(&format!("{name}: {}; with Java, {}", end.symptom, java.symptom));
                        return true;
                    }
                    Ok(None) => format!(
                        "{}\n  --play '{}'\n  {}",
                        end.symptom,
                        end.played,
                        end.story.join("\n  ")
                    ),
                    Err(error) => format!("on Java, {error:#}\n  --play '{}'", end.played),
                },
                Err(error) => format!("{error:#}\n  --play '{runbook}'"),
            };
            context.announce(&format!("{name} FAILED: {failure}"));
            false
        });
        let with_result = |wanted: bool| {
            let chosen = outcomes
                .iter()
                .zip(&passed)
                .filter(move |(_, passed)| **passed == wanted);
            chosen.filter_map(|(outcome, _)| outcome.as_ref().ok())
        };
        let tally = passed
            .iter()
            .copied()
            .map(Tally::of)
            .fold(Tally::default(), Tally::plus);
        context.announce(&format!(
            "{} runbooks in {} s, {} failed",
            runbooks.len(),
            start.elapsed().as_secs(),
            tally.failed
        ));
        context.announce(&summary(with_result(true)));
        if tally.failed > 0 {
            context.announce(&format!(
                "journals, logs and data are kept in {}",
                folder.keep().display()
            ));
            self.shrink_some(context, with_result(false).filter_map(|it| it.end.as_ref()).collect());
        }
        Ok(tally)
    }
}

impl Options {
    fn runbooks(&self) -> Vec<(String, Runbook)> {
        if !self.play.is_empty() {
            return (1..)
                .map(|number| format!("runbook-{number}"))
                .zip(self.play.clone())
                .collect();
        }
        let seeds = (0..self.seeds).map(|index| u64::from(self.from) + u64::from(index));
        seeds
            .map(|seed| (format!("seed-{seed}"), invent::runbook(seed)))
            .collect()
    }

    /// Returns how Java falls short in `runbook`, if that allows zebu's `end`.
    fn excuse(&self, workspace: &Workspace, end: &End, runbook: &Runbook) -> Result<Option<End>> {
        match self.strict || end.shortfall.is_never_allowed() {
            true => Ok(None),
            false => end_of(workspace, runbook, Side::Java),
        }
    }

    /// Shrinks the shortest failures that have different symptoms.
    fn shrink_some(&self, context: &Context, mut ends: Vec<&End>) {
        let workspace = context.workspace();
        ends.sort_by_key(|end| (&end.symptom, end.played.actions.len()));
        ends.dedup_by_key(|end| &end.symptom);
        ends.sort_by_key(|end| (end.shortfall, end.played.actions.len()));
        ends.truncate(self.shrink);
        side_by_side(JAVA_AT_ONCE, &ends, |_, end| {
            let fails =
                |it: &Runbook| matches!(end_of(workspace, it, Side::Zebu), Ok(Some(it)) if it.symptom == end.symptom);
            // A part may lack an action that Java needs too.
            let mut parts = invent::shrink(&end.played, fails).into_iter();
            let shortest = parts.rfind(|part| matches!(self.excuse(workspace, end, part), Ok(None)));
            context.announce(&format!(
                "shrunk: {}\n  --play '{}'",
                end.symptom,
                shortest.as_ref().unwrap_or(&end.played)
            ));
        });
    }
}

/// Plays the fixed runbooks, as a step of `cargo xtask test`.
///
/// # Errors
/// When the run cannot be prepared.
pub fn step(context: &Context) -> Result<Tally> {
    let plays = FIXED.iter().flat_map(|runbook| ["--play", runbook]);
    launch::isolated(
        context,
        [["runbooks", "--strict", "--shrink", "0"].into_iter().chain(plays)],
    )
}

/// Leaves `folder` only if zebu falls short, or needs a command.
fn play_on_zebu(workspace: &Workspace, folder: &Path, runbook: &Runbook) -> Result<Outcome> {
    let outcome = run::play(workspace, folder, runbook, Side::Zebu)?;
    if outcome.end.is_none() && outcome.commands.is_empty() {
        std::fs::remove_dir_all(folder)?;
    }
    Ok(outcome)
}

fn end_of(workspace: &Workspace, runbook: &Runbook, side: Side) -> Result<Option<End>> {
    Ok(run::play(workspace, tempfile::tempdir()?.path(), runbook, side)?.end)
}

/// Counts the ways in which runbooks have passed, and the causes of commands.
fn summary<'a>(passed: impl Iterator<Item = &'a Outcome>) -> String {
    let mut counts = BTreeMap::<String, usize>::new();
    for outcome in passed {
        let way = match (&outcome.end, outcome.commands.is_empty()) {
            (Some(_), _) => "runbooks: neither zebu nor Java serves everything",
            (None, true) => "runbooks: zebu serves everything",
            (None, false) => "runbooks: zebu serves everything after a command that it names",
        };
        for line in outcome
            .commands
            .iter()
            .map(|it| format!("times {it}"))
            .chain([way.to_owned()])
        {
            *counts.entry(line).or_default() += 1;
        }
    }
    Vec::from_iter(counts.iter().map(|(line, count)| format!("{count:6} {line}"))).join("\n")
}
