//! Reads long child lists incrementally while the tree changes.
//!
//! Reading two million names at once would block writers for too long. The names are therefore read in batches, and the
//! caller releases the tree lock between batches.
//!
//! The tree stores its nodes in numbered slots, and counts the insertions and removals in each group of 1024 slots. The
//! child list is divided into pages. Each page holds the names found in one or more adjacent groups, and is reread if
//! the count of any of those groups changes. Once all pages are up to date at the same time, the list is a consistent
//! view of the tree at that moment.
//!
//! Scanning the slots in order is several times faster than following the links between children. Nodes in neighbouring
//! slots were mostly created one after the other, so they are also close together in memory.

use alloc::vec::Vec;

use zebu_proto::Value;
use zebu_proto::jute::Write;

use crate::node::{Nodes, ROOT, Slot};
use crate::tree::NodeView;

/// Target number of child names per page. Smaller pages are cheaper to reread after a change, but a long child list
/// needs more of them.
const PAGE_CHILDREN: usize = 2048;
/// Maximum range of node storage that one page of child names covers, in groups of 1024 slots. A node's children can be
/// stored far apart, so without this limit, filling one page could require a scan of the whole tree.
const PAGE_GROUPS_MAX: usize = 64;
/// Approximate cost of copying one child's name into the list, relative to the cost of scanning one node.
const NAME_COST: usize = 8;

/// A node's child list, read in batches. Holds the names read so far, and must always be used with the same tree.
pub struct Listing {
    parent: Slot,
    /// Number of slot groups per page.
    page_groups: usize,
    pages: Vec<Page>,
    /// The initial batch size: roughly how many nodes one call to [`Listing::update`] scans. Batches grow beyond this
    /// size if the child list changes faster than it can be read.
    portion_min: usize,
    portion: usize,
    /// Number of page reads so far, including rereads of stale pages. If it exceeds twice the number of pages, the
    /// children are changing too fast for the reader to keep up, and the batch size is doubled. Reset to 0 after each
    /// doubling, and when the list is complete.
    read: usize,
}

#[derive(Default)]
struct Page {
    /// How many node insertions and removals had occurred in this page's slots when the page was read. The page is
    /// stale if that count has since changed. `None` if the page has not been read yet.
    changes: Option<u64>,
    /// The names in wire format, each preceded by its length.
    names: Value,
}

impl Listing {
    /// Creates an empty child list. `portion` is the batch size: roughly how many nodes each call to
    /// [`Listing::update`] scans. Scanning takes about 2 ns per node.
    #[must_use]
    pub const fn new(portion: usize) -> Self {
        Self {
            parent: ROOT,
            page_groups: 1,
            pages: Vec::new(),
            portion_min: portion,
            portion,
            read: 0,
        }
    }

    /// Reads the next batch of a node's child names and returns whether the list is complete. A complete list reflects
    /// the current state of the tree, and stays accurate for as long as the caller holds its reference to the tree.
    pub fn update(&mut self, node: &NodeView<'_>) -> bool {
        let (tree, parent) = node.place();
        let nodes = &tree.nodes;
        if self.pages.is_empty() || self.parent != parent {
            self.begin(nodes, parent);
        }
        let pages = nodes.groups().div_ceil(self.page_groups);
        self.pages.resize_with(pages, Page::default);
        let mut left = self.portion;
        for at in 0..pages {
            let groups = at * self.page_groups..(at + 1) * self.page_groups;
            let changes = Some(nodes.changes(groups.clone()));
            if self.pages[at].changes == changes {
                continue;
            }
            if left == 0 {
                return false;
            }
            let (names, cost) = read_page(nodes, parent, groups);
            self.pages[at] = Page { changes, names };
            left = left.saturating_sub(cost);
            self.read += 1;
            if self.read > 2 * pages {
                // The child list is changing faster than it can be read, so double the batch size. Writers then wait a
                // little longer, but the read is guaranteed to finish.
                self.portion *= 2;
                self.read = 0;
            }
        }
        self.portion = self.portion_min;
        self.read = 0;
        true
    }

    fn begin(&mut self, nodes: &Nodes, parent: Slot) {
        let children = (nodes.children_count(parent) as usize).max(1);
        *self = Self {
            parent,
            page_groups: (nodes.groups() * PAGE_CHILDREN / children).clamp(1, PAGE_GROUPS_MAX),
            ..Self::new(self.portion_min)
        };
    }

    /// Appends the names, each preceded by its length.
    pub fn encode(&self, out: &mut impl Write) {
        for page in self.pages.iter().filter(|page| !page.names.is_empty()) {
            // Use `put_counted` so that the names count towards the reply's memory use. They are copies, not shared
            // with the tree, and stay in memory for as long as the reply exists.
            out.put_counted(&page.names);
        }
    }

    /// Returns the number of bytes that [`Listing::encode`] appends.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.pages.iter().map(|page| page.names.len()).sum()
    }
}

/// Scans the given groups of node slots for children of `parent`. Returns their encoded names, and an estimate of the
/// work done, measured in slots examined.
fn read_page(nodes: &Nodes, parent: Slot, groups: core::ops::Range<usize>) -> (Value, usize) {
    let mut names = Vec::new();
    let mut cost = 0;
    for (slot, found) in nodes.parents(groups) {
        cost += 1;
        // The root is its own parent, but must not be listed as its own child.
        if found == parent && slot != ROOT {
            cost += NAME_COST;
            names.buffer(Some(nodes.name_bytes(slot)));
        }
    }
    (Value::from(&names[..]), cost)
}

/// Maximum number of children whose names are read all at once, which takes about a millisecond. Longer child lists are
/// read in batches with a [`Listing`].
pub const LONG_LIST: u32 = 8192;
