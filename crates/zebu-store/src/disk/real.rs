//! The real disk.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::Path;

use rustix::io::Errno;

use super::{DirEntry, Disk, DiskFile, DiskLock};

/// This machine's file systems.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl RealDisk {
    /// Creates a directory for data that another user is going to own. Only the directory itself is closed to others,
    /// so that its owner can pass through the parents.
    ///
    /// # Errors
    /// Any error from the operating system.
    pub fn create_dir_to_give(self, dir: &Path) -> io::Result<()> {
        dir.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        self.create_dir_all(dir)
    }
}

#[derive(Debug)]
struct RealFile(File);

/// An advisory lock on an open file. The operating system releases it when the process exits, even after a crash.
#[derive(Debug)]
struct RealLock {
    _file: File,
    is_exclusive: bool,
}

impl DiskLock for RealLock {
    fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }
}

/// Returns whether `error` means that the file system cannot sync directories, as is the case for some network and
/// user-space file systems. Java ZooKeeper runs on them because it never syncs directories, so zebu accepts them too.
fn has_no_directory_sync(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    matches!(
        errno,
        Some(Errno::INVAL | Errno::BADF | Errno::OPNOTSUPP | Errno::NOSYS)
    )
}

/// Returns whether `error` means that the file system does not support locks, as with NFSv3 without its lock daemon.
fn has_no_locks(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    matches!(
        errno,
        Some(Errno::NOLCK | Errno::INVAL | Errno::OPNOTSUPP | Errno::NOSYS)
    )
}

/// Asks the kernel directly, because the standard library has no birth times with musl.
#[cfg(target_os = "linux")]
fn birth_ns(path: &Path) -> Option<u64> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
    let found = statx(CWD, path, AtFlags::empty(), StatxFlags::BTIME).ok()?;
    let birth = (found.stx_mask & StatxFlags::BTIME.bits() != 0).then_some(found.stx_btime)?;
    let seconds = u64::try_from(birth.tv_sec).ok()?;
    seconds.checked_mul(1_000_000_000)?.checked_add(birth.tv_nsec.into())
}

/// Copies on macOS can keep the birth time, so only the inode number counts there.
#[cfg(not(target_os = "linux"))]
const fn birth_ns(_: &Path) -> Option<u64> {
    None
}

impl Disk for RealDisk {
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(RealFile(File::open(path)?)))
    }

    fn open_writable(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    fn open_unshared(&self, path: &Path) -> Option<Box<dyn DiskFile>> {
        let found = path.symlink_metadata().ok()?;
        (found.is_file() && found.nlink() == 1).then(|| self.open_writable(path).ok())?
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    fn entries(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            // Skip names that are not UTF-8, because the store never creates them.
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            // Use `metadata` because it follows symbolic links: operators may move individual files to other disks and
            // leave links in their place. Skip files that have been removed since the directory was read.
            let metadata = match std::fs::metadata(entry.path()) {
                Ok(metadata) => metadata,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let is_dir = metadata.is_dir();
            let len = if is_dir { 0 } else { metadata.len() };
            entries.push(DirEntry { name, len, is_dir });
        }
        entries.sort();
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn file_id(&self, path: &Path) -> Option<super::FileId> {
        Some(super::FileId {
            inode: path.metadata().ok()?.ino(),
            birth_ns: birth_ns(path).unwrap_or(0),
        })
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        // The files hold every znode, whatever its ACL. The umask decides about the group, which a sidecar may need.
        std::fs::DirBuilder::new().recursive(true).mode(0o770).create(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match File::open(dir)?.sync_all() {
            Err(error) if has_no_directory_sync(&error) => Ok(()),
            result => result,
        }
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let file = match OpenOptions::new().create(true).truncate(false).write(true).open(path) {
            // The lock file belongs to another user, for example because the server was once run as root. Open it
            // read-only, which is enough to lock it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => File::open(path).map_err(|_| error)?,
            opened => opened?,
        };
        let is_exclusive = match file.try_lock() {
            Ok(()) => true,
            Err(TryLockError::WouldBlock) => return Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) if has_no_locks(&error) => false,
            Err(TryLockError::Error(error)) => return Err(error),
        };
        Ok(Box::new(RealLock {
            _file: file,
            is_exclusive,
        }))
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, path: &Path) {
        if let Ok(file) = File::open(path) {
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.0.read_at(buffer, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, bytes: std::ops::Range<u64>) {
        use rustix::fs::{Advice, fadvise};
        let _ = fadvise(&self.0, 0, None, Advice::Random);
        if let Some(len) = std::num::NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) {
            let _ = fadvise(&self.0, bytes.start, Some(len), Advice::DontNeed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_for_unsupported_operations_are_ignored() {
        let error = |errno: Errno| io::Error::from(errno);
        assert!(has_no_directory_sync(&error(Errno::INVAL)));
        assert!(has_no_locks(&error(Errno::NOLCK)));
        for errno in [Errno::IO, Errno::NOSPC, Errno::ACCESS, Errno::ROFS] {
            assert!(!has_no_directory_sync(&error(errno)), "{errno}");
            assert!(!has_no_locks(&error(errno)), "{errno}");
        }
    }

    /// The test uses `/proc/self/fd` because procfs does not support syncing directories.
    #[test]
    #[cfg(target_os = "linux")]
    fn syncing_a_directory_succeeds_where_the_file_system_has_no_sync() {
        assert!(File::open("/proc/self/fd").unwrap().sync_all().is_err());
        RealDisk.sync_dir(Path::new("/proc/self/fd")).unwrap();
    }
}
