//! What has happened to a data directory since its server last served.
//!
//! | file | contents | shows that |
//! |---|---|---|
//! | `zebu.origin` | its own inode number and birth time; nothing after a clean stop | the files are a live copy, if it has others now |
//! | `zebu.loss-accepted` | the end of the salvaged history | the other members may give up what they cannot read |
//! | `zebu.standalone` | the end of a member's history, and its `currentEpoch` | a standalone server wrote the rest |
//! | `zebu.copied` | the end of a member's live copy, and of its markers | a standalone server has started from that copy |
//! | `zebu.refused` | the end of a member's history, and a zxid in it | a leader has failed to show that transaction, or with 0, had another identity |
//!
//! Each holds two hexadecimal numbers and their Adler-32. A damaged file counts as missing. Java
//! ignores the files, so the last four are believed only while they fit the history.

use std::io;
use std::sync::{MutexGuard, PoisonError};

use zebu_proto::{Epoch, Zxid};

use crate::disk::is_out_of_space;
use crate::log::LogFileReader;
use crate::store::{Shared, read_text};
use crate::{EpochFile, FileId, Store, StoreError, layout};

pub(crate) const ORIGIN_FILE: &str = "zebu.origin";
pub(crate) const LOSS_ACCEPTED_FILE: &str = "zebu.loss-accepted";
pub(crate) const COPIED_FILE: &str = "zebu.copied";
pub(crate) const REFUSED_FILE: &str = "zebu.refused";
pub(crate) const STANDALONE_FILE: &str = "zebu.standalone";

/// Describes the damage of a live copy.
pub const SHORT_COPY: &str = "the files are a copy that ends before its markers";

/// The part of a former member's history that a standalone server has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandaloneTail {
    /// The last transaction before it.
    pub after: Zxid,
    /// Whether the files prove that no ensemble has relied on it since.
    pub is_private: bool,
}

impl Store {
    /// Returns whether the files were copied since their server last served.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn is_copy(&self) -> Result<bool, StoreError> {
        let shared = self.shared();
        let Some([inode, birth_ns]) = shared.read_pair(ORIGIN_FILE)? else {
            return Ok(false);
        };
        let present = shared.disk.file_id(&shared.snapshot_dir.join(ORIGIN_FILE));
        Ok(present.is_some_and(|present| !present.is_same(FileId { inode, birth_ns })))
    }

    /// Returns whether `error` from a recovery only says that a copy ends before its markers, as that of a running server
    /// does. A copy without any log has probably missed `dataLogDir`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn is_live_copy(&self, error: &StoreError) -> Result<bool, StoreError> {
        let shared = self.shared();
        match (error, self.logs()?.pop()) {
            _ if !self.is_copy()? => Ok(false),
            (StoreError::ShortHistory { .. } | StoreError::MissingLog { .. }, Some(_)) => Ok(true),
            // An earlier start has found the copy short. After any other finding, it would have removed the origin.
            (StoreError::AwaitsRepair { .. }, _) => shared.is_damage_only_found(),
            // The first record of the newest log is read before the older logs are verified.
            (StoreError::Log(damage), Some(newest)) if damage.path == newest.path && damage.before.is_some() => {
                LogFileReader::open(&*shared.disk, newest, self.read_rules()?)?.has_ended_at(damage.offset)
            }
            _ => Ok(false),
        }
    }

    /// Notes where a member's copy ends, before a standalone server removes the signs of that. See [`Store::resume_copy`].
    ///
    /// # Errors
    /// If the disk fails.
    pub fn note_copy(&self, last: Zxid, shown: Zxid) -> Result<(), StoreError> {
        let shared = self.shared();
        if self.options().is_member || last.epoch() == Epoch(0) || !self.is_copy()? {
            return Ok(());
        }
        let synced = shared.synced_as_member()?.filter(|synced| synced.counter() != 0);
        let shown = shown.max(synced.max(shared.shown_by_copy(last)?).unwrap_or(last));
        shared.write_pair(COPIED_FILE, [last, shown].map(|zxid| zxid.0.cast_unsigned()))?;
        match shared.shown_by_copy(last)? {
            Some(_) => shared.shorten_identity(last),
            // The disk is full.
            None => Ok(()),
        }
    }

    /// Makes a member's files a live copy again if they still end with `last` after a time as a standalone server.
    /// Returns whether the copy is short, so that the next recovery fails.
    ///
    /// Once a server has served clients from a live copy, the directory no longer counts as a copy. There is one
    /// exception. Suppose that a standalone server is started on a live copy of a member's directory, and writes no
    /// transaction. If a member later starts on that directory, the member still treats it as a live copy.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn resume_copy(&self, last: Zxid) -> Result<bool, StoreError> {
        let shared = self.shared();
        let Some(shown) = shared.shown_by_copy(last)? else {
            return Ok(false);
        };
        shared.write_pair(ORIGIN_FILE, [u64::MAX; 2])?;
        if shown > last {
            self.await_repair(SHORT_COPY, shown)?;
        }
        shared.remove_notes(&[COPIED_FILE])?;
        Ok(shown > last)
    }

    /// Makes sure that neither these damaged files nor a copy of them is taken for a live copy.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn forget_origin(&self) -> Result<(), StoreError> {
        *self.shared().owns_origin() = false;
        self.shared()
            .remove_notes(&[ORIGIN_FILE, LOSS_ACCEPTED_FILE, COPIED_FILE])
    }

    /// Call this when a server has stopped writing. A copy of its files that ends early is then incomplete, not live.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn release_origin(&self) -> Result<(), StoreError> {
        let shared = self.shared();
        let has_served = std::mem::take(&mut *shared.owns_origin());
        if has_served || shared.read_pair(ORIGIN_FILE)?.is_some() && !self.is_copy()? {
            shared.remove_notes(&[ORIGIN_FILE])?;
            // The second pass of a move may delete nothing. An empty file replaces the origin that the first pass has
            // copied. A full disk is no reason to fail here.
            drop(shared.disk.create(&shared.snapshot_dir.join(ORIGIN_FILE)));
        }
        Ok(())
    }

    /// Writes `zebu.origin` again if somebody has deleted or replaced it. Unlike a marker, it cannot get its old contents.
    pub(crate) fn mend_origin(&self) {
        if matches!(self.shared().read_pair(ORIGIN_FILE), Ok(None)) || matches!(self.is_copy(), Ok(true)) {
            self.shared().renew_origin();
        }
    }

    /// Notes on a member that the loss of everything after `last` is accepted, until the member serves.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn note_accepted_loss(&self, last: Zxid) -> Result<(), StoreError> {
        match self.options().is_member {
            true => self
                .shared()
                .write_pair(LOSS_ACCEPTED_FILE, [last.0.cast_unsigned(), 0]),
            false => Ok(()),
        }
    }

    /// Returns whether [`Store::note_accepted_loss`] holds for a history that ends with `last`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn has_accepted_loss(&self, last: Zxid) -> Result<bool, StoreError> {
        let noted = self.shared().read_pair(LOSS_ACCEPTED_FILE)?;
        Ok(noted.is_some_and(|[zxid, _]| zxid.cast_signed() == last.0))
    }

    /// Notes that a leader has failed to show transaction `lacked` of the history that ends with `last`. The leader may
    /// purge the proof. A leader of another ensemble lacks no particular transaction, which is noted as zero.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn note_refusal(&self, last: Zxid, lacked: Zxid) -> Result<(), StoreError> {
        // A damaged member has no tree, and reports an empty history.
        if last == Zxid::ZERO || self.lacked(last)? >= Some(lacked) {
            return Ok(());
        }
        let pair = [last, lacked].map(|zxid| zxid.0.cast_unsigned());
        self.shared().write_pair(REFUSED_FILE, pair)
    }

    /// Returns the transaction of [`Store::note_refusal`], if the history still ends with `last`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn lacked(&self, last: Zxid) -> Result<Option<Zxid>, StoreError> {
        let noted = self.shared().read_pair(REFUSED_FILE)?;
        let noted = noted.filter(|[end, _]| end.cast_signed() == last.0);
        Ok(noted.map(|[_, lacked]| Zxid(lacked.cast_signed())))
    }

    /// Returns what a standalone server has added to a former member's history, which ends with `last`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn standalone_tail(&self, last: Zxid) -> Result<Option<StandaloneTail>, StoreError> {
        let shared = self.shared();
        let Some([after, epoch]) = shared.read_pair(STANDALONE_FILE)? else {
            return Ok(None);
        };
        let after = Zxid(after.cast_signed());
        // Files that were copied by hand have no `currentEpoch`, and any member would have written one.
        let is_private = (epoch == 0 || shared.was_last_to_follow()?)
            && shared.current_epoch_number()? == epoch
            && shared.synced_by_identity()? <= Some(after);
        Ok((after < last && after.epoch() == last.epoch()).then_some(StandaloneTail { after, is_private }))
    }

    /// Call this before a standalone server serves the history that ends with `last`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn serve_standalone(&self, last: Zxid) -> Result<(), StoreError> {
        let shared = self.shared();
        self.note_copy(last, last)?;
        // In epoch 0, the zxids themselves show who wrote them.
        if last.epoch() > Epoch(0) && self.standalone_tail(last)?.is_none() {
            shared.write_pair(
                STANDALONE_FILE,
                [last.0.cast_unsigned(), shared.current_epoch_number()?],
            )?;
        }
        shared.remove_notes(&[LOSS_ACCEPTED_FILE])?;
        self.withdraw_set_aside()?;
        self.claim_origin()
    }

    /// Call this before a member first serves. Its history is the ensemble's from then on.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn serve_as_member(&self) -> Result<(), StoreError> {
        self.shared()
            .remove_notes(&[LOSS_ACCEPTED_FILE, STANDALONE_FILE, REFUSED_FILE, COPIED_FILE])?;
        self.withdraw_set_aside()?;
        self.claim_origin()
    }

    fn claim_origin(&self) -> Result<(), StoreError> {
        let shared = self.shared();
        // After a power failure, the old file must not be back and excuse the loss of later writes.
        if self.is_copy()? {
            shared.remove_notes(&[ORIGIN_FILE])?;
        }
        *shared.owns_origin() = shared.disk.file_id(&shared.snapshot_dir).is_some();
        shared.renew_origin();
        Ok(())
    }
}

impl Shared {
    fn owns_origin(&self) -> MutexGuard<'_, bool> {
        self.owns_origin.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces `zebu.origin` if this server has served. An older copy then shows even if it is written over these files.
    pub(crate) fn renew_origin(&self) {
        let temporary = self.snapshot_dir.join(layout::temporary_name(ORIGIN_FILE));
        let write = || {
            let file = self.create_anew(&temporary)?;
            let id = self.disk.file_id(&temporary).ok_or(io::ErrorKind::NotFound)?;
            file.write_at(text([id.inode, id.birth_ns]).as_bytes(), 0)?;
            self.disk.rename(&temporary, &self.snapshot_dir.join(ORIGIN_FILE))
        };
        let is_owned = self.owns_origin();
        if *is_owned {
            // Without the file, a live copy needs an operator's command. That is worth neither an fsync nor an outage.
            write().unwrap_or(());
        }
    }

    /// Removes all these files, because the history that they describe is given up.
    pub(crate) fn forget_past(&self) -> Result<(), StoreError> {
        self.remove_notes(&[
            ORIGIN_FILE,
            LOSS_ACCEPTED_FILE,
            STANDALONE_FILE,
            REFUSED_FILE,
            COPIED_FILE,
        ])
    }

    fn shown_by_copy(&self, last: Zxid) -> Result<Option<Zxid>, StoreError> {
        let noted = self
            .read_pair(COPIED_FILE)?
            .filter(|[end, _]| end.cast_signed() == last.0);
        Ok(noted.map(|[_, shown]| Zxid(shown.cast_signed())))
    }

    fn current_epoch_number(&self) -> Result<u64, StoreError> {
        Ok(self.readable_epoch(EpochFile::Current)?.unwrap_or_default().0.into())
    }

    /// Durably removes those of the files beside the snapshots that exist.
    pub(crate) fn remove_notes(&self, names: &[&str]) -> Result<(), StoreError> {
        for path in names.iter().map(|name| self.snapshot_dir.join(name)) {
            if self.exists(&path)? {
                self.remove_in_order(&self.snapshot_dir, [path])?;
            }
        }
        Ok(())
    }

    fn read_pair(&self, name: &str) -> Result<Option<[u64; 2]>, StoreError> {
        Ok(read_text(&*self.disk, &self.snapshot_dir.join(name))?.and_then(|file| parse(&file)))
    }

    fn write_pair(&self, name: &str, pair: [u64; 2]) -> Result<(), StoreError> {
        match self.write_whole(&self.snapshot_dir, name, text(pair).as_bytes()) {
            // A server must be able to start on a full disk, so that it can purge.
            Err(StoreError::Io { source, .. }) if is_out_of_space(&source) => Ok(()),
            written => written,
        }
    }
}

fn text([first, second]: [u64; 2]) -> String {
    let numbers = format!("{first:x} {second:x}");
    format!("{numbers} {:x}\n", simd_adler32::adler32(&numbers.as_bytes()))
}

fn parse(file: &str) -> Option<[u64; 2]> {
    let mut numbers = file.split(' ').map(|digits| u64::from_str_radix(digits, 16).ok());
    Some([numbers.next()??, numbers.next()??]).filter(|pair| text(*pair) == file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_note_counts_as_missing() {
        let whole = text([0x1234, u64::MAX]);
        assert_eq!(parse(&whole), Some([0x1234, u64::MAX]));
        for at in 0..whole.len() {
            let changed = format!("{}7{}", &whole[..at], &whole[at + 1..]);
            assert!(changed == whole || parse(&changed).is_none(), "{changed}");
            assert_eq!(parse(&whole[..at]), None);
        }
    }
}
