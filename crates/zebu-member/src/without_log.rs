//! An observer that writes neither a log nor snapshots (`syncEnabled=false`). It keeps transactions from its leader
//! only in memory.
//!
//! The observer's disk holds the history it started with, or the last full tree received from a leader. After a
//! restart, the observer resumes from there and fetches the missing transactions from its leader. `currentEpoch` stays
//! at the epoch of the on-disk history. Otherwise, if the observer became a voter, other servers would think its
//! history is newer than it really is.
//!
//! Source: `ObserverZooKeeperServer.syncRequestProcessorEnabled`.

use crate::fault::Fault;
use crate::member::Member;
use crate::outside::Outside;

impl<O: Outside> Member<O> {
    /// Returns whether this server is a voter, or will become one through a pending reconfiguration. If so, other
    /// servers may rely on it to have stored its transactions durably.
    fn is_to_vote(&self) -> bool {
        !self.peer.is_observer() || self.peer.members().is_voter(self.config.sid)
    }

    /// Returns whether to log transactions.
    pub(crate) fn writes_log(&self) -> bool {
        // An observer that becomes a voter starts logging again. It first reloads its data from disk to discard the
        // transactions that it had only in memory, because otherwise there would be a gap in the log.
        let begins_to_vote = self.is_to_vote() && (!self.is_disk_behind || self.has(Fault::LogsAfterGap));
        self.config.observer_writes_log || begins_to_vote
    }

    /// Returns whether this server is a voter, or is about to become one, while some of its transactions exist only in
    /// memory. It must not vote in that state, because the other servers would assume that those transactions survive a
    /// crash.
    pub(crate) fn vouches_for_memory(&self) -> bool {
        self.is_disk_behind && self.is_to_vote() && !self.has(Fault::VouchesForMemory)
    }
}
