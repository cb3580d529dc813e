//! Reconfiguration. A change needs a quorum of both the old and the new configuration. The new configuration may
//! require a different leader.
//!
//! Source: `Leader.propose`, `tryToCommit`, `getDesignatedLeader`, `startZkServer`.

use super::*;
use crate::role_output::RoleEnd;

impl Leader {
    /// Like [`Leader::propose`], for a transaction that changes the configuration to `config`. Until the change is
    /// committed, every decision needs a quorum of both configurations.
    ///
    /// # Panics
    /// Panics in the same cases as [`Leader::propose`], and also if an earlier change is not committed yet.
    pub(crate) fn propose_reconfig(
        &mut self,
        proposal: Proposal,
        config: Arc<QuorumConfig>,
        now: Millis,
        out: &mut Effects,
    ) {
        assert!(self.reconfig.is_none(), "one change of the configuration at a time");
        self.membership_number += 1;
        self.members.see(config.clone());
        self.reconfig = Some((proposal.zxid, config.clone()));
        out.push(RoleOutput::ConfigProposed(config));
        self.propose(proposal, now, out);
    }

    /// Returns the servers that would acknowledge a configuration change proposed now: this server and its synchronized
    /// followers.
    ///
    /// Unlike Java ZooKeeper, excludes followers that the committed configuration has demoted to observers. They will
    /// stop acknowledging proposals as soon as they receive that configuration.
    ///
    /// Source: `Leader.isQuorumSynced`.
    #[must_use]
    pub fn synced_for_change(&self) -> BTreeSet<Sid> {
        let is_observer = |sid: Sid| {
            let member = self.members.committed().members.get(&sid);
            member.is_some_and(|member| member.role == Role::Observer)
        };
        let followers = self.synced().filter(|(sid, observes)| !observes && !is_observer(*sid));
        followers.map(|(sid, _)| sid).chain([self.me]).collect()
    }

    /// Returns the members that are not connected to this leader, so that the caller can send them the current
    /// configuration. To limit the rate, returns a non-empty list at most once per `syncLimit`.
    ///
    /// A server that missed some configuration changes may know only voters that have since left the ensemble. It can
    /// then rejoin only if the leader contacts it, which Java leaders never do.
    pub(crate) fn take_members_to_call(&mut self, now: Millis) -> Vec<Sid> {
        let may_call = self.phase == Phase::Broadcast && !self.is_retired && self.members.is_dynamic();
        if !may_call || now < self.next_call {
            return Vec::new();
        }
        self.next_call = now.plus(self.times.sync_ms());
        let connected: BTreeSet<Sid> = self.learners.values().filter_map(|learner| learner.sid).collect();
        let members = self.members.committed().members.keys().copied();
        members
            .filter(|sid| *sid != self.me && !connected.contains(sid))
            .collect()
    }

    /// If the configuration has no version yet, gives it this epoch's starting zxid as its version.
    ///
    /// A nonzero version shows other servers that a running ensemble has used the configuration. Learners adopt the new
    /// version when they synchronize with this leader.
    pub(super) fn number_first_config(&mut self, out: &mut Effects) {
        if !self.members.is_dynamic() || self.members.last_seen().version != ConfigVersion(0) {
            return;
        }
        let config = Arc::new(QuorumConfig {
            version: ConfigVersion(Zxid::epoch_start(self.epoch).0),
            ..QuorumConfig::clone(self.members.committed())
        });
        self.members.see(config.clone());
        out.push(RoleOutput::ConfigProposed(config));
    }

    /// Completes a configuration change that an earlier leader proposed, if there is one. Called when this leader's
    /// epoch is established. By then, quorums of both the old and the new configuration have synchronized with this
    /// leader, so the change counts as committed.
    pub(super) fn finish_reconfig(&mut self, out: &mut Effects) {
        if self.members.is_changing() {
            let config = self.members.last_seen().clone();
            self.activate(config, out);
        }
    }

    /// Activates the proposed configuration if `zxid` is the transaction that proposed it. Returns the server that
    /// should lead under the new configuration.
    pub(super) fn committed_reconfig(&mut self, zxid: Zxid, out: &mut Effects) -> Option<Sid> {
        let (_, config) = self.reconfig.take_if(|(reconfig, _)| *reconfig == zxid)?;
        Some(self.activate(config, out))
    }

    fn activate(&mut self, config: Arc<QuorumConfig>, out: &mut Effects) -> Sid {
        let before = self.members.committed().clone();
        self.is_retired = !may_stay(self.me, &before, &config);
        let leader = if self.is_retired {
            self.successor(&config)
        } else {
            self.me
        };
        self.membership_number += 1;
        self.members.activate(config.clone());
        out.push(RoleOutput::ConfigCommitted {
            config,
            leader: Some(leader),
        });
        leader
    }

    /// Chooses the next leader for `config`: the synchronized follower with the highest acknowledged zxid, among those
    /// eligible to lead. Returns this server if there is no such follower.
    fn successor(&self, config: &QuorumConfig) -> Sid {
        let candidates = self
            .learners
            .values()
            .filter(|learner| learner.is_synced() && !learner.is_observer);
        let candidates = candidates.filter_map(|learner| Some((learner.acked, learner.sid?)));
        let candidates = candidates.filter(|(_, sid)| config.is_participant(*sid) && config.weight(*sid) > 0);
        candidates.max().map_or(self.me, |(_, sid)| sid)
    }

    /// Returns whether a committed reconfiguration has replaced this server as leader. A replaced leader commits no
    /// more transactions and will soon step down.
    #[must_use]
    pub const fn is_retired(&self) -> bool {
        self.is_retired
    }

    pub(super) fn check_retired(&mut self, out: &mut Effects) {
        if self.is_retired && !self.learners.values().any(Learner::is_synced) {
            self.resign(RoleEnd::Retired, out);
        }
    }
}
