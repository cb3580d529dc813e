//! Takes backups of a running server or ensemble.
//!
//! Two threads share the work, so that the store's speed never reaches the servers. The `feed` receives committed
//! transactions, as an `observer` or from a `standalone` server's files. The `recorder` applies them to a tree of its
//! own, and writes them to the target.

mod clock;
mod feed;
mod metrics;
mod observer;
mod origin;
mod recorder;
mod standalone;
mod store;
mod synchronization;
pub(crate) mod thinning;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use zebu_config::Config;
use zebu_link::protection::SetupError;

pub use self::metrics::Metrics;
pub use self::observer::{Leader, Unasked};
use self::recorder::Recorder;
use crate::archive::{ArchiveError, Mandate, Part, Target};

const KEEP_WHILE_FOLLOWING: Duration = Duration::from_hours(7 * 24);

/// See [`Save::read_config`].
pub type ReadConfig = Arc<dyn Fn() -> Option<Config> + Send + Sync>;

/// A backup to take.
pub struct Save {
    /// The configuration of a server.
    pub config: Arc<Config>,
    /// Reads that configuration again, if that is possible.
    pub read_config: ReadConfig,
    /// Where the backup goes.
    pub target: Target,
    /// Whether to keep storing transactions until `stop` is set.
    pub follows: bool,
    /// How far back moments stay restorable. With `None`, a continuous backup keeps a week of its own, and all single
    /// backups stay.
    pub keep: Option<Duration>,
    /// Age of a part after which the next transaction begins a new one.
    pub snapshot_every: Duration,
    /// Whether the user says that the servers of the backup have new addresses, or a new data directory.
    pub has_moved: bool,
    /// Set this flag to store what was received, and return.
    pub stop: Arc<AtomicBool>,
    /// Shows the state of the work.
    pub metrics: Arc<Metrics>,
}

impl Save {
    /// Takes the backup, and returns its newest part. A backup that follows waits for servers and stores that fail.
    ///
    /// # Errors
    /// If the target is unusable, or belongs to another writer or another ensemble.
    pub fn run(&self) -> Result<Part, SaveError> {
        Recorder::new(self)?.run()
    }

    /// Returns the age at which the parts of [`Save::mandate`] expire.
    fn retention(&self) -> Option<Duration> {
        self.keep.or(self.follows.then_some(KEEP_WHILE_FOLLOWING))
    }

    const fn mandate(&self) -> Mandate {
        Mandate {
            follows: self.follows,
            spares_singles: self.keep.is_none(),
        }
    }
}

/// Why a backup has ended.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the variants and their fields")]
#[non_exhaustive]
pub enum SaveError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error("{0}")]
    Source(String),
    #[error(
        "{target} has the backup of another ensemble, or the servers' data was wiped or set back: {why}. Nothing was overwritten; save to a new target"
    )]
    OtherEnsemble { target: Target, why: String },
    #[error(
        "{target} has the backup of {place}, and these servers are another ensemble, a copy or a drill. Nothing was overwritten; save to a new target, or give --moved if they replace those servers"
    )]
    OtherPlace { target: Target, place: String },
    #[error("stopped before anything was saved")]
    Stopped,
    #[error(
        "stopped without contact to the servers, so the backup may lack their newest writes; `zebu backup list` shows its end"
    )]
    Behind,
}

/// Maximum length of a transaction or a node. The servers' `jute.maxbuffer` is often unknown on the backup's machine.
/// Memory is allocated only for bytes that have arrived.
const RECORD_BYTES_MAX: usize = 1 << 30;
