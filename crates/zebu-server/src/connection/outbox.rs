//! Queues the output for a client and writes it to the socket.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use parking_lot::{Mutex, MutexGuard, RwLock};
use socket2::SockRef;
use tokio::net::tcp::OwnedWriteHalf;
use zebu_node::{Chunk, Mark, Rope};
use zebu_proto::client::dialect::Dialect;
use zebu_tls::Records;

use crate::connection::backlog::{Backlog, EventStore, Lengths, StoredEvent};
use crate::connection::denials::Denials;
use crate::connection::dialect::Translation;
use crate::connection::limits::{Limits, UNSENT_BYTES_COUNTED_MIN};
use crate::connection::room::Ticket;
use crate::connection::send_queue::SendQueue;
use crate::connection::sink::{Encrypted, Sink, Socket, Translated};
use crate::telemetry::stats::ConnStats;

/// The queue of replies and watch events for one client.
///
/// A thread holds the lock on the tree while it appends a reply, so a later reply never reflects an older state of the
/// tree. Writing the queued output to the socket does not need that lock, so any thread can do it.
pub(crate) struct Outbox {
    /// The write half of the socket. `None` after [`Outbox::release`].
    socket: RwLock<Option<OwnedWriteHalf>>,
    /// TLS state for encrypting the output; `None` without TLS. Only the thread that serves the connection locks
    /// this mutex.
    records: Option<Arc<Mutex<Records>>>,
    /// Set by the handshake if the client speaks a dialect. Only the thread that serves the connection locks this
    /// mutex.
    translation: OnceLock<Box<Mutex<Translation>>>,
    queue: Mutex<Queue>,
    writer: Mutex<Writer>,
    send_queue: Mutex<SendQueue>,
    /// The room that the unsent replies hold. Changed only while `queue` is locked.
    room: Mutex<Option<Box<Ticket>>>,
    /// Number of bytes left in the piece of output that is currently being written to the socket.
    writing: AtomicUsize,
    /// Whether the chunk being written is [shared](Chunk::is_shared), rather than a copy.
    writes_shared: AtomicBool,
    /// Number of bytes that the socket has accepted.
    written: AtomicU64,
    /// See [`Outbox::retry_blocked_write`].
    may_retry: AtomicBool,
    /// Whether the last write found the socket full.
    is_blocked: AtomicBool,
    has_hung_up: AtomicBool,
    /// See [`Encrypted`].
    is_between_messages: AtomicBool,
    pub(crate) denials: Denials,
}

/// Output waiting to be written.
pub(crate) struct Queue {
    /// The output that comes before `rope`. Most connections never have any.
    backlog: Option<Box<Backlog>>,
    pub(crate) rope: Rope,
    pub(crate) stats: ConnStats,
    /// Whether this connection is on the node's or a courier's list of connections with pending output.
    pub(crate) is_noted: bool,
    /// Whether the connection is closed, so that nothing more will be written.
    pub(crate) is_over: bool,
    /// Number of unsent bytes that are currently counted toward the memory limits. Shared bytes are not included.
    counted: usize,
    /// Number of unsent bytes that are references to node data in the tree, as last reported to the server-wide memory
    /// accounting. May be out of date.
    counted_shared: usize,
    /// Number of bytes that [`Outbox::push`] has copied into the queue since the queue was last empty.
    pushed: usize,
}

impl Queue {
    pub(crate) fn lengths(&self) -> Lengths {
        let mut lengths = self.backlog.as_deref().map(Backlog::lengths).unwrap_or_default();
        lengths.copied += self.rope.copied();
        lengths.shared += self.rope.len() - self.rope.copied();
        lengths
    }

    /// Appends an event without copying it.
    pub(crate) fn push_stored(&mut self, event: &StoredEvent) {
        self.backlog.get_or_insert_default().push(&mut self.rope, event);
    }

    /// See [`Backlog::compact`].
    pub(crate) fn compact(&mut self, store: &mut EventStore) {
        if let Some(backlog) = &mut self.backlog {
            backlog.compact(store);
        }
    }

    fn is_empty(&self) -> bool {
        self.lengths().total() == 0
    }

    fn take_chunk(&mut self) -> Option<Chunk> {
        self.backlog.as_deref_mut().and_then(Backlog::take_chunk).or_else(|| {
            self.backlog = None;
            self.rope.take_chunk()
        })
    }
}

/// The chunk that is being written.
#[derive(Default)]
struct Writer {
    current: Option<Chunk>,
    offset: usize,
}

/// Result of an attempt to write all output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flushed {
    /// All output has been written, or another thread is writing it.
    Done,
    /// The socket is full for now, or enough has been written that other connections should get a turn.
    Blocked,
    /// The client has disconnected. The caller must close the connection.
    Broken,
}

/// Maximum number of bytes written to one socket before other connections get a turn. Otherwise, a fast client reading
/// a long child list would monopolize the thread until the list is complete.
const WRITTEN_AT_ONCE_MAX: usize = 256 << 10;

/// Maximum size of a buffer that is kept for reuse.
const POOLED_BYTES_MAX: usize = 1 << 20;
/// Maximum number of buffers that each thread keeps for reuse.
const POOLED_MAX: usize = 16;
/// No limit counts these buffers, so a thread keeps at most one of this many parts of the memory for replies.
const POOL_PARTS: usize = 8;

thread_local! {
    /// Buffers for reuse. Connections return their buffer when they have nothing to send, so idle connections hold
    /// none.
    static POOL: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// Frees the calling thread's pooled buffers, which no limit counts.
pub(crate) fn empty_pool() {
    POOL.with_borrow_mut(Vec::clear);
}

impl Outbox {
    /// Creates a connection's outbox. `records` is the TLS state for encrypting the output, or `None` without TLS.
    pub(crate) fn new(socket: OwnedWriteHalf, records: Option<Arc<Mutex<Records>>>) -> Self {
        let queue = Queue {
            backlog: None,
            rope: Rope::default(),
            stats: ConnStats::new(),
            is_noted: false,
            is_over: false,
            counted: 0,
            counted_shared: 0,
            pushed: 0,
        };
        Self {
            socket: RwLock::new(Some(socket)),
            records,
            translation: OnceLock::new(),
            queue: Mutex::new(queue),
            writer: Mutex::default(),
            send_queue: Mutex::default(),
            room: Mutex::default(),
            writing: AtomicUsize::new(0),
            writes_shared: AtomicBool::new(false),
            written: AtomicU64::new(0),
            may_retry: AtomicBool::new(false),
            is_blocked: AtomicBool::new(false),
            has_hung_up: AtomicBool::new(false),
            is_between_messages: AtomicBool::new(true),
            denials: Denials::default(),
        }
    }

    /// Translates all output into `dialect`. Call this before anything is queued.
    pub(crate) fn speak(&self, dialect: Dialect) {
        let _ = self.translation.set(Box::new(Mutex::new(Translation::new(dialect))));
    }

    /// Locks the state of the client's dialect, if it speaks one. Only the connection's thread may call this.
    pub(crate) fn translation(&self) -> Option<MutexGuard<'_, Translation>> {
        self.translation.get().map(|translation| translation.lock())
    }

    /// Locks the queue to append or read output.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Queue> {
        let mut queue = self.queue.lock();
        if queue.rope.is_empty()
            && let Some(buffer) = POOL.with_borrow_mut(Vec::pop)
        {
            queue.rope.recycle(buffer);
        }
        queue
    }

    /// Locks the queue to access its counters.
    pub(crate) fn peek(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    /// Returns the number of bytes waiting to be sent.
    pub(crate) fn len(&self) -> usize {
        self.len_with(&self.queue.lock())
    }

    /// Returns the number of unsent bytes, for callers that already hold the queue lock.
    pub(crate) fn len_with(&self, queue: &Queue) -> usize {
        queue.lengths().total() + self.writing.load(Ordering::Relaxed)
    }

    /// Returns the unsent bytes without the stored watch events. Only these shrink if the client's requests are held back.
    pub(crate) fn replies_len(&self) -> usize {
        self.replies_len_with(&self.queue.lock())
    }

    /// Like [`Outbox::replies_len`], for callers that already hold the queue lock.
    pub(crate) fn replies_len_with(&self, queue: &Queue) -> usize {
        let Lengths { copied, shared, .. } = queue.lengths();
        copied + shared + self.writing.load(Ordering::Relaxed)
    }

    /// Queues a reply from the node thread. Returns the client's backlog in bytes, so that the caller
    /// can disconnect a client that has stopped reading.
    ///
    /// Two kinds of unsent output do not count toward the backlog:
    ///
    /// - Node data and watch events that are referenced rather than copied.
    /// - Replies queued by the connection's own thread. Counting these could get a client disconnected just for reading
    ///   one large reply slowly.
    pub(crate) fn push(&self, queue: &mut Queue, limits: &Limits, encode: impl FnOnce(&mut Rope)) -> usize {
        if self.len_with(queue) == 0 {
            queue.pushed = 0;
        }
        let before = queue.rope.copied();
        encode(&mut queue.rope);
        queue.pushed += queue.rope.copied().saturating_sub(before);
        self.count(queue, limits);
        let writing = match self.writes_shared.load(Ordering::Relaxed) {
            true => 0,
            false => self.writing.load(Ordering::Relaxed),
        };
        queue.pushed.min(queue.lengths().copied + writing)
    }

    /// Counts the reply that was appended after `mark`, of which `copied` bytes are not the tree's. Returns the memory that
    /// it adds, which leaves out the lists that other replies hold already.
    pub(crate) fn charge_reply(&self, queue: &mut Queue, limits: &Limits, mark: &Mark, copied: usize) -> usize {
        let mut held_by_others = 0;
        queue.rope.charge_since(mark, |list| {
            let (charged, is_new) = limits.lists.charge(list);
            held_by_others += if is_new { 0 } else { list.len() };
            charged
        });
        self.count(queue, limits);
        copied - held_by_others
    }

    /// Replaces the room that the unsent replies hold. The caller has locked the queue.
    pub(crate) fn hold(&self, room: Option<Box<Ticket>>) {
        let _earlier = std::mem::replace(&mut *self.room.lock(), room);
    }

    /// Gives unsent replies a ticket if they have none, as those from the node thread, so that they can be made to give way.
    pub(crate) fn hold_unasked(&self, adopt: impl FnOnce() -> Ticket) {
        let queue = self.queue.lock();
        if self.replies_len_with(&queue) > UNSENT_BYTES_COUNTED_MIN && !queue.is_over {
            self.room.lock().get_or_insert_with(|| Box::new(adopt()));
        }
    }

    /// Updates this connection's share of the server-wide count of unsent bytes.
    pub(crate) fn count(&self, queue: &mut Queue, limits: &Limits) {
        let Lengths {
            mut copied, mut shared, ..
        } = queue.lengths();
        match self.writes_shared.load(Ordering::Relaxed) {
            true => shared += self.writing.load(Ordering::Relaxed),
            false => copied += self.writing.load(Ordering::Relaxed),
        }
        if queue.is_over {
            (copied, shared) = (0, 0);
        }
        queue.counted = limits.unsent(queue.counted, copied);
        queue.counted_shared = limits.unsent_shared(queue.counted_shared, shared);
    }

    /// Returns how many of this connection's unsent bytes count toward the memory limits.
    pub(crate) fn counted(&self) -> usize {
        self.queue.lock().counted
    }

    /// Calls `visit` for each shared chunk of the unsent replies. Returns whether the caller must wake
    /// the connection's task.
    ///
    /// This method briefly takes the writer lock, and a concurrent flush does nothing if it finds that lock taken.
    /// Waking the task ensures that the output still gets sent.
    #[must_use]
    pub(crate) fn each_shared(&self, mut visit: impl FnMut(&Chunk)) -> bool {
        if self.len() == 0 {
            return false;
        }
        // A partly sent value has already moved from the queue to `writer`, so look there too. Skip it if another
        // thread has locked `writer`: the value is being sent right now, and only values held by stalled clients
        // matter.
        if let Some(writer) = self.writer.try_lock()
            && let Some(chunk) = writer.current.as_ref().filter(|chunk| chunk.is_shared())
        {
            visit(chunk);
        }
        let queue = self.queue.lock();
        let earlier = queue.backlog.iter().flat_map(|backlog| backlog.shared());
        earlier.chain(queue.rope.shared()).for_each(visit);
        true
    }

    /// Discards pending output. Nothing is queued or written afterwards.
    pub(crate) fn give_up(&self, limits: &Limits) {
        let mut queue = self.queue.lock();
        queue.is_over = true;
        (queue.backlog, queue.rope) = (None, Rope::default());
        self.count(&mut queue, limits);
        self.hold(None);
        drop(queue);
        self.send_queue.lock().release(&limits.sent);
        // Discard partly written output too, but do not wait for the writer lock. If another thread holds the lock,
        // that thread will find the queue empty and stop writing.
        if let Some(mut writer) = self.writer.try_lock() {
            *writer = Writer::default();
            self.writing.store(0, Ordering::Relaxed);
        }
        limits.rooms.replies.note_freed();
    }

    /// Returns the number of bytes that the socket has accepted so far.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Returns whether the last write found the socket full.
    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked.load(Ordering::Relaxed)
    }

    /// Lets flushes fill whatever room a blocked socket has, so that [`Outbox::written`] shows a slow
    /// reader's progress. Linux reports a socket as writable only once a third of its buffer is free, often a megabyte.
    pub(crate) fn retry_blocked_write(&self) {
        self.may_retry.store(true, Ordering::Relaxed);
    }

    /// Writes output on behalf of the node thread. Anything that the socket does not accept immediately is left for the
    /// connection's task to write. With TLS or a dialect, the task writes everything, because encryption and
    /// compression would take too long on the node thread.
    pub(crate) fn flush_from_node(&self, limits: &Limits) -> Flushed {
        match (&self.records, self.translation.get()) {
            (None, None) => self.flush(limits),
            _ => Flushed::Blocked,
        }
    }

    /// Writes output until the socket is full. With TLS or a dialect, only the connection's thread may call this.
    pub(crate) fn flush(&self, limits: &Limits) -> Flushed {
        self.denials.log();
        let socket = self.socket.read();
        let Some(mut socket) = socket.as_ref().map(|half| self.sink(half)) else {
            return Flushed::Done;
        };
        socket.bound = limits.sent.is_bounded().then_some((&self.send_queue, &limits.sent));
        let flushed = match &self.records {
            None => self.flush_in_dialect(socket, limits),
            Some(records) => {
                let sink = Encrypted {
                    records: &mut records.lock(),
                    socket,
                    is_between_messages: &self.is_between_messages,
                };
                self.flush_in_dialect(sink, limits)
            }
        };
        let mut queue = self.queue.lock();
        let before = queue.counted;
        self.count(&mut queue, limits);
        if self.replies_len_with(&queue) <= UNSENT_BYTES_COUNTED_MIN {
            self.hold(None);
        }
        if queue.counted < before {
            drop(queue);
            limits.rooms.replies.note_freed();
        }
        flushed.unwrap_or(Flushed::Broken)
    }

    const fn sink<'a>(&'a self, half: &'a OwnedWriteHalf) -> Socket<'a> {
        Socket {
            half,
            may_retry: &self.may_retry,
            bound: None,
        }
    }

    fn flush_in_dialect(&self, sink: impl Sink, limits: &Limits) -> io::Result<Flushed> {
        match self.translation().as_deref_mut() {
            None => self.flush_to(sink, limits),
            Some(translation) => self.flush_to(Translated { translation, sink }, limits),
        }
    }

    fn flush_to(&self, mut sink: impl Sink, limits: &Limits) -> io::Result<Flushed> {
        loop {
            // Another thread is already writing. It checks the queue again before it stops, so it will write this
            // output too.
            let Some(mut writer) = self.writer.try_lock() else {
                return Ok(Flushed::Done);
            };
            if self.write_all(&mut writer, &mut sink, limits)? == Flushed::Blocked {
                return Ok(Flushed::Blocked);
            }
            drop(writer);
            if self.queue.lock().is_empty() {
                return Ok(Flushed::Done);
            }
        }
    }

    fn write_all(&self, writer: &mut Writer, sink: &mut impl Sink, limits: &Limits) -> io::Result<Flushed> {
        let mut at_once = 0;
        loop {
            if at_once >= WRITTEN_AT_ONCE_MAX {
                return Ok(Flushed::Blocked);
            }
            if writer.current.is_none() {
                let mut queue = self.queue.lock();
                writer.current = queue.take_chunk();
                writer.offset = 0;
                let len = writer.current.as_ref().map_or(0, |chunk| chunk.as_ref().len());
                self.writing.store(len, Ordering::Relaxed);
                let is_shared = writer.current.as_ref().is_some_and(Chunk::is_shared);
                self.writes_shared.store(is_shared, Ordering::Relaxed);
            }
            let Writer { current, offset } = writer;
            let Some(chunk) = current else {
                return match sink.finish() {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Flushed::Blocked),
                    finished => finished.map(|()| Flushed::Done),
                };
            };
            let sent = sink.send(&chunk.as_ref()[*offset..]);
            self.is_blocked.store(sent.is_err(), Ordering::Relaxed);
            match sent {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    *offset += written;
                    at_once += written;
                    self.writing.fetch_sub(written, Ordering::Relaxed);
                    self.written.fetch_add(written as u64, Ordering::Relaxed);
                    if *offset == chunk.as_ref().len() {
                        recycle(current.take(), limits);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    // The client may take a long time to read the rest, so free the part that was already sent.
                    // Otherwise, that part would occupy memory that the limits no longer account for.
                    *offset = chunk.shrink(*offset);
                    self.queue.lock().rope.shrink();
                    return Ok(Flushed::Blocked);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns whether the socket has accepted all output.
    pub(crate) fn is_drained(&self) -> bool {
        // Keep the writer locked, or another thread could take the last chunk from the queue between the two checks.
        let writer = self.writer.lock();
        let is_sent = writer.current.is_none() && self.queue.lock().is_empty();
        drop(writer);
        is_sent
            && self.translation().is_none_or(|translation| translation.is_flushed())
            && self.records.as_ref().is_none_or(|records| records.lock().is_flushed())
    }

    /// Waits until the socket can take more bytes. Only the task that serves the connection may call this.
    pub(crate) async fn writable(&self) {
        let retry = self.send_queue.lock().retry();
        if let Some(wait) = retry {
            return tokio::time::sleep(wait).await;
        }
        poll_fn(|context| match &*self.socket.read() {
            _ if self.may_retry.load(Ordering::Relaxed) => Poll::Ready(()),
            // Ignore errors: the next write reports them.
            Some(socket) => socket.as_ref().poll_write_ready(context).map(drop),
            None => Poll::Ready(()),
        })
        .await;
    }

    /// Returns whether [`Outbox::settle`] may free anything.
    pub(crate) fn is_unsettled(&self) -> bool {
        self.send_queue.lock().has_drawn()
    }

    /// Stops counting the bytes in the socket that the client has acknowledged.
    pub(crate) fn settle(&self, limits: &Limits) {
        self.with_socket(|socket| self.send_queue.lock().settle(&limits.sent, socket));
    }

    /// Returns the number of bytes that wait in the socket to be read.
    pub(crate) fn unread_bytes(&self) -> u64 {
        let socket = self.socket.read();
        socket
            .as_ref()
            .and_then(|half| rustix::io::ioctl_fionread(half.as_ref()).ok())
            .unwrap_or(0)
    }

    /// Calls `use_socket`, unless the socket is closed.
    pub(crate) fn with_socket(&self, use_socket: impl FnOnce(&socket2::Socket)) {
        if let Some(socket) = &*self.socket.read() {
            use_socket(&SockRef::from(socket.as_ref()));
        }
    }

    /// Makes the kernel drop unsent output and reset the connection when the socket is closed.
    pub(crate) fn reset_at_close(&self) {
        // A broken connection needs no reset.
        self.with_socket(|socket| drop(socket.set_linger(Some(std::time::Duration::ZERO))));
    }

    /// Shows the client at once that its connection has ended, without the queued output. Any thread may call this.
    pub(crate) fn hang_up(&self) {
        self.has_hung_up.store(true, Ordering::Relaxed);
        // A broken connection needs no shutdown.
        self.with_socket(|socket| drop(socket.shutdown(std::net::Shutdown::Write)));
    }

    pub(crate) fn has_hung_up(&self) -> bool {
        self.has_hung_up.load(Ordering::Relaxed)
    }

    /// Shuts down the write half of the socket.
    pub(crate) fn end(&self) {
        let socket = self.socket.read();
        let Some(socket) = &*socket else { return };
        if let Some(records) = &self.records {
            let mut records = records.lock();
            records.end();
            // Ignore an error here: even without the TLS alert, the peer sees that the socket is closed.
            let _ = records.flush(&mut self.sink(socket));
        }
        // A broken connection needs no shutdown.
        let _ = SockRef::from(socket.as_ref()).shutdown(std::net::Shutdown::Write);
    }

    /// Drops the socket's write half, which closes the socket. The outbox itself lives until the connection's watches
    /// are removed, which may take seconds. Closing early lets the client see the disconnect promptly and frees the
    /// file descriptor.
    pub(crate) fn release(&self) {
        let Some(socket) = self.socket.write().take() else {
            return;
        };
        if let Some(mut records) = self.records.as_ref().map(|records| records.lock())
            && records.is_flushed()
        {
            // Like Java, send the TLS alert after an expiry or a takeover too, but never wait for the socket.
            records.end();
            let _ = records.flush(&mut self.sink(&socket));
        }
    }
}

fn recycle(chunk: Option<Chunk>, limits: &Limits) {
    if let Some(Chunk::Owned(mut buffer)) = chunk
        && buffer.capacity() <= POOLED_BYTES_MAX.min(limits.reply_bytes_max() / POOL_PARTS / POOLED_MAX)
    {
        buffer.clear();
        POOL.with_borrow_mut(|pool| {
            if pool.len() < POOLED_MAX {
                pool.push(buffer);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::Value;
    use zebu_proto::jute::Write;

    use super::*;

    fn limits() -> Limits {
        Limits::default()
    }

    async fn outbox() -> Outbox {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await;
        Outbox::new(socket.unwrap().into_split().1, None)
    }

    #[test]
    fn buffers_for_reuse_shrink_with_the_memory_limit() {
        let pooled = |limits: &Limits| {
            empty_pool();
            for bytes in [1 << 20, 700 << 10, 16 << 10] {
                recycle(Some(Chunk::Owned(Vec::with_capacity(bytes))), limits);
            }
            POOL.with_borrow(Vec::len)
        };
        assert_eq!(pooled(&limits()), 3);
        assert_eq!(pooled(&limits().within(zebu_node::MemoryShares::of(64 << 20))), 1);
    }

    /// A reply can hold both a long child list and node data by reference. Only the child list counts toward the
    /// memory limit for unsent replies, because the node data is stored in the tree anyway.
    #[tokio::test]
    async fn shared_bytes_that_are_not_part_of_the_tree_count_as_memory_of_replies() {
        const LEN: usize = 1 << 20;
        let limits = limits();
        let value = Value::from(&vec![7; LEN][..]);
        for total in [LEN, 2 * LEN] {
            let outbox = outbox().await;
            let mut queue = outbox.lock();
            queue.rope.put_shared(&value);
            queue.rope.put_counted(&value);
            outbox.count(&mut queue, &limits);
            assert_eq!(limits.held().unsent_bytes, total);
        }
    }

    #[tokio::test]
    async fn herd_pays_once_for_its_list() {
        let limits = limits().within(zebu_node::MemoryShares::of(64 << 20));
        let [list, other] = [(); 2].map(|()| Value::from(&vec![7; 4 << 20][..]));
        let keep = |outbox: &Outbox, list: &Value| {
            let mut queue = outbox.lock();
            let mark = queue.rope.mark();
            queue.rope.put_counted(list);
            outbox.charge_reply(&mut queue, &limits, &mark, list.len())
        };
        let mut herd = Vec::new();
        for number in 0..30 {
            let outbox = outbox().await;
            assert_eq!(keep(&outbox, &list), if number == 0 { 4 << 20 } else { 0 });
            herd.push(outbox);
        }
        assert_eq!(keep(&herd[0], &other), 4 << 20);
        herd.iter().for_each(|outbox| outbox.give_up(&limits));
        assert_eq!(limits.held().unsent_bytes, 0);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn sockets_of_clients_that_do_not_read_hold_little_together() {
        let memory = zebu_node::MemoryShares::of(16 << 20);
        let (limits, mut sockets) = (limits().within(memory), Vec::new());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        for _ in 0..20 {
            let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let outbox = Outbox::new(listener.accept().await.unwrap().0.into_split().1, None);
            outbox.writable().await;
            outbox.lock().rope.put(&vec![7; 2 << 20]);
            (0..20).for_each(|_| assert_eq!(outbox.flush(&limits), Flushed::Blocked));
            sockets.push((outbox, client));
        }
        let mut held = 0;
        for (outbox, _) in &sockets {
            outbox.with_socket(|socket| held += crate::connection::send_queue::Gauge::unacknowledged(socket) as u64);
        }
        let pool = memory.sent_bytes();
        assert!((pool / 4..=pool + 20 * (8 << 10)).contains(&held), "{held}");
    }

    /// The connection's task closes the socket once it is drained, while the node thread may be writing the reply to
    /// `closeSession`.
    #[tokio::test]
    async fn output_that_another_thread_is_writing_is_not_drained() {
        let outbox = outbox().await;
        let mut queue = outbox.lock();
        queue.rope.put(&[0]);
        std::thread::scope(|scope| {
            let check = scope.spawn(|| outbox.is_drained());
            // The check waits for the queue and holds the writer, so `write_all` cannot take the chunk meanwhile.
            zebu_testkit::wait::until("the check holds the writer", || outbox.writer.is_locked());
            if let Some(mut writer) = outbox.writer.try_lock_for(std::time::Duration::from_millis(50)) {
                writer.current = queue.rope.take_chunk();
            }
            drop(queue);
            assert!(!check.join().unwrap());
        });
    }

    #[tokio::test]
    async fn only_unrequested_bytes_count_against_a_stalled_client() {
        let (outbox, limits) = (outbox().await, limits());
        let mut queue = outbox.lock();
        assert_eq!(outbox.push(&mut queue, &limits, |rope| rope.put(&[0; 10])), 10);
        // Put a 1000-byte reply between two 10-byte watch events. The client asked for the reply, so only the 20 bytes
        // of events count toward the client's backlog.
        queue.rope.put(&[0; 1000]);
        assert_eq!(outbox.push(&mut queue, &limits, |rope| rope.put(&[0; 10])), 20);
        while queue.rope.take_chunk().is_some() {}
        assert_eq!(
            outbox.push(&mut queue, &limits, |rope| rope.put(&[0; 10])),
            10,
            "all is taken"
        );
    }
}
