//! The interface between the node and client connections.

use alloc::sync::Arc;

use zebu_proto::client::ConnectResponse;
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{Id, Millis, SessionId, Xid, Zxid};
use zebu_tree::Outcome;

use crate::output::Rope;
use crate::session::SessionHandle;

/// Identifies a connection. Not reused while the server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

/// A handle of a client connection.
pub trait Connection: Clone {
    /// Returns the connection's id.
    fn id(&self) -> ConnId;

    /// Returns the identities under which the client has authenticated so far.
    fn ids(&self) -> Arc<[Id]>;

    /// Returns the session of the connection; [`SessionId::NONE`] until the handshake is complete.
    fn session(&self) -> SessionId;
}

/// When to close a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Close {
    /// Close after the output sent so far has been written.
    AfterOutput,
    /// Close immediately. Output sent afterwards does not reach the client.
    Now,
}

/// Details of a reply, for the connection's statistics.
#[derive(Clone, Copy, Debug)]
pub struct Answered {
    /// Opcode, as the client sent it.
    pub op: i32,
    /// Whether the whole request was refused or could not be decoded. `false` for a multi in which only some operations
    /// were refused, and for a read that returns an error.
    pub is_refused: bool,
    /// The client's number for the request.
    pub xid: Xid,
    /// The zxid in the reply.
    pub zxid: Zxid,
    /// When the request was read from the socket.
    pub received: Millis,
    /// When the node began to handle the request.
    pub taken: Millis,
    /// Length of the request's frame.
    pub bytes: usize,
}

/// Receives the node's output for client connections, and its reports about requests and sessions.
pub trait Outputs<C> {
    /// Appends output to be sent on a connection.
    fn send(&mut self, conn: &C, encode: impl FnOnce(&mut Rope));

    /// Reports that a request passed to [`Node::requests`](crate::Node::requests) is complete. Its reply, if there is
    /// one, has already been appended.
    fn answered(&mut self, conn: &C, answered: Answered);

    /// Like [`Outputs::answered`], for a write that has created the transaction `txn`.
    fn answered_write(&mut self, conn: &C, answered: Answered, txn: &Txn) {
        let _ = txn;
        self.answered(conn, answered);
    }

    /// Reports that a write passed to [`Node::requests`](crate::Node::requests) has been applied, although its
    /// connection had already closed. The memory of its request frame (`bytes` bytes) has been freed.
    fn abandoned(&mut self, bytes: usize);

    /// Reports that the session of a connection still has writes from earlier connections in flight. Until
    /// [`Outputs::caught_up`] is called, the driver must pass all requests of this connection to the node, so that its
    /// reads wait for these writes. Called right before [`Outputs::established`].
    fn begin_catch_up(&mut self, conn: &C) {
        let _ = conn;
    }

    /// Reports that the writes announced by [`Outputs::begin_catch_up`] have taken effect.
    fn caught_up(&mut self, conn: &C) {
        let _ = conn;
    }

    /// Reports a successful handshake. The driver then sends `response` and reads further requests from the connection.
    fn established(&mut self, conn: &C, session: &Arc<SessionHandle>, response: &ConnectResponse);

    /// Closes the connection.
    fn close(&mut self, conn: &C, close: Close);

    /// Reports a transaction that has just been applied, before the client gets its reply. Transactions that a server
    /// applies while it has no leader are not reported, because they may not be committed.
    fn applied(&mut self, record: &TxnRecord, outcome: &Outcome) {
        let _ = (record, outcome);
    }

    /// Reports an ephemeral node that was deleted because its session has ended. Only a leader or a standalone server
    /// reports these nodes, so an ensemble reports each deletion once.
    fn ephemeral_deleted(&mut self, session: SessionId, path: &str) {
        let _ = (session, path);
    }
}
