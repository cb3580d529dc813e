//! Lets the open batch of a leader or a standalone server wait for clients, as [`Gathering`] decides.
//!
//! The open batch is the end of `History::log`: the transactions that are not proposed yet. While it waits, it is neither
//! proposed nor logged. Its state ends with the role.

use zebu_proto::SessionId;

use super::{Duty, Node};
use crate::connection::Connection;
use crate::gathering::{Gathering, Writes};

impl<C: Connection> Node<C> {
    const fn gathering(&mut self) -> Option<&mut Gathering> {
        match &mut self.duty {
            Duty::Deciding(deciding) => Some(&mut deciding.gathering),
            Duty::Looking | Duty::ReadOnly | Duty::Learning(_) => None,
        }
    }

    /// Ascribes to `session` the transactions that were made since the log had `len_before` of them.
    pub(super) fn note_writes(&mut self, session: SessionId, len_before: usize, received_ns: u64) {
        let history = &self.common.history;
        let (count, last) = (history.log.len() - len_before, history.last_prepared);
        if let Some(gathering) = self.gathering().filter(|_| count > 0) {
            gathering.add(Writes {
                session,
                count,
                last,
                received_ns,
            });
        }
    }

    /// Tells a leader when the requests arrived that will next be passed to [`Node::learner_request`].
    pub const fn learner_heard_at(&mut self, now_ns: u64) {
        if let Some(leading) = self.duty.leading() {
            leading.learner_heard_ns = now_ns;
        }
    }

    /// Tells a leader the round trip to the server that has completed the quorum for the latest commit. With `None`, as at
    /// first, no batch waits.
    pub const fn set_quorum_round_trip(&mut self, round_trip_ns: Option<u64>) {
        if let Some(gathering) = self.gathering() {
            gathering.set_link(round_trip_ns);
        }
    }

    /// Returns whether a leader has a sync or a reconfiguration to pass on, which must not wait for more writes.
    #[must_use]
    pub fn has_urgent_work(&self) -> bool {
        let Duty::Deciding(deciding) = &self.duty else {
            return false;
        };
        let leading = deciding.leading.as_ref();
        leading.is_some_and(|leading| leading.new_syncs > 0 || leading.reconfig.is_some() || leading.refusal.is_some())
    }

    /// Records the time of the latest commits, and decides whether the open batch waits. Call this in each turn, and
    /// between a commit and its replies. Unless [`Node::batch_deadline_ns`] is then set, close the batch.
    pub fn gather(&mut self, now_ns: u64) {
        let history = &self.common.history;
        // A standalone server decides when its disk is free. A leader cannot know when the disks of its followers are.
        let is_early = self.duty.is_alone() && history.is_logging;
        let txns = if is_early { 0 } else { history.log.unproposed() };
        let committed = history.committed;
        if let Some(gathering) = self.gathering() {
            gathering.commit(committed, now_ns);
            gathering.decide(txns, now_ns);
        }
    }

    /// Returns when the next turn is due at the latest, if the open batch waits. See [`crate::Host::mono_ns`].
    #[must_use]
    pub const fn batch_deadline_ns(&self) -> Option<u64> {
        match &self.duty {
            Duty::Deciding(deciding) => deciding.gathering.until_ns(),
            Duty::Looking | Duty::ReadOnly | Duty::Learning(_) => None,
        }
    }

    /// Records that all prepared transactions are being proposed or, without an ensemble, logged.
    pub fn close_batch(&mut self, now_ns: u64) {
        let last = self.common.history.last_prepared;
        if let Some(gathering) = self.gathering() {
            gathering.close(last, now_ns);
        }
    }
}
