//! Builds the test client programs, called drivers, and runs each one against the server configurations that it needs.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::harness::context::Context;
use crate::harness::install::downloads::python;
use crate::harness::programs;
use crate::harness::surroundings::{Site, Surroundings};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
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

/// A line that a driver has printed.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) line: String,
    /// The time since the previous line.
    pub(super) took: Duration,
}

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

/// A client library, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Library {
    Raw,
    Java39,
    Java38,
    C,
    Go,
    Kazoo,
}

/// Builds a driver into the target folder.
///
/// # Errors
/// When a compiler fails or is missing.
pub(super) fn build(context: &Context, library: Library, site: &Site) -> Result<Driver> {
    let workspace = context.workspace();
    let source = workspace.interop_source("drivers");
    let built = workspace.interop_target(&format!("drivers{}", site.surroundings.suffix()));
    fs::create_dir_all(&built).with_context(|| format!("cannot make {}", built.display()))?;
    match library {
        Library::Raw => Ok(Driver {
            name: "raw".to_owned(),
            program: vec!["python3".into(), "-Bu".into(), source.join("raw/raw.py").into()],
            profiles: RAW_PROFILES,
            takes_profile: true,
        }),
        Library::Java39 => java(context, &source, JavaVersion::Maven39, site),
        Library::Java38 => java(context, &source, JavaVersion::Debian38, site),
        Library::C => c(context, &source, &built, site),
        Library::Go => go(context, &source, &built),
        Library::Kazoo => Ok(Driver {
            program: vec![
                python(workspace).into(),
                "-u".into(),
                source.join("kazoo/drive.py").into(),
            ],
            ..client("kazoo", PathBuf::new())
        }),
    }
}

/// Builds the Java client program for one version of the client library. Some versions lack certain watcher types, so
/// the program looks them up by name at run time. This lets the same source compile against every version.
fn java(context: &Context, source: &Path, version: JavaVersion, site: &Site) -> Result<Driver> {
    let name = format!("java-{}", version.number());
    let sources = sources(&source.join("java"), "java")?;
    let folder = format!("drivers{}/{name}", site.surroundings.suffix());
    let classes = programs::compile(context, version, &folder, &sources)?;
    let mut arguments = version.program_arguments(context.workspace(), &classes)?;
    arguments.extend(site.java_options().into_iter().map(OsString::from));
    Ok(Driver {
        name,
        program: [vec!["java".into()], arguments, vec!["Drive".into()]].concat(),
        profiles: &["full"],
        takes_profile: false,
    })
}

fn c(context: &Context, source: &Path, built: &Path, site: &Site) -> Result<Driver> {
    let program = built.join("c-drive");
    if site.surroundings == Surroundings::Tls {
        programs::c_with_openssl(context, &sources(&source.join("c"), "c")?, &program)?;
        return Ok(client("c", program));
    }
    let mut cc = Command::new("cc");
    cc.args(["-std=gnu23", "-DTHREADED", "-O1", "-Wall", "-Wextra", "-Werror", "-o"])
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

    /// Runs this client program against new servers with the configuration `profile`, and returns its output.
    ///
    /// If the program fails, its output so far is kept, and the failure is appended as an extra scenario.
    ///
    /// # Errors
    /// When a server or the program cannot be started.
    pub(super) fn ask(&self, context: &Context, site: &Site, product: Product, profile: &str) -> Result<Vec<Step>> {
        let dir = tempfile::tempdir().context("no temporary folder")?;
        let config = server_config(context.workspace(), profile)?;
        // The servers run until these are dropped.
        let (server, ensemble);
        let address = if site.surroundings == Surroundings::Tls {
            ensemble = locked_down(context, site, product, dir.path(), config)?;
            ensemble.clients()[0]
        } else {
            server = Server::start(context.workspace(), product, dir.path(), &config)?;
            server.address()
        };
        let mut command = Command::new(&self.program[0]);
        command.args(&self.program[1..]).arg(address.to_string());
        command
            .args(self.takes_profile.then_some(profile))
            .envs(site.environment());
        let errors = dir.path().join("errors");
        let (status, mut steps) =
            run_to_end(&mut command, &errors).with_context(|| format!("driver {} on {}", self.name, product.name()))?;
        let failure = match status {
            Some(status) if status.success() => String::new(),
            Some(status) => format!("### {BROKEN}\n!! {status}\n{}", tail(&errors, 20)),
            None => format!("### {BROKEN}\n!! still running after {DRIVER_WITHIN:?}"),
        };
        steps.extend(failure.lines().map(|line| Step {
            line: line.to_owned(),
            took: Duration::ZERO,
        }));
        Ok(steps)
    }
}

/// Starts three servers with TLS only, of which the first is a follower.
fn locked_down(context: &Context, site: &Site, product: Product, dir: &Path, config: ServerConfig) -> Result<Ensemble> {
    let setup = Setup {
        tick_ms: config.tick_ms,
        // JVMs that start side by side need many seconds for their first handshakes.
        init_limit_ticks: 120,
        sync_limit_ticks: 40,
        lines: config.lines,
        java: config.java,
        ..Setup::default()
    };
    let places = Place::loopback_free(3)?;
    let mut ensemble = Ensemble::prepare(context.workspace(), dir, &setup, &[product; 3], &places)?;
    for member in ensemble.members() {
        let mut script = Command::new(site.lock_down_script());
        context.run(script.arg(member.folder().join("zoo.cfg")).envs(site.environment()))?;
    }
    // Of two empty servers, the one with the higher id leads.
    ensemble.member(2).start()?;
    for index in [0, 1] {
        ensemble.member(index).start()?;
        let mut word = Command::new(context.workspace().zebu_binary());
        word.args(["word", "srvr", &places[index].client().to_string()]);
        word.arg("--trust-store").arg(site.file("servers-ca.pem"));
        word.arg("--key-store").arg(site.file("shop.pem"));
        ensemble.until("it follows", DRIVER_WITHIN, || {
            thread::sleep(10 * POLL);
            let answer = word.output()?;
            ensure!(
                String::from_utf8_lossy(&answer.stdout).contains("Mode: follower"),
                "{answer:?}"
            );
            Ok(())
        })?;
    }
    Ok(ensemble)
}

/// Runs a command, and returns its lines. The status is `None` if the command was killed at the time limit.
fn run_to_end(command: &mut Command, errors: &Path) -> Result<(Option<ExitStatus>, Vec<Step>)> {
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(File::create(errors).with_context(|| format!("cannot make {}", errors.display()))?)
        .spawn()
        .context("cannot be started")?;
    let output = BufReader::new(child.stdout.take().context("has no output")?);
    let reader = thread::spawn(move || {
        let mut before = Instant::now();
        let step = |line: Vec<u8>| Step {
            line: String::from_utf8_lossy(&line).into_owned(),
            took: std::mem::replace(&mut before, Instant::now()).elapsed(),
        };
        output.split(b'\n').map_while(Result::ok).map(step).collect()
    });
    let deadline = Instant::now() + DRIVER_WITHIN;
    let status = loop {
        if let Some(status) = child.try_wait().context("cannot be waited for")? {
            break Some(status);
        }
        if Instant::now() >= deadline {
            child.kill().context("cannot be killed")?;
            child.wait().context("cannot be reaped")?;
            break None;
        }
        thread::sleep(POLL);
    };
    Ok((status, reader.join().map_err(|_| anyhow!("its output cannot be read"))?))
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
