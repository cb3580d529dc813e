//! A test client that speaks the wire protocol over a plain socket.

pub(crate) mod certificates;
pub(crate) mod ports;

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// Timeout for every wait. Exceeding it fails the test.
const PATIENCE: Duration = Duration::from_secs(20);

/// Operation codes.
pub(crate) mod op {
    pub(crate) const CREATE: i32 = 1;
    pub(crate) const EXISTS: i32 = 3;
    pub(crate) const GET_DATA: i32 = 4;
    pub(crate) const SET_DATA: i32 = 5;
    pub(crate) const GET_CHILDREN: i32 = 8;
    pub(crate) const MULTI_READ: i32 = 22;
    pub(crate) const SET_WATCHES: i32 = 101;
    pub(crate) const SYNC: i32 = 9;
    pub(crate) const PING: i32 = 11;
    pub(crate) const MULTI: i32 = 14;
    pub(crate) const RECONFIG: i32 = 16;
    pub(crate) const ADD_WATCH: i32 = 106;
    pub(crate) const WHO_AM_I: i32 = 107;
    pub(crate) const CLOSE_SESSION: i32 = -11;
}

/// A reply's header and body.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) xid: i32,
    pub(crate) zxid: i64,
    pub(crate) err: i32,
    pub(crate) body: Vec<u8>,
}

/// The fields of a connect request.
#[derive(Clone)]
pub(crate) struct Handshake {
    pub(crate) last_zxid_seen: i64,
    pub(crate) timeout_ms: i32,
    /// Session id to resume, or 0 for a new session.
    pub(crate) session: i64,
    pub(crate) password: Vec<u8>,
    pub(crate) may_be_read_only: bool,
}

impl Handshake {
    /// Creates a handshake that requests a new session.
    pub(crate) fn new(timeout_ms: i32) -> Self {
        Self {
            last_zxid_seen: 0,
            timeout_ms,
            session: 0,
            password: vec![0; 16],
            may_be_read_only: false,
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut request = Vec::new();
        request.extend(0i32.to_be_bytes());
        request.extend(self.last_zxid_seen.to_be_bytes());
        request.extend(self.timeout_ms.to_be_bytes());
        request.extend(self.session.to_be_bytes());
        request.extend(buffer(&self.password));
        request.push(u8::from(self.may_be_read_only));
        request
    }
}

/// A connection to a server, with its session.
pub(crate) struct Client {
    pub(crate) socket: TcpStream,
    /// Session id, or 0 if the server refused the session.
    pub(crate) session: i64,
    pub(crate) password: Vec<u8>,
    /// The timeout granted by the server.
    pub(crate) timeout_ms: i32,
    pub(crate) is_read_only: bool,
    xid: i32,
}

/// Opens a connection without sending anything.
pub(crate) fn connect(address: SocketAddr) -> TcpStream {
    try_connect(address).unwrap()
}

/// Like [`connect`], but returns an error if the server is not running.
fn try_connect(address: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// Sends a four-letter word and reads the complete reply.
pub(crate) fn word(address: SocketAddr, word: &[u8]) -> String {
    let mut socket = connect(address);
    socket.write_all(word).unwrap();
    read_all(&mut socket)
}

/// Like [`word`], but shuts down the write half of the socket immediately, as netcat does.
pub(crate) fn half_closed_word(address: SocketAddr, word: &[u8]) -> String {
    let mut socket = connect(address);
    socket.write_all(word).unwrap();
    socket.shutdown(Shutdown::Write).unwrap();
    read_all(&mut socket)
}

pub(crate) fn read_all(socket: &mut TcpStream) -> String {
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

/// Polls a condition until it is true. Panics if the `PATIENCE` timeout expires first. `what` describes the condition
/// in the panic message.
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::yield_now();
    }
}

impl Client {
    /// Creates a new session.
    pub(crate) fn new(address: SocketAddr, timeout_ms: i32) -> Self {
        Self::with_session(address, timeout_ms, 0, &[0; 16]).expect("the server closed the connection")
    }

    /// Creates a new session. Returns `None` if the server is not running or refuses clients.
    pub(crate) fn try_new(address: SocketAddr, timeout_ms: i32) -> Option<Self> {
        Self::shake_hands_on(try_connect(address).ok()?, &Handshake::new(timeout_ms))
    }

    /// Resumes a session, or creates one if `session` is 0. Returns `None` if the server closes the connection.
    pub(crate) fn with_session(address: SocketAddr, timeout_ms: i32, session: i64, password: &[u8]) -> Option<Self> {
        let handshake = Handshake {
            session,
            password: password.to_vec(),
            ..Handshake::new(timeout_ms)
        };
        Self::shake_hands(address, &handshake)
    }

    /// Connects with this handshake. Returns `None` if the server closes the connection.
    pub(crate) fn shake_hands(address: SocketAddr, handshake: &Handshake) -> Option<Self> {
        Self::shake_hands_on(connect(address), handshake)
    }

    fn shake_hands_on(socket: TcpStream, handshake: &Handshake) -> Option<Self> {
        let mut client = Self {
            socket,
            session: 0,
            password: Vec::new(),
            timeout_ms: 0,
            is_read_only: false,
            xid: 0,
        };
        client.socket.write_all(&buffer(&handshake.encode())).ok()?;
        let response = client.frame()?;
        client.timeout_ms = i32::from_be_bytes(response[4..8].try_into().unwrap());
        client.session = i64::from_be_bytes(response[8..16].try_into().unwrap());
        client.password = response[20..36].to_vec();
        client.is_read_only = response[36] == 1;
        Some(client)
    }

    /// Resumes the session on a new connection to the same or another server. As in most clients, the xids carry on
    /// from the previous connection.
    pub(crate) fn renew(&self, address: SocketAddr) -> Option<Self> {
        let mut renewed = Self::with_session(address, self.timeout_ms, self.session, &self.password)?;
        renewed.xid = self.xid + 1000;
        Some(renewed)
    }

    /// Returns the next frame, or `None` if the server has closed the connection.
    pub(crate) fn frame(&mut self) -> Option<Vec<u8>> {
        let mut len = [0; 4];
        let mut read = |bytes: &mut [u8]| match self.socket.read_exact(bytes) {
            Ok(()) => true,
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => false,
            Err(error) => panic!("{error}"),
        };
        if !read(&mut len) {
            return None;
        }
        let mut frame = vec![0; u32::from_be_bytes(len) as usize];
        read(&mut frame).then_some(frame)
    }

    /// Sends a request and returns its xid.
    pub(crate) fn send(&mut self, op: i32, body: &[u8]) -> i32 {
        self.send_together(&[(op, body)])[0]
    }

    /// Sends a request. Returns an error if the server has closed the connection.
    pub(crate) fn try_send(&mut self, op: i32, body: &[u8]) -> std::io::Result<()> {
        self.xid += 1;
        let frame = [&self.xid.to_be_bytes()[..], &op.to_be_bytes(), body].concat();
        self.socket.write_all(&buffer(&frame))
    }

    /// Sends requests in a single write and returns their xids.
    pub(crate) fn send_together(&mut self, requests: &[(i32, &[u8])]) -> Vec<i32> {
        let mut bytes = Vec::new();
        let mut xids = Vec::new();
        for (op, body) in requests {
            self.xid += 1;
            let xid = if *op == op::PING { -2 } else { self.xid };
            let frame = [&xid.to_be_bytes()[..], &op.to_be_bytes(), body].concat();
            bytes.extend(u32::try_from(frame.len()).unwrap().to_be_bytes());
            bytes.extend(frame);
            xids.push(xid);
        }
        self.socket.write_all(&bytes).unwrap();
        xids
    }

    /// Returns the next reply, skipping events. Returns `None` if the server has closed the connection.
    pub(crate) fn reply(&mut self) -> Option<Reply> {
        loop {
            let frame = self.frame()?;
            let reply = Reply {
                xid: i32::from_be_bytes(frame[..4].try_into().unwrap()),
                zxid: i64::from_be_bytes(frame[4..12].try_into().unwrap()),
                err: i32::from_be_bytes(frame[12..16].try_into().unwrap()),
                body: frame[16..].to_vec(),
            };
            if reply.xid != -1 {
                return Some(reply);
            }
        }
    }

    /// Sends a request and waits for its reply.
    pub(crate) fn call(&mut self, op: i32, body: &[u8]) -> Reply {
        let xid = self.send(op, body);
        let reply = self.reply().expect("the server closed the connection");
        assert_eq!(reply.xid, xid);
        reply
    }

    /// Creates a node, which must succeed.
    pub(crate) fn create(&mut self, path: &str, data: &[u8], flags: i32) {
        let reply = self.call(op::CREATE, &create(path, data, flags));
        assert_eq!(reply.err, 0, "create {path}");
    }
}

/// Encodes a string in jute format.
pub(crate) fn string(text: &str) -> Vec<u8> {
    buffer(text.as_bytes())
}

/// Encodes a buffer in jute format.
pub(crate) fn buffer(bytes: &[u8]) -> Vec<u8> {
    let mut out = i32::try_from(bytes.len()).unwrap().to_be_bytes().to_vec();
    out.extend(bytes);
    out
}

/// Returns the body of a create request with an ACL that grants everyone all permissions.
pub(crate) fn create(path: &str, data: &[u8], flags: i32) -> Vec<u8> {
    let mut body = string(path);
    body.extend(buffer(data));
    body.extend(1i32.to_be_bytes());
    body.extend(31i32.to_be_bytes());
    body.extend(string("world"));
    body.extend(string("anyone"));
    body.extend(flags.to_be_bytes());
    body
}

/// Returns the body of a read request that sets a watch.
pub(crate) fn watch(path: &str) -> Vec<u8> {
    let mut body = string(path);
    body.push(1);
    body
}

/// Returns the body of a setData request that matches any node version.
pub(crate) fn set_data(path: &str, data: &[u8]) -> Vec<u8> {
    let mut body = string(path);
    body.extend(buffer(data));
    body.extend((-1i32).to_be_bytes());
    body
}

/// Returns the body of a read request that sets no watch.
pub(crate) fn path(path: &str) -> Vec<u8> {
    let mut body = string(path);
    body.push(0);
    body
}
