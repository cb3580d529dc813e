//! The thread that closes clients' connections at the deadlines that the member has published.
//!
//! The holder of a lock counts on being disconnected before its session can expire. The node thread may be waiting for a disk
//! then, and a connection's own thread for the tree's lock. So this thread needs neither, and writes no log line.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use zebu_node::{Close, Deadlines, Loss};
use zebu_proto::Millis;

use crate::connection::conn::Conn;
use crate::state::events::NodeEvent;
use crate::state::links::events::PeerEvent;
use crate::state::shared::Shared;
use crate::state::thread::guarded;

/// Shortest time between two looks at all connections, which take some milliseconds if there are 100,000.
const PAUSE_MS_MIN: u64 = 10;

/// Dropping this value ends the thread.
pub(super) struct Watchdog(Option<(Sender<()>, JoinHandle<()>)>);

impl Watchdog {
    /// Starts the thread. It reads the deadlines at least every `interval_ms`.
    pub(super) fn start(shared: &Arc<Shared>, interval_ms: u64) -> io::Result<Self> {
        let (running, stopped) = channel();
        let own = shared.clone();
        let thread = guarded(shared, "zebu-watchdog", move || {
            let mut pause_ms = interval_ms;
            while stopped.recv_timeout(Duration::from_millis(pause_ms)) == Err(RecvTimeoutError::Timeout) {
                let next = close_overdue(&own, own.clock.mono());
                let left_ms = next.map_or(u64::MAX, |next| next.since(own.clock.mono()));
                pause_ms = left_ms.max(PAUSE_MS_MIN).min(interval_ms);
            }
        })?;
        Ok(Self(Some((running, thread))))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.0.take() {
            drop(running);
            // The thread has reported its own panic.
            let _ = thread.join();
        }
    }
}

/// Closes the connections whose deadlines have passed. Returns when the next one may be due.
fn close_overdue(shared: &Shared, now: Millis) -> Option<Millis> {
    let deadlines = &shared.replica.deadlines;
    let earliest = deadlines.earliest()?;
    if earliest > now {
        return Some(earliest);
    }
    let (mut next, mut overdue) = (None, Vec::new());
    for conn in shared.clients.conns.lock().values() {
        match deadline_of(conn, deadlines) {
            Some((at, why)) if at <= now => overdue.push((conn.clone(), why)),
            Some((at, _)) => next = Some(at.min(next.unwrap_or(at))),
            None => {}
        }
    }
    if !overdue.is_empty() {
        // The member must hear of the reasons before it hears that the connections have ended.
        let lost = overdue.iter().map(|(conn, why)| (conn.id, *why)).collect();
        shared.queue.push(NodeEvent::Peer(PeerEvent::Overdue(lost)));
    }
    for (conn, _) in overdue {
        conn.close(Close::Now);
        conn.outbox.hang_up();
    }
    next
}

fn deadline_of(conn: &Conn, deadlines: &Deadlines) -> Option<(Millis, Loss)> {
    if conn.outbox.has_hung_up() {
        return None;
    }
    match conn.session_handle() {
        Some(session) => deadlines.of_session(session),
        None => conn
            .awaits_session_until()
            .and(deadlines.of_handshake())
            .map(|at| (at, Loss::Handshake)),
    }
}
