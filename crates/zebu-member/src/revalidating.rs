//! Answers the learners that ask whether a client may resume its session. Leaders and observer masters do this.

use alloc::collections::{BTreeMap, VecDeque};

use zebu_node::{Host as _, Revalidation};
use zebu_proto::quorum::LeaderMessage;
use zebu_proto::{SessionId, Zxid};
use zebu_zab::LearnerId;

use crate::fault::Fault;
use crate::member::Member;
use crate::outside::Outside;
use crate::terms::LearnerKind;

/// The answers that cannot be sent yet. Forgotten when the role ends.
///
/// Each learner gets its answers in order. A Java follower that serves observers would otherwise wait forever. Source:
/// `ObserverMaster.revalidateLearnerSession`.
#[derive(Debug, Default)]
pub(crate) struct Revalidations(BTreeMap<LearnerId, VecDeque<Answer>>);

#[derive(Debug)]
struct Answer {
    session: SessionId,
    reply: Revalidation,
    /// The transaction that must be committed first.
    due: Zxid,
}

impl<O: Outside> Member<O> {
    /// Sends a learner the reply to its REVALIDATE, at once if the learner can use it.
    pub(crate) fn answer_revalidation(&mut self, out: &mut O, id: LearnerId, session: SessionId, reply: Revalidation) {
        let (reply, due) = match (reply, self.agreements.kind_of(id)) {
            (Revalidation::Resumed(_), _) if self.has(Fault::RevalidatesEarly) => (Revalidation::Valid, Zxid::ZERO),
            (Revalidation::Resumed(resumption), LearnerKind::NeedsCommittedMove) if resumption.is_recorded => {
                (Revalidation::Valid, resumption.since)
            }
            (Revalidation::Resumed(resumption), LearnerKind::NeedsCommittedMove | LearnerKind::Plain) => {
                (Revalidation::Valid, resumption.last_write)
            }
            (reply, _) => (reply, Zxid::ZERO),
        };
        let answers = self.revalidations.0.entry(id).or_default();
        answers.push_back(Answer { session, reply, due });
        self.send_revalidations(out);
    }

    /// Sends the answers that are due.
    pub(crate) fn send_revalidations(&mut self, out: &mut O) {
        if self.revalidations.0.is_empty() || self.doubts_own_leadership(out.host().mono()) {
            return;
        }
        let committed = self.node.committed_until();
        self.revalidations.0.retain(|id, answers| {
            while let Some(Answer { session, reply, .. }) = answers.pop_front_if(|answer| answer.due <= committed) {
                let valid = reply != Revalidation::Expired;
                let message = match reply {
                    Revalidation::Resumed(resumption) => LeaderMessage::Resumed { session, resumption },
                    Revalidation::Expired | Revalidation::Valid => LeaderMessage::Revalidate { session, valid },
                };
                out.send_to_learner(*id, &message);
            }
            !answers.is_empty() && self.peer.has_learner(*id)
        });
    }
}
