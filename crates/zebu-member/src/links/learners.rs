//! The table of the learners of a leader or an observer master.

use alloc::collections::BTreeMap;

use zebu_proto::quorum::{BACKUP_SIDS, Capability, LearnerInfo};
use zebu_zab::LearnerId;

use super::round_trip::RoundTrip;
use crate::rules::drains::FollowerDrain;
use crate::rules::early_election::Patience;
use crate::rules::failure_detector::Pulse;
use crate::rules::handover::Pause;
use crate::rules::handshakes::Handshakes;
use crate::rules::leases::Reports;
use crate::rules::room::LearnerRoom;

/// The learners that have introduced themselves, for as long as their connections last.
pub(crate) type Learners = BTreeMap<LearnerId, Learner>;

/// What a learner has offered, and the state of each mechanism on its link.
#[derive(Debug)]
pub(crate) struct Learner {
    pub(crate) info: LearnerInfo,
    /// Whether the learner has received the leader's terms.
    pub(crate) has_terms: bool,
    pub(crate) patience: Patience,
    pub(crate) pulse: Pulse,
    pub(crate) reports: Reports,
    /// Whether the learner has said that its next report lacks the sessions of an observer.
    pub(crate) is_report_partial: bool,
    pub(crate) handshakes: Handshakes,
    /// `None` until the first ping.
    pub(crate) round_trip: Option<RoundTrip>,
    /// Whether the learner serves, and has offered to compare trees.
    pub(crate) compares_trees: bool,
    // Each of these is `None` unless the learner has offered it. Java offers none.
    pub(crate) room: Option<LearnerRoom>,
    pub(crate) pause: Option<Pause>,
    pub(crate) drain: Option<FollowerDrain>,
}

impl Learner {
    pub(crate) fn new(info: LearnerInfo, is_follower: bool, patience: Patience) -> Self {
        Self {
            info,
            has_terms: false,
            patience,
            pulse: Pulse::default(),
            reports: Reports::default(),
            is_report_partial: false,
            handshakes: Handshakes::default(),
            round_trip: None,
            compares_trees: false,
            room: info.has(Capability::ReportsRoom).then(LearnerRoom::default),
            pause: info.has(Capability::JoinsHandovers).then_some(Pause::NotAsked),
            drain: (is_follower && info.has(Capability::AsksToDrain)).then(FollowerDrain::default),
        }
    }

    /// Returns whether the learner runs zebu, and so follows its rules for sessions.
    pub(crate) fn is_zebu(&self) -> bool {
        self.info.has(Capability::FollowsCurrentRules)
    }

    /// Returns whether the learner may answer clients without a lease. A backup has no clients.
    pub(crate) fn lacks_leases(&self) -> bool {
        !self.is_zebu() && !BACKUP_SIDS.contains(&self.info.sid.0)
    }
}
