//! An election port connection that sends and receives frames.

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncReadExt, AsyncWrite};
use zebu_link::transport::Transport;
use zebu_proto::jute::DecodeError;
use zebu_proto::quorum::election_frame;

/// Maximum number of bytes per read. Most frames contain only a few hundred bytes.
const READ_BYTES: usize = 4 << 10;
/// When the receive buffer becomes empty, it is freed if its capacity exceeds this many bytes.
const KEPT_BYTES: usize = 64 << 10;

/// A connection on which the initial message has already been sent or received.
pub(super) struct Link {
    transport: Transport,
    /// The peer's address.
    pub(super) address: SocketAddr,
    incoming: Vec<u8>,
    /// The frame currently being sent; empty if there is none.
    outgoing: Vec<u8>,
    written: usize,
}

impl Link {
    /// Creates a link. `incoming` contains the bytes that were received after the initial message.
    pub(super) fn new(transport: Transport, address: SocketAddr, incoming: Vec<u8>) -> Self {
        Self {
            transport,
            address,
            incoming,
            outgoing: Vec::new(),
            written: 0,
        }
    }

    /// Closes the connection and makes sure that the other end receives the last message: see [`Transport::finish`].
    pub(super) async fn finish(self) -> io::Result<()> {
        self.transport.finish().await
    }

    /// Waits until some data arrives or the outgoing frame has been sent. Reads from the socket only if `has_room` is
    /// true, meaning that the caller can accept more messages. Dropping the returned future loses no data.
    ///
    /// # Errors
    /// If the connection fails. The error is [`io::ErrorKind::UnexpectedEof`] if the other end has closed the
    /// connection.
    pub(super) async fn progress(&mut self, has_room: bool) -> io::Result<()> {
        poll_fn(|cx| {
            if self.is_sending()
                && let Poll::Ready(sent) = self.poll_send(cx)
            {
                return Poll::Ready(sent);
            }
            match has_room {
                true => self.poll_receive(cx),
                false => Poll::Pending,
            }
        })
        .await
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.incoming.reserve(READ_BYTES);
        // Creating a new future for each poll is fine, because the future has no state.
        let count = ready!(pin!(self.transport.read_buf(&mut self.incoming)).poll(cx))?;
        Poll::Ready(match count {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        })
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest) = self.outgoing.get(self.written..).filter(|rest| !rest.is_empty()) {
            match ready!(Pin::new(&mut self.transport).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        ready!(Pin::new(&mut self.transport).poll_flush(cx))?;
        self.outgoing.clear();
        Poll::Ready(Ok(()))
    }

    /// Calls `take` with the payload of the next complete frame. Returns `None` if no complete frame has been received
    /// yet.
    ///
    /// # Errors
    /// If the frame length is invalid.
    pub(super) fn take_frame<T>(&mut self, take: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, DecodeError> {
        let Some((payload, taken)) = election_frame(&self.incoming)? else {
            return Ok(None);
        };
        let result = take(payload);
        self.incoming.drain(..taken);
        if self.incoming.is_empty() && self.incoming.capacity() > KEPT_BYTES {
            self.incoming = Vec::new();
        }
        Ok(Some(result))
    }

    /// Returns whether part of a frame is still unsent. The next frame must wait until this frame has been sent.
    pub(super) fn is_sending(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Starts sending a frame. The previous frame must have been sent completely.
    pub(super) fn begin(&mut self, frame: Vec<u8>) {
        debug_assert!(!self.is_sending(), "frames must not be torn");
        self.outgoing = frame;
        self.written = 0;
    }
}
