//! Moves a subtree without losing what other clients write meanwhile.
//!
//! A delete fails if the node has a new child or another data version. A node that was deleted and created again can
//! have the same version, though. So each leaf first gets an ephemeral child, its *pin*, then the zxids are compared,
//! and the transaction deletes the pins with the nodes: whoever has replaced a node since has had to remove its pin.
//! A node that has lost children may be handing out sequence numbers. The transaction proves that its counter is
//! unchanged, by creating a sequential child and deleting it under the name that it must get.
//! No request can depend on the ACL version, so a change of an ACL during the last round trip goes unnoticed.

use std::collections::HashSet;
use std::iter;

use zebu_proto::client::{MultiOp, MultiRequest, Request, response};
use zebu_proto::{AclList, CreateMode, ErrorCode, Owner, Stat, path};

use super::plan::Item;
use super::{Action, Existing, Plan, Subtree, SubtreeError, Summary, is_reserved, read, relative, sequence, txn};
use crate::client::bulk::txn_outcome;
use crate::{Client, ClientError, child_path};

/// Size of the largest move that is one transaction: half of the default `jute.maxbuffer`.
const ATOMIC_BYTES_MAX: usize = 512 << 10;
/// How many children pinning a node creates.
pub(super) const PIN_CREATES: u32 = 2;
/// How often a transaction is tried.
const ATTEMPTS_MAX: u32 = 5;

/// A node of the source, as it was copied.
pub(super) struct Original {
    pub(super) path: String,
    pub(super) stat: Stat,
}

impl Original {
    /// Returns the size of the deletes of the node and its pin, and of the proof for its counter.
    fn bytes(&self) -> usize {
        (if self.has_lost_children() { 4 } else { 2 }) * txn::bytes(&self.path, None, &[])
    }

    const fn has_lost_children(&self) -> bool {
        sequence::counter(&self.stat) > self.stat.num_children.cast_unsigned()
    }

    /// Returns the node's counter after the move has created this many children.
    pub(super) fn counter_after(&self, creates: u32) -> u32 {
        (sequence::counter(&self.stat) + creates).min(i32::MAX.cast_unsigned())
    }

    /// Returns operations that fail unless only the move has created children, and this many.
    pub(super) fn prove_counter(&self, creates: u32) -> [MultiOp<'static>; 2] {
        let prefix = child_path(&self.path, ".zebu-mv-");
        let expected = format!("{prefix}{:010}", self.counter_after(creates));
        let mut create = txn::create(prefix, None, AclList::OPEN, Owner::None);
        if let MultiOp::Create(create) = &mut create {
            create.flags = CreateMode::PersistentSequential.flags();
        }
        [create, txn::delete(expected, -1)]
    }
}

/// Moves the subtree `from` to `to`. A small subtree moves in one transaction; a large one is copied and then deleted.
/// `review` may change or reject the plan for the copy. `progress` counts nodes as they are read, written and deleted.
/// `is_stopped` is asked before the copy, and between the transactions that delete.
///
/// # Errors
/// If a node is ephemeral, cannot be copied or deleted, or is changed by another client. No data is lost.
pub fn relocate<E: From<SubtreeError>>(
    client: &Client,
    [from, to]: [&str; 2],
    existing: Existing,
    review: &dyn Fn(&mut Plan) -> Result<(), E>,
    progress: &dyn Fn(u64),
    is_stopped: &dyn Fn() -> bool,
) -> Result<Summary, E> {
    if relative(from, to).or(relative(to, from)).is_some() {
        return Err(SubtreeError::Overlap(from.to_owned(), to.to_owned()).into());
    }
    if is_reserved(from) {
        return Err(SubtreeError::Reserved(from.to_owned()).into());
    }
    let mut attempts = 0;
    loop {
        attempts += 1;
        let (mut nodes, mut originals) = (Vec::new(), Vec::new());
        for read in read(client, from, None)? {
            go_on(is_stopped)?;
            let (node, stat) = read?;
            let path = node.path.clone();
            if node.is_ephemeral() {
                return Err(SubtreeError::Ephemeral(path).into());
            }
            originals.push(Original { path, stat });
            nodes.push(node.rebased(from, to));
            progress(1);
        }
        originals.reverse();
        let mut plan = Plan::new(client, Subtree::new(nodes), existing, &|_| {})?;
        review(&mut plan)?;
        check_complete(&plan)?;
        go_on(is_stopped)?;
        let room = ATOMIC_BYTES_MAX.checked_sub(originals.iter().map(Original::bytes).sum());
        // A transaction cannot set the ACL of an existing node.
        if !room.is_some_and(|room| plan.fits(room)) || plan.items.iter().any(Item::changes_acl) {
            return Ok(move_in_parts(client, &mut plan, &originals, progress, is_stopped)?);
        }
        plan.set_working_acls(client, 0..plan.items.len())?;
        let moved = replace(client, &originals, &plan.all_ops().collect::<Vec<_>>());
        match moved.and_then(|()| plan.end_loans(client)) {
            Err(SubtreeError::Changed(_)) if attempts < ATTEMPTS_MAX => {}
            result => return Ok(result.map(|()| plan.summary())?),
        }
    }
}

fn go_on(is_stopped: &dyn Fn() -> bool) -> Result<(), SubtreeError> {
    if is_stopped() {
        Err(SubtreeError::Stopped)
    } else {
        Ok(())
    }
}

/// Fails if a node does not arrive at the target.
fn check_complete(plan: &Plan) -> Result<(), SubtreeError> {
    plan.changes().try_for_each(|change| match change.action {
        Action::Kept => Err(SubtreeError::Write(
            change.path.to_owned(),
            ClientError::Refused(ErrorCode::NodeExists),
        )),
        Action::Unreadable => Err(SubtreeError::Read(
            change.path.to_owned(),
            ClientError::Refused(ErrorCode::NoAuth),
        )),
        Action::Ephemeral => Err(SubtreeError::Ephemeral(change.path.to_owned())),
        Action::Create | Action::Update { .. } | Action::Same => Ok(()),
    })
}

fn move_in_parts(
    client: &Client,
    plan: &mut Plan,
    mut originals: &[Original],
    progress: &dyn Fn(u64),
    is_stopped: &dyn Fn() -> bool,
) -> Result<Summary, SubtreeError> {
    let summary = plan.apply(client, progress)?;
    check_complete(plan)?;
    let partly = |error| SubtreeError::PartlyMoved(Box::new(error));
    // Leave the source whole if it has changed during the copy.
    check_unchanged(client, originals, |now, then| *now == then.stat).map_err(partly)?;
    while !originals.is_empty() {
        go_on(is_stopped).map_err(partly)?;
        let (part, rest) = originals.split_at(txn::fitting(originals.iter().map(Original::bytes), txn::BYTES_MAX));
        replace(client, part, &[]).map_err(partly)?;
        progress(part.len() as u64);
        originals = rest;
    }
    Ok(summary)
}

/// Carries out `writes` and deletes `originals`, which lists children first, in one transaction.
fn replace(client: &Client, originals: &[Original], writes: &[(&str, MultiOp<'_>)]) -> Result<(), SubtreeError> {
    let pins = pin(client, originals)?;
    let pinned: HashSet<&str> = pins.iter().map(|pin| path::event_parent(pin)).collect();
    let is_pinned = |original: &Original| pinned.contains(original.path.as_str());
    let proofs = originals
        .iter()
        .filter(|original| original.has_lost_children() && is_pinned(original))
        .flat_map(|original| iter::repeat(original.path.as_str()).zip(original.prove_counter(PIN_CREATES)));
    let unpins = pins.iter().map(|pin| (path::event_parent(pin), txn::delete(pin, -1)));
    let deletes = originals
        .iter()
        .map(|Original { path, stat }| (path.as_str(), txn::delete(path, stat.version)));
    let (paths, ops): (Vec<_>, Vec<_>) = writes
        .iter()
        .cloned()
        .chain(unpins)
        .chain(proofs)
        .chain(deletes)
        .unzip();
    let is_same = |now: &Stat, then: &Original| {
        let counter = then.counter_after(if is_pinned(then) { PIN_CREATES } else { 0 });
        (now.mzxid, now.aversion, sequence::counter(now)) == (then.stat.mzxid, then.stat.aversion, counter)
    };
    let result = check_unchanged(client, originals, is_same).and_then(|()| commit(client, &paths, &ops));
    if result.is_err() {
        let requests: Vec<_> = pins
            .iter()
            .map(|pin| Request::Delete {
                path: pin.into(),
                version: -1,
            })
            .collect();
        // Ignore errors: pins also disappear with the session.
        let _ = client.call_all(&requests);
    }
    result
}

/// Carries out a transaction that ends with a delete. `paths` has the node of each operation.
fn commit(client: &Client, paths: &[&str], ops: &[MultiOp<'_>]) -> Result<(), SubtreeError> {
    let last = paths[paths.len() - 1];
    let mut attempts = 0;
    while let Err((at, error)) = client.multi(ops.to_vec()) {
        attempts += 1;
        let path = (*at.and_then(|at| paths.get(at)).unwrap_or(&last)).to_owned();
        match error.code() {
            Some(ErrorCode::BadVersion | ErrorCode::NotEmpty | ErrorCode::NoNode) => {
                return Err(SubtreeError::Changed(path));
            }
            _ if error.may_pass() && attempts < ATTEMPTS_MAX => client.catch_up()?,
            _ => return Err(SubtreeError::Write(path, error)),
        }
        if client.exists(last, false)?.is_none() {
            break;
        }
    }
    Ok(())
}

/// Pins the nodes that have no child among `originals` or have lost children, as far as ACLs and quotas allow. Returns
/// the paths of the pins.
pub(super) fn pin(client: &Client, originals: &[Original]) -> Result<Vec<String>, ClientError> {
    let session = client.session_id();
    let name = format!(".zebu-mv-{session}");
    let parents = iter::once("").chain(originals.iter().map(|original| path::event_parent(&original.path)));
    let (chosen, pins): (Vec<&Original>, Vec<String>) = iter::zip(originals, parents)
        .filter(|(original, parent_of_previous)| original.path != *parent_of_previous || original.has_lost_children())
        .map(|(original, _)| (original, child_path(&original.path, &name)))
        .unzip();
    let requests = iter::zip(chosen, &pins).map(|(original, pin)| {
        let create = txn::create(pin, None, AclList::OPEN, Owner::Session(session));
        // The delete proves that the ACL lets this client remove the pin.
        let ops = match original.has_lost_children() {
            true => iter::once(create).chain(original.prove_counter(1)).collect(),
            false => vec![create.clone(), txn::delete(pin, -1), create],
        };
        Request::Multi(MultiRequest { ops })
    });
    let answers = client.call_all(&requests.collect::<Vec<_>>())?;
    let placed = iter::zip(pins, answers).filter_map(|(pin, answer)| {
        let outcome = txn_outcome(answer.map_err(ClientError::Refused));
        matches!(outcome, Ok(()) | Err((_, ClientError::Refused(ErrorCode::NodeExists)))).then_some(pin)
    });
    Ok(placed.collect())
}

fn check_unchanged(
    client: &Client,
    originals: &[Original],
    is_same: impl Fn(&Stat, &Original) -> bool,
) -> Result<(), SubtreeError> {
    let requests = originals.iter().map(|Original { path, .. }| Request::Exists {
        path: path.into(),
        watch: false,
    });
    for (original, answer) in iter::zip(originals, client.call_all(&requests.collect::<Vec<_>>())?) {
        let now = answer.ok().and_then(|body| response::stat(&body).ok());
        if !now.is_some_and(|now| is_same(&now, original)) {
            return Err(SubtreeError::Changed(original.path.clone()));
        }
    }
    Ok(())
}
