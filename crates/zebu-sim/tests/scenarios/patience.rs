//! Scenarios in which a Java server keeps its connections and sessions, so zebu must keep them too.
//!
//! The limit for silence is 1 s, and `syncLimit` 2 s.

use zebu_sim::{Bug, CreateMode, Ensemble, Impairment, Op, Plan, Violation};

use crate::{connected, holds, plan, plan_with_sync_limit, with_seeds, write};

/// Checks that the clients still have their first connections, and can write.
fn are_undisturbed(mut ensemble: Ensemble, clients: &[usize]) -> Result<(), Violation> {
    ensemble.lengthen_links(0);
    ensemble.run_for(1000)?;
    for client in clients {
        ensemble.answers(*client);
        ensemble.ask(*client, &[Op::Set("/")]);
        ensemble.run_for(1000)?;
        require_eq!(ensemble.attempts(*client), 1);
        assert!(ensemble.answers(*client).contains(&0));
    }
    ensemble.recover().map(drop)
}

#[test]
fn a_learner_whose_link_stalls_stays_with_its_leader_and_answers_reads() {
    for is_observer in [false, true] {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let leader = ensemble.leader()?;
            let learner = if is_observer { 3 } else { (leader + 1) % 3 };
            let client = connected(&mut ensemble, learner, 2400)?;
            ensemble.stall_links(learner, 1800);
            write(&mut ensemble, leader, 300)?;
            require!(ensemble.serves(learner));
            ensemble.run_for(500)?;
            are_undisturbed(ensemble, &[client])
        };
        let plan = Plan {
            observers: 1,
            ..plan(3)
        };
        holds(plan, scenario, &[Bug::LeaderLeftAlone]);
    }
}

#[test]
fn a_follower_that_holds_clients_gets_the_log_and_not_the_tree() {
    with_seeds(|seed| {
        let plan = Plan {
            hold_clients_ms: 5000,
            ..plan(3)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let client = connected(&mut ensemble, (leader + 1) % 3, 30_000)?;
        ensemble.reset_links((leader + 1) % 3);
        write(&mut ensemble, leader, 60)?;
        ensemble.unblock();
        ensemble.run_for(3000)?;
        assert!(ensemble.report().log_reads > 0);
        are_undisturbed(ensemble, &[client])
    });
}

#[test]
fn a_paused_leader_is_awaited_if_an_election_would_take_longer() {
    let conditions: [fn(&mut Ensemble); 2] = [
        |ensemble| (0..3).for_each(|index| ensemble.impair(index, Impairment::SlowDisk(130), 0)),
        |ensemble| ensemble.lengthen_links(70),
    ];
    // Without writes, only a probe shows that the disks have become slow.
    for (condition, writes) in conditions
        .into_iter()
        .flat_map(|condition| [(condition, 0), (condition, 150)])
    {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let (leader, epochs) = (ensemble.leader()?, ensemble.report().epochs);
            condition(&mut ensemble);
            write(&mut ensemble, leader, writes)?;
            ensemble.run_for(1000)?;
            ensemble.pause(leader, 1600);
            ensemble.run_for(4000)?;
            require_eq!(ensemble.report().epochs, epochs);
            ensemble.recover().map(drop)
        };
        holds(plan(3), scenario, &[Bug::SlowElectionIgnored]);
    }
}

/// The leader steps down after a second. Java would serve, and answer reads and pings.
#[test]
fn a_leader_whose_only_follower_stalls_keeps_its_clients_until_the_sync_limit() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let client = connected(&mut ensemble, leader, 6000)?;
        ensemble.crash((leader + 1) % 3, false);
        ensemble.run_for(500 + 200 * (seed % 8))?;
        ensemble.stall_links((leader + 2) % 3, 4000);
        ensemble.write(leader)?;
        ensemble.run_for(3000)?;
        ensemble.answers(client);
        ensemble.ask(client, &[Op::Get("/none")]);
        ensemble.run_for(50)?;
        require!(!ensemble.serves(leader) && !ensemble.answers(client).is_empty());
        ensemble.run_for(2000)?;
        are_undisturbed(ensemble, &[client])
    };
    let plan = plan_with_sync_limit(3, 25);
    holds(plan, scenario, &[Bug::HeldLessThanJava]);
}

#[test]
fn a_follower_that_has_lost_its_link_lets_short_sessions_go_early_and_the_others_in_time() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let follower = (ensemble.leader()? + 1) % 3;
        let clients = [2000, 60_000].map(|timeout_ms| connected(&mut ensemble, follower, timeout_ms).unwrap());
        ensemble.reset_links(follower);
        for (ms, are_connected) in [(250, [false, true]), (800, [false, false])] {
            ensemble.run_for(ms)?;
            require_eq!(clients.map(|client| ensemble.is_connected(client)), are_connected);
        }
        ensemble.recover().map(drop)
    };
    holds(plan(3), scenario, &[Bug::ShortSessionHeld, Bug::HeldTooLong]);
}

/// The simulator checks that the connection has ended when the session expires.
#[test]
fn the_session_of_an_idle_client_outlives_its_lease_by_the_time_to_reconnect() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let client = connected(&mut ensemble, (leader + 1) % 3, 1800)?;
        ensemble.ask(client, &[Op::Create("/lock", CreateMode::Ephemeral)]);
        ensemble.run_for(2000 + seed % 8 * 70)?;
        ensemble.isolate((leader + 1) % 3);
        for (ms, is_connected, has_lock) in [(1450, true, true), (1400, false, true), (900, false, false)] {
            ensemble.run_for(ms)?;
            assert_eq!(ensemble.is_connected(client), is_connected);
            assert_eq!(ensemble.has_node(leader, "/lock"), has_lock);
        }
        ensemble.recover().map(drop)
    };
    holds(plan(3), scenario, &[Bug::GraceDenied]);
}

#[test]
fn a_local_session_needs_no_lease() {
    with_seeds(|seed| {
        let plan = Plan {
            has_local_sessions: true,
            ..plan(3)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let follower = (ensemble.leader()? + 1) % 3;
        let before = connected(&mut ensemble, follower, 900)?;
        ensemble.stall_links(follower, 1800);
        ensemble.run_for(1200)?;
        let during = connected(&mut ensemble, follower, 900)?;
        are_undisturbed(ensemble, &[before, during])
    });
}

#[test]
fn short_sessions_are_served_over_long_links() {
    with_seeds(|seed| {
        let plan = Plan {
            observers: 1,
            has_observer_masters: true,
            ..plan(5)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        // Server 5 is an observer that learns from a follower. Confirming its leases takes a round trip over three
        // links, so its client needs a longer timeout.
        let timeout_ms = |index| if index < 5 { 1000 } else { 3000 };
        let clients: Vec<_> = (0..6)
            .map(|index| connected(&mut ensemble, index, timeout_ms(index)).unwrap())
            .collect();
        for step in 1..=30 {
            ensemble.lengthen_links(10 * step);
            ensemble.run_for(400)?;
        }
        ensemble.run_for(5000)?;
        are_undisturbed(ensemble, &clients)
    });
}

/// Such a server cannot tell whether another leader has ended the sessions, so its clients must be told.
#[test]
fn idle_clients_of_a_server_that_lags_by_more_than_their_timeout_are_disconnected_and_keep_their_sessions() {
    with_seeds(|seed| {
        let plan = Plan {
            observers: 1,
            sync_ticks: 40,
            ..plan(3)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let clients = [0, 1, 2, 3].map(|index| connected(&mut ensemble, index, 2000).unwrap());
        let sessions = clients.map(|client| ensemble.session(client));
        for step in 1..=150 {
            ensemble.lengthen_links(10 * step);
            ensemble.run_for(200)?;
        }
        assert!(clients.iter().all(|client| ensemble.attempts(*client) > 1));
        ensemble.lengthen_links(0);
        ensemble.run_for(5000)?;
        assert!(clients.iter().all(|client| ensemble.is_connected(*client)));
        assert_eq!(clients.map(|client| ensemble.session(client)), sessions);
        ensemble.recover().map(drop)
    });
}

#[test]
fn sessions_outlive_a_leader_that_is_cut_off_for_longer_than_their_leases() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let clients = [0, 1, 2, 3].map(|index| connected(&mut ensemble, index, 1800).unwrap());
        let sessions = clients.map(|client| ensemble.session(client));
        ensemble.run_for(500)?;
        ensemble.stall_links(leader, 4200);
        ensemble.run_for(9000)?;
        require_eq!(clients.map(|client| ensemble.session(client)), sessions);
        ensemble.recover().map(drop)
    };
    for (silence_ms, bug) in [
        (Some(0), Bug::ExpiredWithoutQuorum),
        (None, Bug::ExpiredBeforeSyncLimit),
    ] {
        holds(
            Plan {
                sync_ticks: 25,
                silence_ms,
                ..with_master()
            },
            scenario,
            &[bug],
        );
    }
}

/// Lets the links of `others` to the leader stall again and again, one after the other.
fn stall_in_turn(ensemble: &mut Ensemble, others: &[usize], [stall_ms, period_ms]: [u64; 2]) -> Result<(), Violation> {
    for round in 0..4500 / period_ms {
        let other = others[usize::try_from(round).unwrap() % others.len()];
        ensemble.stall_leader_link(other, stall_ms);
        ensemble.run_for(period_ms)?;
    }
    Ok(())
}

#[test]
fn stalls_of_the_quorum_do_not_prolong_the_sessions_of_a_dead_server() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan_with_sync_limit(3, 25))?;
        let leader = ensemble.leader()?;
        let client = connected(&mut ensemble, (leader + 1) % 3, 1200)?;
        ensemble.ask(client, &[Op::Create("/lock", CreateMode::Ephemeral)]);
        ensemble.run_for(500)?;
        ensemble.crash((leader + 1) % 3, false);
        stall_in_turn(&mut ensemble, &[(leader + 2) % 3], [200, 900])?;
        assert!(!ensemble.has_node(leader, "/lock"));
        ensemble.recover().map(drop)
    });
}

#[test]
fn a_short_session_lives_while_a_lagging_server_turns_its_client_away() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan_with_sync_limit(3, 25))?;
        let follower = (ensemble.leader()? + 1) % 3;
        let client = connected(&mut ensemble, follower, 1000)?;
        let session = ensemble.session(client);
        for step in 1..=120 {
            ensemble.lengthen_links(10 * step);
            ensemble.run_for(400)?;
            if step == 80 {
                ensemble.hang_up(client);
            }
        }
        assert!(ensemble.attempts(client) > 1);
        ensemble.lengthen_links(0);
        ensemble.run_for(4000)?;
        assert!(ensemble.is_connected(client));
        assert_eq!(ensemble.session(client), session);
        ensemble.recover().map(drop)
    });
}

/// The follower has logged proposals that the majority never sees.
#[test]
fn a_follower_that_was_cut_off_with_its_leader_keeps_its_clients_and_their_watches() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let follower = (leader + 1) % 5;
        let [idle, busy] = [0, 0].map(|_| connected(&mut ensemble, follower, 30_000).unwrap());
        ensemble.ask(idle, &[Op::Create("/k", CreateMode::Persistent), Op::Get("/k")]);
        ensemble.run_for(200)?;
        for (one, other) in [leader, follower]
            .into_iter()
            .flat_map(|one| (2..5).map(move |step| (one, (leader + step) % 5)))
        {
            ensemble.block(one, other);
            ensemble.block(other, one);
        }
        ensemble.ask(busy, &[Op::Set("/k"), Op::Set("/k")]);
        let next = ensemble.leader_except(Some(leader))?;
        write(&mut ensemble, next, 60 * usize::from(seed % 2 == 0))?;
        ensemble.unblock();
        ensemble.run_for(3000)?;
        require_eq!(ensemble.answers(busy), [0, 0]);
        are_undisturbed(ensemble, &[idle, busy])
    };
    holds(plan_with_sync_limit(5, 25), scenario, &[Bug::UncommittedAppliedEarly]);
}

fn with_master() -> Plan {
    Plan {
        observers: 1,
        has_observer_masters: true,
        ..plan(3)
    }
}

/// The session is created at once, but its client can send nothing until the transaction is committed.
#[test]
fn a_slow_handshake_does_not_use_up_the_timeout() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, with_master())?;
        (0..3).for_each(|index| ensemble.stall_disk(index, 1250 + seed % 8 * 20));
        let clients = [0, 1, 2, 3].map(|index| ensemble.client(index, 1500));
        ensemble.run_for(1450)?;
        // The master cannot pass on the first reports after the handshake.
        ensemble.stall_links(3, 600);
        ensemble.run_for(3000)?;
        are_undisturbed(ensemble, &clients)
    });
}

/// The observer's reports stall, and reach its master only when the master has lost the leader. The simulator checks that
/// the connection has ended when the session expires.
#[test]
fn an_observer_master_confirms_only_reports_that_it_has_passed_on() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        connected(&mut ensemble, 3, 6000)?;
        ensemble.run_for(2500)?;
        ensemble.stall_links(3, 5250);
        ensemble.run_for(5200)?;
        // In half of the runs, this is the master.
        let follower = (leader + 1 + usize::from(seed % 2 == 0)) % 3;
        ensemble.block(leader, follower);
        ensemble.block(follower, leader);
        ensemble.run_for(4000)?;
        ensemble.recover().map(drop)
    };
    holds(
        Plan {
            sync_ticks: 50,
            ..with_master()
        },
        scenario,
        &[Bug::UnrelayedReportConfirmed],
    );
}
