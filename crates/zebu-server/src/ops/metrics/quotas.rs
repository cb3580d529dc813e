//! Quotas and their usage by top-level node.
//!
//! Source: `QuotaMetricsUtils`.

use std::collections::BTreeMap;

use zebu_tree::Tree;
use zebu_tree::quota::Track;

use crate::state::shared::Shared;

/// Path below which clients create quotas.
const QUOTAS: &str = "/zookeeper/quota";
/// Number of nodes to visit each time the tree is locked.
const NODES_PER_LOCK: usize = 256;
/// Maximum number of nodes to visit. Any client can create nodes below [`QUOTAS`], so the work must be limited.
const NODES_MAX: usize = 20_000;
/// Maximum number of top-level nodes to report.
const NAMES_MAX: usize = 100;

/// Quota limits and usage, summed over all quotas under one top-level node. As in Java ZooKeeper, an unset limit
/// contributes −1 to the sum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Quota {
    pub(super) count_limit: i64,
    pub(super) bytes_limit: i64,
    pub(super) count_usage: i64,
    pub(super) bytes_usage: i64,
}

/// Returns the quotas by top-level node.
pub(super) fn read(shared: &Shared) -> BTreeMap<String, Quota> {
    let mut quotas = BTreeMap::new();
    let mut paths = vec![QUOTAS.to_owned()];
    for _ in 0..NODES_MAX / NODES_PER_LOCK {
        if paths.is_empty() {
            break;
        }
        let replica = shared.replica.read();
        for _ in 0..NODES_PER_LOCK {
            let Some(path) = paths.pop() else { break };
            visit(replica.tree(), &path, &mut paths, &mut quotas);
        }
    }
    quotas
}

fn visit(tree: &Tree, path: &str, paths: &mut Vec<String>, quotas: &mut BTreeMap<String, Quota>) {
    let Some(node) = tree.node(path) else { return };
    if node.children_count() > 0 {
        let room = NODES_MAX.saturating_sub(paths.len());
        paths.extend(node.children().take(room).map(|child| format!("{path}/{child}")));
        return;
    }
    let Some((limited, kind)) = path.strip_prefix(QUOTAS).and_then(|rest| rest.rsplit_once('/')) else {
        return;
    };
    let name = limited.split('/').nth(1).unwrap_or("");
    if name.is_empty() || quotas.len() >= NAMES_MAX && !quotas.contains_key(name) {
        return;
    }
    let track = Track::parse(node.data().as_bytes());
    match kind {
        "zookeeper_limits" => {
            let quota = quotas.entry(name.to_owned()).or_default();
            quota.count_limit = quota.count_limit.saturating_add(track.count_limit());
            quota.bytes_limit = quota.bytes_limit.saturating_add(track.bytes_limit());
        }
        "zookeeper_stats" => {
            let quota = quotas.entry(name.to_owned()).or_default();
            quota.count_usage = quota.count_usage.saturating_add(track.count);
            quota.bytes_usage = quota.bytes_usage.saturating_add(track.bytes);
        }
        _ => {}
    }
}
