//! Scenarios in which a server starts with another server's id or files.

use zebu_sim::Ensemble;

use crate::{plan, with_seeds, write};

/// A second server runs with an existing member's id. The two keep displacing each other's connections, but the other
/// servers continue to work.
#[test]
fn invariants_hold_when_two_servers_share_an_id() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let twin = ensemble.add_twin((leader + 1) % 3);
        ensemble.start(twin)?;
        for _ in 0..40 {
            write(&mut ensemble, leader, 1)?;
            ensemble.run_for(100)?;
        }
        assert_eq!(ensemble.leader()?, leader);
        assert_eq!(ensemble.acknowledged(), 40);
        ensemble.remove(twin);
        ensemble.recover().map(|_| ())
    });
}

/// A follower's data directory is replaced with a copy of another server's. The copy is up to date, so the ensemble
/// must not lose any data.
#[test]
fn invariants_hold_when_a_server_starts_with_another_servers_files() {
    for of_leader in [false, true] {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            let leader = ensemble.leader()?;
            write(&mut ensemble, leader, 10)?;
            ensemble.run_for(200)?;
            let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
            ensemble.mix_up(one, if of_leader { leader } else { other });
            write(&mut ensemble, leader, 5)?;
            ensemble.start(one)?;
            ensemble.run_for(1000)?;
            write(&mut ensemble, leader, 5)?;
            ensemble.crash(leader, true);
            ensemble.leader_except(Some(leader))?;
            ensemble.recover().map(|_| ())
        });
    }
}
