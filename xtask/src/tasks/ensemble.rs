//! `cargo xtask ensemble`: starts an ensemble on this machine for manual experiments.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::harness::launch;
use zebu_testkit::ensemble::{Ensemble, Member, Place, Role, Setup};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::ports;
use zebu_testkit::process;
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

/// Time limit for all servers to start serving clients. On a loaded machine, a JVM takes several seconds to start, and
/// up to three of them start at the same time.
const READY_WITHIN: Duration = Duration::from_secs(120);
/// Time limit for a server to stop. A server that takes longer is considered hung.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// How often to check which server is the leader.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Usual admin port of the first server.
const ADMIN_PORT: u16 = 8080;

/// Options of `cargo xtask ensemble`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    servers: u16,
    /// Client port of the first server; the other servers use the next ports, and each server's quorum and election
    /// ports are 707 and 1707 higher
    #[arg(long, default_value_t = 2181, value_parser = clap::value_parser!(u16).range(1024..60000))]
    port: u16,
    /// Start Debian's Java servers instead of zebu
    #[arg(long)]
    java: bool,
    /// Keep the data of the previous run
    #[arg(long)]
    keep_data: bool,
}

/// Starts the servers, reports the leader whenever it changes, and stops the servers on Ctrl-C.
///
/// # Errors
/// When the servers cannot be built or started, or a server does not stop when asked.
pub fn run(workspace: &Workspace, options: &Options) -> Result<bool> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP]).context("cannot listen to signals")?;
    let program = if options.java {
        Product::Java(JavaVersion::Debian38)
    } else {
        launch::build(workspace)?;
        Product::Zebu
    };
    let folder = workspace.target().join("ensemble");
    if !options.keep_data && folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
    }
    let places = Place::loopback(options.port, options.servers);
    let programs = vec![program; places.len()];
    let consoles = console_ports(options)?;
    let setup = Setup {
        lines_of: consoles.iter().copied().map(admin_lines).enumerate().collect(),
        ..Setup::default()
    };
    let mut ensemble = Ensemble::prepare(workspace, &folder, &setup, &programs, &places)?;
    // Catch signals and forward them to the main thread, so that the servers are always stopped before this program
    // exits.
    let (asked_to_end, end) = mpsc::channel();
    thread::spawn(move || {
        for _ in signals.forever() {
            // Ignore errors, because sending fails only if the servers are already being stopped.
            let _ = asked_to_end.send(());
        }
    });
    ensemble.start()?;
    println!("starting {} servers of {}", options.servers, program.name());
    if wait(&mut ensemble, &end)? {
        introduce(&ensemble, &folder, &consoles)?;
        watch(&mut ensemble, &end)?;
    }
    println!("ending the servers");
    ensemble.stop(STOP_WITHIN)?;
    Ok(true)
}

/// Returns an admin port for each zebu server: from [`ADMIN_PORT`] on, or free ports if one of those is taken.
fn console_ports(options: &Options) -> Result<Vec<u16>> {
    if options.java {
        return Ok(Vec::new());
    }
    let from = |first: u16| first..first + options.servers;
    let first = if from(ADMIN_PORT).all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()) {
        ADMIN_PORT
    } else {
        ports::free_ports(options.servers)?
    };
    Ok(from(first).collect())
}

fn admin_lines(port: u16) -> Vec<String> {
    vec![
        "admin.enableServer=true".to_owned(),
        "admin.serverAddress=127.0.0.1".to_owned(),
        format!("admin.serverPort={port}"),
    ]
}

/// Waits until all servers serve clients. Returns `false` if asked to stop before that.
fn wait(ensemble: &mut Ensemble, end: &mpsc::Receiver<()>) -> Result<bool> {
    // Poll the servers with a short timeout each time, so that Ctrl-C takes effect immediately.
    let looks = READY_WITHIN.as_millis() / LOOK_EVERY.as_millis();
    for _ in 0..looks {
        if end.recv_timeout(LOOK_EVERY) != Err(RecvTimeoutError::Timeout) {
            return Ok(false);
        }
        if ensemble.wait_until_all_serve(Duration::ZERO).is_ok() {
            return Ok(true);
        }
        if (0..ensemble.members().len()).any(|index| !matches!(ensemble.member(index).ended(), Ok(None))) {
            break;
        }
    }
    // Query the servers again to get an error that explains why they are not serving clients.
    ensemble.wait_until_all_serve(Duration::ZERO).map(|_| true)
}

fn introduce(ensemble: &Ensemble, folder: &Path, consoles: &[u16]) -> Result<()> {
    println!("\n  id  leads  process  clients          log");
    for (member, role) in ensemble.members().iter().zip(ensemble.roles()) {
        println!(
            "  {:<2}  {:5}  {:7}  {:15}  {}",
            member.sid(),
            if role == Role::Leader { "leads" } else { "" },
            member.pid().unwrap_or(0),
            member.client().to_string(),
            member.log().display()
        );
    }
    let addresses: Vec<String> = ensemble
        .members()
        .iter()
        .map(|member| member.client().to_string())
        .collect();
    println!("\nclients connect to {}", addresses.join(","));
    for (member, port) in ensemble.members().iter().zip(consoles) {
        println!("console of {}:      http://127.0.0.1:{port}/console/", member.sid());
    }
    if let Some(leader) = ensemble.leader().map(|leader| &ensemble.members()[leader]) {
        println!("kill the leader:   kill -9 {}", leader.pid().unwrap_or(0));
        println!("start it again:    {}", process::describe(&brief(leader)?));
    }
    println!("files lie in       {}", folder.display());
    println!("^C ends all servers\n");
    Ok(())
}

/// Returns the command that starts a member, as a user would type it.
fn brief(member: &Member) -> Result<Command> {
    let command = member.command()?;
    if member.program() == Product::Zebu {
        return Ok(command);
    }
    // Use Debian's start script to keep the command short, because it is printed for the user to run. The test
    // harness's own command would spell out the whole class path.
    let mut brief = Command::new("/usr/share/zookeeper/bin/zkServer.sh");
    brief.arg("start-foreground").arg(member.folder().join("zoo.cfg"));
    Ok(brief)
}

/// Reports every change of leader and every server that exits, until asked to stop.
fn watch(ensemble: &mut Ensemble, end: &mpsc::Receiver<()>) -> Result<()> {
    let mut leader = ensemble.leader();
    while end.recv_timeout(LOOK_EVERY) == Err(RecvTimeoutError::Timeout) {
        for index in 0..ensemble.members().len() {
            let member = ensemble.member(index);
            if let Some(status) = member.ended()? {
                println!("{} has ended: {status}", member.name());
                // Drop the handle of the exited process, so that the exit is reported only once.
                member.kill()?;
            }
        }
        let now = ensemble.leader();
        if now != leader {
            match now {
                Some(index) => println!("{} leads", ensemble.members()[index].name()),
                None => println!("nobody leads"),
            }
            leader = now;
        }
    }
    Ok(())
}
