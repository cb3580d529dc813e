//! Runs zebu and Java through the same faults, and compares lost connections and expired sessions by the [`rule`].
//!
//! Each condition has an ensemble of each product. Both run a [`Case`] at the same time, so that a busy machine disturbs
//! them alike. The conditions run side by side, because a case mostly waits.

mod case;
mod client;
mod lane;
mod rule;

use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::{fs, mem};

use anyhow::{Context as _, Result, ensure};
use zebu_testkit::ensemble::network::Network;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

use self::case::{CONDITIONS, Case};
use self::lane::{Lane, Site};
use self::rule::{Harm, Outcome};
use super::servers::VOTERS;
use super::{Options, SUITE};
use crate::harness::context::Context;
use crate::harness::parallel::all_at_once;

/// The short form: each fault and each role, under four of the conditions.
pub(super) const SHORT_FORM: &str = "plain/pause/leader/4,plain/cut/follower/1,slow-disks/kill/follower/1,\
    slow-disks/pause/follower/3,local-sessions/cut/follower/4,local-sessions/kill/leader/1,\
    short-and-far/reset/follower/1,short-and-far/cut/leader/2";

const PRODUCTS: [Product; 2] = [Product::Zebu, Product::Java(JavaVersion::Maven39)];
/// Number of hosts that the network needs.
pub(super) const HOSTS: usize = CONDITIONS.len() * PRODUCTS.len() * VOTERS;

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

pub(super) fn run(workspace: &Workspace, options: &Options, network: &mut Network, folder: &Path) -> Result<String> {
    let plans = select(&options.cases)?;
    let site = &Site {
        workspace,
        folder,
        network: Mutex::new(network),
        settings: &options.setting,
    };
    // No case begins while JVMs start, which takes all cores.
    let pairs = all_at_once(plans.iter().enumerate(), |(number, cases)| {
        all_at_once(PRODUCTS.into_iter().enumerate(), |(side, product)| {
            let (condition, first_host) = (cases[0].condition, (number * PRODUCTS.len() + side) * VOTERS);
            Lane::start(site, condition, product, first_host)
                .and_then(|mut lane| lane.check_condition().map(|()| lane))
                .with_context(|| format!("{} under {}", product.name(), condition.name))
        })
    })?;
    println!("{:32} {:>22} {:>13}", "", "zebu", "Java");
    println!(
        "{:32} {:>5} {:>8} {:>7} {:>5} {:>7}",
        "case", "lost", "excused", "expired", "lost", "expired"
    );
    let worse = all_at_once(pairs.into_iter().zip(&plans), |(mut pair, cases)| {
        let mut worse = Vec::new();
        for case in cases {
            if !compare(site, &mut pair, case, options.runs)? {
                worse.push(case.to_string());
            }
        }
        Ok(worse)
    })?
    .concat();
    let count = plans.concat().len();
    ensure!(
        worse.is_empty(),
        "zebu is worse than Java in {} of {count} cases; repeat them with --cases {}",
        worse.len(),
        worse.join(",")
    );
    Ok(format!(
        "in {count} cases, zebu kept every session and connection that Java kept, but for the two exceptions"
    ))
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

/// Runs a case on both products, and prints its row of the table. Returns `false` if zebu is worse.
///
/// Whether a client at the edge of a time limit survives depends on the phase of the servers' ticks and on the machine's
/// load, so two runs of Java differ too. A case in which zebu looks worse is therefore repeated, and fails if the
/// difference stays through `runs_max` runs. With five runs, the chance of that is at most 1 in 252 for a count in which
/// both products are equal. The row shows a difference that did not stay.
fn compare(site: &Site<'_>, pair: &mut [Lane], case: &Case, runs_max: u32) -> Result<bool> {
    let mut play = || -> Result<[Outcome; 2]> {
        let outcomes = all_at_once(pair.iter_mut().zip(PRODUCTS), |(lane, product)| {
            lane.play(site, case)
                .with_context(|| format!("{case} with {}", product.name()))
        })?;
        outcomes.try_into().ok().context("a pair has two lanes")
    };
    let mut runs = vec![play()?];
    let mut excesses = rule::excesses(case, &runs);
    let mut shown = Vec::new();
    while !excesses.is_empty() && runs.len() < runs_max as usize {
        runs.push(play()?);
        shown = mem::replace(&mut excesses, rule::excesses(case, &runs));
    }
    let is_right = excesses.is_empty();
    let verdict = match (is_right, runs.len()) {
        (true, 1) => "ok".to_owned(),
        (true, count) => format!("ok in run {count}; before:"),
        (false, _) => "WORSE".to_owned(),
    };
    let details = if is_right { shown } else { excesses };
    let details: String = details.iter().map(|excess| format!("\n    {excess}")).collect();
    let [zebu, java] = &runs[runs.len() - 1];
    println!(
        "{case:32} {:5} {:8} {:7} {:5} {:7}  {verdict}{details}",
        zebu.count(Harm::LostConnection),
        rule::excused(case, zebu),
        zebu.count(Harm::ExpiredSession),
        java.count(Harm::LostConnection),
        java.count(Harm::ExpiredSession),
    );
    Ok(is_right)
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
