//! A small blocking client for tests that need more control than a client library offers, such as reading each reply's
//! zxid, leaving requests unanswered, or dropping connections.
//!
//! The client is written from the protocol's record definitions and shares no code with zebu, so it exposes bugs in
//! zebu's codec instead of reproducing them. [`Session`] is a connection and its session; [`request`] contains the
//! records.

mod asserting;
pub mod extensions;
mod handshake;
pub mod request;
mod wire;

use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

pub use handshake::Handshake;
pub use request::{Acl, Answer, Event, Mode, Op, Stat};
use wire::Reader;

use crate::socket::connect_within;

/// How long to wait for a reply. Even on a busy machine, a reply takes no longer than a few fsyncs, so a server that
/// exceeds this limit is assumed to be hung.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// Maximum size of a received frame in bytes.
const FRAME_BYTES_MAX: usize = 32 << 20;

/// The xid of watch events.
const EVENT_XID: i32 = -1;
/// The xid used for pings and their replies.
const PING_XID: i32 = -2;
/// Minimum interval between pings. Matters only for sessions with a very short timeout.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// Protocol error codes that the tests expect.
pub mod code {
    /// Success.
    pub const OK: i32 = 0;
    /// An operation in a multi was not executed because an earlier one failed.
    pub const RUNTIME_INCONSISTENCY: i32 = -2;
    /// The node does not exist.
    pub const NO_NODE: i32 = -101;
    /// The node's version does not match the expected version.
    pub const BAD_VERSION: i32 = -103;
    /// A reconfiguration was rejected because the new configuration lacks a quorum of up-to-date servers.
    pub const NEW_CONFIG_NO_QUORUM: i32 = -13;
    /// Another reconfiguration is in progress.
    pub const RECONFIG_IN_PROGRESS: i32 = -14;
    /// The parent is ephemeral, so it cannot have children.
    pub const NO_CHILDREN_FOR_EPHEMERALS: i32 = -108;
    /// The node already exists.
    pub const NODE_EXISTS: i32 = -110;
    /// The node has children.
    pub const NOT_EMPTY: i32 = -111;
    /// The session has expired.
    pub const SESSION_EXPIRED: i32 = -112;
    /// The server accepts no such write now.
    pub const NOT_READ_ONLY: i32 = -119;
    /// The session has moved to another server.
    pub const SESSION_MOVED: i32 = -118;
}

/// A reply from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The request's xid.
    pub xid: i32,
    /// Zxid of the last transaction that the server had applied when it replied.
    pub zxid: i64,
    /// Error code; 0 for success.
    pub err: i32,
    /// The reply body, without the header.
    pub body: Vec<u8>,
}

/// The data that a client needs to reconnect to its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The session id.
    pub id: i64,
    /// The session password.
    pub password: [u8; 16],
    /// Session timeout granted by the server, in milliseconds.
    pub timeout_ms: i32,
}

/// A connection with an open session. Dropping it closes the socket without closing the session, which then expires.
///
/// The client sends pings only while a call waits for its reply, so an idle session expires.
#[derive(Debug)]
pub struct Session {
    stream: BufReader<TcpStream>,
    within: Duration,
    ticket: Ticket,
    /// The last field of the connect response, which a server may omit.
    read_only: Option<bool>,
    next_xid: i32,
    out: Vec<u8>,
    /// Number of unanswered pings.
    pings: usize,
}

impl Session {
    /// Opens a new session.
    ///
    /// # Errors
    /// If the server cannot be reached or refuses the session.
    pub fn open(address: SocketAddr, timeout_ms: i32) -> io::Result<Self> {
        Self::open_within(address, timeout_ms, ANSWER_WITHIN)
    }

    /// Like [`Session::open`], but any operation on the session fails if the server takes longer than `within` to
    /// reply.
    ///
    /// # Errors
    /// Same as [`Session::open`].
    pub fn open_within(address: SocketAddr, timeout_ms: i32, within: Duration) -> io::Result<Self> {
        let nobody = Ticket {
            id: 0,
            password: [0; 16],
            timeout_ms,
        };
        Self::connect(address, nobody, 0, within)?.ok_or_else(|| io::Error::other("the server granted no session"))
    }

    /// Reconnects to a session. `zxid_seen` is the last zxid that the client has seen. Returns `None` if the server
    /// reports that the session has expired.
    ///
    /// # Errors
    /// If the server is unreachable or closes the connection. A server closes the connection if it has not yet applied
    /// `zxid_seen`.
    pub fn renew(address: SocketAddr, ticket: Ticket, zxid_seen: i64) -> io::Result<Option<Self>> {
        Self::connect(address, ticket, zxid_seen, ANSWER_WITHIN)
    }

    /// Like [`Session::renew`], but any operation on the session fails if the server takes longer than `within` to
    /// reply.
    ///
    /// # Errors
    /// Same as [`Session::renew`].
    pub fn renew_within(
        address: SocketAddr,
        ticket: Ticket,
        zxid_seen: i64,
        within: Duration,
    ) -> io::Result<Option<Self>> {
        Self::connect(address, ticket, zxid_seen, within)
    }

    fn connect(address: SocketAddr, wanted: Ticket, zxid_seen: i64, within: Duration) -> io::Result<Option<Self>> {
        let handshake = Handshake {
            last_zxid_seen: zxid_seen,
            ..Handshake::resume(wanted)
        };
        let session = Self::begin(connect_within(address, within)?, &handshake, within)?;
        Ok((session.id() != 0 && session.ticket.timeout_ms > 0).then_some(session))
    }

    /// Sends the handshake and reads the response, which may be a refusal.
    fn begin(mut socket: TcpStream, handshake: &Handshake, within: Duration) -> io::Result<Self> {
        socket.write_all(&handshake.frame())?;
        let mut stream = BufReader::with_capacity(64 << 10, socket);
        let payload = next_frame(&mut stream)?;
        let mut reader = Reader::new(&payload);
        reader.int()?;
        let timeout_ms = reader.int()?;
        let id = reader.long()?;
        let password = reader.buffer()?.unwrap_or_default();
        let password = <[u8; 16]>::try_from(password).map_err(|_| bad("a password that is not of 16 bytes"))?;
        Ok(Self {
            stream,
            within,
            ticket: Ticket {
                id,
                password,
                timeout_ms,
            },
            read_only: reader.boolean().ok(),
            next_xid: 1,
            out: Vec::new(),
            pings: 0,
        })
    }

    /// Returns the session id.
    pub fn id(&self) -> i64 {
        self.ticket.id
    }

    /// Returns the socket, for bytes that are not a valid request. Reading from the socket bypasses the messages that
    /// the session has already buffered.
    pub fn socket(&self) -> &TcpStream {
        self.stream.get_ref()
    }

    /// Returns the data that the client needs to reconnect to this session.
    pub fn ticket(&self) -> Ticket {
        self.ticket
    }

    /// Queues a request for [`Session::flush`], and returns its xid.
    pub fn queue(&mut self, op: &Op) -> i32 {
        let xid = match op {
            Op::Auth { .. } => -4,
            Op::Ping => PING_XID,
            Op::SetWatches { .. } => -8,
            _ => self.next_xid,
        };
        self.next_xid += 1;
        self.out.extend(op.frame(xid));
        xid
    }

    /// Writes the queued requests.
    ///
    /// # Errors
    /// If the connection is lost.
    pub fn flush(&mut self) -> io::Result<()> {
        let bytes = std::mem::take(&mut self.out);
        self.stream.get_mut().write_all(&bytes)
    }

    /// Sends a request without waiting for its reply, and returns its xid.
    ///
    /// # Errors
    /// If the connection is lost.
    pub fn try_send(&mut self, op: &Op) -> io::Result<i32> {
        let xid = self.queue(op);
        self.flush()?;
        Ok(xid)
    }

    /// Returns the next message: a reply or, if watches are set, an event ([`Event::of`]).
    ///
    /// # Errors
    /// If the connection is lost, or if nothing arrives within this session's time limit (`WouldBlock` or `TimedOut`).
    pub fn receive(&mut self) -> io::Result<Reply> {
        loop {
            if let Some(reply) = self.next_message()? {
                return Ok(reply);
            }
        }
    }

    /// Reads one message. Returns `None` for the answer to a ping that the caller has not sent.
    fn next_message(&mut self) -> io::Result<Option<Reply>> {
        let payload = next_frame(&mut self.stream)?;
        let mut reader = Reader::new(&payload);
        let reply = Reply {
            xid: reader.int()?,
            zxid: reader.long()?,
            err: reader.int()?,
            body: reader.rest().to_vec(),
        };
        if reply.xid != PING_XID || self.pings == 0 {
            return Ok(Some(reply));
        }
        self.pings -= 1;
        Ok(None)
    }

    /// Like [`Session::receive`], but returns `None` if no message begins within `limit`. The session stays usable.
    ///
    /// # Errors
    /// Same as [`Session::receive`].
    pub fn receive_within(&mut self, limit: Duration) -> io::Result<Option<Reply>> {
        let begun = Instant::now();
        if self.stream.buffer().is_empty() {
            // A socket takes no time limit of zero.
            self.socket()
                .set_read_timeout(Some(limit.max(Duration::from_millis(1))))?;
            let peeked = self.socket().peek(&mut [0]);
            self.socket().set_read_timeout(Some(self.within))?;
            match peeked {
                Ok(_) => {}
                Err(error) if is_hang(&error) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
        match self.next_message()? {
            None => self.receive_within(limit.saturating_sub(begun.elapsed())),
            reply => Ok(reply),
        }
    }

    /// Waits for the reply to a request, sending pings in the meantime as client libraries do. The pings work around a
    /// bug in Java 3.8.0: a follower with only one client may hold back a `sync` or a write until another request
    /// arrives (ZOOKEEPER-4537).
    fn answer(&mut self) -> io::Result<Reply> {
        let pause = Duration::from_millis(u64::try_from(self.ticket.timeout_ms).unwrap_or(0) / 3).max(PAUSE_MIN);
        let asked = Instant::now();
        loop {
            let left = self.within.saturating_sub(asked.elapsed());
            match self.receive_within(left.min(pause))? {
                Some(reply) => return Ok(reply),
                None if left > pause => {
                    self.try_send(&Op::Ping)?;
                    self.pings += 1;
                }
                None => return Err(io::ErrorKind::WouldBlock.into()),
            }
        }
    }

    /// Sends one request and waits for its reply.
    ///
    /// # Errors
    /// If [`Session::receive`] fails, or the reply belongs to another request or cannot be decoded.
    pub fn call(&mut self, op: &Op) -> io::Result<(Reply, Answer)> {
        let xid = self.try_send(op)?;
        let reply = self.answer()?;
        if reply.xid != xid {
            return Err(bad(&format!("xid {} in place of {xid}", reply.xid)));
        }
        let answer = op.answer(&reply)?;
        Ok((reply, answer))
    }

    /// Like [`Session::call`], but also fails if the reply contains an error code.
    ///
    /// # Errors
    /// If [`Session::call`] fails, or the server returns an error.
    pub fn must(&mut self, op: &Op) -> io::Result<Answer> {
        let (reply, answer) = self.call(op)?;
        match (reply.err, answer.multi_failure()) {
            (code::OK, None) => Ok(answer),
            (err, None) => Err(bad(&format!("error {err} for {op:?}"))),
            (_, Some(err)) => Err(bad(&format!("error {err} in {op:?}"))),
        }
    }

    /// Sends many requests without waiting for each reply. Returns the replies in request order.
    ///
    /// # Errors
    /// Same as [`Session::call`].
    pub fn call_all(&mut self, ops: &[Op]) -> io::Result<Vec<(Reply, Answer)>> {
        // Number of requests to send before reading their replies. High enough to keep the server busy, but low enough
        // not to fill the socket buffers on either side.
        const AT_ONCE: usize = 64;
        let mut answers = Vec::with_capacity(ops.len());
        for chunk in ops.chunks(AT_ONCE) {
            let xids: Vec<i32> = chunk.iter().map(|op| self.queue(op)).collect();
            self.flush()?;
            for (op, xid) in chunk.iter().zip(xids) {
                let reply = self.answer()?;
                if reply.xid != xid {
                    return Err(bad(&format!("xid {} in place of {xid}", reply.xid)));
                }
                let answer = op.answer(&reply)?;
                answers.push((reply, answer));
            }
        }
        Ok(answers)
    }

    /// Closes the session.
    ///
    /// # Errors
    /// Same as [`Session::call`].
    pub fn close(mut self) -> io::Result<()> {
        self.must(&Op::Close).map(|_| ())
    }
}

fn next_frame(stream: &mut BufReader<TcpStream>) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = usize::try_from(i32::from_be_bytes(length)).map_err(|_| bad("a frame of negative length"))?;
    if length > FRAME_BYTES_MAX {
        return Err(bad(&format!("a frame of {length} bytes")));
    }
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload)?;
    Ok(payload)
}

/// Returns whether an error indicates a hung server rather than a closed connection.
pub fn is_hang(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

/// Returns whether an error indicates an invalid message from the server rather than a closed connection.
pub fn is_nonsense(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

/// Creates an error for an invalid message from the server.
fn bad(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::wire::Writer;
    use super::*;

    fn read_frame(socket: &mut TcpStream) -> Vec<u8> {
        let mut length = [0; 4];
        socket.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        socket.read_exact(&mut frame).unwrap();
        frame
    }

    fn xid_of(frame: &[u8]) -> i32 {
        i32::from_be_bytes(frame[..4].try_into().unwrap())
    }

    fn answer_to(xid: i32) -> Vec<u8> {
        let mut reply = Writer::default();
        reply.int(xid);
        reply.long(1);
        reply.int(code::OK);
        reply.finish()
    }

    #[test]
    fn waiting_call_sends_pings_and_skips_their_answers() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            read_frame(&mut socket);
            let mut granted = Writer::default();
            granted.int(0);
            granted.int(3000);
            granted.long(7);
            granted.buffer(Some(&[0; 16]));
            socket.write_all(&granted.finish()).unwrap();
            let asked = xid_of(&read_frame(&mut socket));
            // Simulate a server that holds back its reply until it receives another request.
            assert_eq!(xid_of(&read_frame(&mut socket)), PING_XID);
            socket.write_all(&answer_to(asked)).unwrap();
            socket.write_all(&answer_to(PING_XID)).unwrap();
            loop {
                let xid = xid_of(&read_frame(&mut socket));
                socket.write_all(&answer_to(xid)).unwrap();
                if xid != PING_XID {
                    return;
                }
            }
        });
        let mut session = Session::open(address, 3000).unwrap();
        let (reply, _) = session.call(&Op::Close).unwrap();
        assert_eq!(reply.xid, 1);
        // The ping's answer must not make the client wait for a further message.
        assert_eq!(session.receive_within(Duration::from_millis(200)).unwrap(), None);
        session.must(&Op::Close).unwrap();
        server.join().unwrap();
    }
}
