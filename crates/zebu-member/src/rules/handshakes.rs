//! Decides when a learner hears whether a client may resume its session.

use alloc::collections::VecDeque;

use zebu_node::Revalidation;
use zebu_proto::quorum::{Capability, LearnerInfo};
use zebu_proto::{Millis, SessionId, Zxid};

use crate::fault::{Fault, Faults};

/// The answers to one learner that cannot be sent yet.
///
/// A learner gets its answers in order. A Java follower that serves observers would otherwise wait forever. Source:
/// `ObserverMaster.revalidateLearnerSession`.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Handshakes(VecDeque<Answer>);

#[derive(Clone, Debug, Hash)]
struct Answer {
    session: SessionId,
    reply: Revalidation,
    /// The transaction that must be committed first.
    due: Zxid,
    asked_at: Millis,
}

impl Handshakes {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Queues an answer, in the form that the learner understands.
    pub(crate) fn add(
        &mut self,
        learner: LearnerInfo,
        session: SessionId,
        reply: Revalidation,
        asked_at: Millis,
        faults: Faults,
    ) {
        let (reply, due) = match reply {
            Revalidation::Resumed(_) if faults.has(Fault::RevalidatesEarly) => (Revalidation::Valid, Zxid::ZERO),
            Revalidation::Resumed(resumption) if !learner.has(Capability::TakesTerms) => {
                (Revalidation::Valid, resumption.last_write)
            }
            reply => (reply, Zxid::ZERO),
        };
        self.0.push_back(Answer {
            session,
            reply,
            due,
            asked_at,
        });
    }

    /// Takes the next answer that may be sent. A quorum has answered the pings of `confirmed_at`, and so has received all
    /// earlier records of moves.
    pub(crate) fn take_due(&mut self, committed: Zxid, confirmed_at: Millis) -> Option<(SessionId, Revalidation)> {
        let answer = self
            .0
            .pop_front_if(|answer| answer.due <= committed && answer.asked_at < confirmed_at)?;
        Some((answer.session, answer.reply))
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::Sid;
    use zebu_proto::quorum::{ConfigVersion, Resumption};

    use super::*;

    #[test]
    fn every_answer_waits_for_a_quorum_and_only_java_servers_wait_for_commits() {
        let resumed = Revalidation::Resumed(Resumption {
            since: Zxid(9),
            last_write: Zxid(7),
            is_recorded: true,
        });
        for (offer, due, reply) in [
            (Some(Capability::TakesTerms), 0, resumed),
            (None, 7, Revalidation::Valid),
        ] {
            let (mut handshakes, mut info) = (Handshakes::default(), LearnerInfo::new(Sid(2), ConfigVersion(0)));
            offer.into_iter().for_each(|offer| info.offer(offer));
            handshakes.add(info, SessionId(1), resumed, Millis(50), Faults::default());
            assert_eq!(handshakes.take_due(Zxid(9), Millis(50)), None);
            assert_eq!(handshakes.take_due(Zxid(due - 1), Millis(51)), None);
            assert_eq!(handshakes.take_due(Zxid(due), Millis(51)), Some((SessionId(1), reply)));
        }
    }
}
