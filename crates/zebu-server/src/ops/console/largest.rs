//! Finds the largest subtrees, and shows them with the longest lists and whatever is near a limit.

use std::sync::Arc;

use serde_json::{Value, json};
use zebu_tree::{Measure, Survey};

use super::caller::Caller;
use super::kept::{self, Kept};
use super::{Answer, Console, nodes};
use crate::ops::culprits;
use crate::state::shared::Shared;
use crate::telemetry::slow::shortened;

/// Number of subtrees to collect. More are collected than shown, because ACLs may hide some from the caller.
const FOUND_MAX: usize = 100;
/// Number of subtrees to show.
const SHOWN_MAX: usize = 15;
/// A subtree is not shown if the largest subtree is more than this many times its size.
const RATIO_MAX: u64 = 100;
/// How much of the tree to scan before releasing the tree lock, in groups of about a thousand nodes. With this value,
/// the lock is held for up to a millisecond.
const GROUPS_PER_LOCK: usize = 8;

/// A large subtree.
pub(super) struct Large {
    path: String,
    nodes: u32,
    bytes: u64,
}

/// Returns the largest subtrees that the caller may read and could discover by listing children.
pub(super) fn largest(shared: &Arc<Shared>, console: &Arc<Console>, caller: &Caller) -> Answer {
    let select: fn(&Console) -> &Kept<Vec<Large>> = |console| &console.largest;
    let Some(found) = kept::latest(shared, console, select, measure) else {
        return Ok(json!({ "subtrees": null }));
    };
    let (lists, culprits) = (lists(shared, caller), culprits::report(shared, Some(&caller.ids)));
    let replica = nodes::serving(shared)?;
    let tree = replica.tree();
    let visible = found.iter().filter(|large| {
        let is_readable = tree.node(&large.path).is_some_and(|node| caller.may_read(&node));
        is_readable && nodes::is_listed(tree, &large.path, caller)
    });
    let subtrees: Vec<_> = visible
        .take(SHOWN_MAX)
        .map(|large| json!({ "path": large.path, "nodes": large.nodes, "bytes": large.bytes }))
        .collect();
    Ok(json!({ "subtrees": subtrees, "lists": lists, "culprits": culprits }))
}

/// Returns the nodes whose lists of children make the longest replies.
fn lists(shared: &Shared, caller: &Caller) -> Vec<Value> {
    let Some(scan) = culprits::latest(shared) else {
        return Vec::new();
    };
    let visible = scan.highest[Measure::Children as usize]
        .iter()
        .filter_map(|(bytes, list)| {
            let replica = shared.replica.read();
            let tree = replica.tree();
            let node = list
                .node(tree)
                .filter(|node| caller.may_read(node) && list.is_listed(tree, &caller.ids))?;
            Some(json!({ "path": shortened(&list.path(tree)?), "children": node.children_count(), "bytes": bytes }))
        });
    visible.take(SHOWN_MAX).collect()
}

/// Measures the size of every subtree. Returns `None` if the tree is replaced during the scan, or if the server is
/// stopping.
fn measure(shared: &Shared) -> Option<Vec<Large>> {
    culprits::refresh(shared);
    let (mut survey, generation) = {
        let replica = shared.replica.read();
        (Survey::new(replica.tree()), shared.replica.tree_generation())
    };
    let mut is_done = false;
    while !is_done {
        let replica = shared.replica.read();
        if shared.replica.tree_generation() != generation || shared.is_stopping() {
            return None;
        }
        is_done = (0..GROUPS_PER_LOCK).any(|_| survey.advance(replica.tree()));
    }
    let mut found = survey.largest(FOUND_MAX);
    let most = found.first().map_or(0, |subtree| subtree.bytes);
    found.retain(|subtree| subtree.bytes >= most / RATIO_MAX);
    let replica = shared.replica.read();
    let large = found.into_iter().filter_map(|subtree| {
        Some(Large {
            path: subtree.path(replica.tree())?,
            nodes: subtree.nodes,
            bytes: subtree.bytes,
        })
    });
    (shared.replica.tree_generation() == generation).then(|| large.collect())
}
