//! Tests for restoring the tree from a snapshot.

use alloc::vec;
use alloc::vec::Vec;

use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn};
use zebu_proto::{AclList, CreateMode, ErrorCode, OpCode, Value, Zxid};

use super::bench::{Bench, create, events, read, replies};
use super::ensemble::Members;
use crate::RestoreStep;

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
