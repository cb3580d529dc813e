//! Checks that what was read of a subtree is a state that the subtree has had.
//!
//! Every znode is looked at twice, and all first looks come before all second ones. If none has changed in between, they
//! all had these values at once. Ephemeral znodes do not count.
//!
//! A parent whose children have come and gone needs more, because a Stat does not show whether they were ephemeral. An
//! item that hops between two queues could be missed in both. So the server must also count, at one moment, as many
//! znodes as were read. Another look at all of them then shows that these were the ones that it has counted.

use std::collections::{BTreeSet, HashSet};
use std::iter;

use zebu_proto::client::{Request, lasting, response};
use zebu_proto::{Stat, path};

use super::{RESERVED, SubtreeError, is_reserved};
use crate::{Client, ClientError, child_path};

/// How often the subtree is counted before the next look at all znodes.
const COUNTS_MAX: u32 = 20;
const LOOKS_MAX: u32 = 4;
const LOOKED_AT_ONCE: usize = 4096;

/// How many znodes were below a root at one moment. `/zookeeper` is left out of `/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    /// Without the ephemeral znodes.
    Lasting(usize),
    /// With them, because the server cannot leave them out.
    All(usize),
}

/// The names of a znode's children, with its Stat. `None` if the znode is missing or hidden.
pub type Listing = Option<(Vec<String>, Stat)>;

/// A tree that other clients may change. Each method looks at the paths in their order.
pub trait LiveTree {
    /// Returns the Stat of each znode, or `None` if it is missing or hidden.
    ///
    /// # Errors
    /// If the tree cannot be reached.
    fn stats(&self, paths: &[&str]) -> Result<Vec<Option<Stat>>, ClientError>;

    /// Lists the parents, and then counts below `root`. There is no count if the root is missing or hidden.
    ///
    /// # Errors
    /// If the tree cannot be reached.
    fn census(&self, parents: &[&str], root: &str) -> Result<(Vec<Listing>, Option<Count>), ClientError>;
}

impl LiveTree for Client {
    fn stats(&self, paths: &[&str]) -> Result<Vec<Option<Stat>>, ClientError> {
        let requests = paths.iter().map(|path| Request::Exists {
            path: (*path).into(),
            watch: false,
        });
        let answers = self.call_all(&Vec::from_iter(requests))?.into_iter();
        answers
            .map(|answer| Ok(answer.ok().map(|body| response::stat(&body)).transpose()?))
            .collect()
    }

    fn census(&self, parents: &[&str], root: &str) -> Result<(Vec<Listing>, Option<Count>), ClientError> {
        let lists = parents.iter().map(|path| Request::GetChildren2 {
            path: (*path).into(),
            watch: false,
        });
        let tops = Vec::from_iter(iter::once(root).chain((root == "/").then_some(RESERVED)));
        let counted = tops.iter().flat_map(|top| [(*top).to_owned(), lasting::question(top)]);
        let counts = counted.map(|path| Request::GetAllChildrenNumber { path: path.into() });
        let answers = self.call_all(&Vec::from_iter(lists.chain(counts)))?;
        let (lists, counts) = answers.split_at(parents.len());
        let lists = lists
            .iter()
            .map(|list| list.as_deref().ok().map(response::children).transpose());
        let number = |index: usize| {
            let number = response::all_children_number(counts.get(index)?.as_deref().ok()?);
            usize::try_from(number.ok()?).ok()
        };
        let below = |index| number(index)?.checked_sub(number(index + 2).map_or(0, |reserved| reserved + 1));
        let count = below(1).map(Count::Lasting).or_else(|| below(0).map(Count::All));
        Ok((lists.collect::<Result<_, _>>()?, count))
    }
}

/// The znodes of a subtree at the first look.
#[derive(Default)]
pub struct FirstLook {
    znodes: Vec<(String, Stat)>,
    /// The indexes of the znodes whose children have changed since the first look.
    stirred: BTreeSet<usize>,
}

impl FirstLook {
    /// Adds a znode. Its Stat must be no newer than the list of its children, and than what else was read of it.
    pub fn push(&mut self, path: String, stat: Stat) {
        self.znodes.push((path, stat));
    }

    pub(super) fn znodes(&self) -> &[(String, Stat)] {
        &self.znodes
    }

    /// Takes the second look at all znodes, and checks the parents whose children have changed.
    ///
    /// # Errors
    /// [`SubtreeError::Unsteady`] if the subtree may never have been as it was read.
    pub fn confirm(mut self, tree: &dyn LiveTree) -> Result<(), SubtreeError> {
        self.look_again(tree)?;
        self.settle(tree)
    }

    fn look_again(&mut self, tree: &dyn LiveTree) -> Result<(), SubtreeError> {
        for start in (0..self.znodes.len()).step_by(LOOKED_AT_ONCE) {
            let paths = self.znodes[start..]
                .iter()
                .take(LOOKED_AT_ONCE)
                .map(|(path, _)| path.as_str());
            for (index, stat) in (start..).zip(tree.stats(&Vec::from_iter(paths))?) {
                self.compare(index, stat.as_ref())?;
            }
        }
        Ok(())
    }

    /// Takes note of the second look at a znode.
    pub(super) fn compare(&mut self, index: usize, now: Option<&Stat>) -> Result<(), SubtreeError> {
        let (path, first) = &self.znodes[index];
        let content = |stat: &Stat| (stat.czxid, stat.mzxid, stat.version, stat.aversion);
        match now.filter(|now| content(now) == content(first)) {
            _ if is_ephemeral(first) => {}
            None => return Err(SubtreeError::Unsteady(path.clone())),
            Some(now) if (now.pzxid, now.cversion) != (first.pzxid, first.cversion) => _ = self.stirred.insert(index),
            Some(_) => {}
        }
        Ok(())
    }

    /// Checks the parents whose children have changed. Every znode must have had its second look.
    pub(super) fn settle(&mut self, tree: &dyn LiveTree) -> Result<(), SubtreeError> {
        let Some(&suspect) = self.stirred.first() else {
            return Ok(());
        };
        for _ in 0..LOOKS_MAX {
            let resting = self.resting_ephemerals();
            let count = self.find_moment(tree, resting)?;
            self.look_again(tree)?;
            match count {
                Some(Count::Lasting(_)) => return Ok(()),
                Some(Count::All(_)) if self.resting_ephemerals() == resting => return Ok(()),
                _ => {}
            }
        }
        Err(SubtreeError::Unsteady(self.znodes[suspect].0.clone()))
    }

    fn stirred_paths(&self) -> impl Iterator<Item = &str> {
        self.stirred.iter().map(|index| self.znodes[*index].0.as_str())
    }

    /// Counts the ephemeral znodes whose parents have had the same children from the first look to the latest.
    fn resting_ephemerals(&self) -> usize {
        let stirred = HashSet::<&str>::from_iter(self.stirred_paths());
        let ephemerals = self.znodes.iter().filter(|(_, stat)| is_ephemeral(stat));
        ephemerals
            .filter(|(path, _)| !stirred.contains(path::event_parent(path)))
            .count()
    }

    /// Returns a count that leaves no room for an unknown znode, unless that is ephemeral.
    fn find_moment(&self, tree: &dyn LiveTree, resting: usize) -> Result<Option<Count>, SubtreeError> {
        let (root, parents) = (self.znodes[0].0.as_str(), Vec::from_iter(self.stirred_paths()));
        let lasting = self.znodes[1..].iter().filter(|(_, stat)| !is_ephemeral(stat));
        let known = HashSet::<&str>::from_iter(lasting.map(|(path, _)| path.as_str()));
        for _ in 0..COUNTS_MAX {
            let (lists, count) = tree.census(&parents, root)?;
            if count == Some(Count::Lasting(known.len())) {
                return Ok(count);
            }
            let mut others = Vec::new();
            for (parent, list) in iter::zip(&parents, lists) {
                let (names, stat) = list.ok_or_else(|| SubtreeError::Unsteady((*parent).to_owned()))?;
                let children = names.iter().map(|name| child_path(parent, name));
                let is_known = |child: &String| known.contains(child.as_str()) || root == "/" && is_reserved(child);
                others.extend(
                    children
                        .filter(|child| !is_known(child))
                        .map(|child| (child, stat.pzxid)),
                );
            }
            let stats = tree.stats(&Vec::from_iter(others.iter().map(|(path, _)| path.as_str())))?;
            let mut ephemerals = resting;
            for ((child, listed), stat) in iter::zip(others, stats) {
                match stat {
                    // It is the znode that was listed before the count, and so it was counted.
                    Some(stat) if is_ephemeral(&stat) => ephemerals += usize::from(stat.czxid <= listed),
                    Some(_) => return Err(SubtreeError::Unsteady(child)),
                    None => {}
                }
            }
            if count == Some(Count::All(known.len() + ephemerals)) {
                return Ok(count);
            }
        }
        Ok(None)
    }
}

const fn is_ephemeral(stat: &Stat) -> bool {
    stat.ephemeral_owner != 0
}
