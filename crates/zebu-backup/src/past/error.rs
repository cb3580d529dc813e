//! What can be wrong with a source, a moment or the target of a restore.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;
use zebu_proto::Zxid;
use zebu_store::StoreError;

use crate::archive::{ArchiveError, Mark};

/// Why past data cannot be read or restored.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages explain the variants and their fields")]
#[non_exhaustive]
pub enum PastError {
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("{}", without_remedy(.0))]
    Store(#[from] StoreError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error("{} is not a backup, a data directory or a snapshot", .0.display())]
    NoSource(PathBuf),
    #[error("{} has logs but no snapshot. If this is a dataLogDir, give dataDir with --from and this directory with --from-log-dir", .0.display())]
    NoSnapshot(PathBuf),
    #[error("{} has no transaction log. If the server has a dataLogDir, give it with --from-log-dir; to use a snapshot alone, give its file with --from", .0.display())]
    NoLog(PathBuf),
    #[error("--from-log-dir is for data directories; a backup has its own logs")]
    LogsOfBackup,
    #[error("the source does not cover that moment: {0}")]
    NotCovered(String),
    #[error("{}. The log can be read up to --zxid {last}", without_remedy(source))]
    BrokenLog { last: Zxid, source: StoreError },
    #[error("{} is not empty: it contains {name:?}. Nothing was changed. Name another directory, or stop its server and restore with --config, which keeps the old data", path.display())]
    NotEmpty { path: PathBuf, name: PathBuf },
    #[error("{} is the folder inside a dataDir, and a server would not find data below it. Nothing was changed. Give the dataDir itself", .0.display())]
    InnerDirectory(PathBuf),
    #[error("the server seems to be running: {0}. Nothing was changed. Stop it first")]
    Running(String),
    #[error("{} has logs that cannot belong to the data in {}, so they may be those of another server. Nothing was changed. Check dataDir and dataLogDir. If this server has really lost its dataDir, set dataLogDir to a new directory, and run the command again", .0.display(), .1.display())]
    ForeignLogs(PathBuf, PathBuf),
    #[error("{} does not exist, and the configuration names it by a relative path. Nothing was changed. Run the command in the server's working directory; for a new server, create the directory first", .0.display())]
    RelativeDirectory(PathBuf),
    #[error("{why}. {}", match last_good {
        Some(mark) => format!("The last good moment before the damage is --zxid {}", mark.zxid),
        None => "No moment before the damage can be restored".to_owned(),
    })]
    Damaged { why: String, last_good: Option<Mark> },
    #[error("a clock was wrong, so that time has no certain place in the history; {}", match .0.as_slice() {
        [] => "`zebu backup list` shows what can be restored".to_owned(),
        zxids => format!("it can mean {}", Vec::from_iter(zxids.iter().map(|zxid| format!("--zxid {zxid}"))).join(" or ")),
    })]
    WrongClock(Vec<Zxid>),
}

impl PastError {
    /// Returns the newest moment before the damage that this error is about.
    #[must_use]
    pub const fn last_good(&self) -> Option<Zxid> {
        match self {
            Self::BrokenLog { last: zxid, .. }
            | Self::Damaged {
                last_good: Some(Mark { zxid, .. }),
                ..
            } => Some(*zxid),
            _ => None,
        }
    }

    /// Describes a failure of the log after `last`. A file that only cannot be read from here ends no history.
    pub(super) fn of_log(last: Zxid, source: StoreError) -> Self {
        match source {
            StoreError::Io { .. } if source.damaged_file().is_none() => Self::Store(source),
            source => Self::BrokenLog { last, source },
        }
    }

    pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            action,
            path: path.into(),
            source,
        }
    }
}

/// Why a loaded tree may differ from the tree that clients saw at that moment.
#[derive(Clone, Debug, Error)]
#[allow(missing_docs, reason = "the messages explain the variants and their fields")]
pub enum Doubt {
    #[error("{} was written while the tree changed, and has only a part of the changes up to {until}", snapshot.display())]
    Fuzzy { snapshot: PathBuf, until: Zxid },
    #[error("the tree differs from the digests in the log since {0}: earlier transactions may be missing")]
    Digest(Zxid),
    #[error("the log lacks transactions that only {} has, and that snapshot cannot be used", .0.display())]
    LostSnapshot(PathBuf),
    #[error("{} is missing, and with it the newest transactions; the last good moment is --zxid {last}", path.display())]
    LostLog { path: PathBuf, last: Zxid },
    #[error("the log has lost its end, because the server had synced {synced}; the last good moment is --zxid {last}")]
    ShortLog { last: Zxid, synced: Zxid },
    #[error(
        "the logs end before the snapshot at {0}, so they may be an older copy; check dataLogDir or --from-log-dir, or name that moment with --zxid {0}"
    )]
    OlderLog(Zxid),
    #[error("{}", Warning::NoLog(.0.clone()))]
    NoLog(PathBuf),
}

impl Doubt {
    /// Returns whether the tree may be wrong for its own zxid. Otherwise it may only not be the newest.
    #[must_use]
    pub const fn concerns_tree(&self) -> bool {
        matches!(self, Self::Fuzzy { .. } | Self::Digest(_) | Self::LostSnapshot(_))
    }
}

/// Something about a source that its user should know.
#[derive(Clone, Debug, Error)]
#[allow(missing_docs, reason = "the messages explain the variants and their fields")]
pub enum Warning {
    #[error("{}; this snapshot is not used", without_remedy(.0))]
    Snapshot(StoreError),
    #[error("{}; the rest of this file is not used", without_remedy(.0))]
    Log(StoreError),
    #[error("{0}")]
    Part(String),
    #[error("{0}; an older snapshot and the logs were used instead")]
    Replaced(String),
    #[error("the source lacks the transactions between {after} and {before}")]
    Gap { after: Zxid, before: Zxid },
    #[error("{} has no transaction log, so changes after its snapshot are unknown. If the server has a dataLogDir, give it with --from-log-dir", .0.display())]
    NoLog(PathBuf),
    #[error(
        "the servers' clock went back, and showed that time more than once. The first time is used; for the last, give --zxid {0}"
    )]
    ClockWentBack(Zxid),
    #[error(
        "no log says when the snapshot was taken: it has no value from after that time, but can be older or lack znodes that were deleted later"
    )]
    UndatedSnapshot,
    #[error(
        "a snapshot was being restored through the admin port at that moment, so the tree mixes two states; the restore began at {0}"
    )]
    UnfinishedRestore(Zxid),
    #[error(
        "this server has writes up to zxid {server}, but the source ends at {end}. If they are wanted and no restored member has served yet, restore all members from this server's old data instead"
    )]
    NewerWrites { server: Zxid, end: Zxid },
    #[error("the source seems to be of another ensemble than this server's old data: {0}. Check --from and --config")]
    OtherEnsemble(&'static str),
    #[error("{0}; sequence numbers that were given out there may be given out again")]
    UnknownCounters(String),
}

/// Describes an error without the store's advice, which is about starting a server.
fn without_remedy(error: &StoreError) -> String {
    match error {
        StoreError::Io { action, path, source } => format!("cannot {action} {}: {source}", path.display()),
        StoreError::Log(damage) => format!(
            "{}: {} at byte {}",
            damage.path.display(),
            damage.problem,
            damage.offset
        ),
        StoreError::Record {
            path, offset, source, ..
        } => format!("{}: {source}, in the record at byte {offset}", path.display()),
        StoreError::Locked { path } => format!("{} is held by another process", path.display()),
        other => other.to_string(),
    }
}
