//! Prepares the operations of a multi that have a floor. [`zebu_proto::client::raise`] describes the request.

use zebu_proto::client::raise::Number;
use zebu_proto::txn::Txn;
use zebu_proto::{ErrorCode, Perms, path};

use super::{Pending, Prepared, RequestContext, check};
use crate::Tree;

impl Pending {
    /// Raises the number that `txn`, which was just prepared, has incremented. After an error, the caller must undo the
    /// whole request.
    #[cold]
    pub(super) fn raise(&mut self, tree: &Tree, context: &RequestContext<'_>, mut txn: Txn, floor: u32) -> Prepared {
        let (number, path, recorded) = if let Txn::Create(create) = &mut txn {
            let parent = path::event_parent(&create.path);
            (Number::Counter, parent, &mut create.parent_cversion)
        } else if let Txn::SetData { path, version, .. } = &mut txn {
            (Number::Version, path.as_str(), version)
        } else {
            return Ok(txn);
        };
        check(number.may_rise(path, floor), ErrorCode::BadArguments)?;
        let node = self.node(tree, path).ok_or(ErrorCode::NoNode)?;
        check(
            node.acl.permits(Perms::ADMIN, context.ids, tree.settings()),
            ErrorCode::NoAuth,
        )?;
        // A counter that has wrapped is recorded as negative, and so is above every floor.
        if floor > recorded.cast_unsigned() {
            *recorded = floor.cast_signed();
            self.change(context.zxid, path, node, |node| match number {
                Number::Counter => node.stat.cversion = *recorded,
                Number::Version => node.stat.version = *recorded,
            });
        }
        Ok(txn)
    }
}
