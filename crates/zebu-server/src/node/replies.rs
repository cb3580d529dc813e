//! Queues the node thread's replies until they are written to the clients' sockets.

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use zebu_node::{Answered, Answers, ClientRequests, Close, Connection as _, Outputs, Rope, SessionHandle, cost_of};
use zebu_proto::client::{ConnectResponse, path_in_head};
use zebu_proto::jute::Write as _;
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{Millis, OpCode, SessionId, Xid, Zxid};
use zebu_tree::Outcome;

use crate::base::clock;
use crate::connection::backlog::EventStore;
use crate::connection::conn::ConnHandle;
use crate::node::debug_log::DebugLog;
use crate::state::events::NodeEvent;
use crate::state::shared::Shared;
use crate::telemetry::audit::{Journal, path_of};
use crate::telemetry::oversized::{Incident, excess_of_reply};
use crate::telemetry::slow::SlowRequests;
use crate::telemetry::stats::{Reading, Replies as ReplyStats, Run, fine};

const LOG_TARGET: &str = "zebu_server::replies";

/// Typical size of a reply to a write, and the most requests for whose replies a buffer is allocated in advance.
const REPLY_BYTES: usize = 128;
const EXPECTED_REPLIES_MAX: usize = 128;
/// The node thread itself writes to this many sockets. Waking the threads of so few connections would cost more.
const WRITTEN_HERE_MAX: usize = 4;
/// Events are copied into an outbox up to this length, which is faster than storing them.
const COPIED_EVENTS_BYTES_MAX: usize = 4 << 10;

/// Delivers the node thread's replies and watch events to clients. Queues them in each connection's outbox, and tracks
/// which connections need to be flushed.
pub(crate) struct Replies {
    shared: Arc<Shared>,
    /// Connections that have output to write.
    noted: Vec<ConnHandle>,
    /// Addresses of clients that were disconnected for not reading their replies. The warnings about them are logged at
    /// the next flush.
    hopeless: Vec<SocketAddr>,
    events: EventStore,
    /// Watchers that were disconnected for lack of memory, with the length of their unsent events. Logged at the next flush.
    evicted: Vec<(SocketAddr, usize)>,
    /// Replies that are too long for Java clients. They are reported at the next flush.
    long_replies: Vec<Incident>,
    /// Monotonic timestamp for the current batch of replies.
    pub(crate) now: Millis,
    now_ns: u64,
    /// Zxid of the last applied transaction. When a client creates a session, this zxid is recorded in the statistics
    /// of its connection. Updated after each transaction and before each client handshake.
    last_zxid: Zxid,
    /// Number of requests answered since the last flush. `answered_bytes` is the total size of their frames.
    answers: usize,
    answered_bytes: usize,
    /// The same requests, as the admission of writes measures them.
    measured: Answers,
    /// Statistics for the latest series of consecutive replies to one connection. [`Replies::finish_run`] applies them
    /// to that connection's counters in a single update.
    run: Option<AnsweredRun>,
    /// Number of packets sent since the last flush.
    sent: u64,
    /// Length of the most recent packet. Reset to zero once the packet is counted as a reply or a watch event.
    sent_bytes: usize,
    /// Total length of the watch events sent since the last flush, without their four-byte length prefixes.
    event_bytes: usize,
    /// Number of write requests that got no reply because the client had disconnected. Reset at each flush.
    unanswered: u64,
    read_latency: Run,
    /// Latencies of reads that had to wait for an earlier request, reported as `read_commitproc_time_ms`. Only such
    /// reads reach the node thread, so this field receives the same samples as `read_latency`.
    waiting_read: Run,
    update_latency: Run,
    by_operation: ReplyStats,
    audit: Option<Journal>,
    debug: DebugLog,
    pub(crate) slow: SlowRequests,
}

/// A series of consecutive requests answered for one connection. The connection's counters are updated once for the
/// whole series, because each update has a measurable cost.
struct AnsweredRun {
    conn: ConnHandle,
    count: usize,
    latency: Reading,
    last: Answered,
    last_latency_ms: u64,
}

impl Outputs<ConnHandle> for Replies {
    fn send(&mut self, conn: &ConnHandle, encode: impl FnOnce(&mut Rope)) {
        self.count_event();
        let mut queue = conn.outbox.lock();
        if queue.is_over || conn.closing() == Some(Close::Now) {
            // Drop this reply, because the connection is closing. An earlier request may have gone unanswered, in which
            // case the client would receive this reply out of sequence.
            self.sent_bytes = 0;
            return;
        }
        let in_flight = || conn.in_flight.load(Ordering::Relaxed).clamp(1, EXPECTED_REPLIES_MAX);
        queue.rope.expect(|| in_flight() * REPLY_BYTES);
        let before = queue.rope.len();
        let limits = &self.shared.clients.limits;
        let pushed = conn.outbox.push(&mut queue, limits, encode);
        let after = queue.rope.len();
        let is_hopeless =
            after > before && limits.is_hopeless(pushed, || self.shared.memory.headroom()) && conn.outbox.is_blocked();
        queue.stats.sent += 1;
        let is_noted = std::mem::replace(&mut queue.is_noted, true);
        drop(queue);
        if !is_noted {
            self.noted.push(conn.clone());
        }
        self.sent += 1;
        self.sent_bytes = after.saturating_sub(before);
        if is_hopeless {
            self.hopeless.push(conn.peer);
            conn.close(Close::Now);
            conn.outbox.give_up(&self.shared.clients.limits);
        }
    }

    fn send_event<'a>(&mut self, watchers: impl Iterator<Item = &'a ConnHandle>, frame: &[u8]) {
        self.count_event();
        let mut stored = None;
        for conn in watchers {
            let mut queue = conn.outbox.peek();
            if queue.is_over || conn.closing() == Some(Close::Now) {
                continue;
            }
            match conn.outbox.len_with(&queue) + frame.len() <= COPIED_EVENTS_BYTES_MAX {
                true => queue.rope.put(frame),
                false => queue.push_stored(stored.get_or_insert_with(|| self.events.store(frame))),
            }
            queue.stats.sent += 1;
            if !std::mem::replace(&mut queue.is_noted, true) {
                self.noted.push(conn.clone());
            }
            self.sent += 1;
            self.event_bytes += frame.len().saturating_sub(4);
        }
        let limits = &self.shared.clients.limits;
        if stored.take().is_some() && limits.event_bytes() > limits.event_bytes_max() {
            self.make_room_for_events();
        }
    }

    fn sent_read(&mut self, conn: &ConnHandle, op: i32, body: &[u8]) {
        // The output for `setWatches` is many events, each a frame of its own.
        if let Some(known) = OpCode::from_i32(op).filter(|op| !op.sets_watches()) {
            self.check_length(conn, op, || path_in_head(known, body).map(Into::into));
        }
    }

    fn answered(&mut self, conn: &ConnHandle, answered: Answered) {
        self.debug.answered(conn, &answered, None);
        if answered.is_refused
            && let Some(audit) = &mut self.audit
        {
            audit.refused(conn.session(), answered.xid);
        }
        if answered.op == OpCode::Sync.code() {
            self.slow
                .observe(|| (conn.session(), conn.peer), &answered, None, self.now);
        }
        self.count_answer(conn, answered, false);
    }

    fn abandoned(&mut self, bytes: usize) {
        self.answers += 1;
        self.answered_bytes += bytes;
        self.unanswered += 1;
    }

    fn begin_catch_up(&mut self, conn: &ConnHandle) {
        conn.in_flight.fetch_add(1, Ordering::SeqCst);
    }

    fn caught_up(&mut self, conn: &ConnHandle) {
        self.finish_run();
        // The client's pings may have waited behind its reads.
        if let Some(session) = conn.session_handle() {
            session.touch(self.now);
        }
        conn.in_flight.fetch_sub(1, Ordering::SeqCst);
        // Schedule the connection for the next flush, which wakes its task. The task may be waiting until no requests
        // are in flight.
        if !std::mem::replace(&mut conn.outbox.lock().is_noted, true) {
            self.noted.push(conn.clone());
        }
    }

    fn established(&mut self, conn: &ConnHandle, session: &Arc<SessionHandle>, response: &ConnectResponse) {
        self.debug.established(conn, session);
        if !conn.is_renewal.load(Ordering::Relaxed) {
            self.count_session(conn);
        }
        // Count the handshake response as sent now, rather than at the next flush. The connection's task may send the
        // response before that flush, and a client that then queried the statistics would find one packet missing.
        self.shared.stats.sent.add(1);
        // The client could send nothing while it waited for this response.
        session.touch(self.now);
        let secret = self.shared.clients.users.read().sessions.issue(session.id());
        conn.has_secret_password.store(secret.is_some(), Ordering::Relaxed);
        let password = secret.unwrap_or(response.password);
        conn.establish(session, &ConnectResponse { password, ..*response }, clock::wall());
        if !std::mem::replace(&mut conn.outbox.lock().is_noted, true) {
            self.noted.push(conn.clone());
        }
    }

    fn close(&mut self, conn: &ConnHandle, close: Close) {
        conn.close(close);
    }

    fn answered_write(&mut self, conn: &ConnHandle, answered: Answered, txn: &Txn) {
        self.debug.answered(conn, &answered, Some(txn));
        self.slow
            .observe(|| (conn.session(), conn.peer), &answered, Some(txn), self.now);
        self.check_length(conn, answered.op, || match txn {
            Txn::Multi(elements) => elements.iter().find_map(path_of).map(Into::into),
            txn => path_of(txn).map(Into::into),
        });
        self.count_answer(conn, answered, true);
    }

    fn applied(&mut self, record: &TxnRecord, outcome: &Outcome) {
        self.debug.applied(record);
        self.last_zxid = record.header.zxid;
        self.slow.applied(record.header.zxid);
        self.measured.applied(record.header.time);
        if let Some(audit) = &mut self.audit {
            audit.applied(record, outcome);
        }
    }

    fn ephemeral_deleted(&mut self, session: SessionId, path: &str) {
        if let Some(audit) = &mut self.audit {
            audit.ephemeral_deleted(session, path);
        }
    }
}

impl Replies {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: shared.clone(),
            noted: Vec::new(),
            hopeless: Vec::new(),
            events: shared.clients.limits.event_store(),
            evicted: Vec::new(),
            long_replies: Vec::new(),
            now: shared.clock.mono(),
            now_ns: shared.clock.ns(),
            last_zxid: Zxid::ZERO,
            answers: 0,
            answered_bytes: 0,
            measured: Answers::default(),
            run: None,
            sent: 0,
            sent_bytes: 0,
            event_bytes: 0,
            unanswered: 0,
            read_latency: Run::default(),
            waiting_read: Run::default(),
            update_latency: Run::default(),
            by_operation: ReplyStats::new(),
            audit: shared.audit.clone().map(Journal::new),
            debug: DebugLog::default(),
            slow: SlowRequests::new(&shared.config),
        }
    }

    /// Sets the timestamp for the next batch of replies.
    pub(crate) fn set_time(&mut self, instant: Instant) {
        self.now_ns = self.shared.clock.ns_at(instant);
        self.now = Millis(self.now_ns / 1_000_000);
    }

    /// Collects data from an event for the statistics and the slow-request log. Call this before the event is handled.
    pub(crate) fn note(&mut self, event: &NodeEvent) {
        if let NodeEvent::Connect { .. } = event {
            // A new session records `last_zxid` in its connection's statistics, so bring the value up to date. This
            // matters only for local sessions. For a global session, applying the `createSession` transaction updates
            // `last_zxid` anyway.
            self.last_zxid = self.shared.replica.read().tree().last_zxid();
        }
        if let NodeEvent::Logged(batch) = event {
            self.slow.logged(batch.last_zxid(), self.now);
        }
    }

    /// Passes requests that the node has just handled to the audit log and the debug log.
    pub(crate) fn handled(&mut self, requests: ClientRequests) {
        self.debug.asked(&requests);
        if let Some(audit) = &mut self.audit {
            audit.asked(requests);
        }
    }

    /// Stops tracking in-flight requests for the audit log and the slow-request log, because the server's role has
    /// changed.
    pub(crate) fn forget(&mut self) {
        self.slow.forget();
        if let Some(audit) = &mut self.audit {
            audit.forget();
        }
    }

    /// Frees an eighth of the memory for events, so that this scan is rare. If compaction is not enough, closes the
    /// watchers that are furthest behind. This cannot wait for a periodic check: one transaction can fill the memory.
    #[cold]
    fn make_room_for_events(&mut self) {
        let clients = &self.shared.clients;
        let conns: Vec<_> = clients.conns.lock().values().cloned().collect();
        let mut behind = Vec::new();
        for conn in conns {
            let mut queue = conn.outbox.peek();
            queue.compact(&mut self.events);
            let bytes = queue.lengths().events;
            drop(queue);
            behind.extend((bytes > 0).then_some((bytes, conn)));
        }
        behind.sort_unstable_by_key(|(bytes, _)| Reverse(*bytes));
        for (bytes, conn) in behind {
            if clients.limits.event_bytes() <= clients.limits.event_bytes_max() / 8 * 7 {
                break;
            }
            conn.close(Close::Now);
            conn.outbox.give_up(&clients.limits);
            self.evicted.push((conn.peer, bytes));
        }
    }

    /// Records a new session in the server and connection statistics. Source: `FinalRequestProcessor`, `createSession`.
    fn count_session(&self, conn: &ConnHandle) {
        let received = conn.awaits_session_since();
        let latency_ms = self.now.since(received);
        let stats = &self.shared.stats;
        stats.ops.add_session();
        // A local session is created without a transaction, so it does not count as a write.
        let latencies = match self.shared.has_local_sessions() {
            true => &stats.read_latency,
            false => &stats.update_latency,
        };
        latencies.add(fine::from_ms(latency_ms), 1);
        let answered = Answered {
            op: OpCode::CreateSession.code(),
            is_refused: false,
            xid: Xid(0),
            zxid: self.last_zxid,
            received,
            received_ns: 0,
            taken: self.now,
            bytes: 0,
        };
        let latency = Reading::of(latency_ms, 1);
        let mut queue = conn.outbox.peek();
        queue.stats.answered(&answered, &latency, latency_ms, self.now);
    }

    /// Notes the reply that was just sent, if it is too long for Java clients.
    #[inline]
    fn check_length(&mut self, conn: &ConnHandle, op: i32, path: impl FnOnce() -> Option<String>) {
        let bytes = self.sent_bytes.saturating_sub(4);
        if let Some((excess, limit)) = excess_of_reply(bytes, self.shared.clients.frame_bytes_max)
            && !conn.is_keeper_client()
        {
            self.long_replies.push(Incident {
                excess,
                op,
                path: path(),
                peer: conn.peer,
                session: conn.session(),
                bytes,
                limit,
                at: self.now,
            });
        }
    }

    /// Records a request in the server and connection statistics.
    fn count_answer(&mut self, conn: &ConnHandle, answered: Answered, is_committed: bool) {
        self.measured
            .add(cost_of(1, answered.bytes), answered.received_ns / 1000, is_committed);
        let latency_ms = self.now.since(answered.received);
        let latency = fine::from_ns(self.now_ns.saturating_sub(answered.received_ns));
        self.answers += 1;
        self.answered_bytes += answered.bytes;
        let stats = &self.shared.stats;
        if OpCode::is_client_write(answered.op) {
            self.update_latency.add(&stats.update_latency, latency);
        } else {
            self.read_latency.add(&stats.read_latency, latency);
            self.waiting_read.add(&stats.node.waiting_read_ms, latency_ms);
        }
        self.by_operation
            .add(stats, answered.op, std::mem::take(&mut self.sent_bytes));
        conn.large.end(answered.bytes);
        match &mut self.run {
            Some(run) if Arc::ptr_eq(&run.conn.0, &conn.0) => {
                run.count += 1;
                run.latency.add(latency_ms, 1);
                run.last = answered;
                run.last_latency_ms = latency_ms;
            }
            _ => {
                self.finish_run();
                if let Some(session) = conn.session_handle() {
                    // Reset the session timeout. The client may have been silent only because it was waiting for this
                    // reply, so even a long wait must not make its session expire.
                    session.touch(self.now);
                }
                self.run = Some(AnsweredRun {
                    conn: conn.clone(),
                    count: 1,
                    latency: Reading::of(latency_ms, 1),
                    last: answered,
                    last_latency_ms: latency_ms,
                });
            }
        }
    }

    /// Counts the most recent packet as a watch event by adding its length to `event_bytes`. Does nothing if the packet
    /// was already counted as a reply.
    const fn count_event(&mut self) {
        let bytes = std::mem::replace(&mut self.sent_bytes, 0);
        self.event_bytes += bytes.saturating_sub(4);
    }

    /// Writes the queued output to the sockets, or passes that work to the threads of the connections.
    pub(crate) fn flush(&mut self) {
        if self.slow.has_found() {
            let applied = self.shared.clock.mono();
            self.write_out();
            self.slow.report(applied, self.shared.clock.now());
        } else {
            self.write_out();
        }
        self.slow.forget_applied();
    }

    /// Updates a connection's counters after one or more consecutive replies to it. Adds the requests to the
    /// connection's statistics, and subtracts them from its requests in flight. The replies themselves are already
    /// queued.
    fn finish_run(&mut self) {
        let Some(run) = self.run.take() else { return };
        let AnsweredRun { conn, count, .. } = run;
        let mut queue = conn.outbox.peek();
        queue
            .stats
            .answered(&run.last, &run.latency, run.last_latency_ms, self.now);
        let is_noted = std::mem::replace(&mut queue.is_noted, true);
        // A courier may still have the connection on its list. It clears `is_noted` under this lock, and then wakes a
        // paused connection that has nothing in flight. If it could do so before this decrement, nobody would wake it.
        conn.in_flight.fetch_sub(count, Ordering::SeqCst);
        drop(queue);
        if !is_noted {
            self.noted.push(conn);
        }
    }

    fn write_out(&mut self) {
        self.debug.flush();
        self.finish_run();
        if let Some(audit) = &mut self.audit {
            audit.flush();
        }
        if self.answers > 0 {
            let limits = &self.shared.clients.limits;
            limits.finish(self.answers, self.answered_bytes);
            let measured = std::mem::take(&mut self.measured);
            self.shared.clients.turns.finished(&measured, limits, self.now_ns);
            self.answers = 0;
            self.answered_bytes = 0;
            let stats = &self.shared.stats;
            self.read_latency.report(&stats.read_latency);
            self.waiting_read.report(&stats.node.waiting_read_ms);
            self.update_latency.report(&stats.update_latency);
            self.by_operation.report(stats);
        }
        if self.sent > 0 {
            self.shared.stats.sent.add(std::mem::take(&mut self.sent));
            self.count_event();
        }
        if self.event_bytes > 0 {
            let event_bytes = std::mem::take(&mut self.event_bytes);
            self.shared.stats.event_bytes.add(event_bytes as u64);
        }
        if self.unanswered > 0 {
            let unanswered = std::mem::take(&mut self.unanswered);
            self.shared.stats.requests.unanswered.add(unanswered);
        }
        for peer in self.hopeless.drain(..) {
            tracing::warn!(target: LOG_TARGET, %peer, "connection closed: the client is not reading, and too much unsent data is queued for it");
        }
        for (peer, unsent_bytes) in self.evicted.drain(..) {
            tracing::warn!(target: LOG_TARGET, %peer, unsent_bytes, "connection closed: the memory for unsent watch events is used up, and this client is furthest behind; its persistent watches miss these events");
        }
        let clients = &self.shared.clients;
        while let Some(incident) = self.long_replies.pop() {
            clients.oversized.report(incident, &self.shared.stats.requests);
        }
        if self.noted.len() <= WRITTEN_HERE_MAX {
            self.noted
                .drain(..)
                .for_each(|conn| conn.send_noted(|outbox| outbox.flush_from_node(&clients.limits)));
        } else {
            clients.couriers.hand_over(&mut self.noted);
        }
    }
}

#[cfg(test)]
mod tests {
    use zebu_testkit::client::Session;
    use zebu_testkit::wait::until;

    use super::*;
    use crate::{Config, Server};

    /// A courier that finds its note still in force must also see that the requests are answered. Otherwise nobody
    /// wakes a throttled connection.
    #[test]
    fn connection_is_noted_and_counted_in_one_step() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let client = Session::new(server.client_address(), 30_000);
        let conn = ConnHandle(server.shared.clients.conns.lock().values().next().unwrap().clone());
        // The client can have its reply before the node has noted the connection. Sessions are counted after that step.
        until("the session", || {
            server.shared.clients.sessions.load(Ordering::Relaxed) == 1
        });
        let mut replies = Replies::new(&server.shared);
        let answered = Answered {
            op: OpCode::SetData.code(),
            is_refused: false,
            xid: Xid(1),
            zxid: Zxid(1),
            received: replies.now,
            received_ns: 0,
            taken: replies.now,
            bytes: 0,
        };
        std::thread::scope(|scope| {
            let node = scope.spawn(|| {
                for _ in 0..20_000 {
                    let mut queue = conn.outbox.peek();
                    queue.is_noted = false;
                    conn.in_flight.fetch_add(1, Ordering::SeqCst);
                    drop(queue);
                    replies.count_answer(&conn, answered, false);
                    replies.finish_run();
                    replies.noted.clear();
                }
            });
            while !node.is_finished() {
                let queue = conn.outbox.peek();
                assert!(!queue.is_noted || conn.in_flight.load(Ordering::SeqCst) == 0);
            }
        });
        drop((client, replies));
        server.stop();
    }

    #[test]
    fn latency_of_new_sessions_counts_as_that_of_writes() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let address = server.client_address();
        let clients = [(); 3].map(|()| Session::new(address, 30_000));
        let count = || server.shared.stats.update_latency.read().count;
        assert_eq!(count(), 3);
        assert!(clients[0].resume(address).is_some());
        assert_eq!(count(), 3, "a resumed session does not count");
        server.stop();
    }

    #[test]
    fn only_the_watcher_that_is_furthest_behind_is_closed_at_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::for_test(dir.path());
        config.memory_limit_bytes = Some(0);
        let server = Server::start(config).unwrap();
        // With a real limit, the memory of the other tests would count too.
        server
            .shared
            .clients
            .limits
            .resize(zebu_node::MemoryShares::of(6 * (16 << 20)));
        let _clients = [(); 5].map(|()| Session::new(server.client_address(), 30_000));
        let clients = &server.shared.clients;
        let conns: Vec<_> = clients.conns.lock().values().cloned().map(ConnHandle).collect();
        let closed = || Vec::from_iter((0..5).filter(|at| conns[*at].closing().is_some()));
        let mut replies = Replies::new(&server.shared);
        let mut send = |watchers: &[ConnHandle]| replies.send_event(watchers.iter(), &[0; 1000]);
        while clients.limits.event_bytes() < 12 << 20 {
            send(&conns[4..]);
        }
        while closed().is_empty() {
            send(&conns);
            assert!(clients.limits.event_bytes() <= 16 << 20);
        }
        assert_eq!(closed(), [4]);
        assert!(
            conns[0].outbox.peek().stats.sent > 3000,
            "the others share their events"
        );
        assert!(!clients.limits.is_tight(), "replies are not held back");
    }
}
