//! Translates the server's frames into a client's dialect.

use alloc::vec::Vec;

use super::xids::Xids;
use super::{Block, Dialect, Head, field, take};
use crate::jute::Write;

/// Maximum number of bytes of a frame in one block, and the amount of output after which a call ends.
const PIECE_BYTES_MAX: usize = 32 << 10;
/// Size of a frame's length and of the field after it: the version in the first frame, and the xid in all others.
const HEAD_BYTES: usize = 8;

/// The position in the server's frames.
#[derive(Debug, Default)]
pub(super) struct Replies {
    head: Head,
    /// Bytes of the current frame that follow its head and are not translated yet.
    bytes_left: usize,
    /// Whether the response to the handshake is complete.
    is_established: bool,
}

impl Replies {
    pub(super) fn translate(&mut self, dialect: Dialect, xids: &mut Xids, bytes: &[u8], out: &mut Vec<u8>) -> usize {
        let (mut input, start) = (bytes, out.len());
        while !input.is_empty() && out.len() - start < PIECE_BYTES_MAX {
            let piece_start = out.len();
            if self.bytes_left == 0 {
                let Some(head) = self.head.fill(&mut input, HEAD_BYTES) else {
                    break;
                };
                self.begin_frame(dialect, xids, &head, out);
            }
            let piece = take(&mut input, self.bytes_left.min(PIECE_BYTES_MAX));
            self.bytes_left -= piece.len();
            out.put(piece);
            // A block never continues after the end of a frame. ClickHouse reads one frame, and then waits for the
            // socket: it would not find a second frame in the same block until more bytes arrive.
            if dialect.is_compressed && self.is_established {
                let plain = out.split_off(piece_start);
                Block::pack(&plain, out);
            }
            self.is_established |= self.bytes_left == 0;
        }
        bytes.len() - input.len()
    }

    fn begin_frame(&mut self, dialect: Dialect, xids: &mut Xids, head: &[u8], out: &mut Vec<u8>) {
        let len = u32::from_be_bytes(field(head, 0));
        self.bytes_left = (len as usize).saturating_sub(4);
        if !self.is_established {
            out.put(&head[..4]);
            out.int(dialect.version);
        } else if dialect.has_long_xids {
            out.put(&len.saturating_add(4).to_be_bytes());
            out.long(xids.lengthen(i32::from_be_bytes(field(head, 4))));
        } else {
            out.put(&head[..HEAD_BYTES]);
        }
    }
}
