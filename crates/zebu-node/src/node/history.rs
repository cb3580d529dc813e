//! Keeps and logs the transactions in flight: those that this server has created or received from the leader, but has
//! not applied yet. They remain in flight even if the server stops leading or following.

use alloc::collections::VecDeque;

use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{SessionId, Xid, Zxid};
use zebu_tree::Tree;

use super::closing::ENDING_TIMEOUT_MS;
use super::digests::{Digests, digests_from};
use super::learn::AppendError;
use super::requests::Requester;
use super::sessions_in_flight::SessionsInFlight;
use super::{Node, NodeRole};
use crate::connection::Connection;
use crate::host::{Host, Stopped};
use crate::log_batch::{KEPT_BYTES_MAX, LogBatch};

/// A transaction in flight, and the client waiting for it.
pub(super) struct InFlight {
    pub(super) record: TxnRecord,
    pub(super) requester: Option<Requester>,
}

fn elements_of(record: &TxnRecord) -> usize {
    match &record.txn {
        Txn::Multi(elements) => elements.len(),
        _ => 0,
    }
}

/// The transactions that this server has created or received from a leader, but has not applied yet.
pub(super) struct History {
    /// The last transaction prepared by this server or received from a leader. On a new leader, this is the epoch's
    /// initial zxid, which is never applied: wait for [`History::last_transaction`] instead.
    pub(super) last_prepared: Zxid,
    pub(super) committed: Zxid,
    /// The last transaction that was applied.
    pub(super) applied: Zxid,
    /// Number of applied transactions.
    pub(super) applied_count: u64,
    pub(super) in_flight: VecDeque<InFlight>,
    /// The number of elements of the multis in flight.
    pub(super) elements_in_flight: usize,
    sessions_in_flight: SessionsInFlight,
    pub(super) log: LogBatch,
    /// An empty batch, kept to reuse its memory.
    spare: LogBatch,
    /// Whether a batch is being made durable.
    pub(super) is_logging: bool,
    /// The last durable transaction in this server's log.
    logged: Zxid,
    /// Whether the files on disk, together with the pending log writes, are enough to restore the tree. After a tree is
    /// received from a leader, this is `false` until that tree is saved to disk.
    is_from_disk: bool,
    pub(super) digests: Digests,
    /// The initial zxid (counter 0) of the latest epoch in which this server had a leader. No transaction has this
    /// zxid, but a client may present it as its last seen zxid, because Java leaders send it to clients.
    pub(super) begun: Zxid,
}

impl History {
    pub(super) fn new(tree: &Tree) -> Self {
        let last = tree.last_zxid();
        let replayed = tree.replayed();
        Self {
            last_prepared: last,
            committed: last,
            applied: last,
            applied_count: 0,
            in_flight: VecDeque::new(),
            elements_in_flight: 0,
            sessions_in_flight: SessionsInFlight::default(),
            log: LogBatch::default(),
            spare: LogBatch::default(),
            is_logging: false,
            logged: last,
            is_from_disk: true,
            digests: Digests {
                from: digests_from(replayed.is_fuzzy),
                divergences: replayed.divergences,
                last_divergence: replayed.first,
                first: super::digests::FirstDigest::Fits,
            },
            begun: Zxid::ZERO,
        }
    }

    /// Resets the transaction state after the tree has been replaced. `is_fuzzy` means that the tree was copied while
    /// writes continued, so it may contain some effects of later transactions.
    pub(super) fn replace(&mut self, tree: &Tree, is_fuzzy: bool) {
        let last = tree.last_zxid();
        let replayed = tree.replayed();
        self.digests.from = digests_from(is_fuzzy || replayed.is_fuzzy);
        self.digests.divergences += replayed.divergences;
        self.digests.last_divergence = replayed.first.or(self.digests.last_divergence);
        self.is_from_disk = false;
        self.end_with(last);
    }

    /// Drops all transactions in flight. The tree ends with `last`.
    fn end_with(&mut self, last: Zxid) {
        self.in_flight.clear();
        self.elements_in_flight = 0;
        self.sessions_in_flight.clear();
        self.log.clear();
        self.last_prepared = last;
        self.committed = last;
        self.applied = last;
    }

    /// Returns the zxid at which everything that is now in flight will have been applied.
    pub(super) fn last_transaction(&self) -> Zxid {
        let last = self.in_flight.back();
        last.map_or(self.applied, |in_flight| in_flight.record.header.zxid)
    }

    /// Detaches the waiting clients from all in-flight transactions, and returns those clients. Called when the server
    /// stops leading, following or observing.
    pub(super) fn take_requesters(&mut self) -> impl Iterator<Item = Requester> + '_ {
        self.last_prepared = self.last_transaction();
        self.in_flight
            .iter_mut()
            .filter_map(|in_flight| in_flight.requester.take())
    }

    /// Appends a transaction to the log and marks it as in flight. Returns its length in bytes.
    #[inline]
    pub(super) fn enter(&mut self, record: TxnRecord, requester: Option<Requester>) -> usize {
        self.last_prepared = record.header.zxid;
        let len = self.log.push(&record);
        self.elements_in_flight += elements_of(&record);
        self.in_flight.push_back(InFlight { record, requester });
        len
    }

    /// Removes the most recently added transaction.
    pub(super) fn withdraw(&mut self) {
        self.elements_in_flight -= self.in_flight.pop_back().map_or(0, |last| elements_of(&last.record));
        self.log.pop();
    }

    /// Appends a transaction received from a leader to the log, unchanged, and marks it as in flight.
    pub(super) fn append(&mut self, zxid: Zxid, txn: &[u8]) -> Result<(), AppendError> {
        let record = TxnRecord::decode(txn).map_err(AppendError::Unreadable)?;
        if record.header.zxid != zxid {
            return Err(AppendError::Other(record.header.zxid));
        }
        self.log.push_raw(zxid, txn);
        self.last_prepared = zxid;
        self.elements_in_flight += elements_of(&record);
        self.in_flight.push_back(InFlight {
            record,
            requester: None,
        });
        Ok(())
    }

    /// Keeps a batch's buffers for reuse by the next batch.
    fn keep(&mut self, mut batch: LogBatch) {
        batch.clear();
        self.spare = batch;
    }

    /// Takes the next transaction to apply, if there is one.
    #[inline]
    pub(super) fn next_committed(&mut self) -> Option<InFlight> {
        let committed = self.committed;
        let next = self
            .in_flight
            .pop_front_if(|front| front.record.header.zxid <= committed);
        self.elements_in_flight -= next.as_ref().map_or(0, |next| elements_of(&next.record));
        if self.in_flight.is_empty() {
            self.sessions_in_flight.clear();
            self.in_flight.shrink_to(KEPT_BYTES_MAX / size_of::<InFlight>());
        }
        next
    }

    /// Returns whether there is a transaction to apply.
    pub(super) fn has_committed(&self) -> bool {
        let front = self.in_flight.front();
        front.is_some_and(|front| front.record.header.zxid <= self.committed)
    }

    /// Returns the last committed transaction, whether or not it has been applied yet.
    pub(super) fn last_committed(&self) -> Zxid {
        let committed = self
            .in_flight
            .partition_point(|in_flight| in_flight.record.header.zxid <= self.committed);
        match committed.checked_sub(1) {
            Some(last) => self.in_flight[last].record.header.zxid,
            None => self.applied,
        }
    }

    /// Returns the session's most recent unapplied transaction that is not the record of a move.
    pub(super) fn last_write_in_flight(&mut self, session: SessionId) -> Option<Zxid> {
        self.sessions_in_flight.last_of(session, &self.in_flight, self.applied)
    }

    /// Returns whether the session's last transaction in flight is a part of its end.
    pub(super) fn is_ending(&mut self, session: SessionId) -> bool {
        self.last_write_in_flight(session).is_some_and(|last| {
            let at = self.in_flight.partition_point(|it| it.record.header.zxid < last);
            let TxnRecord { header, txn, .. } = &self.in_flight[at].record;
            match *txn {
                Txn::CreateSession { timeout_ms } => timeout_ms == ENDING_TIMEOUT_MS,
                // No request has caused it.
                _ => header.cxid == Xid(0),
            }
        })
    }
}

impl<C: Connection> Node<C> {
    /// Returns the transactions that are durable in this server's log, and not applied.
    #[must_use]
    pub fn unapplied_log(&self) -> LogBatch {
        let (history, mut batch) = (&self.common.history, LogBatch::default());
        let records = history.in_flight.iter().map(|in_flight| &in_flight.record);
        for record in records.take_while(|record| record.header.zxid <= history.logged) {
            batch.push(record);
        }
        batch
    }

    /// Returns whether the tree is the result of the transactions up to `last`, and of no later one. A fuzzy tree may show
    /// changes beyond its last zxid.
    #[must_use]
    pub fn tree_ends_with(&self, last: Zxid) -> bool {
        let history = &self.common.history;
        history.applied == last && history.digests.counts(last)
    }

    /// Drops the transactions that are not applied, because they have been cut off the log.
    ///
    /// # Panics
    /// If this server has a role, or is writing its log.
    pub fn drop_unapplied(&mut self) {
        assert!(self.role() == NodeRole::Looking, "a role needs its transactions");
        assert!(!self.is_logging(), "nothing is logged while the log is cut");
        let history = &mut self.common.history;
        history.end_with(history.applied);
    }

    /// Returns whether any transaction is not durable yet.
    #[must_use]
    pub fn is_logging(&self) -> bool {
        self.common.history.is_logging || self.has_log()
    }

    /// Returns whether a new batch can be logged: there are transactions to log that do not wait in the open batch, and
    /// no other batch is being logged.
    #[must_use]
    pub fn may_log(&self) -> bool {
        let History { log, is_logging, .. } = &self.common.history;
        let waiting = self.batch_deadline_ns().map_or(0, |_| log.unproposed());
        !is_logging && log.len() > waiting
    }

    /// Starts writing the next batch of transactions to the log. If the batch becomes durable during this call, returns
    /// its last zxid. Otherwise returns `None`.
    ///
    /// # Errors
    /// If the log cannot be written.
    pub fn write_log<H: Host<Conn = C>>(&mut self, host: &mut H) -> Result<Option<Zxid>, Stopped> {
        let Some(batch) = self.next_batch() else {
            return Ok(None);
        };
        self.common.history.is_logging = true;
        self.common.log_room_bytes = self.common.log_room_bytes.saturating_sub(batch.disk_bytes());
        Ok(host.log(batch)?.and_then(|batch| self.logged(batch)))
    }

    /// Discards the next batch of transactions instead of writing it to disk. This is for observers that run without a
    /// transaction log. Returns the batch's last zxid.
    pub fn skip_log(&mut self) -> Option<Zxid> {
        let batch = self.next_batch()?;
        let last = batch.last_zxid();
        self.common.history.keep(batch);
        last
    }

    fn next_batch(&mut self) -> Option<LogBatch> {
        self.may_log().then(|| {
            let mut spare = core::mem::take(&mut self.common.history.spare);
            if self.batch_deadline_ns().is_some() {
                // The commit of the earlier proposals may need this disk, and the open batch may wait for that commit.
                self.common.history.log.move_unproposed_to(&mut spare);
            }
            self.take_log(spare)
        })
    }

    /// Records that a batch passed to [`Host::log`] is durable. Returns its last transaction.
    pub fn logged(&mut self, batch: LogBatch) -> Option<Zxid> {
        let history = &mut self.common.history;
        history.is_logging = false;
        let last = batch.last_zxid();
        history.logged = last.unwrap_or(history.logged);
        history.keep(batch);
        last
    }

    /// Returns the last durable transaction in this server's log.
    #[must_use]
    pub const fn last_logged(&self) -> Zxid {
        self.common.history.logged
    }

    /// Marks the in-memory tree as consistent with the files on disk. Call this after replacing either the tree or the
    /// files. `last` is the last transaction in the log.
    pub const fn log_ends_with(&mut self, last: Zxid) {
        self.common.history.logged = last;
        self.common.history.is_from_disk = true;
    }

    /// Returns whether the files on disk, together with the pending log writes, are enough to restore the tree. After a
    /// tree is received from a leader, this is `false` until [`Node::log_ends_with`] is called.
    #[must_use]
    pub const fn is_from_disk(&self) -> bool {
        self.common.history.is_from_disk
    }
}
