//! How a server keeps away from servers with another history, and what it tells them and its operator about that.

use alloc::collections::BTreeMap;

use zebu_proto::quorum::{ASKING_ROUND, EnsembleId, EnsembleIdentity, Firmness};

use super::*;
use crate::admission::{Evidence, Objections, Stage};
use crate::evidence::{Mismatch, is_foreign};
use crate::roll_call::{STALE_MS, disguise_of};

/// How long a server takes no notice of a leader that it has refused. The others can then elect one of their own, and
/// this server tries again in case the leader's data was replaced.
const SHUN_MS: u64 = 5000;

/// Reason reported when a learner refuses its leader.
const OTHER_HISTORY: &str = "the leader has another history than this server";

/// Why the voters that run cannot agree on a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standoff {
    /// This voter belongs to another ensemble.
    Foreign(Sid),
    /// This server has won, and waits for a voter that may have data which it lacks.
    Awaits(Sid),
    /// The winner does not show this transaction.
    Lacks(Zxid),
    /// This voter has refused the winner.
    RefusedBy(Sid),
}

/// A server's disagreement with the others. It ends when the server serves.
#[derive(Debug, Default)]
pub(super) struct Dispute {
    pub(super) objections: Objections,
    /// Why this server has left a winner without a quorum. That one may have the wrong data, so nothing is saved.
    rival: Option<Mismatch>,
    /// The ensemble of the last leader or winner that was refused with a proof.
    refused: Option<EnsembleId>,
    /// Whether this server has refused a quorum, now or before its restart.
    has_refused: bool,
    /// Why the last tree was refused, until that is reported.
    unreported: Option<Mismatch>,
    /// Since when a quorum names a leader of an earlier epoch than this server's data.
    older_since: Option<Millis>,
    /// Leaders that this server has left, and until when it ignores them.
    shunned: BTreeMap<Sid, Millis>,
}

impl Dispute {
    pub(super) const fn exists(&self) -> bool {
        self.objections.refusal.is_some() || self.objections.lacked.is_some() || self.rival.is_some()
    }

    pub(super) const fn refused(&self) -> Option<EnsembleId> {
        self.refused
    }

    /// Takes up the refusal that [`Files::Whole`](crate::Files::Whole) names.
    pub(super) fn recall(&mut self, lacked: Option<Zxid>) {
        self.has_refused = lacked.is_some();
        self.objections.lacked = lacked.filter(|zxid| *zxid > Zxid::ZERO);
    }

    pub(super) const fn begin_role(&mut self) {
        self.older_since = None;
    }

    /// Ends a refusal that was only about transactions after `last`.
    pub(super) fn forget_lack_after(&mut self, last: Zxid) {
        if self.objections.lacked > Some(last) {
            (self.objections, self.rival, self.refused) = (Objections::default(), None, None);
            self.has_refused = false;
        }
    }

    /// Reports a refused tree once the server has loaded its own again, because the report names that data.
    pub(super) fn report_refused_tree(&mut self, out: &mut Effects) {
        if let Some(mismatch) = self.unreported.take() {
            self.refuse(mismatch, out);
        }
    }

    fn refuse(&mut self, mismatch: Mismatch, out: &mut Effects) {
        self.has_refused = true;
        let Objections { refusal, lacked, .. } = &mut self.objections;
        let is_news = matches!(refusal.replace(mismatch), None | Some(Mismatch::Ahead(_)));
        if is_news || mismatch.lacked() > *lacked {
            out.push(Effect::Identity(IdentityEffect::Refused(mismatch)));
        }
        *lacked = mismatch.lacked().max(*lacked);
    }
}

impl Peer {
    /// Why this server has refused to join the others, until it serves again.
    #[must_use]
    pub const fn refusal(&self) -> Option<Mismatch> {
        self.dispute.objections.refusal
    }

    /// Returns whether the server that was last heard to lead has a blank history, so that it will give way to this server's.
    #[must_use]
    pub fn faces_blank_leader(&self) -> bool {
        let own = self.as_itself().filter(|own| !own.data.is_blank);
        !self.config.is_observer && own.is_some_and(|own| self.loss.roll_call.has_blank_leader(&own))
    }

    /// Returns why no leader is found, if the histories of the voters are the cause, and this server has one.
    #[must_use]
    pub fn standoff(&self) -> Option<Standoff> {
        let has_history = self.inventory().last_zxid > Zxid::ZERO;
        let awaited = self.as_leader().and_then(Leader::absent_rival);
        let (roll_call, voters) = (&self.loss.roll_call, self.config.members.voters());
        let refuser = roll_call.refuser().filter(|_| has_history && !self.config.is_observer);
        let is_refused = |sid: &Sid| roll_call.knows(*sid) && !self.may_be_elected_by(*sid);
        let (refused, lacked) = (voters.iter().copied().find(is_refused), self.dispute.objections.lacked);
        (self.foreign_voter().map(Standoff::Foreign))
            .or(awaited.map(Standoff::Awaits))
            .or(self.dispute.rival.and_then(Mismatch::lacked).map(Standoff::Lacks))
            .or(refuser.map(Standoff::RefusedBy))
            .or(refused.map(|sid| lacked.map_or(Standoff::Foreign(sid), Standoff::Lacks)))
    }

    /// Returns a voter that belongs to another ensemble, while this voter does not serve.
    pub(super) fn foreign_voter(&self) -> Option<Sid> {
        let is_voting = self.established().is_none() && !self.config.is_observer;
        let own = self.identity().filter(|_| is_voting);
        let voters = self.config.members.voters();
        let mut foreigners = self.loss.roll_call.heard(&voters);
        foreigners.find_map(|(other, _)| is_foreign(own, false, Some(other.identity)).then_some(other.sid))
    }

    /// Returns whether this server holds on to its history against those that it has refused.
    const fn insists(&self) -> bool {
        !self.is_untrusted && !self.loss.past.has_accepted_loss && self.loss.gives_way_to.is_none()
    }

    /// Rule 8: returns false if voter `sid` may still hold a history that this server has refused.
    fn may_be_elected_by(&self, sid: Sid) -> bool {
        let (dispute, roll_call) = (&self.dispute, &self.loss.roll_call);
        // A zebu voter of another ensemble ignores this server by itself.
        let is_refused = dispute.objections.lacked.is_some() || dispute.has_refused && roll_call.data_of(sid).is_none();
        !(is_refused && self.insists()) || roll_call.may_elect_refuser(sid, self.config.sid, self.own.last_zxid)
    }

    /// Returns what to send to voter `to` instead of `notification`. This server offers itself only to voters that may elect
    /// it, and only if these are a quorum: they pass its vote on. Java voters that are a quorum by themselves get no vote
    /// from it at all, or each would in turn wait for this server as its only follower.
    #[must_use]
    pub fn notification_for(&self, to: Sid, notification: Notification) -> Notification {
        let may_elect = |sid| sid == self.config.sid || self.may_be_elected_by(sid);
        let is_offer = (notification.state, notification.vote.leader) == (PeerState::Looking, self.config.sid);
        let runs_java = |sid| self.loss.roll_call.runs_java(sid);
        let is_guarded = is_offer || runs_java(to) && self.config.members.all_quorums(runs_java);
        let mut sent = notification;
        if is_guarded && !(may_elect(to) && self.config.members.all_quorums(may_elect)) {
            sent.round = ASKING_ROUND;
            // Java does not finish its election while it hears of a better vote, in whatever round.
            if runs_java(to) {
                (sent.vote.peer_epoch, sent.vote.zxid) = (0, Zxid::ZERO);
            }
        }
        sent
    }

    /// Rule 8: returns an identity that is foreign to all, if this server has refused a leader. Voters with a shorter history
    /// are shown this one: they may have been restored, and must not elect this server.
    fn disguise(&self) -> Option<EnsembleIdentity> {
        self.dispute.objections.lacked.filter(|_| self.insists())?;
        Some(EnsembleIdentity {
            id: disguise_of(self.identity_or_fresh()?.id),
            firmness: Firmness::Agreed,
        })
    }

    /// The identity in a notification to server `to`. Only Java shows none.
    #[must_use]
    pub fn identity_for(&self, to: Sid) -> Option<EnsembleIdentity> {
        let may_elect =
            self.config.members.is_voter(to) && self.loss.roll_call.may_be_firm_before(to, self.own.last_zxid);
        self.disguise().filter(|_| may_elect).or(self.identity_or_fresh())
    }

    /// Rule 6: examines a notification whose sender shows `identity`. Returns whether its vote and its lists may be used.
    pub fn admits(
        &mut self,
        from: Sid,
        notification: &Notification,
        identity: Option<EnsembleIdentity>,
        now: Millis,
        out: &mut Effects,
    ) -> bool {
        let Some(belonging) = &self.belonging else { return true };
        let (own, disguise) = (self.identity(), self.disguise());
        let is_foreigner = |shown| {
            is_foreign(own, self.config.is_observer, shown)
                && shown != disguise
                && belonging.applies(IdentityRule::IgnoreForeigners)
        };
        let is_shunned = |sid| self.dispute.shunned.get(&sid).is_some_and(|until| *until > now);
        if !is_foreigner(identity) && !is_shunned(from) && !is_shunned(notification.vote.leader) {
            let is_from_leader = self.as_learner().is_some_and(|learner| learner.leader() == from);
            if let Some(shown) = identity.filter(|_| is_from_leader) {
                self.note_firmness(shown, out);
            }
            return true;
        }
        match self.role {
            // A foreigner may only have inherited the address of a member, so the others get their chance.
            Role::Looking(_) => {
                let voters = self.config.members.voters();
                let heard = self.loss.roll_call.heard(&voters);
                let led = heard.filter(|(other, has_leader)| *has_leader && is_foreigner(Some(other.identity)));
                let foreigners = Vec::from_iter(led.map(|(other, _)| other.sid));
                let is_free = |sid| !foreigners.contains(&self.loss.roll_call.leader_of_java(sid).unwrap_or(sid));
                if !self.config.members.committed().contains_quorum_where(is_free) {
                    self.dispute.refuse(Mismatch::OtherEnsemble, out);
                }
            }
            // The answer shows the sender why it finds no leader.
            Role::Leading(_) | Role::Learning(..) if notification.state == PeerState::Looking => self.call([from], out),
            Role::Leading(_) | Role::Learning(..) | Role::Settling(_) => {}
        }
        false
    }

    /// Carries out [`Step::StayOut`](crate::admission::Step::StayOut).
    pub(super) fn stay_out(
        &mut self,
        mismatch: Mismatch,
        evidence: &Evidence,
        stage: Stage,
        now: Millis,
        out: &mut Effects,
    ) {
        if !matches!(mismatch, Mismatch::Unproven(_) | Mismatch::Ahead(_)) {
            self.dispute.refused = evidence.identity().map(|leaders| leaders.id);
        }
        // Rule 4: a blank history has just found out that it differs.
        if self.loss.gives_way_to.is_none() && self.voter_to_give_way_to(now).is_some() {
            return self.learn(out, |learner, effects| learner.leave(OTHER_HISTORY, effects));
        }
        if stage != Stage::Greeting && !matches!(mismatch, Mismatch::Ahead(_)) {
            self.dispute.objections.refused_epoch = Some(evidence.epoch);
        }
        match stage {
            _ if !evidence.is_established() => self.dispute.rival = Some(mismatch),
            Stage::Tree(_) => self.dispute.unreported = Some(mismatch),
            _ => self.dispute.refuse(mismatch, out),
        }
        self.shun_leader(now, out);
    }

    /// Carries out [`Step::Wait`](crate::admission::Step::Wait).
    pub(super) fn wait_for_other_leader(&mut self, now: Millis, out: &mut Effects) {
        self.dispute.objections.has_waited = true;
        self.shun_leader(now, out);
    }

    fn shun_leader(&mut self, now: Millis, out: &mut Effects) {
        if let Role::Learning(learner, _) = &self.role {
            self.dispute.shunned.insert(learner.leader(), now.plus(SHUN_MS));
        }
        self.learn(out, |learner, effects| learner.leave(OTHER_HISTORY, effects));
    }

    /// Rule 9: refuses a quorum that is not known to be foreign, and serves in an epoch before this server's last
    /// transaction. It was set back or emptied, and must neither elect this server nor replace its data later.
    pub(super) fn refuse_older_quorum(&mut self, now: Millis, out: &mut Effects) {
        let (own, last) = (self.identity().filter(|own| own.is_firm()), self.own.last_zxid);
        let dispute = &mut self.dispute;
        let id = own.map(|own| own.id);
        let has_answered_from = |at: Millis| {
            let is_older = |sid| self.loss.roll_call.has_older_leader(sid, id, last.epoch(), at);
            self.config.members.all_quorums(is_older)
        };
        let has_nothing_to_defend = self.config.is_observer || self.loss.gives_way_to.is_some() || last.counter() == 0;
        if has_nothing_to_defend || !has_answered_from(Millis(0)) {
            dispute.older_since = None;
        } else if dispute.older_since.is_none() {
            // Answers from earlier elections are still known, and a server that reconnects repeats an old one. So the
            // quorum must say it twice in this election.
            dispute.older_since = has_answered_from(Millis(now.0.saturating_sub(STALE_MS))).then_some(now);
        } else if dispute
            .older_since
            .map(|since| since.plus(2 * STALE_MS))
            .is_some_and(has_answered_from)
        {
            dispute.refused = id;
            dispute.refuse(Mismatch::Lacks(last), out);
        }
    }
}
