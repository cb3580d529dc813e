//! Events on the election port.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;
use zebu_proto::Sid;
use zebu_proto::quorum::ElectionMessage;

/// An event on the election port.
#[derive(Debug)]
pub(crate) enum ElectionEvent {
    /// A server has sent a notification.
    Notified {
        /// The sender, which need not be a member.
        from: Sid,
        received: Received,
    },
    /// The given server has become reachable: there is now a connection to its election port.
    Reachable(Sid),
    /// An attempt to connect to the given server's election port failed, and there is no other election connection to
    /// that server. This server keeps retrying as long as it has a message to send.
    Unreachable(Sid),
    /// One of the port's tasks panicked. This is a bug, and the server must stop.
    Panicked,
}

/// An election message received from another server.
///
/// The number of live `Received` values per peer is limited. At the limit, the election port stops reading from the
/// peer until one is dropped.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) message: ElectionMessage<Vec<u8>>,
    _room: OwnedSemaphorePermit,
}

impl Received {
    pub(crate) fn new(message: ElectionMessage<&[u8]>, room: OwnedSemaphorePermit) -> Self {
        Self {
            message: message.into_owned(),
            _room: room,
        }
    }
}

/// Callback for election port events. It runs on the port's runtime and must not block.
pub(crate) type EventSink = Arc<dyn Fn(ElectionEvent) + Send + Sync>;
