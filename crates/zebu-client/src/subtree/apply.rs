//! Carries out a plan: first the ACLs of existing nodes, then transactions of many nodes each, and last the end of
//! the loans (see `access`). Data that a new ACL would reveal is overwritten before that ACL is set.
//! Only transactions that create nodes are sent before the one before them is answered: see `chain`.

use std::collections::{BTreeSet, VecDeque};
use std::iter;

use zebu_proto::client::unchanged::Unchanged;
use zebu_proto::client::{MultiOp, Request, response};
use zebu_proto::{AclList, ErrorCode, Owner, Perms, RequestedAcl};

use super::chain::put_back;
use super::plan::{Action, Found, Item, Kinds, Plan, Summary};
use super::{Number, Rise, SubtreeError, access, rise, txn};
use crate::{Client, ClientError, acl};

/// Failed transactions in a row. Each is a quarter of the size of the one before, so the last ones have one step.
const FAILURES_MAX: u32 = 10;
/// How many ACLs are set after one look at their nodes. Another client's change in between goes unnoticed.
const ACLS_PER_LOOK: usize = 256;

/// What a plan has changed on the server so far.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Written {
    Nothing,
    /// A write has had no answer.
    Perhaps,
    Something,
}

/// A part of a transaction, for the item with this index.
#[derive(Clone, Copy)]
pub(super) enum Step {
    Write(usize),
    /// The values are those at this place in the order of steps, without the children that are created later.
    Raise(usize, Rise),
}

impl Step {
    pub(super) const fn index(self) -> usize {
        let (Self::Write(index) | Self::Raise(index, _)) = self;
        index
    }

    pub(super) fn work(self) -> u64 {
        match self {
            Self::Write(_) => 1,
            Self::Raise(_, rise) => rise.writes().into(),
        }
    }
}

impl Item {
    pub(super) const fn writes_data(&self) -> bool {
        matches!(self.action, Action::Create | Action::Update { data: true, .. })
    }

    pub(super) const fn changes_acl(&self) -> bool {
        matches!(self.action, Action::Update { acl: true, .. })
    }

    fn rise(&self, number: Number) -> Option<Rise> {
        let mut planned = self.rises.iter().filter(|rise| rise.is_planned());
        planned.find(|rise| rise.number == number).copied()
    }

    /// Returns what is left of a part of a rise, now that the server shows `found`.
    fn rest_of(&mut self, part: Rise, found: Option<&Found>, will_write: bool) -> Option<Rise> {
        // The server has removed an empty container or TTL node, as it would have after the rise.
        if found.is_none() && !will_write && self.node.owner != Owner::None && self.new_children == 0 {
            return None;
        }
        let Some((found, numbers)) = found.and_then(|found| Some((found, found.numbers()?))) else {
            return Some(part);
        };
        let mut reached = numbers.get(part.number);
        if part.number == Number::Version && will_write {
            reached = reached.saturating_add(1);
        } else if part.number == Number::Version && !found.may_be_copy() {
            // Another client has written other data, to which the source's version does not belong.
            let versions = self.rises.iter_mut().filter(|rise| rise.number == Number::Version);
            versions.for_each(|rise| (rise.from, rise.to) = (0, 0));
            return None;
        }
        let from = part.from.max(reached);
        (from < part.to).then_some(Rise { from, ..part })
    }

    pub(super) fn needs_loan(&self) -> bool {
        let mut needed = match self.action {
            Action::Update { acl: true, data: true } => Perms::WRITE,
            Action::Update { acl: true, data: false } | Action::Create => Perms::default(),
            Action::Update { acl: false, .. }
            | Action::Same
            | Action::Kept
            | Action::Unreadable
            | Action::Ephemeral => {
                return false;
            }
        };
        if self.new_children > 0 && !self.inherits {
            needed = needed.union(Perms::CREATE);
        }
        let needed = self.rises.iter().map(Rise::needed).fold(needed, Perms::union);
        !access::surely_grants(&self.node.acl, needed)
    }
}

impl Plan {
    /// Returns the sum of what [`Plan::apply`] reports as progress.
    pub fn work(&self) -> u64 {
        self.steps().into_iter().map(Step::work).sum()
    }

    /// Writes the changes. Decides again about nodes that other clients have created or deleted meanwhile, so
    /// afterwards [`Plan::changes`] shows what was done. `is_stopped` is asked between transactions.
    ///
    /// # Errors
    /// If the server refuses a change, or the session fails. Nothing has changed then, unless the error is
    /// [`SubtreeError::PartlyWritten`]. A new plan for the same nodes writes the rest.
    pub fn apply(
        &mut self,
        client: &Client,
        progress: &dyn Fn(u64),
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<Summary, SubtreeError> {
        let mut reached = 0;
        self.uses_links = self.may_chain(client);
        let result = self
            .set_working_acls(client, 0..self.items.len(), is_stopped)
            .and_then(|()| self.write(client, self.steps(), &mut reached, progress, is_stopped))
            .inspect_err(|_| self.end_finished_loans(client, reached))
            .and_then(|()| self.check_rises(client))
            .and_then(|()| {
                let ended = self.end_loans(client, 0..self.items.len());
                ended.inspect_err(|_| self.written = self.written.max(Written::Perhaps))
            });
        result.map(|()| self.summary()).map_err(|error| {
            let verb = match self.written {
                Written::Nothing => return error,
                Written::Perhaps => "may be",
                Written::Something => "is",
            };
            let mut done = format!("the subtree {verb} partly written{}", self.until_finished());
            if self.borrowers().is_some() {
                done += ". A repetition removes that entry only from znodes that are still in the source";
            }
            SubtreeError::PartlyWritten(Box::new(error), done)
        })
    }

    /// After a failure at the item `reached`, ends the loans that the rest of the work does not need.
    fn end_finished_loans(&self, client: &Client, reached: usize) {
        if self.written != Written::Nothing {
            let parents = BTreeSet::from_iter(self.items[reached..].iter().map(|item| item.parent));
            // Ignore errors: the message of the failure warns of loans in any case.
            let _ = self.end_loans(client, (0..reached).filter(|index| !parents.contains(index)));
        }
    }

    /// Names the clients that the loans of this run and of an earlier one let in.
    pub(super) fn borrowers(&self) -> Option<String> {
        let names = BTreeSet::from_iter(self.earlier_loan.iter().chain(&self.loan).map(access::borrower));
        (!names.is_empty()).then(|| Vec::from_iter(names).join(" or "))
    }

    /// Returns the end of a sentence about a subtree that is partly written.
    pub(super) fn until_finished(&self) -> String {
        let warning =
            |whom| format!(", and until it is finished, protected znodes in it may also grant cdwa to {whom}");
        let is_narrowed = self
            .items
            .iter()
            .any(|item| item.interim_acl.is_some() || item.is_written_ahead);
        let lockout = if is_narrowed {
            ", znodes whose ACL changes may lock out their readers"
        } else {
            ""
        };
        format!("{lockout}{}", self.borrowers().map(warning).unwrap_or_default())
    }

    /// Carries out the steps. Keeps the index of the item whose step comes next in `reached`.
    pub(super) fn write(
        &mut self,
        client: &Client,
        steps: Vec<Step>,
        reached: &mut usize,
        progress: &dyn Fn(u64),
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<(), SubtreeError> {
        let mut queue = VecDeque::from(steps);
        let (mut bytes_max, mut failures) = (txn::BYTES_MAX, 0);
        while let Some(next) = queue.front() {
            *reached = next.index();
            if is_stopped() {
                return Err(SubtreeError::Stopped);
            }
            let bytes = bytes_max >> (2 * failures);
            let batch = self.next_batch(&mut queue, bytes);
            let is_overtaken = self.overtaken(client, &batch)?.is_some();
            // The first transaction goes alone, so that a refusal of all leaves no doubt that nothing has changed.
            let is_flowing = bytes == txn::BYTES_MAX && self.written == Written::Something;
            let outcome = match is_overtaken {
                true => Err((batch, (None, ClientError::Refused(ErrorCode::BadVersion)))),
                false if self.ops(batch.iter().copied()).next().is_none() => {
                    progress(batch.into_iter().map(Step::work).sum());
                    Ok(())
                }
                false => self.commit(client, batch, &mut queue, &|| is_flowing && !is_stopped(), progress),
            };
            let Err((batch, (at, error))) = outcome else {
                // Grow slowly after a failure, whose cause may be a small `jute.maxbuffer`.
                (bytes_max, failures) = ((bytes + bytes / 16 + 64).min(txn::BYTES_MAX), 0);
                continue;
            };
            *reached = batch[0].index();
            let culprit = at.and_then(|at| self.ops(batch.iter().copied()).nth(at));
            let path = culprit
                .map_or(&*self.items[*reached].node.path, |(path, _)| path)
                .to_owned();
            if at.is_some_and(|at| self.drops_conditions(&batch, at, &error)) {
                put_back(batch.into_iter(), &mut queue);
                continue;
            }
            // A node of the largest size that the server accepts leaves no room for its condition.
            self.uses_conditions &= at.is_some() || is_overtaken || failures < FAILURES_MAX / 2;
            if error.is_in_doubt() {
                self.written = self.written.max(Written::Perhaps);
            }
            failures += 1;
            let is_conflict = matches!(
                error.code(),
                Some(
                    ErrorCode::NodeExists
                        | ErrorCode::NoNode
                        | ErrorCode::NoChildrenForEphemerals
                        | ErrorCode::BadVersion
                )
            );
            let has_floor = |step: &Step| matches!(step, Step::Raise(_, rise) if rise.way == rise::Way::AtOnce);
            if error.code() == Some(ErrorCode::BadArguments)
                && batch.iter().any(has_floor)
                && !rise::raises_at_once(client)?
            {
                return Err(SubtreeError::OtherLeader);
            }
            // zebu refuses a transaction above `jute.maxbuffer` as a whole, where Java closes the connection.
            let is_too_large = at.is_none() && error.code() == Some(ErrorCode::BadArguments);
            if failures == FAILURES_MAX || !(is_conflict || is_too_large || error.may_pass()) {
                return Err(SubtreeError::Write(path, error));
            }
            let done = self.reconsider(client, batch, &mut queue, &error)?;
            if done > 0 {
                progress(done);
                failures = 0;
            }
        }
        Ok(())
    }

    /// Returns a node whose data the steps would set, although it was replaced and so may have another ACL, or has other data
    /// and only its version was to rise. The version that a write expects does not show that a node was replaced, so the
    /// other nodes are approved for conditions, which cover the last round trip.
    pub(super) fn overtaken(&mut self, client: &Client, steps: &[Step]) -> Result<Option<String>, SubtreeError> {
        let (indexes, overwrites): (Vec<usize>, Vec<bool>) = self.data_set_by(steps).unzip();
        for ((found, index), overwrites) in
            iter::zip(self.look_up(client, &indexes, Kinds::Skipped)?, &indexes).zip(overwrites)
        {
            let item = &mut self.items[*index];
            let created = found.as_ref().and_then(Found::created).or(item.created);
            let fits = |found: Found| {
                if overwrites {
                    found.is_node_of(item)
                } else {
                    found.may_be_copy()
                }
            };
            let is_overtaken = !found.is_none_or(fits);
            // Without conditions, a replacement may fit only because an earlier transaction has overwritten it. The first
            // approval then stays, so that `check_rises` reports the node.
            if self.uses_conditions || is_overtaken || item.approved.is_none() {
                item.approved = created;
            }
            if is_overtaken {
                return Ok(Some(item.node.path.clone()));
            }
        }
        Ok(None)
    }

    /// Returns the existing items whose data the steps set, each with whether that is an overwrite or only a rise.
    pub(super) fn data_set_by(&self, steps: &[Step]) -> impl Iterator<Item = (usize, bool)> {
        steps.chunk_by(|a, b| a.index() == b.index()).filter_map(|steps| {
            let is_version = |step: &Step| matches!(step, Step::Raise(_, rise) if rise.number == Number::Version);
            let item = &self.items[steps[0].index()];
            let writes = matches!(steps[0], Step::Write(_)) && !item.is_written_ahead;
            let sets_data = if writes {
                item.action != Action::Create
            } else {
                steps.iter().any(is_version)
            };
            (sets_data && item.action != Action::Ephemeral).then_some((steps[0].index(), writes))
        })
    }

    /// Returns whether the operation at `at` is a condition that the leader has refused. No further ones are sent then.
    pub(super) fn drops_conditions(&mut self, steps: &[Step], at: usize, error: &ClientError) -> bool {
        let is_refused = error.code() == Some(ErrorCode::BadArguments)
            && matches!(
                self.ops(steps.iter().copied()).nth(at),
                Some((_, MultiOp::Check { path, version })) if Unchanged::from_check(&path, version).is_some()
            );
        self.uses_conditions &= !is_refused;
        is_refused
    }

    /// Takes the steps of the next transaction. The steps of a node stay together if they fit into one, so that no
    /// client sees the node with low numbers.
    pub(super) fn next_batch(&self, queue: &mut VecDeque<Step>, bytes: usize) -> Vec<Step> {
        let (mut batch, mut room) = (Vec::new(), bytes);
        while let Some(first) = queue.front() {
            let steps = queue.iter().take_while(|step| step.index() == first.index());
            let count = steps.clone().count();
            let Some(left) = steps
                .copied()
                .try_fold(room, |left, step| left.checked_sub(self.bytes(step)))
            else {
                break;
            };
            batch.extend(queue.drain(..count));
            room = left;
        }
        match queue.pop_front_if(|_| batch.is_empty()) {
            Some(Step::Raise(index, rise)) => {
                let (first, rest) = rise.split(&self.items[index].node, bytes);
                rest.into_iter()
                    .for_each(|rest| queue.push_front(Step::Raise(index, rest)));
                vec![Step::Raise(index, first)]
            }
            Some(step) => vec![step],
            None => batch,
        }
    }

    /// Compares the nodes of a failed transaction again, and puts what is still to do back into the queue. Returns the
    /// work that is no longer needed, for example because only the reply was lost.
    fn reconsider(
        &mut self,
        client: &Client,
        mut batch: Vec<Step>,
        queue: &mut VecDeque<Step>,
        error: &ClientError,
    ) -> Result<u64, SubtreeError> {
        // The other steps of the last node depend on the same facts.
        let last = batch.last().map(|step| step.index());
        batch.extend(iter::from_fn(|| queue.pop_front_if(|step| Some(step.index()) == last)));
        let groups: Vec<&[Step]> = batch.chunk_by(|a, b| a.index() == b.index()).collect();
        let indexes: Vec<usize> = groups.iter().map(|steps| steps[0].index()).collect();
        client.catch_up()?;
        let (mut rest, mut decided) = (Vec::new(), Vec::new());
        for (found, steps) in iter::zip(self.look_up(client, &indexes, Kinds::Asked)?, groups) {
            let index = steps[0].index();
            let mut will_write = false;
            if let Step::Write(_) = steps[0] {
                let Item { node, action, .. } = &self.items[index];
                will_write = match (action, &found) {
                    (Action::Create, Some(found))
                        if error.may_pass() && found.may_be_copy() && found.may_have_acl_of(node) =>
                    {
                        self.items[index].is_unverified = !found.has_same_data();
                        false
                    }
                    (Action::Update { .. }, Some(found)) if found.is_node_of(&self.items[index]) => {
                        !self.items[index].is_written_ahead && !found.has_same_data()
                    }
                    _ => {
                        let is_missing = *action == Action::Create && found.is_none();
                        self.items[index].is_repeated |= is_missing && error.is_in_doubt();
                        self.decide(index, found.as_ref());
                        decided.push(index);
                        self.items[index].writes_data()
                    }
                };
            }
            rest.extend(will_write.then_some(Step::Write(index)));
            for step in steps {
                if let Step::Raise(_, rise) = step {
                    let left = self.items[index].rest_of(*rise, found.as_ref(), will_write);
                    rest.extend(left.map(|rise| Step::Raise(index, rise)));
                }
            }
        }
        let work = |steps: &[Step]| steps.iter().map(|step| step.work()).sum::<u64>();
        let done = work(&batch).saturating_sub(work(&rest));
        put_back(rest.into_iter(), queue);
        // Another client may have created an ancestor, with another ACL.
        if decided.iter().any(|index| *index < self.ancestors) {
            self.inherit_acls(client)?;
        }
        self.set_working_acls(client, decided.into_iter(), &|| false)?;
        Ok(done)
    }

    /// Returns the steps in order. A counter rises before the children are written, which then bring it to its final
    /// value. A container or TTL node gets one child first, because the server could delete it while it is empty.
    /// So does an existing node that has never had a child, which may be a container.
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut later: Vec<u32> = self.items.iter().map(|item| item.new_children).collect();
        let mut has_risen = vec![false; self.items.len()];
        let mut steps = Vec::new();
        for (index, item) in self.items.iter().enumerate() {
            steps.extend(item.writes_data().then_some(Step::Write(index)));
            later[item.parent] -= u32::from(item.action == Action::Create);
            let may_expire = item.node.owner != Owner::None || item.found.is_some_and(|found| found.counter == 0);
            let waits_for_child = may_expire && item.new_children > 0;
            let mut raise_counter = |index: usize| {
                let rise = self.items[index].rise(Number::Counter)?;
                let (from, to) = (rise.from - later[index], rise.to - later[index]);
                let is_due = !std::mem::replace(&mut has_risen[index], true);
                is_due.then_some(Step::Raise(index, Rise { from, to, ..rise }))
            };
            steps.extend((!waits_for_child).then(|| raise_counter(index)).flatten());
            steps.extend(item.rise(Number::Version).map(|rise| Step::Raise(index, rise)));
            steps.extend(
                (item.action == Action::Create)
                    .then(|| raise_counter(item.parent))
                    .flatten(),
            );
        }
        steps
    }

    pub(super) fn bytes(&self, step: Step) -> usize {
        let Item { node, action, .. } = &self.items[step.index()];
        let bytes = match step {
            Step::Write(_) => txn::bytes(&node.path, node.data.as_deref(), &node.acl),
            Step::Raise(_, rise) => rise.bytes(node),
        };
        let condition = (*action != Action::Create).then(|| txn::bytes("", None, &[]));
        bytes.saturating_add(condition.unwrap_or(0))
    }

    /// Returns the operations of the steps, each with the path to name if it fails.
    pub(super) fn ops(&self, steps: impl Iterator<Item = Step>) -> impl Iterator<Item = (&str, MultiOp<'_>)> {
        steps.flat_map(|step| {
            let item = &self.items[step.index()];
            let (path, data) = (item.node.path.as_str(), item.node.data.as_deref());
            let ops = match (step, item.action) {
                (Step::Write(_), _) if item.is_written_ahead => Vec::new(),
                (Step::Write(_), Action::Create) => {
                    vec![txn::create(path, data, self.first_acl(item), item.node.owner)]
                }
                (Step::Write(_), Action::Update { data: true, .. }) => {
                    let (path, version) = (path.into(), -1);
                    vec![MultiOp::SetData { path, data, version }]
                }
                (Step::Write(_), _) | (Step::Raise(..), Action::Ephemeral) => Vec::new(),
                (Step::Raise(_, rise), _) => rise.ops(&item.node),
            };
            let sets_data = self.uses_conditions && matches!(ops.last(), Some(MultiOp::SetData { .. }));
            let condition = item.approved.filter(|_| sets_data).map(Unchanged::Birth);
            iter::repeat(path).zip(condition.map(Unchanged::to_check).into_iter().chain(ops))
        })
    }

    /// Returns the ACL that a node has until everything is written.
    fn working_acl(&self, item: &Item) -> AclList {
        let loan = self.loan.iter().filter(|_| item.needs_loan());
        AclList::new(item.node.acl.iter().chain(loan).cloned().collect())
    }

    /// Returns the ACL with which a node is created. Below a parent that this plan leaves open, inheriting changes nothing.
    fn first_acl(&self, item: &Item) -> AclList {
        let (own, parent) = (self.working_acl(item), &self.items[item.parent]);
        match parent.action == Action::Create && self.working_acl(parent).is_open() {
            true => own,
            false => AclList::new(acl::exactly(&own.to_vec())),
        }
    }

    /// Prepares the items at `indexes` for their transactions, which cannot set the ACL of an existing node.
    pub(super) fn set_working_acls(
        &mut self,
        client: &Client,
        indexes: impl Iterator<Item = usize> + Clone,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<(), SubtreeError> {
        let needs_loan = |item: &Item| item.needs_loan() || item.interim_acl.is_some();
        if self.loan.is_none() && indexes.clone().any(|index| needs_loan(&self.items[index])) {
            self.loan = Some(access::loan(client)?);
        }
        self.write_ahead(client, indexes.clone(), is_stopped)?;
        // A loan is only recognized at the first version of an ACL, so it must not be set again.
        let is_due = |item: &Item| item.changes_acl() && !(item.is_lent && item.needs_loan());
        let due = Vec::from_iter(indexes.filter(|index| is_due(&self.items[*index])));
        self.change_acls(client, &due, is_stopped, Self::working_acl)
    }

    /// Sets the ACLs of the items at `indexes`, each right after a look at its node.
    fn change_acls(
        &mut self,
        client: &Client,
        indexes: &[usize],
        is_stopped: &dyn Fn() -> bool,
        acl: fn(&Self, &Item) -> AclList,
    ) -> Result<(), SubtreeError> {
        for indexes in indexes.chunks(ACLS_PER_LOOK) {
            if is_stopped() {
                return Err(SubtreeError::Stopped);
            }
            let mut acls = Vec::new();
            for (found, index) in iter::zip(self.look_up(client, indexes, Kinds::Skipped)?, indexes) {
                let item = &self.items[*index];
                if found.is_some_and(|found| found.must_keep_acl(item)) {
                    return Err(SubtreeError::Rewritten(item.node.path.clone()));
                }
                acls.push((item, acl(self, item), if item.is_lent { 0 } else { -1 }));
            }
            let outcome = set_acls(client, &acls);
            self.note_acls(indexes.len(), outcome)?;
        }
        Ok(())
    }

    /// Overwrites the data that the new ACLs of the items at `indexes` would reveal, under their interim ACLs.
    fn write_ahead(
        &mut self,
        client: &Client,
        indexes: impl Iterator<Item = usize>,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<(), SubtreeError> {
        let secret = Vec::from_iter(indexes.filter(|index| self.items[*index].interim_acl.is_some()));
        if secret.is_empty() {
            return Ok(());
        }
        self.change_acls(client, &secret, is_stopped, |plan, item| {
            AclList::new(item.interim_acl.iter().flatten().chain(&plan.loan).cloned().collect())
        })?;
        self.write(
            client,
            secret.iter().copied().map(Step::Write).collect(),
            &mut 0,
            &|_| {},
            is_stopped,
        )?;
        for index in secret {
            let item = &mut self.items[index];
            (item.interim_acl, item.is_written_ahead) = (None, true);
        }
        Ok(())
    }

    /// Records what [`set_acls`] has done with `count` ACLs, and fails if it was refused one.
    fn note_acls(&mut self, count: usize, outcome: Result<Refusals, ClientError>) -> Result<(), SubtreeError> {
        self.written = self.written.max(match &outcome {
            Ok(refusals) if refusals.len() == count => Written::Nothing,
            Ok(_) => Written::Something,
            Err(_) => Written::Perhaps,
        });
        first_refusal(outcome?)
    }

    /// Gives the items at `indexes` their final ACLs. An ACL that another client has set meanwhile stays, and is an
    /// error if it still has the loan.
    pub(super) fn end_loans(&self, client: &Client, indexes: impl Iterator<Item = usize>) -> Result<(), SubtreeError> {
        let lent = Vec::from_iter(indexes.map(|index| &self.items[index]).filter(|item| item.needs_loan()));
        let requests = lent.iter().map(|item| Request::GetAcl {
            path: item.node.path.as_str().into(),
        });
        let (mut acls, mut refusals) = (Vec::new(), Refusals::new());
        for (answer, item) in iter::zip(client.call_all(&Vec::from_iter(requests))?, lent.iter().copied()) {
            let (path, wanted) = (&item.node.path, &item.node.acl);
            match answer.map(|body| response::acl(&body)) {
                Ok(shown) => match shown.map_err(ClientError::from)? {
                    (shown, _) if !access::may_have_loan(&shown, wanted) => {}
                    (shown, stat) if access::differs_only_in_loans(&shown, wanted) => {
                        acls.push((item, AclList::new(wanted.clone()), stat.aversion));
                    }
                    (shown, _) if shown.iter().any(acl::is_masked) => refusals.push((path.clone(), ErrorCode::NoAuth)),
                    _ => refusals.push((path.clone(), ErrorCode::BadVersion)),
                },
                Err(code) => refusals.push((path.clone(), code)),
            }
        }
        refusals.extend(set_acls(client, &acls)?);
        // A client that may not set the ACL no longer has a loan, unless it has come back from another address, or
        // the loan is that of an earlier run.
        if !refusals.is_empty() && Some(access::loan(client)?) == self.loan {
            let earlier = BTreeSet::from_iter(lent.iter().filter(|item| item.is_lent).map(|item| &item.node.path));
            refusals.retain(|(path, code)| *code != ErrorCode::NoAuth || earlier.contains(path));
        }
        first_refusal(refusals)
    }
}

/// Paths, each with the server's reason.
type Refusals = Vec<(String, ErrorCode)>;

/// Sets ACLs, each with the ACL version that it expects.
fn set_acls(client: &Client, acls: &[(&Item, AclList, i32)]) -> Result<Refusals, ClientError> {
    let requests = acls.iter().map(|(item, acl, version)| {
        let (path, acl, version) = (
            item.node.path.as_str().into(),
            RequestedAcl::List(acl.clone()),
            *version,
        );
        Request::SetAcl { path, acl, version }
    });
    let answers = iter::zip(acls, client.call_all(&Vec::from_iter(requests))?);
    let refused =
        Vec::from_iter(answers.filter_map(|((item, acl, _), answer)| Some((*item, acl.to_vec(), answer.err()?))));
    // A request that is repeated after a lost reply is refused if its first attempt has locked the client out.
    let requests = refused.iter().map(|(item, ..)| Request::GetAcl {
        path: item.node.path.as_str().into(),
    });
    let mut refusals = Vec::new();
    for (now, (item, acl, code)) in iter::zip(client.call_all(&Vec::from_iter(requests))?, refused) {
        let is_set = match now {
            Ok(body) => access::looks_same(&response::acl(&body)?.0, &acl),
            Err(code) => code == ErrorCode::NoAuth && item.shows_acl && !access::surely_grants(&acl, Perms::READ),
        };
        refusals.extend((!is_set).then(|| (item.node.path.clone(), code)));
    }
    Ok(refusals)
}

/// Fails with the first refusal for a node that still exists.
fn first_refusal(refusals: Refusals) -> Result<(), SubtreeError> {
    let first = refusals.into_iter().find(|(_, code)| *code != ErrorCode::NoNode);
    first.map_or(Ok(()), |(path, code)| {
        Err(SubtreeError::Write(path, ClientError::Refused(code)))
    })
}
