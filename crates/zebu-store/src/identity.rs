//! The file `zebu.ensemble`, which says to which ensemble the history belongs.
//!
//! ```text
//! id=5f0c2a9be1d47733
//! firmness=founded
//! committed=200000017 2
//! synced=200000015
//! check=38df121f
//! ```
//!
//! The third line is optional: a committed zxid in hexadecimal, and the epoch in which that became known. So is the
//! fourth: the part of that history that was durable here. No leader takes it back, so a log that ends earlier is
//! damaged. The last line is the Adler-32 of the lines before it, because one wrong digit would lock the member out.
//!
//! Java ignores the file, so it can replace the history and leave the file behind. To
//! notice that, a member ends `currentEpoch` with a line break. All servers read such a file, and Java writes it
//! without one whenever it synchronizes with a leader. An identity without the line break becomes tentative.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use zebu_proto::quorum::{CommitMark, EnsembleId, EnsembleIdentity, Firmness, IdentityRecord};
use zebu_proto::{Epoch, Zxid};

use crate::layout::IDENTITY_FILE;
use crate::store::{Shared, read_text};
use crate::{EpochFile, Store, StoreError};

const FIRMNESS: [(Firmness, &str); 3] = [
    (Firmness::Tentative, "tentative"),
    (Firmness::Agreed, "agreed"),
    (Firmness::Founded, "founded"),
];

/// The state of the file in an open store.
#[derive(Debug, Default)]
pub(crate) struct IdentityFile {
    /// Whether the user of this store keeps the file up to date.
    is_kept: AtomicBool,
    /// The newest record. Never locked during a write.
    wanted: Mutex<Option<IdentityRecord>>,
    /// The record on disk. Locked during a write.
    written: Mutex<Option<Contents>>,
}

/// What the file says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Contents {
    record: IdentityRecord,
    synced: Option<Zxid>,
}

impl IdentityFile {
    /// Notes that the file is gone.
    pub(crate) fn forget(&self) {
        *self.wanted.lock().unwrap_or_else(PoisonError::into_inner) = None;
        *self.written.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns what follows the number in `currentEpoch`.
    pub(crate) fn end_of_epoch(&self) -> &'static str {
        if self.is_kept.load(Ordering::Relaxed) { "\n" } else { "" }
    }
}

impl Store {
    /// Reads the identity when a member starts, before [`Store::load_epochs`]. The caller must keep it up to date from
    /// then on. A damaged file counts as missing, because the next leader sends the identity again.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn load_identity(&self) -> Result<Option<IdentityRecord>, StoreError> {
        self.load_identity_of(Zxid(i64::MAX))
    }

    /// Like [`Store::load_identity`], but `last`, the last zxid in the directory, is known. If `currentEpoch` was deleted, `last`
    /// shows whether other software has written to the directory since zebu did.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn load_identity_of(&self, last: Zxid) -> Result<Option<IdentityRecord>, StoreError> {
        let shared = self.shared();
        let found = shared.read_identity()?;
        *shared.identity.written.lock().unwrap_or_else(PoisonError::into_inner) = found;
        let is_current = match shared.readable_epoch(EpochFile::Current)? {
            Some(_) => shared.was_last_to_follow()?,
            // Other software leaves a number in the file. Without one, only a later epoch in the history shows its work.
            None => {
                let mark = found.and_then(|found| found.record.committed);
                shared.is_damaged() || mark.is_some_and(|mark| last.epoch() <= mark.epoch)
            }
        };
        let record = found.map(|found| found.record).map(|found| match is_current {
            true => found,
            false => IdentityRecord {
                identity: EnsembleIdentity::tentative(found.identity.id),
                committed: None,
            },
        });
        if let Some(record) = record {
            self.set_identity(record);
            self.save_identity()?;
        }
        shared.identity.is_kept.store(true, Ordering::Relaxed);
        Ok(record)
    }

    /// Sets the record that [`Store::save_identity`] writes. Does not access the disk.
    pub fn set_identity(&self, record: IdentityRecord) {
        let wanted = self.shared().identity.wanted.lock();
        *wanted.unwrap_or_else(PoisonError::into_inner) = Some(record);
    }

    /// Makes the newest record durable, unless it is already. Any thread may call this.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn save_identity(&self) -> Result<(), StoreError> {
        let shared = self.shared();
        let mut written = shared.identity.written.lock().unwrap_or_else(PoisonError::into_inner);
        let wanted = *shared.identity.wanted.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(record) = wanted.filter(|_| wanted != written.map(|written| written.record)) else {
            return Ok(());
        };
        let flushed = Zxid(shared.last_flushed.load(Ordering::SeqCst));
        let synced = record.committed.map(|mark| mark.zxid.min(flushed));
        let synced = synced.filter(|_| shared.options.force_sync);
        let contents = Contents { record, synced };
        if shared.advance_mark(&mut written, contents)? {
            return Ok(());
        }
        // Only the saves with a mark are made in the background.
        if synced.is_some() {
            shared.renew_origin();
        }
        shared.write_identity(&mut written, contents)
    }
}

impl Shared {
    fn read_identity(&self) -> Result<Option<Contents>, StoreError> {
        Ok(read_text(&*self.disk, &self.snapshot_dir.join(IDENTITY_FILE))?.and_then(|text| parse(&text)))
    }

    pub(crate) fn noted_ensemble(&self) -> Result<Option<EnsembleId>, StoreError> {
        Ok(self.read_identity()?.map(|found| found.record.identity.id))
    }

    /// Overwrites the file if only its zxids change, and returns whether it did. That happens every few seconds, and `tar`
    /// fails if a directory changes while it is read. The file keeps its length and fits one sector, so a crash leaves
    /// the old or the new contents.
    fn advance_mark(&self, written: &mut Option<Contents>, contents: Contents) -> Result<bool, StoreError> {
        let term = |Contents { record, .. }| (record.identity, record.committed.map(|mark| mark.epoch));
        if written.map(term) != Some(term(contents)) {
            return Ok(false);
        }
        let (path, text) = (self.snapshot_dir.join(IDENTITY_FILE), text(contents));
        let file = self.disk.open_unshared(&path);
        let Some(file) = file.filter(|file| file.len().ok() == Some(text.len() as u64)) else {
            return Ok(false);
        };
        *written = None;
        let synced = file.write_at(text.as_bytes(), 0).and_then(|()| file.sync_data());
        synced.map_err(|error| StoreError::io("write", &path, error))?;
        *written = Some(contents);
        Ok(true)
    }

    fn write_identity(&self, written: &mut Option<Contents>, contents: Contents) -> Result<(), StoreError> {
        // After a failure, the file may have either record.
        *written = None;
        self.write_whole(&self.snapshot_dir, IDENTITY_FILE, text(contents).as_bytes())?;
        *written = Some(contents);
        Ok(())
    }

    /// Returns whether no other software has followed a leader since a member that keeps the identity did.
    pub(crate) fn was_last_to_follow(&self) -> Result<bool, StoreError> {
        let text = read_text(&*self.disk, &self.snapshot_dir.join(EpochFile::Current.name()))?;
        Ok(text.is_some_and(|text| text.ends_with('\n')))
    }

    /// Returns the zxid that the history must reach according to the identity file.
    pub(crate) fn synced_by_identity(&self) -> Result<Option<Zxid>, StoreError> {
        Ok(self.synced_as_member()?.filter(|_| self.options.is_member))
    }

    /// Like [`Shared::synced_by_identity`], also on a standalone server.
    pub(crate) fn synced_as_member(&self) -> Result<Option<Zxid>, StoreError> {
        // Other software leaves a number in `currentEpoch`.
        let is_left_by_other = self.readable_epoch(EpochFile::Current)?.is_some() && !self.was_last_to_follow()?;
        Ok(self
            .read_identity()?
            .filter(|_| !is_left_by_other)
            .and_then(|found| found.synced))
    }

    /// Makes the identity file claim nothing after `last`. Only a leader with another history takes back so much.
    pub(crate) fn shorten_identity(&self, last: Zxid) -> Result<(), StoreError> {
        let mut written = self.identity.written.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(found) = self.read_identity()?.filter(|found| found.synced > Some(last)) else {
            return Ok(());
        };
        let (committed, synced) = (None, None);
        let record = IdentityRecord {
            committed,
            ..found.record
        };
        self.write_identity(&mut written, Contents { record, synced })
    }
}

fn text(Contents { record, synced }: Contents) -> String {
    let EnsembleIdentity { id, firmness } = record.identity;
    let (_, firmness) = FIRMNESS[firmness as usize];
    let mark = |mark: CommitMark| format!("committed={:x} {}\n", mark.zxid.0, mark.epoch);
    let committed = record.committed.map(mark).unwrap_or_default();
    let synced = synced.map(|zxid| format!("synced={:x}\n", zxid.0)).unwrap_or_default();
    let lines = format!("id={id}\nfirmness={firmness}\n{committed}{synced}");
    format!("{lines}check={:x}\n", simd_adler32::adler32(&lines.as_bytes()))
}

fn parse(file: &str) -> Option<Contents> {
    let value = |key| file.lines().find_map(|line| line.strip_prefix(key));
    let id = EnsembleId(u64::from_str_radix(value("id=")?, 16).ok()?);
    let (firmness, _) = FIRMNESS
        .into_iter()
        .find(|(_, name)| value("firmness=") == Some(name))?;
    let committed = value("committed=").and_then(|mark| {
        let (zxid, epoch) = mark.split_once(' ')?;
        Some(CommitMark {
            zxid: Zxid(i64::from_str_radix(zxid, 16).ok()?),
            epoch: Epoch(epoch.parse().ok()?),
        })
    });
    let identity = EnsembleIdentity { id, firmness };
    let record = IdentityRecord { identity, committed };
    let synced = value("synced=").and_then(|zxid| i64::from_str_radix(zxid, 16).ok().map(Zxid));
    Some(Contents { record, synced }).filter(|contents| text(*contents) == file)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::StoreOptions;
    use crate::sim_disk::SimDisk;

    const RECORD: IdentityRecord = IdentityRecord {
        identity: EnsembleIdentity {
            id: EnsembleId(u64::MAX),
            firmness: Firmness::Founded,
        },
        committed: Some(CommitMark {
            zxid: Zxid(i64::MAX),
            epoch: Epoch(u32::MAX),
        }),
    };

    #[test]
    fn an_identity_is_tentative_for_good_once_other_software_has_followed_a_leader() {
        let disk = SimDisk::new(0);
        let open = || Store::open(Arc::new(disk.clone()), StoreOptions::new("/data")).unwrap();
        let member = || {
            let store = open();
            let record = store.load_identity().unwrap();
            store.write_epoch(EpochFile::Current, Epoch(3)).unwrap();
            (record, store)
        };
        let (record, store) = member();
        assert_eq!(record, None);
        store.set_identity(RECORD);
        store.save_identity().unwrap();
        drop(store);
        assert_eq!(member().0, Some(RECORD));
        // The same epoch again, written as Java does.
        open().write_epoch(EpochFile::Current, Epoch(3)).unwrap();
        let tentative = IdentityRecord {
            identity: EnsembleIdentity::tentative(RECORD.identity.id),
            committed: None,
        };
        assert_eq!(member().0, Some(tentative));
        assert_eq!(member().0, Some(tentative));
    }

    #[test]
    fn deleted_epoch_files_leave_the_identity_unless_the_history_has_a_later_epoch() {
        let committed = Some(CommitMark {
            zxid: Zxid::epoch_start(Epoch(3)).next(),
            epoch: Epoch(3),
        });
        let record = IdentityRecord { committed, ..RECORD };
        for (epoch, is_kept) in [(3, true), (4, false)] {
            let disk = SimDisk::new(0);
            let open = || Store::open(Arc::new(disk.clone()), StoreOptions::new("/data")).unwrap();
            let store = open();
            store.set_identity(record);
            store.save_identity().unwrap();
            drop(store);
            let found = open().load_identity_of(Zxid::epoch_start(Epoch(epoch)).next());
            assert_eq!(found.unwrap() == Some(record), is_kept, "{epoch}");
        }
    }

    #[test]
    fn a_damaged_file_counts_as_missing() {
        let (record, synced) = (RECORD, Some(Zxid(i64::MAX)));
        let whole = text(Contents { record, synced });
        assert_eq!(parse(&whole), Some(Contents { record, synced }));
        for len in 0..whole.len() {
            assert_eq!(parse(&whole[..len]), None, "{len}");
            let changed = format!("{}3{}", &whole[..len], &whole[len + 1..]);
            assert!(changed == whole || parse(&changed).is_none(), "{changed}");
        }
    }
}
