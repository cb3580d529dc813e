//! Reconfiguration steps that do not depend on the server's role.

use super::*;

impl Peer {
    /// Forgets a configuration change whose transaction is missing from the log; see [`Members::forget_unlogged`].
    /// `last` is the log's last zxid.
    pub(super) fn forget_unlogged(&mut self, last: Zxid, out: &mut Effects) {
        if self.config.members.forget_unlogged(last) {
            self.election.set_members(self.config.members.clone());
            out.push(Effect::ConfigProposed(self.config.members.committed().clone()));
        }
    }

    /// Reports the newest configuration in this server's transaction history. Call this if the history does not contain
    /// the most recently proposed configuration ([`Members::has_unlogged`]). The call must come before
    /// [`Peer::settled`] or [`Peer::truncated`], which discard that proposal.
    ///
    /// A server saves only one proposed configuration at a time. The proposal that is about to be discarded may
    /// therefore have overwritten an earlier change that is still in the history. This call restores that earlier
    /// change. It may be committed, so this server must not lead without a quorum of its voters.
    pub fn config_logged(&mut self, config: Arc<QuorumConfig>, out: &mut Effects) {
        if config.version > self.config.members.committed().version {
            self.config_proposed(config, out);
        }
    }

    pub(super) fn config_proposed(&mut self, config: Arc<QuorumConfig>, out: &mut Effects) {
        if self.config.members.last_seen().version == config.version {
            return;
        }
        self.config.members.see(config.clone());
        self.election.set_members(self.config.members.clone());
        out.push(Effect::ConfigProposed(config));
    }

    /// Activates a committed configuration. Returns whether this server's role changed between participant and
    /// observer.
    ///
    /// Source: `QuorumPeer.processReconfig`, `updateLearnerType`.
    pub(super) fn config_committed(&mut self, config: Arc<QuorumConfig>, out: &mut Effects) -> bool {
        if self.config.members.activate(config.clone()).is_none() {
            return false;
        }
        self.election.set_members(self.config.members.clone());
        // A server that is not in the configuration continues as a follower whose vote does not count.
        let member = config.members.get(&self.config.sid);
        let is_observer = member.is_some_and(|member| member.role == zebu_proto::quorum::Role::Observer);
        let was_observer = core::mem::replace(&mut self.config.is_observer, is_observer);
        out.push(Effect::ConfigCommitted(config));
        was_observer != is_observer
    }

    /// Reports a configuration change that another server has seen, and that may not be committed yet. A server that is
    /// looking for a leader needs to know about the new voters, because they may elect a leader.
    ///
    /// Java ZooKeeper servers do not exchange uncommitted changes, which can leave the ensemble without a leader. If
    /// only the voters of an uncommitted configuration can elect a leader, servers unaware of that configuration ignore
    /// the result.
    pub fn change_heard(&mut self, config: &Arc<QuorumConfig>, now: Millis, out: &mut Effects) {
        let is_looking = self.config.members.is_dynamic() && matches!(self.role, Role::Looking(_));
        if is_looking && self.config.members.hear(config) {
            out.push(Effect::MembersKnown);
            self.election.set_members(self.config.members.clone());
            self.look(now, out);
        }
    }

    /// Reports a newer committed configuration from another server. A server that is looking for a leader restarts the
    /// election with that configuration.
    ///
    /// Source: `FastLeaderElection.WorkerReceiver`.
    pub fn config_heard(&mut self, config: Arc<QuorumConfig>, now: Millis, out: &mut Effects) {
        if !self.config.members.is_dynamic() || !matches!(self.role, Role::Looking(_)) {
            return;
        }
        let before = self.config.members.committed().clone();
        self.config_committed(config, out);
        if before.has_same_servers(self.config.members.committed()) {
            return;
        }
        self.look(now, out);
    }
}
