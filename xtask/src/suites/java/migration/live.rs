//! Migrates an ensemble from Java or an older zebu to this zebu and back under load, one server at a time, keeping the
//! same data directories. Clients may lose connections but must not notice anything else.
//!
//! Follows the migration guide (`docs/migration.md`): each server must be synchronized and serving clients before the
//! next one is stopped, and the leader is replaced last.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::agreement::{self, Digests};
use super::figures::{self, Span, Step};
use crate::harness::context::Context;
use crate::harness::dump::Loader;
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::history::Record;
use zebu_testkit::java::{JavaOptions, JavaVersion};
use zebu_testkit::load::client::Habits;
use zebu_testkit::load::{Load, PROPERTIES, Progress};
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;

/// Time limit for servers to start serving clients. JVMs start slowly when several of them share two cores.
const SERVES_WITHIN: Duration = Duration::from_secs(90);
const STOP_WITHIN: Duration = Duration::from_secs(20);
/// Eight clients. Six keep their sessions and are used for measurements; two repeatedly open and close sessions.
const CLIENTS: [Habits; STEADY + 2] = [KEEPS, KEEPS, KEEPS, KEEPS, KEEPS, KEEPS, ENDS, ENDS];
const STEADY: usize = 6;
const KEEPS: Habits = Habits {
    // A common session timeout in production.
    session_ms: 10_000,
    lives_ms: 9_000,
    patience: Duration::from_millis(3300),
    ..Habits::STEADY
};
const ENDS: Habits = Habits {
    lives_ms: 3000,
    think: Duration::from_millis(25),
    ..Habits::RESTLESS
};
/// Number of requests that clients must complete before the next server is restarted.
const REQUESTS: u64 = 600;

/// What a server runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Release<'a> {
    Java(JavaVersion),
    /// A name for the table, and the full path of the program.
    Zebu(&'a str, &'a Path),
}

impl Release<'_> {
    fn name(self) -> String {
        match self {
            Self::Java(version) => Product::Java(version).name(),
            Self::Zebu(name, _) => name.to_owned(),
        }
    }

    /// Returns the product to start. For zebu, first points `link`, by which all members start zebu, to this release.
    fn install(self, link: &Path) -> Result<Product> {
        match self {
            Self::Java(version) => Ok(Product::Java(version)),
            Self::Zebu(_, program) => {
                let next = link.with_extension("next");
                symlink(program, &next)?;
                fs::rename(next, link)?;
                Ok(Product::Zebu)
            }
        }
    }
}

/// Migrates from the first release to the second and back, and prints how each step affected clients.
/// Returns the faults found.
///
/// # Errors
/// When the ensemble does not start serving clients, or clients make no progress.
pub(super) fn run(
    context: &Context,
    loader: &Loader,
    releases: [Release<'_>; 2],
    seed: u64,
    dir: &Path,
) -> Result<Vec<String>> {
    // Use the timing from ZooKeeper's sample configuration, so that the results apply to typical installations.
    let setup = Setup {
        lines: ["snapCount=2000", "preAllocSize=64", "maxClientCnxns=0"]
            .map(str::to_owned)
            .into(),
        java: JavaOptions::new(192, &PROPERTIES),
        ..Setup::default()
    };
    let link = dir.join("zebu");
    let workspace = context.workspace().with_zebu_binary(link.clone());
    let places = Place::loopback_free(3)?;
    let mut ensemble = Ensemble::prepare(&workspace, dir, &setup, &[releases[0].install(&link)?; 3], &places)?;
    let outcome = under_load(context, &mut ensemble, releases, &link, seed).and_then(|(mut load, mut faults)| {
        let properties = &setup.java.properties;
        let found = agreement::conclude(context, loader, &mut ensemble, properties, &mut load, 0, dir)?;
        faults.extend(found);
        Ok(faults)
    });
    outcome.map_err(|error| ensemble.explain(error))
}

fn under_load(
    context: &Context,
    ensemble: &mut Ensemble,
    releases: [Release<'_>; 2],
    link: &Path,
    seed: u64,
) -> Result<(Load, Vec<String>)> {
    ensemble.start()?;
    ensemble.wait_until_all_serve(SERVES_WITHIN)?;
    let mut load = Load::new(&ensemble.servers(), &CLIENTS, Random::new(seed))?;
    let (steps, mut faults) = load.during(|progress| {
        let mut way = Way {
            context,
            ensemble,
            progress,
            link,
            running: [releases[0]; 3],
            digests: Digests::default(),
            faults: Vec::new(),
            steps: Vec::new(),
        };
        way.go(releases)?;
        Ok((way.steps, way.faults))
    })?;
    faults.extend(show(context, &steps, load.records()));
    let steady = load
        .records()
        .iter()
        .filter(|record| (1..=STEADY).contains(&(record.client as usize)));
    let sessions = BTreeSet::from_iter(steady.map(|record| record.session)).len();
    faults.extend((sessions != STEADY).then(|| format!("{STEADY} steady clients have needed {sessions} sessions")));
    Ok((load, faults))
}

/// A migration to zebu and back.
struct Way<'a> {
    context: &'a Context,
    ensemble: &'a mut Ensemble,
    progress: &'a Progress<'a>,
    link: &'a Path,
    /// What each member runs.
    running: [Release<'a>; 3],
    digests: Digests,
    faults: Vec<String>,
    steps: Vec<Step>,
}

impl<'a> Way<'a> {
    fn go(&mut self, [old, new]: [Release<'a>; 2]) -> Result<()> {
        // For comparison, first restart a follower and the leader without changing their release.
        let leader = self.all_is_well()?;
        self.step((leader + 1) % 3, old)?;
        self.step(leader, old)?;
        self.all_become(new)?;
        let leader = self.all_is_well()?;
        self.step((leader + 1) % 3, new)?;
        self.step(leader, new)?;
        self.all_become(old)
    }

    /// Restarts the members one by one so that they all run `program`. The leader goes last.
    fn all_become(&mut self, program: Release<'a>) -> Result<()> {
        while let Some(next) = self.next(program)? {
            self.step(next, program)?;
        }
        Ok(())
    }

    /// Returns the index of the next member to switch to `program`, or `None` if all members already run it. Followers
    /// are switched before the leader.
    fn next(&mut self, program: Release<'a>) -> Result<Option<usize>> {
        let leader = self.all_is_well()?;
        let others = (0..self.running.len()).filter(|index| *index != leader);
        Ok(others.chain([leader]).find(|index| self.running[*index] != program))
    }

    /// Waits until the next step may begin: all members are serving clients, one is the leader, and its followers are
    /// synchronized. Returns the leader's index.
    fn all_is_well(&mut self) -> Result<usize> {
        let leader = self.ensemble.wait_until_all_serve(SERVES_WITHIN)?;
        agreement::await_learners(self.ensemble, leader, &["zk_synced_followers"], 2)?;
        Ok(leader)
    }

    /// Waits until all members are serving and the clients have completed some requests. Then stops one member and
    /// starts `program` in its place.
    fn step(&mut self, index: usize, program: Release<'a>) -> Result<()> {
        let leader = self.all_is_well()?;
        let found = self.digests.settled(self.ensemble, leader);
        self.faults.extend(found);
        self.progress.more(REQUESTS)?;
        let found = self.digests.unchanged(self.ensemble);
        self.faults.extend(found);
        let was = self.running[index];
        let sid = self.ensemble.members()[index].sid();
        let what = if was == program {
            format!("{sid}: {} again", was.name())
        } else {
            format!("{sid}: {} → {}", was.name(), program.name())
        };
        self.context.say(&what);
        let begin_ns = self.progress.now_ns();
        let begin = Instant::now();
        let member = self.ensemble.member(index);
        let status = member.stop(STOP_WITHIN)?;
        ensure!(
            matches!(was, Release::Java(_)) || status.is_some_and(|status| status.success()),
            "zebu ended with {status:?}"
        );
        let stopping = begin.elapsed();
        member.change_program(program.install(self.link)?);
        self.running[index] = program;
        let start = Instant::now();
        member.start()?;
        self.all_is_well()?;
        let coming_back = start.elapsed();
        self.progress.more(REQUESTS)?;
        self.steps.push(Step {
            what,
            led: index == leader,
            span: Span {
                begin_ns,
                end_ns: self.progress.now_ns(),
            },
            stopping,
            coming_back,
        });
        Ok(())
    }
}

/// Prints a table of how each migration step affected clients. Returns an error message for each step that blocked
/// writes for too long.
fn show(context: &Context, steps: &[Step], records: &[Record]) -> Vec<String> {
    let rows: Vec<_> = steps
        .iter()
        .map(|step| (step, step.span.effect(records, STEADY)))
        .collect();
    context.announce(&figures::table(&rows, STEADY));
    // The baseline is how long writes were blocked during the first leader restart, before any server was switched. No
    // other restart may exceed this baseline by more than 500 ms.
    let election = rows.iter().find(|(step, _)| step.led).map(|(_, effect)| effect.gap);
    let limit = election.unwrap_or_default() + Duration::from_millis(500);
    rows.iter()
        .filter(|(_, effect)| effect.gap > limit)
        .map(|(step, effect)| {
            format!(
                "{}: no write for {:?}; when the leader was stopped before the migration it was {election:?}",
                step.what, effect.gap
            )
        })
        .collect()
}
