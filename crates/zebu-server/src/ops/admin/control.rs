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
//! Only a login by SASL can come before the request, as lines of the same form. Each has a token in Base64, and is
//! answered before the next is sent. A token that is too long for one line is sent in pieces with `"more": true`.
//!
//! ```text
//! zebu{"command": "sasl", "token": "..."}
//! {"token": "..."}
//! ```
//!
//! [`zebu_client::control`] has the fields of requests and answers.
//!
//! Other servers take the first four bytes for the length of an oversized frame, and close the connection.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use zebu_client::control::{
    Data, Drain, EndSession, GetActivity, GetConnections, GetCulprits, GetLogins, GetSessions, GetSettings, GetState,
    MoveLeader, Request as _,
};
use zebu_config::Config;
use zebu_http::StatusCode;
use zebu_node::{Close, Connection as _};
use zebu_proto::jute::Write as _;
use zebu_proto::{Id, Perms, SessionId, Zxid};
use zebu_tree::{CONFIG, Tree, access};

use super::credentials;
use super::json::{Json, fields_of};
use super::maintenance::{self, Arguments, Maintenance, REQUEST_BYTES_MAX, Refusal, invalid};
use crate::connection::conn::ConnHandle;
use crate::connection::sasl::ControlLogin;
use crate::ops::console::traffic::{self, Asker};
use crate::ops::{sessions, sharing, strangers, words};
use crate::state::gate;
use crate::state::logins::{self, Failed};
use crate::state::shared::Shared;
use crate::telemetry::audit::{CommandStage, Operation};

const LOG_TARGET: &str = "zebu_server::admin::control";

/// How long the request `state` waits for the lock of the tree. It must also be answered while the server is stuck.
const TREE_TIMEOUT: Duration = Duration::from_millis(100);

/// The first bytes of a control request.
pub(crate) const MARK: [u8; 4] = *b"zebu";

/// What [`accept`] has taken.
pub(crate) enum Taken {
    /// The line is incomplete.
    Nothing,
    /// All bytes, which were a step of a login.
    Line,
    /// The connection, which is closed after the answer.
    Connection,
}

/// Handles `bytes`, which follow the mark, if they are a whole line or too many.
pub(crate) fn accept(shared: &Arc<Shared>, conn: &ConnHandle, bytes: &[u8]) -> Taken {
    let end = bytes.iter().take(REQUEST_BYTES_MAX).position(|byte| *byte == b'\n');
    let request = match end {
        Some(end) => Arguments::parse(&bytes[..end]),
        None if bytes.len() < REQUEST_BYTES_MAX => return Taken::Nothing,
        None => Err(invalid(format!("the request is longer than {REQUEST_BYTES_MAX} bytes"))),
    };
    let request = match request {
        Ok(line) if line.0.get("command").is_some_and(|command| command == "sasl") => {
            let reply = match end == Some(bytes.len() - 1) {
                true => log_in(shared, conn, line),
                false => Err(invalid("a token must be answered before more is sent".to_owned())),
            };
            match reply {
                Ok(token) => {
                    let text = format!("{}\n", json!({"token": STANDARD.encode(token)}));
                    conn.outbox.lock().rope.put(text.as_bytes());
                    return Taken::Line;
                }
                Err(refusal) => Err(refusal),
            }
        }
        request => request,
    };
    let (shared, conn) = (shared.clone(), conn.clone());
    tokio::spawn(async move {
        let answer = async { answer(&shared, &conn, request?).await }.await;
        let failure = |(status, error): Refusal| json!({"error": error, "status": status.as_u16()}).to_string();
        let text = answer.unwrap_or_else(failure) + "\n";
        conn.outbox.lock().rope.put(text.as_bytes());
        conn.close(Close::AfterOutput);
    });
    Taken::Connection
}

/// Handles one line of a login by SASL, and returns the token for the caller.
fn log_in(shared: &Shared, conn: &ConnHandle, mut line: Arguments) -> Result<Vec<u8>, Refusal> {
    let users = shared.clients.users.read().clone();
    let Some(users) = users.sasl() else {
        return Err((StatusCode::NOT_FOUND, "this server has no users for SASL".to_owned()));
    };
    let piece = line.take("token", |value| STANDARD.decode(value.as_str()?).ok())?;
    let has_more = line.take("more", Value::as_bool)?.unwrap_or(false);
    let mut login = conn.control_login.lock();
    let login = login.get_or_insert_with(|| Box::new(ControlLogin::new(users)));
    let added = login.add(&piece.unwrap_or_default());
    let reply = added.and_then(|()| match has_more {
        true => Ok(Vec::new()),
        false => login.step(),
    });
    reply.map_err(|error| {
        shared.stats.requests.auth_failed.add(1);
        tracing::warn!(target: LOG_TARGET, peer = %conn.peer, %error, "connection closed: SASL authentication failed");
        (StatusCode::FORBIDDEN, "the login by SASL has failed".to_owned())
    })
}

/// Returns the identities that the caller has proved by SASL. They are those of a client with the same login.
fn sasl_ids(shared: &Shared, conn: &ConnHandle) -> Vec<Id> {
    let login = conn.control_login.lock().take();
    let Some(user) = login.as_ref().and_then(|login| login.user()) else {
        return Vec::new();
    };
    let is_super = !user.is_empty() && shared.config.auth.super_users.iter().any(|name| name == user);
    let as_super = is_super.then(|| Id::new(access::SUPER, ""));
    [Id::new(access::SASL, user)].into_iter().chain(as_super).collect()
}

async fn answer(shared: &Arc<Shared>, conn: &ConnHandle, mut arguments: Arguments) -> Result<String, Refusal> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let command = arguments.take("command", text)?.unwrap_or_default();
    let login = arguments.take("auth", text)?;
    let (peer, is_local) = (conn.peer, conn.is_local);
    let proved = match login
        .as_ref()
        .map(|login| logins::log_in(shared, login.as_bytes(), peer))
    {
        Some(Ok(ids)) => ids,
        Some(Err(Failed::WrongPassword)) => {
            return Err((
                StatusCode::FORBIDDEN,
                "not authorized: the password is wrong".to_owned(),
            ));
        }
        Some(Err(Failed::Disabled)) | None => Vec::new(),
    };
    let by_sasl = sasl_ids(shared, conn);
    let ids = [&conn.ids()[..], &proved, &by_sasl].concat();
    if gate::is_kept_out(shared, &ids) {
        logins::note_refused(shared, &ids, peer);
    }
    let authorize = |ids: &[Id], operation| {
        if may_maintain(shared, ids, is_local) {
            return Ok(());
        }
        shared.audit_command(ids, operation, CommandStage::Failed);
        shared
            .clients
            .faults
            .refused(peer, &format!("not authorized for the command {command}"));
        let status = match login.is_some() || !by_sasl.is_empty() {
            true => StatusCode::FORBIDDEN,
            false => StatusCode::UNAUTHORIZED,
        };
        let text = "not authorized: this needs the superuser (DigestAuthenticationProvider.superDigest, or superUser for SASL), all permissions on / by name, or the permission for reconfig";
        Err((status, format!("{text}; {}", credentials::seen(shared, ids))))
    };
    let asker = Asker {
        address: peer.ip(),
        is_local,
        ids: ids.clone(),
    };
    let work = match command.as_str() {
        GetState::COMMAND => return describe(shared, move |shared| Ok(state(shared, &ids, is_local))).await,
        GetActivity::COMMAND => {
            let request = Value::Object(arguments.0);
            return describe(shared, move |shared| {
                Ok(traffic::answer_activity(shared, &asker, &request))
            })
            .await;
        }
        GetCulprits::COMMAND => {
            return describe(shared, move |shared| Ok(traffic::answer_culprits(shared, &asker))).await;
        }
        GetConnections::COMMAND => {
            let request = Value::Object(arguments.0);
            return describe(shared, move |shared| {
                traffic::answer_connections(shared, &asker, &request)
            })
            .await;
        }
        GetLogins::COMMAND => {
            return describe(shared, move |shared| {
                let mut logins = strangers::report(shared, &ids, is_local);
                logins.sharing = may_maintain(shared, &ids, is_local).then(|| Box::new(sharing::report(shared)));
                Ok(json!(logins))
            })
            .await;
        }
        GetSettings::COMMAND if may_see_settings(shared, &ids, is_local) => {
            return Ok(settings(&shared.config).to_string());
        }
        GetSettings::COMMAND => {
            return Err((
                StatusCode::FORBIDDEN,
                "conf is not in 4lw.commands.whitelist".to_owned(),
            ));
        }
        GetSessions::COMMAND => {
            authorize(&ids, Operation::ListSessions)?;
            return Ok(json!(sessions::list(shared, &ids, arguments.read()?).await?).to_string());
        }
        EndSession::COMMAND => {
            let session = arguments.read::<EndSession>()?.session.map(SessionId);
            let session = session.ok_or_else(|| invalid("the field session is missing".to_owned()))?;
            authorize(&ids, Operation::EndSession(session))?;
            return Ok(json!(sessions::end(shared, ids, session).await?).to_string());
        }
        Drain::COMMAND => Maintenance::Drain,
        MoveLeader::COMMAND => Maintenance::MoveLeader,
        _ => return Err((StatusCode::NOT_FOUND, format!("unknown command {command:?}"))),
    };
    authorize(&ids, work.operation())?;
    shared.audit_command(&ids, work.operation(), CommandStage::Invoked);
    let result = work.begin(shared, arguments).await;
    let stage = result
        .as_ref()
        .map_or(CommandStage::Failed, |_| CommandStage::Succeeded);
    shared.audit_command(&ids, work.operation(), stage);
    Ok(Json::Object(result?).to_string())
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

fn state(shared: &Shared, ids: &[Id], is_local: bool) -> Json {
    let mut state = maintenance::state(shared);
    let list = shared.ensemble.membership.read().config.clone();
    let value = shared
        .ensemble
        .leader_stats
        .refusal
        .lock()
        .clone()
        .and_then(|refusal| refusal.value);
    let may_have_session =
        shared.serves_clients() && !gate::lacks_required_id(shared, ids) && !shared.config.sasl.protects_root;
    // `zebu status` would otherwise read the list in a session, which would be the first transaction of the ensemble.
    let spares_session = |tree: &Tree| {
        let may_read = tree.node(CONFIG).is_some_and(|node| node.permits(Perms::READ, ids));
        may_have_session && may_read && tree.last_zxid().counter() == 0 && tree.is_blank()
    };
    let describe_tree = |tree: &Tree| Data {
        znodes: tree.node_count() as u64,
        is_blank: tree.is_blank(),
        last_write_ms: (tree.last_write().zxid > Zxid::ZERO)
            .then_some(tree.last_write().time.0)
            .filter(|ms| *ms > 0),
        set_aside: value,
    };
    let replica = shared.replica.try_read_for(TREE_TIMEOUT);
    let (data, is_spared) = replica
        .map(|replica| (describe_tree(replica.tree()), spares_session(replica.tree())))
        .unzip();
    state.data = data;
    state.members = (is_spared == Some(true) || may_see_settings(shared, ids, is_local)).then(|| list.to_string());
    Json::Object(fields_of(&state))
}

/// Returns the settings that all members should share and that `conf` leaves out, because its lines are those of Java.
fn settings(config: &Config) -> Value {
    let or_default = |ms: Option<u64>| ms.map_or_else(|| "the default".into(), Value::from);
    json!({
        "acl.inherit": config.auth.inherits_acls,
        "closeSessionTxn.enabled": config.storage.close_session_txn,
        "digest.enabled": config.storage.digest,
        "emulate353TTLNodes": config.znodes.emulate_353_ttl_nodes,
        "enforceQuota": config.znodes.enforce_quota,
        "extendedTypesEnabled": config.znodes.extended_types,
        "holdClientsMs": or_default(config.hold_clients_ms),
        "jute.maxbuffer": config.limits.jute_max_buffer_bytes,
        "keeper.enable": config.keeper_enabled,
        "linearizableReads": config.linearizable_reads,
        "localSessionsEnabled": config.sessions.local,
        "localSessionsUpgradingEnabled": config.sessions.local_upgrading,
        "multi.create2Txns": config.storage.create2_txns_in_multi,
        "multiAddress.enabled": config.ensemble.multi_address,
        "reconfigEnabled": config.ensemble.reconfig_enabled,
        "silenceLimitMs": or_default(config.silence_limit_ms),
        "skipACL": if config.auth.skip_acl { "yes" } else { "no" },
    })
}

fn may_see_settings(shared: &Shared, ids: &[Id], is_local: bool) -> bool {
    shared.current_config().four_letter_words.allows("conf") || may_maintain(shared, ids, is_local)
}

/// A client port that enforces a login does so here too, except for the superuser.
fn may_maintain(shared: &Shared, ids: &[Id], is_local: bool) -> bool {
    let is_admitted = ids.iter().any(|id| id.scheme == access::SUPER) || !gate::lacks_required_id(shared, ids);
    let is_trusted = shared.config.auth.trusts_local_operators && is_local;
    is_admitted && (is_trusted || credentials::may_administer(shared, ids) || credentials::may_reconfigure(shared, ids))
}
