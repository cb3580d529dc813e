//! Handles the liveness, startup and readiness probes.
//!
//! The handlers respond correctly even if the server is stuck, because they never delegate work to another thread. They
//! take only one lock, with a short timeout.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use zebu_http::{HeaderValue, Response, StatusCode, header};

use super::PLAIN;
use crate::activity::{self, Activity};
use crate::shared::{ServerRole, Shared};

/// A write to the transaction log is considered stuck if it takes longer than this, in milliseconds.
const STUCK_MS: u64 = 5000;

/// Handles `/livez`. The server is alive if the process responds and the node thread, which processes all writes, is
/// still running.
pub(super) fn live(server: Option<&Arc<Shared>>) -> Response {
    let has_ended = server.is_some_and(|shared| shared.has_node_ended());
    report("live", has_ended.then(|| "the server has ended".to_owned()))
}

/// Handles `/startupz`. The probe succeeds once the server has loaded its data and opened its ports. A quorum is not
/// required, because a failed probe triggers a restart, which would not help to form one.
pub(super) fn started(server: Option<&Arc<Shared>>) -> Response {
    report("started", server.is_none().then(loading))
}

/// Handles `/readyz`. The server is ready if it has a quorum, is serving clients, has caught up with its leader, and
/// has a working disk.
///
/// A server with a nearly full disk still counts as ready, because it can serve reads. The response then warns that
/// clients may be unable to write.
pub(super) fn ready(server: Option<&Arc<Shared>>) -> Response {
    match server {
        Some(shared) => answer("ready", reasons(shared), shared.disk_room.warning()),
        None => report("ready", [loading()]),
    }
}

fn loading() -> String {
    "the data is being loaded".to_owned()
}

/// Returns the reasons why a server is not ready.
pub(super) fn reasons(shared: &Shared) -> Vec<String> {
    let mut reasons = Vec::new();
    if shared.is_stopping() {
        reasons.push("the server is stopping".to_owned());
    }
    match shared.role() {
        ServerRole::Looking => reasons.push("there is no quorum; this server is looking for a leader".to_owned()),
        ServerRole::ReadOnly => reasons.push("there is no quorum; this server only answers reads".to_owned()),
        ServerRole::Leader if !shared.config.ensemble.leader_serves => {
            reasons.push("this server leads, and serves no clients (leaderServes=no)".to_owned());
        }
        ServerRole::Leader if !has_quorum(shared) => {
            reasons.push("this server leads, but has lost its quorum".to_owned());
        }
        ServerRole::Standalone | ServerRole::Leader | ServerRole::Follower | ServerRole::Observer => {}
    }
    if let Some(ms) = activity::longest_ms(Activity::WriteLog).filter(|ms| *ms >= STUCK_MS) {
        reasons.push(format!("a write to the transaction log has not finished for {ms} ms"));
    }
    reasons
}

/// Returns whether this leader and its followers form a quorum. Always returns `true` if `oraclePath` is set, because
/// that setting lets one server of a two-server ensemble lead alone.
fn has_quorum(shared: &Shared) -> bool {
    shared.config.ensemble.oracle_path.is_some() || shared.leader_stats.has_quorum.load(Ordering::Relaxed)
}

/// Builds the response to a health probe. `state` names the condition being probed, such as "live". The HTTP status is
/// 200 if `reasons` is empty. Otherwise, the status is 503 and the body lists the reasons for the failure.
fn report(state: &str, reasons: impl IntoIterator<Item = String>) -> Response {
    answer(state, reasons, None)
}

/// Like [`report`], but can add a warning to the response. The warning does not change the status.
fn answer(state: &str, reasons: impl IntoIterator<Item = String>, warning: Option<String>) -> Response {
    let mut text = String::new();
    for reason in reasons {
        let _ = writeln!(text, "not {state}: {reason}");
    }
    let status = match text.is_empty() {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    if text.is_empty() {
        let _ = writeln!(text, "{state}");
    }
    if let Some(warning) = warning {
        let _ = writeln!(text, "warning: {warning}");
    }
    Response::text(status, PLAIN, text).with(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))
}
