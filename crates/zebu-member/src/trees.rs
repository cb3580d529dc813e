//! Finds out whose tree is wrong when digests differ. The README of this crate has the rules.
//!
//! The leader asks its learners in a ping, with a [`TreeSignal`]. The question follows its commits on the
//! same connection, so all answers are about the same transaction. It asks when a learner joins, and when one reports a
//! difference.

use alloc::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zebu_node::{Host, NodeRole, Stopped};
use zebu_proto::quorum::{Capability, LearnerMessage, Signal, TreeReport, TreeSignal};
use zebu_proto::{Millis, Sid, Zxid};
use zebu_tree::{Divergence, Verdict};
use zebu_zab::{LearnerId, Peer};

use crate::fault::Fault;
use crate::handover::Successor;
use crate::member::Member;
use crate::outside::{Event, Outside, TreeFinding};

/// Minimum time between two questions, and between two reports that nobody has asked for.
const REPEAT_MS: u64 = 250;
/// A leader that is elected again in spite of its wrong tree stays for this long, so that clients are served.
const STEP_DOWN_EVERY_MS: u64 = 30_000;
/// How long a leader that doubts its tree keeps it from learners, while the others can join and compare.
const WITHHOLD_MS: u64 = 3000;

/// One question, with its answers.
#[derive(Debug)]
struct Comparison {
    own: TreeReport,
    answers: BTreeMap<LearnerId, TreeReport>,
    /// The learners that have got their verdict.
    judged: BTreeSet<LearnerId>,
}

/// What ends with the role.
#[derive(Debug, Default)]
struct InRole {
    /// The learners that take part, with their ids, and whether they serve already.
    learners: BTreeMap<LearnerId, (Sid, bool)>,
    comparison: Option<Comparison>,
    is_comparison_due: bool,
    /// The learners whose tree differs from this leader's, and has no quorum.
    suspects: BTreeSet<Sid>,
    /// This learner's last answer. A leader that has never asked would not understand a report.
    answer: Option<TreeReport>,
}

/// What a member knows about its tree and those of the others.
#[derive(Debug, Default)]
pub(crate) struct Trees {
    role: InRole,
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
    pub(crate) was_repaired: bool,
    /// Whether this server has logged that a repair was futile.
    is_futility_noted: bool,
    stepped_down_at: Option<Millis>,
    withholds_until: Option<Millis>,
}

impl Trees {
    pub(crate) fn end_role(&mut self) {
        self.role = InRole::default();
    }

    pub(crate) fn is_suspect(&self, sid: Sid) -> bool {
        self.role.suspects.contains(&sid)
    }
}

impl<O: Outside> Member<O> {
    /// Returns whether this server has evidence against its tree.
    pub(crate) fn doubts_tree(&self, out: &mut O) -> bool {
        let differs = out.host().read(|replica, _| replica.tree().differs_since().is_some());
        differs && !self.trees.has_outvoted_leader
    }

    /// Forgets the digests of a leader that was outvoted. Call this when a new epoch is established.
    pub(crate) fn forget_wrong_leader(&mut self, out: &mut O) {
        if core::mem::take(&mut self.trees.has_outvoted_leader) {
            self.clear_tree(out);
        }
    }

    /// Forgets the mismatches so far, because the tree was confirmed or replaced.
    pub(crate) fn clear_tree(&mut self, out: &mut O) {
        (self.trees.counted_mismatches, self.trees.first_mismatch) = (self.node.divergences().0, None);
        note_verdict(out, Verdict::Equal);
    }

    fn own_report(&mut self, out: &mut O) -> TreeReport {
        let (mismatches, last) = self.node.divergences();
        if core::mem::replace(&mut self.trees.counted_mismatches, mismatches) != mismatches {
            let since = out.host().read(|replica, _| replica.tree().differs_since());
            let first = [self.trees.first_mismatch, since, last.map(|last| last.zxid)];
            self.trees.first_mismatch = first.into_iter().flatten().min();
        }
        TreeReport {
            zxid: self.node.applied(),
            digest: out.host().read(|replica, _| replica.tree().digest()),
            first_mismatch: self.trees.first_mismatch,
        }
    }

    /// Asks the learners, or tells the leader of a new difference. All commits that were sent must have been applied.
    pub(crate) fn watch_trees(&mut self, out: &mut O) {
        let (mismatches, _) = self.node.divergences();
        let has_news = self.trees.role.answer.is_some() && mismatches != self.trees.reported_mismatches;
        if !has_news && !self.trees.role.is_comparison_due {
            return;
        }
        let now = out.host().mono();
        if now < self.trees.quiet_until {
            return;
        }
        self.trees.quiet_until = now.plus(REPEAT_MS);
        let own = self.own_report(out);
        if has_news {
            self.trees.reported_mismatches = mismatches;
            out.send_to_leader(&LearnerMessage::Tree(TreeReport { digest: 0, ..own }));
        } else {
            let role = &mut self.trees.role;
            role.is_comparison_due = false;
            role.learners.retain(|id, _| self.peer.has_learner(*id));
            for (id, _) in role.learners.iter().filter(|(_, (_, serves))| *serves) {
                out.send_to_learner(*id, &Signal::Tree(TreeSignal::Question).into());
            }
            let (answers, judged) = (BTreeMap::new(), BTreeSet::new());
            role.comparison = Some(Comparison { own, answers, judged });
        }
        out.flush_links();
    }

    // The leader.

    /// Notes a learner's offer to compare trees.
    pub(crate) fn note_offer_to_compare(&mut self, id: LearnerId, message: &LearnerMessage<Bytes>) {
        if let LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. } = message
            && info.has(Capability::ComparesTrees)
            && self.contact.is_some()
            && self.peer.as_leader().is_some()
        {
            let learners = &mut self.trees.role.learners;
            learners.retain(|id, _| self.peer.has_learner(*id));
            learners.insert(id, (info.sid, false));
        }
    }

    /// Notes that a learner begins to serve.
    pub(crate) fn compare_with(&mut self, id: LearnerId) {
        if let Some((_, serves)) = self.trees.role.learners.get_mut(&id) {
            (*serves, self.trees.role.is_comparison_due) = (true, true);
        }
    }

    /// Returns whether this leader must not send its tree to a learner yet.
    pub(crate) fn withholds_tree(&mut self, out: &mut O, id: LearnerId) -> bool {
        let sid = self.peer.as_leader().and_then(|leader| leader.sid_of(id));
        let Some(sid) = sid.filter(|_| !self.has(Fault::SendsDoubtedTree)) else {
            return false;
        };
        if !self.doubts_tree(out) {
            self.trees.withholds_until = None;
            return false;
        }
        let now = out.host().mono();
        let until = *self.trees.withholds_until.get_or_insert(now.plus(WITHHOLD_MS));
        now < until && self.peer.could_elect(|other| other != sid)
    }

    /// Handles a learner's answer, or its report of a difference, which has no digest.
    pub(crate) fn tree_reported(&mut self, out: &mut O, id: LearnerId, report: TreeReport) {
        let role = &mut self.trees.role;
        let Some((sid, true)) = role.learners.get(&id).copied() else {
            return;
        };
        let comparison = role.comparison.as_mut();
        let is_answer = |own: TreeReport| own.zxid == report.zxid && own.digest != 0 && report.digest != 0;
        let Some(comparison) = comparison.filter(|comparison| is_answer(comparison.own)) else {
            role.is_comparison_due |= report.digest == 0 && report.first_mismatch.is_some();
            return;
        };
        comparison.answers.insert(id, report);
        let own = comparison.own;
        let is_in_doubt = own.first_mismatch.is_some();
        match report.digest != own.digest && !is_in_doubt {
            true => role.suspects.insert(sid),
            false => role.suspects.remove(&sid),
        };
        if self.is_proven(own.digest) || self.has(Fault::JudgesTreesAlone) {
            if is_in_doubt || self.doubts_tree(out) {
                self.clear_tree(out);
            }
            self.send_verdicts(out, |answer| match answer.digest == own.digest {
                true => answer.first_mismatch.map(|_| TreeSignal::Agreed),
                false => Some(TreeSignal::Outvoted),
            });
        } else if self.is_proven(report.digest) {
            self.send_verdicts(out, |answer| {
                (answer.digest == report.digest).then_some(TreeSignal::AgreedAgainstLeader)
            });
            note_verdict(out, difference(own, report.digest));
            self.make_way(out, TreeFinding::LeaderOutvoted(own.zxid), STEP_DOWN_EVERY_MS);
        } else if is_in_doubt && report.digest != own.digest && self.is_witness(&report) {
            // Nothing is decided, so this happens once: with three different trees, each would make way in turn.
            self.make_way(out, TreeFinding::LeaderDoubted(own.zxid), u64::MAX);
        }
    }

    /// Returns whether a tree may count against another. One that has contradicted an earlier leader may have a fault that
    /// a damaged record has given to several servers.
    fn is_witness(&self, report: &TreeReport) -> bool {
        let is_of_this_leader = |first: Zxid| Some(first.epoch()) == self.peer.established();
        report.first_mismatch.is_none_or(is_of_this_leader) || self.has(Fault::CountsDoubtedTrees)
    }

    /// Returns whether a quorum of witnesses, or every voter, has answered the last question with `digest`.
    fn is_proven(&self, digest: u64) -> bool {
        let role = &self.trees.role;
        let Some(Comparison { own, answers, .. }) = &role.comparison else {
            return false;
        };
        let learners = answers
            .iter()
            .filter_map(|(id, answer)| Some((role.learners.get(id)?.0, answer)));
        let agreeing = learners
            .chain([(self.config.sid, own)])
            .filter(|(_, report)| report.digest == digest);
        let agreeing: BTreeMap<Sid, &TreeReport> = agreeing.collect();
        let members = self.peer.members();
        // The learners of a leader in doubt may have got their trees from it.
        let is_independent = own.digest != digest || self.is_witness(own);
        let testifies = |sid| members.is_voter(sid) && agreeing.get(&sid).is_some_and(|report| self.is_witness(report));
        is_independent && members.all_quorums(testifies)
            || members.voters().iter().all(|sid| agreeing.contains_key(sid))
    }

    fn send_verdicts(&mut self, out: &mut O, verdict: impl Fn(&TreeReport) -> Option<TreeSignal>) {
        let role = &mut self.trees.role;
        let Some(comparison) = &mut role.comparison else { return };
        for (id, answer) in &comparison.answers {
            let Some(signal) = verdict(answer).filter(|_| comparison.judged.insert(*id)) else {
                continue;
            };
            out.send_to_learner(*id, &Signal::Tree(signal).into());
            if let Some((sid, _)) = role.learners.get(id).filter(|_| signal != TreeSignal::Outvoted) {
                role.suspects.remove(sid);
            }
        }
    }

    /// Hands the leadership over, unless this server has done so for its tree within `every_ms`.
    fn make_way(&mut self, out: &mut O, finding: TreeFinding, every_ms: u64) {
        let now = out.host().mono();
        let is_due = self.trees.stepped_down_at.is_none_or(|at| now.since(at) >= every_ms);
        if is_due && self.node.role() == NodeRole::Leading && !self.has(Fault::LeadsWithWrongTree) {
            self.trees.stepped_down_at = Some(now);
            out.note(Event::Tree(finding));
            self.begin_handover(Successor::Any, now);
        }
    }

    // Learners.

    /// Handles a ping of the leader if it is about trees, and returns whether it is.
    pub(crate) fn take_tree_ping(&mut self, out: &mut O, zxid: Zxid) -> Result<bool, Stopped> {
        let Some(Signal::Tree(signal)) = Signal::decode(zxid) else {
            return Ok(false);
        };
        match (signal, self.trees.role.answer) {
            _ if self.node.role() != NodeRole::Learning => {}
            (TreeSignal::Question, _) => {
                self.commit(out)?;
                let answer = self.own_report(out);
                self.trees.role.answer = Some(answer);
                out.send_to_leader(&LearnerMessage::Tree(answer));
            }
            (TreeSignal::Outvoted, Some(answer)) => {
                note_verdict(out, difference(answer, 0));
                if !self.trees.was_repaired || self.has(Fault::RepairsInVain) {
                    out.note(Event::Tree(TreeFinding::Outvoted(answer.zxid)));
                    self.ask_peer(out, |peer, _, effects| Peer::ask_for_tree(peer, effects))?;
                } else if !core::mem::replace(&mut self.trees.is_futility_noted, true) {
                    out.note(Event::Tree(TreeFinding::OutvotedAgain(answer.zxid)));
                }
            }
            (_, Some(_)) => {
                self.clear_tree(out);
                self.trees.has_outvoted_leader = signal == TreeSignal::AgreedAgainstLeader;
            }
            (_, None) => out.note(Event::UnexpectedAnswer),
        }
        Ok(true)
    }
}

const fn difference(own: TreeReport, expected: u64) -> Verdict {
    Verdict::Different(Divergence {
        zxid: own.zxid,
        expected,
        found: own.digest,
    })
}

fn note_verdict(out: &mut impl Outside, verdict: Verdict) {
    out.host()
        .change(|replica, _, _| replica.tree_mut().note_verdict(verdict));
}
