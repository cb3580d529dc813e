//! Tests for restoring the tree from a snapshot.

use alloc::vec;
use alloc::vec::Vec;

use zebu_proto::client::{MultiOp, MultiRequest};
use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn};
use zebu_proto::{AclList, CreateMode, Epoch, ErrorCode, Id, OpCode, Value, Zxid};
use zebu_tree::{RESTORE_MARKER, UnfinishedRestore};

use super::bench::{Bench, Got, create, delete, events, frame, read, replies};
use super::ensemble::{Members, begin_leading, resume_request};
use crate::{Connection as _, Node, RestoreStep};

fn change(paths: &[&str]) -> RestoreStep {
    let create = |path: &&str| {
        Txn::Create(CreateTxn {
            kind: CreateTxnKind::Create { ephemeral: false },
            path: (*path).into(),
            data: Value::NULL,
            acl: AclList::OPEN,
            parent_cversion: 7,
        })
    };
    RestoreStep::Change(vec![paths.iter().map(create).collect()])
}

fn step(bench: &mut Bench, step: RestoreStep) -> Option<Zxid> {
    bench.node.restore(&bench.replica, step, bench.now)
}

#[test]
fn clients_cannot_write_while_the_tree_is_restored() {
    let mut members = Members::new(1, |_| {});
    let here = members.leader.client();
    let there = members.client(0);
    members.learners[0].send(&there, &[read(1, OpCode::Exists, "/a", true)]);
    members.settle();
    members.learners[0].got(&there);
    assert_eq!(step(&mut members.leader, change(&["/a"])), None, "nothing has begun");
    assert_eq!(step(&mut members.learners[0], RestoreStep::Begin), None);
    step(&mut members.leader, RestoreStep::Begin).unwrap();
    let zxid = step(&mut members.leader, change(&["/a", "/a/b"])).unwrap();
    assert_eq!(step(&mut members.leader, change(&["/a", "/none/b"])), Some(zxid));
    members.settle();
    let refused = ErrorCode::NotReadOnly.code();
    let requests = [
        create(2, "/c", CreateMode::Persistent),
        read(3, OpCode::Exists, "/a/b", false),
    ];
    members.leader.send(&here, &requests);
    members.learners[0].send(&there, &requests);
    members.settle();
    assert_eq!(replies(&members.leader.got(&here)), [(2, refused), (3, 0)]);
    let got = members.learners[0].got(&there);
    assert_eq!(replies(&got), [(2, refused), (3, 0)]);
    assert_eq!(events(&got).iter().map(|event| event.1).collect::<Vec<_>>(), ["/a"]);
    for bench in [&members.leader, &members.learners[0]] {
        let cversion = |path: &str| bench.replica.tree().node(path).unwrap().stored_stat().cversion;
        assert_eq!((cversion("/"), cversion("/a")), (7, 7));
        assert_eq!(bench.node.divergences().0, 0);
    }
    step(&mut members.leader, RestoreStep::End).unwrap();
    members.leader.send(&here, &[create(4, "/c", CreateMode::Persistent)]);
    members.settle();
    assert_eq!(replies(&members.leader.got(&here)), [(4, 0)]);
}

#[test]
fn restore_ends_with_the_role_and_respects_a_full_disk() {
    let mut members = Members::new(1, |_| {});
    let leader = &mut members.leader;
    step(leader, RestoreStep::Begin).unwrap();
    leader.node.refuse_writes(true);
    assert_eq!(step(leader, change(&["/a"])), None);
    leader.node.refuse_writes(false);
    assert!(leader.node.is_restoring());
    leader.node.end_role(&mut leader.outputs);
    assert!(!leader.node.is_restoring());
    assert_eq!(step(leader, change(&["/a"])), None);
}

fn begin_and_mark(bench: &mut Bench) {
    step(bench, RestoreStep::Begin).unwrap();
    step(bench, RestoreStep::Change(vec![UnfinishedRestore::mark()])).unwrap();
}

fn is_interrupted(bench: &Bench) -> Option<bool> {
    bench.node.unfinished_restore().map(|restore| restore.is_interrupted)
}

#[test]
fn locks_are_released_during_a_running_or_interrupted_restore() {
    for interrupts in [false, true] {
        let mut members = Members::new(1, |_| {});
        let (here, there) = (members.leader.client(), members.client(0));
        members.leader.send(&here, &[create(1, "/here", CreateMode::Ephemeral)]);
        members.learners[0].send(&there, &[create(1, "/there", CreateMode::Ephemeral)]);
        members.settle();
        begin_and_mark(&mut members.leader);
        if interrupts {
            step(&mut members.leader, RestoreStep::End).unwrap();
        }
        members.settle();
        assert_eq!(is_interrupted(&members.learners[0]), Some(interrupts));
        let (path, version) = ("/there".into(), -1);
        let ops = vec![
            MultiOp::Check {
                path: "/".into(),
                version,
            },
            MultiOp::Delete { path, version },
        ];
        let multi = frame(2, OpCode::Multi, |out| MultiRequest { ops }.encode(out));
        let grow = create(3, "/new", CreateMode::Persistent);
        members.leader.send(&here, &[delete(2, "/here"), grow.clone()]);
        members.learners[0].send(&there, &[multi, grow]);
        members.settle();
        let expected = [(1, 0), (2, 0), (3, ErrorCode::NotReadOnly.code())];
        assert_eq!(replies(&members.leader.got(&here)), expected);
        assert_eq!(replies(&members.learners[0].got(&there)), expected);
        assert_eq!(members.leader.replica.tree().ephemeral_count(), 0);
    }
}

#[test]
fn next_leader_refuses_writes_until_the_superuser_deletes_the_marker() {
    let mut members = Members::new(1, |_| {});
    begin_and_mark(&mut members.leader);
    members.settle();
    let next = &mut members.learners[0];
    next.node.end_role(&mut next.outputs);
    begin_leading(next, Epoch(2));
    let client = next.client();
    assert_eq!(is_interrupted(next), Some(true));
    let mut err = |request| replies(&next.run(&client, &[request]))[0].1;
    assert_eq!(
        err(create(1, "/a", CreateMode::Persistent)),
        ErrorCode::NotReadOnly.code()
    );
    assert_eq!(err(delete(2, RESTORE_MARKER)), ErrorCode::NoAuth.code());
    Bench::add_id(&client, Id::new("super", ""));
    assert_eq!(err(delete(3, RESTORE_MARKER)), 0);
    assert_eq!(err(create(4, "/a", CreateMode::Persistent)), 0);
    assert_eq!(
        err(create(5, RESTORE_MARKER, CreateMode::Persistent)),
        ErrorCode::BadArguments.code()
    );
}

#[test]
fn learner_refuses_writes_if_the_next_leader_ignores_the_marker() {
    let mut members = Members::new(1, |_| {});
    let session = members.client(0).session();
    begin_and_mark(&mut members.leader);
    members.settle();
    let learner = &mut members.learners[0];
    learner.node.end_role(&mut learner.outputs);
    learner.node.begin_learning(&learner.replica, Epoch(2), learner.now);
    let client = learner.conn();
    learner.connect(&client, &resume_request(session));
    learner.node.revalidated(
        &learner.replica,
        session,
        crate::Revalidation::Valid,
        learner.now,
        &mut learner.outputs,
    );
    let got = learner.run(&client, &[create(1, "/a", CreateMode::Persistent)]);
    assert_eq!(replies(&got), [(1, ErrorCode::NotReadOnly.code())]);
}

#[test]
fn containers_stay_until_an_interrupted_restore_is_decided() {
    let mut bench = Bench::new();
    let client = bench.client();
    bench.run(
        &client,
        &[
            create(1, "/c", CreateMode::Container),
            create(2, "/c/x", CreateMode::Persistent),
            delete(3, "/c/x"),
        ],
    );
    begin_and_mark(&mut bench);
    bench.settle();
    bench.node = Node::new(Bench::config(1), &bench.replica, bench.now);
    bench.node.close_orphans(&bench.replica, bench.now);
    bench.pass(100_000);
    let has_container_after_tick = |bench: &mut Bench| {
        bench.settle();
        bench.node.tick(&bench.replica, bench.now);
        bench.settle();
        assert!(bench.node.deadline(bench.now) > bench.now.mono);
        bench.replica.tree().node("/c").is_some()
    };
    assert!(has_container_after_tick(&mut bench));
    assert_eq!(is_interrupted(&bench), Some(true));
    bench.node.refuse_writes(true);
    let unmark = RestoreStep::Change(vec![UnfinishedRestore::unmark()]);
    for next in [RestoreStep::Begin, unmark, RestoreStep::End] {
        step(&mut bench, next).unwrap();
    }
    bench.node.refuse_writes(false);
    assert!(!has_container_after_tick(&mut bench));
}

#[test]
fn session_ends_before_a_restore_deletes_its_node() {
    let mut bench = Bench::new();
    let client = bench.client();
    bench.run(&client, &[create(1, "/lock", CreateMode::Ephemeral)]);
    begin_and_mark(&mut bench);
    let path = "/lock".into();
    step(&mut bench, RestoreStep::Change(vec![vec![Txn::Delete { path }]])).unwrap();
    bench.settle();
    assert_eq!(bench.got(&client), [Got::Closed]);
    assert_eq!(bench.replica.tree().sessions().count(), 0);
}
