//! A disk that remembers what the store does to its files. Whatever else has happened to them was done by somebody else.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::{fs, io};

use super::known::{Kind, Known};
use super::volume::{FileId, Home, file_id};
use crate::{DirEntry, Disk, DiskFile, DiskLock, layout};

/// Never locked during a system call, because the log writer needs it.
pub(super) type Entry = Arc<Mutex<Known>>;

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Orders the store's own changes and the checks that must not see half of one.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes(Arc<RwLock<()>>);

impl Changes {
    fn begin(&self) -> RwLockReadGuard<'_, ()> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends and fsyncs go on meanwhile.
    pub(super) fn hold_back(&self) -> RwLockWriteGuard<'_, ()> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) homes: OnceLock<Vec<Home>>,
    pub(super) changes: Changes,
    pub(super) files: Mutex<BTreeMap<PathBuf, Entry>>,
    /// All snapshots and logs that were last seen in the directories, and those that the store has added since.
    pub(super) names: Mutex<BTreeSet<PathBuf>>,
    pub(super) moved_to: Mutex<Option<Moved>>,
}

/// The folder to which somebody has moved the logs. Java ZooKeeper goes on writing to a moved file, so operators move a
/// directory first and restart afterwards.
///
/// On Linux, somebody may move the log files to another folder of the same file system while the server runs. The
/// server still has the newest log file open, and continues to append to that file in the other folder. The guard
/// notices that the logs are missing, so the server writes a snapshot and begins a new log file. The original directory
/// then has the complete data again. The moved files lack the new log file, so a server that is started on them reports
/// a missing log.
#[derive(Debug)]
pub(super) enum Moved {
    /// The next log is linked there, which has the same effect.
    Lately(PathBuf),
    /// More links would fill the disk, because nobody purges there. The folder must not start without the next log.
    Linked(PathBuf),
}

impl Ledger {
    /// Lists the files that have their final names.
    pub(super) fn list(&self) -> Vec<(PathBuf, Kind, Entry)> {
        let named = |(path, entry): (&PathBuf, &Entry)| Some((path.clone(), Kind::of(path)?, entry.clone()));
        locked(&self.files).iter().filter_map(named).collect()
    }

    pub(super) fn get(&self, path: &Path) -> Option<Entry> {
        locked(&self.files).get(path).cloned()
    }

    /// Returns whether `entry` still stands for the file at `path`.
    pub(super) fn has(&self, path: &Path, entry: &Entry) -> bool {
        self.get(path).is_some_and(|present| Arc::ptr_eq(&present, entry))
    }

    pub(super) fn forget(&self, is_forgotten: impl Fn(&Path, Kind) -> bool) {
        locked(&self.files).retain(|path, _| !Kind::of(path).is_some_and(|kind| is_forgotten(path, kind)));
    }

    pub(super) fn adopt(&self, path: &Path) {
        if let Some(kind) = Kind::of(path) {
            self.insert(path, Known::adopt(&*self.disk, path, kind));
        }
    }

    /// Notes and returns the folder that has the file from `path` now, if that file is open. Only Linux tells.
    pub(super) fn follow_move(&self, path: &Path) -> Option<PathBuf> {
        let known = locked(&*self.get(path)?).clone();
        let id = known.id.filter(|_| known.is_open)?;
        let descriptors = fs::read_dir("/proc/self/fd").ok()?.flatten();
        let mut open = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
        let found = open.find(|found| found.file_name() == path.file_name() && id_at(found) == Some(id))?;
        let folder = found.parent()?.to_owned();
        *locked(&self.moved_to) = Some(Moved::Lately(folder.clone()));
        Some(folder)
    }

    /// Gives a moved folder the new `log`, or makes its marker expect that log.
    fn pass_on(&self, log: &Path, moved: Moved) -> io::Result<()> {
        let name = log.file_name().unwrap_or_default();
        match moved {
            Moved::Lately(folder) => {
                locked(&self.moved_to).get_or_insert_with(|| Moved::Linked(folder.clone()));
                fs::hard_link(log, folder.join(name))?;
                self.disk.sync_dir(&folder)
            }
            // The folder is the server's own again.
            Moved::Linked(folder) if folder.join(name).exists() => Ok(()),
            Moved::Linked(folder) => {
                let marker = folder.join(layout::EXPECTED_LOG_FILE);
                let old = fs::read_to_string(&marker)?;
                let new = format!(
                    "{}\n{}",
                    name.to_string_lossy(),
                    old.split_once('\n').unwrap_or_default().1
                );
                let temporary = folder.join(layout::temporary_name(layout::EXPECTED_LOG_FILE));
                crate::store::replace_file(&*self.disk, &temporary, &marker, new.as_bytes())?;
                self.disk.sync_dir(&folder)
            }
        }
    }

    fn note_name(&self, path: &Path) {
        if matches!(Kind::of(path), Some(Kind::Log(_) | Kind::Snapshot(_))) {
            locked(&self.names).insert(path.into());
        }
    }

    fn insert(&self, path: &Path, known: Known) -> Entry {
        let entry = Arc::new(Mutex::new(known));
        locked(&self.files).insert(path.into(), entry.clone());
        entry
    }

    fn begin_change(&self, path: &Path) -> io::Result<RwLockReadGuard<'_, ()>> {
        let homes = self.homes.get().into_iter().flatten();
        homes
            .filter(|home| path.starts_with(&home.dir))
            .try_for_each(|home| home.ensure(&*self.disk))?;
        Ok(self.changes.begin())
    }
}

pub(super) fn id_at(path: &Path) -> Option<FileId> {
    fs::metadata(path).ok().as_ref().map(file_id)
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default method would hide the real disk from every server"
)]
impl Disk for Ledger {
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open(path)
    }

    /// Only recovery and truncation change existing logs, and the guard is suspended then.
    fn open_writable(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let _changing = self.begin_change(path)?;
        self.disk.open_writable(path)
    }

    fn open_unshared(&self, path: &Path) -> Option<Box<dyn DiskFile>> {
        let _changing = self.begin_change(path).ok()?;
        Some(Box::new(NotedFile {
            file: self.disk.open_unshared(path)?,
            kind: Kind::Marker,
            entry: self.get(path)?,
            changes: self.changes.clone(),
        }))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let _changing = self.begin_change(path)?;
        self.note_name(path);
        let file = self.disk.create(path)?;
        let Some(kind) = Kind::intended(path) else {
            return Ok(file);
        };
        let (entry, changes) = (self.insert(path, Known::new(kind, None)), self.changes.clone());
        Ok(Box::new(NotedFile {
            file,
            kind,
            entry,
            changes,
        }))
    }

    fn entries(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.entries(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn file_id(&self, path: &Path) -> Option<crate::FileId> {
        self.disk.file_id(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let _changing = self.begin_change(dir)?;
        self.disk.create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _changing = self.begin_change(to)?;
        self.note_name(to);
        self.disk.rename(from, to)?;
        if from != to {
            locked(&self.names).remove(from);
        }
        let entry = locked(&self.files).remove(from);
        match entry {
            _ if Kind::of(to).is_none() || from.parent() != to.parent() => {}
            None => self.adopt(to),
            Some(entry) => {
                // Some network file systems derive the inode from the name.
                let id = id_at(to);
                locked(&entry).id = id;
                locked(&self.files).insert(to.into(), entry);
                let moved_to = locked(&self.moved_to).take_if(|_| matches!(Kind::of(to), Some(Kind::Log(_))));
                if let Some(moved) = moved_to {
                    // The server's own directory is complete, and the folder may be gone again.
                    let _ = self.pass_on(to, moved);
                }
            }
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let _changing = self.begin_change(path)?;
        locked(&self.files).remove(path);
        self.disk.remove(path)?;
        locked(&self.names).remove(path);
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        drop(self.begin_change(dir)?);
        self.disk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let lock = self.disk.lock(path)?;
        self.insert(path, Known::new(Kind::Lock, id_at(path)));
        Ok(lock)
    }

    fn evict(&self, path: &Path) {
        self.disk.evict(path);
    }
}

#[derive(Debug)]
struct NotedFile {
    file: Box<dyn DiskFile>,
    kind: Kind,
    entry: Entry,
    changes: Changes,
}

impl DiskFile for NotedFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        // Other files may be longer than is known.
        let _changing = (self.kind == Kind::Marker).then(|| self.changes.begin());
        self.file.write_at(bytes, offset)?;
        locked(&self.entry).note_write(bytes, offset);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let _changing = self.changes.begin();
        self.file.set_len(len)?;
        locked(&self.entry).len = len;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }
}

impl Drop for NotedFile {
    fn drop(&mut self) {
        locked(&self.entry).is_open = false;
    }
}
