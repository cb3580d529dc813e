//! Elections among voters that lack data: copies, an accepted loss, emptied voters and blank histories.
//!
//! `roll_call.rs` decides, and the README of this crate has the rules.

use alloc::collections::BTreeSet;

use zebu_proto::quorum::{ElectionMessage, Inventory};

use super::*;
use crate::past::Contents;
use crate::roll_call::{Bar, Holder, Rank, RollCall, rank};

/// How long a copy waits for the other voters after its start. Copies differ, and a quorum of them may lack the longest.
const COPIES_START_MS: u64 = 3000;

#[derive(Debug, Default)]
pub(super) struct Loss {
    /// Holds until the end of the first role in which this server serves.
    pub(super) past: Past,
    has_served: bool,
    pub(super) roll_call: RollCall,
    /// The history in whose name this damaged server votes, for one election and the role that follows it.
    pub(super) backs: Option<Rank>,
    /// That role follows or begins no epoch that a voter had left behind.
    accepted_by_any: Epoch,
    /// The voter to whose history this server's blank one gives way, until this server serves.
    pub(super) gives_way_to: Option<Sid>,
    contents: Contents,
}

impl Loss {
    pub(super) fn begin_election(&mut self) {
        (self.backs, self.accepted_by_any) = (None, Epoch(0));
        self.roll_call.outdate();
        if self.has_served {
            self.past = Past::default();
        }
    }

    /// Holds until this server serves again, even if it has served among other empty ones.
    pub(super) fn begin_as_empty(&mut self) {
        if core::mem::take(&mut self.has_served) {
            self.past = Past::default();
        }
        self.past.may_vote_without_data = true;
    }

    pub(super) fn begin_service(&mut self, out: &mut Effects) {
        self.gives_way_to = None;
        self.roll_call.supersede();
        if !core::mem::replace(&mut self.has_served, true) {
            out.push(Effect::ForgetPast);
        }
    }

    pub(super) const fn accepted_by_any(&self) -> Epoch {
        self.accepted_by_any
    }
}

impl Peer {
    /// Tells this server what its tree holds. Call this before [`Peer::settled`] and [`Peer::heard`].
    pub fn note_contents(&mut self, contents: Contents) {
        // The tree of a learner may be dropped, or be the leader's before that is on disk.
        if self.as_learner().is_none_or(|learner| learner.established().is_some()) {
            self.loss.contents = contents;
        }
    }

    /// Returns whether this server has a history that it vouches for, and all of that leaves a blank tree.
    pub(super) fn is_blank(&self) -> bool {
        self.loss.contents.is_blank && self.has_fresh_znodes()
    }

    /// Like [`Peer::is_blank`], but the history may have znodes that are deleted again.
    pub(super) fn has_fresh_znodes(&self) -> bool {
        let contents = self.loss.contents;
        let last = self.recent().map_or(Zxid::ZERO, RecentHistory::last);
        let is_applied = last <= contents.zxid && self.as_leader().is_none_or(|it| it.outstanding().next().is_none());
        contents.has_fresh_znodes && is_applied && last > Zxid::ZERO && !self.is_untrusted
    }

    /// Returns the history in whose name this server votes, if that is not its own.
    pub(super) fn borrowed_rank(&self) -> Option<Rank> {
        let empty = self.votes_as_empty().then_some((Epoch(0), Zxid::ZERO));
        empty.or(self.loss.backs)
    }

    /// What this server says about its data in notifications.
    #[must_use]
    pub fn inventory(&self) -> Inventory {
        let all = self.whole_inventory();
        // The part of a leader's data that has arrived may be all that is left of it.
        let is_partly_filled = self.is_untrusted && !self.is_damaged() && !self.loss.contents.has_fresh_znodes;
        match self.counts_as_empty() && !is_partly_filled {
            true => Inventory {
                accepted_epoch: all.accepted_epoch,
                is_looking: all.is_looking,
                can_vote: true,
                ..Inventory::default()
            },
            false => all,
        }
    }

    fn whole_inventory(&self) -> Inventory {
        let (past, own) = (self.loss.past, self.own);
        let remains = self.repair.readable();
        let last_zxid = remains.map_or(own.last_zxid, |remains| remains.history.last());
        let is_copy = past.is_copy || self.is_damaged() && !self.repair.applies(RepairRule::AwaitOperator);
        let has_written = |after: &Zxid| self.is_damaged() || self.loss.contents.last_write > *after;
        let has_run_standalone = !self.loss.has_served && past.ends_standalone(last_zxid);
        Inventory {
            last_zxid,
            current_epoch: own.current_epoch.max(last_zxid.epoch()),
            accepted_epoch: remains.map_or(own.accepted_epoch, |remains| remains.epoch.max(own.accepted_epoch)),
            is_looking: matches!(self.role, Role::Looking(_)),
            can_vote: !self.is_untrusted,
            is_copy: is_copy && (!self.is_untrusted || self.is_damaged()),
            has_accepted_loss: past.has_accepted_loss,
            has_commit: self.has_commit() && last_zxid > Zxid::ZERO
                || remains.is_some_and(|remains| remains.has_unreadable_commit),
            has_run_standalone,
            is_blank: self.is_blank(),
            has_refused: self.dispute.exists(),
            refused: self.dispute.refused(),
            survivor_after: past.standalone_after.filter(|_| has_run_standalone).filter(has_written),
        }
    }

    /// Returns this server with its true identity and history.
    pub(super) fn as_itself(&self) -> Option<Holder> {
        Some(Holder {
            sid: self.config.sid,
            identity: self.valid_identity().or(self.identity_or_fresh())?,
            data: self.whole_inventory(),
        })
    }

    /// Rule 4: returns a voter whose history counts instead of this server's, because that is blank.
    pub(super) fn voter_to_give_way_to(&self, now: Millis) -> Option<Sid> {
        let (roll_call, may_give_way) = (&self.loss.roll_call, self.repair.applies(RepairRule::GiveWay));
        let own = self.as_itself().filter(|own| own.data.is_blank && may_give_way)?;
        let (voters, is_leading) = (self.voters_with_a_say(), self.as_leader().is_some());
        roll_call.better_than_blank(&own, is_leading, self.loss.gives_way_to, &voters, now)
    }

    /// Lets servers that are started together hear each other. Java's `finalizeWait` has that effect too.
    pub(super) fn await_late_voters(&mut self, now: Millis) {
        if self.belonging.is_some() && self.repair.applies(RepairRule::AwaitLateVoters) {
            let ms = match self.loss.past.is_copy {
                true => COPIES_START_MS,
                false => self.config.election.finalize_ms,
            };
            self.election.awaits_all_until.get_or_insert(now.plus(ms));
        }
    }

    fn as_holder(&self) -> Option<Holder> {
        Some(Holder {
            sid: self.config.sid,
            identity: self.identity_for(self.config.sid)?,
            data: self.inventory(),
        })
    }

    /// Notes what a notification says about its sender's data, whether or not its vote counts.
    pub fn heard<T>(&mut self, from: Sid, message: &ElectionMessage<T>, now: Millis, out: &mut Effects) {
        let is_other_voter = from != self.config.sid && self.config.members.is_voter(from);
        if !is_other_voter || self.belonging.is_none() {
            return;
        }
        let notification = &message.notification;
        let is_serving = self.established().is_some();
        let roll_call = &mut self.loss.roll_call;
        roll_call.note(from, notification, message.identity, message.inventory, now);
        if is_serving {
            roll_call.supersede();
        }
        let has_empty_leader = match &self.role {
            Role::Settling(_) => false,
            Role::Looking(_) => return self.review_election(now, out),
            Role::Leading(leader) => leader.outstanding().next().is_none(),
            // A follower of the same leader may just be the first to know of a commit.
            Role::Learning(learner, _) => {
                notification.state == PeerState::Looking && roll_call.is_empty(learner.leader())
            }
        };
        if has_empty_leader && self.bar_of_empty().excludes(&self.election.decided_vote()) {
            self.settle("the elected server is empty, and another voter has data", out);
        }
        // Rule 1: a blank quorum goes on while it has sessions.
        let has_clients = is_serving && self.loss.contents.has_sessions;
        if self.as_leader().is_some() && !has_clients && self.voter_to_give_way_to(now).is_some() {
            self.settle("this server's tree is blank, and another voter has data", out);
        }
        self.await_rivals(now, out);
    }

    /// Rules 5 and 7: keeps a winner from making a quorum against a voter whose data may count instead of its own.
    pub(super) fn await_rivals(&mut self, now: Millis, out: &mut Effects) {
        let is_winner = self.as_leader().is_some() && self.established().is_none() && !self.is_empty();
        let may_wait = is_winner && self.repair.applies(RepairRule::AwaitData);
        let Some(own) = self.as_itself().filter(|_| may_wait) else {
            return;
        };
        let last_write = match self.repair.applies(RepairRule::AwaitSurvivor) {
            true => self.loss.contents.last_write,
            false => Zxid(i64::MAX),
        };
        let voters = self.config.members.voters();
        let rivals = self.loss.roll_call.rivals(&own, last_write, &voters, now);
        self.lead(out, |leader, effects| leader.await_rivals(rivals, now, effects));
    }

    fn review_election(&mut self, now: Millis, out: &mut Effects) {
        let before = (self.standing(), self.emptied.required());
        self.loss.gives_way_to = self.voter_to_give_way_to(now);
        self.review_emptiness(now, out);
        self.refuse_older_quorum(now, out);
        let Some(own) = self.as_holder() else { return };
        let mut voters = self.config.members.voters();
        if !self.repair.applies(RepairRule::HearAllVoters) {
            voters.retain(|sid| *sid == own.sid || self.loss.roll_call.knows(*sid));
        }
        let all = self.loss.roll_call.all(own, &voters, now);
        let may_lead = |sid| self.config.members.may_lead(sid);
        let longest = all.as_ref().and_then(|all| all.longest_copy(may_lead));
        if let Some(all) = &all {
            let is_longest = longest.is_some_and(|longest| longest.sid == own.sid);
            if all.are_waiting && is_longest && !own.data.has_accepted_loss {
                return out.push(Effect::AcceptLoss);
            }
            if all.are_waiting && self.is_damaged() && !self.counts_as_empty() {
                // Rule 2. Like an observer, a voter of weight 0 can never lead. If it can read more, only it stays out.
                let may_back = |best: &Rank| {
                    all.are_covered_by(*best, |sid| may_lead(sid) || sid == own.sid)
                        || !self.repair.applies(RepairRule::BackOnlyLongest)
                };
                self.loss.backs = all.accepted_history(may_lead).filter(may_back);
            }
            if self.loss.backs.is_some() || own.data.has_accepted_loss {
                self.loss.accepted_by_any = all.accepted_epoch(&own);
            }
        }
        self.bar_candidates(longest);
        if (self.standing(), self.emptied.required()) != before {
            self.look(now, out);
        }
    }

    /// Rule 4: tells the election which candidates lack data that this server knows of. Complete copies wait for a longer
    /// one that is about to get its vote.
    pub(super) fn bar_candidates(&mut self, longest_copy: Option<Holder>) {
        let awaited = longest_copy.filter(|copy| !copy.data.can_vote);
        let required = self.emptied.required().filter(|_| self.counts_as_empty());
        let least = self.loss.backs.or(required).or(awaited.map(|copy| rank(&copy.data)));
        let bar = least.map_or_else(|| self.bar_of_empty(), Bar::Below);
        if bar == Bar::Empty && self.loss.gives_way_to.is_none() {
            // Epochs among empty servers must not outrank the data. No election relies on this epoch: unless disks were
            // emptied, each quorum has a voter with the committed data, and its epoch is at least as high.
            self.own.current_epoch = Epoch(0);
        }
        self.election.set_bar(bar);
    }

    /// Leaves out the voters of weight 0 with a blank history, or none. Nobody must wait for that, because it can never be elected.
    pub(super) fn voters_with_a_say(&self) -> BTreeSet<Sid> {
        let mut voters = self.config.members.voters();
        let has_nothing = |data: Inventory| data.is_blank || data.can_vote && data.last_zxid == Zxid::ZERO;
        let is_blank = |sid| self.loss.roll_call.data_of(sid).is_some_and(has_nothing);
        voters.retain(|sid| self.config.members.may_lead(*sid) || !is_blank(*sid));
        voters
    }

    fn better_data(&self) -> Option<(Sid, Bar)> {
        let may_vote = (!self.is_untrusted || self.counts_as_empty()) && !self.config.is_observer;
        let mut voters = (self.is_empty() && may_vote && self.repair.applies(RepairRule::AwaitData))
            .then(|| self.voters_with_a_say())?;
        let Loss { past, roll_call, .. } = &self.loss;
        let has_lost_all = |data: Inventory| !data.can_vote && data.last_zxid == Zxid::ZERO;
        voters.retain(|sid| !(past.has_accepted_loss && roll_call.data_of(*sid).is_some_and(has_lost_all)));
        roll_call.best_data(&voters)
    }

    pub(super) fn bar_of_empty(&self) -> Bar {
        match self.counts_as_empty() && self.has_old_files() {
            true => Bar::Empty,
            false => self.better_data().map_or(Bar::None, |(_, bar)| bar),
        }
    }

    /// Returns whether this server is empty and has heard a voter with data, even if it has no vote itself.
    fn lacks_known_data(&self) -> bool {
        self.is_empty() && self.loss.roll_call.best_data(&self.config.members.voters()).is_some()
    }

    /// Returns whether this server's data may be incomplete or wrong, so that read-only clients must not see it.
    #[must_use]
    pub fn is_contested(&self) -> bool {
        self.is_untrusted || self.lacks_known_data() || self.foreign_voter().is_some() || self.dispute.exists()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.counts_as_empty() || self.recent().is_some_and(|history| history.last() == Zxid::ZERO)
    }

    /// Begins the election again if this server's data [is contested](Self::is_contested), so that it stops serving reads.
    pub fn yield_to_data(&mut self, out: &mut Effects) {
        if matches!(self.role, Role::Looking(_)) && self.is_contested() {
            self.settle("another voter has data that this server lacks", out);
        }
    }

    /// Rule 4: returns whether `from` invites this server to an empty leadership although another voter has data.
    pub(super) fn leads_without_data(&self, from: Sid, notification: &Notification) -> bool {
        notification.state == PeerState::Leading
            && self.loss.roll_call.is_empty(from)
            && self.bar_of_empty().excludes(&notification.vote)
    }

    /// Rule 2: lets a damaged server follow its leader without what it cannot read, if that loss is accepted.
    pub(super) fn excuse_loss(&mut self, now: Millis) {
        let leader = self.as_learner().map(Learner::leader).filter(|_| self.is_damaged());
        let Some((own, leader)) = self.as_holder().zip(leader) else {
            return;
        };
        if self.loss.backs.is_some() || self.loss.roll_call.excuses(leader, own, now) {
            self.repair.waive_mark();
            self.dispute.forget_lack_after(own.data.last_zxid);
        }
    }

    /// Returns the end of what this damaged learner can read, if a voter may yet report that the loss of the rest is accepted.
    pub(super) fn excusable_after(&self) -> Option<Zxid> {
        let (leader, remains) = (self.as_learner()?.leader(), self.repair.readable()?);
        let is_unheard = |sid| sid != self.config.sid && self.loss.roll_call.leader_of(sid) != Some(leader);
        let mut voters = self.config.members.voters().into_iter();
        voters.any(is_unheard).then(|| remains.history.last())
    }

    /// Reports that [`Effect::AcceptLoss`] is done, with the epochs that are on disk now.
    pub fn loss_accepted(&mut self, own: OwnHistory, out: &mut Effects) {
        (self.own, self.is_untrusted) = (own, false);
        self.loss.past.has_accepted_loss = true;
        self.repair.end();
        self.dispute.forget_lack_after(own.last_zxid);
        self.forget_commits_after(own.last_zxid);
        self.role = Role::Settling(None);
        self.settle("all voters are copies, and this one is the longest", out);
    }
}
