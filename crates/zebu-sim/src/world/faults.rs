//! Random faults in servers, disks, clocks and the network.

use zebu_store::sim_disk::Fault;

use super::*;

/// How long a server may wait for other servers at shutdown, in virtual milliseconds.
const HAND_OVER_MS_MAX: u64 = 1000;

impl World {
    pub(super) fn fault(&mut self) -> Outcome<()> {
        if self.is_healed {
            return Ok(());
        }
        let pause = self.random.between(50, self.plan.fault_ms_max);
        self.at(pause, Event::Fault);
        let count = self.servers.len() as u64;
        let pick = |random: &mut Random| usize::try_from(random.below(count)).unwrap_or(0);
        let (one, other) = (pick(&mut self.random), pick(&mut self.random));
        if self.plan.has_leader_changes && !self.random.once_in(4) {
            return self.change_leader(one);
        }
        if self.plan.has_damage && self.random.once_in(2) {
            self.damage_files(one);
            return Ok(());
        }
        match self.random.below(if self.plan.is_mixed { 20 } else { 18 }) {
            0 | 1 => {
                let is_power_failure = self.random.once_in(2);
                self.down(one, is_power_failure);
                let delay = self.random.between(10, 4000);
                self.at(delay, Event::Start(one));
            }
            2 => {
                // All servers crash at the same time, as in a data center power outage.
                for index in 0..self.servers.len() {
                    self.down(index, true);
                    let delay = self.random.between(10, 2000);
                    self.at(delay, Event::Start(index));
                }
            }
            3 | 4 => self.fail_disk(one, Fault::Crash),
            5 => self.fail_disk(one, Fault::Error),
            6 => {
                let disk = &self.servers[one].disk;
                disk.set_capacity(Some(disk.used_bytes() + self.random.below(2000)));
                let delay = self.random.between(100, 3000);
                self.at(delay, Event::Room(one));
            }
            7 if one != other => {
                self.blocked.insert((one, other));
                if self.random.once_in(2) {
                    self.blocked.insert((other, one));
                }
            }
            8 => self.isolate(one),
            13 | 14 => {
                // The other servers notice the partition immediately, but the isolated server does not.
                self.isolate(one);
                let side = self.side(one);
                for id in self.connections_of(side) {
                    self.cut_unnoticed(id, side);
                }
            }
            9 => {
                let until = self.now + self.random.between(100, 5000);
                let server = &mut self.servers[one];
                server.paused_until = server.paused_until.max(until);
            }
            10 if self.random.once_in(2) => {
                let ms = self.random.between(100, 8000);
                self.jump(one, ms);
            }
            10 => {
                // The wall clock jumps forward or back.
                let ms = i64::try_from(self.random.below(20_000)).unwrap_or(0);
                self.servers[one].wall_ahead += ms - 10_000;
            }
            11 => self.cut_connections(one),
            12 if self.may_be_wiped(one) => {
                self.wipe(one);
                let delay = self.random.between(10, 3000);
                self.at(delay, Event::Start(one));
            }
            15 => return self.end(one),
            18 | 19 => self.lose_log(one),
            _ => self.blocked.clear(),
        }
        Ok(())
    }

    /// Blocks the network between one server and all others, in both directions.
    pub(super) fn isolate(&mut self, one: usize) {
        for index in 0..self.servers.len() {
            if index != one {
                self.blocked.insert((one, index));
                self.blocked.insert((index, one));
            }
        }
    }

    /// Stops a server the way an operator would. The server finishes the work it has accepted, and a leader also hands
    /// over leadership.
    pub(super) fn end(&mut self, index: usize) -> Outcome<()> {
        let side = self.side(index);
        let ends_by = self.now + HAND_OVER_MS_MAX;
        let Some(process) = self.process_of(side) else {
            return Ok(());
        };
        process.ends_by = Some(ends_by);
        self.at(HAND_OVER_MS_MAX, Event::Turn(side));
        self.pass(side, Driver::begin_to_end)
    }

    pub(super) fn fail_disk_after(&mut self, index: usize, operations: u64, fault: Fault) {
        let operation = self.servers[index].disk.operations() + operations;
        self.servers[index].disk.fail_at(operation, fault);
    }

    fn fail_disk(&mut self, index: usize, fault: Fault) {
        let operations = self.random.below(30);
        self.fail_disk_after(index, operations, fault);
    }

    /// Breaks some of a server's connections. Both ends notice each break.
    pub(super) fn cut_connections(&mut self, index: usize) {
        let side = self.side(index);
        for id in self.connections_of(side) {
            if self.random.once_in(2) {
                self.cut(id);
            }
        }
    }

    /// Returns whether the simulator may wipe a server's disk. A voter may be wiped only if all voters currently have
    /// their data, and the other voters can form a quorum without it.
    pub(super) fn may_be_wiped(&self, index: usize) -> bool {
        let wiped = &self.servers[index];
        let config = self.newest_config();
        let all_whole = self.servers.iter().all(|server| {
            !config.is_participant(server.sid)
                || (server.is_refilled && server.was_trusted && !server.private.has_damage)
        });
        if self.is_changing() {
            // Do not wipe any server during a membership change. Even a non-voter may be about to become a voter, and
            // may already count towards the new quorum.
            return false;
        }
        !config.is_participant(wiped.sid) || (all_whole && config.contains_quorum_where(|sid| sid != wiped.sid))
    }

    pub(super) fn heal(&mut self) {
        self.is_healed = true;
        self.impaired = Impaired::default();
        self.link_ms = 0;
        self.blocked.clear();
        for index in 0..self.servers.len() {
            // Cancel a scheduled disk failure that has not happened yet.
            self.servers[index].disk.fail_at(u64::MAX, Fault::Crash);
            self.servers[index].disk.set_capacity(None);
            self.free(index);
            if self.servers[index].process.is_none() && !self.servers[index].is_gone {
                self.at(1, Event::Start(index));
            }
        }
    }
}
