//! The learner role. A learner accepts the leader's epoch, copies the leader's history, and then logs proposals and
//! applies commits.
//!
//! Source: `org.apache.zookeeper.server.quorum.Learner`, `Follower`, `Observer`. The order of durable steps is stricter
//! than in most releases of Java ZooKeeper. The learner first makes the history durable, and then `currentEpoch`. Only
//! then does it acknowledge `NEWLEADER`. Acknowledgements of new proposals come last.

mod backlog;

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_proto::quorum::{ConfigVersion, LeaderMessage, LearnerInfo, LearnerMessage, QuorumConfig, Testimony};
use zebu_proto::{Epoch, Millis, Sid, Zxid};

pub(crate) use self::backlog::Backlog;
use self::backlog::Course;
use crate::history::{NO_HISTORY, Proposal, RecentHistory, follows};
use crate::leader::{OwnHistory, Times};
use crate::role_output::{RoleEnd, RoleOutput};

/// An action requested by a learner. The driver may carry out each action immediately, in order.
///
/// While it carries out [`LearnerEffect::Truncate`], [`LearnerEffect::LoadSnapshot`] or
/// [`LearnerEffect::InstallSnapshot`], the driver must hold back the leader's messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LearnerEffect {
    /// Connect to the leader's quorum port, then call [`Peer::leader_connected`](crate::Peer::leader_connected).
    Connect(Sid),
    /// Send a message to the leader. If it is a PING, the driver must first add the active client sessions to it.
    Send(LearnerMessage<Bytes>),
    /// Make `acceptedEpoch` durable, then call [`Peer::accepted_epoch_saved`](crate::Peer::accepted_epoch_saved).
    SaveAcceptedEpoch(Epoch),
    /// Make `currentEpoch` durable, then call [`Peer::current_epoch_saved`](crate::Peer::current_epoch_saved).
    SaveCurrentEpoch(Epoch),
    /// Remove all transactions after this zxid from disk, along with any newer snapshots, and reload the tree from
    /// disk. Then call [`Peer::truncated`](crate::Peer::truncated).
    Truncate(Zxid),
    /// Read a full tree from the leader connection, replacing the current tree. Then call
    /// [`Peer::snapshot_loaded`](crate::Peer::snapshot_loaded).
    LoadSnapshot,
    /// Write the tree received from the leader to disk, replacing the old log and snapshots. Also raise `currentEpoch`
    /// to the epoch of the tree's last transaction. Then call
    /// [`Peer::snapshot_installed`](crate::Peer::snapshot_installed).
    InstallSnapshot(Zxid),
    /// Append a transaction to the log. Call [`Peer::flushed`](crate::Peer::flushed) when it is durable.
    Append(Proposal),
    /// Apply all transactions up to and including the given zxid. They are now committed.
    Commit(Zxid),
    /// This server is now synchronized with an established leader. Start serving clients.
    Serve(Epoch),
}

/// How far a learner has progressed in joining its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Connecting,
    /// The learner has sent its accepted epoch to the leader.
    Introduced,
    /// Saving `acceptedEpoch`.
    SavingAccepted,
    /// The learner has accepted the epoch and is waiting for DIFF, TRUNC or SNAP.
    Promised,
    Truncating,
    Loading,
    /// Receiving the history.
    Syncing,
    /// Writing the received tree to disk.
    Installing,
    /// The learner is appending the leader's history to its log, one epoch at a time. It saves each new epoch as
    /// `currentEpoch` before appending that epoch's first transaction.
    Logging,
    /// Saving the given epoch as `currentEpoch`.
    SavingCurrent(Epoch),
    /// The learner has acknowledged the history.
    Acknowledged,
    /// The leader's epoch is established.
    Broadcast,
    Over,
}

/// The identity that a learner sends to its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// This server's id.
    pub(crate) sid: Sid,
    /// Whether this server is an observer.
    pub(crate) is_observer: bool,
}

/// A proposal that changes the configuration.
#[derive(Debug)]
struct Reconfig {
    zxid: Zxid,
    config: Arc<QuorumConfig>,
    /// Server that should lead once the configuration change is committed.
    leader: Option<Sid>,
}

/// A server that connects to a leader, and then follows or observes it.
#[derive(Debug)]
pub struct Learner {
    me: Sid,
    leader: Sid,
    is_observer: bool,
    times: Times,
    own: OwnHistory,
    pub(crate) epoch: Epoch,
    stage: Stage,
    pub(crate) received_at: Millis,
    pub(crate) history: RecentHistory,
    /// Whether the tree came from the leader and is not on disk yet.
    is_snapshot_pending: bool,
    /// Whether to report an empty history, so that the leader sends the whole tree. Set if this server's data cannot be
    /// trusted, or if its log could not be truncated where the leader asked.
    pub(crate) wants_snapshot: bool,
    /// See [`Learner::probe_log_at`].
    probe: Option<Zxid>,
    pub(crate) has_probed: bool,
    /// Whether this connection has claimed a history. A tree in answer to that shows that the leader's log lacks it.
    pub(crate) has_claimed: bool,
    /// This server follows no earlier epoch. It is `acceptedEpoch`, except after [`Learner::bind_to`].
    bound_to: Epoch,
    /// Proposals that have not been applied yet.
    pending: VecDeque<Proposal>,
    pub(crate) backlog: Backlog,
    /// Number of `pending` proposals that have been appended to the log.
    appended: usize,
    /// Zxid of the last proposal received. If none has been received, the last zxid of this server's history.
    last: Zxid,
    /// The last transaction before `NEWLEADER`.
    history_end: Zxid,
    /// The last transaction that the leader has committed.
    committed: Zxid,
    /// Configuration that the leader sent with `NEWLEADER`.
    leaders_config: Option<Arc<QuorumConfig>>,
    /// Proposed configuration changes that have not been applied yet.
    reconfigs: VecDeque<Reconfig>,
    /// The last transaction that is durable on this server.
    flushed: Zxid,
    /// The last proposal that this server has acknowledged individually. Transactions received during synchronization
    /// are acknowledged together, by one ACK for `NEWLEADER`. That ACK does not advance this field.
    acked: Zxid,
    #[cfg(feature = "faults")]
    takes_any_epoch: bool,
}

type Effects = Vec<RoleOutput<LearnerEffect>>;

impl Learner {
    /// Creates the learner role for a server connecting to `leader`. `history` must end with the server's last
    /// transaction.
    pub(crate) fn new(
        identity: Identity,
        leader: Sid,
        times: Times,
        own: OwnHistory,
        history: RecentHistory,
        now: Millis,
    ) -> Self {
        Self {
            me: identity.sid,
            leader,
            is_observer: identity.is_observer,
            times,
            own,
            epoch: own.accepted_epoch,
            stage: Stage::Connecting,
            received_at: now,
            last: history.last(),
            history_end: history.last(),
            committed: history.last(),
            flushed: history.last(),
            acked: history.last(),
            history,
            is_snapshot_pending: false,
            wants_snapshot: false,
            probe: None,
            has_probed: false,
            has_claimed: false,
            bound_to: own.accepted_epoch,
            leaders_config: None,
            reconfigs: VecDeque::new(),
            pending: VecDeque::new(),
            backlog: Backlog::new(usize::MAX),
            appended: 0,
            #[cfg(feature = "faults")]
            takes_any_epoch: false,
        }
    }

    /// Makes the learner request the whole tree from the leader. Used if the data directory is empty and the ensemble
    /// is not known to be new.
    pub(crate) const fn distrust_history(&mut self) {
        self.wants_snapshot = true;
    }

    /// Makes the learner first claim a history that ends with `last`, without a promise, so that the leader testifies from
    /// its log. Works once, so that the next connection gets the tree.
    pub(crate) fn probe_log_at(&mut self, last: Zxid) {
        self.probe = (!core::mem::replace(&mut self.has_probed, true)).then_some(last);
    }

    /// Lets the learner follow any epoch from `oldest` on. It gives no promise for one that is not above its
    /// `acceptedEpoch`.
    pub(crate) const fn bind_to(&mut self, oldest: Epoch) {
        self.bound_to = oldest;
    }

    /// Returns whether this server has accepted its leader's epoch.
    pub(crate) const fn has_promised(&self) -> bool {
        !matches!(
            self.stage,
            Stage::Connecting | Stage::Introduced | Stage::SavingAccepted
        )
    }

    /// The epoch of the established leader that this server follows.
    #[must_use]
    pub fn established(&self) -> Option<Epoch> {
        (self.stage == Stage::Broadcast).then_some(self.epoch)
    }

    /// Returns whether this server has reported its accepted epoch and is still waiting for the leader's reply.
    pub(crate) fn is_introduced(&self) -> bool {
        self.stage == Stage::Introduced
    }

    /// Returns whether this server has accepted the epoch, and waits for DIFF, TRUNC or SNAP.
    pub(crate) fn is_promised(&self) -> bool {
        self.stage == Stage::Promised
    }

    /// Returns whether this server has saved the leader's whole history and the leader's epoch to its own disk.
    pub(crate) const fn has_stored_history(&self) -> bool {
        matches!(self.stage, Stage::Acknowledged | Stage::Broadcast)
    }

    /// Returns whether a snapshot received from the leader is being written to disk, replacing this server's old data.
    pub(crate) fn is_installing(&self) -> bool {
        self.stage == Stage::Installing
    }

    /// This server's leader.
    #[must_use]
    pub const fn leader(&self) -> Sid {
        self.leader
    }

    /// Returns the recent transactions that are kept in memory. New commits are added only once the leader's epoch is
    /// established. From then on, every transaction in the result is committed and will never be rolled back.
    pub(crate) const fn history(&self) -> &RecentHistory {
        &self.history
    }

    /// Retains the in-memory transactions that this server's observers still need. See [`RecentHistory::keep_after`].
    pub(crate) const fn keep_after(&mut self, zxid: Option<Zxid>) {
        self.history.keep_after(zxid);
    }

    /// The last transaction that is durable on this server.
    pub(crate) const fn durable(&self) -> Zxid {
        self.flushed
    }

    /// When to next call [`Learner::tick`].
    #[must_use]
    pub(crate) fn deadline(&self) -> Millis {
        self.received_at.plus(self.silence_ms_max()).plus(1)
    }

    fn silence_ms_max(&self) -> u64 {
        match self.stage {
            Stage::Acknowledged | Stage::Broadcast => self.times.sync_ms(),
            _ => self.times.init_ms(),
        }
    }

    /// Ends the role and returns the server's history, including everything appended to the log, committed or not.
    /// Returns `None` if a tree received from the leader is not on disk yet; the history must then be read from disk.
    #[must_use]
    pub(crate) fn into_history(mut self) -> Option<RecentHistory> {
        if self.is_snapshot_pending {
            return None;
        }
        for proposal in self.pending.drain(..self.appended) {
            self.history.push(proposal);
        }
        Some(self.history)
    }

    /// Ends the role if the leader has been silent for too long.
    pub(crate) fn tick(&mut self, now: Millis, out: &mut Effects) {
        if now.since(self.received_at) > self.silence_ms_max() {
            self.leave("the leader was silent for too long", out);
        }
    }

    pub(crate) fn leave(&mut self, why: impl Into<RoleEnd>, out: &mut Effects) {
        if self.stage != Stage::Over {
            self.stage = Stage::Over;
            out.push(RoleOutput::Ended(why.into()));
        }
    }

    /// Reports that the connection to the leader could not be opened, or was closed.
    pub(crate) fn lost(&mut self, out: &mut Effects) {
        self.leave(RoleEnd::LeaderLost, out);
    }

    /// Called when the connection to the leader has opened. Sends this server's id and accepted epoch to the leader.
    /// `config` is the version of this server's committed configuration.
    pub(crate) fn connected(&mut self, config: ConfigVersion, now: Millis, out: &mut Effects) {
        if self.stage != Stage::Connecting {
            return;
        }
        self.received_at = now;
        self.stage = Stage::Introduced;
        let info = LearnerInfo::new(self.me, config);
        let message = LearnerMessage::info(self.is_observer, self.bound_to, info);
        out.push(LearnerEffect::Send(message).into());
    }

    /// Handles a message from the leader. `config` is the configuration that the message contains, if any.
    pub(crate) fn receive(
        &mut self,
        message: LeaderMessage<Bytes>,
        config: Option<Arc<QuorumConfig>>,
        now: Millis,
        out: &mut Effects,
    ) {
        self.received_at = now;
        let changes = message.transaction().filter(|(zxid, _)| *zxid > self.last);
        if let (Some((zxid, _)), Some(config)) = (changes, &config) {
            self.reconfigs.push_back(Reconfig {
                zxid,
                config: config.clone(),
                leader: None,
            });
        }
        match (message, self.stage) {
            // While this server connects again, the rest of a batch from the old connection may still arrive.
            (_, Stage::Over | Stage::Connecting) => {}
            (LeaderMessage::LeaderInfo { epoch, testimony, .. }, Stage::Introduced) => {
                self.promise(epoch, testimony, out)
            }
            (LeaderMessage::Diff { .. }, Stage::Promised) => self.stage = Stage::Syncing,
            (LeaderMessage::Trunc { zxid }, Stage::Promised) => {
                self.stage = Stage::Truncating;
                out.push(LearnerEffect::Truncate(zxid).into());
            }
            (LeaderMessage::Snap { .. }, Stage::Promised) => {
                self.stage = Stage::Loading;
                self.is_snapshot_pending = true;
                out.push(LearnerEffect::LoadSnapshot.into());
            }
            (LeaderMessage::Ping { zxid }, Stage::Broadcast) => {
                let sessions = Vec::new();
                out.push(LearnerEffect::Send(LearnerMessage::Ping { zxid, sessions }).into());
            }
            // A leader may ping a learner before UPTODATE, but does not expect replies to these pings.
            //
            // Source: `Learner.syncWithLeader`.
            (
                LeaderMessage::Ping { .. },
                Stage::Syncing | Stage::Installing | Stage::Logging | Stage::SavingCurrent(_) | Stage::Acknowledged,
            ) => {}
            (LeaderMessage::Proposal { zxid, txn }, stage) if stage.takes_proposals() => {
                self.proposal(Proposal { zxid, txn }, out);
            }
            (LeaderMessage::Commit { zxid }, stage) if stage.takes_proposals() => self.commit(zxid, out),
            (LeaderMessage::CommitAndActivate { zxid, leader }, stage) if stage.takes_proposals() => {
                self.name_leader(zxid, leader);
                self.commit(zxid, out);
            }
            (LeaderMessage::InformAndActivate { zxid, leader, txn }, stage) if stage.takes_proposals() => {
                if self.proposal(Proposal { zxid, txn }, out) {
                    self.name_leader(zxid, leader);
                    self.commit(zxid, out);
                }
            }
            (LeaderMessage::Inform { zxid, txn }, stage) if stage.takes_proposals() => {
                if self.proposal(Proposal { zxid, txn }, out) {
                    self.commit(zxid, out);
                }
            }
            (LeaderMessage::NewLeader { epoch, .. }, Stage::Syncing) => {
                self.leaders_config = config;
                self.history_is_complete(epoch, out);
            }
            (LeaderMessage::UpToDate, Stage::Acknowledged) => self.serve(out),
            _ => self.leave("the leader sent a packet out of turn", out),
        }
    }

    // Discovery.

    /// The oldest epoch that this server may follow. An established leader counts on no observer, and begins no new epoch
    /// for one whose `acceptedEpoch` is too high.
    pub(crate) fn oldest_epoch(&self, testimony: Option<Testimony>) -> Epoch {
        match self.is_observer && testimony.is_some_and(|testimony| testimony.is_established) {
            true => self.own.current_epoch,
            false => self.bound_to,
        }
    }

    fn promise(&mut self, epoch: Epoch, testimony: Option<Testimony>, out: &mut Effects) {
        if epoch < self.oldest_epoch(testimony) && !self.takes_any_epoch() {
            return self.leave("the leader's epoch is older than the one that was accepted", out);
        }
        self.epoch = epoch;
        if epoch > self.own.accepted_epoch {
            self.stage = Stage::SavingAccepted;
            out.push(LearnerEffect::SaveAcceptedEpoch(epoch).into());
            return;
        }
        // This server accepted the same epoch earlier, perhaps from another leader. Send an acknowledgement that does
        // not count towards the quorum, or else two leaders could both reach a quorum for this epoch.
        self.acknowledge_epoch(None, out);
    }

    #[cfg(feature = "faults")]
    const fn takes_any_epoch(&self) -> bool {
        self.takes_any_epoch
    }

    #[cfg(not(feature = "faults"))]
    #[allow(clippy::unused_self, reason = "simulated learners have it")]
    const fn takes_any_epoch(&self) -> bool {
        false
    }

    /// Injects a fault that makes this server follow leaders from past epochs.
    #[cfg(feature = "faults")]
    pub(crate) const fn take_any_epoch(&mut self) {
        self.takes_any_epoch = true;
    }

    /// Reports that `acceptedEpoch` is durable.
    pub(crate) fn accepted_epoch_saved(&mut self, out: &mut Effects) {
        if self.stage == Stage::SavingAccepted {
            (self.own.accepted_epoch, self.bound_to) = (self.epoch, self.epoch);
            self.acknowledge_epoch(Some(self.own.current_epoch), out);
        }
    }

    fn acknowledge_epoch(&mut self, current_epoch: Option<Epoch>, out: &mut Effects) {
        self.stage = Stage::Promised;
        self.has_claimed = self.probe.is_some() || !self.wants_snapshot;
        let (last_zxid, current_epoch) = match self.probe.take() {
            Some(claimed) => (claimed, None),
            None if self.wants_snapshot => (NO_HISTORY, current_epoch),
            None => (self.last, current_epoch),
        };
        out.push(
            LearnerEffect::Send(LearnerMessage::AckEpoch {
                last_zxid,
                current_epoch,
            })
            .into(),
        );
    }

    // Synchronization.

    /// Reports that the log now ends with `last`, and that the tree contains all transactions up to `last`.
    pub(crate) fn truncated(&mut self, wanted: Zxid, last: Zxid, now: Millis, out: &mut Effects) {
        if self.stage != Stage::Truncating {
            return;
        }
        self.received_at = now;
        self.history.truncate(last);
        if self.history.last() != last {
            self.history.restart(last);
        }
        self.begin_at(last);
        if last == wanted {
            self.stage = Stage::Syncing;
        } else {
            // The log does not contain the zxid that the leader sent in TRUNC, so the rest would not fit.
            self.ask_for_tree(out);
        }
    }

    /// Reconnects and requests a snapshot. This server will acknowledge the epoch a second time. That is safe, because
    /// only the first acknowledgement counts towards the leader's quorum.
    pub(crate) fn ask_for_tree(&mut self, out: &mut Effects) {
        self.wants_snapshot = true;
        self.stage = Stage::Connecting;
        out.push(LearnerEffect::Connect(self.leader).into());
    }

    /// Like [`Learner::ask_for_tree`], and allows another probe.
    pub(crate) fn ask_again(&mut self, out: &mut Effects) {
        self.has_probed = false;
        self.ask_for_tree(out);
    }

    /// Reports that more of the leader's tree has arrived. This restarts the timeout on the leader connection, because
    /// the whole transfer may take longer than `initLimit`.
    pub(crate) fn tree_comes(&mut self, now: Millis) {
        if self.stage == Stage::Loading {
            self.received_at = now;
        }
    }

    /// Reports that the leader's tree, as of `zxid`, has replaced the tree in memory.
    pub(crate) fn snapshot_loaded(&mut self, zxid: Zxid, digest: u64, now: Millis) {
        if self.stage == Stage::Loading {
            self.received_at = now;
            self.history.restart_at_tree(zxid, digest);
            self.begin_at(zxid);
            self.stage = Stage::Syncing;
        }
    }

    fn begin_at(&mut self, zxid: Zxid) {
        self.last = zxid;
        self.committed = zxid;
        self.flushed = zxid;
        self.acked = zxid;
        self.pending.clear();
        self.reconfigs.clear();
        self.appended = 0;
    }

    /// Accepts a proposal. Returns `false` if the proposal is a duplicate or out of order.
    fn proposal(&mut self, proposal: Proposal, out: &mut Effects) -> bool {
        // During synchronization, ignore the duplicates that Java leaders send: transactions that are already in the
        // tree, and transactions that repeat the previous zxid. A Java leader repeats a zxid when it logs an error for
        // a request that it could not decode.
        if self.stage == Stage::Syncing && (proposal.zxid <= self.history.last() || proposal.zxid == self.last) {
            return false;
        }
        if !follows(self.last, proposal.zxid) {
            self.leave("the leader sent a proposal that does not follow the last one", out);
            return false;
        }
        self.last = proposal.zxid;
        self.pending.push_back(proposal);
        // Append the proposal only if the leader's history and epoch are already on disk. The log must never contain a
        // transaction from a later epoch than the one in the epoch files.
        if self.has_stored_history() {
            self.append(out);
        }
        true
    }

    fn append(&mut self, out: &mut Effects) {
        self.append_up_to(self.last, out);
    }

    fn append_up_to(&mut self, last: Zxid, out: &mut Effects) {
        while let Some(proposal) = self.pending.get(self.appended).filter(|next| next.zxid <= last) {
            if let Some(reconfig) = self.reconfigs.iter().find(|reconfig| reconfig.zxid == proposal.zxid) {
                out.push(RoleOutput::ConfigProposed(reconfig.config.clone()));
            }
            out.push(LearnerEffect::Append(proposal.clone()).into());
            self.appended += 1;
        }
    }

    /// Records a commit. Transactions are applied only once the leader's epoch is established, because until then they
    /// might have to be undone.
    fn commit(&mut self, zxid: Zxid, out: &mut Effects) {
        if self.stage == Stage::Syncing && (zxid <= self.history.last() || zxid == self.committed) {
            return;
        }
        if zxid <= self.committed || zxid > self.last {
            return self.leave("the leader committed what it did not propose", out);
        }
        let Some(proposal) = self.next_to_commit().filter(|next| next.zxid == zxid) else {
            return self.leave("the leader committed transactions out of order", out);
        };
        let txn_bytes = proposal.txn.len();
        self.committed = zxid;
        if self.stage == Stage::Broadcast {
            return self.apply(out);
        }
        let may_ask_for_tree = self.stage == Stage::Syncing && !self.is_snapshot_pending && !self.wants_snapshot;
        match self.backlog.add(txn_bytes, may_ask_for_tree) {
            Course::Continue => {}
            Course::AskForTree => {
                self.begin_at(self.history.last());
                self.ask_for_tree(out);
            }
            Course::Leave => self.leave(
                "the writes during this server's synchronization need too much memory",
                out,
            ),
        }
    }

    fn next_to_commit(&self) -> Option<&Proposal> {
        let is_committed = |proposal: &Proposal| proposal.zxid <= self.committed;
        // Find the first uncommitted proposal. Outside synchronization it is at the front of `pending`, so check there
        // before falling back to a binary search.
        let next = match self.pending.front().is_some_and(is_committed) {
            true => self.pending.partition_point(is_committed),
            false => 0,
        };
        self.pending.get(next)
    }

    fn apply(&mut self, out: &mut Effects) {
        while let Some(front) = self.pending.front()
            && front.zxid <= self.committed
        {
            let zxid = front.zxid;
            if let Some(proposal) = self.pending.pop_front() {
                self.history.push(proposal);
                self.appended -= 1;
            }
            out.push(LearnerEffect::Commit(zxid).into());
            if let Some(Reconfig { config, leader, .. }) = self.reconfigs.pop_front_if(|reconfig| reconfig.zxid == zxid)
            {
                out.push(RoleOutput::ConfigCommitted { config, leader });
            }
        }
    }

    // Reconfiguration.

    fn name_leader(&mut self, zxid: Zxid, leader: Sid) {
        if let Some(reconfig) = self.reconfigs.iter_mut().find(|reconfig| reconfig.zxid == zxid) {
            reconfig.leader = Some(leader);
        }
    }

    /// Activates the configuration that the leader sent with `NEWLEADER`, if it is already committed. Unlike Java
    /// ZooKeeper, leaves an uncommitted configuration inactive until its commit arrives.
    ///
    /// A configuration's version is the zxid that proposed it. The configuration is committed if that zxid is from an
    /// earlier epoch, or is no later than the last commit. Searching the pending proposals instead would fail on
    /// observers, which receive no proposals.
    fn activate_leaders(&mut self, out: &mut Effects) {
        let Some(config) = self.leaders_config.take() else {
            return;
        };
        let change = Zxid(config.version.0);
        let is_in_progress = change.epoch() == self.epoch && change.counter() != 0 && change > self.committed;
        if !is_in_progress {
            let mut own = self.reconfigs.iter().filter(|own| own.config.version == config.version);
            let leader = own.next().and_then(|own| own.leader);
            out.push(RoleOutput::ConfigCommitted { config, leader });
        }
    }

    /// Asks the driver to save the leader's configuration. Call this before saving the leader's snapshot or epoch.
    /// Otherwise, after a crash, this server could win an election with the new data but an outdated configuration.
    fn see_leaders(&self, out: &mut Effects) {
        if let Some(config) = &self.leaders_config {
            out.push(RoleOutput::ConfigProposed(config.clone()));
        }
    }

    /// Handles `NEWLEADER`, which marks the end of the history.
    fn history_is_complete(&mut self, epoch: Epoch, out: &mut Effects) {
        if epoch != self.epoch {
            return self.leave("the leader's epoch has changed", out);
        }
        self.history_end = self.last;
        if self.is_snapshot_pending {
            self.stage = Stage::Installing;
            self.see_leaders(out);
            out.push(LearnerEffect::InstallSnapshot(self.history.last()).into());
        } else {
            self.log_history(out);
        }
    }

    /// Called once the snapshot received from the leader is on disk and has replaced this server's old data.
    pub(crate) fn snapshot_installed(&mut self, out: &mut Effects) {
        if self.stage == Stage::Installing {
            self.is_snapshot_pending = false;
            self.own.current_epoch = self.own.current_epoch.max(self.history.last().epoch());
            self.see_leaders(out);
            self.log_history(out);
        }
    }

    /// Appends the leader's history to the log, up to the end of the epoch saved in `currentEpoch`.
    ///
    /// To survive a crash at any point, each new epoch must be saved:
    ///
    /// - after all earlier transactions are durable, or this server could win an election against servers that have
    ///   more transactions;
    /// - before the epoch's first transaction is logged, or a Java server would refuse to start from these files.
    fn log_history(&mut self, out: &mut Effects) {
        self.stage = Stage::Logging;
        let (end, _) = self.next_part();
        self.append_up_to(end, out);
        self.check_logged(out);
    }

    /// The leader's history is written in steps, each of which logs one epoch's transactions and then advances
    /// `currentEpoch`. Returns the last zxid to log in the next step, and the new `currentEpoch`: the epoch of the
    /// following transaction, or the leader's epoch if no transactions remain.
    fn next_part(&self) -> (Zxid, Epoch) {
        let current = self.own.current_epoch;
        let index = self
            .pending
            .partition_point(|proposal| proposal.zxid.epoch() <= current);
        match self.pending.get(index) {
            Some(next) if next.zxid <= self.history_end => {
                let before = index.checked_sub(1).and_then(|index| self.pending.get(index));
                let end = before.map_or(self.history.last(), |proposal| proposal.zxid);
                (end, next.zxid.epoch())
            }
            _ => (self.history_end, self.epoch),
        }
    }

    fn check_logged(&mut self, out: &mut Effects) {
        let (end, epoch) = self.next_part();
        if self.stage == Stage::Logging && self.flushed >= end {
            self.stage = Stage::SavingCurrent(epoch);
            if end == self.history_end {
                self.see_leaders(out);
            }
            out.push(LearnerEffect::SaveCurrentEpoch(epoch).into());
        }
    }

    /// Reports that `currentEpoch` is durable.
    pub(crate) fn current_epoch_saved(&mut self, now: Millis, out: &mut Effects) {
        let Stage::SavingCurrent(epoch) = self.stage else {
            return;
        };
        self.received_at = now;
        self.own.current_epoch = epoch;
        if self.flushed < self.history_end {
            return self.log_history(out);
        }
        self.stage = Stage::Acknowledged;
        self.acknowledge_history(out);
        // Also acknowledge each proposal of the current epoch. Some may have come with the leader's history, and others
        // may have arrived while that history was being written to the log.
        self.acknowledge(out);
        self.append(out);
    }

    fn acknowledge_history(&self, out: &mut Effects) {
        let zxid = Zxid::epoch_start(self.epoch);
        out.push(LearnerEffect::Send(LearnerMessage::Ack { zxid }).into());
    }

    // Broadcast.

    fn serve(&mut self, out: &mut Effects) {
        self.stage = Stage::Broadcast;
        self.acknowledge_history(out);
        self.activate_leaders(out);
        self.apply(out);
        out.push(LearnerEffect::Serve(self.epoch).into());
    }

    /// Reports that all transactions up to `zxid` are durable in the log.
    pub(crate) fn flushed(&mut self, zxid: Zxid, out: &mut Effects) {
        self.flushed = self.flushed.max(zxid);
        match self.stage {
            Stage::Logging => self.check_logged(out),
            Stage::Acknowledged | Stage::Broadcast => self.acknowledge(out),
            _ => {}
        }
    }

    /// Acknowledges each durable proposal of this epoch individually.
    fn acknowledge(&mut self, out: &mut Effects) {
        if self.is_observer {
            return;
        }
        // Acknowledge committed proposals too. A quorum of other servers may commit a proposal before this server has
        // flushed it.
        let start = Zxid::epoch_start(self.epoch);
        let mut zxid = self.acked.max(start);
        while zxid < self.flushed {
            zxid = zxid.next();
            out.push(LearnerEffect::Send(LearnerMessage::Ack { zxid }).into());
        }
        self.acked = self.acked.max(self.flushed);
    }
}

impl Stage {
    const fn takes_proposals(self) -> bool {
        matches!(
            self,
            Self::Syncing
                | Self::Installing
                | Self::Logging
                | Self::SavingCurrent(_)
                | Self::Acknowledged
                | Self::Broadcast
        )
    }
}

#[cfg(test)]
mod tests;
