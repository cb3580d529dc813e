//! A simple blocking session for unmeasured work: opening sessions, creating keys and closing sessions.

use std::collections::VecDeque;
use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::BenchError;
use crate::tls::{Stream, Tls};
use crate::wire::{self, Frame, ReplyError, Shape};

/// Requested session timeout in milliseconds. Servers cap it at 20 ticks, which is still plenty because the generator
/// sends requests far more often than that.
const SESSION_TIMEOUT_MS: i32 = 60_000;

/// Timeout for a blocking read. Long enough even for a Java server that is garbage-collecting a full heap.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Size of the read buffer in bytes.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// A connected socket and its open session.
#[derive(Debug)]
pub struct Session {
    stream: BufReader<Stream>,
    server: SocketAddr,
    id: i64,
    xid: i32,
    zxid: i64,
}

impl Session {
    /// Connects and opens a new session.
    ///
    /// # Errors
    /// [`BenchError::Connect`] if the connection fails, and [`BenchError::Reply`] if the server refuses to open a
    /// session.
    pub fn open(server: SocketAddr) -> Result<Self, BenchError> {
        Self::open_with(server, None)
    }

    /// Like [`Session::open`], with TLS if `tls` is given.
    ///
    /// # Errors
    /// The same as for [`Session::open`].
    pub fn open_with(server: SocketAddr, tls: Option<&Tls>) -> Result<Self, BenchError> {
        let (stream, payload) =
            Self::handshake(server, tls).map_err(|source| BenchError::Connect { server, source })?;
        let id = wire::session_id(&payload)?;
        Ok(Self::from_parts(stream, server, id, 0, 0))
    }

    fn handshake(server: SocketAddr, tls: Option<&Tls>) -> io::Result<(Stream, [u8; wire::CONNECT_RESPONSE_BYTES])> {
        let socket = TcpStream::connect_timeout(&server, READ_TIMEOUT)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(READ_TIMEOUT))?;
        let mut stream = Stream::new(server, socket, tls)?;
        stream.write_all(&wire::connect_request(SESSION_TIMEOUT_MS))?;
        let mut length = [0; wire::LENGTH_BYTES];
        stream.read_exact(&mut length)?;
        if u32::from_be_bytes(length) as usize != wire::CONNECT_RESPONSE_BYTES {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the response to the handshake has an unexpected format",
            ));
        }
        let mut payload = [0; wire::CONNECT_RESPONSE_BYTES];
        stream.read_exact(&mut payload)?;
        Ok((stream, payload))
    }

    /// Returns the session id.
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Sends requests created by `make` until it returns `None`, keeping up to `window` of them in flight. Checks every
    /// reply and returns the number of replies.
    ///
    /// `make` receives a buffer and an xid. It either appends a request with this xid to the buffer, or returns `None`.
    /// A reply with the error code `tolerated` counts as success.
    ///
    /// # Errors
    /// If the socket fails or the server sends a wrong reply.
    pub fn pipeline(
        &mut self,
        window: usize,
        shape: Shape,
        tolerated: Option<i32>,
        mut make: impl FnMut(&mut Vec<u8>, i32) -> Option<()>,
    ) -> Result<u64, BenchError> {
        let mut sent = VecDeque::with_capacity(window);
        let mut frames = Vec::new();
        let mut done = 0;
        loop {
            // Send more requests when half of the window is free. Each write then contains many requests, and the
            // server never runs out of work.
            if sent.len() <= window / 2 {
                frames.clear();
                while sent.len() < window && make(&mut frames, self.xid + 1).is_some() {
                    self.xid += 1;
                    sent.push_back(self.xid);
                }
                self.stream.get_mut().write_all(&frames).map_err(|e| self.broken(e))?;
            }
            let Some(xid) = sent.pop_front() else { return Ok(done) };
            let payload = self.reply()?;
            match wire::check_reply(&payload, xid, self.zxid, shape) {
                Ok(zxid) => self.zxid = zxid,
                Err(ReplyError::Refused { code, .. }) if Some(code) == tolerated => {}
                Err(e) => return Err(e.into()),
            }
            done += 1;
        }
    }

    /// Sends one request and checks its reply.
    fn call(
        &mut self,
        shape: Shape,
        tolerated: Option<i32>,
        make: impl FnOnce(i32) -> Frame,
    ) -> Result<(), BenchError> {
        let mut make = Some(make);
        self.pipeline(1, shape, tolerated, |out, xid| {
            make.take().map(|make| out.extend_from_slice(&make(xid).finish()))
        })?;
        Ok(())
    }

    /// Creates a persistent znode if it does not exist yet.
    ///
    /// # Errors
    /// The same as for [`Session::pipeline`].
    pub fn ensure(&mut self, path: &str, data: &[u8]) -> Result<(), BenchError> {
        self.call(Shape::Path(path.len()), Some(wire::ERR_NODE_EXISTS), |xid| {
            Frame::request(xid, wire::OP_CREATE).create_body(path, data)
        })
    }

    /// Closes the session and the connection.
    ///
    /// # Errors
    /// The same as for [`Session::pipeline`].
    pub fn close(mut self) -> Result<(), BenchError> {
        self.call(Shape::Empty, None, |xid| Frame::request(xid, wire::OP_CLOSE_SESSION))
    }

    /// Returns the TLS version and cipher suite, or `None` without TLS.
    pub fn protection(&self) -> Option<String> {
        self.stream.get_ref().protection()
    }

    /// Returns what a load run needs to continue the session: the socket, the server's address, the session id, the
    /// last xid and the last zxid. The read buffer is empty, because the server sends only replies, and all of them
    /// have been read.
    pub(crate) fn into_parts(self) -> (Stream, SocketAddr, i64, i32, i64) {
        (self.stream.into_inner(), self.server, self.id, self.xid, self.zxid)
    }

    /// Creates a session from the values that [`Session::into_parts`] returned. The socket must be in blocking mode.
    pub(crate) fn from_parts(stream: Stream, server: SocketAddr, id: i64, xid: i32, zxid: i64) -> Self {
        Self {
            stream: BufReader::with_capacity(READ_BUFFER_BYTES, stream),
            server,
            id,
            xid,
            zxid,
        }
    }

    fn reply(&mut self) -> Result<Vec<u8>, BenchError> {
        let mut length = [0; wire::LENGTH_BYTES];
        self.stream.read_exact(&mut length).map_err(|e| self.broken(e))?;
        let bytes = wire::payload_length(&length)?.unwrap_or(0);
        let mut payload = vec![0; bytes];
        self.stream.read_exact(&mut payload).map_err(|e| self.broken(e))?;
        Ok(payload)
    }

    fn broken(&self, source: io::Error) -> BenchError {
        BenchError::Connect {
            server: self.server,
            source,
        }
    }
}
