//! Lists and ends sessions, for `zebu session` and the console.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use zebu_client::control::{GetSessions, SessionEnd, SessionInfo, Sessions};
use zebu_http::StatusCode;
use zebu_node::{Connection as _, EndAnswer, NodeRole, SessionHandle};
use zebu_proto::{Id, SessionId};

use crate::base::ends::address;
use crate::connection::conn::ConnHandle;
use crate::state::events::{NodeEvent, ServerNode};
use crate::state::logins;
use crate::state::shared::Shared;
use crate::telemetry::audit::{CommandStage, Operation};

const LOG_TARGET: &str = "zebu_server::admin::sessions";

/// The number of sessions in one answer. The node thread collects them without a break.
const PAGE: usize = 1000;
/// How often the request to end a session is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_millis(100);
/// After this time without a leader, the request is dropped, so that it does not take effect when nobody expects it.
const LEADERLESS_MS_MAX: u64 = 30_000;
const NO_LEADER: &str = "the server has no leader; see zebu status";

type Refusal = (StatusCode, String);

pub(super) async fn list(shared: &Shared, ids: &[Id], request: GetSessions) -> Result<Sessions, Refusal> {
    let after = request.after.map(SessionId);
    let found = ask(shared, |done| {
        NodeEvent::Inspect(Box::new(move |node| drop(done.send(page(node, after)))))
    });
    let sessions = found
        .await?
        .ok_or_else(|| (StatusCode::CONFLICT, NO_LEADER.to_owned()))?;
    if !sessions.is_empty() || after.is_none() {
        shared.audit_command(ids, Operation::ListSessions, CommandStage::Succeeded);
    }
    let describe = |(handle, conn): Listed| SessionInfo {
        id: handle.id().0,
        timeout_ms: handle.timeout_ms(),
        ephemerals: shared.replica.read().tree().ephemerals_of(handle.id()),
        is_local: handle.is_local(),
        client: conn.as_ref().map(|conn| address(conn.peer)),
        user: conn.and_then(|conn| logins::user_of(shared, &conn.ids())),
    };
    let sessions = sessions.into_iter().map(describe).collect();
    Ok(Sessions { sessions })
}

/// A session, and its connection if that is with this server.
type Listed = (Arc<SessionHandle>, Option<ConnHandle>);

/// Returns `None` if the server has no role, and so tracks no sessions.
fn page(node: &ServerNode, after: Option<SessionId>) -> Option<Vec<Listed>> {
    let describe = |handle: &Arc<SessionHandle>| (handle.clone(), node.connection_of(handle.id()).cloned());
    let mut handles = Vec::from_iter(node.sessions().page(after, PAGE));
    handles.extend(node.local_sessions().page(after, PAGE));
    handles.sort_by_key(|handle| handle.id());
    (node.role() != NodeRole::Looking).then(|| handles.into_iter().take(PAGE).map(describe).collect())
}

/// Begins to end a session, unless that has begun already.
pub(super) async fn end(shared: &Arc<Shared>, ids: Vec<Id>, session: SessionId) -> Result<SessionEnd, Refusal> {
    let operation = Operation::EndSession(session);
    let why = match ask(shared, |done| NodeEvent::EndSession(session, done)).await? {
        EndAnswer::Unknown => return Ok(SessionEnd { timeout_ms: None }),
        EndAnswer::Ending { timeout_ms } => {
            if shared.clients.ending.lock().insert(session) {
                tracing::info!(target: LOG_TARGET, %session, "an operator asks for the end of a session");
                shared.audit_command(&ids, operation, CommandStage::Invoked);
                let shared = shared.clone();
                tokio::spawn(async move {
                    shared.audit_command(&ids, operation, pursue(&shared, session).await);
                    shared.clients.ending.lock().remove(&session);
                });
            }
            let timeout_ms = Some(timeout_ms);
            return Ok(SessionEnd { timeout_ms });
        }
        EndAnswer::NoLeader => return Err((StatusCode::CONFLICT, NO_LEADER.to_owned())),
        EndAnswer::JavaLeader => "the leader, or the follower from which this server learns,",
        EndAnswer::OutOfReach => "a member that has lately reported the session as active",
    };
    shared.audit_command(&ids, operation, CommandStage::Failed);
    let text = format!(
        "{why} runs Java ZooKeeper, so the client could still be told that it has its locks; stop the client, or migrate that member"
    );
    Err((StatusCode::PRECONDITION_FAILED, text))
}

/// Repeats the request until the session is gone, also under the next leader and if the caller has left.
async fn pursue(shared: &Shared, session: SessionId) -> CommandStage {
    let mut led_at = shared.clock.mono();
    loop {
        tokio::time::sleep(REPEAT_INTERVAL).await;
        match ask(shared, |done| NodeEvent::EndSession(session, done)).await {
            Ok(EndAnswer::Unknown) => return CommandStage::Succeeded,
            Ok(EndAnswer::Ending { .. }) => led_at = shared.clock.mono(),
            Ok(EndAnswer::NoLeader) if shared.clock.mono().since(led_at) < LEADERLESS_MS_MAX => {}
            _ => return CommandStage::Failed,
        }
    }
}

/// Sends the node thread an event, and waits for the answer.
async fn ask<T>(shared: &Shared, event: impl FnOnce(oneshot::Sender<T>) -> NodeEvent) -> Result<T, Refusal> {
    let (sender, receiver) = oneshot::channel();
    shared.queue.push(event(sender));
    let mut end = shared.end();
    let answer = tokio::select! {
        answer = receiver => answer.ok(),
        _ = end.wait_for(Option::is_some) => None,
    };
    answer.ok_or_else(|| (StatusCode::CONFLICT, "the server is stopping".to_owned()))
}
