//! A client's large request or reply, as the [`Room`](super::room::Room) for it sees it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use zebu_node::{Advance, Close, Pace, Wish};
use zebu_proto::Millis;

use super::conn::Conn;
use super::record::Direction;
use super::room::Party;

const LOG_TARGET: &str = "zebu_server::sweeper";

pub(crate) struct Transfer {
    /// The connection owns the ticket, and so this value.
    conn: Weak<Conn>,
    direction: Direction,
}

impl Transfer {
    pub(crate) fn new(conn: &Arc<Conn>, direction: Direction) -> Self {
        let conn = Arc::downgrade(conn);
        Self { conn, direction }
    }

    /// Returns a transfer of `bytes` that begins now, and what it asks of its room.
    pub(crate) fn begin(conn: &Arc<Conn>, direction: Direction, bytes: usize, now: Millis) -> (Self, Wish) {
        let wish = Wish {
            bytes,
            pace: conn.record.pace(direction),
            arrived: conn.record.waiting_since().unwrap_or(now),
            moved: moved(conn, direction),
            can_be_probed: false,
        };
        (Self::new(conn, direction), wish)
    }
}

/// A request stays in its room while earlier replies are unsent, so reading those is progress too.
fn moved(conn: &Conn, direction: Direction) -> u64 {
    match direction {
        Direction::Request => conn.outbox.written() + conn.arrivals.read_bytes(),
        Direction::Reply => conn.outbox.written(),
    }
}

impl Party for Transfer {
    fn advance(&self) -> Advance {
        let Some(conn) = self.conn.upgrade() else {
            return Advance::default();
        };
        let (moved, unsent) = (moved(&conn, self.direction), conn.outbox.replies_len());
        let reads_nothing = conn.is_choked.load(Ordering::Acquire) && conn.outbox.is_blocked();
        let load = |bytes: &AtomicUsize| bytes.load(Ordering::Relaxed);
        let (filled, left, is_held_up) = match self.direction {
            Direction::Reply => (conn.reply_bytes(), unsent, false),
            Direction::Request if reads_nothing => (0, unsent, false),
            Direction::Request => (0, load(&conn.missing), conn.is_unread.load(Ordering::Relaxed)),
        };
        Advance {
            filled,
            left,
            moved,
            is_held_up,
        }
    }

    fn moved(&self) -> u64 {
        self.conn.upgrade().map_or(0, |conn| moved(&conn, self.direction))
    }

    fn wake(&self) {
        self.conn.upgrade().inspect(|conn| conn.wake.notify_one());
    }

    fn close(&self) {
        let Some(conn) = self.conn.upgrade() else { return };
        conn.close(Close::Now);
        let Some(session) = conn.session_handle() else { return };
        session.mark_as_slow();
        let (peer, session) = (conn.peer, session.id());
        match self.direction {
            Direction::Request => {
                tracing::warn!(target: LOG_TARGET, %peer, %session, "connection closed: the client is slow to send a large request, and a faster client needs that memory; raise the memory limit if both must be served");
            }
            Direction::Reply => {
                tracing::warn!(target: LOG_TARGET, %peer, %session, "connection closed: the client is slow to read its replies, and a faster client needs that memory; raise the memory limit if both must be served");
            }
        }
    }

    fn arrived_bytes(&self) -> usize {
        let unread = |conn: &Conn| usize::try_from(conn.outbox.unread_bytes()).unwrap_or(usize::MAX);
        (self.conn.upgrade()).map_or(0, |conn| conn.buffered.load(Ordering::Relaxed) + unread(&conn))
    }

    fn note_pace(&self, pace: Pace) {
        self.conn
            .upgrade()
            .inspect(|conn| conn.record.note_pace(self.direction, pace));
    }
}
