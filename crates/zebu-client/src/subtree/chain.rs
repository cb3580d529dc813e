//! Sends the transactions of a plan without waiting for each.
//!
//! A server carries out a transaction even if the one before it has failed. So each begins with a *link*: a check that the
//! last znode which its predecessor creates exists. A transaction that sets the data of an existing znode joins no chain,
//! because it needs a look at that znode first.

use std::collections::VecDeque;

use zebu_proto::client::{MultiOp, MultiRequest, Request};

use super::apply::{Step, Written};
use super::{Action, Plan, txn};
use crate::client::bulk::{TxnFailure, txn_outcome};
use crate::{Client, ClientError, Pipeline, QuotaTops};

/// The steps of one transaction.
struct Batch {
    steps: Vec<Step>,
    has_link: bool,
}

/// Steps that have failed or are in doubt, and why.
pub(super) type Failed = (Vec<Step>, TxnFailure);

impl Plan {
    /// Returns whether the plan has enough transactions for a chain, and no quota that a chain could overrun.
    pub(super) fn may_chain(&self, client: &Client) -> bool {
        let writes = (0..self.items.len()).filter(|index| self.items[*index].action == Action::Create);
        let is_long = writes.map(|index| self.bytes(Step::Write(index))).sum::<usize>() > 2 * txn::BYTES_MAX;
        let root = self.items.get(self.ancestors).filter(|_| is_long);
        root.is_some_and(|root| !QuotaTops::read(client).may_cover(&root.node.path))
    }

    /// Carries out `first`, and as many transactions from the queue as `may_follow` and the links allow. Steps that have
    /// surely not been carried out go back into the queue, except those that are returned with their failure.
    pub(super) fn commit(
        &mut self,
        client: &Client,
        first: Vec<Step>,
        queue: &mut VecDeque<Step>,
        may_follow: &dyn Fn() -> bool,
        progress: &dyn Fn(u64),
    ) -> Result<(), Failed> {
        let mut pipeline = Pipeline::new(client);
        let mut link = self.send(&mut pipeline, first, None);
        let (mut failures, mut withdrawn) = (Vec::new(), Vec::new());
        loop {
            while self.uses_links
                && pipeline.has_room()
                && let Some(last) = link.take().filter(|_| may_follow())
                && let Some(steps) = self.next_to_follow(queue)
            {
                link = self.send(&mut pipeline, steps, Some(last));
            }
            let Some((batch, reply)) = pipeline.pop() else { break };
            match txn_outcome(reply) {
                Ok(()) => {
                    self.written = Written::Something;
                    progress(batch.steps.into_iter().map(Step::work).sum());
                }
                Err(failure) => {
                    link = None;
                    withdrawn.extend(pipeline.withdraw());
                    failures.push((batch, failure));
                }
            }
        }
        let failed = self.first_failure(&mut failures);
        let rest = failures.into_iter().map(|(batch, _)| batch).chain(withdrawn);
        put_back(rest.flat_map(|batch| batch.steps), queue);
        failed.map_or(Ok(()), Err)
    }

    /// Pushes a transaction whose link is the item at `link`. Returns the item for the next link.
    fn send(&self, pipeline: &mut Pipeline<Batch>, steps: Vec<Step>, link: Option<usize>) -> Option<usize> {
        let check = link.map(|index| MultiOp::Check {
            path: self.items[index].node.path.as_str().into(),
            version: -1,
        });
        let ops = Vec::from_iter(
            check
                .into_iter()
                .chain(self.ops(steps.iter().copied()).map(|(_, op)| op)),
        );
        let is_create =
            |step: &&Step| matches!(step, Step::Write(index) if self.items[*index].action == Action::Create);
        let (next, has_link) = (steps.iter().rfind(is_create).map(|step| step.index()), link.is_some());
        pipeline.push(Batch { steps, has_link }, &Request::Multi(MultiRequest { ops }));
        next
    }

    /// Takes the steps of the next transaction, if it may join a chain. A large znode leaves no room for a link.
    fn next_to_follow(&self, queue: &mut VecDeque<Step>) -> Option<Vec<Step>> {
        let steps = self.next_batch(queue, txn::BYTES_MAX);
        let is_large = |step: &Step| self.bytes(*step) > txn::BYTES_MAX;
        if steps.is_empty() || steps.iter().any(is_large) || self.data_set_by(&steps).next().is_some() {
            put_back(steps.into_iter(), queue);
            return None;
        }
        Some(steps)
    }

    /// Takes the failure that explains the others. If a transaction is in doubt, that covers all up to the last such one.
    fn first_failure(&mut self, failures: &mut Vec<(Batch, TxnFailure)>) -> Option<Failed> {
        if let Some(last) = failures.iter().rposition(|(_, (_, error))| error.is_in_doubt()) {
            let (_, (_, error)) = &failures[last];
            let failure = (None, error.clone());
            return Some((
                failures.drain(..=last).flat_map(|(batch, _)| batch.steps).collect(),
                failure,
            ));
        }
        // The ACL of the link's znode forbids the check, or that znode has been deleted.
        if let (Batch { has_link: true, .. }, (Some(0), ClientError::Refused(_))) = failures.first()? {
            self.uses_links = false;
            return None;
        }
        let (Batch { steps, has_link }, (at, error)) = failures.remove(0);
        Some((steps, (at.map(|at| at.saturating_sub(has_link.into())), error)))
    }
}

/// Makes the steps the next ones, in their order.
pub(super) fn put_back(steps: impl DoubleEndedIterator<Item = Step>, queue: &mut VecDeque<Step>) {
    steps.rev().for_each(|step| queue.push_front(step));
}
