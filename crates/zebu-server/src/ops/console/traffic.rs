//! Who does what on this server: the busiest paths and clients, and the connections of sessions.
//!
//! The console asks on the admin port. `zebu top`, `zebu who` and the consoles of other members ask on the client port.
//! Paths are node data, so [`gate`] and the ACLs decide about them on both ports.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use serde::Deserialize as _;
use serde_json::{Value, json};
use zebu_client::control::{Activity, ClientLoad, Connections, Culprits, GetActivity, GetConnections, PathLoad, Rates};
use zebu_node::WatchCounts;
use zebu_proto::{Id, SessionId, path};

use super::{clients, nodes};
use crate::base::ends::address;
use crate::ops::culprits;
use crate::ops::words::connections;
use crate::state::gate::{self, Origin};
use crate::state::logins;
use crate::state::shared::Shared;
use crate::telemetry::stats::{Load, Recent};

/// Maximum number of paths, and of clients, in a report.
const ROWS_MAX: usize = 100;
/// Maximum number of further clients, which are shown for their watches.
const WATCHERS_MAX: usize = 20;
/// Number of children of one node that get their own rows. The others share the row `PARENT/*`.
const SIBLINGS_MAX: usize = 10;
const CLIENTS_HIDDEN: &str = "This server shows its clients on its loopback address. Elsewhere, 4lw.commands.whitelist must have stat or \
    cons. If that is not set, a known user's --auth-file or a certificate does too.";
const PATHS_HIDDEN: &str = "This server shows paths on its loopback address, and with a known user's --auth-file or a certificate (console.nodes=known).";

/// The sender of a control request.
pub(crate) struct Asker {
    pub(crate) address: IpAddr,
    pub(crate) is_local: bool,
    pub(crate) ids: Vec<Id>,
}

impl Asker {
    /// Returns the origin and the identities that count. A console forwards a request without its visitor's login.
    pub(crate) fn standing(&self, shared: &Shared, is_forwarded: bool) -> (Origin, &[Id]) {
        match is_forwarded {
            false => (Origin::of(self.is_local), &self.ids),
            true if self.is_local || shared.is_other_member(self.address) => (Origin::Member, &[]),
            true => (Origin::Elsewhere, &[]),
        }
    }
}

/// Answers the request `activity` on the client port.
pub(crate) fn answer_activity(shared: &Shared, asker: &Asker, request: &Value) -> Value {
    let GetActivity { is_forwarded } = GetActivity::deserialize(request).unwrap_or_default();
    let (origin, ids) = asker.standing(shared, is_forwarded);
    let admitted = gate::admit_to_statistics(shared, origin, ids);
    let reader = admitted.map(|()| ids).map_err(|closed| match closed {
        // The visitor's login does not come along, so advice to log in would not help.
        gate::Closed::NotKnown | gate::Closed::NotProved if is_forwarded => {
            "It shows its paths only in its own console.".to_owned()
        }
        gate::Closed::NotProved => PATHS_HIDDEN.to_owned(),
        closed => closed.to_string(),
    });
    let names_users = !gate::is_stranger(shared, origin, ids);
    let mut report = activity(shared, reader, shows_clients(shared, origin, ids), names_users);
    // Whoever knows the id of a session can take it over, and `stat` does not show it.
    if origin != Origin::Here && !shared.current_config().four_letter_words.allows("cons") {
        report.clients.iter_mut().for_each(|client| client.session = None);
    }
    json!(report)
}

/// Answers the request `connections` on the client port.
pub(crate) fn answer_connections(shared: &Shared, asker: &Asker, request: &Value) -> Result<Value, String> {
    let request = GetConnections::deserialize(request).ok();
    let is_forwarded = request.as_ref().is_some_and(|request| request.is_forwarded);
    let (origin, ids) = asker.standing(shared, is_forwarded);
    if !shows_clients(shared, origin, ids) {
        return Err(CLIENTS_HIDDEN.to_owned());
    }
    let sessions = request.and_then(|request| request.sessions.iter().map(|id| session_id(id)).collect());
    let sessions = sessions.ok_or("sessions must be a list of ids such as 0x1f")?;
    let names_users = !gate::is_stranger(shared, origin, ids);
    Ok(json!(connections_of(shared, &sessions, names_users)))
}

/// Answers the request `culprits` on the client port.
pub(crate) fn answer_culprits(shared: &Shared, asker: &Asker) -> Value {
    let (origin, ids) = asker.standing(shared, false);
    let admitted = gate::admit_to_statistics(shared, origin, ids);
    culprits::refresh(shared);
    let culprits = culprits::report(shared, admitted.ok().map(|()| ids));
    json!(Culprits { culprits })
}

/// Returns whether a caller of the client port may see the addresses of clients.
pub(crate) fn shows_clients(shared: &Shared, origin: Origin, ids: &[Id]) -> bool {
    let words = &shared.current_config().four_letter_words;
    match words.is_default() {
        true => !gate::is_stranger(shared, origin, ids),
        false => origin == Origin::Here || words.allows("stat") || words.allows("cons"),
    }
}

pub(super) fn session_id(text: &str) -> Option<SessionId> {
    Some(SessionId(
        u64::from_str_radix(text.strip_prefix("0x")?, 16).ok()?.cast_signed(),
    ))
}

/// Describes this server's connections that belong to one of `sessions`.
pub(super) fn connections_of(shared: &Shared, sessions: &HashSet<SessionId>, names_users: bool) -> Connections {
    let mut found = Vec::new();
    connections::for_each(shared, |conn| {
        if conn.closing().is_none()
            && conn
                .session_handle()
                .is_some_and(|session| sessions.contains(&session.id()))
        {
            found.push(clients::describe(shared, conn, names_users));
        }
    });
    Connections { clients: found }
}

/// Reports requests per second. `reader` has the identities for ACLs, or the reason why no paths are shown.
pub(super) fn activity(
    shared: &Shared,
    reader: Result<&[Id], String>,
    shows_clients: bool,
    names_users: bool,
) -> Activity {
    let recent = shared.stats.busiest.recent(shared.clock.mono());
    #[allow(clippy::cast_precision_loss, reason = "rates for people")]
    let rate = |count: u64| Some((count as f64 * 1e5 / recent.window_ms as f64).round() / 100.0);
    let rates = |load: Load| Rates {
        requests: rate(load.total()),
        reads: rate(load.reads),
        writes: rate(load.writes),
    };
    let mut notes = Vec::from_iter((!shows_clients).then(|| CLIENTS_HIDDEN.to_owned()));
    let paths = reader
        .and_then(|ids| visible_paths(shared, &recent, ids))
        .unwrap_or_else(|why| {
            notes.push(why);
            Vec::new()
        });
    let paths = paths.into_iter().map(|(path, load)| PathLoad {
        path,
        rates: rates(load),
    });
    let senders = if shows_clients {
        senders(shared, &recent)
    } else {
        Vec::new()
    };
    let listed = senders
        .iter()
        .map(|((session, _), ..)| *session)
        .filter(|_| names_users);
    let users = users_of(shared, &listed.collect());
    let clients = senders.into_iter().map(|((session, peer), load, watches)| ClientLoad {
        address: address(peer),
        session: Some(session.to_string()),
        user: users.get(&(session, peer)).cloned(),
        rates: rates(load),
        watches: clients::by_kind(watches),
    });
    Activity {
        paths: paths.take(ROWS_MAX).collect(),
        clients: clients.collect(),
        notes,
        rates: rates(recent.total),
    }
}

/// Returns the users of the connections that belong to one of `sessions`.
fn users_of(shared: &Shared, sessions: &HashSet<SessionId>) -> HashMap<(SessionId, SocketAddr), String> {
    let mut users = HashMap::new();
    connections::for_each(shared, |conn| {
        if let Some(session) = conn.session_handle().filter(|session| sessions.contains(&session.id())) {
            let user = logins::user_of(shared, &conn.identities());
            users.extend(user.map(|user| ((session.id(), conn.peer), user)));
        }
    });
    users
}

/// Returns the busiest clients, and then those with the most watches, which may well be idle.
fn senders(shared: &Shared, recent: &Recent) -> Vec<((SessionId, SocketAddr), Load, WatchCounts)> {
    let mut watching = HashMap::new();
    connections::for_each(shared, |conn| {
        let watches = shared.watches.0.lock().counts_of(conn.id);
        if let Some(session) = conn.session_handle().filter(|_| watches.total() > 0) {
            watching.insert((session.id(), conn.peer), watches);
        }
    });
    let busiest = ranked(recent.senders.clone()).into_iter().take(ROWS_MAX);
    let mut rows: Vec<_> = busiest
        .map(|(sender, load)| (sender, load, watching.remove(&sender).unwrap_or_default()))
        .collect();
    let mut others = Vec::from_iter(watching);
    others.sort_unstable_by_key(|(sender, watches)| (Reverse(watches.total()), *sender));
    let others = others.into_iter().take(WATCHERS_MAX);
    rows.extend(others.map(|(sender, watches)| {
        (
            sender,
            recent.senders.get(&sender).copied().unwrap_or_default(),
            watches,
        )
    }));
    rows
}

/// Returns the rows for a reader with these identities, busiest first. No request is in two rows.
fn visible_paths(shared: &Shared, recent: &Recent, ids: &[Id]) -> Result<Vec<(String, Load)>, String> {
    let mut rows = Vec::new();
    let mut rests = recent.parents.clone();
    let mut siblings = HashMap::<&str, usize>::new();
    let valid = recent.paths.iter().filter(|(path, _)| path::is_valid(path));
    for (path, load) in ranked(valid.map(|(path, load)| (path, *load))) {
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        let count = siblings.entry(parent).or_default();
        *count += 1;
        if *count > SIBLINGS_MAX {
            continue;
        }
        if let Some(rest) = rests.get_mut(parent) {
            rest.take_away(load);
        }
        rows.push((path.clone(), load));
    }
    let rests = rests.into_iter().map(|(parent, rest)| (parent + "/*", rest));
    rows.extend(rests.filter(|(path, rest)| rest.total() > 0 && path::is_valid(path)));
    let mut visible = HashMap::<String, Load>::new();
    for (path, load) in rows {
        // The lock is taken for each path, so that writers do not wait for the whole list.
        let replica = nodes::serving(shared).map_err(|refusal| refusal.text.to_string())?;
        if let Some(shown) = gate::shown_as(replica.tree(), path, ids) {
            *visible.entry(shown).or_default() += load;
        }
    }
    Ok(ranked(visible))
}

fn ranked<K: Ord>(loads: impl IntoIterator<Item = (K, Load)>) -> Vec<(K, Load)> {
    let mut rows = Vec::from_iter(loads);
    rows.sort_unstable_by(|one, other| (Reverse(one.1.total()), &one.0).cmp(&(Reverse(other.1.total()), &other.0)));
    rows
}
