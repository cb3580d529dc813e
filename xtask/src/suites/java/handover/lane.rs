//! A worker that runs a member, simulates crashes, and starts other servers on the resulting data directories.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::alarm;
use super::course::{Counters, Knowledge, Stretch};
use super::files::{Disk, Image, Loss};
use super::leader::Leader;
use super::member::{Home, Hosts, Servers, Traced};
use super::record::{self, Before, Crash, Leadership};
use super::scenarios::Scenario;
use super::voters::Candidate;
use super::{PRODUCTS, Plan};
use crate::harness::context::{Context, Tally};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::ports;
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;

/// The first word of the error message for a server that fails to start.
const REFUSED: &str = "refused";

/// How many times to restart a failed server on the same files, to see whether the failure is reproducible.
const REPETITIONS: usize = 3;

pub(super) struct Lane<'a> {
    context: &'a Context,
    hosts: Hosts<'a>,
    folder: &'a Path,
    /// Number of folders created so far.
    homes: usize,
}

/// A simulated crash, together with the state that a server is expected to recover afterwards.
struct Case<'a> {
    scenario: &'static Scenario,
    product: Product,
    crash: &'a Crash,
    knowledge: Knowledge,
    /// How the Java releases behave on the files left by this crash. Computed only after a check has failed.
    java: Option<JavaAlone>,
}

/// Results of starting each Java release on the files left by a crashed Java server. If Java cannot recover from these
/// files either, zebu is allowed to fail in the same way.
pub(super) struct JavaAlone {
    /// Whether at least one Java release started successfully and passed all checks.
    copes: bool,
    /// How the Java releases failed, such as `LOST` (lost acknowledged data) or `refused` (refused to start).
    faults: BTreeSet<String>,
    /// Whether the crash has destroyed the only snapshot. A new Java server can write `snapshot.0` a second time, in place.
    lacks_snapshot: bool,
}

impl JavaAlone {
    /// Returns whether a failure should be ignored because Java ZooKeeper also fails on the same directory.
    ///
    /// Normally, some Java release must fail in the same way. The exception is a refusal to start, which is ignored
    /// only if no Java release passes the checks, and either one of them starts anyway or no snapshot is left.
    pub(super) fn excuses(&self, error: &anyhow::Error) -> bool {
        let kind = kind(error);
        if kind == REFUSED {
            !self.copes && (self.lacks_snapshot || self.faults.iter().any(|fault| fault != REFUSED))
        } else {
            self.faults.contains(&kind)
        }
    }
}

/// Totals for one traced server run, summed over all crashes simulated in it.
#[derive(Default)]
struct Verdict {
    tally: Tally,
    /// Number of failures that were ignored because Java ZooKeeper also fails on the same files.
    excused: usize,
    /// Failures already printed to the console, keyed by error kind and by the servers started after the crash.
    known: BTreeSet<String>,
    /// Number of duplicate failures. Their details go to the log but not to the console.
    alike: usize,
}

impl<'a> Lane<'a> {
    /// Creates a worker. `classes` holds the Java classes built by [`super::member::compile`]. The worker writes all
    /// its files to `folder`.
    pub(super) fn new(context: &'a Context, classes: &'a Path, folder: &'a Path) -> Self {
        Self {
            context,
            hosts: Hosts::new(context, classes, folder.to_path_buf()),
            folder,
            homes: 0,
        }
    }

    pub(super) fn home(&mut self) -> Home {
        self.homes += 1;
        Home {
            folder: self.folder.join(self.homes.to_string()),
        }
    }

    /// Runs a scenario under `strace`. Then simulates crashes during that run and checks that servers can recover.
    pub(super) fn judge(&mut self, plan: &Plan, scenario: &'static Scenario, product: Product) -> Tally {
        let name = format!("{} {}", product.name(), scenario.name);
        self.context.say(&format!("{name}: it {}", scenario.what));
        let (crashes, knowledge) = match self.recorded(scenario, product) {
            Ok(recorded) => recorded,
            Err(error) => {
                self.context.announce(&format!("{name}: cannot be recorded: {error:#}"));
                return Tally::of(false);
            }
        };
        let mut random = Random::new(plan.seed);
        let chosen = plan.choose(&crashes, &mut random);
        let mut verdict = Verdict::default();
        for crash in &chosen {
            let mut knowledge = knowledge.clone();
            knowledge.promise = crash.promise;
            let mut case = Case {
                scenario,
                product,
                crash,
                knowledge,
                java: None,
            };
            for order in plan.then.orders(product, &mut random) {
                self.hand_on(&mut case, &order, &mut verdict);
            }
        }
        let Tally { passed, failed } = verdict.tally;
        let mut summary = format!(
            "{name}: {} of {} crashes, {} servers started after them, {failed} of them wrong",
            chosen.len(),
            crashes.len(),
            passed + failed,
        );
        if verdict.alike > 0 {
            summary.push_str(&format!(" ({} more of the same kind are in the log)", verdict.alike));
        }
        if verdict.excused > 0 {
            summary.push_str(&format!("; {} times as wrong as Java alone", verdict.excused));
        }
        self.context.announce(&summary);
        verdict.tally
    }

    /// Runs a scenario under `strace`. Returns the crash points to simulate and the server's expected final state.
    fn recorded(&mut self, scenario: &Scenario, product: Product) -> Result<(Vec<Crash>, Knowledge)> {
        let home = self.home();
        let mut knowledge = Knowledge::default();
        for stretch in scenario.earlier {
            let earlier = self.stretch(scenario.lines, product, &home, &mut knowledge, *stretch);
            earlier.context("in an earlier life")?;
        }
        let crashes = self.record(scenario.lines, product, &home, &mut knowledge, scenario.recorded)?;
        fs::remove_dir_all(&home.folder)?;
        Ok((crashes, knowledge))
    }

    /// Starts and checks a sequence of servers (`order`), one at a time, on the data directory left by the crash.
    fn hand_on(&mut self, case: &mut Case<'_>, order: &[Product], verdict: &mut Verdict) {
        let mut knowledge = case.knowledge.clone();
        let mut image = case.crash.image.clone();
        for (number, product) in order.iter().enumerate() {
            // Failures that involve only Java servers are not counted against zebu.
            let is_ours = case.product == Product::Zebu || order[..=number].contains(&Product::Zebu);
            let before = knowledge.clone();
            match self.live(case.scenario.lines, *product, &image, &mut knowledge) {
                Ok(left) => image = left,
                Err(_) if !is_ours => return,
                Err(error) if self.is_excused(case, &error) => {
                    verdict.excused += 1;
                    return;
                }
                Err(error) => {
                    verdict.tally.failed += 1;
                    if self.report(case, &order[..=number], &image, &error, verdict) {
                        self.repeat(case.scenario.lines, *product, &image, &before);
                    }
                    return;
                }
            }
            verdict.tally.passed += u64::from(is_ours);
        }
    }

    fn is_excused(&mut self, case: &mut Case<'_>, error: &anyhow::Error) -> bool {
        if case.product == Product::Zebu {
            return false;
        }
        let find = || self.java_alone(case.scenario.lines, &case.crash.image, &case.knowledge);
        case.java.get_or_insert_with(find).excuses(error)
    }

    /// Starts each Java release on its own copy of a data directory, to see how Java ZooKeeper itself fails there.
    pub(super) fn java_alone(&mut self, lines: &[&str], image: &Image, knowledge: &Knowledge) -> JavaAlone {
        let mut alone = JavaAlone {
            copes: false,
            faults: BTreeSet::new(),
            lacks_snapshot: !image.has_whole_snapshot(),
        };
        for release in PRODUCTS.iter().filter(|product| **product != Product::Zebu) {
            match self.live(lines, *release, image, &mut knowledge.clone()) {
                Ok(_) => alone.copes = true,
                Err(error) => _ = alone.faults.insert(kind(&error)),
            }
        }
        alone
    }

    /// Reports a failure. Returns `false` if the same sequence of servers has already failed in the same way.
    fn report(
        &self,
        case: &Case<'_>,
        order: &[Product],
        image: &Image,
        error: &anyhow::Error,
        verdict: &mut Verdict,
    ) -> bool {
        let (scenario, crash) = (case.scenario, case.crash);
        let names: Vec<String> = order.iter().map(|product| product.name()).collect();
        let text = format!(
            "{} {}: {} at call {} ({}); then {}:\n  {error:#}\n  left by the crash: {}\n  found by the last one: {}\n  \
             again: cargo xtask handover --only {} --by {} --call {} --then {}",
            case.product.name(),
            scenario.what,
            crash.loss.what(),
            crash.call,
            crash.what,
            names.join(", "),
            crash.image.listing(),
            image.listing(),
            scenario.name,
            case.product.name(),
            crash.call,
            names.join(" --then ")
        );
        let is_new = verdict.known.insert(format!("{} {}", kind(error), names.join(" ")));
        if is_new {
            self.context.announce(&text);
        } else {
            verdict.alike += 1;
            self.context.say(&text);
        }
        is_new
    }

    /// Restarts a failed server several times on the same files, to see whether the failure is reproducible. Saves a
    /// copy of the files for inspection.
    fn repeat(&mut self, lines: &[&str], product: Product, image: &Image, knowledge: &Knowledge) {
        let mut fails = |_: &usize| self.live(lines, product, image, &mut knowledge.clone()).is_err();
        let failed = (0..REPETITIONS).filter(|at| fails(at)).count();
        let kept = self.context.log_path().with_extension(format!("files-{}", self.homes));
        let is_kept = image.write(&kept).is_ok();
        self.context.announce(&format!(
            "  {} on the same files again: {failed} of {REPETITIONS} starts failed{}",
            product.name(),
            if is_kept {
                format!("; the files are in {}", kept.display())
            } else {
                String::new()
            },
        ));
    }

    /// Starts, checks and stops a server on a copy of the data directory `image`. Returns the modified copy.
    fn live(&mut self, lines: &[&str], product: Product, image: &Image, knowledge: &mut Knowledge) -> Result<Image> {
        let home = self.home();
        image.write(&home.data())?;
        let outcome = self.stretch(lines, product, &home, knowledge, Stretch::PROBE);
        let left = outcome.and_then(|()| Image::read(&home.data()));
        fs::remove_dir_all(&home.folder)?;
        left
    }

    /// Runs a member once without recording it.
    fn stretch(
        &mut self,
        lines: &[&str],
        product: Product,
        home: &Home,
        knowledge: &mut Knowledge,
        stretch: Stretch,
    ) -> Result<()> {
        let (leader, servers) = ensemble(Candidate::Other)?;
        let counters = counters(product, home, &servers);
        let mut member = self.hosts.start(product, home, &servers, lines)?;
        let outcome = knowledge.lead(&leader, &servers.lines, stretch, counters, || member.look());
        // Disconnect the simulated leader first, or the server would delay its shutdown to wait for the leader.
        drop(leader);
        let ended = member.end();
        outcome.and(ended)
    }

    /// Runs a server once under `strace`. Returns every state in which a crash could have left its data directory.
    pub(super) fn record(
        &self,
        lines: &[&str],
        product: Product,
        home: &Home,
        knowledge: &mut Knowledge,
        stretch: Stretch,
    ) -> Result<Vec<Crash>> {
        let (leader, servers) = ensemble(if stretch.leads {
            Candidate::Member
        } else {
            Candidate::Other
        })?;
        home.configure(&servers, lines)?;
        let known = knowledge.clone();
        let before = Before {
            disk: Disk::read(&home.data())?,
            promise: known.promise,
            common: known.last_in_common(),
        };
        let counters = counters(product, home, &servers);
        let mut member = Traced::start(self.context, product, home)?;
        let port = if stretch.leads {
            knowledge.follow(&leader, ports::loopback(servers.quorum), counters, || member.look())?
        } else {
            knowledge.lead(&leader, &servers.lines, stretch, counters, || member.look())?;
            leader.port()?
        };
        let output = member.stop()?;
        let leadership = Leadership {
            port,
            promise: knowledge.promise,
            begin: knowledge.last_before(knowledge.promise.accepted),
        };
        let losses: &[Loss] = if product == Product::Zebu {
            &[Loss::Nothing, Loss::Unsynced, Loss::UnsyncedBytes, Loss::UnsyncedNames]
        } else {
            // For Java ZooKeeper, simulate process kills but not power failures. Java does not fsync folders, so it can
            // lose acknowledged data when the power fails.
            &[Loss::Nothing]
        };
        let end = Image::read(&home.data())?;
        knowledge.keep_tails_of(&known);
        record::crashes(&output, &home.folder, before, leadership, losses, &end)
    }
}

/// Returns a fault's kind, which is the first word of its message.
fn kind(error: &anyhow::Error) -> String {
    let text = error.to_string();
    text.split([':', ' ']).next().unwrap_or_default().to_owned()
}

/// Returns the settings for the digest check. For a Java server, they include how many false mismatches to expect.
fn counters(product: Product, home: &Home, servers: &Servers) -> Counters {
    let false_alarms = match product {
        Product::Zebu => 0,
        Product::Java(_) => alarm::false_alarms(&home.data()),
    };
    Counters {
        client: ports::loopback(servers.client),
        false_alarms,
        overlooks_commits: product == Product::Java(JavaVersion::Debian38),
    }
}

/// Opens the simulated servers' ports and picks ports for the member under test.
fn ensemble(candidate: Candidate) -> Result<(Leader, Servers)> {
    let leader = Leader::open(candidate)?;
    let first = ports::free_ports(3)?;
    let servers = Servers {
        lines: leader.servers(first)?,
        quorum: first,
        client: first + 2,
    };
    Ok((leader, servers))
}
