//! Uses pings and timeouts to check that this server is still the leader, and handles stepping down.

use super::*;
use crate::role_output::RoleEnd;

const HANDED_OVER_EARLY: &str = "leadership is handed over, although followers lack some proposals";

impl Leader {
    // Stepping down.

    /// Hands over leadership. The leader waits up to about one tick for all proposals to be committed and to reach
    /// every follower, and then stops. If the wait succeeds, all followers have the same history, and no client is left
    /// with an unknown result. The followers see their connections close at the same time, so they start the next
    /// election together and decide it in the first round.
    ///
    /// The driver should stop proposing transactions ([`Leader::is_handing_over`]). Any further proposals are committed
    /// if time permits. A leader also hands over automatically when its zxid counter is about to overflow.
    pub(crate) fn hand_over(&mut self, now: Millis, out: &mut Effects) {
        if self.phase != Phase::Broadcast {
            return self.resign("the server is stopping before its leadership is established", out);
        }
        if self.handing_over_since.is_none() {
            self.handing_over_since = Some(now);
            self.check_handed_over(out);
        }
    }

    /// Returns whether this leader is about to stop. The driver should then stop proposing transactions.
    #[must_use]
    pub const fn is_handing_over(&self) -> bool {
        self.handing_over_since.is_some()
    }

    pub(super) fn check_handed_over(&mut self, out: &mut Effects) {
        if self.handing_over_since.is_none() || !self.outstanding.is_empty() {
            return;
        }
        let (last, members) = (self.last_committed, &self.members);
        let is_behind = |learner: &Learner| {
            let is_voter = learner.sid.is_some_and(|sid| members.is_voter(sid));
            learner.is_synced() && is_voter && !learner.is_observer && learner.acked.max(self.start()) < last
        };
        if !self.learners.values().any(is_behind) {
            self.resign(RoleEnd::HandedOver, out);
        }
    }

    /// Ends a handover if all proposals are committed, without waiting for the remaining followers.
    pub(crate) fn hurry_handover(&mut self, out: &mut Effects) {
        if self.is_handing_over() && self.outstanding.is_empty() {
            self.resign(HANDED_OVER_EARLY, out);
        }
    }

    /// Returns the synchronized followers. The one that has logged the most comes last.
    #[must_use]
    pub fn followers_by_progress(&self) -> Vec<Sid> {
        let sorted: BTreeSet<(Zxid, Sid)> = self.progress().collect();
        sorted.into_iter().map(|(_, sid)| sid).collect()
    }

    /// Returns the followers that have logged every proposal. A leader that a new configuration has replaced has none,
    /// because its successor is already named.
    pub(crate) fn heirs(&self) -> Vec<Sid> {
        let complete = self
            .progress()
            .filter(|(acked, _)| *acked >= self.last_proposed && !self.is_retired);
        complete.map(|(_, sid)| sid).collect()
    }

    fn progress(&self) -> impl Iterator<Item = (Zxid, Sid)> {
        let followers = self
            .learners
            .values()
            .filter(|learner| learner.is_synced() && !learner.is_observer);
        followers.filter_map(|learner| Some((learner.acked.max(self.start()), learner.sid?)))
    }

    // Timeouts and leadership checks.

    /// Steps down if a commit has waited for this server's disk for `initLimit`, and at least for `syncLimit`.
    ///
    /// The followers that reach this server are then no quorum by themselves, but they may be one with the voters that
    /// do not. As long as they receive pings, they would never find out.
    pub(crate) fn watch_own_disk(&mut self, now: Millis, out: &mut Effects) {
        let oldest = self.outstanding.front().map(|proposal| proposal.zxid);
        let waiting = oldest.filter(|zxid| *zxid > self.flushed);
        if self.stalled.map(|(zxid, _)| zxid) != waiting {
            self.stalled = waiting.map(|zxid| (zxid, now));
        }
        let limit_ms = self.times.init_ms().max(self.times.sync_ms());
        let is_late = self.stalled.is_some_and(|(_, since)| now.since(since) > limit_ms);
        if is_late && self.members.all_quorums(|sid| sid != self.me) {
            self.resign(
                "commits wait for this server's disk, which does not complete a write",
                out,
            );
        }
    }

    /// Starts handling a `sync` request. [`LeaderEffect::Synced`] is emitted once all earlier proposals are committed
    /// and a quorum has confirmed this server's leadership since the call. Without that confirmation, another leader
    /// might have committed transactions unknown to this server.
    pub(crate) fn sync(&mut self, id: SyncId, out: &mut Effects) {
        if self.phase != Phase::Broadcast {
            return;
        }
        self.syncs.push_back(PendingSync {
            id,
            last_proposed: self.last_proposed,
            round: self.round + 1,
        });
        self.ping_for_syncs(out);
        self.answer_syncs(out);
    }

    /// Starts a new round of pings if `sync` requests are waiting and the previous round is complete. A round confirms
    /// leadership only for requests that arrived before it began, so later requests share the next round. If each
    /// request had its own round, clients could overload the learners just by sending `sync`.
    fn ping_for_syncs(&mut self, out: &mut Effects) {
        if self.sync_round.is_some_and(|round| !self.has_answered(round)) {
            return;
        }
        self.sync_round = None;
        if self.syncs.back().is_some_and(|sync| sync.round > self.round) {
            // Do not ping observers, because only followers can confirm that this server is still the leader.
            self.ping(|learner| !learner.is_observer, out);
            self.sync_round = Some(self.round);
        }
    }

    pub(super) fn answer_syncs(&mut self, out: &mut Effects) {
        while let Some(sync) = self.syncs.front().filter(|_| !self.is_retired) {
            if self.last_committed < sync.last_proposed || !self.has_answered(sync.round) {
                return;
            }
            out.push(LeaderEffect::Synced(sync.id).into());
            self.syncs.pop_front();
        }
    }

    /// Returns whether a quorum has replied to the given ping round or a later one.
    pub(super) fn has_answered(&self, round: u64) -> bool {
        let follows = self.count(|learner| learner.is_synced() && learner.answered_round >= round);
        self.has_quorums(|sid| follows.contains(&sid))
    }

    fn ping(&mut self, is_asked: impl Fn(&Learner) -> bool, out: &mut Effects) {
        self.round += 1;
        let (round, zxid) = (self.round, self.last_proposed);
        for (id, learner) in &mut self.learners {
            if learner.is_synced() && is_asked(learner) {
                // Do not expect a reply until the epoch is established, because learners do not answer pings before
                // they receive UPTODATE. Until then, pings just show that the leader is still running.
                if self.phase == Phase::Broadcast {
                    learner.pings.push_back(round);
                }
                out.push(LeaderEffect::Send(*id, LeaderMessage::Ping { zxid }).into());
            }
        }
    }

    pub(super) fn ponged(&mut self, id: LearnerId, out: &mut Effects) {
        let Some(learner) = self.learners.get_mut(&id) else {
            return;
        };
        match learner.pings.pop_front() {
            Some(round) => {
                learner.answered_round = round;
                self.confirm_rounds();
                self.answer_syncs(out);
                self.ping_for_syncs(out);
            }
            None => self.close(id, "the learner answered a ping that it did not get", out),
        }
    }

    pub(crate) const fn has_dropped_voter(&self) -> bool {
        self.has_dropped_voter
    }

    /// Checks timeouts and sends pings. Disconnects learners that have been silent for too long or have not
    /// acknowledged a proposal in time.
    pub(crate) fn tick(&mut self, now: Millis, out: &mut Effects) {
        match self.phase {
            Phase::Over => return,
            Phase::Broadcast => {
                if self.is_retired {
                    self.retired_since.get_or_insert(now);
                }
                let has_waited = |since| now.since(since) >= self.times.tick_ms;
                if self.retired_since.is_some_and(has_waited) {
                    return self.resign(RoleEnd::Retired, out);
                }
                if self.handing_over_since.is_some_and(has_waited) {
                    return self.resign(HANDED_OVER_EARLY, out);
                }
            }
            _ => {
                if now.since(self.phase_began) > self.times.init_ms() {
                    return self.resign("no quorum was ready in time (initLimit)", out);
                }
            }
        }
        if now < self.next_ping {
            return;
        }
        self.next_ping = now.plus(self.ping_ms);
        self.keep_needed();
        let sync_ms = self.times.sync_ms();
        let late: Vec<(LearnerId, &'static str)> = self
            .learners
            .iter()
            .filter_map(|(id, learner)| {
                let is_behind = learner.is_synced()
                    && learner
                        .unacked
                        .is_some_and(|[(_, since), _]| now.since(since) > sync_ms);
                if is_behind {
                    Some((*id, "the learner did not acknowledge a proposal in time (syncLimit)"))
                } else {
                    // A synchronized learner has nothing to send until a quorum is synchronized and the epoch is
                    // established. Do not treat its silence during that time as a timeout.
                    let may_be_silent = learner.is_synced() && self.phase != Phase::Broadcast;
                    let why = match learner.deadline {
                        contact::GIVEN_UP => "the learner was silent for too long (silenceLimitMs)",
                        _ => "the learner was silent for too long (syncLimit)",
                    };
                    (learner.deadline < now && !may_be_silent).then_some((*id, why))
                }
            })
            .collect();
        let mut dropped = late.iter().filter_map(|(id, _)| self.learners.get(id)?.sid);
        self.has_dropped_voter = dropped.any(|sid| self.members.is_voter(sid));
        for (id, why) in late {
            self.close(id, why, out);
        }
        if self.phase == Phase::Broadcast && !self.is_retired {
            // Step down if too few followers remain for a quorum.
            //
            // As in Java's `Leader.lead`, also count followers that are still synchronizing. This avoids a needless
            // election, which would disconnect clients and restart snapshot transfers. It is safe, because those
            // followers cannot support another leader at the same time. However, if one of them has failed, commits may
            // stall until it times out.
            let following = self.count(Learner::follows);
            if !self.has_quorums(|sid| following.contains(&sid)) {
                return self.resign(RoleEnd::QuorumLost, out);
            }
            if self.is_survivor() {
                // The ensemble has two voters, and this server now counts as a quorum by itself. Commit the proposals
                // that were waiting for the other voter's acknowledgement.
                self.commit(out);
            }
        }
        self.ping(|_| true, out);
        self.time_round(now);
    }
}
