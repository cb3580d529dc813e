//! The files of a backup, in a folder or an S3 bucket. The crate's README describes the format.
//!
//! [`Archive`] reads a backup, also while it is being written. `Writer` is the only code that changes one.

mod error;
mod folder;
mod formats;
mod lease;
mod manifest;
mod objects;
mod s3;
mod target;
mod writer;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;
use zebu_proto::Zxid;

pub use self::error::ArchiveError;
use self::manifest::{Checksum, MANIFEST, Manifest};
pub(crate) use self::manifest::{LastTxn, Origin, Witness};
pub use self::manifest::{Mark, Part, Span};
use self::objects::{Entry, Objects};
pub use self::target::{StoreOptions, Target};
pub(crate) use self::writer::Writer;

/// A backup, as it was when it was opened.
pub struct Archive {
    target: Target,
    objects: Arc<dyn Objects>,
    parts: Vec<Part>,
}

impl Archive {
    /// Reads the manifest.
    ///
    /// # Errors
    /// If the target cannot be read, or has no complete part.
    pub fn open(target: &Target) -> Result<Self, ArchiveError> {
        let objects = target.objects()?;
        let Some(stored) = objects.read(MANIFEST)? else {
            return Err(
                match objects.top()?.iter().any(|name| Part::number_of(name).is_some()) {
                    true => ArchiveError::NoManifest(target.clone()),
                    false => ArchiveError::NoBackup(target.clone()),
                },
            );
        };
        let parts = Manifest::decode(&stored.bytes, target)?.parts;
        if parts.is_empty() {
            return Err(ArchiveError::Unfinished(target.clone()));
        }
        Ok(Self {
            target: target.clone(),
            objects,
            parts,
        })
    }

    /// Returns the parts, oldest first. There is at least one.
    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Returns the stretches of history that have no gap, oldest first.
    pub fn spans(&self) -> Vec<Span> {
        Span::of(&self.parts)
    }

    /// Makes a part available as a data directory. `progress` receives the length of each downloaded piece.
    ///
    /// # Errors
    /// If the store fails, the snapshot is missing, or the temporary folder is full.
    pub fn fetch(&self, part: &Part, progress: &dyn Fn(u64)) -> Result<Fetched, ArchiveError> {
        let entries = self.objects.list(&part.folder())?;
        let snapshot = self.snapshot_among(part, &entries)?;
        let logs = logs_among(part, &entries);
        let (root, copy) = match &self.target {
            Target::Folder(root) => (root.clone(), None),
            Target::S3 { .. } => {
                let copy = tempfile::Builder::new()
                    .prefix("zebu-backup-")
                    .permissions(Permissions::from_mode(0o700))
                    .tempdir()
                    .and_then(|copy| fs::create_dir_all(copy.path().join(part.folder())).map(|()| copy))
                    .map_err(ArchiveError::io(
                        "create a temporary folder (TMPDIR) in",
                        &std::env::temp_dir(),
                    ))?;
                for entry in logs.iter().chain([&snapshot]) {
                    self.objects.copy(&entry.key, &copy.path().join(&entry.key), progress)?;
                }
                (copy.path().to_owned(), Some(copy))
            }
        };
        Ok(Fetched {
            data_dir: root.join(&part.name),
            snapshot: root.join(&snapshot.key),
            logs: logs.iter().map(|log| root.join(&log.key)).collect(),
            _copy: copy,
        })
    }

    /// Compares the names and lengths of all files with the manifest. Returns the damage, by the name of the part.
    ///
    /// # Errors
    /// If the store fails.
    pub fn check_lengths(&self) -> Result<BTreeMap<String, ArchiveError>, ArchiveError> {
        let mut damage = BTreeMap::new();
        for part in &self.parts {
            let entries = self.objects.list(&part.folder())?;
            if let Err(error) = self.check_lengths_of(part, &entries) {
                damage.insert(part.name.clone(), error);
            }
        }
        Ok(damage)
    }

    fn check_lengths_of(&self, part: &Part, entries: &[Entry]) -> Result<(), ArchiveError> {
        let snapshot = self.snapshot_among(part, entries)?;
        if snapshot.bytes != part.snapshot.bytes {
            let why = format!("it has {} bytes instead of {}", snapshot.bytes, part.snapshot.bytes);
            return Err(self.target.damaged(&snapshot.key, why));
        }
        let logs = logs_among(part, entries);
        match logs
            .iter()
            .fold(part.log.bytes, |left, log| left.saturating_sub(log.bytes))
        {
            0 => Ok(()),
            left => Err(self
                .target
                .damaged(&part.folder(), format!("{left} bytes of its log files are missing"))),
        }
    }

    /// Compares the content of a part's files with the checksums in the manifest.
    ///
    /// # Errors
    /// If a file differs, or cannot be read.
    pub fn check_content(&self, part: &Part, fetched: &Fetched) -> Result<(), ArchiveError> {
        if checksum(std::slice::from_ref(&fetched.snapshot), u64::MAX)? != part.snapshot {
            return Err(self.target.damaged(&part.snapshot_key(), "its checksum is wrong"));
        }
        // A writer may have added transactions that the manifest does not have yet.
        if checksum(&fetched.logs, part.log.bytes)? != part.log {
            return Err(self
                .target
                .damaged(&part.folder(), "a log file is missing, cut short or changed"));
        }
        Ok(())
    }

    /// Returns whether the retention has removed a part since the backup was opened. Its missing files are no damage.
    pub fn has_expired(&self, part: &Part) -> bool {
        Self::open(&self.target).is_ok_and(|now| now.parts.iter().all(|kept| kept.name != part.name))
    }

    fn snapshot_among<'e>(&self, part: &Part, entries: &'e [Entry]) -> Result<&'e Entry, ArchiveError> {
        let key = part.snapshot_key();
        let found = entries.iter().find(|entry| entry.key == key);
        found.ok_or_else(|| self.target.damaged(&key, "the file is missing"))
    }
}

/// Picks a part's log files, oldest first. Only names that a writer gives pass, so a store cannot choose local paths.
fn logs_among<'e>(part: &Part, entries: &'e [Entry]) -> Vec<&'e Entry> {
    let logs = entries.iter().filter_map(|entry| {
        let first = Zxid(i64::from_str_radix(entry.key.rsplit_once('.')?.1, 16).ok()?);
        (first <= part.last.zxid && entry.key == part.log_key(first)).then_some((first, entry))
    });
    logs.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Returns the checksum of the first `bytes_max` bytes of the files, one after the other.
fn checksum(files: &[PathBuf], bytes_max: u64) -> Result<Checksum, ArchiveError> {
    let mut sum = Checksum::default();
    for path in files {
        let failed = ArchiveError::io("read", path);
        let file = File::open(path).map_err(&failed)?;
        let mut file = BufReader::with_capacity(1 << 18, io::Read::take(file, bytes_max - sum.bytes));
        while let piece @ [_, ..] = file.fill_buf().map_err(&failed)? {
            sum.add(piece);
            let len = piece.len();
            file.consume(len);
        }
    }
    Ok(sum)
}

/// A part on the local disk. Dropping this value removes a downloaded copy.
#[derive(Debug)]
pub struct Fetched {
    data_dir: PathBuf,
    snapshot: PathBuf,
    logs: Vec<PathBuf>,
    _copy: Option<TempDir>,
}

impl Fetched {
    /// Returns the directory that contains `version-2`. It must not be changed. Its log may go on after [`Part::last`].
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }
}
