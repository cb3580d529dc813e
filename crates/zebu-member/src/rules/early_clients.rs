//! Holds connections that arrive during an election open until the election ends.
//!
//! Healthy servers elect a leader within milliseconds, so waiting is faster for the client than reconnecting. Java
//! servers close such connections instead. The client then fails on every server, pauses for a second, and may lose
//! more time by retrying on an unresponsive server.

use alloc::collections::BTreeMap;

use zebu_node::{ConnId, Connection, PendingConnect};
use zebu_proto::Millis;

/// How long clients are kept waiting after the server loses its leader. If there is still no leader by then, the server
/// disconnects them so that they try other servers.
const WAIT_MS_MAX: u64 = 1000;

/// Clients that connected while there was no leader. They wait until a leader is found, and are disconnected if that
/// takes too long.
pub(crate) struct EarlyClients<C> {
    waiting: BTreeMap<ConnId, (C, PendingConnect)>,
    until: Millis,
}

impl<C: Connection> EarlyClients<C> {
    /// Creates an empty list of waiting clients. The waiting period starts at `now`.
    pub(crate) const fn new(now: Millis) -> Self {
        Self {
            waiting: BTreeMap::new(),
            until: now.plus(WAIT_MS_MAX),
        }
    }

    /// Called when the server loses its leader. For the next `WAIT_MS_MAX` milliseconds, new clients may wait for the
    /// election to finish instead of being disconnected.
    pub(crate) const fn leader_lost(&mut self, now: Millis) {
        self.until = now.plus(WAIT_MS_MAX);
    }

    /// Returns the end of the waiting period.
    pub(crate) const fn until(&self) -> Millis {
        self.until
    }

    /// Returns the time at which the waiting clients must be disconnected. `None` if no client is waiting.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        (!self.waiting.is_empty()).then_some(self.until)
    }

    /// Adds a client to the waiting list. Returns `false`, without adding the client, if the waiting period is over.
    pub(crate) fn add(&mut self, conn: &C, request: &PendingConnect, now: Millis) -> bool {
        let may_wait = now < self.until;
        if may_wait {
            self.waiting.insert(conn.id(), (conn.clone(), request.clone()));
        }
        may_wait
    }

    /// Removes a closed connection, if it is in the list.
    pub(crate) fn remove(&mut self, conn: ConnId) {
        self.waiting.remove(&conn);
    }

    /// Removes and returns the waiting clients, in the order in which they connected.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = (C, PendingConnect)> + use<C> {
        core::mem::take(&mut self.waiting).into_values()
    }
}
