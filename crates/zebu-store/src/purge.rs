//! Deletes files made obsolete by newer snapshots.
//!
//! The purge rule comes from `org.apache.zookeeper.server.PurgeTxnLog`. Java ZooKeeper checks only the last bytes of
//! the snapshots it keeps, so it may delete the only undamaged one. Zebu verifies all of a snapshot's checksums before
//! deleting older snapshots.

use std::path::{Path, PathBuf};

use zebu_proto::Zxid;

use crate::{SnapshotFile, Store, StoreError, layout, list_old_replaced, snapshot};

/// The files deleted by a purge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Purged {
    /// Paths of the deleted files.
    pub paths: Vec<PathBuf>,
    /// Total size of the deleted files.
    pub bytes: u64,
}

impl Store {
    /// Deletes old files. Keeps the `retain` newest intact snapshots (at least one) and the log files needed to recover
    /// from the oldest of them. Deletes nothing if there are fewer than `retain` intact snapshots, or before a repair.
    ///
    /// Any snapshot that this store did not load or write itself is read in full to verify it. An operator's copies
    /// ([`SnapshotFile::is_copy`]) are neither counted nor deleted.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn purge(&self, retain: usize) -> Result<Purged, StoreError> {
        if self.awaits_repair() {
            return Ok(Purged::default());
        }
        let mut snapshots = self.snapshots()?;
        snapshots.retain(|snapshot| !snapshot.is_copy());
        let Some(oldest) = self.oldest_kept(&snapshots, retain.max(1))? else {
            return Ok(Purged::default());
        };
        let shared = self.shared();
        let mut purged = Purged::default();
        let mut doomed = |path: PathBuf, len: u64| {
            purged.paths.push(path.clone());
            purged.bytes += len;
            path
        };
        // Delete snapshots before log files, and older files before newer ones. If the process stops partway through,
        // the remaining files are then still sufficient for recovery.
        let mut old_snapshots: Vec<PathBuf> = snapshots
            .into_iter()
            .rev()
            .filter(|snapshot| snapshot.zxid < oldest)
            .map(|snapshot| doomed(snapshot.path, snapshot.len))
            .collect();
        let logs = self.logs()?;
        let needed = logs.iter().rposition(|log| log.first <= oldest).unwrap_or(0);
        let mut old_logs: Vec<PathBuf> = Vec::new();
        for log in logs.iter().take(needed) {
            old_logs.push(doomed(log.path.clone(), log.len));
        }
        let entries = shared.disk.entries(&shared.log_dir);
        for entry in entries.map_err(|error| StoreError::io("list", &shared.log_dir, error))? {
            if layout::parse_cut_name(&entry.name).is_some_and(|first| first < oldest) {
                old_logs.push(doomed(shared.log_dir.join(&entry.name), entry.len));
            }
        }
        let mut add_replaced = |dir: &Path, old: &mut Vec<PathBuf>| {
            let entries = list_old_replaced(&*shared.disk, dir, oldest, &logs);
            let entries = entries.map_err(|error| StoreError::io("list", dir, error))?;
            old.extend(entries.iter().map(|entry| doomed(dir.join(&entry.name), entry.len)));
            Ok::<_, StoreError>(())
        };
        add_replaced(&shared.log_dir, &mut old_logs)?;
        if shared.snapshot_dir != shared.log_dir {
            add_replaced(&shared.snapshot_dir, &mut old_snapshots)?;
        }
        shared.remove_in_order(&shared.snapshot_dir, old_snapshots)?;
        shared.remove_in_order(&shared.log_dir, old_logs)?;
        Ok(purged)
    }

    /// Finds the `retain` newest undamaged snapshots, and returns the lowest zxid among them. Returns `None` if fewer
    /// than `retain` snapshots are undamaged.
    fn oldest_kept(&self, snapshots: &[SnapshotFile], retain: usize) -> Result<Option<Zxid>, StoreError> {
        let mut good = 0;
        for snapshot in snapshots {
            if self.is_good(snapshot)? {
                good += 1;
                if good == retain {
                    return Ok(Some(snapshot.zxid));
                }
            }
        }
        Ok(None)
    }

    fn is_good(&self, snapshot: &SnapshotFile) -> Result<bool, StoreError> {
        let shared = self.shared();
        if shared.trusts(&snapshot.path) {
            return Ok(true);
        }
        if snapshot::verify(&*shared.disk, snapshot, self.options().record_bytes_max).is_err() {
            return Ok(false);
        }
        shared.sync_file(&snapshot.path)?;
        shared.trust(&snapshot.path);
        Ok(true)
    }
}
