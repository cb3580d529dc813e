//! Scenarios with the limit for silence, and with clients of a server that is cut off.

use zebu_sim::{Bug, CreateMode, Ensemble, Impairment, Op, Part, Plan, Violation};

use crate::{holds, plan, plan_with_sync_limit, with_seeds, write};

/// The simulated servers' limit for silence. `syncLimit` is twice as long.
const SILENCE_MS: u64 = 1000;

fn cut_off(ensemble: &mut Ensemble, minority: &[usize], servers: usize) {
    for other in (0..servers).filter(|other| !minority.contains(other)) {
        for index in minority {
            ensemble.block(*index, other);
            ensemble.block(other, *index);
        }
    }
}

#[test]
fn silent_leader_is_replaced_long_before_the_sync_limit() {
    let faults: [fn(&mut Ensemble, usize); 2] = [
        |ensemble, leader| ensemble.pause(leader, 5000),
        |ensemble, leader| cut_off(ensemble, &[leader], 3),
    ];
    for fault in faults {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(seed, plan(3))?;
            let (leader, epochs) = (ensemble.leader()?, ensemble.report().epochs);
            fault(&mut ensemble, leader);
            ensemble.run_for(SILENCE_MS + 700)?;
            assert_eq!(ensemble.report().epochs, epochs + 1);
            ensemble.recover().map(|_| ())
        });
    }
}

/// Returns an ensemble of three in which server 0 follows a Java leader, server 2.
fn led_by_java(seed: u64) -> Result<Ensemble, Violation> {
    let mut ensemble = Ensemble::new(seed, plan(3));
    for index in 0..3 {
        ensemble.start(index)?;
    }
    ensemble.recover()?;
    (0..3).for_each(|index| ensemble.crash(index, false));
    ensemble.start_java(2)?;
    ensemble.start(0)?;
    assert_eq!(ensemble.leader()?, 2);
    Ok(ensemble)
}

#[test]
fn limit_for_silence_does_not_apply_to_a_java_leader() {
    with_seeds(|seed| {
        let mut ensemble = led_by_java(seed)?;
        ensemble.run_for(500)?;
        let settles = ensemble.report().settles;
        ensemble.pause(2, SILENCE_MS + 500);
        ensemble.run_for(3000)?;
        assert_eq!(ensemble.report().settles, settles);
        Ok(())
    });
}

fn keeps_its_leader(mut ensemble: Ensemble, fault: impl Fn(&mut Ensemble, usize)) -> Result<(), Violation> {
    let (leader, epochs) = (ensemble.leader()?, ensemble.report().epochs);
    ensemble.write(leader)?;
    fault(&mut ensemble, leader);
    ensemble.run_for(2 * SILENCE_MS)?;
    for _ in 0..15 {
        ensemble.run_for(300)?;
        write(&mut ensemble, leader, 1)?;
    }
    require_eq!((ensemble.leader()?, ensemble.report().epochs), (leader, epochs));
    ensemble.recover().map(|_| ())
}

#[test]
fn slow_disks_one_bad_link_and_a_pause_of_all_depose_no_leader() {
    let faults: [fn(&mut Ensemble, usize); 4] = [
        |ensemble, _| (0..3).for_each(|index| ensemble.stall_disk(index, SILENCE_MS + 600)),
        |ensemble, _| (0..3).for_each(|index| ensemble.pause(index, SILENCE_MS + 500)),
        |ensemble, leader| ensemble.block(leader, (leader + 1) % 3),
        |ensemble, leader| ensemble.impair((leader + 1) % 3, Impairment::Mute, 0),
    ];
    for fault in faults {
        with_seeds(|seed| keeps_its_leader(Ensemble::serving(seed, plan(3))?, fault));
    }
}

/// A server sends nothing while it saves a list of servers.
#[test]
fn slow_write_of_a_new_list_deposes_no_leader() {
    let scenario = |seed, plan| {
        keeps_its_leader(Ensemble::serving(seed, plan)?, |ensemble, leader| {
            ensemble.impair(leader, Impairment::HangingDataDir, SILENCE_MS + 700);
            assert!(ensemble.change(leader, &[Part::Leave(3)]).unwrap());
        })
    };
    let plan = Plan {
        observers: 1,
        change_ms_max: Some(1000),
        ..plan(3)
    };
    holds(plan, scenario, &[Bug::WriteUnannounced]);
}

/// With this plan, a lock and its grace are over before `syncLimit` makes the server leave.
fn with_long_sync_limit() -> Plan {
    plan_with_sync_limit(3, 25)
}

/// Lets a client of `server` hold a lock with a short session while `fault` cuts the server off. The simulator checks
/// that the connection has ended when the session expires.
fn lose_lock(mut ensemble: Ensemble, server: usize, fault: impl Fn(&mut Ensemble)) -> Result<(), Violation> {
    let holder = ensemble.client(server, 600);
    ensemble.until_connected(holder)?;
    ensemble.ask(holder, &[Op::Create("/lock", CreateMode::Ephemeral)]);
    for step in 0..400 {
        if step == 60 {
            assert_eq!(ensemble.attempts(holder), 1, "the lease is renewed in time");
            fault(&mut ensemble);
        }
        ensemble.run_for(25)?;
        ensemble.ask(holder, &[Op::Get("/lock")]);
    }
    let leader = ensemble.leader()?;
    assert!(!ensemble.has_node(leader, "/lock"));
    ensemble.recover().map(|_| ())
}

#[test]
fn cut_off_server_disconnects_a_lock_holder_before_the_lock_expires() {
    let servers: [fn(usize) -> usize; 3] = [|leader| leader, |leader| (leader + 1) % 3, |_| 3];
    for server in servers {
        let scenario = |seed, plan| {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let server = server(ensemble.leader()?);
            lose_lock(ensemble, server, |ensemble| ensemble.isolate(server))
        };
        holds(
            Plan {
                observers: 1,
                ..with_long_sync_limit()
            },
            scenario,
            &[Bug::LeaseIgnored],
        );
    }
}

#[test]
fn pings_of_a_leader_that_does_not_hear_the_server_renew_no_lease() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let server = (ensemble.leader()? + 1) % 3;
        lose_lock(ensemble, server, |ensemble| {
            ensemble.impair(server, Impairment::Mute, 0)
        })
    };
    holds(with_long_sync_limit(), scenario, &[Bug::PingsTrusted]);
}

#[test]
fn pings_of_a_leader_without_a_quorum_renew_no_lease() {
    let scenario = |seed, plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let server = (leader + 1) % 5;
        let holder = ensemble.client(server, 700);
        ensemble.until_connected(holder)?;
        cut_off(&mut ensemble, &[leader, server], 5);
        ensemble.run_for(1600)?;
        require!(ensemble.serves(server) && !ensemble.is_connected(holder));
        ensemble.recover().map(|_| ())
    };
    holds(
        Plan {
            silence_ms: Some(0),
            ..plan(5)
        },
        scenario,
        &[Bug::PingsTrusted],
    );
}

#[test]
fn under_a_java_leader_a_short_session_is_answered_until_the_sync_limit() {
    with_seeds(|seed| {
        let mut ensemble = led_by_java(seed)?;
        let holder = ensemble.client(0, 600);
        ensemble.until_connected(holder)?;
        ensemble.pause(2, 1800);
        ensemble.run_for(1700)?;
        ensemble.answers(holder);
        ensemble.ask(holder, &[Op::Get("/lock")]);
        ensemble.run_for(50)?;
        require_eq!(
            (ensemble.attempts(holder), ensemble.answers(holder).contains(&-101)),
            (1, true)
        );
        ensemble.recover().map(drop)
    });
}
