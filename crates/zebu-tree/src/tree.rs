//! The znode tree and its sessions.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use foldhash::quality::FixedState;
use zebu_proto::quorum::ConfigVersion;
use zebu_proto::{AclList, Id, Owner, Perms, SessionId, Stat, StatPersisted, ValueRef, WallMillis, Zxid};

use crate::acl_table::AclTable;
use crate::apply::signed;
use crate::body::Body;
use crate::edit::Data;
use crate::hash::SeededMap;
use crate::known::LastParent;
use crate::list_cache::ListCache;
use crate::load::unknown_acl;
use crate::node::{Content, Nodes, ROOT, Slot};
use crate::quota::{Quotas, Size};
use crate::snapshot::Captures;
use crate::usage::LastWrite;
use crate::verify::{Charset, Replayed};
use crate::{Rights, Settings, digest};

/// Path below which the server keeps its own nodes.
pub(crate) const SYSTEM: &str = "/zookeeper";
/// Path below which clients create quota nodes.
pub(crate) const QUOTA: &str = "/zookeeper/quota";
/// Path of the node that holds the ensemble configuration.
pub const CONFIG: &str = "/zookeeper/config";

/// The replicated state: znodes, sessions, and the last transaction applied.
pub struct Tree {
    pub(crate) settings: Settings,
    pub(crate) nodes: Nodes,
    pub(crate) acls: AclTable,
    /// Timeout of each session, in milliseconds.
    pub(crate) sessions: BTreeMap<SessionId, i32>,
    /// Ephemeral nodes of each session. Sessions without ephemeral nodes have no entry.
    pub(crate) ephemerals: SeededMap<SessionId, BTreeSet<Slot>>,
    /// Total number of ephemeral nodes.
    pub(crate) ephemeral_count: usize,
    pub(crate) containers: BTreeSet<Slot>,
    pub(crate) ttl_nodes: BTreeSet<Slot>,
    pub(crate) ttl_counts: TtlCounts,
    pub(crate) quotas: Quotas,
    /// Cached subtree sizes, keyed by the slot of the subtree's root. A size is computed when a quota first needs it
    /// and is kept up to date from then on, so recreating the quota does not require another scan of the subtree.
    pub(crate) sizes: SeededMap<Slot, Size>,
    pub(crate) digest: u64,
    /// Number of nodes that have a non-ASCII path and are included in the tree digest.
    pub(crate) foreign_paths: usize,
    /// Cached result of checking whether digest mismatches are caused by the leader's character set. A Java leader that
    /// does not use UTF-8 computes different digests for non-ASCII paths. `None` if there is no cached result.
    pub(crate) charset: Option<Charset>,
    pub(crate) replayed: Replayed,
    /// See [`Tree::differs_since`].
    pub(crate) differs_since: Option<Zxid>,
    pub(crate) digest_log: VecDeque<(Zxid, u64)>,
    pub(crate) last_zxid: Zxid,
    pub(crate) last_write: LastWrite,
    /// Total size of all paths and data, in bytes.
    pub(crate) data_bytes: u64,
    pub(crate) captures: Captures,
    pub(crate) lists: ListCache,
    pub(crate) last_parent: LastParent,
}

/// How many TTL nodes transactions have created and deleted in one tree. Atomic, so that a reader can reset them.
#[derive(Default)]
pub struct TtlCounts {
    pub(crate) created: AtomicUsize,
    pub(crate) deleted: AtomicUsize,
}

impl TtlCounts {
    /// Returns the numbers of created and of deleted nodes.
    pub fn get(&self) -> (u64, u64) {
        (self.created.load(Relaxed) as u64, self.deleted.load(Relaxed) as u64)
    }

    /// Sets both numbers to zero.
    pub fn reset(&self) {
        self.created.store(0, Relaxed);
        self.deleted.store(0, Relaxed);
    }
}

impl Tree {
    /// Creates a tree that contains only the initial nodes.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        let mut tree = Self::without_nodes(settings);
        tree.add_root(&StatPersisted::default(), ValueRef::Bytes(&[]));
        tree.ensure_system_nodes();
        tree
    }

    pub(crate) fn without_nodes(settings: Settings) -> Self {
        Self {
            nodes: Nodes::new(settings.hash_seed),
            acls: AclTable::new(settings.hash_seed),
            sessions: BTreeMap::new(),
            ephemerals: SeededMap::with_hasher(FixedState::with_seed(settings.hash_seed)),
            ephemeral_count: 0,
            containers: BTreeSet::new(),
            ttl_nodes: BTreeSet::new(),
            ttl_counts: TtlCounts::default(),
            quotas: Quotas::default(),
            sizes: SeededMap::with_hasher(FixedState::with_seed(settings.hash_seed)),
            digest: 0,
            foreign_paths: 0,
            charset: None,
            replayed: Replayed::default(),
            differs_since: None,
            digest_log: VecDeque::new(),
            last_zxid: Zxid::ZERO,
            last_write: LastWrite::NONE,
            data_bytes: 0,
            captures: Captures::default(),
            lists: ListCache::new(settings.hash_seed),
            last_parent: LastParent::default(),
            settings,
        }
    }

    /// Returns the counters of TTL nodes. As in Java ZooKeeper, they include the replayed log but not the snapshot.
    pub const fn ttl_counts(&self) -> &TtlCounts {
        &self.ttl_counts
    }

    /// Returns the cache of child lists.
    pub const fn list_cache(&self) -> &ListCache {
        &self.lists
    }

    /// Injects a fault: cached lists survive changes of the children.
    #[cfg(feature = "faults")]
    pub const fn keep_stale_lists(&mut self) {
        self.lists.keeps_stale_lists = true;
    }

    pub(crate) fn add_root(&mut self, stat: &StatPersisted, data: ValueRef<'_>) {
        let prefix = digest::prefix("", data.as_bytes());
        let content = Content {
            data,
            stat,
            acl: crate::acl_table::OPEN,
            prefix,
        };
        self.nodes.insert(ROOT, "", &content, |_, _| prefix);
        self.data_bytes += data.len() as u64;
        self.change_digest("", digest::node(prefix, stat));
    }

    /// Creates `/zookeeper`, `/zookeeper/quota` and `/zookeeper/config` if they are missing. This is not a transaction
    /// and does not change their parents' `cversion`.
    pub(crate) fn ensure_system_nodes(&mut self) {
        let fresh = StatPersisted::default();
        let config = StatPersisted { aversion: -1, ..fresh };
        let readable = AclList::new(alloc::vec![zebu_proto::Acl::new(Perms::READ, "world", "anyone")]);
        for (path, acl, stat) in [
            (SYSTEM, &AclList::OPEN, fresh),
            (QUOTA, &AclList::OPEN, fresh),
            (CONFIG, &readable, config),
        ] {
            if self.find(path).is_none()
                && let Some((parent, name)) = zebu_proto::path::split(path)
                && let Some(parent) = self.find(parent)
            {
                self.insert_node(path, parent, name, Data::new(path, ValueRef::Bytes(&[])), acl, &stat);
            }
        }
    }

    /// Returns the settings that the tree was created with.
    #[must_use]
    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the zxid of the last applied transaction.
    #[must_use]
    pub const fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Returns the tree digest, or 0 if digests are disabled.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        if self.settings.digest { self.digest } else { 0 }
    }

    /// Returns the recent tree digests with their zxids, oldest first. A digest is recorded at regular zxid intervals.
    pub fn digest_log(&self) -> impl Iterator<Item = (Zxid, u64)> + '_ {
        self.digest_log.iter().copied()
    }

    /// Returns the number of nodes, including the root.
    #[must_use]
    pub const fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the total size of all paths and data, in bytes.
    #[must_use]
    pub const fn data_bytes(&self) -> u64 {
        self.data_bytes
    }

    /// Estimates the memory that the tree takes, in bytes. The estimate depends on the content and not on how it came
    /// about, so it is nearly the same on all servers and after a restart.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let indexed = self.ephemeral_count + self.containers.len() + self.ttl_nodes.len();
        (self.nodes.memory_bytes() + self.acls.bytes + 3 * size_of::<Slot>() * indexed) as u64
    }

    /// Returns the number of nodes whose ACL was missing from the loaded snapshot and has not been set since. Only
    /// superusers can access these nodes. See [`Loader`](crate::Loader).
    #[must_use]
    pub fn nodes_with_unknown_acl(&self) -> usize {
        self.acls.nodes_with(&unknown_acl())
    }

    /// Returns the number of nodes whose ACL gives one of `perms` to every client. Looks at each distinct ACL once.
    #[must_use]
    pub fn nodes_open_for(&self, perms: Perms) -> usize {
        self.node_count() - self.acls.nodes_that_withhold(perms)
    }

    /// Returns the total number of ephemeral nodes.
    #[must_use]
    pub const fn ephemeral_count(&self) -> usize {
        self.ephemeral_count
    }

    /// Returns all sessions with their timeouts in milliseconds, sorted by session id.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, i32)> + '_ {
        self.sessions.iter().map(|(session, timeout)| (*session, *timeout))
    }

    /// Returns a session's timeout in milliseconds.
    #[must_use]
    pub fn session_timeout(&self, session: SessionId) -> Option<i32> {
        self.sessions.get(&session).copied()
    }

    /// Returns the sessions that own ephemeral nodes, sorted by id.
    #[must_use]
    pub fn sessions_with_ephemerals(&self) -> Vec<SessionId> {
        let mut sessions: Vec<SessionId> = self.ephemerals.keys().copied().collect();
        sessions.sort_unstable();
        sessions
    }

    /// Returns the sessions that own ephemeral nodes, in no particular order. Unlike
    /// [`Tree::sessions_with_ephemerals`], this does not collect and sort them first.
    pub fn ephemeral_owners(&self) -> impl Iterator<Item = SessionId> + '_ {
        self.ephemerals.keys().copied()
    }

    /// Returns up to `count` of a session's ephemeral paths, starting at position `from`, along with the position to
    /// resume from (`None` at the end). Start with position 0. Callers can release the tree lock between calls.
    #[must_use]
    pub fn ephemerals_from(&self, session: SessionId, from: u32, count: usize) -> (Vec<String>, Option<u32>) {
        let Some(slots) = self.ephemerals.get(&session) else {
            return (Vec::new(), None);
        };
        let mut rest = slots.range(from..);
        let paths = rest.by_ref().take(count).map(|slot| self.path_of(*slot)).collect();
        (paths, rest.next().copied())
    }

    /// Returns how many ephemeral nodes a session owns.
    #[must_use]
    pub fn ephemerals_of(&self, session: SessionId) -> usize {
        self.ephemerals.get(&session).map_or(0, BTreeSet::len)
    }

    /// Returns the paths of a session's ephemeral nodes.
    #[must_use]
    pub fn ephemerals(&self, session: SessionId) -> Vec<String> {
        self.ephemerals
            .get(&session)
            .into_iter()
            .flatten()
            .map(|slot| self.path_of(*slot))
            .collect()
    }

    /// Returns the node at `path`. The empty string and `/` both denote the root.
    #[must_use]
    #[inline]
    pub fn node(&self, path: &str) -> Option<NodeView<'_>> {
        self.find(path).map(|slot| self.node_in(slot))
    }

    #[inline]
    pub(crate) fn node_in(&self, slot: Slot) -> NodeView<'_> {
        let body = self.nodes.body(slot);
        NodeView { tree: self, slot, body }
    }

    /// Returns the number of nodes below `path`, not counting the node at `path` itself. Takes a few milliseconds in a
    /// tree of a million nodes.
    #[must_use]
    pub fn descendants(&self, path: &str) -> Option<usize> {
        let top = self.find(path)?;
        if top == ROOT {
            return Some(self.nodes.len() - 1);
        }
        Some(self.count_below(top, |_| true))
    }

    /// Like [`Tree::descendants`], but leaves out ephemeral nodes.
    #[must_use]
    pub fn lasting_descendants(&self, path: &str) -> Option<usize> {
        let owner = |slot| self.settings.owner_rules.owner(self.nodes.stat(slot).ephemeral_owner);
        Some(self.count_below(self.find(path)?, |slot| !matches!(owner(slot), Owner::Session(_))))
    }

    fn count_below(&self, top: Slot, counts: impl Fn(Slot) -> bool) -> usize {
        // Count a small subtree by walking it, at about 85 ns per node in a large tree. For a large subtree, a
        // sequential scan of the node storage is faster: it also visits unrelated nodes, but takes only 2 ns per node.
        const FEW: usize = 10_000;
        let walk = self.subtree(top).skip(1).take(FEW);
        match walk.fold((0, 0), |(all, counted), slot| {
            (all + 1, counted + usize::from(counts(slot)))
        }) {
            (..FEW, counted) => counted,
            _ => self.nodes.count_below(top, counts),
        }
    }

    /// Returns the paths of the containers and TTL nodes that have expired.
    ///
    /// A container expires when its last child is deleted. A container that never had a child expires after
    /// `never_used_ms_max` without a write (0 means never). A TTL node expires once it has no children and has not been
    /// written to within its TTL.
    ///
    /// Source: `org.apache.zookeeper.server.ContainerManager.getCandidates`.
    #[must_use]
    pub fn expired_containers(&self, now_ms: i64, never_used_ms_max: i64) -> Vec<String> {
        self.expired_containers_in(0..self.slots(), now_ms, never_used_ms_max)
    }

    /// Like [`Tree::expired_containers`], but examines only a range of slots, so callers can scan a large tree in
    /// several steps. All slot numbers are less than [`Tree::slots`].
    #[must_use]
    pub fn expired_containers_in(&self, slots: Range<u32>, now_ms: i64, never_used_ms_max: i64) -> Vec<String> {
        let candidates = self.containers.range(slots.clone()).chain(self.ttl_nodes.range(slots));
        let expired = candidates.filter(|slot| self.is_container_over(**slot, now_ms, never_used_ms_max));
        expired.map(|slot| self.path_of(*slot)).collect()
    }

    /// Returns the number of slots (numbered positions for nodes) in the tree's storage, including vacant ones.
    #[must_use]
    pub fn slots(&self) -> u32 {
        self.nodes.end()
    }

    fn is_container_over(&self, slot: Slot, now_ms: i64, never_used_ms_max: i64) -> bool {
        let Body { stat, children, .. } = self.nodes.body(slot);
        let idle_ms = now_ms.saturating_sub(stat.mtime);
        children.count() == 0
            && match self.settings.owner_rules.owner(stat.ephemeral_owner) {
                Owner::Container => stat.cversion > 0 || (never_used_ms_max != 0 && idle_ms > never_used_ms_max),
                Owner::Ttl(ttl_ms) => ttl_ms != 0 && idle_ms > ttl_ms,
                Owner::None | Owner::Session(_) => false,
            }
    }

    // Crate-internal functions.

    pub(crate) fn find(&self, path: &str) -> Option<Slot> {
        if path.is_empty() || path == "/" {
            return Some(ROOT);
        }
        self.nodes.find_path(path.as_bytes().strip_prefix(b"/")?)
    }

    pub(crate) fn find_child(&self, parent: Slot, name: &str) -> Option<Slot> {
        self.nodes.find(parent, name.as_bytes())
    }

    /// Returns the path of a node. The root's path is empty.
    pub(crate) fn path_of(&self, slot: Slot) -> String {
        let mut path = Vec::new();
        self.push_path(slot, &mut path);
        String::from_utf8(path).expect("names come from strings")
    }

    /// Appends a node's path to `out`.
    pub(crate) fn push_path(&self, slot: Slot, out: &mut Vec<u8>) {
        let way_up = || core::iter::successors(Some(slot), |at| Some(self.nodes.parent(*at)));
        let names = || {
            way_up()
                .take_while(|at| *at != ROOT)
                .map(|at| self.nodes.name_bytes(at))
        };
        let mut end = out.len() + names().map(|name| name.len() + 1).sum::<usize>();
        out.resize(end, b'/');
        for name in names() {
            out[end - name.len()..end].copy_from_slice(name);
            end -= name.len() + 1;
        }
    }

    /// Iterates over a node and its descendants, parents before children.
    pub(crate) fn subtree(&self, top: Slot) -> impl Iterator<Item = Slot> + '_ {
        let mut at = Some(top);
        core::iter::from_fn(move || {
            let slot = at?;
            at = self.next_in_subtree(top, slot);
            Some(slot)
        })
    }

    fn next_in_subtree(&self, top: Slot, slot: Slot) -> Option<Slot> {
        self.nodes.first_child(slot).or_else(|| self.next_beyond(top, slot))
    }

    /// Returns the next node in a depth-first walk of the subtree at `top`, skipping the descendants of `slot`.
    fn next_beyond(&self, top: Slot, slot: Slot) -> Option<Slot> {
        let mut at = slot;
        while at != top {
            if let Some(next) = self.nodes.next_sibling(at) {
                return Some(next);
            }
            at = self.nodes.parent(at);
        }
        None
    }

    /// Returns the size of a subtree and caches it.
    pub(crate) fn size(&mut self, top: Slot) -> Size {
        let mut size = Size::default();
        let mut at = Some(top);
        while let Some(slot) = at {
            let (more, next) = match self.sizes.get(&slot) {
                Some(known) => (*known, self.next_beyond(top, slot)),
                None => {
                    let bytes = signed(self.nodes.data(slot).len());
                    (Size { count: 1, bytes }, self.next_in_subtree(top, slot))
                }
            };
            size.count += more.count;
            size.bytes += more.bytes;
            at = next;
        }
        self.sizes.insert(top, size);
        size
    }

    /// Returns a node's ACL.
    pub(crate) fn acl(&self, slot: Slot) -> &Rights {
        self.acls.rights(self.nodes.acl(slot))
    }

    /// Writes the ensemble configuration into [`CONFIG`]. Each server does this when it starts serving clients. The
    /// write is not a transaction, and the digest does not cover this node.
    ///
    /// Source: `ZKDatabase.initConfigInZKDatabase`.
    pub fn set_config(&mut self, text: &[u8], version: Zxid, now: WallMillis) {
        let Some(slot) = self.find(CONFIG) else { return };
        self.set_data(CONFIG, slot, Data::new(CONFIG, ValueRef::Bytes(text)), |stat| {
            stat.mzxid = version;
            stat.mtime = now.0;
            stat.version = -1;
        });
    }

    /// Returns the version of the configuration in [`CONFIG`]: the zxid of the reconfiguration that created it, or 0 if
    /// no leader has used this configuration yet.
    #[must_use]
    pub fn config_version(&self) -> ConfigVersion {
        ConfigVersion(self.node(CONFIG).map_or(0, |node| node.stored_stat().mzxid.0))
    }

    /// Sets the last applied zxid without applying a transaction. Needed when a new epoch starts, and after a tree has
    /// been loaded.
    pub fn set_last_zxid(&mut self, zxid: Zxid) {
        self.last_zxid = zxid;
    }
}

/// Returns the CRC-32 of a node's path and data, computing it if it is not cached.
pub(crate) fn digest_prefix(path: &str, body: &Body<'_>, value: ValueRef<'_>) -> u32 {
    body.prefix.unwrap_or_else(|| digest::prefix(path, value.as_bytes()))
}

/// The properties of a node that [`Pending`](crate::Pending) needs in order to check write requests.
pub(crate) struct State<'a> {
    pub(crate) stat: StatPersisted,
    pub(crate) acl: &'a Rights,
    pub(crate) children: u32,
    pub(crate) data_len: usize,
    pub(crate) digest_prefix: u32,
}

/// A read-only view of a node.
#[derive(Clone, Copy)]
pub struct NodeView<'a> {
    tree: &'a Tree,
    slot: Slot,
    /// The node's decoded fields. They are all decoded up front, because most callers need several of them.
    body: Body<'a>,
}

impl<'a> NodeView<'a> {
    /// Returns the node's data.
    #[must_use]
    pub fn data(&self) -> ValueRef<'a> {
        self.tree.nodes.value(&self.body)
    }

    /// Returns the node's metadata as clients see it.
    #[must_use]
    pub fn stat(&self) -> Stat {
        let stat = self.body.stat;
        stat.to_stat(self.data().len(), self.children_count(), self.tree.settings.owner_rules)
    }

    /// Returns the node's metadata as stored in snapshots.
    #[must_use]
    pub const fn stored_stat(&self) -> StatPersisted {
        self.body.stat
    }

    /// Returns the node's ACL.
    #[must_use]
    pub fn acl(&self) -> &'a AclList {
        self.rights().list()
    }

    /// Returns whether the node's ACL grants any of the `wanted` permissions to a client with these identities.
    #[must_use]
    pub fn permits(&self, wanted: Perms, ids: &[Id]) -> bool {
        self.rights().permits(wanted, ids, &self.tree.settings)
    }

    fn rights(&self) -> &'a Rights {
        self.tree.acls.rights(self.body.acl)
    }

    /// Returns how many children the node has.
    #[must_use]
    pub const fn children_count(&self) -> u32 {
        self.body.children.count()
    }

    /// Returns the names of the node's children, in no particular order. Clients get theirs from
    /// [`NodeView::encode_children`].
    pub fn children(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let nodes = &self.tree.nodes;
        nodes.child_slots(self.slot).map(|slot| nodes.name(slot))
    }

    /// Returns the node's children with their names, in the order of [`NodeView::children`].
    pub fn child_nodes(&self) -> impl Iterator<Item = (&'a str, Self)> + use<'a> {
        let tree = self.tree;
        let slots = tree.nodes.child_slots(self.slot);
        slots.map(|slot| (tree.nodes.name(slot), tree.node_in(slot)))
    }

    /// Returns the tree and the node's slot.
    pub(crate) const fn place(&self) -> (&'a Tree, Slot) {
        (self.tree, self.slot)
    }

    /// Returns the node properties that [`Pending`](crate::Pending) needs in order to check write requests. `path` must
    /// be this node's path.
    pub(crate) fn state(&self, path: &str) -> State<'a> {
        let data = self.data();
        State {
            stat: self.body.stat,
            acl: self.rights(),
            children: self.children_count(),
            data_len: data.len(),
            digest_prefix: digest_prefix(path, &self.body, data),
        }
    }
}
