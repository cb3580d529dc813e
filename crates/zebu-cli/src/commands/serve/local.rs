//! `zebu serve --ensemble`: runs the members of an ensemble as child processes, on the loopback address.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::unix::process::CommandExt as _;
use std::path::{self, Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use std::{env, thread};

use rustix::process::{Pid, Signal};
use zebu_client::ensemble::{Ask, in_parallel};
use zebu_client::words::{self, Mode};
use zebu_client::{Protection, Server};
use zebu_proto::quorum::QuorumConfig;
use zebu_server::config::{Config, Level};
use zebu_store::{Disk as _, RealDisk};

use crate::common::exit_codes::Failure;
use crate::common::options::Defines;
use crate::common::text::{quoted, table};
use crate::common::{json, processes};

/// The variable in which a member finds the process id of its supervisor.
const SUPERVISOR: &str = "ZEBU_SUPERVISOR";
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Time after which the members that do not serve yet are named.
const PATIENCE: Duration = Duration::from_secs(5);
/// Time after which a member that has not stopped is killed.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// Where to look for free ports: below those that the system gives to outgoing connections.
const FREE_PORTS: std::ops::Range<u16> = 20_000..32_000;
/// The settings that differ between the members.
const OWN_KEYS: [&str; 5] = [
    "clientPort",
    "clientPortAddress",
    "dataDir",
    "admin.serverPort",
    "admin.serverAddress",
];

/// Lines of each `zoo.cfg`, unless the user has set their keys: a line in the file would override `-D`.
const DEFAULTS: [(&str, &str); 5] = [
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("standaloneEnabled", "false"),
    ("4lw.commands.whitelist", "*"),
    ("console.history", "local"),
];

/// One server of the ensemble.
struct Member {
    id: u16,
    client: SocketAddr,
    folder: PathBuf,
    admin_port: Option<u16>,
    /// `None` before the start, and after the process has ended.
    process: Option<Child>,
}

/// The members. Dropping this value stops them.
struct Local {
    members: Vec<Member>,
    /// The user's `-D` settings that apply to all members.
    shared: Vec<String>,
    /// The locked folder of the ensemble.
    _lock: File,
    /// See [`free_ports`].
    _claims: Vec<UdpSocket>,
}

/// Runs `count` servers until a signal arrives.
pub(super) fn run(count: u16, defines: &Defines, ready_file: Option<&Path>) -> Result<(), Failure> {
    let (sender, stop) = channel();
    processes::on_signals(&processes::ENDING, move |_, _| _ = sender.send(()))?;
    let mut local = Local::prepare(count, defines)?;
    local.show_warnings();
    for member in &mut local.members {
        member
            .start(&local.shared)
            .map_err(|error| failed(&member.folder, error))?;
    }
    let mut began = Some(Instant::now());
    let mut leader = loop {
        if is_stopped(&stop) {
            return Ok(());
        }
        if let Some((member, code)) = local.next_ended() {
            let log = fs::read_to_string(member.log()).unwrap_or_default();
            let last = log.lines().last().unwrap_or_default();
            let text = format!(
                "server {} has ended; {} ends with: {last}",
                member.id,
                member.log().display()
            );
            return Err(Failure {
                code: code.max(1),
                text,
            });
        }
        let (leader, idle) = local.look();
        if leader.is_some() && idle.is_empty() {
            break leader;
        }
        if began.take_if(|began| began.elapsed() > PATIENCE).is_some() {
            for member in idle {
                let (id, log) = (member.id, member.log());
                json::note(format!(
                    "warning: server {id} does not serve yet; see {}",
                    log.display()
                ));
            }
        }
    };
    local.introduce(leader);
    if let Some(path) = ready_file {
        super::ready_file::write(path, &local.connect_string()).map_err(|error| failed(path, error))?;
    }
    while !is_stopped(&stop) {
        let shared = String::from_iter(local.shared.iter().map(|define| format!(" -D {}", quoted(define))));
        while let Some((member, code)) = local.next_ended() {
            let program = quoted(&env::args_os().next().unwrap_or_default().to_string_lossy());
            let config = quoted(&member.folder.join("zoo.cfg").to_string_lossy());
            let id = member.id;
            print(format_args!(
                "server {id} has ended with code {code}; to start it again: {program} serve{shared} {config}"
            ));
        }
        let (now, _) = local.look();
        match now {
            _ if now == leader => {}
            Some(id) => print(format_args!("server {id} leads")),
            None => print("no server leads"),
        }
        leader = now;
    }
    print("stopping the servers");
    Ok(())
}

/// Makes a member stop if its supervisor is killed.
pub(super) fn follow_supervisor() {
    #[cfg(target_os = "linux")]
    if let Some(supervisor) = env::var(SUPERVISOR)
        .ok()
        .and_then(|pid| Pid::from_raw(pid.parse().ok()?))
    {
        // If this fails, the member still works.
        let _ = rustix::process::set_parent_process_death_signal(Some(Signal::TERM));
        if rustix::process::getppid() != Some(supervisor) {
            std::process::exit(0);
        }
    }
}

impl Local {
    /// Chooses the ports, and writes the files.
    fn prepare(count: u16, defines: &Defines) -> Result<Self, Failure> {
        let loaded = Config::load(None, &defines.properties());
        let (config, _) = loaded.map_err(|error| Failure::of_arguments(error.to_string()))?;
        let (host, wanted) = check(&config)?;
        let mut claims = Vec::new();
        let first = match wanted {
            0 => free_ports(host, 3 * count, 0, &mut claims)?,
            port if are_free(host, port, 3 * count) => port,
            port => {
                return Err(Failure::of_server(format!(
                    "the {} ports from {port} on are not all free; stop the other server, or choose others with -D clientPort=PORT",
                    3 * count
                )));
            }
        };
        let overlaps = |port: u16| port.abs_diff(first) < 3 * count;
        let first_admin = match config.admin.port {
            _ if !config.admin.enabled => None,
            port if port != 0 && !overlaps(port) && are_free(host, port, count) => Some(port),
            _ => Some(free_ports(host, count, first, &mut claims)?),
        };
        let root = path::absolute(&config.data_dir).map_err(|error| failed(&config.data_dir, error))?;
        let folder = |id: u16| root.join(format!("server-{id}"));
        let lock = lock(&root, folder)?;
        check_reusable(&root, count, folder)?;
        let members = Vec::from_iter((0..count).map(|index| Member {
            id: index + 1,
            client: SocketAddr::new(host, first + index),
            folder: folder(index + 1),
            admin_port: first_admin.map(|first| first + index),
            process: None,
        }));
        let list = server_lines(host, first, count);
        let is_given = |key: &&str| defines.define.iter().any(|define| key_of(define) == *key);
        // Whoever names a superuser wants to try logins.
        let is_open = config.auth.super_digest.is_none() && config.auth.super_users.is_empty();
        let defaults = DEFAULTS
            .iter()
            .chain(is_open.then_some(&("trustLocalOperators", "true")));
        let defaults = defaults.filter(|(key, _)| !is_given(key));
        let lines = String::from_iter(defaults.map(|(key, value)| format!("{key}={value}\n"))) + &list;
        for member in &members {
            member
                .write_files(&lines)
                .map_err(|error| failed(&member.folder, error))?;
        }
        let shared = defines
            .define
            .iter()
            .filter(|define| !OWN_KEYS.contains(&key_of(define)))
            .cloned()
            .collect();
        Ok(Self {
            members,
            shared,
            _lock: lock,
            _claims: claims,
        })
    }

    /// Prints the warnings about the settings, which each member writes only to its log.
    fn show_warnings(&self) {
        let properties = Defines {
            define: self.shared.clone(),
        }
        .properties();
        // An error ends the members, and is shown then.
        let loaded = Config::load(Some(&self.members[0].folder.join("zoo.cfg")), &properties);
        for notice in loaded.iter().flat_map(|(_, notices)| notices) {
            if notice.level() == Level::Warning {
                json::note(format!("warning: {notice}"));
            }
        }
    }

    /// Returns a member that has ended since the last call, with its exit code.
    fn next_ended(&mut self) -> Option<(&Member, u8)> {
        self.members.iter_mut().find_map(|member| {
            let status = member.process.as_mut()?.try_wait().ok()??;
            member.process = None;
            Some((&*member, processes::code(status)))
        })
    }

    /// Returns the id of the leader, and the members that do not serve.
    fn look(&self) -> (Option<u16>, Vec<&Member>) {
        let ask = Ask {
            protection: Protection::default(),
            within: 4 * LOOK_EVERY,
        };
        let modes = in_parallel(&self.members, |Member { id, client, .. }| {
            let server = Server::new(&client.ip().to_string(), client.port());
            (
                *id,
                ask.read(&server, "srvr", words::srvr).ok().map(|served| served.mode),
            )
        });
        let leader = modes.iter().find(|(_, mode)| *mode == Some(Mode::Leader));
        let answers = self.members.iter().zip(&modes);
        let idle = answers.filter(|(_, (_, mode))| !matches!(mode, Some(Mode::Leader | Mode::Follower)));
        (leader.map(|(id, _)| *id), idle.map(|(member, _)| member).collect())
    }

    fn connect_string(&self) -> String {
        Vec::from_iter(self.members.iter().map(|member| member.client.to_string())).join(",")
    }

    fn introduce(&self, leader: Option<u16>) {
        let mut rows = vec![["ID", "ROLE", "PROCESS", "CLIENTS", "CONSOLE", "LOG"].map(str::to_owned)];
        let mut hint = String::new();
        for member in &self.members {
            let (pid, leads) = (member.process.as_ref().map_or(0, Child::id), leader == Some(member.id));
            let console = |port| format!("http://{}/console/", SocketAddr::new(member.client.ip(), port));
            rows.push([
                member.id.to_string(),
                if leads { "leader" } else { "follower" }.to_owned(),
                pid.to_string(),
                member.client.to_string(),
                member.admin_port.map_or("-".to_owned(), console),
                member.log().display().to_string(),
            ]);
            if leads {
                hint = format!("to kill the leader:  kill -9 {pid}");
            }
        }
        let (table, servers) = (table(&rows), self.connect_string());
        print(format_args!(
            "{table}\nfor other commands:  export ZEBU_SERVER={servers}\n{hint}\nCtrl-C stops these processes, but no server that you start again by hand. The data stays."
        ));
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        let mut running = Vec::from_iter(self.members.iter_mut().filter_map(|member| member.process.take()));
        processes::signal_all(&Vec::from_iter(running.iter().map(Pid::from_child)), Signal::TERM);
        let start = Instant::now();
        for process in &mut running {
            while matches!(process.try_wait(), Ok(None)) {
                if start.elapsed() > STOP_WITHIN {
                    // This fails only if the process has ended.
                    let _ = process.kill();
                }
                thread::sleep(Duration::from_millis(10));
            }
        }
    }
}

impl Member {
    fn log(&self) -> PathBuf {
        self.folder.join("log")
    }

    fn write_files(&self, lines: &str) -> io::Result<()> {
        RealDisk.create_dir_all(&self.folder)?;
        fs::write(self.folder.join("myid"), format!("{}\n", self.id))?;
        let admin = match self.admin_port {
            Some(port) => format!("admin.serverAddress={}\nadmin.serverPort={port}", self.client.ip()),
            None => "admin.enableServer=false".to_owned(),
        };
        let data = self.folder.to_string_lossy().replace('\\', r"\\");
        let text = format!("# zebu serve --ensemble writes this file at each start.\ndataDir={data}\n{admin}\n{lines}");
        fs::write(self.folder.join("zoo.cfg"), text)
    }

    fn start(&mut self, shared: &[String]) -> io::Result<()> {
        let log = File::options().append(true).create(true).open(self.log())?;
        let mut command = Command::new(env::current_exe()?);
        command
            .arg("serve")
            .args(shared.iter().flat_map(|define| ["-D", define]));
        command.arg(self.folder.join("zoo.cfg"));
        command
            .env(SUPERVISOR, std::process::id().to_string())
            .env_remove("NOTIFY_SOCKET");
        // In a group of its own, a member does not get Ctrl-C. A second signal would end it without a clean stop.
        command
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        self.process = Some(command.spawn()?);
        Ok(())
    }
}

/// Refuses settings that the members cannot share. Returns their address and the first client port.
fn check(config: &Config) -> Result<(IpAddr, u16), Failure> {
    let host = config.client.and_then(|listen| listen.host);
    let refused = [
        (
            "clientPortAddress other than a loopback address",
            host.is_some_and(|host| !host.is_loopback()),
        ),
        ("secureClientPort", config.secure_client.is_some()),
        ("dataLogDir", config.data_log_dir != config.data_dir),
        ("port for metrics", config.metrics.is_enabled),
        ("server.N", !config.ensemble.membership.members.is_empty()),
    ];
    if let Some((what, _)) = refused.iter().find(|(_, is_set)| *is_set) {
        let text = format!("--ensemble takes no {what}; write a zoo.cfg for each server instead");
        return Err(Failure::of_arguments(text));
    }
    Ok((
        host.unwrap_or(Ipv4Addr::LOCALHOST.into()),
        config.client.map_or(0, |listen| listen.port),
    ))
}

/// Locks the folder, so that the files of a running ensemble are never rewritten. A member may run without a supervisor.
fn lock(root: &Path, folder: impl Fn(u16) -> PathBuf) -> Result<File, Failure> {
    let opened = RealDisk.create_dir_all(root).and_then(|()| File::open(root));
    let lock = opened.map_err(|error| failed(root, error))?;
    let user = match lock.try_lock() {
        Err(fs::TryLockError::WouldBlock) => "another zebu serve --ensemble".to_owned(),
        Err(fs::TryLockError::Error(error)) => return Err(failed(root, error)),
        Ok(()) => match (1..=super::MEMBERS_MAX).find(|id| processes::is_in_use(&folder(*id))) {
            Some(id) => format!("server {id}"),
            None => return Ok(lock),
        },
    };
    Err(failed(
        root,
        format_args!("in use by {user}; stop it, or choose another folder with -D dataDir=FOLDER"),
    ))
}

/// Refuses the data of other members: new servers could outvote them, and missing ones may have the latest writes.
fn check_reusable(root: &Path, count: u16, folder: impl Fn(u16) -> PathBuf) -> Result<(), Failure> {
    let used = (1..=super::MEMBERS_MAX)
        .map(folder)
        .filter(|folder| folder.join("version-2").exists());
    let what = match used
        .map(|folder| original_size(&folder))
        .find(|size| *size != Some(count))
    {
        None => return Ok(()),
        Some(None) => "was reconfigured".to_owned(),
        Some(Some(size)) => format!("has {size} servers"),
    };
    Err(Failure::of_arguments(format!(
        "the ensemble in {} {what}; start each server with its zoo.cfg, or choose another folder with -D dataDir=FOLDER",
        root.display()
    )))
}

/// Returns the number of servers in a member's list, unless the list is no longer one of [`server_lines`].
fn original_size(folder: &Path) -> Option<u16> {
    let config = fs::read_to_string(folder.join("zoo.cfg")).ok()?;
    // With `reconfigEnabled`, a server moves its list to such a file at the first election.
    let Some(file) = config.lines().find_map(|line| line.strip_prefix("dynamicConfigFile=")) else {
        return config
            .lines()
            .filter(|line| line.starts_with("server."))
            .count()
            .try_into()
            .ok();
    };
    let text = fs::read_to_string(folder.join(Path::new(file).file_name()?)).ok()?;
    let list = QuorumConfig::parse(&text).ok()?;
    let (first, size) = (
        list.members.values().next()?.client.as_ref()?,
        list.members.len().try_into().ok()?,
    );
    let original = QuorumConfig::parse(&server_lines(first.host.parse().ok()?, first.port, size)).ok()?;
    (list.members == original.members && list.groups.is_empty()).then_some(size)
}

/// Lists `count` servers. Their client ports begin at `first`; then come the quorum ports and the election ports.
fn server_lines(host: IpAddr, first: u16, count: u16) -> String {
    String::from_iter((0..count).map(|index| {
        let [client, quorum, election] =
            [0, 1, 2].map(|kind| SocketAddr::new(host, first.saturating_add(kind * count + index)));
        format!("server.{}={quorum}:{};{client}\n", index + 1, election.port())
    }))
}

fn key_of(define: &str) -> &str {
    let name = define.split('=').next().unwrap_or_default();
    name.trim_start_matches("zookeeper.")
}

fn are_free(host: IpAddr, first: u16, count: u16) -> bool {
    let end = first.checked_add(count);
    end.is_some_and(|end| (first..end).all(|port| TcpListener::bind((host, port)).is_ok()))
}

/// Returns the first of `count` free ports, away from those that begin at `taken`.
///
/// The members bind their ports later, and the port for followers only while they lead. To keep another ensemble from choosing
/// the same ports meanwhile, this adds a UDP socket for each port number to `claims`.
fn free_ports(host: IpAddr, count: u16, taken: u16, claims: &mut Vec<UdpSocket>) -> Result<u16, Failure> {
    let step = 3 * super::MEMBERS_MAX;
    let firsts = FREE_PORTS.step_by(step.into());
    // Ensembles that start at the same time begin their search in different places.
    let firsts = firsts
        .clone()
        .cycle()
        .skip(std::process::id() as usize % firsts.len())
        .take(firsts.len());
    for first in firsts.filter(|first| first.abs_diff(taken) >= step) {
        let sockets = (first..first + count).map(|port| UdpSocket::bind((host, port)));
        match sockets.collect::<io::Result<Vec<_>>>() {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            // A sandbox may forbid UDP. The ports are then used without a claim.
            sockets if are_free(host, first, count) => {
                claims.extend(sockets.unwrap_or_default());
                return Ok(first);
            }
            _ => {}
        }
    }
    Err(Failure::of_server(format!("{host} has no {count} free ports in a row")))
}

fn is_stopped(stop: &Receiver<()>) -> bool {
    stop.recv_timeout(LOOK_EVERY) != Err(RecvTimeoutError::Timeout)
}

fn failed(path: &Path, error: impl Display) -> Failure {
    Failure::of_server(format!("{}: {error}", path.display()))
}

fn print(text: impl Display) {
    // Ignore errors: the servers must run even if nobody reads the output.
    let _ = writeln!(io::stdout(), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_that_no_member_has_bound_yet_are_not_chosen_twice() {
        let mut claims = Vec::new();
        let firsts = [(); 2].map(|()| free_ports(Ipv4Addr::LOCALHOST.into(), 9, 0, &mut claims).ok());
        assert!(firsts[0].unwrap().abs_diff(firsts[1].unwrap()) >= 9, "{firsts:?}");
    }
}
