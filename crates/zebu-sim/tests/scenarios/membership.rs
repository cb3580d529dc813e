//! Scenarios in which servers join, leave or change their roles while others fail.

use zebu_sim::Part::{Join, Leave, Move, Observe};
use zebu_sim::{Bug, Ensemble, Fault, Part, Plan, Violation};

use crate::{holds, plan, with_seeds, write};

/// Returns a plan in which servers 0 to 2 are voters. Servers 3 to 5 are running, but are not members yet.
fn changing() -> Plan {
    Plan {
        strangers: 3,
        change_ms_max: Some(1),
        ..plan(3)
    }
}

/// The server that fails during a change.
#[derive(Clone, Copy, Debug)]
enum Failing {
    Nobody,
    Leader,
    Joiner,
    Majority,
    /// A server loses power while saving the new configuration. The value is the number of steps that it completes
    /// first.
    Keeper(u64),
}

/// Requests a membership change, waits `ms` milliseconds, and then injects the given failure. `Failing::Keeper` does
/// not depend on the delay: it cuts the power while a server is saving the new configuration.
fn change(seed: u64, parts: &[Part], failing: Failing, ms: u64) -> Result<(), Violation> {
    let mut ensemble = Ensemble::serving(seed, changing())?;
    ensemble.run_for(1500)?;
    let leader = ensemble.leader()?;
    write(&mut ensemble, leader, 3)?;
    if let Failing::Keeper(steps) = failing {
        ensemble.crash_in(steps);
    }
    assert!(ensemble.change(leader, parts)?, "it leads");
    write(&mut ensemble, leader, 1)?;
    ensemble.run_for(ms)?;
    let failing: &[usize] = match failing {
        Failing::Nobody | Failing::Keeper(_) => &[],
        Failing::Leader => &[leader],
        Failing::Joiner => &[3],
        Failing::Majority => &[(leader + 1) % 3, (leader + 2) % 3, 3],
    };
    for index in failing {
        ensemble.crash(*index, true);
    }
    ensemble.run_for(3000)?;
    ensemble.recover()?;
    let leader = ensemble.leader()?;
    write(&mut ensemble, leader, 3)
}

#[test]
fn every_kind_of_reconfiguration_survives_a_server_failure() {
    let changes: [&[Part]; 8] = [
        &[Join(3)],
        &[Leave(0)],
        &[Leave(2), Join(3)],
        &[Leave(0), Leave(1), Leave(2), Join(3), Join(4), Join(5)],
        &[Observe(1)],
        &[Observe(3), Join(4)],
        &[Move(2)],
        &[Move(0), Move(1), Move(2)],
    ];
    let mut seed = 0;
    for parts in changes {
        for failing in [Failing::Nobody, Failing::Leader, Failing::Joiner, Failing::Majority] {
            for ms in [0, 5, 10, 20, 40] {
                seed += 1;
                if let Err(violation) = change(seed, parts, failing, ms) {
                    panic!("seed {seed}, {parts:?}, {failing:?} after {ms} ms: {violation}");
                }
            }
        }
        for steps in 0..16 {
            seed += 1;
            if let Err(violation) = change(seed, parts, Failing::Keeper(steps), 50) {
                panic!("seed {seed}, {parts:?}, power fails in step {steps}: {violation}");
            }
        }
    }
}

/// The leader fails when only one follower has received a membership change. If that follower survives, the change
/// may complete. If it fails too, the other servers continue without the change, and both failed servers discard the
/// change when they return.
#[test]
fn ensemble_converges_after_a_change_reaches_only_a_minority() {
    for follower_is_lost in [true, false] {
        with_seeds(|seed| {
            let plan = Plan {
                voters: 5,
                ..changing()
            };
            let mut ensemble = Ensemble::serving(seed, plan)?;
            ensemble.run_for(1500)?;
            let leader = ensemble.leader()?;
            write(&mut ensemble, leader, 3)?;
            ensemble.run_for(100)?;
            let follower = (leader + 1) % 5;
            for other in (0..8).filter(|index| ![leader, follower].contains(index)) {
                ensemble.block(leader, other);
                ensemble.block(follower, other);
            }
            assert!(ensemble.change(leader, &[Join(5), Join(6), Leave((leader + 2) % 5)])?);
            ensemble.run_for(100)?;
            assert_eq!(ensemble.members().len(), 5, "nobody else has it");
            ensemble.crash(leader, true);
            if follower_is_lost {
                ensemble.crash(follower, true);
            }
            ensemble.unblock();
            let next = ensemble.leader_except(Some(leader))?;
            write(&mut ensemble, next, 3)?;
            let changed: Vec<usize> = (0..7).filter(|index| *index != (leader + 2) % 5).collect();
            let members = ensemble.members();
            let is_completed = !follower_is_lost && members == changed;
            assert!(is_completed || members == [0, 1, 2, 3, 4], "{members:?}");
            ensemble.recover().map(|_| ())
        });
    }
}

/// A server must remember a proposed membership change for as long as the change is in its log.
///
/// An isolated leader logs a change that no other server receives. When it rejoins, it crashes while saving the new
/// leader's tree. Each run crashes at a different disk operation.
#[test]
fn a_change_is_remembered_until_a_tree_has_replaced_its_transaction() {
    let scenario = |seed: u64, plan: Plan| {
        for operation in (seed % 4..32).step_by(4) {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            ensemble.run_for(1500)?;
            let old = ensemble.leader()?;
            write(&mut ensemble, old, 2)?;
            ensemble.run_for(100)?;
            ensemble.isolate(old);
            assert!(ensemble.change(old, &[Join(3)])?);
            let new = ensemble.leader_except(Some(old))?;
            write(&mut ensemble, new, 2)?;
            ensemble.run_for(3000)?;
            ensemble.snapshot(old)?;
            ensemble.fail_disk(old, operation, Fault::Crash);
            ensemble.unblock();
            ensemble.run_for(5000)?;
            ensemble.recover()?;
        }
        Ok(())
    };
    holds(changing(), scenario, &[Bug::LoggedListDropped]);
}

/// The leader is removed from the ensemble. Its designated successor fails at the same moment.
#[test]
fn ensemble_recovers_when_the_leader_leaves_and_its_successor_is_dead() {
    for ms in [0, 5, 10, 15, 20, 30, 50] {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::serving(
                seed,
                Plan {
                    voters: 5,
                    ..changing()
                },
            )?;
            let leader = ensemble.leader()?;
            write(&mut ensemble, leader, 3)?;
            ensemble.run_for(100)?;
            assert!(ensemble.change(leader, &[Leave(leader)])?);
            ensemble.run_for(ms)?;
            let successor = (0..5).rev().find(|index| *index != leader).unwrap_or(0);
            ensemble.crash(successor, true);
            ensemble.run_for(3000)?;
            ensemble.recover()?;
            assert!(!ensemble.members().contains(&leader), "it has left");
            Ok(())
        });
    }
}

/// A server must be able to join even if the operator gave it a wrong or incomplete member list. The operator's list
/// has no version number, so the ensemble's committed configuration overrides it.
#[test]
fn servers_join_despite_wrong_or_incomplete_member_lists() {
    for lists in [
        [&[0, 3][..], &[1, 4]],
        [&[2, 3, 4], &[2, 3, 4, 5]],
        [&[0, 1, 2, 3, 4], &[1]],
    ] {
        with_seeds(|seed| {
            let mut ensemble = Ensemble::new(seed, changing());
            for index in 0..3 {
                ensemble.start(index)?;
            }
            let leader = ensemble.leader()?;
            write(&mut ensemble, leader, 3)?;
            for (joiner, list) in [3, 4].into_iter().zip(lists) {
                ensemble.set_list(joiner, list);
                ensemble.start(joiner)?;
            }
            ensemble.run_for(4000)?;
            assert!(ensemble.serves(3) && ensemble.serves(4), "they have found the leader");
            assert_eq!(ensemble.leader()?, leader);
            assert!(ensemble.change(leader, &[Join(3), Join(4)])?);
            ensemble.run_for(500)?;
            assert_eq!(ensemble.members(), [0, 1, 2, 3, 4]);
            ensemble.recover().map(|_| ())
        });
    }
}

/// While an observer is disconnected, all the voters listed in its configuration leave the ensemble. In Java ZooKeeper,
/// the observer would never find the ensemble again.
#[test]
fn an_observer_that_knows_only_former_voters_receives_the_current_list() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, changing())?;
        let leader = ensemble.leader()?;
        assert!(ensemble.change(leader, &[Observe(3)])?);
        ensemble.run_for(1000)?;
        ensemble.crash(3, false);
        assert!(ensemble.change(leader, &[Join(4), Join(5)])?);
        ensemble.run_for(1000)?;
        assert!(ensemble.change(leader, &[Leave(0), Leave(1), Leave(2)])?);
        ensemble.run_for(3000)?;
        assert_eq!(ensemble.members(), [3, 4, 5]);
        for index in 0..3 {
            ensemble.remove(index);
        }
        ensemble.start(3)?;
        ensemble.recover()?;
        assert!(ensemble.serves(3));
        Ok(())
    });
}

/// Servers must find the ensemble even if their configuration lists none of the current voters.
///
/// A wiped server rejoins, and gets a stale configuration from an observer that has been offline. The only voter in
/// that configuration is the wiped server itself. Both servers therefore have to fetch the current configuration from
/// another observer. In Java ZooKeeper, neither would ever find the ensemble.
#[test]
fn a_joiner_that_receives_an_outdated_configuration_finds_the_ensemble() {
    with_seeds(|seed| {
        // By default, the only voter of a list may found a new ensemble.
        let plan = Plan {
            autocreates: false,
            ..changing()
        };
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        assert!(ensemble.change(leader, &[Observe(3), Observe(4), Leave(1), Leave(2)])?);
        ensemble.run_for(3000)?;
        assert_eq!(ensemble.members(), [0, 3, 4]);
        ensemble.crash(3, false);
        assert!(ensemble.change(0, &[Join(5)])?);
        ensemble.run_for(1000)?;
        let leader = ensemble.leader()?;
        assert!(ensemble.change(leader, &[Leave(0)])?);
        ensemble.run_for(3000)?;
        assert_eq!(ensemble.members(), [3, 4, 5]);

        ensemble.crash(5, false);
        ensemble.wipe(0);
        ensemble.set_list(0, &[5, 0]);
        ensemble.start(0)?;
        ensemble.start(3)?;
        ensemble.run_for(1000)?;
        ensemble.start(5)?;
        ensemble.run_for(8000)?;
        assert!(ensemble.serves(3), "the observer");
        assert!(ensemble.serves(0), "the server that joins");
        assert!(ensemble.change(5, &[Join(0)])?);
        ensemble.run_for(1000)?;
        assert_eq!(ensemble.members(), [0, 3, 4, 5]);
        ensemble.recover().map(|_| ())
    });
}

/// Server 1 has missed its removal. Server 0 knows of it only from its tree, because it has got a joiner's list.
#[test]
fn a_removed_server_that_serves_read_only_does_not_revive_the_old_ensemble() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(
            seed,
            Plan {
                is_read_only: true,
                ..changing()
            },
        )?;
        ensemble.crash(1, false);
        ensemble.run_for(1000)?;
        for change in [[3, 4, 5].map(Join), [0, 1, 2].map(Leave)] {
            let leader = ensemble.leader()?;
            assert!(ensemble.change(leader, &change)?);
            ensemble.run_for(3000)?;
        }
        assert_eq!(ensemble.members(), [3, 4, 5]);
        (0..6).for_each(|index| ensemble.crash(index, false));
        ensemble.set_list(0, &[0, 3, 4, 5]);
        ensemble.start(0)?;
        ensemble.run_for(3000)?;
        let epochs = ensemble.report().epochs;
        ensemble.start(1)?;
        ensemble.run_for(5000)?;
        require_eq!(ensemble.report().epochs, epochs);
        Ok(())
    });
}
