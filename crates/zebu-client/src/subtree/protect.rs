//! Sets the ACLs of all nodes of a subtree.

use std::num::NonZeroUsize;

use zebu_proto::client::Request;
use zebu_proto::{AclList, ErrorCode, RequestedAcl};

use crate::{Client, ClientError};

/// Sets the ACL of each of `paths`, and counts the writes in `changed`. The caller lists the paths beforehand, with the root
/// first, because the new ACL may take away the permission to list children. The writes are sent in groups of `together`, and
/// none is repeated.
///
/// `wanted` is asked before each group. It returns a node's new ACL and the version that its present one must have, or `None`
/// to leave the node out. Nodes below the root that have been deleted meanwhile are left out too.
///
/// # Errors
/// Those of `wanted`, or what `failed` makes of the first write that the server has not accepted. No later group is sent.
pub fn set_acls<E>(
    client: &Client,
    paths: &[String],
    together: NonZeroUsize,
    mut wanted: impl FnMut(&str) -> Result<Option<(AclList, i32)>, E>,
    failed: &dyn Fn(&str, ClientError) -> E,
    changed: &mut usize,
) -> Result<(), E> {
    for group in paths.chunks(together.get()) {
        let writes: Vec<_> = group.iter().map(|path| wanted(path)).collect::<Result<_, _>>()?;
        let tickets = Vec::from_iter(group.iter().zip(writes).filter_map(|(path, write)| {
            let (acl, version) = write.map(|(acl, version)| (RequestedAcl::List(acl), version))?;
            Some((
                path,
                client.submit(&Request::SetAcl {
                    path: path.into(),
                    acl,
                    version,
                }),
            ))
        }));
        let mut failure = None;
        for (path, ticket) in tickets {
            match ticket.and_then(|ticket| client.wait(ticket)) {
                Ok(_) => *changed += 1,
                Err(ClientError::Refused(ErrorCode::NoNode)) if *path != paths[0] => {}
                Err(error) => failure = failure.or_else(|| Some(failed(path, error))),
            }
        }
        failure.map_or(Ok(()), Err)?;
    }
    Ok(())
}
