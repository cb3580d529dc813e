//! Election port configuration, and the state shared by all of the port's tasks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;
use zebu_link::dial::SocketOptions;
use zebu_link::known_faults::KnownFaults;
use zebu_link::names::Names;
use zebu_link::protection::Protection;
use zebu_proto::Sid;
use zebu_proto::quorum::{ConnectionVersion, HostPort};

use super::mailbox::Mailbox;
use crate::state::links::election_event::{ElectionEvent, EventSink};

/// Election port configuration.
#[derive(Clone)]
pub(crate) struct ElectionPortConfig {
    /// Resolves server host names.
    pub(crate) names: Arc<Names>,
    /// Encrypts and authenticates connections.
    pub(crate) protection: Arc<Protection>,
    /// This server's sid.
    pub(crate) sid: Sid,
    /// This server's election addresses. The port listens on them and announces them in the initial message.
    pub(crate) addresses: Vec<HostPort>,
    /// Whether to listen on all interfaces instead of `addresses` (`quorumListenOnAllIPs`).
    pub(crate) listen_on_all_ips: bool,
    /// The election addresses of the other servers.
    pub(crate) others: BTreeMap<Sid, Vec<HostPort>>,
    /// Format of the initial message: [`ConnectionVersion::V2`] with `multiAddress.enabled`, otherwise
    /// [`ConnectionVersion::V1`].
    pub(crate) version: ConnectionVersion,
    /// Connect timeout per address, in milliseconds (`zookeeper.cnxTimeout`).
    pub(crate) connect_timeout_ms: u64,
    /// Timeout for receiving the initial message on an accepted connection, in milliseconds (`quorumCnxnTimeoutMs`, or
    /// `syncLimit` ticks).
    pub(crate) initial_message_timeout_ms: u64,
    /// Whether TCP keepalive is enabled (`zookeeper.tcpKeepAlive`).
    pub(crate) tcp_keep_alive: bool,
    /// Maximum number of attempts, one second apart, to open a port that is in use (`zookeeper.electionPortBindRetry`);
    /// `None` for no limit.
    pub(crate) bind_retry: Option<NonZeroU32>,
}

impl ElectionPortConfig {
    /// Returns the addresses to listen on. These are the configured `addresses`, except that each host is replaced with
    /// `0.0.0.0` if `listen_on_all_ips` is set.
    pub(super) fn places(&self, addresses: &[HostPort]) -> Vec<HostPort> {
        let place = |address: &HostPort| match self.listen_on_all_ips {
            true => HostPort::new("0.0.0.0", address.port),
            false => address.clone(),
        };
        addresses.iter().map(place).collect()
    }
}

/// State shared by all tasks of a port.
pub(super) struct Inner {
    pub(super) config: ElectionPortConfig,
    pub(super) initial_message: Mutex<Arc<[u8]>>,
    pub(super) runtime: Handle,
    pub(super) peers: Mutex<Peers>,
    pub(super) own: Mutex<Own>,
    pub(super) events: EventSink,
    /// When this server began the election that is in progress.
    pub(super) election: Mutex<Option<Instant>>,
    /// Recently logged errors caused by programs that connected to this port. Each error is logged at most once per
    /// hour.
    pub(super) faults: KnownFaults,
    /// Set to `true` to stop the port. Every task watches this value.
    pub(super) stop: watch::Sender<bool>,
}

pub(super) struct Peers {
    /// The mailboxes of the per-peer tasks: one for every other member, and one for each non-member with an open or
    /// pending connection.
    pub(super) mailboxes: BTreeMap<Sid, Arc<Mailbox>>,
    /// Election addresses of the other members.
    pub(super) addresses: BTreeMap<Sid, Vec<HostPort>>,
    /// The sid to assign to the next observer that connects without one.
    pub(super) next_observer: Sid,
}

/// This server's own addresses.
pub(super) struct Own {
    /// Addresses on which the port should be open.
    pub(super) addresses: Vec<HostPort>,
    /// Addresses on which the port is open.
    pub(super) open: Vec<Open>,
}

/// A listening socket, which is closed on drop.
pub(super) struct Open {
    /// The address as requested.
    pub(super) address: SocketAddr,
    /// The address actually bound. If port 0 was requested, this contains the port chosen by the kernel.
    pub(super) local: SocketAddr,
    pub(super) _open: watch::Sender<()>,
}

impl Inner {
    pub(super) fn emit(&self, event: ElectionEvent) {
        (self.events)(event);
    }

    pub(super) fn socket_options(&self) -> SocketOptions {
        SocketOptions {
            keep_alive: self.config.tcp_keep_alive,
        }
    }

    pub(super) fn connect_timeout(&self) -> Duration {
        Duration::from_millis(self.config.connect_timeout_ms)
    }

    /// Returns a member's election addresses, or an empty list if the server is not a member.
    pub(super) fn configured_addresses(&self, sid: Sid) -> Vec<HostPort> {
        self.peers.lock().addresses.get(&sid).cloned().unwrap_or_default()
    }

    /// Returns the host names and IP addresses of the other members.
    pub(super) fn hosts(&self) -> Vec<String> {
        let peers = self.peers.lock();
        let addresses = peers.addresses.values().flatten();
        addresses.map(|address| address.host.clone()).collect()
    }

    /// Forgets a server that is not an ensemble member, unless it has just reconnected. Returns `true` if it was
    /// forgotten, in which case the task that manages its connection must stop.
    pub(super) fn retire(&self, sid: Sid) -> bool {
        let mut peers = self.peers.lock();
        let is_known = peers.addresses.contains_key(&sid);
        let is_over = !is_known && peers.mailboxes.get(&sid).is_none_or(|mailbox| !mailbox.has_arrival());
        if is_over {
            peers.mailboxes.remove(&sid);
        }
        is_over
    }

    /// Assigns a negative sid to an observer that was started without a sid.
    ///
    /// Source: `QuorumCnxManager.observerCounter`.
    pub(super) fn name_observer(&self) -> Sid {
        let mut peers = self.peers.lock();
        let sid = peers.next_observer;
        peers.next_observer = Sid(sid.0.checked_sub(1).unwrap_or(-1));
        sid
    }
}

/// Guard that reports an event if the current task panics. Without it, the panic would go unnoticed.
pub(super) struct PanicGuard(pub(super) Arc<Inner>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.emit(ElectionEvent::Panicked);
        }
    }
}
