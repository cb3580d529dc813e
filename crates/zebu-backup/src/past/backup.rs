//! Loads the trees of a backup.
//!
//! A tree begins with the nearest sound snapshot, which may be some parts back. Files are compared with the manifest
//! before they are used. Of a log that differs, only the transactions that prove themselves count.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use zebu_proto::{WallMillis, Zxid};
use zebu_store::Disk;
use zebu_tree::Verdict;

use super::clock::CLOCK_ERROR_MS_MAX;
use super::files::{Files, Scanned, Txns, before};
use super::time_search::{Found, TimeSearch};
use super::{Doubt, Loaded, Moment, PastError, Progress, Reporter, Warning};
use crate::archive::{Archive, ArchiveError, Depth, Mark, Part, PartFiles, SKEW_MS_MAX};

/// One use of a backup.
pub(crate) struct Reader<'a> {
    archive: &'a Archive,
    report: &'a Reporter,
    /// The parts that were searched for a time, so that they are downloaded only once.
    searched: BTreeMap<usize, PartFiles>,
}

/// What a time can mean.
#[derive(Clone, Copy)]
enum Place {
    State(Zxid),
    /// The backup knows nothing about the time before the part with this index.
    Before(usize),
}

impl<'a> Reader<'a> {
    pub(crate) const fn new(archive: &'a Archive, report: &'a Reporter) -> Self {
        Self {
            archive,
            report,
            searched: BTreeMap::new(),
        }
    }

    pub(crate) fn load(&mut self, moment: Moment) -> Result<Loaded, PastError> {
        let parts = self.archive.parts();
        match moment {
            Moment::Latest => self.load_part(parts.len() - 1, Zxid(i64::MAX)),
            Moment::Zxid(zxid) => match parts.partition_point(|part| part.first.zxid <= zxid) {
                next @ 1.. if zxid <= parts[next - 1].last.zxid => self.load_zxid(next - 1, zxid),
                next => Err(not_covered(parts, next)),
            },
            // Whatever the clocks did, the times that `list` shows mean the states that it shows.
            Moment::Time(time) => self.load_time(time).or_else(|error| match listed_at(parts, time) {
                Some((index, zxid)) if !matches!(error, PastError::Archive(_)) => self.load_part(index, zxid),
                _ => Err(error),
            }),
        }
    }

    fn load_zxid(&mut self, index: usize, zxid: Zxid) -> Result<Loaded, PastError> {
        let loaded = self.load_part(index, zxid);
        match loaded.as_ref().err().and_then(PastError::last_good) {
            // In a damaged log, only the first transaction of an epoch proves that the epoch before is complete.
            Some(good) if zxid.counter() == 0 && self.load_part(index, zxid.next()).is_ok() => {
                self.load_part(index, good)
            }
            _ => loaded,
        }
    }

    fn load_time(&mut self, time: WallMillis) -> Result<Loaded, PastError> {
        let found = match self.search(time, |_, _| 0)? {
            // The backup's own clock decides where the leader's contradicts itself.
            Found::Several(_) => self.search(time, Part::ahead_ms)?,
            found @ Found::One(..) => found,
        };
        let state = |place| match place {
            Place::State(zxid) => Some(zxid),
            Place::Before(_) => None,
        };
        match found {
            Found::One(Place::Before(next), _) => Err(not_covered(self.archive.parts(), next)),
            Found::One(Place::State(zxid), again) => {
                let mut loaded = self.load(Moment::Zxid(zxid))?;
                loaded
                    .warnings
                    .extend(again.and_then(state).map(Warning::ClockWentBack));
                Ok(loaded)
            }
            Found::Several(places) => Err(PastError::WrongClock(places.into_iter().filter_map(state).collect())),
        }
    }

    /// Reads only the logs that can have the time. `ahead_ms` is subtracted from the time of each transaction.
    fn search(&mut self, time: WallMillis, ahead_ms: fn(&Part, Zxid) -> i64) -> Result<Found<Place>, PastError> {
        let (parts, mut search) = (self.archive.parts(), TimeSearch::new(time.0));
        for (index, part) in parts.iter().enumerate() {
            let corrected = |zxid, time_ms: i64| time_ms.saturating_sub(ahead_ms(part, zxid));
            let (last, times) = (part.last.zxid, times_of(parts, index));
            let last_ms = corrected(last, part.last.time_ms);
            if index == 0 || !part.continues {
                search.add(part.first.time_ms, Place::Before(index));
            }
            let mut reached = part.first.zxid;
            if reached < last && times.contains(&time.0) {
                let files = self.open(index)?;
                // Loading reports damage, if the moment needs those transactions.
                damage_of(files.check_log(part, Depth::Contents))?;
                let _ = Files::of_backup(self.archive.target(), [&files]).scan(&files.logs, &**self.report, |found| {
                    if let Scanned::Txn(record) = found
                        && record.header.zxid <= last
                    {
                        reached = record.header.zxid;
                        search.add(corrected(reached, record.header.time.0), Place::State(before(reached)));
                    }
                    ControlFlow::<()>::Continue(())
                });
                self.searched.insert(index, files);
            } else if reached < last && time.0 < *times.start() {
                search.add(part.first.time_ms.min(last_ms), Place::State(reached));
            }
            if reached < last {
                search.add(last_ms, Place::State(before(last)));
            }
            if parts.get(index + 1).is_none_or(|next| !next.continues) {
                let is_skew = (0..=SKEW_MS_MAX).contains(&last_ms.saturating_sub(part.until_ms));
                let end_ms = if is_skew { last_ms } else { part.until_ms };
                search.add(end_ms.saturating_add(1), Place::State(last));
            }
        }
        Ok(search.finish(Place::Before(parts.len())))
    }

    /// Loads the tree at `zxid`, or at the end of the part with this index if that is earlier.
    pub(crate) fn load_part(&mut self, index: usize, zxid: Zxid) -> Result<Loaded, PastError> {
        let (parts, mut damage) = (self.archive.parts(), Vec::new());
        // The last part that is not known to be lost.
        let mut end = index;
        for base in (0..=index).rev() {
            let tree = match parts[base].has_snapshot() {
                true => {
                    let files = self.open(base)?;
                    let tree = self.snapshot(&parts[base], &files);
                    tree.map(|tree| tree.map(|tree| (tree, files)))
                }
                false => Ok(None),
            };
            match tree {
                Ok(Some((loaded, files))) => {
                    self.searched.insert(base, files);
                    let loaded = self.replay_parts(loaded, base..=end, zxid);
                    return conclude(loaded, end == index, damage);
                }
                Ok(None) => {}
                Err(PastError::Damaged { why, .. }) => damage.push(why),
                Err(error) => return Err(error),
            }
            if !parts[base].continues {
                end = base.saturating_sub(1);
            }
        }
        Err(PastError::Damaged {
            why: damage.join("; "),
            last_good: None,
        })
    }

    fn replay_parts(
        &mut self,
        mut loaded: Loaded,
        indexes: RangeInclusive<usize>,
        zxid: Zxid,
    ) -> Result<Loaded, PastError> {
        for index in indexes {
            let part = &self.archive.parts()[index];
            if part.first.zxid < zxid.min(part.last.zxid) {
                let files = self.open(index)?;
                let damage = damage_of(files.check_log(part, Depth::Contents))?;
                self.replay(&mut loaded, part, &files, damage.as_deref(), zxid)?;
            }
        }
        Ok(loaded)
    }

    /// Lists the files of a part.
    pub(crate) fn open(&mut self, index: usize) -> Result<PartFiles, PastError> {
        match self.searched.remove(&index) {
            Some(files) => Ok(files),
            None => Ok(self.archive.files(&self.archive.parts()[index], self.disk())?),
        }
    }

    pub(super) fn disk(&self) -> Arc<dyn Disk> {
        let report = self.report.clone();
        self.archive
            .disk(Arc::new(move |bytes| report(Progress::Fetched(bytes))))
    }

    /// Loads the snapshot of a part. Returns `None` if it was thinned out.
    pub(crate) fn snapshot(&self, part: &Part, files: &PartFiles) -> Result<Option<Loaded>, PastError> {
        let damaged = |why: String| PastError::Damaged { why, last_good: None };
        let file = match files.check_snapshot(part, Depth::Contents) {
            Ok(Some(file)) => file,
            Ok(None) => return Ok(None),
            Err(error) if error.is_damage() => return Err(damaged(error.to_string())),
            Err(error) => return Err(error.into()),
        };
        let read = Files::of_backup(self.archive.target(), [files]).read_snapshot(file, &**self.report);
        let mut loaded = read.map_err(|error| match error.damaged_file() {
            Some(_) => damaged(PastError::Store(error).to_string()),
            None => error.into(),
        })?;
        loaded.time = Some(WallMillis(part.first.time_ms));
        Ok(Some(loaded))
    }

    /// Takes a tree from the beginning of a part to `zxid`, or to the part's end if that is earlier. `damage` is how the
    /// log differs from the manifest.
    pub(crate) fn replay(
        &self,
        loaded: &mut Loaded,
        part: &Part,
        files: &PartFiles,
        damage: Option<&str>,
        zxid: Zxid,
    ) -> Result<(), PastError> {
        let end = zxid.min(part.last.zxid);
        let mut good = Mark {
            time_ms: loaded.time.map_or(part.first.time_ms, |time| time.0),
            ..part.first
        };
        let broken = |why: &str, good| PastError::Damaged {
            why: why.to_owned(),
            last_good: Some(good),
        };
        let mut log = Txns::after(&files.disk, &files.logs, good.zxid, &**self.report);
        while good.zxid < end {
            let record = match (log.as_mut().map_err(|error| error.clone()).and_then(Txns::next), damage) {
                (Ok(Some(record)), _) if record.header.zxid <= end => record,
                (Err(error), Some(_)) => return Err(broken(&PastError::Store(error).to_string(), good)),
                (Err(error), None) => return Err(error.into()),
                (Ok(_), Some(why)) => return Err(broken(why, good)),
                (Ok(_), None) if end.counter() == 0 => break,
                (Ok(_), None) => {
                    let why = format!("it has no transaction {end}; the one before is {}", good.zxid);
                    return Err(PastError::NotCovered(why));
                }
            };
            loaded.tree.apply(&record, &mut ());
            let verdict = loaded.tree.verify(&record);
            // Only a digest shows that no change of a node is missing at the end of an epoch. It leaves out sessions, but
            // a restore ends them all, so they are no reason to give up the later writes.
            let is_proven = match verdict {
                Verdict::Equal => true,
                Verdict::Incomparable => record.header.zxid == good.zxid.next(),
                Verdict::Different(_) => false,
            };
            if let Some(why) = damage.filter(|_| !is_proven) {
                return Err(broken(why, good));
            }
            loaded.tree.note_verdict(verdict);
            (loaded.time, loaded.txns) = (Some(record.header.time), loaded.txns + 1);
            good = Mark {
                zxid: record.header.zxid,
                time_ms: record.header.time.0,
                digest: loaded.tree.digest(),
            };
        }
        let differs = (good.zxid == part.last.zxid && good.digest != part.last.digest).then_some(good.zxid);
        loaded.doubt = loaded.tree.differs_since().or(differs).map(Doubt::Digest);
        Ok(())
    }
}

/// Joins the result of a replay with the `damage` of newer snapshots. `is_asked` says whether the replay has aimed at the
/// moment that the user wants, or at the end of an earlier span.
fn conclude(loaded: Result<Loaded, PastError>, is_asked: bool, mut damage: Vec<String>) -> Result<Loaded, PastError> {
    let last_good = match loaded {
        Ok(mut loaded) if is_asked => {
            loaded.warnings.extend(damage.into_iter().map(Warning::Replaced));
            loaded.warn_of_unfinished_restore();
            return Ok(loaded);
        }
        Ok(loaded) => Some(loaded.mark()),
        Err(PastError::Damaged { why, last_good }) => {
            damage.push(why);
            last_good
        }
        Err(error) => return Err(error),
    };
    Err(PastError::Damaged {
        why: damage.join("; "),
        last_good,
    })
}

/// Separates damage, which is returned as text, from failures to read.
pub(crate) fn damage_of<T>(checked: Result<T, ArchiveError>) -> Result<Option<String>, PastError> {
    match checked {
        Ok(_) => Ok(None),
        Err(error) if error.is_damage() => Ok(Some(error.to_string())),
        Err(error) => Err(error.into()),
    }
}

/// Returns the times that a part's transactions can have, by the backup's clock or by the leader's.
pub(super) fn times_of(parts: &[Part], index: usize) -> RangeInclusive<i64> {
    let part = &parts[index];
    let previous = index.checked_sub(1).filter(|_| part.continues);
    // At the beginning of a span, the manifest has no time by the leader's clock.
    let guess_ms = part
        .first
        .time_ms
        .min(part.last.time_ms)
        .saturating_sub(CLOCK_ERROR_MS_MAX);
    let after_ms = previous.map_or(guess_ms, |previous| parts[previous].last.time_ms);
    let ends = [part.first.time_ms, part.last.time_ms, part.until_ms];
    ends.into_iter().fold(after_ms, i64::min)..=ends.into_iter().fold(i64::MIN, i64::max)
}

/// Returns the part and the zxid of a time at which a part begins or ends.
fn listed_at(parts: &[Part], time: WallMillis) -> Option<(usize, Zxid)> {
    let at = |(index, part): (usize, &Part)| match time.0 {
        ms if ms == part.first.time_ms => Some((index, part.first.zxid)),
        ms if ms == part.until_ms => Some((index, part.last.zxid)),
        _ => None,
    };
    parts.iter().enumerate().rev().find_map(at)
}

/// Explains a moment that lies before the part with the index `next`, and in no part.
fn not_covered(parts: &[Part], next: usize) -> PastError {
    let reason = match (parts[..next].last(), parts.get(next)) {
        (Some(part), Some(next)) => format!("has a gap between zxid {} and {}", part.last.zxid, next.first.zxid),
        (Some(part), None) => format!("ends before it, at zxid {}", part.last.zxid),
        (None, Some(next)) => format!("begins after it, at zxid {}", next.first.zxid),
        (None, None) => "is empty".to_owned(),
    };
    PastError::NotCovered(format!(
        "the backup {reason}. `zebu backup list` shows what can be restored"
    ))
}
