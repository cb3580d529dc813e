//! Sets one ACL on a whole subtree, as `setAcl -R` of the shell does.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use serde_json::json;
use zebu_client::subtree::{self, AclFate, AclWrites, SubtreeError};
use zebu_client::{Client, ClientError};
use zebu_http::{Request, StatusCode};
use zebu_proto::{Acl, AclList, Perms};
use zebu_tree::{NodeView, Tree};

use super::acl_changes::{AclChanges, Kind};
use super::caller::Caller;
use super::own_client::OwnClient;
use super::walk::{Limits, Walk};
use super::{Answer, Console, Refusal, acls, body, nodes, while_holding};
use crate::state::shared::Shared;

/// Handles `PUT subtree`. The body is that of `PUT acl`. Parameters: `path` and `dryRun`. With `compared`, which a dry run has
/// answered, nothing is changed unless the ACLs to replace are those that the dry run has shown.
pub(super) async fn set(shared: &Arc<Shared>, console: &Console, caller: Caller, mut request: Request) -> Answer {
    let (root, is_dry_run) = (nodes::path_of(&request)?.to_owned(), nodes::switch(&request, "dryRun")?);
    let previewed = request.parameter("compared").map(str::to_owned);
    if subtree::is_reserved(&root) {
        return Err(SubtreeError::Reserved(root).into());
    }
    caller.check_change(nodes::serving(shared)?.tree(), &root, Perms::ADMIN)?;
    let text = body::receive(shared, &mut request, shared.clients.frame_bytes_max).await?;
    let own = OwnClient::new(shared, console, caller)?;
    let room = Limits::of(shared).reserve(shared, console).await;
    while_holding(room, shared, move |shared| {
        let acl = acls::parse(shared, own.caller.peer, text.bytes())?;
        drop(text);
        let survey = Survey::make(shared, &own.caller, &root, &acl)?;
        let compared = format!("{:x}", hash(&survey.replaced));
        if previewed.is_some_and(|previewed| previewed != compared) {
            return Err(conflict(
                "Another client has created a znode or changed an ACL since the preview. Nothing was changed."
                    .to_owned(),
            ));
        }
        let mut outcome = json!({
            "path": root,
            "nodes": survey.paths.len(),
            "acls": survey.changes.describe(),
            "loses": survey.loses,
            "compared": compared,
        });
        if !is_dry_run {
            outcome["changed"] = own.in_session(|client| survey.apply(shared, client, &acl))?;
        }
        Ok(outcome)
    })
    .await
}

struct Survey {
    /// All nodes, the root first.
    paths: Vec<String>,
    /// The new ACL, as the server will store it.
    stored: AclList,
    /// The hashes of the other ACLs that the nodes have. Nodes may come and go, as in a registry, if they have one of these.
    replaced: BTreeSet<u64>,
    changes: AclChanges,
    /// The permissions that the caller loses on any node.
    loses: Vec<&'static str>,
}

impl Survey {
    /// Lists the subtree, and checks that the caller may set the ACL of each node.
    fn make(shared: &Shared, caller: &Caller, root: &str, acl: &[Acl]) -> Result<Self, Refusal> {
        let (limits, stored) = (
            Limits::of(shared),
            acls::stored(nodes::serving(shared)?.tree(), caller, acl)?,
        );
        let (mut paths, mut replaced, mut loses) = (Vec::new(), BTreeSet::new(), Vec::new());
        let mut look = |tree: &Tree, path: &str, node: &NodeView<'_>| {
            caller.check_change(tree, path, Perms::ADMIN)?;
            if *node.acl() != stored && replaced.insert(hash(node.acl())) {
                let mut lost = acls::lost(tree, caller, path, acl)?;
                lost.retain(|name| !loses.contains(name));
                loses.extend(lost);
            }
            Ok((path.to_owned(), node.acl().clone()))
        };
        let (mut changes, entries) = (AclChanges::default(), stored.to_vec());
        let mut walk = Walk::new(shared, caller, root, limits.nodes, limits);
        while let Some((path, present)) = walk.next(&mut look)? {
            if present != stored {
                changes.add(Kind::Changed, &path, Some(&present.to_vec()), &entries);
            }
            paths.push(path);
        }
        if walk.is_cut() {
            return Err(Refusal::too_large(format!(
                "The console sets the ACLs of up to {} znodes at a time, and this subtree has more, or very long paths. Take its \
                 parts one by one, or use setAcl -R in zebu shell.",
                limits.nodes
            )));
        }
        Ok(Self {
            paths,
            stored,
            replaced,
            changes,
            loses,
        })
    }

    /// Returns the number of changed nodes. The caller's rights depend only on a node's ACL, so the survey has checked them.
    fn apply(&self, shared: &Shared, client: &Client, acl: &[Acl]) -> Answer {
        let list = AclList::new(acl.to_vec());
        let wanted = |path: &str| {
            let replica = nodes::serving(shared)?;
            let Some(node) = replica.tree().node(path).filter(|node| *node.acl() != self.stored) else {
                return Ok(None);
            };
            match self.replaced.contains(&hash(node.acl())) {
                true => Ok(Some((list.clone(), node.stat().aversion))),
                false => Err(conflict(format!(
                    "Another client has given {path} another ACL meanwhile."
                ))),
            }
        };
        let failed = |path: &str, error: ClientError| match error.is_in_doubt() {
            true => Refusal::unknown_outcome(),
            false => SubtreeError::Write(path.to_owned(), error).into(),
        };
        let writes = AclWrites {
            client,
            paths: &self.paths,
            is_one_by_one: false,
        };
        let (fates, outcome) = writes.run(wanted, &failed);
        let changed = fates.iter().filter(|fate| **fate == AclFate::Changed).count();
        match outcome {
            Ok(()) => Ok(changed.into()),
            Err(refusal) => Err(refusal.and(format_args!("At least {changed} ACLs were changed."))),
        }
    }
}

fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

fn conflict(text: String) -> Refusal {
    Refusal::new(StatusCode::CONFLICT, "BadVersion", text)
}
