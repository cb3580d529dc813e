//! Follows the log of a server that runs in another process.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::Zxid;

use crate::{Disk, LogIterator, LogRecord, StoreError, layout};

/// Reads the transactions that a running zebu or Java server appends to its log. Changes and locks nothing.
///
/// A transaction is returned once it is written, which may be before the server has synced it.
#[derive(Debug)]
pub struct LogTail {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    base: Zxid,
    record_bytes_max: usize,
    log: Option<LogIterator>,
}

impl LogTail {
    /// Prepares to read the transactions after `base` in `dir`, a `version-2` directory.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, dir: &Path, base: Zxid, record_bytes_max: usize) -> Self {
        Self {
            disk,
            dir: dir.into(),
            base,
            record_bytes_max,
            log: None,
        }
    }

    /// Returns the next transaction, or `None` if the reader has caught up. A later call finds what was written since.
    ///
    /// # Errors
    /// If the log is damaged or has a gap, or the disk fails. Do not call this method again after an error.
    #[allow(clippy::should_implement_trait, reason = "as in `LogIterator`")]
    pub fn next(&mut self) -> Result<Option<LogRecord<'_>>, StoreError> {
        let log = match &mut self.log {
            Some(log) => log,
            none => none.insert(LogIterator::in_use(
                self.disk.clone(),
                &[],
                self.base,
                self.record_bytes_max,
            )?),
        };
        if log.is_at_end() {
            let mut files = layout::list_logs(&*self.disk, &self.dir)?;
            let start = files.iter().rposition(|file| file.first <= self.base);
            log.resume(files.split_off(start.unwrap_or(0)))?;
        }
        log.next()
    }
}
