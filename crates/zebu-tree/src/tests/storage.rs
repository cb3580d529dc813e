//! Tests for the tree's memory use, and for reusing freed memory.

use alloc::format;

use zebu_proto::StatPersisted;

use super::*;

/// A parent and its child are repeatedly created and deleted, as happens with locks, tasks and elections.
#[test]
fn slots_of_deleted_nodes_are_reused() {
    let mut bench = Bench::new(Settings::default());
    for round in 0..500 {
        bench.run(&create(&format!("/d{round}"), CreateMode::Persistent));
        bench.run(&create(&format!("/d{round}/x"), CreateMode::Persistent));
        if round > 0 {
            bench.run(&delete(&format!("/d{}/x", round - 1)));
            bench.run(&delete(&format!("/d{}", round - 1)));
        }
    }
    assert_eq!(bench.tree.node_count(), 6);
    assert!(bench.tree.nodes.end() <= 10, "{} slots", bench.tree.nodes.end());
}

#[test]
fn descendants_counted_by_slot_match_a_walk() {
    let mut bench = Bench::new(Settings::default());
    let mut paths = alloc::vec![String::new()];
    for number in 0..3000_usize {
        // Create a mix of deeply nested nodes and siblings, enough that the node storage must grow beyond its first
        // allocation.
        let parent = &paths[(number * 7919) % paths.len()];
        let path = alloc::format!("{parent}/{number}");
        bench.run(&create(&path, CreateMode::Persistent));
        paths.push(path);
        if number % 5 == 4 {
            let leaf = paths.swap_remove((number * 104_729) % paths.len());
            if bench.run(&delete(&leaf)) != Outcome::Done {
                paths.push(leaf);
            }
        }
    }
    let tree = &bench.tree;
    let end = tree.nodes.end();
    assert!(end > 2048, "{end}");
    for slot in (0..end).filter(|slot| tree.nodes.contains(*slot)) {
        assert_eq!(
            tree.nodes.count_below(slot, |_| true),
            tree.subtree(slot).count() - 1,
            "{slot}"
        );
    }
}

#[test]
fn data_of_a_loaded_root_is_counted() {
    let mut loader = Loader::new(Settings::default());
    loader
        .node(&NodeRecord {
            path: "".into(),
            data: Some(b"some data"),
            acl_key: -1,
            stat: StatPersisted::default(),
        })
        .unwrap();
    let tree = loader.finish(Zxid(5)).unwrap();
    let mut bench = Bench {
        pending: Pending::new(&tree),
        tree,
        zxid: Zxid(5),
    };
    let system_paths = 10 + 16 + 17;
    assert_eq!(bench.tree.data_bytes(), system_paths + 9);
    bench.run(&set_data("/", b""));
    assert_eq!(bench.tree.data_bytes(), system_paths);
    assert_eq!(bench.tree.node("").unwrap().data().as_option(), Some(&b""[..]));
}

#[test]
fn packing_between_writes_keeps_all_data() {
    let mut bench = Bench::new(Settings::default());
    let path = |number: usize| format!("/{number}");
    let data = |number: usize| path(number).repeat([1, 20, 400][number % 3]).into_bytes();
    for number in 0..6000 {
        bench.run(&create(&path(number), CreateMode::Persistent));
        bench.run(&set_data(&path(number), &data(number)));
    }
    let (mut packing, mut passes) = (crate::Packing::default(), 0);
    for number in 0..6000 {
        if number % 10 != 0 {
            assert_eq!(bench.run(&delete(&path(number))), Outcome::Done);
        } else if packing.step(&mut bench.tree) {
            (packing, passes) = (crate::Packing::default(), passes + 1);
        }
    }
    assert!((2..100).contains(&passes), "{passes}");
    for number in (0..6000).step_by(10) {
        let node = bench.tree.node(&path(number)).unwrap();
        assert_eq!(node.data().as_bytes(), data(number));
    }
}
