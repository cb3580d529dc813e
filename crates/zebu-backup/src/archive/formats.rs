//! Encodes snapshots and logs in memory, so that they reach a bucket without a local file. `zebu-store` describes the
//! formats, and reads them.

use std::io::Write as _;

use simd_adler32::Adler32;
use zebu_proto::jute::Write as _;
use zebu_proto::snapshot::{END_MARK, HEADER};
use zebu_proto::txn::TxnDigest;
use zebu_store::SnappyEncoder;
use zebu_tree::Tree;

use crate::pipeline::PIECE_BYTES;

/// Magic number, version 2, database id 0.
pub(super) const LOG_HEADER: &[u8] = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";

/// Appends a log record with an encoded transaction.
pub(super) fn log_record(out: &mut Vec<u8>, txn: &[u8]) {
    out.long(simd_adler32::adler32(&txn).into());
    out.buffer(Some(txn));
    out.push(b'B');
}

/// Compresses a snapshot file. Of the two methods that Java reads, only Snappy keeps up with the encoding of a tree.
pub(super) fn compressed(mut pieces: impl Iterator<Item = Vec<u8>>) -> impl Iterator<Item = Vec<u8>> {
    const INFALLIBLE: &str = "writing to memory cannot fail";
    let mut encoder = Some(SnappyEncoder::new(Vec::new()).expect(INFALLIBLE));
    std::iter::from_fn(move || match (encoder.as_mut()?, pieces.next()) {
        (encoder, Some(piece)) => {
            encoder.write_all(&piece).expect(INFALLIBLE);
            Some(std::mem::take(&mut encoder.target))
        }
        (_, None) => Some(encoder.take()?.finish().expect(INFALLIBLE)),
    })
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
