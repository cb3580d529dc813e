//! Runs the scripts in `bin` as container images and operators would, and compares their behavior with Java ZooKeeper's
//! scripts. Each test sequence is a shell script in `interop/scripts`.

mod beside_java;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::harness::context::{Context, Tally};
use zebu_testkit::ports;
use zebu_testkit::process::Process;
use zebu_testkit::workspace::Workspace;

/// Time limit for a test script. Each script starts and stops up to three servers.
const DONE_WITHIN: Duration = Duration::from_secs(60);
/// How long a test script may take to exit after SIGTERM before it is killed.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// Number of consecutive ports that each test script may use.
const PORTS: u16 = 20;
/// Environment variables that affect the scripts in `bin`. They are unset before each test.
const VARIABLES: [&str; 21] = [
    "CLIENT_JVMFLAGS",
    "JAVA_OPTS",
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "JMXDISABLE",
    "JVMFLAGS",
    "KAFKA_OPTS",
    "RUST_LOG",
    "SERVER_JVMFLAGS",
    "ZEBU",
    "ZEBUBINDIR",
    "ZEBU_ENV_SOURCED",
    "ZOOBINDIR",
    "ZOOCFG",
    "ZOOCFGDIR",
    "ZOOPIDFILE",
    "ZOO_DATADIR_AUTOCREATE_DISABLE",
    "ZOO_LOG_DIR",
    "ZOO_LOG_FILE",
    "ZOO_NOEXEC",
    "_JAVA_OPTIONS",
];

/// Runs the suite as a step of `cargo xtask test`. Each test script counts as one check, as does each comparison with
/// Java's scripts.
///
/// # Errors
/// When a temporary folder cannot be created, or the test scripts in `interop/scripts` cannot be listed.
pub fn run(context: &Context) -> Result<Tally> {
    let here = tempfile::tempdir().context("no temporary folder")?;
    install(context.workspace(), here.path())?;
    let sequences = sequences(&context.workspace().interop_source("scripts"))?;
    let results: Vec<(String, Result<Tally>)> = thread::scope(|scope| {
        let beside_java = scope.spawn(|| beside_java::run(context, here.path()));
        let running: Vec<_> = sequences
            .iter()
            .map(|sequence| scope.spawn(|| run_sequence(sequence, here.path())))
            .collect();
        let names = sequences.iter().map(|sequence| name(sequence));
        let ended = running.into_iter().chain([beside_java]);
        let ended = ended.map(|thread| thread.join().unwrap_or_else(|_| anyhow::bail!("a thread panicked")));
        names.chain(["beside Java".to_owned()]).zip(ended).collect()
    });
    let mut tally = Tally::default();
    for (name, result) in results {
        match result {
            Ok(counted) => tally = tally.plus(counted),
            Err(error) => {
                context.announce(&format!("{name}: {error:#}"));
                tally.failed += 1;
            }
        }
    }
    Ok(tally)
}

/// Installs zebu in the folder `here`: creates a `bin` directory with the scripts and the release build.
fn install(workspace: &Workspace, here: &Path) -> Result<()> {
    let (from, bin) = (workspace.root().join("bin"), here.join("bin"));
    fs::create_dir(&bin)?;
    for entry in fs::read_dir(&from).with_context(|| format!("cannot list {}", from.display()))? {
        let script = entry?.path();
        fs::copy(&script, bin.join(name(&script)))?;
    }
    std::os::unix::fs::symlink(workspace.zebu_binary(), bin.join("zebu"))?;
    Ok(())
}

fn sequences(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut sequences = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))? {
        let path = entry?.path();
        if name(&path) != "common.sh" {
            sequences.push(path);
        }
    }
    sequences.sort();
    Ok(sequences)
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn run_sequence(sequence: &Path, here: &Path) -> Result<Tally> {
    let dir = tempfile::tempdir().context("no temporary folder")?;
    let mut command = clean("bash");
    command.arg(sequence).env("HERE", here).env("DIR", dir.path());
    command.env("PORT", ports::free_ports(PORTS)?.to_string());
    let mut process = Process::spawn(&name(sequence), &mut command, &dir.path().join("sequence.log"))?;
    let status = process.wait(DONE_WITHIN).inspect_err(|_| {
        // SIGTERM makes the test script kill its servers. Ignore errors here, because the timeout is already being
        // reported.
        let _ = process.stop(STOP_WITHIN);
    })?;
    ensure!(status.success(), "{status}:\n{}", process.log_tail(40));
    Ok(Tally::ONE_PASSED)
}

/// Returns a command for `program` with all environment variables listed in [`VARIABLES`] unset.
fn clean(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    for variable in VARIABLES {
        command.env_remove(variable);
    }
    command
}
