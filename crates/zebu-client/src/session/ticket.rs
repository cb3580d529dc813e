//! Carries replies from the session's thread to the threads that wait for them, and bounds those that nobody takes.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use zebu_proto::ErrorCode;

use crate::error::ClientError;

/// While untaken replies have more bytes, further ones stay in the socket. The caller may be blocked by its output. A
/// pipeline reaches this only if it has misjudged its replies, because a session that does not read is slow to notice a loss.
const HELD_BYTES_MAX: usize = 10 << 20;
/// Smaller replies are bounded well enough by their number.
const COUNTED_BYTES_MIN: usize = 1 << 10;

/// A reply: the error code from its header, and its body.
pub(crate) struct Reply {
    pub(crate) code: i32,
    pub(crate) body: Vec<u8>,
    _share: Option<Share>,
}

/// A handle used to wait for a request's reply.
pub struct Ticket {
    reply: Receiver<Result<Reply, ClientError>>,
    /// The inbox, and how many requests of the session were sent up to and including this one.
    place: Option<(Arc<Inbox>, u64)>,
}

pub(super) type Answer = SyncSender<Result<Reply, ClientError>>;

/// Tells the session's thread whether to read on.
#[derive(Default)]
pub(super) struct Inbox {
    demand: Mutex<Demand>,
    changed: Condvar,
}

#[derive(Default)]
struct Demand {
    held_bytes: usize,
    /// The number of the latest request for whose reply a thread has waited.
    awaited: u64,
    /// A server may take no more bytes until its replies are read, so a write could block for ever.
    is_writing: bool,
}

/// The bytes of one reply in the inbox.
struct Share(Arc<Inbox>, usize);

impl Drop for Share {
    fn drop(&mut self) {
        self.0.change(|demand| demand.held_bytes -= self.1);
    }
}

impl Inbox {
    /// Returns the two ends for the reply to the session's request with this number.
    pub(super) fn ticket(self: &Arc<Self>, number: u64) -> (Answer, Ticket) {
        let (answer, reply) = sync_channel(1);
        let place = Some((self.clone(), number));
        (answer, Ticket { reply, place })
    }

    pub(super) fn reply(self: &Arc<Self>, code: i32, body: &[u8]) -> Reply {
        let share = (body.len() >= COUNTED_BYTES_MIN).then(|| {
            self.demand.lock().held_bytes += body.len();
            Share(self.clone(), body.len())
        });
        Reply {
            code,
            body: body.to_vec(),
            _share: share,
        }
    }

    /// Waits until the reply to the request with the number `next` may be read. Returns `false` after `limit`.
    pub(super) fn wait_for_room(&self, next: u64, limit: Duration) -> bool {
        let is_full =
            |demand: &mut Demand| demand.held_bytes > HELD_BYTES_MAX && demand.awaited < next && !demand.is_writing;
        !(self.changed)
            .wait_while_for(&mut self.demand.lock(), is_full, limit)
            .timed_out()
    }

    /// Lets all replies in, up to that for the request with this number.
    pub(super) fn await_up_to(&self, number: u64) {
        self.change(|demand| demand.awaited = demand.awaited.max(number));
    }

    pub(super) fn set_writing(&self, is_writing: bool) {
        self.change(|demand| demand.is_writing = is_writing);
    }

    fn change(&self, change: impl FnOnce(&mut Demand)) {
        change(&mut self.demand.lock());
        self.changed.notify_one();
    }
}

impl Ticket {
    /// Returns a ticket whose reply has arrived.
    pub(crate) fn answered(answer: Result<Vec<u8>, ErrorCode>) -> Self {
        let (sender, reply) = sync_channel(1);
        let (code, body) = answer.map_or_else(|code| (code.code(), Vec::new()), |body| (0, body));
        // The channel is open and has room.
        let _ = sender.send(Ok(Reply {
            code,
            body,
            _share: None,
        }));
        Self { reply, place: None }
    }

    /// Takes the result of [`Ticket::wait`], if that has arrived.
    pub(crate) fn take(&self) -> Option<Result<Reply, ClientError>> {
        self.reply.try_recv().ok()
    }

    /// Waits for the reply. Returns `Ok` even if the reply carries an error code.
    ///
    /// # Errors
    /// If the connection is lost before the reply arrives, or no reply arrives within `timeout`.
    pub(crate) fn wait(self, timeout: Duration) -> Result<Reply, ClientError> {
        if let Some((inbox, number)) = &self.place {
            inbox.await_up_to(*number);
        }
        match self.reply.recv_timeout(timeout) {
            Ok(result) => result,
            Err(RecvTimeoutError::Timeout) => Err(ClientError::Timeout(timeout)),
            // The reply channel closes without a reply only if the session's thread has stopped.
            Err(RecvTimeoutError::Disconnected) => Err(ClientError::Closed),
        }
    }
}
