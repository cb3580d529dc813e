//! Tests that no request leaves a record in the log that a server cannot read back.

use alloc::vec::Vec;
use alloc::{format, vec};

use zebu_proto::client::{CreateRequest, MultiOp, MultiRequest};
use zebu_proto::txn::TxnRecord;
use zebu_proto::{Acl, AclList, CreateMode, ErrorCode, Id, OpCode, Perms, RequestedAcl};
use zebu_tree::Settings;

use super::bench::{Bench, Frame, Got, frame, replies};
use super::ensemble::Members;
use crate::{Connection as _, LearnerKey, LogBatch, SessionRequest};

/// A multi that creates `/0` to `/15`, each with the ACL `auth`, which the server replaces by the client's identities.
fn creates(data: &[u8]) -> Frame {
    let create = |number| {
        MultiOp::Create(CreateRequest {
            op: OpCode::Create,
            path: format!("/{number}").into(),
            data: Some(data),
            acl: RequestedAcl::List(AclList::new(vec![Acl::new(Perms::ALL, "auth", "")])),
            flags: CreateMode::Persistent.flags(),
            ttl_ms: -1,
        })
    };
    let ops = (0..16).map(create).collect();
    frame(1, OpCode::Multi, |out| MultiRequest { ops }.encode(out))
}

/// ZOOKEEPER-4306, 2101, 3496. The request fits into a frame, and its ACLs alone fit into a record.
#[test]
fn multi_whose_record_would_be_too_large_is_refused_without_effect() {
    const FRAME_BYTES_MAX: usize = 10_000;
    let mut bench = Bench::with(Settings {
        txn_bytes_max: FRAME_BYTES_MAX,
        ..Settings::default()
    });
    let client = bench.client();
    Bench::add_id(&client, Id::new("digest", &format!("{}:hash", "x".repeat(1000))));
    // The second multi is prepared while the first is in flight, and fails if the first has left any of its nodes.
    let requests = [creates(&[1; 500]), creates(&[2; 100])];
    assert!(requests[0].body.len() < FRAME_BYTES_MAX);
    bench.send(&client, &requests);
    let batch = bench.node.take_log(LogBatch::default());
    let lengths: Vec<_> = batch.records().map(|(_, bytes)| bytes.len()).collect();
    assert!(lengths.iter().all(|len| *len <= 2 * FRAME_BYTES_MAX), "{lengths:?}");
    bench.node.committed(batch.last_zxid().unwrap());
    bench.settle();
    let refused = ErrorCode::BadArguments.code();
    assert_eq!(replies(&bench.got(&client)), [(1, refused), (1, 0)]);
    let tree = bench.replica.tree();
    assert_eq!(tree.node("/0").unwrap().data().as_bytes(), [2; 100]);
    let last = TxnRecord::decode(batch.records().last().unwrap().1).unwrap();
    assert_eq!(last.digest.unwrap().tree, tree.digest());
}

/// ZOOKEEPER-2623: no Java server can read a log with a `check` outside of a multi. A Java learner forwards one.
#[test]
fn single_check_is_refused_by_every_member_and_never_logged() {
    let (path, version) = ("/".into(), -1);
    let element = MultiOp::Check { path, version };
    let check = frame(1, OpCode::Check, |out| element.encode_body(out));
    let refused = ErrorCode::Unimplemented.code();

    let mut standalone = Bench::new();
    let mut members = Members::new(1, |_| {});
    let (own, of_learner, of_leader) = (standalone.client(), members.client(0), members.leader.client());
    for (bench, client) in [
        (&mut standalone, &own),
        (&mut members.learners[0], &of_learner),
        (&mut members.leader, &of_leader),
    ] {
        bench.send(client, core::slice::from_ref(&check));
        assert_eq!(bench.node.take_log(LogBatch::default()).len(), 0);
        let got = bench.run(client, &[]);
        assert_eq!(replies(&got), [(1, refused)]);
        assert_eq!(got.last(), Some(&Got::ClosedAfterOutput));
    }

    let leader = &mut members.leader;
    let request = SessionRequest {
        session: of_learner.session(),
        ids: &of_learner.ids(),
        xid: zebu_proto::Xid(1),
        op: check.op.code(),
        body: &check.body,
    };
    leader
        .node
        .learner_request(&leader.replica, LearnerKey(0), &request, leader.now);
    let batch = leader.node.take_log(LogBatch::default());
    let logged = batch
        .records()
        .map(|(_, bytes)| TxnRecord::decode(bytes).unwrap().header.op);
    assert_eq!(logged.collect::<Vec<_>>(), [OpCode::Error]);
}
