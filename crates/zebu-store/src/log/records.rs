//! Reads the records of a single log file, including those with a wrong checksum.
//!
//! [`crate::LogIterator`] stops at the first damaged record, because a server must not skip any. The tools that use
//! this module also show the records after it.
//!
//! Source: `TxnLogToolkit.dump`.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use zebu_proto::Zxid;
use zebu_proto::jute::DecodeError;

use super::header::{HEADER_LEN, MAGIC};
use super::{END_MARK, PREFIX_BYTES, body_zxid};

/// Why no more records can be read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the variants and their fields")]
#[non_exhaustive]
pub enum RecordsError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("Invalid magic number for {}", .0.display())]
    Header(PathBuf),
    #[error("Unreasonable length = {len} of the record at byte {offset}")]
    Length { offset: u64, len: i32 },
    /// A record's end marker is missing or wrong. The error message starts with Java ZooKeeper's wording, and adds the
    /// byte offset.
    #[error("Last transaction was partial, at byte {0}")]
    Partial(u64),
    #[error("The record at byte {offset} is not a transaction: {error}")]
    NoTransaction { offset: u64, error: DecodeError },
}

/// A record with a correct length and end mark.
#[derive(Debug)]
pub struct Record {
    /// Offset in the file.
    pub offset: u64,
    /// The checksum stored in the log file.
    pub checksum: i64,
    /// The encoded transaction.
    pub body: Vec<u8>,
}

impl Record {
    /// Computes the correct checksum for the record's body.
    pub fn right_checksum(&self) -> i64 {
        simd_adler32::adler32(&&*self.body).into()
    }

    /// Returns the transaction's zxid, or `None` if the body is too short to contain one.
    pub fn zxid(&self) -> Option<Zxid> {
        body_zxid(&self.body)
    }

    /// Appends the record to `out`, with the given checksum.
    pub fn encode(&self, checksum: i64, out: &mut Vec<u8>) {
        out.extend_from_slice(&checksum.to_be_bytes());
        let len = i32::try_from(self.body.len()).expect("the length was read from such a number");
        out.extend_from_slice(&len.to_be_bytes());
        out.extend_from_slice(&self.body);
        out.push(END_MARK);
    }
}

/// The records of a log file, in file order.
#[derive(Debug)]
pub struct Records {
    path: PathBuf,
    file: BufReader<File>,
    header: [u8; HEADER_LEN],
    offset: u64,
    record_bytes_max: usize,
}

impl Records {
    /// Magic bytes at the start of a log file.
    pub const MAGIC: &[u8] = &MAGIC;

    /// Opens a log file and reads its header. A record longer than `record_bytes_max` will be an error.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a log file.
    pub fn open(path: &Path, record_bytes_max: usize) -> Result<Self, RecordsError> {
        let at = |source| RecordsError::Io {
            path: path.to_owned(),
            source,
        };
        let mut file = BufReader::new(File::open(path).map_err(at)?);
        let mut header = [0; HEADER_LEN];
        let read = read_up_to(&mut file, &mut header).map_err(at)?;
        if read < HEADER_LEN || !header.starts_with(&MAGIC) {
            return Err(RecordsError::Header(path.to_owned()));
        }
        Ok(Self {
            path: path.to_owned(),
            file,
            header,
            offset: HEADER_LEN as u64,
            record_bytes_max,
        })
    }

    /// Returns the file's header, as it is stored.
    pub const fn header(&self) -> &[u8; HEADER_LEN] {
        &self.header
    }

    /// Returns the next record, or `None` at the end of the log. As in Java ZooKeeper, the log ends at a zero-length
    /// record or at the end of the file, even in the middle of a record.
    ///
    /// # Errors
    /// If the file cannot be read, or the next record has an impossible length or no end marker.
    #[allow(
        clippy::should_implement_trait,
        reason = "an error ends the reading, as in `LogIterator`"
    )]
    pub fn next(&mut self) -> Result<Option<Record>, RecordsError> {
        let offset = self.offset;
        let mut prefix = [0; PREFIX_BYTES];
        if self.read(&mut prefix)? < PREFIX_BYTES {
            return Ok(None);
        }
        let (checksum, len) = prefix.split_at(8);
        let checksum = i64::from_be_bytes(checksum.try_into().expect("8 bytes"));
        let len = i32::from_be_bytes(len.try_into().expect("4 bytes"));
        if len == 0 {
            return Ok(None);
        }
        let wanted = usize::try_from(len).ok().filter(|len| *len <= self.record_bytes_max);
        let wanted = wanted.ok_or(RecordsError::Length { offset, len })?;
        // The length may be corrupt, so allocate memory only for bytes actually read.
        let mut body = Vec::new();
        let whole = self.file.by_ref().take(wanted as u64 + 1).read_to_end(&mut body);
        let whole = whole.map_err(|source| self.error(source))?;
        self.offset += whole as u64;
        if whole < wanted {
            return Ok(None);
        }
        match body.get(wanted) {
            Some(&END_MARK) => body.truncate(wanted),
            _ => return Err(RecordsError::Partial(offset)),
        }
        Ok(Some(Record { offset, checksum, body }))
    }

    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, RecordsError> {
        let read = read_up_to(&mut self.file, buffer).map_err(|source| self.error(source))?;
        self.offset += read as u64;
        Ok(read)
    }

    fn error(&self, source: io::Error) -> RecordsError {
        RecordsError::Io {
            path: self.path.clone(),
            source,
        }
    }
}

/// Reads until `buffer` is full or the file ends. Returns the number of bytes read.
fn read_up_to(file: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read(&mut buffer[filled..]) {
            Ok(0) => break,
            Ok(more) => filled += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}
