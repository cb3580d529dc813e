//! The snapshots and logs of one data directory.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::txn::TxnRecord;
use zebu_proto::{Epoch, Zxid};
use zebu_store::{
    EpochFile, LogFile, LogIterator, LogProblem, RealDisk, SnapshotFile, Store, StoreError, StoreOptions, VERSION_DIR,
    list_logs, list_snapshots,
};

use super::{PastError, Progress, Warning};

/// Maximum length of a transaction or node. The server's `jute.maxbuffer` is unknown; the file's size bounds the memory.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 30;

/// Receives the progress of long work.
pub(super) type Report<'a> = &'a dyn Fn(Progress);

/// The files that a data directory had when it was listed, or a single snapshot.
pub(super) struct Files {
    pub(super) path: PathBuf,
    pub(super) is_single_snapshot: bool,
    /// Newest first. Never empty.
    pub(super) snapshots: Vec<SnapshotFile>,
    /// Oldest first.
    pub(super) logs: Vec<LogFile>,
    /// The newest log file, if zebu has noted that there is one and it is missing.
    pub(super) lost_log: Option<PathBuf>,
    /// The highest epoch in the names of the files and in `currentEpoch`.
    pub(super) epoch: Epoch,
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
        // List the snapshots first: the log of a running server then reaches at least as far.
        let snapshots = match &dir {
            Some(dir) => list_snapshots(&RealDisk, dir)?,
            None if kind.is_file() => SnapshotFile::detect(&RealDisk, path)?.into_iter().collect(),
            None => Vec::new(),
        };
        let logs_in = log_dir.map(version_dir).or_else(|| dir.clone());
        let logs = logs_in
            .as_ref()
            .map_or(Ok(Vec::new()), |dir| list_logs(&RealDisk, dir))?;
        let newest = match snapshots.first() {
            Some(snapshot) => snapshot.zxid.max(Zxid::ZERO),
            None if logs.is_empty() || log_dir.is_some() => return Err(PastError::NoSource(path.into())),
            None => return Err(PastError::NoSnapshot(path.into())),
        };
        // The data is usable without a valid epoch file.
        let current = dir
            .as_ref()
            .and_then(|dir| EpochFile::Current.read(&RealDisk, dir).ok()?);
        let named = logs.last().map_or(newest, |log| log.first.max(newest));
        Ok(Self {
            path: path.into(),
            is_single_snapshot: logs_in.is_none(),
            lost_log: dir.zip(logs_in).and_then(|(dir, logs_in)| lost_log(&dir, &logs_in)),
            epoch: named.epoch().max(current.unwrap_or_default()),
            snapshots,
            logs,
        })
    }

    /// Checks a directory without logs, which is most likely one half of a server's data.
    pub(super) fn check_has_log(&self) -> Result<Option<Warning>, PastError> {
        if self.is_single_snapshot || !self.logs.is_empty() {
            Ok(None)
        } else if self.lost_log.is_some() || self.snapshots.iter().all(|file| file.zxid <= Zxid::ZERO) {
            Err(PastError::NoLog(self.path.clone()))
        } else {
            Ok(Some(Warning::NoLog(self.path.clone())))
        }
    }

    /// Returns a snapshot that has transactions between two neighbours in the log. A Java server that catches up by a
    /// snapshot keeps its old log, and at the end of an epoch the zxids do not show the gap.
    pub(super) fn snapshot_between(&self, after: Zxid, before: Zxid) -> Option<&SnapshotFile> {
        let older = &self.snapshots[self.snapshots.partition_point(|file| file.zxid >= before)..];
        let mut between = older.iter().take_while(|file| file.zxid > after);
        between.find(|file| file.zxid.counter() != 0 && file.has_final_name())
    }

    /// Passes all transactions in `logs` to `visit`, and continues after gaps and damage.
    pub(super) fn scan<B>(
        &self,
        mut logs: &[LogFile],
        report: Report<'_>,
        mut visit: impl FnMut(Scanned) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let (mut last, mut resume_at) = (None, Zxid::ZERO);
        while let Some(file) = logs.first() {
            let mut base = before(file.first.max(resume_at)).max(last.unwrap_or_default());
            let mut log = Txns::after(logs, base, report);
            let error = loop {
                let record = match log.as_mut().map_err(|error| error.clone()).and_then(Txns::next) {
                    Ok(Some(record)) => record,
                    Ok(None) => return ControlFlow::Continue(()),
                    Err(error) => break error,
                };
                base = record.header.zxid;
                if let Some(after) = last.replace(base)
                    && (!zebu_zab::follows(after, base) || self.snapshot_between(after, base).is_some())
                {
                    visit(Scanned::Break(Warning::Gap { after, before: base }))?;
                }
                visit(Scanned::Txn(record))?;
            };
            let path = match &error {
                StoreError::Log(damage) => match damage.problem {
                    LogProblem::Gap(next) => {
                        // Only the file's header shows this gap. It may just name a snapshot from the start of an epoch.
                        let is_hidden = |after: &Zxid| {
                            let is_between = |file: &SnapshotFile| *after < file.zxid && file.zxid < next;
                            zebu_zab::follows(*after, next) && !self.snapshots.iter().any(is_between)
                        };
                        if let Some(after) = last.filter(is_hidden) {
                            visit(Scanned::Break(Warning::Gap { after, before: next }))?;
                        }
                        resume_at = next;
                        continue;
                    }
                    _ => &damage.path,
                },
                StoreError::Io { path, .. } | StoreError::Record { path, .. } => path,
                _ => &file.path,
            };
            logs = &logs[logs.iter().position(|file| file.path == *path).unwrap_or(0) + 1..];
            visit(Scanned::Break(Warning::Log(error)))?;
        }
        ControlFlow::Continue(())
    }
}

/// Decodes the transactions of a log without gaps.
pub(super) struct Txns<'a> {
    log: LogIterator,
    counter: Counter<'a>,
}

impl<'a> Txns<'a> {
    pub(super) fn after(logs: &[LogFile], base: Zxid, report: Report<'a>) -> Result<Self, StoreError> {
        let log = LogIterator::in_use(Arc::new(RealDisk), logs, base, RECORD_BYTES_MAX)?;
        Ok(Self {
            log,
            counter: Counter::new(report),
        })
    }

    pub(super) fn next(&mut self) -> Result<Option<TxnRecord>, StoreError> {
        let Some(found) = self.log.next()? else { return Ok(None) };
        self.counter.count();
        TxnRecord::decode(found.body)
            .map(Some)
            .map_err(|source| StoreError::Record {
                path: found.path.into(),
                offset: found.offset,
                zxid: found.zxid,
                source,
            })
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

/// Returns the moment just before a transaction: its predecessor, or the start of its epoch.
pub(super) const fn before(zxid: Zxid) -> Zxid {
    Zxid(zxid.0.saturating_sub(1))
}

fn version_dir(path: &Path) -> PathBuf {
    let inner = path.join(VERSION_DIR);
    if inner.is_dir() { inner } else { path.into() }
}

/// Returns the newest log file if it is missing. Both arguments are `version-2` directories.
fn lost_log(dir: &Path, log_dir: &Path) -> Option<PathBuf> {
    let parent = |dir: &Path| dir.parent().filter(|_| dir.ends_with(VERSION_DIR)).map(Path::to_owned);
    let options = StoreOptions {
        log_dir: parent(log_dir)?,
        ..StoreOptions::new(parent(dir)?)
    };
    match Store::check_newest_log(Arc::new(RealDisk), options) {
        // A running server may have created the file during the check.
        Err(StoreError::MissingLog { path, .. }) if !path.exists() => Some(path),
        _ => None,
    }
}
