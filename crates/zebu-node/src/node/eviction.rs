//! The steps by which a session ends for an operator. In an ensemble, `zebu-member` decides when each is safe.

use zebu_proto::{Millis, SessionId, Xid};

use super::{Duty, Node};
use crate::connection::{Close, Connection, Outputs as _};
use crate::host::Host;

/// The answer to an operator who wants a session ended. The request is repeated until the session is unknown, because the
/// next leader knows nothing of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndAnswer {
    /// This server has no such session. If it has had one, the end is committed.
    Unknown,
    /// The session was found, and its end is asked for.
    Ending {
        /// The session's timeout, as far as this server knows.
        timeout_ms: u64,
    },
    /// No leader takes requests now.
    NoLeader,
    /// The leader, or the follower from which this observer learns, is a Java server.
    JavaLeader,
    /// Such a server may have the client.
    OutOfReach,
}

impl<C: Connection> Node<C> {
    /// Returns the connection that a session has to this server.
    #[must_use]
    pub fn connection_of(&self, session: SessionId) -> Option<&C> {
        self.common.clients.of_session(session).map(|(_, client)| &client.conn)
    }

    /// Returns [`EndAnswer::Ending`] for a global or local session that this server knows.
    #[must_use]
    pub fn look_up(&self, session: SessionId) -> EndAnswer {
        let timeout_ms = self.common.clients.handle(session).map(|handle| handle.timeout_ms());
        timeout_ms.map_or(EndAnswer::Unknown, |timeout_ms| EndAnswer::Ending { timeout_ms })
    }

    /// Makes this leader neither renew nor resume a session, so that it expires unless it is ended sooner. Returns until when
    /// earlier leaders may have leased it, or `None` if it is ending already.
    pub fn evict(&mut self, session: SessionId) -> Option<Millis> {
        let sessions = &mut self.common.clients.sessions;
        (sessions.is_live(session) && !sessions.is_evicted(session)).then(|| sessions.evict(session))
    }

    /// Closes a session's connection to this server, even during its handshake, and ends its lease.
    pub fn stop_serving(&mut self, host: &mut impl Host<Conn = C>, session: SessionId) {
        self.session_is_ending(session);
        host.read(|_, outputs| self.common.clients.handshakes.cancel(session, outputs));
        if let Some(conn) = self.connection_of(session).cloned() {
            self.common.keep_right_to_close(conn.id());
            host.read(|_, outputs| outputs.close(&conn, Close::Now));
            host.abandoned(self.disconnected(conn.id()));
            host.forget_watches(conn.id());
        }
        if let Some(handle) = self.sessions().handle(session) {
            handle.revoke_lease();
        }
    }

    /// Ends a session that no other server serves. Only a leader or a standalone server can end a global one.
    pub fn end_session(&mut self, host: &mut impl Host<Conn = C>, session: SessionId) {
        self.stop_serving(host, session);
        let now = host.now();
        host.read(|replica, outputs| match &mut self.duty {
            _ if self.common.clients.local.handle(session).is_some() => self.session_closed(session, None, outputs),
            Duty::Deciding(deciding) if self.common.clients.sessions.is_live(session) => {
                deciding.close_session(&mut self.common, replica, session, Xid(0), None, now);
            }
            _ => {}
        });
    }
}
