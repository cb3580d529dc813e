//! The node thread, which runs this server's `Node`. The `Node` is the component that manages sessions and turns write
//! requests into transactions. The thread feeds it events from a queue, and gives it access to the clients, the tree
//! and the transaction log.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use zebu_node::{
    Abandoned, ConnId, Expired, Host, LogBatch, Now, Progress, Punctuality, Replica, RestoreStep, Room, Stopped,
    WatchTable,
};
use zebu_proto::{Millis, Zxid};
use zebu_tree::Tree;

use crate::activity::{self, Activity};
use crate::conn::ConnHandle;
use crate::events::{NodeEvent, RestoreRequest, ServerNode, Shortcut};
use crate::leftovers;
use crate::log_thread::{FlushTime, Log};
use crate::node_times::NodeTimes;
use crate::replies::Replies;
use crate::restore::{RestoreNotice, RestoreSteps};
use crate::shared::Shared;
use crate::snapshots::{self, Snapshots};

/// Minimum process pause that triggers a warning, in milliseconds.
const PAUSE_MS: u64 = 1000;
/// Minimum pause recorded in the statistics, in milliseconds. Shorter pauses happen all the time on a busy machine.
const PAUSE_MS_MIN: u64 = 10;
/// How long a stopping leader waits for accepted transactions to be committed, in milliseconds.
const HANDOVER_MS_MAX: u64 = 1000;
/// Minimum interval between log messages about divergence from the leader's tree. Once the trees diverge, the mismatch
/// is detected again after every transaction, which would otherwise flood the log.
const DIVERGENCE_LOG_INTERVAL_MS: u64 = 60_000;

/// Connects the node thread's event loop to the server logic, which manages sessions and turns writes into
/// transactions. There are two implementations: [`Alone`] for a standalone server, and `EnsembleDriver`, which also
/// talks to the other servers.
pub(crate) trait Driver: Send + 'static {
    /// Returns the node.
    fn node(&self) -> &ServerNode;

    /// Returns the `ServerHost`, which gives access to this server's clients, tree and transaction log.
    fn host(&mut self) -> &mut ServerHost;

    /// Returns the time by which [`Driver::turn`] must be called again, even if no event arrives.
    fn deadline(&self) -> Millis;

    /// Called once, when the thread starts.
    fn begin(&mut self) -> Result<(), Stopped>;

    /// Handles one event from a batch. `now` is the batch's start time.
    fn handle(&mut self, event: NodeEvent, now: Now) -> Result<(), Stopped>;

    /// Performs one step of restoring the tree from a snapshot. See [`zebu_node::Node::restore`].
    fn restore(&mut self, step: RestoreStep, now: Now) -> Option<Zxid>;

    /// Called once per batch, after all of its events have been handled.
    fn turn(&mut self) -> Result<(), Stopped>;

    /// Called when the server begins to shut down.
    fn begin_to_end(&mut self) -> Result<(), Stopped>;

    /// Returns whether the server has finished all requests that it accepted before shutdown. Once the shutdown
    /// deadline has passed (`is_late`), requests that depend on other servers are ignored.
    fn is_finished(&self, is_late: bool) -> bool;

    /// Returns whether every transaction applied to the tree is already on disk, or will be once the log is flushed. If
    /// not, the node thread cancels any snapshots in progress.
    fn has_complete_log(&self) -> bool;

    /// Returns whether a snapshot may begin.
    fn may_snapshot(&self) -> bool;

    /// Closes all connections to other servers. Returns the `ServerHost`, which owns the log and snapshot writers, so
    /// that the caller can stop them.
    fn end(self) -> ServerHost;
}

/// Runs the node thread until the server stops.
pub(crate) fn run<D: Driver>(shared: &Arc<Shared>, driver: D) {
    let seat = Arc::new(Mutex::new(Seat {
        shared: shared.clone(),
        driver: Some(driver),
        asleep_until: Millis(0),
        has_failed: false,
    }));
    let mut held = seat.lock();
    shared.queue.set_shortcut(Arc::downgrade(&seat) as Weak<dyn Shortcut>);
    // Ignore a `Stopped` error. Its cause has already been recorded, and the server has already stopped acknowledging
    // requests.
    let _ = serve(shared, &mut held).and_then(|()| finish(shared, held.driver()));
    end(shared, held.driver.take().expect("the driver is taken only here").end());
}

/// Stops logging and taking snapshots. This is the last thing that the node thread does.
pub(crate) fn end(shared: &Shared, mut host: ServerHost) {
    host.log.stop();
    host.snapshots.stop();
    // No more replies will be sent, so connections can stop waiting for them.
    shared.node_has_ended();
}

/// The state needed to handle events, including the server logic (`driver`). A thread must lock this state before it
/// handles an event. The node thread releases the lock only while it is waiting for events.
struct Seat<D> {
    shared: Arc<Shared>,
    /// The server logic that handles events. `None` once the node thread has taken ownership of it at shutdown.
    driver: Option<D>,
    /// The time at which the sleeping node thread will wake up if no event arrives.
    asleep_until: Millis,
    /// Set if another thread failed or panicked while handling an event on behalf of the sleeping node thread. Once
    /// this flag is set, no further events may be handled.
    has_failed: bool,
}

impl<D> Seat<D> {
    const fn driver(&mut self) -> &mut D {
        self.driver.as_mut().expect("no step follows the end of the driver")
    }
}

/// Handles events until the server has to stop.
fn serve(shared: &Shared, seat: &mut MutexGuard<'_, Seat<impl Driver>>) -> Result<(), Stopped> {
    let mut events = Vec::new();
    seat.driver().begin()?;
    while !handle_all(shared, seat.driver(), &mut events)? {
        let deadline = next_step(seat.driver());
        let since = shared.clock.mono();
        let wait = Duration::from_millis(deadline.since(since));
        seat.asleep_until = deadline;
        let woken = MutexGuard::unlocked(seat, || {
            shared.queue.take(&mut events, wait);
            shared.clock.mono()
        });
        if seat.has_failed {
            return Err(Stopped);
        }
        let late_ms = woken.since(deadline.max(since));
        if late_ms >= PAUSE_MS_MIN {
            shared.stats.node.pause_ms.add(late_ms, 1);
        }
        warn_after_pause(late_ms);
    }
    Ok(())
}

/// Returns the time at which the event loop must wake up if no event arrives. If replies are waiting to be written,
/// returns 0 so that the loop does not sleep.
fn next_step(driver: &mut impl Driver) -> Millis {
    match driver.host().replies.has_more() {
        true => Millis(0),
        false => driver.deadline(),
    }
}

impl<D: Driver> Shortcut for Mutex<Seat<D>> {
    fn try_handle(&self, event: NodeEvent) -> Option<NodeEvent> {
        let Some(mut seat) = self.try_lock() else {
            return Some(event);
        };
        // Leave the event to the node thread if that thread is awake. It may have dequeued earlier events that it has
        // not handled yet, and this event must not overtake them.
        //
        // Also leave the event to the node thread if a timer has expired. Queued events must be handled before the
        // timer, and only the node thread takes events from the queue.
        let (shared, until) = (seat.shared.clone(), seat.asleep_until);
        if seat.has_failed || !shared.queue.is_reader_asleep() || until <= shared.clock.mono() {
            return Some(event);
        }
        let _handling = activity::during(Activity::HandleEvents);
        // Set `has_failed` in advance, so that it stays set if `handle_all` panics.
        seat.has_failed = true;
        seat.has_failed = handle_all(&shared, seat.driver(), &mut vec![event]).is_err();
        if seat.has_failed || next_step(seat.driver()) < until {
            shared.queue.wake();
        }
        None
    }
}

/// Handles a batch of events and all resulting work. Returns whether the server must stop.
fn handle_all(shared: &Shared, driver: &mut impl Driver, events: &mut Vec<NodeEvent>) -> Result<bool, Stopped> {
    let started = Instant::now();
    let now = shared.clock.now_at(started);
    driver.host().replies.now = now.mono;
    driver.host().times.begin(now);
    let mut is_stopping = false;
    for event in events.drain(..) {
        match event {
            NodeEvent::Inspect(inspect) => inspect(driver.node()),
            NodeEvent::Stop => is_stopping = true,
            NodeEvent::Restore(RestoreRequest { step, done }) => {
                let last = driver.restore(step, now);
                driver.host().restore_steps.add(last, done);
            }
            event => {
                driver.host().replies.note(&event);
                driver.host().times.event(&shared.stats, &event);
                driver.handle(event, now)?;
            }
        }
    }
    if shared.has_failed() {
        // The server has failed, so do not acknowledge the requests in flight.
        return Err(Stopped);
    }
    let last = driver.node().last_prepared();
    driver.host().replies.slow.prepared(last, now.mono);
    driver.turn()?;
    if !driver.host().restore_steps.is_empty() {
        let mut steps = std::mem::take(&mut driver.host().restore_steps);
        steps.report(driver.node());
        driver.host().restore_steps = steps;
    }
    let unfinished = driver.node().unfinished_restore();
    driver.host().restore_notice.update(unfinished, now.mono);
    if driver.has_complete_log() {
        let logged = driver.node().last_logged();
        driver.host().snapshots.logged(logged);
    } else {
        driver.host().snapshots.give_up();
    }
    if driver.may_snapshot() {
        driver.host().take_snapshot();
    }
    let node = driver.node();
    let store = |counter: &std::sync::atomic::AtomicU64, count: usize| counter.store(count as u64, Ordering::Relaxed);
    store(&shared.sessions, node.sessions().len());
    store(&shared.local_sessions, node.local_sessions().len());
    let worked = started.elapsed().saturating_sub(driver.host().take_disk_time());
    let micros = u64::try_from(worked.as_micros()).unwrap_or(u64::MAX);
    shared.stats.node.step_us.add(micros, 1);
    driver.host().times.end(&shared.stats);
    Ok(is_stopping)
}

/// Finishes the requests accepted before shutdown began.
fn finish(shared: &Shared, driver: &mut impl Driver) -> Result<(), Stopped> {
    let mut events = Vec::new();
    let deadline = shared.clock.mono().plus(HANDOVER_MS_MAX);
    driver.begin_to_end()?;
    while shared.queue.has_client_events() || !driver.is_finished(shared.clock.mono() >= deadline) {
        if driver.host().log.has_ended() {
            return Err(Stopped);
        }
        shared.queue.take(&mut events, Duration::from_millis(100));
        handle_all(shared, driver, &mut events)?;
    }
    Ok(())
}

/// Warns if this thread woke up late, which indicates that the process was paused. A pause can also cause misleading
/// warnings about unresponsive servers or slow disks, so this warning is logged first to explain them.
fn warn_after_pause(late_ms: u64) {
    if late_ms >= PAUSE_MS {
        tracing::warn!(
            late_ms,
            "this process did not run: it was paused or starved of CPU, or the machine was suspended; its connections to servers and clients may have timed out"
        );
    }
}

/// Logs problems found in the tree at startup: nodes whose ACL is missing, and TTL nodes that will never expire because
/// TTL support is disabled.
fn warn_of_odd_nodes(tree: &Tree) {
    let hidden = tree.hidden_ttl_nodes();
    if hidden > 0 {
        tracing::error!(
            nodes = hidden,
            "the tree has nodes with a time to live, but extendedTypesEnabled is off (or emulate353TTLNodes, for nodes created by release 3.5.3); they look like ephemeral nodes and do not expire. Enable the setting on all servers: Java servers without it delete these nodes"
        );
    }
    let closed = tree.nodes_with_unknown_acl();
    if closed > 0 {
        tracing::warn!(
            nodes = closed,
            "neither the snapshot nor the log has the ACLs of some nodes, so only superusers have access to these nodes; in an ensemble the leader resends the ACLs, but on a standalone server they are lost"
        );
    }
}

/// Drives the node on a standalone server.
pub(crate) struct Alone {
    node: ServerNode,
    host: ServerHost,
    /// Time of the next check for expired sessions.
    next_expiry: Millis,
    punctuality: Punctuality,
}

impl Alone {
    pub(crate) fn new(mut node: ServerNode, mut host: ServerHost) -> Self {
        let now = host.now();
        let next_expiry = node.deadline(now);
        host.read(|replica, _| node.close_orphans(replica, now));
        Self {
            node,
            host,
            next_expiry,
            punctuality: Punctuality::default(),
        }
    }

    /// Returns whether any accepted transactions are still waiting to be logged or applied.
    fn is_busy(&self) -> bool {
        self.node.is_logging() || self.node.can_commit()
    }
}

impl Driver for Alone {
    fn node(&self) -> &ServerNode {
        &self.node
    }

    fn host(&mut self) -> &mut ServerHost {
        &mut self.host
    }

    fn deadline(&self) -> Millis {
        self.punctuality.postpone(self.next_expiry)
    }

    fn begin(&mut self) -> Result<(), Stopped> {
        Ok(())
    }

    fn handle(&mut self, event: NodeEvent, now: Now) -> Result<(), Stopped> {
        let (node, host) = (&mut self.node, &mut self.host);
        match event {
            NodeEvent::Connect { conn, request } => {
                host.read(|replica, outputs| node.connect(replica, &conn, &request, now, outputs));
            }
            NodeEvent::Requests(requests) => {
                let abandoned = host.read(|replica, _| node.requests(replica, &requests, now));
                host.abandoned(abandoned);
                host.replies.handled(requests);
            }
            NodeEvent::Disconnected(conn) => {
                let abandoned = node.disconnected(conn);
                host.abandoned(abandoned);
                host.forget_watches(conn);
            }
            NodeEvent::Logged(batch) => {
                if let Some(last) = node.logged(batch) {
                    node.committed(last);
                }
            }
            // `Peer` events occur only in an ensemble. `Inspect`, `Restore` and `Stop` never get here, because
            // `handle_all` handles them itself.
            NodeEvent::Peer(_) | NodeEvent::Inspect(_) | NodeEvent::Restore(_) | NodeEvent::Stop => {}
        }
        Ok(())
    }

    fn restore(&mut self, step: RestoreStep, now: Now) -> Option<Zxid> {
        let node = &mut self.node;
        self.host.read(|replica, _| node.restore(replica, step, now))
    }

    fn turn(&mut self) -> Result<(), Stopped> {
        let (node, host) = (&mut self.node, &mut self.host);
        let (due, now) = (self.next_expiry, host.mono());
        let late_ms = u64::from(host.shared.config.tick_time_ms);
        if due <= now && self.punctuality.try_begin_check(due, now, late_ms) {
            // Session timeouts keep running while this thread waits for the disk; otherwise, a slow disk would keep
            // dead clients' sessions alive forever. However, leave out any time during which the connection threads
            // were stalled too, because not even a live client could have reached the server then.
            let waited_ms = std::mem::take(&mut host.disk_wait_ms);
            node.clients_were_served(host.shared.heartbeat.served_ms(now, waited_ms));
            self.next_expiry = node.expire(host);
        }
        node.commit_alone(host)?;
        if node.is_portion_due() {
            self.next_expiry = self.next_expiry.min(host.mono());
        }
        Ok(())
    }

    fn begin_to_end(&mut self) -> Result<(), Stopped> {
        Ok(())
    }

    fn is_finished(&self, _: bool) -> bool {
        !self.is_busy()
    }

    fn may_snapshot(&self) -> bool {
        true
    }

    /// A standalone server applies only transactions that are already in its log.
    fn has_complete_log(&self) -> bool {
        true
    }

    fn end(self) -> ServerHost {
        self.host
    }
}

/// The interface through which the request-processing `Node` reaches the rest of the server: the clients, the tree and
/// the transaction log.
pub(crate) struct ServerHost {
    pub(crate) shared: Arc<Shared>,
    pub(crate) log: Log,
    pub(crate) snapshots: Snapshots,
    pub(crate) replies: Replies,
    pub(crate) times: NodeTimes,
    pub(crate) restore_steps: RestoreSteps,
    restore_notice: RestoreNotice,
    /// Whether the node thread leaves all log writes to the log thread. This is set in an ensemble: the other servers
    /// can form a quorum without this server's log, so blocking on the local disk would needlessly delay commits.
    log_is_elsewhere: bool,
    /// How long the node thread has waited for the disk since the last call to `take_disk_time`.
    disk_time: Duration,
    /// How long the node thread has waited for the disk since the last check for expired sessions, in milliseconds.
    disk_wait_ms: u64,
    /// Number of transactions applied since the server started.
    pub(crate) applied_count: u64,
    /// Further divergences from the leader's tree are not logged until this time.
    next_divergence_log: Millis,
}

impl ServerHost {
    pub(crate) fn new(shared: Arc<Shared>, log: Log, snapshots: Snapshots) -> Self {
        warn_of_odd_nodes(shared.replica.read().tree());
        shared
            .disk_room
            .set_tree_bytes(snapshots::tree_bytes(shared.replica.read().tree()));
        Self {
            replies: Replies::new(&shared),
            times: NodeTimes::new(shared.clock.now()),
            restore_steps: RestoreSteps::default(),
            restore_notice: RestoreNotice::default(),
            log_is_elsewhere: shared.config.is_distributed(),
            shared,
            log,
            snapshots,
            disk_time: Duration::ZERO,
            disk_wait_ms: 0,
            applied_count: 0,
            next_divergence_log: Millis(0),
        }
    }

    /// Returns how long the node thread has waited for the disk since the last call.
    pub(crate) const fn take_disk_time(&mut self) -> Duration {
        std::mem::replace(&mut self.disk_time, Duration::ZERO)
    }

    /// Begins a snapshot if one is due or requested. Call this only if [`Driver::may_snapshot`] returns `true`.
    pub(crate) fn take_snapshot(&mut self) {
        let (count, log_bytes) = (self.applied_count, self.log.bytes());
        let request = self.shared.snapshot_requests.take();
        let disks = self.shared.disk_room.state();
        let is_due = || {
            self.snapshots.is_due(count, log_bytes, &disks) || self.wants_renewal() && self.snapshots.has_news(count)
        };
        if request.is_none() && !is_due() {
            return;
        }
        if !disks.takes_snapshot() {
            return self.snapshots.wait_for_room(disks.snapshot_bytes, request);
        }
        let is_begun = {
            let mut replica = self.shared.replica.write();
            let generation = self.shared.replica.tree_generation();
            self.snapshots
                .begin(replica.tree_mut(), generation, [count, log_bytes], request)
        };
        if !is_begun {
            tracing::warn!("snapshot skipped: two earlier snapshots are still pending");
        }
    }

    fn wants_renewal(&self) -> bool {
        self.snapshots.is_idle() && self.shared.disk_room.wants_renewal()
    }

    /// Counts and logs cases where this server's tree differs from the leader's at the same transaction.
    fn report_divergences(&mut self, progress: &Progress) {
        let (divergences, last) = progress.divergences;
        let counted = &self.shared.leader_stats.divergences;
        if counted.load(Ordering::Relaxed) == divergences {
            return;
        }
        counted.store(divergences, Ordering::Relaxed);
        let now = self.replies.now;
        let Some(last) = last.filter(|_| now >= self.next_divergence_log) else {
            return;
        };
        self.next_divergence_log = now.plus(DIVERGENCE_LOG_INTERVAL_MS);
        tracing::error!(
            zxid = %last.zxid,
            expected = %format_args!("{:x}", last.expected),
            found = %format_args!("{:x}", last.found),
            divergences,
            "the tree differs from the leader's at the same transaction; stop this server, remove its version-2 folders, and restart it to resync from the leader"
        );
    }
}

impl Host for ServerHost {
    type Conn = ConnHandle;
    type Outputs = Replies;

    const APPLIED_AT_ONCE_MAX: usize = 512;

    fn now(&self) -> Now {
        self.shared.clock.now()
    }

    fn mono(&self) -> Millis {
        self.shared.clock.mono()
    }

    fn read<R>(&mut self, act: impl FnOnce(&Replica, &mut Replies) -> R) -> R {
        let replica = self.shared.replica.read();
        act(&replica, &mut self.replies)
    }

    fn change<R>(&mut self, act: impl FnOnce(&mut Replica, &mut WatchTable<ConnHandle>, &mut Replies) -> R) -> R {
        self.replies.now = self.shared.clock.mono();
        let (mut replica, waited_since) = match self.shared.replica.try_write() {
            Some(replica) => (replica, None),
            None => {
                let since = Instant::now();
                (self.shared.replica.write(), Some(since))
            }
        };
        self.times.waited_for_readers(&self.shared.stats, waited_since);
        let mut watches = self.shared.watches.0.lock();
        let result = act(&mut replica, &mut watches, &mut self.replies);
        let tree_bytes = snapshots::tree_bytes(replica.tree());
        let in_memory = (replica.tree().memory_bytes(), watches.memory_bytes());
        drop((watches, replica));
        self.shared.disk_room.set_tree_bytes(tree_bytes);
        self.shared.memory.update(|used| (used.tree, used.watches) = in_memory);
        result
    }

    /// Writes a batch of transactions to the log. A standalone server with no events waiting writes it on this thread,
    /// which saves two thread switches. Otherwise, the batch is handed to the log thread, which writes it in parallel.
    fn log(&mut self, batch: LogBatch) -> Result<Option<LogBatch>, Stopped> {
        // Start a new log file if this batch is the first after a snapshot. Switching files is safe here, because no
        // thread is writing to the log.
        let first = batch.records().next().map(|(zxid, _)| zxid);
        if first.is_some_and(|first| self.snapshots.rolls.take_due(first)) && !self.log.roll() {
            return Err(Stopped);
        }
        self.times.log_begins(&self.shared.stats, &batch, self.log_is_elsewhere);
        let (disks, bytes) = (&self.shared.disk_room, batch.disk_bytes());
        disks.promise_to_log(bytes);
        if self.log_is_elsewhere || !self.shared.queue.is_empty() || !disks.takes_batch(bytes) {
            self.log.hand_over(batch);
            return Ok(None);
        }
        let FlushTime { ended, elapsed } = self.log.flush_here(&batch).ok_or(Stopped)?;
        self.disk_time += elapsed;
        self.disk_wait_ms += u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        self.times.logged(&self.shared.stats, &batch, elapsed);
        self.replies
            .slow
            .logged(batch.last_zxid(), self.shared.clock.mono_at(ended));
        Ok(Some(batch))
    }

    fn applied(&mut self, progress: Progress) -> Result<(), Stopped> {
        self.times.applied(&self.shared.stats, &progress, self.replies.now);
        self.applied_count = progress.count;
        if progress.may_snapshot {
            self.take_snapshot();
        }
        self.report_divergences(&progress);
        Ok(())
    }

    fn room(&self) -> Room {
        Room {
            lacks_memory: self.shared.memory.is_short(),
            wants_txn: !self.snapshots.has_news(self.applied_count) && self.wants_renewal(),
            ..self.shared.disk_room.room()
        }
    }

    fn forget_watches(&mut self, conn: ConnId) {
        // Use `self.change`, which blocks reads by taking the tree's write lock before it locks the watch table.
        // Otherwise, a steady stream of reads that set watches could keep the table locked and starve this thread.
        self.change(|_, watches, _| watches.remove_connection(conn));
    }

    fn forget_all_watches(&mut self) {
        leftovers::forget_all_watches(&self.shared);
        self.replies.forget();
    }

    fn send_replies(&mut self) {
        self.replies.flush();
    }

    fn abandoned(&mut self, abandoned: Abandoned) {
        self.shared.limits.finish(abandoned.requests, abandoned.bytes);
        if abandoned.requests > 0 {
            self.shared.stats.requests.abandoned.add(abandoned.requests as u64);
        }
    }

    fn expired(&mut self, expired: Expired) {
        let Expired { session, timeout_ms } = expired;
        tracing::info!(%session, timeout_ms, "session expired");
        self.shared.stats.sessions_expired.add(1);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread;

    use super::*;
    use crate::{Config, Server};

    #[test]
    fn events_that_take_the_shortcut_never_overtake_queued_events() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let (report, handled) = channel();
        let event = |number: u32| {
            let report = report.clone();
            NodeEvent::Inspect(Box::new(move |_| {
                report.send((number, thread::current().id())).unwrap()
            }))
        };
        let (mut rounds, mut shortcuts) = (0, 0);
        while rounds < 1000 || shortcuts == 0 {
            rounds += 1;
            server.shared.queue.push_or_handle(1, event(1));
            server.shared.queue.push(event(2));
            // Vary the delay, so that the next event finds the node thread at different stages of waking up.
            (0..rounds % 500).for_each(|_| std::hint::spin_loop());
            server.shared.queue.push_or_handle(1, event(3));
            for expected in 1..=3 {
                let (number, thread) = handled.recv().unwrap();
                assert_eq!(number, expected);
                shortcuts += u32::from(thread == thread::current().id());
            }
            while rounds >= 1000 && !server.shared.queue.is_reader_asleep() {
                thread::yield_now();
            }
        }
        server.stop();
    }
}
