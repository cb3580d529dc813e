//! Scenarios in which writes are forwarded again, and in which the writes of a client that has moved arrive late.

use zebu_sim::{Bug, CreateMode, Ensemble, Op, Plan, Violation};

use crate::{connected, holds, plan, with_seeds};

const LONG_MS: i32 = 60_000;
const OBSERVER: usize = 3;

fn with_observer() -> Plan {
    Plan {
        observers: 1,
        hold_clients_ms: 15_000,
        ..plan(3)
    }
}

#[test]
fn busy_clients_of_the_other_servers_do_not_notice_the_loss_of_a_leader() {
    let faults: [fn(&mut Ensemble, usize); 2] = [
        |ensemble, leader| ensemble.crash(leader, false),
        |ensemble, leader| ensemble.pause(leader, 1800),
    ];
    for (fault, has_observer_masters) in faults.into_iter().flat_map(|fault| [(fault, false), (fault, true)]) {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let leader = ensemble.leader()?;
            let servers = [(leader + 1) % 3, (leader + 2) % 3, OBSERVER];
            let clients = servers.map(|index| connected(&mut ensemble, index, LONG_MS).unwrap());
            for round in 0..20 {
                if round == 10 {
                    fault(&mut ensemble, leader);
                }
                for client in clients {
                    ensemble.ask(client, &[Op::Set("/"), Op::Sync, Op::Set("/"), Op::Get("/")]);
                }
                ensemble.run_for(5)?;
            }
            ensemble.run_for(5000)?;
            for client in clients {
                require_eq!((ensemble.attempts(client), ensemble.answers(client)), (1, vec![0; 80]));
            }
            assert!(ensemble.report().repeated > 0);
            ensemble.recover().map(drop)
        };
        let plan = Plan {
            has_observer_masters,
            ..with_observer()
        };
        holds(plan, scenario, &[Bug::UncertainWriteHeld]);
    }
}

#[test]
fn a_local_session_whose_upgrade_was_lost_is_upgraded_again() {
    with_seeds(|seed| {
        let plan = Plan {
            has_local_sessions: true,
            ..plan(3)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let client = connected(&mut ensemble, (leader + 1) % 3, LONG_MS)?;
        ensemble.pause(leader, 3000);
        ensemble.ask(client, &[Op::Create("/lock", CreateMode::Ephemeral)]);
        ensemble.run_for(2500)?;
        assert_eq!((ensemble.attempts(client), ensemble.answers(client)), (1, vec![0]));
        ensemble.recover().map(drop)
    });
}

/// The link breaks when the first write has reached the leader, and the second has not.
#[test]
fn after_a_return_to_the_same_leader_only_the_writes_that_it_lacks_are_repeated() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let follower = (leader + 1) % 3;
        let client = connected(&mut ensemble, follower, LONG_MS)?;
        ensemble.run_for(100)?;
        ensemble.stall_disk((leader + 2) % 3, 1500);
        ensemble.lengthen_links(50);
        ensemble.ask(client, &[Op::Set("/")]);
        ensemble.run_for(75)?;
        ensemble.ask(client, &[Op::Set("/")]);
        ensemble.run_for(10)?;
        ensemble.cut_links(follower);
        ensemble.run_for(3000)?;
        assert_eq!((ensemble.attempts(client), ensemble.answers(client)), (1, vec![0, 0]));
        assert_eq!((ensemble.leader()?, ensemble.report().repeated), (leader, 1));
        ensemble.recover().map(drop)
    };
    holds(with_observer(), scenario, &[Bug::ProposedWriteRepeated]);
}

/// Connects a client to `index` whose create of `/late` arrives there after `delay_ms`.
fn client_with_late_write(ensemble: &mut Ensemble, index: usize, delay_ms: u64) -> Result<usize, Violation> {
    let client = connected(ensemble, index, LONG_MS)?;
    ensemble.run_for(200)?;
    ensemble.delay_line(client, delay_ms);
    ensemble.ask(client, &[Op::Create("/late", CreateMode::Persistent)]);
    Ok(client)
}

fn sync(ensemble: &mut Ensemble, client: usize) -> Result<(), Violation> {
    ensemble.until_connected(client)?;
    ensemble.ask(client, &[Op::Sync]);
    ensemble.run_for(200)?;
    assert_eq!(ensemble.answers(client), [0]);
    Ok(())
}

fn late_write_has_no_effect(mut ensemble: Ensemble, within_ms: u64) -> Result<(), Violation> {
    ensemble.run_for(within_ms)?;
    let leader = ensemble.leader()?;
    require!(!ensemble.has_node(leader, "/late"));
    ensemble.recover().map(drop)
}

/// Moves a client to the leader while its old server hears nothing, and lets it look for its node. Returns the leader and
/// the follower that has heard of the move.
fn search_on_the_leader(
    ensemble: &mut Ensemble,
    prepare: impl Fn(&mut Ensemble, usize),
) -> Result<[usize; 2], Violation> {
    let leader = ensemble.leader()?;

    // Among equal histories, the old server wins the election.
    let old = ((leader + 1) % 3).max((leader + 2) % 3);
    let witness = 3 - leader - old;
    let client = client_with_late_write(ensemble, old, 4000)?;
    ensemble.block(leader, old);
    ensemble.block(leader, OBSERVER);
    prepare(ensemble, witness);
    ensemble.go(client, leader);
    ensemble.until_connected(client)?;
    ensemble.ask(client, &[Op::Get("/late")]);
    ensemble.run_for(30)?;
    assert_eq!(ensemble.answers(client), [-101]);
    Ok([leader, witness])
}

#[test]
fn a_connection_is_closed_if_a_restart_may_have_lost_the_record_of_its_move() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let [leader, witness] =
            search_on_the_leader(&mut ensemble, |ensemble, witness| ensemble.stall_disk(witness, 300))?;
        ensemble.crash(leader, true);
        ensemble.crash(witness, true);
        ensemble.start(witness)?;
        late_write_has_no_effect(ensemble, 5000)
    };
    holds(with_observer(), scenario, &[Bug::LostMoveForgotten]);
}

#[test]
fn a_connection_is_closed_if_its_leader_had_no_room_to_record_a_move() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let [leader, _] = search_on_the_leader(&mut ensemble, |ensemble, _| {
            (0..3).for_each(|index| ensemble.exhaust_disk(index, 400));
            ensemble.run_for(100).unwrap();
        })?;
        ensemble.crash(leader, true);
        late_write_has_no_effect(ensemble, 5000)
    };
    holds(with_observer(), scenario, &[Bug::UnrecordedMoveHidden]);
}

/// Restarts the voters 0 and 2, so that a Java server leads them.
fn let_java_lead(ensemble: &mut Ensemble) -> Result<(), Violation> {
    (0..3).for_each(|index| ensemble.crash(index, false));
    ensemble.start_java(2)?;
    ensemble.start(0)?;
    assert_eq!(ensemble.leader()?, 2);
    Ok(())
}

#[test]
fn no_connection_outlives_a_java_leader() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        ensemble.run_for(200)?;
        let_java_lead(&mut ensemble)?;
        ensemble.start(1)?;
        let reader = connected(&mut ensemble, 0, LONG_MS)?;
        let client = client_with_late_write(&mut ensemble, 1, 3000)?;
        ensemble.go(client, 0);
        sync(&mut ensemble, client)?;
        ensemble.crash(2, false);
        ensemble.run_for(2000)?;
        sync(&mut ensemble, reader)?;
        require!(ensemble.attempts(reader) > 1);
        late_write_has_no_effect(ensemble, 2000)
    };
    holds(with_observer(), scenario, &[Bug::UnrecordedMovesIgnored]);
}

/// The Java leader leaves no transaction, so the history does not show that it has led.
#[test]
fn a_connection_does_not_write_after_a_java_leader_that_its_server_has_missed() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let client = client_with_late_write(&mut ensemble, OBSERVER, 8000)?;
        ensemble.reset_links(OBSERVER);
        let_java_lead(&mut ensemble)?;
        ensemble.go(client, 2);
        sync(&mut ensemble, client)?;
        ensemble.crash(2, false);
        ensemble.start(1)?;
        ensemble.leader()?;
        ensemble.unblock();
        late_write_has_no_effect(ensemble, 9000)
    };
    holds(with_observer(), scenario, &[Bug::MissedLeaderVouchedFor]);
}

#[test]
fn handshakes_and_reads_of_a_resumed_session_do_not_wait_for_the_disks() {
    for has_observer_masters in [false, true] {
        with_seeds(|seed| {
            let plan = Plan {
                has_observer_masters,
                ..with_observer()
            };
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let [reader, writer] = [0, 0].map(|index| connected(&mut ensemble, index, LONG_MS).unwrap());
            ensemble.ask(writer, &[Op::Create("/k", CreateMode::Persistent)]);
            ensemble.run_for(100)?;
            assert_eq!(ensemble.answers(writer), [0]);
            (0..4).for_each(|index| ensemble.stall_disk(index, 1500));
            ensemble.ask(writer, &[Op::Create("/own", CreateMode::Persistent)]);
            ensemble.run_for(50)?;
            for index in [1, OBSERVER, 2, 0] {
                ensemble.go(reader, index);
                ensemble.go(writer, index);
                ensemble.run_for(100)?;
                assert!(ensemble.is_connected(writer));
                ensemble.ask(reader, &[Op::Get("/k")]);
                ensemble.run_for(50)?;
                assert_eq!(ensemble.answers(reader), [0]);
            }
            // A sync waits for the move, and a read for the client's own write.
            ensemble.ask(reader, &[Op::Sync]);
            ensemble.ask(writer, &[Op::Get("/own")]);
            ensemble.run_for(300)?;
            assert_eq!([reader, writer].map(|client| ensemble.answers(client).len()), [0, 0]);
            ensemble.run_for(1000)?;
            assert_eq!([reader, writer].map(|client| ensemble.answers(client)), [[0], [0]]);
            ensemble.recover().map(drop)
        });
    }
}

/// The old leader does not know the session, and would call it expired.
#[test]
fn a_leader_that_wakes_from_a_pause_answers_no_handshake_before_it_hears_a_quorum() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let old = ensemble.leader()?;
        ensemble.pause(old, 2500);
        ensemble.stall_links(old, 3000);
        let new = ensemble.leader_except(Some(old))?;
        let client = connected(&mut ensemble, new, LONG_MS)?;
        let session = ensemble.session(client);
        ensemble.go(client, old);
        ensemble.run_for(6000)?;
        require!(ensemble.is_connected(client) && ensemble.session(client) == session);
        ensemble.recover().map(drop)
    };
    holds(plan(3), scenario, &[Bug::WokenLeaderAdmits]);
}
