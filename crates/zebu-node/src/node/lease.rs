//! Ends connections before their sessions can expire on other servers.

use alloc::vec::Vec;

use zebu_proto::Millis;

use super::Node;
use crate::connection::{Close, ConnId, Connection, Outputs};
use crate::read::Replica;

impl<C: Connection> Node<C> {
    /// Closes the connections whose lease has ended ([`Replica::has_lease`]), and returns them.
    pub fn close_lapsed(&self, replica: &Replica, now: Millis, outputs: &mut impl Outputs<C>) -> Vec<ConnId> {
        let clients = &self.common.clients;
        let mut lapsed = Vec::new();
        for conn in clients.all().map(|client| &client.conn) {
            let session = conn.session();
            let handle = clients
                .sessions
                .handle(session)
                .or_else(|| clients.local.handle(session));
            if handle.is_some_and(|handle| !replica.has_lease(handle.timeout_ms(), now)) {
                outputs.close(conn, Close::Now);
                lapsed.push(conn.id());
            }
        }
        lapsed
    }

    /// Returns whether any client is connected.
    #[must_use]
    pub fn has_connections(&self) -> bool {
        self.common.clients.all().next().is_some()
    }
}
