//! Accepts connections on a port.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::Instant;
use zebu_tls::TlsContext;

use crate::paced::Paced;
use crate::{Service, Unsent, connection};

/// Time limit for sending [`BUSY`] to a client.
const REFUSAL_TIME: Duration = Duration::from_secs(1);
/// Maximum number of [`BUSY`] error responses being sent at the same time. Further connections that must be refused are
/// closed without a response.
const REFUSALS_MAX: usize = 256;
/// Error response for a client that connects when the port has reached its connection limit.
const BUSY: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-type: text/plain\r\ncontent-length: 40\r\nretry-after: 1\r\nconnection: close\r\n\r\nToo many connections; please try again.\n";
/// How long to pause after failing to accept a connection, for example because the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A client that reads nothing of its response for this long counts as idle. Otherwise such clients could take all
/// connections, and health probes would fail.
const READING_PAUSE: Duration = Duration::from_secs(2);

/// Whether a port accepts TLS, plaintext or both.
#[derive(Clone)]
pub enum Protection {
    /// Plaintext only.
    PlainText,
    /// Only TLS.
    Tls(Arc<TlsContext>),
    /// Both TLS and plaintext. The client's first bytes show which one it is using.
    TlsOrPlainText(Arc<TlsContext>),
}

impl Protection {
    /// Returns the port's keys and certificates, if it accepts TLS.
    #[must_use]
    pub const fn tls(&self) -> Option<&Arc<TlsContext>> {
        match self {
            Self::PlainText => None,
            Self::Tls(tls) | Self::TlsOrPlainText(tls) => Some(tls),
        }
    }

    /// Reloads keys and certificates when their files change. Never returns.
    async fn maintain(&self) {
        match self.tls() {
            None => std::future::pending().await,
            Some(tls) => tls.maintain().await,
        }
    }
}

/// Limits on a port's connections. There are also fixed limits: the request line and headers together may take up at
/// most 64 KiB, and there may be at most 100 header fields.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of open connections. At the limit, the server makes room for a new connection by closing the one
    /// that has been idle longest. If no connection has been idle for at least `request_time_min`, the new one is
    /// refused. A plaintext port sends status 503; a port that accepts TLS just closes the connection.
    pub connections_max: usize,
    /// Time limit for receiving a request's headers, measured from when the connection opens or from the previous
    /// response. The TLS handshake has a separate time limit of the same length.
    pub request_time: Duration,
    /// Minimum time that a client gets to send its request headers before its connection may be closed to make room for
    /// a new one.
    pub request_time_min: Duration,
    /// Timeout for receiving the next chunk of a request body, and for the client to read the next chunk of a response.
    pub portion_time: Duration,
    /// How long the server keeps processing a request after the client half-closes the connection. A limit is needed
    /// because the server cannot tell whether such a client is still waiting or has gone away.
    pub half_closed_time: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 64,
            request_time: Duration::from_secs(30),
            request_time_min: Duration::from_secs(1),
            portion_time: Duration::from_secs(30),
            half_closed_time: Duration::from_secs(30),
        }
    }
}

/// State shared by all connections on a port.
pub(crate) struct Port {
    pub(crate) protection: Protection,
    pub(crate) limits: Limits,
    pub(crate) service: Arc<dyn Service>,
    pub(crate) unsent: Unsent,
}

/// Time from which a connection counts as idle, which may be in the future. `None` while a request is being handled.
pub(crate) struct Waiting(Mutex<Option<Instant>>);

impl Waiting {
    fn begin() -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(Instant::now()))))
    }
}

/// A guard that marks a connection as busy. It is held until the response has been sent.
pub(crate) struct Answering(Arc<Waiting>);

impl Answering {
    pub(crate) fn begin(waiting: &Arc<Waiting>) -> Self {
        *waiting.0.lock() = None;
        Self(waiting.clone())
    }

    /// Records that the response can continue only as the client reads it.
    pub(crate) fn await_reader(&self) {
        *self.0.0.lock() = Some(Instant::now() + READING_PAUSE);
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        *self.0.0.lock() = Some(Instant::now());
    }
}

/// A port's open connections.
#[derive(Default)]
struct Connections {
    tasks: JoinSet<()>,
    open: HashMap<Id, (AbortHandle, Arc<Waiting>)>,
    refusals: JoinSet<()>,
}

/// Accepts and serves connections until the sender of `stop` is dropped.
pub(crate) async fn run(port: Arc<Port>, listener: TcpListener, mut stop: watch::Receiver<()>) {
    let mut connections = Connections::default();
    let mut maintenance = pin!(port.protection.maintain());
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((socket, peer)) => connections.add(&port, socket, peer),
                Err(error) => pause(&error).await,
            },
            Some(ended) = connections.tasks.join_next_with_id() => connections.remove(ended),
            Some(_) = connections.refusals.join_next() => {}
            () = &mut maintenance => {}
            _ = stop.changed() => break,
        }
    }
    connections.tasks.shutdown().await;
}

async fn pause(error: &io::Error) {
    if error.kind() != io::ErrorKind::ConnectionAborted {
        tracing::warn!(%error, "cannot accept an HTTP connection");
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

impl Connections {
    fn add(&mut self, port: &Arc<Port>, socket: TcpStream, peer: SocketAddr) {
        // Convert IPv4-mapped addresses to plain IPv4, because an IPv6 socket reports 10.0.0.7 as ::ffff:10.0.0.7.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        while let Some(ended) = self.tasks.try_join_next_with_id() {
            self.remove(ended);
        }
        if !port.service.may_use(socket.as_raw_fd()) && !self.close_slowest(port.limits.request_time_min) {
            port.service.refused(peer, "too many open files (ulimit -n)");
            return;
        }
        if self.open.len() >= port.limits.connections_max && !self.close_slowest(port.limits.request_time_min) {
            return self.refuse(port, socket);
        }
        let waiting = Waiting::begin();
        let task = self
            .tasks
            .spawn(connection::run(port.clone(), socket, peer, waiting.clone()));
        self.open.insert(task.id(), (task, waiting));
    }

    fn remove(&mut self, ended: Result<(Id, ()), JoinError>) {
        let id = match ended {
            Ok((id, ())) => id,
            Err(error) => {
                if error.is_panic() {
                    tracing::error!(%error, "an HTTP request handler panicked; this is a bug in zebu");
                }
                error.id()
            }
        };
        self.open.remove(&id);
    }

    /// Closes the connection that has waited longest for its client. Returns `false` if none has waited longer than
    /// `patience`.
    fn close_slowest(&mut self, patience: Duration) -> bool {
        let since = |waiting: &Waiting| *waiting.0.lock();
        let waiting = self
            .open
            .iter()
            .filter_map(|(id, (_, waiting))| Some((since(waiting)?, *id)));
        let Some((_, id)) = waiting
            .min()
            .filter(|(since, _)| Instant::now().checked_duration_since(*since) >= Some(patience))
        else {
            return false;
        };
        if let Some((task, _)) = self.open.remove(&id) {
            task.abort();
        }
        true
    }

    fn refuse(&mut self, port: &Port, socket: TcpStream) {
        // Send the error response only on plaintext ports. On a port that accepts TLS, the client may expect a TLS
        // handshake first.
        if matches!(port.protection, Protection::PlainText) && self.refusals.len() < REFUSALS_MAX {
            let mut stream = Paced::new(socket, REFUSAL_TIME);
            self.refusals.spawn(async move {
                if stream.write_all(BUSY.as_bytes()).await.is_ok() {
                    let _ = stream.shutdown().await;
                }
            });
        }
    }
}
