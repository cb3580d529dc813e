//! Lets a server whose tree differs lose against every candidate with the same history.
//!
//! Such a server withholds its candidacy, as a failed winner does, and adopts the first equal candidate. It stands only
//! when a quorum has been looking for a while without one. So a longer history still wins, and so does one of several
//! servers that all doubt their trees.

use super::*;

/// How long a server waits for an equal candidate after it has heard a quorum.
const RELUCTANCE_MS: u64 = 500;

/// Whether a server withholds its candidacy because of its tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reluctance {
    None,
    UntilQuorum,
    Until(Millis),
}

impl Reluctance {
    pub(super) const fn end(self) -> Option<Millis> {
        match self {
            Self::Until(end) => Some(end),
            Self::None | Self::UntilQuorum => None,
        }
    }
}

impl Election {
    pub(super) fn begin_reluctance(&self) -> Reluctance {
        // A winner with a shorter history resigns when this server joins it. It would win again and again.
        let (own, winner) = (self.own_vote(), self.decided.vote);
        let has_outranked_winner =
            self.outcome != Outcome::Established && (own.peer_epoch, own.zxid) > (winner.peer_epoch, winner.zxid);
        match self.standing.doubts_tree && self.can_vote() && !has_outranked_winner {
            true => Reluctance::UntilQuorum,
            false => Reluctance::None,
        }
    }

    /// Starts the last wait once a quorum is heard, and lets this server stand when that wait is over.
    pub(super) fn watch_reluctance(&mut self, now: Millis, out: &mut Vec<Outgoing>) -> Option<Decision> {
        let looking = self.looking.as_mut()?;
        let is_heard = |sid| sid == self.me || looking.avoidance.has_heard(sid);
        match looking.reluctance {
            // The oracle can make one server a quorum.
            Reluctance::UntilQuorum if self.oracle == Some(true) || self.members.all_quorums(is_heard) => {
                looking.reluctance = Reluctance::Until(now.plus(RELUCTANCE_MS));
                None
            }
            Reluctance::Until(end) if end <= now => {
                looking.reluctance = Reluctance::None;
                if self.round == 0 {
                    self.round = self.decided.round.max(0) + 1;
                    looking.received.clear();
                }
                self.propose(out);
                self.count(now)
            }
            Reluctance::None | Reluctance::UntilQuorum | Reluctance::Until(_) => None,
        }
    }
}
