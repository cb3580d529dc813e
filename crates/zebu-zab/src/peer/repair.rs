//! A server that takes a leader's whole tree because its own data is damaged, or because its tree is wrong.
//!
//! The README of this crate has the rules.

use alloc::collections::BTreeMap;

use super::*;
use crate::history::NO_HISTORY;
use crate::roll_call::STALE_MS;

/// How long a server whose `acceptedEpoch` is above the leader's waits for the answers of all other voters. After that it
/// connects, which makes a zebu leader begin a new epoch.
const ANSWERS_MS: u64 = 2000;

/// A rule about repairs. Real servers apply all of them; the simulator switches one off to test its checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairRule {
    /// A server that has lost its promise joins only when no other candidate can rely on that promise.
    AwaitLostPromise,
    /// A learner names its leader to a server without data only after it has accepted that leader's epoch.
    AnswerAfterPromise,
    /// A damaged server refuses a leader that lacks its committed history.
    JudgeByRemains,
    /// A loss is only given up when every voter has been heard.
    HearAllVoters,
    /// Only copies start without an operator.
    AwaitOperator,
    /// Damaged voters back no history that is shorter than one of theirs.
    BackOnlyLongest,
    /// An empty voter that has heard of data elects no empty candidate.
    AwaitData,
    /// It votes only when all voters have said that they have no leader, and only for the best history.
    AwaitAllVoters,
    /// A blank history gives way to another one.
    GiveWay,
    /// No quorum forms without a survivor that has gone on standalone, unless its clients have written too.
    AwaitSurvivor,
    /// The first election after a start waits for voters that are still starting.
    AwaitLateVoters,
}

/// What a server that cannot rely on its `acceptedEpoch` knows about another voter.
#[derive(Clone, Copy, Debug)]
struct Witness {
    first_heard: Millis,
    /// Its last notification that cannot be older than this server's start.
    latest: Option<Notification>,
    /// Whether it was without leadership at some time since then.
    has_stood_down: bool,
}

impl Witness {
    fn follows(&self, leader: Sid) -> bool {
        (self.latest).is_some_and(|latest| latest.state != PeerState::Looking && latest.vote.leader == leader)
    }

    fn looks_without_data(&self) -> bool {
        (self.latest).is_some_and(|latest| latest.state == PeerState::Looking && latest.vote.zxid == NO_HISTORY)
    }
}

/// The state of a repair, if there is one.
#[derive(Debug, Default)]
pub(super) struct Repair {
    pub(super) remains: Option<Remains>,
    /// A history that ends with the last commit that a damaged server has noted, if it can read less than that.
    mark: Option<RecentHistory>,
    /// Whether the present leader has passed the comparison with the remains, and is now asked about `mark`.
    is_at_mark: bool,
    /// Whether the present leader may lack `mark`, because that loss is accepted.
    is_mark_waived: bool,
    witnesses: BTreeMap<Sid, Witness>,
    /// Whether a leader has stayed in an epoch below this server's `acceptedEpoch`, as Java leaders do for good.
    was_turned_away: bool,
    /// The end of [`ANSWERS_MS`] in the present election.
    awaits_answers_until: Option<Millis>,
    /// The epoch whose leader has the tree that a quorum holds against this server's.
    wants_tree_of: Option<Epoch>,
    without: Option<RepairRule>,
}

impl Repair {
    pub(super) fn applies(&self, rule: RepairRule) -> bool {
        self.without != Some(rule)
    }

    /// The history by which a damaged server judges a leader.
    pub(super) fn remains(&self) -> Option<&RecentHistory> {
        let remains = self
            .remains
            .as_ref()
            .filter(|_| self.applies(RepairRule::JudgeByRemains));
        let history = &remains?.history;
        let is_at_mark = (self.is_at_mark || history.last() == Zxid::ZERO) && !self.is_mark_waived;
        Some(self.mark.as_ref().filter(|_| is_at_mark).unwrap_or(history))
    }

    pub(super) const fn readable(&self) -> Option<&Remains> {
        self.remains.as_ref()
    }

    pub(super) const fn waive_mark(&mut self) {
        self.is_mark_waived = true;
    }

    pub(super) const fn is_mark_waived(&self) -> bool {
        self.is_mark_waived && self.remains.is_some()
    }

    /// Turns from the remains to the mark. Returns whether the leader must be asked again. The remains can show that it
    /// has other transactions, and only the mark can show that it lacks later ones.
    pub(super) fn turn_to_mark(&mut self) -> bool {
        let before = self.remains().map(RecentHistory::last);
        self.is_at_mark = true;
        before != self.remains().map(RecentHistory::last)
    }

    /// Notes that the history has reached `committed`, even if less of it can be read.
    pub(super) fn has_reached(&mut self, committed: Zxid) {
        let is_beyond = self.remains.as_ref().is_some_and(|own| own.history.last() < committed);
        self.mark = is_beyond.then(|| RecentHistory::new(committed, 0));
    }

    pub(super) fn end(&mut self) {
        (self.remains, self.mark) = (None, None);
        self.witnesses.clear();
    }

    pub(super) const fn tree_replaced(&mut self) {
        self.wants_tree_of = None;
    }
}

impl Peer {
    /// Injects a fault: this server does not apply `rule`.
    #[cfg(feature = "faults")]
    pub const fn switch_off_repair_rule(&mut self, rule: RepairRule) {
        self.repair.without = Some(rule);
    }

    /// Reports that reloading has found the files damaged, so that the history is empty now. Ends the role.
    pub fn found_damage(&mut self, remains: Remains, out: &mut Effects) {
        self.step_down("this server's files are damaged", out);
        if let Role::Settling(Some(history)) = &mut self.role {
            history.restart(Zxid::ZERO);
        }
        (self.is_untrusted, self.own.current_epoch) = (true, Epoch(0));
        (self.loss.past.is_copy, self.loss.past.has_accepted_loss) = (remains.is_live_copy, false);
        self.repair.remains = Some(remains);
        self.recall_committed();
    }

    /// Returns whether this server waits for a leader to replace its damaged data.
    #[must_use]
    pub const fn is_damaged(&self) -> bool {
        self.repair.remains.is_some()
    }

    /// Returns whether this server is damaged, and may have forgotten a promise.
    #[must_use]
    pub fn has_lost_promise(&self) -> bool {
        let remains = self.repair.remains.as_ref();
        remains.is_some_and(|remains| remains.has_lost_promise) && !self.config.is_observer
    }

    /// Makes this learner connect again and take its leader's tree. It keeps its history and its vote until that tree is
    /// on its disk.
    pub fn ask_for_tree(&mut self, out: &mut Effects) {
        if let Some(epoch) = self.as_learner().and_then(Learner::established) {
            self.repair.wants_tree_of = Some(epoch);
            self.settle("a quorum agrees on another tree than this server's", out);
        }
    }

    /// Returns whether the next tree from the leader replaces a wrong one.
    #[must_use]
    pub const fn wants_tree(&self) -> bool {
        self.repair.wants_tree_of.is_some()
    }

    /// Lets the learner ask for the tree if `message` introduces the leader whose tree it wants.
    pub(super) fn prepare_repair(&mut self, message: &LeaderMessage<Bytes>) {
        let (Role::Learning(learner, _), LeaderMessage::LeaderInfo { epoch, testimony, .. }) =
            (&mut self.role, message)
        else {
            return;
        };
        if !learner.is_introduced() {
            return;
        }
        self.repair.was_turned_away |= *epoch < learner.oldest_epoch(*testimony) && testimony.is_none();
        // The tree of another leader has not been compared yet, and that leader may need this server's promise.
        self.repair.wants_tree_of.take_if(|wanted| wanted != epoch);
        if self.repair.wants_tree_of.is_some() {
            learner.distrust_history();
        }
        let must_read_log = testimony.is_some_and(|testimony| testimony.is_established && testimony.nearest.is_none());
        if let Some(remains) = self.repair.remains().filter(|_| must_read_log) {
            learner.probe_log_at(remains.last());
        }
    }

    /// Returns whether this server cannot rely on its `acceptedEpoch`.
    fn doubts_promise(&self) -> bool {
        self.has_lost_data() && !self.votes_as_empty()
            || self.repair.was_turned_away && self.state() == PeerState::Looking
    }

    /// No candidate counts on an observer, or on a new server that is yet to be added.
    fn is_counted_on(&self) -> bool {
        let is_newcomer = self.may_be_replacement() && !self.config.members.is_known_voter(self.config.sid);
        !self.config.is_observer && !is_newcomer
    }

    const fn has_lost_data(&self) -> bool {
        self.is_damaged() || self.may_be_replacement()
    }

    /// Returns whether a notification may count in the election, or be answered.
    pub(super) fn repair_admits(&mut self, from: Sid, notification: &Notification, now: Millis) -> bool {
        // This server may be on its way to a leader that will refuse it, because it has accepted a later epoch.
        let is_uncertain = self.as_learner().is_some_and(|learner| !learner.has_promised());
        let is_asked_by_empty = notification.state == PeerState::Looking && notification.vote.zxid == NO_HISTORY;
        if is_uncertain && is_asked_by_empty && self.repair.applies(RepairRule::AnswerAfterPromise) {
            return false;
        }
        if !self.doubts_promise() || !self.is_counted_on() || !self.repair.applies(RepairRule::AwaitLostPromise) {
            return true;
        }
        if self.config.members.is_known_voter(from) {
            let witness = self.repair.witnesses.entry(from).or_insert(Witness {
                first_heard: now,
                latest: None,
                has_stood_down: false,
            });
            if now.since(witness.first_heard) >= STALE_MS {
                witness.latest = Some(*notification);
                witness.has_stood_down |= notification.state != PeerState::Leading;
            }
        }
        // A server that backs a history has seen all voters without a role, so none of them holds its promise.
        let is_free = self.loss.backs.is_some() || self.is_free_to_join(notification.vote.leader);
        if notification.state == PeerState::Looking || is_free {
            return true;
        }
        let is_ahead = notification.vote.peer_epoch < i64::from(self.own.accepted_epoch.0);
        let awaits_answers = is_ahead && now < *self.repair.awaits_answers_until.get_or_insert(now.plus(ANSWERS_MS));
        !(self.has_lost_promise() || self.may_be_replacement() || awaits_answers)
    }

    /// Returns whether nobody can rely on a promise that this server would break by following `leader`.
    pub(super) fn is_free_to_join(&self, leader: Sid) -> bool {
        let (members, witnesses) = (&self.config.members, &self.repair.witnesses);
        let follows = |sid| witnesses.get(&sid).is_some_and(|witness| witness.follows(leader));
        // A server without data is no candidate, and two of them would wait for each other.
        let is_no_rival = |sid| follows(sid) || witnesses.get(&sid).is_some_and(Witness::looks_without_data);
        let mut others = members.voters().into_iter().filter(|sid| *sid != self.config.sid);
        // The epoch of such a leader needs promises that were all given after the last one of a server that has lost data.
        let is_new = witnesses.get(&leader).is_some_and(|witness| witness.has_stood_down);
        // Java names a leader before it has accepted that leader's epoch.
        let has_promised = |sid| follows(sid) && self.loss.roll_call.data_of(sid).is_some();
        let has_newer_promises = is_new || members.all_quorums(has_promised);
        self.has_lost_data() && has_newer_promises || !witnesses.is_empty() && others.all(is_no_rival)
    }

    /// Forgets the answers of one election. This server may promise something before the next one.
    pub(super) fn forget_answers(&mut self) {
        (self.repair.awaits_answers_until, self.repair.is_at_mark) = (None, false);
        self.repair.is_mark_waived = false;
        self.repair
            .witnesses
            .values_mut()
            .for_each(|witness| witness.latest = None);
    }
}
