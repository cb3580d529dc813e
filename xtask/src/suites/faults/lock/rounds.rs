//! The rounds of a run. In each, a fault hits a `zebu lock` that holds the lock, while Curator and another one wait.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use zebu_testkit::ensemble::network::{Cut, Network};
use zebu_testkit::ensemble::{Ensemble, Setup};
use zebu_testkit::process::Process;
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

use crate::harness::contenders::Contenders;
use crate::harness::install::downloads::python;

/// Time limit for everything that must happen by itself.
const PATIENCE: Duration = Duration::from_secs(120);
const SESSION: Duration = Duration::from_secs(4);
/// Exit code of `zebu lock` after it has ended its command.
const LOST: i32 = 76;
/// A command that is hard to end: its work is done by a daemon that ignores SIGTERM.
const STUBBORN: &str = r#"trap '' TERM
setsid -f sh -c 'while :; do echo "$ZEBU_FENCING_TOKEN $0" >> turns; sleep 0.02; done' "$0"
until [ -e "$0.done" ]; do sleep 0.1; done"#;
const BRIEF: &str = r#"echo "$ZEBU_FENCING_TOKEN $0" >> turns"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    KillHolder,
    StopHolder,
    /// The holder's only server, a follower, is cut off from the other servers, but not from its clients.
    CutFollower,
    /// Like `CutFollower`, but the follower still receives from the other servers.
    MuteFollower,
    /// Like `CutFollower`, for the leader.
    CutLeader,
    /// The replies of the holder's only server are dropped.
    DropAnswers,
    /// The holder knows all servers, and may keep the lock.
    KillLeader,
    KillAllServers,
}

const FAULTS: [Fault; 8] = [
    Fault::CutFollower,
    Fault::KillHolder,
    Fault::MuteFollower,
    Fault::StopHolder,
    Fault::KillLeader,
    Fault::CutLeader,
    Fault::DropAnswers,
    Fault::KillAllServers,
];

/// Plays the rounds, and returns what the holders have written.
pub(super) fn play(workspace: &Workspace, folder: &Path, programs: &[Product], rounds: usize) -> Result<String> {
    let setup = Setup {
        tick_ms: 500,
        init_limit_ticks: 40,
        // Longer than a session, so that a server that is cut off still answers when the session expires.
        sync_limit_ticks: 16,
        lines: ["maxSessionTimeout=120000", "preAllocSize=64"]
            .map(str::to_owned)
            .into(),
        ..Setup::default()
    };
    let network = Network::build(programs.len())?;
    let mut ensemble = Ensemble::prepare(workspace, folder, &setup, programs, &network.places()?)?;
    ensemble.start()?;
    ensemble.wait_until_all_serve(PATIENCE)?;
    meet_kazoo(workspace, folder, &ensemble)?;
    let mut run = Run {
        curator: Contenders::start(workspace, folder, &ensemble.clients())?,
        ensemble,
        network,
        zebu: workspace.zebu_binary(),
        folder,
    };
    run.await_curator()?;
    for (round, fault) in (0..rounds).zip(FAULTS.into_iter().cycle()) {
        run.round(round, fault)
            .with_context(|| format!("round {round}, {fault:?}"))?;
    }
    drop(run);
    Ok(fs::read_to_string(folder.join("turns"))?)
}

fn meet_kazoo(workspace: &Workspace, folder: &Path, ensemble: &Ensemble) -> Result<()> {
    let mut command = Command::new(python(workspace));
    command.env("PYTHONPATH", workspace.interop_source("common"));
    command.arg(workspace.interop_source("lock").join("orders.py"));
    command
        .arg(ensemble.clients()[0].to_string())
        .arg(workspace.zebu_binary());
    let mut kazoo = Process::spawn("kazoo", &mut command, &folder.join("kazoo.log"))?;
    ensure!(kazoo.wait(PATIENCE)?.success(), "{}", kazoo.log_tail(10));
    Ok(())
}

struct Run<'a> {
    curator: Contenders,
    ensemble: Ensemble,
    network: Network,
    zebu: PathBuf,
    folder: &'a Path,
}

impl Run<'_> {
    fn round(&mut self, round: usize, fault: Fault) -> Result<()> {
        let leader = self.ensemble.wait_until_all_serve(PATIENCE)?;
        let follower = (leader + 1 + round / FAULTS.len() % 2) % 3;
        let server = if matches!(fault, Fault::CutLeader | Fault::KillLeader) {
            leader
        } else {
            follower
        };
        let (all, others) = ([0, 1, 2], [(server + 1) % 3, (server + 2) % 3]);
        let (known, killed): (&[usize], &[usize]) = match fault {
            Fault::KillLeader => (&all, &[leader]),
            Fault::KillAllServers => (&all, &all),
            _ => (&[server], &[]),
        };
        let name = format!("holder-{round}");
        let mut holder = self.lock(&name, known, STUBBORN)?;
        let turns = self.folder.join("turns");
        self.until("zebu lock holds the lock", || {
            Ok(fs::read_to_string(&turns)?.contains(&name) || holder.ended()?.is_some())
        })?;
        let mut waiter = self.lock(&format!("waiter-{round}"), &others, BRIEF)?;
        // Let the fault hit different moments between two renewals.
        thread::sleep(Duration::from_millis(300 + round as u64 * 137 % 700));
        match fault {
            Fault::KillHolder => holder.kill()?,
            Fault::StopHolder => holder.signal(Signal::STOP)?,
            Fault::CutFollower | Fault::CutLeader => self.network.cut(Cut::around(&[server], 3))?,
            Fault::MuteFollower => self.network.cut(others.map(|to| Cut::hosts(server, to)).into())?,
            Fault::DropAnswers => self.network.cut([Cut::answers_of(server)].into())?,
            Fault::KillLeader | Fault::KillAllServers => killed
                .iter()
                .try_for_each(|index| self.ensemble.member(*index).kill())?,
        }
        match fault {
            // No successor can be expected, or a Curator client without answers blocks the queue.
            Fault::KillLeader | Fault::KillAllServers | Fault::DropAnswers => thread::sleep(SESSION),
            _ => self.await_curator()?,
        }
        holder.signal(Signal::CONT)?;
        if fault == Fault::KillLeader {
            fs::write(self.folder.join(name + ".done"), "")?;
        }
        let status = holder.wait(PATIENCE)?;
        let is_expected = status.code() == Some(LOST)
            || fault == Fault::KillHolder
            || (fault == Fault::KillLeader && status.success());
        ensure!(
            is_expected,
            "the holder has ended with {status}: {}",
            holder.log_tail(5)
        );
        self.network.heal()?;
        killed
            .iter()
            .try_for_each(|index| self.ensemble.member(*index).start())?;
        println!(
            "{round:>3} {fault:?}: holder {status}, waiter {}",
            waiter.wait(PATIENCE)?
        );
        self.await_curator()
    }

    /// Starts `zebu lock` on the mutex of the Curator clients.
    fn lock(&self, name: &str, servers: &[usize], script: &str) -> Result<Process> {
        let clients = self.ensemble.clients();
        let servers: Vec<String> = servers.iter().map(|index| clients[*index].to_string()).collect();
        let mut command = Command::new(&self.zebu);
        command
            .current_dir(self.folder)
            .args(["lock", "-s", &servers.join(",")]);
        command.args(["--timeout", &SESSION.as_millis().to_string()]);
        command.args(["/locks/0", "--", "sh", "-c", script, name]);
        Process::spawn(name, &mut command, &self.folder.join(format!("{name}.log")))
    }

    fn await_curator(&mut self) -> Result<()> {
        let turns = self.folder.join("turns");
        let count = || {
            fs::read_to_string(&turns)
                .unwrap_or_default()
                .matches("curator")
                .count()
        };
        let before = count();
        self.until("Curator has held the lock", || Ok(count() > before))
    }

    fn until(&mut self, what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
        self.ensemble.until(what, PATIENCE, || {
            // A violation that the clients have seen ends the wait, and is reported below.
            ensure!(self.curator.check().is_err() || holds()?, "not yet");
            Ok(())
        })?;
        self.curator.check()
    }
}
