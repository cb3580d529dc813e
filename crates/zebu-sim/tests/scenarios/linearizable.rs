//! Scenarios with `linearizableReads`. The simulator checks every read (I20).

use zebu_sim::{Bug, CreateMode, Ensemble, Op, Plan, Violation};

use crate::{connected, holds, plan};

const LONG_MS: i32 = 60_000;
const NO_NODE: i32 = -101;

/// Returns a plan in which a leader without a quorum goes on for five seconds.
fn linearizable(voters: usize, observers: usize) -> Plan {
    Plan {
        has_linearizable_reads: true,
        observers,
        has_observer_masters: true,
        hold_clients_ms: 15_000,
        sync_ticks: 25,
        silence_ms: Some(0),
        ..plan(voters)
    }
}

/// Adds a client of one server, and proves that its reads are answered.
fn reader_at(ensemble: &mut Ensemble, index: usize) -> Result<usize, Violation> {
    let client = connected(ensemble, index, LONG_MS)?;
    ensemble.ask(client, &[Op::Get("/new")]);
    ensemble.run_for(300)?;
    assert_eq!(ensemble.answers(client), [NO_NODE]);
    Ok(client)
}

/// Separates `minority`, whose first server leads, from the other servers. The minority notices nothing, while the others
/// elect a leader and write. The client `reader` of the minority then reads.
fn read_under_deposed_leader(mut ensemble: Ensemble, minority: &[usize], reader: usize) -> Result<(), Violation> {
    for other in (0..5).filter(|index| !minority.contains(index)) {
        for index in minority {
            ensemble.block(other, *index);
            ensemble.block(*index, other);
        }
        ensemble.crash(other, false);
        ensemble.start(other)?;
    }
    let new = ensemble.leader_except(Some(minority[0]))?;
    let writer = connected(&mut ensemble, new, LONG_MS)?;
    ensemble.ask(writer, &[Op::Create("/new", CreateMode::Persistent)]);
    ensemble.run_for(200)?;
    assert_eq!(ensemble.answers(writer), [0]);
    ensemble.ask(reader, &[Op::Get("/new")]);
    ensemble.run_for(2000)?;
    assert!(ensemble.is_connected(reader));
    assert!(ensemble.answers(reader).is_empty());
    ensemble.recover().map(|_| ())
}

#[test]
fn deposed_leader_and_its_follower_answer_no_read() {
    for place in 0..2 {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let old = ensemble.leader()?;
            let minority = [old, (old + 1) % 5];
            let reader = reader_at(&mut ensemble, minority[place])?;
            read_under_deposed_leader(ensemble, &minority, reader)
        };
        holds(linearizable(5, 0), scenario, &[Bug::SyncUnconfirmed]);
    }
}

/// The Java leader answers a sync at once. In some runs, the observer learns from the follower that stays with it.
#[test]
fn follower_and_observer_of_a_deposed_java_leader_answer_no_read() {
    for index in [0, 5] {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            ensemble.run_for(200)?;
            (0..6).for_each(|index| ensemble.crash(index, false));
            ensemble.start_java(4)?;
            ensemble.start(0)?;
            ensemble.start(1)?;
            assert_eq!(ensemble.leader()?, 4);
            [2, 3, 5].into_iter().try_for_each(|index| ensemble.start(index))?;
            ensemble.run_for(3000)?;
            let reader = reader_at(&mut ensemble, index)?;
            read_under_deposed_leader(ensemble, &[4, 0, 5], reader)
        };
        holds(linearizable(5, 1), scenario, &[Bug::JavaSyncTrusted]);
    }
}

/// In some runs, the leader confirms the first read in time, and its answer is on the way until after the second read.
#[test]
fn read_does_not_share_a_confirmation_that_began_before_it() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let old = ensemble.leader()?;
        let follower = (old + 1) % 5;
        let (first, second) = (reader_at(&mut ensemble, follower)?, reader_at(&mut ensemble, follower)?);
        ensemble.ask(first, &[Op::Get("/new")]);
        ensemble.run_for(8 + seed % 8)?;
        ensemble.stall_leader_link(follower, 2000);
        ensemble.run_for(100)?;
        read_under_deposed_leader(ensemble, &[old, follower], second)
    };
    holds(linearizable(5, 0), scenario, &[Bug::EarlierConfirmationShared]);
}

#[test]
fn reads_whose_confirmation_is_lost_with_the_leader_are_answered_under_the_next_one() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let old = ensemble.leader()?;
        let client = connected(&mut ensemble, (old + 1) % 3, LONG_MS)?;
        ensemble.pause(old, 1000);
        let create = Op::Create("/a", CreateMode::Persistent);
        ensemble.ask(client, &[create, Op::Get("/a"), Op::Delete("/a"), Op::Get("/a")]);
        ensemble.run_for(100)?;
        require_eq!(ensemble.answers(client), Vec::<i32>::new());
        ensemble.crash(old, false);
        ensemble.run_for(4000)?;
        require_eq!(ensemble.answers(client), [0, 0, 0, NO_NODE]);
        require_eq!(ensemble.attempts(client), 1);
        ensemble.recover().map(|_| ())
    };
    holds(linearizable(3, 0), scenario, &[]);
}
