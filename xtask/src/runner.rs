//! `cargo xtask test` and `cargo xtask nightly`: installs the requirements of the selected steps, runs the steps in order,
//! and reports the results.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use clap::{Args, ValueEnum as _};
use zebu_testkit::workspace::Workspace;

use crate::harness::context::Tally;
use crate::harness::install::{self, Need};
use crate::harness::launch;
use crate::harness::parallel::side_by_side;
use crate::harness::report::{self, Printing, Progress, Screen, StepReport};
use crate::steps::{self, Kind, Machine, Part, Step, Tier};

/// Options of `cargo xtask test`.
#[derive(Args, Clone, Debug, Default)]
pub struct Selection {
    /// Run only this step (can be repeated); see `cargo xtask steps`
    #[arg(long, value_name = "STEP")]
    pub only: Vec<String>,
    /// Leave out this step (can be repeated)
    #[arg(long, value_name = "STEP")]
    pub skip: Vec<String>,
    /// Only install the requirements of the steps, and make the release build
    #[arg(long)]
    pub prepare: bool,
    /// Do not install the requirements of the steps; a step that lacks some fails and lists them
    #[arg(long)]
    pub skip_install: bool,
    /// Let a step fail, instead of skipping it, if it needs something that cannot be installed; --only implies this.
    /// A nightly run with such a skipped step exits with 1 in any case
    #[arg(long)]
    pub no_skips: bool,
    /// Let the suites run this program, such as the shipped one, instead of the release build
    #[arg(long, value_name = "FILE")]
    pub zebu: Option<PathBuf>,
    /// First seed for the searches of the nightly steps [default: derived from the commit and the date]
    #[arg(long, value_parser = clap::value_parser!(u32).range(..=i64::from(SEED_MAX)))]
    pub seed: Option<u32>,
}

/// Options of `cargo xtask nightly`.
#[derive(Args)]
pub struct Night {
    /// The parts to run [default: all]
    parts: Vec<Part>,
    /// Run only the steps of this kind [default: both]
    #[arg(long)]
    kind: Option<Kind>,
    #[command(flatten)]
    selection: Selection,
}

impl Selection {
    fn may_skip(&self) -> bool {
        !self.no_skips && !self.skip_install && self.only.is_empty()
    }
}

/// The step that builds the program for the suites.
const RELEASE_BUILD: &str = "release";

/// Maximum number of `Machine::Shared` steps that run in parallel.
const SIDE_BY_SIDE: usize = 3;

/// The seeds of a nightly run lie above those that other runs use, and leave room for a search to count upwards.
const SEED_MIN: u32 = 1_000_000;
const SEED_MAX: u32 = 1_000_000_000;

/// Runs the steps of CI, or the selected steps of any tier. Returns `true` if none failed.
///
/// # Errors
/// When the selection names an unknown step or program. Every other error is reported as a failed step.
pub fn test(workspace: &Workspace, selection: &Selection) -> Result<bool> {
    let chosen = choose(&[Tier::Ci], &selection.only, &selection.skip)?;
    let seed = selection.seed.unwrap_or_else(|| seed_of_today(workspace));
    Ok(run(workspace, chosen, selection, seed)?.iter().all(StepReport::passed))
}

/// Runs every gate, of CI and of the nightly run. Returns `true` if each has run, and has passed.
///
/// # Errors
/// See [`test()`].
pub fn gates(workspace: &Workspace, selection: &Selection) -> Result<bool> {
    let nightly = Part::value_variants().iter().map(|part| Kind::Gate.of(*part));
    let chosen = choose(
        &Vec::from_iter(nightly.chain([Tier::Ci])),
        &selection.only,
        &selection.skip,
    )?;
    Ok(run(workspace, chosen, selection, SEED_MIN)?
        .iter()
        .all(has_run_and_passed))
}

fn has_run_and_passed(report: &StepReport) -> bool {
    report.passed() && report.lacks.is_none()
}

/// Runs parts of the nightly run. Returns `true` if each selected step has run, and has passed.
///
/// # Errors
/// See [`test()`].
pub fn nightly(workspace: &Workspace, Night { parts, kind, selection }: &Night) -> Result<bool> {
    let is_wanted = |part: &&Part| parts.is_empty() || parts.contains(part);
    let kinds = Kind::value_variants()
        .iter()
        .filter(|one| kind.is_none_or(|kind| kind == **one));
    let tiers = kinds.flat_map(|kind| {
        Part::value_variants()
            .iter()
            .filter(is_wanted)
            .map(|part| kind.of(*part))
    });
    let tiers = Vec::from_iter(tiers.filter(|tier| steps::STEPS.iter().any(|step| step.tier == *tier)));
    let chosen = choose(&tiers, &selection.only, &selection.skip)?;
    let seed = selection.seed.unwrap_or_else(|| seed_of_today(workspace));
    let hint = format!("The seed is {seed}. To repeat a step: cargo xtask nightly --seed {seed} --only STEP");
    println!("{hint}");
    let reports = run(workspace, chosen, selection, seed)?;
    println!("\n{hint}\n");
    for tier in tiers
        .into_iter()
        .filter(|_| selection.only.is_empty() && !selection.prepare)
    {
        println!("{tier:24} {}", verdict(tier, &reports));
    }
    Ok(reports.iter().all(has_run_and_passed))
}

/// Returns the result of the gates or the searches of a part. They have passed only if all have run.
fn verdict(tier: Tier, reports: &[StepReport]) -> String {
    let (mut failed, mut not_run) = (Vec::new(), Vec::new());
    // After a failed build, the steps have tested an older program.
    let build = reports.iter().find(|report| report.name == RELEASE_BUILD);
    failed.extend(build.filter(|build| !build.passed()).map(|build| build.name));
    for step in steps::STEPS.iter().filter(|step| step.tier == tier) {
        let report = reports.iter().find(|report| report.name == step.name);
        match report.filter(|report| report.lacks.is_none()) {
            Some(report) if report.passed() => {}
            Some(_) => failed.push(step.name),
            None => not_run.push(step.name),
        }
    }
    match (failed.is_empty(), not_run.is_empty()) {
        (true, true) => "passed".to_owned(),
        (true, false) => format!("not run: {}", not_run.join(", ")),
        (false, _) if matches!(tier, Tier::Search(_)) => format!("TO BE EXAMINED: {}", failed.join(", ")),
        (false, _) => format!("FAILED: {}", failed.join(", ")),
    }
}

/// Returns a seed that changes with the commit, and at midnight in UTC.
fn seed_of_today(workspace: &Workspace) -> u32 {
    let mut git = Command::new("git");
    let commit = git.args(["rev-parse", "HEAD"]).current_dir(workspace.root()).output();
    // Outside of a Git checkout, the date alone gives new seeds.
    let mut bytes = commit.map(|output| output.stdout).unwrap_or_default();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    bytes.extend((now.as_secs() / (24 * 60 * 60)).to_be_bytes());
    SEED_MIN + crc32fast::hash(&bytes) % (SEED_MAX - SEED_MIN)
}

/// Runs the steps, and prints their table. Later steps run even if an earlier one fails.
fn run(
    workspace: &Workspace,
    mut chosen: Vec<&'static Step>,
    selection: &Selection,
    seed: u32,
) -> Result<Vec<StepReport>> {
    let needs: Vec<Need> = chosen.iter().flat_map(|step| step.needs).copied().collect();
    if selection.prepare {
        chosen.retain(|step| step.name == RELEASE_BUILD);
    }
    let workspace = &match &selection.zebu {
        Some(program) => {
            chosen.retain(|step| step.name != RELEASE_BUILD);
            let found = program.canonicalize();
            workspace.with_zebu_binary(found.with_context(|| format!("cannot find {}", program.display()))?)
        }
        None => workspace.clone(),
    };
    let installations = usize::from(!selection.skip_install);
    let (screen, total) = (Screen::new(), installations + chosen.len());
    let installation = LazyLock::new(|| {
        (!selection.skip_install).then(|| {
            let what = "what the steps need from outside";
            let progress = Progress::start_on(&screen, Printing::AtOnce, 1, total, "install", what);
            let mut lacks = None;
            let report = launch::step(workspace, "install", &progress, |context| {
                match install::install(context, &needs) {
                    Err(error) if selection.may_skip() => {
                        context.announce(&format!("{error:#}"));
                        lacks = Some("root on Debian and a network to install everything".to_owned());
                    }
                    outcome => outcome?,
                }
                Ok(Tally::default())
            });
            StepReport { lacks, ..report }
        })
    });
    let mut reports = Vec::new();
    thread::scope(|scope| {
        // Install software in the background, because that mostly means waiting for downloads. Steps that need no extra
        // software can run in the meantime.
        scope.spawn(|| LazyLock::force(&installation));
        for group in groups(&chosen) {
            if group.iter().any(|step| !step.needs.is_empty()) {
                LazyLock::force(&installation);
            }
            reports.extend(run_group(
                workspace,
                &screen,
                group,
                selection.may_skip(),
                seed,
                installations + reports.len(),
                total,
            ));
        }
    });
    reports.splice(..0, installation.clone());
    println!("\n{}{}", report::failures(&reports), report::table(&reports).trim_end());
    Ok(reports)
}

/// Runs a group of steps concurrently. Progress output numbers them starting at `before + 1`, out of `total`.
fn run_group(
    workspace: &Workspace,
    screen: &Screen,
    group: &[&Step],
    may_skip: bool,
    seed: u32,
    before: usize,
    total: usize,
) -> Vec<StepReport> {
    let printing = match group {
        [_] => Printing::AtOnce,
        _ => Printing::AtTheEnd,
    };
    let run = |index: usize, step: &&Step| {
        let progress = Progress::start_on(screen, printing, before + index + 1, total, step.name, step.what);
        match install::missing(workspace, step.needs) {
            Some(missing) if may_skip => {
                progress.finish(&format!("    {} skipped: it needs {missing}", step.name));
                StepReport::skipped(step.name, missing)
            }
            missing => StepReport {
                recorded_seconds: Some(step.seconds),
                ..launch::step(workspace, step.name, &progress, |context| match missing {
                    Some(missing) => bail!("not run, because this is missing: {missing}"),
                    None => step.run.call(context, seed),
                })
            },
        }
    };
    // Run low-priority steps on an extra thread, so that they do not count against the limit on parallel steps.
    let spare = group.partition_point(|step| matches!(step.machine, Machine::Spare(_)));
    let parts = [(0, &group[..spare]), (spare, &group[spare..])];
    let done = side_by_side(parts.len(), &parts, |_, (first, steps)| {
        side_by_side(SIDE_BY_SIDE, steps, |index, step| run(first + index, step))
    });
    done.into_iter().flatten().collect()
}

/// Splits the selected steps into groups that run one at a time; the steps within a group run concurrently. A
/// background build is grouped only with its direct successor in `STEPS`, because later steps may need its output.
fn groups<'a>(chosen: &'a [&'static Step]) -> impl Iterator<Item = &'a [&'static Step]> {
    chosen.chunk_by(|one, next| {
        let are_neighbours = |pair: &[Step]| pair[0].name == one.name && pair[1].name == next.name;
        match (one.machine, next.machine) {
            (Machine::Spare(_), _) => steps::STEPS.windows(2).any(are_neighbours),
            (Machine::Shared(_), Machine::Shared(_)) => true,
            (Machine::Alone(_) | Machine::Shared(_), _) => false,
        }
    })
}

/// Prints the list of steps.
///
/// # Errors
/// When the output is closed.
pub fn list() -> io::Result<()> {
    let mut out = io::stdout().lock();
    for step in steps::STEPS {
        let tier = step.tier;
        writeln!(out, "{:20} {} s, {tier}: {}", step.name, step.seconds, step.what)?;
        match step.machine {
            Machine::Alone(reason) => writeln!(out, "{:20}   runs alone: {reason}", "")?,
            Machine::Shared(reason) => writeln!(out, "{:20}   can run beside others: {reason}", "")?,
            Machine::Spare(reason) => writeln!(out, "{:20}   runs beside the next step: {reason}", "")?,
        }
        for need in step.needs {
            writeln!(out, "{:20}   needs {}", "", need.advice())?;
        }
    }
    Ok(())
}

/// Returns the steps of `tiers`, or the steps in `only` whatever their tier. Adds the release build if one needs it.
fn choose(tiers: &[Tier], only: &[String], skip: &[String]) -> Result<Vec<&'static Step>> {
    for name in only.iter().chain(skip) {
        if !steps::STEPS.iter().any(|step| step.name == name) {
            let known: Vec<&str> = steps::STEPS.iter().map(|step| step.name).collect();
            bail!("no step is named {name}; the steps are {}", known.join(", "));
        }
    }
    let is_among = |names: &[String], step: &Step| names.iter().any(|name| name == step.name);
    let is_selected = |step: &Step| match only {
        [] => tiers.contains(&step.tier),
        _ => is_among(only, step),
    };
    let needs_build = steps::STEPS
        .iter()
        .any(|step| is_selected(step) && !steps::WITHOUT_RELEASE_BUILD.contains(&step.name));
    let wanted = |step: &&Step| is_selected(step) || needs_build && step.name == RELEASE_BUILD;
    let chosen = steps::STEPS.iter().filter(wanted);
    Ok(chosen.filter(|step| !is_among(skip, step)).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn parallel_steps_are_reported_in_list_order() {
        let both = Barrier::new(2);
        let second_is_done = Barrier::new(2);
        let results = side_by_side(SIDE_BY_SIDE, &["first", "second"], |index, name| {
            // Both steps run at the same time, and the second one finishes before the first one.
            both.wait();
            if index == 0 {
                second_is_done.wait();
            }
            let result = format!("{index} {name}");
            if index == 1 {
                second_is_done.wait();
            }
            result
        });
        assert_eq!(results, ["0 first", "1 second"]);
    }

    #[test]
    fn step_is_skipped_only_in_a_plain_run() {
        let plain = Selection::default;
        assert!(plain().may_skip());
        assert!(
            !Selection {
                no_skips: true,
                ..plain()
            }
            .may_skip()
        );
        assert!(
            !Selection {
                only: vec!["kazoo".to_owned()],
                ..plain()
            }
            .may_skip()
        );
    }

    #[test]
    fn ci_runs_the_command_of_the_readme_and_then_all_other_steps() {
        let read = |file| std::fs::read_to_string(Workspace::locate().root().join(file)).unwrap();
        let script = read(".ci/run");
        assert!(read("README.md").contains("\ncargo test --workspace "));
        assert!(script.contains("\n(ulimit -n 1024 && cargo test --workspace "));
        assert!(script.contains(" test --no-skips --prepare "));
        let suites = "cargo xtask test --no-skips --skip unit --skip long --skip release";
        assert!(script.contains(&format!("\n{suites} > >(tee \"$target/suites.log\") || failed+=")));
        assert!(script.contains(" test --skip-install --only long ||"));
        let others = choose(&[Tier::Ci], &[], &["unit".to_owned()]).unwrap();
        let nightly = Vec::from_iter(
            Part::value_variants()
                .iter()
                .flat_map(|part| [Tier::Nightly(*part), Tier::Search(*part)]),
        );
        // `unit` is missing, and both runs have the release build.
        assert_eq!(
            others.len() + choose(&nightly, &[], &[]).unwrap().len(),
            steps::STEPS.len()
        );
        assert_eq!(groups(&others).next().unwrap().len(), 1);
        assert_eq!(others[0].name, RELEASE_BUILD);
    }

    #[test]
    fn part_has_passed_only_if_each_of_its_steps_has_run() {
        let steps = steps::STEPS
            .iter()
            .filter(|step| step.tier == Tier::Nightly(Part::Clients));
        let mut reports = Vec::from_iter(steps.map(|step| StepReport {
            name: step.name,
            ..StepReport::default()
        }));
        let first = reports[0].name;
        assert_eq!(verdict(Tier::Nightly(Part::Clients), &reports), "passed");
        assert_eq!(
            verdict(Tier::Nightly(Part::Clients), &reports[1..]),
            format!("not run: {first}")
        );
        reports[0] = StepReport::skipped(first, "a JDK".to_owned());
        assert_eq!(
            verdict(Tier::Nightly(Part::Clients), &reports),
            format!("not run: {first}")
        );
        reports[1].tally.failed = 1;
        assert_eq!(
            verdict(Tier::Nightly(Part::Clients), &reports),
            format!("FAILED: {}", reports[1].name)
        );
        reports[1].name = RELEASE_BUILD;
        assert_eq!(verdict(Tier::Nightly(Part::Clients), &reports), "FAILED: release");
    }

    #[test]
    fn release_build_is_complete_before_a_step_that_uses_it() {
        let sizes = |names: [&str; 2]| -> Vec<usize> {
            let chosen = choose(&[], &names.map(str::to_owned), &[]).unwrap();
            groups(&chosen).map(<[_]>::len).collect()
        };
        assert_eq!(sizes(["release", "unit"]), [2]);
        assert_eq!(sizes(["release", "servers"]), [1, 1]);
        assert_eq!(sizes(["release", "kazoo"]), [1, 1]);
        assert_eq!(sizes(["crash", "crash"]), [1, 1]);
        assert_eq!(sizes(["long", "long"]), [1]);
    }
}
