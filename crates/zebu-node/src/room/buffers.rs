//! The table of all buffers, each with its part of a memory limit.
//!
//! The parts fit into the memory that the data leaves, with two exceptions:
//!
//! - The buffers for events, followers and observers overlap, because each fills only while a watcher or a member lags.
//!   When the process [is overfull](MemoryShares::is_overfull), these three shrink so that all parts fit. The server then
//!   disconnects the watchers and members that lag the most.
//! - No buffer is smaller than [`MemoryShares::BUFFER_BYTES_MIN`], so the parts exceed a limit below 128 MiB by a few MiB.
//!   Such a server [refuses growth](MemoryShares::headroom) earlier.
//!
//! The [cache of lists](MemoryShares::list_cache_bytes) is not among the parts, because it is emptied when memory
//! [is tight](MemoryShares::is_tight).

use super::MemoryShares;

/// The arrears of an overfull process are divided by this.
const OVERFULL_DIVISOR: u64 = 6;

/// Memory that a server needs beside its tree and its watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Buffer {
    /// Requests between their connection and their answer. Each is copied several times on its way.
    Requests,
    /// Large requests that are arriving. Further ones stay in their sockets.
    Frames,
    /// The same for `setWatches` and multiRead above `jute.maxbuffer`, and the length of one such request. The C client
    /// sends all its watches in one. The console takes its room for a whole subtree here too.
    LongFrames,
    /// Compressed blocks that are arriving, with their content.
    Blocks,
    /// The large bodies of the console's requests, from their arrival until their work is done.
    Bodies,
    /// Replies that are being built, or that their clients have not read.
    Replies,
    /// Watch events that their clients have not read.
    Events,
    /// The lists of ephemeral nodes and watches for operators: a part that is being written, and two that are being sent.
    Listings,
    /// The transactions that end sessions.
    Endings,
    /// The last transactions, from which a learner can catch up.
    Recent,
    /// Transactions that wait for this server's log, while the others commit them. Usually two seconds at 100 MB/s.
    Unlogged,
    /// What the followers have not received. This must exceed [`Buffer::Requests`]: if the quorum needs a stalled follower,
    /// all requests pile up here, and to disconnect that follower would break the quorum.
    Followers,
    /// What the observers have not received.
    Observers,
    /// What one other server has sent, and the node thread has not taken yet.
    Unhandled,
    /// The transactions that a learner keeps while it catches up. They take about three times as much memory. Such a
    /// learner answers nothing and has no learners, so it does not need the other buffers meanwhile.
    Backlog,
}

impl Buffer {
    /// Returns the size without a limit, and of how many parts of a limit the buffer may take one. See
    /// [`MemoryShares::bytes_of`].
    const fn row(self) -> (usize, u64) {
        const MIB: usize = 1 << 20;
        match self {
            Self::Requests => (256 * MIB, 64),
            Self::Frames => (256 * MIB, 32),
            Self::LongFrames => (256 * MIB, 16),
            Self::Blocks => (128 * MIB, 64),
            Self::Bodies => (64 * MIB, 64),
            Self::Replies => (384 * MIB, 12),
            Self::Events => (384 * MIB, 6),
            Self::Listings => (usize::MAX, 24),
            Self::Endings => (usize::MAX, 32),
            Self::Recent => (usize::MAX, 32),
            Self::Unlogged => (256 * MIB, 12),
            Self::Followers => (320 * MIB, 8),
            Self::Observers => (64 * MIB, 16),
            Self::Unhandled => (16 * MIB, 128),
            Self::Backlog => (512 * MIB, 12),
        }
    }

    /// Returns whether the buffer holds what others have not taken yet, and can be emptied by disconnecting them.
    const fn is_arrears(self) -> bool {
        matches!(self, Self::Events | Self::Followers | Self::Observers)
    }
}

impl MemoryShares {
    /// Returns how many bytes a buffer may take. Where the data may take more than half of the limit, the parts are those of
    /// a smaller limit.
    #[must_use]
    pub fn bytes_of(self, buffer: Buffer) -> usize {
        self.within(buffer, buffer.row().0)
    }

    /// Like [`Self::bytes_of`], for something that lives in `buffer`, and has another size without a limit.
    #[must_use]
    pub fn within(self, buffer: Buffer, usual: usize) -> usize {
        let is_cut = self.cuts_arrears && buffer.is_arrears();
        let parts = buffer.row().1 * if is_cut { OVERFULL_DIVISOR } else { 1 };
        let share = ((self.limit - self.data_bytes()) / parts * 2).max(Self::BUFFER_BYTES_MIN as u64);
        usize::try_from(share).map_or(usual, |share| share.min(usual))
    }

    /// Returns how many bytes the cached lists may take: a quarter of the headroom below which memory is tight. So the cache
    /// is emptied well before it could make the server refuse growth. Without a limit, it holds at most one copy of each name.
    #[must_use]
    pub fn list_cache_bytes(self) -> usize {
        usize::try_from(self.limit / 64).unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::Buffer::*;
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns the most that the buffers of a server take together.
    fn sum(shares: MemoryShares) -> u64 {
        let mut sum = 0;
        let mut next = Some(Requests);
        while let Some(buffer) = next {
            sum += shares.bytes_of(buffer) as u64;
            // A new buffer does not compile until it has a place in this chain.
            next = match buffer {
                Requests => Some(Frames),
                Frames => Some(LongFrames),
                LongFrames => Some(Blocks),
                Blocks => Some(Bodies),
                Bodies => Some(Replies),
                Replies => Some(Events),
                Events => Some(Listings),
                Listings => Some(Endings),
                Endings => Some(Recent),
                Recent => Some(Unlogged),
                Unlogged => Some(Followers),
                Followers => Some(Observers),
                Observers => Some(Unhandled),
                Unhandled | Backlog => None,
            };
        }
        sum.max(3 * shares.bytes_of(Backlog) as u64)
    }

    #[test]
    fn buffers_fit_beside_the_data() {
        for mib in [128, 192, 256, 512, 1024, 1536, 2048, 4096, 16_384, 262_144] {
            let shares = MemoryShares::of(mib * MIB).with_cut_arrears(true);
            assert!(shares.data_bytes() + sum(shares) <= mib * MIB, "{mib} MiB");
        }
        let smallest = MemoryShares::of(64 * MIB).with_cut_arrears(true);
        assert!(smallest.data_bytes() + sum(smallest) <= 70 * MIB);
    }

    #[test]
    fn followers_can_lag_by_all_requests_even_in_an_overfull_process() {
        for mib in [64, 128, 1024, 65_536] {
            let shares = MemoryShares::of(mib * MIB).with_cut_arrears(true);
            assert!(shares.bytes_of(Followers) >= shares.bytes_of(Requests), "{mib} MiB");
        }
    }

    #[test]
    fn buffers_shrink_with_the_limit() {
        let shares = [
            MemoryShares::UNLIMITED,
            MemoryShares::of(256 * MIB),
            MemoryShares::of(MIB),
        ];
        assert_eq!(shares.map(|shares| shares.bytes_of(Frames) >> 20), [256, 8, 2]);
    }
}
