//! Periodically checks all connections.
//!
//! The server stops reading from a connection that has more than 1 MiB of unsent replies. The server then cannot see
//! the pings that keep the client's session alive. Instead, every successful write to that socket counts as a ping,
//! because it shows that the client is still reading. The kernel reports a socket as writable only after much of its
//! buffer has drained, which can take so long with a slow client that its session would expire. The sweeper therefore
//! tries to write to the socket periodically, without waiting for the kernel's report.

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use zebu_node::{Close, bucket_end, has_waited_too_quietly};
use zebu_proto::Millis;

use self::replaced::Replaced;
use crate::connection::conn::{Conn, Progress};
use crate::connection::record::Direction;
use crate::connection::transfer::Transfer;
use crate::ops::console::Console;
use crate::ops::culprits;
use crate::state::shared::{ServerRole, Shared};
use crate::state::thread::{PanicGuard, guarded};
use crate::state::{heartbeat, leftovers};

pub(crate) mod referee;
mod replaced;
pub(crate) mod unread;

const LOG_TARGET: &str = "zebu_server::sweeper";

/// A socket with so many unread bytes may be full, so that its client cannot send.
const FULL_SOCKET_BYTES_MIN: u64 = 16 << 10;

/// Reason for closing a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The client is not reading its replies.
    Stalled,
    /// The client did not establish a session in time.
    NoSession,
    /// Nothing has arrived from the client for longer than its session's timeout.
    Silent,
    /// Likewise, but the client waits for memory, and its full socket may be the cause.
    NoRoom,
}

/// Periodically closes the connections of misbehaving clients. Also starts removing the watches of closed connections,
/// and the search for nodes near a limit.
pub(crate) async fn run(shared: Arc<Shared>, console: Arc<Console>) {
    let _guard = PanicGuard::new(&shared);
    let mut end = shared.end();
    let mut watch_sweeper: Option<JoinHandle<()>> = None;
    let mut replaced = Replaced::new();
    let (mut census, mut census_due) = (None::<tokio::task::JoinHandle<()>>, Millis(0));
    loop {
        tokio::select! {
            () = tokio::time::sleep(heartbeat::INTERVAL) => {}
            _ = end.wait_for(Option::is_some) => return,
        }
        replaced.measure(&shared).await;
        let now = shared.clock.mono();
        shared.clients.heartbeat.beat(now);
        tend_lists(&shared);
        console.record(&shared);
        shared.remark_log.log(now);
        if watch_sweeper.as_ref().is_none_or(JoinHandle::is_finished) && shared.watches.0.lock().wants_sweep() {
            let own = shared.clone();
            watch_sweeper = guarded(&shared, "zebu-watches", move || leftovers::sweep_watches(&own)).ok();
        }
        if now >= census_due && census.as_ref().is_none_or(tokio::task::JoinHandle::is_finished) {
            let own = shared.clone();
            census_due = now.plus(culprits::TEND_EVERY_MS);
            census = Some(tokio::task::spawn_blocking(move || {
                let _guard = PanicGuard::new(&own);
                culprits::tend(&own);
            }));
        }
        for (peer, fault) in close_faulty(&shared, now, &replaced) {
            report(peer, fault);
        }
    }
}

/// Ages the cached lists, unless a writer keeps the tree for long: the sweeper must not depend on the node thread.
fn tend_lists(shared: &Shared) {
    const PATIENCE: Duration = Duration::from_millis(5);
    let is_tight = shared.memory.shares.get().is_tight(shared.memory.used().process);
    let evicted = shared
        .replica
        .try_read_for(PATIENCE)
        .map(|replica| replica.tend_lists(is_tight));
    drop(evicted);
}

/// Closes the connections of misbehaving clients. Of those that do not read, it closes only as many as the process needs
/// to keep its limit, starting with those that use the most memory.
fn close_faulty(shared: &Shared, now: Millis, replaced: &Replaced) -> Vec<(SocketAddr, Fault)> {
    let limits = &shared.clients.limits;
    let judge = Judge {
        now,
        interval_ms: u64::from(shared.config.limits.sessionless_cnxn_timeout_ms).max(1),
        is_learner: matches!(shared.role(), ServerRole::Follower | ServerRole::Observer),
        was_paused: (shared.clients.heartbeat).has_missed(now, u64::from(shared.config.tick_time_ms)),
    };
    let (mut closed, mut stalled) = (Vec::new(), Vec::new());
    for conn in shared.clients.conns.lock().values() {
        let read = conn.progress();
        conn.replaced.store(replaced.of(conn), Ordering::Relaxed);
        let bytes = if read.is_behind { conn.reply_bytes() } else { 0 };
        if bytes > 0 {
            (conn.outbox).hold_unasked(|| limits.rooms.replies.adopt(Transfer::new(conn, Direction::Reply)));
        }
        match judge.fault_after(conn, &read) {
            Some(Fault::Stalled) if bytes > 0 => stalled.push((bytes, conn.clone())),
            None | Some(Fault::Stalled) => {}
            Some(fault) => {
                if fault == Fault::NoSession {
                    shared.stats.connections.sessionless_expired.add(1);
                }
                conn.close(Close::Now);
                closed.push((conn.peer, fault));
            }
        }
    }
    stalled.sort_unstable_by_key(|(bytes, _)| Reverse(*bytes));
    let mut excess =
        limits.dangerous_excess(|| (shared.memory.measure()).map_or(u64::MAX, |_| shared.memory.headroom()));
    for (bytes, conn) in stalled {
        if excess > 0 {
            excess = excess.saturating_sub(bytes);
            conn.close(Close::Now);
            closed.push((conn.peer, Fault::Stalled));
        }
    }
    closed
}

/// Criteria for deciding whether to close a connection.
struct Judge {
    now: Millis,
    /// Time limit for a new client to request a session, in milliseconds. The check for silent clients also uses this
    /// value: it rounds session deadlines up to a multiple of it.
    interval_ms: u64,
    /// Only followers and observers close idle connections. A leader or standalone server expires the session instead.
    is_learner: bool,
    /// Whether this process has just been stalled. Clients then seem silent while their messages wait in the sockets.
    was_paused: bool,
}

impl Judge {
    /// Lets a connection go on whose replies have piled up.
    fn nudge(&self, conn: &Conn, read: &Progress) {
        // A full socket holds the client's pings back, so reading replies is a sign of life too.
        if read.bytes > 0 {
            conn.arrivals.note_alive(self.now);
        }
        // Each side waits for the other to read. The server gives in, as far as its memory allows.
        if read.has_stalled() && conn.outbox.unread_bytes() >= FULL_SOCKET_BYTES_MIN {
            conn.sends_first.store(true, Ordering::Relaxed);
        }
        conn.outbox.retry_blocked_write();
        conn.wake.notify_one();
    }

    fn fault_after(&self, conn: &Conn, read: &Progress) -> Option<Fault> {
        let Some(session) = conn.session_handle() else {
            let active = conn.opened.max(Millis(conn.word_sent_at.load(Ordering::Relaxed)));
            let until = conn.awaits_session_until().unwrap_or(active.plus(self.interval_ms));
            return (self.now > until).then_some(Fault::NoSession);
        };
        let is_unread = conn.is_unread.load(Ordering::Relaxed);
        let is_owed_answer = conn.in_flight.load(Ordering::Acquire) > 0;
        let is_silent = if is_unread || is_owed_answer {
            if conn.is_choked.load(Ordering::Acquire) {
                self.nudge(conn, read);
            }
            // Asking the kernel takes a system call.
            let unread_bytes = (is_unread || self.was_paused).then(|| conn.outbox.unread_bytes());
            let quiet_since = conn.arrivals.quiet_since(unread_bytes.unwrap_or(0), self.now);
            // A client that waits for the server has a whole timeout to come back, if its connection is closed now.
            let waits_for_server = is_owed_answer
                || conn.awaits_room.load(Ordering::Relaxed)
                || unread_bytes >= Some(FULL_SOCKET_BYTES_MIN);
            session.touch(if waits_for_server { self.now } else { quiet_since });
            has_waited_too_quietly(quiet_since, session.timeout_ms(), self.now)
        } else {
            // The expiry would not close an abandoned connection, whose client keeps the session through another server.
            self.is_learner && !self.was_paused && bucket_end(session.deadline(), self.interval_ms) < self.now
        };
        if is_silent && conn.awaits_room.load(Ordering::Relaxed) {
            Some(Fault::NoRoom)
        } else if is_silent {
            Some(Fault::Silent)
        } else {
            read.has_stalled().then_some(Fault::Stalled)
        }
    }
}

fn report(peer: SocketAddr, fault: Fault) {
    match fault {
        Fault::Stalled => {
            tracing::warn!(target: LOG_TARGET, %peer, "connection closed: the client does not read its replies, and the server is near its memory limit");
        }
        Fault::NoSession => {
            tracing::debug!(target: LOG_TARGET, %peer, "connection closed: timed out before a session was established")
        }
        Fault::NoRoom => {
            tracing::warn!(target: LOG_TARGET, %peer, "connection closed: a large request or reply has waited for memory for a whole session timeout; raise the memory limit");
        }
        Fault::Silent => {
            tracing::info!(target: LOG_TARGET, %peer, "connection closed: nothing has arrived from the client for longer than its session's timeout");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};

    use tokio::net::{TcpListener, TcpStream};
    use zebu_node::{ConnId, SessionTracker};
    use zebu_proto::client::ConnectResponse;
    use zebu_proto::jute::Write as _;
    use zebu_proto::{SessionId, WallMillis};
    use zebu_testkit::wait::until;

    use super::*;
    use crate::connection::limits::Limits;

    const TIMEOUT_MS: u64 = 4000;
    const INTERVAL_MS: u64 = 10_000;

    pub(super) async fn conn(id: u64) -> Conn {
        let (conn, client) = conn_and_client(id).await;
        // Keep the client's side open until the test ends.
        std::mem::forget(client);
        conn
    }

    async fn conn_and_client(id: u64) -> (Conn, std::net::TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let client = client.unwrap().into_std().unwrap();
        client.set_nonblocking(false).unwrap();
        let (socket, peer) = accepted.unwrap();
        let large = Limits::default().large.share();
        let conn = Conn::new(ConnId(id), peer, Millis(0), socket.into_split().1, None, large);
        (conn, client)
    }

    pub(super) fn establish(conn: &Conn) {
        let session = SessionTracker::new(2000).add(SessionId(1), TIMEOUT_MS, Millis(0));
        conn.establish(&session, &ConnectResponse::invalid(None), WallMillis(0));
    }

    impl Judge {
        fn fault(&self, conn: &Conn) -> Option<Fault> {
            self.fault_after(conn, &conn.progress())
        }
    }

    const fn judge(now: u64) -> Judge {
        Judge {
            now: Millis(now),
            interval_ms: INTERVAL_MS,
            is_learner: true,
            was_paused: false,
        }
    }

    #[tokio::test]
    async fn idle_connection_of_a_learner_is_closed_after_its_timeout() {
        let conn = conn(1).await;
        establish(&conn);
        assert_eq!(judge(INTERVAL_MS).fault(&conn), None);
        assert_eq!(judge(INTERVAL_MS + 1).fault(&conn), Some(Fault::Silent));
    }

    #[tokio::test]
    async fn waiting_connection_is_closed_a_timeout_after_its_last_bytes_although_answers_renew_its_session() {
        for (in_flight, is_unread) in [(1, false), (0, true)] {
            let conn = conn(1).await;
            establish(&conn);
            conn.in_flight.store(in_flight, Ordering::Relaxed);
            conn.is_unread.store(is_unread, Ordering::Relaxed);
            for now in [INTERVAL_MS, 2 * INTERVAL_MS] {
                conn.arrivals.note_read(12);
                assert_eq!(judge(now + 1).fault(&conn), None);
            }
            let last = 2 * INTERVAL_MS + 1 + TIMEOUT_MS;
            conn.session_handle().unwrap().touch(Millis(last));
            assert_eq!(judge(last).fault(&conn), None);
            assert_eq!(judge(last + 1).fault(&conn), Some(Fault::Silent));
        }
    }

    /// The runtime does not run after the first flush, so it never learns that the socket is writable again.
    #[tokio::test]
    async fn client_that_reads_too_slowly_to_make_its_socket_writable_is_alive() {
        let (conn, mut client) = conn_and_client(1).await;
        let limits = Limits::default();
        establish(&conn);
        conn.is_choked.store(true, Ordering::Relaxed);
        conn.is_unread.store(true, Ordering::Relaxed);
        conn.outbox.lock().rope.put(&vec![0; 64 << 20]);
        conn.outbox.writable().await;
        let has_written = || {
            let before = conn.outbox.written();
            conn.outbox.flush(&limits);
            conn.outbox.written() > before
        };
        while has_written() {}
        assert_eq!(judge(1).fault(&conn), None);
        io::copy(&mut (&mut client).take(conn.outbox.written()), &mut io::sink()).unwrap();
        assert!(has_written());
        assert_eq!(judge(INTERVAL_MS).fault(&conn), None);
        assert_eq!(conn.session_handle().unwrap().touched(), Millis(INTERVAL_MS));
    }

    #[tokio::test]
    async fn session_outlives_a_quiet_connection_only_if_a_full_socket_may_have_silenced_its_client() {
        let end = 2 + TIMEOUT_MS;
        for (unread_bytes, touched) in [(12, 1), (20 << 10, end)] {
            let (conn, mut client) = conn_and_client(1).await;
            establish(&conn);
            conn.is_unread.store(true, Ordering::Relaxed);
            client.write_all(&vec![0; unread_bytes]).unwrap();
            until("all has arrived", || conn.outbox.unread_bytes() == unread_bytes as u64);
            assert_eq!(judge(1).fault(&conn), None);
            assert_eq!(judge(end).fault(&conn), Some(Fault::Silent));
            assert_eq!(conn.session_handle().unwrap().touched(), Millis(touched));
        }
    }

    #[tokio::test]
    async fn client_may_wait_for_a_session_up_to_its_requested_timeout() {
        let conn = conn(1).await;
        assert_eq!(judge(INTERVAL_MS + 1).fault(&conn), Some(Fault::NoSession));
        conn.await_session(Millis(0), 40_000);
        assert_eq!(judge(40_000).fault(&conn), None);
        assert_eq!(judge(40_001).fault(&conn), Some(Fault::NoSession));
    }

    #[tokio::test]
    async fn reader_of_a_long_answer_stays_while_it_reads() {
        let conn = conn(1).await;
        conn.word_sent_at.store(INTERVAL_MS, Ordering::Relaxed);
        assert_eq!(judge(2 * INTERVAL_MS).fault(&conn), None);
        assert_eq!(judge(2 * INTERVAL_MS + 1).fault(&conn), Some(Fault::NoSession));
    }

    #[tokio::test]
    async fn client_whose_request_waits_for_memory_is_alive() {
        let conn = conn(1).await;
        establish(&conn);
        conn.arrivals.note_read(100);
        conn.awaits_room.store(true, Ordering::Relaxed);
        conn.is_unread.store(true, Ordering::Relaxed);
        assert_eq!(judge(INTERVAL_MS + 1).fault(&conn), None);
        assert_eq!(conn.session_handle().unwrap().touched(), Millis(INTERVAL_MS + 1));
    }
}
