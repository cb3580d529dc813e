//! Lets a learner leave a silent leader only if enough servers miss that leader to elect another one.
//!
//! A learner that left on its own would gain nothing, and its clients would have to wait until it is back. So it stays, and
//! sends the voters a [`Doubt`], which each of them answers with its own state.

use alloc::collections::BTreeSet;

use zebu_proto::quorum::{Doubt, Notification, PeerState};
use zebu_proto::{Epoch, Millis, Sid};

/// What the other servers have said since this learner last heard its leader.
#[derive(Debug, Default)]
pub(crate) struct PreVote {
    /// The voters that have left the leader, or would leave it.
    against: BTreeSet<Sid>,
    asked_at: Option<Millis>,
}

impl PreVote {
    /// Notes what a voter says about the leader of `epoch`. Returns whether one more voter is against that leader.
    pub(crate) fn note(&mut self, from: Sid, notification: &Notification, leader: Sid, epoch: Epoch) -> bool {
        let Notification { state, vote, .. } = *notification;
        let is_against = match Doubt::decode(notification) {
            Some(doubt) => doubt.is_about(leader, epoch),
            None => state == PeerState::Looking || vote.leader != leader || vote.peer_epoch > epoch.0.into(),
        };
        is_against && self.against.insert(from)
    }

    pub(crate) fn is_against(&self, sid: Sid) -> bool {
        self.against.contains(&sid)
    }

    /// Returns whether to send the doubts now. They are repeated, because notifications can be lost.
    pub(crate) fn ask(&mut self, every_ms: u64, now: Millis) -> bool {
        let is_due = self.asked_at.is_none_or(|at| now.since(at) >= every_ms);
        if is_due {
            self.asked_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::Zxid;
    use zebu_proto::quorum::Vote;

    use super::*;

    #[test]
    fn only_a_voter_that_has_left_this_leadership_or_doubts_it_counts() {
        let says = |state, leader, peer_epoch| Notification {
            state,
            vote: Vote {
                leader: Sid(leader),
                zxid: Zxid(0),
                peer_epoch,
            },
            round: 1,
            version: Notification::VERSION,
        };
        for (notification, counts) in [
            (Doubt::new(Sid(3), Epoch(5)).encode(), true),
            (Doubt::new(Sid(3), Epoch(4)).encode(), false),
            (says(PeerState::Following, 3, 5), false),
            (says(PeerState::Following, 3, 6), true),
            (says(PeerState::Following, 1, 5), true),
            (says(PeerState::Looking, 3, 5), true),
        ] {
            let mut pre_vote = PreVote::default();
            let news = [(); 2].map(|()| pre_vote.note(Sid(2), &notification, Sid(3), Epoch(5)));
            assert_eq!(
                (news, pre_vote.is_against(Sid(2))),
                ([counts, false], counts),
                "{notification:?}"
            );
        }
    }
}
