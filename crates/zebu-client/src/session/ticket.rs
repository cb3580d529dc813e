//! Carries a reply from the session's thread to the thread that waits for it.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use zebu_proto::ErrorCode;

use crate::error::ClientError;

/// A reply: the error code from its header, and its body.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    pub(crate) code: i32,
    pub(crate) body: Vec<u8>,
}

/// A handle used to wait for a request's reply.
pub struct Ticket {
    pub(super) reply: Receiver<Result<Reply, ClientError>>,
}

impl Ticket {
    /// Returns a ticket whose reply has arrived.
    pub(crate) fn answered(answer: Result<Vec<u8>, ErrorCode>) -> Self {
        let (sender, reply) = sync_channel(1);
        let (code, body) = answer.map_or_else(|code| (code.code(), Vec::new()), |body| (0, body));
        // The channel is open and has room.
        let _ = sender.send(Ok(Reply { code, body }));
        Self { reply }
    }

    /// Waits for the reply. Returns `Ok` even if the reply carries an error code.
    ///
    /// # Errors
    /// If the connection is lost before the reply arrives, or no reply arrives within `timeout`.
    pub(crate) fn wait(self, timeout: Duration) -> Result<Reply, ClientError> {
        match self.reply.recv_timeout(timeout) {
            Ok(result) => result,
            Err(std::sync::mpsc::RecvTimeoutError::Timeout) => Err(ClientError::Timeout(timeout)),
            // The reply channel closes without a reply only if the session's thread has stopped.
            Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => Err(ClientError::Closed),
        }
    }
}

pub(super) type Answer = SyncSender<Result<Reply, ClientError>>;
