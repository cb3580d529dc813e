//! Replaces a running server's tree with the tree from a snapshot.
//!
//! All changes are ordinary transactions: they are logged, are replicated to all servers, and trigger watches. A
//! separate thread receives the snapshot ([`received`]), compares it with the current tree in batches
//! ([`zebu_tree::Restoration`]), and sends the changes to the node thread ([`steps`]). Client writes are blocked in the
//! meantime.
//!
//! If a restore is interrupted, its changes are only partly applied. The next attempt applies the rest.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::mpsc;
use zebu_node::RestoreStep;
use zebu_proto::Zxid;
use zebu_proto::txn::Txn;
use zebu_tree::{Difference, Restoration};

use crate::events::{NodeEvent, RestoreRequest};
use crate::shared::Shared;

mod received;
mod steps;

pub(crate) use self::received::remove_leftover;
pub(crate) use self::steps::RestoreSteps;

/// A restore sends its changes to the node thread in batches, and pauses while more than this many batches are
/// unfinished. A batch is full at `STEP_CHANGES` changes, which take the node thread a few milliseconds.
const STEPS_AHEAD: usize = 4;
const STEP_CHANGES: usize = 256;
/// A batch of changes is full once it contains this many bytes of node data. Batches are kept small because a leader
/// disconnects any follower that has too much data queued for it.
const STEP_BYTES: usize = 1 << 20;
/// Maximum number of attempts to make the tree match the snapshot. A retry is needed only if nodes expired during the
/// previous attempt.
const ATTEMPTS_MAX: usize = 5;
/// How often a waiting thread checks whether the server is stopping.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The result of a successful restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Restored {
    /// The last transaction in the tree.
    pub(crate) last_zxid: Zxid,
    pub(crate) created: usize,
    pub(crate) changed: usize,
    pub(crate) deleted: usize,
    /// Number of ephemeral nodes in the snapshot.
    pub(crate) left_out: usize,
}

impl Restored {
    pub(crate) const fn has_changes(&self) -> bool {
        self.created + self.changed + self.deleted > 0
    }
}

/// Why a snapshot was not restored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    /// The snapshot is damaged, or contains nodes that a server cannot store.
    #[error("This snapshot cannot be restored, and nothing has changed: {0}")]
    Unusable(String),
    #[error("The snapshot was not received completely, and nothing has changed")]
    Incomplete,
    /// The disk has no room for the snapshot or for the changes.
    #[error("The disk has no room for {0}, and nothing has changed")]
    NoRoom(&'static str),
    /// Restoring the snapshot would change the tree. Only the leader can do that, and this server is not the leader.
    #[error("Only the leader restores snapshots, and nothing has changed; send this request to the leader")]
    NotLeading,
    #[error(
        "The restore was interrupted: {0}. Some changes may have been made; send the same request again to complete them"
    )]
    Interrupted(&'static str),
    #[error("The snapshot cannot be stored temporarily, and nothing has changed: {0}")]
    Disk(String),
}

/// Receives a snapshot and restores the tree from it. The snapshot arrives piece by piece on the channel, followed by
/// `None`.
///
/// # Errors
/// If the snapshot is not restored completely.
pub(crate) fn restore(shared: &Shared, portions: mpsc::Receiver<Option<Bytes>>) -> Result<Restored, RestoreError> {
    let wanted = received::receive(shared, portions)?;
    let restoration = Restoration::new(wanted).map_err(|unfit| RestoreError::Unusable(unfit.to_string()))?;
    let mut work = Work {
        shared,
        restored: Restored {
            left_out: restoration.left_out(),
            ..Restored::default()
        },
        restoration,
        in_flight: VecDeque::new(),
    };
    if work.submit(RestoreStep::Begin).and_then(|()| work.finish()).is_err() {
        work.compare_only()?;
    } else {
        let replaced = work.replace();
        work.in_flight.clear();
        // Unblock client writes. An error can be ignored: it means that the server's role has changed, which unblocks
        // the writes anyway.
        let _ = work.submit(RestoreStep::End).and_then(|()| work.finish());
        replaced?;
    }
    Ok(Restored {
        last_zxid: shared.replica.read().tree().last_zxid(),
        ..work.restored
    })
}

/// A restore in progress.
struct Work<'a> {
    shared: &'a Shared,
    restoration: Restoration,
    restored: Restored,
    /// One completion signal for each batch of changes that the node thread has not finished yet, oldest first.
    in_flight: VecDeque<Receiver<()>>,
}

impl Work<'_> {
    /// Modifies the tree until it matches the snapshot.
    fn replace(&mut self) -> Result<(), RestoreError> {
        let began = Instant::now();
        for attempt in 0..ATTEMPTS_MAX {
            let difference = self.compare()?;
            if difference.is_empty() {
                if attempt > 0 {
                    let elapsed_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
                    tracing::info!(elapsed_ms, "the snapshot is restored");
                }
                return Ok(());
            }
            let Difference {
                created,
                changed,
                deleted,
                log_bytes,
            } = difference;
            if attempt == 0 {
                if !self.shared.disk_room.log_fits(log_bytes) {
                    return Err(RestoreError::NoRoom("the changes"));
                }
                let left_out = self.restored.left_out;
                tracing::info!(
                    created,
                    changed,
                    deleted,
                    left_out,
                    "restoring a snapshot; clients cannot write"
                );
            }
            self.restored.created += created;
            self.restored.changed += changed;
            self.restored.deleted += deleted;
            self.change()?;
        }
        Err(RestoreError::Interrupted("nodes expire as fast as they are created"))
    }

    /// Changes the tree to match the snapshot, based on the latest comparison of the two. Deletions are applied first.
    fn change(&mut self) -> Result<(), RestoreError> {
        loop {
            let changes = self.restoration.next_deletions(self.shared.replica.read().tree());
            if changes.is_empty() {
                break;
            }
            self.submit(RestoreStep::Change(vec![changes]))?;
        }
        self.finish()?;
        loop {
            let (mut step, mut count, mut bytes) = (Vec::new(), 0, 0);
            while count < STEP_CHANGES
                && bytes < STEP_BYTES
                && let changes = self.restoration.next_changes()
                && !changes.is_empty()
            {
                count += changes.len();
                bytes += changes.iter().map(data_bytes).sum::<usize>();
                step.push(changes);
            }
            if step.is_empty() {
                break;
            }
            self.submit(RestoreStep::Change(step))?;
        }
        self.finish()
    }

    /// Checks whether the tree already matches the snapshot. Used when this server is not the leader and so cannot
    /// modify the tree.
    fn compare_only(&mut self) -> Result<(), RestoreError> {
        // The comparison is valid only if the tree did not change in the meantime.
        for _ in 0..ATTEMPTS_MAX {
            let last_zxid = || self.shared.replica.read().tree().last_zxid();
            let before = last_zxid();
            if !self.compare()?.is_empty() {
                break;
            }
            if self.shared.replica.read().tree().last_zxid() == before {
                return Ok(());
            }
        }
        Err(RestoreError::NotLeading)
    }

    fn compare(&mut self) -> Result<Difference, RestoreError> {
        self.restoration.begin();
        let applied = &self.shared.replica;
        let mut generation = None;
        loop {
            self.check_service()?;
            let replica = applied.read();
            if *generation.get_or_insert(applied.tree_generation()) != applied.tree_generation() {
                return Err(INTERRUPTED);
            }
            if self.restoration.compare(replica.tree()) {
                break;
            }
        }
        Ok(self.restoration.difference())
    }

    /// Sends one step of the restore, such as a batch of changes, to the node thread. Blocks while too many earlier
    /// steps are unfinished.
    fn submit(&mut self, step: RestoreStep) -> Result<(), RestoreError> {
        let (done, is_done) = sync_channel(1);
        self.in_flight.push_back(is_done);
        let request = RestoreRequest { step, done };
        self.shared.queue.push(NodeEvent::Restore(request));
        while self.in_flight.len() > STEPS_AHEAD {
            self.wait_for_oldest()?;
        }
        Ok(())
    }

    /// Waits until the node thread has applied all the changes that this restore has submitted.
    fn finish(&mut self) -> Result<(), RestoreError> {
        while !self.in_flight.is_empty() {
            self.wait_for_oldest()?;
        }
        Ok(())
    }

    fn wait_for_oldest(&mut self) -> Result<(), RestoreError> {
        let Some(step) = self.in_flight.pop_front() else {
            return Ok(());
        };
        loop {
            match step.recv_timeout(STOP_CHECK_INTERVAL) {
                Ok(()) => return Ok(()),
                Err(RecvTimeoutError::Timeout) => self.check_service()?,
                Err(RecvTimeoutError::Disconnected) if self.shared.disk_room.is_low() => {
                    return Err(RestoreError::Interrupted("the disk is nearly full"));
                }
                Err(RecvTimeoutError::Disconnected) => return Err(INTERRUPTED),
            }
        }
    }

    fn check_service(&self) -> Result<(), RestoreError> {
        match self.shared.is_stopping() {
            true => Err(RestoreError::Interrupted("the server is stopping")),
            false => Ok(()),
        }
    }
}

const INTERRUPTED: RestoreError = RestoreError::Interrupted("this server no longer leads");

/// Returns the length of the data that a change writes.
fn data_bytes(change: &Txn) -> usize {
    match change {
        Txn::Create(create) => create.data.len(),
        Txn::SetData { data, .. } => data.len(),
        _ => 0,
    }
}
