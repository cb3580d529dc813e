//! Prepares the transactions that create and close sessions.

use alloc::borrow::ToOwned;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{Owner, SessionId};

use super::{NodeState, Pending, RequestContext};
use crate::{Settings, Tree};

/// Maximum number of ephemeral nodes that one multi deletes. Readers wait while a transaction is applied.
const DELETIONS_MAX: usize = 256;
/// Bytes that a closeSession transaction needs for each path, besides the path: its length.
const LISTED_BYTES: usize = 4;
/// Bytes that a multi needs for each deletion, besides the path: the type and two lengths.
pub(super) const DELETION_BYTES: usize = 12;

impl Pending {
    /// Returns the transaction that creates a session.
    pub fn create_session(&mut self, settings: &Settings, context: &RequestContext<'_>, timeout_ms: i32) -> TxnRecord {
        self.begin();
        self.record(settings, context, Ok(Txn::CreateSession { timeout_ms }))
    }

    /// Returns a transaction that deletes a single ephemeral node. Needed before closing a session that has too many
    /// ephemeral nodes for one transaction.
    pub fn delete_ephemeral(&mut self, tree: &Tree, context: &RequestContext<'_>, path: &str) -> TxnRecord {
        self.begin();
        self.remove(tree, context.zxid, path);
        self.record(tree.settings(), context, Ok(Txn::Delete { path: path.to_owned() }))
    }

    /// Returns a transaction that deletes the first of `paths`, and as many more as fit. Removes them from `paths`.
    pub fn delete_ephemerals(
        &mut self,
        tree: &Tree,
        context: &RequestContext<'_>,
        paths: &mut VecDeque<String>,
    ) -> TxnRecord {
        let mut room = Room::new(DELETIONS_MAX, tree.settings().txn_bytes_max);
        let count = paths
            .iter()
            .take_while(|path| room.take(path.len() + DELETION_BYTES))
            .count();
        if count == 1
            && let Some(path) = paths.pop_front()
        {
            return self.delete_ephemeral(tree, context, &path);
        }
        self.begin();
        let mut deletions = Vec::with_capacity(count);
        for path in paths.drain(..count) {
            self.remove(tree, context.zxid, &path);
            deletions.push(Txn::Delete { path });
        }
        self.record(tree.settings(), context, Ok(Txn::Multi(deletions)))
    }

    /// Returns the session that owns the node at `path` once the transactions in flight are applied.
    #[must_use]
    pub fn ephemeral_owner(&self, tree: &Tree, path: &str) -> Option<SessionId> {
        self.session_of(&self.node(tree, path)?)
    }

    pub(super) fn close_session(&mut self, tree: &Tree, context: &RequestContext<'_>) -> Txn {
        let paths = self.ephemerals(tree, context.session);
        for path in &paths {
            self.remove(tree, context.zxid, path);
        }
        Txn::CloseSession {
            paths: tree.settings().close_session_txn.then_some(paths),
        }
    }

    /// Returns the nodes to delete when `session` is closed: its ephemeral nodes and everything below them. Takes all
    /// transactions in flight into account. Children come before their parents.
    #[must_use]
    pub fn ephemerals(&self, tree: &Tree, session: SessionId) -> Vec<String> {
        self.first_ephemerals(tree, session, usize::MAX, usize::MAX).0
    }

    /// Like [`Pending::ephemerals`], but stops at `nodes_max` paths, or at `bytes_max` bytes in a closeSession
    /// transaction. The first path is returned whatever its length. Also returns whether the list is complete.
    #[must_use]
    pub fn first_ephemerals(
        &self,
        tree: &Tree,
        session: SessionId,
        nodes_max: usize,
        bytes_max: usize,
    ) -> (Vec<String>, bool) {
        let slots = tree.ephemerals.get(&session).into_iter().flatten();
        let unchanged = slots
            .map(|slot| tree.path_of(*slot))
            .filter(|path| self.records.find(path).is_none());
        let records = self.records.possibly_owned_by(session).filter(|record| {
            let state = record.state.as_ref();
            state.is_some_and(|state| self.session_of(state) == Some(session))
        });
        let mut pending: Vec<&str> = records.map(|record| &*record.path).collect();
        // Remove duplicates: a node that was changed several times is listed once for each change.
        pending.sort_unstable();
        pending.dedup();
        let room = Room::new(nodes_max, bytes_max);
        let (owned, has_all_owned) = room.fill(unchanged.chain(pending.into_iter().map(String::from)));
        let (paths, has_all_below) = room.fill(self.with_descendants(tree, owned).into_iter());
        (paths, has_all_owned && has_all_below)
    }

    /// Returns `paths` together with all nodes below them.
    ///
    /// An ephemeral node normally has no children. But a change of settings, such as turning off
    /// `extendedTypesEnabled`, can make an existing node with children count as ephemeral. The close-session
    /// transaction must then list the children too. Java servers delete only the listed nodes, and would keep the
    /// orphans in memory until they restart.
    fn with_descendants(&self, tree: &Tree, paths: Vec<String>) -> Vec<String> {
        let has_children = |path: &String| match self.records.find(path) {
            Some(record) => record.state.as_ref().is_some_and(|state| state.children > 0),
            None => tree.find(path).is_some_and(|slot| tree.nodes.children_count(slot) > 0),
        };
        let tops: Vec<&String> = paths.iter().filter(|path| has_children(path)).collect();
        if tops.is_empty() {
            return paths;
        }
        let mut all = BTreeSet::new();
        for top in tops {
            let slots = tree.find(top).into_iter().flat_map(|top| tree.subtree(top));
            all.extend(slots.map(|slot| tree.path_of(slot)));
            let is_below = |path: &str| {
                path.strip_prefix(top.as_str())
                    .is_some_and(|rest| rest.starts_with('/'))
            };
            let records = self.records.iter().filter(|record| is_below(&record.path));
            all.extend(records.map(|record| String::from(&*record.path)));
        }
        all.extend(paths.iter().cloned());
        // A path sorts after the paths of its ancestors, so reversing the order puts children before their parents.
        let is_there = |path: &String| self.records.find(path).is_none_or(|record| record.state.is_some());
        all.into_iter().rev().filter(is_there).collect()
    }

    /// Returns the session that owns an ephemeral node.
    pub(super) const fn session_of(&self, state: &NodeState) -> Option<SessionId> {
        match self.owner_rules.owner(state.stat.ephemeral_owner) {
            Owner::Session(session) => Some(session),
            Owner::None | Owner::Container | Owner::Ttl(_) => None,
        }
    }
}

/// The room that is left in a list with a limited length and size. The first entry always fits.
#[derive(Clone, Copy)]
struct Room {
    entries: usize,
    bytes: usize,
    is_empty: bool,
}

impl Room {
    const fn new(entries: usize, bytes: usize) -> Self {
        Self {
            entries,
            bytes,
            is_empty: true,
        }
    }

    /// Counts an entry of this size, and returns whether it fits.
    const fn take(&mut self, bytes: usize) -> bool {
        let fits = self.is_empty || self.entries > 0 && bytes <= self.bytes;
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
        self.is_empty = false;
        fits
    }

    /// Returns the first paths that fit, and whether these are all.
    fn fill(mut self, paths: impl Iterator<Item = String>) -> (Vec<String>, bool) {
        let mut fits = true;
        let first = paths.take_while(|path| {
            fits = self.take(path.len() + LISTED_BYTES);
            fits
        });
        (first.collect(), fits)
    }
}
