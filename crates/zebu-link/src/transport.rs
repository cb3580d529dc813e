//! A connection between servers, in plain text or encrypted with TLS.

use std::io::{self, IoSlice};
use std::net::TcpStream as StdTcpStream;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use zebu_tls::TlsStream;

/// How long to wait for the peer to close a connection: see [`finish`].
const FINISHING_MAX: Duration = Duration::from_secs(1);

/// A connection to another server, after any required TLS handshake.
pub enum Transport {
    /// Not encrypted.
    Plain(TcpStream),
    /// Encrypted.
    Tls(Box<TlsStream<ReadAhead>>),
}

impl Transport {
    /// Duplicates the socket so that another thread can write to it. Returns `None` for a TLS connection, because only
    /// the owner of the connection can encrypt data.
    ///
    /// # Errors
    /// If the process has run out of file descriptors.
    pub fn duplicate(&self) -> io::Result<Option<StdTcpStream>> {
        match self {
            Self::Plain(socket) => Ok(Some(SockRef::from(socket).try_clone()?.into())),
            Self::Tls(_) => Ok(None),
        }
    }

    /// Closes the connection after the last message. Ensures that the other end receives this message.
    ///
    /// # Errors
    /// If the other end has aborted the TLS connection.
    pub async fn finish(self) -> io::Result<()> {
        match self {
            // A plain TCP socket can be closed right away. Closing would put our last message at risk only if the
            // socket had unread input, which makes the kernel reset the connection. There is no such input here,
            // because the peer sends nothing until it has received that message.
            Self::Plain(_) => Ok(()),
            Self::Tls(stream) => finish(*stream).await,
        }
    }
}

/// Closes a stream after the last message, and keeps reading until the peer closes it too.
///
/// Closing a socket with unread data makes the kernel reset the connection, which could lose the last message. With
/// TLS, even an idle peer may have sent data, because the TLS layer has messages of its own.
///
/// # Errors
/// If the other end has sent invalid data or a TLS alert.
pub(crate) async fn finish(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let finishing = async {
        stream.shutdown().await?;
        while stream.read(&mut [0; 512]).await? > 0 {}
        Ok(())
    };
    let finished: io::Result<()> = tokio::time::timeout(FINISHING_MAX, finishing).await.unwrap_or(Ok(()));
    finished.or_else(|error| match error.kind() {
        io::ErrorKind::InvalidData => Err(error),
        _ => Ok(()),
    })
}

impl AsyncRead for Transport {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Plain(socket) => Pin::new(socket).poll_write(cx, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Plain(socket) => Pin::new(socket).poll_write_vectored(cx, slices),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(socket) => socket.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Plain(socket) => Pin::new(socket).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

/// A socket with some bytes already read ahead. Subsequent reads return those bytes first.
pub struct ReadAhead {
    ahead: Bytes,
    socket: TcpStream,
}

impl ReadAhead {
    pub(crate) fn new(ahead: Vec<u8>, socket: TcpStream) -> Self {
        Self {
            ahead: ahead.into(),
            socket,
        }
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            return Pin::new(&mut self.socket).poll_read(cx, buffer);
        }
        let count = self.ahead.len().min(buffer.remaining());
        buffer.put_slice(&self.ahead[..count]);
        self.ahead.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
