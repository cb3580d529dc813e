//! The log file header.
//!
//! | part | bytes |
//! |---|---|
//! | magic `ZKLG` | 4 |
//! | int: version 2 | 4 |
//! | long: database id | 8 |
//!
//! Java ZooKeeper always sets the database id to 0 and never reads it. Zebu reuses the field for the zxid of the last
//! transaction before the file. The zxid is stored as its bitwise complement, so that the value is never 0.
//!
//! This zxid lets a reader verify that no transaction is missing between two files. It also shows that the file was
//! written by [`super::LogWriter`], which leaves no gaps within a file.
//!
//! The records alone cannot prove that a log is complete. Every epoch starts at counter 1, so the sequence looks valid
//! even if the end of the previous epoch is missing. A Java server creates such a gap when it catches up from a
//! leader's snapshot: it keeps its old log, and may even append to the same file. Once that snapshot has been purged,
//! no trace of the gap remains.

use zebu_proto::Zxid;

use super::follows;

/// Magic bytes at the start of every log file.
pub(super) const MAGIC: [u8; 4] = *b"ZKLG";
/// Header length in bytes.
pub(super) const HEADER_LEN: usize = 16;
const VERSION: [u8; 4] = [0, 0, 0, 2];

/// Returns the header for a new log file. `previous` is the last transaction before that file.
pub(super) fn encode(previous: Zxid) -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    header[..4].copy_from_slice(&MAGIC);
    header[4..8].copy_from_slice(&VERSION);
    header[8..].copy_from_slice(&(!previous.0).to_be_bytes());
    header
}

/// Reads from a log file's header the zxid of the transaction that precedes the file. `first` is the file's first zxid.
/// Returns `None` if the header holds no valid zxid, as in files written by Java servers.
pub(super) fn previous(header: &[u8], first: Zxid) -> Option<Zxid> {
    let id = header.get(8..HEADER_LEN)?.try_into().ok()?;
    let previous = Zxid(!i64::from_be_bytes(id));
    (previous.0 >= 0 && follows(previous, first)).then_some(previous)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: i64 = 1 << 32;

    #[test]
    fn a_header_names_the_transaction_before_the_file() {
        for (before, first) in [(0, 1), (9, 10), (9, EPOCH + 1), (EPOCH, EPOCH + 1)] {
            let header = encode(Zxid(before));
            assert_eq!(header[..8], *b"ZKLG\0\0\0\x02");
            assert_eq!(previous(&header, Zxid(first)), Some(Zxid(before)));
        }
    }

    #[test]
    fn a_header_of_a_java_server_names_none_even_if_a_bit_is_flipped() {
        let mut header = *b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";
        assert_eq!(previous(&header, Zxid(EPOCH + 1)), None);
        for bit in 0..64 {
            header[8 + bit / 8] ^= 1 << (bit % 8);
            assert_eq!(previous(&header, Zxid(EPOCH + 1)), None, "bit {bit}");
            header[8 + bit / 8] ^= 1 << (bit % 8);
        }
    }
}
