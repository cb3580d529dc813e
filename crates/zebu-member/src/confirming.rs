//! Begins the confirmations for linearizable reads. The README explains the rules.

use zebu_node::{ConfirmBy, NodeRole};

use crate::fault::Fault;
use crate::member::Member;
use crate::outside::{Event, Outside};
use crate::rules::hold::Hold;

impl<O: Outside> Member<O> {
    /// Begins a confirmation if one is due, and returns whether it did. The caller then proposes and forwards.
    pub(crate) fn confirm_reads(&mut self, out: &mut O) -> bool {
        #[cfg(feature = "faults")]
        if self.has(Fault::SharesEarlierConfirmation) {
            self.node.share_earlier_confirmation();
        }
        // During a handover, reads wait for the next leader like all other requests.
        if !self.node.is_confirmation_due() || self.holding.hold != Hold::None {
            return false;
        }
        // Only terms prove that the leader is a zebu server. An observer master passes them on, but announces its own room
        // under any leader.
        let asks_quorum = self.node.role() == NodeRole::Leading || self.leader.terms.is_some();
        let by = match asks_quorum || self.has(Fault::TrustsAnySync) {
            true => ConfirmBy::Sync,
            false => ConfirmBy::Transaction,
        };
        self.node.confirm_reads(by);
        out.note(Event::ConfirmingReads(by));
        true
    }
}
