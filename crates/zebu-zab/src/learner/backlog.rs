//! Bounds the memory that a learner needs for catching up.
//!
//! A learner applies nothing before `UPTODATE`, so all transactions that it receives until then stay in memory. The leader
//! cannot bound them: it does not know the learner's memory, and it keeps committing while the learner catches up.

/// What a transaction costs beside its serialized bytes, for its entries in queues.
const TXN_BYTES: usize = 128;

/// The committed transactions that a learner has received and cannot apply yet.
///
/// Uncommitted proposals do not count. The leader bounds them, and may need this learner to commit them.
#[derive(Debug)]
pub(crate) struct Backlog {
    bytes: usize,
    bytes_max: usize,
    was_dropped: bool,
}

/// How a learner continues after a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Course {
    Continue,
    /// Drop the transactions, and ask for the tree instead. The backlog is empty again.
    AskForTree,
    /// End the role, and catch up anew.
    Leave,
}

impl Backlog {
    pub(crate) const fn new(bytes_max: usize) -> Self {
        Self {
            bytes: 0,
            bytes_max,
            was_dropped: false,
        }
    }

    /// Returns whether the learner has asked for the tree because the leader's log was too long.
    pub(crate) const fn was_dropped(&self) -> bool {
        self.was_dropped
    }

    /// Counts a committed transaction. `may_ask_for_tree` is false once the learner has received a tree or begun to log.
    /// The bound is then twice as high, so that a history that has just fitted leaves room for the writes that follow it.
    pub(super) const fn add(&mut self, txn_bytes: usize, may_ask_for_tree: bool) -> Course {
        self.bytes = self.bytes.saturating_add(txn_bytes + TXN_BYTES);
        if may_ask_for_tree && self.bytes > self.bytes_max {
            (self.bytes, self.was_dropped) = (0, true);
            Course::AskForTree
        } else if self.bytes > self.bytes_max.saturating_mul(2) {
            Course::Leave
        } else {
            Course::Continue
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Course::{AskForTree, Continue, Leave};
    use super::*;

    #[test]
    fn backlog_is_exchanged_for_the_tree_at_the_bound_and_given_up_at_twice_the_bound() {
        let cases: [&[(usize, bool, Course)]; 4] = [
            &[(1000 - TXN_BYTES, true, Continue), (0, true, AskForTree)],
            &[(2000 - TXN_BYTES, false, Continue), (0, false, Leave)],
            &[(800, true, Continue), (800, false, Continue), (800, false, Leave)],
            &[(5000, true, AskForTree), (1800, false, Continue)],
        ];
        for steps in cases {
            let mut backlog = Backlog::new(1000);
            for &(bytes, may_ask_for_tree, course) in steps {
                assert_eq!(backlog.add(bytes, may_ask_for_tree), course, "{steps:?}");
            }
        }
    }
}
