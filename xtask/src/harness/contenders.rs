//! Runs the Curator clients of `interop/limits/Contenders.java`, and reads what they report.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, bail, ensure};
use zebu_testkit::java::FAST_START;
use zebu_testkit::process::Process;
use zebu_testkit::workspace::Workspace;

use crate::harness::context::Context;
use crate::harness::install::{self, Need};
use crate::harness::programs;
use crate::harness::report::Progress;
use crate::suites::clients::java_clients::libraries;

const SUITE: &str = "limits";

/// Installs and compiles the clients for a run of `suite` from the command line, which also needs `more`.
pub(crate) fn prepare(workspace: &Workspace, suite: &'static str, more: &[Need]) -> Result<()> {
    let progress = Progress::start(1, 1, suite, "prepare the Curator clients");
    let context = Context::new(workspace.clone(), suite, progress.clone())?;
    let needs = [Need::Java, Need::JavaClientTests, Need::Iproute2].iter().chain(more);
    install::install(&context, &needs.copied().collect())
        .and_then(|_| compile(&context))
        .with_context(|| format!("see {}", context.log_path().display()))?;
    progress.finish("the Curator clients are ready");
    Ok(())
}

pub(crate) fn compile(context: &Context) -> Result<()> {
    let workspace = context.workspace();
    let mut javac = programs::command(&workspace.interop_target(SUITE))?;
    javac.arg("-cp").arg(libraries(workspace).join("*"));
    context
        .run(javac.arg(workspace.interop_source(SUITE).join("Contenders.java")))
        .map(drop)
}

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
        let servers: Vec<String> = servers.iter().map(ToString::to_string).collect();
        let mut java = Command::new("java");
        java.args(FAST_START)
            .args(["-Xmx96m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp"]);
        java.arg(env::join_paths([
            workspace.interop_target(SUITE),
            libraries(workspace).join("*"),
        ])?);
        java.args(["Contenders", &servers.join(",")]).arg(&file);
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
