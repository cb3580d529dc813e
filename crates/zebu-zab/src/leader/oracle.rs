//! Support for two-server ensembles with an external tie-breaker, called the oracle (`oraclePath`). The oracle can
//! permit one server, the survivor, to continue without the other.
//!
//! Source: `org.apache.zookeeper.server.quorum.flexible.QuorumOracleMaj`.

use super::*;

impl Leader {
    /// Records whether the oracle allows this server to form a quorum without the other voter.
    pub(crate) const fn oracle_answered(&mut self, may_lead_alone: bool) {
        self.may_lead_alone = may_lead_alone;
    }

    /// Records that this server was elected without the other server's vote.
    pub(crate) const fn elected_alone(&mut self) {
        self.is_elected_alone = true;
    }

    /// Returns whether the servers that match the predicate form a quorum in every configuration. With the oracle's
    /// permission, this server alone can be a quorum in a two-voter configuration.
    ///
    /// Each configuration is checked separately, which makes it possible to replace a failed voter. For example, server
    /// 2 is down and server 1 changes the voters from {1, 2} to {1, 3}. Server 1 alone is a quorum in the old
    /// configuration, and servers 1 and 3 are a quorum in the new one.
    pub(super) fn has_quorums(&self, has: impl Fn(Sid) -> bool) -> bool {
        if self.may_lead_alone {
            self.members
                .all_quorums_for_survivor(self.me, |sid| self.may_decide_without(sid), has)
        } else {
            self.members.all_quorums(has)
        }
    }

    /// Returns whether this server may form a quorum on its own in a two-voter configuration.
    pub(super) fn is_survivor(&self) -> bool {
        self.may_lead_alone && self.members.has_survivor(self.me, |sid| self.may_decide_without(sid))
    }

    /// Returns whether this leader may form a quorum without its peer, assuming that the oracle permits leading alone.
    /// A peer that is synchronized with the leader is always required.
    ///
    /// A peer that voted for this leader is also required until the epoch is established, so that the leader can check
    /// whether the peer has newer transactions. Java ZooKeeper skips this check, and can lose those transactions.
    fn may_decide_without(&self, other: Sid) -> bool {
        let may_begin = self.is_elected_alone || self.phase == Phase::Broadcast;
        let is_other = |learner: &Learner| learner.sid == Some(other) && !learner.is_observer;
        may_begin
            && !self
                .learners
                .values()
                .any(|learner| is_other(learner) && learner.is_synced())
    }

    /// Returns the next epoch for a server that leads alone. The server with the lower id uses even epochs, and the
    /// other server uses odd epochs.
    ///
    /// If the two servers take turns leading alone, neither knows which epochs the other has used. In Java ZooKeeper,
    /// both can then use the same epoch for different transactions, and nothing detects the conflict when they
    /// reconnect.
    pub(super) fn survivors_epoch(&self) -> Epoch {
        let is_second = self.members.voters().first().is_some_and(|first| *first < self.me);
        let is_own = self.epoch.0 % 2 == u32::from(is_second);
        Epoch(self.epoch.0.saturating_add(u32::from(!is_own)))
    }
}
