//! The rule: with the same `zoo.cfg` and the same fault, no session expires and no connection is lost that Java keeps.
//! [`is_excused`] has its two exceptions.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::case::{Case, Fault, Kind, Role};
use super::client::Fate;

/// Clients that differ only in the moments at which they act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    /// The role of the server to which the clients connect first.
    pub(super) role: Role,
    /// Whether that server has the fault.
    pub(super) is_on_victim: bool,
    pub(super) kind: Kind,
    pub(super) is_busy: bool,
}

impl fmt::Display for Group {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} clients of the {} {} with {} sessions of {:?}",
            if self.is_busy { "busy" } else { "idle" },
            if self.is_on_victim { "faulty" } else { "healthy" },
            format!("{:?}", self.role).to_lowercase(),
            if self.kind.is_local { "local" } else { "global" },
            self.kind.timeout()
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    LostConnection,
    ExpiredSession,
}

/// The result of one case on one ensemble.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) fates: Vec<(Group, Fate)>,
    /// Whether there was an election.
    pub(super) has_new_epoch: bool,
}

impl Outcome {
    /// Returns an entry for each harm to each client. A client whose session has expired has lost its connection too.
    fn harms(&self) -> impl Iterator<Item = (Group, Harm)> {
        self.fates.iter().flat_map(|&(group, fate)| {
            let lost = (fate != Fate::Kept).then_some((group, Harm::LostConnection));
            lost.into_iter()
                .chain((fate == Fate::Expired).then_some((group, Harm::ExpiredSession)))
        })
    }

    pub(super) fn count(&self, wanted: Harm) -> usize {
        self.harms().filter(|(_, harm)| *harm == wanted).count()
    }
}

/// Returns whether one of the two exceptions allows zebu this harm.
fn is_excused(case: &Case, zebu: &Outcome, group: Group, harm: Harm) -> bool {
    // A server that is cut off must not answer the holder of an expired lock. The leader may have last heard of a
    // session a third of its timeout (the client's ping) and half a tick (the server's report) before the cut. On a
    // long link, the last confirmation is a round trip old, and the next one takes another round trip after the cut.
    let delays_ms = case.condition.tick_ms / 2 + 4 * case.condition.link_ms;
    let unheard = case.duration + group.kind.timeout() / 3 + Duration::from_millis(delays_ms.into());
    let may_have_expired =
        matches!(case.fault, Fault::Cut | Fault::Reset) && !group.kind.is_local && unheard >= group.kind.timeout();
    // A leader that was replaced for its silence may close its own connections.
    let was_replaced =
        matches!(case.fault, Fault::Pause | Fault::Cut) && case.victim == Role::Leader && zebu.has_new_epoch;
    // A local session ends with its connection, because the client's next server does not know it.
    let is_closing = harm == Harm::LostConnection || group.kind.is_local;
    group.is_on_victim && is_closing && (may_have_expired || was_replaced)
}

/// A harm that more clients of a group suffered with zebu than with Java, with their number in each run.
pub(super) struct Excess {
    group: Group,
    harm: Harm,
    zebu: Vec<usize>,
    java: Vec<usize>,
}

impl fmt::Display for Excess {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let harm = match self.harm {
            Harm::LostConnection => "lost",
            Harm::ExpiredSession => "expired",
        };
        write!(
            formatter,
            "{}: {harm} with zebu {:?}, with Java {:?}",
            self.group, self.zebu, self.java
        )
    }
}

/// Compares the runs of a case, each a pair of zebu's and Java's outcome. Returns the harms that no exception allows,
/// and of which zebu's best run has more than Java's worst run.
pub(super) fn excesses(case: &Case, runs: &[[Outcome; 2]]) -> Vec<Excess> {
    let mut counts = BTreeMap::new();
    for (run, [zebu, java]) in runs.iter().enumerate() {
        let own = zebu
            .harms()
            .filter(|(group, harm)| !is_excused(case, zebu, *group, *harm));
        for (product, key) in own.map(|key| (0, key)).chain(java.harms().map(|key| (1, key))) {
            counts
                .entry(key)
                .or_insert_with(|| [vec![0; runs.len()], vec![0; runs.len()]])[product][run] += 1;
        }
    }
    counts
        .into_iter()
        .map(|((group, harm), [zebu, java])| Excess {
            group,
            harm,
            zebu,
            java,
        })
        .filter(|excess| excess.zebu.iter().min() > excess.java.iter().max())
        .collect()
}

/// Returns the number of clients whose lost connection an exception allows.
pub(super) fn excused(case: &Case, zebu: &Outcome) -> usize {
    let lost = zebu.harms().filter(|(_, harm)| *harm == Harm::LostConnection);
    lost.filter(|(group, harm)| is_excused(case, zebu, *group, *harm))
        .count()
}

#[cfg(test)]
mod tests {
    use super::super::case::PLAIN;
    use super::*;

    const SHORT: Group = Group {
        role: Role::Follower,
        is_on_victim: true,
        kind: Kind::global(4000),
        is_busy: false,
    };
    const LONG: Group = Group {
        kind: Kind::global(30_000),
        ..SHORT
    };
    const LOCAL: Group = Group {
        kind: Kind::local(4000),
        ..SHORT
    };
    const ELSEWHERE: Group = Group {
        is_on_victim: false,
        ..SHORT
    };

    fn case(name: &str) -> Case {
        Case::all(&PLAIN).into_iter().find(|case| case.matches(name)).unwrap()
    }

    fn outcome(group: Group, fate: Fate, has_new_epoch: bool) -> Outcome {
        Outcome {
            fates: vec![(group, fate)],
            has_new_epoch,
        }
    }

    /// Returns whether zebu may cause this fate where Java keeps the client.
    fn allows(name: &str, group: Group, fate: Fate, has_new_epoch: bool) -> bool {
        let run = [outcome(group, fate, has_new_epoch), outcome(group, Fate::Kept, false)];
        excesses(&case(name), &[run]).is_empty()
    }

    #[test]
    fn cut_off_server_may_close_only_connections_whose_locks_can_expire() {
        assert!(allows("plain/cut/follower/3", SHORT, Fate::Reconnected, false));
        assert!(!allows("plain/cut/follower/3", SHORT, Fate::Expired, false));
        assert!(!allows("plain/cut/follower/1", SHORT, Fate::Reconnected, false));
        assert!(!allows("plain/pause/follower/3", SHORT, Fate::Reconnected, false));
        for group in [LONG, LOCAL, ELSEWHERE] {
            assert!(!allows("plain/cut/follower/8", group, Fate::Reconnected, false));
        }
    }

    #[test]
    fn silent_leader_may_close_only_its_own_connections_and_only_if_replaced() {
        assert!(allows("plain/pause/leader/4", LONG, Fate::Reconnected, true));
        assert!(allows("plain/pause/leader/4", LOCAL, Fate::Expired, true));
        assert!(!allows("plain/pause/leader/4", LONG, Fate::Expired, true));
        assert!(!allows("plain/pause/leader/4", LONG, Fate::Reconnected, false));
        assert!(!allows("plain/pause/leader/4", ELSEWHERE, Fate::Reconnected, true));
        assert!(!allows("plain/pause/follower/4", LONG, Fate::Reconnected, true));
    }

    #[test]
    fn harm_counts_if_the_best_run_of_zebu_is_worse_than_the_worst_of_java() {
        let count = |runs: [[Fate; 2]; 2]| {
            let runs = runs.map(|run| run.map(|fate| outcome(LONG, fate, false)));
            excesses(&case("plain/kill"), &runs).len()
        };
        let worse = [Fate::Expired, Fate::Reconnected];
        assert_eq!(count([worse, worse]), 1);
        assert_eq!(count([worse, [Fate::Reconnected, Fate::Reconnected]]), 0);
        assert_eq!(count([worse, [Fate::Expired, Fate::Expired]]), 0);
    }
}
