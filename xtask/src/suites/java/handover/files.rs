//! A model of a server's data folder. Replays the server's system calls to compute which files a crash would leave.
//!
//! If a process is killed, the effects of all its system calls survive. After a power failure, only synced data is sure
//! to survive: a file's contents need an fsync of the file, and its name needs an fsync of the folder. Unsynced data
//! may or may not survive, so a new file can keep its name but lose its contents, or the reverse.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};

/// The data lost in a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The process was killed, and all completed writes remain.
    Nothing,
    /// The process was killed during a large write, and only the first half was written.
    HalfWritten,
    /// The power failed, and all unsynced data is lost.
    Unsynced,
    /// The power failed. Unsynced directory entries survive, but unsynced file contents are lost.
    UnsyncedBytes,
    /// The power failed. Unsynced directory entries are lost, but file contents happened to reach the disk.
    UnsyncedNames,
}

impl Loss {
    /// Returns a description for use in reports.
    pub(super) fn what(self) -> &'static str {
        match self {
            Self::Nothing => "killed",
            Self::HalfWritten => "killed half-way through this call",
            Self::Unsynced => "power failure, all is lost that was not synced",
            Self::UnsyncedBytes => "power failure, bytes are lost that were not synced, and names stay",
            Self::UnsyncedNames => "power failure, names are lost that were not synced, and bytes stay",
        }
    }
}

/// The contents of a folder: all files with their bytes, and all subfolders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Image {
    files: BTreeMap<PathBuf, Arc<Vec<u8>>>,
    folders: BTreeSet<PathBuf>,
}

impl Image {
    /// Reads a folder's contents into an image.
    pub(super) fn read(root: &Path) -> Result<Self> {
        let mut image = Self::default();
        image.add(root, Path::new(""))?;
        Ok(image)
    }

    fn add(&mut self, root: &Path, below: &Path) -> Result<()> {
        let folder = root.join(below);
        for entry in fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))? {
            let entry = entry?;
            let path = below.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                self.folders.insert(path.clone());
                self.add(root, &path)?;
            } else {
                match fs::read(entry.path()) {
                    Ok(bytes) => self.files.insert(path, Arc::new(bytes)),
                    // A running server may have removed the file since the folder was listed. If so, skip it.
                    Err(error) if error.kind() == ErrorKind::NotFound => continue,
                    Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
                };
            }
        }
        Ok(())
    }

    /// Returns whether a snapshot ends with the path `/`, which is Java's test for a whole one. Compressed ones count as whole.
    pub(super) fn has_whole_snapshot(&self) -> bool {
        self.files.iter().any(|(path, bytes)| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.strip_prefix("snapshot.")
                .is_some_and(|rest| rest.contains('.') || bytes.ends_with(b"\0\0\0\x01/"))
        })
    }

    /// Writes these files to a new folder. A file's trailing zeros become a sparse hole and take no space.
    pub(super) fn write(&self, root: &Path) -> Result<()> {
        fs::create_dir_all(root)?;
        for folder in &self.folders {
            fs::create_dir_all(root.join(folder))?;
        }
        for (path, bytes) in &self.files {
            let path = root.join(path);
            let file = File::create_new(&path).with_context(|| format!("cannot make {}", path.display()))?;
            file.set_len(bytes.len() as u64)?;
            let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            file.write_all_at(&bytes[..end], 0)?;
        }
        Ok(())
    }

    /// Lists file names and lengths, and the contents of short files, for reports.
    pub(super) fn listing(&self) -> String {
        const TEXT_MAX: usize = 20;
        let show = |(path, bytes): (&PathBuf, &Arc<Vec<u8>>)| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let is_text = |byte: &u8| byte.is_ascii_graphic() || *byte == b'\n';
            if (1..=TEXT_MAX).contains(&bytes.len()) && bytes.iter().all(is_text) {
                format!("{name}={}", String::from_utf8_lossy(bytes).trim_end())
            } else {
                format!("{name}({})", bytes.len())
            }
        };
        self.files.iter().map(show).collect::<Vec<_>>().join(" ")
    }
}

/// Identifies a file or folder, even after it has been renamed.
pub(super) type Inode = usize;

#[derive(Clone, Debug)]
enum Content {
    File {
        now: Arc<Vec<u8>>,
        synced: Arc<Vec<u8>>,
    },
    Folder {
        now: BTreeMap<String, Inode>,
        synced: BTreeMap<String, Inode>,
    },
}

/// A model of a data folder, updated by replaying a process's system calls. Tracks what is and is not fsynced.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    root: PathBuf,
    inodes: Vec<Content>,
}

const ROOT: Inode = 0;

impl Disk {
    /// Builds the model from the current contents of the folder `root`, treating everything as already fsynced.
    pub(super) fn read(root: &Path) -> Result<Self> {
        let image = Image::read(root)?;
        let mut disk = Self {
            root: root.to_path_buf(),
            inodes: Vec::new(),
        };
        disk.add(Content::folder());
        for folder in &image.folders {
            disk.make_folder(&root.join(folder))?;
        }
        for (path, bytes) in &image.files {
            let file = disk.create(&root.join(path))?;
            if let Some(file) = file {
                disk.write(file, bytes, 0);
            }
        }
        for inode in 0..disk.inodes.len() {
            disk.sync(inode);
        }
        Ok(disk)
    }

    fn add(&mut self, content: Content) -> Inode {
        self.inodes.push(content);
        self.inodes.len() - 1
    }

    /// Splits `path` into components relative to the data folder. Returns `None` if it is outside that folder.
    fn names(&self, path: &Path) -> Option<Vec<String>> {
        let below = path.strip_prefix(&self.root).ok()?;
        let names = below.components().filter_map(|component| match component {
            Component::Normal(name) => Some(name.to_string_lossy().into_owned()),
            _ => None,
        });
        Some(names.collect())
    }

    /// Finds the file or folder at `path`. Returns `None` if it does not exist or is outside the data folder.
    pub(super) fn find(&self, path: &Path) -> Option<Inode> {
        let mut at = ROOT;
        for name in self.names(path)? {
            let Content::Folder { now, .. } = &self.inodes[at] else {
                return None;
            };
            at = *now.get(&name)?;
        }
        Some(at)
    }

    /// Returns whether `path` is the data folder or lies inside it.
    pub(super) fn is_inside(&self, path: &Path) -> bool {
        path.starts_with(&self.root)
    }

    /// Returns a current file name of `inode`, for use in reports.
    pub(super) fn name(&self, inode: Inode) -> &str {
        let mut folders = self.inodes.iter().filter_map(|content| match content {
            Content::Folder { now, .. } => Some(now),
            Content::File { .. } => None,
        });
        let name = folders.find_map(|now| now.iter().find(|(_, other)| **other == inode));
        name.map_or("(without a name)", |(name, _)| name)
    }

    /// Returns the entries of the folder that contains `path`, along with the file name. Returns `None` if `path` is
    /// outside the data folder.
    fn entries(&mut self, path: &Path) -> Result<Option<(&mut BTreeMap<String, Inode>, String)>> {
        let Some(mut names) = self.names(path) else {
            return Ok(None);
        };
        let Some(name) = names.pop() else { return Ok(None) };
        let folder = path.parent().and_then(|parent| self.find(parent));
        let folder = folder.with_context(|| format!("{} has no folder", path.display()))?;
        match &mut self.inodes[folder] {
            Content::Folder { now, .. } => Ok(Some((now, name))),
            Content::File { .. } => bail!("{} lies in a file", path.display()),
        }
    }

    fn link(&mut self, path: &Path, content: Content) -> Result<Option<Inode>> {
        let inode = self.inodes.len();
        let Some((entries, name)) = self.entries(path)? else {
            return Ok(None);
        };
        entries.insert(name, inode);
        Ok(Some(self.add(content)))
    }

    /// Creates an empty file. Returns `None` if `path` is outside the data folder.
    pub(super) fn create(&mut self, path: &Path) -> Result<Option<Inode>> {
        let empty = Arc::new(Vec::new());
        self.link(
            path,
            Content::File {
                now: Arc::clone(&empty),
                synced: empty,
            },
        )
    }

    pub(super) fn make_folder(&mut self, path: &Path) -> Result<Option<Inode>> {
        self.link(path, Content::folder())
    }

    /// Removes the file or folder at `path`. Returns `false` if `path` is outside the data folder.
    pub(super) fn remove(&mut self, path: &Path) -> Result<bool> {
        let Some((entries, name)) = self.entries(path)? else {
            return Ok(false);
        };
        entries
            .remove(&name)
            .with_context(|| format!("{} was removed and is not known", path.display()))?;
        Ok(true)
    }

    /// Simulates a rename. Only the data folder is tracked, so a rename elsewhere is ignored and returns `false`.
    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> Result<bool> {
        if self.names(from).is_none() && self.names(to).is_none() {
            return Ok(false);
        }
        let inode = self
            .find(from)
            .with_context(|| format!("{} was renamed and is not known", from.display()))?;
        self.remove(from)?;
        let (entries, name) = self.entries(to)?.context("a file was moved out of the folder")?;
        entries.insert(name, inode);
        Ok(true)
    }

    fn bytes(&mut self, file: Inode) -> &mut Vec<u8> {
        match &mut self.inodes[file] {
            Content::File { now, .. } => Arc::make_mut(now),
            Content::Folder { .. } => unreachable!("a folder cannot be opened for writing"),
        }
    }

    pub(super) fn len(&self, file: Inode) -> usize {
        match &self.inodes[file] {
            Content::File { now, .. } => now.len(),
            Content::Folder { .. } => 0,
        }
    }

    pub(super) fn write(&mut self, file: Inode, bytes: &[u8], offset: usize) {
        let now = self.bytes(file);
        let end = offset + bytes.len();
        if now.len() < end {
            now.resize(end, 0);
        }
        now[offset..end].copy_from_slice(bytes);
    }

    pub(super) fn set_len(&mut self, file: Inode, len: usize) {
        self.bytes(file).resize(len, 0);
    }

    /// Marks the current content as durable: the bytes of a file, or the names in a folder.
    pub(super) fn sync(&mut self, inode: Inode) {
        match &mut self.inodes[inode] {
            Content::File { now, synced } => *synced = Arc::clone(now),
            Content::Folder { now, synced } => synced.clone_from(now),
        }
    }

    /// Returns the files that would remain if a crash of the kind `loss` happened now.
    pub(super) fn after(&self, loss: Loss) -> Image {
        let mut image = Image::default();
        self.collect(ROOT, Path::new(""), loss, &mut image);
        image
    }

    fn collect(&self, folder: Inode, path: &Path, loss: Loss, image: &mut Image) {
        let Content::Folder { now, synced } = &self.inodes[folder] else {
            return;
        };
        let has_names = !matches!(loss, Loss::Unsynced | Loss::UnsyncedNames);
        let has_bytes = !matches!(loss, Loss::Unsynced | Loss::UnsyncedBytes);
        for (name, inode) in if has_names { now } else { synced } {
            let path = path.join(name);
            match &self.inodes[*inode] {
                Content::File { now, synced } => {
                    let bytes = if has_bytes { now } else { synced };
                    image.files.insert(path, Arc::clone(bytes));
                }
                Content::Folder { .. } => {
                    image.folders.insert(path.clone());
                    self.collect(*inode, &path, loss, image);
                }
            }
        }
    }
}

impl Content {
    fn folder() -> Self {
        Self::Folder {
            now: BTreeMap::new(),
            synced: BTreeMap::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the names and contents of the files left after a crash.
    fn left(disk: &Disk, loss: Loss) -> String {
        disk.after(loss).listing()
    }

    #[test]
    fn a_crash_leaves_what_was_synced_and_perhaps_more() {
        let root = Path::new("/data");
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("old"), "1").unwrap();
        let mut disk = Disk::read(dir.path()).unwrap();
        disk.root = root.to_path_buf();
        let file = disk.create(&root.join("tmp")).unwrap().unwrap();
        disk.write(file, b"2", 0);
        assert_eq!(left(&disk, Loss::Nothing), "old=1 tmp=2");
        assert_eq!(left(&disk, Loss::Unsynced), "old=1");
        assert_eq!(left(&disk, Loss::UnsyncedBytes), "old=1 tmp(0)");
        disk.sync(file);
        disk.rename(&root.join("tmp"), &root.join("old")).unwrap();
        assert_eq!(left(&disk, Loss::Nothing), "old=2");
        assert_eq!(left(&disk, Loss::UnsyncedNames), "old=1");
        disk.sync(ROOT);
        assert_eq!(left(&disk, Loss::Unsynced), "old=2");
        assert!(disk.create(Path::new("/elsewhere/x")).unwrap().is_none());
    }

    #[test]
    fn an_image_survives_a_round_trip_through_a_real_folder() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("sub")).unwrap();
        fs::write(dir.path().join("sub/zeros"), [1, 0, 0]).unwrap();
        let image = Image::read(dir.path()).unwrap();
        let copy = dir.path().join("copy");
        image.write(&copy).unwrap();
        assert_eq!(Image::read(&copy).unwrap(), image);
    }
}
