//! Errors that can occur during a measurement. Any error invalidates the results, so the generator never retries.

use std::io;

use zebu_client::ClientError;

use crate::session::STALL;

/// The reason why a run was aborted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BenchError {
    /// The server cannot be reached, or refuses the session or the login.
    #[error("cannot open a session with {server}: {source}")]
    Connect {
        /// Address of the server.
        server: String,
        /// The cause.
        source: ClientError,
    },
    /// A socket failed during the run.
    #[error("a connection failed: {0}")]
    Socket(io::Error),
    /// The server closed a connection during the run.
    #[error("the server closed a connection")]
    Closed,
    /// The server refused a request, or sent something other than the reply to the oldest outstanding request.
    #[error(transparent)]
    Reply(#[from] crate::wire::ReplyError),
    /// Requests were outstanding, but no reply arrived for a long time.
    #[error("no reply for {} s", STALL.as_secs())]
    Stalled,
    /// [`Control::stop`](crate::Control::stop) was called before the measurement began.
    #[error("stopped")]
    Stopped,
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
