//! A loaded tree in the form that the client works with.

use zebu_client::subtree::{Node, Numbers, Subtree, is_sequential};
use zebu_client::{FrozenTree, child_path};
use zebu_proto::{Acl, Owner, SessionId, Stat};
use zebu_tree::Tree;

use super::Loaded;

impl Loaded {
    /// Returns the node at `path` with its ancestors and descendants, or `None` if it did not exist.
    #[must_use]
    pub fn subtree(&self, path: &str) -> Option<Subtree> {
        let ends = path.match_indices('/').skip(1);
        let ancestors = ends
            .map(|(end, _)| self.node(path[..end].into()))
            .collect::<Option<_>>()?;
        let (mut nodes, mut pending) = (Vec::new(), vec![path.to_owned()]);
        while let Some(path) = pending.pop() {
            let mut names: Vec<&str> = self.tree.node(&path)?.children().collect();
            names.sort_unstable();
            pending.extend(names.iter().rev().map(|name| child_path(&path, name)));
            nodes.push(self.node(path)?);
        }
        Some(Subtree {
            ancestors,
            nodes,
            fallback_acl: None,
        })
    }

    fn node(&self, path: String) -> Option<Node> {
        let node = self.tree.node(&path)?;
        let parent = self.tree.node(zebu_proto::path::event_parent(&path));
        Some(Node {
            data: node.data().as_option().map(<[u8]>::to_vec),
            acl: node.acl().to_vec(),
            owner: owner(&self.tree, node.stored_stat().ephemeral_owner),
            numbers: Numbers {
                counter: node.stored_stat().cversion.cast_unsigned(),
                version: node.stored_stat().version.cast_unsigned(),
            },
            is_sequential: parent.is_some_and(|parent| is_sequential(&path, &parent.stat())),
            path,
        })
    }
}

/// Reads the stored owner of a node. Recognizes TTL nodes without the settings of the server that wrote them.
pub(super) fn owner(tree: &Tree, raw: i64) -> Owner {
    let ttl_ms = tree.hidden_ttl_ms(SessionId(raw));
    ttl_ms.map_or_else(|| tree.settings().owner_rules.owner(raw), Owner::Ttl)
}

impl FrozenTree for Loaded {
    fn stat(&self, path: &str) -> Option<Stat> {
        let node = self.tree.node(path)?;
        let mut stat = node.stat();
        if matches!(owner(&self.tree, node.stored_stat().ephemeral_owner), Owner::Ttl(_)) {
            stat.ephemeral_owner = 0;
        }
        Some(stat)
    }

    fn data(&self, path: &str) -> Option<Vec<u8>> {
        self.tree.node(path)?.data().as_option().map(<[u8]>::to_vec)
    }

    fn owner(&self, path: &str) -> Owner {
        let node = self.tree.node(path);
        node.map_or(Owner::None, |node| {
            owner(&self.tree, node.stored_stat().ephemeral_owner)
        })
    }

    fn acl(&self, path: &str) -> Vec<Acl> {
        self.tree.node(path).map_or_else(Vec::new, |node| node.acl().to_vec())
    }

    fn children(&self, path: &str) -> Vec<String> {
        self.tree
            .node(path)
            .map_or_else(Vec::new, |node| node.children().map(String::from).collect())
    }

    fn descendants(&self, path: &str) -> usize {
        self.tree.descendants(path).unwrap_or(0)
    }
}
