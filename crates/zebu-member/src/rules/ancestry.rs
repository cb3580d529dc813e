//! Finds out whether a leader's tree descends from a learner's.
//!
//! Only what no later transaction can undo counts: a znode's `mzxid` and `pzxid` never fall, and its stored `cversion`
//! counts each child that it ever had. A learner has no memory for both trees, so it keeps a sample of its own.

use alloc::collections::{BTreeMap, BinaryHeap};
use alloc::string::String;
use alloc::{format, vec};
use core::cmp::Reverse;

use zebu_proto::{AclList, Epoch, StatPersisted, Zxid};
use zebu_tree::{CONFIG, NodeView, Tree};
use zebu_zab::Ancestry;

/// How many of the last changed znodes a sample has, and how many of the top level. Their ancestors are added.
const SAMPLED: usize = 1024;
/// Bounds the memory for those ancestors.
const PATH_BYTES_MAX: usize = 512;

#[derive(Debug)]
struct Znode {
    stat: StatPersisted,
    children: usize,
    acl: AclList,
}

/// What a learner remembers of its tree while the leader's arrives.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    /// The leader must have the transactions up to this one.
    owed: Zxid,
    /// A former member has written those after this one while standalone.
    standalone_after: Option<Zxid>,
    /// The last of them that shows in any znode.
    newest: Zxid,
    znodes: BTreeMap<String, Znode>,
}

impl Sample {
    pub(crate) fn of(tree: &Tree, owed: Zxid, standalone_after: Option<Zxid>) -> Self {
        let mut sample = Self {
            owed,
            standalone_after,
            ..Self::default()
        };
        let Some(root) = tree.node("/").filter(|_| owed > Zxid::ZERO) else {
            return sample;
        };
        sample.add(tree, "/");
        let is_owed = |(_, node): &(&str, NodeView<'_>)| node.stored_stat().czxid <= owed;
        for (name, _) in root.child_nodes().filter(is_owed).take(SAMPLED) {
            sample.add(tree, &format!("/{name}"));
        }
        let last_change = |stat: StatPersisted| {
            let changes = [stat.mzxid, stat.pzxid].into_iter().filter(|zxid| *zxid <= owed);
            changes.fold(stat.czxid, Zxid::max)
        };
        sample.newest = last_change(root.stored_stat());
        let mut latest = BinaryHeap::<Reverse<(Zxid, String)>>::new();
        let (mut path, mut levels) = (String::new(), vec![(0, root.child_nodes())]);
        while let Some((len, children)) = levels.last_mut() {
            path.truncate(*len);
            let Some((name, node)) = children.find(is_owed) else {
                levels.pop();
                continue;
            };
            path.extend(["/", name]);
            // Each server writes this znode by itself.
            if path == CONFIG {
                continue;
            }
            let changed = last_change(node.stored_stat());
            sample.newest = sample.newest.max(changed);
            let is_later = latest.len() < SAMPLED || latest.peek().is_some_and(|oldest| oldest.0.0 < changed);
            if is_later && path.len() <= PATH_BYTES_MAX {
                if latest.len() == SAMPLED {
                    latest.pop();
                }
                latest.push(Reverse((changed, path.clone())));
            }
            levels.push((path.len(), node.child_nodes()));
        }
        for Reverse((_, path)) in latest {
            sample.add(tree, &path);
        }
        sample
    }

    fn add(&mut self, tree: &Tree, mut path: &str) {
        while let Some(node) = tree.node(path).filter(|_| !self.znodes.contains_key(path)) {
            let (stat, children, acl) = (node.stored_stat(), node.children_count() as usize, node.acl().clone());
            self.znodes.insert(path.into(), Znode { stat, children, acl });
            path = parent_of(path);
        }
    }

    /// A member's tree may lack znodes, and need a repair. So only standalone histories are held to their deletions, and
    /// trees that have nothing else to show their past, as with unused locks.
    fn vouches_for_deletions(&self, path: &str, pzxid: Zxid, children: usize) -> bool {
        let is_standalones = self.owed.epoch() == Epoch(0) || self.standalone_after.is_some_and(|after| after < pzxid);
        is_standalones || (path, children) == ("/", 1)
    }

    /// Compares the sample with a tree that has all transactions up to `at`, and may show parts of later ones.
    pub(crate) fn compare(&self, leaders: &Tree, at: Zxid) -> Ancestry {
        let is_owed = |zxid: Zxid| Zxid::ZERO < zxid && zxid <= self.owed.min(at);
        let (mut newest_shared, mut is_related, mut has_all_acls) = (Zxid::ZERO, false, true);
        let mut gone = BTreeMap::<&str, (usize, Zxid)>::new();
        // Children come before their parent.
        for (
            path,
            Znode {
                stat: ours,
                children,
                acl,
            },
        ) in self.znodes.iter().rev()
        {
            let is_same = |other: StatPersisted| (other.czxid, other.ctime) == (ours.czxid, ours.ctime);
            let Some(node) = leaders.node(path).filter(|node| is_same(node.stored_stat())) else {
                if is_owed(ours.czxid) {
                    let (count, newest) = gone.entry(parent_of(path)).or_default();
                    (*count, *newest) = (*count + 1, ours.czxid.max(*newest));
                }
                continue;
            };
            let theirs = node.stored_stat();
            let has_same_data = (ours.mzxid, ours.mtime) == (theirs.mzxid, theirs.mtime);
            if is_owed(ours.mzxid) && theirs.mzxid <= ours.mzxid && !has_same_data {
                return Ancestry::Lacks(ours.mzxid);
            }
            // Java releases have failed to raise `pzxid`, and to delete ephemerals. Neither must lock a member out.
            let lasting = || {
                node.child_nodes()
                    .filter(|(_, child)| child.stat().ephemeral_owner == 0)
                    .count()
            };
            let has_fewer_deletions = || {
                let created_since = usize::try_from(i64::from(theirs.cversion) - i64::from(ours.cversion));
                let lost = gone.get(path.as_str()).map_or(0, |(count, _)| *count);
                self.vouches_for_deletions(path, ours.pzxid, *children)
                    && created_since.is_ok_and(|created| lasting() + lost > children + created)
            };
            if is_owed(ours.pzxid)
                && (theirs.pzxid < ours.pzxid && lasting() > *children
                    || (0..ours.cversion).contains(&theirs.cversion) && gone.contains_key(path.as_str())
                    || has_fewer_deletions())
            {
                return Ancestry::Lacks(ours.pzxid);
            }
            match gone.get(path.as_str()) {
                // A counter that was imported, or has overflowed, proves nothing.
                Some(&(count, newest))
                    if usize::try_from(ours.cversion)
                        .is_ok_and(|created| created + usize::from(path == "/") >= *children)
                        && deletions(&node, at).is_some_and(|deleted| deleted < count) =>
                {
                    return Ancestry::Lacks(newest);
                }
                None if (ours.pzxid, *children) == (theirs.pzxid, node.children_count() as usize) => {
                    newest_shared = newest_shared.max(ours.pzxid);
                }
                _ => {}
            }
            let shared = if has_same_data { ours.mzxid } else { ours.czxid };
            newest_shared = newest_shared.max(shared);
            // The change of an ACL leaves no zxid.
            has_all_acls &= ours.aversion < theirs.aversion || acl == node.acl();
            // Every tree has the built-in znodes.
            is_related |= ours.czxid > Zxid::ZERO;
        }
        match is_related && has_all_acls {
            true if newest_shared >= self.newest => Ancestry::Contained,
            true => Ancestry::Related,
            false => Ancestry::Unknown,
        }
    }
}

fn parent_of(path: &str) -> &str {
    &path[..path.rfind('/').unwrap_or(0).max(1)]
}

/// Returns how many children from the time up to `at` the znode can have lost, or `None` if its counter is not exact.
fn deletions(parent: &NodeView<'_>, at: Zxid) -> Option<usize> {
    let births = parent.child_nodes().map(|(_, child)| child.stored_stat().czxid);
    let present = births.filter(|czxid| Zxid::ZERO < *czxid && *czxid <= at).count();
    usize::try_from(parent.stored_stat().cversion)
        .ok()?
        .checked_sub(present)
}
