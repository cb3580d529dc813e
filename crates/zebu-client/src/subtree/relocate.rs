//! Moves a subtree without losing what other clients write, or bringing back what they delete.
//!
//! Each transaction writes znodes to the target and deletes them from the source (see `guard`). A large subtree takes
//! several, in the order of a walk, and each ends at a leaf. Wherever the move stops, a leaf is therefore in exactly
//! one place, and only the parents of the next leaf are in both. A parent goes with its last child, so that the server
//! never sees an empty container. The exception is a znode that fits into no transaction: it is copied ahead.
//!
//! A sequential znode that a client creates in the target can get the same name as a znode that is still in the source.
//! If the two znodes also have the same data and ACL, `mv` mistakes the client's znode for a copy of the znode in the
//! source. Only one of the two znodes then survives. `mv` avoids this mistake only if the znode in the source is newer
//! than the znode in the target.

use std::collections::BTreeSet;
use std::ops::Range;

use zebu_proto::client::MultiOp;
use zebu_proto::{ErrorCode, Perms, path};

use super::apply::{Step, Written};
use super::guard::{Fate, Guard, Original, PIN_ADVICE, Stop, is_kept_pin};
use super::plan::{Found, Item, Kinds};
use super::{
    Action, Changes, Existing, Plan, Reading, Subtree, SubtreeError, Summary, access, is_reserved, relative, txn,
};
use crate::{Client, ClientError};

/// Size of the largest move that is one transaction: half of the default `jute.maxbuffer`.
const ATOMIC_BYTES_MAX: usize = 512 << 10;
/// Size of the largest transaction for a single leaf: the default `jute.maxbuffer`.
const LEAF_BYTES_MAX: usize = 1 << 20;
/// How often a move starts again after another client has changed the source.
const ATTEMPTS_MAX: u32 = 5;

/// What a move has done.
pub struct Moved {
    /// The numbers of znodes.
    pub summary: Summary,
    /// See [`Reading::knows_kinds`].
    pub knows_kinds: bool,
}

/// Moves the subtree `from` to `to`. `review` may change or reject the plan for the target. `progress` counts nodes as
/// they are read and moved. `is_stopped` is asked while nodes are read, and between transactions.
///
/// `mv -overwrite` sets the new ACLs in the target before it moves any znode. If a znode's new ACL would let more
/// clients read its old data, `mv` also overwrites that data at this early stage. So if the move stops half-way, a
/// znode in the target can already have the source's ACL. That znode can also have the data that the source had when
/// the move began.
///
/// Normally, one transaction creates a znode in the target and deletes it from the source. That transaction can be too
/// large, if the znode has a lot of data, or if raising its counter and version takes many steps. `mv` then copies the
/// znode first, and deletes the original afterwards. If `mv` stops between these two steps, its error message names
/// both the original and the copy.
///
/// # Errors
/// If a node is ephemeral, cannot be written or deleted, or is changed by another client. Nothing has changed then,
/// unless the error is [`SubtreeError::PartlyMoved`] or [`SubtreeError::Moved`].
pub fn relocate<E: From<SubtreeError>>(
    client: &Client,
    [from, to]: [&str; 2],
    existing: Existing,
    review: &dyn Fn(&mut Plan) -> Result<(), E>,
    progress: &dyn Fn(u64),
    is_stopped: &dyn Fn() -> bool,
) -> Result<Moved, E> {
    if relative(from, to).or(relative(to, from)).is_some() {
        return Err(SubtreeError::Overlap(from.to_owned(), to.to_owned()).into());
    }
    if is_reserved(from) {
        return Err(SubtreeError::Reserved(from.to_owned()).into());
    }
    let mut disturbed = BTreeSet::new();
    let mut attempts = 0;
    loop {
        attempts += 1;
        let (mut nodes, mut originals) = (Vec::new(), Vec::new());
        let mut guard = Guard::new(client, Some(path::event_parent(from)), true);
        // The guard notices the changes that matter to a move.
        let reading = Reading::begin(client, from, None, Changes::Accepted, &|| go_on(is_stopped))?;
        let knows_kinds = reading.knows_kinds();
        for read in reading {
            go_on(is_stopped)?;
            let (node, stat) = read?;
            let (path, keeps_counter) = (node.path.clone(), node.numbers.counter > 0);
            if node.is_ephemeral() {
                return Err(SubtreeError::Ephemeral(path).into());
            }
            // The pin of an earlier attempt or command is not copied, and serves again.
            let parent = path::event_parent(&path);
            let is_bare = path != from && stat.data_length == 0 && stat.num_children == 0;
            if is_bare && is_kept_pin(&path) && !guard.pins.contains_key(parent) {
                guard.pins.insert(parent.to_owned(), Some(path));
                continue;
            }
            originals.push(Original {
                path,
                stat,
                keeps_counter,
            });
            nodes.push(node.rebased(from, to));
            progress(1);
        }
        let mut plan = Plan::new(client, Subtree::new(nodes), existing, &|_| {})?;
        review(&mut plan)?;
        check_complete(&plan.items[plan.ancestors..])?;
        plan.check_lasting()?;
        if existing == Existing::Keep {
            check_numbered_once(&plan.items[plan.ancestors..], &originals)?;
        }
        guard.disturbed = disturbed;
        let mut job = Move::new(client, plan, &originals, guard);
        match job.run(progress, is_stopped) {
            Err(SubtreeError::Changed(_)) if attempts < ATTEMPTS_MAX && !job.has_written() => {
                disturbed = job.guard.disturbed
            }
            Err(error) => return Err(job.explain(error).into()),
            Ok(()) => {
                return Ok(Moved {
                    summary: job.plan.summary(),
                    knows_kinds,
                });
            }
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
fn check_complete(items: &[Item]) -> Result<(), SubtreeError> {
    items.iter().try_for_each(|Item { node, action, .. }| match action {
        Action::Kept => Err(SubtreeError::Write(
            node.path.clone(),
            ClientError::Refused(ErrorCode::NodeExists),
        )),
        Action::Unreadable => Err(SubtreeError::Read(
            node.path.clone(),
            ClientError::Refused(ErrorCode::NoAuth),
        )),
        Action::Ephemeral => Err(SubtreeError::Ephemeral(node.path.clone())),
        Action::Create | Action::Update { .. } | Action::Same => Ok(()),
    })
}

/// Fails if a sequential leaf is younger than its equal in the target. It cannot be the original of that node: a client
/// may have created their parent again after its move, and have got the same number.
fn check_numbered_once(items: &[Item], originals: &[Original]) -> Result<(), SubtreeError> {
    let twin = items.iter().zip(originals).find(|(item, original)| {
        item.node.is_sequential
            && original.stat.num_children == 0
            && item.created.is_some_and(|created| created < original.stat.czxid)
    });
    twin.map_or(Ok(()), |(item, original)| {
        Err(SubtreeError::Twins(original.path.clone(), item.node.path.clone()))
    })
}

/// One attempt at a move. Znodes are named by the index of their item in the plan.
struct Move<'a> {
    client: &'a Client,
    plan: Plan,
    /// The source, in the order of the plan's items.
    originals: &'a [Original],
    guard: Guard<'a>,
    /// The source in the order of its deletes.
    order: Vec<usize>,
    /// How many of `order` are deleted.
    moved: usize,
    /// How many more may be deleted, by a transaction without an answer.
    in_doubt: usize,
    /// How many of `order` have their final ACLs in the target.
    settled: usize,
    /// The last znode that was written since the last delete.
    copied: Option<usize>,
}

/// What the move of one leaf takes: the writes of the leaf and its missing parents, and the deletes of the leaf and the
/// parents that it leaves empty.
struct Leaf {
    index: usize,
    steps: Range<usize>,
    deletes: usize,
    bytes: usize,
}

impl<'a> Move<'a> {
    fn new(client: &'a Client, plan: Plan, originals: &'a [Original], guard: Guard<'a>) -> Self {
        let (mut order, mut open) = (Vec::new(), Vec::new());
        for (index, item) in plan.items.iter().enumerate().skip(plan.ancestors) {
            order.extend(std::iter::from_fn(|| open.pop_if(|last| *last != item.parent)));
            open.push(index);
        }
        order.extend(open.into_iter().rev());
        Self {
            client,
            plan,
            originals,
            guard,
            order,
            moved: 0,
            in_doubt: 0,
            settled: 0,
            copied: None,
        }
    }

    fn original(&self, index: usize) -> &'a Original {
        &self.originals[index - self.plan.ancestors]
    }

    /// Returns the znodes that are deleted next.
    fn next(&self, count: usize) -> Vec<&'a Original> {
        Vec::from_iter(
            self.order[self.moved..][..count]
                .iter()
                .map(|index| self.original(*index)),
        )
    }

    /// Divides the work. The steps are in the order of their items, except that a counter may rise after the first child.
    fn leaves(&self, steps: &[Step]) -> Vec<Leaf> {
        let mut end = 0;
        let leaves = self.order.chunk_by(|child, parent| child > parent).map(|deletes| {
            let (index, first) = (deletes[0], end);
            end = steps.partition_point(|step| step.index() <= index);
            let check = |index: usize| txn::bytes(&self.plan.items[index].node.path, None, &[]);
            let sizes = deletes.iter().map(|index| self.original(*index).bytes());
            let sizes = sizes.chain(self.copied_before(deletes).map(check));
            Leaf {
                index,
                steps: first..end,
                deletes: deletes.len(),
                bytes: sizes.fold(self.bytes(&steps[first..end]), usize::saturating_add),
            }
        });
        leaves.collect()
    }

    fn run(&mut self, progress: &dyn Fn(u64), is_stopped: &dyn Fn() -> bool) -> Result<(), SubtreeError> {
        let steps = self.plan.steps();
        let mut leaves = self.leaves(&steps);
        let is_small = leaves.iter().map(|leaf| leaf.bytes).fold(0, usize::saturating_add) <= ATOMIC_BYTES_MAX;
        if !is_small || self.plan.items.iter().any(Item::changes_acl) {
            self.look_ahead()?;
        }
        let part_bytes = if is_small { ATOMIC_BYTES_MAX } else { txn::BYTES_MAX };
        let (mut next, mut limit, mut prepared) = (0, LEAF_BYTES_MAX, 0);
        while next < leaves.len() {
            go_on(is_stopped)?;
            let count = txn::fitting(leaves[next..].iter().map(|leaf| leaf.bytes), part_bytes.min(limit));
            let part = &mut leaves[next..next + count];
            let steps = &steps[part[0].steps.start..part[count - 1].steps.end];
            let bytes: usize = part.iter().map(|leaf| leaf.bytes).sum();
            let deletes = part.iter().map(|leaf| leaf.deletes).sum();
            self.plan
                .set_working_acls(self.client, prepared..part[count - 1].index + 1, is_stopped)?;
            prepared = prepared.max(part[count - 1].index + 1);
            if let Some(path) = self.plan.overtaken(self.client, steps)? {
                return Err(SubtreeError::Changed(path));
            }
            self.check_copies(deletes)?;
            if bytes <= limit {
                match self.commit(steps, deletes) {
                    Ok(()) => self.settle()?,
                    Err(Stop::Write(at, error)) if self.plan.drops_conditions(steps, at, &error) => continue,
                    Err(stop) if stop.may_be_size() => {
                        limit = bytes / 2;
                        continue;
                    }
                    Err(stop) => return Err(self.error(stop, steps)),
                }
            } else if let Some(topmost) = steps.chunk_by(|a, b| a.index() == b.index()).next() {
                self.copy_ahead(topmost)?;
                part[0].steps.start += topmost.len();
                part[0].bytes -= self.bytes(topmost);
                continue;
            } else {
                self.delete_in_parts(deletes, limit.min(txn::BYTES_MAX))?;
            }
            progress(deletes as u64);
            next += count;
        }
        Ok(())
    }

    /// Returns those of the znodes whose data the move does not write together with their deletes.
    fn copied_before(&self, indexes: &[usize]) -> impl Iterator<Item = usize> {
        let is_copied = |item: &Item| !item.writes_data() || item.is_written_ahead;
        indexes
            .iter()
            .copied()
            .filter(move |index| self.copied == Some(*index) || is_copied(&self.plan.items[*index]))
    }

    /// Fails if one of the next znodes no longer has the copy that the plan has found.
    fn check_copies(&self, count: usize) -> Result<(), SubtreeError> {
        let indexes = Vec::from_iter(self.copied_before(&self.order[self.moved..][..count]));
        for (found, index) in self
            .plan
            .look_up(self.client, &indexes, Kinds::Skipped)?
            .iter()
            .zip(indexes)
        {
            let node = &self.plan.items[index].node;
            if !found.as_ref().is_some_and(Found::may_be_copy) {
                return Err(SubtreeError::Changed(node.path.clone()));
            }
        }
        Ok(())
    }

    fn bytes(&self, steps: &[Step]) -> usize {
        steps
            .iter()
            .map(|step| self.plan.bytes(*step))
            .fold(0, usize::saturating_add)
    }

    /// Fails before the first write if the source is in use, or if its ACLs would stop the move half-way.
    fn look_ahead(&self) -> Result<(), SubtreeError> {
        // In the order of a walk, the first child of a znode comes right after it.
        let is_protected = |index: &usize| {
            let parent = self.plan.items[*index].parent;
            let is_open = access::surely_grants(&self.plan.items[parent].node.acl, Perms::DELETE);
            *index == self.plan.ancestors || (*index == parent + 1 && !is_open)
        };
        let protected = self.order.iter().copied().filter(is_protected);
        let children = Vec::from_iter(protected.map(|index| self.original(index)));
        let parents = Vec::from_iter(children.iter().map(|child| child.parent()));
        for (child, refusal) in children.iter().zip(self.guard.refused_deletes(&parents)?) {
            if let Some(code) = refusal {
                return Err(SubtreeError::Write(child.path.clone(), ClientError::Refused(code)));
            }
        }
        let all = self.next(self.order.len());
        self.guard.check(&all).map_err(|stop| self.error(stop, &[]))
    }

    /// Carries out the steps of one znode, in as many transactions as they take.
    fn copy_ahead(&mut self, steps: &[Step]) -> Result<(), SubtreeError> {
        self.copied = Some(steps[0].index()).filter(|index| *index >= self.plan.ancestors);
        self.plan
            .write(self.client, steps.to_vec(), &mut 0, &|_| {}, &|| false)?;
        self.copied
            .map_or(Ok(()), |index| check_complete(&self.plan.items[index..=index]))
    }

    fn delete_in_parts(&mut self, deletes: usize, mut bytes: usize) -> Result<(), SubtreeError> {
        let end = self.moved + deletes;
        while self.moved < end {
            let count = txn::fitting(self.next(end - self.moved).into_iter().map(Original::bytes), bytes);
            match self.commit(&[], count) {
                Ok(()) => self.settle()?,
                Err(stop) if stop.may_be_size() && count > 1 => bytes /= 2,
                Err(stop) => return Err(self.error(stop, &[])),
            }
        }
        Ok(())
    }

    /// Carries out the steps and the next deletes in one transaction.
    fn commit(&mut self, steps: &[Step], deletes: usize) -> Result<(), Stop> {
        // Two opposite moves must not each delete what the other takes for its copy.
        let copies = self.copied_before(&self.order[self.moved..][..deletes]);
        let checks = copies.map(|index| MultiOp::Check {
            path: self.plan.items[index].node.path.as_str().into(),
            version: -1,
        });
        let writes = Vec::from_iter(self.plan.ops(steps.iter().copied()).map(|(_, op)| op).chain(checks));
        let result = self.guard.delete(&self.next(deletes), &writes).map(drop);
        self.guard.unpin();
        match result {
            Ok(()) => (self.moved, self.copied) = (self.moved + deletes, None),
            Err(Stop::Unknown(_)) => self.in_doubt = deletes,
            Err(_) => {}
        }
        result
    }

    /// Ends the loans of the znodes that have left the source. A later move would not know of them.
    fn settle(&mut self) -> Result<(), SubtreeError> {
        let moved = self.order[self.settled..self.moved].iter().copied();
        self.plan.end_loans(self.client, moved)?;
        self.settled = self.moved;
        Ok(())
    }

    fn error(&self, stop: Stop, steps: &[Step]) -> SubtreeError {
        let source = |at: usize| self.original(self.order[self.moved + at]).path.clone();
        match stop {
            Stop::Nodes(obstacles) => match obstacles[0] {
                (at, Fate::Refused(code)) => SubtreeError::Write(source(at), ClientError::Refused(code)),
                (at, _) => SubtreeError::Changed(source(at)),
            },
            Stop::Write(at, error) => match (self.plan.ops(steps.iter().copied()).nth(at), error.code()) {
                (Some((_, MultiOp::Check { .. })), Some(ErrorCode::BadArguments)) => SubtreeError::OtherLeader,
                (Some((path, _)), Some(ErrorCode::NoNode | ErrorCode::BadVersion)) => {
                    SubtreeError::Changed(path.into())
                }
                (None, Some(ErrorCode::NoNode)) => {
                    SubtreeError::Changed(self.plan.items[self.plan.ancestors].node.path.clone())
                }
                (op, _) => SubtreeError::Write(op.map_or_else(|| source(0), |(path, _)| path.into()), error),
            },
            Stop::Request(error) => SubtreeError::Write(source(0), error),
            Stop::Session(error) | Stop::Unknown(error) => error.into(),
        }
    }

    fn has_written(&self) -> bool {
        self.moved + self.in_doubt > 0 || self.plan.written != Written::Nothing
    }

    /// Adds to an error what the move has done, if it has done anything.
    fn explain(&self, error: SubtreeError) -> SubtreeError {
        let Self {
            moved, in_doubt, plan, ..
        } = self;
        if !self.has_written() && self.guard.disturbed.is_empty() {
            return error;
        }
        let mut done = format!("{moved} of {} znodes were moved", self.order.len());
        if *in_doubt > 0 {
            done += &format!(", and {in_doubt} more may have been");
        }
        if *in_doubt > 0 && moved + in_doubt == self.order.len() {
            done += ". If the source is gone, this move or another client has taken it: look at the target";
        }
        if *moved < self.order.len() {
            done += ". Znodes that were not moved are in the source, and the target may be partly written";
            done += &plan.until_finished();
        }
        if let Some(first) = self.guard.disturbed.first() {
            done += &format!(
                ". Znodes that may have had a temporary child: {}, first {first}. {PIN_ADVICE}",
                self.guard.disturbed.len()
            );
        }
        if let Some(index) = self.copied {
            let [original, copy] = [&self.original(index).path, &plan.items[index].node.path];
            done += &format!(
                ". {original} takes several transactions: if a client deletes it or {copy}, delete the other too. Do not conclude that from a missing znode: the move may not have created the copy, or may have deleted the original"
            );
        }
        let unsettled = self.order[self.settled..moved + in_doubt]
            .iter()
            .map(|index| &plan.items[*index]);
        let lent = Vec::from_iter(unsettled.filter(|item| item.needs_loan()).map(|item| &*item.node.path));
        if let Some(whom) = plan.borrowers().filter(|_| !lent.is_empty()) {
            let lent = lent.join(", ");
            done += &format!(". Only setAcl removes the entry that may still grant cdwa to {whom} from {lent}");
        }
        match *moved < self.order.len() {
            true => SubtreeError::PartlyMoved(Box::new(error), done),
            false => SubtreeError::Moved(Box::new(error), done),
        }
    }
}
