//! Runs the election and enters the resulting role.

use super::*;
use crate::history::NO_HISTORY;
use crate::learner::Backlog;

impl Peer {
    /// Starts looking for a leader. Call this once every transaction in the log is durable and applied. `last_zxid` is
    /// the last zxid in the log. If the tree was reloaded from disk, pass the log's most recent transactions in
    /// `reloaded`.
    ///
    /// # Panics
    /// If the history in memory does not end with `last_zxid`.
    pub fn settled(&mut self, last_zxid: Zxid, reloaded: Option<RecentHistory>, now: Millis, out: &mut Effects) {
        let Role::Settling(kept) = &mut self.role else { return };
        let Some(history) = reloaded.or_else(|| kept.take()) else {
            return;
        };
        assert!(
            history.last() == last_zxid,
            "the history ends with {}, the log with {last_zxid}",
            history.last()
        );
        self.own.last_zxid = last_zxid;
        // If the server crashed while synchronizing, it may not have saved `currentEpoch`. In that case, use the epoch
        // of the last transaction.
        self.own.current_epoch = self.own.current_epoch.max(last_zxid.epoch());
        self.role = Role::Looking(history);
        self.dispute.report_refused_tree(out);
        self.forget_answers();
        self.loss.begin_election();
        self.emptied.begin_election(self.own.current_epoch);
        self.await_late_voters(now);
        self.loss.gives_way_to = self.voter_to_give_way_to(now);
        self.review_emptiness(now, out);
        self.bar_candidates(None);
        self.forget_unlogged(last_zxid, out);
        // A server that may have lost data never leads, even if the previous leader named it as successor.
        if let Some(leader) = self.named.take()
            && (leader != self.config.sid || !self.is_untrusted && !self.counts_as_empty())
        {
            let standing = self.standing();
            return self.elect(now, out, |election, _, _| Some(election.follow_named(leader, standing)));
        }
        self.look(now, out);
    }

    /// Begins an election.
    pub(super) fn look(&mut self, now: Millis, out: &mut Effects) {
        let standing = self.standing();
        self.elect(now, out, |election, now, notifications| {
            election.look(standing, now, notifications)
        });
    }

    /// Sets whether this server prefers not to lead, for example because its disk is nearly full. If set, the server
    /// votes for any other candidate whose data is at least as recent as its own. Takes effect in the next election.
    pub const fn yield_leadership(&mut self, yields: bool) {
        self.yields = yields;
    }

    /// Sets whether this server's tree differs from the digests in its history. It then lets every candidate with the same
    /// history go first. Takes effect in the next election.
    pub const fn doubt_tree(&mut self, doubts: bool) {
        self.doubts_tree = doubts;
    }

    pub(super) fn standing(&self) -> Standing {
        let (current_epoch, last_zxid) = if self.votes_as_empty() {
            (Epoch(0), Zxid::ZERO)
        } else if self.counts_as_empty() {
            (Epoch(0), NO_HISTORY)
        } else if self.is_untrusted && self.loss.backs.is_none() {
            (self.own.current_epoch, NO_HISTORY)
        } else {
            (self.own.current_epoch, self.own.last_zxid)
        };
        Standing {
            last_zxid,
            current_epoch,
            is_observer: self.config.is_observer,
            yields: self.yields && self.loss.backs.is_none(),
            may_lead: self.loss.backs.is_none(),
            doubts_tree: self.doubts_tree,
        }
    }

    /// Reports a notification from another server.
    pub fn notified(&mut self, from: Sid, notification: &Notification, now: Millis, out: &mut Effects) {
        self.guard_vote(from, &notification.vote, now, out);
        let is_invited = matches!(self.role, Role::Looking(_)) && self.leads_without_data(from, notification);
        if is_invited || !self.repair_admits(from, notification, now) {
            return;
        }
        self.elect(now, out, |election, now, notifications| {
            election.receive(from, notification, now, notifications)
        });
        if let Role::Leading(leader) = &mut self.role
            && notification.state == PeerState::Looking
            && notification.vote.leader == from
        {
            leader.note_history(from, notification.vote.peer_epoch);
        }
        self.note_disloyal(from, notification, now, out);
        self.note_elsewhere(from, notification, out);
        if self.config.members.is_voter(from) {
            self.note_rival(notification, now, out);
        }
    }

    /// Makes a newly elected leader step down early if one of its supporters has started another election.
    ///
    /// This happens only if the leader has already waited longer than `maxTimeToWaitForEpoch` for a quorum. Such a
    /// leader is unlikely to get one, so there is no point in waiting for `initLimit` to expire (ZOOKEEPER-3109).
    ///
    /// Source: `Leader.reportLookingSid`.
    fn note_disloyal(&mut self, from: Sid, notification: &Notification, now: Millis, out: &mut Effects) {
        let (Role::Leading(leader), Some(ms_max)) = (&self.role, self.epoch_wait_ms_max) else {
            return;
        };
        let is_late = leader
            .waits_for_epoch_since()
            .is_some_and(|since| now.since(since) > ms_max);
        if is_late && notification.state == PeerState::Looking && self.election.is_supporter(from) {
            self.settle(
                "a voter that elected this server looks for a leader again (leader.maxTimeToWaitForEpoch)",
                out,
            );
        }
    }

    /// Makes a newly elected leader step down at once if so many voters have switched to another server that it can no
    /// longer get a quorum. Java ZooKeeper instead waits for `initLimit` to expire.
    fn note_elsewhere(&mut self, from: Sid, notification: &Notification, out: &mut Effects) {
        let Role::Leading(leader) = &mut self.role else { return };
        if leader.established().is_some() || !self.config.members.is_voter(from) {
            return;
        }
        let is_elsewhere = match notification.state {
            // It joins no leader that needs it, and waits for this server to stand down.
            PeerState::Looking if self.loss.roll_call.is_unfilled(from) => true,
            // A voter has abandoned this server if it has moved on to a later round or to a higher-ranked candidate.
            // Within a round, voters never switch back to a lower-ranked candidate.
            PeerState::Looking => {
                let order = notification.vote.order(&self.election.decided_vote());
                (notification.round, order) > (self.election.round(), Ordering::Equal)
            }
            PeerState::Following | PeerState::Leading => notification.vote.leader != self.config.sid,
            PeerState::Observing => false,
        };
        leader.note_support(from, !is_elsewhere);
        if is_elsewhere && !leader.may_get_support(&self.config.members) {
            if notification.vote.order(&self.election.decided_vote()).is_gt() {
                self.election.outranked();
            }
            self.settle("too many voters support another server", out);
        }
    }

    /// Reports that a voter cannot be reached on the election port.
    pub fn unreachable(&mut self, sid: Sid, now: Millis, out: &mut Effects) {
        self.loss.roll_call.note_unreachable(sid);
        self.await_rivals(now, out);
        self.elect(now, out, |election, now, _| election.unreachable(sid, now));
    }

    /// Reports that a voter can be reached on the election port.
    pub fn reachable(&mut self, sid: Sid) {
        self.election.reachable(sid);
    }

    pub(super) fn elect(
        &mut self,
        now: Millis,
        out: &mut Effects,
        act: impl FnOnce(&mut Election, Millis, &mut Vec<Outgoing>) -> Option<Decision>,
    ) {
        let mut notifications = Vec::new();
        let decision = act(&mut self.election, now, &mut notifications);
        out.extend(notifications.into_iter().map(Effect::Notify));
        let Some(decision) = decision else { return };
        self.election.role_taken(now);
        self.forget_role();
        let Role::Looking(history) = core::mem::replace(&mut self.role, Role::Settling(None)) else {
            unreachable!("only a server that looks for a leader decides on one");
        };
        let (config, own) = (&self.config, self.own);
        let accepted_epoch = own.accepted_epoch.max(self.loss.accepted_by_any());
        match decision {
            Decision::Lead => {
                let own = OwnHistory { accepted_epoch, ..own };
                let mut leader = Leader::new(config.sid, config.members.clone(), config.times, own, history, now);
                leader.pass_over(self.election.failed_winners());
                leader.limit_syncs(self.sync_limits);
                leader.lower_counter_end(self.zxids_per_epoch);
                leader.ping_ms = self.ping_ms;
                if self.reads_log {
                    leader.read_log();
                }
                leader.oracle_answered(self.may_lead_alone);
                if self.election.is_alone() {
                    leader.elected_alone();
                }
                #[cfg(feature = "faults")]
                let leader = self.faults.in_leader(leader);
                self.role = Role::Leading(leader);
                out.push(Effect::OpenQuorumPort);
                self.await_rivals(now, out);
                // Start choosing the new epoch immediately, because a single-server ensemble has no followers to wait
                // for.
                self.lead(out, |leader, effects| leader.begin(now, effects));
            }
            Decision::Learn { leader } => {
                let identity = Identity {
                    sid: config.sid,
                    is_observer: config.is_observer,
                };
                let current_epoch = self.standing().current_epoch;
                let own = OwnHistory { current_epoch, ..own };
                let mut learner = Learner::new(identity, leader, config.times, own, history, now);
                learner.backlog = Backlog::new(self.backlog_bytes_max);
                if self.is_untrusted || self.counts_as_empty() {
                    learner.distrust_history();
                }
                let is_free = self.borrowed_rank().is_none() && self.is_free_to_join(leader);
                learner.bind_to(if is_free { own.current_epoch } else { accepted_epoch });
                #[cfg(feature = "faults")]
                if self.faults.goes_back {
                    learner.take_any_epoch();
                }
                let mut observers = ObserverMaster::new(config.sid, config.times);
                observers.ping_ms = self.ping_ms;
                self.role = Role::Learning(learner, observers);
                out.push(Effect::Learn(LearnerEffect::Connect(leader)));
            }
        }
    }
}
