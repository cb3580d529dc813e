//! Control requests: how zebu's own commands reach a server on its client port.
//!
//! The client port is the one address that an operator can know of every member; the admin port is often closed. A
//! request needs no session, because a draining server and a leader with `leaderServes=no` grant none. It is the first
//! and only line of its connection, and the answer is one JSON object:
//!
//! ```text
//! zebu{"command": "drain", "auth": "super:PASSWORD", "over_ms": 5000}
//! {"error": "not authorized: ...", "status": 403}
//! ```
//!
//! Other servers take the first four bytes for the length of an oversized frame, and close the connection.

use std::sync::Arc;

use serde_json::Value;
use zebu_http::StatusCode;
use zebu_node::{Close, Connection as _, auth};
use zebu_proto::Id;
use zebu_proto::jute::Write as _;
use zebu_tree::access;

use super::credentials;
use super::json::Json;
use super::maintenance::{self, Arguments, Maintenance, REQUEST_BYTES_MAX, Refusal, invalid};
use crate::connection::conn::ConnHandle;
use crate::ops::console::traffic;
use crate::ops::words;
use crate::state::gate;
use crate::state::shared::Shared;

/// The first bytes of a control request.
pub(crate) const MARK: [u8; 4] = *b"zebu";

/// Takes over the connection if `bytes`, which follow the mark, are a whole request or too many. Returns whether it has.
pub(crate) fn accept(shared: &Arc<Shared>, conn: &ConnHandle, bytes: &[u8]) -> bool {
    let request = match bytes.iter().take(REQUEST_BYTES_MAX).position(|byte| *byte == b'\n') {
        Some(end) => Arguments::parse(&bytes[..end]),
        None if bytes.len() < REQUEST_BYTES_MAX => return false,
        None => Err(invalid(format!("the request is longer than {REQUEST_BYTES_MAX} bytes"))),
    };
    let (shared, conn) = (shared.clone(), conn.clone());
    tokio::spawn(async move {
        let answer = async { answer(&shared, &conn, request?).await }.await;
        let failure =
            |(status, error): Refusal| serde_json::json!({"error": error, "status": status.as_u16()}).to_string();
        let text = answer.unwrap_or_else(failure) + "\n";
        conn.outbox.lock().rope.put(text.as_bytes());
        conn.close(Close::AfterOutput);
    });
    true
}

async fn answer(shared: &Arc<Shared>, conn: &ConnHandle, mut arguments: Arguments) -> Result<String, Refusal> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let command = arguments.take("command", text)?.unwrap_or_default();
    let login = arguments.take("auth", text)?;
    let proved = auth::authenticate(
        &shared.clients.auth,
        access::DIGEST,
        login.as_deref().map(str::as_bytes),
        "",
    );
    let ids = [&conn.ids()[..], &proved.unwrap_or_default()].concat();
    let peer = conn.peer;
    let work = match command.as_str() {
        "state" => return describe(shared, move |shared| Ok(state(shared, &ids))).await,
        "activity" => {
            let request = Value::Object(arguments.0);
            return describe(shared, move |shared| {
                Ok(traffic::answer_activity(shared, &ids, peer, &request))
            })
            .await;
        }
        "connections" => {
            let request = Value::Object(arguments.0);
            return describe(shared, move |shared| {
                traffic::answer_connections(shared, peer, &request)
            })
            .await;
        }
        "drain" => Maintenance::Drain,
        "move_leader" => Maintenance::MoveLeader,
        _ => return Err((StatusCode::NOT_FOUND, format!("unknown command {command:?}"))),
    };
    if !may_maintain(shared, &ids) {
        shared
            .clients
            .faults
            .refused(peer, &format!("not authorized for the command {command}"));
        let status = login.map_or(StatusCode::UNAUTHORIZED, |_| StatusCode::FORBIDDEN);
        let text = "not authorized: this needs the superuser (DigestAuthenticationProvider.superDigest), all permissions on / by name, or the permission for reconfig; a login by SASL does not count";
        return Err((status, text.to_owned()));
    }
    Ok(Json::Object(work.begin(shared, arguments).await?).to_string())
}

/// Makes an answer whose cost grows with the number of clients, without delaying them.
async fn describe<T: ToString>(
    shared: &Arc<Shared>,
    make: impl FnOnce(&Shared) -> Result<T, String> + Send + 'static,
) -> Result<String, Refusal> {
    let failed = || (StatusCode::INTERNAL_SERVER_ERROR, "the server is stopping".to_owned());
    let turn = words::wait_for_turn(&shared.clients.words.listings)
        .await
        .ok_or_else(failed)?;
    let made = words::on_another_thread(turn, shared, |shared| Ok(make(shared)?.to_string())).await;
    made.ok_or_else(failed)?.map_err(invalid)
}

fn state(shared: &Shared, ids: &[Id]) -> Json {
    let mut fields = maintenance::state(shared);
    if shared.config.four_letter_words.allows("conf") || may_maintain(shared, ids) {
        let list = shared.ensemble.membership.read().config.to_string();
        fields.push(("members".to_owned(), list.into()));
    }
    Json::Object(fields)
}

/// A client port that enforces a login does so here too, except for the superuser: a control request cannot use SASL.
fn may_maintain(shared: &Shared, ids: &[Id]) -> bool {
    let is_admitted = ids.iter().any(|id| id.scheme == access::SUPER) || !gate::lacks_required_id(&shared.config, ids);
    is_admitted && (credentials::may_administer(shared, ids) || credentials::may_reconfigure(shared, ids))
}
