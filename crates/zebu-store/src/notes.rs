//! What zebu has noted in a data directory about its history, for tools that read the directory without a store.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use zebu_proto::quorum::EnsembleId;
use zebu_proto::{Epoch, Zxid};

use crate::store::Shared;
use crate::{Disk, EpochFile, StoreError, StoreOptions, layout, origin, set_aside};

/// The names of the markers that a server can leave in `version-2`. No other crate spells them.
pub const MARKER_FILES: [&str; 15] = [
    layout::LOCK_FILE,
    layout::NEWEST_LOG_FILE,
    layout::EXPECTED_LOG_FILE,
    layout::REFILLING_FILE,
    layout::IDENTITY_FILE,
    layout::DAMAGED_FILE,
    layout::ACCEPT_LOSS_FILE,
    layout::AWAITED_FILE,
    origin::ORIGIN_FILE,
    origin::LOSS_ACCEPTED_FILE,
    origin::STANDALONE_FILE,
    origin::REFUSED_FILE,
    origin::COPIED_FILE,
    set_aside::OFFER_FILE,
    set_aside::REQUEST_FILE,
];

/// The markers of one directory. Those that other software has outdated are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// The first zxid of the newest log file, and a zxid that was written to that file.
    pub newest_log: Option<RangeInclusive<Zxid>>,
    /// A history that ends before this transaction has lost acknowledged writes.
    pub synced: Option<Zxid>,
    /// The ensemble, however tentative.
    pub ensemble: Option<EnsembleId>,
    /// Whether zebu has written the current epoch, and no log since it received its tree.
    pub awaits_first_log: bool,
    /// Whether zebu has used the directory at all.
    pub has_markers: bool,
    /// Whether zebu has written the snapshots, and no log since. False once other software has followed a leader.
    pub is_without_log: bool,
}

impl Notes {
    /// Reads the markers in `dir`, a `version-2` directory under any name. Nothing is changed or locked. If its server is
    /// running, read the log afterwards: it then has all that the markers claim.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn read(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, StoreError> {
        let options = StoreOptions {
            is_member: true,
            ..StoreOptions::new(dir)
        };
        let mut shared = Shared::unlocked(disk, options);
        shared.snapshot_dir = dir.into();
        let synced = [shared.synced_by_note()?, shared.synced_by_identity()?];
        let expected = layout::marker_in_force(&*shared.disk, dir, layout::EXPECTED_LOG_FILE)?;
        // Even a start that fails leaves the lock.
        let is_marker = |name: &str| name.starts_with("zebu.") && name != layout::LOCK_FILE;
        let has_markers = shared.entries(dir)?.iter().any(|entry| is_marker(&entry.name));
        let has_other_epoch =
            shared.readable_epoch(EpochFile::Current)? > Some(Epoch(0)) && !shared.was_last_to_follow()?;
        let is_outdated = has_other_epoch && shared.noted_ensemble()?.is_some();
        Ok(Self {
            has_markers,
            is_without_log: has_markers && !is_outdated && !shared.exists(&expected)?,
            newest_log: shared.noted_range()?,
            // A zxid with the counter 0 names no transaction.
            synced: synced.into_iter().flatten().filter(|zxid| zxid.counter() != 0).max(),
            ensemble: shared.noted_ensemble()?,
            awaits_first_log: shared.was_last_to_follow()? && !shared.exists(&expected)?,
        })
    }
}
