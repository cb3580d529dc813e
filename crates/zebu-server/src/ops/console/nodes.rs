//! Serves single nodes, limited to what the caller may read.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::RwLockReadGuard;
use serde_json::{Value, json};
use zebu_http::Request;
use zebu_node::Replica;
use zebu_proto::{ErrorCode, Owner, Perms, Zxid, path};
use zebu_tree::{NodeView, Tree, access};

use super::caller::Caller;
use super::{Answer, Refusal, acls};
use crate::state::shared::Shared;

/// Maximum amount of node data in one response, in bytes. Requests that do not specify a limit get up to `DATA_BYTES`.
pub(super) const DATA_BYTES_MAX: usize = 1 << 20;
const DATA_BYTES: usize = 64 << 10;

/// Read-locks the tree. Returns an error if this server is not serving clients.
pub(super) fn serving(shared: &Shared) -> Result<RwLockReadGuard<'_, Replica>, Refusal> {
    let replica = shared.replica.read();
    if !replica.is_serving() || !shared.serves_clients() {
        return Err(Refusal::not_serving());
    }
    Ok(replica)
}

/// Returns whether the caller can discover this path by listing children, which requires read permission on every
/// ancestor.
pub(super) fn is_listed(tree: &Tree, path: &str, caller: &Caller) -> bool {
    let slashes = path.match_indices('/').map(|(at, _)| &path[..at]);
    slashes
        .map_while(|above| tree.node(above))
        .all(|above| caller.may_read(&above))
}

/// Handles the `node` request: returns a node's data, ACL and stat. Parameters: `path`, and `bytes` (the maximum data
/// length).
pub(super) fn node(shared: &Shared, caller: &Caller, request: &Request) -> Answer {
    let path = path_of(request)?;
    let bytes_max = number(request, "bytes", DATA_BYTES)?.min(DATA_BYTES_MAX);
    let (data, mut document, refusals) = {
        let replica = serving(shared)?;
        let node = replica.tree().node(path).ok_or(ErrorCode::NoNode)?;
        if !caller.may_read(&node) {
            return Err(ErrorCode::NoAuth.into());
        }
        let data = node.data().as_bytes();
        let data = data[..data.len().min(bytes_max)].to_vec();
        let tree = replica.tree();
        (data, describe(tree, &node, caller), refusals(tree, path, caller))
    };
    document["path"] = path.into();
    document["refusals"] = refusals;
    document["data"] = STANDARD.encode(data).into();
    Ok(document)
}

/// Says for each kind of change why the caller cannot make it, so that the page can tell before the visitor types.
fn refusals(tree: &Tree, path: &str, caller: &Caller) -> Value {
    let why_not = |path, wanted| {
        caller
            .check_change(tree, path, wanted)
            .err()
            .map(|refusal| refusal.text)
    };
    json!({
        "write": why_not(path, Perms::WRITE),
        "create": why_not(path, Perms::CREATE),
        "admin": why_not(path, Perms::ADMIN),
        "delete": why_not(path::event_parent(path), Perms::DELETE),
    })
}

fn describe(tree: &Tree, node: &NodeView<'_>, caller: &Caller) -> Value {
    let stat = node.stat();
    let (kind, session, ttl_ms) = kind(tree, node);
    // As on the client port, password hashes are visible only to callers who may change the ACL.
    let acl = match node.permits(Perms::ADMIN, &caller.ids) {
        true => acls::describe(node.acl()),
        false => acls::describe(&access::masked(node.acl())),
    };
    json!({
        "acl": acl,
        "isNull": node.data().as_option().is_none(),
        "stat": {
            "czxid": stat.czxid.to_string(),
            "mzxid": stat.mzxid.to_string(),
            "pzxid": stat.pzxid.to_string(),
            "ctime": stat.ctime,
            "mtime": stat.mtime,
            "version": stat.version,
            "cversion": stat.cversion,
            "aversion": stat.aversion,
            "dataLength": stat.data_length,
            "numChildren": stat.num_children,
            "kind": kind,
            "session": session,
            "ttlMs": ttl_ms,
        },
    })
}

/// Returns a node's kind (ephemeral, container or TTL), owning session and TTL. Each is `None` if it does not apply.
pub(super) fn kind(tree: &Tree, node: &NodeView<'_>) -> (Option<&'static str>, Option<String>, Option<i64>) {
    kind_of(tree.settings().owner_rules.owner(node.stored_stat().ephemeral_owner))
}

/// Like [`kind`], for a node with this owner.
pub(super) fn kind_of(owner: Owner) -> (Option<&'static str>, Option<String>, Option<i64>) {
    match owner {
        Owner::None => (None, None, None),
        Owner::Session(session) => (Some("ephemeral"), Some(session.to_string()), None),
        Owner::Container => (Some("container"), None, None),
        Owner::Ttl(ms) => (Some("ttl"), None, Some(ms)),
    }
}

/// Returns the `path` parameter if it is a valid path.
pub(super) fn path_of(request: &Request) -> Result<&str, Refusal> {
    let path = request.parameter("path").unwrap_or_default();
    check_path(path).map(|()| path)
}

/// Refuses an invalid path with the rule that it breaks.
pub(super) fn check_path(path: &str) -> Result<(), Refusal> {
    path::check(path).map_err(|flaw| Refusal::bad_parameter(format!("This is not a valid path: {flaw}.")))
}

/// Returns a numeric parameter.
pub(super) fn number(request: &Request, name: &str, default: usize) -> Result<usize, Refusal> {
    let parsed = request.parameter(name).map_or(Ok(default), str::parse);
    parsed.map_err(|_| Refusal::bad_parameter("A parameter is not a number."))
}

/// Returns a parameter that is `true` or `false`, and `false` if it is missing.
pub(super) fn switch(request: &Request, name: &str) -> Result<bool, Refusal> {
    let parsed = request.parameter(name).map_or(Ok(false), str::parse);
    parsed.map_err(|_| Refusal::bad_parameter(format!("The parameter {name} is neither true nor false.")))
}

/// Returns a parameter that is a zxid, such as `0x1f`.
pub(super) fn zxid(request: &Request, name: &str) -> Result<Option<Zxid>, Refusal> {
    let parse = |text: &str| {
        let number = text
            .strip_prefix("0x")
            .and_then(|digits| u64::from_str_radix(digits, 16).ok());
        let zxid = number.map(|number| Zxid(number.cast_signed()));
        zxid.ok_or_else(|| Refusal::bad_parameter(format!("The parameter {name} is not a zxid.")))
    };
    request.parameter(name).map(parse).transpose()
}
