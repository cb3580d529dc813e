//! Disks, links and clients on virtual time, around one [`Gathering`].

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

use zebu_proto::{SessionId, Zxid};

use crate::gathering::{Gathering, WRITERS_MAX, Writes};

pub(super) const US: u64 = 1000;
pub(super) const MS: u64 = 1000 * US;
/// The time that each reply takes to send, one after the other.
const REPLY_NS: u64 = 15 * US;
/// The length of the warm-up and of the measurement, in syncs and round trips of the last server.
const WARM_UP_ROUNDS: u64 = 60;
const MEASURED_ROUNDS: u64 = 200;

/// A voter. It begins a sync as soon as it has a transaction and its disk is free.
#[derive(Clone, Copy)]
pub(super) struct Server {
    pub(super) sync_ns: u64,
    /// The round trip to the first server, which leads.
    pub(super) link_ns: u64,
}

#[derive(Clone, Copy)]
pub(super) enum Habit {
    /// Keeps `depth` writes in flight. A reply is followed by a write after about `think_ns`.
    Waits { depth: usize, think_ns: u64 },
    /// Like `Waits` with one write, but pauses for 20 ms after so many writes.
    Bursts(u64),
    /// Writes at random times, this far apart on average.
    Arrives(u64),
    /// Like `Arrives`, with a new session for each write.
    Visits(u64),
}

/// What happened after the warm-up.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// The syncs of the last server.
    pub(super) syncs: u64,
    /// The batches that were kept open, and the longest time for which one was.
    pub(super) waits: u64,
    pub(super) longest_wait_ns: u64,
    /// For each client, the time from the arrival of each write to its commit.
    pub(super) latencies: Vec<Vec<u64>>,
}

impl Counts {
    pub(super) fn writes(&self, clients: impl core::slice::SliceIndex<[Vec<u64>], Output = [Vec<u64>]>) -> u64 {
        self.latencies[clients].iter().flatten().count() as u64
    }

    pub(super) fn percentile(&self, first_client: usize, percent: usize) -> u64 {
        let mut all = self.latencies[first_client..].concat();
        all.sort_unstable();
        all[all.len() * percent / 100]
    }
}

enum Event {
    Write(usize),
    Proposed(usize, i64),
    Synced(usize),
    Acknowledged(usize, i64),
    Deadline,
}

#[derive(Clone, Default)]
struct Log {
    received: i64,
    syncing: Option<i64>,
    synced: i64,
    acknowledged: i64,
}

struct Model<'a> {
    servers: &'a [Server],
    clients: &'a [Habit],
    gathering: Gathering,
    is_patient: bool,
    events: BTreeMap<(u64, u64), Event>,
    serial: u64,
    random: u64,
    now: u64,
    warm_at: u64,
    logs: Vec<Log>,
    /// The client and the arrival of each write that is not committed.
    in_flight: VecDeque<(usize, u64)>,
    sent: Vec<u64>,
    prepared: i64,
    closed: i64,
    committed: i64,
    waits_since: Option<u64>,
    replies_until: u64,
    counts: Counts,
}

/// Runs the model without waiting batches, and with them. Clients are spread evenly over the servers.
pub(super) fn compare(servers: &[Server], clients: &[Habit]) -> [Counts; 2] {
    compare_for(MEASURED_ROUNDS, servers, clients)
}

/// Like [`compare`], with a measurement of so many rounds.
pub(super) fn compare_for(rounds: u64, servers: &[Server], clients: &[Habit]) -> [Counts; 2] {
    let last = servers[servers.len() - 1];
    let round_ns = last.sync_ns + last.link_ns;
    [false, true].map(|is_patient| {
        let model = Model {
            servers,
            clients,
            gathering: Gathering::new(None),
            is_patient,
            events: BTreeMap::new(),
            serial: 0,
            random: 1,
            now: 0,
            warm_at: WARM_UP_ROUNDS * round_ns,
            logs: vec![Log::default(); servers.len()],
            in_flight: VecDeque::new(),
            sent: vec![0; clients.len()],
            prepared: 0,
            closed: 0,
            committed: 0,
            waits_since: None,
            replies_until: 0,
            counts: Counts {
                latencies: vec![Vec::new(); clients.len()],
                ..Counts::default()
            },
        };
        model.run((WARM_UP_ROUNDS + rounds) * round_ns)
    })
}

impl Model<'_> {
    fn run(mut self, end: u64) -> Counts {
        for (client, habit) in self.clients.iter().enumerate() {
            let start = self.below(3 * MS);
            let depth = if let Habit::Waits { depth, .. } = habit {
                *depth
            } else {
                1
            };
            (0..depth).for_each(|_| self.after(start, Event::Write(client)));
        }
        while self.now < end {
            let ((now, _), event) = self.events.pop_first().expect("the load never stalls");
            self.now = now;
            self.handle(&event);
            if let Event::Acknowledged(server, _) = event {
                self.commit(server);
            }
            self.turn();
        }
        assert!(self.gathering.writers.len() <= WRITERS_MAX);
        self.counts
    }

    fn after(&mut self, delay_ns: u64, event: Event) {
        self.serial += 1;
        self.events.insert((self.now + delay_ns, self.serial), event);
    }

    fn below(&mut self, end: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 32) % end.max(1)
    }

    /// Returns a time between 90 and 110 % of `time_ns`.
    fn about(&mut self, time_ns: u64) -> u64 {
        time_ns * 9 / 10 + self.below(time_ns / 5)
    }

    /// Returns the time to the next of independent events: each short step has the same small chance of one.
    fn until_next(&mut self, mean_ns: u64) -> u64 {
        let steps = (1..).find(|_| self.below(64) == 0).unwrap();
        steps * mean_ns / 64
    }

    fn handle(&mut self, event: &Event) {
        match *event {
            Event::Write(client) => self.write(client),
            Event::Proposed(server, last) => self.logs[server].received = last,
            Event::Synced(server) => {
                let log = &mut self.logs[server];
                log.synced = log.syncing.take().unwrap();
                let acknowledged = Event::Acknowledged(server, log.synced);
                self.after(self.servers[server].link_ns / 2, acknowledged);
            }
            Event::Acknowledged(server, last) => self.logs[server].acknowledged = last,
            Event::Deadline => {}
        }
    }

    fn write(&mut self, client: usize) {
        self.prepared += 1;
        self.sent[client] += 1;
        self.in_flight.push_back((client, self.now));
        let session = match self.clients[client] {
            Habit::Visits(_) => -self.prepared,
            Habit::Waits { .. } | Habit::Bursts(_) | Habit::Arrives(_) => i64::try_from(client).unwrap(),
        };
        self.gathering.add(Writes {
            session: SessionId(session),
            count: 1,
            last: Zxid(self.prepared),
            received_ns: self.now,
        });
        if let Habit::Arrives(mean_ns) | Habit::Visits(mean_ns) = self.clients[client] {
            let pause_ns = self.until_next(mean_ns);
            self.after(pause_ns, Event::Write(client));
        }
    }

    fn turn(&mut self) {
        let is_early = self.servers.len() == 1 && self.committed < self.closed;
        let txns = if is_early { 0 } else { self.prepared - self.closed };
        self.gathering.decide(usize::try_from(txns).unwrap(), self.now);
        if let Some(until_ns) = self.gathering.until_ns() {
            self.waits_since.get_or_insert(self.now);
            self.events.insert((until_ns, 0), Event::Deadline);
        } else if txns > 0 {
            self.close();
        }
        for (server, Server { sync_ns, .. }) in self.servers.iter().enumerate() {
            let log = &mut self.logs[server];
            if log.syncing.is_none() && log.received > log.synced {
                log.syncing = Some(log.received);
                self.counts.syncs += u64::from(self.now >= self.warm_at && server == self.servers.len() - 1);
                let sync_ns = self.about(*sync_ns);
                self.after(sync_ns, Event::Synced(server));
            }
        }
    }

    fn close(&mut self) {
        if let Some(since) = self.waits_since.take().filter(|since| *since >= self.warm_at) {
            self.counts.waits += 1;
            self.counts.longest_wait_ns = self.counts.longest_wait_ns.max(self.now - since);
        }
        self.closed = self.prepared;
        self.gathering.close(Zxid(self.closed), self.now);
        for (server, Server { link_ns, .. }) in self.servers.iter().enumerate() {
            self.after(link_ns / 2, Event::Proposed(server, self.closed));
        }
    }

    /// Commits what the acknowledgement of `server` completes.
    fn commit(&mut self, server: usize) {
        let mut acknowledged = Vec::from_iter(self.logs.iter().map(|log| log.acknowledged));
        acknowledged.sort_unstable();
        let committed = acknowledged[acknowledged.len() / 2];
        if self.is_patient && committed > self.committed {
            self.gathering.set_link(Some(self.servers[server].link_ns));
        }
        self.gathering.commit(Zxid(committed), self.now);
        for _ in core::mem::replace(&mut self.committed, committed)..committed {
            let (client, arrived) = self.in_flight.pop_front().unwrap();
            if self.now >= self.warm_at {
                self.counts.latencies[client].push(self.now - arrived);
            }
            self.replies_until = self.replies_until.max(self.now) + REPLY_NS;
            let think_ns = match self.clients[client] {
                Habit::Waits { think_ns, .. } => think_ns,
                Habit::Bursts(length) if self.sent[client].is_multiple_of(length) => 20 * MS,
                Habit::Bursts(_) => 100 * US,
                Habit::Arrives(_) | Habit::Visits(_) => continue,
            };
            let away_ns = self.about(think_ns) + self.servers[client % self.servers.len()].link_ns;
            self.after(self.replies_until - self.now + away_ns, Event::Write(client));
        }
    }
}
