//! What a leader promises about sessions, and what a learner asks of it when it connects.
//!
//! A learner offers to take the [`Terms`]. They arrive before `NEWLEADER`. A leader that sends none promises nothing.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use zebu_node::{Host as _, NextLeader};
use zebu_proto::Epoch;
use zebu_proto::quorum::{Capability, LeaderMessage, LearnerInfo, LearnerMessage, Signal, Terms};
use zebu_zab::LearnerId;

use crate::fault::Fault;
use crate::member::Member;
use crate::outside::{LogLimit, Outside};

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
    /// The first message of each learner.
    offers: BTreeMap<LearnerId, LearnerInfo>,
    /// The terms of the present role.
    present: Option<Terms>,
    /// Whether this server has ClickHouse Keeper's extensions, and the present leader carries out their writes.
    has_keeper_writes: bool,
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
        self.has_keeper_writes = false;
    }

    pub(crate) const fn has_keeper_writes(&self) -> bool {
        self.has_keeper_writes
    }

    /// Returns whether a learner may forward Keeper's writes. Another one would make a result of each element of their
    /// transactions.
    pub(crate) fn takes_keeper_writes_of(&self, id: LearnerId) -> bool {
        self.has_keeper_writes
            && self
                .offers
                .get(&id)
                .is_some_and(|info| info.has(Capability::ForwardsKeeperWrites))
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
            Some(info) if info.has(Capability::TakesTerms) => LearnerKind::TakesTerms,
            Some(info) if info.has(Capability::ExchangesBeats) => LearnerKind::NeedsCommittedMove,
            _ => LearnerKind::Plain,
        }
    }

    /// Returns how much log a learner may be sent in place of the tree.
    pub(crate) fn log_limit_of(&self, id: LearnerId) -> LogLimit {
        match self.offers.get(&id) {
            Some(info) if info.has(Capability::HoldsClients) => LogLimit::None,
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
        match Signal::decode(*zxid) {
            Some(Signal::Terms(terms)) => self.present = Some(terms),
            Some(Signal::KeeperWrites) => self.has_keeper_writes = true,
            _ => return false,
        }
        true
    }

    /// Sends the terms to a learner that takes them.
    pub(crate) fn send(&self, out: &mut impl Outside, id: LearnerId) {
        if let Some(terms) = self.present.filter(|_| self.kind_of(id) == LearnerKind::TakesTerms) {
            out.send_to_learner(id, &Signal::Terms(terms).into());
        }
        if self.takes_keeper_writes_of(id) {
            out.send_to_learner(id, &Signal::KeeperWrites.into());
        }
    }
}

impl<O: Outside> Member<O> {
    /// Notes the offers in a learner's first message.
    pub(crate) fn note_offers(&mut self, id: LearnerId, message: &LearnerMessage<Bytes>) {
        if let LearnerMessage::FollowerInfo { info, .. } | LearnerMessage::ObserverInfo { info, .. } = message
            && self.contact.is_some()
        {
            let offers = &mut self.agreements.offers;
            offers.retain(|id, _| self.peer.has_learner(*id));
            offers.insert(id, *info);
            if info.has(Capability::HoldsClients) {
                self.peer.prefer_truncation(id);
            }
        }
    }

    /// Sets the terms of this leader. Call this before `epoch` becomes its `currentEpoch`.
    pub(crate) fn set_own_terms(&mut self, out: &mut O, epoch: Epoch) {
        self.agreements.has_keeper_writes = out.host().read(|replica, _| replica.has_keeper());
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
