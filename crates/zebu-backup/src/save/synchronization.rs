//! Decides which of a leader's transactions are committed, and continue the backup.
//!
//! A new leader sends its whole log with COMMIT before a quorum has accepted it, and a later leader may drop the end.
//! So nothing passes until the leader is established, which UPTODATE or a commit in its own epoch proves.
//!
//! A Java leader's tree changes while it is sent. The leader queues each transaction before applying it, and NEWLEADER
//! after the tree. So the tree is exact once everything before UPTODATE is applied.
//!
//! Source: `LearnerHandler.run`, `Leader.tryToCommit`.

use std::collections::VecDeque;

use zebu_proto::quorum::LeaderMessage;
use zebu_proto::txn::TxnRecord;
use zebu_proto::{Epoch, Zxid};
use zebu_tree::Tree;
use zebu_zab::follows;

use super::clock::steady_ms;
use super::feed::{Batch, Ended, Event, Outlet, Position, QUEUE_BYTES_MAX};

pub(super) const OTHER_HISTORY: &str = "the server does not have the backup's last transaction";
/// Most proposals that wait for their COMMIT. A leader sends the two to an observer in pairs.
const PROPOSALS_MAX: usize = 1024;

/// The state of one connection after DIFF or SNAP.
pub(super) struct Synchronization {
    epoch: Epoch,
    stage: Stage,
    proposals: VecDeque<(Zxid, Vec<u8>)>,
    is_up_to_date: bool,
}

enum Stage {
    /// The first transaction must be the last one that the backup has, or follow a [`Position::After`].
    Comparing(Position),
    /// The tree, and the time of its state.
    Completing(Box<Tree>, i64),
    Continuing(Batch),
}

impl Synchronization {
    pub(super) const fn after_diff(epoch: Epoch, position: Position) -> Self {
        Self::new(epoch, Stage::Comparing(position))
    }

    pub(super) fn after_snap(epoch: Epoch, tree: Tree, time_ms: i64) -> Self {
        Self::new(epoch, Stage::Completing(Box::new(tree), time_ms))
    }

    const fn new(epoch: Epoch, stage: Stage) -> Self {
        Self {
            epoch,
            stage,
            proposals: VecDeque::new(),
            is_up_to_date: false,
        }
    }

    pub(super) const fn is_up_to_date(&self) -> bool {
        self.is_up_to_date
    }

    pub(super) fn handle(&mut self, message: LeaderMessage<Vec<u8>>, outlet: &mut Outlet) -> Result<(), Ended> {
        match message {
            LeaderMessage::Proposal { zxid, txn } if self.proposals.len() < PROPOSALS_MAX => {
                self.proposals.push_back((zxid, txn));
                Ok(())
            }
            LeaderMessage::Commit { zxid } | LeaderMessage::CommitAndActivate { zxid, .. } => {
                let proposal = self.proposals.pop_front().filter(|(proposed, _)| *proposed == zxid);
                let (_, txn) = proposal.ok_or_else(|| format!("{zxid} was committed, but not proposed"))?;
                self.commit(zxid, txn, outlet)
            }
            LeaderMessage::Inform { zxid, txn } | LeaderMessage::InformAndActivate { zxid, txn, .. } => {
                self.commit(zxid, txn, outlet)
            }
            LeaderMessage::UpToDate => self.finish(outlet),
            LeaderMessage::NewLeader { .. } | LeaderMessage::Ping { .. } | LeaderMessage::LeaderInfo { .. } => Ok(()),
            other => Err(format!("unexpected packet {}", other.packet_type().name()).into()),
        }
    }

    /// Passes on what is known to be committed.
    pub(super) fn flush(&mut self, outlet: &mut Outlet) -> Result<(), Ended> {
        match &mut self.stage {
            Stage::Continuing(batch) if self.is_up_to_date || batch.last.epoch() == self.epoch => {
                outlet.send_batch(batch)
            }
            Stage::Continuing(batch) if batch.bytes > QUEUE_BYTES_MAX => {
                Err(outlet.start_over("too many transactions of earlier leaders are missing"))
            }
            _ => Ok(()),
        }
    }

    fn commit(&mut self, zxid: Zxid, txn: Vec<u8>, outlet: &mut Outlet) -> Result<(), Ended> {
        match &mut self.stage {
            Stage::Comparing(position) if position.is_at(&txn) => self.stage = Stage::Continuing(Batch::after(zxid)),
            Stage::Comparing(Position::After(last)) if follows(*last, zxid) => {
                let mut batch = Batch::after(*last);
                batch.push(zxid, txn);
                self.stage = Stage::Continuing(batch);
            }
            Stage::Comparing(_) => return Err(outlet.start_over(OTHER_HISTORY)),
            // A Java leader repeats what it committed between choosing SNAP and sending the tree.
            Stage::Completing(tree, _) if zxid <= tree.last_zxid() => {}
            Stage::Continuing(batch) if zxid <= batch.last => {}
            Stage::Completing(tree, time_ms) if follows(tree.last_zxid(), zxid) => {
                let record = TxnRecord::decode(&txn)?;
                tree.apply(&record, &mut ());
                let verdict = tree.verify(&record);
                tree.note_verdict(verdict);
                *time_ms = steady_ms();
            }
            Stage::Continuing(batch) if follows(batch.last, zxid) => batch.push(zxid, txn),
            _ => return Err(outlet.start_over(format_args!("transactions before {zxid} are missing"))),
        }
        Ok(())
    }

    fn finish(&mut self, outlet: &mut Outlet) -> Result<(), Ended> {
        self.is_up_to_date = true;
        let last = match &self.stage {
            Stage::Comparing(_) => return Err(outlet.start_over(OTHER_HISTORY)),
            Stage::Continuing(_) => return Ok(()),
            // A tree that was sent before the leader was established is named after its last transaction. That can be
            // lower than the name of the same tree in the backup: the start of an epoch without writes.
            Stage::Completing(tree, _) => tree.last_zxid().max(Zxid::epoch_start(self.epoch)),
        };
        if let Stage::Completing(mut tree, time_ms) =
            std::mem::replace(&mut self.stage, Stage::Continuing(Batch::after(last)))
        {
            tree.set_last_zxid(last);
            outlet.send(Event::Tree(tree, time_ms))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use zebu_proto::txn::{Txn, TxnHeader};
    use zebu_proto::{SessionId, WallMillis, Xid};
    use zebu_tree::Settings;

    use super::*;
    use crate::save::feed::{Feed, identify};

    const OLD: i64 = 1 << 32;
    const NEW: i64 = 2 << 32;
    const UP_TO_DATE: i64 = 0;

    fn txn(zxid: i64, time_ms: i64) -> Vec<u8> {
        let txn = Txn::CreateSession { timeout_ms: 1 };
        let header = TxnHeader {
            session: SessionId(zxid),
            cxid: Xid(0),
            zxid: Zxid(zxid),
            time: WallMillis(time_ms),
            op: txn.op(),
        };
        TxnRecord {
            header,
            txn,
            digest: None,
        }
        .to_vec()
    }

    /// A backup that ends with transaction 5 of the old epoch, made at `time_ms`.
    fn diff(time_ms: i64) -> Synchronization {
        Synchronization::after_diff(Epoch(2), Position::Txn(identify(Zxid(OLD + 4), &txn(OLD + 5, time_ms))))
    }

    /// Commits these zxids. Returns those of the trees and transactions that are passed on, or `None` after an error.
    fn passed(mut sync: Synchronization, zxids: &[i64]) -> Option<Vec<i64>> {
        let (feed, mut outlet) = Feed::pair(None, Arc::default());
        for &number in zxids {
            let (zxid, txn) = (Zxid(number), txn(number, 0));
            let messages = match number {
                UP_TO_DATE => vec![LeaderMessage::UpToDate],
                _ => vec![LeaderMessage::Proposal { zxid, txn }, LeaderMessage::Commit { zxid }],
            };
            for message in messages {
                sync.handle(message, &mut outlet).ok()?;
                sync.flush(&mut outlet).ok()?;
            }
        }
        let zxids = std::iter::from_fn(|| feed.next(Duration::ZERO)).flat_map(|event| match event {
            Event::Tree(tree, _) => vec![tree.last_zxid().0],
            Event::Txns(txns, _) => txns
                .iter()
                .map(|txn| TxnRecord::decode(txn).unwrap().header.zxid.0)
                .collect(),
            _ => vec![],
        });
        Some(zxids.collect())
    }

    #[test]
    fn commits_count_only_when_the_leader_is_established() {
        assert_eq!(passed(diff(0), &[OLD + 5, OLD + 6]), Some(vec![]));
        assert_eq!(passed(diff(0), &[OLD + 5, OLD + 6, UP_TO_DATE]), Some(vec![OLD + 6]));
        assert_eq!(
            passed(diff(0), &[OLD + 5, OLD + 6, NEW + 1]),
            Some(vec![OLD + 6, NEW + 1])
        );
    }

    #[test]
    fn other_history_with_equal_zxids_and_holes_are_not_continued() {
        assert_eq!(passed(diff(1), &[OLD + 5]), None);
        assert_eq!(passed(diff(0), &[UP_TO_DATE]), None);
        assert_eq!(passed(diff(0), &[OLD + 5, OLD + 7]), None);
        assert_eq!(passed(diff(0), &[OLD + 5, NEW + 2]), None);
    }

    #[test]
    fn snapshot_without_a_last_transaction_is_continued_only_by_the_next_one() {
        let after = || Synchronization::after_diff(Epoch(2), Position::After(Zxid(OLD)));
        assert_eq!(passed(after(), &[NEW + 1, UP_TO_DATE]), Some(vec![NEW + 1]));
        assert_eq!(passed(after(), &[NEW + 2]), None);
        assert_eq!(passed(after(), &[UP_TO_DATE]), None);
    }

    #[test]
    fn tree_of_a_new_leader_is_named_after_its_epoch() {
        let snap = Synchronization::after_snap(Epoch(2), Tree::new(Settings::default()), 0);
        assert_eq!(passed(snap, &[UP_TO_DATE, NEW + 1]), Some(vec![NEW, NEW + 1]));
    }

    #[test]
    fn tree_is_passed_on_only_with_the_transactions_that_make_it_exact() {
        let snap = || {
            let mut tree = Tree::new(Settings::default());
            tree.set_last_zxid(Zxid(NEW + 5));
            Synchronization::after_snap(Epoch(2), tree, 0)
        };
        assert_eq!(passed(snap(), &[NEW + 6]), Some(vec![]));
        assert_eq!(
            passed(snap(), &[NEW + 4, NEW + 5, NEW + 6, UP_TO_DATE, NEW + 7]),
            Some(vec![NEW + 6, NEW + 7])
        );
    }
}
