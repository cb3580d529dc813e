//! Tests for sessions that end in portions.

use alloc::format;
use alloc::vec::Vec;

use zebu_proto::quorum::LearnerMessage;
use zebu_proto::txn::TxnRecord;
use zebu_proto::{CreateMode, Epoch, ErrorCode, OpCode};
use zebu_tree::Settings;

use super::bench::{Bench, FakeConn, Frame, Got, TICK_MS, create, delete, frame, replies, set};
use super::ensemble::{Members, resume_request};
use crate::{Connection as _, LogBatch, Node};

const CLOSE_XID: i32 = 100_000;

fn creates(count: i32) -> Vec<Frame> {
    (1..=count)
        .map(|at| create(at, &format!("/e{at}"), CreateMode::Ephemeral))
        .collect()
}

fn close() -> Frame {
    frame(CLOSE_XID, OpCode::CloseSession, |_| {})
}

/// Returns an ensemble with portions of three nodes, and a client of the first learner that has ten.
fn with_large_session() -> (Members, FakeConn) {
    let mut members = Members::new(2, |_| {});
    members.leader.node.end_sessions_in_portions_of(3);
    let owner = members.client(0);
    members.learners[0].send(&owner, &creates(10));
    members.settle();
    members.learners[0].got(&owner);
    (members, owner)
}

fn finish(bench: &mut Bench) {
    while bench.node.is_portion_due() {
        assert_eq!(bench.node.deadline(bench.now), bench.now.mono);
        bench.node.tick(&bench.replica, bench.now);
        assert!(!bench.node.is_portion_due(), "one portion is in flight at a time");
        bench.settle();
    }
}

#[test]
fn others_write_between_the_portions_and_the_owner_is_answered_last() {
    let mut bench = Bench::with(Settings {
        txn_bytes_max: 10_000,
        ..Settings::default()
    });
    let (owner, other) = (bench.client(), bench.client());
    bench.run(&owner, &creates(10_000));
    assert_eq!(bench.run(&owner, &[close(), set(CLOSE_XID + 1, "/", b"")]), []);
    assert_eq!(bench.replica.tree().ephemeral_count(), 10_000 - 4096);
    // These are still in flight when the next portion is chosen.
    bench.send(
        &other,
        &[
            delete(1, "/e5000"),
            create(2, "/e5000", CreateMode::Ephemeral),
            set(3, "/e5001", b""),
        ],
    );
    finish(&mut bench);
    assert_eq!(replies(&bench.got(&other)), [(1, 0), (2, 0), (3, 0)]);
    let expired = ErrorCode::SessionExpired.code();
    assert_eq!(replies(&bench.got(&owner)), [(CLOSE_XID, 0), (CLOSE_XID + 1, expired)]);
    assert_eq!(bench.replica.tree().ephemerals(other.session()), ["/e5000"]);
    assert_eq!(bench.replica.tree().ephemeral_count(), 1);
}

#[test]
fn few_large_sessions_end_at_a_time_and_a_small_one_does_not_wait_for_them() {
    let mut bench = Bench::new();
    bench.replica.limit_memory(crate::MemoryShares::of(64 << 20));
    let owners = [600, 600, 600, 600, 600, 1].map(|count| (bench.client(), count));
    for (number, (owner, count)) in owners.iter().enumerate() {
        let creates = (1..=*count).map(|at| create(at, &format!("/{number}-{at}"), CreateMode::Ephemeral));
        bench.run(owner, &Vec::from_iter(creates));
    }
    owners.iter().for_each(|(owner, _)| bench.send(owner, &[close()]));
    for expected in [[0, 0, 600, 600, 600, 0], [0, 0, 0, 0, 600, 0], [0; 6]] {
        bench.settle();
        let left = owners
            .each_ref()
            .map(|(owner, _)| bench.replica.tree().ephemerals_of(owner.session()));
        assert_eq!(left, expected);
        assert!(
            owners
                .iter()
                .all(|(owner, _)| !bench.node.sessions().is_live(owner.session()))
        );
        bench.node.tick(&bench.replica, bench.now);
    }
    for (owner, _) in &owners {
        assert_eq!(replies(&bench.got(owner)), [(CLOSE_XID, 0)]);
    }
}

#[test]
fn session_that_has_lost_a_node_is_never_resumed_after_a_restart() {
    for applied in 1..=2 {
        let mut bench = Bench::new();
        bench.node.end_sessions_in_portions_of(3);
        let owner = bench.client();
        bench.run(&owner, &creates(10));
        bench.send(&owner, &[close()]);
        let batch = bench.node.take_log(LogBatch::default());
        bench.node.committed(batch.records().nth(applied - 1).unwrap().0);
        bench.settle();
        assert_eq!(bench.node.end_role(&mut bench.outputs).requests, 1);

        bench.node = Node::new(Bench::config(1), &bench.replica, bench.now);
        let again = bench.conn();
        bench.connect(&again, &resume_request(owner.session()));
        assert_eq!(bench.got(&again), [], "its nodes still exist");
        finish(&mut bench);
        assert_eq!(bench.got(&again)[0], Got::Expired);
        let tree = bench.replica.tree();
        assert_eq!((tree.ephemeral_count(), tree.sessions().count()), (0, 0));
    }
}

#[test]
fn learner_answers_the_close_when_all_nodes_are_gone() {
    let (mut members, owner) = with_large_session();
    members.learners[0].send(&owner, &[close()]);
    members.forward(0);
    let records = members.leader.node.log_mut().records();
    let xids: Vec<i32> = records
        .map(|(_, txn)| TxnRecord::decode(txn).unwrap().header.cxid.0)
        .collect();
    assert_eq!(xids, [0, 0, CLOSE_XID, 0], "a Java learner needs a result at once");
    members.settle();
    for left in [7, 4, 1] {
        assert_eq!(members.learners[0].replica.tree().ephemeral_count(), left);
        assert_eq!(members.learners[0].got(&owner), []);
        members.tick_after(0);
    }
    assert_eq!(replies(&members.learners[0].got(&owner)), [(CLOSE_XID, 0)]);
    assert_eq!(members.learners[1].node.divergences().0, 0);
}

#[test]
fn learners_stop_serving_an_expired_session_whatever_the_next_leader_says() {
    let (mut members, owner) = with_large_session();
    while members.tick_after(TICK_MS) == 0 {}
    let learner = &mut members.learners[0];
    assert_eq!(learner.replica.tree().ephemeral_count(), 7);
    assert_eq!(learner.got(&owner), [Got::Closed]);

    learner.node.end_role(&mut learner.outputs);
    learner.node.begin_learning(&learner.replica, Epoch(2), learner.now);
    let asked = learner.node.take_forwards();
    assert!(matches!(asked[..], [LearnerMessage::Request { op, .. }] if op == OpCode::CloseSession.code()));
    let again = learner.conn();
    learner.connect(&again, &resume_request(owner.session()));
    learner.node.revalidated(
        &learner.replica,
        owner.session(),
        crate::Revalidation::Valid,
        learner.now,
        &mut learner.outputs,
    );
    assert_eq!(
        learner.got(&again),
        [],
        "it is neither resumed, nor expired while it has nodes"
    );
}
