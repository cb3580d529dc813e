//! Restores a snapshot uploaded by the client.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use zebu_http::{Request, StatusCode};

use super::super::Admin;
use super::{Answer, ensemble, fields, reply};
use crate::base::activity::{self, Activity};
use crate::node::restore::{RestoreError, Restored, abandon, restore};
use crate::state::shared::Shared;
use crate::state::thread::guarded;

const LOG_TARGET: &str = "zebu_server::admin::commands::restore";

/// Number of received snapshot chunks that may be queued for processing. Each chunk is about 64 KiB.
const PORTIONS_AHEAD: usize = 4;

/// Replaces the tree on all servers with the snapshot in the request body.
///
/// In Java ZooKeeper, this command replaces the tree on a single server, and only in memory. As a result, a restart
/// brings back the old data, sessions never expire, and an ensemble member diverges from its leader.
///
/// Source: `Commands.RestoreCommand`.
pub(super) async fn answer(admin: &Admin, shared: &Arc<Shared>, mut request: Request) -> Answer {
    if !admin.config.restore_enabled {
        let error = "Restoring is switched off (admin.restore.enabled)";
        return Answer::failure(StatusCode::SERVICE_UNAVAILABLE, error);
    }
    let task = match task(&mut request).await {
        Ok(task) => task,
        Err(error) => {
            // A client that is still sending could not read the answer.
            while let Some(Ok(_)) = request.body.next().await {}
            return Answer::failure(StatusCode::BAD_REQUEST, error);
        }
    };
    // The rate limit must not keep writes blocked.
    let is_urgent = task == Task::Abandon || shared.replica.read().tree().unfinished_restore().is_some();
    let turn = admin.restoring.clone().try_acquire_owned();
    let error = match turn {
        Ok(_) => "A snapshot was restored recently; try again later (admin.rateLimiterIntervalInMS)",
        Err(_) => "Another snapshot is being restored; try again when that has ended",
    };
    let Some(turn) = turn.ok().filter(|_| is_urgent || admin.restores.is_over()) else {
        shared.stats.admin.restores_limited.add(1);
        return Answer::failure(StatusCode::TOO_MANY_REQUESTS, error);
    };
    match task {
        Task::Restore => tracing::info!(target: LOG_TARGET, client = %request.peer, "receiving a snapshot to restore"),
        Task::Abandon => {
            tracing::info!(target: LOG_TARGET, client = %request.peer, "asked to abandon an interrupted restore")
        }
    }
    let (sender, portions) = mpsc::channel(PORTIONS_AHEAD);
    let (result, has_ended) = oneshot::channel();
    // The restore thread runs to completion even if the client disconnects after sending the snapshot.
    let of_thread = shared.clone();
    let started = guarded(shared, "zebu-restore", move || {
        activity::begin(Activity::Restore);
        let restored = match task {
            Task::Restore => run(&of_thread, portions),
            Task::Abandon => abandon(&of_thread),
        };
        drop(turn);
        let _ = result.send(restored);
    });
    if let Err(error) = started {
        let error = format!("The system refused to start another thread: {error}");
        return Answer::failure(StatusCode::INTERNAL_SERVER_ERROR, error);
    }
    // Read the whole request body even if the snapshot has already been rejected. Otherwise, the client's upload would
    // fail before the client could read the error response.
    let mut is_complete = true;
    while let Some(portion) = request.body.next().await {
        match portion {
            Ok(portion) => {
                let _ = sender.send(Some(portion)).await;
            }
            Err(_incomplete) => {
                is_complete = false;
                break;
            }
        }
    }
    if is_complete {
        let _ = sender.send(None).await;
    }
    drop(sender);
    match has_ended.await {
        Ok(Ok(restored)) => {
            if restored.has_changes() {
                admin.restores.note();
            }
            Answer::Fields(fields([
                ("last_zxid", restored.last_zxid.0.into()),
                ("created", restored.created.into()),
                ("changed", restored.changed.into()),
                ("deleted", restored.deleted.into()),
                ("left_out", restored.left_out.into()),
                ("kept", restored.kept.into()),
                ("ended_sessions", restored.ended_sessions.into()),
            ]))
        }
        Ok(Err(error)) => failure(shared, &error),
        Err(_) => Answer::failure(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Internal error; see the server's log",
        ),
    }
}

/// What a request asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Restore,
    /// Keep the tree as an interrupted restore has left it.
    Abandon,
}

/// Reads the parameters. Other commands ignore unknown ones, but here a caller who expects a trial run or a part of the
/// tree would lose data.
async fn task(request: &mut Request) -> Result<Task, String> {
    if let Some((name, _)) = request.query.iter().find(|(name, _)| name != "abandon") {
        return Err(format!(
            "The parameter {name:?} is unknown, and nothing has changed; a restore always replaces all data, and its only parameter is abandon=true"
        ));
    }
    match &request.query[..] {
        [] => Ok(Task::Restore),
        [(_, value)] if value == "true" && request.body.read(0).await.is_ok() => Ok(Task::Abandon),
        _ => Err(
            "Nothing has changed: send either a snapshot without parameters, or abandon=true without a body".to_owned(),
        ),
    }
}

fn run(shared: &Shared, portions: mpsc::Receiver<Option<Bytes>>) -> Result<Restored, RestoreError> {
    let began = Instant::now();
    let restored = restore(shared, portions);
    match &restored {
        Ok(_) => {
            let elapsed_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            shared.stats.admin.restore_ms.add(elapsed_ms, 1);
        }
        Err(error) => {
            shared.stats.admin.restores_failed.add(1);
            tracing::warn!(target: LOG_TARGET, %error, "cannot restore the uploaded snapshot");
        }
    }
    restored
}

fn failure(shared: &Shared, error: &RestoreError) -> Answer {
    let status = match error {
        RestoreError::Unusable(_) | RestoreError::Incomplete => StatusCode::BAD_REQUEST,
        RestoreError::NoRoom(_) | RestoreError::NoMemory => StatusCode::INSUFFICIENT_STORAGE,
        RestoreError::NotLeading | RestoreError::NotInterrupted => StatusCode::CONFLICT,
        RestoreError::Interrupted(_) => StatusCode::SERVICE_UNAVAILABLE,
        RestoreError::Disk(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let leader = match error {
        RestoreError::NotLeading => ensemble::leader(shared),
        _ => Vec::new(),
    };
    Answer::Response(reply(status, leader, "restore", error.to_string().into()))
}
