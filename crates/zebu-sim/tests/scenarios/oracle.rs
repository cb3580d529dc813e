//! Scenarios with two-server ensembles. An oracle decides which server may continue without the other.

use zebu_sim::{Ensemble, Violation};

use crate::{plan, with_seeds, write};

/// Starts two servers. Returns the ensemble, the leader's index and the other server's index.
fn two(seed: u64) -> Result<(Ensemble, usize, usize), Violation> {
    let mut ensemble = Ensemble::serving(seed, plan(2))?;
    let leader = ensemble.leader()?;
    write(&mut ensemble, leader, 3)?;
    ensemble.run_for(100)?;
    Ok((ensemble, leader, 1 - leader))
}

#[test]
fn the_survivor_of_two_servers_leads_alone_and_the_other_one_follows_it_later() {
    for is_leader_lost in [true, false] {
        with_seeds(|seed| {
            let (mut ensemble, leader, follower) = two(seed)?;
            let (lost, survivor) = if is_leader_lost {
                (leader, follower)
            } else {
                (follower, leader)
            };
            ensemble.crash(lost, true);
            ensemble.answer_of_oracle(survivor, true)?;
            ensemble.run_for(10_000)?;
            assert!(ensemble.serves(survivor), "alone");
            ensemble.sync_and_read(survivor)?;
            write(&mut ensemble, survivor, 3)?;
            ensemble.run_for(1000)?;
            ensemble.start(lost)?;
            ensemble.answer_of_oracle(lost, false)?;
            ensemble.recover()?;
            assert_eq!(ensemble.leader()?, survivor);
            Ok(())
        });
    }
}

#[test]
fn a_server_without_the_permission_of_its_oracle_does_not_lead_alone() {
    with_seeds(|seed| {
        let (mut ensemble, leader, follower) = two(seed)?;
        ensemble.crash(leader, true);
        ensemble.answer_of_oracle(follower, false)?;
        ensemble.run_for(60_000)?;
        assert!(!ensemble.serves(follower));
        ensemble.recover().map(|_| ())
    });
}
