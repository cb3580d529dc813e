//! Answers reads on the connection's own thread, directly from the tree.

use std::sync::atomic::Ordering;

use parking_lot::{MutexGuard, RwLockReadGuard};
use zebu_node::{After, Close, Listed, Reader, Replica, Rope, WatchesResumed, may_copy_much};
use zebu_proto::OpCode;
use zebu_proto::client::RequestFrame;

use super::tally::Tally;
use super::{Flow, Handled, Turn, op_has, oversized};
use crate::connection::outbox::Queue;
use crate::telemetry::oversized::excess_of_reply;

const LOG_TARGET: &str = "zebu_server::requests";

/// Maximum number of requests that a connection answers before it releases its read lock on the tree. The limit keeps
/// writers from waiting long.
const READS_PER_LOCK: usize = 256;

/// A connection releases its read lock on the tree after copying this many bytes into replies. The limit keeps writers
/// from waiting long.
const BYTES_PER_LOCK: usize = 256 << 10;

/// Locks on the tree and on the connection's output queue. Replies that are queued while both locks are held reflect
/// the same state of the tree, and stay in order.
pub(super) struct Held<'a> {
    pub(super) replica: RwLockReadGuard<'a, Replica>,
    pub(super) queue: MutexGuard<'a, Queue>,
}

/// How a reply was made.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manner {
    /// Under one hold of the lock.
    AtOnce,
    /// A list of many names, which all its readers build together.
    LongList,
    /// A multiRead or one of Keeper's lists, which may take several holds.
    InPortions,
}

impl<'a> Turn<'a> {
    /// Answers consecutive read requests on the connection's own thread, directly from the tree. `bytes` holds the
    /// unhandled requests, and `frame` is the first of them, already parsed.
    pub(super) fn answer<'b>(&mut self, mut frame: RequestFrame<'b>, bytes: &'b [u8]) -> Handled {
        let mut held = match self.lock_for_answers() {
            Ok(held) => held,
            Err(flow) => return (0, flow),
        };
        let limits = &self.shared.clients.limits;
        let mut used = 0;
        let mut copied_total = 0;
        let mut tally = Tally::new(&self.shared.stats);
        let mut flow = Flow::Read;
        let mut yields = false;
        let mut is_unfinished = false;
        let mut long_reply = None;
        loop {
            let Held { replica, queue } = &mut held;
            let before = queue.rope.len();
            let copied_before = queue.rope.copied();
            let mark = queue.rope.mark();
            let mut resumed = WatchesResumed::default();
            let Some((manner, after)) = self.append_reply(replica, &frame, &mut resumed, &mut queue.rope) else {
                tally.add_events(resumed);
                is_unfinished = true;
                break;
            };
            let (added, copied) = (queue.rope.len() - before, queue.rope.copied() - copied_before);
            if !self.keep_reply(queue, &mark, [added, copied]) {
                // Retry the read once there is enough memory for the reply. If the read has set a watch that fires
                // meanwhile, the client ignores the event, and the retry sets the watch again.
                break;
            }
            used += frame.whole.len();
            copied_total += copied;
            tally.add_events(resumed);
            let reply_bytes = added.saturating_sub(resumed.event_bytes);
            tally.add_reply(&frame, reply_bytes);
            // Counting decodes the whole request, which would hold the lock for too long.
            if manner != Manner::InPortions || frame.bytes() <= self.shared.clients.frame_bytes_max {
                self.count_for_busiest(&frame);
            }
            if after == After::Close {
                flow = Flow::Wait;
                break;
            }
            let frame_bytes = reply_bytes.saturating_sub(4);
            if let Some((excess, limit)) = excess_of_reply(frame_bytes, self.shared.clients.frame_bytes_max)
                && !self.conn.is_keeper_client()
            {
                let path = oversized::path_of_long_reply(replica.tree(), &frame);
                long_reply = Some((excess, path, [frame_bytes, limit]));
                yields = true;
                break;
            }
            if op_has(frame.op, OpCode::is_costly) || manner != Manner::AtOnce {
                yields = true;
                break;
            }
            let may_hold_lock = tally.answers() < READS_PER_LOCK && copied_total < BYTES_PER_LOCK;
            match self.next(&bytes[used..]) {
                Some(next) if may_hold_lock && self.may_answer_too(&next, queue) => frame = next,
                _ => break,
            }
        }
        self.conn.outbox.count(&mut held.queue, limits);
        let zxid = held.replica.tree().last_zxid();
        tally.report_to_connection(&mut held.queue, zxid, self.now);
        let keeper_hint = held.replica.take_keeper_hint().then(|| held.replica.has_stored_flags());
        drop(held);
        match keeper_hint {
            Some(true) => warn_of_stored_flags(),
            Some(false) => mention_keeper(),
            None => {}
        }
        if self.conn.has_refused_reply.load(Ordering::Relaxed) {
            self.log_refused_reply();
        }
        if let Some((excess, path, sizes)) = long_reply {
            self.report_oversized(excess, frame.op, path, sizes);
        }
        tally.report_to_server(self.shared.clock.ns().saturating_sub(self.now_ns));
        self.received += tally.answers() as u64;
        if flow == Flow::Wait {
            self.conn.close(Close::AfterOutput);
        }
        if self.state.waits_for_room {
            flow = Flow::Wait;
        }
        if yields || is_unfinished {
            // Pause this connection, so that writers can lock the tree and other connections on this thread can run.
            self.conn.is_choked.store(true, Ordering::Release);
            flow = Flow::Wait;
        }
        if is_unfinished && !self.shared.queue.is_reader_asleep() {
            // Yield, in case the node thread is waiting for this CPU. This thread never blocks during a long request,
            // so the node thread would otherwise have to wait for the kernel's next timer tick, often 4 ms away.
            std::thread::yield_now();
        }
        (used, flow)
    }

    #[cold]
    fn log_refused_reply(&self) {
        self.conn.has_refused_reply.store(false, Ordering::Relaxed);
        tracing::warn!(target: LOG_TARGET, peer = %self.conn.peer, session = %self.session, "read refused with BadArguments: its reply would copy too much, which is usually more than 16 MiB; read fewer znodes at a time, or see too-large.md");
    }

    /// Takes the locks for replies from this thread, or returns what the connection must do if it may not be answered now.
    #[inline]
    pub(super) fn lock_for_answers(&self) -> Result<Held<'a>, Flow> {
        let held = Held {
            replica: self.shared.replica.read(),
            queue: self.conn.outbox.lock(),
        };
        // A connection that was closed during an election has lost its watches, and must not be used afterwards.
        if self.conn.closing() == Some(Close::Now) {
            return Err(Flow::Closed);
        }
        if !held.replica.is_serving() && !held.replica.answers_held_reads(self.now) {
            return Err(Flow::Wait);
        }
        // The watchdog closes such connections too, but it may not have run yet after a pause.
        if !held.replica.leases().cover(self.handle, self.now) {
            drop(held);
            tracing::info!(target: LOG_TARGET, peer = %self.conn.peer, session = %self.session, "connection closed: its session could soon expire elsewhere, because no leader with a quorum has confirmed it");
            return Err(Flow::Closed);
        }
        Ok(held)
    }

    /// Appends the reply to a read, and stores in `resumed` the events that come before it. Returns `None` if the read
    /// needs another hold of the lock.
    #[inline]
    fn append_reply(
        &mut self,
        replica: &Replica,
        frame: &RequestFrame<'_>,
        resumed: &mut WatchesResumed,
        out: &mut Rope,
    ) -> Option<(Manner, After)> {
        if frame.op == OpCode::MultiRead.code() && self.batch_must_wait(replica, frame.body) {
            return None;
        }
        let (watches, RequestFrame { xid, op, body, .. }) = (&self.shared.watches, *frame);
        let reader = Reader {
            conn: self.conn,
            session: self.session,
            ids: &self.ids,
        };
        let is_new_multi_read = op == OpCode::MultiRead.code() && self.state.own_read.is_none();
        if is_new_multi_read && self.refuse_multi_read(replica, &reader, frame, out) {
            return Some((Manner::AtOnce, After::Open));
        }
        if op_has(op, OpCode::has_listing)
            && let Some(listed) = self.read_names(replica, &reader, frame, out)
        {
            return match listed {
                Listed::Short => Some((Manner::AtOnce, After::Open)),
                Listed::Long | Listed::Refused => Some((Manner::LongList, After::Open)),
                Listed::Unfinished => None,
            };
        }
        if op_has(op, OpCode::sets_watches) {
            let position = self.state.next_watch.get_or_insert_default();
            *resumed = replica.read_set_watches(watches, &reader, xid, op, body, position, out);
            return resumed.is_answered.then(|| {
                self.state.next_watch = None;
                (Manner::AtOnce, resumed.after())
            });
        }
        let (clients, mut _copying) = (&self.shared.clients, None);
        if op_has(op, OpCode::is_costly) && self.shared.memory.shares.get().is_limited() && may_copy_much(op, body) {
            _copying = clients
                .own_reads
                .begin_copying(clients.limits.reply_bytes_max() / replica.multi_read_bytes());
            if _copying.is_none() {
                self.has_continued_read = true;
                return None;
            }
        }
        if Replica::may_split(self.conn, op) || replica.needs_portions(op, body) {
            let is_answered = self.continue_own_read(replica, frame, out);
            return is_answered.then_some((Manner::InPortions, After::Open));
        }
        Some((Manner::AtOnce, replica.read(watches, &reader, xid, op, body, out)))
    }

    /// Returns whether `next` is a read for which the limits leave room.
    #[inline]
    fn may_answer_too(&self, next: &RequestFrame<'_>, queue: &Queue) -> bool {
        let limits = &self.shared.clients.limits;
        !self.needs_node(next.op)
            && !op_has(next.op, OpCode::proves_identity)
            && limits.large.fits(next.bytes())
            && limits.may_answer(self.conn.outbox.replies_len_with(queue))
    }
}

#[cold]
fn warn_of_stored_flags() {
    tracing::warn!(target: LOG_TARGET, "the tree has a znode /keeper/feature_flags: without keeper.enable, ClickHouse takes it for this server's features, and with it, the znode's data cannot be read or exported; delete the znode");
}

#[cold]
fn mention_keeper() {
    tracing::info!(target: LOG_TARGET, "a client has asked for ClickHouse Keeper's extensions, and continues without them; keeper.enable=true offers them");
}
