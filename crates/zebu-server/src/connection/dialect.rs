//! The state of a connection whose client speaks one of ClickHouse's dialects.

use std::io;

use zebu_proto::client::dialect::{Dialect, Translator};

/// Translated output is written once it has this size, or when the outbox is empty.
const GATHERED_BYTES_MAX: usize = 16 << 10;

/// Translates at the edge of the connection, so that the rest of the server sees only ordinary frames.
pub(crate) struct Translation {
    pub(crate) translator: Translator,
    /// Translated output that the socket has not accepted yet. Like the buffer of TLS, it is small and not counted
    /// toward the limits.
    unsent: Vec<u8>,
}

impl Translation {
    pub(super) fn new(dialect: Dialect) -> Self {
        Self {
            translator: Translator::new(dialect),
            unsent: Vec::new(),
        }
    }

    /// Translates a prefix of `bytes`, and returns its length. [`Translation::flush`] must follow the last call.
    ///
    /// # Errors
    /// Those of `send`. [`io::ErrorKind::WouldBlock`] means that earlier output still waits, and nothing was taken.
    pub(super) fn send(&mut self, bytes: &[u8], send: impl FnMut(&[u8]) -> io::Result<usize>) -> io::Result<usize> {
        // The pieces of a reply are gathered, because each write is a system call.
        if self.unsent.len() >= GATHERED_BYTES_MAX {
            self.flush(send)?;
        }
        Ok(self.translator.replies(bytes, &mut self.unsent))
    }

    /// Passes all translated output to `send`.
    ///
    /// # Errors
    /// Those of `send`.
    pub(super) fn flush(&mut self, mut send: impl FnMut(&[u8]) -> io::Result<usize>) -> io::Result<()> {
        while !self.unsent.is_empty() {
            match send(&self.unsent)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                sent => drop(self.unsent.drain(..sent)),
            }
        }
        self.unsent = Vec::new();
        Ok(())
    }

    /// Returns whether all translated output has been passed on.
    pub(super) const fn is_flushed(&self) -> bool {
        self.unsent.is_empty()
    }
}
