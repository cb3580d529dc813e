//! Runs the Curator clients of `interop/limits/Contenders.java`, and reads what they report.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use zebu_testkit::process::Process;
use zebu_testkit::workspace::Workspace;

use super::programs;

/// The process of the clients. Dropping this value kills it.
pub(crate) struct Contenders {
    process: Process,
    /// The file from which the clients read the path of the mutex.
    file: PathBuf,
    moves: u64,
}

impl Contenders {
    pub(crate) fn start(workspace: &Workspace, folder: &Path, servers: &[SocketAddr]) -> Result<Self> {
        let file = folder.join("mutex");
        fs::write(&file, "/locks/0")?;
        let mut java = programs::curator(workspace, folder, "limits", "Contenders", 96)?;
        java.arg(programs::connect_string(servers)).arg(&file);
        let process = Process::spawn("the Curator clients", &mut java, &folder.join("contenders.log"))?;
        Ok(Self {
            process,
            file,
            moves: 0,
        })
    }

    /// Moves the mutex to a path that no earlier snapshot has, so that a restore wants to delete the holder's parent.
    pub(crate) fn move_mutex(&mut self) -> Result<()> {
        self.moves += 1;
        let next = self.file.with_extension("next");
        fs::write(&next, format!("/locks/{}", self.moves))?;
        Ok(fs::rename(next, &self.file)?)
    }

    /// Returns how often the clients have reported `event`.
    pub(crate) fn count(&self, event: &str) -> usize {
        let log = fs::read_to_string(self.process.log()).unwrap_or_default();
        log.lines().filter(|line| line.starts_with(event)).count()
    }

    /// Fails if the clients have seen a violation, or no longer run.
    pub(crate) fn check(&mut self) -> Result<()> {
        let log = fs::read_to_string(self.process.log())?;
        if let Some(violation) = log.lines().find(|line| line.starts_with("violation")) {
            bail!("{violation}");
        }
        ensure!(
            self.process.ended()?.is_none(),
            "the Curator clients have ended:\n{}",
            self.process.log_tail(20)
        );
        Ok(())
    }
}
