//! Recovers the state on disk: the newest undamaged snapshot, then every transaction after it.
//!
//! Recovery changes no file until it has verified the snapshot and the log. It then does the following:
//! - Removes an incomplete write from the end of the last log file. If a Java server has run in this directory since
//!   zebu did, the last file that zebu wrote is repaired too.
//! - Removes partial writes that a full disk left between complete records.
//! - Syncs every file that it read, because after a process crash the data may exist only in the page cache.
//!
//! Based on `org.apache.zookeeper.server.persistence.FileTxnSnapLog.restore`. Zebu deviates where Java ZooKeeper would
//! skip unreadable data, or would refuse to start even though nothing was lost.

use std::error::Error;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::snapshot::NodeRecord;
use zebu_proto::txn::TxnRecord;
use zebu_proto::{AclList, SessionId, Zxid};

use crate::disk::is_out_of_space;
use crate::log::{self, FileEnd, HEADER_BYTES, LogFileReader, ReadRules};
use crate::read_ahead::read_ahead;
use crate::set_aside::Disposal;
use crate::snapshot::{self, Loaded};
use crate::{
    Disk, EpochFile, LogFile, LogIterator, LogProblem, SnapshotDigest, SnapshotFile, SnapshotProblem, Store,
    StoreError, layout,
};

/// Maximum number of snapshots to try, newest first. Same as in Java ZooKeeper.
const SNAPSHOT_ATTEMPTS_MAX: usize = 100;

/// The error that a `RecoverySink` returns when it rejects recovered data.
pub type SinkError = Box<dyn Error + Send + Sync>;

/// Receives the state recovered from disk. The calls come in this order: `begin`, sessions, ACL table, nodes (parents
/// before children), digest, `loaded`, transactions in order, `end`.
pub trait RecoverySink {
    /// Resets the sink to an empty state. Called again after a snapshot fails to load, to discard its partial data.
    fn begin(&mut self);

    /// Receives a session with its timeout in milliseconds.
    ///
    /// # Errors
    /// If the session is invalid. Recovery then tries an older snapshot.
    fn session(&mut self, session: SessionId, timeout_ms: i32) -> Result<(), SinkError>;

    /// Receives an ACL table entry.
    ///
    /// # Errors
    /// If the entry is invalid. Recovery then tries an older snapshot.
    fn acl(&mut self, key: i64, acl: AclList) -> Result<(), SinkError>;

    /// Receives a node. The sink must accept a node whose ACL key is not in the ACL table: a Java server writes the
    /// table before the nodes, so an ACL that a client sets in the meantime is missing from it.
    ///
    /// # Errors
    /// If the node is invalid, for example because it has no parent. Recovery then tries an older snapshot.
    fn node(&mut self, node: NodeRecord<'_>) -> Result<(), SinkError>;

    /// Receives the tree digest stored in the snapshot. The digest may have been computed at a later zxid than the one
    /// in the snapshot's file name.
    fn digest(&mut self, digest: SnapshotDigest);

    /// Called once the whole snapshot has been read and its checksums verified. The argument is the snapshot's zxid.
    /// The sink can now run its final checks and finish building its state. Not called if there is no snapshot.
    ///
    /// # Errors
    /// If the parts of the snapshot contradict each other. Recovery then tries an older snapshot.
    fn loaded(&mut self, _: Zxid) -> Result<(), SinkError> {
        Ok(())
    }

    /// Receives a transaction that follows the snapshot, both decoded and as raw log bytes.
    ///
    /// # Errors
    /// If the transaction cannot be applied. Recovery then fails.
    fn txn(&mut self, record: &TxnRecord, raw: &[u8]) -> Result<(), SinkError>;

    /// Like [`RecoverySink::txn`]. A sink that keeps the record overrides this, and saves a copy.
    ///
    /// # Errors
    /// Those of [`RecoverySink::txn`].
    fn take_txn(&mut self, record: TxnRecord, raw: &[u8]) -> Result<(), SinkError> {
        self.txn(&record, raw)
    }

    /// Lets the sink run its final checks, after the last transaction in the log has been replayed.
    ///
    /// # Errors
    /// If the resulting state is incomplete. Recovery then fails without changing anything on disk.
    fn end(&mut self) -> Result<(), SinkError> {
        Ok(())
    }
}

/// Result of a recovery.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The snapshot that was loaded.
    pub snapshot: Option<SnapshotFile>,
    /// Number of nodes in the snapshot.
    pub nodes: u64,
    /// One error for each damaged snapshot that recovery skipped before it found a usable one. Nothing is lost, because
    /// the log contains all the transactions in the skipped snapshots.
    pub damaged_snapshots: Vec<StoreError>,
    /// Last transaction, or 0 in a new database.
    pub last_zxid: Zxid,
    /// Number of log files that were read.
    pub log_files: usize,
    /// Number of transactions replayed onto the snapshot.
    pub txns: u64,
    /// Incomplete writes that were removed from the end of the log.
    pub cuts: Vec<Cut>,
    /// Partial writes that were removed from between complete records. A Java server leaves them when its disk is full:
    /// it writes only part of its buffer, and later appends the whole buffer.
    pub rejoined: Vec<Cut>,
    /// Whether the server must write a snapshot before it does anything else. This is the case if the data directory
    /// was empty or contained only a log, or if the loaded snapshot is an operator's copy.
    pub needs_snapshot: bool,
    /// Whether the server may vote and lead. If false, it must first receive a leader's state. False in two cases:
    /// - The directory is empty, and a new database is not allowed ([`crate::StoreOptions::auto_create_db`]).
    /// - The server lacks data of which it has heard, or has received only part of it ([`Store::set_refilling`]).
    pub trustworthy: bool,
}

/// An incomplete write that was removed from the end or the middle of a log file.
///
/// No acknowledged transaction is lost. The removed bytes were either never acknowledged, or written again later in the
/// log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// Path of the log file. If the file had no complete record, recovery has deleted it.
    pub path: PathBuf,
    /// Offset of the removed bytes in the log file, which is also the end of the preceding complete record.
    pub offset: u64,
    /// What was wrong with the incomplete record at the end of the file. `None` if the removed bytes were in the middle
    /// of the file, or if the file had no header or no records.
    pub problem: Option<LogProblem>,
    /// File that contains a copy of the removed bytes. `None` if they were all zeros, or if the disk was full.
    pub kept: Option<PathBuf>,
}

impl Store {
    /// Reads the whole state on disk and passes it to `sink`.
    ///
    /// # Errors
    /// If the disk fails, if `sink` rejects the data, or if a file has damage that an interrupted write cannot explain.
    pub fn recover(&self, sink: &mut dyn RecoverySink) -> Result<Recovered, StoreError> {
        let mut recovered = Recovered::default();
        // Remove the `initialize` marker file at every startup, even if there is data. A leftover marker would allow a
        // new database to be created if the data were later lost.
        let is_initialized = self.take_new_database_marker()?;
        self.shared().check_not_damaged(None)?;
        let mut lost = self.load_snapshot(sink, &mut recovered)?;
        let files = self.logs()?;
        let rules = ReadRules {
            rejoins: true,
            ..self.read_rules()?
        };
        let tails = self.files_without_records(&files, rules)?;
        let whole = files[..files.len() - tails.len()].to_vec();
        if recovered.snapshot.is_none() {
            match whole.first() {
                None => self.check_new_database(&lost)?,
                Some(first) => self.check_log_alone(first, &lost, rules)?,
            }
            lost.clear();
            recovered.needs_snapshot = true;
        }
        let base = recovered.snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
        let whole = match &recovered.snapshot {
            Some(snapshot) if snapshot.is_half_installed() => self.complete_installation(snapshot, whole, rules)?,
            _ => whole,
        };
        let mut earlier = whole.iter().rev().skip(1);
        let overtaken = earlier.find(|file| rules.marked == Some(file.first)).cloned();
        let whole = self.without_covered(whole, base, rules)?;
        let log;
        (log, recovered.last_zxid, recovered.txns) = self.feed(&self.shared().log_dir, sink, |sink| {
            let mut log = LogIterator::over(self.shared().disk.clone(), whole.clone(), base, rules)?;
            let mut txns = 0;
            let last = replay(&mut log, base, sink, &mut txns, lost.clone())?;
            Ok((log, last, txns))
        })?;
        recovered.log_files = log.files().len();
        let path = last_file(&log, recovered.snapshot.as_ref(), &self.shared().snapshot_dir);
        sink.end().map_err(|source| StoreError::Unfinished {
            path: path.clone(),
            zxid: recovered.last_zxid,
            source: Arc::new(source),
        })?;
        // The markers come last, so that their errors prove the history to be sound as far as it goes.
        self.shared().check_newest_log(base, &files)?;
        self.check_complete(&recovered, files.last().map_or(path, |newest| newest.path.clone()))?;
        self.shared().forget_damage()?;
        match &mut recovered.snapshot {
            // The copy keeps its name, and its owner may remove it at any time.
            Some(snapshot) if snapshot.is_copy() => recovered.needs_snapshot = true,
            Some(snapshot) => self.give_final_name(snapshot)?,
            None => {}
        }
        self.remove_unfinished_snapshots()?;
        self.rejoin(&log, &mut recovered.rejoined)?;
        self.cut_tails(&log, tails, &mut recovered.cuts)?;
        if let Some(file) = overtaken {
            recovered.cuts.extend(self.repair_overtaken(&file, rules)?);
        }
        let new = recovered.snapshot.is_none() && recovered.txns == 0;
        if !(new && self.is_new()) {
            self.sync_files(&log, recovered.snapshot.as_ref())?;
        }
        let is_refilling = self.review_refill(is_initialized)?;
        recovered.trustworthy = !is_refilling && (!new || is_initialized || self.options().auto_create_db);
        Ok(recovered)
    }

    /// Passes to `sink` the history up to the first damage. Changes no file.
    ///
    /// # Errors
    /// If the disk fails in a way that is no damage.
    pub fn salvage(&self, sink: &mut dyn RecoverySink) -> Result<(), StoreError> {
        let mut read = || {
            let mut recovered = Recovered::default();
            // Without a usable snapshot, the log may still begin with the first transaction.
            if let Err(error) = self.load_snapshot(sink, &mut recovered)
                && error.damaged_file().is_none()
            {
                return Err(error);
            }
            let rules = ReadRules {
                rejoins: true,
                ..self.read_rules()?
            };
            let mut files = self.logs()?;
            // A Java server does not note in its log how the previous epoch has ended.
            if recovered.snapshot.is_none() && files.first().is_some_and(|log| log.first.epoch().0 > 1) {
                files.clear();
            }
            let base = recovered.snapshot.map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
            let next = files.iter().position(|file| file.first.0.saturating_sub(1) == base.0);
            let files = self.without_covered(files.split_off(next.unwrap_or(0)), base, rules)?;
            let covered = Some(base);
            let rules = ReadRules { covered, ..rules };
            // `over` would open the last file first, and fail if that is the damaged one.
            let mut log = LogIterator::until(self.shared().disk.clone(), files, base, Zxid(i64::MAX), rules)?;
            replay(&mut log, base, sink, &mut 0, Vec::new()).map(|_| ())
        };
        read().or_else(|error| error.damaged_file().map(|_| ()).ok_or_else(|| error.clone()))
    }

    /// Returns `read(sink)`, with a second thread if the options allow it.
    fn feed<T: Send>(
        &self,
        place: &Path,
        sink: &mut dyn RecoverySink,
        read: impl Fn(&mut dyn RecoverySink) -> Result<T, StoreError> + Sync,
    ) -> Result<T, StoreError> {
        match self.options().reads_ahead {
            true => read_ahead(place, sink, read),
            false => read(sink),
        }
    }

    /// Leaves out the files before one whose header says that it continues the snapshot at `base`. Their damage costs
    /// nothing.
    fn without_covered(
        &self,
        mut files: Vec<LogFile>,
        base: Zxid,
        rules: ReadRules,
    ) -> Result<Vec<LogFile>, StoreError> {
        let Some(next) = files.iter().position(|file| file.first > base) else {
            return Ok(files);
        };
        let previous = match LogFileReader::open(&*self.shared().disk, files[next].clone(), rules) {
            Err(StoreError::Log(_)) => None,
            reader => reader?.previous(),
        };
        Ok(files.split_off(if previous == Some(base) { next } else { 0 }))
    }

    /// Checks that the history is as long as the markers and epoch files say. `newest` is the file where it ends.
    fn check_complete(&self, recovered: &Recovered, newest: PathBuf) -> Result<(), StoreError> {
        let (shared, last) = (self.shared(), recovered.last_zxid);
        let notes = [
            (layout::EXPECTED_LOG_FILE, shared.synced_by_note()?),
            (layout::IDENTITY_FILE, shared.synced_by_identity()?),
        ];
        // A zxid with the counter 0 names no transaction.
        let is_missed = |synced: &Zxid| *synced > last && synced.counter() != 0;
        if let Some((note, synced)) = notes
            .into_iter()
            .find_map(|(note, synced)| Some((note, synced.filter(is_missed)?)))
        {
            return Err(StoreError::ShortHistory {
                path: newest,
                last,
                synced,
                note,
            });
        }
        if self.options().is_member {
            let current = self.check_epochs(last)?.current;
            if recovered.snapshot.is_none() && recovered.txns == 0 && current.0 > 0 {
                let path = shared.snapshot_dir.join(EpochFile::Current.name());
                return Err(StoreError::EpochWithoutData { path, epoch: current });
            }
        }
        shared.check_not_damaged(Some(last))
    }

    /// Checks that a log that begins with `first` is the whole history, as the logs of release 3.4 can be.
    fn check_log_alone(&self, first: &LogFile, unfinished: &[Lost], rules: ReadRules) -> Result<(), StoreError> {
        let is_trusted = self.options().trust_empty;
        no_usable(
            unfinished
                .iter()
                .filter(|lost| !is_trusted || (Zxid(1)..first.first).contains(&lost.zxid)),
        )?;
        let previous = LogFileReader::open(&*self.shared().disk, first.clone(), rules)?.previous();
        let path = first.path.clone();
        if first.first.counter() != 1 || previous > Some(Zxid::ZERO) {
            return Err(StoreError::MissingSnapshot { path });
        }
        is_trusted.then_some(()).ok_or(StoreError::LogWithoutSnapshot { path })
    }

    /// Loads the newest usable snapshot into `sink`, and returns the damaged or incomplete snapshots that it skipped.
    /// Fails if no snapshot is usable and at least one is damaged, rather than merely left incomplete by a crash.
    fn load_snapshot(&self, sink: &mut dyn RecoverySink, recovered: &mut Recovered) -> Result<Vec<Lost>, StoreError> {
        let shared = self.shared();
        let mut lost: Vec<Lost> = Vec::new();
        for candidate in self.snapshots()? {
            // Incomplete snapshots do not count towards `SNAPSHOT_ATTEMPTS_MAX`, because a Java server on a full disk
            // leaves one behind every time it starts.
            if lost.iter().filter(|lost| !lost.is_unfinished).count() == SNAPSHOT_ATTEMPTS_MAX {
                break;
            }
            let load = |sink: &mut dyn RecoverySink| {
                if !snapshot::looks_whole(&*shared.disk, &candidate)? {
                    return Ok(None);
                }
                sink.begin();
                // There is no need to call `sink.loaded` here: `snapshot::load` calls it after it has verified all
                // checksums.
                let bytes_max = self.options().record_bytes_max;
                let read = |sink: &mut dyn RecoverySink| snapshot::load(&*shared.disk, &candidate, bytes_max, sink);
                self.feed(&candidate.path, sink, read).map(Some)
            };
            match load(sink) {
                Ok(None) if candidate.has_final_name() => lost.push(Lost::unfinished(&candidate)),
                Ok(None) => {}
                Ok(Some(Loaded { nodes, .. })) => {
                    let loaded_zxid = candidate.zxid;
                    shared.trust(&candidate.path);
                    recovered.snapshot = Some(candidate);
                    recovered.nodes = nodes;
                    let damaged = lost.iter().filter(|lost| !lost.is_unfinished);
                    recovered.damaged_snapshots = damaged.map(|lost| lost.error.clone()).collect();
                    lost.retain(|lost| lost.zxid > loaded_zxid);
                    return Ok(lost);
                }
                Err(error) if candidate.has_final_name() => lost.push(Lost {
                    zxid: candidate.zxid,
                    is_unfinished: snapshot::is_cut_short(&*shared.disk, &candidate, &error),
                    error,
                }),
                // Ignore a damaged snapshot that still has a temporary name. The server that wrote the file never got
                // as far as renaming it, and so never relied on its contents.
                Err(_) => {}
            }
        }
        sink.begin();
        no_usable(lost.iter().filter(|lost| !lost.is_unfinished))?;
        Ok(lost)
    }

    /// Checks that it is safe to start a new database in a directory that has no log and no usable snapshot.
    ///
    /// Fails if one of the incomplete snapshots in `unfinished` may have been the only copy of the data, such as a
    /// partly copied backup. Java ZooKeeper fails only if that snapshot is compressed, and otherwise starts empty.
    ///
    /// Two kinds of snapshot cannot hold acknowledged data, and are ignored:
    /// - A new database's first snapshot, whose zxid is 0.
    /// - A snapshot from a later epoch than `currentEpoch`. A Java server leaves one behind if it stops while
    ///   downloading a snapshot from its first leader.
    fn check_new_database(&self, unfinished: &[Lost]) -> Result<(), StoreError> {
        // Treat an invalid `currentEpoch` file as missing, so that a standalone server can still start.
        let current = self.shared().readable_epoch(EpochFile::Current)?;
        let is_acknowledged = |zxid: Zxid| current.is_none_or(|current| current >= zxid.epoch());
        no_usable(
            unfinished
                .iter()
                .filter(|lost| lost.zxid > Zxid::ZERO && is_acknowledged(lost.zxid)),
        )
    }

    /// Finishes installing a leader's `snapshot` after an early version of zebu (on-disk format 1) was interrupted
    /// while doing so. Deletes all other snapshots and all log files, unless a Java server has since logged
    /// transactions on top of the snapshot. Returns the log files to replay.
    fn complete_installation(
        &self,
        snapshot: &SnapshotFile,
        files: Vec<LogFile>,
        rules: ReadRules,
    ) -> Result<Vec<LogFile>, StoreError> {
        let mut log = LogIterator::over(self.shared().disk.clone(), files.clone(), snapshot.zxid, rules)?;
        match log.next() {
            Ok(Some(_)) => return Ok(files),
            Ok(None) => {}
            Err(StoreError::Log(damage)) if matches!(damage.problem, LogProblem::Gap(_)) => {}
            Err(error) => return Err(error),
        }
        self.shared().sync_file(&snapshot.path)?;
        self.shared().sync_dir(&self.shared().snapshot_dir)?;
        self.shared().remove_all_but(&snapshot.path, &Disposal::DELETE)?;
        Ok(Vec::new())
    }

    /// Renames the loaded snapshot to its final name, if necessary. A crash can leave a complete snapshot under a
    /// temporary name. Like Java ZooKeeper, zebu loads such a snapshot.
    fn give_final_name(&self, snapshot: &mut SnapshotFile) -> Result<(), StoreError> {
        if snapshot.has_final_name() {
            return Ok(());
        }
        let shared = self.shared();
        // Sync the file first, because the interrupted server may not have done so.
        shared.sync_file(&snapshot.path)?;
        let path = shared
            .snapshot_dir
            .join(layout::snapshot_name(snapshot.zxid, snapshot.compression));
        let renamed = shared.disk.rename(&snapshot.path, &path);
        renamed.map_err(|error| StoreError::io("rename", &snapshot.path, error))?;
        shared.sync_dir(&shared.snapshot_dir)?;
        shared.trust(&path);
        snapshot.path = path;
        Ok(())
    }

    /// Removes incomplete snapshots that interrupted servers left under temporary names. Leaves other files alone even
    /// if their names start with `snapshot.`, since they may be an operator's checksums or archives.
    fn remove_unfinished_snapshots(&self) -> Result<(), StoreError> {
        let shared = self.shared();
        let mut unfinished = Vec::new();
        for snapshot in self.snapshots()? {
            if snapshot.has_temporary_name() && !snapshot::looks_whole(&*shared.disk, &snapshot)? {
                unfinished.push(snapshot.path);
            }
        }
        shared.remove_in_order(&shared.snapshot_dir, unfinished)
    }

    /// Returns the files at the end of the log that contain no complete record. Each comes with a `FileEnd`, which says
    /// whether the file lacks a header, ends cleanly, or ends in a partial record.
    fn files_without_records(
        &self,
        files: &[LogFile],
        rules: ReadRules,
    ) -> Result<Vec<(LogFile, FileEnd)>, StoreError> {
        let mut tails = Vec::new();
        for file in files.iter().rev() {
            let mut reader = LogFileReader::open(&*self.shared().disk, file.clone(), rules)?;
            if reader.next()?.is_some() {
                break;
            }
            if let Some(end) = reader.end() {
                tails.push((file.clone(), end));
            }
        }
        Ok(tails)
    }

    /// Rewrites the log files without the partial writes that a Java server left when its disk was full. Recovery can
    /// skip a partial write, but Java ZooKeeper and zebu's normal log reader cannot read past one.
    fn rejoin(&self, log: &LogIterator, rejoined: &mut Vec<Cut>) -> Result<(), StoreError> {
        let disk = &*self.shared().disk;
        for (file, parts) in log.skipped() {
            for part in parts {
                rejoined.push(Cut {
                    path: file.path.clone(),
                    offset: part.start,
                    problem: None,
                    kept: self.keep(file, part.clone())?,
                });
            }
            let reader = LogFileReader::open(disk, file.clone(), self.read_rules()?)?;
            log::cut_out(disk, &reader, parts)?;
        }
        Ok(())
    }

    /// Truncates the last log file after its last complete record, and removes log files without a complete record.
    fn cut_tails(
        &self,
        log: &LogIterator,
        without_records: Vec<(LogFile, FileEnd)>,
        cuts: &mut Vec<Cut>,
    ) -> Result<(), StoreError> {
        for (file, end) in without_records {
            let (offset, problem) = match end {
                FileEnd::NoHeader => (0, None),
                FileEnd::Clean { offset, .. } => (offset, None),
                FileEnd::Torn { offset, problem } => (offset, Some(problem)),
            };
            let kept = self.keep_end(&file, HEADER_BYTES.max(offset))?;
            let shared = self.shared();
            shared.expect_no_log(file.first)?;
            shared
                .disk
                .remove(&file.path)
                .map_err(|error| StoreError::io("remove", &file.path, error))?;
            cuts.push(Cut {
                path: file.path,
                offset,
                problem,
                kept,
            });
        }
        let Some((file, end)) = log.tail() else {
            return Ok(());
        };
        let shorter = log.skipped().iter().filter(|(other, _)| other == file);
        let bytes: u64 = shorter
            .flat_map(|(_, parts)| parts)
            .map(|part| part.end - part.start)
            .sum();
        let end = if bytes > 0 { end.after_removing(bytes) } else { end };
        cuts.extend(self.repair_end(file, end)?);
        Ok(())
    }

    /// Repairs the end of the last log file that zebu wrote, in the case where a Java server has since added newer
    /// files.
    ///
    /// A power failure may have left a gap in the file's last batch, and Java ZooKeeper does not repair gaps. Zebu
    /// tolerates the gap only while `zebu.newest` names this file. Unless the gap is removed now, it will count as
    /// damage as soon as zebu creates another log file.
    fn repair_overtaken(&self, file: &LogFile, rules: ReadRules) -> Result<Option<Cut>, StoreError> {
        let find_end = || {
            let mut reader = LogFileReader::open(&*self.shared().disk, file.clone(), rules)?;
            while reader.next()?.is_some() {}
            Ok(reader.end())
        };
        match find_end() {
            Ok(Some(end)) => self.repair_end(file, end),
            // Ignore damage in this file. The log after the snapshot was replayed successfully, so the damage can only
            // be in older records, which are not needed for startup.
            Ok(None) | Err(StoreError::Log(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Makes a log file's last batch durable. If the file ends in a partial record, truncates the file to remove that
    /// record.
    fn repair_end(&self, file: &LogFile, end: FileEnd) -> Result<Option<Cut>, StoreError> {
        let disk = &*self.shared().disk;
        let reader = LogFileReader::open(disk, file.clone(), self.read_rules()?)?;
        log::write_again(disk, file, end, &reader)?;
        let FileEnd::Torn { offset, problem } = end else {
            return Ok(None);
        };
        let kept = self.keep_end(file, offset)?;
        log::cut_at(disk, &file.path, offset)?;
        Ok(Some(Cut {
            path: file.path.clone(),
            offset,
            problem: Some(problem),
            kept,
        }))
    }

    /// Saves a copy of the end of a log file before the file is truncated. Does nothing if only zeros follow `offset`.
    fn keep_end(&self, file: &LogFile, offset: u64) -> Result<Option<PathBuf>, StoreError> {
        let reader = LogFileReader::open(&*self.shared().disk, file.clone(), self.read_rules()?)?;
        let end = reader.end_of_data(offset)?;
        if end == offset {
            return Ok(None);
        }
        self.keep(file, offset..end)
    }

    /// Saves a copy of the bytes that are about to be removed from a log file. The copy is named so that no server
    /// mistakes it for a log file.
    fn keep(&self, file: &LogFile, part: Range<u64>) -> Result<Option<PathBuf>, StoreError> {
        let shared = self.shared();
        let reader = LogFileReader::open(&*shared.disk, file.clone(), self.read_rules()?)?;
        let path = shared.log_dir.join(layout::cut_name(file.first, part.start));
        match copy(&*shared.disk, &reader, part, &path) {
            Ok(()) => Ok(Some(path)),
            // The disk is full, so give up on saving the removed bytes. The server must still be able to start, so that
            // it can purge old files.
            Err(StoreError::Io { source, .. }) if is_out_of_space(&source) => match shared.disk.remove(&path) {
                // Ignore `NotFound` when removing the partial copy: a disk with no free inodes could not even create
                // it.
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(StoreError::io("remove", &path, error)),
                _ => Ok(None),
            },
            Err(error) => Err(error),
        }
    }

    /// Syncs all files that were read.
    fn sync_files(&self, log: &LogIterator, snapshot: Option<&SnapshotFile>) -> Result<(), StoreError> {
        let shared = self.shared();
        let logs = log.files().iter().map(|file| &file.path);
        for path in logs.chain(snapshot.map(|snapshot| &snapshot.path)) {
            shared.sync_file(path)?;
        }
        shared.sync_dir(&shared.snapshot_dir)?;
        shared.sync_dir(&shared.log_dir)
    }

    /// Path of the `initialize` marker file. If the marker exists at startup, an empty directory may become a new
    /// database even with [`crate::StoreOptions::auto_create_db`] off. The marker is removed on every start.
    ///
    /// Source: `FileTxnSnapLog.restore`, which also expects this file in the log directory, not in the snapshot
    /// directory.
    #[must_use]
    pub fn new_database_marker(&self) -> PathBuf {
        self.options().log_dir.join("initialize")
    }

    /// Removes the file `initialize`, which allows a new database for a single startup. Returns whether it was there.
    fn take_new_database_marker(&self) -> Result<bool, StoreError> {
        let shared = self.shared();
        let marker = self.new_database_marker();
        let take = || {
            let marked = shared.disk.exists(&marker)?;
            if marked {
                shared.disk.remove(&marker)?;
                // Sync the directory so that the `initialize` file cannot reappear after a crash. If it did, and the
                // data were later deleted by accident, the server would start a new, empty database.
                shared.disk.sync_dir(&self.options().log_dir)?;
            }
            Ok(marked)
        };
        take().map_err(|error| StoreError::io("remove", &marker, error))
    }
}

/// Picks a path for an error message when no particular file is at fault. Prefers the last log file, then the snapshot,
/// then `dir`.
fn last_file(log: &LogIterator, snapshot: Option<&SnapshotFile>, dir: &Path) -> PathBuf {
    let last = log.files().last().map(|file| &file.path);
    let path = last.or(snapshot.map(|snapshot| &snapshot.path));
    path.map_or_else(|| dir.to_owned(), Clone::clone)
}

/// Maximum number of bytes to hold in memory while copying.
const COPY_BYTES: usize = 1 << 20;

/// Copies part of a log file into a new file.
fn copy(disk: &dyn Disk, reader: &LogFileReader, range: Range<u64>, path: &Path) -> Result<(), StoreError> {
    let write = |error| StoreError::io("write", path, error);
    if disk.exists(path).map_err(write)? {
        disk.remove(path).map_err(write)?;
    }
    let target = disk.create(path).map_err(write)?;
    let mut at = range.start;
    while at < range.end {
        let len = usize::try_from(range.end - at).unwrap_or(COPY_BYTES).min(COPY_BYTES);
        let bytes = reader.read_range(at, len)?;
        target.write_at(&bytes, at - range.start).map_err(write)?;
        at += len as u64;
    }
    target.sync_all().map_err(write)
}

/// A snapshot that failed to load and is newer than the snapshot that recovery used. Recovery must find its
/// transactions in the log instead.
#[derive(Clone)]
struct Lost {
    zxid: Zxid,
    error: StoreError,
    /// Whether the snapshot is incomplete because of an interrupted write.
    is_unfinished: bool,
}

/// Returns a `NoUsableSnapshot` error unless `lost` is empty. `lost` lists the snapshots that failed to load, newest
/// first.
fn no_usable<'a>(mut lost: impl Iterator<Item = &'a Lost>) -> Result<(), StoreError> {
    match lost.next() {
        None => Ok(()),
        Some(newest) => Err(StoreError::NoUsableSnapshot {
            newest: Box::new(newest.error.clone()),
            tried: 1 + lost.count(),
        }),
    }
}

impl Lost {
    fn unfinished(snapshot: &SnapshotFile) -> Self {
        Self {
            zxid: snapshot.zxid,
            error: StoreError::Snapshot {
                path: snapshot.path.clone(),
                problem: SnapshotProblem::Short(snapshot.len),
            },
            is_unfinished: true,
        }
    }

    /// Returns whether this unreadable snapshot means that data was lost. Call this only if the snapshot's zxid was not
    /// found in the log. `last` is the last zxid in the log.
    ///
    /// A corrupt snapshot always means data loss. For an incomplete snapshot, the result depends on its zxid:
    /// - If the log ends before that zxid, returns `false`. One crash may simply have interrupted both files.
    /// - If the log skips that zxid and continues after it, returns `true`. The snapshot must once have been complete,
    ///   and held the skipped transactions. A Java server can destroy a leader's snapshot by taking one of its own at
    ///   the same zxid, which overwrites the file.
    /// - If that zxid is the start of an epoch (counter 0), always returns `false`, because such zxids never appear in
    ///   a log. Data could still be missing if the snapshot came from a leader, but recovery cannot tell.
    fn is_missed(&self, last: Zxid) -> bool {
        !self.is_unfinished || (self.zxid.counter() != 0 && self.zxid < last)
    }
}

/// Replays the transactions after zxid `base` into `sink`, and returns the last zxid. `lost` lists newer snapshots that
/// failed to load. Returns an error if one of them held data that is not in the log. A snapshot can hold such data if
/// it came from a leader, or if it was written before its transactions were logged.
fn replay(
    log: &mut LogIterator,
    base: Zxid,
    sink: &mut dyn RecoverySink,
    txns: &mut u64,
    mut lost: Vec<Lost>,
) -> Result<Zxid, StoreError> {
    let mut last = base;
    while let Some(found) = log.next()? {
        let record = TxnRecord::decode(found.body).map_err(|source| StoreError::Record {
            path: found.path.into(),
            offset: found.offset,
            zxid: found.zxid,
            source,
        })?;
        sink.take_txn(record, found.body)
            .map_err(|source| StoreError::Rejected {
                path: found.path.into(),
                offset: found.offset,
                zxid: found.zxid,
                source: Arc::new(source),
            })?;
        let before = std::mem::replace(&mut last, found.zxid);
        *txns += 1;
        // An unreadable snapshot no longer matters once the log has supplied all of its transactions, so drop it from
        // `lost` when the replay reaches its zxid. Some zxids, such as the start of an epoch, have no log record. For
        // those, it is enough that the replay has passed the zxid and the log is known to have no gap there.
        let is_gapless = log.is_gapless(before, last);
        lost.retain(|lost| lost.zxid != last && !(is_gapless && (before..last).contains(&lost.zxid)));
    }
    match lost.into_iter().find(|lost| lost.is_missed(last)) {
        None => Ok(last),
        Some(lost) => Err(StoreError::SnapshotLost {
            damaged: Box::new(lost.error),
            zxid: lost.zxid,
        }),
    }
}
