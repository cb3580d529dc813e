//! The file `zebu.ensemble`, which says to which ensemble the history belongs.
//!
//! ```text
//! id=5f0c2a9be1d47733
//! firmness=founded
//! committed=200000017 2
//! check=38df121f
//! ```
//!
//! The third line is optional: a committed zxid in hexadecimal, and the epoch in which that became known. The last line
//! is the Adler-32 of the lines before it, because one wrong digit would lock the member out.
//!
//! Java and earlier releases of zebu ignore the file, so they can replace the history and leave the file behind. To
//! notice that, a member ends `currentEpoch` with a line break. All servers read such a file, and the others write it
//! without one whenever they synchronize with a leader. An identity without the line break becomes tentative.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use zebu_proto::quorum::{CommitMark, EnsembleId, EnsembleIdentity, Firmness, IdentityRecord};
use zebu_proto::{Epoch, Zxid};

use crate::layout::IDENTITY_FILE;
use crate::store::Shared;
use crate::{EpochFile, Store, StoreError};

/// Valid contents of both files are shorter than this.
const TEXT_BYTES_MAX: usize = 128;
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
    written: Mutex<Option<IdentityRecord>>,
}

impl IdentityFile {
    /// Notes that the file is gone.
    pub(crate) fn forget(&self) {
        for record in [&self.wanted, &self.written] {
            *record.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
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
        let shared = self.shared();
        let found = parse(&shared.read_text(IDENTITY_FILE)?);
        *shared.identity.written.lock().unwrap_or_else(PoisonError::into_inner) = found;
        let is_current = shared.read_text(EpochFile::Current.name())?.ends_with('\n');
        let record = found.map(|found| match is_current {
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
        if let Some(record) = wanted.filter(|_| wanted != *written) {
            // After a failure, the file may have either record.
            *written = None;
            shared.write_whole(&shared.snapshot_dir, IDENTITY_FILE, text(record).as_bytes())?;
            *written = wanted;
        }
        Ok(())
    }
}

impl Shared {
    /// Reads a short file in the snapshot directory. A missing file counts as empty.
    fn read_text(&self, name: &str) -> Result<String, StoreError> {
        let path = self.snapshot_dir.join(name);
        let failed = |error| StoreError::io("read", &path, error);
        if !self.disk.exists(&path).map_err(failed)? {
            return Ok(String::new());
        }
        let mut bytes = [0; TEXT_BYTES_MAX];
        let read = self.disk.open(&path).and_then(|file| file.read_at(&mut bytes, 0));
        Ok(String::from_utf8_lossy(&bytes[..read.map_err(failed)?]).into_owned())
    }
}

fn text(record: IdentityRecord) -> String {
    let EnsembleIdentity { id, firmness } = record.identity;
    let (_, firmness) = FIRMNESS[firmness as usize];
    let mark = |mark: CommitMark| format!("committed={:x} {}\n", mark.zxid.0, mark.epoch);
    let committed = record.committed.map(mark).unwrap_or_default();
    let lines = format!("id={id}\nfirmness={firmness}\n{committed}");
    format!("{lines}check={:x}\n", simd_adler32::adler32(&lines.as_bytes()))
}

fn parse(file: &str) -> Option<IdentityRecord> {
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
    Some(IdentityRecord { identity, committed }).filter(|record| text(*record) == file)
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
    fn a_damaged_file_counts_as_missing() {
        let whole = text(RECORD);
        assert_eq!(parse(&whole), Some(RECORD));
        assert!(whole.len() < TEXT_BYTES_MAX);
        for len in 0..whole.len() {
            assert_eq!(parse(&whole[..len]), None, "{len}");
            let changed = format!("{}3{}", &whole[..len], &whole[len + 1..]);
            assert!(changed == whole || parse(&changed).is_none(), "{changed}");
        }
    }
}
