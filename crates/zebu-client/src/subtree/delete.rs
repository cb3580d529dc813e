//! Deletes a whole subtree, or chosen nodes unless they have changed.

use std::collections::HashMap;
use std::iter;

use zebu_proto::client::keeper::{FEATURE_FLAGS, Feature, Features, KeeperWrite, KeeperWriteKind};
use zebu_proto::client::{MultiOp, MultiRequest, Request, response};
use zebu_proto::{ErrorCode, Stat, path};

use super::relocate::{self, Original, PIN_CREATES};
use super::{Reads, SubtreeError, Walk, sequence, txn};
use crate::client::bulk::txn_outcome;
use crate::{Client, ClientError};

/// How often to start again after other clients or a lost connection have interfered.
const ATTEMPTS_MAX: u32 = 10;
/// How many nodes are pinned at the same time.
const PINNED_MAX: usize = 128;

/// Deletes `root` and all nodes below it, as long as `root` has this data version. Adds the nodes to `deleted`.
///
/// # Errors
/// If a node cannot be read, before anything is deleted. Also if a delete is refused, or new nodes keep appearing.
pub fn remove(client: &Client, root: &str, version: i32, deleted: &mut u64) -> Result<(), SubtreeError> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        match remove_once(client, root, version, deleted) {
            Err(SubtreeError::Read(_, ClientError::Refused(ErrorCode::NoNode))) if attempts > 1 => return Ok(()),
            Err(SubtreeError::Write(_, error))
                if attempts < ATTEMPTS_MAX
                    && (error.may_pass() || matches!(error.code(), Some(ErrorCode::NoNode | ErrorCode::NotEmpty))) =>
            {
                client.catch_up()?;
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
    match client.multi(vec![
        MultiOp::Check {
            path: root.into(),
            version,
        },
        MultiOp::Keeper(KeeperWrite { path, kind }),
    ]) {
        Ok(()) => Ok(Some(nodes)),
        Err((_, ClientError::Refused(_))) => Ok(None),
        Err((_, error)) => Err(error),
    }
}

fn remove_once(client: &Client, root: &str, version: i32, deleted: &mut u64) -> Result<(), SubtreeError> {
    let mut paths = Vec::new();
    for entry in Walk::new(client, root, Reads::default()) {
        let entry = entry?;
        if entry.stat.is_none() {
            return Err(SubtreeError::Read(entry.path, ClientError::Refused(ErrorCode::NoAuth)));
        }
        paths.push(entry.path);
    }
    // This comes after the walk, because the server would also delete nodes that the client may not read.
    let at_once = remove_at_once(client, root, version, u32::MAX);
    if let Some(nodes) = at_once.map_err(|error| SubtreeError::Write(root.to_owned(), error))? {
        *deleted += u64::from(nodes);
        return Ok(());
    }
    paths.reverse();
    let mut rest = paths.as_slice();
    while !rest.is_empty() {
        let sizes = rest.iter().map(|path| txn::bytes(path, None, &[]));
        let (part, later) = rest.split_at(txn::fitting(sizes, txn::BYTES_MAX));
        let path = root.into();
        let ops = iter::once(MultiOp::Check { path, version }).chain(part.iter().map(|path| txn::delete(path, -1)));
        client.multi(ops.collect()).map_err(|(at, error)| {
            let path = at.and_then(|at| part.get(at.checked_sub(1)?));
            SubtreeError::Write(path.map_or(root, String::as_str).to_owned(), error)
        })?;
        *deleted += part.len() as u64;
        rest = later;
    }
    Ok(())
}

/// What [`prune`] has done with a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The node is gone.
    Deleted,
    /// Another client has changed or replaced the node, or has created a child.
    Changed,
    /// The node has children that were not chosen, or were spared.
    HasChildren,
    /// The server does not allow the delete.
    Refused(ErrorCode),
    /// The server does not allow the create that would show whether the node has been replaced.
    Unproven(ErrorCode),
}

/// Deletes the nodes that are still as their Stat says, children first, and reports the fate of each. The means are
/// those of a [move](relocate), but each node has a transaction of its own, so that one change spares only one node.
/// With `is_forced`, a node is also deleted where those means are not allowed. `is_stopped` is asked whenever no
/// node is pinned.
///
/// # Errors
/// If the session fails.
pub fn prune(
    client: &Client,
    nodes: Vec<(String, Stat)>,
    is_forced: bool,
    is_stopped: &dyn Fn() -> bool,
    report: &mut dyn FnMut(&str, Fate),
) -> Result<(), ClientError> {
    let mut nodes = Vec::from_iter(nodes.into_iter().map(|(path, stat)| Original { path, stat }));
    let depth = |node: &Original| node.path.matches('/').count();
    nodes.sort_by_cached_key(|node| std::cmp::Reverse(depth(node)));
    let mut pruning = Pruning {
        client,
        is_forced,
        report,
        own_creates: HashMap::new(),
    };
    let levels = nodes.chunk_by(|a, b| depth(a) == depth(b));
    levels
        .flat_map(|level| level.chunks(PINNED_MAX))
        .take_while(|_| !is_stopped())
        .try_for_each(|part| pruning.delete(part))
}

struct Pruning<'a> {
    client: &'a Client,
    is_forced: bool,
    report: &'a mut dyn FnMut(&str, Fate),
    /// How many children this client has created below each parent, to prove its counter.
    own_creates: HashMap<String, u32>,
}

impl Pruning<'_> {
    /// Deletes nodes of one level.
    fn delete(&mut self, chosen: &[Original]) -> Result<(), ClientError> {
        // Look first, because a pin would disturb a node that is in use.
        let mut nodes = Vec::new();
        for (node, now) in iter::zip(chosen, self.stats(chosen.iter().map(|node| &*node.path))?) {
            let creates = self.own_creates.remove(&node.path).unwrap_or(0);
            match judge(node, now, creates) {
                Ok(stat) if stat.num_children > 0 => (self.report)(&node.path, Fate::HasChildren),
                Ok(stat) => nodes.push(Original {
                    path: node.path.clone(),
                    stat,
                }),
                Err(fate) => (self.report)(&node.path, fate),
            }
        }
        let pins = relocate::pin(self.client, &nodes)?;
        let pins: HashMap<&str, &str> = pins.iter().map(|pin| (path::event_parent(pin), &**pin)).collect();
        let (pinned, others): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| pins.contains_key(&*node.path));
        self.delete_pinned(&pinned, &pins)?;
        for node in others {
            let fate = self.delete_unpinned(node)?;
            (self.report)(&node.path, fate);
        }
        Ok(())
    }

    fn delete_pinned(&mut self, nodes: &[&Original], pins: &HashMap<&str, &str>) -> Result<(), ClientError> {
        let paths = || nodes.iter().map(|node| &*node.path);
        let is_same = |(node, now)| judge(node, now, PIN_CREATES).is_ok();
        let are_same = Vec::from_iter(iter::zip(nodes.iter().copied(), self.stats(paths())?).map(is_same));
        // Without its pin, a transaction fails. So it can be repeated after a lost connection.
        let requests = iter::zip(nodes, &are_same).map(|(node, is_same)| {
            let mut ops = vec![txn::delete(pins[&*node.path], -1)];
            if *is_same {
                ops.extend(node.prove_counter(PIN_CREATES));
                ops.push(txn::delete(&node.path, node.stat.version));
            }
            Request::Multi(MultiRequest { ops })
        });
        let answers = self.client.call_all(&Vec::from_iter(requests))?;
        for ((path, is_same), answer) in iter::zip(iter::zip(paths(), are_same), answers) {
            let fate = match txn_outcome(answer.map_err(ClientError::Refused)) {
                Ok(()) if is_same => Fate::Deleted,
                Ok(()) => Fate::Changed,
                Err((_, error)) => {
                    let (pin, version) = (pins[path].into(), -1);
                    // Ignore a refusal: pins also disappear with the session.
                    let _ = self.client.call(Request::Delete { path: pin, version })?;
                    match self.stats(iter::once(path))?[0] {
                        Err(ErrorCode::NoNode) => Fate::Deleted,
                        _ => fate_after(error)?,
                    }
                }
            };
            (self.report)(path, fate);
        }
        Ok(())
    }

    /// Deletes a node that is ephemeral, or whose ACL or quota forbids a pin. Replacing the node raises the counter of
    /// its parent, so the transaction proves that counter.
    fn delete_unpinned(&mut self, node: &Original) -> Result<Fate, ClientError> {
        let parent = path::event_parent(&node.path);
        let mut may_prove = true;
        for _ in 0..ATTEMPTS_MAX {
            let stats = self.stats([parent, &node.path].into_iter())?;
            if let Err(fate) = judge(node, stats[1], 0) {
                return Ok(fate);
            }
            if let (Err(code), false) = (stats[0], self.is_forced) {
                return Ok(Fate::Unproven(code));
            }
            let proof = stats[0].ok().filter(|_| may_prove).map(|stat| {
                let path = parent.to_owned();
                Original { path, stat }.prove_counter(0)
            });
            let (proves, delete) = (proof.is_some(), txn::delete(&node.path, node.stat.version));
            match self.client.multi(proof.into_iter().flatten().chain([delete]).collect()) {
                Ok(()) => {
                    *self.own_creates.entry(parent.to_owned()).or_default() += u32::from(proves);
                    return Ok(Fate::Deleted);
                }
                Err((_, error)) if error.may_pass() => self.client.catch_up()?,
                Err((_, ClientError::Refused(ErrorCode::NoNode))) => {}
                Err((None | Some(0), ClientError::Refused(code))) if proves && !self.is_forced => {
                    return Ok(Fate::Unproven(code));
                }
                Err((None | Some(0), ClientError::Refused(_))) if proves => may_prove = false,
                Err((_, error)) => return fate_after(error),
            }
        }
        Ok(Fate::Changed)
    }

    fn stats<'p>(&self, paths: impl Iterator<Item = &'p str>) -> Result<Vec<Result<Stat, ErrorCode>>, ClientError> {
        let requests = paths.map(|path| Request::Exists {
            path: path.into(),
            watch: false,
        });
        let answers = self.client.call_all(&Vec::from_iter(requests))?;
        let decode = |answer: Result<Vec<u8>, _>| match answer {
            Ok(body) => Ok(Ok(response::stat(&body)?)),
            Err(code) => Ok(Err(code)),
        };
        answers.into_iter().map(decode).collect()
    }
}

/// Returns the present Stat if only this client has touched the node, by creating this many children.
fn judge(node: &Original, now: Result<Stat, ErrorCode>, creates: u32) -> Result<Stat, Fate> {
    let then = (node.stat.mzxid, node.stat.aversion, node.counter_after(creates));
    match now {
        Ok(now) if (now.mzxid, now.aversion, sequence::counter(&now)) == then => Ok(now),
        Ok(_) => Err(Fate::Changed),
        Err(ErrorCode::NoNode) => Err(Fate::Deleted),
        Err(code) => Err(Fate::Refused(code)),
    }
}

fn fate_after(error: ClientError) -> Result<Fate, ClientError> {
    match error.code() {
        Some(ErrorCode::BadVersion | ErrorCode::NotEmpty | ErrorCode::NoNode) => Ok(Fate::Changed),
        Some(code) => Ok(Fate::Refused(code)),
        None => Err(error),
    }
}
