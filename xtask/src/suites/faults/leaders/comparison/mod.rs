//! Runs zebu and Java through the same faults, and judges what becomes of connections, sessions and locks by the [`rule`].
//!
//! Each condition has an ensemble of each product. Both run a [`Case`] at the same time, so that a busy machine disturbs
//! them alike. The conditions run side by side, because a case mostly waits.

mod case;
mod client;
mod lane;
mod locks;
mod rule;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use zebu_testkit::ensemble::network::Network;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

use self::case::{CONDITIONS, Case, Condition};
use self::lane::{Lane, Site};
use self::locks::Locks;
use self::rule::{Harm, Outcome};
use super::{Options, SUITE};
use crate::harness::context::Context;
use crate::harness::parallel::all_at_once;

/// The short form, which runs each case once. In these cases no result is left to chance: each client is far from its
/// time limits, or is excused, or suffers the same in every run of Java.
pub(super) const SHORT_FORM: &str = "plain/flap/follower/9,local-sessions/pause/leader/4,observer/cut/observer/12,\
    java-observer/pause/leader/4";

const JAVA: Product = Product::Java(JavaVersion::Maven39);
const PRODUCTS: [Product; 2] = [Product::Zebu, JAVA];
/// Number of conditions that run side by side. With more JVMs, two cores cause faults of their own.
const AT_ONCE: usize = 6;

/// The files that are compiled from `interop/leaders`.
const SLOW_DISK: &str = "slow_disk.so";
const LONG_LINK: &str = "long_link";

pub(super) fn compile(context: &Context) -> Result<()> {
    let (sources, target) = (
        context.workspace().interop_source(SUITE),
        context.workspace().interop_target(SUITE),
    );
    fs::create_dir_all(&target).with_context(|| format!("cannot make {}", target.display()))?;
    for (name, flags) in [(SLOW_DISK, &["-shared", "-fPIC"][..]), (LONG_LINK, &[])] {
        let mut cc = Command::new("cc");
        cc.args(flags).args(["-O1", "-Wall", "-Wextra", "-Werror", "-o"]);
        context.run(cc.arg(target.join(name)).arg(sources.join(name).with_extension("c")))?;
    }
    Ok(())
}

/// Returns the number of hosts that the network needs.
pub(super) fn hosts(options: &Options) -> Result<usize> {
    Ok(hosts_of(&select(&options.cases)?))
}

fn hosts_of(plans: &[Vec<Case>]) -> usize {
    plans
        .iter()
        .map(|cases| PRODUCTS.len() * cases[0].condition.seats.len())
        .sum()
}

pub(super) fn run(workspace: &Workspace, options: &Options, network: &mut Network, folder: &Path) -> Result<String> {
    let (mut plans, mut random) = (select(&options.cases)?, Random::new(options.seed));
    for cases in &mut plans {
        random.thin_out(cases, options.sample.map_or(usize::MAX, usize::from));
    }
    let site = &Site {
        workspace,
        folder,
        network: Mutex::new(network),
        settings: &options.setting,
    };
    println!("{:32} {:51} Java", "", "zebu");
    println!("{:32} excused {COLUMNS} {COLUMNS}", "case");
    let mut worse = Vec::new();
    for (number, batch) in plans.chunks(AT_ONCE).enumerate() {
        // No case begins while JVMs start, which takes all cores.
        let pairs = all_at_once(batch.iter().enumerate(), |(index, cases)| {
            start_pair(site, cases[0].condition, hosts_of(&plans[..number * AT_ONCE + index]))
        })?;
        let found = all_at_once(pairs.into_iter().zip(batch), |(mut pair, cases)| {
            let mut worse = Vec::new();
            for case in cases {
                if !compare(site, &mut pair, case, options.runs)? {
                    worse.push(case.to_string());
                }
            }
            Ok(worse)
        })?;
        worse.extend(found.concat());
    }
    let count = plans.concat().len();
    ensure!(
        worse.is_empty(),
        "zebu breaks a guarantee or is worse than Java in {} of {count} cases: --cases {}",
        worse.len(),
        worse.join(",")
    );
    Ok(format!(
        "in {count} cases, zebu kept its guarantees, and lost no more sessions and connections than Java, but for the excused ones"
    ))
}

fn start_pair(site: &Site<'_>, condition: &'static Condition, first_host: usize) -> Result<Vec<Lane>> {
    all_at_once(PRODUCTS.into_iter().enumerate(), |(side, product)| {
        Lane::start(site, condition, product, first_host + side * condition.seats.len())
            .and_then(|mut lane| lane.check_condition().map(|()| lane))
            .with_context(|| format!("{} under {}", product.name(), condition.name))
    })
}

/// Returns the cases that match one of the patterns, in a list for each condition that has any.
fn select(patterns: &[String]) -> Result<Vec<Vec<Case>>> {
    let mut plans: Vec<_> = CONDITIONS.iter().map(Case::all).collect();
    for pattern in patterns {
        ensure!(
            plans.iter().flatten().any(|case| case.matches(pattern)),
            "no case matches {pattern}; a case has a name like {}, and the conditions are {:?}",
            plans[0][0],
            CONDITIONS.each_ref().map(|condition| condition.name)
        );
    }
    for cases in &mut plans {
        cases.retain(|case| patterns.iter().any(|pattern| case.matches(pattern)));
    }
    plans.retain(|cases| !cases.is_empty());
    Ok(plans)
}

/// Runs a case `count` times on both products, and prints its row of the table. Returns `false` if zebu is worse.
fn compare(site: &Site<'_>, pair: &mut [Lane], case: &Case, count: u32) -> Result<bool> {
    let mut play = |run| -> Result<[Outcome; 2]> {
        // A mixed ensemble may need elections first, for which the other one waits.
        all_at_once(pair.iter_mut(), Lane::take_seats)?;
        let outcomes = all_at_once(pair.iter_mut().zip(PRODUCTS), |(lane, product)| {
            lane.play(site, case, run)
                .with_context(|| format!("{case} with {}", product.name()))
        })?;
        outcomes.try_into().ok().context("a pair has two lanes")
    };
    let mut runs = (0..count).map(&mut play).collect::<Result<Vec<_>>>()?;
    if count > 1 && !rule::excesses(case, &runs).is_empty() {
        // Few runs cannot tell a difference from chance. The first runs still count, so no fault is forgotten.
        runs.extend((count..4 * count).map(play).collect::<Result<Vec<_>>>()?);
    }
    let excused = runs.iter().flat_map(|[zebu, _]| {
        let harms = zebu.harms(case).into_iter();
        harms.filter(|harm| rule::is_excused(case, *harm))
    });
    let [zebu, java] = [0, 1].map(|side| columns(case, &Vec::from_iter(runs.iter().map(|run| &run[side]))));
    let excesses = rule::excesses(case, &runs);
    let verdict = if excesses.is_empty() { "ok" } else { "WORSE" };
    let details: String = excesses.iter().map(|excess| format!("\n    {excess}")).collect();
    println!("{case:32} {:7} {zebu} {java}  {verdict}{details}", excused.count());
    Ok(excesses.is_empty())
}

const COLUMNS: &str = "  lost expired overlaps longest    dead |";

/// Returns the values of one product for [`COLUMNS`]. Counts are sums over the runs, and times are the longest.
fn columns(case: &Case, outcomes: &[&Outcome]) -> String {
    let harms = || outcomes.iter().flat_map(|outcome| outcome.harms(case));
    let longest = |time: fn(&Locks) -> Duration| {
        let locks = outcomes.iter().flat_map(|outcome| &outcome.locks);
        locks.map(time).max().unwrap_or_default().as_secs_f64()
    };
    format!(
        "{:6} {:7} {:8} {:5.1} s {:5.1} s |",
        harms().filter(|harm| matches!(harm, Harm::LostConnection(_))).count(),
        harms()
            .filter(|harm| matches!(harm, Harm::ExpiredSession(_) | Harm::ExpiredShortSession(_)))
            .count(),
        harms().filter(|harm| matches!(harm, Harm::TwoHolders(_))).count(),
        longest(|locks| locks.overlap),
        longest(|locks| locks.stayed),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_of_the_short_form_selects_one_case() {
        let names: Vec<_> = SHORT_FORM.split(',').map(str::to_owned).collect();
        assert_eq!(select(&names).unwrap().concat().len(), names.len());
        assert!(select(&["plain/flood".to_owned()]).is_err());
    }
}
