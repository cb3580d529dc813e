//! The node that marks a partly restored tree.
//!
//! A restore creates the marker before its first change, and deletes it after its last. The marker is an ordinary node,
//! so it reaches every member, log and snapshot together with the changes, also on Java servers.
//!
//! The state is the marker's data version. Under a Java leader, any client can create a node with this name, but would
//! need four billion writes to give it one of these versions. The data is only for people.

use alloc::vec;
use alloc::vec::Vec;

use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn};
use zebu_proto::{Acl, AclList, Perms, Value, Zxid};

use crate::Tree;

/// Path of the node that exists while a snapshot is partly restored.
pub const RESTORE_MARKER: &str = "/zookeeper/zebu-restore";

/// The marker's data version while the restore runs.
pub(crate) const RUNNING: i32 = -2;
/// The marker's data version once the restore was interrupted.
pub(crate) const INTERRUPTED: i32 = -3;

/// A restore that has begun to change the tree, and is not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnfinishedRestore {
    /// Whether no server continues the restore, so that an operator has to decide.
    pub is_interrupted: bool,
    /// The transaction that created the marker. Earlier transactions have the old data.
    pub began: Zxid,
}

impl UnfinishedRestore {
    /// What an operator can do about an interrupted restore.
    pub const REMEDY: &str = "send the snapshot to the leader again (POST /commands/restore), or keep the data as it is (POST /commands/restore?abandon=true, or delete /zookeeper/zebu-restore as the superuser)";

    /// Returns the changes that mark a restore as running, for [`crate::Pending::prepare_exactly`].
    #[must_use]
    pub fn mark() -> Vec<Txn> {
        let create = Txn::Create(CreateTxn {
            kind: CreateTxnKind::Create { ephemeral: false },
            path: RESTORE_MARKER.into(),
            data: Value::NULL,
            acl: AclList::new(vec![Acl::new(Perms::READ, "world", "anyone")]),
            parent_cversion: 0,
        });
        vec![create, set(RUNNING, "the restore of a snapshot has begun")]
    }

    /// Returns the changes that remove the marker.
    #[must_use]
    pub fn unmark() -> Vec<Txn> {
        let path = RESTORE_MARKER.into();
        // Reset the version first: a node that still marks a restore is never deleted by one.
        vec![set(0, ""), Txn::Delete { path }]
    }

    pub(crate) fn interrupt() -> Vec<Txn> {
        vec![set(INTERRUPTED, "the restore of a snapshot was interrupted")]
    }
}

fn set(version: i32, text: &str) -> Txn {
    Txn::SetData {
        path: RESTORE_MARKER.into(),
        data: Value::from_option(Some(text.as_bytes())),
        version,
    }
}

/// Returns whether the node at `path` with this data version marks a restore.
pub(crate) fn is_marker(path: &str, version: i32) -> bool {
    matches!(version, RUNNING | INTERRUPTED) && path == RESTORE_MARKER
}

impl Tree {
    /// Returns the restore that this tree contains only a part of, if there is one.
    #[must_use]
    pub fn unfinished_restore(&self) -> Option<UnfinishedRestore> {
        let stat = self.node(RESTORE_MARKER)?.stored_stat();
        is_marker(RESTORE_MARKER, stat.version).then(|| UnfinishedRestore {
            // A restore ends with its leader's epoch, but a Java successor does not record that.
            is_interrupted: stat.version == INTERRUPTED || stat.mzxid.epoch() < self.last_zxid.epoch(),
            began: stat.czxid,
        })
    }
}
