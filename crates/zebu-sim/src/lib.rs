//! Simulates whole ensembles on a virtual clock, network and disk. Each run is determined by a seed.
//!
//! `run` starts an ensemble and injects faults for a while:
//!
//! * Servers: pauses, clock jumps, and crashes that lose unsynced data or interrupt a disk operation.
//! * Disks: failed, slow and hanging syncs, slow reads, low or exhausted space, wiped data, and damaged files.
//! * Network: one-way and two-way partitions, lost connections, and long delays.
//!
//! Meanwhile, clients write, sync, read, set watches, move between servers and fall silent. After the faults stop,
//! `run` checks that all servers have the same history, that no acknowledged write is missing, and that every request
//! gets its reply.
//!
//! The simulated servers run the same `zebu-member` and `zebu-store` code as a real server. The simulator provides a
//! virtual clock, disk and network (`server/machine.rs`), and makes no protocol decisions. The same seed and plan give
//! the same run on every machine.
//!
//! The `checker` module checks these invariants at every step:
//!
//! * I1: each epoch has only one leader.
//! * I2: there is only one committed history.
//! * I3: no acknowledged write is lost.
//! * I4: the leader of an epoch proposes its transactions in order.
//! * I5, I6: durable data is removed only if a leader requests a truncation.
//! * I7: servers that have applied the same transactions have the same tree and sessions.
//! * I8: ephemeral nodes exist exactly as long as their sessions.
//! * I9: the ensemble serves clients within the time limits once the faults stop.
//! * I10: a configuration of the ensemble takes effect only with quorums of both the old and the new configuration.
//! * I11: the state on disk equals the state in memory.
//! * I12: a Java server would load the same state from the files.
//! * I13: writes are accepted if and only if the disks of a quorum have room. A server that is low on disk space leads only
//!   if there is no such quorum.
//! * I14: once a client has had any answer on a new connection, no write on an older one takes effect.
//! * I15: a quorum of healthy voters accepts writes while the other voters are half broken (`Impairment`).
//! * I16: a held connection receives nothing that is uncommitted. It is closed in time, and if its session has moved or
//!   ended.
//! * I17: I14 holds without the exception for Java leaders once the client has synced or written.
//! * I18: a server is repaired only if its files were damaged, or its tree is wrong.
//! * I19: ClickHouse Keeper's operations work on each connection that was offered them, with the results of a plain model.
//! * I20: with `linearizableReads`, a read shows at least the state that any client had seen before it began.
//! * I21: a lock has one holder. No read is answered that arrives after its session has expired.
//! * I22: dead sessions end in time, and a close that a server has received is carried out.
//! * I23: a running server has closed a connection when its session expires, even if its node thread is blocked.
//! * I24: an early election ends no session sooner than Java would, and prolongs a dead one at most once.
//! * I25: every server lists the children that exist at the zxid of its reply, by their creation and then by name.
//!
//! In addition, each reply matches its request, arrives in order, and shows the state at its zxid. A read after a
//! `sync` returns fresh data. No watch event is late. An unanswered write takes effect at most once. The table in
//! `historical-bugs.md` lists the faults that these checks find.

#![cfg(feature = "simulator")]

mod bug;
mod checker;
mod faulty;
mod java;
mod server;
mod socket;
mod swarm;
mod turns;
mod world;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use bug::Bug;
pub use swarm::Mix;
pub use world::{Ensemble, Harm, Impairment, Op, Part, directories};
pub use zebu_proto::CreateMode;
pub use zebu_store::sim_disk::{Fault, Random};

/// Parameters for a simulated run: ensemble size, features and faults.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Whether [`run`] draws the other fields from the seed, except `bug` and `is_traced`.
    pub is_swarm: bool,
    /// The kinds of faults and clients that were drawn. `None` for the fixed mixture of the other plans.
    pub mix: Option<Mix>,
    /// Whether the only server runs without an ensemble. Needs one voter, and none of the features of ensembles.
    pub is_standalone: bool,
    /// Whether events wait in queues and take shortcuts, as they do between the threads of a real server. Otherwise,
    /// each event is handled when it arrives.
    pub has_queues: bool,
    /// Number of voters.
    pub voters: usize,
    /// Number of observers.
    pub observers: usize,
    /// Number of extra servers that start outside the ensemble but may join it.
    pub strangers: usize,
    /// Maximum time between membership changes, in virtual milliseconds; `None` for a fixed membership.
    pub change_ms_max: Option<u64>,
    /// Voter weights for a hierarchical quorum, with one list per group. The weights are assigned to the voters in
    /// order of server id. Empty if there are no groups.
    pub groups: &'static [&'static [u64]],
    /// Number of clients.
    pub clients: usize,
    /// Whether servers create local sessions, which become global when needed (`localSessionsEnabled`).
    pub has_local_sessions: bool,
    /// Whether servers without a leader serve read-only clients (`readonlymode.enabled`).
    pub is_read_only: bool,
    /// Whether observers get their transactions from followers (`observerMasterPort`).
    pub has_observer_masters: bool,
    /// Whether observers write a log and snapshots (`syncEnabled`).
    pub observers_write_log: bool,
    /// Enables three more faults: switching between zebu and Java ZooKeeper on restart, crashing while saving a tree
    /// from the leader, and losing log files.
    pub is_mixed: bool,
    /// Whether files of a minority of the voters, and of any observer, are damaged. Needs a fixed membership.
    pub has_damage: bool,
    /// Whether a quorum loses data at once, by a restore or by emptied disks (`world/disasters.rs`).
    pub has_disaster: bool,
    /// Whether a minority of the voters is impaired after the random faults, while the others must serve. Needs a fixed
    /// membership without groups.
    pub has_lasting_faults: bool,
    /// Whether most faults change the leader, while clients set persistent watches and leave connections behind on which
    /// requests arrive late.
    pub has_leader_changes: bool,
    /// Whether each client always has writes in flight while there are faults.
    pub has_busy_clients: bool,
    /// Whether busy clients send one write at a time, over a network that is faster than the disks. Batches then wait for
    /// these clients.
    pub has_prompt_clients: bool,
    /// Whether most servers start with `keeper.enable`, and clients use the extensions that they are offered.
    pub has_keeper: bool,
    /// `linearizableReads`, on all servers but those of Java. Java leaders then answer syncs without asking a quorum.
    pub has_linearizable_reads: bool,
    /// `leaderServes`. Only scenarios switch it off.
    pub leader_serves: bool,
    /// `db.autocreate`.
    pub autocreates: bool,
    /// `holdClientsMs`.
    pub hold_clients_ms: u64,
    /// How long faults are injected, in virtual milliseconds.
    pub faulty_ms: u64,
    /// Maximum time between faults, in virtual milliseconds.
    pub fault_ms_max: u64,
    /// Maximum interval between injected disk space shortages, in virtual milliseconds. `None` disables them.
    pub low_disk_ms_max: Option<u64>,
    /// Maximum total size, in bytes, of the transactions waiting to be written to a server's log. This backlog grows
    /// when the server's disk is slow and the other servers commit without it.
    pub unlogged_bytes_max: usize,
    /// The zxid counter value at which a leader runs out of zxids and a new epoch must begin. `None` uses the real
    /// limit.
    pub counter_end: Option<u32>,
    /// Maximum time to send one chunk of the leader's tree to a learner, in virtual milliseconds.
    pub piece_ms_max: u64,
    /// `syncLimit`.
    pub sync_ticks: u64,
    /// `silenceLimitMs`.
    pub silence_ms: Option<u64>,
    /// Maximum time between client requests, in virtual milliseconds.
    pub request_ms_max: u64,
    /// A fault to inject into the servers, to verify that the simulator detects it.
    pub bug: Option<Bug>,
    /// Whether to print all events.
    pub is_traced: bool,
}

impl Default for Plan {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl Plan {
    /// All campaign plans, by name.
    pub const ALL: [(&str, Self); 26] = [
        (
            "swarm",
            Self {
                is_swarm: true,
                ..Self::DEFAULT
            },
        ),
        ("three", Self::DEFAULT),
        (
            "seven",
            Self {
                voters: 7,
                observers: 1,
                ..Self::DEFAULT
            },
        ),
        (
            "mixed",
            Self {
                is_mixed: true,
                observers: 1,
                faulty_ms: 45_000,
                fault_ms_max: 1500,
                request_ms_max: 40,
                ..Self::DEFAULT
            },
        ),
        (
            "counter",
            Self {
                counter_end: Some(25),
                observers: 1,
                ..Self::DEFAULT
            },
        ),
        (
            "rough",
            Self {
                counter_end: Some(40),
                faulty_ms: 60_000,
                fault_ms_max: 1000,
                request_ms_max: 40,
                ..Self::DEFAULT
            },
        ),
        (
            "flood",
            Self {
                request_ms_max: 2,
                faulty_ms: 5_000,
                ..Self::DEFAULT
            },
        ),
        (
            "changing",
            Self {
                observers: 1,
                strangers: 2,
                change_ms_max: Some(3000),
                ..Self::DEFAULT
            },
        ),
        (
            "changing-fast",
            Self {
                strangers: 3,
                change_ms_max: Some(400),
                fault_ms_max: 1500,
                request_ms_max: 40,
                ..Self::DEFAULT
            },
        ),
        (
            "observer-masters",
            Self {
                observers: 3,
                has_observer_masters: true,
                clients: 8,
                request_ms_max: 40,
                ..Self::DEFAULT
            },
        ),
        (
            "observers-without-log-get-votes",
            Self {
                observers: 2,
                strangers: 1,
                observers_write_log: false,
                change_ms_max: Some(2000),
                fault_ms_max: 1500,
                ..Self::DEFAULT
            },
        ),
        (
            "low-disks",
            Self {
                observers: 1,
                low_disk_ms_max: Some(3000),
                fault_ms_max: 5000,
                ..Self::DEFAULT
            },
        ),
        (
            "low-disks-of-five",
            Self {
                voters: 5,
                low_disk_ms_max: Some(2000),
                fault_ms_max: 5000,
                ..Self::DEFAULT
            },
        ),
        ("held", Self::HELD),
        (
            "standalone",
            Self {
                is_standalone: true,
                voters: 1,
                request_ms_max: 20,
                ..Self::QUEUES
            },
        ),
        ("queues", Self::QUEUES),
        (
            "queues-changing",
            Self {
                observers: 2,
                strangers: 1,
                has_observer_masters: true,
                has_local_sessions: true,
                change_ms_max: Some(2000),
                ..Self::QUEUES
            },
        ),
        ("writing", Self::WRITING),
        (
            "gathering-changing",
            Self {
                observers: 1,
                strangers: 1,
                has_leader_changes: false,
                change_ms_max: Some(700),
                ..Self::GATHERING
            },
        ),
        (
            "gathering-alone",
            Self {
                is_standalone: true,
                voters: 1,
                has_leader_changes: false,
                ..Self::GATHERING
            },
        ),
        ("damaged", Self::DAMAGED),
        (
            "disasters",
            Self {
                has_disaster: true,
                ..Self::DEFAULT
            },
        ),
        ("keeper", Self::KEEPER),
        (
            "keeper-with-observers",
            Self {
                observers: 2,
                has_observer_masters: true,
                has_local_sessions: true,
                has_queues: true,
                ..Self::KEEPER
            },
        ),
        ("lasting", Self::LASTING),
        (
            "lasting-of-five",
            Self {
                voters: 5,
                ..Self::LASTING
            },
        ),
    ];

    const QUEUES: Self = Self {
        has_queues: true,
        faulty_ms: 15_000,
        request_ms_max: 15,
        ..Self::DEFAULT
    };

    const HELD: Self = Self {
        has_leader_changes: true,
        clients: 6,
        faulty_ms: 7000,
        fault_ms_max: 1000,
        request_ms_max: 50,
        ..Self::DEFAULT
    };

    const WRITING: Self = Self {
        has_busy_clients: true,
        clients: 4,
        faulty_ms: 3000,
        fault_ms_max: 700,
        request_ms_max: 80,
        ..Self::HELD
    };

    const GATHERING: Self = Self {
        has_prompt_clients: true,
        has_queues: true,
        fault_ms_max: 1200,
        request_ms_max: 200,
        ..Self::WRITING
    };

    const KEEPER: Self = Self {
        has_keeper: true,
        request_ms_max: 25,
        ..Self::HELD
    };

    const DAMAGED: Self = Self {
        has_damage: true,
        clients: 3,
        fault_ms_max: 2000,
        request_ms_max: 150,
        ..Self::DEFAULT
    };

    const LASTING: Self = Self {
        has_lasting_faults: true,
        clients: 2,
        faulty_ms: 2000,
        fault_ms_max: 1000,
        request_ms_max: 600,
        ..Self::DEFAULT
    };

    const DEFAULT: Self = Self {
        is_swarm: false,
        mix: None,
        is_standalone: false,
        has_queues: false,
        sync_ticks: world::SYNC_TICKS,
        silence_ms: None,
        voters: 3,
        observers: 0,
        strangers: 0,
        change_ms_max: None,
        groups: &[],
        clients: 5,
        has_local_sessions: false,
        is_read_only: false,
        has_observer_masters: false,
        observers_write_log: true,
        is_mixed: false,
        has_damage: false,
        has_disaster: false,
        has_lasting_faults: false,
        has_leader_changes: false,
        has_busy_clients: false,
        has_prompt_clients: false,
        has_keeper: false,
        has_linearizable_reads: false,
        leader_serves: true,
        autocreates: true,
        hold_clients_ms: 1000,
        faulty_ms: 30_000,
        fault_ms_max: 2500,
        low_disk_ms_max: None,
        unlogged_bytes_max: usize::MAX,
        counter_end: None,
        piece_ms_max: 5,
        request_ms_max: 80,
        bug: None,
        is_traced: false,
    };

    const fn knows_local_sessions(&self) -> bool {
        self.has_local_sessions || self.is_read_only
    }
}

/// Event counts for a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Processes started.
    pub starts: u64,
    /// Leaders established.
    pub epochs: u64,
    /// Number of times a server left its role.
    pub settles: u64,
    /// Number of transactions in the committed history at the end of the run.
    pub committed: u64,
    /// Number of writes that were acknowledged to clients.
    pub acknowledged: u64,
    /// Number of reads that followed a `sync`.
    pub synced_reads: u64,
    /// Number of reads that servers with `linearizableReads` have answered.
    pub linearizable_reads: u64,
    /// Number of times that a connection had to wait for its turn.
    pub awaited_turns: u64,
    /// Number of synchronizations in which a learner received only its missing transactions.
    pub diffs: u64,
    /// Number of synchronizations for which the leader had to read older transactions from its log on disk. These
    /// synchronizations are also counted in `diffs`.
    pub log_reads: u64,
    /// Number of synchronizations in which a learner had to truncate its log.
    pub truncations: u64,
    /// Number of times that a running server read its tree again.
    pub reloads: u64,
    /// Number of synchronizations in which a learner received the whole tree.
    pub snapshots: u64,
    /// Number of times that a server replaced its files with a leader's tree.
    pub installs: u64,
    /// Number of snapshots that servers took of their own trees, not counting those received from a leader.
    pub own_snapshots: u64,
    /// Number of leadership handovers, for example because an operator stopped the leader or the zxid counter ran out.
    pub hand_overs: u64,
    /// Number of times that a server stopped because its disk had failed or was full.
    pub disk_failures: u64,
    /// Number of disk wipes.
    pub wipes: u64,
    /// Number of writes that were refused because the leader's disk was nearly full.
    pub refused: u64,
    /// Number of server startups that passed the Java compatibility check (I12): a Java server would have loaded the
    /// same state from the disk.
    pub starts_for_both: u64,
    /// Number of times that a server was started as a simulated Java ZooKeeper server.
    pub java_starts: u64,
    /// Number of times that files of a server were damaged.
    pub damages: u64,
    /// Number of times that a server found its files damaged, and waited for a repair.
    pub repairs: u64,
    /// Number of ensemble configurations that took effect.
    pub changes: u64,
    /// Number of client sessions created.
    pub sessions: u64,
    /// Number of times that a client resumed its session on a new connection.
    pub renewals: u64,
    /// Number of times a client was told that its session had expired.
    pub expirations: u64,
    /// Number of sessions whose end an operator has asked for and seen.
    pub evictions: u64,
    /// Number of times that a connection outlived the role of its server.
    pub held: u64,
    /// Number of writes that were forwarded again.
    pub repeated: u64,
    /// Number of steps that ran at once after an event of the disk or of another server.
    pub shortcuts: u64,
    /// Number of steps after which the open batch waited for more writes.
    pub open_batches: u64,
    /// Number of steps that left events of clients in the queue.
    pub portions: u64,
    /// Replies to ClickHouse Keeper's operations that were compared with the model.
    pub keeper_replies: u64,
    /// Recursive deletes among them that removed more than one node.
    pub subtrees_removed: u64,
    /// Watch events.
    pub events: u64,
    /// Time from when the faults stopped until all servers were serving clients, in virtual milliseconds.
    pub recovery_ms: u64,
    /// Time it took for a server with free disk space to become the leader after some disks became nearly full, in
    /// virtual milliseconds.
    pub handover_ms: u64,
    /// Longest time without an acknowledged write while a minority was impaired, in virtual milliseconds.
    pub outage_ms: u64,
}

impl Report {
    /// Adds another run's counts to this report. For durations, keeps the maximum.
    pub fn add(&mut self, other: &Self) {
        self.starts += other.starts;
        self.epochs += other.epochs;
        self.settles += other.settles;
        self.committed += other.committed;
        self.acknowledged += other.acknowledged;
        self.synced_reads += other.synced_reads;
        self.linearizable_reads += other.linearizable_reads;
        self.awaited_turns += other.awaited_turns;
        self.diffs += other.diffs;
        self.log_reads += other.log_reads;
        self.truncations += other.truncations;
        self.reloads += other.reloads;
        self.snapshots += other.snapshots;
        self.installs += other.installs;
        self.own_snapshots += other.own_snapshots;
        self.hand_overs += other.hand_overs;
        self.disk_failures += other.disk_failures;
        self.wipes += other.wipes;
        self.refused += other.refused;
        self.starts_for_both += other.starts_for_both;
        self.java_starts += other.java_starts;
        self.damages += other.damages;
        self.repairs += other.repairs;
        self.changes += other.changes;
        self.sessions += other.sessions;
        self.renewals += other.renewals;
        self.expirations += other.expirations;
        self.evictions += other.evictions;
        self.held += other.held;
        self.repeated += other.repeated;
        self.shortcuts += other.shortcuts;
        self.open_batches += other.open_batches;
        self.portions += other.portions;
        self.keeper_replies += other.keeper_replies;
        self.subtrees_removed += other.subtrees_removed;
        self.events += other.events;
        self.recovery_ms = self.recovery_ms.max(other.recovery_ms);
        self.handover_ms = self.handover_ms.max(other.handover_ms);
        self.outage_ms = self.outage_ms.max(other.outage_ms);
    }
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Description of the violation.
    pub what: String,
    /// Time of the violation in virtual milliseconds; `None` unless a check of the simulator reports it.
    pub at_ms: Option<u64>,
    /// Whether the run ended in a panic, such as a failed assertion.
    pub is_panic: bool,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.at_ms {
            Some(at_ms) => write!(f, "at {at_ms} ms: {}", self.what),
            None if self.is_panic => write!(f, "a failed assertion: {}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

/// Simulates one ensemble.
///
/// # Errors
/// Returns the first invariant violation. A failed assertion also counts as a violation.
pub fn run(seed: u64, plan: Plan) -> Result<Report, Violation> {
    let plan = if plan.is_swarm { swarm::draw(seed, plan) } else { plan };
    if plan.has_disaster {
        return without_panic(|| Ensemble::through_disaster(seed, plan));
    }
    without_panic(|| world::World::new(seed, plan).run())
}

/// Returns the violation by which one seed of a `simulation`, such as [`run`] or a scenario, finds an injected bug.
///
/// The bug counts as found only if a check reports a violation, and the same seed passes without the bug. A panic does
/// not count: it may come from the switch or from the simulator, and says nothing about the checks.
pub fn find<T>(
    bug: Bug,
    seed: u64,
    plan: Plan,
    simulation: impl Fn(u64, Plan) -> Result<T, Violation>,
) -> Option<Violation> {
    let with = |bug| without_panic(|| simulation(seed, Plan { bug, ..plan }));
    let violation = with(Some(bug)).err()?;
    (!violation.is_panic && with(None).is_ok()).then_some(violation)
}

/// Turns a panic into a violation.
fn without_panic<T>(simulation: impl FnOnce() -> Result<T, Violation>) -> Result<T, Violation> {
    catch_unwind(AssertUnwindSafe(simulation)).unwrap_or_else(|panic| {
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(Violation {
            what: text.unwrap_or_else(|| "a panic without words".to_owned()),
            at_ms: None,
            is_panic: true,
        })
    })
}
