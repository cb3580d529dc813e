//! Backups, data directories and snapshot files, read in the same way.

use std::ops::{ControlFlow, Range, RangeInclusive};
use std::path::Path;
use std::sync::Arc;

use zebu_client::subtree::Subtree;
use zebu_proto::quorum::EnsembleId;
use zebu_proto::{Epoch, Zxid};

use super::backup::{Reader, times_of};
use super::clock::CLOCK_ERROR_MS_MAX;
use super::counters::{Counters, Later};
use super::files::Files;
use super::history::History;
use super::{Listed, Loaded, Moment, PastError, Progress, Query, Reporter, Warning};
use crate::archive::{Archive, Depth, Mark, StoreOptions, Target};

/// Where past data comes from.
pub struct Source {
    kind: Kind,
    report: Reporter,
}

enum Kind {
    Files(Box<Files>),
    Backup(Box<Archive>),
    /// The files of a backup without a usable manifest, and what is wrong with it. Nothing shows where that backup ends.
    Remains(Box<Files>, String),
}

impl Source {
    /// Opens a backup, a data directory or a snapshot file. `log_dir` is the server's `dataLogDir`.
    ///
    /// # Errors
    /// If the location is none of these, or cannot be read.
    pub fn open(location: &str, log_dir: Option<&Path>, store: StoreOptions) -> Result<Self, PastError> {
        match Target::parse(location)?.with(store)? {
            ref target @ Target::Folder(ref path) if !target.is_backup() => Self::of_path(path, log_dir),
            _ if log_dir.is_some() => Err(PastError::LogsOfBackup),
            target => Self::of_backup(&target),
        }
    }

    /// Opens a backup, also one that has lost its manifest.
    ///
    /// # Errors
    /// If there is none, or it cannot be read.
    pub fn of_backup(target: &Target) -> Result<Self, PastError> {
        match Archive::open(target) {
            Err(error) if error.is_damage() => {
                let files = Files::of_backup(target, &Archive::salvage(target, Arc::new(|_| ()))?);
                Ok(Self::new(Kind::Remains(Box::new(files), error.to_string())))
            }
            archive => Ok(Self::of_archive(archive?)),
        }
    }

    pub(crate) fn of_archive(archive: Archive) -> Self {
        Self::new(Kind::Backup(Box::new(archive)))
    }

    /// Opens a data directory, which may be in use, or a snapshot file.
    ///
    /// # Errors
    /// If the path is neither, or cannot be read.
    pub fn of_path(path: &Path, log_dir: Option<&Path>) -> Result<Self, PastError> {
        Ok(Self::new(Kind::Files(Box::new(Files::open(path, log_dir)?))))
    }

    /// Opens the directories that a server's configuration names. A folder of logs that is empty or separate may hide a volume
    /// that is not mounted.
    pub(crate) fn of_server(data_dir: &Path, log_dir: &Path) -> Result<Self, PastError> {
        let mut files = Files::open(data_dir, Some(log_dir))?;
        files.has_all_logs = data_dir == log_dir && !files.logs.is_empty();
        Ok(Self::new(Kind::Files(Box::new(files))))
    }

    fn new(kind: Kind) -> Self {
        Self {
            kind,
            report: Arc::new(|_| ()),
        }
    }

    /// Has `report` called during long work.
    #[must_use]
    pub fn with_progress(mut self, report: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        self.report = Arc::new(report);
        self
    }

    /// Checks that a directory that a user has named is not just the half without the logs.
    ///
    /// # Errors
    /// If the directory has no log, unless zebu has noted that there never was one.
    pub fn check_has_log(&self) -> Result<(), PastError> {
        match &self.kind {
            Kind::Files(files) => files.check_has_log(),
            Kind::Backup(_) | Kind::Remains(..) => Ok(()),
        }
    }

    /// Returns whether the source knows until when its last state was current.
    #[must_use]
    pub const fn knows_its_end(&self) -> bool {
        matches!(self.kind, Kind::Backup(_))
    }

    /// Returns the highest epoch that is known without loading anything.
    #[must_use]
    pub fn newest_epoch(&self) -> Epoch {
        match &self.kind {
            Kind::Files(files) | Kind::Remains(files, _) => {
                let is_plausible = files.accepted <= super::NewDirectory::EPOCH_MAX;
                files.epoch.max(if is_plausible { files.accepted } else { Epoch(0) })
            }
            Kind::Backup(archive) => archive.parts().last().map_or(Epoch(0), |part| part.last.zxid.epoch()),
        }
    }

    /// Returns the last write that the source has.
    pub(super) fn last_write(&self) -> Zxid {
        match &self.kind {
            Kind::Files(files) | Kind::Remains(files, _) => files.last_write(),
            Kind::Backup(archive) => archive.parts().last().map_or(Zxid::ZERO, |part| part.last.zxid),
        }
    }

    /// Raises the sequence counters of `subtree`, which is that of the moment `after`, to the highest ones that the
    /// source shows later.
    ///
    /// # Errors
    /// If a backup cannot be read.
    pub fn raise_counters(&self, subtree: &mut Subtree, after: Zxid) -> Result<Later, PastError> {
        let mut counters = Counters::new(subtree, after, &self.report);
        match &self.kind {
            Kind::Files(files) | Kind::Remains(files, _) => counters.read_files(files),
            Kind::Backup(archive) => counters.read_backup(archive)?,
        }
        Ok(counters.finish())
    }

    /// Returns the id of the ensemble that the data comes from, if the source has one.
    #[must_use]
    pub fn ensemble(&self) -> Option<EnsembleId> {
        match &self.kind {
            Kind::Files(files) | Kind::Remains(files, _) => files.notes.ensemble,
            Kind::Backup(archive) => archive.ensemble(),
        }
    }

    /// Loads the tree at a moment. Look at [`Loaded::doubt`] before you rely on the tree.
    ///
    /// # Errors
    /// If the source does not cover the moment, or a file that is needed for it is damaged.
    pub fn load(&self, moment: Moment) -> Result<Loaded, PastError> {
        let report = &*self.report;
        match (&self.kind, moment) {
            (Kind::Backup(archive), _) => {
                let mut loaded = Reader::new(archive, &self.report).load(moment)?;
                if moment == Moment::Latest {
                    loaded
                        .warnings
                        .extend(archive.unlisted_parts()?.into_iter().map(Warning::Part));
                }
                Ok(loaded)
            }
            (Kind::Remains(files, why), Moment::Zxid(zxid)) => {
                let mut loaded = files.load(Some(zxid), report)?;
                loaded.warnings.push(Warning::Part(why.clone()));
                Ok(loaded)
            }
            (Kind::Remains(files, why), Moment::Latest) => Err(PastError::Damaged {
                why: why.clone(),
                last_good: self.last_good_in(files)?,
            }),
            (Kind::Remains(_, why), Moment::Time(_)) => Err(PastError::NotCovered(format!(
                "{why}. Only --zxid can still name a moment, and `zebu history` shows the zxids with their times"
            ))),
            (Kind::Files(files), Moment::Latest) => files.load(None, report),
            (Kind::Files(files), Moment::Zxid(zxid)) => files.load(Some(zxid), report),
            (Kind::Files(files), Moment::Time(time)) => {
                let (zxid, warning) = files.zxid_at(time, report)?;
                let mut loaded = files.load(zxid, report)?;
                if loaded.time.or(loaded.last_written).is_none_or(|last| last > time) {
                    let zxid = loaded.tree.last_zxid();
                    return Err(PastError::NotCovered(format!(
                        "the next tree that it has is that of zxid {zxid}"
                    )));
                }
                loaded.warnings.extend(warning);
                if loaded.time.is_none() {
                    loaded.warnings.push(Warning::UndatedSnapshot);
                }
                Ok(loaded)
            }
        }
    }

    fn last_good_in(&self, files: &Files) -> Result<Option<Mark>, PastError> {
        let loaded = match files.load(None, &*self.report) {
            Err(PastError::BrokenLog { last, .. }) => files.load(Some(last), &*self.report),
            loaded => loaded,
        };
        match loaded {
            Ok(loaded) => Ok(loaded.doubt.is_none().then(|| loaded.mark())),
            Err(PastError::Store(error)) if error.damaged_file().is_none() => Err(error.into()),
            Err(_) => Ok(None),
        }
    }

    /// Passes the changes that `query` asks for to `visit`, oldest first. Gaps and damage are listed in their place, and
    /// do not hide the changes after them.
    pub fn history<B>(&self, query: &Query, visit: impl FnMut(Listed<'_>) -> ControlFlow<B>) -> ControlFlow<B> {
        let mut history = History::new(query, visit);
        let archive = match &self.kind {
            Kind::Files(files) if files.may_lack_log() => return history.warn(Warning::NoLog(files.path.clone())),
            Kind::Files(files) => {
                history.list(files, Zxid(i64::MAX), &*self.report)?;
                return match &files.lost_log {
                    Some(path) => history.warn(Warning::Part(format!("{} is missing", path.display()))),
                    None => ControlFlow::Continue(()),
                };
            }
            Kind::Remains(files, why) => {
                history.list(files, Zxid(i64::MAX), &*self.report)?;
                return history.warn(Warning::Part(why.clone()));
            }
            Kind::Backup(archive) => archive,
        };
        let (parts, mut end) = (archive.parts(), 0);
        if let Some(last) = parts.last().filter(|last| last.until_ms < query.times.start().0) {
            let why = format!(
                "the backup ends before that time, at zxid {}; is it still running?",
                last.last.zxid
            );
            history.warn(Warning::Part(why))?;
        }
        let is_near = |times: RangeInclusive<i64>| {
            times.end().saturating_add(CLOCK_ERROR_MS_MAX) >= query.times.start().0
                && times.start().saturating_sub(CLOCK_ERROR_MS_MAX) <= query.times.end().0
        };
        // A group begins with a snapshot, which is read only if the end of a session does not name its nodes.
        for group in parts.chunk_by(|_, next| !next.has_snapshot()) {
            let indexes = end..end + group.len();
            end = indexes.end;
            if let Some(previous) = parts[..indexes.start].last()
                && !group[0].continues
                && is_near(previous.until_ms..=group[0].first.time_ms)
            {
                history.warn(Warning::Gap {
                    after: previous.last.zxid,
                    before: group[0].first.zxid,
                })?;
            }
            if indexes.clone().any(|index| is_near(times_of(parts, index))) {
                self.list_group(archive, indexes, &mut history)?;
            }
        }
        ControlFlow::Continue(())
    }

    fn list_group<B>(
        &self,
        archive: &Archive,
        indexes: Range<usize>,
        history: &mut History<'_, impl FnMut(Listed<'_>) -> ControlFlow<B>>,
    ) -> ControlFlow<B> {
        let group = &archive.parts()[indexes];
        let last = group[group.len() - 1].last.zxid;
        if group[0].first.zxid == last {
            return ControlFlow::Continue(());
        }
        let (disk, mut found, mut problems) = (Reader::new(archive, &self.report).disk(), Vec::new(), Vec::new());
        for part in group {
            let checked = archive.files(part, disk.clone()).and_then(|files| {
                let checked = files.check_log(part, Depth::Contents);
                found.push(files);
                checked
            });
            problems.extend(checked.err().filter(|_| !archive.has_expired(part)));
        }
        history.list(&Files::of_backup(archive.target(), &found), last, &*self.report)?;
        problems
            .into_iter()
            .try_for_each(|error| history.warn(Warning::Part(error.to_string())))
    }
}
