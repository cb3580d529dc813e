//! Tests for the floors of operations in a multi.

use zebu_proto::client::raise::floor;
use zebu_proto::client::{MultiOp, MultiRequest};
use zebu_proto::{Acl, Perms};

use super::*;

const MAX: u32 = i32::MAX.cast_unsigned();

/// Returns a multi of `requests`, each of which has this floor.
fn raised<'a>(number: u32, requests: &[Request<'a>]) -> Request<'a> {
    let element = |request: &Request<'a>| match request.clone() {
        Request::Create(create) => MultiOp::Create(create),
        Request::SetData { path, data, version } => MultiOp::SetData { path, data, version },
        Request::Delete { path, version } => MultiOp::Delete { path, version },
        other => panic!("{other:?}"),
    };
    let ops = requests.iter().flat_map(|request| [floor(number), element(request)]);
    Request::Multi(MultiRequest { ops: ops.collect() })
}

fn node(path: &str) -> Request<'_> {
    create(path, CreateMode::Persistent)
}

fn bench() -> Bench {
    let mut bench = Bench::new(Settings::default());
    bench.run(&node("/a"));
    bench
}

/// Returns the counter and the version of `/a`.
fn numbers(bench: &Bench) -> (i32, i32) {
    let stat = bench.tree.node("/a").unwrap().stored_stat();
    (stat.cversion, stat.version)
}

#[test]
fn numbers_rise_to_the_floor_and_never_fall() {
    let mut bench = bench();
    let requests = [node("/a/x"), delete("/a/x"), set_data("/a", b"")];
    for (floor, expected) in [
        (0, (1, 1)),
        (2, (2, 2)),
        (1000, (1000, 1000)),
        (5, (1001, 1001)),
        (MAX, (i32::MAX, i32::MAX)),
        // The counter stops, and the version wraps, as without a floor.
        (7, (i32::MAX, i32::MIN)),
        (MAX, (i32::MAX, i32::MIN + 1)),
    ] {
        bench.run(&raised(floor, &requests));
        assert_eq!(numbers(&bench), expected, "{floor}");
    }
    bench.run(&raised(u32::MAX - 1, &requests[2..]));
    assert_eq!(numbers(&bench).1, -2);
}

#[test]
fn raised_numbers_reach_later_requests_learners_and_replays() {
    let mut bench = Bench::new(Settings::default());
    let mut learner = Tree::new(Settings::default());
    let requests = [
        raised(9, &[node("/a")]),
        raised(70, &[node("/a/x"), delete("/a/x"), set_data("/a", b"")]),
        create("/a/n-", CreateMode::PersistentSequential),
        set_data("/a", b"later"),
    ];
    let records = requests.map(|request| bench.prepare(&request));
    for record in &records {
        let logged = TxnRecord::decode(&record.to_vec()).unwrap();
        assert_eq!(bench.apply(record), learner.apply(&logged, &mut ()));
    }
    assert!(learner.node("/a/n-0000000070").is_some());
    assert_eq!(numbers(&bench), (71, 71));
    // A snapshot that was taken during the writes already has some of their results.
    for first in 0..records.len() {
        for record in &records[first..] {
            learner.apply(record, &mut ());
        }
        assert_eq!(learner.digest(), bench.tree.digest(), "{first}");
    }
}

#[test]
fn refused_floor_changes_nothing() {
    let mut bench = bench();
    bench.run(&node("/shared"));
    let perms = Perms(Perms::ALL.0 & !Perms::ADMIN.0);
    bench.run(&Request::SetAcl {
        path: "/shared".into(),
        acl: RequestedAcl::List(AclList::new([Acl::new(perms, "world", "anyone")].into())),
        version: -1,
    });
    let digest = bench.tree.digest();
    for (floor, request, code) in [
        (50, node("/shared/x"), ErrorCode::NoAuth),
        (50, set_data("/shared", b""), ErrorCode::NoAuth),
        (50, node("/missing/x"), ErrorCode::NoNode),
        (50, node("/zookeeper/x"), ErrorCode::BadArguments),
        (50, set_data("/zookeeper/quota", b""), ErrorCode::BadArguments),
        (MAX, node("/x"), ErrorCode::BadArguments),
        (MAX + 1, node("/a/x"), ErrorCode::BadArguments),
        (u32::MAX, set_data("/a", b""), ErrorCode::BadArguments),
    ] {
        let Request::Multi(mut multi) = raised(40, &[node("/a/first"), set_data("/a", b"")]) else {
            unreachable!()
        };
        let Request::Multi(last) = raised(floor, &[request]) else {
            unreachable!()
        };
        multi.ops.extend(last.ops);
        let Outcome::Multi(outcomes) = bench.run(&Request::Multi(multi)) else {
            panic!("{floor}")
        };
        assert_eq!(outcomes[5], error(code));
        assert_eq!((bench.tree.digest(), numbers(&bench)), (digest, (0, 0)));
    }
}

#[test]
fn floor_applies_only_to_the_next_operation() {
    let mut bench = bench();
    let Request::Multi(mut multi) = raised(50, &[delete("/b"), set_data("/a", b"")]) else {
        unreachable!()
    };
    multi.ops.remove(2);
    multi.ops.push(floor(60));
    bench.run(&node("/b"));
    bench.run(&Request::Multi(multi));
    bench.run(&node("/a/x"));
    assert_eq!(numbers(&bench), (1, 1));
}
