//! A server in an ensemble. It takes part in an election, leads or follows until the leader stops, and then begins the
//! next election.
//!
//! Source: `org.apache.zookeeper.server.quorum.QuorumPeer.run`.

mod belonging;
mod configuration;
mod dispute;
mod electing;
mod emptied;
mod handover;
mod joining;
mod learning;
mod loss;
mod repair;
mod testimony;
mod waiting;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;
use zebu_proto::quorum::{LeaderMessage, LearnerMessage, Notification, PeerState, QuorumConfig};
use zebu_proto::{Epoch, Millis, Sid, Zxid};

use self::belonging::Belonging;
pub use self::belonging::{IdentityEffect, IdentityRule};
use self::dispute::Dispute;
pub use self::dispute::Standoff;
use self::emptied::Emptied;
use self::loss::Loss;
use self::repair::Repair;
pub use self::repair::RepairRule;
use self::waiting::Wait;
use crate::catch_up::{LogRead, SyncLimits};
use crate::election::{Decision, Election, ElectionTimes, Outgoing, Standing};
use crate::history::{LogPart, Proposal, RecentHistory};
use crate::leader::{Leader, LeaderEffect, LearnerId, OwnHistory, SyncId, Times};
use crate::learner::{Identity, Learner, LearnerEffect};
use crate::members::{Members, may_stay};
use crate::observer_master::{FollowerState, ObserverMaster};
use crate::past::{Past, Remains};
use crate::remedy::Remedy;
use crate::role_output::{RoleEnd, RoleOutput};

/// A server's settings.
#[derive(Clone, Debug)]
pub struct PeerConfig {
    /// This server's id.
    pub sid: Sid,
    /// Ensemble membership.
    pub members: Members,
    /// Whether this server is an observer: it logs transactions and serves clients, but has no vote.
    pub is_observer: bool,
    /// Timeouts for the leader and learner roles.
    pub times: Times,
    /// Election timeouts.
    pub election: ElectionTimes,
    /// Whether this server may have lost data, because its data directory is empty and the ensemble may not be new.
    /// Such a server is not allowed to vote until it has received a leader's history.
    pub is_untrusted: bool,
}

/// An action for the driver, which is the code that calls the `Peer` and performs its I/O. The driver must carry out
/// the actions in order, and may do so immediately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a notification on the election port.
    Notify(Outgoing),
    /// An action requested by the leader role, or by a follower that serves observers.
    Lead(LeaderEffect),
    /// An action requested by the learner role.
    Learn(LearnerEffect),
    /// An action that concerns the ensemble's identity.
    Identity(IdentityEffect),
    /// Make what can be read of this copy the server's data, and call [`Peer::loss_accepted`].
    AcceptLoss,
    /// Durably remove the markers of what has happened to the files, because this server is about to serve.
    ForgetPast,
    /// Durably record that this server, which has accepted this epoch, lacks data. `None` removes that record.
    SaveRefilling(Option<Epoch>),
    /// Open the quorum port, because this server may become the leader.
    OpenQuorumPort,
    /// Reload the list of election peers from [`Members::known`], because another server has reported a newer
    /// configuration that may add members.
    MembersKnown,
    /// Save this configuration durably as the latest proposed one, before writing anything else. From now on, the
    /// driver must also be able to connect to the servers in this configuration.
    ConfigProposed(Arc<QuorumConfig>),
    /// Save this newly committed configuration durably. From now on, the driver must be able to connect to the servers
    /// in this configuration. [`Peer::is_observer`] already reflects the change.
    ConfigCommitted(Arc<QuorumConfig>),
    /// This server has given up its role. The driver must stop serving clients, close all quorum connections, flush and
    /// apply all appended transactions, and finish or cancel any pending write of an epoch file. It must then call
    /// [`Peer::settled`].
    Settle {
        /// The reason.
        why: RoleEnd,
        /// Whether the in-memory tree differs from the data on disk, and must be reloaded before the next election.
        must_reload: bool,
    },
}

/// A server's current role.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a server has one role")]
enum Role {
    /// The server is between roles. It is waiting until all transactions logged in the previous role are durable and
    /// applied. This variant holds the recent transactions, or `None` if they must be read from disk.
    Settling(Option<RecentHistory>),
    Looking(RecentHistory),
    Leading(Leader),
    Learning(Learner, ObserverMaster),
}

/// A server in an ensemble.
#[derive(Debug)]
pub struct Peer {
    config: PeerConfig,
    election: Election,
    own: OwnHistory,
    role: Role,
    /// See [`Peer::with_directory`].
    belonging: Option<Belonging>,
    dispute: Dispute,
    /// Set once this server has connected to the winner of the last election.
    wait: Option<Wait>,
    /// The successor that the previous leader designated during a reconfiguration or a handover.
    named: Option<Sid>,
    /// See [`Peer::heirs`].
    heirs: Vec<Sid>,
    is_untrusted: bool,
    repair: Repair,
    loss: Loss,
    emptied: Emptied,
    reads_log: bool,
    /// The interval between pings to learners.
    ping_ms: u64,
    sync_limits: SyncLimits,
    /// See [`Peer::with_backlog_limit`].
    backlog_bytes_max: usize,
    /// See [`Peer::with_zxids_per_epoch`].
    zxids_per_epoch: u32,
    /// How long an elected server waits for a quorum of voters to report their accepted epochs, in milliseconds
    /// (`zookeeper.leader.maxTimeToWaitForEpoch`).
    epoch_wait_ms_max: Option<u64>,
    /// Whether the oracle (an external tie-breaker, see `oraclePath`) permits this server to lead alone in an ensemble
    /// with two voters.
    may_lead_alone: bool,
    /// Whether this server lets another candidate win the election if both have the same transaction history.
    yields: bool,
    /// See [`Peer::doubt_tree`].
    doubts_tree: bool,
    /// Reusable output buffers for the leader and learner roles. They avoid an allocation for each message.
    leader_outputs: Vec<RoleOutput<LeaderEffect>>,
    learner_outputs: Vec<RoleOutput<LearnerEffect>>,
    #[cfg(feature = "faults")]
    faults: Faults,
}

/// Faults to inject into a simulated server.
#[cfg(feature = "faults")]
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// This server hands over leadership when the counter (the low 32 bits of the zxid) reaches this value.
    pub counter_end: Option<u32>,
    /// Injects a bug: the server does not compare epochs. As a follower, it joins leaders of past epochs; as a leader,
    /// it admits followers that have accepted a later epoch.
    pub goes_back: bool,
    /// Makes this server behave like a Java leader by sending commits to followers that are still being synchronized.
    pub commits_early: bool,
    /// Injects a bug that Java leaders have: the leader sends TRUNC without making sure that the learner's log contains
    /// the zxid to truncate to.
    pub truncates_anywhere: bool,
    /// Injects a bug: the learner forgets a proposed configuration change that is still in its log, as soon as the
    /// leader sends an older configuration. A correct learner remembers the change until its log has been replaced by
    /// the leader's snapshot.
    pub forgets_changes: bool,
    /// The rules against partial failures that this server does not apply.
    pub without: &'static [Remedy],
}

#[cfg(feature = "faults")]
impl Faults {
    const fn in_leader(self, mut leader: Leader) -> Leader {
        if let Some(end) = self.counter_end {
            leader.lower_counter_end(end);
        }
        if self.goes_back {
            leader.ignore_later_epochs();
        }
        if self.commits_early {
            leader.commit_early();
        }
        if self.truncates_anywhere {
            leader.truncate_anywhere();
        }
        leader
    }
}

type Effects = Vec<Effect>;

/// Maximum capacity that an output buffer keeps between calls. Extra memory from a burst of messages is freed.
const OUTPUTS_KEPT_MAX: usize = 4096;

impl Peer {
    /// Creates a server that has loaded its data. `recent` holds its most recent transactions. The first call to
    /// [`Peer::settled`] starts the first election.
    #[must_use]
    pub fn new(config: PeerConfig, own: OwnHistory, recent: RecentHistory) -> Self {
        let standing = Standing {
            last_zxid: own.last_zxid,
            current_epoch: own.current_epoch,
            is_observer: config.is_observer,
            yields: false,
            doubts_tree: false,
            may_lead: true,
        };
        Self {
            election: Election::new(config.sid, config.members.clone(), config.election, standing)
                .with_limits(config.times),
            is_untrusted: config.is_untrusted,
            ping_ms: config.times.ping_ms(),
            config,
            own,
            role: Role::Settling(Some(recent)),
            belonging: None,
            dispute: Dispute::default(),
            named: None,
            heirs: Vec::new(),
            wait: None,
            reads_log: false,
            sync_limits: SyncLimits::default(),
            backlog_bytes_max: usize::MAX,
            zxids_per_epoch: u32::MAX,
            epoch_wait_ms_max: None,
            may_lead_alone: false,
            yields: false,
            doubts_tree: false,
            repair: Repair::default(),
            loss: Loss::default(),
            emptied: Emptied::default(),
            leader_outputs: Vec::new(),
            learner_outputs: Vec::new(),
            #[cfg(feature = "faults")]
            faults: Faults::default(),
        }
    }

    /// Lets this server read its on-disk log when a learner needs transactions that are no longer in memory. The driver
    /// must then poll [`Peer::next_log_read`] after every other `Peer` call.
    #[must_use]
    pub fn with_log(self) -> Self {
        Self {
            reads_log: true,
            ..self
        }
    }

    /// Limits how many observers this server synchronizes at the same time.
    #[must_use]
    pub fn with_sync_limits(self, sync_limits: SyncLimits) -> Self {
        Self { sync_limits, ..self }
    }

    /// Limits the committed transactions that this server keeps in memory while it catches up. Above the limit, it asks for
    /// the tree. If that is no longer possible, it starts again at twice the limit.
    #[must_use]
    pub fn with_backlog_limit(self, backlog_bytes_max: usize) -> Self {
        Self {
            backlog_bytes_max,
            ..self
        }
    }

    /// Makes the zxid roll over early: as a leader, this server hands over after so many transactions.
    #[must_use]
    pub fn with_zxids_per_epoch(self, zxids_per_epoch: u32) -> Self {
        Self {
            zxids_per_epoch,
            ..self
        }
    }

    /// Limits how long a new leader waits for a quorum to report their accepted epochs
    /// (`zookeeper.leader.maxTimeToWaitForEpoch`). After that time, the leader steps down as soon as one of the servers
    /// that elected it starts a new election. `None` turns this rule off.
    #[must_use]
    pub fn with_epoch_wait(self, ms_max: Option<u64>) -> Self {
        Self {
            epoch_wait_ms_max: ms_max,
            ..self
        }
    }

    /// Sets the interval between pings to learners, which is otherwise half a tick. Takes effect with the next role.
    pub fn ping_every(&mut self, ms: u64) {
        self.ping_ms = ms.max(1);
    }

    /// Injects faults into this server.
    #[cfg(feature = "faults")]
    pub const fn put_in(&mut self, faults: Faults) {
        self.faults = faults;
        self.election.switch_off(faults.without);
        if faults.goes_back {
            self.election.join_any_epoch();
        }
    }

    /// This server's state, as sent in election notifications.
    #[must_use]
    pub const fn state(&self) -> PeerState {
        self.election.state()
    }

    /// The committed configuration, and any newer ones that are not committed yet.
    #[must_use]
    pub const fn members(&self) -> &Members {
        &self.config.members
    }

    /// Returns whether this server is an observer in the committed configuration.
    #[must_use]
    pub const fn is_observer(&self) -> bool {
        self.config.is_observer
    }

    /// The leader role, if this server is leading.
    #[must_use]
    pub const fn as_leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leading(leader) => Some(leader),
            _ => None,
        }
    }

    /// The learner role, if this server is following or observing a leader.
    #[must_use]
    pub const fn as_learner(&self) -> Option<&Learner> {
        match &self.role {
            Role::Learning(learner, _) => Some(learner),
            _ => None,
        }
    }

    /// Returns the component that passes transactions on to observers, or `None` if this server is not a learner.
    #[must_use]
    pub const fn as_observer_master(&self) -> Option<&ObserverMaster> {
        match &self.role {
            Role::Learning(_, observers) => Some(observers),
            _ => None,
        }
    }

    /// Returns the leader's epoch if this server leads or follows, and the initial synchronization has finished.
    #[must_use]
    pub fn established(&self) -> Option<Epoch> {
        match &self.role {
            Role::Leading(leader) => leader.established(),
            Role::Learning(learner, _) => learner.established(),
            Role::Settling(_) | Role::Looking(_) => None,
        }
    }

    /// Returns the epoch of an outdated leader that this server refuses to join, if there is one. A leader is outdated
    /// if this server's log has transactions from a later epoch than the leader's.
    #[must_use]
    pub fn older_leader(&self) -> Option<Epoch> {
        self.election.older_leader()
    }

    /// Returns this server's saved epochs and its last zxid. The epochs are kept up to date, but the zxid is from the
    /// start of the most recent election.
    #[must_use]
    pub const fn own(&self) -> OwnHistory {
        self.own
    }

    /// When to next call [`Peer::tick`]. Any other method call may change this deadline.
    #[must_use]
    pub fn deadline(&self) -> Option<Millis> {
        match &self.role {
            Role::Settling(_) => None,
            Role::Looking(_) => self.election.deadline(),
            Role::Leading(leader) => Some(leader.deadline()),
            Role::Learning(learner, observers) => {
                let own = learner.deadline();
                let own = self.winner_deadline().map_or(own, |deadline| deadline.min(own));
                Some(observers.deadline().map_or(own, |deadline| deadline.min(own)))
            }
        }
    }

    /// Checks timeouts, sends pings and resends notifications when they are due.
    pub fn tick(&mut self, now: Millis, out: &mut Effects) {
        self.watch_identity(now, out);
        match &mut self.role {
            Role::Settling(_) => {}
            Role::Looking(_) => self.elect(now, out, |election, now, notifications| {
                election.tick(now, notifications)
            }),
            Role::Leading(_) => {
                self.lead(out, |leader, effects| leader.tick(now, effects));
                if self.election.applies(Remedy::ResignWhenStalled) {
                    self.lead(out, |leader, effects| leader.watch_own_disk(now, effects));
                }
                self.watch_voters(now, out);
                self.call_members(now, out);
            }
            Role::Learning(..) => {
                self.learn(out, |learner, effects| learner.tick(now, effects));
                self.watch_winner(now, out);
                self.serve_observers(out, |observers, follower, effects| {
                    observers.tick(follower, now, effects)
                });
            }
        }
    }

    /// Sends election notifications to members that are not connected to this leader, in case they have missed a
    /// configuration change. The driver adds the configuration to each notification.
    fn call_members(&mut self, now: Millis, out: &mut Effects) {
        let Role::Leading(leader) = &mut self.role else { return };
        let sids = leader.take_members_to_call(now);
        self.call(sids, out);
    }

    /// Sends the result of the last election to these servers.
    fn call(&self, sids: impl IntoIterator<Item = Sid>, out: &mut Effects) {
        let mut notifications = Vec::new();
        for sid in sids {
            self.election.call(sid, &mut notifications);
        }
        out.extend(notifications.into_iter().map(Effect::Notify));
    }

    /// Reports whether the oracle of a two-server ensemble (`oraclePath`) lets this server lead and commit without the
    /// other voter. Call this before the first election and whenever the oracle's decision changes. Has no effect
    /// unless there are exactly two voters.
    pub fn oracle_answered(&mut self, may_lead_alone: bool, now: Millis, out: &mut Effects) {
        self.may_lead_alone = may_lead_alone;
        self.lead(out, |leader, _| leader.oracle_answered(may_lead_alone));
        self.elect(now, out, |election, now, _| {
            election.oracle_answered(may_lead_alone, now)
        });
    }

    // The disk.

    /// Reports that `acceptedEpoch` is durable.
    pub fn accepted_epoch_saved(&mut self, epoch: Epoch, now: Millis, out: &mut Effects) {
        if self.wait.as_mut().is_some_and(|wait| wait.end_measurement(now)) {
            return;
        }
        self.own.accepted_epoch = epoch;
        self.lead(out, |leader, effects| leader.accepted_epoch_saved(now, effects));
        self.learn(out, Learner::accepted_epoch_saved);
    }

    /// Reports that `currentEpoch` is durable.
    pub fn current_epoch_saved(&mut self, epoch: Epoch, now: Millis, out: &mut Effects) {
        self.own.current_epoch = epoch;
        self.lead(out, |leader, effects| leader.current_epoch_saved(now, effects));
        self.learn(out, |learner, effects| learner.current_epoch_saved(now, effects));
        // A server that may have lost data is trusted again once it has stored the leader's whole history. Saving the
        // epoch is not always the last step: transactions from the new epoch are logged afterwards.
        if self.as_learner().is_some_and(Learner::has_stored_history) {
            (self.is_untrusted, self.loss.past.may_vote_without_data) = (false, false);
            self.repair.end();
        }
    }

    /// Resets this server's `currentEpoch` to the epoch of the data on disk. Call this after reloading from disk: if
    /// some transactions existed only in memory, the reloaded data may belong to an older epoch.
    pub const fn history_is_of(&mut self, current_epoch: Epoch) {
        self.own.current_epoch = current_epoch;
    }

    /// Reports that all transactions up to `zxid` are durable in the log.
    pub fn flushed(&mut self, zxid: Zxid, out: &mut Effects) {
        self.lead(out, |leader, effects| leader.flushed(zxid, effects));
        self.learn(out, |learner, effects| learner.flushed(zxid, effects));
    }

    /// Reports that the log was truncated. `wanted` is the zxid requested in [`LearnerEffect::Truncate`]. The log now
    /// ends with `last`, and the tree contains all transactions up to `last`.
    pub fn truncated(&mut self, wanted: Zxid, last: Zxid, now: Millis, out: &mut Effects) {
        // If the truncation removed a configuration change, forget that change now. A removed change is recognized by
        // its zxid being beyond the end of the log, which no longer works once new transactions are appended.
        self.forget_unlogged(last, out);
        self.learn(out, |learner, effects| learner.truncated(wanted, last, now, effects));
    }

    /// Reports that the leader's snapshot, taken at `zxid`, has replaced this server's in-memory tree.
    pub fn snapshot_loaded(&mut self, zxid: Zxid, digest: u64, now: Millis, out: &mut Effects) {
        self.learn(out, |learner, _| learner.snapshot_loaded(zxid, digest, now));
    }

    /// Reports that the leader's snapshot has replaced this server's data on disk.
    pub fn snapshot_installed(&mut self, out: &mut Effects) {
        self.repair.tree_replaced();
        self.learn(out, Learner::snapshot_installed);
    }

    // The leader role.

    fn lead(&mut self, out: &mut Effects, act: impl FnOnce(&mut Leader, &mut Vec<RoleOutput<LeaderEffect>>)) {
        let Role::Leading(leader) = &mut self.role else { return };
        let mut outputs = core::mem::take(&mut self.leader_outputs);
        act(leader, &mut outputs);
        for output in outputs.drain(..) {
            match output {
                RoleOutput::Effect(mut effect) => {
                    self.complete_lead(&mut effect, out);
                    if let LeaderEffect::Established(epoch) = effect {
                        self.election.epoch_established(epoch);
                    }
                    out.push(Effect::Lead(effect));
                }
                RoleOutput::ConfigProposed(config) => self.config_proposed(config, out),
                RoleOutput::ConfigCommitted { config, leader } => {
                    self.config_committed(config, out);
                    self.named = leader.filter(|leader| *leader != self.config.sid);
                }
                RoleOutput::Ended(why) => return self.settle(why, out),
            }
        }
        outputs.shrink_to(OUTPUTS_KEPT_MAX);
        self.leader_outputs = outputs;
        self.note_commits(out);
    }

    /// Reports that a learner has connected to a leader's quorum port or a follower's observer port.
    pub fn learner_connected(&mut self, id: LearnerId, now: Millis, out: &mut Effects) {
        self.lead(out, |leader, _| leader.connected(id, now));
        self.serve_observers(out, |observers, _, _| observers.connected(id, now));
    }

    /// Reports a message from a learner.
    pub fn receive_from_learner(
        &mut self,
        id: LearnerId,
        message: &LearnerMessage<Bytes>,
        now: Millis,
        out: &mut Effects,
    ) {
        if !self.admits_learner(id, message, out) {
            return;
        }
        self.lead(out, |leader, effects| leader.receive(id, message, now, effects));
        self.serve_observers(out, |observers, follower, effects| {
            observers.receive(id, message, follower, now, effects)
        });
    }

    /// Reports progress in sending the snapshot to a learner. This resets the learner's timeout, because the whole
    /// transfer may take longer than `initLimit`.
    pub fn learner_receives(&mut self, id: LearnerId, now: Millis) {
        match &mut self.role {
            Role::Leading(leader) => leader.receives(id, now),
            Role::Learning(_, observers) => observers.receives(id, now),
            Role::Settling(_) | Role::Looking(_) => {}
        }
    }

    /// Reports progress in receiving the leader's snapshot. Each call resets the timeout for the leader, so that a
    /// transfer can take longer than `initLimit`.
    pub fn leader_sends(&mut self, now: Millis) {
        if let Role::Learning(learner, _) = &mut self.role {
            learner.tree_comes(now);
        }
    }

    /// Reports a sign of life from a learner, or with `None` from the leader, that may be too busy for pings and
    /// acknowledgements. This postpones the end of `syncLimit`, and confirms nothing.
    pub fn other_works(&mut self, learner: Option<LearnerId>, now: Millis) {
        match (&mut self.role, learner) {
            (Role::Leading(leader), Some(id)) => leader.learner_works(id, now),
            (Role::Learning(_, observers), Some(id)) => observers.observer_works(id, now),
            (Role::Learning(learner, _), None) if learner.established().is_some() => learner.received_at = now,
            _ => {}
        }
    }

    /// Reports the learners that have been silent for longer than they have agreed to. A leader that has no quorum
    /// without them steps down.
    pub fn learners_are_silent(&mut self, silent: &[LearnerId]) {
        if let Role::Leading(leader) = &mut self.role {
            leader.give_up_on(silent);
        }
    }

    /// Lets this leader cut back a learner's log instead of sending the tree. The learner must ask for the tree if its log
    /// lacks the transaction at which it is to be cut, as zebu's learners do.
    pub fn prefer_truncation(&mut self, id: LearnerId) {
        if let Role::Leading(leader) = &mut self.role {
            leader.prefer_truncation(id);
        }
    }

    /// Sends the next pings to the learners no later than `at`.
    pub fn ping_by(&mut self, at: Millis) {
        match &mut self.role {
            Role::Leading(leader) => leader.ping_by(at),
            Role::Learning(_, observers) => observers.ping_by(at),
            Role::Settling(_) | Role::Looking(_) => {}
        }
    }

    /// Reports that the connection to a learner was closed.
    pub fn learner_lost(&mut self, id: LearnerId, out: &mut Effects) {
        self.lead(out, |leader, effects| leader.lost(id, effects));
        self.serve_observers(out, |observers, _, _| observers.lost(id));
    }

    /// Returns whether this connection belongs to one of this server's learners.
    #[must_use]
    pub fn has_learner(&self, id: LearnerId) -> bool {
        match &self.role {
            Role::Leading(leader) => leader.has_learner(id),
            Role::Learning(_, observers) => observers.has_observer(id),
            Role::Settling(_) | Role::Looking(_) => false,
        }
    }

    /// Returns whether this server's data can be trusted. Returns `false` if the server may have lost its data and has
    /// not received a leader's history since.
    #[must_use]
    pub const fn is_trusted(&self) -> bool {
        !self.is_untrusted
    }

    /// Returns whether the learner `id` has finished synchronizing with this server and may serve clients.
    #[must_use]
    pub fn is_synced(&self, id: LearnerId) -> bool {
        match &self.role {
            Role::Leading(leader) => leader.is_synced(id),
            Role::Learning(_, observers) => observers.is_synced(id),
            Role::Settling(_) | Role::Looking(_) => false,
        }
    }

    /// Proposes the next transaction. The driver must also append it to the log, and call [`Peer::flushed`] when it is
    /// durable.
    ///
    /// # Panics
    /// If this server is leading but not yet established, or if the zxid is not the next one. A server that is not
    /// leading ignores the call.
    pub fn propose(&mut self, proposal: Proposal, now: Millis, out: &mut Effects) {
        self.lead(out, |leader, effects| leader.propose(proposal, now, effects));
    }

    /// Like [`Peer::propose`], for a transaction that changes the configuration to `config`. Until the change is
    /// committed, every decision needs a quorum of both configurations.
    ///
    /// # Panics
    /// In the same cases as [`Peer::propose`], or if an earlier configuration change is still uncommitted.
    pub fn propose_reconfig(&mut self, proposal: Proposal, config: Arc<QuorumConfig>, now: Millis, out: &mut Effects) {
        self.lead(out, |leader, effects| {
            leader.propose_reconfig(proposal, config, now, effects)
        });
    }

    /// Returns the next range of the on-disk log that a learner needs, if any. Poll this method after every other
    /// `Peer` call, read the range, and pass the result to [`Peer::log_read`]. A slow read does not delay the other
    /// learners.
    pub fn next_log_read(&mut self) -> Option<LogRead> {
        match &mut self.role {
            Role::Leading(leader) => leader.next_log_read(),
            Role::Learning(learner, observers) => observers.next_log_read(learner.durable()),
            Role::Settling(_) | Role::Looking(_) => None,
        }
    }

    /// Reports the result of a [`LogRead`]. `part` is `None` if the requested range of the log is missing, incomplete,
    /// or too large to be worth sending (`zookeeper.snapshotSizeFactor`). The learner then receives a snapshot instead.
    pub fn log_read(&mut self, id: LearnerId, part: Option<LogPart>, now: Millis, out: &mut Effects) {
        self.testify_from_log(id, part.as_ref(), out);
        match &self.role {
            Role::Leading(_) => self.lead(out, |leader, effects| leader.log_read(id, part, now, effects)),
            Role::Learning(..) => self.serve_observers(out, |observers, follower, effects| {
                observers.log_read(id, part, follower, now, effects);
            }),
            Role::Settling(_) | Role::Looking(_) => {}
        }
    }

    /// Starts handling a client's `sync` request. [`LeaderEffect::Synced`] is emitted once all earlier proposals are
    /// committed and a quorum has confirmed that this server is still the leader. Confirmations from before this call
    /// do not count.
    pub fn sync(&mut self, id: SyncId, out: &mut Effects) {
        self.lead(out, |leader, effects| leader.sync(id, effects));
    }

    /// Returns whether these servers could elect a leader.
    pub fn could_elect(&self, takes_part: impl Fn(Sid) -> bool) -> bool {
        let members = &self.config.members;
        let has_oracle = self.may_lead_alone && members.voters().len() == 2 && !self.config.is_observer;
        members.all_quorums(&takes_part) || has_oracle && takes_part(self.config.sid)
    }

    /// Leaves a leader that has been silent for longer than it has agreed to.
    pub fn leader_is_silent(&mut self, out: &mut Effects) {
        self.learn(out, |learner, effects| {
            learner.leave("the leader was silent for too long (silenceLimitMs)", effects);
        });
    }

    /// Gives up the current role. `why` is the reason to show in the log message.
    pub fn step_down(&mut self, why: impl Into<RoleEnd>, out: &mut Effects) {
        if matches!(self.role, Role::Leading(_) | Role::Learning(..)) {
            self.settle(why, out);
        }
    }

    fn settle(&mut self, why: impl Into<RoleEnd>, out: &mut Effects) {
        let why = why.into();
        self.wait = None;
        let history = match core::mem::replace(&mut self.role, Role::Settling(None)) {
            Role::Leading(leader) => {
                self.election.role_failed();
                if why == RoleEnd::QuorumLost {
                    self.election.quorum_lost(leader.has_dropped_voter());
                }
                self.heirs = leader.heirs();
                Some(leader.into_history())
            }
            Role::Learning(learner, _) => {
                // After a handover, no election follows in which the old leader could show that it still runs.
                if why != RoleEnd::HandedOver {
                    self.election.given_up(learner.leader());
                }
                learner.into_history()
            }
            Role::Settling(history) => history,
            Role::Looking(history) => Some(history),
        };
        let must_reload = history.is_none();
        self.role = Role::Settling(history);
        out.push(Effect::Settle { why, must_reload });
    }
}

#[cfg(test)]
mod tests;
