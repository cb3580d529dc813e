//! Restores a snapshot on top of an existing tree.

use std::collections::BTreeMap;

use zebu_proto::client::{CreateRequest, Request};
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{AclList, CreateMode, OpCode, Owner, RequestedAcl, SessionId, WallMillis, Xid, Zxid};
use zebu_tree::{Difference, Pending, RequestContext, Restoration, Settings, Tree, UnfinishedRestore, Unfit};

use crate::agree::Pair;
use crate::dump::{Dump, NodeDump};
use crate::random::{self, QuotaNodes, Random, each_seed};

/// Key of the open ACL in snapshots.
const OPEN: i64 = zebu_proto::snapshot::ACL_KEY_OPEN;

/// A standalone server without clients.
struct Server {
    tree: Tree,
    pending: Pending,
    in_flight: Vec<TxnRecord>,
    zxid: Zxid,
    /// The sessions that a real server would have ended.
    displaced: Vec<SessionId>,
}

impl Server {
    fn new(tree: Tree) -> Self {
        Self {
            pending: Pending::new(&tree),
            in_flight: Vec::new(),
            displaced: Vec::new(),
            zxid: Zxid(tree.last_zxid().0 + 1),
            tree,
        }
    }

    fn context(&self) -> RequestContext<'static> {
        RequestContext {
            session: SessionId::NONE,
            cxid: Xid(0),
            zxid: self.zxid,
            time: WallMillis(5_000_000),
            ids: &[],
            session_is_live: true,
        }
    }

    fn change(&mut self, changes: Vec<Txn>) {
        let context = self.context();
        if let Some(record) = self.pending.prepare_exactly(&self.tree, &context, changes) {
            self.zxid = self.zxid.next();
            self.in_flight.push(TxnRecord::decode(&record.to_vec()).unwrap());
        }
    }

    fn run(&mut self, request: &Request<'_>) {
        let context = self.context();
        let record = self.pending.prepare(&self.tree, &context, request);
        assert!(!matches!(record.txn, Txn::Error { .. }), "{record:?}");
        self.zxid = self.zxid.next();
        self.in_flight.push(record);
        self.apply();
    }

    fn apply(&mut self) {
        for record in self.in_flight.drain(..) {
            self.tree.apply(&record, &mut ());
            self.pending.applied(record.header.zxid);
            if let Some(digest) = record.digest {
                assert_eq!(digest.tree, self.tree.digest(), "{record:?}");
            }
        }
    }

    /// Restores this server's tree to the snapshot `wanted`. Applies the transactions at random intervals, so that
    /// several can be pending at once. Returns the differences found before the restore.
    fn restore(&mut self, wanted: Tree, random: &mut Random) -> Difference {
        let mut restoration = Restoration::new(wanted).unwrap();
        let mut first = None;
        for _ in 0..3 {
            restoration.begin();
            while !restoration.compare(&self.tree) {}
            let difference = restoration.difference();
            assert!(first.is_none() || difference.changed == 0, "{difference:?}");
            first.get_or_insert(difference);
            self.displaced.extend(restoration.displaced().keys());
            if difference.is_empty() {
                assert!(restoration.next_changes().is_empty());
                return first.unwrap();
            }
            while let changes = restoration.next_deletions(&self.tree)
                && !changes.is_empty()
            {
                self.change(changes);
            }
            self.apply();
            while let changes = restoration.next_changes()
                && !changes.is_empty()
            {
                self.change(changes);
                if random.one_in(2) {
                    self.apply();
                }
            }
            self.apply();
        }
        panic!("a second comparison must find no difference");
    }
}

fn random_tree(random: &mut Random, settings: Settings, quotas: QuotaNodes) -> Tree {
    let mut pair = Pair::new(settings, quotas);
    for _ in 0..random.below(300) {
        pair.step(random);
    }
    while pair.apply_next().is_some() {}
    pair.tree
}

fn persistent(nodes: &BTreeMap<String, NodeDump>, settings: &Settings) -> BTreeMap<String, NodeDump> {
    let is_ephemeral = |node: &NodeDump| {
        let owner = settings.owner_rules.owner(node.stored.ephemeral_owner);
        matches!(owner, Owner::Session(_))
    };
    let nodes = nodes.iter().filter(|(_, node)| !is_ephemeral(node));
    nodes.map(|(path, node)| (path.clone(), node.clone())).collect()
}

#[test]
fn restored_tree_matches_the_snapshot() {
    each_seed(300, |random| {
        let settings = random::settings(random);
        let wanted = random_tree(random, settings.clone(), QuotaNodes::Free);
        let mut server = Server::new(random_tree(random, settings.clone(), QuotaNodes::Free));
        let expected = Dump::of(&wanted).without_usage();
        let before = Dump::of(&server.tree);
        server.restore(wanted, random);
        let after = Dump::of(&server.tree).without_usage();
        let (old, new) = (
            persistent(&before.nodes, &settings),
            persistent(&after.nodes, &settings),
        );
        let mut expected = persistent(&expected.nodes, &settings);
        let is_ancestor = |path: &str| {
            let below = format!("{path}/");
            after.ephemerals.values().flatten().any(|node| node.starts_with(&below))
        };
        for path in new.keys() {
            assert!(expected.contains_key(path) || is_ancestor(path), "{path}");
        }
        expected.remove("/zookeeper/config");
        for (path, expected) in &expected {
            let node = &new[path];
            assert_eq!((&node.data, &node.acl), (&expected.data, &expected.acl), "{path}");
            let owner = |node: &NodeDump| settings.owner_rules.owner(node.stored.ephemeral_owner);
            assert!(owner(node) == owner(expected) || is_ancestor(path), "{path}");
            assert_eq!(node.stored.aversion, expected.stored.aversion, "{path}");
            if !path.ends_with("/zookeeper_stats") {
                assert_eq!(node.stored.version, expected.stored.version, "{path}");
            }
            let wanted = expected.stored.cversion;
            match old.get(path) {
                Some(old) => assert!(node.stored.cversion >= wanted.max(old.stored.cversion), "{path}"),
                None => assert_eq!(node.stored.cversion, wanted, "{path}"),
            }
        }
        // An ephemeral node must survive the restore unless data of the snapshot would be lost.
        let can_stay = |path: &str| {
            let owner = |node: &NodeDump| settings.owner_rules.owner(node.stored.ephemeral_owner);
            expected.get(path).is_none_or(|wanted| {
                [Owner::None, owner(wanted)].contains(&owner(&old[path])) || wanted.stat.data_length == 0
            })
        };
        for (session, paths) in &before.ephemerals {
            for path in paths {
                let parents = path.match_indices('/').map(|(end, _)| &path[..end]);
                let stays = !new.contains_key(path) && { parents }.all(can_stay);
                let is_there = after.ephemerals.get(session).is_some_and(|paths| paths.contains(path));
                assert_eq!(is_there, stays, "{path}");
                assert!(stays || server.displaced.contains(session), "{path}");
            }
        }
        assert_eq!(after.sessions, before.sessions);
    });
}

#[test]
fn usage_of_restored_quotas_is_right() {
    each_seed(100, |random| {
        let settings = Settings {
            enforce_quota: true,
            ..random::settings(random)
        };
        let quotas = random.pick(&[QuotaNodes::Fixed, QuotaNodes::Free]);
        let wanted = random_tree(random, settings.clone(), QuotaNodes::Fixed);
        let mut server = match quotas {
            QuotaNodes::Fixed => Server::new(random_tree(random, settings, quotas)),
            QuotaNodes::Free => Server::new(Tree::new(settings)),
        };
        server.restore(wanted, random);
        let dump = Dump::of(&server.tree);
        for limited in ["/a", "/b"] {
            let below = format!("{limited}/");
            let nodes = dump.nodes.iter();
            let nodes = nodes.filter(|(path, _)| *path == limited || path.starts_with(&below));
            let (mut count, mut bytes) = (0, 0);
            for (_, node) in nodes {
                count += 1;
                bytes += node.stat.data_length;
            }
            let usage = dump.nodes[&format!("/zookeeper/quota{limited}/zookeeper_stats")]
                .data
                .clone();
            let usage = String::from_utf8(usage.unwrap()).unwrap();
            assert!(
                usage.starts_with(&format!("count={count},bytes={bytes}")),
                "{usage} {count} {bytes}"
            );
        }
    });
}

fn create(path: &str, mode: CreateMode, ttl_ms: i64) -> Request<'_> {
    Request::Create(CreateRequest {
        op: match mode {
            CreateMode::Container => OpCode::CreateContainer,
            mode if mode.is_ttl() => OpCode::CreateTtl,
            _ => OpCode::Create,
        },
        path: path.into(),
        data: Some(b"data"),
        acl: RequestedAcl::List(AclList::OPEN),
        flags: mode.flags(),
        ttl_ms,
    })
}

/// Returns a tree with a queue node under which ten children were created and then deleted.
fn with_used_queue(settings: Settings) -> Tree {
    let mut server = Server::new(Tree::new(settings));
    server.run(&create("/queue", CreateMode::Persistent, -1));
    for at in 0..10 {
        server.run(&create("/queue/n-", CreateMode::PersistentSequential, -1));
        server.run(&Request::Delete {
            path: format!("/queue/n-{at:010}").into(),
            version: -1,
        });
    }
    server.tree
}

#[test]
fn names_of_sequential_nodes_are_not_reused() {
    let mut server = Server::new(Tree::new(Settings::default()));
    server.restore(with_used_queue(Settings::default()), &mut Random::new(1));
    server.run(&create("/queue/n-", CreateMode::PersistentSequential, -1));
    let queue = server.tree.node("/queue").unwrap();
    assert_eq!(queue.children().collect::<Vec<_>>(), ["n-0000000010"]);

    // If the current tree's child counter (`cversion`) is higher than the snapshot's, the restore must not lower it.
    let mut server = Server::new(with_used_queue(Settings::default()));
    let mut other = Server::new(Tree::new(Settings::default()));
    other.run(&create("/queue", CreateMode::Container, -1));
    other.run(&create("/queue/child", CreateMode::Persistent, -1));
    let difference = server.restore(other.tree, &mut Random::new(1));
    assert_eq!((difference.created, difference.deleted), (2, 1), "the type differs");
    assert!(server.tree.node("/queue").unwrap().stored_stat().cversion >= 10);
}

#[test]
fn counters_below_a_replaced_node_stay() {
    let tree = |mode: CreateMode, count: usize| {
        let mut server = Server::new(Tree::new(Settings::default()));
        server.run(&create("/jobs", mode, -1));
        server.run(&create("/jobs/queue", CreateMode::Persistent, -1));
        for _ in 0..count {
            server.run(&create("/jobs/queue/n-", CreateMode::PersistentSequential, -1));
        }
        server.tree
    };
    let mut server = Server::new(tree(CreateMode::Container, 9));
    server.restore(tree(CreateMode::Persistent, 4), &mut Random::new(1));
    server.run(&create("/jobs/queue/n-", CreateMode::PersistentSequential, -1));
    let queue = server.tree.node("/jobs/queue").unwrap();
    assert!(queue.children().any(|name| name == "n-0000000009"));
    assert_eq!(queue.children().count(), 5);
}

#[test]
fn limits_of_quotas_become_readable_for_old_java_servers() {
    let mut loader = zebu_tree::Loader::new(Settings::default());
    let limits = "/zookeeper/quota/a/zookeeper_limits";
    for path in ["", "/a", "/zookeeper", "/zookeeper/quota", "/zookeeper/quota/a", limits] {
        let record = zebu_proto::snapshot::NodeRecord {
            path: path.into(),
            data: (path == limits).then_some(b"count=5".as_slice()),
            acl_key: zebu_proto::snapshot::ACL_KEY_OPEN,
            stat: zebu_proto::StatPersisted::default(),
        };
        loader.node(&record).unwrap();
    }
    let mut server = Server::new(Tree::new(Settings::default()));
    server.restore(loader.finish(Zxid(1)).unwrap(), &mut Random::new(1));
    let data = Dump::of(&server.tree).nodes[limits].data.clone();
    assert_eq!(String::from_utf8(data.unwrap()).unwrap(), "count=5,bytes=-1");
}

/// Builds a tree as if loading a snapshot that contains the built-in nodes plus `nodes`. Each tuple in `nodes` is a
/// path, an owner field and an ACL key. The snapshot's ACL table is empty, so any key other than `OPEN` refers to a
/// missing ACL.
fn loaded(nodes: &[(&str, u64, i64)]) -> Tree {
    let mut loader = zebu_tree::Loader::new(Settings::default());
    let initial = ["", "/zookeeper", "/zookeeper/quota"].map(|path| (path, 0, OPEN));
    for (path, owner, acl_key) in initial.iter().chain(nodes) {
        let record = zebu_proto::snapshot::NodeRecord {
            path: (*path).into(),
            data: Some(b"data"),
            acl_key: *acl_key,
            stat: zebu_proto::StatPersisted {
                ephemeral_owner: owner.cast_signed(),
                ..zebu_proto::StatPersisted::default()
            },
        };
        loader.node(&record).unwrap();
    }
    loader.finish(Zxid(1)).unwrap()
}

#[test]
fn ttl_nodes_are_restored_by_a_server_that_does_not_know_them() {
    let wanted = || {
        loaded(&[
            ("/ttl", 0xff00_0000_0000_1388, OPEN),
            ("/ttl/child", 0, OPEN),
            ("/of353", 0x8000_0000_0000_1388, OPEN),
            ("/ephemeral", 0x0100_0000_0000_0001, OPEN),
        ])
    };
    let mut server = Server::new(Tree::new(Settings::default()));
    server.restore(wanted(), &mut Random::new(1));
    assert_eq!(server.tree.hidden_ttl_nodes(), 2);
    assert!(server.tree.node("/ttl/child").is_some());
    assert!(server.tree.node("/ephemeral").is_none());
    // A second restore must find nothing to change. The server and the snapshot encode the same TTLs differently in
    // `ephemeralOwner`, but that must not count as a difference.
    assert!(server.restore(wanted(), &mut Random::new(1)).is_empty());
}

#[test]
fn node_keeps_its_acl_if_the_snapshot_lacks_it() {
    let wanted = || loaded(&[("/a", 0, 7)]);
    let mut server = Server::new(loaded(&[("/a", 0, OPEN)]));
    assert!(server.restore(wanted(), &mut Random::new(1)).is_empty());
    assert!(server.tree.node("/a").unwrap().acl().is_open());
    let mut server = Server::new(Tree::new(Settings::default()));
    server.restore(wanted(), &mut Random::new(1));
    assert_eq!(
        server.tree.nodes_with_unknown_acl(),
        1,
        "nobody gets access to a new node"
    );
}

#[test]
fn equal_trees_have_no_difference() {
    let settings = || Settings {
        owner_rules: zebu_proto::OwnerRules {
            extended_types: true,
            emulate_353: false,
        },
        ..Settings::default()
    };
    let tree = || {
        let mut server = Server::new(with_used_queue(settings()));
        server.run(&create("/ttl", CreateMode::PersistentWithTtl, 500));
        server.run(&create("/container", CreateMode::Container, -1));
        server.tree
    };
    let mut server = Server::new(tree());
    let zxid = server.zxid;
    assert_eq!(server.restore(tree(), &mut Random::new(1)), Difference::default());
    assert_eq!(server.zxid, zxid);
    let mut server = Server::new(Tree::new(settings()));
    let difference = server.restore(tree(), &mut Random::new(1));
    assert_eq!((difference.created, difference.changed, difference.deleted), (3, 0, 0));
    assert_eq!(server.tree.expired_containers(i64::MAX, 0), ["/ttl"]);
}

#[test]
fn node_that_servers_cannot_have_is_refused() {
    let mut loader = zebu_tree::Loader::new(Settings::default());
    for path in ["", "/zookeeper", "/zookeeper/zookeeper_limits"] {
        let record = zebu_proto::snapshot::NodeRecord {
            path: path.into(),
            data: None,
            acl_key: zebu_proto::snapshot::ACL_KEY_OPEN,
            stat: zebu_proto::StatPersisted::default(),
        };
        loader.node(&record).unwrap();
    }
    let refused = Restoration::new(loader.finish(Zxid(1)).unwrap()).err();
    let path = "/zookeeper/zookeeper_limits".into();
    assert_eq!(refused, Some(Unfit::Fatal { path }));
}

#[test]
fn ephemeral_node_with_the_name_of_the_temporary_child_stays() {
    let node = "/queue/zebu-child-counter";
    let mut server = Server::new(loaded(&[("/queue", 0, OPEN), (node, 7, OPEN)]));
    server.restore(with_used_queue(Settings::default()), &mut Random::new(1));
    assert_eq!(server.tree.ephemerals(SessionId(7)), [node]);
    assert_eq!(server.tree.node("/queue").unwrap().stored_stat().cversion, 10);
}

#[test]
fn marker_is_neither_restored_nor_deleted_nor_forged() {
    let marked = || {
        let mut server = Server::new(Tree::new(Settings::default()));
        server.change(UnfinishedRestore::mark());
        server.apply();
        server
    };
    let mut server = marked();
    assert!(
        server
            .restore(Tree::new(Settings::default()), &mut Random::new(1))
            .is_empty()
    );
    assert!(!server.tree.unfinished_restore().unwrap().is_interrupted);
    server.tree.set_last_zxid(Zxid(1 << 32 | 1));
    assert!(
        server.tree.unfinished_restore().unwrap().is_interrupted,
        "another server leads"
    );

    let mut server = Server::new(loaded(&[(zebu_tree::RESTORE_MARKER, 0, OPEN)]));
    assert_eq!(server.tree.unfinished_restore(), None);
    server.restore(marked().tree, &mut Random::new(1));
    assert!(server.tree.node(zebu_tree::RESTORE_MARKER).is_none());
}

#[test]
fn missing_subtree_is_told_from_missing_leaves() {
    let nodes = [("/a", 0, OPEN), ("/a/b", 0, OPEN)];
    for (present, lacks_subtree) in [(0, true), (1, false)] {
        let mut restoration = Restoration::new(loaded(&nodes)).unwrap();
        let tree = loaded(&nodes[..present]);
        while !restoration.compare(&tree) {}
        assert_eq!(restoration.difference().created, 2 - present);
        assert_eq!(restoration.lacks_subtree(), lacks_subtree);
    }
}
