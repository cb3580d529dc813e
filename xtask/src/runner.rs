//! `cargo xtask test`: installs the requirements of the selected steps, runs the steps in order, and reports the
//! results.

use std::collections::BTreeSet;
use std::fs;
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;

use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::parallel::side_by_side;
use crate::harness::report::{self, Heartbeat, Printing, Progress, Screen, StepReport};
use crate::steps::{self, Machine, Step};
use crate::suites::clients::{java_clients, kazoo};
use crate::suites::faults::chaos;
use crate::suites::faults::crash;
use crate::suites::java::migration::{self, reconfiguration};
use zebu_testkit::workspace::Workspace;

/// Options of `cargo xtask test`.
#[derive(Args, Clone, Debug, Default)]
pub struct Selection {
    /// Run only this step (can be repeated); see `cargo xtask steps`
    #[arg(long, value_name = "STEP")]
    pub only: Vec<String>,
    /// Install nothing; a step whose requirements are missing fails and lists them
    #[arg(long)]
    pub skip_install: bool,
}

/// Maximum number of `Machine::Shared` steps that run in parallel.
const SIDE_BY_SIDE: usize = 3;

/// Runs the selected steps and returns `true` if all passed. Later steps run even if an earlier one fails.
///
/// # Errors
/// When the selection names an unknown step. Every other error is reported as a failed step.
pub fn test(workspace: &Workspace, selection: &Selection) -> Result<bool> {
    let chosen = choose(&selection.only)?;
    let installations = usize::from(!selection.skip_install);
    let (screen, total) = (Screen::new(), installations + chosen.len());
    let installation = LazyLock::new(|| {
        (!selection.skip_install).then(|| {
            let needs: BTreeSet<Need> = chosen.iter().flat_map(|step| step.needs).copied().collect();
            let what = "what the steps need from outside";
            let progress = Progress::start_on(&screen, Printing::AtOnce, 1, total, "install", what);
            run_one(workspace, "install", &progress, |context| {
                install::install(context, &needs)
            })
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
                installations + reports.len(),
                total,
            ));
        }
    });
    reports.splice(..0, installation.clone());
    println!("\n{}{}", report::failures(&reports), report::table(&reports).trim_end());
    Ok(reports.iter().all(StepReport::passed))
}

/// Runs a group of steps concurrently. Progress output numbers them starting at `before + 1`, out of `total`.
fn run_group(workspace: &Workspace, screen: &Screen, group: &[&Step], before: usize, total: usize) -> Vec<StepReport> {
    let printing = match group {
        [_] => Printing::AtOnce,
        _ => Printing::AtTheEnd,
    };
    let run = |index: usize, step: &&Step| {
        let progress = Progress::start_on(screen, printing, before + index + 1, total, step.name, step.what);
        run_one(workspace, step.name, &progress, |context| {
            if let Some(missing) = install::missing(context.workspace(), step.needs) {
                bail!("not run, because this is missing: {missing}");
            }
            (step.run)(context)
        })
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

/// Runs kazoo's suite on Java and saves the list of passing tests as the baseline for zebu. Returns `true` on success.
pub fn record_kazoo(workspace: &Workspace, rounds: u32, is_ensemble: bool) -> bool {
    let setup = if is_ensemble {
        kazoo::Setup::Ensemble
    } else {
        kazoo::Setup::Alone
    };
    let needs = BTreeSet::from([Need::DebianZooKeeper, Need::Java, Need::Kazoo, Need::Kdc]);
    run_alone(
        workspace,
        "record-kazoo",
        "kazoo's suite on the Java server",
        |context| {
            install::install(context, &needs)?;
            kazoo::record(context, setup, rounds)
        },
    )
}

/// Records which tests pass on Java, as the `java-clients` step's baseline. Returns `true` on success.
pub fn record_java_clients(workspace: &Workspace, rounds: u32) -> bool {
    let needs = BTreeSet::from([Need::Java, Need::MavenZooKeeper, Need::JavaClientTests, Need::Iproute2]);
    let what = "the tests of Java clients on the Java server";
    run_alone(workspace, "record-java-clients", what, |context| {
        install::install(context, &needs)?;
        java_clients::record(context, rounds)
    })
}

/// Runs the `crash` step with the given options. Returns `true` if no data was lost.
pub fn crash(workspace: &Workspace, options: &crash::Options) -> bool {
    let what = "kill -9 under write load loses nothing";
    run_alone(workspace, "crash", what, |context| crash::run_with(context, options))
}

/// Runs the tests of `cargo xtask migrate`, which are more extensive than the `migration` step. Returns `true` if all
/// passed.
///
/// # Errors
/// When zebu cannot be built.
pub fn migrate(workspace: &Workspace, options: &migration::Options) -> Result<bool> {
    if let Some(old) = &options.upgrade_from {
        if options.upgrade_to.is_none() {
            chaos::build(workspace)?;
        }
        let new = options.upgrade_to.clone().unwrap_or_else(|| workspace.zebu_binary());
        let what = "ensembles with TLS and SASL go from an older zebu to a newer one";
        return Ok(run_alone(workspace, "upgrade", what, |context| {
            migration::upgrade(context, old, &new)
        }));
    }
    let what = "zebu and Java servers in one ensemble, and ensembles that go from one to the other";
    with_all_servers(workspace, "migrate", what, |context| migration::run(context, options))
}

/// Runs the tests of `cargo xtask reconfig`, which are more extensive than the `reconfiguration` step. Returns `true`
/// if all passed.
///
/// # Errors
/// When zebu cannot be built.
pub fn reconfig(workspace: &Workspace, options: &reconfiguration::Options) -> Result<bool> {
    let what = "the servers of ensembles change while clients work";
    with_all_servers(workspace, "reconfig", what, |context| {
        reconfiguration::run(context, options)
    })
}

/// Builds zebu, installs every Java ZooKeeper release, and calls `run`. Progress is displayed as for a test step.
fn with_all_servers(
    workspace: &Workspace,
    name: &'static str,
    what: &str,
    run: impl FnOnce(&Context) -> Result<Tally>,
) -> Result<bool> {
    chaos::build(workspace)?;
    let needs = BTreeSet::from([
        Need::Java,
        Need::DebianZooKeeper,
        Need::MavenZooKeeper,
        Need::MavenZooKeeper38,
    ]);
    Ok(run_alone(workspace, name, what, |context| {
        install::install(context, &needs)?;
        run(context)
    }))
}

/// Prints the list of steps.
pub fn list() {
    for step in steps::STEPS {
        println!("{:20} {}", step.name, step.what);
        match step.machine {
            Machine::Alone(reason) => println!("{:20}   runs alone: {reason}", ""),
            Machine::Shared(reason) => println!("{:20}   can run beside others: {reason}", ""),
            Machine::Spare(reason) => println!("{:20}   runs beside the next step: {reason}", ""),
        }
        for need in step.needs {
            println!("{:20}   needs {}", "", need.what());
        }
    }
}

fn choose(only: &[String]) -> Result<Vec<&'static Step>> {
    for name in only {
        if !steps::STEPS.iter().any(|step| step.name == name) {
            let known: Vec<&str> = steps::STEPS.iter().map(|step| step.name).collect();
            bail!("no step is named {name}; the steps are {}", known.join(", "));
        }
    }
    let wanted = |step: &&Step| only.is_empty() || only.iter().any(|name| name == step.name);
    Ok(steps::STEPS.iter().filter(wanted).collect())
}

/// Runs a standalone command, such as `cargo xtask crash`, as if it were a single test step. Returns whether it passed.
pub(crate) fn run_alone(
    workspace: &Workspace,
    name: &'static str,
    what: &str,
    run: impl FnOnce(&Context) -> Result<Tally>,
) -> bool {
    run_one(workspace, name, &Progress::start(1, 1, name, what), run).passed()
}

fn run_one(
    workspace: &Workspace,
    name: &'static str,
    progress: &Progress,
    run: impl FnOnce(&Context) -> Result<Tally>,
) -> StepReport {
    let heartbeat = Heartbeat::start(name, progress);
    let start = Instant::now();
    let mut said = Vec::new();
    let outcome = Context::new(workspace.clone(), name, progress.clone()).and_then(|context| {
        let outcome = run(&context);
        if !matches!(&outcome, Ok(tally) if tally.failed == 0) {
            show_log(progress, &context);
            said = context.announced();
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
        said,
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
            Tally { passed: 0, failed: 1 }
        }
    }
}

/// Prints the complete log of a failed step.
fn show_log(progress: &Progress, context: &Context) {
    let bytes = fs::read(context.log_path()).unwrap_or_default();
    for line in String::from_utf8_lossy(&bytes).lines() {
        progress.line(&format!("    | {line}"));
    }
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
    fn release_build_is_complete_before_a_step_that_uses_it() {
        let sizes = |names: [&str; 2]| -> Vec<usize> {
            let chosen = choose(&names.map(str::to_owned)).unwrap();
            groups(&chosen).map(<[_]>::len).collect()
        };
        assert_eq!(sizes(["release", "unit"]), [2]);
        assert_eq!(sizes(["release", "servers"]), [1, 1]);
        assert_eq!(sizes(["release", "kazoo"]), [1, 1]);
    }
}
