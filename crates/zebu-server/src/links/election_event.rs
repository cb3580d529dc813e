//! Events on the election port.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;
use zebu_proto::quorum::{Notification, PeerEpoch, PeerState, Round};
use zebu_proto::{Sid, Zxid};

/// An event on the election port.
#[derive(Debug)]
pub(crate) enum ElectionEvent {
    /// A server has sent a notification.
    Notified {
        /// The sender, which need not be a member.
        from: Sid,
        notification: Received,
    },
    /// The given server has become reachable: there is now a connection to its election port.
    Reachable(Sid),
    /// The port failed to connect to the given server and has no other connection to it. It keeps retrying as long as
    /// there is a frame to send.
    Unreachable(Sid),
    /// One of the port's tasks panicked. This is a bug, and the server must stop.
    Panicked,
}

/// An election message ([`Notification`]) received from another server. It owns its data instead of borrowing it.
///
/// The number of live `Received` values per peer is limited. At the limit, the election port stops reading from the
/// peer until one is dropped.
#[derive(Debug)]
pub(crate) struct Received {
    /// The sender's state.
    pub(crate) state: PeerState,
    /// The server that the sender votes for or follows.
    pub(crate) leader: Sid,
    /// The last zxid of the proposed leader.
    pub(crate) zxid: Zxid,
    /// The sender's election round.
    pub(crate) round: Round,
    /// The epoch of the proposed leader.
    pub(crate) peer_epoch: PeerEpoch,
    /// Notification format version.
    pub(crate) version: i32,
    /// The committed ensemble configuration, as known to the sender.
    pub(crate) config: Option<Vec<u8>>,
    /// A newer configuration known to the sender, which may not be committed yet.
    pub(crate) change: Option<Vec<u8>>,
    _room: OwnedSemaphorePermit,
}

impl Received {
    pub(crate) fn new(notification: &Notification<'_>, room: OwnedSemaphorePermit) -> Self {
        Self {
            state: notification.state,
            leader: notification.leader,
            zxid: notification.zxid,
            round: notification.round,
            peer_epoch: notification.peer_epoch,
            version: notification.version,
            config: notification.config.map(<[u8]>::to_vec),
            change: notification.change.map(<[u8]>::to_vec),
            _room: room,
        }
    }

    /// Borrows the content as a [`Notification`].
    pub(crate) fn as_notification(&self) -> Notification<'_> {
        Notification {
            state: self.state,
            leader: self.leader,
            zxid: self.zxid,
            round: self.round,
            peer_epoch: self.peer_epoch,
            version: self.version,
            config: self.config.as_deref(),
            change: self.change.as_deref(),
        }
    }
}

/// Callback for election port events. It runs on the port's runtime and must not block.
pub(crate) type EventSink = Arc<dyn Fn(ElectionEvent) + Send + Sync>;
