//! Handles requests from a client with a session. Answers reads from the applied state, and submits all other requests
//! to the node thread.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use zebu_node::{ClientRequests, Connection, SHARED_BYTES_MIN, SessionHandle, cost_of};
use zebu_proto::client::{LostWatchesPosition, RequestBatch, RequestFrame};
use zebu_proto::{Id, Millis, OpCode, SessionId};

use self::throttled::Moment;
use crate::connection::conn::ConnHandle;
use crate::connection::limits::{PARTIAL_BYTES_MIN, REQUEST_BYTES};
use crate::connection::room::Ticket;
use crate::ops::words::Word;
use crate::state::events::NodeEvent;
use crate::state::gate;
use crate::state::own_reads::OwnRead;
use crate::state::shared::{ServerRole, Shared};

mod answers;
mod authentication;
mod bad_login;
mod last_close;
mod linearizable;
mod oversized;
mod own_reads;
mod reply_room;
mod tally;
mod throttled;

const LOG_TARGET: &str = "zebu_server::requests";

/// Maximum size of a child list or ACL that the node thread will copy into a reply. Copying more would hold up all
/// other clients. A request for a longer list is answered by the connection's own thread instead, once all earlier
/// requests have been answered.
const NODE_LIST_BYTES_MAX: u32 = 32 << 10;

/// Maximum total size of the child lists and ACLs that one connection may request from the node thread at a time.
///
/// A client can pipeline thousands of such requests, and the node thread answers them without waiting for the client to
/// read. Without this limit, the replies could pile up until the server had to close the connection.
const NODE_LISTS_BYTES_MAX: u32 = 512 << 10;

/// Maximum size of a `setWatches` request that the node thread will handle. Larger ones are handled on the connection's
/// own thread.
const NODE_WATCHES_BYTES_MAX: usize = 32 << 10;

/// Maximum number of bytes to reserve in advance for a batch of requests. The limit bounds the waste if the batch ends
/// early.
const RESERVED_BYTES_MAX: usize = 16 << 10;

/// What a connection's task does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// Read from the socket.
    Read,
    /// Do not read from the socket. The connection's task is woken when it can continue.
    Wait,
    /// Reply to a four-letter word, then close.
    Word(Word),
    /// Close the connection: the client has disconnected or does not speak the protocol.
    Closed,
}

/// Number of bytes handled so far, and what the connection must do next.
pub(crate) type Handled = (usize, Flow);

/// Per-connection request state, kept between socket reads.
#[derive(Default)]
pub(crate) struct Requests {
    /// Whether this connection is blocked by a server-wide limit while it has no requests of its own in flight. It then
    /// has to wait for other connections' requests to complete.
    waits_for_others: bool,
    /// When the next write gets its turn at the latest, if it waits for one.
    turn_due: Option<Moment>,
    /// The room for the next reply, from the first request for it until the reply is queued.
    reply_room: Option<Box<Ticket>>,
    /// Whether the next reply has been taken back for lack of room.
    waits_for_room: bool,
    /// The next watch to process in the current `setWatches` request. A client sends this request after a reconnect to
    /// register its watches again. The server handles a long list of watches in several steps. Boxed, because
    /// every idle connection holds this struct.
    next_watch: Option<Box<LostWatchesPosition>>,
    /// What the next request has read so far, if it is one of ClickHouse Keeper's and takes several turns.
    own_read: Option<Box<OwnRead>>,
    /// Whether the next request is a multiRead that waits for its turn to be read in portions.
    is_too_large_for_one_moment: bool,
    /// Total size of the child lists and ACLs that the node thread must copy to answer this connection's pending
    /// requests. At most `NODE_LISTS_BYTES_MAX` bytes.
    node_lists_bytes: u32,
    /// The time at which the server started throttling this connection, or `None` if it is not throttled. The server
    /// throttles connections when too many requests are in flight.
    throttled_since: Option<Moment>,
    /// The client's SASL login, once it has begun.
    login: Option<Box<authentication::Login>>,
    failed_login: Option<authentication::FailedLogin>,
    /// The request above `jute.maxbuffer` to which the next bytes belong, or whose error must be sent next.
    skipped: Option<Box<oversized::Skipped>>,
    /// `None` while reads need no confirmation.
    confirming: Option<Box<linearizable::Confirming>>,
}

/// Handles the requests from a single socket read.
struct Turn<'a> {
    state: &'a mut Requests,
    shared: &'a Shared,
    conn: &'a ConnHandle,
    session: SessionId,
    handle: &'a SessionHandle,
    is_touched: bool,
    is_distributed: bool,
    ids: Arc<[Id]>,
    now: Millis,
    /// The same moment in nanoseconds.
    now_ns: u64,
    /// Requests to submit to the node thread.
    submitted: RequestBatch,
    received: u64,
    /// Whether the remaining requests must wait because too many requests are in flight server-wide.
    is_throttled: bool,
    /// Whether a portion of `Requests::own_read` was read.
    has_continued_read: bool,
    /// The cost that may still be submitted without asking.
    admitted_cost: usize,
    /// See [`Limits::room_for_reads`](crate::connection::limits::Limits::room_for_reads).
    room_for_reads: usize,
    /// Whether the connection has been waiting for its turn.
    has_waited: bool,
    /// See `Requests::reply_room`.
    reply_room: Option<Box<Ticket>>,
}

impl Requests {
    /// Returns whether the connection is waiting because a server-wide hard limit is exceeded.
    pub(crate) const fn waits_for_others(&self) -> bool {
        self.waits_for_others
    }

    /// Returns until when the connection waits for its turn, if it does.
    pub(crate) fn turn_due(&self) -> Option<Millis> {
        self.turn_due.map(Moment::get)
    }

    /// Returns whether the connection is waiting for memory for a large reply. This happens when unsent replies use too
    /// much memory server-wide.
    pub(crate) const fn waits_for_room(&self) -> bool {
        self.waits_for_room
    }

    fn forget_own_read(&mut self) {
        (self.own_read, self.is_too_large_for_one_moment) = (None, false);
    }

    fn watch_position(&self) -> LostWatchesPosition {
        self.next_watch.as_deref().copied().unwrap_or_default()
    }

    /// Handles as many of the complete requests in `bytes` as the limits allow.
    pub(crate) fn handle(
        &mut self,
        shared: &Shared,
        conn: &ConnHandle,
        session: &SessionHandle,
        bytes: &[u8],
    ) -> Handled {
        let has_waited = self.turn_due.take().is_some();
        self.waits_for_others = false;
        if self.waits_for_room && self.reply_room.as_ref().is_some_and(|room| !room.is_granted()) {
            return (0, Flow::Wait);
        }
        self.waits_for_room = false;
        let handled = self.handle_admitted(shared, conn, session, bytes, has_waited);
        if has_waited && self.turn_due.is_none() {
            shared
                .clients
                .turns
                .leave(conn.id, &shared.clients.limits, shared.clock.mono());
        }
        handled
    }

    /// Stops waiting for a turn or for room, because the connection is closing.
    pub(crate) fn give_up_turn(&mut self, shared: &Shared, conn: &ConnHandle) {
        self.reply_room = None;
        if self.turn_due.take().is_some() {
            shared
                .clients
                .turns
                .leave(conn.id, &shared.clients.limits, shared.clock.mono());
        }
    }

    fn handle_admitted(
        &mut self,
        shared: &Shared,
        conn: &ConnHandle,
        session: &SessionHandle,
        bytes: &[u8],
        has_waited: bool,
    ) -> Handled {
        // The room goes back unless this call uses it, or still needs it.
        let reply_room = self.reply_room.take();
        let now_ns = shared.clock.ns();
        let now = Millis(now_ns / 1_000_000);
        // The node thread wakes or closes the connection.
        if shared.role() == ServerRole::Looking && !shared.replica.read().answers_held_reads(now) {
            return (0, Flow::Wait);
        }
        let throttled_since = self.throttled_since.map(Moment::get);
        let waited_ms = throttled_since.map(|since| now.since(since));
        let mut turn = Turn {
            state: self,
            shared,
            conn,
            session: session.id(),
            handle: session,
            is_touched: false,
            is_distributed: shared.config.is_distributed(),
            ids: conn.ids(),
            now,
            now_ns,
            submitted: RequestBatch::default(),
            received: 0,
            is_throttled: false,
            has_continued_read: false,
            admitted_cost: 0,
            room_for_reads: 0,
            has_waited,
            reply_room,
        };
        if waited_ms.is_some_and(|waited_ms| turn.drop_if_stale(waited_ms)) {
            return (0, Flow::Closed);
        }
        if !turn.begin_pass(bytes) {
            return (0, Flow::Wait);
        }
        // Reject a request that was throttled for too long, even if the server could execute it now.
        let mut is_late = waited_ms.is_some_and(|waited_ms| turn.is_late(waited_ms));
        let mut used = 0;
        let flow = loop {
            let rest = &bytes[used..];
            // This comes first, because nothing else may take the bytes of a skipped request for frames.
            if let Some((more, flow)) = turn.skip(rest) {
                used += more;
                if turn.state.skipped.is_some() {
                    break flow;
                }
                continue;
            }
            if let Some(held_back) = turn.held_back(rest) {
                break held_back;
            }
            let (more, flow) = if is_late {
                turn.late(rest, waited_ms.unwrap_or(0))
            } else {
                turn.run(rest)
            };
            used += more;
            // If no request was handled, the remaining bytes are an incomplete frame, so wait for more bytes.
            if flow != Flow::Read || (more == 0 && !is_late) {
                break flow;
            }
            is_late = false;
        };
        turn.submit();
        if !turn.has_continued_read {
            // A connection that waits for anything else must not keep the others from building their lists.
            turn.state.forget_own_read();
        }
        if turn.has_continued_read || turn.state.waits_for_room {
            turn.state.reply_room = turn.reply_room.take();
        }
        let is_throttled = flow == Flow::Wait && (turn.is_throttled || is_late);
        self.end_pass(&bytes[used..]);
        self.throttled_since = is_throttled.then(|| Moment::new(throttled_since.unwrap_or(now)));
        if throttled_since.is_some() && !is_throttled {
            shared.stats.requests.throttled_ms.add(waited_ms.unwrap_or(0), 1);
        }
        (used, flow)
    }
}

impl Turn<'_> {
    /// Checks whether the connection must pause, either because too many requests are in flight or because its client
    /// is not reading replies. Returns `None` if it may continue handling requests.
    fn held_back(&mut self, bytes: &[u8]) -> Option<Flow> {
        let limits = &self.shared.clients.limits;
        let outstanding = || self.conn.in_flight.load(Ordering::Acquire) + self.submitted.len();
        if !self.conn.may_answer(limits) {
            self.submit();
            self.conn.is_choked.store(true, Ordering::Release);
            return Some(Flow::Wait);
        }
        let is_throttled = limits.room(self.submitted.len()) == 0;
        if !is_throttled && limits.may_submit(outstanding()) {
            return None;
        }
        let has_request = matches!(
            RequestFrame::first(bytes, self.shared.clients.frame_bytes_max),
            Ok(Some(_))
        );
        if is_throttled && !has_request && limits.may_gather() {
            // Keep reading until one complete request has arrived, even though the connection is throttled. Otherwise,
            // the timeout for throttled requests would never start, because it applies only to complete requests.
            return None;
        }
        self.submit();
        let is_idle = !self.pause_if_in_flight();
        if is_idle && limits.may_submit(0) {
            return None;
        }
        // A paused connection is normally woken once its own requests are answered. If it has none in flight, it must
        // instead wait for other connections' requests to complete, which brings the server back under its limits. The
        // caller rechecks the limits just before waiting.
        self.state.waits_for_others = is_idle;
        // The connection is about to wait. Make sure that the statistics show it as paused, even if it has no requests
        // in flight.
        self.conn.is_paused.store(true, Ordering::Release);
        if is_throttled && has_request {
            self.is_throttled = true;
            self.shared.stats.requests.throttle_waits.add(1);
        }
        Some(Flow::Wait)
    }

    /// Handles one or more requests from the start of `bytes`. Consecutive reads are answered together, and consecutive
    /// requests for the node thread are batched together. Other requests, such as authentication, are handled one per
    /// call.
    fn run(&mut self, bytes: &[u8]) -> Handled {
        if announced_bytes(bytes).saturating_add(4) > PARTIAL_BYTES_MIN
            && let Some(handled) = self.refuse_large_before_login(bytes)
        {
            return handled;
        }
        let frame = match RequestFrame::first(bytes, self.shared.clients.frame_bytes_max) {
            Ok(Some(frame)) if self.admit_size(frame.bytes()) => frame,
            Ok(Some(_)) => return (0, Flow::Closed),
            Ok(None) if self.admit_size(announced_bytes(bytes)) => return (0, Flow::Read),
            Ok(None) => return (0, Flow::Closed),
            Err(len) => match self.unusual_length(bytes, len) {
                ControlFlow::Continue(frame) => frame,
                ControlFlow::Break(handled) => return handled,
            },
        };
        if gate::awaits_login(self.shared, &self.ids) && !op_has(frame.op, OpCode::proves_identity) {
            return self.refuse_without_login(&frame, bytes);
        }
        if frame.op == OpCode::Auth.code() {
            return self.authenticate(&frame);
        }
        if frame.op == OpCode::Sasl.code() {
            return self.take_token(&frame);
        }
        // Every request except the auth and SASL requests handled above keeps the session alive.
        if !self.is_touched {
            self.is_touched = true;
            if !self.handle.touch(self.now) {
                // The session is being closed, so drop the requests. The client will notice that the connection is
                // closed.
                return (bytes.len(), Flow::Read);
            }
        }
        if self.is_unconfirmed(&frame, bytes) {
            return self.await_confirmation();
        }
        let is_node_idle = self.submitted.is_empty() && self.conn.in_flight.load(Ordering::Acquire) == 0;
        if is_node_idle {
            self.state.node_lists_bytes = 0;
        }
        let needs_node = self.needs_node(frame.op);
        if is_node_idle && !needs_node {
            return self.answer(frame, bytes);
        }
        self.room_for_reads = self.shared.clients.limits.room_for_reads();
        if needs_node {
            if self.awaits_turn(&frame, bytes.len()) {
                return (0, Flow::Wait);
            }
            return self.gather(frame, 0, bytes);
        }
        // A `setWatches` request that this thread has checked stays here, with its position.
        if let Some(list_bytes) = self
            .node_cost(&frame)
            .filter(|_| !self.state.watch_position().is_checked())
        {
            return self.gather(frame, list_bytes, bytes);
        }
        // Answer this read on the connection's own thread. It would occupy the node thread for too long, and all clients
        // depend on that thread.
        self.submit();
        if self.pause_if_in_flight() {
            return (0, Flow::Wait);
        }
        self.answer(frame, bytes)
    }

    /// Estimates how many bytes of child names or ACL entries the node thread would have to copy to answer a request.
    /// Returns `None` if the request is too expensive for the node thread. Such a request is answered by the
    /// connection's own thread, after all earlier requests.
    fn node_cost(&self, frame: &RequestFrame<'_>) -> Option<u32> {
        if op_has(frame.op, OpCode::is_costly)
            || op_has(frame.op, OpCode::sets_watches) && frame.body.len() > NODE_WATCHES_BYTES_MAX
        {
            return None;
        }
        // A short reply only takes the place of its request.
        let reply_bytes_max = match self.submitted.len() < self.room_for_reads {
            true => usize::MAX,
            false => REQUEST_BYTES,
        };
        if !op_has(frame.op, OpCode::has_listing) {
            let may_be_long = reply_bytes_max < SHARED_BYTES_MIN && frame.op == OpCode::GetData.code();
            let is_long = may_be_long && self.shared.replica.read().copied_data_bytes(frame.body) > reply_bytes_max;
            return (!is_long).then_some(0);
        }
        let left = NODE_LISTS_BYTES_MAX.saturating_sub(self.state.node_lists_bytes);
        let bytes_max = reply_bytes_max.min(left.min(NODE_LIST_BYTES_MAX) as usize);
        let bytes = self.shared.replica.read().list_bytes(frame.op, frame.body, bytes_max)?;
        u32::try_from(bytes).ok()
    }

    /// Returns whether requests with this opcode must go to the node thread, the server's single thread for ordering
    /// and applying writes.
    fn needs_node(&self, op: i32) -> bool {
        zebu_node::needs_node(op, self.is_distributed) && !self.is_switched_off(op)
    }

    /// Returns whether `op` is one of ClickHouse Keeper's operations, and must be treated as unknown.
    fn is_switched_off(&self, op: i32) -> bool {
        op_has(op, OpCode::is_keeper) && !self.shared.config.keeper_enabled
    }

    /// Returns the complete request at the start of `bytes`, if there is one and it needs no confirmation first.
    fn next<'b>(&self, bytes: &'b [u8]) -> Option<RequestFrame<'b>> {
        RequestFrame::first(bytes, self.shared.clients.frame_bytes_max)
            .ok()
            .flatten()
            .filter(|frame| !self.is_unconfirmed(frame, bytes))
    }

    /// Collects consecutive requests from `bytes` into a batch for the node thread.
    ///
    /// `frame` is the first request, already parsed, and `list_bytes` is that request's cost as estimated by
    /// [`Self::node_cost`]. The cost counts toward the connection's limit, `NODE_LISTS_BYTES_MAX`.
    fn gather<'b>(&mut self, mut frame: RequestFrame<'b>, mut list_bytes: u32, bytes: &'b [u8]) -> Handled {
        // Preallocate the batch, assuming that the remaining requests are the same size as the first. Pipelined
        // requests usually have similar sizes, so the batch rarely needs to be reallocated.
        let expected = bytes.len().min(RESERVED_BYTES_MAX) / frame.whole.len();
        let room = self.shared.clients.limits.room(self.submitted.len());
        let batch_max = self.shared.clients.limits.batch_max();
        self.submitted.reserve(&frame, expected.min(room).min(batch_max));
        let mut used = 0;
        let mut flow = Flow::Read;
        loop {
            if !self.conn.large.begin(frame.bytes()) {
                self.reject_large(frame.bytes());
                flow = Flow::Closed;
                break;
            }
            used += frame.whole.len();
            self.submitted.push(&frame);
            self.admitted_cost = self.admitted_cost.saturating_sub(cost_of(1, frame.bytes()));
            self.count_for_busiest(&frame);
            self.state.node_lists_bytes += list_bytes;
            if self.submitted.len() >= batch_max {
                self.submit();
                break;
            }
            let next = self.next(&bytes[used..]).filter(|next| {
                !op_has(next.op, OpCode::proves_identity)
                    && self.shared.clients.limits.room(self.submitted.len()) > 0
                    && (self.admitted_cost > 0 || !self.needs_node(next.op))
            });
            let Some((next, cost)) = next.and_then(|next| Some((next, self.node_cost(&next)?))) else {
                break;
            };
            (frame, list_bytes) = (next, cost);
        }
        (used, flow)
    }

    #[inline]
    fn count_for_busiest(&self, frame: &RequestFrame<'_>) {
        let sender = || (self.session, self.conn.peer);
        self.shared.stats.busiest.add(frame, self.now, sender);
    }

    /// Returns whether a request of this size is admitted. A large request is rejected if there is not enough memory
    /// for it, even before it has fully arrived. Small requests are always admitted.
    fn admit_size(&self, bytes: usize) -> bool {
        let fits = self.shared.clients.limits.large.fits(bytes);
        if !fits {
            self.reject_large(bytes);
        }
        fits
    }

    fn reject_large(&self, bytes: usize) {
        tracing::warn!(target: LOG_TARGET, peer = %self.conn.peer, session = %self.session, bytes, "connection closed: too many bytes of large requests in flight (largeRequestMaxBytes)");
        self.shared.stats.requests.large_rejected.add(1);
    }

    /// Pauses the connection if it has requests in flight, and returns whether it was paused. The node thread wakes the
    /// connection's task once all those requests have been answered.
    fn pause_if_in_flight(&self) -> bool {
        // The order matters, to avoid a lost wakeup. This thread sets `is_paused` and then reads `in_flight`. The node
        // thread decrements `in_flight` before `send_noted` reads `is_paused`. All four operations are sequentially
        // consistent, so at least one thread sees the other's write.
        self.conn.is_paused.store(true, Ordering::SeqCst);
        let has_requests = self.conn.in_flight.load(Ordering::SeqCst) > 0;
        if !has_requests {
            self.conn.is_paused.store(false, Ordering::Release);
        }
        has_requests
    }

    /// Submits the collected requests to the node thread.
    fn submit(&mut self) {
        if self.received > 0 {
            self.shared.stats.received.add(self.received);
            self.received = 0;
        }
        if self.submitted.is_empty() {
            return;
        }
        let frames = std::mem::take(&mut self.submitted);
        let count = frames.len();
        self.shared.stats.received.add(count as u64);
        self.conn.outbox.peek().stats.received += count as u64;
        self.conn.in_flight.fetch_add(count, Ordering::AcqRel);
        self.shared.clients.limits.submit(count, frames.bytes());
        let mut requests = self.requests_of(frames);
        if matches!(self.shared.role(), ServerRole::Standalone | ServerRole::Leader) {
            requests.decode_writes();
        }
        self.shared.submit(self.conn, NodeEvent::Requests(requests));
    }

    fn requests_of(&self, frames: RequestBatch) -> ClientRequests {
        ClientRequests {
            conn: self.conn.id(),
            session: self.session,
            ids: self.ids.clone(),
            frames,
            writes: Vec::new(),
            received: self.now,
            received_ns: self.now_ns,
            confirms_reads: false,
        }
    }
}

/// Returns the length prefix of an incomplete request, or 0 if the prefix has not arrived yet.
fn announced_bytes(bytes: &[u8]) -> usize {
    bytes.first_chunk().map_or(0, |len| u32::from_be_bytes(*len)) as usize
}

/// Returns whether `op` is a known opcode with this property.
fn op_has(op: i32, property: impl FnOnce(OpCode) -> bool) -> bool {
    OpCode::from_i32(op).is_some_and(property)
}
