//! Reads and writes the transaction log, snapshots and epoch files in ZooKeeper's own format.
//!
//! This crate and Apache ZooKeeper 3.5 to 3.9 can read each other's files. The crate treats transactions as opaque
//! bytes, and passes snapshots to the caller record by record. It has no tree, socket, clock or thread: every call
//! blocks until the disk operation is complete. All file access goes through the narrow [`Disk`] trait, so the same
//! code runs on a simulated disk with faults (`sim_disk`, behind the default feature `sim-disk`).
//!
//! | file | content | API |
//! |---|---|---|
//! | `<dataDir>/myid` | server id | [`Store::read_myid`] |
//! | `<dataDir>/version-2/snapshot.<hex zxid>[.gz\|.snappy]` | whole state at a zxid | [`SnapshotWriter`] |
//! | `<dataDir>/version-2/{current,accepted}Epoch` | last epoch followed, last epoch accepted | [`EpochFile`] |
//! | `<dataLogDir>/version-2/log.<hex zxid>` | transactions from that zxid on | [`LogWriter`], [`LogIterator`] |
//! | `version-2/zebu.lock`, in both directories | locked while a store is open | [`Store::open`] |
//! | `<dataLogDir>/version-2/zebu.newest` | name of the newest log file that zebu created | `log/newest.rs` |
//! | `<dataDir>/version-2/zebu.expected` | name of the newest log file that must exist | `log/newest.rs` |
//! | `<dataDir>/version-2/zebu.refilling` | the accepted epoch of a member that lacks data | [`Store::set_refilling`] |
//! | `<dataLogDir>/version-2/cut-from-txns.*` | copies of bytes that recovery removed | [`Cut`] |
//! | `<dataDir>/version-2/zebu.ensemble` | the identity of the ensemble | [`Store::load_identity`] |
//! | `<dataDir>/version-2/zebu.{damaged,accept-loss,awaited}` | the stage of a repair; an operator's decision, and the need for one | `damage.rs` |
//! | `<dataDir>/version-2/zebu.{origin,loss-accepted,standalone}` | what has happened since the server last served | `origin.rs` |
//! | `<dataDir>/version-2/zebu.set-aside-{offer,request}` | the name of the data; a request to give it up | `set_aside.rs` |
//! | `version-2/{replaced,damaged}-*`, `version-2/set-aside-*/` | histories that are out of use | [`Replaced`], [`Store::set_aside`] |
//!
//! Only zebu uses the files from `zebu.lock` on. Java ZooKeeper ignores them.
//!
//! The crate guarantees that once [`LogWriter::flush`] has returned, [`Store::recover`] finds the flushed transactions
//! after any crash. Recovery never returns part of a transaction. If files are damaged and acknowledged transactions
//! may be missing, recovery fails, and the error names the file ([`StoreError::damaged_file`]).
//!
//! To read the code, start with [`Store`] and then `recover.rs`.

mod damage;
mod disk;
mod epoch;
mod error;
mod guard;
mod identity;
mod install;
mod layout;
mod log;
mod log_part;
mod notes;
mod options;
mod origin;
mod page_cache;
mod purge;
mod read_ahead;
mod recover;
mod refill;
mod set_aside;
#[cfg(any(test, feature = "sim-disk"))]
pub mod sim_disk;
mod snapshot;
mod store;
mod truncate;

pub use damage::{AcceptedLoss, REPAIR_REQUESTED, RepairRequest, is_decision_awaited, noted_damage};
pub use disk::{DirEntry, Disk, DiskFile, DiskLock, FileId, RealDisk, SECTOR_BYTES};
pub use epoch::{EpochFile, Epochs};
pub use error::{LogDamage, LogProblem, SnapshotProblem, StoreError};
pub use guard::{Checked, Guard};
pub use layout::{
    Compression, EXPECTED_LOG_FILE, IDENTITY_FILE, LOCK_FILE, LogFile, REFILLING_FILE, SWAP_MARKER, SnapshotFile,
    VERSION_DIR, list_logs, list_snapshots,
};
pub use log::{LogIterator, LogRecord, LogRolls, LogTail, LogWriter, records};
pub use log_part::{LogPart, LogPartReader};
pub use notes::{MARKER_FILES, Notes};
pub use options::StoreOptions;
pub use origin::{SHORT_COPY, StandaloneTail};
pub use purge::Purged;
pub use recover::{Cut, Recovered, RecoverySink, SinkError};
pub use refill::is_partly_refilled;
pub use set_aside::{Replaced, list_old_replaced, list_spare_replaced, request_set_aside};
pub use snapshot::{Sections, SnappyEncoder, SnapshotDigest, SnapshotWriter};
pub use store::{Store, UnsyncedDirs};
