//! Server and ensemble status.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};
use zebu_http::Request;
use zebu_proto::Sid;

use super::walk::Limits;
use super::{Console, members, place};
use crate::ops::metrics::conditions;
use crate::state::gate;
use crate::state::shared::{ServerRole, Shared};
use crate::telemetry::stats::{Reading, fine};

/// Handles the `status` request. The values come from the same sources as the replies to four-letter words.
pub(super) fn status(shared: &Arc<Shared>, console: &Arc<Console>, request: &Request) -> Value {
    let role = shared.role();
    let leader = leader(shared, console);
    let (zxid, nodes, ephemerals, data_bytes) = {
        let replica = shared.replica.read();
        let tree = replica.tree();
        (
            replica.reported_zxid(),
            tree.node_count(),
            tree.ephemeral_count(),
            tree.data_bytes(),
        )
    };
    let members = members::members(shared, console, leader, zxid);
    let warning = conditions::summary(shared);
    let requests = |reading: Reading| json!({ "count": reading.count, "totalMs": fine::to_ms(reading.total) });
    json!({
        "server": {
            "id": shared.config.is_distributed().then(|| shared.config.server_id.map(|sid| sid.0)),
            "role": role.name(),
            "isServing": shared.serves_clients(),
        },
        "leader": leader.map(|sid| sid.0),
        "members": members,
        "uptimeMs": shared.clock.mono().0,
        "reads": requests(shared.stats.read_latency.read()),
        "writes": requests(shared.stats.update_latency.read()),
        "sessions": shared.clients.sessions.load(Ordering::Relaxed),
        "localSessions": shared.clients.local_sessions.load(Ordering::Relaxed),
        "connections": shared.clients.conns.lock().len(),
        "watches": shared.watches.0.lock().len(),
        "outstanding": shared.clients.limits.outstanding(),
        "nodes": nodes,
        "ephemerals": ephemerals,
        "dataBytes": data_bytes,
        "zxid": zxid.to_string(),
        "freeBytes": shared.storage.disk_room.free_bytes(),
        "warning": warning,
        "isHere": place::is_here(request),
        "needsLogin": !gate::changes_without_login(&shared.config, place::is_here(request)),
        "checksPasswords": shared.config.auth.checks_passwords,
        // Java matches no `sasl` entry to a `digest` login.
        "namesUsers": shared.config.auth.checks_passwords && shared.config.sasl.acl_scheme && !console.members.may_have_java(),
        "valueBytesMax": shared.clients.frame_bytes_max,
        "subtreeLimits": Limits::of(shared),
    })
}

/// Returns the leader, if this server knows it. An observer may know only the follower it is connected to.
fn leader(shared: &Shared, console: &Console) -> Option<Sid> {
    match shared.role() {
        ServerRole::Leader => shared.config.server_id,
        ServerRole::Follower => Some(Sid(shared.ensemble.leader_stats.master.load(Ordering::Relaxed))),
        ServerRole::Observer => console.members.leader(),
        ServerRole::Standalone | ServerRole::Looking | ServerRole::ReadOnly => None,
    }
}
