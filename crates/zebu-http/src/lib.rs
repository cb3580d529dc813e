//! A small HTTP/1.1 server for monitoring and administration. It contains nothing specific to ZooKeeper.
//!
//! [`HttpThread`] serves all of a process's ports on one thread. A [`Service`] answers the requests on one port. Each
//! port has [`Limits`] on connections and time, so slow requests, endless requests and request floods use bounded
//! memory and do not delay the rest of the process.
//!
//! A service must not block the thread. It runs long work in [`tokio::task::spawn_blocking`], and sends long answers in
//! [`Content::Portions`].

mod body;
mod connection;
mod paced;
mod port;
mod request;
mod response;
mod thread;
mod watched;

pub use body::{Body, BodyError};
pub use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
pub use port::{Limits, Protection};
pub use request::Request;
pub use response::{Content, Response};
pub use thread::HttpThread;

use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::pin::Pin;

/// Answers the requests that arrive on a port.
pub trait Service: Send + Sync + 'static {
    /// Handles a request and produces its response. If the request has no body, the future is cancelled when the
    /// connection breaks, or once [`Limits::half_closed_time`] has passed since the client closed its sending side. If
    /// the request has a body, the future always runs to completion.
    fn answer(&self, request: Request) -> Pin<Box<dyn Future<Output = Response> + Send + '_>>;

    /// Returns whether the process has enough file descriptors left to keep a newly accepted connection. If not, the
    /// HTTP server closes the connection that has been idle longest. If none has been idle long enough, it closes the
    /// new connection instead. The default implementation always returns `true`.
    fn may_use(&self, _descriptor: RawFd) -> bool {
        true
    }

    /// Called when a client has connected without TLS to a port that also accepts TLS.
    fn connected_without_tls(&self) {}

    /// Called when a client's TLS handshake fails, for example because of its certificate, or when a connection is
    /// closed because no file descriptor is available. Does nothing by default.
    fn refused(&self, _peer: SocketAddr, _cause: &str) {}
}
