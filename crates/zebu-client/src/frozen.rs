//! Answers requests from a tree in memory, so that code written for a server also reads backups.

use zebu_proto::client::{Request, kind};
use zebu_proto::jute::Write as _;
use zebu_proto::{Acl, AclList, ErrorCode, Owner, Stat};

/// A tree that never changes. All methods but [`FrozenTree::stat`] are called only for nodes that exist.
pub trait FrozenTree: Send + Sync {
    /// Returns a node's Stat, or `None` if the node does not exist.
    fn stat(&self, path: &str) -> Option<Stat>;
    /// Returns a node's data, or `None` if the data is null.
    fn data(&self, path: &str) -> Option<Vec<u8>>;
    /// Returns a node's kind.
    fn owner(&self, path: &str) -> Owner;
    /// Returns a node's ACL.
    fn acl(&self, path: &str) -> Vec<Acl>;
    /// Returns the names of a node's children, in any order.
    fn children(&self, path: &str) -> Vec<String>;
    /// Returns the number of nodes below a node.
    fn descendants(&self, path: &str) -> usize;
}

/// Returns the body of the reply. ACLs are not checked: the user can read the tree's files anyway.
pub(crate) fn answer(tree: &dyn FrozenTree, request: &Request<'_>) -> Result<Vec<u8>, ErrorCode> {
    let find = |path: &str| tree.stat(path).ok_or(ErrorCode::NoNode);
    let mut body = Vec::new();
    match request {
        Request::Exists { path, .. } => find(path)?.encode(&mut body),
        Request::GetData { path, .. } if let Some(subject) = kind::subject(path) => {
            let stat = find(subject)?;
            body.buffer(Some(kind::encode(tree.owner(subject)).as_bytes()));
            stat.encode(&mut body);
        }
        Request::GetData { path, .. } => {
            let stat = find(path)?;
            body.buffer(tree.data(path).as_deref());
            stat.encode(&mut body);
        }
        Request::GetAcl { path } => {
            let stat = find(path)?;
            AclList::new(tree.acl(path)).encode(&mut body);
            stat.encode(&mut body);
        }
        Request::GetChildren2 { path, .. } => {
            let stat = find(path)?;
            let children = tree.children(path);
            body.length(children.len());
            children.iter().for_each(|name| body.string(name));
            stat.encode(&mut body);
        }
        Request::GetAllChildrenNumber { path } => {
            find(path)?;
            body.length(tree.descendants(path));
        }
        Request::GetEphemerals { .. } | Request::WhoAmI => body.length(0),
        Request::Sync { .. } | Request::Auth { .. } | Request::CloseSession => {}
        _ => return Err(ErrorCode::NotReadOnly),
    }
    Ok(body)
}
