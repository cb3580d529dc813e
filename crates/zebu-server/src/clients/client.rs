//! The task that serves one connection: reads from the socket, hands the bytes off for processing, and writes the
//! output.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, Read as _};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::tcp::OwnedReadHalf;
use zebu_node::{Close, ConnId, Connection as _};
use zebu_proto::OpCode;
use zebu_tls::Records;

use self::dialect::Untranslated;
use crate::clients::handshake;
use crate::clients::requests::{Flow, Handled, Requests};
use crate::connection::accepted::{Accepted, DRAIN_TIMEOUT, LINGER_TIMEOUT, prepare};
use crate::connection::admission::Place;
use crate::connection::conn::{Conn, ConnHandle};
use crate::connection::limits::PARTIAL_BYTES_MIN;
use crate::connection::outbox::Flushed;
use crate::connection::record::Direction;
use crate::connection::room::{Room, Ticket};
use crate::connection::transfer::Transfer;
use crate::ops::words;
use crate::state::events::NodeEvent;
use crate::state::gate;
use crate::state::shared::Shared;
use crate::state::thread::PanicGuard;

mod dialect;

const LOG_TARGET: &str = "zebu_server::client";

/// Size of the read buffer, and therefore of the largest socket read, in bytes. All connections on a thread can share
/// this buffer, because the thread reads from one connection at a time.
const READ_BYTES: usize = 128 << 10;
/// Minimum buffer size for a socket read, in bytes, which is enough for a small TLS record. Reads can shrink to this
/// size while the server is short of memory for requests.
const READ_BYTES_MIN: usize = 1 << 10;
/// How often a connection without output checks whether its remaining requests can be handled.
const REST_INTERVAL: Duration = Duration::from_millis(50);
/// A connection yields to other connections after any read of at least this many bytes. As a result, even a client that
/// sends continuously gets only a few thousand requests handled at a time.
const MUCH_BYTES: usize = 64 << 10;
/// A connection's input buffer is shrunk once its capacity reaches this multiple of its length. The factor is above 2,
/// because the buffer grows by doubling and so is often half empty.
const KEPT_SLACK: usize = 4;
/// Most reads from a connection that the server has ended. They cover the 6 MiB that Linux buffers at most by default.
const LAST_READS_MAX: usize = 48;
/// Most bytes of requests that are searched if their client reads no replies: about a thousand reads.
const DEAF_BYTES_MAX: u64 = 32 << 10;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
    /// Buffer for decrypted bytes from the connection currently being read.
    static DECRYPTED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A connection and the task that serves it.
pub(crate) struct Client {
    shared: Arc<Shared>,
    conn: Arc<Conn>,
    incoming: Incoming,
    read_half: OwnedReadHalf,
    /// A guard that keeps this connection counted toward the connection limits. Set to `None` when the connection ends.
    place: Option<Place>,
}

/// Bytes received on a connection.
struct Incoming {
    shared: Arc<Shared>,
    conn: ConnHandle,
    /// Whether the connection's first frame has yet to be handled.
    is_new: bool,
    /// Whether the client or the server has ended the connection.
    has_ended: bool,
    requests: Requests,
    /// Input buffer: bytes that have been received but not processed yet. It holds an incomplete frame (a
    /// length-prefixed message), or complete frames whose processing is paused.
    kept: Vec<u8>,
    /// Number of bytes in the input buffer that are currently counted toward the memory limits. A frame has less than
    /// 2 GiB, and a wider field would enlarge the task of every connection.
    reported_kept: u32,
    /// The memory reservation for the large request that is currently arriving. `None` if the request is small, or if
    /// only a small part of it has arrived.
    room: Option<Box<Reservation>>,
    /// Whether the last read was so large that more data may be waiting. If so, this connection yields before reading
    /// again, so that it does not starve other connections.
    has_received_much: bool,
    /// The bytes that come before the input buffer, if the client speaks a dialect.
    untranslated: Option<Box<Untranslated>>,
}

/// The memory for a large frame or block. The socket is not read until it is granted.
struct Reservation {
    ticket: Ticket,
    bytes: usize,
}

impl Reservation {
    /// Returns the size of the reservation, or `None` while it is awaited.
    fn granted_bytes(&self) -> Option<usize> {
        self.ticket.is_granted().then_some(self.bytes)
    }
}

impl Client {
    /// Takes over an accepted connection. Returns `None` if the client has already disconnected.
    pub(crate) fn new(shared: &Arc<Shared>, worker: usize, accepted: Accepted) -> Option<Self> {
        let Accepted {
            socket,
            peer,
            place,
            secured,
        } = accepted;
        let socket = prepare(socket, shared.config.client_tcp_keep_alive, shared.memory.shares.get()).ok()?;
        let (read_half, write_half) = socket.into_split();
        let id = ConnId(shared.clients.next_conn.fetch_add(1, Ordering::Relaxed));
        let large = shared.clients.limits.large.share();
        let secured = secured.map(|secured| *secured);
        let is_on_secure_port = shared.is_secure_port(write_half.local_addr().ok());
        let mut conn = Conn::new(id, peer, shared.clock.mono(), write_half, secured, large);
        (conn.is_on_secure_port, conn.worker) = (is_on_secure_port, worker);
        let conn = Arc::new(conn);
        shared.clients.conns.lock().insert(id, conn.clone());
        Some(Self {
            incoming: Incoming::new(shared.clone(), ConnHandle(conn.clone())),
            shared: shared.clone(),
            conn,
            read_half,
            place: Some(place),
        })
    }

    pub(crate) fn panic_guard(&self) -> PanicGuard {
        PanicGuard::new(&self.shared)
    }

    /// Serves the client until the connection is closed. To keep idle connections small, the futures of this function
    /// and [`Client::wait`] hold only the state needed for the common case. Less common cases use boxed futures, which
    /// are allocated only when needed.
    pub(crate) async fn run(&mut self) {
        let mut flow = match &self.conn.records {
            None => Flow::Read,
            // Handle bytes that were received during the TLS handshake: the client may have sent its first request
            // together with the last message of the handshake.
            Some(records) => decrypt(records, &[], &self.conn, &mut self.incoming).unwrap_or(Flow::Read),
        };
        loop {
            if self.shared.is_stopping() {
                return Box::pin(self.finish()).await;
            }
            match self.conn.closing() {
                Some(Close::Now) => return,
                Some(Close::AfterOutput) => return Box::pin(self.drain()).await,
                None if self.conn.has_no_output() => return Box::pin(self.read_rest(flow)).await,
                None => {}
            }
            if let Flow::Word(word) = flow {
                Box::pin(words::serve(&self.shared, &self.conn, word)).await;
                return Box::pin(self.drain()).await;
            }
            if flow == Flow::Wait {
                flow = self.incoming.resume();
            }
            if flow == Flow::Closed {
                return Box::pin(self.drain()).await;
            }
            let is_blocked = self.write();
            if flow == Flow::Wait && !is_blocked && self.incoming.may_continue() {
                // Request processing was paused because too much output was pending, and that output has now been sent.
                // Before resuming, let the other connections on this thread run.
                tokio::task::yield_now().await;
                continue;
            }
            if is_blocked {
                // Yield even if the socket is already writable again, so that the other connections on this thread get
                // a turn.
                tokio::task::yield_now().await;
            }
            if let Some(next) = self.wait(is_blocked, flow == Flow::Read).await {
                flow = next;
                if self.incoming.has_received_much {
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    /// Waits until another thread wakes the connection (for example at shutdown) or the socket is ready. If
    /// `wants_bytes` is set, waits for input and reads it. If `is_blocked` is set, also waits for the socket to become
    /// writable. Returns `None` if nothing was read.
    async fn wait(&mut self, is_blocked: bool, wants_bytes: bool) -> Option<Flow> {
        let wants_bytes = wants_bytes && self.incoming.has_room();
        let is_held_back = self.incoming.requests.waits_for_others() || self.incoming.requests.turn_due().is_some();
        if is_blocked || is_held_back {
            return Box::pin(self.wait_held_back(is_blocked, wants_bytes)).await;
        }
        let Self {
            conn,
            incoming,
            read_half,
            ..
        } = self;
        tokio::select! {
            biased;
            () = conn.wake.notified() => None,
            flow = read(read_half, conn, incoming), if wants_bytes => Some(flow),
        }
    }

    /// Like [`Client::wait`], but for a paused connection. A connection is paused if its client is not reading replies,
    /// or if a server-wide limit has been reached.
    async fn wait_held_back(&mut self, is_blocked: bool, wants_bytes: bool) -> Option<Flow> {
        let Self {
            conn,
            incoming,
            read_half,
            shared,
            ..
        } = self;
        let waits_for_others = incoming.requests.waits_for_others();
        let turn_ms = incoming.requests.turn_due().map(|due| due.since(shared.clock.mono()));
        tokio::select! {
            biased;
            () = conn.wake.notified() => None,
            flow = read(read_half, conn, incoming), if wants_bytes => Some(flow),
            () = conn.outbox.writable(), if is_blocked => None,
            () = shared.clients.limits.below_hard_bound(), if waits_for_others => None,
            () = tokio::time::sleep(Duration::from_millis(turn_ms.unwrap_or(0))), if turn_ms.is_some() => None,
        }
    }

    /// Stops counting the connection toward all limits, and notifies the node thread that the connection is closed.
    fn forget(&mut self) {
        let Some(place) = self.place.take() else { return };
        let id = self.conn.id;
        self.shared.clients.conns.lock().remove(&id);
        self.shared.submit(&self.conn, NodeEvent::Disconnected(id));
        self.look_for_close();
        self.incoming.end();
        drop(place);
    }

    /// Searches what has already arrived for a `closeSession`, if the server ends the connection of a live session.
    fn look_for_close(&mut self) {
        let is_live = self.conn.session_handle().is_some_and(|session| !session.is_closing());
        if std::mem::replace(&mut self.incoming.has_ended, true) || !is_live || !self.is_worth_searching() {
            return;
        }
        let mut flow = Poll::Ready(self.incoming.resume());
        for _ in 0..LAST_READS_MAX {
            if flow != Poll::Ready(Flow::Read) {
                break;
            }
            // The runtime may not know yet that the socket is readable, so ask the kernel.
            flow = read_once(&self.conn, &mut self.incoming, |buffer| {
                let read = (&*SockRef::from(self.read_half.as_ref())).read(buffer.initialize_unfilled());
                Poll::Ready(read.map(|bytes| buffer.advance(bytes)))
            });
        }
    }

    /// Clients that read no replies are closed by the thousand, and searching them all would hold up the other clients.
    fn is_worth_searching(&self) -> bool {
        if !self.conn.is_choked.load(Ordering::Acquire) && !self.incoming.requests.waits_for_room() {
            return true;
        }
        let kept = &self.incoming.kept;
        let bytes = self.conn.outbox.unread_bytes() + self.incoming.buffered_bytes() as u64;
        // A close is a client's last request, and ends with its opcode.
        let may_have_close = bytes > kept.len() as u64 || kept.ends_with(&OpCode::CloseSession.code().to_be_bytes());
        may_have_close && bytes <= DEAF_BYTES_MAX
    }

    /// Deregisters the connection and closes the socket.
    pub(crate) fn end(mut self) {
        self.forget();
        self.conn.outbox.release();
    }

    /// Writes pending output. Returns `true` if writing stopped early, either because the socket's send buffer is full
    /// or to let other connections run.
    fn write(&self) -> bool {
        let flushed = self.conn.outbox.flush(&self.shared.clients.limits);
        if flushed == Flushed::Broken {
            self.conn.output_failed();
        }
        flushed == Flushed::Blocked
    }

    /// Writes the remaining output, then closes the connection cleanly.
    async fn drain(&mut self) {
        self.incoming.requests.give_up_turn(&self.shared, &self.incoming.conn);
        self.incoming
            .requests
            .refuse_failed_login(&self.shared, &self.conn)
            .await;
        self.write_out().await;
        // Stop counting this connection toward the limits before closing the socket. Otherwise, a client that
        // reconnects immediately could be refused. Source: `NIOServerCnxn.close`.
        self.forget();
        self.conn.outbox.end();
        self.linger().await;
    }

    /// Writes the remaining output.
    async fn write_out(&self) {
        let draining = async {
            let is_over = || self.conn.closing() == Some(Close::Now) || self.conn.has_no_output();
            while !self.conn.outbox.is_drained() && !is_over() {
                if self.write() {
                    tokio::task::yield_now().await;
                    self.conn.outbox.writable().await;
                }
            }
        };
        // Limit the wait, because the client may never read the output.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, draining).await;
    }

    /// Reads and handles any requests left in the socket after a socket write fails, so that a final `closeSession` is
    /// not lost.
    ///
    /// A client may send `closeSession` and disconnect without reading its pending watch events. The client's kernel
    /// then resets the connection, which makes the server's writes fail while the request is still readable.
    async fn read_rest(&mut self, mut flow: Flow) {
        let handling = async {
            while self.conn.closing().is_none() && !self.shared.is_stopping() {
                self.conn.outbox.give_up(&self.shared.clients.limits);
                match flow {
                    Flow::Read if !self.incoming.has_room() => self.conn.wake.notified().await,
                    Flow::Read => {
                        flow = read(&mut self.read_half, &self.conn, &mut self.incoming).await;
                        if self.incoming.has_received_much {
                            tokio::task::yield_now().await;
                        }
                    }
                    Flow::Wait => {
                        flow = self.incoming.resume();
                        if flow == Flow::Wait {
                            let _ = tokio::time::timeout(REST_INTERVAL, self.conn.wake.notified()).await;
                        }
                    }
                    Flow::Closed | Flow::Word(_) => return,
                }
            }
        };
        // Limit the time spent on the remaining requests. Normally the client has disconnected, so only a few are left.
        // But if the client is still connected despite the write error, it could keep sending requests forever.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, handling).await;
    }

    /// Waits briefly for the client to close its side, discarding any input, such as requests sent after
    /// `closeSession`. Closing the socket with unread input would reset the connection, and the client could lose
    /// replies that it has not read yet.
    async fn linger(&mut self) {
        let read_half = &mut self.read_half;
        let discarding = async { while discard(read_half).await {} };
        let _ = tokio::time::timeout(LINGER_TIMEOUT, discarding).await;
    }

    /// At shutdown, waits until all accepted requests have been answered, then writes the remaining output.
    async fn finish(&mut self) {
        let deadline = tokio::time::Instant::now() + DRAIN_TIMEOUT;
        while self.conn.in_flight.load(Ordering::Acquire) > 0
            && self.conn.closing().is_none()
            && !self.shared.has_failed()
            && !self.shared.has_node_ended()
            && tokio::time::Instant::now() < deadline
        {
            let _ = tokio::time::timeout(Duration::from_millis(5), self.conn.wake.notified()).await;
        }
        self.write_out().await;
        self.conn.outbox.end();
    }
}

impl Incoming {
    fn new(shared: Arc<Shared>, conn: ConnHandle) -> Self {
        Self {
            shared,
            conn,
            is_new: true,
            has_ended: false,
            requests: Requests::default(),
            kept: Vec::new(),
            reported_kept: 0,
            room: None,
            has_received_much: false,
            untranslated: None,
        }
    }

    /// Records that the client has closed the connection.
    fn lost(&mut self) -> Flow {
        if !std::mem::replace(&mut self.has_ended, true) {
            self.shared.stats.connections.dropped.add(1);
        }
        Flow::Closed
    }

    /// Returns whether a paused connection can resume processing requests. It can if the client has read enough of its
    /// pending replies, or if the connection paused only to let other connections run.
    fn may_continue(&self) -> bool {
        self.conn.is_choked.load(Ordering::Acquire) && self.conn.may_answer(&self.shared.clients.limits)
    }

    /// Handles bytes from the socket.
    fn receive(&mut self, bytes: &[u8]) -> Flow {
        self.has_received_much = bytes.len() >= MUCH_BYTES;
        self.shared.stats.received_bytes.add(bytes.len() as u64);
        match &mut self.untranslated {
            None => self.take(bytes),
            Some(untranslated) => {
                untranslated.push(bytes);
                self.translate()
            }
        }
    }

    /// Handles the next bytes of ordinary frames.
    fn take(&mut self, bytes: &[u8]) -> Flow {
        if self.kept.is_empty() {
            let (used, flow) = self.handle(bytes);
            self.kept.extend_from_slice(&bytes[used..]);
            self.settle(used, flow)
        } else {
            // Growing step by step, a very long `setWatches` request would be copied in pieces that delay other clients.
            if let Some(reserved) = self.reserved_bytes().filter(|bytes| self.is_long(*bytes)) {
                self.kept
                    .reserve_exact((reserved + 2 * READ_BYTES).saturating_sub(self.kept.len()));
            }
            self.kept.extend_from_slice(bytes);
            self.resume()
        }
    }

    /// Resumes processing the bytes in the input buffer.
    fn resume(&mut self) -> Flow {
        self.conn.is_paused.store(false, Ordering::Release);
        self.conn.is_choked.store(false, Ordering::Release);
        let kept = std::mem::take(&mut self.kept);
        let (used, flow) = self.handle(&kept);
        self.kept = kept;
        forget_front(&mut self.kept, used);
        self.settle(used, flow)
    }

    /// Updates the server's count of buffered request bytes, and reserves memory if a large request is arriving. `used`
    /// is the number of bytes that have just been processed.
    fn settle(&mut self, used: usize, flow: Flow) -> Flow {
        let limits = &self.shared.clients.limits;
        let buffered = self.buffered_bytes().try_into().unwrap_or(u32::MAX);
        limits.partial(self.reported_kept as usize, buffered as usize);
        self.reported_kept = buffered;
        if used > 0 {
            self.room = None;
        }
        self.conn.buffered.store(buffered as usize, Ordering::Relaxed);
        if used > 0 || buffered == 0 {
            self.conn.record.end_wait();
        }
        let flow = self.settle_blocks((used, flow));
        if flow == Flow::Read && self.kept.len() >= PARTIAL_BYTES_MIN && self.room.is_none() {
            let (bytes, rooms) = (frame_bytes(&self.kept), &self.shared.clients.limits.rooms);
            let room = if self.is_long(bytes) {
                &rooms.long_frames
            } else if self.awaits_login() {
                &rooms.logins
            } else {
                &rooms.frames
            };
            self.room = Some(self.reserve(room, bytes));
        }
        self.note_state(flow);
        flow
    }

    /// Asks for the memory for what is arriving.
    fn reserve(&self, room: &Arc<Room>, bytes: usize) -> Box<Reservation> {
        let (transfer, mut wish) = Transfer::begin(&self.conn.0, Direction::Request, bytes, self.shared.clock.mono());
        wish.moved = wish.moved.saturating_sub(self.kept.len() as u64);
        // In a dialect, the bytes in the socket do not tell how much of a frame has arrived.
        wish.can_be_probed = self.untranslated.is_none();
        let ticket = room.ask(transfer, wish, 0);
        Box::new(Reservation { ticket, bytes })
    }

    fn awaits_login(&self) -> bool {
        gate::awaits_login(&self.shared, &self.conn.ids())
    }

    /// Publishes whether the server reads the socket, and what it waits for. The periodic checks read these values.
    fn note_state(&self, flow: Flow) {
        let awaits_room = self.awaits_room();
        let is_unread = flow != Flow::Read || awaits_room;
        self.conn.is_unread.store(is_unread, Ordering::Relaxed);
        if is_unread && self.conn.record.waiting_since().is_none() {
            self.conn.record.begin_wait(self.shared.clock.mono());
        }
        let reserved: usize = self.rooms().map(|room| room.bytes).sum();
        (self.conn.missing).store(reserved.saturating_sub(self.buffered_bytes()), Ordering::Relaxed);
        (self.conn.awaits_room).store(awaits_room || self.requests.waits_for_room(), Ordering::Relaxed);
    }

    /// Returns whether the socket may be read, as far as memory is concerned. The connection is woken when that changes.
    fn has_room(&self) -> bool {
        if self.conn.awaits_room.load(Ordering::Relaxed) {
            self.note_state(Flow::Read);
        }
        !self.conn.awaits_room.load(Ordering::Relaxed)
    }

    /// Counts the bytes of one read. The kernel enlarges a socket's buffer during reads, so that is checked too.
    fn note_read(&self, bytes: usize) {
        if !self.conn.arrivals.note_read(bytes) {
            return;
        }
        let (clients, memory) = (&self.shared.clients, self.shared.memory.shares.get());
        if memory.is_limited() {
            let bound = |socket: &_| self.conn.window.lock().bound(socket, &clients.limits.windows, memory);
            self.conn.outbox.with_socket(bound);
        }
    }

    /// Returns whether a frame, with its prefix, exceeds `jute.maxbuffer`. Of such frames, only `setWatches` is kept.
    fn is_long(&self, frame_bytes: usize) -> bool {
        frame_bytes > 4 + self.shared.clients.frame_bytes_max
    }

    /// Returns whether reading is paused because large frames on other connections use too much memory.
    fn awaits_room(&self) -> bool {
        self.rooms().any(|room| !room.ticket.is_granted())
    }

    /// Returns the reservations for a compressed block and for a frame, as far as they are needed.
    fn rooms(&self) -> impl Iterator<Item = &Reservation> {
        let for_block = self.untranslated.as_ref().and_then(|bytes| bytes.room.as_deref());
        for_block.into_iter().chain(self.room.as_deref())
    }

    /// Returns the number of received bytes that are held, in any form.
    fn buffered_bytes(&self) -> usize {
        self.kept.len() + self.untranslated.as_ref().map_or(0, |bytes| bytes.len())
    }

    /// Returns the number of bytes reserved for the request being received, or `None` if no memory is reserved for it.
    fn reserved_bytes(&self) -> Option<usize> {
        self.room.as_deref()?.granted_bytes()
    }

    /// Returns the maximum size of the next socket read, in bytes. While the server is short of memory, a connection
    /// may buffer only as many bytes as it has reserved, or about `PARTIAL_BYTES_MIN` if it has no reservation.
    fn read_bytes_max(&self) -> usize {
        if !self.shared.clients.limits.is_crowded() {
            return READ_BYTES;
        }
        let end = self.rooms().filter_map(Reservation::granted_bytes).reduce(|a, b| a + b);
        end.unwrap_or(PARTIAL_BYTES_MIN)
            .saturating_sub(self.buffered_bytes())
            .clamp(READ_BYTES_MIN, READ_BYTES)
    }

    /// Discards the unsent output of a closed connection, and stops counting the connection toward the memory limits.
    fn end(&mut self) {
        self.requests.give_up_turn(&self.shared, &self.conn);
        self.conn.outbox.give_up(&self.shared.clients.limits);
        self.conn.window.lock().release(&self.shared.clients.limits.windows);
        self.shared.clients.limits.partial(self.reported_kept as usize, 0);
        self.reported_kept = 0;
        self.room = None;
        self.untranslated = None;
    }

    fn handle(&mut self, bytes: &[u8]) -> Handled {
        if self.is_new {
            let mut dialect = None;
            let (used, flow) = handshake::handle(&self.shared, &self.conn, bytes, &mut dialect);
            self.is_new = flow != Flow::Wait;
            let Some(dialect) = dialect else { return (used, flow) };
            self.untranslated
                .insert(Untranslated::new(dialect))
                .push(&bytes[used..]);
            return (bytes.len(), flow);
        }
        match self.conn.session_handle() {
            Some(_) if self.has_ended => self.requests.submit_only_close(&self.shared, &self.conn, bytes),
            Some(session) => self.requests.handle(&self.shared, &self.conn, session, bytes),
            // The client's connect request is still being checked, so leave any further input in the buffer for now.
            None => (0, Flow::Wait),
        }
    }
}

/// Reads from the socket once, and discards the data. Returns `false` if the client has closed the connection or
/// reading fails.
async fn discard(read_half: &mut OwnedReadHalf) -> bool {
    poll_fn(|context| {
        SCRATCH.with_borrow_mut(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            let read = Pin::new(&mut *read_half).poll_read(context, &mut buffer);
            read.map(|result| result.is_ok() && !buffer.filled().is_empty())
        })
    })
    .await
}

/// Reads from the socket once, and handles the data.
async fn read(read_half: &mut OwnedReadHalf, conn: &Conn, incoming: &mut Incoming) -> Flow {
    poll_fn(|context| {
        read_once(conn, incoming, |buffer| {
            Pin::new(&mut *read_half).poll_read(context, buffer)
        })
    })
    .await
}

/// Handles the next bytes of a connection, which `fill` takes from its socket.
fn read_once(
    conn: &Conn,
    incoming: &mut Incoming,
    mut fill: impl FnMut(&mut ReadBuf<'_>) -> Poll<io::Result<()>>,
) -> Poll<Flow> {
    if incoming.untranslated.as_ref().is_some_and(|bytes| bytes.has_more()) {
        return Poll::Ready(incoming.translate());
    }
    // Check whether the client has already ended the TLS session. Its close notification may have been read
    // along with its last request, in which case no more data will arrive on the socket.
    if conn.records.as_ref().is_some_and(|records| records.lock().has_ended()) {
        return Poll::Ready(incoming.lost());
    }
    SCRATCH.with_borrow_mut(|scratch| {
        loop {
            let mut buffer = ReadBuf::new(&mut scratch[..incoming.read_bytes_max()]);
            match fill(&mut buffer) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Err(_)) => return Poll::Ready(incoming.lost()),
                Poll::Ready(Ok(())) if buffer.filled().is_empty() => return Poll::Ready(incoming.lost()),
                Poll::Ready(Ok(())) => incoming.note_read(buffer.filled().len()),
            }
            let Some(records) = &conn.records else {
                return Poll::Ready(incoming.receive(buffer.filled()));
            };
            if let Some(flow) = decrypt(records, buffer.filled(), conn, incoming) {
                return Poll::Ready(flow);
            }
        }
    })
}

/// Decrypts and handles bytes received on a TLS connection. Returns `None` if more bytes are needed.
fn decrypt(records: &Mutex<Records>, wire: &[u8], conn: &Conn, incoming: &mut Incoming) -> Option<Flow> {
    DECRYPTED.with_borrow_mut(|plain| {
        plain.clear();
        let mut records = records.lock();
        let result = records.receive(wire, plain);
        let has_ended = records.has_ended();
        drop(records);
        if let Err(error) = result {
            tracing::debug!(target: LOG_TARGET, peer = %conn.peer, %error, "connection closed: invalid TLS record");
            return Some(incoming.lost());
        }
        match plain.as_slice() {
            [] if has_ended => Some(incoming.lost()),
            [] => None,
            plain => Some(incoming.receive(plain)),
        }
    })
}

/// Returns the length of the first frame in `bytes`, according to its length prefix.
fn frame_bytes(bytes: &[u8]) -> usize {
    bytes
        .first_chunk()
        .map_or(0, |len| 4 + u32::from_be_bytes(*len) as usize)
}

/// Removes the first `used` bytes from the input buffer, and shrinks the buffer if it is mostly empty. Unused capacity
/// would otherwise escape the server's memory limits, which count only the buffer's length.
fn forget_front(kept: &mut Vec<u8>, used: usize) {
    kept.drain(..used);
    if used > 0 && kept.len() <= kept.capacity() / KEPT_SLACK {
        kept.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests;
