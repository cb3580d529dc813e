//! Measures, downloads and deletes subtrees.

use std::io::Write as _;
use std::sync::Arc;

use serde_json::json;
use zebu_client::size::size;
use zebu_client::subtree::{self, Changes, Extent, Node, Scope, SubtreeError, export};
use zebu_client::{Client, ClientError};
use zebu_http::{HeaderValue, Request, Response, StatusCode, header};
use zebu_proto::{ErrorCode, Perms, Zxid, path};
use zebu_tree::{NodeView, Tree, access};

use super::caller::Caller;
use super::changes::Expected;
use super::own_client::OwnClient;
use super::previewed::{self, Newcomers};
use super::walk::{Limits, Walk, changes_of};
use super::{Answer, Console, Refusal, nodes, while_holding};
use crate::state::shared::Shared;

/// How many ephemeral nodes a preview names.
const EPHEMERALS_NAMED: usize = 20;

/// Handles the `subtree` request: what a [`delete`] with the same parameters would remove. Refuses what it would refuse.
pub(super) async fn preview(shared: &Arc<Shared>, console: &Console, caller: Caller, request: &Request) -> Answer {
    let (root, limits) = (nodes::path_of(request)?.to_owned(), Limits::of(shared));
    let extent = extent_of(request)?;
    let room = limits.reserve(shared, console).await;
    while_holding(room, shared, move |shared| {
        let moment = previewed::moment(shared)?;
        let mut preview = survey(shared, &caller, &root, extent, None, limits)?;
        preview["compared"] = moment.into();
        Ok(preview)
    })
    .await
}

fn extent_of(request: &Request) -> Result<Extent, Refusal> {
    Ok(match nodes::switch(request, "onlyBelow")? {
        true => Extent::Below,
        false => Extent::Whole,
    })
}

/// Measures a subtree, and checks that the caller may delete each of its nodes, and that none is newer than `previewed`.
fn survey(
    shared: &Shared,
    caller: &Caller,
    root: &str,
    extent: Extent,
    previewed: Option<Zxid>,
    limits: Limits,
) -> Answer {
    if root == "/" || subtree::is_reserved(root) {
        let text = "The subtrees / and /zookeeper cannot be deleted, nor can those below /zookeeper.";
        return Err(Refusal::bad_parameter(text));
    }
    let (mut count, mut bytes, mut ephemerals, mut named) = (0, 0, 0, Vec::new());
    let mut newcomers = Newcomers::since(previewed);
    let mut measure = |tree: &Tree, path: &str, node: &NodeView<'_>| {
        newcomers.look_at(path, node);
        if extent == Extent::Below && path == root {
            return Ok(());
        }
        check_delete(tree, caller, path)?;
        (count, bytes) = (count + 1, bytes + node.data().len());
        if let (_, Some(session), _) = nodes::kind(tree, node) {
            ephemerals += 1;
            named.extend((ephemerals <= EPHEMERALS_NAMED).then(|| json!({ "path": path, "session": session })));
        }
        Ok(())
    };
    let mut walk = Walk::new(shared, caller, root, limits.deleted_nodes, limits);
    while walk.next(&mut measure)?.is_some() {}
    if walk.is_cut() {
        return Err(Refusal::too_large(format!(
            "The console deletes up to {} znodes with {} of paths at a time, and this subtree has more. Delete its parts one \
             by one, or use zebu rm -r.",
            limits.deleted_nodes,
            size(limits.bytes as u64)
        )));
    }
    newcomers.refuse_any()?;
    Ok(json!({ "nodes": count, "bytes": bytes, "ephemerals": ephemerals, "firstEphemerals": named }))
}

pub(super) fn check_delete(tree: &Tree, caller: &Caller, path: &str) -> Result<(), Refusal> {
    let parent = path::event_parent(path);
    caller.check_trust(tree, parent, Perms::DELETE)?;
    match tree
        .node(parent)
        .is_some_and(|node| node.permits(Perms::DELETE, &caller.ids))
    {
        true => Ok(()),
        false => Err(may_not_delete(parent)),
    }
}

pub(super) fn may_not_delete(parent: &str) -> Refusal {
    Refusal::forbidden(format!(
        "The ACL of {parent} does not allow you to delete its children."
    ))
}

/// Handles `DELETE subtree`. Parameters: `path`, what is [`Expected`] of that node, and `onlyBelow` to keep the node itself.
/// With `compared`, which a [`preview`] has answered, a newer node stops the delete.
pub(super) async fn delete(shared: &Arc<Shared>, console: &Console, caller: Caller, request: &Request) -> Answer {
    let (root, expected) = (nodes::path_of(request)?.to_owned(), Expected::parse(request)?);
    let (extent, previewed) = (extent_of(request)?, previewed::moment_of(request)?);
    let (own, limits) = (OwnClient::new(shared, console, caller)?, Limits::of(shared));
    let room = limits.reserve(shared, console).await;
    while_holding(room, shared, move |shared| {
        survey(shared, &own.caller, &root, extent, previewed, limits)?;
        own.in_session(|client| {
            remove(
                shared,
                &own.caller,
                client,
                &root,
                extent,
                previewed,
                expected.version(shared, &root)?,
            )
        })
    })
    .await
}

fn remove(
    shared: &Shared,
    caller: &Caller,
    client: &Client,
    root: &str,
    extent: Extent,
    previewed: Option<Zxid>,
    version: i32,
) -> Answer {
    let (mut deleted, mut found, mut obstacle) = (0, 0, None);
    let nodes_max = Limits::of(shared).deleted_nodes;
    // Other clients may have added nodes since the survey.
    let mut check = |path: &str| {
        found = if path == root { 1 } else { found + 1 };
        let checked = match found > nodes_max {
            true => Err(Refusal::too_large(
                "The subtree has grown too large meanwhile.".to_owned(),
            )),
            false if extent == Extent::Below && path == root => Ok(()),
            false => nodes::serving(shared).and_then(|replica| check_delete(replica.tree(), caller, path)),
        };
        checked.map_err(|refusal| match refusal.is(ErrorCode::NoNode) {
            // Another client deletes here too, and this error makes the delete begin again.
            true => SubtreeError::Write(path.to_owned(), ClientError::Refused(ErrorCode::NoNode)),
            false => {
                obstacle = Some(refusal);
                SubtreeError::Stopped
            }
        })
    };
    let Err(error) = subtree::remove(
        client,
        root,
        Scope::new(extent, previewed),
        version,
        &mut check,
        &mut deleted,
    ) else {
        return Ok(json!({ "path": root, "deleted": deleted }));
    };
    if matches!(&error, SubtreeError::Write(_, cause) if cause.is_in_doubt()) {
        return Err(Refusal::unknown_outcome().and(format_args!("At least {deleted} znodes were deleted.")));
    }
    let refusal = obstacle.unwrap_or_else(|| match error {
        SubtreeError::Write(path, ClientError::Refused(ErrorCode::NotEmpty)) => {
            let text = format!("Other clients keep adding znodes below {path}. Stop them first.");
            Refusal::new(StatusCode::CONFLICT, "NotEmpty", text)
        }
        error => error.into(),
    });
    Err(match deleted {
        0 => refusal.and("Nothing was deleted."),
        _ => refusal.and(format_args!("Znodes deleted before that: {deleted}.")),
    })
}

/// Handles the `export` request: the subtree at `path` as the command `export` writes it, without ephemeral nodes.
/// With `mixed`, other clients may change it meanwhile.
pub(super) async fn download(
    shared: &Arc<Shared>,
    console: &Console,
    caller: Caller,
    request: &Request,
) -> Result<Response, Refusal> {
    let (root, limits) = (nodes::path_of(request)?.to_owned(), Limits::of(shared));
    let changes = changes_of(request)?;
    let room = limits.reserve(shared, console).await;
    let file = while_holding(room, shared, move |shared| {
        write_export(shared, &caller, &root, changes, limits)
    })
    .await?;
    let response = Response::text(StatusCode::OK, "application/x-ndjson", file);
    Ok(response.with(header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment")))
}

/// Returns what a copy keeps of a node. Refuses a node whose password hashes the caller may not see.
pub(super) fn copy_of(tree: &Tree, caller: &Caller, path: &str, node: &NodeView<'_>) -> Result<Node, Refusal> {
    if !node.permits(Perms::ADMIN, &caller.ids) && access::masked(node.acl()) != *node.acl() {
        return Err(SubtreeError::Masked(path.to_owned()).into());
    }
    let parent = tree.node(path::event_parent(path)).map(|parent| parent.stat());
    let (data, acl) = (node.data().as_option().map(<[u8]>::to_vec), node.acl().to_vec());
    let kind = tree.settings().owner_rules.owner(node.stored_stat().ephemeral_owner);
    let is_sequential = subtree::is_sequential(path, &parent.unwrap_or_default());
    Ok(Node::of(path.to_owned(), data, acl, &node.stat(), kind, is_sequential))
}

fn write_export(
    shared: &Shared,
    caller: &Caller,
    root: &str,
    changes: Changes,
    limits: Limits,
) -> Result<Vec<u8>, Refusal> {
    let copy = |tree: &Tree, path: &str, node: &NodeView<'_>| copy_of(tree, caller, path, node);
    let mut file = format!("{}\n", export::HEAD).into_bytes();
    let mut walk = Walk::new(shared, caller, root, limits.nodes, limits).steady(changes);
    // Writing to memory cannot fail.
    while file.len() <= limits.bytes
        && let Some(node) = walk.next(copy)?
    {
        if node.expires() {
            file[..export::HEAD.len()].copy_from_slice(export::HEAD_WITH_KINDS.as_bytes());
        }
        if !node.is_ephemeral() {
            let _ = export::write(node, &mut file);
        }
    }
    let _ = writeln!(file, "{}", export::END);
    if walk.is_cut() || file.len() > limits.bytes {
        return Err(Refusal::too_large(format!(
            "The console downloads up to {} znodes in a file of {}, and this subtree has more. Use export in zebu shell.",
            limits.nodes,
            size(limits.bytes as u64)
        )));
    }
    walk.confirm().map(|()| file)
}
