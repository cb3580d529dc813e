//! Tests when a Java server has made `zebu.refilling` obsolete without a change of the epoch.

use std::sync::Arc;

use zebu_proto::Epoch;
use zebu_store::{EpochFile, Store, StoreOptions};

use crate::support::{Bench, install_snapshot, recover, write_log};

/// The last transaction in the leader's tree, in epoch 5.
const TREE: i64 = (5 << 32) + 7;

/// Returns the directory of a server that was interrupted after the leader's tree and two more transactions.
fn interrupted(epoch_before: u32) -> Bench {
    let bench = Bench::without_snapshot();
    let store = bench.open();
    store.write_epoch(EpochFile::Current, Epoch(epoch_before)).unwrap();
    store.set_refilling(Some(Epoch(5))).unwrap();
    install_snapshot(&store, TREE, 3).unwrap();
    write_log(&store, TREE, TREE + 1..=TREE + 2);
    bench
}

fn is_trusted(bench: &Bench) -> bool {
    let options = StoreOptions {
        is_member: true,
        ..Bench::options()
    };
    let store = Store::open(Arc::new(bench.disk.clone()), options).unwrap();
    let is_trusted = recover(&store).unwrap().1.trustworthy;
    assert_eq!(store.awaits_refill(), !is_trusted);
    assert_eq!(bench.exists("zebu.refilling"), !is_trusted);
    is_trusted
}

#[test]
fn marker_is_obsolete_when_java_has_written_the_epoch() {
    for epoch_before in [0, 5] {
        let bench = interrupted(epoch_before);
        assert!(!is_trusted(&bench));
        bench.put_log(TREE + 3..=TREE + 4);
        assert!(!is_trusted(&bench), "the Java server was interrupted too");
        bench.put("currentEpoch", b"5");
        assert!(is_trusted(&bench));
    }
}

#[test]
fn marker_of_an_earlier_version_is_obsolete_when_java_has_continued_the_log() {
    let bench = interrupted(0);
    bench.put("zebu.refilling", b"5");
    bench.put("currentEpoch", b"5");
    assert!(!is_trusted(&bench));
    bench.put_log(TREE + 3..=TREE + 4);
    assert!(is_trusted(&bench));
}

#[test]
fn finished_copy_leaves_an_ordinary_epoch_file() {
    let bench = interrupted(0);
    bench.open().set_refilling(None).unwrap();
    assert_eq!(bench.disk.contents(&Bench::path("currentEpoch")).unwrap(), b"5");
    assert!(is_trusted(&bench));
}

/// Some images create `initialize` at every start.
#[test]
fn marker_outlasts_the_file_initialize() {
    let bench = interrupted(0);
    bench.disk.damage("/zebu/initialize".as_ref(), |_| {});
    assert!(!is_trusted(&bench));
}
