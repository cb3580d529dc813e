//! The election port, on which servers exchange their votes. Each server has one connection to every other server.
//!
//! Of any two servers, the one with the larger sid must open the connection:
//!
//! | server | behaviour |
//! |---|---|
//! | larger sid, connects | sends its [`InitialMessage`], keeps the connection |
//! | lower sid, connects | sends its [`InitialMessage`], closes the connection, and waits for a new connection |
//! | larger sid, accepts | closes the new connection and the previous one, and connects to the other server |
//! | lower sid, accepts | replaces the previous connection with the new one |
//!
//! Each peer has a task ([`peer`]) that owns its connection and makes all connection attempts. The task's mailbox holds
//! one outgoing frame and one new connection. Newer entries replace older ones, because only the latest vote matters.
//! The listeners ([`listener`]) identify connecting servers and put their connections into the mailboxes.
//!
//! This differs from Java ZooKeeper in three ways. First, a lost connection is reopened immediately rather than on the
//! next vote, which reveals sooner whether the other server is still running. Second, there are limits on the number of
//! unidentified connections and on the number of connected non-members. Third, a peer that stays silent during an
//! election is dialled again ([`redial`]).
//!
//! Source: `QuorumCnxManager`.

mod link;
mod listener;
mod mailbox;
mod peer;
mod probe;
mod redial;
mod state;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use zebu_link::known_faults::KnownFaults;
use zebu_link::names::Place;
use zebu_proto::Sid;
use zebu_proto::quorum::{HostPort, INITIAL_ADDRESS_BYTES_MAX, InitialMessage};

pub(crate) use self::state::ElectionPortConfig;
use self::state::{Inner, Open, Own, PanicGuard, Peers};
use super::listening;
use crate::state::links::election_event::EventSink;

const LOG_TARGET: &str = "zebu_server::ensemble::election_port";

/// Delay between attempts to bind the port. Source: `QuorumCnxManager.Listener`.
const BIND_PAUSE: Duration = Duration::from_secs(1);
/// Initial and maximum delay between attempts to bind the port to a new address. The delay doubles with each attempt.
const MOVE_PAUSE: Duration = Duration::from_millis(50);
const MOVE_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Timeout for resolving this server's new host name after an address change. The lookup is retried on timeout.
const LOOK_UP: Duration = Duration::from_secs(12);

/// A server's election port. It stays open until stopped or dropped.
pub(crate) struct ElectionPort {
    inner: Arc<Inner>,
    is_looking: bool,
}

impl ElectionPort {
    /// Opens the election port. Returns once at least one address is bound; the remaining addresses may be bound later.
    /// A connection to another server is opened only when there is a frame to send.
    ///
    /// # Errors
    /// If no address can be resolved and bound, or the addresses do not fit in an initial message.
    pub(crate) fn start(runtime: &Handle, config: ElectionPortConfig, events: EventSink) -> io::Result<Self> {
        let _context = runtime.enter();
        let places = config.places(&config.addresses);
        let mut tries = 1;
        let opened = loop {
            let mut opened = listening::open(&config.names.find_now(&places), &[]);
            if !opened.listeners.is_empty() || opened.failures.is_empty() {
                break opened;
            }
            let error = opened.failures.swap_remove(0);
            if config.bind_retry.is_some_and(|tries_max| tries >= tries_max.get()) {
                return Err(io::Error::new(error.kind(), format!("election port {error}")));
            }
            tracing::warn!(target: LOG_TARGET, %error, tries, "the election port is not free yet; trying again (electionPortBindRetry)");
            tries += 1;
            std::thread::sleep(BIND_PAUSE);
        };
        let port = Self::start_on(runtime, opened.listeners, config, events)?;
        if !opened.failures.is_empty() {
            port.move_to(port.inner.config.addresses.clone())?;
        }
        Ok(port)
    }

    /// Starts the port like [`ElectionPort::start`], but with sockets that are already listening.
    fn start_on(
        runtime: &Handle,
        listeners: Vec<(SocketAddr, TcpListener)>,
        mut config: ElectionPortConfig,
        events: EventSink,
    ) -> io::Result<Self> {
        config.protection = Arc::new(config.protection.for_elections());
        let stop = watch::Sender::new(false);
        let initial_message = initial_message(&config, &config.addresses)?;
        let inner = Arc::new(Inner {
            runtime: runtime.clone(),
            initial_message: Mutex::new(initial_message.into()),
            peers: Mutex::new(Peers {
                mailboxes: BTreeMap::new(),
                addresses: BTreeMap::new(),
                next_observer: Sid(-1),
            }),
            own: Mutex::new(Own {
                addresses: config.addresses.clone(),
                open: Vec::new(),
            }),
            events,
            election: Mutex::new(None),
            faults: KnownFaults::default(),
            stop,
            config,
        });
        inner.listen(&mut inner.own.lock(), listeners)?;
        let port = Self {
            inner,
            is_looking: false,
        };
        port.set_others(port.inner.config.others.clone());
        Ok(port)
    }

    /// Replaces the list of other servers and their addresses.
    pub(crate) fn set_others(&self, others: BTreeMap<Sid, Vec<HostPort>>) {
        let inner = &self.inner;
        let mut peers = inner.peers.lock();
        peers.addresses = others;
        peers.addresses.remove(&inner.config.sid);
        let known: Vec<Sid> = peers.addresses.keys().copied().collect();
        for sid in known {
            peers
                .mailboxes
                .entry(sid)
                .or_insert_with(|| inner.add_peer(sid, inner.stop.subscribe()));
        }
        // Wake all tasks, so that the tasks for removed servers notice the change and stop.
        for mailbox in peers.mailboxes.values() {
            mailbox.wake();
        }
    }

    /// Moves the election port to new addresses in the background, retrying any that cannot be bound.
    ///
    /// As soon as one new address is bound, the server closes the old addresses and advertises the new ones. It also
    /// switches over if a new address is already in use. Otherwise, two servers that are swapping addresses would each
    /// wait forever for the other to release its address.
    ///
    /// # Errors
    /// If the addresses do not fit in an initial message. The port then stays open on the old addresses.
    pub(crate) fn move_to(&self, addresses: Vec<HostPort>) -> io::Result<()> {
        let inner = self.inner.clone();
        let initial_message = initial_message(&inner.config, &addresses)?.into();
        inner.own.lock().addresses = addresses.clone();
        let mut stopping = inner.stop.subscribe();
        self.inner.runtime.spawn(async move {
            let _guard = PanicGuard(inner.clone());
            tokio::select! {
                () = inner.follow(&addresses, initial_message) => {}
                _ = stopping.wait_for(|stops| *stops) => {}
            }
        });
        Ok(())
    }

    /// Returns the addresses on which the port is open.
    pub(crate) fn listening(&self) -> Vec<SocketAddr> {
        self.inner.own.lock().open.iter().map(|open| open.local).collect()
    }

    /// Sends a frame to a server, connecting first if necessary. The frame replaces any unsent frame for that server.
    /// The last frame is resent after every reconnect, in case it was lost when the previous connection closed.
    ///
    /// Frames for a server that is not a member are sent only while it is connected.
    pub(crate) fn send(&self, to: Sid, frame: Vec<u8>) {
        let mailbox = self.inner.peers.lock().mailboxes.get(&to).cloned();
        match mailbox {
            Some(mailbox) => mailbox.put_frame(frame),
            None => {
                tracing::debug!(target: LOG_TARGET, sid = %to, "no such server in the configuration; a notification is dropped")
            }
        }
    }

    /// Sets whether this server looks for a leader. Only then does it expect answers to its frames.
    pub(crate) fn set_looking(&mut self, is_looking: bool) {
        if std::mem::replace(&mut self.is_looking, is_looking) != is_looking {
            *self.inner.election.lock() = is_looking.then(tokio::time::Instant::now);
            self.inner
                .peers
                .lock()
                .mailboxes
                .values()
                .for_each(|mailbox| mailbox.wake());
        }
    }

    /// Starts closing the port and all its connections, and returns without waiting.
    pub(crate) fn stop(&self) {
        self.inner.stop.send_replace(true);
    }

    /// Waits until all sockets are closed after [`ElectionPort::stop`]. Afterwards, another process or server can use
    /// the same addresses.
    #[cfg(test)]
    pub(crate) async fn stopped(&self) {
        self.inner.stop.closed().await;
    }
}

impl Drop for ElectionPort {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Encodes the initial message that identifies this server on a new connection.
fn initial_message(config: &ElectionPortConfig, addresses: &[HostPort]) -> io::Result<Vec<u8>> {
    let invalid = |message| io::Error::new(io::ErrorKind::InvalidInput, message);
    if addresses.is_empty() {
        return Err(invalid("a server in an ensemble needs an election address"));
    }
    let mut bytes = Vec::new();
    InitialMessage {
        version: config.version,
        sid: config.sid,
        addresses: addresses.to_vec(),
    }
    .encode(&mut bytes);
    /// Size of the header that precedes the addresses: version, sid and address list length.
    const HEAD_BYTES: usize = 20;
    if bytes.len() > HEAD_BYTES + INITIAL_ADDRESS_BYTES_MAX {
        return Err(invalid("the election addresses do not fit in an initial message"));
    }
    Ok(bytes)
}

impl Inner {
    fn listen(self: &Arc<Self>, own: &mut Own, listeners: Vec<(SocketAddr, TcpListener)>) -> io::Result<()> {
        for (address, listener) in listeners {
            let local = listener.local_addr()?;
            let (open, mut closed) = watch::channel(());
            let serving = listener::serve(self.clone(), listener, self.stop.subscribe());
            self.runtime.spawn(async move {
                tokio::select! {
                    () = serving => {}
                    _ = closed.changed() => {}
                }
            });
            own.open.push(Open {
                address,
                local,
                _open: open,
            });
        }
        Ok(())
    }

    /// Opens the port on the given addresses, retrying until all of them are bound or the addresses change again.
    async fn follow(self: &Arc<Self>, addresses: &[HostPort], initial_message: Arc<[u8]>) {
        let places = self.config.places(addresses);
        let mut pause = MOVE_PAUSE;
        let mut is_logged = false;
        loop {
            let found = self.config.names.find(&places, LOOK_UP).await;
            let missing = self.move_own(addresses, &found, &initial_message);
            let Some(error) = missing.first() else { return };
            // Do not log an error during the first second: another server may be about to release the address.
            if pause >= BIND_PAUSE && !std::mem::replace(&mut is_logged, true) {
                tracing::error!(target: LOG_TARGET, %error, "cannot bind the election port to its advertised address; retrying until the address is available");
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MOVE_PAUSE_MAX);
        }
    }

    /// Makes one attempt to move the election port to new addresses, and returns the errors for those that could not be
    /// bound.
    ///
    /// Closes the old addresses once a new one is bound. Also closes them if a new address is in use, because the
    /// server using it may in turn be waiting for one of the old addresses.
    fn move_own(
        self: &Arc<Self>,
        addresses: &[HostPort],
        found: &[Place],
        initial_message: &Arc<[u8]>,
    ) -> Vec<io::Error> {
        let mut own = self.own.lock();
        if own.addresses != addresses {
            return Vec::new();
        }
        let already: Vec<SocketAddr> = own.open.iter().map(|open| open.address).collect();
        let mut opened = listening::open(found, &already);
        if let Err(error) = self.listen(&mut own, opened.listeners) {
            opened.failures.push(error);
        }
        let wanted: Vec<&SocketAddr> = found.iter().flat_map(|(_, found)| found).flatten().collect();
        let is_wanted = |open: &Open| wanted.iter().any(|wanted| listening::covers(&open.address, wanted));
        // Unlike Java ZooKeeper, keep the old addresses open until a new one is bound, so that this server stays
        // reachable. But if a new address is in use, close the old ones anyway. Otherwise, two servers that are
        // swapping addresses would each wait forever for the other to release its address.
        let is_in_use = |error: &io::Error| error.kind() == io::ErrorKind::AddrInUse;
        if own.open.iter().any(is_wanted) || opened.failures.iter().any(is_in_use) {
            own.open.retain(is_wanted);
            *self.initial_message.lock() = initial_message.clone();
        }
        opened.failures
    }
}
