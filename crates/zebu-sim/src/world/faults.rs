//! Random faults in servers, disks, clocks and the network.

use zebu_store::sim_disk::Fault;

use super::*;
use crate::swarm::one_of;

/// How long a server may wait for other servers at shutdown, in virtual milliseconds.
const HAND_OVER_MS_MAX: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultKind {
    /// A process is killed, or loses its power.
    Crash,
    /// All servers lose their power.
    Outage,
    CrashInWrite,
    DiskError,
    FullDisk,
    /// Two servers lose their messages, in one direction or in both.
    Partition,
    Isolation,
    /// The others notice the isolation at once, but the isolated server does not.
    UnnoticedIsolation,
    Pause,
    ClockJump,
    /// Some links of a server are reset.
    Reset,
    Wipe,
    /// An operator restarts a server.
    Stop,
    LostLog,
    LeaderChange,
    LeaderFreeze,
    /// All messages between a server and the others are held up.
    StalledServer,
    /// The messages between a learner and its leader are held up.
    StalledLink,
    /// The link of a learner is reset again and again.
    FlappingLink,
    /// The links of the leader stall, and then the leader dies.
    StallThenKill,
    /// The links of the leader stall, and then the leader and another server crash together.
    DoubleCrash,
    /// The log of a server is not written for a while.
    StalledDisk,
    /// No write of a server completes for a while, so its node thread blocks in the next election.
    HangingDisk,
    /// A disk hangs, and then the leader freezes.
    HangThenFreeze,
    /// The node thread of a server blocks, while its other threads run.
    BlockedNode,
    /// A server lacks disk space or memory.
    Shortage,
    Impairment,
    /// Ends all partitions and impairments.
    Mend,
}

impl FaultKind {
    /// The kinds from which the swarm draws. Faults that test the timers of sessions are listed more often.
    pub(crate) const ALL: [Self; 34] = [
        Self::Crash,
        Self::Outage,
        Self::CrashInWrite,
        Self::DiskError,
        Self::FullDisk,
        Self::Partition,
        Self::Isolation,
        Self::UnnoticedIsolation,
        Self::Pause,
        Self::ClockJump,
        Self::Reset,
        Self::Wipe,
        Self::Stop,
        Self::LostLog,
        Self::LeaderChange,
        Self::LeaderFreeze,
        Self::LeaderFreeze,
        Self::LeaderFreeze,
        Self::LeaderFreeze,
        Self::LeaderFreeze,
        Self::StalledServer,
        Self::StalledLink,
        Self::FlappingLink,
        Self::FlappingLink,
        Self::FlappingLink,
        Self::StallThenKill,
        Self::DoubleCrash,
        Self::StalledDisk,
        Self::HangingDisk,
        Self::HangThenFreeze,
        Self::HangThenFreeze,
        Self::BlockedNode,
        Self::Shortage,
        Self::Impairment,
    ];

    /// The mixture of the other plans. The last two entries are only for plans with Java.
    const FIXED: [Self; 20] = [
        Self::Crash,
        Self::Crash,
        Self::Outage,
        Self::CrashInWrite,
        Self::CrashInWrite,
        Self::DiskError,
        Self::FullDisk,
        Self::Partition,
        Self::Isolation,
        Self::Pause,
        Self::ClockJump,
        Self::Reset,
        Self::Wipe,
        Self::UnnoticedIsolation,
        Self::UnnoticedIsolation,
        Self::Stop,
        Self::Mend,
        Self::Mend,
        Self::LostLog,
        Self::LostLog,
    ];
}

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
        let Some(mix) = self.plan.mix else {
            let kind = one_of(
                &mut self.random,
                &FaultKind::FIXED[..if self.plan.is_mixed { 20 } else { 18 }],
            );
            return self.strike(kind, one, other);
        };
        let kind = one_of(&mut self.random, &mix.faults.of(&FaultKind::ALL));
        if matches!(
            kind,
            FaultKind::Partition | FaultKind::Isolation | FaultKind::UnnoticedIsolation | FaultKind::Impairment
        ) {
            let ms = self.draw_duration_ms();
            self.at(ms, Event::Strike(FaultKind::Mend, one));
        }
        self.strike(kind, one, other)
    }

    /// Injects a fault into the server `one`, unless the fault is aimed at the leader.
    pub(super) fn strike(&mut self, kind: FaultKind, one: usize, other: usize) -> Outcome<()> {
        self.trace(one, || format!("fault: {kind:?}"));
        match kind {
            FaultKind::Crash => {
                let is_power_failure = self.random.once_in(2);
                self.down(one, is_power_failure);
                let delay = self.random.between(10, 4000);
                self.at(delay, Event::Start(one));
            }
            FaultKind::Outage => {
                for index in 0..self.servers.len() {
                    self.down(index, true);
                    let delay = self.random.between(10, 2000);
                    self.at(delay, Event::Start(index));
                }
            }
            FaultKind::CrashInWrite => self.fail_disk(one, Fault::Crash),
            FaultKind::DiskError => self.fail_disk(one, Fault::Error),
            FaultKind::FullDisk => {
                let disk = &self.servers[one].disk;
                disk.set_capacity(Some(disk.used_bytes() + self.random.below(2000)));
                let delay = self.random.between(100, 3000);
                self.at(delay, Event::Room(one));
            }
            FaultKind::Partition if one != other => {
                self.blocked.insert((one, other));
                if self.random.once_in(2) {
                    self.blocked.insert((other, one));
                }
            }
            FaultKind::Isolation => self.isolate(one),
            FaultKind::UnnoticedIsolation => {
                self.isolate(one);
                let side = self.side(one);
                for id in self.connections_of(side) {
                    self.cut_unnoticed(id, side);
                }
            }
            FaultKind::Pause => {
                let ms = self.random.between(100, 5000);
                self.freeze(one, ms);
            }
            FaultKind::ClockJump if self.random.once_in(2) => {
                let ms = self.random.between(100, 8000);
                self.jump(one, ms);
            }
            FaultKind::ClockJump => {
                // The wall clock jumps forward or back.
                let ms = i64::try_from(self.random.below(20_000)).unwrap_or(0);
                self.servers[one].wall_ahead += ms - 10_000;
            }
            FaultKind::Reset => self.cut_connections(one),
            FaultKind::Wipe if self.may_be_wiped(one) => {
                self.wipe(one);
                let delay = self.random.between(10, 3000);
                self.at(delay, Event::Start(one));
            }
            FaultKind::Stop => return self.end(one),
            // A server whose list of members is out of date may not know that the others can repair it.
            FaultKind::LostLog if self.is_dynamic() => {}
            FaultKind::LostLog => self.lose_log(one),
            FaultKind::LeaderChange => return self.change_leader(one),
            FaultKind::LeaderFreeze => {
                let ms = self.draw_duration_ms();
                self.freeze(self.newest_leader().unwrap_or(one), ms);
            }
            FaultKind::StalledServer => {
                let ms = self.draw_stall_ms();
                self.unlink(one, ms);
            }
            FaultKind::StalledLink => {
                if let Some(id) = self.servers[one].leader_link {
                    let ms = self.draw_stall_ms();
                    self.stall(id, ms);
                }
            }
            FaultKind::FlappingLink => {
                // One learner is enough: with more, the leader would lose its quorum.
                if !std::mem::replace(&mut self.has_flapping_link, true) {
                    let period_ms = self.random.between(500, 3000);
                    self.flap(one, period_ms);
                }
            }
            FaultKind::StallThenKill => self.stall_then_kill(None),
            FaultKind::DoubleCrash => self.stall_then_kill(Some(one)),
            FaultKind::StalledDisk => {
                let until = self.now + self.draw_stall_ms();
                self.servers[one].stalled_until = until.max(self.servers[one].stalled_until);
            }
            FaultKind::HangingDisk => {
                let ms = self.draw_duration_ms() + self.draw_duration_ms();
                self.stalls_end = self.stalls_end.max(self.now + ms);
                self.impair(one, Impairment::HangingDisk, ms);
            }
            FaultKind::HangThenFreeze => {
                let ms = self.random.below(500);
                self.at(ms, Event::Strike(FaultKind::LeaderFreeze, one));
                return self.strike(FaultKind::HangingDisk, one, other);
            }
            FaultKind::BlockedNode => {
                let ms = self.draw_duration_ms() + self.draw_duration_ms();
                self.block_node_thread(one, ms);
            }
            FaultKind::Shortage => {
                let ms = self.draw_duration_ms();
                // The leader learns of the end with the next ping.
                self.stalls_end = self.stalls_end.max(self.now + ms + 2 * TICK_MS);
                one_of(&mut self.random, &[Self::exhaust, Self::fill, Self::fill_memory])(self, one, ms);
            }
            FaultKind::Impairment => {
                use Impairment::{Deaf, HalfDeaf, Mute, Patchy, Refusing, SlowDisk, Swallowing};
                let impairment = one_of(
                    &mut self.random,
                    &[Deaf, HalfDeaf, Mute, Patchy, Refusing, Swallowing, SlowDisk(300)],
                );
                self.impair(one, impairment, 0);
            }
            FaultKind::Mend | FaultKind::Partition | FaultKind::Wipe => {
                self.blocked.clear();
                self.impaired = Impaired::default();
            }
        }
        Ok(())
    }

    /// Draws how long a fault lasts: up to somewhat longer than `syncLimit`.
    fn draw_duration_ms(&mut self) -> u64 {
        self.random.between(100, self.sync_limit_ms() + 3000)
    }

    /// Draws the duration of a fault that [`World::heal`] cannot end.
    fn draw_stall_ms(&mut self) -> u64 {
        let ms = self.draw_duration_ms();
        self.stalls_end = self.stalls_end.max(self.now + ms);
        ms
    }

    pub(super) fn freeze(&mut self, index: usize, ms: u64) {
        self.trace(index, || format!("freezes for {ms} ms"));
        self.note_silence(index, ms);
        let server = &mut self.servers[index];
        // Events wait for the end of an earlier pause. If this one ended sooner, later packets would overtake them.
        let added_ms = (self.now + ms).saturating_sub(server.paused_until.max(self.now));
        server.paused_until = server.paused_until.max(self.now + ms);
        // A real server measures no shorter pauses.
        if added_ms >= 1000 {
            server.paused_ms += added_ms;
        }
    }

    fn unlink(&mut self, index: usize, ms: u64) {
        self.trace(index, || format!("its links stall for {ms} ms"));
        self.note_silence(index, ms);
        let server = &mut self.servers[index];
        server.unlinked_until = server.unlinked_until.max(self.now + ms);
    }

    /// Kills the leader, and the server `also`, after a time in which the messages of the leader have not arrived.
    fn stall_then_kill(&mut self, also: Option<usize>) {
        let Some(leader) = self.newest_leader() else { return };
        let ms = self.random.between(1, 800);
        self.stalls_end = self.stalls_end.max(self.now + ms);
        self.unlink(leader, ms);
        for index in also.into_iter().chain([leader]) {
            self.at(ms, Event::Strike(FaultKind::Crash, index));
        }
    }

    pub(super) fn flap(&mut self, server: usize, period_ms: u64) {
        if let Some(id) = self.servers[server].leader_link {
            self.cut(id);
        }
        self.at(period_ms, Event::Flap { server, period_ms });
    }

    /// Moves a server's monotonic clock ahead.
    pub(super) fn jump(&mut self, index: usize, ms: u64) {
        self.note_noticed_fault();
        self.servers[index].clock_ahead += ms;
        self.servers[index].jumped_at = self.now;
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

    /// Returns whether the simulator may wipe a server's disk. The voters that hold the data must remain a quorum.
    pub(super) fn may_be_wiped(&self, index: usize) -> bool {
        let wiped = &self.servers[index];
        let config = self.newest_config();
        let holds_data = |sid| {
            let server = self.index_of(sid).map(|index| &self.servers[index]);
            server.is_some_and(|server| server.has_served && server.is_refilled && !server.private.has_damage)
        };
        if self.is_changing() {
            // Do not wipe any server during a membership change. Even a non-voter may be about to become a voter, and
            // may already count towards the new quorum.
            return false;
        }
        !config.is_participant(wiped.sid) || config.contains_quorum_where(|sid| sid != wiped.sid && holds_data(sid))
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
