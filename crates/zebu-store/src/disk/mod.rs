//! The disk operations that the store needs: positioned reads and writes, directories, renames and syncs.

pub(crate) mod read_only;
mod real;

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::Path;

pub use real::RealDisk;

/// Sector size in bytes. A disk writes each sector entirely or not at all.
pub const SECTOR_BYTES: u64 = 512;

/// A real disk, or a simulated one with fault injection.
///
/// A file's contents are durable only once the file is synced ([`DiskFile::sync_data`], [`DiskFile::sync_all`]).
/// Creating, renaming or removing a file is durable only once its directory is synced ([`Disk::sync_dir`]).
pub trait Disk: Debug + Send + Sync {
    /// Opens an existing file for reading.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if the file does not exist, or any other error from the operating system.
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// Same as [`Disk::open`].
    fn open_writable(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a marker to overwrite it in place. Returns `None` if it must be replaced instead, as when a backup has a hard
    /// link to it.
    fn open_unshared(&self, _path: &Path) -> Option<Box<dyn DiskFile>> {
        None
    }

    /// Creates a file and opens it for reading and writing. The file must not exist.
    ///
    /// # Errors
    /// [`io::ErrorKind::AlreadyExists`] if the file exists, or any other error from the operating system.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Lists the files and directories in `dir`, sorted by name.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if `dir` does not exist, or any other error from the operating system.
    fn entries(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;

    /// Returns whether a file or directory exists at `path`.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// Returns what tells the file or directory at `path` from its copies, or `None` if that cannot be found out.
    fn file_id(&self, _path: &Path) -> Option<FileId> {
        None
    }

    /// Creates a directory and its missing parents, without any permission for other users. Does nothing if the directory
    /// exists.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file. Replaces the target if it exists.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable, if the file system supports syncing directories.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Locks the file at `path`, creating it if necessary. The lock is held until the returned value is dropped or the
    /// process exits.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if another process, or another store in this process, holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;

    /// Advises the operating system to evict a file from the page cache. This is only an optimization, so errors are
    /// ignored.
    fn evict(&self, _path: &Path) {}
}

/// An open file. Offsets are in bytes from the start of the file.
#[allow(
    clippy::len_without_is_empty,
    reason = "a file's length is fallible, and no caller needs `is_empty`"
)]
pub trait DiskFile: Debug + Send {
    /// Length in bytes.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn len(&self) -> io::Result<u64>;

    /// Reads into `buffer`, starting at `offset`, and returns the number of bytes read. The read may be short, but
    /// returns 0 only at the end of the file.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all of `bytes` at `offset`.
    ///
    /// # Errors
    /// Any error from the operating system. Some of the bytes may have been written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Sets the file's length to `len`: truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes the file's contents and length durable.
    ///
    /// # Errors
    /// Any error from the operating system. Never retry: after a failed sync the contents on disk are unknown, and a
    /// second sync may succeed without writing them.
    fn sync_data(&self) -> io::Result<()>;

    /// Makes the file's contents and all its metadata durable.
    ///
    /// # Errors
    /// Same as [`DiskFile::sync_data`].
    fn sync_all(&self) -> io::Result<()>;

    /// Advises the operating system to fetch these bytes from the device at the next read, and not to read ahead.
    fn evict(&self, _bytes: Range<u64>) {}
}

/// What stays the same when a file is renamed or its volume is mounted elsewhere, and changes when it is copied.
#[derive(Clone, Copy, Debug)]
pub struct FileId {
    /// The inode number.
    pub inode: u64,
    /// When the file was created, or 0 if the file system does not say.
    pub birth_ns: u64,
}

impl FileId {
    /// Prefers the birth time: inode numbers are reused, and some file systems make up new ones at each mount.
    pub(crate) const fn is_same(self, other: Self) -> bool {
        match self.birth_ns == 0 || other.birth_ns == 0 {
            true => self.inode == other.inode,
            false => self.birth_ns == other.birth_ns,
        }
    }
}

/// A lock that is released on drop.
pub trait DiskLock: Debug + Send + Sync {
    /// Returns whether the lock excludes other processes. False if the file system does not support locks.
    fn is_exclusive(&self) -> bool {
        true
    }
}

/// Returns whether an operation failed because the disk has run out of space or inodes, or the current user's quota is
/// exhausted.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// A directory entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// File name without its directory.
    pub name: String,
    /// Length in bytes, or 0 for a directory.
    pub len: u64,
    /// Whether the entry is a directory.
    pub is_dir: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exceeded_quota_is_a_full_disk() {
        assert!(is_out_of_space(&io::ErrorKind::QuotaExceeded.into()));
        assert!(is_out_of_space(&io::ErrorKind::StorageFull.into()));
        assert!(!is_out_of_space(&io::ErrorKind::PermissionDenied.into()));
    }
}
