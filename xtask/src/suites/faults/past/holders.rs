//! Runs the kazoo and Curator clients of `interop/restore`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use zebu_testkit::process::Process;
use zebu_testkit::workspace::Workspace;

use crate::harness::install::downloads::python;
use crate::harness::programs;

const SUITE: &str = "restore";
/// Shorter than the clients' sessions, so that a client that is locked out cannot pass by giving up its session.
pub(super) const PATIENCE: Duration = Duration::from_secs(150);

/// Two clients that each hold a lock and watch `/value`. Dropping this value kills them.
pub(super) struct Holders([Process; 2]);

impl Holders {
    pub(super) fn start(workspace: &Workspace, folder: &Path, servers: &[SocketAddr]) -> Result<Self> {
        let servers = programs::connect_string(servers);
        let mut curator = programs::curator(workspace, folder, SUITE, "Holder", 96)?;
        curator.arg(&servers);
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
