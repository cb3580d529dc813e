//! One member of an ensemble: its files and its process.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use rustix::process::Signal;

use super::Setup;
use crate::java::{self, JavaOptions};
use crate::process::{self, Process};
use crate::server::Product;
use crate::workspace::Workspace;
use crate::zebu;

/// Timeout for a four-letter command. Kept short so that a disconnected or paused member does not hold up queries to
/// the others.
const WORD_WITHIN: Duration = Duration::from_millis(700);

/// A member's listening addresses and network namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// IP address for all three ports.
    pub address: Ipv4Addr,
    /// Port for clients.
    pub client_port: u16,
    /// Port that learners connect to. Used only while this member is the leader.
    pub quorum_port: u16,
    /// Port for leader elections.
    pub election_port: u16,
    /// Process whose network namespace the member joins. If `None`, the member shares this program's namespace.
    pub namespace_pid: Option<u32>,
}

impl Place {
    /// Returns loopback addresses and ports for `count` members. Client ports start at `first`. Quorum ports are 707
    /// higher, and election ports 1707 higher. If `first` is 2181, this gives the usual ports 2181, 2888 and 3888.
    pub fn loopback(first: u16, count: u16) -> Vec<Self> {
        let place = |index| Self {
            address: Ipv4Addr::LOCALHOST,
            client_port: first + index,
            quorum_port: first + 707 + index,
            election_port: first + 1707 + index,
            namespace_pid: None,
        };
        (0..count).map(place).collect()
    }

    /// Returns loopback addresses and free ports for `count` members.
    ///
    /// # Errors
    /// If there are not enough free ports.
    pub fn loopback_free(count: u16) -> Result<Vec<Self>> {
        let first = crate::ports::free_ports(3 * count)?;
        let place = |index| Self {
            address: Ipv4Addr::LOCALHOST,
            client_port: first + 3 * index,
            quorum_port: first + 3 * index + 1,
            election_port: first + 3 * index + 2,
            namespace_pid: None,
        };
        Ok((0..count).map(place).collect())
    }

    /// Returns the address that clients connect to.
    pub fn client(&self) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(self.address), self.client_port)
    }

    /// Returns this member's `server.N=...` line for the ensemble's configuration.
    pub fn line(&self, sid: u8, is_observer: bool) -> String {
        let role = if is_observer { "observer" } else { "participant" };
        format!(
            "server.{sid}={}:{}:{}:{role};{}",
            self.address,
            self.quorum_port,
            self.election_port,
            self.client()
        )
    }
}

/// The role that a server reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Leads the ensemble.
    Leader,
    /// Follows the leader as a voter.
    Follower,
    /// Follows the leader but does not vote.
    Observer,
    /// Runs standalone, without an ensemble.
    Standalone,
    /// The member serves only reads, because it has no connection to a quorum.
    ReadOnly,
    /// The member responds to four-letter commands, but does not serve clients.
    Idle,
    /// The member does not respond.
    Silent,
}

impl Role {
    /// Returns whether the server serves reads and writes.
    pub fn serves(&self) -> bool {
        matches!(self, Self::Leader | Self::Follower | Self::Observer | Self::Standalone)
    }

    /// Parses the role from the response to `srvr`.
    fn of(answer: &str) -> Self {
        let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
        match mode {
            Some("leader") => Self::Leader,
            Some("follower") => Self::Follower,
            Some("observer") => Self::Observer,
            Some("standalone") => Self::Standalone,
            Some("read-only") => Self::ReadOnly,
            _ => Self::Idle,
        }
    }
}

/// Returns the server id of the member at `index`.
pub(super) fn sid(index: usize) -> u8 {
    u8::try_from(index + 1).expect("ensembles of tests are small")
}

/// A member of an ensemble. Its process may be running, paused or stopped. Dropping this value kills the process.
#[derive(Debug)]
pub struct Member {
    sid: u8,
    program: Product,
    place: Place,
    folder: PathBuf,
    workspace: Workspace,
    java: JavaOptions,
    environment: Vec<(String, String)>,
    process: Option<Process>,
    is_paused: bool,
    /// Whether the test has damaged this member's files.
    was_damaged: bool,
    pub(super) has_run_java: bool,
}

impl Member {
    /// What zebu logs when it finds harm to its files while it runs.
    pub const GUARD_ALARM: &str = "the next start is at risk";

    /// Writes a member's `zoo.cfg` and `data/myid` files to `folder`.
    pub(super) fn prepare(
        workspace: &Workspace,
        folder: &Path,
        sid: u8,
        program: Product,
        setup: &Setup,
        place: &Place,
        places: &[Place],
    ) -> Result<Self> {
        let data = folder.join("data");
        fs::create_dir_all(&data).with_context(|| format!("cannot make {}", data.display()))?;
        let write = |file: PathBuf, text: String| {
            fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))
        };
        write(data.join("myid"), format!("{sid}\n"))?;
        write(folder.join("zoo.cfg"), configuration(&data, sid, setup, places))?;
        Ok(Self {
            sid,
            program,
            place: place.clone(),
            folder: folder.to_path_buf(),
            workspace: workspace.clone(),
            java: setup.java.clone(),
            environment: setup.environment.clone(),
            process: None,
            is_paused: false,
            was_damaged: false,
            has_run_java: program != Product::Zebu,
        })
    }

    /// Returns the member's server id.
    pub fn sid(&self) -> u8 {
        self.sid
    }

    /// Returns the member's name for messages, such as `server 2 (zebu)`.
    pub fn name(&self) -> String {
        format!("server {} ({})", self.sid, self.program.name())
    }

    /// Returns the server implementation that the member runs.
    pub fn program(&self) -> Product {
        self.program
    }

    /// Switches the member to another server implementation the next time it starts. Its data is kept.
    pub fn change_program(&mut self, program: Product) {
        self.program = program;
        self.has_run_java |= program != Product::Zebu;
    }

    /// Returns the address that clients connect to.
    pub fn client(&self) -> SocketAddr {
        self.place.client()
    }

    /// Returns the address on which the member accepts learners when it is the leader.
    pub fn quorum(&self) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(self.place.address), self.place.quorum_port)
    }

    /// Returns this member's `server.N=...` line for the ensemble's configuration.
    pub fn line(&self, is_observer: bool) -> String {
        self.place.line(self.sid, is_observer)
    }

    /// Returns the member's folder, which contains `zoo.cfg`, `server.log` and the data directory `data`.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the data directory.
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Cuts all snapshots of a stopped member in half.
    ///
    /// # Errors
    /// If a file cannot be changed.
    pub fn damage_snapshots(&mut self) -> Result<()> {
        self.was_damaged = true;
        for path in self.data_files("snapshot.") {
            let file = fs::OpenOptions::new().write(true).open(path)?;
            file.set_len(file.metadata()?.len() / 2)?;
        }
        Ok(())
    }

    /// Checks that the member has been repaired only if the test has damaged it.
    pub(super) fn check_no_false_alarm(&self) -> Result<()> {
        let traces = [self.data_files("damaged-"), self.data_files("zebu.damaged")].concat();
        anyhow::ensure!(
            self.was_damaged || traces.is_empty(),
            "{} took its healthy data for damaged: {traces:?}\n{}",
            self.name(),
            self.log_tail(40)
        );
        Ok(())
    }

    /// Returns the lines of the log in which the running member has reported harm to its files.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn alarms_of_guard(&self) -> Result<Vec<String>> {
        let log = fs::read(self.log())?;
        let log = String::from_utf8_lossy(&log);
        Ok(log
            .lines()
            .filter(|line| line.contains(Self::GUARD_ALARM))
            .map(str::to_owned)
            .collect())
    }

    fn data_files(&self, prefix: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.data().join("version-2"))
            .into_iter()
            .flatten()
            .flatten();
        let wanted = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
        wanted.map(|entry| entry.path()).collect()
    }

    /// Returns the log file. It contains the output of every process that this member has run.
    pub fn log(&self) -> PathBuf {
        self.folder.join("server.log")
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self, lines: usize) -> String {
        process::tail(&self.log(), lines)
    }

    /// Returns the command that [`Member::start`] runs.
    ///
    /// # Errors
    /// If the server implementation is not installed.
    pub fn command(&self) -> Result<Command> {
        let mut command = match self.program {
            Product::Zebu => zebu::serve_command(&self.workspace, &self.java.properties)?,
            Product::Java(version) => java::command(&self.workspace, version, &self.java, java::SERVER_MAIN)?,
        };
        command.arg(self.folder.join("zoo.cfg"));
        if let Some(pid) = self.place.namespace_pid {
            command = entering(pid, &command);
        }
        command.current_dir(&self.folder).envs(self.environment.iter().cloned());
        Ok(command)
    }

    /// Starts the member's process if it is not running. Does not wait until it serves clients.
    ///
    /// # Errors
    /// If the server implementation is not installed or cannot be started.
    pub fn start(&mut self) -> Result<()> {
        if self.poll_running()? {
            return Ok(());
        }
        let mut command = self.command()?;
        // Use a separate process group, so that Ctrl-C in a terminal reaches only the test program. The program then
        // stops its servers in an orderly way.
        command.process_group(0);
        self.process = Some(Process::spawn(&self.name(), &mut command, &self.log())?);
        self.is_paused = false;
        Ok(())
    }

    /// Returns whether the member's process is running. A paused process counts as running.
    ///
    /// # Errors
    /// If the operating system has no record of the process.
    pub fn poll_running(&mut self) -> Result<bool> {
        Ok(self.process.is_some() && self.ended()?.is_none())
    }

    /// Returns the member's process id, if a process was started.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::pid)
    }

    /// Returns the exit status of the member's process, if the process has exited.
    ///
    /// # Errors
    /// If the operating system has no record of the process.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        self.process.as_mut().map_or(Ok(None), Process::ended)
    }

    /// Returns whether the member's process has ended without having been killed or stopped.
    pub(super) fn has_ended(&self) -> bool {
        self.process.as_ref().is_some_and(Process::has_ended)
    }

    /// Kills the member's process with SIGKILL. Does nothing if the member has no process.
    ///
    /// # Errors
    /// If the process cannot be killed.
    pub fn kill(&mut self) -> Result<()> {
        self.is_paused = false;
        self.process.take().map_or(Ok(()), |mut process| process.kill())
    }

    /// Stops the member's process with SIGTERM, resuming it first if it is paused. Does nothing if the member has no
    /// process.
    ///
    /// # Errors
    /// If the process is still running when the `within` timeout expires. In that case, the process is killed.
    pub fn stop(&mut self, within: Duration) -> Result<Option<ExitStatus>> {
        self.resume()?;
        let Some(mut process) = self.process.take() else {
            return Ok(None);
        };
        process.stop(within).map(Some)
    }

    /// Sends SIGTERM to the member's process without waiting for it to exit.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn ask_to_stop(&mut self) -> Result<()> {
        self.process
            .as_mut()
            .map_or(Ok(()), |process| process.signal(Signal::TERM))
    }

    /// Pauses the member's process (SIGSTOP).
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn pause(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process {
            process.signal(Signal::STOP)?;
            self.is_paused = true;
        }
        Ok(())
    }

    /// Resumes a paused process (SIGCONT).
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn resume(&mut self) -> Result<()> {
        if let Some(process) = self.process.as_mut().filter(|_| self.is_paused) {
            process.signal(Signal::CONT)?;
        }
        self.is_paused = false;
        Ok(())
    }

    /// Queries the member's role.
    pub fn role(&self) -> Role {
        match process::four_letter_word_within(self.client(), "srvr", WORD_WITHIN) {
            Ok(answer) => Role::of(&answer),
            Err(_) => Role::Silent,
        }
    }

    /// Waits until the member serves clients.
    ///
    /// # Errors
    /// If the member has no process, its process exits, or it is not serving clients when the `within` timeout expires.
    pub fn wait_until_serving(&mut self, within: Duration) -> Result<Role> {
        let deadline = Instant::now() + within;
        let address = self.client();
        let name = self.name();
        let process = self.process.as_mut().ok_or_else(|| anyhow!("{name} does not run"))?;
        let mut role = Role::Silent;
        process.wait_until(deadline.saturating_duration_since(Instant::now()), || {
            role = process::four_letter_word_within(address, "srvr", WORD_WITHIN)
                .map_or(Role::Silent, |answer| Role::of(&answer));
            role.serves()
        })?;
        Ok(role)
    }
}

/// Returns the contents of a member's `zoo.cfg`.
fn configuration(data: &Path, own: u8, setup: &Setup, places: &[Place]) -> String {
    let own = usize::from(own - 1);
    let place = &places[own];
    let mut text = format!("dataDir={}\n", data.display());
    if setup.founders.is_none() {
        text.push_str(&format!(
            "clientPort={}\nclientPortAddress={}\n",
            place.client_port, place.address
        ));
    }
    text.push_str(&format!(
        "tickTime={}\ninitLimit={}\nsyncLimit={}\nadmin.enableServer=false\n4lw.commands.whitelist=*\n",
        setup.tick_ms, setup.init_limit_ticks, setup.sync_limit_ticks
    ));
    // Include client ports in the server lines, so that `zebu status` can discover all members from any one member's
    // address.
    for (index, other) in places.iter().enumerate() {
        if setup.founders.is_none_or(|founders| index < founders) || index == own {
            text.push_str(&other.line(sid(index), setup.observers.contains(&index)));
            text.push('\n');
        }
    }
    if setup.observers.contains(&own) {
        text.push_str("peerType=observer\n");
    }
    if setup.founders.is_some() {
        text.push_str("reconfigEnabled=true\n");
    }
    for line in setup.lines.iter().chain(setup.lines_of.get(&own).into_iter().flatten()) {
        text.push_str(line);
        text.push('\n');
    }
    text
}

/// Wraps a command so that it runs in another process's network namespace. `nsenter` execs the command, so the spawned
/// process's PID is the command's PID.
fn entering(pid: u32, command: &Command) -> Command {
    let mut inside = Command::new("nsenter");
    inside.arg(format!("--net=/proc/{pid}/ns/net")).arg("--");
    inside.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => inside.env(name, value),
            None => inside.env_remove(name),
        };
    }
    inside
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configuration_lists_all_addresses() {
        let places = Place::loopback(2181, 2);
        let setup = Setup {
            lines: vec!["snapCount=500".to_owned()],
            ..Setup::default()
        };
        let text = configuration(Path::new("/data"), 2, &setup, &places);
        let expected = "\
dataDir=/data
clientPort=2182
clientPortAddress=127.0.0.1
tickTime=2000
initLimit=10
syncLimit=5
admin.enableServer=false
4lw.commands.whitelist=*
server.1=127.0.0.1:2888:3888:participant;127.0.0.1:2181
server.2=127.0.0.1:2889:3889:participant;127.0.0.1:2182
snapCount=500
";
        assert_eq!(text, expected);
    }

    #[test]
    fn configuration_marks_observers() {
        let places = Place::loopback(2181, 2);
        let setup = Setup {
            observers: [1].into(),
            lines_of: [(1, vec!["observerMasterPort=2191".to_owned()])].into(),
            ..Setup::default()
        };
        let [voter, observer] = [1, 2].map(|sid| configuration(Path::new("/data"), sid, &setup, &places));
        let line = "server.2=127.0.0.1:2889:3889:observer;127.0.0.1:2182\n";
        assert!(voter.ends_with(line), "{voter}");
        assert!(observer.ends_with(&format!("{line}peerType=observer\nobserverMasterPort=2191\n")));
    }

    #[test]
    fn later_member_knows_the_founders_and_itself() {
        let places = Place::loopback(2181, 4);
        let setup = Setup {
            founders: Some(2),
            ..Setup::default()
        };
        let text = configuration(Path::new("/data"), 4, &setup, &places);
        let expected = "\
dataDir=/data
tickTime=2000
initLimit=10
syncLimit=5
admin.enableServer=false
4lw.commands.whitelist=*
server.1=127.0.0.1:2888:3888:participant;127.0.0.1:2181
server.2=127.0.0.1:2889:3889:participant;127.0.0.1:2182
server.4=127.0.0.1:2891:3891:participant;127.0.0.1:2184
reconfigEnabled=true
";
        assert_eq!(text, expected);
    }

    #[test]
    fn role_is_read_from_the_answer_to_srvr() {
        assert_eq!(Role::of("Zookeeper version: x\nMode: leader\n"), Role::Leader);
        assert_eq!(Role::of("Mode: follower"), Role::Follower);
        let idle = Role::of("This ZooKeeper instance is not currently serving requests\n");
        assert_eq!(idle, Role::Idle);
        assert!(!idle.serves());
    }

    #[test]
    fn a_command_keeps_its_environment_inside_of_a_namespace() {
        let mut command = Command::new("java");
        command.args(["-cp", "x"]).env("A", "1").env_remove("B");
        let inside = entering(7, &command);
        assert_eq!(process::describe(&inside), "nsenter --net=/proc/7/ns/net -- java -cp x");
        assert_eq!(inside.get_envs().count(), 2);
    }
}
