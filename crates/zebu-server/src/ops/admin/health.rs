//! Handles the liveness, startup and readiness probes.
//!
//! The handlers respond correctly even if the server is stuck, because they never delegate work to another thread. They
//! wait for locks only briefly.

use std::fmt::Write;
use std::sync::Arc;

use zebu_http::{HeaderValue, Response, StatusCode, header};

use super::PLAIN;
use crate::ops::metrics::conditions::{self, Condition, Severity};
use crate::state::shared::Shared;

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

/// Handles `/readyz`, which lists the server's [`conditions`].
///
/// Conditions under which the server is still of use, such as a nearly full disk, are only warnings: clients need it
/// to read and to delete.
pub(super) fn ready(server: Option<&Arc<Shared>>) -> Response {
    let Some(shared) = server else {
        return report("ready", [loading()]);
    };
    let (reasons, warnings): (Vec<_>, Vec<_>) = conditions::current(shared)
        .into_iter()
        .partition(|condition| condition.severity == Severity::NotReady);
    answer("ready", reasons.iter().map(ToString::to_string), &warnings)
}

fn loading() -> String {
    "the data is being loaded".to_owned()
}

/// Builds the response to a health probe. `state` names the condition being probed, such as "live". The HTTP status is
/// 200 if `reasons` is empty. Otherwise, the status is 503 and the body lists the reasons for the failure.
fn report(state: &str, reasons: impl IntoIterator<Item = String>) -> Response {
    answer(state, reasons, &[])
}

/// Like [`report`], but can add warnings to the response. They do not change the status.
fn answer(state: &str, reasons: impl IntoIterator<Item = String>, warnings: &[Condition]) -> Response {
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
    for warning in warnings {
        let _ = writeln!(text, "warning: {warning}");
    }
    Response::text(status, PLAIN, text).with(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))
}
