//! Three-voter ensembles that mix one or two Java servers with zebu, led by either kind. Some also have zebu and Java
//! observers. Each server is killed in turn, the leader last, while clients exercise all features.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::agreement::Digests;
use super::{agreement, logs, strangers};
use crate::harness::context::Context;
use crate::harness::dump::{self, Loader};
use crate::harness::protection::{Protection, Sasl};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::java::{JavaOptions, JavaVersion};
use zebu_testkit::load::client::Habits;
use zebu_testkit::load::{Load, PROPERTIES, Progress};
use zebu_testkit::ports;
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;

/// Time limit for servers to start serving clients. JVMs start slowly when several of them share two cores.
pub(super) const SERVES_WITHIN: Duration = Duration::from_secs(90);
/// Five clients. Three keep their sessions and move from server to server; the other two close their sessions or let
/// them expire.
pub(super) const CLIENTS: [Habits; OPEN + 2] = [MOVING, MOVING, MOVING, RESTLESS, RESTLESS];
/// Number of clients that leave their sessions open at the end. Every member's data must then contain these sessions.
pub(super) const OPEN: usize = 3;
const RESTLESS: Habits = Habits {
    think: Duration::from_millis(25),
    ..Habits::RESTLESS
};
const MOVING: Habits = Habits {
    moves: true,
    ..Habits::STEADY
};
/// Number of voting members.
const VOTERS: usize = 3;

/// An ensemble to test, and what happens to it.
#[derive(Clone, Debug)]
pub(super) struct Case {
    /// The program each member runs: the three voters first, then the observers. The third voter is the initial leader.
    pub(super) programs: Vec<Product>,
    /// Whether observers connect to followers instead of the leader (`observerMasterPort`).
    pub(super) masters: bool,
    /// Whether killed followers also lose their data. They must then fetch a full snapshot while writes continue.
    pub(super) wiped: bool,
    /// Whether the test begins with unusual or invalid requests that no client library would send.
    pub(super) strangers: bool,
    /// Whether a session is known only to its own server until it creates an ephemeral node (local sessions).
    pub(super) local_sessions: bool,
    /// Whether the connections between members use TLS and SASL.
    pub(super) protection: Protection,
    /// How many times each member is killed.
    pub(super) rounds: u32,
    /// Number of requests that clients must complete before the next member is killed or restarted.
    pub(super) requests: u64,
}

/// Returns the test cases for mixed ensembles with these Java releases.
pub(super) fn all(versions: &[JavaVersion], rounds: u32) -> Vec<Case> {
    let mut cases = Vec::new();
    for (number, version) in versions.iter().enumerate() {
        let java = Product::Java(*version);
        let zebu = Product::Zebu;
        for (place, programs) in [
            [java, java, zebu],
            [java, zebu, java],
            [zebu, java, zebu],
            [zebu, zebu, java],
        ]
        .into_iter()
        .enumerate()
        {
            cases.push(Case {
                programs: programs.into(),
                masters: false,
                wiped: false,
                strangers: false,
                local_sessions: (number + place).is_multiple_of(2),
                protection: Protection::default(),
                rounds,
                requests: 300,
            });
        }
    }
    cases
}

/// Returns the test cases in which followers lose their data and fetch a full snapshot under load: zebu followers with
/// a Java leader, and vice versa.
pub(super) fn wiped(versions: &[JavaVersion], rounds: u32) -> Vec<Case> {
    let mut cases = Vec::new();
    for version in versions {
        let java = Product::Java(*version);
        let zebu = Product::Zebu;
        for programs in [[java, java, zebu], [zebu, zebu, java]] {
            cases.push(Case {
                programs: programs.into(),
                masters: false,
                wiped: true,
                strangers: false,
                local_sessions: false,
                protection: Protection::default(),
                rounds,
                requests: 1000,
            });
        }
    }
    cases
}

/// Returns the test cases with two observers, one running zebu and one running Java. The observers connect either to
/// the leader or to followers, and the leader runs either zebu or Java.
pub(super) fn observers(versions: &[JavaVersion], rounds: u32) -> Vec<Case> {
    let mut cases = Vec::new();
    for version in versions {
        let java = Product::Java(*version);
        let zebu = Product::Zebu;
        for masters in [false, true] {
            for voters in [[java, zebu, zebu], [zebu, java, java]] {
                cases.push(Case {
                    programs: voters.into_iter().chain([java, zebu]).collect(),
                    masters,
                    wiped: false,
                    strangers: false,
                    local_sessions: false,
                    protection: Protection::default(),
                    rounds,
                    requests: 200,
                });
            }
        }
    }
    cases
}

/// Returns the Java-only test cases.
pub(super) fn control(versions: &[JavaVersion], rounds: u32) -> Vec<Case> {
    let case = |version: &JavaVersion| Case {
        programs: vec![Product::Java(*version); 3],
        masters: false,
        wiped: false,
        strangers: false,
        local_sessions: false,
        protection: Protection::default(),
        rounds,
        requests: 300,
    };
    versions.iter().map(case).collect()
}

impl Case {
    /// Returns a human-readable description of the test case.
    pub(super) fn name(&self) -> String {
        let names: Vec<String> = self.programs.iter().map(|program| program.name()).collect();
        let mut name = format!("{} and {}, led by {}", names[0], names[1], names[2]);
        if names.len() > VOTERS {
            let whom = if self.masters { "followers" } else { "the leader" };
            name.push_str(&format!(", {} observe {whom}", names[VOTERS..].join(" and ")));
        }
        if self.wiped {
            name.push_str(", followers without data");
        }
        if self.local_sessions {
            name.push_str(", local sessions");
        }
        name.push_str(&self.protection.name());
        name
    }

    /// Runs this test case and returns the problems found.
    ///
    /// # Errors
    /// When the ensemble does not start serving clients, or clients make no progress.
    pub(super) fn run(&self, context: &Context, loader: &Loader, seed: u64, dir: &Path) -> Result<Vec<String>> {
        let (mut setup, places) = self.layout()?;
        let _kdc = self.protection.add_to(&mut setup, &places, dir)?;
        let mut ensemble = Ensemble::prepare(context.workspace(), dir, &setup, &self.programs, &places)?;
        let outcome = self.lead_through(context, loader, &mut ensemble, &setup.java.properties, seed, dir);
        outcome.map_err(|error| ensemble.explain(error))
    }

    /// Waits until the leader reports the expected number of observers, which is 0 if they connect to followers.
    fn await_observers(&self, ensemble: &Ensemble) -> Result<()> {
        let expected = if self.masters { 0 } else { self.programs.len() - VOTERS };
        agreement::await_learners(ensemble, VOTERS - 1, &["zk_synced_observers"], expected)
    }

    /// Returns the ensemble configuration and the members' addresses.
    fn layout(&self) -> Result<(Setup, Vec<Place>)> {
        let count = u16::try_from(self.programs.len())?;
        let mut setup = setup(self.local_sessions);
        let mut places = Place::loopback_free(count)?;
        setup.observers = (VOTERS..self.programs.len()).collect();
        // Give each member its own IP address in two cases. With `observerMasterPort`, all members listen on the same
        // port number. With Kerberos, each member's principal is derived from its address.
        if self.masters || self.protection.sasl == Sasl::Kerberos {
            for (place, last) in places.iter_mut().zip(1..) {
                place.address = Ipv4Addr::new(127, 0, 0, last);
            }
        }
        if self.masters {
            setup.lines.push(format!("observerMasterPort={}", ports::free_port()?));
        }
        Ok((setup, places))
    }

    fn lead_through(
        &self,
        context: &Context,
        loader: &Loader,
        ensemble: &mut Ensemble,
        properties: &[(String, String)],
        seed: u64,
        dir: &Path,
    ) -> Result<Vec<String>> {
        ensemble.start_led_by(VOTERS - 1, SERVES_WITHIN)?;
        if self.programs.len() > VOTERS {
            self.await_observers(ensemble)?;
        }
        if self.strangers {
            strangers::visit(ensemble, self.programs[VOTERS - 1])?;
        }
        let mut load = Load::new(&ensemble.servers(), &CLIENTS, Random::new(seed))?;
        let mut faults = load.during(|progress| self.kill_all(context, ensemble, progress))?;
        let found = agreement::conclude(context, loader, ensemble, properties, &mut load, OPEN, dir)?;
        faults.extend(found);
        faults.extend(logs::failed_over_commits(ensemble.members()));
        Ok(faults)
    }

    /// Kills and restarts each member in turn, the leader last. Returns any unexpected digest mismatches.
    fn kill_all(&self, context: &Context, ensemble: &mut Ensemble, progress: &Progress<'_>) -> Result<Vec<String>> {
        let more = || progress.more(self.requests);
        let mut faults = Vec::new();
        // If observers connect to followers, tolerate temporary digest mismatches. These occur because a Java follower,
        // like a Java leader, sends its snapshot while the tree is still changing.
        let mut digests = Digests::new(self.masters);
        let mut leader = ensemble.wait_until_all_serve(SERVES_WITHIN)?;
        faults.extend(digests.settled(ensemble, leader));
        more()?;
        for _ in 0..self.rounds {
            let mut victims: Vec<usize> = (0..self.programs.len()).filter(|index| *index != leader).collect();
            // Do not kill the leader in tests that wipe the followers. These tests check snapshot transfers between
            // zebu and Java, so the leader must keep running a different implementation than its followers.
            if !self.wiped {
                victims.push(leader);
            }
            for victim in victims {
                faults.extend(digests.unchanged(ensemble));
                context.say(&format!("{}: kill {}", self.name(), ensemble.members()[victim].name()));
                ensemble.member(victim).kill()?;
                // All remaining members must serve clients, even observers that were connected to the killed member.
                for other in (0..self.programs.len()).filter(|other| *other != victim) {
                    ensemble.member(other).wait_until_serving(SERVES_WITHIN)?;
                }
                more()?;
                if self.wiped {
                    let data = ensemble.members()[victim].data().join("version-2");
                    fs::remove_dir_all(&data).with_context(|| format!("cannot remove {}", data.display()))?;
                } else if let Product::Java(JavaVersion::Debian38 | JavaVersion::Maven38) =
                    ensemble.members()[victim].program()
                {
                    dump::remove_empty_logs(&ensemble.members()[victim].data())?;
                }
                ensemble.member(victim).start()?;
                leader = ensemble.wait_until_all_serve(SERVES_WITHIN)?;
                faults.extend(digests.settled(ensemble, leader));
                more()?;
            }
        }
        faults.extend(digests.unchanged(ensemble));
        Ok(faults)
    }
}

/// Returns the ensemble configuration shared by these tests.
pub(super) fn setup(local_sessions: bool) -> Setup {
    let local = ["localSessionsEnabled=true", "localSessionsUpgradingEnabled=true"];
    let mut lines: Vec<String> = [
        "snapCount=1000",
        "preAllocSize=64",
        "maxClientCnxns=0",
        "maxSessionTimeout=600000",
        // Several JVMs at once can keep a server from running for more than the default of a second.
        "silenceLimitMs=5000",
    ]
    .map(str::to_owned)
    .into();
    if local_sessions {
        lines.extend(local.map(str::to_owned));
    }
    Setup {
        // Use a quarter of the usual tick length, which shortens elections.
        tick_ms: 500,
        init_limit_ticks: 40,
        sync_limit_ticks: 10,
        lines,
        java: JavaOptions::new(192, &PROPERTIES),
        ..Setup::default()
    }
}
