//! Prevents a server that has lost its data from voting until a leader has sent it a full copy.
//!
//! An empty directory looks like that of a new server. Once the leader's snapshot is installed, it looks normal, even
//! though the later transactions and the leader's epoch are still missing. A server that restarted at either point and
//! voted could help elect a leader with an outdated history.
//!
//! To prevent this, the server keeps a marker file, `zebu.refilling`, from when it hears of data until its copy is
//! complete. The marker holds the last epoch that the server has accepted.
//!
//! A Java server that takes over the directory finishes the copy without removing the marker. It writes `currentEpoch`
//! when it has synchronized, so a higher epoch there makes the marker obsolete. The same epoch does not: zebu has to
//! write it before the last transactions. To tell the two apart, zebu writes both files with a leading zero during the
//! copy. All servers read such a number, and no Java server writes one.
//!
//! Earlier versions of zebu wrote no leading zero. Their marker is obsolete if a Java server has continued the log in
//! the marker's epoch.

use std::cmp::Ordering;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

use zebu_proto::Epoch;

use crate::epoch::{first_line, read_epoch_at};
use crate::layout::{self, NEWEST_LOG_FILE, REFILLING_FILE, VERSION_DIR};
use crate::store::Shared;
use crate::{Disk, EpochFile, Store, StoreError, StoreOptions};

/// Returns whether the directories contain only a part of a leader's data, according to `zebu.refilling`. Meant for
/// tools: nothing is changed or locked.
///
/// # Errors
/// If a file cannot be read or does not contain a number.
pub fn is_partly_refilled(disk: &dyn Disk, options: &StoreOptions) -> Result<bool, StoreError> {
    let dir = options.data_dir.join(VERSION_DIR);
    let (marker, current) = (dir.join(REFILLING_FILE), dir.join(EpochFile::Current.name()));
    let Some(epoch) = read_epoch_at(disk, &marker)? else {
        return Ok(false);
    };
    match read_epoch_at(disk, &current)?.cmp(&Some(epoch)) {
        Ordering::Less => Ok(true),
        Ordering::Greater => Ok(false),
        Ordering::Equal if has_leading_zero(disk, &marker)? => has_leading_zero(disk, &current),
        Ordering::Equal => Ok(!is_continued_by_java(disk, &options.log_dir.join(VERSION_DIR), epoch)?),
    }
}

fn has_leading_zero(disk: &dyn Disk, path: &Path) -> Result<bool, StoreError> {
    Ok(first_line(disk, path)?.is_some_and(|line| line.len() > 1 && line.starts_with('0')))
}

/// Returns whether a Java server has created the newest log file, and has done so in `epoch`.
fn is_continued_by_java(disk: &dyn Disk, log_dir: &Path, epoch: Epoch) -> Result<bool, StoreError> {
    let marker = layout::marker_in_force(disk, log_dir, NEWEST_LOG_FILE)?;
    let own = first_line(disk, &marker)?.and_then(|name| layout::parse_log_name(&name));
    let newest = layout::list_logs(disk, log_dir)?.pop();
    Ok(newest.is_some_and(|log| log.first.epoch() == epoch && Some(log.first) != own))
}

impl Shared {
    /// Returns the contents for the file `currentEpoch`.
    pub(crate) fn current_epoch_text(&self, epoch: Epoch) -> Result<String, StoreError> {
        let zero = if self.has_refill_marker()? { "0" } else { "" };
        Ok(format!("{zero}{epoch}{}", self.identity.end_of_epoch()))
    }

    fn has_refill_marker(&self) -> Result<bool, StoreError> {
        self.exists(&self.snapshot_dir.join(REFILLING_FILE))
    }
}

impl Store {
    /// Durably records that this server, which has accepted `epoch`, needs a full copy of a leader's data. Pass `None` once
    /// the copy is complete, which also ends a repair. Until then, [`Store::recover`] reports the data as untrustworthy.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn set_refilling(&self, epoch: Option<Epoch>) -> Result<(), StoreError> {
        let shared = self.shared();
        let dir = &shared.snapshot_dir;
        let current = EpochFile::Current.name();
        shared.awaits_refill.store(epoch.is_some(), Relaxed);
        if let Some(epoch) = epoch {
            let text = format!("0{epoch}");
            // An epoch file from before the copy must not look as if a Java server had finished the copy.
            if !shared.is_damaged() && self.read_epoch(EpochFile::Current)? == Some(epoch) {
                shared.write_whole(dir, current, text.as_bytes())?;
            }
            return shared.write_whole(dir, REFILLING_FILE, text.as_bytes());
        }
        shared.remove_in_order(dir, [dir.join(REFILLING_FILE)])?;
        if has_leading_zero(&*shared.disk, &dir.join(current))?
            && let Some(epoch) = self.read_epoch(EpochFile::Current)?
        {
            shared.write_whole(dir, current, shared.current_epoch_text(epoch)?.as_bytes())?;
        }
        shared.end_repair()
    }

    /// Returns whether this server has no data or only a part of it, and needs a leader to send the rest. Does not
    /// access the disk.
    #[must_use]
    pub fn awaits_refill(&self) -> bool {
        self.shared().awaits_refill.load(Relaxed)
    }

    /// Returns whether this server is still waiting for a leader to restore its lost data, according to the marker file
    /// `zebu.refilling`.
    ///
    /// Deletes the marker and returns `false` in two cases:
    /// - A Java server has finished the copy.
    /// - The server is no member. With `db.autocreate=false`, the file `initialize` decides instead.
    pub(crate) fn review_refill(&self, is_initialized: bool) -> Result<bool, StoreError> {
        let (shared, options) = (self.shared(), self.options());
        // Some images create `initialize` at every start, which has no meaning by default.
        let is_vouched_for = match options.auto_create_db {
            true => !options.is_member,
            false => is_initialized,
        };
        let is_partial = !is_vouched_for && is_partly_refilled(&*shared.disk, options)?;
        if !is_partial && shared.has_refill_marker()? {
            self.set_refilling(None)?;
        }
        let may_be_new = is_initialized || options.auto_create_db;
        let is_empty = !may_be_new && self.snapshots()?.is_empty() && self.logs()?.is_empty();
        shared.awaits_refill.store(is_partial || is_empty, Relaxed);
        Ok(is_partial)
    }
}
