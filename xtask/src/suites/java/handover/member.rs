//! The member under test. Each zebu member runs in its own process. Java ZooKeeper members run one at a time in a
//! shared JVM, except under `strace`, where each gets its own process.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use super::trace;
use super::voters::MEMBER;
use crate::harness::context::Context;
use crate::harness::programs;
use zebu_testkit::java::{self, JavaOptions, JavaVersion};
use zebu_testkit::process::Process;
use zebu_testkit::server::Product;
use zebu_testkit::wait;
use zebu_testkit::workspace::Workspace;
use zebu_testkit::zebu;

/// Number of servers to run in one JVM before replacing it. Java ZooKeeper 3.8 leaks a thread and a data tree each time
/// a server stops, and 2,000 servers were enough to fill a 192 MiB heap.
const MEMBERS_MAX: usize = 500;

/// Time limit for a stopping server to close its sockets and files. This is ample even on a loaded machine.
const STOP_WITHIN: Duration = Duration::from_secs(60);

/// Status lines printed by `Host.java`.
const STOPPED: &str = "stopped";
const REFUSED: &str = "refused ";

/// A member's folder, containing `data`, `zoo.cfg` and the member's log.
#[derive(Clone, Debug)]
pub(super) struct Home {
    pub(super) folder: PathBuf,
}

impl Home {
    pub(super) fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    fn configuration(&self) -> PathBuf {
        self.folder.join("zoo.cfg")
    }

    /// Writes `zoo.cfg` and `myid`.
    pub(super) fn configure(&self, servers: &Servers, lines: &[&str]) -> Result<()> {
        let data = self.data();
        fs::create_dir_all(&data).with_context(|| format!("cannot make {}", data.display()))?;
        fs::write(data.join("myid"), MEMBER.to_string())?;
        let text = format!(
            "dataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\ntickTime=2000\ninitLimit=30\n\
             syncLimit=30\nadmin.enableServer=false\n4lw.commands.whitelist=*\npreAllocSize=16\n{}{}\n",
            data.display(),
            servers.client,
            servers.lines,
            lines.join("\n")
        );
        fs::write(self.configuration(), text).context("cannot write zoo.cfg")
    }
}

/// A pool of JVMs, each started on first use and each running one member at a time.
#[derive(Debug)]
pub(super) struct Hosts<'a> {
    context: &'a Context,
    classes: &'a Path,
    folder: PathBuf,
    running: Vec<(JavaVersion, Host)>,
}

/// Compiles `Host.java`, which runs members inside a JVM. Returns the folder with its classes.
pub(super) fn compile(context: &Context) -> Result<PathBuf> {
    let source = context.workspace().interop_source("handover").join("Host.java");
    programs::compile(context, JavaVersion::Maven39, "handover", &[source])
}

#[derive(Debug)]
struct Host {
    child: Child,
    commands: ChildStdin,
    said: Receiver<String>,
    /// Number of members started so far.
    members: usize,
    /// Set if the JVM never confirmed a request to stop its ZooKeeper server. Such a JVM is not reused.
    is_stuck: bool,
}

impl Drop for Host {
    fn drop(&mut self) {
        // Ignore errors, because both calls fail only if the JVM has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl<'a> Hosts<'a> {
    /// Creates the pool without starting any JVM. The JVMs will write their logs to `folder`.
    pub(super) fn new(context: &'a Context, classes: &'a Path, folder: PathBuf) -> Self {
        Self {
            context,
            classes,
            folder,
            running: Vec::new(),
        }
    }

    fn host(&mut self, version: JavaVersion) -> Result<&mut Host> {
        self.running
            .retain(|(_, host)| !host.is_stuck && host.members < MEMBERS_MAX);
        let index = match self.running.iter().position(|(running, _)| *running == version) {
            Some(index) => index,
            None => {
                let host = Host::start(self.context.workspace(), version, self.classes, &self.folder)?;
                self.running.push((version, host));
                self.running.len() - 1
            }
        };
        Ok(&mut self.running[index].1)
    }

    /// Starts a member on the directory in `home`.
    pub(super) fn start(
        &mut self,
        product: Product,
        home: &Home,
        servers: &Servers,
        lines: &[&str],
    ) -> Result<Member<'_>> {
        home.configure(servers, lines)?;
        let configuration = home.configuration();
        let running = match product {
            Product::Zebu => {
                let mut command = zebu::serve_command(self.context.workspace(), &[])?;
                command.arg(configuration).current_dir(&home.folder);
                let log = home.folder.join("zebu.log");
                Running::Process(Process::spawn("zebu", &mut command, &log)?)
            }
            Product::Java(version) => {
                let host = self.host(version)?;
                host.members += 1;
                host.say(&format!("start {}", configuration.display()))?;
                Running::Hosted(host)
            }
        };
        Ok(Member { running })
    }
}

impl Host {
    fn start(workspace: &Workspace, version: JavaVersion, classes: &Path, folder: &Path) -> Result<Self> {
        let mut command = Command::new("java");
        command.args(version.program_arguments(workspace, classes)?);
        command.args(["-Xms192m", "-Xmx192m", "-Dzookeeper.jmx.log4j.disable=true", "Host"]);
        let log = fs::File::create(folder.join(format!("java-{}.log", version.number())))?;
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .context("cannot start a JVM")?;
        let commands = child.stdin.take().context("no pipe to the JVM")?;
        let output = child.stdout.take().context("no pipe from the JVM")?;
        let (send, said) = mpsc::channel();
        thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(Result::ok);
            // Forward only the status lines from `Host.java`. Skip other output, such as the names of deleted files.
            for line in lines.filter(|line| line.starts_with(REFUSED) || line == STOPPED) {
                if send.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Self {
            child,
            commands,
            said,
            members: 0,
            is_stuck: false,
        })
    }

    fn say(&mut self, command: &str) -> Result<()> {
        writeln!(self.commands, "{command}").context("the JVM takes no commands any longer")
    }

    /// Fails if the member has exited.
    fn look(&mut self) -> Result<()> {
        match self.said.try_recv() {
            Err(TryRecvError::Empty) => Ok(()),
            Err(TryRecvError::Disconnected) => bail!("the JVM has ended"),
            Ok(line) => bail!("{line}"),
        }
    }

    fn stop(&mut self) -> Result<()> {
        self.is_stuck = true;
        self.say("stop")?;
        loop {
            let line = self
                .said
                .recv_timeout(STOP_WITHIN)
                .context("the JVM does not stop its member")?;
            if line == STOPPED {
                self.is_stuck = false;
                return Ok(());
            }
        }
    }
}

/// A member's ensemble-related settings.
#[derive(Clone, Debug)]
pub(super) struct Servers {
    /// The ensemble's `zoo.cfg` lines.
    pub(super) lines: String,
    /// The port on which the member listens for followers when it leads.
    pub(super) quorum: u16,
    /// The member's own client port.
    pub(super) client: u16,
}

/// A running member.
#[derive(Debug)]
pub(super) struct Member<'a> {
    running: Running<'a>,
}

#[derive(Debug)]
enum Running<'a> {
    Process(Process),
    Hosted(&'a mut Host),
}

impl Member<'_> {
    /// Fails if the member has exited. The error contains the reason.
    pub(super) fn look(&mut self) -> Result<()> {
        match &mut self.running {
            Running::Hosted(host) => host.look(),
            Running::Process(process) => match process.ended()? {
                None => Ok(()),
                Some(status) => bail!("refused: {status}: {}", last_error(process)),
            },
        }
    }

    /// Stops the member. A member with its own process is killed. A member in a shared JVM is shut down instead, so
    /// that the JVM can be reused.
    pub(super) fn end(self) -> Result<()> {
        match self.running {
            Running::Process(mut process) => process.kill(),
            Running::Hosted(host) => host.stop(),
        }
    }
}

/// A member that runs under `strace` in its own process.
#[derive(Debug)]
pub(super) struct Traced {
    process: Process,
    output: PathBuf,
}

impl Traced {
    /// Starts a server under `strace`. The folder `home` must already contain `zoo.cfg` and the data directory.
    pub(super) fn start(context: &Context, product: Product, home: &Home) -> Result<Self> {
        let workspace = context.workspace();
        let mut command = match product {
            Product::Zebu => zebu::serve_command(workspace, &[])?,
            Product::Java(version) => {
                let options = JavaOptions::new(128, &[]);
                java::command(workspace, version, &options, java::SERVER_MAIN)?
            }
        };
        command.arg(home.configuration());
        let output = home.folder.join("strace");
        let mut traced = trace::traced(&command, &output);
        traced.current_dir(&home.folder);
        let log = home.folder.join(format!("{}.log", product.name()));
        Ok(Self {
            process: Process::spawn(&product.name(), &mut traced, &log)?,
            output,
        })
    }

    pub(super) fn look(&mut self) -> Result<()> {
        match self.process.ended()? {
            None => Ok(()),
            Some(status) => bail!("refused: {status}: {}", last_error(&self.process)),
        }
    }

    /// Stops the member and returns the output of `strace`.
    pub(super) fn stop(mut self) -> Result<String> {
        self.process.stop(STOP_WITHIN)?;
        let process = self.process.pid().to_string();
        let read = || fs::read_to_string(&self.output).unwrap_or_default();
        // Poll the trace until `strace` has written its final line. `wait` cannot be used, because `strace` is not a
        // child of this process.
        wait::within(STOP_WITHIN, "strace finishes", || {
            Ok(Some(read()).filter(|text| trace::has_ended(text, &process)))
        })
    }
}

/// Returns the last log line that contains an error. In Java logs, this line names the root cause.
fn last_error(process: &Process) -> String {
    let log = process.log_tail(200);
    let last = |mark: &str| log.lines().rfind(|line| line.contains(mark));
    last("Caused by: ")
        .or_else(|| last(" ERROR "))
        .unwrap_or(&log)
        .to_owned()
}
