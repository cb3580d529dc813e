//! Writes what the feed delivers to the target.
//!
//! The recorder keeps its own tree. So each transaction is compared with the leader's digest before it is stored, every
//! snapshot is exact, and later snapshots cost the ensemble nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use zebu_proto::Zxid;
use zebu_proto::txn::TxnRecord;
use zebu_tree::{Tree, Verdict};

use super::clock::{Clock, steady_ms};
use super::feed::{self, Event, Feed, Position};
use super::origin::{Comparison, Refusal};
use super::store::Store;
use super::{Save, SaveError, observer, origin, standalone, thinning};
use crate::archive::{ArchiveError, Mark, Origin, Part, SKEW_MS_MAX, Writer};
use crate::past::{EPOCH_STEP, Loaded, PastError, Reader, Reporter};

const STEP: Duration = Duration::from_millis(50);
const COMMIT_EVERY: Duration = Duration::from_secs(1);
/// How often the manifest says that nothing has changed. Stores charge for each request.
const IDLE_COMMIT_EVERY: Duration = Duration::from_secs(5);
const COMMIT_BYTES: usize = 8 << 20;
const EXPIRE_EVERY: Duration = Duration::from_secs(60);
/// How often the target is asked whether it still has the newest part.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// How long a single copy waits for a leader after the first attempt has failed.
const ELECTION_MAX: Duration = Duration::from_secs(10);
/// How long a stopping backup waits for the writes that were acknowledged before the signal.
const STOP_MAX: Duration = Duration::from_secs(3);
/// How often the same failure is logged.
const REPEAT_EVERY: Duration = Duration::from_secs(30);
/// How long a target may refuse to be read. After that, a gap is better than no backup.
const UNREADABLE_MAX: Duration = Duration::from_mins(5);
/// After this many trees in a row that differ from the leader's digests, the leader's digests are wrong.
const MISMATCHES_MAX: u32 = 2;

pub(super) struct Recorder<'s> {
    save: &'s Save,
    store: Store<'s>,
    writer: Writer,
    feed: Feed,
    /// Where the data comes from, without witnesses.
    origin: Origin,
    /// Whether `origin` is known to be that of the backup.
    is_recognized: bool,
    /// The state at the end of the newest part. `None` until the feed is known to continue that part.
    tree: Option<Tree>,
    /// Whether missed transactions are fetched. A single copy does that only in the target of a backup that follows.
    catches_up: bool,
    /// Whether the newest state has no transaction by which the feed could resume, so that it asks for a tree.
    lacks_position: bool,
    /// Whether the feed has caught up since it connected.
    is_live: bool,
    clock: Clock,
    /// The steady time until which the newest state is known to have been current.
    current_ms: i64,
    /// The steady time of this process's last snapshot.
    part_began_ms: Option<i64>,
    /// The last zxid in the target, and the time of that commit.
    committed: (Option<Zxid>, Instant),
    began: Instant,
    expired_at: Instant,
    checked_at: Instant,
    /// Parts that keep their snapshot, because they never expire, or because the files before it are damaged.
    spared: BTreeSet<String>,
    mismatches: u32,
    /// The last failure of the feed that was logged, and when.
    failure: Option<(String, Instant)>,
    first_failure: Option<Instant>,
}

impl<'s> Recorder<'s> {
    pub(super) fn new(save: &'s Save) -> Result<Self, SaveError> {
        let (clock, began_ms) = (Clock::new(), steady_ms());
        let mut store = Store {
            save,
            has_worked: false,
        };
        let mut writer =
            store.persist(|| Writer::open(&save.target, save.mandate(), keep_from(save, clock.date_ms(began_ms))))?;
        store.has_worked = writer.has_lease();
        *writer.is_followed() |= save.follows;
        let catches_up = *writer.is_followed();
        let spared = BTreeSet::from_iter(writer.spared().map(|part| part.name.clone()));
        if let Some((oldest, newest)) = spared.first().zip(spared.last()).filter(|_| save.follows) {
            let parts = spared.len();
            tracing::warn!(
                parts,
                oldest,
                newest,
                "single backups, and parts that an earlier release wrote, are kept; to let them expire too, give --keep"
            );
        }
        let last = writer.parts().last().map(|part| part.last);
        let snapshot = last.map(|Mark { zxid, digest, .. }| Position::Snapshot { zxid, digest });
        let position = writer.last_txn().map(Position::Txn).or(snapshot).filter(|_| catches_up);
        // An end in the future was written by a wrong clock.
        let ends = writer
            .parts()
            .last()
            .into_iter()
            .flat_map(|part| [part.until_ms, part.last.time_ms]);
        let end_ms = ends
            .map(|ms| clock.steady_of(ms))
            .find(|ms| *ms <= began_ms + SKEW_MS_MAX);
        let recorder = Self {
            save,
            store,
            lacks_position: writer.last_txn().is_none(),
            writer,
            feed: start_feed(save, position)?,
            origin: origin::of_config(&save.config),
            is_recognized: false,
            tree: None,
            catches_up,
            is_live: false,
            clock,
            current_ms: end_ms.map_or(began_ms, |ms| ms.min(began_ms)),
            part_began_ms: None,
            committed: (last.map(|last| last.zxid), Instant::now()),
            began: Instant::now(),
            expired_at: Instant::now(),
            checked_at: Instant::now(),
            spared,
            mismatches: 0,
            failure: None,
            first_failure: None,
        };
        recorder.publish();
        Ok(recorder)
    }

    pub(super) fn run(mut self) -> Result<Part, SaveError> {
        while !self.save.stop.load(Relaxed) && (self.save.follows || !self.is_live) {
            self.step()?;
        }
        if self.save.follows {
            let (stopped, stopped_ms) = (Instant::now(), steady_ms());
            let mut is_busy = true;
            while self.newest().is_some() && self.current_ms <= stopped_ms && (is_busy || stopped.elapsed() < STOP_MAX)
            {
                is_busy = self.step()? && stopped.elapsed() < 5 * STOP_MAX;
            }
            self.commit()?;
            self.replace_lost_part()?;
            if self.newest().is_some() && self.current_ms <= stopped_ms {
                return Err(SaveError::Behind);
            }
        } else if self.is_live
            && (self.writer.needs_part() || self.newest().is_some_and(|part| part.first != part.last))
        {
            self.commit()?;
            self.begin_part()?;
        }
        self.newest().cloned().ok_or(SaveError::Stopped)
    }

    fn newest(&self) -> Option<&Part> {
        self.writer.parts().last()
    }

    /// Handles the next event and what is due. Returns whether there was an event.
    fn step(&mut self) -> Result<bool, SaveError> {
        let event = self.feed.next(STEP);
        let had_event = event.is_some();
        self.clock.read();
        match event {
            Some(Event::Leader(ensemble)) => (self.origin.ensemble, self.is_recognized) = (ensemble, false),
            Some(Event::Servers(servers)) => self.origin.servers = servers,
            Some(Event::Tree(tree, time_ms)) => self.take_tree(*tree, time_ms)?,
            Some(Event::Txns(txns, received_ms)) if self.resume()? => self.take_txns(&txns, received_ms)?,
            Some(Event::Current(time_ms)) if self.resume()? => {
                self.is_live = true;
                self.confirm(time_ms);
                self.adopt_origin();
            }
            Some(Event::Failed(why)) => self.note_failure(why)?,
            Some(Event::Broken(why)) => {
                self.is_live = false;
                tracing::warn!("{why}");
            }
            Some(Event::Txns(..) | Event::Current(_)) | None => {}
        }
        let is_idle = self.committed.0 == self.newest().map(|part| part.last.zxid);
        if self.committed.1.elapsed() >= if is_idle { IDLE_COMMIT_EVERY } else { COMMIT_EVERY } {
            self.commit()?;
        } else if is_idle {
            self.publish();
        }
        if self.save.follows && (self.writer.has_missed_file() || self.checked_at.elapsed() >= CHECK_EVERY) {
            self.replace_lost_part()?;
        }
        if self.tree.is_some() && self.expired_at.elapsed() >= expire_every(self.save) {
            self.expire();
            self.thin_out();
        }
        Ok(had_event)
    }

    /// Begins a new part if files of the newest one have vanished, because further logs could not be restored.
    fn replace_lost_part(&mut self) -> Result<(), SaveError> {
        if self.tree.is_none() {
            return Ok(());
        }
        self.checked_at = Instant::now();
        let Err(error) = self.writer.check_newest_part() else {
            return Ok(());
        };
        self.save.metrics.store_errors.fetch_add(1, Relaxed);
        if !error.is_damage() {
            tracing::warn!(%error, "the newest part of the backup cannot be checked");
            return Ok(());
        }
        tracing::error!(%error, "the target has lost files; storing a new snapshot. Find out what removes them; `zebu backup list` shows what is left");
        self.commit()?;
        self.begin_part()
    }

    /// Records that the newest state was current at a steady time.
    fn confirm(&mut self, time_ms: i64) {
        self.current_ms = self.current_ms.max(time_ms);
        self.writer.confirm(self.clock.date_ms(self.current_ms));
    }

    fn note_failure(&mut self, why: String) -> Result<(), SaveError> {
        self.is_live = false;
        let is_over = self.first_failure.get_or_insert_with(Instant::now).elapsed() >= ELECTION_MAX;
        if !self.save.follows && (is_over || !self.save.config.is_distributed()) {
            return Err(SaveError::Source(why));
        }
        if self
            .failure
            .as_ref()
            .is_none_or(|(last, at)| *last != why || at.elapsed() >= REPEAT_EVERY)
        {
            tracing::warn!("{why}");
            self.failure = Some((why, Instant::now()));
        }
        Ok(())
    }

    /// Prepares for transactions that continue the backup. Returns `false` if the feed had to start over instead.
    fn resume(&mut self) -> Result<bool, SaveError> {
        if let Some(comparison) = self.comparison().filter(|_| !self.is_recognized) {
            comparison
                .check_continuation()
                .map_err(|refusal| self.refused(refusal))?;
        }
        self.is_recognized = true;
        self.load_newest()?;
        if self.tree.is_none() {
            self.start_over()?;
        }
        Ok(self.tree.is_some())
    }

    /// Loads the tree from the target after a restart, unless the target is damaged.
    fn load_newest(&mut self) -> Result<(), SaveError> {
        let Some(zxid) = self.newest().filter(|_| self.tree.is_none()).map(|part| part.last.zxid) else {
            return Ok(());
        };
        match self.load(self.writer.parts().len() - 1, zxid)? {
            Ok(loaded) => {
                tracing::info!(%zxid, "continuing the backup");
                self.tree = Some(loaded.tree);
            }
            Err(error) => {
                tracing::error!(%error, "the newest part of the backup cannot be continued; reading the whole tree")
            }
        }
        Ok(())
    }

    /// Loads a tree from the target. The inner error says why that is impossible.
    fn load(&self, index: usize, zxid: Zxid) -> Result<Result<Loaded, String>, ArchiveError> {
        let (archive, began) = (self.writer.archive(), Instant::now());
        let report: Reporter = Arc::new(|_| ());
        let may_pass =
            |error: &ArchiveError| error.is_transient() || self.save.follows && began.elapsed() < UNREADABLE_MAX;
        self.store
            .persist(|| match Reader::new(&archive, &report).load_part(index, zxid) {
                Err(PastError::Archive(error)) if may_pass(&error) => Err(error),
                Err(error) => Ok(Err(error.to_string())),
                Ok(Loaded { doubt: Some(doubt), .. }) => Ok(Err(doubt.to_string())),
                Ok(loaded) => Ok(Ok(loaded)),
            })
    }

    /// Returns `None` if the target is empty.
    fn comparison(&self) -> Option<Comparison<'_>> {
        Some(Comparison {
            stored: self.writer.origin(),
            last: self.newest()?.last,
            now: &self.origin,
            has_moved: self.save.has_moved,
        })
    }

    fn refused(&self, refusal: Refusal) -> SaveError {
        let target = self.save.target.clone();
        match refusal {
            Refusal::Place(place) => SaveError::OtherPlace { target, place },
            Refusal::Data(why) | Refusal::Stranger(why, _) => SaveError::OtherEnsemble { target, why },
        }
    }

    /// Checks that a tree comes from the servers of the backup.
    fn recognize(&mut self, tree: &Tree) -> Result<(), SaveError> {
        if let Some(Err(refusal)) = self.comparison().map(|comparison| comparison.check_tree(tree)) {
            let Refusal::Stranger(_, node) = refusal else {
                return Err(self.refused(refusal));
            };
            let index = self.writer.parts().partition_point(|part| part.last.zxid < node.czxid);
            let then = self.load(index, node.czxid)?;
            if !then.is_ok_and(|then| origin::has_witness(&then.tree, node)) {
                return Err(self.refused(refusal));
            }
        }
        self.is_recognized = true;
        Ok(())
    }

    /// Notes where the data comes from, once that is known to be the ensemble of the backup.
    fn adopt_origin(&mut self) {
        let stored = self.writer.origin_mut();
        *stored = Origin {
            // The ensemble keeps its identity under a Java leader.
            ensemble: self.origin.ensemble.or(stored.ensemble),
            witnesses: std::mem::take(&mut stored.witnesses),
            ..self.origin.clone()
        };
    }

    fn start_over(&mut self) -> Result<(), SaveError> {
        self.tree = None;
        self.restart_feed(None)
    }

    fn restart_feed(&mut self, position: Option<Position>) -> Result<(), SaveError> {
        (self.lacks_position, self.is_live) = (false, false);
        self.feed = start_feed(self.save, position)?;
        Ok(())
    }

    fn take_tree(&mut self, tree: Tree, time_ms: i64) -> Result<(), SaveError> {
        self.commit()?;
        self.recognize(&tree)?;
        if tree.differs_since().is_some() && self.distrusts(tree.last_zxid()) {
            return self.start_over();
        }
        let (zxid, last) = (
            tree.last_zxid(),
            self.newest().map(|part| part.last).filter(|_| self.catches_up),
        );
        // A new leader names its tree after its epoch, even if nothing has changed.
        let is_renamed = zxid.counter() == 0 && self.save.config.is_distributed();
        if last.is_some_and(|last| is_renamed && last.zxid < zxid && last.digest == tree.digest()) {
            self.load_newest()?;
        }
        let is_same = |own: &Tree| (own.last_zxid() == zxid || is_renamed) && origin::is_same_state(own, &tree);
        let is_same = self.tree.as_ref().is_some_and(is_same);
        // No log leads across a restore.
        let is_behind = |last: &Mark| last.zxid < zxid && zxid.epoch().0 - last.zxid.epoch().0 < EPOCH_STEP;
        if let Some(last) = last.filter(|last| !is_same && self.lacks_position && is_behind(last)) {
            self.adopt_origin();
            return self.restart_feed(Some(Position::After(last.zxid)));
        }
        self.lacks_position = true;
        // A single copy is complete with its tree.
        self.is_live = !self.save.follows;
        if is_same {
            self.adopt_origin();
            self.confirm(time_ms);
            return Ok(());
        }
        (self.tree, self.current_ms) = (Some(tree), time_ms);
        self.begin_part()
    }

    fn take_txns(&mut self, txns: &[Vec<u8>], received_ms: i64) -> Result<(), SaveError> {
        let is_old = self.part_began_ms <= Some(before(self.current_ms, self.save.snapshot_every));
        if self.writer.needs_part() || is_old && self.newest().is_some_and(|part| part.last.zxid > part.first.zxid) {
            self.commit()?;
            self.begin_part()?;
        }
        self.lacks_position = false;
        for txn in txns {
            let tree = self
                .tree
                .as_mut()
                .expect("a feed begins with a tree, or continues a part");
            let after = tree.last_zxid();
            let record = TxnRecord::decode(txn)
                .ok()
                .filter(|record| zebu_zab::follows(after, record.header.zxid));
            let Some(record) = record else {
                self.commit()?;
                return Err(SaveError::Source(format!(
                    "the server's transaction after {after} is invalid, or needs a newer zebu"
                )));
            };
            tree.apply(&record, &mut ());
            let mark = Mark {
                zxid: record.header.zxid,
                time_ms: record.header.time.0,
                digest: tree.digest(),
            };
            match tree.verify(&record) {
                Verdict::Different(_) if self.distrusts(mark.zxid) => {
                    self.commit()?;
                    return self.start_over();
                }
                Verdict::Equal => self.mismatches = 0,
                Verdict::Different(_) | Verdict::Incomparable => {}
            }
            self.writer.append(txn, feed::identify(after, txn), mark);
            let ahead_ms = self.is_live.then(|| self.clock.compare(mark.time_ms, received_ms));
            if let Some(ahead_ms) = ahead_ms.flatten() {
                self.writer.note_leap(ahead_ms);
            }
            self.confirm(self.clock.steady_of(mark.time_ms).min(received_ms));
            self.save.metrics.txns.fetch_add(1, Relaxed);
            if self.writer.unstored_bytes() >= COMMIT_BYTES {
                self.commit()?;
            }
        }
        Ok(())
    }

    /// Counts a difference from the leader's digest. Returns whether to read the whole tree again.
    fn distrusts(&mut self, zxid: Zxid) -> bool {
        self.save.metrics.digest_mismatches.fetch_add(1, Relaxed);
        if self.mismatches < MISMATCHES_MAX {
            tracing::warn!(%zxid, "the tree differs from the server's digest; reading the whole tree again");
        } else if self.mismatches == MISMATCHES_MAX {
            tracing::error!(%zxid, "the server's digests do not match its own tree; saving the data as it is");
        }
        self.mismatches = self.mismatches.saturating_add(1);
        self.mismatches <= MISMATCHES_MAX
    }

    fn begin_part(&mut self) -> Result<(), SaveError> {
        // Make room first, in case the target is full.
        self.expire();
        let (metrics, after) = (&self.save.metrics, self.committed.0);
        let tree = self.tree.as_ref().expect("the caller has a tree");
        let (zxid, nodes, date_ms) = (tree.last_zxid(), tree.node_count(), self.clock.date_ms(self.current_ms));
        let progress = |bytes| _ = metrics.tree_bytes_written.fetch_add(bytes, Relaxed);
        self.write(|writer, tree| writer.begin_part(tree, date_ms, &progress))?;
        self.part_began_ms = Some(self.current_ms);
        self.adopt_origin();
        self.commit()?;
        metrics.snapshots.fetch_add(1, Relaxed);
        tracing::info!(%zxid, nodes, "stored a snapshot");
        if let Some(after) = after.filter(|_| self.catches_up && self.newest().is_some_and(|part| !part.continues)) {
            metrics.gaps.fetch_add(1, Relaxed);
            tracing::warn!(%after, before = %zxid, "the backup has a gap: the server sent its tree instead of these transactions");
        }
        self.expire();
        self.thin_out();
        Ok(())
    }

    fn commit(&mut self) -> Result<(), SaveError> {
        // Without a tree, the target may belong to another ensemble.
        let Some(tree) = &self.tree else { return Ok(()) };
        self.writer.origin_mut().witnesses = origin::witnesses(tree);
        self.write(|writer, _| writer.commit())?;
        self.store.has_worked = true;
        self.committed = (self.newest().map(|part| part.last.zxid), Instant::now());
        self.publish();
        Ok(())
    }

    /// Carries out a write. If it fails, the target may be full, and everything that has expired by now is removed.
    fn write(
        &mut self,
        write: impl Fn(&mut Writer, &mut Tree) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        let (writer, tree) = (&mut self.writer, self.tree.as_mut().expect("the caller has a tree"));
        self.store.persist(|| {
            write(writer, tree).or_else(|error| {
                match writer.expire(keep_from(self.save, self.clock.earliest_date_ms(steady_ms()))) {
                    Ok(true) => write(writer, tree),
                    Ok(false) | Err(_) => Err(error),
                }
            })
        })
    }

    fn expire(&mut self) {
        self.expired_at = Instant::now();
        // A machine may start with a wrong clock. Give it time to be set, before it makes the whole backup look old.
        let is_early = self.save.follows && self.began.elapsed() < expire_every(self.save);
        // Count from the end of the backup, so that it does not shrink while the servers are down.
        let end_ms = self.newest().map_or(0, |part| part.until_ms);
        let end_ms = end_ms.min(self.clock.earliest_date_ms(steady_ms()));
        let keep_ms = if is_early {
            i64::MIN
        } else {
            keep_from(self.save, end_ms)
        };
        if let Err(error) = self.writer.expire(keep_ms) {
            // Saving new data matters more, and a bucket may forbid deletions on purpose.
            self.save.metrics.store_errors.fetch_add(1, Relaxed);
            tracing::warn!(%error, "old parts of the backup cannot be removed");
        }
    }

    /// Removes one old snapshot at most, because transactions wait meanwhile.
    fn thin_out(&mut self) {
        let archive = self.writer.archive();
        let Some(leading) =
            thinning::next(archive.parts(), self.save.retention(), &self.spared).filter(|_| self.save.follows)
        else {
            return;
        };
        let index = leading.end;
        if let Err(error) = thinning::check(&archive, leading).and_then(|()| self.writer.thin_out(index)) {
            let name = &archive.parts()[index].name;
            self.spared.extend(error.is_damage().then(|| name.clone()));
            self.save.metrics.store_errors.fetch_add(1, Relaxed);
            tracing::warn!(%error, part = name, "an old snapshot is not removed");
        }
    }

    /// Updates the gauges. All transactions must be committed.
    fn publish(&self) {
        let (metrics, Some(part)) = (&self.save.metrics, self.newest()) else {
            return;
        };
        metrics.until_ms.store(self.current_ms, Relaxed);
        metrics.last_zxid.store(part.last.zxid.0, Relaxed);
        metrics.stored_bytes.store(
            self.writer.parts().iter().map(Part::bytes).fold(0, u64::saturating_add),
            Relaxed,
        );
    }
}

fn expire_every(save: &Save) -> Duration {
    save.retention()
        .map_or(EXPIRE_EVERY, |keep| keep.clamp(COMMIT_EVERY, EXPIRE_EVERY))
}

/// Returns the oldest time that must stay restorable in a backup that ends at `end_ms`.
fn keep_from(save: &Save, end_ms: i64) -> i64 {
    save.retention().map_or(i64::MIN, |keep| before(end_ms, keep))
}

fn before(time_ms: i64, duration: Duration) -> i64 {
    time_ms.saturating_sub(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX))
}

fn start_feed(save: &Save, position: Option<Position>) -> Result<Feed, SaveError> {
    let (config, metrics) = (save.config.clone(), save.metrics.clone());
    Ok(match config.is_distributed() {
        true => Feed::start(
            position,
            metrics,
            observer::connector(&config, save.read_config.clone())?,
        ),
        false => {
            let mut whereabouts = standalone::Whereabouts::of(&config);
            Feed::start(position, metrics, move |outlet| {
                let Err(ended) = standalone::follow(&config, &mut whereabouts, outlet);
                ended
            })
        }
    })
}
