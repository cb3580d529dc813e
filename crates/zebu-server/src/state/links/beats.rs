//! What a link remembers of the beats that it has carried.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use zebu_proto::Zxid;
use zebu_proto::quorum::{Beat, Signal};

/// The beats of one link, in both directions.
#[derive(Default)]
pub(crate) struct Beats {
    limit_ms: Mutex<Option<u64>>,
    has_sign_of_life: AtomicBool,
}

impl Beats {
    /// Notes the zxid of a ping. Call this before the ping is queued, so that no repeated beat revokes its limit.
    pub(crate) fn sending(&self, ping: Zxid) {
        if let Some(Signal::Beat(beat)) = Signal::decode(ping) {
            *self.limit_ms.lock() = Some(beat.limit_ms);
        }
    }

    /// Returns the limit for silence that was sent last. `None` means that the other server may not understand beats.
    pub(crate) fn limit_ms(&self) -> Option<u64> {
        *self.limit_ms.lock()
    }

    /// Notes the zxid of a ping that has arrived.
    pub(crate) fn received(&self, ping: Zxid) {
        if let Some(Signal::Beat(Beat { time: None, .. })) = Signal::decode(ping) {
            self.has_sign_of_life.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether a beat without a time has arrived since the last call.
    pub(crate) fn take_sign_of_life(&self) -> bool {
        self.has_sign_of_life.load(Ordering::Relaxed) && self.has_sign_of_life.swap(false, Ordering::Relaxed)
    }
}
