//! The first frame of a connection.

use super::Ticket;
use super::wire::Writer;

/// A connect request.
#[derive(Clone, Debug)]
pub struct Handshake {
    /// Last zxid that the client has seen.
    pub last_zxid_seen: i64,
    /// Requested session timeout.
    pub timeout_ms: i32,
    /// Session id to resume, or 0 for a new session.
    pub session: i64,
    /// The session password. A correct one has 16 bytes.
    pub password: Vec<u8>,
    /// Whether the client accepts a read-only server.
    pub may_be_read_only: bool,
}

impl Handshake {
    /// Length of the server's response, including its length prefix.
    pub const RESPONSE_BYTES: usize = 4 + 37;

    /// Requests a new session.
    pub fn new(timeout_ms: i32) -> Self {
        Self::resume(Ticket {
            id: 0,
            password: [0; 16],
            timeout_ms,
        })
    }

    /// Requests an existing session.
    pub fn resume(ticket: Ticket) -> Self {
        Self {
            last_zxid_seen: 0,
            timeout_ms: ticket.timeout_ms,
            session: ticket.id,
            password: ticket.password.to_vec(),
            may_be_read_only: false,
        }
    }

    /// Returns the request as it is sent, including its length prefix.
    pub fn frame(&self) -> Vec<u8> {
        let mut frame = Writer::default();
        frame.int(0);
        frame.long(self.last_zxid_seen);
        frame.int(self.timeout_ms);
        frame.long(self.session);
        frame.buffer(Some(&self.password));
        frame.boolean(self.may_be_read_only);
        frame.finish()
    }
}
