//! The files that a part has, and their comparison with the manifest.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::Zxid;
use zebu_store::{Compression, Disk, LogFile, SnapshotFile};

use super::manifest::Checksum;
use super::objects::Entry;
use super::{ArchiveError, Part};

const READ_BYTES: usize = 256 << 10;

/// The files in a part's folder.
pub(crate) struct PartFiles {
    /// Reads the files. Copies from a bucket exist as long as this value does.
    pub(crate) disk: Arc<dyn Disk>,
    /// Oldest first. They may go on after [`Part::last`].
    pub(crate) logs: Vec<LogFile>,
    pub(crate) snapshot: Option<SnapshotFile>,
    folder: PathBuf,
}

/// How closely files are compared with the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Only names and lengths, which needs no download.
    Lengths,
    /// Every byte.
    Contents,
}

impl PartFiles {
    /// Picks the files among the entries of `folder`. Only names that a writer gives pass, so a store cannot choose paths.
    pub(super) fn among(entries: &[Entry], root: &Path, folder: &str, disk: Arc<dyn Disk>) -> Self {
        let (mut logs, mut snapshot) = (Vec::new(), None);
        for entry in entries {
            let name = entry.key.strip_prefix(folder).unwrap_or_default();
            let number = name.split('.').nth(1).and_then(|hex| i64::from_str_radix(hex, 16).ok());
            let Some(zxid) = number.map(Zxid) else { continue };
            let (path, len) = (root.join(&entry.key), entry.bytes);
            let compression = match name.replacen(&format!(".{:x}", zxid.0), "*", 1).as_str() {
                "/snapshot*" => Compression::None,
                "/snapshot*.snappy" => Compression::Snappy,
                "/log*" => {
                    logs.push(LogFile { first: zxid, path, len });
                    continue;
                }
                _ => continue,
            };
            snapshot = snapshot.max(Some(SnapshotFile {
                zxid,
                compression,
                path,
                len,
            }));
        }
        logs.sort();
        Self {
            disk,
            logs,
            snapshot,
            folder: root.join(folder),
        }
    }

    /// Returns the part's snapshot if it is as the manifest says, or `None` if it was thinned out.
    pub(crate) fn check_snapshot(&self, part: &Part, depth: Depth) -> Result<Option<&SnapshotFile>, ArchiveError> {
        let Some(expected) = part.snapshot else { return Ok(None) };
        let Some(file) = &self.snapshot else {
            return Err(damaged(&self.folder.join(part.snapshot_name()), "the file is missing"));
        };
        if file.len != expected.bytes {
            let why = format!("it has {} bytes instead of {}", file.len, expected.bytes);
            return Err(damaged(&file.path, why));
        }
        if depth == Depth::Contents && self.checksum([&*file.path], u64::MAX)? != expected {
            return Err(damaged(&file.path, "its checksum is wrong"));
        }
        Ok(Some(file))
    }

    /// Compares the part's log files with the manifest.
    pub(crate) fn check_log(&self, part: &Part, depth: Depth) -> Result<(), ArchiveError> {
        let lengths = self.logs.iter().map(|log| log.len);
        let missing = lengths.fold(part.log.bytes, u64::saturating_sub);
        // A writer may have added transactions that the manifest does not have yet.
        let paths = self.logs.iter().map(|log| &*log.path);
        let is_changed = depth == Depth::Contents && self.checksum(paths, part.log.bytes)? != part.log;
        match (missing, is_changed) {
            (0, false) => Ok(()),
            (0, true) => Err(damaged(&self.folder, "a log file is changed or missing")),
            _ => Err(damaged(
                &self.folder,
                format!("{missing} bytes of its log files are missing"),
            )),
        }
    }

    /// Returns the checksum of the first `bytes_max` bytes of the files, one after the other.
    fn checksum<'p>(
        &self,
        paths: impl IntoIterator<Item = &'p Path>,
        bytes_max: u64,
    ) -> Result<Checksum, ArchiveError> {
        let (mut sum, mut buffer) = (Checksum::default(), vec![0; READ_BYTES]);
        for path in paths {
            let failed = |error: io::Error| error.downcast().unwrap_or_else(ArchiveError::io("read", path));
            let (file, start) = (self.disk.open(path).map_err(failed)?, sum.bytes);
            loop {
                let wanted = usize::try_from(bytes_max - sum.bytes).map_or(READ_BYTES, |left| left.min(READ_BYTES));
                match file.read_at(&mut buffer[..wanted], sum.bytes - start).map_err(failed)? {
                    0 => break,
                    count => sum.add(&buffer[..count]),
                }
            }
        }
        Ok(sum)
    }
}

fn damaged(path: &Path, why: impl Into<String>) -> ArchiveError {
    ArchiveError::Damaged {
        place: path.display().to_string(),
        why: why.into(),
    }
}
