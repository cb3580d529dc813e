//! Receives the body of a change, within the memory for the bodies of all visitors.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;
use zebu_http::{BodyError, Request, header};
use zebu_node::{Advance, Pace, Wish};

use super::Refusal;
use crate::connection::limits::PARTIAL_BYTES_MIN;
use crate::connection::room::{Party, Ticket};
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::console";

/// How long a body may wait for room, and how long it may then take to arrive.
const PATIENCE: Duration = Duration::from_secs(30);
/// So much is read without room. If that takes longer than this time, the visitor's pace is known, and is low.
const HEAD_BYTES: usize = 48 << 10;
const HEAD_MS: u64 = 250;

/// A body that has arrived. It keeps its room until it is dropped.
pub(super) struct Body {
    bytes: Vec<u8>,
    _room: Option<Ticket>,
}

impl Body {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) const fn is_large(&self) -> bool {
        self.bytes.len() > PARTIAL_BYTES_MIN
    }
}

/// Why a body has not arrived.
pub(super) enum Missed {
    Body(BodyError),
    NoRoom,
    Overtaken,
}

impl From<Missed> for Refusal {
    fn from(missed: Missed) -> Self {
        match missed {
            Missed::Body(error) => error.into(),
            Missed::NoRoom => Self::busy("Too many large changes are under way. Nothing was changed. Try again later."),
            Missed::Overtaken => Self::busy(
                "This request arrived so slowly that a faster one got its memory. Nothing was changed. Try again later.",
            ),
        }
    }
}

/// A large body on its way.
#[derive(Default)]
struct Upload {
    expected: usize,
    arrived: AtomicUsize,
    /// The work on a whole body is never broken off.
    is_whole: AtomicBool,
    granted: Notify,
    closed: Notify,
}

impl Party for Arc<Upload> {
    fn advance(&self) -> Advance {
        Advance {
            filled: 0,
            left: self.expected.saturating_sub(self.arrived.load(Ordering::Relaxed)),
            moved: self.moved(),
            is_held_up: self.is_whole.load(Ordering::Relaxed),
        }
    }

    fn moved(&self) -> u64 {
        self.arrived.load(Ordering::Relaxed) as u64
    }

    fn wake(&self) {
        self.granted.notify_one();
    }

    fn close(&self) {
        self.closed.notify_one();
    }
}

/// Reads a body of at most `bytes_max`. A small one never waits for other visitors.
pub(super) async fn receive(shared: &Shared, request: &mut Request, bytes_max: usize) -> Result<Body, Missed> {
    let (mut bytes, began) = (Vec::new(), shared.clock.mono());
    while bytes.len() <= HEAD_BYTES {
        if !read_more(request, &mut bytes, bytes_max).await? {
            return Ok(Body { bytes, _room: None });
        }
    }
    let length = request.headers.get(header::CONTENT_LENGTH);
    let length = length.and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    let upload = Arc::new(Upload {
        expected: length.map_or(bytes_max, |length| length.clamp(bytes.len(), bytes_max)),
        ..Upload::default()
    });
    let (rooms, now) = (&shared.clients.limits.rooms, shared.clock.mono());
    let (mut wish, head_ms) = (Wish::new(upload.expected, now), now.since(began));
    wish.pace = (head_ms > HEAD_MS).then(|| Pace::of(bytes.len() as u64, head_ms));
    let room = rooms.bodies.ask(upload.clone(), wish, 0);
    if !room.is_granted() {
        timeout(PATIENCE, upload.granted.notified())
            .await
            .or(Err(Missed::NoRoom))?;
    }
    bytes.reserve_exact(upload.expected - bytes.len());
    let peer = request.peer;
    let arrive = async {
        while read_more(request, &mut bytes, bytes_max).await? {
            upload.arrived.store(bytes.len(), Ordering::Relaxed);
        }
        Ok(())
    };
    tokio::select! {
        arrived = timeout(PATIENCE, arrive) => arrived.unwrap_or(Err(Missed::Body(BodyError::TooSlow)))?,
        () = upload.closed.notified() => {
            tracing::warn!(target: LOG_TARGET, %peer, "request refused: the visitor is slow to send it, and a faster visitor needs that memory");
            return Err(Missed::Overtaken);
        }
    }
    upload.is_whole.store(true, Ordering::Relaxed);
    Ok(Body {
        bytes,
        _room: Some(room),
    })
}

/// Appends the next part of the body. Returns `false` at its end.
async fn read_more(request: &mut Request, bytes: &mut Vec<u8>, bytes_max: usize) -> Result<bool, Missed> {
    match request.body.next().await.transpose().map_err(Missed::Body)? {
        Some(part) if part.len() > bytes_max - bytes.len() => return Err(Missed::Body(BodyError::TooLong(bytes_max))),
        Some(part) => bytes.extend_from_slice(&part),
        None => return Ok(false),
    }
    Ok(true)
}
