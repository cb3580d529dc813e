//! Tests that a client that reconnects with writes in flight sees those writes in its subsequent reads. Otherwise, a
//! client could conclude that its attempt to create a lock node had failed, and create a second one.

extern crate std;

use alloc::vec::Vec;
use std::time::Instant;

use zebu_proto::session::password;
use zebu_proto::{CreateMode, OpCode, SessionId};

use super::bench::{Bench, FakeConn, Got, create, read, replies};
use super::ensemble::Members;
use crate::{Abandoned, Connection, LogBatch, PendingConnect};

fn resume_request(session: SessionId) -> PendingConnect {
    PendingConnect {
        session,
        password: password(session).to_vec(),
        ..Bench::connect_request()
    }
}

/// Resumes `old`'s session on a new connection to the same server.
fn resume(bench: &mut Bench, old: &FakeConn) -> FakeConn {
    let new = bench.conn();
    bench.connect(&new, &resume_request(old.session()));
    new
}

#[test]
fn a_read_after_a_reconnect_waits_for_the_earlier_write() {
    for is_gone_before in [true, false] {
        let mut bench = Bench::new();
        let old = bench.client();
        bench.send(&old, &[create(1, "/lock", CreateMode::Ephemeral)]);
        if is_gone_before {
            bench.node.disconnected(old.id());
        }
        let new = resume(&mut bench, &old);
        assert_eq!(bench.got(&new), [Got::Connected], "the session resumes at once");
        assert!(bench.outputs.behind.contains(&new.id()));
        bench.send(&new, &[read(1, OpCode::Exists, "/lock", false)]);
        assert!(!bench.node.can_commit());
        bench.settle();
        assert_eq!(replies(&bench.got(&new)), [(1, 0)]);
        assert!(bench.outputs.behind.is_empty());
        let later = resume(&mut bench, &new);
        assert!(!bench.outputs.behind.contains(&later.id()), "nothing is in flight");
    }
}

/// A learner must make a reconnecting client wait until its earlier writes have been applied. Session revalidation does
/// not ensure this, because a Java leader replies to it without waiting for those writes to commit.
#[test]
fn a_learner_lets_a_returning_client_wait_for_its_earlier_write() {
    for is_local in [true, false] {
        let mut members = Members::new(1, |config| config.local_sessions = is_local);
        let old = members.client(0);
        members.learners[0].send(&old, &[create(1, "/lock", CreateMode::Persistent)]);
        let writes = members.learners[0].node.take_forwards();
        let new = resume(&mut members.learners[0], &old);
        if !is_local {
            members.forward(0);
        }
        assert_eq!(members.learners[0].got(&new), [Got::Connected]);
        members.learners[0].send(
            &new,
            &[
                read(1, OpCode::Exists, "/lock", false),
                create(2, "/lock/below", CreateMode::Persistent),
            ],
        );
        members.learners[0].settle();
        assert_eq!(members.learners[0].got(&new), []);
        members.carry(0, writes);
        members.settle();
        members.settle();
        assert_eq!(replies(&members.learners[0].got(&new)), [(1, 0), (2, 0)]);
        assert!(members.learners[0].outputs.behind.is_empty());
    }
}

/// A client reconnects to a learner that has not yet applied the client's last committed write.
#[test]
fn a_learner_lets_a_returning_client_wait_for_a_committed_write() {
    let mut members = Members::new(2, |_| {});
    let old = members.client(0);
    members.learners[0].send(&old, &[create(1, "/lock", CreateMode::Persistent)]);
    members.forward(0);
    let batch = members.leader.node.take_log(LogBatch::default());
    let new = members.conn(1);
    members.learners[1].connect(&new, &resume_request(old.session()));
    for (zxid, txn) in batch.records() {
        members.learners[1].node.append(zxid, txn).unwrap();
        members.learners[1].node.committed(zxid);
    }
    members.forward(1);
    assert!(members.learners[1].outputs.behind.contains(&new.id()));
    let got = members.learners[1].run(&new, &[read(1, OpCode::Exists, "/lock", false)]);
    assert_eq!(got[0], Got::Connected);
    assert_eq!(replies(&got), [(1, 0)]);
}

#[test]
fn a_client_that_leaves_while_it_catches_up_has_no_request_to_count() {
    let mut bench = Bench::new();
    let old = bench.client();
    bench.send(&old, &[create(1, "/lock", CreateMode::Ephemeral)]);
    bench.node.disconnected(old.id());
    let new = resume(&mut bench, &old);
    assert_eq!(bench.node.disconnected(new.id()), Abandoned::default());
    let newer = resume(&mut bench, &old);
    let got = bench.run(&newer, &[read(1, OpCode::Exists, "/lock", false)]);
    assert_eq!(replies(&got), [(1, 0)]);
}

/// A learner must report a client's latest activity to the leader even if the client has since disconnected. Otherwise
/// the leader would count the timeout from an earlier report, and expire the session too soon.
#[test]
fn a_learner_reports_clients_that_were_active_and_have_left() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    let learner = &mut members.learners[0];
    learner.pass(3000);
    assert_eq!(learner.node.active_sessions(learner.now.mono).len(), 1);
    learner.pass(900);
    let handle = learner.node.sessions().handle(client.session()).unwrap();
    handle.touch(learner.now.mono);
    learner.node.disconnected(client.id());
    learner.pass(100);
    let heard: Vec<_> = learner
        .node
        .active_sessions(learner.now.mono)
        .iter()
        .map(|active| (active.session, active.timeout_ms))
        .collect();
    assert_eq!(heard, [(client.session(), 4000)]);
    learner.pass(1000);
    assert_eq!(learner.node.active_sessions(learner.now.mono).len(), 0);
}

/// Applying a transaction must not involve scanning all reconnected clients that are waiting for their earlier writes
/// to be applied. After a server stall, there can be thousands of such clients.
#[test]
#[ignore = "long form: depends on the machine's load"]
fn returning_clients_do_not_delay_the_writes_that_they_wait_for() {
    const CLIENTS: usize = 6000;
    /// The writes may take at most this many times as long when reconnected clients are waiting for them. If the server
    /// scanned all clients for each transaction, the writes would take about twenty times as long.
    const SLOWER_MAX: u32 = 6;

    let time_to_apply = |are_returning: bool| {
        let mut bench = Bench::new();
        let clients: Vec<FakeConn> = (0..CLIENTS).map(|_| bench.client()).collect();
        for (number, client) in clients.iter().enumerate() {
            let path = alloc::format!("/lock{number}");
            bench.send(client, &[create(1, &path, CreateMode::Persistent)]);
            if are_returning {
                resume(&mut bench, client);
            }
        }
        assert_eq!(bench.outputs.behind.len(), if are_returning { CLIENTS } else { 0 });
        let began = Instant::now();
        bench.settle();
        assert!(bench.outputs.behind.is_empty());
        began.elapsed()
    };
    // Use the shortest of several measurements, since it is the least affected by other processes.
    let shortest = |are_returning| (0..3).map(|_| time_to_apply(are_returning)).min().unwrap();
    let (usual, returning) = (shortest(false), shortest(true));
    assert!(returning < usual * SLOWER_MAX, "{returning:?}, usually {usual:?}");
}
