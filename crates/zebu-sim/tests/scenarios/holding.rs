//! Scenarios in which connections outlive a change of leader.

use zebu_member::MoveRefusal;
use zebu_proto::Sid;
use zebu_sim::{Bug, CreateMode, Ensemble, Op, Plan, Violation};

use crate::{connected, holds, plan, with_seeds};

/// Lets a client on each of `servers` send requests before and after `change`. All must be answered.
fn loses_nothing(
    ensemble: &mut Ensemble,
    servers: &[usize],
    change: impl Fn(&mut Ensemble) -> Result<(), Violation>,
) -> Result<(), Violation> {
    let clients = servers.iter().map(|index| connected(ensemble, *index, 30_000));
    let clients = clients.collect::<Result<Vec<_>, _>>()?;
    for round in 0..30 {
        if round == 5 {
            change(ensemble)?;
        }
        // Constant syncs would make the leader wait even for a learner that does not pause.
        let second = if round % 20 < 6 { Op::Sync } else { Op::Get("/") };
        for client in &clients {
            ensemble.ask(*client, &[Op::Set("/"), second, Op::Set("/"), Op::Get("/")]);
        }
        ensemble.run_for(10)?;
    }
    ensemble.run_for(3000)?;
    for client in clients {
        assert_eq!((ensemble.attempts(client), ensemble.answers(client)), (1, vec![0; 120]));
    }
    require_eq!(ensemble.report().repeated, 0, "the old leader has finished every write");
    Ok(())
}

#[test]
fn a_planned_change_loses_no_request_on_any_server() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        for _ in 0..3 {
            let leader = ensemble.leader()?;
            let next = (leader + 1) % 3;
            loses_nothing(&mut ensemble, &[0, 1, 2, 3], |ensemble| {
                ensemble.move_leader(leader, Some(next)).map(drop)
            })?;
            assert_eq!(ensemble.leader()?, next);
        }
        let leader = ensemble.leader()?;
        loses_nothing(&mut ensemble, &[(leader + 1) % 3, (leader + 2) % 3, 3], |ensemble| {
            ensemble.end(leader)
        })?;
        ensemble.recover().map(drop)
    };
    for has_observer_masters in [false, true] {
        let plan = Plan {
            observers: 1,
            has_observer_masters,
            hold_clients_ms: 3000,
            ..plan(3)
        };
        holds(plan, scenario, &[Bug::ForwardedAfterPause]);
    }
}

#[test]
fn a_frozen_successor_is_passed_over() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let (frozen, other) = ((leader + 1) % 3, (leader + 2) % 3);
        loses_nothing(&mut ensemble, &[leader, other], |ensemble| {
            ensemble.pause(frozen, 5000);
            ensemble.move_leader(leader, Some(frozen)).map(drop)
        })?;
        assert_eq!(ensemble.leader()?, other);
        ensemble.recover().map(drop)
    });
}

#[test]
fn a_leader_refuses_a_successor_that_it_has_not_heard_for_a_while() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        ensemble.run_for(200)?;
        ensemble.pause((leader + 1) % 3, 1800);
        ensemble.run_for(1300)?;
        let refusal = ensemble.move_leader(leader, Some((leader + 1) % 3))?;
        assert!(matches!(refusal, Some(MoveRefusal::NotInSync(_))));
        ensemble.recover().map(drop)
    });
}

#[test]
fn a_leader_refuses_a_successor_that_could_not_lead() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(
            seed,
            Plan {
                observers: 1,
                ..plan(5)
            },
        )?;
        let leader = ensemble.leader()?;
        let [down, full, healthy] = [1, 2, 3].map(|step| (leader + step) % 5);
        let sid = |index| Sid(i64::try_from(index).unwrap() + 1);
        ensemble.crash(down, false);
        ensemble.fill_disk(full, 5000);
        ensemble.run_for(3000)?;
        for (asked, to, refusal) in [
            (healthy, healthy, Some(MoveRefusal::NotLeader)),
            (leader, 5, Some(MoveRefusal::Observer(sid(5)))),
            (leader, down, Some(MoveRefusal::NotInSync(sid(down)))),
            (leader, full, Some(MoveRefusal::LacksRoom(sid(full)))),
            (leader, leader, None),
            (leader, healthy, None),
            (leader, healthy, Some(MoveRefusal::Busy)),
        ] {
            assert_eq!(ensemble.move_leader(asked, Some(to))?, refusal);
        }
        ensemble.recover().map(drop)
    });
}

/// The followers have the write, but the leader never receives their acknowledgements.
#[test]
fn writes_in_flight_are_answered_whether_the_next_leader_has_them_or_not() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(
            seed,
            Plan {
                hold_clients_ms: 3000,
                ..plan(3)
            },
        )?;
        let leader = ensemble.leader()?;
        let follower = (leader + 1) % 3;
        let (certain, lost) = (
            connected(&mut ensemble, follower, 30_000)?,
            connected(&mut ensemble, follower, 30_000)?,
        );
        (0..3).for_each(|index| ensemble.stall_disk(index, 400));
        ensemble.ask(certain, &[Op::Create("/certain", CreateMode::Persistent), Op::Sync]);
        ensemble.run_for(200)?;
        ensemble.pause(leader, 1000);
        ensemble.ask(lost, &[Op::Create("/lost", CreateMode::Persistent)]);
        ensemble.run_for(50)?;
        ensemble.crash(leader, false);
        ensemble.run_for(5000)?;
        assert_eq!((ensemble.attempts(certain), ensemble.answers(certain)), (1, vec![0, 0]));
        assert_eq!((ensemble.attempts(lost), ensemble.answers(lost)), (1, vec![0]));
        ensemble.recover().map(drop)
    });
}

/// The client has looked for its node on another server. The next leader must not create the node after all.
#[test]
fn a_late_write_of_a_moved_session_does_not_reach_the_next_leader() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let left = (leader + 1) % 3;
        let client = connected(&mut ensemble, left, 30_000)?;
        ensemble.delay_line(client, 2000);
        ensemble.ask(client, &[Op::Create("/lock", CreateMode::Ephemeral)]);
        ensemble.go(client, (leader + 2) % 3);
        ensemble.until_connected(client)?;
        ensemble.ask(client, &[Op::Get("/lock")]);
        ensemble.run_for(100)?;
        ensemble.move_leader(leader, Some(left))?;
        ensemble.run_for(3000)?;
        assert!(!ensemble.has_node(left, "/lock"));
        require_eq!(ensemble.attempts(client), 2);
        ensemble.recover().map(drop)
    };
    holds(plan(3), scenario, &[Bug::MovedSessionHeld]);
}

#[test]
fn a_session_that_expires_during_the_hold_loses_its_connection() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let follower = (ensemble.leader()? + 1) % 3;
        let client = ensemble.client(follower, 10_000);
        ensemble.until_connected(client)?;
        ensemble.silence(client, 20_000);
        ensemble.run_for(9000)?;
        ensemble.isolate(follower);
        ensemble.run_for(2500)?;
        assert!(ensemble.is_connected(client) && !ensemble.serves(follower));
        ensemble.unblock();
        ensemble.run_for(3000)?;
        assert!(!ensemble.is_connected(client));
        ensemble.recover().map(drop)
    };
    holds(
        Plan {
            hold_clients_ms: 10_000,
            ..plan(3)
        },
        scenario,
        &[Bug::EndedSessionHeld],
    );
}

#[test]
fn clients_can_write_after_their_server_has_returned_to_the_same_leader() {
    with_seeds(|seed| {
        let plan = Plan {
            observers: 1,
            has_observer_masters: true,
            hold_clients_ms: 10_000,
            ..plan(3)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let follower = (ensemble.leader()? + 1) % 3;
        for (index, is_kept) in [(3, false), (follower, true)] {
            let client = connected(&mut ensemble, index, 30_000)?;
            ensemble.isolate(index);
            ensemble.run_for(2500)?;
            ensemble.unblock();
            ensemble.run_for(5000)?;
            ensemble.ask(client, &[Op::Set("/")]);
            ensemble.run_for(500)?;
            assert_eq!(
                (ensemble.attempts(client) == 1, ensemble.answers(client)),
                (is_kept, vec![0])
            );
        }
        ensemble.recover().map(drop)
    });
}
