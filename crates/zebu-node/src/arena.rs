//! Packs short byte strings into shared blocks of memory.

use bytes::{Bytes, BytesMut};

const BLOCK_BYTES: usize = 8 << 10;
/// Maximum length of a byte string that is stored in a shared block. Longer strings are allocated separately, so that
/// no more than an eighth of a block is wasted.
const PACKED_BYTES_MAX: usize = BLOCK_BYTES / 8;

/// Copies short byte strings without allocating memory for each one.
///
/// A block is freed only when all copies in it have been dropped. So use an arena only for data that is dropped in
/// roughly the order it was created, such as transactions and forwarded requests.
#[derive(Debug, Default)]
pub struct Arena {
    /// The unused part of the current block.
    free: BytesMut,
}

impl Arena {
    /// Returns a copy of `bytes`.
    pub fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > PACKED_BYTES_MAX {
            return Bytes::copy_from_slice(bytes);
        }
        if !self.free.try_reclaim(bytes.len()) {
            self.free = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.free.extend_from_slice(bytes);
        self.free.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn copies_stay_intact_while_blocks_are_reused() {
        let original = |len: usize| vec![len.to_le_bytes()[0]; len];
        let mut arena = Arena::default();
        let copies = (0..2 * PACKED_BYTES_MAX).map(|len| (len, arena.copy(&original(len))));
        let kept: Vec<_> = copies.filter(|(len, _)| len % 50 < 2).collect();
        for (len, copy) in kept {
            assert_eq!(copy, original(len));
        }
    }

    #[test]
    fn only_short_copies_share_a_block() {
        let mut arena = Arena::default();
        let [first, long, second] = [1, PACKED_BYTES_MAX + 1, PACKED_BYTES_MAX].map(|len| arena.copy(&vec![7; len]));
        assert_eq!(first.as_ptr_range().end, second.as_ptr());
        assert!(long.is_unique());
    }
}
