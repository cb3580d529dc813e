//! Splits a byte stream into frames.

use std::io::{self, Read};

use crate::error::Loss;

/// Maximum number of bytes per read from the socket.
const CHUNK_BYTES: usize = 64 * 1024;

/// Collects received bytes until a frame is complete. Buffers at most one chunk plus one maximum-size frame. Allocates
/// memory only for bytes actually received, never based on a frame's length field alone.
pub(crate) struct FrameReader {
    buffer: Vec<u8>,
    /// Number of bytes at the start of `buffer` that have already been returned.
    start: usize,
    /// Where the received bytes end. The rest of `buffer` is kept, so that it need not be zeroed before each read.
    end: usize,
    limit: usize,
}

impl FrameReader {
    pub(crate) const fn new(limit: usize) -> Self {
        Self {
            buffer: Vec::new(),
            start: 0,
            end: 0,
            limit,
        }
    }

    /// Reads from `source` once. Returns the number of bytes read, or 0 at the end of the stream.
    ///
    /// # Errors
    /// If the source cannot be read.
    pub(crate) fn fill(&mut self, source: &mut impl Read) -> io::Result<usize> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        self.buffer.resize(self.buffer.len().max(self.end + CHUNK_BYTES), 0);
        let bytes = source.read(&mut self.buffer[self.end..][..CHUNK_BYTES])?;
        self.end += bytes;
        Ok(bytes)
    }

    /// Returns the payload of the next complete frame, or `None` if more bytes are needed.
    ///
    /// # Errors
    /// If the frame's length field is negative or above the limit.
    pub(crate) fn next_frame(&mut self) -> Result<Option<&[u8]>, Loss> {
        let rest = &self.buffer[self.start..self.end];
        let Some((length, rest)) = rest.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let length = i32::from_be_bytes(*length);
        let Some(bytes) = usize::try_from(length).ok().filter(|bytes| *bytes <= self.limit) else {
            return Err(Loss::FrameLength {
                length,
                limit: self.limit,
            });
        };
        match rest.get(..bytes) {
            None => Ok(None),
            Some(frame) => {
                self.start += 4 + bytes;
                Ok(Some(frame))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that returns at most a fixed number of bytes per call.
    struct Pieces<'a>(&'a [u8], usize);

    impl Read for Pieces<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let n = self.1.min(self.0.len()).min(buffer.len());
            buffer[..n].copy_from_slice(&self.0[..n]);
            self.0 = &self.0[n..];
            Ok(n)
        }
    }

    #[test]
    fn frames_are_complete_for_any_size_of_the_received_pieces() {
        let stream = b"\0\0\0\x03abc\0\0\0\0\0\0\0\x01d";
        for piece in 1..stream.len() + 1 {
            let mut reader = FrameReader::new(3);
            let mut source = Pieces(stream, piece);
            let mut frames = Vec::new();
            while reader.fill(&mut source).unwrap() > 0 {
                while let Some(frame) = reader.next_frame().unwrap() {
                    frames.push(frame.to_vec());
                }
            }
            assert_eq!(
                frames,
                [b"abc".to_vec(), Vec::new(), b"d".to_vec()],
                "pieces of {piece}"
            );
        }
    }

    #[test]
    fn invalid_length_is_refused_before_the_frame_arrives() {
        for length in [4_i32, i32::MAX, -1, i32::MIN] {
            let mut reader = FrameReader::new(3);
            reader.fill(&mut &length.to_be_bytes()[..]).unwrap();
            let loss = reader.next_frame().unwrap_err();
            assert!(
                matches!(loss, Loss::FrameLength { length: seen, limit: 3 } if seen == length),
                "{loss:?}"
            );
        }
    }
}
