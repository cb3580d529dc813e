//! ClickHouse's compressed blocks.
//!
//! | bytes | content |
//! |---|---|
//! | 16 | CityHash128 (release 1.0.2) of all that follows, as two little-endian halves |
//! | 1 | the method, `0x82` for LZ4 |
//! | 4 | size without the checksum, little-endian |
//! | 4 | size of the content, little-endian |
//! | rest | an LZ4 block |

use alloc::vec::Vec;

use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};

use super::{DialectError, field};

const CHECKSUM_BYTES: usize = 16;
/// Size of the method and the two sizes.
const SIZES_BYTES: usize = 9;
const HEADER_BYTES: usize = CHECKSUM_BYTES + SIZES_BYTES;
const LZ4: u8 = 0x82;
/// One byte of an LZ4 block never stands for more bytes than this.
const RATIO_MAX: usize = 255;

/// A complete block whose sizes are within the bounds. Its content is not checked yet.
#[derive(Clone, Copy, Debug)]
pub struct Block<'a> {
    whole: &'a [u8],
    plain_bytes: usize,
}

impl<'a> Block<'a> {
    /// Maximum size of the content: the size of ClickHouse's buffer. A longer request comes in several blocks.
    pub const PLAIN_BYTES_MAX: usize = 1 << 20;
    /// Maximum size on the wire. LZ4 adds one byte to 255 that it cannot compress, and a few more at the end.
    pub const WIRE_BYTES_MAX: usize = HEADER_BYTES + Self::PLAIN_BYTES_MAX + Self::PLAIN_BYTES_MAX / RATIO_MAX + 16;

    /// Returns the first block in `bytes`, or `None` if it is incomplete.
    ///
    /// # Errors
    /// As soon as the header has arrived, if it names another method or exceeds the bounds.
    pub fn first(bytes: &'a [u8]) -> Result<Option<Self>, DialectError> {
        let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let method = header[CHECKSUM_BYTES];
        if method != LZ4 {
            return Err(DialectError::Method(method));
        }
        let [packed, plain] = [1, 5].map(|at| u32::from_le_bytes(field(header, CHECKSUM_BYTES + at)) as usize);
        let is_possible = (SIZES_BYTES + 1..=Self::WIRE_BYTES_MAX - CHECKSUM_BYTES).contains(&packed)
            && plain <= Self::PLAIN_BYTES_MAX.min((packed - SIZES_BYTES) * RATIO_MAX);
        if !is_possible {
            return Err(DialectError::BlockSize { packed, plain });
        }
        Ok(bytes.get(..CHECKSUM_BYTES + packed).map(|whole| Self {
            whole,
            plain_bytes: plain,
        }))
    }

    /// Returns the size on the wire.
    #[must_use]
    pub const fn wire_bytes(&self) -> usize {
        self.whole.len()
    }

    /// Returns the size of the content.
    #[must_use]
    pub const fn plain_bytes(&self) -> usize {
        self.plain_bytes
    }

    /// Appends the content to `out`.
    ///
    /// # Errors
    /// If the checksum or the content is wrong. `out` is then unchanged.
    pub fn unpack(&self, out: &mut Vec<u8>) -> Result<(), DialectError> {
        let (sum, summed) = self.whole.split_at(CHECKSUM_BYTES);
        if sum != checksum(summed) {
            return Err(DialectError::Checksum);
        }
        let start = out.len();
        out.resize(start + self.plain_bytes, 0);
        if decompress_into(&summed[SIZES_BYTES..], &mut out[start..]).ok() != Some(self.plain_bytes) {
            out.truncate(start);
            return Err(DialectError::Content);
        }
        Ok(())
    }

    /// Appends a block with the content `plain` to `out`.
    ///
    /// # Panics
    /// If `plain` is longer than [`Block::PLAIN_BYTES_MAX`].
    pub fn pack(plain: &[u8], out: &mut Vec<u8>) {
        assert!(plain.len() <= Self::PLAIN_BYTES_MAX);
        let start = out.len();
        out.resize(start + HEADER_BYTES + get_maximum_output_size(plain.len()), 0);
        let (sum, summed) = out[start..].split_at_mut(CHECKSUM_BYTES);
        let compressed = compress_into(plain, &mut summed[SIZES_BYTES..]);
        let packed = SIZES_BYTES + compressed.expect("the buffer has the maximum size");
        let size = |bytes| u32::try_from(bytes).expect("the size is bounded above").to_le_bytes();
        summed[0] = LZ4;
        summed[1..5].copy_from_slice(&size(packed));
        summed[5..9].copy_from_slice(&size(plain.len()));
        sum.copy_from_slice(&checksum(&summed[..packed]));
        out.truncate(start + CHECKSUM_BYTES + packed);
    }
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    // The library returns the first half in the upper bits.
    cityhash_rs::cityhash_102_128(bytes).rotate_left(64).to_le_bytes()
}
