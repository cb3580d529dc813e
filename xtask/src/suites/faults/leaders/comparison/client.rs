//! A client that keeps its session by the times of the Java client (`ClientCnxn.SendThread`).

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use zebu_testkit::client::{Mode, Op, Session, Ticket, code, is_nonsense};
use zebu_testkit::random::Random;

use super::case::Kind;
use crate::suites::faults::leaders::servers::{PATIENCE, WRITTEN};

/// Number of servers that a client knows.
const KNOWN: usize = 3;
/// Pause of a busy client between an answer and its next write. Every fault is longer, and so meets a write.
const BUSY_PAUSE: Duration = Duration::from_millis(400);
/// Longest time between two looks at the [`Schedule`].
pub(super) const LOOK: Duration = Duration::from_millis(400);
/// The Java client waits for a random time up to this before each attempt to reconnect, and this long in addition when
/// it has tried all servers.
const BACKOFF_MS: u64 = 1000;
/// Number of attempts to open a session before the client counts as not served.
const OPEN_ATTEMPTS: usize = 3;

/// Returns whether a session can expire during one wait of a client that reconnects. Luck with those waits then decides
/// its fate.
pub(super) fn needs_luck(kind: Kind) -> bool {
    u64::from(kind.timeout_ms) <= 2 * BACKOFF_MS
}

/// The progress of a case, shared by its clients.
#[derive(Default)]
pub(super) struct Schedule {
    /// Number of clients that have their session, or have given up.
    pub(super) ready: AtomicUsize,
    /// When the fault begins.
    pub(super) fault: OnceLock<Instant>,
    /// When the ensemble had recovered. Each client then proves with a write that its session lives.
    pub(super) end: OnceLock<Instant>,
}

impl Schedule {
    pub(super) fn await_ready(&self, count: usize) {
        while self.ready.load(Ordering::Relaxed) < count {
            thread::sleep(Duration::from_millis(20));
        }
    }
}

/// What has happened to a client, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    Kept,
    /// The client lost a connection, but not its session.
    Reconnected,
    /// The session expired, or the client never got one.
    Expired,
}

pub(super) struct Client {
    /// The servers in the order in which the client tries them.
    pub(super) servers: [SocketAddr; KNOWN],
    pub(super) kind: Kind,
    pub(super) is_busy: bool,
    /// The client sends a ping this long before the fault, so that it meets the fault in the same state in every run.
    pub(super) lead: Duration,
    pub(super) random: Random,
}

impl Client {
    /// Opens a session, and keeps it until the end of the case.
    pub(super) fn live(mut self, schedule: &Schedule) -> Result<Fate> {
        let opened = (0..OPEN_ATTEMPTS).find_map(|_| self.open().ok());
        schedule.ready.fetch_add(1, Ordering::Relaxed);
        let Some((mut session, mut zxid_seen)) = opened else {
            return Ok(Fate::Expired);
        };
        let ticket = session.ticket();
        ensure!(
            ticket.timeout_ms == i32::from(self.kind.timeout_ms),
            "the server granted {ticket:?}"
        );
        let mut fate = Fate::Kept;
        while !self.converse(session, &mut zxid_seen, schedule)? {
            fate = Fate::Reconnected;
            match self.reconnect(ticket, zxid_seen, schedule)? {
                Some(next) => session = next,
                None => return Ok(Fate::Expired),
            }
        }
        Ok(fate)
    }

    /// Returns a new session, and the last zxid that it has seen.
    fn open(&self) -> Result<(Session, i64)> {
        let mut session = Session::open(self.servers[0], self.kind.timeout_ms.into())?;
        let (reply, _) = session.call(&if self.kind.is_local {
            Op::Exists("/".into())
        } else {
            Op::create_as("/lock-", "", Mode::EphemeralSequential)
        })?;
        ensure!(reply.err == code::OK, "the first request failed: {reply:?}");
        Ok((session, reply.zxid))
    }

    /// Uses one connection. Returns `true` if the session lived at the end of the case, and `false` if the connection
    /// was lost before.
    fn converse(&self, mut session: Session, zxid_seen: &mut i64, schedule: &Schedule) -> Result<bool> {
        let third = self.kind.timeout() / 3;
        let (mut sent, mut heard) = (Instant::now(), Instant::now());
        let mut written = sent;
        // The xid of the write in flight, and whether it was sent after the end of the case.
        let mut write: Option<(i32, bool)> = None;
        loop {
            let is_over = is_over(schedule)?;
            let planned = schedule.fault.get().map(|fault| *fault - self.lead);
            let ping_due = planned
                .filter(|at| sent < *at)
                .map_or(sent + third, |at| at.min(sent + third));
            let write_due = (write.is_none() && (self.is_busy || is_over)).then_some(written + BUSY_PAUSE);
            let now = Instant::now();
            if write_due.is_some_and(|due| due <= now) {
                write = Some((session.queue(&Op::set(WRITTEN, "", -1)), is_over));
                sent = now;
            } else if ping_due <= now {
                session.queue(&Op::Ping);
                sent = now;
            }
            // The last write is no part of the case, so the client does not give up on it.
            let deadline = if is_over { now + LOOK } else { heard + 2 * third };
            let wake = write_due
                .unwrap_or(ping_due)
                .min(ping_due)
                .min(deadline)
                .min(now + LOOK);
            let received = session
                .flush()
                .and_then(|()| session.receive_within(wake.saturating_duration_since(now)));
            let reply = match received {
                Ok(Some(reply)) if reply.err == code::SESSION_EXPIRED => return Ok(false),
                Ok(Some(reply)) => reply,
                Ok(None) if is_over || wake < deadline => continue,
                Err(error) if is_nonsense(&error) => return Err(error.into()),
                Ok(None) | Err(_) => return Ok(false),
            };
            heard = Instant::now();
            // As in the Java client, the answer to a ping does not count as seen history.
            if let Some((_, is_last)) = write.take_if(|(xid, _)| *xid == reply.xid) {
                *zxid_seen = reply.zxid.max(*zxid_seen);
                written = heard;
                if is_last && reply.err == code::OK {
                    // If this fails, the session expires instead.
                    let _ = session.try_send(&Op::Close).and_then(|_| session.receive());
                    return Ok(true);
                }
            }
        }
    }

    /// Tries the servers in turn. Returns `None` if one of them says that the session has expired.
    fn reconnect(&mut self, ticket: Ticket, zxid_seen: i64, schedule: &Schedule) -> Result<Option<Session>> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            self.servers.rotate_left(1);
            let after_all = if attempts % KNOWN == 0 { BACKOFF_MS } else { 0 };
            thread::sleep(Duration::from_millis(after_all + self.random.below(BACKOFF_MS)));
            // Over a long link, a client with a short session may never get its answer in time.
            let within = if is_over(schedule)? {
                PATIENCE
            } else {
                self.kind.timeout() / u32::try_from(KNOWN)?
            };
            match Session::renew_within(self.servers[0], ticket, zxid_seen, within) {
                Ok(session) => return Ok(session),
                Err(error) if is_nonsense(&error) => return Err(error.into()),
                Err(_) => {}
            }
        }
    }
}

/// Returns whether the case has ended.
///
/// # Errors
/// When it ended so long ago that the client should have finished.
fn is_over(schedule: &Schedule) -> Result<bool> {
    let end = schedule.end.get();
    ensure!(
        end.is_none_or(|end| end.elapsed() < PATIENCE),
        "a client can neither write nor learn that its session has expired, {PATIENCE:?} after the servers recovered"
    );
    Ok(end.is_some())
}
