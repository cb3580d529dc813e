//! Writes what the feed delivers to the target.
//!
//! The recorder keeps its own tree. So each transaction is compared with the leader's digest before it is stored, every
//! snapshot is exact, and later snapshots cost the ensemble nothing.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use zebu_proto::Zxid;
use zebu_proto::txn::TxnRecord;
use zebu_tree::{Tree, Verdict};

use super::feed::{self, Event, Feed, Position};
use super::{Save, SaveError, now_ms, observer, origin, standalone};
use crate::archive::{Archive, ArchiveError, Mark, Origin, Part, Writer};
use crate::verify::{self, VerifyError};

const STEP: Duration = Duration::from_millis(50);
const COMMIT_EVERY: Duration = Duration::from_secs(1);
/// How often the manifest says that nothing has changed. Stores charge for each request.
const IDLE_COMMIT_EVERY: Duration = Duration::from_secs(5);
const COMMIT_BYTES: usize = 8 << 20;
const EXPIRE_EVERY: Duration = Duration::from_secs(60);
/// How long a single copy waits for a leader after the first attempt has failed.
const ELECTION_MAX: Duration = Duration::from_secs(10);
/// How long a stopping backup waits for the writes that were acknowledged before the signal.
const STOP_MAX: Duration = Duration::from_secs(3);
/// How often the same failure is logged.
const REPEAT_EVERY: Duration = Duration::from_secs(30);
/// After this many trees in a row that differ from the leader's digests, the leader's digests are wrong.
const MISMATCHES_MAX: u32 = 2;

pub(super) struct Recorder<'s> {
    save: &'s Save,
    store: Store<'s>,
    writer: Writer,
    feed: Feed,
    /// Where the data comes from, without witnesses.
    origin: Origin,
    /// The state at the end of the newest part. `None` until the feed is known to continue that part.
    tree: Option<Tree>,
    /// The last zxid in the target, and the time of that commit.
    committed: (Option<Zxid>, Instant),
    expired_at: Instant,
    mismatches: u32,
    /// The last failure of the feed that was logged, and when.
    failure: Option<(String, Instant)>,
    first_failure: Option<Instant>,
}

impl<'s> Recorder<'s> {
    pub(super) fn new(save: &'s Save) -> Result<Self, SaveError> {
        save.metrics.until_ms.store(now_ms(), Relaxed);
        let store = Store {
            save,
            has_worked: false,
        };
        let writer = store.persist(|| Writer::open(&save.target))?;
        let last = writer.parts().last().map(|part| part.last);
        let snapshot = last.map(|Mark { zxid, digest, .. }| Position::Snapshot { zxid, digest });
        let position = writer
            .last_txn()
            .map(Position::Txn)
            .or(snapshot)
            .filter(|_| save.follows);
        let data_dir = save
            .config
            .data_dir
            .canonicalize()
            .ok()
            .filter(|_| !save.config.is_distributed());
        let recorder = Self {
            save,
            store,
            writer,
            feed: start_feed(save, position)?,
            origin: Origin {
                data_dir: data_dir.map(|dir| dir.display().to_string()),
                ..Origin::default()
            },
            tree: None,
            committed: (last.map(|last| last.zxid), Instant::now()),
            expired_at: Instant::now(),
            mismatches: 0,
            failure: None,
            first_failure: None,
        };
        recorder.publish();
        Ok(recorder)
    }

    pub(super) fn run(mut self) -> Result<Part, SaveError> {
        while !self.save.stop.load(Relaxed) && (self.save.follows || self.tree.is_none()) {
            self.step()?;
        }
        if self.save.follows {
            let (stopped, stopped_ms) = (Instant::now(), now_ms());
            let mut is_busy = true;
            while self.newest().is_some_and(|part| part.until_ms <= stopped_ms)
                && (is_busy || stopped.elapsed() < STOP_MAX)
            {
                is_busy = self.step()? && stopped.elapsed() < 5 * STOP_MAX;
            }
            self.commit()?;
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
        match event {
            Some(Event::Servers(servers)) => self.origin.servers = servers,
            Some(Event::Tree(tree, time_ms)) => self.take_tree(*tree, time_ms)?,
            Some(Event::Txns(txns)) if self.resume()? => self.take_txns(&txns)?,
            Some(Event::Current(time_ms)) if self.resume()? => {
                self.writer.confirm(time_ms);
                self.adopt_origin();
            }
            Some(Event::Failed(why)) => self.note_failure(why)?,
            Some(Event::Txns(_) | Event::Current(_)) | None => {}
        }
        let is_idle = self.committed.0 == self.newest().map(|part| part.last.zxid);
        if self.committed.1.elapsed() >= if is_idle { IDLE_COMMIT_EVERY } else { COMMIT_EVERY } {
            self.commit()?;
        } else if is_idle {
            self.publish();
        }
        if self.tree.is_some()
            && self.expired_at.elapsed()
                >= self
                    .save
                    .keep
                    .map_or(EXPIRE_EVERY, |keep| keep.clamp(COMMIT_EVERY, EXPIRE_EVERY))
        {
            self.expire();
        }
        Ok(had_event)
    }

    fn note_failure(&mut self, why: String) -> Result<(), SaveError> {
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

    /// Loads the tree from the target after a restart. Returns `false` if the feed had to start over instead.
    fn resume(&mut self) -> Result<bool, SaveError> {
        let Some(part) = self.newest().filter(|_| self.tree.is_none()) else {
            return Ok(true);
        };
        let loaded = self.store.persist(
            || match verify::part(&Archive::open(&self.save.target)?, part, |_| ()) {
                Err(VerifyError::Archive(error)) if error.is_transient() => Err(error),
                loaded => Ok(loaded),
            },
        )?;
        match loaded {
            Ok((tree, _)) => {
                tracing::info!(zxid = %tree.last_zxid(), "continuing the backup");
                self.tree = Some(tree);
            }
            Err(error) => {
                tracing::error!(%error, "the newest part of the backup cannot be continued; reading the whole tree");
                self.start_over()?;
            }
        }
        Ok(self.tree.is_some())
    }

    /// Notes where the data comes from, once that is known to be the ensemble of the backup.
    fn adopt_origin(&mut self) {
        let stored = self.writer.origin();
        stored.servers.clone_from(&self.origin.servers);
        stored.data_dir.clone_from(&self.origin.data_dir);
    }

    fn start_over(&mut self) -> Result<(), SaveError> {
        self.tree = None;
        self.feed = start_feed(self.save, None)?;
        Ok(())
    }

    fn take_tree(&mut self, tree: Tree, time_ms: i64) -> Result<(), SaveError> {
        self.commit()?;
        if let Some(last) = self.newest().map(|part| part.last) {
            let checked = origin::check(self.writer.origin(), last, &self.origin, &tree);
            checked.map_err(|why| SaveError::OtherEnsemble {
                target: self.save.target.clone(),
                why,
            })?;
        }
        if tree.differs_since().is_some() && self.distrusts(tree.last_zxid()) {
            return self.start_over();
        }
        // A new leader names its tree after its epoch, even if nothing has changed.
        let is_same = |own: &Tree| {
            (own.last_zxid() == tree.last_zxid()
                || tree.last_zxid().counter() == 0 && self.save.config.is_distributed())
                && own.digest() == tree.digest()
                && own.sessions().eq(tree.sessions())
        };
        if self.tree.as_ref().is_some_and(is_same) {
            return Ok(());
        }
        self.tree = Some(tree);
        self.begin_part(time_ms)
    }

    fn take_txns(&mut self, txns: &[Vec<u8>]) -> Result<(), SaveError> {
        if let Some(part) = self.newest()
            && (self.writer.needs_part()
                || part.last.zxid > part.first.zxid
                    && part.first.time_ms <= before(part.until_ms, self.save.snapshot_every))
        {
            let time_ms = part.until_ms;
            self.commit()?;
            self.begin_part(time_ms)?;
        }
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

    fn begin_part(&mut self, time_ms: i64) -> Result<(), SaveError> {
        // Make room first, in case the target is full.
        self.expire();
        let (metrics, after) = (&self.save.metrics, self.committed.0);
        let tree = self.tree.as_mut().expect("the caller has a tree");
        let (zxid, nodes) = (tree.last_zxid(), tree.node_count());
        let progress = |bytes| _ = metrics.tree_bytes_written.fetch_add(bytes, Relaxed);
        self.store
            .persist(|| self.writer.begin_part(tree, time_ms, &progress))?;
        self.adopt_origin();
        self.commit()?;
        metrics.snapshots.fetch_add(1, Relaxed);
        tracing::info!(%zxid, nodes, "stored a snapshot");
        if let Some(after) = after.filter(|_| self.save.follows && self.newest().is_some_and(|part| !part.continues)) {
            metrics.gaps.fetch_add(1, Relaxed);
            tracing::warn!(%after, before = %zxid, "the backup has a gap: the server sent its tree instead of these transactions");
        }
        self.expire();
        Ok(())
    }

    fn commit(&mut self) -> Result<(), SaveError> {
        // Without a tree, the target may belong to another ensemble.
        let Some(tree) = &self.tree else { return Ok(()) };
        self.writer.origin().witnesses = origin::witnesses(tree);
        self.store.persist(|| self.writer.commit())?;
        self.store.has_worked = true;
        self.committed = (self.newest().map(|part| part.last.zxid), Instant::now());
        self.publish();
        Ok(())
    }

    fn expire(&mut self) {
        self.expired_at = Instant::now();
        // Count from the end of the backup, so that it does not shrink while the servers are down.
        let end_ms = self.newest().map_or(0, |part| part.until_ms).min(now_ms());
        if let Err(error) = self
            .writer
            .expire(self.save.keep.map_or(i64::MIN, |keep| before(end_ms, keep)))
        {
            // Saving new data matters more, and a bucket may forbid deletions on purpose.
            self.save.metrics.store_errors.fetch_add(1, Relaxed);
            tracing::warn!(%error, "old parts of the backup cannot be removed");
        }
    }

    /// Updates the gauges. All transactions must be committed.
    fn publish(&self) {
        let (metrics, Some(part)) = (&self.save.metrics, self.newest()) else {
            return;
        };
        metrics.until_ms.store(part.until_ms, Relaxed);
        metrics.last_zxid.store(part.last.zxid.0, Relaxed);
        metrics.stored_bytes.store(
            self.writer.parts().iter().map(Part::bytes).fold(0, u64::saturating_add),
            Relaxed,
        );
    }
}

fn before(time_ms: i64, duration: Duration) -> i64 {
    time_ms.saturating_sub(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX))
}

fn start_feed(save: &Save, position: Option<Position>) -> Result<Feed, SaveError> {
    let (config, metrics) = (save.config.clone(), save.metrics.clone());
    Ok(match config.is_distributed() {
        true => Feed::start(position, metrics, observer::connector(&config)?),
        false => Feed::start(position, metrics, move |outlet| {
            let Err(ended) = standalone::follow(&config, outlet);
            ended
        }),
    })
}

/// Decides which failures of the target a backup waits out.
struct Store<'s> {
    save: &'s Save,
    /// Whether a commit has succeeded. Before that, a refusal is a mistake in the settings.
    has_worked: bool,
}

impl Store<'_> {
    fn persist<T>(&self, mut attempt: impl FnMut() -> Result<T, ArchiveError>) -> Result<T, ArchiveError> {
        let mut pause = COMMIT_EVERY;
        loop {
            let error = match attempt() {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            self.save.metrics.store_errors.fetch_add(1, Relaxed);
            let is_curable = matches!(
                error,
                ArchiveError::Io { .. } | ArchiveError::Store { .. } | ArchiveError::Settings(_)
            );
            if !self.save.follows
                || self.save.stop.load(Relaxed)
                || !(error.is_transient() || is_curable && self.has_worked)
            {
                return Err(error);
            }
            tracing::error!("{error}; trying again");
            let since = Instant::now();
            while since.elapsed() < pause && !self.save.stop.load(Relaxed) {
                std::thread::sleep(STEP);
            }
            if !error.is_transient() {
                pause = (2 * pause).min(REPEAT_EVERY);
            }
        }
    }
}
