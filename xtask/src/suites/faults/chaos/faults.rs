//! Injects random server faults, determined by a seed.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;

use super::Options;
use crate::harness::programs::move_leader;
use zebu_testkit::ensemble::Ensemble;
use zebu_testkit::ensemble::disk::Disk;
use zebu_testkit::ensemble::network::{Cut, Network};
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;

/// Time limit for a server to stop on request. Java servers have been seen to take 2 seconds on a loaded machine.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// Time limit for all servers to serve clients again after the last fault has ended. It covers an election, a
/// synchronization, and the start of JVMs on a loaded machine.
const BACK_WITHIN: Duration = Duration::from_secs(45);
/// Number of rounds of faults after which the test pauses to let all servers recover.
const ROUNDS_BEFORE_REST: u64 = 4;

/// A fault in an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Fault {
    /// Kill one server
    Kill,
    /// Kill one server and restart it immediately
    Restart,
    /// Stop and restart all servers, one after the other
    Roll,
    /// Kill all servers at about the same time
    KillAll,
    /// Stop one server
    Stop,
    /// Pause one server
    Pause,
    /// Disconnect one server from all others
    Isolate,
    /// Partition the servers into two groups
    Split,
    /// Drop all packets from one server to the others
    Mute,
    /// Drop all packets from the other servers to one server
    Deafen,
    /// Drop all packets from one server to one other server
    OneWay,
    /// Drop one server's replies to its clients
    NoAnswers,
    /// Fill one server's disk, choosing a zebu server if possible
    FillDisk,
    /// Run `zebu move-leader`
    MoveLeader,
    /// Kill a zebu server, damage its snapshots, and restart it; the last servers are spared
    Damage,
}

/// The faults to choose from. Repeated entries make a fault more likely.
const CHOICE: [Fault; 23] = [
    Fault::Kill,
    Fault::Kill,
    Fault::Kill,
    Fault::Restart,
    Fault::Restart,
    Fault::Restart,
    Fault::Roll,
    Fault::KillAll,
    Fault::Stop,
    Fault::Stop,
    Fault::Pause,
    Fault::Pause,
    Fault::Isolate,
    Fault::Isolate,
    Fault::Split,
    Fault::Mute,
    Fault::Deafen,
    Fault::OneWay,
    Fault::NoAnswers,
    Fault::FillDisk,
    Fault::MoveLeader,
    Fault::MoveLeader,
    Fault::Damage,
];

/// Injects faults into the servers, network and disks of one chaos test.
#[derive(Debug)]
pub(super) struct Faults {
    ensemble: Ensemble,
    network: Network,
    disks: Vec<Disk>,
    random: Random,
    start: Instant,
    zebu: PathBuf,
    timeline: File,
    /// Servers whose disk has been filled since the ensemble was last healthy. These servers are allowed to exit.
    full: BTreeSet<usize>,
    /// Whether a server has been damaged since the ensemble was last healthy.
    has_damage: bool,
    /// Time at which the last fault ended.
    healed: Instant,
    /// Factor by which to shorten the pauses between faults.
    haste: u32,
    /// The allowed faults. Repeated entries make a fault more likely.
    choice: Vec<Fault>,
    figures: Figures,
}

/// Statistics about the faults and how the servers recovered.
#[derive(Clone, Debug, Default)]
pub(super) struct Figures {
    /// How often each fault was injected, in order of first use.
    pub(super) faults: Vec<(String, u32)>,
    /// Recovery time after each group of faults: how long it took until all servers served clients again.
    pub(super) recoveries: Vec<Duration>,
    /// Describes each case in which a zebu server exited unexpectedly or did not recover from the faults. Any entry
    /// fails the run.
    pub(super) wrong: Vec<String>,
    /// Java servers that exited unexpectedly, or did not serve clients again after the faults.
    pub(super) odd: Vec<String>,
}

impl Faults {
    /// Takes control of the servers. Writes a line to `timeline.log` for each fault.
    pub(super) fn new(
        ensemble: Ensemble,
        network: Network,
        disks: Vec<Disk>,
        random: Random,
        zebu: PathBuf,
        options: &Options,
        folder: &Path,
    ) -> Result<Self> {
        let has_zebu = ensemble
            .members()
            .iter()
            .any(|member| member.program() == Product::Zebu);
        let choice: Vec<Fault> = CHOICE
            .into_iter()
            .filter(|fault| !options.without.contains(fault) && (has_zebu || *fault != Fault::MoveLeader))
            .filter(|fault| *fault != Fault::Damage || ensemble.members().len() > 2)
            .collect();
        ensure!(!choice.is_empty(), "no fault is left");
        let file = folder.join("timeline.log");
        let start = Instant::now();
        Ok(Self {
            ensemble,
            network,
            disks,
            random,
            start,
            zebu,
            timeline: File::create(&file).with_context(|| format!("cannot make {}", file.display()))?,
            full: BTreeSet::new(),
            has_damage: false,
            healed: start,
            haste: options.haste,
            choice,
            figures: Figures::default(),
        })
    }

    /// The servers.
    pub(super) fn ensemble(&self) -> &Ensemble {
        &self.ensemble
    }

    /// Kills all servers, so their files no longer change.
    ///
    /// # Errors
    /// When the operating system refuses to kill a process.
    pub(super) fn kill_all(&mut self) -> Result<()> {
        (0..self.count()).try_for_each(|index| self.ensemble.member(index).kill())
    }

    /// Returns the figures so far.
    pub(super) fn figures(&self) -> &Figures {
        &self.figures
    }

    /// Injects faults for the given time, and then undoes all of them.
    ///
    /// # Errors
    /// When the test harness itself fails.
    pub(super) fn run(&mut self, time: Duration) -> Result<()> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            for _ in 1..ROUNDS_BEFORE_REST {
                self.round()?;
                self.sleep(100, 2000);
            }
            self.round()?;
            self.rest()?;
        }
        Ok(())
    }

    /// Injects one to three overlapping faults, and then undoes them.
    fn round(&mut self) -> Result<()> {
        let count = 1 + self.random.below(5) / 2;
        for _ in 0..count {
            let fault = *self.random.pick(&self.choice);
            let target = self.target();
            self.begin(fault, target)?;
            self.sleep(100, 1500);
        }
        // In one round out of five, allow the faults to outlast the session timeout.
        let hold_ms = if self.random.once_in(5) { 8000 } else { 3500 };
        self.sleep(200, hold_ms);
        // Choose at random whether to repair the network before or after restarting the stopped servers.
        if self.random.once_in(2) {
            self.log("the network is healed");
            self.network.heal()?;
            self.sleep(0, 1000);
        }
        self.end_all()
    }

    /// Returns the index of the next fault's target: the leader half of the time, otherwise a random server.
    fn target(&mut self) -> usize {
        if self.random.once_in(2)
            && let Some(leader) = self.ensemble.leader()
        {
            return leader;
        }
        self.any()
    }

    /// Returns the index of a random running server, or of any server if none is running.
    fn any(&mut self) -> usize {
        let count = self.count();
        let first = self.draw(count);
        let mut turn = (0..count).map(|step| (first + step) % count);
        turn.find(|index| self.ensemble.member(*index).poll_running().unwrap_or(false))
            .unwrap_or(first)
    }

    fn count(&self) -> usize {
        self.ensemble.members().len()
    }

    fn draw(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.below(bound as u64)).unwrap_or(0)
    }

    /// Chooses the server whose disk to fill or to damage: the first zebu server from index `target` on, or `target` if there is
    /// none. A full disk can break a Java server permanently: after a partial write, it appends the same data again,
    /// which corrupts its transaction log ("Unreasonable length").
    fn with_bad_disk(&self, target: usize) -> usize {
        let members = self.ensemble.members();
        let mut turn = (0..members.len()).map(|step| (target + step) % members.len());
        turn.find(|index| members[*index].program() == Product::Zebu)
            .unwrap_or(target)
    }

    fn begin(&mut self, fault: Fault, target: usize) -> Result<()> {
        let count = self.count();
        // The spared servers would show a false alarm.
        let target = match fault {
            Fault::FillDisk => self.with_bad_disk(target),
            Fault::Damage => self.with_bad_disk(target % count.div_ceil(2)),
            _ => target,
        };
        let is_zebu = self.ensemble.members()[target].program() == Product::Zebu;
        let fault = match fault {
            Fault::Damage if !is_zebu || std::mem::replace(&mut self.has_damage, true) => Fault::Restart,
            fault => fault,
        };
        self.count_one(fault);
        let others = (0..count).filter(|other| *other != target);
        let mut cuts = self.network.cuts().clone();
        let event = format!("{fault:?} {}", self.ensemble.members()[target].name());
        match fault {
            Fault::Kill => {
                self.log(&event);
                self.ensemble.member(target).kill()?;
            }
            Fault::Restart => {
                self.log(&event);
                self.ensemble.member(target).kill()?;
                self.ensemble.member(target).start()?;
            }
            Fault::Damage => {
                self.log(&event);
                self.ensemble.member(target).kill()?;
                self.ensemble.member(target).damage_snapshots()?;
                self.ensemble.member(target).start()?;
            }
            Fault::Roll => {
                self.log("Roll");
                for step in 0..count {
                    let index = (target + step) % count;
                    self.stop(index)?;
                    self.ensemble.member(index).start()?;
                    self.sleep(100, 1500);
                }
            }
            Fault::KillAll => {
                self.log("KillAll");
                for index in 0..count {
                    self.ensemble.member(index).kill()?;
                }
            }
            Fault::Stop => {
                self.log(&event);
                self.stop(target)?;
            }
            Fault::Pause => {
                self.log(&event);
                self.ensemble.member(target).pause()?;
            }
            Fault::Isolate => cuts.extend(Cut::around(&[target], count)),
            Fault::Split => {
                let size = 1 + self.draw(count - 1);
                let group: Vec<usize> = (0..size).map(|step| (target + step) % count).collect();
                cuts.extend(Cut::around(&group, count));
            }
            Fault::Mute => cuts.extend(others.map(|other| Cut::hosts(target, other))),
            Fault::Deafen => cuts.extend(others.map(|other| Cut::hosts(other, target))),
            Fault::OneWay => {
                let other = (target + 1 + self.draw(count - 1)) % count;
                cuts.insert(Cut::hosts(target, other));
            }
            Fault::NoAnswers => {
                cuts.insert(Cut::answers_of(target));
            }
            Fault::FillDisk => {
                self.log(&event);
                self.full.insert(target);
                self.disks[target].fill()?;
            }
            Fault::MoveLeader => {
                // Among other faults, the command may well be refused.
                let mut command = move_leader(&self.zebu, self.ensemble.member(target).client());
                let output = command.args(["--timeout", "500"]).output()?;
                let said = [output.stdout, output.stderr].concat();
                self.log(&format!("{event}: {}", String::from_utf8_lossy(&said).trim_end()));
            }
        }
        if cuts != *self.network.cuts() {
            self.log(&format!("{event}: cut are {cuts:?}"));
            self.network.cut(cuts)?;
        }
        Ok(())
    }

    fn count_one(&mut self, fault: Fault) {
        let name = format!("{fault:?}");
        match self.figures.faults.iter_mut().find(|(known, _)| *known == name) {
            Some((_, count)) => *count += 1,
            None => self.figures.faults.push((name, 1)),
        }
    }

    /// Stops a server with SIGTERM, and kills it if it does not stop in time.
    fn stop(&mut self, target: usize) -> Result<()> {
        if !self.ensemble.member(target).poll_running()? {
            return Ok(());
        }
        let name = self.ensemble.members()[target].name();
        if let Err(error) = self.ensemble.member(target).stop(STOP_WITHIN) {
            let line = format!("{error:#}");
            let first = line.lines().next().unwrap_or_default();
            self.note(target, &format!("{name} does not end at SIGTERM: {first}"));
        }
        Ok(())
    }

    /// Undoes all faults and starts the servers that are down.
    fn end_all(&mut self) -> Result<()> {
        self.log("all faults are over");
        self.healed = Instant::now();
        self.network.heal()?;
        for index in 0..self.count() {
            self.disks[index].relieve()?;
            self.ensemble.member(index).resume()?;
            self.note_end(index)?;
            self.ensemble.member(index).start()?;
        }
        Ok(())
    }

    /// Checks whether a server's process has exited. Records the exit as a failure unless a full disk explains it.
    fn note_end(&mut self, index: usize) -> Result<()> {
        let was_full = self.full.contains(&index);
        let Some(status) = self.ensemble.member(index).ended()? else {
            return Ok(());
        };
        let member = &self.ensemble.members()[index];
        let text = format!("{} ended by itself: {status}", member.name());
        // A server that has no space for its log is expected to exit.
        let expected = was_full && status.code().is_some_and(|code| code > 0);
        if expected {
            self.log(&format!("{text}, as its disk was full"));
        } else {
            let tail = member.log_tail(3);
            self.note(index, &format!("{text}: {tail}"));
        }
        Ok(())
    }

    /// Waits until all servers serve clients.
    fn rest(&mut self) -> Result<()> {
        let begin = self.healed;
        while let Err(error) = self.ensemble.wait_until_all_serve(BACK_WITHIN) {
            if self.start_starved()? {
                continue;
            }
            // The ensemble did not recover in time, so restart the stuck servers. The test fails if any runs zebu.
            let roles = self.ensemble.roles();
            let text = format!("{error:#}");
            let first = text.lines().next().unwrap_or_default().to_owned();
            let silent: Vec<usize> = (0..self.count()).filter(|index| !roles[*index].serves()).collect();
            let helped: Vec<usize> = if silent.is_empty() {
                (0..self.count()).collect()
            } else {
                silent
            };
            for index in helped {
                let name = self.ensemble.members()[index].name();
                self.note(index, &format!("{name} had to be started again: {first}"));
                self.ensemble.member(index).kill()?;
                self.ensemble.member(index).start()?;
            }
            if begin.elapsed() > 3 * BACK_WITHIN {
                return Err(error);
            }
        }
        // All servers have recovered. From now on, an exit is unexpected even if the server's disk was full earlier.
        self.full.clear();
        self.has_damage = false;
        self.figures.recoveries.push(begin.elapsed());
        self.log(&format!(
            "all serve after {:?}: {:?}",
            begin.elapsed(),
            self.ensemble.roles()
        ));
        self.sleep(300, 1500);
        Ok(())
    }

    /// Restarts servers that exited because of a full disk, and returns whether there were any. Such a server may exit
    /// with a delay, and so miss the restart of all stopped servers at the end of a round.
    fn start_starved(&mut self) -> Result<bool> {
        let mut are_there = false;
        for index in 0..self.count() {
            if self.full.contains(&index) && self.ensemble.member(index).ended()?.is_some() {
                self.note_end(index)?;
                self.full.remove(&index);
                self.ensemble.member(index).start()?;
                are_there = true;
            }
        }
        Ok(are_there)
    }

    fn note(&mut self, index: usize, text: &str) {
        self.log(text);
        let list = match self.ensemble.members()[index].program() {
            Product::Zebu => &mut self.figures.wrong,
            Product::Java(_) => &mut self.figures.odd,
        };
        list.push(text.to_owned());
    }

    fn sleep(&mut self, from_ms: u64, to_ms: u64) {
        let ms = from_ms + self.random.below(to_ms - from_ms);
        thread::sleep(Duration::from_millis(ms) / self.haste);
    }

    /// Writes a line to the timeline. A write error does not affect the results and is ignored.
    fn log(&mut self, line: &str) {
        let _ = writeln!(self.timeline, "{:9.3} {line}", self.start.elapsed().as_secs_f64());
    }
}
