//! Scenarios for the guarantees about locks and the end of sessions.

use zebu_sim::{Bug, CreateMode, Ensemble, Op, Plan, Violation};

use crate::{connected, holds, plan, plan_with_sync_limit, with_seeds};

const OBSERVER: usize = 3;

fn plans() -> [Plan; 2] {
    [false, true].map(|has_observer_masters| Plan {
        observers: 1,
        has_observer_masters,
        sync_ticks: 25,
        ..plan(3)
    })
}

fn holder_at(ensemble: &mut Ensemble, index: usize, timeout_ms: i32) -> Result<usize, Violation> {
    let holder = connected(ensemble, index, timeout_ms)?;
    ensemble.ask(holder, &[Op::Create("/lock", CreateMode::Ephemeral)]);
    ensemble.run_for(150)?;
    assert_eq!(ensemble.answers(holder), [0]);
    Ok(holder)
}

/// Checks that the lock is free, and that its last holder does not find it.
fn is_not_told_of_its_lock(mut ensemble: Ensemble, leader: usize, holder: usize) -> Result<(), Violation> {
    assert!(!ensemble.has_node(leader, "/lock"));
    ensemble.answers(holder);
    ensemble.ask(holder, &[Op::Get("/lock")]);
    ensemble.run_for(100)?;
    require!(!ensemble.answers(holder).contains(&0));
    // The links must have delivered what has waited in them.
    ensemble.run_for(2000)?;
    ensemble.recover().map(drop)
}

#[test]
fn a_client_that_wakes_on_a_stalled_server_does_not_find_its_expired_lock() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let holder = holder_at(&mut ensemble, OBSERVER, 3000)?;
        ensemble.silence(holder, 10_000);
        ensemble.run_for(2500)?;
        ensemble.stall_links(OBSERVER, 2000);
        ensemble.run_for(1000)?;
        is_not_told_of_its_lock(ensemble, leader, holder)
    };
    for plan in plans() {
        holds(plan, scenario, &[Bug::ReadWithoutLease]);
    }
}

/// The client pings while the expiry waits for the disks. An observer sees no proposals.
#[test]
fn a_report_that_comes_after_the_expiry_renews_no_lease() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let holder = holder_at(&mut ensemble, OBSERVER, 3000)?;
        ensemble.silence(holder, 3300);
        (0..3).for_each(|index| ensemble.stall_disk(index, 4000));
        ensemble.run_for(3900)?;
        ensemble.stall_links(OBSERVER, 2000);
        ensemble.run_for(300)?;
        is_not_told_of_its_lock(ensemble, leader, holder)
    };
    for plan in plans() {
        holds(plan, scenario, &[Bug::LateReportConfirmed]);
    }
}

#[test]
fn a_client_that_was_silent_for_most_of_its_timeout_is_answered_on_its_connection() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plans()[1])?;
        let holder = holder_at(&mut ensemble, OBSERVER, 10_000)?;
        ensemble.silence(holder, 9600);
        ensemble.run_for(9500)?;
        ensemble.ask(holder, &[Op::Get("/lock")]);
        ensemble.run_for(150)?;
        require_eq!((ensemble.attempts(holder), ensemble.answers(holder)), (1, vec![0]));
        ensemble.recover().map(drop)
    });
}

#[test]
fn a_longer_timeout_that_the_next_leader_does_not_know_lengthens_no_lease() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plans()[0])?;
        let old = ensemble.leader()?;
        let holder = holder_at(&mut ensemble, old, 2000)?;
        ensemble.set_timeout(holder, 30_000);
        ensemble.go(holder, OBSERVER);
        ensemble.until_connected(holder)?;
        ensemble.run_for(300)?;
        ensemble.isolate(OBSERVER);
        ensemble.crash(old, false);
        let leader = ensemble.leader()?;
        ensemble.run_for(2500)?;
        is_not_told_of_its_lock(ensemble, leader, holder)
    });
}

#[test]
fn a_paused_leader_stays_while_a_member_runs_java() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        ensemble.crash(OBSERVER, false);
        ensemble.start_java(OBSERVER)?;
        let holder = holder_at(&mut ensemble, OBSERVER, 30_000)?;
        let attempts = ensemble.attempts(holder);
        ensemble.pause(leader, 3000);
        ensemble.run_for(5000)?;
        require_eq!(ensemble.attempts(holder), attempts);
        ensemble.recover().map(drop)
    };
    for plan in plans() {
        holds(plan, scenario, &[Bug::EarlyFailoverBesideJava]);
    }
}

#[test]
fn a_link_that_is_reset_again_and_again_keeps_no_dead_session_alive() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let follower = (leader + 1) % 3;
        let holder = holder_at(&mut ensemble, follower, 6000)?;
        ensemble.silence(holder, 60_000);
        for _ in 0..5 {
            ensemble.cut_links(follower);
            ensemble.run_for(2000)?;
        }
        require!(!ensemble.has_node(leader, "/lock"));
        ensemble.recover().map(drop)
    };
    holds(plan(3), scenario, &[Bug::OldActivityRepeated]);
}

#[test]
fn a_close_is_carried_out_by_the_next_leader_after_its_client_has_gone() {
    for step in 0..2 {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let old = ensemble.leader()?;
            let holder = holder_at(&mut ensemble, (old + step) % 3, 60_000)?;
            ensemble.pause(old, 1800);
            ensemble.ask(holder, &[Op::Close]);
            ensemble.hang_up(holder);
            ensemble.silence(holder, 60_000);
            ensemble.run_for(4000)?;
            let leader = ensemble.leader()?;
            require!(!ensemble.has_node(leader, "/lock"));
            ensemble.recover().map(drop)
        };
        holds(plan(3), scenario, &[Bug::CloseDropped]);
    }
}

#[test]
fn a_close_behind_a_waiting_read_is_carried_out_after_its_connection_was_closed() {
    with_seeds(|seed| {
        let plan = Plan {
            has_linearizable_reads: true,
            ..plan(3)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let follower = (leader + 1) % 3;
        let holder = holder_at(&mut ensemble, follower, 60_000)?;
        ensemble.isolate(follower);
        ensemble.ask(holder, &[Op::Get("/lock"), Op::Close]);
        ensemble.silence(holder, 60_000);
        ensemble.run_for(10_000)?;
        assert!(ensemble.has_node(leader, "/lock"));
        ensemble.unblock();
        ensemble.run_for(8000)?;
        assert!(!ensemble.has_node(leader, "/lock"));
        ensemble.recover().map(drop)
    });
}

#[test]
fn a_local_session_outlives_an_election_in_which_a_voter_has_restarted() {
    with_seeds(|seed| {
        let plan = Plan {
            has_local_sessions: true,
            sync_ticks: 25,
            ..plan(3)
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let old = ensemble.leader()?;
        let [healthy, restarted] = [1, 2].map(|step| (old + step) % 3);
        let clients = [
            connected(&mut ensemble, healthy, 60_000)?,
            holder_at(&mut ensemble, healthy, 60_000)?,
        ];
        let attempts = clients.map(|client| ensemble.attempts(client));
        ensemble.pause(old, 4000);
        ensemble.crash(restarted, false);
        ensemble.start(restarted)?;
        ensemble.leader_except(Some(old))?;
        ensemble.run_for(2000)?;
        let is_kept = |index: usize| {
            ensemble.is_connected(clients[index]) && ensemble.attempts(clients[index]) == attempts[index]
        };
        assert_eq!(
            [0, 1].map(is_kept),
            [true, false],
            "only a global session can have moved"
        );
        ensemble.recover().map(drop)
    });
}

#[test]
fn a_successor_that_has_not_seen_the_silence_keeps_the_old_leaders_sessions() {
    for step in 1..3 {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan_with_sync_limit(3, 50))?;
            let old = ensemble.leader()?;
            holder_at(&mut ensemble, old, 2000)?;
            ensemble.pause(old, 9000);
            ensemble.crash((old + step) % 3, false);
            ensemble.start((old + step) % 3)?;
            ensemble.run_for(8500)?;
            let leader = ensemble.leader_except(Some(old))?;
            assert!(
                ensemble.has_node(leader, "/lock"),
                "Java would still wait for the old leader"
            );
            ensemble.recover().map(drop)
        });
    }
}

#[test]
fn a_close_outlives_an_early_failover_in_which_a_voter_has_restarted() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan_with_sync_limit(3, 25))?;
        let old = ensemble.leader()?;
        let holder = holder_at(&mut ensemble, (old + 1) % 3, 60_000)?;
        ensemble.pause(old, 4000);
        ensemble.ask(holder, &[Op::Close]);
        ensemble.silence(holder, 60_000);
        ensemble.crash((old + 2) % 3, false);
        ensemble.start((old + 2) % 3)?;
        let leader = ensemble.leader_except(Some(old))?;
        ensemble.run_for(1000)?;
        assert!(!ensemble.has_node(leader, "/lock"));
        ensemble.recover().map(drop)
    });
}

#[test]
fn a_leader_that_falls_silent_before_its_first_pings_costs_no_session() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(
            seed,
            Plan {
                hold_clients_ms: 0,
                sync_ticks: 25,
                ..plan(3)
            },
        )?;
        let old = ensemble.leader()?;
        let next = (old + 1) % 3;
        let holder = holder_at(&mut ensemble, next, 1800)?;
        ensemble.silence(holder, 60_000);
        ensemble.move_leader(old, Some(next))?;
        ensemble.leader_except(Some(old))?;
        while !(0..3).all(|index| ensemble.serves(index)) {
            ensemble.run_for(1)?;
        }
        ensemble.pause(next, 6000);
        ensemble.run_for(5000)?;
        require!(ensemble.has_node(old, "/lock"));
        ensemble.recover().map(drop)
    });
}

/// The link breaks before the close has passed it. The observer returns to the same leader.
#[test]
fn a_repeated_close_is_carried_out_on_any_link_unless_the_session_has_moved() {
    for (plan, moves) in plans().into_iter().flat_map(|plan| [(plan, false), (plan, true)]) {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let leader = ensemble.leader()?;
            let holder = holder_at(&mut ensemble, OBSERVER, 60_000)?;
            // An observer does not see the record of the move until it is committed.
            (0..3).for_each(|index| ensemble.stall_disk(index, 2000));
            ensemble.cut_links(OBSERVER);
            ensemble.ask(holder, &[Op::Close]);
            ensemble.hang_up(holder);
            match moves {
                true => ensemble.go(holder, leader),
                false => ensemble.silence(holder, 60_000),
            }
            ensemble.run_for(4000)?;
            require_eq!(ensemble.has_node(leader, "/lock"), moves);
            ensemble.recover().map(drop)
        });
    }
}

#[test]
fn an_operator_ends_a_session_at_once_through_any_member() {
    for (seed, (plan, pair)) in (0..).zip(
        plans()
            .into_iter()
            .flat_map(|plan| (0..16).map(move |pair| (plan, pair))),
    ) {
        let mut ensemble = Ensemble::serving(seed, plan).unwrap();
        let holder = holder_at(&mut ensemble, pair / 4, 30_000).unwrap();
        assert!(ensemble.end_session(pair % 4, holder).unwrap());
        ensemble.run_for(300).unwrap();
        assert!(!ensemble.has_node(0, "/lock"), "seed {seed}");
    }
}

/// Ends a session whose client keeps looking at its lock.
fn is_ended_while_it_reads(mut ensemble: Ensemble, leader: usize, holder: usize) -> Result<(), Violation> {
    assert!(ensemble.end_session(leader, holder)?);
    for _ in 0..80 {
        ensemble.ask(holder, &[Op::Get("/lock")]);
        ensemble.run_for(100)?;
    }
    require!(!ensemble.has_node(leader, "/lock"));
    ensemble.recover().map(drop)
}

#[test]
fn an_operator_waits_for_the_lease_of_a_server_that_is_cut_off() {
    for (has_election, bug) in [(false, Bug::EvictedUnconfirmed), (true, Bug::EvictedDespiteOldLease)] {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let holder = holder_at(&mut ensemble, OBSERVER, 4000)?;
            ensemble.isolate(OBSERVER);
            if has_election {
                let old = ensemble.leader()?;
                ensemble.crash(old, false);
            }
            let leader = ensemble.leader()?;
            is_ended_while_it_reads(ensemble, leader, holder)
        };
        for plan in plans() {
            holds(plan, scenario, &[bug]);
        }
    }
}

#[test]
fn an_operator_is_refused_only_the_sessions_of_a_java_member() {
    for plan in plans() {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            ensemble.crash(OBSERVER, false);
            ensemble.start_java(OBSERVER)?;
            let on_java = connected(&mut ensemble, OBSERVER, 30_000)?;
            let holder = holder_at(&mut ensemble, 0, 30_000)?;
            for index in 0..3 {
                ensemble.end_session(index, on_java)?;
                ensemble.run_for(100)?;
                require!(!ensemble.end_session(index, on_java)?);
            }
            require!(ensemble.end_session(1, holder)?);
            ensemble.run_for(300)?;
            require!(ensemble.is_connected(on_java) && !ensemble.has_node(0, "/lock"));
            ensemble.recover().map(drop)
        });
    }
}
