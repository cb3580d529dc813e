//! Reads long child lists incrementally while the tree changes.
//!
//! Reading two million names at once would block writers for too long, so a listing reads them in batches, and the
//! caller releases the tree lock between batches. The names are stored in pages, one per range of adjacent slots. The
//! tree counts node insertions and removals for each group of 1024 slots, and a page is reread if its count has
//! changed. Once all pages are up to date at the same time, the list is a consistent view of the tree at that moment.
//!
//! Nodes in neighbouring slots were mostly created one after the other, so their blocks are also close together in
//! memory. Reading in slot order is therefore several times faster than following the links between children.

use alloc::vec::Vec;

use zebu_proto::Value;
use zebu_proto::jute::Write;

use crate::node::{Nodes, ROOT, Slot};
use crate::tree::NodeView;

/// Target number of children per page. Larger pages would take longer to reread after a change; with smaller ones, a
/// long list would need too many pages.
const PAGE_CHILDREN: usize = 2048;
/// Maximum number of slot groups (1024 slots each) that a page covers. If a parent's children are spread thinly over a
/// large tree, filling one page would otherwise mean scanning a very large number of slots.
const PAGE_GROUPS_MAX: usize = 64;
/// Cost of reading one name, as a multiple of the cost of examining one slot.
const NAME_COST: usize = 8;

/// A node's child list, read in batches. Holds the names read so far, and must always be used with the same tree.
pub struct Listing {
    parent: Slot,
    /// Number of slot groups per page.
    page_groups: usize,
    pages: Vec<Page>,
    /// Initial value of `portion`, the number of slots to examine in each [`Listing::update`]. `portion` grows while
    /// the list changes faster than it is read.
    portion_min: usize,
    portion: usize,
    /// Number of pages read since the list was last complete.
    read: usize,
}

#[derive(Default)]
struct Page {
    /// How many insertions and removals the page's slots had seen when the page was last read; `None` before the first
    /// read.
    changes: Option<u64>,
    /// The names in wire format, each preceded by its length.
    names: Value,
}

impl Listing {
    /// Creates an empty list. Each [`Listing::update`] examines about `portion` slots, at about 2 ns per slot.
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
                // The list is changing faster than it can be read. Larger batches make writers wait a little longer,
                // but guarantee that the read finishes.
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
            // Charge the page to the reply's memory use. The page is not part of the tree, and the reply keeps it alive
            // even after the list has changed.
            out.put_counted(&page.names);
        }
    }

    /// Returns the number of bytes that [`Listing::encode`] appends.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.pages.iter().map(|page| page.names.len()).sum()
    }
}

/// Reads the names of `parent`'s children in the given slot groups. Returns the names, and the cost of reading them.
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

/// Maximum number of children to list in one step, instead of in batches with a [`Listing`]. Reading that many names
/// takes about a millisecond.
pub const LONG_LIST: u32 = 8192;
