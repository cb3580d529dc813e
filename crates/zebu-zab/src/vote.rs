//! Votes received from other servers, and the rule that decides whether two of them agree.

use zebu_proto::quorum::Vote;

/// A vote received from a server, together with the sender's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ballot {
    pub(crate) vote: Vote,
    pub(crate) round: i64,
    pub(crate) is_looking: bool,
    pub(crate) is_leading: bool,
    /// Whether the sender uses notification format 1 or later. Servers with an older format do not update the epoch in
    /// their votes after synchronizing with the leader. They can therefore report a different epoch than newer servers
    /// that follow the same leader.
    pub(crate) is_versioned: bool,
}

impl Ballot {
    /// Returns whether two votes count as support for the same leader.
    ///
    /// While either sender is still looking for a leader, the leader, epoch, zxid and election round must all match.
    /// Once both have decided, the zxid and round are ignored, because they can differ between followers of the same
    /// leader. The epoch is then ignored too if only one sender uses the old notification format.
    ///
    /// Source: `Vote.equals`.
    pub(crate) fn agrees(&self, other: &Self) -> bool {
        if self.vote.leader != other.vote.leader {
            return false;
        }
        if self.is_looking || other.is_looking {
            return self.vote == other.vote && self.round == other.round;
        }
        self.is_versioned != other.is_versioned || self.vote.peer_epoch == other.vote.peer_epoch
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::{Sid, Zxid};

    use super::*;

    const fn vote(peer_epoch: i64, zxid: i64, leader: i64) -> Vote {
        Vote {
            leader: Sid(leader),
            zxid: Zxid(zxid),
            peer_epoch,
        }
    }

    const fn ballot(vote: Vote, round: i64, is_looking: bool, is_versioned: bool) -> Ballot {
        Ballot {
            vote,
            round,
            is_looking,
            is_leading: false,
            is_versioned,
        }
    }

    #[test]
    fn members_of_an_ensemble_agree_although_they_remember_different_rounds() {
        let one = ballot(vote(5, 100, 3), 1, false, true);
        let other = ballot(vote(5, 200, 3), 7, false, true);
        assert!(one.agrees(&other));
        assert!(
            !one.agrees(&Ballot {
                vote: vote(6, 200, 3),
                ..other
            }),
            "another epoch"
        );
        assert!(
            !one.agrees(&Ballot {
                vote: vote(5, 100, 2),
                ..other
            }),
            "another leader"
        );
        // A vote in the old format agrees even if its epoch differs, because old Java releases do not update the epoch.
        assert!(one.agrees(&ballot(vote(4, 1, 3), 9, false, false)));
        assert!(
            !one.agrees(&Ballot {
                is_looking: true,
                ..other
            }),
            "a voter in an election means this round"
        );
        let looking = ballot(vote(5, 100, 3), 1, true, true);
        assert!(looking.agrees(&one));
    }
}
