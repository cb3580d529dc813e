//! Passes events to the learner role, and to the observer master beside it.

use super::*;

impl Peer {
    pub(super) fn learn(
        &mut self,
        out: &mut Effects,
        act: impl FnOnce(&mut Learner, &mut Vec<RoleOutput<LearnerEffect>>),
    ) {
        let Role::Learning(learner, _) = &mut self.role else {
            return;
        };
        let mut outputs = core::mem::take(&mut self.learner_outputs);
        let leader = learner.leader();
        act(learner, &mut outputs);
        let is_installing = learner.is_installing();
        #[cfg(feature = "faults")]
        let is_installing = is_installing && !self.faults.forgets_changes;
        for output in outputs.drain(..) {
            match output {
                RoleOutput::Ended(why) => {
                    self.election.role_failed();
                    return self.settle(why, out);
                }
                // Ignore an older configuration from the leader until the snapshot is installed. Until then, a crash
                // could leave a newer configuration in this server's log, so the server must not forget that one yet.
                // The learner emits `ConfigProposed` again after the installation.
                RoleOutput::ConfigProposed(config)
                    if is_installing && config.version < self.config.members.last_seen().version => {}
                RoleOutput::ConfigProposed(config) => self.config_proposed(config, out),
                RoleOutput::ConfigCommitted { config, leader: named } => {
                    let before = self.config.members.committed().clone();
                    let is_other_role = self.config_committed(config, out);
                    let after = self.config.members.committed();
                    if Arc::ptr_eq(&before, after) || before.has_same_servers(after) {
                        continue;
                    }
                    let is_other_leader =
                        named.map_or_else(|| !may_stay(leader, &before, after), |named| named != leader);
                    if is_other_role || is_other_leader {
                        self.named = named.filter(|_| is_other_leader);
                        return self.settle(
                            "the role or the leader of this server changes with the new configuration",
                            out,
                        );
                    }
                }
                RoleOutput::Effect(mut effect) => {
                    self.complete_learn(&mut effect, out);
                    if let LearnerEffect::Serve(epoch) = effect {
                        self.election.epoch_established(epoch);
                        if let Role::Learning(learner, observers) = &mut self.role {
                            observers.begin(epoch, learner.history());
                        }
                    }
                    out.push(Effect::Learn(effect));
                }
            }
        }
        outputs.shrink_to(OUTPUTS_KEPT_MAX);
        self.learner_outputs = outputs;
        self.note_commits(out);
    }

    /// Calls `act` with the [`ObserverMaster`] and this follower's current state.
    pub(super) fn serve_observers(
        &mut self,
        out: &mut Effects,
        act: impl FnOnce(&mut ObserverMaster, FollowerState<'_>, &mut Vec<LeaderEffect>),
    ) {
        let Role::Learning(learner, observers) = &mut self.role else {
            return;
        };
        let follower = FollowerState {
            history: learner.history(),
            durable: self.reads_log.then(|| learner.durable()),
            config: self.config.members.committed(),
            sync_limits: self.sync_limits,
        };
        let mut effects = Vec::new();
        act(observers, follower, &mut effects);
        learner.keep_after(observers.needed_after());
        for mut effect in effects {
            self.complete_lead(&mut effect, out);
            out.push(Effect::Lead(effect));
        }
    }

    /// Reports that the connection to the leader is open.
    pub fn leader_connected(&mut self, now: Millis, out: &mut Effects) {
        self.wait = Some(Wait::new(now));
        let config = self.config.members.committed().version;
        self.learn(out, |learner, effects| learner.connected(config, now, effects));
    }

    /// Handles a message from the leader. For `NEWLEADER` and for reconfiguration transactions, pass the configuration
    /// contained in the message as `config`.
    pub fn receive_from_leader(
        &mut self,
        message: LeaderMessage<Bytes>,
        config: Option<Arc<QuorumConfig>>,
        now: Millis,
        out: &mut Effects,
    ) {
        if !self.admits_leader(&message, now, out) {
            return;
        }
        self.prepare_repair(&message);
        // A learner that hears its leader has no timeouts, so the pings are its clock.
        if matches!(message, LeaderMessage::Ping { .. }) {
            self.watch_identity(now, out);
        }
        let activated = match message {
            LeaderMessage::CommitAndActivate { zxid, leader } => Some((zxid, leader)),
            _ => None,
        };
        // If dynamic reconfiguration is disabled, ignore the leader's configuration and use this server's own
        // (ZOOKEEPER-3829).
        let config = config.filter(|_| self.config.members.is_dynamic());
        self.learn(out, |learner, effects| learner.receive(message, config, now, effects));
        self.serve_observers(out, |observers, follower, effects| {
            observers.relay(follower, activated, now, effects)
        });
    }

    /// Reports that the connection to the leader could not be opened, or was closed.
    pub fn leader_lost(&mut self, out: &mut Effects) {
        if let Role::Learning(learner, _) = &self.role
            && learner.is_introduced()
        {
            self.election.refused_by(learner.leader());
        }
        self.learn(out, Learner::lost);
    }
}
