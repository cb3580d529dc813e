//! Decides whether the history shows every move of a session, so that held connections may continue.
//!
//! A leader answers a resumed session once a quorum has *received* the record of the move. Each of those servers logs the
//! record before it votes again, unless it crashes. So the next leader has the record if a quorum of its voters have lost
//! nothing, or if it has every proposal of that leader.
//!
//! A voter normally loses no record. The exceptions are a voter that has restarted, has truncated or replaced its log,
//! or has been an observer without a log. Such a voter counts as *incomplete* until it has served again under a leader
//! that records moves. A Java server always counts as incomplete, because it does not report whether it may have lost
//! a record. The new leader is sure to have all records in either of two cases:
//!
//! - The voters that have accepted the new leader's epoch form a quorum even without the incomplete ones. That quorum
//!   shares at least one voter with each quorum that received a record.
//! - The new leader is not incomplete itself, and knows that it has every proposal of its predecessor, as it does after
//!   a handover.

use zebu_proto::Epoch;
use zebu_proto::quorum::Terms;

use crate::fault::{Fault, Faults};

/// What this process knows about the records of moves. Nothing of it is on disk, so a restart forgets it all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Moves {
    /// The last epoch whose history this server has received or led, and since which epoch that history shows all moves.
    promise: Option<(Epoch, Epoch)>,
    /// Whether the log has a record of every move that this server has heard of.
    is_complete: bool,
    /// An epoch of which this server has every proposal.
    has_all_of: Option<Epoch>,
    served: Option<Epoch>,
}

impl Moves {
    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the last epoch in which this server has served.
    pub(crate) const fn served(&self) -> Option<Epoch> {
        self.served
    }

    /// Notes that the leader has sent this follower its last proposal.
    pub(crate) const fn leader_has_finished(&mut self) {
        self.has_all_of = self.served;
    }

    /// Notes that the log is cut back or replaced.
    pub(crate) const fn log_replaced(&mut self) {
        self.is_complete = false;
    }

    /// Notes that this server has received the history of `epoch`.
    pub(crate) fn join(&mut self, epoch: Epoch, terms: Terms) {
        self.promise = terms.moves_since.map(|since| (epoch, since));
    }

    /// Returns the terms under which this server leads `epoch`. Its history is that of `previous`. A quorum has promised,
    /// so no epoch between these two was ever established. `is_quorum_complete` says whether the servers that have promised
    /// and [are complete](Self::is_complete) are a quorum too.
    pub(crate) fn lead(&mut self, previous: Epoch, epoch: Epoch, is_quorum_complete: bool, faults: Faults) -> Terms {
        let has_all = is_quorum_complete || self.has_all_of == Some(previous) && self.is_complete;
        let since = match self.promise {
            _ if faults.has(Fault::VouchesForEarlierLeaders) => Epoch(1),
            Some((latest, since)) if latest == previous && (has_all || faults.has(Fault::TrustsRestartedVoters)) => {
                since
            }
            _ => epoch,
        };
        (self.promise, self.has_all_of) = (Some((epoch, since)), Some(epoch));
        self.terms()
    }

    /// Returns the terms of this leader while it records moves.
    pub(crate) fn terms(&self) -> Terms {
        Terms {
            moves_since: self.promise.map(|(_, since)| since),
        }
    }

    /// Notes that this server serves in `epoch`, or that the terms have changed meanwhile. Returns whether the history
    /// shows every move since this server last served.
    pub(crate) fn serve(&mut self, epoch: Epoch, terms: Terms) -> bool {
        self.is_complete = terms.moves_since.is_some();
        if self.is_complete {
            self.join(epoch, terms);
        }
        let served = self.served.replace(epoch);
        terms
            .moves_since
            .zip(served)
            .is_some_and(|(since, served)| since <= served)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(since: Option<u32>) -> Terms {
        Terms {
            moves_since: since.map(Epoch),
        }
    }

    fn follower_of_epoch_5() -> Moves {
        let mut moves = Moves::default();
        moves.serve(Epoch(5), terms(Some(3)));
        moves
    }

    #[test]
    fn a_leader_vouches_for_earlier_epochs_only_if_no_record_can_be_lost() {
        let follower = follower_of_epoch_5();
        let leader = Moves {
            has_all_of: Some(Epoch(5)),
            ..follower
        };
        let without_room = Moves {
            is_complete: false,
            ..leader
        };
        for (mut moves, previous, is_quorum_complete, since) in [
            (follower, 5, true, 3),
            (follower, 5, false, 7),
            (follower, 6, true, 7),
            (leader, 5, false, 3),
            (without_room, 5, false, 7),
            (Moves::default(), 5, true, 7),
        ] {
            assert_eq!(
                moves.lead(Epoch(previous), Epoch(7), is_quorum_complete, Faults::default()),
                terms(Some(since))
            );
        }
    }

    #[test]
    fn connections_continue_only_if_the_terms_cover_the_epoch_in_which_they_were_served() {
        for (since, continues) in [(Some(3), true), (Some(5), true), (Some(6), false), (None, false)] {
            assert_eq!(
                follower_of_epoch_5().serve(Epoch(7), terms(since)),
                continues,
                "{since:?}"
            );
        }
    }
}
