//! Scenarios that depend on the order in which a server does its work.

use zebu_sim::{Bug, CreateMode, Ensemble, Op, Plan};

use crate::{holds, plan, plan_without_hold, write};

/// Writes must still be committed while the leader's disk is stalled, because the followers alone form a quorum.
#[test]
fn a_leader_with_a_stalled_disk_holds_up_nobody() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let before = ensemble.acknowledged();
        ensemble.stall_disk(leader, 1500);
        write(&mut ensemble, leader, 5)?;
        ensemble.run_for(300)?;
        require_eq!(ensemble.acknowledged(), before + 5);
        ensemble.recover().map(|_| ())
    };
    holds(plan(3), scenario, &[Bug::LeaderWaitsForItsDisk]);
}

/// An operator stops the leader. The followers' clients still get replies to all writes that the leader committed.
#[test]
fn a_stopping_leader_sends_its_last_commits() {
    let scenario = |seed: u64, plan: Plan| {
        for later_ms in 0..20 {
            let mut ensemble = Ensemble::serving(seed * 100 + later_ms, plan)?;
            let leader = ensemble.leader()?;
            let client = ensemble.client((leader + 1) % 3, 30_000);
            ensemble.until_connected(client)?;
            ensemble.ask(client, &[Op::Create("/last", CreateMode::Persistent)]);
            ensemble.run_for(later_ms)?;
            ensemble.end(leader)?;
            ensemble.run_for(600)?;
            let is_committed = ensemble.has_node((leader + 1) % 3, "/last");
            require_eq!(
                ensemble.answers(client),
                vec![0; usize::from(is_committed)],
                "seed {seed}, after {later_ms} ms"
            );
            ensemble.recover()?;
        }
        Ok(())
    };
    holds(plan_without_hold(3), scenario, &[Bug::LinksEndedUnflushed]);
}

/// A learner takes longer than `initLimit` to receive a large tree. The leader waits, and the learner eventually joins.
#[test]
fn a_snapshot_transfer_may_take_longer_than_init_limit() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let wiped = (leader + 1) % 3;
        for _ in 0..600 {
            ensemble.write(leader)?;
            ensemble.run_for(1)?;
        }
        ensemble.crash(wiped, true);
        ensemble.wipe(wiped);
        ensemble.start(wiped)?;
        ensemble.run_for(4500)?;
        assert!(!ensemble.serves(wiped), "the tree takes longer");
        ensemble.run_for(20_000)?;
        require!(ensemble.serves(wiped));
        assert_eq!(ensemble.leader()?, leader);
        ensemble.recover().map(|_| ())
    };
    let plan = Plan {
        piece_ms_max: 900,
        ..plan(3)
    };
    holds(plan, scenario, &[Bug::TransfersIgnored]);
}

/// The leader's only running follower is so far behind that it needs a copy of the whole tree. The leader must not step
/// down during the transfer.
#[test]
fn a_quorum_forms_although_it_needs_a_large_snapshot() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let (behind, gone) = ((leader + 1) % 3, (leader + 2) % 3);
        ensemble.crash(behind, false);
        for _ in 0..600 {
            ensemble.write(leader)?;
            ensemble.run_for(1)?;
        }
        ensemble.run_for(100)?;
        ensemble.remove(gone);
        ensemble.crash(leader, false);
        ensemble.start(leader)?;
        ensemble.start(behind)?;
        let before = ensemble.report();
        ensemble.run_for(30_000)?;
        assert!(ensemble.serves(leader) && ensemble.serves(behind));
        require_eq!(ensemble.report().settles, before.settles, "the first attempt succeeds");
        Ok(())
    };
    let plan = Plan {
        piece_ms_max: 900,
        ..plan(3)
    };
    holds(plan, scenario, &[Bug::TransfersIgnored]);
}

/// While a leader is paused, messages from other servers wait in its sockets. On resuming, the leader must read them
/// before checking timeouts, or it would conclude that the senders had been silent.
#[test]
fn a_paused_leader_reads_pending_packets_before_checking_timeouts() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let leader = ensemble.leader()?;
        let client = ensemble.client((leader + 1) % 3, 1000);
        ensemble.until_connected(client)?;
        let session = ensemble.session(client);
        for _ in 0..6 {
            ensemble.run_for(700 + seed % 8 * 13)?;
            // Longer than the session's timeout and its grace.
            ensemble.pause(leader, 3200);
            ensemble.run_for(4600)?;
        }
        let report = ensemble.report();
        assert_eq!((report.epochs, report.settles), (1, 0), "no server is given up");
        require_eq!(ensemble.session(client), session, "and no client");
        ensemble.recover().map(|_| ())
    };
    let plan = Plan {
        sync_ticks: 25,
        silence_ms: Some(0),
        ..plan(3)
    };
    holds(plan, scenario, &[Bug::PauseJudged]);
}

/// Clients that connect during an election are served by the new leader without having to reconnect.
#[test]
fn early_clients_wait_for_the_new_leader() {
    crate::with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(3))?;
        let leader = ensemble.leader()?;
        ensemble.crash(leader, false);
        ensemble.run_for(15)?;
        let other = (leader + 1) % 3;
        let client = ensemble.client(other, 30_000);
        assert!(!ensemble.serves(other));
        ensemble.until_connected(client)?;
        assert_eq!(ensemble.attempts(client), 1);
        ensemble.recover().map(|_| ())
    });
}
