//! Errors that can occur during a measurement. Any error invalidates the results, so the generator never retries.

use std::io;
use std::net::SocketAddr;

/// The reason why a run was aborted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BenchError {
    /// No server listens on the address, or the connection was lost while a session was being opened.
    #[error("cannot open a session with {server}: {source}")]
    Connect {
        /// Address of the server.
        server: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// A file with certificates cannot be used.
    #[error("cannot use the certificates in {path}: {problem}")]
    Certificate {
        /// Path of the file.
        path: String,
        /// The library's description of the problem.
        problem: String,
    },
    /// A socket failed during the run.
    #[error("socket of connection {connection} failed: {source}")]
    Socket {
        /// Index of the connection, starting with 0.
        connection: usize,
        /// The operating system's error.
        source: io::Error,
    },
    /// The server closed a connection that had outstanding requests.
    #[error("the server closed connection {connection} with {outstanding} requests outstanding")]
    Closed {
        /// Index of the connection, starting with 0.
        connection: usize,
        /// Number of requests without a reply.
        outstanding: usize,
    },
    /// The server sent something other than the reply to the oldest outstanding request.
    #[error("wrong reply: {0}")]
    Reply(#[from] crate::wire::ReplyError),
    /// Requests were outstanding, but no reply arrived for a long time.
    #[error("no reply for {seconds} s with {outstanding} requests outstanding")]
    Stalled {
        /// Time since the last reply, in seconds.
        seconds: u64,
        /// Number of outstanding requests on all connections of the thread.
        outstanding: usize,
    },
    /// The server did not open a session within the time limit.
    #[error("{server} did not serve within {seconds} s")]
    NotServing {
        /// Address of the server.
        server: SocketAddr,
        /// The time limit in seconds.
        seconds: u64,
    },
    /// A file in `/proc` could not be read: the process does not exist, or the system is not Linux.
    #[error("cannot read {path}: {source}")]
    Proc {
        /// Path of the file.
        path: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The operating system refused a resource that the run needs, such as a poller or a thread.
    #[error("cannot set up the run: {0}")]
    Setup(io::Error),
    /// The parameters are invalid or contradict each other.
    #[error("{0}")]
    Parameters(String),
}
