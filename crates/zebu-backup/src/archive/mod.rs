//! The files of a backup, in a folder or an S3 bucket. The crate's README describes the format.
//!
//! [`Archive`] reads a backup, also while it is being written. `Writer` is the only code that changes one.

mod downloads;
mod error;
mod folder;
mod formats;
mod lease;
mod manifest;
mod objects;
mod part_files;
mod retention;
mod s3;
mod target;
#[cfg(test)]
mod tests;
mod writer;

use std::path::PathBuf;
use std::sync::Arc;

use zebu_proto::quorum::EnsembleId;
use zebu_store::{Disk, RealDisk};

use self::downloads::Downloads;
pub use self::error::ArchiveError;
pub(crate) use self::manifest::{Identity, LastTxn, Origin, SKEW_MS_MAX, Witness};
use self::manifest::{MANIFEST, Manifest};
pub use self::manifest::{Mark, Part, Span};
use self::objects::Objects;
pub use self::part_files::Depth;
pub(crate) use self::part_files::PartFiles;
pub(crate) use self::retention::Mandate;
pub use self::target::{StoreOptions, Target};
pub(crate) use self::writer::Writer;

/// Receives the length of each downloaded piece.
pub(crate) type OnDownload = Arc<dyn Fn(u64) + Send + Sync>;

/// A backup, as it was when it was opened.
pub struct Archive {
    target: Target,
    objects: Arc<dyn Objects>,
    manifest: Manifest,
}

impl Archive {
    /// Reads the manifest.
    ///
    /// # Errors
    /// If the target cannot be read, or has no complete part.
    pub fn open(target: &Target) -> Result<Self, ArchiveError> {
        Self::with_objects(target, target.objects()?)
    }

    fn with_objects(target: &Target, objects: Arc<dyn Objects>) -> Result<Self, ArchiveError> {
        // List first, because a running writer adds folders.
        let names = objects.top()?;
        let manifest = match objects.read(MANIFEST)? {
            Some(stored) => Manifest::decode(&stored.bytes, target)?,
            None if names.iter().any(|name| Part::number_of(name).is_some()) => {
                return Err(ArchiveError::NoManifest(target.clone()));
            }
            None => return Err(ArchiveError::NoBackup(target.clone())),
        };
        manifest.check_is_newest(&names, target)?;
        if manifest.parts.is_empty() {
            return Err(ArchiveError::Unfinished(target.clone()));
        }
        Ok(Self {
            target: target.clone(),
            objects,
            manifest,
        })
    }

    /// Lists the files of all part folders without the manifest. One disk reads them all.
    pub(crate) fn salvage(target: &Target, progress: OnDownload) -> Result<Vec<PartFiles>, ArchiveError> {
        let archive = Self {
            target: target.clone(),
            objects: target.objects()?,
            manifest: Manifest::default(),
        };
        let (disk, mut names) = (archive.disk(progress), archive.objects.top()?);
        names.retain(|name| Part::number_of(name).is_some());
        names.sort();
        names.dedup();
        names.iter().map(|name| archive.files_in(name, disk.clone())).collect()
    }

    /// Returns where the backup is.
    pub const fn target(&self) -> &Target {
        &self.target
    }

    /// Returns the parts, oldest first. There is at least one.
    pub fn parts(&self) -> &[Part] {
        &self.manifest.parts
    }

    /// Returns a warning for each folder with data that the manifest does not list.
    ///
    /// # Errors
    /// If the target cannot be read.
    pub fn unlisted_parts(&self) -> Result<Vec<String>, ArchiveError> {
        let mut warnings = Vec::new();
        for name in self.manifest.unlisted(&self.objects.top()?) {
            warnings.extend(self.has_data(&name)?.then(|| self.about_unlisted(&name)));
        }
        Ok(warnings)
    }

    /// Returns whether a folder has a snapshot or a log. A file gets such a name only when it is complete.
    fn has_data(&self, name: &str) -> Result<bool, ArchiveError> {
        let folder = Part::folder_of(name);
        let files = PartFiles::among(&self.objects.list(&folder)?, &self.root(), &folder, Arc::new(RealDisk));
        Ok(files.snapshot.is_some() || !files.logs.is_empty())
    }

    fn about_unlisted(&self, name: &str) -> String {
        format!(
            "{}/{name} has data that the manifest does not list, after a crash or because an older manifest was put back. It is \
             kept and never expires. To restore from it, give that folder, or a copy of it, to --from. Otherwise delete it",
            self.target
        )
    }

    /// Returns the id of the newest part's ensemble, if its leader has named one.
    pub(crate) fn ensemble(&self) -> Option<EnsembleId> {
        self.manifest.origin.ensemble.map(|identity| identity.id())
    }

    /// Returns a disk that reads the backup's files. It keeps what it has downloaded until it is dropped.
    pub(crate) fn disk(&self, progress: OnDownload) -> Arc<dyn Disk> {
        match &self.target {
            Target::Folder(_) => Arc::new(RealDisk),
            Target::S3 { .. } => Arc::new(Downloads::new(self.root(), self.objects.clone(), progress)),
        }
    }

    /// Lists the files of a part.
    pub(crate) fn files(&self, part: &Part, disk: Arc<dyn Disk>) -> Result<PartFiles, ArchiveError> {
        let mut files = self.files_in(&part.name, disk)?;
        files.logs.retain(|log| log.first <= part.last.zxid);
        let is_named = |path: &PathBuf| part.has_snapshot() && path.ends_with(part.snapshot_name());
        files.snapshot.take_if(|file| !is_named(&file.path));
        Ok(files)
    }

    fn files_in(&self, name: &str, disk: Arc<dyn Disk>) -> Result<PartFiles, ArchiveError> {
        let folder = Part::folder_of(name);
        let entries = match self.objects.list(&folder) {
            // The comparison with the manifest reports the files as missing.
            Err(error) if error.is_damage() => Vec::new(),
            entries => entries?,
        };
        Ok(PartFiles::among(&entries, &self.root(), &folder, disk))
    }

    fn root(&self) -> PathBuf {
        match &self.target {
            Target::Folder(root) => root.clone(),
            bucket @ Target::S3 { .. } => bucket.to_string().into(),
        }
    }

    /// Returns whether the retention has removed a part, or its snapshot, since the backup was opened. Its missing
    /// files are then no damage.
    pub fn has_expired(&self, part: &Part) -> bool {
        let is_same = |kept: &Part| kept.name == part.name && kept.has_snapshot() == part.has_snapshot();
        Self::with_objects(&self.target, self.objects.clone()).is_ok_and(|now| !now.parts().iter().any(is_same))
    }
}
