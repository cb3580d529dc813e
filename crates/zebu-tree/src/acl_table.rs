//! The ACL table. Nodes refer to ACLs by id.

use alloc::vec::Vec;

use foldhash::quality::FixedState;
use zebu_proto::{AclList, Perms, snapshot};

use crate::hash::SeededMap;
use crate::{Rights, access};

/// Id of the open ACL, which grants all permissions to everybody. This ACL always exists, so there is no need to count
/// the nodes that use it.
pub(crate) const OPEN: u32 = 0;

/// Stores each distinct ACL once, with a count of the nodes using it.
pub(crate) struct AclTable {
    by_list: SeededMap<AclList, u32>,
    entries: Vec<Option<Entry>>,
    free: Vec<u32>,
    /// Estimate of the memory that the ACLs take.
    pub(crate) bytes: usize,
}

struct Entry {
    rights: Rights,
    nodes: u32,
}

impl AclTable {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            by_list: SeededMap::with_hasher(FixedState::with_seed(seed)),
            entries: alloc::vec![None],
            free: Vec::new(),
            bytes: 0,
        }
    }

    /// Increments the reference count for `list` and returns its id.
    pub(crate) fn acquire(&mut self, list: &AclList) -> u32 {
        if list.is_open() {
            return OPEN;
        }
        if let Some(&number) = self.by_list.get(list) {
            if let Some(entry) = &mut self.entries[number as usize] {
                entry.nodes += 1;
            }
            return number;
        }
        self.bytes += memory_bytes(list);
        let entry = Some(Entry {
            rights: Rights::new(list.clone(), self.by_list.hasher()),
            nodes: 1,
        });
        let number = match self.free.pop() {
            Some(number) => {
                self.entries[number as usize] = entry;
                number
            }
            None => {
                self.entries.push(entry);
                u32::try_from(self.entries.len() - 1).expect("fewer ACLs than nodes, fewer nodes than 2^32")
            }
        };
        self.by_list.insert(list.clone(), number);
        number
    }

    /// Decrements an ACL's reference count, and frees the ACL when no node uses it.
    pub(crate) fn release(&mut self, number: u32) {
        let Some(slot) = self.entries.get_mut(number as usize) else {
            return;
        };
        let Some(entry) = slot else { return };
        entry.nodes -= 1;
        if entry.nodes == 0 {
            self.bytes -= memory_bytes(entry.rights.list());
            self.by_list.remove(entry.rights.list());
            *slot = None;
            self.free.push(number);
        }
    }

    /// Copies the ACL with this id to new allocations, and returns its size. Returns `None` after the last id.
    pub(crate) fn reallocate(&mut self, number: usize) -> Option<usize> {
        let Some(entry) = self.entries.get_mut(number)? else {
            return Some(0);
        };
        let copy = AclList::new(entry.rights.list().to_vec());
        if let Some(number) = self.by_list.remove(&copy) {
            self.by_list.insert(copy.clone(), number);
            entry.rights = Rights::new(copy, self.by_list.hasher());
        }
        Some(memory_bytes(entry.rights.list()))
    }

    /// Returns the id of an ACL, if any node uses it. The open ACL, which allows everything, is not tracked and cannot
    /// be looked up here.
    pub(crate) fn number_of(&self, list: &AclList) -> Option<u32> {
        self.by_list.get(list).copied()
    }

    /// Returns the number of nodes that use this ACL. Nodes with the open ACL, which allows everything, are not
    /// counted.
    pub(crate) fn nodes_with(&self, list: &AclList) -> usize {
        let entry = self
            .number_of(list)
            .and_then(|number| self.entries.get(number as usize));
        entry.and_then(Option::as_ref).map_or(0, |entry| entry.nodes as usize)
    }

    /// Returns the number of nodes whose ACL gives none of `perms` to every client.
    pub(crate) fn nodes_that_withhold(&self, perms: Perms) -> usize {
        let entries = self.entries.iter().flatten();
        let closed = entries.filter(|entry| !access::of_everybody(entry.rights.list()).grants(perms));
        closed.map(|entry| entry.nodes as usize).sum()
    }

    /// Returns the ACL with this id.
    pub(crate) fn rights(&self, number: u32) -> &Rights {
        const OPEN_RIGHTS: &Rights = &Rights::OPEN;
        match self.entries.get(number as usize) {
            Some(Some(entry)) => &entry.rights,
            _ => OPEN_RIGHTS,
        }
    }

    /// Returns the key that identifies an ACL in snapshots.
    pub(crate) fn snapshot_key(number: u32) -> i64 {
        if number == OPEN {
            snapshot::ACL_KEY_OPEN
        } else {
            i64::from(number)
        }
    }

    /// Returns all ACLs with their snapshot keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, &AclList)> {
        self.entries.iter().zip(0..).filter_map(|(entry, number)| {
            entry
                .as_ref()
                .map(|entry| (Self::snapshot_key(number), entry.rights.list()))
        })
    }
}

/// Estimates the memory for one ACL in the table. Entries count twice, for the index of a long ACL, and because the
/// allocator rounds each short string up.
fn memory_bytes(list: &AclList) -> usize {
    let entries = list.entries().unwrap_or_default().iter();
    let bytes = entries.map(|entry| size_of_val(entry) + entry.id.scheme.len() + entry.id.id.len());
    2 * (size_of::<Entry>() + bytes.sum::<usize>())
}
