//! A client connection, shared by all threads.

use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::Notify;
use zebu_node::{Chunk, Close, ConnId, Connection, KeeperOffer, Pace, SessionHandle};
use zebu_proto::client::ConnectResponse;
use zebu_proto::{Id, Millis, SessionId, WallMillis};
use zebu_tls::Records;
use zebu_tree::access;

use crate::base::ends::Ends;
use crate::base::java_text::Host;
use crate::connection::accepted::Secured;
use crate::connection::arrivals::Arrivals;
use crate::connection::limits::{LargeShare, Limits, PROGRESS_BYTES_MIN};
use crate::connection::outbox::{Flushed, Outbox};
use crate::connection::record::{Direction, Record};
use crate::connection::sasl::ControlLogin;
use crate::connection::users::SaslLogin;
use crate::connection::window::Window;

/// Connection state shared between threads. The socket's read half is not included: the connection's task owns it.
pub(crate) struct Conn {
    pub(crate) id: ConnId,
    pub(crate) peer: SocketAddr,
    /// Whether both ends of the connection are on loopback.
    pub(crate) is_local: bool,
    /// Whether the client connected to the TLS-only port (`secureClientPort`).
    pub(crate) is_on_secure_port: bool,
    /// The number of the thread that serves the connection.
    pub(crate) worker: usize,
    pub(crate) opened: Millis,
    pub(crate) established_at: OnceLock<WallMillis>,
    ids: Mutex<Arc<[Id]>>,
    /// The login that precedes a control request. It never applies to a session.
    pub(crate) control_login: Mutex<Option<Box<ControlLogin>>>,
    /// The password with which the session's client has logged in by SASL.
    pub(crate) sasl_login: OnceLock<Box<SaslLogin>>,
    session: OnceLock<Arc<SessionHandle>>,
    /// Whether the client was given the secret password of its session, instead of Java's.
    pub(crate) has_secret_password: AtomicBool,
    /// Whether the client asked to resume an existing session.
    pub(crate) is_renewal: AtomicBool,
    pub(crate) outbox: Outbox,
    pub(crate) arrivals: Arrivals,
    pub(crate) window: Mutex<Window>,
    /// TLS state, if the client uses TLS. Only the thread that serves the connection locks it.
    pub(crate) records: Option<Arc<Mutex<Records>>>,
    /// Wakes the task that serves the connection.
    pub(crate) wake: Notify,
    /// Number of requests in flight.
    pub(crate) in_flight: AtomicUsize,
    /// Whether the connection has paused reading, either until its own requests have all finished or until the
    /// server-wide load drops below a limit.
    pub(crate) is_paused: AtomicBool,
    /// Whether the connection is paused, either until the client has drained more of its pending replies, or to let
    /// other connections run.
    pub(crate) is_choked: AtomicBool,
    /// Whether the client has been seen to read no replies while it could not send.
    pub(crate) sends_first: AtomicBool,
    /// Tracks this client's share of the server-wide limit on large requests in flight.
    pub(crate) large: LargeShare,
    /// The greatest [`KeeperOffer`] that the client has read. The lock of the tree orders the accesses that matter.
    keeper_offer: AtomicU8,
    /// Whether the client has asked for Keeper's flags or used one of its handshakes. It then is no Java or C client.
    is_keeper_client: AtomicBool,
    close: AtomicU8,
    /// Whether a write to the socket has failed.
    has_no_output: AtomicBool,
    /// When the socket last took a part of the answer to a four-letter word, in milliseconds.
    pub(crate) word_sent_at: AtomicU64,
    /// See [`Conn::awaits_session_since`].
    awaits_session_since: AtomicU64,
    /// The time at which the client's request for a session times out, or 0 if the client has not sent that request
    /// yet. See [`Conn::awaits_session_until`].
    awaits_session_until: AtomicU64,
    /// Total bytes written to the socket as of the last periodic check for stalled clients.
    written_at_last_check: AtomicU64,
    /// See [`Progress::idle_checks`].
    idle_checks: AtomicU8,
    /// Whether the connection is paused until other connections release memory that holds their requests or replies.
    pub(crate) awaits_room: AtomicBool,
    /// Whether a read was refused for the length of its reply, and that has yet to be logged.
    pub(crate) has_refused_reply: AtomicBool,
    /// Whether the server has stopped reading the socket, for whatever reason.
    pub(crate) is_unread: AtomicBool,
    /// The received bytes that have not been handled, and those that the room for the next request still lacks.
    pub(crate) buffered: AtomicUsize,
    pub(crate) missing: AtomicUsize,
    /// The memory of replaced values that only this connection's replies keep alive, at the last periodic check.
    pub(crate) replaced: AtomicUsize,
    pub(crate) record: Record,
}

/// How much output a client has read recently. The server checks this periodically to find stalled clients.
pub(crate) struct Progress {
    /// Number of bytes written to the socket since the last check.
    pub(crate) bytes: u64,
    /// Whether much output is still pending.
    pub(crate) is_behind: bool,
    /// How many checks in a row have found that the client had accepted almost none of its pending output.
    idle_checks: u8,
}

impl Progress {
    pub(crate) const fn has_stalled(&self) -> bool {
        self.idle_checks >= 2
    }
}

/// Maximum total size of a connection's authenticated identities, in bytes. The limit bounds both memory and CPU use,
/// since every queued batch of requests retains the identities and every ACL check scans them.
const IDS_BYTES_MAX: usize = 64 << 10;
/// Approximate per-identity memory overhead in bytes, excluding the strings.
const ID_BYTES: usize = 64;

const OPEN: u8 = 0;
const CLOSE_AFTER_OUTPUT: u8 = 1;
const CLOSE_NOW: u8 = 2;

impl Conn {
    pub(crate) fn mark_as_keeper_client(&self) {
        self.is_keeper_client.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_keeper_client(&self) -> bool {
        self.is_keeper_client.load(Ordering::Relaxed)
    }

    /// Creates a connection's state. `secured` is the result of the TLS handshake, if the client uses TLS.
    pub(crate) fn new(
        id: ConnId,
        peer: SocketAddr,
        opened: Millis,
        socket: OwnedWriteHalf,
        secured: Option<Secured>,
        large: LargeShare,
    ) -> Self {
        let address = identity_of(peer.ip());
        let own = socket.local_addr().ok();
        let (records, certified) = secured.map(|secured| (secured.records, secured.ids)).unzip();
        let records = records.map(|records| Arc::new(Mutex::new(records)));
        let ids = [address].into_iter().chain(certified.into_iter().flatten());
        Self {
            id,
            peer,
            is_local: Ends { peer, own }.are_local(),
            is_on_secure_port: false,
            worker: 0,
            opened,
            established_at: OnceLock::new(),
            ids: Mutex::new(ids.collect()),
            control_login: Mutex::new(None),
            sasl_login: OnceLock::new(),
            session: OnceLock::new(),
            has_secret_password: AtomicBool::new(false),
            is_renewal: AtomicBool::new(false),
            outbox: Outbox::new(socket, records.clone()),
            records,
            wake: Notify::new(),
            arrivals: Arrivals::default(),
            window: Mutex::default(),
            in_flight: AtomicUsize::new(0),
            is_paused: AtomicBool::new(false),
            is_choked: AtomicBool::new(false),
            sends_first: AtomicBool::new(false),
            large,
            keeper_offer: AtomicU8::new(KeeperOffer::Nothing as u8),
            is_keeper_client: AtomicBool::new(false),
            close: AtomicU8::new(OPEN),
            has_no_output: AtomicBool::new(false),
            word_sent_at: AtomicU64::new(0),
            awaits_session_since: AtomicU64::new(0),
            awaits_session_until: AtomicU64::new(0),
            written_at_last_check: AtomicU64::new(0),
            idle_checks: AtomicU8::new(0),
            awaits_room: AtomicBool::new(false),
            has_refused_reply: AtomicBool::new(false),
            is_unread: AtomicBool::new(false),
            buffered: AtomicUsize::new(0),
            missing: AtomicUsize::new(0),
            replaced: AtomicUsize::new(0),
            record: Record::default(),
        }
    }

    /// Returns the session, once the handshake is complete.
    pub(crate) fn session_handle(&self) -> Option<&Arc<SessionHandle>> {
        self.session.get()
    }

    /// Returns the client's identities.
    pub(crate) fn identities(&self) -> Arc<[Id]> {
        self.ids.lock().clone()
    }

    /// Adds authenticated identities to the client. Returns `false` if they would exceed the size limit.
    pub(crate) fn add_ids(&self, more: Vec<Id>) -> bool {
        let mut ids = self.ids.lock();
        let mut all: Vec<Id> = ids.to_vec();
        for id in more {
            if !all.contains(&id) {
                all.push(id);
            }
        }
        let bytes: usize = all.iter().map(|id| ID_BYTES + id.scheme.len() + id.id.len()).sum();
        let is_acceptable = bytes <= IDS_BYTES_MAX;
        if is_acceptable {
            *ids = all.into();
        }
        is_acceptable
    }

    /// Completes the handshake that creates or resumes a session.
    pub(crate) fn establish(&self, session: &Arc<SessionHandle>, response: &ConnectResponse, now: WallMillis) {
        self.split_records(true);
        let mut queue = self.outbox.lock();
        queue.rope.frame(|out| response.encode(out));
        queue.stats.sent += 1;
        drop(queue);
        // A client that was closed for being slow must not come back as a newcomer, and displace the next.
        if session.take_slow_mark() {
            self.record.note_pace(Direction::Reply, Pace::STILL);
        }
        let _ = self.established_at.set(now);
        let _ = self.session.set(session.clone());
        self.wake.notify_one();
    }

    /// See [`Records::split_off_last_byte`]. An answer that ends the connection must stay whole. kazoo and the C client take
    /// the answer to a four-letter word with one read. In Java's client, the first of two records wakes another thread,
    /// which can end the delivery of events just before `Expired` or `AuthFailed`.
    pub(crate) fn split_records(&self, splits: bool) {
        if let Some(records) = &self.records {
            records.lock().split_off_last_byte(splits);
        }
    }

    /// Writes what the node has queued, and wakes the connection's task if there is work left for it.
    pub(crate) fn send_noted(&self, flush: impl FnOnce(&Outbox) -> Flushed) {
        self.outbox.peek().is_noted = false;
        let flushed = flush(&self.outbox);
        if flushed == Flushed::Broken {
            self.output_failed();
        }
        let may_resume = self.is_choked.load(Ordering::Acquire)
            || self.is_paused.load(Ordering::SeqCst) && self.in_flight.load(Ordering::SeqCst) == 0;
        if flushed == Flushed::Blocked || may_resume {
            self.wake.notify_one();
        }
    }

    /// Requests that the connection be closed.
    pub(crate) fn close(&self, close: Close) {
        let wanted = match close {
            Close::AfterOutput => CLOSE_AFTER_OUTPUT,
            Close::Now => CLOSE_NOW,
        };
        self.close.fetch_max(wanted, Ordering::AcqRel);
        self.wake.notify_one();
    }

    /// Returns how this connection should be closed: immediately, or after the queued output has been sent. Returns
    /// `None` if no close has been requested.
    pub(crate) fn closing(&self) -> Option<Close> {
        match self.close.load(Ordering::Acquire) {
            OPEN => None,
            CLOSE_AFTER_OUTPUT => Some(Close::AfterOutput),
            _ => Some(Close::Now),
        }
    }

    /// Calls `visit` for each znode value and each list that this connection's queued replies hold by reference.
    pub(crate) fn each_shared(&self, visit: impl FnMut(&Chunk)) {
        if self.outbox.each_shared(visit) {
            self.wake.notify_one();
        }
    }

    /// Returns the memory of the unsent replies, with this connection's part of the lists that it shares with others.
    pub(crate) fn reply_bytes(&self) -> usize {
        let mut bytes = self.outbox.counted() + self.replaced.load(Ordering::Relaxed);
        self.each_shared(|chunk| {
            if let Chunk::Charged(list) = chunk {
                bytes += chunk.as_ref().len().div_ceil(Arc::strong_count(list));
            }
        });
        bytes
    }

    /// Returns how much output the client has accepted since the last periodic check for stalled clients. Call this
    /// once per check.
    pub(crate) fn progress(&self) -> Progress {
        let written = self.outbox.written();
        let bytes = written - self.written_at_last_check.swap(written, Ordering::Relaxed);
        let is_behind = self.outbox.len() as u64 > PROGRESS_BYTES_MIN;
        let idle_checks = match is_behind && bytes < PROGRESS_BYTES_MIN {
            true => self.idle_checks.load(Ordering::Relaxed).saturating_add(1),
            false => 0,
        };
        self.idle_checks.store(idle_checks, Ordering::Relaxed);
        Progress {
            bytes,
            is_behind,
            idle_checks,
        }
    }

    /// Returns whether the unsent replies leave room for more.
    pub(crate) fn may_answer(&self, limits: &Limits) -> bool {
        limits.may_answer(self.outbox.replies_len())
            || self.sends_first.load(Ordering::Relaxed) && limits.has_spare_room()
    }

    /// Records that the client requested a session at `now` and will wait up to `timeout_ms` for it.
    pub(crate) fn await_session(&self, now: Millis, timeout_ms: u64) {
        self.awaits_session_since.store(now.0, Ordering::Relaxed);
        self.awaits_session_until
            .store(now.plus(timeout_ms).0, Ordering::Relaxed);
    }

    /// Returns the time at which the client requested its session. Call this only after [`Conn::await_session`].
    pub(crate) fn awaits_session_since(&self) -> Millis {
        Millis(self.awaits_session_since.load(Ordering::Relaxed))
    }

    /// Returns the time at which the client's request for a session times out. Returns `None` if the client has not
    /// sent that request yet.
    pub(crate) fn awaits_session_until(&self) -> Option<Millis> {
        let until = self.awaits_session_until.load(Ordering::Relaxed);
        (until > 0).then_some(Millis(until))
    }

    /// Records that a write to the socket has failed. The client's last requests may still be waiting to be read from
    /// the socket.
    pub(crate) fn output_failed(&self) {
        self.has_no_output.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    pub(crate) fn has_no_output(&self) -> bool {
        self.has_no_output.load(Ordering::Acquire)
    }
}

/// Returns the identity automatically given to any client connecting from this address.
fn identity_of(address: IpAddr) -> Id {
    Id::new(access::IP, &Host(address).to_string())
}

/// Handle through which the node thread accesses a connection.
#[derive(Clone)]
pub(crate) struct ConnHandle(pub(crate) Arc<Conn>);

impl Deref for ConnHandle {
    type Target = Conn;

    fn deref(&self) -> &Conn {
        &self.0
    }
}

impl Connection for ConnHandle {
    fn id(&self) -> ConnId {
        self.id
    }

    fn ids(&self) -> Arc<[Id]> {
        self.identities()
    }

    fn session(&self) -> SessionId {
        self.session.get().map_or(SessionId::NONE, |handle| handle.id())
    }

    fn note_keeper_offer(&self, offer: KeeperOffer) {
        self.0.keeper_offer.fetch_max(offer as u8, Ordering::Relaxed);
    }

    fn note_denied_read(&self, path: &str) {
        self.outbox.denials.add(self.peer, self.session(), "read", Some(path));
    }

    fn note_long_reply(&self) {
        self.has_refused_reply.store(true, Ordering::Relaxed);
    }

    fn note_keeper_client(&self) {
        self.mark_as_keeper_client();
    }

    fn reads_results_after_error(&self) -> bool {
        !self.is_keeper_client()
    }

    fn keeper_offer(&self) -> KeeperOffer {
        let noted = self.0.keeper_offer.load(Ordering::Relaxed);
        let mut offers = [KeeperOffer::Reads, KeeperOffer::Writes].into_iter();
        offers.find(|offer| *offer as u8 == noted).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::{Acl, AclList, Perms};

    use super::*;

    #[test]
    fn address_is_written_as_in_java_and_matches_acls_in_both_forms() {
        for (address, id) in [
            ("::1", "0:0:0:0:0:0:0:1"),
            ("2001:db8::a:b", "2001:db8:0:0:0:0:a:b"),
            ("::ffff:10.0.0.7", "10.0.0.7"),
        ] {
            assert_eq!(identity_of(address.parse().unwrap()), Id::new("ip", id));
        }
        let ids = [identity_of("::1".parse().unwrap())];
        for entry in ["::1", "0:0:0:0:0:0:0:1", "::/64"] {
            let acl = AclList::new(vec![Acl::new(Perms::READ, "ip", entry)]);
            let settings = zebu_tree::Settings::default();
            assert!(access::permits(&acl, Perms::READ, &ids, &settings), "{entry}");
            let others = [identity_of("2001:db8::1".parse().unwrap())];
            assert!(!access::permits(&acl, Perms::READ, &others, &settings), "{entry}");
        }
    }
}
