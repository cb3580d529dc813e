//! Responds to `kill -3` with a diagnostic report, for use when a server appears to be stuck.
//!
//! The report goes to the log. This module logs nothing else, so enabling the module in a log filter adds no noise.
//!
//! The report must work even if all other threads are stuck. The reporting thread therefore does not depend on other
//! threads or on the disk, and waits only briefly for each lock. If a lock cannot be acquired, the report shows `held`
//! instead of the value that the lock protects.

use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use zebu_proto::Sid;

use crate::base::activity::{self, Activity, Busy};
use crate::base::procfs::{Task, tasks};
use crate::state::shared::{ServerRole, Shared};

const LOG_TARGET: &str = "zebu_server::report";

/// How long the report waits for a lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);

/// Logs what each thread of this process is doing or waiting for, at level `info`, with the target
/// `zebu_server::report`.
///
/// The report covers the threads of every server in this process, including any still starting up.
/// [`Server::log_report`](crate::Server::log_report) calls this function.
pub fn log_threads() {
    let _reporting = activity::during(Activity::Report);
    let busy = activity::all();
    if busy.is_none() {
        tracing::info!(target: LOG_TARGET, "cannot report thread activity: the thread list is locked");
    }
    let busy = busy.unwrap_or_default();
    let tasks = tasks();
    for task in &tasks {
        let known = busy.iter().find(|known| known.tid == Some(task.tid));
        log_thread(Some(task), known);
    }
    // If `/proc` is unavailable, list only the threads that have recorded what they are doing.
    for known in busy.iter().filter(|_| tasks.is_empty()) {
        log_thread(None, Some(known));
    }
}

fn log_thread(task: Option<&Task>, known: Option<&Busy>) {
    let name = known.map(|known| &known.name).filter(|name| !name.is_empty());
    tracing::info!(
        target: LOG_TARGET,
        name = name.or(task.map(|task| &task.name)),
        doing = known.map(|known| known.activity),
        for_ms = known.and_then(|known| known.for_ms),
        state = task.map(|task| task.state),
        cpu_ms = task.map(|task| task.cpu_ms),
        waits_in = task.and_then(|task| task.waits_in.as_ref()),
        tid = task.map(|task| task.tid),
        "thread"
    );
}

/// Logs the state of a server.
pub(crate) fn log_server(shared: &Shared) {
    let last_zxid = shared
        .replica
        .try_read_for(LOCK_TIMEOUT)
        .map(|replica| replica.tree().last_zxid());
    let connections = shared.clients.conns.try_lock_for(LOCK_TIMEOUT).map(|conns| conns.len());
    let role = shared.role();
    tracing::info!(
        target: LOG_TARGET,
        %role,
        role_for_ms = shared.role_for_ms(),
        last_zxid = %or_held(last_zxid),
        sessions = shared.clients.sessions.load(Ordering::Relaxed),
        local_sessions = shared.clients.local_sessions.load(Ordering::Relaxed),
        connections = %or_held(connections),
        is_stopping = shared.is_stopping(),
        "state of this server"
    );
    if shared.config.is_distributed() {
        log_ensemble(shared, role);
    }
    let held = shared.clients.limits.held();
    tracing::info!(
        target: LOG_TARGET,
        events_for_the_node = %or_held(shared.queue.waiting(LOCK_TIMEOUT)),
        requests = held.requests,
        request_bytes = held.request_bytes,
        partial_request_bytes = held.partial_bytes,
        unsent_reply_bytes = held.unsent_bytes,
        connections_held_back = held.waiters,
        "queues"
    );
    let log = shared
        .storage
        .log_position
        .try_lock_for(LOCK_TIMEOUT)
        .map(|position| position.clone());
    let (file, offset) = match &log {
        Some(Some((file, offset))) => (file.display().to_string(), Some(*offset)),
        Some(None) => ("none since the start".to_owned(), None),
        None => ("held".to_owned(), None),
    };
    tracing::info!(
        target: LOG_TARGET,
        file,
        offset,
        bytes_since_start = shared.storage.log_bytes.load(Ordering::Relaxed),
        "durable end of the transaction log"
    );
    tracing::info!(
        target: LOG_TARGET,
        tree = lock_state(&shared.replica),
        watches = mutex_state(&shared.watches.0),
        connections = mutex_state(&shared.clients.conns),
        "locks"
    );
}

fn log_ensemble(shared: &Shared, role: ServerRole) {
    let stats = &shared.ensemble.leader_stats;
    let count = |count: &std::sync::atomic::AtomicU64| count.load(Ordering::Relaxed);
    let leader =
        matches!(role, ServerRole::Follower | ServerRole::Observer).then(|| stats.master.load(Ordering::Relaxed));
    let is_leader = role == ServerRole::Leader;
    let own = shared.config.server_id.unwrap_or_default();
    let reached = shared
        .ensemble
        .reachable
        .try_lock_for(LOCK_TIMEOUT)
        .map(|reached| reached.clone());
    let members = shared
        .ensemble
        .membership
        .try_read_for(LOCK_TIMEOUT)
        .map(|members| members.config.clone());
    let others = |is_reached: bool| {
        let (reached, members) = (reached.as_ref()?, members.as_ref()?);
        let others = members.members.keys().filter(|sid| **sid != own);
        Some(ids(others.filter(|sid| reached.contains(sid) == is_reached)))
    };
    tracing::info!(
        target: LOG_TARGET,
        sid = own.0,
        learns_from = leader,
        learners = is_leader.then(|| count(&stats.learners)),
        followers_in_step = is_leader.then(|| count(&stats.synced_followers)),
        syncs_waiting = is_leader.then(|| count(&stats.pending_syncs)),
        members_reached = %or_held(others(true)),
        members_missing = %or_held(others(false)),
        "ensemble"
    );
}

/// Formats server ids for the log.
pub(crate) fn ids<'s>(sids: impl Iterator<Item = &'s Sid>) -> String {
    format!("{:?}", sids.map(|sid| sid.0).collect::<Vec<_>>())
}

fn or_held(value: Option<impl Display>) -> String {
    value.map_or_else(|| "held".to_owned(), |value| value.to_string())
}

fn lock_state<T>(lock: &RwLock<T>) -> &'static str {
    if lock.is_locked_exclusive() {
        "held for writing"
    } else if lock.is_locked() {
        "held for reading"
    } else {
        "free"
    }
}

fn mutex_state<T>(lock: &Mutex<T>) -> &'static str {
    if lock.is_locked() { "held" } else { "free" }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use zebu_testkit::captured_log::CapturedLog;

    use crate::state::events::NodeEvent;
    use crate::{Config, Server};

    fn report(server: &Server) -> String {
        let log = CapturedLog::default();
        tracing::subscriber::with_default(log.clone(), || server.log_report());
        log.take()
    }

    #[test]
    fn report_does_not_wait_for_locks_or_threads() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let (release, released) = channel::<()>();
        let (stalled, has_stalled) = channel();
        server.shared.queue.push(NodeEvent::Inspect(Box::new(move |_| {
            let _ = stalled.send(());
            let _ = released.recv();
        })));
        has_stalled.recv().unwrap();
        let shared = &server.shared;
        let held = (
            shared.replica.write(),
            shared.clients.conns.lock(),
            shared.watches.0.lock(),
        );
        let text = report(&server);
        drop(held);
        drop(release);
        for expected in [
            "last_zxid=held",
            "connections=held",
            "tree=\"held for writing\" watches=\"held\" connections=\"held\"",
            "name=\"zebu-node\" doing=\"handling requests and messages\"",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        // Another thread may grab the locks as soon as this test releases them. So keep generating reports until one
        // shows the tree as unlocked.
        let mut reports = std::iter::repeat_with(|| report(&server)).take(1000);
        let is_free = |text: String| text.contains("last_zxid=0x0") && text.contains("tree=\"free\"");
        assert!(reports.any(is_free), "{}", report(&server));
        server.stop();
    }
}
