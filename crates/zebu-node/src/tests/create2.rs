//! Tests for the results and log records of create2 operations in a multi.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use zebu_proto::acl::{AclList, RequestedAcl};
use zebu_proto::client::{CreateRequest, MultiHeader, MultiOp, MultiRequest};
use zebu_proto::jute::Reader;
use zebu_proto::txn::{CreateTxnKind, Txn, TxnRecord};
use zebu_proto::{CreateMode, OpCode, Stat};
use zebu_tree::Settings;

use super::bench::{Bench, Frame, Got, frame};
use super::ensemble::Members;
use crate::LogBatch;

/// Creates a multi that consists of a create and a create2.
fn create_and_create2(xid: i32) -> Frame {
    let element = |op, path: &'static str| {
        MultiOp::Create(CreateRequest {
            op,
            path: path.into(),
            data: Some(b"data"),
            acl: RequestedAcl::List(AclList::OPEN),
            flags: CreateMode::Persistent.flags(),
            ttl_ms: -1,
        })
    };
    let ops = vec![element(OpCode::Create, "/a"), element(OpCode::Create2, "/b")];
    frame(xid, OpCode::Multi, |out| MultiRequest { ops }.encode(out))
}

/// Decodes the reply to a multi that consists of create and create2 operations. Returns each result's opcode and path,
/// plus the metadata if the result is a create2.
fn results(got: &[Got]) -> Vec<(i32, String, Option<Stat>)> {
    let [Got::Reply { err: 0, body, .. }] = got else {
        panic!("{got:?}")
    };
    let mut reader = Reader::new(body);
    let mut results = Vec::new();
    loop {
        let header = MultiHeader::decode(&mut reader).unwrap();
        if header.done {
            return results;
        }
        let path = reader.required_string("path").unwrap().into_owned();
        let has_stat = header.kind == OpCode::Create2.code();
        let stat = has_stat.then(|| Stat::decode(&mut reader).unwrap());
        results.push((header.kind, path, stat));
    }
}

fn check_results(got: &[Got]) {
    let results = results(got);
    let [(create, a, None), (create2, b, Some(stat))] = &results[..] else {
        panic!("{results:?}")
    };
    assert_eq!((*create, &**a), (OpCode::Create.code(), "/a"));
    assert_eq!((*create2, &**b), (OpCode::Create2.code(), "/b"));
    assert_eq!((stat.data_length, stat.mzxid), (4, stat.czxid));
}

/// Returns the kind of each create operation in the multi transaction that `batch` contains.
fn logged_kinds(batch: &LogBatch) -> Vec<CreateTxnKind> {
    let kinds = |(_, txn): (_, &[u8])| match TxnRecord::decode(txn).unwrap().txn {
        Txn::Multi(elements) => elements
            .iter()
            .map(|element| match element {
                Txn::Create(create) => create.kind,
                other => panic!("{other:?}"),
            })
            .collect(),
        _ => Vec::new(),
    };
    batch.records().flat_map(kinds).collect()
}

/// By default, a create2 in a multi must be logged as a plain create. Otherwise Java servers up to 3.7.1 and 3.8.1
/// would skip the whole multi.
#[test]
fn create2_in_a_multi_is_logged_as_a_create_for_older_servers() {
    let create_kind = CreateTxnKind::Create { ephemeral: false };
    for (is_allowed, second) in [
        (false, create_kind),
        (true, CreateTxnKind::Create2 { ephemeral: false }),
    ] {
        let mut bench = Bench::with(Settings {
            create2_txns_in_multi: is_allowed,
            ..Settings::default()
        });
        let client = bench.client();
        bench.send(&client, &[create_and_create2(1)]);
        let batch = bench.node.take_log(LogBatch::default());
        assert_eq!(logged_kinds(&batch), [create_kind, second]);
        bench.node.committed(batch.last_zxid().unwrap());
        bench.settle();
        check_results(&bench.got(&client));
    }
}

#[test]
fn clients_of_a_learner_receive_the_metadata_of_a_create2_in_a_multi() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    members.learners[0].send(&client, &[create_and_create2(1)]);
    members.settle();
    check_results(&members.learners[0].got(&client));
}
