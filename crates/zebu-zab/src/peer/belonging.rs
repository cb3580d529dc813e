//! The identity of the ensemble: how a server gets it, passes it on, and keeps away from other ensembles.
//!
//! The README of this crate has the rules, and `evidence.rs` compares two histories.

mod unproven;

use alloc::collections::{BTreeMap, BTreeSet};

use zebu_proto::quorum::{
    CommitMark, EnsembleId, EnsembleIdentity, Firmness, IdentityRecord, Introduction, PROTOCOL_VERSION, Testimony,
};

pub use self::unproven::Ancestry;
use super::*;
use crate::evidence::{self, Mismatch, OwnSide, Verdict, is_foreign};
use crate::history::digest_of;

/// How long a server takes no notice of a leader that it has refused. The others can then elect one of their own, and
/// this server tries again in case the leader's data was replaced.
const SHUN_MS: u64 = 5000;
/// How often the last committed transaction is saved while the ensemble writes.
const MARK_EVERY_MS: u64 = 5000;

/// Reason reported when a learner refuses its leader.
const OTHER_HISTORY: &str = "the leader has another history than this server";

/// A rule about identities. Real servers apply all of them; the simulator switches one off to test its checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentityRule {
    /// Votes and lists from another ensemble are ignored.
    IgnoreForeigners,
    /// A learner refuses a leader that lacks its committed history.
    RefuseOtherHistory,
    /// A learner keeps replaced files unless the leader has all that is in them.
    KeepUnknown,
    /// An identity becomes firm only by the first transaction, or when all voters have it.
    AwaitAllVoters,
    /// A firm identity becomes tentative when its server follows a leader that does not confirm it.
    DoubtUnderOthers,
}

/// An action that concerns the ensemble's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentityEffect {
    /// Make this record durable before carrying out the next effect.
    Save(IdentityRecord),
    /// Save this record without waiting for the disk. It may be lost, but must not replace a later one.
    SaveSoon(IdentityRecord),
    /// This server does not join the others.
    Refused(Mismatch),
}

/// What a server knows about its ensemble.
#[derive(Debug)]
pub(super) struct Belonging {
    identity: Option<EnsembleIdentity>,
    committed: Option<CommitMark>,
    /// The record that was last passed to the driver, or that it has loaded.
    saved: Option<IdentityRecord>,
    mark_at: Millis,
    /// The id for the case that this server leads without having one.
    fresh: EnsembleId,
    /// What the learners of the current role have said about themselves.
    learners: BTreeMap<LearnerId, Introduction>,
    /// The identity of the current leader, and the verdict on its history.
    leaders: (Option<EnsembleIdentity>, Verdict),
    /// The leader's last testimony.
    testimony: Option<Testimony>,
    /// The transaction that the leader must have, and that its testimony does not show.
    unproven: Option<Zxid>,
    /// What the leader's tree must show, and the mismatch if it does not.
    tree_must_show: Option<(Ancestry, Mismatch)>,
    /// Why the last tree was refused, until that is reported.
    refused_tree: Option<Mismatch>,
    /// Since when a quorum names a leader of an earlier epoch than this server's data.
    older_since: Option<Millis>,
    /// Servers that have a leader in another ensemble.
    foreigners: BTreeSet<Sid>,
    /// Leaders that this server has refused, and until when it ignores them.
    shunned: BTreeMap<Sid, Millis>,
    refusal: Option<Mismatch>,
    /// The last transaction that a refused leader has failed to show, until this server serves again.
    lacked: Option<Zxid>,
    /// Likewise, the epoch of the last leader whose tree was refused. That tree is not fetched again.
    refused_epoch: Option<Epoch>,
    /// Likewise, why this server has left a winner that had no quorum.
    rival: Option<Mismatch>,
    /// Whether this server has left a leader without a report since it last served.
    has_waited: bool,
    /// The firm identity that each member has shown last, if it is a voter and had one.
    shown: BTreeMap<Sid, Option<EnsembleId>>,
    without: Option<IdentityRule>,
}

impl Belonging {
    fn applies(&self, rule: IdentityRule) -> bool {
        self.without != Some(rule)
    }

    fn record(&self) -> Option<IdentityRecord> {
        let identity = self.identity?;
        let committed = self.committed.filter(|mark| mark.zxid != Zxid::ZERO);
        Some(IdentityRecord { identity, committed })
    }

    /// Saves the record if it has changed. Waits for the disk if the old one would claim something that may be wrong.
    fn save(&mut self, out: &mut Effects) {
        let Some(record) = self.record().filter(|record| Some(*record) != self.saved) else {
            return;
        };
        let (new, old) = (record.identity, self.saved.replace(record).map(|old| old.identity));
        let may_wait = old.is_some_and(|old| old.id == new.id && old.firmness <= new.firmness);
        out.push(Effect::Identity(match may_wait {
            true => IdentityEffect::SaveSoon(record),
            false => IdentityEffect::Save(record),
        }));
    }

    /// Takes over the firmness of `confirmed`, if that is this server's identity.
    fn confirm(&mut self, confirmed: Option<EnsembleIdentity>) {
        if let (Some(own), Some(confirmed)) = (&mut self.identity, confirmed)
            && own.id == confirmed.id
        {
            own.firmness = own.firmness.max(confirmed.firmness);
        }
    }

    /// Lets a leader give up a tentative id for a firm one of its first learners. The loss of one file, or a time under Java,
    /// must not give the ensemble a new id: that would make absent members and older copies foreign.
    fn prefer_firm_id(&mut self) {
        let Some(own) = self.identity.as_mut().filter(|own| !own.is_firm()) else {
            return;
        };
        let shown = self.learners.values().filter_map(|learner| learner.identity);
        let firm = shown.filter(|shown| shown.is_firm());
        own.id = firm
            .min_by_key(|shown| shown.id != own.id)
            .map_or(own.id, |known| known.id);
    }

    fn refuse(&mut self, mismatch: Mismatch, out: &mut Effects) {
        let is_news = matches!(self.refusal.replace(mismatch), None | Some(Mismatch::Ahead(_)));
        if is_news || mismatch.lacked() > self.lacked {
            out.push(Effect::Identity(IdentityEffect::Refused(mismatch)));
        }
        self.lacked = self.lacked.max(mismatch.lacked());
    }

    /// A winner that nobody follows may be the one with the wrong data, and is only noted as a rival: if all voters
    /// differ, none is ever established, and the operator must choose. A leader without a testimony does not say.
    fn refuse_leader(&mut self, mismatch: Mismatch, out: &mut Effects) {
        match self.testimony.is_none_or(|testimony| testimony.is_established) {
            true => self.refuse(mismatch, out),
            false => self.rival = Some(mismatch),
        }
    }

    const fn end_refusal(&mut self) {
        (self.refusal, self.lacked, self.refused_epoch, self.rival) = (None, None, None, None);
        self.has_waited = false;
    }

    /// Returns `true` the first time. A report advises giving up data, so a cause that may pass gets a second attempt.
    const fn waits_once(&mut self) -> bool {
        !core::mem::replace(&mut self.has_waited, true)
    }

    /// Prepares for taking the leader's history.
    fn follow(&mut self, out: &mut Effects) {
        let (leaders, verdict) = self.leaders;
        let own = self.identity.map(|own| own.id);
        if verdict != Verdict::Contained {
            self.committed = None;
        }
        match leaders {
            Some(leaders) if Some(leaders.id) == own => {}
            Some(leaders) => self.identity = Some(EnsembleIdentity::tentative(leaders.id)),
            None if self.applies(IdentityRule::DoubtUnderOthers) => {
                // A server that has crashed before its first fsync has drawn a new id, and Java cannot tell it the old one.
                let id = self.saved.map(|saved| saved.identity.id).or(own);
                self.identity = id.map(EnsembleIdentity::tentative);
            }
            None => {}
        }
        if self.saved.map(|saved| saved.identity) != self.identity {
            self.save(out);
        }
    }
}

impl Peer {
    /// Lets this server use identities. Without this call, it behaves like a Java server. `saved` is what its disk has,
    /// and `fresh` is a random id.
    #[must_use]
    pub fn with_identity(mut self, saved: Option<IdentityRecord>, fresh: EnsembleId) -> Self {
        // The other members recognize an accepted loss by the id, even if nothing is left.
        let kept = saved.filter(|_| self.loss.past.has_accepted_loss);
        let fresh = kept.map_or(fresh, |kept| kept.identity.id);
        // An identity says nothing about a history that has not begun, or that was deleted.
        let anew = IdentityRecord {
            identity: EnsembleIdentity::tentative(fresh),
            committed: None,
        };
        let is_empty = self.own.last_zxid == Zxid::ZERO && !self.is_damaged();
        let record = saved.map(|saved| if is_empty { anew } else { saved });
        self.belonging = Some(Belonging {
            identity: record.map(|record| record.identity),
            committed: record.and_then(|record| record.committed),
            saved,
            mark_at: Millis(0),
            fresh,
            learners: BTreeMap::new(),
            leaders: (None, Verdict::Unknown),
            testimony: None,
            unproven: None,
            tree_must_show: None,
            older_since: None,
            refused_tree: None,
            foreigners: BTreeSet::new(),
            shunned: BTreeMap::new(),
            refusal: None,
            lacked: self.loss.past.lacked,
            refused_epoch: None,
            rival: None,
            has_waited: false,
            shown: BTreeMap::new(),
            without: None,
        });
        self.recall_committed();
        self
    }

    /// Lets a damaged server hold leaders to the last transaction that it knew to be committed.
    pub(super) fn recall_committed(&mut self) {
        if let Some(mark) = self.belonging.as_ref().and_then(|belonging| belonging.committed) {
            self.repair.has_reached(mark.zxid);
        }
    }

    /// Ends a refusal that was only about transactions after `last`.
    pub(super) fn forget_lack_after(&mut self, last: Zxid) {
        if let Some(belonging) = &mut self.belonging
            && belonging.lacked > Some(last)
        {
            belonging.end_refusal();
        }
    }

    /// Forgets a mark of the last commit that is later than `last`.
    pub(super) fn forget_commits_after(&mut self, last: Zxid) {
        if let Some(belonging) = &mut self.belonging {
            belonging.committed.take_if(|mark| mark.zxid > last);
        }
    }

    /// Injects a fault: this server does not apply `rule`.
    #[cfg(feature = "faults")]
    pub const fn switch_off(&mut self, rule: IdentityRule) {
        if let Some(belonging) = &mut self.belonging {
            belonging.without = Some(rule);
        }
    }

    /// The identity that this server shows to others. It is tentative as long as the server has nothing to lose.
    #[must_use]
    pub fn identity(&self) -> Option<EnsembleIdentity> {
        let identity = self.valid_identity()?;
        let is_empty = self.recent().is_none_or(|history| history.last() == Zxid::ZERO);

        Some(
            match (is_empty || self.is_untrusted) && self.repair.remains().is_none() {
                true => EnsembleIdentity::tentative(identity.id),
                false => identity,
            },
        )
    }

    /// The remaining voters can agree on another id without a server that was removed, so its agreed id proves nothing.
    fn valid_identity(&self) -> Option<EnsembleIdentity> {
        let identity = self.belonging.as_ref()?.identity?;
        let is_outdated = identity.firmness == Firmness::Agreed
            && !self.config.members.committed().members.contains_key(&self.config.sid);
        Some(if is_outdated {
            EnsembleIdentity::tentative(identity.id)
        } else {
            identity
        })
    }

    /// Returns an identity that is foreign to all, if this server has refused a leader. Voters with a shorter history are
    /// shown this one: they may have been restored, and must not elect this server.
    fn disguise(&self) -> Option<EnsembleIdentity> {
        let belonging = self.belonging.as_ref()?;
        let is_hidden = belonging.lacked.is_some() && !self.is_untrusted && !self.loss.past.has_accepted_loss;
        is_hidden.then(|| EnsembleIdentity {
            id: EnsembleId(!belonging.identity.map_or(belonging.fresh, |own| own.id).0),
            firmness: Firmness::Agreed,
        })
    }

    /// All voters have held a firm id. If this one has since written under another, it was restored without its markers.
    fn has_parted_from(&self, leaders: EnsembleIdentity) -> bool {
        let own = self.belonging.as_ref().and_then(|belonging| belonging.identity);
        let is_voter = self.config.members.is_voter(self.config.sid) && !self.is_untrusted;
        is_voter && leaders.is_firm() && own.is_some_and(|own| own.id != leaders.id) && self.has_commit()
    }

    /// Returns whether this server knows that some transaction of its history is committed.
    pub(super) fn has_commit(&self) -> bool {
        let mark = self.belonging.as_ref().and_then(|belonging| belonging.committed);
        self.loss.past.has_commit || mark.is_some_and(|mark| mark.zxid.counter() != 0)
    }

    /// The identity in a notification to server `to`. Only Java and earlier releases show none.
    #[must_use]
    pub fn identity_for(&self, to: Sid) -> Option<EnsembleIdentity> {
        let belonging = self.belonging.as_ref()?;
        let is_firm = belonging.shown.get(&to).is_none_or(Option::is_some);
        Some(match self.disguise() {
            Some(disguise) if is_firm && self.loss.roll_call.last_zxid_of(to) < self.own.last_zxid => disguise,
            _ => self.identity().unwrap_or(EnsembleIdentity::tentative(belonging.fresh)),
        })
    }

    /// Returns whether the lists in an admitted notification may be used. A server without a leader and with another
    /// id, however tentative, may have its list from before this ensemble was founded.
    #[must_use]
    pub fn trusts_lists(&self, sender: PeerState, identity: Option<EnsembleIdentity>) -> bool {
        let founded = self.identity().filter(|own| own.firmness == Firmness::Founded);
        sender != PeerState::Looking || founded.zip(identity).is_none_or(|(own, other)| own.id == other.id)
    }

    /// Returns a voter that belongs to another ensemble, while this voter looks for a leader.
    #[must_use]
    pub fn foreign_voter(&self) -> Option<Sid> {
        let is_voting = self.state() == PeerState::Looking && !self.config.is_observer;
        let own = self.identity().filter(|own| own.is_firm() && is_voting)?;
        let mut shown = self
            .belonging
            .as_ref()?
            .shown
            .iter()
            .filter(|(sid, _)| self.loss.roll_call.is_heard_in_outage(**sid));
        shown.find_map(|(sid, id)| id.filter(|id| *id != own.id).map(|_| *sid))
    }

    /// What to save when the server stops.
    #[must_use]
    pub fn identity_record(&self) -> Option<IdentityRecord> {
        self.belonging.as_ref()?.record()
    }

    /// Why this server has refused to join the others, until it serves again.
    #[must_use]
    pub fn refusal(&self) -> Option<Mismatch> {
        self.belonging.as_ref()?.refusal
    }

    /// Why this server has left a winner that had no quorum, until it serves again.
    #[must_use]
    pub fn rival(&self) -> Option<Mismatch> {
        self.belonging.as_ref()?.rival
    }

    /// Returns whether the files that the leader's history replaces may be the only copy of committed transactions.
    #[must_use]
    pub fn must_keep_files(&self) -> bool {
        self.belonging.as_ref().is_some_and(|belonging| {
            let has_data = self.own.last_zxid != Zxid::ZERO;
            has_data && belonging.leaders.1 != Verdict::Contained && belonging.applies(IdentityRule::KeepUnknown)
        })
    }

    pub(super) const fn recent(&self) -> Option<&RecentHistory> {
        match &self.role {
            Role::Settling(history) => history.as_ref(),
            Role::Looking(history) => Some(history),
            Role::Leading(leader) => Some(&leader.history),
            Role::Learning(learner, _) => Some(learner.history()),
        }
    }

    // The election port.

    /// Examines a notification whose sender shows `identity`. Returns whether its vote and its lists may be used.
    pub fn admits(
        &mut self,
        from: Sid,
        notification: &Notification,
        identity: Option<EnsembleIdentity>,
        now: Millis,
        out: &mut Effects,
    ) -> bool {
        let has_refused_too = identity.is_some() && identity == self.disguise();
        let is_foreign = is_foreign(self.identity(), self.config.is_observer, identity) && !has_refused_too;
        let is_from_leader = self.as_learner().is_some_and(|learner| learner.leader() == from);
        let is_serving = self.established().is_some();
        let Some(belonging) = &mut self.belonging else {
            return true;
        };
        let is_foreign = is_foreign && belonging.applies(IdentityRule::IgnoreForeigners);
        let is_looking = notification.state == PeerState::Looking;
        if is_foreign && !is_looking && self.config.members.is_voter(from) {
            belonging.foreigners.insert(from);
        } else {
            belonging.foreigners.remove(&from);
        }
        if self.config.members.committed().members.contains_key(&from) {
            let firm = identity.filter(|shown| shown.is_firm() && self.config.members.is_voter(from));
            belonging.shown.insert(from, firm.map(|shown| shown.id));
        }
        belonging.shunned.retain(|_, until| *until > now);
        let is_shunned = |sid| belonging.shunned.contains_key(&sid);
        if !is_foreign && !is_shunned(from) && !is_shunned(notification.vote.leader) {
            // A leader announces that its identity has become firm.
            if let (Some(known), Some(shown)) = (&mut belonging.leaders.0, identity.filter(|_| is_from_leader))
                && known.id == shown.id
                && known.firmness < shown.firmness
            {
                *known = shown;
                if is_serving {
                    belonging.confirm(identity);
                    belonging.save(out);
                }
            }
            return true;
        }
        match self.role {
            // A foreigner may only have inherited the address of a member, so the others get their chance.
            Role::Looking(_) => {
                let committed = self.config.members.committed();
                if !belonging.foreigners.is_empty()
                    && !committed.contains_quorum_where(|sid| !belonging.foreigners.contains(&sid))
                {
                    belonging.refuse(Mismatch::OtherEnsemble, out);
                }
            }
            // The answer shows the sender why it finds no leader.
            Role::Leading(_) | Role::Learning(..) if is_looking => self.call([from], out),
            Role::Leading(_) | Role::Learning(..) | Role::Settling(_) => {}
        }
        false
    }

    /// Forgets what was known about the other servers of the last role.
    pub(super) fn forget_role(&mut self) {
        if let Some(belonging) = &mut self.belonging {
            belonging.learners.clear();
            belonging.foreigners.clear();
            belonging.leaders = (None, Verdict::Unknown);
            (belonging.tree_must_show, belonging.older_since, belonging.unproven) = (None, None, None);
        }
    }

    // Leaders and observer masters.

    /// Notes what a learner says about itself. Returns `false`, and closes its connection, if it is a foreigner, whose
    /// epochs must not count.
    pub(super) fn admits_learner(&mut self, id: LearnerId, message: &LearnerMessage<Bytes>, out: &mut Effects) -> bool {
        let (LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. }) = message else {
            return true;
        };
        let (own, is_observer) = (self.identity(), matches!(message, LearnerMessage::ObserverInfo { .. }));
        let Some(introduction) = info.introduction else {
            return true;
        };
        let Some(mut belonging) = self.belonging.take() else {
            return true;
        };
        belonging.learners.retain(|id, _| self.has_learner(*id));
        belonging.learners.insert(id, introduction);
        let is_refused =
            is_foreign(introduction.identity, is_observer, own) && belonging.applies(IdentityRule::IgnoreForeigners);
        self.belonging = Some(belonging);
        if is_refused {
            let close = LeaderEffect::Close(id, "the learner belongs to another ensemble");
            out.push(Effect::Lead(close));
            self.learner_lost(id, out);
        }
        !is_refused
    }

    /// Adds to an effect of the leader or the observer master what concerns the identity.
    pub(super) fn complete_lead(&mut self, effect: &mut LeaderEffect, out: &mut Effects) {
        let Some(belonging) = &mut self.belonging else { return };
        if matches!(self.role, Role::Leading(_)) {
            belonging
                .identity
                .get_or_insert(EnsembleIdentity::tentative(belonging.fresh));
        }
        match effect {
            LeaderEffect::Send(learner, LeaderMessage::LeaderInfo { testimony, .. }) => {
                *testimony = self.testimony(*learner);
            }
            LeaderEffect::SaveAcceptedEpoch(_) if self.own.last_zxid != Zxid::ZERO => belonging.prefer_firm_id(),
            // The id is on disk before the epoch, here and on the learners. So every later leader has it.
            LeaderEffect::SaveCurrentEpoch(_) => belonging.save(out),
            LeaderEffect::Established(_) => {
                belonging.end_refusal();
                self.loss.begin_service(out);
            }
            _ => {}
        }
    }

    fn testimony(&self, id: LearnerId) -> Option<Testimony> {
        let belonging = self.belonging.as_ref()?;
        let last = belonging.learners.get(&id)?.last_zxid;
        let (history, established) = (self.recent()?, self.established());
        let leader = self.as_leader();
        // A follower of a Java leader cannot say to which ensemble its history belongs.
        let identity = self
            .identity()
            .filter(|_| leader.is_some() || belonging.leaders.0.is_some())?;
        let proposed = leader.into_iter().flat_map(Leader::outstanding);
        let found = evidence::nearest(history.after(Zxid::ZERO).chain(proposed), last);
        // Nothing lies between the end of the history with which this server began its role, and its epoch.
        let is_after_end = leader.is_some() && self.own.last_zxid <= last && Some(last.epoch()) < established;
        let without_txn = match is_after_end {
            true => Some(self.own.last_zxid),
            false => Some(history.base()).filter(|base| *base <= last),
        };
        Some(Testimony {
            identity,
            is_established: established.is_some(),
            complete_before: match (established, leader) {
                (Some(epoch), Some(_)) => Epoch(epoch.0.saturating_add(1)),
                _ => self.own.current_epoch,
            },
            nearest: found.map(|found| found.zxid).or(without_txn),
            checksum: found.map(|found| evidence::checksum(&found.txn)),
            digest: match found {
                Some(found) => digest_of(&found.txn),
                None => without_txn.and_then(|zxid| history.digest_at(zxid)),
            },
        })
    }

    /// Sends a second testimony if the first one had to leave open what the log now shows.
    pub(super) fn testify_from_log(&self, id: LearnerId, part: Option<&LogPart>, out: &mut Effects) {
        let learner = self
            .belonging
            .as_ref()
            .and_then(|belonging| belonging.learners.get(&id));
        let Some(last) = learner
            .filter(|_| self.has_learner(id))
            .map(|learner| learner.last_zxid)
        else {
            return;
        };
        let (nearest, txn) = match (part, self.loss.past.standalone_after) {
            (Some(part), _) if part.before <= last && part.entries.first().is_none_or(|next| last < next.zxid) => {
                (part.before, part.before_txn.as_deref())
            }
            // The log is purged, but this server wrote that zxid alone, so the learner's is another transaction.
            (None, Some(after)) if self.as_leader().is_some() && after < last && last <= self.own.last_zxid => {
                (after, None)
            }
            _ => return,
        };
        let Some(first) = self.testimony(id).filter(|first| first.nearest.is_none()) else {
            return;
        };
        let message = LeaderMessage::LeaderInfo {
            epoch: self.own.accepted_epoch,
            protocol_version: PROTOCOL_VERSION,
            testimony: Some(Testimony {
                nearest: Some(nearest),
                checksum: txn.map(evidence::checksum),
                digest: txn.and_then(digest_of),
                ..first
            }),
        };
        out.push(Effect::Lead(LeaderEffect::Send(id, message)));
    }

    /// Notes the last committed transaction, and makes the identity firm if the first one of all was committed.
    pub(super) fn note_commits(&mut self, out: &mut Effects) {
        let (Some(epoch), Some(history)) = (self.established(), self.recent()) else {
            return;
        };
        let zxid = history.last();
        let Some(belonging) = &mut self.belonging else { return };
        belonging.committed = Some(CommitMark { zxid, epoch });
        if self.own.last_zxid == Zxid::ZERO && zxid != Zxid::ZERO {
            self.make_firm(Firmness::Founded, out);
        }
    }

    /// Saves the last committed transaction now and then, and makes the identity firm once all voters have it.
    pub(super) fn watch_identity(&mut self, now: Millis, out: &mut Effects) {
        let (Some(_), Some(belonging)) = (self.established(), &mut self.belonging) else {
            return;
        };
        if belonging.mark_at <= now {
            belonging.mark_at = now.plus(MARK_EVERY_MS);
            belonging.save(out);
        }
        let Role::Leading(leader) = &self.role else { return };
        // Before the first transaction, a voter with an empty history could still begin another ensemble.
        if belonging.identity.is_some_and(EnsembleIdentity::is_firm) || leader.history.last().counter() == 0 {
            return;
        }
        let synced = belonging.learners.keys().filter(|id| leader.is_synced(**id));
        let holders: BTreeSet<Sid> = synced
            .filter_map(|id| leader.sid_of(*id))
            .chain([self.config.sid])
            .collect();
        if self.config.members.voters().is_subset(&holders) || !belonging.applies(IdentityRule::AwaitAllVoters) {
            self.make_firm(Firmness::Agreed, out);
        }
    }

    fn make_firm(&mut self, firmness: Firmness, out: &mut Effects) {
        let (Role::Leading(_), Some(belonging)) = (&self.role, &mut self.belonging) else {
            return;
        };
        let Some(identity) = belonging.identity.as_mut().filter(|own| own.firmness < firmness) else {
            return;
        };
        identity.firmness = firmness;
        belonging.save(out);
        let members = self.config.members.committed().members.keys().copied();
        self.call(members.filter(|sid| *sid != self.config.sid), out);
    }

    // Learners.

    /// Adds to an effect of the learner what concerns the identity.
    pub(super) fn complete_learn(&mut self, effect: &mut LearnerEffect, out: &mut Effects) {
        match effect {
            LearnerEffect::Send(
                LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. },
            ) => {
                let history = self.belonging.as_ref().and(self.repair.remains().or(self.recent()));
                info.introduction = history.map(|history| Introduction {
                    last_zxid: history.last(),
                    identity: self.identity(),
                });
            }
            // The promise counts only with a leader that has the backed history. This server then asks for the tree.
            LearnerEffect::Send(LearnerMessage::AckEpoch {
                last_zxid,
                current_epoch: Some(epoch),
            }) => {
                (*epoch, *last_zxid) = self.loss.backs.unwrap_or((*epoch, *last_zxid));
            }
            LearnerEffect::Serve(_) => {
                self.note_commits(out);
                let Some(belonging) = &mut self.belonging else { return };
                belonging.end_refusal();
                self.loss.begin_service(out);
                belonging.confirm(belonging.leaders.0);
                belonging.save(out);
            }
            _ => {}
        }
    }

    /// Examines a message from the leader before the learner acts on it. Returns whether the learner may.
    pub(super) fn admits_leader(&mut self, message: &LeaderMessage<Bytes>, now: Millis, out: &mut Effects) -> bool {
        let is_greeting = matches!(message, LeaderMessage::LeaderInfo { .. });
        if is_greeting {
            self.excuse_loss(now);
        }
        let excusable_after = is_greeting.then(|| self.excusable_after()).flatten();
        let (proof_of_clone, may_share_time) = (self.proof_of_clone(), self.may_share_standalone_time(message));
        let has_parted = matches!(message, LeaderMessage::LeaderInfo { testimony: Some(testimony), .. }
            if self.has_parted_from(testimony.identity));
        let identity = is_greeting.then(|| self.valid_identity()).flatten();
        let (Role::Learning(learner, _), Some(belonging)) = (&self.role, &mut self.belonging) else {
            return true;
        };
        match message {
            // The learner leaves an outdated leader by itself. A second testimony comes from the leader's log.
            LeaderMessage::LeaderInfo { epoch, testimony, .. }
                if (learner.is_introduced() && *epoch >= learner.oldest_epoch(*testimony))
                    || (learner.is_promised() && testimony.is_some()) =>
            {
                let own = OwnSide {
                    identity,
                    is_observer: self.config.is_observer,
                    committed: belonging.committed,
                    past: self.loss.past,
                    has_parted,
                    history: self.repair.remains().unwrap_or(learner.history()),
                };
                // A leader that sends the tree does not testify from its log again. Its earlier proof stands, or the old
                // files would be kept for nothing.
                let is_proven = learner.backlog.was_dropped()
                    && *epoch == self.own.accepted_epoch
                    && belonging.leaders == (testimony.map(|testimony| testimony.identity), Verdict::Contained);
                let verdict = match testimony.map(|testimony| own.judge(*epoch, &testimony)) {
                    // A server that has lost its data takes the whole tree of any leader.
                    Some(_) if self.is_untrusted && self.repair.remains().is_none() => Verdict::Unknown,
                    Some(Verdict::Foreign(_) | Verdict::Outdated)
                        if !belonging.applies(IdentityRule::RefuseOtherHistory) =>
                    {
                        Verdict::Unknown
                    }
                    Some(Verdict::Foreign(mismatch @ Mismatch::OtherTransaction(_))) if proof_of_clone.is_some() => {
                        belonging.tree_must_show = proof_of_clone.zip(Some(mismatch));
                        Verdict::Doubtful
                    }
                    Some(Verdict::Foreign(mismatch @ Mismatch::Lacks(_))) if may_share_time => {
                        belonging.tree_must_show = Some((Ancestry::Cloned, mismatch));
                        Verdict::Doubtful
                    }
                    Some(Verdict::Unknown | Verdict::Doubtful) if is_proven => Verdict::Contained,
                    verdict => verdict.unwrap_or(Verdict::Unknown),
                };
                belonging.leaders = (testimony.map(|testimony| testimony.identity), verdict);
                belonging.testimony = *testimony;
                belonging.unproven = testimony
                    .filter(|_| verdict != Verdict::Contained)
                    .and_then(|testimony| {
                        // A damaged member must be repaired, unless it may have the only copy of standalone writes.
                        let may_insist = !self.is_untrusted || own.past.standalone_after.is_some();
                        let is_private = may_insist && own.needs_proof(self.own.current_epoch, &testimony);
                        let lacked = belonging.lacked.filter(|zxid| !own.is_shown(*zxid, &testimony));
                        lacked.or(is_private.then_some(self.own.last_zxid.max(own.history.last())))
                    });
                let Verdict::Foreign(mismatch) = verdict else {
                    let is_introduced = learner.is_introduced();
                    let is_answer =
                        verdict != Verdict::Outdated && testimony.is_some_and(|testimony| testimony.nearest.is_some());
                    return !(is_answer && self.ask_about_mark(out)) && is_introduced;
                };
                let may_pass =
                    matches!((mismatch, excusable_after), (Mismatch::Lacks(zxid), Some(last)) if zxid > last);
                if !(may_pass && belonging.waits_once()) {
                    belonging.refuse_leader(mismatch, out);
                }
                self.shun_leader(now, out);
                false
            }
            // This one comes too late to matter: the leader has begun to send from memory.
            LeaderMessage::LeaderInfo { testimony: Some(_), .. } => learner.is_introduced(),
            LeaderMessage::Diff { .. } | LeaderMessage::Trunc { .. } | LeaderMessage::Snap { .. }
                if learner.is_promised() && belonging.leaders.1 == Verdict::Outdated =>
            {
                belonging.rival = Some(Mismatch::Lacks(self.own.last_zxid));
                self.shun_leader(now, out);
                false
            }
            // A leader that sends its log has testified from it, unless it is an earlier release.
            LeaderMessage::Diff { .. } | LeaderMessage::Trunc { .. } | LeaderMessage::Snap { .. }
                if learner.is_promised()
                    && belonging.unproven.is_some()
                    && (belonging.lacked.is_some()
                        || matches!(message, LeaderMessage::Snap { .. }) && learner.has_claimed) =>
            {
                self.admits_unproven(message, now, out)
            }
            // A damaged server can ask only an established leader for proof. The writes of a copy are on its original too.
            LeaderMessage::Snap { .. }
                if learner.is_promised()
                    && belonging.unproven.is_some()
                    && self.is_untrusted
                    && !(learner.has_probed || self.loss.past.is_copy) =>
            {
                self.shun_leader(now, out);
                false
            }
            LeaderMessage::Diff { .. } | LeaderMessage::Trunc { .. }
                if learner.is_promised() && (belonging.leaders.1 == Verdict::Doubtful || self.is_untrusted) =>
            {
                self.learn(out, Learner::ask_for_tree);
                false
            }
            LeaderMessage::Diff { .. } | LeaderMessage::Trunc { .. } | LeaderMessage::Snap { .. }
                if learner.is_promised() && belonging.leaders.0.is_none() =>
            {
                self.admits_java(message, now, out)
            }
            // The leader's log does not reach back to the remains.
            LeaderMessage::Snap { .. } if learner.is_promised() && self.repair.turn_to_mark() => {
                self.learn(out, Learner::ask_again);
                false
            }
            LeaderMessage::Diff { .. } | LeaderMessage::Trunc { .. } if learner.is_promised() => {
                belonging.follow(out);
                true
            }
            _ => true,
        }
    }

    /// Reconnects if a damaged server has a second question, and returns whether it has.
    fn ask_about_mark(&mut self, out: &mut Effects) -> bool {
        let has_question = self.repair.turn_to_mark();
        if has_question {
            self.learn(out, Learner::ask_again);
        }
        has_question
    }

    fn shun_leader(&mut self, now: Millis, out: &mut Effects) {
        if let (Role::Learning(learner, _), Some(belonging)) = (&self.role, &mut self.belonging) {
            belonging.shunned.insert(learner.leader(), now.plus(SHUN_MS));
            let has_quorum = belonging.testimony.is_some_and(|testimony| testimony.is_established);
            if self.has_run_standalone() && !has_quorum {
                self.loss.refused_winner = Some(learner.leader());
            }
        }
        self.learn(out, |learner, effects| learner.leave(OTHER_HISTORY, effects));
    }
}
