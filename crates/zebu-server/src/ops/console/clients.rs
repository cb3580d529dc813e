//! This server's clients and their watches.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};
use zebu_client::control::{Connection, Watches};
use zebu_http::Request;
use zebu_node::{Buffer, WatchCounts, WatchCursor};

use super::caller::Caller;
use super::kept::{self, Kept};
use super::{Answer, Console, aside, nodes};
use crate::base::ends::address;
use crate::connection::conn::Conn;
use crate::state::logins;
use crate::state::shared::Shared;

/// Maximum number of connections listed in one response.
const CLIENTS_MAX: usize = 2000;
/// Number of watches examined each time the watch table is locked. One batch takes about 100 µs.
const WATCHES_PER_LOCK: usize = 2048;
/// Maximum number of distinct paths for which the console counts watches. Any additional paths are skipped, to limit
/// memory use.
const PATHS_MAX: usize = 200_000;
/// Memory for each such path, while the table of counts grows.
const PATH_BYTES: usize = 100;
/// The console collects the `FOUND_MAX` most watched paths and shows up to `SHOWN_MAX` of them. It collects more than
/// it shows because ACLs may hide some paths from the caller.
const FOUND_MAX: usize = 100;
const SHOWN_MAX: usize = 20;

/// Handles the `clients` request: lists the oldest connections, up to `count` of them.
pub(super) async fn clients(shared: &Arc<Shared>, console: &Console, request: &Request, names_users: bool) -> Answer {
    let count = nodes::number(request, "count", 100)?.min(CLIENTS_MAX);
    aside(shared, console, move |shared| {
        let (connections, oldest): (usize, Vec<Arc<Conn>>) = {
            let conns = shared.clients.conns.lock();
            (conns.len(), conns.values().take(count).cloned().collect())
        };
        let clients: Vec<_> = oldest.iter().map(|conn| describe(shared, conn, names_users)).collect();
        let sessions =
            shared.clients.sessions.load(Ordering::Relaxed) + shared.clients.local_sessions.load(Ordering::Relaxed);
        Ok(json!({ "connections": connections, "sessions": sessions, "clients": clients }))
    })
    .await
}

/// Java lists clients for strangers too, but never their users. So `names_users` must be false for a stranger.
pub(super) fn describe(shared: &Shared, conn: &Conn, names_users: bool) -> Connection {
    let stats = conn.outbox.peek().stats;
    let session = conn.session_handle();
    let ephemerals = session.map_or(0, |session| shared.replica.read().tree().ephemerals_of(session.id()));
    Connection {
        address: address(conn.peer),
        session: session.map(|session| session.id().to_string()),
        user: names_users
            .then(|| logins::user_of(shared, &conn.identities()))
            .flatten(),
        requests: stats.received,
        connected_ms: Some(shared.clock.mono().since(conn.opened)),
        timeout_ms: session.map(|session| session.timeout_ms()),
        latency_ms: Some(stats.latency.average()),
        outstanding: Some(conn.in_flight.load(Ordering::Relaxed)),
        ephemerals: Some(ephemerals),
        watches: by_kind(shared.watches.0.lock().counts_of(conn.id)),
    }
}

pub(super) const fn by_kind(counts: WatchCounts) -> Watches {
    Watches {
        watches: Some(counts.total()),
        data_watches: Some(counts.data),
        child_watches: Some(counts.children),
        persistent_watches: Some(counts.persistent),
        recursive_watches: Some(counts.recursive),
    }
}

/// A path and the numbers of clients that watch its data and its children.
pub(super) struct Watched {
    path: Arc<str>,
    data: usize,
    children: usize,
}

/// Handles the console's `watches` request: returns the total number of watches and the most watched paths. Omits a
/// path if ACLs would keep the caller from finding it by browsing the tree.
pub(super) fn watches(shared: &Arc<Shared>, console: &Arc<Console>, caller: &Caller) -> Answer {
    let (totals, all) = {
        let watches = shared.watches.0.lock();
        (watches.totals(), watches.len())
    };
    let select: fn(&Console) -> &Kept<Vec<Watched>> = |console| &console.watched;
    let found = kept::latest(shared, console, select, count_watches);
    let most: Option<Vec<Value>> = match found {
        None => None,
        Some(found) => {
            let replica = nodes::serving(shared)?;
            let visible = found
                .iter()
                .filter(|watched| nodes::is_listed(replica.tree(), &watched.path, caller));
            let shown = visible.take(SHOWN_MAX);
            Some(
                shown
                    .map(|watched| json!({ "path": &*watched.path, "clients": watched.data, "childClients": watched.children }))
                    .collect(),
            )
        }
    };
    Ok(json!({
        "watches": totals.watches,
        "childWatches": all - totals.watches,
        "connections": totals.connections,
        "paths": totals.paths,
        "most": most,
    }))
}

fn count_watches(shared: &Shared) -> Option<Vec<Watched>> {
    let mut counts: HashMap<Arc<str>, [usize; 2]> = HashMap::new();
    let mut cursors = [WatchCursor::default(), WatchCursor::default()];
    let mut page = Vec::with_capacity(WATCHES_PER_LOCK);
    let paths_max = shared
        .memory
        .shares
        .get()
        .within(Buffer::Listings, PATHS_MAX * PATH_BYTES)
        / PATH_BYTES;
    let mut has_more = true;
    while has_more {
        if shared.is_stopping() {
            return None;
        }
        // Both walks examine the same entries, so they end together.
        let watches = shared.watches.0.lock();
        has_more = watches.walk(&mut cursors[0], WATCHES_PER_LOCK, |_, path| {
            page.push((path.clone(), 0))
        });
        watches.walk_children(&mut cursors[1], WATCHES_PER_LOCK, |_, path| {
            page.push((path.clone(), 1))
        });
        drop(watches);
        for (path, kind) in page.drain(..) {
            if counts.len() < paths_max || counts.contains_key(&path) {
                counts.entry(path).or_default()[kind] += 1;
            }
        }
    }
    let mut watched: Vec<Watched> = counts
        .into_iter()
        .map(|(path, [data, children])| Watched { path, data, children })
        .collect();
    let rank = |watched: &Watched| Reverse(watched.data + watched.children);
    watched.sort_unstable_by(|one, other| (rank(one), &one.path).cmp(&(rank(other), &other.path)));
    watched.truncate(FOUND_MAX);
    Some(watched)
}
