//! File and directory names. In this module, "format 1" means the file naming scheme of early versions of zebu.
//!
//! Clean-up and backup jobs pick files with `grep log` or `*snap*`, so no name of zebu's own contains these words.

use std::path::{Path, PathBuf};

use zebu_proto::Zxid;

use crate::{Disk, RecoverySink, Sections, StoreError, snapshot};

/// Subdirectory of `dataDir` and `dataLogDir` that holds the data files. The number is the format version.
pub const VERSION_DIR: &str = "version-2";
/// The file beside [`VERSION_DIR`] while a restore replaces that directory in several steps. If the directory is missing
/// then, the server is not new.
pub const SWAP_MARKER: &str = "zebu.restoring";
/// Prefix for files that are still being written. Opening a store removes any that were left behind.
///
/// This has to be a prefix, because Java ZooKeeper reads every file whose name starts with `log.<number>` or
/// `snapshot.<number>`, whatever its suffix.
pub(crate) const TEMPORARY_PREFIX: &str = "zebu-tmp.";
/// Suffix that Java ZooKeeper uses for incomplete files.
const TEMPORARY_SUFFIX_JAVA: &str = ".tmp";
/// Suffix that early versions of zebu (format 1) used for temporary files. A snapshot with this suffix may still be
/// needed: Java ZooKeeper treats it as an ordinary snapshot, and may have logged later transactions on top of it.
const TEMPORARY_SUFFIX_1: &str = ".zebu-tmp";
/// Suffix that early versions of zebu (format 1) gave to a snapshot received from a leader. The snapshot kept this
/// suffix until the older files had been removed.
const INSTALL_SUFFIX_1: &str = ".zebu-install";
/// File that is locked while a store is open.
pub const LOCK_FILE: &str = "zebu.lock";

/// Marker file that names the newest log file created by zebu, to show that this log file contains zebu's flush marks.
/// See `log/newest.rs`.
pub(crate) const NEWEST_LOG_FILE: &str = "zebu.newest";
/// Marker file that names the newest log file created by zebu. Without this marker, recovery could not detect that the
/// newest log file was deleted. See `log/newest.rs`.
pub const EXPECTED_LOG_FILE: &str = "zebu.expected";
/// The markers whose names ended with `-log` in earlier releases.
pub(crate) const RENAMED_MARKERS: [&str; 2] = [NEWEST_LOG_FILE, EXPECTED_LOG_FILE];
/// Marker file that exists while the server is receiving its lost data from a leader. See `refill.rs`.
pub const REFILLING_FILE: &str = "zebu.refilling";
/// File with the identity of the ensemble. See `identity.rs`.
pub const IDENTITY_FILE: &str = "zebu.ensemble";
/// Marker file that exists while a member waits for a repair. See `damage.rs`.
pub(crate) const DAMAGED_FILE: &str = "zebu.damaged";
/// File by which an operator accepts the loss of damaged data. See `damage.rs`.
pub(crate) const ACCEPT_LOSS_FILE: &str = "zebu.accept-loss";
/// Marker file that lets an operator accept a loss on a running server without damage. See `damage.rs`.
pub(crate) const AWAITED_FILE: &str = "zebu.awaited";

const LOG_PREFIX: &str = "log.";
const SNAPSHOT_PREFIX: &str = "snapshot.";
/// What stands for these prefixes inside the names of zebu's own files.
const ALIASES: [(&str, &str); 2] = [(LOG_PREFIX, "txns."), (SNAPSHOT_PREFIX, "tree.")];
const SET_ASIDE_PREFIX: &str = "set-aside.";
const CUT_PREFIX: &str = "cut-from-";
const CUT_INFIX: &str = "-at-";

/// How a snapshot file is compressed. The whole file is a single compressed stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Compression {
    /// Uncompressed.
    #[default]
    None,
    /// `.gz`
    Gz,
    /// Compressed with Snappy, in the stream format of the Xerial library. The file name ends in `.snappy`.
    Snappy,
}

impl Compression {
    const fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gz => ".gz",
            Self::Snappy => ".snappy",
        }
    }
}

/// A log file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogFile {
    /// Zxid of the first transaction, taken from the file name.
    pub first: Zxid,
    /// Path of the file.
    pub path: PathBuf,
    /// Length in bytes, including preallocated space.
    pub len: u64,
}

/// A snapshot file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotFile {
    /// Zxid in the file name. The snapshot includes every transaction up to this zxid, and may also include newer ones.
    pub zxid: Zxid,
    /// Compression method, taken from the file name.
    pub compression: Compression,
    /// Path of the file.
    pub path: PathBuf,
    /// Size on disk in bytes, after any compression.
    pub len: u64,
}

impl LogFile {
    /// Returns the properties of a log file. Meant for tools, so the file may be in any directory.
    ///
    /// # Errors
    /// If the file is not named like a log file, or cannot be read.
    pub fn at(disk: &dyn Disk, path: &Path) -> Result<Self, StoreError> {
        let first = file_name(path).and_then(parse_log_name);
        Ok(Self {
            first: first.ok_or_else(|| StoreError::Name { path: path.into() })?,
            len: file_len(disk, path)?,
            path: path.into(),
        })
    }
}

impl SnapshotFile {
    /// Returns the properties of a snapshot file. Meant for tools, so the file may be in any directory.
    ///
    /// # Errors
    /// If the file is not named like a snapshot, or cannot be read.
    pub fn at(disk: &dyn Disk, path: &Path) -> Result<Self, StoreError> {
        let parsed = file_name(path).and_then(parse_snapshot_name);
        let (zxid, compression) = parsed.ok_or_else(|| StoreError::Name { path: path.into() })?;
        Ok(Self {
            zxid,
            compression,
            len: file_len(disk, path)?,
            path: path.into(),
        })
    }

    /// Recognizes a snapshot by its first bytes, because a copy can have any name. The zxid is 0 unless the name has one.
    /// Returns `None` for other files.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn detect(disk: &dyn Disk, path: &Path) -> Result<Option<Self>, StoreError> {
        let mut start = [0; 8];
        let read = disk.open(path).and_then(|file| file.read_at(&mut start, 0));
        let compression = match &start[..read.map_err(|error| StoreError::io("read", path, error))?] {
            [b'Z', b'K', b'S', b'N', ..] => Compression::None,
            [0x1f, 0x8b, ..] => Compression::Gz,
            b"\x82SNAPPY\0" => Compression::Snappy,
            _ => return Ok(None),
        };
        Ok(Some(Self {
            zxid: file_name(path)
                .and_then(parse_snapshot_name)
                .map_or(Zxid::ZERO, |(zxid, _)| zxid),
            compression,
            len: file_len(disk, path)?,
            path: path.into(),
        }))
    }

    /// Returns whether the snapshot has its final name. An interrupted server may leave snapshots under temporary
    /// names.
    #[must_use]
    pub fn has_final_name(&self) -> bool {
        file_name(&self.path) == Some(&*snapshot_name(self.zxid, self.compression))
    }

    /// Returns whether the file has the temporary name of a snapshot that is being written or installed.
    pub(crate) fn has_temporary_name(&self) -> bool {
        let name = snapshot_name(self.zxid, self.compression);
        let suffix = file_name(&self.path).and_then(|path| path.strip_prefix(&*name));
        suffix.is_some_and(|suffix| [TEMPORARY_SUFFIX_JAVA, TEMPORARY_SUFFIX_1, INSTALL_SUFFIX_1].contains(&suffix))
    }

    /// Returns whether the file has a name that no server gives, such as `snapshot.b3.old`. Such a file belongs to an
    /// operator: servers can load it, but zebu never deletes it, and does not count it among the snapshots to keep.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        !self.has_final_name() && !self.has_temporary_name()
    }

    /// Returns a path in the same directory under which no server loads this file.
    pub(crate) fn set_aside_path(&self) -> PathBuf {
        let name = file_name(&self.path).unwrap_or_default();
        self.path.with_file_name(format!("{SET_ASIDE_PREFIX}{name}"))
    }

    /// Returns whether the file name ends in `.zebu-install`, which indicates an interrupted snapshot installation.
    /// Early versions of zebu (format 1) saved a leader's snapshot with this suffix, and removed the suffix only after
    /// deleting all older snapshots and logs.
    pub(crate) fn is_half_installed(&self) -> bool {
        file_name(&self.path).is_some_and(|name| name.ends_with(INSTALL_SUFFIX_1))
    }

    /// Passes the contents of the snapshot to `sink`, which must be empty, and verifies all checksums. Does not change
    /// or lock anything on disk.
    ///
    /// # Errors
    /// If the file is damaged, or `sink` rejects the snapshot data. After an error, `sink` may hold partial data.
    pub fn read(
        &self,
        disk: &dyn Disk,
        record_bytes_max: usize,
        sink: &mut dyn RecoverySink,
    ) -> Result<Sections, StoreError> {
        snapshot::load(disk, self, record_bytes_max, sink).map(|loaded| loaded.sections)
    }
}

fn file_name(path: &Path) -> Option<&str> {
    path.file_name()?.to_str()
}

fn file_len(disk: &dyn Disk, path: &Path) -> Result<u64, StoreError> {
    let len = disk.open(path).and_then(|file| file.len());
    len.map_err(|error| StoreError::io("open", path, error))
}

/// `log.<hex>`
pub(crate) fn log_name(first: Zxid) -> String {
    format!("{LOG_PREFIX}{:x}", first.0)
}

/// Returns a snapshot's file name: `snapshot.<hex>`, followed by the compression suffix.
pub(crate) fn snapshot_name(zxid: Zxid, compression: Compression) -> String {
    format!("{SNAPSHOT_PREFIX}{:x}{}", zxid.0, compression.suffix())
}

/// Returns what stands for the file `name` inside the name of one of zebu's own files.
pub(crate) fn alias(name: &str) -> String {
    replace_prefix(name, ALIASES)
}

/// Reverses [`alias`]. Earlier releases used no aliases, and their names are returned unchanged.
pub(crate) fn unalias(name: &str) -> String {
    replace_prefix(name, ALIASES.map(|(prefix, alias)| (alias, prefix)))
}

fn replace_prefix(name: &str, pairs: [(&str, &str); 2]) -> String {
    let replaced = |(from, to)| Some(format!("{to}{}", name.strip_prefix(from)?));
    pairs.into_iter().find_map(replaced).unwrap_or_else(|| name.to_owned())
}

/// Returns where earlier releases keep one of the [`RENAMED_MARKERS`].
pub(crate) fn former_marker(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}-log"))
}

/// Returns the file to read for one of the [`RENAMED_MARKERS`]. Opening a store renames the former file, so if both
/// exist, an earlier release has run since, and its marker is the newer one.
///
/// Earlier builds of zebu named two markers `zebu.expected-log` and `zebu.newest-log`. At its start, a server renames
/// them to `zebu.expected` and `zebu.newest`. If you then go back to an earlier build, that build finds neither of the
/// two markers. Until the earlier build has written a log file of its own, it treats the existing logs as if Java had
/// written them.
pub(crate) fn marker_in_force(disk: &dyn Disk, dir: &Path, name: &str) -> Result<PathBuf, StoreError> {
    let former = former_marker(dir, name);
    let exists = disk
        .exists(&former)
        .map_err(|error| StoreError::io("access", &former, error))?;
    Ok(if exists { former } else { dir.join(name) })
}

/// Returns the temporary name that the file `name` has while it is being written.
pub(crate) fn temporary_name(name: &str) -> String {
    format!("{TEMPORARY_PREFIX}{}", alias(name))
}

/// Returns whether `name` belongs to a temporary file that no server would load. Interrupted writes leave such files.
pub(crate) fn is_leftover(name: &str) -> bool {
    let is_temporary = name.starts_with(TEMPORARY_PREFIX) || name.ends_with(TEMPORARY_SUFFIX_1);
    is_temporary && parse_snapshot_name(name).is_none()
}

/// Returns the name of the backup file that holds bytes removed from a log file. `first` is the log file's first zxid,
/// and `offset` is the position of the removed bytes. Servers ignore files with such names.
pub(crate) fn cut_name(first: Zxid, offset: u64) -> String {
    format!("{CUT_PREFIX}{}{CUT_INFIX}{offset}", alias(&log_name(first)))
}

/// Parses a name created by [`cut_name`]. Returns the first zxid of the log file that the bytes were removed from.
pub(crate) fn parse_cut_name(name: &str) -> Option<Zxid> {
    let (log, offset) = name.strip_prefix(CUT_PREFIX)?.split_once(CUT_INFIX)?;
    offset.parse::<u64>().ok()?;
    parse_log_name(&unalias(log))
}

pub(crate) fn parse_log_name(name: &str) -> Option<Zxid> {
    parse_hex(name.strip_prefix(LOG_PREFIX)?)
}

/// Parses a snapshot's file name the way Java ZooKeeper does, ignoring everything after the number except a compression
/// suffix. Both implementations therefore find the same snapshots, including a `snapshot.5.tmp` left by an interrupted
/// Java server.
///
/// Source: `Util.getZxidFromName`.
pub(crate) fn parse_snapshot_name(name: &str) -> Option<(Zxid, Compression)> {
    let mut parts = name.strip_prefix(SNAPSHOT_PREFIX)?.split('.');
    let zxid = parse_hex(parts.next()?)?;
    let compression = match parts.next() {
        Some("gz") => Compression::Gz,
        Some("snappy") => Compression::Snappy,
        _ => Compression::None,
    };
    Some((zxid, compression))
}

/// Parses the output of Java's `Long.toHexString`: lower case, no padding, and two's complement for negative numbers.
fn parse_hex(hex: &str) -> Option<Zxid> {
    let digits_only = hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !digits_only {
        return None;
    }
    u64::from_str_radix(hex, 16).ok().map(|bits| Zxid(bits.cast_signed()))
}

/// Lists the log files in `dir`, oldest first.
///
/// # Errors
/// If the directory cannot be read.
pub fn list_logs(disk: &dyn Disk, dir: &Path) -> Result<Vec<LogFile>, StoreError> {
    let mut files: Vec<LogFile> = entries(disk, dir)?
        .into_iter()
        .filter_map(|entry| {
            let first = parse_log_name(&entry.name)?;
            Some(LogFile {
                first,
                path: dir.join(&entry.name),
                len: entry.len,
            })
        })
        .collect();
    files.sort();
    Ok(files)
}

/// Lists the snapshot files in `dir`, newest first. If several files have the same zxid, a regular name such as
/// `snapshot.5` comes before a temporary name such as `snapshot.5.tmp`.
///
/// # Errors
/// If the directory cannot be read.
pub fn list_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<SnapshotFile>, StoreError> {
    let mut files: Vec<SnapshotFile> = entries(disk, dir)?
        .into_iter()
        .filter_map(|entry| {
            let (zxid, compression) = parse_snapshot_name(&entry.name)?;
            Some(SnapshotFile {
                zxid,
                compression,
                path: dir.join(&entry.name),
                len: entry.len,
            })
        })
        .collect();
    files.sort_by(|a, b| {
        let key = |file: &SnapshotFile| (file.zxid, file.has_final_name());
        key(b).cmp(&key(a)).then_with(|| b.cmp(a))
    });
    Ok(files)
}

fn entries(disk: &dyn Disk, dir: &Path) -> Result<Vec<crate::DirEntry>, StoreError> {
    let mut entries = disk.entries(dir).map_err(|error| StoreError::io("list", dir, error))?;
    entries.retain(|entry| !entry.is_dir);
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_match_java_zookeeper() {
        assert_eq!(log_name(Zxid(0x1_0000_00a3)), "log.1000000a3");
        assert_eq!(snapshot_name(Zxid(0), Compression::None), "snapshot.0");
        assert_eq!(snapshot_name(Zxid(0xff), Compression::Snappy), "snapshot.ff.snappy");
        assert_eq!(parse_log_name("log.1000000a3"), Some(Zxid(0x1_0000_00a3)));
        assert_eq!(parse_snapshot_name("snapshot.a.gz"), Some((Zxid(10), Compression::Gz)));
    }

    #[test]
    fn a_cut_file_is_named_after_its_log() {
        assert_eq!(cut_name(Zxid(0xa3), 16), "cut-from-txns.a3-at-16");
        assert_eq!(parse_cut_name("cut-from-txns.a3-at-16"), Some(Zxid(0xa3)));
        assert_eq!(parse_cut_name("cut-from-log.a3-at-16"), Some(Zxid(0xa3)));
        assert_eq!(parse_log_name("cut-from-txns.a3-at-16"), None);
    }

    #[test]
    fn other_names_are_ignored() {
        for name in [
            "log",
            "log.",
            "log.x",
            "log.+1",
            "log.1.bak",
            "logs.1",
            "log.11112222333344445",
        ] {
            assert_eq!(parse_log_name(name), None, "{name}");
        }
        for name in ["snapshot.", "snapshot.x", "snapshots.1", "zebu-tmp.snapshot.1"] {
            assert_eq!(parse_snapshot_name(name), None, "{name}");
        }
    }

    #[test]
    fn a_snapshot_name_may_have_any_suffix() {
        for ending in ["", ".tmp", ".zebu-tmp", ".zebu-install", ".bak"] {
            let name = format!("snapshot.a{ending}");
            assert_eq!(
                parse_snapshot_name(&name),
                Some((Zxid(10), Compression::None)),
                "{name}"
            );
            let name = format!("snapshot.a.gz{ending}");
            assert_eq!(parse_snapshot_name(&name), Some((Zxid(10), Compression::Gz)), "{name}");
        }
    }

    #[test]
    fn only_files_that_no_server_reads_are_leftovers() {
        assert!(is_leftover(&temporary_name("snapshot.5")));
        assert!(is_leftover("currentEpoch.zebu-tmp"));
        assert!(is_leftover("log.5.zebu-tmp"));
        assert!(!is_leftover("snapshot.5.zebu-tmp"));
        assert!(!is_leftover("currentEpoch.tmp"));
    }
}
