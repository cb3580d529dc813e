//! Prepares the transactions that restore the tree from a snapshot. Unlike client writes, these transactions set
//! version numbers to given values instead of incrementing them.

use alloc::vec::Vec;

use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{SessionId, StatPersisted, path};

use super::{NodeState, Pending, RequestContext, owner};
use crate::restore_marker::{RESTORE_MARKER, RUNNING, UnfinishedRestore, is_marker};
use crate::tree::{CONFIG, QUOTA, SYSTEM};
use crate::{Rights, Tree, digest, quota};

impl Pending {
    /// Returns a single transaction that makes all `changes`, without checking permissions or quotas. Version numbers
    /// are written exactly as given, except that a create always increases the parent's `cversion`.
    ///
    /// Skips changes that are no longer possible, for example because a node has since expired. If none remain, returns
    /// `None`, and `context.zxid` stays free for the next transaction.
    ///
    /// # Panics
    /// - If an ACL change is combined with other changes. Java servers do not accept ACL changes inside a multi.
    /// - If a change does not create, delete or modify a node.
    pub fn prepare_exactly(
        &mut self,
        tree: &Tree,
        context: &RequestContext<'_>,
        changes: Vec<Txn>,
    ) -> Option<TxnRecord> {
        let is_alone = changes.len() == 1;
        self.begin();
        let mut possible = Vec::with_capacity(changes.len());
        for change in changes {
            assert!(
                is_alone || !matches!(change, Txn::SetAcl { .. }),
                "a multi must not change ACLs"
            );
            possible.extend(self.change_exactly(tree, context, change));
        }
        let txn = match possible.len() {
            0 | 1 => possible.pop()?,
            _ => Txn::Multi(possible),
        };
        Some(self.record(tree.settings(), context, Ok(txn)))
    }

    /// Returns the transaction that marks a running restore as interrupted, or `None` if none is marked as running.
    pub fn interrupt_restore(&mut self, tree: &Tree, context: &RequestContext<'_>) -> Option<TxnRecord> {
        self.node(tree, RESTORE_MARKER)
            .filter(|marker| marker.stat.version == RUNNING)?;
        self.prepare_exactly(tree, context, UnfinishedRestore::interrupt())
    }

    /// Records `change` as pending and returns it. Returns `None` if the change cannot be made, for example because the
    /// node to create already exists. For a create, raises `parent_cversion` if necessary, so that it exceeds the
    /// parent's current `cversion`.
    fn change_exactly(&mut self, tree: &Tree, context: &RequestContext<'_>, mut change: Txn) -> Option<Txn> {
        let zxid = context.zxid;
        match &mut change {
            Txn::Create(create) => {
                let (parent_path, _) = path::split(&create.path)?;
                let parent = self.node(tree, parent_path)?;
                if self.node(tree, &create.path).is_some() {
                    return None;
                }
                let cversion = parent.stat.cversion;
                create.parent_cversion = create.parent_cversion.max(cversion.saturating_add(1));
                self.change(zxid, parent_path, parent, |parent| {
                    parent.add_child(zxid, create.parent_cversion)
                });
                let mut node = NodeState {
                    slot: None,
                    stat: StatPersisted {
                        czxid: zxid,
                        mzxid: zxid,
                        pzxid: zxid,
                        ctime: context.time.0,
                        mtime: context.time.0,
                        ephemeral_owner: owner(create.kind, SessionId::NONE).raw(self.owner_rules),
                        ..StatPersisted::default()
                    },
                    acl: Rights::new(create.acl.clone(), &self.hash),
                    children: 0,
                    data_len: create.data.len(),
                    digest_prefix: digest::prefix(&create.path, create.data.as_bytes()),
                    digest: None,
                };
                self.count_in(&create.path, &mut node);
                self.put(zxid, &create.path, Some(node));
            }
            Txn::Delete { path } => {
                let is_fixed = matches!(path.as_str(), "" | "/" | SYSTEM | QUOTA | CONFIG);
                let node = self.node(tree, path)?;
                if is_fixed || is_marker(path, node.stat.version) || quota::is_fatal(path) || node.children > 0 {
                    return None;
                }
                self.remove(tree, zxid, path);
            }
            Txn::SetData { path, data, version } => {
                let node = self.node(tree, path)?;
                self.change(zxid, path, node, |node| {
                    node.set_data(context, data.len(), digest::prefix(path, data.as_bytes()), *version)
                });
            }
            Txn::SetAcl { path, acl, version } => {
                let node = self.node(tree, path)?;
                let rights = Rights::new(acl.clone(), &self.hash);
                self.change(zxid, path, node, |node| {
                    node.stat.aversion = *version;
                    node.acl = rights;
                });
            }
            Txn::DeleteContainer { .. }
            | Txn::Reconfig { .. }
            | Txn::Check { .. }
            | Txn::Multi(_)
            | Txn::CreateSession { .. }
            | Txn::CloseSession { .. }
            | Txn::Error { .. } => unreachable!("only nodes are restored"),
        }
        Some(change)
    }
}
