//! Evicts obsolete files from the operating system's page cache.
//!
//! A server rarely reads the files it writes, yet the kernel keeps them cached until memory runs low. Evicting them has
//! two benefits. First, they no longer count toward a container's memory usage. Second, log writes get faster, because
//! reusing recently freed pages is cheaper than touching long-idle memory, especially in a virtual machine.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use zebu_proto::Zxid;

use crate::Disk;

/// Files that this store has finished writing and that may still be in the page cache.
#[derive(Debug, Default)]
pub(crate) struct CachedFiles {
    /// Each file's last zxid and path.
    files: Mutex<Vec<(Zxid, PathBuf)>>,
}

impl CachedFiles {
    /// Remembers a finished snapshot or log file, so that it can be evicted from the page cache later. `last` is the
    /// file's last transaction.
    pub(crate) fn add(&self, last: Zxid, path: PathBuf) {
        let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        files.push((last, path));
    }

    /// Evicts the files whose last transaction is older than the zxid `snapshot`. Files needed for a restart stay in
    /// the cache.
    pub(crate) fn evict_before(&self, disk: &dyn Disk, snapshot: Zxid) {
        let obsolete: Vec<_> = {
            let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
            files.extract_if(.., |(last, _)| *last < snapshot).collect()
        };
        // Evict the files only after releasing the mutex, so that a slow eviction cannot block the log writer.
        for (_, path) in obsolete {
            disk.evict(&path);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zebu_proto::jute::Write;

    use super::*;
    use crate::sim_disk::SimDisk;
    use crate::{Sections, Store, StoreOptions};

    /// Returns a bare transaction header, which is all that the log writer looks at.
    fn txn(zxid: Zxid) -> Vec<u8> {
        let mut header = vec![0; 12];
        header.long(zxid.0);
        header.resize(32, 0);
        header
    }

    #[test]
    fn only_the_files_that_a_restart_reads_stay_in_the_cache() {
        let store = Store::open(Arc::new(SimDisk::new(1)), StoreOptions::new("/zebu")).unwrap();
        let mut log = store.log_writer(Zxid::ZERO);
        for zxid in (1..=6).map(Zxid) {
            log.append(zxid, &txn(zxid)).unwrap();
            if zxid.0 % 2 == 0 {
                log.roll().unwrap();
            }
        }
        for zxid in [1, 3].map(Zxid) {
            let snapshot = store.snapshot_writer(zxid).unwrap();
            snapshot.finish(Sections::default()).unwrap();
        }
        let cached = store.shared().cached.files.lock().unwrap();
        let names: Vec<_> = cached.iter().map(|(_, path)| path.file_name().unwrap()).collect();
        assert_eq!(names, ["log.3", "log.5", "snapshot.3"]);
    }
}
