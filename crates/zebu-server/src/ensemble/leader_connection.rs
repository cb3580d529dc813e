//! A learner's connection to its leader, or an observer's connection to a follower. Each connection gets its own
//! thread, because the leader may send a whole tree, which is decoded and written to disk as it arrives.

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::AsyncReadExt;
use tokio::net::TcpSocket;
use tokio::sync::watch;
use zebu_config::Config;
use zebu_link::dial::{self, DialTimeouts, Dialled};
use zebu_link::names::Names;
use zebu_link::protection::Protection;
use zebu_member::{Route, decode_leaders};
use zebu_node::Arena;
use zebu_proto::jute::{DecodeError, DecodeErrorKind, Write as _};
use zebu_proto::quorum::{HostPort, LeaderMessage, QuorumPacket, SnapshotPart, SnapshotStream};
use zebu_proto::snapshot::END_MARK;
use zebu_proto::{Sid, Zxid};
use zebu_store::SnapshotWriter;
use zebu_tree::Loader;

use super::quorum_port::{consume, invalid, is_closed, send_queued};
use crate::base::activity::{self, Activity};
use crate::base::clock;
use crate::state::events::NodeEvent;
use crate::state::links::events::{PeerEvent, ReceivedTree};
use crate::state::links::link::Link;
use crate::state::shared::Shared;
use crate::state::thread::guarded;

const LOG_TARGET: &str = "zebu_server::ensemble::leader_connection";

/// Time limits for connecting to a leader.
///
/// The leader's port may not be open yet, because a learner can finish the election before the leader does. If the port
/// does not open in time, the learner assumes that the elected server is unreachable or no longer the leader.
///
/// By default, Java ZooKeeper waits for `initLimit`, which is usually set high enough to transfer a large tree. These
/// limits are much shorter, so that a learner does not waste that much time on a leader whose machine is down.
const TIMEOUTS: DialTimeouts = DialTimeouts {
    answer: Duration::from_millis(1500),
    again: Duration::from_millis(1500),
};
/// Timeout for the first DNS lookup of the leader's host name. It is generous, so that slow DNS is not mistaken for a
/// failed leader. For example, a lookup takes ten seconds if the first two nameservers do not respond.
const LOOK_UP: Duration = Duration::from_secs(12);
/// How long to wait before retrying a failed lookup of the leader's host name.
const LOOK_UP_AGAIN: Duration = Duration::from_millis(100);
/// Minimum time between connection attempts when the leader hangs up without sending anything. With TLS or SASL, the
/// leader may have rejected this server's credentials, so an immediate retry would fail too.
const UNANSWERED_PAUSE: Duration = Duration::from_secs(1);
/// Longest delay before another attempt to follow a leader.
const SETBACK_DELAY_MAX: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 128 << 10;
/// How long the leader's tree waits for memory, while another thread frees the tree that it replaces.
const OLD_TREE_PATIENCE: Duration = Duration::from_secs(1);

/// Returns the time limits for connecting to one of the servers in `routes`.
///
/// If there is only one server, `connectToLearnerMasterLimit` overrides the short default connect timeout, although
/// `initLimit` still limits the overall wait. An observer with several servers to choose from always uses the default.
fn timeouts(config: &Config, routes: &[Route]) -> DialTimeouts {
    let limit = config.ensemble.connect_to_learner_master_limit_ticks;
    match limit.filter(|_| routes.len() == 1) {
        Some(ticks) => DialTimeouts {
            answer: Duration::from_millis(u64::from(config.tick_time_ms) * u64::from(ticks.get())),
            ..TIMEOUTS
        },
        None => TIMEOUTS,
    }
}

/// Returns the longest delay before another attempt to follow a leader. The leader may need this server for its quorum,
/// and its other voters wait only for an eighth of `initLimit`.
fn setback_delay_max(config: &Config) -> Duration {
    let ticks = config.ensemble.init_limit_ticks.map_or(1, |ticks| ticks.get());
    SETBACK_DELAY_MAX.min(Duration::from_millis(
        u64::from(config.tick_time_ms) * u64::from(ticks) / 16,
    ))
}

/// Returns whether a message is a PROPOSAL, COMMIT or INFORM. The variants for reconfiguration, COMMITANDACTIVATE and
/// INFORMANDACTIVATE, do not count.
const fn is_broadcast(message: &LeaderMessage<Bytes>) -> bool {
    matches!(
        message,
        LeaderMessage::Proposal { .. } | LeaderMessage::Commit { .. } | LeaderMessage::Inform { .. }
    )
}

/// An established or pending connection to a leader. Dropping it closes the connection or cancels the attempt.
pub(crate) struct LeaderConnection {
    _open: watch::Sender<()>,
}

struct Task {
    shared: Arc<Shared>,
    protection: Arc<Protection>,
    connection: u64,
    /// Whether the leader has sent at least one message on this connection.
    is_answered: Cell<bool>,
}

impl LeaderConnection {
    /// Starts a thread that waits for `delay` and then connects to the first reachable server in `routes`. The thread
    /// reports the outcome, and every message it receives, as events to the node thread. Each event carries the id
    /// `connection`.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn open(
        shared: &Arc<Shared>,
        protection: &Arc<Protection>,
        routes: Vec<Route>,
        delay: Duration,
        connection: u64,
    ) -> io::Result<Self> {
        let (open, closed) = watch::channel(());
        let task = Task {
            shared: shared.clone(),
            protection: protection.clone(),
            connection,
            is_answered: Cell::new(false),
        };
        let runtime = activity::note(&mut tokio::runtime::Builder::new_current_thread(), Activity::Learn)
            .enable_all()
            .build()?;
        guarded(shared, "zebu-learner", move || {
            runtime.block_on(task.run(&routes, delay, closed));
        })?;
        Ok(Self { _open: open })
    }
}

impl Task {
    async fn run(self, routes: &[Route], delay: Duration, mut closed: watch::Receiver<()>) {
        let setbacks = &self.shared.ensemble.setbacks;
        // An observer's routes come in random order. The lowest id stands for all of them.
        let leader = routes.iter().map(|route| route.sid).min().unwrap_or_default();
        let delay = delay.max(setbacks.delay(leader, setback_delay_max(&self.shared.config)));
        tokio::select! {
            () = clock::pause(delay) => {}
            _ = closed.changed() => return,
        }
        let mut soonest = tokio::time::Instant::now();
        if self.protection.is_on() {
            soonest += UNANSWERED_PAUSE;
        }
        let nodelay = self.shared.config.ensemble.connections.follower_nodelay;
        let prepare = move |socket: &TcpSocket| socket.set_nodelay(nodelay);
        let timeouts = timeouts(&self.shared.config, routes);
        let connected = tokio::select! {
            connected = connect(routes, &self.shared.ensemble.names, prepare, &self.protection, timeouts) => connected,
            _ = closed.changed() => return,
        };
        let connection = self.connection;
        let (sid, dialled) = match connected {
            Ok(connected) => connected,
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, error, "the leader cannot be reached on its quorum port; if it runs and does not answer at all, check that no firewall blocks that port");
                // Delay reporting the failure, so that connection attempts are not repeated too quickly. Usually no
                // delay is needed, because the failed attempt itself took long enough.
                let _ = tokio::time::timeout_at(soonest, closed.changed()).await;
                return self.notify_node(PeerEvent::LeaderLost { connection });
            }
        };
        setbacks.connected(leader);
        match self.serve(sid, dialled, &mut closed).await {
            Ok(()) => {}
            Err(error) if is_closed(&error) => {
                tracing::info!(target: LOG_TARGET, %sid, "the leader has closed the connection")
            }
            Err(error) => self.log_failure(sid, &error),
        }
        if !self.is_answered.get() {
            let _ = tokio::time::timeout_at(soonest, closed.changed()).await;
        }
        self.notify_node(PeerEvent::LeaderLost { connection });
    }

    fn log_failure(&self, sid: Sid, error: &io::Error) {
        const TEXT: &str = "the connection to the leader has failed";
        let kind = match error.kind() {
            io::ErrorKind::InvalidData => "invalid data",
            _ => "failed connection",
        };
        if self.shared.ensemble.setbacks.may_warn(kind, self.shared.clock.mono()) {
            tracing::warn!(target: LOG_TARGET, %sid, %error, "{TEXT}");
        } else {
            tracing::debug!(target: LOG_TARGET, %sid, %error, "{TEXT}");
        }
    }

    fn notify_node(&self, event: PeerEvent) {
        self.shared.queue.push(NodeEvent::Peer(event));
    }

    async fn serve(&self, sid: Sid, dialled: Dialled, closed: &mut watch::Receiver<()>) -> io::Result<()> {
        let Dialled {
            place,
            address,
            mut transport,
        } = dialled;
        let mut received = Vec::new();
        tokio::select! {
            authenticated = self.protection.authenticate(&mut transport, &mut received, &place.host) => authenticated?,
            _ = closed.changed() => return Ok(()),
        }
        let link = Link::new(&transport, address)?;
        let (mut reading, writing) = tokio::io::split(transport);
        self.notify_node(PeerEvent::LeaderConnected {
            connection: self.connection,
            sid,
            link: link.clone(),
        });
        let ended = tokio::select! {
            ended = self.read(&mut reading, &received, &link) => ended,
            ended = send_queued(&self.shared, &link, writing) => ended,
            _ = closed.changed() => Ok(()),
        };
        link.give_up();
        ended
    }

    async fn read(
        &self,
        socket: &mut (impl AsyncReadExt + Unpin),
        already_received: &[u8],
        link: &Arc<Link>,
    ) -> io::Result<()> {
        let bytes_max = self.shared.packet_bytes_max();
        let mut buffer = BytesMut::with_capacity(READ_BYTES);
        buffer.extend_from_slice(already_received);
        let mut arena = Arena::default();
        loop {
            loop {
                let mut messages = Vec::new();
                let mut tree_at = None;
                let before = buffer.len();
                let refusal = |error| too_long(&error, bytes_max).unwrap_or_else(|| invalid(error));
                while let Some((packet, used)) = QuorumPacket::decode(&buffer, bytes_max).map_err(refusal)? {
                    let _working =
                        (used > READ_BYTES).then(|| self.shared.ensemble.busy.decoding(self.shared.clock.mono()));
                    let message = decode_leaders(&packet, &mut arena).map_err(invalid)?;
                    consume(&mut buffer, used, &self.shared);
                    match &message {
                        LeaderMessage::Snap { zxid } => tree_at = Some(*zxid),
                        LeaderMessage::Ping { zxid } => link.beats.received(*zxid),
                        _ => {}
                    }
                    messages.push(message);
                    if tree_at.is_some() {
                        break;
                    }
                }
                if !messages.is_empty() {
                    self.is_answered.set(true);
                    let unhandled = link.received(before - buffer.len());
                    let (count, is_routine) = (messages.len(), messages.iter().all(is_broadcast));
                    let event = PeerEvent::LeaderMessages {
                        connection: self.connection,
                        messages,
                        unhandled,
                    };
                    // If possible, handle PROPOSAL, COMMIT and INFORM messages on this thread, to avoid waking the node
                    // thread. Pass all other messages to the node thread: they may need slow disk I/O, especially
                    // during synchronization, and this thread has to keep reading from the leader.
                    match is_routine {
                        true => self.shared.queue.push_or_handle(count, NodeEvent::Peer(event)),
                        false => self.notify_node(event),
                    }
                }
                let Some(zxid) = tree_at else { break };
                let received = self.receive_tree(zxid, socket, &mut buffer, link).await;
                self.note_fit(&received);
                received?;
            }
            if !buffer.is_empty() {
                link.moved();
            }
            link.room(self.shared.memory.shares.get()).await;
            buffer.reserve(READ_BYTES / 2);
            if socket.read_buf(&mut buffer).await? == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the leader closed the connection",
                ));
            }
        }
    }

    /// Makes this server pause if it could not keep the leader's tree. Each attempt costs the leader a whole transfer.
    fn note_fit(&self, received: &io::Result<()>) {
        match received {
            Ok(()) => self.shared.storage.disk_room.tree_did_fit(),
            Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::OutOfMemory) => {
                let pause_s = self.shared.storage.disk_room.tree_did_not_fit().as_secs();
                tracing::error!(target: LOG_TARGET, %error, pause_s, "this server has no room for the leader's tree; it tries again after a pause, or when disk space is freed");
            }
            Err(_) => {}
        }
    }

    /// Writes a piece of the leader's tree, if there is room for it on the disk and in memory.
    async fn keep(&self, writer: &mut SnapshotWriter, piece: &[u8]) -> io::Result<()> {
        let before = writer.file_bytes();
        writer.write(piece).map_err(unstored)?;
        let written = writer.file_bytes() - before;
        if !self
            .shared
            .storage
            .disk_room
            .continues_snapshot(written, READ_BYTES as u64)
        {
            return Err(unstored(
                "dataDir is full: it must hold the tree beside the old files; free space, for example with `zebu purge`",
            ));
        }
        let started = Instant::now();
        while written > 0 && self.shared.memory.is_critical() {
            if started.elapsed() > OLD_TREE_PATIENCE {
                let what = "the memory limit is reached: raise it, or delete znodes";
                return Err(io::Error::new(io::ErrorKind::OutOfMemory, what));
            }
            tokio::time::sleep(OLD_TREE_PATIENCE / 100).await;
        }
        Ok(())
    }

    /// Reads the tree that follows a SNAP packet.
    async fn receive_tree(
        &self,
        zxid: Zxid,
        socket: &mut (impl AsyncReadExt + Unpin),
        buffer: &mut BytesMut,
        link: &Link,
    ) -> io::Result<()> {
        let settings = self.shared.replica.read().tree().settings().clone();
        let bytes_max = self.shared.packet_bytes_max();
        let mut stream = SnapshotStream::new(bytes_max);
        let mut loader = Loader::new(settings);
        let mut writer = self.shared.storage.store.snapshot_writer(zxid).map_err(unstored)?;
        let mut received: u64 = 0;
        loop {
            let mut at = 0;
            let end_bytes = loop {
                let part = stream.decode(&buffer[at..]);
                let Some((part, used)) = part.map_err(|error| {
                    let what = format!("cannot read the leader's tree after {received} bytes: {error}");
                    too_long(&error, bytes_max).unwrap_or_else(|| io::Error::new(io::ErrorKind::InvalidData, what))
                })?
                else {
                    break None;
                };
                match part {
                    SnapshotPart::Session { session, timeout_ms } => loader.session(session, timeout_ms),
                    SnapshotPart::Acl { key, list } => loader.acl(key, list),
                    SnapshotPart::Node(node) => loader.node(&node).map_err(|error| {
                        let what = format!("the leader sent an invalid tree: {error}");
                        io::Error::new(io::ErrorKind::InvalidData, what)
                    })?,
                    SnapshotPart::End => break Some(used),
                }
                at += used;
                received += used as u64;
            };
            self.keep(&mut writer, &buffer[..at]).await?;
            consume(buffer, at, &self.shared);
            if let Some(end_bytes) = end_bytes {
                buffer.advance(end_bytes);
                break;
            }
            buffer.reserve(READ_BYTES / 2);
            if socket.read_buf(buffer).await? == 0 {
                let what = format!("the leader closed the connection after sending {received} bytes of its tree");
                return Err(io::Error::new(io::ErrorKind::ConnectionAborted, what));
            }
            link.moved();
        }
        let mut end = Vec::new();
        end.string(END_MARK);
        self.keep(&mut writer, &end).await?;
        let tree = loader.finish(zxid).map_err(|error| {
            let what = format!("the leader sent an invalid tree: {error}");
            io::Error::new(io::ErrorKind::InvalidData, what)
        })?;
        tracing::info!(target: LOG_TARGET, %zxid, nodes = tree.node_count(), bytes = received, "the leader has sent its tree");
        let without_acl = tree.nodes_with_unknown_acl();
        if without_acl > 0 {
            tracing::info!(
                target: LOG_TARGET,
                nodes = without_acl,
                "the leader created some znodes while it sent its tree; their ACLs come with the next transactions"
            );
        }
        let tree = Box::new(ReceivedTree { zxid, tree, writer });
        self.notify_node(PeerEvent::TreeReceived {
            connection: self.connection,
            tree,
        });
        Ok(())
    }
}

/// Explains an error that is caused by a transaction or a node of more than `bytes_max` bytes.
fn too_long(error: &DecodeError, bytes_max: usize) -> Option<io::Error> {
    let DecodeErrorKind::Length(len) = error.kind else {
        return None;
    };
    let len = usize::try_from(len).ok().filter(|len| *len > bytes_max)?;
    let what = format!(
        "the leader sends a record of {len} bytes, and this server accepts {bytes_max}; give it the jute.maxbuffer of the other members (at least {}) and restart it",
        len.div_ceil(4)
    );
    Some(io::Error::new(io::ErrorKind::InvalidData, what))
}

/// Marks a failure to write the leader's tree, which an immediate retry would only repeat.
fn unstored(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, error)
}

/// Connects to the server that this learner will get its transactions from. That is usually the leader, but an observer
/// can also get them from a follower.
///
/// # Errors
/// If no server can be reached. The error contains the reason for each address.
async fn connect(
    routes: &[Route],
    names: &Arc<Names>,
    prepare: impl Fn(&TcpSocket) -> io::Result<()> + Clone + Send + 'static,
    protection: &Arc<Protection>,
    timeouts: DialTimeouts,
) -> Result<(Sid, Dialled), String> {
    let places: Vec<HostPort> = routes.iter().flat_map(|route| route.addresses.clone()).collect();
    let mut since = None;
    loop {
        let found = names.find(&places, LOOK_UP).await;
        let since = *since.get_or_insert_with(Instant::now);
        let is_found = found.iter().any(|(_, addresses)| addresses.is_ok());
        match dial::connect_or(found, names.seen(&places), prepare.clone(), protection, timeouts).await {
            Ok(dialled) => {
                let route = routes.iter().find(|route| route.addresses.contains(&dialled.place));
                let sid = route.map(|route| route.sid);
                return match sid {
                    Some(sid) => Ok((sid, dialled)),
                    None => Err(format!("{} is nobody's", dialled.place)),
                };
            }
            Err(error) if is_found || since.elapsed() >= timeouts.again => return Err(error),
            Err(_) => tokio::time::sleep(LOOK_UP_AGAIN).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, TcpListener};
    use std::num::NonZeroU32;
    use std::path::Path;
    use std::sync::mpsc::channel;

    use parking_lot::Mutex;
    use zebu_testkit::ports::{firewalled, own_or_localhost, refusing};

    use super::*;

    /// Connection timeouts with a retry period of zero, so each address is tried only once.
    const ONCE: DialTimeouts = DialTimeouts {
        answer: Duration::from_secs(20),
        again: Duration::ZERO,
    };

    async fn connect_once(routes: &[Route], names: &Arc<Names>) -> Result<(Sid, Dialled), String> {
        connect(routes, names, |_| Ok(()), &Arc::default(), ONCE).await
    }

    fn route(sid: i64, addresses: &[HostPort]) -> Route {
        Route {
            sid: Sid(sid),
            addresses: addresses.to_vec(),
        }
    }

    fn place(address: SocketAddr) -> HostPort {
        HostPort::new(&address.ip().to_string(), address.port())
    }

    fn leader() -> (HostPort, TcpListener) {
        let listener = TcpListener::bind((own_or_localhost([127, 91, 0, 4]), 0)).unwrap();
        (place(listener.local_addr().unwrap()), listener)
    }

    #[tokio::test]
    #[cfg_attr(
        not(target_os = "linux"),
        ignore = "Linux: needs more loopback addresses than 127.0.0.1"
    )]
    async fn a_leader_is_reached_at_its_new_address_while_dns_has_the_old_one() {
        let (old, _open) = firewalled();
        let listener = TcpListener::bind(("127.91.0.9", old.port())).unwrap();
        let new = listener.local_addr().unwrap();
        let names = Arc::new(Names::new(move |_| Ok(vec![old])));
        names.sightings.record("zk1", new.ip());
        let route = Route {
            sid: Sid(1),
            addresses: vec![HostPort::new("zk1", old.port())],
        };
        assert_eq!(connect_once(&[route], &names).await.unwrap().1.address, new);
    }

    #[tokio::test]
    async fn dns_lookup_time_does_not_count_toward_the_leader_timeout() {
        let (leader, _listener) = leader();
        let (answer, answers) = channel::<()>();
        let (asked, mut is_asked) = tokio::sync::mpsc::unbounded_channel();
        let answers = Mutex::new(answers);
        let names = Names::new(move |_| {
            let _ = asked.send(());
            let _ = answers.lock().recv();
            Ok(vec![(own_or_localhost([127, 91, 0, 4]), 0).into()])
        });
        let names = Arc::new(names);
        let routes = [route(1, &[HostPort::new("zk1", leader.port)])];
        let answering = async {
            is_asked.recv().await.unwrap();
            answer.send(()).unwrap();
        };
        let (connected, ()) = tokio::join!(connect_once(&routes, &names), answering);
        assert_eq!(connected.ok().unwrap().0, Sid(1));
    }

    #[tokio::test]
    #[cfg_attr(
        not(target_os = "linux"),
        ignore = "Linux: needs more loopback addresses than 127.0.0.1"
    )]
    async fn an_observer_skips_unresponsive_followers_and_reaches_the_leader() {
        let (leader, _listener) = leader();
        let ((a, _a), (b, _b)) = (firewalled(), firewalled());
        let routes = [
            route(1, &[place(a)]),
            route(2, &[place(refusing()), place(b)]),
            route(3, &[leader]),
        ];
        let connected = connect_once(&routes, &Arc::default()).await;
        assert_eq!(connected.ok().unwrap().0, Sid(3));
    }

    #[test]
    fn the_leader_must_answer_within_connect_to_learner_master_limit() {
        let mut config = Config::for_test(Path::new("/"));
        let leader = [route(1, &[])];
        assert_eq!(timeouts(&config, &leader).answer, TIMEOUTS.answer);
        config.ensemble.connect_to_learner_master_limit_ticks = NonZeroU32::new(70);
        assert_eq!(timeouts(&config, &leader).answer, Duration::from_secs(7));
        let masters = [route(1, &[]), route(2, &[])];
        assert_eq!(timeouts(&config, &masters).answer, TIMEOUTS.answer);
    }

    #[test]
    fn record_above_the_limit_is_explained_by_the_setting() {
        let explained = |len| {
            let (kind, field, offset) = (DecodeErrorKind::Length(len), "data", 12);
            too_long(&DecodeError { kind, field, offset }, 1000).map(|error| error.to_string())
        };
        let text = explained(4001).unwrap();
        assert!(
            text.contains("jute.maxbuffer") && text.contains("at least 1001"),
            "{text}"
        );
        assert_eq!(explained(-2), None);
    }

    #[tokio::test]
    async fn connection_attempts_to_a_dead_leader_are_abandoned() {
        let gone = place(refusing());
        let routes = [route(1, std::slice::from_ref(&gone))];
        let connected = connect(&routes, &Arc::default(), |_| Ok(()), &Arc::default(), TIMEOUTS).await;
        assert!(connected.err().unwrap().contains(&gone.to_string()));
    }
}
