//! Scenarios with elections, partitions, and servers that are slow or fail.

use zebu_sim::{Bug, CreateMode, Ensemble, Op, Plan, Report};

use crate::{holds, plan, with_seeds, write};

/// Once the other servers have elected a new leader, the old leader must not answer any `sync`.
#[test]
fn a_leader_that_is_cut_off_answers_no_sync() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let old = ensemble.leader()?;
        write(&mut ensemble, old, 2)?;
        ensemble.run_for(50)?;
        ensemble.isolate(old);
        let new = ensemble.leader_except(Some(old))?;
        for _ in 0..40 {
            write(&mut ensemble, new, 1)?;
            ensemble.run_for(60)?;
            ensemble.sync_and_read(old)?;
            ensemble.sync_and_read(new)?;
        }
        let reads = ensemble.report().synced_reads;
        assert!(reads > 0, "the new one does");
        ensemble.recover().map(|_| ())
    };
    holds(plan(3), scenario, &[Bug::SyncUnconfirmed]);
}

/// A stale election message must not make a server go back to the leader of an older epoch.
///
/// Leader A is isolated, and B replaces it without A noticing. Server C accepts B's epoch and transactions. After B
/// fails, C receives a duplicate of an old message that names A as leader, and so tries to follow A again.
#[test]
fn a_voter_is_led_back_to_a_leader_of_an_older_epoch() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let old = ensemble.leader()?;
        write(&mut ensemble, old, 2)?;
        let others = [(old + 1) % 3, (old + 2) % 3];
        for (asks, answers) in [(others[0], others[1]), (others[1], others[0])] {
            ensemble.crash(asks, false);
            ensemble.start(asks)?;
            ensemble.run_for(500)?;
            assert!(ensemble.serves(asks), "it has heard who leads");
            ensemble.double_notification(answers, asks);
        }
        ensemble.isolate(old);
        let new = ensemble.leader_except(Some(old))?;
        write(&mut ensemble, new, 3)?;
        ensemble.run_for(50)?;
        assert_eq!(ensemble.acknowledged(), 5);
        ensemble.crash(new, false);
        ensemble.unblock();
        // Give the remaining follower time to notice that the new leader has failed, and to start an election.
        ensemble.run_for(15)?;
        ensemble.deliver_doubled();
        for _ in 0..10 {
            write(&mut ensemble, old, 1)?;
            ensemble.run_for(100)?;
        }
        ensemble.start(new)?;
        ensemble.recover().map(|_| ())
    };
    holds(plan(3), scenario, &[Bug::EpochGoesBack]);
}

#[test]
fn ensemble_survives_a_one_way_link_failure() {
    for from_leader in [false, true] {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            let leader = ensemble.leader()?;
            let follower = (leader + 1) % 3;
            if from_leader {
                ensemble.block(leader, follower);
            } else {
                ensemble.block(follower, leader);
            }
            ensemble.run_for(8000)?;
            // Look up the leader again, because the partition may have caused an election.
            let leader = ensemble.leader()?;
            let before = ensemble.acknowledged();
            write(&mut ensemble, leader, 3)?;
            ensemble.run_for(200)?;
            assert!(ensemble.acknowledged() >= before + 3);
            ensemble.recover().map(|_| ())
        });
    }
}

/// The leader disconnects a follower that is too slow. The follower returns later.
#[test]
fn ensemble_tolerates_a_slow_follower() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let syncs = |report: Report| report.diffs + report.truncations + report.snapshots;
        let syncs_before = syncs(ensemble.report());
        for _ in 0..3 {
            ensemble.pause((leader + 1) % 3, 2500);
            for _ in 0..30 {
                write(&mut ensemble, leader, 1)?;
                ensemble.run_for(100)?;
            }
        }
        assert!(syncs(ensemble.report()) > syncs_before, "the follower had to rejoin");
        assert_eq!(ensemble.leader()?, leader, "the others do not notice");
        assert_eq!(ensemble.acknowledged(), 90);
        ensemble.recover().map(|_| ())
    });
}

/// A server with zero weight can follow, but never becomes leader.
#[test]
fn group_quorums_work_with_a_zero_weight_server() {
    with_seeds(|seed| {
        let plan = Plan {
            groups: &[&[1, 1, 0], &[1, 1, 1], &[1]],
            ..plan(7)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        for _ in 0..6 {
            let leader = ensemble.leader()?;
            assert_ne!(leader, 2);
            write(&mut ensemble, leader, 2)?;
            ensemble.crash(leader, true);
            // The remaining servers must still be able to elect a leader. A quorum needs a weighted majority in two of
            // the three groups, and a single crash affects only one group.
            let next = ensemble.leader_except(Some(leader))?;
            write(&mut ensemble, next, 1)?;
            ensemble.start(leader)?;
            ensemble.run_for(1000)?;
        }
        ensemble.recover().map(|_| ())
    });
}

#[test]
fn ensemble_survives_clock_jumps_and_server_pauses() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(5))?;
        for round in 0..6 {
            let leader = ensemble.leader()?;
            write(&mut ensemble, leader, 2)?;
            match round % 3 {
                0 => ensemble.jump(leader, 5000),
                1 => ensemble.pause(leader, 5000),
                _ => ensemble.jump((leader + 1) % 5, 5000),
            }
            ensemble.run_for(6000)?;
        }
        ensemble.recover().map(|_| ())
    });
}

/// If an operator stops a server, its clients are interrupted only briefly, even if the server is the leader.
#[test]
fn a_leader_that_shuts_down_is_replaced_immediately() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        ensemble.write(leader)?;
        ensemble.end(leader)?;
        // Allow time for a write, an election, and the synchronization of an up-to-date learner. Each message or disk
        // operation takes 1 to 15 ms.
        ensemble.run_for(400)?;
        assert_eq!(ensemble.acknowledged(), 1, "nothing is left in doubt");
        let epochs = ensemble.report().epochs;
        assert_eq!(epochs, 2);
        ensemble.recover().map(|_| ())
    });
}

/// Election messages are lost, duplicated, delayed and reordered. Some arrive just after a server has stopped waiting
/// for votes and decided on a leader.
#[test]
fn elections_survive_lost_duplicated_and_delayed_notifications() {
    for voters in [3, 5] {
        holds(
            plan(voters),
            |seed, plan| {
                let mut ensemble = Ensemble::new(seed, plan);
                ensemble.lose_notifications(true);
                for index in 0..plan.voters {
                    ensemble.start(index)?;
                }
                for _ in 0..4 {
                    ensemble.run_for(6000)?;
                    for index in 0..plan.voters {
                        write(&mut ensemble, index, 2)?;
                    }
                    let gone = usize::try_from(seed).unwrap() % plan.voters;
                    ensemble.crash(gone, true);
                    ensemble.run_for(3000)?;
                    ensemble.start(gone)?;
                }
                ensemble.lose_notifications(false);
                let report = ensemble.recover()?;
                assert!(report.epochs > 0, "{report:?}");
                Ok(())
            },
            &[],
        );
    }
}

/// The connections between a new leader and its followers break before a quorum has synchronized with it. Each run
/// breaks them after a different packet.
#[test]
fn voters_leave_a_leader_before_its_epoch_begins() {
    for packets in 0..8 {
        for both in [false, true] {
            let run = || {
                let mut ensemble = Ensemble::serving(packets, plan(3))?;
                let leader = ensemble.leader()?;
                let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
                write(&mut ensemble, leader, 2)?;
                ensemble.crash(leader, false);
                ensemble.run_for(20)?;
                ensemble.cut_after(if both { one } else { other }, packets);
                ensemble.run_for(300)?;
                ensemble.cut_after(one, packets / 2);
                ensemble.start(leader)?;
                ensemble.leader()?;
                ensemble.recover().map(|_| ())
            };
            run().unwrap_or_else(|violation| panic!("{packets} packets, {both}: {violation}"));
        }
    }
}

/// A rejoining follower is paused for slightly less than `initLimit` in some runs, and for longer in others. The
/// ensemble serves clients without this follower until it catches up.
#[test]
fn ensemble_tolerates_a_follower_that_is_slow_to_adopt_the_history() {
    for pause_ms in [3500, 3900, 4000, 4100, 6000] {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            let leader = ensemble.leader()?;
            let slow = (leader + 1) % 3;
            ensemble.crash(slow, false);
            write(&mut ensemble, leader, 20)?;
            ensemble.start(slow)?;
            // Vary the delay with the seed, so that the pause hits the follower in different phases: finding the
            // leader, accepting the epoch, or synchronizing.
            ensemble.run_for(seed % 8 * 5)?;
            ensemble.pause(slow, pause_ms);
            for _ in 0..30 {
                write(&mut ensemble, leader, 1)?;
                ensemble.run_for(250)?;
            }
            assert_eq!(ensemble.leader()?, leader);
            assert_eq!(ensemble.acknowledged(), 50);
            ensemble.recover().map(|_| ())
        });
    }
}

/// Wall clocks jump forward and back. This must have no effect, because timeouts depend only on the monotonic clock.
#[test]
fn ensemble_survives_wall_clock_changes() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let client = ensemble.client(leader, 2000);
        ensemble.until_connected(client)?;
        let session = ensemble.session(client);
        for ms in [3_600_000, -7_200_000, 1, -5000] {
            for index in 0..3 {
                ensemble.set_clock(index, ms);
            }
            ensemble.ask(
                client,
                &[Op::Create("/clock-", CreateMode::EphemeralSequential), Op::Sync],
            );
            ensemble.run_for(3000)?;
        }
        assert_eq!(ensemble.session(client), session);
        assert_eq!(ensemble.answers(client).iter().filter(|err| **err != 0).count(), 0);
        ensemble.recover().map(|_| ())
    });
}
