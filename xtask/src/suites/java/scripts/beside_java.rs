//! Calls Debian's scripts and zebu's scripts with the same arguments, and compares their output and exit codes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use super::clean;
use crate::harness::context::{Context, Tally};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::ports;
use zebu_testkit::process;
use zebu_testkit::wait;

/// Time limit for a server to start serving clients. JVMs have been seen to take 5 seconds on a loaded machine.
const SERVES_WITHIN: Duration = Duration::from_secs(60);
/// Folder where Debian's package installs its scripts.
const DEBIAN_SCRIPTS: &str = "/usr/share/zookeeper/bin";

/// A script invocation: the script's name, arguments and input. `AT` is replaced with the server's address, and `CFG`
/// with its configuration file.
type Call = (&'static str, &'static str, &'static str);

/// The script invocations, in order. They all use the same server.
const CALLS: &[Call] = &[
    ("zkServer.sh", "status CFG", ""),
    ("zkServer.sh", "stop CFG", ""),
    ("zkServer.sh", "start CFG", ""),
    ("zkServer.sh", "start CFG", ""),
    ("zkServer.sh", "status CFG", ""),
    ("zkServer.sh", "nosuch CFG", ""),
    ("zkCli.sh", "-waitforconnection -server AT ls /", ""),
    ("zkCli.sh", "-server AT create /a b", ""),
    ("zkCli.sh", "-server AT create /a b", ""),
    ("zkCli.sh", "-server AT, get /a watch", ""),
    ("zkCli.sh", "-server AT set /a c 7", ""),
    ("zkCli.sh", "-server AT delete /a 5", ""),
    ("zkCli.sh", "-server AT get /a", ""),
    ("zkCli.sh", "-server AT nosuch", ""),
    ("zkCli.sh", "-server AT", "create /app\ncreate /app\nls /app\nquit\n"),
    ("zkCli.sh", "-server AT", "ls /\ncreate /app\n"),
    ("zkServer.sh", "stop CFG", ""),
    ("zkServer.sh", "status CFG", ""),
];

/// Configurations in which `zkServer.sh status` must find the client port. Each entry is (extra `zoo.cfg` lines,
/// contents of the dynamic configuration file, contents of `myid`). `DIR` stands for the directory of these files.
const PLACES: &[(&str, &str, &str)] = &[
    ("server.1=localhost:1:2;PORT", "", "1"),
    ("server.1=localhost:1:2:participant;[::1]:PORT", "", "1"),
    (
        "dynamicConfigFile=DIR/dynamic",
        "server.1=localhost:1:2:participant;127.0.0.1:PORT\nserver.11=localhost:1:2;1",
        "1",
    ),
    ("server.1=localhost:1:2;PORT", "", ""),
    ("clientPort=PORT\nserver.1=localhost:1:2", "", "1"),
];

/// Runs the same commands with Debian's ZooKeeper scripts and with zebu's, and compares the output.
///
/// # Errors
/// When either set of scripts cannot be installed or called.
pub(super) fn run(context: &Context, here: &Path) -> Result<Tally> {
    let java_home = tempfile::tempdir().context("no temporary folder")?;
    let java = java_scripts(context, java_home.path())?;
    let (ours, theirs) = thread::scope(|scope| {
        let theirs = scope.spawn(|| transcript(&java));
        let ours = transcript(&here.join("bin"));
        (ours, theirs.join().unwrap_or_else(|_| bail!("a thread panicked")))
    });
    let (ours, theirs) = (ours.context("our scripts")?, theirs.context("Java's scripts")?);
    let mut tally = Tally::default();
    for (ours, theirs) in ours.iter().zip(&theirs) {
        if ours == theirs {
            tally.passed += 1;
            continue;
        }
        tally.failed += 1;
        context.announce(&format!("ours:\n{ours}\nJava's:\n{theirs}"));
    }
    Ok(tally)
}

/// Creates a folder with symlinks to Debian's scripts and a custom `zkEnv.sh`. Debian's own `zkEnv.sh` would make the
/// scripts use system directories.
fn java_scripts(context: &Context, home: &Path) -> Result<PathBuf> {
    let bin = home.join("bin");
    fs::create_dir(&bin)?;
    for script in ["zkServer.sh", "zkCli.sh"] {
        symlink(Path::new(DEBIAN_SCRIPTS).join(script), bin.join(script))?;
    }
    let class_path = JavaVersion::Debian38.class_path(context.workspace())?;
    let environment = format!(
        "ZOOCFGDIR={home}\nZOOCFG={home}/zoo.cfg\nZOO_LOG_DIR={home}/logs\nJAVA=java\nCLASSPATH='{}'\n\
         JVMFLAGS='-XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=off'\n",
        class_path.display(),
        home = home.display(),
    );
    fs::write(bin.join("zkEnv.sh"), environment)?;
    Ok(bin)
}

/// Runs every script invocation, and returns the output and exit codes. Ports, process ids and directories in the
/// output are replaced with placeholders.
fn transcript(scripts: &Path) -> Result<Vec<String>> {
    let dir = tempfile::tempdir().context("no temporary folder")?;
    let port = ports::free_port()?;
    let config = dir.path().join("zoo.cfg");
    let pid_file = dir.path().join("server.pid");
    fs::write(
        &config,
        format!(
            "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n",
            dir.path().join("data").display()
        ),
    )?;
    let _running = Running(pid_file.clone());
    let mut all = Vec::new();
    for (script, words_as_written, input) in CALLS {
        let words = words_as_written
            .split(' ')
            .map(|word| match word.trim_end_matches(',') {
                "CFG" => config.display().to_string(),
                "AT" => word.replace("AT", &format!("127.0.0.1:{port}")),
                _ => word.to_owned(),
            });
        let mut command = clean(scripts.join(script));
        command
            .args(words)
            .env("ZOOPIDFILE", &pid_file)
            .env("ZOO_LOG_DIR", dir.path());
        let (out, errors, code) = call(command, input).with_context(|| format!("{script} fails"))?;
        if words_as_written.starts_with("start") {
            // Wait until the server serves clients. `STARTED` only means that the process is running, and a JVM may
            // take much longer.
            wait_until_serving(port)?;
        }
        // Ignore zkCli's standard error, which differs between the products: Java's zkCli warns about obsolete syntax,
        // and prints the command list after an unknown command.
        let errors = if *script == "zkServer.sh" {
            errors
        } else {
            String::new()
        };
        // Java 3.8 prints no zxid.
        let out = out.replace(" zxid: -1\n", "\n");
        // Remove the connection events that Java's zkCli prints unreliably: it may exit before its event thread runs.
        let mut out = out.replace(&event("Closed"), "");
        if words_as_written.ends_with("nosuch") {
            out = out.replace(&event("SyncConnected"), "");
        }
        let pid = fs::read_to_string(&pid_file).unwrap_or_default();
        let text = format!("$ {script} {words_as_written}\n{out}--\n{errors}--\nexit code {code}");
        let text = text
            .replace(&dir.path().display().to_string(), "DIR")
            .replace(&scripts.display().to_string(), "BIN")
            .replace(&port.to_string(), "PORT");
        all.push(if pid.is_empty() {
            text
        } else {
            text.replace(&pid, "PID")
        });
    }
    for place in PLACES {
        all.push(format!("{place:?}\n{}", look_for_port(scripts, place)?));
    }
    Ok(all)
}

/// Returns the lines that zkCli prints when the connection state changes.
fn event(state: &str) -> String {
    format!("\nWATCHER::\n\nWatchedEvent state:{state} type:None path:null\n")
}

fn wait_until_serving(port: u16) -> Result<()> {
    wait::within(SERVES_WITHIN, "the server serves", || {
        let answer = process::four_letter_word(ports::loopback(port), "srvr").unwrap_or_default();
        Ok(answer.contains("Mode: ").then_some(()))
    })
}

/// Returns the output of `zkServer.sh status` for a configuration whose server is not running.
fn look_for_port(scripts: &Path, (static_lines, dynamic_lines, myid): &(&str, &str, &str)) -> Result<String> {
    let dir = tempfile::tempdir().context("no temporary folder")?;
    let name = dir.path().display().to_string();
    let port = ports::free_port()?.to_string();
    let filled = |text: &str| text.replace("DIR", &name).replace("PORT", &port);
    let static_lines = format!("dataDir={name}\n{}\n", filled(static_lines));
    fs::write(dir.path().join("zoo.cfg"), static_lines)?;
    fs::write(dir.path().join("dynamic"), filled(dynamic_lines))?;
    fs::write(dir.path().join("myid"), myid)?;
    let mut command = clean(scripts.join("zkServer.sh"));
    command.arg("status").arg(dir.path().join("zoo.cfg"));
    command.env("ZOO_LOG_DIR", &name);
    let (out, _, code) = call(command, "")?;
    Ok(format!("{out}exit code {code}").replace(&port, "PORT"))
}

/// Runs a command with its output redirected to files. Pipes would be held open by any server that the command starts
/// in the background.
fn call(mut command: Command, input: &str) -> Result<(String, String, i32)> {
    let dir = tempfile::tempdir().context("no temporary folder")?;
    let [stdin, stdout, stderr] = ["in", "out", "err"].map(|name| dir.path().join(name));
    fs::write(&stdin, input)?;
    command.stdin(fs::File::open(&stdin)?);
    command
        .stdout(fs::File::create(&stdout)?)
        .stderr(fs::File::create(&stderr)?);
    let status = command.status()?;
    let read = |path: &Path| fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Ok((read(&stdout)?, read(&stderr)?, status.code().unwrap_or(-1)))
}

/// The pid file of a background server. Dropping this value kills the server if it is still running.
struct Running(PathBuf);

impl Drop for Running {
    fn drop(&mut self) {
        if let Ok(pid) = fs::read_to_string(&self.0) {
            // This fails if the server has already exited.
            let _ = Command::new("kill")
                .args(["-KILL", pid.trim()])
                .stderr(Stdio::null())
                .status();
        }
    }
}
