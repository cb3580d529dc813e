//! Audit log files, rotated as in Java ZooKeeper's sample configuration.
//!
//! Source: the appender `RFAAUDIT` in `conf/logback.xml`.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use zebu_store::{Disk as _, RealDisk};

use super::queue;

const LOG_TARGET: &str = "zebu_server::audit::file";

/// Size in bytes at which the current file is renamed and a new one is started.
const FILE_BYTES_MAX: u64 = 10 << 20;
/// Number of old files to keep. Their names end with `.1` (newest) to `.10` (oldest).
const OLD_FILES_MAX: u32 = 10;

/// The current audit log file.
pub(super) struct AuditFile {
    path: PathBuf,
    file: File,
    /// File size in bytes at which the log is rotated.
    bytes_max: u64,
    /// Error from the last write, if it failed. The last line in the file may then be incomplete.
    error: Option<io::Error>,
}

impl AuditFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        if let Some(folder) = path.parent() {
            RealDisk.create_dir_all(folder)?;
        }
        Ok(Self {
            path: path.to_owned(),
            file: append_to(path)?,
            bytes_max: FILE_BYTES_MAX,
            error: None,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the error from the last write, if it failed.
    pub(super) const fn error(&self) -> Option<&io::Error> {
        self.error.as_ref()
    }

    /// Writes complete lines. Returns the number of lines that could not be written.
    pub(super) fn write(&mut self, text: &[u8]) -> u64 {
        let written = self.roll_if_full().and_then(|()| {
            if self.error.is_some() {
                self.file.write_all(b"\n")?;
            }
            self.file.write_all(text)
        });
        self.error = written.err();
        match self.error {
            Some(_) => queue::count(text),
            None => 0,
        }
    }

    fn roll_if_full(&mut self) -> io::Result<()> {
        // Ask the file system for the size, because another program may have truncated the file.
        let bytes = self.file.metadata()?.len();
        if bytes < self.bytes_max {
            return Ok(());
        }
        match self.roll() {
            Ok(file) => {
                self.file = file;
                self.bytes_max = FILE_BYTES_MAX;
            }
            // If the rename fails, keep writing to the same file: an oversized file is better than lost lines.
            Err(error) => {
                self.bytes_max = bytes + FILE_BYTES_MAX;
                tracing::warn!(target: LOG_TARGET, file = %self.path.display(), %error, "cannot rename the audit log; it continues in the same file");
            }
        }
        Ok(())
    }

    fn roll(&self) -> io::Result<File> {
        // Delete the oldest file instead of renaming another file over it. When a rename replaces a file, ext4
        // immediately flushes the renamed file to disk, which would delay writes to the transaction log.
        match std::fs::remove_file(self.old(OLD_FILES_MAX)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        for number in (1..OLD_FILES_MAX).rev() {
            match std::fs::rename(self.old(number), self.old(number + 1)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        std::fs::rename(&self.path, self.old(1))?;
        append_to(&self.path)
    }

    fn old(&self, number: u32) -> PathBuf {
        let mut name = OsString::from(&self.path);
        name.push(format!(".{number}"));
        name.into()
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    // The lines name users, addresses and znodes, so other users of the machine get no access.
    OpenOptions::new().create(true).append(true).mode(0o660).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_renamed_when_it_is_full_and_ten_old_files_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("logs/audit.log");
        let mut file = AuditFile::open(&path).unwrap();
        for number in 0..13 {
            file.bytes_max = 1;
            assert_eq!(file.write(format!("number={number}\n").as_bytes()), 0);
        }
        let text = |path: &Path| std::fs::read_to_string(path).unwrap();
        assert_eq!(text(&path), "number=12\n");
        assert_eq!(text(&file.old(1)), "number=11\n");
        assert_eq!(text(&file.old(10)), "number=2\n");
        assert_eq!(std::fs::read_dir(path.parent().unwrap()).unwrap().count(), 11);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs /dev/full")]
    fn lines_that_cannot_be_written_are_counted() {
        let mut file = AuditFile::open(Path::new("/dev/full")).unwrap();
        assert_eq!(file.write(b"one\ntwo\n"), 2);
        assert!(file.error().is_some());
    }
}
