//! Starts servers before the network is up. Each has a network namespace and a file `/etc/hosts` of its own.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tempfile::TempDir;
use zebu_testkit::process::Process;

use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::Suite;

/// What [`step`] needs.
pub const NEEDS: &[Need] = &[Need::Iproute2, Need::Namespaces];

const WITHIN: Duration = Duration::from_secs(60);
const WAITING: &str = "waiting for the network";
/// Logged when the start is complete.
const STARTED: &str = "binding to port";
/// What `zk1.invalid` comes to stand for.
const ADDRESS: &str = "192.0.2.1";
const BY_NAME: &str = "clientPortAddress=zk1.invalid";
const MEMBERS: &str = "initLimit=10\nsyncLimit=5\nelectionPortBindRetry=1\nserver.2=zk2.invalid:2888:3888";

/// Options of `cargo xtask boot`.
#[derive(clap::Args)]
pub struct Options {}

impl Suite for Options {
    const NAME: &str = "boot";

    fn needs(&self) -> Vec<Need> {
        NEEDS.to_vec()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        step(context)
    }
}

/// Runs all checks, as a step of `cargo xtask test`.
///
/// # Errors
/// Never. Every error counts as a failed check.
pub fn step(context: &Context) -> Result<Tally> {
    let mut tally = Tally::default();
    let mut check = |run: fn(&Context, &str) -> Result<()>, settings: &str| {
        let outcome = run(context, settings);
        if let Err(error) = &outcome {
            context.announce(&format!("{settings:?}: {error:#}"));
        }
        tally = tally.plus(Tally::of(outcome.is_ok()));
    };
    check(waits_for_name_and_address, BY_NAME);
    for own in ["zk1.invalid:2888:3888", "0.0.0.0:2888:3888;zk1.invalid:2181"] {
        check(waits_for_name_and_address, &format!("{MEMBERS}\nserver.1={own}"));
    }
    for own in [
        "127.0.0.1:2888:3888",
        "zk1.invalid:2888:3888\nquorumListenOnAllIPs=true",
        "zk1.invalid:2888:3888|127.0.0.1:2888:3888\nmultiAddress.enabled=true",
    ] {
        check(starts_without_waiting, &format!("{MEMBERS}\nserver.1={own}"));
    }
    let optional = format!(
        "admin.serverAddress=zk1.invalid\nmetricsProvider.httpHost={ADDRESS}\n\
         metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
    );
    check(opens_admin_and_metrics_ports_later, &optional);
    check(starts_without_waiting, &optional);
    check(asks_systemd_for_time_and_stops_on_a_signal, BY_NAME);
    check(takes_a_corrected_file, &format!("clientPortAddress={ADDRESS}"));
    for host in ["zk1.invalid:2181", "192.0.2.256", "${HOST}", "zk1.invalid # mine"] {
        check(refuses_at_once, &format!("clientPortAddress={host}"));
    }
    Ok(tally)
}

fn waits_for_name_and_address(context: &Context, settings: &str) -> Result<()> {
    let mut machine = Machine::boot(context, settings)?;
    let log = machine.logs(WAITING)?;
    ensure!(log.contains("zk1.invalid"), "the log does not name the host: {log}");
    machine.publish_name()?;
    machine.logs("not an address of this machine")?;
    ensure!(!machine.path("version-2").exists(), "the data directory was opened");
    machine.configure_address()?;
    machine.logs(STARTED)?;
    machine.answers(2181, "ruok", "imok")?;
    machine.stop()
}

fn starts_without_waiting(context: &Context, settings: &str) -> Result<()> {
    let mut machine = Machine::boot(context, settings)?;
    let log = machine.logs(STARTED)?;
    ensure!(!log.contains(WAITING), "the server has waited: {log}");
    machine.stop()
}

fn opens_admin_and_metrics_ports_later(context: &Context, settings: &str) -> Result<()> {
    let mut machine = Machine::boot(context, settings)?;
    machine.logs(STARTED)?;
    machine.configure_address()?;
    machine.logs("metrics for Prometheus")?;
    machine.answers(7000, r"GET /metrics HTTP/1.0\r\n\r\n", "zebu_serving")?;
    machine.publish_name()?;
    machine.logs("the admin port is open")?;
    machine.answers(8080, r"GET /readyz HTTP/1.0\r\n\r\n", " 200 ")?;
    machine.stop()
}

fn asks_systemd_for_time_and_stops_on_a_signal(context: &Context, settings: &str) -> Result<()> {
    let mut machine = Machine::boot(context, settings)?;
    machine.logs(WAITING)?;
    let socket = UnixDatagram::bind(machine.path("notify"))?;
    socket.set_read_timeout(Some(WITHIN))?;
    let mut bytes = [0; 4096];
    // The first message may have been made before the wait began.
    for _ in 0..2 {
        let count = socket.recv(&mut bytes)?;
        let message = String::from_utf8_lossy(&bytes[..count]);
        let parts = [WAITING, "zk1.invalid", "\nEXTEND_TIMEOUT_USEC="];
        if parts.iter().all(|part| message.contains(part)) {
            drop(socket);
            return machine.stop();
        }
    }
    bail!("systemd is not told of the wait")
}

fn takes_a_corrected_file(context: &Context, settings: &str) -> Result<()> {
    let mut machine = Machine::boot(context, settings)?;
    machine.logs(WAITING)?;
    let text = fs::read_to_string(machine.path("zoo.cfg"))?;
    fs::write(machine.path("new"), text.replace(ADDRESS, "127.0.0.1"))?;
    fs::rename(machine.path("new"), machine.path("zoo.cfg"))?;
    machine.logs(STARTED)?;
    machine.stop()
}

fn refuses_at_once(context: &Context, settings: &str) -> Result<()> {
    let mut machine = Machine::boot(context, settings)?;
    let status = machine.server.wait(WITHIN)?;
    let log = machine.server.log_tail(5);
    ensure!(
        status.code() == Some(2) && log.contains("clientPortAddress"),
        "{status}: {log}"
    );
    Ok(())
}

/// A machine that has only its loopback address and no DNS, and the server on it.
struct Machine<'a> {
    context: &'a Context,
    server: Process,
    folder: TempDir,
}

impl<'a> Machine<'a> {
    fn boot(context: &'a Context, settings: &str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let data = folder.path().display();
        let config = format!("dataDir={data}\nclientPort=2181\n4lw.commands.whitelist=ruok\n{settings}\n");
        for (name, text) in [
            ("zoo.cfg", config.as_str()),
            ("myid", "1"),
            ("hosts", ""),
            ("nsswitch.conf", "hosts: files dns\n"),
        ] {
            fs::write(folder.path().join(name), text)?;
        }
        let script = r#"mount --bind hosts /etc/hosts && mount --bind nsswitch.conf /etc/nsswitch.conf &&
            ip link set lo up && exec "$0" serve zoo.cfg"#;
        let mut command = Command::new("unshare");
        command
            .args(lacks_root().then_some("--map-root-user"))
            .args(["--net", "--mount", "sh", "-c", script])
            .arg(context.workspace().zebu_binary())
            .current_dir(&folder)
            .env("NOTIFY_SOCKET", folder.path().join("notify"));
        let server = Process::spawn("zebu", &mut command, &folder.path().join("log"))?;
        Ok(Self {
            context,
            server,
            folder,
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Waits until the log has `words`, and returns the log.
    fn logs(&mut self, words: &str) -> Result<String> {
        let path = self.path("log");
        let read = || fs::read_to_string(&path).unwrap_or_default();
        self.server.wait_until(WITHIN, || read().contains(words))?;
        Ok(read())
    }

    /// Runs a script in the machine's network.
    fn run(&self, script: &str) -> Result<()> {
        let mut command = Command::new("nsenter");
        command.arg(format!("--target={}", self.server.pid()));
        if lacks_root() {
            command.args(["--user", "--preserve-credentials"]);
        }
        command.args(["--net", "timeout", "60", "bash", "-c", script]);
        self.context.run(&mut command).map(drop)
    }

    /// Waits until a port answers `request`, a format of `printf`, with a line that has `expected`.
    fn answers(&self, port: u16, request: &str, expected: &str) -> Result<()> {
        let ask = format!("exec 3<>/dev/tcp/{ADDRESS}/{port}; printf '{request}' >&3; grep -m 1 '{expected}' <&3");
        self.run(&format!("until ({ask}); do sleep 0.1; done"))
    }

    fn publish_name(&self) -> Result<()> {
        Ok(fs::write(self.path("hosts"), format!("{ADDRESS} zk1.invalid\n"))?)
    }

    fn configure_address(&self) -> Result<()> {
        self.run(&format!("ip address add {ADDRESS}/32 dev lo"))
    }

    fn stop(mut self) -> Result<()> {
        let status = self.server.stop(WITHIN)?;
        ensure!(status.success(), "{status}: {}", self.server.log_tail(5));
        Ok(())
    }
}

fn lacks_root() -> bool {
    !rustix::process::geteuid().is_root()
}
