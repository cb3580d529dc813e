//! Finds room for a large reply. The reply is built first, and is taken back if it has to wait.

use zebu_node::{Mark, Reader, Replica};

use super::Turn;
use crate::connection::limits::UNSENT_BYTES_COUNTED_MIN;
use crate::connection::outbox::Queue;
use crate::connection::record::Direction;
use crate::connection::room::Ticket;
use crate::connection::transfer::Transfer;

impl Turn<'_> {
    /// Returns whether the reply that was appended after `mark` may stay, and otherwise takes it back. It has `bytes` in
    /// all, of which `copied` are not the tree's.
    #[inline]
    pub(super) fn keep_reply(&mut self, queue: &mut Queue, mark: &Mark, [bytes, copied]: [usize; 2]) -> bool {
        if bytes <= UNSENT_BYTES_COUNTED_MIN {
            return true;
        }
        let (outbox, limits) = (&self.conn.outbox, &self.shared.clients.limits);
        let needed = outbox.charge_reply(queue, limits, mark, copied);
        let fits = self.find_room(needed, true);
        if !fits {
            queue.rope.rollback(mark);
            outbox.count(queue, limits);
        }
        fits
    }

    /// Returns whether there is room for `bytes` of a reply, which are counted as unsent already. If there is none, the
    /// connection waits for it.
    pub(super) fn find_room(&mut self, bytes: usize, is_complete: bool) -> bool {
        if bytes <= UNSENT_BYTES_COUNTED_MIN {
            return true;
        }
        let ticket = self.reply_room.take().unwrap_or_else(|| self.ask(bytes, bytes));
        self.state.waits_for_room = !ticket.fill(bytes, is_complete);
        match is_complete && !self.state.waits_for_room {
            true => self.conn.outbox.hold(Some(ticket)),
            false => self.reply_room = Some(ticket),
        }
        !self.state.waits_for_room
    }

    /// Asks for the room for a multiRead before it is read, if others wait. A crowd would otherwise keep the threads busy
    /// for seconds with replies that are taken back.
    pub(super) fn batch_must_wait(&mut self, replica: &Replica, body: &[u8]) -> bool {
        if self.reply_room.is_some() || !self.shared.clients.limits.rooms.replies.has_waiters() {
            return false;
        }
        let reader = Reader {
            conn: self.conn,
            session: self.session,
            ids: &self.ids,
        };
        let bytes = replica.batched_value_bytes(&reader, body);
        if bytes > UNSENT_BYTES_COUNTED_MIN {
            let ticket = self.ask(bytes, 0);
            (self.state.waits_for_room, self.reply_room) = (!ticket.is_granted(), Some(ticket));
        }
        self.state.waits_for_room
    }

    fn ask(&self, bytes: usize, counted: usize) -> Box<Ticket> {
        // The end of the previous hold tells the client's pace.
        self.conn.outbox.hold(None);
        let (transfer, wish) = Transfer::begin(&self.conn.0, Direction::Reply, bytes, self.now);
        Box::new(self.shared.clients.limits.rooms.replies.ask(transfer, wish, counted))
    }
}
