//! Tests recovery after the newest log file was deleted.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use zebu_proto::{Epoch, Zxid};
use zebu_store::sim_disk::{Fault, SimDisk};
use zebu_store::{DirEntry, Disk, DiskFile, DiskLock, EpochFile, Sections, Store, StoreError, StoreOptions};

use crate::support::{recover, txn, write_log, write_snapshot};

fn open(disk: &SimDisk) -> Store {
    Store::open(Arc::new(disk.clone()), StoreOptions::new("/zebu")).unwrap()
}

/// Returns a disk whose only log file has been deleted. Before the deletion, the server had accepted epoch 1 and
/// flushed transaction 1.
fn without_log() -> SimDisk {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    write_snapshot(&store, 0, 3, Sections::default());
    store.write_epoch(EpochFile::Accepted, Epoch(1)).unwrap();
    let mut log = store.log_writer(Zxid(0));
    log.append(Zxid(1), &txn(1, 10)).unwrap();
    log.flush().unwrap();
    let path = PathBuf::from("/zebu/version-2/log.1");
    disk.remove(&path).unwrap();
    disk.sync_dir(path.parent().unwrap()).unwrap();
    drop((log, store));
    disk
}

#[test]
fn a_server_does_not_start_without_its_newest_log_file() {
    let disk = without_log();
    assert!(matches!(recover(&open(&disk)), Err(StoreError::MissingLog { .. })));
}

/// `dataDir` and `dataLogDir` are on different disks.
fn apart(log_dir: &str) -> StoreOptions {
    StoreOptions {
        log_dir: log_dir.into(),
        ..StoreOptions::new("/zebu")
    }
}

/// Recovery must notice that the log is missing even if the whole log directory is empty, as when its disk is not
/// mounted.
#[test]
fn a_server_does_not_start_without_the_disk_of_its_log() {
    let disk = SimDisk::new(1);
    let open = |log_dir| Store::open(Arc::new(disk.clone()), apart(log_dir)).unwrap();
    let store = open("/logs");
    write_snapshot(&store, 0, 3, Sections::default());
    write_log(&store, 0, 1..=5);
    drop(store);
    let error = recover(&open("/empty")).unwrap_err();
    assert!(matches!(error, StoreError::MissingLog { .. }), "{error}");
    let error = error.to_string();
    assert!(error.starts_with("/empty/version-2/log.1 is missing"), "{error}");
    assert!(
        error.contains("/zebu/version-2/zebu.expected names it"),
        "the note is beside the snapshots: {error}"
    );
    assert_eq!(recover(&open("/logs")).unwrap().1.last_zxid, Zxid(5));

    // The operator moves the log to another directory.
    let log = disk.contents(Path::new("/logs/version-2/log.1")).unwrap();
    disk.damage(Path::new("/moved/version-2/log.1"), |bytes| *bytes = log);
    assert_eq!(recover(&open("/moved")).unwrap().1.last_zxid, Zxid(5));

    // The server can start without the log once a snapshot covers every logged transaction.
    write_snapshot(&open("/logs"), 5, 3, Sections::default());
    assert_eq!(recover(&open("/empty")).unwrap().1.last_zxid, Zxid(5));
}

#[test]
fn markers_of_earlier_releases_are_read_and_renamed_and_overrule_stale_ones() {
    let path = |name: &str| Path::new("/zebu/version-2").join(name);
    let is_missed = |disk: &SimDisk| {
        let checked = Store::check_start(Arc::new(disk.clone()), StoreOptions::new("/zebu"));
        let is_missed = matches!(recover(&open(disk)), Err(StoreError::MissingLog { .. }));
        assert_eq!(checked.is_err(), is_missed);
        assert!(
            disk.entries(Path::new("/zebu/version-2"))
                .unwrap()
                .iter()
                .all(|entry| !entry.name.ends_with("-log"))
        );
        is_missed
    };
    let disk = without_log();
    for name in ["zebu.expected", "zebu.newest"] {
        disk.rename(&path(name), &path(&format!("{name}-log"))).unwrap();
    }
    assert!(is_missed(&disk));
    assert_eq!(disk.contents(&path("zebu.newest")).unwrap(), b"log.1");
    // After a downgrade, the earlier release has given up `log.9`.
    write_log(&open(&disk), 0, [1]);
    disk.rename(&path("zebu.expected"), &path("zebu.expected-log")).unwrap();
    let stale = disk.create(&path("zebu.expected")).unwrap();
    stale.write_at(b"log.9\nacceptedEpoch=1\n", 0).unwrap();
    assert!(!is_missed(&disk));
}

#[test]
fn the_note_about_flush_marks_is_only_the_name_of_the_log_file() {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    write_log(&store, 0x1f, [0x20]);
    store.write_epoch(EpochFile::Current, Epoch(1)).unwrap();
    let note = disk.contents(Path::new("/zebu/version-2/zebu.newest")).unwrap();
    assert_eq!(note, b"log.20");
}

/// Recovery must not report a log file as missing if it never held a complete record. Early versions of zebu delete
/// such files without updating the `zebu.expected` marker.
#[test]
fn a_log_file_without_a_flushed_transaction_is_not_required() {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    write_snapshot(&store, 0, 3, Sections::default());
    let mut log = store.log_writer(Zxid(0));
    log.append(Zxid(1), &txn(1, 10)).unwrap();
    drop((log, store));
    assert_eq!(disk.contents(Path::new("/zebu/version-2/log.1")), None);
    recover(&open(&disk)).unwrap();
}

/// If only the snapshot disk is full, logging continues on the log disk.
#[test]
fn a_full_snapshot_disk_does_not_stop_the_log() {
    let mut survived = 0;
    for operation in 0.. {
        let disk = SimDisk::new(1);
        let store = Store::open(Arc::new(disk.clone()), apart("/logs")).unwrap();
        write_snapshot(&store, 0, 3, Sections::default());
        let mut log = store.log_writer(Zxid(0));
        disk.fail_at(disk.operations() + operation, Fault::Full);
        let written = log.append(Zxid(1), &txn(1, 10)).and_then(|()| log.flush());
        if !disk.has_failed() {
            break;
        }
        if written.is_ok() {
            survived += 1;
            drop((log, store));
            let store = Store::open(Arc::new(disk.clone()), apart("/logs")).unwrap();
            assert_eq!(recover(&store).unwrap().1.last_zxid, Zxid(1));
        }
    }
    assert!(survived >= 3, "the note is created, written and synced: {survived}");
}

/// A missing log file is not an error if a Java server has changed `acceptedEpoch` since zebu last ran. The leader of
/// the new epoch may have told the Java server to truncate its log, which can delete whole files.
#[test]
fn a_log_file_removed_by_a_java_server_is_not_required_in_later_epochs() {
    let disk = without_log();
    disk.damage(Path::new("/zebu/version-2/acceptedEpoch"), |text| *text = b"2".to_vec());
    let store = open(&disk);
    recover(&store).unwrap();
    store.write_epoch(EpochFile::Accepted, Epoch(3)).unwrap();
    recover(&store).unwrap();
}

/// Zebu accepts a new leader's epoch and stops. A Java server then runs in the same directory, and deletes the log file
/// when that leader tells it to truncate. Recovery must not report the file as missing.
#[test]
fn a_log_file_removed_in_an_epoch_accepted_before_is_not_required() {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    write_snapshot(&store, 0, 3, Sections::default());
    let mut log = store.log_writer(Zxid(0));
    log.append(Zxid(1), &txn(1, 10)).unwrap();
    log.flush().unwrap();
    store.write_epoch(EpochFile::Accepted, Epoch(2)).unwrap();
    drop((log, store));
    disk.remove(Path::new("/zebu/version-2/log.1")).unwrap();
    recover(&open(&disk)).unwrap();
}

/// An operator has put back older files with their epochs, and accepts the loss. That raises the epoch again.
#[test]
fn a_marker_from_a_later_epoch_ends_with_the_history_that_it_describes() {
    let disk = without_log();
    let store = open(&disk);
    store.write_epoch(EpochFile::Accepted, Epoch(0)).unwrap();
    let mut writer = store.snapshot_writer(Zxid(0)).unwrap();
    writer.write(&crate::support::snapshot_body(0, 1)).unwrap();
    writer
        .install_with(Sections::default(), zebu_store::Replaced::Kept)
        .unwrap();
    store.write_epoch(EpochFile::Accepted, Epoch(1)).unwrap();
    drop(store);
    recover(&open(&disk)).unwrap();
}

#[test]
fn a_standalone_server_starts_without_a_readable_epoch() {
    let disk = without_log();
    disk.damage(Path::new("/zebu/version-2/acceptedEpoch"), |text| *text = b"x".to_vec());
    let store = open(&disk);
    recover(&store).unwrap();
    let mut log = store.log_writer(Zxid(0));
    log.append(Zxid(1), &txn(1, 10)).unwrap();
    log.flush().unwrap();
}

/// The snapshot at transaction 3 is complete after `snapshot_after` transactions, and the log ends with `last`.
#[test]
fn a_log_file_is_required_if_it_continues_after_the_newest_snapshot() {
    for (snapshot_after, last, has_new_epoch) in
        [(3, 3, false), (3, 3, true), (3, 4, false), (5, 5, false), (5, 5, true)]
    {
        let disk = SimDisk::new(1);
        let store = open(&disk);
        let mut log = store.log_writer(Zxid(0));
        for zxid in 1..=last {
            log.append(Zxid(zxid), &txn(zxid, 10)).unwrap();
            log.flush().unwrap();
            if zxid == snapshot_after {
                write_snapshot(&store, 3, 3, Sections::default());
            }
        }
        drop((log, store));
        disk.restart();
        if has_new_epoch {
            let store = open(&disk);
            let _log = store.log_writer(recover(&store).unwrap().1.last_zxid);
            store.write_epoch(EpochFile::Accepted, Epoch(2)).unwrap();
            store.write_epoch(EpochFile::Current, Epoch(2)).unwrap();
        }
        disk.remove(Path::new("/zebu/version-2/log.1")).unwrap();
        match recover(&open(&disk)) {
            Ok((_, recovered)) => assert_eq!(recovered.last_zxid, Zxid(last)),
            Err(error) => assert!(last > 3 && matches!(error, StoreError::MissingLog { .. }), "{error}"),
        }
    }
}

#[test]
fn a_write_to_a_new_log_file_waits_for_at_most_three_syncs() {
    let syncs = Arc::new(AtomicU32::new(0));
    let store = Store::open(Arc::new(Counting(SimDisk::new(1), syncs.clone())), apart("/logs")).unwrap();
    let mut log = store.log_writer(Zxid(0));
    let write = |zxid| {
        syncs.store(0, Ordering::Relaxed);
        if zxid == 4 {
            log.roll().unwrap();
        }
        log.append(Zxid(zxid), &txn(zxid, 10)).unwrap();
        log.flush().unwrap();
        syncs.load(Ordering::Relaxed)
    };
    assert_eq!((1..=6).map(write).collect::<Vec<_>>(), [3, 3, 1, 3, 3, 1]);
}

/// A disk or file that counts its syncs.
#[derive(Debug)]
struct Counting<T>(T, Arc<AtomicU32>);

impl Disk for Counting<SimDisk> {
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(Counting(self.0.open(path)?, self.1.clone())))
    }

    fn open_writable(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(Counting(self.0.open_writable(path)?, self.1.clone())))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(Counting(self.0.create(path)?, self.1.clone())))
    }

    fn entries(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.entries(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir_all(path)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.0.lock(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.sync_dir(dir)
    }
}

impl DiskFile for Counting<Box<dyn DiskFile>> {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync_all()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.sync_all()
    }
}
