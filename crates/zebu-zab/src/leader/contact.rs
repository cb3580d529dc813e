//! What a leader knows of its contact with a quorum.

use super::*;

/// Most ping rounds whose times are remembered. Forgetting one only delays a confirmation.
const TIMED_ROUNDS_MAX: usize = 256;

/// The deadline of a learner that has been silent for longer than it has agreed to.
pub(super) const GIVEN_UP: Millis = Millis(0);

impl Leader {
    /// The latest time at which this server is known to have led: it then sent pings that a quorum has answered.
    #[must_use]
    pub const fn confirmed_at(&self) -> Option<Millis> {
        self.confirmed_at
    }

    /// Returns when this server sent the oldest `NEWLEADER` that a voter has acknowledged, or `None` if it leads alone.
    /// The acknowledgements prove nothing about a later time, because they may have been under way for long.
    #[must_use]
    pub fn history_sent_at(&self) -> Option<Millis> {
        let learners = self.learners.values();
        let synced = learners.filter(|learner| learner.is_synced());
        let voters = synced.filter(|learner| learner.sid.is_some_and(|sid| self.members.is_voter(sid)));
        voters.map(|learner| learner.history_sent_at).min()
    }

    /// Returns whether a learner has accepted this leader's epoch, and has shown a history that is no longer than this
    /// server's. Only meaningful at [`LeaderEffect::SaveCurrentEpoch`](super::LeaderEffect::SaveCurrentEpoch).
    #[must_use]
    pub fn has_promised(&self, id: LearnerId) -> bool {
        let stage = self.learners.get(&id).map(|learner| learner.stage);
        matches!(stage, Some(Stage::Promised { is_promise: true, .. }))
    }

    /// Returns the number of pings to which a learner still owes an answer.
    #[must_use]
    pub fn unanswered_pings(&self, id: LearnerId) -> usize {
        self.learners.get(&id).map_or(0, |learner| learner.pings.len())
    }

    /// Sends the next pings no later than `at`.
    pub(crate) fn ping_by(&mut self, at: Millis) {
        self.next_ping = self.next_ping.min(at);
    }

    /// Remembers that the newest round of pings was sent at `now`.
    pub(super) fn time_round(&mut self, now: Millis) {
        if self.phase == Phase::Broadcast && self.timed_rounds.len() < TIMED_ROUNDS_MAX {
            self.timed_rounds.push_back((self.round, now));
        }
        self.confirm_rounds();
    }

    pub(super) fn confirm_rounds(&mut self) {
        while let Some(&(round, at)) = self.timed_rounds.front()
            && !self.is_retired
            && self.has_answered(round)
        {
            self.confirmed_at = Some(at);
            self.timed_rounds.pop_front();
        }
    }

    /// Lets these learners time out at the next tick, unless the others are a quorum or they are heard by then.
    pub(crate) fn give_up_on(&mut self, silent: &[LearnerId]) {
        let is_heard = |sid| {
            let mut heard = self.learners.iter().filter(|(id, _)| !silent.contains(id));
            sid == self.me || heard.any(|(_, learner)| learner.sid == Some(sid) && learner.follows())
        };
        if silent.is_empty() || self.has_quorums(is_heard) {
            return;
        }
        for (_, learner) in self.learners.iter_mut().filter(|(id, _)| silent.contains(id)) {
            learner.deadline = GIVEN_UP;
        }
    }
}
