//! Carries out the actions of a runbook on three machines, and keeps the ledger.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use zebu_testkit::workspace::Workspace;

use super::files::{Files, LOG, SNAPSHOT};
use super::ledger::{Holds, Ledger};
use super::machine::{Machine, SNAP_COUNT, Znodes};
use super::runbook::{Action, Disk, Layout, Method, Origin, Purge, Rival, Stop, Target, Who};
use crate::harness::parallel::all_at_once;

/// How long servers get to serve. It exceeds `initLimit`, after which a failed synchronization is repeated.
const PATIENCE: Duration = Duration::from_secs(15);
/// The time for work in the background, such as a snapshot. Nobody types the next command sooner.
const MOMENT: Duration = Duration::from_secs(2);
/// Longer than zebu needs to renew its markers, or to notice that files are gone.
const WHILE: Duration = Duration::from_secs(6);

#[derive(Clone)]
struct Backup {
    files: Files,
    /// What had been acknowledged when the copy began, and when it ended.
    before: Znodes,
    after: Znodes,
    holds: Holds,
}

pub(super) struct Site {
    pub(super) machines: [Machine; 3],
    /// The indexes of the machines in use: all three, or that of the standalone server.
    pub(super) used: Vec<usize>,
    pub(super) ledger: Ledger,
    /// The machine whose history the operator keeps, if zebu asks.
    pub(super) kept: Option<usize>,
    folder: PathBuf,
    pub(super) layout: Layout,
    is_all_java: bool,
    backup: Option<Backup>,
}

impl Site {
    pub(super) fn new(workspace: &Workspace, folder: &Path, layout: Layout, is_all_java: bool) -> Self {
        Self {
            machines: Machine::three(workspace, folder, layout, is_all_java),
            used: vec![0, 1, 2],
            ledger: Ledger::default(),
            kept: None,
            folder: folder.to_owned(),
            layout,
            is_all_java,
            backup: None,
        }
    }

    pub(super) fn begin(&mut self, origin: Origin) -> Result<()> {
        match origin {
            Origin::One => self.used = vec![0],
            Origin::Three => {}
            Origin::ThreeTried => (0..3).try_for_each(|index| self.try_standalone(index))?,
        }
        self.start_all()
    }

    pub(super) fn carry_out(&mut self, action: Action) -> Result<()> {
        let is_three = self.used.len() == 3;
        (self.kept, self.ledger.heard_data) = (None, None);
        match action {
            Action::Write => self.write(3)?,
            Action::WriteMany => self.write(SNAP_COUNT + 10)?,
            Action::Wait => sleep(WHILE),
            Action::Restart(who, stop) => self.machines[self.find(who)].stop(stop)?,
            Action::RestartAll(stop) => self.stop_all(stop)?,
            Action::Purge(purge) => self.purge(purge)?,
            Action::Backup(who, method) => self.backup = self.copy(self.find(who), method, "backup")?,
            Action::Restore(target) => self.restore(target)?,
            Action::Replace(who, disk) if is_three => self.replace(self.find(who), disk)?,
            Action::LoseLog(who) if self.layout != Layout::OneFolder => self.lose_log(self.find(who))?,
            Action::WipeBeside(who) if is_three => self.wipe_beside(self.find(who))?,
            Action::WipeTwo if is_three => self.wipe_two()?,
            Action::ToOne(who) if is_three => {
                self.used = vec![self.find(who)];
                // A follower may apply a transaction before it has logged it.
                sleep(MOMENT);
                self.stop_all(Stop::Term)?;
            }
            Action::ToThree(disk) if !is_three => self.grow(disk)?,
            Action::ToThreeWith(rival) if !is_three => self.grow_with(rival)?,
            Action::ToJava(who) => {
                let machine = &mut self.machines[self.find(who)];
                machine.stop(Stop::Term)?;
                machine.is_java = true;
            }
            Action::ToZebu => {
                for machine in self.machines.iter_mut().filter(|machine| machine.is_java) {
                    machine.stop(Stop::Term)?;
                    machine.is_java = self.is_all_java;
                }
            }
            Action::Replace(..)
            | Action::LoseLog(_)
            | Action::WipeBeside(_)
            | Action::WipeTwo
            | Action::ToOne(_)
            | Action::ToThree(_)
            | Action::ToThreeWith(_) => {}
        }
        self.start_all()
    }

    pub(super) fn servers(&self) -> impl Iterator<Item = &Machine> {
        self.used.iter().map(|index| &self.machines[*index])
    }

    pub(super) fn has_java(&self) -> bool {
        self.servers().any(|machine| machine.is_java)
    }

    /// Polls until `is_done`, and returns whether that happened in time.
    pub(super) fn wait(&self, mut is_done: impl FnMut() -> bool) -> bool {
        let (start, limit) = (Instant::now(), PATIENCE * if self.has_java() { 4 } else { 1 });
        while !is_done() {
            if start.elapsed() > limit {
                return false;
            }
            sleep((start.elapsed() / 4).clamp(Duration::from_millis(50), Duration::from_secs(1)));
        }
        true
    }

    /// Waits until all servers that run also serve.
    pub(super) fn settle(&self) -> bool {
        // A process can take long to start on a busy machine. That is neither zebu's failure nor an excuse by Java.
        let have_started = || self.servers().all(|it| !it.runs() || it.srvr().is_some());
        (0..4).any(|_| self.wait(have_started))
            && self.wait(|| {
                self.servers()
                    .all(|machine| !machine.runs() || machine.serving().is_some())
            })
    }

    pub(super) fn start(&mut self, index: usize) -> Result<()> {
        match self.used.len() {
            1 => self.machines[index].start_standalone(),
            _ => self.machines[index].start_member(),
        }
    }

    fn start_all(&mut self) -> Result<()> {
        self.used.clone().into_iter().try_for_each(|index| self.start(index))
    }

    /// Starts the only server that has the data and one more, so that the others cannot be a quorum without it.
    fn start_around(&mut self, index: usize) -> Result<()> {
        match self.used.len() {
            1 => self.start(index),
            _ => self.start_pair([index, (index + 1) % 3]),
        }
    }

    /// Starts two members, and gives them the time to elect one of them. An empty zebu voter waits for the third instead.
    fn start_pair(&mut self, pair: [usize; 2]) -> Result<()> {
        for index in pair {
            self.start(index)?;
            self.wait(|| !self.machines[index].runs() || self.machines[index].srvr().is_some());
        }
        match pair.iter().any(|index| self.machines[*index].is_java) {
            true => drop(self.settle()),
            false => sleep(MOMENT),
        }
        Ok(())
    }

    fn stop_all(&mut self, stop: Stop) -> Result<()> {
        all_at_once(&mut self.machines, |machine| machine.stop(stop)).map(drop)
    }

    fn find(&self, who: Who) -> usize {
        let leads = |machine: &Machine| machine.serving().is_some_and(|it| it.is_leader);
        let position = match who {
            Who::First => 0,
            Who::Second => 1,
            Who::Third => 2,
            Who::Leader => self.servers().position(leads).unwrap_or(0),
        };
        self.used[position % self.used.len()]
    }

    fn write(&mut self, count: usize) -> Result<()> {
        let names = self.ledger.new_names(count);
        let create = || self.servers().any(|machine| machine.create(&names).is_ok());
        ensure!(self.wait(create) || self.wait(create), "no server accepts writes");
        self.ledger.acknowledged(names);
        Ok(())
    }

    fn purge(&mut self, purge: Purge) -> Result<()> {
        let count = match purge {
            Purge::Tool => return self.servers().try_for_each(Machine::purge_by_tool),
            Purge::KeepThree => 3,
            Purge::KeepTwo => 2,
            Purge::KeepOne => 1,
            Purge::ByAge => 0,
        };
        sleep(MOMENT);
        for &index in &self.used {
            self.machines[index].files.keep_newest(count)?;
            self.ledger.holds[index] = Holds::Unknown;
        }
        if purge == Purge::ByAge {
            sleep(WHILE + MOMENT);
        }
        Ok(())
    }

    /// Copies the files of a server into the folder `name`. Returns `None` if no fresh snapshot can be had.
    fn copy(&mut self, index: usize, method: Method, name: &str) -> Result<Option<Backup>> {
        let (source, files) = (
            self.machines[index].files.clone(),
            Files::new(&self.folder.join(name), self.layout),
        );
        let (before, mut holds) = (self.ledger.expected().clone(), self.ledger.holds[index]);
        files.wipe()?;
        sleep(MOMENT);
        match method {
            Method::Stopped => {
                self.machines[index].stop(Stop::Term)?;
                source.copy_to(&files, |_| true)?;
            }
            Method::Live => {
                source.copy_to(&files, |name| name < SNAPSHOT)?;
                self.write(3)?;
                sleep(WHILE);
                self.write(3)?;
                source.copy_to(&files, |name| name >= SNAPSHOT)?;
            }
            Method::ByHand => {
                source.copy_to(&files, |name| name.starts_with(SNAPSHOT))?;
                self.write(3)?;
                source.copy_to(&files, |name| name.starts_with(LOG))?;
            }
            Method::FreshSnapshot => {
                self.stop_all(Stop::Term)?;
                self.start_all()?;
                if !self.settle() || !self.servers().all(Machine::runs) {
                    return Ok(None);
                }
                sleep(WHILE);
                let leader = &self.machines[self.find(Who::Leader)];
                leader.files.copy_to(&files, |name| name.starts_with(SNAPSHOT))?;
                files.keep_newest(1)?;
                holds = Holds::Unknown;
            }
        }
        let after = self.ledger.expected().clone();
        Ok(Some(Backup {
            files,
            before,
            after,
            holds,
        }))
    }

    pub(super) fn wipe(&mut self, index: usize) -> Result<()> {
        self.ledger.holds[index] = Holds::Less;
        Ok(self.machines[index].files.wipe()?)
    }

    fn restore(&mut self, target: Target) -> Result<()> {
        let Some(backup) = self.backup.clone() else {
            return Ok(());
        };
        self.stop_all(Stop::Term)?;
        let first = self.used[0];
        for index in 0..3 {
            let is_target = index == first || self.used.contains(&index) && target != Target::OneNewMachine;
            match is_target && target == Target::IntoPlace {
                true => self.machines[index].files.keep_newest(0)?,
                false => self.wipe(index)?,
            }
            if is_target {
                backup.files.copy_to(&self.machines[index].files, |_| true)?;
                self.ledger.holds[index] = backup.holds;
            }
        }
        self.ledger.restored(backup.before, backup.after);
        match target {
            Target::OneNewMachine => self.start_around(first),
            Target::NewMachines | Target::IntoPlace => Ok(()),
        }
    }

    fn try_standalone(&mut self, index: usize) -> Result<()> {
        self.machines[index].start_standalone()?;
        self.look_at(index)?;
        self.machines[index].stop(Stop::Term)
    }

    fn look_at(&self, index: usize) -> Result<()> {
        let lists = || self.machines[index].znodes().is_some();
        ensure!(self.wait(lists) || self.wait(lists), "a new server does not serve");
        Ok(())
    }

    /// Gives the stopped machines `targets` this disk. A clone is made of `source`.
    fn equip(&mut self, targets: &[usize], disk: Disk, source: usize) -> Result<()> {
        let copy = match disk {
            Disk::Unchanged => return Ok(()),
            Disk::Empty | Disk::Tried => None,
            Disk::Cloned | Disk::ClonedTried => self.copy(source, Method::Stopped, "clone")?,
            Disk::ClonedLive => self.copy(source, Method::Live, "clone")?,
            Disk::Restored => self.backup.clone(),
        };
        for &index in targets {
            self.wipe(index)?;
            if let Some(copy) = &copy {
                copy.files.copy_to(&self.machines[index].files, |_| true)?;
                self.ledger.holds[index] = copy.holds.behind();
            }
            if matches!(disk, Disk::Tried | Disk::ClonedTried) {
                self.try_standalone(index)?;
            }
        }
        Ok(())
    }

    fn replace(&mut self, index: usize, disk: Disk) -> Result<()> {
        self.machines[index].stop(Stop::Kill)?;
        self.ledger.holds[index] = self.ledger.holds[index].behind();
        self.write(3)?;
        self.equip(&[index], disk, (index + 1) % 3)
    }

    fn grow(&mut self, disk: Disk) -> Result<()> {
        let index = self.used[0];
        let others = [(index + 1) % 3, (index + 2) % 3];
        for other in others {
            self.ledger.holds[other] = self.ledger.holds[other].behind();
        }
        self.equip(&others, disk, index)?;
        if disk == Disk::ClonedTried {
            // The original uses the zxids of the copies' sessions for writes.
            self.start_all()?;
            self.write(3)?;
        }
        self.stop_all(Stop::Term)?;
        (self.used, self.kept) = (vec![0, 1, 2], Some(index));
        self.start_around(index)
    }

    fn grow_with(&mut self, rival: Rival) -> Result<()> {
        let [index, other, empty] = [0, 1, 2].map(|step| (self.used[0] + step) % 3);
        self.wipe(empty)?;
        self.equip(
            &[other],
            if rival == Rival::BusyClone {
                Disk::Cloned
            } else {
                Disk::Empty
            },
            index,
        )?;
        match rival {
            Rival::OwnEnsemble => self.machines[other].start_as_only_voter()?,
            Rival::TestWrites | Rival::BusyClone => self.machines[other].start_standalone()?,
        }
        (0..10).try_for_each(|_| self.look_at(other))?;
        if rival == Rival::TestWrites {
            self.machines[other].create(&["test".to_owned()].into())?;
        }
        self.start_all()?;
        self.write(3)?;
        self.stop_all(Stop::Term)?;
        (self.used, self.kept) = (vec![0, 1, 2], Some(index));
        self.ledger.heard_data = (self.ledger.holds[index] == Holds::All && !self.has_java()).then_some(empty);
        self.start_pair([index, other])
    }

    fn lose_log(&mut self, index: usize) -> Result<()> {
        self.machines[index].stop(Stop::Term)?;
        self.ledger.holds[index] = self.ledger.holds[index].behind();
        Ok(fs::remove_dir_all(self.machines[index].files.log_dir())?)
    }

    fn wipe_beside(&mut self, lagging: usize) -> Result<()> {
        let emptied = (lagging + 1) % 3;
        let is_guaranteed = self.ledger.holds == [Holds::All; 3] && !self.has_java();
        self.replace(lagging, Disk::Unchanged)?;
        self.stop_all(Stop::Kill)?;
        self.wipe(emptied)?;
        self.ledger.heard_data = is_guaranteed.then_some(emptied);
        self.start_pair([lagging, emptied])
    }

    fn wipe_two(&mut self) -> Result<()> {
        let leader = self.find(Who::Leader);
        // Among equal histories, the higher id wins. That server dies when the survivor has just voted for it.
        let (survivor, candidate) = (usize::from(leader == 0), if leader == 2 { 1 } else { 2 });
        let log = self.machines[survivor].log();
        let votes = || fs::read_to_string(&log).map(|text| text.matches("connecting to the leader").count());
        let (before, start) = (votes()?, Instant::now());
        self.machines[leader].stop(Stop::Kill)?;
        while votes()? == before && start.elapsed() < Duration::from_millis(250) {
            sleep(Duration::from_micros(500));
        }
        self.machines[candidate].stop(Stop::Kill)?;
        self.wipe(leader)?;
        self.wipe(candidate)
    }
}
