//! Finds the largest subtrees incrementally. The tree may change between steps.
//!
//! A parent's slot number is always lower than its children's. So a single pass from the last slot to the first
//! computes the size of every subtree: by the time a node is reached, all its children have been counted. Changes made
//! during the survey may be only partly reflected.

use alloc::collections::BinaryHeap;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::Tree;
use crate::node::{GROUP, ROOT, Slot};

/// Measures the size of every subtree. Uses 13 bytes of memory per node, which is small compared to the node itself.
pub struct Survey {
    /// Total bytes of data in each subtree, indexed by the slot of the subtree's top node.
    bytes: Vec<u64>,
    /// Number of nodes in each subtree.
    nodes: Vec<u32>,
    /// For each subtree, whether a single child contains more than half of its data. [`Survey::largest`] skips these
    /// subtrees.
    is_passage: Vec<bool>,
    /// How much of the tree the current pass has yet to scan, in groups of up to 1024 nodes.
    groups_left: usize,
    pass: Pass,
}

/// Which pass over the slots the survey is in.
#[derive(Clone, Copy)]
enum Pass {
    Sizes,
    Passages,
    Done,
}

/// A subtree and its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subtree {
    slot: Slot,
    /// Number of nodes, including the top node.
    pub nodes: u32,
    /// Total length of the nodes' data, in bytes.
    pub bytes: u64,
}

impl Survey {
    /// Starts measuring the subtrees of `tree`. All later calls must pass the same tree.
    #[must_use]
    pub fn new(tree: &Tree) -> Self {
        let groups = tree.nodes.groups();
        Self {
            bytes: alloc::vec![0; groups * GROUP],
            nodes: alloc::vec![0; groups * GROUP],
            is_passage: alloc::vec![false; groups * GROUP],
            groups_left: groups,
            pass: Pass::Sizes,
        }
    }

    /// Examines the next thousand slots, which takes about 100 µs. Returns whether the survey is complete. Callers can
    /// release the tree lock between calls.
    pub fn advance(&mut self, tree: &Tree) -> bool {
        if self.groups_left == 0 {
            self.groups_left = self.bytes.len() / GROUP;
            self.pass = match self.pass {
                Pass::Sizes => Pass::Passages,
                Pass::Passages | Pass::Done => Pass::Done,
            };
        }
        if matches!(self.pass, Pass::Done) {
            return true;
        }
        self.groups_left -= 1;
        let group: Vec<(Slot, Slot)> = tree.nodes.parents(self.groups_left..self.groups_left + 1).collect();
        for (slot, parent) in group.into_iter().rev() {
            let (at, above) = (slot as usize, parent as usize);
            match self.pass {
                Pass::Sizes => {
                    self.bytes[at] += tree.nodes.data(slot).len() as u64;
                    self.nodes[at] += 1;
                    if slot != ROOT {
                        self.bytes[above] += self.bytes[at];
                        self.nodes[above] += self.nodes[at];
                    }
                }
                Pass::Passages => self.is_passage[above] |= slot != ROOT && self.bytes[at] > self.bytes[above] / 2,
                Pass::Done => {}
            }
        }
        false
    }

    /// Returns up to `count` subtrees with the most data, largest first. Skips a subtree if a single child contains
    /// more than half of its data, because that child shows more precisely where the data is.
    #[must_use]
    pub fn largest(&self, count: usize) -> Vec<Subtree> {
        let mut largest = BinaryHeap::with_capacity(count + 1);
        let sizes = self.bytes.iter().zip(&self.is_passage).zip(0..);
        for ((bytes, is_passage), slot) in sizes {
            if slot == ROOT || *is_passage || *bytes == 0 {
                continue;
            }
            largest.push(Reverse((*bytes, Reverse(slot))));
            if largest.len() > count {
                largest.pop();
            }
        }
        let subtree = |Reverse((bytes, Reverse(slot)))| Subtree {
            slot,
            nodes: self.nodes[slot as usize],
            bytes,
        };
        largest.into_sorted_vec().into_iter().map(subtree).collect()
    }
}

impl Subtree {
    /// Returns the path of the subtree's top node, or `None` if the node no longer exists. If another node has reused
    /// its slot since the survey, returns the path of that node.
    #[must_use]
    pub fn path(&self, tree: &Tree) -> Option<String> {
        tree.nodes.contains(self.slot).then(|| tree.path_of(self.slot))
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::{AclList, StatPersisted, ValueRef};

    use super::*;
    use crate::Settings;

    fn add(tree: &mut Tree, path: &str, bytes: usize) {
        let (parent, name) = zebu_proto::path::split(path).unwrap();
        let parent = tree.find(parent).unwrap();
        let data = alloc::vec![b'x'; bytes];
        let stat = StatPersisted::default();
        tree.insert_node(
            path,
            parent,
            name,
            crate::edit::Data::new(path, ValueRef::Bytes(&data)),
            &AclList::OPEN,
            &stat,
        );
    }

    fn largest(tree: &Tree, count: usize) -> Vec<(String, u32, u64)> {
        let mut survey = Survey::new(tree);
        while !survey.advance(tree) {}
        let found = survey.largest(count).into_iter();
        found
            .map(|subtree| (subtree.path(tree).unwrap(), subtree.nodes, subtree.bytes))
            .collect()
    }

    #[test]
    fn subtrees_are_found_where_their_data_is_spread() {
        let mut tree = Tree::new(Settings::default());
        for (path, bytes) in [("/a", 1), ("/a/b", 0), ("/a/b/large", 5000), ("/many", 0)] {
            add(&mut tree, path, bytes);
        }
        // Add more nodes than fit in one slot group.
        for number in 0..3000 {
            add(&mut tree, &alloc::format!("/many/{number}"), 1);
        }
        let expected = [("/a/b/large", 1, 5000), ("/many", 3001, 3000)];
        assert_eq!(
            largest(&tree, 2),
            expected.map(|(path, nodes, bytes)| (path.into(), nodes, bytes))
        );
    }

    #[test]
    fn tree_without_data_has_no_largest_subtree() {
        assert_eq!(largest(&Tree::new(Settings::default()), 5), []);
    }
}
