//! Checks the tree against the digests carried by transactions.

use zebu_proto::Zxid;
use zebu_tree::Divergence;

/// Value of `Digests::from` while the tree is fuzzy: it was copied during writes and may contain parts of later
/// transactions, so it cannot be compared with any digest.
const FUZZY: Zxid = Zxid(i64::MAX);

/// Checks the tree against transaction digests and counts mismatches.
pub(super) struct Digests {
    /// The first transaction whose digest is checked. Until it is applied, the tree may contain some effects of later
    /// transactions. [`FUZZY`] if that transaction is not known yet.
    pub(super) from: Zxid,
    /// Number of transactions, including those replayed from the log, after which the tree's digest differed from the
    /// leader's.
    pub(super) divergences: u64,
    pub(super) last_divergence: Option<Divergence>,
}

pub(super) const fn digests_from(is_fuzzy: bool) -> Zxid {
    if is_fuzzy { FUZZY } else { Zxid::ZERO }
}

impl Digests {
    /// Returns whether the tree's digest after applying transaction `zxid` must match the digest carried by that
    /// transaction.
    pub(super) fn counts(&self, zxid: Zxid) -> bool {
        zxid >= self.from
    }

    /// Marks the tree as consistent, so that its digest must match after every transaction from now on. Returns whether
    /// the tree was fuzzy before.
    pub(super) fn trust(&mut self) -> bool {
        core::mem::replace(&mut self.from, Zxid::ZERO) == FUZZY
    }

    /// If the tree is fuzzy, schedules digest checks to start with transaction `zxid`.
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
