//! The methods of [`Session`] that panic instead of returning an error.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use super::{EVENT_XID, Handshake, Mode, Op, Reply, Session, code};
use crate::socket;
use crate::wait::PATIENCE;

/// Shorthands for `#[test]`s. `None` means that the server has closed the connection. A timeout or an invalid message
/// panics, so a test cannot mistake a hung server for one that refuses. These methods never add pings, so a test can
/// count packets and let sessions expire.
impl Session {
    /// Opens a new session.
    #[track_caller]
    pub fn new(address: SocketAddr, timeout_ms: i32) -> Self {
        Self::shake_hands(address, &Handshake::new(timeout_ms)).expect("the server closed the connection")
    }

    /// Opens a new session. Also returns `None` if the server is not running.
    #[track_caller]
    pub fn try_new(address: SocketAddr, timeout_ms: i32) -> Option<Self> {
        let socket = socket::connect_within(address, PATIENCE).ok()?;
        unless_closed(Self::begin(socket, &Handshake::new(timeout_ms), PATIENCE))
    }

    /// Connects with this handshake. If the server answers with a refusal, [`Session::id`] is 0.
    #[track_caller]
    pub fn shake_hands(address: SocketAddr, handshake: &Handshake) -> Option<Self> {
        unless_closed(Self::begin(socket::connect(address), handshake, PATIENCE))
    }

    /// Resumes the session on a new connection, and leaves this connection open. As in most clients, the xids continue
    /// from those of the previous connection.
    #[track_caller]
    pub fn resume(&self, address: SocketAddr) -> Option<Self> {
        let mut resumed = Self::shake_hands(address, &Handshake::resume(self.ticket))?;
        // Leave room for late requests on the previous connection.
        resumed.next_xid = self.next_xid + 1000;
        Some(resumed)
    }

    /// Returns whether the server said in the handshake that it is read-only.
    #[track_caller]
    pub fn is_read_only(&self) -> bool {
        self.read_only.expect("the connect response has the read-only flag")
    }

    /// Sends a request and returns its xid.
    #[track_caller]
    pub fn send(&mut self, op: &Op) -> i32 {
        self.try_send(op).expect("the connection is open")
    }

    /// Sends requests in a single write and returns their xids.
    #[track_caller]
    pub fn send_together(&mut self, ops: &[Op]) -> Vec<i32> {
        let xids = ops.iter().map(|op| self.queue(op)).collect();
        self.flush().expect("the connection is open");
        xids
    }

    /// Returns the next reply or event.
    #[track_caller]
    pub fn message(&mut self) -> Option<Reply> {
        unless_closed(self.receive())
    }

    /// Returns the next reply, skipping events.
    #[track_caller]
    pub fn reply(&mut self) -> Option<Reply> {
        loop {
            let message = self.message()?;
            if message.xid != EVENT_XID {
                return Some(message);
            }
        }
    }

    /// Sends a request and waits for its reply, skipping events.
    #[track_caller]
    pub fn ask(&mut self, op: &Op) -> Reply {
        let xid = self.send(op);
        let reply = self.reply().expect("the server closed the connection");
        assert_eq!(reply.xid, xid);
        reply
    }

    /// Creates a persistent node, which must succeed.
    #[track_caller]
    pub fn create(&mut self, path: &str, data: &[u8]) {
        self.create_as(path, data, Mode::Persistent);
    }

    /// Creates a node with the given mode, which must succeed.
    #[track_caller]
    pub fn create_as(&mut self, path: &str, data: &[u8], mode: Mode) {
        let reply = self.ask(&Op::create_as(path, data, mode).without_stat());
        assert_eq!(reply.err, code::OK, "create {path}");
    }
}

#[track_caller]
fn unless_closed<T>(result: io::Result<T>) -> Option<T> {
    const CLOSED: [ErrorKind; 3] = [
        ErrorKind::UnexpectedEof,
        ErrorKind::ConnectionReset,
        ErrorKind::BrokenPipe,
    ];
    match result {
        Ok(value) => Some(value),
        Err(error) if CLOSED.contains(&error.kind()) => None,
        Err(error) => panic!("{error}"),
    }
}
