//! A quorum loses data at once: all servers are restored from copies, or a majority gets empty disks.
//!
//! The simulator works out from the files which history must survive, and the usual checks hold every leader to it.
//! Where an operator must decide, nobody may serve before. In half of the runs, servers also crash on the way back.

use zebu_store::sim_disk::Fault;

use super::damage::{Files, files_of, path, readable};
use super::*;

/// Enough for all voters to hear each other and elect a leader, also after they have shunned one.
const SETTLE_MS: u64 = 12_000;
/// After this time without writes, the markers name the last one.
const MARKED_MS: u64 = 6000;

fn is_history(name: &str) -> bool {
    name.starts_with("log.") || name.starts_with("snapshot.")
}

impl Ensemble {
    /// Runs one seed of the plan `disasters`.
    pub(crate) fn through_disaster(seed: u64, plan: Plan) -> Outcome<Report> {
        let mut random = Random::new(seed);
        let voters = if random.once_in(3) { 5 } else { 3 };
        let is_wipe = random.once_in(3);
        let observers = usize::from(random.once_in(4));
        let mut ensemble = Self::new(
            seed,
            Plan {
                voters,
                observers,
                ..plan
            },
        );
        for index in ensemble.members() {
            ensemble.world.servers[index].disk.set_birth(1);
            ensemble.start(index)?;
        }
        let backups = (0..4).map(|_| ensemble.work()).collect::<Outcome<Vec<_>>>()?;
        let is_rough = random.once_in(2);
        match is_wipe {
            true => ensemble.empty_majority(is_rough)?,
            false => ensemble.restore(&backups, is_rough)?,
        }
        ensemble.world.heal_and_wait()?;
        ensemble.work()?;
        let is_spent = |index| ensemble.file_names(index, "zebu.loss-accepted").is_empty();
        ensemble.demand((0..voters).all(is_spent), "an accepted loss outlasts its election")?;
        ensemble.recover()
    }

    fn demand(&self, is_so: bool, otherwise: &str) -> Outcome<()> {
        let violation = || self.world.violation(format!("{otherwise}: {}", self.world.describe()));
        is_so.then_some(()).ok_or_else(violation)
    }

    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.world.random.below(end as u64)).unwrap_or(0)
    }

    fn shuffled_voters(&mut self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.world.plan.voters).collect();
        order.sort_by_cached_key(|_| self.world.random.next());
        order
    }

    fn run_up_to(&mut self, ms_max: u64) -> Outcome<()> {
        let ms = self.world.random.below(ms_max);
        self.run_for(ms)
    }

    /// Writes, perhaps after a failover. Returns the files of a voter afterwards.
    fn work(&mut self) -> Outcome<Files> {
        if self.below(3) == 0 {
            let leader = self.leader()?;
            self.crash(leader, false);
        }
        self.world.heal_and_wait()?;
        let leader = self.leader()?;
        for _ in 0..3 + self.below(10) {
            self.write(leader)?;
            self.run_for(5)?;
        }
        self.run_for(300)?;
        if self.below(3) == 0 {
            self.snapshot(leader)?;
            self.run_for(100)?;
        }
        Ok(files_of(&self.world.servers[leader].disk))
    }

    /// Crashes and pauses some of `victims`, and loses notifications meanwhile.
    fn shake(&mut self, victims: &[usize]) -> Outcome<()> {
        self.lose_notifications(true);
        for _ in 0..4 {
            let index = victims[self.below(victims.len())];
            let amount = self.world.random.below(80);
            match self.below(4) {
                0 => self.world.restart(self.world.side(index), true),
                1 => self.pause(index, amount * 50),
                _ => self.fail_disk(index, amount, Fault::Crash),
            }
            self.run_up_to(1500)?;
        }
        self.lose_notifications(false);
        self.world.heal();
        Ok(())
    }

    fn empty_majority(&mut self, is_rough: bool) -> Outcome<()> {
        let voters = self.shuffled_voters();
        let (survivors, emptied) = voters.split_at(1 + self.below(voters.len() / 2));
        let next_epoch = |world: &World| world.checker.newest_epoch().map_or(0, |epoch| epoch.0 + 1);
        let first = next_epoch(&self.world);
        for index in emptied {
            self.give_empty_disk(*index);
            self.run_up_to(300)?;
        }
        self.world.checker.forgotten_epochs = (first..next_epoch(&self.world)).map(Epoch).collect();
        // Either the empty voters hear of the data before they hear each other, or that is a race.
        let is_race = self.below(2) == 0;
        self.world.checker.allows_empty_leaders = is_race;
        for from in emptied {
            match is_race {
                true => survivors.iter().for_each(|survivor| self.block(*survivor, *from)),
                false => emptied.iter().for_each(|to| self.block(*from, *to)),
            }
        }
        emptied.iter().try_for_each(|index| self.start(*index))?;
        if is_race {
            let ms_max = 50 << self.below(7);
            self.run_up_to(ms_max)?;
        } else {
            let has_heard = |world: &World, index: usize| {
                world.servers[index].process.as_ref().is_some_and(|process| {
                    process.driver.member().peer().is_contested() || process.machine.serving.is_some()
                })
            };
            let all_have_heard = |world: &World| emptied.iter().all(|index| has_heard(world, *index));
            self.world.run_until(SETTLE_MS, all_have_heard)?;
        }
        self.unblock();
        if is_rough {
            self.shake(if is_race { &voters } else { survivors })?;
        }
        self.run_for(SETTLE_MS)
    }

    /// Gives each server the history of one of `backups`. Most keep their later markers, as in a live copy.
    fn restore(&mut self, backups: &[Files], is_rough: bool) -> Outcome<()> {
        self.work()?;
        self.run_for(MARKED_MS)?;
        let voters = self.shuffled_voters();
        let are_copies = self.below(2) == 0;
        let are_complete = are_copies && self.below(4) == 0;
        let count = self.below(voters.len().div_ceil(2));
        let (complete, short) = voters.split_at(if are_complete { voters.len() } else { count });
        let mut ends = Vec::new();
        for index in self.members() {
            self.crash(index, false);
            let backup = &backups[if index < voters.len() {
                self.below(backups.len())
            } else {
                0
            }];
            let disk = SimDisk::new(self.world.random.next());
            disk.set_birth(1 + u64::from(are_copies));
            let server = &mut self.world.servers[index];
            let is_restored = |name: &String| is_history(name) || are_complete || complete.contains(&index);
            let mut files = files_of(&server.disk);
            files.retain(|name, _| !is_restored(name));
            files.extend(backup.clone().into_iter().filter(|(name, _)| is_restored(name)));
            for (name, contents) in files {
                disk.damage(&path(&name), |bytes| *bytes = contents);
            }
            ends.push(readable(&disk));
            (server.disk, server.durable) = (disk, Durable::default());
            self.world.note_damage(index);
        }
        let end = ends.iter().copied().max().unwrap_or_default();
        let set_back = self.world.checker.set_back(end);
        set_back.map_err(|what| self.world.violation(what))?;
        if are_complete {
            self.world.checker.forget_epochs_after(end.epoch());
            // Any quorum of them could elect, but they are started together.
            return voters
                .iter()
                .try_for_each(|index| self.start(*index).and_then(|()| self.run_up_to(400)));
        }
        self.world.checker.may_insist_after = is_rough.then_some(end);

        let best = short
            .iter()
            .copied()
            .max_by_key(|index| ends[*index])
            .unwrap_or_default();
        let late = voters[self.below(voters.len())];
        // One accepted loss makes no quorum here, so it must wait for the last voter too.
        let decides_early = !are_copies && complete.is_empty() && self.below(2) == 0;
        if decides_early {
            self.accept_loss(best);
        }
        for index in self.members().into_iter().filter(|index| *index != late) {
            self.start(index)?;
            self.run_up_to(1000)?;
        }
        self.nobody_leads("a loss is accepted without hearing every voter")?;
        self.start(late)?;
        if !are_copies && !decides_early {
            self.nobody_leads("a loss is accepted without an operator")?;
            if let Some(worse) = short.iter().find(|index| ends[**index] < ends[best])
                && complete.is_empty()
            {
                self.decide_on(*worse)?;
                self.nobody_leads("a loss is accepted although a voter can read more")?;
            }
            self.decide_on(best)?;
        }
        if is_rough {
            self.shake(&voters)?;
            self.run_for(SETTLE_MS)?;
            for index in self.members() {
                if self.is_damaged(index) && self.world.servers.iter().any(|server| server.is_refilled) {
                    self.decide_on(index)?;
                    self.run_for(SETTLE_MS)?;
                }
            }
        }
        Ok(())
    }

    fn decide_on(&mut self, index: usize) -> Outcome<()> {
        self.crash(index, false);
        self.accept_loss(index);
        self.start(index)
    }

    fn nobody_leads(&mut self, otherwise: &str) -> Outcome<()> {
        let before = self.report().epochs;
        self.run_for(5000)?;
        self.demand(self.report().epochs == before, otherwise)
    }
}
