//! Finds out whose tree is wrong when digests differ. The README of this crate has the rules.
//!
//! The leader asks its learners in a ping, with a [`TreeSignal`]. The question follows its commits on the
//! same connection, so all answers are about the same transaction. It asks when a learner joins, and when one reports a
//! difference.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use zebu_proto::quorum::{TreeReport, TreeSignal};
use zebu_proto::{Epoch, Millis, Sid, Zxid};
use zebu_zab::{LearnerId, Members};

use crate::fault::{Fault, Faults};

/// Minimum time between two questions, and between two reports that nobody has asked for.
const REPEAT_MS: u64 = 250;
/// A leader that is elected again in spite of its wrong tree stays for this long, so that clients are served.
const STEP_DOWN_EVERY_MS: u64 = 30_000;
/// How long a leader that doubts its tree keeps it from learners, while the others can join and compare.
const WITHHOLD_MS: u64 = 3000;

/// What a member knows about its own tree. It outlasts changes of role.
#[derive(Debug, Default)]
pub(crate) struct OwnTree {
    /// No question and no report before this time.
    quiet_until: Millis,
    /// The number of mismatches that this learner had counted at its last report.
    reported_mismatches: u64,
    /// The number of mismatches that `first_mismatch` takes into account.
    counted_mismatches: u64,
    /// See [`TreeReport::first_mismatch`]. A later equal digest does not end it: its leader may have the same fault.
    first_mismatch: Option<Zxid>,
    /// Whether the last leader was the wrong one, so that its digests say nothing against this server.
    has_outvoted_leader: bool,
    /// Whether a leader's tree has replaced a wrong one. If the tree differs again, another copy will not help.
    was_repaired: bool,
    /// Whether this server has logged that a repair was futile.
    is_futility_noted: bool,
    stepped_down_at: Option<Millis>,
    withholds_until: Option<Millis>,
}

impl OwnTree {
    /// Returns whether a mismatch with the leader's digests speaks against this tree.
    pub(crate) const fn trusts_digests(&self) -> bool {
        !self.has_outvoted_leader
    }

    /// Forgets the `mismatches` so far, because the tree was confirmed or replaced.
    pub(crate) const fn clear(&mut self, mismatches: u64) {
        (self.counted_mismatches, self.first_mismatch) = (mismatches, None);
    }

    /// Notes whether the leader has the wrong tree, and returns what was noted before.
    pub(crate) const fn set_leader_outvoted(&mut self, is_outvoted: bool) -> bool {
        core::mem::replace(&mut self.has_outvoted_leader, is_outvoted)
    }

    /// Returns the first mismatch that still counts. `earliest` is the first one that the tree remembers.
    pub(crate) fn first_mismatch(&mut self, mismatches: u64, earliest: Option<Zxid>) -> Option<Zxid> {
        if core::mem::replace(&mut self.counted_mismatches, mismatches) != mismatches {
            self.first_mismatch = self.first_mismatch.into_iter().chain(earliest).min();
        }
        self.first_mismatch
    }

    pub(crate) const fn has_unreported(&self, mismatches: u64) -> bool {
        mismatches != self.reported_mismatches
    }

    pub(crate) const fn reported(&mut self, mismatches: u64) {
        self.reported_mismatches = mismatches;
    }

    /// Returns whether a question or a report may be sent now.
    pub(crate) fn take_turn(&mut self, now: Millis) -> bool {
        let is_due = now >= self.quiet_until;
        if is_due {
            self.quiet_until = now.plus(REPEAT_MS);
        }
        is_due
    }

    /// Returns whether this leader keeps its tree from a learner that it can do without.
    pub(crate) fn withholds(&mut self, is_doubted: bool, now: Millis) -> bool {
        self.withholds_until = is_doubted.then(|| self.withholds_until.unwrap_or(now.plus(WITHHOLD_MS)));
        self.withholds_until.is_some_and(|until| now < until)
    }

    /// Returns whether this leader hands over now. Without a decision, that happens once: with three different trees, each
    /// server would make way in turn.
    pub(crate) fn makes_way(&mut self, outcome: Outcome, now: Millis, faults: Faults) -> bool {
        let may_repeat = |at| outcome == Outcome::Outvoted && now.since(at) >= STEP_DOWN_EVERY_MS;
        let is_due = self.stepped_down_at.is_none_or(may_repeat) && !faults.has(Fault::LeadsWithWrongTree);
        if is_due {
            self.stepped_down_at = Some(now);
        }
        is_due
    }

    pub(crate) const fn repaired(&mut self) {
        self.was_repaired = true;
    }

    pub(crate) fn may_be_repaired(&self, faults: Faults) -> bool {
        !self.was_repaired || faults.has(Fault::RepairsInVain)
    }

    /// Notes that a repair has not helped, and returns whether that is news.
    pub(crate) const fn note_futility(&mut self) -> bool {
        !core::mem::replace(&mut self.is_futility_noted, true)
    }
}

/// What the answers so far say about the leader's tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Proven,
    Outvoted,
    /// No tree has a quorum, but a learner's fits the history and the leader's does not.
    Doubted,
}

/// The leadership in which trees are compared.
pub(crate) struct Jury<'a> {
    pub(crate) members: &'a Members,
    pub(crate) leader: Sid,
    pub(crate) epoch: Option<Epoch>,
    pub(crate) faults: Faults,
}

impl Jury<'_> {
    /// Returns whether a tree may count against another. One that has contradicted an earlier leader may have a fault that
    /// a damaged record has given to several servers.
    fn is_witness(&self, report: &TreeReport) -> bool {
        report
            .first_mismatch
            .is_none_or(|first| Some(first.epoch()) == self.epoch)
            || self.faults.has(Fault::CountsDoubtedTrees)
    }
}

/// A leader's last question, with its answers. They outlast the links on which they came.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    is_due: bool,
    own: Option<TreeReport>,
    answers: BTreeMap<LearnerId, (Sid, TreeReport)>,
    /// The learners that have got their verdict.
    judged: BTreeSet<LearnerId>,
    /// The learners whose tree differs from this leader's, and has no quorum.
    suspects: BTreeSet<Sid>,
}

impl Comparison {
    pub(crate) fn is_suspect(&self, sid: Sid) -> bool {
        self.suspects.contains(&sid)
    }

    pub(crate) const fn is_due(&self) -> bool {
        self.is_due
    }

    pub(crate) const fn learner_serves(&mut self) {
        self.is_due = true;
    }

    pub(crate) fn begin(&mut self, own: TreeReport) {
        *self = Self {
            own: Some(own),
            suspects: core::mem::take(&mut self.suspects),
            ..Self::default()
        };
    }

    /// Takes a learner's answer, or its report of a difference, which has no digest. Returns the outcome, if there is one, and
    /// the leader's own report.
    pub(crate) fn take(
        &mut self,
        id: LearnerId,
        sid: Sid,
        report: TreeReport,
        jury: &Jury<'_>,
    ) -> Option<(Outcome, TreeReport)> {
        let Some(own) = self
            .own
            .filter(|own| own.zxid == report.zxid && own.digest != 0 && report.digest != 0)
        else {
            self.is_due |= report.digest == 0 && report.first_mismatch.is_some();
            return None;
        };
        self.answers.insert(id, (sid, report));
        let (differs, is_in_doubt) = (report.digest != own.digest, own.first_mismatch.is_some());
        match differs && !is_in_doubt {
            true => self.suspects.insert(sid),
            false => self.suspects.remove(&sid),
        };
        if self.is_proven(own.digest, own, jury) || jury.faults.has(Fault::JudgesTreesAlone) {
            Some((Outcome::Proven, own))
        } else if self.is_proven(report.digest, own, jury) {
            Some((Outcome::Outvoted, own))
        } else {
            (is_in_doubt && differs && jury.is_witness(&report)).then_some((Outcome::Doubted, own))
        }
    }

    /// Returns the verdicts that have not been sent yet, now that a digest is `proven`.
    pub(crate) fn verdicts(&mut self, proven: u64) -> Vec<(LearnerId, TreeSignal)> {
        let is_leaders = self.own.is_some_and(|own| own.digest == proven);
        let mut verdicts = Vec::new();
        for (id, (sid, answer)) in &self.answers {
            let signal = match (is_leaders, answer.digest == proven) {
                (true, true) if answer.first_mismatch.is_some() => TreeSignal::Agreed,
                (true, false) => TreeSignal::Outvoted,
                (false, true) => TreeSignal::AgreedAgainstLeader,
                _ => continue,
            };
            if self.judged.insert(*id) {
                verdicts.push((*id, signal));
                if signal != TreeSignal::Outvoted {
                    self.suspects.remove(sid);
                }
            }
        }
        verdicts
    }

    /// Returns whether a quorum of witnesses, or every voter, has answered with `digest`.
    fn is_proven(&self, digest: u64, own: TreeReport, jury: &Jury<'_>) -> bool {
        let all = self.answers.values().copied().chain([(jury.leader, own)]);
        let agreeing: BTreeMap<Sid, TreeReport> = all.filter(|(_, report)| report.digest == digest).collect();
        let members = jury.members;
        // The learners of a leader in doubt may have got their trees from it.
        let is_independent = own.digest != digest || jury.is_witness(&own);
        let testifies = |sid| members.is_voter(sid) && agreeing.get(&sid).is_some_and(|report| jury.is_witness(report));
        is_independent && members.all_quorums(testifies)
            || members.voters().iter().all(|sid| agreeing.contains_key(sid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::three_voters;

    #[test]
    fn only_a_quorum_of_trees_that_have_contradicted_no_earlier_leader_decides() {
        let sound = |digest| TreeReport {
            zxid: Zxid(2 << 32),
            digest,
            first_mismatch: None,
        };
        let doubted = |digest| TreeReport {
            first_mismatch: Some(Zxid(1 << 32)),
            ..sound(digest)
        };
        let jury = Jury {
            members: &three_voters(),
            leader: Sid(1),
            epoch: Some(Epoch(2)),
            faults: Faults::default(),
        };
        for ([own, second, third], expected) in [
            ([sound(7), sound(8), sound(7)], Some(Outcome::Proven)),
            ([sound(7), sound(8), sound(8)], Some(Outcome::Outvoted)),
            ([sound(7), doubted(8), doubted(8)], None),
            ([doubted(7), sound(7), sound(8)], Some(Outcome::Doubted)),
            ([doubted(7); 3], Some(Outcome::Proven)),
        ] {
            let mut comparison = Comparison::default();
            comparison.begin(own);
            assert_eq!(comparison.take(LearnerId(2), Sid(2), second, &jury), None);
            assert_eq!(
                comparison.take(LearnerId(3), Sid(3), third, &jury),
                expected.map(|outcome| (outcome, own))
            );
        }
    }
}
