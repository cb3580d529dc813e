//! Names the nodes, quotas, requests and replies that are near or above a limit, for the log, `doctor`, metrics and the console.
//!
//! Nodes are found by a scan in the background, so that writes do no work for it.

use std::cmp::Reverse;
use std::sync::Arc;

use zebu_client::control::Culprit;
use zebu_proto::{Id, Millis, Perms};
use zebu_tree::{Bookmark, Extremes, Measure, Tree};

use crate::state::census::{FullQuota, Scan};
use crate::state::gate;
use crate::state::shared::Shared;
use crate::telemetry::oversized::{Excess, Repeated};
use crate::telemetry::slow::{name_of, shortened};

const LOG_TARGET: &str = "zebu_server::culprits";

/// A value is near its limit from this percentage on.
const NEAR_PERCENT: u64 = 75;
/// Number of nodes that a scan keeps for each measure, and of those that are named. ACLs may hide some from the console.
const KEPT_MAX: usize = 100;
const NAMED_MAX: usize = 20;
/// How often [`tend`] is called.
pub(crate) const TEND_EVERY_MS: u64 = 2000;
/// The pause after a scan, as a multiple of its duration: scans take 0.5 % of a core, and 5 % while somebody asks.
const PAUSES_UNASKED: u64 = 200;
const PAUSES_ASKED: u64 = 20;
/// A tree with fewer nodes is scanned whenever somebody asks.
const FEW_NODES: usize = 100_000;
/// The log names the same node again after this time.
const QUIET_MS: u64 = 3_600_000;

/// Scans the tree if that is due, and logs the nodes that are near a limit. Blocks for as long as the scan takes.
pub(crate) fn tend(shared: &Shared) {
    scan_after(shared, PAUSES_UNASKED);
    let now = shared.clock.mono();
    let mut logged = shared.census.logged.lock();
    logged.nodes.retain(|_, at| now.since(*at) < QUIET_MS);
    for (measure, value, node) in near_limits(shared) {
        let key = (measure, node, value >= limit_of(shared, measure));
        if logged.nodes.contains_key(&key) {
            continue;
        }
        let path = node.path(shared.replica.read().tree());
        if let Some(path) = path.filter(|_| logged.lines.take(now)) {
            logged.nodes.insert(key, now);
            let Culprit { text, remedy, .. } = of_node(shared, measure, value);
            tracing::warn!(target: LOG_TARGET, path = shortened(&path), "{text}; {remedy}");
        }
    }
}

/// Scans the tree for somebody who asks, unless that would take too much of the server's time.
pub(crate) fn refresh(shared: &Shared) {
    let is_small = shared.replica.read().tree().node_count() < FEW_NODES;
    scan_after(shared, if is_small { 0 } else { PAUSES_ASKED });
}

fn scan_after(shared: &Shared, pauses: u64) {
    let _turn = shared.census.turn.lock();
    let begun = shared.clock.mono();
    let zxid = shared.replica.read().tree().last_zxid();
    let is_recent = |scan: Arc<Scan>| scan.zxid == zxid || begun.since(scan.ended) < pauses * scan.took_ms;
    if !latest(shared).is_some_and(is_recent)
        && let Some(scan) = scan(shared, begun)
    {
        *shared.census.latest.lock() = Some(Arc::new(scan));
    }
}

/// Returns `None` if the server does not serve, or replaces its tree meanwhile.
fn scan(shared: &Shared, begun: Millis) -> Option<Scan> {
    let (mut extremes, generation, zxid) = {
        let replica = Some(shared.replica.read()).filter(|replica| replica.is_serving())?;
        let (tree, generation) = (replica.tree(), shared.replica.tree_generation());
        (Extremes::new(tree, KEPT_MAX), generation, tree.last_zxid())
    };
    loop {
        let replica = shared.replica.read();
        if shared.replica.tree_generation() != generation || shared.is_stopping() {
            return None;
        }
        if extremes.advance(replica.tree()) {
            break;
        }
    }
    let quotas = full_quotas(shared);
    let ended = shared.clock.mono();
    Some(Scan {
        generation,
        zxid,
        ended,
        took_ms: ended.since(begun),
        highest: Measure::ALL.map(|measure| extremes.highest(measure)),
        quotas,
    })
}

fn full_quotas(shared: &Shared) -> Vec<FullQuota> {
    let (mut full, mut path) = (Vec::new(), String::new());
    loop {
        // The lock is taken for each quota, because there can be any number of them.
        let replica = shared.replica.read();
        let Some(next) = replica.tree().quota_after(&path) else {
            break;
        };
        full.extend(fullness(replica.tree(), next).filter(|quota| quota.percent() >= NEAR_PERCENT));
        next.clone_into(&mut path);
    }
    full.sort_by_key(|quota| Reverse(quota.percent()));
    full.truncate(NAMED_MAX);
    full
}

fn fullness(tree: &Tree, path: &str) -> Option<FullQuota> {
    let (limits, usage) = tree.quota_of(path)?;
    let both = [
        ("znodes", usage.count, limits.count_limit()),
        ("bytes", usage.bytes, limits.bytes_limit()),
    ];
    let limited = both.into_iter().filter_map(|(unit, used, limit)| {
        Some(FullQuota {
            path: path.to_owned(),
            unit,
            used: u64::try_from(used).ok().filter(|used| *used > 0)?,
            limit: limit.try_into().ok()?,
        })
    });
    limited.max_by_key(FullQuota::percent)
}

/// Returns the last scan of the present tree.
pub(crate) fn latest(shared: &Shared) -> Option<Arc<Scan>> {
    let scan = shared.census.latest.lock().clone();
    scan.filter(|scan| scan.generation == shared.replica.tree_generation())
}

fn near_limits(shared: &Shared) -> Vec<(Measure, u64, Bookmark)> {
    let Some(scan) = latest(shared) else { return Vec::new() };
    let of_measure = |measure| {
        let limit = limit_of(shared, measure);
        let highest = scan.highest[measure as usize].iter().take(NAMED_MAX);
        let near = highest.filter(move |(value, _)| value * 100 >= limit * NEAR_PERCENT);
        near.map(move |(value, node)| (measure, *value, *node))
    };
    Measure::ALL.into_iter().flat_map(of_measure).collect()
}

const fn limit_of(shared: &Shared, measure: Measure) -> u64 {
    match measure {
        Measure::Data | Measure::Children => shared.clients.frame_bytes_max as u64,
        Measure::Counter | Measure::Version => i32::MAX as u64,
        Measure::MissingAcl => 1,
    }
}

/// Returns all culprits, with the paths that a reader with these identities may see. `reader` is `None` for somebody who
/// may see no nodes. The caller must not hold the lock of the tree.
pub(crate) fn report(shared: &Shared, reader: Option<&[Id]>) -> Vec<Culprit> {
    let nodes = near_limits(shared).into_iter().filter_map(|(measure, value, node)| {
        let replica = shared.replica.read();
        let (tree, found) = (replica.tree(), node.node(replica.tree())?);
        // Nobody may read a node without an ACL, but its parent lists it.
        let may_see = |ids: &[Id]| {
            node.is_listed(tree, ids) && (measure == Measure::MissingAcl || found.permits(Perms::READ, ids))
        };
        let is_shown = replica.is_serving() && reader.is_some_and(may_see);
        Some(Culprit {
            path: is_shown.then(|| node.path(tree)).flatten().as_deref().map(shortened),
            is_hidden: !is_shown,
            ..of_node(shared, measure, value)
        })
    });
    let shown = |path: &str| {
        let replica = Some(shared.replica.read()).filter(|replica| replica.is_serving())?;
        gate::shown_as(replica.tree(), path.to_owned(), reader?)
    };
    let scan = latest(shared);
    let quotas = scan.iter().flat_map(|scan| &scan.quotas).map(|quota| {
        let path = shown(&quota.path).as_deref().map(shortened);
        Culprit {
            is_hidden: path.is_none(),
            path,
            ..of_quota(quota)
        }
    });
    let now = shared.clock.mono();
    let incidents = shared.clients.oversized.recent(now).into_iter().map(|repeated| {
        let path = repeated.last.path.as_deref().and_then(shown);
        Culprit {
            is_hidden: path.is_none() && repeated.last.path.is_some(),
            path,
            ..of_incident(&repeated, now)
        }
    });
    nodes.chain(quotas).chain(incidents).collect()
}

fn of_quota(quota: &FullQuota) -> Culprit {
    let FullQuota { unit, used, limit, .. } = *quota;
    Culprit {
        kind: "quota".to_owned(),
        value: used,
        limit,
        text: format!(
            "the subtree has {used} {unit}, {} % of its quota of {limit}",
            quota.percent()
        ),
        remedy: "delete what is not needed, or raise the quota with setquota; listquota shows all quotas".to_owned(),
        ..Culprit::default()
    }
}

fn of_node(shared: &Shared, measure: Measure, value: u64) -> Culprit {
    let limit = limit_of(shared, measure);
    let percent = value * 100 / limit.max(1);
    let reply = format!(
        "a reply of {value} bytes, {percent} % of jute.maxbuffer, above which Java clients drop their connection"
    );
    let anew =
        "stop the znode's clients, delete the znode, and create it again; too-large.md says how to keep its contents";
    let (kind, text, remedy) = match measure {
        Measure::Data => (
            "data",
            format!("the znode's data makes {reply}"),
            "compress or split the data, or raise jute.maxbuffer on all servers and Java clients",
        ),
        Measure::Children => (
            "children",
            format!("the znode's list of children makes {reply}"),
            "delete children or spread them over several znodes, or raise jute.maxbuffer on all servers and Java clients",
        ),
        Measure::Counter => (
            "counter",
            format!(
                "the znode's sequence counter is at {value}; it stops at {limit}, and sequential names then repeat"
            ),
            anew,
        ),
        Measure::Version => (
            "version",
            format!("the znode's version has risen {value} times; after {limit}, it is negative"),
            anew,
        ),
        Measure::MissingAcl => (
            "missing_acl",
            "the znode's ACL was missing in the snapshot, so only superusers have access".to_owned(),
            "log in as the superuser, and set the ACL again with setAcl",
        ),
    };
    Culprit {
        kind: kind.to_owned(),
        value,
        limit,
        text,
        remedy: remedy.to_owned(),
        ..Culprit::default()
    }
}

fn of_incident(Repeated { last, times, .. }: &Repeated, now: Millis) -> Culprit {
    let (op, bytes, limit) = (name_of(last.op), last.bytes, last.limit);
    let (kind, fate) = match last.excess {
        Excess::Skipped => ("request", "it was refused"),
        Excess::Closed => ("request", "its connection was closed"),
        Excess::Reply => ("reply", "Java clients drop their connection"),
        Excess::ReplyAboveDefault => ("reply", "Java clients with the default limit drop their connection"),
    };
    let seconds = now.since(last.at) / 1000;
    Culprit {
        kind: kind.to_owned(),
        value: bytes as u64,
        limit: limit as u64,
        is_note: last.excess == Excess::ReplyAboveDefault,
        text: format!(
            "a {kind} of {op} had {bytes} bytes, more than {limit}, so {fate} (times: {times}, last {seconds} s ago)"
        ),
        remedy: last.excess.remedy().to_owned(),
        ..Culprit::default()
    }
}
