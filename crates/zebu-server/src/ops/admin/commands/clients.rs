//! Admin commands for connections, sessions and watches.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::json::{Fields, Json};
use super::{fields, text_of};
use crate::base::java_text::Address;
use crate::connection::conn::Conn;
use crate::ops::words::listing::{Listing, Order, Subject};
use crate::ops::words::{connections, dump};
use crate::state::shared::Shared;

/// How much detail to report for each connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// The first five fields, for `stats`.
    Brief,
    /// All fields, for `connections`.
    Full,
}

/// Returns `before`, followed by the two lists of [`list`] without a connection.
pub(super) fn with_empty_lists(mut before: Fields) -> Fields {
    before.extend(["connections", "secure_connections"].map(|name| (name.to_owned(), Json::List(Vec::new()))));
    before
}

/// Returns `before`, followed by two lists of connections: those of the regular client port, and those of the port for TLS.
pub(super) fn list(before: Fields, form: Form, command: &str) -> Listing {
    const BETWEEN: &str = " ],\n  \"secure_connections\" : [";
    let text = text_of(with_empty_lists(before), command, Json::Null);
    let (head, tail) = text.rsplit_once(BETWEEN).unwrap_or((&text, ""));
    let (mut after, mut is_secure, mut separator) = (None, false, " ");
    let add = move |shared: &Shared, out: &mut String| {
        let has_more = connections::visit_page(shared, &mut after, |conn| {
            if conn.is_on_secure_port == is_secure {
                let described = Json::Object(describe(shared, conn, form)).to_string();
                out.extend([
                    std::mem::replace(&mut separator, ", "),
                    &described.replace('\n', "\n  "),
                ]);
            }
        });
        let begins_second_list = !has_more && !is_secure;
        if begins_second_list {
            out.push_str(BETWEEN);
            (is_secure, separator) = (true, " ");
        }
        has_more || begins_second_list
    };
    Listing::new(Subject::Plain(Box::new(add)), |_, _| {}, [head, tail].map(String::from))
}

/// Source: `ServerCnxn.getConnectionInfo`.
fn describe(shared: &Shared, conn: &Arc<Conn>, form: Form) -> Fields {
    let (stats, unsent) = {
        let queue = conn.outbox.peek();
        (queue.stats, queue.lengths().total())
    };
    let address = Address(conn.peer).to_string();
    let mut described = fields([
        ("remote_socket_address", address.trim_start_matches('/').into()),
        ("interest_ops", i32::from(connections::interests(conn, unsent)).into()),
        ("outstanding_requests", conn.in_flight.load(Ordering::Relaxed).into()),
        ("packets_received", stats.received.into()),
        ("packets_sent", stats.sent.into()),
    ]);
    if form == Form::Brief {
        return described;
    }
    let session = conn.session_handle();
    let established = conn.established_at.get().copied().unwrap_or_else(|| {
        let now = shared.clock.now();
        let age_ms = i64::try_from(now.mono.since(conn.opened)).unwrap_or(i64::MAX);
        zebu_proto::WallMillis(now.wall.0.saturating_sub(age_ms))
    });
    let latency = &stats.latency;
    described.extend(fields([
        ("session_id", session.map_or(0, |session| session.id().0).into()),
        (
            "last_operation",
            stats.last_op.map_or("NA", connections::op_name).into(),
        ),
        ("established", established.0.into()),
        (
            "session_timeout",
            session.map_or(0, |session| session.timeout_ms()).into(),
        ),
        ("last_cxid", stats.last_cxid.into()),
        ("last_zxid", stats.last_zxid.into()),
        ("last_response_time", stats.last_response_ms.into()),
        ("last_latency", stats.last_latency_ms.into()),
        ("min_latency", latency.min.into()),
        (
            "avg_latency",
            latency.total.checked_div(latency.count).unwrap_or(0).into(),
        ),
        ("max_latency", latency.max.into()),
    ]));
    described
}

pub(super) fn reset_connections(shared: &Shared) -> Fields {
    connections::for_each(shared, connections::reset);
    Vec::new()
}

/// Lists sessions by expiry time. The last field is for the ephemeral nodes.
///
/// Source: `LearnerSessionTracker.getSessionExpiryMap`, `DataTree.getEphemerals`.
pub(super) fn dump(shared: &Shared, sessions: &dump::Sessions) -> Fields {
    let expiring = dump::expiring(shared, sessions).into_iter();
    let expiring = expiring.map(|(end, sessions)| {
        let ids: Vec<i64> = sessions.iter().map(|session| session.0).collect();
        (end.0.to_string(), ids.into())
    });
    fields([
        ("expiry_time_to_session_ids", Json::Object(expiring.collect())),
        ("session_id_to_ephemeral_paths", Json::Object(Vec::new())),
    ])
}

pub(super) fn watch_summary(shared: &Shared) -> Fields {
    let totals = shared.watches.0.lock().totals();
    fields([
        ("num_connections", totals.connections.into()),
        ("num_paths", totals.paths.into()),
        ("num_total_watches", totals.watches.into()),
    ])
}

/// Returns the field for the watches.
pub(super) fn watches(order: Order) -> Fields {
    let name = match order {
        Order::BySession => "session_id_to_watched_paths",
        Order::ByPath => "path_to_session_ids",
    };
    fields([(name, Json::Object(Vec::new()))])
}
