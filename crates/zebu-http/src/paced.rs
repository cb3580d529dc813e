//! A stream that times out if the client stops reading, and closes gracefully so that the last response is not lost.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// How long the server waits for a client to close its side of the connection. If the server closed a socket with
/// unread bytes, the connection would be reset, and the client could lose the response.
const LINGER: Duration = Duration::from_secs(1);

/// Wraps a client connection to add a write timeout and a graceful close.
///
/// Writes fail if the client stops reading for too long. On shutdown, remaining input is drained, because closing a
/// socket with unread data resets the connection, and the client could lose the response.
pub(crate) struct Paced<S> {
    stream: S,
    /// How long a write may stay blocked.
    stall_time: Duration,
    /// Timer for the current wait: either for a blocked write to complete or, during shutdown, for the client to close
    /// its side of the connection.
    timer: Option<Pin<Box<Sleep>>>,
    /// Whether the server has closed its side.
    is_shut: bool,
}

impl<S> Paced<S> {
    pub(crate) const fn new(stream: S, stall_time: Duration) -> Self {
        Self {
            stream,
            stall_time,
            timer: None,
            is_shut: false,
        }
    }

    /// Cancels the write timeout if the write has completed. If the write is still blocked, returns an error once the
    /// timeout expires.
    fn check<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.timer = None;
            return written;
        }
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(self.stall_time)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Paced<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.check(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.check(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_shut {
            let shut = Pin::new(&mut self.stream).poll_shutdown(cx);
            ready!(self.check(cx, shut))?;
            self.is_shut = true;
            self.timer = Some(Box::pin(sleep(LINGER)));
        }
        if let Some(timer) = &mut self.timer
            && timer.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(Ok(()));
        }
        let mut scratch = [0; 4096];
        loop {
            let mut buf = ReadBuf::new(&mut scratch);
            let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buf));
            if read.is_err() || buf.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}
