//! A server can start even if files in its directory belong to another user, for example because it was once started as
//! root.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use zebu_proto::Zxid;
use zebu_store::sim_disk::SimDisk;
use zebu_store::{DirEntry, Disk, DiskFile, DiskLock, Store};

use crate::support::{Bench, open, options, recover, write_log, write_snapshot};

/// A simulated disk on which some files are read-only but can still be replaced.
#[derive(Debug)]
struct Protected {
    disk: SimDisk,
    files: Mutex<BTreeSet<PathBuf>>,
}

impl Disk for Protected {
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open(path)
    }

    fn open_writable(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        if self.files.lock().unwrap().contains(path) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.disk.open_writable(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.disk.create(path)
    }

    fn entries(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.entries(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.files.lock().unwrap().remove(to);
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }
}

#[test]
fn log_files_that_cannot_be_written_are_replaced() {
    for removed_bytes in [0, 50] {
        let bench = Bench::new();
        write_log(&bench.open(), 0, 1..=5);
        bench.put_log(6..=9);
        bench.change("log.6", |bytes| bytes.truncate(bytes.len() - removed_bytes));
        let last = if removed_bytes == 0 { 9 } else { 8 };
        let disk = Protected {
            disk: bench.disk.clone(),
            files: Mutex::new([Bench::path("log.1"), Bench::path("log.6")].into()),
        };
        let store = Store::open(Arc::new(disk), Bench::options()).unwrap();
        assert_eq!(recover(&store).unwrap().0.zxids(), (1..=last).collect::<Vec<_>>());
        assert_eq!(store.truncate_log(Zxid(3)).unwrap(), Zxid(3));
        assert_eq!(recover(&store).unwrap().0.zxids(), [1, 2, 3]);
    }
}

/// This test is meaningful only when run as a non-root user.
#[test]
fn files_of_another_user_do_not_prevent_a_start() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let store = open(&options);
    write_snapshot(&store, 0, 3, zebu_store::Sections::default());
    write_log(&store, 0, 1..=5);
    drop(store);
    for entry in std::fs::read_dir(dir.path().join("version-2")).unwrap() {
        std::fs::set_permissions(entry.unwrap().path(), PermissionsExt::from_mode(0o444)).unwrap();
    }
    let store = open(&options);
    assert_eq!(recover(&store).unwrap().1.last_zxid, Zxid(5));
    write_log(&store, 5, 6..=9);
    drop(store);
    assert_eq!(recover(&open(&options)).unwrap().1.last_zxid, Zxid(9));
}
