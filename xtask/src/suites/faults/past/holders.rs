//! Runs the kazoo and Curator clients of `interop/restore`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, Result};
use zebu_testkit::java::FAST_START;
use zebu_testkit::process::Process;
use zebu_testkit::workspace::Workspace;

use crate::harness::context::Context;
use crate::harness::programs;
use crate::suites::clients::java_clients::libraries;
use crate::suites::clients::kazoo::python;

const SUITE: &str = "restore";
/// Shorter than the clients' sessions, so that a client that is locked out cannot pass by giving up its session.
pub(super) const PATIENCE: Duration = Duration::from_secs(150);

pub(super) fn compile(context: &Context) -> Result<()> {
    let workspace = context.workspace();
    let mut javac = programs::command(&workspace.interop_target(SUITE))?;
    javac.arg("-cp").arg(libraries(workspace).join("*"));
    context
        .run(javac.arg(workspace.interop_source(SUITE).join("Holder.java")))
        .map(drop)
}

/// Two clients that each hold a lock and watch `/value`. Dropping this value kills them.
pub(super) struct Holders([Process; 2]);

impl Holders {
    pub(super) fn start(workspace: &Workspace, folder: &Path, servers: &[SocketAddr]) -> Result<Self> {
        let servers = servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let classes = env::join_paths([workspace.interop_target(SUITE), libraries(workspace).join("*")])?;
        let mut curator = Command::new("java");
        curator
            .args(FAST_START)
            .args(["-Xmx96m", "-cp"])
            .arg(classes)
            .args(["Holder", &servers]);
        let mut kazoo = Command::new(python(workspace));
        kazoo
            .arg(workspace.interop_source(SUITE).join("holder.py"))
            .arg(&servers);
        Ok(Self([
            Process::spawn("Curator", &mut curator, &folder.join("curator.log"))?,
            Process::spawn("kazoo", &mut kazoo, &folder.join("kazoo.log"))?,
        ]))
    }

    /// Waits until each client has printed `words` exactly `count` times.
    pub(super) fn expect(&mut self, words: &str, count: usize) -> Result<()> {
        self.0.iter_mut().try_for_each(|client| {
            let log = client.log().to_owned();
            let is_printed = || {
                fs::read_to_string(&log).is_ok_and(|text| text.lines().filter(|line| *line == words).count() == count)
            };
            client
                .wait_until(PATIENCE, is_printed)
                .with_context(|| format!("not {count} times {words:?}"))
        })
    }
}
