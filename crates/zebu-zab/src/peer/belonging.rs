//! The identity of the ensemble: how a server gets it, keeps it on disk, and passes it on.
//!
//! The README of this crate has the rules.

use alloc::collections::{BTreeMap, BTreeSet};

use zebu_proto::quorum::{CommitMark, EnsembleId, EnsembleIdentity, Firmness, IdentityRecord, Introduction, Testimony};

use super::*;
use crate::admission::Evidence;
use crate::evidence::{Mismatch, Verdict};
use crate::past::{Directory, Files};

/// How often the last committed transaction is saved while the ensemble writes.
const MARK_EVERY_MS: u64 = 5000;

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
    pub(super) learners: BTreeMap<LearnerId, Introduction>,
    /// What the leader of the current role has said about itself.
    pub(super) evidence: Evidence,
    without: Option<IdentityRule>,
}

impl Belonging {
    pub(super) fn applies(&self, rule: IdentityRule) -> bool {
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
        own.id = firm.map(|it| it.id).min_by_key(|id| *id != own.id).unwrap_or(own.id);
    }

    pub(super) const fn committed(&self) -> Option<CommitMark> {
        self.committed
    }

    /// Prepares for taking the leader's history.
    pub(super) fn follow(&mut self, out: &mut Effects) {
        let (leaders, verdict) = (self.evidence.identity(), self.evidence.verdict);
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
    /// Tells this server what its files have been through, and lets it use identities. Without this call, it behaves like a
    /// Java server. `fresh` is a random id.
    #[must_use]
    pub fn with_directory(mut self, directory: Directory, fresh: EnsembleId) -> Self {
        directory.assert_invariants();
        let past = &mut self.loss.past;
        (past.is_copy, past.standalone_after) = (directory.is_copy, directory.standalone_after);
        self.is_untrusted |= !matches!(directory.files, Files::Whole { .. });
        match directory.files {
            Files::Whole {
                has_commit,
                has_accepted_loss,
                lacked,
            } => {
                (past.has_commit, past.has_accepted_loss) = (has_commit, has_accepted_loss);
                self.dispute.recall(lacked);
            }
            Files::Unfilled { has_vote, has_commit } => {
                (past.may_vote_without_data, past.has_commit) = (has_vote, has_commit);
            }
            Files::Damaged(remains) => self.repair.remains = Some(remains),
            Files::SetAside { has_vote } => {
                past.may_vote_without_data = has_vote;
                self.repair.remains = Some(Remains {
                    history: RecentHistory::new(Zxid::ZERO, 0),
                    epoch: Epoch(0),
                    is_live_copy: false,
                    has_lost_promise: false,
                    has_unreadable_commit: false,
                });
            }
        }
        let saved = directory.identity;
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
            evidence: Evidence::default(),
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
        let is_empty = self.recent().is_none() || self.is_empty();
        match (is_empty || self.is_untrusted) && self.repair.remains().is_none() {
            true => Some(EnsembleIdentity::tentative(identity.id)),
            false => Some(identity),
        }
    }

    /// Like [`Peer::identity`], with the id that this server would lead under if it has none.
    pub(super) fn identity_or_fresh(&self) -> Option<EnsembleIdentity> {
        let fresh = EnsembleIdentity::tentative(self.belonging.as_ref()?.fresh);
        Some(self.identity().unwrap_or(fresh))
    }

    /// The remaining voters can agree on another id without a server that was removed, so its agreed id proves nothing.
    pub(super) fn valid_identity(&self) -> Option<EnsembleIdentity> {
        let identity = self.belonging.as_ref()?.identity?;
        let is_member = || self.config.members.committed().members.contains_key(&self.config.sid);
        match identity.firmness {
            Firmness::Agreed if !is_member() => Some(EnsembleIdentity::tentative(identity.id)),
            Firmness::Tentative | Firmness::Agreed | Firmness::Founded => Some(identity),
        }
    }

    /// Returns the id in this server's files, even if it has no transaction.
    pub(super) fn saved_id(&self) -> Option<EnsembleId> {
        Some(self.belonging.as_ref()?.saved?.identity.id)
    }

    /// Returns whether this server knows that some transaction of its history is committed.
    pub(super) fn has_commit(&self) -> bool {
        let mark = self.belonging.as_ref().and_then(|belonging| belonging.committed);
        self.loss.past.has_commit || mark.is_some_and(|mark| mark.zxid.counter() != 0)
    }

    /// Returns whether the lists in an admitted notification may be used. A server without a leader and with another
    /// id, however tentative, may have its list from before this ensemble was founded.
    #[must_use]
    pub fn trusts_lists(&self, sender: PeerState, identity: Option<EnsembleIdentity>) -> bool {
        let founded = self.identity().filter(|own| own.firmness == Firmness::Founded);
        sender != PeerState::Looking || founded.zip(identity).is_none_or(|(own, other)| own.id == other.id)
    }

    /// What to save when the server stops.
    #[must_use]
    pub fn identity_record(&self) -> Option<IdentityRecord> {
        self.belonging.as_ref()?.record()
    }

    /// Rule 9: returns whether the files that the leader's history replaces may be the only copy of committed transactions.
    #[must_use]
    pub fn must_keep_files(&self) -> bool {
        self.belonging.as_ref().is_some_and(|belonging| {
            let has_data = self.own.last_zxid != Zxid::ZERO;
            has_data && belonging.evidence.verdict != Verdict::Contained && belonging.applies(IdentityRule::KeepUnknown)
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

    /// Notes the identity in a notification of this server's leader, which announces when it has become firm.
    pub(super) fn note_firmness(&mut self, shown: EnsembleIdentity, out: &mut Effects) {
        let is_serving = self.established().is_some();
        if let Some(belonging) = &mut self.belonging
            && let Some(Testimony { identity: known, .. }) = &mut belonging.evidence.testimony
            && known.id == shown.id
            && known.firmness < shown.firmness
        {
            *known = shown;
            if is_serving {
                belonging.confirm(Some(shown));
                belonging.save(out);
            }
        }
    }

    /// Forgets what was known about the other servers of the last role.
    pub(super) fn forget_role(&mut self) {
        self.dispute.begin_role();
        if let Some(belonging) = &mut self.belonging {
            belonging.learners.clear();
            belonging.evidence = Evidence::default();
        }
    }

    /// Adds to an effect of the leader or the observer master what concerns the identity.
    pub(super) fn complete_lead(&mut self, effect: &mut LeaderEffect, out: &mut Effects) {
        let Some(belonging) = &mut self.belonging else { return };
        if matches!(self.role, Role::Leading(_)) {
            let fresh = EnsembleIdentity::tentative(belonging.fresh);
            belonging.identity.get_or_insert(fresh);
        }
        match effect {
            LeaderEffect::Send(learner, LeaderMessage::LeaderInfo { testimony, .. }) => {
                *testimony = self.testimony(*learner);
            }
            LeaderEffect::SaveAcceptedEpoch(_) if self.own.last_zxid != Zxid::ZERO => belonging.prefer_firm_id(),
            // The id is on disk before the epoch, here and on the learners. So every later leader has it.
            LeaderEffect::SaveCurrentEpoch(_) => belonging.save(out),
            LeaderEffect::Established(_) => self.begin_service(out),
            _ => {}
        }
    }

    /// Forgets the past and all disagreements, because this server is about to serve.
    pub(super) fn begin_service(&mut self, out: &mut Effects) {
        self.note_commits(out);
        let Some(belonging) = &mut self.belonging else { return };
        self.dispute = Dispute::default();
        self.loss.begin_service(out);
        if matches!(self.role, Role::Learning(..)) {
            belonging.confirm(belonging.evidence.identity());
            belonging.save(out);
        }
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
}
