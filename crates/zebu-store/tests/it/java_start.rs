//! Tests that zebu and Java ZooKeeper recover the same state from a data directory after a crash. An operator may
//! switch from one to the other at any restart.

use std::path::Path;
use std::sync::Arc;

use zebu_proto::{Epoch, Zxid};
use zebu_store::sim_disk::java::{self, Refusal, ServerState};
use zebu_store::sim_disk::{Fault, SimDisk, Tear};
use zebu_store::{Compression, Disk as _, EpochFile, Epochs, Sections, Store, StoreError, StoreOptions};

use crate::support::{Seen, install_snapshot, recover, snapshot_body, txn, write_snapshot};

const EPOCH: i64 = 1 << 32;

/// Simulates a Java server starting up with the directories in `options`. Returns its state and all the data it loaded.
fn java_start(disk: &SimDisk, options: &StoreOptions) -> Result<(Seen, ServerState), Refusal> {
    let mut seen = Seen::default();
    let state = java::start(disk, options, &mut seen)?;
    Ok((seen, state))
}

/// Creates a follower in epoch 2. Its history contains transactions 1 to 10 of epoch 1 and 1 to 30 of epoch 2, with
/// snapshots in between. It has just accepted epoch 7 from a new leader.
fn follower(seed: u64, options: &StoreOptions) -> (SimDisk, Store) {
    let disk = SimDisk::new(seed);
    disk.set_tear(Tear::Prefix);
    let store = Store::open(Arc::new(disk.clone()), options.clone()).unwrap();
    write_snapshot(&store, 0, 3, Sections::default());
    append(&store, Zxid(0), &[(1, 1..=10)]).unwrap();
    write_snapshot(&store, EPOCH + 10, 3, Sections::default());
    append(&store, Zxid(EPOCH + 10), &[(2, 1..=20)]).unwrap();
    write_snapshot(&store, 2 * EPOCH + 20, 3, Sections::default());
    append(&store, Zxid(2 * EPOCH + 20), &[(2, 21..=30)]).unwrap();
    store.write_epoch(EpochFile::Accepted, Epoch(7)).unwrap();
    (disk, store)
}

/// Appends a leader's history as a learner does: each epoch is saved before its first transaction is logged.
fn append(store: &Store, after: Zxid, parts: &[(u32, std::ops::RangeInclusive<i64>)]) -> Result<(), StoreError> {
    let mut writer = store.log_writer(after);
    for (epoch, counters) in parts {
        if store.read_epoch(EpochFile::Current)? < Some(Epoch(*epoch)) {
            store.write_epoch(EpochFile::Current, Epoch(*epoch))?;
        }
        for counter in counters.clone() {
            let zxid = i64::from(*epoch) * EPOCH + counter;
            writer.append(Zxid(zxid), &txn(zxid, 700))?;
            if counter % 4 == 0 {
                writer.flush()?;
            }
        }
        writer.roll()?;
    }
    Ok(())
}

/// An operation that a learner performs on its disk.
struct DiskWork {
    name: &'static str,
    run: fn(&Store) -> Result<(), StoreError>,
    /// Returns whether a recovered state is acceptable. The test interrupts `run` at different points, and every
    /// resulting state must pass this check.
    is_valid: fn(ServerState) -> bool,
}

fn disk_works() -> Vec<DiskWork> {
    const OLD: Zxid = Zxid(2 * EPOCH + 30);
    fn has_state(state: ServerState, last: Zxid, current: u32) -> bool {
        state.last == last && state.current == Epoch(current)
    }
    vec![
        DiskWork {
            name: "a leader's tree, newer than everything here",
            run: |store| install_snapshot(store, 5 * EPOCH + 4, 3),
            is_valid: |state| has_state(state, OLD, 2) || has_state(state, Zxid(5 * EPOCH + 4), 5),
        },
        DiskWork {
            name: "a leader's tree for a server whose epoch has no transactions",
            run: |store| {
                store.write_epoch(EpochFile::Current, Epoch(4))?;
                install_snapshot(store, 5 * EPOCH + 4, 3)
            },
            is_valid: |state| {
                has_state(state, OLD, 2) || has_state(state, OLD, 4) || has_state(state, Zxid(5 * EPOCH + 4), 5)
            },
        },
        DiskWork {
            name: "a leader's tree that ends before the history here",
            run: |store| install_snapshot(store, 2 * EPOCH + 12, 3),
            is_valid: |state| state.last >= Zxid(2 * EPOCH + 12) && state.last <= OLD && state.current == Epoch(2),
        },
        DiskWork {
            name: "a truncation",
            run: |store| store.truncate_log(Zxid(2 * EPOCH + 12)).map(|_| ()),
            is_valid: |state| state.last >= Zxid(2 * EPOCH + 12) && state.last <= OLD && state.current == Epoch(2),
        },
        DiskWork {
            name: "a history of several epochs",
            run: |store| append(store, OLD, &[(3, 1..=9), (6, 1..=9)]),
            // After a crash, `currentEpoch` must equal the last transaction's epoch, unless the learner had just saved
            // the next epoch and not yet logged anything in it. Even then, `currentEpoch` must be lower than the new
            // leader's epoch, 7.
            is_valid: |state| {
                let epoch = state.last.epoch();
                let has_begun = epoch == state.current;
                let is_at_end = [OLD, Zxid(3 * EPOCH + 9)].contains(&state.last) && state.current <= Epoch(6);
                has_begun || is_at_end
            },
        },
        DiskWork {
            name: "snapshots and purging",
            run: |store| {
                let mut writer = store.snapshot_writer(OLD)?;
                writer.write(&snapshot_body(OLD.0, 3))?;
                writer.finish(Sections::default())?;
                store.purge(1).map(|_| ())
            },
            is_valid: |state| has_state(state, OLD, 2),
        },
    ]
}

fn layouts() -> Vec<StoreOptions> {
    let plain = StoreOptions {
        prealloc_bytes: 8 << 10,
        ..StoreOptions::new("/zebu")
    };
    let apart = StoreOptions {
        log_dir: "/logs".into(),
        compression: Compression::Gz,
        ..plain.clone()
    };
    vec![plain, apart]
}

#[test]
fn java_zookeeper_and_zebu_recover_the_same_state_after_a_crash() {
    for options in layouts() {
        for DiskWork { name, run, is_valid } in disk_works() {
            let mut ended = false;
            for fail_in in 0.. {
                // Depending on the seed, all, some or none of the unsynced data survives.
                for seed in zebu_seeds::seeds(20) {
                    let (disk, store) = follower(seed, &options);
                    disk.fail_at(disk.operations() + fail_in, Fault::Crash);
                    ended = run(&store).is_ok() && !disk.has_crashed();
                    drop(store);
                    if ended {
                        disk.kill()
                    } else {
                        disk.restart()
                    }
                    let context = || format!("{name}: crash at operation {fail_in}, seed {seed}");
                    let java = java_start(&disk, &options);
                    let (java_seen, java) = java.unwrap_or_else(|error| panic!("{}: {error:?}", context()));
                    let store = Store::open(Arc::new(disk.clone()), options.clone()).unwrap();
                    let (seen, recovered) = recover(&store).unwrap_or_else(|error| panic!("{}: {error}", context()));
                    assert_eq!(java_seen, seen, "{}", context());
                    let Epochs { current, .. } = store.load_epochs(recovered.last_zxid).unwrap();
                    let last = recovered.last_zxid;
                    assert_eq!(java, ServerState { last, current }, "{}", context());
                    assert!(is_valid(java), "{}: {java:?}", context());
                }
                if ended {
                    break;
                }
            }
            assert!(ended);
        }
    }
}

/// A crash can leave a complete snapshot under a temporary file name. Java ZooKeeper loads such a snapshot at the next
/// startup, so zebu must load it too.
#[test]
fn a_complete_snapshot_loads_under_every_name_that_java_reads() {
    for ending in ["tmp", "zebu-tmp", "zebu-install"] {
        let options = &layouts()[0];
        let (disk, store) = follower(0, options);
        let newer = 5 * EPOCH + 4;
        write_snapshot(&store, newer, 3, Sections::default());
        let path = Path::new("/zebu/version-2").join(format!("snapshot.{newer:x}"));
        disk.rename(&path, &path.with_added_extension(ending)).unwrap();
        // Imitate a Java server that starts from this snapshot and logs more transactions.
        append(&store, Zxid(newer), &[(5, 5..=9)]).unwrap();
        let (_, java) = java_start(&disk, options).unwrap();
        assert_eq!(java.last, Zxid(5 * EPOCH + 9));
        drop(store);
        let store = Store::open(Arc::new(disk.clone()), options.clone()).unwrap();
        let (seen, recovered) = recover(&store).unwrap();
        assert_eq!(seen.zxids(), (newer + 1..=newer + 5).collect::<Vec<_>>(), "{ending}");
        assert_eq!(
            recovered.snapshot.unwrap().path,
            path,
            "the snapshot has its final name"
        );
    }
}

/// An early version of zebu (on-disk format 1) saved a leader's snapshot, but was interrupted before it had deleted the
/// older snapshots and logs. If no server has used the directory since, recovery must finish deleting them.
#[test]
fn an_installation_of_format_1_is_completed_if_no_server_continued_from_it() {
    for newer in [5 * EPOCH + 4, 2 * EPOCH + 30] {
        let options = &layouts()[0];
        let (disk, store) = follower(0, options);
        write_snapshot(&store, newer, 3, Sections::default());
        let path = Path::new("/zebu/version-2").join(format!("snapshot.{newer:x}"));
        disk.rename(&path, &path.with_added_extension("zebu-install")).unwrap();
        drop(store);
        let store = Store::open(Arc::new(disk.clone()), options.clone()).unwrap();
        let (_, recovered) = recover(&store).unwrap();
        assert_eq!(recovered.last_zxid, Zxid(newer));
        assert_eq!(store.logs().unwrap(), []);
        assert_eq!(store.snapshots().unwrap().len(), 1);
    }
}

#[test]
fn incomplete_snapshots_are_removed_and_never_loaded() {
    let options = &layouts()[0];
    let (disk, store) = follower(0, options);
    drop(store);
    let half = &snapshot_body(9 * EPOCH, 5)[..100];
    let names = [
        "snapshot.900000000.tmp",
        "snapshot.900000000.zebu-tmp",
        "zebu-tmp.snapshot.900000000",
        "log.200000001.zebu-tmp",
        "currentEpoch.zebu-tmp",
    ];
    for name in names {
        disk.damage(&Path::new("/zebu/version-2").join(name), |bytes| {
            bytes.extend_from_slice(half)
        });
    }
    let store = Store::open(Arc::new(disk.clone()), options.clone()).unwrap();
    let (_, recovered) = recover(&store).unwrap();
    assert_eq!(recovered.last_zxid, Zxid(2 * EPOCH + 30));
    for name in names {
        assert_eq!(disk.contents(&Path::new("/zebu/version-2").join(name)), None, "{name}");
    }
}
