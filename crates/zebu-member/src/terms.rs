//! What a leader promises about sessions, and what a learner asks of it when it connects.
//!
//! A learner offers to take the [`Terms`] by a bit in its protocol version. They arrive before `NEWLEADER`, in a ping with
//! a zxid that no transaction has, as in `room.rs`. A leader that sends none promises nothing.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use zebu_node::NextLeader;
use zebu_proto::quorum::{LeaderMessage, LearnerMessage};
use zebu_proto::{Epoch, Zxid};
use zebu_zab::LearnerId;

use crate::contact::EXCHANGES_BEATS;
use crate::fault::Fault;
use crate::member::Member;
use crate::outside::{LogLimit, Outside};

/// The bit by which a learner offers to take the terms and `LeaderMessage::Resumed`.
const TAKES_TERMS: i32 = 0x0800;
/// The bit by which a learner says that it holds clients, which a new tree would cost their connections.
const HOLDS_CLIENTS: i32 = 0x0400;
/// The zxid of the terms of a leader that records no moves. The others add an epoch to it.
const FIRST: i64 = i64::MIN + (1 << 58);

/// A leader's promises. Any leader that has terms gives grace to the sessions of a learner that stops reporting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    /// Every leader from this epoch up to the present one has recorded moves. `None` if the present one does not.
    moves_since: Option<Epoch>,
}

impl Terms {
    fn encode(self) -> Zxid {
        Zxid(FIRST + self.moves_since.map_or(0, |epoch| i64::from(epoch.0)))
    }

    fn decode(zxid: Zxid) -> Option<Self> {
        let epoch = u32::try_from(zxid.0.checked_sub(FIRST)?).ok()?;
        let moves_since = (epoch > 0).then_some(Epoch(epoch));
        Some(Self { moves_since })
    }
}

/// How a learner learns that a session has a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LearnerKind {
    /// It takes `LeaderMessage::Resumed`, and records a lost move again.
    TakesTerms,
    /// An earlier release, which holds connections and relies on their moves being committed.
    NeedsCommittedMove,
    /// It closes its connections when it loses its leader, as Java does.
    Plain,
}

/// What a member knows of the terms of its leaders, and of the offers of its learners.
#[derive(Debug, Default)]
pub(crate) struct Agreements {
    /// The protocol version of each learner.
    offers: BTreeMap<LearnerId, i32>,
    /// The terms of the present role.
    present: Option<Terms>,
    /// The last epoch whose history this server has received or led, with its terms.
    latest: Option<(Epoch, Terms)>,
    /// The last epoch in which this server served, and whether its leader recorded moves.
    served: Option<(Epoch, bool)>,
}

impl Agreements {
    /// Forgets what belongs to the role that has ended.
    pub(crate) fn end_role(&mut self) {
        self.offers.clear();
        self.present = None;
    }

    pub(crate) const fn has_terms(&self) -> bool {
        self.present.is_some()
    }

    /// Returns whether the present leader records moves.
    pub(crate) fn records_moves(&self) -> bool {
        self.present.is_some_and(|terms| terms.moves_since.is_some())
    }

    pub(crate) fn served_epoch(&self) -> Option<Epoch> {
        self.served.map(|(epoch, _)| epoch)
    }

    pub(crate) fn kind_of(&self, id: LearnerId) -> LearnerKind {
        match self.offers.get(&id) {
            Some(version) if version & TAKES_TERMS != 0 => LearnerKind::TakesTerms,
            Some(version) if version & EXCHANGES_BEATS != 0 => LearnerKind::NeedsCommittedMove,
            _ => LearnerKind::Plain,
        }
    }

    /// Returns how much log a learner may be sent in place of the tree.
    pub(crate) fn log_limit_of(&self, id: LearnerId) -> LogLimit {
        match self.offers.get(&id) {
            Some(version) if version & HOLDS_CLIENTS != 0 => LogLimit::None,
            _ => LogLimit::SizeOfSnapshot,
        }
    }

    /// Notes what a message of the leader says about its terms. Returns whether the message has no other purpose.
    pub(crate) fn take_from_leader(&mut self, message: &LeaderMessage<Bytes>) -> bool {
        if let LeaderMessage::NewLeader { epoch, .. } = message {
            self.latest = self.present.map(|terms| (*epoch, terms));
        }
        let LeaderMessage::Ping { zxid } = message else {
            return false;
        };
        let terms = Terms::decode(*zxid);
        self.present = terms.or(self.present);
        terms.is_some()
    }

    /// Sends the terms to a learner that takes them.
    pub(crate) fn send(&self, out: &mut impl Outside, id: LearnerId) {
        if let Some(terms) = self.present.filter(|_| self.kind_of(id) == LearnerKind::TakesTerms) {
            out.send_to_learner(id, &LeaderMessage::Ping { zxid: terms.encode() });
        }
    }
}

impl<O: Outside> Member<O> {
    /// Returns the bits that this learner adds to its protocol version.
    pub(crate) fn offer_for_terms(&self) -> i32 {
        match (&self.contact, self.node.has_connections()) {
            (None, _) => 0,
            (Some(_), false) => TAKES_TERMS,
            (Some(_), true) => TAKES_TERMS | HOLDS_CLIENTS,
        }
    }

    /// Notes the offers in a learner's first message.
    pub(crate) fn note_offers(&mut self, id: LearnerId, message: &LearnerMessage<Bytes>) {
        if let LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. } = message
            && self.contact.is_some()
        {
            let offers = &mut self.agreements.offers;
            offers.retain(|id, _| self.peer.has_learner(*id));
            offers.insert(id, info.protocol_version);
            if info.protocol_version & HOLDS_CLIENTS != 0 {
                self.peer.prefer_truncation(id);
            }
        }
    }

    /// Sets the terms of this leader. Call this before `epoch` becomes its `currentEpoch`.
    pub(crate) fn set_own_terms(&mut self, epoch: Epoch) {
        // A quorum has promised, so no epoch between these two was ever established.
        let previous = self.peer.own().current_epoch;
        let known = self.agreements.latest.filter(|(latest, _)| *latest == previous);
        let inherited = known.and_then(|(_, terms)| terms.moves_since);
        let since = match self.has(Fault::VouchesForEarlierLeaders) {
            true => Epoch(1),
            false => inherited.unwrap_or(Epoch(previous.0.saturating_add(1))),
        };
        let moves_since = (self.config.hold_clients_ms > 0).then_some(since);
        self.agreements.present = self.contact.as_ref().map(|_| Terms { moves_since });
        self.agreements.latest = self.agreements.present.map(|terms| (epoch, terms));
    }

    /// Notes that this server begins to serve in `epoch`, and returns what that means for the clients that it has held.
    pub(crate) fn meet_leader(&mut self, epoch: Epoch) -> NextLeader {
        let agreements = &mut self.agreements;
        let since = agreements.present.and_then(|terms| terms.moves_since);
        let served = agreements.served.replace((epoch, since.is_some()));
        // The present leader knows its own moves, whether it records them or not.
        let has_all_moves = served.is_some_and(|(served, had_records)| {
            served == epoch || had_records && since.unwrap_or(epoch).0.saturating_sub(1) <= served.0
        });
        NextLeader {
            epoch,
            has_all_moves,
            records_moves: since.is_some(),
            has_proposals: !self.peer.is_observer(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_cannot_be_taken_for_other_pings() {
        for moves_since in [None, Some(Epoch(1)), Some(Epoch(u32::MAX))] {
            let terms = Terms { moves_since };
            assert_eq!(Terms::decode(terms.encode()), Some(terms));
        }
        for zxid in [i64::MIN, FIRST - 1, i64::MIN + (1 << 60), -(1 << 62), -1, 0, i64::MAX] {
            assert_eq!(Terms::decode(Zxid(zxid)), None);
        }
    }
}
