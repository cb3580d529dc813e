//! The requests of a connection whose server has no leader.

use std::sync::atomic::Ordering;

use zebu_node::{Replica, SessionHandle};
use zebu_proto::OpCode;
use zebu_proto::client::RequestFrame;

use super::{Flow, Handled};
use crate::connection::conn::ConnHandle;
use crate::state::gate;
use crate::state::shared::Shared;

/// Answers pings for as long as a Java server would. Any other request waits, with all that follows it, until the node
/// thread wakes or closes the connection.
pub(super) fn answer_pings(shared: &Shared, conn: &ConnHandle, session: &SessionHandle, bytes: &[u8]) -> Handled {
    let (now, limits) = (shared.clock.mono(), &shared.clients.limits);
    let is_idle = conn.in_flight.load(Ordering::Acquire) == 0 && conn.closing().is_none();
    let is_admitted = !gate::lacks_required_id(&shared.config, &zebu_node::Connection::ids(conn));
    if !is_idle || !is_admitted || !shared.replica.read().leases().cover_held_ping(session, now) {
        return (0, Flow::Wait);
    }
    let mut used = 0;
    while limits.may_answer(conn.outbox.len()) {
        match RequestFrame::first(&bytes[used..], shared.clients.frame_bytes_max) {
            Ok(Some(frame)) if frame.op == OpCode::Ping.code() => {
                session.touch(now);
                let reply = |rope: &mut _| Replica::answer_held_ping(frame.xid, rope);
                conn.outbox.push(&mut conn.outbox.lock(), limits, reply);
                used += frame.whole.len();
            }
            Ok(None) if used == bytes.len() => return (used, Flow::Read),
            _ => break,
        }
    }
    (used, Flow::Wait)
}
