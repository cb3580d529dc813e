//! Restores the tree from a snapshot using ordinary transactions.
//!
//! [`zebu_tree::Restoration`] determines the necessary changes, and the `Node` turns them into transactions. These are
//! logged, replicated and applied like any others. As a result, watches fire as usual, and every server ends up with
//! the same tree.

use alloc::vec::Vec;

use zebu_proto::txn::Txn;
use zebu_proto::{SessionId, Xid, Zxid};

use super::{Duty, Node, Now};
use crate::connection::Connection;
use crate::read::Replica;

/// A step in replacing the tree.
#[derive(Debug)]
pub enum RestoreStep {
    /// Refuse client writes from now on. Sessions can still be created and closed.
    Begin,
    /// Apply a batch of transactions to the tree. Each inner vector lists the changes of one transaction. See
    /// [`zebu_tree::Pending::prepare_exactly`].
    Change(Vec<Vec<Txn>>),
    /// Accept client writes again.
    End,
}

impl<C: Connection> Node<C> {
    /// Performs one step of restoring the tree from a snapshot. The step is complete once the transaction with the
    /// returned zxid has been applied.
    ///
    /// Returns `None` in the following cases, after which the restore must start over on the current leader:
    ///
    /// - This server is neither standalone nor the leader.
    /// - This server has lost leadership at some point since [`RestoreStep::Begin`].
    /// - This server's disk is nearly full.
    pub fn restore(&mut self, replica: &Replica, step: RestoreStep, now: Now) -> Option<Zxid> {
        let Duty::Deciding(deciding) = &mut self.duty else {
            return None;
        };
        let history = &mut self.common.history;
        match step {
            RestoreStep::Begin => deciding.is_restoring = true,
            _ if !deciding.is_restoring => return None,
            RestoreStep::Change(_) if self.common.refuses_writes => return None,
            RestoreStep::Change(transactions) => {
                for changes in transactions {
                    // Like a container deletion, this transaction belongs to no session.
                    let context = deciding.context(history, SessionId::NONE, Xid(0), &[], true, now);
                    let record = deciding.pending.prepare_exactly(replica.tree(), &context, changes);
                    if let Some(record) = record {
                        deciding.propose(history, record, None);
                    }
                }
            }
            RestoreStep::End => deciding.is_restoring = false,
        }
        Some(history.last_prepared)
    }

    /// Returns whether the tree is being restored from a snapshot. A leader abandons the restore if it loses
    /// leadership.
    #[must_use]
    pub const fn is_restoring(&self) -> bool {
        match &self.duty {
            Duty::Deciding(deciding) => deciding.is_restoring,
            Duty::Looking | Duty::ReadOnly | Duty::Learning(_) => false,
        }
    }
}
