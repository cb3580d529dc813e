//! Presents a bucket as a disk. A file is downloaded when it is first opened, and a log together with the next ones.
//!
//! The copies have no names, so the system frees them however the process ends.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, ErrorKind::Unsupported, Seek as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fmt, thread};

use zebu_store::{DirEntry, Disk, DiskFile, DiskLock, RealDisk};

use super::objects::Objects;
use super::{ArchiveError, OnDownload, PartFiles};

/// Files up to this length share one copy, because a part can have more log files than a process may keep open.
const PACKED_BYTES_MAX: u64 = 32 << 20;
/// Logs that are downloaded at a time. A part can have hundreds of small ones, and each takes a round trip.
pub(super) const AT_ONCE: usize = 8;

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
    /// The logs of each folder from which one was opened, oldest first.
    logs: HashMap<PathBuf, Vec<PathBuf>>,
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

    fn download(&self, path: &Path, copies: &mut Copies) -> Result<Stretch, ArchiveError> {
        let next = self.logs_after(path, copies);
        thread::scope(|scope| {
            let start = |path| thread::Builder::new().spawn_scoped(scope, move || self.fetch(path));
            let threads = Vec::from_iter(next.iter().map(|path| (path, start(path))));
            let stretch = copies.keep(path, self.fetch(path)?).map_err(ArchiveError::Temporary)?;
            for (path, thread) in threads {
                // A log that fails here may not be needed. If it is, the error shows when it is opened.
                if let Ok(Ok(Ok(file))) = thread.map(|thread| thread.join()) {
                    let _ = copies.keep(path, file);
                }
            }
            Ok(stretch)
        })
    }

    /// Returns the logs to download together with `path`. Readers go through the logs of a part in order.
    fn logs_after(&self, path: &Path, copies: &mut Copies) -> Vec<PathBuf> {
        let is_log = path.file_prefix().is_some_and(|prefix| prefix == "log");
        let Some(folder) = path.parent().filter(|_| is_log) else {
            return Vec::new();
        };
        let logs = copies.logs.entry(folder.into()).or_insert_with(|| {
            // Without the list, the logs are downloaded one by one.
            let key = self.key(folder);
            let entries = self.objects.list(&key).unwrap_or_default();
            let files = PartFiles::among(&entries, &self.root, &key, Arc::new(RealDisk));
            files.logs.into_iter().map(|log| log.path).collect()
        });
        let next = logs.iter().skip_while(|log| *log != path).take(AT_ONCE).skip(1);
        next.filter(|log| !copies.by_path.contains_key(*log)).cloned().collect()
    }

    fn fetch(&self, path: &Path) -> Result<File, ArchiveError> {
        let file = tempfile::tempfile().map_err(ArchiveError::Temporary)?;
        self.objects.copy(&self.key(path), &file, &*self.progress)?;
        Ok(file)
    }

    fn key(&self, path: &Path) -> String {
        let key = path.strip_prefix(&self.root).unwrap_or(path);
        key.to_string_lossy().into_owned()
    }
}

impl Copies {
    fn keep(&mut self, path: &Path, file: File) -> io::Result<Stretch> {
        let stretch = self.store(file)?;
        self.by_path.insert(path.into(), stretch.clone());
        Ok(stretch)
    }

    fn store(&mut self, mut file: File) -> io::Result<Stretch> {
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
        path.strip_prefix(&self.root).map_err(io::Error::other)?;
        Ok(Box::new(self.download(path, &mut copies).map_err(io::Error::other)?))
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
