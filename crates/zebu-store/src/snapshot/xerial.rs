//! The Xerial snappy library's stream format, which Java ZooKeeper uses for `.snappy` snapshots. A stream is a header
//! followed by blocks, each consisting of an int length and a raw snappy block.

use std::io::{self, Read, Write};

/// Stream header: the magic bytes, version 1, and oldest compatible version 1.
pub(super) const HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
/// Uncompressed block size in bytes. Same as the Xerial library's default.
const BLOCK_BYTES: usize = 32 << 10;
/// Largest block that the decoder accepts, compressed or uncompressed. The Xerial library lets users choose a block
/// size, but real blocks are far below this limit.
const BLOCK_BYTES_MAX: usize = 64 << 20;

/// Decompresses a stream.
#[derive(Debug)]
pub(super) struct Decoder<R> {
    source: R,
    started: bool,
    compressed: Vec<u8>,
    block: Vec<u8>,
    /// Number of bytes in `block` that the caller has already read.
    read: usize,
}

impl<R: Read> Decoder<R> {
    pub(super) const fn new(source: R) -> Self {
        Self {
            source,
            started: false,
            compressed: Vec::new(),
            block: Vec::new(),
            read: 0,
        }
    }

    fn next_block(&mut self) -> io::Result<bool> {
        if !self.started {
            let mut header = [0; HEADER.len()];
            self.source.read_exact(&mut header)?;
            if header[..8] != HEADER[..8] {
                return Err(invalid("missing snappy header"));
            }
            self.started = true;
        }
        let mut len = [0; 4];
        if !read_whole_or_nothing(&mut self.source, &mut len)? {
            return Ok(false);
        }
        let len = block_len(i32::from_be_bytes(len))?;
        self.compressed.clear();
        // Allocate memory only for the bytes actually present, not for the declared length.
        let present = (&mut self.source).take(len as u64).read_to_end(&mut self.compressed)?;
        if present < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let whole = snap::raw::decompress_len(&self.compressed)?;
        if whole > BLOCK_BYTES_MAX {
            return Err(invalid("a snappy block above the limit"));
        }
        self.block.resize(whole, 0);
        snap::raw::Decoder::new().decompress(&self.compressed, &mut self.block)?;
        self.read = 0;
        Ok(true)
    }
}

impl<R: Read> Read for Decoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.read == self.block.len() {
            if !self.next_block()? {
                return Ok(0);
            }
        }
        let count = buffer.len().min(self.block.len() - self.read);
        buffer[..count].copy_from_slice(&self.block[self.read..][..count]);
        self.read += count;
        Ok(count)
    }
}

/// Compresses a stream. The output is complete only after [`Encoder::finish`].
pub struct Encoder<W> {
    /// Receives the complete blocks.
    pub target: W,
    pending: Vec<u8>,
    encoder: snap::raw::Encoder,
    compressed: Vec<u8>,
}

impl<W> std::fmt::Debug for Encoder<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Encoder")
            .field("pending", &self.pending.len())
            .finish_non_exhaustive()
    }
}

impl<W: Write> Encoder<W> {
    /// Writes the header.
    ///
    /// # Errors
    /// If `target` fails.
    pub fn new(mut target: W) -> io::Result<Self> {
        target.write_all(&HEADER)?;
        Ok(Self {
            target,
            pending: Vec::with_capacity(BLOCK_BYTES),
            encoder: snap::raw::Encoder::new(),
            compressed: vec![0; snap::raw::max_compress_len(BLOCK_BYTES)],
        })
    }

    /// Writes the last block.
    ///
    /// # Errors
    /// If the target fails.
    pub fn finish(mut self) -> io::Result<W> {
        self.flush_block()?;
        Ok(self.target)
    }

    fn flush_block(&mut self) -> io::Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let len = self.encoder.compress(&self.pending, &mut self.compressed)?;
        let prefix = i32::try_from(len).map_err(|_| invalid("a snappy block above the limit"))?;
        self.target.write_all(&prefix.to_be_bytes())?;
        self.target.write_all(&self.compressed[..len])?;
        self.pending.clear();
        Ok(())
    }
}

impl<W: Write> Write for Encoder<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(BLOCK_BYTES - self.pending.len());
        self.pending.extend_from_slice(&bytes[..count]);
        if self.pending.len() == BLOCK_BYTES {
            self.flush_block()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.target.flush()
    }
}

fn block_len(len: i32) -> io::Result<usize> {
    usize::try_from(len)
        .ok()
        .filter(|len| *len <= BLOCK_BYTES_MAX)
        .ok_or_else(|| invalid("impossible length of a snappy block"))
}

fn invalid(text: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Fills `buffer`. Returns `false` if the source is already at end of input.
fn read_whole_or_nothing(source: &mut impl Read, buffer: &mut [u8]) -> io::Result<bool> {
    let mut filled = 0;
    while filled < buffer.len() {
        match source.read(&mut buffer[filled..]) {
            Ok(0) if filled == 0 => return Ok(false),
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut whole = Vec::new();
        Decoder::new(bytes).read_to_end(&mut whole)?;
        Ok(whole)
    }

    fn encode(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = Encoder::new(Vec::new()).unwrap();
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(256))]

        #[test]
        fn streams_survive_a_round_trip(bytes in prop::collection::vec(any::<u8>(), 0..100_000)) {
            prop_assert_eq!(decode(&encode(&bytes)).unwrap(), bytes);
        }

        #[test]
        fn a_truncated_stream_never_decodes_completely(cut in 0..500_usize) {
            let whole = encode(&[7; 40_000]);
            let cut = cut.min(whole.len() - 1);
            if let Ok(bytes) = decode(&whole[..cut]) {
                // A stream that is truncated between two blocks looks complete, but the snapshot's own checksum detects
                // the missing bytes.
                prop_assert!(bytes.len() < 40_000);
            }
        }

        #[test]
        fn arbitrary_bytes_never_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
            let _ = decode(&bytes);
            let _ = decode(&[&HEADER[..], &bytes].concat());
        }
    }
}
