//! Scenarios in which disks fail or lose data, or processes crash between disk operations.

use zebu_proto::ErrorCode;
use zebu_sim::{Bug, CreateMode, Ensemble, Fault, Op, Plan};

use crate::{holds, plan, with_seeds, write};

/// A lagging follower receives the leader's history. In each run, the follower's disk fails at a different operation.
#[test]
fn ensemble_survives_crashes_between_the_durable_steps_of_a_synchronization() {
    for operation in 0..40 {
        for both in [false, true] {
            let run = || {
                let mut ensemble = Ensemble::serving(operation, plan(3))?;
                let leader = ensemble.leader()?;
                let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
                ensemble.crash(one, false);
                write(&mut ensemble, leader, 4)?;
                ensemble.run_for(100)?;
                ensemble.crash(leader, false);
                ensemble.fail_disk(one, operation, Fault::Crash);
                if both {
                    ensemble.fail_disk(other, operation / 2, Fault::Crash);
                }
                ensemble.start(one)?;
                ensemble.run_for(1500)?;
                ensemble.recover().map(|_| ())
            };
            run().unwrap_or_else(|violation| panic!("operation {operation}, both: {both}: {violation}"));
        }
    }
}

#[test]
fn ensemble_survives_a_disk_failure_at_each_operation() {
    for fault in [Fault::Error, Fault::Full, Fault::Crash] {
        for operation in 0..25 {
            for is_leader in [true, false] {
                let run = || {
                    let mut ensemble = Ensemble::serving(operation, plan(3))?;
                    let leader = ensemble.leader()?;
                    let victim = if is_leader { leader } else { (leader + 1) % 3 };
                    ensemble.fail_disk(victim, operation, fault);
                    write(&mut ensemble, leader, 8)?;
                    ensemble.run_for(300)?;
                    ensemble.recover().map(|_| ())
                };
                run().unwrap_or_else(|violation| panic!("{fault:?} at {operation}, {is_leader}: {violation}"));
            }
        }
    }
}

/// The leader fails, and the other servers crash while saving the new epoch, so only some of their epoch files may be
/// updated. In each run, they crash at a different disk operation.
#[test]
fn ensemble_survives_crashes_between_epoch_file_writes() {
    for operation in 0..30 {
        let run = || {
            let mut ensemble = Ensemble::serving(operation, plan(3))?;
            let leader = ensemble.leader()?;
            write(&mut ensemble, leader, 2)?;
            for index in 0..3 {
                if index != leader {
                    ensemble.fail_disk(index, operation, Fault::Crash);
                }
            }
            ensemble.crash(leader, false);
            ensemble.run_for(2000)?;
            ensemble.recover().map(|_| ())
        };
        run().unwrap_or_else(|violation| panic!("operation {operation}: {violation}"));
    }
}

/// All servers lose power at once. Each run leaves a little more time between the last accepted write and the power
/// failure.
#[test]
fn ensemble_survives_a_power_failure_on_all_servers() {
    holds(
        plan(3),
        |seed, plan| {
            for later_ms in 0..12 {
                let mut ensemble = Ensemble::serving(seed * 100 + later_ms, plan)?;
                let leader = ensemble.leader()?;
                if seed % 2 == 0 {
                    ensemble.snapshot((leader + 1) % 3)?;
                }
                write(&mut ensemble, leader, 4)?;
                ensemble.run_for(2 * later_ms)?;
                for index in 0..3 {
                    ensemble.crash(index, true);
                }
                ensemble.recover()?;
            }
            Ok(())
        },
        &[Bug::AckBeforeFlush],
    );
}

/// A follower has a slower disk than the other servers, so it applies transactions before they are in its own log. It
/// still takes snapshots, but completes a snapshot only once all the transactions in it are durable in the log.
#[test]
fn a_follower_with_a_slow_disk_takes_snapshots_under_load() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let slow = (leader + 1) % 3;
        for round in 0..10 {
            ensemble.stall_disk(slow, 80);
            write(&mut ensemble, leader, 6)?;
            let before = ensemble.report().own_snapshots;
            ensemble.snapshot(slow)?;
            assert_eq!(ensemble.report().own_snapshots, before + 1);
            write(&mut ensemble, leader, 4)?;
            if round % 3 == 2 {
                ensemble.run_for(seed % 8 * 12)?;
                ensemble.crash(slow, true);
                ensemble.start(slow)?;
                ensemble.run_for(1500)?;
            }
        }
        ensemble.recover().map(|_| ())
    });
}

/// The leader's disk is nearly full. Another server soon becomes leader, and clients can write, even if they are
/// connected to the former leader.
#[test]
fn leader_on_a_nearly_full_disk_makes_way_for_a_server_with_room() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        ensemble.fill_disk(leader, 60_000);
        ensemble.run_for(5000)?;
        assert_ne!(ensemble.leader()?, leader);
        let client = ensemble.client(leader, 10_000);
        ensemble.until_connected(client)?;
        ensemble.ask(client, &[Op::Create("/a", CreateMode::Persistent)]);
        ensemble.run_for(500)?;
        assert_eq!(ensemble.answers(client), [0]);
        ensemble.recover().map(|_| ())
    });
}

/// A leader whose disk fills up must step down even if it has done so before, provided that the disk had free space in
/// between. The test briefly fills five successive leaders' disks, so at least one of the three servers has to step
/// down twice.
#[test]
fn leader_makes_way_again_if_its_disk_had_room_in_between() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        for _ in 0..5 {
            let leader = ensemble.leader()?;
            ensemble.fill_disk(leader, 6000);
            ensemble.run_for(5000)?;
            assert_ne!(ensemble.leader()?, leader);
            ensemble.run_for(3000)?;
        }
        ensemble.recover().map(|_| ())
    });
}

/// The leader and one follower have nearly full disks. Writes are refused until that follower has room again. Then
/// the leader makes way.
#[test]
fn a_leader_on_a_nearly_full_disk_makes_way_once_a_quorum_has_room() {
    for next in 1..3 {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            let leader = ensemble.leader()?;
            ensemble.fill_disk((leader + next) % 3, 4000);
            let client = ensemble.client(leader, 10_000);
            ensemble.run_for(500)?;
            ensemble.fill_disk(leader, 60_000);
            ensemble.run_for(500)?;
            ensemble.ask(client, &[Op::Create("/a", CreateMode::Persistent)]);
            ensemble.run_for(200)?;
            assert_eq!(ensemble.answers(client), [ErrorCode::NotReadOnly.code()]);
            assert_eq!(ensemble.leader()?, leader);
            ensemble.run_for(5000)?;
            assert_ne!(ensemble.leader()?, leader);
            assert_eq!(
                (ensemble.attempts(client), ensemble.answers(client)),
                (1, vec![0]),
                "the connection stays, and has sent a ping"
            );
            ensemble.ask(client, &[Op::Create("/a", CreateMode::Persistent)]);
            ensemble.run_for(200)?;
            assert_eq!(ensemble.answers(client), [0]);
            ensemble.recover().map(|_| ())
        });
    }
}

/// A server's disk stalls, and the other servers commit transactions without it. The server drops out of the ensemble
/// before unlogged transactions fill its memory.
#[test]
fn a_server_with_a_stalled_disk_makes_way_for_others() {
    let plan = Plan {
        observers: 1,
        unlogged_bytes_max: 4000,
        ..plan(3)
    };
    for has_leader_slow_disk in [true, false] {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let leader = ensemble.leader()?;
            let slow = if has_leader_slow_disk { leader } else { 3 };
            ensemble.stall_disk(slow, 20_000);
            let mut writer = leader;
            for _ in 0..200 {
                writer = ensemble.leader()?;
                ensemble.write(writer)?;
                ensemble.run_for(5)?;
            }
            assert!(!ensemble.serves(slow));
            assert_eq!(writer == leader, !has_leader_slow_disk);
            ensemble.run_for(25_000)?;
            assert!(ensemble.serves(slow), "the disk works again");
            ensemble.recover().map(|_| ())
        });
    }
}

/// An operator stops a learner while the leader's clients write continuously. New proposals keep arriving before the
/// learner has finished logging the previous ones, but it must still stop promptly.
#[test]
fn a_learner_stops_promptly_while_clients_write_through_other_servers() {
    /// How long each write to the learner's disk takes.
    const FLUSH_MS: u64 = 60;
    let plan = Plan {
        observers: 1,
        ..plan(3)
    };
    for is_observer in [false, true] {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let leader = ensemble.leader()?;
            let learner = if is_observer { 3 } else { (leader + 1) % 3 };
            let run = |ensemble: &mut Ensemble, ms: u64| {
                for _ in 0..ms {
                    ensemble.stall_disk(learner, FLUSH_MS);
                    ensemble.write(leader)?;
                    ensemble.run_for(1)?;
                    if !ensemble.serves(learner) {
                        return Ok(true);
                    }
                }
                Ok(false)
            };
            assert!(!run(&mut ensemble, 2 * FLUSH_MS)?);
            ensemble.end(learner)?;
            assert!(run(&mut ensemble, 5 * FLUSH_MS)?, "the learner still runs");
            ensemble.recover().map(|_| ())
        });
    }
}
