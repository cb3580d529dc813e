//! Prepares the transactions that create and close sessions.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{Owner, SessionId};

use super::{NodeState, Pending, RequestContext};
use crate::{Settings, Tree};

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
        let mut paths = tree.ephemerals(session);
        if !self.records.is_empty() {
            paths.retain(|path| self.records.find(path).is_none());
        }
        let records = self.records.possibly_owned_by(session).filter(|record| {
            let state = record.state.as_ref();
            state.is_some_and(|state| self.session_of(state) == Some(session))
        });
        let mut pending: Vec<String> = records.map(|record| (&*record.path).into()).collect();
        // Remove duplicates: a node that was changed several times is listed once for each change.
        pending.sort_unstable();
        pending.dedup();
        paths.append(&mut pending);
        self.with_descendants(tree, paths)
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
