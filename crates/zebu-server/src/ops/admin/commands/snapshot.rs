//! Takes snapshots.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use zebu_http::{Content, HeaderValue, Request, Response, StatusCode, header};
use zebu_store::SnapshotFile;

use super::super::Admin;
use super::super::json::Json;
use super::{Answer, reply};
use crate::state::shared::Shared;
use crate::storage::snapshots::request_snapshot;

const LOG_TARGET: &str = "zebu_server::admin::commands::snapshot";

/// Chunk size for sending a snapshot, in bytes.
const PORTION_BYTES: usize = 64 << 10;
/// Number of snapshot chunks to read ahead.
const PORTIONS_AHEAD: usize = 4;

/// Limits an action to one use per interval. Source: `RateLimiter`.
pub(in super::super) struct RateLimit {
    interval: Duration,
    last: Mutex<Option<Instant>>,
}

impl RateLimit {
    pub(in super::super) const fn new(interval: Duration) -> Self {
        Self {
            interval,
            last: Mutex::new(None),
        }
    }

    /// Returns whether the rate-limited action may run now. If so, starts a new interval during which further attempts
    /// are refused.
    fn allows(&self) -> bool {
        let is_allowed = self.is_over();
        if is_allowed {
            self.note();
        }
        is_allowed
    }

    /// Returns whether the rate limit allows the action, which it does unless the action ran less than `interval` ago.
    pub(super) fn is_over(&self) -> bool {
        self.last.lock().is_none_or(|last| last.elapsed() > self.interval)
    }

    /// Records one use of the rate-limited action.
    pub(super) fn note(&self) {
        *self.last.lock() = Some(Instant::now());
    }
}

/// Takes a snapshot and keeps it in the data directory. Also sends it to the client, unless the request contains
/// `streaming=false`.
///
/// Source: `Commands.SnapshotCommand`. Unlike in Java ZooKeeper, error responses contain the reason.
pub(super) async fn snapshot(admin: &Admin, shared: &Arc<Shared>, request: &Request) -> Answer {
    if !admin.config.snapshot_enabled {
        let error = "Snapshots are switched off (admin.snapshot.enabled)";
        return Answer::failure(StatusCode::SERVICE_UNAVAILABLE, error);
    }
    if !shared.config.storage.serialize_last_processed_zxid {
        let error = "Snapshots need serializeLastProcessedZxid.enabled=true";
        return Answer::failure(StatusCode::INTERNAL_SERVER_ERROR, error);
    }
    if !admin.snapshots.allows() {
        shared.stats.admin.snapshots_limited.add(1);
        let error = "Too many snapshots; try again later (admin.rateLimiterIntervalInMS)";
        return Answer::failure(StatusCode::TOO_MANY_REQUESTS, error);
    }
    let is_streamed = request
        .parameter("streaming")
        .is_none_or(|text| text.eq_ignore_ascii_case("true"));
    let written = match request_snapshot(shared).await {
        Ok(file) => File::open(&file.path)
            .map(|content| (file, content))
            .map_err(|error| error.to_string()),
        Err(error) => Err(error),
    };
    match written {
        Ok((file, content)) => Answer::Response(response(&file, content, is_streamed)),
        Err(error) => {
            shared.stats.admin.snapshots_failed.add(1);
            tracing::warn!(target: LOG_TARGET, error, "cannot take the requested snapshot");
            Answer::failure(
                StatusCode::INTERNAL_SERVER_ERROR,
                format!("The snapshot cannot be taken: {error}"),
            )
        }
    }
}

fn response(file: &SnapshotFile, content: File, is_streamed: bool) -> Response {
    let response = match is_streamed {
        true => Response::empty(StatusCode::OK)
            .with(
                header::CONTENT_TYPE,
                HeaderValue::from_static("application/octet-stream"),
            )
            .with_content(Content::Portions(portions(content), Some(file.len))),
        false => reply(StatusCode::OK, Vec::new(), "snapshot", Json::Null),
    };
    let zxid = HeaderValue::try_from(file.zxid.to_string());
    let response = match zxid {
        Ok(zxid) => response.with(header::HeaderName::from_static("last_zxid"), zxid),
        Err(_) => response,
    };
    response.with(header::HeaderName::from_static("snapshot_size"), file.len.into())
}

/// Reads a file in chunks, only as fast as the client receives them. The response states the file's length up front, so
/// the client notices if a read error truncates the download.
fn portions(mut file: File) -> mpsc::Receiver<io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(PORTIONS_AHEAD);
    tokio::spawn(async move {
        while let Ok(permit) = sender.reserve().await {
            let reading = tokio::task::spawn_blocking(move || {
                let mut portion = Vec::with_capacity(PORTION_BYTES);
                let read = file.by_ref().take(PORTION_BYTES as u64).read_to_end(&mut portion);
                (file, read.map(|_| Bytes::from(portion)))
            });
            let Ok((same, portion)) = reading.await else { return };
            let is_last = portion.as_ref().map_or(true, Bytes::is_empty);
            if !matches!(&portion, Ok(portion) if portion.is_empty()) {
                permit.send(portion);
            }
            if is_last {
                return;
            }
            file = same;
        }
    });
    receiver
}
