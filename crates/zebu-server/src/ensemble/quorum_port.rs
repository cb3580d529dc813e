//! The ports that learners connect to: a leader's quorum port, and the port on which a follower serves observers.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use zebu_link::callers::CallerKind;
use zebu_link::known_faults::KnownFaults;
use zebu_link::protection::{Protection, Unprotected};
use zebu_link::transport::Transport;
use zebu_member::{LearnerPort, ack_includes, decode_learners};
use zebu_node::Arena;
use zebu_proto::quorum::{HostPort, LearnerMessage, QuorumPacket};
use zebu_proto::{Sid, Zxid};
use zebu_tls::PeerCertificate;
use zebu_zab::LearnerId;

use super::listening;
use crate::base::listeners::canonical;
use crate::base::start_error::bind_remedy;
use crate::connection::admission::{Descriptors, User};
use crate::state::events::NodeEvent;
use crate::state::links::events::PeerEvent;
use crate::state::links::link::Link;
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::ensemble::quorum_port";

/// Maximum number of open connections. It is far higher than the number of servers in any ensemble.
const CONNECTIONS_MAX: usize = 1024;
/// Maximum number of connections that have not identified themselves yet. At the limit, each new connection evicts the
/// oldest, which is unlikely to be from a learner: learners identify themselves immediately.
const SILENT_MAX: usize = 256;
/// Maximum payload length of the first packet, in which a learner identifies itself.
const INTRODUCTION_BYTES_MAX: usize = 1 << 10;
/// Delay between attempts to bind a port that is still in use, and the maximum number of attempts.
const BIND_RETRY: Duration = Duration::from_millis(50);
const BIND_ATTEMPTS: u32 = 60;
/// Timeout for resolving this server's host name when opening the port.
const LOOK_UP: Duration = Duration::from_secs(12);
const READ_BYTES: usize = 64 << 10;
/// A read buffer is replaced once it has held a longer message. Each link has one, so a small memory limit lowers this.
const KEPT_BYTES_MAX: u64 = 4 << 20;

/// An open quorum port. Dropping this value closes the port, like [`QuorumPort::close`].
pub(crate) struct QuorumPort {
    /// Notifies the port's tasks when the port is closed. Each task holds a receiver for as long as it runs.
    open: watch::Sender<()>,
}

/// State shared by all connections of a port.
struct Listener {
    shared: Arc<Shared>,
    protection: Arc<Protection>,
    port: LearnerPort,
    /// Id that tags all events from this port: see [`PeerEvent`].
    number: u64,
    next: Arc<AtomicU64>,
    callers: Mutex<Callers>,
    /// Recently logged errors caused by programs that connected to this port. Each error is logged at most once per
    /// hour.
    faults: KnownFaults,
}

/// The open connections.
#[derive(Default)]
struct Callers {
    count: usize,
    /// Connections whose learner has not identified itself yet, oldest first. Each entry holds a signal for closing the
    /// connection.
    silent: BTreeMap<LearnerId, Arc<Notify>>,
}

/// An accepted connection, which counts toward the connection limit until dropped.
struct Caller {
    listener: Arc<Listener>,
    id: LearnerId,
    peer: SocketAddr,
    is_to_go: Arc<Notify>,
}

impl Drop for Caller {
    fn drop(&mut self) {
        let mut callers = self.listener.callers.lock();
        callers.count -= 1;
        callers.silent.remove(&self.id);
    }
}

/// A connection that has passed any required TLS handshake and SASL authentication. Dropping this value closes the
/// connection.
struct Learner {
    caller: Caller,
    link: Arc<Link>,
    /// The learner's certificate, if it presented one.
    certificate: Option<PeerCertificate>,
    /// The zxid in the learner's last ACK.
    acked: AtomicI64,
}

impl Drop for Learner {
    fn drop(&mut self) {
        let Caller { listener, id, .. } = &self.caller;
        self.link.give_up();
        listener.notify_node(PeerEvent::LearnerLost { id: *id });
    }
}

impl QuorumPort {
    /// Starts listening for learners on the given addresses. `number` is an id for this listener, not a TCP port
    /// number. Every event is tagged with the id, so that late events from a previous listener can be ignored.
    pub(crate) fn open(
        runtime: &Handle,
        shared: &Arc<Shared>,
        protection: &Arc<Protection>,
        port: LearnerPort,
        places: Vec<HostPort>,
        number: u64,
        next: &Arc<AtomicU64>,
    ) -> Self {
        let (open, closed) = watch::channel(());
        let listener = Arc::new(Listener {
            shared: shared.clone(),
            protection: protection.clone(),
            port,
            number,
            next: next.clone(),
            callers: Mutex::default(),
            faults: KnownFaults::default(),
        });
        runtime.spawn(async move {
            let mut closing = closed.clone();
            tokio::select! {
                is_open = listener.clone().open(&places, &closed) => {
                    if !is_open {
                        listener.notify_node(PeerEvent::PortFailed { port: number });
                    }
                }
                _ = closing.changed() => {}
            }
        });
        Self { open }
    }

    /// Closes the port. Data already queued for the learners is still sent, within a time limit: see [`Link::close`].
    pub(crate) fn close(&self) {
        self.open.send_replace(());
    }

    /// Waits for all connections to end after the port has been closed.
    pub(crate) async fn ended(&self) {
        self.open.closed().await;
    }
}

impl Listener {
    /// Opens the port on every available address, and returns whether at least one was bound. Addresses in use are
    /// retried, because this server's previous port or a process that has just exited may still hold them briefly.
    async fn open(self: Arc<Self>, places: &[HostPort], closed: &watch::Receiver<()>) -> bool {
        let mut open_at = Vec::new();
        let mut attempts = 0;
        let failures = loop {
            let found = self.shared.ensemble.names.find(places, LOOK_UP).await;
            let opened = listening::open(&found, &open_at);
            for (address, listener) in opened.listeners {
                open_at.push(address);
                tokio::spawn(self.clone().listen(listener, closed.clone()));
            }
            if opened.failures.is_empty() || attempts == BIND_ATTEMPTS {
                break opened.failures;
            }
            attempts += 1;
            tokio::time::sleep(BIND_RETRY).await;
        };
        let is_open = !open_at.is_empty();
        for error in &failures {
            let remedy = match (error.kind(), self.port) {
                (io::ErrorKind::AddrNotAvailable, LearnerPort::Quorum) => {
                    "the address in this server's server.N line is not local; quorumListenOnAllIPs=true listens on all addresses"
                }
                _ => bind_remedy(error),
            };
            match self.port {
                _ if is_open => {
                    tracing::warn!(target: LOG_TARGET, %error, port = ?self.port, "the port could not be opened at all addresses; servers that use only the failed addresses cannot connect");
                }
                LearnerPort::Quorum => {
                    tracing::error!(target: LOG_TARGET, %error, remedy, "the quorum port cannot be opened: no server can follow this one");
                }
                LearnerPort::Observers => {
                    tracing::error!(target: LOG_TARGET, %error, remedy, "the port for observers cannot be opened (observerMasterPort): observers cannot connect to this server until it follows another leader");
                }
            }
        }
        is_open
    }

    async fn listen(self: Arc<Self>, listener: TcpListener, mut closed: watch::Receiver<()>) {
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                _ = closed.changed() => return,
            };
            match accepted {
                Ok((socket, peer)) => {
                    let peer = canonical(peer);
                    if let Err(error) = self.take(socket, peer, &closed) {
                        tracing::warn!(target: LOG_TARGET, %peer, %error, "refused a connection to the quorum port");
                    }
                }
                Err(error) => {
                    tracing::warn!(target: LOG_TARGET, %error, "a connection to the quorum port could not be accepted");
                    tokio::time::sleep(BIND_RETRY).await;
                }
            }
        }
    }

    /// Starts a task that serves the connection.
    fn take(self: &Arc<Self>, socket: TcpStream, peer: SocketAddr, closed: &watch::Receiver<()>) -> io::Result<()> {
        if Descriptors::of(User::Server).are_short(&socket) {
            return Err(io::Error::other("too many open files (ulimit -n)"));
        }
        let _ = socket.set_nodelay(self.shared.config.ensemble.connections.leader_nodelay);
        let id = LearnerId(self.next.fetch_add(1, Ordering::Relaxed));
        let is_to_go = Arc::new(Notify::new());
        {
            let mut callers = self.callers.lock();
            if callers.silent.len() >= SILENT_MAX
                && let Some((_, oldest)) = callers.silent.pop_first()
            {
                oldest.notify_one();
            }
            if callers.count >= CONNECTIONS_MAX {
                return Err(io::Error::other(format!(
                    "the limit of {CONNECTIONS_MAX} connections has been reached"
                )));
            }
            callers.count += 1;
            callers.silent.insert(id, is_to_go.clone());
        }
        let caller = Caller {
            listener: self.clone(),
            id,
            peer,
            is_to_go,
        };
        tokio::spawn(caller.serve(socket, closed.clone()));
        Ok(())
    }

    /// Performs the TLS handshake and the SASL authentication that the configuration requires: see [`Protection`].
    async fn accept(
        &self,
        socket: TcpStream,
        received: &mut Vec<u8>,
    ) -> Result<(Transport, Option<PeerCertificate>), Unprotected> {
        let (mut transport, certificate) = self.protection.accept(socket, received).await?;
        let hosts = || {
            let members = &self.shared.ensemble.membership.read().config.members;
            let addresses = members.values().flat_map(|member| &member.addresses);
            addresses.map(|address| address.host.clone()).collect()
        };
        self.protection
            .authenticate_caller(&mut transport, received, hosts)
            .await?;
        Ok((transport, certificate))
    }

    fn notify_node(&self, event: PeerEvent) {
        self.shared.queue.push(NodeEvent::Peer(event));
    }
}

impl Caller {
    async fn serve(self, socket: TcpStream, mut closed: watch::Receiver<()>) {
        let mut received = Vec::new();
        let accepted = tokio::select! {
            accepted = self.listener.accept(socket, &mut received) => accepted,
            () = self.is_to_go.notified() => return self.log_silence(),
            _ = closed.changed() => return,
        };
        let connected = accepted.and_then(|(transport, certificate)| {
            let link = Link::new(&transport, self.peer)?;
            Ok((transport, certificate, link))
        });
        let (transport, certificate, link) = match connected {
            Ok(connected) => connected,
            Err(error) => return self.log_refusal(&error, &received),
        };
        self.listener.notify_node(PeerEvent::LearnerConnected {
            port: self.listener.number,
            id: self.id,
            link: link.clone(),
        });
        let learner = Learner {
            caller: self,
            link,
            certificate,
            acked: AtomicI64::new(0),
        };
        learner.serve(transport, &received, closed).await;
    }

    fn log_silence(&self) {
        let peer = self.peer;
        if self.listener.faults.remember(peer.ip(), "silent", Instant::now()) {
            tracing::warn!(target: LOG_TARGET, %peer, limit = SILENT_MAX, "closed a connection to the quorum port: too many have not identified themselves");
        }
    }

    fn log_refusal(&self, error: &Unprotected, received: &[u8]) {
        let (faults, peer) = (&self.listener.faults, self.peer);
        if faults.log("quorum", peer.ip(), error.caller(received))
            && faults.remember(peer.ip(), "unprotected", Instant::now())
        {
            tracing::warn!(target: LOG_TARGET, %peer, %error, "closed a connection to the quorum port");
        } else {
            tracing::debug!(target: LOG_TARGET, %peer, %error, "closed a connection to the quorum port");
        }
    }
}

impl Learner {
    async fn serve(self, transport: Transport, already_received: &[u8], closed: watch::Receiver<()>) {
        let (peer, link) = (self.link.peer, &self.link);
        let (mut reading, writing) = tokio::io::split(transport);
        let mut received = BytesMut::with_capacity(READ_BYTES);
        received.extend_from_slice(already_received);
        let sending = async {
            match send_queued(&self.caller.listener.shared, link, writing).await {
                // Keep reading until the learner closes its end. If the socket were closed with unread data, the kernel
                // would reset the connection, and the learner could lose the last packets.
                Ok(()) => std::future::pending().await,
                Err(error) => error,
            }
        };
        tokio::select! {
            why = self.read(&mut reading, &mut received) => self.log_end(why, &received),
            error = sending => self.log_end(Err(error), &received),
            () = link.overdue() => {
                tracing::debug!(target: LOG_TARGET, sid = link.sid(), %peer, "timed out waiting for a learner to read the remaining data and disconnect; connection closed");
            }
            () = self.caller.is_to_go.notified() => self.caller.log_silence(),
            () = self.close_with_port(closed) => {}
        }
    }

    /// Waits for the quorum port to close, then starts closing this learner's connection. This function never returns,
    /// because returning would end the connection's task before it has sent the remaining data.
    async fn close_with_port(&self, mut closed: watch::Receiver<()>) {
        let _ = closed.changed().await;
        self.link.close();
        std::future::pending().await
    }

    /// Logs why a connection was closed, unless this server closed it. `received` holds any undecoded bytes, which are
    /// used to tell learners from other programs, such as port probes.
    fn log_end(&self, why: io::Result<()>, received: &[u8]) {
        if self.link.is_over() {
            return;
        }
        let (sid, peer) = (self.link.sid(), self.link.peer);
        let is_server = sid.is_some() || {
            let faults = &self.caller.listener.faults;
            faults.log("quorum", peer.ip(), CallerKind::judge(received))
                && faults.remember(peer.ip(), "end", Instant::now())
        };
        self.log_long_txn();
        match why {
            _ if !is_server => {
                tracing::debug!(target: LOG_TARGET, %peer, ?why, "an unidentified connection to the quorum port has ended")
            }
            Err(error) if !is_closed(&error) => {
                tracing::warn!(target: LOG_TARGET, sid, %peer, %error, "the connection of a learner has failed");
            }
            _ => tracing::info!(target: LOG_TARGET, sid, %peer, "a learner has closed its connection"),
        }
    }

    /// Names the likely cause if a learner has left instead of acknowledging a long transaction. Java servers and earlier
    /// releases do not say how long a transaction they accept, and do not name the setting in their own logs.
    fn log_long_txn(&self) {
        let (acked, peer) = (Zxid(self.acked.load(Ordering::Relaxed)), self.link.peer);
        if let Some((zxid, bytes)) = self.link.long_txn().filter(|(zxid, _)| *zxid > acked)
            && self.caller.listener.faults.remember(peer.ip(), "long", Instant::now())
        {
            tracing::warn!(target: LOG_TARGET, sid = self.link.sid(), %peer, %zxid, bytes, "a learner has left without acknowledging a long transaction; if it does not come back, raise its jute.maxbuffer to that of this server");
        }
    }

    /// Drops the body of a forwarded request that is too long for this server, so that the request gets an error. To
    /// close the connection instead would punish the learner's other clients, and could cost the quorum.
    async fn cut_long_request(
        &self,
        socket: &mut (impl AsyncReadExt + Unpin),
        buffer: &mut BytesMut,
    ) -> io::Result<()> {
        let (listener, peer) = (&self.caller.listener, self.link.peer);
        let limit = listener.shared.packet_bytes_max();
        let dropped = loop {
            match QuorumPacket::cut_long_request(buffer, limit) {
                Some(dropped) => break dropped,
                None => read_more(socket, buffer).await?,
            }
        };
        if listener.faults.remember(peer.ip(), "long request", Instant::now()) {
            tracing::warn!(target: LOG_TARGET, sid = self.link.sid(), %peer, bytes = dropped.len(), limit, "refused a write that a learner has forwarded; give all members the same jute.maxbuffer");
        }
        let (mut rest, mut left) = (buffer.split_off(dropped.start), dropped.len());
        while rest.len() < left {
            left -= rest.len();
            rest.clear();
            read_more(socket, &mut rest).await?;
            self.link.moved_if_synced();
        }
        buffer.extend_from_slice(&rest[left..]);
        Ok(())
    }

    /// Checks that the learner's certificate matches the server id it sent.
    fn check_name(&self, sid: Sid) -> io::Result<()> {
        let Listener {
            shared,
            protection,
            faults,
            ..
        } = &*self.caller.listener;
        let members = shared.ensemble.membership.read().config.clone();
        let addresses = members.members.get(&sid).map(|member| &member.addresses[..]);
        let hosts = addresses.unwrap_or_default().iter().map(|address| address.host.clone());
        let checked = protection.check_name(self.certificate.as_ref(), sid, self.link.peer, hosts, faults);
        checked.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Reads packets until the connection is closed. `buffer` may already contain some packets.
    async fn read(&self, socket: &mut (impl AsyncReadExt + Unpin), buffer: &mut BytesMut) -> io::Result<()> {
        let (Caller { listener, id, .. }, link) = (&self.caller, &self.link);
        // Accept only short packets until the learner has identified itself. This limits the memory that unidentified
        // programs can use.
        let mut bytes_max = INTRODUCTION_BYTES_MAX;
        let (mut arena, mut last_ids) = (Arena::default(), None);
        loop {
            let mut messages = Vec::new();
            let (mut packets, mut requests) = (0, 0);
            let before = buffer.len();
            let is_identified = bytes_max > INTRODUCTION_BYTES_MAX;
            let is_long = move |bytes: &[u8]| is_identified && QuorumPacket::request_bytes(bytes) > Some(bytes_max);
            while !is_long(buffer)
                && let Some((packet, used)) =
                    QuorumPacket::decode_next(buffer, bytes_max, &mut last_ids).map_err(invalid)?
            {
                let message = decode_learners(packet, &mut arena).map_err(invalid)?;
                consume(buffer, used, &listener.shared);
                packets += 1;
                if let LearnerMessage::Ack { zxid } = &message {
                    self.acked.store(zxid.0, Ordering::Relaxed);
                }
                requests += u64::from(matches!(message, LearnerMessage::Request { .. }));
                match (&message, messages.last_mut()) {
                    (LearnerMessage::Ack { zxid }, Some(LearnerMessage::Ack { zxid: before }))
                        if ack_includes(*zxid, *before) =>
                    {
                        *before = *zxid;
                        continue;
                    }
                    (LearnerMessage::Ping { zxid, .. }, _) => link.beats.received(*zxid),
                    (LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. }, _) => {
                        // Record the learner's server id first, so that the id can be logged if its certificate is
                        // rejected.
                        link.introduced(info.sid);
                        self.check_name(info.sid)?;
                    }
                    _ => {}
                }
                messages.push(message);
            }
            if !messages.is_empty() {
                if bytes_max == INTRODUCTION_BYTES_MAX {
                    bytes_max = listener.shared.packet_bytes_max();
                    listener.callers.lock().silent.remove(id);
                }
                link.count_received(packets, requests);
                let unhandled = link.received(before - buffer.len());
                listener.notify_node(PeerEvent::LearnerMessages {
                    id: *id,
                    messages,
                    unhandled,
                });
            }
            if is_long(buffer) {
                self.cut_long_request(socket, buffer).await?;
                continue;
            }
            if !buffer.is_empty() {
                link.moved_if_synced();
            }
            link.room(self.caller.listener.shared.memory.shares.get()).await;
            buffer.reserve(READ_BYTES / 2);
            if socket.read_buf(buffer).await? == 0 {
                return Ok(());
            }
        }
    }
}

/// Sends what is queued on a link until the connection is closed or fails.
pub(super) async fn send_queued(
    shared: &Arc<Shared>,
    link: &Arc<Link>,
    socket: WriteHalf<Transport>,
) -> io::Result<()> {
    let (shared, own) = (shared.clone(), link.clone());
    link.writer
        .run(async move { own.run(socket, &shared.replica).await })
        .await
}

async fn read_more(socket: &mut (impl AsyncReadExt + Unpin), buffer: &mut BytesMut) -> io::Result<()> {
    buffer.reserve(READ_BYTES);
    match socket.read_buf(buffer).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}

/// Removes a decoded message from a read buffer. Frees the memory that a very long message has taken.
pub(super) fn consume(buffer: &mut BytesMut, used: usize, shared: &Shared) {
    buffer.advance(used);
    if used > 4 * READ_BYTES && used as u64 > KEPT_BYTES_MAX.min(shared.memory.shares.get().data_bytes() / 128) {
        *buffer = BytesMut::from(&buffer[..]);
    }
}

/// Returns whether the error means that the peer closed the connection. This includes `ConnectionReset`, because the
/// remote kernel resets the connection if data arrives after the process has exited.
pub(super) fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

pub(super) fn invalid(error: zebu_proto::jute::DecodeError) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("received an invalid packet: {error}"),
    )
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use zebu_testkit::captured_log::CapturedLog;

    use super::*;
    use crate::state::links::link::tests::link;
    use crate::{Config, Server};

    fn listener(server: &Server) -> Arc<Listener> {
        Arc::new(Listener {
            shared: server.shared.clone(),
            protection: Arc::default(),
            port: LearnerPort::Quorum,
            number: 0,
            next: Arc::default(),
            callers: Mutex::default(),
            faults: KnownFaults::default(),
        })
    }

    /// Closes a port and waits for its tasks to end. Call this before `Server::stop`, which blocks the test's only
    /// runtime thread. Any remaining tasks could not run then, and `Server::stop` would time out waiting for them.
    async fn close(open: watch::Sender<()>) {
        let port = QuorumPort { open };
        port.close();
        port.ended().await;
    }

    #[tokio::test]
    #[ignore = "long form: waits for timeouts"]
    #[cfg(target_os = "linux")]
    async fn a_port_that_is_open_at_one_of_its_addresses_has_not_failed() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let taken = std::net::TcpListener::bind("127.91.0.5:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let (open, closed) = watch::channel(());
        for (hosts, is_open) in [(vec!["127.91.0.5", "127.91.0.6"], true), (vec!["127.91.0.5"], false)] {
            let listener = listener(&server);
            let places: Vec<_> = hosts.iter().map(|host| HostPort::new(host, port)).collect();
            assert_eq!(listener.open(&places, &closed).await, is_open);
        }
        drop(closed);
        close(open).await;
    }

    /// A learner must receive all commits that are still queued when the port closes, even if the learner keeps sending
    /// packets. Commits can be left in the queue on a TLS connection, for example, because the node thread cannot write
    /// to it directly.
    #[tokio::test]
    async fn a_learner_is_sent_everything_though_the_port_is_closed() {
        const LAST_BYTES: usize = 8 << 20;
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let mut ping = Vec::new();
        LearnerMessage::<bytes::Bytes>::Ping {
            zxid: Zxid(1),
            sessions: Vec::new(),
        }
        .encode(&mut ping);
        for id in 0..10 {
            let (link, transport, mut other) = link().await;
            let listener = listener(&server);
            listener.callers.lock().count = 1;
            let learner = Learner {
                caller: Caller {
                    listener,
                    id: LearnerId(id),
                    peer: link.peer,
                    is_to_go: Arc::default(),
                },
                link: link.clone(),
                certificate: None,
                acked: AtomicI64::new(0),
            };
            let (port, closed) = watch::channel(());
            link.send(|out| out.resize(LAST_BYTES, 7));
            link.close();
            drop(port);
            let learning = async {
                let mut received = Vec::new();
                while other.read_buf(&mut received).await.unwrap() > 0 {
                    other.write_all(&ping).await.unwrap();
                }
                drop(other);
                received.len()
            };
            let (received, ()) = tokio::join!(learning, learner.serve(transport, b"", closed));
            assert_eq!(received, LAST_BYTES);
        }
        server.stop();
    }

    #[tokio::test]
    async fn port_probes_cause_no_warnings() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let listener = listener(&server);
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let log = CapturedLog::default();
        let _capturing = tracing::subscriber::set_default(log.clone());
        let (open, closed) = watch::channel(());
        tokio::spawn(listener.listen(socket, closed));
        for (sent, expected) in [(&b""[..], ""), (b"ruok", ""), (b"GET / HTTP/1.1\r\n\r\n", "INFO")] {
            for _ in 0..3 {
                let mut caller = TcpStream::connect(address).await.unwrap();
                caller.write_all(sent).await.unwrap();
                caller.shutdown().await.unwrap();
                // The server logs the reason first and then closes the socket, so wait until the socket is closed.
                let _ = caller.read(&mut [0]).await;
            }
            let log = log.take();
            assert!(log.lines().count() <= 1 && log.starts_with(expected), "{log}");
        }
        close(open).await;
        server.stop();
    }
}
