//! Checks that what was read of a subtree is a state that the subtree has had.
//!
//! Every znode is looked at twice, and all first looks come before all second ones. If none has changed in between, they
//! all had these values at once. Ephemeral znodes do not count.
//!
//! A parent whose children have come and gone needs more, because a Stat does not show whether they were ephemeral. An
//! item that hops between two queues could be missed in both. So there must also be a moment at which all such parents
//! have no other children than the known ones and ephemeral ones. Another look at all znodes then shows that they, and
//! the children of all other parents, have lasted until that moment.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::iter;

use zebu_proto::client::{Request, response};
use zebu_proto::{Stat, path};

use super::{SubtreeError, is_reserved};
use crate::{Client, ClientError, child_path};

/// How often the parents are listed in search of that moment.
const ATTEMPTS_MAX: u32 = 50;
/// How often that search starts again because the children of yet another parent have changed.
const LOOKS_MAX: u32 = 16;
const LOOKED_AT_ONCE: usize = 4096;

/// A tree that other clients may change. Each method looks at the paths in their order.
pub trait LiveTree {
    /// Returns the Stat of each znode, or `None` if it is missing or hidden.
    ///
    /// # Errors
    /// If the tree cannot be reached.
    fn stats(&self, paths: &[&str]) -> Result<Vec<Option<Stat>>, ClientError>;

    /// Like [`LiveTree::stats`], with the names of the children.
    ///
    /// # Errors
    /// If the tree cannot be reached.
    fn lists(&self, paths: &[&str]) -> Result<Vec<Option<(Vec<String>, Stat)>>, ClientError>;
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

    fn lists(&self, paths: &[&str]) -> Result<Vec<Option<(Vec<String>, Stat)>>, ClientError> {
        let requests = paths.iter().map(|path| Request::GetChildren2 {
            path: (*path).into(),
            watch: false,
        });
        let answers = self.call_all(&Vec::from_iter(requests))?.into_iter();
        answers
            .map(|answer| Ok(answer.ok().map(|body| response::children(&body)).transpose()?))
            .collect()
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

    /// Takes the second look at all znodes, and then does what [`FirstLook::settle`] does.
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
        let mut settled = BTreeSet::new();
        for _ in 0..LOOKS_MAX {
            if self.stirred.len() == settled.len() {
                return Ok(());
            }
            settled.clone_from(&self.stirred);
            self.find_moment(tree)?;
            self.look_again(tree)?;
        }
        let unsettled = self.stirred.difference(&settled).next();
        unsettled.map_or(Ok(()), |index| {
            Err(SubtreeError::Unsteady(self.znodes[*index].0.clone()))
        })
    }

    fn find_moment(&self, tree: &dyn LiveTree) -> Result<(), SubtreeError> {
        let stirred = self.stirred.iter().map(|index| self.znodes[*index].0.as_str());
        let mut parents: HashMap<&str, Children<'_>> = stirred.map(|path| (path, Children::default())).collect();
        for (child, stat) in self.znodes.iter().skip(1) {
            match parents.get_mut(path::event_parent(child)) {
                Some(children) if is_ephemeral(stat) => children.has_ephemeral = true,
                Some(children) => _ = children.lasting.insert(child.as_str()),
                None => {}
            }
        }
        let mut obstacle = None;
        for _ in 0..ATTEMPTS_MAX {
            obstacle = find_obstacle(tree, &mut parents)?;
            if obstacle.is_none() {
                break;
            }
        }
        obstacle.map_or(Ok(()), |path| Err(SubtreeError::Unsteady(path)))
    }
}

/// What is known of the children of a parent.
#[derive(Default)]
struct Children<'a> {
    /// The paths of those that were read, and are not ephemeral.
    lasting: HashSet<&'a str>,
    has_ephemeral: bool,
}

impl Children<'_> {
    /// Returns whether a child that was gone before its Stat could be read counts as ephemeral. A busy lock always has
    /// such a child, for a client that is far enough away.
    fn are_all_ephemeral(&self) -> bool {
        self.has_ephemeral && self.lasting.is_empty()
    }
}

/// Lists the parents once more. Returns a znode that leaves a doubt, and fails for one that leaves none.
fn find_obstacle(
    tree: &dyn LiveTree,
    parents: &mut HashMap<&str, Children<'_>>,
) -> Result<Option<String>, SubtreeError> {
    let paths = Vec::from_iter(parents.keys().copied());
    // Lists that are the same in two rounds were all so between the rounds.
    let rounds = tree.lists(&paths.repeat(2))?;
    let (before, after) = rounds.split_at(paths.len());
    let (mut moving, mut others) = (Vec::new(), Vec::new());
    for (parent, lists) in iter::zip(paths, iter::zip(before, after)) {
        let (Some((_, earlier)), Some((names, stat))) = lists else {
            return Err(SubtreeError::Unsteady(parent.to_owned()));
        };
        let children = names.iter().map(|name| child_path(parent, name));
        let is_known =
            |child: &String| parents[parent].lasting.contains(child.as_str()) || parent == "/" && is_reserved(child);
        others.extend(children.filter(|child| !is_known(child)));
        moving.extend((earlier.cversion != stat.cversion).then_some(parent));
    }
    let mut vanished = Vec::new();
    for (stat, child) in iter::zip(tree.stats(&Vec::from_iter(others.iter().map(String::as_str)))?, &others) {
        match stat.zip(parents.get_mut(path::event_parent(child))) {
            Some((stat, children)) if is_ephemeral(&stat) => children.has_ephemeral = true,
            Some(_) => return Err(SubtreeError::Unsteady(child.clone())),
            None => vanished.push(path::event_parent(child)),
        }
    }
    let mut doubtful = moving.into_iter().chain(vanished);
    Ok(doubtful
        .find(|parent| !parents[parent].are_all_ephemeral())
        .map(str::to_owned))
}

const fn is_ephemeral(stat: &Stat) -> bool {
    stat.ephemeral_owner != 0
}
