//! The simulated servers and their disks, the clients, the network between them, and the event queue.

mod clients;
mod damage;
pub mod directories;
mod disasters;
mod early_elections;
mod election;
mod evictions;
mod faults;
mod habits;
mod holding;
mod identity;
mod implementation;
mod keeper;
mod lasting;
mod life;
mod lifetimes;
mod membership;
mod one_holder;
mod queue;
mod quorum;
mod requests;
mod room;
mod script;
mod server;
mod sockets;
mod threads;
mod turn;
mod watchdog;
mod wrong;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use zebu_member::{LogLimit, Route};
use zebu_node::{Arena, ConnId};
use zebu_proto::quorum::{ConfigVersion, QuorumConfig};
use zebu_proto::{Epoch, Sid, Zxid};
use zebu_store::StoreError;
use zebu_store::sim_disk::{Random, SimDisk};
use zebu_zab::{LearnerId, LogRead};

use self::clients::Client;
pub use self::damage::Harm;
use self::early_elections::EarlyElections;
pub(crate) use self::faults::FaultKind;
pub(crate) use self::habits::Habit;
use self::implementation::Private;
use self::lasting::Impaired;
pub use self::lasting::Impairment;
use self::lifetimes::Lifetimes;
use self::one_holder::{Reign, Source};
use self::queue::Queue;
use self::quorum::{Link, Parcel};
use self::room::Room;
pub use self::script::{Ensemble, Op, Part};
use self::server::Server;
use self::sockets::{Line, ToServer};
use crate::checker::{Checker, Durable};
use crate::server::{Driver, Kept, Packet, Process, fingerprint, load};
use crate::socket::ToClient;
use crate::{Bug, Plan, Report, Violation};

/// `tickTime`.
const TICK_MS: u64 = 200;
/// `initLimit`.
const INIT_TICKS: u64 = 20;
/// `syncLimit`.
pub(crate) const SYNC_TICKS: u64 = 10;
/// Maximum interval between a server's election notifications while it is looking for a leader.
const REPEAT_MS_MAX: u64 = 2000;
/// Time limit for a fault-free ensemble to start serving clients, in virtual milliseconds (invariant I9). It is long
/// enough to detect dead connections and then hold an election, even if a few votes have to be resent.
const RECOVERY_MS_MAX: u64 = (INIT_TICKS + SYNC_TICKS) * TICK_MS + 3 * REPEAT_MS_MAX;
/// `observerMasterPort` on servers that accept observers.
const OBSERVER_MASTER_PORT: u16 = 2191;

type Outcome<T> = Result<T, Violation>;

/// State of the election connection from one server to another, as `(last_notification, is_connected)`. The last
/// notification is kept so that it can be resent after a reconnect.
type ElectionLink = (Option<Rc<[u8]>>, bool);

/// Identifies one run of a server's process. The same server gets a different value after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Side {
    server: usize,
    generation: u64,
}

enum Event {
    Start(usize),
    Wake(Side),
    Flush(Side),
    DiskProbed(Side),
    /// A process writes its identity in the background.
    SaveIdentity(Side),
    Notify {
        from: usize,
        to: usize,
        notification: Rc<[u8]>,
    },
    Unreachable {
        at: usize,
        sid: Sid,
    },
    Dial {
        from: Side,
        connection: u64,
        routes: Vec<Route>,
        tries_left: u32,
    },
    /// A message arrives on a connection between a leader and a learner. The flag is `true` if the leader is the
    /// receiver.
    Deliver(LearnerId, bool, Parcel),
    /// A process notices that the peer on a connection has closed its end or no longer exists.
    Lost(LearnerId, Side),
    /// Part of the log has been read.
    ReadLog(Side, LogRead, LogLimit),
    /// A leader sends its tree to a learner late, after `NEWLEADER` ([`Bug::NewLeaderBeforeTree`]).
    SendTree(Side, LearnerId),
    /// A piece of a tree has been read.
    Piece(LearnerId),
    /// A process looks for connections whose deadlines have passed.
    Watchdog {
        side: Side,
        interval_ms: u64,
    },
    /// A server processes its input.
    Turn(Side),
    /// A message between a client and a server. Messages to clients include the server's epoch.
    ClientSends(ConnId, ToServer),
    ServerSends(ConnId, Option<Epoch>, ToClient),
    /// A client checks whether it has work to do.
    Client(usize),
    Request,
    Fault,
    /// A later part of a fault strikes a server.
    Strike(FaultKind, usize),
    /// An operator picks a session to end.
    Evict,
    /// A server gets the operator's request.
    EndSession(evictions::Request),
    /// The link of a learner is reset, and again after each period.
    Flap {
        server: usize,
        period_ms: u64,
    },
    /// An operator changes the ensemble's membership.
    Change,
    /// A full disk has free space again.
    Room(usize),
    /// Some servers' disks become nearly full.
    LowDisks,
    /// A server measures the free space on its disk.
    Measure(usize),
}

/// A simulated ensemble with its clients and network.
pub(crate) struct World {
    random: Random,
    plan: Plan,
    now: u64,
    serial: u64,
    queue: Queue<Event>,
    /// Memory for decoded messages between servers.
    arena: Arena,
    servers: Vec<Server>,
    /// The newest configuration that has taken effect.
    config: Arc<QuorumConfig>,
    /// The versions of all configurations that have taken effect.
    configs: BTreeSet<ConfigVersion>,
    /// Number of steps left until a scheduled power failure interrupts the saving of an ensemble configuration. `None`
    /// if no power failure is scheduled.
    crash_in: Option<u64>,
    /// The connections between learners and the servers they follow.
    conns: BTreeMap<LearnerId, Link>,
    /// The (sender, receiver) pairs for which the network drops all messages.
    blocked: BTreeSet<(usize, usize)>,
    impaired: Impaired,
    /// The additional delay of each message between servers.
    link_ms: u64,
    /// When the servers have last looked for quiet connections.
    swept_at: u64,
    /// The election connections, keyed by (sender, receiver).
    links: BTreeMap<(usize, usize), ElectionLink>,
    clients: Vec<Client>,
    /// Client connections.
    lines: BTreeMap<ConnId, Line>,
    /// The server index and wall-clock time of every startup so far. Used to ensure that no server starts twice with
    /// the same timestamp, which would make it reuse session ids.
    started_at: BTreeSet<(usize, i64)>,
    /// The last xid used for a simulated operator's request. Such requests have no client connection.
    operator_xid: i32,
    /// The time at which the ensemble recovered from the faults, with all servers serving clients again. `None` until
    /// then.
    steady_since: Option<u64>,
    room: Room,
    reigns: BTreeMap<Epoch, Reign>,
    lifetimes: Lifetimes,
    early: EarlyElections,
    evictions: evictions::Evictions,
    /// The end of the last stall that the swarm has injected.
    stalls_end: u64,
    has_flapping_link: bool,
    /// The handshakes for which leaders have taken a zxid after the end of their counter.
    late_handshakes: u32,
    /// Number of calls into members so far.
    acts: u64,
    checker: Checker,
    /// The checker knows one history from its beginning. It is left out where servers start with prepared directories.
    is_checked: bool,
    report: Report,
    is_healed: bool,
    /// Whether clients are still sending requests.
    has_clients: bool,
    /// Whether leaders sometimes instruct a learner to truncate its log to the start of an epoch (zxid counter 0), as
    /// Java leaders do. No transaction has that zxid, but learners must still handle the request.
    cuts_at_epoch_starts: bool,
    /// Whether followers acknowledge each transaction individually during synchronization, before they acknowledge
    /// `NEWLEADER`. Some Java releases do this.
    acknowledges_early: bool,
    /// Whether leaders send commits to followers that are not serving clients yet, as Java leaders do.
    commits_early: bool,
    /// Whether election notifications may be lost, duplicated and delayed.
    loses_notifications: bool,
    /// A scheduled connection failure: the learner's index, and how many more packets it receives from the leader
    /// before the connection breaks.
    cut_after: Option<(usize, u64)>,
}

impl World {
    pub(crate) fn new(seed: u64, plan: Plan) -> Self {
        let mut random = Random::new(seed);
        let count = plan.voters + plan.observers;
        let mut config = QuorumConfig::default();
        for number in 1..=count {
            let role = if number > plan.voters { ":observer" } else { "" };
            let line = format!("127.0.0.1:{}:{}{role}", 2000 + number, 3000 + number);
            config
                .add(&format!("server.{number}"), &line)
                .unwrap_or_else(|error| panic!("{line}: {error}"));
        }
        add_groups(&mut config, plan.groups);
        let config = Arc::new(config);
        let servers = (1..=count + plan.strangers)
            .map(|number| Sid(i64::try_from(number).unwrap_or(i64::MAX)))
            .map(|sid| {
                let list = match config.members.contains_key(&sid) {
                    true => config.clone(),
                    false => membership::joiners_config(&config, sid),
                };
                Server::new(sid, SimDisk::new(random.next()), Kept::new(list))
            })
            .collect();
        let mut world = Self {
            random,
            plan,
            now: 1000,
            serial: 0,
            queue: Queue::new(),
            arena: Arena::default(),
            servers,
            config,
            configs: BTreeSet::new(),
            crash_in: None,
            conns: BTreeMap::new(),
            blocked: BTreeSet::new(),
            impaired: Impaired::default(),
            link_ms: plan.mix.map_or(0, |mix| mix.link_ms),
            swept_at: 0,
            links: BTreeMap::new(),
            clients: Vec::new(),
            lines: BTreeMap::new(),
            started_at: BTreeSet::new(),
            operator_xid: 0,
            steady_since: None,
            room: Room::default(),
            reigns: BTreeMap::new(),
            lifetimes: Lifetimes::default(),
            early: EarlyElections::default(),
            evictions: evictions::Evictions::default(),
            stalls_end: 0,
            has_flapping_link: false,
            late_handshakes: 0,
            acts: 0,
            checker: Checker::default(),
            is_checked: true,
            report: Report::default(),
            is_healed: false,
            has_clients: true,
            cuts_at_epoch_starts: false,
            acknowledges_early: false,
            // Followers must work whether or not they receive commits before they start serving clients. To test both
            // cases, leaders send these early commits only in runs with an odd seed.
            commits_early: seed % 2 == 1,
            loses_notifications: false,
            cut_after: None,
        };
        for server in 0..world.servers.len() {
            let delay = world.random.below(500);
            world.at(delay, Event::Start(server));
        }
        for number in 0..plan.clients {
            world.add_client(None);
            world.clients[number].acts_alone = true;
            if let Some(mix) = plan.mix {
                world.draw_habits(number, mix);
            }
        }
        world.at(500, Event::Request);
        let calm_ms = plan.mix.map_or(0, |_| world.random.below(plan.faulty_ms / 3));
        world.at(1000 + calm_ms, Event::Fault);
        if plan.mix.is_some_and(|mix| mix.ends_sessions) {
            world.at(1000, Event::Evict);
        }
        if plan.change_ms_max.is_some() {
            world.at(1500, Event::Change);
        }
        if plan.low_disk_ms_max.is_some() {
            world.at(2000, Event::LowDisks);
        }
        world
    }

    /// Injects faults for a while. Then checks that all servers reach the same state and serve clients.
    pub(crate) fn run(mut self) -> Outcome<Report> {
        let end = self.now + self.plan.faulty_ms;
        while self.now < end {
            self.step()?;
        }
        if self.plan.has_lasting_faults {
            self.heal_and_wait()?;
            self.check_lasting_faults()?;
        }
        self.recover()
    }

    /// Stops all faults, and checks that all servers serve clients in time.
    fn heal_and_wait(&mut self) -> Outcome<()> {
        self.heal();
        let awake = self
            .servers
            .iter()
            .map(|server| {
                server
                    .paused_until
                    .max(server.busy_until)
                    .max(server.exhausted_until)
                    .max(server.lacks_memory_until)
            })
            .fold(self.stalls_end, u64::max);
        while self.now < awake {
            self.step()?;
        }
        let healed_at = self.now;
        // `RECOVERY_MS_MAX` includes the default `syncLimit`.
        let longer_ms = self.sync_limit_ms().saturating_sub(SYNC_TICKS * TICK_MS);
        let end = healed_at + RECOVERY_MS_MAX / 2;
        self.run_until(RECOVERY_MS_MAX + longer_ms, |world| {
            world.all_serve()
                || world.member_that_needs_operator().is_some()
                || world.plan.has_damage && world.now > end
        })?;
        if let Some(index) = self.member_that_needs_operator() {
            self.wipe(index);
            self.at(0, Event::Start(index));
            return self.heal_and_wait();
        }
        if !self.all_serve() {
            self.accept_loss_beside_empty_voter()?;
            let left_ms = (healed_at + RECOVERY_MS_MAX + longer_ms).saturating_sub(self.now);
            self.run_until(left_ms, Self::all_serve)?;
        }
        self.report.recovery_ms = self.now - healed_at;
        Ok(())
    }

    /// Stops all faults. Checks that all servers serve clients and have the same state in memory and on disk.
    fn recover(&mut self) -> Outcome<Report> {
        self.heal_and_wait()?;
        if self.plan.low_disk_ms_max.is_some() {
            self.check_room()?;
        }
        self.take_strangers_away();
        self.steady_since = Some(self.now);
        // Continue for a while without faults.
        let quiet = self.now + 2000;
        while self.now < quiet {
            self.step()?;
        }
        self.has_clients = false;
        self.run_until(RECOVERY_MS_MAX, Self::is_at_rest)?;
        self.report.committed = self.checker.committed().len() as u64;
        self.report.acknowledged = self.checker.acknowledged();
        self.check_end()?;
        Ok(self.report)
    }

    fn run_for(&mut self, ms: u64) -> Outcome<()> {
        let end = self.now + ms;
        while self.queue.first().is_some_and(|(at, _)| at <= end) {
            self.step()?;
        }
        self.now = end;
        Ok(())
    }

    /// Runs until a condition holds. Returns a violation if this takes longer than `ms_max`.
    fn run_until(&mut self, ms_max: u64, is_so: impl Fn(&Self) -> bool) -> Outcome<()> {
        // Allow extra time for a leader to send its tree to a learner: up to 50 chunks, at an average of `piece_ms_max
        // / 2` milliseconds each.
        let deadline = self.now + ms_max + 50 / 2 * self.plan.piece_ms_max;
        while !is_so(self) {
            if self.now > deadline {
                return Err(self.violation(format!("no progress without faults (I9): {}", self.describe())));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Checks that all servers have the whole history in memory and on disk.
    fn check_end(&mut self) -> Outcome<()> {
        let refused = self.checker.refused_writes_had_no_effect();
        let checked = refused.and_then(|()| self.checker.refused_sessions_were_ending());
        let checked = checked.and_then(|()| self.checker.clients_saw_their_earlier_writes());
        let checked = checked.and_then(|()| self.checker.no_write_was_late());
        let checked = checked.and_then(|()| self.checker.writes_kept_their_order());
        checked.map_err(|what| self.violation(what))?;
        let wanted = |index: &usize| self.is_wanted(&self.servers[*index]);
        for index in (0..self.servers.len()).filter(wanted).collect::<Vec<_>>() {
            let sid = self.servers[index].sid;
            let expected = self.checker.state();
            let Kept { committed, next } = self.servers[index].kept.borrow().clone();
            // Check that the server has discarded any proposed configuration that never took effect. Only proposals
            // newer than the committed configuration matter. A power failure may leave an older one on disk, but the
            // server no longer uses it.
            let lost = next.map(|next| next.version).filter(|next| *next > committed.version);
            if let Some(lost) = lost.filter(|lost| !self.configs.contains(lost)) {
                return Err(self.violation(format!("server {sid} relies on list {lost}, which was lost (I10)")));
            }
            let Some(process) = &self.servers[index].process else {
                continue;
            };
            let live = (process.tree().last_zxid(), fingerprint(process.tree()));
            let is_on_disk = process.is_logged();
            let loaded = load(&process.machine.store);
            if (self.checker.last_txn(live.0), live.1) != expected {
                let what = format!("server {sid} ends with {live:x?}, and not with {expected:x?} (I3)");
                return Err(self.violation(what));
            }
            match loaded.map(|(tree, ..)| (tree.last_zxid(), fingerprint(&tree))) {
                Ok(loaded) if loaded == live || !is_on_disk => {}
                Ok(loaded) => {
                    let what = format!("server {sid}: on disk is {loaded:x?}, and in memory {live:x?} (I11)");
                    return Err(self.violation(what));
                }
                Err(error) => return Err(self.violation(format!("server {sid}: {error} (I11)"))),
            }
        }
        Ok(())
    }

    const fn sync_limit_ms(&self) -> u64 {
        self.plan.sync_ticks * TICK_MS
    }

    const fn has(&self, bug: Bug) -> bool {
        match self.plan.bug {
            Some(present) => present as u8 == bug as u8,
            None => false,
        }
    }

    fn violation(&self, what: String) -> Violation {
        if self.plan.is_traced {
            println!("{:>7} violation: {what}", self.now);
        }
        Violation {
            what,
            at_ms: Some(self.now),
            is_panic: false,
        }
    }

    fn describe(&self) -> String {
        let mut text = String::new();
        for server in &self.servers {
            let state = server.process.as_ref().map_or_else(
                || "down".to_owned(),
                |process| {
                    let (serving, last) = (process.machine.serving, process.tree().last_zxid());
                    let Driver::Member(member) = &process.driver else {
                        return format!("standalone at {last}");
                    };
                    let (state, members) = (member.peer().state(), membership::describe(member.peer().members()));
                    format!("{state:?} serving {serving:?} at {last} with {members}")
                },
            );
            text += &format!("[{}: {state}] ", server.sid);
        }
        text
    }

    /// Returns whether all servers are serving clients in the same epoch and all dead connections have been detected. A
    /// server that is shutting down does not count as serving, because it is about to disrupt the ensemble by
    /// restarting.
    fn all_serve(&self) -> bool {
        let mut epochs = self
            .servers
            .iter()
            .filter(|server| self.is_wanted(server))
            .map(|server| server.process.as_ref().filter(|process| process.ends_by.is_none()))
            .map(|process| process.filter(|process| !process.driver.is_handing_over()))
            .map(|process| process.and_then(|process| process.machine.serving));
        epochs
            .next()
            .flatten()
            .is_some_and(|first| epochs.all(|epoch| epoch == Some(first)))
            && self
                .servers
                .iter()
                .filter(|server| self.is_wanted(server))
                .filter_map(|server| server.leader_link)
                .all(|conn| self.is_whole(conn))
            && self.is_settled()
    }

    /// Returns whether there are no unanswered requests and no messages in transit.
    fn is_at_rest(&self) -> bool {
        let last = self.checker.committed().last().copied().unwrap_or(Zxid::ZERO);
        self.all_serve()
            && self.servers.iter().all(|server| {
                !self.is_wanted(server)
                    || server
                        .process
                        .as_ref()
                        .is_some_and(|process| process.is_at_rest() && process.tree().last_zxid() >= last)
            })
            && self.clients.iter().all(|client| !client.waits())
    }

    fn trace(&self, index: usize, what: impl FnOnce() -> String) {
        if self.plan.is_traced {
            println!("{:>7} {} {}", self.now, self.servers[index].sid, what());
        }
    }

    fn at(&mut self, delay_ms: u64, event: Event) {
        self.serial += 1;
        self.queue.insert(self.now + delay_ms, self.serial, event);
    }

    fn step(&mut self) -> Outcome<()> {
        let Some((time, serial, event)) = self.queue.pop() else {
            self.now += 1000;
            return Ok(());
        };
        self.now = self.now.max(time);
        self.check_lifetimes().map_err(|what| self.violation(what))?;
        self.sweep_lines()?;
        if let Some(server) = self.handler(&event) {
            let server = &self.servers[server];
            let held_until = server.paused_until.max(match event {
                Event::Watchdog { .. } if !self.has(Bug::DeadlinesAwaitNodeThread) => 0,
                Event::ClientSends(..) => server.locked_until,
                _ => server.busy_until,
            });
            if held_until > self.now {
                // The server is paused or busy, so postpone the event. Reuse the event's serial number, so that
                // messages on the same connection stay in order.
                self.queue.insert(held_until, serial, event);
                return Ok(());
            }
        }
        self.checker.set_time(self.now);
        self.handle(event)
    }

    /// Returns the server whose process must handle an event.
    fn handler(&self, event: &Event) -> Option<usize> {
        match event {
            Event::Start(_)
            | Event::Request
            | Event::Fault
            | Event::Evict
            | Event::Strike(..)
            | Event::Flap { .. }
            | Event::Change
            | Event::Room(_)
            | Event::LowDisks
            | Event::Client(_)
            | Event::ServerSends(..) => None,
            Event::Turn(side)
            | Event::Wake(side)
            | Event::Flush(side)
            | Event::DiskProbed(side)
            | Event::SaveIdentity(side)
            | Event::SendTree(side, _)
            | Event::ReadLog(side, ..)
            | Event::Lost(_, side)
            | Event::Watchdog { side, .. }
            | Event::Dial { from: side, .. } => Some(side.server),
            Event::Piece(id) => self.conns.get(id).map(|link| link.leader.server),
            Event::ClientSends(conn, _) => self.lines.get(conn).map(|line| line.server.server),
            Event::EndSession(request) => Some(request.side.server),
            Event::Notify { to, .. } => Some(*to),
            Event::Unreachable { at, .. } | Event::Measure(at) => Some(*at),
            Event::Deliver(id, is_to_leader, _) => self.conns.get(id).map(|link| link.receiver(*is_to_leader).server),
        }
    }

    fn handle(&mut self, event: Event) -> Outcome<()> {
        match event {
            Event::Start(server) => self.start_as_planned(server),
            Event::Wake(side) => {
                self.servers[side.server].wake_at.take_if(|at| *at <= self.now);
                self.turn(side)
            }
            Event::Flush(side) => self.flush(side),
            Event::DiskProbed(side) => {
                let now = self.now_at(side.server).mono;
                self.act(side, |member, _| {
                    member.disk_probed(now);
                    Ok(())
                })
            }
            Event::SaveIdentity(side) => self.save_identity(side),
            Event::Notify { from, to, notification } => self.notify(from, to, &notification),
            Event::Unreachable { at, sid } => {
                let side = self.side(at);
                self.act(side, |member, machine| member.reachable(machine, sid, false))
            }
            Event::Dial {
                from,
                connection,
                routes,
                tries_left,
            } => self.dial(from, connection, routes, tries_left),
            Event::Deliver(id, is_to_leader, parcel) => self.deliver(id, is_to_leader, parcel),
            Event::Lost(id, side) => self.lost(id, side),
            Event::ReadLog(side, read, limit) => self.read_log(side, read, limit),
            Event::SendTree(side, id) => self.act(side, |_, machine| {
                machine.begin_transfer(id, None);
                Ok(())
            }),
            Event::Watchdog { side, interval_ms } => self.enforce_deadlines(side, interval_ms),
            Event::Turn(side) => self.turn(side),
            Event::Piece(id) => {
                self.piece(id);
                Ok(())
            }
            Event::ClientSends(conn, said) => self.client_sends(conn, said),
            Event::ServerSends(conn, epoch, to_client) => self.server_sends(conn, epoch, to_client),
            Event::Client(client) => self.client_wakes(client),
            Event::Request => self.request(),
            Event::Fault => self.fault(),
            Event::Evict => {
                self.evict_by_chance();
                Ok(())
            }
            Event::EndSession(request) => self.pursue_eviction(request),
            Event::Strike(..) | Event::Flap { .. } if self.is_healed => Ok(()),
            Event::Strike(kind, server) => self.strike(kind, server, server),
            Event::Flap { server, period_ms } => {
                self.flap(server, period_ms);
                Ok(())
            }
            Event::Change => self.change(),
            Event::Room(server) => {
                self.servers[server].disk.set_capacity(None);
                Ok(())
            }
            Event::LowDisks => {
                self.fill_some();
                Ok(())
            }
            Event::Measure(server) => self.pass(self.side(server), |_, _| Ok(())),
        }
    }

    /// Returns the identifier of a server's current process. If the server is down, the identifier matches no process.
    fn side(&self, server: usize) -> Side {
        let generation = self.servers[server].generation;
        Side { server, generation }
    }

    /// Returns the process with the given server index and generation, if it is still running.
    fn process_of(&mut self, side: Side) -> Option<&mut Process> {
        let server = &mut self.servers[side.server];
        server.process.as_mut().filter(|_| server.generation == side.generation)
    }
}

/// Assigns voters to groups, and sets their weights.
fn add_groups(config: &mut QuorumConfig, groups: &[&[u64]]) {
    let mut sid = 0;
    for (number, weights) in (1..).zip(groups) {
        let mut members = Vec::new();
        for weight in *weights {
            sid += 1;
            members.push(sid.to_string());
            config
                .add(&format!("weight.{sid}"), &weight.to_string())
                .unwrap_or_else(|error| panic!("weight.{sid}: {error}"));
        }
        config
            .add(&format!("group.{number}"), &members.join(":"))
            .unwrap_or_else(|error| panic!("group.{number}: {error}"));
    }
}
