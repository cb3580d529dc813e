//! Injects a fault at each disk operation, and checks that recovery finds every acknowledged transaction and never
//! returns a partial transaction.

use std::path::Path;
use std::sync::Arc;

use zebu_proto::{Epoch, Zxid};
use zebu_seeds::seeds;
use zebu_store::sim_disk::{Fault, SimDisk, Tear};
use zebu_store::{Compression, Disk as _, EpochFile, Epochs, Sections, Store, StoreError, StoreOptions};

use crate::support::{Dice, install_snapshot, recover, snapshot_body, txn, write_log};

const DIR: &str = "/zebu";

fn options() -> StoreOptions {
    StoreOptions {
        prealloc_bytes: 16 << 10,
        log_size_limit_bytes: 40 << 10,
        ..StoreOptions::new(DIR)
    }
}

/// The data that the store has reported as durable so far, across all restarts of the server.
#[derive(Debug, Default)]
struct Promised {
    flushed: i64,
    appended: i64,
    snapshot: i64,
    accepted: u32,
    current: u32,
}

/// Returns a transaction's record. The contents depend only on the zxid, so the test can check any recovered record
/// without knowing which server run wrote it.
fn body(zxid: i64) -> Vec<u8> {
    txn(zxid, Dice::new(zxid.cast_unsigned()).below(1500))
}

/// Simulates one server run: opens the store, checks the recovered state, and processes `batches` batches of
/// transactions. Stops at the first failed operation.
fn run_server(disk: &SimDisk, promised: &mut Promised, dice: &mut Dice, batches: usize) -> Result<(), StoreError> {
    let compression = [Compression::None, Compression::Gz, Compression::Snappy][dice.below(3)];
    let options = StoreOptions {
        compression,
        prealloc_bytes: [0, 4 << 10, 16 << 10][dice.below(3)],
        ..options()
    };
    let store = Store::open(Arc::new(disk.clone()), options)?;
    let (seen, recovered) = recover(&store)?;
    let last = recovered.last_zxid.0;
    assert!(last >= promised.flushed, "lost: {last:#x} of {promised:x?}");
    assert!(last <= promised.appended, "never appended: {last:#x} of {promised:x?}");
    let base = recovered.snapshot.as_ref().map_or(0, |snapshot| snapshot.zxid.0);
    assert!(
        base >= promised.snapshot,
        "an older snapshot: {base:#x} of {promised:x?}"
    );
    assert!(recovered.damaged_snapshots.is_empty(), "{recovered:?}");
    let expected: Vec<_> = (base + 1..=last).map(|zxid| (Zxid(zxid), body(zxid))).collect();
    assert!(seen.txns == expected, "other transactions than were logged");
    // Require every recovered transaction to survive later crashes, even if it was never flushed. After recovery, a
    // real server may send these transactions to other servers, so it must not lose them.
    promised.flushed = last;
    promised.appended = last;
    let epochs = store.load_epochs(recovered.last_zxid)?;
    check_epochs(epochs, promised);
    if recovered.needs_snapshot {
        snapshot(&store, last, promised)?;
    }
    work(&store, promised, dice, batches)
}

fn check_epochs(found: Epochs, promised: &mut Promised) {
    assert!(found.accepted.0 >= promised.accepted, "{found:?} {promised:?}");
    assert!(found.current.0 >= promised.current, "{found:?} {promised:?}");
    promised.accepted = found.accepted.0;
    promised.current = found.current.0;
}

fn work(store: &Store, promised: &mut Promised, dice: &mut Dice, batches: usize) -> Result<(), StoreError> {
    let mut writer = store.log_writer(Zxid(promised.flushed));
    for _ in 0..batches {
        for _ in 0..=dice.below(20) {
            promised.appended += 1;
            writer.append(Zxid(promised.appended), &body(promised.appended))?;
        }
        writer.flush()?;
        promised.flushed = promised.appended;
        if dice.below(6) == 0 {
            writer.roll()?;
            snapshot(store, promised.flushed, promised)?;
        }
        if dice.below(10) == 0 {
            store.purge(2)?;
        }
        if dice.below(8) == 0 {
            let next = promised.accepted + 1;
            store.write_epoch(EpochFile::Accepted, Epoch(next))?;
            promised.accepted = next;
            store.write_epoch(EpochFile::Current, Epoch(next))?;
            promised.current = next;
        }
    }
    Ok(())
}

fn snapshot(store: &Store, zxid: i64, promised: &mut Promised) -> Result<(), StoreError> {
    let mut writer = store.snapshot_writer(Zxid(zxid))?;
    for piece in snapshot_body(zxid, 30).chunks(700) {
        writer.write(piece)?;
    }
    writer.finish(Sections {
        digest: None,
        last_zxid: Some(Zxid(zxid)),
    })?;
    promised.snapshot = zxid;
    Ok(())
}

#[test]
fn acknowledged_data_survives_a_power_failure_at_each_operation() {
    let whole = SimDisk::new(0);
    run_server(&whole, &mut Promised::default(), &mut Dice::new(7), 25).unwrap();
    let operations = whole.operations();
    assert!(operations > 100, "{operations}");
    for operation in 0..operations {
        for seed in seeds(20) {
            let disk = SimDisk::new(seed);
            disk.set_tear(if seed == 0 { Tear::Prefix } else { Tear::Sectors });
            disk.fail_at(operation, Fault::Crash);
            let mut promised = Promised::default();
            run_server(&disk, &mut promised, &mut Dice::new(7), 25).unwrap_err();
            assert!(disk.has_crashed());
            disk.restart();
            let after = run_server(&disk, &mut promised, &mut Dice::new(8), 1);
            after.unwrap_or_else(|error| panic!("operation {operation}, seed {seed}: {error}"));
        }
    }
}

/// Cloud disks limit the bytes per second, and zeros count too.
#[test]
fn large_batches_are_written_without_zeros() {
    let disk = SimDisk::new(0);
    let store = Store::open(
        Arc::new(disk.clone()),
        StoreOptions {
            prealloc_bytes: 4 << 20,
            ..StoreOptions::new(DIR)
        },
    )
    .unwrap();
    snapshot(&store, 0, &mut Promised::default()).unwrap();
    let mut writer = store.log_writer(Zxid::ZERO);
    let records =
        Vec::from_iter((1..=20).map(|zxid| (Zxid(zxid), txn(zxid, if zxid % 10 == 0 { 100 } else { 100_000 }))));
    for (zxid, body) in &records {
        writer.append(*zxid, body).unwrap();
        writer.flush().unwrap();
    }
    assert!(
        (1_800_000..2_400_000).contains(&disk.written_bytes()),
        "{}",
        disk.written_bytes()
    );
    drop((writer, store));
    disk.restart();
    let store = Store::open(Arc::new(disk), options()).unwrap();
    assert!(recover(&store).unwrap().0.txns == records);
}

/// After a small batch of records, the log writer zero-fills the space ahead using several short writes. No
/// acknowledged record may be lost, whichever of these writes fails.
#[test]
fn acknowledged_data_survives_a_fault_while_the_log_is_zeroed() {
    let open = |disk: &SimDisk| {
        let options = StoreOptions {
            prealloc_bytes: 100 << 10,
            ..StoreOptions::new(DIR)
        };
        Store::open(Arc::new(disk.clone()), options).unwrap()
    };
    // A new log file starts with 16 KiB of zero-filled space. The first record takes up most of that space, so one of
    // the three small records forces the writer to zero-fill the next chunk.
    let records = [(1, 15_600), (2, 300), (3, 300), (4, 300)].map(|(zxid, bytes)| (Zxid(zxid), txn(zxid, bytes)));
    for fault in [Fault::Crash, Fault::Error, Fault::Full] {
        for operation in 0.. {
            let disk = SimDisk::new(operation);
            disk.set_tear(Tear::Sectors);
            let store = open(&disk);
            snapshot(&store, 0, &mut Promised::default()).unwrap();
            let mut writer = store.log_writer(Zxid::ZERO);
            let mut log = |(zxid, body): &(Zxid, Vec<u8>)| writer.append(*zxid, body).and_then(|()| writer.flush());
            log(&records[0]).unwrap();
            disk.fail_at(disk.operations() + operation, fault);
            let flushed = 1 + records[1..].iter().take_while(|record| log(record).is_ok()).count();
            drop((writer, store));
            disk.restart();
            let (seen, _) = recover(&open(&disk)).unwrap();
            assert!(seen.txns.len() >= flushed, "{fault:?} at operation {operation}");
            assert!(records.starts_with(&seen.txns), "{fault:?} at operation {operation}");
            if flushed == records.len() {
                // Check the number of disk operations: a write and a sync for each of the three small records, plus
                // five writes to zero-fill the space after them, and two syncs for the markers of the new file.
                assert_eq!(operation, 3 * 2 + 5 + 2);
                break;
            }
        }
    }
}

#[test]
fn acknowledged_data_survives_repeated_faults_of_every_kind() {
    for seed in seeds(150) {
        let disk = SimDisk::new(seed);
        let mut dice = Dice::new(seed + 1_000_000);
        let mut promised = Promised::default();
        for life in 0..12 {
            let fault = [Fault::Crash, Fault::Crash, Fault::Error, Fault::Full][dice.below(4)];
            disk.fail_at(disk.operations() + dice.below(120) as u64, fault);
            let result = run_server(&disk, &mut promised, &mut dice, 30);
            if let Err(error) = &result {
                assert!(
                    matches!(error, StoreError::Io { .. }),
                    "seed {seed}, life {life}: {error}"
                );
            }
            if dice.below(2) == 0 && !disk.has_crashed() {
                disk.kill();
            } else {
                disk.restart();
            }
        }
        run_server(&disk, &mut promised, &mut dice, 1).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

/// A transaction history that is sometimes truncated and then extended with different transactions.
#[derive(Default)]
struct ChangingHistory {
    salts: Vec<usize>,
    flushed: usize,
}

fn zxid(count: usize) -> Zxid {
    Zxid(i64::try_from(count).unwrap())
}

fn run_with_truncations(
    disk: &SimDisk,
    history: &mut ChangingHistory,
    dice: &mut Dice,
    actions: usize,
) -> Result<(), StoreError> {
    let store = Store::open(Arc::new(disk.clone()), options())?;
    let (seen, recovered) = recover(&store)?;
    let last = usize::try_from(recovered.last_zxid.0).unwrap();
    assert!(
        (history.flushed..=history.salts.len()).contains(&last),
        "{last} of {}",
        history.flushed
    );
    for (zxid, body) in &seen.txns {
        let salt = history.salts[usize::try_from(zxid.0 - 1).unwrap()];
        assert!(*body == txn(zxid.0, salt), "{zxid} is of another history");
    }
    history.salts.truncate(last);
    history.flushed = last;
    if recovered.needs_snapshot {
        snapshot(&store, recovered.last_zxid.0, &mut Promised::default())?;
    }
    let mut writer = store.log_writer(recovered.last_zxid);
    for _ in 0..actions {
        match dice.below(8) {
            0 => {
                writer.roll()?;
                snapshot(&store, zxid(history.flushed).0, &mut Promised::default())?;
            }
            1 if history.flushed > 0 => {
                drop(writer);
                let to = history.flushed - dice.below(history.flushed.min(40));
                history.flushed = to;
                assert_eq!(store.truncate_log(zxid(to))?, zxid(to));
                history.salts.truncate(to);
                writer = store.log_writer(zxid(to));
            }
            _ => {
                for _ in 0..=dice.below(12) {
                    history.salts.push(dice.below(900));
                    let zxid = zxid(history.salts.len());
                    writer.append(zxid, &txn(zxid.0, history.salts[history.salts.len() - 1]))?;
                }
                writer.flush()?;
                history.flushed = history.salts.len();
            }
        }
    }
    Ok(())
}

#[test]
fn truncated_transactions_never_mix_with_the_new_history() {
    for seed in seeds(200) {
        let disk = SimDisk::new(seed);
        let mut dice = Dice::new(seed + 2_000_000);
        let mut history = ChangingHistory::default();
        for life in 0..12 {
            let fault = [Fault::Crash, Fault::Error, Fault::Error, Fault::Full][dice.below(4)];
            disk.fail_at(disk.operations() + dice.below(60) as u64, fault);
            match run_with_truncations(&disk, &mut history, &mut dice, 30) {
                Ok(()) | Err(StoreError::Io { .. }) => {}
                Err(error) => panic!("seed {seed}, life {life}: {error}"),
            }
            if dice.below(2) == 0 && !disk.has_crashed() {
                disk.kill();
            } else {
                disk.restart();
            }
        }
    }
}

/// The batch is larger than the writer's buffer, so it is written in several steps before the sync.
#[test]
fn a_power_failure_during_a_large_batch_leaves_a_valid_log() {
    let large = |zxid| txn(zxid, 200_000);
    let append = |disk: &SimDisk, flushed: &mut i64| {
        let store = Store::open(Arc::new(disk.clone()), options())?;
        let mut writer = store.log_writer(Zxid(0));
        for zxid in 1..=20 {
            writer.append(Zxid(zxid), &large(zxid))?;
            if zxid == 3 {
                writer.flush()?;
                *flushed = zxid;
            }
        }
        writer.flush()
    };
    let whole = SimDisk::new(0);
    append(&whole, &mut 0).unwrap();
    for operation in 0..whole.operations() {
        for seed in seeds(30) {
            let disk = SimDisk::new(seed);
            disk.fail_at(operation, Fault::Crash);
            let mut flushed = 0;
            append(&disk, &mut flushed).unwrap_err();
            disk.restart();
            let trusting = StoreOptions {
                trust_empty: true,
                ..options()
            };
            let store = Store::open(Arc::new(disk.clone()), trusting).unwrap();
            let (seen, recovered) = recover(&store).unwrap_or_else(|error| panic!("{operation}, {seed}: {error}"));
            assert_eq!(seen.zxids(), (1..=recovered.last_zxid.0).collect::<Vec<_>>());
            assert!(seen.txns.iter().all(|(zxid, body)| *body == large(zxid.0)));
            assert!(recovered.last_zxid.0 >= flushed, "{operation}, {seed}");
        }
    }
}

#[test]
fn a_failed_flush_is_final() {
    for fault in [Fault::Error, Fault::Full] {
        let disk = SimDisk::new(1);
        let store = Store::open(Arc::new(disk.clone()), options()).unwrap();
        let mut writer = store.log_writer(Zxid(0));
        writer.append(Zxid(1), &body(1)).unwrap();
        writer.flush().unwrap();
        writer.append(Zxid(2), &body(2)).unwrap();
        // The second flush of a file syncs both markers, then writes and syncs the log. Make that sync fail.
        disk.fail_at(disk.operations() + 3, fault);
        let first = writer.flush().unwrap_err().to_string();
        assert!(first.contains("/zebu/version-2/log.1"), "{first}");
        let operations = disk.operations();
        assert_eq!(writer.append(Zxid(3), &body(3)).unwrap_err().to_string(), first);
        assert_eq!(writer.flush().unwrap_err().to_string(), first);
        assert_eq!(writer.roll().unwrap_err().to_string(), first);
        assert_eq!(disk.operations(), operations, "a poisoned writer leaves the disk alone");
    }
}

/// Regression test: when syncing a new directory's parent failed, the sync was not retried at the next startup.
#[test]
fn a_directory_that_one_start_failed_to_sync_is_synced_by_the_next() {
    for seed in seeds(100) {
        let disk = SimDisk::new(seed);
        disk.fail_at(disk.operations() + 1, Fault::Error);
        Store::open(Arc::new(disk.clone()), options()).unwrap_err();
        disk.kill();
        let mut promised = Promised::default();
        run_server(&disk, &mut promised, &mut Dice::new(seed), 3).unwrap();
        disk.restart();
        run_server(&disk, &mut promised, &mut Dice::new(seed), 3).unwrap();
    }
}

#[test]
fn a_full_disk_stops_the_writer_without_losing_flushed_data() {
    let disk = SimDisk::new(1);
    disk.set_capacity(Some(100 << 10));
    let mut promised = Promised::default();
    let error = run_server(&disk, &mut promised, &mut Dice::new(3), 1000).unwrap_err();
    assert!(matches!(error, StoreError::Io { .. }), "{error}");
    disk.kill();
    disk.set_capacity(None);
    run_server(&disk, &mut promised, &mut Dice::new(3), 10).unwrap();
}

/// Creates a disk with three log files of thirty transactions each, and a snapshot before and after each file.
fn three_logs(seed: u64) -> SimDisk {
    let disk = SimDisk::new(seed);
    let store = Store::open(Arc::new(disk.clone()), options()).unwrap();
    let mut promised = Promised::default();
    snapshot(&store, 0, &mut promised).unwrap();
    for end in [30, 60, 90] {
        let mut writer = store.log_writer(Zxid(promised.flushed));
        for zxid in promised.flushed + 1..=end {
            writer.append(Zxid(zxid), &body(zxid)).unwrap();
        }
        writer.roll().unwrap();
        promised.flushed = end;
        snapshot(&store, end, &mut promised).unwrap();
    }
    disk
}

#[test]
fn a_power_failure_during_a_truncation_leaves_a_valid_log() {
    let to = 47;
    let truncate = |disk: &SimDisk| Store::open(Arc::new(disk.clone()), options())?.truncate_log(Zxid(to));
    let whole = three_logs(0);
    let start = whole.operations();
    whole.kill();
    assert_eq!(truncate(&whole).unwrap(), Zxid(to));
    for operation in start..whole.operations() {
        for seed in seeds(20) {
            let disk = three_logs(seed);
            disk.kill();
            disk.fail_at(operation, Fault::Crash);
            truncate(&disk).unwrap_err();
            disk.restart();
            let store = Store::open(Arc::new(disk.clone()), options()).unwrap();
            let (seen, recovered) = recover(&store).unwrap();
            let base = recovered.snapshot.unwrap().zxid.0;
            assert!(recovered.last_zxid.0 >= to, "operation {operation}, seed {seed}");
            assert_eq!(seen.zxids(), (base + 1..=recovered.last_zxid.0).collect::<Vec<_>>());
            // Truncating again finishes the interrupted truncation.
            assert_eq!(store.truncate_log(Zxid(to)).unwrap(), Zxid(to));
            let (_, recovered) = recover(&store).unwrap();
            assert_eq!(recovered.last_zxid, Zxid(to));
            assert!(recovered.snapshot.unwrap().zxid.0 <= to);
        }
    }
}

/// Regression test. If the sync after a log truncation failed, the next startup did not retry it. A later power failure
/// could then undo the truncation, leaving the log with both the removed transactions and their replacements.
#[test]
fn a_truncation_that_one_start_failed_to_sync_is_synced_by_the_next() {
    let to = 47;
    let other = |zxid| txn(zxid, 300);
    let truncate = |disk: &SimDisk| Store::open(Arc::new(disk.clone()), options())?.truncate_log(Zxid(to));
    let whole = three_logs(0);
    whole.kill();
    let start = whole.operations();
    truncate(&whole).unwrap();
    for operation in start..whole.operations() {
        for seed in seeds(40) {
            let context = format!("operation {operation}, seed {seed}");
            let disk = three_logs(seed);
            disk.kill();
            disk.fail_at(operation, Fault::Error);
            truncate(&disk).unwrap_err();
            disk.kill();
            let store = Store::open(Arc::new(disk.clone()), options()).unwrap();
            let (_, recovered) = recover(&store).unwrap();
            if recovered.last_zxid != Zxid(to) {
                assert_eq!(store.truncate_log(Zxid(to)).unwrap(), Zxid(to), "{context}");
            }
            let mut writer = store.log_writer(Zxid(to));
            for zxid in to + 1..=to + 3 {
                writer.append(Zxid(zxid), &other(zxid)).unwrap();
            }
            writer.flush().unwrap();
            disk.restart();
            let store = Store::open(Arc::new(disk), options()).unwrap();
            let (seen, recovered) = recover(&store).unwrap_or_else(|error| panic!("{context}: {error}"));
            assert_eq!(recovered.last_zxid, Zxid(to + 3), "{context}");
            let last = &seen.txns[seen.txns.len() - 3..];
            assert!(last.iter().all(|(zxid, body)| *body == other(zxid.0)), "{context}");
        }
    }
}

/// The old log must not be removed until the snapshot that replaces it is durable. This test puts them in separate
/// directories, where syncing the log's removal does not also make the snapshot durable.
#[test]
fn failed_installation_and_two_failed_recoveries_lose_no_history() {
    /// An upper bound on the number of disk operations that one recovery performs in this test.
    const RECOVERY_OPERATIONS: u64 = 10;
    let apart = StoreOptions {
        log_dir: "/logs".into(),
        ..options()
    };
    let open = |disk: &SimDisk| Store::open(Arc::new(disk.clone()), apart.clone());
    let (old, new) = (9, 40);
    let prepare = |seed| {
        let disk = SimDisk::new(seed);
        let store = open(&disk).unwrap();
        snapshot(&store, 0, &mut Promised::default()).unwrap();
        write_log(&store, 0, 1..=old);
        disk
    };
    // Simulates a process restart, and then runs `step` while injecting `fault` into one of its disk operations,
    // selected by the index `operation`. Returns whether `step` failed.
    let fails = |disk: &SimDisk, operation, fault, step: &dyn Fn(&Store) -> Result<(), StoreError>| {
        disk.kill();
        let store = open(disk).unwrap();
        disk.fail_at(disk.operations() + operation, fault);
        let result = step(&store);
        disk.fail_at(u64::MAX, fault);
        result.is_err()
    };
    let install = |store: &Store| install_snapshot(store, new, 3);
    let start = |store: &Store| recover(store).map(drop);
    // Inject three faults in a row: an I/O error while installing the snapshot, another I/O error during the next
    // startup, and a power failure during the startup after that. Try every combination of disk operations at which the
    // three faults can occur.
    let steps = (0..).take_while(|operation| fails(&prepare(0), *operation, Fault::Error, &install));
    let mut cases_with_three_faults = 0;
    for first in steps {
        for (second, third) in
            (0..RECOVERY_OPERATIONS).flat_map(|second| (0..RECOVERY_OPERATIONS).map(move |third| (second, third)))
        {
            for seed in seeds(12) {
                let context = format!("operations {first}, {second} and {third}, seed {seed}");
                let disk = prepare(seed);
                assert!(fails(&disk, first, Fault::Error, &install), "{context}");
                let has_error = fails(&disk, second, Fault::Error, &start);
                let has_crashed = fails(&disk, third, Fault::Crash, &start);
                let last_tried = RECOVERY_OPERATIONS - 1;
                let is_longer = has_error && second == last_tried || has_crashed && third == last_tried;
                assert!(!is_longer, "{context}: raise RECOVERY_OPERATIONS");
                cases_with_three_faults += u32::from(has_error && has_crashed);
                disk.restart();
                let (_, recovered) =
                    recover(&open(&disk).unwrap()).unwrap_or_else(|error| panic!("{context}: {error}"));
                let last = recovered.last_zxid.0;
                assert!(last == old || last == new, "{context}: {last}");
            }
        }
    }
    if zebu_seeds::is_long_form() {
        assert!(cases_with_three_faults > 0, "the faults must hit the recoveries");
    }
}

/// Before truncation deletes newer snapshots, it must sync the one that it keeps. That snapshot may have been written
/// by Java ZooKeeper, which does not sync its snapshots.
#[test]
fn a_truncation_syncs_its_base_snapshot_before_removing_later_ones() {
    for seed in seeds(100) {
        let disk = three_logs(seed);
        let path = Path::new("/zebu/version-2/snapshot.1e");
        let bytes = disk.contents(path).unwrap();
        disk.remove(path).unwrap();
        disk.create(path).unwrap().write_at(&bytes, 0).unwrap();
        disk.kill();
        let store = Store::open(Arc::new(disk.clone()), options()).unwrap();
        recover(&store).unwrap();
        store.truncate_log(Zxid(47)).unwrap();
        disk.restart();
        let store = Store::open(Arc::new(disk), options()).unwrap();
        let (_, recovered) = recover(&store).unwrap();
        assert_eq!(recovered.snapshot.unwrap().zxid, Zxid(30), "seed {seed}");
        assert_eq!(recovered.last_zxid, Zxid(47));
    }
}

/// The marker file `initialize` lets a server start a new database, so it must not reappear after a crash. Otherwise,
/// if the data were later deleted by accident, the server would vote with an empty database instead of waiting for a
/// leader's data.
#[test]
fn the_marker_of_a_new_server_does_not_return_after_a_power_failure() {
    for seed in seeds(100) {
        let disk = SimDisk::new(seed);
        let marker = Path::new("/zebu/initialize");
        disk.damage(marker, |_| {});
        let options = StoreOptions {
            auto_create_db: false,
            ..options()
        };
        let store = Store::open(Arc::new(disk.clone()), options).unwrap();
        assert!(recover(&store).unwrap().1.trustworthy);
        disk.restart();
        assert_eq!(disk.contents(marker), None, "seed {seed}");
    }
}
