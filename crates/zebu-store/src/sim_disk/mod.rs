//! An in-memory disk that simulates the faults of real disks. It supports only one process.
//!
//! The disk keeps two versions of every file: the current contents, which programs read, and the durable contents,
//! which remain after a power failure. A sync makes the current contents durable. Durable data is never corrupted
//! unless a test calls [`SimDisk::damage`].
//!
//! In a crash, each unsynced sector may or may not survive. Likewise, a file creation, rename or removal may be undone
//! if the directory has not been synced since.
//!
//! Faults are chosen from a seed, so the same seed and the same calls always produce the same faults and file contents.

pub mod java;
mod random;
mod state;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use self::random::Random;
use self::state::State;
use crate::{DirEntry, Disk, DiskFile, DiskLock};

/// Sector size in bytes. A sector is written entirely or not at all.
pub use crate::disk::SECTOR_BYTES;

/// A simulated disk. All clones refer to the same disk, which outlives the server using it.
#[derive(Clone, Debug)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

/// A fault injected into an operation that modifies the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The power fails during the operation, which may be partly complete. Every later call fails until
    /// [`SimDisk::restart`].
    Crash,
    /// The operation fails with an I/O error. A failed write may have written part of its data. A failed sync persists
    /// an arbitrary subset of the data and drops the rest. As on Linux, retrying the sync reports success, but does not
    /// write the dropped data.
    Error,
    /// The operation fails because the disk is full, and changes nothing.
    Full,
}

/// Which unsynced writes can survive a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tear {
    /// Any subset of the sectors can survive, because the operating system writes pages back in any order.
    #[default]
    Sectors,
    /// Sectors reach the disk in the order in which they were written. A crash keeps the first N sectors, for a random
    /// N.
    Prefix,
}

impl SimDisk {
    /// Creates an empty disk whose faults depend on `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            state: Arc::new(Mutex::new(State::new(seed))),
        }
    }

    /// Returns another disk with the same contents, locks and future faults.
    #[must_use]
    pub fn fork(&self) -> Self {
        let state = Arc::new(Mutex::new(self.state().clone()));
        Self { state }
    }

    /// Sets which unsynced writes can survive a crash.
    pub fn set_tear(&self, tear: Tear) {
        self.state().tear = tear;
    }

    /// Gives all files this birth time. After a change, they look like copies. Without one, they have no ids.
    pub fn set_birth(&self, birth_ns: u64) {
        self.state().birth_ns = Some(birth_ns);
    }

    /// Schedules `fault` for the disk operation with the given index. For example, pass the current value of
    /// [`SimDisk::operations`] to make the next write or sync fail.
    pub fn fail_at(&self, operation: u64, fault: Fault) {
        self.state().planned = Some((operation, fault));
    }

    /// Limits the total size of all files. A write that exceeds the limit fails as on a full disk.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity = bytes;
    }

    /// Number of operations so far that changed or synced the disk.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Returns whether a planned [`Fault::Crash`] has occurred and [`SimDisk::restart`] has not been called since.
    #[must_use]
    pub fn has_crashed(&self) -> bool {
        self.state().crashed
    }

    /// Returns whether an operation has failed with an I/O error or because the disk was full. Only operations since
    /// the last [`SimDisk::restart`] or [`SimDisk::kill`] count.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.state().failed
    }

    /// Bytes in all writes so far.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.state().written_bytes
    }

    /// Total size of all files.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.state().used_bytes()
    }

    /// Simulates a restart after a power failure, first cutting the power if it is still on. Some unsynced changes
    /// survive, locks are released, and open files become invalid.
    pub fn restart(&self) {
        self.state().restart();
    }

    /// Simulates killing the process. No data is lost, but locks are released and open files become invalid.
    pub fn kill(&self) {
        self.state().kill();
    }

    /// Returns the current contents of a file, or `None` if the file does not exist.
    #[must_use]
    pub fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        self.state().contents(path).map(<[u8]>::to_vec)
    }

    /// Edits a file directly, for example to corrupt it. The edit is durable at once, and is not counted as a disk
    /// operation. Creates the file and its directory if they are missing.
    pub fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        self.state().damage(path, change);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, state: &State, inode: u64) -> Box<dyn DiskFile> {
        Box::new(SimFile {
            disk: self.clone(),
            inode,
            life: state.life,
        })
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let state = self.state();
        state.alive(state.life)?;
        let inode = state.lookup(path)?;
        Ok(self.file(&state, inode))
    }

    fn open_writable(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.state();
        let inode = state.create(path)?;
        Ok(self.file(&state, inode))
    }

    fn entries(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.state().entries(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.state().exists(path)
    }

    fn file_id(&self, _: &Path) -> Option<crate::FileId> {
        let birth_ns = self.state().birth_ns?;
        Some(crate::FileId { inode: 0, birth_ns })
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.state().create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.state().rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.state().remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.state().sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let mut state = self.state();
        state.lock(path)?;
        Ok(Box::new(SimLock {
            disk: self.clone(),
            path: path.into(),
            life: state.life,
        }))
    }
}

/// An open file. It becomes invalid at the next restart.
#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    inode: u64,
    life: u64,
}

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        let state = self.disk.state();
        state.alive(self.life)?;
        Ok(state.data(self.inode).len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let state = self.disk.state();
        state.alive(self.life)?;
        let data = state.data(self.inode);
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(data.len());
        let count = buffer.len().min(data.len() - start);
        buffer[..count].copy_from_slice(&data[start..][..count]);
        Ok(count)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.alive(self.life)?;
        state.write(self.inode, bytes, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.alive(self.life)?;
        state.set_len(self.inode, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        state.alive(self.life)?;
        state.sync(self.inode)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }
}

/// A lock. The next restart releases it.
#[derive(Debug)]
struct SimLock {
    disk: SimDisk,
    path: PathBuf,
    life: u64,
}

impl DiskLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.disk.state();
        if state.life == self.life {
            state.unlock(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(seed: u64) -> (SimDisk, PathBuf) {
        let disk = SimDisk::new(seed);
        let dir = PathBuf::from("/data");
        disk.create_dir_all(&dir).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        (disk, dir.join("file"))
    }

    #[test]
    fn synced_data_survives_a_crash_and_unsynced_data_may_not() {
        let mut lost = 0;
        for seed in 0..50 {
            let (disk, path) = disk(seed);
            let file = disk.create(&path).unwrap();
            file.write_at(b"kept", 0).unwrap();
            file.sync_all().unwrap();
            disk.sync_dir(path.parent().unwrap()).unwrap();
            file.write_at(b"lost", 4).unwrap();
            disk.restart();
            let bytes = disk.contents(&path).unwrap();
            assert!(bytes.starts_with(b"kept"), "seed {seed}");
            lost += u64::from(bytes != b"keptlost");
            assert!(file.len().is_err());
        }
        assert!((5..45).contains(&lost), "{lost}");
    }

    #[test]
    fn a_file_name_is_durable_only_after_its_directory_was_synced() {
        let mut found = 0;
        for seed in 0..50 {
            let (disk, path) = disk(seed);
            disk.create(&path).unwrap().sync_all().unwrap();
            disk.restart();
            found += u64::from(disk.exists(&path).unwrap());
        }
        assert!((5..45).contains(&found), "{found}");
    }

    #[test]
    fn killing_a_process_only_closes_its_files_and_releases_its_locks() {
        let (disk, path) = disk(1);
        let file = disk.create(&path).unwrap();
        file.write_at(b"x", 0).unwrap();
        let _lock = disk.lock(&path.with_extension("lock")).unwrap();
        disk.kill();
        assert_eq!(disk.contents(&path).unwrap(), b"x");
        assert!(file.write_at(b"y", 0).is_err());
        assert!(disk.lock(&path.with_extension("lock")).is_ok());
    }

    #[test]
    fn a_successful_sync_does_not_write_what_a_failed_one_dropped() {
        let mut lost = 0;
        for seed in 0..50 {
            let (disk, path) = disk(seed);
            let file = disk.create(&path).unwrap();
            disk.sync_dir(path.parent().unwrap()).unwrap();
            file.write_at(b"x", 0).unwrap();
            disk.fail_at(disk.operations(), Fault::Error);
            file.sync_data().unwrap_err();
            file.sync_data().unwrap();
            disk.restart();
            lost += u64::from(disk.contents(&path).unwrap() != b"x");
        }
        assert!((5..45).contains(&lost), "{lost}");
    }

    #[test]
    fn writing_to_a_sector_also_writes_its_earlier_unsynced_bytes() {
        for seed in 0..50 {
            let (disk, path) = disk(seed);
            let file = disk.create(&path).unwrap();
            disk.sync_dir(path.parent().unwrap()).unwrap();
            file.write_at(b"given up, ", 0).unwrap();
            disk.fail_at(disk.operations(), Fault::Error);
            file.sync_data().unwrap_err();
            file.write_at(b"written again", 10).unwrap();
            file.sync_data().unwrap();
            disk.restart();
            assert_eq!(disk.contents(&path).unwrap(), b"given up, written again", "seed {seed}");
        }
    }

    #[test]
    fn a_full_disk_refuses_to_grow_a_file() {
        let (disk, path) = disk(1);
        disk.set_capacity(Some(10));
        let file = disk.create(&path).unwrap();
        file.write_at(b"0123456789", 0).unwrap();
        let error = file.write_at(b"x", 10).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(file.set_len(11).unwrap_err().kind(), io::ErrorKind::StorageFull);
        file.write_at(b"y", 3).unwrap();
    }
}
