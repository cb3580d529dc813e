//! Answers the watch commands `wchs`, `wchc` and `wchp`. As in Java ZooKeeper, only data watches are listed.
//!
//! Source: `WatchCommand`, `WatchManager.dumpWatches`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;

use zebu_node::{Connection, WatchCursor};
use zebu_proto::SessionId;

use crate::base::java_text::Escaped;
use crate::state::shared::Shared;

/// Number of watches to copy while holding the watch table's lock. Copying this many takes about 100 µs.
const PAGE: usize = 2048;

/// Answers `wchs` with the total watch, connection and path counts.
pub(super) fn summary(shared: &Shared) -> String {
    let totals = shared.watches.0.lock().totals();
    format!(
        "{} connections watching {} paths\nTotal watches:{}\n",
        totals.connections, totals.paths, totals.watches
    )
}

/// Answers `wchc` with each session's watched paths.
pub(super) fn by_session(shared: &Shared) -> String {
    let mut out = String::new();
    for (session, paths) in paths_of_sessions(shared) {
        let _ = writeln!(out, "{session}");
        for path in paths {
            let _ = writeln!(out, "\t{}", Escaped(&path));
        }
    }
    out.push('\n');
    out
}

/// Answers `wchp` with the sessions that watch each path.
pub(super) fn by_path(shared: &Shared) -> String {
    let mut out = String::new();
    for (path, sessions) in sessions_of_paths(shared) {
        let _ = writeln!(out, "{}", Escaped(&path));
        for session in sessions {
            let _ = writeln!(out, "\t{session}");
        }
    }
    out.push('\n');
    out
}

/// Returns each session's watched paths.
pub(crate) fn paths_of_sessions(shared: &Shared) -> BTreeMap<SessionId, BTreeSet<Arc<str>>> {
    let mut sessions: BTreeMap<SessionId, BTreeSet<Arc<str>>> = BTreeMap::new();
    for_each(shared, |session, path| {
        sessions.entry(session).or_default().insert(path);
    });
    sessions
}

/// Returns the sessions that watch each path.
pub(crate) fn sessions_of_paths(shared: &Shared) -> BTreeMap<Arc<str>, BTreeSet<SessionId>> {
    let mut paths: BTreeMap<Arc<str>, BTreeSet<SessionId>> = BTreeMap::new();
    for_each(shared, |session, path| {
        paths.entry(path).or_default().insert(session);
    });
    paths
}

/// Calls `visit` for each watch; some watches may be visited twice. Copies a limited number at a time, so that the
/// watch table is never locked for long.
fn for_each(shared: &Shared, mut visit: impl FnMut(SessionId, Arc<str>)) {
    let mut cursor = WatchCursor::default();
    let mut page = Vec::with_capacity(PAGE);
    let mut has_more = true;
    while has_more {
        has_more = shared.watches.0.lock().walk(&mut cursor, PAGE, |conn, path| {
            page.push((conn.session(), path.clone()))
        });
        page.drain(..).for_each(|(session, path)| visit(session, path));
    }
}
