//! Input for a peer's task.

use parking_lot::Mutex;
use tokio::sync::Notify;
use zebu_proto::quorum::HostPort;

use super::link::Link;

/// What to do with an incoming connection once the other server has sent its server id (sid).
pub(super) enum Arrival {
    /// The other server has the larger server id, so this server keeps the connection. Two servers always use the
    /// connection opened by the one with the larger id.
    Connection(Box<Link>),
    /// The other server has the lower server id, so this server closes the connection and opens its own. It first tries
    /// any addresses that the other server sent.
    CallBack(Vec<HostPort>),
}

/// Input for the task that manages the connection to one peer. It holds at most one outgoing frame and at most one
/// [`Arrival`] (a new connection, or a request to connect back). A newer item replaces an older one of the same kind.
#[derive(Default)]
pub(super) struct Mailbox {
    slots: Mutex<Slots>,
    changed: Notify,
}

#[derive(Default)]
struct Slots {
    frame: Option<Vec<u8>>,
    /// Whether the outgoing frame was queued after the most recent attempt to connect to the peer.
    is_frame_new: bool,
    arrival: Option<Arrival>,
}

impl Mailbox {
    pub(super) fn put_frame(&self, frame: Vec<u8>) {
        let mut slots = self.slots.lock();
        slots.frame = Some(frame);
        slots.is_frame_new = true;
        drop(slots);
        self.changed.notify_one();
    }

    pub(super) fn put_arrival(&self, arrival: Arrival) {
        self.slots.lock().arrival = Some(arrival);
        self.changed.notify_one();
    }

    /// Wakes the task so that it notices a change, for example a new list of servers.
    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Waits for new input or a call to [`Mailbox::wake`].
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    pub(super) fn has_arrival(&self) -> bool {
        self.slots.lock().arrival.is_some()
    }

    pub(super) fn take_arrival(&self) -> Option<Arrival> {
        self.slots.lock().arrival.take()
    }

    pub(super) fn take_frame(&self) -> Option<Vec<u8>> {
        self.slots.lock().frame.take()
    }

    pub(super) fn has_frame(&self) -> bool {
        self.slots.lock().frame.is_some()
    }

    pub(super) fn has_new_frame(&self) -> bool {
        let slots = self.slots.lock();
        slots.frame.is_some() && slots.is_frame_new
    }

    /// Records the start of a connection attempt.
    pub(super) fn begin_attempt(&self) {
        self.slots.lock().is_frame_new = false;
    }

    /// Discards a pending request to connect to the peer, because a connection now exists.
    pub(super) fn drop_call_back(&self) {
        self.slots
            .lock()
            .arrival
            .take_if(|arrival| matches!(arrival, Arrival::CallBack(_)));
    }

    /// Waits for a connection to arrive in the mailbox and takes it, leaving any other input in place.
    pub(super) async fn connection(&self) -> Box<Link> {
        loop {
            let taken = self
                .slots
                .lock()
                .arrival
                .take_if(|arrival| matches!(arrival, Arrival::Connection(_)));
            if let Some(Arrival::Connection(link)) = taken {
                return link;
            }
            self.changed.notified().await;
        }
    }
}
