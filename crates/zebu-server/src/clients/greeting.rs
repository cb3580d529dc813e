//! Detects and establishes TLS on new connections to client ports.
//!
//! A handshake takes about a millisecond of CPU time. Handshakes run on separate threads, so a thousand clients
//! connecting at once do not delay those already connected.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedReceiver;
use zebu_tls::{PeerCertificate, Records, TlsContext, TlsStream, looks_like_tls};

use crate::base::ends::Ends;
use crate::connection::accepted::{Accepted, InTurn, LINGER_TIMEOUT, Secured, prepare};
use crate::state::gate;
use crate::state::shared::Shared;
use crate::state::thread::PanicGuard;

const LOG_TARGET: &str = "zebu_server::greeting";

/// How long a client has to start the TLS handshake. It then has the same time again to complete it. Source: Netty's
/// `SslHandler`.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent handshakes per port. Further clients wait their turn, and the wait does not count
/// toward their timeout. Without this limit, a burst of tens of thousands of clients would make every handshake time
/// out.
const TURNS: usize = 1000;
/// After this long, a handshake no longer counts toward the concurrent handshake limit, although it keeps running. A
/// silent client therefore cannot delay others for long.
const TURN: Duration = Duration::from_secs(1);

/// A connection after its TLS handshake, with the client's certificate.
type Greeted = (TlsStream<TcpStream>, Option<PeerCertificate>);
/// A failed TLS handshake: the error message and the socket.
type Failed = (String, TcpStream);
/// The result of setting up a new connection. On success, this is the socket and its TLS state, if any. On failure, the
/// socket is returned only if it must stay open until the client has received a TLS alert.
type Ready = Result<(TcpStream, Option<Box<Secured>>), Option<TcpStream>>;

/// The threads that detect TLS and perform handshakes.
pub(crate) type Greeters = InTurn<(Arc<Port>, Accepted)>;

/// A client port that accepts TLS.
pub(crate) struct Port {
    shared: Arc<Shared>,
    tls: Arc<TlsContext>,
    /// Whether the port accepts plain text too (`client.portUnification`).
    takes_plain_text: bool,
    workers: Arc<InTurn<Accepted>>,
    /// Handshakes in progress.
    handshakes: AtomicU32,
    turns: Semaphore,
}

/// Handles new connections passed to this thread until the server stops.
pub(crate) async fn run(shared: Arc<Shared>, mut accepted: UnboundedReceiver<(Arc<Port>, Accepted)>) {
    let mut end = shared.end();
    loop {
        tokio::select! {
            next = accepted.recv() => match next {
                Some((port, accepted)) => drop(tokio::spawn(port.greet(accepted))),
                None => return,
            },
            _ = end.wait_for(Option::is_some) => return,
        }
    }
}

impl Port {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        tls: Arc<TlsContext>,
        takes_plain_text: bool,
        workers: Arc<InTurn<Accepted>>,
    ) -> Self {
        Self {
            shared: shared.clone(),
            tls,
            takes_plain_text,
            workers,
            handshakes: AtomicU32::new(0),
            turns: Semaphore::new(TURNS),
        }
    }

    async fn greet(self: Arc<Self>, accepted: Accepted) {
        let _guard = PanicGuard::new(&self.shared);
        let Accepted {
            socket, peer, place, ..
        } = accepted;
        let Ok(socket) = prepare(
            socket,
            self.shared.config.client_tcp_keep_alive,
            self.shared.memory.shares.get(),
        ) else {
            return;
        };
        let secured = match self.takes_plain_text {
            true => match self.speaks_tls(&socket, peer).await {
                Some(true) => self.secure(socket, peer).await,
                Some(false) => {
                    let own = socket.local_addr().ok();
                    self.shared.stats.connections.count_plain(Ends { peer, own });
                    Ok((socket, None))
                }
                None => Err(None),
            },
            false => self.secure(socket, peer).await,
        };
        let (socket, secured) = match secured {
            Ok(secured) => secured,
            Err(socket) => {
                // Stop counting this connection toward the connection limits before closing the socket. The client may
                // reconnect as soon as it sees the close.
                drop(place);
                if let Some(socket) = socket {
                    linger(socket).await;
                }
                return;
            }
        };
        if let Ok(socket) = socket.into_std() {
            self.workers.hand_over(Accepted {
                socket,
                peer,
                place,
                secured,
            });
        }
    }

    /// Checks whether a client speaks TLS by peeking at its first bytes. Returns `None` if the client sends nothing.
    async fn speaks_tls(&self, socket: &TcpStream, peer: SocketAddr) -> Option<bool> {
        let limit = Duration::from_millis(u64::from(self.shared.config.limits.sessionless_cnxn_timeout_ms).max(1));
        let mut first = [0; 5];
        match tokio::time::timeout(limit, socket.peek(&mut first)).await {
            Ok(Ok(0) | Err(_)) => None,
            // Treat an incomplete TLS record header as TLS, because no plain-text request starts with those bytes.
            Ok(Ok(bytes)) => Some(looks_like_tls(&first[..bytes]).unwrap_or(true)),
            Err(_late) => {
                tracing::debug!(target: LOG_TARGET, %peer, "connection closed: the handshake timed out");
                self.shared.stats.connections.sessionless_expired.add(1);
                None
            }
        }
    }

    async fn secure(&self, socket: TcpStream, peer: SocketAddr) -> Ready {
        let Some(handshake) = self.begin_handshake() else {
            self.shared.clients.faults.refused(
                peer,
                "too many TLS handshakes are in progress (netty.server.outstandingHandshake.limit)",
            );
            self.shared.stats.connections.handshakes_exceeded.add(1);
            return Err(None);
        };
        let accepted = self.shake_hands(socket).await;
        drop(handshake);
        match accepted {
            Some(Ok((stream, certificate))) => {
                match gate::admit(&self.shared.config, certificate.as_ref(), peer.ip()) {
                    Ok(ids) => {
                        let (socket, records) = Records::of(stream);
                        // TLS 1.3 answers nothing to the end of a handshake, and Nagle's algorithm holds the client's first
                        // request back until that is acknowledged. Without the option, the request is only later.
                        #[cfg(target_os = "linux")]
                        let _ = socket.set_quickack(true);
                        return Ok((socket, Some(Box::new(Secured { records, ids }))));
                    }
                    Err(error) => self.refuse(peer, &error.to_string()),
                }
            }
            Some(Err((cause, socket))) => {
                self.refuse(peer, &cause);
                return Err(Some(socket));
            }
            None => self.refuse(peer, "the TLS handshake timed out"),
        }
        Err(None)
    }

    /// Performs the TLS handshake with a client. Returns `None` if the client times out. The handshake starts once the
    /// client has sent its first bytes and the limit on concurrent handshakes allows it.
    ///
    /// A plain-text client is rejected without a TLS alert, because it would misread the alert as the start of a 350 MB
    /// ZooKeeper packet. Some clients would allocate that much memory. Others would keep waiting for the rest of the
    /// packet, even after connecting to another server.
    ///
    /// Source: Netty's `SslHandler.decodeJdkCompatible`.
    async fn shake_hands(&self, socket: TcpStream) -> Option<Result<Greeted, Failed>> {
        let mut first = [0; 5];
        let peeked = tokio::time::timeout(HANDSHAKE_TIMEOUT, socket.peek(&mut first)).await;
        // Ignore a socket error here: the handshake reports it.
        let count = peeked.ok()?.unwrap_or(0);
        // Treat a partial record header as possible TLS, because no ZooKeeper client packet starts with these bytes.
        if looks_like_tls(&first[..count]) == Some(false) {
            return Some(Err(("the bytes received are not TLS".to_owned(), socket)));
        }
        let turn = self.turns.acquire().await;
        let handshake = async {
            let accepted = self.tls.accept_or_return(socket).await;
            accepted.map_err(|(error, socket)| (error.to_string(), socket))
        };
        let mut handshake = pin!(handshake);
        if let Ok(accepted) = tokio::time::timeout(TURN, &mut handshake).await {
            return Some(accepted);
        }
        drop(turn);
        tokio::time::timeout(HANDSHAKE_TIMEOUT - TURN, handshake).await.ok()
    }

    fn begin_handshake(&self) -> Option<Handshake<'_>> {
        let before = self.handshakes.fetch_add(1, Ordering::Relaxed);
        self.shared.stats.connections.handshakes.fetch_add(1, Ordering::Relaxed);
        let handshake = Handshake(self);
        let limit = self.shared.config.client_tls.handshakes_max;
        limit.is_none_or(|max| before < max.get()).then_some(handshake)
    }

    fn refuse(&self, peer: SocketAddr, cause: &str) {
        self.shared.stats.connections.handshakes_failed.add(1);
        self.shared.stats.requests.auth_failed.add(1);
        self.shared.clients.faults.refused(peer, cause);
    }
}

/// Counts a handshake while it is in progress.
struct Handshake<'a>(&'a Port);

impl Drop for Handshake<'_> {
    fn drop(&mut self) {
        self.0.handshakes.fetch_sub(1, Ordering::Relaxed);
        self.0
            .shared
            .stats
            .connections
            .handshakes
            .fetch_sub(1, Ordering::Relaxed);
    }
}

/// Waits briefly for the client to close its side. Otherwise, the client could lose the TLS alert, because closing a
/// socket with unread bytes resets the connection.
async fn linger(mut socket: TcpStream) {
    let closing = async {
        socket.shutdown().await?;
        let mut scratch = [0; 512];
        while socket.read(&mut scratch).await? > 0 {}
        std::io::Result::Ok(())
    };
    let _ = tokio::time::timeout(LINGER_TIMEOUT, closing).await;
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::Ipv4Addr;

    use zebu_config::Listen;
    use zebu_testkit::certificates::Authority;
    use zebu_testkit::socket::connect;

    use crate::{Config, Server};

    /// The server must not send a TLS alert to a plain-text client, which would misread it as a packet length.
    #[test]
    fn only_clients_that_use_tls_receive_an_alert() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::for_test(dir.path());
        config.secure_client = Some(Listen {
            host: Some(Ipv4Addr::LOCALHOST.into()),
            port: 0,
        });
        let authority = Authority::new();
        authority.issue("zoo1").apply(&mut config.client_tls.settings);
        let server = Server::start(config).unwrap();
        let answer = |portions: &[&[u8]]| {
            let mut socket = connect(server.secure_client_address().unwrap());
            for portion in portions {
                // Ignore errors: the server may close the connection after the first chunk.
                let _ = socket.write_all(portion);
            }
            let mut answer = Vec::new();
            let end = socket.read_to_end(&mut answer);
            (answer, end.is_ok())
        };
        let nothing = (Vec::new(), true);
        assert_eq!(answer(&[&[0, 0, 0, 45, 0, 0, 0, 0]]), nothing);
        assert_eq!(answer(&[b"ruok"]), nothing);
        assert_eq!(answer(&[&[0], &[0], &[0], &[45]]), nothing);
        // A TLS client, by contrast, gets a TLS alert if its handshake is invalid. This handshake has an unknown
        // message type (99).
        let (alert, _) = answer(&[&[0x16, 3], &[1, 0, 4, 99, 0, 0, 0]]);
        assert_eq!(alert.first(), Some(&0x15), "{alert:?}");
        server.stop();
    }
}
