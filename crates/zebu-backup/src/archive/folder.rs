//! A backup in a folder. A file lock keeps other writers out, so writes need no conditions.

use std::fs::{self, DirBuilder, DirEntry, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, lchown};
use std::path::{Path, PathBuf};

use super::ArchiveError;
use super::manifest::MANIFEST;
use super::objects::{Entry, Objects, SMALL_BYTES_MAX, Stored, Version};

/// Name of the file that is being written. No server reads it.
const UNFINISHED: &str = ".unfinished";
/// Most bytes between syncs. One large sync would stall the log of a server on the same disk.
const UNSYNCED_BYTES_MAX: usize = 16 << 20;

pub(super) struct Folder(pub(super) PathBuf);

impl Folder {
    /// Gives what root has created to the owner of the backup, who must be able to continue it.
    pub(super) fn give_to_owner(&self, path: &Path) {
        let is_roots = path.symlink_metadata().is_ok_and(|created| created.uid() == 0);
        let mut owners = [self.0.join(MANIFEST), self.0.clone()]
            .into_iter()
            .flat_map(fs::metadata);
        if let Some(owner) = owners.find(|owner| is_roots && owner.uid() != 0) {
            // A root without that right still saves the data, which matters more.
            let _ = lchown(path, Some(owner.uid()), Some(owner.gid()));
        }
    }

    fn write_whole(&self, key: &str, pieces: impl Iterator<Item = impl AsRef<[u8]>>) -> Result<(), ArchiveError> {
        let path = self.0.join(key);
        // Only taking the lease creates the top folder, because its volume may be gone.
        if !parent(&path).exists() && self.0.exists() {
            create(parent(&path))?;
            for folder in parent(&path).ancestors().take_while(|folder| *folder != self.0) {
                self.give_to_owner(folder);
            }
        }
        let temporary = path.with_file_name(UNFINISHED);
        let write = || {
            unless_missing(fs::remove_file(&temporary))?;
            let mut file = private().create_new(true).open(&temporary)?;
            self.give_to_owner(&temporary);
            let mut unsynced = 0;
            for piece in pieces {
                file.write_all(piece.as_ref())?;
                unsynced += piece.as_ref().len();
                if unsynced >= UNSYNCED_BYTES_MAX {
                    file.sync_data()?;
                    unsynced = 0;
                }
            }
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            File::open(parent(&path))?.sync_all()
        };
        write().map_err(|error| {
            // If this fails too, the next write removes the file.
            let _ = fs::remove_file(&temporary);
            ArchiveError::io("write", &path)(error)
        })
    }
}

impl Objects for Folder {
    fn read(&self, key: &str) -> Result<Option<Stored>, ArchiveError> {
        let (path, mut bytes) = (self.0.join(key), Vec::new());
        let read = File::open(&path).and_then(|file| file.take(SMALL_BYTES_MAX).read_to_end(&mut bytes));
        let read = unless_missing(read).map_err(ArchiveError::io("read", &path))?;
        Ok(read.map(|_| Stored {
            bytes,
            version: Version::Any,
        }))
    }

    fn copy(&self, key: &str, mut to: &File, progress: &dyn Fn(u64)) -> Result<(), ArchiveError> {
        let path = self.0.join(key);
        File::open(&path)
            .and_then(|mut file| io::copy(&mut file, &mut to))
            .map(progress)
            .map_err(ArchiveError::io("copy", &path))
    }

    fn write(&self, key: &str, bytes: &[u8], _: &Version) -> Result<Option<Version>, ArchiveError> {
        self.write_whole(key, [bytes].into_iter()).map(|()| Some(Version::Any))
    }

    fn write_pieces(&self, key: &str, pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), ArchiveError> {
        self.write_whole(key, pieces)
    }

    fn top(&self) -> Result<Vec<String>, ArchiveError> {
        Ok(entries(&self.0)?
            .iter()
            .map(|entry| entry.file_name().display().to_string())
            .collect())
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>, ArchiveError> {
        let mut files = Vec::new();
        for entry in entries(&self.0.join(folder))? {
            let path = entry.path();
            let found = unless_missing(path.metadata()).map_err(ArchiveError::io("read", &path))?;
            files.extend(found.map(|file| Entry {
                key: format!("{folder}/{}", entry.file_name().display()),
                bytes: file.len(),
            }));
        }
        Ok(files)
    }

    fn remove(&self, key: &str) -> Result<(), ArchiveError> {
        let path = self.0.join(key);
        fs::remove_file(&path).map_err(ArchiveError::io("remove", &path))
    }

    fn remove_folder(&self, folder: &str) -> Result<(), ArchiveError> {
        let path = self.0.join(folder);
        fs::remove_dir_all(&path).map_err(ArchiveError::io("remove", &path))
    }
}

/// Returns the options to write a file that only its owner can read.
pub(super) fn private() -> OpenOptions {
    File::options().write(true).create(true).mode(0o600).clone()
}

/// Creates a folder and its missing parents durably, for their owner only.
pub(super) fn create(folder: &Path) -> Result<(), ArchiveError> {
    let missing: Vec<_> = folder.ancestors().take_while(|folder| !folder.exists()).collect();
    let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    created
        .and_then(|()| missing.iter().try_for_each(|new| File::open(parent(new))?.sync_all()))
        .map_err(ArchiveError::io("create", folder))
}

/// Returns the device that has a folder, or that would get it if it were created.
pub(super) fn device(folder: &Path) -> Option<u64> {
    let folder = std::path::absolute(folder).ok()?;
    folder.ancestors().find_map(|path| Some(path.metadata().ok()?.dev()))
}

fn parent(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

fn entries(folder: &Path) -> Result<Vec<DirEntry>, ArchiveError> {
    let entries = unless_missing(fs::read_dir(folder).and_then(Iterator::collect));
    entries
        .map(Option::unwrap_or_default)
        .map_err(ArchiveError::io("list", folder))
}

pub(super) fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
