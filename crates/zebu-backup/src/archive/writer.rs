//! Adds to a backup. Files come first and the manifest last, and every call that fails can be repeated.

use std::collections::BTreeSet;
use std::sync::Arc;

use zebu_tree::Tree;

use super::lease::{LEASE, Lease};
use super::manifest::{Checksum, MANIFEST, Manifest};
use super::objects::{Objects, Stored, Version};
use super::{
    Archive, ArchiveError, Depth, LastTxn, Mandate, Mark, Origin, Part, SKEW_MS_MAX, Target, folder, formats, retention,
};
use crate::pipeline;

/// A bucket cannot append, so each commit writes the newest log file again. The next file begins when these writes add
/// up to this many bytes. With a commit a second, that is every five minutes at 200 bytes a second, and every four
/// seconds at a megabyte a second.
const LOG_WRITTEN_BYTES_MAX: usize = 8 << 20;
/// A part is full when its log exceeds both this size and its snapshot. This bounds the time of a restore.
const PART_LOG_BYTES: u64 = 256 << 20;

/// The only writer of a target.
pub(crate) struct Writer {
    target: Target,
    objects: Arc<dyn Objects>,
    /// `None` while a full bucket refuses it.
    lease: Option<Lease>,
    /// The manifest in the target, and its version.
    stored: Manifest,
    version: Version,
    /// Checksum of the manifest that this process has found.
    found_crc32: u32,
    /// The manifest that the next commit writes.
    next: Manifest,
    /// Whether this process began the newest part. Only then may it append.
    has_part: bool,
    log: Option<OpenLog>,
    mandate: Mandate,
    /// The folders with data that the manifest does not list, and that have been reported.
    unlisted: BTreeSet<String>,
    /// The device of a folder.
    device: Option<u64>,
    /// Whether a file has been missed since the last [`Writer::check_newest_part`].
    has_missed_file: bool,
}

struct OpenLog {
    key: String,
    version: Version,
    content: Vec<u8>,
    /// Length of the file in the target.
    stored_bytes: usize,
    /// Sum of the lengths of all writes.
    written_bytes: usize,
}

impl Writer {
    /// Takes over a target that is empty or has a backup. The caller will remove the parts that end before `keep_ms`.
    pub(crate) fn open(target: &Target, mandate: Mandate, keep_ms: i64) -> Result<Self, ArchiveError> {
        Self::with_objects(target, target.objects()?, mandate, keep_ms)
    }

    pub(super) fn with_objects(
        target: &Target,
        objects: Arc<dyn Objects>,
        mandate: Mandate,
        keep_ms: i64,
    ) -> Result<Self, ArchiveError> {
        // Look before taking the lease, so that no file is left in a wrong place.
        let (before, _) = read_manifest(target, &*objects)?;
        let writer = fastrand::u32(..);
        let lease = match Lease::take(target, &objects, writer) {
            // A store that is full accepts the lease after the removal.
            Err(error @ ArchiveError::Store { .. })
                if error.may_be_full() && !mandate.expired(&before.parts, keep_ms).is_empty() =>
            {
                None
            }
            lease => Some(lease?),
        };
        let (mut stored, found) = read_manifest(target, &*objects)?;
        stored.writer = writer;
        stored.is_followed |= stored.last_txn.is_some();
        Ok(Self {
            target: target.clone(),
            objects,
            lease,
            next: stored.clone(),
            stored,
            found_crc32: crc32fast::hash(&found.bytes),
            version: found.version,
            has_part: false,
            log: None,
            mandate,
            unlisted: BTreeSet::new(),
            device: match target {
                Target::Folder(root) => folder::device(root),
                Target::S3 { .. } => None,
            },
            has_missed_file: false,
        })
    }

    /// Returns whether there is a reason to call [`Writer::check_newest_part`] at once.
    pub(crate) const fn has_missed_file(&self) -> bool {
        self.has_missed_file
    }

    /// Checks that the target still has the files of the newest committed part. A lost part stays in the manifest, so
    /// that readers report it, and so that its files are not taken for leftovers if they come back.
    pub(crate) fn check_newest_part(&mut self) -> Result<(), ArchiveError> {
        self.has_missed_file = false;
        let Some(part) = self.stored.parts.last() else {
            return Ok(());
        };
        let archive = self.archive();
        let files = archive.files(part, archive.disk(Arc::new(|_| ())))?;
        files.check_snapshot(part, Depth::Lengths)?;
        files.check_log(part, Depth::Lengths)
    }

    /// Returns whether the target has accepted a write.
    pub(crate) const fn has_lease(&self) -> bool {
        self.lease.is_some()
    }

    /// Returns what is committed, for reading.
    pub(crate) fn archive(&self) -> Archive {
        Archive {
            target: self.target.clone(),
            objects: self.objects.clone(),
            manifest: self.stored.clone(),
        }
    }

    /// Returns the parts that stay whole, however old they are.
    pub(crate) fn spared(&self) -> impl Iterator<Item = &Part> {
        self.parts().iter().filter(|part| self.mandate.spares(part))
    }

    /// Whether a backup has followed the servers into this target.
    pub(crate) const fn is_followed(&mut self) -> &mut bool {
        &mut self.next.is_followed
    }

    /// Returns the parts, including what is not committed yet.
    pub(crate) fn parts(&self) -> &[Part] {
        &self.next.parts
    }

    pub(crate) const fn origin(&self) -> &Origin {
        &self.next.origin
    }

    pub(crate) const fn origin_mut(&mut self) -> &mut Origin {
        &mut self.next.origin
    }

    pub(crate) const fn last_txn(&self) -> Option<LastTxn> {
        self.next.last_txn
    }

    /// Returns whether [`Writer::begin_part`] must come before the next [`Writer::append`].
    pub(crate) fn needs_part(&self) -> bool {
        let is_full = |part: &Part| part.log.bytes > part.snapshot_bytes().max(PART_LOG_BYTES);
        !self.has_part || self.parts().last().is_some_and(is_full)
    }

    pub(crate) fn unstored_bytes(&self) -> usize {
        self.log.as_ref().map_or(0, |log| log.content.len() - log.stored_bytes)
    }

    /// Writes a snapshot of `tree`, which was current at `time_ms`. The next commit adds it to the backup.
    pub(crate) fn begin_part(
        &mut self,
        tree: &mut Tree,
        time_ms: i64,
        progress: &dyn Fn(u64),
    ) -> Result<(), ArchiveError> {
        // A manifest without parts distinguishes an interrupted first snapshot from a backup that lost its manifest.
        self.commit()?;
        let before = self.parts().last();
        let first = Mark {
            zxid: tree.last_zxid(),
            time_ms,
            digest: tree.digest(),
        };
        let same = before.filter(|part| (part.last.zxid, part.last.digest) == (first.zxid, first.digest));
        let first = Mark {
            time_ms: same.map_or(time_ms, |part| part.until_ms),
            ..first
        };
        let mut part = Part {
            name: Part::name_for(self.next.next_number(), self.next.writer),
            first,
            last: first,
            until_ms: first.time_ms,
            continues: same.is_some(),
            is_continuous: self.mandate.follows,
            nodes: tree.node_count() as u64,
            snapshot: None,
            is_compressed: true,
            log: Checksum::default(),
            leaps: Vec::new(),
        };
        let (key, snapshot) = (part.snapshot_key(), part.snapshot.insert(Checksum::default()));
        pipeline::run(formats::snapshot(tree), |pieces| {
            let mut pieces = formats::compressed(pieces).inspect(|piece| {
                snapshot.add(piece);
                progress(piece.len() as u64);
            });
            self.objects.write_pieces(&key, &mut pieces)
        })?;
        self.next.last_txn.take_if(|_| !part.continues);
        self.next.parts.push(part);
        (self.has_part, self.log) = (true, None);
        self.confirm(time_ms);
        Ok(())
    }

    /// Adds a committed transaction, which leads to the state `mark`.
    pub(crate) fn append(&mut self, txn: &[u8], identity: LastTxn, mark: Mark) {
        let part = self
            .next
            .parts
            .last_mut()
            .filter(|_| self.has_part)
            .expect("a part was begun");
        assert!(mark.zxid > part.last.zxid);
        let log = self.log.get_or_insert_with(|| {
            part.log.add(formats::LOG_HEADER);
            OpenLog {
                key: part.log_key(mark.zxid),
                version: Version::Absent,
                content: formats::LOG_HEADER.to_vec(),
                stored_bytes: 0,
                written_bytes: 0,
            }
        });
        let start = log.content.len();
        formats::log_record(&mut log.content, txn);
        part.log.add(&log.content[start..]);
        part.last = mark;
        self.next.last_txn = Some(identity);
    }

    /// Records that the time of the last transaction is `ahead_ms` after the backup's clock.
    pub(crate) fn note_leap(&mut self, ahead_ms: i64) {
        if let Some(part) = self.next.parts.last_mut() {
            part.note_leap(ahead_ms);
        }
    }

    /// Records that the newest state was still current at `time_ms`. A much later time from before was that of a wrong
    /// clock.
    pub(crate) fn confirm(&mut self, time_ms: i64) {
        if let Some(part) = self.next.parts.last_mut()
            && !(0..=SKEW_MS_MAX).contains(&part.until_ms.saturating_sub(time_ms))
        {
            part.until_ms = time_ms;
        }
    }

    /// Makes everything that was added durable, and visible to readers.
    pub(crate) fn commit(&mut self) -> Result<(), ArchiveError> {
        self.keep_lease()?;
        if let Some(log) = self.log.as_mut().filter(|log| log.content.len() > log.stored_bytes) {
            // The condition keeps a delayed request from replacing the file with a shorter one.
            if !self
                .objects
                .replace(&log.key, &log.content, &mut log.version, &|_| true)?
            {
                // The next attempt writes the whole file again.
                (log.version, self.has_missed_file) = (Version::Absent, true);
                return Err(unsteady(&self.target, &log.key));
            }
            log.stored_bytes = log.content.len();
            log.written_bytes += log.content.len();
        }
        self.log.take_if(|log| log.written_bytes >= LOG_WRITTEN_BYTES_MAX);
        self.write_manifest(self.next.clone())
    }

    /// Removes the parts that have expired by `keep_ms`, and what killed writers have left. Returns whether there was
    /// anything to remove.
    pub(crate) fn expire(&mut self, keep_ms: i64) -> Result<bool, ArchiveError> {
        // List first: a writer that takes over later creates its folders later, and one that has taken over makes the
        // write of the manifest fail.
        let names = self.objects.top()?;
        let leftovers = self.leftovers(&names)?;
        let expired = self.mandate.expired(&self.stored.parts, keep_ms);
        let without_expired = |manifest: &Manifest| {
            let mut manifest = manifest.clone();
            retention::remove(&mut manifest.parts, &expired);
            manifest.expired.extend(expired.iter().cloned());
            manifest.expired.retain(|name| names.contains(name));
            manifest
        };
        let (manifest, next) = (without_expired(&self.stored), without_expired(&self.next));
        if expired.is_empty() && leftovers.is_empty() && manifest.expired.is_empty() {
            self.next = next;
            return Ok(false);
        }
        match self.write_manifest(manifest.clone()) {
            Ok(()) => {
                self.next = next;
                let mut folders = manifest.expired.iter().chain(&leftovers);
                folders.try_for_each(|name| self.objects.remove_folder(name))?;
            }
            // A full target accepts no manifest until the files are gone.
            Err(error) if error.may_be_full() && !expired.is_empty() => {
                self.check_manifest_is_own()?;
                let mut folders = manifest.expired.iter();
                folders.try_for_each(|name| self.objects.remove_folder(name))?;
                (self.stored, self.next) = (manifest.clone(), next);
                self.write_manifest(manifest)?;
            }
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Returns the unlisted folders that cannot be anybody's backup: those without a complete file, and this writer's
    /// own failed attempts. Reports the others, once each.
    fn leftovers(&mut self, names: &[String]) -> Result<Vec<String>, ArchiveError> {
        let (archive, mut leftovers) = (self.archive(), Vec::new());
        for name in &self.next.unlisted(names) - &self.unlisted {
            if Part::is_by(&name, self.next.writer) || !archive.has_data(&name)? {
                leftovers.push(name);
            } else {
                tracing::warn!("{}", archive.about_unlisted(&name));
                self.unlisted.insert(name);
            }
        }
        Ok(leftovers)
    }

    /// Removes the snapshot of a committed part. The caller has checked that the parts before lead to it.
    pub(crate) fn thin_out(&mut self, index: usize) -> Result<(), ArchiveError> {
        let mut manifest = self.stored.clone();
        let key = manifest.parts[index].snapshot_key();
        manifest.parts[index].snapshot = None;
        self.write_manifest(manifest)?;
        self.next.parts[index].snapshot = None;
        self.objects.remove(&key)
    }

    fn write_manifest(&mut self, manifest: Manifest) -> Result<(), ArchiveError> {
        self.keep_lease()?;
        let is_own =
            |found: &[u8]| Manifest::decode(found, &self.target).is_ok_and(|found| found.writer == manifest.writer);
        if !self
            .objects
            .replace(MANIFEST, &manifest.encode(), &mut self.version, &is_own)?
        {
            self.check_manifest_is_own()?;
            return Err(unsteady(&self.target, MANIFEST));
        }
        self.stored = manifest;
        Ok(())
    }

    /// A wrong answer of the store loses the lease too, so only the traces of another writer end this one.
    fn keep_lease(&mut self) -> Result<(), ArchiveError> {
        if self.lease.as_ref().is_some_and(|lease| !lease.is_lost()) {
            return Ok(());
        }
        (self.lease, self.has_missed_file) = (None, true);
        self.check_volume()?;
        self.check_manifest_is_own()?;
        let lease = match Lease::take(&self.target, &self.objects, self.next.writer) {
            Err(ArchiveError::InUse { .. }) => return Err(ArchiveError::TakenOver(self.target.clone())),
            lease => lease?,
        };
        self.check_manifest_is_own()?;
        self.lease = Some(lease);
        Ok(())
    }

    /// A removed folder is made again, but not below a bare mount point: it would fill another disk, and be hidden later.
    fn check_volume(&mut self) -> Result<(), ArchiveError> {
        let Target::Folder(root) = &self.target else {
            return Ok(());
        };
        let device = folder::device(root);
        if device != self.device && !root.join(MANIFEST).exists() {
            return Err(ArchiveError::Store {
                action: "write",
                place: self.target.to_string(),
                why: "its volume is gone; mount it again, or restart the backup to begin a new one there".to_owned(),
                is_transient: false,
                lacks_rights: false,
            });
        }
        self.device = device;
        Ok(())
    }

    /// Checks that no other writer has replaced the manifest, and prepares to replace a lost or damaged one.
    fn check_manifest_is_own(&mut self) -> Result<(), ArchiveError> {
        let Some(found) = self.objects.read(MANIFEST)? else {
            (self.version, self.has_missed_file) = (Version::Absent, true);
            return Ok(());
        };
        let is_own = match Manifest::decode(&found.bytes, &self.target) {
            Ok(manifest) => manifest.writer == self.next.writer || crc32fast::hash(&found.bytes) == self.found_crc32,
            Err(error) => error.is_damage(),
        };
        if !is_own {
            return Err(ArchiveError::TakenOver(self.target.clone()));
        }
        self.version = found.version;
        Ok(())
    }
}

#[cfg(test)]
impl Writer {
    pub(super) fn end_log_file(&mut self) {
        self.log = None;
    }

    pub(super) const fn pretend_other_device(&mut self) {
        self.device = Some(u64::MAX);
    }

    pub(super) fn lose_lease(&mut self) {
        self.lease = None;
    }
}

fn unsteady(target: &Target, key: &str) -> ArchiveError {
    ArchiveError::Store {
        action: "write",
        place: format!("{target}/{key}"),
        why: "the store no longer has what was written last".to_owned(),
        is_transient: true,
        lacks_rights: false,
    }
}

fn read_manifest(target: &Target, objects: &dyn Objects) -> Result<(Manifest, Stored), ArchiveError> {
    let mut names = objects.top()?;
    if let Some(stored) = objects.read(MANIFEST)? {
        let mut manifest = Manifest::decode(&stored.bytes, target)?;
        let unlisted = manifest.unlisted(&names);
        let numbers = unlisted.iter().filter_map(|name| Part::number_of(name));
        manifest.unlisted_number = numbers.fold(manifest.unlisted_number, u32::max);
        return Ok((manifest, stored));
    }
    if names.iter().any(|name| Part::number_of(name).is_some()) {
        return Err(ArchiveError::NoManifest(target.clone()));
    }
    names.retain(|name| !name.starts_with('.') && !["", LEASE, "lost+found"].contains(&name.as_str()));
    let nothing = Stored {
        bytes: Vec::new(),
        version: Version::Absent,
    };
    match names.pop() {
        Some(name) => Err(ArchiveError::NotEmpty {
            target: target.clone(),
            name,
        }),
        None => Ok((Manifest::default(), nothing)),
    }
}
