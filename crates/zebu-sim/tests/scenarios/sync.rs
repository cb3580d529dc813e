//! Scenarios in which lagging servers catch up.

use zebu_sim::{Bug, CreateMode, Ensemble, Fault, Op, Plan, Violation};

use crate::{holds, plan, plan_without_hold, with_seeds, write};

/// Returns five node paths for the test to write to. The paths are different in each round.
fn all_kinds(round: usize) -> [String; 5] {
    ["p", "e", "m", "n", "q"].map(|kind| format!("/{kind}{round}"))
}

/// Makes a client send one write request of each kind. Some of the writes are refused.
fn change(ensemble: &mut Ensemble, client: usize, round: usize) {
    let [persistent, ephemeral, multi, never, _] = all_kinds(round);
    let [before, ..] = all_kinds(round.wrapping_sub(3));
    let ops = [
        Op::Create(&persistent, CreateMode::Persistent),
        Op::Create(&ephemeral, CreateMode::Ephemeral),
        Op::Create("/s-", CreateMode::PersistentSequential),
        Op::Set(&persistent),
        Op::Multi(&[Op::Create(&multi, CreateMode::Persistent), Op::Set(&persistent)]),
        Op::Multi(&[Op::Create(&never, CreateMode::Persistent), Op::Delete("/absent")]),
        Op::Delete(&before),
        Op::Set("/absent"),
    ];
    ensemble.ask(client, &ops);
}

/// The leader sends the whole tree while clients continue to make all kinds of changes. In each run, the learner's disk
/// fails at a different operation while the learner replaces its data with this tree.
#[test]
fn a_learner_syncs_from_a_tree_that_changes_during_the_transfer() {
    let scenario = |operation: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(operation, plan)?;
        let leader = ensemble.leader()?;
        let wiped = (leader + 1) % 3;
        let client = ensemble.client(leader, 30_000);
        ensemble.until_connected(client)?;
        for round in 0..30 {
            change(&mut ensemble, client, round);
            ensemble.run_for(40)?;
        }
        ensemble.crash(wiped, true);
        ensemble.wipe(wiped);
        ensemble.start(wiped)?;
        while !ensemble.has_reached_leader(wiped) {
            ensemble.run_for(1)?;
        }
        if operation > 0 {
            ensemble.fail_disk(wiped, operation, Fault::Crash);
        }
        let before = ensemble.report().snapshots;
        for round in 30..60 {
            change(&mut ensemble, client, round);
            ensemble.run_for(15)?;
        }
        let report = ensemble.recover()?;
        assert!(report.snapshots > before, "{report:?}");
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::NewLeaderBeforeTree, Bug::SnapshotNotDurable]);
    for operation in 8..30 {
        scenario(operation, plan(3)).unwrap_or_else(|violation| panic!("operation {operation}: {violation}"));
    }
}

/// A server has caught up by receiving a snapshot, so its log lacks the transactions in that snapshot. It then becomes
/// leader and must synchronize a server that needs some of those transactions.
#[test]
fn a_diff_never_spans_a_gap_in_the_log() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        let first = ensemble.leader()?;
        write(&mut ensemble, first, 3)?;
        ensemble.run_for(100)?;
        // `last` will be the final leader: it has the highest id, which breaks ties between equal histories.
        let (last, behind) = (4, if first == 0 { 1 } else { 0 });
        ensemble.crash(last, false);
        ensemble.crash(behind, false);
        let leader = ensemble.leader_except(Some(last))?;
        write(&mut ensemble, leader, 25)?;
        ensemble.run_for(100)?;
        ensemble.start(last)?;
        ensemble.run_for(1500)?;
        // Force a new epoch right after the gap in the log. Zxids always jump between epochs, so they do not reveal the
        // gap.
        ensemble.crash(leader, false);
        let leader = ensemble.leader_except(Some(leader))?;
        write(&mut ensemble, leader, 12)?;
        ensemble.start(behind)?;
        ensemble.run_for(2000)?;
        ensemble.recover().map(|_| ())
    };
    holds(plan_without_hold(5), scenario, &[Bug::HoleInLogOnDisk]);
}

/// A follower rejoins while the leader is continuously proposing and committing transactions. The follower receives
/// some of them before `NEWLEADER`, some after it, and some around the same time as `UPTODATE`.
fn comes_back_under_load(seed: u64, plan: Plan) -> Result<(), Violation> {
    let mut ensemble = Ensemble::serving(seed, plan)?;
    let leader = ensemble.leader()?;
    let back = (leader + 1) % 3;
    for round in 0..6 {
        ensemble.crash(back, round % 2 == 0);
        write(&mut ensemble, leader, 2)?;
        ensemble.start(back)?;
        for _ in 0..60 {
            ensemble.write(leader)?;
            ensemble.run_for(1 + (seed + round) % 4)?;
        }
        ensemble.run_for(300)?;
    }
    assert_eq!(ensemble.leader()?, leader);
    ensemble.recover().map(|_| ())
}

#[test]
fn proposals_and_commits_around_newleader_are_not_lost() {
    holds(
        plan(3),
        comes_back_under_load,
        &[Bug::CommitBehindNewLeader, Bug::RegisteredLate],
    );
}

/// In some Java releases, followers acknowledge each transaction individually during synchronization, before they
/// acknowledge `NEWLEADER`.
#[test]
fn proposals_may_be_acknowledged_before_newleader() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::serving(seed, plan)?;
        ensemble.acknowledge_early();
        let leader = ensemble.leader()?;
        let back = (leader + 1) % 3;
        ensemble.crash(back, false);
        write(&mut ensemble, leader, 6)?;
        ensemble.start(back)?;
        write(&mut ensemble, leader, 6)?;
        ensemble.run_for(1500)?;
        // Crash the other follower, so that the leader needs the restarted follower for a quorum.
        ensemble.crash((leader + 2) % 3, false);
        let before = ensemble.acknowledged();
        write(&mut ensemble, leader, 3)?;
        ensemble.run_for(200)?;
        require_eq!(ensemble.acknowledged(), before + 3);
        ensemble.recover().map(|_| ())
    };
    holds(plan(3), scenario, &[Bug::FirstAckIsTheHistorys]);
}

/// A Java leader continues whatever history ends with a zxid that it knows, so only the next digest shows another tree.
#[test]
fn a_learner_takes_the_tree_of_a_java_leader_whose_first_digest_differs() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::new(seed, plan(3));
        (1..3).try_for_each(|index| ensemble.start_java(index))?;
        let leader = ensemble.leader()?;
        ensemble.start(0)?;
        ensemble.run_for(2000)?;
        let mut rejoin = |is_spoiled| {
            write(&mut ensemble, leader, 3)?;
            ensemble.run_for(200)?;
            if is_spoiled {
                ensemble.spoil_tree(0);
            }
            ensemble.cut_links(0);
            ensemble.run_for(3000)?;
            write(&mut ensemble, leader, 3)?;
            ensemble.run_for(3000)?;
            require!(ensemble.serves(0) && ensemble.has_right_tree(0));
            Ok(ensemble.file_names(0, "damaged-").len())
        };
        require_eq!(rejoin(false)?, 0);
        require!(rejoin(true)? > 0, "the old files are kept");
        Ok(())
    });
}
