//! Compiles and starts the Curator programs of `interop/leaders`.

use std::env;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use zebu_testkit::java::FAST_START;
use zebu_testkit::process::Process;
use zebu_testkit::workspace::Workspace;

use super::SUITE;
use super::servers::Servers;
use crate::harness::context::Context;
use crate::harness::programs;
use crate::suites::clients::java_clients::libraries;

pub(super) fn compile(context: &Context) -> Result<()> {
    let workspace = context.workspace();
    let sources = ["Latches.java", "BusyClients.java"].map(|name| workspace.interop_source(SUITE).join(name));
    let mut javac = programs::command(&workspace.interop_target(SUITE))?;
    context
        .run(javac.arg("-cp").arg(libraries(workspace).join("*")).args(sources))
        .map(drop)
}

/// Starts the program `class` with `count` clients. Its output goes to `clients.log` in `folder`.
pub(super) fn start(
    workspace: &Workspace,
    folder: &Path,
    class: &str,
    count: usize,
    servers: &Servers,
) -> Result<Process> {
    let classes = env::join_paths([workspace.interop_target(SUITE), libraries(workspace).join("*")])?;
    let mut java = Command::new("java");
    java.args(FAST_START)
        .args(["-Xmx192m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]);
    java.arg("-cp").arg(classes).args([class, &count.to_string()]);
    java.args(servers.clients.iter().map(ToString::to_string));
    Process::spawn("the Curator clients", &mut java, &folder.join("clients.log"))
}
