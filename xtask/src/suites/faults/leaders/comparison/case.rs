//! The conditions and the faults of the comparison.

use std::fmt;
use std::time::Duration;

/// What an ensemble has to live with in all its cases.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) name: &'static str,
    pub(super) tick_ms: u32,
    pub(super) sync_limit_ticks: u32,
    /// Duration of each sync.
    pub(super) sync_ms: u32,
    /// Delay of each packet between two servers, in one direction.
    pub(super) link_ms: u32,
    /// The kinds of sessions. The first has the shortest timeout that the servers grant: two ticks.
    pub(super) sessions: [Kind; 3],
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
pub(super) const PLAIN: Condition = Condition {
    name: "plain",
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

pub(super) static CONDITIONS: [Condition; 6] = [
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
}

impl Fault {
    /// Servers notice a kill or a reset at once, so its duration matters less than that of a silence.
    fn seconds(self) -> &'static [u64] {
        match self {
            Self::Pause | Self::Cut => &[1, 2, 3, 4, 6, 8],
            Self::Kill | Self::Reset => &[1, 8],
        }
    }
}

/// The role of a server before the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Leader,
    Follower,
}

/// One fault of one server, under one condition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) condition: &'static Condition,
    pub(super) fault: Fault,
    pub(super) victim: Role,
    pub(super) duration: Duration,
}

impl Case {
    pub(super) fn all(condition: &'static Condition) -> Vec<Self> {
        let mut cases = Vec::new();
        for fault in [Fault::Pause, Fault::Kill, Fault::Cut, Fault::Reset] {
            for victim in [Role::Leader, Role::Follower] {
                cases.extend(fault.seconds().iter().map(|seconds| Self {
                    condition,
                    fault,
                    victim,
                    duration: Duration::from_secs(*seconds),
                }));
            }
        }
        cases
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
        formatter.pad(&format!("{condition}/{:?}/{:?}/{seconds}", self.fault, self.victim).to_lowercase())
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
