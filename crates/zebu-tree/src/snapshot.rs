//! Takes consistent snapshots while the tree keeps changing.
//!
//! Starting a snapshot (a capture) fixes its zxid, but copies no nodes. The nodes are then read in batches, in storage
//! order, and transactions can be applied between batches. Before a transaction changes a node that has not been read
//! yet, the old node is saved. The snapshot is therefore exactly the tree at its zxid, with the matching digest, and
//! loading it needs none of the fix-ups required for Java's fuzzy snapshots, which may include later changes.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::sync::atomic::{AtomicU32, Ordering};

use zebu_proto::jute::Write;
use zebu_proto::{AclList, SessionId, StatPersisted, Value, Zxid, snapshot};

use crate::Tree;
use crate::acl_table::AclTable;
use crate::node::Slot;

/// A snapshot in progress: the tree's state at one zxid, read in chunks while the tree keeps changing.
///
/// End it with [`Tree::end_capture`].
pub struct Capture {
    number: u64,
    progress: Arc<Progress>,
    zxid: Zxid,
    digest: u64,
    sessions: Vec<(SessionId, i32)>,
    acls: Vec<(i64, AclList)>,
    nodes: usize,
}

/// Tracks how far a snapshot has got: the first node slot that has not been read yet. Only the thread reading the
/// snapshot advances this position. It holds the tree's read lock while doing so, and therefore never races with a
/// writer.
#[derive(Default)]
struct Progress {
    next: AtomicU32,
}

/// The snapshots in progress, with the old versions of nodes that were saved for them.
#[derive(Default)]
pub(crate) struct Captures {
    active: Vec<Active>,
    last_number: u64,
}

struct Active {
    number: u64,
    progress: Arc<Progress>,
    end: Slot,
    /// Old versions of the nodes that changed before the snapshot reached them, keyed by slot. `None` means that the
    /// slot held no node when the snapshot began.
    saved: BTreeMap<Slot, Option<Image>>,
}

/// The old versions of nodes that were saved for a snapshot that has now ended. Drop this value to free their memory.
pub struct Leftovers(#[allow(dead_code, reason = "held to be dropped")] Option<BTreeMap<Slot, Option<Image>>>);

/// A node as it was when the capture began.
struct Image {
    path: String,
    data: Value,
    acl_key: i64,
    stat: StatPersisted,
}

impl Tree {
    /// Starts a snapshot of the current state. Copies the sessions and ACLs, but no nodes.
    pub fn begin_capture(&mut self) -> Capture {
        self.captures.last_number += 1;
        let number = self.captures.last_number;
        let progress = Arc::new(Progress::default());
        let end = self.nodes.end();
        self.captures.active.push(Active {
            number,
            progress: progress.clone(),
            end,
            saved: BTreeMap::new(),
        });
        Capture {
            number,
            progress,
            zxid: self.last_zxid,
            digest: self.digest(),
            sessions: self.sessions().collect(),
            acls: self.acls.iter().map(|(key, list)| (key, list.clone())).collect(),
            nodes: self.node_count(),
        }
    }

    /// Appends nodes to `out` until it contains `bytes_wanted` bytes or no nodes are left. Appends the end marker after
    /// the last node. Returns whether the snapshot is complete.
    ///
    /// # Panics
    /// If the capture has ended.
    pub fn read_capture(&self, capture: &Capture, out: &mut Vec<u8>, bytes_wanted: usize) -> bool {
        let active = self
            .captures
            .active
            .iter()
            .find(|active| active.number == capture.number);
        let active = active.expect("the capture is active");
        let mut next = capture.progress.next.load(Ordering::Relaxed);
        let mut path = Vec::new();
        while next < active.end && out.len() < bytes_wanted {
            match active.saved.get(&next) {
                Some(None) => {}
                Some(Some(image)) => {
                    snapshot::encode_node(out, &image.path, &image.data, image.acl_key, &image.stat);
                }
                None if self.nodes.contains(next) => {
                    let body = self.nodes.body(next);
                    let key = AclTable::snapshot_key(body.acl);
                    path.clear();
                    self.push_path(next, &mut path);
                    let path = core::str::from_utf8(&path).expect("names come from strings");
                    snapshot::encode_node(out, path, self.nodes.value(&body), key, &body.stat);
                }
                None => {}
            }
            next += 1;
        }
        capture.progress.next.store(next, Ordering::Relaxed);
        let is_done = next >= active.end;
        if is_done {
            out.string(snapshot::END_MARK);
        }
        is_done
    }

    /// Ends a snapshot, even if it is incomplete, and returns the old versions of nodes that were saved for it. Freeing
    /// them takes time, so release the tree lock before dropping them.
    #[must_use = "a statement drops it while the tree is still held"]
    pub fn end_capture(&mut self, capture: &Capture) -> Leftovers {
        let place = self
            .captures
            .active
            .iter()
            .position(|active| active.number == capture.number);
        Leftovers(place.map(|place| self.captures.active.swap_remove(place).saved))
    }

    /// Returns the number of active captures.
    pub fn capture_count(&self) -> usize {
        self.captures.active.len()
    }

    /// Saves a copy of the node in `slot` for each snapshot in progress that has not reached it yet. Must be called
    /// before the node is changed.
    pub(crate) fn capture(&mut self, slot: Slot) {
        self.save(slot, |tree| tree.nodes.contains(slot).then(|| tree.image(slot)));
    }

    /// Hides the new node in `slot` from the snapshots in progress, because they began before it was created.
    pub(crate) fn capture_as_vacant(&mut self, slot: Slot) {
        self.save(slot, |_| None);
    }

    fn save(&mut self, slot: Slot, image: impl Fn(&Self) -> Option<Image>) {
        for at in 0..self.captures.active.len() {
            let active = &self.captures.active[at];
            let is_unread = slot < active.end && slot >= active.progress.next.load(Ordering::Relaxed);
            if is_unread && !active.saved.contains_key(&slot) {
                let image = image(self);
                self.captures.active[at].saved.insert(slot, image);
            }
        }
    }

    fn image(&self, slot: Slot) -> Image {
        let body = self.nodes.body(slot);
        Image {
            path: self.path_of(slot),
            data: self.nodes.value(&body).to_value(),
            acl_key: AclTable::snapshot_key(body.acl),
            stat: body.stat,
        }
    }
}

impl Capture {
    /// Returns the zxid of the last transaction that the snapshot contains.
    #[must_use]
    pub const fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Returns the snapshot's tree digest.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the number of nodes in the snapshot.
    #[must_use]
    pub const fn nodes(&self) -> usize {
        self.nodes
    }

    /// Appends the sections that precede the nodes: the sessions and the ACL table.
    pub fn encode_head(&self, out: &mut Vec<u8>) {
        out.length(self.sessions.len());
        for (session, timeout_ms) in &self.sessions {
            out.long(session.0);
            out.int(*timeout_ms);
        }
        out.length(self.acls.len());
        for (key, list) in &self.acls {
            out.long(*key);
            list.encode(out);
        }
    }
}
