//! Documents about the whole ensemble. Each is a list of the answers of this server and of the other members.

use std::collections::HashSet;
use std::sync::Arc;

use serde_json::{Value, json};
use zebu_client::control::{GetActivity, GetConnections};
use zebu_http::Request;

use super::caller::Caller;
use super::{Answer, Console, Refusal, aside, members, traffic};
use crate::state::shared::Shared;

/// So many ids fit into one control request.
const SESSIONS_MAX: usize = 100;

/// Handles the `activity` request: the busiest paths and clients. A visitor who may not see nodes gets only clients.
pub(super) async fn activity(shared: &Arc<Shared>, console: &Console, caller: Result<Caller, Refusal>) -> Answer {
    let mut others = members::ask_others(shared, console, &GetActivity { is_forwarded: true }).await;
    if caller.is_err() {
        others.iter_mut().for_each(|other| other["paths"] = json!([]));
        hide_users(&mut others);
    }
    let own = aside(shared, console, move |shared| {
        let reader = caller
            .as_ref()
            .map(|caller| &caller.ids[..])
            .map_err(|refusal| refusal.text.to_string());
        Ok(json!(traffic::activity(shared, reader, true, caller.is_ok())))
    });
    Ok(document(shared, own.await?, others))
}

/// Handles the `session` request: the connections of the sessions in `id`, which are separated by commas.
pub(super) async fn session(shared: &Arc<Shared>, console: &Console, request: &Request, names_users: bool) -> Answer {
    let ids = request.parameter("id").unwrap_or_default().split(',');
    let ids: Option<HashSet<_>> = ids.map(traffic::session_id).collect();
    let ids = ids.filter(|ids| ids.len() <= SESSIONS_MAX);
    let ids = ids.ok_or_else(|| Refusal::bad_parameter("This is not the id of a session, or there are too many."))?;
    let question = GetConnections {
        sessions: ids.iter().map(ToString::to_string).collect(),
        is_forwarded: true,
    };
    let mut others = members::ask_others(shared, console, &question).await;
    if !names_users {
        hide_users(&mut others);
    }
    let own = aside(shared, console, move |shared| {
        Ok(json!(traffic::connections_of(shared, &ids, names_users)))
    });
    Ok(document(shared, own.await?, others))
}

/// Other members name the users, and leave it to this one who may see them.
fn hide_users(answers: &mut [Value]) {
    let clients = answers
        .iter_mut()
        .filter_map(|answer| answer.get_mut("clients")?.as_array_mut());
    for client in clients.flatten().filter_map(Value::as_object_mut) {
        client.remove("user");
    }
}

fn document(shared: &Shared, mut own: Value, mut servers: Vec<Value>) -> Value {
    let config = &shared.config;
    own["id"] = config
        .server_id
        .filter(|_| config.is_distributed())
        .map(|sid| sid.0)
        .into();
    servers.push(own);
    servers.sort_by_key(|server| server["id"].as_i64());
    json!({ "servers": servers })
}
