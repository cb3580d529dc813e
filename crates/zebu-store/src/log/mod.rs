//! The transaction log.
//!
//! | part | bytes |
//! |---|---|
//! | header | magic `ZKLG`, int version 2, long database id: see `header.rs` |
//! | record | long Adler-32 of the body, int length, the body, byte `B` |
//! | end | preallocated zeros, or the end of the file |
//!
//! Source: `org.apache.zookeeper.server.persistence.FileTxnLog`.

mod file;
mod header;
mod iterator;
mod mark;
mod newest;
pub mod records;
mod repair;
mod rolls;
mod tail;
mod writer;

pub(crate) use file::{FileEnd, LogFileReader, ReadRules};
pub(crate) use iterator::follows;
pub use iterator::{LogIterator, LogRecord};
pub(crate) use repair::{cut_at, cut_out, make_writable, write_again};
pub use rolls::LogRolls;
pub use tail::LogTail;
pub use writer::LogWriter;

use zebu_proto::Zxid;

/// Log file header length, as a file offset.
pub(crate) const HEADER_BYTES: u64 = header::HEADER_LEN as u64;
/// Flush mark length, as a file offset.
const MARK_BYTES_U64: u64 = mark::MARK_BYTES as u64;
/// Length of the record prefix: the checksum plus the length field.
const PREFIX_BYTES: usize = 12;
/// Last byte of each record.
const END_MARK: u8 = b'B';
/// Minimum record body length, which is the size of a transaction header.
const BODY_BYTES_MIN: usize = zebu_proto::txn::TxnHeader::BYTES;

/// Returns whether `body` holds an error transaction (`OpCode.error`), which records a failed request.
fn is_failure(body: &[u8]) -> bool {
    body.get(28..BODY_BYTES_MIN) == Some(&(-1_i32).to_be_bytes())
}

/// Returns the zxid in a record's body, or `None` if the body is too short to contain one.
fn body_zxid(body: &[u8]) -> Option<Zxid> {
    let bytes = body.get(12..20)?;
    if body.len() < BODY_BYTES_MIN {
        return None;
    }
    Some(Zxid(i64::from_be_bytes(bytes.try_into().ok()?)))
}
