//! Compares the tree with the digests that other servers computed.
//!
//! Equal digests mean equal trees. Different digests mean different trees, with one exception: Java servers up to 3.9
//! encode paths in the default character set of their JVM. If that is not UTF-8 (Java 17 and older without a locale),
//! their digests differ as soon as a path contains a non-ASCII character, although their data is correct.

use alloc::vec::Vec;

use zebu_proto::txn::{TxnDigest, TxnRecord};
use zebu_proto::{Epoch, Zxid};

use crate::node::ROOT;
use crate::{Tree, digest};

/// A difference between this tree and another server's tree after the same transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The last transaction applied before the digests were compared.
    pub zxid: Zxid,
    /// The digest recorded in the transaction.
    pub expected: u64,
    /// This tree's digest.
    pub found: u64,
}

/// The result of comparing the tree with a digest from another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No comparison is possible: the other server's digest is missing, or was computed with a different algorithm
    /// version or character set.
    Incomparable,
    /// The trees are equal.
    Equal,
    /// The trees differ.
    Different(Divergence),
}

/// The results of the digest checks made during log replay. Each check compares the tree's digest with the digest
/// logged for a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// Number of transactions after which the tree's digest differed from the logged digest.
    pub divergences: u64,
    /// The first digest mismatch.
    pub first: Option<Divergence>,
    /// Whether the tree may still be inconsistent because the log ended too early.
    ///
    /// A fuzzy snapshot can contain parts of the transactions that were applied while it was being written. The tree is
    /// consistent only after all those transactions have been replayed from the log.
    pub is_fuzzy: bool,
}

/// Whether the digests in an epoch were computed with a character set other than UTF-8. One value per epoch is enough,
/// because a single leader computes all digests in an epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charset {
    epoch: Epoch,
    is_foreign: bool,
}

impl Tree {
    /// Remembers the result of a comparison with another server's digest, for [`Tree::differs_since`]. A digest that
    /// was computed from this tree proves nothing, and neither does a comparison while the tree is fuzzy.
    pub fn note_verdict(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Incomparable => {}
            Verdict::Equal => self.differs_since = None,
            Verdict::Different(divergence) => self.differs_since = self.differs_since.or(Some(divergence.zxid)),
        }
    }

    /// Returns the transaction since which every noted comparison has shown a difference.
    #[must_use]
    pub const fn differs_since(&self) -> Option<Zxid> {
        self.differs_since
    }

    /// Compares the tree's digest with the digest in `record`. Call this right after applying `record`.
    pub fn verify(&mut self, record: &TxnRecord) -> Verdict {
        match record.digest {
            Some(digest) => self.verify_digest(record.header.zxid, digest.version, digest.tree),
            None => Verdict::Incomparable,
        }
    }

    /// Compares the tree with `expected`, a digest computed by the given `version` of the digest algorithm. `zxid` is
    /// the last applied transaction.
    pub fn verify_digest(&mut self, zxid: Zxid, version: i32, expected: u64) -> Verdict {
        if !self.settings.digest || version != TxnDigest::VERSION {
            return Verdict::Incomparable;
        }
        if expected == self.digest {
            if self.foreign_paths > 0 {
                // The digests match although there are non-ASCII paths, so the other digest was also computed with
                // UTF-8. Discard the character set cached for this epoch. It can be stale, because a standalone server
                // stays in the same epoch when it restarts with a different locale.
                self.charset = None;
            }
            return Verdict::Equal;
        }
        if self.foreign_paths > 0 && self.detect_foreign_charset(zxid.epoch(), expected) {
            return Verdict::Incomparable;
        }
        Verdict::Different(Divergence {
            zxid,
            expected,
            found: self.digest,
        })
    }

    /// Detects whether an epoch's digests were computed with a character set other than UTF-8. This takes a pass over
    /// the whole tree, so it is done only for the first mismatch in an epoch, and the result is cached.
    fn detect_foreign_charset(&mut self, epoch: Epoch, expected: u64) -> bool {
        if let Some(charset) = self.charset.filter(|charset| charset.epoch == epoch) {
            return charset.is_foreign;
        }
        let is_foreign = self.foreign_digests().contains(&expected);
        self.charset = Some(Charset { epoch, is_foreign });
        is_foreign
    }

    /// Returns whether a Java server with the same data might compute a different digest because of its character set.
    #[must_use]
    pub const fn has_foreign_paths(&self) -> bool {
        self.foreign_paths > 0
    }

    /// Returns the result of checking the tree against the logged digests during replay, as recorded by
    /// [`Tree::set_replayed`].
    #[must_use]
    pub const fn replayed(&self) -> Replayed {
        self.replayed
    }

    /// Records the result of checking the tree against the logged digests.
    pub const fn set_replayed(&mut self, replayed: Replayed) {
        self.replayed = replayed;
    }

    /// Returns the digests that Java servers would compute for this tree if their JVM used ASCII or ISO 8859-1.
    fn foreign_digests(&self) -> [u64; 2] {
        let mut digests = [self.digest; 2];
        let mut path = Vec::new();
        for slot in self.subtree(ROOT) {
            path.clear();
            self.push_path(slot, &mut path);
            let Ok(text) = core::str::from_utf8(&path) else {
                continue;
            };
            if text.is_ascii() || !digest::covers(text) {
                continue;
            }
            let body = self.nodes.body(slot);
            let data = self.nodes.value(&body);
            let own = digest::node(digest::prefix(text, data.as_bytes()), &body.stat);
            for (digest, last) in digests.iter_mut().zip(['\x7f', '\u{ff}']) {
                let bytes: Vec<u8> = text.chars().map(|char| byte_up_to(char, last)).collect();
                let foreign = digest::node(digest::prefix_of_bytes(&bytes, data.as_bytes()), &body.stat);
                *digest = digest.wrapping_sub(own).wrapping_add(foreign);
            }
        }
        digests
    }
}

/// Encodes a character in a single-byte character set whose highest character is `last`. As in Java, a character
/// outside the set becomes a question mark.
fn byte_up_to(char: char, last: char) -> u8 {
    if char > last {
        return b'?';
    }
    u8::try_from(u32::from(char)).unwrap_or(b'?')
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn, TxnHeader};
    use zebu_proto::{AclList, OpCode, SessionId, Value, WallMillis, Xid};

    use super::*;
    use crate::Settings;

    /// Builds a tree by creating a node at each of `paths`. The creates get consecutive zxids from the start of
    /// `epoch`.
    fn tree(epoch: u32, paths: &[&str]) -> Tree {
        let mut tree = Tree::new(Settings::default());
        let mut zxid = Zxid::epoch_start(Epoch(epoch));
        for path in paths {
            zxid = zxid.next();
            tree.apply(&create(zxid, path), &mut ());
        }
        tree
    }

    fn create(zxid: Zxid, path: &str) -> TxnRecord {
        TxnRecord {
            header: TxnHeader {
                session: SessionId(7),
                cxid: Xid(1),
                zxid,
                time: WallMillis(1),
                op: OpCode::Create,
            },
            txn: Txn::Create(CreateTxn {
                kind: CreateTxnKind::Create { ephemeral: false },
                path: String::from(path),
                data: Value::from(&b"x"[..]),
                acl: AclList::OPEN,
                parent_cversion: -1,
            }),
            digest: None,
        }
    }

    fn verdict(tree: &mut Tree, expected: u64) -> Verdict {
        tree.verify_digest(tree.last_zxid(), TxnDigest::VERSION, expected)
    }

    #[test]
    fn different_tree_is_distinguished_from_different_character_set() {
        let paths = ["/a", "/é", "/é/b"];
        // A Java server without a locale replaces each non-ASCII character in a path with `?` when it computes the
        // digest.
        let in_ascii = tree(1, &["/a", "/?", "/?/b"]).digest();
        let other = tree(1, &["/a", "/é", "/é/c"]).digest();
        let mut tree = tree(1, &paths);
        let own = tree.digest();
        assert_eq!(verdict(&mut tree, own), Verdict::Equal);
        let is_different = |verdict| matches!(verdict, Verdict::Different(_));
        assert!(is_different(verdict(&mut tree, other)));
        // The leader's character set is detected only once per epoch, at the first digest mismatch. Start a new epoch
        // to trigger a new detection.
        tree.set_last_zxid(Zxid::epoch_start(Epoch(2)).next());
        assert_eq!(verdict(&mut tree, in_ascii), Verdict::Incomparable);
        assert_eq!(verdict(&mut tree, other), Verdict::Incomparable);
        // The mismatches above were ignored because the leader appeared not to use UTF-8. A matching digest proves that
        // it does, so the next mismatch must be reported.
        assert_eq!(verdict(&mut tree, own), Verdict::Equal);
        assert!(is_different(verdict(&mut tree, other)));
    }

    #[test]
    fn difference_with_ascii_names_means_a_different_tree() {
        let other = tree(1, &["/a", "/c"]).digest();
        let mut tree = tree(1, &["/a", "/é", "/b"]);
        tree.apply(
            &TxnRecord {
                txn: Txn::Delete { path: "/é".into() },
                ..create(Zxid::epoch_start(Epoch(1)).next(), "")
            },
            &mut (),
        );
        assert!(!tree.has_foreign_paths());
        assert!(matches!(verdict(&mut tree, other), Verdict::Different(_)));
        let found = tree.digest();
        assert_eq!(
            tree.verify_digest(Zxid(1), 1, found),
            Verdict::Incomparable,
            "a version of its own"
        );
    }
}
