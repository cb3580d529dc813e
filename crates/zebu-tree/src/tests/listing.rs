//! Tests reading long child lists while the tree changes.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use zebu_proto::client::{ListDetail, ListFilter, Request};
use zebu_proto::jute::{Reader, Write};
use zebu_proto::{Acl, AclList, CreateMode, Perms, RequestedAcl, Stat, Value};

use super::{Bench, create, delete};
use crate::{Listing, Settings};

fn names(listing: &Listing) -> BTreeSet<String> {
    let mut bytes = Vec::new();
    listing.encode(&mut bytes);
    assert_eq!(bytes.len(), listing.bytes());
    let mut names = BTreeSet::new();
    let mut rest = &bytes[..];
    while let Some((len, after)) = rest.split_first_chunk::<4>() {
        let (name, after) = after.split_at(u32::from_be_bytes(*len) as usize);
        assert!(names.insert(String::from_utf8(name.to_vec()).unwrap()), "listed once");
        rest = after;
    }
    names
}

/// The child list is read in batches, and nodes are created and deleted between batches. Some of these changes affect
/// parts of the list that have already been read.
#[test]
fn long_list_shows_one_state_despite_changes_while_it_is_read() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/p", CreateMode::Persistent));
    bench.run(&create("/q", CreateMode::Persistent));
    for number in 0..20_000 {
        bench.run(&create(&format!("/p/{number}"), CreateMode::Persistent));
        if number % 3 == 0 {
            bench.run(&create(&format!("/q/{number}"), CreateMode::Persistent));
        }
    }
    let mut listing = Listing::new(10_000);
    let mut portions = 0;
    let mut next = 0;
    while !listing.update(&bench.tree.node("/p").unwrap()) {
        portions += 1;
        bench.run(&delete(&format!("/p/{next}")));
        bench.run(&create(&format!("/p/new-{next}"), CreateMode::Persistent));
        next += 7;
    }
    assert!(portions > 5, "{portions}");
    let node = bench.tree.node("/p").unwrap();
    let expected: BTreeSet<String> = node.children().map(String::from).collect();
    assert_eq!(names(&listing), expected);
    assert!(listing.update(&node), "nothing has changed");
    // The same `Listing` can be reused to read another node's children.
    let node = bench.tree.node("/q").unwrap();
    while !listing.update(&node) {}
    assert_eq!(names(&listing).len(), 6667);
}

/// A writer that counts bytes instead of storing them. Buffers shared with the tree need no extra memory, so they are
/// counted separately, in the `of_tree` field.
#[derive(Default)]
struct Measured {
    of_tree: usize,
    others: usize,
}

impl Write for Measured {
    fn put(&mut self, bytes: &[u8]) {
        self.others += bytes.len();
    }

    fn put_shared(&mut self, value: &Value) {
        self.of_tree += value.len();
    }

    fn put_counted(&mut self, value: &Value) {
        self.others += value.len();
    }
}

/// An encoded child list must count towards the memory use of each reply that contains it, even if replies share it.
/// Unlike node data, which the tree holds anyway, the list stays in memory only for the replies.
#[test]
fn long_list_does_not_count_as_data_of_the_tree() {
    let mut bench = Bench::new(Settings::default());
    for number in 0..100 {
        bench.run(&create(&format!("/{number}"), CreateMode::Persistent));
    }
    let mut listing = Listing::new(10_000);
    while !listing.update(&bench.tree.node("/").unwrap()) {}
    let mut measured = Measured::default();
    listing.encode(&mut measured);
    assert_eq!((measured.of_tree, measured.others), (0, listing.bytes()));
}

/// Reading a child list finishes even if the list changes faster than it is read.
#[test]
fn list_is_completed_under_constant_changes() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/p", CreateMode::Persistent));
    for number in 0..20_000 {
        bench.run(&create(&format!("/p/{number}"), CreateMode::Persistent));
    }
    let mut listing = Listing::new(10_000);
    let mut portions = 0;
    while !listing.update(&bench.tree.node("/p").unwrap()) {
        portions += 1;
        for number in (portions..20_000).step_by(1000) {
            bench.run(&delete(&format!("/p/{number}")));
        }
        assert!(portions < 900);
    }
}

/// The data changes in parts of the list that have already been read, and so does an ACL.
#[test]
fn detailed_list_shows_one_state_despite_changes_while_it_is_read() {
    let mut bench = Bench::new(Settings::default());
    bench.run(&create("/p", CreateMode::Persistent));
    for number in 0..10_000 {
        bench.run(&create(&format!("/p/{number}"), CreateMode::Persistent));
    }
    let detail = ListDetail {
        filter: ListFilter::Persistent,
        with_stat: true,
        with_data: true,
    };
    let large = [7; 9000];
    let (mut listing, mut portions) = (Listing::new(10_000), 0);
    while !listing.update_with(&bench.tree.node("/p").unwrap(), detail, &[]) {
        let (path, data) = (format!("/p/{portions}").into(), Some(&large[..portions * 3001 % 9000]));
        bench.run(&Request::SetData {
            path,
            data,
            version: -1,
        });
        portions += 1;
    }
    assert!(portions > 2, "{portions}");
    let (mut listed, mut stats, mut data) = (Vec::new(), Vec::new(), Vec::new());
    listing.encode(&mut listed);
    listing.encode_stats(&mut stats);
    listing.encode_data(&mut data);
    let [mut listed, mut stats, mut data] = [&listed, &stats, &data].map(|bytes| Reader::new(bytes));
    assert_eq!(listing.count(), 10_000);
    for _ in 0..10_000 {
        let node = bench
            .tree
            .node(&format!("/p/{}", listed.required_string("name").unwrap()))
            .unwrap();
        assert_eq!(Stat::decode(&mut stats).unwrap(), node.stat());
        assert_eq!(data.buffer("data").unwrap(), node.data().as_option());
    }
    assert!(listed.is_at_end() && stats.is_at_end() && data.is_at_end() && !listing.is_denied());
    let acl = RequestedAcl::List(AclList::new(alloc::vec![Acl::new(Perms::WRITE, "world", "anyone")]));
    bench.run(&Request::SetAcl {
        path: "/p/5000".into(),
        acl,
        version: -1,
    });
    while !listing.update_with(&bench.tree.node("/p").unwrap(), detail, &[]) {}
    assert!(listing.is_denied());
}
