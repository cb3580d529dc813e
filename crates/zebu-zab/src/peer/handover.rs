//! Ends a leadership in good order, and turns to a named successor.

use super::*;

impl Peer {
    /// Makes the leader step down gracefully. The leader waits up to one tick for all proposals to be committed and to
    /// reach every follower, and then emits [`Effect::Settle`]. Do not propose anything after this call (see
    /// [`Leader::is_handing_over`]). Does nothing on other servers, which can be stopped at any time.
    pub fn hand_over(&mut self, now: Millis, out: &mut Effects) {
        self.lead(out, |leader, effects| leader.hand_over(now, effects));
    }

    /// Ends a handover if all proposals are committed, without waiting for the remaining followers.
    pub fn hurry_handover(&mut self, out: &mut Effects) {
        self.lead(out, Leader::hurry_handover);
    }

    /// Sets whether more than `commitLogCount` transactions stay in memory, within the limit on their size. A learner
    /// that joins a busy new leader a moment late then receives them, and not the whole tree.
    pub const fn keep_history(&mut self, keeps_all: bool) {
        match &mut self.role {
            Role::Settling(None) => {}
            Role::Settling(Some(history))
            | Role::Looking(history)
            | Role::Leading(Leader { history, .. })
            | Role::Learning(Learner { history, .. }, _) => history.keeps_all = keeps_all,
        }
    }

    /// The followers that had logged every proposal when this server last stopped leading.
    #[must_use]
    pub fn heirs(&self) -> &[Sid] {
        &self.heirs
    }

    /// Gives up the current role, if any, and takes the next one under `successor`, without an election.
    pub fn turn_to(&mut self, successor: Sid, out: &mut Effects) {
        self.named = Some(successor).filter(|sid| self.config.members.is_voter(*sid));
        self.step_down(RoleEnd::HandedOver, out);
    }
}
