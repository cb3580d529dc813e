//! Deletes a whole subtree, or chosen nodes unless they have changed.

use std::collections::VecDeque;
use std::iter;

use zebu_proto::client::keeper::{FEATURE_FLAGS, Feature, Features, KeeperWrite, KeeperWriteKind};
use zebu_proto::client::{MultiOp, Request, response};
use zebu_proto::{ErrorCode, Stat, Zxid};

use super::guard::{Fate, Guard, Original, Stop};
use super::{Reads, Scope, SubtreeError, Walk, sequence, txn};
use crate::client::bulk::TxnFailure;
use crate::{Client, ClientError};

/// How often to start again after other clients or a lost connection have interfered.
const ATTEMPTS_MAX: u32 = 10;
/// How many chosen nodes are deleted together. A change of one makes the others wait for another round trip.
const PRUNED_MAX: usize = 1024;

/// Which nodes of a subtree [`remove`] deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The root and all nodes below it.
    Whole,
    /// Only the nodes below the root.
    Below,
}

/// Deletes the subtree `root`, as long as `root` has this data version. Adds the nodes to `deleted`.
/// `check` must accept the path of each node that an attempt finds, `root` first, before that attempt deletes any.
///
/// # Errors
/// If a node cannot be read, before anything is deleted. Also if a delete is refused, or new nodes keep appearing.
pub fn remove(
    client: &Client,
    root: &str,
    scope: impl Into<Scope>,
    version: i32,
    check: &mut dyn FnMut(&str) -> Result<(), SubtreeError>,
    deleted: &mut u64,
) -> Result<(), SubtreeError> {
    let (mut attempts, mut scope) = (0, scope.into());
    let mut lessons = Lessons {
        created: None,
        bytes_max: txn::BYTES_MAX,
    };
    loop {
        attempts += 1;
        match remove_once(client, root, &mut scope, version, check, &mut lessons, deleted) {
            Err(SubtreeError::Read(_, ClientError::Refused(ErrorCode::NoNode))) if attempts > 1 => return Ok(()),
            Err(SubtreeError::Write(path, error))
                if attempts < ATTEMPTS_MAX
                    && (error.may_pass() || matches!(error.code(), Some(ErrorCode::NoNode | ErrorCode::NotEmpty))) =>
            {
                client.catch_up().map_err(|_| SubtreeError::Write(path, error))?;
            }
            result => return result,
        }
    }
}

/// Deletes a subtree of at most `nodes_max` nodes in one transaction, if the server offers ClickHouse Keeper's recursive
/// delete. Returns the number of nodes that the subtree had just before.
///
/// Returns `None` if nothing was deleted, for whatever reason. Plain deletes may then still succeed, or name the node at
/// fault.
///
/// # Errors
/// If the connection is lost during the delete, so that its outcome is unknown.
pub fn remove_at_once(client: &Client, root: &str, version: i32, nodes_max: u32) -> Result<Option<u32>, ClientError> {
    // A server without the extensions takes a getData of the flags for the wish to use them, and logs a hint.
    let flags = client
        .exists(FEATURE_FLAGS, false)
        .ok()
        .flatten()
        .and_then(|_| client.data(FEATURE_FLAGS, false).ok()?.0);
    if !Features::from_bytes(&flags.unwrap_or_default()).has(Feature::RemoveRecursive) {
        return Ok(None);
    }
    let below = client
        .all_children_number(root)
        .ok()
        .and_then(|count| u32::try_from(count).ok());
    let Some(nodes) = below.map(|below| below + 1).filter(|nodes| *nodes <= nodes_max) else {
        return Ok(None);
    };
    let (path, kind) = (root.into(), KeeperWriteKind::RemoveRecursive { nodes_max: nodes });
    // Inside a multi, a server that lacks the operation after all refuses it without closing the connection.
    let ops = vec![
        MultiOp::Check {
            path: root.into(),
            version,
        },
        MultiOp::Keeper(KeeperWrite { path, kind }),
    ];
    match commit(client, ops, root, None) {
        Ok(()) => Ok(Some(nodes)),
        Err((_, ClientError::Refused(_))) => Ok(None),
        Err((_, error)) => Err(error),
    }
}

/// What the attempts of a delete pass on.
struct Lessons {
    /// The `czxid` of the root at the first attempt. A root with another one is not the tree to delete.
    created: Option<Zxid>,
    /// The size of a transaction. Above `jute.maxbuffer`, zebu refuses a request, and Java closes the connection.
    bytes_max: usize,
}

fn remove_once(
    client: &Client,
    root: &str,
    scope: &mut Scope,
    version: i32,
    check: &mut dyn FnMut(&str) -> Result<(), SubtreeError>,
    Lessons { created, bytes_max }: &mut Lessons,
    deleted: &mut u64,
) -> Result<(), SubtreeError> {
    let mut rest = VecDeque::new();
    for entry in Walk::new(client, root, Reads::default()) {
        let entry = entry?;
        let Some(stat) = entry.stat else {
            return Err(SubtreeError::Read(entry.path, ClientError::Refused(ErrorCode::NoAuth)));
        };
        if entry.depth == 0 && *created.get_or_insert(stat.czxid) != stat.czxid {
            return Ok(());
        }
        scope.admit(&entry.path, &stat)?;
        check(&entry.path)?;
        rest.push_front((entry.path, stat.czxid));
    }
    if scope.extent == Extent::Below {
        rest.pop_back();
    } else if scope.takes_new() {
        // This comes after the walk, because the server would also delete nodes that the client may not read.
        let at_once = remove_at_once(client, root, version, u32::try_from(rest.len()).unwrap_or(u32::MAX));
        if let Some(nodes) = at_once.map_err(|error| SubtreeError::Write(root.to_owned(), error))? {
            *deleted += u64::from(nodes);
            return Ok(());
        }
    }
    let mut count_max = usize::MAX;
    while !rest.is_empty() {
        let sizes = rest.iter().take(count_max).map(|(path, _)| txn::bytes(path, None, &[]));
        let count = txn::fitting(sizes, *bytes_max);
        let (path, znodes) = (root.into(), &rest.make_contiguous()[..count]);
        let (last, last_created) = &znodes[count - 1];
        let send = |ops: Vec<MultiOp<'_>>| commit(client, ops, last, Some(*last_created));
        match scope.delete(client, &MultiOp::Check { path, version }, znodes, &send)? {
            Ok(()) => {
                *deleted += count as u64;
                rest.drain(..count);
                count_max = count_max.saturating_mul(2);
            }
            // Another client deletes here too. A smaller transaction is more likely to come first.
            Err((Some(at @ 1..), ClientError::Refused(ErrorCode::NoNode))) if at <= count => {
                rest.remove(at - 1);
                count_max = count.div_ceil(2);
            }
            Err((None, ClientError::Refused(ErrorCode::BadArguments))) if count > 1 => *bytes_max /= 4,
            Err((at, error)) => {
                if error.is_in_doubt() {
                    *bytes_max /= 4;
                }
                let path = at.and_then(|at| rest.get(at.checked_sub(1)?));
                return Err(SubtreeError::Write(
                    path.map_or(root, |(path, _)| path).to_owned(),
                    error,
                ));
            }
        }
    }
    Ok(())
}

/// Carries out a transaction that deletes `last`, whose `czxid` is `created`. After a lost reply, that node shows whether
/// the deletes count.
fn commit(client: &Client, ops: Vec<MultiOp<'_>>, last: &str, created: Option<Zxid>) -> Result<(), TxnFailure> {
    let is_gone = || {
        let (path, watch) = (last.into(), false);
        match client
            .catch_up()
            .and_then(|()| client.call(Request::Exists { path, watch }))
        {
            Ok(Ok(body)) => response::stat(&body).is_ok_and(|now| created.is_some_and(|then| now.czxid != then)),
            now => matches!(now, Ok(Err(ErrorCode::NoNode))),
        }
    };
    match client.multi(ops) {
        Err((_, error)) if error.is_in_doubt() && is_gone() => Ok(()),
        outcome => outcome,
    }
}

/// Deletes the nodes that are still as their Stat says, children first, and reports the fate of each. With `is_forced`,
/// a node is also deleted where a replacement could go unnoticed. `is_stopped` is asked between transactions.
/// Where the leader accepts no conditions, an ancestor that is rebuilt with the same children is noticed only below `top`.
///
/// # Errors
/// If the session fails. Nodes without a report were not deleted.
pub fn prune(
    client: &Client,
    top: &str,
    nodes: Vec<(String, Stat)>,
    is_forced: bool,
    is_stopped: &dyn Fn() -> bool,
    report: &mut dyn FnMut(&str, Fate),
) -> Result<(), ClientError> {
    let mut nodes = Vec::from_iter(nodes.into_iter().map(|(path, stat)| Original {
        path,
        stat,
        keeps_counter: sequence::counter(&stat) > 0,
    }));
    let depth = |node: &Original| node.path.matches('/').count();
    nodes.sort_by_cached_key(|node| std::cmp::Reverse(depth(node)));
    let mut guard = Guard::new(client, Some(top), is_forced);
    let levels = nodes.chunk_by(|a, b| depth(a) == depth(b));
    let result = levels
        .flat_map(transactions)
        .take_while(|_| !is_stopped())
        .try_for_each(|part| {
            let mut busy = Vec::new();
            let result = prune_part(&mut guard, part.iter().collect(), &mut |node, fate| match fate {
                Fate::Busy => busy.push(node),
                fate => report(&node.path, fate),
            });
            guard.unpin();
            result?;
            // These nodes allow no pin. The proof for a single one needs only a short pause of the other clients.
            busy.into_iter().take_while(|_| !is_stopped()).try_for_each(|node| {
                guard.try_proof_again(node);
                let result = prune_part(&mut guard, vec![node], &mut |node, fate| report(&node.path, fate));
                guard.unpin();
                result
            })
        });
    guard.disturbed.iter().for_each(|path| report(path, Fate::Disturbed));
    result
}

/// Divides the nodes into parts that each fit into a transaction.
fn transactions(mut nodes: &[Original]) -> impl Iterator<Item = &[Original]> {
    iter::from_fn(move || {
        let count = txn::fitting(nodes.iter().take(PRUNED_MAX).map(Original::bytes), txn::BYTES_MAX);
        nodes.split_off(..count)
    })
}

fn prune_part<'n>(
    guard: &mut Guard<'_>,
    mut part: Vec<&'n Original>,
    report: &mut dyn FnMut(&'n Original, Fate),
) -> Result<(), ClientError> {
    while !part.is_empty() {
        let (fate, result) = match guard.delete(&part, &[]) {
            Ok(fate) => (fate, Ok(())),
            Err(Stop::Unknown(error)) => (Fate::Unknown, Err(error)),
            Err(Stop::Nodes(obstacles)) => {
                for (removed, (index, fate)) in obstacles.into_iter().enumerate() {
                    report(part.remove(index - removed), fate);
                }
                continue;
            }
            Err(stop) if stop.may_be_size() && part.len() > 1 => {
                prune_part(guard, part.drain(..part.len() / 2).collect(), report)?;
                continue;
            }
            Err(Stop::Request(ClientError::Refused(code))) => (Fate::Refused(code), Ok(())),
            Err(Stop::Request(error) | Stop::Session(error) | Stop::Write(_, error)) => return Err(error),
        };
        part.iter().for_each(|node| report(node, fate));
        return result;
    }
    Ok(())
}
