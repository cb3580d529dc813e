//! The snapshots and logs of one data directory.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::txn::TxnRecord;
use zebu_proto::{Epoch, Zxid};
pub(super) use zebu_recovery::past::before;
use zebu_recovery::past::{Found, LogReader, next_txn};
use zebu_store::{
    Disk, EpochFile, LogFile, LogIterator, Notes, RealDisk, SnapshotFile, StoreError, VERSION_DIR, list_logs,
    list_snapshots,
};

use super::directory::ASIDE_INFIX;
use super::{Doubt, EPOCH_STEP, PastError, Progress, Warning};
use crate::archive::{Part, PartFiles, Target};

/// Maximum length of a transaction or node. The server's `jute.maxbuffer` is unknown; the file's size bounds the memory.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 30;

/// Receives the progress of long work.
pub(super) type Report<'a> = &'a dyn Fn(Progress);

/// The files that a data directory had when it was listed, a single snapshot, or some parts of a backup.
pub(super) struct Files {
    pub(super) path: PathBuf,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) is_single_snapshot: bool,
    /// Newest first. Empty only for a damaged backup.
    pub(super) snapshots: Vec<SnapshotFile>,
    /// Oldest first.
    pub(super) logs: Vec<LogFile>,
    /// The newest log file, if zebu has noted that there is one and it is missing.
    pub(super) lost_log: Option<PathBuf>,
    pub(super) notes: Notes,
    /// Whether the logs cannot be in another directory.
    pub(super) has_all_logs: bool,
    /// Whether the logs come from a directory that was named for them.
    pub(super) has_log_dir: bool,
    /// The highest epoch in the names of the files and in `currentEpoch`.
    pub(super) epoch: Epoch,
    /// The epoch in `acceptedEpoch`, or 0.
    pub(super) accepted: Epoch,
}

/// What [`Files::scan`] finds.
pub(super) enum Scanned {
    Txn(TxnRecord),
    /// Transactions are missing or unreadable.
    Break(Warning),
}

impl Files {
    /// Lists the files. `path` is a `dataDir`, its `version-2`, or a snapshot.
    pub(super) fn open(path: &Path, log_dir: Option<&Path>) -> Result<Self, PastError> {
        let kind = fs::metadata(path).map_err(PastError::io("read", path))?;
        let dir = kind.is_dir().then(|| version_dir(path));
        if let Some(dir) = &dir {
            // A closed folder may also be a backup, so the error names no file of a server.
            fs::read_dir(dir).map_err(PastError::io("list", dir))?;
        }
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let notes = dir.as_ref().map(|dir| Notes::read(disk.clone(), dir));
        let notes = notes.transpose()?.unwrap_or_default();
        // Read the markers and list the snapshots first: the log of a running server then reaches at least as far.
        let snapshots = match &dir {
            Some(dir) => list_snapshots(&RealDisk, dir)?,
            None if kind.is_file() => SnapshotFile::detect(&RealDisk, path)?.into_iter().collect(),
            None => Vec::new(),
        };
        // A restore moves the snapshots and the logs aside under one name. The logs that have taken their place are of
        // another history.
        let aside = path
            .file_name()
            .filter(|name| name.to_string_lossy().contains(ASIDE_INFIX));
        let logs_aside = log_dir.zip(aside).map(|(log_dir, name)| log_dir.join(name));
        let logs_in = logs_aside
            .filter(|logs| logs.is_dir())
            .or_else(|| log_dir.map(version_dir))
            .or_else(|| dir.clone());
        let logs = logs_in
            .as_ref()
            .map_or(Ok(Vec::new()), |dir| list_logs(&RealDisk, dir))?;
        let newest = match snapshots.first() {
            Some(snapshot) => snapshot.zxid.max(Zxid::ZERO),
            None if logs.is_empty() || log_dir.is_some() => return Err(PastError::NoSource(path.into())),
            None => return Err(PastError::NoSnapshot(path.into())),
        };
        // The data is usable without valid epoch files.
        let noted = |file: EpochFile| dir.as_ref().and_then(|dir| file.read(&RealDisk, dir).ok()?);
        let named = logs.last().map_or(newest, |log| log.first.max(newest));
        let lost = notes
            .newest_log
            .as_ref()
            .filter(|written| newest < *written.end() && logs.last().is_none_or(|log| log.first < *written.start()));
        let is_part = dir
            .as_ref()
            .and_then(|dir| Part::number_of(dir.parent()?.file_name()?.to_str()?));
        Ok(Self {
            path: path.into(),
            disk,
            is_single_snapshot: logs_in.is_none(),
            has_all_logs: dir.is_none() || is_part.is_some(),
            has_log_dir: log_dir.is_some(),
            lost_log: lost
                .zip(logs_in)
                .map(|(lost, dir)| dir.join(format!("log.{:x}", lost.start().0))),
            epoch: named.epoch().max(noted(EpochFile::Current).unwrap_or_default()),
            accepted: noted(EpochFile::Accepted).unwrap_or_default(),
            notes,
            snapshots,
            logs,
        })
    }

    /// Joins the files of parts, oldest first, that one disk reads.
    pub(super) fn of_backup<'p>(target: &Target, parts: impl IntoIterator<Item = &'p PartFiles>) -> Self {
        let parts = Vec::from_iter(parts);
        let mut snapshots = Vec::from_iter(parts.iter().filter_map(|part| part.snapshot.clone()));
        let mut logs = Vec::from_iter(parts.iter().flat_map(|part| part.logs.clone()));
        snapshots.sort_by(|a, b| b.cmp(a));
        logs.sort();
        let zxids = snapshots
            .iter()
            .map(|file| file.zxid)
            .chain(logs.iter().map(|file| file.first));
        Self {
            path: target.to_string().into(),
            disk: parts.first().map_or(Arc::new(RealDisk), |part| part.disk.clone()),
            is_single_snapshot: false,
            has_all_logs: true,
            has_log_dir: false,
            lost_log: None,
            notes: Notes::default(),
            epoch: zxids.max().unwrap_or_default().epoch(),
            accepted: Epoch(0),
            snapshots,
            logs,
        }
    }

    /// Checks that this is not the half of a server's data that has the snapshots.
    pub(super) fn check_has_log(&self) -> Result<(), PastError> {
        let is_empty = self.snapshots.iter().all(|file| file.zxid <= Zxid::ZERO);
        let has_had_log = self.lost_log.is_some() || is_empty || self.may_lack_log();
        match !self.has_all_logs && self.logs.is_empty() && has_had_log {
            true => Err(PastError::NoLog(self.path.clone())),
            false => Ok(()),
        }
    }

    /// Returns whether there is no log, and nothing shows that there never was one.
    pub(super) fn may_lack_log(&self) -> bool {
        !self.has_all_logs && self.logs.is_empty() && !self.notes.awaits_first_log && !self.has_epoch_of_restore()
    }

    fn has_epoch_of_restore(&self) -> bool {
        self.epoch.0 > 0 && self.epoch.0.is_multiple_of(EPOCH_STEP) && self.notes.newest_log.is_none()
    }

    /// Returns why the history may go on after `last`, where these files end. `has_digest` describes the snapshot.
    pub(super) fn doubt_of_end(&self, last: Zxid, has_digest: bool) -> Option<Doubt> {
        // A restore writes no digest. A standalone Java server replaces that snapshot, and changes nothing else here.
        let was_restarted = self.has_epoch_of_restore() && has_digest && self.logs.is_empty() && !self.has_all_logs;
        if let Some(path) = self.lost_log.clone() {
            Some(Doubt::LostLog { path, last })
        } else if let Some(synced) = self.notes.synced.filter(|synced| *synced > last) {
            Some(Doubt::ShortLog { last, synced })
        } else {
            (self.may_lack_log() || was_restarted).then(|| Doubt::NoLog(self.path.clone()))
        }
    }

    /// Returns a doubt if a user has combined snapshots with logs that end before the newest one, at `last`. `is_logged`
    /// says that the log's last transaction leads to that snapshot's tree, or that no digest can tell.
    pub(super) fn doubt_of_log_dir(&self, last: Zxid, is_logged: bool) -> Option<Doubt> {
        // A standalone Java server leaves the notes of a restore as they are.
        let is_noted = self.notes.newest_log.is_some() || self.notes.awaits_first_log && !self.has_epoch_of_restore();
        if !self.has_log_dir || self.has_all_logs || is_noted {
            return None;
        }
        // No transaction has the zxid of an epoch's start.
        let is_older = self.end_of_log()? < last && (last.counter() != 0 || !is_logged);
        is_older.then_some(Doubt::OlderLog(last))
    }

    /// Returns the last transaction that can be read.
    fn end_of_log(&self) -> Option<Zxid> {
        self.logs.chunks(1).rev().find_map(|file| {
            let mut last = None;
            let _ = self.scan(file, &|_| (), |found| {
                if let Scanned::Txn(record) = found {
                    last = Some(record.header.zxid);
                }
                ControlFlow::<()>::Continue(())
            });
            last
        })
    }

    /// Returns the last write that the log or the name of a snapshot shows.
    pub(super) fn last_write(&self) -> Zxid {
        let named = self.snapshots.iter().map(|file| file.zxid);
        let writes = named.filter(|zxid| zxid.counter() != 0).chain(self.end_of_log());
        writes.max().unwrap_or_default()
    }

    pub(super) fn reader(&self) -> LogReader<'_> {
        LogReader {
            disk: &self.disk,
            snapshots: &self.snapshots,
            record_bytes_max: RECORD_BYTES_MAX,
        }
    }

    /// Passes all transactions in `logs` to `visit`, and continues after gaps and damage.
    pub(super) fn scan<B>(
        &self,
        logs: &[LogFile],
        report: Report<'_>,
        mut visit: impl FnMut(Scanned) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let mut counter = Counter::new(report);
        self.reader().scan(logs, |found| match found {
            Found::Txn(record) => {
                counter.count();
                visit(Scanned::Txn(record))
            }
            Found::Gap { after, before } => visit(Scanned::Break(Warning::Gap { after, before })),
            // A warning for each election in a Java server's log would hide the gaps that are certain.
            Found::PossibleGap => ControlFlow::Continue(()),
            Found::Damage(error) => visit(Scanned::Break(Warning::Log(error))),
        })
    }
}

/// Decodes the transactions of a log without gaps.
pub(super) struct Txns<'a> {
    log: LogIterator,
    counter: Counter<'a>,
}

impl<'a> Txns<'a> {
    pub(super) fn after(
        disk: &Arc<dyn Disk>,
        logs: &[LogFile],
        base: Zxid,
        report: Report<'a>,
    ) -> Result<Self, StoreError> {
        let log = LogIterator::in_use(disk.clone(), logs, base, RECORD_BYTES_MAX)?;
        Ok(Self {
            log,
            counter: Counter::new(report),
        })
    }

    pub(super) fn next(&mut self) -> Result<Option<TxnRecord>, StoreError> {
        Ok(next_txn(&mut self.log)?.inspect(|_| self.counter.count()))
    }
}

/// Reports records in batches, because a report costs more than reading a record.
pub(super) struct Counter<'a> {
    report: Report<'a>,
    unreported: u64,
}

impl<'a> Counter<'a> {
    pub(super) const fn new(report: Report<'a>) -> Self {
        Self { report, unreported: 0 }
    }

    pub(super) fn count(&mut self) {
        self.unreported += 1;
        if self.unreported == 10_000 {
            (self.report)(Progress::Read(std::mem::take(&mut self.unreported)));
        }
    }
}

fn version_dir(path: &Path) -> PathBuf {
    let inner = path.join(VERSION_DIR);
    if inner.is_dir() { inner } else { path.into() }
}
