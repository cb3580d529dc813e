//! Scenarios with scripted faults. The simulator checks all invariants at every step. Faults that are not scripted here
//! are covered by randomized simulations and by the tests of other crates.
#![allow(clippy::unwrap_used, reason = "a test may")]

/// Returns a violation from the function unless the condition holds. States what an injected bug is meant to break.
macro_rules! require {
    ($condition:expr) => { require!($condition, "{}", stringify!($condition)) };
    ($condition:expr, $($message:tt)+) => {
        let is_met: bool = $condition;
        if !is_met {
            let what = format!("{}:{}: {}", file!(), line!(), format_args!($($message)+));
            return Err(zebu_sim::Violation { what, at_ms: None, is_panic: false });
        }
    };
}

/// Like `require!`, for two values that must be equal.
macro_rules! require_eq {
    ($found:expr, $wanted:expr) => { require_eq!($found, $wanted, "{}", stringify!($found)) };
    ($found:expr, $wanted:expr, $($message:tt)+) => {
        let (found, wanted) = ($found, $wanted);
        require!(found == wanted, "{}: {found:?} instead of {wanted:?}", format_args!($($message)+));
    };
}

mod contact;
mod damage;
mod directories;
mod disks;
mod early;
mod emptied;
mod ensembles;
mod guarantees;
mod history;
mod holding;
mod identity;
mod linearizable;
mod membership;
mod oracle;
mod order;
mod partial;
mod patience;
mod repeating;
mod sessions;
mod sync;
mod time;

use zebu_sim::{Bug, Ensemble, Plan, Violation, find};

/// Runs a scenario with several seeds. The runs differ only in their delays. A seed can be huge, so a scenario must not
/// use it as a duration without `%`.
fn with_seeds(scenario: impl Fn(u64) -> Result<(), Violation>) {
    for seed in zebu_seeds::seeds(8) {
        if let Err(violation) = scenario(seed) {
            panic!("seed {seed}: {violation}");
        }
    }
}

/// Checks that a scenario passes normally. With `ZEBU_TEST_FAULTS=1`, it must also detect each bug in `faults` with a seed
/// that passes without the bug. Only a violation counts, from the simulator or from `require!`. A failed `assert!` is a
/// broken scenario.
fn holds(plan: Plan, scenario: impl Fn(u64, Plan) -> Result<(), Violation>, faults: &[Bug]) {
    with_seeds(|seed| scenario(seed, plan));
    if std::env::var_os("ZEBU_TEST_FAULTS").is_none() {
        return;
    }
    for bug in faults {
        let found = (0..60).find_map(|seed| Some((seed, find(*bug, seed, plan, &scenario)?)));
        let (seed, violation) = found.unwrap_or_else(|| panic!("{bug:?} is not found"));
        println!("{bug:?} is found by seed {seed}: {violation}");
    }
}

fn plan(voters: usize) -> Plan {
    Plan {
        voters,
        request_ms_max: 20,
        ..Plan::default()
    }
}

fn plan_with_sync_limit(voters: usize, sync_ticks: u64) -> Plan {
    Plan {
        sync_ticks,
        ..plan(voters)
    }
}

/// Like [`plan`], but an election closes all connections, and clients return without a transaction.
fn plan_without_hold(voters: usize) -> Plan {
    Plan {
        hold_clients_ms: 0,
        ..plan(voters)
    }
}

/// Adds a client of one server, and waits for its session.
fn connected(ensemble: &mut Ensemble, index: usize, timeout_ms: i32) -> Result<usize, Violation> {
    let client = ensemble.client(index, timeout_ms);
    ensemble.until_connected(client)?;
    Ok(client)
}

fn write(ensemble: &mut Ensemble, index: usize, count: usize) -> Result<(), Violation> {
    for _ in 0..count {
        ensemble.write(index)?;
        ensemble.run_for(5)?;
    }
    Ok(())
}

/// Returns all permutations of `0..count`.
fn orders(count: usize) -> Vec<Vec<usize>> {
    if count == 0 {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for order in orders(count - 1) {
        for place in 0..count {
            let mut order = order.clone();
            order.insert(place, count - 1);
            all.push(order);
        }
    }
    all
}
