//! Scenarios with the identity of an ensemble: two histories meet, and one history gets two identities.

use zebu_sim::{Bug, Ensemble, Harm, Plan, Violation};
use zebu_store::sim_disk::Fault;
use zebu_zab::Mismatch;

use crate::{holds, plan, with_seeds, write};

type Outcome = Result<(), Violation>;

/// Returns an ensemble that has had this many further elections, and writes after each of them.
fn aged(seed: u64, plan: Plan, elections: usize, writes: usize) -> Result<Ensemble, Violation> {
    let mut ensemble = Ensemble::serving(seed, plan)?;
    for election in 0..=elections {
        let leader = ensemble.leader()?;
        write(&mut ensemble, leader, writes)?;
        ensemble.run_for(300)?;
        if election < elections {
            ensemble.crash(leader, false);
            ensemble.leader()?;
            ensemble.start(leader)?;
            ensemble.run_for(1000)?;
        }
    }
    Ok(ensemble)
}

/// Starts server 0, and checks that it stays out with its files, also while the others elect a leader.
fn stays_out(ensemble: &mut Ensemble) -> Result<Option<Mismatch>, Violation> {
    let files = ensemble.data_files(0);
    ensemble.leader()?;
    ensemble.run_for(500)?;
    ensemble.start(0)?;
    ensemble.run_for(3000)?;
    let refusal = ensemble.refusal(0);
    let leader = ensemble.leader()?;
    ensemble.crash(leader, false);
    ensemble.run_for(1000)?;
    ensemble.start(leader)?;
    let leader = ensemble.leader()?;
    write(ensemble, leader, 3)?;
    ensemble.run_for(12_000)?;
    require_eq!(
        [0, 1, 2].map(|index| ensemble.serves(index)),
        [false, true, true],
        "{refusal:?}"
    );
    assert_eq!(ensemble.data_files(0), files);
    Ok(refusal)
}

#[test]
fn a_member_of_another_ensemble_stays_out_whether_it_is_behind_or_ahead() {
    for (own_elections, elections, writes) in [(0, 0, 1), (0, 0, 30), (2, 0, 5), (0, 3, 5)] {
        with_seeds(|seed| {
            let mut ensemble = aged(seed, plan(3), own_elections, 5)?;
            ensemble.give_files_from(0, &aged(seed + 100, plan(3), elections, writes)?);
            assert_eq!(stays_out(&mut ensemble)?, Some(Mismatch::OtherEnsemble));
            Ok(())
        });
    }
}

/// The voter with the higher id leads. Under a Java leader, the identity of the zebu voter is only tentative.
#[test]
fn a_java_voter_does_not_elect_a_restarted_member_of_another_ensemble() {
    for (java, zebu) in [(1, 2), (2, 1)] {
        with_seeds(|seed| {
            let mut ensemble = aged(seed, plan(3), 0, 5)?;
            ensemble.give_files_from(0, &aged(seed + 100, plan(3), 6, 5)?);
            (1..3).for_each(|index| ensemble.crash(index, false));
            ensemble.start_java(java)?;
            ensemble.start(zebu)?;
            write_on_leader(&mut ensemble, 3)?;
            ensemble.start(0)?;
            ensemble.run_for(9000)?;
            assert!(ensemble.refusal(0).is_some(), "Java is server {java}");
            (0..3).for_each(|index| ensemble.crash(index, false));
            ensemble.start(0)?;
            ensemble.start_java(java)?;
            ensemble.run_for(30_000)?;
            assert!(!ensemble.serves(0) && !ensemble.serves(java));
            ensemble.start(zebu)?;
            ensemble.run_for(30_000)?;
            assert_eq!([0, 1, 2].map(|index| ensemble.serves(index)), [false, true, true]);
            Ok(())
        });
    }
}

#[test]
fn votes_from_another_ensemble_do_not_count() {
    let scenario = |seed, plan| {
        let mut ensemble = aged(seed, plan, 0, 5)?;
        ensemble.give_files_from(0, &aged(seed + 100, plan, 2, 5)?);
        ensemble.crash(1, false);
        ensemble.start(0)?;
        for _ in 0..2000 {
            ensemble.run_for(2)?;
            require!(!ensemble.is_elected(0));
        }
        assert_eq!(ensemble.refusal(0), None, "one server is no proof against this one");
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::ForeignVotesCounted]);
}

#[test]
fn another_history_without_identity_is_recognized_by_its_transactions() {
    let scenario = |seed, plan| {
        let mut ensemble = aged(seed, plan, 0, 5)?;
        let mut other = aged(seed + 100, plan, 0, 4)?;
        other.crash(0, false);
        ensemble.give_files_from(0, &other);
        ensemble.delete_identity(0);
        ensemble.leader()?;
        let files = ensemble.data_files(0);
        ensemble.start(0)?;
        ensemble.run_for(12_000)?;
        assert!(matches!(ensemble.refusal(0), Some(Mismatch::OtherTransaction(_))));
        assert!(ensemble.serves(1) && ensemble.serves(2) && !ensemble.serves(0));
        assert_eq!(ensemble.data_files(0), files);
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::OtherHistoryFollowed]);
}

/// Returns an ensemble whose stopped server 0 has transactions from after the copies to which the others were set back.
/// With `elections`, they are of the epoch that the others use again.
fn set_back(seed: u64, elections: usize) -> Result<Ensemble, Violation> {
    set_back_after(seed, elections, |_| Ok(()))
}

/// Like [`set_back`]. `finish` is the last thing that happens to the history that only server 0 keeps.
fn set_back_after(
    seed: u64,
    elections: usize,
    finish: impl Fn(&mut Ensemble) -> Outcome,
) -> Result<Ensemble, Violation> {
    // The same seed gives the same ensemble.
    let mut later = aged(seed, plan(3), elections, 5)?;
    let leader = later.leader()?;
    write(&mut later, leader, 20)?;
    later.run_for(6000)?;
    finish(&mut later)?;
    let mut ensemble = aged(seed, plan(3), 0, 5)?;
    assert_eq!(ensemble.identity(0), later.identity(0));
    ensemble.give_files_from(0, &later);
    for index in [1, 2] {
        ensemble.crash(index, false);
    }
    for index in [1, 2] {
        ensemble.start(index)?;
    }
    Ok(ensemble)
}

fn write_on_leader(ensemble: &mut Ensemble, writes: usize) -> Outcome {
    let leader = ensemble.leader()?;
    write(ensemble, leader, writes)
}

/// After 700 writes, the leader must read its log to compare.
#[test]
fn a_member_stays_out_if_the_others_were_set_back() {
    for (elections, writes) in [(0, 20), (0, 700), (1, 700)] {
        with_seeds(|seed| {
            let mut ensemble = set_back(seed, elections)?;
            write_on_leader(&mut ensemble, writes)?;
            match (elections, stays_out(&mut ensemble)?) {
                (0, Some(Mismatch::Lacks(_))) | (1, Some(Mismatch::OtherTransaction(_))) => Ok(()),
                other => panic!("{other:?}"),
            }
        });
    }
}

#[test]
fn a_tree_that_ends_in_a_snapshot_is_not_continued_with_another_log() {
    for writes in [40, 700] {
        with_seeds(|seed| {
            let mut ensemble = set_back_after(seed, 1, |later| later.snapshot(0))?;
            write_on_leader(&mut ensemble, writes)?;
            let files = ensemble.data_files(0);
            ensemble.start(0)?;
            ensemble.run_for(3000)?;
            assert!(ensemble.refusal(0).is_some() && ensemble.data_files(0) == files);
            Ok(())
        });
    }
}

/// After 700 writes, the leader must read its log to compare.
#[test]
fn a_damaged_member_is_not_repaired_by_a_leader_that_lacks_its_history() {
    let scenario = |seed, plan: Plan, writes| {
        let mut later = aged(seed, plan, 0, 5)?;
        write_on_leader(&mut later, 20)?;
        later.run_for(6000)?;
        let mut ensemble = aged(seed, plan, 0, 5)?;
        ensemble.give_files_from(0, &later);
        for name in ensemble.file_names(0, "snapshot.") {
            ensemble.damage(0, &name, Harm::Cut(500));
        }
        (1..3).for_each(|index| ensemble.crash(index, false));
        (1..3).try_for_each(|index| ensemble.start(index))?;
        write_on_leader(&mut ensemble, writes)?;
        assert!(matches!(stays_out(&mut ensemble)?, Some(Mismatch::Lacks(_))));
        Ok(())
    };
    holds(
        plan(3),
        |seed, plan| scenario(seed, plan, 3),
        &[Bug::LackingLeaderRepairs],
    );
    with_seeds(|seed| scenario(seed, plan(3), 700));
}

#[test]
fn a_damaged_member_compares_what_it_can_read_although_its_mark_is_later() {
    for writes in [40, 700] {
        with_seeds(|seed| {
            let mut ensemble = set_back(seed, 1)?;
            let newest = ensemble.file_names(0, "log.").pop().unwrap();
            ensemble.damage(0, &newest, Harm::Cut(800));
            write_on_leader(&mut ensemble, writes)?;
            assert!(matches!(stays_out(&mut ensemble)?, Some(Mismatch::OtherTransaction(_))));
            Ok(())
        });
    }
}

#[test]
fn a_refusal_stands_when_the_leader_has_purged_the_evidence() {
    with_seeds(|seed| {
        let mut ensemble = set_back(seed, 0)?;
        write_on_leader(&mut ensemble, 3)?;
        ensemble.start(0)?;
        ensemble.run_for(1000)?;
        for _ in 0..2 {
            write_on_leader(&mut ensemble, 600)?;
            let leader = ensemble.leader()?;
            ensemble.snapshot(leader)?;
            ensemble.purge(leader)?;
        }
        ensemble.run_for(12_000)?;
        assert!(ensemble.refusal(0).is_some() && !ensemble.serves(0));
        Ok(())
    });
}

#[test]
fn a_member_that_stays_out_is_not_elected() {
    with_seeds(|seed| {
        let mut ensemble = set_back(seed, 1)?;
        write_on_leader(&mut ensemble, 1)?;
        ensemble.start(0)?;
        ensemble.run_for(7000)?;
        let leader = ensemble.leader()?;
        ensemble.crash(leader, false);
        for _ in 0..4000 {
            ensemble.run_for(2)?;
            assert!(!ensemble.is_elected(0));
        }
        Ok(())
    });
}

/// Lets three of five servers run Java, and server 0 join them with another history. Server 1 is down meanwhile.
fn joins_java(seed: u64, plan: Plan) -> Result<Ensemble, Violation> {
    let mut ensemble = aged(seed, plan, 2, 20)?;
    ensemble.give_files_from(0, &aged(seed + 100, plan, 0, 1)?);
    (1..5).for_each(|index| ensemble.crash(index, false));
    (2..5).try_for_each(|index| ensemble.start_java(index))?;
    let leader = ensemble.leader()?;
    // The Java leader has no log that it could send instead of its tree.
    ensemble.snapshot(leader)?;
    ensemble.purge(leader)?;
    let files = ensemble.data_files(0);
    ensemble.start(0)?;
    ensemble.run_for(3000)?;
    assert!(ensemble.serves(0));
    require!(ensemble.data_files(0).is_superset(&files));
    Ok(ensemble)
}

#[test]
fn under_a_java_leader_no_file_is_deleted() {
    let scenario = |seed, plan| joins_java(seed, plan).map(|_| ());
    holds(plan(5), scenario, &[Bug::UnknownHistoryDeleted]);
}

#[test]
fn a_member_stays_out_if_a_java_leader_was_set_back() {
    for (elections, writes) in [(0, 0), (0, 3), (1, 0), (1, 40)] {
        with_seeds(|seed| {
            let mut ensemble = set_back(seed, elections)?;
            (1..3).for_each(|index| ensemble.crash(index, false));
            (1..3).try_for_each(|index| ensemble.start_java(index))?;
            write_on_leader(&mut ensemble, writes)?;
            stays_out_of_java(&mut ensemble)
        });
    }
}

fn stays_out_of_java(ensemble: &mut Ensemble) -> Outcome {
    let files = ensemble.data_files(0);
    ensemble.start(0)?;
    for _ in 0..2 {
        ensemble.run_for(9000)?;
        assert!(ensemble.refusal(0).is_some() && !ensemble.serves(0));
        write_on_leader(ensemble, 40)?;
    }
    assert_eq!(ensemble.data_files(0), files);
    Ok(())
}

#[test]
fn a_member_stays_out_if_java_servers_have_begun_anew() {
    for (has_identity, starts) in [(true, 1), (true, 3), (false, 1)] {
        with_seeds(|seed| {
            let mut old = aged(seed + 100, plan(3), 1, 20)?;
            old.run_for(6000)?;
            let mut ensemble = Ensemble::new(seed, plan(3));
            ensemble.give_files_from(0, &old);
            if !has_identity {
                ensemble.delete_identity(0);
            }
            // A simulated server runs Java only from its second start on.
            for _ in 0..=starts {
                (1..3).for_each(|index| ensemble.crash(index, false));
                (1..3).try_for_each(|index| ensemble.start_java(index))?;
                ensemble.leader()?;
            }
            stays_out_of_java(&mut ensemble)
        });
    }
}

/// All data is of one epoch, so only the member's notes show that it is committed.
#[test]
fn a_member_that_has_followed_java_stays_out_of_emptied_java_servers_after_a_restart() {
    for (has_identity, epochs_before) in [(true, 0), (false, 0), (false, 2)] {
        with_seeds(|seed| {
            let restart_java = |ensemble: &mut Ensemble| {
                (1..3).for_each(|index| ensemble.crash(index, false));
                (1..3).try_for_each(|index| ensemble.start_java(index))?;
                ensemble.leader().map(|_| ())
            };
            // A simulated server runs Java only from its second start on.
            let mut old = Ensemble::new(seed + 100, plan(3));
            (0..2 + epochs_before).try_for_each(|_| restart_java(&mut old))?;
            old.start(0)?;
            write_on_leader(&mut old, 20)?;
            old.run_for(6000)?;
            let mut ensemble = Ensemble::new(seed, plan(3));
            ensemble.give_files_from(0, &old);
            if !has_identity {
                ensemble.delete_identity(0);
            }
            (0..2).try_for_each(|_| restart_java(&mut ensemble))?;
            ensemble.start(0)?;
            ensemble.run_for(9000)?;
            assert!(!ensemble.serves(0));
            ensemble.crash(0, false);
            (0..4).try_for_each(|_| restart_java(&mut ensemble))?;
            stays_out_of_java(&mut ensemble)
        });
    }
}

#[test]
fn a_history_from_a_java_leader_does_not_keep_the_former_identity() {
    let scenario = |seed, plan| {
        let mut ensemble = joins_java(seed, plan)?;
        // The quorum now needs servers 0 and 1.
        ensemble.remove(3);
        ensemble.remove(4);
        ensemble.start(1)?;
        ensemble.run_for(6000)?;
        require!((0..3).all(|index| ensemble.serves(index)));
        Ok(())
    };
    holds(plan(5), scenario, &[Bug::IdentityKeptUnderJava]);
}

/// Two zebu servers lead in turn, each with only a Java follower, and never meet until the end.
#[test]
fn two_identities_of_one_history_converge() {
    let scenario = |seed, plan| {
        let mut ensemble = aged(seed, plan, 0, 5)?;
        for index in 0..3 {
            ensemble.crash(index, false);
            ensemble.delete_identity(index);
        }
        let mut ids = Vec::new();
        for zebu in [2, 1] {
            // Both get the same history, so that the higher id wins.
            ensemble.start_java(0)?;
            ensemble.start_java(zebu)?;
            ensemble.run_for(3000)?;
            ensemble.crash(0, false);
            ensemble.crash(zebu, false);
            ensemble.start(zebu)?;
            ensemble.start_java(0)?;
            assert_eq!(ensemble.leader()?, zebu);
            write(&mut ensemble, zebu, 3)?;
            ensemble.run_for(1000)?;
            ids.push(ensemble.identity(zebu).unwrap().id);
            ensemble.crash(0, false);
            ensemble.crash(zebu, false);
        }
        assert_ne!(ids[0], ids[1]);
        converges(&mut ensemble)
    };
    holds(plan(3), scenario, &[Bug::IdentityFirmEarly]);
}

/// Starts all servers, and checks that they end up with one firm identity.
fn converges(ensemble: &mut Ensemble) -> Outcome {
    ensemble.recover()?;
    let leader = ensemble.leader()?;
    write(ensemble, leader, 1)?;
    ensemble.run_for(1000)?;
    let identity = ensemble.identity(leader).unwrap();
    assert!(identity.is_firm());
    for index in 0..3 {
        let own = ensemble.identity(index).unwrap();
        assert!(own.id == identity.id && own.is_firm(), "{index}: {own:?}");
    }
    Ok(())
}

#[test]
fn a_power_failure_while_the_identity_is_made_locks_nobody_out() {
    for victim in [1, 2] {
        for operation in 0..60 {
            let run = || {
                let mut ensemble = Ensemble::new(operation, plan(3));
                (1..3).try_for_each(|index| ensemble.start(index))?;
                ensemble.fail_disk(victim, operation, Fault::Crash);
                for _ in 0..10 {
                    write(&mut ensemble, 2, 1)?;
                    ensemble.run_for(60)?;
                }
                ensemble.crash(3 - victim, true);
                converges(&mut ensemble)
            };
            run().unwrap_or_else(|violation| panic!("server {victim}, operation {operation}: {violation}"));
        }
    }
}

/// Otherwise the voters could agree on that id, and a member that is away meanwhile would take them for another ensemble.
#[test]
fn a_leader_gives_up_an_id_that_it_drew_before_its_time_with_java() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::new(seed, plan(3));
        for mut voters in [0..3, 0..2] {
            (0..3).for_each(|index| ensemble.crash(index, false));
            voters.try_for_each(|index| ensemble.start(index))?;
            ensemble.run_for(2000)?;
        }
        write(&mut ensemble, 1, 3)?;
        ensemble.start_java(2)?;
        ensemble.run_for(2000)?;
        let id = ensemble.identity(1).unwrap().id;
        (0..3).for_each(|index| ensemble.crash(index, false));
        ensemble.start(2)?;
        assert_ne!(ensemble.identity(2).unwrap().id, id);
        ensemble.start(1)?;
        assert_eq!(ensemble.leader()?, 2);
        assert_eq!(ensemble.identity(2).unwrap().id, id);
        converges(&mut ensemble)
    });
}

#[test]
fn the_identity_survives_restarts_and_a_time_with_java() {
    with_seeds(|seed| {
        let mut ensemble = aged(seed, plan(3), 0, 5)?;
        let id = ensemble.identity(0).unwrap().id;
        (0..3).for_each(|index| ensemble.crash(index, false));
        (0..3).try_for_each(|index| ensemble.start_java(index))?;
        ensemble.run_for(3000)?;
        ensemble.crash(0, false);
        ensemble.start(0)?;
        assert!(!ensemble.identity(0).unwrap().is_firm());
        (1..3).for_each(|index| ensemble.crash(index, false));
        converges(&mut ensemble)?;
        assert_eq!(ensemble.identity(0).unwrap().id, id);
        Ok(())
    });
}
