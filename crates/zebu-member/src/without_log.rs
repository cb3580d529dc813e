//! Support for observers that keep new transactions only in memory, with no log or snapshots (`syncEnabled=false`).
//!
//! The data on disk changes only when a leader sends a full tree. After a restart, the observer loads that data and
//! fetches the missing transactions from the leader.
//!
//! The `currentEpoch` file is not advanced past the data on disk. If it were, an observer that later became a voter
//! would appear more up to date in elections than it really is.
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
        // An observer that becomes a voter must start logging, but not while it has unlogged transactions, because that
        // would leave a gap in the log. It first discards them by reloading its data from disk.
        let begins_to_vote = self.is_to_vote() && (!self.is_disk_behind || self.has(Fault::LogsAfterGap));
        self.config.observer_writes_log || begins_to_vote
    }

    /// Returns whether this server has transactions only in memory even though it is, or is about to become, a voter.
    /// If so, it must not vote, because other servers assume that a voter's transactions are durable.
    pub(crate) fn vouches_for_memory(&self) -> bool {
        self.is_disk_behind && self.is_to_vote() && !self.has(Fault::VouchesForMemory)
    }
}
