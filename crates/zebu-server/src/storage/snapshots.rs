//! Keeps the schedule of snapshots, and writes them on a separate thread. [`DiskState::wants_snapshot`] decides how far
//! the schedule is followed.
//!
//! A finished snapshot must not contain transactions that are missing from the log. In an ensemble, however, the tree
//! can be ahead of this server's log, because the other servers can commit transactions on their own. Waiting for the
//! log to catch up could take forever on a slow disk under load. Instead, a snapshot starts right away, but its file
//! gets its final name only once the snapshot's last transaction is in the log.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use fastrand::Rng;
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;
use zebu_node::{DiskState, Shortage, SinceSnapshot};
use zebu_proto::Zxid;
use zebu_proto::txn::TxnDigest;
use zebu_store::{LogRolls, Sections, SnapshotDigest, SnapshotFile, Store, StoreError};
use zebu_tree::Tree;
use zebu_tree::snapshot::Capture;

use crate::base::activity::{self, Activity};
use crate::base::exit::{ExitCode, Fatal};
use crate::state::shared::Shared;
use crate::state::snapshot_requests::{Asker, Request};
use crate::state::thread::guarded;

const LOG_TARGET: &str = "zebu_server::snapshots";

/// How many bytes of node data are encoded each time the tree is locked. Encoding this much takes a few hundred
/// microseconds.
const PIECE_BYTES: usize = 128 << 10;

/// Per-node overhead in a snapshot, in bytes: the path and data lengths, the ACL id and the metadata.
const NODE_BYTES: u64 = 76;

/// How long the fresh snapshot of a large tree lets returning clients go first, in milliseconds. Members draw different
/// times.
const FRESH_DELAY_MS: std::ops::Range<u64> = 500..2000;
/// How long a stopping server waits for its fresh snapshot. With Java, a server that has served has written it.
const FRESH_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two attempts to replace harmed files.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// One snapshot may wait behind another, even if the thread has not taken up the first yet.
const PENDING_MAX: usize = 2;

/// Why a snapshot is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// The schedule or an operator asks for it.
    Routine,
    /// See [`zebu_node::FreshSnapshot`].
    Fresh { delay: Duration },
    /// The files lack the tree: the server is new, or they were harmed. A stop does not end this snapshot.
    Vital,
}

/// Decides when the next snapshot is due. A separate thread writes it.
pub(crate) struct Snapshots {
    captures: Option<SyncSender<Taken>>,
    work: Arc<Work>,
    thread: Option<JoinHandle<()>>,
    random: Rng,
    snap_count: u64,
    size_limit: Option<u64>,
    due_at: Due,
    /// Whether the log already says that the snapshot that is due has no room.
    is_lack_logged: bool,
    pub(crate) rolls: LogRolls,
    /// The zxid of the last durable transaction in the log, as last reported through [`Snapshots::logged`].
    logged: Zxid,
}

/// A point-in-time view of the tree to write as a snapshot, and the tree's generation number. The generation number
/// changes whenever the whole tree is replaced.
struct Taken {
    capture: Capture,
    generation: u64,
    /// See [`tree_bytes`].
    tree_bytes: u64,
    /// Receives the result if a client requested this snapshot. `None` for an automatic snapshot.
    asker: Option<Asker>,
    purpose: Purpose,
}

impl Taken {
    fn of(tree: &mut Tree, generation: u64, purpose: Purpose) -> Self {
        Self {
            capture: tree.begin_capture(),
            generation,
            tree_bytes: tree_bytes(tree),
            asker: None,
            purpose,
        }
    }
}

/// How long to wait for a requested snapshot to start. A timeout is needed because a server cannot always take a
/// snapshot: it may be receiving the leader's tree, have lost its data, or be an observer without a transaction log.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Requests a snapshot of the current tree. Returns the snapshot file once it is complete and durable.
///
/// # Errors
/// Fails if the disk is faulty or full, if two other snapshots are still being written, or if the server stops or
/// starts looking for a leader in the meantime. The error is a message for the operator.
pub(crate) async fn request_snapshot(shared: &Arc<Shared>) -> Result<SnapshotFile, String> {
    let (asker, answer) = oneshot::channel();
    let (begun, has_begun) = oneshot::channel();
    shared.storage.snapshot_requests.add(Request { asker, begun });
    // Wake the node thread, which may be idle.
    shared.queue.wake();
    match tokio::time::timeout(REQUEST_TIMEOUT, has_begun).await {
        Ok(Ok(())) => {}
        Ok(Err(_)) => return Err("two other snapshots are still being written, or the server is stopping".to_owned()),
        Err(_late) => return Err("the transaction log of this server is not complete".to_owned()),
    }
    answer
        .await
        .unwrap_or_else(|_| Err("the server is stopping".to_owned()))
}

/// How often a snapshot checks for server shutdown while it waits for its transactions to be logged.
const STOP_INTERVAL: Duration = Duration::from_millis(100);

/// How often the short waits around a fresh snapshot check whether they are over.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// State that the snapshot thread shares with [`Snapshots`].
#[derive(Default)]
struct Work {
    /// Whether a snapshot is abandoned when room runs out. A server cannot start without its first snapshot.
    may_give_way: bool,
    /// Number of snapshots that have begun and not ended.
    pending: AtomicUsize,
    /// Number of transactions that the start has replayed, until a snapshot has them. They count toward the next one.
    /// Otherwise, a server that restarts often and has no room for fresh snapshots would replay more at each start.
    replayed: AtomicU64,
    /// Locked while a snapshot is being written.
    writing: Mutex<()>,
    /// Whether to abandon the snapshot in progress.
    is_abandoned: AtomicBool,
    /// The zxid of the last durable transaction in the log, or 0 if unknown.
    logged: Mutex<Zxid>,
    /// Notified when `logged` or `is_abandoned` changes.
    changed: Condvar,
}

impl Work {
    fn set_logged(&self, last: Zxid) {
        *self.logged.lock() = last;
        self.changed.notify_all();
    }

    fn abandon(&self) {
        if !self.is_abandoned.swap(true, Ordering::AcqRel) {
            // Take the lock briefly to avoid a lost wakeup. The snapshot thread holds this lock from checking
            // `is_abandoned` until it starts waiting, so the notification cannot fall between those two steps.
            drop(self.logged.lock());
            self.changed.notify_all();
        }
    }

    fn is_over(&self, shared: &Shared, purpose: Purpose) -> bool {
        shared.is_stopping() && purpose == Purpose::Routine || self.is_abandoned.load(Ordering::Acquire)
    }

    /// Waits for `delay`, unless the snapshot is abandoned or the server stops. The tree keeps what is deleted or
    /// overwritten meanwhile, so a lack of memory ends the wait too.
    fn pause(&self, shared: &Shared, delay: Duration) {
        let end = Instant::now() + delay;
        while Instant::now() < end && !self.is_over(shared, Purpose::Routine) && !shared.memory.is_critical() {
            // `changed` would wake this thread for every batch of the log.
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until the transaction `last` is durable in the log.
    fn wait_for_log(&self, shared: &Shared, last: Zxid, purpose: Purpose) -> Result<(), Unfinished> {
        let mut logged = self.logged.lock();
        while !self.is_over(shared, purpose) {
            if *logged >= last {
                return Ok(());
            }
            // The log may be waiting for the room that this snapshot takes.
            if shared.storage.disk_room.room().disk == Shortage::Exhausted {
                return Err(Unfinished::DiskFull);
            }
            if shared.has_node_ended() {
                break;
            }
            self.changed.wait_for(&mut logged, STOP_INTERVAL);
        }
        Err(Unfinished::over(shared))
    }
}

/// Why a snapshot was not written.
#[derive(Debug, thiserror::Error)]
enum Unfinished {
    #[error("the server is stopping")]
    Stopping,
    #[error("the tree is being replaced")]
    TreeReplaced,
    #[error("the disk is nearly full")]
    DiskFull,
    #[error("memory is nearly full")]
    MemoryFull,
    #[error(transparent)]
    Failed(#[from] StoreError),
}

impl Unfinished {
    /// The reason for [`Work::is_over`].
    fn over(shared: &Shared) -> Self {
        match shared.is_stopping() || shared.has_node_ended() {
            true => Self::Stopping,
            false => Self::TreeReplaced,
        }
    }
}

/// Thresholds for the next snapshot. They are partly random, so that the servers of an ensemble do not all write their
/// snapshots at the same time.
#[derive(Default)]
struct Due {
    /// A snapshot is scheduled when the total number of transactions exceeds this value. Each snapshot resets the value
    /// to the current total plus 50 to 100% of `snapCount`.
    txns: u64,
    /// Like `txns`, but for the total number of bytes logged. Each snapshot resets the value to the current total plus
    /// 50 to 100% of `snapSizeLimitInKb`.
    log_bytes: u64,
    /// The totals of transactions and logged bytes at the last snapshot.
    since: [u64; 2],
    /// See [`SinceSnapshot::postponed_percent`]. 0 after startup, when the log may already be long.
    postponed_percent: u64,
}

/// Estimates the tree's snapshot size, in bytes.
pub(crate) fn tree_bytes(tree: &Tree) -> u64 {
    tree.data_bytes() + NODE_BYTES * tree.node_count() as u64
}

impl Snapshots {
    /// Starts the snapshot thread.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn start(shared: &Arc<Shared>) -> std::io::Result<Self> {
        let (captures, received) = sync_channel(PENDING_MAX);
        let work = Arc::new(Work {
            may_give_way: true,
            ..Work::default()
        });
        let thread = {
            let (shared, work) = (shared.clone(), work.clone());
            guarded(&shared.clone(), "zebu-snapshots", move || {
                run(&shared, &work, &received)
            })?
        };
        let storage = &shared.config.storage;
        let mut snapshots = Self {
            captures: Some(captures),
            work,
            thread: Some(thread),
            random: Rng::with_seed(shared.replica.read().tree().settings().hash_seed),
            snap_count: u64::from(storage.snap_count).max(2),
            size_limit: storage.snap_size_limit_bytes.map(std::num::NonZeroU64::get),
            due_at: Due::default(),
            is_lack_logged: false,
            rolls: LogRolls::default(),
            logged: Zxid::ZERO,
        };
        snapshots.draw(0, 0);
        let replayed = shared.stats.startup.txns.read().total;
        snapshots.work.replayed.store(replayed, Ordering::Relaxed);
        snapshots.due_at.postponed_percent = 0;
        Ok(snapshots)
    }

    fn draw(&mut self, txns: u64, log_bytes: u64) {
        let mut half_to_all = |limit: u64| limit / 2 + self.random.u64(..(limit / 2).max(1));
        self.due_at = Due {
            txns: txns + half_to_all(self.snap_count),
            log_bytes: self.size_limit.map_or(u64::MAX, |limit| log_bytes + half_to_all(limit)),
            since: [txns, log_bytes],
            postponed_percent: self.random.u64(75..125),
        };
        self.is_lack_logged = false;
        self.work.replayed.store(0, Ordering::Relaxed);
    }

    /// Returns whether a snapshot is due. `txns` and `log_bytes` are the count and total size of all transactions since
    /// startup.
    pub(crate) fn is_due(&self, txns: u64, log_bytes: u64, disks: &DiskState) -> bool {
        let replayed = self.work.replayed.load(Ordering::Relaxed);
        let since = SinceSnapshot {
            log_bytes: log_bytes.saturating_sub(self.due_at.since[1]),
            is_scheduled: txns + replayed > self.due_at.txns || log_bytes > self.due_at.log_bytes,
            postponed_percent: self.due_at.postponed_percent,
        };
        self.has_news(txns) && self.is_idle() && disks.wants_snapshot(since)
    }

    /// Returns whether a transaction has been applied since the last snapshot began.
    pub(crate) const fn has_news(&self, txns: u64) -> bool {
        txns > self.due_at.since[0]
    }

    /// Returns whether no snapshot is being written.
    pub(crate) fn is_idle(&self) -> bool {
        self.work.pending.load(Ordering::Acquire) == 0
    }

    /// Tells the snapshot thread the zxid of the last durable transaction in the log.
    pub(crate) fn logged(&mut self, last: Zxid) {
        if std::mem::replace(&mut self.logged, last) != last {
            self.work.set_logged(last);
        }
    }

    /// Abandons all unfinished snapshots without waiting for the snapshot thread. Called when the tree contains
    /// transactions that will never reach the log.
    pub(crate) fn give_up(&self) {
        self.work.abandon();
    }

    /// Abandons all unfinished snapshots, and waits for the snapshot thread to stop writing. Called when transactions
    /// in those snapshots may be rolled back.
    pub(crate) fn abandon(&self) {
        self.work.abandon();
        drop(self.work.writing.lock());
    }

    /// Allows snapshots again after [`Snapshots::abandon`]. Called when the tree has been replaced.
    pub(crate) fn restart(&mut self, txns: u64, log_bytes: u64) {
        // The log may have become shorter.
        self.logged(Zxid::ZERO);
        self.work.is_abandoned.store(false, Ordering::Release);
        self.rolls = LogRolls::default();
        self.draw(txns, log_bytes);
    }

    /// Reports that a snapshot of this size does not fit. A requested snapshot fails, and a scheduled one stays due.
    pub(crate) fn wait_for_room(&mut self, bytes: u64, request: Option<Request>) {
        if !std::mem::replace(&mut self.is_lack_logged, true) {
            tracing::warn!(target: LOG_TARGET, bytes, "a snapshot is due, but the disk has no room for it");
        }
        if let Some(Request { asker, begun }) = request {
            // Ignore errors here: the client that requested the snapshot may no longer be waiting.
            let _ = begun.send(());
            let _ = asker.send(Err("the disk has no room for a snapshot".to_owned()));
        }
    }

    /// Starts a snapshot of `tree`, either for `request` or because a snapshot is due. Returns `false` and starts
    /// nothing if one snapshot is being written and another is already queued.
    pub(crate) fn begin(
        &mut self,
        tree: &mut Tree,
        generation: u64,
        [txns, log_bytes]: [u64; 2],
        request: Option<Request>,
    ) -> bool {
        self.draw(txns, log_bytes);
        let (asker, begun) = request.map(|request| (request.asker, request.begun)).unzip();
        let taken = Taken {
            asker,
            ..Taken::of(tree, generation, Purpose::Routine)
        };
        let last = taken.capture.zxid();
        if !self.send(taken) {
            return false;
        }
        self.rolls.add_snapshot(last);
        if let Some(begun) = begun {
            let _ = begun.send(());
        }
        true
    }

    /// Starts the snapshot that follows a start or an election. As in Java, the log does not roll over, which would delay
    /// the first writes after a failover. So the schedule goes on too.
    pub(crate) fn begin_fresh(&mut self, tree: &mut Tree, generation: u64, disks: &DiskState) {
        let delay = match disks.has_large_tree() {
            true => Duration::from_millis(self.random.u64(FRESH_DELAY_MS)),
            false => Duration::ZERO,
        };
        self.send(Taken::of(tree, generation, Purpose::Fresh { delay }));
    }

    /// Starts a snapshot that replaces harmed files. The guard has closed the log already.
    pub(crate) fn begin_vital(&self, tree: &mut Tree, generation: u64) {
        self.send(Taken::of(tree, generation, Purpose::Vital));
    }

    fn send(&self, taken: Taken) -> bool {
        let is_sent = self.work.pending.fetch_add(1, Ordering::AcqRel) < PENDING_MAX
            && self
                .captures
                .as_ref()
                .is_some_and(|captures| captures.try_send(taken).is_ok());
        if !is_sent {
            self.work.pending.fetch_sub(1, Ordering::AcqRel);
        }
        is_sent
    }

    /// Waits for the snapshot thread to exit.
    pub(crate) fn stop(&mut self, shared: &Shared) {
        self.captures = None;
        let end = Instant::now() + FRESH_STOP_TIMEOUT;
        while !self.is_idle() && !shared.has_failed() && Instant::now() < end {
            std::thread::sleep(POLL_INTERVAL);
        }
        self.work.abandon();
        if let Some(thread) = self.thread.take() {
            // Ignore a panic in the thread: it has already stopped the server with an error.
            let _ = thread.join();
        }
    }
}

fn run(shared: &Shared, work: &Work, captures: &Receiver<Taken>) {
    while let Ok(mut taken) = captures.recv() {
        let (asker, purpose) = (taken.asker.take(), taken.purpose);
        let mut written = Ok(None);
        if is_worthwhile(shared, &taken) {
            let is_exchange = matches!(purpose, Purpose::Fresh { .. }) && !affords_one_more(shared);
            shared.storage.disk_room.promise_to_snapshot();
            written = write_capture(shared, work, taken);
            if let (true, Ok(Some(file))) = (is_exchange, &written) {
                remove_in_exchange(&shared.storage.store, file);
            }
            shared.storage.disk_room.snapshot_ended();
        }
        if purpose == Purpose::Vital && written.is_err() {
            work.pause(shared, RETRY_DELAY);
        }
        work.pending.fetch_sub(1, Ordering::AcqRel);
        // The next snapshot may have become due meanwhile.
        shared.queue.wake();
        if let Some(asker) = asker {
            // A failed on-demand snapshot need not stop the server: the log still holds every transaction the
            // snapshot would have contained.
            let written = written.map_err(|error| error.to_string());
            let abandoned = || "the server is stopping or looking for a leader, or has run out of room".to_owned();
            let _ = asker.send(written.and_then(|file| file.ok_or_else(abandoned)));
        } else if let Err(error) = written {
            if is_survived(shared, purpose, &error) {
                tracing::warn!(target: LOG_TARGET, %error, "a snapshot could not be written; the server continues");
                continue;
            }
            let message = format!("a snapshot cannot be written: {error}");
            shared.fail(Fatal {
                code: ExitCode::Snapshot,
                message,
            });
            return;
        }
    }
}

/// Returns `false` for a snapshot that would only repeat the last one.
fn is_worthwhile(shared: &Shared, taken: &Taken) -> bool {
    match taken.purpose {
        Purpose::Routine => true,
        Purpose::Vital => shared.storage.files.guard.needs_snapshot(),
        Purpose::Fresh { .. } => !shared.storage.store.has_snapshot(taken.capture.zxid()).unwrap_or(false),
    }
}

fn affords_one_more(shared: &Shared) -> bool {
    let stored = shared.storage.store.snapshots().unwrap_or_default();
    // A file takes whole blocks.
    let stored_bytes = stored.iter().map(|file| file.len.next_multiple_of(4096)).sum();
    shared.storage.disk_room.state().affords_fresh_snapshot(stored_bytes)
}

/// Removes one snapshot for the `fresh` one, so that a loop of restarts does not fill the disk. Skipping the fresh one
/// instead would let a job that keeps the newest logs delete needed ones. Its predecessor stays as a fallback, and so do
/// the oldest, which are from before the loop.
fn remove_in_exchange(store: &Store, fresh: &SnapshotFile) {
    let mut older = store.snapshots().unwrap_or_default();
    older.retain(|file| file.zxid < fresh.zxid && !file.is_copy());
    let [_fallback, spare, _oldest, ..] = &older[..] else {
        return;
    };
    let file = spare.path.display();
    match std::fs::remove_file(&spare.path) {
        Ok(()) => {
            tracing::warn!(target: LOG_TARGET, %file, "the snapshot after this start or election replaces an older one: the disk has too little room; run zebu purge, or enlarge the volume")
        }
        Err(error) => tracing::warn!(target: LOG_TARGET, %file, %error, "an older snapshot cannot be removed"),
    }
}

/// Returns whether several logs have begun since the newest snapshot, as in a loop of crashes. A job that keeps the newest
/// files would soon delete a needed one.
fn is_overdue(store: &Store) -> bool {
    let newest = store.snapshots().iter().flatten().map(|file| file.zxid).max();
    store
        .logs()
        .iter()
        .flatten()
        .filter(|log| Some(log.first) > newest)
        .count()
        > 1
}

/// Returns whether the server goes on after this failure of a snapshot. It must while its files are harmed or are being
/// deleted, because the tree may be the only copy.
fn is_survived(shared: &Shared, purpose: Purpose, error: &StoreError) -> bool {
    let StoreError::Io { source, .. } = error else {
        return false;
    };
    match source.kind() {
        ErrorKind::NotFound => true,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge if purpose != Purpose::Routine => {
            true
        }
        _ => shared.storage.files.problem().is_some(),
    }
}

/// Writes a point-in-time view of the tree to a snapshot file, then frees the old node versions that the tree kept for
/// that view. Returns `None` if the snapshot was abandoned.
fn write_capture(shared: &Shared, work: &Work, taken: Taken) -> Result<Option<SnapshotFile>, StoreError> {
    let _working = activity::during(Activity::WriteSnapshot);
    let writing = work.writing.lock();
    if let Purpose::Fresh { delay } = taken.purpose
        && !is_overdue(&shared.storage.store)
    {
        work.pause(shared, delay);
    }
    let started = Instant::now();
    let nodes = taken.capture.nodes();
    let written = write(shared, work, &taken);
    drop(writing);
    drop(taken);
    let file = match written {
        Ok(file) => file,
        Err(Unfinished::Failed(error)) => return Err(error),
        Err(reason) => {
            tracing::info!(target: LOG_TARGET, %reason, "snapshot abandoned");
            return Ok(None);
        }
    };
    let elapsed_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    work.replayed.store(0, Ordering::Relaxed);
    shared.stats.snapshot_ms.add(elapsed_ms, 1);
    tracing::info!(
        target: LOG_TARGET,
        file = %file.path.display(),
        nodes,
        bytes = file.len,
        elapsed_ms,
        "snapshot written"
    );
    Ok(Some(file))
}

/// Writes the snapshot file. A stopping server does not wait for a large snapshot.
fn write(shared: &Shared, work: &Work, taken: &Taken) -> Result<SnapshotFile, Unfinished> {
    let Taken {
        capture, generation, ..
    } = taken;
    let (disks, memory) = (&shared.storage.disk_room, &shared.memory);
    if work.may_give_way && !disks.continues_snapshot(0, 0) {
        return Err(Unfinished::DiskFull);
    }
    // The tree keeps the old data of the nodes that change during a snapshot. If memory was short before, abandoning
    // the snapshot would not help.
    let is_overfull = || memory.is_overfull();
    let had_memory = !is_overfull();
    let mut counted = 0;
    let mut writer = shared.storage.store.snapshot_writer(capture.zxid())?;
    let mut piece = Vec::with_capacity(PIECE_BYTES * 2);
    capture.encode_head(&mut piece);
    loop {
        if work.is_over(shared, taken.purpose) {
            return Err(Unfinished::over(shared));
        }
        let more = writer.file_bytes() - std::mem::replace(&mut counted, writer.file_bytes());
        if work.may_give_way && !disks.continues_snapshot(more, piece.len() as u64) {
            let expected = disks.state().snapshot_bytes;
            disks.learn_snapshot_size(taken.tree_bytes, expected.max(counted + counted / 4));
            return Err(Unfinished::DiskFull);
        }
        if work.may_give_way && had_memory && more > 0 && is_overfull() {
            return Err(Unfinished::MemoryFull);
        }
        writer.write(&piece)?;
        piece.clear();
        // Lock the tree for only one chunk at a time, so that writers do not wait long.
        let is_done = {
            let replica = shared.replica.read();
            if shared.replica.tree_generation() != *generation {
                return Err(Unfinished::TreeReplaced);
            }
            replica.tree().read_capture(capture, &mut piece, PIECE_BYTES)
        };
        if is_done {
            writer.write(&piece)?;
            break;
        }
    }
    work.wait_for_log(shared, capture.zxid(), taken.purpose)?;
    let file = writer.finish(sections(shared, capture.zxid(), capture.digest()))?;
    disks.learn_snapshot_size(taken.tree_bytes, file.len);
    Ok(file)
}

/// Returns the optional fields at the end of a snapshot file: the tree digest and the last zxid. `digest` is the tree
/// digest at `zxid`.
pub(crate) fn sections(shared: &Shared, zxid: Zxid, digest: u64) -> Sections {
    let storage = &shared.config.storage;
    Sections {
        digest: storage.digest.then_some(SnapshotDigest {
            zxid,
            version: TxnDigest::VERSION,
            digest,
        }),
        last_zxid: storage.serialize_last_processed_zxid.then_some(zxid),
    }
}

/// Writes a snapshot on the calling thread, before the first transaction is applied or after the last one.
///
/// # Errors
/// If the disk fails.
pub(crate) fn write_here(shared: &Shared) -> Result<(), StoreError> {
    let generation = shared.replica.tree_generation();
    let taken = Taken::of(shared.replica.write().tree_mut(), generation, Purpose::Vital);
    // There is no need to wait for the log: nothing is being written to it.
    let work = Work::default();
    work.set_logged(taken.capture.zxid());
    write_capture(shared, &work, taken).map(drop)
}

#[cfg(test)]
mod tests {
    use zebu_testkit::client::Session;

    use super::*;
    use crate::testing::end_of;
    use crate::{Config, Server};

    /// A new log file must begin right after the snapshot's last transaction, even if the log is lagging. For example,
    /// a follower with a slow disk has applied transaction 100 but logged only up to 97. If it starts a snapshot now,
    /// the new log file must begin with 101. The store relies on this rule to detect a missing log file.
    #[test]
    fn new_log_file_begins_after_the_end_of_the_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let mut snapshots = Snapshots::start(&server.shared).unwrap();
        let last = {
            let mut replica = server.shared.replica.write();
            assert!(snapshots.begin(replica.tree_mut(), 0, [0, 0], None));
            replica.tree().last_zxid()
        };
        assert!(
            !snapshots.rolls.take_due(last),
            "the snapshot contains this transaction"
        );
        assert!(snapshots.rolls.take_due(last.next()));
        assert!(!snapshots.rolls.take_due(last.next().next()), "only once");
        snapshots.stop(&server.shared);
    }

    #[test]
    fn stopping_server_does_not_wait_for_a_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let _session = Session::new(server.client_address(), 30_000);
        let shared = &server.shared;
        // The server replaces a marker while it stops.
        let files = || {
            let entries = std::fs::read_dir(dir.path().join("version-2")).unwrap();
            let names = entries.map(|entry| entry.unwrap().file_name());
            names.filter(|name| name != "zebu.origin").count()
        };
        let taken = Taken::of(shared.replica.write().tree_mut(), 0, Purpose::Routine);
        let before = files();
        server.request_stop();
        assert!(write_capture(shared, &Work::default(), taken).unwrap().is_none());
        assert_eq!(files(), before);
    }

    /// In an ensemble, a server with a slow disk can apply a transaction before logging it. A snapshot must not be
    /// completed until all of its transactions are logged.
    #[test]
    fn snapshot_is_completed_when_the_log_has_its_last_transaction() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let _session = Session::new(server.client_address(), 30_000);
        let shared = &server.shared;
        for is_logged in [false, true] {
            let work = Work::default();
            let taken = Taken::of(shared.replica.write().tree_mut(), 0, Purpose::Routine);
            let last = taken.capture.zxid();
            assert!(last > Zxid::ZERO);
            let written = std::thread::scope(|scope| {
                let writing = scope.spawn(|| write_capture(shared, &work, taken));
                // Spin until the snapshot thread blocks. It cannot finish until the snapshot's last transaction is in
                // the log.
                while work.changed.notify_all() == 0 {
                    assert!(!writing.is_finished(), "the log lacks a transaction of the snapshot");
                    std::thread::yield_now();
                }
                match is_logged {
                    true => work.set_logged(last),
                    false => work.abandon(),
                }
                writing.join().unwrap().unwrap()
            });
            assert_eq!(written.map(|file| file.zxid), is_logged.then_some(last));
        }
    }

    #[test]
    fn panic_of_the_snapshot_thread_ends_the_server() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let mut snapshots = Snapshots::start(&server.shared).unwrap();
        // Start a snapshot of a tree that does not belong to the server. This makes the snapshot thread panic.
        let mut other = Tree::new(server.shared.replica.read().tree().settings().clone());
        snapshots.begin(&mut other, 0, [0, 0], None);
        snapshots.stop(&server.shared);
        assert_eq!(end_of(server).unwrap_err().code, ExitCode::UnexpectedError);
    }
}
