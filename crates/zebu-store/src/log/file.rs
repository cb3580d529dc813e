//! Reads one log file from start to end, with at most one record in memory.

use std::ops::Range;
use std::path::Path;

use zebu_proto::Zxid;

use super::header::{self, HEADER_LEN};
use super::mark::{self, MARK_BYTES, Mark};
use super::newest::newest_marked;
use super::{BODY_BYTES_MIN, END_MARK, HEADER_BYTES, PREFIX_BYTES, body_zxid};
use crate::disk::SECTOR_BYTES;
use crate::{Disk, DiskFile, LogDamage, LogFile, LogProblem, StoreError};

/// Number of bytes to request in one read.
const READ_BYTES: usize = 256 << 10;

/// A record as stored in the file.
#[derive(Debug)]
pub(crate) struct RawRecord<'a> {
    pub(crate) zxid: Zxid,
    /// Offset of the record's checksum.
    pub(crate) offset: u64,
    pub(crate) body: &'a [u8],
}

/// How a log file ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileEnd {
    /// The file is empty or contains only preallocated zeros, because the server crashed before it wrote the header.
    NoHeader,
    /// The last record is complete, and nothing follows except zeros or a flush mark (the trailer that zebu writes
    /// after each batch; see `mark.rs`). `offset` is the end of that record, or of the header if there is no record.
    /// `batch_start` is the start of the last batch, if the file has a flush mark.
    Clean { offset: u64, batch_start: Option<u64> },
    /// A crash interrupted a write: the last record is incomplete, and no complete record follows it.
    Torn { offset: u64, problem: LogProblem },
}

impl FileEnd {
    /// Adjusts the end offset after `bytes` bytes have been cut out of the middle of the log file. `batch_start` is
    /// reset to `None`.
    pub(crate) const fn after_removing(self, bytes: u64) -> Self {
        match self {
            Self::NoHeader => self,
            Self::Clean { offset, .. } => Self::Clean {
                offset: offset - bytes,
                batch_start: None,
            },
            Self::Torn { offset, problem } => Self::Torn {
                offset: offset - bytes,
                problem,
            },
        }
    }
}

/// Options for reading a log file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRules {
    /// Maximum length of a record's body, in bytes. A record that declares a greater length is considered corrupt.
    pub(crate) record_bytes_max: usize,
    /// First zxid of the log file named in `zebu.newest`. That log file is known to have flush marks, the trailers
    /// that zebu writes after each batch of records.
    pub(crate) marked: Option<Zxid>,
    /// Whether to skip partial writes left by a Java server. When the disk is full, Java ZooKeeper writes as much of
    /// its buffer as fits, and later appends the whole buffer again. Java ZooKeeper itself cannot read the resulting
    /// file ("Unreasonable length"). A partial write is skipped only if the next complete record has the expected zxid.
    pub(crate) rejoins: bool,
    /// Whether another process may be appending to the file. The file then ends where the reader first meets the writer.
    pub(crate) is_in_use: bool,
    /// Damage is skipped if a snapshot at this zxid has all that it can have cost.
    pub(crate) covered: Option<Zxid>,
}

impl ReadRules {
    /// Returns the options for reading the log files in `dir`.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn of(disk: &dyn Disk, dir: &Path, record_bytes_max: usize) -> Result<Self, StoreError> {
        // Read `zebu.newest` to learn which log file zebu wrote last. The reader needs to know this because it
        // tolerates gaps left by a power failure only in zebu's own files. Such files normally end in a recognizable
        // trailer, but the trailer may have been lost in the same power failure.
        Ok(Self {
            record_bytes_max,
            marked: newest_marked(disk, dir)?,
            rejoins: false,
            is_in_use: false,
            covered: None,
        })
    }
}

/// A cursor over the records of one file.
#[derive(Debug)]
pub(crate) struct LogFileReader {
    log: LogFile,
    file: Box<dyn DiskFile>,
    len: u64,
    rules: ReadRules,
    /// File contents, starting at `buffer_offset`. The first `read` bytes have already been returned to the caller.
    buffer: Vec<u8>,
    buffer_offset: u64,
    read: usize,
    last: Option<Zxid>,
    /// The last transaction before this file, according to the file header.
    previous: Option<Zxid>,
    end: Option<FileEnd>,
    /// Byte ranges that the reader skipped because they hold a Java server's partial writes. See
    /// [`ReadRules::rejoins`].
    skipped: Vec<Range<u64>>,
}

/// What the reader finds at the cursor.
enum Found {
    Record {
        body_len: usize,
        zxid: Zxid,
    },
    /// End of file, or zeros where a record should start.
    Nothing,
    /// The record is invalid. `whole` is the size in bytes that it would have if it were intact.
    Broken {
        problem: LogProblem,
        whole: usize,
    },
}

impl LogFileReader {
    /// Opens `log` and checks its header.
    pub(crate) fn open(disk: &dyn Disk, log: LogFile, rules: ReadRules) -> Result<Self, StoreError> {
        let file = disk
            .open(&log.path)
            .map_err(|error| StoreError::io("open", &log.path, error))?;
        let len = file.len().map_err(|error| StoreError::io("read", &log.path, error))?;
        let mut reader = Self {
            log,
            file,
            len,
            rules,
            buffer: Vec::new(),
            buffer_offset: 0,
            read: 0,
            last: None,
            previous: None,
            end: None,
            skipped: Vec::new(),
        };
        reader.check_header()?;
        Ok(reader)
    }

    pub(crate) fn log(&self) -> &LogFile {
        &self.log
    }

    /// The last transaction that was returned.
    pub(crate) fn last(&self) -> Option<Zxid> {
        self.last
    }

    /// The last transaction before this file, if its header names one.
    pub(crate) const fn previous(&self) -> Option<Zxid> {
        self.previous
    }

    /// Returns whether the log is known to have no gap between `before` and `next`. `next` is the transaction returned
    /// most recently, and `before` is its predecessor in the log.
    ///
    /// Within an epoch, consecutive zxids prove that nothing is missing. Across an epoch change, the only proof is the
    /// header of a log file written by zebu.
    pub(crate) fn is_gapless(&self, before: Zxid, next: Zxid) -> bool {
        let is_proven = |previous| next != self.log.first || previous == before;
        before.0.checked_add(1) == Some(next.0) || self.previous.is_some_and(is_proven)
    }

    /// How the file ends. Known once [`LogFileReader::next`] has returned `None`.
    pub(crate) fn end(&self) -> Option<FileEnd> {
        self.end
    }

    /// Returns the byte ranges skipped so far, in order. When a Java server's disk fills up, the server writes only
    /// part of its buffer, and later appends the whole buffer again. The reader skips the partial copy, so no
    /// transaction is lost.
    pub(crate) fn skipped(&self) -> &[Range<u64>] {
        &self.skipped
    }

    /// Returns the next record, or `None` at the end of the file's data.
    ///
    /// # Errors
    /// If the disk fails, or if the file is damaged in a way that an interrupted write does not explain.
    pub(crate) fn next(&mut self) -> Result<Option<RawRecord<'_>>, StoreError> {
        while self.end.is_none() {
            let offset = self.offset();
            let (problem, whole) = match self.look()? {
                Found::Record { body_len, zxid } => {
                    let start = self.read + PREFIX_BYTES;
                    self.read = start + body_len + 1;
                    self.last = Some(zxid);
                    let body = &self.buffer[start..start + body_len];
                    return Ok(Some(RawRecord { zxid, offset, body }));
                }
                Found::Nothing => {
                    self.end = self.clean_end(offset)?;
                    (LogProblem::Hole, PREFIX_BYTES)
                }
                Found::Broken { problem, whole } => (problem, whole),
            };
            let unfinished = FileEnd::Torn { offset, problem };
            if self.end.is_none() && self.was_being_written()? {
                self.end = Some(unfinished);
            }
            if self.end.is_none() && !self.rejoin(offset)? && !self.skip_covered(offset)? {
                self.end = Some(match self.judge(offset, whole, problem) {
                    // The later data that suggests damage may have been written during the search for it.
                    Err(_) if self.was_being_written()? => unfinished,
                    end => end?,
                });
            }
        }
        Ok(None)
    }

    /// Forgets everything after the cursor, so that the next read finds what was appended in the meantime.
    pub(crate) fn resume(&mut self) -> Result<(), StoreError> {
        let len = self.file.len();
        self.len = len.map_err(|error| StoreError::io("read", &self.log.path, error))?;
        self.buffer.truncate(self.read);
        self.end = None;
        Ok(())
    }

    /// Returns whether another process has completed the invalid record at the cursor since it was read.
    fn was_being_written(&mut self) -> Result<bool, StoreError> {
        if !self.rules.is_in_use {
            return Ok(false);
        }
        self.resume()?;
        Ok(matches!(self.look()?, Found::Record { .. }))
    }

    /// Returns the body of the record most recently returned by [`LogFileReader::next`].
    pub(crate) fn last_body(&self, offset: u64, body_len: usize) -> &[u8] {
        let start = usize::try_from(offset - self.buffer_offset).map_or(usize::MAX, |start| start + PREFIX_BYTES);
        &self.buffer[start..start + body_len]
    }

    /// Creates an error that describes damage in this file.
    pub(crate) fn damage(&self, offset: u64, problem: LogProblem, after: Option<Zxid>) -> StoreError {
        StoreError::Log(Box::new(LogDamage {
            path: self.log.path.clone(),
            offset,
            problem,
            before: self.last,
            after,
        }))
    }

    fn offset(&self) -> u64 {
        self.buffer_offset + self.read as u64
    }

    fn check_header(&mut self) -> Result<(), StoreError> {
        let present = self.fill(HEADER_LEN)?;
        if self.buffer.starts_with(&header::MAGIC) && present >= HEADER_LEN {
            // Check only the header's magic bytes, as Java ZooKeeper does.
            self.previous = header::previous(&self.buffer, self.log.first);
            self.read = HEADER_LEN;
            return Ok(());
        }
        let end = match self.end_of_data(0)? {
            end if end <= HEADER_BYTES => FileEnd::NoHeader,
            _ if self.rules.is_in_use && self.read_range(0, header::MAGIC.len())? == header::MAGIC => FileEnd::NoHeader,
            _ => self.judge(0, HEADER_LEN, LogProblem::Header)?,
        };
        // A file without a header cannot contain a usable record.
        self.end = Some(match end {
            FileEnd::Torn { .. } => FileEnd::NoHeader,
            end => end,
        });
        Ok(())
    }

    fn look(&mut self) -> Result<Found, StoreError> {
        let present = self.fill(PREFIX_BYTES)?;
        let bytes = &self.buffer[self.read..];
        let broken = |problem, whole| Ok(Found::Broken { problem, whole });
        if present < PREFIX_BYTES {
            let zeros = bytes.iter().all(|byte| *byte == 0);
            return if zeros {
                Ok(Found::Nothing)
            } else {
                broken(LogProblem::Short, PREFIX_BYTES)
            };
        }
        let (checksum, len) = prefix(bytes);
        if len == 0 {
            // A record of length 0 marks the end of the log, as in Java ZooKeeper. The caller checks whether other data
            // follows.
            return Ok(Found::Nothing);
        }
        let body_len = match usize::try_from(len) {
            Ok(len) if len <= self.rules.record_bytes_max => len,
            _ => return broken(LogProblem::Length(len), PREFIX_BYTES),
        };
        let whole = PREFIX_BYTES + body_len + 1;
        if self.buffer.len() - self.read < whole && self.fill(whole)? < whole {
            return broken(LogProblem::Short, whole);
        }
        let body = &self.buffer[self.read + PREFIX_BYTES..][..body_len];
        if self.buffer[self.read + whole - 1] != END_MARK {
            return broken(LogProblem::EndMark, whole);
        }
        if i64::from(simd_adler32::adler32(&body)) != checksum {
            return broken(LogProblem::Checksum, whole);
        }
        match body_zxid(body) {
            Some(zxid) => Ok(Found::Record { body_len, zxid }),
            None => broken(LogProblem::NoTransaction, whole),
        }
    }

    /// Returns `FileEnd::Clean` if the records end at `offset`. The rest of the file must then contain only zeros and,
    /// optionally, the trailer that zebu writes after each batch.
    fn clean_end(&self, offset: u64) -> Result<Option<FileEnd>, StoreError> {
        let data_end = self.end_of_data(offset)?;
        let mark = self.mark_before(data_end)?;
        let is_clean = data_end == offset || mark.is_some_and(|mark| mark.end == offset);
        Ok(is_clean.then(|| FileEnd::Clean {
            offset,
            batch_start: mark.map(|mark| mark.batch_start),
        }))
    }

    /// Tries to skip a partial write that a Java server left at `offset`, and returns whether it succeeded. To ensure
    /// that no transaction is lost, the next complete record must continue the zxid sequence without a gap. Does
    /// nothing unless `ReadRules::rejoins` is set.
    fn rejoin(&mut self, offset: u64) -> Result<bool, StoreError> {
        let is_java =
            self.rules.marked != Some(self.log.first) && self.mark_before(self.end_of_data(offset)?)?.is_none();
        if !self.rules.rejoins || !is_java {
            return Ok(false);
        }
        let due = match self.last {
            Some(last) if last.counter() == u32::MAX => return Ok(false),
            Some(last) => last.next(),
            None => self.log.first,
        };
        let Some((next, _)) = self.next_whole_record(offset)?.filter(|(_, zxid)| *zxid == due) else {
            return Ok(false);
        };
        self.skipped.push(offset..next);
        self.continue_at(next);
        Ok(true)
    }

    /// Tries to skip the damage at `offset` as [`ReadRules::covered`] allows, and returns whether it succeeded.
    fn skip_covered(&mut self, offset: u64) -> Result<bool, StoreError> {
        let Some(covered) = self.rules.covered.filter(|covered| self.last < Some(*covered)) else {
            return Ok(false);
        };
        let next = self
            .next_whole_record(offset)?
            .filter(|(_, zxid)| zxid.0.saturating_sub(1) <= covered.0);
        let Some((next, _)) = next else { return Ok(false) };
        self.continue_at(next);
        Ok(true)
    }

    fn continue_at(&mut self, offset: u64) {
        self.buffer.clear();
        (self.buffer_offset, self.read) = (offset, 0);
    }

    /// Decides whether the invalid record at `offset` was caused by an interrupted write or by later damage. `whole` is
    /// the record's expected size in bytes.
    ///
    /// # Errors
    /// If the record was damaged after it was synced.
    fn judge(&mut self, offset: u64, whole: usize, problem: LogProblem) -> Result<FileEnd, StoreError> {
        let after = self.next_whole_record(offset)?.map(|(_, zxid)| zxid);
        // The following defects always count as damage, because an interrupted write cannot cause them:
        // - A negative or oversized length. Unwritten sectors read as zeros, which can only make a length smaller.
        // - A record with a correct checksum but no transaction. The checksum proves that the write completed.
        let impossible = matches!(problem, LogProblem::Length(_) | LogProblem::NoTransaction);
        if impossible || !self.never_flushed(offset, whole, after.is_some())? {
            return Err(self.damage(offset, problem, after));
        }
        Ok(FileEnd::Torn { offset, problem })
    }

    /// Returns whether the record at `offset` may belong to a write that was never synced.
    fn never_flushed(&self, offset: u64, whole: usize, more_follow: bool) -> Result<bool, StoreError> {
        let mark = self.mark_before(self.end_of_data(offset)?)?;
        if mark.is_some_and(|mark| offset < mark.batch_start) {
            return Ok(false);
        }
        if !more_follow {
            return Ok(true);
        }
        if mark.is_none() && self.rules.marked != Some(self.log.first) {
            return Ok(false);
        }
        let end = (offset + whole as u64).next_multiple_of(SECTOR_BYTES);
        let len = usize::try_from(end - offset).unwrap_or(whole);
        Ok(mark::sector_missing(&self.read_range(offset, len)?, offset))
    }

    /// See [`mark::is_former_end`].
    pub(crate) fn has_ended_at(&self, offset: u64) -> Result<bool, StoreError> {
        Ok(mark::is_former_end(&self.read_range(offset, MARK_BYTES)?, offset))
    }

    /// Returns the flush mark (the trailer that zebu writes after each batch) that ends at `data_end`, if there is one.
    fn mark_before(&self, data_end: u64) -> Result<Option<Mark>, StoreError> {
        let Some(start) = data_end.checked_sub(MARK_BYTES as u64) else {
            return Ok(None);
        };
        Ok(Mark::decode(&self.read_range(start, MARK_BYTES)?, start))
    }

    /// Scans byte by byte after `offset` for the first complete record that is newer than the last one read. Returns
    /// its offset and zxid.
    fn next_whole_record(&self, offset: u64) -> Result<Option<(u64, Zxid)>, StoreError> {
        let mut window = Vec::new();
        let mut start = offset + 1;
        while start < self.len {
            // Read twice as many bytes as this iteration scans. That way, the buffer holds a record's checksum, length
            // and zxid even if the record starts at the very end of the scanned range.
            window.resize(2 * READ_BYTES, 0);
            let mut count = 0;
            while count < window.len() {
                let more = self.read_some(&mut window[count..], start + count as u64)?;
                if more == 0 {
                    break;
                }
                count += more;
            }
            let at_end = count < window.len();
            window.truncate(count);
            let candidates = if at_end { count } else { READ_BYTES };
            for index in 0..candidates {
                let Some(len) = self.plausible(&window[index..]) else {
                    continue;
                };
                let at = start + index as u64;
                if let Some(zxid) = self.whole_record(at, len)? {
                    return Ok(Some((at, zxid)));
                }
            }
            if at_end {
                break;
            }
            start += READ_BYTES as u64;
        }
        Ok(None)
    }

    /// Checks whether `bytes` looks like the start of a record, and returns the record's body length if so. The
    /// record's zxid must be higher than the last zxid read.
    fn plausible(&self, bytes: &[u8]) -> Option<usize> {
        let head = bytes.first_chunk::<{ PREFIX_BYTES + BODY_BYTES_MIN }>()?;
        let (checksum, len) = prefix(head);
        let len = usize::try_from(len).ok()?;
        let zxid = body_zxid(&head[PREFIX_BYTES..])?;
        let later = zxid > self.last.unwrap_or(Zxid(self.log.first.0.saturating_sub(1)));
        let sized = (BODY_BYTES_MIN..=self.rules.record_bytes_max).contains(&len);
        (checksum > 0 && u32::try_from(checksum).is_ok() && sized && later).then_some(len)
    }

    fn whole_record(&self, offset: u64, body_len: usize) -> Result<Option<Zxid>, StoreError> {
        let whole = PREFIX_BYTES + body_len + 1;
        // Other bytes often look like the start of a record that reaches far into the padding, so the end is read first.
        let end = offset + whole as u64;
        if end > self.len || self.read_range(end - 1, 1)? != [END_MARK] {
            return Ok(None);
        }
        let bytes = self.read_range(offset, whole)?;
        if bytes.len() < whole {
            return Ok(None);
        }
        let (checksum, _) = prefix(&bytes);
        let body = &bytes[PREFIX_BYTES..whole - 1];
        let right = i64::from(simd_adler32::adler32(&body)) == checksum;
        Ok(if right { body_zxid(body) } else { None })
    }

    /// Reads until at least `wanted` bytes are available after the cursor, or the file ends. Returns the number of
    /// available bytes.
    fn fill(&mut self, wanted: usize) -> Result<usize, StoreError> {
        let present = self.buffer.len() - self.read;
        if present >= wanted {
            return Ok(present);
        }
        self.buffer.copy_within(self.read.., 0);
        self.buffer_offset += self.read as u64;
        self.read = 0;
        let left = self.len.saturating_sub(self.buffer_offset + present as u64);
        let left = usize::try_from(left).unwrap_or(usize::MAX);
        let mut count = present;
        self.buffer.resize(present + left.min(READ_BYTES.max(wanted)), 0);
        while count < self.buffer.len() {
            let at = self.buffer_offset + count as u64;
            let more = self
                .file
                .read_at(&mut self.buffer[count..], at)
                .map_err(|error| StoreError::io("read", &self.log.path, error))?;
            if more == 0 {
                break;
            }
            count += more;
        }
        self.buffer.truncate(count);
        Ok(count)
    }

    fn read_some(&self, buffer: &mut [u8], offset: u64) -> Result<usize, StoreError> {
        self.file
            .read_at(buffer, offset)
            .map_err(|error| StoreError::io("read", &self.log.path, error))
    }

    /// Reads `len` bytes at `offset`, or fewer if the file is shorter.
    pub(crate) fn read_range(&self, offset: u64, len: usize) -> Result<Vec<u8>, StoreError> {
        let mut bytes = vec![0; len];
        let mut count = 0;
        while count < len {
            let more = self.read_some(&mut bytes[count..], offset + count as u64)?;
            if more == 0 {
                break;
            }
            count += more;
        }
        bytes.truncate(count);
        Ok(bytes)
    }

    /// Returns the offset after the last nonzero byte, or `from` if only zeros follow `from`.
    ///
    /// It reads every byte. `SEEK_DATA` would skip the preallocated end, but on macOS also data, which a cut would then remove.
    pub(crate) fn end_of_data(&self, from: u64) -> Result<u64, StoreError> {
        // The file may have grown since it was opened.
        let left = usize::try_from(self.len.saturating_sub(from)).unwrap_or(usize::MAX);
        let zeros = vec![0; left.clamp(512, READ_BYTES)];
        let mut chunk = zeros.clone();
        let (mut at, mut end) = (from, from);
        loop {
            let count = self.read_some(&mut chunk, at)?;
            if count == 0 {
                return Ok(end);
            }
            let bytes = &chunk[..count];
            // Unlike the search, the comparison handles many bytes in each step.
            if *bytes != zeros[..count]
                && let Some(index) = bytes.iter().rposition(|byte| *byte != 0)
            {
                end = at + index as u64 + 1;
            }
            at += count as u64;
        }
    }
}

/// Returns a record's checksum and length field. `bytes` must contain at least [`PREFIX_BYTES`] bytes.
fn prefix(bytes: &[u8]) -> (i64, i32) {
    let mut checksum = [0; 8];
    checksum.copy_from_slice(&bytes[..8]);
    let mut len = [0; 4];
    len.copy_from_slice(&bytes[8..12]);
    (i64::from_be_bytes(checksum), i32::from_be_bytes(len))
}
