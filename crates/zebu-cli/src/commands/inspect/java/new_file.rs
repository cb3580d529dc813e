//! A file that gets its final name only when it is complete.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use zebu_store::{Disk as _, RealDisk};

/// Prefix of the file's temporary name. Servers ignore files with this prefix, and a zebu server deletes them at
/// startup.
const TEMPORARY_PREFIX: &str = "zebu-tmp.";

/// A file that is being written. It is deleted unless `finish` is called, so that nobody mistakes a partial log for a
/// complete one.
#[derive(Debug)]
pub(super) struct NewFile {
    path: PathBuf,
    temporary: PathBuf,
    file: BufWriter<File>,
}

impl NewFile {
    /// Creates a file in the same directory as `original`. Its final name will be the original name with `ending`
    /// appended.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub(super) fn beside(original: &Path, ending: &str) -> io::Result<Self> {
        let path = with_ending(original, ending);
        let mut name = std::ffi::OsString::from(TEMPORARY_PREFIX);
        name.push(path.file_name().unwrap_or_default());
        let temporary = path.with_file_name(name);
        let file = BufWriter::new(File::create(&temporary)?);
        Ok(Self { path, temporary, file })
    }

    /// Makes the file durable, and gives it its final name. Replaces any existing file with this name.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.file.flush()?;
        self.file.get_ref().sync_all()?;
        fs::rename(&self.temporary, &self.path)?;
        sync_directory_of(&self.path)
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // Ignore errors from deleting the temporary file. After `finish`, it no longer exists.
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Syncs the directory that contains a file, so that the file's name survives a crash. Does nothing on file systems
/// that cannot sync directories. That is acceptable, because the file's contents are synced separately.
fn sync_directory_of(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    RealDisk.sync_dir(directory.unwrap_or(Path::new(".")))
}

/// Returns `path` with `ending` appended.
pub(super) fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// This test needs a directory that cannot be synced. It uses `/proc/self/fd`, because `fsync` fails there.
    #[test]
    fn copy_on_a_file_system_that_cannot_sync_directories_is_complete() {
        let directory = Path::new("/proc/self/fd");
        assert!(File::open(directory).unwrap().sync_all().is_err());
        sync_directory_of(&directory.join("log.1.fixed")).unwrap();
    }
}
