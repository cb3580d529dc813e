//! Tests the web console in headless browsers, against an ensemble whose leader gets killed.
//!
//! `interop/console/check.py` drives the console as a user would. It also runs the accessibility checker `axe-core`,
//! which finds problems that affect keyboard and screen reader users.

use std::fs;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::harness::context::{Context, Tally};
use crate::harness::install::downloads::{checker, script_linters};
use zebu_testkit::client::{Mode, Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::server::Product;
use zebu_testkit::{ports, superuser};

/// Number of children of the node `/many`.
const CHILDREN: usize = 10_000;
/// HTML markup used as both a node's name and its data. The console must display it as plain text.
const MARKUP: &str = "<img src=x onerror=document.title='owned'><b>bold";
const SERVERS: u16 = 3;
const READY_WITHIN: Duration = Duration::from_secs(30);
const SESSION_TIMEOUT_MS: i32 = 20_000;

/// Runs the checks that measure no time.
///
/// # Errors
/// When the ensemble cannot be started, or the browser does not work.
pub fn run(context: &Context) -> Result<Tally> {
    run_checks(context, "untimed")
}

/// Measures how soon the page shows a new leader. The errors are those of [`run`].
pub fn run_timed(context: &Context) -> Result<Tally> {
    run_checks(context, "timed")
}

/// Runs the checks of daily work in each look of Chromium, and in Firefox. The errors are those of [`run`].
pub fn run_everywhere(context: &Context) -> Result<Tally> {
    Ok(run_checks(context, "looks")?.plus(run_checks(context, "firefox")?))
}

/// Checks the scripts of the page with ESLint and tsc.
///
/// # Errors
/// When a linter cannot be started.
pub fn lint(context: &Context) -> Result<Tally> {
    let workspace = context.workspace();
    let (source, installed) = (
        workspace.interop_source("console").join("lint"),
        script_linters(workspace),
    );
    // The configuration imports packages, which Node.js looks for beside it.
    let config = installed.join("eslint.config.mjs");
    fs::copy(source.join("eslint.config.mjs"), &config).context("cannot copy the configuration of ESLint")?;
    let [mut eslint, mut tsc] =
        ["eslint", "tsc"].map(|name| Command::new(installed.join("node_modules/.bin").join(name)));
    eslint.args(["--max-warnings=0", ".", "--config"]).arg(config);
    eslint.current_dir(workspace.root().join("crates/zebu-server/src/ops/console/page"));
    tsc.arg("--project").arg(source);
    let run = |mut command| Ok(Tally::of(context.run_for_result(&mut command)?.0));
    [eslint, tsc].into_iter().map(run).sum()
}

fn run_checks(context: &Context, which: &str) -> Result<Tally> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let admin_ports = ports::free_ports(SERVERS)?;
    let admin_line = |index: usize| {
        let port = usize::from(admin_ports) + index;
        vec![
            "admin.enableServer=true".to_owned(),
            "admin.serverAddress=127.0.0.1".to_owned(),
            format!("admin.serverPort={port}"),
            superuser::SETTING.to_owned(),
        ]
    };
    let setup = Setup {
        // Other steps keep the machine busy, which must cause no election.
        tick_ms: 2000,
        lines_of: (0..usize::from(SERVERS))
            .map(|index| (index, admin_line(index)))
            .collect(),
        ..Setup::default()
    };
    let places = Place::loopback_free(SERVERS)?;
    let programs = vec![Product::Zebu; places.len()];
    let mut ensemble = Ensemble::prepare(context.workspace(), folder.path(), &setup, &programs, &places)?;
    ensemble.start()?;
    let result = use_console(context, &mut ensemble, admin_ports, which).map_err(|error| ensemble.explain(error));
    ensemble.stop(READY_WITHIN)?;
    result
}

fn use_console(context: &Context, ensemble: &mut Ensemble, admin_ports: u16, which: &str) -> Result<Tally> {
    let leader = ensemble.wait_until_all_serve(READY_WITHIN)?;
    // The last follower misses so many writes that it receives the whole tree, and loses the history of `/early`.
    let late = (0..usize::from(SERVERS))
        .rfind(|index| *index != leader)
        .context("there is no follower")?;
    Session::open(ensemble.members()[late].client(), SESSION_TIMEOUT_MS)?.must(&Op::create("/early", "x"))?;
    ensemble.member(late).stop(READY_WITHIN)?;
    let mut session = create_nodes(&ensemble.members()[leader])?;
    ensemble.member(late).start()?;
    ensemble.member(late).wait_until_serving(READY_WITHIN)?;
    let mut command = Command::new("python3");
    // `-B` keeps Python from writing bytecode files next to the sources.
    command
        .arg("-B")
        .arg(context.workspace().interop_source("console").join("check.py"));
    command.arg(which).arg(checker(context.workspace()));
    for (member, port) in ensemble.members().iter().zip(admin_ports..) {
        let process = member.pid().context("a member has no process")?;
        command.arg(format!("{}:{process}:{port}:{}", member.sid(), member.client().port()));
    }
    let (success, output) = thread::scope(|scope| {
        let checks = scope.spawn(|| context.run_for_result(&mut command));
        // This client of the leader holds a lock, and reads until the leader is killed.
        while !checks.is_finished() && session.must(&Op::Get(format!("/markup/{MARKUP}"))).is_ok() {
            thread::sleep(Duration::from_millis(100));
        }
        checks.join().ok().context("the thread of the checks has panicked")?
    })?;
    let lines = |result| output.lines().filter(move |line| line.starts_with(result));
    lines("FAILED ").for_each(|line| context.announce(line));
    let tally = Tally {
        passed: lines("ok ").count() as u64,
        failed: lines("FAILED ").count() as u64,
    };
    ensure!(success && tally.passed > 0, "the checks have not been completed");
    Ok(tally)
}

fn create_nodes(member: &zebu_testkit::ensemble::Member) -> Result<Session> {
    let mut session = Session::open(member.client(), SESSION_TIMEOUT_MS)?;
    let mut nodes = vec![
        Op::create("/data", "before"),
        Op::create("/markup", ""),
        Op::create(format!("/markup/{MARKUP}"), MARKUP),
        Op::create("/many", ""),
        Op::create("/near", vec![0; 900_000]),
        Op::create("/lock", ""),
        Op::create_as(format!("/lock/{}", "long-".repeat(20)), "", Mode::EphemeralSequential),
        Op::ChildrenAndWatch("/lock".to_owned()),
    ];
    nodes.extend((0..CHILDREN).map(|number| Op::create(format!("/many/child-{number:05}"), "x")));
    for (reply, _) in session.call_all(&nodes)? {
        ensure!(reply.err == 0, "creating a node failed with error {}", reply.err);
    }
    Ok(session)
}
