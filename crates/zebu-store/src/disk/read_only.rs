//! A view of a disk for those who only check files.

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::{DirEntry, Disk, DiskFile, DiskLock};

/// The error of every attempt to write.
pub(crate) const REFUSED: io::ErrorKind = io::ErrorKind::ReadOnlyFilesystem;

/// Is told of each read.
pub(crate) trait ReadHook: Debug + Send + Sync {
    /// May delay the read of these bytes, or make it fail.
    fn before_read(&self, _path: &Path, _file: &dyn DiskFile, _bytes: Range<u64>) -> io::Result<()> {
        Ok(())
    }
}

impl ReadHook for () {}

/// Changes nothing: removals and syncs are skipped, and writes fail with [`REFUSED`].
#[derive(Debug)]
pub(crate) struct ReadOnly {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) hook: Arc<dyn ReadHook>,
}

impl Disk for ReadOnly {
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let (file, hook) = (self.disk.open(path)?, self.hook.clone());
        Ok(Box::new(ReadOnlyFile {
            file,
            hook,
            path: path.into(),
        }))
    }

    fn open_writable(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
        Err(REFUSED.into())
    }

    fn create(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
        Err(REFUSED.into())
    }

    fn entries(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        match self.disk.entries(dir) {
            // A server would have created the directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries,
        }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn file_id(&self, path: &Path) -> Option<crate::FileId> {
        self.disk.file_id(path)
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(REFUSED.into())
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn DiskLock>> {
        Err(REFUSED.into())
    }
}

#[derive(Debug)]
struct ReadOnlyFile {
    file: Box<dyn DiskFile>,
    path: Box<Path>,
    hook: Arc<dyn ReadHook>,
}

impl DiskFile for ReadOnlyFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let bytes = offset..offset.saturating_add(buffer.len() as u64);
        self.hook.before_read(&self.path, &*self.file, bytes)?;
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(REFUSED.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(REFUSED.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }
}
