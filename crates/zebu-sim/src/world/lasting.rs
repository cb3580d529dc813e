//! Partial failures of a minority of the voters, and the check that the others serve while the failures last (I15).

use zebu_proto::CreateMode;

use super::clients::{Request, State};
use super::*;

/// Longest time without an acknowledged write for each impaired server. A server that reaches only
/// some of the others can fail late in its attempt to lead, where only `initLimit` applies. The limit allows for three
/// such attempts.
const OUTAGE_MS_MAX: u64 = 3 * (INIT_TICKS + SYNC_TICKS) * TICK_MS;
/// Interval between the writes that test the service.
const PROBE_MS: u64 = 200;
/// Number of intervals in which a write must succeed. Together they are longer than `syncLimit`, so that the servers
/// notice the failure during the check.
const PROBES: u64 = SYNC_TICKS * TICK_MS / PROBE_MS + 3;

/// A way in which a running server is half broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impairment {
    /// The server sends, but receives nothing from other servers. Connections to it seem to open, as through a proxy.
    Deaf,
    /// Like `Deaf`, but the election port works.
    HalfDeaf,
    /// The server receives, but nothing that it sends to other servers arrives.
    Mute,
    /// Connections to the server's quorum port are refused.
    Refusing,
    /// Connections to the server's quorum port seem to open, but never reach the server.
    Swallowing,
    /// Each link to another server works, works in one direction, refuses connections or is down, at random.
    Patchy,
    /// Each write to the log or to an epoch file takes this many milliseconds longer.
    SlowDisk(u64),
    /// No write to the log or to an epoch file completes.
    HangingDisk,
    /// No write to an epoch file completes. The log is on another disk.
    HangingDataDir,
    /// The disk is nearly full.
    LowDisk,
    /// The reserve of the disk is used up, and writes to the log wait for room.
    ExhaustedDisk,
    /// Writes to the disk fail. The server ends, and is started again and again.
    FullDisk,
}

impl Impairment {
    /// Longest time without an acknowledged write if this is the only impairment.
    const fn outage_ms_max(self) -> u64 {
        match self {
            // The servers may need `syncLimit` to notice the fault, but must not sit out `initLimit`.
            Self::Mute | Self::HangingDisk | Self::HangingDataDir | Self::FullDisk => INIT_TICKS * TICK_MS,
            // The server keeps voting, and may fail more than once. All that may cost `initLimit` twice.
            Self::Deaf | Self::HalfDeaf | Self::Refusing | Self::Swallowing | Self::SlowDisk(_) => {
                2 * INIT_TICKS * TICK_MS
            }
            // A nearly full leader that is elected again waits for some seconds before its next handover.
            Self::Patchy | Self::LowDisk | Self::ExhaustedDisk => OUTAGE_MS_MAX,
        }
    }
}

/// The impairments that are in force. Pairs of servers are (sender, receiver).
#[derive(Default)]
pub(super) struct Impaired {
    /// Messages are lost, while the other direction of the same connection works.
    pub(super) one_way: BTreeSet<(usize, usize)>,
    /// Like `one_way`, except for election notifications.
    pub(super) votes_only: BTreeSet<(usize, usize)>,
    pub(super) refused: BTreeSet<(usize, usize)>,
    pub(super) swallowed: BTreeSet<(usize, usize)>,
    slow_ms: BTreeMap<usize, u64>,
    hangs_until: BTreeMap<usize, u64>,
}

impl Impaired {
    /// Returns whether messages between leader and learner are lost in this direction.
    pub(super) fn loses_packets(&self, pair: (usize, usize)) -> bool {
        self.one_way.contains(&pair) || self.votes_only.contains(&pair)
    }

    /// The additional time of each write to a server's disk.
    pub(super) fn slow_ms(&self, index: usize) -> u64 {
        self.slow_ms.get(&index).copied().unwrap_or(0)
    }

    /// The additional time of a write to an epoch file that begins at `now`.
    pub(super) fn epoch_ms(&self, index: usize, now: u64) -> u64 {
        self.slow_ms(index)
            + self
                .hangs_until
                .get(&index)
                .map_or(0, |until| until.saturating_sub(now))
    }
}

impl World {
    /// Impairs a server until the faults are healed. A hanging or nearly full disk recovers after `disk_ms`.
    pub(super) fn impair(&mut self, index: usize, impairment: Impairment, disk_ms: u64) {
        self.trace(index, || format!("is impaired: {impairment:?}"));
        let others = (0..self.servers.len()).filter(|other| *other != index);
        let inward = others.clone().map(|other| (other, index));
        let outward = others.map(|other| (index, other));
        let impaired = &mut self.impaired;
        match impairment {
            Impairment::Deaf => impaired.one_way.extend(inward),
            Impairment::HalfDeaf => impaired.votes_only.extend(inward),
            Impairment::Mute => impaired.one_way.extend(outward),
            Impairment::Refusing => impaired.refused.extend(inward),
            Impairment::Swallowing => impaired.swallowed.extend(inward),
            Impairment::Patchy => {
                for pair in inward.chain(outward) {
                    let broken = match self.random.below(8) {
                        0 => &mut impaired.one_way,
                        1 => &mut impaired.refused,
                        2 => &mut impaired.swallowed,
                        3 => &mut self.blocked,
                        _ => continue,
                    };
                    broken.insert(pair);
                }
            }
            Impairment::SlowDisk(ms) => {
                impaired.slow_ms.insert(index, ms);
            }
            Impairment::HangingDisk | Impairment::HangingDataDir => {
                impaired.hangs_until.insert(index, self.now + disk_ms);
                if impairment == Impairment::HangingDisk {
                    self.servers[index].stalled_until = self.now + disk_ms;
                }
            }
            Impairment::LowDisk => self.fill(index, disk_ms),
            Impairment::ExhaustedDisk => self.exhaust(index, disk_ms),
            Impairment::FullDisk => {
                let disk = &self.servers[index].disk;
                disk.set_capacity(Some(disk.used_bytes()));
            }
        }
    }

    /// Impairs a minority of a serving ensemble, and checks that the other voters accept writes.
    pub(super) fn check_lasting_faults(&mut self) -> Outcome<()> {
        // Let the messages arrive that the earlier faults have delayed.
        self.run_for(1000)?;
        self.run_until(RECOVERY_MS_MAX, Self::all_serve)?;
        let minority = self.choose_minority();
        let healthy: Vec<usize> = (0..self.plan.voters)
            .filter(|index| !minority.contains(index))
            .collect();
        let faults = self.choose_faults(&minority);
        let limit_ms = match faults[..] {
            [(index, _)] if self.random.once_in(4) => {
                self.down(index, false);
                self.servers[index].private.must_be_java = true;
                self.start(index)?;
                self.run_until(RECOVERY_MS_MAX, Self::all_serve)?;
                OUTAGE_MS_MAX
            }
            [(_, impairment)] => impairment.outage_ms_max(),
            _ => OUTAGE_MS_MAX * minority.len() as u64,
        };
        let disk_ms = limit_ms + 2 * PROBES * PROBE_MS;
        for (index, impairment) in &faults {
            self.impair(*index, *impairment, disk_ms);
        }
        self.provoke_election()?;
        let checked = self.check_service(&healthy, limit_ms);
        checked.map_err(|violation| room::because(&format!("impaired by index: {faults:?}"), violation))?;
        // The time for the recovery begins when the disks have completed their writes.
        let hangs_ms = self
            .impaired
            .hangs_until
            .values()
            .max()
            .map_or(0, |until| until.saturating_sub(self.now));
        let slow_ms = std::mem::take(&mut self.impaired.slow_ms).into_values().max();
        self.run_for(hangs_ms + slow_ms.unwrap_or(0))
    }

    /// Prefers the servers that matter most: the leader, and the voter that wins a tie.
    fn choose_minority(&mut self) -> BTreeSet<usize> {
        let voters = self.plan.voters;
        let choose = |_| match self.random.below(3) {
            0 => (0..voters).find(|index| self.leads(*index)),
            1 => (0..voters).rfind(|index| !self.leads(*index)),
            _ => usize::try_from(self.random.below(voters as u64)).ok(),
        };
        (0..(voters - 1) / 2).filter_map(choose).collect()
    }

    fn choose_faults(&mut self, minority: &BTreeSet<usize>) -> Vec<(usize, Impairment)> {
        let mut faults = Vec::new();
        for index in minority {
            for _ in 0..=u8::from(self.random.once_in(3)) {
                faults.push((*index, self.choose_impairment()));
            }
        }
        faults
    }

    fn choose_impairment(&mut self) -> Impairment {
        match self.random.below(14) {
            0 => Impairment::Deaf,
            1 => Impairment::Mute,
            2 => Impairment::Refusing,
            3 => Impairment::Swallowing,
            4 => Impairment::SlowDisk(self.random.between(50, 3000)),
            5 => Impairment::HangingDisk,
            6 => Impairment::HangingDataDir,
            7 => Impairment::LowDisk,
            8 => Impairment::FullDisk,
            9 => Impairment::ExhaustedDisk,
            10 => Impairment::HalfDeaf,
            _ => Impairment::Patchy,
        }
    }

    /// Usually restarts the leader or breaks its connections, because many impairments matter only in an election.
    fn provoke_election(&mut self) -> Outcome<()> {
        if self.random.once_in(4) {
            return Ok(());
        }
        if self.random.once_in(3) {
            let delay = self.random.below(PROBES * PROBE_MS);
            self.run_for(delay)?;
        }
        let Some(leader) = (0..self.plan.voters).find(|index| self.leads(*index)) else {
            return Ok(());
        };
        if self.random.once_in(2) {
            self.down(leader, false);
            let delay = self.random.between(10, 300);
            self.run_for(delay)?;
            return self.start(leader);
        }
        for id in self.connections_of(self.side(leader)) {
            self.cut(id);
        }
        Ok(())
    }

    /// Writes through each of `servers` for a while. Fails if none of them acknowledges a write for `limit_ms`.
    pub(super) fn check_service(&mut self, servers: &[usize], limit_ms: u64) -> Outcome<()> {
        let clients: Vec<usize> = servers.iter().map(|index| self.add_client_at(*index, 60_000)).collect();
        let (mut written_at, mut successes) = (self.now, 0);
        while successes < PROBES {
            for client in &clients {
                self.probe(*client);
            }
            self.run_for(PROBE_MS)?;
            let outage_ms = self.now - written_at;
            if outage_ms > limit_ms {
                let state = self.describe();
                return Err(self.violation(format!(
                    "a healthy quorum accepts no write for {limit_ms} ms (I15): {state}"
                )));
            }
            self.report.outage_ms = self.report.outage_ms.max(outage_ms);
            let results = clients
                .iter()
                .flat_map(|client| std::mem::take(&mut self.clients[*client].results));
            let written = results.filter(|(xid, error)| xid.0 > 0 && *error == 0).count();
            if written > 0 {
                written_at = self.now;
                successes += 1;
            }
        }
        Ok(())
    }

    fn probe(&mut self, number: usize) {
        let client = &self.clients[number];
        if matches!(client.state, State::Open(_)) && !client.waits() {
            self.serial += 1;
            let (path, data) = (format!("/p{}", self.serial), self.random.next().to_be_bytes());
            self.ask(number, vec![Request::create(&path, CreateMode::Persistent, &data)]);
        }
    }
}
