//! Tests for requests that arrive while other transactions are in flight.

use alloc::format;
use alloc::vec;

use zebu_proto::client::{MultiOp, MultiRequest};
use zebu_proto::txn::CreateTxnKind;
use zebu_proto::{Acl, Id, Owner, OwnerRules, Perms};

use super::*;

fn create_request(path: &str, mode: CreateMode) -> CreateRequest<'_> {
    match create(path, mode) {
        Request::Create(create) => create,
        _ => unreachable!("that is what it makes"),
    }
}

fn with_ttl_nodes() -> Settings {
    Settings {
        owner_rules: OwnerRules {
            extended_types: true,
            emulate_353: false,
        },
        ..Settings::default()
    }
}

/// Applying a transaction must remove all its records from the hash table in `Pending`. The test uses large multis to
/// provoke hash collisions between records with the same zxid, where the wrong record could be removed.
#[test]
fn nothing_is_pending_after_the_last_transaction_is_applied() {
    let mut bench = Bench::new(Settings::default());
    for round in 0..20 {
        let paths: Vec<String> = (0..200).map(|at| format!("/n{round}-{at}")).collect();
        let ops = paths
            .iter()
            .map(|path| MultiOp::Create(create_request(path, CreateMode::Persistent)));
        bench.run(&Request::Multi(MultiRequest { ops: ops.collect() }));
        assert_eq!(bench.pending.len(), 0, "round {round}");
    }
}

#[test]
fn late_rollback_does_not_restore_records_applied_meanwhile() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/a", CreateMode::Persistent));
    let first = bench.prepare(&set_data("/a", b"1"));
    let context = bench.context();
    bench.pending.prepare(&bench.tree, &context, &set_data("/a", b"2"));
    bench.apply(&first);
    let refusal = bench.pending.refuse_last(&context, ErrorCode::MarshallingError);
    bench.apply(&refusal);
    assert_eq!(bench.pending.len(), 0);
    assert_eq!(bench.run(&delete("/a")), Outcome::Done);
    bench.run(&create("/a", CreateMode::Persistent));
}

/// A multi that checks a 10,000-entry ACL 20,000 times must finish quickly. Without an index, each check would scan the
/// whole ACL and take milliseconds.
#[test]
fn long_acl_can_be_checked_as_often_as_a_request_can_name_it() {
    let mut bench = Bench::new(Settings::default());
    let network = |number: u32| format!("10.{}.{}.0/24", number >> 8, number & 255);
    let mut entries: Vec<Acl> = (0..10_000)
        .map(|number| Acl::new(Perms::ALL, "ip", &network(number)))
        .collect();
    entries.push(Acl::new(Perms::READ, "ip", "11.0.0.0/8"));
    let acl = AclList::new(entries);
    bench.run(&Request::Create(CreateRequest {
        acl: RequestedAcl::List(acl.clone()),
        ..create_request("/x", CreateMode::Persistent)
    }));
    assert_eq!(*bench.tree.node("/x").unwrap().acl(), acl);
    let check = MultiOp::Check {
        path: "/x".into(),
        version: 0,
    };
    let request = Request::Multi(MultiRequest {
        ops: vec![check; 20_000],
    });
    for (address, is_permitted) in [("11.2.3.4", true), ("12.2.3.4", false)] {
        let ids = [Id::new("ip", address)];
        let context = RequestContext {
            ids: &ids,
            ..bench.context()
        };
        let record = bench.pending.prepare(&bench.tree, &context, &request);
        let Txn::Multi(elements) = &record.txn else {
            panic!("{record:?}")
        };
        assert_eq!(matches!(elements[0], Txn::Check { .. }), is_permitted);
        bench.apply(&record);
    }
}

/// Regression test: the expansion of `auth` entries used to be unlimited. Each one expands to all of the client's
/// identities, so with 45,000 entries and 600 identities, a single request could create an ACL with 27 million entries.
#[test]
fn request_with_too_many_auth_entries_is_refused_before_it_grows() {
    let mut bench = Bench::new(Settings::default());
    let ids: Vec<Id> = (0..600)
        .map(|number| Id::new("digest", &format!("user{number}:hash")))
        .collect();
    let named = |times: u32| {
        let entries = (0..times).map(|number| Acl::new(Perms::ALL, "auth", &format!("{number}")));
        RequestedAcl::List(AclList::new(entries.collect()))
    };
    let creates = |count: usize, times: u32| {
        let create = move |path: String| CreateRequest {
            path: path.into(),
            acl: named(times),
            ..create_request("", CreateMode::Persistent)
        };
        (0..count).map(move |number| create(format!("/n{number}")))
    };
    let prepare = |bench: &mut Bench, request: &Request<'_>| {
        let context = RequestContext {
            ids: &ids,
            ..bench.context()
        };
        let record = bench.pending.prepare(&bench.tree, &context, request);
        bench.apply(&record)
    };
    let too_much = Outcome::Error(ErrorCode::BadArguments.code());
    for create in creates(1, 45_000) {
        assert_eq!(prepare(&mut bench, &Request::Create(create)), too_much);
    }
    let set_acl = Request::SetAcl {
        path: "/".into(),
        acl: named(45_000),
        version: -1,
    };
    assert_eq!(prepare(&mut bench, &set_acl), too_much);
    let ops = creates(1000, 1).map(MultiOp::Create).collect();
    let Outcome::Multi(outcomes) = prepare(&mut bench, &Request::Multi(MultiRequest { ops })) else {
        panic!("a multi has outcomes")
    };
    assert!(outcomes.contains(&too_much));
    // If two `auth` entries expand to the same identities, the duplicates are kept, as in Java ZooKeeper.
    for create in creates(1, 2) {
        prepare(&mut bench, &Request::Create(create));
    }
    assert_eq!(bench.tree.node("/n0").unwrap().acl().to_vec().len(), 1200);
}

#[test]
fn node_created_twice_is_deleted_once_with_its_session() {
    let mut bench = Bench::new(Settings::default());
    let records = [
        create("/e", CreateMode::Ephemeral),
        delete("/e"),
        create("/e", CreateMode::Ephemeral),
        Request::CloseSession,
    ]
    .map(|request| bench.prepare(&request));
    let paths = Some(vec!["/e".into()]);
    assert_eq!(records[3].txn, Txn::CloseSession { paths });
    for record in &records {
        bench.apply(record);
    }
    assert_eq!(bench.pending.len(), 0);
}

#[test]
fn refused_multi_leaves_no_trace() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/p", CreateMode::Persistent));
    let before = bench.prepare(&create("/p/n", CreateMode::PersistentSequential));
    let digest = before.digest;
    let refused = bench.prepare(&Request::Multi(MultiRequest {
        ops: vec![
            MultiOp::Create(create_request("/p/n", CreateMode::PersistentSequential)),
            MultiOp::SetData {
                path: "/p".into(),
                data: Some(b"x"),
                version: 0,
            },
            MultiOp::Delete {
                path: "/p/n0000000000".into(),
                version: -1,
            },
            MultiOp::Check {
                path: "/p".into(),
                version: 7,
            },
            MultiOp::Delete {
                path: "/p".into(),
                version: -1,
            },
        ],
    }));
    let codes = [
        0,
        0,
        0,
        ErrorCode::BadVersion.code(),
        ErrorCode::RuntimeInconsistency.code(),
    ];
    let errors = codes.map(|err| Txn::Error { err });
    assert_eq!(refused.txn, Txn::Multi(errors.to_vec()));
    assert_eq!(refused.digest, digest);
    let after = bench.prepare(&create("/p/n", CreateMode::PersistentSequential));
    let Txn::Create(created) = &after.txn else {
        panic!("{after:?}")
    };
    assert_eq!(created.path, "/p/n0000000001");
    for record in [before, refused, after] {
        bench.apply(&record);
    }
    assert_eq!(bench.pending.len(), 0);
}

#[test]
fn counter_of_children_stays_at_its_maximum() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/p", CreateMode::Persistent));
    bench.run(&create("/p/a", CreateMode::Persistent));
    let mut record = bench.prepare(&create("/p/b", CreateMode::Persistent));
    let Txn::Create(create_txn) = &mut record.txn else {
        panic!("{record:?}")
    };
    create_txn.parent_cversion = i32::MAX;
    bench.tree.apply(&record, &mut ());
    bench.pending = Pending::new(&bench.tree);
    // The parent's sequence counter is stuck at its maximum, so both creates generate the same name. Only the first
    // succeeds.
    let last = bench.prepare(&create("/p/n", CreateMode::PersistentSequential));
    let next = bench.prepare(&create("/p/n", CreateMode::PersistentSequential));
    assert_eq!(
        next.txn,
        Txn::Error {
            err: ErrorCode::NodeExists.code()
        }
    );
    let other = bench.prepare(&create("/p/c", CreateMode::Persistent));
    let Txn::Create(created) = &last.txn else {
        panic!("{last:?}")
    };
    assert_eq!((&*created.path, created.parent_cversion), ("/p/n2147483647", i32::MIN));
    let pzxid = bench.tree.node("/p").unwrap().stat().pzxid;
    for record in [last, next, other] {
        bench.apply(&record);
    }
    let stat = bench.tree.node("/p").unwrap().stored_stat();
    assert_eq!((stat.cversion, stat.pzxid), (i32::MAX, pzxid));
}

#[test]
fn reconfiguration_is_refused_by_the_tree() {
    let mut bench = Bench::new(Settings::default());
    let request = Request::Reconfig {
        joining: None,
        leaving: None,
        new_members: None,
        config_id: -1,
    };
    assert_eq!(bench.run(&request), error(ErrorCode::Unimplemented));
}

/// A createTTL request must be refused if its flags specify a node type without a TTL. Java ZooKeeper accepts such a
/// request if the TTL is −1, but then fails to apply the transaction.
#[test]
fn only_ttl_nodes_get_a_time_to_live() {
    for mode in [
        CreateMode::Persistent,
        CreateMode::EphemeralSequential,
        CreateMode::Container,
    ] {
        for ttl_ms in [-1, 0, 5] {
            let mut bench = Bench::new(with_ttl_nodes());
            let create = CreateRequest {
                op: OpCode::CreateTtl,
                ttl_ms,
                ..create_request("/n", mode)
            };
            let outcome = bench.run(&Request::Create(create));
            assert_eq!(outcome, error(ErrorCode::BadArguments), "{mode:?} {ttl_ms}");
        }
    }
}

#[test]
fn ttl_node_that_was_written_to_stays() {
    let mut bench = Bench::new(with_ttl_nodes());
    let ttl = CreateRequest {
        op: OpCode::CreateTtl,
        ttl_ms: 10,
        ..create_request("/t", CreateMode::PersistentWithTtl)
    };
    bench.run(&Request::Create(ttl));
    let written = bench.tree.node("/t").unwrap().stat().mtime;
    assert_eq!(bench.tree.expired_containers(written + 10, 0), [""; 0]);
    assert_eq!(bench.tree.expired_containers(written + 11, 0), ["/t"]);

    let mut context = bench.context();
    context.time = WallMillis(written + 11);
    let touch = bench.pending.prepare(&bench.tree, &context, &set_data("/t", b"again"));
    let context = RequestContext {
        time: WallMillis(written + 12),
        ..bench.context()
    };
    let refused = bench.pending.delete_container(&bench.tree, &context, "/t");
    assert_eq!(
        bench.apply(&touch),
        Outcome::Stat(bench.tree.node("/t").unwrap().stat())
    );
    assert_eq!(bench.apply(&refused), error(ErrorCode::BadVersion));
    let context = RequestContext {
        time: WallMillis(written + 22),
        ..bench.context()
    };
    let removed = bench.pending.delete_container(&bench.tree, &context, "/t");
    assert_eq!(bench.apply(&removed), Outcome::Done);
}

#[test]
fn container_replaced_by_an_ordinary_node_stays() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&Request::Create(CreateRequest {
        op: OpCode::CreateContainer,
        ..create_request("/c", CreateMode::Container)
    }));
    bench.run(&create("/c/x", CreateMode::Persistent));
    bench.run(&delete("/c/x"));
    assert_eq!(bench.tree.expired_containers(0, 0), ["/c"]);
    bench.run(&delete("/c"));
    bench.run(&create("/c", CreateMode::Persistent));
    let context = bench.context();
    let refused = bench.pending.delete_container(&bench.tree, &context, "/c");
    assert_eq!(bench.apply(&refused), error(ErrorCode::BadVersion));
}

/// Inside a multi, the type of a new node must be derived from the opcode and flags as in Java ZooKeeper.
///
/// Source: `Op.Create.getOpcode`, both overloads of `Op.create`.
#[test]
fn flags_determine_the_kind_of_node_inside_a_multi() {
    for (op, mode, ttl_ms, expected) in [
        (OpCode::Create, CreateMode::Container, -1, Ok(CreateTxnKind::Container)),
        (OpCode::Create2, CreateMode::Container, -1, Ok(CreateTxnKind::Container)),
        (
            OpCode::CreateContainer,
            CreateMode::Persistent,
            -1,
            Ok(CreateTxnKind::Container),
        ),
        (
            OpCode::CreateTtl,
            CreateMode::PersistentWithTtl,
            5,
            Ok(CreateTxnKind::Ttl { ttl_ms: 5 }),
        ),
        (
            OpCode::CreateTtl,
            CreateMode::PersistentWithTtl,
            0,
            Err(ErrorCode::BadArguments),
        ),
        (
            OpCode::Create2,
            CreateMode::PersistentWithTtl,
            -1,
            Err(ErrorCode::BadArguments),
        ),
        (
            OpCode::CreateTtl,
            CreateMode::Ephemeral,
            5,
            Ok(CreateTxnKind::Create { ephemeral: true }),
        ),
        (
            OpCode::CreateTtl,
            CreateMode::Container,
            5,
            Ok(CreateTxnKind::Container),
        ),
    ] {
        let mut bench = Bench::new(with_ttl_nodes());
        let create = CreateRequest {
            op,
            ttl_ms,
            ..create_request("/n", mode)
        };
        let record = bench.prepare(&Request::Multi(MultiRequest {
            ops: vec![MultiOp::Create(create)],
        }));
        let Txn::Multi(elements) = &record.txn else {
            panic!("{record:?}")
        };
        let kind = match &elements[0] {
            Txn::Create(create) => Ok(create.kind),
            Txn::Error { err } => Err(*err),
            other => panic!("{other:?}"),
        };
        assert_eq!(kind, expected.map_err(ErrorCode::code), "{op:?} {mode:?} {ttl_ms}");
        bench.apply(&record);
    }
}

/// Like Java's `EphemeralType.TTL`, zebu reads a TTL node's owner field in both the current and the 3.5.3 format, but
/// writes only the current one. In both formats, the TTL is in the low 40 bits.
#[test]
fn times_to_live_are_written_in_one_form() {
    let rules = OwnerRules {
        extended_types: true,
        emulate_353: true,
    };
    assert_eq!(Owner::Ttl(5000).raw(rules).cast_unsigned(), 0xff00_0000_0000_1388);
    assert_eq!(rules.owner(Owner::Ttl(5000).raw(rules)), Owner::Ttl(5000));
    assert_eq!(rules.owner(i64::MIN | 5000), Owner::Ttl(5000));
    assert_eq!(rules.owner(i64::MIN), Owner::Container);
}
