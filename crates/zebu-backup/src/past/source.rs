//! Backups, data directories and snapshot files, read in the same way.

use std::ops::ControlFlow;
use std::path::Path;

use zebu_proto::{Epoch, WallMillis, Zxid};

use super::clock::CLOCK_ERROR_MS_MAX;
use super::files::Files;
use super::history::History;
use super::{Listed, Loaded, Moment, PastError, Progress, Query, Warning};
use crate::archive::{Archive, Fetched, Part, StoreOptions, Target};

/// Where past data comes from.
pub struct Source {
    kind: Kind,
    report: Box<dyn Fn(Progress) + Send>,
}

enum Kind {
    Files(Files),
    Backup(Box<Archive>),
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
            target => Ok(Self::new(Kind::Backup(Box::new(Archive::open(&target)?)))),
        }
    }

    /// Opens a data directory, which may be in use, or a snapshot file.
    ///
    /// # Errors
    /// If the path is neither, or cannot be read.
    pub fn of_path(path: &Path, log_dir: Option<&Path>) -> Result<Self, PastError> {
        Ok(Self::new(Kind::Files(Files::open(path, log_dir)?)))
    }

    fn new(kind: Kind) -> Self {
        Self {
            kind,
            report: Box::new(|_| ()),
        }
    }

    /// Has `report` called during long work.
    #[must_use]
    pub fn with_progress(mut self, report: impl Fn(Progress) + Send + 'static) -> Self {
        self.report = Box::new(report);
        self
    }

    /// Checks that a directory that a user has named is not just the half without the logs.
    ///
    /// # Errors
    /// If the directory has no log, although the server has written one or the snapshot is empty.
    pub fn check_has_log(&self) -> Result<Option<Warning>, PastError> {
        match &self.kind {
            Kind::Files(files) => files.check_has_log(),
            Kind::Backup(_) => Ok(None),
        }
    }

    /// Returns the highest epoch that is known without loading anything.
    #[must_use]
    pub fn newest_epoch(&self) -> Epoch {
        match &self.kind {
            Kind::Files(files) => files.epoch,
            Kind::Backup(archive) => archive.parts().last().map_or(Epoch(0), |part| part.last.zxid.epoch()),
        }
    }

    /// Loads the tree at a moment. Look at [`Loaded::doubt`] before you rely on the tree.
    ///
    /// # Errors
    /// If the source does not cover the moment, or a file that is needed for it is damaged.
    pub fn load(&self, moment: Moment) -> Result<Loaded, PastError> {
        match (&self.kind, moment) {
            (Kind::Backup(archive), _) => self.load_backup(archive, moment),
            (Kind::Files(files), Moment::Latest) => files.load(None, &self.report),
            (Kind::Files(files), Moment::Zxid(zxid)) => files.load(Some(zxid), &self.report),
            (Kind::Files(files), Moment::Time(time)) => {
                let (zxid, warning) = files.zxid_at(time, &self.report);
                let mut loaded = files.load(zxid, &self.report)?;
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

    fn load_backup(&self, archive: &Archive, moment: Moment) -> Result<Loaded, PastError> {
        let part = part_at(archive.parts(), moment)?;
        let (fetched, files) = self.fetch(archive, part)?;
        let (zxid, warning) = match moment {
            Moment::Latest => (None, None),
            Moment::Zxid(zxid) => (Some(zxid), None),
            Moment::Time(time) => files.zxid_at(time, &self.report),
        };
        // The log may go on after the end that the manifest vouches for.
        let zxid = zxid.map_or(part.last.zxid, |zxid| zxid.min(part.last.zxid));
        let loaded = files.load(Some(zxid), &self.report);
        // A log that was cut short looks complete. Damage after the moment is no reason to refuse it.
        if !loaded.as_ref().is_ok_and(|loaded| loaded.tree.last_zxid() == zxid) {
            archive.check_content(part, &fetched)?;
        }
        let mut loaded = loaded?;
        loaded.time = loaded.time.or(Some(WallMillis(part.first.time_ms)));
        loaded.warnings.extend(warning);
        Ok(loaded)
    }

    /// Returns the files of a part, which exist as long as the [`Fetched`] does.
    fn fetch(&self, archive: &Archive, part: &Part) -> Result<(Fetched, Files), PastError> {
        let fetched = archive.fetch(part, &|bytes| (self.report)(Progress::Fetched(bytes)))?;
        let mut files = Files::open(fetched.data_dir(), None)?;
        files.epoch = part.last.zxid.epoch();
        Ok((fetched, files))
    }

    /// Passes the changes that `query` asks for to `visit`, oldest first. Gaps and damage are listed in their place, and
    /// do not hide the changes after them.
    pub fn history<B>(&self, query: &Query, visit: impl FnMut(Listed<'_>) -> ControlFlow<B>) -> ControlFlow<B> {
        let mut history = History::new(query, visit);
        let archive = match &self.kind {
            Kind::Files(files) => return history.list(files, Zxid(i64::MAX), &self.report),
            Kind::Backup(archive) => archive,
        };
        let mut previous = None;
        for part in archive.parts() {
            let after = previous.replace(part.last.zxid).filter(|_| !part.continues);
            if part.until_ms.saturating_add(CLOCK_ERROR_MS_MAX) < query.times.start().0 {
                continue;
            }
            if let Some(after) = after {
                history.warn(Warning::Gap {
                    after,
                    before: part.first.zxid,
                })?;
            }
            if part.first.time_ms.saturating_sub(CLOCK_ERROR_MS_MAX) > query.times.end().0 {
                break;
            }
            if part.first.zxid == part.last.zxid {
                continue;
            }
            match self.fetch(archive, part) {
                Ok((fetched, files)) => {
                    history.list(&files, part.last.zxid, &self.report)?;
                    if let Err(error) = archive.check_content(part, &fetched) {
                        history.warn(Warning::Part(error.to_string()))?;
                    }
                }
                Err(_) if archive.has_expired(part) => {}
                Err(error) => history.warn(Warning::Part(error.to_string()))?,
            }
        }
        ControlFlow::Continue(())
    }
}

/// Returns the part of a backup that covers a moment.
fn part_at(parts: &[Part], moment: Moment) -> Result<&Part, PastError> {
    let has_begun = |part: &&Part| match moment {
        Moment::Latest => true,
        Moment::Zxid(zxid) => part.first.zxid <= zxid,
        Moment::Time(time) => part.first.time_ms <= time.0,
    };
    let (begun, later) = parts.split_at(parts.iter().take_while(has_begun).count());
    let covers = |part: &Part| match moment {
        Moment::Latest => true,
        Moment::Zxid(zxid) => zxid <= part.last.zxid,
        Moment::Time(time) => time.0 <= part.until_ms || later.first().is_some_and(|next| next.continues),
    };
    let reason = match (begun.last(), later.first()) {
        (Some(part), _) if covers(part) => return Ok(part),
        (Some(part), Some(next)) => format!("has a gap between zxid {} and {}", part.last.zxid, next.first.zxid),
        (Some(part), None) => format!("ends before it, at zxid {}", part.last.zxid),
        (None, Some(next)) => format!("begins after it, at zxid {}", next.first.zxid),
        (None, None) => "is empty".to_owned(),
    };
    Err(PastError::NotCovered(format!(
        "the backup {reason}. `zebu backup list` shows what can be restored"
    )))
}
