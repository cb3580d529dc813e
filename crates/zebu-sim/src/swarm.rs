//! Draws a whole plan from a seed: settings, roles, kinds of clients and kinds of faults.
//!
//! Most seeds get only a few kinds of faults, because faults hide each other. For example, each crash of the leader restarts
//! all session timeouts, so a run with crashes cannot show that a session lives too long.

use crate::world::{FaultKind, Habit};
use crate::{Plan, Random};

/// A subset of a list with at most 64 entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Subset(u64);

impl Subset {
    /// Draws `draws` times from the indexes below `len`.
    pub(crate) fn draw(random: &mut Random, len: usize, draws: u64) -> Self {
        Self((0..draws).fold(0, |bits, _| bits | 1 << random.below(len as u64)))
    }

    pub(crate) const fn contains(self, index: usize) -> bool {
        self.0 >> index & 1 == 1
    }

    pub(crate) fn of<T: Copy>(self, all: &[T]) -> Vec<T> {
        let indexes = (0..all.len()).filter(|index| self.contains(*index));
        indexes.map(|index| all[index]).collect()
    }
}

/// The parts of a plan that only the swarm draws.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    /// Indexes into [`FaultKind::ALL`].
    pub(crate) faults: Subset,
    /// Indexes into [`Habit::ALL`]. Each client has some of these habits.
    pub(crate) habits: Subset,
    /// One in this many actions of a client follows a habit. The others are ordinary requests.
    pub(crate) habit_once_in: u64,
    /// The servers that run Java whenever their files allow it.
    pub(crate) java: Subset,
    /// The shortest session timeout. Clients also ask for two and four times as much.
    pub(crate) session_ms_min: u32,
    /// Whether some messages between servers are late by hundreds of milliseconds.
    pub(crate) has_late_messages: bool,
    /// The additional delay of all messages between servers.
    pub(crate) link_ms: u64,
    /// The longest time that a server needs to apply a transaction.
    pub(crate) work_ms_max: u64,
    /// The longest time that a running server needs to read its tree again.
    pub(crate) load_ms_max: u64,
    /// Whether clients send floods and read slowly, and servers admit writes in turns.
    pub(crate) has_floods: bool,
    /// Whether the next flooding client dies, and leaves more writes than its server gets through in a few timeouts.
    pub(crate) has_backlog: bool,
    /// Whether an operator ends sessions, besides the other faults.
    pub(crate) ends_sessions: bool,
}

/// Returns a random entry of `choices`, which must not be empty.
pub(crate) fn one_of<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[usize::try_from(random.below(choices.len() as u64)).unwrap_or(0)]
}

/// Returns the plan of a seed. The injected bug and the tracing are those of `base`.
pub(crate) fn draw(seed: u64, base: Plan) -> Plan {
    // The run has its own generator, which starts from the seed itself.
    let random = &mut Random::new(!seed);
    let autocreates = seed % 7 != 3;
    let plan = with_roles(random, Plan { autocreates, ..base });
    let plan = with_settings(random, plan);
    let plan = with_load(random, plan);
    let mix = draw_mix(seed, random, &plan);
    if plan.is_traced {
        let (faults, habits) = (mix.faults.of(&FaultKind::ALL), mix.habits.of(&Habit::ALL));
        println!("{plan:?}\n{mix:?}\n{faults:?} {habits:?}");
    }
    Plan { mix: Some(mix), ..plan }
}

fn with_roles(random: &mut Random, plan: Plan) -> Plan {
    const GROUPS: [&[&[u64]]; 3] = [
        &[&[1, 1, 0], &[1, 1, 1], &[1]],
        &[&[2, 1], &[1, 1, 1]],
        &[&[1, 1, 1], &[0, 0]],
    ];
    let mut plan = Plan {
        voters: one_of(random, &[2, 3, 3, 3, 3, 3, 3, 4, 5, 5]),
        observers: one_of(random, &[0, 0, 0, 1, 1, 2]),
        is_mixed: random.once_in(8),
        ..plan
    };
    // The simulated operator cannot change groups. Damage needs a fixed membership, and a quorum without the damaged voter.
    match random.below(12) {
        0 => {
            plan.groups = one_of(random, &GROUPS);
            plan.voters = plan.groups.iter().map(|group| group.len()).sum();
        }
        1 | 2 => {
            plan.strangers = one_of(random, &[0, 1, 2]);
            plan.change_ms_max = Some(one_of(random, &[700, 3000, 8000]));
        }
        3 => plan.has_damage = plan.voters > 2,
        _ => {}
    }
    plan
}

fn with_settings(random: &mut Random, plan: Plan) -> Plan {
    let has_linearizable_reads = random.once_in(6);
    let mut plan = Plan {
        sync_ticks: one_of(random, &[5, 10, 10, 25, 25, 40]),
        silence_ms: one_of(random, &[None, None, None, Some(0), Some(500)]),
        hold_clients_ms: one_of(random, &[0, 300, 1000, 3000, 3000, 3000]),
        has_local_sessions: random.once_in(4),
        // `linearizableReads` switches read-only mode off.
        is_read_only: random.once_in(8) && !has_linearizable_reads,
        has_linearizable_reads,
        has_keeper: random.once_in(6),
        has_observer_masters: random.once_in(2),
        observers_write_log: !random.once_in(4),
        has_queues: random.once_in(2),
        counter_end: random.once_in(12).then_some(60),
        piece_ms_max: if random.once_in(10) { 600 } else { 5 },
        ..plan
    };
    // A slow tree would never arrive within an epoch of so few zxids.
    plan.counter_end = plan.counter_end.filter(|_| plan.piece_ms_max == 5);
    plan
}

fn with_load(random: &mut Random, plan: Plan) -> Plan {
    // Busy clients would use up the few spare zxids of the simulator during one handover.
    let has_busy_clients = random.once_in(10) && plan.counter_end.is_none();
    let request_ms_max = one_of(random, &[25, 80, 200, 400]);
    // Runs with many requests are short, so that all seeds cost about the same.
    let faulty_ms = match has_busy_clients {
        true => 4000,
        false => (request_ms_max * 150).clamp(6000, 20_000),
    };
    Plan {
        clients: one_of(random, &[2, 4, 6]),
        has_busy_clients,
        has_prompt_clients: has_busy_clients && random.once_in(2),
        request_ms_max,
        faulty_ms,
        fault_ms_max: faulty_ms / one_of(random, &[1, 2, 4, 10]),
        ..plan
    }
}

/// Floods and ended sessions depend on remainders of the seed, chosen so that the seeds that are kept as tests keep their runs.
fn draw_mix(seed: u64, random: &mut Random, plan: &Plan) -> Mix {
    let faults = one_of(random, &[1, 1, 2, 2, 3, 3, 6, 20]);
    let habits = one_of(random, &[2, 3, 5, 12]);
    let java = match random.below(8) {
        // The voters can elect a leader without these servers.
        0 | 1 => Subset(u64::MAX << plan.voters),
        2 => Subset::draw(random, plan.voters + plan.observers, 1),
        3 => Subset::draw(random, plan.voters + plan.observers, 3),
        _ => Subset::default(),
    };
    let mix = Mix {
        faults: Subset::draw(random, FaultKind::ALL.len(), faults),
        habits: Subset::draw(random, Habit::ALL.len(), habits),
        habit_once_in: one_of(random, &[2, 6, 20]),
        java,
        session_ms_min: one_of(random, &[800, 2000, 2000, 2000]),
        has_late_messages: random.once_in(4),
        link_ms: if random.once_in(8) { random.below(80) } else { 0 },
        work_ms_max: one_of(random, &[0, 0, 0, 0, 20, 400]),
        load_ms_max: one_of(random, &[0, 0, 500, 12_000]),
        // A flood would use up the few spare zxids, like busy clients.
        has_floods: matches!(seed % 8, 4 | 5) && plan.counter_end.is_none(),
        has_backlog: false,
        ends_sessions: seed.is_multiple_of(5),
    };
    // Long links and short sessions let a few hundred writes outlast a session.
    match mix.has_floods && seed % 32 == 28 {
        true => Mix {
            has_backlog: true,
            link_ms: 25,
            session_ms_min: 800,
            ..mix
        },
        false => mix,
    }
}
