//! The layers between an outbox and the kernel: the client's dialect, TLS, and the socket.

use std::io::{self, IoSlice, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::net::tcp::OwnedWriteHalf;
use zebu_tls::Records;

use crate::connection::dialect::Translation;
use crate::connection::send_queue::{SendPool, SendQueue};

/// Where a connection's output is written: either to the socket, or to the TLS layer in front of the socket.
pub(super) trait Sink {
    /// Writes as much of `bytes` as the sink accepts, and returns the number of bytes written.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the socket is currently full. Any other error closes the connection.
    fn send(&mut self, bytes: &[u8]) -> io::Result<usize>;

    /// Writes any bytes still buffered in the sink to the socket.
    ///
    /// # Errors
    /// Same as for [`Sink::send`].
    fn finish(&mut self) -> io::Result<()>;
}

/// A connection's raw socket, used either directly or underneath the TLS layer.
pub(super) struct Socket<'a> {
    pub(super) half: &'a OwnedWriteHalf,
    pub(super) may_retry: &'a AtomicBool,
    /// What bounds the bytes in the socket, under a memory limit.
    pub(super) bound: Option<(&'a Mutex<SendQueue>, &'a SendPool)>,
}

impl Socket<'_> {
    /// Writes as much as the memory limit allows. To the caller, a held write looks like a full socket.
    fn write_bounded(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some((queue, pool)) = self.bound else {
            return self.write_now(slices);
        };
        let (mut queue, wanted) = (queue.lock(), slices.iter().map(|slice| slice.len()).sum());
        let written = match queue.allow(wanted, pool, &*SockRef::from(self.half.as_ref())) {
            allowed if allowed == wanted => self.write_now(slices),
            0 => {
                self.may_retry.store(false, Ordering::Relaxed);
                Err(io::ErrorKind::WouldBlock.into())
            }
            allowed => {
                let first = slices.iter().find(|slice| !slice.is_empty());
                let first = first.map_or(&[][..], |slice| &slice[..allowed.min(slice.len())]);
                self.write_now(&[IoSlice::new(first)])
            }
        };
        queue.note_written(*written.as_ref().unwrap_or(&0), pool);
        written
    }

    fn write_now(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let written = match slices {
            [bytes] => self.half.try_write(bytes),
            _ => self.half.try_write_vectored(slices),
        };
        self.or_retry(written, slices)
    }

    /// Asks the kernel itself if a retry is due. The runtime refuses a write without asking, until the kernel has
    /// reported the socket as writable.
    fn or_retry(&self, written: io::Result<usize>, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let is_blocked =
            |written: &io::Result<usize>| matches!(written, Err(error) if error.kind() == io::ErrorKind::WouldBlock);
        if !is_blocked(&written) || !self.may_retry.load(Ordering::Relaxed) {
            return written;
        }
        let written = SockRef::from(self.half.as_ref()).send_vectored(slices);
        // All room is used at once. If some were left, it would later pass for progress.
        self.may_retry.store(written.is_ok(), Ordering::Relaxed);
        written
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_bounded(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.write_bounded(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Sink for Socket<'_> {
    fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write(bytes)
    }

    fn finish(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encrypts an outbox's output.
pub(super) struct Encrypted<'a> {
    pub(super) records: &'a mut Records,
    pub(super) socket: Socket<'a>,
    /// Whether the outbox has run empty since the last write, so that the next bytes begin a message.
    pub(super) is_between_messages: &'a AtomicBool,
}

impl Sink for Encrypted<'_> {
    fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let is_one_frame = |(length, body): (&[u8; 4], &[u8])| u32::from_be_bytes(*length) as usize == body.len();
        let begins_message = self.is_between_messages.swap(false, Ordering::Relaxed);
        // A lone message needs no split, and a tunnel such as socat would hold its last byte back (Nagle's algorithm).
        match begins_message && bytes.split_first_chunk().is_some_and(is_one_frame) {
            true => self.records.send_whole(bytes, &mut self.socket),
            false => self.records.send(bytes, &mut self.socket),
        }
    }

    fn finish(&mut self) -> io::Result<()> {
        self.is_between_messages.store(true, Ordering::Relaxed);
        self.records.flush(&mut self.socket)
    }
}

/// Translates an outbox's output into the client's dialect.
pub(super) struct Translated<'a, S> {
    pub(super) translation: &'a mut Translation,
    pub(super) sink: S,
}

impl<S: Sink> Sink for Translated<'_, S> {
    fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.translation.send(bytes, |bytes| self.sink.send(bytes))
    }

    fn finish(&mut self) -> io::Result<()> {
        self.translation.flush(|bytes| self.sink.send(bytes))?;
        self.sink.finish()
    }
}
