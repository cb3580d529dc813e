//! Half-broken servers. In these scenarios, `syncLimit` is two seconds, and `initLimit` four.

use zebu_sim::Impairment;

use super::*;

/// Returns three stopped servers with the same history. The last one wins the tie.
fn stopped(seed: u64, plan: Plan) -> Result<Ensemble, Violation> {
    let mut ensemble = Ensemble::serving(seed, plan)?;
    ensemble.run_for(500)?;
    (0..3).for_each(|index| ensemble.crash(index, false));
    Ok(ensemble)
}

fn start_all(ensemble: &mut Ensemble) -> Result<(), Violation> {
    (0..3).try_for_each(|index| ensemble.start(index))
}

fn followers(leader: usize) -> [usize; 2] {
    [(leader + 1) % 3, (leader + 2) % 3]
}

#[test]
fn an_unreachable_winner_is_not_chosen_again_even_beside_java() {
    for java in [&[][..], &[2], &[0], &[0, 1]] {
        let scenario = |seed, plan| {
            let mut ensemble = stopped(seed, plan)?;
            ensemble.impair(2, Impairment::Refusing, 0);
            (0..3).try_for_each(|index| match java.contains(&index) {
                true => ensemble.start_java(index),
                false => ensemble.start(index),
            })?;
            ensemble.check_service(&[0, 1], 2000)?;
            ensemble.recover().map(drop)
        };
        holds(plan(3), scenario, &[Bug::FailedWinnerChosenAgain]);
    }
}

#[test]
fn a_failed_winner_leads_if_the_quorum_needs_its_history() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let [behind, complete] = followers(leader);
        ensemble.crash(behind, false);
        ensemble.check_service(&[leader], 1000)?;
        ensemble.remove(leader);
        ensemble.impair(complete, Impairment::Refusing, 0);
        ensemble.start(behind)?;
        ensemble.run_for(20_000)?;
        assert!(!ensemble.serves(behind));
        assert!(ensemble.recover()?.recovery_ms < 2000);
        assert_eq!(ensemble.leader()?, complete);
        Ok(())
    });
}

#[test]
fn a_deaf_leader_costs_the_limit_for_silence_and_one_election() {
    for impairment in [Impairment::Deaf, Impairment::HalfDeaf] {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let leader = ensemble.leader()?;
            ensemble.impair(leader, impairment, 0);
            ensemble.write(leader)?;
            ensemble.check_service(&followers(leader), 2000)?;
            ensemble.recover().map(drop)
        };
        holds(plan(3), scenario, &[Bug::DeafLeaderStands]);
    }
}

#[test]
fn voters_leave_a_silent_winner_before_init_limit() {
    for impairment in [Impairment::HangingDisk, Impairment::Swallowing, Impairment::Deaf] {
        let scenario = |seed, plan| {
            let mut ensemble = stopped(seed, plan)?;
            ensemble.impair(2, impairment, 6000);
            start_all(&mut ensemble)?;
            ensemble.check_service(&[0, 1], 2400)?;
            ensemble.recover().map(drop)
        };
        holds(plan(3), scenario, &[Bug::SilentWinnerAwaited]);
    }
}

#[test]
fn voters_wait_for_a_slow_winner_if_their_own_disks_are_slow_too() {
    with_seeds(|seed| {
        let mut ensemble = stopped(seed, plan(3))?;
        let settles = ensemble.report().settles;
        for (index, ms) in [700, 700, 1800].into_iter().enumerate() {
            ensemble.impair(index, Impairment::SlowDisk(ms), 0);
        }
        start_all(&mut ensemble)?;
        assert_eq!(ensemble.leader()?, 2);
        assert_eq!(ensemble.report().settles, settles);
        Ok(())
    });
}

#[test]
fn a_late_voter_joins_a_winner_whose_only_follower_hangs() {
    let scenario = |seed, plan| {
        let mut ensemble = stopped(seed, plan)?;
        ensemble.impair(1, Impairment::HangingDisk, 6000);
        ensemble.block(1, 0);
        ensemble.start(1)?;
        ensemble.start(2)?;
        ensemble.run_for(500)?;
        assert!(ensemble.is_elected(2));
        // The late voter must not receive the winner's vote from the election.
        ensemble.block(2, 0);
        ensemble.start(0)?;
        ensemble.run_for(100)?;
        ensemble.unblock();
        ensemble.block(1, 0);
        ensemble.check_service(&[0, 2], 1600)?;
        ensemble.recover().map(drop)
    };
    holds(plan(3), scenario, &[Bug::LonelyWinnerIgnored]);
}

#[test]
fn a_leader_with_a_hanging_disk_releases_a_follower_that_is_no_quorum() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        ensemble.impair(leader, Impairment::HangingDisk, 10_000);
        ensemble.block(leader, followers(leader)[0]);
        ensemble.check_service(&followers(leader), 5400)?;
        ensemble.recover().map(drop)
    };
    holds(plan(3), scenario, &[Bug::StalledLeaderStays]);
}

/// The old leader and a voter that joined it would be a quorum in the eyes of a server that has lost its data. That
/// server would then follow the old leader, and commit with it in an epoch that is over.
#[test]
fn a_voter_does_not_complete_the_quorum_of_a_replaced_leader() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let old = ensemble.leader()?;
        ensemble.isolate(old);
        let new = ensemble.leader_except(Some(old))?;
        let wiped = 3 - old - new;
        ensemble.wipe(wiped);
        ensemble.run_for(150)?;
        ensemble.unblock();
        // The attempt to join would last until the wiped server has asked.
        ensemble.impair(old, Impairment::Refusing, 0);
        ensemble.run_for(650)?;
        ensemble.start(wiped)?;
        ensemble.recover().map(drop)
    });
}

/// The healthy server with the longest history loses its quorum, so two servers count as failed winners. They must not
/// both stay avoided.
#[test]
fn a_half_broken_voter_does_not_keep_the_healthy_ones_apart() {
    for seed in zebu_seeds::seeds(60) {
        let run = || {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            let leader = ensemble.leader()?;
            let [broken, healthy] = followers(leader);
            ensemble.impair(broken, Impairment::HalfDeaf, 0);
            ensemble.isolate(leader);
            ensemble.write(leader)?;
            ensemble.run_for(seed % 60 * 40)?;
            ensemble.unblock();
            ensemble.check_service(&[leader, healthy], 6000)
        };
        run().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

/// The plan does not set `low_disk_ms_max`. A scenario has no random faults, so the setting would only add the final
/// check of the plans `low-disks`. That check waits for a client that writes by itself, which no scenario has: it fails
/// even if nothing has happened to the ensemble.
#[test]
fn a_full_leader_makes_way_for_a_voter_that_cannot_reach_it() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let [outside, _] = followers(leader);
        ensemble.impair(leader, Impairment::Refusing, 0);
        ensemble.crash(outside, false);
        ensemble.start(outside)?;
        ensemble.fill_disk(leader, 60_000);
        ensemble.check_service(&followers(leader), 8000)?;
        ensemble.recover().map(drop)
    });
}
