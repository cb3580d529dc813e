//! Tests for quotas, and for replaying old transactions onto a newer state of the tree.

use alloc::format;

use zebu_proto::txn::{CreateTxn, CreateTxnKind, TxnHeader};
use zebu_proto::{Acl, Id, Perms, Value};

use super::*;
use crate::quota;

fn usage(tree: &Tree, limited: &str) -> (i64, i64) {
    let path = quota::stats_path(limited);
    let track = quota::Track::parse(tree.node(&path).unwrap().data().as_bytes());
    (track.count, track.bytes)
}

fn with_quota(bench: &mut Bench, limited: &str, limits: &[u8]) {
    let mut path = String::from("/zookeeper/quota");
    for name in limited.split('/').skip(1) {
        path.push('/');
        path.push_str(name);
        bench.run(&create(&path, CreateMode::Persistent));
    }
    bench.run(&create(&quota::limits_path(limited), CreateMode::Persistent));
    bench.run(&create(&quota::stats_path(limited), CreateMode::Persistent));
    bench.run(&set_data(&quota::limits_path(limited), limits));
}

#[test]
fn replayed_delete_of_a_recreated_node_counts_its_descendants() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/q", CreateMode::Persistent));
    with_quota(&mut bench, "/q", b"count=100,bytes=-1");
    bench.run(&create("/q/a", CreateMode::Persistent));
    let mut range = Vec::new();
    for request in [
        delete("/q/a"),
        create("/q/a", CreateMode::Persistent),
        create("/q/a/b", CreateMode::Persistent),
        create("/q/a/b/c", CreateMode::Persistent),
    ] {
        let record = bench.prepare(&request);
        bench.apply(&record);
        range.push(record);
    }
    assert_eq!(usage(&bench.tree, "/q"), (4, 16));
    let digest = bench.tree.digest();
    for record in &range {
        bench.tree.apply(record, &mut ());
    }
    assert_eq!(usage(&bench.tree, "/q"), (4, 16));
    assert_eq!(bench.tree.digest(), digest);
}

/// A quota's usage must be recorded even if the quota is on a path that does not exist, as in Java's
/// `DataTree.updateQuotaForPath`.
#[test]
fn quota_of_a_missing_path_starts_at_zero() {
    let mut bench = Bench::new(Settings::default());
    with_quota(&mut bench, "/q", b"count=100,bytes=-1");
    assert_eq!(usage(&bench.tree, "/q"), (0, 0));
    bench.run(&create("/q", CreateMode::Persistent));
    assert_eq!(usage(&bench.tree, "/q"), (1, 4));
}

/// Deleting a `zookeeper_limits` node outside `/zookeeper/quota` must not remove a quota. Java ZooKeeper checks only
/// that the path begins with `/zookeeper`, and then strips 16 characters. It therefore mistakes
/// `/zookeeper_elses/q/zookeeper_limits` for the quota on `/q`.
#[test]
fn only_deleting_limits_below_quota_ends_a_quota() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/q", CreateMode::Persistent));
    with_quota(&mut bench, "/q", b"count=100,bytes=-1");
    let elsewhere = "/zookeeper_elses/q/zookeeper_limits";
    for path in ["/zookeeper_elses", "/zookeeper_elses/q", elsewhere] {
        bench.run(&create(path, CreateMode::Persistent));
    }
    assert_eq!(bench.run(&delete(elsewhere)), Outcome::Done);
    bench.run(&create("/q/x", CreateMode::Persistent));
    assert_eq!(usage(&bench.tree, "/q"), (2, 8));
    bench.run(&delete("/zookeeper/quota/q/zookeeper_limits"));
    bench.run(&create("/q/y", CreateMode::Persistent));
    assert_eq!(usage(&bench.tree, "/q"), (2, 8));
}

#[test]
fn nodes_that_stop_java_servers_are_neither_created_nor_deleted() {
    let mut bench = Bench::new(Settings::default());
    let path = "/zookeeper/zookeeper_limits";
    let refused = error(ErrorCode::BadArguments);
    assert_eq!(bench.run(&create(path, CreateMode::Persistent)), refused);
    // A Java leader would accept this create, so build its transaction manually. Once the node exists, zebu must refuse
    // to delete it, because the delete would crash all Java servers.
    let mut made = bench.prepare(&create("/zookeeper/other", CreateMode::Persistent));
    if let Txn::Create(txn) = &mut made.txn {
        txn.path = path.into();
    }
    bench.pending.applied(made.header.zxid);
    bench.apply(&made);
    assert_eq!(bench.run(&delete(path)), refused);
}

#[test]
fn usage_of_a_quota_stays_readable_for_java() {
    let mut bench = Bench::new(Settings::default());
    with_quota(&mut bench, "/q", b"count=100");
    let data = |bench: &Bench, path: &str| bench.tree.node(path).unwrap().data().as_bytes().to_vec();
    let (limits, stats) = (quota::limits_path("/q"), quota::stats_path("/q"));
    assert_eq!(data(&bench, &limits), b"count=100,bytes=-1");
    let record = bench.prepare(&set_data(&stats, b"text"));
    assert!(matches!(&record.txn, Txn::SetData { data, .. } if data.as_bytes() == b"count=-1,bytes=-1"));
    bench.apply(&record);
    assert_eq!(data(&bench, &stats), b"count=-1,bytes=-1");
}

/// As in Java ZooKeeper, quota usage for the root is computed when `/zookeeper/quota/zookeeper_stats` is created, and
/// never updated afterwards. Setting limits on the root must fail, because `/zookeeper/quota/zookeeper_limits` would
/// crash Java servers.
#[test]
fn usage_of_the_root_is_counted_when_its_node_is_created() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/a", CreateMode::Persistent));
    bench.run(&create("/zookeeper/quota/zookeeper_limits", CreateMode::Persistent));
    assert!(bench.tree.node("/zookeeper/quota/zookeeper_limits").is_none());
    bench.run(&create("/zookeeper/quota/zookeeper_stats", CreateMode::Persistent));
    // The root's usage is six nodes and eight bytes. The four built-in nodes have no data, and the two new nodes have
    // four bytes each.
    assert_eq!(usage(&bench.tree, ""), (6, 8));
    bench.run(&create("/b", CreateMode::Persistent));
    assert_eq!(usage(&bench.tree, ""), (6, 8));
}

/// Regression test: after a client wrote 900 KB to a `zookeeper_stats` node, every write under that quota took 75 ms. A
/// single request can contain 45,000 writes, so it could take almost an hour.
#[test]
fn usage_node_written_by_a_client_is_shortened() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/q", CreateMode::Persistent));
    with_quota(&mut bench, "/q", b"count=100,bytes=-1");
    let mut text = String::from("count=7,bytes=9223372036854775807=");
    for key in 0..100_000 {
        text.push_str(&format!(";{key:x}=1"));
    }
    bench.run(&set_data(&quota::stats_path("/q"), text.as_bytes()));
    bench.run(&set_data("/q", b"12345"));
    let stats = bench.tree.node("/zookeeper/quota/q/zookeeper_stats").unwrap();
    assert_eq!(stats.data().as_bytes(), b"count=7,bytes=-9223372036854775808");
}

/// Subtree sizes are cached, and must stay correct as the tree changes. Without the cache, each creation of a
/// `zookeeper_stats` node recounted the whole subtree, which took 10 ms for 100,000 nodes.
#[test]
fn cached_subtree_sizes_follow_changes() {
    let mut bench = Bench::new(Settings::default());
    for path in ["/q", "/q/a", "/q/a/b", "/q/c"] {
        bench.run(&create(path, CreateMode::Persistent));
    }
    for limited in ["/q", "/q/a"] {
        with_quota(&mut bench, limited, b"count=100,bytes=-1");
    }
    let again = |bench: &mut Bench, limited: &str| {
        bench.run(&delete(&quota::stats_path(limited)));
        bench.run(&create(&quota::stats_path(limited), CreateMode::Persistent));
        usage(&bench.tree, limited)
    };
    assert_eq!(again(&mut bench, "/q"), (4, 16));
    bench.run(&set_data("/q/a/b", b"123456789"));
    assert_eq!(again(&mut bench, "/q"), (4, 21));
    assert_eq!(again(&mut bench, "/q/a"), (2, 13));
    bench.run(&delete("/q/a/b"));
    bench.run(&delete("/q/a"));
    assert_eq!(again(&mut bench, "/q"), (2, 8));
    assert_eq!(again(&mut bench, "/q/a"), (0, 0));
    // These nodes reuse the slots of the deleted nodes.
    for path in ["/q/d", "/q/a", "/q/a/e", "/q/a/f"] {
        bench.run(&create(path, CreateMode::Persistent));
    }
    assert_eq!(again(&mut bench, "/q"), (6, 24));
    assert_eq!(again(&mut bench, "/q/a"), (3, 12));
    for path in ["/x", "/y"] {
        bench.run(&create(path, CreateMode::Persistent));
        let (count, _) = again(&mut bench, "");
        assert_eq!(count, i64::try_from(bench.tree.node_count()).unwrap());
    }
}

#[test]
fn name_that_begins_like_quota_is_not_a_quota() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/zookeeper/quotaX", CreateMode::Persistent));
    bench.run(&create("/zookeeper/quotaX/zookeeper_stats", CreateMode::Persistent));
    let stats = bench.tree.node("/zookeeper/quotaX/zookeeper_stats").unwrap();
    assert_eq!(stats.data().as_bytes(), b"data");
}

/// An ephemeral node is created, its session closes, and a new node is created at the same path. Replaying these
/// transactions must not lose the new node, even if the close-session transaction does not list the nodes to delete.
#[test]
fn create_replayed_onto_a_recreated_node_resets_it() {
    let mut bench = Bench::new(Settings {
        close_session_txn: false,
        ..Settings::default()
    });
    let mut range = Vec::new();
    for request in [
        create("/e", CreateMode::Ephemeral),
        set_data("/e", b"of the first life"),
        Request::CloseSession,
        create("/e", CreateMode::Persistent),
        create("/e/child", CreateMode::Persistent),
    ] {
        let record = bench.prepare(&request);
        bench.apply(&record);
        range.push(record);
    }
    let (digest, bytes) = (bench.tree.digest(), bench.tree.data_bytes());
    for record in &range {
        bench.tree.apply(record, &mut ());
    }
    let node = bench.tree.node("/e").unwrap();
    assert_eq!((node.stat().version, node.stat().ephemeral_owner), (0, 0));
    assert_eq!(node.data().as_bytes(), b"data");
    assert_eq!(node.children_count(), 1);
    assert_eq!((bench.tree.digest(), bench.tree.data_bytes()), (digest, bytes));
}

/// ZOOKEEPER-3145: a Java server can write the parent into a snapshot before a session closes, and its children
/// afterwards. Unless the replay raises `pzxid`, a client that renews its child watch on this server misses the event.
#[test]
fn replayed_close_raises_the_pzxid_of_the_parent_of_a_missing_node() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/p", CreateMode::Persistent));
    bench.run(&create("/p/e", CreateMode::Ephemeral));
    let before = bench.zxid;
    let close = bench.prepare(&Request::CloseSession);
    bench.apply(&close);
    assert_eq!(bench.tree.node("/p").unwrap().stat().pzxid, close.header.zxid);

    let mut loader = Loader::new(Settings::default());
    for path in ["", "/p"] {
        let record = NodeRecord {
            path: path.into(),
            data: None,
            acl_key: -1,
            stat: zebu_proto::StatPersisted {
                pzxid: before,
                ..Default::default()
            },
        };
        loader.node(&record).unwrap();
    }
    let mut tree = loader.finish(before).unwrap();
    tree.apply(&close, &mut ());
    assert_eq!(tree.node("/p").unwrap().stat().pzxid, close.header.zxid);
}

/// Returns a tree loaded from a snapshot in which `/lock` refers to a missing ACL. This happens when a node is created
/// after a Java server has written the ACL table, but before it has finished writing the nodes.
fn with_unknown_acl() -> Tree {
    let mut loader = Loader::new(Settings::default());
    for (path, acl_key) in [("", -1), ("/lock", 9)] {
        let record = NodeRecord {
            path: path.into(),
            data: Some(b"newer"),
            acl_key,
            stat: zebu_proto::StatPersisted::default(),
        };
        loader.node(&record).unwrap();
    }
    loader.finish(Zxid(5)).unwrap()
}

#[test]
fn node_whose_acl_is_missing_from_the_snapshot_is_closed_until_the_log_sets_the_acl() {
    let own = AclList::new(alloc::vec![Acl::new(Perms::READ, "digest", "bob:h")]);
    let create = Txn::Create(CreateTxn {
        kind: CreateTxnKind::Create { ephemeral: false },
        path: "/lock".into(),
        data: Value::from(&b"data"[..]),
        acl: own.clone(),
        parent_cversion: 1,
    });
    let set_acl = Txn::SetAcl {
        path: "/lock".into(),
        acl: own.clone(),
        version: 1,
    };
    for txn in [create.clone(), set_acl, Txn::Multi(alloc::vec![create])] {
        let mut tree = with_unknown_acl();
        let permits = |tree: &Tree, id: Id| tree.node("/lock").unwrap().permits(Perms::READ, &[id]);
        assert_eq!(tree.nodes_with_unknown_acl(), 1);
        assert!(!permits(&tree, Id::new("digest", "bob:h")));
        assert!(permits(&tree, Id::new("super", "")));
        let header = TxnHeader {
            session: SessionId(7),
            cxid: Xid(1),
            zxid: Zxid(6),
            time: WallMillis(1000),
            op: txn.op(),
        };
        let digest = None;
        tree.apply(&TxnRecord { header, txn, digest }, &mut ());
        assert_eq!(tree.node("/lock").unwrap().acl(), &own);
        assert_eq!(tree.nodes_with_unknown_acl(), 0);
    }
}

/// Closing a session must also delete any children of its ephemeral nodes. Such children can exist after a change of
/// settings: if `extendedTypesEnabled` is turned off, a TTL node with children is treated as ephemeral.
#[test]
fn closing_a_session_deletes_everything_below_its_nodes_on_all_servers() {
    for close_session_txn in [true, false] {
        let mut bench = Bench::new(Settings {
            close_session_txn,
            ..Settings::default()
        });
        for path in ["/e", "/e/a", "/e/a/b", "/other"] {
            let mut record = bench.prepare(&create("/x", CreateMode::Persistent));
            if let Txn::Create(txn) = &mut record.txn {
                txn.path = path.into();
                txn.kind = CreateTxnKind::Create {
                    ephemeral: path == "/e",
                };
            }
            bench.tree.apply(&record, &mut ());
            bench.pending = Pending::new(&bench.tree);
        }
        let in_flight = bench.prepare(&create("/e/a/c", CreateMode::Persistent));
        let close = bench.prepare(&Request::CloseSession);
        let paths = ["/e/a/c", "/e/a/b", "/e/a", "/e"].map(String::from).to_vec();
        let paths = close_session_txn.then_some(paths);
        assert_eq!(close.txn, Txn::CloseSession { paths });
        bench.apply(&in_flight);
        bench.apply(&close);
        assert!(bench.tree.node("/e").is_none());
        assert!(bench.tree.node("/other").is_some());
    }
}
