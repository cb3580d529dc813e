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

    /// Falls back to `config` as the proposed configuration after a later change has been lost from the log.
    ///
    /// `config` must be the newest configuration that is still in the transaction history. Detect the loss with
    /// [`Members::has_unlogged`], and call this method before [`Peer::settled`] or [`Peer::truncated`] discards the
    /// lost change.
    ///
    /// The fallback is needed because a server remembers only the latest proposed change. If change B follows change A
    /// and is then discarded, the server would know neither. It could then become leader without a quorum of A's
    /// voters, even though A may have been committed.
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

    /// Activates a committed configuration. Returns whether it turns this server from a participant into an observer,
    /// or vice versa.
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

    /// Handles a configuration change that another server has reported and that may not be committed yet.
    ///
    /// The voters of the new configuration may elect a leader, and this server can follow that leader only if it knows
    /// about the change. Java ZooKeeper servers do not exchange uncommitted changes, so those that missed the change
    /// ignore such a leader. A Java ensemble can therefore get stuck when only the new voters can form a quorum.
    pub fn change_reported(&mut self, config: &Arc<QuorumConfig>, now: Millis, out: &mut Effects) {
        let is_looking = self.config.members.is_dynamic() && matches!(self.role, Role::Looking(_));
        if is_looking && self.config.members.record_reported(config) {
            out.push(Effect::MembersKnown);
            self.election.set_members(self.config.members.clone());
            self.look(now, out);
        }
    }

    /// Handles a newer committed configuration that another server has reported. If this server is looking for a
    /// leader, it adopts the configuration, and restarts the election if the server list has changed.
    ///
    /// Source: `FastLeaderElection.WorkerReceiver`.
    pub fn config_reported(&mut self, config: Arc<QuorumConfig>, now: Millis, out: &mut Effects) {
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
