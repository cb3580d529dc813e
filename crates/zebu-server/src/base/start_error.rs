//! Errors that prevent a server from starting.

use std::io::ErrorKind;
use std::net::SocketAddr;

use thiserror::Error;
use zebu_link::protection::SetupError;
use zebu_store::{LogProblem, StoreError};

use crate::base::exit::ExitCode;

/// Why a server could not start.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The data directory could not be opened, or its files are damaged.
    #[error("{0}{remedy}", remedy = remedy(.0))]
    Store(#[from] StoreError),
    /// A port that the server needs, such as a client port, cannot be opened.
    #[error("cannot listen on {address}: {source}; {}", bind_remedy(source))]
    Bind {
        /// The address that could not be bound.
        address: SocketAddr,
        /// Error reported by the operating system.
        source: std::io::Error,
    },
    /// The JAAS file or one of its keytabs cannot be used.
    #[error("cannot use SASL: {0}")]
    Sasl(String),
    /// The configuration is incomplete, or contains unusable TLS or authentication settings.
    #[error("{0}")]
    Config(String),
    /// The system refused to start a thread or to open a socket.
    #[error("cannot start: {0}")]
    Io(#[from] std::io::Error),
}

/// Returns what to do about damage that no other server can repair. The messages of other errors have their own remedy.
pub(crate) fn remedy(error: &StoreError) -> String {
    const ACCEPT: &str = "run zebu repair --accept-loss with the dataDir and start again: the server then continues with \
                          what it can read, loses all later writes, and keeps the old files";
    match error {
        StoreError::LogWithoutSnapshot { .. } => String::new(),
        StoreError::Log(damage) if matches!(damage.problem, LogProblem::Name(_)) => {
            ". Rename the file to log.<first transaction in hex>".to_owned()
        }
        StoreError::AwaitsRepair { description, .. } if description == zebu_store::REPAIR_REQUESTED => {
            ". The other voters are no quorum, so nobody can repair this server: remove that file".to_owned()
        }
        StoreError::MissingLog { path, note } if path.parent() != note.parent() => {
            format!(". Check that the disk of dataLogDir is mounted. Only if the file is lost for good, {ACCEPT}")
        }
        _ if error.damaged_file().is_some() => {
            format!(
                ". Check that zoo.cfg has not lost a line dataLogDir. If you have the undamaged file, put it back, or restore the directory, for example with zebu restore from a backup. Otherwise, {ACCEPT}"
            )
        }
        _ => String::new(),
    }
}

/// Returns what helps if a port cannot be opened.
pub(crate) fn bind_remedy(error: &std::io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::AddrInUse => "another program uses this port: stop it, or set another port",
        ErrorKind::AddrNotAvailable => "set an address of this machine",
        ErrorKind::PermissionDenied => "a port below 1024 needs root or CAP_NET_BIND_SERVICE: set a higher port",
        _ => "check the address and the port",
    }
}

impl StartError {
    /// Exit code for a process whose server could not start.
    #[must_use]
    pub const fn exit_code(&self) -> ExitCode {
        match self {
            Self::Store(_) => ExitCode::DataDirectory,
            Self::Config(_) => ExitCode::InvalidInvocation,
            Self::Bind { .. } | Self::Sasl(_) | Self::Io(_) => ExitCode::UnexpectedError,
        }
    }

    pub(crate) fn of_links(error: SetupError) -> Self {
        match error {
            SetupError::Settings(message) => Self::Config(message),
            SetupError::Io(error) => Self::Io(error),
        }
    }
}
