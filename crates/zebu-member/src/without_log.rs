//! An observer that writes neither a log nor snapshots (`syncEnabled=false`). It keeps transactions from its leader
//! only in memory.
//!
//! The observer's disk contains the history with which it was started, or the last whole tree that a leader has sent.
//! After a restart, the observer continues from there and gets the missing transactions from its leader. `currentEpoch`
//! remains the epoch of the history on disk. Otherwise, if the observer became a voter, other servers would consider
//! its history newer than it is.
//!
//! Source: `ObserverZooKeeperServer.syncRequestProcessorEnabled`.

use crate::fault::Fault;
use crate::member::Member;
use crate::outside::Outside;

impl<O: Outside> Member<O> {
    /// Returns whether other servers may rely on this server's history, because it is a voter or a pending
    /// reconfiguration makes it one.
    fn is_to_vote(&self) -> bool {
        !self.peer.is_observer() || self.peer.members().is_voter(self.config.sid)
    }

    /// Returns whether to log transactions.
    pub(crate) fn writes_log(&self) -> bool {
        // A log must not contain gaps. So a server that becomes a voter first discards the transactions that are only
        // in memory, by reading its history from disk again.
        let begins_to_vote = self.is_to_vote() && (!self.is_disk_behind || self.has(Fault::LogsAfterGap));
        self.config.observer_writes_log || begins_to_vote
    }

    /// Returns whether other servers would rely on transactions that this server has only in memory. If so, it must not
    /// vote.
    pub(crate) fn vouches_for_memory(&self) -> bool {
        self.is_disk_behind && self.is_to_vote() && !self.has(Fault::VouchesForMemory)
    }
}
