//! Adds to a backup. Files come first and the manifest last, and every call that fails can be repeated.

use std::collections::BTreeSet;
use std::sync::Arc;

use zebu_tree::Tree;

use super::lease::{LEASE, Lease};
use super::manifest::{Checksum, MANIFEST, Manifest};
use super::objects::{Objects, Version};
use super::{ArchiveError, LastTxn, Mark, Origin, Part, Target, formats};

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
    lease: Lease,
    /// The manifest in the target, and its version.
    stored: Manifest,
    version: Version,
    /// The manifest that the next commit writes.
    next: Manifest,
    /// Whether this process began the newest part. Only then may it append.
    has_part: bool,
    log: Option<OpenLog>,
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
    /// Takes over a target that is empty or has a backup.
    pub(crate) fn open(target: &Target) -> Result<Self, ArchiveError> {
        let objects = target.objects()?;
        // Look before taking the lease, so that no file is left in a wrong place.
        read_manifest(target, &*objects)?;
        let writer = fastrand::u32(..);
        let lease = Lease::take(target, &objects, writer)?;
        let (mut stored, version) = read_manifest(target, &*objects)?;
        stored.writer = writer;
        Ok(Self {
            target: target.clone(),
            objects,
            lease,
            next: stored.clone(),
            stored,
            version,
            has_part: false,
            log: None,
        })
    }

    /// Returns the parts, including what is not committed yet.
    pub(crate) fn parts(&self) -> &[Part] {
        &self.next.parts
    }

    pub(crate) const fn origin(&mut self) -> &mut Origin {
        &mut self.next.origin
    }

    pub(crate) const fn last_txn(&self) -> Option<LastTxn> {
        self.next.last_txn
    }

    /// Returns whether [`Writer::begin_part`] must come before the next [`Writer::append`].
    pub(crate) fn needs_part(&self) -> bool {
        let is_full = |part: &Part| part.log.bytes > part.snapshot.bytes.max(PART_LOG_BYTES);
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
            name: Part::name_for(newest_number(&self.next).saturating_add(1), self.next.writer),
            first,
            last: first,
            until_ms: time_ms.max(first.time_ms),
            continues: same.is_some(),
            nodes: tree.node_count() as u64,
            snapshot: Checksum::default(),
            log: Checksum::default(),
        };
        let key = part.snapshot_key();
        self.objects.write_pieces(
            &key,
            &mut formats::snapshot(tree).inspect(|piece| {
                part.snapshot.add(piece);
                progress(piece.len() as u64);
            }),
        )?;
        self.next.last_txn.take_if(|_| !part.continues);
        self.next.parts.push(part);
        (self.has_part, self.log) = (true, None);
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
        self.confirm(mark.time_ms);
    }

    /// Records that the newest state was still current at `time_ms`.
    pub(crate) fn confirm(&mut self, time_ms: i64) {
        if let Some(part) = self.next.parts.last_mut() {
            part.until_ms = part.until_ms.max(time_ms);
        }
    }

    /// Makes everything that was added durable, and visible to readers.
    pub(crate) fn commit(&mut self) -> Result<(), ArchiveError> {
        if let Some(log) = self.log.as_mut().filter(|log| log.content.len() > log.stored_bytes) {
            // The condition keeps a delayed request from replacing the file with a shorter one.
            if !self
                .objects
                .replace(&log.key, &log.content, &mut log.version, &|_| true)?
            {
                return Err(self
                    .target
                    .damaged(&log.key, "it was removed while it was being written"));
            }
            log.stored_bytes = log.content.len();
            log.written_bytes += log.content.len();
        }
        self.log.take_if(|log| log.written_bytes >= LOG_WRITTEN_BYTES_MAX);
        self.write_manifest(self.next.clone())
    }

    /// Removes the parts that end before `time_ms`, except the newest, and what killed writers have left behind.
    pub(crate) fn expire(&mut self, time_ms: i64) -> Result<(), ArchiveError> {
        // List first: a writer that takes over later creates its folders later, and one that has taken over makes the
        // write of the manifest fail.
        let mut folders: BTreeSet<_> = self
            .objects
            .top()?
            .into_iter()
            .filter(|name| Part::number_of(name).is_some())
            .collect();
        let mut manifest = self.stored.clone();
        let older = manifest.parts.split_last().map_or(&[][..], |(_, older)| older);
        let expired = older.iter().take_while(|part| part.until_ms < time_ms).count();
        for part in &self.next.parts[expired..] {
            folders.remove(&part.name);
        }
        if expired == 0 && folders.is_empty() {
            return Ok(());
        }
        manifest.parts.drain(..expired);
        self.write_manifest(manifest)?;
        self.next.parts.drain(..expired);
        folders.iter().try_for_each(|name| self.objects.remove_folder(name))
    }

    fn write_manifest(&mut self, manifest: Manifest) -> Result<(), ArchiveError> {
        let is_own =
            |found: &[u8]| Manifest::decode(found, &self.target).is_ok_and(|found| found.writer == manifest.writer);
        if self.lease.is_lost()
            || !self
                .objects
                .replace(MANIFEST, &manifest.encode(), &mut self.version, &is_own)?
        {
            return Err(ArchiveError::TakenOver(self.target.clone()));
        }
        self.stored = manifest;
        Ok(())
    }
}

fn newest_number(manifest: &Manifest) -> u32 {
    manifest
        .parts
        .last()
        .and_then(|part| Part::number_of(&part.name))
        .unwrap_or(0)
}

fn read_manifest(target: &Target, objects: &dyn Objects) -> Result<(Manifest, Version), ArchiveError> {
    let mut names = objects.top()?;
    if let Some(stored) = objects.read(MANIFEST)? {
        let manifest = Manifest::decode(&stored.bytes, target)?;
        // A killed writer leaves at most the next number behind. Later parts must not be removed as leftovers.
        let next = newest_number(&manifest).saturating_add(1);
        return match names.iter().find(|name| Part::number_of(name) > Some(next)) {
            Some(name) => Err(target.damaged(MANIFEST, format!("it is older than {name}; save to a new target"))),
            None => Ok((manifest, stored.version)),
        };
    }
    if names.iter().any(|name| Part::number_of(name).is_some()) {
        return Err(ArchiveError::NoManifest(target.clone()));
    }
    names.retain(|name| !name.starts_with('.') && !["", LEASE, "lost+found"].contains(&name.as_str()));
    match names.pop() {
        Some(name) => Err(ArchiveError::NotEmpty {
            target: target.clone(),
            name,
        }),
        None => Ok((Manifest::default(), Version::Absent)),
    }
}
