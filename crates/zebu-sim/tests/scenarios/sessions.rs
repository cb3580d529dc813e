//! Scenarios that check sessions and their nodes while servers stop and start.

use zebu_sim::{Bug, CreateMode, Ensemble, Op, Plan};

use crate::{holds, plan, with_seeds, write};

const NODE_EXISTS: i32 = -110;

/// The leader fails shortly before or after a session expires.
#[test]
fn a_session_expires_while_leaders_change() {
    for crash_ms in (0..4000).step_by(250) {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            let leader = ensemble.leader()?;
            let client = ensemble.client((leader + 1) % 3, 2000);
            ensemble.until_connected(client)?;
            ensemble.ask(client, &[Op::Create("/mine", CreateMode::Ephemeral)]);
            ensemble.run_for(100)?;
            assert_eq!(ensemble.answers(client), [0]);
            let session = ensemble.session(client);
            ensemble.silence(client, 30_000);
            ensemble.run_for(crash_ms)?;
            ensemble.crash(leader, seed % 2 == 0);
            let next = ensemble.leader_except(Some(leader))?;
            assert!(
                ensemble.has_node(next, "/mine") || crash_ms >= 2000,
                "it lives on under the next leader"
            );
            // Wait for the session to expire. The new leader restarts the timeout, rounded up to whole ticks.
            ensemble.run_for(4000)?;
            let leader = ensemble.leader()?;
            assert!(!ensemble.has_node(leader, "/mine"));
            ensemble.silence(client, 0);
            ensemble.run_for(2000)?;
            assert_ne!(ensemble.session(client), session, "it is told");
            ensemble.recover().map(|_| ())
        });
    }
}

/// The leader fails while a session ends in portions. The next leader completes the end, although the client returns.
#[test]
fn a_large_session_ends_while_leaders_change() {
    let paths: Vec<String> = (0..40).map(|number| format!("/mine{number}")).collect();
    let creates: Vec<Op<'_>> = paths
        .iter()
        .map(|path| Op::Create(path, CreateMode::Ephemeral))
        .collect();
    for (place, lost) in [(0, 1), (1, 1), (0, 20), (1, 20)] {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            let leader = ensemble.leader()?;
            let client = ensemble.client((leader + place) % 3, 4000);
            ensemble.until_connected(client)?;
            ensemble.ask(client, &creates);
            ensemble.run_for(500)?;
            let left = |ensemble: &Ensemble, index| paths.iter().filter(|path| ensemble.has_node(index, path)).count();
            assert_eq!(left(&ensemble, leader), paths.len());
            let session = ensemble.session(client);
            ensemble.ask(client, &[Op::Close]);
            for _ in 0..1000 {
                if left(&ensemble, leader) + lost > paths.len() {
                    ensemble.run_for(1)?;
                }
            }
            assert!((1..=paths.len() - lost).contains(&left(&ensemble, leader)));
            ensemble.crash(leader, seed % 2 == 0);
            let next = ensemble.leader_except(Some(leader))?;
            ensemble.go(client, next);
            ensemble.run_for(2000)?;
            assert_eq!(left(&ensemble, next), 0);
            assert_ne!(ensemble.session(client), session);
            ensemble.recover().map(|_| ())
        });
    }
}

/// A client reconnects to another server shortly before or after its session expires. Either the session continues with
/// all its nodes, or the session and all its nodes are gone.
#[test]
fn a_client_reconnects_just_as_its_session_expires() {
    let scenario = |seed: u64, plan: Plan| {
        for back_ms in (1800..2700).step_by(50) {
            let mut ensemble = Ensemble::serving(seed * 1000 + back_ms, plan)?;
            let leader = ensemble.leader()?;
            let client = ensemble.client((leader + 1) % 3, 2000);
            ensemble.until_connected(client)?;
            ensemble.ask(client, &[Op::Create("/mine", CreateMode::Ephemeral)]);
            ensemble.run_for(60)?;
            let session = ensemble.session(client);
            ensemble.silence(client, 30_000);
            ensemble.run_for(back_ms)?;
            ensemble.go(client, (leader + if seed.is_multiple_of(2) { 2 } else { 0 }) % 3);
            ensemble.run_for(1000)?;
            let is_same = ensemble.session(client) == session;
            assert_eq!(ensemble.has_node(leader, "/mine"), is_same, "after {back_ms} ms");
            ensemble.recover()?;
        }
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::SessionsUnasked]);
}

/// A client moves quickly from server to server, each time with requests in flight.
#[test]
fn a_client_moves_with_requests_in_flight() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        // Half of the clients restart their xid numbering on each connection.
        let clients: Vec<usize> = (0..6).map(|_| ensemble.client(0, 4000)).collect();
        for client in &clients {
            ensemble.until_connected(*client)?;
        }
        let sessions: Vec<i64> = clients.iter().map(|client| ensemble.session(*client)).collect();
        for round in 0..40 {
            for client in &clients {
                let path = format!("/r{round}-c{client}");
                ensemble.ask(
                    *client,
                    &[
                        Op::Create(&path, CreateMode::Ephemeral),
                        Op::Create("/s-", CreateMode::EphemeralSequential),
                        Op::Set(&path),
                    ],
                );
            }
            ensemble.run_for((seed + round) % 12)?;
            for client in &clients {
                ensemble.go(*client, usize::try_from(seed + round * 7).unwrap() % 4);
            }
            for client in &clients {
                ensemble.until_connected(*client)?;
            }
        }
        for (client, session) in clients.iter().zip(sessions) {
            assert_eq!(ensemble.session(*client), session);
        }
        ensemble.recover().map(|_| ())
    };
    // An observer receives no proposals, so it needs the leader to tell the earlier writes from the new ones.
    let plan = Plan {
        observers: 1,
        ..plan(3)
    };
    holds(plan, scenario, &[Bug::RevalidatedEarly]);
}

/// A client sends create requests before and after `closeSession`. Then its connection breaks.
#[test]
fn a_session_ends_with_creates_in_flight() {
    for breaks_ms in 0..30 {
        for at_leader in [true, false] {
            let run = || {
                let mut ensemble = Ensemble::serving(breaks_ms, plan(3))?;
                let leader = ensemble.leader()?;
                let server = if at_leader { leader } else { (leader + 1) % 3 };
                let client = ensemble.client(server, 4000);
                ensemble.until_connected(client)?;
                ensemble.ask(
                    client,
                    &[
                        Op::Create("/a", CreateMode::Ephemeral),
                        Op::Multi(&[
                            Op::Create("/b", CreateMode::Ephemeral),
                            Op::Create("/c", CreateMode::Ephemeral),
                        ]),
                        Op::Close,
                        Op::Create("/d", CreateMode::Ephemeral),
                    ],
                );
                ensemble.run_for(breaks_ms)?;
                ensemble.go(client, (server + 1) % 3);
                ensemble.run_for(200)?;
                ensemble.ask(client, &[Op::Create("/d", CreateMode::Ephemeral)]);
                ensemble.run_for(6000)?;
                ensemble.recover().map(|_| ())
            };
            run().unwrap_or_else(|violation| panic!("{breaks_ms} ms, {at_leader}: {violation}"));
        }
    }
}

/// A client closes its session, and then tries to resume it on the leader. The leader is allowed to reject the attempt
/// even if it has not proposed the `closeSession` transaction yet.
#[test]
fn a_client_reconnects_while_its_session_is_being_closed() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let reader = ensemble.client(leader, 30_000);
        ensemble.until_connected(reader)?;
        for _ in 0..100 {
            let client = ensemble.client((leader + 1) % 3, 30_000);
            ensemble.until_connected(client)?;
            let session = ensemble.session(client);
            // Pause the leader so that it handles three requests in one batch: a `closeSession`, an attempt to resume
            // the same session, and another client's read. The leader then rejects the session and serves the read in a
            // single step.
            ensemble.pause(leader, 40);
            ensemble.ask(client, &[Op::Close]);
            ensemble.run_for(15)?;
            ensemble.go(client, leader);
            ensemble.run_for(10)?;
            ensemble.ask(reader, &[Op::Get("/absent")]);
            ensemble.run_for(20)?;
            ensemble.until_connected(client)?;
            assert_ne!(ensemble.session(client), session);
        }
        ensemble.recover().map(|_| ())
    });
}

/// The leader fails while a local session is being upgraded to a global session.
#[test]
fn a_local_session_becomes_global() {
    for crash_ms in 0..24 {
        let run = || {
            let plan = Plan {
                has_local_sessions: true,
                ..plan(3)
            };
            let mut ensemble = Ensemble::serving(crash_ms, plan)?;
            let leader = ensemble.leader()?;
            let client = ensemble.client((leader + 1) % 3, 4000);
            ensemble.until_connected(client)?;
            ensemble.ask(client, &[Op::Create("/before", CreateMode::Persistent)]);
            ensemble.run_for(80)?;
            assert_eq!(ensemble.answers(client), [0]);
            ensemble.ask(
                client,
                &[
                    Op::Create("/e1", CreateMode::Ephemeral),
                    Op::Set("/before"),
                    Op::Create("/e2", CreateMode::Ephemeral),
                ],
            );
            ensemble.run_for(crash_ms * 2)?;
            ensemble.crash(leader, true);
            ensemble.leader_except(Some(leader))?;
            ensemble.run_for(8000)?;
            ensemble.recover().map(|_| ())
        };
        run().unwrap_or_else(|violation| panic!("{crash_ms}: {violation}"));
    }
}

/// A client creates sequential nodes, interleaved with multis, some of which fail partway through. In each run, a
/// server loses power at a different moment.
#[test]
fn sequential_creates_stay_consistent_around_failed_multis() {
    for crash_ms in 0..20 {
        for is_leader in [true, false] {
            let run = || {
                let mut ensemble = Ensemble::serving(crash_ms, plan(3))?;
                let leader = ensemble.leader()?;
                let victim = if is_leader { leader } else { (leader + 1) % 3 };
                write(&mut ensemble, leader, 1)?;
                let client = ensemble.client((leader + 2) % 3, 30_000);
                ensemble.until_connected(client)?;
                ensemble.ask(client, &[Op::Create("/q", CreateMode::Persistent)]);
                ensemble.run_for(100)?;
                let sequential = Op::Create("/q/s-", CreateMode::PersistentSequential);
                let round = [
                    sequential,
                    Op::Multi(&[
                        sequential,
                        Op::Create("/q/x", CreateMode::Persistent),
                        Op::Delete("/absent"),
                        sequential,
                    ]),
                    sequential,
                    Op::Multi(&[
                        sequential,
                        Op::Create("/q/x", CreateMode::Persistent),
                        Op::Delete("/q/x"),
                    ]),
                    Op::Multi(&[sequential, Op::Create("/q", CreateMode::Persistent)]),
                ];
                for _ in 0..3 {
                    ensemble.ask(client, &round);
                    ensemble.run_for(7)?;
                }
                ensemble.run_for(2 * crash_ms)?;
                ensemble.crash(victim, true);
                ensemble.leader_except(Some(victim))?;
                ensemble.start(victim)?;
                ensemble.until_connected(client)?;
                ensemble.ask(client, &round);
                ensemble.run_for(200)?;
                let answers = ensemble.answers(client);
                assert!(!answers.contains(&NODE_EXISTS), "{answers:?}");
                ensemble.snapshot(victim)?;
                ensemble.recover().map(|_| ())
            };
            run().unwrap_or_else(|violation| panic!("{crash_ms} ms, {is_leader}: {violation}"));
        }
    }
}

/// The leader must confirm resumed sessions in request order, because Java followers that serve observers rely on that
/// order.
///
/// Four clients resume their sessions on the same follower. Two of them still have writes in flight, which delays their
/// confirmations. The simulator checks that later confirmations do not overtake the delayed ones.
#[test]
fn sessions_are_confirmed_in_the_order_in_which_they_were_asked_for() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        let clients = [0; 4].map(|_| ensemble.client((leader + 1) % 3, 30_000));
        for client in clients {
            ensemble.until_connected(client)?;
        }
        for round in 0..20 {
            for client in &clients[..2] {
                ensemble.ask(*client, &[Op::Create("/s-", CreateMode::PersistentSequential); 5]);
            }
            ensemble.run_for(round % 5)?;
            for client in clients {
                ensemble.go(client, (leader + 2 + usize::from(round % 2 == 1) * 2) % 3);
            }
            for client in clients {
                ensemble.until_connected(client)?;
            }
        }
        ensemble.recover().map(|_| ())
    });
}
