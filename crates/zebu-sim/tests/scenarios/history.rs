//! Scenarios in which servers have different histories, and send each other the missing transactions.

use zebu_sim::{Bug, Ensemble, Fault, Plan, Violation};

use crate::{holds, orders, plan, plan_without_hold, with_seeds, write};

#[test]
fn ensemble_cold_starts_in_any_order() {
    for voters in [3, 5] {
        for (seed, order) in (0..).zip(orders(voters)) {
            let start = |is_staggered: bool| {
                let mut ensemble = Ensemble::new(seed, plan(voters));
                for index in &order {
                    ensemble.start(*index)?;
                    ensemble.run_for(if is_staggered { 70 } else { 0 })?;
                }
                let leader = ensemble.leader()?;
                // A voter that was never filled cannot stand in for the one that crashes.
                ensemble.run_for(1000)?;
                write(&mut ensemble, leader, 3)?;
                // Crash one server before the next writes, so that its history is shorter than the others'.
                ensemble.crash(order[0], true);
                let leader = ensemble.leader()?;
                write(&mut ensemble, leader, 3)?;
                for index in 0..voters {
                    ensemble.crash(index, false);
                }
                for index in &order {
                    ensemble.start(*index)?;
                    ensemble.run_for(if is_staggered { 70 } else { 0 })?;
                }
                ensemble.recover()
            };
            for is_staggered in [false, true] {
                if let Err(violation) = start(is_staggered) {
                    panic!("{order:?}, {is_staggered}: {violation}");
                }
            }
        }
    }
}

#[test]
fn writes_survive_a_leader_crash_between_acknowledgement_and_commit() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let before = ensemble.acknowledged();
        ensemble.write(leader)?;
        while ensemble.acknowledged() == before {
            // Advance in small steps, so that the leader crashes right after acknowledging the write, while its commit
            // messages are still in flight.
            ensemble.run_for(1)?;
        }
        ensemble.crash(leader, true);
        ensemble.leader()?;
        ensemble.recover().map(|_| ())
    });
}

/// Parameters for a scenario in which a leader logs transactions that no other server has.
struct Alone {
    /// Number of writes that the old leader replicates before it is isolated.
    common: usize,
    /// Number of writes under the new leader before the old leader rejoins.
    next: usize,
    takes_snapshot: bool,
}

/// An isolated leader logs transactions that no other server has, and discards them when it rejoins the others.
fn logs_alone(alone: &Alone, seed: u64, plan: Plan, cuts_at_epoch_starts: bool) -> Result<(), Violation> {
    let mut ensemble = Ensemble::serving(seed, plan)?;
    if cuts_at_epoch_starts {
        ensemble.cut_at_epoch_starts();
    }
    let first = ensemble.leader()?;
    write(&mut ensemble, first, 3)?;
    ensemble.run_for(100)?;
    ensemble.crash(first, false);
    ensemble.start(first)?;
    ensemble.run_for(3000)?;
    let old = ensemble.leader()?;
    write(&mut ensemble, old, alone.common)?;
    ensemble.run_for(100)?;
    ensemble.isolate(old);
    let acknowledged = ensemble.acknowledged();
    write(&mut ensemble, old, 3)?;
    assert_eq!(ensemble.acknowledged(), acknowledged);
    let new = ensemble.leader_except(Some(old))?;
    write(&mut ensemble, new, alone.next)?;
    // Wait for the isolated leader to step down and start looking for a new leader.
    ensemble.run_for(4000)?;
    if alone.takes_snapshot {
        ensemble.snapshot(old)?;
    }
    let before = ensemble.report();
    ensemble.unblock();
    ensemble.run_for(4000)?;
    let report = ensemble.report();
    let is_cut = report.truncations > before.truncations;
    // A server that has left its tail unapplied during a hold asks for a cut.
    let must_cut = alone.next == 0 && cuts_at_epoch_starts || plan.hold_clients_ms > 0;
    assert_eq!(
        is_cut, must_cut,
        "{} common writes, then {}: {report:?}",
        alone.common, alone.next
    );
    let leader = ensemble.leader()?;
    write(&mut ensemble, leader, 3)?;
    ensemble.recover().map(|_| ())
}

#[test]
fn a_leader_rejoins_with_transactions_that_only_it_logged() {
    for (common, next) in [(3, 0), (3, 2), (0, 0), (0, 2)] {
        let alone = Alone {
            common,
            next,
            takes_snapshot: false,
        };
        for plan in [plan(3), plan_without_hold(3)] {
            holds(plan, |seed, plan| logs_alone(&alone, seed, plan, false), &[]);
        }
    }
}

#[test]
fn a_leader_that_has_applied_its_tail_reads_its_tree_again() {
    let alone = Alone {
        common: 3,
        next: 0,
        takes_snapshot: false,
    };
    let scenario = |seed, plan| logs_alone(&alone, seed, plan, true);
    holds(plan_without_hold(3), scenario, &[Bug::AppliedTailKept]);
}

#[test]
fn transactions_that_only_the_leader_logged_are_removed_from_its_snapshot() {
    let alone = Alone {
        common: 3,
        next: 0,
        takes_snapshot: true,
    };
    // With held clients, the transactions would stay unapplied, and out of the snapshot.
    holds(
        plan_without_hold(3),
        |seed, plan| logs_alone(&alone, seed, plan, true),
        &[Bug::SnapshotSurvivesTruncation],
    );
}

/// A learner must handle a request to truncate its log to the start of an epoch, even though no transaction has that
/// zxid. Java leaders send such requests.
#[test]
fn a_learner_recovers_when_its_log_lacks_the_truncation_target() {
    let alone = Alone {
        common: 0,
        next: 0,
        takes_snapshot: false,
    };
    holds(
        plan_without_hold(3),
        |seed, plan| logs_alone(&alone, seed, plan, true),
        &[Bug::FirstRecordSurvivesTruncation],
    );
}

/// A Java server must discard an uncommitted transaction even if it is the first record in the log.
///
/// A leader logs a transaction that no other server receives, and then restarts as a Java server. Its log has no
/// earlier record to truncate back to, either because nothing was committed before, or because the earlier transactions
/// exist only in a snapshot. The test covers both cases.
#[test]
fn a_java_server_never_keeps_transactions_that_only_it_logged() {
    for has_snapshot in [false, true] {
        let scenario = |seed: u64, plan: Plan| {
            let mut ensemble = Ensemble::idle(seed, plan)?;
            let mut old = ensemble.leader()?;
            ensemble.run_for(1000)?;
            if has_snapshot {
                write(&mut ensemble, old, 3)?;
                ensemble.run_for(100)?;
                ensemble.crash(2, false);
                ensemble.wipe(2);
                ensemble.start(2)?;
                while !ensemble.serves(2) {
                    ensemble.run_for(100)?;
                }
                // Make server 2 the leader. When the servers' histories are equal, the highest id wins the election.
                let other = ensemble.leader()?;
                ensemble.crash(other, false);
                old = ensemble.leader_except(Some(other))?;
                assert_eq!(old, 2);
                ensemble.start(other)?;
                ensemble.run_for(1000)?;
            }
            ensemble.isolate(old);
            write(&mut ensemble, old, 1)?;
            ensemble.run_for(50)?;
            ensemble.crash(old, false);
            ensemble.leader_except(Some(old))?;
            ensemble.unblock();
            ensemble.start_java(old)?;
            ensemble.run_for(2000)?;
            let leader = ensemble.leader()?;
            write(&mut ensemble, leader, 3)?;
            ensemble.run_for(100)?;
            ensemble.crash(old, false);
            ensemble.start_java(old)?;
            ensemble.recover().map(|_| ())
        };
        holds(plan(3), scenario, &[Bug::TruncatesAnywhere, Bug::TreeBelowKeptLog]);
    }
}

/// As above, but the Java server has missed a whole epoch without writes, and the next leader needs it for its quorum.
#[test]
fn a_java_server_that_completes_a_quorum_never_keeps_transactions_that_only_it_logged() {
    for servers in [3, 5] {
        let scenario = |seed: u64, plan: Plan| {
            let mut ensemble = Ensemble::idle(seed, plan)?;
            let old = ensemble.leader()?;
            write(&mut ensemble, old, 3)?;
            ensemble.run_for(1000)?;
            ensemble.isolate(old);
            write(&mut ensemble, old, 1)?;
            ensemble.run_for(50)?;
            ensemble.crash(old, false);
            ensemble.leader_except(Some(old))?;
            ensemble.run_for(1000)?;
            ensemble.unblock();
            let others = Vec::from_iter((0..servers).filter(|index| *index != old));
            others.iter().for_each(|index| ensemble.crash(*index, false));
            ensemble.start_java(old)?;
            for index in &others[..servers / 2] {
                ensemble.start(*index)?;
            }
            assert_ne!(ensemble.leader()?, old);
            ensemble.run_for(100)?;
            // With its old write, the Java server would win the next election.
            ensemble.crash(old, false);
            ensemble.start_java(old)?;
            ensemble.recover().map(|_| ())
        };
        holds(plan(servers), scenario, &[Bug::TreeBelowKeptLog]);
    }
}

/// A learner loses its connection during synchronization, and then the leader changes. Each run breaks the connection
/// after a different packet.
#[test]
fn synchronization_survives_a_disconnect_at_each_packet() {
    for packets in 0..30 {
        for is_wiped in [false, true] {
            let run = || {
                let mut ensemble = Ensemble::serving(packets, plan(3))?;
                let leader = ensemble.leader()?;
                let behind = (leader + 1) % 3;
                ensemble.crash(behind, false);
                if is_wiped {
                    ensemble.wipe(behind);
                }
                write(&mut ensemble, leader, 6)?;
                ensemble.cut_after(behind, packets);
                ensemble.start(behind)?;
                ensemble.run_for(150)?;
                write(&mut ensemble, leader, 2)?;
                ensemble.crash(leader, true);
                ensemble.run_for(500)?;
                ensemble.recover().map(|_| ())
            };
            run().unwrap_or_else(|violation| panic!("{packets} packets, wiped: {is_wiped}: {violation}"));
        }
    }
}

/// When the zxid counter runs out, the leader hands over leadership without a long interruption.
#[test]
fn a_new_epoch_begins_when_the_zxid_counter_runs_out() {
    let plan = Plan {
        counter_end: Some(20),
        ..plan(3)
    };
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let mut taken = 0;
        while taken < 200 {
            let leader = ensemble.leader()?;
            taken += u64::from(ensemble.write(leader)?);
            ensemble.run_for(5)?;
        }
        ensemble.run_for(100)?;
        let report = ensemble.report();
        assert!(report.hand_overs >= 9, "{report:?}");
        assert_eq!(ensemble.acknowledged(), taken, "nothing is left in doubt");
        ensemble.recover().map(|_| ())
    };
    holds(plan, scenario, &[Bug::CounterRunsOn]);
}

/// A server whose disk was wiped does not vote. It waits until it can get the data from a server that still has it.
#[test]
fn a_wiped_voter_does_not_vote() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
        ensemble.crash(other, false);
        write(&mut ensemble, leader, 5)?;
        ensemble.run_for(100)?;
        // Leave only two servers running: one that has missed some writes, and one with a wiped disk. Neither has the
        // latest writes, so they must not form a quorum.
        ensemble.crash(leader, false);
        ensemble.wipe(one);
        ensemble.start(one)?;
        ensemble.start(other)?;
        let epochs = ensemble.report().epochs;
        ensemble.run_for(10_000)?;
        assert_eq!(ensemble.report().epochs, epochs);
        ensemble.recover().map(|_| ())
    };
    holds(plan(3), scenario, &[Bug::WipedVotes]);
}

/// A leader restarts with a wiped disk. Its followers have not noticed the restart, and still report it as their
/// leader. The wiped server must not lead again, because it could form a quorum with another server that has no data.
#[test]
fn a_wiped_leader_does_not_lead_its_former_followers() {
    let scenario = |seed: u64, plan: Plan| {
        let (follower, leader, newcomer) = (0, 1, 2);
        for ms in 0..40 {
            let mut ensemble = Ensemble::new(seed, plan);
            ensemble.start(follower)?;
            ensemble.start(leader)?;
            assert_eq!(ensemble.leader()?, leader);
            write(&mut ensemble, leader, 5)?;
            ensemble.run_for(100)?;
            // Try to wipe the leader after `newcomer` has chosen to follow it, but before `newcomer` connects. The
            // enclosing loop varies the delay to hit this window.
            ensemble.start(newcomer)?;
            ensemble.run_for(ms)?;
            ensemble.wipe(leader);
            ensemble.start(leader)?;
            ensemble.run_for(3000)?;
            ensemble.recover()?;
        }
        Ok(())
    };
    // By default, the two empty servers may found a new ensemble.
    let plan = Plan {
        autocreates: false,
        ..plan(3)
    };
    holds(plan, scenario, &[]);
}

/// A wiped server must not count toward the quorum that accepts a new epoch, because it has forgotten which epochs it
/// accepted before.
///
/// Here, a server is wiped after accepting a high epoch from a would-be leader that has since crashed. If the wiped
/// server counted, the next leader could start a lower epoch. The crashed server could then return and win an election
/// with its higher epoch, despite lacking the latest writes.
#[test]
fn a_wiped_voter_does_not_help_a_leader_begin_a_lower_epoch() {
    let scenario = |seed: u64, plan: Plan| {
        for ms in (20..80).step_by(10) {
            let (witness, wiped, follower, leader, candidate) = (0, 1, 2, 3, 4);
            let mut ensemble = Ensemble::serving(seed, plan)?;
            (0..5).for_each(|index| ensemble.crash(index, false));
            // Drive the accepted epoch up: let `candidate` win two elections, and crash it each time before its
            // followers have synchronized.
            ensemble.start(witness)?;
            ensemble.start(wiped)?;
            for ms in [ms / 2, ms] {
                ensemble.start(candidate)?;
                until_elected(&mut ensemble, candidate)?;
                ensemble.run_for(ms)?;
                ensemble.crash(candidate, false);
                ensemble.run_for(100)?;
            }
            ensemble.wipe(wiped);
            [follower, leader]
                .into_iter()
                .try_for_each(|index| ensemble.start(index))?;
            // Hide the crashed candidate's high epoch from the next leader. `witness` is the only running server that
            // remembers this epoch, so block its messages to the leader as soon as the election is over.
            until_elected(&mut ensemble, leader)?;
            ensemble.block(witness, leader);
            ensemble.start(wiped)?;
            ensemble.run_for(1000)?;
            ensemble.write(leader)?;
            ensemble.run_for(100)?;
            ensemble.crash(leader, false);
            ensemble.start(candidate)?;
            ensemble.run_for(3000)?;
            ensemble.recover()?;
        }
        Ok(())
    };
    holds(plan(5), scenario, &[]);
}

/// Runs until a server has won an election, for at most five seconds.
fn until_elected(ensemble: &mut Ensemble, index: usize) -> Result<(), Violation> {
    for _ in 0..5000 {
        if ensemble.is_elected(index) {
            break;
        }
        ensemble.run_for(1)?;
    }
    Ok(())
}

/// A wiped server must not vote until it has fully resynchronized.
///
/// Here, a new leader discards the old leader's uncommitted proposals. A follower is then wiped, and crashes while
/// resynchronizing. If that follower could vote, it might re-elect the old leader, which would then commit the
/// discarded proposals.
#[test]
fn a_wiped_voter_does_not_vote_until_it_is_refilled_completely() {
    let scenario = |seed: u64, plan: Plan| {
        for operation in (seed % 3..45).step_by(3) {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let old = ensemble.leader()?;
            write(&mut ensemble, old, 2)?;
            ensemble.run_for(100)?;
            let lagging = (old + 1) % 5;
            ensemble.crash(lagging, false);
            ensemble.isolate(old);
            write(&mut ensemble, old, 3)?;
            ensemble.leader_except(Some(old))?;
            ensemble.run_for(100)?;
            let mut current = [2, 3, 4].map(|step| (old + step) % 5);
            current.sort_unstable();
            let [wiped, other, new] = current;
            for index in [old, wiped, other, new] {
                ensemble.crash(index, false);
            }
            ensemble.wipe(wiped);
            ensemble.unblock();
            // `old` stays down: a winner that has heard of its longer history fills no empty voter.
            [wiped, new].into_iter().try_for_each(|index| ensemble.start(index))?;
            // Without `old`, the wiped server joins only a leader whose election it has seen.
            ensemble.run_for(3000)?;
            [lagging, other]
                .into_iter()
                .try_for_each(|index| ensemble.start(index))?;
            ensemble.fail_disk(wiped, operation, Fault::Crash);
            // Let `new` win the election with the vote of `lagging`, and block its messages to that server shortly
            // afterwards. The delay varies with the seed, so that in some runs `lagging` is cut off after accepting the
            // new epoch but before receiving the new history.
            until_elected(&mut ensemble, new)?;
            ensemble.run_for(20 + seed % 10 * 5)?;
            ensemble.block(new, lagging);
            ensemble.run_for(400)?;
            ensemble.crash(new, false);
            ensemble.crash(other, false);
            ensemble.start(old)?;
            ensemble.run_for(10_000)?;
            ensemble.recover()?;
        }
        Ok(())
    };
    holds(plan(5), scenario, &[Bug::HalfRefilledVotes]);
}

/// Voters that have received only the beginning of the history would no longer be empty, and would elect one of themselves.
#[test]
fn emptied_voters_do_not_serve_a_part_of_the_only_history() {
    for crash_ms in (0..90).step_by(3) {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            // A learner logs what it has received whenever the next epoch begins.
            let first = ensemble.leader()?;
            ensemble.crash(first, false);
            let survivor = ensemble.leader_except(Some(first))?;
            write(&mut ensemble, survivor, 30)?;
            ensemble.run_for(300)?;
            let emptied = [1, 2].map(|step| (survivor + step) % 3);
            emptied.iter().for_each(|index| ensemble.give_empty_disk(*index));
            // The survivor's epoch ends, but its transactions stay in memory.
            ensemble.run_for(5000)?;
            emptied.iter().try_for_each(|index| ensemble.start(*index))?;
            while !ensemble.is_elected(survivor) {
                ensemble.run_for(1)?;
            }
            ensemble.run_for(crash_ms)?;
            ensemble.crash(survivor, true);
            ensemble.run_for(2000)?;
            ensemble.recover().map(drop)
        });
    }
}

/// With local sessions, the first transaction of an ensemble can be a write. A snapshot does not prove that it was committed.
#[test]
fn a_first_write_that_was_given_up_does_not_return_with_a_snapshot() {
    with_seeds(|seed| {
        let plan = Plan {
            has_local_sessions: true,
            ..plan(3)
        };
        let mut ensemble = Ensemble::idle(seed, plan)?;
        let old = ensemble.leader()?;
        ensemble.run_for(1000)?;
        let others = [1, 2].map(|step| (old + step) % 3);
        ensemble.isolate(old);
        write(&mut ensemble, old, 1)?;
        others.iter().for_each(|index| ensemble.crash(*index, false));
        ensemble.run_for(5000)?;
        // Once it is elected again, its tree contains the write.
        ensemble.unblock();
        ensemble.start(others[0])?;
        while !ensemble.is_elected(old) {
            ensemble.run_for(1)?;
        }
        ensemble.isolate(old);
        ensemble.snapshot(old)?;
        ensemble.run_for(100)?;
        assert_eq!(ensemble.file_names(old, "snapshot.1").len(), 1);
        ensemble.crash(old, false);
        ensemble.crash(others[0], false);
        others.iter().try_for_each(|index| ensemble.start(*index))?;
        ensemble.leader()?;
        ensemble.unblock();
        ensemble.start(old)?;
        ensemble.run_for(2000)?;
        ensemble.recover().map(drop)
    });
}
