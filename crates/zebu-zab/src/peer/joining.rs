//! Gathers the evidence about a leader, and carries out what `admission.rs` decides from it.

use zebu_proto::quorum::{EnsembleIdentity, Introduction, Testimony};

use super::*;
use crate::admission::{Ancestry, Joiner, Need, Stage, Step, decide};
use crate::evidence::{OwnSide, Verdict};

impl Peer {
    /// Returns this server as a learner of the leader that shows the identity `leaders`.
    fn as_joiner(&self, leaders: Option<EnsembleIdentity>) -> Option<Joiner<'_>> {
        let (learner, belonging) = (self.as_learner()?, self.belonging.as_ref()?);
        let own = self.valid_identity();
        let is_of_own_history = own.zip(leaders).is_some_and(|(own, leaders)| own.id == leaders.id);
        let need = match (self.repair.remains(), self.loss.gives_way_to) {
            (Some(_), _) => Some(Need::Damaged {
                excusable_after: self.excusable_after(),
            }),
            (None, _) if self.is_untrusted => Some(Need::Unfilled),
            (None, Some(voter)) if is_of_own_history && voter != learner.leader() => Some(Need::GivesWayToOthers),
            (None, voter) => voter.map(|_| Need::GivesWay),
        };
        Some(Joiner {
            own: OwnSide {
                identity: own,
                is_observer: self.config.is_observer,
                committed: belonging.committed(),
                past: self.loss.past,
                has_commit: !self.is_untrusted && self.has_commit(),
                is_voter: self.config.members.is_voter(self.config.sid),
                may_have_gaps: self.repair.remains().is_some(),
                history: self.repair.remains().unwrap_or(learner.history()),
            },
            loaded: learner.history(),
            current_epoch: self.own.current_epoch,
            need,
            objections: self.dispute.objections,
            has_fresh_znodes: self.has_fresh_znodes(),
            is_excused: self.repair.is_mark_waived(),
            has_wrong_tree: self.wants_tree(),
            wants_tree: learner.wants_snapshot,
            has_claimed: learner.has_claimed,
            has_probed: learner.has_probed,
            has_promised: learner.is_promised(),
            has_dropped_backlog: learner.backlog.was_dropped(),
            refuses_nobody: !belonging.applies(IdentityRule::RefuseOtherHistory),
        })
    }

    /// Adds to an effect of the learner what concerns the identity.
    pub(super) fn complete_learn(&mut self, effect: &mut LearnerEffect, out: &mut Effects) {
        match effect {
            LearnerEffect::Send(
                LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. },
            ) => {
                // A leader without a firm id would take this one, and a blank history would no longer differ from its own.
                let shown = |own: EnsembleIdentity| match self.is_blank() {
                    true => EnsembleIdentity::tentative(own.id),
                    false => own,
                };
                info.introduction = self.as_joiner(None).map(|joiner| Introduction {
                    last_zxid: joiner.own.history.last(),
                    identity: self.identity().map(shown),
                });
            }
            // The promise is given in the name of the history for which this server has voted. It then asks for the tree.
            LearnerEffect::Send(LearnerMessage::AckEpoch {
                last_zxid,
                current_epoch: Some(epoch),
            }) => (*epoch, *last_zxid) = self.borrowed_rank().unwrap_or((*epoch, *last_zxid)),
            // Rule 11: a blank history is gone with this step, and the leader's is not complete yet.
            LearnerEffect::InstallSnapshot(_) if self.loss.gives_way_to.is_some() => self.count_as_empty(),
            LearnerEffect::Serve(_) => self.begin_service(out),
            _ => {}
        }
    }

    /// Examines a message from the leader before the learner acts on it. Returns whether the learner may.
    pub(super) fn admits_leader(&mut self, message: &LeaderMessage<Bytes>, now: Millis, out: &mut Effects) -> bool {
        let offer = match *message {
            LeaderMessage::LeaderInfo { epoch, testimony, .. } => return self.greeted(epoch, testimony, now, out),
            LeaderMessage::Diff { .. } => Stage::Diff,
            LeaderMessage::Trunc { zxid } => Stage::Trunc(zxid),
            LeaderMessage::Snap { zxid } => Stage::Snap(zxid),
            _ => return true,
        };
        let (Role::Learning(learner, _), Some(Belonging { evidence, .. })) = (&self.role, &mut self.belonging) else {
            return true;
        };
        if !learner.is_promised() {
            return true;
        }
        if !learner.wants_snapshot {
            evidence.first_offer = Some(offer);
        }
        // With a tree, the leader shows that its log does not reach back to the remains.
        let is_unanswered = evidence.testimony.is_some() && matches!(offer, Stage::Snap(_));
        self.take_step(offer, now, out) && !(is_unanswered && self.asks_about_mark(out))
    }

    /// Weighs a testimony, and takes the step that follows from it. Returns whether the learner acts on the message too.
    fn greeted(&mut self, epoch: Epoch, testimony: Option<Testimony>, now: Millis, out: &mut Effects) -> bool {
        self.excuse_loss(now);
        let leaders = testimony.map(|testimony| testimony.identity);
        let joiner = self.as_joiner(leaders);
        let (Some(joiner), Some(learner), Some(belonging)) = (joiner, self.as_learner(), &self.belonging) else {
            return true;
        };
        let is_first = learner.is_introduced();
        match (is_first, testimony) {
            // The learner leaves an outdated leader by itself.
            (true, Some(_)) if epoch < learner.oldest_epoch(testimony) => return true,
            (false, None) => return true,
            // A second testimony comes from the leader's log, and is too late once the leader has begun to send from memory.
            (false, Some(_)) if !learner.is_promised() => return false,
            (true, _) | (false, Some(_)) => {}
        }
        let evidence = joiner.weigh(belonging.evidence, epoch, testimony);
        if let Some(belonging) = &mut self.belonging {
            belonging.evidence = evidence;
        }
        let is_answer = evidence.verdict != Verdict::Outdated && testimony.is_some_and(|it| it.nearest.is_some());
        self.take_step(Stage::Greeting, now, out) && !(is_answer && self.asks_about_mark(out)) && is_first
    }

    /// Reconnects if a damaged server has a second question, and returns whether it has.
    fn asks_about_mark(&mut self, out: &mut Effects) -> bool {
        let has_question = self.repair.turn_to_mark();
        if has_question {
            self.learn(out, Learner::ask_again);
        }
        has_question
    }

    /// Returns the zxid up to which the leader's tree must be compared with this learner's, unless there is no need.
    #[must_use]
    pub fn owed_by_leader(&self) -> Option<Zxid> {
        let belonging = self.belonging.as_ref()?;
        self.as_joiner(belonging.evidence.identity())?.owed(&belonging.evidence)
    }

    /// Returns up to which zxid the leader's tree, which ends with `at`, has all that the leader will ever have.
    #[must_use]
    pub fn tree_is_complete_until(&self, at: Zxid) -> Zxid {
        let evidence = self.belonging.as_ref().map(|belonging| belonging.evidence);
        let established = evidence.filter(|evidence| evidence.testimony.is_some() && evidence.is_established());
        established.map_or(at, |evidence| at.max(Zxid::epoch_start(evidence.epoch)))
    }

    /// Returns the last transaction of this former member before it ran standalone.
    #[must_use]
    pub const fn standalone_after(&self) -> Option<Zxid> {
        self.loss.past.standalone_after
    }

    /// Returns whether the tree that has arrived may replace this server's. See [`Peer::owed_by_leader`].
    pub fn admits_tree(&mut self, ancestry: Ancestry, now: Millis, out: &mut Effects) -> bool {
        self.take_step(Stage::Tree(ancestry), now, out)
    }

    /// Returns whether the learner goes on.
    fn take_step(&mut self, stage: Stage, now: Millis, out: &mut Effects) -> bool {
        let Some(evidence) = self.belonging.as_ref().map(|belonging| belonging.evidence) else {
            return true;
        };
        let joiner = self.as_joiner(evidence.identity());
        let step = joiner.map_or(Step::Join, |joiner| decide(&joiner, &evidence, stage));
        match (step, stage, &mut self.belonging) {
            (Step::Join, Stage::Diff | Stage::Trunc(_) | Stage::Tree(_), Some(belonging)) => belonging.follow(out),
            (Step::Join, ..) => {}
            (Step::ExpectTree, ..) => self.learn(out, |learner, _| learner.has_claimed = true),
            (Step::AskForTree, ..) => self.learn(out, Learner::ask_for_tree),
            (Step::Wait, ..) => self.wait_for_other_leader(now, out),
            (Step::StayOut(mismatch), ..) => self.stay_out(mismatch, &evidence, stage, now, out),
        }
        step == Step::Join
    }
}
