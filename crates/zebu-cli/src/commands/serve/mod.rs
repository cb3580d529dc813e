//! `zebu serve`: run a server.

mod local;
mod network;
mod ready_file;
mod reload;
mod root_acl;
mod systemd;
mod volumes;

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};

use clap::Args;
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};
use zebu_server::config::{Config, Level, Listen};
use zebu_server::{ExitCode as ServerExit, Server};

use self::reload::ConfigSource;
use self::root_acl::RootAcl;
use self::systemd::Systemd;
use crate::common::container;
use crate::common::exit_codes::fail;
use crate::common::log::Log;
use crate::common::processes;

/// The name by which `RUST_LOG` and readers of JSON logs know these events, wherever this module lies.
const TARGET: &str = "zebu::serve";
/// The largest ensemble of `--ensemble`.
const MEMBERS_MAX: u16 = 9;

/// Run a server.
///
/// By default, the server listens on 127.0.0.1:2181 and stores its data in ./zebu-data. If you give it a zoo.cfg, the
/// server behaves as Java ZooKeeper would with that file.
#[derive(Args)]
#[command(after_help = "Examples:
  zebu serve                                  # port 2181 of this machine, data in ./zebu-data
  zebu serve -D clientPortAddress=0.0.0.0     # also for other machines
  zebu serve --ensemble 3                     # three servers on this machine, to try failures
  zebu serve /etc/zookeeper/conf/zoo.cfg      # the file of a Java server
  zebu serve -D clientPort=0 -D dataDir=/tmp/t   # a free port, which the log names
  SERVER_JVMFLAGS=-Djute.maxbuffer=4194304 zebu serve zoo.cfg

The log goes to standard error. The variable RUST_LOG sets the log level, as in RUST_LOG=warn or
RUST_LOG=zebu_server=debug. You can also set log.level and log.format (text or json) in zoo.cfg. To change those two
settings without a restart, edit zoo.cfg and send the server SIGHUP (`kill -HUP`). The server then also reloads limits
such as maxClientCnxns, the number of connections that one address may open. After `kill -3`, the server logs what each
of its threads is doing.")]
pub(crate) struct Serve {
    #[command(flatten)]
    source: ConfigSource,
    /// Configuration file (zoo.cfg). You can use this option instead of the argument CONFIG.
    #[arg(long = "config", value_name = "FILE", conflicts_with_all = ["config", "ensemble"])]
    config_option: Option<PathBuf>,
    /// Once the server is ready, write its client address to this file.
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
    /// Run an ensemble of N servers on this machine's loopback address, until you press Ctrl-C. Each server takes three
    /// ports, counting up from the setting clientPort. Each server keeps its files in its own folder below dataDir.
    /// Settings that you give with -D apply to all servers.
    #[arg(long, value_name = "N", conflicts_with = "config", value_parser = clap::value_parser!(u16).range(1..=i64::from(MEMBERS_MAX)))]
    ensemble: Option<u16>,
}

impl Serve {
    pub(crate) fn run(mut self) -> ExitCode {
        self.source.config = self.source.config.or(self.config_option.take());
        if let Some(count) = self.ensemble {
            let result = local::run(count, &self.source.defines, self.ready_file.as_deref());
            return result.map_or_else(|failure| fail(failure.code, failure.text), |()| ExitCode::SUCCESS);
        }
        local::follow_supervisor();
        let log = match Log::start() {
            Ok(log) => log,
            Err(error) => {
                let _ = writeln!(
                    std::io::stderr(),
                    "cannot start the thread that writes the log: {error}"
                );
                return exit(ServerExit::UnexpectedError);
            }
        };
        let systemd = Systemd::default();
        // Install the signal handlers first: when running as PID 1 in a container, the server only receives signals it
        // has handlers for.
        let code = match handle_signals(log.clone(), self.source.clone(), systemd.clone()) {
            Ok(started) => self.start(&started, &log, &systemd),
            Err(error) => {
                tracing::error!(target: TARGET, "cannot install signal handlers: {error}");
                exit(ServerExit::UnexpectedError)
            }
        };
        systemd.ended();
        log.finish();
        code
    }

    fn start(&self, started: &Started, log: &Log, systemd: &Systemd) -> ExitCode {
        systemd.watch(started.clone());
        // A pipe gives its text only once, and a second attempt would start a server without those settings.
        let loaded = match self.source.config.as_ref().is_none_or(|path| path.is_file()) {
            true => network::load_when_up(|| self.source.load(), log, systemd),
            false => self.source.load(),
        };
        let mut config = match loaded {
            Ok((config, notices)) => {
                log.configure(&config.log);
                for notice in &notices {
                    match notice.level() {
                        Level::Info => tracing::info!(target: TARGET, "{notice}"),
                        Level::Warning => tracing::warn!(target: TARGET, "{notice}"),
                    }
                }
                log_loopback(&config);
                config
            }
            Err(error) => {
                tracing::error!(target: TARGET, "{}", container::with_user(error.to_string()));
                return exit(ServerExit::InvalidInvocation);
            }
        };
        let checked = container::check_variables(self.source.config.as_deref());
        let is_log_lost = match checked.and_then(|()| container::guard_history(&mut config)) {
            Ok(is_log_lost) => is_log_lost,
            Err(error) => {
                tracing::error!(target: TARGET, "{error}");
                return exit(ServerExit::InvalidInvocation);
            }
        };
        let log_format = config.log.format;
        let root_acl = match RootAcl::of(&config) {
            Ok(root_acl) => root_acl,
            Err(error) => {
                tracing::error!(target: TARGET, "{error}");
                return exit(ServerExit::InvalidInvocation);
            }
        };
        if let Err(error) = volumes::check(&config, is_log_lost) {
            tracing::error!(target: TARGET, "{error}");
            return exit(ServerExit::DataDirectory);
        }
        raise_descriptor_limit();
        let ports = [config.client, config.secure_client];
        let scheme = if config.admin.force_https { "https" } else { "http" };
        match Server::start(config) {
            Ok(server) => {
                let server = started.get_or_init(|| server);
                if let Some(Err(error)) = root_acl.map(|acl| acl.set_soon(server.client_address())) {
                    tracing::error!(target: TARGET, "cannot start the thread for sasl.protectRoot: {error}");
                }
                if let Some(address) = server.admin_address() {
                    tracing::info!(target: TARGET, "the console is at {scheme}://{address}/console/");
                }
                log_ports(ports, server);
                container::announce_start(log_format, server.admin_address().is_some());
                self.serve(server, systemd)
            }
            Err(error) => {
                tracing::error!(target: TARGET, "{}", container::with_user(error.to_string()));
                exit(error.exit_code())
            }
        }
    }

    fn serve(&self, server: &Server, systemd: &Systemd) -> ExitCode {
        if let Some(path) = &self.ready_file
            && let Err(error) = ready_file::write(path, &server.client_address().to_string())
        {
            tracing::error!(target: TARGET, "cannot write {}: {error}", path.display());
            server.request_stop();
            let _ = server.wait();
            return exit(ServerExit::UnexpectedError);
        }
        systemd.ready();
        match server.wait() {
            Ok(()) => {
                tracing::info!(target: TARGET, "stopped; sessions stay valid until they time out");
                exit(ServerExit::Finished)
            }
            Err(fatal) => exit(fatal.code),
        }
    }
}

/// Says how to open a server that has no configuration file to other machines.
fn log_loopback(config: &Config) {
    let ports = [
        ("clientPortAddress", config.client),
        ("secureClientPortAddress", config.secure_client),
    ];
    for (key, listen) in ports.into_iter().filter(|_| config.file.is_none()) {
        if listen
            .and_then(|listen| listen.host)
            .is_some_and(|host| host.is_loopback())
        {
            tracing::info!(target: TARGET, "only this machine can connect; to let others in, add -D {key}=0.0.0.0, or give a zoo.cfg");
        }
    }
}

/// Logs the plain and the secure client port in the words of Java ZooKeeper, which test harnesses wait for. They
/// connect as soon as they see the line, so it comes after the data is loaded.
///
/// Source: `NIOServerCnxnFactory.configure`.
fn log_ports(ports: [Option<Listen>; 2], server: &Server) {
    let bound = [Some(server.client_address()), server.secure_client_address()];
    for (listen, address) in ports
        .into_iter()
        .zip(bound)
        .filter_map(|(listen, address)| listen.zip(address))
    {
        match listen.host.filter(|host| !host.is_unspecified()) {
            Some(_) => tracing::info!(target: TARGET, "binding to port /{address}"),
            None => tracing::info!(target: TARGET, "binding to port 0.0.0.0/0.0.0.0:{}", address.port()),
        }
    }
}

fn exit(code: ServerExit) -> ExitCode {
    ExitCode::from(code.code())
}

/// Raises the soft limit on open files to the hard limit, as a JVM does. Each connection needs a file descriptor, and
/// many systems start processes with a soft limit of 1024.
fn raise_descriptor_limit() {
    match rlimit::increase_nofile_limit(u64::MAX) {
        Ok(limit) => tracing::debug!(target: TARGET, limit, "open files"),
        // Log the error and continue, because the server can still run with the current limit.
        Err(error) => tracing::warn!(target: TARGET, "cannot raise the open file limit: {error}"),
    }
}

/// The running server. Empty until the server has started.
type Started = Arc<OnceLock<Server>>;

/// What a signal asks the server to do.
enum Request {
    Stop,
    Report,
    /// Read the settings again.
    Reload,
}

/// Stops the server on SIGTERM or SIGINT. If the server has not started yet, or on a second signal, the process exits
/// immediately. The next start then recovers the data directory as after a crash.
///
/// On SIGQUIT, the server logs what its threads are doing and continues, as a JVM does. The thread that waits for
/// signals does nothing else, so it can write this report even if every other thread is stuck.
///
/// On SIGHUP, the server reloads its settings. However, if the signal arrives because the server's terminal has
/// closed, the server stops.
fn handle_signals(log: Log, source: ConfigSource, systemd: Systemd) -> std::io::Result<Started> {
    let started = Started::default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    // Under `nohup`, the server must keep running when its terminal closes.
    let has_terminal = is_on_terminal() && !processes::is_ignored(Signal::HUP);
    let (mut terminate, mut interrupt, mut quit, mut hangup) = {
        let _context = runtime.enter();
        (
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
            signal(SignalKind::quit())?,
            signal(SignalKind::hangup())?,
        )
    };
    let server = started.clone();
    std::thread::Builder::new().name("zebu-signals".into()).spawn(move || {
        runtime.block_on(async {
            let mut is_stopping = false;
            loop {
                let request = tokio::select! {
                    _ = terminate.recv() => Request::Stop,
                    _ = interrupt.recv() => Request::Stop,
                    _ = quit.recv() => Request::Report,
                    // SIGHUP has two possible causes. If the process has lost its terminal, stop the server. Otherwise,
                    // an operator sent the signal to reload the settings.
                    _ = hangup.recv() => match has_terminal && !is_on_terminal() {
                        true => Request::Stop,
                        false => Request::Reload,
                    },
                };
                let code = match (request, server.get()) {
                    (Request::Report, server) => {
                        report(server);
                        continue;
                    }
                    (Request::Reload, _) => {
                        reload(&server, &log, &source, &systemd);
                        continue;
                    }
                    (Request::Stop, Some(server)) if !is_stopping => {
                        tracing::info!(target: TARGET, "stopping: finishing the requests that were accepted");
                        systemd.stopping();
                        server.request_stop();
                        is_stopping = true;
                        continue;
                    }
                    (Request::Stop, Some(_)) => ServerExit::UnexpectedError,
                    (Request::Stop, None) => {
                        tracing::info!(target: TARGET, "stopped before the server was ready");
                        ServerExit::Finished
                    }
                };
                log.finish();
                std::process::exit(i32::from(code.code()));
            }
        });
    })?;
    Ok(started)
}

/// Reads the settings again. Uses a separate thread, because a stuck disk may block the read.
fn reload(server: &Started, log: &Log, source: &ConfigSource, systemd: &Systemd) {
    let (server, log, source, systemd) = (server.clone(), log.clone(), source.clone(), systemd.clone());
    let read = move || source.reload(&server, &log);
    let started = std::thread::Builder::new()
        .name("zebu-reload".into())
        .spawn(move || systemd.reloading(read));
    if let Err(error) = started {
        reload::refuse(error);
    }
}

/// Returns whether standard input or standard error is a terminal.
fn is_on_terminal() -> bool {
    std::io::stdin().is_terminal() || std::io::stderr().is_terminal()
}

fn report(server: Option<&Server>) {
    match server {
        Some(server) => server.log_report(),
        // The server is still starting, so only the list of threads can be logged.
        None => zebu_server::log_threads(),
    }
}
