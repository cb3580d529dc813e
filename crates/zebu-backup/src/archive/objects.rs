//! What a backup needs from a folder or a bucket.

use std::fs::File;

use super::ArchiveError;

/// Files that are written whole: after a crash, a key has its old or its new content. Keys are relative to the target.
pub(super) trait Objects: Send + Sync {
    /// Reads a small file. Returns `None` if it does not exist.
    fn read(&self, key: &str) -> Result<Option<Stored>, ArchiveError>;

    /// Copies a file of any size into an empty temporary file.
    fn copy(&self, key: &str, to: &File, progress: &dyn Fn(u64)) -> Result<(), ArchiveError>;

    /// Writes a small file durably. Returns `None` if the store refuses because of `expected`. A store may also ignore
    /// that condition.
    fn write(&self, key: &str, bytes: &[u8], expected: &Version) -> Result<Option<Version>, ArchiveError>;

    /// Writes a file of any size durably, as the first one in its folder.
    fn write_pieces(&self, key: &str, pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), ArchiveError>;

    /// Returns the names of the files and folders at the top.
    fn top(&self) -> Result<Vec<String>, ArchiveError>;

    /// Returns the files in a folder, in any order.
    fn list(&self, folder: &str) -> Result<Vec<Entry>, ArchiveError>;

    /// Removes a file.
    fn remove(&self, key: &str) -> Result<(), ArchiveError>;

    /// Removes a folder with all that it contains.
    fn remove_folder(&self, folder: &str) -> Result<(), ArchiveError>;

    /// Writes a file unless another writer has changed it since `version`, and updates `version`. Returns whether the
    /// file was written. `is_own` recognizes the content of an earlier attempt whose answer was lost.
    fn replace(
        &self,
        key: &str,
        bytes: &[u8],
        version: &mut Version,
        is_own: &dyn Fn(&[u8]) -> bool,
    ) -> Result<bool, ArchiveError> {
        let mut expected = version.clone();
        // Enough for a lost answer, followed by a refusal of conditions.
        for _ in 0..3 {
            if let Some(written) = self.write(key, bytes, &expected)? {
                *version = written;
                return Ok(true);
            }
            expected = match self.read(key)? {
                // The condition holds, so this store cannot evaluate conditions.
                None if expected == Version::Absent => Version::Any,
                Some(found) if found.version == expected => Version::Any,
                Some(found) if is_own(&found.bytes) => found.version,
                _ => break,
            };
        }
        Ok(false)
    }
}

/// Most bytes that [`Objects::read`] accepts. A manifest of this size has more than 100,000 parts.
pub(super) const SMALL_BYTES_MAX: u64 = 128 << 20;

/// The state of a key, for conditional writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Version {
    Absent,
    Tag(String),
    Any,
}

pub(super) struct Stored {
    pub(super) bytes: Vec<u8>,
    pub(super) version: Version,
}

pub(super) struct Entry {
    pub(super) key: String,
    pub(super) bytes: u64,
}
