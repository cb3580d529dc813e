//! Presents a bucket as a disk. A file is downloaded when it is first opened.
//!
//! The copies have no names, so the system frees them however the process ends.

use std::collections::HashMap;
use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind::Unsupported, Seek as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use zebu_store::{DirEntry, Disk, DiskFile, DiskLock};

use super::objects::Objects;
use super::{ArchiveError, OnDownload};

/// Files up to this length share one copy, because a part can have more log files than a process may keep open.
const PACKED_BYTES_MAX: u64 = 32 << 20;

/// The files below `root` are the objects with those keys. They can only be opened and read.
pub(super) struct Downloads {
    root: PathBuf,
    objects: Arc<dyn Objects>,
    progress: OnDownload,
    copies: Mutex<Copies>,
}

#[derive(Default)]
struct Copies {
    by_path: HashMap<PathBuf, Stretch>,
    /// The shared file. Its cursor is at its end.
    pack: Option<Arc<File>>,
}

/// The bytes of one object in a local file.
#[derive(Clone, Debug)]
struct Stretch {
    file: Arc<File>,
    start: u64,
    len: u64,
}

impl Downloads {
    pub(super) fn new(root: PathBuf, objects: Arc<dyn Objects>, progress: OnDownload) -> Self {
        Self {
            root,
            objects,
            progress,
            copies: Mutex::default(),
        }
    }

    fn download(&self, key: &str, copies: &mut Copies) -> Result<Stretch, ArchiveError> {
        let file = tempfile::tempfile().map_err(ArchiveError::Temporary)?;
        self.objects.copy(key, &file, &*self.progress)?;
        copies.keep(file).map_err(ArchiveError::Temporary)
    }
}

impl Copies {
    fn keep(&mut self, mut file: File) -> io::Result<Stretch> {
        let len = file.metadata()?.len();
        if len > PACKED_BYTES_MAX {
            let file = Arc::new(file);
            return Ok(Stretch { file, start: 0, len });
        }
        let pack = match &self.pack {
            Some(pack) => pack.clone(),
            None => self.pack.insert(Arc::new(tempfile::tempfile()?)).clone(),
        };
        let start = (&*pack).stream_position()?;
        file.rewind()?;
        io::copy(&mut file, &mut &*pack)?;
        Ok(Stretch { file: pack, start, len })
    }
}

impl fmt::Debug for Downloads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Downloads").field(&self.root).finish()
    }
}

impl Disk for Downloads {
    /// The error of a failed download contains an [`ArchiveError`].
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(stretch) = copies.by_path.get(path) {
            return Ok(Box::new(stretch.clone()));
        }
        let key = path.strip_prefix(&self.root).map_err(io::Error::other)?;
        let stretch = self.download(&key.to_string_lossy(), &mut copies);
        let stretch = stretch.map_err(io::Error::other)?;
        copies.by_path.insert(path.into(), stretch.clone());
        Ok(Box::new(stretch))
    }

    /// Readers of logs look only for a server's markers, and a backup has none.
    fn exists(&self, _: &Path) -> io::Result<bool> {
        Ok(false)
    }

    fn open_writable(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
        Err(Unsupported.into())
    }

    fn create(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
        Err(Unsupported.into())
    }

    fn entries(&self, _: &Path) -> io::Result<Vec<DirEntry>> {
        Err(Unsupported.into())
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Err(Unsupported.into())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(Unsupported.into())
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        Err(Unsupported.into())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Err(Unsupported.into())
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn DiskLock>> {
        Err(Unsupported.into())
    }
}

impl DiskFile for Stretch {
    fn len(&self) -> io::Result<u64> {
        Ok(self.len)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let left = usize::try_from(self.len.saturating_sub(offset)).unwrap_or(usize::MAX);
        let count = left.min(buffer.len());
        self.file.read_exact_at(&mut buffer[..count], self.start + offset)?;
        Ok(count)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(Unsupported.into())
    }

    fn sync_all(&self) -> io::Result<()> {
        Err(Unsupported.into())
    }
}
