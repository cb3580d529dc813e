//! Errors returned by the store. Each message says what failed, in which file, and how to fix it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;
use zebu_proto::jute::DecodeError;
use zebu_proto::{Epoch, Zxid};

use crate::disk::is_out_of_space;
use crate::recover::SinkError;

/// An error from a store operation. The message names the file and says how to fix the problem.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The operating system reported an error for a file operation. Once a log write or sync has failed, the log cannot
    /// be used again: see [`crate::LogWriter`].
    #[error("cannot {action} {}: {source}. {}", path.display(), remedy(source))]
    Io {
        /// The operation that failed, as a verb.
        action: &'static str,
        /// Path of the file or directory.
        path: PathBuf,
        /// The error from the operating system.
        source: Arc<io::Error>,
    },
    /// A data directory is missing, and the store is not allowed to create it.
    #[error(
        "{} does not exist, and zookeeper.datadir.autocreate is false. Create the directory, or check dataDir \
         and dataLogDir: a disk may not be mounted",
        path.display()
    )]
    MissingDirectory {
        /// Path of the missing `version-2` directory.
        path: PathBuf,
    },
    /// Another server is using this directory.
    #[error("{} is held by another process: two servers must never share a data directory", path.display())]
    Locked {
        /// Path of the lock file.
        path: PathBuf,
    },
    /// A log file is in the snapshot directory, or a snapshot is in the log directory, where it would be ignored.
    #[error(
        "{} would be ignored in this directory, because dataDir and dataLogDir differ. Move the file to {}, or, if \
         dataLogDir was changed, change it back",
        path.display(),
        belongs_in.display()
    )]
    Misplaced {
        /// Path of the misplaced file.
        path: PathBuf,
        /// Directory that should contain the file.
        belongs_in: PathBuf,
    },
    /// The log is damaged.
    #[error(transparent)]
    Log(Box<LogDamage>),
    /// A log record has the correct checksum, but its transaction cannot be decoded.
    #[error(
        "{}: the transaction {zxid} at byte {offset} cannot be read ({source}). A later release may have written it: start that \
         release, or restore the directory from a copy",
        path.display()
    )]
    Record {
        /// Path of the log file.
        path: PathBuf,
        /// Byte offset of the record.
        offset: u64,
        /// Zxid of the transaction in the record.
        zxid: Zxid,
        /// The decoder's error.
        source: DecodeError,
    },
    /// A snapshot cannot be loaded.
    #[error("{}: {problem}", path.display())]
    Snapshot {
        /// Path of the snapshot file.
        path: PathBuf,
        /// What is wrong with the snapshot.
        problem: SnapshotProblem,
    },
    /// There are snapshots, but none can be loaded.
    #[error(
        "none of the {tried} snapshots can be loaded; error in the newest: {newest}{}",
        replacement(newest)
    )]
    NoUsableSnapshot {
        /// Number of snapshots that were tried.
        tried: usize,
        /// Why the newest snapshot could not be loaded.
        newest: Box<Self>,
    },
    /// A snapshot is damaged. An older snapshot can be loaded, but the log lacks some of the transactions needed to
    /// bring it up to date.
    #[error(
        "{damaged}; an older snapshot can be loaded, but the log lacks the transactions from there to {zxid}{}",
        replacement(damaged)
    )]
    SnapshotLost {
        /// What is wrong with the damaged snapshot.
        damaged: Box<Self>,
        /// Zxid of the damaged snapshot.
        zxid: Zxid,
    },
    /// There is a log, but no snapshot from before the log's first transaction.
    #[error(
        "{} contains transactions, but there is no snapshot from before them. Check dataDir; if you are upgrading from \
         release 3.4 and the log is complete, start once with -D zookeeper.snapshot.trust.empty=true",
        path.display()
    )]
    LogWithoutSnapshot {
        /// Path of the oldest log file.
        path: PathBuf,
    },
    /// The newest log file is missing. It contained acknowledged transactions.
    #[error(
        "{} is missing, and with it acknowledged transactions: there is no newer log or snapshot. Check that the disk of \
         dataLogDir is mounted, or put the file back; in an ensemble whose other members are healthy, empty dataDir/version-2 \
         and dataLogDir/version-2 and let the leader fill them. To continue without those transactions, remove {}",
        path.display(),
        note.display()
    )]
    MissingLog {
        /// Path of the missing log file.
        path: PathBuf,
        /// Path of the file `zebu.expected-log`, which contains the name of the missing log file.
        note: PathBuf,
    },
    /// The recovery sink refused a transaction.
    #[error(
        "{}: the transaction {zxid} at byte {offset} cannot be applied: {source}. Restore the directory from a copy; in \
         an ensemble whose other members are healthy, empty this directory and let the leader fill it",
        path.display()
    )]
    Rejected {
        /// Path of the log file.
        path: PathBuf,
        /// Byte offset of the record.
        offset: u64,
        /// Zxid of the refused transaction.
        zxid: Zxid,
        /// The sink's error.
        source: Arc<SinkError>,
    },
    /// Recovery read every file successfully, but the recovered state is incomplete. `RecoverySink::end` detects this.
    #[error(
        "{}: the data ends at {zxid}, and {source}. Restore the directory from a copy; in an ensemble whose other \
         members are healthy, empty this directory and let the leader fill it",
        path.display()
    )]
    Unfinished {
        /// Path of the last file that was read.
        path: PathBuf,
        /// Zxid of the last transaction in the data.
        zxid: Zxid,
        /// The sink's error.
        source: Arc<SinkError>,
    },
    /// A file that should contain a number contains something else.
    #[error("{} does not contain a number: correct the file, or restore it from a copy", path.display())]
    NotANumber {
        /// Path of the invalid file.
        path: PathBuf,
    },
    /// A file passed to a tool is not named like a log file or a snapshot.
    #[error("{} has neither the name of a log (log.<hex>) nor of a snapshot (snapshot.<hex>, .gz, .snappy)", path.display())]
    Name {
        /// Path of the file with the invalid name.
        path: PathBuf,
    },
    /// An epoch file contradicts the data or the other epoch file.
    #[error(
        "{}: epoch {found}, but {reason} has epoch {wanted}. The directory mixes files of different servers or times: restore \
         the whole directory from one copy, or empty it and let the leader fill it",
        path.display()
    )]
    EpochContradiction {
        /// Path of the file whose epoch is too low.
        path: PathBuf,
        /// The epoch in that file.
        found: Epoch,
        /// Where the conflicting, higher epoch was found: "the log" or "currentEpoch".
        reason: &'static str,
        /// The later epoch.
        wanted: Epoch,
    },
    /// The files on disk do not allow the log to be truncated to the given zxid. Nothing was changed.
    #[error("cannot truncate the log to {to}: {reason}. Take a snapshot from the leader instead")]
    TruncateImpossible {
        /// The zxid to which the log was to be truncated.
        to: Zxid,
        /// Why the log cannot be truncated.
        reason: &'static str,
    },
}

impl StoreError {
    pub(crate) fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io {
            action,
            path: path.into(),
            source: Arc::new(source),
        }
    }
}

/// Returns advice for the operator on how to fix an operating system error.
fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        _ if is_out_of_space(error) => "Free space on that disk and start again",
        io::ErrorKind::FileTooLarge => "Raise the file size limit (ulimit -f) and start again",
        io::ErrorKind::PermissionDenied => "Grant this process's user access to the file and start again",
        io::ErrorKind::ReadOnlyFilesystem => "Mount the file system read-write and start again",
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            "A part of this path is a file, or a link to a missing directory: correct the path and start again"
        }
        _ => "Check the disk before starting again; the system log may have details",
    }
}

/// Returns advice on how to replace an unreadable snapshot. For I/O errors, returns an empty string, because the
/// snapshot may be intact and those errors carry their own advice.
const fn replacement(error: &StoreError) -> &'static str {
    match error {
        StoreError::Io { .. } => "",
        _ => {
            ". Restore a snapshot from a copy; in an ensemble whose other members are healthy, empty this directory and \
             let the leader fill it"
        }
    }
}

/// Position and kind of damage in a log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "{}: {problem} at byte {offset}, {}. {}",
    path.display(),
    Neighbours { before: *before, after: *after },
    problem.remedy()
)]
pub struct LogDamage {
    /// The log file.
    pub path: PathBuf,
    /// Offset of the damaged record, or 0 if the problem is the file's header.
    pub offset: u64,
    /// Kind of damage.
    pub problem: LogProblem,
    /// Last transaction before the damage.
    pub before: Option<Zxid>,
    /// First complete transaction found after the damage.
    pub after: Option<Zxid>,
}

struct Neighbours {
    before: Option<Zxid>,
    after: Option<Zxid>,
}

impl std::fmt::Display for Neighbours {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.before {
            Some(zxid) => write!(f, "after zxid {zxid}")?,
            None => f.write_str("before any transaction")?,
        }
        match self.after {
            Some(zxid) => write!(f, ", next complete transaction {zxid}"),
            None => f.write_str(", no complete transaction after it"),
        }
    }
}

/// Kinds of damage in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LogProblem {
    /// The file does not begin with a log header.
    #[error("no log header")]
    Header,
    /// The file ends inside a record.
    #[error("file ends inside a record")]
    Short,
    /// The record has an impossible length.
    #[error("impossible record length {0}")]
    Length(i32),
    /// The record's body does not match its checksum.
    #[error("wrong checksum")]
    Checksum,
    /// The record's end marker is missing or wrong.
    #[error("missing end-of-record mark")]
    EndMark,
    /// The log contains a run of zeros, which normally marks its end, but more data follows.
    #[error("zeros between records")]
    Hole,
    /// The body is too short to contain a zxid.
    #[error("a record without a transaction")]
    NoTransaction,
    /// The first transaction's zxid differs from the one in the file name.
    #[error("file name and first transaction {0} differ")]
    Name(Zxid),
    /// Transactions are missing before the transaction with this zxid.
    #[error("transactions are missing before {0}")]
    Gap(Zxid),
    /// A zxid appears twice with different contents, or appears after a higher zxid.
    #[error("transaction {0} out of order")]
    Order(Zxid),
    /// A log file between two other log files contains no records.
    #[error("an empty file between others")]
    EmptyFile,
}

impl LogProblem {
    const fn remedy(self) -> &'static str {
        match self {
            Self::Name(_) => "Rename the file to log.<first transaction in hex>",
            Self::Gap(_) | Self::EmptyFile => {
                "A log file is missing or incomplete: put it back, or restore the directory from a copy; in an \
                 ensemble whose other members are healthy, empty the directory and let the leader fill it"
            }
            Self::Hole => {
                "If this is a copy that was made while a server wrote to the file, copy the file again, or cut the copy at that \
                 byte with truncate -s. Otherwise the file is damaged: restore the directory from a copy and check the disk; \
                 in an ensemble whose other members are healthy, empty the directory and let the leader fill it"
            }
            Self::Header
            | Self::Short
            | Self::Length(_)
            | Self::Checksum
            | Self::EndMark
            | Self::NoTransaction
            | Self::Order(_) => {
                "The file is damaged: restore the directory from a copy and check the disk; in an ensemble whose \
                 other members are healthy, empty the directory and let the leader fill it"
            }
        }
    }
}

/// Kinds of damage in a snapshot.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum SnapshotProblem {
    /// The file does not begin with a snapshot header.
    #[error("no snapshot header")]
    Header,
    /// The file ends before its last checksum.
    #[error("the file ends early, at byte {0}")]
    Short(u64),
    /// A checksum does not match the bytes before it.
    #[error("wrong checksum at byte {0}")]
    Checksum(u64),
    /// The optional data after the snapshot's first checksum (normally the digest and the last zxid) has an unknown
    /// format.
    #[error("unknown sections after the checksum at byte {0}")]
    Sections(u64),
    /// A field cannot be read.
    #[error("{source}, in the record at byte {offset}")]
    Record {
        /// Offset of the record, in uncompressed bytes.
        offset: u64,
        /// The decoder's error.
        source: DecodeError,
    },
    /// A record is longer than the limit.
    #[error("a record above the limit of {limit} bytes at byte {offset}")]
    TooLong {
        /// Offset of the record, in uncompressed bytes.
        offset: u64,
        /// Maximum record length, in bytes.
        limit: usize,
    },
    /// The file cannot be decompressed.
    #[error("cannot be decompressed: {0}")]
    Compression(Arc<io::Error>),
    /// The `RecoverySink`, which receives the recovered state, rejected the snapshot's contents.
    #[error("invalid contents at byte {offset}: {source}")]
    Rejected {
        /// Offset of the record, in uncompressed bytes.
        offset: u64,
        /// The sink's error.
        source: Arc<SinkError>,
    },
}
