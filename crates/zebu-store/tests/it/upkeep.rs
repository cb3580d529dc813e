//! Tests epoch files, `myid`, purging and truncation.

use zebu_proto::{Epoch, Sid, Zxid};
use zebu_store::sim_disk::Fault;
use zebu_store::{EpochFile, Epochs, Sections, StoreError};

use crate::support::{Bench, install_snapshot, recover, txn, write_snapshot};

const EPOCH: i64 = 1 << 32;

fn epochs(accepted: u32, current: u32) -> Epochs {
    Epochs {
        accepted: Epoch(accepted),
        current: Epoch(current),
    }
}

#[test]
fn missing_epoch_files_are_derived_from_the_data() {
    let bench = Bench::new();
    assert_eq!(bench.open().load_epochs(Zxid(3 * EPOCH + 5)).unwrap(), epochs(3, 3));
    let number = |name| bench.disk.contents(&Bench::path(name)).unwrap();
    assert_eq!(number("currentEpoch"), b"3");
    assert_eq!(number("acceptedEpoch"), b"3");
}

#[test]
fn epochs_written_by_zebu_and_by_java_are_read() {
    let bench = Bench::new();
    let store = bench.open();
    assert_eq!(store.read_epoch(EpochFile::Current).unwrap(), None);
    store.write_epoch(EpochFile::Accepted, Epoch(12)).unwrap();
    store.write_epoch(EpochFile::Current, Epoch(11)).unwrap();
    assert_eq!(store.load_epochs(Zxid(11 * EPOCH)).unwrap(), epochs(12, 11));
    bench.put("currentEpoch", b"7\n");
    assert_eq!(store.read_epoch(EpochFile::Current).unwrap(), Some(Epoch(7)));
    bench.put("currentEpoch", b"seven");
    let error = store.read_epoch(EpochFile::Current).unwrap_err();
    assert!(matches!(error, StoreError::NotANumber { .. }), "{error}");
}

/// With `db.autocreate=false`, a Java server with no data writes -1 to both epoch files. Zebu must be able to start in
/// that directory, even if the Java server was interrupted while receiving its first snapshot from a leader.
#[test]
fn java_member_that_never_had_data_is_accepted() {
    let bench = Bench::without_snapshot();
    let store = bench.open();
    bench.put("currentEpoch", b"-1");
    bench.put("acceptedEpoch", b"-1");
    assert_eq!(store.load_epochs(Zxid(0)).unwrap(), epochs(0, 0));
    bench.put("acceptedEpoch", b"2");
    bench.put(&format!("snapshot.{:x}", 2 * EPOCH + 5), &[0; 100]);
    assert_eq!(recover(&store).unwrap().1.last_zxid, Zxid(0));
    assert_eq!(store.load_epochs(Zxid(0)).unwrap(), epochs(2, 0));
    bench.put("currentEpoch", b"-2");
    assert!(matches!(store.load_epochs(Zxid(0)), Err(StoreError::NotANumber { .. })));
}

#[test]
fn contradicting_epochs_are_refused() {
    let bench = Bench::new();
    let store = bench.open();
    bench.put("currentEpoch", b"2");
    bench.put("acceptedEpoch", b"1");
    let error = store.load_epochs(Zxid(2 * EPOCH + 1)).unwrap_err().to_string();
    assert!(
        error.contains("acceptedEpoch: epoch 1, but currentEpoch has epoch 2"),
        "{error}"
    );
    bench.put("acceptedEpoch", b"2");
    let error = store.load_epochs(Zxid(3 * EPOCH + 1)).unwrap_err().to_string();
    assert!(
        error.contains("acceptedEpoch: epoch 2, but the log has epoch 3"),
        "{error}"
    );
}

/// A Java server crashes while catching up with the leader of epoch 7. It has logged transactions up to epoch 5, but
/// `currentEpoch` still says 2. At startup, zebu must raise the current epoch to 5 to match the log, and not to 7.
#[test]
fn the_current_epoch_follows_later_data() {
    for announced in [None, Some(b"7")] {
        let bench = Bench::new();
        let store = bench.open();
        bench.put("acceptedEpoch", b"7");
        bench.put("currentEpoch", b"2");
        if let Some(epoch) = announced {
            bench.put("currentEpoch.tmp", epoch);
        }
        assert_eq!(store.load_epochs(Zxid(5 * EPOCH + 1)).unwrap(), epochs(7, 5));
        assert_eq!(store.read_epoch(EpochFile::Current).unwrap(), Some(Epoch(5)));
        assert!(!bench.exists("currentEpoch.tmp"));
    }
}

#[test]
fn an_outdated_epoch_announcement_is_removed() {
    let bench = Bench::new();
    let store = bench.open();
    bench.put("acceptedEpoch", b"7");
    bench.put("currentEpoch", b"2");
    bench.put("currentEpoch.tmp", b"7");
    assert_eq!(store.load_epochs(Zxid(2 * EPOCH + 9)).unwrap(), epochs(7, 2));
    assert!(!bench.exists("currentEpoch.tmp"));
}

#[test]
fn the_server_id_is_the_first_line() {
    let bench = Bench::new();
    let store = bench.open();
    assert_eq!(store.read_myid().unwrap(), None);
    for (text, sid) in [
        ("3", Some(3)),
        (" 17 \nx", Some(17)),
        ("\n3", None),
        ("x", None),
        ("", None),
    ] {
        bench
            .disk
            .damage("/zebu/myid".as_ref(), |bytes| *bytes = text.as_bytes().to_vec());
        assert_eq!(store.read_myid().ok(), sid.map(|sid| Some(Sid(sid))), "{text:?}");
    }
}

/// Creates four log files of ten transactions each, with a snapshot in the middle of each.
fn many() -> Bench {
    let bench = Bench::new();
    for start in [1, 11, 21, 31] {
        bench.put_log(start..start + 10);
        write_snapshot(&bench.open(), start + 4, 3, Sections::default());
    }
    bench
}

fn names(bench: &Bench) -> Vec<String> {
    let store = bench.open();
    let logs = store.logs().unwrap().into_iter().map(|log| log.path);
    let snapshots = store.snapshots().unwrap().into_iter().map(|snapshot| snapshot.path);
    logs.chain(snapshots)
        .map(|path| path.file_name().unwrap().to_str().unwrap().into())
        .collect()
}

#[test]
fn purging_keeps_the_newest_snapshots_and_the_log_that_the_oldest_needs() {
    let bench = many();
    let purged = bench.open().purge(2).unwrap();
    assert_eq!(purged.paths.len(), 5);
    assert!(purged.bytes > 2000);
    assert_eq!(names(&bench), ["log.15", "log.1f", "snapshot.23", "snapshot.19"]);
    assert_eq!(bench.recover().unwrap().1.last_zxid, Zxid(40));
    // The oldest remaining snapshot is sufficient for recovery.
    bench.change("snapshot.23", |bytes| bytes[40] ^= 1);
    assert_eq!(bench.recover().unwrap().1.last_zxid, Zxid(40));
    assert_eq!(bench.open().purge(3).unwrap().paths.len(), 0);
}

#[test]
fn purging_counts_only_undamaged_snapshots() {
    let bench = many();
    bench.change("snapshot.23", |bytes| bytes[40] ^= 1);
    bench.change("snapshot.f", |bytes| bytes.truncate(100));
    bench.open().purge(2).unwrap();
    assert_eq!(
        names(&bench),
        [
            "log.1",
            "log.b",
            "log.15",
            "log.1f",
            "snapshot.23",
            "snapshot.19",
            "snapshot.f",
            "snapshot.5"
        ]
    );
    bench.change("snapshot.19", |bytes| bytes[40] ^= 1);
    assert_eq!(bench.open().purge(4).unwrap().paths.len(), 0);
}

#[test]
fn truncation_to_any_transaction_is_exact() {
    for to in 0..=40 {
        let bench = many();
        let store = bench.open();
        assert_eq!(store.truncate_log(Zxid(to)).unwrap(), Zxid(to));
        let (seen, recovered) = recover(&store).unwrap();
        assert_eq!(recovered.last_zxid, Zxid(to));
        assert!(recovered.snapshot.unwrap().zxid <= Zxid(to));
        assert!(seen.txns.iter().all(|(zxid, body)| *body == txn(zxid.0, 100)));
        // New transactions can be appended after the truncation point.
        let mut writer = store.log_writer(Zxid(to));
        writer.append(Zxid(to + 1), &txn(to + 1, 3)).unwrap();
        writer.flush().unwrap();
        drop(writer);
        assert_eq!(recover(&store).unwrap().0.txns.pop().unwrap().1, txn(to + 1, 3));
    }
}

#[test]
fn a_tail_is_cut_only_behind_the_newest_snapshot_and_at_a_logged_transaction() {
    for (last, is_cut) in [
        (20, false),
        (34, false),
        (35, true),
        (37, true),
        (40, true),
        (41, false),
    ] {
        let store = many().open();
        assert_eq!(store.cut_tail(Zxid(last)).unwrap(), is_cut, "{last}");
        assert_eq!(
            recover(&store).unwrap().1.last_zxid,
            Zxid(if is_cut { last } else { 40 })
        );
    }
    let bench = Bench::new();
    bench.put_log([1, 2, 3, EPOCH + 1]);
    bench.put_log([EPOCH + 2]);
    assert!(!bench.open().cut_tail(Zxid(4)).unwrap());
    assert!(bench.open().cut_tail(Zxid(3)).unwrap());
    assert_eq!(bench.recover().unwrap().0.zxids(), [1, 2, 3]);
}

#[test]
fn a_tail_behind_a_missing_log_file_is_not_cut() {
    let bench = Bench::new();
    bench.put_log(1..=10);
    bench.put_log(21..=30);
    assert!(bench.open().cut_tail(Zxid(25)).unwrap_err().damaged_file().is_some());
    assert!(!bench.open().cut_tail(Zxid(15)).unwrap());
    assert_eq!(names(&bench), ["log.1", "log.15", "snapshot.0"]);
}

#[test]
fn truncation_to_a_missing_transaction_leaves_no_later_ones() {
    let bench = Bench::new();
    bench.put_log([1, 2, 3, EPOCH + 1, EPOCH + 2]);
    bench.put_log([2 * EPOCH + 1]);
    assert_eq!(bench.open().truncate_log(Zxid(EPOCH)).unwrap(), Zxid(3));
    assert_eq!(bench.recover().unwrap().0.zxids(), [1, 2, 3]);
    let bench = Bench::new();
    bench.put_log([EPOCH + 1, EPOCH + 2]);
    assert_eq!(bench.open().truncate_log(Zxid(EPOCH)).unwrap(), Zxid(0));
    assert!(bench.recover().unwrap().0.txns.is_empty());
}

#[test]
fn truncation_removes_snapshots_with_later_transactions() {
    let bench = Bench::new();
    bench.put_log(1..=10);
    let sections = Sections {
        digest: None,
        last_zxid: Some(Zxid(8)),
    };
    write_snapshot(&bench.open(), 4, 3, sections);
    bench.open().truncate_log(Zxid(6)).unwrap();
    assert_eq!(names(&bench), ["log.1", "snapshot.0"]);
}

#[test]
fn truncation_without_an_earlier_snapshot_changes_nothing() {
    let bench = many();
    let store = bench.open();
    store.purge(1).unwrap();
    let before = names_of(&store);
    let error = store.truncate_log(Zxid(20)).unwrap_err();
    assert!(matches!(error, StoreError::TruncateImpossible { .. }), "{error}");
    assert_eq!(names_of(&store), before);
}

/// Regression test. A power failure interrupted the installation of a leader's snapshot, leaving both that snapshot and
/// the older log on disk. A later truncation deleted the snapshot, which held the only copy of some acknowledged
/// transactions.
#[test]
fn truncation_keeps_transactions_that_only_a_later_snapshot_has() {
    for has_new_log in [false, true] {
        let bench = Bench::new();
        bench.put_log(1..=10);
        write_snapshot(&bench.open(), 20, 3, Sections::default());
        if has_new_log {
            bench.put_log(21..=25);
        }
        let store = bench.open();
        let before = (names_of(&store), recover(&store).unwrap().1.last_zxid);
        let error = store.truncate_log(Zxid(15)).unwrap_err();
        assert!(matches!(error, StoreError::TruncateImpossible { .. }), "{error}");
        assert_eq!((names_of(&store), recover(&store).unwrap().1.last_zxid), before);
        // Truncating to zxid 10 succeeds, because the log holds all transactions up to that point.
        assert_eq!(store.truncate_log(Zxid(10)).unwrap(), Zxid(10));
    }
}

fn names_of(store: &zebu_store::Store) -> (usize, usize) {
    (store.logs().unwrap().len(), store.snapshots().unwrap().len())
}

/// Installs a leader's snapshot repeatedly, cutting the power at a different disk operation each time. Recovery must
/// find either the new snapshot or the old data. If it finds the old data, transactions after the snapshot's zxid may
/// already have been removed.
#[test]
fn installing_a_leaders_state_is_atomic() {
    // The local log ends at zxid 40, so try one snapshot before that zxid and one after it. A leader's snapshot can be
    // older than the local log if the leader never received this server's latest transactions.
    for zxid in [12, 2 * EPOCH + 3] {
        let mut has_ended = false;
        for fail_in in 0.. {
            let bench = many();
            let store = bench.open();
            let before = contents(&store);
            let operation = bench.disk.operations() + fail_in;
            bench.disk.fail_at(operation, Fault::Crash);
            let result = install_snapshot(&store, zxid, 3);
            has_ended = result.is_ok() && !bench.disk.has_crashed();
            drop(store);
            bench.disk.restart();
            let after = contents(&bench.open());
            if has_ended {
                assert_eq!(names(&bench), [format!("snapshot.{zxid:x}")]);
                break;
            }
            let (last, lowest) = (after.0.0, zxid.min(before.0.0));
            assert!(
                last == zxid || (lowest..=before.0.0).contains(&last),
                "crash at operation {fail_in}: {last:x} of {:?}",
                names(&bench)
            );
        }
        assert!(has_ended);
    }
}

fn contents(store: &zebu_store::Store) -> (Zxid, Vec<i64>) {
    let (seen, recovered) = recover(store).unwrap();
    (recovered.last_zxid, seen.zxids())
}

/// Reads the log up to the last flush while the writer is in the middle of a batch.
#[test]
fn flushed_transactions_are_readable_while_the_writer_is_in_use() {
    let bench = Bench::new();
    let store = bench.open();
    let mut writer = store.log_writer(Zxid(0));
    for zxid in 1..=5 {
        writer.append(Zxid(zxid), &txn(zxid, 100)).unwrap();
    }
    writer.flush().unwrap();
    bench.change("log.1", |bytes| {
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
        bytes[end - 41..end + 20].fill(0x77);
    });
    let mut log = store.log_between(Zxid(2), Zxid(5)).unwrap();
    let mut zxids = Vec::new();
    while let Some(record) = log.next().unwrap() {
        zxids.push(record.zxid.0);
    }
    assert_eq!(zxids, [3, 4, 5]);
}

#[test]
fn the_log_can_be_read_from_any_transaction() {
    let bench = many();
    let store = bench.open();
    for base in 0..=40 {
        let mut log = store.log_after(Zxid(base)).unwrap();
        let mut zxid = base;
        while let Some(record) = log.next().unwrap() {
            zxid += 1;
            assert_eq!((record.zxid, record.body), (Zxid(zxid), &txn(zxid, 100)[..]));
        }
        assert_eq!(zxid, 40);
        assert_eq!(log.last_zxid(), Some(Zxid(40)));
        for last in base..=40 {
            let mut log = store.log_between(Zxid(base), Zxid(last)).unwrap();
            let mut zxid = base;
            while let Some(record) = log.next().unwrap() {
                zxid += 1;
                assert_eq!(record.zxid, Zxid(zxid));
            }
            assert_eq!(zxid, last);
        }
    }
}
