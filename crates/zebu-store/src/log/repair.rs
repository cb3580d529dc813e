//! Repairs a log file after an interrupted write.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::mark::Mark;
use super::{FileEnd, LogFileReader, MARK_BYTES_U64};
use crate::disk::is_out_of_space;
use crate::{Disk, LogFile, StoreError, layout};

/// Maximum number of bytes per write.
const PIECE_BYTES: u64 = 1 << 20;

/// Truncates a file at `offset`. The change is durable when this function returns.
///
/// # Errors
/// If the disk fails.
pub(crate) fn cut_at(disk: &dyn Disk, path: &Path, offset: u64) -> Result<(), StoreError> {
    let mark = Mark {
        batch_start: offset,
        end: offset,
    };
    let cut = || {
        let file = disk.open_writable(path)?;
        file.set_len(offset)?;
        // Make the truncation durable before writing the flush mark (the trailer that ends the log's data). Otherwise,
        // a crash could leave old records after the trailer, and the file would look damaged.
        file.sync_all()?;
        match file.write_at(&mark.encode(), offset) {
            // A full disk must not prevent the server from starting. Omit the trailer after the last record, because a
            // log is valid without it.
            Err(error) if is_out_of_space(&error) => file.set_len(offset)?,
            written => written?,
        }
        file.sync_all()
    };
    cut().map_err(|error| StoreError::io("truncate", path, error))
}

/// Replaces a log file with a writable copy if this process lacks write permission for it.
///
/// This can happen if the server once ran as root, or if the file was restored from a read-only backup. Zebu needs
/// write access to repair the file, whereas Java ZooKeeper never writes to old log files.
///
/// # Errors
/// If the disk fails. The file is then unchanged.
pub(crate) fn make_writable(disk: &dyn Disk, reader: &LogFileReader) -> Result<(), StoreError> {
    match disk.open_writable(&reader.log().path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => cut_out(disk, reader, &[]),
        // Replacing the file fixes only permission errors. Ignore other errors here, because they will occur again when
        // the caller writes to the file.
        _ => Ok(()),
    }
}

/// Removes the byte ranges `parts` from a log file by replacing it with a copy that omits them.
///
/// # Errors
/// If the disk fails. The file is then unchanged.
pub(crate) fn cut_out(disk: &dyn Disk, reader: &LogFileReader, parts: &[Range<u64>]) -> Result<(), StoreError> {
    let log = reader.log();
    let path = &log.path;
    let temporary = &path.with_file_name(layout::temporary_name(&layout::log_name(log.first)));
    let write = |error| StoreError::io("write", temporary, error);
    if disk.exists(temporary).map_err(write)? {
        disk.remove(temporary).map_err(write)?;
    }
    let file = disk.create(temporary).map_err(write)?;
    let end = reader.end_of_data(0)?;
    let starts = [0].into_iter().chain(parts.iter().map(|part| part.end));
    let ends = parts.iter().map(|part| part.start).chain([end]);
    let mut written = 0;
    for (mut at, end) in starts.zip(ends) {
        while at < end {
            let len = usize::try_from((end - at).min(PIECE_BYTES)).unwrap_or(0);
            let bytes = reader.read_range(at, len)?;
            file.write_at(&bytes, written).map_err(write)?;
            at += len as u64;
            written += len as u64;
        }
    }
    file.sync_all().map_err(write)?;
    let rename = |error| StoreError::io("rename", temporary, error);
    disk.rename(temporary, path).map_err(rename)?;
    disk.sync_dir(path.parent().unwrap_or(path)).map_err(rename)
}

/// Rewrites the last batch of a log file, sets the file length again, and syncs the file.
///
/// Syncing alone is not enough if an earlier sync failed. The operating system may then have marked the unwritten pages
/// as clean, so that reads still return the data but no later sync writes it to disk. Rewriting the data makes the
/// pages dirty again.
///
/// The length is set again in case the failed sync followed a truncation ([`cut_at`]). Otherwise, a power failure could
/// bring the removed bytes back, in the middle of the log.
///
/// # Errors
/// If the disk fails.
pub(crate) fn write_again(
    disk: &dyn Disk,
    log: &LogFile,
    end: FileEnd,
    reader: &LogFileReader,
) -> Result<(), StoreError> {
    let (from, to) = match end {
        FileEnd::NoHeader => return Ok(()),
        FileEnd::Clean {
            offset,
            batch_start: Some(start),
        } => (start, offset + MARK_BYTES_U64),
        FileEnd::Clean { offset, .. } | FileEnd::Torn { offset, .. } => (0, offset),
    };
    make_writable(disk, reader)?;
    let write = |error| StoreError::io("write", &log.path, error);
    let file = disk.open_writable(&log.path).map_err(write)?;
    let mut at = from;
    while at < to {
        let len = usize::try_from((to - at).min(PIECE_BYTES)).unwrap_or(0);
        let bytes = reader.read_range(at, len)?;
        file.write_at(&bytes, at).map_err(write)?;
        at += len as u64;
    }
    let ends = file.len().and_then(|len| file.set_len(len));
    ends.map_err(write)?;
    file.sync_all().map_err(write)
}
