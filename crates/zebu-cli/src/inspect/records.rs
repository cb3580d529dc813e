//! Reads the records of a single log file, including those with a wrong checksum.
//!
//! `zebu_store::LogIterator` stops at the first damaged record, because a server must not skip any. The tools that use
//! this module also show the records after it.
//!
//! Source: `TxnLogToolkit.dump`. `zebu_store` describes the format.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use zebu_proto::Zxid;
use zebu_proto::jute::DecodeError;
use zebu_proto::txn::TxnHeader;

use super::RECORD_BYTES_MAX;

/// Magic bytes at the start of a log file.
pub(super) const MAGIC: &[u8] = b"ZKLG";
/// Length of the file header: magic, version and database id.
const HEADER_BYTES: usize = 16;
/// Combined length of a record's checksum and length field, in bytes.
const PREFIX_BYTES: usize = 12;
/// Last byte of each record.
const END_MARK: u8 = b'B';

/// Why no more records can be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum RecordsError {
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
pub(super) struct Record {
    /// Offset in the file.
    pub(super) offset: u64,
    /// The checksum stored in the log file.
    pub(super) checksum: i64,
    pub(super) body: Vec<u8>,
}

impl Record {
    /// Computes the correct checksum for the record's body.
    pub(super) fn right_checksum(&self) -> i64 {
        simd_adler32::adler32(&&*self.body).into()
    }

    /// Returns the transaction's zxid, or `None` if the body is too short to contain one.
    pub(super) fn zxid(&self) -> Option<Zxid> {
        // In the transaction header, the zxid comes after the session id (8 bytes) and the cxid (4 bytes).
        let bytes = self.body.get(12..20)?.try_into().ok()?;
        (self.body.len() >= TxnHeader::BYTES).then_some(Zxid(i64::from_be_bytes(bytes)))
    }

    /// Appends the record to `out`, with the given checksum.
    pub(super) fn encode(&self, checksum: i64, out: &mut Vec<u8>) {
        out.extend_from_slice(&checksum.to_be_bytes());
        let len = i32::try_from(self.body.len()).expect("the length was read from such a number");
        out.extend_from_slice(&len.to_be_bytes());
        out.extend_from_slice(&self.body);
        out.push(END_MARK);
    }
}

/// The records of a log file, in file order.
#[derive(Debug)]
pub(super) struct Records {
    path: PathBuf,
    file: BufReader<File>,
    header: [u8; HEADER_BYTES],
    offset: u64,
}

impl Records {
    /// Opens a log file and reads its header.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a log file.
    pub(super) fn open(path: &Path) -> Result<Self, RecordsError> {
        let at = |source| RecordsError::Io {
            path: path.to_owned(),
            source,
        };
        let mut file = BufReader::new(File::open(path).map_err(at)?);
        let mut header = [0; HEADER_BYTES];
        let read = read_up_to(&mut file, &mut header).map_err(at)?;
        if read < HEADER_BYTES || !header.starts_with(MAGIC) {
            return Err(RecordsError::Header(path.to_owned()));
        }
        Ok(Self {
            path: path.to_owned(),
            file,
            header,
            offset: HEADER_BYTES as u64,
        })
    }

    pub(super) const fn header(&self) -> &[u8; HEADER_BYTES] {
        &self.header
    }

    /// Returns the next record, or `None` at the end of the log. As in Java ZooKeeper, the log ends at a zero-length
    /// record or at the end of the file, even in the middle of a record.
    ///
    /// # Errors
    /// If the file cannot be read, or the next record has an impossible length or no end marker.
    pub(super) fn next(&mut self) -> Result<Option<Record>, RecordsError> {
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
        let wanted = usize::try_from(len).ok().filter(|len| *len <= RECORD_BYTES_MAX);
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
pub(super) fn read_up_to(file: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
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
