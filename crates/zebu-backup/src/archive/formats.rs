//! Encodes snapshots and logs in memory, so that they reach a bucket without a local file. `zebu-store` describes the
//! formats, and reads them.

use simd_adler32::Adler32;
use zebu_proto::jute::Write as _;
use zebu_proto::snapshot::{END_MARK, HEADER};
use zebu_proto::txn::TxnDigest;
use zebu_tree::Tree;

/// Magic number, version 2, database id 0.
pub(super) const LOG_HEADER: &[u8] = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";
const PIECE_BYTES: usize = 256 << 10;

/// Appends a log record with an encoded transaction.
pub(super) fn log_record(out: &mut Vec<u8>, txn: &[u8]) {
    out.long(simd_adler32::adler32(&txn).into());
    out.buffer(Some(txn));
    out.push(b'B');
}

/// Returns a snapshot file of the tree, piece by piece.
pub(super) fn snapshot(tree: &mut Tree) -> impl Iterator<Item = Vec<u8>> {
    let capture = tree.begin_capture();
    let mut head = HEADER.to_vec();
    capture.encode_head(&mut head);
    let (mut next, mut checksum) = (Some(head), Adler32::new());
    std::iter::from_fn(move || {
        let mut piece = next.take()?;
        if !tree.read_capture(&capture, &mut piece, PIECE_BYTES) {
            checksum.write(&piece);
            next = Some(Vec::with_capacity(2 * PIECE_BYTES));
            return Some(piece);
        }
        let mut sealed = 0;
        let mut seal = |piece: &mut Vec<u8>| {
            checksum.write(&piece[sealed..]);
            sealed = piece.len();
            piece.long(checksum.finish().into());
            piece.string(END_MARK);
        };
        seal(&mut piece);
        piece.long(capture.zxid().0);
        piece.int(TxnDigest::VERSION);
        piece.long(capture.digest().cast_signed());
        seal(&mut piece);
        piece.long(capture.zxid().0);
        seal(&mut piece);
        Some(piece)
    })
}
