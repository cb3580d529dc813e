//! Switches a running ensemble from no server-to-server authentication to mandatory SASL. Servers are restarted one at
//! a time, as `docs/tls.md` and `docs/sasl.md` describe, and clients notice nothing but lost connections.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::agreement::{self, Digests};
use super::logs;
use super::matrix::{self, CLIENTS, OPEN, SERVES_WITHIN};
use crate::harness::context::Context;
use crate::harness::dump::Loader;
use crate::harness::protection;
use zebu_testkit::ensemble::{Ensemble, Place};
use zebu_testkit::load::{Load, Progress};
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;

const STOP_WITHIN: Duration = Duration::from_secs(20);
/// Number of requests that clients must complete before the next server is restarted.
const REQUESTS: u64 = 100;

/// Starts an ensemble of `programs` and switches it to mandatory SASL under client load. Returns any problems found.
///
/// # Errors
/// When the ensemble does not start serving clients, or clients make no progress.
pub(super) fn run(context: &Context, loader: &Loader, programs: [Product; 3], dir: &Path) -> Result<Vec<String>> {
    let mut setup = matrix::setup(false);
    protection::add_users(&mut setup, dir)?;
    let places = Place::loopback_free(3)?;
    let mut ensemble = Ensemble::prepare(context.workspace(), dir, &setup, &programs, &places)?;
    let mut run = || -> Result<Vec<String>> {
        ensemble.start()?;
        ensemble.wait_until_all_serve(SERVES_WITHIN)?;
        let mut load = Load::new(&ensemble.servers(), &CLIENTS, Random::new(1))?;
        let mut faults = load.during(|progress| change(context, &mut ensemble, progress))?;
        let properties = &setup.java.properties;
        let found = agreement::conclude(context, loader, &mut ensemble, properties, &mut load, OPEN, dir)?;
        faults.extend(found);
        faults.extend(logs::failed_over_commits(ensemble.members()));
        Ok(faults)
    };
    let outcome = run();
    outcome.map_err(|error| ensemble.explain(error))
}

/// Enables the SASL settings one at a time, restarting all servers (the leader last) after each.
fn change(context: &Context, ensemble: &mut Ensemble, progress: &Progress<'_>) -> Result<Vec<String>> {
    let mut faults = Vec::new();
    let mut digests = Digests::default();
    let mut leader = ensemble.wait_until_all_serve(SERVES_WITHIN)?;
    faults.extend(digests.settled(ensemble, leader));
    for line in protection::SASL_STEPS {
        let count = ensemble.members().len();
        let last = leader;
        for index in (1..=count).map(|step| (last + step) % count) {
            progress.more(REQUESTS)?;
            let member = ensemble.member(index);
            context.say(&format!("{}: {line}", member.name()));
            let file = member.folder().join("zoo.cfg");
            let mut config = OpenOptions::new()
                .append(true)
                .open(&file)
                .with_context(|| format!("cannot open {}", file.display()))?;
            writeln!(config, "{line}")?;
            member.stop(STOP_WITHIN)?;
            member.start()?;
            leader = ensemble.wait_until_all_serve(SERVES_WITHIN)?;
            faults.extend(digests.settled(ensemble, leader));
        }
    }
    progress.more(REQUESTS)?;
    faults.extend(digests.unchanged(ensemble));
    Ok(faults)
}
