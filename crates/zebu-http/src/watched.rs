//! A stream that detects when the client half-closes the connection while its request is being handled.
//!
//! Some clients close their sending side right after the request, and then wait for the response. Over TCP, such a
//! client looks the same as one that has gone away, so the server keeps processing the request for a limited time.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Maximum number of bytes of pipelined requests to read ahead while the current request is being handled.
const AHEAD_BYTES_MAX: usize = 16 << 10;

/// A stream whose clones share one connection. Only the task that serves the connection uses the clones.
pub(crate) struct Watched<S>(Arc<Mutex<Inner<S>>>);

struct Inner<S> {
    stream: S,
    /// Bytes that were read ahead while an earlier request was being handled.
    ahead: BytesMut,
}

impl<S> Clone for Watched<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S: AsyncRead + Unpin> Watched<S> {
    pub(crate) fn new(stream: S) -> Self {
        let ahead = BytesMut::new();
        Self(Arc::new(Mutex::new(Inner { stream, ahead })))
    }

    /// Waits until the client is presumed gone. Returns immediately when the connection breaks, or after the delay
    /// `patience` when the client half-closes it. Must not be called while a request body is being received.
    pub(crate) async fn given_up(&self, patience: Duration) {
        let end = std::future::poll_fn(|cx| self.0.lock().poll_end(cx)).await;
        if end.is_ok() {
            tokio::time::sleep(patience).await;
        }
    }
}

impl<S: AsyncRead + Unpin> Inner<S> {
    /// Waits until the client has closed its side.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut scratch = [0; 1024];
        while self.ahead.len() < AHEAD_BYTES_MAX {
            let mut buf = ReadBuf::new(&mut scratch);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buf))?;
            if buf.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.ahead.extend_from_slice(buf.filled());
        }
        // The read-ahead buffer is full of pipelined requests. Stop reading, and assume that the client is still there.
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        if inner.ahead.is_empty() {
            return Pin::new(&mut inner.stream).poll_read(cx, buf);
        }
        let count = inner.ahead.len().min(buf.remaining());
        buf.put_slice(&inner.ahead[..count]);
        inner.ahead.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.lock().stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.lock().stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_shutdown(cx)
    }
}
