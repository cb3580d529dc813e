//! Election port tests: how ports talk to each other, and how they handle programs that are not servers.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use zebu_proto::Zxid;
use zebu_proto::quorum::{ConnectionVersion, ElectionMessage, Notification, PeerState, Vote};
use zebu_testkit::captured_log::CapturedLog;

use super::*;
use crate::state::links::election_event::ElectionEvent;

mod moving;
mod sasl;
mod silence;
mod stale_names;

/// Timeout for every wait. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(20);

/// Returns a loopback address that no other program on this machine uses, not even for outgoing connections. A test can
/// therefore stop a server and open the same port again. macOS has only 127.0.0.1, where that nearly always works.
fn own_ip() -> Ipv4Addr {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed) * 64 + std::process::id() % 64;
    let [_, a, b, c] = (number % 0x3f_ffff + 0x40_0001).to_be_bytes();
    zebu_testkit::ports::own_or_localhost([127, a, b, c])
}

async fn patient<T>(what: &str, wait: impl Future<Output = T>) -> T {
    match timeout(PATIENCE, wait).await {
        Ok(result) => result,
        Err(_) => panic!("in vain: {what}"),
    }
}

fn frame(round: i64) -> Vec<u8> {
    let vote = Vote {
        leader: Sid(1),
        zxid: Zxid(7),
        peer_epoch: 0,
    };
    ElectionMessage {
        notification: Notification {
            state: PeerState::Looking,
            vote,
            round,
            version: Notification::VERSION,
        },
        config: Some(&b"version=0"[..]),
        change: None,
        identity: None,
        inventory: None,
    }
    .to_frame()
}

/// The servers in a test and their addresses.
struct Plan {
    listeners: Vec<Option<TcpListener>>,
    addresses: Vec<SocketAddr>,
    config: ElectionPortConfig,
}

impl Plan {
    /// Reserves addresses for servers 1 to `count`.
    fn new(count: i64) -> Self {
        let mut others = BTreeMap::new();
        let mut listeners = Vec::new();
        let mut addresses = Vec::new();
        for sid in 1..=count {
            let listener = TcpListener::bind((own_ip(), 0)).unwrap();
            let address = listener.local_addr().unwrap();
            let place = HostPort::new(&address.ip().to_string(), address.port());
            others.insert(Sid(sid), vec![place]);
            listeners.push(Some(listener));
            addresses.push(address);
        }
        let config = ElectionPortConfig {
            names: Arc::default(),
            protection: Arc::default(),
            sid: Sid(0),
            addresses: Vec::new(),
            listen_on_all_ips: false,
            others,
            version: ConnectionVersion::V1,
            connect_timeout_ms: 5000,
            initial_message_timeout_ms: 20_000,
            tcp_keep_alive: true,
            bind_retry: NonZeroU32::new(1),
        };
        Self {
            listeners,
            addresses,
            config,
        }
    }

    fn address(&self, sid: i64) -> SocketAddr {
        self.addresses[usize::try_from(sid - 1).unwrap()]
    }

    fn listener(&mut self, sid: i64) -> TcpListener {
        self.listeners[usize::try_from(sid - 1).unwrap()]
            .take()
            .expect("a listener is used once")
    }

    /// Starts a server, or restarts a stopped one.
    fn start(&mut self, sid: i64) -> Server {
        let address = self.address(sid);
        let config = ElectionPortConfig {
            sid: Sid(sid),
            addresses: vec![HostPort::new(&address.ip().to_string(), address.port())],
            ..self.config.clone()
        };
        let (sender, events) = mpsc::unbounded_channel();
        let sink: EventSink = Arc::new(move |event| drop(sender.send(event)));
        let place = &mut self.listeners[usize::try_from(sid - 1).unwrap()];
        let port = match place.take() {
            Some(listener) => {
                listener.set_nonblocking(true).unwrap();
                let listener = tokio::net::TcpListener::from_std(listener).unwrap();
                ElectionPort::start_on(&Handle::current(), vec![(address, listener)], config, sink)
            }
            None => ElectionPort::start(&Handle::current(), config, sink),
        }
        .unwrap();
        assert_eq!(port.listening(), [address]);
        Server { port, events, address }
    }

    /// Connects to a server, and sends the initial message that server `sid` would send.
    async fn call(&self, to: &Server, sid: i64, address: &str) -> TcpStream {
        let mut socket = TcpStream::connect(to.address).await.unwrap();
        socket.write_all(&greeting(sid, address)).await.unwrap();
        socket
    }
}

fn greeting(sid: i64, address: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    InitialMessage {
        version: ConnectionVersion::V1,
        sid: Sid(sid),
        addresses: vec![HostPort::parse(address).unwrap()],
    }
    .encode(&mut bytes);
    bytes
}

struct Server {
    port: ElectionPort,
    events: mpsc::UnboundedReceiver<ElectionEvent>,
    address: SocketAddr,
}

impl Server {
    async fn event(&mut self) -> ElectionEvent {
        patient("an event", self.events.recv()).await.unwrap()
    }

    /// Waits for the next notification from server `sid` and returns its election round. Ignores all other events.
    async fn round_from(&mut self, sid: i64) -> i64 {
        loop {
            if let ElectionEvent::Notified { from, received } = self.event().await
                && from == Sid(sid)
            {
                assert_eq!(received.message.config.as_deref(), Some(&b"version=0"[..]));
                return received.message.notification.round;
            }
        }
    }

    /// Waits for a notification from server `sid` with the given election round. Ignores all other events.
    async fn hears(&mut self, sid: i64, round: i64) {
        while self.round_from(sid).await != round {}
    }

    async fn becomes(&mut self, is_reachable: bool, sid: i64) {
        loop {
            match self.event().await {
                ElectionEvent::Reachable(other) if is_reachable && other == Sid(sid) => return,
                ElectionEvent::Unreachable(other) if !is_reachable && other == Sid(sid) => return,
                _ => {}
            }
        }
    }

    async fn stop(self) {
        self.port.stop();
        patient("the end of the port", self.port.stopped()).await;
    }
}

async fn is_closed(mut socket: TcpStream) {
    let mut bytes = [0; 1];
    match patient("the end of a connection", socket.read(&mut bytes)).await {
        Ok(0) | Err(_) => {}
        Ok(_) => panic!("there is something to read, not the end"),
    }
}

async fn reads(socket: &mut TcpStream, expected: &[u8]) {
    let mut bytes = vec![0; expected.len()];
    patient("bytes", socket.read_exact(&mut bytes)).await.unwrap();
    assert_eq!(bytes, expected);
}

async fn accept(listener: TcpListener) -> (tokio::net::TcpListener, TcpStream) {
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let (socket, _) = patient("a connection", listener.accept()).await.unwrap();
    (listener, socket)
}

/// Waits until these servers have exactly `count` accepted connections open. A single read of the kernel's connection
/// table is unreliable: a concurrent change can make a connection appear twice or not at all.
async fn have_connections(accepted_by: &[SocketAddr], count: usize) {
    let wait = async {
        while connections(accepted_by) != count {
            tokio::task::yield_now().await;
        }
    };
    patient("the right number of connections", wait).await;
}

fn connections(accepted_by: &[SocketAddr]) -> usize {
    const ESTABLISHED: &str = "01";
    let near_ends: BTreeSet<String> = accepted_by
        .iter()
        .map(|address| {
            let std::net::IpAddr::V4(ip) = address.ip() else {
                panic!("the tests use IPv4");
            };
            let number = u32::from_ne_bytes(ip.octets());
            format!("{number:08X}:{:04X}", address.port())
        })
        .collect();
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let lines = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let ends: BTreeSet<_> = lines
        .filter(|fields| fields.get(3) == Some(&ESTABLISHED))
        .filter(|fields| fields.get(1).is_some_and(|near| near_ends.contains(*near)))
        .map(|fields| (fields[1].to_owned(), fields[2].to_owned()))
        .collect();
    ends.len()
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
async fn both_servers_can_send_whichever_connects_first() {
    for first in [1, 2] {
        let second = 3 - first;
        let mut plan = Plan::new(2);
        let mut a = plan.start(first);
        let mut b = plan.start(second);
        a.port.send(Sid(second), frame(1));
        b.hears(first, 1).await;
        b.port.send(Sid(first), frame(2));
        a.hears(second, 2).await;
        have_connections(&[a.address, b.address], 1).await;
        have_connections(&[plan.address(1)], 1).await;
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
async fn simultaneous_connects_leave_one_connection_per_pair() {
    let mut plan = Plan::new(3);
    let mut servers: Vec<_> = (1..=3).map(|sid| plan.start(sid)).collect();
    for round in 1..=50 {
        for (n, server) in (1..).zip(&servers) {
            for to in (1..=3).filter(|to| *to != n) {
                server.port.send(Sid(to), frame(round));
            }
        }
        for (n, server) in (1..).zip(&mut servers) {
            // Notifications from the two other servers may arrive in any order.
            let mut missing: BTreeSet<i64> = (1..=3).filter(|from| *from != n).collect();
            while !missing.is_empty() {
                if let ElectionEvent::Notified { from, received } = server.event().await
                    && received.message.notification.round == round
                {
                    missing.remove(&from.0);
                }
            }
        }
    }
    have_connections(&plan.addresses, 3).await;
    have_connections(&[plan.address(3)], 0).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
async fn a_restarted_server_receives_the_latest_notification() {
    for restarted in [1, 2] {
        let other = 3 - restarted;
        let mut plan = Plan::new(2);
        let mut stays = plan.start(other);
        let mut goes = plan.start(restarted);
        stays.port.send(Sid(restarted), frame(1));
        goes.hears(other, 1).await;
        goes.port.send(Sid(other), frame(2));
        stays.hears(restarted, 2).await;

        goes.stop().await;
        stays.becomes(false, restarted).await;
        let mut back = plan.start(restarted);
        stays.becomes(true, restarted).await;
        back.hears(other, 1).await;
        back.port.send(Sid(other), frame(3));
        stays.hears(restarted, 3).await;
        have_connections(&plan.addresses, 1).await;
    }
}

#[tokio::test]
async fn a_server_that_is_not_running_is_reported_unreachable_immediately() {
    let mut plan = Plan::new(2);
    drop(plan.listener(2));
    let mut server = plan.start(1);
    server.port.send(Sid(2), frame(1));
    server.becomes(false, 2).await;
}

#[tokio::test]
async fn a_server_that_accepts_connections_but_never_responds_is_unreachable() {
    for silent in [1, 2] {
        let mut plan = Plan::new(2);
        let listener = plan.listener(silent);
        listener.set_nonblocking(true).unwrap();
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        let mut server = plan.start(3 - silent);
        server.port.send(Sid(silent), frame(1));
        let closes_all = async {
            loop {
                drop(listener.accept().await.unwrap());
            }
        };
        tokio::select! {
            () = closes_all => {}
            () = server.becomes(false, silent) => {}
        }
        // The unreachable peer recovers and sends a notification on a new connection. The server must receive it.
        let mut socket = if silent == 1 {
            patient("a call", listener.accept()).await.unwrap().0
        } else {
            plan.call(&server, silent, "127.0.0.1:1").await
        };
        socket.write_all(&frame(2)).await.unwrap();
        assert_eq!(server.round_from(silent).await, 2);
    }
}

#[tokio::test]
async fn only_the_latest_unsent_notification_is_delivered() {
    let mut plan = Plan::new(2);
    drop(plan.listener(1));
    let mut server = plan.start(2);
    server.port.send(Sid(1), frame(1));
    server.becomes(false, 1).await;
    server.port.send(Sid(1), frame(2));
    server.port.send(Sid(1), frame(3));

    let (_listener, mut socket) = accept(TcpListener::bind(plan.address(1)).unwrap()).await;
    reads(&mut socket, &greeting(2, &server.address.to_string())).await;
    reads(&mut socket, &frame(3)).await;
    server.port.send(Sid(1), frame(4));
    reads(&mut socket, &frame(4)).await;
    server.port.send(Sid(9), frame(5));
    server.becomes(true, 1).await;
}

/// Tests the election port on the server with the lower sid. The test plays the server with the larger sid, mimicking
/// Java ZooKeeper.
#[tokio::test]
async fn a_server_with_a_higher_id_is_contacted_and_connects_back() {
    let mut plan = Plan::new(2);
    let listener = plan.listener(2);
    let mut server = plan.start(1);
    server.port.send(Sid(2), frame(1));
    let (listener, mut socket) = accept(listener).await;
    reads(&mut socket, &greeting(1, &server.address.to_string())).await;
    is_closed(socket).await;

    let there = plan.address(2).to_string();
    let mut first = plan.call(&server, 2, &there).await;
    reads(&mut first, &frame(1)).await;
    server.becomes(true, 2).await;
    first.write_all(&frame(5)).await.unwrap();
    assert_eq!(server.round_from(2).await, 5);

    let mut second = plan.call(&server, 2, &there).await;
    is_closed(first).await;
    reads(&mut second, &frame(1)).await;
    server.port.send(Sid(2), frame(2));
    reads(&mut second, &frame(2)).await;

    // Drop the connection, so that the server reconnects, and connect from the peer at the same time. The peer has the
    // larger id, so its connection wins. The server closes its own, possibly before sending the initial message.
    drop(second);
    let (mut socket, _) = patient("a call", listener.accept()).await.unwrap();
    let mut third = plan.call(&server, 2, &there).await;
    reads(&mut third, &frame(2)).await;
    let mut bytes = Vec::new();
    patient("the end of a call", socket.read_to_end(&mut bytes))
        .await
        .unwrap();
    let whole = greeting(1, &server.address.to_string());
    assert!(bytes.is_empty() || bytes == whole, "{bytes:?}");
}

/// Tests the election port on the server with the larger sid. The test plays the server with the lower sid.
#[tokio::test]
async fn a_server_with_a_lower_id_that_connects_is_called_back() {
    let mut plan = Plan::new(2);
    let listener = plan.listener(1);
    let mut server = plan.start(2);
    let introduction = greeting(2, &server.address.to_string());

    // The server connects back to the address in the peer's initial message, not to the configured address.
    let elsewhere = TcpListener::bind((own_ip(), 0)).unwrap();
    let address = elsewhere.local_addr().unwrap().to_string();
    is_closed(plan.call(&server, 1, &address).await).await;
    let (_elsewhere, mut socket) = accept(elsewhere).await;
    reads(&mut socket, &introduction).await;
    server.becomes(true, 1).await;
    socket.write_all(&frame(3)).await.unwrap();
    assert_eq!(server.round_from(1).await, 3);
    server.port.send(Sid(1), frame(4));
    reads(&mut socket, &frame(4)).await;

    // The peer, which has the lower sid, connects again to request a fresh connection. The server must close both the
    // old and the new connection, and connect back. It must use the peer's configured address, because the announced
    // address (`0.0.0.0`) is unusable.
    is_closed(plan.call(&server, 1, "0.0.0.0:1").await).await;
    is_closed(socket).await;
    let (_listener, mut socket) = accept(listener).await;
    reads(&mut socket, &introduction).await;
    reads(&mut socket, &frame(4)).await;

    // Servers before 3.5 send only their sid.
    let mut old = TcpStream::connect(server.address).await.unwrap();
    old.write_all(&1_i64.to_be_bytes()).await.unwrap();
    is_closed(old).await;
    is_closed(socket).await;
    let (mut socket, _) = patient("a call", _listener.accept()).await.unwrap();
    reads(&mut socket, &introduction).await;
}

/// Checks that two servers can still exchange notifications after one of them has received invalid data.
async fn is_unharmed(a: &mut Server, b: &mut Server, round: i64) {
    a.port.send(Sid(2), frame(round));
    b.hears(1, round).await;
    b.port.send(Sid(1), frame(round));
    a.hears(2, round).await;
}

#[tokio::test]
async fn connection_with_an_invalid_initial_message_is_closed() {
    let mut plan = Plan::new(3);
    let mut a = plan.start(1);
    let mut b = plan.start(2);
    let with_length = |length: i32| {
        let mut bytes = greeting(3, "127.0.0.1:1")[..16].to_vec();
        bytes.extend(length.to_be_bytes());
        bytes
    };
    let with_version = |version: i64| {
        let mut bytes = greeting(3, "127.0.0.1:1");
        bytes[..8].copy_from_slice(&version.to_be_bytes());
        bytes
    };
    let mut wrong_address = greeting(3, "127.0.0.1:12345");
    let last = wrong_address.len() - 1;
    wrong_address[last] = b'x';
    for bytes in [
        with_length(0),
        with_length(-1),
        with_length(i32::MIN),
        with_length(2049),
        with_length(i32::MAX),
        with_version(-1),
        with_version(-65_537),
        with_version(-65_534),
        with_version(i64::MIN),
        wrong_address,
        b"\xffGET / HTTP/1.1\r\n\r\n".to_vec(),
    ] {
        let mut socket = TcpStream::connect(a.address).await.unwrap();
        socket.write_all(&bytes).await.unwrap();
        is_closed(socket).await;
    }
    // Connect twice using the server's own id: first with the current format of the initial message, then with the old
    // one. The server must close both connections and ignore any vote sent on them.
    let mut twin = plan.call(&a, 1, "127.0.0.1:1").await;
    let _ = twin.write_all(&frame(99)).await;
    is_closed(twin).await;
    let mut twin = TcpStream::connect(a.address).await.unwrap();
    twin.write_all(&1_i64.to_be_bytes()).await.unwrap();
    is_closed(twin).await;
    // The connection is closed before the initial message is complete.
    let whole = greeting(3, "127.0.0.1:1");
    for part in [&whole[..0], &whole[..7], &whole[..8], &whole[..19], &whole[..25]] {
        let mut socket = TcpStream::connect(a.address).await.unwrap();
        socket.write_all(part).await.unwrap();
        socket.shutdown().await.unwrap();
        is_closed(socket).await;
    }
    is_unharmed(&mut a, &mut b, 1).await;
}

#[tokio::test]
async fn only_possible_servers_cause_a_warning_and_only_once() {
    let mut plan = Plan::new(2);
    let server = plan.start(1);
    let log = CapturedLog::default();
    let _capturing = tracing::subscriber::set_default(log.clone());
    let logged = async |sent: &[u8]| {
        for _ in 0..3 {
            let mut socket = TcpStream::connect(server.address).await.unwrap();
            socket.write_all(sent).await.unwrap();
            socket.shutdown().await.unwrap();
            is_closed(socket).await;
        }
        let log = log.take();
        log.lines().map(|line| line[..4].to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(logged(b"").await, [""; 0]);
    assert_eq!(logged(b"ruok").await, [""; 0]);
    assert_eq!(logged(b"GET / HTTP/1.1\r\n\r\n").await, ["INFO"]);
    assert_eq!(logged(&[0x16, 3, 1, 2, 0, 1]).await, ["WARN"]);
    assert_eq!(logged(&greeting(2, "127.0.0.1:1")[..19]).await, ["WARN"]);
    assert_eq!(logged(&1_i64.to_be_bytes()).await, ["WARN"]);
}

#[tokio::test]
async fn connection_is_closed_when_its_initial_message_times_out() {
    let mut plan = Plan::new(2);
    plan.config.initial_message_timeout_ms = 50;
    let server = plan.start(1);
    let mut slow = TcpStream::connect(server.address).await.unwrap();
    slow.write_all(&greeting(2, "127.0.0.1:1")[..20]).await.unwrap();
    is_closed(slow).await;
    is_closed(TcpStream::connect(server.address).await.unwrap()).await;
}

#[tokio::test]
async fn oldest_silent_connection_is_closed_at_the_limit() {
    let mut plan = Plan::new(2);
    let mut server = plan.start(1);
    let mut silent = Vec::new();
    for _ in 0..=listener::SILENT_MAX {
        silent.push(TcpStream::connect(server.address).await.unwrap());
    }
    is_closed(silent.remove(0)).await;
    let mut socket = plan.call(&server, 2, "127.0.0.1:1").await;
    socket.write_all(&frame(1)).await.unwrap();
    assert_eq!(server.round_from(2).await, 1);
}

#[tokio::test]
async fn frames_of_impossible_length_end_the_connection() {
    let mut plan = Plan::new(3);
    let mut a = plan.start(1);
    let mut b = plan.start(2);
    for length in [0, -1, i32::MIN, 524_289, i32::MAX] {
        let mut socket = plan.call(&a, 3, "127.0.0.1:1").await;
        a.becomes(true, 3).await;
        socket.write_all(&frame(1)).await.unwrap();
        assert_eq!(a.round_from(3).await, 1);
        socket.write_all(&length.to_be_bytes()).await.unwrap();
        is_closed(socket).await;
        a.becomes(false, 3).await;
    }
    let mut cut = plan.call(&a, 3, "127.0.0.1:1").await;
    cut.write_all(&frame(1)[..30]).await.unwrap();
    a.becomes(true, 3).await;
    drop(cut);
    a.becomes(false, 3).await;
    is_unharmed(&mut a, &mut b, 1).await;
}

#[tokio::test]
async fn a_few_malformed_notifications_are_dropped_and_many_close_the_connection() {
    let mut plan = Plan::new(2);
    let mut server = plan.start(1);
    let mut socket = plan.call(&server, 2, "127.0.0.1:1").await;
    let mut unknown_state = frame(1);
    unknown_state[7] = 9;
    let malformed = [&[0, 0, 0, 3, 1, 2, 3][..], &unknown_state, &[0, 0, 0, 1, 0]].concat();
    for round in 1..=3 {
        socket.write_all(&malformed).await.unwrap();
        socket.write_all(&frame(round)).await.unwrap();
        assert_eq!(server.round_from(2).await, round);
    }
    for _ in 0..3 {
        socket.write_all(&malformed).await.unwrap();
    }
    is_closed(socket).await;
    server.becomes(false, 2).await;
}

#[tokio::test]
async fn an_unknown_server_can_exchange_notifications_while_connected() {
    let mut plan = Plan::new(2);
    let mut server = plan.start(2);
    server.port.send(Sid(7), frame(1));
    let mut larger = plan.call(&server, 7, "127.0.0.1:1").await;
    larger.write_all(&frame(2)).await.unwrap();
    assert_eq!(server.round_from(7).await, 2);
    server.port.send(Sid(7), frame(3));
    reads(&mut larger, &frame(3)).await;
    drop(larger);
    server.becomes(false, 7).await;

    let listener = TcpListener::bind((own_ip(), 0)).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    is_closed(plan.call(&server, -5, &address).await).await;
    let (listener, mut lower) = accept(listener).await;
    reads(&mut lower, &greeting(2, &server.address.to_string())).await;
    server.becomes(true, -5).await;
    lower.write_all(&frame(4)).await.unwrap();
    assert_eq!(server.round_from(-5).await, 4);
    drop(lower);
    server.becomes(false, -5).await;

    // If an observer has no sid, the server assigns it a negative one.
    is_closed(plan.call(&server, i64::MAX, &address).await).await;
    let (mut nameless, _) = patient("a call", listener.accept()).await.unwrap();
    nameless.write_all(&frame(6)).await.unwrap();
    assert_eq!(server.round_from(-1).await, 6);

    // Two non-members with lower ids connect, so the server hangs up and tries to connect back to them. Both have
    // announced unreachable addresses. The server gives up, because it keeps retrying only for ensemble members.
    is_closed(plan.call(&server, -6, "0.0.0.0:1").await).await;
    let refusing = TcpListener::bind((own_ip(), 0)).unwrap();
    let nowhere = refusing.local_addr().unwrap().to_string();
    drop(refusing);
    is_closed(plan.call(&server, -7, &nowhere).await).await;
    server.becomes(false, -7).await;
}

#[tokio::test]
async fn connections_from_unknown_servers_are_limited() {
    let mut plan = Plan::new(2);
    let mut server = plan.start(1);
    let mut strangers = Vec::new();
    let count = i64::try_from(peer::STRANGERS_MAX).unwrap();
    for sid in 100..100 + count {
        strangers.push(plan.call(&server, sid, "127.0.0.1:1").await);
        server.becomes(true, sid).await;
    }
    is_closed(plan.call(&server, 99, "127.0.0.1:1").await).await;
    // The server has reached its limit on connections from non-members. It must still accept a member. It must also
    // accept a new non-member once one of the existing ones has disconnected.
    let mut member = plan.call(&server, 2, "127.0.0.1:1").await;
    member.write_all(&frame(1)).await.unwrap();
    assert_eq!(server.round_from(2).await, 1);
    drop(strangers.remove(0));
    server.becomes(false, 100).await;
    let retired = async {
        while server.port.inner.peers.lock().mailboxes.contains_key(&Sid(100)) {
            tokio::task::yield_now().await;
        }
    };
    patient("the stranger is forgotten", retired).await;
    let _socket = plan.call(&server, 99, "127.0.0.1:1").await;
    server.becomes(true, 99).await;
}

#[tokio::test]
async fn reading_from_a_server_pauses_until_its_notifications_are_handled() {
    let mut plan = Plan::new(3);
    let mut server = plan.start(1);
    let other = plan.start(2);
    let mut flood = plan.call(&server, 3, "127.0.0.1:1").await;
    for round in 1..=20 {
        flood.write_all(&frame(round)).await.unwrap();
    }
    let mut held = Vec::new();
    while held.len() < peer::UNHANDLED_MAX {
        if let ElectionEvent::Notified { received, .. } = server.event().await {
            held.push(received);
        }
    }
    // The server stops reading from the peer that has too many unhandled messages, but still receives messages from
    // other peers.
    other.port.send(Sid(1), frame(7));
    loop {
        if let ElectionEvent::Notified { from, .. } = server.event().await {
            assert_eq!(from, Sid(2));
            break;
        }
    }
    assert_eq!(held.last().unwrap().message.notification.round, 8);
    drop(held);
    for round in 9..=20 {
        assert_eq!(server.round_from(3).await, round);
    }
}

#[tokio::test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
async fn multiple_addresses_are_advertised_in_the_second_version_and_all_are_bound() {
    let mut plan = Plan::new(2);
    let listener = plan.listener(1);
    let [a, b] = [own_ip(), own_ip()].map(|ip| HostPort::new(&ip.to_string(), 0));
    let config = ElectionPortConfig {
        sid: Sid(2),
        addresses: vec![a, b],
        version: ConnectionVersion::V2,
        ..plan.config.clone()
    };
    let port = ElectionPort::start(&Handle::current(), config.clone(), Arc::new(|_| {})).unwrap();
    assert_eq!(port.listening().len(), 2);
    port.send(Sid(1), frame(1));
    let (_listener, mut socket) = accept(listener).await;
    let mut expected = Vec::new();
    InitialMessage {
        version: ConnectionVersion::V2,
        sid: Sid(2),
        addresses: config.addresses.clone(),
    }
    .encode(&mut expected);
    reads(&mut socket, &expected).await;

    let everywhere = ElectionPortConfig {
        listen_on_all_ips: true,
        ..config.clone()
    };
    let everywhere = ElectionPort::start(&Handle::current(), everywhere, Arc::new(|_| {})).unwrap();
    let [address] = everywhere.listening()[..] else {
        panic!("one socket for one port");
    };
    assert!(address.ip().is_unspecified());

    let taken = ElectionPortConfig {
        addresses: vec![HostPort::new(
            &port.listening()[0].ip().to_string(),
            port.listening()[0].port(),
        )],
        ..config.clone()
    };
    let error = ElectionPort::start(&Handle::current(), taken, Arc::new(|_| {}))
        .err()
        .unwrap();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    let nowhere = ElectionPortConfig {
        addresses: Vec::new(),
        ..config
    };
    assert!(ElectionPort::start(&Handle::current(), nowhere, Arc::new(|_| {})).is_err());
}
