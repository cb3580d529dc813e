//! Scenarios with scripted faults. The simulator checks all invariants at every step. Faults that are not scripted here
//! are covered by randomized simulations and by the tests of other crates.
#![allow(clippy::unwrap_used, reason = "a test may")]

mod contact;
mod damage;
mod disks;
mod ensembles;
mod history;
mod holding;
mod identity;
mod membership;
mod oracle;
mod order;
mod partial;
mod patience;
mod repeating;
mod sessions;
mod sync;
mod time;

use std::panic::{AssertUnwindSafe, catch_unwind};

use zebu_sim::{Bug, Ensemble, Plan, Violation};

/// Runs a scenario with several seeds. The runs differ only in their message delays.
fn with_seeds(scenario: impl Fn(u64) -> Result<(), Violation>) {
    for seed in 0..8 {
        if let Err(violation) = scenario(seed) {
            panic!("seed {seed}: {violation}");
        }
    }
}

/// Checks that a scenario passes normally, and that it detects each bug in `faults` with a seed that passes without it.
fn holds(plan: Plan, scenario: impl Fn(u64, Plan) -> Result<(), Violation>, faults: &[Bug]) {
    with_seeds(|seed| scenario(seed, plan));
    for bug in faults {
        let faulty = Plan {
            bug: Some(*bug),
            ..plan
        };
        let passes = |seed, plan| matches!(catch_unwind(AssertUnwindSafe(|| scenario(seed, plan))), Ok(Ok(())));
        let is_found = (0..60).any(|seed| !passes(seed, faulty) && passes(seed, plan));
        assert!(is_found, "{bug:?} is not found");
    }
}

fn plan(voters: usize) -> Plan {
    Plan {
        voters,
        request_ms_max: 20,
        ..Plan::default()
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
