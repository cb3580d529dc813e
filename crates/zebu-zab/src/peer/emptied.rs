//! Rule 11: a voter without data may have lost writes that it has acknowledged, so it helps no leader that may lack them.
//!
//! It joins a leader that has a quorum without it, as a damaged voter does. It votes only for the best history of all voters.

use zebu_proto::quorum::Vote;

use super::*;
use crate::roll_call::{Rank, shows_history};

/// What a voter without data may do.
#[derive(Debug, Default)]
pub(super) struct Emptied {
    /// Whether this server has taken over a leader's history, however short.
    was_filled: bool,
    /// The history that a candidate must have to get this server's vote, for one election and the role that follows it.
    /// With `None`, the server does not vote.
    required: Option<Rank>,
}

impl Emptied {
    pub(super) const fn begin_election(&mut self, current_epoch: Epoch) {
        self.was_filled |= current_epoch.0 > 0;
        self.required = None;
    }

    pub(super) const fn required(&self) -> Option<Rank> {
        self.required
    }
}

impl Peer {
    /// Returns whether this server has heard of data that it lacks, or has given up its own.
    pub(super) const fn counts_as_empty(&self) -> bool {
        self.loss.gives_way_to.is_some() || self.loss.past.may_vote_without_data && self.is_untrusted
    }

    /// Returns whether this server counts as empty, and votes nevertheless.
    pub(super) fn votes_as_empty(&self) -> bool {
        self.counts_as_empty() && (self.emptied.required.is_some() || !self.must_hear_all())
    }

    /// Of two voters, each has every committed write. The other one may also still lead alone, with a list of one.
    fn must_hear_all(&self) -> bool {
        self.repair.applies(RepairRule::AwaitAllVoters) && self.config.members.known_voters().len() != 2
    }

    /// Returns whether this server may stand in for a lost disk, and so may have forgotten a promise.
    pub(super) const fn may_be_replacement(&self) -> bool {
        self.belonging.is_some() && (self.is_untrusted && !self.is_damaged() || self.loss.gives_way_to.is_some())
    }

    /// Returns whether this server has files of its own that a leader's history is to replace.
    pub(super) fn has_old_files(&self) -> bool {
        self.loss.gives_way_to.is_some() || self.is_damaged() || self.own.last_zxid > Zxid::ZERO
    }

    /// Returns whether this server counts as empty, and waits for a leader or for the answers of all voters.
    #[must_use]
    pub fn awaits_data(&self) -> bool {
        self.counts_as_empty() && !self.votes_as_empty()
    }

    /// Returns whether this server has a vote, and has heard a voter that [awaits data](Self::awaits_data).
    #[must_use]
    pub fn is_awaited(&self, now: Millis) -> bool {
        !self.is_untrusted && !self.config.is_observer && self.loss.roll_call.has_unfilled_voter(now)
    }

    /// Returns whether this server votes as a new one does, and must stop that when it hears of data.
    fn passes_for_new(&self) -> bool {
        let rules = [RepairRule::AwaitData, RepairRule::AwaitAllVoters];
        let is_exempt = self.config.is_observer || self.loss.past.has_accepted_loss || self.belonging.is_none();
        let is_empty = matches!(self.role, Role::Looking(_)) && self.is_empty() && !self.is_untrusted;
        is_empty && !is_exempt && !self.counts_as_empty() && rules.into_iter().all(|rule| self.repair.applies(rule))
    }

    /// Gives up the vote until a leader has sent its whole history.
    pub(super) fn count_as_empty(&mut self) {
        self.is_untrusted = true;
        self.loss.begin_as_empty();
    }

    fn await_data(&mut self, out: &mut Effects) {
        self.count_as_empty();
        self.own.current_epoch = Epoch(0);
        out.push(Effect::SaveRefilling(Some(self.own.accepted_epoch)));
    }

    /// Decides from the answers of the other voters whether this server lacks data, and for which history it may vote.
    pub(super) fn review_emptiness(&mut self, now: Millis, out: &mut Effects) {
        let roll_call = &self.loss.roll_call;
        let mut voters = self.voters_with_a_say();
        let has_data_elsewhere = roll_call.shows_history(&voters, self.own.accepted_epoch);
        // A voter that has only missed the first transaction is behind, unless it was filled in another ensemble.
        let is_replacement = !self.emptied.was_filled || roll_call.has_other_ensemble(&voters, self.saved_id());
        if self.passes_for_new() && has_data_elsewhere && is_replacement {
            self.await_data(out);
        }
        let is_given_up = |sid| self.loss.past.has_accepted_loss && !self.loss.roll_call.is_waiting(sid, now);
        voters.retain(|sid| *sid != self.config.sid && self.config.members.may_lead(*sid) && !is_given_up(*sid));
        let best = self.loss.roll_call.best_of_waiting(&voters, now);
        // A voter that is known only from a reported list may be the one with the data.
        let members = &self.config.members;
        let may_have_data = has_data_elsewhere || self.has_old_files() || members.known_voters() != members.voters();
        match best.filter(|_| self.counts_as_empty()) {
            None => {}
            Some(best) if may_have_data => {
                let is_worth_a_vote = best > Rank::default() && !self.bar_of_empty().excludes_rank(best);
                self.emptied.required = is_worth_a_vote.then_some(best);
            }
            // The data of which this server has heard is gone, so the voters found a new ensemble.
            Some(_) => {
                (self.is_untrusted, self.loss.past.may_vote_without_data) = (false, false);
                self.emptied = Emptied::default();
                out.push(Effect::SaveRefilling(None));
            }
        }
        // Such a leader must find its quorum without this server.
        let has_lesser_leader = |required: &mut Rank| self.loss.roll_call.has_leader_below(*required, now);
        self.emptied.required.take_if(has_lesser_leader);
    }

    /// Withdraws this server's vote before `vote` could win it. The roll call misses a sender that has become a voter by
    /// the list in that very notification.
    pub(super) fn guard_vote(&mut self, from: Sid, vote: &Vote, now: Millis, out: &mut Effects) {
        let members = &self.config.members;
        let counts = members.is_known_voter(from) && members.may_lead(vote.leader);
        if counts && self.passes_for_new() && !self.emptied.was_filled && shows_history(vote, self.own.accepted_epoch) {
            self.await_data(out);
            self.look(now, out);
        }
    }
}
