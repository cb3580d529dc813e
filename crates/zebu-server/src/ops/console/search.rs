//! Finds nodes by a part of their name.

use std::sync::Arc;

use serde_json::json;
use zebu_http::Request;

use super::caller::Caller;
use super::{Answer, Console, Refusal, aside, nodes};
use crate::state::shared::Shared;

/// A search ends when it has found this many paths, or bytes of paths.
const FOUND_MAX: usize = 100;
const FOUND_BYTES_MAX: usize = 256 << 10;
/// Number of steps for one request, which cover half a million nodes. The page asks for the rest.
const STEPS_MAX: usize = 500;

/// Handles the `search` request: returns the paths that the caller could find by listing, and whose last name contains
/// `name` in any case. `next` is the parameter `from` of the request that continues the search, and `hasMore` says that
/// there are more matches than are shown.
pub(super) async fn search(shared: &Arc<Shared>, console: &Console, caller: Caller, request: &Request) -> Answer {
    let wanted = request.parameter("name").unwrap_or_default().to_lowercase();
    if wanted.is_empty() {
        return Err(Refusal::bad_parameter("Type a part of a name."));
    }
    let mut next = u32::try_from(nodes::number(request, "from", 0)?).ok();
    aside(shared, console, move |shared| {
        let (mut paths, mut bytes) = (Vec::new(), 0);
        for _ in 0..STEPS_MAX {
            let Some(from) = next else { break };
            let found;
            let matches = |name: &str| name.to_lowercase().contains(&wanted);
            (found, next) = nodes::serving(shared)?.tree().search(from, matches);
            for node in found {
                // The lock is taken for each node, because its ancestors may be many.
                let replica = nodes::serving(shared)?;
                let is_listed = node.is_listed(replica.tree(), &caller.ids);
                let Some(path) = is_listed.then(|| node.path(replica.tree())).flatten() else {
                    continue;
                };
                if paths.len() == FOUND_MAX || bytes > FOUND_BYTES_MAX {
                    return Ok(json!({ "paths": paths, "next": null, "hasMore": true }));
                }
                bytes += path.len();
                paths.push(path);
            }
        }
        Ok(json!({ "paths": paths, "next": next, "hasMore": false }))
    })
    .await
}
