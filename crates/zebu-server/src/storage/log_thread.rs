//! Writes transactions to the log and flushes them, while the node thread does other work.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zebu_node::LogBatch;
use zebu_store::{LogWriter, StoreError};

use crate::base::activity::{self, Activity};
use crate::base::exit::{ExitCode, Fatal};
use crate::state::events::NodeEvent;
use crate::state::shared::Shared;
use crate::state::thread::guarded;
use crate::telemetry::stats::Collected;

const LOG_TARGET: &str = "zebu_server::log_thread";

/// How often a batch that does not fit checks the disk again.
const ROOM_INTERVAL: Duration = Duration::from_millis(20);

struct Writer {
    /// The writer of the current log file; `None` while log files are being truncated or replaced.
    log: Option<LogWriter>,
    /// Whether the next batch begins a new file.
    is_roll_due: bool,
}

/// Lets another thread close the current log file, between two batches.
pub(crate) struct LogCloser(Arc<Mutex<Writer>>);

impl LogCloser {
    pub(crate) fn close(&self) {
        if let Some(log) = &mut self.0.lock().log {
            // The writer repeats an error at the next batch, which ends the server.
            let _ = log.roll();
        }
    }
}

/// When a flush ended, and how long it took.
pub(crate) struct FlushTime {
    pub(crate) ended: Instant,
    pub(crate) elapsed: Duration,
}

/// The transaction log. Either the node thread or the log thread writes to it, never both at the same time.
pub(crate) struct Log {
    writer: Arc<Mutex<Writer>>,
    batches: Option<Sender<LogBatch>>,
    thread: Option<JoinHandle<()>>,
    shared: Arc<Shared>,
}

impl Log {
    /// Starts the log thread.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn start(shared: &Arc<Shared>, writer: LogWriter) -> std::io::Result<Self> {
        let writer = Arc::new(Mutex::new(Writer {
            log: Some(writer),
            is_roll_due: false,
        }));
        let (batches, received) = channel();
        let thread = {
            let (shared, writer) = (shared.clone(), writer.clone());
            guarded(&shared.clone(), "zebu-log", move || run(&shared, &writer, &received))?
        };
        Ok(Self {
            writer,
            batches: Some(batches),
            thread: Some(thread),
            shared: shared.clone(),
        })
    }

    /// Writes and flushes a batch on the calling thread. Returns `None` on failure; the server then stops.
    pub(crate) fn flush_here(&self, batch: &LogBatch) -> Option<FlushTime> {
        flush(&self.shared, &self.writer, batch)
    }

    /// Passes a batch to the log thread, which reports [`NodeEvent::Logged`] when the batch is on disk.
    pub(crate) fn hand_over(&self, batch: LogBatch) {
        if let Some(batches) = &self.batches {
            // Ignore an error here. It means that the log thread has failed, so the server is stopping and acknowledges
            // no more requests.
            let _ = batches.send(batch);
        }
    }

    /// Makes the next batch go into a new file. Closing the old one can wait for the disk, so it is left to the thread
    /// that writes the batch. Must not be called while a batch is being written.
    pub(crate) fn roll(&self) {
        self.writer.lock().is_roll_due = true;
    }

    /// Closes the current log file and switches to `writer`. Must not be called while a batch of transactions is being
    /// written. If `writer` is `None`, nothing may be logged until a new writer is set.
    pub(crate) fn replace(&self, writer: Option<LogWriter>) {
        let files = &self.shared.storage.files;
        if writer.is_some() {
            files.resume();
        } else {
            // The files may be loaded next. If they are harmed, the markers must show what they lack.
            files.check(&self.shared.config, || self.closer().close());
            files.guard.suspend();
        }
        self.writer.lock().log = writer;
    }

    pub(crate) fn closer(&self) -> LogCloser {
        LogCloser(self.writer.clone())
    }

    /// Returns the total size of all transactions flushed so far, in bytes. This never waits for the disk.
    pub(crate) fn bytes(&self) -> u64 {
        self.shared.storage.log_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether the log thread has exited, and so will report no further batch as durable.
    pub(crate) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits for the log thread to exit.
    pub(crate) fn stop(&mut self) {
        self.batches = None;
        if let Some(thread) = self.thread.take() {
            // Ignore a panic in the thread: it has already stopped the server with an error.
            let _ = thread.join();
        }
    }
}

fn run(shared: &Shared, writer: &Mutex<Writer>, batches: &Receiver<LogBatch>) {
    while let Ok(batch) = batches.recv() {
        if !wait_for_room(shared, &batch) || flush(shared, writer, &batch).is_none() {
            return;
        }
        shared.queue.push_or_handle(batch.len(), NodeEvent::Logged(batch));
    }
}

/// Waits until the disk has room for a batch, because a failed write would end the server. Returns `false` if the server
/// stops meanwhile. Dropping the batch is then as safe as a crash: this server has acknowledged none of it.
fn wait_for_room(shared: &Shared, batch: &LogBatch) -> bool {
    let mut waiting = None;
    while !shared.storage.disk_room.takes_batch(batch.disk_bytes()) {
        if shared.is_stopping() {
            return false;
        }
        waiting.get_or_insert_with(|| activity::during(Activity::WriteLog));
        std::thread::sleep(ROOM_INTERVAL);
    }
    true
}

fn flush(shared: &Shared, writer: &Mutex<Writer>, batch: &LogBatch) -> Option<FlushTime> {
    let mut held = writer.lock();
    let is_roll_due = std::mem::take(&mut held.is_roll_due);
    let writer = held
        .log
        .as_mut()
        .expect("no batch is written while log files are replaced");
    let _writing = activity::during(Activity::WriteLog);
    let started = Instant::now();
    let (log, writes) = (&shared.stats.log, &shared.stats.writes);
    let mut sizes = Collected::default();
    let rolled = if is_roll_due { writer.roll() } else { Ok(()) };
    let written = rolled
        .and_then(|()| {
            batch.records().try_for_each(|(zxid, bytes)| {
                sizes.add_txn(writes, bytes);
                writer.append(zxid, bytes)
            })
        })
        .and_then(|()| writer.flush());
    shared.note_log_position(writer.position());
    drop(held);
    let ended = Instant::now();
    let elapsed = ended - started;
    match written {
        Ok(()) => {
            shared
                .storage
                .log_bytes
                .fetch_add(batch.byte_len() as u64, Ordering::Relaxed);
            shared.storage.disk_room.logged(batch.disk_bytes());
            sizes.report(writes);
            let elapsed_us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
            log.flush_us.add(elapsed_us, 1);
            shared.clients.turns.synced(batch.byte_len(), elapsed_us);
            log.txns.add(batch.len() as u64, 1);
            let threshold = u128::from(shared.config.storage.fsync_warning_threshold_ms);
            // A pause of the whole process is not the disk's fault.
            let paused_ms = || {
                let pause = shared.notice_pause(shared.clock.mono_at(ended));
                pause.map_or(0, |pause| {
                    pause.end.since(pause.start.max(shared.clock.mono_at(started)))
                })
            };
            if elapsed.as_millis() > threshold && elapsed.as_millis() > threshold + u128::from(paused_ms()) {
                log.slow_flushes.add(1);
                let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
                tracing::warn!(
                    target: LOG_TARGET,
                    elapsed_ms,
                    txns = batch.len(),
                    "slow write to the transaction log; writes are waiting for the disk"
                );
            }
            Some(FlushTime { ended, elapsed })
        }
        Err(error) => {
            fail(shared, &error);
            None
        }
    }
}

fn fail(shared: &Shared, error: &StoreError) {
    let message =
        format!("cannot write the transaction log: {error}; the server acknowledges no further writes and stops");
    shared.fail(Fatal {
        code: ExitCode::TxnLog,
        message,
    });
}

#[cfg(test)]
mod tests {
    use zebu_node::{Node, Now};
    use zebu_proto::{Millis, WallMillis, Zxid};
    use zebu_testkit::client::Session;

    use super::*;
    use crate::connection::conn::ConnHandle;
    use crate::testing::end_of;
    use crate::{Config, Server};

    /// Returns a log batch with one transaction, which is generated by making the server's only session expire.
    fn batch(shared: &Shared) -> LogBatch {
        let replica = shared.replica.read();
        let now = |mono| Now {
            mono: Millis(mono),
            wall: WallMillis(0),
        };
        let mut node = Node::<ConnHandle>::new(crate::server::node_config(&shared.config), &replica, now(0));
        assert_eq!(node.tick(&replica, now(u64::MAX / 2)).len(), 1);
        node.take_log(LogBatch::default())
    }

    #[test]
    fn panic_of_the_log_thread_ends_the_server() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let client = Session::new(server.client_address(), 30_000);
        // Create a log writer that expects zxids above 1000. The batch below has a lower zxid, which makes the log
        // thread panic.
        let writer = server.shared.storage.store.log_writer(Zxid(1000));
        let mut log = Log::start(&server.shared, writer).unwrap();
        log.hand_over(batch(&server.shared));
        log.stop();
        // A server that stops waits until nothing refers to its state.
        drop(log);
        assert_eq!(end_of(server).unwrap_err().code, ExitCode::UnexpectedError);
        drop(client);
    }
}
