//! Carries out a plan: first the ACLs of existing nodes, then transactions of many nodes each, and last the end of
//! the loans (see `access`). One transaction is in flight at a time, so only one can have an unknown outcome.

use std::collections::VecDeque;
use std::iter;

use zebu_proto::client::{MultiOp, Request};
use zebu_proto::{AclList, ErrorCode, Owner, Perms, RequestedAcl};

use super::plan::{Action, Item, Plan, Summary};
use super::{SubtreeError, access, txn};
use crate::{Client, ClientError, child_path};

/// Name of the child that raises a sequence counter. It exists only inside of a transaction.
const FILLER: &str = ".zebu-seq";
/// Counter steps in one [`Step::Raise`].
const RAISED_MAX: u32 = 16;
/// Failed transactions in a row. Each is a quarter of the size of the one before, so the last ones have one step.
const FAILURES_MAX: u32 = 10;

/// A part of a transaction, for the item with this index.
#[derive(Clone, Copy)]
enum Step {
    Write(usize),
    Raise(usize, u32),
}

impl Step {
    const fn index(self) -> usize {
        let (Self::Write(index) | Self::Raise(index, _)) = self;
        index
    }

    fn work(self) -> u64 {
        match self {
            Self::Write(_) => 1,
            Self::Raise(_, count) => count.into(),
        }
    }
}

impl Item {
    const fn writes_data(&self) -> bool {
        matches!(self.action, Action::Create | Action::Update { data: true, .. })
    }

    pub(super) const fn changes_acl(&self) -> bool {
        matches!(self.action, Action::Update { acl: true, .. })
    }

    fn needs_loan(&self) -> bool {
        let needed = match self.action {
            Action::Update { acl: true, data: true } => self.needed.union(Perms::WRITE),
            Action::Update { acl: true, data: false } | Action::Create => self.needed,
            Action::Update { acl: false, .. } | Action::Same | Action::Kept | Action::Ephemeral => return false,
        };
        !access::surely_grants(&self.node.acl, needed)
    }
}

impl Plan {
    /// Returns the sum of what [`Plan::apply`] reports as progress.
    pub fn work(&self) -> u64 {
        let work = |item: &Item| u64::from(item.writes_data()) + u64::from(item.counter_steps);
        self.items.iter().map(work).sum()
    }

    /// Writes the changes. Decides again about nodes that other clients have created or deleted meanwhile, so
    /// afterwards [`Plan::changes`] shows what was done.
    ///
    /// # Errors
    /// If the server refuses a change, or the session fails. A new plan for the same nodes writes the rest.
    pub fn apply(&mut self, client: &Client, progress: &dyn Fn(u64)) -> Result<Summary, SubtreeError> {
        let mut has_written = self.items.iter().any(Item::changes_acl);
        let mut progress = |work| {
            has_written = true;
            progress(work);
        };
        let written = self
            .set_working_acls(client, 0..self.items.len())
            .and_then(|()| self.write(client, &mut progress))
            .and_then(|()| self.end_loans(client));
        match written {
            Ok(()) => Ok(self.summary()),
            Err(error) if has_written => Err(SubtreeError::PartlyWritten(Box::new(error), self.loan.clone())),
            Err(error) => Err(error),
        }
    }

    fn write(&mut self, client: &Client, progress: &mut dyn FnMut(u64)) -> Result<(), SubtreeError> {
        let mut steps = self.steps();
        let mut queue = VecDeque::new();
        let (mut bytes_max, mut failures) = (txn::BYTES_MAX, 0);
        loop {
            // No step is smaller than an operation on the root.
            queue.extend(
                steps
                    .by_ref()
                    .take(txn::BYTES_MAX / txn::bytes("/", None, &[]) - queue.len()),
            );
            if queue.is_empty() {
                return Ok(());
            }
            let bytes = bytes_max >> (2 * failures);
            let count = txn::fitting(queue.iter().map(|step| self.bytes(*step)), bytes);
            let mut batch: Vec<Step> = queue.drain(..count).collect();
            let (paths, ops): (Vec<_>, Vec<_>) = self.ops(batch.iter().copied()).unzip();
            let outcome = if ops.is_empty() { Ok(()) } else { client.multi(ops) };
            let Err((at, error)) = outcome else {
                progress(batch.into_iter().map(Step::work).sum());
                // Grow slowly after a failure, whose cause may be a small `jute.maxbuffer`.
                (bytes_max, failures) = ((bytes + bytes / 16 + 64).min(txn::BYTES_MAX), 0);
                continue;
            };
            failures += 1;
            let is_conflict = matches!(
                error.code(),
                Some(ErrorCode::NodeExists | ErrorCode::NoNode | ErrorCode::NoChildrenForEphemerals)
            );
            if failures == FAILURES_MAX || !(is_conflict || error.may_pass()) {
                let path = at.and_then(|at| paths.get(at)).unwrap_or(&paths[0]);
                return Err(SubtreeError::Write((*path).to_owned(), error));
            }
            self.reconsider(client, &mut batch, &error)?;
            if batch.len() < count {
                progress((count - batch.len()) as u64);
                failures = 0;
            }
            batch.into_iter().rev().for_each(|step| queue.push_front(step));
        }
    }

    /// Compares the nodes of a failed transaction again. Removes the steps that were carried out although the reply was
    /// lost. Setting data or raising a counter twice does no harm.
    fn reconsider(&mut self, client: &Client, batch: &mut Vec<Step>, error: &ClientError) -> Result<(), SubtreeError> {
        client.catch_up()?;
        let writes = batch.iter().filter(|step| matches!(step, Step::Write(_)));
        let indexes: Vec<usize> = writes.map(|step| step.index()).collect();
        let (mut created, mut decided) = (Vec::new(), Vec::new());
        for (found, index) in iter::zip(self.look_up(client, &indexes)?, indexes) {
            let Item { node, action, .. } = &self.items[index];
            match (action, &found) {
                (Action::Create, Some(found)) if error.may_pass() && found.may_be(node) => created.push(index),
                (Action::Update { .. }, Some(_)) => {}
                _ => {
                    self.decide(index, found.as_ref());
                    decided.push(index);
                }
            }
        }
        batch.retain(|step| !matches!(step, Step::Write(index) if created.binary_search(index).is_ok()));
        self.set_working_acls(client, decided.into_iter())
    }

    /// Returns the steps in order. A counter rises before the children are written, so that clients which create
    /// sequential nodes meanwhile get other numbers. A container or TTL node gets one child first, because the server
    /// could delete it while it is empty.
    fn steps(&self) -> impl Iterator<Item = Step> + use<> {
        let mut due: Vec<u32> = self.items.iter().map(|item| item.counter_steps).collect();
        let mut steps = Vec::new();
        for (index, item) in self.items.iter().enumerate() {
            steps.extend(item.writes_data().then_some(Step::Write(index)));
            let parent = (item.action != Action::Ephemeral).then_some(item.parent);
            for raised in parent
                .into_iter()
                .chain((item.node.owner == Owner::None).then_some(index))
            {
                let count = std::mem::take(&mut due[raised]);
                steps.extend((count > 0).then_some(Step::Raise(raised, count)));
            }
        }
        steps.into_iter().flat_map(|step| {
            let parts = step.work().div_ceil(RAISED_MAX.into());
            iter::zip(0..parts, 0..).map(move |(_, part)| match step {
                Step::Write(_) => step,
                Step::Raise(index, count) => Step::Raise(index, RAISED_MAX.min(count - part * RAISED_MAX)),
            })
        })
    }

    fn bytes(&self, step: Step) -> usize {
        let node = &self.items[step.index()].node;
        match step {
            Step::Write(_) => txn::bytes(&node.path, node.data.as_deref(), &node.acl),
            Step::Raise(_, count) => 2 * count as usize * txn::bytes(&node.path, None, &[]),
        }
    }

    /// Returns whether the whole plan fits into one transaction of `bytes`.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.steps()
            .try_fold(bytes, |left, step| left.checked_sub(self.bytes(step)))
            .is_some()
    }

    /// Returns the operations of the whole plan, each with the path to name if it fails.
    pub(super) fn all_ops(&self) -> impl Iterator<Item = (&str, MultiOp<'_>)> {
        self.ops(self.steps())
    }

    fn ops(&self, steps: impl Iterator<Item = Step>) -> impl Iterator<Item = (&str, MultiOp<'_>)> {
        steps.flat_map(|step| {
            let item = &self.items[step.index()];
            let (path, data) = (item.node.path.as_str(), item.node.data.as_deref());
            let ops = match (step, item.action) {
                (Step::Write(_), Action::Create) => {
                    vec![txn::create(path, data, self.working_acl(item), item.node.owner)]
                }
                (Step::Write(_), Action::Update { data: true, .. }) => {
                    let (path, version) = (path.into(), -1);
                    vec![MultiOp::SetData { path, data, version }]
                }
                (Step::Write(_), _) | (Step::Raise(..), Action::Ephemeral) => Vec::new(),
                (Step::Raise(_, count), _) => {
                    let filler = child_path(path, FILLER);
                    let pair = [
                        txn::create(filler.clone(), None, AclList::OPEN, Owner::None),
                        txn::delete(filler, -1),
                    ];
                    (0..count).flat_map(|_| pair.clone()).collect()
                }
            };
            iter::repeat(path).zip(ops)
        })
    }

    /// Returns the ACL that a node has until everything is written.
    fn working_acl(&self, item: &Item) -> AclList {
        let loan = self.loan.iter().filter(|_| item.needs_loan());
        AclList::new(item.node.acl.iter().chain(loan).cloned().collect())
    }

    /// Prepares the items at `indexes` for their transactions, which cannot set the ACL of an existing node.
    pub(super) fn set_working_acls(
        &mut self,
        client: &Client,
        indexes: impl Iterator<Item = usize> + Clone,
    ) -> Result<(), SubtreeError> {
        if self.loan.is_none() && indexes.clone().any(|index| self.items[index].needs_loan()) {
            self.loan = Some(access::loan(client)?);
        }
        let changed = indexes
            .map(|index| &self.items[index])
            .filter(|item| item.changes_acl());
        let refused = set_acls(client, changed.map(|item| (item, self.working_acl(item))))?;
        refused.into_iter().next().map_or(Ok(()), Err)
    }

    pub(super) fn end_loans(&self, client: &Client) -> Result<(), SubtreeError> {
        let lent = self.items.iter().filter(|item| item.needs_loan());
        let refused = set_acls(client, lent.map(|item| (item, AclList::new(item.node.acl.clone()))))?;
        // A request that is repeated after a lost reply finds the loan ended.
        let is_ended = |error: &_| matches!(error, SubtreeError::Write(_, ClientError::Refused(ErrorCode::NoAuth)));
        refused.into_iter().find(|error| !is_ended(error)).map_or(Ok(()), Err)
    }
}

/// Sets the ACLs of the nodes that still exist. Returns the refusals.
fn set_acls<'a>(
    client: &Client,
    acls: impl Iterator<Item = (&'a Item, AclList)>,
) -> Result<Vec<SubtreeError>, ClientError> {
    let request = |(item, acl): (&'a Item, _)| {
        let (path, acl, version) = (item.node.path.as_str().into(), RequestedAcl::List(acl), -1);
        (&item.node.path, Request::SetAcl { path, acl, version })
    };
    let (paths, requests): (Vec<_>, Vec<_>) = acls.map(request).unzip();
    let refusals = iter::zip(paths, client.call_all(&requests)?).filter_map(|(path, answer)| {
        let code = answer.err().filter(|code| *code != ErrorCode::NoNode)?;
        Some(SubtreeError::Write(path.clone(), ClientError::Refused(code)))
    });
    Ok(refusals.collect())
}
