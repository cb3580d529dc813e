//! The state of a member that cannot vouch for its history, from the finding until a leader has repaired it.
//!
//! The file `zebu.damaged` keeps the state across restarts. Its first line is the stage, and the rest is for operators:
//!
//! | stage | meaning | ends |
//! |---|---|---|
//! | `found <zxid>` | recovery has failed on files that showed a history up to this zxid | also when a recovery gets that far, because the files were put back |
//! | `waiting` | an operator wants a repair, or the epoch files no longer show the damage | with the repair |
//! | `set-aside` | an operator has set the data aside | with the repair |
//! | `given-up` | the same, and the member may vote for a server that has data | with the repair |
//! | `copying <n>` | the leader's tree is being installed, and the old files become `damaged-<n>.<name>` | with the repair |
//! | `copied` | the old files are aside, and the rest of the leader's history is still missing | with the repair |
//!
//! An unreadable stage counts as `waiting`. Java ignores the file.
//!
//! The file `zebu.accept-loss` tells the next start to continue with what can be read instead ([`Store::salvage`]).
//! With the contents `copy <zxid>`, a server has left it for itself, and it covers only a history that ends there.
//!
//! The file `zebu.awaited` says that voters without data wait for a missing one, whose loss an operator may accept here.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{MutexGuard, PoisonError};

use zebu_proto::{Epoch, Zxid};

use crate::disk::is_out_of_space;
use crate::epoch::LAST_EPOCH;
use crate::layout::{
    ACCEPT_LOSS_FILE, AWAITED_FILE, DAMAGED_FILE, EXPECTED_LOG_FILE, LOCK_FILE, REFILLING_FILE, VERSION_DIR,
};
use crate::log::LogFileReader;
use crate::set_aside::Disposal;
use crate::store::{Shared, read_text};
use crate::{Disk, EpochFile, Store, StoreError};

/// The description of a marker that an operator has asked for.
pub const REPAIR_REQUESTED: &str = "a repair was requested";

/// How far a repair has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Found(Zxid),
    Waiting,
    SetAside { has_vote: bool },
    Copying(u32),
    Copied,
}

/// The contents of `zebu.damaged`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    stage: Stage,
    description: String,
}

impl Marker {
    fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, StoreError> {
        Ok(read_text(disk, &dir.join(DAMAGED_FILE))?.map(|text| Self::parse(&text)))
    }

    fn parse(text: &str) -> Self {
        let (stage, description) = text.split_once('\n').unwrap_or_default();
        let stage = match stage.split_once(' ') {
            Some(("found", zxid)) => i64::from_str_radix(zxid, 16).ok().map(Zxid).map(Stage::Found),
            Some(("copying", number)) => number.parse().ok().map(Stage::Copying),
            _ if stage == "set-aside" => Some(Stage::SetAside { has_vote: false }),
            _ if stage == "given-up" => Some(Stage::SetAside { has_vote: true }),
            _ => (stage == "copied").then_some(Stage::Copied),
        };
        let description: String = description.chars().filter(|char| !char.is_control()).collect();
        Self {
            stage: stage.unwrap_or(Stage::Waiting),
            description: if description.is_empty() {
                REPAIR_REQUESTED.to_owned()
            } else {
                description
            },
        }
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.stage {
            Stage::Found(zxid) => writeln!(f, "found {:x}", zxid.0),
            Stage::Waiting => writeln!(f, "waiting"),
            Stage::SetAside { has_vote: false } => writeln!(f, "set-aside"),
            Stage::SetAside { has_vote: true } => writeln!(f, "given-up"),
            Stage::Copying(number) => writeln!(f, "copying {number}"),
            Stage::Copied => writeln!(f, "copied"),
        }?;
        writeln!(f, "{}", self.description)
    }
}

/// The loss that `zebu.accept-loss` covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcceptedLoss {
    /// Whatever cannot be read, as an operator has decided.
    Any,
    /// What follows this end of a live copy.
    AfterCopy(Zxid),
}

impl AcceptedLoss {
    fn parse(text: &str) -> Self {
        let end = |digits| Zxid(i64::from_str_radix(digits, 16).unwrap_or(-1));
        text.strip_prefix("copy ").map(end).map_or(Self::Any, Self::AfterCopy)
    }
}

/// What an operator asks the next start of a server to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairRequest {
    /// Replace the data with the leader's, and do not vote until then.
    FromLeader,
    /// Continue with the part of damaged data that can be read.
    AcceptLoss,
}

impl RepairRequest {
    /// Returns the file whose existence makes this request. It may be empty.
    #[must_use]
    pub fn path(self, data_dir: &Path) -> PathBuf {
        data_dir.join(VERSION_DIR).join(match self {
            Self::FromLeader => DAMAGED_FILE,
            Self::AcceptLoss => ACCEPT_LOSS_FILE,
        })
    }

    /// Returns whether an existing file with these contents is weaker than this request, and must be emptied.
    #[must_use]
    pub fn overrules(self, contents: &[u8]) -> bool {
        let text = String::from_utf8_lossy(contents);
        match self {
            Self::FromLeader => matches!(Marker::parse(&text).stage, Stage::Found(_) | Stage::SetAside { .. }),
            Self::AcceptLoss => AcceptedLoss::parse(&text) != AcceptedLoss::Any,
        }
    }
}

/// Returns why the member with this `dataDir` waits for a repair, if it does. Meant for tools: nothing is changed or
/// locked.
///
/// # Errors
/// If the file cannot be read.
pub fn noted_damage(disk: &dyn Disk, data_dir: &Path) -> Result<Option<String>, StoreError> {
    Ok(Marker::read(disk, &data_dir.join(VERSION_DIR))?.map(|marker| marker.description))
}

/// Returns whether the member with this `dataDir` has called [`Store::await_decision`]. Meant for tools.
#[must_use]
pub fn is_decision_awaited(data_dir: &Path) -> bool {
    data_dir.join(VERSION_DIR).join(AWAITED_FILE).exists()
}

impl Shared {
    fn repair(&self) -> MutexGuard<'_, Option<Marker>> {
        self.repair.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.repair().is_some()
    }

    /// Returns whether `zebu.damaged` says no more than how far the history must reach.
    pub(crate) fn is_damage_only_found(&self) -> Result<bool, StoreError> {
        let marker = Marker::read(&*self.disk, &self.snapshot_dir)?;
        Ok(marker.is_some_and(|marker| matches!(marker.stage, Stage::Found(_))))
    }

    /// Durably records that the data is being set aside, in place of any damage.
    pub(crate) fn mark_set_aside(&self, has_vote: bool) -> Result<(), StoreError> {
        let marker = Marker {
            stage: Stage::SetAside { has_vote },
            description: "an operator has set the data aside".to_owned(),
        };
        self.write_whole(&self.snapshot_dir, DAMAGED_FILE, marker.to_string().as_bytes())?;
        *self.repair() = Some(marker);
        Ok(())
    }

    /// Moves a repair to the stage that `next` returns. Does nothing without a repair.
    fn advance_repair(&self, next: impl FnOnce(Stage) -> Stage) -> Result<(), StoreError> {
        let Some(before) = self.repair().clone() else {
            return Ok(());
        };
        let marker = Marker {
            stage: next(before.stage),
            ..before.clone()
        };
        if marker != before {
            self.write_whole(&self.snapshot_dir, DAMAGED_FILE, marker.to_string().as_bytes())?;
            *self.repair() = Some(marker);
        }
        Ok(())
    }

    /// Call this before an epoch file is written. That can hide the damage from the next recovery.
    pub(crate) fn commit_to_repair(&self) -> Result<(), StoreError> {
        self.advance_repair(|stage| match stage {
            Stage::Found(_) => Stage::Waiting,
            later => later,
        })
    }

    /// Returns where the files go that a repair replaces, or `None` without a repair. All attempts of one repair share
    /// one copy, so that they cannot push out the files that were damaged.
    pub(crate) fn begin_repair_copy(&self) -> Result<Option<Disposal>, StoreError> {
        if !self.is_damaged() {
            return Ok(None);
        }
        let number = self.next_damaged_copy()?;
        self.advance_repair(|stage| match stage {
            Stage::Found(_) | Stage::Waiting | Stage::SetAside { .. } => Stage::Copying(number),
            later => later,
        })?;
        Ok(Some(match self.repair().as_ref().map(|marker| marker.stage) {
            Some(Stage::Copying(number)) => Disposal::damaged(number),
            _ => Disposal::DELETE,
        }))
    }

    pub(crate) fn end_repair_copy(&self) -> Result<(), StoreError> {
        self.advance_repair(|_| Stage::Copied)
    }

    /// Ends a repair. The history and `currentEpoch` must be durable.
    pub(crate) fn end_repair(&self) -> Result<(), StoreError> {
        if !self.is_damaged() {
            return Ok(());
        }
        // A leader of the epoch that the member knew to be accepted has not made it write the file again.
        // A standalone server may have no epochs, and must get none that its history contradicts.
        if let Some(current) = self.read_epoch(EpochFile::Current)?
            && self.readable_epoch(EpochFile::Accepted)? < Some(current)
        {
            self.write_epoch(EpochFile::Accepted, current)?;
        }
        self.forget_damage()
    }

    /// Removes the marker, and an operator's answer to it.
    pub(crate) fn forget_damage(&self) -> Result<(), StoreError> {
        self.remove_notes(&[ACCEPT_LOSS_FILE, AWAITED_FILE, DAMAGED_FILE])?;
        *self.repair() = None;
        Ok(())
    }

    /// Fails if `zebu.damaged` says that the history is incomplete. `last` is where it ends, if that is known yet.
    pub(crate) fn check_not_damaged(&self, last: Option<Zxid>) -> Result<(), StoreError> {
        let marker = Marker::read(&*self.disk, &self.snapshot_dir)?;
        match marker.map(|marker| (marker.stage, marker.description)) {
            Some((Stage::Found(shown), _)) if last.is_none_or(|last| last >= shown) => Ok(()),
            None => Ok(()),
            Some((_, description)) => Err(StoreError::AwaitsRepair {
                path: self.snapshot_dir.join(DAMAGED_FILE),
                description,
            }),
        }
    }
}

impl Store {
    /// Durably records that the files must not be used until a leader's history has replaced them. `description` is one
    /// line for operators, and `shown` comes from [`Store::shown_zxid`]. An earlier record stays.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn await_repair(&self, description: &str, shown: Zxid) -> Result<(), StoreError> {
        let shared = self.shared();
        let earlier = Marker::read(&*shared.disk, &shared.snapshot_dir)?;
        let marker = Marker {
            // Without any file, a recovery would get as far as 0.
            stage: Stage::Found(shown.max(Zxid(1))),
            description: description.to_owned(),
        };
        if earlier.is_none() {
            match shared.write_whole(&shared.snapshot_dir, DAMAGED_FILE, marker.to_string().as_bytes()) {
                // The next recovery finds the damage again, and the repair writes the marker before it changes anything.
                Err(StoreError::Io { source, .. }) if is_out_of_space(&source) => {}
                written => written?,
            }
        }
        *shared.repair() = earlier.or(Some(marker));
        Ok(())
    }

    /// Returns whether the store waits for a repair, or is being repaired. Does not access the disk.
    #[must_use]
    pub fn awaits_repair(&self) -> bool {
        self.shared().is_damaged()
    }

    /// Returns whether the member may vote, if it waits for a repair because of [`Store::set_aside`]. Does not access the disk.
    #[must_use]
    pub fn has_vote_after_set_aside(&self) -> Option<bool> {
        match self.shared().repair().as_ref()?.stage {
            Stage::SetAside { has_vote } => Some(has_vote),
            _ => None,
        }
    }

    /// Returns whether the files wait for a repair because of [`Store::set_aside`], before they are loaded.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn was_set_aside(&self) -> Result<bool, StoreError> {
        let marker = Marker::read(&*self.shared().disk, &self.shared().snapshot_dir)?;
        Ok(marker.is_some_and(|marker| matches!(marker.stage, Stage::SetAside { .. })))
    }

    /// Returns the highest zxid that the names of the files, the markers or `damage` show.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn shown_zxid(&self, damage: &StoreError) -> Result<Zxid, StoreError> {
        let shared = self.shared();
        let named = match damage {
            StoreError::Log(damage) => damage.after,
            StoreError::Rejected { zxid, .. } | StoreError::Unfinished { zxid, .. } => Some(*zxid),
            _ => None,
        };
        let snapshots = self.snapshots()?;
        let snapshot = snapshots.iter().find(|snapshot| snapshot.has_final_name());
        let logged = self.logs()?.pop().map(|file| {
            let (mut last, rules) = (file.first, self.read_rules());
            if let Ok(mut reader) = rules.and_then(|rules| LogFileReader::open(&*shared.disk, file, rules)) {
                while let Ok(Some(record)) = reader.next() {
                    last = last.max(record.zxid);
                }
            }
            last
        });
        let noted = match Marker::read(&*shared.disk, &shared.snapshot_dir)?.map(|marker| marker.stage) {
            Some(Stage::Found(zxid)) if zxid > Zxid(1) => Some(zxid),
            _ => None,
        };
        let all = [
            named,
            snapshot.map(|snapshot| snapshot.zxid),
            logged,
            noted,
            shared.synced_by_note()?,
            shared.synced_by_identity()?,
        ];
        Ok(all.into_iter().flatten().max().unwrap_or_default())
    }

    /// Returns whether a damaged member may have accepted a later epoch than its file `acceptedEpoch` says. `shown` comes
    /// from [`Store::shown_zxid`].
    ///
    /// # Errors
    /// If the disk fails.
    pub fn has_lost_promise(&self, shown: Zxid) -> Result<bool, StoreError> {
        let shared = self.shared();
        let Some(accepted) = shared.readable_epoch(EpochFile::Accepted)? else {
            return Ok(true);
        };
        let known = shared
            .readable_epoch(EpochFile::Current)?
            .max(shared.accepted_by_note()?);
        Ok(known.unwrap_or_default().max(shown.epoch()) > accepted)
    }

    /// Returns `dataLogDir/version-2` if it is a directory of its own and has no file, although a marker in `dataDir` says
    /// that it had a log. Its volume is then probably not mounted. An operator's request for a repair overrules this.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn vanished_log_dir(&self) -> Result<Option<PathBuf>, StoreError> {
        let shared = self.shared();
        let is_expected = shared.log_dir != shared.snapshot_dir
            && shared.exists(&shared.snapshot_dir.join(EXPECTED_LOG_FILE))?
            && Marker::read(&*shared.disk, &shared.snapshot_dir)?
                .is_none_or(|marker| matches!(marker.stage, Stage::Found(_)));
        let is_empty = shared
            .entries(&shared.log_dir)?
            .iter()
            .all(|entry| entry.name == LOCK_FILE);
        Ok((is_expected && is_empty).then(|| shared.log_dir.clone()))
    }

    /// Returns the loss with which the server may continue, if there is one.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn accepted_loss(&self) -> Result<Option<AcceptedLoss>, StoreError> {
        let shared = self.shared();
        let path = shared.snapshot_dir.join(ACCEPT_LOSS_FILE);
        // An operator's file may belong to another user.
        let text = || read_text(&*shared.disk, &path).ok().flatten().unwrap_or_default();
        Ok(shared.exists(&path)?.then(|| AcceptedLoss::parse(&text())))
    }

    /// Notes that an operator may have to accept the loss of another voter here.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn await_decision(&self) -> Result<(), StoreError> {
        let shared = self.shared();
        shared.write_whole(&shared.snapshot_dir, AWAITED_FILE, b"")
    }

    /// Removes that note, and a decision that no restart has carried out. It must not cover later damage.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn withdraw_decision(&self) -> Result<(), StoreError> {
        self.shared().remove_notes(&[ACCEPT_LOSS_FILE, AWAITED_FILE])
    }

    /// Records [`AcceptedLoss::AfterCopy`], so that a restart completes what follows.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn accept_end_of_copy(&self, last: Zxid) -> Result<(), StoreError> {
        let (shared, text) = (self.shared(), format!("copy {:x}", last.0));
        shared.write_whole(&shared.snapshot_dir, ACCEPT_LOSS_FILE, text.as_bytes())
    }

    /// Ends a repair with the salvaged history up to `last`, which must have been installed like a leader's tree. The
    /// server then claims only the epoch of that transaction. `shown` comes from [`Store::shown_zxid`].
    ///
    /// # Errors
    /// If the disk fails.
    pub fn accept_loss(&self, last: Zxid, shown: Zxid) -> Result<(), StoreError> {
        let shared = self.shared();
        // A standalone server leaves the epoch files of a former member in order.
        if self.options().is_member || shared.exists(&shared.snapshot_dir.join(EpochFile::Accepted.name()))? {
            // The next leader must not use the zxids of the lost transactions again.
            let accepted = shared.readable_epoch(EpochFile::Accepted)?.unwrap_or_default();
            let known = Some(shown.max(last).epoch()).filter(|epoch| *epoch < LAST_EPOCH);
            shared.write_epoch(EpochFile::Accepted, accepted.max(known.unwrap_or(Epoch(0))))?;
            shared.write_epoch(EpochFile::Current, last.epoch())?;
        }
        self.note_accepted_loss(last)?;
        // The request goes last. A crash must not leave the marker without it.
        shared.remove_notes(&[REFILLING_FILE, DAMAGED_FILE])?;
        self.set_refilling(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_that_cannot_be_read_still_demands_a_repair() {
        for stage in [
            Stage::Found(Zxid(1 << 32)),
            Stage::Waiting,
            Stage::SetAside { has_vote: false },
            Stage::SetAside { has_vote: true },
            Stage::Copying(3),
            Stage::Copied,
        ] {
            let description = "log.1 is damaged".to_owned();
            let marker = Marker { stage, description };
            assert_eq!(Marker::parse(&marker.to_string()), marker);
        }
        for text in ["", "found 1", "found x\n", "\0\0\0", "copying\n"] {
            assert_eq!(Marker::parse(text).stage, Stage::Waiting, "{text:?}");
        }
    }
}
