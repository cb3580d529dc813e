//! What a write pays for missing a batch.

/// A sample moves the estimate by this fraction of their difference.
const SAMPLE_WEIGHT: u64 = 8;
/// A batch that has waited takes this fraction off the surcharge.
const FADING: u64 = 256;

/// The usual time from one commit to the next while batches follow each other without a pause.
///
/// This is longer than the shortest sync: syncs vary, and wake-ups and system calls lie between them. With a fast disk and
/// few processors, it is almost twice as long.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Price {
    surcharge_ns: u64,
}

impl Price {
    /// Returns the price if the shortest sync takes `sync_ns`.
    pub(super) fn with(self, sync_ns: u64) -> u64 {
        sync_ns + self.surcharge_ns.min(sync_ns)
    }

    /// Adds the time between two such commits. A stall counts as two syncs at most.
    pub(super) fn add(&mut self, between_ns: u64, sync_ns: u64) {
        let sample_ns = between_ns.saturating_sub(sync_ns).min(sync_ns);
        self.surcharge_ns = (self.surcharge_ns * (SAMPLE_WEIGHT - 1) + sample_ns) / SAMPLE_WEIGHT;
    }

    /// Lowers the price a little. Batches that wait give no samples, so the price of an earlier load could otherwise keep
    /// them waiting forever.
    pub(super) const fn fade(&mut self) {
        self.surcharge_ns -= self.surcharge_ns.div_ceil(FADING);
    }
}
