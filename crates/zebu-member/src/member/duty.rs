//! What a member is doing, with the state that ends when it stops doing that.

use zebu_proto::quorum::Terms;
use zebu_zab::LearnerId;

use super::leading::Leading;
use super::learning::Learning;
use super::settling::{Looking, Settling};
use crate::links::Links;
use crate::links::leader::LeaderLink;
use crate::links::learners::Learner;
use crate::outside::Outside;

pub(super) enum Duty<O: Outside> {
    /// The server has stopped leading, following or observing. It finishes writing its log before it looks for a new
    /// leader.
    Settling(Settling),
    /// The member is looking for a leader.
    Looking(Looking),
    /// The server is the leader, or has been elected and is waiting for a quorum of followers to join it.
    Leading(Leading),
    /// The member is following or observing a leader, or is connecting to one.
    Learning(Learning<O::ReceivedTree>),
}

impl<O: Outside> Duty<O> {
    pub(super) const fn links(&self) -> Option<&Links> {
        match self {
            Self::Leading(Leading { links, .. }) | Self::Learning(Learning { links, .. }) => Some(links),
            Self::Settling(_) | Self::Looking(_) => None,
        }
    }

    pub(super) const fn links_mut(&mut self) -> Option<&mut Links> {
        match self {
            Self::Leading(Leading { links, .. }) | Self::Learning(Learning { links, .. }) => Some(links),
            Self::Settling(_) | Self::Looking(_) => None,
        }
    }

    // The leader.

    pub(super) fn leader(&self) -> Option<&LeaderLink> {
        self.links().map(|links| &links.leader)
    }

    pub(super) fn leader_mut(&mut self) -> Option<&mut LeaderLink> {
        self.links_mut().map(|links| &mut links.leader)
    }

    pub(super) fn has_zebu_leader(&self) -> bool {
        self.leader().is_some_and(|leader| leader.is_zebu)
    }

    pub(super) fn has_keeper_writes(&self) -> bool {
        self.leader().is_some_and(|leader| leader.has_keeper_writes)
    }

    /// Returns whether this learner has received a heartbeat.
    pub(super) fn hears_beats(&self) -> bool {
        self.leader().is_some_and(|leader| leader.pulse.has_beats())
    }

    /// Returns the leader's terms. Java promises nothing.
    pub(super) fn promise(&self) -> Terms {
        self.leader()
            .and_then(|leader| leader.terms)
            .unwrap_or(Terms { moves_since: None })
    }

    pub(super) fn records_moves(&self) -> bool {
        self.promise().moves_since.is_some()
    }

    /// Returns whether this server leads, and allows no early election yet.
    pub(super) const fn is_cooling_down(&self) -> bool {
        matches!(self, Self::Leading(Leading { cooldown: Some(_), .. }))
    }

    // Learners.

    pub(super) fn learners(&self) -> impl DoubleEndedIterator<Item = (&LearnerId, &Learner)> {
        self.links().map(|links| links.learners.iter()).unwrap_or_default()
    }

    pub(super) fn learners_mut(&mut self) -> impl Iterator<Item = (&LearnerId, &mut Learner)> {
        let learners = self.links_mut().map(|links| links.learners.iter_mut());
        learners.unwrap_or_default()
    }

    pub(super) fn any_learner(&self, is_wanted: impl Fn(&Learner) -> bool) -> bool {
        self.learners().any(|(_, learner)| is_wanted(learner))
    }

    pub(super) fn learner(&self, id: LearnerId) -> Option<&Learner> {
        self.links()?.learners.get(&id)
    }

    pub(super) fn learner_mut(&mut self, id: LearnerId) -> Option<&mut Learner> {
        self.links_mut()?.learners.get_mut(&id)
    }

    pub(super) fn forget_learner(&mut self, id: LearnerId) {
        if let Some(links) = self.links_mut() {
            links.learners.remove(&id);
        }
    }
}
