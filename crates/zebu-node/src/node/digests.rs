//! Checks the tree against the digests carried by transactions.

use zebu_proto::Zxid;
use zebu_tree::Divergence;

/// The value of `Digests::from` while the tree is fuzzy. A fuzzy tree was copied while writes were in progress, so it
/// may include some effects of transactions newer than its last zxid. No digest can be expected to match it.
const FUZZY: Zxid = Zxid(i64::MAX);

/// Checks the tree against transaction digests and counts mismatches.
pub(super) struct Digests {
    /// The zxid at which digest checks start. Before that transaction is applied, the tree may be fuzzy, so mismatches
    /// are expected. Set to [`FUZZY`] while the starting point is unknown.
    pub(super) from: Zxid,
    /// Number of transactions that left the tree with a different digest than the leader's tree. Includes transactions
    /// replayed from the log.
    pub(super) divergences: u64,
    pub(super) last_divergence: Option<Divergence>,
}

pub(super) const fn digests_from(is_fuzzy: bool) -> Zxid {
    if is_fuzzy { FUZZY } else { Zxid::ZERO }
}

impl Digests {
    /// Returns whether the tree's digest should be checked after applying transaction `zxid`. The check compares the
    /// tree's digest with the digest stored in the transaction.
    pub(super) fn counts(&self, zxid: Zxid) -> bool {
        zxid >= self.from
    }

    /// Marks the tree as consistent: from now on, its digest is checked after every transaction. Returns whether the
    /// tree was still marked as fuzzy (copied during writes, and so possibly inconsistent).
    pub(super) fn trust(&mut self) -> bool {
        core::mem::replace(&mut self.from, Zxid::ZERO) == FUZZY
    }

    /// Starts digest checks at transaction `zxid`. Does nothing if a starting point has already been set.
    pub(super) fn trust_from(&mut self, zxid: Zxid) {
        if self.from == FUZZY {
            self.from = zxid;
        }
    }

    pub(super) fn diverged(&mut self, divergence: Divergence) {
        self.divergences += 1;
        self.last_divergence = Some(divergence);
    }
}
