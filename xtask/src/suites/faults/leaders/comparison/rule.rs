//! The verdict, in the order of precedence of `docs/guarantees.md`.
//!
//! Where a guarantee applies, one violation fails the case. Every other harm is summed over all runs and compared with
//! Java's sum. [`is_excused`] has the connections that zebu may close although Java keeps them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::case::{Case, Fault, Kind, Role};
use super::client::{Fate, needs_luck};
use super::locks::{self, Locks};

/// The shortest lease, and the time that a leader adds for the sessions of a server that it does not hear.
const GRACE: Duration = Duration::from_millis(1500);
/// The time within which the news of a packet reaches the leader over a short link.
const NEWS: Duration = Duration::from_millis(500);
/// The time that a busy machine gets for ending a session that has expired.
const COMMIT: Duration = Duration::from_millis(500);

/// Clients that differ only in the moments at which they act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    /// The index of the seat to which the clients connect first.
    pub(super) seat: usize,
    pub(super) kind: Kind,
    pub(super) is_busy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    LostConnection(Group),
    ExpiredSession(Group),
    /// The same, for a session that [`needs_luck`]. One group is too small a sample of these, so all groups count together.
    ExpiredShortSession(Kind),
    /// A client of the server at this seat had reason to believe that it held a lock that was free.
    TwoHolders(usize),
    /// The lock of a dead client of this seat stayed for longer than [`stay_limit`].
    OverdueLock(usize),
}

/// The result of one run of a case on one ensemble.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcome {
    pub(super) fates: Vec<(Group, Fate)>,
    /// An entry for each seat.
    pub(super) locks: Vec<Locks>,
    /// Whether there was an election.
    pub(super) has_new_epoch: bool,
    /// Whether a Java server led before or after the fault.
    pub(super) has_java_led: bool,
}

impl Outcome {
    /// Returns an entry for each harm to each client. A client whose session has expired has lost its connection too.
    pub(super) fn harms(&self, case: &Case) -> Vec<Harm> {
        let mut harms = Vec::new();
        for &(group, fate) in &self.fates {
            harms.extend((fate != Fate::Kept).then_some(Harm::LostConnection(group)));
            harms.extend((fate == Fate::Expired).then_some(match needs_luck(group.kind) {
                true => Harm::ExpiredShortSession(group.kind),
                false => Harm::ExpiredSession(group),
            }));
        }
        for (seat, locks) in self.locks.iter().enumerate() {
            harms.extend((!locks.overlap.is_zero()).then_some(Harm::TwoHolders(seat)));
            harms.extend((locks.stayed > stay_limit(case, self, seat)).then_some(Harm::OverdueLock(seat)));
        }
        harms
    }

    /// Returns whether zebu's own guarantees apply to the clients of a seat.
    fn has_guarantees(&self, case: &Case, seat: usize) -> bool {
        !self.has_java_led && !case.condition.seats[seat].is_java
    }
}

/// Returns how long the lock of a dead client may stay, by "Dead sessions end" in `docs/guarantees.md`. Where Java takes
/// part, the longer of the two limits only decides what is counted.
fn stay_limit(case: &Case, outcome: &Outcome, seat: usize) -> Duration {
    let (condition, timeout) = (case.condition, locks::KIND.timeout());
    // The end of a session is a write: it waits for the fsync in progress, then for its own.
    let delays = condition.tick() + NEWS + COMMIT + 2 * (condition.round_trip() + condition.fsync());
    let with_grace = timeout * 4 / 3 + GRACE;
    if case.disturbs_leader() || outcome.has_new_epoch {
        // The time starts again, but after an early election no sooner than it would with Java.
        let with_java = locks::DEATH_LEAD + condition.sync_limit() + GRACE;
        (outcome.locks[seat].recovered + with_grace).max(with_java + timeout) + delays
    } else if seat == case.victim || !outcome.has_guarantees(case, seat) {
        with_grace + delays
    } else {
        timeout + delays
    }
}

/// Returns whether zebu may cause this harm where Java does not.
pub(super) fn is_excused(case: &Case, harm: Harm) -> bool {
    matches!(harm, Harm::LostConnection(group) if can_lease_end(case, group))
}

/// Returns whether the group's server can stay without a leader's confirmation for as long as the group's leases last.
fn can_lease_end(case: &Case, group: Group) -> bool {
    let condition = case.condition;
    if group.kind.is_local || condition.seats[0].is_java || condition.seats[group.seat].is_java {
        return false;
    }
    let silence = match (case.fault, group.seat == case.victim) {
        (Fault::Cut, true) => case.silence(),
        (Fault::Cut | Fault::Pause, false) if case.role() == Role::Leader => case.silence().min(condition.failover()),
        // The clients of a paused server give up before their leases end. After a kill or a reset, Java closes too.
        _ => return false,
    };
    // The last confirmation is up to half a tick and a round trip old, and the next one takes another round trip.
    silence + condition.tick() / 2 + 2 * condition.round_trip() >= GRACE.max(group.kind.timeout() * 9 / 10)
}

/// A harm of which zebu causes too much, with its amount in each run.
#[derive(Debug)]
pub(super) struct Excess {
    what: String,
    zebu: Vec<u128>,
    java: Vec<u128>,
}

impl fmt::Display for Excess {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}: {:?} with zebu, {:?} with Java",
            self.what, self.zebu, self.java
        )
    }
}

/// Judges the runs of a case, each a pair of zebu's and Java's outcome. The case passes if the list is empty.
pub(super) fn excesses(case: &Case, runs: &[[Outcome; 2]]) -> Vec<Excess> {
    let mut counts = BTreeMap::new();
    let mut violations = Vec::new();
    for (run, [zebu, java]) in runs.iter().enumerate() {
        let mut own = zebu.harms(case);
        own.retain(|harm| !is_excused(case, *harm));
        violations.extend(own.iter().copied().filter(|harm| match *harm {
            Harm::TwoHolders(seat) | Harm::OverdueLock(seat) => zebu.has_guarantees(case, seat),
            Harm::LostConnection(_) | Harm::ExpiredSession(_) | Harm::ExpiredShortSession(_) => false,
        }));
        for (side, harms) in [own, java.harms(case)].into_iter().enumerate() {
            for harm in harms {
                counts
                    .entry(harm)
                    .or_insert_with(|| [0, 1].map(|_| vec![0; runs.len()]))[side][run] += 1;
            }
        }
    }
    let mut excesses = Vec::new();
    for (harm, [zebu, java]) in counts {
        let what = describe(case, harm);
        if violations.contains(&harm) || exceeds(&zebu, &java, 0) {
            excesses.push(Excess { what, zebu, java });
        } else if let Harm::TwoHolders(seat) = harm {
            let lengths =
                |side: usize| Vec::from_iter(runs.iter().map(|run| run[side].locks[seat].overlap.as_millis()));
            let (what, zebu, java) = (what + ", in ms", lengths(0), lengths(1));
            // Sessions expire at the end of a tick, and the two ensembles do not tick together.
            if exceeds(&zebu, &java, case.condition.tick_ms.into()) {
                excesses.push(Excess { what, zebu, java });
            }
        }
    }
    excesses
}

/// Returns whether zebu's sum is greater than Java's, by more than `slack` for each run and more than Java's noise.
///
/// The noise of a sum grows with the root of the number of runs. Only Java's runs measure it: a fault of zebu that strikes
/// now and then must not widen its own margin. Where all runs of Java agree, there is no margin.
fn exceeds(zebu: &[u128], java: &[u128], slack: u128) -> bool {
    let runs = java.len() as u128;
    let range = java.iter().max().unwrap_or(&0) - java.iter().min().unwrap_or(&0);
    zebu.iter().sum::<u128>() > java.iter().sum::<u128>() + range * runs.isqrt() + slack * runs
}

fn describe(case: &Case, harm: Harm) -> String {
    let server = |seat: usize| {
        let state = if seat == case.victim { "faulty" } else { "healthy" };
        format!("a {state} {}", case.condition.seats[seat])
    };
    let clients = |group: Group| {
        format!(
            "{} clients of {} with {} sessions of {:?}",
            if group.is_busy { "busy" } else { "idle" },
            server(group.seat),
            if group.kind.is_local { "local" } else { "global" },
            group.kind.timeout()
        )
    };
    match harm {
        Harm::LostConnection(group) => format!("lost connections of {}", clients(group)),
        Harm::ExpiredSession(group) => format!("expired {}", clients(group)),
        Harm::ExpiredShortSession(kind) => format!("expired sessions of {:?}", kind.timeout()),
        Harm::TwoHolders(seat) => format!("two holders of a lock, the old one on {}", server(seat)),
        Harm::OverdueLock(seat) => format!("a dead client of {} keeps its lock too long", server(seat)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::case::CONDITIONS;
    use super::Fate::{Expired, Kept, Reconnected};
    use super::*;

    const SHORT: Kind = Kind::global(4000);
    const MEDIUM: Kind = Kind::global(10_000);
    const LONG: Kind = Kind::global(30_000);
    const LOCAL: Kind = Kind::local(4000);

    fn passes(name: &str, runs: &[[Outcome; 2]]) -> bool {
        let case = CONDITIONS.iter().flat_map(Case::all).find(|case| case.matches(name));
        excesses(&case.unwrap(), runs).is_empty()
    }

    fn clients(seat: usize, kind: Kind, fate: Fate, count: usize) -> Outcome {
        let is_busy = false;
        Outcome {
            fates: vec![(Group { seat, kind, is_busy }, fate); count],
            ..Outcome::default()
        }
    }

    /// Returns whether zebu may cause this fate where Java keeps the client.
    fn allows(name: &str, seat: usize, kind: Kind, fate: Fate) -> bool {
        passes(name, &[[fate, Kept].map(|fate| clients(seat, kind, fate, 1))])
    }

    fn locks(seat: usize, overlap_ms: u64, stayed_ms: u64) -> Outcome {
        let mut locks = vec![Locks::default(); seat];
        locks.push(Locks {
            overlap: Duration::from_millis(overlap_ms),
            stayed: Duration::from_millis(stayed_ms),
            recovered: Duration::from_secs(8),
        });
        Outcome {
            locks,
            ..Outcome::default()
        }
    }

    #[test]
    fn connection_may_be_closed_only_where_its_lease_can_end() {
        for (name, seat, kind, is_allowed) in [
            ("plain/cut/follower/3", 1, SHORT, true),
            ("plain/cut/follower/1", 1, SHORT, false),
            ("plain/cut/follower/6", 1, MEDIUM, false),
            ("plain/cut/follower/8", 1, MEDIUM, true),
            ("plain/cut/follower/8", 1, LONG, false),
            ("plain/cut/follower/8", 1, LOCAL, false),
            ("plain/cut/follower/8", 2, SHORT, false),
            ("plain/pause/follower/3", 1, SHORT, false),
            ("plain/pause/leader/2", 1, SHORT, false),
            ("plain/pause/leader/4", 0, LONG, false),
            ("plain/pause/leader/4", 1, SHORT, true),
            ("plain/pause/leader/12", 1, MEDIUM, false),
            ("java-observer/pause/leader/12", 1, MEDIUM, true),
            ("java-observer/pause/leader/4", 3, SHORT, false),
            ("java-leader/cut/follower/8", 1, SHORT, false),
        ] {
            assert_eq!(
                allows(name, seat, kind, Reconnected),
                is_allowed,
                "{name} {seat} {kind:?}"
            );
            assert!(!allows(name, seat, kind, Expired), "{name} {seat} {kind:?}");
        }
    }

    #[test]
    fn sums_are_compared_and_only_the_noise_of_java_is_a_margin() {
        for (zebu, java, is_right) in [
            ([0, 4, 0, 4], [0, 0, 0, 0], false),
            ([0, 4, 0, 4], [0, 1, 0, 0], false),
            ([2, 2, 3, 2], [2, 2, 2, 2], false),
            ([1, 1, 1, 1], [0, 0, 1, 0], false),
            ([2, 2, 2, 2], [2, 2, 2, 2], true),
            ([2, 1, 2, 2], [1, 2, 1, 1], true),
        ] {
            let runs = [0, 1, 2, 3].map(|run| [zebu, java].map(|counts| clients(1, LONG, Expired, counts[run])));
            assert_eq!(passes("plain/kill", &runs), is_right, "{zebu:?} {java:?}");
        }
    }

    #[test]
    fn only_sessions_that_need_luck_are_counted_across_groups() {
        for (kind, count, is_right) in [
            (Kind::global(2000), 1, true),
            (Kind::global(2000), 2, false),
            (SHORT, 1, false),
        ] {
            // Java loses one session too, but on another server.
            let (zebu, mut java) = (clients(0, kind, Expired, count), clients(1, kind, Expired, 1));
            java.fates.extend(clients(0, kind, Reconnected, count).fates);
            assert_eq!(
                passes("short-and-far/reset/leader/8", &[[zebu, java]]),
                is_right,
                "{kind:?} {count}"
            );
        }
    }

    #[test]
    fn two_holders_are_allowed_only_with_java_and_no_longer_than_among_java_servers() {
        let run = |seat, lengths_ms: [u64; 2]| [lengths_ms.map(|overlap_ms| locks(seat, overlap_ms, 0))];
        assert!(!passes("observer/cut/observer/8", &run(3, [1, 3000])));
        assert!(passes("java-observer/cut/observer/8", &run(3, [4000, 3000])));
        assert!(!passes("java-observer/cut/observer/8", &run(3, [6000, 3000])));
        assert!(!passes("java-observer/pause/leader/8", &run(3, [1, 0])));
        let mut under_java = run(1, [3000, 3000]);
        under_java[0][0].has_java_led = true;
        assert!(passes("java-leader/cut/follower/8", &under_java));
    }

    #[test]
    fn lock_of_a_dead_client_has_a_limit_even_where_java_exceeds_it() {
        for (name, seat, limit_ms) in [
            ("plain/flap/follower", 2, 7000),
            ("plain/flap/follower", 1, 9833),
            ("plain/pause/leader/4", 1, 19_500),
        ] {
            let run = |stayed_ms| [[locks(seat, 0, stayed_ms), locks(seat, 0, 60_000)]];
            assert!(passes(name, &run(limit_ms)), "{name} {seat}");
            assert!(!passes(name, &run(limit_ms + 1)), "{name} {seat}");
        }
    }
}
