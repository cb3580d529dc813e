//! The conditions and the faults of the comparison.

use std::fmt;
use std::time::Duration;

use self::Role::{Follower, Leader, Observer};

/// What an ensemble has to live with in all its cases.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) name: &'static str,
    /// The leader, then the followers, then the observers.
    pub(super) seats: &'static [Seat],
    pub(super) tick_ms: u32,
    pub(super) sync_limit_ticks: u32,
    /// Duration of each sync.
    pub(super) sync_ms: u32,
    /// Delay of each packet between two servers, in one direction.
    pub(super) link_ms: u32,
    /// The kinds of sessions. The first has the shortest timeout that the servers grant: two ticks.
    pub(super) sessions: [Kind; 3],
}

impl Condition {
    pub(super) fn tick(&self) -> Duration {
        Duration::from_millis(self.tick_ms.into())
    }

    pub(super) fn fsync(&self) -> Duration {
        Duration::from_millis(self.sync_ms.into())
    }

    pub(super) fn round_trip(&self) -> Duration {
        2 * Duration::from_millis(self.link_ms.into())
    }

    pub(super) fn is_mixed(&self) -> bool {
        self.seats.iter().any(|seat| seat.is_java)
    }

    pub(super) fn sync_limit(&self) -> Duration {
        self.tick() * self.sync_limit_ticks
    }

    /// Returns the time within which a silent zebu leader is replaced: the limit for silence from `docs/failures.md`, and
    /// half as much for the election.
    pub(super) fn failover(&self) -> Duration {
        let sync_limit = self.sync_limit();
        let early = (16 * (self.fsync() + self.round_trip())).clamp(sync_limit / 5, sync_limit);
        (if self.is_mixed() { sync_limit } else { early }) * 3 / 2
    }
}

/// The part that a server plays before the fault. Elections change which server has which seat.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seat {
    pub(super) role: Role,
    /// Whether the server runs Java in zebu's ensemble too.
    pub(super) is_java: bool,
}

const fn zebu(role: Role) -> Seat {
    Seat { role, is_java: false }
}

const fn java(role: Role) -> Seat {
    Seat { role, is_java: true }
}

impl fmt::Display for Seat {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = format!("{:?}", self.role).to_lowercase();
        write!(formatter, "{}{role}", if self.is_java { "Java " } else { "" })
    }
}

/// A kind of session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    pub(super) timeout_ms: u16,
    /// Whether only its server knows the session. Every other session holds a lock.
    pub(super) is_local: bool,
}

impl Kind {
    pub(super) const fn global(timeout_ms: u16) -> Self {
        Self {
            timeout_ms,
            is_local: false,
        }
    }

    pub(super) const fn local(timeout_ms: u16) -> Self {
        Self {
            timeout_ms,
            is_local: true,
        }
    }

    pub(super) fn timeout(self) -> Duration {
        Duration::from_millis(self.timeout_ms.into())
    }
}

/// The times of ZooKeeper's sample configuration.
const PLAIN: Condition = Condition {
    name: "plain",
    seats: &[zebu(Leader), zebu(Follower), zebu(Follower)],
    tick_ms: 2000,
    sync_limit_ticks: 5,
    sync_ms: 0,
    link_ms: 0,
    sessions: [Kind::global(4000), Kind::global(10_000), Kind::global(30_000)],
};

const SHORT_TICKS: Condition = Condition {
    name: "short-ticks",
    tick_ms: 500,
    sync_limit_ticks: 10,
    sessions: [Kind::global(1000), Kind::global(2000), Kind::global(10_000)],
    ..PLAIN
};

pub(super) static CONDITIONS: [Condition; 11] = [
    PLAIN,
    Condition {
        name: "slow-disks",
        // Longer than a client with the shortest session waits for a handshake.
        sync_ms: 1500,
        ..PLAIN
    },
    Condition {
        name: "long-links",
        link_ms: 300,
        ..PLAIN
    },
    Condition {
        name: "local-sessions",
        sessions: [Kind::local(4000), Kind::local(30_000), Kind::global(4000)],
        ..PLAIN
    },
    SHORT_TICKS,
    Condition {
        name: "short-and-far",
        link_ms: 150,
        ..SHORT_TICKS
    },
    Condition {
        name: "observer",
        seats: &[zebu(Leader), zebu(Follower), zebu(Follower), zebu(Observer)],
        ..PLAIN
    },
    Condition {
        name: "java-observer",
        seats: &[zebu(Leader), zebu(Follower), zebu(Follower), java(Observer)],
        ..PLAIN
    },
    Condition {
        name: "java-voter",
        seats: &[zebu(Leader), java(Follower), zebu(Follower)],
        ..PLAIN
    },
    Condition {
        name: "java-fifth",
        // The zebu followers are a quorum without the leader and without Java.
        seats: &[
            zebu(Leader),
            zebu(Follower),
            zebu(Follower),
            zebu(Follower),
            java(Follower),
        ],
        ..PLAIN
    },
    Condition {
        name: "java-leader",
        seats: &[java(Leader), zebu(Follower), zebu(Follower)],
        ..PLAIN
    },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The process is stopped, and then continues.
    Pause,
    /// The process is killed, and then started again.
    Kill,
    /// The packets between the server and the other servers are dropped. Clients still reach the server.
    Cut,
    /// Like [`Fault::Cut`], but the servers notice at once: their connections fail.
    Reset,
    /// A learner's connection to its leader fails again and again, and can be opened again at once.
    Flap,
    /// A learner's disk hangs during an election, for which the leader is paused in the first half of the time.
    Hang,
}

impl Fault {
    const ALL: [Self; 6] = [Self::Pause, Self::Kill, Self::Cut, Self::Reset, Self::Flap, Self::Hang];

    /// Servers notice a kill or a reset at once, so its duration matters less than that of a silence.
    fn seconds(self, victim: Role) -> &'static [u64] {
        match self {
            Self::Pause | Self::Cut => &[1, 2, 3, 4, 6, 8, 12],
            Self::Kill | Self::Reset => &[1, 8],
            Self::Flap | Self::Hang if victim == Leader => &[],
            Self::Flap => &[9],
            // Java elects too, and the next leader has time to end sessions.
            Self::Hang => &[30],
        }
    }
}

/// The role of a server before the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Leader,
    Follower,
    Observer,
}

/// One fault of one server, under one condition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) condition: &'static Condition,
    pub(super) fault: Fault,
    /// The index of the seat that has the fault: the first one with its role.
    pub(super) victim: usize,
    pub(super) duration: Duration,
}

impl Case {
    pub(super) fn all(condition: &'static Condition) -> Vec<Self> {
        let mut cases = Vec::new();
        // With three servers, a hanging disk and a paused leader leave no quorum that could pass a lock on.
        for fault in Fault::ALL
            .into_iter()
            .filter(|fault| *fault != Fault::Hang || condition.seats.len() > 3)
        {
            for role in [Leader, Follower, Observer] {
                let Some(victim) = condition.seats.iter().position(|seat| seat.role == role) else {
                    continue;
                };
                cases.extend(fault.seconds(role).iter().map(|seconds| Self {
                    condition,
                    fault,
                    victim,
                    duration: Duration::from_secs(*seconds),
                }));
            }
        }
        cases
    }

    pub(super) fn role(&self) -> Role {
        self.condition.seats[self.victim].role
    }

    pub(super) fn disturbs_leader(&self) -> bool {
        self.role() == Leader || self.fault == Fault::Hang
    }

    /// Returns for how long the victim is not heard. After a cut, a link stalls until TCP's next retransmission: Linux
    /// first waits 200 ms and a round trip, and then twice as long each time.
    pub(super) fn silence(&self) -> Duration {
        if self.fault != Fault::Cut {
            return self.duration;
        }
        let first = Duration::from_millis(200) + self.condition.round_trip();
        let mut stall = first;
        while stall <= self.duration {
            stall = 2 * stall + first;
        }
        stall
    }

    /// Returns whether the case's name begins with the parts of `pattern`. The part `any` matches every part.
    pub(super) fn matches(&self, pattern: &str) -> bool {
        let name = self.to_string();
        let mut parts = name.split('/');
        pattern
            .split('/')
            .all(|wanted| parts.next().is_some_and(|part| wanted == part || wanted == "any"))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (condition, seconds) = (self.condition.name, self.duration.as_secs());
        formatter.pad(&format!("{condition}/{:?}/{:?}/{seconds}", self.fault, self.role()).to_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_selects_cases_by_whole_parts() {
        let count = |pattern| Case::all(&PLAIN).iter().filter(|case| case.matches(pattern)).count();
        assert_eq!(count("plain/cut/leader/3"), 1);
        assert_eq!(count("any/kill"), 4);
        assert_eq!(count("plain/cu"), 0);
        assert_eq!(count("plain/cut/leader/3/4"), 0);
    }
}
