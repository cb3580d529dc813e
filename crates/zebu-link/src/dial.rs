//! Connects to other servers.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use zebu_proto::quorum::HostPort;

use crate::names::Place;
use crate::protection::Protection;
use crate::transport::Transport;

/// How long to wait for one address to respond before trying the next one in parallel.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);
/// Initial retry delay after a connection is refused; it doubles with each attempt. It is short because a newly elected
/// leader usually starts listening within a millisecond of a learner's first attempt.
const AGAIN_AFTER: Duration = Duration::from_micros(200);
const AGAIN_AFTER_MAX: Duration = Duration::from_millis(100);
/// How long sent data may remain unacknowledged before the kernel closes the connection.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(3);

/// Socket options for server-to-server connections.
#[derive(Clone, Copy, Debug)]
pub struct SocketOptions {
    /// Whether TCP keepalive is on.
    pub keep_alive: bool,
}

impl SocketOptions {
    /// Applies the options to a socket, which may already be connected.
    pub fn apply<'s>(self, socket: impl Into<socket2::SockRef<'s>>) -> io::Result<()> {
        let socket = socket.into();
        socket.set_tcp_nodelay(true)?;
        socket.set_keepalive(self.keep_alive)?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))?;
        Ok(())
    }
}

/// Timeouts for establishing a connection.
#[derive(Clone, Copy, Debug)]
pub struct DialTimeouts {
    /// How long to wait for an address to accept or refuse the connection.
    pub answer: Duration,
    /// How long to keep retrying an address that refuses the connection.
    pub again: Duration,
}

/// A new connection to another server.
pub struct Dialled {
    /// The host and port as the list of servers has them.
    pub place: HostPort,
    /// The address that accepted the connection.
    pub address: SocketAddr,
    /// The connection, before any SASL exchange.
    pub transport: Transport,
}

/// Connects to the first address that accepts the connection, and performs a TLS handshake if `protection` requires it.
/// The addresses are tried in the given order. `prepare` is called on each socket before it is connected.
///
/// # Errors
/// If no address responds. The error gives the cause for each address. With no addresses, the call fails immediately.
pub async fn connect(
    places: Vec<Place>,
    prepare: impl Fn(&TcpSocket) -> io::Result<()> + Clone + Send + 'static,
    protection: &Arc<Protection>,
    timeouts: DialTimeouts,
) -> Result<Dialled, String> {
    connect_or(places, Vec::new(), prepare, protection, timeouts).await
}

/// Like [`connect`], but tries the addresses in `seen` last. They come from [`crate::sightings`], and neither DNS nor the
/// list of servers vouches for them, so a certificate must name the host: one for the address is not enough.
///
/// # Errors
/// If no address responds.
pub async fn connect_or(
    places: Vec<Place>,
    mut seen: Vec<(HostPort, SocketAddr)>,
    prepare: impl Fn(&TcpSocket) -> io::Result<()> + Clone + Send + 'static,
    protection: &Arc<Protection>,
    timeouts: DialTimeouts,
) -> Result<Dialled, String> {
    let mut failures = Vec::new();
    let mut found = Vec::new();
    for (place, addresses) in places {
        match addresses {
            Ok(addresses) => found.extend(addresses.into_iter().map(|address| (place.clone(), address))),
            Err(error) => failures.push(format!("{place}: {error}")),
        }
    }
    seen.retain(|seen| !found.contains(seen));
    found.extend_from_slice(&seen);
    let since = Instant::now();
    let mut attempts = JoinSet::new();
    let attempt = |place: HostPort, address, pause| {
        let vouched = (!seen.contains(&(place.clone(), address))).then_some(address);
        let connecting = connect_to(address, prepare.clone());
        let protection = protection.clone();
        async move {
            pause_exactly(pause).await;
            let connected = timeout(timeouts.answer, connecting).await;
            let connected = match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(socket) => protection.connect(socket, &place, vouched).await,
                Err(error) => Err(error),
            };
            (place, address, pause, connected)
        }
    };
    let mut found = found.into_iter();
    let mut is_refused = false;
    loop {
        let is_last = match found.next() {
            Some((place, address)) => {
                // A new leader refuses connections until it listens. That is no sign of an outdated address yet.
                let waits = is_refused && seen.contains(&(place.clone(), address));
                let pause = if waits { timeouts.again / 2 } else { Duration::ZERO };
                attempts.spawn(attempt(place, address, pause));
                false
            }
            None => true,
        };
        tokio::select! {
            ended = attempts.join_next() => match ended {
                Some(Ok((place, address, _, Ok(transport)))) => return Ok(Dialled { place, address, transport }),
                // Schedule a retry for the failed address right away. Do not wait for the attempts on the other
                // addresses, which may never get a response.
                Some(Ok((place, address, pause, Err(error)))) if may_pass(&error) && since.elapsed() < timeouts.again => {
                    is_refused |= error.kind() == io::ErrorKind::ConnectionRefused;
                    attempts.spawn(attempt(place, address, (pause * 2).clamp(AGAIN_AFTER, AGAIN_AFTER_MAX)));
                }
                Some(Ok((place, address, _, Err(error)))) => failures.push(format!("{place} ({}): {error}", address.ip())),
                Some(Err(failure)) => failures.push(failure.to_string()),
                None => return Err(failures.join("; ")),
            },
            () = tokio::time::sleep(NEXT_ADDRESS_AFTER), if !is_last => {}
        }
    }
}

/// Sleeps for `duration`. Tokio's timer counts whole milliseconds, so a shorter pause blocks a thread instead.
async fn pause_exactly(duration: Duration) {
    if duration >= Duration::from_millis(1) {
        tokio::time::sleep(duration).await;
    } else if !duration.is_zero() {
        // Ignore the result: the task fails only if the runtime is shutting down.
        let _ = tokio::task::spawn_blocking(move || std::thread::sleep(duration)).await;
    }
}

/// Returns whether a retry may succeed soon. A certificate rejection is final, because the other server would reject
/// the same certificate again.
fn may_pass(error: &io::Error) -> bool {
    error.kind() != io::ErrorKind::InvalidData
}

async fn connect_to(address: SocketAddr, prepare: impl Fn(&TcpSocket) -> io::Result<()>) -> io::Result<TcpStream> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    prepare(&socket)?;
    let socket = socket.connect(address).await?;
    // Detect a socket connected to itself. This can happen when connecting to an unused local port, if the kernel picks
    // that same port as the source port.
    if socket.local_addr()? == socket.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use zebu_testkit::ports::{firewalled, own_or_localhost, refusing};

    use super::*;
    use crate::names::Names;

    const LONG: Duration = Duration::from_secs(20);
    const ONCE: DialTimeouts = DialTimeouts {
        answer: LONG,
        again: Duration::ZERO,
    };

    fn place(address: SocketAddr) -> HostPort {
        HostPort::new(&address.ip().to_string(), address.port())
    }

    async fn dial(places: &[HostPort]) -> Result<Dialled, String> {
        let found = Arc::new(Names::default()).find(places, LONG).await;
        connect(found, |_| Ok(()), &Arc::default(), ONCE).await
    }

    #[tokio::test]
    async fn the_first_address_that_answers_is_taken() {
        let dead = place(refusing());
        let listener = TcpListener::bind((own_or_localhost([127, 91, 0, 2]), 0)).unwrap();
        let alive = place(listener.local_addr().unwrap());
        let unknown = HostPort::new("no such name", 1);
        let dialled = dial(&[dead.clone(), unknown.clone(), alive.clone()])
            .await
            .ok()
            .unwrap();
        assert_eq!(dialled.address, listener.local_addr().unwrap());
        assert_eq!(dialled.place, alive);

        let failure = dial(&[dead.clone(), unknown]).await.err().unwrap();
        assert!(failure.contains(&dead.to_string()), "{failure}");
        assert!(failure.contains("no such name"), "{failure}");
    }

    #[tokio::test]
    #[cfg_attr(
        not(target_os = "linux"),
        ignore = "Linux: needs more loopback addresses than 127.0.0.1"
    )]
    async fn an_unresponsive_address_does_not_block_other_addresses_of_the_host() {
        let listener = TcpListener::bind((own_or_localhost([127, 91, 0, 2]), 0)).unwrap();
        let alive = listener.local_addr().unwrap();
        let (silent, _open) = firewalled();
        let name = HostPort::new("zk1", 1);
        let dialled = connect(vec![(name, Ok(vec![silent, alive]))], |_| Ok(()), &Arc::default(), ONCE).await;
        assert_eq!(dialled.ok().unwrap().address, alive);
    }

    #[tokio::test]
    #[cfg_attr(
        not(target_os = "linux"),
        ignore = "Linux: needs more loopback addresses than 127.0.0.1"
    )]
    async fn a_server_that_opens_its_port_late_is_reached_though_another_address_is_silent() {
        let late = place(refusing());
        let address = SocketAddr::new(late.host.parse().unwrap(), late.port);
        let (silent, _open) = firewalled();
        let timeouts = DialTimeouts {
            answer: LONG,
            again: LONG,
        };
        let (begins, mut has_begun) = tokio::sync::mpsc::unbounded_channel();
        let prepare = move |_: &TcpSocket| {
            let _ = begins.send(());
            Ok(())
        };
        let opening = async {
            // Start listening only after `connect` has begun to retry. There are two addresses, so the third connection
            // attempt is the first retry.
            for _ in 0..3 {
                has_begun.recv().await.unwrap();
            }
            TcpListener::bind(address).unwrap()
        };
        let places = vec![(late, Ok(vec![address, silent]))];
        let protection = Arc::default();
        let (connected, _listener) = tokio::join!(connect(places, prepare, &protection, timeouts), opening);
        assert_eq!(connected.ok().unwrap().address, address);
    }

    #[tokio::test]
    #[cfg_attr(
        not(target_os = "linux"),
        ignore = "Linux: other kernels refuse such a connection themselves"
    )]
    async fn a_socket_is_never_connected_with_itself() {
        let own = place(refusing());
        let address = SocketAddr::new(own.host.parse().unwrap(), own.port);
        // Force the socket to connect to itself by binding it to the destination port. The kernel can pick that source
        // port by chance, but too rarely for a test.
        let bind = move |socket: &TcpSocket| socket.bind(address);
        let failure = connect(vec![(own, Ok(vec![address]))], bind, &Arc::default(), ONCE).await;
        let failure = failure.err().unwrap();
        assert!(failure.contains("refused"), "{failure}");
    }
}
