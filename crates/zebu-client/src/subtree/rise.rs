//! Brings the sequence counters and data versions of nodes up to those of the source.
//!
//! A zebu leader raises a number at once (`zebu_proto::client::raise`). Elsewhere each step is a write: a counter counts
//! the children that a node has ever had, and a version the times that its data was set.

use std::iter;

pub use zebu_proto::client::raise::Number;
use zebu_proto::client::{MultiOp, MultiRequest, Request, raise, response};
use zebu_proto::{AclList, ErrorCode, Owner, Perms, Stat};

use super::plan::{Action, Item, Plan};
use super::sequence::COUNTER_MAX;
use super::{Node, SubtreeError, sequence, txn};
use crate::client::bulk::txn_outcome;
use crate::{Client, ClientError, child_path};

/// Name of the child that raises a sequence counter. It exists only inside of a transaction.
pub(super) const FILLER: &str = ".zebu-seq";
/// Longer data is written only by the last of the setData operations in a transaction.
const REPEATED_BYTES_MAX: usize = 128;

/// The numbers of a node that applications rely on. In a source, 0 also stands for an unknown number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Numbers {
    /// The number of the next sequential child.
    pub counter: u32,
    /// The data version, without sign.
    pub version: u32,
}

impl Numbers {
    /// Returns the numbers that a server shows.
    pub const fn of(stat: &Stat) -> Self {
        Self {
            counter: sequence::counter(stat),
            version: stat.version.cast_unsigned(),
        }
    }

    pub(super) const fn get(self, number: Number) -> u32 {
        match number {
            Number::Counter => self.counter,
            Number::Version => self.version,
        }
    }
}

/// A number that writing the nodes alone would leave too low.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rise {
    /// Which number of the node.
    pub number: Number,
    /// The value without the rise.
    pub from: u32,
    /// The value with the rise.
    pub to: u32,
    /// How it rises.
    pub way: Way,
}

/// How a number rises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// With one write.
    AtOnce,
    /// With one write for each step.
    InSteps,
    /// Not at all: the server would answer with this error.
    Refused(ErrorCode),
    /// Not at all, by the caller's choice.
    Left,
    /// Not at all: see [`Plan::spare_possible_containers`].
    Spared,
}

impl Rise {
    /// Returns by how much the number rises.
    pub const fn steps(&self) -> u32 {
        self.to - self.from
    }

    /// Returns whether the plan carries out this rise.
    pub const fn is_planned(&self) -> bool {
        matches!(self.way, Way::AtOnce | Way::InSteps)
    }

    /// Returns the permissions on the node that the rise takes.
    pub(super) fn needed(&self) -> Perms {
        let writes = match self.number {
            Number::Counter => Perms::CREATE.union(Perms::DELETE),
            Number::Version => Perms::WRITE,
        };
        match self.way {
            Way::AtOnce => writes.union(Perms::ADMIN),
            Way::InSteps => writes,
            Way::Refused(_) | Way::Left | Way::Spared => Perms::default(),
        }
    }

    /// Returns the number of writes.
    pub(super) const fn writes(&self) -> u32 {
        match self.way {
            Way::AtOnce => 1,
            Way::InSteps => self.steps(),
            Way::Refused(_) | Way::Left | Way::Spared => 0,
        }
    }

    /// Returns an upper estimate of the size of all writes.
    pub(super) fn bytes(&self, node: &Node) -> usize {
        let once = match self.number {
            Number::Counter => txn::bytes("", None, &[]),
            Number::Version => txn::bytes("", node.data.as_deref(), &[]),
        };
        once.saturating_add(self.write_bytes(node).saturating_mul(self.writes() as usize))
    }

    /// Splits off the first writes that fit into `bytes`, but at least one. Also returns the rest.
    pub(super) fn split(self, node: &Node, bytes: usize) -> (Self, Option<Self>) {
        let count = u32::try_from(bytes / self.write_bytes(node)).unwrap_or(u32::MAX).max(1);
        if count >= self.writes() {
            return (self, None);
        }
        let middle = self.from + count;
        (Self { to: middle, ..self }, Some(Self { from: middle, ..self }))
    }

    fn write_bytes(&self, node: &Node) -> usize {
        match self.number {
            Number::Counter => 2 * txn::bytes(&node.path, None, &[]),
            Number::Version => txn::bytes(&node.path, repeated_data(node), &[]),
        }
    }

    /// Returns the operations, which must be in one transaction.
    pub(super) fn ops<'a>(&self, node: &'a Node) -> Vec<MultiOp<'a>> {
        let mut ops = Vec::from_iter((self.way == Way::AtOnce).then(|| raise::floor(self.to)));
        let filler = child_path(&node.path, FILLER);
        for done in 0..self.writes() {
            match self.number {
                Number::Counter => ops.extend([
                    txn::create(filler.clone(), None, AclList::OPEN, Owner::None),
                    txn::delete(filler.clone(), -1),
                ]),
                Number::Version => ops.push(MultiOp::SetData {
                    path: node.path.as_str().into(),
                    data: match done + 1 == self.writes() {
                        true => node.data.as_deref(),
                        false => repeated_data(node),
                    },
                    // Never overwrite what another client has set meanwhile. `Plan::overtaken` looks for a replacement.
                    version: (self.from + done).cast_signed(),
                }),
            }
        }
        ops
    }
}

fn repeated_data(node: &Node) -> Option<&[u8]> {
    node.data.as_deref().filter(|data| data.len() <= REPEATED_BYTES_MAX)
}

impl Plan {
    /// Returns the numbers that need to rise, with the paths of their nodes.
    pub fn rises(&self) -> impl Iterator<Item = (&str, &Rise)> {
        let items = self.items.iter().filter(|item| item.action != Action::Ephemeral);
        items.flat_map(|item| iter::repeat(item.node.path.as_str()).zip(&item.rises))
    }

    /// Leaves the planned rises out for which `is_left` holds.
    pub fn leave_rises(&mut self, mut is_left: impl FnMut(&Rise) -> bool) {
        let rises = self.items.iter_mut().flat_map(|item| &mut item.rises);
        for rise in rises.filter(|rise| rise.is_planned() && is_left(rise)) {
            rise.way = Way::Left;
        }
    }

    /// Leaves the counter of each existing node that has never had a child, gets none, and is known to be a container or
    /// will have the only copy of its data. The server would remove a container after the rise. `may_be_container` is asked
    /// about nodes that are kept.
    pub fn spare_possible_containers(&mut self, is_move: bool, may_be_container: &dyn Fn(&Node) -> bool) {
        let is_only_copy = |item: &&mut Item| match item.action {
            _ if item.shown_kind == Some(Owner::Container) => true,
            Action::Kept | Action::Unreadable => item.has_own_data && may_be_container(&item.node),
            Action::Update { .. } | Action::Same => {
                is_move && item.node.data.as_ref().is_some_and(|data| !data.is_empty())
            }
            Action::Create | Action::Ephemeral => false,
        };
        for rise in self
            .items
            .iter_mut()
            .filter(is_only_copy)
            .flat_map(|item| &mut item.rises)
        {
            if rise.number == Number::Counter && rise.from == 0 && rise.is_planned() {
                rise.way = Way::Spared;
            }
        }
    }

    /// Finds the rises and their ways. All items must have their actions.
    pub(super) fn plan_rises(&mut self, client: &Client) -> Result<(), ClientError> {
        let steps = self.steps_past_children();
        for (index, (item, steps)) in iter::zip(&mut self.items, steps).enumerate() {
            let is_copied = index >= self.ancestors || item.action == Action::Create;
            item.rises = item.wanted_rises(is_copied, steps);
        }
        if self.rises().next().is_none() {
            return Ok(());
        }
        if raises_at_once(client)? {
            for Item { node, rises, .. } in &mut self.items {
                let possible = rises
                    .iter_mut()
                    .filter(|rise| rise.number.may_rise(&node.path, rise.to));
                possible.for_each(|rise| rise.way = Way::AtOnce);
            }
            self.rehearse(client, Way::AtOnce, |_| Way::InSteps)?;
        }
        self.rehearse(client, Way::InSteps, Way::Refused)
    }

    /// Returns for each item how far its counter is from passing the numbers of its sequential children.
    fn steps_past_children(&self) -> Vec<u32> {
        let mut steps = vec![0; self.items.len()];
        for item in self.items.iter().filter(|item| item.node.is_sequential) {
            let counter = self.items[item.parent].found.unwrap_or_default().counter;
            // An existing child counts too, in case an earlier run was interrupted, unless the counter is unreadable.
            let counts = item.action == Action::Create || (item.action != Action::Ephemeral && counter > 0);
            if let Some(number) = sequence::number(&item.node.path).filter(|_| counts) {
                steps[item.parent] = (number + 1).saturating_sub(counter).max(steps[item.parent]);
            }
        }
        steps
    }

    /// Tries the rises of this `way` on nodes whose ACL may forbid them, in transactions that fail at their end.
    fn rehearse(&mut self, client: &Client, way: Way, instead: fn(ErrorCode) -> Way) -> Result<(), ClientError> {
        let (mut tried, mut requests) = (Vec::new(), Vec::new());
        for Item { node, rises, .. } in self.items.iter_mut().filter(|item| item.keeps_foreign_acl()) {
            for rise in rises.iter_mut().filter(|rise| rise.way == way) {
                let mut ops = rise.split(node, 0).0.ops(node);
                for op in &mut ops {
                    if let MultiOp::SetData { data, version, .. } = op {
                        (*data, *version) = (None, -1);
                    }
                }
                ops.push(txn::failure());
                requests.push(Request::Multi(MultiRequest { ops }));
                tried.push(rise);
            }
        }
        for (rise, answer) in iter::zip(tried, client.call_all(&requests)?) {
            if let Err((_, ClientError::Refused(code @ (ErrorCode::NoAuth | ErrorCode::QuotaExceeded)))) =
                txn_outcome(answer.map_err(ClientError::Refused))
            {
                rise.way = instead(code);
            }
        }
        Ok(())
    }

    /// Fails if another client has replaced a node meanwhile, so that a number is lower than planned, or the rise of a
    /// version has set the data of the replacement.
    pub(super) fn check_rises(&self, client: &Client) -> Result<(), SubtreeError> {
        let items = self.items.iter().filter(|item| item.action != Action::Ephemeral);
        let rises = items.flat_map(|item| iter::repeat(item).zip(&item.rises));
        let planned = Vec::from_iter(rises.filter(|(_, rise)| rise.is_planned()));
        // Unlike `exists`, this request needs no permission that a loan lacks.
        let requests = planned.iter().map(|(item, _)| Request::GetAcl {
            path: item.node.path.as_str().into(),
        });
        for (answer, (item, rise)) in iter::zip(client.call_all(&Vec::from_iter(requests))?, planned) {
            let Some((_, stat)) = answer.ok().and_then(|body| response::acl(&body).ok()) else {
                continue;
            };
            if Numbers::of(&stat).get(rise.number) < rise.to {
                return Err(SubtreeError::Behind(item.node.path.clone()));
            }
            let approved = item.approved.filter(|_| !self.uses_conditions);
            let is_replaced = approved.is_some_and(|czxid| czxid != stat.czxid);
            if is_replaced && rise.number == Number::Version && rise.steps() > 0 {
                return Err(SubtreeError::Replaced(item.node.path.clone()));
            }
        }
        Ok(())
    }
}

impl Item {
    /// Returns the rises of this item. `steps` takes the counter past the item's sequential children, which has to do
    /// where the source's counter is unknown or not copied.
    fn wanted_rises(&self, is_copied: bool, steps: u32) -> Vec<Rise> {
        let found = self.found.unwrap_or_default();
        let is_comparable = is_copied && (self.action == Action::Create || self.found.is_some());
        let wanted = if is_comparable {
            self.node.numbers
        } else {
            Numbers::default()
        };
        let counter = found.counter.saturating_add(self.new_children);
        let wanted_counter = match wanted.counter {
            // The server keeps an empty container only until its counter moves.
            _ if self.node.owner == Owner::Container && counter == 0 => 0,
            0 => counter.saturating_add(steps).min(COUNTER_MAX),
            known => known,
        };
        let version = match self.action {
            Action::Create | Action::Same | Action::Update { data: false, .. } => found.version,
            Action::Update { data: true, .. } => found.version.saturating_add(1),
            // The source's version belongs to the source's data.
            Action::Kept | Action::Unreadable => u32::MAX,
            Action::Ephemeral => return Vec::new(),
        };
        let rise = |number, from, to| {
            let way = match number == Number::Counter && to > COUNTER_MAX {
                true => Way::Refused(ErrorCode::BadArguments),
                false => Way::InSteps,
            };
            (to > from).then_some(Rise { number, from, to, way })
        };
        let rises = [
            rise(Number::Counter, counter, wanted_counter),
            rise(Number::Version, version, wanted.version),
        ];
        rises.into_iter().flatten().collect()
    }

    /// Returns whether the node keeps an ACL that does not let everybody do everything.
    const fn keeps_foreign_acl(&self) -> bool {
        self.is_protected && !self.changes_acl()
    }
}

/// Returns whether the leader accepts floors.
pub(super) fn raises_at_once(client: &Client) -> Result<bool, ClientError> {
    let ops = vec![raise::floor(0)];
    let answer = client.call(Request::Multi(MultiRequest { ops }))?;
    Ok(txn_outcome(answer.map_err(ClientError::Refused)).is_ok())
}
