//! Builds the test client programs, called drivers, and runs each one against the server configurations that it needs.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::harness::context::Context;
use crate::harness::programs;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::process::tail;
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::workspace::Workspace;

/// Time limit for one run of a client program. The slowest program takes half a minute on a loaded machine. The
/// programs themselves time out after waiting 20 seconds for any single event.
const DRIVER_WITHIN: Duration = Duration::from_secs(300);
/// How often to check whether a client program has exited.
const POLL: Duration = Duration::from_millis(20);
/// Tick length in milliseconds, unless the server configuration (profile) sets another.
const TICK_MS: u32 = 500;

/// If a client program itself fails, the failure is reported as a test scenario with this name.
const BROKEN: &str = "driver-failed";

/// Names of the server configurations that the `raw` client program is run against.
const RAW_PROFILES: &[&str] = &["full", "fresh", "plain", "enforce", "open", "removal", "limit", "total"];

/// A driver that is ready to run.
#[derive(Debug)]
pub(super) struct Driver {
    name: String,
    /// The client program's command line, without the server address.
    program: Vec<OsString>,
    /// The server configurations to run this program against, named after their files in `interop/drivers/profiles`.
    profiles: &'static [&'static str],
    /// Whether the client program expects the name of the server configuration after the server address.
    takes_profile: bool,
}

/// Builds all drivers into the target folder.
///
/// # Errors
/// When a compiler fails or is missing.
pub(super) fn build_all(context: &Context) -> Result<Vec<Driver>> {
    let workspace = context.workspace();
    let source = workspace.interop_source("drivers");
    let built = workspace.interop_target("drivers");
    fs::create_dir_all(&built).with_context(|| format!("cannot make {}", built.display()))?;
    Ok(vec![
        Driver {
            name: "raw".to_owned(),
            program: vec!["python3".into(), "-B".into(), source.join("raw/raw.py").into()],
            profiles: RAW_PROFILES,
            takes_profile: true,
        },
        java(context, &source, JavaVersion::Maven39)?,
        java(context, &source, JavaVersion::Debian38)?,
        c(context, &source, &built)?,
        go(context, &source, &built)?,
    ])
}

/// Builds the Java client program for one version of the client library. Some versions lack certain watcher types, so
/// the program looks them up by name at run time. This lets the same source compile against every version.
fn java(context: &Context, source: &Path, version: JavaVersion) -> Result<Driver> {
    let name = format!("java-{}", version.number());
    let sources = sources(&source.join("java"), "java")?;
    let classes = programs::compile(context, version, &format!("drivers/{name}"), &sources)?;
    let arguments = version.program_arguments(context.workspace(), &classes)?;
    Ok(Driver {
        name,
        program: [vec!["java".into()], arguments, vec!["Drive".into()]].concat(),
        profiles: &["full"],
        takes_profile: false,
    })
}

fn c(context: &Context, source: &Path, built: &Path) -> Result<Driver> {
    let program = built.join("c-drive");
    let mut cc = Command::new("cc");
    cc.args(["-std=gnu11", "-DTHREADED", "-O1", "-Wall", "-Wextra", "-Werror", "-o"])
        .arg(&program);
    cc.args(sources(&source.join("c"), "c")?)
        .args(["-lzookeeper_mt", "-lpthread"]);
    context.run(&mut cc)?;
    Ok(client("c", program))
}

fn go(context: &Context, source: &Path, built: &Path) -> Result<Driver> {
    let program = built.join("go-drive");
    let mut go = Command::new("go");
    go.args(["build", "-o"])
        .arg(&program)
        .arg(".")
        .current_dir(source.join("go"));
    context.run(&mut go)?;
    Ok(client("go", program))
}

/// Describes a client program whose only argument is the server's address.
fn client(name: &str, program: PathBuf) -> Driver {
    Driver {
        name: name.to_owned(),
        program: vec![program.into()],
        profiles: &["full"],
        takes_profile: false,
    }
}

fn sources(folder: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))? {
        let path = entry?.path();
        if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

impl Driver {
    /// Returns the name of this client program, as used in reports and in `differences.toml`.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the server configurations to run this client program against.
    pub(super) fn profiles(&self) -> &'static [&'static str] {
        self.profiles
    }

    /// Runs this client program against a new server with the configuration `profile`, and returns its output.
    ///
    /// If the program fails, its output so far is kept, and the failure is appended as an extra scenario.
    ///
    /// # Errors
    /// When the server or the program cannot be started.
    pub(super) fn ask(&self, workspace: &Workspace, product: Product, profile: &str) -> Result<String> {
        let dir = tempfile::tempdir().context("no temporary folder")?;
        let server = Server::start(workspace, product, dir.path(), &server_config(workspace, profile)?)?;
        let mut command = Command::new(&self.program[0]);
        command.args(&self.program[1..]).arg(server.address().to_string());
        if self.takes_profile {
            command.arg(profile);
        }
        let (output, errors) = (dir.path().join("output"), dir.path().join("errors"));
        let status = run_to_end(&mut command, &output, &errors)
            .with_context(|| format!("driver {} on {}", self.name, product.name()))?;
        server.kill()?;
        let text = fs::read(&output).context("cannot read the driver's output")?;
        let mut text = String::from_utf8_lossy(&text).into_owned();
        match status {
            Some(status) if status.success() => {}
            Some(status) => text.push_str(&format!("\n### {BROKEN}\n!! {status}\n{}\n", tail(&errors, 20))),
            None => text.push_str(&format!("\n### {BROKEN}\n!! still running after {DRIVER_WITHIN:?}\n")),
        }
        Ok(text)
    }
}

/// Runs a command with its output redirected to files. Returns `None` if the command was killed at the time limit.
fn run_to_end(command: &mut Command, output: &Path, errors: &Path) -> Result<Option<ExitStatus>> {
    let create = |path: &Path| File::create(path).with_context(|| format!("cannot make {}", path.display()));
    let mut child = command
        .stdin(Stdio::null())
        .stdout(create(output)?)
        .stderr(create(errors)?)
        .spawn()
        .context("cannot be started")?;
    let deadline = Instant::now() + DRIVER_WITHIN;
    loop {
        if let Some(status) = child.try_wait().context("cannot be waited for")? {
            return Ok(Some(status));
        }
        if Instant::now() >= deadline {
            child.kill().context("cannot be killed")?;
            child.wait().context("cannot be reaped")?;
            return Ok(None);
        }
        thread::sleep(POLL);
    }
}

/// Loads the server configuration named `profile`: `zoo.cfg` lines from `NAME.cfg`, and system properties from
/// `NAME.flags` if that file exists.
fn server_config(workspace: &Workspace, profile: &str) -> Result<ServerConfig> {
    let folder = workspace.interop_source("drivers").join("profiles");
    let lines = read(&folder.join(format!("{profile}.cfg")))?.context("the profile has no file")?;
    let flags = read(&folder.join(format!("{profile}.flags")))?.unwrap_or_default();
    let mut config = ServerConfig::new()?;
    config.tick_ms = TICK_MS;
    config.lines = lines.lines().map(str::to_owned).collect();
    for flag in flags.lines() {
        let (name, value) = flag
            .strip_prefix("-D")
            .and_then(|property| property.split_once('='))
            .with_context(|| format!("{profile}.flags: {flag} is no -Dname=value"))?;
        config = config.property(name, value);
    }
    Ok(config)
}

/// Returns the contents of a text file, or `None` if it does not exist.
fn read(path: &Path) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_can_be_read() {
        let workspace = Workspace::locate();
        for profile in RAW_PROFILES {
            let config = server_config(&workspace, profile).unwrap();
            assert!(!config.lines.iter().any(|line| line.starts_with("tickTime")));
        }
        assert_eq!(server_config(&workspace, "full").unwrap().java.properties.len(), 1);
        assert!(server_config(&workspace, "none").is_err());
    }
}
