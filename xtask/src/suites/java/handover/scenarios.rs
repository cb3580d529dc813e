//! The crash test scenarios. Together they cover every system call that a server uses to modify its data directory.

use super::course::Stretch;
use super::leader::Way;

/// A test scenario: some preparatory runs of a server, then one traced run in which crashes are simulated.
#[derive(Debug)]
pub(super) struct Scenario {
    /// Name used on the command line.
    pub(super) name: &'static str,
    /// Description shown in reports.
    pub(super) what: &'static str,
    /// Extra `zoo.cfg` lines for every server that uses the data directory.
    pub(super) lines: &'static [&'static str],
    /// Server runs that fill the data directory before the actual test. No crashes are simulated during this setup.
    pub(super) earlier: &'static [Stretch],
    pub(super) recorded: Stretch,
}

const NOTHING: Stretch = Stretch {
    missed: 0,
    way: None,
    proposals: 0,
    uncommitted: 0,
    leads: false,
};

/// A first run with a few transactions.
const SHORT: Stretch = Stretch {
    proposals: 3,
    ..NOTHING
};

/// A server run that leaves two uncommitted transactions in this server's log and in no other member's.
const ALONE: Stretch = Stretch {
    uncommitted: 2,
    ..SHORT
};

/// Settings that make a server take snapshots as often as possible.
const SNAPSHOTS: &[&str] = &["snapCount=4", "snapSizeLimitInKb=1"];

pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "first",
        what: "starts on an empty directory and gets the leader's tree",
        lines: &[],
        earlier: &[],
        recorded: Stretch {
            missed: 3,
            way: Some(Way::Tree),
            ..SHORT
        },
    },
    Scenario {
        name: "empty",
        what: "starts on an empty directory together with the others",
        lines: &[],
        earlier: &[],
        recorded: SHORT,
    },
    Scenario {
        name: "behind",
        what: "gets the transactions of two epochs that it has missed",
        lines: &[],
        earlier: &[SHORT],
        recorded: Stretch { missed: 4, ..SHORT },
    },
    Scenario {
        name: "tree",
        what: "gets the leader's tree in place of its own",
        lines: &[],
        earlier: &[SHORT, SHORT],
        recorded: Stretch {
            missed: 4,
            way: Some(Way::Tree),
            ..SHORT
        },
    },
    Scenario {
        name: "ahead",
        what: "takes back transactions that its leader does not have",
        lines: &[],
        earlier: &[SHORT, ALONE],
        recorded: SHORT,
    },
    Scenario {
        name: "astray",
        what: "gets the leader's tree in place of a history that went another way",
        lines: &[],
        earlier: &[SHORT, ALONE],
        recorded: Stretch { missed: 3, ..SHORT },
    },
    Scenario {
        name: "back",
        what: "gets the leader's tree, which is older than its own",
        lines: &[],
        earlier: &[SHORT, ALONE],
        recorded: Stretch {
            way: Some(Way::Tree),
            ..SHORT
        },
    },
    Scenario {
        name: "leader",
        what: "becomes the leader",
        lines: &[],
        earlier: &[SHORT, SHORT],
        recorded: Stretch { leads: true, ..NOTHING },
    },
    Scenario {
        name: "snapshots",
        what: "writes snapshots and begins new logs while transactions come in",
        lines: SNAPSHOTS,
        earlier: &[SHORT],
        recorded: Stretch {
            proposals: 12,
            ..NOTHING
        },
    },
    Scenario {
        name: "purge",
        what: "deletes old snapshots and logs",
        lines: &[
            "snapCount=4",
            "snapSizeLimitInKb=1",
            "autopurge.purgeInterval=1",
            "autopurge.snapRetainCount=3",
        ],
        earlier: &[SHORT, SHORT, SHORT, SHORT, SHORT],
        recorded: SHORT,
    },
];
