//! A simple blocking session, for setting up a run and for clients that have a thread of their own.

use std::collections::VecDeque;
use std::io::Write as _;
use std::time::Duration;

use zebu_client::Connector;

use crate::BenchError;
use crate::channel::{Channel, ReadBuffers};
use crate::wire::{self, Frame, ReplyError, Shape};

/// A run is aborted if no reply arrives for this long. Not even a Java server that collects a full heap pauses longer.
pub(crate) const STALL: Duration = Duration::from_secs(30);

/// Size of the read buffer in bytes. It is small, because a run may open thousands of sessions.
const READ_BYTES: usize = 4 << 10;

/// A connected socket and its open session.
pub struct Session {
    /// The connection. It has no unread replies between two calls.
    pub channel: Channel,
    pub(crate) id: i64,
    /// The session timeout that the server has granted.
    pub(crate) timeout: Duration,
    pub(crate) xid: i32,
    pub(crate) zxid: i64,
    buffers: ReadBuffers,
    replies: VecDeque<Vec<u8>>,
    /// Number of watch events that nobody has waited for yet.
    events: usize,
}

impl Session {
    /// Opens a new session. Session number `index` uses the server with that number, counting in a circle.
    ///
    /// # Errors
    /// [`BenchError::Connect`] if the server cannot be reached, or refuses the session or the login.
    pub fn open(connector: &Connector, index: usize) -> Result<Self, BenchError> {
        let servers = &connector.config.servers;
        let server = &servers[index % servers.len()];
        let bare = connector.open_bare(server).map_err(|source| BenchError::Connect {
            server: server.to_string(),
            source,
        })?;
        bare.socket.set_read_timeout(Some(STALL)).map_err(BenchError::Setup)?;
        Ok(Self {
            channel: Channel::new(bare.socket, bare.records),
            id: bare.id.0,
            timeout: bare.timeout,
            xid: bare.last_xid.0,
            zxid: 0,
            buffers: ReadBuffers::new(READ_BYTES),
            replies: VecDeque::new(),
            events: 0,
        })
    }

    /// Returns the xid for the next request. Only positive xids have no special meaning to the server.
    pub(crate) const fn next_xid(&mut self) -> i32 {
        self.xid = if self.xid == i32::MAX { 1 } else { self.xid + 1 };
        self.xid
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
                while sent.len() < window && make(&mut frames, self.next_xid()).is_some() {
                    sent.push_back(self.xid);
                }
                self.send(&frames)?;
            }
            let Some(xid) = sent.pop_front() else { return Ok(done) };
            self.reply(xid, shape, tolerated)?;
            done += 1;
        }
    }

    /// Sends one request, and returns the body of its reply. Returns `None` if the reply has the error code `tolerated`.
    pub(crate) fn call(
        &mut self,
        shape: Shape,
        tolerated: Option<i32>,
        make: impl FnOnce(i32) -> Frame,
    ) -> Result<Option<Vec<u8>>, BenchError> {
        let xid = self.next_xid();
        self.send(&make(xid).finish())?;
        self.reply(xid, shape, tolerated)
    }

    /// Creates a persistent znode if it does not exist yet.
    ///
    /// # Errors
    /// The same as for [`Session::pipeline`].
    pub fn ensure(&mut self, path: &str, data: &[u8]) -> Result<(), BenchError> {
        let create = |xid| Frame::request(xid, wire::OP_CREATE).create_body(path, data);
        self.call(Shape::Path(path.len()), Some(wire::ERR_NODE_EXISTS), create)
            .map(drop)
    }

    /// Sends `sync`, so that this session sees the nodes that were created through other servers of the ensemble.
    pub(crate) fn sync(&mut self) -> Result<(), BenchError> {
        let sync = |xid| Frame::request(xid, wire::OP_SYNC).buffer(b"/");
        self.call(Shape::Path(1), None, sync).map(drop)
    }

    /// Waits for a watch event.
    pub(crate) fn event(&mut self) -> Result<(), BenchError> {
        while self.events == 0 {
            self.receive()?;
        }
        self.events -= 1;
        Ok(())
    }

    /// Closes the session and the connection.
    ///
    /// # Errors
    /// The same as for [`Session::pipeline`].
    pub fn close(mut self) -> Result<(), BenchError> {
        let close = |xid| Frame::request(xid, wire::OP_CLOSE_SESSION);
        self.call(Shape::Empty, None, close).map(drop)
    }

    /// Makes a session block again that [`Channel::register`] was called for.
    pub(crate) fn blocking(self) -> Result<Self, BenchError> {
        let socket = self.channel.socket();
        socket.set_nonblocking(false).map_err(BenchError::Setup)?;
        Ok(self)
    }

    /// Sends encoded requests, without waiting for their replies.
    pub(crate) fn send(&mut self, frames: &[u8]) -> Result<(), BenchError> {
        let sent = self.channel.write_all(frames).and_then(|()| self.channel.flush());
        sent.map_err(BenchError::Socket)
    }

    /// Waits for the reply to the oldest request. See [`Session::call`].
    pub(crate) fn reply(
        &mut self,
        xid: i32,
        shape: Shape,
        tolerated: Option<i32>,
    ) -> Result<Option<Vec<u8>>, BenchError> {
        let mut payload = loop {
            match self.replies.pop_front() {
                Some(payload) => break payload,
                None => self.receive()?,
            }
        };
        match wire::check_reply(&payload, xid, self.zxid, shape) {
            Ok(zxid) => self.zxid = zxid,
            Err(ReplyError::Refused { code, .. }) if Some(code) == tolerated => return Ok(None),
            Err(error) => return Err(error.into()),
        }
        payload.drain(..wire::REPLY_HEADER_BYTES);
        Ok(Some(payload))
    }

    fn receive(&mut self) -> Result<(), BenchError> {
        let received = self.channel.receive(&mut self.buffers, |payload| {
            match wire::reply_header(payload) {
                (wire::XID_EVENT, _) => self.events += 1,
                _ => self.replies.push_back(payload.to_vec()),
            }
            Ok(())
        })?;
        received.map(drop).ok_or(BenchError::Stalled)
    }
}
