//! Deletes znodes only if they are still as they were read. A delete that is refused has changed nothing.
//!
//! The server refuses a delete if the znode has a child or another data version. A znode that was deleted and created
//! again can have the same version, though. So each delete has a *condition* ([`Unchanged`]), which a zebu leader checks.
//!
//! All the rest is for a leader that refuses conditions: Java. Comparing zxids shows a replacement
//! until the last round trip. After that, only the parent's sequence counter shows it, so the transaction begins with a
//! *proof* of that counter: it creates a sequential child, and deletes it under the name that it must get. The child
//! never exists outside of the transaction.
//!
//! Where the parent forbids creates or its counter never rests, the znode gets a child, its *pin*, before the zxids are
//! compared. The transaction deletes the pin too, so it fails after a replacement. Pins are the last resort, because
//! other clients see them. They are only placed after a rehearsal has shown that the server accepts the transaction,
//! and if they leave it room in its quota.
//!
//! The server keeps an empty container only until it has had a child, and no client can tell a container from other
//! znodes. So the pin of a znode that has never had a child is *kept*: it is persistent, and goes only with its znode.
//! Other pins are ephemeral. That includes the pins of sequential znodes, because no container is sequential.
//!
//! `docs/copying.md` lists what goes unnoticed under such a leader.

use std::collections::{BTreeSet, HashMap};
use std::iter;

use zebu_proto::client::unchanged::Unchanged;
use zebu_proto::client::{MultiOp, MultiRequest, Request, response};
use zebu_proto::{Acl, AclList, CreateMode, ErrorCode, Owner, Perms, Stat, path};

use super::{RESERVED, ancestors, relative, sequence, txn};
use crate::client::bulk::txn_outcome;
use crate::{Client, ClientError, child_path};

/// The name of the child in a proof before its number, and of a pin before its session.
pub const PROOF: &str = ".zebu-mv-";
/// The end of the name of a kept pin.
const KEPT: &str = "-kept";
/// How often other clients may spoil a transaction at the same znode.
const CONFLICTS_MAX: u32 = 20;
/// How often a transaction may be lost with its connection. A Java server drops every request that is too large.
const LOSSES_MAX: u32 = 4;

/// Follows the names of znodes that may have had a pin.
pub const PIN_ADVICE: &str = "A child .zebu-mv-*-kept stays, because the server removes a container that loses its last child. mv removes it with the znode; otherwise delete it, unless the znode is a container";

/// What has become of a znode that was to be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The command has deleted the znode.
    Deleted,
    /// The znode is gone after a delete without an answer. Nothing shows whether another client came first.
    Vanished,
    /// Another client has deleted the znode.
    Gone,
    /// The session has ended before the answer to the delete.
    Unknown,
    /// Another client has changed or replaced the znode, or has created a child.
    Changed,
    /// The znode has children that were not chosen, or were spared.
    HasChildren,
    /// The server does not allow the delete.
    Refused(ErrorCode),
    /// The server does not allow the create that would show whether the znode has been replaced.
    Unproven(ErrorCode),
    /// Other clients create siblings without a pause, which hides whether the znode has been replaced.
    Busy,
    /// Reported after another fate: the znode may have had a pin, and may still have it.
    Disturbed,
}

/// A znode as it was read.
pub(super) struct Original {
    pub(super) path: String,
    pub(super) stat: Stat,
    /// Whether to prove the znode's own counter too, because it may be handing out sequence numbers.
    pub(super) keeps_counter: bool,
}

impl Original {
    pub(super) fn parent(&self) -> &str {
        path::event_parent(&self.path)
    }

    /// Returns the size of the delete, and of the proof for the znode's own counter.
    pub(super) fn bytes(&self) -> usize {
        (if self.keeps_counter { 3 } else { 1 }) * txn::bytes(&self.path, None, &[])
    }
}

/// Returns whether a path names a kept pin.
pub(super) fn is_kept_pin(path: &str) -> bool {
    path::split(path).is_some_and(|(_, name)| name.starts_with(PROOF) && name.ends_with(KEPT))
}

/// Why a transaction has failed. Only `Unknown` can have had an effect.
pub(super) enum Stop {
    /// The znodes at these ascending indexes stand in the way. There is at least one.
    Nodes(Vec<(usize, Fate)>),
    /// The server has refused the write at this index.
    Write(usize, ClientError),
    /// The server has refused the whole request, or has dropped it again and again.
    Request(ClientError),
    Session(ClientError),
    Unknown(ClientError),
}

impl Stop {
    /// Returns whether the cause may be a small `jute.maxbuffer`.
    pub(super) fn may_be_size(&self) -> bool {
        matches!(self, Self::Request(error) if error.may_pass() || error.code() == Some(ErrorCode::BadArguments))
    }
}

impl From<ClientError> for Stop {
    fn from(error: ClientError) -> Self {
        Self::Session(error)
    }
}

/// Carries out the deletes of one command.
pub(super) struct Guard<'a> {
    client: &'a Client,
    /// True until the leader refuses a condition.
    uses_conditions: bool,
    /// The topmost znode whose counter may be proven to show that a parent was not rebuilt.
    top: Option<&'a str>,
    /// Whether to delete a znode that allows neither a proof nor a pin.
    is_forced: bool,
    unprovable: HashMap<String, Fate>,
    /// The pin of each znode that needs one, or `None` if it cannot have one.
    pub(super) pins: HashMap<String, Option<String>>,
    /// The znodes that may have had a pin, and are not deleted.
    pub(super) disturbed: BTreeSet<String>,
    /// By how much proofs and pins have raised each counter.
    proofs: HashMap<String, u32>,
}

impl<'a> Guard<'a> {
    pub(super) fn new(client: &'a Client, top: Option<&'a str>, is_forced: bool) -> Self {
        Self {
            client,
            uses_conditions: true,
            top,
            is_forced,
            unprovable: HashMap::new(),
            pins: HashMap::new(),
            disturbed: BTreeSet::new(),
            proofs: HashMap::new(),
        }
    }

    /// Returns the znodes whose counters show that this one is unchanged. A parent that is rebuilt with the same
    /// children has the same counter, until a proof has raised that counter. So long, its own parent is needed too.
    fn proven<'n>(&self, node: &'n Original) -> impl Iterator<Item = &'n str> {
        let ancestors = iter::successors(Some(node.parent()), |&path| {
            let is_below_top = self.top.is_some_and(|top| path != top && relative(path, top).is_some());
            (is_below_top && !self.proofs.contains_key(path)).then(|| path::event_parent(path))
        });
        ancestors.chain(node.keeps_counter.then_some(&*node.path))
    }

    fn pin_of(&self, node: &Original) -> Option<String> {
        self.pins.get(&node.path)?.clone()
    }

    /// Returns whether pins for the znodes could fill a hard quota that `writes` need. No rehearsal shows that, because
    /// the server checks each create against the count before its transaction.
    fn would_fill_quota(&self, nodes: &[&Original], writes: &[MultiOp<'_>]) -> Result<bool, ClientError> {
        let is_shared = |top: &&str| {
            let is_below = |op: &MultiOp<'_>| matches!(op, MultiOp::Create(new) if relative(&new.path, top).is_some());
            writes.iter().any(is_below)
        };
        for top in ancestors(&nodes[0].path).filter(is_shared) {
            let requests = ["limits", "stats"].map(|name| Request::GetData {
                path: format!("{RESERVED}/quota{top}/zookeeper_{name}").into(),
                watch: false,
            });
            let is_full = match self.client.call_all(&requests)?.as_slice() {
                [Ok(limits), Ok(stats)] => {
                    let count = quota_number(stats, "count=")?.unwrap_or(0).saturating_add(nodes.len());
                    quota_number(limits, "countHardLimit=")?.is_some_and(|limit| count >= limit)
                }
                answers => !answers.contains(&Err(ErrorCode::NoNode)),
            };
            if is_full {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Pins the znodes, as far as the server allows, unless it could then refuse `writes`.
    fn pin(&mut self, nodes: &[&Original], writes: &[MultiOp<'_>]) -> Result<(), ClientError> {
        if self.would_fill_quota(nodes, writes)? {
            self.pins.extend(nodes.iter().map(|node| (node.path.clone(), None)));
            return Ok(());
        }
        let session = self.client.session_id();
        let parents = self.stats(nodes.iter().map(|node| node.parent()))?;
        let pins = Vec::from_iter(iter::zip(nodes, parents).map(|(node, parent)| {
            let is_sequential = sequence::is_sequential(&node.path, &parent.unwrap_or_default());
            let (end, owner) = match sequence::counter(&node.stat) == 0 && !is_sequential {
                true => (KEPT, Owner::None),
                false => ("", Owner::Session(session)),
            };
            (child_path(&node.path, &format!("{PROOF}{session}{end}")), owner)
        }));
        let requests = iter::zip(nodes, &pins).map(|(node, (pin, owner))| {
            // Nobody can store anything in a pin, and nobody who walks the subtree stumbles over one.
            let acl = AclList::new(vec![Acl::new(Perms::READ, "world", "anyone")]);
            let create = txn::create(pin, None, acl, *owner);
            let (path, version) = (node.path.as_str().into(), node.stat.version);
            // The delete shows that the ACL lets this client remove the pin.
            let ops = vec![
                create.clone(),
                txn::delete(pin, -1),
                create,
                MultiOp::Check { path, version },
            ];
            Request::Multi(MultiRequest { ops })
        });
        let answers = self.client.call_all(&Vec::from_iter(requests));
        let answers = answers.inspect_err(|_| self.disturbed.extend(nodes.iter().map(|node| node.path.clone())))?;
        for ((node, (pin, _)), answer) in iter::zip(nodes, pins).zip(answers) {
            let outcome = txn_outcome(answer.map_err(ClientError::Refused));
            // The pin exists if the request was repeated after a lost reply.
            let is_placed = matches!(outcome, Ok(()) | Err((_, ClientError::Refused(ErrorCode::NodeExists))));
            self.pins.insert(node.path.clone(), is_placed.then_some(pin));
            if is_placed {
                *self.proofs.entry(node.path.clone()).or_default() += 2;
                self.disturbed.insert(node.path.clone());
            }
        }
        Ok(())
    }

    /// Removes the pins that a failed [`Guard::delete`] has left for another attempt, except the kept ones.
    pub(super) fn unpin(&mut self) {
        let ended = self.pins.extract_if(|_, pin| !pin.as_deref().is_some_and(is_kept_pin));
        let requests = ended.filter_map(|(_, pin)| {
            let (path, version) = (pin?.into(), -1);
            Some(Request::Delete { path, version })
        });
        // Ignore errors: pins also disappear with the session.
        let _ = self.client.call_all(&Vec::from_iter(requests));
    }

    /// Lets the next delete try the proof for the znode's parent again.
    pub(super) fn try_proof_again(&mut self, node: &Original) {
        self.unprovable.remove(node.parent());
    }

    /// Fails unless the znodes, which are listed children first, could be deleted now.
    pub(super) fn check(&self, nodes: &[&Original]) -> Result<(), Stop> {
        let stats = self.stats(nodes.iter().map(|node| &*node.path))?;
        let mut children = HashMap::<&str, i32>::new();
        let fates = iter::zip(nodes, stats).map(|(node, now)| {
            *children.entry(node.parent()).or_default() += 1;
            let counter = sequence::counter(&node.stat) + self.proofs.get(&node.path).unwrap_or(&0);
            let then = (node.stat.mzxid, node.stat.aversion, counter.min(sequence::COUNTER_MAX));
            let known = children.get(&*node.path).unwrap_or(&0) + i32::from(self.pin_of(node).is_some());
            let is_bare = !self.is_forced && self.pins.get(&node.path) == Some(&None);
            match now {
                Ok(now) if (now.mzxid, now.aversion, sequence::counter(&now)) != then => Some(Fate::Changed),
                Ok(now) if now.num_children > known => Some(Fate::HasChildren),
                Ok(_) => {
                    let why = self.unprovable.get(node.parent()).copied();
                    why.filter(|why| is_bare || matches!(why, Fate::Refused(_)))
                }
                Err(ErrorCode::NoNode) => Some(Fate::Gone),
                Err(code) => Some(Fate::Refused(code)),
            }
        });
        let obstacles = Vec::from_iter(fates.enumerate().filter_map(|(index, fate)| Some((index, fate?))));
        match obstacles.is_empty() {
            true => Ok(()),
            false => Err(Stop::Nodes(obstacles)),
        }
    }

    /// Carries out `writes` and deletes the znodes, which are listed children first, in one transaction. Returns
    /// [`Fate::Deleted`] or [`Fate::Vanished`].
    pub(super) fn delete(&mut self, nodes: &[&Original], writes: &[MultiOp<'_>]) -> Result<Fate, Stop> {
        let (mut conflicts, mut losses) = (HashMap::<&str, u32>::new(), 0);
        let mut last_loss = None;
        let mut is_hopeless =
            |path| *conflicts.entry(path).and_modify(|count| *count += 1).or_insert(1) >= CONFLICTS_MAX;
        loop {
            // The counters are read first, so that they cover all the time since the check.
            let counters = if self.uses_conditions {
                Vec::new()
            } else {
                self.counters(nodes)?
            };
            match self.check(nodes) {
                // A Java ensemble can carry out a request of an old connection late.
                Err(_)
                    if last_loss
                        .as_ref()
                        .map_or(Ok(false), |loss| self.is_done(nodes, writes, loss))? =>
                {
                    self.forget(nodes);
                    return Ok(Fate::Vanished);
                }
                result => result?,
            }
            let proofs = counters.iter().flat_map(|(path, counter)| proof(path, *counter));
            let needs_pin =
                |node: &&Original| self.unprovable.contains_key(node.parent()) && !self.pins.contains_key(&node.path);
            let unpinned = Vec::from_iter(nodes.iter().copied().filter(needs_pin));
            let is_rehearsal = !unpinned.is_empty();
            let (owners, deletes) = self.deletes(nodes);
            let ops = proofs.chain(writes.iter().cloned()).chain(deletes);
            let (first_write, first_delete) = (2 * counters.len(), 2 * counters.len() + writes.len());
            let outcome = match self.client.multi(ops.chain(is_rehearsal.then(txn::failure)).collect()) {
                Err((_, error))
                    if !is_rehearsal
                        && error.is_in_doubt()
                        && self.is_done(nodes, writes, last_loss.insert(error.clone()))? =>
                {
                    Ok(Fate::Vanished)
                }
                outcome => outcome.map(|()| Fate::Deleted),
            };
            match outcome {
                Err((Some(at), _)) if is_rehearsal && at == first_delete + owners.len() => {
                    self.pin(&unpinned, writes)?
                }
                Ok(fate) => {
                    for (path, _) in counters {
                        *self.proofs.entry(path.to_owned()).or_default() += 1;
                    }
                    self.forget(nodes);
                    return Ok(fate);
                }
                Err((_, error)) if error.may_pass() && losses < LOSSES_MAX => losses += 1,
                Err((Some(at), ClientError::Refused(ErrorCode::NoNode))) if at < first_write => {
                    let (path, _) = counters[at / 2];
                    if is_hopeless(path) {
                        self.unprovable.insert(path.to_owned(), Fate::Busy);
                    }
                }
                Err((Some(at), error)) if (first_write..first_delete).contains(&at) => {
                    return Err(Stop::Write(at - first_write, error));
                }
                Err((Some(at), ClientError::Refused(code)))
                    if at >= first_delete && at - first_delete < owners.len() =>
                {
                    let (index, is_safeguard) = owners[at - first_delete];
                    if is_safeguard && std::mem::take(&mut self.uses_conditions) {
                        continue;
                    }
                    let fate = match code {
                        ErrorCode::NoNode if !is_safeguard => Fate::Gone,
                        ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty => Fate::Changed,
                        ErrorCode::NoAuth if !is_safeguard => {
                            // The parent's ACL decides, so the siblings need no attempt each.
                            self.unprovable
                                .insert(nodes[index].parent().to_owned(), Fate::Refused(code));
                            Fate::Refused(code)
                        }
                        code => Fate::Refused(code),
                    };
                    return Err(Stop::Nodes(vec![(index, fate)]));
                }
                Err((_, error)) => {
                    let paths = Vec::from_iter(counters.iter().map(|(path, _)| *path));
                    if error.code().is_none() || !self.find_unprovable(&paths)? {
                        let stop = Stop::Request(error);
                        // The proofs for the ancestors of one deep znode may be too large by themselves.
                        if !stop.may_be_size() || nodes.len() > 1 || self.top.take().is_none() {
                            return Err(stop);
                        }
                    }
                }
            }
        }
    }

    fn forget(&mut self, deleted: &[&Original]) {
        for node in deleted {
            self.pins.remove(&node.path);
            self.disturbed.remove(&node.path);
        }
    }

    /// Returns the deletes of the znodes, each after its safeguards: the delete of a pin, and a condition. Every operation
    /// comes with its znode's index, and whether it is a safeguard.
    fn deletes<'n>(&self, nodes: &[&'n Original]) -> (Vec<(usize, bool)>, Vec<MultiOp<'n>>) {
        let deletes = nodes.iter().enumerate().flat_map(|(index, node)| {
            let pin = self.pin_of(node).map(|pin| txn::delete(pin, -1));
            let condition = self.uses_conditions.then(|| Unchanged::of(&node.stat).to_check());
            pin.into_iter()
                .chain(condition)
                .map(move |op| ((index, true), op))
                .chain([((index, false), txn::delete(&node.path, node.stat.version))])
        });
        deletes.unzip()
    }

    /// Returns for each parent why the server refuses to delete its children, if it does.
    pub(super) fn refused_deletes(&self, parents: &[&str]) -> Result<Vec<Option<ErrorCode>>, ClientError> {
        self.rehearse(parents.iter().map(|path| txn::delete(child_path(path, PROOF), -1)))
    }

    /// Notes all proofs that the server refuses, where a transaction names only the first. Returns whether there is one.
    fn find_unprovable(&mut self, paths: &[&str]) -> Result<bool, ClientError> {
        let known = self.unprovable.len();
        let creates = self.rehearse(paths.iter().map(|path| numbered_child(path)))?;
        for (path, (delete, create)) in iter::zip(paths, iter::zip(self.refused_deletes(paths)?, creates)) {
            let why = delete.map(Fate::Refused).or(create.map(Fate::Unproven));
            self.unprovable.extend(why.map(|why| ((*path).to_owned(), why)));
        }
        Ok(self.unprovable.len() > known)
    }

    /// Tries each operation in a transaction that fails at its end, and returns the refusals.
    fn rehearse(&self, ops: impl Iterator<Item = MultiOp<'static>>) -> Result<Vec<Option<ErrorCode>>, ClientError> {
        let requests = ops.map(|op| {
            Request::Multi(MultiRequest {
                ops: vec![op, txn::failure()],
            })
        });
        let answers = self.client.call_all(&Vec::from_iter(requests))?.into_iter();
        let refusals = answers.map(|answer| match txn_outcome(answer.map_err(ClientError::Refused)) {
            Err((None | Some(0), ClientError::Refused(code))) if code != ErrorCode::NoNode => Some(code),
            _ => None,
        });
        Ok(refusals.collect())
    }

    /// Reads the counters that can be proven.
    fn counters<'n>(&mut self, nodes: &[&'n Original]) -> Result<Vec<(&'n str, u32)>, ClientError> {
        let paths = nodes.iter().flat_map(|node| self.proven(node));
        let paths = BTreeSet::from_iter(paths.filter(|path| !self.unprovable.contains_key(*path)));
        let mut counters = Vec::new();
        for (stat, path) in iter::zip(self.stats(paths.iter().copied())?, paths) {
            match stat {
                Ok(stat) => counters.push((path, sequence::counter(&stat))),
                Err(ErrorCode::NoNode) => {}
                Err(code) => drop(self.unprovable.insert(path.to_owned(), Fate::Unproven(code))),
            }
        }
        Ok(counters)
    }

    /// Returns whether a transaction without an answer was carried out. Missing znodes alone do not show that, because
    /// another client may have deleted them. If they are gone and a write does not show, the `loss` leaves the result unknown.
    fn is_done(&self, nodes: &[&Original], writes: &[MultiOp<'_>], loss: &ClientError) -> Result<bool, Stop> {
        let are_gone = self.are_gone(nodes).map_err(Stop::Unknown)?;
        if are_gone && !self.shows(writes).map_err(Stop::Unknown)? {
            return Err(Stop::Unknown(loss.clone()));
        }
        Ok(are_gone)
    }

    fn are_gone(&self, nodes: &[&Original]) -> Result<bool, ClientError> {
        self.client.catch_up()?;
        let stats = self.stats(nodes.iter().map(|node| &*node.path))?;
        if iter::zip(nodes, &stats).any(|(node, now)| now.is_ok_and(|now| now.czxid == node.stat.czxid)) {
            return Ok(false);
        }
        // A znode that has become unreadable may be a replacement.
        let refusal = stats
            .into_iter()
            .filter_map(Result::err)
            .find(|code| *code != ErrorCode::NoNode);
        refusal.map_or(Ok(true), |code| Err(ClientError::Refused(code)))
    }

    /// Returns whether all written znodes exist, with their last data as far as this client may read it.
    fn shows(&self, writes: &[MultiOp<'_>]) -> Result<bool, ClientError> {
        let written: HashMap<_, _> = HashMap::from_iter(writes.iter().filter_map(|op| match op {
            MultiOp::Create(create) if !create.path.ends_with(super::rise::FILLER) => {
                Some((&*create.path, create.data))
            }
            MultiOp::SetData { path, data, .. } => Some((&**path, *data)),
            _ => None,
        }));
        let requests = written.keys().map(|path| Request::GetData {
            path: (*path).into(),
            watch: false,
        });
        let answers = self.client.call_all(&Vec::from_iter(requests))?;
        Ok(iter::zip(answers, written.values()).all(|(answer, data)| match answer {
            Ok(body) => response::data(&body).is_ok_and(|(now, _)| now.as_deref() == *data),
            Err(code) => code != ErrorCode::NoNode,
        }))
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

/// Returns the number after `key` in the reply with the data of a quota's znode. A limit of -1 is `None`.
fn quota_number(body: &[u8], key: &str) -> Result<Option<usize>, ClientError> {
    let data = response::data(body)?.0.unwrap_or_default();
    let text = String::from_utf8_lossy(&data);
    let value = text.split([',', ';']).find_map(|pair| pair.strip_prefix(key));
    Ok(value.and_then(|value| value.parse().ok()))
}

/// Returns operations that fail unless the znode has this counter.
fn proof<'a>(path: &str, counter: u32) -> [MultiOp<'a>; 2] {
    let expected = child_path(path, &format!("{PROOF}{counter:010}"));
    [numbered_child(path), txn::delete(expected, -1)]
}

fn numbered_child<'a>(parent: &str) -> MultiOp<'a> {
    let mut create = txn::create(child_path(parent, PROOF), None, AclList::OPEN, Owner::None);
    if let MultiOp::Create(create) = &mut create {
        create.flags = CreateMode::PersistentSequential.flags();
    }
    create
}
