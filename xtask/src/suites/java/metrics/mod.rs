//! Tests the metrics with the programs that read them: Prometheus, its tool `promtool`, and Telegraf.
//!
//! A Prometheus server scrapes a three-server ensemble, using the alert rules from ZooKeeper's monitor guide. The
//! metric names on the metrics page and in `mntr` are compared with Java ZooKeeper 3.9.5's, which are listed in
//! `interop/metrics/java-3.9.5.txt`. `interop/metrics/differences.toml` gives a reason for each difference.

mod names;
mod prometheus;
mod shipped;

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use self::names::{Names, Role};
use self::prometheus::Prometheus;
use crate::harness::context::{Context, Tally};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::http;
use zebu_testkit::ports;
use zebu_testkit::process::four_letter_word;
use zebu_testkit::server::Product;

/// Time limit for the ensemble to start serving clients.
const READY_WITHIN: Duration = Duration::from_secs(30);
/// Number of connections to open: enough to trigger the "too many connections" alert, whose threshold is 50.
const CONNECTIONS: usize = 55;
/// Exit code of `promtool` when it can parse the metrics page but has warnings about metric names.
const COMPLAINTS: i32 = 3;

/// Runs all checks, as a step of `cargo xtask test`.
///
/// # Errors
/// When a program cannot be built or started.
pub fn run(context: &Context) -> Result<Tally> {
    let files = context.workspace().interop_source("metrics");
    let telegraf = build_telegraf(context, &files.join("telegraf"))?;
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let first_port = ports::free_ports(3)?;
    let setup = setup(first_port);
    let places = Place::loopback_free(3)?;
    let mut ensemble = Ensemble::prepare(context.workspace(), folder.path(), &setup, &[Product::Zebu; 3], &places)?;
    ensemble.start()?;
    let leader = ensemble.wait_until_all_serve(READY_WITHIN)?;
    let follower = (leader + 1) % 3;
    let clients = ensemble.clients();
    use_server(clients[leader], "/app")?;
    use_server(clients[follower], "/with \"quotes\" and \\")?;
    set_quota(clients[leader])?;
    let pages: Vec<SocketAddr> = (first_port..first_port + 3).map(ports::loopback).collect();

    let mut checks = Checks {
        context,
        tally: Tally::default(),
    };
    let mut names = Names::read(&files)?;
    for (index, role) in [(leader, Role::Leader), (follower, Role::Follower)] {
        let page = http::page(pages[index], "/metrics")?;
        checks.note("promtool", lint(folder.path(), &page, &names));
        checks.note("names on the page", names.compare_page(role, &page));
        let mntr = four_letter_word(clients[index], "mntr")?;
        checks.note("names in mntr", names.compare_mntr(role, &mntr));
    }
    checks.note("list of differences", names.check_reasons());
    checks.note("Telegraf", telegraf_reads(&telegraf, &clients));

    let monitoring = context.workspace().root().join("dist/monitoring");
    checks.note("tests of our rules", shipped::test_rules(context, &monitoring));
    let rules = [files.join("rules.yml"), monitoring.join("alerts.yml")];
    let mut prometheus = Prometheus::start(folder.path(), &rules, &pages)?;
    checks.note("scrapes", prometheus.wait_for_targets(3));
    checks.note(
        "no alert at first",
        prometheus.alerts().and_then(|alerts| {
            ensure!(alerts.is_empty(), "{alerts:?}");
            Ok(())
        }),
    );
    // Latencies exist only for requests between two scrapes.
    use_server(clients[follower], "/later")?;
    checks.note("dashboard", shipped::check_dashboard(&prometheus, &monitoring));
    checks.note(
        "metrics in our rules",
        shipped::check_tested_metrics(&prometheus, &monitoring),
    );
    // Keep the connections open until Prometheus reports the alert about too many connections.
    let _connections = (0..CONNECTIONS)
        .map(|_| TcpStream::connect(clients[follower]))
        .collect::<Result<Vec<_>, _>>()?;
    checks.note(
        "alert for a limit",
        prometheus.wait_for_alert("too many connections", pages[follower]),
    );
    let killed = (leader + 2) % 3;
    ensemble.member(killed).kill()?;
    checks.note(
        "alert for a killed member",
        prometheus.wait_for_alert("server is down", pages[killed]),
    );
    // Our rules wait for minutes before they fire. `ALERTS` has them as soon as they are pending.
    let pending = |name: &str| prometheus.wait_for_number(&format!("ALERTS{{alertname='{name}'}}"));
    checks.note("our alert for a killed member", pending("ZebuServerDown"));
    checks.note("our alert for a missing follower", pending("ZebuFollowerMissing"));
    ensemble.member(leader).kill()?;
    checks.note("our alert for a lost quorum", pending("ZebuNoLeader"));
    checks.note(
        "a server without a leader does not serve",
        prometheus.wait_for_number("zebu_serving == 0"),
    );
    Ok(checks.tally)
}

/// Returns the ensemble configuration, with a metrics port for each member.
fn setup(first_port: u16) -> Setup {
    let provider = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    Setup {
        lines: vec![
            format!("metricsProvider.className={provider}"),
            "metricsProvider.httpHost=127.0.0.1".to_owned(),
            "maxClientCnxns=0".to_owned(),
        ],
        lines_of: (0..3)
            .map(|index| {
                let port = usize::from(first_port) + index;
                (index, vec![format!("metricsProvider.httpPort={port}")])
            })
            .collect(),
        ..Setup::default()
    }
}

/// Creates and reads a top-level node, so that the server reports per-namespace metrics for it.
fn use_server(address: SocketAddr, path: &str) -> Result<()> {
    let mut session = Session::open(address, 10_000)?;
    session.must(&Op::create(path, b"data"))?;
    session.must(&Op::Get(path.to_owned()))?;
    session.close()?;
    Ok(())
}

/// Sets a quota on `/app`, as the `setquota` command does.
fn set_quota(address: SocketAddr) -> Result<()> {
    let mut session = Session::open(address, 10_000)?;
    for (node, data) in [
        ("", &b""[..]),
        ("/zookeeper_limits", b"count=5,bytes=100"),
        ("/zookeeper_stats", b"count=1,bytes=4"),
    ] {
        session.must(&Op::create(format!("/zookeeper/quota/app{node}"), data))?;
    }
    session.close()?;
    Ok(())
}

/// Counts checks and prints failures.
struct Checks<'a> {
    context: &'a Context,
    tally: Tally,
}

impl Checks<'_> {
    fn note(&mut self, what: &str, result: Result<()>) {
        match result {
            Ok(()) => {
                self.context.say(&format!("{what}: passed"));
                self.tally.passed += 1;
            }
            Err(error) => {
                self.context.announce(&format!("{what}: {error:#}"));
                self.tally.failed += 1;
            }
        }
    }
}

/// Runs `promtool` on the metrics page. Fails on a parse error or a warning, except for warnings about metric names
/// that zebu copied from other software for compatibility.
fn lint(folder: &Path, page: &str, names: &Names) -> Result<()> {
    let file = folder.join("page.txt");
    fs::write(&file, page)?;
    let mut command = Command::new("promtool");
    command.args(["check", "metrics"]).stdin(File::open(&file)?);
    let output = command.output().context("cannot start promtool")?;
    let complaints = String::from_utf8_lossy(&output.stderr);
    match output.status.code() {
        Some(0 | COMPLAINTS) => {}
        _ => bail!("the page cannot be read: {complaints}"),
    }
    let own: Vec<&str> = complaints
        .lines()
        .filter(|line| !names.is_given(line.split(' ').next().unwrap_or_default()))
        .collect();
    ensure!(own.is_empty(), "complaints about names of zebu: {}", own.join("; "));
    Ok(())
}

/// Builds the program that reads `mntr` with Telegraf's ZooKeeper plugin.
fn build_telegraf(context: &Context, source: &Path) -> Result<PathBuf> {
    let program = context.workspace().target().join("xtask").join("telegraf-zookeeper");
    let mut command = Command::new("go");
    command.args(["build", "-o"]).arg(&program).arg(".").current_dir(source);
    context.run(&mut command)?;
    Ok(program)
}

fn telegraf_reads(program: &Path, servers: &[SocketAddr]) -> Result<()> {
    let mut command = Command::new(program);
    command
        .args(servers.iter().map(SocketAddr::to_string))
        .stdin(Stdio::null());
    let output = command.output().context("cannot start the program")?;
    let printed = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{printed}");
    let states = |state: &str| printed.lines().filter(|line| line.starts_with(state)).count();
    ensure!((states("leader "), states("follower ")) == (1, 2), "{printed}");
    let counts = printed.lines().filter_map(|line| line.rsplit(' ').next()?.parse().ok());
    ensure!(counts.min() > Some(500), "{printed}");
    Ok(())
}
