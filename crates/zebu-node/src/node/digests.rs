//! Checks the tree against the digests carried by transactions.

use zebu_proto::Zxid;
use zebu_tree::{Divergence, Verdict};

/// Sentinel for `Digests::from` that turns off digest checks while the tree is fuzzy.
///
/// A fuzzy tree comes from a snapshot that was taken during writes. It may include some changes newer than its last
/// zxid, so it cannot be expected to match any digest.
const FUZZY: Zxid = Zxid(i64::MAX);

/// Checks the tree against transaction digests and counts mismatches.
pub(super) struct Digests {
    /// The first zxid whose digest is checked, or [`FUZZY`] if that zxid is not known yet. Earlier digests are skipped
    /// because a tree loaded from a snapshot may not be consistent until then.
    pub(super) from: Zxid,
    /// Number of transactions that left the tree with a different digest than the leader's tree. Includes transactions
    /// replayed from the log.
    pub(super) divergences: u64,
    pub(super) last_divergence: Option<Divergence>,
    pub(super) first: FirstDigest,
}

/// What the first digest after a leader's DIFF shows about the tree that the DIFF continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FirstDigest {
    /// It was equal, or nobody has asked.
    #[default]
    Fits,
    /// No digest after this transaction has been compared yet.
    AwaitedAfter(Zxid),
    /// It has differed at this transaction.
    Differs(Zxid),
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

    /// Turns on digest checks for all further transactions. Returns `true` if the tree was still marked as fuzzy,
    /// meaning that it came from a snapshot taken during writes and may be inconsistent.
    pub(super) fn trust(&mut self) -> bool {
        core::mem::replace(&mut self.from, Zxid::ZERO) == FUZZY
    }

    /// Starts digest checks at transaction `zxid`. Does nothing if a starting point has already been set.
    pub(super) fn trust_from(&mut self, zxid: Zxid) {
        if self.from == FUZZY {
            self.from = zxid;
        }
    }

    pub(super) fn note_verdict(&mut self, zxid: Zxid, verdict: Verdict) {
        if matches!(self.first, FirstDigest::AwaitedAfter(last) if last < zxid) {
            self.first = match verdict {
                Verdict::Equal => FirstDigest::Fits,
                Verdict::Different(_) => FirstDigest::Differs(zxid),
                Verdict::Incomparable => self.first,
            };
        }
    }

    pub(super) fn diverged(&mut self, divergence: Divergence) {
        self.divergences += 1;
        self.last_divergence = Some(divergence);
    }
}
