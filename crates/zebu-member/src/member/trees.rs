//! Compares this server's tree with those of the others, and acts on the result.

use zebu_node::{FirstDigest, Host, NodeRole, Stopped};
use zebu_proto::Zxid;
use zebu_proto::quorum::{Capability, LearnerMessage, Signal, TreeReport, TreeSignal};
use zebu_tree::{Divergence, Verdict};
use zebu_zab::{LearnerId, Peer};

use super::Member;
use crate::fault::Fault;
use crate::outside::{Event, Outside, TreeFinding};
use crate::rules::digests::{Jury, Outcome};
use crate::rules::handover::Successor;

impl<O: Outside> Member<O> {
    /// Returns whether this server has evidence against its tree.
    pub(super) fn doubts_tree(&self, out: &mut O) -> bool {
        self.own_tree.trusts_digests() && out.host().read(|replica, _| replica.tree().differs_since().is_some())
    }

    /// Forgets the digests of a leader that was outvoted. Call this when a new epoch is established.
    pub(super) fn forget_wrong_leader(&mut self, out: &mut O) {
        if self.own_tree.set_leader_outvoted(false) {
            self.clear_tree(out);
        }
    }

    /// Forgets the mismatches so far, because the tree was confirmed or replaced.
    pub(super) fn clear_tree(&mut self, out: &mut O) {
        self.own_tree.clear(self.node.divergences().0);
        *self.node.first_digest() = FirstDigest::Fits;
        note_verdict(out, Verdict::Equal);
    }

    fn own_report(&mut self, out: &mut O) -> TreeReport {
        let (mismatches, last) = self.node.divergences();
        let (digest, since) = out
            .host()
            .read(|replica, _| (replica.tree().digest(), replica.tree().differs_since()));
        let earliest = since.into_iter().chain(last.map(|last| last.zxid)).min();
        TreeReport {
            zxid: self.node.applied(),
            digest,
            first_mismatch: self.own_tree.first_mismatch(mismatches, earliest),
        }
    }

    /// Asks the learners, or reports a new difference to the leader. All commits that were sent must have been applied.
    pub(super) fn watch_trees(&mut self, out: &mut O) {
        let (mismatches, _) = self.node.divergences();
        let has_news = self.tree_answer().is_some() && self.own_tree.has_unreported(mismatches);
        if !has_news && !self.comparison.is_due() || !self.own_tree.take_turn(out.host().mono()) {
            return;
        }
        let own = self.own_report(out);
        if has_news {
            self.own_tree.reported(mismatches);
            out.send_to_leader(&LearnerMessage::Tree(TreeReport { digest: 0, ..own }));
        } else {
            self.comparison.begin(own);
            for (id, _) in self.duty.learners().filter(|(_, learner)| learner.compares_trees) {
                out.send_to_learner(*id, &Signal::Tree(TreeSignal::Question).into());
            }
        }
        out.flush_links();
    }

    // The leader.

    /// Notes that a learner begins to serve.
    pub(super) fn compare_with(&mut self, id: LearnerId) {
        if let Some(learner) = self.duty.learner_mut(id)
            && learner.info.has(Capability::ComparesTrees)
            && self.peer.as_leader().is_some()
        {
            learner.compares_trees = true;
            self.comparison.learner_serves();
        }
    }

    /// Returns whether this leader must not send its tree to a learner yet.
    pub(super) fn withholds_tree(&mut self, out: &mut O, id: LearnerId) -> bool {
        let sid = self.peer.as_leader().and_then(|leader| leader.sid_of(id));
        let Some(sid) = sid.filter(|_| !self.has(Fault::SendsDoubtedTree)) else {
            return false;
        };
        let is_doubted = self.doubts_tree(out);
        self.own_tree.withholds(is_doubted, out.host().mono()) && self.peer.could_elect(|other| other != sid)
    }

    pub(super) fn tree_reported(&mut self, out: &mut O, id: LearnerId, report: TreeReport) {
        let Some(learner) = self.duty.learner(id).filter(|learner| learner.compares_trees) else {
            return;
        };
        let jury = Jury {
            members: self.peer.members(),
            leader: self.config.sid,
            epoch: self.peer.established(),
            faults: self.faults,
        };
        let Some((outcome, own)) = self.comparison.take(id, learner.info.sid, report, &jury) else {
            return;
        };
        let finding = match outcome {
            Outcome::Proven => {
                if own.first_mismatch.is_some() || self.doubts_tree(out) {
                    self.clear_tree(out);
                }
                return self.send_verdicts(out, own.digest);
            }
            Outcome::Outvoted => {
                self.send_verdicts(out, report.digest);
                note_verdict(out, difference(own, report.digest));
                TreeFinding::LeaderOutvoted(own.zxid)
            }
            Outcome::Doubted => TreeFinding::LeaderDoubted(own.zxid),
        };
        let now = out.host().mono();
        if self.node.role() == NodeRole::Leading && self.own_tree.makes_way(outcome, now, self.faults) {
            out.note(Event::Tree(finding));
            self.begin_handover(Successor::Any, now);
        }
    }

    fn send_verdicts(&mut self, out: &mut O, proven: u64) {
        for (id, signal) in self.comparison.verdicts(proven) {
            out.send_to_learner(id, &Signal::Tree(signal).into());
        }
    }

    // Learners.

    /// Notes that the leader continues this server's history after `last`. A Java leader goes by that number alone, so only
    /// the next digest shows whether it has the same history.
    pub(super) fn await_first_digest(&mut self, last: Zxid) {
        let first = self.node.first_digest();
        if !matches!(first, FirstDigest::Differs(_)) {
            *first = FirstDigest::AwaitedAfter(last);
        }
    }

    /// Asks a Java leader for its tree, once, if the first digest after its DIFF has differed. Returns whether it does.
    pub(super) fn rejects_diff(&mut self, out: &mut O) -> bool {
        let FirstDigest::Differs(zxid) = *self.node.first_digest() else {
            return false;
        };
        let is_learner = self.peer.as_learner().is_some() && self.peer.established().is_some();
        let follows_java = is_learner && self.contact.is_some() && !self.duty.has_zebu_leader();
        let rejects = follows_java && self.own_tree.may_be_repaired(self.faults);
        if rejects {
            out.note(Event::Tree(TreeFinding::DiffersFromJava(zxid)));
            self.follow_up(out, |peer, _, effects| peer.ask_for_tree(effects));
        }
        rejects
    }

    fn tree_answer(&self) -> Option<TreeReport> {
        self.duty.leader()?.tree_answer
    }

    pub(super) fn take_tree_signal(&mut self, out: &mut O, signal: TreeSignal) -> Result<(), Stopped> {
        match (signal, self.tree_answer()) {
            _ if self.node.role() != NodeRole::Learning => {}
            (TreeSignal::Question, _) => {
                self.commit(out)?;
                let answer = self.own_report(out);
                if let Some(leader) = self.duty.leader_mut() {
                    leader.tree_answer = Some(answer);
                }
                out.send_to_leader(&LearnerMessage::Tree(answer));
            }
            (TreeSignal::Outvoted, Some(answer)) => {
                note_verdict(out, difference(answer, 0));
                if self.own_tree.may_be_repaired(self.faults) {
                    out.note(Event::Tree(TreeFinding::Outvoted(answer.zxid)));
                    self.ask_peer(out, |peer, _, effects| Peer::ask_for_tree(peer, effects))?;
                } else if self.own_tree.note_futility() {
                    out.note(Event::Tree(TreeFinding::OutvotedAgain(answer.zxid)));
                }
            }
            (_, Some(_)) => {
                self.clear_tree(out);
                self.own_tree
                    .set_leader_outvoted(signal == TreeSignal::AgreedAgainstLeader);
            }
            (_, None) => out.note(Event::UnexpectedAnswer),
        }
        Ok(())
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
