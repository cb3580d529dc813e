//! Scenarios with a member whose files are damaged, or whose tree is wrong.

use zebu_sim::{Bug, Ensemble, Harm, Plan, Violation};
use zebu_store::sim_disk::Fault;

use crate::{holds, orders, plan, with_seeds, write};

type Outcome = Result<(), Violation>;

fn write_on_leader(ensemble: &mut Ensemble, count: usize) -> Outcome {
    let leader = ensemble.leader()?;
    write(ensemble, leader, count)?;
    ensemble.run_for(300)
}

fn run_until(ensemble: &mut Ensemble, is_so: impl Fn(&Ensemble) -> bool) -> Outcome {
    for _ in 0..5000 {
        if is_so(ensemble) {
            return Ok(());
        }
        ensemble.run_for(1)?;
    }
    panic!("it does not happen");
}

/// Returns stopped servers with one log file for each of three epochs.
fn after_three_epochs(seed: u64, plan: Plan) -> Result<Ensemble, Violation> {
    let mut ensemble = Ensemble::serving(seed, plan)?;
    for epoch in 0..3 {
        if epoch > 0 {
            (0..plan.voters).try_for_each(|index| ensemble.start(index))?;
            ensemble.run_for(2000)?;
        }
        write_on_leader(&mut ensemble, 6)?;
        (0..plan.voters).for_each(|index| ensemble.crash(index, false));
    }
    Ok(ensemble)
}

fn damage_all(ensemble: &mut Ensemble, index: usize, prefix: &str, harm: &Harm) {
    for name in ensemble.file_names(index, prefix) {
        ensemble.damage(index, &name, harm.clone());
    }
}

fn lose_data(ensemble: &mut Ensemble, index: usize) {
    for prefix in ["log.", "snapshot.", "zebu."] {
        damage_all(ensemble, index, prefix, &Harm::Delete);
    }
}

#[test]
fn an_epoch_without_data_wins_no_election() {
    let scenario = |seed, plan| {
        let mut ensemble = after_three_epochs(seed, plan)?;
        // Server 1 misses an epoch without transactions.
        [0, 2].into_iter().try_for_each(|index| ensemble.start(index))?;
        ensemble.leader()?;
        ensemble.run_for(100)?;
        [0, 2].into_iter().for_each(|index| ensemble.crash(index, false));
        lose_data(&mut ensemble, 2);
        [2, 1].into_iter().try_for_each(|index| ensemble.start(index))?;
        for _ in 0..1000 {
            ensemble.run_for(5)?;
            require!(!ensemble.is_elected(2) && !ensemble.serves(1));
        }
        ensemble.recover().map(|_| ())
    };
    holds(plan(3), scenario, &[Bug::EpochWithoutDataVotes]);
}

#[test]
fn a_gap_before_a_new_epoch_is_repaired_in_any_order_of_starts() {
    let scenario = |seed, plan| {
        for (order, harm) in orders(3)
            .into_iter()
            .zip([Harm::Delete, Harm::Cut(500)].into_iter().cycle())
        {
            let mut ensemble = after_three_epochs(seed, plan)?;
            let older = ensemble.file_names(2, "log.2").remove(0);
            damage_all(&mut ensemble, 2, "snapshot.2", &Harm::Delete);
            damage_all(&mut ensemble, 2, "snapshot.3", &Harm::Delete);
            ensemble.damage(2, &older, harm);
            let files = ensemble.data_files(2);
            for index in order {
                ensemble.start(index)?;
                ensemble.run_for(700)?;
            }
            require_eq!(ensemble.recover()?.repairs, 1);
            assert!(ensemble.data_files(2).is_superset(&files));
        }
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::LogHeadersIgnored, Bug::DamagedMemberVotes]);
}

#[test]
fn a_log_that_ends_before_a_marker_is_repaired() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        write_on_leader(&mut ensemble, 20)?;
        ensemble.run_for(6000)?;
        ensemble.crash(0, false);
        damage_all(&mut ensemble, 0, "log.", &Harm::Cut(700));
        assert_eq!(ensemble.recover()?.repairs, 1);
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::LostLogUnnoticed]);
}

#[test]
fn a_repair_survives_a_power_failure_at_any_step_and_keeps_the_damaged_files() {
    let scenario = |seed, plan, operation| {
        let mut ensemble = after_three_epochs(seed, plan)?;
        damage_all(&mut ensemble, 0, "snapshot.", &Harm::Cut(500));
        let files = ensemble.data_files(0);
        (1..3).try_for_each(|index| ensemble.start(index))?;
        write_on_leader(&mut ensemble, 3)?;
        ensemble.fail_disk(0, operation, Fault::Crash);
        ensemble.start(0)?;
        ensemble.run_for(5000)?;
        ensemble.recover()?;
        assert!(ensemble.data_files(0).is_superset(&files), "operation {operation}");
        assert_eq!(ensemble.file_names(0, "zebu.damaged"), [""; 0]);
        Ok::<_, Violation>(())
    };
    for operation in 0..220 {
        scenario(operation, plan(3), operation).unwrap_or_else(|violation| panic!("{operation}: {violation}"));
    }
}

#[test]
fn deleting_the_damaged_files_does_not_make_a_voter() {
    let scenario = |seed, plan| {
        let mut ensemble = after_three_epochs(seed, plan)?;
        damage_all(&mut ensemble, 2, "log.3", &Harm::Cut(0));
        ensemble.start(2)?;
        ensemble.crash(2, false);
        for prefix in ["log.3", "snapshot.3", "zebu.e"] {
            damage_all(&mut ensemble, 2, prefix, &Harm::Delete);
        }
        ensemble.start(2)?;
        require!(ensemble.is_damaged(2));
        ensemble.recover().map(|_| ())
    };
    holds(plan(3), scenario, &[Bug::DamageForgotten]);
}

#[test]
fn only_the_last_two_repairs_keep_their_files() {
    let mut ensemble = Ensemble::serving(1, plan(3)).unwrap();
    for _ in 0..4 {
        write_on_leader(&mut ensemble, 3).unwrap();
        ensemble.crash(0, false);
        damage_all(&mut ensemble, 0, "snapshot.", &Harm::Flip(500, 0));
        ensemble.start(0).unwrap();
        ensemble.run_for(3000).unwrap();
        assert!(ensemble.serves(0));
    }
    let has_copy = |number| !ensemble.file_names(0, &format!("damaged-{number}.")).is_empty();
    assert_eq!([1, 2, 3, 4].map(has_copy), [false, false, true, true]);
}

#[test]
fn among_java_voters_a_member_without_its_promise_waits_for_all_or_a_new_epoch() {
    let scenario = |seed, plan, comes_back| {
        let mut ensemble = after_three_epochs(seed, plan)?;
        ensemble.start_java(2)?;
        (3..5).try_for_each(|index| ensemble.start(index))?;
        write_on_leader(&mut ensemble, 3)?;
        ensemble.damage(0, "acceptedEpoch", Harm::Cut(0));
        ensemble.start(0)?;
        ensemble.run_for(8000)?;
        require!(ensemble.is_damaged(0), "server 1 may be a candidate with its promise");
        if comes_back {
            ensemble.start(1)?;
        } else {
            let leader = ensemble.leader()?;
            ensemble.crash(leader, false);
            ensemble.start(leader)?;
        }
        ensemble.run_for(8000)?;
        assert!(ensemble.serves(0));
        Ok(())
    };
    holds(
        plan(5),
        |seed, plan| scenario(seed, plan, true),
        &[Bug::LostPromiseIgnored],
    );
    with_seeds(|seed| scenario(seed, plan(5), false));
}

#[test]
fn a_damaged_member_whose_accepted_epoch_is_too_high_causes_no_election() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let follower = (ensemble.leader()? + 1) % 3;
        ensemble.crash(follower, false);
        ensemble.damage(follower, "acceptedEpoch", Harm::Replace(b"90".to_vec()));
        damage_all(&mut ensemble, follower, "snapshot.", &Harm::Cut(500));
        write_on_leader(&mut ensemble, 3)?;
        assert_eq!(ensemble.recover()?.epochs, 1);
        Ok(())
    });
}

#[test]
fn a_leader_that_has_lost_its_identity_keeps_the_id_of_the_ensemble() {
    with_seeds(|seed| {
        let mut ensemble = after_three_epochs(seed, plan(3))?;
        ensemble.damage(2, "zebu.ensemble", Harm::Delete);
        ensemble.start(0)?;
        let id = ensemble.identity(0).unwrap().id;
        ensemble.start(2)?;
        ensemble.recover()?;
        assert!((0..3).all(|index| ensemble.identity(index).unwrap().id == id));
        Ok(())
    });
}

#[test]
fn an_observer_joins_although_its_accepted_epoch_is_too_high() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(
            seed,
            Plan {
                observers: 1,
                ..plan(3)
            },
        )?;
        ensemble.crash(3, false);
        ensemble.damage(3, "acceptedEpoch", Harm::Replace(b"9".to_vec()));
        assert_eq!(ensemble.recover()?.epochs, 1);
        Ok(())
    });
}

#[test]
fn two_members_without_their_promises_do_not_wait_for_each_other() {
    with_seeds(|seed| {
        let mut ensemble = after_three_epochs(seed, plan(5))?;
        (2..5).try_for_each(|index| ensemble.start(index))?;
        write_on_leader(&mut ensemble, 3)?;
        (0..2).for_each(|index| ensemble.damage(index, "acceptedEpoch", Harm::Cut(0)));
        ensemble.recover().map(|_| ())
    });
}

#[test]
fn a_follower_that_has_not_accepted_the_epoch_is_no_witness_for_its_leader() {
    let scenario = |seed, plan| {
        let mut ensemble = after_three_epochs(seed, plan)?;
        ensemble.start_java(2)?;
        (3..5).try_for_each(|index| ensemble.start(index))?;
        let leader = ensemble.leader()?;
        ensemble.run_for(1000)?;
        ensemble.damage(0, "acceptedEpoch", Harm::Cut(0));
        // Server 1 has promised a later epoch, and its way to the leader is slow.
        ensemble.damage(1, "acceptedEpoch", Harm::Replace(b"9".to_vec()));
        ensemble.start(0)?;
        ensemble.run_for(seed % 8 * 100)?;
        ensemble.start(1)?;
        // On an open connection, server 1 waits for the epoch for a second or more. If it could not connect, it would
        // give up after 400 ms, before server 0 counts any of its notifications.
        run_until(&mut ensemble, |ensemble| ensemble.has_reached_leader(1))?;
        ensemble.block(1, leader);
        ensemble.run_for(2400)?;
        require!(ensemble.is_damaged(0));
        ensemble.recover().map(|_| ())
    };
    holds(plan(5), scenario, &[Bug::UnpromisedFollowerAnswers]);
}

#[test]
fn with_two_damaged_members_nothing_is_decided_until_one_accepts_the_loss() {
    with_seeds(|seed| {
        let mut ensemble = after_three_epochs(seed, plan(3))?;
        (1..3).for_each(|index| damage_all(&mut ensemble, index, "snapshot.", &Harm::Cut(500)));
        (0..3).try_for_each(|index| ensemble.start(index))?;
        ensemble.run_for(10_000)?;
        assert!((0..3).all(|index| !ensemble.serves(index)));
        ensemble.crash(2, false);
        ensemble.accept_loss(2);
        // The healthy member has everything, and wins.
        ensemble.recover().map(|_| ())
    });
}

#[test]
fn damage_that_a_running_member_finds_is_repaired() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        write(&mut ensemble, leader, 5)?;
        ensemble.run_for(300)?;
        let follower = (leader + 1) % 3;
        ensemble.spoil_tree(follower);
        damage_all(&mut ensemble, follower, "snapshot.", &Harm::Flip(500, 0));
        // The download fails, so the member reads its files again.
        write(&mut ensemble, leader, 1)?;
        run_until(&mut ensemble, |ensemble| !ensemble.serves(follower))?;
        ensemble.cut_after(follower, 3);
        ensemble.run_for(3000)?;
        assert_eq!(ensemble.recover()?.repairs, 1);
        Ok(())
    });
}

/// Checks that all three servers end with the right tree, and that only `wrong` has put files aside.
fn only_one_is_repaired(ensemble: &mut Ensemble, wrong: usize) -> Outcome {
    ensemble.run_for(8000)?;
    write_on_leader(ensemble, 2)?;
    for index in 0..3 {
        require!(ensemble.serves(index) && ensemble.has_right_tree(index), "{index}");
        assert_eq!(
            ensemble.file_names(index, "damaged-").is_empty(),
            index != wrong,
            "{index}"
        );
    }
    Ok(())
}

#[test]
fn a_wrong_tree_is_replaced_once() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        write_on_leader(&mut ensemble, 3)?;
        let wrong = (ensemble.leader()? + 1) % 3;
        ensemble.spoil_tree(wrong);
        write_on_leader(&mut ensemble, 1)?;
        only_one_is_repaired(&mut ensemble, wrong)?;
        ensemble.spoil_tree(wrong);
        write_on_leader(&mut ensemble, 1)?;
        // It keeps voting: the leader commits with it alone.
        ensemble.run_for(3000)?;
        ensemble.crash((wrong + 1) % 3, false);
        let acknowledged = ensemble.acknowledged();
        write_on_leader(&mut ensemble, 3)?;
        require!(ensemble.acknowledged() > acknowledged && !ensemble.has_right_tree(wrong));
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::TreeRepairedInVain]);
}

#[test]
fn a_leader_with_a_wrong_tree_steps_down_and_is_repaired() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        write_on_leader(&mut ensemble, 3)?;
        let leader = ensemble.leader()?;
        let wrong = (leader + 1) % 3;
        ensemble.spoil_tree(wrong);
        assert_eq!(ensemble.move_leader(leader, Some(wrong))?, None);
        run_until(&mut ensemble, |ensemble| {
            ensemble.is_elected(wrong) && ensemble.serves(wrong)
        })?;
        write(&mut ensemble, wrong, 3)?;
        only_one_is_repaired(&mut ensemble, wrong)
    };
    holds(plan(3), scenario, &[Bug::WrongLeaderStays, Bug::TreesJudgedAlone]);
}

/// Returns an ensemble in which server 2 follows server 1 and knows that its tree differs. Server 0 is down.
fn with_one_against_one(seed: u64, plan: Plan) -> Result<Ensemble, Violation> {
    let mut ensemble = Ensemble::new(seed, plan);
    (0..2).try_for_each(|index| ensemble.start(index))?;
    write_on_leader(&mut ensemble, 3)?;
    ensemble.start(2)?;
    ensemble.run_for(2000)?;
    ensemble.crash(0, false);
    ensemble.spoil_tree(2);
    write_on_leader(&mut ensemble, 3)?;
    ensemble.run_for(3000)?;
    assert!(
        ensemble.serves(2) && !ensemble.has_right_tree(2),
        "one server proves nothing against it"
    );
    Ok(ensemble)
}

#[test]
fn among_equal_histories_a_differing_tree_loses_the_election() {
    let scenario = |seed, plan| {
        let mut ensemble = with_one_against_one(seed, plan)?;
        ensemble.crash(1, false);
        ensemble.run_for(seed % 8 * 700)?;
        ensemble.start(1)?;
        require_eq!(ensemble.leader()?, 1);
        ensemble.start(0)?;
        only_one_is_repaired(&mut ensemble, 2)
    };
    holds(plan(3), scenario, &[Bug::DoubtedTreeStands]);
}

#[test]
fn the_longest_history_wins_with_a_differing_tree_but_does_not_pass_the_tree_on() {
    let scenario = |seed, plan| {
        let mut ensemble = with_one_against_one(seed, plan)?;
        ensemble.crash(1, false);
        ensemble.start(0)?;
        assert_eq!(ensemble.leader()?, 2);
        ensemble.wipe(1);
        ensemble.start(1)?;
        only_one_is_repaired(&mut ensemble, 2)
    };
    holds(plan(3), scenario, &[]);
}

#[test]
fn a_wrong_tree_and_its_copy_do_not_outvote_the_right_one() {
    let scenario = |seed, plan| {
        let mut ensemble = with_one_against_one(seed, plan)?;
        ensemble.crash(1, false);
        // Server 0 is needed for a quorum, and can only get the whole tree.
        ensemble.snapshot(2)?;
        ensemble.purge(2)?;
        ensemble.give_empty_disk(0);
        ensemble.accept_loss(0);
        ensemble.start(0)?;
        ensemble.run_for(12_000)?;
        assert!(ensemble.serves(0) && !ensemble.has_right_tree(0));
        ensemble.start(1)?;
        for _ in 0..3 {
            ensemble.run_for(4000)?;
            write_on_leader(&mut ensemble, 2)?;
        }
        require!(ensemble.serves(1) && ensemble.has_right_tree(1));
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::DoubtedTreesOutvote]);
}

#[test]
fn a_leader_that_doubts_its_tree_does_not_send_it_before_a_comparison() {
    let scenario = |seed, plan| {
        let mut ensemble = with_one_against_one(seed, plan)?;
        // A Java follower compares nothing, so server 2 stays leader.
        ensemble.crash(1, false);
        ensemble.start_java(0)?;
        assert_eq!(ensemble.leader()?, 2);
        ensemble.wipe(1);
        ensemble.start(1)?;
        ensemble.run_for(1500)?;
        require!(!ensemble.serves(1));
        ensemble.run_for(8000)?;
        assert!(ensemble.serves(1), "digests alone stop nothing");
        assert!((0..3).all(|index| ensemble.file_names(index, "damaged-").is_empty()));
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::DoubtedTreeSent]);
}
