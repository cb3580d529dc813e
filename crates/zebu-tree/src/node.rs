//! Node storage. Each node has a numbered 16-byte entry, called its slot, that records its position in the tree. Its
//! other properties are encoded in a separate block of memory.

use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::ops::Range;

use foldhash::quality::FixedState;
use zebu_proto::{StatPersisted, Value, ValueRef, Zxid};

use crate::body::{Body, Stored};
use crate::children::{Children, Tables};
use crate::heap::Heap;
use crate::slots::{Link, Slots};

/// A slot number. The root is in slot 0.
pub(crate) type Slot = u32;

/// Sentinel meaning "no slot".
pub(crate) const NONE: Slot = u32::MAX;

/// The root's slot.
pub(crate) const ROOT: Slot = 0;

/// Number of consecutive node slots (storage positions) that form a group. Each group has one counter of node
/// insertions and removals, which lets readers detect changes.
pub(crate) const GROUP: usize = 1024;

/// Maximum length of data stored inline in the node's block. Inlining short data saves the overhead of a separate
/// allocation. Longer data stays in the [`Value`] it arrived in, so reads can share it and metadata changes do not copy
/// it.
const SHORT_BYTES_MAX: usize = 1024;
/// Longer values have pages of their own in the allocator, so moving them frees nothing.
const MOVED_BYTES_MAX: usize = 512 << 10;

/// All nodes.
pub(crate) struct Nodes {
    slots: Slots,
    tables: Tables,
    heap: Heap,
    values: Values,
    hash: FixedState,
    /// Scratch buffer for encoding a node.
    scratch: Vec<u8>,
}

/// A node's contents, excluding its name, position and children.
pub(crate) struct Content<'a> {
    pub(crate) data: ValueRef<'a>,
    pub(crate) stat: &'a StatPersisted,
    /// Id of the ACL in the [`AclTable`](crate::acl_table::AclTable).
    pub(crate) acl: u32,
    /// CRC-32 of the path and data; see [`digest::prefix`](crate::digest::prefix).
    pub(crate) prefix: u32,
}

/// A child in a list. The order of the fields is the order of lists.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Child<'a> {
    czxid: Zxid,
    pub(crate) name: &'a [u8],
    pub(crate) slot: Slot,
}

impl Nodes {
    pub(crate) fn new(hash_seed: u64) -> Self {
        Self {
            slots: Slots::default(),
            tables: Tables::default(),
            heap: Heap::new(),
            values: Values::default(),
            hash: FixedState::with_seed(hash_seed),
            scratch: Vec::new(),
        }
    }

    /// Returns one more than the highest slot number that has ever held a node.
    pub(crate) fn end(&self) -> Slot {
        self.slots.end
    }

    /// Returns the number of nodes.
    pub(crate) const fn len(&self) -> usize {
        self.slots.used
    }

    /// Estimates the memory that the nodes take, in bytes.
    pub(crate) const fn memory_bytes(&self) -> usize {
        // A node has about two places in its parent's table of children. Allocators round a value up by an eighth on
        // average.
        let per_node = size_of::<Link>() + 2 * size_of::<Slot>();
        self.len() * per_node + self.heap.used_bytes() + self.values.bytes + self.values.bytes / 8
    }

    /// Returns the number of descendants of the node in slot `top` for which `counts` holds. A child always has a higher
    /// slot number than its parent, so one pass over the slots after `top` finds them all. The pass is fast, because slots
    /// are contiguous in memory.
    pub(crate) fn count_below(&self, top: Slot, counts: impl Fn(Slot) -> bool) -> usize {
        const BITS: u32 = u64::BITS;
        // A bitmap of the nodes known to be in the subtree, initially only `top`. Bit `i` represents slot `top + i`.
        let mut family = alloc::vec![0_u64; (self.end() - top).div_ceil(BITS) as usize];
        family[0] = 1;
        let mut count = 0;
        for (slot, parent) in self.slots.parents(top as usize / GROUP..self.groups()) {
            if parent < top || slot == top {
                continue;
            }
            let (at, parent) = (slot - top, parent - top);
            if family[(parent / BITS) as usize] >> (parent % BITS) & 1 == 1 {
                family[(at / BITS) as usize] |= 1 << (at % BITS);
                count += usize::from(counts(slot));
            }
        }
        count
    }

    /// Returns the number of slot groups in use. A slot group is a run of `GROUP` consecutive node slots.
    pub(crate) fn groups(&self) -> usize {
        self.slots.groups()
    }

    /// Returns the total number of insertions and removals so far in the given groups of node slots. Group 0 is slots 0
    /// to 1023, group 1 is slots 1024 to 2047, and so on.
    pub(crate) fn changes(&self, groups: Range<usize>) -> u64 {
        let end = groups.end.min(self.groups());
        let changes = self.slots.changes.get(groups.start..end).unwrap_or_default();
        changes.iter().sum()
    }

    /// Returns how often the nodes in the given groups of slots have been modified so far.
    pub(crate) fn edits(&self, groups: Range<usize>) -> u64 {
        let end = groups.end.min(self.groups());
        self.slots.edits.get(groups.start..end).unwrap_or_default().iter().sum()
    }

    /// Yields `(slot, parent's slot)` for each node in the given range of slot groups. A group is 1024 consecutive
    /// slots.
    pub(crate) fn parents(&self, groups: Range<usize>) -> impl Iterator<Item = (Slot, Slot)> + '_ {
        self.slots.parents(groups)
    }

    /// Returns whether a slot contains a node.
    pub(crate) fn contains(&self, slot: Slot) -> bool {
        self.slots.get(slot).is_some()
    }

    /// Returns the parent's slot. The root is its own parent.
    pub(crate) fn parent(&self, slot: Slot) -> Slot {
        self.slots.link(slot).parent
    }

    /// Returns the last component of the node's path; empty for the root.
    pub(crate) fn name(&self, slot: Slot) -> &str {
        core::str::from_utf8(self.name_bytes(slot)).expect("names come from strings")
    }

    pub(crate) fn name_bytes(&self, slot: Slot) -> &[u8] {
        Body::decode_name(self.bytes(slot))
    }

    pub(crate) fn stat(&self, slot: Slot) -> StatPersisted {
        self.body(slot).stat
    }

    /// Returns the zxid that created the node in a slot, or `None` if the slot is free.
    #[inline]
    pub(crate) fn czxid(&self, slot: Slot) -> Option<Zxid> {
        let link = self.slots.get(slot)?;
        Some(Body::decode_name_and_czxid(self.heap.bytes(link.body)).1)
    }

    pub(crate) fn acl(&self, slot: Slot) -> u32 {
        Body::decode_acl(self.bytes(slot))
    }

    pub(crate) fn data(&self, slot: Slot) -> ValueRef<'_> {
        self.value(&self.body(slot))
    }

    /// Returns the node's properties. To get the data, pass them to [`Nodes::value`].
    pub(crate) fn body(&self, slot: Slot) -> Body<'_> {
        Body::decode(self.bytes(slot))
    }

    /// Returns the data of the node described by `body`.
    pub(crate) fn value<'a>(&'a self, body: &Body<'a>) -> ValueRef<'a> {
        match body.data {
            Stored::Null => ValueRef::Null,
            Stored::Short(bytes) => ValueRef::Bytes(bytes),
            Stored::Long { value, .. } => ValueRef::Shared(self.values.get(value)),
        }
    }

    /// Returns the number of direct children.
    pub(crate) fn children_count(&self, slot: Slot) -> u32 {
        self.children(slot).count()
    }

    /// Returns the child of `parent` with this name.
    pub(crate) fn find(&self, parent: Slot, name: &[u8]) -> Option<Slot> {
        self.find_among(self.children(parent), name).map(|(slot, _)| slot)
    }

    /// Returns the node at `path`, which is given without its leading slash.
    pub(crate) fn find_path(&self, mut path: &[u8]) -> Option<Slot> {
        let mut parent = self.bytes(ROOT);
        loop {
            // Every request runs this code. Path components are short, so a simple loop over the bytes is fastest.
            let end = path.iter().position(|byte| *byte == b'/').unwrap_or(path.len());
            let (slot, body) = self.find_among(Body::decode_children(parent), &path[..end])?;
            let Some(rest) = path.get(end + 1..) else {
                return Some(slot);
            };
            (parent, path) = (body, rest);
        }
    }

    /// Returns the slot and the encoded body of the child with this name.
    #[inline(always)]
    fn find_among(&self, children: Children, name: &[u8]) -> Option<(Slot, &[u8])> {
        let hash = self.hash(name);
        let mut at = self.tables.chain(children, hash);
        while at != NONE {
            let link = self.slots.link(at);
            if link.hash == hash {
                let body = self.heap.bytes(link.body);
                if Body::decode_name(body) == name {
                    return Some((at, body));
                }
            }
            at = link.next;
        }
        None
    }

    /// Returns the first child. The order of the children stays the same until a child is added or removed.
    pub(crate) fn first_child(&self, parent: Slot) -> Option<Slot> {
        let first = self.tables.first(self.children(parent));
        (first != NONE).then_some(first)
    }

    /// Returns the node's next sibling.
    pub(crate) fn next_sibling(&self, slot: Slot) -> Option<Slot> {
        let link = self.slots.link(slot);
        if link.next != NONE {
            return Some(link.next);
        }
        if slot == ROOT {
            return None;
        }
        let next = self.tables.next(self.children(link.parent), &self.slots, slot);
        (next != NONE).then_some(next)
    }

    /// Returns the slots of all children, in no particular order.
    pub(crate) fn child_slots(&self, parent: Slot) -> impl Iterator<Item = Slot> + '_ {
        let children = self.children(parent);
        let mut at = self.tables.first(children);
        core::iter::from_fn(move || {
            let slot = at;
            if slot == NONE {
                return None;
            }
            at = self.tables.next(children, &self.slots, slot);
            Some(slot)
        })
    }

    /// Returns all children by `czxid`, and then by name. Slots and hashes differ between servers, but this order does not.
    ///
    /// ZooKeeper promises no order, but programs rely on its members agreeing, and one of Curator's tests on the order of
    /// creation.
    pub(crate) fn ordered_children(&self, parent: Slot) -> Vec<Child<'_>> {
        let children = self.children(parent);
        let mut ordered = Vec::with_capacity(children.count() as usize);
        for first in self.tables.chains(&children) {
            let mut slot = *first;
            while slot != NONE {
                let link = self.slots.link(slot);
                let (name, czxid) = Body::decode_name_and_czxid(self.heap.bytes(link.body));
                ordered.push(Child { czxid, name, slot });
                slot = link.next;
            }
        }
        ordered.sort_unstable();
        ordered
    }

    /// Adds a node as a child of `parent`, and returns its slot. The root is inserted with itself as `parent`, but is
    /// not added to its own child list.
    ///
    /// Every node with children caches the CRC-32 of its path and data for the tree digest. When the parent gets its
    /// first child, the `parent_prefix` callback computes that checksum.
    pub(crate) fn insert(
        &mut self,
        parent: Slot,
        name: &str,
        content: &Content<'_>,
        parent_prefix: impl FnOnce(&Body<'_>, ValueRef<'_>) -> u32,
    ) -> Slot {
        let stored = self.store(content.data, content.prefix);
        let body = Body {
            name: name.as_bytes(),
            stat: *content.stat,
            children: Children::None,
            prefix: Some(content.prefix),
            acl: content.acl,
            data: stored.stored(content.data),
        };
        self.scratch.clear();
        body.encode(&mut self.scratch);
        let link = Link {
            parent,
            next: NONE,
            hash: self.hash(name.as_bytes()),
            body: self.heap.insert(&self.scratch),
        };
        let slot = self.slots.insert(link);
        if slot == ROOT {
            return slot;
        }
        let before = self.children(parent);
        let children = self.tables.insert(before, &mut self.slots, slot);
        if before == Children::None {
            self.update(parent, |body, value| {
                body.prefix = Some(parent_prefix(body, value));
                body.children = children;
            });
        } else {
            Body::overwrite_children(self.heap.bytes_mut(self.slots.link(parent).body), children);
        }
        slot
    }

    /// Removes a childless node, freeing its slot and unlinking it from its parent. `change` may modify the parent.
    pub(crate) fn remove<R>(&mut self, slot: Slot, change: impl FnOnce(&mut Body<'_>, ValueRef<'_>) -> R) -> R {
        let link = *self.slots.link(slot);
        let children = self.children(link.parent);
        let children = self.tables.remove(children, &mut self.slots, slot);
        if let Stored::Long { value, .. } = self.body(slot).data {
            self.values.remove(value);
        }
        self.heap.remove(link.body);
        self.slots.remove(slot);
        self.update(link.parent, |body, value| {
            body.children = children;
            change(body, value)
        })
    }

    /// Modifies a node by calling `change` on it. Cannot replace the node's data.
    ///
    /// If `change` modifies the children or the metadata, it must also set `Body::prefix` (the CRC-32 of the path and
    /// data) if that is missing. Otherwise, encoding the modified node can panic.
    pub(crate) fn update<R>(&mut self, slot: Slot, change: impl FnOnce(&mut Body<'_>, ValueRef<'_>) -> R) -> R {
        let mut scratch = core::mem::take(&mut self.scratch);
        scratch.clear();
        let mut body = self.body(slot);
        let value = self.value(&body);
        let result = change(&mut body, value);
        body.encode(&mut scratch);
        self.put(slot, scratch);
        result
    }

    /// Sets `pzxid` and `cversion` of a node that has children.
    pub(crate) fn set_child_counters(&mut self, slot: Slot, pzxid: Zxid, cversion: i32) {
        self.slots.edits[slot as usize / GROUP] += 1;
        Body::overwrite_child_counters(self.heap.bytes_mut(self.slots.link(slot).body), pzxid, cversion);
    }

    /// Replaces a node's data, and calls `change` to update its other properties. The `prefix` argument must be the
    /// CRC-32 of the node's path and new data, which is cached to speed up digest updates.
    pub(crate) fn set_data<R>(
        &mut self,
        slot: Slot,
        data: ValueRef<'_>,
        prefix: u32,
        change: impl FnOnce(&mut Body<'_>, ValueRef<'_>) -> R,
    ) -> R {
        let stored = self.store(data, prefix);
        let mut scratch = core::mem::take(&mut self.scratch);
        scratch.clear();
        let mut body = self.body(slot);
        let value = self.value(&body);
        let result = change(&mut body, value);
        let old = body.data;
        let body = Body {
            prefix: Some(prefix),
            data: stored.stored(data),
            ..body
        };
        body.encode(&mut scratch);
        if let Stored::Long { value, .. } = old {
            self.values.remove(value);
        }
        self.put(slot, scratch);
        result
    }

    /// Applies [`Heap::pack`] to the node in a slot, and returns its length. Returns `None` after the last slot.
    pub(crate) fn pack_body(&mut self, index: usize) -> Option<usize> {
        let slot = Slot::try_from(index).ok().filter(|slot| *slot < self.end())?;
        if !self.contains(slot) {
            return Some(0);
        }
        let link = self.slots.link_mut(slot);
        link.body = self.heap.pack(link.body);
        Some(self.bytes(slot).len())
    }

    /// See [`Slots::pack`].
    pub(crate) fn pack_group(&mut self, index: usize) -> Option<usize> {
        self.slots.pack(index)
    }

    /// See [`Heap::reallocate`].
    pub(crate) fn reallocate_page(&mut self, index: usize) -> Option<usize> {
        self.heap.reallocate(index)
    }

    /// Copies a long value to a new allocation, and returns its length. Returns `None` after the last value.
    pub(crate) fn reallocate_value(&mut self, index: usize) -> Option<usize> {
        let value = self.values.values.get_mut(index)?;
        // A value that a reply or a snapshot holds would then exist twice.
        if value.holders() != 1 || value.len() > MOVED_BYTES_MAX {
            return Some(0);
        }
        *value = Value::from_option(value.as_option());
        Some(value.len())
    }

    #[inline]
    fn children(&self, slot: Slot) -> Children {
        Body::decode_children(self.bytes(slot))
    }

    #[inline]
    fn bytes(&self, slot: Slot) -> &[u8] {
        self.heap.bytes(self.slots.link(slot).body)
    }

    fn put(&mut self, slot: Slot, bytes: Vec<u8>) {
        self.slots.edits[slot as usize / GROUP] += 1;
        let link = self.slots.link_mut(slot);
        link.body = self.heap.replace(link.body, &bytes);
        self.scratch = bytes;
    }

    /// Decides where a node's data is stored, and returns that location. Short data stays inline in the node. Long data
    /// is added to a separate table.
    fn store(&mut self, data: ValueRef<'_>, prefix: u32) -> Kept {
        if data.len() > SHORT_BYTES_MAX {
            let value = self.values.insert(data.to_value());
            Kept::Apart { value, prefix }
        } else {
            Kept::Inside
        }
    }

    /// Returns a 32-bit hash of a node name. The low bits select a bucket in the parent's hash table, and the full hash
    /// lets lookups skip most name comparisons.
    ///
    /// Long lists of children are usually numbered, as in queues and locks. The last two digits are therefore added to
    /// the hash of the rest: consecutive names get adjacent buckets, which share cache lines. At most two names with
    /// the same rest get the same hash, so clients cannot use this to make chains long.
    #[inline]
    fn hash(&self, name: &[u8]) -> u32 {
        let (rest, number) = match name {
            [rest @ .., tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => (rest, (tens - b'0') * 10 + (ones - b'0')),
            _ => (name, 0),
        };
        let [a, b, c, d, ..] = self.hash.hash_one(rest).to_le_bytes();
        u32::from_le_bytes([a, b, c, d]).wrapping_add(number.into())
    }
}

/// Where a node's data is stored.
#[derive(Clone, Copy)]
enum Kept {
    Inside,
    Apart { value: u32, prefix: u32 },
}

impl Kept {
    fn stored(self, data: ValueRef<'_>) -> Stored<'_> {
        match self {
            Self::Apart { value, prefix } => Stored::Long { value, prefix },
            Self::Inside => data.as_option().map_or(Stored::Null, Stored::Short),
        }
    }
}

/// Data too long to store inline in a node's block. Nodes refer to their data by index.
#[derive(Default)]
struct Values {
    values: Vec<Value>,
    vacant: Vec<u32>,
    /// Total length of the values.
    bytes: usize,
}

impl Values {
    fn get(&self, number: u32) -> &Value {
        &self.values[number as usize]
    }

    fn insert(&mut self, value: Value) -> u32 {
        self.bytes += value.len();
        if let Some(number) = self.vacant.pop() {
            self.values[number as usize] = value;
            return number;
        }
        self.values.push(value);
        u32::try_from(self.values.len() - 1).expect("fewer values than nodes, fewer nodes than 2^32")
    }

    fn remove(&mut self, number: u32) {
        self.bytes -= self.get(number).len();
        self.values[number as usize] = Value::NULL;
        self.vacant.push(number);
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::{BTreeMap, BTreeSet};
    use alloc::format;
    use alloc::string::String;

    use zebu_proto::Zxid;

    use super::*;

    fn insert(nodes: &mut Nodes, parent: Slot, name: &str) -> Slot {
        let content = Content {
            data: ValueRef::Null,
            stat: &StatPersisted::default(),
            acl: 0,
            prefix: 1,
        };
        nodes.insert(parent, name, &content, |_, _| 1)
    }

    #[test]
    fn child_never_gets_a_lower_slot_than_its_parent() {
        let mut nodes = Nodes::new(0);
        insert(&mut nodes, ROOT, "");
        for at in 1..3000 {
            assert_eq!(insert(&mut nodes, ROOT, &format!("{at}")), at);
        }
        nodes.remove(5, |_, _| ());
        nodes.remove(2000, |_, _| ());
        assert_eq!(insert(&mut nodes, 2500, "w"), 3000);
        assert_eq!(insert(&mut nodes, 7, "x"), 2000);
        assert_eq!(insert(&mut nodes, 7, "y"), 3001);
        assert_eq!(insert(&mut nodes, ROOT, "z"), 5);
        assert_eq!(nodes.len(), 3002);
    }

    #[test]
    fn numbered_names_get_consecutive_hashes() {
        let nodes = Nodes::new(7);
        let hash = |name: &str| nodes.hash(name.as_bytes());
        for number in 0..100 {
            let name = format!("lock-{:010}", 4700 + number);
            assert_eq!(hash(&name), hash("lock-0000004700").wrapping_add(number));
        }
        let unrelated = ["", "7", "a7", "7a", "100", "1000", "200", "1:0", "1/0"].map(hash);
        assert_eq!(BTreeSet::from(unrelated).len(), unrelated.len());
    }

    #[test]
    fn children_are_found_and_listed_after_many_changes() {
        let mut nodes = Nodes::new(7);
        insert(&mut nodes, ROOT, "");
        let mut there: BTreeMap<String, Slot> = BTreeMap::new();
        let check = |nodes: &Nodes, there: &BTreeMap<String, Slot>| {
            let mut listed: Vec<Slot> = nodes.child_slots(ROOT).collect();
            let mut walked: Vec<Slot> =
                core::iter::successors(nodes.first_child(ROOT), |slot| nodes.next_sibling(*slot)).collect();
            assert_eq!(listed, walked);
            listed.sort_unstable();
            walked.clear();
            walked.extend(there.values());
            walked.sort_unstable();
            assert_eq!(listed, walked);
            assert_eq!(nodes.children_count(ROOT) as usize, there.len());
            for (name, slot) in there {
                assert_eq!(nodes.find(ROOT, name.as_bytes()), Some(*slot));
            }
        };
        // Add and remove children, so that their storage switches back and forth between a linked list and a hash
        // table. The last two rounds build large tables.
        for (count, end) in [(9, 0), (20, 3), (9, 2), (700, 100), (1500, 0)] {
            while there.len() < count {
                let name = format!("{}-{}", count, there.len());
                let slot = insert(&mut nodes, ROOT, &name);
                there.insert(name, slot);
                if there.len() % 61 < 4 {
                    check(&nodes, &there);
                }
            }
            while there.len() > end {
                let (name, slot) = there.pop_first().unwrap();
                nodes.remove(slot, |_, _| ());
                assert_eq!(nodes.find(ROOT, name.as_bytes()), None);
                if there.len() % 61 < 4 {
                    check(&nodes, &there);
                }
            }
        }
        assert_eq!(nodes.find(ROOT, b"none"), None);
    }

    #[test]
    fn short_and_long_data_read_back_as_set() {
        let mut nodes = Nodes::new(0);
        insert(&mut nodes, ROOT, "");
        assert_eq!(insert(&mut nodes, ROOT, "a"), 1);
        let values =
            [0, 1, SHORT_BYTES_MAX, SHORT_BYTES_MAX + 1, 100_000].map(|len| Value::from(&alloc::vec![3; len][..]));
        for (at, value) in (1..).zip(values.iter().chain(values.iter().rev()).chain([&Value::NULL])) {
            let stat = StatPersisted {
                version: at,
                mzxid: Zxid(i64::from(at)),
                ..StatPersisted::default()
            };
            nodes.set_data(1, value.into(), 9, |body, _| body.stat = stat);
            assert_eq!(nodes.data(1).as_option(), value.as_option());
            assert_eq!(nodes.stat(1), stat);
            let is_shared = matches!(nodes.data(1), ValueRef::Shared(_));
            assert_eq!(is_shared, value.len() > SHORT_BYTES_MAX);
        }
        nodes.remove(1, |_, _| ());
        assert!(nodes.values.values.iter().all(Value::is_empty));
    }
}
