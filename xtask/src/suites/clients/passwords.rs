//! Runs real clients and browsers against servers that admit only known users.
//!
//! `interop/passwords/README.md` describes the tests.

use std::env;
use std::ffi::OsStr;
use std::process::Command;

use anyhow::Result;
use zebu_testkit::zebu;

use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, downloads};
use crate::harness::programs;

/// Every port is free in the tests' own network.
const FIRST_PORT: &str = "21000";

/// Tests the client libraries, Dubbo and ClickHouse.
///
/// # Errors
/// When a program cannot be built or started.
pub fn clients(context: &Context) -> Result<Tally> {
    let workspace = context.workspace();
    let (source, built) = (
        workspace.interop_source("passwords"),
        workspace.interop_target("passwords"),
    );
    let libraries = downloads::dubbo(workspace).join("*");
    let mut javac = programs::javac(&built)?;
    javac
        .arg("-cp")
        .arg(&libraries)
        .args(["Shop.java", "watchers/Watcher.java"]);
    context.run(javac.current_dir(&source))?;
    let mut cc = Command::new("cc");
    cc.args(["-DTHREADED", "watchers/watcher.c", "-lzookeeper_mt", "-o"])
        .arg(built.join("c"));
    context.run(cc.current_dir(&source))?;
    let mut go = Command::new("go");
    go.args(["build", "-o"]).arg(built.join("go")).arg(".");
    context.run(go.current_dir(source.join("watchers/go")))?;
    let mut command = pytest(context)?;
    command
        .env("CLASSES", env::join_paths([&built, &libraries])?)
        .env("BUILT", built)
        .env(
            "CLICKHOUSE",
            install::pypi(context, install::CLICKHOUSE)?.join("python"),
        );
    run(
        context,
        command.args(["test_libraries.py", "test_dubbo.py", "test_clickhouse.py"]),
    )
}

/// Tests the console in Chromium and Firefox, directly and behind nginx, and while users and the leader change.
///
/// # Errors
/// When a program cannot be started.
pub fn browsers(context: &Context) -> Result<Tally> {
    run(context, pytest(context)?.args(["test_browsers.py", "test_console.py"]))
}

fn pytest(context: &Context) -> Result<Command> {
    let workspace = context.workspace();
    let server = zebu::serve_command(workspace, &[])?;
    let words = Vec::from_iter([server.get_program()].into_iter().chain(server.get_args()));
    let helpers = ["common", "recipes", "console"].map(|suite| workspace.interop_source(suite));
    // Servers and providers listen on all addresses, so the tests get a network of their own.
    let mut command = Command::new("unshare");
    command
        .args([
            "--map-root-user",
            "--net",
            "sh",
            "-ec",
            "ip link set lo up; ip address add 192.0.2.1/32 dev lo; exec \"$@\"",
            "sh",
        ])
        .arg(install::pypi(context, install::PYTEST)?.join("pytest"))
        .args(["-v", "--tb=short", "-p", "no:cacheprovider"])
        .current_dir(workspace.interop_source("passwords"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("PYTHONPATH", env::join_paths(helpers)?)
        .env("FIRST_PORT", FIRST_PORT)
        .env("SERVER_COMMAND", words.join(OsStr::new("\n")))
        .env("ZEBU", workspace.zebu_binary());
    Ok(command)
}

fn run(context: &Context, command: &mut Command) -> Result<Tally> {
    let (success, output) = context.run_for_result(command)?;
    Ok(Tally {
        passed: output.matches(" PASSED ").count() as u64,
        failed: (output.matches(" FAILED ").count() as u64).max(u64::from(!success)),
    })
}
